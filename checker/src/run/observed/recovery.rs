//! The `recovery` check: the cluster serves again within a deadline after the last fault is healed.
//!
//! The history records when the faults were healed and the deadline. The check holds if an
//! operation invoked after the heal succeeds in time. If clients attempt writes, a write must
//! succeed, because a leader that cannot commit may still serve reads. A recording that ends before
//! the deadline proves nothing, and neither does a delay caused by a host stall. A cluster that has
//! recovered may still have keys that cannot be written: see [`stuck`].

use whitewater_history::analysis::{CheckState, Finding};
use whitewater_history::history::{History, Operation, Outcome};
use whitewater_history::internal::{Assessment, Heading, MILLISECOND, Problem, Setting};

use super::liveness::OUTAGE_OPERATIONS_MIN;
use super::stuck::{stuck, writes};
use super::{began_ns, phases};
use crate::recording::cluster_fact::ClusterFact;
use crate::recording::fault::FaultRecord;
use crate::recording::starvation::{Starvation, unproven};
use crate::store::run_folder::HISTORY;
use crate::timeline::Timeline;

/// After the last fault, the cluster serves reads and writes again in time. It also forms after faults in its first
/// start.
const HEADING: Heading = Heading::new("recovery", "recovers in time after the last fault");
const SHRINKING: &str = "A change from two voters to one may have been interrupted. That can stop a correct \
    cluster, unless the removed node keeps campaigning (Raft thesis, section 4.2.2).";

/// Checks the time after the faults. A run without faults does not exercise this check.
pub(crate) fn recovery(
    history: Option<&History>,
    faults: &[FaultRecord],
    timeline: &Timeline,
) -> Assessment {
    if let Some(finding) = history.and_then(|it| never_formed(it, faults)) {
        let summary = "the cluster did not form".to_owned();
        let span = finding.at_ns.zip(finding.until_ns).unwrap_or_default();
        return match Starvation::from_history(history).excuse(span, (span.1 - span.0) / 2) {
            None => HEADING.result(CheckState::Broken, summary, vec![finding]),
            Some(text) => {
                HEADING.result(CheckState::Undecided, summary, vec![unproven(finding, &text)])
            }
        };
    }
    let check = served_again(history, faults, timeline);
    if check.state == CheckState::Holds && !faults.iter().any(FaultRecord::was_injected) {
        return HEADING
            .not_exercised("no fault was injected", "a run with faults")
            .advising([Setting::Faults.give()]);
    }
    check
}

/// The finding for a cluster that the faults of its first start have kept from serving.
fn never_formed(history: &History, faults: &[FaultRecord]) -> Option<Finding> {
    let trouble =
        history.nemesis.iter().find_map(|(_, it)| match ClusterFact::from_event(it)? {
            ClusterFact::NeverFormed { trouble } => Some(trouble),
            _ => None,
        })?;
    let end_ns = began_ns(history, "end")?;
    let healed_ns = faults.iter().filter_map(|it| it.healed_at_ns.or(it.started_at_ns)).max()?;
    let explanation = format!(
        "After the faults of its first start, {trouble}. A second cluster with the same settings and without faults served its \
         clients. The target claims to survive `first-start`."
    );
    let headline = "The cluster did not form after faults in its first start.";
    Some(Finding {
        at_ns: Some(healed_ns.min(end_ns)),
        until_ns: Some(end_ns),
        ..Finding::new("never-formed", headline, explanation)
    })
}

