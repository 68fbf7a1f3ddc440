//! Extends the zones algorithm to *negative reads*: rejected cas operations that only say "the
//! value was not u".
//!
//! A negative read belongs to no cluster. It is handled in four steps, each of which is sound:
//!
//! 1. If u was certainly present for the whole read, no valid order exists. That is the case if an
//!    operation on u returned before the read began, and one that needs u began after the read
//!    returned.
//! 2. If the read fits somewhere in the order that the zones produced, that order is a proof.
//! 3. Otherwise [`Moves`] picks another valid order by moving a block, and step 2 is repeated.
//! 4. If that fails too, the key goes to the search.
//!
//! Step 2 places each negative read as early as possible, but after those that returned before it
//! began. For a fixed order of the other calls, this greedy choice finds a placement if one exists.
//!
//! # Moving blocks
//!
//! A forward block is fixed to its zone. A backward block may be placed at any instant of `[s, f]`
//! outside the forward zones, which we call its *point*. Every choice of points gives a valid
//! order: if A must precede B then `f(A) < s(B)`, so A's point is before B's. By default each block
//! takes its earliest point.
//!
//! A negative read of u does not fit if u is present for its whole duration. Three moves can make
//! room:
//!
//! - Move another block into the read's interval, before or after u.
//! - Let a later block follow u within the read's interval, by moving the blocks between them
//!   behind it.
//! - Let an unobserved write with an unknown outcome take effect within the read's interval.
//!
//! All unplaced reads try their moves in turn, for a limited number of rounds. In recorded
//! histories only a few reads in 100,000 need a move, and the first or second one is enough.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};

use super::{Clusters, Conflict, DirectResult, INITIAL, NO_CALL, NO_CLUSTER, Zone, conflict};
use crate::history::NEVER;
use crate::object::register::calls::{Call, Effect, NIL};

/// The most rounds of moving blocks. Each round costs as much as the zones algorithm itself.
const ROUNDS_MAX: usize = 24;

/// Moving blocks is abandoned if the unplaced reads exceed both this number and the ratio below.
const UNPLACED_MAX: usize = 256;
const CALLS_PER_UNPLACED_MIN: usize = 1_000;

pub(super) fn settle(calls: &[Call], clusters: &Clusters, zones: &[Zone]) -> DirectResult {
    match clusters.negatives.iter().find_map(|&number| forced(calls, clusters, number)) {
        Some(conflict) => Err(conflict),
        None => Ok(rounds(calls, clusters, zones).is_some()),
    }
}

/// Steps 2 and 3. Returns how many orders were tried until all negative reads fit, or `None` if
/// they never did.
pub(super) fn rounds(calls: &[Call], clusters: &Clusters, zones: &[Zone]) -> Option<usize> {
    let mut moves = Moves::new(calls, clusters, zones);
    for round in 1..=ROUNDS_MAX {
        let blocks = moves.order();
        let is_valid = moves.is_valid(&blocks);
        debug_assert!(is_valid, "a block was moved to an invalid position: {calls:?}");
        if !is_valid {
            break;
        }
        let unplaced = place_all(calls, clusters, &moves.zones, &blocks);
        if unplaced.is_empty() {
            return Some(round);
        }
        let unplaced_max = UNPLACED_MAX.max(calls.len() / CALLS_PER_UNPLACED_MIN);
        if unplaced.len() > unplaced_max || !moves.make_room(&unplaced, &blocks) {
            break;
        }
    }
    None
}

/// Step 1: returns a conflict if the denied value was certainly present for the whole call.
fn forced(calls: &[Call], clusters: &Clusters, number: u32) -> Option<Conflict> {
    let negative = &calls[number as usize];
    let cluster = clusters.of_value(negative.a).map(|position| clusters.all[position as usize])?;
    if !cluster.took_effect {
        return None;
    }
    let (held_by, held_from) = if cluster.writer_returned <= cluster.read_returned {
        (cluster.writer, cluster.writer_returned)
    } else {
        (cluster.first_read, cluster.read_returned)
    };
    let mut needed_by = cluster.last_read;
    let mut needed_at = if needed_by == NO_CALL { 0 } else { cluster.read_invoked };
    if cluster.next != NO_CLUSTER {
        let next = &clusters.all[cluster.next as usize];
        if next.writer_invoked > needed_at {
            (needed_by, needed_at) = (next.writer, next.writer_invoked);
        }
    }
    let is_forced = held_from < negative.invoked && negative.returned < needed_at;
    is_forced.then(|| conflict([number, held_by, needed_by]))
}

