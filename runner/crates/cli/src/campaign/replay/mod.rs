//! `whitewater replay`: repeats a failed run and measures how often its violation recurs. `shrink`
//! starts from the same [`OriginalRun`].
//!
//! A run in real time repeats the plan but not the interleaving. A deterministic run ([`exact`]) or a simulated one is
//! repeated once, and must be identical.

mod exact;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use serde_json::{Value, json};
use whitewater_checker::Verdict;
use whitewater_checker::run::custom::Test;
use whitewater_checker::run::ranking;
use whitewater_checker::store::rate::Rate;
use whitewater_checker::store::run_folder::{
    Environment, HISTORY, LAST_FAILED, PLAN, Part, REPLAY_RUNS, REPLAYS, REPORT, RunRecord,
    WITNESS_PLAN,
};
use whitewater_engine::machine::environment;
use whitewater_engine::reproducer::rule::{Shown, shown_again};
use whitewater_engine::run::deterministic::{Execution, StopAt};
use whitewater_engine::run::relative_to_cwd;
use whitewater_engine::store::{Lock, RunFolder, Store};
use whitewater_processes::OWN_PROGRAM;
use whitewater_schedule::plan::Plan;
use whitewater_server::AnyMutant;
use whitewater_sim as sim;
use whitewater_sim::SeedOutcome;

use crate::campaign::child_run::{DETERMINISTIC, FollowUp, RunRequest, RunResult};
use crate::campaign::executor::{Each, Executor, Jobs, Origin};
use crate::campaign::shrink::edits::from_witness;
use crate::console::archive::OpenedRun;
use crate::console::exit::{Exit, SetupError, usage};
use crate::console::flags::StoreArguments;
use crate::console::invocation;
use crate::console::plan_file::read_plan;
use crate::console::progress::Verbosity;
use crate::console::run_options::has_build;
use crate::console::stored_runs::find_run;
use crate::console::stored_runs::record_or_reconstruction;

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ReplayArguments {
    /// A run with a violation, or any deterministic run: a folder, an id prefix, `latest`, `last-failed`, or the
    /// exported file of a deterministic run
    #[arg(default_value = LAST_FAILED)]
    run: String,
    /// Number of repeats [default: 10, or 1 for a deterministic or simulated run]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1000), value_name = "N")]
    times: Option<u32>,
    /// Look for a deterministic run that fails like this real-time run, with up to --times seeds
    #[arg(long, conflicts_with_all = ["witness", "keep_going"])]
    deterministic: bool,
    /// Freeze a deterministic run at a time such as 12.5s, or at its `violation`, and print how to attach gdb
    #[arg(long, value_parser = |text: &str| text.parse::<StopAt>().map(|_| text.to_owned()), value_name = "TIME|violation", conflicts_with = "times")]
    stop_at: Option<String>,
    /// Write a core file of each node at that time, or at the violation, and exit. This needs gdb
    #[arg(long, conflicts_with = "times")]
    core: bool,
    /// The target file of a deterministic run, if it has moved
    #[arg(long, value_name = "FILE")]
    target: Option<PathBuf>,
    /// The server executable of a deterministic run, if it has moved
    #[arg(long, value_name = "PATH")]
    server: Option<PathBuf>,
    /// Use only the clients and the key that appear in the violation's witness
    #[arg(long)]
    witness: bool,
    /// Finish every run, even after its violation is certain
    #[arg(long)]
    keep_going: bool,
    /// Count the finished runs of an interrupted replay in real time
    #[arg(long, conflicts_with_all = ["deterministic", "stop_at", "core"])]
    resume: bool,
    #[command(flatten)]
    jobs: Jobs,
    #[command(flatten)]
    store: StoreArguments,
    /// Print one JSON object per run on stdout, then a summary object
    #[arg(long)]
    json: bool,
}

impl ReplayArguments {
    fn stops(&self) -> bool {
        self.stop_at.is_some() || self.core
    }
}

/// The default number of repeats of a run in real time.
const TIMES: u32 = 10;

const EXAMPLES: &str = "\
Exit codes:
  0  A deterministic run was identical, and had no violation or was stopped
  1  The same violation occurred at least once
  3  The violation was not reproduced

