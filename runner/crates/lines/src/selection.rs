//! Decides from its path whether a source file is the program's own, or part of its Raft library.

/// A dependency with one of these in its name implements consensus.
const CONSENSUS: [&str; 3] = ["raft", "paxos", "dragonboat"];
/// The folders of compilers' own libraries, and of generated code.
const FOREIGN: [&str; 8] = [
    "/rustc/",
    "/rust/deps/",
    "/rustlib/",
    "/usr/include/",
    "/usr/lib/",
    "/usr/local/include/",
    "/sysdeps/",
    "/libgcc/",
];
/// The folders in which each subfolder is a dependency, and how many levels down that subfolder is.
const DEPENDENCIES: [(&str, usize); 9] = [
    ("/registry/src/", 1),
    ("/git/checkouts/", 0),
    ("/vendor/", 0),
    ("/third_party/", 0),
    ("/third-party/", 0),
    ("/thirdparty/", 0),
    ("/external/", 0),
    ("/deps/", 0),
    ("/_deps/", 0),
];

pub(crate) fn is_named(path: &str, paths: &[String]) -> bool {
    paths.iter().any(|it| path.contains(it.as_str()))
}

fn is_consensus(package: &str) -> bool {
    CONSENSUS.iter().any(|it| package.to_lowercase().contains(it))
}

/// For Rust, C and C++.
pub(crate) fn is_own_native(path: &str) -> bool {
    let is_generated = path.contains(".pb.") || path.contains("/build/") && path.contains("/out/");
    let package = DEPENDENCIES
        .iter()
        .find_map(|(folder, depth)| path.rsplit_once(folder)?.1.split('/').nth(*depth));
    // A compiler makes up names such as `<built-in>`.
    !is_generated
        && !path.contains('<')
        && !FOREIGN.iter().any(|it| path.contains(it))
        && package.is_none_or(is_consensus)
}

pub(crate) struct GoProgram<'a> {
    /// The repository of the main package, if paths are import paths or contain them.
    repository: Option<&'a str>,
    /// The folder of the standard library. It is empty with `-trimpath`.
    standard: &'a str,
}

impl<'a> GoProgram<'a> {
    /// Takes the files of `main.main` and `runtime.main`.
    pub(crate) fn new(main: &'a str, runtime: &'a str) -> Self {
        Self {
            repository: repository(main),
            standard: runtime.strip_suffix("runtime/proc.go").unwrap_or_default(),
        }
    }

    pub(crate) fn is_own(&self, path: &str) -> bool {
        let is_standard = !self.standard.is_empty() && path.starts_with(self.standard);
        let is_generated =
            path.ends_with(".pb.go") || path.ends_with(".pb.gw.go") || path.contains("_cgo_");
        let own = repository(path);
        !is_standard && !is_generated && (own == self.repository || own.is_some_and(is_consensus))
    }
}

/// The start of the import path in a file's path, such as `github.com/hashicorp/raft` or `go.etcd.io/etcd`. `None` for a
/// file in a working copy.
fn repository(path: &str) -> Option<&str> {
    let has_host = |it: &&str| it.split_once('/').is_some_and(|(host, _)| host.contains('.'));
    let import = ["/vendor/", "/pkg/mod/", "/src/"]
        .iter()
        .find_map(|it| Some(path.rsplit_once(it)?.1).filter(has_host));
    let import = import.or(Some(path).filter(|it| !it.starts_with('/')))?;
    let parts = match import.split('/').next()? {
        "github.com" | "gitlab.com" | "bitbucket.org" | "codeberg.org" | "golang.org" => 3,
        _ if has_host(&import) => 2,
        _ => 1,
    };
    // The last part is the file's name.
    let end = import.match_indices('/').map(|it| it.0).take(parts).last()?;
    import[..end].split('@').next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn native_programs_keep_their_own_files_and_their_raft_library() {
        for (path, is_own) in [
            ("/home/ada/store/src/log.rs", true),
            ("/home/ada/.cargo/registry/src/index-1/openraft-0.9.1/src/core.rs", true),
            ("/home/ada/.cargo/git/checkouts/raft-rs-1a/2b/src/raft.rs", true),
            ("/home/raft/.cargo/registry/src/index-1/tokio-1.4.0/src/lib.rs", false),
            ("/home/ada/raft/target/release/build/store-1a/out/api.rs", false),
            ("/rustc/5980/library/core/src/option.rs", false),
            ("/src/store/third_party/NuRaft/src/peer.cxx", true),
            ("/src/store/third_party/asio/io.hpp", false),
            ("/usr/include/c++/12/vector", false),
        ] {
            assert_eq!(is_own_native(path), is_own, "{path}");
        }
    }

    #[test]
    fn go_programs_do_so_however_they_were_built() {
        let check = |main, runtime, own: &[&str], others: &[&str]| {
            let program = GoProgram::new(main, runtime);
            own.iter().for_each(|it| assert!(program.is_own(it), "{it}"));
            others.iter().for_each(|it| assert!(!program.is_own(it), "{it}"));
        };
        check(
            "/home/ada/src/store/main.go",
            "/usr/lib/go/src/runtime/proc.go",
            &[
                "/home/ada/src/store/log/log.go",
                "/go/pkg/mod/github.com/hashicorp/raft@v1.7.0/api.go",
            ],
            &[
                "/usr/lib/go/src/net/dial.go",
                "/go/pkg/mod/go.etcd.io/bbolt@v1.3.0/db.go",
                "/home/ada/src/store/api.pb.go",
            ],
        );
        check(
            "go.etcd.io/etcd/server/main.go",
            "runtime/proc.go",
            &["go.etcd.io/etcd/raft/log.go", "go.etcd.io/raft/v3@v3.6.0/log.go"],
            &["net/dial.go", "go.etcd.io/bbolt/db.go", "vendor/golang.org/x/net/idna/idna.go"],
        );
        check(
            "store/main.go",
            "runtime/proc.go",
            &["store/log/log.go"],
            &["net/dial.go", "github.com/lib/pq@v1.0.0/conn.go"],
        );
    }
}
