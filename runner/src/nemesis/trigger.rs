//! A fault as it appears in a plan, and the trigger that it can wait for instead of a fixed time.

use serde::{Deserialize, Serialize};

use super::moment::{Moment, What};
use crate::cluster::FileChange;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PlannedFault {
    /// The fault's number, starting at 1.
    pub(crate) id: u32,
    /// The slug in the catalogue, such as `kill-leader`.
    pub(crate) fault: String,
    /// The injection time, relative to the start of the fault phase. With a trigger, the time at
    /// which the wait starts.
    pub(crate) at_ms: u64,
    pub(crate) duration_ms: u64,
    /// The seed for choices that the role leaves open, such as which follower to hit.
    pub(crate) pick: u64,
    /// The event to wait for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) trigger: Option<Trigger>,
    /// Hit the same node as the previous fault, if the role allows it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) strikes_again: bool,
}

impl PlannedFault {
    /// The latest end according to the plan. Faults that start later wait for this one; earlier
    /// ones are meant to overlap it.
    pub(crate) fn end_ms(&self) -> u64 {
        let waits_ms = self.trigger.map_or(0, |it| it.within_ms.saturating_add(it.after_ms));
        self.at_ms.saturating_add(waits_ms).saturating_add(self.duration_ms.max(1))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Trigger {
    pub(crate) on: On,
    /// For `behind`: the minimum lag in entries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) entries: Option<u64>,
    /// The delay between the event and the injection.
    #[serde(default)]
    pub(crate) after_ms: u64,
    /// How long to wait for the event, from the fault's `at_ms`.
    pub(crate) within_ms: u64,
    /// Inject the fault even if the event does not occur in time. Otherwise it is skipped, which
    /// prevents a pass.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) strikes_anyway: bool,
}

/// The kinds of trigger event. Each concerns one node, which the fault hits if its role allows.
///
/// A fault that selects by role waits until there is a leader. For `election` and `restart`, use a
/// random fault such as `kill-random`, which then hits the event's node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum On {
    /// A node becomes leader.
    NewLeader,
    /// A snapshot is being sent to a follower.
    SnapshotSent,
    /// A follower lags behind the leader.
    Behind,
    /// A leader appends entries to its log.
    Append,
    /// A node starts an election or loses its leader.
    Election,
    /// A node votes, for itself or another node.
    Vote,
    /// A node is restarting at the end of another fault, and is not serving yet. That fault must
    /// overlap this one.
    Restart,
    /// A node receives a burst of traffic: missed entries or a snapshot.
    CatchUp,
    /// The first client operation succeeds after another fault ends. That fault must overlap this
    /// one.
    ServedAgain,
    /// A node creates a file, such as a log segment, a snapshot or a temporary file.
    NewFile,
    /// A node renames a file, typically to commit a write.
    RenamedFile,
    /// A node removes a file, typically after a snapshot.
    RemovedFile,
}

impl On {
    /// Whether this event is detected by watching the nodes' data folders.
    pub(super) fn is_of_files(self) -> bool {
        matches!(self, On::NewFile | On::RenamedFile | On::RemovedFile)
    }
}

impl Trigger {
    /// Checks that the fields are consistent.
    pub(crate) fn validate(&self) -> Result<(), String> {
        match (self.on, self.entries) {
            (On::Behind, None | Some(0)) => {
                Err("a `behind` trigger needs `entries`, the minimum lag (1 or more)".into())
            }
            (On::Behind, Some(_)) | (_, None) => {
                if self.within_ms == 0 {
                    return Err("within_ms must be greater than 0".into());
                }
                Ok(())
            }
            (_, Some(_)) => Err("`entries` is only valid for a `behind` trigger".into()),
        }
    }

    /// Whether this event fires the trigger.
    pub(super) fn is_met_by(&self, moment: &Moment) -> bool {
        match &moment.what {
            What::Led { .. } => self.on == On::NewLeader,
            What::SnapshotSent { .. } | What::SnapshotInstalled => self.on == On::SnapshotSent,
            What::Appended => self.on == On::Append,
            What::Behind { entries } => {
                self.on == On::Behind && self.entries.is_some_and(|least| *entries >= least)
            }
            What::Campaigned | What::Unled => self.on == On::Election,
            What::Voted => self.on == On::Vote,
            What::Restarted => self.on == On::Restart,
            What::Fed { .. } => self.on == On::CatchUp,
            What::Served => self.on == On::ServedAgain,
            What::Filed(FileChange::Made, _) => self.on == On::NewFile,
            What::Filed(FileChange::Renamed, _) => self.on == On::RenamedFile,
            What::Filed(FileChange::Removed, _) => self.on == On::RemovedFile,
        }
    }

    /// Describes a timeout, as in `no new leader was seen within 3 s`.
    pub(super) fn missed(&self) -> String {
        let absence = match self.on {
            On::NewLeader => "no new leader was seen",
            On::SnapshotSent => "no snapshot transfer was seen",
            On::Append => "no append by a leader was seen",
            On::Behind => {
                &format!("no follower was seen {} entries behind", self.entries.unwrap_or(0))
            }
            On::Election => "no election was seen",
            On::Vote => "no vote was seen",
            On::Restart => "no node was restarted",
            On::CatchUp => "no catch-up traffic was seen",
            On::ServedAgain => "no client operation succeeded after another fault",
            On::NewFile => "no node created a file",
            On::RenamedFile => "no node renamed a file",
            On::RemovedFile => "no node removed a file",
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
            on: On::Behind,
            entries: Some(20),
            after_ms: 0,
            within_ms: 500,
            strikes_anyway: false,
        };
        let behind = |entries| Moment::new(5, 3, What::Behind { entries });
        assert!(trigger.is_met_by(&behind(20)) && !trigger.is_met_by(&behind(19)));
        let led = Moment::new(5, 3, What::Led { term: 7 });
        assert!(!trigger.is_met_by(&led));
        assert_eq!(trigger.missed(), "no follower was seen 20 entries behind within 0.5 s");
    }

    #[test]
    fn inconsistent_triggers_are_rejected() {
        let of = |text: &str| serde_json::from_str::<Trigger>(text).map_err(|it| it.to_string());
        let checked = |text| of(text).and_then(|trigger| trigger.validate());
        assert_eq!(checked(r#"{"on":"append","within_ms":900}"#), Ok(()));
        assert!(checked(r#"{"on":"behind","within_ms":900}"#).unwrap_err().contains("`entries`"));
        let message = checked(r#"{"on":"append","entries":3,"within_ms":900}"#).unwrap_err();
        assert_eq!(message, "`entries` is only valid for a `behind` trigger");
        assert!(
            checked(r#"{"on":"append","within_ms":0}"#).unwrap_err().contains("greater than 0")
        );
        assert!(checked(r#"{"on":"full-moon","within_ms":9}"#).unwrap_err().contains("new-leader"));
        assert!(checked(r#"{"on":"append","within_ms":9,"of":1}"#).unwrap_err().contains("`of`"));
    }
}
