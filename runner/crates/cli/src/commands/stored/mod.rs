//! `whitewater ls` lists the stored runs, oldest first. `whitewater show` prints one of them.

pub(crate) mod export;
pub(crate) mod prune;
pub(crate) mod report;
pub(crate) mod serve;
mod web;

use clap::Args;
use serde_json::json;
use whitewater_checker::Verdict;
use whitewater_checker::store::run_folder::{LATEST, REPORT, RUN, RunRecord};
use whitewater_checker::store::statistics::Statistics;
use whitewater_engine::run::footer;
use whitewater_engine::store::RunFolder;
use whitewater_reports::verdict_without_record;

use crate::commands::check::checks;
use crate::console::archive;
use crate::console::exit::Exit;
use crate::console::flags::StoreArguments;
use crate::console::progress::{print, print_error, print_json};
use crate::console::stored_runs::{read_record, record_or_reconstruction};
use crate::console::terminal;

#[derive(Debug, Args)]
#[command(after_help = LS_EXAMPLES)]
pub(crate) struct LsArguments {
    #[command(flatten)]
    store: StoreArguments,
    /// List only runs that did not pass
    #[arg(long)]
    failed: bool,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
}

const LS_EXAMPLES: &str = "\
Examples:
  # All runs, oldest first
  whitewater ls
  # Only the runs that did not pass
  whitewater ls --failed";

pub(crate) fn ls(arguments: &LsArguments) -> anyhow::Result<Exit> {
    let store = arguments.store.open();
    let folders = store.list()?;
    if folders.is_empty() {
        print_error(&format!("no runs in {} yet", store.root().display()));
    }
    for folder in folders {
        // One unreadable record must not hide the others.
        let record = read_record(&folder);
        let passed = matches!(&record, Ok(Some(record)) if record.verdict == Verdict::Pass);
        if arguments.failed && passed {
            continue;
        }
        match (arguments.json, record) {
            (false, record) => print(&line(&folder, record)),
            (true, Ok(Some(record))) => print_json(&object(&folder, &record)),
            (true, Ok(None)) => {
                let verdict = verdict_without_record(&folder.path);
                print_json(&json!({
                    "run": folder.path, "id": folder.id, "verdict": verdict, "incomplete": true,
                }));
            }
            (true, Err(error)) => print_json(&json!({
                "run": folder.path, "id": folder.id, "verdict": null, "error": format!("{error:#}"),
            })),
        }
    }
    Ok(Exit::Pass)
}

fn object(folder: &RunFolder, record: &RunRecord) -> serde_json::Value {
    let mut output = json!({
        "run": folder.path, "id": record.id, "verdict": record.verdict,
        "seed": record.seed, "mutant": record.settings.mutant,
        "started_at": record.started_at, "duration_ms": record.duration_ms,
    });
    if !record.objectives.is_empty() {
        output["objectives"] = json!(record.objectives);
    }
    output
}

fn line(folder: &RunFolder, record: anyhow::Result<Option<RunRecord>>) -> String {
    let output = match record {
        Ok(Some(record)) => format!(
            "{:9}  {:>4} s  seed {:<8} {} {}{}{}",
            record.verdict.word(),
            record.duration_ms / 1000,
            record.seed,
            record.settings.workload,
            record.settings.faults.join(","),
            record.settings.mutant.map(|mutant| format!("  mutant {mutant}")).unwrap_or_default(),
            record.objectives.lines().iter().map(|line| format!("  {line}")).collect::<String>()
        ),
        Ok(None) => {
            let verdict = verdict_without_record(&folder.path);
            format!("{:9}  incomplete: no {RUN}", verdict.word())
        }
        Err(error) => format!("unreadable: {error:#}"),
    };
    format!("{}  {output}\n", folder.id)
}

#[derive(Debug, Args)]
#[command(after_help = SHOW_EXAMPLES)]
pub(crate) struct ShowArguments {
    /// The run: a folder, an id prefix, `latest`, `last-failed`, or a file from `export`
    #[arg(default_value = LATEST)]
    run: String,
    #[command(flatten)]
    store: StoreArguments,
    /// Print the run's record as JSON
    #[arg(long)]
    json: bool,
}

const SHOW_EXAMPLES: &str = "\
Examples:
  # The newest run
  whitewater show
  # The newest run with a violation
  whitewater show last-failed
  # A specific run, as JSON
  whitewater show 7f3a --json";

pub(crate) fn show(arguments: &ShowArguments) -> anyhow::Result<Exit> {
    let opened = archive::OpenedRun::open(&arguments.store.open(), &arguments.run)?;
    let folder = &opened.folder;
    let record = record_or_reconstruction(folder)?;
    if arguments.json {
        let mut output = serde_json::to_value(&record)?;
        output["analysis"]["checks"] = checks(&record.analysis);
        print_json(&output);
        return Ok(Exit::Pass);
    }
    let statistics = Statistics::of_run(&folder.path).unwrap_or_default();
    let mut text = whitewater_reports::internal::terminal_for_folder(
        &folder.path,
        &record,
        &statistics,
        terminal::style(false),
    );
    if opened.archive().is_none() {
        text += &footer(&record, &folder.join(REPORT));
    }
    print(&text);
    Ok(Exit::Pass)
}

#[cfg(test)]
mod tests {
    use whitewater_checker::store::objectives::MeasuredObjective;

    use super::*;

    #[test]
    fn a_line_shows_missed_objectives_after_the_verdict() {
        let folder = RunFolder { id: "2026-11-24T06-40-00Z-7f3a".to_owned(), path: "x".into() };
        let mut record = RunRecord { verdict: Verdict::Pass, seed: 7, ..RunRecord::default() };
        let plain = line(&folder, Ok(Some(record.clone())));
        assert!(!plain.contains("objective"), "{plain}");
        assert_eq!(object(&folder, &record).get("objectives"), None);
        let missed =
            MeasuredObjective { objective: "served>=99%".to_owned(), seen: "97.1%".to_owned() };
        record.objectives.objectives_missed.push(missed);
        let missed = &object(&folder, &record)["objectives"]["objectives_missed"];
        assert_eq!(missed[0]["seen"], "97.1%");
        let output = line(&folder, Ok(Some(record)));
        assert!(output.contains("  pass "), "{output}");
        assert!(output.ends_with("  objective missed: served>=99%, measured 97.1%\n"), "{output}");
    }
}
