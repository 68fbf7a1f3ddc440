//! Items that only Whitewater's own crates use. They may change in any release.

pub use crate::analysis::legacy::{
    Exit, is_record_line, names_fault, power_loss_in, split_at_gap, unused_known_entries,
};
pub use crate::custom::check::check_model_past_known;
pub use crate::evidence::{ProblemReport, Severity, SourceProblems, evidence_check};
pub use crate::raft_event::parse::{NodeLookup, assertions_in};
pub use crate::raft_event::problem::{EvidenceLimit, GroupSign, ProbeRequest, SourceProblem};
pub use crate::ranking::{is_covered, violation_signatures};
pub use crate::run_check::check_run_reduced_with_report;
