//! Decides one level for a set of transactions.

use std::cell::OnceCell;

use super::anomaly::Occurrences;
use super::dependencies::{Cause, Chain, Dependencies};
use super::graph::{Components, Lists, components, positions, shortest_cycle};
use super::input::Transactions;
use super::level::{Isolation, Level};
use super::reads::Observations;
use super::replay::Moment;
use super::search::{Found, plainest_conflict, search};
use crate::linear::search::{Budget, Halt, Meter};
use crate::sorting::SharedSort;

pub(super) enum Decision {
    /// An order that still has to be replayed.
    Order(Vec<Moment>),
    Violated(Violation),
}

pub(super) enum Violation {
    Direct(Occurrences),
    /// The graph has a cycle whatever the search would decide.
    Cycle,
    /// Every order of the unordered writes gives a cycle. These transactions are on those
    /// cycles.
    Conflict(Vec<u32>),
}

/// An edge of a cycle, between two transactions.
#[derive(Clone, Copy, Debug)]
pub(super) struct Link {
    pub(super) from: u32,
    pub(super) to: u32,
    /// Never [`Cause::IntoHub`], [`Cause::OutOfHub`] or [`Cause::Within`].
    pub(super) cause: Cause,
}

/// Transactions and what their reads show.
pub(super) struct Decider<'h> {
    pub(super) all: Transactions<'h>,
    committed: Observations,
    uncommitted: OnceCell<Observations>,
}

impl<'h> Decider<'h> {
    pub(super) fn new(all: Transactions<'h>, meter: &mut Meter<'_>) -> Result<Self, Halt> {
        let committed = Observations::new(&all, Level::ReadCommitted, meter)?;
        Ok(Decider { all, committed, uncommitted: OnceCell::new() })
    }

    pub(super) fn observations(
        &self,
        level: Level,
        meter: &mut Meter<'_>,
    ) -> Result<&Observations, Halt> {
        match self.uncommitted.get() {
            _ if level.isolation() > Isolation::Uncommitted => Ok(&self.committed),
            Some(seen) => Ok(seen),
            None => {
                let seen = Observations::new(&self.all, Level::ReadUncommitted, meter)?;
                Ok(self.uncommitted.get_or_init(|| seen))
            }
        }
    }

    /// The direct anomalies found so far: one of each kind, with the weakest level.
    pub(super) fn anomalies(&self) -> Vec<Occurrences> {
        let views = [&self.committed].into_iter().chain(self.uncommitted.get());
        let mut all: Vec<Occurrences> = views.flat_map(|seen| seen.anomalies.clone()).collect();
        all.order_by_key(|found| (found.example.class(), found.level));
        all.dedup_by_key(|found| found.example.class());
        all
    }

    /// `search_budget` is called if a search is needed, and limits only that search.
    pub(super) fn decide(
        &self,
        level: Level,
        meter: &mut Meter<'_>,
        search_budget: impl FnOnce() -> Budget,
    ) -> Result<Decision, Halt> {
        let seen = self.observations(level, meter)?;
        if let Some(found) = self.anomalies().into_iter().find(|it| level.covers(it.level)) {
            return Ok(Decision::Violated(Violation::Direct(found)));
        }
        let dependencies = Dependencies::new(&self.all, seen, level);
        let (graph, Components { mut order, has_cycle, .. }) = analyze(&dependencies, meter)?;
        if has_cycle {
            return Ok(Decision::Violated(Violation::Cycle));
        }
        // Nobody read the unordered appends, so any serial order of them is valid.
        let mut chains = dependencies.chains.iter();
        if chains.any(|chain| dependencies.is_split() || self.all.is_register(chain.key)) {
            match search(&dependencies, &graph, order, &mut Meter::new(&search_budget()))? {
                Found::Order(found) => order = found,
                Found::Conflict(near) => return Ok(Decision::Violated(Violation::Conflict(near))),
            }
        }
        Ok(Decision::Order(moments(&dependencies, order)))
    }

