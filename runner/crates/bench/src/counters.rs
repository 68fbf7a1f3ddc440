//! Reads CPU time and machine load from `/proc`.
//!
//! The kernel counts CPU time in ticks of 10 ms, so measurements under a second are imprecise.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use whitewater_processes::process_cpu_ticks;

/// The value of `USER_HZ` on all supported Linux systems.
const TICKS_PER_SECOND: f64 = 100.0;

/// User and system CPU time, in kernel ticks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Ticks(pub(super) u64);

impl Ticks {
    /// The CPU time used by a process, including its threads and the children that it has waited
    /// for.
    pub(super) fn of_process(pid: u32) -> Result<Ticks> {
        process_cpu_ticks(pid)
            .map(Ticks)
            .with_context(|| format!("find the CPU times in /proc/{pid}/stat"))
    }

    /// The CPU time used on the whole machine, including time stolen by the hypervisor.
    pub(super) fn of_machine() -> Result<Ticks> {
        let path = "/proc/stat";
        machine_ticks(&read(path)?).with_context(|| format!("find the `cpu` line in {path}"))
    }

    pub(super) fn since(self, earlier: Ticks) -> Ticks {
        Ticks(self.0.saturating_sub(earlier.0))
    }

    pub(super) fn as_micros(self) -> f64 {
        self.0 as f64 * 1e6 / TICKS_PER_SECOND
    }
}

impl std::iter::Sum for Ticks {
    fn sum<I: Iterator<Item = Ticks>>(ticks: I) -> Ticks {
        Ticks(ticks.map(|each| each.0).sum())
    }
}

fn read(path: &str) -> Result<String> {
    fs::read_to_string(Path::new(path)).with_context(|| format!("read {path}"))
}

/// Sums the busy columns of the `cpu` line in `/proc/stat`. Guest time is skipped, because user
/// time includes it.
fn machine_ticks(stat: &str) -> Option<Ticks> {
    let line = stat.lines().find_map(|line| line.strip_prefix("cpu "))?;
    let ticks: Vec<u64> =
        line.split_ascii_whitespace().map(str::parse).collect::<Result<_, _>>().ok()?;
    let [user, nice, system, _idle, _iowait, irq, softirq, steal, ..] = ticks[..] else {
        return None;
    };
    Some(Ticks(user + nice + system + irq + softirq + steal))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_waiting_and_guest_time_is_not_busy_time() {
        let stat = "cpu  100 10 20 9999 8888 3 4 5 70 7\ncpu0 1 1 1 1 1 1 1 1 1 1\n";
        assert_eq!(machine_ticks(stat), Some(Ticks(100 + 10 + 20 + 3 + 4 + 5)));
        assert_eq!(machine_ticks("cpu0 1 2 3\n"), None);
    }

    #[test]
    fn this_process_has_counters_and_a_missing_one_is_named() {
        let own = std::process::id();
        assert!(
            Ticks::of_machine().unwrap().since(Ticks::of_process(own).unwrap()).as_micros() > 0.0
        );
        let error = format!("{:#}", Ticks::of_process(u32::MAX).unwrap_err());
        assert!(error.contains("/proc/4294967295/stat"), "{error}");
    }
}
