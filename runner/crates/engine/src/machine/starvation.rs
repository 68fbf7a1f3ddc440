//! Detects CPU starvation, so that servers are not blamed for an overloaded machine, and measures
//! the machine's speed.
//!
//! A thread repeatedly sleeps for 10 ms. If it wakes late, other processes were delayed too. A fair
//! scheduler wakes a mostly idle thread on time even under overload, so the kernel's CPU pressure
//! statistics are read as well, if available. [`whitewater_checker::recording::starvation`] interprets the
//! results.
//!
//! On each wake-up, the thread also measures the CPU time of a fixed calibration loop. Other
//! tenants of the machine can make the loop twice as slow for seconds at a time, and a hypervisor
//! can steal CPU time. Comparisons between runs must correct for both.

use std::fs;
use std::hint::black_box;
use std::io;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use nix::time::{ClockId, clock_gettime};
use whitewater_checker::internal::MILLISECOND;
use whitewater_checker::recording::fact::{Fact, StallSymptom};
use whitewater_history::event::Event;
use whitewater_processes::monotonic_ns;

use crate::record::Recorder;

const SLEEP: Duration = Duration::from_millis(10);
/// A third of the bundled server's shortest election timeout. A shorter delay cannot depose a
/// leader.
const LATE_LEAST_NS: u64 = 100 * MILLISECOND;
/// How often CPU pressure is read.
const PRESSURE_EVERY_NS: u64 = 1_000 * MILLISECOND;
/// The machine is starved if some process was waiting for a CPU for more than this percentage of
/// the interval.
const WAITED_PERCENT: u64 = 90;
/// Iterations of the calibration loop. The cache is cold after each sleep, so one takes about 40
/// ns, or 2% of one CPU in total. Iterations are slower without optimization.
const STEPS: u32 = if cfg!(unoptimized) { 1_000 } else { 5_000 };
/// The size of the table that the loop reads. Like a server's working set, it does not fit in the
/// L1 cache.
const TABLE_WORDS: usize = 1 << 16;

/// The kernel's CPU pressure statistics.
const PRESSURE: &str = "/proc/pressure/cpu";
/// The kernel's CPU time counters.
const CPU_TIMES: &str = "/proc/stat";

/// Monitors the machine until it is dropped.
#[derive(Debug)]
pub(crate) struct StarvationMonitor {
    /// Dropping it wakes the thread.
    asleep: Option<mpsc::Sender<()>>,
    thread: Option<JoinHandle<MonitorResult>>,
}

#[derive(Debug, Default)]
pub(crate) struct MonitorResult {
    pub events: Vec<Event>,
    /// The mean duration of the calibration loop, corrected for stolen CPU time. `None` if the loop
    /// never ran.
    pub(crate) pace_ns: Option<f64>,
}

impl StarvationMonitor {
    pub(crate) fn start(recorder: Recorder) -> io::Result<StarvationMonitor> {
        // Load cannot delay a virtual clock.
        if whitewater_processes::internal::is_traced() {
            return Ok(StarvationMonitor { asleep: None, thread: None });
        }
        let (asleep, woken) = mpsc::channel();
        let work = move || {
            let mut gauge = Detector::new(monotonic_ns(), waited_us());
            let mut noted = Vec::new();
            let mut pace = Calibration::new();
            let before = CpuTimes::now();
            while woken.recv_timeout(SLEEP) == Err(RecvTimeoutError::Timeout) {
                for fact in gauge.look(monotonic_ns(), waited_us) {
                    let event = fact.event();
                    let time_ns = recorder.stall(event.clone());
                    noted.push(Event { time_ns, ..event });
                }
                pace.take();
            }
            let given =
                before.zip(CpuTimes::now()).map_or(1.0, |(before, now)| now.given_since(before));
            MonitorResult { events: noted, pace_ns: pace.mean_ns().map(|pace_ns| pace_ns / given) }
        };
        let thread = thread::Builder::new().name("lookout".into()).spawn(work)?;
        Ok(StarvationMonitor { asleep: Some(asleep), thread: Some(thread) })
    }

