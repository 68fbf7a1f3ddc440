//! The part of a deterministic run that stays in real time.

use std::fs;
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use whitewater_checker::internal::{EXECUTION, MILLISECOND, STALLS, TURNS, secrets};
use whitewater_checker::recording::fact::Fact;
use whitewater_checker::run::certainty::Look;
use whitewater_checker::store::run_folder::{DATA, Environment, HISTORY};
use whitewater_history::event::Event;
use whitewater_history::internal::free_memory;
use whitewater_processes::SetupError;
use whitewater_schedule::cluster::node_name;
use whitewater_schedule::cluster::tier::Tier;
use whitewater_schedule::timing::Timing;
use whitewater_target::internal::variables_read;
use whitewater_tracer::{CpuSplit, FOLDER, Frozen, START_NS, Settings, Summary};

use super::debugger;
use super::execution::{Execution, Variables};
use super::lines::Programs;
use super::protocol::{Answer, Job, Message};
use super::replay::Replay;
use super::surroundings::{Surroundings, foreign_folders};
use crate::error::format_error;
use crate::machine::environment;
use crate::machine::tracer::{TraceRequest, TracerEvent, TracerProcess, refusal};
use crate::run::conclude::{Executed, conclude};
use crate::run::fail_fast::{InterimChecks, pause_after};
use crate::run::progress::Progress;
use crate::run::setup::{Interceptor, MachineSupport, check_machine, create_folder};
use crate::run::{
    Cancellation, FinishedRun, ProgressSink, Recipe, RunConfig, RunEvent, relative_to_cwd,
};
use crate::store::{RunFolder, masking};

/// Names a file that receives a line for each intercepted call.
const CALL_LOG: &str = "WHITEWATER_CALL_LOG";
const SPIN_LIMIT_MS: u64 = 10_000;
/// The real time without any progress after which a run is given up.
const SILENCE_MAX: Duration = Duration::from_secs(600);
/// The same for a run that has been cancelled.
const SILENCE_MAX_CANCELLED: Duration = Duration::from_secs(10);
/// Stalls are far too short to cause an election. That is the job of the faults.
const STALL_MAX_MS: u64 = 30;
const STALLS_PER_ELECTION: u64 = 25;
/// An interim check is assumed to take this fraction of the run so far. Its real duration must not affect the run.
const CHECK_COST_DIVISOR: u32 = 50;
const DESCRIPTION: &str = "deterministic: one thread runs at a time on a virtual clock, so latencies are modelled, and races between memory accesses are not tested";

