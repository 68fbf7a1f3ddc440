//! Runs a Python program under the filter, and checks how its file calls are reported.

#![expect(clippy::unwrap_used, reason = "a missing value fails the test")]

use std::os::fd::AsFd;
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;
use std::{fs, thread};

use whitewater_redirect::{
    Answer, Answers, FileEffect, Halt, Syncs, hand_over, hand_over_with, pair, supervise,
};

const PROGRAM: &str = r#"
import ctypes, mmap, os, struct
libc = ctypes.CDLL(None, use_errno=True)
long = ctypes.c_long
os.mkdir("inner")
fd, inner = os.open("inner/data", os.O_CREAT | os.O_RDWR), os.open("inner", os.O_RDONLY)
os.symlink(os.path.abspath("inner/data"), "link")
os.open("link", os.O_WRONLY | os.O_DSYNC)
os.open("data", os.O_WRONLY | os.O_SYNC, dir_fd=inner)
os.open(f"/proc/self/fd/{fd}", os.O_WRONLY | os.O_TRUNC)
libc.syscall(long(437), long(inner), b"data", struct.pack("3Q", os.O_RDWR | os.O_DSYNC, 0, 0), long(24))
os.pwritev(fd, [b"x"], 0, os.RWF_HIPRI)
os.pwritev(fd, [b"x"], 0, os.RWF_DSYNC)
os.truncate(os.path.abspath("inner/data"), 5)
os.ftruncate(fd, 4096)
for mode in (0, 1, 3):
    libc.fallocate(fd, mode, long(4096), long(100))
libc.sync_file_range(fd, long(0), long(0), 2)
mmap.mmap(-1, 4096).flush()
for sync in (lambda: os.fdatasync(fd), mmap.mmap(fd, 4096).flush):
    try:
        sync()
    except OSError as error:
        assert error.errno == 5
    else:
        raise SystemExit("the sync succeeded")
assert libc.syncfs(fd) == -1
"#;

/// Fails every sync, and lists each call with the name of its file.
#[derive(Default)]
struct CallLog(Mutex<Vec<String>>);

impl CallLog {
    fn push(&self, file: Option<&Path>, call: &str) {
        // A launcher script for Python may open other files.
        let name = match file.map(|file| file.canonicalize().unwrap_or_default()) {
            Some(path) if path.ends_with("inner/data") => "data",
            Some(_) => return,
            None => "any",
        };
        self.0.lock().unwrap().push(format!("{call} {name}"));
    }
}

impl Syncs for CallLog {
    fn answer(&self, file: Option<&Path>) -> Answer {
        self.push(file, "Sync");
        Answer { error: Some(libc::EIO), ..Answer::default() }
    }

    fn observe(&self, _thread: u32, file: Option<&Path>, effect: FileEffect) {
        self.push(file, &format!("{effect:?}"));
    }
}

#[test]
fn calls_that_affect_durability_are_reported_with_their_files() {
    if Command::new("python3").arg("--version").output().is_err() {
        return eprintln!("skipped: python3 is not installed");
    }
    let folder =
        Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("calls-{}", std::process::id()));
    fs::create_dir_all(&folder).unwrap();
    let (log, (ours, theirs)) = (Arc::new(CallLog::default()), pair().unwrap());
    let answers = Answers { dials: None, syncs: Some(log.clone()) };
    let calls = answers.calls();
    supervise(ours, answers).unwrap();
    // The filter applies only to the thread that installs it, and to that thread's children.
    let run = || {
        hand_over(theirs.as_fd(), calls).unwrap();
        Command::new("python3").args(["-Bc", PROGRAM]).current_dir(&folder).output().unwrap()
    };
    let output = thread::scope(|scope| scope.spawn(run).join().unwrap());
    fs::remove_dir_all(&folder).unwrap();
    assert!(output.status.success(), "{output:?}");
    let expected = [
        "SynchronousWrites data",
        "SynchronousWrites data",
        "SetLength(0) data",
        "SynchronousWrites data",
        "SynchronousWrites data",
        "SetLength(5) data",
        "SetLength(4096) data",
        "Allocate(4196) data",
        "EditRange data",
        "Writeback data",
        "Sync data",
        "Sync data",
        "Sync any",
    ];
    assert_eq!(*log.0.lock().unwrap(), expected);
}

const WRITER: &str = r#"
import ctypes, os, platform, struct
plain = os.open("plain", os.O_CREAT | os.O_WRONLY)
durable = os.open("durable", os.O_CREAT | os.O_WRONLY | os.O_DSYNC)
def results(fd):
    for write in (lambda: os.write(fd, b"x"), lambda: os.writev(fd, [b"x"]), lambda: os.pwrite(fd, b"x", 0),
                  lambda: os.pwritev(fd, [b"x"], 0), lambda: os.pwritev(fd, [b"x"], 0, os.RWF_DSYNC)):
        try:
            yield write()
        except OSError as error:
            yield -error.errno
print(*results(plain), "|", *results(durable), "|", os.fstat(durable).st_size)
libc, context, data = ctypes.CDLL(None), ctypes.c_ulong(), ctypes.create_string_buffer(b"x")
setup, submit = (206, 209) if platform.machine() == "x86_64" else (0, 2)
assert libc.syscall(setup, 1, ctypes.byref(context)) == 0
request = ctypes.create_string_buffer(struct.pack("QQHhIQQQQQ", 0, 0, 1, 0, plain, ctypes.addressof(data), 1, 0, 0, 0))
assert libc.syscall(submit, context, ctypes.c_long(1), ctypes.byref(ctypes.c_void_p(ctypes.addressof(request)))) == 1
"#;

