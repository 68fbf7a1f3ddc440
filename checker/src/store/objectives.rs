//! Service-level objectives: performance and availability targets that a run should meet.
//!
//! An objective has the form `NAME OP VALUE`, such as `failover_p95<3s`, `served>=99%` or
//! `operations_ok>=1000`. `NAME` is a metric from [`Statistics`], `OP` is one of `<`, `<=`, `>` and
//! `>=`, and `VALUE` is a decimal number with the metric's unit. Objectives are stored in
//! `plan.json`, so a run folder is always evaluated against the same ones.
//!
//! A missed objective is not a correctness violation and does not change the verdict. If a metric
//! has no value (failover time in a run without a failover), its objective is neither met nor
//! missed.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::store::statistics::{Statistics, percentile};

/// A bound on one metric of a run. It is serialized as its text.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Objective {
    metric: Metric,
    /// Compares the metric with the bound.
    holds: Comparison,
    /// In nanoseconds, percent or as a plain number, depending on the metric's unit.
    bound: f64,
    text: String,
}

impl PartialEq for Objective {
    fn eq(&self, other: &Objective) -> bool {
        self.text == other.text
    }
}

impl Eq for Objective {}

type Comparison = fn(&f64, &f64) -> bool;

/// `<=` and `>=` come first, because `<` and `>` are their prefixes.
const COMPARISONS: [(&str, Comparison); 4] =
    [("<=", f64::le), (">=", f64::ge), ("<", f64::lt), (">", f64::gt)];

/// Why a text is not an objective.
#[derive(Debug, thiserror::Error)]
enum ObjectiveError {
    #[error(
        "`{0}` has no comparison: expected NAME OP VALUE, where OP is <, <=, > or >=, such as \
         failover_p95<3s"
    )]
    NoComparison(String),
    #[error("unknown metric `{0}`; the metrics are {known}", known = METRICS.map(|it| it.name).join(", "))]
    UnknownMetric(String),
    #[error(
        "invalid value `{value}` for {name}: expected a {}, such as {name}{operator}{}",
        unit.words().0,
        unit.words().1
    )]
    InvalidValue { value: String, name: &'static str, operator: &'static str, unit: Unit },
    #[error("`{text}` is always {result}; choose a different bound")]
    Constant { text: String, result: &'static str },
}

impl FromStr for Objective {
    /// A message that describes the expected syntax.
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::parse(text).map_err(|error| error.to_string())
    }
}

impl Objective {
    fn parse(text: &str) -> Result<Self, ObjectiveError> {
        let text: String = text.split_whitespace().collect();
        let none = || ObjectiveError::NoComparison(text.clone());
        let at = text.find(['<', '>']).ok_or_else(none)?;
        let (name, rest) = text.split_at(at);
        let (operator, holds) =
            COMPARISONS.into_iter().find(|(it, _)| rest.starts_with(it)).ok_or_else(none)?;
        let metric = METRICS
            .into_iter()
            .find(|metric| metric.name == name)
            .ok_or_else(|| ObjectiveError::UnknownMetric(name.to_owned()))?;
        let value = &rest[operator.len()..];
        let bound = metric.unit.read(value).ok_or_else(|| ObjectiveError::InvalidValue {
            value: value.to_owned(),
            name: metric.name,
            operator,
            unit: metric.unit,
        })?;
        let objective = Objective { metric, holds, bound, text };
        match objective.constant_result() {
            None => Ok(objective),
            Some(result) => Err(ObjectiveError::Constant { text: objective.text, result }),
        }
    }
}

impl TryFrom<String> for Objective {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Objective> for String {
    fn from(objective: Objective) -> String {
        objective.text
    }
}

impl fmt::Display for Objective {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Objective {
    /// "met" or "missed" if the result is the same for every possible value. No metric is negative,
    /// and no percentage exceeds 100.
    fn constant_result(&self) -> Option<&'static str> {
        let holds = |seen| (self.holds)(&seen, &self.bound);
        let most = if self.metric.unit == Unit::Share { 100.0 } else { f64::INFINITY };
        match (holds(0.0), holds(most)) {
            (true, true) => Some("met"),
            (false, false) => Some("missed"),
            _ => None,
        }
    }

