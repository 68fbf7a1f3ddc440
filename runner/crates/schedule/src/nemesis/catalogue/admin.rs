//! Faults that are requests to the server: membership changes, leadership transfers, and the faults
//! that a target file defines.

use whitewater_checker::internal::timeline::MemberChange;
use whitewater_target::CustomFaultNodes;
use whitewater_target::internal::{AdminFeatures, ERASE_ALWAYS, FIRST_START, JOINING};

use super::*;
use crate::nemesis::Statement;
use crate::nemesis::act::AdminOperation;
use crate::nemesis::membership::Place;

/// The slug of the fault that wipes a node although it could rejoin with its data.
pub const REPLACE: &str = "membership-replace-follower";
pub const REMOVE: &str = "membership-remove-follower";
pub const DEMOTE: &str = "membership-demote";
pub const READDRESS: &str = "membership-readdress";
pub(super) const REQUEST_REMOVE: &str = "membership-request-remove";
pub(super) const REQUEST_DEMOTE: &str = "membership-request-demote";
pub(crate) const REQUEST_ADD: &str = "membership-request-add";
pub(super) const REQUEST_PROMOTE: &str = "membership-request-promote";
pub(super) const REQUEST_TRANSFER: &str = "transfer-request";
pub const TRANSFER_ANY: &str = "transfer-any";
pub const TRANSFER_CHOSEN: &str = "transfer-follower";
pub const CUSTOM_BY_ROLE: &str = "custom-by-role";
pub const CUSTOM_RANDOM: &str = "custom-random";

/// Membership changes, as when a machine is repaired or replaced. Every fault restores the original
/// membership: the removed node is added as a learner and then promoted.
///
/// It needs `[admin]`. Evidence of its effect: the committed membership.
pub static MEMBERSHIP: Family = Family {
    name: "membership",
    is_default: false,
    scope: Scope::Members,
    needs: Requirement::Requests,
    faults: &[
        Fault { slug: REMOVE, victims: FOLLOWER, effect: REMOVED },
        Fault { slug: "membership-remove-leader", victims: LEADER, effect: REMOVED },
        Fault {
            slug: REPLACE,
            victims: FOLLOWER,
            effect: each(3, "replace {} with an empty node", |node| {
                Act::Admin(AdminOperation::Replace(node))
            })
            .naming(1),
        },
        Fault {
            slug: "membership-cut-off-leader",
            victims: LEADER,
            effect: whole(
                3,
                "isolate {}, and ask it to remove a follower",
                |roster, nodes, rng| {
                    let leader = nodes[0];
                    let node = roster.followers(1, rng)?[0];
                    let request_act =
                        Act::Admin(AdminOperation::RemoveUncommitted { leader, node });
                    let resolved = roster.resolved(nodes, Vec::new());
                    let detail = format!("{} to remove n{node}", resolved.detail);
                    Ok(ResolvedFault {
                        detail,
                        acts: vec![roster.isolate(leader), request_act],
                        ..resolved
                    })
                },
            )
            .naming(1),
        },
        Fault {
            slug: DEMOTE,
            victims: ANY_FOLLOWER,
            effect: each(3, "make {} a learner", |node| {
                Act::Admin(AdminOperation::Move(node, Place::Learner))
            }),
        },
        Fault {
            slug: READDRESS,
            victims: ANY_FOLLOWER,
            effect: whole(3, "restart {} at a new address", |roster, nodes, _| {
                // The others must commit the change without it. The request could add a node that is no member.
                if roster.nodes.len() < 3 || !roster.nodes.contains(&nodes[0]) {
                    return Err(SkipReason::LastVoter);
                }
                Ok(roster.resolved_each(nodes, |it| Act::Admin(AdminOperation::Readdress(it))))
            })
            .naming(1),
        },
        Fault {
            slug: REQUEST_REMOVE,
            victims: ANY_FOLLOWER,
            effect: each(3, "ask repeatedly to remove {}", |node| {
                Act::Admin(AdminOperation::RequestMove(node, Place::Removed))
            }),
        },
        Fault {
            slug: REQUEST_DEMOTE,
            victims: ANY_FOLLOWER,
            effect: each(3, "ask repeatedly to demote {}", |node| {
                Act::Admin(AdminOperation::RequestMove(node, Place::Learner))
            }),
        },
        Fault {
            slug: REQUEST_ADD,
            victims: ANY_FOLLOWER,
            effect: each(3, "ask repeatedly to add {}", |node| {
                Act::Admin(AdminOperation::RequestJoin(node, MemberChange::Add))
            }),
        },
        Fault {
            slug: REQUEST_PROMOTE,
            victims: ANY_FOLLOWER,
            effect: each(3, "ask repeatedly to promote {}", |node| {
                Act::Admin(AdminOperation::RequestJoin(node, MemberChange::Promote))
            }),
        },
    ],
};

/// For statements that do not wait for a leader.
const ANY_FOLLOWER: NodeSelector = NodeSelector {
    choose: |roster, rng| roster.followers(1, rng).or_else(|_| Ok(roster.random_nodes(1, rng))),
    ..BY_ROLES
};

