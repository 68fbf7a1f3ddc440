//! A compact directed graph: its topological order, and its shortest cycles and paths.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use super::input::NONE;
use crate::linear::search::{Halt, Meter};

/// Once a cycle is known, the search for a shorter one follows at most this many more edges.
const SHORTER_CYCLE_WORK: usize = 20_000_000;

/// Lists of numbers, stored back to back.
pub(super) struct Lists {
    starts: Vec<u32>,
    members: Vec<u32>,
}

impl Lists {
    /// Builds `count` lists. `each` is called twice, and passes every member with its list's number.
    pub(super) fn new(count: usize, each: impl Fn(&mut dyn FnMut(u32, u32))) -> Lists {
        let mut starts = vec![0_u32; count + 2];
        each(&mut |_, list| starts[list as usize + 2] += 1);
        for list in 2..starts.len() {
            starts[list] += starts[list - 1];
        }
        let mut members = vec![0; starts[count + 1] as usize];
        each(&mut |member, list| {
            let end = &mut starts[list as usize + 1];
            members[*end as usize] = member;
            *end += 1;
        });
        starts.pop();
        Lists { starts, members }
    }

    pub(super) fn len(&self) -> usize {
        self.starts.len() - 1
    }

    /// The total length of the lists.
    pub(super) fn members(&self) -> usize {
        self.members.len()
    }

    pub(super) fn get(&self, list: u32) -> &[u32] {
        &self.members[self.starts[list as usize] as usize..self.starts[list as usize + 1] as usize]
    }
}

/// The strongly connected components of a graph.
pub(super) struct Components {
    /// The nodes that were reached. Edges between components point forwards.
    pub(super) order: Vec<u32>,
    /// The component of each node that is on a cycle. [`NONE`] for other nodes.
    cyclic: Vec<u32>,
    pub(super) has_cycle: bool,
}

/// Runs Tarjan's algorithm on a graph given as the predecessors of each node. In the resulting
/// order, each root comes as early as it can after the roots before it. No node has an edge to
/// itself.
pub(super) fn components(
    predecessors: &Lists,
    roots: impl Iterator<Item = u32>,
    meter: &mut Meter<'_>,
) -> Result<Components, Halt> {
    const UNSEEN: u32 = 0;
    const DONE: u32 = u32::MAX;
    let nodes = predecessors.len();
    let mut found = Components { order: Vec::new(), cyclic: vec![NONE; nodes], has_cycle: false };
    let mut low = vec![UNSEEN; nodes];
    let mut open: Vec<u32> = Vec::new();
    // A node, its height in `open`, and the predecessors that are still to visit.
    let mut path: Vec<(u32, u32, &[u32])> = Vec::new();
    for root in roots {
        let mut entered = (low[root as usize] == UNSEEN).then_some(root);
        loop {
            meter.work(1)?;
            if let Some(node) = entered.take() {
                open.push(node);
                low[node as usize] = open.len() as u32;
                path.push((node, open.len() as u32, predecessors.get(node)));
            }
            let Some((node, height, rest)) = path.last_mut() else { break };
            let (node, height) = (*node as usize, *height);
            match rest.first() {
                Some(&next) if low[next as usize] == UNSEEN => entered = Some(next),
                Some(&next) => {
                    low[node] = low[node].min(low[next as usize]);
                    *rest = &rest[1..];
                }
                None if low[node] < height => drop(path.pop()),
                None => {
                    path.pop();
                    let is_cyclic = open.len() > height as usize;
                    found.has_cycle |= is_cyclic;
                    for member in open.drain(height as usize - 1..) {
                        low[member as usize] = DONE;
                        found.cyclic[member as usize] = if is_cyclic { node as u32 } else { NONE };
                        found.order.push(member);
                    }
                }
            }
        }
    }
    Ok(found)
}

/// Finds a cycle with as few counted nodes as possible, and returns its nodes in edge order.
///
/// `time` gives the time of a counted node, and `None` for other nodes. Every cycle has a counted
/// node. If the graph is too large to try every start, the result is the shortest cycle through the
/// edges that point furthest back in time.
pub(super) fn shortest_cycle(
    predecessors: &Lists,
    components: &Components,
    time: impl Fn(u32) -> Option<u64>,
    meter: &mut Meter<'_>,
) -> Result<Vec<u32>, Halt> {
    let cyclic = &components.cyclic;
    let mut search = CycleSearch {
        predecessors,
        cyclic,
        reached: vec![(NONE, NONE); predecessors.len()],
        work: 0,
    };
    let lag = |node: u32| {
        let inside = |from: &&u32| cyclic[**from as usize] == cyclic[node as usize];
        // An uncounted predecessor takes the time of its own predecessors.
        let behind = |from: u32| predecessors.get(from).iter().take(2).find_map(|&it| time(it));
        let times = predecessors.get(node).iter().filter(inside);
        let latest = times.filter_map(|&from| time(from).or_else(|| behind(from))).max();
        latest.unwrap_or(0).saturating_sub(time(node).unwrap_or(0))
    };
    let is_start = |node: &u32| cyclic[*node as usize] != NONE && time(*node).is_some();
    let mut starts: Vec<u32> = (0..predecessors.len() as u32).filter(is_start).collect();
    starts.sort_by_cached_key(|&node| Reverse(lag(node)));
    let (mut best, mut length) = (Vec::new(), u32::MAX);
    for start in starts {
        match search.through(start, length, |node| time(node).is_some(), meter) {
            Ok(Some(shorter)) => (length, best) = shorter,
            Ok(None) => {}
            Err(halt) if best.is_empty() => return Err(halt),
            Err(_) => break,
        }
        if length <= 2 || search.work > SHORTER_CYCLE_WORK {
            break;
        }
    }
    Ok(best)
}

