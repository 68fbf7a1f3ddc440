//! `whitewater power` and `mutants`: which planted bugs runs find, how often and how soon, with controls that say whether
//! to believe it.
//!
//! What each real run came to is written down at once, so that who measures loses one run at most and goes on.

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
use whitewater_server::Mutant;
use whitewater_server::mutants::{CATALOGUE, Card, Real};
use whitewater_target::BUNDLED;

use super::run::in_words;
use super::sim::{seeds, threads, workload_of};
use crate::detection::{Detection, real};
use crate::environment::digest;
use crate::exit::{Exit, Refusal, usage};
use crate::flags::{CANARY, StoreArguments, duration};
use crate::invocation::typed;
use crate::long_work::LongWork;
use crate::plan::Plan;
use crate::progress::{Loudness, print, print_error, print_json};
use crate::run::seen_from_here;
use crate::series::{self, Wanted};
use crate::sim::Batch;
use crate::workload::catalogue::DEFAULT;

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct PowerArguments {
    /// Which mutants, separated by commas, and the controls: `none`, a sound server, and `canary`, a checker that is told to
    /// report a violation [default: all of them, or with --builds none]
    #[arg(long, value_delimiter = ',', value_parser = mutant, value_name = "all|NAMES")]
    mutants: Vec<String>,
    /// Real runs of each, with the seeds from 1 on
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=1000), value_name = "N")]
    runs: u64,
    /// Length of each run's fault phase
    #[arg(long, default_value = "60s", value_parser = duration, value_name = "DURATION")]
    time: Duration,
    /// What looks for them
    #[arg(long, value_enum, default_value = "real")]
    layer: Layer,
    /// Seeds of the simulator
    #[arg(long, default_value = "1..100", value_parser = seeds, value_name = "A..B")]
    seeds: RangeInclusive<u64>,
    /// Give each real run the workload and the faults that its bug needs, and not what `run` does by default; a few bugs
    /// have a plan of their own, which lasts as long as it does
    #[arg(long)]
    aimed: bool,
    /// The kind of server under test, as `run` takes it
    #[arg(long, default_value = BUNDLED, value_name = "NAME")]
    target: String,
    /// Builds of the target's server, each under a name of your own; the one called `good` must not break
    #[arg(long, value_delimiter = ',', value_parser = build, value_name = "good=PATH,bad=PATH")]
    builds: Vec<(String, PathBuf)>,
    #[command(flatten)]
    store: StoreArguments,
    #[command(flatten)]
    form: Form,
}

/// How it is told; otherwise people read it.
#[derive(Clone, Copy, Debug, Args)]
struct Form {
    /// Print the table of docs/mutants.md
    #[arg(long)]
    markdown: bool,
    /// Print one JSON object a line
    #[arg(long, conflicts_with = "markdown")]
    json: bool,
}

const EXAMPLES: &str = "\
`3 of 5 (23-88 %), 12.1 s` reads: found in 3 of 5 runs, the true share lies in between with 95 %, half of the finds came
within 12.1 s. The same call goes on where it was stopped.

Exit codes:
  0    measured                  4    a run could not be carried out; the same call makes it again
  1    a control failed

Examples:
  whitewater power                                            every mutant, as a user's runs find it: some hours
  whitewater power --mutants no-dedupe,none,canary --runs 2   one of them, and the controls
  whitewater power --layer both --markdown                    the table in docs/mutants.md
  whitewater power --target etcd --builds good=etcd-3.4.23,bad=etcd-3.5.1";

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Layer {
    Real,
    Sim,
    Both,
}

const ALL: &str = "all";
/// The server as it is.
const NONE: &str = "none";
/// The build that must not break.
const GOOD: &str = "good";

fn mutant(name: &str) -> Result<String, String> {
    match name.parse::<Mutant>() {
        Err(error) if ![ALL, NONE, CANARY].contains(&name) => {
            Err(format!("{error}; and {ALL}, {NONE}, {CANARY}"))
        }
        _ => Ok(name.to_owned()),
    }
}

fn build(text: &str) -> Result<(String, PathBuf), String> {
    let parts = text.split_once('=').filter(|(name, path)| !name.is_empty() && !path.is_empty());
    let (name, path) = parts.ok_or("expected a name and a program, such as good=./server")?;
    Ok((name.to_owned(), path.into()))
}

