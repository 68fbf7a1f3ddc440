//! The trigger that a statement can wait for instead of a fixed time.

use serde::{Deserialize, Serialize};

use super::trigger_event::{TriggerEvent, TriggerEventKind};
use crate::cluster::FileChange;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Trigger {
    pub on: TriggerKind,
    /// For `behind`: the minimum lag in entries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entries: Option<u64>,
    /// The delay between the event and the injection.
    #[serde(default)]
    pub after_ms: u64,
    /// How long to wait for the event, from the fault's `at_ms`.
    pub within_ms: u64,
    /// Inject the fault even if the event does not occur in time. Otherwise it is skipped, which
    /// prevents a pass.
    #[serde(default, rename = "strikes_anyway", skip_serializing_if = "std::ops::Not::not")]
    pub injects_on_timeout: bool,
}

/// The kinds of trigger event. Each concerns one node, which the fault hits if its role allows.
///
/// A fault that selects by role waits until there is a leader. For `election` and `restart`, use a
/// random fault such as `kill-random`, which then hits the event's node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TriggerKind {
    /// A node becomes leader. Source: Raft events or status polls.
    NewLeader,
    /// A leader starts sending a snapshot, or a follower has installed one. Source: Raft events.
    SnapshotSent,
    /// With `behind N`, a follower is N entries behind its leader. Source: Raft events or the polled commit index.
    Behind,
    /// A leader appends entries. Source: Raft events or the polled commit index.
    Append,
    /// A node becomes a candidate or loses its leader. Source: Raft events or status polls.
    Election,
    /// A node votes. Source: Raft events.
    Vote,
    /// A node is restarting at the end of another fault, and is not serving yet. That fault must overlap this one.
    Restart,
    /// A node receives a burst of eight times its usual traffic, and at least 4 KiB. Source: proxies.
    CatchUp,
    /// The first operation succeeds after another fault. That fault must overlap this one.
    ServedAgain,
    /// A node creates a file in its data folder. Source: inotify.
    NewFile,
    /// A node renames a file in its data folder. Source: inotify.
    RenamedFile,
    /// A node removes a file in its data folder. Source: inotify.
    RemovedFile,
    /// A node reaches a durability step, the rarest first, and is halted there for up to a second. To name a step
    /// from the report's coverage table, write `step just-before CALL FILE [at-boot]`, or `just-after`. Source:
    /// seccomp.
    Step,
    /// A node that has booted takes a rare step at which this sequence has not halted one yet, and is halted after
    /// it. Source: seccomp.
    NextStep,
    /// A node is about to sync a file. The call is held for up to a second. Source: seccomp.
    Sync,
    /// A node reaches a rare step at which the run has not crashed one yet. The steps of a boot count after a
    /// quarter of the wait. Source: seccomp.
    NewStep,
    /// Only membership faults are active, and no member has committed less than a majority. With `load stopped`, a lagging member
    /// is awaited up to the liveness bound. If the status has no commit index, a `wait` with `anyway` ends at once.
    /// Source: the polled commit index.
    CaughtUp,
    /// The cluster is started for the first time. The whole sequence runs then, before the warm-up.
    FirstStart,
    /// The leader is asked to add, promote, demote or remove a node, which is the node of the event. Retries and
    /// impatient requests do not count. Source: a `remove`, `demote` or `replace` that begins or ends during the
    /// wait.
    Change,
}

impl TriggerKind {
    pub const ALL: [Self; 19] = [
        Self::NewLeader,
        Self::SnapshotSent,
        Self::Behind,
        Self::Append,
        Self::Election,
        Self::Vote,
        Self::Restart,
        Self::CatchUp,
        Self::ServedAgain,
        Self::NewFile,
        Self::RenamedFile,
        Self::RemovedFile,
        Self::Step,
        Self::NextStep,
        Self::Sync,
        Self::NewStep,
        Self::CaughtUp,
        Self::FirstStart,
        Self::Change,
    ];

    pub fn is_step(self) -> bool {
        matches!(
            self,
            TriggerKind::Step | TriggerKind::NextStep | TriggerKind::NewStep | TriggerKind::Sync
        )
    }

