//! Checks Raft's invariants against the events of the nodes.
//!
//! The checks share one pass over the events of all nodes. Each check sees every line together with
//! the state of the nodes before that line ([`node::Nodes`]), and keeps any further state itself.
//!
//! The bundled server's lines are *exact*: each states a fact that is already durable, is written
//! before any other node can learn of it, and has a precise time. Other servers give fewer events
//! with weaker guarantees ([`partial`]), and each check applies only the rules that hold under
//! them. Missing lines can hide a violation, but must never cause a false one.

mod assertions;
mod election;
mod finding;
mod groups;
mod log_terms;
mod needs;
mod node;
mod partial;
mod replication;
mod service;
mod status;
mod trace;

use std::collections::BTreeSet;

use whitewater_history::CheckError;
use whitewater_history::analysis::{CheckState, Finding};
use whitewater_history::internal::{Advice, Assessment, Heading, Remedy, grouped};
use whitewater_raft::NodeId;

use crate::recording::bounds::LivenessBounds;
use crate::recording::observation::StatusPoll;
use crate::recording::raft_event::problem::{EvidenceLimit, SourceProblem};
use crate::recording::raft_event::{Assertion, EventKind, EventRecord, EventSources, Source};
use crate::recording::spans::Span;
use crate::recording::starvation::Starvation;
use crate::run::evidence::SourceProblems;
use election::{leaders, timeouts, undisturbed, votes};
pub(crate) use finding::{CommandId, Evidence, EvidenceTexts, LineLocation, number};
use finding::{Draft, Findings};
use groups::{GROUPS_MAX, Group, Groups};
pub use needs::CheckSupport;
use needs::Need;
pub(crate) use node::{Leadership, Line, Nodes};
use replication::{commit, completeness, durability, log_matching, members};
pub(crate) use service::answers::ClientResponse;
use service::{answers, reads, state_machine};
use status::StatusPairs;
pub(crate) use trace::{ReadEvent, TraceFiles, fetch, stored_events};

/// A check of one Raft invariant over the merged trace.
///
/// It receives all trace lines, then the status polls, then the end of the input, then the
/// responses to clients.
pub(crate) trait Check {
    /// The check's name and invariant, and a summary of how much it examined.
    fn summary(&self) -> CheckSummary;
    /// The ways in which a third-party server can enable the check. If there is none, the check
    /// receives only the bundled server's lines.
    fn needs(&self) -> &'static [Need] {
        &[]
    }
    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings);
    fn on_assertion(&mut self, _line: &Line<'_>, _assertion: &Assertion, _found: &mut Findings) {}
    /// A further result that lists what the run did not test.
    fn untested(&self) -> Option<Assessment> {
        None
    }
    /// `is_logged` says that the role and the term come from the node's log.
    fn poll(
        &mut self,
        _poll: &StatusPoll,
        _is_logged: bool,
        _location: LineLocation,
        _found: &mut Findings,
    ) {
    }
    fn end(&mut self, _nodes: &Nodes, _found: &mut Findings) {}
    fn answered(&mut self, _answered: &ClientResponse, _nodes: &Nodes, _found: &mut Findings) {}
    /// An apparent violation that cannot be proven. It makes the check undecided.
    fn unproven_finding(&self) -> Option<Finding> {
        None
    }
    /// Whether the check has nothing to examine without a trace.
    fn needs_trace(&self) -> bool {
        true
    }
    /// Whether the invariant holds only if a term identifies its leader.
    fn needs_unique_terms(&self) -> bool {
        false
    }
    /// Whether the check cannot be exercised while pre-vote is disabled.
    fn needs_pre_vote(&self) -> bool {
        false
    }
}

/// The description of a check in the results.
pub(crate) struct CheckSummary {
    heading: Heading,
    summary: String,
    /// Set if nothing in the trace could have violated the invariant. It holds the reason and a way
    /// to exercise the check, such as `no snapshot was written or installed` and
    /// `a run with snapshots`.
    not_exercised: Option<[&'static str; 2]>,
    remedy: Remedy,
    advice: Option<Advice>,
}

impl CheckSummary {
    fn new(heading: Heading) -> CheckSummary {
        CheckSummary {
            heading,
            summary: String::new(),
            not_exercised: None,
            remedy: Remedy::default(),
            advice: None,
        }
    }

