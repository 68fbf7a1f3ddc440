//! The primitive operations that faults are made of, and the set of those that are currently
//! active.

use std::collections::BTreeSet;
use std::time::Duration;

use whitewater_checker::internal::timeline::MemberChange;
use whitewater_disk::LossKind;

use super::membership::{Membership, Place};
use super::trigger_event::TriggerEvent;
use crate::cluster::DiskFault;
use crate::cluster::{Endpoint, Rule};
use whitewater_processes::ClockChange;
use whitewater_target::CustomFault;

/// A directed link, from the first party to the second.
pub type DirectedLink = (Endpoint, Endpoint);

/// One primitive operation on the cluster. [`super::execution`] executes and undoes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Act {
    /// SIGKILL; undone by a restart.
    Kill(u32),
    /// The target's stop signal, and SIGKILL if that takes too long; undone by a restart.
    Terminate(u32),
    /// SIGSTOP; undone by SIGCONT.
    Pause(u32),
    /// SIGKILL; undone by a restart with the other server build, which the node then keeps.
    Swap(u32),
    /// SIGKILL, and the loss of all data; undone by a restart as the same member.
    Erase(u32),
    /// Power loss, which discards unsynced writes; undone by a restart.
    CutPower(u32, LossKind),
    /// A disk fault. Undoing it restarts the node if writes were lost.
    Disk(u32, DiskFault),
    /// Applies a rule to these links; undone by removing the rule.
    Rule(Vec<DirectedLink>, Rule),
    /// Changes the process's clock; undone by restoring it, except after a monotonic leap.
    Clock(u32, ClockChange),
    Admin(AdminOperation),
    /// A fault from the target file; undone by its stop request, or by a restart if the node exited.
    Custom(u32, CustomFault),
}

impl Act {
    pub fn block(ways: Vec<DirectedLink>) -> Act {
        Act::Rule(ways, Rule::Block)
    }

    /// The same act at an exact instant, at which a power loss has no write to tear or sync to fail.
    pub(crate) fn sudden(self) -> Act {
        match self {
            Act::CutPower(node, _) => Act::CutPower(node, LossKind::Nothing),
            act => act,
        }
    }

    /// The same act, but if it delays syncs or messages, then by this time. A message takes up to half as much again.
    pub(crate) fn delaying_by(self, delay: Duration) -> Act {
        match self {
            Act::Rule(ways, Rule::Slow { bytes_per_s: None, .. }) => {
                Act::Rule(ways, Rule::delayed(delay, delay / 2))
            }
            Act::Disk(node, DiskFault::Slow(_)) => Act::Disk(node, DiskFault::Slow(delay)),
            act => act,
        }
    }

    pub fn links(&self) -> &[DirectedLink] {
        match self {
            Act::Rule(ways, _) => ways,
            _ => &[],
        }
    }

    /// Whether this is an admin request. A fault's other acts then only prepare for the request,
    /// and only the request's outcome counts as the fault's effect.
    pub(crate) fn is_request(&self) -> bool {
        matches!(self, Act::Admin(_))
    }

    /// Whether this new act and an active one would undo each other, or leave a state that neither of them models.
    pub(super) fn conflicts_with(&self, other: &Act) -> bool {
        match (self, other) {
            (Act::Disk(one, _), Act::Disk(two, _) | Act::Erase(two))
            | (Act::Erase(one), Act::Disk(two, _)) => one == two,
            // The end of one would end the other too, or its node's excuse for an exit.
            (Act::Custom(one, first), Act::Custom(two, second)) => {
                one == two
                    && (first.has_stop && first == second || first.may_exit && second.may_exit)
            }
            // Each would roll the files back in its own way.
            (Act::Disk(one, fault), Act::CutPower(two, _))
            | (Act::CutPower(two, _), Act::Disk(one, fault)) => one == two && fault.ends_node(),
            // The other voters must be a majority until they know the new address.
            (Act::Admin(AdminOperation::Readdress(_)), it @ Act::Admin(request))
            | (it @ Act::Admin(request), Act::Admin(AdminOperation::Readdress(_))) => {
                it.member().is_some() || matches!(request, AdminOperation::Readdress(_))
            }
            // A wipe must not meet another request.
            (Act::Admin(AdminOperation::Replace(_)), _)
            | (_, Act::Admin(AdminOperation::Replace(_))) => self.member() == other.member(),
            (Act::Admin(AdminOperation::RequestMove(..) | AdminOperation::RequestJoin(..)), _)
            | (_, Act::Admin(AdminOperation::RequestMove(..) | AdminOperation::RequestJoin(..))) => {
                false
            }
            (
                Act::Admin(AdminOperation::Move(_, Place::Removed)),
                Act::Admin(AdminOperation::Move(_, Place::Learner)),
            ) => false,
            _ => self.member().is_some() && self.member() == other.member(),
        }
    }

