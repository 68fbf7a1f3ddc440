//! The `health` check: what worked before the faults works as well after them.
//!
//! It needs no knowledge of the server, because the cluster's first examination is the reference for the later ones.
//! The runner uses the same rules to decide whether to keep watching, so a suspicion is followed until it is refuted
//! or has outlasted the time for a recovery.
//!
//! A loss that is proven is a violation, and any other is a warning. In real time only counts can prove one, because
//! a busy machine makes requests slow and causes elections.

mod admin;
pub(crate) mod compaction;
pub(crate) mod growth;
mod hung_disk;
pub(crate) mod idle;
mod service;
#[cfg(test)]
mod tests;

use std::mem::discriminant;

use whitewater_history::analysis::{CheckState, Finding};
use whitewater_history::internal::{Assessment, Heading, MILLISECOND, Problem, times};

use super::observed::Observed;
use crate::recording::cluster_fact::ClusterFact;
use crate::recording::examination::{Examined, Measurement};
use crate::recording::spans::Span;
use crate::recording::vitals::{Sign, Vitals};
use crate::store::run_folder::HISTORY;
use crate::timeline::state::ClusterState;

/// The name of the check.
pub const HEALTH: &str = "health";
/// Compared with the time before the faults, the cluster is as fast and as quiet, keeps its leader, obeys its operator,
/// compacts its logs and holds no more than it did. It is listed only for runs that have recorded vital signs.
const HEADING: Heading =
    Heading::new(HEALTH, "what worked before the faults works as well after them");

/// The anomaly for each sign that can grow.
const ANOMALIES: [(Sign, &str); 6] = [
    (Sign::Descriptors, "descriptor-leak"),
    (Sign::Threads, "thread-leak"),
    (Sign::Memory, "memory-leak"),
    (Sign::Data, "no-compaction"),
    (Sign::Sent, "idle-traffic"),
    (Sign::LogLines, "idle-logging"),
];

/// The vital sign that shows a finding of this check.
pub fn sign_of(anomaly: &str) -> Option<Sign> {
    ANOMALIES.iter().find(|it| it.1 == anomaly).map(|it| it.0)
}

/// Whether an anomaly is one that an examination shows. Its period is that of the examination, and is no outage.
pub fn is_examined(anomaly: &str) -> bool {
    sign_of(anomaly).is_some()
        || ["slow-writes", "needless-elections", "cannot-lead", "change-refused"].contains(&anomaly)
}

fn anomaly_of(sign: Sign) -> &'static str {
    ANOMALIES.iter().find(|it| it.0 == sign).expect("no rule is about another sign").1
}

/// One recorded period of an examination.
#[derive(Debug)]
struct Period {
    line: u32,
    to_ns: u64,
    examined: Examined,
}

/// Something that has become worse.
struct Loss {
    finding: Finding,
    /// A sentence that says why it is not a violation. `None` if it is one.
    doubt: Option<String>,
}

/// What the rules read.
struct Records<'a> {
    observed: &'a Observed,
    series: &'a [Vitals],
    periods: &'a [Period],
}

/// `None` for a run without vital signs.
pub(crate) fn health(observed: &Observed) -> Option<Assessment> {
    let (series, history) = (observed.vitals.as_deref()?, observed.history()?);
    let periods = Vec::from_iter(history.nemesis.iter().filter_map(|(position, event)| {
        let ClusterFact::Examined(examined) = ClusterFact::from_event(event)? else { return None };
        Some(Period { line: history.line(*position) as u32, to_ns: event.time_ns, examined })
    }));
    let records = Records { observed, series, periods: &periods };
    let mut losses =
        Vec::from_iter(periods.chunk_by(is_same_watch).flat_map(|it| records.losses(it)));
    losses.extend(hung_disk::stubborn_leader(observed));
    // A loss is usually still there in the next examination.
    losses.sort_by_key(|it| it.doubt.is_some());
    let mut seen = std::collections::BTreeSet::new();
    losses.retain(|it| seen.insert(it.finding.anomaly.clone()));
    Some(records.outline().with(losses.into_iter().map(Loss::into_problem)))
}

/// Whether two periods follow up on the same suspicion.
fn is_same_watch(one: &Period, next: &Period) -> bool {
    use Measurement::{Repetitions, Transfer};
    let (one, next) = (&one.examined, &next.examined);
    one.round == next.round
        && match (&one.measurement, &next.measurement) {
            (Transfer { node, .. }, Transfer { node: other, .. }) => node == other,
            (Repetitions(_), _) => false,
            (one, next) => discriminant(one) == discriminant(next),
        }
}

