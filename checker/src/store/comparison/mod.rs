//! Compares two builds, A and B, using pairs of runs with the same plan.
//!
//! A single violation in B and none in A shows that B is broken, regardless of significance.
//! Statistics only show whether a rate changed, and how large a change could have been detected.
//! Each measure gets one of four results:
//!
//! - **worse** or **better**: the confidence interval excludes zero, and the change exceeds the
//!   margin;
//! - **same**: the whole 90% interval lies within the margin;
//! - **undecided**: neither applies.
//!
//! Identical builds must rarely appear to differ. The 5% error rate is therefore divided among the
//! measures and among the points at which the comparison may stop ([`may_end_at`]).

pub(crate) mod costs;

use std::collections::{BTreeMap, BTreeSet};

use statrs::distribution::{
    Binomial, ContinuousCDF, Discrete, DiscreteCDF, Hypergeometric, StudentsT,
};
use whitewater_history::Verdict;
use whitewater_history::generate::Random;

use crate::store::rate::Rate;
use crate::store::run_folder::Environment;
use crate::store::run_folder::comparison::{
    ComparedMeasure, ComparedRun, ComparisonOutcome, ComparisonRecord, Conclusion, Measure,
    MeasureResult, Measured, Side,
};
use crate::store::statistics::Statistics;
use costs::ComparedCosts;

/// The false-positive rate of a whole comparison.
const ERROR: f64 = 0.05;

impl Measured {
    /// Extracts the measures from a run's statistics.
    pub fn from_statistics(statistics: &Statistics) -> Measured {
        let latency = &statistics.latency_without_fault;
        let ms = |ns: u64| (latency.count > 0).then_some(ns as f64 / 1e6);
        Measured {
            throughput_per_s: statistics.rate_without_fault_per_s.filter(|rate| *rate > 0.0),
            latency_p50_ms: ms(latency.p50_ns),
            latency_p99_ms: ms(latency.p99_ns),
            failovers_ms: statistics.failovers_ns.iter().map(|ns| *ns as f64 / 1e6).collect(),
            served: statistics.availability,
        }
    }

    /// The value of one measure. `None` if the run has no positive value for it.
    pub fn value(&self, measure: Measure) -> Option<f64> {
        let value = match measure {
            Measure::Throughput => self.throughput_per_s,
            Measure::P50 => self.latency_p50_ms,
            Measure::P99 => self.latency_p99_ms,
            Measure::Failover => {
                let sum: f64 = self.failovers_ms.iter().sum();
                (!self.failovers_ms.is_empty()).then(|| sum / self.failovers_ms.len() as f64)
            }
            Measure::Served => self.served,
        };
        value.filter(|value| *value > 0.0)
    }
}

impl Measure {
    fn worse(self) -> f64 {
        match self {
            Measure::Throughput | Measure::Served => DOWN,
            Measure::P50 | Measure::P99 | Measure::Failover => UP,
        }
    }
}

/// The number of pairs after which a comparison may stop early if B is worse. There is only one
/// such point, halfway, because every extra look raises the false-positive rate. `None` if there
/// are too few pairs.
pub fn may_end_at(pairs_wanted: u32) -> Option<u32> {
    Some(pairs_wanted / 2).filter(|half| *half >= PAIRS_MIN)
}

/// Evaluates a comparison from the runs recorded so far.
pub fn evaluate(record: &ComparisonRecord) -> Conclusion {
    evaluate_with(record, None)
}

