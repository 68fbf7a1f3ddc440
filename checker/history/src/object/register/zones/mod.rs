//! The zones algorithm: an exact O(n log n) check for registers in which every observed value is
//! written only once.
//!
//! # The idea
//!
//! If each observed value has one writer, the history determines which operations are adjacent. A
//! writer and the reads of its value form a *cluster*. In any valid order a cluster is contiguous
//! and starts with its writer, because an overwritten value never returns. A successful cas from u
//! to v ends cluster u and starts cluster v, so clusters linked by cas are contiguous too. A
//! maximal chain of them is a *block*. The order inside a block is fixed, except that reads of the
//! same value may be in any order.
//!
//! # Proof sketch
//!
//! An order is valid if blocks are contiguous and no operation precedes one that returned before it
//! was invoked.
//!
//! - *Inside a block.* Walk the block in order and track the latest invocation. An operation that
//!   returned before that invocation contradicts the only possible order. If there is none, sorting
//!   the reads by invocation gives a valid order.
//! - *Between blocks.* Let `f` be a block's first return and `s` its last invocation. Some
//!   operation of A returned before some operation of B began exactly if `f(A) < s(B)`, and then
//!   all of A must precede B. So two blocks with `f(A) < s(B)` and `f(B) < s(A)` contradict each
//!   other.
//! - *Pairs suffice.* Take a shortest cycle of "must precede". If A precedes B and C precedes D,
//!   then `f(A) < s(B)` and `f(C) < s(D)`. If `f(A) ≥ s(D)`, then `f(C) < s(D) ≤ f(A) < s(B)`. So A
//!   precedes D or C precedes B, which shortens any cycle of three or more blocks.
//!
//! A block is *forward* if `f < s`: it certainly occupied the register during its zone `[f, s]`.
//! Otherwise it is *backward*, and fits at any instant of its zone `[s, f]`. Two blocks contradict
//! each other exactly if two forward zones overlap or a backward zone lies inside a forward one.
//! One sweep over the sorted zones finds such a pair.
//!
//! - An operation with an unknown outcome returns at infinity. It took effect if its value was
//!   observed, directly or through a successful cas. Otherwise it can be left out.
//! - A rejected cas that reports the current value is a read. One that does not is handled in
//!   `negative`, which usually decides it and otherwise leaves the key to the search.
//! - A value that is never observed may be written many times. Each writer is then its own cluster.
//!
//! Sources: Gibbons and Korach, "Testing shared memories", SIAM J. Comput. 26(4), 1997 (zones, and
//! Theorem 4.13 for chains). Fan and Golab, "Analyzing linearizability violations in the presence
//! of read-modify-write operations", IPL 2018, studies the same question; we have only read its
//! abstract.

mod negative;
#[cfg(test)]
mod tests;

use hashbrown::HashMap;

use super::calls::{Call, Effect, NIL};
use crate::history::NEVER;
use crate::linear::context::DirectResult;

/// Stands for the virtual write of the initial value.
const NO_CALL: u32 = u32::MAX;

/// The sorted indices of calls that contradict each other. The writers of their values are implied.
type Conflict = Vec<u32>;

fn conflict(calls: impl IntoIterator<Item = u32>) -> Conflict {
    let mut calls: Vec<u32> = calls.into_iter().filter(|&call| call != NO_CALL).collect();
    calls.sort_unstable();
    calls.dedup();
    calls
}

/// Decides a key. `calls` must be in invocation order.
pub(crate) fn decide(calls: &[Call]) -> DirectResult {
    let mut clusters = Clusters::new(calls)?;
    if clusters.is_ambiguous {
        return Ok(false);
    }
    let has_negatives = !clusters.negatives.is_empty();
    if !has_negatives {
        // The map is no longer needed, and it takes a quarter of the memory for a large key.
        clusters.by_value = HashMap::new();
    }
    let zones = blocks(calls, &clusters)?;
    sweep(&zones)?;
    if has_negatives { negative::settle(calls, &clusters, &zones) } else { Ok(true) }
}

const NO_CLUSTER: u32 = u32::MAX;

/// The cluster of the initial value. Its writer is virtual and precedes everything.
const INITIAL: u32 = 0;

/// A writer and a summary of the reads of its value.
#[derive(Clone, Copy, Debug)]
struct Cluster {
    writer: u32,
    writer_invoked: u32,
    writer_returned: u32,
    /// The earliest return of a read. `first_read` is that read.
    read_returned: u32,
    first_read: u32,
    /// The latest invocation of a read. `last_read` is that read.
    read_invoked: u32,
    last_read: u32,
    /// The cluster started by a cas that expected this value.
    next: u32,
    /// If the writer is a cas, the cluster of its expected value.
    previous: u32,
    /// The writer certainly took effect, because it returned or its value was observed.
    took_effect: bool,
    /// Another writer wrote the same value.
    is_shared: bool,
}

