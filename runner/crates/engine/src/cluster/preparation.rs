//! Runs a target's setup steps: files and commands before a node's first start, commands that form
//! the cluster, and commands after every start.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use std::{fs, io};

use tokio::time::sleep;
use whitewater_checker::internal::Exit;
use whitewater_checker::recording::fact::Fact;
use whitewater_processes::Launch;
use whitewater_processes::monotonic_ns;
use whitewater_target::internal::{SetupAttempt, SetupRequestError};
use whitewater_target::{Preparation, SetupStep};

use super::process::{Process, Site};
use super::{Cluster, last_words};
use crate::error::{reword, target_file_hint};
use crate::proxy::NotInitialized;

/// The timeout for a setup command. Initializing a database usually takes under a second, but a
/// loaded machine may need longer.
const COMMAND_WITHIN: Duration = Duration::from_secs(30);
/// The pause between readiness checks, and between attempts at a command that may depend on other
/// nodes.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Why a node is not ready, or has no status.
#[derive(Debug, thiserror::Error)]
pub enum NotReady {
    /// The message of the target's readiness check.
    #[error("{0}")]
    Check(String),
    /// The message of the target's status probe.
    #[error("{0}")]
    Probe(String),
    #[error(transparent)]
    Init(#[from] NotInitialized),
    #[error("`{}` of n{node}: {error}", step.key())]
    Command { step: SetupStep, node: u32, error: io::Error },
    #[error("`{}` of n{node}: {error}", step.key())]
    Request { step: SetupStep, node: u32, error: SetupRequestError },
    #[error("the node is paused")]
    Paused,
}

/// Tracks whether the `after_start` commands have succeeded for a node's current process.
#[derive(Debug, Default)]
pub(super) struct AfterStartState {
    pid: u32,
    is_done: bool,
    /// The number of requests that have succeeded. They are not sent again.
    requests_done: usize,
    /// When a continuing failure is reported; `None` once it has been reported.
    report_at: Option<Instant>,
}

impl Cluster {
    /// Runs the steps that form a cluster from newly started nodes.
    pub async fn form(&self) -> Result<(), NotReady> {
        let numbers: Vec<u32> = self.numbers().collect();
        for number in &numbers {
            let step = if *number == numbers[0] { SetupStep::Setup } else { SetupStep::JoinAfter };
            self.run_step(step, *number).await?;
            self.finish_after_start(*number).await?;
        }
        if let Some(first) = numbers.first() {
            self.run_step(SetupStep::SetupLast, *first).await?;
        }
        self.is_formed.store(true, Ordering::SeqCst);
        Ok(())
    }

    /// Gives a node that is down its other peer address, also in the files that name it.
    pub(crate) fn switch_address(&self, number: u32) -> io::Result<SocketAddr> {
        let setup = self.node(number).setup();
        let before = self.target.prepare(&setup).files;
        let address = self.target.cluster_setup().and_then(|it| it.switch_address(&setup));
        let address = address.ok_or_else(|| io::Error::other("the node has only one address"))?;
        // The server may have edited the others.
        let mut files = self.target.prepare(&setup).files;
        files.retain(|it| !before.contains(it));
        if !files.is_empty() {
            let changed = Preparation { files, commands: Vec::new() };
            prepare(&self.site(number, &self.spawner), &setup.data_dir, &changed)?;
            self.power.iter().try_for_each(|it| it.folder(number).mark_durable())?;
        }
        Ok(address)
    }

    /// Whether [`Self::form`] has any command or request.
    pub(crate) fn has_forming_steps(&self) -> bool {
        let has = |step, number| {
            !self.target.step(step, &self.node(number).setup()).is_empty()
                || self.setup_request(step, 0, number).is_some()
        };
        let steps = [SetupStep::Setup, SetupStep::JoinAfter, SetupStep::SetupLast];
        self.numbers().any(|number| steps.into_iter().any(|step| has(step, number)))
    }

    /// Marks the time from the faults of the first start until the cluster has served.
    pub(crate) fn set_founding(&self, is_founding: bool) {
        self.is_founding.store(is_founding, Ordering::SeqCst);
        // Otherwise a restarted node would not get its `after_start` commands.
        self.is_formed.store(true, Ordering::SeqCst);
    }

    /// Waits until the node is ready and runs its commands for this step, if it has any.
    async fn run_step(&self, step: SetupStep, number: u32) -> Result<(), NotReady> {
        let commands = self.target.step(step, &self.node(number).setup());
        if commands.is_empty() && self.setup_request(step, 0, number).is_none() {
            return Ok(());
        }
        self.ready(number).await?;
        // A join fails until there is a leader. Commands that have succeeded are not repeated.
        for command in commands {
            let attempt = async || self.run(step, number, vec![command.clone()]).await;
            self.retry_until_timeout(attempt).await?;
        }
        let done = tokio::sync::Mutex::new(0);
        let attempt = async || self.send_requests(step, number, &mut *done.lock().await).await;
        self.retry_until_timeout(attempt).await
    }

