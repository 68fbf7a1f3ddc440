//! Clock skew as plain values.

use std::fmt;

use whitewater_redirect::traced;

const MILLISECOND: i64 = 1_000_000;

/// A change to the clocks of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockChange {
    /// Sets the wall clock (`CLOCK_REALTIME`) this many milliseconds ahead of the host's, or behind
    /// if negative.
    Jump(i64),
    /// Makes the wall clock run at this percentage of normal speed.
    Speed(u32),
    /// Advances the monotonic clock by this many milliseconds. It can never go back, so this lasts
    /// until the process exits.
    Leap(u32),
    /// Resets the wall clock to the host's.
    Right,
}

impl ClockChange {
    /// Asks the tracer of a deterministic run to apply the change to a process.
    pub(crate) fn request(self, pid: u32) -> std::io::Result<Option<ClockReading>> {
        let (kind, amount) = match self {
            Self::Jump(ms) => (0, ms),
            Self::Speed(percent) => (1, percent.into()),
            Self::Leap(ms) => (2, ms.into()),
            Self::Right => (3, 0),
        };
        let reply =
            traced::request(traced::CHANGE_CLOCKS, &traced::encode(&[pid.into(), kind, amount]))?;
        let [ahead_ns, after_ns] = traced::decode(&reply);
        Ok((!reply.is_empty()).then_some(ClockReading { ahead_ns, after_ns }))
    }

    /// Decodes such a request.
    #[doc(hidden)]
    pub fn from_words([kind, amount]: [i64; 2]) -> Self {
        match kind {
            0 => Self::Jump(amount),
            1 => Self::Speed(amount as u32),
            2 => Self::Leap(amount as u32),
            _ => Self::Right,
        }
    }
}

/// The result of making a process read its changed clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockReading {
    /// How far the reading was ahead of the host's clock.
    pub ahead_ns: i64,
    /// The time between the change and the reading.
    pub after_ns: i64,
}

impl fmt::Display for ClockReading {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = |ns: i64| ns.unsigned_abs() as f64 / 1e9;
        let way = if self.ahead_ns < 0 { "behind" } else { "ahead" };
        let (ahead_s, after_s) = (seconds(self.ahead_ns), seconds(self.after_ns));
        write!(f, "reads a clock {ahead_s:.3} s {way}, {after_s:.3} s after it was set")
    }
}

/// The offset of a clock at host time t: `ahead_ns` + (t − `since_ns`) · `faster` / 2¹⁶.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Skew {
    pub(crate) ahead_ns: i64,
    /// How much faster than the host's clock this one runs: 0 is the same speed, and 65,536 is
    /// double. At double speed, the product above overflows after 39 hours.
    pub(crate) faster: i64,
    pub(crate) since_ns: i64,
}

impl Skew {
    /// The clock's reading at the given host time.
    pub fn at(self, host_ns: i64) -> i64 {
        host_ns + (((host_ns - self.since_ns) * self.faster) >> 16) + self.ahead_ns
    }

    /// The inverse of [`Skew::at`]: the host time at which this clock reaches `skewed_ns`.
    #[doc(hidden)]
    pub fn host_time(self, skewed_ns: i128) -> i128 {
        let since = i128::from(self.since_ns);
        let speed = i128::from(65_536 + self.faster).max(1);
        let scaled = (skewed_ns - i128::from(self.ahead_ns) - since) * 65_536;
        // Round up, so that a wait never ends before its deadline.
        since + (scaled + speed - 1).div_euclid(speed)
    }
}

/// The clocks of a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Clocks {
    /// `CLOCK_REALTIME`.
    pub wall: Skew,
    /// `CLOCK_MONOTONIC`.
    pub monotonic: Skew,
}

impl Clocks {
    /// The clocks after applying `change` at the host's wall time `host_ns`.
    pub fn after(self, change: ClockChange, host_ns: i64) -> Self {
        let right = Skew { since_ns: host_ns, ..Skew::default() };
        let wall = match change {
            ClockChange::Leap(ms) => {
                let ahead_ns = self.monotonic.ahead_ns + i64::from(ms) * MILLISECOND;
                return Self { monotonic: Skew { ahead_ns, ..self.monotonic }, ..self };
            }
            ClockChange::Jump(ms) => Skew { ahead_ns: ms * MILLISECOND, ..right },
            ClockChange::Speed(percent) => {
                Skew { faster: (i64::from(percent) - 100) * 65_536 / 100, ..right }
            }
            ClockChange::Right => right,
        };
        Self { wall, ..self }
    }

    /// The clock that `warp` affects.
    pub fn affected_by(self, change: ClockChange) -> Skew {
        if let ClockChange::Leap(_) = change { self.monotonic } else { self.wall }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000 * MILLISECOND;

    #[test]
    fn wall_clock_changes_can_be_reset_but_monotonic_leaps_persist() {
        let mut clocks = Clocks::default();
        for (change, after_1_s) in [
            (ClockChange::Jump(-5_000), (-4 * SECOND, SECOND)),
            (ClockChange::Leap(7_000), (-4 * SECOND, 8 * SECOND)),
            (ClockChange::Speed(200), (2 * SECOND, 8 * SECOND)),
            (ClockChange::Speed(50), (SECOND / 2, 8 * SECOND)),
            (ClockChange::Leap(1), (SECOND / 2, 8 * SECOND + MILLISECOND)),
            (ClockChange::Right, (SECOND, 8 * SECOND + MILLISECOND)),
        ] {
            clocks = clocks.after(change, 0);
            let reading = (clocks.wall.at(SECOND), clocks.monotonic.at(SECOND));
            assert_eq!(reading, after_1_s, "{change:?}");
        }
    }

    #[cfg(target_arch = "x86_64")]
    #[test]
    fn a_deadline_maps_to_the_first_host_time_at_which_the_skewed_clock_reaches_it() {
        let start = 1_000 * SECOND;
        for change in [
            ClockChange::Jump(-5_000),
            ClockChange::Jump(7),
            ClockChange::Speed(90),
            ClockChange::Speed(200),
        ] {
            let skew = Clocks::default().after(change, start).wall;
            for deadline in [start - SECOND, start, start + 1, start + 7 * SECOND + 3] {
                let host = i64::try_from(skew.host_time(deadline.into())).unwrap();
                assert!(skew.at(host) >= deadline && skew.at(host - 1) < deadline, "{change:?}");
            }
        }
    }

    #[test]
    fn a_clock_reading_is_displayed_in_seconds() {
        let reading = ClockReading { ahead_ns: -3_600 * SECOND, after_ns: 2_100_000 };
        assert_eq!(
            reading.to_string(),
            "reads a clock 3600.000 s behind, 0.002 s after it was set"
        );
    }
}