Examples:
  # Repeat the newest run with a violation ten times
  whitewater replay
  # Repeat a specific run three times
  whitewater replay 7f3a --times 3
  # Freeze a deterministic run at its violation, to attach a debugger
  whitewater replay --stop-at violation";

pub(crate) fn run(arguments: &ReplayArguments) -> anyhow::Result<Exit> {
    let executor = &mut Executor::new(arguments.jobs, arguments.stops())?;
    Ok(replay(executor, arguments, Verbosity::new(arguments.json))?.exit)
}

/// Replays a run that has just failed in real time, to measure its reproduction rate.
pub(crate) fn after_run(
    executor: &mut Executor,
    folder: &Path,
    times: u32,
) -> anyhow::Result<FollowUp> {
    let arguments = ReplayArguments {
        run: folder.display().to_string(),
        times: Some(times),
        deterministic: false,
        stop_at: None,
        core: false,
        target: None,
        server: None,
        witness: false,
        keep_going: false,
        resume: false,
        jobs: Jobs::default(),
        store: StoreArguments::containing(folder),
        json: false,
    };
    replay(executor, &arguments, Verbosity::SILENT)
}

fn replay(
    executor: &mut Executor,
    arguments: &ReplayArguments,
    verbosity: Verbosity,
) -> anyhow::Result<FollowUp> {
    let run = OpenedRun::open(&arguments.store.open(), &arguments.run)?;
    if let Some(execution) = Execution::read(&run.folder.path)? {
        return exact::replay(executor, arguments, &run, &execution, verbosity);
    } else if arguments.stops()
        || arguments.target.is_some()
        || arguments.server.is_some()
        || run.archive().is_some()
    {
        return Err(usage(format!(
            "{} is not a deterministic run, which --stop-at, --core, --target, --server and exported files need; to look for one with the same failure, run `{}`",
            run.folder.id,
            invocation::command(["replay", &run.folder.id, "--deterministic"])
        )));
    }
    let original = OriginalRun::find(&arguments.store.open(), &arguments.run)?;
    verbosity.info(&format!(
        "{}: {}, {}",
        original.folder.id,
        original.signature,
        original.plan.size()
    ));
    if original.record.settings.is_simulated() {
        return in_simulator(arguments, &original, verbosity);
    }
    if arguments.deterministic {
        return exact::search(executor, &original, arguments.times.unwrap_or(TIMES), verbosity);
    }
    // Save the rate only if both the plan and the server are unchanged. Otherwise it does not
    // describe the original run.
    let saves_rate = !original.warn_of_another_build(verbosity) && !arguments.witness;
    on_processes(executor, arguments, &original, saves_rate, verbosity)
}

fn plan_of(
    arguments: &ReplayArguments,
    original: &OriginalRun,
    verbosity: Verbosity,
) -> anyhow::Result<Plan> {
    if !arguments.witness {
        return Ok(original.plan.clone());
    }
    let findings = original.record.analysis.checks.iter().flat_map(|check| &check.findings);
    let Some(witness) = findings.filter_map(|finding| finding.witness.as_ref()).next() else {
        return Err(usage(
            "--witness: this violation was found in the servers' own data, not in client \
             operations; remove --witness",
        ));
    };
    let plan = from_witness(&original.plan, witness);
    verbosity.info(&format!("--witness reduced the plan to {}", plan.size()));
    fs::create_dir_all(original.folder.join(REPLAY_RUNS)).context("create the replay folder")?;
    original.folder.write_json(WITNESS_PLAN, &plan)?;
    Ok(plan)
}

