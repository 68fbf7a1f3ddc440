//! Packs a run into one file for a bug report, and safely unpacks such a file from an untrusted
//! source.
//!
//! The format is a gzipped tar with a single folder that contains only allow-listed files. None of
//! them is compressed, so the size limit covers all data that is later read. An archive with
//! anything else, such as a link, a path outside the folder or an unknown name, is rejected and
//! leaves nothing behind.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::path::{Component, Path, PathBuf};

use anyhow::Context;
use flate2::Compression;
use flate2::bufread::GzDecoder;
use flate2::write::GzEncoder;
use tar::{Archive, Builder, EntryType, Header};
use whitewater_checker::internal::{
    Checked, EXECUTION, FaultCoverage, LineCoverage, RunAdvice, STALLS, TURNS,
};
use whitewater_checker::store::run_folder::{
    ATTEMPTS, BACKGROUND_FAULTS, CONFORMANCE, COORDINATION, EVENT_SOURCES, EVENTS, EXPLANATION,
    FAULTS, FIGURES, HISTORY, JUNIT, LOGS, PLAN, PROCESSES, REPLAYS, REPORT, RESPONSES, RUN,
    RUNNER_LOG, SHRUNK_PLAN, STATUS, SUMMARY, TEST, TRACES, WITNESS, log, plain_name, trace,
};
use whitewater_engine::store::{RunFolder, Store};
use whitewater_history::internal::SharedSort;

use crate::console::exit::SetupError;
use crate::console::scratch::Scratch;
use crate::console::stored_runs::find_run;
use crate::console::stored_runs::run_at;

const BYTES_MAX: u64 = 4 << 30;
/// The most files in an archive. A run has a few, plus two per node.
const FILES_MAX: usize = 1_000;
pub(crate) const EXTENSION: &str = "tgz";
const GZIP: [u8; 2] = [0x1f, 0x8b];
/// The offset and value of the tar magic.
const MAGIC: (usize, &[u8]) = (257, b"ustar");

/// A run that was opened by name. If it was unpacked from an archive, dropping this deletes the
/// folder.
#[derive(Debug)]
pub(crate) struct OpenedRun {
    pub(crate) folder: RunFolder,
    /// The archive, and the folder it was unpacked into.
    unpacked: Option<(PathBuf, Scratch)>,
}

impl OpenedRun {
    /// Finds a run like [`Store::find`], and also accepts an archive from `export`.
    pub(crate) fn open(store: &Store, name: &str) -> anyhow::Result<Self> {
        let archive = Path::new(name);
        if !is_archive(archive) {
            return Ok(Self { folder: find_run(store, name)?, unpacked: None });
        }
        let into = Scratch::new("archive")?;
        let folder = run_at(&unpack(archive, into.path())?)?;
        Ok(Self { folder, unpacked: Some((archive.to_owned(), into)) })
    }

    pub(crate) fn archive(&self) -> Option<&Path> {
        self.unpacked.as_ref().map(|(archive, _)| archive.as_path())
    }
}

/// Whether an archive may contain this file, given its path in the run folder. The nodes' data and
/// journals are excluded, because they are large and could contain anything.
pub(crate) fn is_listed(name: &str) -> bool {
    let streams = [
        HISTORY.to_string(),
        ATTEMPTS.to_string(),
        RESPONSES.to_string(),
        STATUS.to_string(),
        FAULTS.to_string(),
        PROCESSES.to_string(),
        COORDINATION.to_string(),
        EVENTS.to_string(),
        CONFORMANCE.to_string(),
        WITNESS.to_string(),
    ];
    let others = [
        PLAN,
        RUN,
        FIGURES,
        REPORT,
        SUMMARY,
        JUNIT,
        REPLAYS,
        SHRUNK_PLAN,
        EXPLANATION,
        BACKGROUND_FAULTS,
        RUNNER_LOG,
        TEST,
        RunAdvice::FILE,
        Checked::FILE,
        EVENT_SOURCES,
        FaultCoverage::FILE,
        LineCoverage::FILE,
        LineCoverage::LCOV,
        EXECUTION,
        STALLS,
        TURNS,
    ];
    others.contains(&name) || streams.iter().any(|stream| stream == name) || node_of(name).is_some()
}

