//! Black-box checks: process exits, liveness, recovery and the final state.
//!
//! These checks need no trace, so they apply to every target. Each reads one of the runner's files
//! and the phases in the history. If its file is missing, the check is not exercised.

#[cfg(test)]
mod advice_tests;
pub(crate) mod availability;
mod differing_keys;
mod ending;
mod final_reads;
mod final_state;
mod hung_stops;
mod interception;
mod leader_changes;
mod liveness;
mod membership;
mod minority;
pub(crate) mod outside;
mod poll_details;
mod processes;
mod recovery;
pub(crate) mod scenario;
pub(crate) mod step_down;
pub mod strength;
pub(crate) mod stuck;
mod term_zero;
mod terms;
#[cfg(test)]
mod transaction_tests;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::OnceLock;

use whitewater_history::event::Event;
use whitewater_history::history::{History, OperationKind, Source};
use whitewater_history::internal::{Assessment, HEADING, Reads, Remedy};
use whitewater_history::txn::Level;

use crate::recording::bounds::LivenessBounds;
use crate::recording::exit::CrashReports;
use crate::recording::fact::Fact;
use crate::recording::fault::FaultRecord;
use crate::recording::node_set::NodeSet;
use crate::recording::observation::{ProcessEvent, StatusPoll};
use crate::recording::stored_fault::StoredFault;
use crate::recording::target::TargetOutline;
use crate::recording::vitals::Vitals;
use crate::run::conformance::{Journals, conformance};
use crate::run::custom::StoredResults;
use crate::run::raft::Nodes;
use crate::run::ranking::KnownFinding;
use crate::store::run_folder::Numbered;
use crate::timeline::{Sources, Timeline};
pub use ending::HOST_LOST;
pub(crate) use ending::{CUT_OFF, Ending, has_found};
use final_reads::FinalReads;
pub use liveness::UNSTABLE_LEADER_CHANGES;
pub(crate) use liveness::required_progress;
pub(crate) use membership::MEMBERSHIP;
pub(crate) use minority::review_quorum;
use poll_details::PollDetails;
pub(crate) use processes::link_consequences;
pub(crate) use strength::RunRequirements;
use strength::required_faults::RequiredFaults;

/// The recorded data of a run. A field is `None` if its file is missing.
#[derive(Debug, Default)]
pub(crate) struct Observed {
    pub(crate) history: Option<Source>,
    /// The name of the history in error messages.
    pub(crate) name: String,
    pub(crate) status: Option<Numbered<StatusPoll>>,
    pub(crate) processes: Option<Numbered<ProcessEvent>>,
    pub(crate) crash_reports: CrashReports,
    pub(crate) vitals: Option<Vec<Vitals>>,
    pub(crate) faults: Vec<FaultRecord>,
    /// The faults that have a line in `faults.jsonl`, with all its fields.
    pub(crate) stored_faults: Vec<StoredFault>,
    /// The calls of the watch and lease workloads.
    pub(crate) coordination: Vec<crate::recording::coordination::Record>,
    /// Whether the plan tests only elections.
    pub(crate) is_without_clients: bool,
    pub(crate) requirements: RunRequirements,
    pub(crate) required_faults: RequiredFaults,
    /// The target's liveness guarantees.
    pub(crate) bounds: Option<LivenessBounds>,
    /// The target's declared properties. `None` for the bundled server.
    pub(crate) target: Option<TargetOutline>,
    /// The isolation level that the target guarantees for transactions.
    pub(crate) consistency: Level,
    /// The results of the checks that only the test that made the run can compute.
    pub(crate) stored: StoredResults,
    pub(crate) journals: Journals,
    /// The violations that the plan marks as known.
    pub(crate) known: Vec<KnownFinding>,
    /// Facts recovered from `run.json`, for old histories that do not contain them. `None` if there
    /// is no `run.json`.
    pub(crate) record: Option<Vec<Fact>>,
    /// Descriptions of recorded data that has since gone missing.
    pub(crate) missing: Vec<String>,
    /// Descriptions of last lines that could not be read. Only a finished run must have none.
    pub(crate) torn: Vec<String>,
    /// The number of nodes that should have written a trace.
    pub(crate) traced: u32,
    /// The node states reconstructed from the traces.
    pub(crate) nodes: Nodes,
    pub(crate) poll_details: PollDetails,
    /// Built from the other fields when it is first needed.
    pub(crate) timeline: OnceLock<Timeline>,
}

impl Observed {
    pub(crate) fn is_empty(&self) -> bool {
        self.history.is_none() && self.status.is_none() && self.processes.is_none()
    }

    pub(crate) fn history(&self) -> Option<&History> {
        self.history.as_ref().map(|source| &source.history)
    }

    /// The cluster over time. It must not be used before the traces have been read.
    pub(crate) fn timeline(&self) -> &Timeline {
        self.timeline.get_or_init(|| {
            let traced = self.nodes.nodes.iter().flat_map(|(id, node)| {
                node.memberships.iter().map(|(at_ns, members)| (*at_ns, *id, members))
            });
            let polls = self.status.iter().flatten().map(|(_, poll)| poll).collect();
            Timeline::new(&Sources {
                polls,
                memberships: traced.collect(),
                ..self.runner_sources()
            })
        })
    }