    /// Sets the summary. Each `{}` in `words` is replaced by the next of `counts`.
    fn with_summary(mut self, words: &str, counts: &[u64]) -> CheckSummary {
        let fill = |text: String, count: &u64| text.replacen("{}", &grouped(*count), 1);
        self.summary = counts.iter().fold(words.to_owned(), fill);
        self
    }

    /// Adds advice for the reasons given so far, if one of them applies.
    fn advising(self, advice: Advice) -> CheckSummary {
        CheckSummary { advice: self.not_exercised.map(|_| advice), ..self }
    }

    fn needing(self, remedy: Remedy) -> CheckSummary {
        CheckSummary { remedy, ..self }
    }

    /// Marks the check as not exercised unless `seen` is true. The first reason wins.
    fn exercised_if(mut self, seen: bool, idle: [&'static str; 2]) -> CheckSummary {
        self.not_exercised = self.not_exercised.or((!seen).then_some(idle));
        self
    }
}

const NO_PRE_VOTE: [&str; 2] =
    ["pre-vote was disabled in this run", "another --seed: three seeds in four enable pre-vote"];

/// What the checks need to know about a third-party server and its run.
#[derive(Clone, Debug, Default)]
pub(crate) struct EventContext {
    pub(crate) declared: EventSources,
    /// See [`Nodes::membership_in_doubt`].
    pub(crate) membership_in_doubt: Vec<Span>,
    /// See [`Nodes::change_requests_ns`].
    pub(crate) change_requests_ns: Vec<u64>,
    /// Whether nodes lose their state when they restart. Raft then guarantees nothing after the
    /// first restart.
    pub(crate) is_volatile: bool,
    /// Whether a term may have several leaders.
    pub(crate) shares_terms: bool,
    /// See [`Nodes::keeps_committed`].
    pub(crate) keeps_committed: bool,
}

impl EventContext {
    /// The state of the nodes before the first line of their logs or traces.
    fn nodes(&self) -> Nodes {
        let mut nodes = Nodes::of_source(self.declared.primary(), &self.declared);
        nodes.membership_in_doubt = self.membership_in_doubt.as_slice().into();
        nodes.keeps_committed = self.keeps_committed;
        nodes
    }
}

/// Lists the checks that use events, and says for each whether the target enables it. `declared`
/// is the target's declaration, and `seen` holds the events that it has given so far.
pub fn enabled_checks(declared: &EventSources, seen: &EventSources) -> Vec<CheckSupport> {
    let all = RaftChecks::new(&LivenessBounds::default(), Starvation::default(), false);
    let support = |(check, _): &(Box<dyn Check>, Findings)| CheckSupport {
        name: check.summary().heading.name,
        missing: needs::missing(check.needs(), declared, seen),
        needs_unique_terms: check.needs_unique_terms(),
    };
    all.checks.iter().map(support).collect()
}

/// All checks with their findings, in the order in which they are reported.
type Checks = Vec<(Box<dyn Check>, Findings)>;

fn all_checks(promises: &LivenessBounds, starvation: Starvation, has_history: bool) -> Checks {
    let checks: Vec<Box<dyn Check>> = vec![
        Box::new(leaders::Elections::default()),
        Box::new(leaders::Quorums::default()),
        Box::new(votes::VoteOnce::default()),
        Box::new(votes::VoteForCandidate::default()),
        Box::new(votes::ElectionRestriction::default()),
        Box::new(log_matching::LogMatching::default()),
        Box::new(state_machine::StateMachineSafety::default()),
        Box::new(state_machine::Monotonic::default()),
        Box::new(commit::CommitImmutable::default()),
        Box::new(completeness::LeaderCompleteness::default()),
        Box::new(commit::CommitRule::default()),
        Box::new(members::MembersAgree::default()),
        Box::new(durability::DurableFirst::default()),
        Box::new(durability::BootEqualsDisk::default()),
        Box::new(reads::ReadIndex::default()),
        Box::new(log_matching::LeaderAppendOnly::default()),
        Box::new(log_matching::AppendEntries::default()),
        Box::new(durability::Snapshots::default()),
        Box::new(undisturbed::Undisturbed::new(promises.undisturbed_ms, starvation)),
        Box::new(timeouts::ElectionTimeouts::new(promises.timeouts_ms)),
        Box::new(answers::AnsweredAfterCommit::default()),
        Box::new(answers::ExactlyOnce::new(has_history)),
        Box::new(assertions::Assertions::default()),
    ];
    checks.into_iter().map(|check| (check, Findings::default())).collect()
}

/// Shows a third-party server's event, and those derived from it, to the checks that can use them.
fn check_event(
    (checks, nodes): (&mut Checks, &mut Nodes),
    derived: &[(LineLocation, EventRecord)],
    (location, record): (LineLocation, &EventRecord),
) {
    let all =
        derived.iter().map(|(location, record)| (*location, record)).chain([(location, record)]);
    for line in all.map(|(location, record)| Line::new(record, location, nodes)) {
        for (check, found) in checks.iter_mut().filter(|it| !it.0.needs().is_empty()) {
            check.on_line(&line, found);
        }
    }
    let by = Line::new(record, location, nodes).by;
    nodes.take_partial(record, by);
}

pub(crate) struct RaftChecks {
    /// For status polls, and for events without a Raft group. In the end they get all findings.
    checks: Checks,
    groups: Groups,
    /// The indexes of the checks that had findings which cannot be trusted.
    withdrawn: BTreeSet<usize>,
    pub(crate) nodes: Nodes,
    /// The nodes according to their status polls, which are not ordered with their other events.
    polled: Nodes,
    pairs: StatusPairs,
    context: EventContext,
    has_restarted: bool,
    pub(crate) problems: SourceProblems,
    /// The number of the bundled server's lines.
    lines: u64,
    is_pre_vote_off: bool,
}

impl RaftChecks {
    /// `promises` holds the target's guarantees beyond safety. `starvation` holds the times at
    /// which the machine was too busy to check them.
    pub(crate) fn new(
        promises: &LivenessBounds,
        starvation: Starvation,
        has_history: bool,
    ) -> RaftChecks {
        RaftChecks {
            checks: all_checks(promises, starvation, has_history),
            groups: Groups::default(),
            withdrawn: BTreeSet::new(),
            nodes: Nodes::default(),
            polled: Nodes::default(),
            pairs: StatusPairs::default(),
            context: EventContext::default(),
            has_restarted: false,
            problems: SourceProblems::default(),
            lines: 0,
            is_pre_vote_off: promises.is_pre_vote_off(),
        }
    }