    /// Formats a value, with enough digits that rounding does not move it across the bound.
    fn shown(&self, seen: f64) -> String {
        let holds = |seen| (self.holds)(&seen, &self.bound);
        let (unit, factor) = self.metric.unit.scale(seen);
        let rounded = (seen / factor * 1e3).round() / 1e3;
        let is_enough = holds(rounded * factor) == holds(seen);
        format!("{}{unit}", if is_enough { rounded } else { seen / factor })
    }
}

/// The results of a run's objectives, stored in `run.json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Outcomes {
    /// The objectives that were met.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub objectives_met: Vec<MeasuredObjective>,
    /// The objectives that were missed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub objectives_missed: Vec<MeasuredObjective>,
    /// The objectives whose metric had no value in this run.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub objectives_not_measured: Vec<NotMeasured>,
}

/// An objective and the measured value of its metric.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeasuredObjective {
    /// The objective, such as `failover_p95<3s`.
    pub objective: String,
    /// The measured value in the syntax of objectives, such as `3.412s`.
    pub seen: String,
}

/// An objective whose metric has no value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotMeasured {
    /// The objective, such as `failover_p95<3s`.
    pub objective: String,
    /// The reason, such as `no leader was lost and replaced`.
    pub why: String,
}

impl fmt::Display for MeasuredObjective {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.objective, self.seen)
    }
}

impl Outcomes {
    /// Evaluates objectives against the statistics of a run.
    pub fn evaluate(objectives: &[Objective], statistics: &Statistics) -> Outcomes {
        let mut outcomes = Outcomes::default();
        for objective in objectives {
            let text = objective.text.clone();
            let Some(seen) = (objective.metric.of)(statistics) else {
                let why = objective.metric.without.to_owned();
                outcomes.objectives_not_measured.push(NotMeasured { objective: text, why });
                continue;
            };
            let list = match (objective.holds)(&seen, &objective.bound) {
                true => &mut outcomes.objectives_met,
                false => &mut outcomes.objectives_missed,
            };
            list.push(MeasuredObjective { objective: text, seen: objective.shown(seen) });
        }
        outcomes
    }

    /// Whether there were no objectives.
    pub fn is_empty(&self) -> bool {
        *self == Outcomes::default()
    }

    /// One line for each objective that was not met, such as `objective missed: p99<50ms, measured
    /// 61.2ms`.
    pub fn lines(&self) -> Vec<String> {
        let missed = self.objectives_missed.iter();
        let missed =
            missed.map(|it| format!("objective missed: {}, measured {}", it.objective, it.seen));
        let not_measured = self.objectives_not_measured.iter();
        let not_measured =
            not_measured.map(|it| format!("objective not measured: {}, {}", it.objective, it.why));
        missed.chain(not_measured).collect()
    }
}

/// A metric of a run. [`Statistics`] has the definitions.
#[derive(Clone, Copy, Debug)]
struct Metric {
    name: &'static str,
    unit: Unit,
    /// Reads the value. `None` if the run had nothing to measure.
    of: fn(&Statistics) -> Option<f64>,
    /// The reason to show if there is no value.
    without: &'static str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Unit {
    /// Nanoseconds, written with `us`, `ms`, `s` or `m`.
    Time,
    /// Percent, written with `%`.
    Share,
    /// A number without a unit.
    Plain,
}

const fn metric(
    name: &'static str,
    unit: Unit,
    of: fn(&Statistics) -> Option<f64>,
    without: &'static str,
) -> Metric {
    Metric { name, unit, of, without }
}

const NO_FAILOVER: &str = "no leader was lost and replaced";
const NO_LOAD: &str = "no operation succeeded under load";
const NO_SUCCESS: &str = "no operation succeeded";
const NO_FAULT_FREE_SUCCESS: &str = "no operation succeeded while no fault was active";
const NO_OPERATION: &str = "no operation was invoked";

