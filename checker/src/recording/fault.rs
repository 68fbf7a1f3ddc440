//! The format of `faults.jsonl`: each planned fault, its injection and its observed effects.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use whitewater_history::event::Event;

use crate::recording::spans::Span;

/// The reason for skipping an optional fault when the schedule runs late. It does not prevent a pass.
pub const OUT_OF_TIME: &str = "the fault phase ran out of time";

/// Whether a planned fault was injected.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "status", rename_all = "snake_case")]
pub enum FaultStatus {
    /// It was injected.
    #[default]
    Installed,
    /// It was not injected.
    Skipped {
        /// The reason.
        reason: String,
    },
    /// It may or may not have been injected.
    Indeterminate {
        /// The reason.
        reason: String,
    },
}

/// The part of the system that a fault affects. Checks and reports use this instead of the name of
/// the fault family.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Scope {
    /// The listed nodes are not running.
    ProcessDown,
    /// The listed nodes are paused.
    ProcessPaused,
    /// Links to or from the listed nodes are blocked.
    LinksCut,
    /// Links to or from the listed nodes are delayed, throttled or reset.
    LinksDegraded,
    /// The cluster is asked to transfer leadership.
    Leadership,
    /// The cluster is asked to change its membership.
    Members,
    /// The disks of the listed nodes.
    Disk,
    /// The clocks of the listed nodes.
    Clock,
    /// A scope that this build does not know. It is assumed to affect every node.
    #[default]
    #[serde(other)]
    Other,
}

impl Scope {
    /// All scopes.
    pub const ALL: [Scope; 9] = [
        Scope::ProcessDown,
        Scope::ProcessPaused,
        Scope::LinksCut,
        Scope::LinksDegraded,
        Scope::Leadership,
        Scope::Members,
        Scope::Disk,
        Scope::Clock,
        Scope::Other,
    ];

    /// Whether the nodes that the fault does not list can make progress without those that it
    /// lists.
    ///
    /// A leader that is down, paused or partitioned gets replaced, and one that is asked to
    /// transfer leadership either does so or keeps leading. But a leader with slow links or a slow
    /// disk keeps leading and slows down the whole cluster.
    pub fn frees_the_others(self) -> bool {
        use Scope::{Leadership, LinksCut, ProcessDown, ProcessPaused};
        matches!(self, ProcessDown | ProcessPaused | LinksCut | Leadership)
    }
}

/// The fault families of older builds, whose records list neither scopes nor the available
/// families.
pub const LEGACY_FAMILIES: [(&str, Scope); 6] = [
    ("kill", Scope::ProcessDown),
    ("pause", Scope::ProcessPaused),
    ("partition", Scope::LinksCut),
    ("link", Scope::LinksDegraded),
    ("membership", Scope::Members),
    ("transfer", Scope::Leadership),
];

/// One fault of a run. Times are CLOCK_MONOTONIC in nanoseconds.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct FaultRecord {
    /// The fault's number in the plan, starting at 1.
    pub id: u32,
    /// The fault family, as given to `--faults`: `kill`, `pause`, `partition`, ….
    pub kind: String,
    /// The affected part of the system. `None` in records of older builds, so prefer
    /// [`FaultRecord::scope`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<Scope>,
    /// A description, such as `isolate leader`, `SIGSTOP leader` or `kill -9 a follower`.
    pub name: String,
    /// The target as planned: `leader`, `a follower`, `minority`, `n2`.
    pub target: String,
    /// The nodes that the target resolved to, such as `["n3"]`.
    pub nodes: Vec<String>,
    /// The resolved target for display, such as `n1 | n2 n3 n4 n5` or `n3 (leader, term 7)`.
    pub detail: String,
    /// The planned injection time.
    pub planned_at_ns: u64,
    /// When the injection started.
    pub started_at_ns: Option<u64>,
    /// When the fault was confirmed to be active (process in state T, exit observed, first byte
    /// blocked, …).
    pub effective_at_ns: Option<u64>,
    /// When the fault was confirmed to be healed.
    pub healed_at_ns: Option<u64>,
    /// Whether the fault was injected.
    #[serde(flatten)]
    pub status: FaultStatus,
    /// The observed effects, such as `state T in /proc after 0.7 ms`, `312 bytes blocked on 8
    /// links`, `exit by signal 9` or `leader changed n3 → n1 in 0.61 s`.
    pub effects: Vec<String>,
    /// Whether any effect was observed. A requested fault without an effect weakens the run.
    pub effective: bool,
    /// Whether the fault hit the current leader. `None` if no leader was known.
    pub leader_hit: Option<bool>,
}