    /// Processes all events. If some are from the bundled server, they must come first.
    pub(crate) fn events(
        &mut self,
        context: EventContext,
        records: impl Iterator<Item = ReadEvent>,
    ) -> Result<(), CheckError> {
        self.polled = Nodes::of_source(Source::Status, &context.declared);
        self.polled.change_requests_ns.clone_from(&context.change_requests_ns);
        let mut partial = context.nodes();
        self.context = context;
        for record in records {
            let (location, record) = record?;
            if record.source != Source::Bundled {
                self.partial_event(&mut partial, location, record);
                continue;
            }
            let line = Line::new(&record, location, &self.nodes);
            self.lines += 1;
            for (check, found) in &mut self.checks {
                check.on_line(&line, found);
            }
            let by = line.by;
            self.nodes.take(&record, by);
        }
        if self.lines == 0 {
            self.nodes = partial;
        }
        Ok(())
    }

    fn partial_event(
        &mut self,
        nodes: &mut Nodes,
        location: LineLocation,
        mut record: EventRecord,
    ) {
        self.has_restarted |= record.boot > 1;
        self.problems.observe(&record);
        if let Some(assertion) = &record.event.assertion {
            let line = Line::new(&record, location, nodes);
            for (check, found) in &mut self.checks {
                check.on_assertion(&line, assertion, found);
            }
            return;
        }
        let is_primary = record.source == self.context.declared.primary();
        let is_truncation = record.event.problem.as_deref() == Some(&SourceProblem::Truncated);
        match record.event.kind {
            _ if self.lines > 0 => {}
            EventKind::Wiped if record.event.group.is_none() => {
                self.groups.wipe(record.node, record.time_ns);
                [nodes, &mut self.polled]
                    .into_iter()
                    .for_each(|it| it.wipe(record.node, record.time_ns));
            }
            // The new content may repeat old events, or come from another process.
            EventKind::Gap if is_primary && is_truncation => {
                self.groups.wipe(record.node, record.time_ns);
                nodes.wipe(record.node, record.time_ns);
            }
            EventKind::Gap => {}
            _ if !is_primary && record.source != Source::Status => {}
            _ if self.context.is_volatile && self.has_restarted => {
                self.problems.add(&record, SourceProblem::NotPersistent);
            }
            _ if is_primary => self.primary_event(nodes, location, record),
            _ => {
                let Some(derived) = self.pairs.derive(location, &record) else { return };
                self.polled.prepare(&mut record, false);
                check_event((&mut self.checks, &mut self.polled), &derived, (location, &record));
            }
        }
    }

