//! `whitewater mutation-test` (alias `power`) and `whitewater mutants`: measure how often and how
//! quickly runs detect each mutant. Positive and negative controls validate the measurement.
//!
//! `mutation-test` saves each real run's result immediately, so an interrupted measurement loses at
//! most one run and can be resumed.

pub(crate) mod detection;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use clap::{Args, ValueEnum};
use serde_json::json;
use whitewater_checker::Verdict;
use whitewater_checker::run_folder::{PLAN, POWER, POWER_PAGE, PowerRun, write_json};
use whitewater_processes::OWN_PROGRAM;
use whitewater_reports::{Power, PowerRow, write_power};
use whitewater_server::mutants::{MutantSpec, RunSettings};
use whitewater_server::{AnyMutant, Mutant};
use whitewater_target::{BLACK_BOX, BUNDLED};

use crate::campaign::child_run::{self, RunRequest};
use crate::campaign::mutation_test::detection::{Detection, real};
use crate::cli::bundled::sim::{seeds, threads, workload_of};
use crate::console::exit::{Exit, SetupError, usage};
use crate::console::flags::{CANARY, StoreArguments, duration};
use crate::console::invocation::current_command;
use crate::console::progress::{Verbosity, print, print_error, print_json};
use crate::console::run_options::format_duration;
use crate::console::task_progress::TaskProgress;
use crate::engine::machine::environment::digest;
use crate::engine::plan::Plan;
use crate::engine::run::relative_to_cwd;
use crate::engine::workload::catalogue::{DEFAULT, TXN};
use crate::sim::Batch;

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct MutationTestArguments {
    /// Mutants and controls to test, separated by commas. The controls are `none` (the correct
    /// server) and `canary` (the checker is forced to report a violation) [default: all, unless
    /// --builds is given]
    #[arg(long, value_delimiter = ',', value_parser = mutant, value_name = "all|NAMES", help_heading = "Subjects")]
    mutants: Vec<String>,
    /// Number of real runs per mutant, with seeds starting at 1
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=1000), value_name = "N", help_heading = "Runs")]
    runs: u64,
    /// Length of each run's fault phase
    #[arg(long, default_value = "60s", value_parser = duration, value_name = "DURATION", help_heading = "Runs")]
    time: Duration,
    /// Whether to use real clusters, the simulator, or both
    #[arg(long, value_enum, default_value = "real", help_heading = "Runs")]
    layer: Layer,
    /// Seeds for the simulator
    #[arg(long, default_value = "1..100", value_parser = seeds, value_name = "A..B", help_heading = "Runs")]
    seeds: RangeInclusive<u64>,
    /// Use the workload and faults that expose each bug, instead of the defaults of `run`. A few
    /// mutants have their own plan, which ignores --time
    #[arg(long, help_heading = "Runs")]
    aimed: bool,
    /// Server to test, as for `run --target`
    #[arg(long, default_value = BUNDLED, value_name = "NAME", help_heading = "Subjects")]
    target: String,
    /// Named builds of the target's server to test. The build named `good` must have no violations
    #[arg(long, value_delimiter = ',', value_parser = build, value_name = "good=PATH,bad=PATH", help_heading = "Subjects")]
    builds: Vec<(String, PathBuf)>,
    #[command(flatten, next_help_heading = "Output")]
    store: StoreArguments,
    #[command(flatten)]
    output: OutputFormat,
}

/// The output format. The default is plain text.
#[derive(Clone, Copy, Debug, Args)]
struct OutputFormat {
    /// Print a Markdown table, as in docs/mutants.md
    #[arg(long, help_heading = "Output")]
    markdown: bool,
    /// Print one JSON object per line
    #[arg(long, conflicts_with = "markdown", help_heading = "Output")]
    json: bool,
}

const EXAMPLES: &str = "\
`3 of 5 (23-88 %), 12.1 s` means: detected in 3 of 5 runs, with a 95%
confidence interval of 23-88%, after a median of 12.1 s.

To resume an interrupted measurement, run the same command again.
`power` is an alias of this command.

Exit codes:
  0  The measurement is complete
  1  A control failed
  4  A run could not be executed; repeat the command to retry it

Examples:
  # Every mutant, with the defaults of `run` (takes hours)
  whitewater mutation-test
  # One mutant and both controls
  whitewater mutation-test --mutants no-dedupe,none,canary --runs 2
  # Every mutant, tested like a third-party server
  whitewater mutation-test --target black-box --runs 3
  # Real and simulated runs, as a Markdown table
  whitewater mutation-test --layer both --markdown
  # A good and a bad release of etcd
  whitewater mutation-test --target etcd --builds good=etcd-3.4.23,bad=etcd-3.5.1";

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Layer {
    Real,
    Sim,
    Both,
}