fn on_processes(
    executor: &mut Executor,
    arguments: &ReplayArguments,
    original: &OriginalRun,
    mut saves_rate: bool,
    verbosity: Verbosity,
) -> anyhow::Result<FollowUp> {
    let plan = plan_of(arguments, original, verbosity)?;
    let part = Part::Replay { run: original.folder.id.clone() };
    let runs_dir = original.folder.join(REPLAY_RUNS);
    let stops_at = (!arguments.keep_going).then_some(&*original.signature);
    let wanted = original.run_request(plan, runs_dir, part, stops_at);
    let mut rate = Rate::default();
    let mut failed = 0;
    let mut missing = None;
    let mut others = BTreeMap::new();
    let times = arguments.times.unwrap_or(TIMES);
    executor.keep_journal(&wanted.runs_dir, &[], Origin::new(None), arguments.resume)?;
    let requests = std::iter::repeat_n(wanted, times as usize);
    let end = executor.execute(&mut Each::new(requests, |at, ended| {
        let shown = Reproduction::from_run(&ended, &original.signature);
        if saves_rate && ended.record.as_ref().is_some_and(|it| original.has_other_server(it)) {
            verbosity.warn(
                "the server has been rebuilt since the original run; the rate applies to the new \
                 build",
            );
            saves_rate = false;
        }
        report_run((at as u32 + 1, times), &shown, &ended, verbosity);
        match (shown, ended.folder) {
            (Reproduction::Failed(why), _) => {
                failed += 1;
                missing = Some(format!("`replay` could not be executed: {why}"));
                return Ok(true);
            }
            (Reproduction::Other(signature), Some(folder)) => {
                others.entry(signature).or_insert(folder);
            }
            (shown, _) => rate.hits += u64::from(shown == Reproduction::Same),
        }
        rate.runs += 1;
        if saves_rate {
            original.folder.write_json(REPLAYS, &rate)?;
        }
        Ok(true)
    }))?;
    if end.signal().is_none() {
        executor.finish();
    }
    if rate.runs > 0 && saves_rate {
        whitewater_reports::write_all(&original.folder.path).context("write the report")?;
    }
    if !saves_rate {
        verbosity.info(
            "this rate is not added to the original report, because the plan or the server \
             differs",
        );
    }
    let failed_too = match failed {
        0 => String::new(),
        failed => format!("; {failed} more could not be executed"),
    };
    verbosity.info(&format!("reproduced in {rate}{failed_too}"));
    verbosity.event(&summary(&original.folder, Some(&original.signature), rate, failed));
    let exit = end.signal().unwrap_or(match (rate.hits, rate.runs) {
        (0, 0) => Exit::Environment,
        (0, _) => Exit::Undecided,
        _ => Exit::Violation,
    });
    Ok(FollowUp { exit, missing: missing.filter(|_| rate.runs == 0), others })
}

fn report_run(
    (number, times): (u32, u32),
    shown: &Reproduction,
    ended: &RunResult,
    verbosity: Verbosity,
) {
    let took_ms = ended.record.as_ref().map_or(0, |record| record.duration_ms);
    let took = match took_ms {
        0 => String::new(),
        ms => format!(", {:.1} s", ms as f64 / 1e3),
    };
    let folder = ended.folder.as_deref();
    let report = folder.map(|it| format!("  {}", relative_to_cwd(&it.join(REPORT)).display()));
    let report = report.filter(|_| matches!(shown, Reproduction::Same | Reproduction::Other(_)));
    verbosity.info(&format!("{number:4} of {times}  {shown}{took}{}", report.unwrap_or_default()));
    verbosity.event(&json!({
        "event": "run", "number": number, "shown": shown.word(), "other": shown.other(), "run": folder,
        "duration_ms": took_ms,
    }));
}

fn summary(folder: &RunFolder, signature: Option<&str>, rate: Rate, failed: u32) -> Value {
    let (low, high) = rate.interval();
    json!({
        "event": "summary", "run": folder.path, "signature": signature,
        "hits": rate.hits, "runs": rate.runs, "low": low, "high": high, "failed": failed,
    })
}