pub(crate) fn node_of(name: &str) -> Option<&str> {
    let (folder, file) = name.split_once('/')?;
    let node = file.split('.').next().filter(|_| [TRACES, LOGS].contains(&folder))?;
    let is_number = |digits: &str| digits.parse::<u32>().is_ok();
    let is_node = node.strip_prefix('n').is_some_and(is_number);
    (is_node && (trace(node).to_string() == name || log(node) == name)).then_some(node)
}

/// The temporary name of an archive while it is being written.
pub(crate) fn partial(target: &Path) -> PathBuf {
    target.with_extension(format!("{}.partial", std::process::id()))
}

/// Packs a folder's allowed files under the folder's name. `modified` is the Unix time to set on
/// all of them.
pub(crate) fn pack(folder: &Path, modified: u64, target: &Path) -> anyhow::Result<()> {
    let id = folder.file_name().context("a run's folder has a name")?;
    let partial = partial(target);
    let write = || {
        let file = BufWriter::new(File::create(&partial)?);
        let mut builder = Builder::new(GzEncoder::new(file, Compression::default()));
        let mut bytes = 0;
        for (path, name) in files(folder)? {
            let file = File::open(path)?;
            let length = file.metadata()?.len();
            bytes += length;
            if bytes > BYTES_MAX {
                let limit = BYTES_MAX >> 30;
                let message = format!("the run is larger than the archive limit of {limit} GiB");
                return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
            }
            // A fresh header has no information about the file's owner.
            let mut header = Header::new_ustar();
            header.set_size(length);
            header.set_mode(0o644);
            header.set_mtime(modified);
            builder.append_data(&mut header, Path::new(id).join(&name), file.take(length))?;
        }
        let mut file = builder.into_inner()?.finish()?;
        file.flush()?;
        file.get_ref().sync_all()?;
        fs::rename(&partial, target)
    };
    write()
        .inspect_err(|_| drop(fs::remove_file(&partial)))
        .with_context(|| format!("write {}", target.display()))
}

/// The files of a run that an archive may contain, as `(path, name in the archive)`, sorted by
/// name.
pub(crate) fn files(folder: &Path) -> io::Result<Vec<(PathBuf, String)>> {
    let (mut files, mut folders) = (Vec::new(), vec![PathBuf::new()]);
    while let Some(inside) = folders.pop() {
        for entry in fs::read_dir(folder.join(&inside))? {
            let entry = entry?;
            let (name, kind) = (inside.join(entry.file_name()), entry.file_type()?);
            let plain = name.to_str().map(plain_name).filter(|name| is_listed(name));
            if let Some(plain) = plain.filter(|_| kind.is_file()) {
                files.push((entry.path(), plain.to_owned()));
            } else if kind.is_dir() {
                folders.push(name);
            }
        }
    }
    files.order_by(|(_, one), (_, other)| one.cmp(other));
    Ok(files)
}

/// Whether a file's content is a gzipped tar. Pipes are not tested, because reading would consume
/// their data.
pub(crate) fn is_archive(path: &Path) -> bool {
    if !path.is_file() {
        return false;
    }
    let (at, magic) = MAGIC;
    let Ok(file) = File::open(path) else { return false };
    let mut start = Vec::new();
    let wanted = (at + magic.len()) as u64;
    let is_read = GzDecoder::new(BufReader::new(file)).take(wanted).read_to_end(&mut start).is_ok();
    is_read && start.ends_with(magic) && start.len() as u64 == wanted
}

pub(crate) fn unpack(path: &Path, into: &Path) -> anyhow::Result<PathBuf> {
    let file = File::open(path).with_context(|| format!("read {}", path.display()))?;
    unpack_from(BufReader::new(file), into, BYTES_MAX)
        .map_err(|reason| SetupError::Usage(format!("{}: {reason}", path.display())).into())
}