const ALL: &str = "all";
/// The negative control: the unmodified server.
const NONE: &str = "none";
/// The name of the build that must have no violations.
const GOOD: &str = "good";

fn mutant(name: &str) -> Result<String, String> {
    match name.parse::<AnyMutant>() {
        Err(error) if ![ALL, NONE, CANARY].contains(&name) => {
            Err(format!("{error}; also accepted: {ALL}, {NONE}, {CANARY}"))
        }
        _ => Ok(name.to_owned()),
    }
}

fn build(text: &str) -> Result<(String, PathBuf), String> {
    let parts = text.split_once('=').filter(|(name, path)| !name.is_empty() && !path.is_empty());
    let (name, path) = parts.ok_or("expected a name and an executable, such as good=./server")?;
    Ok((name.to_owned(), path.into()))
}

pub(crate) fn run(arguments: &MutationTestArguments) -> anyhow::Result<Exit> {
    let MutationTestArguments { layer, target, time, .. } = arguments;
    if *layer != Layer::Real && (target != BUNDLED || !arguments.builds.is_empty()) {
        return Err(usage(
            "--layer: only the bundled server can be simulated; use `--layer real` for other \
             servers",
        ));
    }
    let measurement = Measurement {
        simulated: (*layer != Layer::Real).then(|| (arguments.seeds.clone(), *time)),
        real: (*layer != Layer::Sim).then_some((1..=arguments.runs, *time)),
        is_aimed: arguments.aimed,
        // Stop each run as soon as a violation is certain.
        words: vec![format!("--target={target}"), "--fail-fast".into()],
        is_resumable: true,
        runs_dir: arguments.store.runs_dir.clone(),
        threads: 0,
    };
    measurement.measure(&arguments.subjects(), arguments.output)
}

#[derive(Debug, Args)]
#[command(after_help = MUTANTS_EXAMPLES)]
pub(crate) struct MutantsArguments {
    /// Simulate each mutant with these seeds and report the detection rate. By default, mutants are
    /// only listed
    #[arg(long, value_name = "A..B", value_parser = seeds)]
    seeds: Option<RangeInclusive<u64>>,
    /// Length of each seed's fault phase, in simulated time
    #[arg(long, default_value = "60s", value_parser = duration, value_name = "DURATION")]
    time: Duration,
    /// Run a real cluster of each mutant with these seeds, one at a time, using the workload and
    /// faults that expose its bug
    #[arg(long, value_name = "A..B", value_parser = seeds)]
    real: Option<RangeInclusive<u64>>,
    /// Length of each real run's fault phase
    #[arg(long, default_value = "40s", value_parser = duration, value_name = "DURATION")]
    real_time: Duration,
    /// Only these mutants, separated by commas
    #[arg(long, value_delimiter = ',', value_name = "NAMES")]
    only: Vec<AnyMutant>,
    #[command(flatten, next_help_heading = "Output")]
    store: StoreArguments,
    /// Number of worker threads, or 0 for one per core
    #[arg(long, default_value_t = 0, value_name = "N")]
    threads: usize,
    #[command(flatten)]
    output: OutputFormat,
}

const MUTANTS_EXAMPLES: &str = "\
Examples:
  # List the mutants and their bugs
  whitewater mutants
  # Measure which ones the simulator detects, and how quickly
  whitewater mutants --seeds 1..100
  # Test one mutant on real clusters
  whitewater mutants --real 1..2 --only no-dedupe
  # Both, as a Markdown table
  whitewater mutants --seeds 1..100 --real 1..2 --markdown";

/// Lists the mutants, and optionally tests each with the workload and faults that expose it.
pub(crate) fn mutants(arguments: &MutantsArguments) -> anyhow::Result<Exit> {
    let only = &arguments.only;
    let measurement = Measurement {
        simulated: arguments.seeds.clone().map(|seeds| (seeds, arguments.time)),
        real: arguments.real.clone().map(|seeds| (seeds, arguments.real_time)),
        is_aimed: true,
        words: Vec::new(),
        is_resumable: false,
        runs_dir: arguments.store.runs_dir.clone(),
        threads: arguments.threads,
    };
    let mutants = AnyMutant::all().filter(|mutant| only.is_empty() || only.contains(mutant));
    measurement.measure(&mutants.map(Subject::from_mutant).collect::<Vec<_>>(), arguments.output)
}