    /// Stops monitoring and returns the results.
    pub(crate) fn stop(&mut self) -> MonitorResult {
        self.asleep = None;
        self.thread.take().and_then(|thread| thread.join().ok()).unwrap_or_default()
    }
}

/// Records the stalls of another host, or of the connection to it. Call the result for each of its replies, with its CPU pressure.
pub(crate) fn host_detector(recorder: Recorder) -> impl FnMut(Option<u64>) + Send {
    let mut detector = Detector::new(monotonic_ns(), None);
    move |waited_us| {
        for fact in detector.look(monotonic_ns(), || waited_us) {
            recorder.stall(fact.event());
        }
    }
}

/// The calibration loop and its measurements.
struct Calibration {
    table: Vec<u32>,
    spent_ns: f64,
    times: u32,
}

impl Calibration {
    fn new() -> Calibration {
        let scattered = |state: usize| (state as u32).wrapping_mul(2_654_435_761);
        Calibration { table: (0..TABLE_WORDS).map(scattered).collect(), spent_ns: 0.0, times: 0 }
    }

    fn take(&mut self) {
        let spent = || clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).ok().map(Duration::from);
        let before = spent();
        let mut state = u64::from(self.times);
        for _ in 0..STEPS {
            let read = self.table[(state >> 40) as usize % TABLE_WORDS];
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(read.into());
        }
        black_box(state);
        if let (Some(before), Some(after)) = (before, spent()) {
            self.spent_ns += after.saturating_sub(before).as_nanos() as f64;
            self.times += 1;
        }
    }

    fn mean_ns(&self) -> Option<f64> {
        (self.times > 0).then(|| self.spent_ns / f64::from(self.times))
    }
}

/// CPU time since boot, summed over all CPUs, in ticks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct CpuTimes {
    /// Time in which a process was ready to run.
    wanted: u64,
    /// The part of that time that a hypervisor gave to other guests.
    stolen: u64,
}

impl CpuTimes {
    fn now() -> Option<CpuTimes> {
        CpuTimes::parse_stat(&fs::read_to_string(CPU_TIMES).ok()?)
    }

    /// Parses `cpu  user nice system idle iowait irq softirq steal guest guest_nice`. Guest time is
    /// included in the first two fields.
    fn parse_stat(stat: &str) -> Option<CpuTimes> {
        let ticks = stat.lines().next()?.strip_prefix("cpu ")?.split_whitespace();
        let ticks: Vec<u64> = ticks.map_while(|ticks| ticks.parse().ok()).collect();
        let [user, nice, system, _idle, _waiting, irq, softirq, stolen, ..] = ticks[..] else {
            return None;
        };
        Some(CpuTimes { wanted: user + nice + system + irq + softirq + stolen, stolen })
    }

    /// The fraction of the requested CPU time that was granted since `before`.
    fn given_since(self, before: CpuTimes) -> f64 {
        let wanted = self.wanted.saturating_sub(before.wanted);
        let given = wanted.saturating_sub(self.stolen.saturating_sub(before.stolen));
        if given == 0 { 1.0 } else { given as f64 / wanted as f64 }
    }
}

#[derive(Debug)]
struct Detector {
    looked_ns: u64,
    /// When CPU pressure was last read. `waited_us` holds the value.
    read_ns: u64,
    waited_us: Option<u64>,
}

impl Detector {
    fn new(now_ns: u64, waited_us: Option<u64>) -> Detector {
        Detector { looked_ns: now_ns, read_ns: now_ns, waited_us }
    }