impl Cluster {
    fn new(writer: u32, invoked: u32, returned: u32) -> Cluster {
        Cluster {
            writer,
            writer_invoked: invoked,
            writer_returned: returned,
            read_returned: NEVER,
            first_read: NO_CALL,
            read_invoked: 0,
            last_read: NO_CALL,
            next: NO_CLUSTER,
            previous: NO_CLUSTER,
            took_effect: returned != NEVER,
            is_shared: false,
        }
    }

    #[inline]
    fn add_read(&mut self, call: u32, invoked: u32, returned: u32) {
        if returned < self.read_returned {
            (self.read_returned, self.first_read) = (returned, call);
        }
        if invoked >= self.read_invoked {
            (self.read_invoked, self.last_read) = (invoked, call);
        }
    }
}

/// Step 1: the clusters of a key and the cas links between them.
#[derive(Debug, Default)]
struct Clusters {
    /// The initial cluster, then one for each writer in invocation order.
    all: Vec<Cluster>,
    /// The rejected cas calls that only say "the value was not `a`".
    negatives: Vec<u32>,
    /// The first cluster of each value.
    by_value: HashMap<u32, u32>,
    /// Writers with an unknown outcome whose value was observed, and which are not linked yet.
    seen: Vec<u32>,
    /// An observed value has several writers, so the algorithm does not apply.
    is_ambiguous: bool,
}

impl Clusters {
    /// Groups the calls into clusters. An error proves that no valid order exists.
    fn new(calls: &[Call]) -> Result<Clusters, Conflict> {
        let mut clusters = Clusters::of_writers(calls);
        let mut own = INITIAL;
        for (number, call) in calls.iter().enumerate() {
            let number = number as u32;
            match call.effect {
                Effect::Write => own += 1,
                Effect::Cas => {
                    own += 1;
                    if !call.is_optional() {
                        clusters.link(calls, own)?;
                    }
                }
                Effect::Read => {
                    if let Some(cluster) = clusters.observe(call.a, number)? {
                        clusters.all[cluster as usize].add_read(
                            number,
                            call.invoked,
                            call.returned,
                        );
                    }
                }
                Effect::NotEqual => clusters.negatives.push(number),
                Effect::Impossible => return Err(conflict([number])),
            }
        }
        while let Some(cluster) = clusters.seen.pop() {
            let writer = clusters.all[cluster as usize].writer;
            if calls[writer as usize].effect == Effect::Cas {
                clusters.link(calls, cluster)?;
            }
        }
        Ok(clusters)
    }

    /// The cluster of a value, if it has exactly one writer.
    fn of_value(&self, value: u32) -> Option<u32> {
        self.by_value.get(&value).copied().filter(|&cluster| !self.all[cluster as usize].is_shared)
    }

    fn of_writers(calls: &[Call]) -> Clusters {
        let writers = 1 + calls.iter().filter(|call| call.leaves().is_some()).count();
        let mut clusters = Clusters {
            all: Vec::with_capacity(writers),
            by_value: HashMap::with_capacity(writers),
            ..Clusters::default()
        };
        clusters.add(NIL, Cluster::new(NO_CALL, 0, 0));
        for (number, call) in calls.iter().enumerate() {
            if let Some(value) = call.leaves() {
                clusters.add(value, Cluster::new(number as u32, call.invoked, call.returned));
            }
        }
        clusters
    }

    fn add(&mut self, value: u32, cluster: Cluster) {
        let number = self.all.len() as u32;
        let first = *self.by_value.entry(value).or_insert(number);
        let is_shared = first != number;
        self.all.push(Cluster { is_shared, ..cluster });
        self.all[first as usize].is_shared |= is_shared;
    }

    /// Records that a call observed a value. Returns the value's cluster, or `None` if it has
    /// several writers.
    fn observe(&mut self, value: u32, call: u32) -> Result<Option<u32>, Conflict> {
        let Some(&number) = self.by_value.get(&value) else { return Err(conflict([call])) };
        let cluster = &mut self.all[number as usize];
        if cluster.is_shared {
            self.is_ambiguous = true;
            return Ok(None);
        }
        if !cluster.took_effect {
            cluster.took_effect = true;
            self.seen.push(number);
        }
        Ok(Some(number))
    }

    fn link(&mut self, calls: &[Call], own: u32) -> Result<(), Conflict> {
        let writer = self.all[own as usize].writer;
        let from = calls[writer as usize].a;
        let Some(from) = self.observe(from, writer)? else { return Ok(()) };
        let other = self.all[from as usize].next;
        if other != NO_CLUSTER {
            // Two cas operations succeeded on a value that was written once. If one of them has an
            // unknown outcome, the proof also needs the operation that observed its value.
            let mut proof = vec![writer];
            for cluster in [own, other] {
                let Cluster { writer, first_read, next, .. } = self.all[cluster as usize];
                proof.push(writer);
                if calls[writer as usize].is_optional() {
                    proof.push(first_read);
                    proof.push(self.all.get(next as usize).map_or(NO_CALL, |next| next.writer));
                }
            }
            return Err(conflict(proof));
        }
        self.all[from as usize].next = own;
        self.all[own as usize].previous = from;
        Ok(())
    }
}

