//! Overwrites secrets and private keys with `*` in the servers' logs and data, once the servers have stopped.
//!
//! Files keep their length, so the offsets and line numbers that findings cite stay valid.

use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};
use std::path::Path;
use std::sync::LazyLock;

use regex::bytes::Regex;
use whitewater_checker::internal::secrets;
use whitewater_checker::store::run_folder::{DATA, LOGS, SERVER_OUTPUT};

use super::RunFolder;
use super::removal::MountPoints;
use crate::node_log::open_log;

const PIECE_BYTES: u64 = 1 << 20;
/// Pieces overlap by this much. A longer secret is missed if it spans two of them.
const OVERLAP_BYTES: u64 = 64 << 10;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Content {
    Logs,
    /// Binary files are left alone, because a change would break their checksums.
    Data,
}

/// Masks the logs and traces. Reports quote them, so this comes first.
pub(crate) fn mask_logs(folder: &RunFolder, warn: impl Fn(&str)) {
    if !secrets::registered().is_empty() {
        for name in [LOGS, SERVER_OUTPUT] {
            mask_tree(&folder.join(name), Content::Logs, &warn);
        }
    }
}

/// Masks the text files in the data folders, such as configuration files and TLS keys.
pub(crate) fn mask_data(folder: &RunFolder, warn: impl Fn(&str)) {
    mask_tree(&folder.join(DATA), Content::Data, &warn);
}

fn mask_tree(top: &Path, content: Content, warn: &dyn Fn(&str)) {
    match MountPoints::find(top) {
        Ok(mounts) => mask_path(top, content, &mounts, warn),
        Err(error) => warn(&warning(top, &error)),
    }
}

fn mask_path(path: &Path, content: Content, mounts: &MountPoints, warn: &dyn Fn(&str)) {
    // A symbolic link or a mount point may lead to a user's own file, so it is not followed.
    let result = path.symlink_metadata().and_then(|metadata| match metadata.file_type() {
        _ if mounts.contains(path) => Err(io::Error::other("it is a mount point")),
        kind if kind.is_dir() => fs::read_dir(path)?
            .try_for_each(|entry| entry.map(|it| mask_path(&it.path(), content, mounts, warn))),
        kind if kind.is_file() => mask_file(path, &metadata, content),
        _ => Ok(()),
    });
    if let Some(error) = result.err().filter(|it| it.kind() != io::ErrorKind::NotFound) {
        warn(&warning(path, &error));
    }
}

fn warning(path: &Path, error: &io::Error) -> String {
    let path = path.display();
    format!(
        "warning: could not remove secrets from {path}: {error}; check it before you share this run"
    )
}

fn mask_file(path: &Path, metadata: &Metadata, content: Content) -> io::Result<()> {
    let found = find_in_file(path, content)?;
    if found.is_empty() {
        return Ok(());
    } else if metadata.nlink() > 1 {
        return Err(io::Error::other("it is a hard link, so another file would change too"));
    }
    // Keys are often read-only.
    fs::set_permissions(path, Permissions::from_mode(metadata.mode() | 0o200))?;
    let file = File::options().write(true).open(path)?;
    found.iter().try_for_each(|(at, length)| file.write_all_at(&vec![b'*'; *length], *at))?;
    file.set_permissions(metadata.permissions())?;
    // The times decide which data files are trimmed.
    file.set_modified(metadata.modified()?)
}

/// The offset and length of everything that is to be overwritten.
fn find_in_file(path: &Path, content: Content) -> io::Result<Vec<(u64, usize)>> {
    let (mut file, mut found) = (open_log(path)?, Vec::new());
    loop {
        let (start, mut piece) = (file.stream_position()?, Vec::new());
        file.by_ref().take(PIECE_BYTES).read_to_end(&mut piece)?;
        if content == Content::Data && piece.contains(&0) {
            return Ok(Vec::new());
        }
        let values = secrets::find(&piece).into_iter().map(|(range, _)| range);
        for range in values.chain(private_keys(&piece)) {
            let mut at = start + range.start as u64;
            for line in piece[range].split(|byte| *byte == b'\n') {
                found.push((at, line.len()));
                at += line.len() as u64 + 1;
            }
        }
        if (piece.len() as u64) < PIECE_BYTES {
            return Ok(found);
        }
        file.seek(SeekFrom::Start(start + PIECE_BYTES - OVERLAP_BYTES))?;
    }
}

/// The private keys in PEM format.
fn private_keys(text: &[u8]) -> impl Iterator<Item = Range<usize>> {
    static KEY: LazyLock<Regex> = LazyLock::new(|| {
        let pattern =
            r"-----BEGIN [A-Z ]*PRIVATE KEY-----[A-Za-z0-9+/=\\\r\n ]+-----END [A-Z ]+-----";
        Regex::new(pattern).expect("the pattern is valid")
    });
    // The regular expression is too slow for a large log in a development build.
    let has_key = text.utf8_chunks().any(|it| it.valid().contains("PRIVATE KEY"));
    has_key.then(|| KEY.find_iter(text)).into_iter().flatten().map(|it| it.range())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_masked_but_binary_and_linked_files_are_not() {
        const VALUE: &str = "masked-value";
        let (placeholder, labels) = Default::default();
        secrets::register([secrets::Secret { placeholder, value: VALUE.into(), labels }]);
        let root = tempfile::tempdir().unwrap();
        let folder = RunFolder { id: String::new(), path: root.path().into() };
        let padding = " ".repeat(PIECE_BYTES as usize - 5);
        let key = "-----BEGIN EC PRIVATE KEY-----\nAbc+\n-----END EC PRIVATE KEY-----\n";
        let files = [
            ("data/long", format!("{padding}{VALUE}."), format!("{padding}************.")),
            ("data/key", key.into(), key.replace(|it| it != '\n', "*")),
            ("data/wal", format!("{VALUE}\0"), format!("{VALUE}\0")),
            ("own", VALUE.into(), VALUE.into()),
        ];
        fs::create_dir(folder.join(DATA)).unwrap();
        files.iter().for_each(|(name, text, _)| fs::write(folder.join(name), text).unwrap());
        fs::set_permissions(folder.join("data/key"), Permissions::from_mode(0o400)).unwrap();
        fs::hard_link(folder.join("own"), folder.join("data/hard")).unwrap();
        std::os::unix::fs::symlink("../own", folder.join("data/soft")).unwrap();
        let warnings = std::cell::RefCell::new(Vec::new());
        mask_data(&folder, |line| warnings.borrow_mut().push(line.contains("data/hard")));
        assert_eq!(warnings.take(), [true]);
        for (name, _, expected) in files {
            assert!(fs::read_to_string(folder.join(name)).unwrap() == expected, "{name}");
        }
    }
}
