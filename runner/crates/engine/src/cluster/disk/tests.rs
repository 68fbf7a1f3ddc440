//! Tests of the disk faults on real files. The tests report each call to the disk, as the seccomp supervisor does in a run.

use std::fs::File;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::sync::mpsc;

use chacha20::ChaCha8Rng;
use chacha20::rand_core::{Rng, SeedableRng};
use nix::fcntl::OFlag;

use super::oracle::Oracle;
use super::*;

const SECTOR: usize = 512;
const PAGE: usize = 4_096;
const EIO: DiskFault = DiskFault::Fails(Errno::EIO);
const SUCCESS: Answer = Answer { after: Duration::ZERO, error: None };
const FAILURE: Answer = Answer { after: FAILURE_DELAY, error: Some(Errno::EIO as i32) };

/// A disk with one open file.
struct Fixture {
    disk: NodeDisk,
    file: File,
    path: PathBuf,
    killed: mpsc::Receiver<()>,
    _folder: tempfile::TempDir,
}

impl Fixture {
    fn without_fault() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let excuses = Arc::new(Excuses::new(folder.path().join("output")));
        let (disk, path) =
            (NodeDisk::new(folder.path().into(), excuses), folder.path().join("log"));
        let file = File::create_new(&path).unwrap();
        Self { disk, file, path, killed: mpsc::channel().1, _folder: folder }
    }

    /// Injects the fault, and makes three sectors durable.
    fn inject(mut self, fault: DiskFault) -> Self {
        let (kill, killed) = mpsc::channel();
        self.killed = killed;
        self.disk.inject(fault, move || kill.send(()).unwrap());
        self.set_overdue(false);
        assert_eq!(self.write(0, &[1; 3 * SECTOR]), SUCCESS, "the first sync succeeds");
        self
    }

    fn new(fault: DiskFault) -> Self {
        Self::without_fault().inject(fault)
    }

    fn set_overdue(&self, is_overdue: bool) {
        self.disk.state().injected_ns = if is_overdue { 0 } else { u64::MAX / 2 };
    }

    fn write(&self, offset: usize, bytes: &[u8]) -> Answer {
        self.file.write_all_at(bytes, offset as u64).unwrap();
        self.sync(&self.file)
    }

    fn sync(&self, file: &File) -> Answer {
        self.disk.answer(Some(Path::new(&format!("/proc/self/fd/{}", file.as_raw_fd()))))
    }

    fn observe(&self, effect: FileEffect) {
        self.disk.observe(std::process::id(), Some(&self.path), effect);
    }

    fn set_length(&self, length: usize) {
        self.observe(FileEffect::SetLength(length as u64));
        self.file.set_len(length as u64).unwrap();
    }

    fn open_synchronously(&self) -> File {
        self.observe(FileEffect::SynchronousWrites);
        let flags = OFlag::O_DSYNC.bits();
        File::options().write(true).create(true).custom_flags(flags).open(&self.path).unwrap()
    }

    /// Returns the contents that the restarted node finds.
    fn restart(&self) -> Vec<u8> {
        self.disk.start();
        fs::read(&self.path).unwrap()
    }

    fn record(&self) -> String {
        self.disk.effects().unwrap().description
    }

    fn is_excused(&self) -> bool {
        self.disk.excuses.current_start().is_some()
    }
}

#[test]
fn a_failed_sync_loses_its_data_although_a_retry_succeeds() {
    let node = Fixture::new(EIO);
    assert_eq!(node.disk.effects().unwrap_err().to_string(), "no sync to fail was seen");
    assert_eq!(node.sync(&node.file), SUCCESS, "there is nothing to write");
    assert!(!node.is_excused());
    assert_eq!(node.write(SECTOR, &[2; 10]), FAILURE);
    assert_eq!(node.sync(&node.file), SUCCESS, "the kernel has marked the page clean");
    assert_eq!(node.write(3 * SECTOR, &[3; 700]), FAILURE);
    assert!(node.is_excused() && !node.disk.heal());
    assert_eq!(fs::read(&node.path).unwrap().len(), 3 * SECTOR + 700, "the page cache has it");
    node.disk.ended("exit code 1");
    assert_eq!(node.restart(), [1; 3 * SECTOR]);
    let end = "the server ended with exit code 1; 0 of 3 unsynced sectors of log survived";
    assert_eq!(node.record(), format!("2 syncs failed with EIO; {end}"));
    assert_eq!(node.write(0, &[4; 10]), SUCCESS, "the restart ends the fault");
}

