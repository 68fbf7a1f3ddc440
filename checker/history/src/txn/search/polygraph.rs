//! The problem that the search solves: a graph, and a choice of edges for every two chains of a key.
//!
//! Papadimitriou (1979) calls this a polygraph. The choices are never listed, because their number
//! is quadratic.

use crate::txn::dependencies::{Chain, Dependencies};
use crate::txn::graph::Lists;

/// The distance between the labels of neighbours. It leaves room for nodes that move.
const GAP: i64 = 1 << 32;

/// The nodes between which a chain has its key to itself. Each has a path to the next, or is the
/// same node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    pub(super) key: u32,
    /// The begin and the commit of its first writer.
    pub(super) begin: u32,
    pub(super) commit: u32,
    /// The commit of its last writer.
    pub(super) last: u32,
    /// The node by which all readers of its last version have begun.
    pub(super) end: u32,
}

impl Span {
    pub(super) fn nodes(&self) -> [u32; 4] {
        [self.begin, self.commit, self.last, self.end]
    }
}

/// The choice that one span comes before another.
#[derive(Clone, Copy, Debug)]
pub(super) struct Choice {
    pub(super) earlier: u32,
    pub(super) later: u32,
}

impl Choice {
    pub(super) fn reversed(self) -> Choice {
        Choice { earlier: self.later, later: self.earlier }
    }
}

pub(super) struct Polygraph<'a> {
    /// The predecessors of each node of the dependency graph.
    known: &'a Lists,
    /// The readers of each version that has several. Each list is an extra node after the known
    /// ones, so that a choice has at most two edges.
    readers: Vec<Vec<u32>>,
    /// Sorted by key.
    pub(super) spans: Vec<Span>,
    is_split: bool,
}

impl<'a> Polygraph<'a> {
    pub(super) fn new(dependencies: &Dependencies<'_, '_>, known: &'a Lists) -> Self {
        let (all, is_split) = (dependencies.all, dependencies.is_split());
        // Nobody read the unordered appends, so any serial order of them is valid.
        let matters = |chain: &Chain| is_split || all.is_register(chain.key);
        let mut chains: Vec<Chain> = dependencies.chains.iter().copied().filter(matters).collect();
        chains.sort_by_key(|chain| chain.key);
        let mut polygraph = Polygraph { known, readers: Vec::new(), spans: Vec::new(), is_split };
        let by_key = chains.chunk_by(|one, next| one.key == next.key);
        for chain in by_key.filter(|chains| chains.len() > 1).flatten() {
            let (first, last) = (all.writer(chain.first), all.writer(chain.last));
            let (begin, commit) = (dependencies.begin(first), dependencies.commit(first));
            let last = dependencies.commit(last);
            let reads = dependencies.reads_of(chain.last);
            let readers: Vec<u32> = reads.map(|read| dependencies.begin(read.txn)).collect();
            let end = match readers[..] {
                [] => last,
                [reader] => reader,
                _ => {
                    polygraph.readers.push(readers);
                    polygraph.nodes() as u32 - 1
                }
            };
            polygraph.spans.push(Span { key: chain.key, begin, commit, last, end });
        }
        polygraph
    }

    pub(super) fn nodes(&self) -> usize {
        self.known.len() + self.readers.len()
    }

    pub(super) fn known_edges(&self) -> usize {
        self.known.members()
    }

    /// Labels the nodes in this order. A node for several readers directly follows the last of them.
    pub(super) fn labels(&self, order: &[u32]) -> Vec<i64> {
        let gap = GAP.min(i64::MAX / 4 / self.nodes() as i64);
        // The order may lack nodes that have no successors.
        let mut labels = vec![gap * order.len() as i64; self.nodes()];
        order.iter().zip(0..).for_each(|(&node, at)| labels[node as usize] = at * gap);
        for (readers, node) in self.readers.iter().zip(self.known.len()..) {
            labels[node] = readers.iter().map(|&it| labels[it as usize]).max().unwrap_or(0) + 1;
        }
        labels
    }

    pub(super) fn span(&self, span: u32) -> &Span {
        &self.spans[span as usize]
    }

    /// The predecessors of a node without any choice.
    pub(super) fn predecessors(&self, node: u32) -> &[u32] {
        match (node as usize).checked_sub(self.known.len()) {
            None => self.known.get(node),
            Some(join) => &self.readers[join],
        }
    }

    /// The edges of a choice: the rw edge, and the ww edge unless the first implies it.
    pub(super) fn edges(&self, choice: Choice) -> impl Iterator<Item = (u32, u32)> + use<> {
        let (earlier, later) = (self.span(choice.earlier), self.span(choice.later));
        let edges = [(earlier.end, later.commit), (earlier.last, later.begin)];
        edges.into_iter().take(1 + usize::from(self.is_split))
    }

    /// Calls `add` for each edge of the graph with these choices.
    pub(super) fn each_edge(&self, choices: &[Choice], add: &mut dyn FnMut(u32, u32)) {
        for node in 0..self.nodes() as u32 {
            self.predecessors(node).iter().for_each(|&from| add(from, node));
        }
        choices.iter().flat_map(|&choice| self.edges(choice)).for_each(|(from, to)| add(from, to));
    }
}