/// All metrics, in the order of the documentation.
const METRICS: [Metric; 14] = [
    metric("failover_p50", Unit::Time, |it| failover(it, 50), NO_FAILOVER),
    metric("failover_p95", Unit::Time, |it| failover(it, 95), NO_FAILOVER),
    metric("failover_max", Unit::Time, |it| failover(it, 100), NO_FAILOVER),
    metric("served", Unit::Share, |it| Some(it.availability? * 100.0), NO_LOAD),
    metric(
        "longest_outage",
        Unit::Time,
        |it| it.longest_outage.as_ref().map(|it| (it.end_ns - it.start_ns) as f64),
        NO_LOAD,
    ),
    metric("p50", Unit::Time, |it| some(it.latency.count, it.latency.p50_ns), NO_SUCCESS),
    metric("p99", Unit::Time, |it| some(it.latency.count, it.latency.p99_ns), NO_SUCCESS),
    metric("latency_max", Unit::Time, |it| some(it.latency.count, it.latency.max_ns), NO_SUCCESS),
    metric(
        "p50_without_fault",
        Unit::Time,
        |it| some(it.latency_without_fault.count, it.latency_without_fault.p50_ns),
        NO_FAULT_FREE_SUCCESS,
    ),
    metric(
        "p99_without_fault",
        Unit::Time,
        |it| some(it.latency_without_fault.count, it.latency_without_fault.p99_ns),
        NO_FAULT_FREE_SUCCESS,
    ),
    metric(
        "operations_ok",
        Unit::Plain,
        |it| some(it.operations.total(), it.operations.ok),
        NO_OPERATION,
    ),
    metric(
        "operations_unknown",
        Unit::Plain,
        |it| some(it.operations.total(), it.operations.info),
        NO_OPERATION,
    ),
    metric("ok_per_s", Unit::Plain, |it| it.availability.map(|_| it.rate_per_s), NO_LOAD),
    // Zero elections means that no leader was observed, so there is no value.
    metric(
        "elections",
        Unit::Plain,
        |it| some(it.elections.won, it.elections.won),
        "no election was observed",
    ),
];

/// `value`, if there was at least one sample.
fn some(count: u64, value: u64) -> Option<f64> {
    (count > 0).then_some(value as f64)
}

fn failover(statistics: &Statistics, percent: usize) -> Option<f64> {
    percentile(&mut statistics.failovers_ns.clone(), percent).map(|time| time as f64)
}

/// Time units and their length in nanoseconds. `s` must follow `us` and `ms`, which end with it.
const TIMES: [(&str, f64); 4] = [("us", 1e3), ("ms", 1e6), ("s", 1e9), ("m", 60e9)];

impl Unit {
    /// A description of the unit and an example value, for error messages.
    fn words(self) -> (&'static str, &'static str) {
        match self {
            Unit::Time => ("duration in us, ms, s or m", "50ms"),
            Unit::Share => ("percentage of at most 100%", "99%"),
            Unit::Plain => ("number without a unit", "1000"),
        }
    }

    /// Parses a value. `None` if it is not valid for this unit.
    fn read(self, text: &str) -> Option<f64> {
        match self {
            Unit::Time => {
                let (digits, factor) =
                    TIMES.iter().find_map(|(unit, it)| Some((text.strip_suffix(unit)?, it)))?;
                // Metrics are whole nanoseconds, so remove the floating-point error of values like
                // 1.1 s.
                Some((decimal(digits)? * factor).round())
            }
            Unit::Share => decimal(text.strip_suffix('%')?).filter(|share| *share <= 100.0),
            Unit::Plain => decimal(text),
        }
    }

    /// The suffix for displaying a value, and the factor that the suffix represents.
    fn scale(self, value: f64) -> (&'static str, f64) {
        match self {
            Unit::Time if value >= 1e9 => ("s", 1e9),
            Unit::Time if value >= 1e6 => ("ms", 1e6),
            Unit::Time => ("us", 1e3),
            Unit::Share => ("%", 1.0),
            Unit::Plain => ("", 1.0),
        }
    }
}