/// Like [`evaluate`], with the costs of a deterministic comparison.
#[doc(hidden)]
pub fn evaluate_with(record: &ComparisonRecord, costs: Option<&ComparedCosts>) -> Conclusion {
    let looks = if may_end_at(record.pairs_wanted).is_some() { 2.0 } else { 1.0 };
    let mut left_out = Vec::new();
    let mut paired = Vec::new();
    for measure in &record.measures {
        match values(record, *measure) {
            Ok(pairs) => paired.push((*measure, pairs)),
            Err(why) => left_out.push((*measure, why.to_string())),
        }
    }
    let error = ERROR / looks / paired.len().max(1) as f64;
    let measures: Vec<ComparedMeasure> =
        paired.iter().map(|(measure, pairs)| compared(record, *measure, pairs, error)).collect();
    let (violations_a, violations_b) = (violations(record, Side::A), violations(record, Side::B));
    let violations_p = p_value(violations_a, violations_b);
    let is_one_build = [Side::A, Side::B].iter().all(|side| builds(record, *side) <= 1);
    let are_broken = [Side::A, Side::B].map(|side| broken(record, side).next().is_some());
    let of_costs = costs.iter().flat_map(|it| &it.compared).map(|it| it.word);
    let words = Vec::from_iter(measures.iter().map(|it| it.word).chain(of_costs));
    // Whoever asks for fewer pairs than a cost needs asks only about violations.
    let is_about_violations =
        record.measures.is_empty() && (costs.is_none() || record.pairs_wanted < PAIRS_MIN);
    Conclusion {
        outcome: match outcome(are_broken, is_enough(record), violations_p, &words) {
            // The program changed during the comparison, so the measurements mix builds.
            ComparisonOutcome::Same | ComparisonOutcome::Better | ComparisonOutcome::Worse
                if !is_one_build =>
            {
                ComparisonOutcome::Undecided
            }
            ComparisonOutcome::Undecided
                if is_about_violations && is_enough(record) && is_one_build =>
            {
                ComparisonOutcome::Same
            }
            outcome => outcome,
        },
        violations_a,
        violations_b,
        violations_p,
        violations_seen_from: seen_once_from(violations_b.runs),
        rise_seen_from: rise_seen_from(violations_a.runs.min(violations_b.runs)),
        confidence: 1.0 - error,
        measures,
        left_out,
        warnings: warnings(record),
    }
}

/// The violation rate among a side's decided runs. Reruns of a failed plan are excluded: they show
/// whether a build is broken, but would bias the rate.
fn violations(record: &ComparisonRecord, side: Side) -> Rate {
    let mut rate = Rate::default();
    for run in record.runs.iter().filter(|run| run.side == side && !run.again) {
        rate.hits += u64::from(run.verdict == Some(Verdict::Violation));
        rate.runs += u64::from(matches!(run.verdict, Some(Verdict::Violation | Verdict::Pass)));
    }
    rate
}

/// All runs of a side that had a violation, including reruns.
pub fn broken(record: &ComparisonRecord, side: Side) -> impl Iterator<Item = &ComparedRun> {
    let is_broken = |run: &&ComparedRun| run.verdict == Some(Verdict::Violation);
    record.runs.iter().filter(move |run| run.side == side).filter(is_broken)
}

/// The values of one measure and the machine's pace, as (A, B) for each pair of runs.
struct Paired {
    values: Vec<(f64, f64)>,
    paces: Vec<(f64, f64)>,
}

/// Why a measure is left out of a comparison.
#[derive(Debug, thiserror::Error)]
enum Unmeasured {
    #[error(
        "clients were limited to {} operations per second; use --rate 0 to measure throughput",
        whitewater_history::internal::grouped(*.0)
    )]
    RateLimited(u64),
    #[error("no pair of runs lost a leader on both sides")]
    NoFailover,
    #[error("no pair of runs measured it on both sides")]
    NoPair,
}

/// The paired values of a measure.
fn values(record: &ComparisonRecord, measure: Measure) -> Result<Paired, Unmeasured> {
    if measure == Measure::Throughput && record.rate > 0 {
        return Err(Unmeasured::RateLimited(record.rate.into()));
    }
    /// A run's value and the machine's pace during that run.
    type Sample = (f64, Option<f64>);
    let mut pairs: BTreeMap<u32, [Option<Sample>; 2]> = BTreeMap::new();
    for run in record.runs.iter().filter(|run| !run.again) {
        // Skip runs with a violation, which may have ended early, and runs that failed to execute.
        let is_whole = matches!(run.verdict, Some(Verdict::Pass | Verdict::Undecided));
        let value = run.measured.value(measure).filter(|_| is_whole && run.failed.is_none());
        let pace_ns = run.environment.pace_ns.filter(|_| record.rate == 0);
        pairs.entry(run.pair).or_default()[usize::from(run.side == Side::B)] =
            value.map(|value| (value, pace_ns));
    }
    let whole: Vec<_> = pairs.values().filter_map(|[a, b]| Some(((*a)?, (*b)?))).collect();
    if whole.is_empty() {
        return Err(match measure {
            Measure::Failover => Unmeasured::NoFailover,
            _ => Unmeasured::NoPair,
        });
    }
    let paces = whole.iter().map(|(a, b)| Some((a.1?, b.1?))).collect::<Option<Vec<_>>>();
    let values = whole.iter().map(|(a, b)| (a.0, b.0)).collect();
    Ok(Paired { values, paces: paces.unwrap_or_default() })
}

