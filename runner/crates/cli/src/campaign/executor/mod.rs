//! The one loop that executes many runs.
//!
//! A command is a [`Strategy`], which only chooses the next run and takes its result. The executor owns the cores, the
//! deadline, signals, runs that cannot be executed, the progress display and the [`journal`].

mod journal;
#[cfg(test)]
mod tests;

use std::io::IsTerminal;
use std::path::Path;
use std::time::Instant;

use anyhow::Context;
use clap::Args;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use whitewater_engine::machine::environment::cores;

use crate::campaign::child_run::{self, RunRequest, RunResult, Stop};
use crate::console::exit::{Exit, SetupError};
use crate::console::progress::{Verbosity, print_error};
use crate::console::signals::Signals;
use crate::console::task_progress::TaskProgress;
pub(crate) use journal::Origin;
use journal::{Journal, Name};

/// This many runs in a row that cannot be executed show a problem that more runs would not solve.
pub(crate) const FAILED_MAX: usize = 3;
/// A cluster in real time and its clients keep two cores busy, and the checker of another run uses all it can get.
const CORES_IN_REAL_TIME: u32 = 4;

#[derive(Clone, Copy, Debug, Default, Args)]
pub(crate) struct Jobs {
    /// Number of parallel runs. A deterministic run needs one core, and a run in real time four [default: one
    /// deterministic run on each core, or a single run in real time]
    #[arg(long, env = "WHITEWATER_JOBS", value_parser = clap::value_parser!(u32).range(1..), value_name = "N")]
    pub(crate) jobs: Option<u32>,
}

impl Jobs {
    /// Refuses a number of runs in real time for which the machine has too few cores.
    pub(crate) fn check_for_real_time(self, cores: u32) -> Result<(), SetupError> {
        let room = (cores / CORES_IN_REAL_TIME).max(1);
        let Some(jobs) = self.jobs.filter(|it| *it > room) else { return Ok(()) };
        Err(SetupError::Usage(format!(
            "--jobs {jobs} needs {} cores, but this machine has {cores}, and a cluster that is starved of CPU looks \
             broken; use --jobs {room}, deterministic runs, or --shard on several machines",
            jobs.saturating_mul(CORES_IN_REAL_TIME)
        )))
    }
}

pub(crate) enum Job {
    Run(Box<RunRequest>),
    /// Work for one thread of this process. If it is abandoned, it runs to its end, but nothing waits for it. The text
    /// identifies it in the journal.
    Simulation(String, Box<dyn FnOnce() -> anyhow::Result<RunResult> + Send>),
}

impl From<RunRequest> for Job {
    fn from(request: RunRequest) -> Self {
        Job::Run(Box::new(request))
    }
}

pub(crate) trait Strategy {
    /// What identifies a job when its result arrives.
    type Key;

    /// Whether [`FAILED_MAX`] errors end it. If not, its runs are of several kinds, and the others may still work.
    const STOPS_AT_ERRORS: bool = true;

    /// The next job, beside those whose results are `pending`. With none pending, `None` ends the series.
    fn next(&mut self, pending: &[&Self::Key]) -> anyhow::Result<Option<(Self::Key, Job)>>;

    fn record(&mut self, key: Self::Key, result: RunResult) -> anyhow::Result<()>;

    /// Takes a run that a signal has cut short. It says nothing about a rate, but may have found a violation.
    fn record_interrupted(&mut self, _: Self::Key, _: RunResult) -> anyhow::Result<()> {
        Ok(())
    }

    /// A job that is no longer wanted is stopped, and its run is deleted.
    fn is_wanted(&self, _: &Self::Key) -> bool {
        true
    }

    /// When to give up, even in the middle of a run.
    fn deadline(&self) -> Option<Instant> {
        None
    }

