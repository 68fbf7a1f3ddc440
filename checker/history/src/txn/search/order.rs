//! A topological order that is repaired as edges are added, and that finds the cycles they close.
//!
//! Each node has a label, and every edge leads to a greater label. Removing an edge changes no
//! label, so the order remembers the parts of a solution that the search has found.
//!
//! The graph also has the *bounds* of a [`Guess`]: a chain of *ticks*, and edges that hold each
//! writer's commit between two of them.

use std::collections::BinaryHeap;

use super::guess::Guess;
use super::prune::Pruner;
use crate::linear::search::{Halt, Meter, vector_bytes};
use crate::txn::graph::{Lists, PathFinder};
use crate::txn::input::NONE;

/// Directions, as indices.
const BACKWARD: usize = 0;
const FORWARD: usize = 1;

/// The costs of edges in a cycle. One with few added edges gives a short clause, and one without
/// bounds can prove a violation.
const ADDED_COST: u32 = 64;
const BOUND_COST: u32 = 8;

struct AddedEdge {
    /// The source and the target.
    ends: [u32; 2],
    tag: u32,
    /// The previous added edges with the same target, and with the same source.
    previous: [u32; 2],
}

struct Graph {
    /// The predecessors and the successors.
    fixed: [Lists; 2],
    added: Vec<AddedEdge>,
    /// The latest added edges into and out of each node.
    latest: Vec<[u32; 2]>,
    first_tick: u32,
    /// The nodes whose bounds were dropped.
    is_free: Vec<bool>,
}

impl Graph {
    /// Visits each neighbour with the tag of its edge, which is [`NONE`] unless the edge was added.
    fn each_neighbour(&self, node: u32, direction: usize, mut visit: impl FnMut(u32, u32)) {
        for &other in self.fixed[direction].get(node) {
            if node.max(other) < self.first_tick || !self.is_free[node.min(other) as usize] {
                visit(other, NONE);
            }
        }
        let mut next = self.latest[node as usize][direction];
        while let Some(edge) = self.added.get(next as usize) {
            visit(edge.ends[direction], edge.tag);
            next = edge.previous[direction];
        }
    }
}

/// One way to make room for an edge: its source and that node's ancestors move backward, or its
/// target and that node's descendants move forward.
///
/// A *height* is a label, negated for a forward shift, so that nodes always move down.
struct Shift {
    direction: usize,
    /// The nodes that have to move, by their old height. That is a topological order, so a node's
    /// distance is final when it leaves the queue.
    queue: BinaryHeap<(i64, u32)>,
    /// How far each node moves. Zero unless it is in `nodes`.
    distances: Vec<i64>,
    nodes: Vec<u32>,
}

impl Shift {
    fn new(direction: usize, nodes: usize) -> Shift {
        Shift { direction, queue: BinaryHeap::new(), distances: vec![0; nodes], nodes: Vec::new() }
    }

    /// Converts a label to a height, or back.
    fn flip(&self, label: i64) -> i64 {
        if self.direction == BACKWARD { label } else { -label }
    }

    fn start(&mut self, node: u32, other_end: u32, labels: &[i64]) {
        self.nodes.drain(..).for_each(|node| self.distances[node as usize] = 0);
        self.queue.clear();
        self.move_below(node, self.flip(labels[other_end as usize]), labels);
    }

    fn move_below(&mut self, node: u32, limit: i64, labels: &[i64]) {
        let old = self.flip(labels[node as usize]);
        let distance = &mut self.distances[node as usize];
        if old - *distance >= limit && std::mem::replace(distance, old - limit + 1) == 0 {
            self.nodes.push(node);
            self.queue.push((old, node));
        }
    }

    /// Moves the neighbours of one node out of its way. Returns false if no node is left.
    fn advance(&mut self, graph: &Graph, labels: &[i64]) -> bool {
        let Some((old, node)) = self.queue.pop() else { return false };
        let limit = old - self.distances[node as usize];
        graph
            .each_neighbour(node, self.direction, |other, _| self.move_below(other, limit, labels));
        true
    }
}

/// A path from the target of an edge to its source.
pub(super) struct Cycle {
    /// Of consecutive ticks, only the first.
    pub(super) nodes: Vec<u32>,
    /// The tags of its added edges.
    pub(super) tags: Vec<u32>,
}

pub(super) struct Order {
    graph: Graph,
    pub(super) labels: Vec<i64>,
    /// The nodes whose labels have changed. The caller empties this.
    pub(super) moved: Vec<u32>,
    /// The number of nodes that were visited so far.
    pub(super) work: u64,
    shifts: [Shift; 2],
    finder: PathFinder,
}

