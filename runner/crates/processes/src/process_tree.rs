//! Finds and signals all processes that belong to a child.
//!
//! A fault must affect every process of a node, including wrapper scripts, workers and daemonized
//! servers. They are found in /proc: the child's process group, all descendants, and any process
//! with the child's marker in its environment, which survives double forks and `setsid`.
//!
//! Some servers, such as PostgreSQL and nginx, overwrite their environment to set a process title.
//! The marker is therefore also stored in a resource limit that Linux inherits but does not use.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::thread;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::{Pid, getpgid};
use whitewater_redirect::traced::read_untraced;

pub(crate) const MARK: &str = "WHITEWATER_KIN";
/// The number of consecutive empty scans required, because one scan can miss a process that is
/// being forked.
const EMPTY_SCANS: u32 = 2;
/// The pause between scans.
const SCAN_EVERY: Duration = Duration::from_millis(2);
/// Killed processes exit within milliseconds, unless they are in uninterruptible sleep.
const KILL_WITHIN: Duration = Duration::from_secs(5);
/// A process that we may not signal gets this long to end by itself. It may be a short command under `sudo`.
const REFUSED_FOR: Duration = Duration::from_secs(1);
/// The number of scans for processes that start while others are being signalled.
const ROUNDS_MAX: u32 = 4;

/// Selected fields of /proc/PID/stat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Stat {
    state: char,
    parent: u32,
    group: u32,
    /// CPU time in clock ticks, including reaped children.
    cpu_ticks: u64,
    /// The start time, in clock ticks since boot.
    started: u64,
}

impl Stat {
    fn read(pid: u32) -> Option<Self> {
        // One read returns the whole line, and each is a stop in a deterministic run.
        let mut line = [0; 1024];
        let length = fs::File::open(format!("/proc/{pid}/stat")).ok()?.read(&mut line).ok()?;
        Self::parse(&String::from_utf8_lossy(&line[..length]))
    }

    /// The command name may contain spaces and parentheses, so split at the last `)`.
    fn parse(stat: &str) -> Option<Self> {
        let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
        let state = fields.next()?.chars().next()?;
        let (parent, group) = (fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
        // Five fields are consumed. Fields 14 to 17 are CPU times, and field 22 is the start time.
        let worked = fields.by_ref().skip(8).take(4).map(|field| field.parse::<u64>().ok());
        let worked = worked.sum::<Option<u64>>()?;
        let started = fields.nth(4)?.parse().ok()?;
        Some(Self { state, parent, group, cpu_ticks: worked, started })
    }

    fn is_alive(&self) -> bool {
        !matches!(self.state, 'Z' | 'X')
    }
}

/// The state letter of a process in /proc.
pub(crate) fn state(pid: u32) -> Option<char> {
    Stat::read(pid).map(|stat| stat.state)
}

/// The live processes in a process group.
pub fn members(group: u32) -> Vec<u32> {
    let all = processes().into_iter().filter(|(_, stat)| stat.group == group);
    all.map(|(pid, _)| pid).collect()
}

/// The CPU time of a process and its reaped children in clock ticks, or `None` if it does not
/// exist.
pub fn process_cpu_ticks(pid: u32) -> Option<u64> {
    Stat::read(pid).map(|stat| stat.cpu_ticks)
}

/// The CPU time of a process group in clock ticks (100 per second).
pub fn group_cpu_ticks(group: u32) -> u64 {
    let all = processes().into_values().filter(|stat| stat.group == group);
    all.map(|stat| stat.cpu_ticks).sum()
}

/// Identifies a child and its descendants.
#[derive(Clone, Debug)]
pub(crate) struct ProcessTree {
    /// The child, which leads its own process group.
    pub(crate) first: u32,
    /// The value of the marker variable that its descendants inherit.
    pub(crate) mark: String,
}

impl ProcessTree {
    /// The live processes and their state letters. If `is_reaped`, the child's ID may have been
    /// reused.
    pub(crate) fn living(&self, is_reaped: bool) -> BTreeMap<u32, char> {
        let all = processes();
        let first = all.get(&self.first).filter(|_| !is_reaped);
        let since = first.map_or(0, |first| first.started);
        let mut members: BTreeMap<u32, char> = BTreeMap::new();
        // Linux does not reuse the ID while the group has members. A process under `sudo` has lost both markers.
        let has_group = !is_reaped || !all.contains_key(&self.first);
        let is_member = |pid: u32, stat: &Stat| {
            has_group && (pid == self.first || stat.group == self.first)
                || stat.started >= since && self.has_marked(pid)
        };
        members.extend(
            all.iter()
                .filter(|(pid, stat)| is_member(**pid, stat))
                .map(|(pid, stat)| (*pid, stat.state)),
        );
        loop {
            let is_new = |(pid, stat): &(&u32, &Stat)| {
                members.contains_key(&stat.parent) && !members.contains_key(pid)
            };
            let fresh: Vec<_> =
                all.iter().filter(is_new).map(|(pid, stat)| (*pid, stat.state)).collect();
            if fresh.is_empty() {
                return members;
            }
            members.extend(fresh);
        }
    }