#[derive(Debug, thiserror::Error)]
enum ArchiveError {
    #[error("the archive is damaged or truncated: {0}")]
    Damaged(io::Error),
    #[error("the archive must have a single folder, but also contains {name:?}")]
    SecondFolder { name: String },
    #[error("the archive has more than {FILES_MAX} files, which is too many for a run")]
    TooManyFiles,
    #[error("the archive contains the compressed file {name:?}, which is not allowed")]
    Compressed { name: String },
    #[error("the archive unpacks to more than the limit of {limit} MiB")]
    TooLarge { limit: u64 },
    #[error("the archive is empty")]
    Empty,
    #[error("the archive contains the link {name:?}, which is not allowed")]
    Link { name: String },
    #[error("the archive contains {name:?}, which points outside its folder")]
    Outside { name: String },
    #[error(
        "the archive contains {name:?}, which is not a file of a run; create archives \
                 with `whitewater export`"
    )]
    ForeignFile { name: String },
}

/// Unpacks at most `bytes_max` bytes.
fn unpack_from(input: impl BufRead, into: &Path, bytes_max: u64) -> Result<PathBuf, ArchiveError> {
    let damaged = ArchiveError::Damaged;
    let mut archive = Archive::new(GzDecoder::new(input));
    let mut run = None;
    let mut bytes = 0;
    let mut files = 0;
    // In raw mode, long names and long link names are separate entries, which are then rejected.
    for entry in archive.entries().map_err(damaged)?.raw(true) {
        let mut entry = entry.map_err(damaged)?;
        let kind = entry.header().entry_type();
        let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        let (id, inside) = split_entry(&name, kind)?;
        if run.get_or_insert_with(|| id.to_owned()) != id {
            return Err(ArchiveError::SecondFolder { name });
        }
        files += 1;
        if files > FILES_MAX {
            return Err(ArchiveError::TooManyFiles);
        }
        let target = into.join(id).join(inside);
        let mut write = |left: u64| {
            fs::create_dir_all(target.parent().unwrap_or(into))?;
            // A duplicate name must not replace a file that was already validated.
            io::copy(&mut (&mut entry).take(left + 1), &mut File::create_new(&target)?)
        };
        bytes += write(bytes_max - bytes).map_err(damaged)?;
        if starts_with_gzip(&target).map_err(damaged)? {
            return Err(ArchiveError::Compressed { name });
        }
        if bytes > bytes_max {
            let limit = bytes_max >> 20;
            return Err(ArchiveError::TooLarge { limit });
        }
    }
    run.map(|id| into.join(id)).ok_or(ArchiveError::Empty)
}

/// Readers decompress any file with gzip content, whatever its name, which would bypass the size
/// limit.
fn starts_with_gzip(path: &Path) -> io::Result<bool> {
    let mut start = Vec::new();
    File::open(path)?.take(GZIP.len() as u64).read_to_end(&mut start)?;
    Ok(start == GZIP)
}

