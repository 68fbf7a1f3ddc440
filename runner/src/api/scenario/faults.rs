//! The faults that a scenario injects.

use whitewater_checker::recording::fault::FaultStatus;
use whitewater_engine::run::script::Command;
use whitewater_processes::monotonic_ns;
use whitewater_schedule::nemesis::{
    CUSTOM, KILL, REPLACE, Statement, find, replacement_omitted_reason, slugs,
};

use super::{Cluster, end_script};

/// A fault that a scenario has injected. It lasts until it is healed or the script ends, even if this is dropped.
#[derive(Debug)]
pub struct FaultHandle<'a> {
    cluster: &'a Cluster,
    id: u32,
}

impl FaultHandle<'_> {
    /// Heals only this fault. See [`Cluster::heal`].
    pub fn heal(self) {
        self.cluster.end_faults(Some(self.id));
    }
}

impl Cluster {
    /// Blocks the traffic between these nodes and all others. Clients still reach every node.
    pub fn isolate(&self, nodes: impl IntoIterator<Item = u32>) -> FaultHandle<'_> {
        self.hit(slugs::PLAIN_PARTITION, nodes)
    }

    /// Kills nodes with SIGKILL. Healing restarts them.
    pub fn kill(&self, nodes: impl IntoIterator<Item = u32>) -> FaultHandle<'_> {
        self.hit(slugs::PLAIN_KILL, nodes)
    }

    /// Stops nodes with SIGSTOP. Healing resumes them.
    pub fn pause(&self, nodes: impl IntoIterator<Item = u32>) -> FaultHandle<'_> {
        self.hit(slugs::PLAIN_PAUSE, nodes)
    }

    /// Transfers the leadership until `node` has it.
    pub fn make_leader(&self, node: u32) {
        while self.leader() != node {
            self.inject(slugs::TRANSFER_CHOSEN, [node]).heal();
        }
    }

    /// Injects a [`Fault`](crate::Fault) of your own, or any fault that `whitewater faults` lists, such as
    /// `power-random`, `disk-slow-random`, `partition-hold` or `membership-remove-follower`. It hits
    /// `nodes`, or the nodes that its name says if that is empty.
    pub fn inject(&self, fault: &str, nodes: impl IntoIterator<Item = u32>) -> FaultHandle<'_> {
        let planned = self.plan_fault(fault, nodes.into_iter().collect());
        let record = self.wait_for(&format!("the fault `{fault}`"), || {
            Some(self.ask(|reply| Command::Inject(planned.clone(), reply)))
        });
        if let FaultStatus::Skipped { reason } | FaultStatus::Indeterminate { reason } =
            record.status
        {
            let reasons = [vec![reason], record.effects].concat().join("; ");
            self.send(Command::GiveUp(format!(
                "the scenario could not inject `{fault}`: {reasons}"
            )));
            end_script();
        }
        self.changed_ns.set(monotonic_ns());
        FaultHandle { cluster: self, id: record.id }
    }

    /// Heals all faults. Killed nodes are restarted, and this waits until they respond.
    pub fn heal(&self) {
        self.end_faults(None);
    }

    fn end_faults(&self, id: Option<u32>) {
        self.wait_for("its faults to be healed", || {
            self.ask(|reply| Command::Heal(id, reply));
            Some(())
        });
        self.changed_ns.set(monotonic_ns());
    }

    fn hit(&self, fault: &str, nodes: impl IntoIterator<Item = u32>) -> FaultHandle<'_> {
        let nodes = Vec::from_iter(nodes);
        self.require(!nodes.is_empty(), "`isolate`, `kill` and `pause` need at least one node");
        self.inject(fault, nodes)
    }

    fn plan_fault(&self, fault: &str, nodes: Vec<u32>) -> Statement {
        nodes.iter().for_each(|node| self.check_node(*node));
        let name = self.target.custom_faults().into_iter().map(|it| it.name).find(|it| it == fault);
        let slug = match name {
            Some(_) if nodes.is_empty() && self.target.profile().tells.leads => {
                slugs::CUSTOM_BY_ROLE
            }
            Some(_) => slugs::CUSTOM_RANDOM,
            None => fault,
        };
        let Some((family, _)) = find(slug).filter(|it| name.is_some() || it.0.name != CUSTOM.name)
        else {
            self.reject(format_args!("the fault `{fault}` is unknown; use one of your own, or one that `whitewater faults` lists"));
        };
        let families = &self.plan.extras;
        self.require(
            families.iter().any(|it| it == family.name),
            format_args!("`{fault}` needs the family `{}`, but this run has only {}; see `ChaosTest::faults`", family.name, families.join(", ")),
        );
        if let Some(reason) = replacement_omitted_reason(&*self.target).filter(|_| slug == REPLACE)
        {
            self.reject(format_args!("`{fault}` is not allowed: {reason}"));
        }
        let planned = Statement {
            fault: slug.to_owned(),
            name,
            nodes,
            at_once: family.name == KILL.name,
            duration_ms: 1,
            ..Statement::default()
        };
        self.plan.validate_fault(0, &planned).unwrap_or_else(|error| self.reject(error));
        planned
    }
}