fn served_again(
    history: Option<&History>,
    faults: &[FaultRecord],
    timeline: &Timeline,
) -> Assessment {
    let Some(history) = history else {
        let exercise = "whitewater run, which records the client history";
        return HEADING.not_exercised(&format!("no {HISTORY}"), exercise);
    };
    let Some((_, phase)) = phases(history).find(|(name, _)| *name == "recovery") else {
        let exercise = "a run that is not interrupted before its recovery phase";
        return HEADING.not_exercised("the run has no recovery phase", exercise);
    };
    let Some(deadline_ms) = phase.value["deadline_ms"].as_u64() else {
        let why = "the recovery phase has no deadline";
        return HEADING.not_exercised(why, "whitewater run, which sets a deadline");
    };
    let allowed_ns = deadline_ms.saturating_mul(MILLISECOND);
    let began_ns = phase.time_ns;
    let until_ns = began_ns.saturating_add(allowed_ns);
    let (proofs, noun) = proofs(history, (began_ns, until_ns));
    let first = proofs
        .iter()
        .filter(|operation| operation.invoked_at_ns >= began_ns)
        .map(|operation| operation.completed_at_ns - began_ns)
        .min();
    let stuck_keys = || {
        let healed = faults.iter().map(|fault| fault.healed_at_ns.unwrap_or(began_ns)).max();
        let healed_ns = healed.map_or(began_ns, |at_ns| at_ns.min(began_ns));
        let found = first.and_then(|_| stuck(&history.per_key(u64::MAX), healed_ns));
        found.map(|(state, finding)| {
            Problem::new(state, finding)
                .advising((state == CheckState::Undecided).then(|| Setting::Time.raise()))
        })
    };
    if let Some(after_ns) = first
        && after_ns <= allowed_ns
    {
        let summary =
            format!("first success {} after the heal, {} allowed", ms(after_ns), ms(allowed_ns));
        return HEADING.holds(summary).with(stuck_keys());
    }
    let recorded_ns = last_ns(history).saturating_sub(began_ns);
    if recorded_ns < allowed_ns {
        let why = format!("the recording ends {} after the last heal", ms(recorded_ns));
        let exercise = "a run that is not interrupted during its recovery phase";
        return HEADING.not_exercised(&why, exercise);
    }
    let finding = not_served((&proofs, noun), began_ns, (allowed_ns, recorded_ns), first);
    let summary = format!("{} allowed", ms(allowed_ns));
    let away = (began_ns, began_ns + first.unwrap_or(recorded_ns));
    let (state, finding) = match Starvation::from_history(Some(history)).excuse(away, allowed_ns) {
        None if timeline.state_at(began_ns).may_have_stopped_for_good() => {
            let explanation = format!("{} {SHRINKING}", finding.explanation);
            (CheckState::Undecided, Finding { explanation, ..finding })
        }
        None => (CheckState::Broken, finding),
        Some(text) => (CheckState::Undecided, unproven(finding, &text)),
    };
    HEADING.result(state, summary, vec![finding]).with(stuck_keys())
}

/// The successful operations that count as a recovery, and a noun for them. Only writes count if
/// clients attempted enough of them in `span`.
fn proofs(history: &History, span: (u64, u64)) -> (Vec<&Operation>, &'static str) {
    let has_succeeded = |it: &&Operation| it.is_answered();
    let operations = || history.operations.iter();
    // A cas mismatch changes nothing, and a node may answer it without a majority.
    let attempts = writes(history.invoked_during(span).iter());
    match attempts.filter(|it| it.outcome != Outcome::Rejected).count() >= OUTAGE_OPERATIONS_MIN {
        true => (writes(operations()).filter(|it| it.outcome == Outcome::Ok).collect(), "write"),
        false => (operations().filter(has_succeeded).collect(), "operation"),
    }
}

