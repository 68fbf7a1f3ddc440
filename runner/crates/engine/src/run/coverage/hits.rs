//! Finds the faults that took effect inside a recovery, and names their cells.

use std::collections::BTreeMap;

use whitewater_checker::internal::timeline::NodeSet;
use whitewater_checker::internal::{CellHit, StoredFault};
use whitewater_checker::recording::fault::Scope;
use whitewater_schedule::nemesis::effects::Impact;
use whitewater_schedule::nemesis::grid::{Cell, Recovery, SECOND, Victim};
use whitewater_schedule::nemesis::{Requirement, family};

use super::recoveries::{Period, Recoveries};
use super::signs::{Records, is_absence};

pub(super) fn all(records: &Records) -> Vec<CellHit> {
    let (recoveries, mut hits) = (Recoveries::new(records), BTreeMap::new());
    for period in recoveries.all() {
        let first = records.faults.partition_point(|it| it.started_at_ns <= Some(period.from_ns));
        for fault in
            records.faults[first..].iter().take_while(|it| it.started_at_ns <= Some(period.to_ns))
        {
            for cell in cells(fault, &period, records, &recoveries).unwrap_or_default() {
                let (cell, nodes, recovery_ns) =
                    (cell.to_string(), period.nodes.names(), (period.from_ns, period.to_ns));
                // The periods of an interrupted recovery overlap.
                hits.insert(
                    (fault.id, cell.clone()),
                    CellHit { cell, fault: fault.id, nodes, recovery_ns },
                );
            }
        }
    }
    hits.into_values().collect()
}

/// There is one for each prolongation.
fn cells(
    fault: &StoredFault,
    period: &Period,
    records: &Records,
    recoveries: &Recoveries<'_>,
) -> Option<Vec<Cell>> {
    let (second, started_ns, recovery) =
        (family(&fault.kind)?, fault.started_at_ns?, period.recovery);
    let hit = NodeSet::all_named(&fault.nodes);
    let is_second = match records.effect(fault) {
        Some(effect) => SECOND.contains(&effect.impact),
        None => is_absence(fault) || second.needs == Requirement::Requests,
    };
    // The effect of a request is its completion, and a crash is seen just after it has ended the boot.
    let ends_boot = recovery == Recovery::Boot
        && second.scope == Scope::ProcessDown
        && hit.meets(period.nodes)
        && records.processes.iter().any(|it| it.time_ns == period.to_ns);
    let at_ns = if second.needs == Requirement::Requests || ends_boot {
        started_ns
    } else {
        fault.effective_at_ns?
    };
    let active = records.faults.iter().filter(|it| {
        it.id != fault.id && it.effective_at_ns <= Some(at_ns) && it.healed_at_ns > Some(at_ns)
    });
    // A node that is away again is not catching up.
    let is_away = matches!(recovery, Recovery::CatchUp | Recovery::Truncation | Recovery::Snapshot)
        && active
            .clone()
            .any(|it| is_absence(it) && NodeSet::all_named(&it.nodes).meets(period.nodes));
    if !is_second || at_ns > period.to_ns || is_away {
        return None;
    }
    let victim = match recovery {
        _ if hit.meets(recoveries.nodes_at(period, started_ns)) => Victim::Node,
        Recovery::Election if hit == recoveries.leader_at(period.from_ns - 1) => Victim::Rest,
        Recovery::Election => Victim::Partner,
        _ if hit.meets(recoveries.leader_in_office(started_ns)) => Victim::Partner,
        _ => Victim::Rest,
    };
    let is_involved = |it: &&StoredFault| match recovery {
        Recovery::Election | Recovery::Membership => true,
        Recovery::Boot => NodeSet::all_named(&it.nodes).meets(period.nodes),
        _ => NodeSet::all_named(&it.nodes).meets(period.nodes | recoveries.leader_at(started_ns)),
    };
    let ways = active.filter(is_involved).filter_map(|it| records.effect(it));
    let cell = |prolongation| Cell { recovery, prolongation, second, victim };
    let prolonged = Vec::from_iter(
        ways.filter(|it| it.impact == Impact::Prolongation)
            .map(Some)
            .map(cell)
            .filter(Cell::is_possible),
    );
    Some(if prolonged.is_empty() { vec![cell(None)] } else { prolonged })
}