impl MutationTestArguments {
    fn subjects(&self) -> Vec<Subject> {
        let is_all = self.mutants.iter().any(|name| name == ALL)
            || self.mutants.is_empty() && self.builds.is_empty();
        let controls = [
            Subject::new(NONE, "control: no bug, so no violation may be found", Some(false)),
            Subject::new(
                CANARY,
                "control: the checker is forced to report a violation",
                Some(true),
            ),
        ];
        // Only the bundled server has mutants.
        let mutants =
            AnyMutant::all().filter(|_| !is_all || [BUNDLED, BLACK_BOX].contains(&&*self.target));
        let all = mutants.map(Subject::from_mutant).chain(controls.clone());
        let named = all.filter(|it| is_all || self.mutants.contains(&it.name));
        let builds = self.builds.iter().map(|(name, path)| {
            let subject = match name == GOOD {
                true => controls[0].clone(),
                false => Subject::new(name, "a build with a bug", None),
            };
            Subject { name: name.clone(), program: Some(path.clone()), ..subject }
        });
        named.chain(builds).collect()
    }
}

/// The subject of a set of runs: a server with a bug, or a control.
#[derive(Clone, Debug)]
struct Subject {
    name: String,
    /// A description of the bug.
    broken: &'static str,
    mutant: Option<AnyMutant>,
    /// Another build of the server.
    program: Option<PathBuf>,
    /// For a control: `true` if every run must find a violation, `false` if none may.
    has_to_find: Option<bool>,
}

impl Subject {
    fn new(name: &str, broken: &'static str, has_to_find: Option<bool>) -> Self {
        Self { name: name.to_owned(), broken, mutant: None, program: None, has_to_find }
    }

    fn from_mutant(mutant: AnyMutant) -> Self {
        Self { mutant: Some(mutant), ..Self::new(mutant.name(), mutant.broken(), None) }
    }

    fn spec(&self) -> Option<&'static MutantSpec> {
        self.mutant?.general().map(Mutant::spec)
    }

    /// Whether the bug is in transactions, so that no other workload can expose it.
    fn needs_transactions(&self) -> bool {
        matches!(self.mutant, Some(AnyMutant::Transaction(_)))
    }
}

/// The plans that `--aimed` uses for bugs that need fault timings which random schedules rarely
/// hit.
const PLANS: [(Mutant, &str); 4] = [
    (Mutant::StaleVoteCounted, include_str!("../../../plans/stale-vote-counted.json")),
    (Mutant::LengthBeforeTerm, include_str!("../../../plans/length-before-term.json")),
    (Mutant::ChunkMisplaced, include_str!("../../../plans/chunk-misplaced.json")),
    (Mutant::NoBacktrack, include_str!("../../../plans/no-backtrack.json")),
];

/// A range of seeds, and the length of the fault phase.
type Seeds = (RangeInclusive<u64>, Duration);

/// The runs to execute for each subject.
struct Measurement {
    simulated: Option<Seeds>,
    real: Option<Seeds>,
    /// Real runs use the workload and faults that expose the bug.
    is_aimed: bool,
    /// Extra arguments for every real run.
    words: Vec<String>,
    /// Reuse saved results of real runs, and write an HTML summary.
    is_resumable: bool,
    runs_dir: PathBuf,
    /// The number of simulator threads, or 0 for one per core.
    threads: usize,
}

/// The detection results for one subject. A layer that was not run is `None`.
struct Measured<'a> {
    subject: &'a Subject,
    simulated: Option<Detection>,
    real: Option<Detection>,
}

