//! Tests of the parts that the comparison with real ext4 does not reach (timers, failed syncs, the
//! strict rules), and of the main ext4 rules for machines on which that comparison is skipped.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use super::*;
use crate::tree::ROOT;

const SECOND: Duration = Duration::from_secs(1);

struct Fixture {
    folder: Folder,
    scratch: tempfile::TempDir,
}

impl Fixture {
    fn new(names: MetadataRules) -> Fixture {
        let scratch = tempfile::tempdir().unwrap();
        fs::create_dir(scratch.path().join("n1")).unwrap();
        Fixture { folder: Folder::new(&scratch.path().join("n1"), names).unwrap(), scratch }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.scratch.path().join("n1").join(name)
    }

    /// Writes to the start of a file, which is created if necessary.
    fn write(&mut self, name: &str, bytes: &[u8]) -> Inode {
        self.write_in(ROOT, name, bytes)
    }

    fn write_in(&mut self, directory: Inode, name: &str, bytes: &[u8]) -> Inode {
        let entry = (directory, name.into());
        let inode = match self.folder.tree.look_up(&entry) {
            Ok(known) => known,
            Err(_) => self.folder.create(entry, |path| File::create(path).map(drop)).unwrap(),
        };
        self.write_at(inode, 0, bytes);
        inode
    }

    fn write_at(&mut self, inode: Inode, offset: u64, bytes: &[u8]) {
        let handle = self.folder.open(inode, true).unwrap();
        self.folder.write(handle, offset, bytes, false).unwrap();
        self.folder.close(handle);
        self.folder.release(handle);
    }

    fn write_durably(&mut self, name: &str, bytes: &[u8]) -> Inode {
        let inode = self.write(name, bytes);
        self.sync(inode);
        self.sync(ROOT);
        inode
    }

    fn sync(&mut self, inode: Inode) {
        let handle = self.folder.open(inode, false).unwrap();
        self.folder.sync(handle).unwrap();
        self.folder.release(handle);
    }

    /// Cuts the power, and returns the name and contents of each file that is left.
    fn crash(&mut self, kind: LossKind) -> Vec<(String, String)> {
        self.folder.lose_power(kind).unwrap();
        let entries = fs::read_dir(self.path("")).unwrap().map(Result::unwrap);
        let mut found: Vec<_> = entries
            .map(|entry| {
                let text = fs::read_to_string(entry.path()).unwrap();
                (entry.file_name().into_string().unwrap(), text)
            })
            .collect();
        found.sort();
        found
    }
}

fn entry(name: &str) -> Entry {
    (ROOT, name.into())
}

fn files(files: &[(&str, &str)]) -> Vec<(String, String)> {
    files.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned())).collect()
}

#[test]
fn any_sync_commits_earlier_entries_on_ext4_but_only_a_directory_sync_in_strict_mode() {
    for (names, expected) in [
        (MetadataRules::Journaled, files(&[("one", ""), ("two", "2")])),
        (MetadataRules::Strict, files(&[])),
    ] {
        let mut disk = Fixture::new(names);
        disk.write("one", b"1");
        let two = disk.write("two", b"2");
        disk.sync(two);
        disk.write("three", b"3");
        assert_eq!(disk.crash(LossKind::Nothing), expected, "{names:?}");
        disk.write_durably("four", b"4");
        assert!(disk.crash(LossKind::Nothing).contains(&("four".into(), "4".into())), "{names:?}");
    }
}

#[test]
fn a_length_is_committed_with_the_journal_but_not_in_strict_mode() {
    for (names, expected) in [(MetadataRules::Journaled, "\0\0\0"), (MetadataRules::Strict, "")] {
        let mut disk = Fixture::new(names);
        let (allocated, truncated) = (disk.write("allocated", b"1"), disk.write("truncated", b"1"));
        let handle = disk.folder.open(allocated, true).unwrap();
        disk.folder.allocate(handle, 0..3, FallocateFlags::empty()).unwrap();
        disk.folder.set_length(truncated, 3).unwrap();
        disk.sync(ROOT);
        disk.folder.set_length(truncated, 9).unwrap();
        assert_eq!(
            disk.crash(LossKind::Nothing),
            files(&[("allocated", expected), ("truncated", expected)])
        );
    }
}

#[test]
fn a_rewritten_file_is_durable_after_the_next_commit_and_not_when_it_is_closed() {
    for (seconds, expected) in [(4, "old"), (5, "new")] {
        let mut disk = Fixture::new(MetadataRules::Journaled);
        let inode = disk.write_durably("state", b"old");
        disk.folder.set_length(inode, 0).unwrap();
        disk.write("state", b"new");
        disk.folder.advance_to(seconds * SECOND);
        assert_eq!(disk.crash(LossKind::Nothing), files(&[("state", expected)]));
    }
}

#[test]
fn unsynced_removals_and_replacements_are_undone() {
    let mut disk = Fixture::new(MetadataRules::Strict);
    disk.write_durably("old", b"old");
    disk.write_durably("kept", b"kept");
    disk.write("new", b"new");
    disk.folder.rename(entry("new"), entry("old")).unwrap();
    disk.folder.remove(entry("kept"), |path| fs::remove_file(path)).unwrap();
    assert_eq!(disk.crash(LossKind::Nothing), files(&[("kept", "kept"), ("old", "old")]));
}

