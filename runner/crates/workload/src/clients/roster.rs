//! Creates the clients of a run.

use whitewater_schedule::workload::ClientPlan;

use super::{Actor, Client, ClientSetup, IdlePeriod, coordination};

/// All clients of a plan, in the order of their numbers.
pub fn actors(
    plan: ClientPlan<'_>,
    idle: Option<IdlePeriod>,
) -> impl Iterator<Item = Box<dyn Actor>> {
    let numbers = 0..plan.workload.clients + plan.workload.probing.extra_clients();
    let clients = numbers.map(move |number| {
        Box::new(Client::new(ClientSetup { idle, ..ClientSetup::from_plan(plan, number) })) as _
    });
    clients.chain(coordination::participants(plan))
}
