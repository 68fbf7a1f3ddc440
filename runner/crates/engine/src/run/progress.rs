//! Reports the progress of a run to its caller and to its log.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use whitewater_checker::internal::secrets::{redact, redact_fields};
use whitewater_checker::recording::fault::{FaultRecord, FaultStatus};
use whitewater_processes::monotonic_ns;
use whitewater_schedule::nemesis::FaultUpdate;
use whitewater_schedule::plan::Plan;
use whitewater_workload::clients::Counts;

/// The interval between heartbeats: long enough to keep a CI log readable, short enough to notice a
/// hung job.
pub(super) const HEARTBEAT_EVERY: Duration = Duration::from_secs(15);

/// Receives the events of a run, on any of its threads.
pub type ProgressSink = Arc<dyn Fn(&RunEvent<'_>) + Send + Sync>;

/// Something that happened in a run.
#[derive(Clone, Copy, Debug)]
pub enum RunEvent<'a> {
    /// The run folder exists, and the nodes are about to start.
    Started {
        folder: &'a Path,
        plan: &'a Plan,
    },
    /// A sentence about the run.
    Info(&'a str),
    /// A sentence about a problem that does not affect the verdict, or about a long wait.
    Notice(&'a str),
    /// A phase has begun.
    Phase(&'a str),
    FaultInjected(&'a FaultRecord),
    FaultHealed(&'a FaultRecord),
    /// The current counts, several times per second.
    Tick(ProgressSnapshot),
    /// The current counts, every [`HEARTBEAT_EVERY`].
    Heartbeat(ProgressSnapshot),
    /// The time of the following events in a deterministic run, as its report shows it.
    VirtualTime(Duration),
    /// The nodes have stopped, and the check begins.
    Checking,
}

#[derive(Clone, Copy, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct ProgressSnapshot {
    pub counts: Counts,
    /// The leader and its term.
    pub leader: Option<(u32, u64)>,
    /// The time since the fault phase began.
    pub faults_for: Option<Duration>,
}

impl std::fmt::Display for ProgressSnapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Counts { ok, fail, info, .. } = self.counts;
        write!(f, "{ok} ok  {fail} rejected  {info} unknown  leader ")?;
        match self.leader {
            Some((node, term)) => write!(f, "n{node} t{term}"),
            None => f.write_str("unknown"),
        }
    }
}

impl RunEvent<'_> {
    /// The event as a line for people, if it is worth one.
    pub fn line(&self) -> Option<String> {
        match self {
            RunEvent::Info(text) | RunEvent::Notice(text) | RunEvent::Phase(text) => {
                Some((*text).to_owned())
            }
            RunEvent::FaultInjected(record) => Some(fault_line("fault", record)),
            RunEvent::FaultHealed(record)
                if record.started_at_ns.is_some() && record.healed_at_ns.is_none() =>
            {
                let why = record.effects.join("; ");
                Some(format!("could not heal {} {}: {why}", record.id, record.name))
            }
            RunEvent::FaultHealed(record) => Some(fault_line("healed", record)),
            RunEvent::Heartbeat(snapshot) => Some(snapshot.to_string()),
            RunEvent::Started { .. }
            | RunEvent::Tick(_)
            | RunEvent::VirtualTime(_)
            | RunEvent::Checking => None,
        }
    }
}

fn fault_line(word: &str, record: &FaultRecord) -> String {
    let effect = match &record.status {
        FaultStatus::Skipped { reason } => format!("skipped: {reason}"),
        FaultStatus::Indeterminate { reason } => format!("indeterminate: {reason}"),
        FaultStatus::Installed if !record.effective => "no effect observed".into(),
        FaultStatus::Installed => record.detail.clone(),
    };
    format!("{word} {} {}: {effect}", record.id, record.name)
}

/// Passes events to the sink, and writes their lines to the log.
pub(super) struct Progress {
    sink: ProgressSink,
    log: OnceLock<File>,
}

impl Progress {
    pub(super) fn new(sink: ProgressSink) -> Self {
        Self { sink, log: OnceLock::new() }
    }

    /// Also writes all later lines to this file.
    pub(super) fn log_to(&self, path: &Path) -> io::Result<()> {
        let file = File::create(path)?;
        self.log.get_or_init(|| file);
        Ok(())
    }

    /// Reports an event, without the secrets in its text.
    pub(super) fn report(&self, event: RunEvent<'_>) {
        let fault =
            |record: &FaultRecord| redact_fields(record).expect("a fault record can be read back");
        match event {
            RunEvent::Info(text) => self.emit(RunEvent::Info(&redact(text))),
            RunEvent::Notice(text) => self.emit(RunEvent::Notice(&redact(text))),
            RunEvent::FaultInjected(it) => self.emit(RunEvent::FaultInjected(&fault(it))),
            RunEvent::FaultHealed(it) => self.emit(RunEvent::FaultHealed(&fault(it))),
            other => self.emit(other),
        }
    }

    fn emit(&self, event: RunEvent<'_>) {
        event.line().iter().for_each(|line| self.log(line));
        (self.sink)(&event);
    }

    /// Timestamps are CLOCK_MONOTONIC, as in all of the run's records. Write errors are ignored,
    /// because they must not end the run.
    fn log(&self, line: &str) {
        if let Some(mut log) = self.log.get() {
            let micros = monotonic_ns() / 1000;
            let _ = writeln!(log, "{}.{:06} {line}", micros / 1_000_000, micros % 1_000_000);
        }
    }

    /// For a line about how the run works. It goes only into the run's log.
    pub(super) fn detail(&self, text: &str) {
        self.log(&redact(text));
    }

    pub(super) fn info(&self, text: &str) {
        self.report(RunEvent::Info(text));
    }

    pub(super) fn fault(&self, update: &FaultUpdate) {
        match update {
            FaultUpdate::Injected(record) => self.report(RunEvent::FaultInjected(record)),
            FaultUpdate::Over(record) if record.is_out_of_time() => {}
            FaultUpdate::Over(record) => self.report(RunEvent::FaultHealed(record)),
            FaultUpdate::Info(text) | FaultUpdate::Incomplete(text) => self.info(text),
            FaultUpdate::Begins(_)
            | FaultUpdate::Fact(_)
            | FaultUpdate::Statement(_)
            | FaultUpdate::Burst(_)
            | FaultUpdate::Load(_)
            | FaultUpdate::Outage(_) => {}
        }
    }
}