pub(crate) fn run(arguments: &PowerArguments) -> anyhow::Result<Exit> {
    let PowerArguments { layer, target, time, .. } = arguments;
    if *layer != Layer::Real && (target != BUNDLED || !arguments.builds.is_empty()) {
        return Err(usage(
            "--layer: the simulator has the bundled server alone; other servers need `--layer real`",
        ));
    }
    let measurement = Measurement {
        simulated: (*layer != Layer::Real).then(|| (arguments.seeds.clone(), *time)),
        real: (*layer != Layer::Sim).then_some((1..=arguments.runs, *time)),
        is_aimed: arguments.aimed,
        // What is certain need not be waited for.
        words: vec![format!("--target={target}"), "--fail-fast".into()],
        goes_on: true,
        runs_dir: arguments.store.runs_dir.clone(),
        threads: 0,
    };
    measurement.tell(&arguments.subjects(), arguments.form)
}

#[derive(Debug, Args)]
#[command(after_help = MUTANTS_EXAMPLES)]
pub(crate) struct MutantsArguments {
    /// Simulate each mutant under these seeds, and tell what was found; without, only the list
    #[arg(long, value_name = "A..B", value_parser = seeds)]
    seeds: Option<RangeInclusive<u64>>,
    /// Length of each seed's fault phase, in simulated time
    #[arg(long, default_value = "60s", value_parser = duration, value_name = "DURATION")]
    time: Duration,
    /// Run a real cluster with each mutant under these seeds, one after the other, with the faults and the
    /// workload that it needs
    #[arg(long, value_name = "A..B", value_parser = seeds)]
    real: Option<RangeInclusive<u64>>,
    /// Length of each real run's fault phase
    #[arg(long, default_value = "40s", value_parser = duration, value_name = "DURATION")]
    real_time: Duration,
    /// Only these mutants, separated by commas
    #[arg(long, value_delimiter = ',', value_name = "NAMES")]
    only: Vec<Mutant>,
    #[command(flatten)]
    store: StoreArguments,
    /// Worker threads; 0: one per core
    #[arg(long, default_value_t = 0, value_name = "N")]
    threads: usize,
    #[command(flatten)]
    form: Form,
}

const MUTANTS_EXAMPLES: &str = "\
Examples:
  whitewater mutants                                   what can be seeded, and what it breaks
  whitewater mutants --seeds 1..100                    which of them the simulator finds, and how soon
  whitewater mutants --real 1..2 --only no-dedupe      the same of real clusters, for one of them
  whitewater mutants --seeds 1..100 --real 1..2 --markdown   the table in docs/mutants.md";

/// The same with the faults and the workload that each mutant needs.
pub(crate) fn mutants(arguments: &MutantsArguments) -> anyhow::Result<Exit> {
    let only = &arguments.only;
    let measurement = Measurement {
        simulated: arguments.seeds.clone().map(|seeds| (seeds, arguments.time)),
        real: arguments.real.clone().map(|seeds| (seeds, arguments.real_time)),
        is_aimed: true,
        words: Vec::new(),
        goes_on: false,
        runs_dir: arguments.store.runs_dir.clone(),
        threads: arguments.threads,
    };
    let cards = CATALOGUE.iter().filter(|card| only.is_empty() || only.contains(&card.mutant));
    measurement.tell(&cards.map(Subject::of).collect::<Vec<_>>(), arguments.form)
}

