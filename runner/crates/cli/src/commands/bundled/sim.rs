//! `whitewater sim`: simulates and checks a range of seeds, and reports the violations and the
//! speed.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use clap::Args;
use serde_json::json;
use whitewater_checker::Verdict;
use whitewater_checker::store::objectives::Outcomes;
use whitewater_checker::store::run_folder::REPORT;
use whitewater_schedule::nemesis::{Requirement, default_argument, family, family_names};
use whitewater_schedule::plan::for_target::restrict_workload;
use whitewater_schedule::workload;
use whitewater_server::AnyMutant;
use whitewater_sim::{
    Batch, MainFinding, SeedOutcome, Summary, simulate, simulate_with_journals, threads,
    workload_of,
};
use whitewater_target::{BUNDLED, ServerBuild};

use crate::campaign::mutation_test::detection::Detection;
use crate::console::exit::{Exit, Expectation, expected, usage};
use crate::console::flags::seeds;
use crate::console::flags::{ExplicitFlags, Flag, StoreArguments};
use crate::console::invocation::program;
use crate::console::plan_file::read_plan;
use crate::console::progress::{Verbosity, print, print_error, print_json};
use crate::console::run_options::load_target;
use crate::console::task_progress::TaskProgress;
use crate::simulated::{Origin, save};

const LISTED_MAX: usize = 10;

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct SimArguments {
    #[command(flatten)]
    given: ExplicitFlags,
    /// Seeds to simulate: an inclusive range such as 1..200, or one seed [default: 1..200, or the
    /// seed of --plan]
    #[arg(long, value_name = "A..B", value_parser = seeds, help_heading = "Simulation")]
    pub(crate) seeds: Option<RangeInclusive<u64>>,
    /// Execute this plan.json, with each seed's background faults
    #[arg(long, value_name = "FILE", conflicts_with_all = ["time", "nodes", "workload", "faults", "rate", "clients"], help_heading = "Faults")]
    pub(crate) plan: Option<PathBuf>,
    /// Disable background network, disk and clock faults
    #[arg(long, help_heading = "Faults")]
    pub(crate) calm: bool,
    /// Simulate a mutant (the server with a deliberate bug) as a positive control
    #[arg(long, value_name = "NAME", help_heading = "Simulation")]
    pub(crate) mutant: Option<AnyMutant>,
    /// Length of each seed's fault phase, in simulated time
    #[arg(long, default_value = "60s", value_parser = crate::console::flags::duration, value_name = "DURATION", help_heading = "Faults")]
    pub(crate) time: Duration,
    /// Number of nodes [default: 3 to 6, chosen by each seed]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=15), help_heading = "Simulation")]
    pub(crate) nodes: Option<u32>,
    /// Client workload. Several workloads, separated by commas, divide the keys among them
    #[arg(long, value_delimiter = ',', default_value = workload::catalogue::DEFAULT, value_parser = clap::builder::PossibleValuesParser::new(workload::catalogue::names().into_iter().filter(|it| *it != workload::catalogue::ELECTIONS)), help_heading = "Workload")]
    pub(crate) workload: Vec<String>,
    /// Fault families to inject, separated by commas
    #[arg(long, value_delimiter = ',', default_value = default_argument(), value_parser = clap::builder::PossibleValuesParser::new(family_names()), value_name = "FAMILIES", help_heading = "Faults")]
    pub(crate) faults: Vec<String>,
    /// Total operations per simulated second
    #[arg(long, default_value_t = 200, value_name = "N", help_heading = "Workload")]
    pub(crate) rate: u32,
    /// Number of concurrent clients
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=200), help_heading = "Workload")]
    pub(crate) clients: u32,
    /// Number of worker threads, or 0 for one per core
    #[arg(long, default_value_t = 0, value_name = "N", help_heading = "Simulation")]
    pub(crate) threads: usize,
    /// Keep the first seed's run folder even if all seeds pass
    #[arg(long, help_heading = "Output")]
    pub(crate) keep: bool,
    /// Write the nodes' journals into the kept run folder, for `replay-journal`
    #[arg(long, help_heading = "Output")]
    pub(crate) journal: bool,
    #[command(flatten, next_help_heading = "Output")]
    pub(crate) store: StoreArguments,
    /// Expect a violation, optionally from a specific CHECK (a positive control). Exit with 0 if it
    /// is found and with 3 if not
    #[arg(long, value_name = "violation[:CHECK]", help_heading = "Simulation")]
    pub(crate) expect: Option<Expectation>,
    /// Print one JSON object per seed on stdout, then a summary object
    #[arg(long, help_heading = "Output")]
    pub(crate) json: bool,
}

const SEEDS: RangeInclusive<u64> = 1..=200;

const EXAMPLES: &str = "\
Runs the bundled server, its clients and faults on virtual time. The same seed,
settings and build always give the same run. For a single seed, the hash of the
history is printed.