    fn setup_request(&self, step: SetupStep, index: usize, node: u32) -> Option<SetupAttempt<'_>> {
        self.target.cluster_setup()?.request(step, index, &self.node(node).setup())
    }

    /// Sends a step's requests from index `done` on, until one fails.
    async fn send_requests(
        &self,
        step: SetupStep,
        node: u32,
        done: &mut usize,
    ) -> Result<(), NotReady> {
        while let Some(request) = self.setup_request(step, *done, node) {
            request.await.map_err(|error| NotReady::Request { step, node, error })?;
            *done += 1;
        }
        Ok(())
    }

    async fn run(
        &self,
        step: SetupStep,
        number: u32,
        commands: Vec<Launch>,
    ) -> Result<(), NotReady> {
        // Keep the output of these commands out of the node's own log.
        let log = self.node(number).setup().log.with_extension("steps.log");
        let site = self.site(number, &self.spawner);
        let run = move || {
            let mut commands = commands.into_iter().map(|it| Launch { log: log.clone(), ..it });
            commands.try_for_each(|command| run_to_end(&site, &command))
        };
        let ran = tokio::task::spawn_blocking(run).await.map_err(io::Error::other).flatten();
        ran.map_err(|error| NotReady::Command { step, node: number, error })
    }

    /// Makes one attempt at the node's `after_start` commands, unless they have already succeeded
    /// for its current process.
    pub(super) async fn try_after_start(&self, number: u32) -> Result<(), NotReady> {
        let Some(child) = self.child(number).filter(Process::is_alive) else { return Ok(()) };
        let node = self.node(number);
        let mut settled = node.settled.lock().await;
        if settled.pid != child.pid() {
            let report_at = Some(Instant::now() + self.ready_within());
            *settled =
                AfterStartState { pid: child.pid(), is_done: false, requests_done: 0, report_at };
        }
        if settled.is_done {
            return Ok(());
        }
        let commands = self.target.step(SetupStep::AfterStart, &node.setup());
        if !commands.is_empty() || self.setup_request(SetupStep::AfterStart, 0, number).is_some() {
            self.check_ready(number).await?;
            let result = match commands.is_empty() {
                true => {
                    self.send_requests(SetupStep::AfterStart, number, &mut settled.requests_done)
                        .await
                }
                false => self.run(SetupStep::AfterStart, number, commands).await,
            };
            if let Err(error) = result {
                // If the node was killed meanwhile, the commands run again after its next start.
                let is_late = settled.report_at.is_some_and(|at| Instant::now() >= at);
                if is_late && child.is_alive() {
                    settled.report_at = None;
                    self.recorder.event(Fact::Incomplete { reason: error.to_string() }.event());
                }
                return Err(error);
            }
        }
        settled.is_done = true;
        Ok(())
    }

    pub async fn ready(&self, number: u32) -> Result<(), NotReady> {
        self.retry_until_timeout(|| self.check_ready(number)).await
    }

    /// Retries the node's `after_start` commands until they succeed or time runs out.
    pub(crate) async fn finish_after_start(&self, number: u32) -> Result<(), NotReady> {
        self.retry_until_timeout(|| self.try_after_start(number)).await
    }

    /// Retries until the attempt succeeds or the target's restart timeout has passed.
    async fn retry_until_timeout(
        &self,
        attempt: impl AsyncFn() -> Result<(), NotReady>,
    ) -> Result<(), NotReady> {
        let start_ns = monotonic_ns();
        loop {
            match attempt().await {
                Err(
                    error @ NotReady::Request {
                        error: SetupRequestError { is_final: true, .. },
                        ..
                    },
                ) => return Err(error),
                Err(_) if !self.is_overdue(start_ns) => sleep(RETRY_INTERVAL).await,
                done => return done,
            }
        }
    }

    /// Whether a process that was started at `start_ns` should be ready by now.
    pub(super) fn is_overdue(&self, start_ns: u64) -> bool {
        let since_start = |time_ns: u64| Duration::from_nanos(time_ns.saturating_sub(start_ns));
        since_start(monotonic_ns())
            >= start_timeout(self.ready_within(), since_start(self.recorder.stalled_ns()))
    }

    /// Runs the target's readiness check once.
    async fn check_ready(&self, number: u32) -> Result<(), NotReady> {
        match &self.router {
            Some(router) => Ok(router.check_ready(number)?),
            None => {
                if let Some(check) = self
                    .target
                    .cluster_setup()
                    .and_then(|it| it.check_ready(&self.node(number).setup()))
                {
                    return check.await.map_err(|error| NotReady::Check(error.to_string()));
                }
                let readiness = self.target.profile().manner.ready;
                readiness.check(&self.node(number).setup()).await.map_err(NotReady::Check)
            }
        }
    }

