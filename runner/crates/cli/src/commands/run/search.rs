//! `run --search`: gives a run the total coverage of the stored runs, as a campaign does.

use std::fs;

use anyhow::Context;
use whitewater_checker::internal::FaultCoverage;
use whitewater_checker::store::run_folder::write_whole;
use whitewater_engine::store::RunFolder;
use whitewater_target::ServerBuild;

use crate::console::flags::RunArguments;
use crate::console::progress::print_error;
use crate::console::run_options::{absolute_path, load_target};
use crate::console::stored_runs::read_record;

/// The folder of the totals, within the runs folder.
const TOTALS: &str = "covered";

/// Replaces `--search` with `--covered` and a file, so that the run's command repeats it later too.
pub(super) fn resolved(arguments: &RunArguments) -> anyhow::Result<RunArguments> {
    if !arguments.search || arguments.covered.is_some() {
        return Ok(arguments.clone());
    }
    let build = ServerBuild {
        program: arguments.server.as_deref().map(absolute_path),
        ..ServerBuild::default()
    };
    let target = load_target(&arguments.target, &build)?;
    let mut total = FaultCoverage::default();
    for run in arguments.store.open().list()? {
        match coverage_of(&run, target.name()) {
            Ok(coverage) => total.add(&coverage.unwrap_or_default()),
            Err(error) => print_error(&format!("warning: --search ignores {}: {error:#}", run.id)),
        }
    }
    if total.is_empty() {
        return Ok(arguments.clone());
    }
    if !arguments.quiet {
        print_error(&format!("search: earlier runs have covered {}", total.summary()));
    }
    let (folder, text) = (arguments.store.runs_dir.join(TOTALS), serde_json::to_vec(&total)?);
    let file = folder.join(format!("{:08x}.json", crc32fast::hash(&text)));
    fs::create_dir_all(&folder)
        .and_then(|()| write_whole(&file, &text))
        .with_context(|| format!("write {}", file.display()))?;
    Ok(RunArguments { covered: Some(file), ..arguments.clone() })
}

/// Returns `None` for a run of another target.
fn coverage_of(run: &RunFolder, target: &str) -> anyhow::Result<Option<FaultCoverage>> {
    match read_record(run)? {
        Some(record) if record.settings.target == target => {
            Ok(FaultCoverage::read(&run.join(FaultCoverage::FILE))?)
        }
        _ => Ok(None),
    }
}