/// Step 2: places the negative reads and returns those that fit nowhere.
fn place_all(calls: &[Call], clusters: &Clusters, zones: &[Zone], blocks: &[u32]) -> Vec<u32> {
    let order = Order::new(calls, clusters, zones, blocks);
    let mut unplaced = Vec::new();
    // The placed negative reads, by return. Those that returned before the current one began are
    // folded into `floor`.
    let mut placed: BinaryHeap<Reverse<(u32, u32)>> = BinaryHeap::new();
    let mut floor = 0;
    for &number in &clusters.negatives {
        let call = &calls[number as usize];
        while let Some(&Reverse((at, position))) = placed.peek()
            && at < call.invoked
        {
            floor = floor.max(position);
            placed.pop();
        }
        match order.first_fit(call, floor) {
            Some(position) => placed.push(Reverse((call.returned, position))),
            None => unplaced.push(number),
        }
    }
    unplaced
}

/// A valid order of the clusters, indexed to find the positions that real time allows for a call.
struct Order {
    /// The value and the writer's invocation for the cluster at each position.
    clusters: Vec<(u32, u32)>,
    /// The calls sorted by return, each with the highest position so far.
    by_return: Vec<(u32, u32)>,
    /// The calls sorted by invocation, each with the lowest position of it and all later calls.
    by_invocation: Vec<(u32, u32)>,
}

impl Order {
    fn new(calls: &[Call], clusters: &Clusters, zones: &[Zone], blocks: &[u32]) -> Order {
        let order = cluster_order(clusters, zones, blocks);
        let mut rank = vec![u32::MAX; clusters.all.len()];
        for (position, &cluster) in order.iter().enumerate() {
            rank[cluster as usize] = position as u32;
        }
        let ranks = ranks_of_calls(calls, clusters, &rank);
        let ranked = || calls.iter().zip(&ranks).filter(|(_, rank)| **rank != u32::MAX);
        let mut by_return: Vec<(u32, u32)> = ranked()
            .filter(|(call, _)| call.returned != NEVER)
            .map(|(call, &rank)| (call.returned, rank))
            .collect();
        by_return.sort_unstable();
        running(&mut by_return, u32::max);
        let mut by_invocation: Vec<(u32, u32)> =
            ranked().map(|(call, &rank)| (call.invoked, rank)).collect();
        by_invocation.reverse();
        running(&mut by_invocation, u32::min);
        by_invocation.reverse();
        let summary = |cluster: u32| {
            let cluster = &clusters.all[cluster as usize];
            let writer = calls.get(cluster.writer as usize);
            (writer.and_then(Call::leaves).unwrap_or(NIL), cluster.writer_invoked)
        };
        let clusters = order.iter().map(|&cluster| summary(cluster)).collect();
        Order { clusters, by_return, by_invocation }
    }

    /// Returns the first position at or after `floor` at which a negative read fits.
    fn first_fit(&self, call: &Call, floor: u32) -> Option<u32> {
        let returned = self.by_return.partition_point(|&(at, _)| at < call.invoked);
        let lowest = returned.checked_sub(1).map_or(0, |last| self.by_return[last].1).max(floor);
        let later = self.by_invocation.partition_point(|&(at, _)| at <= call.returned);
        let last = self.clusters.len() as u32 - 1;
        let highest = self.by_invocation.get(later).map_or(last, |next| next.1);
        // Adjacent clusters have different values, unless the values were never observed.
        (lowest..=highest).take(2).find(|&position| {
            let (value, writer_invoked) = self.clusters[position as usize];
            value != call.a && writer_invoked < call.returned
        })
    }
}

fn cluster_order(clusters: &Clusters, zones: &[Zone], blocks: &[u32]) -> Vec<u32> {
    let mut order = Vec::with_capacity(clusters.all.len());
    for &zone in blocks {
        let mut next = zones[zone as usize].head;
        while next != NO_CLUSTER {
            order.push(next);
            next = clusters.all[next as usize].next;
        }
    }
    order
}

/// Returns the position of each call's cluster, or `u32::MAX` for calls that are not in the order.
fn ranks_of_calls(calls: &[Call], clusters: &Clusters, rank: &[u32]) -> Vec<u32> {
    let mut own = 0usize;
    calls
        .iter()
        .map(|call| match call.effect {
            Effect::Write | Effect::Cas => {
                own += 1;
                rank[own]
            }
            Effect::Read => {
                clusters.of_value(call.a).map_or(u32::MAX, |cluster| rank[cluster as usize])
            }
            Effect::NotEqual | Effect::Impossible => u32::MAX,
        })
        .collect()
}

fn running(entries: &mut [(u32, u32)], better: fn(u32, u32) -> u32) {
    for position in 1..entries.len() {
        entries[position].1 = better(entries[position].1, entries[position - 1].1);
    }
}

/// How many blocks a read tries to move. Each is tried at both ends of its overlap with the read.
const BLOCKS_TRIED_MAX: usize = 16;