pub(in crate::run) fn execute(
    mut config: RunConfig,
    recipe: Recipe,
    sink: ProgressSink,
    cancellation: &Cancellation,
) -> anyhow::Result<FinishedRun> {
    check_options(&config)?;
    let replay = Replay::from_environment(&recipe)?;
    let (variables, surroundings, date_note) = inputs(&config, &recipe, replay.as_ref())?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let support = runtime.block_on(check_machine(&mut config, Interceptor::Tracer))?;
    let (started, load) = (jiff::Timestamp::now(), environment::load_average());
    let (_lock, folder) = create_folder(&config, started)?;
    let progress = Progress::new(sink);
    progress.report(RunEvent::Started { folder: &folder.path, plan: &config.plan });
    progress.report(RunEvent::VirtualTime(Duration::ZERO));
    progress.info("deterministic run; times are virtual");
    date_note.iter().for_each(|it| progress.info(it));
    let job = job(&config, recipe, support, &variables);
    folder.write_json(Job::FILE, &job)?;
    let settings = settings(&job, &config, &folder, &surroundings, replay.as_ref());
    let mut tracer = TracerProcess::start(&request(&job, &config, settings, &variables))?;
    let mut time_ns = (START_NS, START_NS);
    let mut programs = Programs::new(config.options.line_coverage.clone());
    let traced = (&mut tracer, &mut programs);
    let end = follow(traced, &config, &folder, &progress, cancellation, &mut time_ns);
    fs::remove_file(folder.join(Job::FILE))?;
    let (memory, data) = (tracer.data.take(), folder.join(DATA));
    let save_data = || {
        memory.iter().try_for_each(|it| {
            copy_folder(format!("/proc/self/fd/{}", it.as_raw_fd()).as_ref(), &data)
        })
    };
    let warn = |line: &str| progress.report(RunEvent::Notice(line));
    let (mut executed, mut summary) = match end {
        Ok(End::Finished(executed, summary, cpu)) => (executed.with_cpu(cpu), summary),
        Ok(End::Frozen(frozen)) => {
            save_data()?;
            masking::mask_logs(&folder, warn);
            masking::mask_data(&folder, warn);
            let replay = replay.expect("only a replay has a time to stop at");
            let offer = debugger::offer(&frozen, &replay, &folder, &progress, cancellation);
            runtime.block_on(offer)?;
            return Err(debugger::Stopped { is_exact: frozen.divergence.is_none() }.into());
        }
        Err(error) => {
            drop(tracer);
            let executed = record_refusal(&error, &config, &folder, time_ns);
            // The first error is the one to report.
            let _ =
                runtime
                    .block_on(conclude(config, (folder, started), executed, &progress, || Ok(())));
            return Err(error);
        }
    };
    discarded_files(&summary).iter().for_each(|it| progress.info(it));
    if config.options.line_coverage.is_some() {
        let hits = std::mem::take(&mut summary.hits);
        let saved = programs.save(&folder, &hits, (executed.time_ns.0, executed.final_ns()));
        warn(&saved.unwrap_or_else(|error| format!("warning: no line coverage: {error:#}")));
    }
    let Environment { server_files, fault_tier, .. } = executed.environment;
    let mut execution =
        Execution::new(job.recipe, variables, surroundings, summary, &server_files, &folder.path)?;
    execution.comparison = replay.map(|it| it.compare(&execution));
    folder.write_json(EXECUTION, &execution)?;
    execution.comparison.iter().for_each(|it| warn(&format!("replay: {}", it.text)));
    let (fault_tier, load_average) = (format!("{DESCRIPTION}; {fault_tier}"), (load, load));
    executed.environment = Environment {
        fault_tier,
        load_average,
        ..environment::collect(&folder.path, server_files)
    };
    runtime.block_on(conclude(config, (folder, started), executed, &progress, save_data))
}

/// A replay has the inputs of its original. The last result is a sentence about the date.
fn inputs(
    config: &RunConfig,
    recipe: &Recipe,
    replay: Option<&Replay>,
) -> Result<(Variables, Surroundings, Option<String>), SetupError> {
    if let Some(Replay { original, .. }) = replay {
        return Ok((original.variables_for_replay()?, original.surroundings.clone(), None));
    }
    let (here, text) = config.target.source().unzip();
    let mut texts =
        if let Recipe::Command { flags, .. } = recipe { flags.clone() } else { Vec::new() };
    texts.extend(text.map(String::from));
    texts.extend(variables_read().into_iter().filter_map(|it| std::env::var(it).ok()));
    let (surroundings, note) = Surroundings::find(here, &texts)?;
    Ok((Variables::current(), surroundings, note))
}

/// Adds the reason to the history, where a later `check` looks for it.
fn record_refusal(
    error: &anyhow::Error,
    config: &RunConfig,
    folder: &RunFolder,
    time_ns: (u64, u64),
) -> Executed {
    let reason = secrets::redact(&format_error(error)).to_string();
    let append = || -> anyhow::Result<()> {
        let mut history = fs::read(folder.join(HISTORY.to_string()))?;
        // The inner process may have been killed in the middle of a line.
        history.truncate(history.iter().rposition(|it| *it == b'\n').map_or(0, |it| it + 1));
        let last = history.rsplit(|it| *it == b'\n').nth(1).unwrap_or_default();
        let last: Event = serde_json::from_slice(last)?;
        let fact = Fact::Environment { reason: reason.clone() };
        serde_json::to_writer(&mut history, &Event { time_ns: last.time_ns, ..fact.event() })?;
        history.push(b'\n');
        Ok(fs::write(folder.join(HISTORY.to_string()), history)?)
    };
    // There may be no history yet. The record has the reason in any case.
    let _ = append();
    Executed::aborted(
        config.plan.clone(),
        reason,
        environment::collect(&folder.path, Default::default()),
        time_ns,
    )
}

