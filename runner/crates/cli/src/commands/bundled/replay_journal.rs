//! `whitewater replay-journal`: feeds recorded inputs to the Raft core again and compares the
//! outputs.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context;
use clap::Args;
use serde_json::json;
use whitewater_server::journal::{JournalError, Replayed, UnderRules, replay};
use whitewater_server::mutants::UnknownMutant;

use crate::conformance::{journals, lines, name};
use crate::console::exit::{Exit, SetupError, usage};
use crate::console::flags::StoreArguments;
use crate::console::invocation;
use crate::console::progress::{Verbosity, print, print_error, print_json};
use crate::console::stored_runs::find_run;
use crate::console::task_progress::TaskProgress;

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ReplayJournalArguments {
    /// A journal file, or a run with journals: a folder, an id prefix, `latest` or `last-failed`
    #[arg(value_name = "FILE|RUN")]
    pub(crate) subject: String,
    /// Replay under this mutant's rules, or under the paper's rules with `none` [default: the
    /// recorded rules]
    #[arg(long, value_name = "NAME", value_parser = rules)]
    pub(crate) mutant: Option<UnderRules>,
    #[command(flatten)]
    pub(crate) store: StoreArguments,
    /// Print one JSON object per journal on stdout
    #[arg(long)]
    pub(crate) json: bool,
}

const EXAMPLES: &str = "\
Exit codes:
  0  The outputs are identical
  1  The outputs differ
  2  No journal in a supported format was found
  4  A journal is damaged or unreadable

Examples:
  # Check that a journal replays byte for byte
  whitewater replay-journal runs/latest/journal/n1-boot1.journal
  # Find the step at which a mutant departs from the paper's rules
  whitewater replay-journal latest --mutant none";

#[derive(Debug, thiserror::Error)]
#[error("{0}, none")]
struct UnknownRules(UnknownMutant);

/// Parses `none` (the paper's rules) or the name of a mutant.
fn rules(name: &str) -> Result<UnderRules, UnknownRules> {
    if name == "none" {
        return Ok(UnderRules::Of(None));
    }
    let mutant = name.parse().map(whitewater_server::AnyMutant::general);
    mutant.map(UnderRules::Of).map_err(UnknownRules)
}

pub(crate) fn run(arguments: &ReplayJournalArguments) -> anyhow::Result<Exit> {
    let rules = arguments.mutant.unwrap_or(UnderRules::Recorded);
    let mut exit = Exit::Pass;
    let work = TaskProgress::start("replaying", Verbosity::new(arguments.json));
    let subjects = subjects(arguments)?;
    for (done, path) in subjects.iter().enumerate() {
        work.update("replaying", done as u64, subjects.len() as u64, "journals");
        let start = Instant::now();
        let replayed = match replay(path, rules) {
            Ok(replayed) => replayed,
            Err(error @ JournalError::NoHeader { .. }) if !is_file(arguments) => {
                // A node that was killed during startup leaves an empty journal. Report it, but do
                // not fail.
                work.suspend(|| print_error(&error.to_string()));
                continue;
            }
            Err(error) => return Err(refused(&error).into()),
        };
        let time = start.elapsed();
        if replayed.divergence.is_some() {
            exit = Exit::Violation;
        }
        work.suspend(|| match arguments.json {
            true => print_json(&object(path, &replayed, time)),
            false => print(&text(path, &replayed, time)),
        });
    }
    Ok(exit)
}

fn is_file(arguments: &ReplayJournalArguments) -> bool {
    Path::new(&arguments.subject).is_file()
}

fn subjects(arguments: &ReplayJournalArguments) -> anyhow::Result<Vec<PathBuf>> {
    if is_file(arguments) {
        return Ok(vec![arguments.subject.clone().into()]);
    }
    let run = find_run(&arguments.store.open(), &arguments.subject)?;
    let found = journals(&run.path).context("list the journals")?;
    if found.is_empty() {
        return Err(usage(format!(
            "{} has no journals; record them with `{}`",
            run.path.display(),
            invocation::command(["run", "--journal"])
        )));
    }
    Ok(found)
}

fn refused(error: &JournalError) -> SetupError {
    match error.is_usage() {
        true => SetupError::Usage(error.to_string()),
        false => SetupError::Environment(error.to_string()),
    }
}

fn text(path: &Path, replayed: &Replayed, time: Duration) -> String {
    let Replayed { header, steps, entries, bytes, .. } = replayed;
    let mut text = format!(
        "{}  {steps} steps, {entries} entries, {:.1} MB in {:.2} s, {:.0} steps/s",
        name(path),
        *bytes as f64 / 1e6,
        time.as_secs_f64(),
        *steps as f64 / time.as_secs_f64().max(1e-9),
    );
    let recorded = header.mutant.as_deref().unwrap_or("none");
    let by = replayed.mutant.map_or("none".to_owned(), |mutant| mutant.to_string());
    if recorded != "none" || by != "none" {
        text += &format!(", recorded under mutant {recorded}, replayed under {by}");
    }
    if header.build != env!("CARGO_PKG_VERSION") {
        text += &format!(", written by build {}", header.build);
    }
    if let Some(torn) = replayed.torn {
        text += &format!(", ignored a torn tail of {} bytes at offset {}", torn.bytes, torn.offset);
    }
    match &replayed.divergence {
        None => text += ": identical\n",
        Some(divergence) => {
            text +=
                &format!(": DIFFERENT at step {}\n  {}\n", divergence.step, divergence.headline);
            text.extend(lines(divergence).iter().map(|line| format!("    {line}\n")));
            text += &format!("    and {} identical lines\n", divergence.alike);
        }
    }
    text
}

fn object(path: &Path, replayed: &Replayed, time: Duration) -> serde_json::Value {
    let header = &replayed.header;
    let divergence = replayed.divergence.as_ref().map(|it| {
        json!({
            "step": it.step, "headline": it.headline, "inputs": it.inputs,
            "recorded": it.recorded, "replayed": it.replayed, "alike": it.alike,
        })
    });
    json!({
        "event": "journal", "path": path, "node": header.settings.id, "boot": header.boot,
        "build": header.build, "recorded_mutant": header.mutant,
        "replayed_mutant": replayed.mutant.map(|mutant| mutant.to_string()),
        "steps": replayed.steps, "entries": replayed.entries, "bytes": replayed.bytes,
        "time_s": time.as_secs_f64(),
        "torn": replayed.torn.map(|torn| json!({"offset": torn.offset, "bytes": torn.bytes})),
        "divergence": divergence,
    })
}

#[cfg(test)]
mod tests {
    use whitewater_server::Mutant;

    use super::*;

    #[test]
    fn rules_are_the_papers_or_a_mutants() {
        assert_eq!(rules("none").unwrap(), UnderRules::Of(None));
        assert_eq!(rules("no-dedupe").unwrap(), UnderRules::Of(Some(Mutant::NoDedupe)));
        let error = rules("nobody").unwrap_err().to_string();
        assert!(error.contains("no-dedupe") && error.ends_with(", none"), "{error}");
    }
}
