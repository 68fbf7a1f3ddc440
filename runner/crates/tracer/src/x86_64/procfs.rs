//! Replaces the contents of `/proc` that depend on the host, its load or the tracer.

use std::fs;

use nix::unistd::Pid;
use rustix::fs::{AtFlags, CWD, FileType, StatxFlags, statx};

use super::delays::SECOND;
use super::thread::Process;

pub(super) const MEMORY_BYTES: i64 = 8 << 30;
/// Files that appear empty, by the start of their path below `/proc` or a process's folder.
const EMPTY: [&str; 11] = [
    "cgroup",
    "diskstats",
    "interrupts",
    "net/netstat",
    "net/snmp",
    "pressure/",
    "sched",
    "smaps",
    "softirqs",
    "swaps",
    "vmstat",
];

/// Whether reading or writing a descriptor can wait for another thread.
pub(super) fn can_block(process: &Process, descriptor: u64) -> bool {
    let path = format!("/proc/{}/fd/{}", process.id, descriptor as i32);
    // With this flag, FUSE answers from its cache.
    let status = statx(CWD, &path, AtFlags::STATX_DONT_SYNC, StatxFlags::TYPE);
    let kind = status.map(|it| FileType::from_raw_mode(it.stx_mode.into()));
    matches!(kind, Ok(FileType::Fifo | FileType::Socket))
        || !process.describe(descriptor).starts_with('/')
}

/// The text to show for a file, or `None` for the real one.
pub(super) fn contents(
    path: &str,
    now: i64,
    wall_offset: i64,
    is_paused: impl Fn(Pid) -> bool,
) -> Option<String> {
    let mut name = path.strip_prefix("/proc/")?;
    let mut owner = None;
    while let Some((folder, rest)) =
        name.split_once('/').filter(|it| it.0 == "task" || it.0.parse::<i32>().is_ok())
    {
        (owner, name) = (owner.or(folder.parse().ok().map(Pid::from_raw)), rest);
    }
    let real = || fs::read_to_string(path).ok();
    let (kib, seconds) = (MEMORY_BYTES / 1024, now / SECOND);
    let state = if owner.is_some_and(is_paused) { "T" } else { "S" };
    Some(match name {
        "stat" if owner.is_some() => process_stat(&real()?, state)?,
        "stat" => format!(
            "cpu  0 0 0 {seconds}00 0 0 0 0 0 0\ncpu0 0 0 0 {seconds}00 0 0 0 0 0 0\nbtime {}\n",
            wall_offset / SECOND
        ),
        "status" => real()?.lines().map(|line| status_line(line, state) + "\n").collect(),
        "io" => [
            "rchar",
            "wchar",
            "syscr",
            "syscw",
            "read_bytes",
            "write_bytes",
            "cancelled_write_bytes",
        ]
        .map(|it| format!("{it}: 0\n"))
        .concat(),
        "statm" => "16384 16384 0 0 0 0 0\n".into(),
        "loadavg" => "0.00 0.00 0.00 1/1 1\n".into(),
        "uptime" => format!("{seconds}.00 {seconds}.00\n"),
        "meminfo" => format!(
            "MemTotal: {kib} kB\nMemFree: {kib} kB\nMemAvailable: {kib} kB\nBuffers: 0 kB\nCached: 0 kB\nSwapTotal: 0 kB\nSwapFree: 0 kB\n"
        ),
        "cpuinfo" => {
            "processor\t: 0\nmodel name\t: virtual\ncpu MHz\t\t: 1000.000\ncpu cores\t: 1\n\n"
                .into()
        }
        "mounts" => "tmpfs / tmpfs rw 0 0\n".into(),
        "mountinfo" => "1 1 0:1 / / rw - tmpfs tmpfs rw\n".into(),
        "sys/kernel/random/boot_id" => "00000000-0000-4000-8000-000000000000\n".into(),
        "sys/kernel/random/uuid" => {
            format!("{:08x}-0000-4000-8000-{:012x}\n", now as u32, now >> 32)
        }
        _ if EMPTY.iter().any(|start| name.starts_with(start)) => String::new(),
        _ => return None,
    })
}

/// The fields are numbered as in proc_pid_stat(5).
fn process_stat(real: &str, state: &str) -> Option<String> {
    let (name, fields) = real.rsplit_once(") ")?;
    let fields = fields.split_whitespace().zip(3..).map(|(field, number)| match number {
        3 if field != "Z" => state,
        7..=19 | 22 | 35 | 39..=44 => "0",
        23 => "67108864",
        24 => "16384",
        _ => field,
    });
    Some(format!("{name}) {}\n", fields.collect::<Vec<_>>().join(" ")))
}

fn status_line(line: &str, state: &str) -> String {
    let (key, value) = line.split_once(":\t").unwrap_or((line, ""));
    let value = match key {
        "State" if !value.starts_with('Z') => state,
        "SigQ" => "0/0",
        "Cpus_allowed" => "1",
        "TracerPid"
        | "Cpus_allowed_list"
        | "voluntary_ctxt_switches"
        | "nonvoluntary_ctxt_switches" => "0",
        _ if value.ends_with(" kB") => "65536 kB",
        _ => value,
    };
    format!("{key}:\t{value}")
}

/// The signal sets of a thread. Signal 1 is the lowest bit.
pub(super) struct SignalSets {
    pub(super) pending: u64,
    pub(super) blocked: u64,
    pub(super) ignored: u64,
    pub(super) caught: u64,
}

impl SignalSets {
    pub(super) fn of(thread: Pid) -> Self {
        let status = fs::read(format!("/proc/{thread}/status")).unwrap_or_default();
        let status = String::from_utf8_lossy(&status);
        let set = |label: &str| {
            let text = status.split_once(label).and_then(|(_, rest)| rest.get(..16));
            text.and_then(|it| u64::from_str_radix(it, 16).ok()).unwrap_or(0)
        };
        Self {
            pending: set("SigPnd:\t") | set("ShdPnd:\t"),
            blocked: set("SigBlk:\t"),
            ignored: set("SigIgn:\t"),
            caught: set("SigCgt:\t"),
        }
    }

    pub(super) fn bit(signal: i32) -> u64 {
        1 << (signal - 1)
    }
}
