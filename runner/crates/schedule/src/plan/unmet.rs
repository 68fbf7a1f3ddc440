//! Finds the faults that a pass still lacks when the schedule has ended. The interpreter then tries them again.

use std::collections::BTreeSet;

use whitewater_checker::internal::{MILLISECOND, SkipCause, StoredFault};
use whitewater_checker::recording::fault::Scope;

use super::Plan;
use crate::nemesis::{Block, Statement, find};

/// Each repeat lasts twice as long as the previous try, but is not lengthened beyond these limits.
const DURATION_MS: (u64, u64) = (500, 4_000);

impl Plan {
    /// The sequences for one `round` of retries, which count from 1. `outcomes` has all faults so far.
    pub fn unmet(&self, outcomes: &[StoredFault], round: u32) -> Vec<Block> {
        // Another fault could destroy the data of a second node, or repair what the checks must see.
        let is_unhealed = |it: &StoredFault| {
            it.started_at_ns.is_some() && it.healed_at_ns.is_none()
                || matches!(it.skip, Some(SkipCause::NotRecovered { .. }))
        };
        // The interpreter has already tried a user's sequences again.
        if outcomes.iter().any(is_unhealed) || self.faults.iter().any(|it| it.line > 0) {
            return Vec::new();
        }
        let lacking = self.lacking(outcomes);
        let mut blocks = self.blocks();
        blocks.retain(|it| it.is_sequence() && lacking.iter().any(|id| it.has(*id)));
        for fault in blocks.iter_mut().flat_map(|it| &mut it.faults) {
            (fault.optional, fault.hits_same_node) = (false, false);
            if lacking.contains(&fault.id) {
                fault.duration_ms = (fault.duration_ms.max(DURATION_MS.0) << round)
                    .min(DURATION_MS.1)
                    .max(fault.duration_ms);
            }
        }
        blocks
    }

    /// For each unmet requirement, the id of the first planned fault that could meet it.
    fn lacking(&self, outcomes: &[StoredFault]) -> BTreeSet<u32> {
        let required = &self.requirements;
        let effective = || outcomes.iter().filter(|it| it.effective);
        let (mut lacking, first_start) = (BTreeSet::new(), self.first_start());
        let repeatable =
            || self.faults.iter().filter(|it| first_start.iter().all(|own| !own.has(it.id)));
        for wanted in &required.faults {
            let ids: Vec<u32> =
                repeatable().filter(|it| it.fault == wanted.fault).map(|it| it.id).collect();
            let mut own = effective().filter(|it| ids.contains(&it.planned_id()));
            if !own.any(|it| !wanted.failover || it.failed_over != Some(false)) {
                lacking.extend(ids.first());
            }
        }
        for kind in &required.fault_kinds {
            let minimum = required.families.get(kind).copied().unwrap_or_default();
            let roles = [
                (true, None),
                (minimum.leader_hit, Some(true)),
                (minimum.leader_spared, Some(false)),
            ];
            for (_, role) in roles.into_iter().filter(|(is_required, _)| *is_required) {
                let fits = |family: &str, has_leader| {
                    family == kind && (role.is_none() || role == has_leader)
                };
                if !effective().any(|it| fits(&it.kind, it.leader_hit)) {
                    let could_fit = |it: &&Statement| {
                        find(&it.fault).is_some_and(|(family, fault)| {
                            fits(family.name, fault.victims.has_leader)
                        })
                    };
                    lacking.extend(repeatable().find(could_fit).map(|it| it.id));
                }
            }
        }
        let missed = outcomes.iter().filter(|it| {
            matches!(it.skip, Some(SkipCause::NoLeader | SkipCause::NoTrigger))
                && required.fault_kinds.contains(&it.kind)
                && !it.optional
                && !it.was_injected_in(outcomes)
        });
        lacking.extend(missed.map(StoredFault::planned_id));
        lacking.extend(self.slow_failover(outcomes));
        lacking
    }