    fn has_marked(&self, pid: u32) -> bool {
        carries(pid, |mark| mark == self.mark.as_bytes())
            || lock_limit(pid) == Some(mark_as_limit(&self.mark))
    }

    /// Whether a process is in the child's group or has its marker. This needs no stop in a deterministic run.
    pub(crate) fn includes(&self, pid: u32) -> bool {
        getpgid(Some(pid_of(pid))) == Ok(pid_of(self.first)) || self.has_marked(pid)
    }

    /// Signals the whole process group at once, and then the processes that left it.
    pub(crate) fn signal(&self, signal: Signal) -> io::Result<()> {
        let group = killpg(pid_of(self.first), signal);
        let mut seen = BTreeSet::new();
        for _ in 0..ROUNDS_MAX {
            let living = self.living(false).into_keys();
            let fresh: Vec<u32> = living.filter(|pid| seen.insert(*pid)).collect();
            if fresh.is_empty() {
                break;
            }
            for pid in fresh {
                if Stat::read(pid).is_some_and(|stat| stat.group != self.first) {
                    // The process may have exited in the meantime.
                    let _ = kill(pid_of(pid), signal);
                }
            }
        }
        Ok(group?)
    }

    /// Waits up to `grace` for the descendants of an exited child to exit, then kills the rest.
    pub(crate) fn kill_survivors(&self, grace: Duration) -> Killed {
        let end = Instant::now() + grace;
        while Instant::now() < end && !self.living(true).is_empty() {
            thread::sleep(SCAN_EVERY);
        }
        kill_all(|| self.living(true).into_keys().collect())
    }
}

/// Waits until stdin closes, then kills every process whose marker starts with `marks`. This runs
/// in a separate process, so it works even if the runner is killed with SIGKILL.
pub fn guard(marks: &str) {
    let mut sink = [0; 64];
    let mut input = io::stdin();
    while matches!(input.read(&mut sink), Ok(1..)) {}
    let own = std::process::id();
    let has_limit = |pid| lock_limit(pid).is_some_and(|it| it >> 32 == mark_as_limit(marks) >> 32);
    let is_marked = |pid: &u32| {
        *pid != own && (carries(*pid, |mark| mark.starts_with(marks.as_bytes())) || has_limit(*pid))
    };
    kill_all(|| processes().into_keys().filter(is_marked).collect());
}

/// The result of killing processes.
#[derive(Debug)]
pub(crate) struct Killed {
    /// How many were found.
    pub(crate) count: usize,
    /// Those that were still alive in the end.
    pub(crate) alive: Vec<u32>,
}

/// Kills the processes that `find` returns until it returns none, or until waiting is pointless.
fn kill_all(find: impl Fn() -> Vec<u32>) -> Killed {
    let start = Instant::now();
    let (mut seen, mut empty) = (BTreeSet::new(), 0);
    loop {
        let alive = find();
        empty = if alive.is_empty() { empty + 1 } else { 0 };
        seen.extend(alive.iter().copied());
        let results = alive.iter().map(|pid| kill(pid_of(*pid), Signal::SIGKILL));
        let refused = results.filter(|it| *it == Err(Errno::EPERM)).count();
        let within = if refused > 0 && refused == alive.len() { REFUSED_FOR } else { KILL_WITHIN };
        if empty >= EMPTY_SCANS || start.elapsed() >= within {
            return Killed { count: seen.len(), alive };
        }
        thread::sleep(SCAN_EVERY);
    }
}

/// Describes a process if we may not signal it, as in `process 4711 (etcd)`.
pub(crate) fn describe_if_protected(pid: u32) -> Option<String> {
    (kill(pid_of(pid), None) == Err(Errno::EPERM)).then_some(())?;
    Stat::read(pid).filter(Stat::is_alive)?;
    let name = fs::read_to_string(format!("/proc/{pid}/comm")).ok()?;
    Some(format!("process {pid} ({})", name.trim()))
}

pub(crate) fn pids() -> impl Iterator<Item = u32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| std::str::from_utf8(entry.file_name().as_bytes()).ok()?.parse().ok())
}

