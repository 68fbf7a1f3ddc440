//! The dependency graph of one level. The level holds if the graph has no cycle, for some order of
//! the writes that no read has ordered.
//!
//! | Level | Edges |
//! |---|---|
//! | read uncommitted | ww |
//! | read committed | ww, wr |
//! | snapshot isolation, serializable | ww, wr, rw |
//!
//! For snapshot isolation, a transaction is two nodes: its begin and its commit. An rw edge leads
//! from a begin to a commit, and all others from a commit to a begin. A cycle then never has two
//! adjacent rw edges, which is exactly what the level forbids (Cerone and Gotsman, 2016).
//!
//! Two kinds of extra node keep the number of edges linear. A key's *hub* links the readers of its
//! last ordered version to all unordered writes. A chain of *clock* nodes, one for each completion,
//! links a transaction to all that begin later.

use hashbrown::HashMap;

use super::graph::Lists;
use super::input::{NONE, StepId, Transactions};
use super::level::{Isolation, Level, Timing};
use super::reads::Observations;

/// The reason for an edge. Numbers refer to writes.
#[derive(Clone, Copy, Debug)]
pub(super) enum Cause {
    /// A read shows the first append without the second one before it.
    Appended(u32, u32),
    /// The opposite order of these writes would also violate the level.
    Inferred(u32, u32),
    /// The read shows the write.
    Saw(u32, StepId),
    /// The read shows a version before the write.
    Missed(StepId, u32),
    /// The two halves of a [`Cause::Missed`].
    IntoHub(StepId),
    OutOfHub(u32),
    Process,
    Clock,
    /// From a transaction's begin to its commit.
    Within,
}

/// Writes to one key that directly follow each other, because each transaction read the previous
/// one. Most chains are a single write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Chain {
    pub(super) key: u32,
    pub(super) first: u32,
    pub(super) last: u32,
}

pub(super) struct Dependencies<'a, 'h> {
    pub(super) all: &'a Transactions<'h>,
    pub(super) seen: &'a Observations,
    level: Level,
    /// The committed transactions by completion. Those with an unknown outcome come last.
    pub(super) by_end: Vec<u32>,
    /// For each key, the last version whose position is known.
    tails: Vec<u32>,
    /// The chains that come after the tails in an unknown order.
    pub(super) chains: Vec<Chain>,
    /// The indices of the reads of each version. Only the chains of registers have readers.
    readers: Option<Lists>,
    /// Pairs of chains that are taken to be in this order.
    pub(super) assumed: Vec<(Chain, Chain)>,
}

impl<'a, 'h> Dependencies<'a, 'h> {
    /// The observations must have no anomaly that the level forbids.
    pub(super) fn new(all: &'a Transactions<'h>, seen: &'a Observations, level: Level) -> Self {
        let committed = (0..all.len()).filter(|&txn| seen.is_committed[txn as usize]);
        let mut by_end: Vec<u32> = committed.collect();
        by_end.sort_by_cached_key(|&txn| all.history.interval(all.operation(txn)).1);
        let has_registers = (0..all.history.keys() as u32).any(|key| all.is_register(key));
        let readers = (has_registers && level.isolation() >= Isolation::Snapshot).then(|| {
            Lists::new(all.versions(), |add| {
                seen.reads.iter().zip(0..).for_each(|(read, index)| add(index, read.version));
            })
        });
        let (tails, chains, assumed) = Default::default();
        let mut graph = Dependencies { all, seen, level, by_end, tails, chains, readers, assumed };
        let tail = |key: u32| match seen.orders[key as usize].last() {
            Some(&last) => last,
            None => graph.chain_end(key, all.initial_version(key)),
        };
        graph.tails = (0..all.history.keys() as u32).map(tail).collect();
        graph.chains = graph.unordered_chains();
        graph
    }

    /// Whether the level has rw edges, and forbids lost updates.
    pub(super) fn has_snapshots(&self) -> bool {
        self.level.isolation() >= Isolation::Snapshot
    }

    pub(super) fn is_split(&self) -> bool {
        self.level.isolation() == Isolation::Snapshot
    }