fn compared(
    record: &ComparisonRecord,
    measure: Measure,
    Paired { values: pairs, paces }: &Paired,
    error: f64,
) -> ComparedMeasure {
    let margin = measure.margin(record.margin);
    let mean = |values: &mut dyn Iterator<Item = f64>| {
        (values.map(f64::ln).sum::<f64>() / pairs.len() as f64).exp()
    };
    let change = Change::of(pairs, paces, measure.worse(), error);
    let word = change.word(measure.worse(), margin);
    ComparedMeasure {
        measure,
        a: mean(&mut pairs.iter().map(|pair| pair.0)),
        b: mean(&mut pairs.iter().map(|pair| pair.1)),
        pairs: u32::try_from(pairs.len()).unwrap_or(u32::MAX),
        change: change.mean.exp_m1(),
        machine: change.correction.map(|correction| correction.share().exp_m1()),
        interval: change.interval(word),
        margin,
        seen_from: change.seen_from(measure.worse(), margin),
        word,
    }
}

/// Whether enough runs were decided to compare the builds. At least half of each side's runs must
/// be decided, and B must not fail or be undecided more often than A. A build that sometimes cannot
/// form a cluster is not the same, however fast it is otherwise.
fn is_enough(record: &ComparisonRecord) -> bool {
    let [a, b] = [Side::A, Side::B].map(|side| {
        let runs = || record.runs.iter().filter(move |run| run.side == side && !run.again);
        let failed = runs().filter(|run| run.failed.is_some()).count();
        (runs().count() as u64, violations(record, side).runs, failed)
    });
    let is_decided = |(made, decided, _): (u64, u64, usize)| decided > 0 && 2 * decided >= made;
    let open = |(made, decided, _): (u64, u64, usize)| Rate { hits: made - decided, runs: made };
    let (open_a, open_b) = (open(a), open(b));
    let is_b_more_open =
        open_b.hits * open_a.runs > open_a.hits * open_b.runs && p_value(open_a, open_b) < ERROR;
    is_decided(a) && is_decided(b) && b.2 <= a.2 && !is_b_more_open
}

fn outcome(
    are_broken: [bool; 2],
    is_enough: bool,
    p: f64,
    words: &[MeasureResult],
) -> ComparisonOutcome {
    let any = |word: MeasureResult| words.contains(&word);
    match are_broken {
        [false, true] => ComparisonOutcome::BBroken,
        [true, true] => ComparisonOutcome::BothBroken,
        _ if any(MeasureResult::Worse) => ComparisonOutcome::Worse,
        [true, false] if p < ERROR && is_enough => ComparisonOutcome::Better,
        [true, false] => ComparisonOutcome::ABroken,
        _ if !is_enough || words.is_empty() => ComparisonOutcome::Undecided,
        _ if any(MeasureResult::CantTell) => ComparisonOutcome::Undecided,
        _ if any(MeasureResult::Better) => ComparisonOutcome::Better,
        _ => ComparisonOutcome::Same,
    }
}

/// The minimum number of pairs needed to estimate the variance.
pub const PAIRS_MIN: u32 = 5;
/// The number of bootstrap samples. It leaves dozens of samples in each tail of an interval.
const SAMPLES: usize = 10_000;
/// A fixed seed, so that the same runs always give the same report.
const SEED: u64 = 1;
/// The error rate of the interval used to conclude "same", half on each side.
const SAME_ERROR: f64 = 0.1;
/// The 80% quantile of the normal distribution.
const POWER_QUANTILE: f64 = 0.841_6;