impl PowerArguments {
    fn subjects(&self) -> Vec<Subject> {
        let is_all = self.mutants.iter().any(|name| name == ALL)
            || self.mutants.is_empty() && self.builds.is_empty();
        let controls = [
            Subject::new(NONE, "control: nothing, and nothing may be found", Some(false)),
            Subject::new(CANARY, "control: the checker is told to report a violation", Some(true)),
        ];
        // Bugs are planted in the bundled server alone.
        let cards = CATALOGUE.iter().filter(|_| !is_all || self.target == BUNDLED);
        let all = cards.map(Subject::of).chain(controls.clone());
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

/// What runs are made of: a server with a bug that is to be found, or a control.
#[derive(Clone, Debug)]
struct Subject {
    name: String,
    /// What is wrong with it.
    broken: &'static str,
    card: Option<&'static Card>,
    /// Another build of the server.
    program: Option<PathBuf>,
    /// Of a control: whether every run has to find something, or none may.
    has_to_find: Option<bool>,
}

impl Subject {
    fn new(name: &str, broken: &'static str, has_to_find: Option<bool>) -> Self {
        Self { name: name.to_owned(), broken, card: None, program: None, has_to_find }
    }

    fn of(card: &'static Card) -> Self {
        Self { card: Some(card), ..Self::new(card.name, card.broken, None) }
    }
}

/// What aimed runs carry out for bugs that take faults at moments which drawn schedules seldom meet.
const PLANS: [(Mutant, &str); 4] = [
    (Mutant::StaleVoteCounted, include_str!("../../plans/stale-vote-counted.json")),
    (Mutant::LengthBeforeTerm, include_str!("../../plans/length-before-term.json")),
    (Mutant::ChunkMisplaced, include_str!("../../plans/chunk-misplaced.json")),
    (Mutant::NoBacktrack, include_str!("../../plans/no-backtrack.json")),
];

/// Seeds, and the length of each one's fault phase.
type Seeds = (RangeInclusive<u64>, Duration);

/// Which runs are made of each subject.
struct Measurement {
    simulated: Option<Seeds>,
    real: Option<Seeds>,
    /// Real runs have the workload and the faults that the bug needs.
    is_aimed: bool,
    /// What every real run is told beside.
    words: Vec<String>,
    /// Real runs that were made before are not made again, and a page tells of all.
    goes_on: bool,
    runs_dir: PathBuf,
    /// Threads of the simulator; 0: one per core.
    threads: usize,
}

/// How often a subject's bug was found; `None`: nobody looked.
struct Measured<'a> {
    subject: &'a Subject,
    simulated: Option<Detection>,
    real: Option<Detection>,
}

impl Measurement {
    /// Makes the runs, and prints a row for each subject once it has its own.
    fn tell(&self, subjects: &[Subject], form: Form) -> anyhow::Result<Exit> {
        let work = LongWork::begin("looking", Loudness::of(form.json));
        let seeds = self.simulated.iter().chain(&self.real);
        let seeds = seeds.map(|(seeds, _)| seeds.end() - seeds.start() + 1).sum::<u64>();
        work.at("looking", 0, seeds * subjects.len() as u64, "runs");
        if form.markdown {
            work.aside(|| print(&format!("{}\n\n{HEAD}", self.in_words())));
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
                        if self.goes_on {
                            print_error(&format!("interrupted; `{}` goes on with it", typed()));
                        }
                        return Ok(exit);
                    }
                }
                work.step(&subject.name);
            }
            let measured = Measured { subject, simulated, real };
            work.aside(|| match form {
                Form { json: true, .. } => print_json(&measured.row_json()),
                Form { markdown: true, .. } => print(&measured.row_markdown()),
                _ => print(&measured.row()),
            });
            all.push(measured);
        }
        drop(work);
        if !form.json {
            print(&summary(&all));
        }
        if self.goes_on {
            write_power(&self.runs_dir, &self.page(&all))?;
            let page = seen_from_here(&self.runs_dir.join(POWER_PAGE));
            print_error(&format!("page  {}", page.display()));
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
            command: typed(),
            doubts: all.iter().filter_map(Measured::failed_control).chain(failed(all)).collect(),
            rows: rows.collect(),
        }
    }

    fn simulate(&self, subject: &Subject, work: &LongWork) -> anyhow::Result<Option<Detection>> {
        // The canary sings in real runs alone.
        let seeds = self.simulated.as_ref().filter(|_| subject.has_to_find != Some(true));
        let Some((seeds, time)) = seeds else { return Ok(None) };
        let batch = Batch {
            seeds: seeds.clone(),
            nodes: Some(5),
            time_ms: time.as_millis() as u64,
            workload: workload_of(DEFAULT, 10, 200)?,
            families: crate::nemesis::default_families(),
            given: None,
            is_calm: false,
            mutant: subject.card.map(|card| card.mutant),
            threads: threads(self.threads),
        };
        let summary = batch.run(|_| work.step(&subject.name)).map_err(Refusal::Usage)?;
        Ok(Some(Detection::from(&summary)))
    }

    /// Makes a run, unless it was made before. `Err`: a signal ended it, and is to end the caller with this.
    fn real_run(&self, subject: &Subject, seed: u64) -> anyhow::Result<Result<PowerRun, Exit>> {
        let (programs, arguments) = (self.programs(subject), self.arguments(subject, seed));
        if let Some(run) = self.made_before(&programs, &arguments) {
            return Ok(Ok(run));
        }
        if let Some((path, text)) = self.plan(subject, seed) {
            let plan = Plan { seed, ..Plan::of_json(text.as_bytes()).map_err(anyhow::Error::msg)? };
            let written =
                fs::create_dir_all(&self.runs_dir).and_then(|()| write_json(&path, &plan));
            written.with_context(|| format!("write {}", path.display()))?;
        }
        let ended = series::wait_for(series::make(&Wanted {
            arguments: arguments.iter().map(Into::into).collect(),
            time: self.real.as_ref().map(|(_, time)| *time).unwrap_or_default(),
            part: None,
            runs_dir: self.runs_dir.clone(),
        }))?;
        if let Some(exit) = ended.interrupted {
            return Ok(Err(exit));
        }
        let run = PowerRun { programs, arguments, ..real(seed, ended) };
        // What could not be carried out is tried again.
        if self.goes_on && run.failed.is_none() {
            self.note(&run)?;
        }
        Ok(Ok(run))
    }

    fn note(&self, run: &PowerRun) -> anyhow::Result<()> {
        // Somebody else may measure beside. Where a file system has no locks, a run that is lost is made again.
        let _held = File::open(&self.runs_dir).ok().filter(|folder| folder.lock().is_ok());
        POWER.write(&self.runs_dir, self.noted().iter().chain([run])).context("note a run")
    }

    fn noted(&self) -> Vec<PowerRun> {
        POWER.read_leniently(&self.runs_dir, &mut Vec::new())
    }

    fn made_before(&self, programs: &[String], arguments: &[String]) -> Option<PowerRun> {
        let noted = if self.goes_on { self.noted() } else { Vec::new() };
        noted.into_iter().find(|run| run.programs == programs && run.arguments == arguments)
    }

    /// What tells the runner, the server and its description from others.
    fn programs(&self, subject: &Subject) -> Vec<String> {
        let target = self.words.iter().filter_map(|word| word.strip_prefix("--target="));
        let files = [Path::new(OWN_PROGRAM)].into_iter().chain(subject.program.as_deref());
        files.chain(target.map(Path::new)).filter_map(digest).collect()
    }

    /// Where a run has its plan that does not draw one, and what that says.
    fn plan(&self, subject: &Subject, seed: u64) -> Option<(PathBuf, &'static str)> {
        let card = subject.card.filter(|_| self.is_aimed)?;
        let (_, text) = PLANS.iter().find(|(mutant, _)| *mutant == card.mutant)?;
        Some((self.runs_dir.join(format!("{}-{seed}.{PLAN}", card.name)), text))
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
        if let Some(card) = subject.card.filter(|_| self.is_aimed && plan.is_none()) {
            let Real { workload, faults, rate, snapshot_entries } = card.real;
            words.extend([
                format!("--workload={workload}"),
                format!("--faults={faults}"),
                format!("--rate={rate}"),
            ]);
            words.extend(snapshot_entries.map(|entries| format!("--snapshot-entries={entries}")));
        }
        words
    }

    /// `Simulated: seeds 1..100 of 60s. Real runs: seeds 1..5 of 60s, with what `run` does by default.`
    fn in_words(&self) -> String {
        let of = |(seeds, time): &Seeds| {
            format!("seeds {}..{} of {}", seeds.start(), seeds.end(), in_words(*time))
        };
        let how = match self.is_aimed {
            true => "with the workload and the faults that each bug needs, or by its own plan",
            false => "with what `run` does by default",
        };
        let simulated = self.simulated.iter().map(|it| format!("Simulated: {}.", of(it)));
        let real = self.real.iter().map(|it| format!("Real runs: {}, {how}.", of(it)));
        simulated.chain(real).collect::<Vec<_>>().join(" ")
    }
}