    /// The write that is known to come directly after a version.
    fn successor(&self, key: u32, version: u32) -> Option<u32> {
        if self.all.is_register(key) {
            let update = self.seen.updates[version as usize].filter(|_| self.has_snapshots());
            return update.map(|update| update.write);
        }
        let position = self.all.creator(version).map(|it| self.seen.positions[it as usize]);
        let next = position.map_or(0, |position| position as usize + 1);
        self.seen.orders[key as usize].get(next).copied()
    }

    fn chain_end(&self, key: u32, mut version: u32) -> u32 {
        while let Some(next) = self.successor(key, version) {
            version = next;
        }
        version
    }

    fn unordered_chains(&self) -> Vec<Chain> {
        let (all, seen) = (self.all, self.seen);
        let mut is_update = vec![false; all.writes.len()];
        seen.updates.iter().flatten().for_each(|update| is_update[update.write as usize] = true);
        let mut chains = Vec::new();
        for (write, first) in all.writes.iter().zip(0..) {
            let key = write.key;
            if write.next != NONE || !seen.is_committed[write.at.txn as usize] {
                continue;
            }
            if all.is_register(key) {
                // Below snapshot isolation, every order of a register's writes is as good as any.
                if self.has_snapshots() && !is_update[first as usize] {
                    chains.push(Chain { key, first, last: self.chain_end(key, first) });
                }
            } else if seen.positions[first as usize] == NONE {
                let tail = all.creator(self.tails[key as usize]);
                if tail.is_none_or(|tail| all.writer(tail) != write.at.txn) {
                    chains.push(Chain { key, first, last: first });
                }
            }
        }
        chains
    }

    pub(super) fn begin(&self, txn: u32) -> u32 {
        txn << u32::from(self.is_split())
    }

    pub(super) fn commit(&self, txn: u32) -> u32 {
        self.begin(txn) + u32::from(self.is_split())
    }

    fn hub(&self, key: u32) -> u32 {
        self.begin(self.all.len()) + key
    }

    fn clock(&self, completion: usize) -> u32 {
        self.hub(self.all.history.keys() as u32) + completion as u32
    }

    /// The transaction of a node. `None` for hubs and clock nodes.
    pub(super) fn transaction(&self, node: u32) -> Option<u32> {
        (node < self.hub(0)).then(|| node >> u32::from(self.is_split()))
    }

    /// The commit nodes, by the time of their completion.
    pub(super) fn commits(&self) -> impl Iterator<Item = u32> {
        self.by_end.iter().map(|&txn| self.commit(txn))
    }

    /// The predecessors of each node.
    pub(super) fn graph(&self) -> Lists {
        let clocks = if self.level.timing() == Timing::RealTime { self.by_end.len() } else { 0 };
        let nodes = self.clock(clocks) as usize;
        Lists::new(nodes, |add| self.each_edge(&mut |from, to, _| add(from, to)))
    }

    /// Calls `add` for each edge. Of parallel edges, the one that assumes the least comes first. The
    /// order does not depend on the numbers of the keys, which are different in a witness file.
    pub(super) fn each_edge(&self, add: &mut impl FnMut(u32, u32, Cause)) {
        self.write_edges(add);
        self.read_edges(add);
        self.chain_edges(add);
        for &(earlier, later) in &self.assumed {
            self.order_edges(earlier, later, add);
        }
        if self.is_split() {
            for &txn in &self.by_end {
                add(self.begin(txn), self.commit(txn), Cause::Within);
            }
        }
        if self.level.timing() >= Timing::Session {
            self.process_edges(add);
        }
        if self.level.timing() == Timing::RealTime {
            self.clock_edges(add);
        }
    }

    fn write_edges(&self, add: &mut impl FnMut(u32, u32, Cause)) {
        for (write, number) in self.all.writes.iter().zip(0..) {
            let is_ordered = self.seen.positions[number as usize] != NONE;
            let next = is_ordered.then(|| self.successor(write.key, number)).flatten();
            if let Some(next) = next.filter(|&next| self.all.writer(next) != write.at.txn) {
                let (from, to) = (self.commit(write.at.txn), self.begin(self.all.writer(next)));
                add(from, to, Cause::Appended(number, next));
            }
        }
    }

