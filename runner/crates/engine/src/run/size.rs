//! Recognizes a target that works only with its usual number of nodes.
//!
//! A file that lists no sizes may still depend on one, through a fixed quorum or a fixed number of replicas. A smaller
//! cluster then does not start, cannot spare a node, or lacks one that a command names. None of this can make it unsafe,
//! so any other finding stands.

use std::path::PathBuf;

use whitewater_checker::Verdict;
use whitewater_checker::internal::StoredFault;
use whitewater_checker::recording::fault::Scope;
use whitewater_checker::store::run_folder::{DATA, STORED_FAULTS};
use whitewater_history::analysis::Analysis;
use whitewater_workload::phases::Ending;

use crate::store::{RunFolder, removal};

/// The folder of the latest such attempt, beside the runs.
const REJECTED: &str = "rejected-size";

#[derive(Debug, thiserror::Error)]
#[error("a cluster of {nodes} nodes {trouble} (see {})", super::relative_to_cwd(folder).display())]
pub struct UnfitSize {
    nodes: u32,
    trouble: &'static str,
    folder: PathBuf,
}

/// Sets the run aside if its size may be why it has not passed.
pub(super) fn check(
    nodes: u32,
    run: &RunFolder,
    ending: &Ending,
    analysis: &Analysis,
) -> Result<(), UnfitSize> {
    let faults = STORED_FAULTS.read_leniently(&run.path, &mut Vec::new());
    let has = |failover| faults.iter().any(|it| it.failed_over == Some(failover));
    let breaks_only = |checks: &[&str]| analysis.broken().iter().all(|it| checks.contains(&&**it));
    // Only these faults run the file's own commands, which may name a node.
    let never_works = |fault: &StoredFault| {
        matches!(fault.scope(), Scope::Other | Scope::Members | Scope::Leadership)
            && fault.started_at_ns.is_some()
            && faults.iter().all(|it| it.kind != fault.kind || !it.effective)
    };
    let trouble = match ending {
        _ if analysis.verdict == Verdict::Pass || ending.signal().is_some() => return Ok(()),
        Ending::Environment(_) if faults.is_empty() && breaks_only(&["processes"]) => {
            "did not start"
        }
        _ if has(false) && !has(true) && breaks_only(&["liveness", "recovery"]) => {
            "never served without one of them"
        }
        _ if analysis.verdict == Verdict::Undecided && faults.iter().any(never_works) => {
            "could not get one of the target's own faults"
        }
        _ => return Ok(()),
    };
    // Only the logs have had their secrets removed.
    let _ = removal::remove_tree(&run.join(DATA));
    Err(UnfitSize { nodes, trouble, folder: run.set_aside(REJECTED) })
}

/// Mentions the attempt in the repeated run's record. A note in its history would make a deterministic replay differ.
pub(super) fn note(warning: &str, analysis: &mut Analysis) {
    for check in analysis.checks.iter_mut().filter(|it| it.name == "run") {
        check.summary += &format!("; {warning}");
    }
}