fn processes() -> BTreeMap<u32, Stat> {
    let all = pids().filter_map(|pid| Some((pid, Stat::read(pid)?)));
    all.filter(|(_, stat)| stat.is_alive()).collect()
}

/// Whether a process has a matching marker. Other users' environments are unreadable, so their
/// processes never match.
fn carries(pid: u32, is_such: impl Fn(&[u8]) -> bool) -> bool {
    let environment = read_untraced(format!("/proc/{pid}/environ")).unwrap_or_default();
    let mut variables = environment.split(|byte| *byte == 0);
    let prefix = [MARK.as_bytes(), b"="].concat();
    variables.any(|variable| variable.strip_prefix(&prefix[..]).is_some_and(&is_such))
}

/// Copies this process's marker to its soft limit on file locks, which has had no effect since
/// Linux 2.4. Does nothing if there is no marker, or the hard limit is too low for it.
pub fn copy_mark_to_limit() {
    if let (Ok(mark), Ok((_, hard))) = (std::env::var(MARK), getrlimit(Resource::RLIMIT_LOCKS)) {
        let _ = setrlimit(Resource::RLIMIT_LOCKS, mark_as_limit(&mark), hard);
    }
}

/// Encodes a marker such as `4711-99-7`. The upper half is a hash of the runner's prefix, and is
/// never 0, so that no ordinary limit matches. The lower half is the child's number.
fn mark_as_limit(mark: &str) -> u64 {
    let (prefix, number) = mark.rsplit_once('-').unwrap_or((mark, ""));
    let mut hasher = DefaultHasher::new();
    prefix.hash(&mut hasher);
    (hasher.finish() >> 34 | 1 << 30) << 32 | u64::from(number.parse::<u32>().unwrap_or(0))
}

/// A process's soft limit on file locks. Unlike the environment, every user can read it.
fn lock_limit(pid: u32) -> Option<u64> {
    let limits = String::from_utf8(read_untraced(format!("/proc/{pid}/limits")).ok()?).ok()?;
    let line = limits.lines().find_map(|line| line.strip_prefix("Max file locks"))?;
    line.split_whitespace().next()?.parse().ok()
}

pub(crate) fn pid_of(pid: u32) -> Pid {
    Pid::from_raw(i32::try_from(pid).expect("process ids fit into 31 bits"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_without_its_environment_is_found_by_its_limit() {
        let mark = format!("{}-1-7", std::process::id());
        let script = format!("ulimit -Sx {} && echo && read", mark_as_limit(&mark));
        let mut command = std::process::Command::new("bash");
        command.args(["-c", &script]).stdin(std::process::Stdio::piped());
        let mut child = command.stdout(std::process::Stdio::piped()).spawn().unwrap();
        child.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
        let found = |mark: String| {
            ProcessTree { first: u32::MAX, mark }.living(true).contains_key(&child.id())
        };
        assert!(found(mark.clone()) && !found(mark + "0"));
        child.wait().unwrap();
    }

    #[test]
    fn a_name_with_blanks_and_brackets_does_not_shift_the_fields_of_a_process() {
        let stat =
            "4711 (a) b (c) T 12 4711 4711 0 -1 4194304 99 0 0 0 1 2 0 0 20 0 1 0 8888 1 2 3";
        let expected = Stat { state: 'T', parent: 12, group: 4711, cpu_ticks: 3, started: 8888 };
        assert_eq!(Stat::parse(stat), Some(expected));
        assert_eq!(Stat::parse("4711 (cut off) S 1 4711"), None);
        let own = Stat::read(std::process::id()).unwrap();
        assert!(own.is_alive() && own.started > 0, "{own:?}");
    }
}