impl Measurement {
    /// Executes the runs, and prints each subject's row as soon as it is complete.
    fn measure(&self, subjects: &[Subject], output: OutputFormat) -> anyhow::Result<Exit> {
        let work = TaskProgress::start("testing", Verbosity::new(output.json));
        let seeds = self.simulated.iter().chain(&self.real);
        let seeds = seeds.map(|(seeds, _)| seeds.end() - seeds.start() + 1).sum::<u64>();
        work.update("testing", 0, seeds * subjects.len() as u64, "runs");
        if output.markdown {
            work.suspend(|| print(&format!("{}\n\n{HEAD}", self.in_words())));
        }
        let mut all = Vec::new();
        for subject in subjects {
            let simulated = self.simulate(subject, &work)?;
            let mut real = self.real.as_ref().map(|_| Detection::default());
            for seed in self.real.iter().flat_map(|(seeds, _)| seeds.clone()) {
                match self.real_run(subject, seed)? {
                    Ok(run) => real.get_or_insert_default().0.push(run),
                    Err(exit) => {
                        drop(work);
                        if self.is_resumable {
                            print_error(&format!(
                                "interrupted; resume with `{}`",
                                current_command()
                            ));
                        }
                        return Ok(exit);
                    }
                }
                work.step(&subject.name);
            }
            let measured = Measured { subject, simulated, real };
            work.suspend(|| match output {
                OutputFormat { json: true, .. } => print_json(&measured.row_json()),
                OutputFormat { markdown: true, .. } => print(&measured.row_markdown()),
                _ => print(&measured.row()),
            });
            all.push(measured);
        }
        drop(work);
        if !output.json {
            print(&summary(&all));
        }
        if self.is_resumable {
            write_power(&self.runs_dir, &self.page(&all))?;
            let page = relative_to_cwd(&self.runs_dir.join(POWER_PAGE));
            print_error(&format!("report  {}", page.display()));
        }
        Ok(end(&all))
    }

