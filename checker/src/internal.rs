//! Items that only Whitewater's own crates use. They may change in any release.

pub use whitewater_history::internal::file::text_of;
pub use whitewater_history::internal::{
    MILLISECOND, Remedy, Setting, StartedBy, grouped, is_record_line,
};

pub use crate::recording::crash_point::{CrashPoint, DurabilityStep, Side};
pub use crate::recording::exit::{
    CrashKind, CrashReport, Exit, FatalLine, LastLine, StoredProcessEvent,
};
pub use crate::recording::legacy::{
    lost_race, names_fault, power_loss_in, split_at_gap, unused_known_entries,
};
pub use crate::recording::raft_event::parse::{NodeLookup, assertions_in};
pub use crate::recording::raft_event::problem::{
    EvidenceLimit, GroupSign, ProbeRequest, SourceProblem,
};
pub use crate::recording::skip::SkipCause;
pub use crate::recording::statement::{StatementOutcome, StatementRecord};
pub use crate::recording::stored_fault::StoredFault;
pub use crate::run::check::{check_run_for, check_run_in_detail, check_run_reduced_with_report};
pub use crate::run::custom::known::check_model_past_known;
pub use crate::run::evidence::{ProblemReport, Severity, SourceProblems, evidence_check};
pub use crate::run::observed::outside::names_disk_error;
pub use crate::run::observed::scenario::SCENARIO;
pub use crate::run::observed::strength::outage::OUTAGE;
pub use crate::run::observed::strength::{EXAMINATION, needed_during};
pub use crate::run::observed::stuck::LOCK_EXPIRY_NS;
pub use crate::run::ranking::matching::{Names, violation_signatures_as};
pub use crate::run::ranking::{is_covered, violation_signatures};
pub use crate::store::run_folder::advice::RunAdvice;
pub use crate::store::run_folder::checked::{Checked, RequiredProgress};
pub use crate::store::run_folder::coverage::{CellHit, FaultCoverage, RunCoverage, StepCoverage};
pub use crate::store::run_folder::exact::{EXECUTION, ExactRun, STALLS, TURNS};
pub use crate::store::run_folder::lines::{ChangedLine, ChangedLines, FileLines, LineCoverage};
pub use crate::store::run_folder::shrinking::{
    REPRODUCER, SHRUNK_PROGRAM, ShrinkResult, shrink_folder,
};
pub use crate::store::statistics::client_errors::{ErrorGroup, message_form};
pub use crate::store::statistics::key_times::KeyTimes;
pub use crate::store::statistics::stale_reads::StaleRead;

/// Redaction of secrets.
pub mod secrets {
    pub use crate::secrets::{
        Secret, find, head, redact, redact_fields, register, registered, tail,
    };
}

/// The state of the cluster, and the facts from which it is built.
pub mod timeline {
    pub use crate::recording::cluster_fact::{ClusterFact, Cut, Footprint};
    pub use crate::recording::member_change::{ChangeOutcome, ChangeRequest, MemberChange};
    pub use crate::recording::node_set::NodeSet;
    pub use crate::recording::promise::Promise;
    pub use crate::recording::starvation::BUSY_SLOWDOWN;
    pub use crate::timeline::Exemption;
    pub use crate::timeline::member::{Goal, Lag, Reported, Standing, reached_by_majority};
    pub use crate::timeline::state::{ActiveFault, ClusterState, Duty, Excuse, Majority, Reason};
}

/// Vital signs and examinations, with the rules that the runner shares with the `health` check.
pub mod health {
    pub use crate::recording::examination::{Examined, Measurement, Repetitions, Speed};
    pub use crate::recording::vitals::{Sign, Vitals, by_process, sampled_at};
    pub use crate::run::health::compaction::{Backlog, overdue_node};
    pub use crate::run::health::growth::{Growth, REPEAT_NS, REST_NS, Suspect, suspects};
    pub use crate::run::health::{HEALTH, idle::Idle, is_examined, sign_of};
    pub use crate::store::run_folder::peaks::{Peaks, RunPeaks};
}

/// The costs by which deterministic runs of two builds are compared.
#[cfg(feature = "campaigns")]
pub mod costs {
    pub use crate::store::comparison::costs::{ComparedCost, ComparedCosts};
    pub use crate::store::comparison::evaluate_with;
    pub use crate::store::statistics::costs::{RunCosts, Unit};
}

/// Watches and leases.
pub mod coordination {
    pub use crate::recording::coordination::*;
    pub use crate::run::check::check_recorded_with;
    pub use crate::run::coordination::exhibit::*;
    pub use crate::run::coordination::file::*;
    pub use crate::run::coordination::leases::TTL_FACTOR_MAX;
}
pub use crate::run::observed::{HOST_LOST, UNSTABLE_LEADER_CHANGES};
pub use crate::store::run_folder::plan::ELECTIONS;

/// The file that says when the lines of a log were read. Each of its lines has the number of the last line that was read, and the time.
pub fn log_times(log: &std::path::Path) -> std::path::PathBuf {
    log.with_extension("times")
}