/// Validates an entry and splits its name into the run folder and the path inside it.
fn split_entry(name: &str, kind: EntryType) -> Result<(&str, &str), ArchiveError> {
    if kind.is_symlink() || kind.is_hard_link() {
        return Err(ArchiveError::Link { name: name.to_owned() });
    }
    let is_plain = |part: Component| matches!(part, Component::Normal(_));
    if !Path::new(name).components().all(is_plain) {
        return Err(ArchiveError::Outside { name: name.to_owned() });
    }
    match name.split_once('/') {
        Some((id, inside)) if kind.is_file() && is_listed(inside) => Ok((id, inside)),
        _ => Err(ArchiveError::ForeignFile { name: name.to_owned() }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "2026-12-18T00-20-24Z-723f";

    /// Builds an archive from `(name, kind, content)` entries.
    fn archive(entries: &[(&str, EntryType, &[u8])]) -> Vec<u8> {
        let mut builder = Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
        for (name, kind, content) in entries {
            let mut header = Header::new_ustar();
            // Set the name directly, because the tar writer rejects some of these.
            header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
            header.set_entry_type(*kind);
            header.set_size(content.len() as u64);
            if kind.is_symlink() || kind.is_hard_link() {
                header.set_link_name("/etc/passwd").unwrap();
            }
            header.set_cksum();
            builder.append(&header, *content).unwrap();
        }
        builder.into_inner().unwrap().finish().unwrap()
    }

    fn refused(bytes: &[u8]) -> String {
        let folder = tempfile::tempdir().unwrap();
        let inside = folder.path().join("inside");
        let reason = unpack_from(bytes, &inside, 1 << 20).unwrap_err().to_string();
        let beside: Vec<_> =
            folder.path().read_dir().unwrap().map(|it| it.unwrap().path()).collect();
        assert!(beside.iter().all(|path| *path == inside), "{beside:?}");
        reason
    }

    #[test]
    fn a_run_comes_out_as_it_went_in() {
        let folder = tempfile::tempdir().unwrap();
        let run = folder.path().join(ID);
        fs::create_dir_all(run.join("trace")).unwrap();
        fs::create_dir_all(run.join("data/n1")).unwrap();
        for name in ["plan.json", "history.jsonl", "trace/n1.jsonl", "data/n1/x.wal", "notes.txt"] {
            fs::write(run.join(name), name).unwrap();
        }
        let file = folder.path().join("run.tgz");
        pack(&run, 7, &file).unwrap();
        assert!(is_archive(&file) && !is_archive(&run.join("history.jsonl")));
        let into = tempfile::tempdir().unwrap();
        let unpacked = unpack(&file, into.path()).unwrap();
        assert_eq!(unpacked, into.path().join(ID));
        let names: Vec<_> = files(&unpacked).unwrap().into_iter().map(|(_, name)| name).collect();
        assert_eq!(names, ["history.jsonl", "plan.json", "trace/n1.jsonl"]);
        assert_eq!(fs::read_to_string(unpacked.join("trace/n1.jsonl")).unwrap(), "trace/n1.jsonl");
        assert!(!unpacked.join("data").exists() && !unpacked.join("notes.txt").exists());
    }

    #[test]
    fn names_of_nodes_are_numbers() {
        assert_eq!(node_of("trace/n12.jsonl"), Some("n12"));
        assert_eq!(node_of("logs/n1.log"), Some("n1"));
        for name in ["trace/n1.log", "logs/nx.log", "logs/n1.log.gz", "trace/../n1.jsonl", "n1.log"]
        {
            assert!(!is_listed(name), "{name}");
        }
    }

    #[test]
    fn a_hostile_archive_is_rejected_with_the_reason() {
        let file = EntryType::Regular;
        let cases: [(&str, EntryType, &str); 8] = [
            ("x/../../plan.json", file, "points outside its folder"),
            ("../plan.json", file, "points outside its folder"),
            ("/tmp/plan.json", file, "points outside its folder"),
            ("x/plan.json", EntryType::Symlink, "contains the link"),
            ("x/plan.json", EntryType::Link, "contains the link"),
            ("x/plan.json", EntryType::Fifo, "is not a file of a run"),
            ("x/.bashrc", file, "is not a file of a run"),
            ("x/history.jsonl.gz", file, "is not a file of a run"),
        ];
        for (name, kind, expected) in cases {
            let reason = refused(&archive(&[(name, kind, b"")]));
            assert!(reason.contains(expected), "{name}: {reason}");
        }
        let two = archive(&[("x/plan.json", file, b"1"), ("y/plan.json", file, b"1")]);
        assert!(refused(&two).contains("must have a single folder"));
        let twice = archive(&[("x/plan.json", file, b"1"), ("x/plan.json", file, b"2")]);
        assert!(refused(&twice).contains("damaged"));
        // Readers would decompress this without any limit.
        let packed = archive(&[("x/history.jsonl", file, &[0x1f, 0x8b, 8])]);
        assert!(refused(&packed).contains("compressed"));
        assert!(refused(&archive(&[])).contains("the archive is empty"));
    }

    #[test]
    fn more_than_the_limit_is_never_unpacked() {
        let zeros = vec![0; 700 << 10];
        let file = EntryType::Regular;
        let both = archive(&[("x/plan.json", file, &zeros), ("x/history.jsonl", file, &zeros)]);
        assert!(both.len() < 20_000, "{} bytes", both.len());
        assert_eq!(refused(&both), "the archive unpacks to more than the limit of 1 MiB");
        let cut = &archive(&[("x/plan.json", file, &zeros)])[..500];
        assert!(refused(cut).contains("damaged or truncated"));
    }
}