/// Replays a simulated run. The same seed gives the same run, unless the server or the simulator
/// has changed.
fn in_simulator(
    arguments: &ReplayArguments,
    original: &OriginalRun,
    verbosity: Verbosity,
) -> anyhow::Result<FollowUp> {
    if arguments.witness {
        return Err(usage(
            "--witness does not work for simulated runs, because removing clients changes the \
             run; use `shrink` to find a smaller plan",
        ));
    }
    // An unreadable history gives a different hash, which is reported below.
    let recorded = HISTORY.read_leniently(&original.folder.path, &mut Vec::new());
    let then = sim::hash_of(&recorded);
    let outcome =
        sim::outcome(&original.plan, original.plan.seed, original.mutant()?).map_err(usage)?;
    let shown = Reproduction::from_run(&simulated(&outcome), &original.signature);
    let is_identical = outcome.hash == then;
    verbosity.info(&match is_identical {
        true => format!("{shown}: the same run, bit for bit (history {then:016x})"),
        false => format!(
            "{shown}, but the run differs (history {then:016x}, now {:016x}): the server or the \
             simulator has changed",
            outcome.hash
        ),
    });
    verbosity.event(&json!({
        "event": "run", "number": 1, "shown": shown.word(), "run": null, "is_identical": is_identical,
        "other": shown.other(), "duration_ms": outcome.simulated.as_millis() as u64,
    }));
    let rate = Rate { hits: u64::from(shown == Reproduction::Same), runs: 1 };
    verbosity.event(&summary(&original.folder, Some(&original.signature), rate, 0));
    Ok(FollowUp::new(if rate.hits > 0 { Exit::Violation } else { Exit::Undecided }, None))
}

/// The result of a simulated run, which has no folder.
pub(crate) fn simulated(outcome: &SeedOutcome) -> RunResult {
    let signature = outcome.finding.as_ref().map(|it| format!("{}/{}", it.check, it.anomaly));
    let record = RunRecord { verdict: outcome.verdict, signature, ..RunRecord::default() };
    RunResult { record: Some(record), ..RunResult::default() }
}

pub(crate) struct OriginalRun {
    pub(crate) folder: RunFolder,
    pub(crate) record: RunRecord,
    pub(crate) plan: Plan,
    /// The signature that a run must have to count as a reproduction.
    pub(crate) signature: String,
    /// Whether its flags have been replaced with those of another build.
    pub(crate) is_other_build: bool,
    /// A lock that protects the run folder from being pruned.
    _shield: Option<Lock>,
}

impl OriginalRun {
    /// Finds a run by the name the user gave. Fails if the run has no violation.
    pub(crate) fn find(store: &Store, name: &str) -> anyhow::Result<Self> {
        let folder = find_run(store, name)?;
        let record = record_or_reconstruction(&folder)?;
        if let Some(test) = Test::read(&folder.path)?.filter(|_| record.settings.setup.is_empty()) {
            return Err(usage(format!(
                "{} was made by the test {}, and only that test has its server settings and its \
                 client; to repeat it, run: {}",
                folder.id, test.name, test.command
            )));
        }
        let signature = record.signature.clone().or_else(|| ranking::signature(&record.analysis));
        let Some(signature) = signature else {
            let plan = folder.join(PLAN).display().to_string();
            let again = invocation::command(["run", "--plan", &plan]);
            return Err(usage(format!(
                "{} has no violation to reproduce (verdict: {}); to execute its plan again, run \
                 `{again}`",
                folder.id, record.verdict
            )));
        };
        let plan = read_plan(&folder.join(PLAN))?;
        Ok(Self {
            _shield: folder.lock_in_use(),
            folder,
            record,
            plan,
            signature,
            is_other_build: false,
        })
    }

    /// Makes further runs use the server that these flags select.
    pub(crate) fn use_build(&mut self, flags: &[String]) {
        let is_kept = |it: &&String| *it != DETERMINISTIC || self.is_deterministic();
        let flags = Vec::from_iter(flags.iter().filter(is_kept).cloned());
        self.is_other_build = flags != self.setup();
        if self.is_other_build {
            (self.record.settings.setup, self.record.environment) = (flags, Environment::default());
        }
    }

    pub(crate) fn is_deterministic(&self) -> bool {
        self.record.settings.setup.iter().any(|it| it == "--deterministic")
    }

    /// The flags that select and configure the same server.
    pub(crate) fn setup(&self) -> Vec<String> {
        self.record.settings.server_flags()
    }

    pub(crate) fn mutant(&self) -> Result<Option<AnyMutant>, SetupError> {
        let name = self.record.settings.mutant.as_deref();
        let mutant = name.map(str::parse).transpose();
        mutant.map_err(|error| SetupError::Usage(format!("{}: {error}", self.folder.id)))
    }