    /// Whether results must arrive in the order of their jobs. A rate needs that, because failing runs finish first.
    fn is_ordered(&self) -> bool {
        true
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// The strategy wants no more runs.
    Done,
    Budget,
    /// Runs could not be executed, for this reason.
    Errors(String),
    Signal(Exit),
}

impl End {
    /// The status that the command must exit with, if a signal arrived.
    pub(crate) fn signal(&self) -> Option<Exit> {
        if let End::Signal(exit) = self { Some(*exit) } else { None }
    }
}

enum State {
    Waiting(Job),
    Running(mpsc::UnboundedSender<Stop>),
    Ended(Box<RunResult>),
}

/// A job whose result the strategy does not have yet.
struct Slot<K> {
    number: u64,
    /// `None` once it has been abandoned.
    key: Option<K>,
    cores: u32,
    /// `None` if there is no journal.
    name: Option<Name>,
    state: State,
}

/// The state of one call of [`Executor::execute`].
struct Series<K> {
    /// In the order in which the strategy asked for them.
    slots: Vec<Slot<K>>,
    tasks: JoinSet<(u64, anyhow::Result<RunResult>)>,
    asked: u64,
    failed: usize,
    end: Option<End>,
}

/// Executes the runs of one command. From its creation on, SIGINT and SIGTERM end the current or the next series.
pub(crate) struct Executor {
    /// It has one thread, because a child gets its signal when the thread that started it exits.
    runtime: Runtime,
    signals: Signals,
    jobs: Option<u32>,
    cores: u32,
    journal: Option<Journal>,
    quiet: bool,
}

impl Executor {
    pub(crate) fn new(Jobs { jobs }: Jobs, quiet: bool) -> anyhow::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let signals = runtime.block_on(async { Signals::listen() })?;
        Ok(Self { runtime, signals, jobs, cores: cores(), journal: None, quiet })
    }

    /// How many runs in real time, and how many deterministic ones, are executed at a time.
    pub(crate) fn widths(&self) -> [u32; 2] {
        let room = (self.cores / CORES_IN_REAL_TIME).max(1);
        [self.jobs.unwrap_or(1).min(room), self.jobs.unwrap_or(self.cores).min(self.cores)]
    }

    /// Keeps a journal for this command line. With `resumes`, returns the origin of the earlier one, and uses its runs.
    pub(crate) fn keep_journal(
        &mut self,
        runs_dir: &Path,
        command: &[String],
        origin: Origin,
        resumes: bool,
    ) -> anyhow::Result<Origin> {
        let (journal, earlier) = Journal::open(runs_dir, command, &origin, resumes)?;
        if resumes && earlier.is_none() {
            print_error(
                "warning: --resume: no command with these arguments is unfinished, so this one starts over",
            );
        }
        self.journal = Some(journal);
        Ok(earlier.unwrap_or(origin))
    }

    /// Does work that has a journal of its own, also as a part of another command. That journal stays for the next time.
    pub(crate) fn with_journal<T>(
        &mut self,
        runs_dir: &Path,
        command: &[String],
        resumes: bool,
        work: impl FnOnce(&mut Self, Origin) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let new = Origin::new(None);
        let (journal, earlier) = Journal::open(runs_dir, command, &new, resumes)?;
        let outer = self.journal.replace(journal);
        let result = work(self, earlier.unwrap_or(new));
        self.journal = outer;
        result
    }

    /// Deletes the journal of a command that has its answer.
    pub(crate) fn finish(&mut self) {
        self.journal.take().into_iter().for_each(Journal::remove);
    }

    /// Executes the strategy's runs. None is left running when this returns, even after an error.
    pub(crate) fn execute<S: Strategy>(&mut self, strategy: &mut S) -> anyhow::Result<End> {
        let mut series =
            Series { slots: Vec::new(), tasks: JoinSet::new(), asked: 0, failed: 0, end: None };
        self.journal.iter_mut().for_each(|it| it.digests.clear());
        let result = self.drive(strategy, &mut series);
        series.abandon(|_| true);
        self.runtime.block_on(series.tasks.join_all());
        result.map(|()| series.end.unwrap_or(End::Done))
    }

    fn drive<S: Strategy>(
        &mut self,
        strategy: &mut S,
        series: &mut Series<S::Key>,
    ) -> anyhow::Result<()> {
        // Without a terminal, the line that a strategy prints for each result shows enough progress.
        let quiet = self.quiet || !std::io::stderr().is_terminal();
        let progress = TaskProgress::start("running", Verbosity { json: false, quiet });
        // A signal may have arrived since the last series.
        self.wait(series, Some(Instant::now()))?;
        loop {
            progress.suspend(|| {
                series.deliver(strategy, self.journal.as_mut())?;
                self.start_jobs(strategy, series)
            })?;
            if series.slots.is_empty() {
                return Ok(());
            }
            progress.update("running", series.asked, 0, "started");
            if series.deliverable(strategy).is_none() {
                self.wait(series, strategy.deadline().filter(|_| series.end.is_none()))?;
            }
        }
    }