struct CycleSearch<'a> {
    predecessors: &'a Lists,
    cyclic: &'a [u32],
    /// For each node: the start from which it was last reached, and its successor on that path.
    reached: Vec<(u32, u32)>,
    work: usize,
}

impl CycleSearch<'_> {
    /// A breadth-first search for the shortest cycle through `start` with fewer than `limit` counted
    /// nodes. Returns that number and the cycle.
    fn through(
        &mut self,
        start: u32,
        limit: u32,
        is_counted: impl Fn(u32) -> bool,
        meter: &mut Meter<'_>,
    ) -> Result<Option<(u32, Vec<u32>)>, Halt> {
        let mut queue = VecDeque::from([(start, 1)]);
        while let Some((node, length)) = queue.pop_front().filter(|(_, length)| *length < limit) {
            let predecessors = self.predecessors.get(node);
            self.work += predecessors.len();
            meter.work(predecessors.len())?;
            for &from in predecessors {
                if from == start {
                    let next = |&at: &u32| (at != start).then(|| self.reached[at as usize].1);
                    return Ok(Some((length, std::iter::successors(Some(node), next).collect())));
                }
                let is_inside = self.cyclic[from as usize] == self.cyclic[start as usize];
                if is_inside && self.reached[from as usize].0 != start {
                    self.reached[from as usize] = (start, node);
                    match is_counted(from) {
                        true => queue.push_back((from, length + 1)),
                        false => queue.push_front((from, length)),
                    }
                }
            }
        }
        Ok(None)
    }
}

/// The index of each node in an order, or [`NONE`].
pub(super) fn positions(order: &[u32], nodes: usize) -> Vec<u32> {
    let mut positions = vec![NONE; nodes];
    order.iter().zip(0..).for_each(|(&node, position)| positions[node as usize] = position);
    positions
}

/// Dijkstra's algorithm. It keeps its memory, so a short path takes little time in a large graph.
pub(super) struct PathFinder {
    /// For each node that was reached: the cost from there, the next node, and that edge's tag.
    reached: Vec<[u32; 3]>,
    touched: Vec<u32>,
}

impl PathFinder {
    pub(super) fn new(nodes: usize) -> PathFinder {
        PathFinder { reached: vec![[0; 3]; nodes], touched: Vec::new() }
    }

    /// The nodes of the cheapest path, each with the tag of the edge that leaves it. The last tag is
    /// [`NONE`]. `predecessors` passes the source, the cost and the tag of each edge into a node.
    pub(super) fn cheapest(
        &mut self,
        from: u32,
        to: u32,
        predecessors: impl Fn(u32, &mut dyn FnMut(u32, u32, u32)),
        meter: &mut Meter<'_>,
    ) -> Result<Option<Vec<(u32, u32)>>, Halt> {
        const UNREACHED: u32 = 0;
        self.touched.drain(..).for_each(|node| self.reached[node as usize][0] = UNREACHED);
        self.reached[to as usize] = [1, NONE, NONE];
        self.touched.push(to);
        let mut queue = BinaryHeap::from([Reverse((1, to))]);
        while let Some(Reverse((cost, node))) = queue.pop() {
            meter.work(1)?;
            if node == from {
                let next = |&node: &u32| (node != to).then(|| self.reached[node as usize][1]);
                let nodes = std::iter::successors(Some(from), next);
                return Ok(Some(nodes.map(|it| (it, self.reached[it as usize][2])).collect()));
            }
            if cost > self.reached[node as usize][0] {
                continue;
            }
            predecessors(node, &mut |before, more, tag| {
                let (known, cost) = (&mut self.reached[before as usize], cost.saturating_add(more));
                if known[0] == UNREACHED || cost < known[0] {
                    *known = [cost, node, tag];
                    self.touched.push(before);
                    queue.push(Reverse((cost, before)));
                }
            });
        }
        Ok(None)
    }
}
