//! Reduces the size of a run folder after the run has been checked and reported.
//!
//! Streams are compressed. The nodes' data, which is kept if the run did not pass, is made sparse
//! and limited to [`DATA_BYTES_MAX`] in total; the oldest files are dropped and listed in the
//! folder. The data is also made portable for upload: special files are removed, and names that
//! some file systems reject are escaped.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use nix::fcntl::{FallocateFlags, fallocate};
use whitewater_checker::store::run_folder::{DATA, DATA_LEFT_OUT, compress, write_whole};

use crate::store::RunFolder;
use crate::store::removal::MountPoints;

const DATA_BYTES_MAX: u64 = 64 << 20;

const BLOCK_BYTES: usize = 4 << 10;
const PIECE_BYTES: u64 = 1 << 20;
/// Characters that Windows does not allow in file names, and that GitHub's `upload-artifact`
/// therefore rejects. They are escaped: `127.0.0.1:7100` becomes `127.0.0.1%3A7100`.
const UNPORTABLE_CHARS: &str = "\":<>|*?\r\n";
static ZEROS: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];

/// Compresses a checked run's streams. A failure is only a warning, because the results have
/// already been reported.
pub fn compress_run(folder: &RunFolder, warn: impl Fn(&str)) {
    if let Err(error) = compress(&folder.path) {
        warn(&format!("warning: could not compress this run's files: {error}"));
    }
}

/// Reduces the size of the nodes' data. All servers must have stopped.
pub(crate) fn trim_data(folder: &RunFolder, warn: impl Fn(&str)) {
    if let Err(error) = shrink_data(folder, DATA_BYTES_MAX) {
        warn(&format!("warning: could not reduce the size of the nodes' data: {error}"));
    }
}

/// A file's modification time, path and size on disk.
type Kept = (SystemTime, PathBuf, u64);

fn shrink_data(folder: &RunFolder, bytes_max: u64) -> io::Result<()> {
    let mut files: Vec<Kept> = Vec::new();
    let data = folder.join(DATA);
    collect(&data, &MountPoints::find(&data)?, &mut files)?;
    files.sort();
    let mut all: u64 = files.iter().map(|(.., bytes)| bytes).sum();
    let is_too_much = |(.., bytes): &Kept| {
        let is_over = all > bytes_max;
        all -= bytes;
        is_over
    };
    let left_out: Vec<Kept> = files.into_iter().take_while(is_too_much).collect();
    if left_out.is_empty() {
        return Ok(());
    }
    let mut text = format!(
        "Only up to {} MiB of node data is kept, so these oldest files were deleted. Use \
         `--keep-data always` to keep everything.\n\n",
        bytes_max >> 20
    );
    for (_, path, bytes) in &left_out {
        let name = path.strip_prefix(&folder.path).unwrap_or(path);
        let _ = writeln!(text, "{}  {bytes} bytes on disk", name.display());
    }
    // Write the list first, so that no file is deleted without a record.
    write_whole(&folder.join(DATA_LEFT_OUT), text.as_bytes())?;
    left_out.iter().try_for_each(|(_, path, _)| fs::remove_file(path))
}

/// Collects the files under a folder and makes them sparse. Does not follow links or cross mount points.
fn collect(folder: &Path, mounts: &MountPoints, files: &mut Vec<Kept>) -> io::Result<()> {
    if mounts.contains(folder) {
        return Ok(());
    }
    // Read all entries first, or a renamed one could be visited twice.
    let entries: Vec<_> = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?.collect(),
    };
    for entry in entries {
        let (path, kind) = entry.and_then(|entry| Ok((entry.path(), entry.file_type()?)))?;
        // A new name would hide the mount points below a folder.
        let path = if mounts.has_any_in(&path) { path } else { renamed(path)? };
        if kind.is_dir() || mounts.contains(&path) {
            collect(&path, mounts, files)?;
        } else if !kind.is_file() && !kind.is_symlink() {
            // A leftover socket or pipe has no content and cannot be archived.
            fs::remove_file(&path)?;
        } else if kind.is_file() {
            let modified = fs::metadata(&path)?.modified()?;
            // The file stays unchanged if it is read-only or the file system does not support
            // holes.
            let _ = punch_holes(&path);
            let bytes = fs::metadata(&path)?.blocks() * 512;
            files.push((modified, path, bytes));
        }
    }
    Ok(())
}

/// Renames a file or folder if its name is not portable.
fn renamed(path: PathBuf) -> io::Result<PathBuf> {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    if !name.contains(|letter| UNPORTABLE_CHARS.contains(letter)) {
        return Ok(path);
    }
    let plain = |letter: char| match UNPORTABLE_CHARS.contains(letter) {
        true => format!("%{:02X}", u32::from(letter)),
        false => letter.to_string(),
    };
    let new = path.with_file_name(name.chars().map(plain).collect::<String>());
    fs::rename(&path, &new)?;
    Ok(new)
}