const HEAD: &str = "\
| mutant | what is wrong | rule | seam | makes it show | simulator | real runs | runs for 95 % | first check to fire | model checker |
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
            let runs = runs.map(|runs| format!("; {runs} for 95 %")).unwrap_or_default();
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
        let card = self.subject.card;
        let cell = |detection: &Option<Detection>| {
            detection.as_ref().map_or("not run".to_owned(), Detection::cell)
        };
        let runs = self.real.as_ref().and_then(|it| it.found().runs_for_95());
        // What a user sees counts more than what the simulator does.
        let found = [&self.real, &self.simulated].into_iter().flatten();
        let checks = found.map(Detection::checks).find(|checks| !checks.is_empty());
        let checks = checks.unwrap_or_default().into_iter().take(2).map(|(check, _)| check);
        let cells = [
            format!("`{name}`"),
            self.subject.broken.to_owned(),
            card.map(|card| card.rule.to_owned()).unwrap_or_default(),
            card.map(|card| card.bug.seam().to_owned()).unwrap_or_default(),
            card.map(|card| card.expose.to_owned()).unwrap_or_default(),
            cell(&self.simulated),
            cell(&self.real),
            runs.map(|runs| runs.to_string()).unwrap_or_default(),
            checks.collect::<Vec<_>>().join(", "),
            if card.is_some_and(|card| card.is_model_checked) { "found" } else { "" }.to_owned(),
        ];
        format!("| {} |\n", cells.join(" | "))
    }

    fn row_json(&self) -> serde_json::Value {
        let (simulated, real) = (self.simulated.as_ref(), self.real.as_ref());
        let checks = |it: &Detection| it.checks().into_iter().collect::<BTreeMap<_, _>>();
        json!({
            "mutant": self.subject.name,
            "broken": self.subject.broken,
            "rule": self.subject.card.map(|card| card.rule),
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
            "model_checked": self.subject.card.is_some_and(|card| card.is_model_checked),
        })
    }

    /// Why nothing that was measured means much; `None`: it is no control, or came out as it has to.
    fn failed_control(&self) -> Option<String> {
        let has_to_find = self.subject.has_to_find?;
        let name = &self.subject.name;
        let is_wrong = |run: &&PowerRun| {
            run.failed.is_none() && (run.verdict == Verdict::Violation) != has_to_find
        };
        let (layer, run) =
            self.layers().find_map(|(layer, runs)| Some((layer, runs.0.iter().find(is_wrong)?)))?;
        let found = match &run.check {
            Some(check) => format!("`{check}` found a violation where there is none"),
            None => "no violation was found where the checker was told to report one".to_owned(),
        };
        let folder = run.run.as_ref().map(|run| format!(", run {run}")).unwrap_or_default();
        Some(format!("the control `{name}` failed ({layer}, seed {}{folder}): {found}", run.seed))
    }
}