/// The direction in which a measure gets worse.
const UP: f64 = 1.0;
const DOWN: f64 = -1.0;

/// The change in one measure, as the logarithm of B's value over A's. Doubling and halving
/// therefore have the same size.
///
/// The two runs of a pair use the same plan and run back to back, so the effects of the plan and
/// the time of day cancel in their ratio. Intervals come from a bootstrap, which handles skewed
/// data. They are widened to at least Student's t interval, because a bootstrap of few pairs is
/// overconfident (with 8 pairs its error rate is twice the nominal one).
///
/// There are two intervals. A wide one, corrected for multiple comparisons, detects a change. The
/// usual 90% interval shows equivalence if it lies within the margin. That amounts to two one-sided
/// tests at 5% each (Schuirmann 1987, <https://doi.org/10.1007/BF01068419>). It needs no
/// correction, because "same" requires every measure to pass.
#[derive(Clone, Copy, Debug)]
struct Change {
    mean: f64,
    /// The correction for the machine's speed.
    correction: Option<PaceCorrection>,
    /// `None` if there are too few pairs.
    spread: Option<Spread>,
}

/// The uncertainty of a mean. Intervals are (low, high).
#[derive(Clone, Copy, Debug, PartialEq)]
struct Spread {
    /// The interval used to detect a change.
    wide: (f64, f64),
    /// The interval used to show equivalence.
    same: (f64, f64),
    standard_error: f64,
}

impl Change {
    /// Estimates the change from at least one pair of positive values. `error` is the error rate of
    /// the wide interval. `paces` has the machine's pace for each pair, or is empty to skip that
    /// correction.
    fn of(pairs: &[(f64, f64)], paces: &[(f64, f64)], worse: f64, error: f64) -> Change {
        let in_logarithms = |pairs: &[(f64, f64)]| -> Vec<f64> {
            pairs.iter().map(|(a, b)| (b / a).ln()).collect()
        };
        let (mut ratios, paces) = (in_logarithms(pairs), in_logarithms(paces));
        // Estimating a slope needs one more pair.
        let can_correct = ratios.len() > PAIRS_MIN as usize;
        let correction = PaceCorrection::of(&ratios, &paces, worse).filter(|_| can_correct);
        if let Some(correction) = correction {
            ratios
                .iter_mut()
                .zip(&paces)
                .for_each(|(ratio, pace)| *ratio -= correction.slope * pace);
        }
        let mean = ratios.iter().sum::<f64>() / ratios.len() as f64;
        let is_enough = ratios.len() >= PAIRS_MIN as usize;
        Change {
            mean,
            correction,
            spread: is_enough.then(|| spread(&ratios, mean, correction, error)),
        }
    }

    /// The interval that supports the given result, relative to A's value.
    fn interval(self, word: MeasureResult) -> Option<(f64, f64)> {
        let spread = self.spread?;
        let (low, high) = if word == MeasureResult::Same { spread.same } else { spread.wide };
        Some((low.exp_m1(), high.exp_m1()))
    }

    fn word(self, worse: f64, margin: f64) -> MeasureResult {
        let Some(Spread { wide, same, .. }) = self.spread else { return MeasureResult::CantTell };
        let margin = margin.ln_1p();
        let is_there = wide.0 > 0.0 || wide.1 < 0.0;
        match self.mean * worse {
            change if is_there && change > margin => MeasureResult::Worse,
            change if is_there && -change > margin => MeasureResult::Better,
            _ if same.0 >= -margin && same.1 <= margin => MeasureResult::Same,
            _ => MeasureResult::CantTell,
        }
    }

    /// The smallest regression that a comparison like this one would detect with 80% power.
    /// Detection requires an estimate beyond the margin and an interval that excludes zero.
    fn seen_from(self, worse: f64, margin: f64) -> Option<f64> {
        let Spread { wide: (low, high), standard_error, .. } = self.spread?;
        let least = ((high - low) / 2.0).max(margin.ln_1p()) + POWER_QUANTILE * standard_error;
        Some((worse * least).exp_m1().abs())
    }
}

