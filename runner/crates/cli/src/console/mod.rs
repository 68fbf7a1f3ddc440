//! The parts that all commands share: flags, exit codes, signals and terminal output.

pub(crate) mod archive;
pub(crate) mod ci;
pub(crate) mod exit;
pub(crate) mod flags;
pub(crate) mod invocation;
pub(crate) mod plan_file;
pub(crate) mod progress;
pub(crate) mod run_options;
pub(crate) mod scratch;
pub(crate) mod signals;
pub(crate) mod stored_runs;
pub(crate) mod task_progress;
pub(crate) mod terminal;
