//! Finds two spans of a key that overlap in an order, while the order changes.
//!
//! Each key's spans are kept sorted by their first commit. If every span ends before the next one
//! begins, the order is a solution.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::polygraph::{Choice, Polygraph};
use crate::txn::graph::{Lists, positions};

pub(super) struct Overlaps<'a> {
    polygraph: &'a Polygraph<'a>,
    /// The key of each span, the label of its commit, and its number.
    sorted: Vec<(u32, i64, u32)>,
    /// The index of each span in `sorted`.
    positions: Vec<u32>,
    /// The spans that each node belongs to.
    of_node: Lists,
    /// The spans that may overlap the next one, earliest first.
    suspects: BinaryHeap<Reverse<(i64, u32)>>,
    is_suspect: Vec<bool>,
}

impl<'a> Overlaps<'a> {
    pub(super) fn new(polygraph: &'a Polygraph<'a>, labels: &[i64]) -> Self {
        let spans = || polygraph.spans.iter().zip(0..);
        let mut sorted: Vec<_> =
            spans().map(|(it, span)| (it.key, labels[it.commit as usize], span)).collect();
        sorted.sort_unstable();
        let order: Vec<u32> = sorted.iter().map(|&(.., span)| span).collect();
        let of_node = Lists::new(labels.len(), |add| {
            for (it, span) in spans() {
                it.nodes().chunk_by(u32::eq).for_each(|same| add(span, same[0]));
            }
        });
        Overlaps {
            polygraph,
            positions: positions(&order, order.len()),
            of_node,
            suspects: sorted.iter().map(|&(_, label, span)| Reverse((label, span))).collect(),
            is_suspect: vec![true; sorted.len()],
            sorted,
        }
    }

    /// Takes note of a node's new label. Returns the number of spans that were looked at.
    pub(super) fn update(&mut self, node: u32, labels: &[i64]) -> usize {
        let mut work = 0;
        for index in 0..self.of_node.get(node).len() {
            let span = self.of_node.get(node)[index];
            let old = self.positions[span as usize] as usize;
            self.suspect(old.saturating_sub(1));
            self.sorted[old].1 = labels[self.polygraph.span(span).commit as usize];
            let mut at = old;
            while at > 0 && self.sorted[at - 1] > self.sorted[at] {
                at -= 1;
                self.swap_with_next(at);
            }
            while self.sorted.get(at + 1).is_some_and(|next| *next < self.sorted[at]) {
                self.swap_with_next(at);
                at += 1;
            }
            [at.saturating_sub(1), at, old].into_iter().for_each(|at| self.suspect(at));
            work += 1 + at.abs_diff(old);
        }
        work
    }

    /// The earliest two neighbours that overlap, in the order of their commits.
    pub(super) fn first(&mut self, labels: &[i64]) -> Option<Choice> {
        while let Some(&Reverse((_, earlier))) = self.suspects.peek() {
            let at = self.positions[earlier as usize] as usize;
            if let Some(&(key, _, later)) = self.sorted.get(at + 1)
                && key == self.sorted[at].0
                && !self.is_before(earlier, later, labels)
            {
                return Some(Choice { earlier, later });
            }
            self.suspects.pop();
            self.is_suspect[earlier as usize] = false;
        }
        None
    }

    /// The number of commits that are inside another span of their key.
    pub(super) fn count(&self, labels: &[i64]) -> usize {
        let inside = |(at, &(key, _, span)): (usize, &(u32, i64, u32))| {
            let end = labels[self.polygraph.span(span).end as usize];
            self.sorted[at + 1..].partition_point(|other| (other.0, other.1) < (key, end))
        };
        self.sorted.iter().enumerate().map(inside).sum()
    }

    fn is_before(&self, earlier: u32, later: u32, labels: &[i64]) -> bool {
        let mut edges = self.polygraph.edges(Choice { earlier, later });
        edges.all(|(from, to)| labels[from as usize] < labels[to as usize])
    }

    fn swap_with_next(&mut self, at: usize) {
        self.sorted.swap(at, at + 1);
        for at in [at, at + 1] {
            self.positions[self.sorted[at].2 as usize] = at as u32;
        }
    }

    fn suspect(&mut self, at: usize) {
        let (_, label, span) = self.sorted[at];
        if !std::mem::replace(&mut self.is_suspect[span as usize], true) {
            self.suspects.push(Reverse((label, span)));
        }
    }
}
