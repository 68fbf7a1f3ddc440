//! What a deterministic run takes from the machine: its date, its file limit, and the folders that stay shared.
//!
//! The date must be the same in every run, so that a seed repeats. But the user's certificates must be valid on it. One
//! that is valid today has been valid since its file was written, so the date is just after the newest of those files.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use nix::sys::resource::{Resource, getrlimit};
use nix::unistd::{getegid, geteuid};
use serde::{Deserialize, Serialize};
use whitewater_checker::store::run_folder::PLAN;
use whitewater_processes::SetupError;

/// Overrides the date.
const DATE: &str = "WHITEWATER_DATE";
/// The extensions of files that are only valid for some time.
const CREDENTIALS: [&str; 11] =
    ["cer", "cert", "crt", "der", "jks", "jwt", "keystore", "lic", "p12", "pem", "pfx"];
/// Folders that are large, and hold other people's certificates at most.
const SKIPPED: [&str; 5] = ["node_modules", "runs", "site-packages", "target", "vendor"];
const DEPTH_MAX: usize = 3;
/// A node whose clock a fault has set back should still accept the certificates.
const MARGIN_S: i64 = 600;
/// Enough for any known server. Some allocate memory for every possible descriptor.
const FILE_LIMIT_MAX: u64 = 1 << 18;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Surroundings {
    /// The start in seconds since 1970, if it is not the tracer's default.
    pub(super) date: Option<i64>,
    pub(super) file_limit: Option<u64>,
}

impl Surroundings {
    /// Looks for certificates in `folder`, and at each path in `texts`. Also returns a sentence about the date.
    pub(super) fn find(
        folder: Option<&Path>,
        texts: &[String],
    ) -> Result<(Self, Option<String>), SetupError> {
        let chosen = match std::env::var(DATE).ok().filter(|it| !it.is_empty()) {
            Some(text) => Some((parse_date(&text)?, format!("as {DATE} says"))),
            None => newest_credential(folder, texts).map(|(time, file)| {
                (time + MARGIN_S, format!("just after {} was written", file.display()))
            }),
        };
        let note = chosen.as_ref().and_then(|(date, why)| {
            Some(format!("the virtual date is {}, {why}", Timestamp::from_second(*date).ok()?))
        });
        let file_limit =
            getrlimit(Resource::RLIMIT_NOFILE).ok().map(|(_, hard)| hard.min(FILE_LIMIT_MAX));
        Ok((Self { date: chosen.map(|it| it.0), file_limit }, note))
    }
}

/// The folders in `parents` that have another owner or group. Without root, an overlay cannot copy those, and so it
/// would fail every write below them.
pub(super) fn foreign_folders(parents: &[PathBuf]) -> Vec<PathBuf> {
    let own = (geteuid().as_raw(), getegid().as_raw());
    let entries =
        parents.iter().filter(|_| !geteuid().is_root()).flat_map(fs::read_dir).flatten().flatten();
    let is_foreign = |it: fs::Metadata| it.is_dir() && (it.uid(), it.gid()) != own;
    entries.filter(|it| it.metadata().is_ok_and(is_foreign)).map(|it| it.path()).collect()
}

fn parse_date(text: &str) -> Result<i64, SetupError> {
    const YEAR_2200: i64 = 7_258_118_400;
    let date = if text == "now" { Some(Timestamp::now()) } else { text.parse().ok() };
    date.map(Timestamp::as_second).filter(|it| (0..YEAR_2200).contains(it)).ok_or_else(|| {
        SetupError::Usage(format!("{DATE}={text} is not a date between 1970 and 2200; use `now` or a time such as 2030-01-31T12:00:00Z"))
    })
}

fn newest_credential(folder: Option<&Path>, texts: &[String]) -> Option<(i64, PathBuf)> {
    let words = texts
        .iter()
        .flat_map(|it| it.split(|it: char| it.is_whitespace() || "\"'=,:[]".contains(it)));
    // A word such as `/` is more likely part of a URL than a folder of certificates.
    let paths = words.filter(|it| it.trim_matches('/').contains('/'));
    let named =
        paths.map(|it| folder.unwrap_or(Path::new("")).join(it.trim_start_matches("{here}/")));
    named
        .filter_map(|it| newest_in(&it, 1))
        .chain(folder.and_then(|it| newest_in(it, DEPTH_MAX)))
        .max()
}

/// Uses the time of the last change, because archives and build tools set the modification time back.
fn newest_in(path: &Path, depth: usize) -> Option<(i64, PathBuf)> {
    if path.extension().is_some_and(|it| CREDENTIALS.iter().any(|known| it == *known)) {
        return Some((fs::metadata(path).ok()?.ctime(), path.to_owned()));
    }
    let (depth, entries) = (depth.checked_sub(1)?, fs::read_dir(path).ok()?);
    // An earlier run may have created certificates of its own.
    let is_skipped = |it: &fs::DirEntry| {
        SKIPPED.iter().any(|name| it.file_name() == *name) || it.path().join(PLAN).exists()
    };
    entries
        .flatten()
        .filter(|it| !is_skipped(it))
        .filter_map(|it| newest_in(&it.path(), depth))
        .max()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificates_are_found_near_the_target_file_and_where_it_points() {
        let cases = [
            ("here/tls/n1/node.crt", "", true),
            ("here/runs/ca.pem", "", false),
            ("here/server.py", "{here}/server.py", false),
            ("other/ca.pem", "", false),
            ("other/ca.pem", "ca = \"../other/ca.pem\"", true),
            ("other/store.jks", "--certs={here}/../other", true),
        ];
        for (file, text, is_found) in cases {
            let root = tempfile::tempdir().unwrap();
            let (here, file) = (root.path().join("here"), root.path().join(file));
            [&here, file.parent().unwrap()].iter().for_each(|it| fs::create_dir_all(it).unwrap());
            fs::write(&file, "").unwrap();
            assert_eq!(
                newest_credential(Some(&here), &[text.into()]).is_some(),
                is_found,
                "{file:?}"
            );
        }
    }

    #[test]
    fn a_date_must_fit_the_clock() {
        assert_eq!(parse_date("2027-01-15T08:00:00Z").unwrap(), 1_800_000_000);
        assert!(parse_date("2300-01-01T00:00:00Z").is_err() && parse_date("soon").is_err());
    }
}
