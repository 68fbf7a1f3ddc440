//! An artificial slowdown. It creates a regression of known size, to test comparisons of builds.
//!
//! The server alternates between working and pausing for a percentage of that time. Pauses are long
//! enough for the other processes' queues to drain, because a busy machine would absorb shorter
//! ones. They are much shorter than an election timeout.

use std::fmt;
use std::str::FromStr;
use std::time::{Duration, Instant};

/// The working time between two pauses.
const STRETCH: Duration = Duration::from_millis(200);
/// A higher percentage would bring a pause close to an election timeout.
const PERCENT_MAX: u32 = 50;

/// The percentage by which the same work takes longer, such as `20%`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Slowness {
    percent: u32,
}

impl FromStr for Slowness {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let percent = text.strip_suffix('%').and_then(|number| number.parse().ok());
        match percent.filter(|percent| (1..=PERCENT_MAX).contains(percent)) {
            Some(percent) => Ok(Self { percent }),
            None => Err(format!("expected a percentage from 1% to {PERCENT_MAX}%, such as 20%")),
        }
    }
}

impl fmt::Display for Slowness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}%", self.percent)
    }
}

/// Schedules the pauses of a slowed server.
#[derive(Debug)]
pub(crate) struct Pauses {
    slowness: Option<Slowness>,
    works_since: Instant,
}

impl Pauses {
    pub(crate) fn new(slowness: Option<Slowness>, now: Instant) -> Self {
        Self { slowness, works_since: now }
    }

    /// The length of the pause that is due now, if any.
    pub(crate) fn next(&mut self, now: Instant) -> Option<Duration> {
        let percent = self.slowness?.percent;
        let worked = now.duration_since(self.works_since);
        if worked < STRETCH {
            return None;
        }
        // Cap the pause, so that a long suspension of the process does not cause another one.
        let pause = worked.min(2 * STRETCH) * percent / 100;
        self.works_since = now + pause;
        Some(pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_work_takes_so_much_longer() {
        let start = Instant::now();
        let mut pauses = Pauses::new("20%".parse().ok(), start);
        let (mut now, mut worked) = (start, Duration::ZERO);
        while worked < Duration::from_secs(10) {
            (now, worked) = (now + Duration::from_millis(10), worked + Duration::from_millis(10));
            now += pauses.next(now).unwrap_or_default();
        }
        assert_eq!(now - start, Duration::from_secs(12));
        assert_eq!(Pauses::new(None, start).next(start + STRETCH), None);
    }

    #[test]
    fn shares_are_read_as_they_are_written() {
        assert_eq!("20%".parse::<Slowness>().unwrap().to_string(), "20%");
        for wrong in ["20", "0%", "51%", "-1%", "%", ""] {
            assert!(wrong.parse::<Slowness>().is_err(), "{wrong}");
        }
    }
}
