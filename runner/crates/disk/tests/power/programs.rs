//! Runs ordinary programs in a mounted folder and then cuts its power.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use whitewater_disk::{Disks, LossKind};

use crate::mounted::{command, mount};

/// Performs the file operations that servers use, and ends by syncing a log.
const SYNCED: &str = r#"
import mmap, os, shutil, socket
os.makedirs("a/b")
for number in range(300):
    open(f"a/b/{number}", "w").write("x" * number)
shutil.rmtree("a/b")
with open("log.tmp", "wb") as log:
    os.posix_fallocate(log.fileno(), 0, 1 << 20)
    log.write(b"1" * 5000)
os.rename("log.tmp", "a/log")
held = open("a/gone", "w+")
os.unlink("a/gone")
held.write("still here"); held.seek(0); assert held.read() == "still here"
assert os.fstat(held.fileno()).st_size == 10
os.link("a/log", "a/second"); os.unlink("a/second")
os.symlink("log", "a/link")
server = socket.socket(socket.AF_UNIX); server.bind("socket"); server.listen()
socket.socket(socket.AF_UNIX).connect("socket")
os.mkfifo("pipe"); os.utime("pipe", (1, 2)); assert os.stat("pipe").st_mtime == 2
os.write(os.open("a/now", os.O_CREAT | os.O_WRONLY | os.O_DSYNC), b"synced as it is written")
if os.getuid() == 0:
    os.mkdir("own"); os.chown("own", 65534, 65534); os.seteuid(65534)
    key = os.open("own/key", os.O_CREAT | os.O_WRONLY | os.O_DSYNC, 0o400)
    os.write(key, b"by its creator"); os.seteuid(0)
with open("a/link", "r+b") as log:
    with mmap.mmap(log.fileno(), 0) as map:
        map[100:105] = b"hello"
        map.flush()
    os.ftruncate(log.fileno(), 6000)
    os.fsync(log.fileno())
assert sorted(os.listdir("a")) == ["link", "log", "now"], os.listdir("a")
"#;

/// Makes further changes and syncs none of them.
const UNSYNCED: &str = r#"
import os
with open("a/log", "r+b") as log:
    log.write(b"2" * 200); log.seek(0, 2); log.write(b"3" * 9000)
os.unlink("a/link")
os.rename("a", "c")
open("new", "w").write("new")
"#;

const WRITES_TWICE: &str = r#"
twice = open("twice", "wb", 0)
twice.write(b"1"); twice.write(b"2")
os.fsync(twice.fileno())
print("it is on the disk", flush=True)
"#;

fn python(disks: &Disks, folder: &Path, script: &str) {
    let done = command(disks, folder, script).output().unwrap();
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
}

/// The size of every file below a directory.
fn tree(folder: &Path) -> BTreeMap<String, u64> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(folder).unwrap().map(Result::unwrap) {
        let name = entry.file_name().into_string().unwrap();
        if entry.file_type().unwrap().is_dir() {
            let below = tree(&entry.path()).into_iter();
            found.extend(below.map(|(inner, bytes)| (format!("{name}/{inner}"), bytes)));
        } else {
            found.insert(name, entry.metadata().unwrap().len());
        }
    }
    found
}

#[test]
fn only_synced_changes_survive_a_power_loss() {
    let scratch = tempfile::tempdir().unwrap();
    let folder = scratch.path().join("n1");
    fs::create_dir(&folder).unwrap();
    let Some(disks) = mount(&folder) else { return };
    python(&disks, &folder, SYNCED);
    let synced = tree(&folder);
    let log = fs::read(folder.join("a/log")).unwrap();
    assert_eq!((log.len(), &log[99..106]), (6_000, &b"1hello1"[..]));
    python(&disks, &folder, UNSYNCED);
    assert_ne!(tree(&folder), synced);
    let loss = disks.folder(1).lose_power(LossKind::Nothing).unwrap();
    assert_eq!(tree(&folder), synced, "{loss}");
    assert_eq!(fs::read(folder.join("a/log")).unwrap(), log);
    assert!(loss.to_string().starts_with("lost 9203 bytes not synced"), "{loss}");
    // A new process sees the same contents through the mount, and can continue.
    python(&disks, &folder, "assert open('a/log').read()[100:105] == 'hello'");
    python(&disks, &folder, UNSYNCED);
    let torn = disks.folder(1).lose_power(LossKind::TornWrite).unwrap();
    assert!(torn.torn.is_some() && folder.join("c/log").exists(), "{torn}");
    // If the power goes off at a write, the following sync blocks until the process is killed.
    let kept = tree(&folder);
    disks.folder(1).schedule_loss(LossKind::Nothing);
    let cut = disks.folder(1).cut_after_writes(2).unwrap();
    let mut writer = command(&disks, &folder, WRITES_TWICE);
    let mut writer = writer.stdout(Stdio::piped()).spawn().unwrap();
    assert_eq!(cut.recv_timeout(Duration::from_secs(60)).as_deref(), Ok("twice"));
    writer.kill().unwrap();
    disks.folder(1).killed();
    assert_eq!(writer.wait_with_output().unwrap().stdout, b"");
    disks.folder(1).ended().unwrap();
    assert_eq!(tree(&folder), kept);
    drop(disks);
    assert_eq!(fs::read_dir(scratch.path()).unwrap().count(), 1, "the trash directory is removed");
}
