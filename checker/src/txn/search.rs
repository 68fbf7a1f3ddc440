//! Searches for an order of the writes that no read has ordered. The problem is NP-complete.
//!
//! The search keeps a topological order of the graph, which starts close to real time. Most pairs of
//! chains are already in a valid order there, and cost nothing. For a pair that is not, the search
//! decides which chain comes first, adds the edges, and repairs the order. If an edge closes a
//! cycle, it jumps back to the latest decision on that cycle and reverses it (conflict-directed
//! backjumping). A cycle that depends on no decision proves that there is no order.

use std::collections::{BTreeSet, VecDeque};

use super::dependencies::{Chain, Dependencies};
use super::graph::Lists;
use super::input::NONE;
use crate::linear::search::{Halt, Meter, vector_bytes};

/// The result of a search that ran to its end.
pub(super) enum Found {
    /// A topological order of the nodes in which all chains are ordered.
    Order(Vec<u32>),
    /// There is no order. These transactions are on the last cycle.
    Conflict(Vec<u32>),
}

struct Decision {
    earlier: Chain,
    later: Chain,
    /// The number of added edges before this decision.
    edges: usize,
    /// If the opposite order has failed, the earlier free decisions that made it fail.
    forced_by: Option<Vec<u32>>,
}

struct AddedEdge {
    from: u32,
    to: u32,
    decision: u32,
    /// The previous added edge with the same target.
    previous: u32,
}

struct Search<'a> {
    dependencies: &'a Dependencies<'a, 'a>,
    predecessors: &'a Lists,
    order: Vec<u32>,
    positions: Vec<u32>,
    decisions: Vec<Decision>,
    /// The total length of all `forced_by` lists.
    reasons: usize,
    edges: Vec<AddedEdge>,
    /// The latest added edge into each node.
    latest_edge: Vec<u32>,
    /// For each node of the current traversal: its successor, and the decision behind that edge.
    reached: Vec<Option<(u32, u32)>>,
    /// The keys whose chains may be out of order.
    unchecked: BTreeSet<u32>,
    last_cycle: Vec<u32>,
}

/// `order` is a topological order of the graph without any decision.
pub(super) fn search(
    dependencies: &Dependencies<'_, '_>,
    predecessors: &Lists,
    order: Vec<u32>,
    meter: &mut Meter<'_>,
) -> Result<Found, Halt> {
    let nodes = predecessors.len();
    let mut search = Search {
        dependencies,
        predecessors,
        positions: positions(&order, nodes),
        order,
        decisions: Vec::new(),
        reasons: 0,
        edges: Vec::new(),
        latest_edge: vec![NONE; nodes],
        reached: vec![None; nodes],
        unchecked: dependencies.chains.iter().map(|chain| chain.key).collect(),
        last_cycle: Vec::new(),
    };
    let by_key = sorted(dependencies, &dependencies.chains, &search.positions);
    while let Some(key) = search.unchecked.pop_first() {
        let start = by_key.partition_point(|chain| chain.key < key);
        let end = by_key.partition_point(|chain| chain.key <= key);
        let chains = sorted(dependencies, &by_key[start..end], &search.positions);
        meter.work(chains.len())?;
        for pair in chains.windows(2) {
            let is_ordered = search.holds(pair[0], pair[1]) || search.holds(pair[1], pair[0]);
            if !is_ordered && !search.decide(pair[0], pair[1], meter)? {
                let on_cycle = search.last_cycle.iter();
                let on_cycle = on_cycle.filter_map(|&node| dependencies.transaction(node));
                return Ok(Found::Conflict(on_cycle.collect()));
            }
        }
    }
    Ok(Found::Order(search.order))
}

/// The index of each node in an order, or [`NONE`].
pub(super) fn positions(order: &[u32], nodes: usize) -> Vec<u32> {
    let mut positions = vec![NONE; nodes];
    order.iter().zip(0..).for_each(|(&node, position)| positions[node as usize] = position);
    positions
}

/// Sorts chains by key, and then by the position at which their first write commits.
pub(super) fn sorted(
    dependencies: &Dependencies<'_, '_>,
    chains: &[Chain],
    positions: &[u32],
) -> Vec<Chain> {
    let commit = |chain: &Chain| dependencies.commit(dependencies.all.writer(chain.first));
    let mut chains = chains.to_vec();
    chains.sort_by_cached_key(|chain| (chain.key, positions[commit(chain) as usize]));
    chains
}

