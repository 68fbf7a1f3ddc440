//! Access control: decides whether a request is allowed, and which file it refers to.
//!
//! Any web page that is open in the user's browser can send requests to this machine. With a DNS
//! name that resolves to this machine (DNS rebinding), it could also read the responses. The `Host`
//! header must therefore name this machine. If the server is reachable from other machines,
//! requests also need a token.

use std::fs;
use std::net::IpAddr;
use std::path::{Component, Path, PathBuf};

use axum::http::{HeaderMap, HeaderName, header};
use whitewater_checker::store::run_folder::{DATA, INDEX, plain_name};

pub(super) const COOKIE: &str = "whitewater";

/// A shorter token could be guessed.
pub(crate) const TOKEN_LENGTH_MIN: usize = 16;

#[derive(Clone, Debug)]
pub(crate) struct Access {
    pub(crate) address: IpAddr,
    /// The host name of this machine.
    pub(crate) machine: String,
    /// The token that requests must present. `None` is only used when the server listens on
    /// loopback.
    pub(crate) token: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Admission {
    Granted,
    /// The token is in the URL. The client is redirected to the same path with a cookie instead.
    TokenInUrl,
    /// The `Host` header does not name this machine.
    WrongHost,
    /// The token is missing or wrong.
    NoToken,
}

impl Access {
    pub(super) fn admit(&self, headers: &HeaderMap, query: Option<&str>) -> Admission {
        let text = |name: HeaderName| headers.get(name).and_then(|value| value.to_str().ok());
        if !text(header::HOST).is_some_and(|host| self.is_own(host)) {
            return Admission::WrongHost;
        }
        let Some(token) = &self.token else { return Admission::Granted };
        let cookies = text(header::COOKIE).unwrap_or_default().split(';').map(str::trim);
        let shown = cookies.filter_map(|cookie| cookie.strip_prefix(COOKIE)?.strip_prefix('='));
        let bearer = text(header::AUTHORIZATION).and_then(|text| text.strip_prefix("Bearer "));
        if shown.chain(bearer).any(|shown| is_same(shown, token)) {
            return Admission::Granted;
        }
        let mut parts = query.unwrap_or_default().split('&');
        let is_in_address =
            parts.any(|part| part.strip_prefix("token=").is_some_and(|it| is_same(it, token)));
        if is_in_address { Admission::TokenInUrl } else { Admission::NoToken }
    }

