//! Checks Raft's invariants against the traces that nodes write.
//!
//! The checks share one pass over the traces of all nodes, merged by time. Each check sees every
//! line together with the state of the nodes before that line ([`node::Nodes`]), and keeps any
//! further state itself. Memory grows with the number of terms and batches, not entries.
//!
//! A trace line states a fact that is already durable, and is written before any other node can
//! learn of it. The last lines of a killed node may be missing. No check draws a conclusion from a
//! missing line, so missing lines can hide a violation but cannot cause a false one.

mod answers;
mod commit;
mod durability;
mod elections;
mod finding;
mod log_matching;
mod node;
mod reads;
mod state_machine;
mod timeouts;
mod trace;
mod undisturbed;

use std::borrow::Borrow;
use std::collections::BTreeSet;

use whitewater_raft::NodeId;
use whitewater_raft::event::Record;

use crate::analysis::{CheckResult, CheckState, Finding, Heading};
use crate::error::CheckError;
use crate::numbers::grouped;
use crate::observation::StatusPoll;
use crate::promises::LivenessBounds;
use crate::starvation::Starvation;
pub(crate) use answers::ClientResponse;
pub(crate) use finding::{CommandId, Evidence, EvidenceTexts, LineLocation, number};
use finding::{Draft, Findings};
pub(crate) use node::{Leadership, Line, Nodes};
pub(crate) use trace::{TraceFiles, fetch};

/// A check of one Raft invariant over the merged trace.
///
/// It receives all trace lines, then the status polls, then the end of the input, then the
/// responses to clients.
pub(crate) trait Check {
    /// The check's name and invariant, and a summary of how much it examined.
    fn summary(&self) -> CheckSummary;
    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings);
    fn poll(&mut self, _poll: &StatusPoll, _place: LineLocation, _found: &mut Findings) {}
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
    /// `--snapshot-entries 100`.
    not_exercised: Option<[&'static str; 2]>,
}

impl CheckSummary {
    fn new(slug: &'static str, title: &'static str) -> CheckSummary {
        CheckSummary {
            heading: Heading::new(slug, title),
            summary: String::new(),
            not_exercised: None,
        }
    }

    /// Sets the summary. Each `{}` in `words` is replaced by the next of `counts`.
    fn with_summary(mut self, words: &str, counts: &[u64]) -> CheckSummary {
        let fill = |text: String, count: &u64| text.replacen("{}", &grouped(*count), 1);
        self.summary = counts.iter().fold(words.to_owned(), fill);
        self
    }

    /// Marks the check as not exercised unless `seen` is true. The first reason wins.
    fn exercised_if(mut self, seen: bool, idle: [&'static str; 2]) -> CheckSummary {
        self.not_exercised = self.not_exercised.or((!seen).then_some(idle));
        self
    }
}

const NO_TRACE: [&str; 2] =
    ["no trace", "a run of the bundled server, the only target that writes traces"];
const NO_PRE_VOTE: [&str; 2] =
    ["pre-vote was disabled in this run", "another --seed: three seeds in four enable pre-vote"];

pub(crate) struct RaftChecks {
    /// In the order in which they are reported.
    checks: Vec<(Box<dyn Check>, Findings)>,
    pub(crate) nodes: Nodes,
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
        let checks: Vec<Box<dyn Check>> = vec![
            Box::new(elections::Elections::default()),
            Box::new(elections::Quorums::default()),
            Box::new(elections::VoteOnce::default()),
            Box::new(elections::VoteForCandidate::default()),
            Box::new(elections::ElectionRestriction::default()),
            Box::new(log_matching::LogMatching::default()),
            Box::new(state_machine::StateMachineSafety::default()),
            Box::new(state_machine::Monotonic::default()),
            Box::new(commit::CommitImmutable::default()),
            Box::new(commit::LeaderCompleteness::default()),
            Box::new(commit::CommitRule::default()),
            Box::new(commit::MembersAgree::default()),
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
        ];
        let checks = checks.into_iter().map(|check| (check, Findings::default())).collect();
        let is_pre_vote_off = promises.is_pre_vote_off();
        RaftChecks { checks, nodes: Nodes::default(), lines: 0, is_pre_vote_off }
    }

    pub(crate) fn trace<R: Borrow<Record>>(
        &mut self,
        records: impl Iterator<Item = Result<(LineLocation, R), CheckError>>,
    ) -> Result<(), CheckError> {
        for record in records {
            let (place, record) = record?;
            let record: &Record = record.borrow();
            let line = Line::new(record, place, &self.nodes);
            self.lines += 1;
            for (check, found) in &mut self.checks {
                check.on_line(&line, found);
            }
            let by = line.by;
            self.nodes.take(record, by);
        }
        Ok(())
    }

    /// Processes status polls. `file` is the number of the file that they are in.
    pub(crate) fn polls(&mut self, polls: &[(u32, StatusPoll)], file: u32) {
        for (check, found) in &mut self.checks {
            for (line, poll) in polls {
                check.poll(poll, LineLocation { file, line: *line }, found);
            }
        }
    }

    /// Ends the traces and polls, then processes the responses to clients.
    pub(crate) fn end(&mut self, answered: impl Iterator<Item = ClientResponse>) {
        for (check, found) in &mut self.checks {
            check.end(&self.nodes, found);
        }
        for answered in answered {
            for (check, found) in &mut self.checks {
                check.answered(&answered, &self.nodes, found);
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

    pub(crate) fn results(self, texts: &EvidenceTexts) -> Vec<CheckResult> {
        let result = |(check, found): (Box<dyn Check>, Findings)| {
            let CheckSummary { heading, summary, not_exercised: idle } = check.summary();
            let no_trace = (self.lines == 0 && check.needs_trace()).then_some(NO_TRACE);
            let lacks_pre_vote = self.is_pre_vote_off && check.needs_pre_vote();
            let idle = idle.map(|own| if lacks_pre_vote { NO_PRE_VOTE } else { own });
            let idle = no_trace.or(idle.filter(|_| found.count == 0));
            if let Some([why, exercise]) = idle {
                return heading.not_exercised(why, exercise);
            }
            if let Some(doubt) = check.unproven_finding().filter(|_| found.count == 0) {
                return heading.result(CheckState::Undecided, summary, vec![doubt]);
            }
            let unlisted = found.count - found.shown.len() as u64;
            let summary = match unlisted {
                0 => summary,
                _ => format!("{summary}; {} more findings of the same kind", grouped(unlisted)),
            };
            let findings = found.shown.into_iter().map(|draft| draft.finding(texts)).collect();
            CheckResult { unlisted, ..heading.result(CheckState::Broken, summary, findings) }
        };
        self.checks.into_iter().map(result).collect()
    }
}