    fn start_jobs<S: Strategy>(
        &mut self,
        strategy: &mut S,
        series: &mut Series<S::Key>,
    ) -> anyhow::Result<()> {
        let is_late = strategy.deadline().is_some_and(|it| it <= Instant::now());
        while series.end.is_none() && series.deliverable(strategy).is_none() {
            let running = series.slots.iter().filter(|it| matches!(it.state, State::Running(_)));
            let (count, used) =
                running.fold((0, 0), |(count, used), it| (count + 1, used + it.cores));
            if is_late && series.slots.iter().any(|it| it.key.is_some()) {
                series.end = Some(End::Budget);
                series.abandon(|_| true);
            } else if self.jobs == Some(count) || used >= self.cores {
                break;
            } else if let Some(slot) =
                series.slots.last_mut().filter(|it| matches!(it.state, State::Waiting(_)))
            {
                // No later job passes it, or it would wait forever.
                if count > 0 && used + slot.cores > self.cores {
                    break;
                }
                let (number, (stop, stops)) = (slot.number, mpsc::unbounded_channel());
                if let State::Waiting(job) =
                    std::mem::replace(&mut slot.state, State::Running(stop))
                {
                    series.tasks.spawn_on(job.task(number, stops), self.runtime.handle());
                }
            } else {
                let pending = Vec::from_iter(series.slots.iter().filter_map(|it| it.key.as_ref()));
                let Some((key, job)) = strategy.next(&pending)? else { break };
                series.asked += 1;
                series.slots.push(self.slot(series.asked, key, job));
            }
        }
        Ok(())
    }

    fn slot<K>(&mut self, number: u64, key: K, job: Job) -> Slot<K> {
        let request = if let Job::Run(request) = &job { Some(request) } else { None };
        let cores = match request {
            Some(it) if it.is_exclusive => self.cores,
            // Two clusters may need the same hosts or ports, so only the user can allow that.
            Some(it) if !it.is_deterministic() => {
                self.jobs.map_or(self.cores, |_| CORES_IN_REAL_TIME)
            }
            _ => 1,
        };
        let name = self.journal.as_ref().map(|_| match &job {
            Job::Run(it) => Name { identity: it.identity(), is_disposable: it.is_disposable },
            Job::Simulation(identity, _) => {
                Name { identity: identity.clone(), is_disposable: true }
            }
        });
        let earlier =
            self.journal.as_mut().zip(name.as_ref()).and_then(|it| it.0.take(&it.1.identity));
        let state = earlier.map_or(State::Waiting(job), |it| State::Ended(Box::new(it)));
        Slot { number, key: Some(key), cores, name, state }
    }

    /// Waits for a signal, the end of a job, or the deadline.
    fn wait<K>(&mut self, series: &mut Series<K>, deadline: Option<Instant>) -> anyhow::Result<()> {
        let Self { runtime, signals, .. } = self;
        let ended = runtime.block_on(async {
            // The runtime must have its turn, in which it notices signals.
            tokio::task::yield_now().await;
            let timeout = tokio::time::sleep_until(deadline.unwrap_or_else(Instant::now).into());
            tokio::select! {
                biased;
                exit = signals.next() => series.interrupt(exit),
                Some(ended) = series.tasks.join_next() => return Some(ended),
                () = timeout, if deadline.is_some() => {}
            }
            None
        });
        let Some((number, result)) = ended.transpose().context("wait for a run")? else {
            return Ok(());
        };
        let result = result?;
        let slot = series.slots.iter_mut().find(|it| it.number == number).context("find a run")?;
        slot.state = State::Ended(Box::new(result));
        Ok(())
    }
}

impl<K> Series<K> {
    fn deliverable(&self, strategy: &impl Strategy) -> Option<usize> {
        let first = self.slots.iter().position(|it| it.key.is_some());
        (0..self.slots.len()).find(|at| {
            let Slot { key, state, .. } = &self.slots[*at];
            matches!(state, State::Ended(_))
                && (key.is_none() || !strategy.is_ordered() || first == Some(*at))
        })
    }

