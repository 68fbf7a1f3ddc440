//! How a process ended, as a field of `processes.jsonl`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::observation::{ProcessChange, ProcessEvent};

/// How a process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Exit {
    /// It exited with this code.
    Code(u8),
    /// This signal ended it.
    Signal(u8),
}

/// How a process crashed. One that chose its exit code has not crashed, whatever that code is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CrashKind {
    /// The kernel or the runtime found a programming error, such as a null pointer or an index out of bounds.
    Defect,
    /// Any other abort, panic or uncaught exception. A correct server may end in this way after a disk error.
    Abort,
}

/// What the log of a process that has ended says about its failure.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CrashReport {
    /// `None` if it did not crash. Up to release eab67bb9, this was not recorded.
    pub kind: Option<CrashKind>,
    /// The assertion, exception or error that explains the exit.
    pub message: Option<String>,
    /// The server's innermost frame in the stack trace: `log.go:88`, or a function.
    pub frame: Option<String>,
    /// The end of its signature, such as `/log.go:append/no-leader`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// What release eab67bb9 had there, if it would have chosen another message or frame.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub former_name: Option<String>,
    /// Its panics, and the other lines that match the target's `panics`.
    pub fatal_lines: Vec<FatalLine>,
    /// What it printed about its failure, and the lines before that.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub last_lines: Vec<LastLine>,
    /// How many lines it printed after those, such as the stacks of other threads.
    pub later_lines: usize,
    /// Its log names a failed or full disk, but the host's disk passed a test at that time.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_host_disk_working: bool,
}

/// A line from the end of a failed process's log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LastLine {
    /// Its text.
    pub text: String,
    /// Whether it says what has failed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_message: bool,
    /// Whether it is a stack frame of the server, and not of a runtime or a standard library.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_own_frame: bool,
}

/// A fatal line with its context, which may not have been written yet when the line was recorded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FatalLine {
    /// Its text.
    pub line: String,
    /// The server's innermost frame in the stack trace that belongs to it.
    pub frame: Option<String>,
    /// See [`CrashReport::name`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Whether it is part of what the process printed about its exit.
    pub is_about_exit: bool,
}

/// The crash reports of a run, by their line in `processes.jsonl`. Simulated runs and those of
/// earlier releases have none.
pub(crate) type CrashReports = BTreeMap<u32, CrashReport>;

/// A line of `processes.jsonl`. The released [`ProcessEvent`] has an exit only as text.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StoredProcessEvent {
    #[serde(flatten)]
    event: ProcessEvent,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    exit: Option<Exit>,
    /// The exit of a process that has failed has one, as has a fatal line and an event that names a disk error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crash: Option<CrashReport>,
}

impl From<ProcessEvent> for StoredProcessEvent {
    fn from(event: ProcessEvent) -> Self {
        let exit = match &event.change {
            ProcessChange::Exited { how, .. } => Exit::parse(how),
            _ => None,
        };
        Self { event, exit, crash: None }
    }
}

/// The field decides, so a verdict does not depend on how the run's build worded an exit.
impl From<StoredProcessEvent> for ProcessEvent {
    fn from(StoredProcessEvent { mut event, exit, .. }: StoredProcessEvent) -> Self {
        if let ProcessChange::Exited { how, .. } = &mut event.change {
            match exit.filter(|exit| Exit::parse(how) != Some(*exit)) {
                Some(Exit::Code(code)) => *how = format!("exit code {code}"),
                Some(Exit::Signal(number)) => *how = format!("signal {number}"),
                None => {}
            }
        }
        event
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reworded_exit_keeps_its_meaning() {
        for how in ["signal 9", "exit code 3"] {
            let change =
                ProcessChange::Exited { how: how.into(), expected: false, last_words: Vec::new() };
            let event = ProcessEvent { node: "n1".into(), time_ns: 1, pid: 2, change };
            let line = serde_json::to_string(&StoredProcessEvent::from(event.clone())).unwrap();
            assert_eq!(serde_json::from_str::<ProcessEvent>(&line).unwrap(), event);
            let reworded: StoredProcessEvent =
                serde_json::from_str(&line.replace(how, "it died")).unwrap();
            assert_eq!(ProcessEvent::from(reworded), event);
        }
    }
}
