//! The specific faults that a pass requires, such as a partition of the leader that lasted until
//! another leader had acknowledged a write.

use serde::{Deserialize, Serialize};
use whitewater_history::history::{Function, Outcome};
use whitewater_history::internal::seconds;

use crate::recording::fault::FaultRecord;
use crate::recording::spans::Span;
use crate::recording::stored_fault::StoredFault;
use crate::run::observed::Observed;

/// A fault that must have had an effect at least once. Plans list these in `requirements.faults`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RequiredFault {
    /// The fault's name in plans, such as `pause-leader`.
    pub fault: String,
    /// Whether a node that the fault did not affect must have acknowledged a write during it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub failover: bool,
}

impl RequiredFault {
    /// Requires this fault, with or without a failover.
    pub fn new(fault: &str, failover: bool) -> Self {
        Self { fault: fault.to_owned(), failover }
    }
}

/// The part of a plan that says which faults are required, and which planned faults qualify.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct RequiredFaults {
    requirements: Option<Listed>,
    faults: Vec<Planned>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
struct Listed {
    faults: Vec<RequiredFault>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
struct Planned {
    id: u32,
    fault: String,
}

/// Describes each required fault that the run lacks. If only its failover is missing, also returns when it was active.
pub(crate) fn shortfalls(
    plan: &RequiredFaults,
    faults: &[StoredFault],
    observed: &Observed,
) -> Vec<(String, Option<Span>)> {
    let shortfall = |required: &RequiredFault| {
        let is_it = |record: &&StoredFault| {
            let is_planned_so =
                |it: &Planned| it.id == record.planned_id() && it.fault == required.fault;
            record.effective && plan.faults.iter().any(is_planned_so)
        };
        let own: Vec<&FaultRecord> = faults.iter().filter(is_it).map(|it| &it.record).collect();
        let Some(first) = own.first() else {
            return Some((
                format!(
                    "The required fault `{}` never had an effect. Look at the fault table in the \
                 report for the reason.",
                    required.fault
                ),
                None,
            ));
        };
        let is_met = |it: &&FaultRecord| has_failed_over(it, observed);
        let (lack, place) = match observed.is_without_clients {
            true => ("No other node reported being leader", "nodes' logs"),
            false => ("No other leader acknowledged a write", "client errors in the report"),
        };
        let ended = |it: &FaultRecord| in_effect(it, observed).filter(|it| it.1 < u64::MAX);
        let lasted = |it: &&FaultRecord| ended(it).map(|it| it.1.saturating_sub(it.0));
        (required.failover && !own.iter().any(is_met)).then(|| {
            let text = format!(
                "{lack} during the fault `{}`, which lasted up to {}. Look at the {place}.",
                first.name,
                seconds(own.iter().filter_map(lasted).max().unwrap_or(0)),
            );
            (text, ended(first))
        })
    };
    plan.requirements.iter().flat_map(|it| &it.faults).filter_map(shortfall).collect()
}

/// The time from a fault's first effect to its end.
fn in_effect(fault: &FaultRecord, observed: &Observed) -> Option<Span> {
    Some((fault.effective_at_ns?, observed.timeline().fault_span(fault.id)?.1))
}

/// Whether a node that the fault did not affect acknowledged a write that began and ended during it.
/// Without clients, that node must have reported being leader.
fn has_failed_over(fault: &FaultRecord, observed: &Observed) -> bool {
    let Some((from_ns, to_ns)) = in_effect(fault, observed) else { return false };
    let is_elsewhere = |node: &str| fault.nodes.iter().all(|affected| affected != node);
    if observed.is_without_clients {
        return observed.status.iter().flatten().any(|(_, poll)| {
            poll.role == "leader"
                && (from_ns..=to_ns).contains(&poll.time_ns)
                && is_elsewhere(&poll.node)
        });
    }
    let Some(history) = observed.history() else { return false };
    history.invoked_during((from_ns, to_ns)).iter().any(|operation| {
        operation.outcome == Outcome::Ok
            && operation.function != Function::Read
            && operation.completed_at_ns <= to_ns
            && history.node(operation).is_some_and(is_elsewhere)
    })
}

#[cfg(test)]
mod tests {
    use whitewater_history::event::{Event, EventType, Process};
    use whitewater_history::internal::written::Events;

    use super::*;
    use crate::run::observed::written::{S, fault};

    /// The shortfalls of a run with a pause of n1 from second 2 to second 4, and one operation.
    fn checked(f: &str, node: &str, (from_s, to_s): (u64, u64), is_effective: bool) -> Vec<String> {
        let plan = r#"{"faults": [{"id": 1, "fault": "pause-leader"}],
            "requirements": {"faults": [{"fault": "pause-leader", "failover": true}]}}"#;
        let mut events = Events::default();
        events.operation((from_s * S, to_s * S + 1), &format!("{f} 1 ok {node}"));
        let pause = FaultRecord { effective: is_effective, ..fault("pause", &[1], 2, Some(4)) };
        shortfalls(
            &serde_json::from_str(plan).unwrap(),
            &[pause.clone().into()],
            &Observed {
                history: Some(events.source()),
                faults: vec![pause],
                ..Observed::default()
            },
        )
        .into_iter()
        .map(|it| it.0)
        .collect()
    }

    #[test]
    fn a_write_after_the_final_healing_is_no_failover_of_a_fault_whose_own_healing_failed() {
        let with_write_at = |second: u64| {
            let mut events = Events::default();
            events.phase(6 * S, "recovery");
            events.operation((second * S, second * S + 1), "write 1 ok n2");
            let mut source = events.source();
            let heal = Event::new(
                Process::Nemesis,
                EventType::Info,
                "heal",
                serde_json::json!({ "fault": 1 }),
            );
            source.history.nemesis.push((0, Event { time_ns: 4 * S, ..heal }));
            let faults = vec![fault("partition", &[1], 2, None)];
            let observed = Observed { history: Some(source), faults, ..Observed::default() };
            has_failed_over(&observed.faults[0], &observed)
        };
        assert_eq!([5, 7].map(with_write_at), [true, false]);
    }

    #[test]
    fn only_a_new_write_through_another_node_proves_a_failover() {
        assert_eq!(checked("write", "n2", (3, 3), true), [""; 0]);
        for (f, node, span) in [
            ("read", "n2", (3, 3)),
            ("write", "n1", (3, 3)),
            ("write", "n2", (1, 3)),
            ("write", "n2", (3, 5)),
        ] {
            let found = checked(f, node, span, true).concat();
            assert!(
                found.starts_with("No other leader acknowledged a write"),
                "{f} {node} {span:?}"
            );
        }
        assert!(checked("write", "n2", (3, 3), false).concat().contains("never had an effect"));
    }
}