fn discarded_files(summary: &Summary) -> Option<String> {
    let mut private = summary.written.iter().filter(|(_, is_private)| **is_private);
    let first = private.next()?.0.display();
    let others = if private.next().is_some() {
        format!(" and other paths in {EXECUTION}")
    } else {
        String::new()
    };
    Some(format!("changes to {first}{others} were private to this run, and have been discarded"))
}

fn check_options(config: &RunConfig) -> Result<(), SetupError> {
    let mistake = if config.options.tier == Tier::Namespaces {
        "--tier namespaces uses the kernel's TCP, whose timers follow real time"
    } else if config.target.capabilities().hosts.is_some() {
        "[hosts] in the target file puts the nodes on machines that follow real time"
    } else if !config.plan.objectives.is_empty() {
        "--slo measures the server's speed, which a virtual clock does not show"
    } else {
        return Ok(());
    };
    Err(SetupError::Usage(format!("{mistake}; remove it or --deterministic")))
}

fn job(config: &RunConfig, recipe: Recipe, support: MachineSupport, variables: &Variables) -> Job {
    let earlier = if let Recipe::Test { earlier, .. } = &recipe {
        earlier.clone()
    } else {
        Default::default()
    };
    let stall_max_ms =
        STALL_MAX_MS.min(Timing::for_target(&*config.target).election_ms / STALLS_PER_ELECTION);
    let (seed, known) = (config.plan.seed, config.plan.known.clone());
    Job {
        recipe,
        seed,
        earlier,
        support,
        known,
        environment: variables.for_servers(),
        stall_max_ms,
    }
}

fn settings(
    job: &Job,
    config: &RunConfig,
    folder: &RunFolder,
    surroundings: &Surroundings,
    replay: Option<&Replay>,
) -> Settings {
    let home = job.environment.get("HOME").map(String::as_str);
    let private: Vec<PathBuf> =
        ["/tmp", "/var/tmp"].into_iter().chain(home).map(Into::into).collect();
    // A user who writes files there wants to find them afterwards.
    let own =
        config.target.source().map(|it| it.0.to_owned()).into_iter().chain(std::env::current_dir());
    Settings {
        seed: job.seed,
        stall_max_ns: job.stall_max_ms * MILLISECOND,
        spin_limit_ms: SPIN_LIMIT_MS,
        folder: folder.path.clone(),
        data: DATA.into(),
        turns: folder.join(TURNS),
        expected_turns: replay.map(|it| it.folder.join(TURNS)),
        stop_at_ns: replay.and_then(|it| it.stop_at_ns),
        call_log: std::env::var_os(CALL_LOG).map(Into::into),
        stalls: Some(folder.join(STALLS)),
        date: surroundings.date,
        file_limit: surroundings.file_limit,
        // The servers need memory too, and so may another run.
        memory_limit: free_memory().map(|it| it / 3),
        shared: own.chain(foreign_folders(&private)).collect(),
        private,
    }
}

fn request(
    job: &Job,
    config: &RunConfig,
    settings: Settings,
    variables: &Variables,
) -> TraceRequest {
    let arguments = match &job.recipe {
        Recipe::Command { .. } => vec![Job::COMMAND],
        Recipe::Test { name, .. } => vec![
            name,
            "--exact",
            "--include-ignored",
            "--nocapture",
            "--test-threads=1",
            "--color=never",
        ],
    };
    TraceRequest {
        settings,
        arguments: arguments.into_iter().map(Into::into).collect(),
        variables: variables.for_inner_process(),
        covered: (1..=config.plan.nodes)
            .filter(|_| config.options.line_coverage.is_some())
            .map(node_name)
            .collect(),
    }
}

enum End {
    Finished(Box<Executed>, Summary, CpuSplit),
    Frozen(Frozen),
}

