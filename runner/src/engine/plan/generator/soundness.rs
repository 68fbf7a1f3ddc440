//! Rejects random sequences that would blame a correct server, or that would only wait for a timeout.

use whitewater_checker::recording::fault::Scope;
use whitewater_target::Rejoin;

use crate::engine::nemesis::effects::{self, Impact};
use crate::engine::nemesis::{Requirement, Role, find};
use crate::engine::plan::pools::ClusterTraits;
use crate::engine::plan::stages::{Sequence, Staged};
use crate::engine::workload::Load;

/// A longer sequence would take too much of a run, and be hard to understand.
const STATEMENTS_MAX: usize = 12;

/// A fault that selects its own nodes is assumed to have the worst impact of its family.
pub(super) fn impact(fault: &Staged) -> Impact {
    match (effects::of_slug(&fault.fault), find(&fault.fault)) {
        (Some(effect), _) => effect.impact,
        (None, Some((family, _))) if family.needs == Requirement::Requests => Impact::Request,
        (None, Some(_)) => Impact::Disruption,
        (None, None) => Impact::Degradation,
    }
}

fn has_scope(fault: &Staged, scope: Scope) -> bool {
    find(&fault.fault).is_some_and(|(family, _)| family.scope == scope)
}

/// The stage in which a fault is undone.
fn last_stage(fault: &Staged) -> u32 {
    fault.until.unwrap_or(fault.number)
}

/// Whether a majority is likely to work during a stage.
pub(super) fn leaves_majority(faults: &[Staged], stage: u32, nodes: u32) -> bool {
    let is_active =
        |it: &&Staged| it.number == stage || (it.number..last_stage(it)).contains(&stage);
    let harmful = faults.iter().filter(is_active).filter(|it| impact(it) != Impact::Degradation);
    let roles: Vec<Role> = harmful.flat_map(|it| &it.roles).copied().collect();
    2 * Role::count(&roles, nodes) < nodes as usize
}

/// Whether another fault may be active while a member is added. A node that joins with an empty
/// disk may give up if its peers are unreachable.
pub(super) fn endangers_rejoin(sequence: &Sequence, cluster: ClusterTraits) -> bool {
    let is_not_last = |change: &Staged| {
        sequence.faults.iter().filter(|it| last_stage(it) >= last_stage(change)).count() > 1
    };
    cluster.admin.rejoin != Rejoin::WithData
        && sequence.faults.iter().filter(|it| has_scope(it, Scope::Members)).any(is_not_last)
}

/// Whether the sequence damages the one node that two bare majorities share. In a cluster of even size they
/// share two, and the other one repairs the damage.
pub(super) fn needs_odd_size(sequence: &Sequence) -> bool {
    let cuts = || sequence.faults.iter().filter(|it| has_scope(it, Scope::LinksCut));
    // The two cuts alone are a takeover, which either of the two nodes may win.
    sequence.faults.len() > 2
        && cuts().any(|it| it.roles == [Role::Minority])
        && cuts().any(|it| it.roles.contains(&Role::Others))
}

/// Whether a fault waits for a durability step of nodes that an earlier fault keeps down or paused.
fn awaits_absent_nodes(faults: &[Staged], at: usize, nodes: u32) -> bool {
    let roles_of = |at: usize| {
        let mut earlier = faults[..=at].iter().rev().map(|it| &it.roles[..]);
        earlier.find(|it| *it != [Role::Previous]).unwrap_or_default()
    };
    let (stage, own) = (faults[at].number, roles_of(at));
    let is_away = |other: &Staged| {
        (has_scope(other, Scope::ProcessDown) || has_scope(other, Scope::ProcessPaused))
            && last_stage(other) > stage
    };
    let mut away: Vec<Role> =
        (0..at).filter(|it| is_away(&faults[*it])).flat_map(roles_of).copied().collect();
    // Another node leads by then.
    away.retain(|it| *it != Role::CurrentLeader);
    faults[at].awaits_step()
        && !own.is_empty()
        && Role::count(&[&away, own].concat(), nodes) == Role::count(&away, nodes)
}

pub(super) fn is_sound(sequence: &Sequence, cluster: ClusterTraits) -> bool {
    let faults = &sequence.faults;
    let removals = faults.iter().filter(|it| has_scope(it, Scope::Members)).count();
    let has_writes = |stage| {
        faults
            .iter()
            .filter(|it| it.number <= stage)
            .filter_map(|it| it.load)
            .next_back()
            .is_none_or(Load::has_writes)
    };
    let is_possible = |fault: &Staged| match impact(fault) {
        Impact::Exclusive => faults.len() == 1,
        // Only a write shows that a leader works again after a request.
        Impact::Request => {
            has_writes(fault.number) && !faults.iter().any(|other| blocks_request(other, fault))
        }
        // Nothing would be left on the other side.
        _ if has_scope(fault, Scope::LinksCut) && fault.roles == [Role::All] => {
            effects::CUTS_OF_ALL.contains(&fault.fault.as_str())
        }
        _ => true,
    };
    faults.len() <= STATEMENTS_MAX
        && 2 * removals < cluster.nodes as usize
        && faults.iter().all(is_possible)
        && !(0..faults.len()).any(|at| awaits_absent_nodes(faults, at, cluster.nodes))
}

/// Whether a fault could prevent a request, or its undoing, while it is kept until that is complete.
fn blocks_request(fault: &Staged, request: &Staged) -> bool {
    let Some(until) =
        fault.until.filter(|_| !matches!(impact(fault), Impact::Degradation | Impact::Request))
    else {
        return false;
    };
    (fault.number..=until).contains(&request.number)
        || (fault.number..until).contains(&last_stage(request))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::program::{Environment, parse};
    use crate::engine::rng::SeededRng;

    #[test]
    fn a_step_is_only_awaited_on_a_node_that_runs() {
        for (program, is_futile) in [
            ("start kill leader+others\nkill leader on sync", true),
            ("start pause chosen\nhold previous for 1s\nkill previous on step", true),
            ("start kill chosen\nkill followers on sync", false),
            ("start down: kill chosen\nkill chosen on sync replacing down", false),
            ("start kill current-leader\nkill current-leader on sync", false),
        ] {
            let unusable_reason = &|_: &_| None;
            let environment =
                Environment { election_ms: 300, unusable_reason, is_strict: true, library: &[] };
            let read = parse(program, environment, &mut SeededRng::new(1, 0)).unwrap();
            let faults = &Sequence::from_block(&read.blocks[0]).faults;
            assert_eq!(awaits_absent_nodes(faults, faults.len() - 1, 5), is_futile, "{program}");
        }
    }
}