impl FaultRecord {
    /// Whether the reason for skipping this fault is [`OUT_OF_TIME`].
    pub fn is_out_of_time(&self) -> bool {
        matches!(&self.status, FaultStatus::Skipped { reason } if reason == OUT_OF_TIME)
    }

    /// The affected part of the system. For older records it is derived from the family.
    pub fn scope(&self) -> Scope {
        let before = || LEGACY_FAMILIES.iter().find(|(name, _)| *name == self.kind);
        self.scope.unwrap_or_else(|| before().map_or(Scope::Other, |(_, scope)| *scope))
    }

    /// Whether the fault was or may have been injected.
    pub(crate) fn was_injected(&self) -> bool {
        !matches!(self.status, FaultStatus::Skipped { .. })
    }

    /// The earliest time at which the fault may have been active. Verdicts use this time.
    pub(crate) fn injected_at_ns(&self) -> Option<u64> {
        self.started_at_ns.or(self.effective_at_ns).filter(|_| self.was_injected())
    }

    /// The interval in which the fault was confirmed to be active, for statistics and charts. It
    /// ends at `last_ns` if no heal was recorded. `None` if the fault was not injected.
    pub(crate) fn active_span(&self, last_ns: u64) -> Option<Span> {
        let from_ns =
            self.effective_at_ns.or(self.started_at_ns).filter(|_| self.was_injected())?;
        Some((from_ns, self.healed_at_ns.unwrap_or(last_ns).max(from_ns)))
    }
}

/// Adds the faults that have a `start` event in the history but no record. A run that is
/// interrupted during a fault leaves only the event.
pub(crate) fn add_unrecorded<'a>(
    faults: &mut Vec<FaultRecord>,
    nemesis: impl IntoIterator<Item = &'a Event>,
) {
    let mut begun: BTreeMap<u32, FaultRecord> = BTreeMap::new();
    for event in nemesis {
        let Some(id) = event.value["fault"].as_u64().and_then(|id| u32::try_from(id).ok()) else {
            continue;
        };
        match event.f.as_str() {
            "start" => drop(begun.insert(id, cut_short(id, event))),
            "heal" => {
                if let Some(fault) = begun.get_mut(&id) {
                    fault.healed_at_ns = Some(event.time_ns);
                }
            }
            _ => {}
        }
    }
    for fault in faults.iter() {
        begun.remove(&fault.id);
    }
    faults.extend(begun.into_values());
}

/// Builds a partial record from a fault's `start` event.
fn cut_short(id: u32, event: &Event) -> FaultRecord {
    let text = |name: &str| event.value[name].as_str().unwrap_or_default().to_owned();
    let nodes = event.value["nodes"].as_array().into_iter().flatten();
    FaultRecord {
        id,
        kind: text("kind"),
        scope: serde_json::from_value(event.value["scope"].clone()).ok(),
        name: text("name"),
        nodes: nodes.filter_map(|node| node.as_str().map(str::to_owned)).collect(),
        planned_at_ns: event.time_ns,
        started_at_ns: Some(event.time_ns),
        status: FaultStatus::Indeterminate {
            reason: "the run ended while the fault was active".to_owned(),
        },
        ..FaultRecord::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scope_is_read_as_written_and_from_the_family_where_it_is_not() {
        let record = |scope: &str, kind: &str| -> FaultRecord {
            let text = format!(
                r#"{{"id":1,"kind":"{kind}",{scope}"name":"","target":"","nodes":[],"detail":"","planned_at_ns":0,
                    "status":"installed","effects":[],"effective":true}}"#
            );
            serde_json::from_str(&text).unwrap()
        };
        for (scope, kind, wanted) in [
            (r#""scope":"disk","#, "anything", Scope::Disk),
            (r#""scope":"links-cut","#, "kill", Scope::LinksCut),
            (r#""scope":"of a later build","#, "kill", Scope::Other),
            ("", "kill", Scope::ProcessDown),
            ("", "pause", Scope::ProcessPaused),
            ("", "partition", Scope::LinksCut),
            ("", "link", Scope::LinksDegraded),
            ("", "transfer", Scope::Leadership),
            ("", "membership", Scope::Members),
            ("", "anything", Scope::Other),
        ] {
            assert_eq!(record(scope, kind).scope(), wanted, "{scope}{kind}");
        }
    }

    #[test]
    fn a_skipped_fault_was_never_in_force() {
        let injected = FaultRecord { started_at_ns: Some(5), ..FaultRecord::default() };
        assert_eq!(injected.active_span(9), Some((5, 9)));
        let status = FaultStatus::Skipped { reason: "no leader".to_owned() };
        assert_eq!(FaultRecord { status, ..injected }.active_span(9), None);
    }
}