    fn page<'a>(&self, all: &'a [Measured<'a>]) -> Power<'a> {
        let rows = all.iter().flat_map(|measured| {
            let Subject { name, broken, has_to_find, .. } = measured.subject;
            measured.layers().map(|(layer, detection)| PowerRow {
                name,
                broken,
                has_to_find: *has_to_find,
                layer,
                found: detection.found(),
                median_s: detection.median_s(),
                check: detection.checks().into_iter().next().map(|(check, _)| check),
                runs: &detection.0,
            })
        });
        Power {
            headline: match summary(all).trim() {
                "" => "Only controls were run".to_owned(),
                lines => format!("By {}", lines.replace("\n\n", "; by ")),
            },
            method: self.in_words().replace('`', ""),
            command: current_command(),
            doubts: all.iter().filter_map(Measured::failed_control).chain(failed(all)).collect(),
            rows: rows.collect(),
        }
    }

    fn simulate(
        &self,
        subject: &Subject,
        work: &TaskProgress,
    ) -> anyhow::Result<Option<Detection>> {
        // The canary works only in real runs.
        let seeds = self.simulated.as_ref().filter(|_| subject.has_to_find != Some(true));
        let Some((seeds, time)) = seeds else { return Ok(None) };
        let batch = Batch {
            seeds: seeds.clone(),
            nodes: Some(5),
            time_ms: time.as_millis() as u64,
            workload: workload_of(
                if subject.needs_transactions() { TXN } else { DEFAULT },
                10,
                200,
            )?,
            families: crate::engine::nemesis::default_families(),
            fixed_plan: None,
            is_calm: false,
            mutant: subject.mutant,
            threads: threads(self.threads),
        };
        let summary = batch.run(|_| work.step(&subject.name)).map_err(SetupError::Usage)?;
        Ok(Some(Detection::from(&summary)))
    }

    /// Executes a run, unless its result is already saved. The inner `Err` is the exit status after
    /// a signal.
    fn real_run(&self, subject: &Subject, seed: u64) -> anyhow::Result<Result<PowerRun, Exit>> {
        let (programs, arguments) = (self.programs(subject), self.arguments(subject, seed));
        if let Some(run) = self.saved_run(&programs, &arguments) {
            return Ok(Ok(run));
        }
        if let Some((path, text)) = self.plan(subject, seed) {
            let plan =
                Plan { seed, ..Plan::from_json(text.as_bytes()).map_err(anyhow::Error::msg)? };
            let written =
                fs::create_dir_all(&self.runs_dir).and_then(|()| write_json(&path, &plan));
            written.with_context(|| format!("write {}", path.display()))?;
        }
        let ended = child_run::block_on(child_run::execute(&RunRequest {
            arguments: arguments.iter().map(Into::into).collect(),
            time: self.real.as_ref().map(|(_, time)| *time).unwrap_or_default(),
            part: None,
            runs_dir: self.runs_dir.clone(),
        }))?;
        if let Some(exit) = ended.interrupted {
            return Ok(Err(exit));
        }
        let run = PowerRun { programs, arguments, ..real(seed, ended) };
        // A run that could not be executed is not saved, so it is retried next time.
        if self.is_resumable && run.failed.is_none() {
            self.note(&run)?;
        }
        Ok(Ok(run))
    }

    fn note(&self, run: &PowerRun) -> anyhow::Result<()> {
        // Another measurement may be running. If the file system has no locks, a lost result only
        // means that the run is repeated.
        let _held = File::open(&self.runs_dir).ok().filter(|folder| folder.lock().is_ok());
        POWER
            .write(&self.runs_dir, self.saved().iter().chain([run]))
            .context("save the result of a run")
    }

    fn saved(&self) -> Vec<PowerRun> {
        POWER.read_leniently(&self.runs_dir, &mut Vec::new())
    }

    fn saved_run(&self, programs: &[String], arguments: &[String]) -> Option<PowerRun> {
        let saved = if self.is_resumable { self.saved() } else { Vec::new() };
        saved.into_iter().find(|run| run.programs == programs && run.arguments == arguments)
    }

    /// The digests that identify the runner, the server and the target file.
    fn programs(&self, subject: &Subject) -> Vec<String> {
        let target = self.words.iter().filter_map(|word| word.strip_prefix("--target="));
        let files = [Path::new(OWN_PROGRAM)].into_iter().chain(subject.program.as_deref());
        files.chain(target.map(Path::new)).filter_map(digest).collect()
    }

    /// The path and content of the subject's fixed plan, if it has one.
    fn plan(&self, subject: &Subject, seed: u64) -> Option<(PathBuf, &'static str)> {
        let spec = subject.spec().filter(|_| self.is_aimed)?;
        let (_, text) = PLANS.iter().find(|(mutant, _)| *mutant == spec.mutant)?;
        Some((self.runs_dir.join(format!("{}-{seed}.{PLAN}", spec.name)), text))
    }

    fn arguments(&self, subject: &Subject, seed: u64) -> Vec<String> {
        let time_ms = self.real.as_ref().map_or(0, |(_, time)| time.as_millis());
        let mut words = self.words.clone();
        let plan = self.plan(subject, seed);
        match &plan {
            Some((path, _)) => words.push(format!("--plan={}", path.display())),
            None => words.extend([format!("--seed={seed}"), format!("--time={time_ms}ms")]),
        }
        words.push("--keep-data=never".to_owned());
        match &subject.program {
            Some(program) => words.push(format!("--server={}", program.display())),
            None if subject.has_to_find == Some(false) => {}
            None => words.push(format!("--mutant={}", subject.name)),
        }
        if subject.needs_transactions() {
            words.push(format!("--workload={TXN}"));
        }
        if let Some(spec) = subject.spec().filter(|_| self.is_aimed && plan.is_none()) {
            let RunSettings { workload, faults, rate, snapshot_entries } = spec.real;
            words.extend([
                format!("--workload={workload}"),
                format!("--faults={faults}"),
                format!("--rate={rate}"),
            ]);
            words.extend(snapshot_entries.map(|entries| format!("--snapshot-entries={entries}")));
        }
        words
    }

    /// Describes the method, as in `Simulated: seeds 1..100 of 60s. Real runs: seeds 1..5 of 60s,
    /// with default settings.`
    fn in_words(&self) -> String {
        let of = |(seeds, time): &Seeds| {
            format!("seeds {}..{} of {}", seeds.start(), seeds.end(), format_duration(*time))
        };
        let how = match self.is_aimed {
            true => "with the workload and faults, or the plan, that expose each bug",
            false => "with default settings",
        };
        let simulated = self.simulated.iter().map(|it| format!("Simulated: {}.", of(it)));
        let real = self.real.iter().map(|it| format!("Real runs: {}, {how}.", of(it)));
        simulated.chain(real).collect::<Vec<_>>().join(" ")
    }
}

const HEAD: &str = "\
| mutant | bug | rule | seam | exposed by | simulator | real runs | runs for 95 % | first check to fire | model checker |
|---|---|---|---|---|---|---|---|---|---|
";

impl Measured<'_> {
    fn layers(&self) -> impl Iterator<Item = (&'static str, &Detection)> {
        let simulated = self.simulated.iter().map(|it| ("simulator", it));
        simulated.chain(self.real.iter().map(|it| ("real runs", it)))
    }

    fn row(&self) -> String {
        let mut row = format!("{:26} {}\n", self.subject.name, self.subject.broken);
        for (layer, detection) in self.layers() {
            let runs = detection.found().runs_for_95();
            let runs = runs.map(|runs| format!("; {runs} runs for 95 %")).unwrap_or_default();
            let checks = detection.checks().into_iter();
            let checks: Vec<String> =
                checks.map(|(name, count)| format!("{name} {count}")).collect();
            let checks =
                if checks.is_empty() { String::new() } else { format!("; {}", checks.join(", ")) };
            row += &format!("  {layer}  {}{runs}{checks}\n", detection.cell());
        }
        row
    }

