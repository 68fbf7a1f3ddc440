//! Writes a simulated run and its report to a run folder, in the same format as a real run.

use std::path::Path;

use anyhow::Context;
use whitewater_checker::Options;
use whitewater_checker::internal::{Checked, check_run_in_detail};
use whitewater_checker::store::run_folder::{
    BACKGROUND_FAULTS, COORDINATION, DATA, HISTORY, PLAN, PROCESSES, STATUS, STORED_FAULTS, log,
    trace, write_whole,
};
use whitewater_engine::machine::environment;
use whitewater_engine::run::record_builder::RecordInputs;
use whitewater_engine::store::{RunFolder, Store, retention};
use whitewater_processes::OWN_PROGRAM;
use whitewater_schedule::cluster::node_name;
use whitewater_schedule::nemesis::{Family, Requirement};
use whitewater_schedule::plan::Plan;
use whitewater_server::log::line;
use whitewater_sim::{Conditions, Simulated};

use crate::conformance;
use crate::console::progress::Verbosity;
use crate::console::progress::print_error;
use crate::console::task_progress::TaskProgress;

/// The verbosity of simulated server logs. It includes elections, because readers usually look for
/// them.
const LOG_VERBOSITY: u8 = 1;

const TIER: &str =
    "simulator: virtual clock, network and disk; the same seed reproduces the run exactly";

/// How the run was started. This is stored in the run's record.
#[derive(Clone, Debug)]
pub(crate) struct Origin {
    /// The command line that reproduces the run.
    pub(crate) command: String,
    pub(crate) mutant: Option<String>,
}

/// Returns why the simulator cannot inject a fault family, if it cannot.
fn unavailable_reason(family: &Family) -> Option<String> {
    let is_hindered = family.needs == Requirement::OtherBuild;
    is_hindered.then(|| "the simulator cannot run a second build of the server".to_owned())
}

/// Writes the run to a new run folder, checks it from those files, and writes the report.
pub(crate) fn save(
    store: &Store,
    plan: &Plan,
    run: &Simulated,
    origin: &Origin,
) -> anyhow::Result<RunFolder> {
    let work = TaskProgress::start("checking the saved run", Verbosity::default());
    let started = jiff::Timestamp::now();
    let folder = store.create(started, plan.nodes)?;
    let _held = folder.lock_running();
    // Simulated disks exist only in memory, so there are no data folders.
    std::fs::remove_dir_all(folder.join(DATA)).context("remove the data folder")?;
    let recording = &run.recording;
    folder.write_json(PLAN, plan)?;
    folder.write_json(BACKGROUND_FAULTS, &Conditions::for_plan(plan))?;
    HISTORY.write(&folder.path, &recording.history)?;
    if !recording.coordination.is_empty() {
        COORDINATION.write(&folder.path, &recording.coordination)?;
    }
    STORED_FAULTS.write(&folder.path, &recording.faults)?;
    STATUS.write(&folder.path, &recording.status)?;
    PROCESSES.write(&folder.path, &recording.processes)?;
    for node in 1..=plan.nodes {
        let own = recording.trace.iter().filter(|record| record.node == u64::from(node));
        trace(&node_name(node)).write(&folder.path, own.clone())?;
        let entries = own.filter_map(|record| line(record, LOG_VERBOSITY));
        let lines: String = entries.map(|line| line + "\n").collect();
        let path = folder.join(log(&node_name(node)));
        write_whole(&path, lines.as_bytes())
            .with_context(|| format!("write {}", path.display()))?;
    }
    if let Some(journals) = &run.journals {
        journals.write(&folder.path)?;
        conformance::write(&folder.path, &conformance::replay_all(&folder.path, &work))?;
    }
    let options = Options::default();
    let (analysis, _, checked) =
        check_run_in_detail(&folder.path, &options, None).context("check the run")?;
    folder.write_json(Checked::FILE, &checked)?;
    let own = Path::new(OWN_PROGRAM);
    let files = environment::digest(own).map(|digest| (own.to_owned(), digest));
    let mut environment = environment::collect(&folder.path, files.into_iter().collect());
    environment.fault_tier = TIER.into();
    let account = RecordInputs {
        folder: &folder,
        plan,
        target: "bundled (simulated)".into(),
        is_simulated: true,
        server: None,
        mutant: origin.mutant.clone(),
        unavailable_reason: &unavailable_reason,
        command: &origin.command,
        setup: Vec::new(),
        part: None,
        environment,
        started,
        time_ns: (0, run.simulated_ns),
        log: run.log.clone(),
        ending: &run.ending,
        options: &options,
    };
    let record = account.into_record(analysis);
    store.complete(&folder, &record)?;
    whitewater_reports::write_all(&folder.path).context("write the report")?;
    retention::compress_run(&folder, print_error);
    Ok(folder)
}

#[cfg(test)]
mod tests;