/// Passes on the progress of the inner process, and decides when it ends early.
fn follow(
    (tracer, programs): (&mut TracerProcess, &mut Programs),
    config: &RunConfig,
    folder: &RunFolder,
    progress: &Progress,
    cancellation: &Cancellation,
    (origin_ns, now_ns): &mut (u64, u64),
) -> anyhow::Result<End> {
    let (mut checks, mut next_check, mut executed) =
        (InterimChecks::for_run(config, &folder.path), Duration::ZERO, None);
    let mut faults_began = None;
    let quoted = serde_json::to_string(&relative_to_cwd(&folder.path).to_string_lossy())?;
    loop {
        let mut answer = Answer { cancel: cancellation.reason(), certain: None };
        let silence_max = if answer.cancel.is_some() { SILENCE_MAX_CANCELLED } else { SILENCE_MAX };
        let message: Message;
        (*now_ns, message) = match tracer.next()? {
            None if tracer.last_event.elapsed() < silence_max => continue,
            None if answer.cancel.is_some() => {
                let text = format!(
                    "the run was asked to stop, and had not after {silence_max:?}. A server that spins can make a deterministic run that slow"
                );
                return Err(SetupError::Environment(text).into());
            }
            None => return Err(refusal(format!("it made no progress for {silence_max:?}"))),
            Some(TracerEvent::Message(text)) => {
                serde_json::from_str(&text.replace(FOLDER, &quoted[1..quoted.len() - 1]))?
            }
            Some(TracerEvent::Program(program)) => {
                tracer.answer(&programs.breakpoints(program))?;
                continue;
            }
            Some(TracerEvent::Frozen(frozen)) => return Ok(End::Frozen(frozen)),
            Some(TracerEvent::Failed(reason)) => return Err(refusal(reason)),
            Some(TracerEvent::Finished(summary, cpu)) => {
                let early = || {
                    refusal(format!(
                        "the process under the tracer ended before the run did{}",
                        tracer.last_output()
                    ))
                };
                return Ok(End::Finished(executed.ok_or_else(early)?, summary, cpu));
            }
        };
        progress.report(RunEvent::VirtualTime(Duration::from_nanos(*now_ns - *origin_ns)));
        message.as_event().into_iter().for_each(|event| progress.report(event));
        match message {
            Message::Origin(time_ns) => *origin_ns = time_ns,
            Message::Secrets(all) => secrets::register(all),
            Message::Executed(result) => executed = Some(result),
            Message::Failed { is_usage: true, reason } => {
                return Err(SetupError::Usage(reason).into());
            }
            Message::Failed { reason, .. } => return Err(SetupError::Environment(reason).into()),
            Message::Tick(snapshot) => {
                // The checks go on after the faults, because waiting for a recovery can take far longer than they did.
                let now = Duration::from_nanos(*now_ns);
                faults_began =
                    snapshot.faults_for.map(|it| now.saturating_sub(it)).or(faults_began);
                let due = faults_began.map(|it| now - it).filter(|time| *time >= next_check);
                if let Some((time, look)) =
                    due.and_then(|time| Some((time, checks.as_mut()?.look())))
                {
                    next_check = time + pause_after(&look, time / CHECK_COST_DIVISOR);
                    if let Look::Certain(signature) = look {
                        (answer.certain, checks) = (Some(signature), None);
                    }
                }
            }
            _ => {}
        }
        tracer.answer(&answer)?;
    }
}

/// Copies files, folders and links. The times are kept, because they decide which files are trimmed.
fn copy_folder(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (metadata, copy) = (entry.metadata()?, to.join(entry.file_name()));
        if metadata.is_dir() {
            copy_folder(&entry.path(), &copy)?;
        } else if metadata.is_symlink() {
            std::os::unix::fs::symlink(fs::read_link(entry.path())?, copy)?;
        } else if metadata.is_file() {
            fs::copy(entry.path(), &copy)?;
            fs::File::open(copy)?.set_modified(metadata.modified()?)?;
        }
    }
    Ok(())
}