const REMOVED: Effect = each(3, "remove {}, and add it again", |node| {
    Act::Admin(AdminOperation::Move(node, Place::Removed))
});

/// Leadership transfers, as before maintenance.
///
/// A successful transfer changes the leader of a healthy cluster while requests are in flight. The
/// other transfers must fail, because the new leader is isolated or paused. The old leader must
/// then give up and serve again, and the chosen node may act on the transfer much later.
///
/// It needs `[admin]`. Evidence of its effect: a leader in a later term.
pub static TRANSFER: Family = Family {
    name: "transfer",
    is_default: false,
    scope: Scope::Leadership,
    needs: Requirement::Requests,
    faults: &[
        Fault {
            slug: TRANSFER_ANY,
            victims: LEADER,
            effect: whole(2, "{} transfers leadership", |roster, nodes, _| {
                let acts = vec![Act::Admin(AdminOperation::Transfer(None))];
                Ok(transfer(roster, nodes, "any node", acts))
            })
            .naming(0),
        },
        Fault {
            slug: TRANSFER_CHOSEN,
            victims: LEADER,
            effect: whole(
                2,
                "leader transfers leadership to a chosen follower",
                |roster, nodes, rng| {
                    // A plan that names a node other than the leader names the successor.
                    let leader = roster.leader()?;
                    let to =
                        if nodes == [leader] { roster.followers(1, rng)?[0] } else { nodes[0] };
                    let nodes = vec![leader];
                    let acts = vec![Act::Admin(AdminOperation::Transfer(Some(to)))];
                    Ok(transfer(roster, nodes, &format!("n{to}"), acts))
                },
            )
            .naming(1),
        },
        Fault {
            slug: REQUEST_TRANSFER,
            victims: ANY_FOLLOWER,
            effect: whole(2, "ask repeatedly for a leadership transfer", |roster, nodes, _| {
                // Naming the leader leaves the choice to the server.
                let to = Some(nodes[0]).filter(|it| roster.leader() != Ok(*it));
                let words = to.map_or("any node".into(), |it| format!("n{it}"));
                let acts = vec![Act::Admin(AdminOperation::RequestTransfer(to))];
                Ok(transfer(roster, roster.leader().map_or(nodes, |it| vec![it]), &words, acts))
            })
            .naming(1),
        },
        Fault {
            slug: "transfer-paused",
            victims: FOLLOWER,
            effect: whole(
                3,
                "leadership transfer to a paused follower, which must fail",
                |roster, nodes, _| Ok(failing_transfer(roster, nodes[0], Act::Pause(nodes[0]))),
            )
            .naming(0),
        },
        Fault {
            slug: "transfer-cut-off",
            victims: FOLLOWER,
            effect: whole(
                3,
                "leadership transfer to an isolated follower, which must fail",
                |roster, nodes, _| Ok(failing_transfer(roster, nodes[0], roster.isolate(nodes[0]))),
            )
            .naming(0),
        },
    ],
};

fn transfer(roster: &Roster, nodes: Vec<u32>, to: &str, acts: Vec<Act>) -> ResolvedFault {
    let leader =
        roster.leader.map_or("an unknown leader".into(), |(leader, _)| roster.describe(leader));
    ResolvedFault { detail: format!("{leader} to {to}"), ..roster.resolved(nodes, acts) }
}

/// A transfer that must fail. `keeps` runs first and prevents the follower from taking over.
fn failing_transfer(roster: &Roster, to: u32, keeps: Act) -> ResolvedFault {
    let acts = vec![keeps, Act::Admin(AdminOperation::FailTransfer(to))];
    transfer(roster, vec![to], &format!("n{to}"), acts)
}

/// The faults that the target file defines, such as failpoints and compaction.
///
/// Evidence of its effect: the server's response.
pub static CUSTOM: Family = Family {
    name: "custom",
    is_default: false,
    scope: Scope::Other,
    needs: Requirement::Requests,
    faults: &[
        Fault {
            slug: CUSTOM_BY_ROLE,
            victims: NodeSelector {
                label: "a node in the role that it asks for",
                has_leader: None,
                choose: |roster, rng| match roster.custom.as_ref().map(|it| it.nodes) {
                    Some(CustomFaultNodes::Leader) => Ok(vec![roster.leader()?]),
                    Some(CustomFaultNodes::Follower) => roster.followers(1, rng),
                    _ => roster.leader().map(|_| roster.random_nodes(1, rng)),
                },
                ..LEADER
            },
            effect: FROM_TARGET_FILE,
        },
        Fault { slug: CUSTOM_RANDOM, victims: ANYBODY, effect: FROM_TARGET_FILE },
    ],
};

const FROM_TARGET_FILE: Effect =
    whole(1, "a fault from the target file, on {}", |roster, nodes, _| {
        let fault = roster.custom.as_ref().ok_or(SkipReason::UndefinedCustomFault)?;
        Ok(roster.resolved_each(nodes, |node| Act::Custom(node, fault.clone())))
    });

