//! The inputs of a run.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use whitewater_checker::Options;
use whitewater_checker::internal::StartedBy;
use whitewater_checker::store::run_folder::Part;
use whitewater_processes::Block;
use whitewater_schedule::cluster::tier::Tier;
use whitewater_schedule::plan::Plan;
use whitewater_schedule::workload::CustomWorkload;
use whitewater_target::{ServerBuild, Target};

use super::script::Script;

/// Everything that defines a run.
pub struct RunConfig {
    pub options: RunOptions,
    pub plan: Plan,
    pub target: Arc<dyn Target>,
    /// The build of the target, and extra settings for its nodes.
    pub build: ServerBuild,
    pub started_by: StartedBy,
    /// The command line that repeats the run.
    pub command: String,
    /// The flags of that command that select and configure the server.
    pub setup: Vec<String>,
    /// The source of operations, if a test defines them.
    pub custom_workload: Option<Arc<dyn CustomWorkload>>,
    /// The source of faults, if a test has a scenario.
    pub script: Option<Script>,
    pub extra_check: Option<ExtraCheck>,
    /// Set for a deterministic run.
    pub deterministic: Option<Recipe>,
}

/// How a process under the tracer builds the same [`RunConfig`] again.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Recipe {
    Command {
        /// The flags of `run` that affect the execution.
        flags: Vec<String>,
        /// The contents of the files that other flags name, by flag.
        files: BTreeMap<String, String>,
    },
    Test {
        name: String,
        /// The number of runs that the test has started before this one.
        number: usize,
        /// Their results, which the process under the tracer returns without running them.
        #[serde(skip)]
        earlier: serde_json::Value,
    },
}

/// A check that needs code which the checker does not have, such as a user's model. It is called
/// with the run folder before the checker is, and stores its result there.
pub type ExtraCheck = Box<dyn FnOnce(&Path, &Options) -> anyhow::Result<()> + Send + Sync>;

/// The settings of a run that are not part of its plan.
#[derive(Clone, Debug)]
pub struct RunOptions {
    pub runs_dir: PathBuf,
    /// Whether the target may be written for another number of nodes.
    pub is_size_on_trial: bool,
    /// Why an earlier attempt with another number was set aside.
    pub size_warning: Option<String>,
    pub keep_data: KeepData,
    pub tier: Tier,
    /// The nodes' addresses, or `None` for any free block.
    pub address_block: Option<Block>,
    pub port: u16,
    pub check_budget: Duration,
    /// End the run as soon as a violation with this signature, or [`ANY`], is certain.
    pub fail_fast: Option<String>,
    /// The name of the mutant, or [`CANARY`].
    pub mutant: Option<String>,
    /// The extension of the nodes' journal files, if they are to write any.
    pub journal_extension: Option<&'static str>,
    /// Set if a deterministic run is to record the lines that it reaches: parts of the source files' paths, or none
    /// for the usual files.
    pub line_coverage: Option<Vec<String>>,
    /// The campaign, comparison or replay that the run belongs to.
    pub part: Option<Part>,
}

impl RunOptions {
    pub fn is_canary(&self) -> bool {
        self.mutant.as_deref() == Some(CANARY)
    }
}

/// A pseudo-mutant that leaves the server unchanged and makes the checker report a violation.
pub const CANARY: &str = "canary";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "cli", derive(clap::ValueEnum))]
pub enum KeepData {
    /// Keep the newest 64 MiB if the run did not pass
    Failed,
    /// Keep everything
    Always,
    /// Keep nothing
    Never,
}

/// Stands for any signature.
pub const ANY: &str = "any";