/// Fails every synchronous write that can fail, and lists the files of the others.
struct FailsWrites(mpsc::Sender<String>);

impl Syncs for FailsWrites {
    fn answer(&self, _file: Option<&Path>) -> Answer {
        Answer::default()
    }

    fn answer_write(&self, file: &Path, can_fail: bool) -> Answer {
        let name = fs::read_link(file).unwrap().file_name().unwrap().display().to_string();
        (!can_fail).then(|| self.0.send(name).unwrap());
        Answer { error: can_fail.then_some(libc::EIO), ..Answer::default() }
    }
}

#[test]
fn only_synchronous_writes_are_answered_and_most_only_on_request() {
    if Command::new("python3").arg("--version").output().is_err() {
        return eprintln!("skipped: python3 is not installed");
    }
    for (has_writes, results, submitted) in [
        (false, "1 1 1 1 -5 | 1 1 1 1 -5 | 2\n", ""),
        (true, "1 1 1 1 -5 | -5 -5 -5 -5 -5 | 0\n", "plain"),
    ] {
        let folder =
            Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("writes-{}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        let ((sender, files), (ours, theirs)) = (mpsc::channel(), pair().unwrap());
        let answers = Answers { dials: None, syncs: Some(Arc::new(FailsWrites(sender))) };
        let calls = answers.calls();
        supervise(ours, answers).unwrap();
        let run = || {
            hand_over_with(theirs.as_fd(), calls, has_writes).unwrap();
            Command::new("python3").args(["-Bc", WRITER]).current_dir(&folder).output().unwrap()
        };
        let output = thread::scope(|scope| scope.spawn(run).join().unwrap());
        fs::remove_dir_all(&folder).unwrap();
        assert!(output.status.success() && output.stdout == results.as_bytes(), "{output:?}");
        assert_eq!(String::from_iter(files.try_iter()), submitted);
    }
}

/// Halts a process at its first rename.
struct HaltAtRename(fn(Duration) -> Halt, mpsc::Sender<u32>);

impl Syncs for HaltAtRename {
    fn answer(&self, _file: Option<&Path>) -> Answer {
        Answer::default()
    }

    fn step(&self, thread: u32, call: &'static str, _path: &Path) -> Option<Halt> {
        (call == "rename" && self.1.send(thread).is_ok()).then(|| self.0(Duration::from_secs(60)))
    }
}

#[test]
fn a_halted_process_stops_directly_before_or_after_its_call() {
    // The signal races with the next call, which would win only once in a while.
    let after = std::iter::repeat_n((Halt::After as fn(_) -> _, "to/a"), 500);
    for (halt, left) in after.chain([(Halt::Before as _, "a")]) {
        let folder =
            Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("halt-{}", std::process::id()));
        fs::create_dir_all(folder.join("to")).unwrap();
        ["a", "b"].iter().for_each(|name| fs::write(folder.join(name), "").unwrap());
        let ((sender, halted), (ours, theirs)) = (mpsc::channel(), pair().unwrap());
        let answers = Answers { dials: None, syncs: Some(Arc::new(HaltAtRename(halt, sender))) };
        let calls = answers.calls();
        supervise(ours, answers).unwrap();
        let start = || {
            hand_over(theirs.as_fd(), calls).unwrap();
            Command::new("mv").args(["a", "b", "to"]).current_dir(&folder).spawn().unwrap()
        };
        let mut child = thread::scope(|scope| scope.spawn(start).join().unwrap());
        let stat = format!("/proc/{}/stat", halted.recv_timeout(Duration::from_secs(60)).unwrap());
        drop(halted);
        let is_running = || {
            let stat = fs::read_to_string(&stat).unwrap();
            !stat.contains(") T") && !stat.contains(") Z")
        };
        while left != "a" && is_running() {
            thread::yield_now();
        }
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(folder.join(left).exists() && folder.join("b").exists(), "{left}");
        fs::remove_dir_all(&folder).unwrap();
    }
}

/// Lists the steps that concern files with the extension `db`.
struct StepLog(mpsc::Sender<String>);

impl Syncs for StepLog {
    fn answer(&self, _file: Option<&Path>) -> Answer {
        Answer::default()
    }

    fn step(&self, _thread: u32, call: &'static str, path: &Path) -> Option<Halt> {
        let name = path.file_name()?.to_str()?.strip_suffix(".db")?;
        self.0.send(format!("{call} {name}")).unwrap();
        None
    }
}

#[test]
fn every_open_that_creates_a_file_is_a_step() {
    let folder =
        Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("create-{}", std::process::id()));
    fs::create_dir_all(&folder).unwrap();
    let ((sender, steps), (ours, theirs)) = (mpsc::channel(), pair().unwrap());
    let answers = Answers { dials: None, syncs: Some(Arc::new(StepLog(sender))) };
    let calls = answers.calls();
    supervise(ours, answers).unwrap();
    // With `set -C`, the shell uses O_EXCL.
    let script = ": >a.db; : >a.db; : >>b.db; : >>b.db; set -C; : >c.db";
    let run = || {
        hand_over(theirs.as_fd(), calls).unwrap();
        Command::new("sh").args(["-c", script]).current_dir(&folder).status().unwrap()
    };
    assert!(thread::scope(|scope| scope.spawn(run).join().unwrap()).success());
    fs::remove_dir_all(&folder).unwrap();
    assert_eq!(
        Vec::from_iter(steps.try_iter()),
        ["create a", "truncate a", "create b", "create c"]
    );
}