    /// Returns the starvation facts to record after a wake-up.
    fn look(&mut self, now_ns: u64, waited_us: impl FnOnce() -> Option<u64>) -> Vec<Fact> {
        let starved = |for_ns: u64, sign| Fact::Starved { for_ms: for_ns / MILLISECOND, sign };
        let slept_ns = now_ns.saturating_sub(self.looked_ns);
        self.looked_ns = now_ns;
        let late_ns = slept_ns.saturating_sub(SLEEP.as_nanos() as u64);
        let mut facts = Vec::new();
        if late_ns >= LATE_LEAST_NS {
            facts.push(starved(late_ns, StallSymptom::LateWake));
        }
        let since_ns = now_ns.saturating_sub(self.read_ns);
        if since_ns < PRESSURE_EVERY_NS {
            return facts;
        }
        let now_us = waited_us();
        let waited_ns =
            now_us.zip(self.waited_us).map(|(now, then)| now.saturating_sub(then) * 1_000);
        if waited_ns.is_some_and(|waited_ns| waited_ns / WAITED_PERCENT >= since_ns / 100) {
            facts.push(starved(since_ns, StallSymptom::CpuPressure));
        }
        (self.read_ns, self.waited_us) = (now_ns, now_us);
        facts
    }
}

/// The total time since boot in which some process waited for a CPU. `None` if the kernel does not
/// report it.
pub(super) fn waited_us() -> Option<u64> {
    waited_in(&fs::read_to_string(PRESSURE).ok()?)
}

/// Parses `some avg10=79.96 avg60=61.75 avg300=79.41 total=5130155982`.
fn waited_in(pressure: &str) -> Option<u64> {
    let some = pressure.lines().find(|line| line.starts_with("some "))?;
    some.split_whitespace().find_map(|field| field.strip_prefix("total="))?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_wake_up_is_recorded_with_its_delay() {
        let mut gauge = Detector::new(0, None);
        assert_eq!(gauge.look(12 * MILLISECOND, || None), []);
        assert_eq!(gauge.look(121 * MILLISECOND, || None), [], "99 ms late");
        let late = Fact::Starved { for_ms: 1_800, sign: StallSymptom::LateWake };
        assert_eq!(gauge.look(1_931 * MILLISECOND, || None), [late]);
    }

    #[test]
    fn sustained_cpu_pressure_is_recorded() {
        let mut gauge = Detector::new(0, Some(500));
        let mut second = |number: u64, waited_us| {
            let mut noted = Vec::new();
            for look in 1..=100 {
                let now_ns = (number * 1_000 + look * 10) * MILLISECOND;
                noted.extend(gauge.look(now_ns, || Some(waited_us)));
            }
            noted
        };
        assert_eq!(second(0, 890_500), [], "89% is normal when clients run without a rate limit");
        let starved = Fact::Starved { for_ms: 1_000, sign: StallSymptom::CpuPressure };
        assert_eq!(second(1, 1_800_500), [starved]);
        assert_eq!(second(2, 1_900_500), []);
    }

    #[test]
    fn the_calibration_loop_takes_cpu_time() {
        let mut pace = Calibration::new();
        assert_eq!(pace.mean_ns(), None);
        (0..10).for_each(|_| pace.take());
        let mean_ns = pace.mean_ns().unwrap();
        assert!(mean_ns > 1_000.0 && mean_ns < 1e8, "{mean_ns}");
    }

    #[test]
    fn stolen_time_does_not_count_as_granted() {
        let at = |line: &str| CpuTimes::parse_stat(line);
        let before = at("cpu  100 0 50 900 10 0 10 40 0 0\ncpu0 1 2 3\n").unwrap();
        assert_eq!(before, CpuTimes { wanted: 200, stolen: 40 });
        let after = at("cpu  160 0 60 990 10 0 10 70 0 0\n").unwrap();
        assert!((after.given_since(before) - 0.7).abs() < 1e-9);
        assert!((before.given_since(before) - 1.0).abs() < 1e-9, "no CPU time was requested");
        assert_eq!(at("cpu  1 2 3\n"), None);
        assert!(CpuTimes::now().is_some());
    }

    #[test]
    fn cpu_pressure_is_parsed() {
        let text = "some avg10=79.96 avg60=61.75 avg300=79.41 total=5130155982\n\
                    full avg10=0.00 avg60=0.00 avg300=0.00 total=7\n";
        assert_eq!(waited_in(text), Some(5_130_155_982));
        assert_eq!(waited_in(""), None);
    }
}