Examples:
  # A thousand runs of the correct server
  whitewater sim --seeds 1..1000
  # Measure how often and how quickly a mutant is detected
  whitewater sim --mutant commit-old-term
  # Simulate one seed, and keep its run folder and report
  whitewater sim --seeds 17 --keep";

pub(crate) fn run(arguments: &SimArguments) -> anyhow::Result<Exit> {
    let batch = batch(arguments)?;
    let verbosity = Verbosity::new(arguments.json);
    let work = TaskProgress::start("simulating", verbosity);
    work.update("simulating", 0, batch.seeds.end() - batch.seeds.start() + 1, "seeds");
    let failed = AtomicU64::new(0);
    let on_seed = |outcome: &SeedOutcome| {
        let more = u64::from(outcome.verdict != Verdict::Pass);
        let failed = failed.fetch_add(more, Ordering::Relaxed) + more;
        work.suspend(|| print_seed(arguments, outcome));
        work.step(&format!("{failed} did not pass"));
    };
    let summary = batch.run(on_seed).map_err(usage)?;
    drop(work);
    let kept = keep_first(arguments, &batch, &summary)?;
    if arguments.json {
        print_json(&summary_json(arguments, &summary, kept.as_deref()));
    } else {
        print(&text(arguments, &summary, kept.as_deref()));
    }
    let broken = summary.violated_checks();
    let (exit, control) =
        expected(arguments.expect.as_ref(), summary.verdict(), &broken, &Outcomes::default());
    control.iter().for_each(|it| print_error(&it.message));
    Ok(exit)
}

fn batch(arguments: &SimArguments) -> anyhow::Result<Batch> {
    let swaps = |name: &&String| family(name).is_some_and(|it| it.needs == Requirement::OtherBuild);
    if let Some(name) = arguments.faults.iter().find(swaps) {
        return Err(usage(format!(
            "--faults {name} needs two server builds, but the simulator has only one; use `run`"
        )));
    }
    let given = arguments.plan.as_deref().map(read_plan).transpose()?;
    let ours = load_target(BUNDLED, &ServerBuild::default())?;
    let given = given.map(|plan| restrict_workload(plan, &*ours)).transpose()?;
    let own = given.as_ref().map(|plan| plan.seed..=plan.seed);
    Ok(Batch {
        seeds: arguments.seeds.clone().or(own).unwrap_or(SEEDS),
        fixed_plan: given,
        is_calm: arguments.calm,
        nodes: arguments.nodes,
        time_ms: arguments.time.as_millis() as u64,
        workload: workload_of(&arguments.workload.join(","), arguments.clients, arguments.rate)?,
        families: arguments.faults.clone(),
        mutant: arguments.mutant,
        threads: threads(arguments.threads),
    })
}

fn print_seed(arguments: &SimArguments, outcome: &SeedOutcome) {
    if arguments.json {
        print_json(&json!({
            "event": "seed", "seed": outcome.seed, "nodes": outcome.nodes, "verdict": outcome.verdict,
            "hash": format!("{:016x}", outcome.hash),
            "simulated_s": outcome.simulated.as_secs_f64(), "happened": outcome.events,
            "check": outcome.finding.as_ref().map(|it| &it.check),
            "anomaly": outcome.finding.as_ref().map(|it| &it.anomaly),
            "after_s": outcome.finding.as_ref().and_then(|it| it.after).map(|it| it.as_secs_f64()),
        }));
    }
}

/// Writes the run folder of the first seed with the worst verdict. If all passed, writes that of
/// the first seed if `--keep` was given.
fn keep_first(
    arguments: &SimArguments,
    batch: &Batch,
    summary: &Summary,
) -> anyhow::Result<Option<String>> {
    let worst = summary.verdict();
    let failed = summary.with_verdict(worst).next().filter(|_| worst != Verdict::Pass);
    let wanted = failed.or(summary.seeds.first().filter(|_| arguments.keep));
    let Some(outcome) = wanted else { return Ok(None) };
    let plan = batch.plan(outcome.seed).map_err(usage)?;
    let simulate = if arguments.journal { simulate_with_journals } else { simulate };
    let run = simulate(&plan, batch.mutant);
    let mutant = batch.mutant.map(|mutant| mutant.to_string());
    let origin = Origin { command: command_line(arguments, outcome.seed), mutant };
    let store = arguments.store.open();
    let folder = save(&store, &plan, &run, &origin)?;
    Ok(Some(folder.path.display().to_string()))
}