    /// Checks an event of the log or the trace in its Raft group.
    fn primary_event(
        &mut self,
        nodes: &mut Nodes,
        location: LineLocation,
        mut record: EventRecord,
    ) {
        let new = || Group {
            checks: all_checks(&LivenessBounds::default(), Starvation::default(), false),
            nodes: self.context.nodes(),
        };
        let (checks, nodes) = match record.event.group.as_ref().map(|it| self.groups.get(it, new)) {
            None => (&mut self.checks, nodes),
            Some(Some(group)) => (&mut group.checks, &mut group.nodes),
            Some(None) => {
                let (limit, max) = (EvidenceLimit::Groups, GROUPS_MAX as u64);
                return self.problems.add(&record, SourceProblem::Limit { limit, max });
            }
        };
        if record.event.kind == EventKind::Wiped {
            return nodes.wipe(record.node, record.time_ns);
        }
        let has_lost_lines = self.problems.has_lost_lines(&record);
        nodes.prepare(&mut record, has_lost_lines);
        check_event((checks, nodes), &[], (location, &record));
    }

    /// Takes the node states that other checks may rely on. Those of a third-party server are too
    /// incomplete for that.
    pub(crate) fn take_exact_nodes(&mut self) -> Nodes {
        if self.nodes.is_exact() { std::mem::take(&mut self.nodes) } else { Nodes::default() }
    }

    /// Processes status polls. `file` is the number of the file that they are in.
    pub(crate) fn polls(&mut self, polls: &[(u32, StatusPoll)], is_logged: bool, file: u32) {
        for (check, found) in &mut self.checks {
            for (line, poll) in polls {
                check.poll(poll, is_logged, LineLocation { file, line: *line }, found);
            }
        }
    }

    /// Ends the traces and polls, then processes the responses to clients.
    pub(crate) fn end(&mut self, answered: impl Iterator<Item = ClientResponse>) {
        for (check, found) in &mut self.checks {
            check.end(&self.nodes, found);
        }
        self.collect_findings();
        // Only the bundled server traces commands.
        for answered in answered.filter(|_| self.lines > 0) {
            for (check, found) in &mut self.checks {
                check.answered(&answered, &self.nodes, found);
            }
        }
    }

    /// Ends the checks of the groups and takes their findings. Withdraws all findings that may only
    /// be due to a misreading of the events.
    fn collect_findings(&mut self) {
        let Self { checks, groups, problems, withdrawn, context, .. } = self;
        problems.groups = groups.by_name.len() as u64;
        for (index, (check, all)) in checks.iter_mut().enumerate() {
            let name = check.summary().heading.name;
            let inputs = needs::inputs(check.needs(), context.declared.primary(), |_| true);
            let mut trusted = |found: &mut Findings, has_group| {
                let found = std::mem::take(found);
                let is_withdrawn = found.count > 0 && problems.withdraws(name, &inputs, has_group);
                withdrawn.extend(is_withdrawn.then_some(index));
                if is_withdrawn { Findings::default() } else { found }
            };
            *all = trusted(all, false);
            for (group, Group { checks, nodes }) in &mut groups.by_name {
                let (check, found) = &mut checks[index];
                check.end(nodes, found);
                all.add_group(group, trusted(found, true));
            }
        }
    }

    /// Finds nodes with a truncated trace, among the first `nodes`. Such a node answered a poll
    /// after its last trace line, with a higher term or applied index than the trace shows.
    pub(crate) fn truncated_traces(
        &self,
        nodes: u32,
        polls: &[(u32, StatusPoll)],
    ) -> BTreeSet<NodeId> {
        let is_cut = |(_, poll): &(u32, StatusPoll)| {
            let id = number(&poll.node)?;
            let node = self.nodes.get(id);
            let is_further = poll.term > node.term.value || poll.applied > node.applied.value;
            let is_after = poll.time_ns > node.last_line_ns();
            (id <= NodeId::from(nodes) && is_after && is_further).then_some(id)
        };
        polls.iter().filter_map(is_cut).collect()
    }