    fn row_markdown(&self) -> String {
        let Subject { name, .. } = self.subject;
        let spec = self.subject.spec();
        let cell = |detection: &Option<Detection>| {
            detection.as_ref().map_or("not run".to_owned(), Detection::cell)
        };
        let runs = self.real.as_ref().and_then(|it| it.found().runs_for_95());
        // Prefer real runs, because they are what users see.
        let found = [&self.real, &self.simulated].into_iter().flatten();
        let checks = found.map(Detection::checks).find(|checks| !checks.is_empty());
        let checks = checks.unwrap_or_default().into_iter().take(2).map(|(check, _)| check);
        let cells = [
            format!("`{name}`"),
            self.subject.broken.to_owned(),
            spec.map(|spec| spec.rule.to_owned()).unwrap_or_default(),
            spec.map(|spec| spec.bug.seam().to_owned()).unwrap_or_default(),
            spec.map(|spec| spec.expose.to_owned()).unwrap_or_default(),
            cell(&self.simulated),
            cell(&self.real),
            runs.map(|runs| runs.to_string()).unwrap_or_default(),
            checks.collect::<Vec<_>>().join(", "),
            if spec.is_some_and(|spec| spec.is_model_checked) { "found" } else { "" }.to_owned(),
        ];
        format!("| {} |\n", cells.join(" | "))
    }

    fn row_json(&self) -> serde_json::Value {
        let (simulated, real) = (self.simulated.as_ref(), self.real.as_ref());
        let checks = |it: &Detection| it.checks().into_iter().collect::<BTreeMap<_, _>>();
        json!({
            "mutant": self.subject.name,
            "broken": self.subject.broken,
            "rule": self.subject.spec().map(|spec| spec.rule),
            "seeds": simulated.map(|it| it.0.len()),
            "found": simulated.map(|it| it.found().hits),
            "interval": simulated.map(|it| it.found().interval()),
            "runs_for_95": simulated.and_then(|it| it.found().runs_for_95()),
            "median_detection_s": simulated.and_then(Detection::median_s),
            "checks": simulated.map(checks),
            "real_runs": real.map(|it| it.0.len()),
            "real_found": real.map(|it| it.found().hits),
            "real_passed": real.map(|it| it.rate(Verdict::Pass).hits),
            "real_interval": real.map(|it| it.found().interval()),
            "real_runs_for_95": real.and_then(|it| it.found().runs_for_95()),
            "real_median_s": real.and_then(Detection::median_s),
            "real_checks": real.map(checks),
            "real": real.map(|it| it.0.iter().map(|run| json!({
                "seed": run.seed, "run": run.run, "verdict": run.verdict, "check": run.check,
                "after_s": run.after_s, "failed": run.failed,
            })).collect::<Vec<_>>()),
            "model_checked": self.subject.spec().is_some_and(|spec| spec.is_model_checked),
        })
    }

    /// Explains why this control failed, which invalidates the measurement. Returns `None` if it
    /// succeeded or is not a control.
    fn failed_control(&self) -> Option<String> {
        let has_to_find = self.subject.has_to_find?;
        let name = &self.subject.name;
        let is_wrong = |run: &&PowerRun| {
            run.failed.is_none() && (run.verdict == Verdict::Violation) != has_to_find
        };
        let (layer, run) =
            self.layers().find_map(|(layer, runs)| Some((layer, runs.0.iter().find(is_wrong)?)))?;
        let found = match &run.check {
            Some(check) => format!("`{check}` reported a violation in a correct server"),
            None => {
                "the checker was forced to report a violation, but none was reported".to_owned()
            }
        };
        let folder = run.run.as_ref().map(|run| format!(", run {run}")).unwrap_or_default();
        Some(format!("the control `{name}` failed ({layer}, seed {}{folder}): {found}", run.seed))
    }
}