/// How many positions away from its value's block a read looks for blocks to move.
const LOOKED_AT_MAX: usize = 512;

/// How many writes with an unknown outcome a read tries. Any unused one will do, so it takes the
/// latest.
const CANDIDATES_TRIED_MAX: usize = 4;

/// How many positions behind a value's block its new successor may be.
const FOLLOWER_DISTANCE_MAX: usize = 16;

/// The point of a write with an unknown outcome that does not take effect.
const LEFT_OUT: u32 = NEVER;

/// The sort key of a block: a position, its side relative to a forward zone at that position, and
/// its point.
type SortKey = (u32, Side, u32);

/// Whether a block is before a forward zone, is that zone, or is behind it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Side {
    Before,
    Itself,
    Behind,
}

/// Places a block at an instant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Move {
    zone: u32,
    point: u32,
}

/// The current point of every block, and the moves that each read has tried.
struct Moves<'a> {
    calls: &'a [Call],
    clusters: &'a Clusters,
    /// The zones, followed by one for each unobserved blind write with an unknown outcome, in
    /// invocation order.
    zones: Vec<Zone>,
    /// How many of the zones certainly take effect.
    certain: usize,
    points: Vec<u32>,
    /// For each read, the groups of moves that it has not tried. The next one is last.
    left: HashMap<u32, Vec<Vec<Move>>>,
    /// For each read, the moves that undo its latest attempt.
    undo: HashMap<u32, Vec<Move>>,
}