fn spread(ratios: &[f64], mean: f64, correction: Option<PaceCorrection>, error: f64) -> Spread {
    let count = ratios.len();
    let squares: f64 = ratios.iter().map(|ratio| (ratio - mean).powi(2)).sum();
    // Estimating the slope costs one degree of freedom.
    let degrees = (count - 1 - usize::from(correction.is_some())) as f64;
    let doubt = 1.0 + correction.map_or(0.0, |correction| correction.doubt);
    let standard_error = (squares / degrees / count as f64 * doubt).sqrt();
    let mut random = Random::new(SEED);
    let mut means: Vec<f64> = (0..SAMPLES)
        .map(|_| (0..count).map(|_| ratios[random.below(count as u64) as usize]).sum::<f64>())
        .map(|sum| sum / count as f64)
        .collect();
    means.sort_unstable_by(f64::total_cmp);
    let interval = |error: f64| {
        let student = StudentsT::new(0.0, 1.0, degrees);
        let reach = student.map_or(f64::INFINITY, |it| it.inverse_cdf(1.0 - error / 2.0));
        let tail = (SAMPLES as f64 * error / 2.0) as usize;
        let (low, high) = (means[tail], means[SAMPLES - 1 - tail]);
        (low.min(mean - reach * standard_error), high.max(mean + reach * standard_error))
    };
    Spread { wide: interval(error), same: interval(SAME_ERROR), standard_error }
}

/// The largest plausible exponent of a measure's dependence on the machine's pace. A steeper slope
/// is noise.
const SLOPE_MAX: f64 = 3.0;

/// Corrects a change for variations in the machine's speed.
///
/// On a shared machine, a CPU can be a third slower for seconds at a time, which affects the
/// measures. Each run therefore times a fixed piece of work ([`Environment::pace_ns`]). A
/// regression over the pairs, with this pace as the only covariate, estimates its effect (analysis
/// of covariance). The correction is only used without a rate limit. All CPUs are then busy with
/// either build, so the build cannot influence the pace.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct PaceCorrection {
    /// The slope of the log measure against the log pace.
    slope: f64,
    /// The mean logarithm of B's pace over A's.
    pace: f64,
    /// The relative increase in the variance of the mean that comes from estimating the slope.
    doubt: f64,
}

impl PaceCorrection {
    /// Fits the correction to the log ratios (B over A) of the values and the paces. `worse` is 1
    /// if higher is worse, and −1 otherwise. `None` if the pace is unknown or constant, or if the
    /// measure does not follow it.
    fn of(ratios: &[f64], paces: &[f64], worse: f64) -> Option<PaceCorrection> {
        let count = ratios.len() as f64;
        let mean = |values: &[f64]| values.iter().sum::<f64>() / count;
        let (ratio, pace) = (mean(ratios), mean(paces));
        let squares: f64 = paces.iter().map(|own| (own - pace).powi(2)).sum();
        let products: f64 =
            ratios.iter().zip(paces).map(|(own, at)| (own - ratio) * (at - pace)).sum();
        let slope = products / squares;
        // A slower machine can only make a measure worse. The opposite slope has some other cause.
        let is_plain = slope.is_finite() && slope * worse > 0.0;
        (is_plain && ratios.len() == paces.len()).then(|| PaceCorrection {
            slope: slope.clamp(-SLOPE_MAX, SLOPE_MAX),
            pace,
            doubt: count * pace * pace / squares,
        })
    }

    /// The part of the mean log change that is due to the machine.
    fn share(self) -> f64 {
        self.slope * self.pace
    }
}

/// The statistical power used to report detectable changes.
const POWER: f64 = 0.8;

/// The two-sided p-value of Fisher's exact test for equal rates.
fn p_value(a: Rate, b: Rate) -> f64 {
    let Ok(hits) = Hypergeometric::new(a.runs + b.runs, a.hits + b.hits, b.runs) else {
        return 1.0;
    };
    // Allow for rounding errors between equal probabilities.
    let limit = hits.pmf(b.hits) * (1.0 + 1e-7);
    let range = (a.hits + b.hits).saturating_sub(a.runs)..=(a.hits + b.hits).min(b.runs);
    range.map(|hits_b| hits.pmf(hits_b)).filter(|it| *it <= limit).sum::<f64>().min(1.0)
}