    /// The id of the first fault whose failover was too slow for a pass, but not a violation. A
    /// timeout may have rescued the cluster by chance, so another try can decide the run.
    fn slow_failover(&self, outcomes: &[StoredFault]) -> Option<u32> {
        let expected_ms = self.bounds?.service_expected_ms?;
        outcomes.iter().filter(|it| it.failed_over == Some(true)).find_map(|fault| {
            let planned = self.faults.iter().find(|it| it.id == fault.id)?;
            let lasted_ms = (fault.healed_at_ns? - fault.effective_at_ns?) / MILLISECOND;
            let is_slow = lasted_ms > expected_ms + planned.duration_ms;
            // A kill lasts until its node is ready again, however quick the failover was.
            (is_slow && fault.scope() != Scope::ProcessDown).then_some(fault.id)
        })
    }
}

#[cfg(test)]
mod tests {
    use whitewater_checker::recording::fault::{FaultRecord, FaultStatus};

    use super::*;

    /// The repeats, as `(id, duration)`, after `change` has spoiled a flawless run.
    fn repeated(round: u32, change: impl Fn(&mut Vec<StoredFault>)) -> Vec<(u32, u64)> {
        let plan = br#"{"seed": 1, "nodes": 3, "time_ms": 5000, "families": ["pause"],
            "workload": {"name": "register", "clients": 4, "keys": 2, "rate": 100,
                "operation_deadline_ms": 1000, "operations_per_key": 300, "unknown_per_key": 20},
            "faults": [{"id": 1, "fault": "pause-leader", "at_ms": 0, "duration_ms": 300, "pick": 1},
                {"id": 2, "fault": "pause-follower", "at_ms": 900, "duration_ms": 300, "pick": 1}],
            "bounds": {"leader_within_ms": 30000, "service_within_ms": 30000, "service_expected_ms": 15000},
            "requirements": {"faults": [{"fault": "pause-leader", "failover": true}]}}"#;
        let plan = Plan::from_json(plan).unwrap().with_family_requirements().unwrap();
        let outcome = |id| {
            StoredFault::from(FaultRecord {
                id,
                kind: "pause".into(),
                effective: true,
                leader_hit: Some(id == 1),
                ..FaultRecord::default()
            })
        };
        let mut outcomes = vec![outcome(1), outcome(2)];
        change(&mut outcomes);
        plan.unmet(&outcomes, round)
            .iter()
            .flat_map(|it| &it.faults)
            .map(|it| (it.id, it.duration_ms))
            .collect()
    }

    #[test]
    fn only_what_a_pass_lacks_is_repeated_and_for_longer_each_time() {
        assert_eq!(repeated(1, |_| {}), []);
        assert_eq!(repeated(1, |all| all[1].record.effective = false), [(2, 1_000)]);
        assert_eq!(repeated(3, |all| all[1].record.leader_hit = None), [(2, 4_000)]);
        assert_eq!(repeated(1, |all| all[0].failed_over = Some(false)), [(1, 1_000)]);
    }

    #[test]
    fn a_repeat_that_worked_makes_up_for_a_skipped_fault() {
        let skip = |all: &mut Vec<StoredFault>| {
            all[0].record.status = FaultStatus::Skipped { reason: String::new() };
            (all[0].record.effective, all[0].skip) = (false, Some(SkipCause::NoLeader));
        };
        assert_eq!(repeated(1, skip), [(1, 1_000)]);
        let made_up = |all: &mut Vec<StoredFault>| {
            all.push(StoredFault {
                repeats: Some(1),
                ..FaultRecord { id: 3, ..all[0].record.clone() }.into()
            });
            skip(all);
        };
        assert_eq!(repeated(2, made_up), []);
    }

    #[test]
    fn nothing_is_repeated_while_a_fault_is_unhealed() {
        let unhealed = |all: &mut Vec<StoredFault>| {
            (all[0].record.started_at_ns, all[1].record.effective) = (Some(1), false);
        };
        assert_eq!(repeated(1, unhealed), []);
    }

    #[test]
    fn a_failover_that_was_slower_than_expected_is_tried_again() {
        let after = |lasted_ms: u64| {
            repeated(1, |all| {
                (all[0].failed_over, all[0].record.effective_at_ns) = (Some(true), Some(0));
                all[0].record.healed_at_ns = Some(lasted_ms * MILLISECOND);
            })
        };
        assert_eq!(after(14_000), []);
        assert_eq!(after(20_000), [(1, 1_000)]);
    }
}