/// `Real runs: 33 of 35 bugs found, 30 of them in most runs.`
fn summary(all: &[Measured<'_>]) -> String {
    let mut bugs: BTreeMap<&str, Vec<&Detection>> = BTreeMap::new();
    for measured in all.iter().filter(|it| it.subject.has_to_find.is_none()) {
        measured.layers().for_each(|(layer, runs)| bugs.entry(layer).or_default().push(runs));
    }
    let line = |(layer, bugs): (&str, Vec<&Detection>)| {
        let rates: Vec<_> = bugs.iter().map(|runs| runs.found()).collect();
        let found = rates.iter().filter(|rate| rate.hits > 0).count();
        let mostly = rates.iter().filter(|rate| 2 * rate.hits > rate.runs).count();
        format!("\n{layer}: {found} of {} bugs found, {mostly} of them in most runs\n", bugs.len())
    };
    bugs.into_iter().map(line).collect()
}

/// A run that could not be carried out says nothing about its bug.
fn failed(all: &[Measured<'_>]) -> Option<String> {
    let why = all.iter().find_map(|it| it.real.as_ref()?.failed())?;
    Some(format!("not every real run could be carried out: {why}"))
}

/// What all of it comes to: a control that failed weighs more than a run that could not be carried out.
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
    use crate::nemesis::family_names;
    use crate::workload;

    fn subjects(line: &str) -> Vec<Subject> {
        let words = ["whitewater", "power"].into_iter().chain(line.split_whitespace());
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
            goes_on: true,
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
    fn what_is_measured_is_all_that_a_target_has_or_what_is_named() {
        let names =
            |line: &str| subjects(line).into_iter().map(|it| it.name).collect::<Vec<_>>().join(" ");
        assert_eq!(subjects("").len(), CATALOGUE.len() + 2);
        assert_eq!(names("--mutants canary,no-dedupe,none"), "no-dedupe none canary");
        assert_eq!(names("--target etcd"), "none canary");
        assert_eq!(names("--target etcd --builds good=a,3.5.1=b"), "good 3.5.1");
        let built = subjects("--builds good=a,bad=b");
        let is_sound = |it: &Subject| it.program.is_some() && it.has_to_find == Some(false);
        assert_eq!(built.iter().map(is_sound).collect::<Vec<_>>(), [true, false]);
    }

    #[test]
    fn a_run_is_a_default_one_or_has_what_its_bug_needs() {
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
            let words = measurement.arguments(&Subject::of(mutant.card()), 2);
            let plan = crate::flags::arguments(&words).unwrap().plan.unwrap();
            assert_eq!(plan, Path::new(&format!("runs/{mutant}-2.plan.json")));
        }
    }

    #[test]
    fn a_measurement_goes_on_with_the_same_runs_of_the_same_programs() {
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
            it.made_before(programs, &it.arguments(subject, seed)).is_some()
        };
        assert!(is_made(&measurement, &made.programs, 1));
        assert!(!is_made(&measurement, &made.programs, 2));
        assert!(!is_made(&measurement, &["another".into()], 1));
        measurement.goes_on = false;
        assert!(!is_made(&measurement, &made.programs, 1), "`mutants` measures anew");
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
        assert_eq!(measurement.noted().len(), 40);
    }

    #[test]
    fn a_control_that_failed_is_told_and_ends_with_a_violation() {
        use Verdict::{Pass, Undecided, Violation};
        for (name, verdicts, told) in [
            ("none", &[Pass, Undecided][..], None),
            ("none", &[Pass, Violation], Some("`none` failed (real runs, seed 2): `read-index`")),
            ("canary", &[Violation, Violation], None),
            (
                "canary",
                &[Violation, Pass],
                Some("`canary` failed (real runs, seed 2): no violation"),
            ),
            ("no-dedupe", &[Pass, Violation], None),
        ] {
            let subject = &subjects(&format!("--mutants {name}"))[0];
            let measured = Measured { subject, simulated: None, real: runs(verdicts) };
            let why = measured.failed_control();
            assert_eq!(why.is_some(), told.is_some(), "{name}: {why:?}");
            assert!(why.unwrap_or_default().contains(told.unwrap_or_default()), "{name}");
            let exit = if told.is_some() { Exit::Violation } else { Exit::Pass };
            assert_eq!(end(&[measured]), exit, "{name}");
        }
    }

    #[test]
    fn rows_say_how_often_how_soon_and_what_is_needed() {
        use Verdict::{Pass, Undecided, Violation};
        let subject = &subjects("--mutants no-dedupe")[0];
        let real = runs(&[Violation, Pass, Violation, Undecided, Violation]);
        let measured = Measured { subject, simulated: None, real };
        let row = measured.row();
        assert!(
            row.ends_with("real runs  3 of 5 (23–88 %), 1.5 s; 4 for 95 %; read-index 3\n"),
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
        let page = include_str!("../../../docs/mutants.md");
        for card in &CATALOGUE {
            let cell = format!("| `{}` | {} |", card.name, card.broken);
            let hint = "run: whitewater power --mutants NAME --layer both --markdown";
            assert!(page.contains(&cell), "{} is not in docs/mutants.md; {hint}", card.name);
        }
    }

    #[test]
    fn every_card_names_what_a_run_can_do() {
        for card in &CATALOGUE {
            let real = card.real;
            assert!(
                workload::catalogue::names().contains(&real.workload),
                "{}: {real:?}",
                card.name
            );
            for family in real.faults.split(',') {
                assert!(family_names().contains(&family), "{}: {family}", card.name);
            }
        }
    }
}