impl Records<'_> {
    fn losses(&self, watch: &[Period]) -> Vec<Loss> {
        let last = &watch[watch.len() - 1];
        let found = match &last.examined.measurement {
            Measurement::Idle { .. } => return idle::losses(self, watch),
            Measurement::Speed(speed) => service::slow_writes(self, watch, *speed),
            Measurement::Elections { .. } => service::needless_elections(self, watch),
            Measurement::Transfer { node, .. } => admin::cannot_lead(self, watch, *node),
            Measurement::Change { fault } => admin::change_refused(self, watch, *fault),
            Measurement::Compaction { node, samples_ns } => {
                compaction::no_compaction(self, last, *node, *samples_ns)
            }
            Measurement::Repetitions(repetitions) => growth::leak(self, last, repetitions),
        };
        Vec::from_iter(found)
    }

    /// The result without any loss. It says what was compared.
    fn outline(&self) -> Assessment {
        let later = self.periods.iter().map(|it| &it.examined).filter(|it| it.round > 0);
        let mut rounds = Vec::from_iter(later.clone().map(|it| it.round));
        rounds.dedup();
        if rounds.is_empty() || self.reference().next().is_none() {
            return HEADING.not_exercised(
                "the cluster was not examined both before and after the faults",
                "a run of 30 s or a program, with writes, whose cluster recovers",
            );
        }
        let mut subjects = Vec::new();
        for subject in later.map(|it| subject(&it.measurement)) {
            if !subjects.contains(&subject) {
                subjects.push(subject);
            }
        }
        let (count, subjects) = (times(rounds.len() as u64), subjects.join(", "));
        HEADING.holds(format!("examined {count} after faults: {subjects}"))
    }

    /// The measurements before the faults.
    fn reference(&self) -> impl DoubleEndedIterator<Item = &Measurement> {
        let first = self.periods.iter().filter(|it| it.examined.round == 0);
        first.map(|it| &it.examined.measurement)
    }

    /// Whether every node was running throughout `span`, and `allows` its states.
    fn is_calm_but_for(&self, span: Span, allows: impl Fn(&ClusterState) -> bool) -> bool {
        let mut states = self.observed.timeline().states(span);
        states.all(|it| (it.down | it.booting | it.stopped).is_empty() && allows(it))
    }

    fn is_calm(&self, span: Span) -> bool {
        self.is_calm_but_for(span, |it| it.faults.is_empty() && !it.lacks_voter())
    }

    /// A loss that the machine's load could have caused. `None` if that load was seen.
    fn timed_loss(&self, watch: &[Period], finding: Finding) -> Option<Loss> {
        let (span, last) = (span_of(watch), &watch[watch.len() - 1]);
        if self.observed.timeline().starvation.describe(span).is_some() {
            return None;
        }
        let doubt = "In real time, the machine could be the cause. Run with `--deterministic` to decide that.";
        Some(Loss {
            finding: Finding {
                at_ns: Some(span.0),
                until_ns: Some(span.1),
                evidence: vec![cite(&watch[0]), cite(last)],
                ..finding
            },
            doubt: (!last.examined.is_deterministic).then(|| doubt.into()),
        })
    }
}

fn subject(measurement: &Measurement) -> &'static str {
    match measurement {
        Measurement::Speed(_) => "the latency of writes",
        Measurement::Idle { .. } => "the idle cluster",
        Measurement::Elections { .. } => "elections",
        Measurement::Transfer { .. } => "each voter as leader",
        Measurement::Change { .. } => "a membership change",
        Measurement::Compaction { .. } => "compaction",
        Measurement::Repetitions(_) => "growth in a repeated fault",
    }
}

fn span_of(watch: &[Period]) -> Span {
    (watch[0].examined.from_ns, watch[watch.len() - 1].to_ns)
}

/// The periods at the end of a watch that were all worse than the reference, if they outlasted the time for a recovery.
fn lasting(watch: &[Period], is_worse: impl Fn(&Measurement) -> bool) -> Option<&[Period]> {
    let count = watch.iter().rev().take_while(|it| is_worse(&it.examined.measurement)).count();
    let worse = &watch[watch.len() - count..];
    let (last, span) = (&worse.last()?.examined, span_of(worse));
    (last.round > 0 && span.1.saturating_sub(span.0) >= last.within_ms.saturating_mul(MILLISECOND))
        .then_some(worse)
}

fn cite(period: &Period) -> String {
    let measured = serde_json::to_string(&period.examined.measurement).unwrap_or_default();
    format!("{HISTORY}:{}: {measured}", period.line)
}

impl Loss {
    fn into_problem(self) -> Problem {
        let Loss { mut finding, doubt } = self;
        let state = match doubt {
            None => CheckState::Broken,
            // This is the only state that neither claims that all is well nor changes the verdict.
            Some(doubt) => {
                finding.explanation += &format!(" {doubt}");
                CheckState::NotExercised
            }
        };
        Problem { has_other_cause: true, ..Problem::new(state, finding) }
    }
}