    pub(crate) fn run_request(
        &self,
        plan: Plan,
        runs_dir: PathBuf,
        part: Part,
        stops_at: Option<&str>,
    ) -> RunRequest {
        let mut arguments: Vec<OsString> = vec!["--keep-data=never".into()];
        arguments.extend(stops_at.map(|signature| format!("--fail-fast={signature}").into()));
        arguments.extend(self.setup().into_iter().map(Into::into));
        let time = Duration::from_millis(self.plan.time_ms);
        // Each run of a replay builds the server.
        let is_exclusive = matches!(part, Part::Replay { .. })
            && self.setup().windows(2).any(|it| it[0] == "--target" && has_build(&it[1]));
        RunRequest {
            arguments,
            plan: Some(plan),
            time,
            part: Some(part),
            runs_dir,
            is_exclusive,
            ..RunRequest::default()
        }
    }

    /// The original server's files and their digests. Older records have only the executable's
    /// digest.
    fn original_server_files(&self) -> BTreeMap<PathBuf, String> {
        let Environment { server_digest, server_files, .. } = &self.record.environment;
        if !server_files.is_empty() || server_digest.is_empty() {
            return server_files.clone();
        }
        let program = self.record.settings.server.as_deref().unwrap_or(OWN_PROGRAM);
        BTreeMap::from([(program.into(), server_digest.clone())])
    }

    /// Whether `record` used a different server than the original run. The target file may have
    /// rebuilt it in between.
    pub(crate) fn has_other_server(&self, record: &RunRecord) -> bool {
        let [then, now] = [&self.record, record].map(|record| &record.environment);
        let is_known = !then.server_files.is_empty() && !now.server_files.is_empty();
        is_known && then.server_digest != now.server_digest
    }

    /// Warns if the server has changed since the original run, and returns whether it has.
    pub(crate) fn warn_of_another_build(&self, verbosity: Verbosity) -> bool {
        let is_other = |(file, then): &(PathBuf, String)| {
            environment::digest(file).is_some_and(|now| now != *then)
        };
        let others: Vec<_> = self.original_server_files().into_iter().filter(is_other).collect();
        for (file, _) in &others {
            let commit = &self.record.environment.tool_commit;
            let name = match file.to_str() {
                Some(OWN_PROGRAM) if commit.is_empty() => "whitewater itself".to_owned(),
                Some(OWN_PROGRAM) => format!("whitewater itself (originally commit {commit})"),
                _ => file.display().to_string(),
            };
            verbosity.warn(&format!(
                "{name} has changed since the original run; the results below apply to the \
                 current version"
            ));
        }
        !others.is_empty()
    }
}

/// The result of a repeated run, as a replay reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reproduction {
    Same,
    /// A different violation, with this signature.
    Other(String),
    Nothing(Verdict),
    /// The run could not be executed, so it says nothing about the server.
    Failed(String),
}

impl Reproduction {
    pub(crate) fn from_run(ended: &RunResult, wanted: &str) -> Self {
        match (ended.error(), &ended.record) {
            (None, Some(record)) => match shown_again(record, wanted) {
                Shown::Same => Reproduction::Same,
                Shown::Other(signature) => Reproduction::Other(signature),
                _ => Reproduction::Nothing(record.verdict),
            },
            (error, _) => Reproduction::Failed(error.unwrap_or_default()),
        }
    }

    fn other(&self) -> Option<&str> {
        if let Reproduction::Other(signature) = self { Some(signature) } else { None }
    }

    fn word(&self) -> &'static str {
        match self {
            Reproduction::Same => "same",
            Reproduction::Other(_) => "other",
            Reproduction::Nothing(_) => "nothing",
            Reproduction::Failed(_) => "failed",
        }
    }
}

