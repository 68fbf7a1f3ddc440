//! Finds the choices that are forced, because the opposite choice would close a cycle.
//!
//! Cobra (Tan et al., 2020) and PolySI (Huang et al., 2023) prune in the same way, with a
//! reachability matrix. Here, 64 spans at a time are followed through a window of the topological
//! order, so the memory is linear, and so is the time for a fixed window.

use hashbrown::{HashMap, HashSet};

use super::guess::Guess;
use super::polygraph::{Choice, Polygraph};
use crate::linear::search::{Halt, Meter, vector_bytes};
use crate::txn::graph::{Lists, PathFinder, components, positions, shortest_cycle};
use crate::txn::input::NONE;

/// A pass forces at most this many spans after each span. They imply most of the others, and the
/// next pass finds the rest.
const FORCED_PER_SPAN: u8 = 3;

/// In the proof of a violation, a forced edge costs as much as this many known edges, because it
/// needs a proof of its own.
const FORCED_EDGE_COST: u32 = 8;

const BYTES_PER_NODE: usize = 80;
const BYTES_PER_EDGE: usize = 8;
const BYTES_PER_SPAN: usize = 112;
const BYTES_PER_CAUSE: usize = 32;

pub(super) struct Pruner<'a> {
    pub(super) polygraph: &'a Polygraph<'a>,
    /// Each follows from the known edges and the choices before it.
    pub(super) forced: Vec<Choice>,
}

/// A cycle of known and forced edges. Its first node is also its last.
pub(super) type ForcedCycle = Vec<u32>;

impl Pruner<'_> {
    /// The memory that a pass or a solver needs before it has made any choice, rounded up.
    pub(super) fn bytes(&self) -> usize {
        let polygraph = self.polygraph;
        polygraph.nodes() * BYTES_PER_NODE
            + polygraph.known_edges() * BYTES_PER_EDGE
            + polygraph.spans.len() * BYTES_PER_SPAN
            + self.forced.len() * 2 * BYTES_PER_EDGE
            + vector_bytes(&self.forced)
    }

    /// The predecessors of each node. Those from forced choices come last.
    fn graph(&self) -> Lists {
        Lists::new(self.polygraph.nodes(), |add| self.polygraph.each_edge(&self.forced, add))
    }

    /// Labels the nodes in a topological order that is close to the guess.
    pub(super) fn labels(
        &self,
        guess: &Guess,
        meter: &mut Meter<'_>,
    ) -> Result<Result<Vec<i64>, ForcedCycle>, Halt> {
        meter.hold(self.bytes())?;
        let graph = self.graph();
        let roots = guess.commits.iter().copied().chain(0..graph.len() as u32);
        let found = components(&graph, roots, meter)?;
        if found.has_cycle {
            let mut cycle = shortest_cycle(&graph, &found, |_| Some(0), meter)?;
            cycle.extend_from_within(..1);
            return Ok(Err(cycle));
        }
        Ok(Ok(self.polygraph.labels(&found.order)))
    }

    /// Forces the choices that follow from paths over at most `window` nodes of the labelled order.
    /// Returns whether there were any.
    pub(super) fn pass(
        &mut self,
        labels: &[i64],
        window: usize,
        meter: &mut Meter<'_>,
    ) -> Result<bool, Halt> {
        let (polygraph, graph) = (self.polygraph, self.graph());
        let mut order: Vec<u32> = (0..graph.len() as u32).collect();
        order.sort_unstable_by_key(|&node| labels[node as usize]);
        let mut sweep = Sweep::new(polygraph, &graph, &order);
        let mut spans: Vec<u32> = (0..polygraph.spans.len() as u32).collect();
        spans.sort_by_key(|&span| sweep.spans[span as usize][COMMIT]);
        let before = self.forced.len();
        for sources in spans.chunks(u64::BITS as usize) {
            let reached = sweep.follow(sources, window);
            meter.work(reached.len())?;
            meter.hold(self.bytes())?;
            sweep.collect(sources, reached, &mut self.forced);
        }
        Ok(self.forced.len() > before)
    }

    /// The nodes of these paths, and of the paths that force their edges.
    pub(super) fn proof(
        &self,
        mut paths: Vec<Vec<u32>>,
        meter: &mut Meter<'_>,
    ) -> Result<Vec<u32>, Halt> {
        let polygraph = self.polygraph;
        let edges = 2 * self.forced.len();
        meter.hold(self.bytes() + edges * BYTES_PER_CAUSE)?;
        let mut causes: HashMap<(u32, u32), u32> = HashMap::with_capacity(edges);
        for (&choice, number) in self.forced.iter().zip(0..) {
            for edge in polygraph.edges(choice) {
                causes.entry(edge).or_insert(number);
            }
        }
        let (graph, mut finder) = (self.graph(), PathFinder::new(polygraph.nodes()));
        let known = |node: u32| polygraph.predecessors(node);
        let (mut nodes, mut proved) = (Vec::new(), HashSet::new());
        while let Some(path) = paths.pop() {
            for edge in path.windows(2) {
                let Some(&number) = causes.get(&(edge[0], edge[1])) else { continue };
                if known(edge[1]).contains(&edge[0]) || !proved.insert(number) {
                    continue;
                }
                let predecessors = |node: u32, add: &mut dyn FnMut(u32, u32, u32)| {
                    known(node).iter().for_each(|&from| add(from, 1, NONE));
                    for &from in &graph.get(node)[known(node).len()..] {
                        if causes[&(from, node)] < number {
                            add(from, FORCED_EDGE_COST, NONE);
                        }
                    }
                };
                let mut cycles = Vec::new();
                for (from, to) in polygraph.edges(self.forced[number as usize].reversed()) {
                    cycles.extend(finder.cheapest(to, from, predecessors, meter)?);
                }
                let shortest = cycles.into_iter().min_by_key(Vec::len);
                let shortest = shortest.expect("the opposite of a forced choice closes a cycle");
                paths.push(shortest.into_iter().map(|(node, _)| node).collect());
            }
            nodes.extend(path);
        }
        Ok(nodes)
    }
}

