//! The parts of `plan.json` that the checker and the reports need.

use std::path::Path;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use whitewater_history::CheckError;
use whitewater_history::txn::Level;

use super::{PLAN, if_exists, read_versioned};
use crate::recording::bounds::LivenessBounds;
use crate::recording::target::TargetOutline;
use crate::run::observed::strength::Requirements;
use crate::store::objectives::Objective;

/// The version of the plan format. A plan without a version is read as version 1.
pub const SCHEMA_VERSION: u32 = 4;

/// A plan's settings and pass criteria. All fields are optional, so that older plans can be read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PlanOutline {
    /// The seed for all random choices.
    pub seed: u64,
    /// Number of nodes.
    pub nodes: u32,
    /// The length of the fault phase in milliseconds.
    pub time_ms: u64,
    /// The client workload.
    pub workload: WorkloadOutline,
    /// The requested fault families.
    pub families: Vec<String>,
    /// The number of log entries between snapshots. `None` means the server's default.
    pub snapshot_entries: Option<u64>,
    /// The minimum activity that a run needs in order to pass.
    pub requirements: Option<Requirements>,
    /// The server under test. In a version 1 plan, `None` means the bundled server.
    pub target: Option<TargetOutline>,
    /// The time bounds for liveness. `None` means that they are not checked. Version 1 called this
    /// field `promises`.
    #[serde(alias = "promises")]
    pub bounds: Option<LivenessBounds>,
    /// The performance and availability objectives.
    pub objectives: Vec<Objective>,
}

/// The name of the workload without clients.
#[doc(hidden)]
pub const ELECTIONS: &str = "elections";

/// The client workload of a plan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WorkloadOutline {
    /// The workload's name, such as `register` or `append`.
    pub name: String,
    /// Concurrent clients.
    pub clients: u32,
    /// Keys in use at a time.
    pub keys: u32,
    /// Operations per second for all clients together, or 0 for no limit.
    pub rate: u32,
}

/// Reads the fields of a run's plan that `T` has. Returns `None` if there is no plan.
pub(crate) fn read_part<T: DeserializeOwned>(folder: &Path) -> Result<Option<T>, CheckError> {
    if_exists(read_versioned(&folder.join(PLAN), SCHEMA_VERSION, Some("a plan was expected")))
}

/// Reads `workload.consistency`: the isolation level that the target guarantees.
pub(crate) fn consistency(folder: &Path) -> Result<Level, CheckError> {
    #[derive(Deserialize)]
    struct Plan {
        workload: Option<Workload>,
    }
    #[derive(Deserialize)]
    struct Workload {
        consistency: Option<Level>,
    }
    let plan: Option<Plan> = read_part(folder)?;
    Ok(plan.and_then(|plan| plan.workload?.consistency).unwrap_or_default())
}

impl PlanOutline {
    /// Reads the plan of a run folder. Returns `None` if there is none.
    ///
    /// # Errors
    /// Fails if the file is unreadable, malformed, or from a newer version.
    pub fn read(folder: &Path) -> Result<Option<PlanOutline>, CheckError> {
        Ok(read_part(folder)?.map(PlanOutline::with_all_that_is_required))
    }

    /// Makes every requested fault family a requirement. Older plans required only the families
    /// that they had faults for.
    fn with_all_that_is_required(mut self) -> PlanOutline {
        if let Some(requirements) = &mut self.requirements {
            requirements.fault_kinds.extend(self.families.iter().cloned());
            requirements.fault_kinds.sort_unstable();
            requirements.fault_kinds.dedup();
        }
        self
    }
}