/// Parses an unsigned decimal number.
fn decimal(text: &str) -> Option<f64> {
    let is_plain = text.chars().all(|c| c.is_ascii_digit() || c == '.');
    let begins_and_ends = text.starts_with(|c: char| c.is_ascii_digit())
        && text.ends_with(|c: char| c.is_ascii_digit());
    if !is_plain || !begins_and_ends {
        return None;
    }
    text.parse().ok().filter(|number: &f64| number.is_finite())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::statistics::{Counts, Elections, Latency, Outage};

    const MS: u64 = 1_000_000;

    fn read(text: &str) -> Result<Objective, ObjectiveError> {
        Objective::parse(text)
    }

    #[test]
    fn an_objective_is_a_name_a_comparison_and_a_value() {
        let cases = [
            ("failover_p95<3s", "failover_p95", [true, false, false], 3e9),
            ("served>=99.95%", "served", [false, true, true], 99.95),
            (" p99 <= 50 ms ", "p99", [true, true, false], 50e6),
            ("longest_outage<1.5m", "longest_outage", [true, false, false], 90e9),
            ("p50<250us", "p50", [true, false, false], 250e3),
            ("operations_ok>1000", "operations_ok", [false, false, true], 1000.0),
        ];
        for (text, metric, holds, bound) in cases {
            let objective = read(text).unwrap();
            let around = [-1.0, 0.0, 1.0].map(|by| (objective.holds)(&(bound + by), &bound));
            let found = (objective.metric.name, around, objective.bound);
            assert_eq!(found, (metric, holds, bound), "{text}");
            let json = serde_json::to_string(&objective).unwrap();
            assert_eq!(json, format!("{:?}", text.replace(' ', "")));
            assert_eq!(serde_json::from_str::<Objective>(&json).unwrap(), objective);
        }
    }

    #[test]
    fn invalid_objectives_are_rejected_with_the_expected_syntax() {
        let cases = [
            ("", "expected NAME OP VALUE"),
            ("failover_p95", "expected NAME OP VALUE"),
            ("p99=5ms", "expected NAME OP VALUE"),
            ("failover_p59<3s", "unknown metric `failover_p59`; the metrics are failover_p50, "),
            ("<3s", "unknown metric ``"),
            ("p99<", "invalid value `` for p99: expected a duration in us, ms, s or m"),
            ("p99<50", "such as p99<50ms"),
            ("p99<50%", "expected a duration in us, ms, s or m"),
            ("p99<-5ms", "invalid value `-5ms`"),
            ("p99<.5ms", "invalid value `.5ms`"),
            ("p99<1.2.3ms", "invalid value `1.2.3ms`"),
            ("p99<1e3ms", "invalid value `1e3ms`"),
            ("p99<<5ms", "invalid value `<5ms`"),
            ("served>=0.99", "such as served>=99%"),
            ("served>=101%", "at most 100%"),
            ("operations_ok>=1000s", "number without a unit"),
            ("p99<0ms", "is always missed"),
            ("served>100%", "is always missed"),
            ("p99>=0s", "is always met"),
            ("served<=100%", "is always met"),
        ];
        for (text, expected) in cases {
            let error = text.parse::<Objective>().unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
        for bound in ["served>=100%", "served<100%", "elections<=0", "operations_ok>0"] {
            assert!(read(bound).is_ok(), "{bound}");
        }
        assert!(serde_json::from_str::<Objective>("\"p99<50\"").is_err());
    }

    /// A run in which every metric has a value. The failover times are 0.1 s apart.
    fn statistics() -> Statistics {
        let latency = |p50_ns, p99_ns, max_ns| Latency { count: 9, p50_ns, p99_ns, max_ns };
        Statistics {
            operations: Counts { ok: 5_000, fail: 1, info: 7 },
            latency: latency(2 * MS, 40 * MS, 900 * MS),
            latency_without_fault: latency(MS, 20 * MS, 30 * MS),
            rate_per_s: 250.5,
            availability: Some(0.985),
            longest_outage: Some(Outage { start_ns: 0, end_ns: 1_400 * MS, faults: Vec::new() }),
            elections: Elections { won: 4, ..Elections::default() },
            // Reversed, to check that percentiles sort their input.
            failovers_ns: (1..=20).rev().map(|number| number * 100 * MS).collect(),
            ..Statistics::default()
        }
    }

    #[test]
    fn every_figure_is_met_missed_or_not_measured() {
        let table = [
            ("failover_p50", "<=1s", "<1s", "1s", "no leader was lost"),
            ("failover_p95", "<=1900ms", "<1.9s", "1.9s", "no leader was lost"),
            ("failover_max", "<2001ms", "<2s", "2s", "no leader was lost"),
            ("served", ">=98.5%", ">=99%", "98.5%", "no operation succeeded"),
            ("longest_outage", "<1401ms", "<1.4s", "1.4s", "no operation succeeded"),
            ("p50", "<3ms", "<2ms", "2ms", "no operation succeeded"),
            ("p99", "<50ms", "<40ms", "40ms", "no operation succeeded"),
            ("latency_max", "<1s", "<0.9s", "900ms", "no operation succeeded"),
            ("p50_without_fault", "<=1ms", "<1ms", "1ms", "while no fault was active"),
            ("p99_without_fault", "<21ms", "<20000us", "20ms", "while no fault was active"),
            ("operations_ok", ">=5000", ">5000", "5000", "no operation was invoked"),
            ("operations_unknown", "<=7", "<7", "7", "no operation was invoked"),
            ("ok_per_s", ">250", ">=251", "250.5", "no operation succeeded"),
            ("elections", "<5", "<4", "4", "no election was observed"),
        ];
        assert_eq!(table.map(|row| row.0), METRICS.map(|it| it.name), "every metric has a row");
        let seen = |objective: &str, statistics: &Statistics| {
            Outcomes::evaluate(&[read(objective).unwrap()], statistics)
        };
        for (metric, met, missed, value, why) in table {
            let (met, missed) = (format!("{metric}{met}"), format!("{metric}{missed}"));
            let found = seen(&met, &statistics());
            let expected = MeasuredObjective { objective: met.clone(), seen: value.to_owned() };
            assert_eq!(found, Outcomes { objectives_met: vec![expected], ..Outcomes::default() });
            let found = seen(&missed, &statistics());
            let expected = MeasuredObjective { objective: missed.clone(), seen: value.to_owned() };
            assert_eq!(
                found,
                Outcomes { objectives_missed: vec![expected], ..Outcomes::default() }
            );
            assert_eq!(found.lines(), [format!("objective missed: {missed}, measured {value}")]);
            let found = seen(&met, &Statistics::default());
            assert_eq!(found.objectives_not_measured.len(), 1, "{met}: {found:?}");
            let line = found.lines().concat();
            assert!(line.starts_with(&format!("objective not measured: {met}, ")), "{line}");
            assert!(line.contains(why), "{line}");
        }
    }

    #[test]
    fn a_value_just_beyond_its_bound_is_not_rounded_onto_it() {
        let nearly = Statistics {
            latency: Latency { count: 1, p99_ns: 50 * MS + 1, ..Latency::default() },
            availability: Some(0.989_999_9),
            ..Statistics::default()
        };
        let objectives = [read("p99<=50ms").unwrap(), read("served>=99%").unwrap()];
        let missed = Outcomes::evaluate(&objectives, &nearly).objectives_missed;
        assert_eq!(missed[0].seen, "50.000001ms");
        assert!(missed[1].seen.starts_with("98.9999"), "{missed:?}");
    }

    #[test]
    fn outcomes_round_trip_and_empty_ones_are_omitted() {
        assert_eq!(serde_json::to_string(&Outcomes::default()).unwrap(), "{}");
        let outcomes = Outcomes::evaluate(
            &[read("p99<1us").unwrap(), read("failover_p95<3s").unwrap()],
            &Statistics { failovers_ns: Vec::new(), ..statistics() },
        );
        let text = serde_json::to_string(&outcomes).unwrap();
        assert_eq!(serde_json::from_str::<Outcomes>(&text).unwrap(), outcomes);
        assert!(!outcomes.is_empty() && text.contains("objectives_not_measured"), "{text}");
    }
}