impl std::fmt::Display for Reproduction {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Reproduction::Same => f.write_str("reproduced"),
            Reproduction::Other(signature) => write!(f, "different violation: {signature}"),
            Reproduction::Nothing(verdict) => write!(f, "not reproduced ({verdict})"),
            Reproduction::Failed(reason) => {
                write!(f, "could not be executed (not counted): {reason}")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use whitewater_checker::recording::target::BUNDLED;
    use whitewater_checker::store::run_folder::Settings;

    use super::*;

    #[test]
    fn only_the_same_signature_is_the_same_violation() {
        let record = |verdict, signature: Option<&str>| RunRecord {
            verdict,
            signature: signature.map(str::to_owned),
            ..RunRecord::default()
        };
        let shown = |record: RunRecord| {
            Reproduction::from_run(
                &RunResult { record: Some(record), ..RunResult::default() },
                "a/b",
            )
        };
        assert_eq!(shown(record(Verdict::Violation, Some("a/b"))), Reproduction::Same);
        assert_eq!(
            shown(record(Verdict::Violation, Some("a/c"))),
            Reproduction::Other("a/c".into())
        );
        assert_eq!(shown(record(Verdict::Pass, None)), Reproduction::Nothing(Verdict::Pass));
        assert_eq!(
            shown(record(Verdict::Undecided, None)),
            Reproduction::Nothing(Verdict::Undecided)
        );
        let failed = Some("exit code 4: the disk is full".to_owned());
        let full = Reproduction::from_run(&RunResult { failed, ..RunResult::default() }, "a/b");
        assert_eq!(
            full.to_string(),
            "could not be executed (not counted): exit code 4: the disk is full"
        );
        assert!(matches!(
            Reproduction::from_run(&RunResult::default(), "a/b"),
            Reproduction::Failed(_)
        ));
    }

    fn original(record: RunRecord) -> OriginalRun {
        let folder = RunFolder { id: "x".into(), path: "x".into() };
        let plan = Plan::from_json(PLAN_TEXT.as_bytes()).unwrap();
        OriginalRun {
            folder,
            record,
            plan,
            signature: "a/b".into(),
            _shield: None,
            is_other_build: false,
        }
    }

    #[test]
    fn a_changed_server_is_detected_before_and_after_a_run() {
        let folder = tempfile::tempdir().unwrap();
        let [program, script] = ["sh", "server.py"].map(|name| folder.path().join(name));
        let record = || {
            let files = [&program, &script].map(|it| (it.clone(), environment::digest(it)));
            let files: BTreeMap<_, _> =
                files.into_iter().filter_map(|(file, digest)| Some((file, digest?))).collect();
            let environment = environment::collect(folder.path(), files);
            RunRecord { environment, ..RunRecord::default() }
        };
        [&program, &script].iter().for_each(|file| std::fs::write(file, "1").unwrap());
        let then = original(record());
        assert!(
            !then.warn_of_another_build(Verbosity::SILENT) && !then.has_other_server(&record())
        );
        std::fs::write(&script, "2").unwrap();
        assert!(then.warn_of_another_build(Verbosity::SILENT) && then.has_other_server(&record()));
        std::fs::remove_file(&script).unwrap();
        assert!(!then.warn_of_another_build(Verbosity::SILENT));
        assert!(!then.has_other_server(&RunRecord::default()), "the server is unknown");
    }

    #[test]
    fn server_flags_are_derived_for_older_records() {
        let of =
            |settings: Settings| original(RunRecord { settings, ..RunRecord::default() }).setup();
        let settings = Settings {
            target: "etcd".into(),
            server: Some("/bin/etcd".into()),
            ..Settings::default()
        };
        assert_eq!(of(settings.clone()), ["--target", "etcd", "--server", "/bin/etcd"]);
        let mutant = Settings {
            target: BUNDLED.into(),
            mutant: Some("canary".into()),
            ..Settings::default()
        };
        assert_eq!(of(mutant), ["--mutant", "canary"]);
        let setup = vec!["--tier=proxy".to_owned()];
        assert_eq!(of(Settings { setup: setup.clone(), ..settings }), setup);
    }

    const PLAN_TEXT: &str = r#"{"seed":1,"nodes":3,"time_ms":1000,"families":[],"faults":[],"requirements":{},
        "workload":{"name":"register","clients":1,"keys":1,"rate":0,"operation_deadline_ms":1000,"operations_per_key":300,"unknown_per_key":20}}"#;
}