    /// The node that its admin request is about.
    pub(super) fn subject(&self) -> Option<u32> {
        match *self {
            Act::Admin(AdminOperation::Transfer(node) | AdminOperation::RequestTransfer(node)) => {
                node
            }
            _ => self.member(),
        }
    }

    /// The node whose membership this act may change.
    pub fn member(&self) -> Option<u32> {
        match self {
            Act::Admin(request) => request.member(),
            _ => None,
        }
    }
}

/// An admin operation. One that is about a member is undone by making that node a voter again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdminOperation {
    /// Transfers leadership to this node, or to any node. There is nothing to undo.
    Transfer(Option<u32>),
    /// Transfers leadership to a node that cannot take over. There is nothing to undo.
    FailTransfer(u32),
    /// Asks for a transfer several times, and does not wait for it.
    RequestTransfer(Option<u32>),
    /// Removes or demotes the node.
    Move(u32, Place),
    /// Asks for that several times, and does not wait for it.
    RequestMove(u32, Place),
    /// The same for adding or promoting the node, whatever its place. Some servers then demote a voter.
    RequestJoin(u32, MemberChange),
    /// Removes the node, wipes its disk and starts it as a joining node.
    Replace(u32),
    /// Restarts a member at a new address, and informs the leader. It stays there.
    Readdress(u32),
    /// Asks a leader that cannot commit to remove a node.
    RemoveUncommitted { leader: u32, node: u32 },
}

impl AdminOperation {
    /// The node whose membership this request may change.
    pub fn member(self) -> Option<u32> {
        self.placement().map(|it| it.0)
    }

    fn placement(self) -> Option<(u32, Place)> {
        match self {
            Self::Move(node, place) | Self::RequestMove(node, place) => Some((node, place)),
            Self::RequestJoin(node, _) => Some((node, Place::Voter)),
            Self::Replace(node) | Self::RemoveUncommitted { node, .. } => {
                Some((node, Place::Removed))
            }
            Self::Transfer(_)
            | Self::FailTransfer(_)
            | Self::RequestTransfer(_)
            | Self::Readdress(_) => None,
        }
    }
}

/// The desired state of a node's process. If faults disagree, the later variant wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DesiredState {
    Up,
    Stopped,
    Down,
}

/// The active acts, each with the fault it belongs to. Faults can overlap, so the desired state of
/// a node or link is derived from all of them.
///
/// An act is added *before* it is executed, and removed *before* it is undone. Undoing then sets
/// the node or link to the state that the remaining acts require.
#[derive(Debug, Default)]
pub struct ActiveActs {
    pub acts: Vec<(u32, Act)>,
    /// Killed nodes whose restart is deferred because another fault still holds them. They restart
    /// when the last such fault ends.
    pub deferred_restarts: BTreeSet<u32>,
    /// Recent restarts and requests. The interpreter drains this list.
    pub(super) events: Vec<TriggerEvent>,
    pub(super) members: Membership,
    /// Nodes that fail again after every restart, so that the supervisor has stopped trying.
    pub given_up: BTreeSet<u32>,
    /// Acts that could not be undone, each with its node. They last until that node is started again.
    pub(super) unhealed: Vec<(u32, Act)>,
}

impl ActiveActs {
    pub(super) fn add(&mut self, fault: u32, act: &Act) {
        self.members.changed.extend(act.member());
        self.acts.push((fault, act.clone()));
    }

    pub(super) fn remove(&mut self, fault: u32, act: &Act) {
        let index = self.acts.iter().position(|(of, entry)| *of == fault && entry == act);
        if let Some(index) = index {
            self.acts.remove(index);
        }
    }

    /// Notes that a node has a new process, which no fault has touched.
    pub(super) fn note_start(&mut self, node: u32) {
        self.unhealed.retain(|(own, _)| *own != node);
    }

    pub(super) fn desired_place(&self, node: u32) -> Place {
        let wanted = self.acts.iter().filter_map(|(_, act)| match act {
            Act::Admin(request) => request.placement().filter(|it| it.0 == node),
            _ => None,
        });
        wanted.max().map_or(Place::Voter, |it| it.1)
    }

    pub fn desired_state(&self, node: u32) -> DesiredState {
        if self.members.forbids_start(node) {
            DesiredState::Down
        } else {
            self.state_by_faults(node)
        }
    }

