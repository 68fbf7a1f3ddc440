//! A fault as a plan has it, and what it may wait for in place of a time: a moment in the cluster's life.

use serde::{Deserialize, Serialize};

use super::moment::{Moment, What};
use crate::cluster::FileChange;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PlannedFault {
    /// Its number, from 1.
    pub(crate) id: u32,
    /// The catalogue's slug: `kill-leader`.
    pub(crate) fault: String,
    /// When, after the fault phase began; with a trigger: from when on its moment is waited for.
    pub(crate) at_ms: u64,
    pub(crate) duration_ms: u64,
    /// Decides what the role leaves open: which follower, which side.
    pub(crate) pick: u64,
    /// What it waits for in place of its time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) trigger: Option<Trigger>,
    /// It strikes whom the fault before it struck, if its victims' role allows.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) strikes_again: bool,
}

impl PlannedFault {
    /// When it is over at the latest, if all goes by the plan. Faults that begin later than that wait for it; others
    /// are meant to overlap.
    pub(crate) fn end_ms(&self) -> u64 {
        let waits_ms = self.trigger.map_or(0, |it| it.within_ms.saturating_add(it.after_ms));
        self.at_ms.saturating_add(waits_ms).saturating_add(self.duration_ms.max(1))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Trigger {
    pub(crate) on: On,
    /// For `behind`: by how many entries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) entries: Option<u64>,
    /// How long after the moment the fault strikes.
    #[serde(default)]
    pub(crate) after_ms: u64,
    /// How long the moment is waited for, from the fault's `at_ms` on.
    pub(crate) within_ms: u64,
    /// Where the moment did not come by then, the fault strikes without it. Otherwise it is skipped, which costs a run
    /// its pass.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) strikes_anyway: bool,
}

/// The kinds of moments, each of them one in the life of a node, which the fault strikes if its victims' role allows.
///
/// While there is no leader a fault by role waits for one: at an `election` or a `restart`, strike by lot
/// (`kill-random`), which then means the node that the moment is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum On {
    /// A node begins to lead.
    NewLeader,
    /// A snapshot is on its way to a follower.
    SnapshotSent,
    /// A follower is behind its leader.
    Behind,
    /// A leader has put entries into its log.
    Append,
    /// A node campaigns, or has lost its leader.
    Election,
    /// A node has voted, for another one or itself.
    Vote,
    /// A node is being started again, at the end of another fault, and does not serve yet. That fault has to overlap with
    /// this one.
    Restart,
    /// A node is sent much more than usual at a stretch: what it missed, or a snapshot.
    CatchUp,
    /// A client is served, for the first time since another fault ended. That fault has to overlap with this one.
    ServedAgain,
    /// A node makes a file: a segment, a snapshot, something `.tmp`.
    NewFile,
    /// A node gives a file another name, by which what it wrote takes effect.
    RenamedFile,
    /// A node removes a file: what a snapshot has made superfluous.
    RemovedFile,
}

impl On {
    /// Whether it is seen in the nodes' data folders.
    pub(super) fn is_of_files(self) -> bool {
        matches!(self, On::NewFile | On::RenamedFile | On::RemovedFile)
    }
}

impl Trigger {
    /// Refuses what means nothing; says what and why.
    pub(crate) fn validate(&self) -> Result<(), String> {
        match (self.on, self.entries) {
            (On::Behind, None | Some(0)) => {
                Err("on `behind` needs `entries`, how many entries behind (1 or more)".into())
            }
            (On::Behind, Some(_)) | (_, None) => {
                if self.within_ms == 0 {
                    return Err("within_ms is 0: the moment could never come".into());
                }
                Ok(())
            }
            (_, Some(_)) => Err("`entries` is of `behind` only".into()),
        }
    }

    /// Whether this moment is one that it waits for.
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

    /// Why its moment is not there: `no new leader was seen within 3 s`.
    pub(super) fn missed(&self) -> String {
        let what = match self.on {
            On::NewLeader => "no new leader was seen",
            On::SnapshotSent => "no snapshot was seen on its way",
            On::Append => "no leader was seen to append",
            On::Behind => {
                &format!("no follower was seen {} entries behind", self.entries.unwrap_or(0))
            }
            On::Election => "no election was seen",
            On::Vote => "no node was seen to vote",
            On::Restart => "no node was started again",
            On::CatchUp => "no node was sent much more than usual",
            On::ServedAgain => "no client was served after another fault",
            On::NewFile => "no node was seen to make a file",
            On::RenamedFile => "no node was seen to rename a file",
            On::RemovedFile => "no node was seen to remove a file",
        };
        format!("{what} within {} s", self.within_ms as f64 / 1000.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trigger_is_met_by_its_own_kind_of_moment_only() {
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
    fn what_means_nothing_is_refused_in_words() {
        let of = |text: &str| serde_json::from_str::<Trigger>(text).map_err(|it| it.to_string());
        let checked = |text| of(text).and_then(|trigger| trigger.validate());
        assert_eq!(checked(r#"{"on":"append","within_ms":900}"#), Ok(()));
        assert!(checked(r#"{"on":"behind","within_ms":900}"#).unwrap_err().contains("`entries`"));
        let said = checked(r#"{"on":"append","entries":3,"within_ms":900}"#).unwrap_err();
        assert_eq!(said, "`entries` is of `behind` only");
        assert!(checked(r#"{"on":"append","within_ms":0}"#).unwrap_err().contains("never come"));
        assert!(checked(r#"{"on":"full-moon","within_ms":9}"#).unwrap_err().contains("new-leader"));
        assert!(checked(r#"{"on":"append","within_ms":9,"of":1}"#).unwrap_err().contains("`of`"));
    }
}