#[test]
fn ext4_writes_back_a_replacement_and_data_that_is_30_seconds_old() {
    let mut disk = Fixture::new(MetadataRules::Journaled);
    disk.write("old", b"old");
    disk.write("new", b"new");
    disk.folder.rename(entry("new"), entry("old")).unwrap();
    disk.folder.advance_to(6 * SECOND);
    disk.write("later", b"later");
    disk.folder.advance_to(12 * SECOND);
    disk.write("last", b"last");
    assert_eq!(disk.crash(LossKind::Nothing), files(&[("later", ""), ("old", "new")]));
    disk.write("later", b"again");
    disk.folder.advance_to(43 * SECOND);
    assert_eq!(disk.crash(LossKind::Nothing), files(&[("later", "again"), ("old", "new")]));
}

#[test]
fn a_torn_overwrite_ends_at_a_sector_and_a_torn_append_at_a_page() {
    let mut disk = Fixture::new(MetadataRules::Journaled);
    let inode = disk.write_durably("log", &[b'1'; 2_000]);
    disk.write_at(inode, 100, &[b'2'; 1_000]);
    let expected = ["1".repeat(100), "2".repeat(924), "1".repeat(976)].concat();
    assert_eq!(disk.crash(LossKind::TornWrite).remove(0).1, expected);
    let inode = disk.folder.tree.look_up(&entry("log")).unwrap();
    disk.write_at(inode, 2_000, &[b'3'; 3_000]);
    assert_eq!(disk.crash(LossKind::TornWrite).remove(0).1, expected + &"3".repeat(2_096));
}

#[test]
fn a_truncation_is_not_torn() {
    let mut disk = Fixture::new(MetadataRules::Journaled);
    let inode = disk.write_durably("log", &[b'1'; 1_000]);
    disk.folder.set_length(inode, 10).unwrap();
    assert_eq!(disk.crash(LossKind::TornWrite), files(&[("log", "1111111111")]));
}

#[test]
fn an_entry_of_an_unsynced_directory_is_lost_even_if_the_directory_was_renamed() {
    let mut disk = Fixture::new(MetadataRules::Strict);
    let directory = disk.folder.create(entry("snapshot.tmp"), |path| fs::create_dir(path));
    let inode = disk.write_in(directory.unwrap(), "data", b"synced");
    disk.sync(inode);
    disk.folder.rename(entry("snapshot.tmp"), entry("snapshot")).unwrap();
    disk.sync(ROOT);
    disk.folder.lose_power(LossKind::Nothing).unwrap();
    assert_eq!(fs::read_dir(disk.path("snapshot")).unwrap().count(), 0);
}

#[test]
fn a_removed_directory_comes_back_with_its_files_under_their_old_names() {
    let mut disk = Fixture::new(MetadataRules::Journaled);
    let old = disk.folder.create(entry("old"), |path| fs::create_dir(path)).unwrap();
    let inode = disk.write_in(old, "data", b"synced");
    disk.sync(inode);
    let path = disk.folder.tree.path(inode).unwrap();
    disk.folder.create(entry("new"), |new| fs::hard_link(&path, new)).unwrap();
    disk.folder.remove((old, "data".into()), |path| fs::remove_file(path)).unwrap();
    disk.folder.remove(entry("old"), |path| fs::remove_dir(path)).unwrap();
    assert_eq!(fs::read(disk.path("new")).unwrap(), b"synced");
    assert_eq!(disk.folder.tree.stat(inode).unwrap().1, 1);
    disk.folder.lose_power(LossKind::Nothing).unwrap();
    assert_eq!(fs::read(path).unwrap(), b"synced");
    assert!(!disk.path("new").exists());
}

#[test]
fn a_read_only_file_can_be_written_by_its_creator_and_rolled_back() {
    let mut disk = Fixture::new(MetadataRules::Journaled);
    let inode = disk.write_durably("key", b"");
    fs::set_permissions(disk.path("key"), fs::Permissions::from_mode(0o400)).unwrap();
    disk.write("key", b"secret");
    disk.folder.set_length(inode, 3).unwrap();
    assert_eq!(disk.crash(LossKind::Nothing), files(&[("key", "")]));
    assert_eq!(fs::metadata(disk.path("key")).unwrap().permissions().mode() & 0o777, 0o400);
}

#[test]
fn a_failed_sync_loses_its_pages_unless_they_are_written_again() {
    let mut disk = Fixture::new(MetadataRules::Journaled);
    let inode = disk.write("log", &[b'1'; 5_000]);
    let handle = disk.folder.open(inode, true).unwrap();
    disk.folder.schedule_loss(LossKind::FailedSync);
    assert!(disk.folder.sync(handle).is_err());
    disk.write("log", b"2");
    disk.folder.sync(handle).unwrap();
    disk.folder.advance_to(60 * SECOND);
    let expected = ["2", &"1".repeat(4_095), &"\0".repeat(904)].concat();
    assert_eq!(disk.crash(LossKind::FailedSync), files(&[("log", &expected)]));
}

#[test]
fn a_failed_sync_is_reported_once_to_each_descriptor_that_was_open() {
    let mut disk = Fixture::new(MetadataRules::Journaled);
    let (log, other) = (disk.write("log", b"lost"), disk.write("other", b"kept"));
    let [first, second, other] =
        [log, log, other].map(|inode| disk.folder.open(inode, true).unwrap());
    disk.folder.schedule_loss(LossKind::FailedSync);
    assert!(disk.folder.sync(first).is_err());
    let later = disk.folder.open(log, true).unwrap();
    let results = [first, later, other, second, second].map(|it| disk.folder.sync(it).is_ok());
    assert_eq!(results, [true, true, true, false, true]);
}
