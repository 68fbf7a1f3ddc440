//! The messages between the outer and the inner process of a deterministic run.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use whitewater_checker::internal::secrets::Secret;
use whitewater_checker::recording::fault::FaultRecord;
use whitewater_checker::run::ranking::KnownFinding;
use whitewater_redirect::traced;
use whitewater_workload::phases::CancelReason;

use crate::run::conclude::Executed;
use crate::run::options::Recipe;
use crate::run::progress::{ProgressSnapshot, RunEvent};
use crate::run::setup::MachineSupport;

/// What the inner process is to do.
#[derive(Serialize, Deserialize)]
pub struct Job {
    pub recipe: Recipe,
    pub seed: u64,
    /// The results of a test's earlier runs.
    pub earlier: serde_json::Value,
    pub(super) support: MachineSupport,
    /// They expire by the real date, which the inner process does not know.
    pub(super) known: Vec<KnownFinding>,
    /// The environment of the servers.
    pub(super) environment: BTreeMap<String, String>,
    pub(super) stall_max_ms: u64,
}

impl Job {
    /// The file in the run folder that holds the job while the run is in progress.
    pub(super) const FILE: &str = "job.json";
    /// The only argument of the inner process of a command.
    pub const COMMAND: &str = "traced-run";

    /// Returns the job if this is an inner process.
    pub fn current() -> Option<Self> {
        let path =
            traced::is_traced().then(|| format!("{}/{}", whitewater_tracer::FOLDER, Self::FILE))?;
        Some(read_json(path).expect("the outer process has written the job"))
    }
}

pub(super) fn read_json<T: DeserializeOwned>(
    path: impl AsRef<std::path::Path>,
) -> std::io::Result<T> {
    Ok(serde_json::from_slice(&std::fs::read(path)?)?)
}

#[derive(Serialize, Deserialize)]
pub(super) enum Message {
    /// The time from which the report counts.
    Origin(u64),
    Info(String),
    Notice(String),
    Phase(String),
    FaultInjected(FaultRecord),
    FaultHealed(FaultRecord),
    Tick(ProgressSnapshot),
    Heartbeat(ProgressSnapshot),
    /// The secrets so far. Only the inner process knows the captured ones.
    Secrets(Vec<Secret>),
    Executed(Box<Executed>),
    Failed {
        is_usage: bool,
        reason: String,
    },
}

/// The answer to every message.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Answer {
    pub(super) cancel: Option<CancelReason>,
    /// The signature of a violation that ends the run.
    pub(super) certain: Option<String>,
}

impl Message {
    /// Returns `None` for the events that the outer process reports itself.
    pub(super) fn from_event(event: &RunEvent<'_>) -> Option<Self> {
        Some(match *event {
            RunEvent::Info(text) => Self::Info(text.into()),
            RunEvent::Notice(text) => Self::Notice(text.into()),
            RunEvent::Phase(name) => Self::Phase(name.into()),
            RunEvent::FaultInjected(record) => Self::FaultInjected(record.clone()),
            RunEvent::FaultHealed(record) => Self::FaultHealed(record.clone()),
            RunEvent::Tick(snapshot) => Self::Tick(snapshot),
            RunEvent::Heartbeat(snapshot) => Self::Heartbeat(snapshot),
            RunEvent::Started { .. } | RunEvent::VirtualTime(_) | RunEvent::Checking => {
                return None;
            }
        })
    }

    pub(super) fn as_event(&self) -> Option<RunEvent<'_>> {
        Some(match self {
            Self::Info(text) => RunEvent::Info(text),
            Self::Notice(text) => RunEvent::Notice(text),
            Self::Phase(name) => RunEvent::Phase(name),
            Self::FaultInjected(record) => RunEvent::FaultInjected(record),
            Self::FaultHealed(record) => RunEvent::FaultHealed(record),
            Self::Tick(snapshot) => RunEvent::Tick(*snapshot),
            Self::Heartbeat(snapshot) => RunEvent::Heartbeat(*snapshot),
            Self::Origin(_) | Self::Secrets(_) | Self::Executed(_) | Self::Failed { .. } => {
                return None;
            }
        })
    }

    /// Sends the time and the message to the outer process. If that is gone, this process is about to be killed.
    pub(super) fn send(&self) -> Answer {
        let answer = serde_json::to_vec(&(whitewater_processes::monotonic_ns(), self))
            .ok()
            .and_then(|it| traced::request(traced::ASK_HOST, &it).ok());
        answer.and_then(|it| serde_json::from_slice(&it).ok()).unwrap_or_default()
    }
}
