//! Creates the clients of a run.

use super::{Actor, Client, ClientSetup, IdlePeriod, coordination};
use crate::engine::workload::ClientPlan;

/// All clients of a plan, in the order of their numbers.
pub(crate) fn actors(
    plan: ClientPlan<'_>,
    idle: Option<IdlePeriod>,
) -> impl Iterator<Item = Box<dyn Actor>> {
    let numbers = 0..plan.workload.clients + plan.workload.probing.extra_clients();
    let clients = numbers.map(move |number| {
        Box::new(Client::new(ClientSetup { idle, ..ClientSetup::from_plan(plan, number) })) as _
    });
    clients.chain(coordination::participants(plan))
}