/// The finding for a missed deadline. It spans from the last success to the next one, or to the end
/// of the recording.
fn not_served(
    (proofs, noun): (&[&Operation], &str),
    healed_ns: u64,
    (allowed_ns, recorded_ns): (u64, u64),
    first: Option<u64>,
) -> Finding {
    let found = match first {
        Some(after_ns) => format!("The first successful {noun} completed after {}.", ms(after_ns)),
        None => format!("No {noun} succeeded in the {} that were recorded.", ms(recorded_ns)),
    };
    let ended_ns = proofs
        .iter()
        .map(|operation| operation.completed_at_ns)
        .filter(|at_ns| *at_ns < healed_ns + first.unwrap_or(u64::MAX - healed_ns))
        .max();
    let ended = match ended_ns {
        None => "None had succeeded before.".to_owned(),
        Some(at_ns) if at_ns <= healed_ns => {
            format!(
                "The previous one succeeded {} before the faults were healed.",
                ms(healed_ns - at_ns)
            )
        }
        Some(at_ns) => format!(
            "The previous one was invoked during the faults and succeeded {} after they were \
             healed.",
            ms(at_ns - healed_ns)
        ),
    };
    let explanation = format!(
        "After all faults were healed, the cluster had {} to recover. {found} {ended}",
        ms(allowed_ns)
    );
    let headline = "The cluster did not recover in time after the last fault was healed.";
    Finding {
        at_ns: Some(ended_ns.unwrap_or(healed_ns)),
        until_ns: Some(healed_ns.saturating_add(first.unwrap_or(recorded_ns))),
        ..Finding::new("no-recovery", headline, explanation)
    }
}

/// The time of the last nemesis event or invocation.
fn last_ns(history: &History) -> u64 {
    let nemesis = history.nemesis.iter().map(|(_, event)| event.time_ns);
    let begun = history.operations.iter().map(|operation| operation.invoked_at_ns);
    nemesis.chain(begun).max().unwrap_or(0)
}

fn ms(nanoseconds: u64) -> String {
    match nanoseconds as f64 / 1e6 {
        ms if ms < 1000.0 => format!("{ms:.0} ms"),
        ms => format!("{:.1} s", ms / 1e3),
    }
}

#[cfg(test)]
mod tests {
    use whitewater_history::event::Event;
    use whitewater_history::internal::written::Events;

    use super::*;
    use crate::recording::cluster_fact::Footprint;
    use crate::recording::fact::{Fact, StallSymptom};
    use crate::recording::node_set::NodeSet;
    use crate::recording::observation::{ProcessChange, ProcessEvent};
    use crate::timeline::Sources;

    /// Checks a recovery phase from `began_ms` to `end_ms`, with a deadline of 10 s and one read.
    fn check(began_ms: u64, read_ms: (u64, u64), outcome: &str, end_ms: u64) -> Assessment {
        check_held(began_ms, read_ms, outcome, end_ms, None)
    }

    /// Like `check`, with a host stall of one second that ends at `held_ms`.
    fn check_held(
        began_ms: u64,
        read_ms: (u64, u64),
        outcome: &str,
        end_ms: u64,
        held_ms: Option<u64>,
    ) -> Assessment {
        let mut events = Events::default();
        events.phase(began_ms * MILLISECOND, "recovery");
        events.phase(end_ms * MILLISECOND, "end");
        let read_ns = (read_ms.0 * MILLISECOND, read_ms.1 * MILLISECOND);
        events.operation(read_ns, &format!("read null {outcome}"));
        events.0.extend(held_ms.map(|at_ms| {
            let starved = Fact::Starved { for_ms: 1_000, sign: StallSymptom::CpuPressure }.event();
            Event { time_ns: at_ms * MILLISECOND, ..starved }
        }));
        served_again(Some(&events.source().history), &[], &Timeline::new(&Sources::default()))
    }

    #[test]
    fn an_outage_is_reported_from_the_last_success() {
        let late = check(1_000, (12_000, 12_500), "ok", 20_000);
        let finding = &late.findings[0];
        assert_eq!(finding.at_ns, Some(1_000_000_000), "nothing had succeeded before");
        assert_eq!(finding.until_ns, Some(12_500_000_000));
        assert!(finding.explanation.ends_with("None had succeeded before."), "{finding:?}");
        // The read succeeds during the faults, and nothing succeeds afterwards.
        let never = check(1_000, (200, 700), "ok", 20_000);
        let finding = &never.findings[0];
        assert_eq!((finding.at_ns, finding.until_ns), (Some(700_000_000), Some(20_000_000_000)));
        let text = "The previous one succeeded 300 ms before the faults were healed.";
        assert!(finding.explanation.ends_with(text), "{finding:?}");
    }