    /// The same without regard to the node's membership.
    pub(super) fn state_by_faults(&self, node: u32) -> DesiredState {
        let wanted = self.acts.iter().map(|(_, act)| match act {
            Act::Kill(it)
            | Act::Erase(it)
            | Act::Swap(it)
            | Act::Terminate(it)
            | Act::CutPower(it, _)
                if *it == node =>
            {
                DesiredState::Down
            }
            Act::Disk(it, fault) if *it == node && fault.ends_node() => DesiredState::Down,
            Act::Pause(it) if *it == node => DesiredState::Stopped,
            _ => DesiredState::Up,
        });
        wanted.max().unwrap_or(DesiredState::Up)
    }

    /// The desired state of a node's wall clock. The newest active clock fault wins.
    pub(super) fn warp(&self, node: u32) -> ClockChange {
        let newest = self.acts.iter().rev().find_map(|(_, act)| match act {
            Act::Clock(_, ClockChange::Leap(_)) => None,
            Act::Clock(of, warp) if *of == node => Some(*warp),
            _ => None,
        });
        newest.unwrap_or(ClockChange::Right)
    }

    /// The combination of all active rules on a link.
    pub fn rule(&self, way: DirectedLink) -> Rule {
        let rules = self.acts.iter().filter_map(|(_, act)| match act {
            Act::Rule(ways, rule) if ways.contains(&way) => Some(*rule),
            _ => None,
        });
        rules.fold(Rule::Pass, Rule::and)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WAY: DirectedLink = (Endpoint::Node(1), Endpoint::Node(2));
    const LATE: Rule = Rule::delayed(Duration::from_millis(20), Duration::ZERO);
    const NARROW: Rule = Rule::throttled(20_000);

    #[test]
    fn a_link_is_blocked_until_its_last_block_ends() {
        let mut active_acts = ActiveActs::default();
        let (block, late) = (Act::block(vec![WAY]), Act::Rule(vec![WAY], LATE));
        active_acts.add(1, &block);
        active_acts.add(2, &late);
        active_acts.add(3, &block);
        assert_eq!(active_acts.rule(WAY), Rule::Block);
        active_acts.remove(1, &block);
        assert_eq!(active_acts.rule(WAY), Rule::Block);
        active_acts.remove(3, &block);
        assert_eq!(active_acts.rule(WAY), LATE);
        active_acts.remove(2, &late);
        assert_eq!(active_acts.rule(WAY), Rule::Pass);
        assert_eq!(active_acts.rule((WAY.1, WAY.0)), Rule::Pass);
    }

    #[test]
    fn the_newest_active_clock_fault_wins() {
        let mut active_acts = ActiveActs::default();
        let acts = [ClockChange::Jump(9), ClockChange::Speed(50), ClockChange::Leap(7)]
            .map(|it| Act::Clock(1, it));
        acts.iter().zip(1..).for_each(|(act, fault)| active_acts.add(fault, act));
        assert_eq!(
            (active_acts.warp(1), active_acts.warp(2)),
            (ClockChange::Speed(50), ClockChange::Right)
        );
        active_acts.remove(2, &acts[1]);
        assert_eq!(active_acts.warp(1), ClockChange::Jump(9));
        active_acts.remove(1, &acts[0]);
        assert_eq!(
            active_acts.warp(1),
            ClockChange::Right,
            "a leap does not affect the wall clock"
        );
    }

    #[test]
    fn slow_rules_combine_and_end_independently() {
        let mut active_acts = ActiveActs::default();
        let (late, narrow) = (Act::Rule(vec![WAY], LATE), Act::Rule(vec![WAY], NARROW));
        active_acts.add(1, &late);
        active_acts.add(2, &narrow);
        assert_eq!(active_acts.rule(WAY), LATE.and(NARROW));
        active_acts.remove(1, &late);
        assert_eq!(active_acts.rule(WAY), NARROW);
    }

    #[test]
    fn a_node_stays_down_or_stopped_while_any_fault_requires_it() {
        let mut active_acts = ActiveActs::default();
        for (fault, act) in [(1, Act::Pause(1)), (2, Act::Kill(1)), (3, Act::Kill(1))] {
            active_acts.add(fault, &act);
        }
        active_acts.remove(2, &Act::Kill(1));
        assert_eq!(
            active_acts.desired_state(1),
            DesiredState::Down,
            "another fault still holds it"
        );
        active_acts.remove(3, &Act::Kill(1));
        assert_eq!(active_acts.desired_state(1), DesiredState::Stopped);
        active_acts.remove(3, &Act::Pause(1));
        assert_eq!(
            active_acts.desired_state(1),
            DesiredState::Stopped,
            "a fault cannot end another fault's pause"
        );
        active_acts.remove(1, &Act::Pause(1));
        assert_eq!(active_acts.desired_state(1), DesiredState::Up);
    }
}