    /// What the runner knew without asking the nodes.
    pub(crate) fn runner_sources(&self) -> Sources<'_> {
        let nemesis = self.history().into_iter().flat_map(|it| &it.nemesis);
        Sources {
            nemesis: nemesis.map(|(_, event)| event).collect(),
            processes: self.processes.iter().flatten().map(|(_, event)| event).collect(),
            faults: &self.faults,
            silencing: self.stored_faults.iter().filter(|it| it.silenced).map(|it| it.id).collect(),
            ..Sources::default()
        }
    }

    /// The status polls that are reliable evidence of terms and leaders.
    pub(crate) fn reliable_polls(&self) -> Option<Cow<'_, [(u32, StatusPoll)]>> {
        let polls = self.status.as_deref()?;
        Some(match self.target {
            Some(_) => Cow::Owned(terms::settled(polls)),
            None => Cow::Borrowed(polls),
        })
    }

    /// Runs all black-box checks and returns the results in display order.
    pub(crate) fn checks(&self) -> Vec<Assessment> {
        let history = self.history();
        let processes = self.processes.as_deref().map(|events| match interrupted_at_ns(history) {
            Some(at_ns) => Cow::Owned(processes::ended_with_the_run(events, at_ns)),
            None => Cow::Borrowed(events),
        });
        let outside = outside::outside(processes.as_deref(), &self.crash_reports);
        let exits = processes::processes(processes.as_deref(), &self.crash_reports, history);
        let (exits, outside) = interception::reassign(exits, outside, &self.faults);
        let nodes = BTreeSet::from_iter(self.final_nodes().names());
        let final_ns = history.and_then(|history| began_ns(history, "final"));
        let per_key = history.map(|history| history.per_key(final_ns.unwrap_or(u64::MAX)));
        let (per_key, reads) = (per_key.as_deref(), self.final_reads());
        let readers = match reads {
            FinalReads::Current => final_reads::readers(per_key),
            // These reads do not show that a node has caught up, so only the polls can.
            _ => final_state::nodes_if_equal(self.status.as_deref().unwrap_or_default()),
        };
        let catching_up = final_state::CatchingUp::of(self);
        let mut checks = vec![
            self.of_clients(final_reads::durability(per_key, reads)),
            hung_stops::with_hung_stop(outside::excuse(exits, &outside), self),
            self.of_clients(outside::excuse(
                recovery::recovery(history, &self.faults, self.timeline()),
                &outside,
            )),
            liveness::liveness(self),
            differing_keys::with_differing_keys(
                final_state::final_state(self.status.as_deref(), &nodes, &readers, catching_up),
                history,
            ),
            self.of_clients(final_reads::agreement(per_key, &self.expected_readers(), reads)),
            terms::with_restarts(
                terms::terms(
                    self.reliable_polls().as_deref(),
                    (&self.faults, self.timeline()),
                    self.target.as_ref(),
                ),
                processes.as_deref().unwrap_or_default(),
                self.reliable_polls().as_deref().unwrap_or_default(),
            )
            .with_undecided(term_zero::never_loaded(self)),
            outside,
            strength::strength(self),
            strength::failover(self),
            conformance(&self.journals),
        ];
        checks.extend(membership::membership(self));
        checks.extend(step_down::step_down(self));
        checks.extend(scenario::scenario(history));
        checks
    }

    /// The result of a check that needs clients.
    pub(crate) fn of_clients(&self, check: Assessment) -> Assessment {
        if !self.is_without_clients {
            return check;
        }
        let idle =
            HEADING.not_exercised("the run has no clients", "a workload other than `elections`");
        Assessment { name: check.name, title: check.title, ..idle.needing(Remedy::Client) }
    }

    /// What the final reads of this run can show.
    fn final_reads(&self) -> FinalReads {
        let has = |kind| self.history().is_some_and(|history| history.has(kind));
        // A read-only transaction must see every acknowledged write only if both the isolation
        // level and the target guarantee it. Otherwise a missing write is not proof of its loss.
        let is_current = self.consistency.implies(Level::StrongSnapshotIsolation)
            && self.target.as_ref().is_none_or(|it| it.promises.reads == Reads::Linearizable);
        if has(OperationKind::Custom) {
            FinalReads::Custom
        } else if has(OperationKind::Transaction) && !is_current {
            FinalReads::MayBeStale
        } else {
            FinalReads::Current
        }
    }

    /// The nodes that should serve a final read. A permanent learner cannot be made leader for that.
    fn expected_readers(&self) -> BTreeSet<String> {
        BTreeSet::from_iter(
            (self.final_nodes() - self.timeline().state_at(u64::MAX).never_voters).names(),
        )
    }

    /// The nodes that the run should end with.
    fn final_nodes(&self) -> NodeSet {
        self.timeline().state_at(u64::MAX).nodes - self.timeline().left
    }
}