    /// Whether this event is detected by watching the nodes' data folders.
    pub fn is_file_event(self) -> bool {
        matches!(self, TriggerKind::NewFile | TriggerKind::RenamedFile | TriggerKind::RemovedFile)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TriggerError {
    #[error("a `behind` trigger needs `entries`, the minimum lag (1 or more)")]
    MissingEntries,
    #[error("`entries` is only valid for a `behind` trigger")]
    UnexpectedEntries,
    #[error("within_ms must be greater than 0")]
    NoTime,
    #[error("`step` is only valid with a `step` trigger")]
    UnexpectedStep,
}

impl Trigger {
    /// Checks that the fields are consistent.
    pub fn validate(&self) -> Result<(), TriggerError> {
        match (self.on, self.entries) {
            (TriggerKind::Behind, None | Some(0)) => Err(TriggerError::MissingEntries),
            (TriggerKind::Behind, Some(_)) | (_, None) if self.within_ms == 0 => {
                Err(TriggerError::NoTime)
            }
            (TriggerKind::Behind, Some(_)) | (_, None) => Ok(()),
            (_, Some(_)) => Err(TriggerError::UnexpectedEntries),
        }
    }

    /// Whether this event fires the trigger.
    pub(super) fn is_fired_by(&self, trigger_event: &TriggerEvent) -> bool {
        match &trigger_event.kind {
            TriggerEventKind::Led { .. } => self.on == TriggerKind::NewLeader,
            TriggerEventKind::SnapshotSent { .. } | TriggerEventKind::SnapshotInstalled => {
                self.on == TriggerKind::SnapshotSent
            }
            TriggerEventKind::Appended => self.on == TriggerKind::Append,
            TriggerEventKind::Behind { entries } => {
                self.on == TriggerKind::Behind
                    && self.entries.is_some_and(|least| *entries >= least)
            }
            TriggerEventKind::Campaigned | TriggerEventKind::LostLeader => {
                self.on == TriggerKind::Election
            }
            TriggerEventKind::CaughtUp => self.on == TriggerKind::CaughtUp,
            TriggerEventKind::ChangeRequested(_) => self.on == TriggerKind::Change,
            TriggerEventKind::Voted => self.on == TriggerKind::Vote,
            TriggerEventKind::Restarted => self.on == TriggerKind::Restart,
            TriggerEventKind::Burst { .. } => self.on == TriggerKind::CatchUp,
            TriggerEventKind::Served => self.on == TriggerKind::ServedAgain,
            TriggerEventKind::Halted(_) => self.on.is_step(),
            // These are the durability steps of the simulator.
            TriggerEventKind::FileChanged(..)
                if matches!(
                    self.on,
                    TriggerKind::Step | TriggerKind::NextStep | TriggerKind::NewStep
                ) =>
            {
                true
            }
            TriggerEventKind::FileChanged(FileChange::Created, _) => {
                self.on == TriggerKind::NewFile
            }
            TriggerEventKind::FileChanged(FileChange::Renamed, _) => {
                self.on == TriggerKind::RenamedFile
            }
            TriggerEventKind::FileChanged(FileChange::Removed, _) => {
                self.on == TriggerKind::RemovedFile
            }
        }
    }

    /// Describes a timeout, as in `no new leader was seen within 3 s`.
    pub(super) fn timeout_message(&self) -> String {
        let absence = match self.on {
            TriggerKind::NewLeader => "no new leader was seen",
            TriggerKind::SnapshotSent => "no snapshot transfer was seen",
            TriggerKind::Append => "no append by a leader was seen",
            TriggerKind::Behind => {
                &format!("no follower was seen {} entries behind", self.entries.unwrap_or(0))
            }
            TriggerKind::Election => "no election was seen",
            TriggerKind::CaughtUp => "not every member was seen to catch up",
            TriggerKind::Change => "no membership change was requested",
            TriggerKind::Vote => "no vote was seen",
            TriggerKind::Restart => "no node was restarted",
            TriggerKind::CatchUp => "no catch-up traffic was seen",
            TriggerKind::ServedAgain => "no client operation succeeded after another fault",
            TriggerKind::NewFile => "no node created a file",
            TriggerKind::RenamedFile => "no node renamed a file",
            TriggerKind::RemovedFile => "no node removed a file",
            TriggerKind::Step => "no durability step was seen",
            TriggerKind::NextStep | TriggerKind::NewStep => "no further durability step was seen",
            TriggerKind::Sync => "no sync was seen",
            TriggerKind::FirstStart => "the cluster had already started",
        };
        format!("{absence} within {} s", self.within_ms as f64 / 1000.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trigger_fires_only_for_its_own_event() {
        let trigger = Trigger {
            on: TriggerKind::Behind,
            entries: Some(20),
            after_ms: 0,
            within_ms: 500,
            injects_on_timeout: false,
        };
        let behind = |entries| TriggerEvent::new(5, 3, TriggerEventKind::Behind { entries });
        assert!(trigger.is_fired_by(&behind(20)) && !trigger.is_fired_by(&behind(19)));
        let led = TriggerEvent::new(5, 3, TriggerEventKind::Led { term: 7 });
        assert!(!trigger.is_fired_by(&led));
        assert_eq!(
            trigger.timeout_message(),
            "no follower was seen 20 entries behind within 0.5 s"
        );
    }

    #[test]
    fn inconsistent_triggers_are_rejected() {
        let parse = serde_json::from_str::<Trigger>;
        let checked = |text| parse(text).unwrap().validate();
        assert_eq!(checked(r#"{"on":"append","within_ms":900}"#), Ok(()));
        assert!(
            checked(r#"{"on":"behind","within_ms":900}"#)
                .unwrap_err()
                .to_string()
                .contains("`entries`")
        );
        let message =
            checked(r#"{"on":"append","entries":3,"within_ms":900}"#).unwrap_err().to_string();
        assert_eq!(message, "`entries` is only valid for a `behind` trigger");
        assert!(
            checked(r#"{"on":"append","within_ms":0}"#)
                .unwrap_err()
                .to_string()
                .contains("greater than 0")
        );
        assert!(
            parse(r#"{"on":"full-moon","within_ms":9}"#)
                .unwrap_err()
                .to_string()
                .contains("new-leader")
        );
        assert!(
            parse(r#"{"on":"append","within_ms":9,"of":1}"#)
                .unwrap_err()
                .to_string()
                .contains("`of`")
        );
    }
}