#[test]
fn a_failed_sync_is_reported_once_to_every_descriptor() {
    let node = Fixture::new(EIO);
    let other = File::open(&node.path).unwrap();
    assert_eq!(node.write(0, &[2; 10]), FAILURE);
    assert_eq!([node.sync(&other), node.sync(&other)], [FAILURE, SUCCESS]);
    assert_eq!(node.disk.answer(None), FAILURE, "syncfs reports it too");
    assert_eq!(node.write(0, &[1; 10]), FAILURE, "restoring the old bytes is a write");
    assert_eq!(node.sync(&other), FAILURE);
}

#[test]
fn a_file_with_synchronous_writes_is_left_alone() {
    let assert_left_alone = |node: &Fixture| {
        assert_eq!(node.write(SECTOR, &[3; 10]), FAILURE);
        let before = fs::read(&node.path).unwrap();
        assert_eq!(node.restart(), before);
        assert!(node.record().contains("log was left alone"), "{}", node.record());
    };
    // The descriptor is opened and closed during the fault.
    let node = Fixture::new(EIO);
    node.open_synchronously().write_all_at(&[2; 10], 0).unwrap();
    assert_left_alone(&node);
    // It is opened before the fault, and may have created the file.
    for is_created in [false, true] {
        let mut node = Fixture::without_fault();
        if is_created {
            fs::remove_file(&node.path).unwrap();
        }
        let synchronous = node.open_synchronously();
        node.file = File::options().write(true).open(&node.path).unwrap();
        let node = node.inject(EIO);
        synchronous.write_all_at(&[2; 10], 0).unwrap();
        assert_left_alone(&node);
    }
    for effect in [FileEffect::AsyncIo, FileEffect::EditRange] {
        let node = Fixture::new(EIO);
        node.observe(effect);
        assert_left_alone(&node);
    }
}

#[test]
fn an_overwrite_tears_between_sectors_and_an_append_between_pages() {
    let node = Fixture::new(DiskFault::Torn);
    assert_eq!(node.write(0, &[1; 100]), SUCCESS);
    assert_eq!(node.write(0, &[2; 2 * SECTOR]), BLOCKED);
    node.killed.try_recv().unwrap();
    assert_eq!(node.sync(&node.file), BLOCKED, "no sync returns before the node dies");
    assert_eq!(node.restart(), [[2; SECTOR], [1; SECTOR], [1; SECTOR]].concat());
    assert_eq!(node.record(), "killed during a sync; 1 of 2 unsynced sectors of log survived");
    assert!(!node.is_excused(), "the node saw no error");

    let node = Fixture::new(DiskFault::Torn);
    assert_eq!(node.write(3 * SECTOR, &[1; 3 * SECTOR]), SUCCESS, "this is within a page");
    assert_eq!(node.write(6 * SECTOR, &[1; 3 * SECTOR]), BLOCKED);
    assert_eq!(node.restart(), [1; PAGE]);
}

#[test]
fn a_write_that_cannot_be_torn_is_eventually_lost_as_a_whole() {
    let node = Fixture::new(DiskFault::Torn);
    node.set_overdue(true);
    assert_eq!(node.sync(&node.file), SUCCESS, "there is nothing to lose");
    assert_eq!(node.write(3 * SECTOR, &[2; 10]), BLOCKED);
    assert_eq!(node.restart(), [1; 3 * SECTOR]);
}

#[test]
fn a_truncation_is_never_torn() {
    let node = Fixture::new(DiskFault::Torn);
    node.set_length(0);
    assert_eq!(node.sync(&node.file), SUCCESS);
    let node = Fixture::new(DiskFault::Torn);
    node.set_length(10);
    assert_eq!(node.write(10, &[2; PAGE]), BLOCKED);
    assert_eq!(node.restart(), [&[1; 10][..], &[2; PAGE - 10]].concat());
}

#[test]
fn a_truncation_that_failed_removes_nothing() {
    let node = Fixture::new(EIO);
    node.observe(FileEffect::SetLength(0));
    assert_eq!(node.write(3 * SECTOR, &[2; 10]), FAILURE);
    assert_eq!(node.restart(), [1; 3 * SECTOR]);
}