    /// For a level with a [`Violation::Conflict`]: another conflict, which may be smaller.
    pub(super) fn other_conflict(
        &self,
        level: Level,
        meter: &mut Meter<'_>,
    ) -> Result<Option<Vec<u32>>, Halt> {
        let dependencies = Dependencies::new(&self.all, self.observations(level, meter)?, level);
        plainest_conflict(&dependencies, &dependencies.graph(), meter)
    }

    /// The shortest cycle of a level that is violated, but not by a direct anomaly. If every order
    /// of the unordered writes gives a cycle, this is the cycle for the order closest to real time.
    pub(super) fn cycle(&self, level: Level, meter: &mut Meter<'_>) -> Result<Vec<Link>, Halt> {
        let mut dependencies =
            Dependencies::new(&self.all, self.observations(level, meter)?, level);
        let (mut graph, mut found) = analyze(&dependencies, meter)?;
        if !found.has_cycle {
            let positions = positions(&found.order, graph.len());
            let commit = |chain: &Chain| dependencies.commit(self.all.writer(chain.first));
            let mut chains = dependencies.chains.clone();
            chains.sort_by_cached_key(|chain| (chain.key, positions[commit(chain) as usize]));
            let pairs = chains.windows(2).map(|pair| (pair[0], pair[1]));
            dependencies.assumed = pairs.filter(|(one, next)| one.key == next.key).collect();
            dependencies.assumed.sort_unstable_by_key(|(earlier, _)| earlier.first);
            (graph, found) = analyze(&dependencies, meter)?;
        }
        let time = |node: u32| {
            let operation = self.all.operation(dependencies.transaction(node)?);
            Some(u64::from(operation.invoked))
        };
        let nodes = shortest_cycle(&graph, &found, time, meter)?;
        Ok(links(&dependencies, &nodes, graph.len()))
    }
}

/// The begins and commits among some nodes.
pub(super) fn moments(dependencies: &Dependencies<'_, '_>, order: Vec<u32>) -> Vec<Moment> {
    let mut moments = Vec::new();
    for node in order {
        let Some(txn) = dependencies.transaction(node) else { continue };
        let index = dependencies.all.operations[txn as usize];
        moments.extend((node == dependencies.begin(txn)).then_some(Moment::Begin(index)));
        moments.extend((node == dependencies.commit(txn)).then_some(Moment::Commit(index)));
    }
    moments
}

pub(super) fn analyze(
    dependencies: &Dependencies<'_, '_>,
    meter: &mut Meter<'_>,
) -> Result<(Lists, Components), Halt> {
    meter.work(dependencies.all.len() as usize)?;
    let graph = dependencies.graph();
    let found = components(&graph, dependencies.commits(), meter)?;
    Ok((graph, found))
}

/// Turns a cycle of nodes into edges between transactions, starting at the earliest transaction.
fn links(dependencies: &Dependencies<'_, '_>, cycle: &[u32], nodes: usize) -> Vec<Link> {
    // The graph does not store causes, so generate its edges again.
    let positions = positions(cycle, nodes);
    let mut causes: Vec<Option<Cause>> = vec![None; cycle.len()];
    dependencies.each_edge(&mut |from, to, cause| {
        let position = positions[from as usize] as usize;
        if position < cycle.len() && cycle[(position + 1) % cycle.len()] == to {
            causes[position].get_or_insert(cause);
        }
    });
    let mut links = Vec::new();
    for (position, &node) in cycle.iter().enumerate() {
        let mut later = (1..=cycle.len()).map(|ahead| cycle[(position + ahead) % cycle.len()]);
        let Some(from) = dependencies.transaction(node) else { continue };
        let Some(to) = later.find_map(|node| dependencies.transaction(node)) else { continue };
        let cause = match (causes[position], causes[(position + 1) % cycle.len()]) {
            (Some(Cause::IntoHub(read)), Some(Cause::OutOfHub(write))) => {
                Cause::Missed(read, write)
            }
            (None | Some(Cause::Within), _) => continue,
            (Some(cause), _) => cause,
        };
        links.push(Link { from, to, cause });
    }
    let earliest = (0..links.len()).min_by_key(|&position| links[position].from);
    links.rotate_left(earliest.unwrap_or(0));
    links
}