/// Summarizes each layer, as in `real runs: 33 of 35 bugs found, 30 of them in most runs`.
fn summary(all: &[Measured<'_>]) -> String {
    let mut bugs: BTreeMap<String, Vec<&Detection>> = BTreeMap::new();
    for measured in all.iter().filter(|it| it.subject.has_to_find.is_none()) {
        let workload = if measured.subject.needs_transactions() { " (--workload txn)" } else { "" };
        for (layer, runs) in measured.layers() {
            bugs.entry(format!("{layer}{workload}")).or_default().push(runs);
        }
    }
    let line = |(layer, bugs): (String, Vec<&Detection>)| {
        let rates: Vec<_> = bugs.iter().map(|runs| runs.found()).collect();
        let found = rates.iter().filter(|rate| rate.hits > 0).count();
        let mostly = rates.iter().filter(|rate| 2 * rate.hits > rate.runs).count();
        format!("\n{layer}: {found} of {} bugs found, {mostly} of them in most runs\n", bugs.len())
    };
    bugs.into_iter().map(line).collect()
}

/// The error of the first real run that could not be executed. Such a run says nothing about its
/// bug.
fn failed(all: &[Measured<'_>]) -> Option<String> {
    let why = all.iter().find_map(|it| it.real.as_ref()?.failed())?;
    Some(format!("some real runs could not be executed: {why}"))
}

/// The overall exit status. A failed control outranks a run that could not be executed.
fn end(all: &[Measured<'_>]) -> Exit {
    let controls: Vec<String> = all.iter().filter_map(Measured::failed_control).collect();
    controls.iter().for_each(|why| print_error(&format!("error: {why}")));
    let failed = failed(all).inspect(|why| print_error(&format!("error: {why}")));
    match (controls.is_empty(), failed) {
        (false, _) => Exit::Violation,
        (true, Some(_)) => Exit::Environment,
        (true, None) => Exit::Pass,
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::cli::{Cli, Command};
    use crate::engine::nemesis::family_names;
    use crate::engine::workload;

    fn subjects(line: &str) -> Vec<Subject> {
        let words = ["whitewater", "mutation-test"].into_iter().chain(line.split_whitespace());
        let Command::Power(arguments) = Cli::try_parse_from(words).unwrap().command else {
            panic!()
        };
        arguments.subjects()
    }

    fn measurement(runs_dir: &Path) -> Measurement {
        Measurement {
            simulated: None,
            real: Some((1..=3, Duration::from_secs(60))),
            is_aimed: false,
            words: vec!["--fail-fast".into()],
            is_resumable: true,
            runs_dir: runs_dir.to_owned(),
            threads: 1,
        }
    }

    fn runs(verdicts: &[Verdict]) -> Option<Detection> {
        let of = |(seed, verdict): (u64, &Verdict)| {
            let found = (*verdict == Verdict::Violation).then_some(("read-index".to_owned(), 1.5));
            let (check, after_s) = found.unzip();
            PowerRun { seed, verdict: *verdict, check, after_s, ..PowerRun::default() }
        };
        Some(Detection((1..).zip(verdicts).map(of).collect()))
    }

    #[test]
    fn subjects_are_all_mutants_or_the_named_ones() {
        let names =
            |line: &str| subjects(line).into_iter().map(|it| it.name).collect::<Vec<_>>().join(" ");
        assert_eq!(subjects("").len(), AnyMutant::all().count() + 2);
        assert_eq!(names("--mutants canary,no-dedupe,none"), "no-dedupe none canary");
        assert_eq!(names("--target etcd"), "none canary");
        assert_eq!(names("--target etcd --builds good=a,3.5.1=b"), "good 3.5.1");
        let built = subjects("--builds good=a,bad=b");
        let is_sound = |it: &Subject| it.program.is_some() && it.has_to_find == Some(false);
        assert_eq!(built.iter().map(is_sound).collect::<Vec<_>>(), [true, false]);
    }

    #[test]
    fn aimed_runs_use_the_settings_that_expose_the_bug() {
        let mut measurement = measurement(Path::new("runs"));
        let [subject] = &subjects("--mutants no-dedupe")[..] else { panic!() };
        let plain = [
            "--fail-fast",
            "--seed=2",
            "--time=60000ms",
            "--keep-data=never",
            "--mutant=no-dedupe",
        ];
        assert_eq!(measurement.arguments(subject, 2), plain);
        measurement.is_aimed = true;
        assert!(measurement.arguments(subject, 2).contains(&"--workload=append".to_owned()));
        for (mutant, _) in PLANS {
            let words = measurement.arguments(&Subject::from_mutant(AnyMutant::General(mutant)), 2);
            let plan = crate::console::flags::arguments(&words).unwrap().plan.unwrap();
            assert_eq!(plan, Path::new(&format!("runs/{mutant}-2.plan.json")));
        }
    }

    #[test]
    fn a_measurement_resumes_only_with_the_same_programs_and_arguments() {
        let folder = tempfile::tempdir().unwrap();
        let mut measurement = measurement(folder.path());
        let [subject] = &subjects("--mutants no-dedupe")[..] else { panic!() };
        let (programs, arguments) =
            (measurement.programs(subject), measurement.arguments(subject, 1));
        let Detection(made) = runs(&[Verdict::Violation]).unwrap();
        let made = PowerRun { programs, arguments, ..made[0].clone() };
        POWER.write(folder.path(), [&made]).unwrap();
        assert_eq!(measurement.real_run(subject, 1).unwrap(), Ok(made.clone()));
        let is_made = |it: &Measurement, programs: &[String], seed| {
            it.saved_run(programs, &it.arguments(subject, seed)).is_some()
        };
        assert!(is_made(&measurement, &made.programs, 1));
        assert!(!is_made(&measurement, &made.programs, 2));
        assert!(!is_made(&measurement, &["another".into()], 1));
        measurement.is_resumable = false;
        assert!(!is_made(&measurement, &made.programs, 1), "`mutants` always measures again");
    }

    #[test]
    fn measurements_side_by_side_lose_no_run() {
        let folder = tempfile::tempdir().unwrap();
        let measurement = &measurement(folder.path());
        let note = |seed| measurement.note(&PowerRun { seed, ..PowerRun::default() }).unwrap();
        std::thread::scope(|scope| {
            for first in [0, 10, 20, 30] {
                scope.spawn(move || (first..first + 10).for_each(note));
            }
        });
        assert_eq!(measurement.saved().len(), 40);
    }

    #[test]
    fn a_failed_control_is_reported_and_exits_with_1() {
        use Verdict::{Pass, Undecided, Violation};
        for (name, verdicts, expected) in [
            ("none", &[Pass, Undecided][..], None),
            ("none", &[Pass, Violation], Some("`none` failed (real runs, seed 2): `read-index`")),
            ("canary", &[Violation, Violation], None),
            (
                "canary",
                &[Violation, Pass],
                Some("`canary` failed (real runs, seed 2): the checker was forced"),
            ),
            ("no-dedupe", &[Pass, Violation], None),
        ] {
            let subject = &subjects(&format!("--mutants {name}"))[0];
            let measured = Measured { subject, simulated: None, real: runs(verdicts) };
            let why = measured.failed_control();
            assert_eq!(why.is_some(), expected.is_some(), "{name}: {why:?}");
            assert!(why.unwrap_or_default().contains(expected.unwrap_or_default()), "{name}");
            let exit = if expected.is_some() { Exit::Violation } else { Exit::Pass };
            assert_eq!(end(&[measured]), exit, "{name}");
        }
    }

    #[test]
    fn rows_show_rate_time_and_runs_needed() {
        use Verdict::{Pass, Undecided, Violation};
        let subject = &subjects("--mutants no-dedupe")[0];
        let real = runs(&[Violation, Pass, Violation, Undecided, Violation]);
        let measured = Measured { subject, simulated: None, real };
        let row = measured.row();
        assert!(
            row.ends_with("real runs  3 of 5 (23–88 %), 1.5 s; 4 runs for 95 %; read-index 3\n"),
            "{row}"
        );
        let row = measured.row_markdown();
        assert!(
            row.contains(" | not run | 3 of 5 (23–88 %), 1.5 s | 4 | read-index |  |\n"),
            "{row}"
        );
        assert_eq!(row.matches('|').count(), HEAD.lines().next().unwrap().matches('|').count());
        let row = measured.row_json();
        assert_eq!((&row["real_found"], &row["real_passed"]), (&json!(3), &json!(1)));
        assert_eq!(
            summary(&[measured]),
            "\nreal runs: 1 of 1 bugs found, 1 of them in most runs\n"
        );
    }

    #[test]
    fn the_page_names_every_mutant() {
        let page = include_str!("../../../../docs/mutants.md");
        for mutant in AnyMutant::all() {
            let cell = format!("| `{mutant}` | {} |", mutant.broken());
            let hint = "run: whitewater mutation-test --mutants NAME --layer both --markdown";
            assert!(page.contains(&cell), "{mutant} is not in docs/mutants.md; {hint}");
        }
    }

    #[test]
    fn every_mutant_names_a_valid_workload_and_faults() {
        for spec in &whitewater_server::mutants::CATALOGUE {
            let real = spec.real;
            assert!(
                workload::catalogue::names().contains(&real.workload),
                "{}: {real:?}",
                spec.name
            );
            for family in real.faults.split(',') {
                assert!(family_names().contains(&family), "{}: {family}", spec.name);
            }
        }
    }
}