impl Search<'_> {
    /// Whether the current order has one chain, with its readers, before the other.
    fn holds(&self, earlier: Chain, later: Chain) -> bool {
        let mut holds = true;
        self.dependencies.order_edges(earlier, later, &mut |from, to, _| {
            holds &= self.positions[from as usize] < self.positions[to as usize];
        });
        holds
    }

    /// Orders two chains, and revises earlier decisions if necessary. Returns false if there is no
    /// order.
    fn decide(
        &mut self,
        earlier: Chain,
        later: Chain,
        meter: &mut Meter<'_>,
    ) -> Result<bool, Halt> {
        self.unchecked.insert(earlier.key);
        let mut next = Decision { earlier, later, edges: self.edges.len(), forced_by: None };
        while let Some(mut culprits) = self.apply(next, meter)? {
            let Some(latest) = culprits.pop() else { return Ok(false) };
            let Decision { earlier, later, edges, .. } = self.decisions[latest as usize];
            for undone in self.decisions.drain(latest as usize..) {
                self.reasons -= undone.forced_by.map_or(0, |reason| reason.len());
            }
            for edge in self.edges.drain(edges..).rev() {
                self.latest_edge[edge.to as usize] = edge.previous;
            }
            next = Decision { earlier: later, later: earlier, edges, forced_by: Some(culprits) };
        }
        Ok(true)
    }

    /// Adds the edges of a decision. If one closes a cycle, returns the free decisions that the
    /// cycle depends on, in ascending order.
    fn apply(
        &mut self,
        decision: Decision,
        meter: &mut Meter<'_>,
    ) -> Result<Option<Vec<u32>>, Halt> {
        let mut edges = Vec::new();
        let (earlier, later) = (decision.earlier, decision.later);
        self.dependencies.order_edges(earlier, later, &mut |from, to, _| edges.push((from, to)));
        let number = self.decisions.len() as u32;
        self.reasons += decision.forced_by.as_ref().map_or(0, Vec::len);
        self.decisions.push(decision);
        meter.hold(vector_bytes(&self.decisions) + vector_bytes(&self.edges) + 4 * self.reasons)?;
        for (from, to) in edges {
            if let Some(on_cycle) = self.move_before(from, to, meter)? {
                let mut culprits = BTreeSet::new();
                for decision in on_cycle.into_iter().chain([number]) {
                    match &self.decisions[decision as usize].forced_by {
                        Some(reason) => culprits.extend(reason),
                        None => drop(culprits.insert(decision)),
                    }
                }
                return Ok(Some(culprits.into_iter().collect()));
            }
            let edge = self.edges.len() as u32;
            let previous = std::mem::replace(&mut self.latest_edge[to as usize], edge);
            self.edges.push(AddedEdge { from, to, decision: number, previous });
        }
        Ok(None)
    }

    /// Moves `from` and its ancestors before `to` (Marchetti-Spaccamela, Nanni and Rohnert, 1996).
    /// If `to` is one of those ancestors, returns the decisions on the path instead.
    fn move_before(
        &mut self,
        from: u32,
        to: u32,
        meter: &mut Meter<'_>,
    ) -> Result<Option<Vec<u32>>, Halt> {
        let (start, end) = (self.positions[to as usize], self.positions[from as usize]);
        if end < start {
            return Ok(None);
        }
        meter.work((end - start) as usize)?;
        self.mark_ancestors(from, to);
        let mut on_cycle = None;
        if self.reached[to as usize].is_some() {
            let next = |&node: &u32| self.reached[node as usize].map(|it| it.0);
            let path = std::iter::successors(Some(to), |node| next(node).filter(|_| *node != from));
            self.last_cycle = path.collect();
            let links = self.last_cycle.iter().filter_map(|&node| self.reached[node as usize]);
            on_cycle = Some(links.map(|it| it.1).filter(|&decision| decision != NONE).collect());
        }
        let window = &mut self.order[start as usize..=end as usize];
        let (moved, others): (Vec<u32>, Vec<u32>) =
            window.iter().partition(|&&node| self.reached[node as usize].take().is_some());
        if on_cycle.is_some() {
            return Ok(on_cycle);
        }
        for ((slot, &node), position) in
            window.iter_mut().zip(moved.iter().chain(&others)).zip(start..)
        {
            (*slot, self.positions[node as usize]) = (node, position);
        }
        for txn in moved.into_iter().filter_map(|node| self.dependencies.transaction(node)) {
            self.unchecked.extend(self.dependencies.all.steps(txn).iter().map(|step| step.key));
        }
        Ok(None)
    }

    /// Marks the ancestors of `from` back to the position of `to`. Paths without added edges are
    /// tried first, because a cycle with fewer decisions allows a longer jump.
    fn mark_ancestors(&mut self, from: u32, to: u32) {
        let start = self.positions[to as usize];
        let mut queue = VecDeque::from([(from, (from, NONE))]);
        while let Some((node, link)) = queue.pop_front() {
            if self.positions[node as usize] < start || self.reached[node as usize].is_some() {
                continue;
            }
            self.reached[node as usize] = Some(link);
            if node == to {
                return;
            }
            for &before in self.predecessors.get(node) {
                queue.push_front((before, (node, NONE)));
            }
            let mut added = self.latest_edge[node as usize];
            while let Some(edge) = self.edges.get(added as usize) {
                let reason = &self.decisions[edge.decision as usize].forced_by;
                match reason.as_ref().is_some_and(Vec::is_empty) {
                    true => queue.push_front((edge.from, (node, NONE))),
                    false => queue.push_back((edge.from, (node, edge.decision))),
                }
                added = edge.previous;
            }
        }
    }
}