    /// Explains why the cluster did not start although all nodes are running, by describing the
    /// first node that is not ready.
    pub(crate) async fn explain_not_ready(&self) -> Option<String> {
        for number in self.numbers() {
            let Some(child) = self.child(number).filter(Process::is_alive) else { continue };
            let Err(error) = self.check_ready(number).await else { continue };
            let error = reword(&error.to_string());
            let within_s = self.ready_within().as_secs();
            let declared = self.node(number).setup().address().clone();
            let listening = child.listening().unwrap_or_default();
            let is_elsewhere = listening.iter().all(|it| {
                declared.client_address().port() != it.port()
                    || it.ip().is_loopback() && !declared.host.is_loopback()
            });
            let elsewhere = listening.first().filter(|_| is_elsewhere);
            let seen = match elsewhere {
                Some(address) => format!("{error}, but the process listens on {address}"),
                None => error,
            };
            let command = target_file_hint(
                self.target.place_of("command"),
                "command",
                "where it listens must match {host} and the declared ports",
            );
            let location =
                self.target.place_of("times").map_or("".into(), |location| location + ", ");
            let restart = format!(
                "; {location}`[times] restart`: increase it if the server is still starting"
            );
            let advice = match elsewhere {
                // The bundled server has no target file to give advice about.
                _ if command.is_empty() => command,
                Some(_) => command + &restart,
                None => restart + &command,
            };
            let log = self.node(number).setup().log;
            let output = match self.last_line(number) {
                None => format!("it printed nothing to {}", last_words::shown_path(&log)),
                Some(line) => {
                    format!(
                        "its last output was “{line}” (see {} for the full log)",
                        last_words::shown_path(&log)
                    )
                }
            };
            let message = format!("n{number} was not ready within {within_s} s: {seen}; {output}");
            return Some(message + &advice);
        }
        None
    }
}

/// The time until the last stall of the host does not count against a server. The extension is limited, so that a
/// server that never starts is also reported on a machine that is always busy.
fn start_timeout(allowed: Duration, last_stall: Duration) -> Duration {
    const EXTENSION_MAX: Duration = Duration::from_secs(20);
    allowed + last_stall.min(3 * allowed).min(EXTENSION_MAX)
}

pub(super) fn prepare(site: &Site, data_dir: &Path, preparation: &Preparation) -> io::Result<()> {
    for (path, text) in &preparation.files {
        site.write(path, text).map_err(|error| {
            with_context(&error, &format!("could not write {}", path.display()))
        })?;
    }
    site.create_folder(data_dir).map_err(|error| {
        with_context(&error, &format!("could not create {}", data_dir.display()))
    })?;
    preparation.commands.iter().try_for_each(|command| run_to_end(site, command))
}

/// Runs a command to completion, and fails unless it exits with code 0.
pub(super) fn run_to_end(site: &Site, launch: &Launch) -> io::Result<()> {
    let log_start = fs::metadata(&launch.log).map_or(0, |log| log.len());
    let how = site.run(launch, COMMAND_WITHIN)?;
    if Exit::is_clean(&how) {
        return Ok(());
    }
    let output = last_words::last_words(&launch.log, log_start..u64::MAX, false);
    let output =
        output.last().map_or_else(String::new, |line| format!(" and printed “{}”", line.trim()));
    Err(io::Error::other(format!("`{}` ended with {how}{output}", command_line(launch))))
}

/// Formats the program and its arguments for a shell, so that a reader sees where each argument ends.
pub fn command_line(launch: &Launch) -> String {
    let arguments = launch.arguments.iter().map(|it| it.to_string_lossy().into_owned());
    let words = std::iter::once(launch.program.display().to_string()).chain(arguments);
    let words = Vec::from_iter(words);
    let plain = words.join(" ");
    // Quotes would keep a secret from being recognized when the message is redacted.
    if whitewater_checker::internal::secrets::redact(&plain) != plain {
        return plain;
    }
    Vec::from_iter(words.iter().map(|it| whitewater_reports::quoted(it))).join(" ")
}

fn with_context(error: &io::Error, context: &str) -> io::Error {
    io::Error::new(error.kind(), format!("{context}: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stalls_extend_the_start_timeout_up_to_a_limit() {
        for (allowed, stall, expected) in [(5, 0, 5), (5, 4, 9), (5, 99, 20), (60, 99, 80)] {
            let timeout = start_timeout(Duration::from_secs(allowed), Duration::from_secs(stall));
            assert_eq!(timeout.as_secs(), expected);
        }
    }
}
