//! Inserts a bug at a random place into recordings of the correct server under each fault. The
//! checks must find it, unless a simple oracle agrees that Raft allows it there.
//!
//! The traces are left out, so the checks have only what any server gives. The oracle uses only the
//! fault's record and the polls, and none of the facts from which the timeline is built.

use std::ops::Range;

use whitewater_checker::internal::MILLISECOND;
use whitewater_checker::recording::bounds::LivenessBounds;
use whitewater_checker::recording::fault::{FaultRecord, Scope};
use whitewater_checker::recording::observation::StatusPoll;
use whitewater_checker::{Options, Recorded, check_recorded};
use whitewater_history::analysis::CheckState;
use whitewater_history::event::{Event, EventType, Process};
use whitewater_schedule::nemesis::{FAMILIES, Requirement, Statement};
use whitewater_schedule::plan::Plan;

use crate::Batch;
use crate::record::Recording;
use crate::rng::SimRng;
use crate::simulate;

const BOUND_MS: u64 = 2_500;
const OUTAGE_NS: u64 = 3_000 * MILLISECOND;
const USURPED_NS: u64 = 500 * MILLISECOND;
const PLACES: u32 = 3;

struct Run {
    recording: Recording,
    fault: FaultRecord,
    slug: &'static str,
    nodes: usize,
}

/// What the oracle says about a bug at some place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Oracle {
    Forbidden,
    Allowed,
    /// It takes more than this oracle to decide.
    Unsure,
}

impl Run {
    /// `None` if the fault had no effect by itself.
    fn new(slug: &'static str, seed: u64, nodes: u32) -> Option<Run> {
        let mut batch = Batch::for_tests(None, "register", 20_000);
        (batch.nodes, batch.is_calm) = (Some(nodes), true);
        let fault = Statement {
            id: 1,
            fault: slug.into(),
            at_ms: 500,
            duration_ms: 5_000,
            pick: seed,
            ..Statement::default()
        };
        let mut plan =
            Plan { time_ms: 7_000, requirements: Default::default(), ..batch.plan(seed).unwrap() };
        plan.workload.rate = 20;
        plan.set_timed_faults(vec![fault]);
        let recording = simulate(&plan, None).recording;
        let fault = recording.faults.first().filter(|it| it.effective)?.record.clone();
        Some(Run { recording, fault, slug, nodes: nodes as usize })
    }

    /// The state of one check, for this history and these polls.
    fn state(&self, check: &str, history: &[Event], status: &[StatusPoll]) -> CheckState {
        let bound_ms = Some(BOUND_MS);
        let recorded = Recorded {
            history,
            status,
            processes: &self.recording.processes,
            faults: std::slice::from_ref(&self.fault),
            promises: Some(LivenessBounds {
                leader_within_ms: bound_ms,
                service_within_ms: bound_ms,
                ..LivenessBounds::default()
            }),
            ..Recorded::default()
        };
        let analysis =
            check_recorded(&recorded, &Options { threads: 1, ..Options::default() }).unwrap();
        analysis.checks.iter().find(|it| it.name == check).unwrap().state
    }

    /// A random period of this length, from shortly before the fault until shortly after it.
    fn place(&self, length_ns: u64, rng: &mut SimRng) -> Range<u64> {
        let from_ns = self.fault.started_at_ns.unwrap() - 400 * MILLISECOND
            + rng.below(6_800 * MILLISECOND - length_ns);
        from_ns..from_ns + length_ns
    }

    fn is_inside_fault(&self, place: &Range<u64>) -> bool {
        let from_ns = self.fault.effective_at_ns.unwrap() + 200 * MILLISECOND;
        from_ns < place.start && place.end < self.fault.started_at_ns.unwrap() + 4_800 * MILLISECOND
    }

    fn has_lost_majority(&self) -> bool {
        matches!(self.fault.scope(), Scope::ProcessDown | Scope::ProcessPaused)
            && 2 * self.fault.nodes.len() >= self.nodes
    }

    /// Whether Raft allows a cluster to serve nothing during `place`.
    fn allows_outage(&self, place: &Range<u64>) -> Oracle {
        let is_spared = |it: &StatusPoll| !self.fault.nodes.contains(&it.node);
        let near = place.start.saturating_sub(200 * MILLISECOND)..place.end + 200 * MILLISECOND;
        let polls =
            Vec::from_iter(self.recording.status.iter().filter(|it| near.contains(&it.time_ns)));
        let leader = polls.iter().rfind(|it| it.role == "leader");
        let leads_throughout = leader.filter(|last| {
            let mut own = polls.iter().filter(|it| it.node == last.node);
            own.all(|it| it.role == "leader" && it.term == last.term)
        });
        let is_absent = match self.fault.scope() {
            Scope::ProcessDown | Scope::ProcessPaused | Scope::Leadership => true,
            // The other fault also makes a node's membership uncertain.
            Scope::Members => self.slug != "membership-cut-off-leader",
            _ => self.slug.contains("isolate"),
        };
        match 2 * self.fault.nodes.len() < self.nodes {
            true if is_absent => Oracle::Forbidden,
            _ if self.slug == "membership-cut-off-leader" => Oracle::Unsure,
            true if leads_throughout.is_some_and(|it| is_spared(it)) => Oracle::Forbidden,
            _ if !self.is_inside_fault(place) => Oracle::Unsure,
            _ if self.has_lost_majority() => Oracle::Allowed,
            // A slow leader may hold back everyone.
            _ if leads_throughout.is_some_and(|it| !is_spared(it))
                && self.fault.scope() != Scope::LinksCut =>
            {
                Oracle::Allowed
            }
            _ => Oracle::Unsure,
        }
    }