/// The lowest violation rate that shows up at least once in `runs` runs with 95% probability.
fn seen_once_from(runs: u64) -> Option<f64> {
    (runs > 0).then(|| 1.0 - ERROR.powf(1.0 / runs as f64))
}

/// The lowest violation rate, in whole percent, that the test distinguishes from zero with 80%
/// power, given `runs` runs per side. `None` if there are too few runs for any rate.
fn rise_seen_from(runs: u64) -> Option<f64> {
    let least = (1..=runs)
        .find(|hits| p_value(Rate { hits: 0, runs }, Rate { hits: *hits, runs }) < ERROR)?;
    (1..=100)
        .map(|percent| f64::from(percent) / 100.0)
        .find(|rate| Binomial::new(*rate, runs).is_ok_and(|hits| hits.sf(least - 1) >= POWER))
}

/// A property of the environment: its name and its accessor.
type Property = (&'static str, fn(&Environment) -> String);

/// The properties that should be equal on both sides.
const SAME: [Property; 7] = [
    ("host", |it| it.host.clone()),
    ("system", |it| it.system.clone()),
    ("number of cores", |it| it.cores.to_string()),
    ("memory", |it| format!("{} MiB", it.memory_mib)),
    ("file system", |it| it.file_system.clone()),
    // The text after the tier's name is specific to one run.
    ("fault tier", |it| it.fault_tier.split([':', ';']).next().unwrap_or_default().to_owned()),
    ("whitewater build", |it| format!("{} {}", it.tool_version, it.tool_commit)),
];

/// Warnings that limit trust in a comparison: differences between the sides other than the build,
/// and runs without a result.
fn warnings(record: &ComparisonRecord) -> Vec<String> {
    let mut found = Vec::new();
    for (name, value) in SAME {
        let [a, b] = [Side::A, Side::B].map(|side| all(record, side, value));
        if !a.is_empty() && !b.is_empty() && a != b {
            let (a, b) = (listed(&a), listed(&b));
            found.push(format!("Apart from the build, the {name} also differs: A {a}, B {b}."));
        }
    }
    let [a, b] = [Side::A, Side::B].map(|side| all(record, side, |it| it.server_digest.clone()));
    // In a rolling upgrade, the runs of both sides start with build A.
    let is_comparable = !record.is_rolling && record.a.arguments == record.b.arguments;
    if is_comparable && a == b && a.len() == 1 {
        let text = "The programs of A and B are identical, so any difference comes from something else, \
             such as files that they load.";
        found.push(text.to_owned());
    }
    for side in [Side::A, Side::B].into_iter().filter(|side| builds(record, *side) > 1) {
        found.push(format!(
            "The program of {side} was rebuilt during the comparison, so its runs mix {} builds.",
            builds(record, side)
        ));
    }
    for side in [Side::A, Side::B] {
        let runs: Vec<&ComparedRun> = record.runs.iter().filter(|run| run.side == side).collect();
        let undecided = runs.iter().filter(|run| run.verdict == Some(Verdict::Undecided)).count();
        let failed = runs.iter().filter(|run| run.failed.is_some()).count();
        for (count, label) in [(undecided, "undecided"), (failed, "could not be executed")] {
            if count > 0 {
                found.push(format!("{side}: {count} of {} runs {label}.", runs.len()));
            }
        }
    }
    found
}

/// The number of distinct known builds among a side's runs.
fn builds(record: &ComparisonRecord, side: Side) -> usize {
    all(record, side, |it| it.server_digest.clone()).len()
}

/// The distinct non-empty values of a property among a side's runs.
fn all(
    record: &ComparisonRecord,
    side: Side,
    value: impl Fn(&Environment) -> String,
) -> BTreeSet<String> {
    let runs = record.runs.iter().filter(|run| run.side == side);
    runs.map(|run| value(&run.environment)).filter(|value| !value.trim().is_empty()).collect()
}

fn listed(values: &BTreeSet<String>) -> String {
    values.iter().map(String::as_str).collect::<Vec<_>>().join(" and ")
}

#[cfg(test)]
mod tests;