impl Order {
    /// `labels` is a topological order of the pruned graph, from [`Pruner::labels`].
    pub(super) fn new(pruner: &Pruner<'_>, guess: &Guess, mut labels: Vec<i64>) -> Order {
        let first_tick = labels.len() as u32;
        let bounds = guess.add_ticks(&mut labels);
        let each_edge = |add: &mut dyn FnMut(u32, u32)| {
            pruner.polygraph.each_edge(&pruner.forced, add);
            bounds.iter().for_each(|&(from, to)| add(from, to));
        };
        let nodes = labels.len();
        let successors = Lists::new(nodes, |add| each_edge(&mut |from, to| add(to, from)));
        let graph = Graph {
            fixed: [Lists::new(nodes, each_edge), successors],
            added: Vec::new(),
            latest: vec![[NONE; 2]; nodes],
            first_tick,
            is_free: vec![false; nodes],
        };
        let shifts = [BACKWARD, FORWARD].map(|direction| Shift::new(direction, nodes));
        Order { graph, labels, moved: Vec::new(), work: 0, shifts, finder: PathFinder::new(nodes) }
    }

    pub(super) fn added_bytes(&self) -> usize {
        vector_bytes(&self.graph.added)
    }

    /// Adds an edge, unless it closes a cycle.
    pub(super) fn add(
        &mut self,
        (from, to): (u32, u32),
        tag: u32,
        meter: &mut Meter<'_>,
    ) -> Result<Option<Cycle>, Halt> {
        if self.labels[from as usize] >= self.labels[to as usize]
            && !self.shift([from, to], meter)?
        {
            return self.cycle(from, to, meter).map(Some);
        }
        let Graph { added, latest, .. } = &mut self.graph;
        let previous = [(to, BACKWARD), (from, FORWARD)].map(|(node, direction)| {
            std::mem::replace(&mut latest[node as usize][direction], added.len() as u32)
        });
        added.push(AddedEdge { ends: [from, to], tag, previous });
        Ok(None)
    }

    /// Removes the latest edges, as long as their tags satisfy the condition.
    pub(super) fn remove_while(&mut self, is_removed: impl Fn(u32) -> bool) {
        let Graph { added, latest, .. } = &mut self.graph;
        while let Some(edge) = added.pop_if(|edge| is_removed(edge.tag)) {
            latest[edge.ends[1] as usize][BACKWARD] = edge.previous[BACKWARD];
            latest[edge.ends[0] as usize][FORWARD] = edge.previous[FORWARD];
        }
    }

    /// Drops the bounds that a path uses. Returns their number.
    pub(super) fn drop_bounds(&mut self, path: &[u32]) -> usize {
        let first_tick = self.graph.first_tick;
        let edges = path.windows(2).map(|edge| (edge[0].min(edge[1]), edge[0].max(edge[1])));
        let bounds = edges.filter(|&(node, tick)| node < first_tick && tick >= first_tick);
        bounds.map(|(node, _)| self.graph.is_free[node as usize] = true).count()
    }

    /// Tries both shifts in turns, and applies the one that moves fewer nodes. Returns false if
    /// there is a cycle.
    fn shift(&mut self, ends: [u32; 2], meter: &mut Meter<'_>) -> Result<bool, Halt> {
        for shift in &mut self.shifts {
            shift.start(ends[shift.direction], ends[1 - shift.direction], &self.labels);
        }
        loop {
            meter.work(2)?;
            self.work += 2;
            for shift in &mut self.shifts {
                if shift.distances[ends[1 - shift.direction] as usize] > 0 {
                    return Ok(false);
                }
                if !shift.advance(&self.graph, &self.labels) {
                    for &node in &shift.nodes {
                        self.labels[node as usize] -= shift.flip(shift.distances[node as usize]);
                    }
                    self.moved.extend(&shift.nodes);
                    return Ok(true);
                }
            }
        }
    }

    fn cycle(&mut self, from: u32, to: u32, meter: &mut Meter<'_>) -> Result<Cycle, Halt> {
        let (graph, labels) = (&self.graph, &self.labels);
        let predecessors = |node: u32, add: &mut dyn FnMut(u32, u32, u32)| {
            graph.each_neighbour(node, BACKWARD, |before, tag| {
                let cost = match [before, node].map(|it| it >= graph.first_tick) {
                    _ if tag != NONE => ADDED_COST,
                    [false, false] => 1,
                    [true, true] => 0,
                    _ => BOUND_COST,
                };
                if labels[before as usize] >= labels[to as usize] {
                    add(before, cost, tag);
                }
            });
        };
        let path = self.finder.cheapest(to, from, predecessors, meter)?;
        let path = path.expect("a shift reached the other end of the edge");
        let tags = path.iter().map(|&(_, tag)| tag).filter(|&tag| tag != NONE).collect();
        let mut nodes: Vec<u32> = path.into_iter().map(|(node, _)| node).collect();
        nodes.dedup_by_key(|node| graph.first_tick.min(*node));
        Ok(Cycle { nodes, tags })
    }
}