    fn read_edges(&self, add: &mut impl FnMut(u32, u32, Cause)) {
        let all = self.all;
        for read in &self.seen.reads {
            if let Some(write) = all.creator(read.version) {
                let (from, to) = (self.commit(all.writer(write)), self.begin(read.at.txn));
                add(from, to, Cause::Saw(write, read.at));
            }
        }
        for read in self.seen.reads.iter().filter(|_| self.has_snapshots()) {
            let (reader, version) = (read.at.txn, read.version);
            let key = match all.creator(version) {
                Some(write) => all.write(write).key,
                None => version - all.initial_version(0),
            };
            if let Some(next) = self.successor(key, version) {
                if all.writer(next) != reader {
                    let cause = Cause::Missed(read.at, next);
                    add(self.begin(reader), self.commit(all.writer(next)), cause);
                }
            } else if version == self.tails[key as usize]
                // The hub would lead back to a reader that also appends; see `chain_edges`.
                && self.seen.updates[version as usize].is_none_or(|it| it.read.txn != reader)
            {
                add(self.begin(reader), self.hub(key), Cause::IntoHub(read.at));
            }
        }
    }

    /// The edges that put the unordered chains after their key's tail.
    fn chain_edges(&self, add: &mut impl FnMut(u32, u32, Cause)) {
        let all = self.all;
        for &Chain { key, first, .. } in &self.chains {
            let (writer, tail) = (all.writer(first), self.tails[key as usize]);
            if let Some(last) = all.creator(tail) {
                let cause = if all.is_register(key) { Cause::Inferred } else { Cause::Appended };
                add(self.commit(all.writer(last)), self.begin(writer), cause(last, first));
            }
            if !self.has_snapshots() {
                continue;
            }
            add(self.hub(key), self.commit(writer), Cause::OutOfHub(first));
            // A transaction that read the whole list and appended to it comes before the others.
            let update = self.seen.updates[tail as usize].filter(|it| it.read.txn != writer);
            if let Some(update) = update {
                let cause = match self.is_split() {
                    true => Cause::Inferred(update.write, first),
                    false => Cause::Missed(update.read, first),
                };
                add(self.commit(update.read.txn), self.begin(writer), cause);
            }
        }
    }

    /// The reads that show the last version of a chain.
    pub(super) fn reads_of(&self, version: u32) -> impl Iterator<Item = StepId> {
        let reads = self.readers.iter().flat_map(move |readers| readers.get(version));
        reads.map(|&read| self.seen.reads[read as usize].at)
    }

    /// The edges that put one chain before another.
    fn order_edges(&self, earlier: Chain, later: Chain, add: &mut impl FnMut(u32, u32, Cause)) {
        let (from, to) = (self.all.writer(earlier.last), self.all.writer(later.first));
        add(self.commit(from), self.begin(to), Cause::Inferred(earlier.last, later.first));
        for read in self.reads_of(earlier.last) {
            add(self.begin(read.txn), self.commit(to), Cause::Missed(read, later.first));
        }
    }

    /// A transaction with an unknown outcome may still be running, so no edge starts at it.
    fn process_edges(&self, add: &mut impl FnMut(u32, u32, Cause)) {
        let mut latest: HashMap<u64, u32> = HashMap::new();
        for txn in (0..self.all.len()).filter(|&txn| self.seen.is_committed[txn as usize]) {
            let process = self.all.operation(txn).process;
            let before = match self.all.is_ok(txn) {
                true => latest.insert(process, txn),
                false => latest.get(&process).copied(),
            };
            if let Some(before) = before {
                add(self.commit(before), self.begin(txn), Cause::Process);
            }
        }
    }

    fn clock_edges(&self, add: &mut impl FnMut(u32, u32, Cause)) {
        let interval = |txn: u32| self.all.history.interval(self.all.operation(txn));
        let mut ended = 0;
        // Transactions are numbered in order of invocation.
        for txn in (0..self.all.len()).filter(|&txn| self.seen.is_committed[txn as usize]) {
            while interval(self.by_end[ended]).1 < interval(txn).0 {
                if ended > 0 {
                    add(self.clock(ended - 1), self.clock(ended), Cause::Clock);
                }
                add(self.commit(self.by_end[ended]), self.clock(ended), Cause::Clock);
                ended += 1;
            }
            if ended > 0 {
                add(self.clock(ended - 1), self.begin(txn), Cause::Clock);
            }
        }
    }
}
