//! Compares the emulated disk with real ext4 on random sequences of file operations.
//!
//! Each sequence runs on both, and every call must return the same result. Then both lose power.
//! For ext4 that means copying its loop image and mounting the copy, which replays the journal.
//!
//! Linux may write back a page or commit the journal at any time, so ext4 can leave many states.
//! The test makes those choices itself, and commits at every sync as the emulation does. The
//! emulated state must be one of these:
//!
//! - `Crash`: the image at the end of the sequence, with only the writeback that ext4 starts itself.
//! - `Commit`: the image at the last commit, as if the drive had lost its write cache.
//! - `Mixed`: each page comes from that image, or from a run that also wrote back all pages before
//!   its first few commits. This allows for details that differ between kernel versions. It has to
//!   be rare, because an emulation that keeps more data than ext4 does would hide bugs.
//!
//! `WHITEWATER_TEST_EXT4_SEEDS` sets the number of sequences.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdout, Command, Stdio};

use whitewater_disk::{Disks, LossKind};

use crate::mounted::{command, mount};
use crate::sequences::generate;

const DRIVER: &str = include_str!("driver.py");
const DEFAULT_SEEDS: u64 = 80;
/// Timers and other processes can cause extra writeback and commits. Any run shows a state that
/// ext4 can leave, so a sequence is repeated if the states differ. It is never repeated if a call
/// returned a different result.
const ATTEMPTS: usize = 3;

/// Facts about a directory tree, such as `"d/a size"` and `"d/a page 2"`, with their values.
type State = BTreeMap<String, String>;

/// A running `driver.py`.
struct Driver {
    child: Child,
    replies: BufReader<ChildStdout>,
}

impl Driver {
    fn spawn(command: &mut Command) -> std::io::Result<Self> {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        Ok(Self { replies: BufReader::new(child.stdout.take().unwrap()), child })
    }

    /// Returns the reply to a command, or an empty string if the driver has exited.
    fn send(&mut self, command: &str) -> String {
        let _ = writeln!(self.child.stdin.as_mut().unwrap(), "{command}");
        let mut reply = String::new();
        self.replies.read_line(&mut reply).unwrap();
        reply.trim_end().to_owned()
    }

    /// Sends a command that must succeed, and returns its result.
    fn require(&mut self, command: &str) -> String {
        let reply = self.send(command);
        reply.strip_prefix("ok").unwrap_or_else(|| panic!("`{command}` failed: {reply}")).to_owned()
    }

    /// Runs a sequence in an empty directory, and returns the replies.
    fn run(&mut self, start: &str, commands: &[String]) -> Vec<String> {
        self.require(start);
        commands.iter().map(|command| self.send(command)).collect()
    }

    fn state(&mut self, command: &str) -> State {
        let reply = self.require(command);
        let facts = reply.trim().split('|').filter_map(|fact| fact.split_once('='));
        facts.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        // This closes its standard input, which makes it exit.
        let _ = self.child.wait();
    }
}

/// How the emulated state relates to ext4's, if ext4 can leave it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Match {
    Crash,
    Commit,
    Torn,
    Mixed,
}

/// A fact whose value ext4 cannot leave.
#[derive(Debug, thiserror::Error)]
#[error("after the crash `{key}` is {value:?}, but ext4 leaves {allowed:?}")]
struct Difference {
    key: String,
    value: Option<String>,
    allowed: Vec<Option<String>>,
}

struct Comparison {
    emulated: Driver,
    ext4: Driver,
    disks: Disks,
}

impl Comparison {
    /// Runs a sequence on the emulated disk and cuts the power. Returns the replies, the state that
    /// is left, and the number of bytes torn off the last write.
    fn emulate(&mut self, commands: &[String], kind: LossKind) -> (Vec<String>, State, u64) {
        let replies = self.emulated.run("clear", commands);
        self.disks.folder(1).schedule_loss(kind);
        self.disks.folder(1).killed();
        self.emulated.require("close_all");
        self.disks.folder(1).ended().unwrap();
        let torn = self.disks.folder(1).last_loss().unwrap().torn.unwrap_or(0);
        self.disks.folder(1).started();
        (replies, self.emulated.state("dump"), torn)
    }