    fn with_outage(&self, place: &Range<u64>) -> CheckState {
        let mut history = self.recording.history.clone();
        let is_reply = |it: &&mut Event| {
            it.process != Process::Nemesis && matches!(it.kind, EventType::Ok | EventType::Fail)
        };
        for event in history.iter_mut().filter(is_reply).filter(|it| place.contains(&it.time_ns)) {
            (event.kind, event.saw, event.error) =
                (EventType::Fail, None, Some("unavailable".into()));
        }
        self.state("liveness", &history, &self.recording.status)
    }

    /// Whether Raft allows a node to win an election that it begins during `place`.
    fn allows_election(&self, node: &String, place: &Range<u64>) -> Oracle {
        let is_hit = self.fault.nodes.contains(node);
        let is_cut_off = self.fault.scope() == Scope::LinksCut
            && is_hit
            && 2 * self.fault.nodes.len() < self.nodes;
        match self.fault.scope() {
            _ if !self.is_inside_fault(place) => Oracle::Unsure,
            _ if is_cut_off && !self.slug.contains("between") => Oracle::Forbidden,
            _ if self.has_lost_majority() && !is_hit => Oracle::Forbidden,
            _ if !is_hit
                && 2 * self.fault.nodes.len() < self.nodes
                && self.slug != "membership-cut-off-leader" =>
            {
                Oracle::Allowed
            }
            Scope::LinksDegraded | Scope::Clock => Oracle::Allowed,
            _ => Oracle::Unsure,
        }
    }

    /// The node steps down at the start of `place`, and leads a new term in its second half.
    fn with_election(&self, node: &String, place: &Range<u64>) -> CheckState {
        let mut status = self.recording.status.clone();
        for poll in status.iter_mut().filter(|it| it.node == *node && place.contains(&it.time_ns)) {
            match poll.time_ns < place.start.midpoint(place.end) {
                true => poll.role = "follower".into(),
                false => (poll.role, poll.term) = ("leader".into(), 1_000),
            }
        }
        self.state("election-quorum", &self.recording.history, &status)
    }

    /// A node that does not lead at the end repeats one status from this time on.
    fn with_stuck_member(&self, from_ns: u64, rng: &mut SimRng) -> CheckState {
        let mut status = self.recording.status.clone();
        let followers =
            Vec::from_iter(status.iter().filter(|it| it.is_final && it.role != "leader"));
        let node = followers[rng.below(followers.len() as u64) as usize].node.clone();
        let last =
            status.iter().rfind(|it| it.node == node && it.time_ns <= from_ns).unwrap().clone();
        for poll in status.iter_mut().filter(|it| it.node == node && it.time_ns > from_ns) {
            *poll = StatusPoll {
                time_ns: poll.time_ns,
                is_final: poll.is_final,
                role: "follower".into(),
                ..last.clone()
            };
        }
        self.state("liveness", &self.recording.history, &status)
    }
}

#[test]
fn an_inserted_bug_is_no_pass_unless_raft_allows_it_there() {
    let families = FAMILIES
        .iter()
        .filter(|it| it.needs != Requirement::OtherBuild && it.scope != Scope::Other);
    let mut decided = std::collections::BTreeMap::<String, u32>::new();
    // No server can distinguish a truncated log from a short one.
    let faults = families.flat_map(|it| it.faults).filter(|it| it.slug != "corruption-cut-random");
    // The bundled server does not claim to survive the loss of a disk.
    let faults = faults.filter(|it| !it.slug.starts_with("erase"));
    for (seed, fault) in (1..).zip(faults) {
        let nodes = fault.nodes_min().max(3 + seed as u32 % 3);
        let Some(run) = Run::new(fault.slug, seed, nodes) else { continue };
        let rng = &mut SimRng::new(seed, 0);
        let mut compare = |bug: &str, oracle: Oracle, state: &dyn Fn() -> CheckState| {
            let is_right = match oracle {
                Oracle::Forbidden => state() == CheckState::Broken,
                Oracle::Allowed => state() < CheckState::Undecided,
                Oracle::Unsure => true,
            };
            assert!(
                is_right,
                "{bug}, {} on {nodes} nodes, seed {seed}: {oracle:?}, but {:?}",
                fault.slug,
                state()
            );
            *decided.entry(format!("{bug} {oracle:?}")).or_default() += 1;
        };
        let (history, status) = (&run.recording.history, &run.recording.status);
        compare("nothing", Oracle::Allowed, &|| run.state("liveness", history, status));
        for _ in 0..PLACES {
            let place = run.place(OUTAGE_NS, rng);
            compare("outage", run.allows_outage(&place), &|| run.with_outage(&place));
            let (node, place) =
                (format!("n{}", 1 + rng.below(nodes.into())), run.place(USURPED_NS, rng));
            compare("election", run.allows_election(&node, &place), &|| {
                run.with_election(&node, &place)
            });
        }
        let from_ns = run
            .place(OUTAGE_NS, rng)
            .start
            .min(run.fault.started_at_ns.unwrap() + 2_000 * MILLISECOND);
        assert!(
            run.with_stuck_member(from_ns, rng) >= CheckState::Undecided,
            "{}, seed {seed}",
            fault.slug
        );
    }
    for kind in ["outage Forbidden", "outage Allowed", "election Forbidden", "election Allowed"] {
        assert!(decided.get(kind) >= Some(&5), "{decided:?}");
    }
}