fn text(arguments: &SimArguments, summary: &Summary, kept: Option<&str>) -> String {
    let mut text = format!(
        "simulated {} seeds of {} nodes: {:.0} s in {:.1} s, {:.0} simulated seconds per second \
         per core\n",
        summary.seeds.len(),
        node_range(summary),
        summary.simulated().as_secs_f64(),
        summary.wall.as_secs_f64(),
        summary.speed(),
    );
    if let [only] = summary.seeds.as_slice() {
        text += &format!("history {:016x}\n", only.hash);
    }
    let worst = summary.verdict();
    let failed: Vec<&SeedOutcome> =
        summary.with_verdict(worst).filter(|_| worst != Verdict::Pass).collect();
    for outcome in failed.iter().take(LISTED_MAX) {
        let seed = outcome.seed;
        if let Some(MainFinding { check, headline, after, .. }) = &outcome.finding {
            let after =
                after.map_or("at the end".into(), |it| format!("after {:.1} s", it.as_secs_f64()));
            text += &format!("  seed {seed}: {check} {after}: {headline}\n");
        }
    }
    if failed.len() > LISTED_MAX {
        text += &format!("  and {} more seeds\n", failed.len() - LISTED_MAX);
    }
    let undecided = summary.with_verdict(Verdict::Undecided).count();
    if undecided > 0 && worst != Verdict::Undecided {
        text += &format!("  {undecided} more seeds are undecided\n");
    }
    if let Some(kept) = kept {
        text += &format!("report: {kept}/{REPORT}\n");
    }
    let violations = summary.with_verdict(Verdict::Violation).count();
    if let Some(mutant) = arguments.mutant {
        let detection = Detection::from(summary);
        let median = detection.median_s().map(|median_s| format!(", median {median_s:.1} s"));
        let checks: Vec<String> =
            detection.checks().iter().map(|(check, count)| format!("{check} {count}")).collect();
        text += &format!(
            "{mutant}: found in {violations} of {} seeds{}{}\n",
            summary.seeds.len(),
            median.unwrap_or_default(),
            if checks.is_empty() { String::new() } else { format!(" ({})", checks.join(", ")) },
        );
    }
    match failed.first() {
        None => text += "PASS  no violation\n",
        Some(first) => {
            text += &format!(
                "{}  {} of {} seeds\nrepeat it: {}\n",
                worst.word().to_uppercase(),
                failed.len(),
                summary.seeds.len(),
                command_line(arguments, first.seed)
            );
        }
    }
    text
}

/// The range of cluster sizes, such as `5` or `3 to 6`.
fn node_range(summary: &Summary) -> String {
    let nodes = || summary.seeds.iter().map(|outcome| outcome.nodes);
    let (least, most) = (nodes().min().unwrap_or(0), nodes().max().unwrap_or(0));
    if least == most { least.to_string() } else { format!("{least} to {most}") }
}

fn summary_json(
    arguments: &SimArguments,
    summary: &Summary,
    kept: Option<&str>,
) -> serde_json::Value {
    let worst = summary.verdict();
    let first = summary.with_verdict(worst).next().filter(|_| worst != Verdict::Pass);
    let detection = Detection::from(summary);
    json!({
        "event": "summary",
        "verdict": worst,
        "mutant": arguments.mutant.map(|mutant| mutant.to_string()),
        "seeds": summary.seeds.len(),
        "violations": summary.with_verdict(Verdict::Violation).count(),
        "undecided": summary.with_verdict(Verdict::Undecided).count(),
        "simulated_s": summary.simulated().as_secs_f64(),
        "wall_s": summary.wall.as_secs_f64(),
        "cpu_s": summary.cpu.as_secs_f64(),
        "threads": summary.threads,
        "speed": summary.speed(),
        "median_detection_s": detection.median_s(),
        "checks": detection.checks().into_iter().collect::<std::collections::BTreeMap<_, _>>(),
        "run": kept,
        "repeat": first.map(|outcome| command_line(arguments, outcome.seed)),
    })
}

fn command_line(arguments: &SimArguments, seed: u64) -> String {
    let flags = Flag::all::<SimArguments>();
    let mut given = arguments.given.clone();
    given.set("seeds", format!("{seed}..{seed}"));
    if arguments.plan.is_none() {
        given.fill_defaults(&flags, &["time", "workload", "faults", "rate", "clients"]);
    }
    let elsewhere = ["threads", "keep", "journal", "runs_dir", "expect", "json"];
    format!("{} sim {}", program(), given.to_shell_line(&flags, |key| !elsewhere.contains(&key)))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::commands::{Cli, Command};

    fn parse(line: &str) -> SimArguments {
        match Cli::try_parse_from(line.split_whitespace()).unwrap().command {
            Command::Sim(arguments) => arguments,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn the_printed_line_repeats_the_seed() {
        let arguments = parse(
            "whitewater sim --seeds 3..9 --mutant no-dedupe --time 90s --rate 80 --faults transfer --calm",
        );
        let line = command_line(&arguments, 7).replacen(program(), "whitewater", 1);
        let (again, first) = (batch(&parse(&line)).unwrap(), batch(&arguments).unwrap());
        assert_eq!(again.seeds, 7..=7, "{line}");
        assert_eq!(again.mutant, first.mutant);
        assert_eq!(again.plan(7), first.plan(7), "{line}");
    }

    #[test]
    fn seeds_are_one_or_a_range() {
        assert_eq!(seeds("17"), Ok(17..=17));
        assert_eq!(seeds("1..3"), Ok(1..=3));
        for wrong in ["", "a", "1..", "3..1", "1...3"] {
            assert!(seeds(wrong).is_err(), "{wrong}");
        }
    }
}