/// When a signal interrupted the run. The fact is only recorded after the servers have exited, so
/// the start of the `end` phase is used if it is earlier.
fn interrupted_at_ns(history: Option<&History>) -> Option<u64> {
    let history = history?;
    let (noted_ns, _) = facts(history).find(|it| matches!(it.1, Fact::Interrupted { .. }))?;
    Some(began_ns(history, "end").map_or(noted_ns, |end_ns| end_ns.min(noted_ns)))
}

/// The facts that the runner recorded, with their times.
fn facts(history: &History) -> impl Iterator<Item = (u64, Fact)> {
    history.nemesis.iter().filter_map(|(_, event)| Some((event.time_ns, Fact::from_event(event)?)))
}

/// The names of the run's phases, with the events that started them.
fn phases(history: &History) -> impl Iterator<Item = (&str, &Event)> {
    let events = history.nemesis.iter().map(|(_, event)| event).filter(|event| event.f == "phase");
    events.filter_map(|event| Some((event.value["name"].as_str()?, event)))
}

/// The start time of a phase.
pub(crate) fn began_ns(history: &History, name: &str) -> Option<u64> {
    phases(history).find(|(known, _)| *known == name).map(|(_, event)| event.time_ns)
}

/// Builders of small histories, faults and process events for tests.
#[cfg(test)]
pub(crate) mod written {
    use std::ops::Range;

    use whitewater_history::event::Event;
    use whitewater_history::history::Source;
    use whitewater_history::internal::MILLISECOND;
    use whitewater_history::internal::written::Events;

    use super::Observed;
    use crate::recording::cluster_fact::{ClusterFact, Cut, Footprint};
    use crate::recording::fault::FaultRecord;
    use crate::recording::node_set::NodeSet;
    use crate::recording::observation::{ProcessChange, ProcessEvent};

    pub(crate) const S: u64 = 1_000_000_000;

    /// A 30 s history of `per_s` reads per second. A read succeeds if `is_served` returns true for
    /// its time in milliseconds.
    pub(crate) fn clients(per_s: u64, is_served: impl Fn(u64) -> bool) -> Source {
        let mut events = Events::default();
        events.phase(0, "warm-up");
        for at_ns in (0..30 * S).step_by((S / per_s) as usize) {
            let is_served = is_served(at_ns / MILLISECOND);
            let what = if is_served { "read null ok" } else { "read null fail" };
            events.operation((at_ns, at_ns + S / per_s / 2), what);
        }
        events.phase(30 * S, "final");
        events.source()
    }

    pub(crate) fn fault(kind: &str, nodes: &[u64], from_s: u64, to_s: Option<u64>) -> FaultRecord {
        FaultRecord {
            id: 1,
            kind: kind.into(),
            name: kind.into(),
            nodes: nodes.iter().map(|node| format!("n{node}")).collect(),
            started_at_ns: Some(from_s * S),
            effective_at_ns: Some(from_s * S),
            healed_at_ns: to_s.map(|to_s| to_s * S),
            effective: true,
            ..FaultRecord::default()
        }
    }

    /// Adds a fact to a run's history.
    pub(crate) fn add_fact(observed: &mut Observed, second: u64, fact: &ClusterFact) {
        let nemesis = &mut observed.history.as_mut().unwrap().history.nemesis;
        nemesis.push((0, Event { time_ns: second * S, ..fact.event() }));
    }

    /// Adds a fault as the runner records it.
    pub(crate) fn add_fault(observed: &mut Observed, seconds: Range<u64>, footprint: Footprint) {
        let id = observed.faults.len() as u32 + 1;
        observed
            .faults
            .push(FaultRecord { id, ..fault("custom", &[], seconds.start, Some(seconds.end)) });
        add_fact(observed, seconds.start, &ClusterFact::Footprint { fault: id, footprint });
        let (from_ns, to_ns) = (seconds.start * S, seconds.end * S);
        add_fact(observed, seconds.end, &ClusterFact::InForce { fault: id, from_ns, to_ns });
    }

    /// A partition of five nodes into these and the others.
    pub(crate) fn cut_off(nodes: &[u64]) -> Footprint {
        let inside: NodeSet = nodes.iter().copied().collect();
        let outside = (1..=5_u64).collect::<NodeSet>() - inside;
        let cuts = vec![Cut { from: inside, to: outside }, Cut { from: outside, to: inside }];
        Footprint { cuts, ..Footprint::default() }
    }

    pub(crate) fn process(node: u64, at_ms: u64, change: ProcessChange) -> (u32, ProcessEvent) {
        let (node, time_ns) = (format!("n{node}"), at_ms * MILLISECOND);
        (1, ProcessEvent { node, time_ns, pid: 1, change })
    }

    /// Five nodes that are ready from the start.
    pub(crate) fn five() -> Vec<(u32, ProcessEvent)> {
        (1..=5).map(|node| process(node, 0, ProcessChange::Ready)).collect()
    }
}