/// Indices into [`super::polygraph::Span::nodes`].
const BEGIN: usize = 0;
const COMMIT: usize = 1;
const LAST: usize = 2;
const END: usize = 3;

/// The graph with its nodes numbered in topological order.
struct Sweep<'a> {
    polygraph: &'a Polygraph<'a>,
    predecessors: Lists,
    spans: Vec<[u32; 4]>,
    /// The spans that end at each node.
    ending: Lists,
    /// For each node, and each of the four nodes of a span: the sources that have a path to it.
    /// Zero outside the current window.
    reached: Vec<[u64; 4]>,
    /// The sources of each key.
    of_key: Vec<u64>,
}

impl<'a> Sweep<'a> {
    fn new(polygraph: &'a Polygraph<'a>, graph: &Lists, order: &[u32]) -> Self {
        let positions = positions(order, order.len());
        let position = |node: u32| positions[node as usize];
        let predecessors = Lists::new(order.len(), |add| {
            for (&node, to) in order.iter().zip(0..) {
                graph.get(node).iter().for_each(|&from| add(position(from), to));
            }
        });
        let spans: Vec<_> = polygraph.spans.iter().map(|it| it.nodes().map(position)).collect();
        let ending = Lists::new(order.len(), |add| {
            spans.iter().zip(0..).for_each(|(nodes, span)| add(span, nodes[END]));
        });
        let keys = polygraph.spans.last().map_or(0, |span| span.key as usize + 1);
        let (reached, of_key) = (vec![[0; 4]; order.len()], vec![0; keys]);
        Sweep { polygraph, predecessors, spans, ending, reached, of_key }
    }

    /// Fills `reached` for up to 64 spans, in ascending order. Returns the nodes that it filled.
    fn follow(&mut self, sources: &[u32], window: usize) -> std::ops::Range<u32> {
        let nodes = |span: &u32| self.spans[*span as usize];
        let start = sources.iter().map(|span| nodes(span)[BEGIN]).min().unwrap_or(0);
        let last = sources.last().map_or(0, |span| nodes(span)[COMMIT]) as usize;
        let end = last.saturating_add(window).saturating_add(1).min(self.reached.len()) as u32;
        for (bit, span) in sources.iter().enumerate() {
            self.of_key[self.polygraph.span(*span).key as usize] |= 1 << bit;
            for (role, node) in nodes(span).into_iter().enumerate().filter(|it| it.1 < end) {
                self.reached[node as usize][role] |= 1 << bit;
            }
        }
        for node in start..end {
            let mut bits = self.reached[node as usize];
            for &from in self.predecessors.get(node).iter().filter(|&&from| from >= start) {
                let more = self.reached[from as usize];
                bits = std::array::from_fn(|role| bits[role] | more[role]);
            }
            self.reached[node as usize] = bits;
        }
        start..end
    }

    /// Adds the forced choices whose edges are not implied yet, and clears the window.
    fn collect(&mut self, sources: &[u32], window: std::ops::Range<u32>, forced: &mut Vec<Choice>) {
        let (mut counts, mut wanted) = ([0; u64::BITS as usize], u64::MAX);
        for &later in window.clone().flat_map(|node| self.ending.get(node)) {
            let rivals = wanted & self.of_key[self.polygraph.span(later).key as usize];
            if rivals == 0 {
                continue;
            }
            let at = self.spans[later as usize].map(|node| self.reached[node as usize]);
            let must_precede = at[END][COMMIT] | at[LAST][BEGIN];
            let precede = at[COMMIT][END] & at[BEGIN][LAST];
            let mut new = rivals & must_precede & !precede;
            while new != 0 {
                let bit = new.trailing_zeros() as usize;
                new &= new - 1;
                if sources[bit] != later {
                    forced.push(Choice { earlier: sources[bit], later });
                    counts[bit] += 1;
                    wanted &= !(u64::from(counts[bit] == FORCED_PER_SPAN) << bit);
                }
            }
        }
        self.reached[window.start as usize..window.end as usize].fill([0; 4]);
        sources.iter().for_each(|&span| self.of_key[self.polygraph.span(span).key as usize] = 0);
    }
}