    fn is_own(&self, host: &str) -> bool {
        let name = match host.strip_prefix('[') {
            Some(rest) => rest.split(']').next().unwrap_or_default(),
            None => host.split(':').next().unwrap_or_default(),
        };
        if name.eq_ignore_ascii_case("localhost") {
            return true;
        }
        if let Ok(address) = name.parse::<IpAddr>() {
            // DNS rebinding needs a name, so it cannot abuse an IP address.
            return address.is_loopback() || !self.address.is_loopback();
        }
        let machine = &self.machine;
        let is_machine =
            name.get(..machine.len()).is_some_and(|it| it.eq_ignore_ascii_case(machine))
                && matches!(name.as_bytes().get(machine.len()), None | Some(b'.'));
        !machine.is_empty() && is_machine && !self.address.is_loopback()
    }
}

/// Compares two strings in a time that does not depend on where they differ.
fn is_same(shown: &str, token: &str) -> bool {
    let differences =
        shown.bytes().zip(token.bytes()).fold(0, |all, (one, other)| all | (one ^ other));
    shown.len() == token.len() && differences == 0
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ServedFile {
    pub(super) path: PathBuf,
    pub(super) kind: &'static str,
    /// The file is stored with gzip, and the browser should show its decompressed contents.
    pub(super) is_compressed: bool,
}

/// The file extensions that are served, with their content types. They cover reports and run
/// records, but not the nodes' data files.
const KINDS: [(&str, &str); 8] = [
    ("html", "text/html; charset=utf-8"),
    ("json", "application/json"),
    ("jsonl", "text/plain; charset=utf-8"),
    ("log", "text/plain; charset=utf-8"),
    ("md", "text/plain; charset=utf-8"),
    ("svg", "image/svg+xml"),
    ("txt", "text/plain; charset=utf-8"),
    ("xml", "text/xml; charset=utf-8"),
];

/// Finds the file for a request path. Returns `None` if it does not exist or must not be served.
pub(super) fn find(root: &Path, requested: &str) -> Option<ServedFile> {
    let requested = requested.strip_prefix('/')?;
    let name = if requested.is_empty() { INDEX } else { requested };
    // The names of runs and their files never need URL escaping.
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/_-.".contains(c);
    let is_inside = |part: Component| match part {
        Component::Normal(part) => !part.to_string_lossy().starts_with('.'),
        _ => false,
    };
    if !name.chars().all(is_plain) || !Path::new(name).components().all(is_inside) {
        return None;
    }
    // A server's data files can have any extension, so exclude the data folder by name.
    if Path::new(name).iter().skip(1).any(|part| part == DATA) {
        return None;
    }
    let plain = plain_name(name);
    let (_, kind) = KINDS
        .iter()
        .find(|(end, _)| Path::new(plain).extension().is_some_and(|extension| extension == *end))?;
    // A compressed file is also found under its original name.
    let found =
        [root.join(name), root.join(format!("{name}.gz"))].into_iter().find(|it| it.is_file())?;
    // Follow symbolic links such as `latest`, but only if they stay inside the root.
    let path = fs::canonicalize(found).ok()?;
    let is_below = path.starts_with(fs::canonicalize(root).ok()?);
    let is_compressed = plain_name(path.to_str()?) != path.to_str()?;
    is_below.then_some(ServedFile { path, kind, is_compressed })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOKEN: &str = "0123456789abcdef";

    fn access(address: &str, token: Option<&str>) -> Access {
        let token = token.map(str::to_owned);
        Access { address: address.parse().unwrap(), machine: "ci-7".into(), token }
    }

    fn admission(
        access: &Access,
        headers: &[(HeaderName, &str)],
        query: Option<&str>,
    ) -> Admission {
        let header = |(name, text): &(HeaderName, &str)| (name.clone(), text.parse().unwrap());
        access.admit(&headers.iter().map(header).collect(), query)
    }

    fn by_host(access: &Access, host: &str) -> Admission {
        admission(access, &[(header::HOST, host)], None)
    }

    #[test]
    fn only_names_of_this_machine_are_answered() {
        let here = access("127.0.0.1", None);
        for host in ["localhost", "LOCALHOST:7070", "127.0.0.1:7070", "[::1]:7070"] {
            assert_eq!(by_host(&here, host), Admission::Granted, "{host}");
        }
        for host in ["evil.example", "localhost.evil.example", "10.0.0.1", "ci-7", "", "[", ":80"] {
            assert_eq!(by_host(&here, host), Admission::WrongHost, "{host}");
        }
        assert_eq!(admission(&here, &[], None), Admission::WrongHost);
        let everywhere = access("0.0.0.0", Some(TOKEN));
        for host in ["10.0.0.1:7070", "ci-7", "CI-7.example.org:7070"] {
            assert_eq!(by_host(&everywhere, host), Admission::NoToken, "{host}");
        }
        for host in ["ci-77", "evil.example", "ci"] {
            assert_eq!(by_host(&everywhere, host), Admission::WrongHost, "{host}");
        }
    }

    #[test]
    fn a_token_counts_in_a_cookie_a_header_and_once_in_the_address() {
        let access = access("0.0.0.0", Some(TOKEN));
        let with = |name, text: &str| {
            admission(&access, &[(header::HOST, "10.0.0.1"), (name, text)], Some("x=1"))
        };
        let cookie = |text: &str| with(header::COOKIE, text);
        assert_eq!(cookie(&format!("a=b; whitewater={TOKEN}")), Admission::Granted);
        assert_eq!(with(header::AUTHORIZATION, &format!("Bearer {TOKEN}")), Admission::Granted);
        for wrong in ["whitewater=", "whitewater=0123456789abcdeF", "whitewater=0123456789abcdef0"]
        {
            assert_eq!(cookie(wrong), Admission::NoToken);
        }
        let in_address =
            |query: &str| admission(&access, &[(header::HOST, "10.0.0.1")], Some(query));
        assert_eq!(in_address(&format!("x=1&token={TOKEN}")), Admission::TokenInUrl);
        assert_eq!(in_address("token="), Admission::NoToken);
    }

    #[test]
    fn only_files_of_runs_are_sent() {
        let folder = tempfile::tempdir().unwrap();
        let (root, run) = (folder.path().join("runs"), folder.path().join("runs/run-1"));
        fs::create_dir_all(run.join("data/n1")).unwrap();
        let files = [
            "index.html",
            "run-1/history.jsonl.gz",
            "run-1/data/n1/1.wal",
            "run-1/data/n1/000003.log",
            "run-1/.env.txt",
        ];
        for name in files {
            fs::write(root.join(name), "").unwrap();
        }
        fs::write(folder.path().join("secret.txt"), "").unwrap();
        let link =
            |name: &str, target: &str| std::os::unix::fs::symlink(target, root.join(name)).unwrap();
        link("latest", "run-1");
        link("out.txt", "../secret.txt");
        link("up", "..");
        let found = |requested: &str| {
            find(&root, requested).map(|stored| (stored.kind, stored.is_compressed))
        };
        let text = "text/plain; charset=utf-8";
        assert_eq!(found("/"), Some(("text/html; charset=utf-8", false)));
        for name in ["/run-1/history.jsonl", "/run-1/history.jsonl.gz", "/latest/history.jsonl"] {
            assert_eq!(found(name), Some((text, true)), "{name}");
        }
        let others = [
            "/run-1",
            "/run-1/",
            "/run-1/data/n1/1.wal",
            "/run-1/data/n1/000003.log",
            "/latest/data/n1/000003.log",
            "/run-1/.env.txt",
            "/out.txt",
            "/up/secret.txt",
            "/../secret.txt",
            "/run-1/../../secret.txt",
            "/%2e%2e/secret.txt",
            "//etc/hosts.txt",
            "/nothing.txt",
            "index.html",
            "",
        ];
        others.iter().for_each(|name| assert_eq!(found(name), None, "{name}"));
    }
}