/// The admin requests and the claims that decide which faults of a family a target can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FaultSupport {
    /// Whether requests that cannot complete are included. A pass may only depend on them if a leader's
    /// status shows a transfer in progress and an uncommitted membership.
    pub(crate) has_failing_requests: bool,
    /// Whether a transfer may leave the choice of the new leader to the server.
    pub(crate) transfers_to_any: bool,
    /// Whether a transfer can name the new leader.
    pub transfers_to_chosen: bool,
    pub rejoin: Rejoin,
    /// Whether a removed node may be wiped.
    pub replaces: bool,
    /// Whether other faults may hit while a node returns. An empty one may give up if its peers are away, so that takes a claim.
    pub disturbs_joins: bool,
    /// Whether a member may lose its data among other faults, because it then does not vote until it has caught up.
    pub erases_always: bool,
    pub features: AdminFeatures,
    /// The effect with which a node crashes in its first start, or `None` if the target does not claim to survive faults then.
    pub first_start_crash: Option<&'static str>,
}

impl Default for FaultSupport {
    fn default() -> Self {
        Self {
            has_failing_requests: true,
            transfers_to_any: true,
            transfers_to_chosen: true,
            rejoin: Rejoin::WithData,
            replaces: true,
            disturbs_joins: true,
            erases_always: false,
            features: AdminFeatures::default(),
            first_start_crash: None,
        }
    }
}

impl FaultSupport {
    pub fn for_target(target: &dyn Target) -> Self {
        let crash = if target.syncs_first_boot() { "kill" } else { "crash" };
        let first_start_crash = target.fault_policy().claims(FIRST_START).then_some(crash);
        let erases_always = target.fault_policy().claims(ERASE_ALWAYS);
        let Some(admin) = target.operator(BTreeMap::new()) else {
            return Self { first_start_crash, erases_always, ..Self::default() };
        };
        Self {
            has_failing_requests: target.profile().traces,
            transfers_to_any: admin.supports(AdminRequest::Transfer(None)),
            transfers_to_chosen: admin.supports(AdminRequest::Transfer(Some(1))),
            rejoin: admin.rejoin(),
            disturbs_joins: admin.rejoin() == Rejoin::WithData
                || target.fault_policy().claims(JOINING),
            features: admin.features(),
            first_start_crash,
            erases_always,
            replaces: replacement_omitted_reason(target).is_none(),
        }
    }

    /// Whether this fault can be injected, and its effect observed.
    pub fn allows(self, fault: &Fault) -> bool {
        match fault.slug {
            TRANSFER_CHOSEN | "transfer-paused" | "transfer-cut-off"
                if !self.transfers_to_chosen =>
            {
                false
            }
            "transfer-paused" | "transfer-cut-off" | "membership-cut-off-leader" => {
                self.has_failing_requests
            }
            TRANSFER_ANY => self.transfers_to_any,
            REPLACE => self.replaces,
            READDRESS => self.features.readdresses,
            DEMOTE | REQUEST_DEMOTE | REQUEST_PROMOTE => self.features.has_learners,
            "membership-remove-leader" => self.features.removes_leader,
            _ => true,
        }
    }
}

/// The fewest voters from which a cluster can grow again. One voter cannot commit the addition of a second that is not running yet.
pub(crate) fn voters_min(rejoin: Rejoin, features: AdminFeatures) -> usize {
    if rejoin == Rejoin::AddThenStartEmpty && !features.has_learners { 2 } else { 1 }
}

/// Why no node of this target is replaced, if so. A wiped node has forgotten its votes and
/// acknowledgements, which Raft itself does not tolerate.
pub fn replacement_omitted_reason(target: &dyn Target) -> Option<&'static str> {
    let must_wipe =
        target.operator(BTreeMap::new()).is_some_and(|it| it.rejoin() != Rejoin::WithData);
    (!must_wipe && !target.fault_policy().allows_replacement()).then_some(
        "it wipes a node; to allow that, add \"replacement\" to `survives` in [promises]",
    )
}

/// Turns each replacement of a stored plan into a removal that keeps the node's data.
pub(crate) fn without_replacements(faults: &mut [Statement]) {
    faults.iter_mut().filter(|it| it.fault == REPLACE).for_each(|it| it.fault = REMOVE.to_owned());
}

/// Whether the target has every request that this family needs.
pub(super) fn has_requests_for(family: &Family, target: &dyn Target) -> bool {
    let admin = target.operator(BTreeMap::new());
    let has = |request| admin.as_ref().is_some_and(|admin| admin.supports(request));
    match family.scope {
        Scope::Members => has(AdminRequest::Remove(1)) && has(AdminRequest::AddLearner(1)),
        Scope::Leadership => {
            has(AdminRequest::Transfer(Some(1))) || has(AdminRequest::Transfer(None))
        }
        _ => !target.custom_faults().is_empty(),
    }
}
