//! One problem with the place where it occurred, and how much it matters.

use whitewater_raft::NodeId;

use crate::recording::raft_event::problem::{EvidenceLimit, ProbeRequest, SourceProblem};
use crate::recording::raft_event::{EventKind, EventRecord, Source};

/// How much a problem matters for the verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// A correct server with a correct target file can cause it.
    Note,
    /// The run checked less than its target file suggests.
    Warning,
    /// The server wrote something for Whitewater to check, and it may have shown a violation.
    Undecided,
}

/// A problem, and the place that its [`EventRecord`] gave.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct ProblemRecord {
    pub(super) problem: SourceProblem,
    pub(super) source: Source,
    pub(super) node: NodeId,
    pub(super) boot: u64,
    pub(super) line: u64,
}

impl ProblemRecord {
    pub(super) fn at(record: &EventRecord, problem: SourceProblem) -> ProblemRecord {
        let EventRecord { source, node, boot, line, .. } = *record;
        ProblemRecord { problem, source, node, boot, line }
    }

    pub(super) fn severity(&self) -> Severity {
        use SourceProblem as P;
        let is_for_us = matches!(self.source, Source::Trace | Source::Assertions);
        match &self.problem {
            P::UnreadableLine { .. }
            | P::MoreUnreadableLines { .. }
            | P::UnreadableFile { .. }
            | P::Overrun
            | P::UnknownNode { .. }
                if is_for_us =>
            {
                Severity::Undecided
            }
            // An SDK reports only the first evaluations of an assertion, so a late line is likely
            // to be a failure.
            P::TornLine if self.source == Source::Assertions => Severity::Undecided,
            P::Limit { limit: EvidenceLimit::Groups, .. } => Severity::Undecided,
            // A status may use any word for "nobody". A field that never names a node is a
            // `MissingField`.
            P::UnknownNode { affects_others: false, .. } if self.source == Source::Status => {
                Severity::Note
            }
            P::TornLine if self.source == Source::Log => Severity::Note,
            P::MissingEvent { is_expected: false, .. }
            | P::UnmatchedPattern { is_expected: false, .. }
            | P::MissingField { is_expected: false, .. }
            | P::EmptyFile
            | P::LateIds { .. }
            | P::NotPersistent => Severity::Note,
            _ => Severity::Warning,
        }
    }

    /// Whether it takes anything from a check that reads these events of its source.
    pub(super) fn affects(&self, kind: EventKind, fields: &[&str]) -> bool {
        use SourceProblem as P;
        match &self.problem {
            P::MissingEvent { event, .. } => *event == kind,
            P::MissingField { field, .. } => fields.contains(&field.as_str()),
            P::UnknownNode { .. } | P::LateIds { .. } => names_nodes(kind, fields),
            P::FailedRequest { request, .. } => *request == ProbeRequest::Status,
            P::Limit { limit, .. } => *limit == EvidenceLimit::Groups,
            _ => true,
        }
    }
}

/// Whether a check that needs these events relies on the node ids in them.
fn names_nodes(kind: EventKind, fields: &[&str]) -> bool {
    matches!(kind, EventKind::Vote | EventKind::VoteReceived | EventKind::Config)
        || fields.iter().any(|field| ["vote", "peers"].contains(field))
}