impl<'a> Moves<'a> {
    /// Starts with every block at its default point.
    fn new(calls: &'a [Call], clusters: &'a Clusters, zones: &'a [Zone]) -> Moves<'a> {
        let certain = zones.len();
        let mut points: Vec<u32> = zones.iter().map(|zone| zone.last_invocation).collect();
        let mut zones = zones.to_vec();
        for (number, cluster) in clusters.all.iter().enumerate() {
            let writer = calls.get(cluster.writer as usize);
            if !cluster.took_effect && writer.is_some_and(|call| call.effect == Effect::Write) {
                zones.push(Zone {
                    first_return: NEVER,
                    last_invocation: cluster.writer_invoked,
                    returned_first: NO_CALL,
                    invoked_last: cluster.writer,
                    head: number as u32,
                });
                points.push(LEFT_OUT);
            }
        }
        let (left, undo) = (HashMap::new(), HashMap::new());
        Moves { calls, clusters, zones, certain, points, left, undo }
    }

    /// Returns all blocks in a valid order. `sweep` must have found no conflict.
    fn order(&self) -> Vec<u32> {
        let mut forward: Vec<&Zone> = self.zones.iter().filter(|zone| zone.is_forward()).collect();
        forward.sort_unstable_by_key(|zone| zone.first_return);
        let zones = self.zones.iter().zip(&self.points).enumerate();
        let mut order: Vec<(SortKey, u32)> = zones
            .filter(|(_, (_, point))| **point != LEFT_OUT)
            .map(|(number, (zone, &point))| (sort_key(&forward, zone, point), number as u32))
            .collect();
        order.sort_unstable();
        order.into_iter().map(|(_, number)| number).collect()
    }

    /// Whether the order respects real time. It always should, but an invalid order would cause a
    /// false pass, and checking takes only one pass.
    fn is_valid(&self, order: &[u32]) -> bool {
        let mut latest_invocation = 0;
        order.iter().map(|&number| &self.zones[number as usize]).all(|zone| {
            let is_late_enough = zone.first_return >= latest_invocation;
            latest_invocation = latest_invocation.max(zone.last_invocation);
            is_late_enough
        })
    }

    /// Applies the next moves for each unplaced read. Returns false if a read has none left.
    fn make_room(&mut self, unplaced: &[u32], order: &[u32]) -> bool {
        let positions = BlockPositions::new(self, order);
        unplaced.iter().all(|&read| {
            for Move { zone, point } in self.undo.remove(&read).into_iter().flatten() {
                self.points[zone as usize] = point;
            }
            if !self.left.contains_key(&read) {
                let moves = self.moves_for(read, order, &positions);
                self.left.insert(read, moves);
            }
            let Some(group) = self.left.get_mut(&read).and_then(Vec::pop) else {
                return false;
            };
            let take = |Move { zone, point }| {
                let before = std::mem::replace(&mut self.points[zone as usize], point);
                Move { zone, point: before }
            };
            let before = group.into_iter().map(take).collect();
            self.undo.insert(read, before);
            true
        })
    }

    /// Lists the moves that might make room for a read. The most promising is last.
    fn moves_for(&self, read: u32, order: &[u32], positions: &BlockPositions) -> Vec<Vec<Move>> {
        let read = &self.calls[read as usize];
        let own =
            self.clusters.of_value(read.a).and_then(|cluster| positions.get(self.head(cluster)));
        let mut moves = Vec::new();
        let began = |zone: &Zone| zone.last_invocation < read.returned;
        let candidates_end = self.certain + self.zones[self.certain..].partition_point(began);
        let free = (self.certain..candidates_end)
            .rev()
            .filter(|&candidate| self.points[candidate] == LEFT_OUT);
        for candidate in free.take(CANDIDATES_TRIED_MAX) {
            moves.extend(self.within(read, candidate));
        }
        let Some((own, position)) = own else { return alone(moves) };
        let near = &order[position.saturating_sub(LOOKED_AT_MAX)..];
        let others = near.iter().take(2 * LOOKED_AT_MAX).map(|&zone| zone as usize);
        let others = others.filter(|&number| {
            number < self.certain && number != own && !self.zones[number].is_forward()
        });
        moves.extend(others.filter_map(|number| self.within(read, number)).take(BLOCKS_TRIED_MAX));
        let mut moves = alone(moves);
        moves.extend(self.follow(read, &order[position + 1..]));
        moves
    }

    /// Returns moves of a block to both ends of its overlap with a read.
    fn within(&self, read: &Call, number: usize) -> Option<[Move; 2]> {
        let zone = &self.zones[number];
        let from = zone.last_invocation.max(read.invoked);
        let to = zone.first_return.min(read.returned);
        let at = |point| Move { zone: number as u32, point };
        (from <= to).then(|| [at(to), at(from)])
    }

    /// Returns moves that let a later block take effect within the read, by moving the blocks in
    /// between behind it.
    fn follow(&self, read: &Call, behind: &[u32]) -> Option<Vec<Move>> {
        let began = |zone: &u32| {
            let head = self.zones[*zone as usize].head;
            self.clusters.all[head as usize].writer_invoked < read.returned
        };
        let distance = behind.iter().take(FOLLOWER_DISTANCE_MAX).position(began)?;
        let follower = behind[distance] as usize;
        let zone = &self.zones[follower];
        let end = if zone.is_forward() { zone.last_invocation } else { self.points[follower] };
        let out_of_the_way = |&number: &u32| {
            let zone = &self.zones[number as usize];
            let point = zone.last_invocation.max(end + 1);
            let can_move = !zone.is_forward() && zone.first_return >= point;
            can_move.then_some(Move { zone: number, point })
        };
        behind[..distance].iter().map(out_of_the_way).collect()
    }

    /// Returns the first cluster of the block that contains `cluster`.
    fn head(&self, cluster: u32) -> u32 {
        let mut head = cluster;
        while self.clusters.all[head as usize].previous != NO_CLUSTER {
            head = self.clusters.all[head as usize].previous;
        }
        head
    }
}

struct BlockPositions {
    /// For each cluster that starts a block, its zone.
    zone: Vec<u32>,
    /// For each zone, its position in the order.
    position: Vec<u32>,
}

/// Marks a cluster that starts no block, or a zone that is not in the order.
const NOWHERE: u32 = u32::MAX;

impl BlockPositions {
    fn new(moves: &Moves<'_>, order: &[u32]) -> BlockPositions {
        let mut zone = vec![NOWHERE; moves.clusters.all.len()];
        for (number, of) in moves.zones.iter().enumerate() {
            zone[of.head as usize] = number as u32;
        }
        let mut position = vec![NOWHERE; moves.zones.len()];
        for (at, &number) in order.iter().enumerate() {
            position[number as usize] = at as u32;
        }
        BlockPositions { zone, position }
    }

    fn get(&self, head: u32) -> Option<(usize, usize)> {
        let zone = self.zone[head as usize] as usize;
        let position = *self.position.get(zone)?;
        (position != NOWHERE).then_some((zone, position as usize))
    }
}

fn alone(moves: Vec<[Move; 2]>) -> Vec<Vec<Move>> {
    moves.into_iter().flatten().map(|one| vec![one]).collect()
}

/// Computes a block's sort key, given the sorted forward zones.
fn sort_key(forward: &[&Zone], zone: &Zone, point: u32) -> SortKey {
    if zone.head == INITIAL {
        // The initial value comes first even if it is never read.
        return (0, Side::Before, 0);
    }
    if zone.is_forward() {
        return (zone.first_return, Side::Itself, point);
    }
    let before = forward.partition_point(|other| other.first_return <= point);
    match before.checked_sub(1).map(|before| forward[before]) {
        Some(other) if other.last_invocation > point => {
            // A block cannot be inside a forward zone, but it has room on at least one side.
            if zone.first_return > other.last_invocation {
                (other.last_invocation, Side::Behind, point)
            } else {
                (other.first_return, Side::Before, point)
            }
        }
        _ => (point, Side::Behind, point),
    }
}