    #[test]
    fn a_success_in_time_is_a_recovery() {
        let check = check(1_000, (1_500, 1_700), "ok", 20_000);
        assert_eq!(check.state, CheckState::Holds);
        assert_eq!(check.summary, "first success 700 ms after the heal, 10.0 s allowed");
    }

    #[test]
    fn a_late_or_missing_success_is_a_violation() {
        let late = check(1_000, (1_500, 13_500), "ok", 20_000);
        assert_eq!(late.state, CheckState::Broken);
        assert!(late.findings[0].explanation.contains("completed after 12.5 s"), "{late:?}");
        let never = check(1_000, (1_500, 1_700), "info", 20_000);
        assert_eq!(never.findings[0].anomaly, "no-recovery");
        assert!(never.findings[0].explanation.contains("in the 19.0 s that were recorded"));
    }

    #[test]
    fn a_recovery_delayed_by_a_host_stall_is_undecided() {
        let late = |held_ms| check_held(1_000, (1_500, 11_500), "ok", 20_000, held_ms);
        assert_eq!(late(None).state, CheckState::Broken, "10.5 s, and 10 s are allowed");
        let held = late(Some(6_000));
        assert_eq!(held.state, CheckState::Undecided, "{held:?}");
        let text =
            "The host machine stalled the run for 1.0 s at 4.0 s, so this is not a violation.";
        assert!(held.findings[0].explanation.contains(text), "{held:?}");
        let later = check_held(1_000, (1_500, 13_500), "ok", 20_000, Some(6_000));
        assert_eq!(later.state, CheckState::Broken, "11.8 s count");
        assert_eq!(late(Some(16_000)).state, CheckState::Broken, "the stall came later");
    }

    /// All reads succeed, but no write does.
    #[test]
    fn a_cluster_that_only_answers_reads_has_not_recovered() {
        let mut events = Events::default();
        events.phase(MILLISECOND, "recovery");
        for step in 1..=40_u64 {
            let at_ns = 500 * MILLISECOND * step;
            let noun = if step % 2 == 0 { "read 0 ok" } else { "write 1 info" };
            events.operation((at_ns, at_ns + 90 * MILLISECOND), noun);
        }
        let check =
            served_again(Some(&events.source().history), &[], &Timeline::new(&Sources::default()));
        assert_eq!(check.state, CheckState::Broken, "{check:?}");
        assert!(check.findings[0].explanation.contains("No write succeeded in the"), "{check:?}");
    }

    #[test]
    fn an_outage_after_two_voters_were_to_become_one_is_undecided() {
        let state = |nodes: u32| {
            let mut events = Events::default();
            events.phase(MILLISECOND, "recovery");
            events.phase(20_000 * MILLISECOND, "end");
            let footprint = Footprint { changing: NodeSet::of(1_u32), ..Footprint::default() };
            let footprint = ClusterFact::Footprint { fault: 0, footprint }.event();
            let ready = |node| ProcessEvent {
                node: format!("n{node}"),
                time_ns: 0,
                pid: 1,
                change: ProcessChange::Ready,
            };
            let ready = Vec::from_iter((1..=nodes).map(ready));
            let timeline = Timeline::new(&Sources {
                nemesis: vec![&footprint],
                processes: ready.iter().collect(),
                faults: &[FaultRecord { started_at_ns: Some(0), ..FaultRecord::default() }],
                ..Sources::default()
            });
            served_again(Some(&events.source().history), &[], &timeline).state
        };
        assert_eq!([2, 3].map(state), [CheckState::Undecided, CheckState::Broken]);
    }

    #[test]
    fn operations_before_the_heal_and_short_recordings_prove_nothing() {
        assert_eq!(check(1_000, (900, 1_100), "ok", 20_000).state, CheckState::Broken);
        let short = check(1_000, (1_500, 1_700), "info", 3_000);
        assert_eq!((short.state, short.findings.len()), (CheckState::NotExercised, 0));
        assert_eq!(short.summary, "the recording ends 2.0 s after the last heal");
        assert_eq!(
            served_again(None, &[], &Timeline::new(&Sources::default())).summary,
            "no history.jsonl"
        );
    }
}