    fn deliver<S: Strategy<Key = K>>(
        &mut self,
        strategy: &mut S,
        mut journal: Option<&mut Journal>,
    ) -> anyhow::Result<()> {
        while let Some(Slot { key, name, state: State::Ended(result), .. }) =
            self.deliverable(strategy).map(|at| self.slots.remove(at))
        {
            match key {
                None => result.discard(),
                Some(key) if self.end.is_some() => strategy.record_interrupted(key, *result)?,
                Some(key) => {
                    journal.as_mut().zip(name).map_or(Ok(()), |it| it.0.add(it.1, &result))?;
                    let error = result.error();
                    self.failed = if error.is_some() { self.failed + 1 } else { 0 };
                    strategy.record(key, *result)?;
                    self.end = error
                        .filter(|_| S::STOPS_AT_ERRORS && self.failed >= FAILED_MAX)
                        .map(|it| {
                            End::Errors(format!(
                                "{FAILED_MAX} runs in a row could not be executed: {it}"
                            ))
                        });
                    let has_ended = self.end.is_some();
                    self.abandon(|it| has_ended || !strategy.is_wanted(it));
                }
            }
        }
        Ok(())
    }

    fn abandon(&mut self, is_unwanted: impl Fn(&K) -> bool) {
        self.slots.retain_mut(|it| {
            it.key.take_if(|key| is_unwanted(key)).is_none() || it.stop(Stop::Abandon)
        });
    }

    fn interrupt(&mut self, exit: Exit) {
        self.end = Some(End::Signal(exit));
        self.slots.retain(|it| it.stop(Stop::Interrupt));
    }
}

impl<K> Slot<K> {
    /// Returns whether the job has begun, and so has a result.
    fn stop(&self, how: Stop) -> bool {
        if let State::Running(stop) = &self.state {
            // This fails only if the job has just ended.
            let _ = stop.send(how);
        }
        !matches!(self.state, State::Waiting(_))
    }
}

impl Job {
    /// An async block in the generic caller would compile Tokio's task code again for each strategy.
    async fn task(
        self,
        number: u64,
        stops: mpsc::UnboundedReceiver<Stop>,
    ) -> (u64, anyhow::Result<RunResult>) {
        (number, self.execute(stops).await)
    }

    async fn execute(self, mut stops: mpsc::UnboundedReceiver<Stop>) -> anyhow::Result<RunResult> {
        let simulate = match self {
            Job::Run(request) => return child_run::execute(&request, stops).await,
            Job::Simulation(_, simulate) => simulate,
        };
        let (finished, result) = tokio::sync::oneshot::channel();
        std::thread::spawn(move || finished.send(simulate()).is_ok());
        tokio::select! {
            result = result => result.context("the simulator failed")?,
            _ = stops.recv() => Ok(RunResult::default()),
        }
    }
}

/// The strategy for a list of runs. `record` gets each run's position and result, and says whether to go on.
pub(crate) struct Each<I, F> {
    requests: std::iter::Enumerate<I>,
    record: F,
    goes_on: bool,
}

impl<I: Iterator<Item = RunRequest>, F: FnMut(usize, RunResult) -> anyhow::Result<bool>>
    Each<I, F>
{
    pub(crate) fn new(requests: I, record: F) -> Self {
        Self { requests: requests.enumerate(), record, goes_on: true }
    }
}

impl<I: Iterator<Item = RunRequest>, F: FnMut(usize, RunResult) -> anyhow::Result<bool>> Strategy
    for Each<I, F>
{
    type Key = usize;

    fn next(&mut self, _: &[&usize]) -> anyhow::Result<Option<(usize, Job)>> {
        Ok(self.requests.next().filter(|_| self.goes_on).map(|(at, it)| (at, it.into())))
    }

    fn record(&mut self, at: usize, result: RunResult) -> anyhow::Result<()> {
        self.goes_on = (self.record)(at, result)?;
        Ok(())
    }

    fn is_wanted(&self, _: &usize) -> bool {
        self.goes_on
    }
}
