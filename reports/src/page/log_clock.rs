//! Reads the timestamps of a server's log.
//!
//! These timestamps are recognized at the start of a log line, with or without brackets:
//!
//! - CLOCK_MONOTONIC seconds (`5036.704000`)
//! - RFC 3339 (`2026-11-24T06:40:36.704Z`)
//! - a UTC time of day (`06:40:36.704`), optionally after a date (`2026/11/24`, `Nov 24`)
//!
//! In a JSON log line, the timestamp is read from `t`, `ts`, `time`, `timestamp` or `@timestamp`.

use jiff::Timestamp;
use jiff::civil::Time;
use whitewater_checker::store::run_folder::RunRecord;

/// Converts log timestamps to CLOCK_MONOTONIC.
pub(super) struct LogClock {
    origin_ns: u64,
    /// The wall-clock time of the origin, in nanoseconds since the epoch. If `None`, wall-clock
    /// timestamps cannot be converted.
    origin_wall_ns: Option<i128>,
}

const DAY_NS: i128 = 86_400_000_000_000;

impl LogClock {
    pub(super) fn new(record: &RunRecord) -> LogClock {
        let wall = record.started_at.parse::<Timestamp>().ok();
        LogClock { origin_ns: record.origin_ns, origin_wall_ns: wall.map(Timestamp::as_nanosecond) }
    }

    /// Calibrates the clock so that the converted time `shown_ns` becomes `moment_ns`.
    ///
    /// The start of a killed run is only known to the second, and the wall clock may have been
    /// stepped. Large corrections are ignored, because they suggest that the two times belong to
    /// different events.
    pub(super) fn set(mut self, shown_ns: u64, moment_ns: u64) -> LogClock {
        const CORRECTION_MAX_NS: u64 = 5_000_000_000;
        if shown_ns.abs_diff(moment_ns) <= CORRECTION_MAX_NS {
            let error = i128::from(moment_ns) - i128::from(shown_ns);
            self.origin_wall_ns = self.origin_wall_ns.map(|origin| origin - error);
        }
        self
    }

    /// Splits a line into its CLOCK_MONOTONIC time and the remaining text.
    pub(super) fn split<'a>(&self, line: &'a str) -> (Option<u64>, &'a str) {
        if line.trim_start().starts_with('{') {
            return (self.of_object(line), line);
        }
        let mut rest = line.trim_start_matches([' ', '[']);
        // Skip a date before the time of day, since the day is already known.
        for ordinal in 0..3 {
            let (word, after) = rest.split_once([' ', ']']).unwrap_or((rest, ""));
            let is_time = ordinal == 0 || word.contains(':');
            if let Some(time_ns) = self.time(word).filter(|_| is_time) {
                return (Some(time_ns), after.trim_start_matches([']', ' ']));
            }
            rest = after.trim_start();
        }
        (None, line)
    }

    /// The time of a JSON log line, given as text or as seconds since the epoch.
    fn of_object(&self, line: &str) -> Option<u64> {
        let object: serde_json::Map<String, serde_json::Value> = serde_json::from_str(line).ok()?;
        let value = ["ts", "time", "timestamp", "@timestamp", "t"]
            .iter()
            .find_map(|key| object.get(*key))?;
        let value = value.get("$date").unwrap_or(value);
        match (value.as_str(), value.as_f64()) {
            (Some(text), _) => self.time(text),
            (_, Some(seconds)) => {
                self.on_clock((seconds * 1e6) as i128 * 1_000 - self.origin_wall_ns?)
            }
            _ => None,
        }
    }

    fn time(&self, text: &str) -> Option<u64> {
        if text.contains('T') {
            let wall = text.parse::<Timestamp>().ok()?.as_nanosecond();
            return self.on_clock(wall - self.origin_wall_ns?);
        }
        if text.contains(':') {
            // A time of day earlier than the origin's belongs to the next day.
            let time = text.parse::<Time>().ok()?;
            let of_day = time.duration_since(Time::midnight()).as_nanos();
            let after = (of_day - self.origin_wall_ns?).rem_euclid(DAY_NS);
            // But a node may log slightly before the runner's recorded start time.
            return self.on_clock(if after > DAY_NS / 2 { after - DAY_NS } else { after });
        }
        let is_number = |c: char| c.is_ascii_digit() || c == '.';
        let seconds = text.parse::<f64>().ok()?;
        (text.contains('.') && text.chars().all(is_number)).then_some((seconds * 1e9) as u64)
    }

    fn on_clock(&self, after_origin_ns: i128) -> Option<u64> {
        u64::try_from(i128::from(self.origin_ns) + after_origin_ns).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ORIGIN_NS: u64 = 5_000_000_000_000;

    fn clock() -> LogClock {
        LogClock::new(&RunRecord {
            origin_ns: ORIGIN_NS,
            started_at: "2026-11-24T23:59:50Z".to_owned(),
            ..RunRecord::default()
        })
    }

    #[test]
    fn every_form_lands_on_the_same_clock() {
        let cases = [
            ("5012.500000 n1 t8 hello", "n1 t8 hello"),
            ("2026-11-25T00:00:02.5Z n1 hello", "n1 hello"),
            ("[00:00:02.500] n1 hello", "n1 hello"),
            ("00:00:02.5 hello", "hello"),
            ("2026/11/25 00:00:02.500000 hello", "hello"),
            ("2026-11-25 00:00:02,500 hello", "hello"),
            ("Nov 25 00:00:02.500 hello", "hello"),
            (
                r#"{"ts":"2026-11-25T00:00:02.5Z","msg":"x"}"#,
                r#"{"ts":"2026-11-25T00:00:02.5Z","msg":"x"}"#,
            ),
            (r#"{"msg":"x","time":1795564802.5}"#, r#"{"msg":"x","time":1795564802.5}"#),
        ];
        for (line, rest) in cases {
            assert_eq!(clock().split(line), (Some(ORIGIN_NS + 12_500_000_000), rest), "{line}");
        }
    }

    #[test]
    fn a_line_without_time_is_left_whole() {
        for line in ["   at server.rs:12", "thread 'x' panicked at a.rs:1:2:", "1.x y", "", "99:99"]
        {
            assert_eq!(clock().split(line), (None, line), "{line}");
        }
    }

    #[test]
    fn a_boot_puts_the_wall_clock_in_its_place() {
        let clock = clock().set(ORIGIN_NS + 100_000_000, ORIGIN_NS + 700_000_000);
        assert_eq!(clock.split("23:59:51.100 x").0, Some(ORIGIN_NS + 1_700_000_000));
        let clock = clock.set(ORIGIN_NS + 700_000_000, ORIGIN_NS + 60_000_000_000);
        assert_eq!(clock.split("23:59:51.100 x").0, Some(ORIGIN_NS + 1_700_000_000));
    }

    #[test]
    fn a_time_before_the_origin_is_not_a_day_later() {
        assert_eq!(clock().split("23:59:49.000 x").0, Some(ORIGIN_NS - 1_000_000_000));
    }
}