    fn lose_unsynced(&mut self, commands: &[String]) -> Result<Match, Difference> {
        let (replies, ours, _) = self.emulate(commands, LossKind::Nothing);
        let expected = self.ext4.run("format 0", commands);
        for (at, command) in commands.iter().enumerate() {
            let all = || commands.join("; ");
            assert_eq!(
                replies[at],
                expected[at],
                "command {at} `{command}` differs from ext4: {}",
                all()
            );
        }
        if ours == self.ext4.state("recover now") {
            return Ok(Match::Crash);
        }
        let mut allowed = vec![self.ext4.state("recover commit")];
        if ours == allowed[0] {
            return Ok(Match::Commit);
        }
        let commits: u32 = self.ext4.require("count_commits").trim().parse().unwrap();
        for eager_commits in (1..=commits).rev() {
            self.ext4.run(&format!("format {eager_commits}"), commands);
            allowed.push(self.ext4.state("recover commit"));
            if compare(&ours, &allowed).is_ok() {
                break;
            }
        }
        compare(&ours, &allowed).map(|()| Match::Mixed)
    }

    /// A torn write must look as if the write had been shorter and everything had been written back.
    fn tear_write(
        &mut self,
        commands: &[String],
        (offset, length): (&str, u64),
    ) -> Result<Match, Difference> {
        let with_write = |length: u64| {
            [
                commands,
                &[
                    "open 3 last CREAT".to_owned(),
                    "write 3 0 5000".to_owned(),
                    format!("write 3 {offset} {length}"),
                ],
            ]
            .concat()
        };
        let (_, ours, torn) = self.emulate(&with_write(length), LossKind::TornWrite);
        assert_ne!(torn, 0, "the last write was not torn: {}", commands.join("; "));
        self.ext4.run("format 1000", &with_write(length - torn));
        self.ext4.require("commit");
        compare(&ours, &[self.ext4.state("recover now")]).map(|()| Match::Torn)
    }
}

/// Checks that each fact has the same value in `ours` as in one of the `allowed` states.
fn compare(ours: &State, allowed: &[State]) -> Result<(), Difference> {
    for key in ours.keys().chain(allowed.iter().flat_map(State::keys)) {
        let (value, values) =
            (ours.get(key), allowed.iter().map(|it| it.get(key)).collect::<Vec<_>>());
        if !values.contains(&value) {
            let allowed = values.into_iter().map(|it| it.cloned()).collect();
            return Err(Difference { key: key.clone(), value: value.cloned(), allowed });
        }
    }
    Ok(())
}

#[test]
fn a_power_loss_leaves_a_state_that_ext4_can_leave() {
    // Not in the system's temporary directory, which is often a tmpfs without `FALLOC_FL_ZERO_RANGE`.
    let scratch = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let (folder, images) = (scratch.path().join("n1"), scratch.path().join("images"));
    [&folder, &images].into_iter().try_for_each(fs::create_dir).unwrap();
    let Some(disks) = mount(&folder) else { return };
    let mut emulated = Driver::spawn(&mut command(&disks, &folder, DRIVER)).unwrap();
    // A broken driver must fail the test here, and not be taken for a lack of privileges below.
    emulated.require("clear");
    let mut unshare = Command::new("unshare");
    unshare.args(["--mount", "python3", "-c", DRIVER]).current_dir(&images);
    let mut ext4 = Driver::spawn(&mut unshare).unwrap();
    let reply = ext4.send("prepare");
    if reply != "ok" {
        eprintln!("skipped: mounting ext4 needs root, loop devices and mkfs.ext4 ({reply})");
        return;
    }
    let mut comparison = Comparison { emulated, ext4, disks };

    let seeds =
        std::env::var("WHITEWATER_TEST_EXT4_SEEDS").map_or(DEFAULT_SEEDS, |it| it.parse().unwrap());
    let (mut matches, mut repeats) = (BTreeMap::<Match, u64>::new(), 0);
    for seed in 0..seeds {
        let commands = generate(seed);
        let mut attempt = || match seed % 20 {
            9 => comparison.tear_write(&commands, ("100", 1 + seed * 397 % 4_000)),
            19 => comparison.tear_write(&commands, ("end", 1 + seed * 397 % 9_000)),
            _ => comparison.lose_unsynced(&commands),
        };
        let mut result = attempt();
        for _ in 1..ATTEMPTS {
            if let Err(why) = &result {
                eprintln!("retried: the states after seed {seed} differed: {why}");
                (result, repeats) = (attempt(), repeats + 1);
            }
        }
        let found =
            result.unwrap_or_else(|why| panic!("seed {seed}: {why}\n{}", commands.join("; ")));
        *matches.entry(found).or_default() += 1;
    }
    eprintln!("{seeds} sequences, {repeats} repeated runs: {matches:?}");
    let mixed = matches.get(&Match::Mixed).copied().unwrap_or(0);
    assert!(mixed * 5 <= seeds, "{mixed} of {seeds} sequences kept more data than ext4 has to");
}