#[test]
fn a_slow_disk_loses_nothing_and_stays_slow_across_a_restart() {
    let node = Fixture::new(DiskFault::Torn);
    let slow = Answer { after: Duration::from_millis(70), error: None };
    node.disk.inject(DiskFault::Slow(slow.after), || {});
    assert_eq!(node.write(0, &[2; 10]), slow);
    assert_eq!(node.restart()[..10], [2; 10]);
    assert_eq!(node.sync(&node.file), slow);
    assert!(node.disk.heal());
    assert_eq!(node.sync(&node.file), SUCCESS);
}

#[test]
fn a_server_that_rejects_a_corrupt_file_gets_the_original_back_once() {
    for fault in [DiskFault::Flipped, DiskFault::Truncated] {
        let node = Fixture::new(fault);
        node.killed.try_recv().unwrap();
        node.file.write_all_at(&[7; 20_000], 0).unwrap();
        node.disk.ended("signal 9");
        assert!(!node.is_excused() && !node.disk.heal());
        let mut corrupt = vec![7; 20_000];
        let how = fault.corrupt(&mut corrupt).unwrap();
        assert_eq!(node.restart(), corrupt);
        assert!(!node.disk.is_accepted(false), "it may answer before it has read the file");
        node.disk.ended("exit code 4");
        assert!(node.is_excused());
        assert!(node.disk.restore() && !node.disk.restore() && node.disk.is_accepted(false));
        assert_eq!(node.restart(), [7; 20_000]);
        assert!(!node.is_excused());
        let end = "the server ended with exit code 4; the original file was restored";
        assert_eq!(node.record(), format!("a file was corrupted; in log, {how}; {end}"));
    }
}

/// Runs random file operations under a fault until the node dies, and returns the oracle that has followed them.
fn run_random_operations(node: &Fixture, rng: &mut ChaCha8Rng) -> Oracle {
    let mut below = |bound: usize| rng.next_u32() as usize % bound;
    let mut oracle = Oracle::new(fs::read(&node.path).unwrap());
    let descriptors = [(); 3].map(|()| File::open(&node.path).unwrap());
    // The descriptors to which Linux has yet to report a failure, and whether a successful sync would write anything.
    let (mut is_unreported, mut is_dirty, mut has_failed) = ([false; 3], false, false);
    for step in 2..2 + below(24) as u8 {
        let length = oracle.current().len();
        let offset = [length, below(length + 1)][below(2)];
        let size = [100, 2 * SECTOR, 2 * PAGE][below(3)];
        let data = vec![step; 1 + below(size)];
        match below(40) {
            0..20 => {
                node.file.write_all_at(&data, offset as u64).unwrap();
                oracle.write(offset, &data);
                is_dirty = true;
            }
            20..25 => {
                let length = [0, offset, length + data.len()][below(3)];
                node.set_length(length);
                oracle.set_length(length);
            }
            25 => {
                node.observe(FileEffect::Allocate((offset + data.len()) as u64));
                nix::fcntl::posix_fallocate(&node.file, offset as i64, data.len() as i64).unwrap();
                oracle.set_length(length.max(offset + data.len()));
            }
            26 => {
                node.open_synchronously().write_all_at(&data, offset as u64).unwrap();
                oracle.write_durably(offset, &data);
            }
            27 => {
                node.observe(FileEffect::Writeback);
                oracle.sync();
            }
            _ => {
                let index = below(3);
                match node.sync(&descriptors[index]) {
                    BLOCKED => break,
                    FAILURE => {
                        if is_dirty || !has_failed {
                            is_unreported = [true; 3];
                        }
                        (is_unreported[index], is_dirty, has_failed) = (false, false, true);
                    }
                    _ if is_unreported[index] => panic!("a descriptor missed a failure"),
                    _ if is_dirty || !has_failed => oracle.sync(),
                    _ => {}
                }
            }
        }
    }
    oracle
}

#[test]
fn random_operations_leave_only_states_that_ext4_can_leave() {
    const SEEDS: u64 = 600;
    let mut losses = [0, 0];
    for seed in 0..SEEDS {
        let kind = (seed % 2) as usize;
        let node = Fixture::new([EIO, DiskFault::Torn][kind]);
        node.set_overdue(seed % 8 == 1);
        let oracle = run_random_operations(&node, &mut ChaCha8Rng::seed_from_u64(seed));
        let state = node.restart();
        assert!(oracle.allows(&state), "seed {seed}: {:?}", node.disk.effects());
        losses[kind] += u64::from(state != *oracle.current());
    }
    assert!(losses.iter().all(|count| *count > SEEDS / 8), "too few lost data: {losses:?}");
}
