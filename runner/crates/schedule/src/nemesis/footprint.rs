//! Says what a fault's acts do to the cluster, in the terms of the checker's timeline.

use whitewater_checker::internal::timeline::{Cut, Footprint, NodeSet};

use super::act::{Act, AdminOperation, DirectedLink};
use crate::cluster::{DiskFault, Endpoint, Rule};
use crate::workload::Routing;

/// The clients that write, in the order of [`Footprint::writers_cut_from`].
pub(super) fn writers(clients: u32) -> Vec<u32> {
    (0..clients).filter(|client| !Routing::for_client(*client, 1).only_reads()).collect()
}

/// `nodes` are the nodes that the fault was aimed at.
pub(super) fn footprint(acts: &[Act], nodes: &[u32], clients: u32) -> Footprint {
    let mut footprint = Footprint::default();
    let mut cut: Vec<DirectedLink> = Vec::new();
    for act in acts {
        if let Act::Disk(node, DiskFault::Hangs) = act {
            footprint.hung = footprint.hung | NodeSet::of(*node);
        }
        let Footprint { killed, paused, impaired, changing, .. } = &mut footprint;
        let (set, own) = match act {
            Act::Kill(node) | Act::Erase(node) | Act::Swap(node) | Act::CutPower(node, _) => {
                (killed, NodeSet::of(*node))
            }
            Act::Pause(node) => (paused, NodeSet::of(*node)),
            // A node may go on leading while it stops. The process events show its exit.
            Act::Terminate(node) => (impaired, NodeSet::of(*node)),
            // A node may go on leading with a disk that has failed.
            Act::Disk(node, _) | Act::Clock(node, _) => (impaired, NodeSet::of(*node)),
            // Its peers cannot reach it at first.
            Act::Admin(AdminOperation::Readdress(node)) => (impaired, NodeSet::of(*node)),
            Act::Custom(node, fault) if fault.disrupts => (impaired, NodeSet::of(*node)),
            // The node must keep serving.
            Act::Custom(..) => continue,
            Act::Rule(links, Rule::Block | Rule::Hold) => {
                cut.extend(links);
                continue;
            }
            // Each of these links has one of the fault's nodes at one end.
            Act::Rule(..) => (impaired, nodes.iter().copied().collect()),
            // A leadership transfer has no member. It takes no longer than an election.
            Act::Admin(_) => (changing, act.member().into_iter().collect()),
        };
        *set = *set | own;
    }
    let unreachable = |from: Endpoint| -> NodeSet {
        let node = |link: &DirectedLink| match link {
            (own, Endpoint::Node(to)) if *own == from => Some(*to),
            _ => None,
        };
        cut.iter().filter_map(node).collect()
    };
    let senders = cut.iter().filter_map(|link| match link.0 {
        Endpoint::Node(node) => Some(node),
        Endpoint::Client(_) => None,
    });
    for from in senders.collect::<NodeSet>().iter().filter_map(|it| u32::try_from(it).ok()) {
        let (from, to) = (NodeSet::of(from), unreachable(Endpoint::Node(from)));
        match footprint.cuts.iter_mut().find(|it| it.to == to) {
            Some(same) => same.from = same.from | from,
            None => footprint.cuts.extend((!to.is_empty()).then_some(Cut { from, to })),
        }
    }
    let writers =
        Vec::from_iter(writers(clients).into_iter().map(|it| unreachable(Endpoint::Client(it))));
    if writers.iter().any(|it| !it.is_empty()) {
        footprint.writers_cut_from = writers;
    }
    footprint
}

#[cfg(test)]
mod tests {
    use whitewater_target::CustomFault;

    use super::*;

    fn stored(acts: &[Act]) -> String {
        serde_json::to_string(&footprint(acts, &[2], 4)).unwrap()
    }

    #[test]
    fn each_act_marks_only_what_it_may_break() {
        let [one, two, three] = [1, 2, 3].map(Endpoint::Node);
        let mut custom = CustomFault::new("backup");
        assert_eq!(stored(&[Act::Custom(2, custom.clone())]), "{}");
        custom.disrupts = true;
        assert_eq!(stored(&[Act::Custom(2, custom)]), r#"{"impaired":["n2"]}"#);
        assert_eq!(stored(&[Act::Rule(vec![(one, two)], Rule::Reset)]), r#"{"impaired":["n2"]}"#);
        assert_eq!(stored(&[Act::Admin(AdminOperation::Transfer(Some(3)))]), "{}");
        let removal = Act::Admin(AdminOperation::RemoveUncommitted { leader: 2, node: 3 });
        assert_eq!(
            stored(&[
                Act::block(vec![(one, two), (three, two), (Endpoint::Client(2), two)]),
                removal
            ]),
            r#"{"changing":["n3"],"cuts":[{"from":["n1","n3"],"to":["n2"]}],"writers_cut_from":[[],["n2"]]}"#
        );
    }
}