/// A block's first return and last invocation, with the calls that they belong to.
#[derive(Clone, Copy, Debug)]
struct Zone {
    first_return: u32,
    last_invocation: u32,
    returned_first: u32,
    invoked_last: u32,
    head: u32,
}

impl Zone {
    fn is_forward(&self) -> bool {
        self.first_return < self.last_invocation
    }
}

/// Step 2: checks the order inside each block and returns the zones.
fn blocks(calls: &[Call], clusters: &Clusters) -> Result<Vec<Zone>, Conflict> {
    let mut zones = Vec::new();
    let mut in_blocks = 0;
    let mut effective = 0;
    for (number, cluster) in clusters.all.iter().enumerate() {
        if !cluster.took_effect {
            continue;
        }
        effective += 1;
        if cluster.previous != NO_CLUSTER {
            continue;
        }
        let mut zone = Zone {
            first_return: NEVER,
            last_invocation: 0,
            returned_first: NO_CALL,
            invoked_last: NO_CALL,
            head: number as u32,
        };
        let mut next = number as u32;
        while next != NO_CLUSTER {
            let cluster = &clusters.all[next as usize];
            append(&mut zone, cluster)?;
            in_blocks += 1;
            next = cluster.next;
        }
        zones.push(zone);
    }
    if in_blocks == effective { Ok(zones) } else { Err(ring(calls, clusters)) }
}

/// Appends a cluster to a block. The zone's last invocation is the latest one in the block so far.
#[inline]
fn append(zone: &mut Zone, cluster: &Cluster) -> Result<(), Conflict> {
    let Cluster { writer, writer_returned, writer_invoked, .. } = *cluster;
    let Cluster { first_read, last_read, read_returned, read_invoked, .. } = *cluster;
    for (returned, first, invoked, last) in [
        (writer_returned, writer, writer_invoked, writer),
        (read_returned, first_read, read_invoked, last_read),
    ] {
        if returned < zone.last_invocation {
            return Err(conflict([zone.invoked_last, first]));
        }
        if returned < zone.first_return {
            (zone.first_return, zone.returned_first) = (returned, first);
        }
        if invoked >= zone.last_invocation {
            (zone.last_invocation, zone.invoked_last) = (invoked, last);
        }
    }
    Ok(())
}

/// Returns the conflict for clusters that cas operations link into a cycle, so that none can be
/// first.
fn ring(calls: &[Call], clusters: &Clusters) -> Conflict {
    // A cluster that is in no block is on a cycle, which following `previous` traverses.
    let mut visited = vec![false; clusters.all.len()];
    for (number, cluster) in clusters.all.iter().enumerate() {
        if cluster.took_effect && cluster.previous == NO_CLUSTER {
            let mut next = number as u32;
            while next != NO_CLUSTER {
                visited[next as usize] = true;
                next = clusters.all[next as usize].next;
            }
        }
    }
    let outside = (0..clusters.all.len())
        .find(|&number| clusters.all[number].took_effect && !visited[number]);
    let Some(start) = outside else { return conflict([]) };
    let mut members = Vec::new();
    let mut next = start;
    loop {
        let cluster = &clusters.all[next];
        members.push(cluster.writer);
        if cluster.writer != NO_CALL && calls[cluster.writer as usize].is_optional() {
            members.push(cluster.first_read);
        }
        next = cluster.previous as usize;
        if next == start {
            return conflict(members);
        }
    }
}

/// Step 3: looks for two blocks that must each precede the other.
fn sweep(zones: &[Zone]) -> Result<(), Conflict> {
    let low = |zone: &Zone| zone.first_return.min(zone.last_invocation);
    let mut order: Vec<(u32, u32)> = zones.iter().map(low).zip(0..).collect();
    order.sort_unstable();
    // The forward zone with the latest end so far. Earlier forward zones ended before it began, or
    // they would have conflicted with it.
    let mut holding: Option<&Zone> = None;
    for (_, number) in order {
        let zone = &zones[number as usize];
        if let Some(holding) = holding
            && zone.first_return < holding.last_invocation
            && holding.first_return < zone.last_invocation
        {
            return Err(conflict([
                holding.returned_first,
                holding.invoked_last,
                zone.returned_first,
                zone.invoked_last,
            ]));
        }
        if zone.is_forward() {
            holding = Some(zone);
        }
    }
    Ok(())
}