/// Punches holes for blocks of zeros. The file's content does not change.
fn punch_holes(path: &Path) -> io::Result<()> {
    let mut file = File::options().read(true).write(true).open(path)?;
    let mut at = 0;
    let mut piece = Vec::new();
    while file.by_ref().take(PIECE_BYTES).read_to_end(&mut piece)? > 0 {
        let blocks: Vec<&[u8]> = piece.chunks(BLOCK_BYTES).collect();
        let is_empty = |block: &[u8]| *block == ZEROS[..block.len()];
        for alike in blocks.chunk_by(|one, other| is_empty(one) == is_empty(other)) {
            let length: i64 = alike.iter().map(|block| block.len() as i64).sum();
            if is_empty(alike[0]) {
                let hole = FallocateFlags::FALLOC_FL_PUNCH_HOLE;
                fallocate(&file, hole | FallocateFlags::FALLOC_FL_KEEP_SIZE, at, length)?;
            }
            at += length;
        }
        piece.clear();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;
    use std::time::Duration;

    use super::*;

    fn run() -> (RunFolder, tempfile::TempDir) {
        let folder = tempfile::tempdir().unwrap();
        let run = RunFolder { id: "run".into(), path: folder.path().to_owned() };
        fs::create_dir_all(run.join("data/n1")).unwrap();
        (run, folder)
    }

    /// Writes a file of `blocks` blocks with the modification time `second`.
    fn write(run: &RunFolder, name: &str, blocks: usize, second: u64) {
        fs::write(run.join(name), vec![7; blocks * BLOCK_BYTES]).unwrap();
        let file = File::options().write(true).open(run.join(name)).unwrap();
        file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(second)).unwrap();
    }

    #[test]
    fn zeros_become_holes_without_changing_the_content() {
        let (run, _folder) = run();
        let path = run.join("data/n1/1.wal");
        let mut content = vec![0; 2 << 20];
        content[..5_000].fill(1);
        content[1 << 20] = 2;
        content.extend([3, 0, 0]);
        fs::write(&path, &content).unwrap();
        let blocks = || fs::metadata(&path).unwrap().blocks();
        let before = blocks();
        shrink_data(&run, 1 << 30).unwrap();
        assert!(fs::read(&path).unwrap() == content, "the content changed");
        // Not every file system supports holes, but the file must never grow.
        assert!(blocks() <= before && (blocks() < 64 || blocks() == before), "{}", blocks());
        assert!(!run.join(DATA_LEFT_OUT).exists());
    }

    #[test]
    fn the_oldest_files_are_deleted_and_listed() {
        let (run, _folder) = run();
        write(&run, "data/n1/1.wal", 300, 1);
        write(&run, "data/n1/3.wal", 100, 3);
        write(&run, "data/n1/2.wal", 100, 2);
        shrink_data(&run, 1 << 20).unwrap();
        let left = |name: &str| run.join("data/n1").join(name).exists();
        assert_eq!(["1.wal", "2.wal", "3.wal"].map(left), [false, true, true]);
        let listing = fs::read_to_string(run.join(DATA_LEFT_OUT)).unwrap();
        assert!(listing.contains("up to 1 MiB") && listing.contains("data/n1/1.wal"), "{listing}");
        assert!(!listing.contains("2.wal"), "{listing}");
    }

    #[test]
    fn unportable_files_are_renamed_or_removed() {
        let (run, _folder) = run();
        fs::create_dir_all(run.join("data/n1/127.0.0.1:7100:0/log")).unwrap();
        write(&run, "data/n1/127.0.0.1:7100:0/log/a\"<b>|c*?\r\n$G", 1, 1);
        let _socket = UnixListener::bind(run.join("data/n1/ctl")).unwrap();
        nix::unistd::mkfifo(&run.join("data/n1/pipe"), nix::sys::stat::Mode::S_IRWXU).unwrap();
        shrink_data(&run, 1 << 30).unwrap();
        let name = "data/n1/127.0.0.1%3A7100%3A0/log/a%22%3Cb%3E%7Cc%2A%3F%0D%0A$G";
        assert!(run.join(name).is_file());
        assert_eq!(fs::read_dir(run.join("data/n1")).unwrap().count(), 1);
    }

    #[test]
    fn a_run_without_data_is_left_alone() {
        let (run, _folder) = run();
        fs::remove_dir_all(run.join(DATA)).unwrap();
        shrink_data(&run, 0).unwrap();
        assert!(!run.join(DATA).exists());
    }
}