    /// The lines that are needed as evidence.
    pub(crate) fn evidence_locations(&self) -> BTreeSet<LineLocation> {
        self.drafts().flat_map(|draft| &draft.locations).copied().collect()
    }

    /// The commands that findings mention.
    pub(crate) fn commands_found(&self) -> BTreeSet<CommandId> {
        self.drafts().flat_map(|draft| &draft.commands).copied().collect()
    }

    fn drafts(&self) -> impl Iterator<Item = &Draft> {
        self.checks.iter().flat_map(|(_, found)| &found.shown)
    }

    pub(crate) fn results(mut self, texts: &EvidenceTexts) -> Vec<Assessment> {
        let mut seen = std::mem::take(&mut self.nodes.seen);
        seen.merge(&self.polled.seen);
        self.groups.by_name.values().for_each(|group| seen.merge(&group.nodes.seen));
        let checks = std::mem::take(&mut self.checks);
        let untested: Vec<_> = checks.iter().filter_map(|it| it.0.untested()).collect();
        let results = checks.into_iter().enumerate();
        let results = results.map(|(index, check)| self.result(index, check, &seen, texts));
        results.chain(untested).chain(self.problems.assessment()).collect()
    }

    /// The result of the check with this index. `seen` holds the kinds of event in the run.
    fn result(
        &self,
        index: usize,
        (check, found): (Box<dyn Check>, Findings),
        seen: &EventSources,
        texts: &EvidenceTexts,
    ) -> Assessment {
        let CheckSummary { heading, summary, not_exercised: idle, remedy, advice } =
            self.groups.summarize(index, check.summary());
        if self.context.shares_terms && check.needs_unique_terms() {
            let why = "the target file has `one_leader_per_term = false`";
            return heading.not_exercised(why, "a server whose terms have only one leader");
        }
        let lacks_pre_vote = self.is_pre_vote_off && check.needs_pre_vote();
        let idle = idle.map(|own| if lacks_pre_vote { NO_PRE_VOTE } else { own });
        let (declared, is_withdrawn) = (&self.context.declared, self.withdrawn.contains(&index));
        let missing = needs::missing(check.needs(), declared, seen);
        let mut result = match idle.filter(|_| found.count == 0 && !is_withdrawn) {
            Some([why, exercise]) => {
                match missing.as_ref().filter(|_| self.lines == 0 && check.needs_trace()) {
                    Some(missing) => {
                        let remedy = needs::remedy(check.needs(), declared, seen);
                        return lacks_events(
                            heading,
                            missing,
                            remedy,
                            seen.events().next().is_some(),
                        )
                        .needing(remedy);
                    }
                    None => heading.not_exercised(why, exercise).needing(remedy).advising(advice),
                }
            }
            None => {
                exercised(heading, summary, found, texts).with_undecided(check.unproven_finding())
            }
        };
        if is_withdrawn {
            result.state = result.state.max(CheckState::Undecided);
        }
        let is_used = |need: &Need| missing.is_some() || need.is_met(declared, seen);
        self.problems
            .qualify(&mut result, &needs::inputs(check.needs(), declared.primary(), is_used));
        result
    }
}

fn exercised(
    heading: Heading,
    summary: String,
    found: Findings,
    texts: &EvidenceTexts,
) -> Assessment {
    let summary = match found.count - found.shown.len() as u64 {
        0 => summary,
        unlisted => format!("{summary}; {} more findings of the same kind", grouped(unlisted)),
    };
    let findings = found.shown.into_iter().map(|draft| draft.finding(texts)).collect();
    let counted = found.counted.into_iter().map(|(class, count)| (Some(class), count));
    Assessment {
        counted: counted.collect(),
        counted_at: found.counted_at,
        ..heading.result(CheckState::Broken, summary, findings)
    }
}

fn lacks_events(heading: Heading, missing: &str, remedy: Remedy, has_events: bool) -> Assessment {
    let why = if has_events { format!("it needs {missing}") } else { "no trace".to_owned() };
    match remedy {
        Remedy::BundledServer => heading.not_exercised(&why, "a run of the bundled server"),
        _ => heading.not_exercised(&why, &format!("a target with {missing}; see docs/events.md")),
    }
}
