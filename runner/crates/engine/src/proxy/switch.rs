//! A packet switch for nodes that run in their own network namespaces. It applies the same rules as
//! the TCP proxies.
//!
//! Working on packets allows faults that a proxy cannot inject: TCP and UDP packets can be lost,
//! duplicated or reordered. A block acts like a cut cable, and the kernels decide what happens to
//! the connections.

use std::cmp::Reverse;
use std::collections::binary_heap::PeekMut;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::fs::File;
use std::io::{self, Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use tokio::time::Instant;
use whitewater_schedule::cluster::Rule;
use whitewater_schedule::rng::SeededRng;

use super::Endpoint;
use super::packet::{Packet, Route};
use super::rule::{Direction, Fate, Schedule};

/// The largest frame that the kernel delivers, including its headers.
const FRAME_BYTES_MAX: usize = (64 << 10) + 64;
/// A packet that would be queued for longer is dropped, as in a congested router. Otherwise a
/// bandwidth limit could keep delaying packets for minutes after it was lifted.
const WAIT_MAX: Duration = Duration::from_secs(1);
const WAITING_MAX: usize = 10_000;
/// How often held packets are checked for their release.
const HOLD_POLL: Duration = Duration::from_millis(5);

/// Starts the threads that forward packets between these interfaces, the first of which is the
/// runner's. They run until the network namespaces are gone.
pub(super) fn start(
    directions: &BTreeMap<(Endpoint, Endpoint), Arc<Direction>>,
    wires: Vec<File>,
    mut rng: SeededRng,
) -> io::Result<()> {
    let (late, waits) = mpsc::channel();
    let directions = directions.clone();
    let waiting = AtomicUsize::new(0);
    let switch = Arc::new(Switch { directions, wires, late, waiting });
    for wire in 0..switch.wires.len() {
        let switch = switch.clone();
        let rng = SeededRng::new(rng.next_u64(), 0);
        let wire = u8::try_from(wire).map_err(io::Error::other)?;
        let carry = move || switch.carry(wire, rng);
        thread::Builder::new().name(format!("wire-{wire}")).spawn(carry)?;
    }
    thread::Builder::new().name("late-packets".into()).spawn(move || switch.deliver(&waits))?;
    Ok(())
}

struct Switch {
    directions: BTreeMap<(Endpoint, Endpoint), Arc<Direction>>,
    /// Indexed by node number. Index 0 is the runner's interface.
    wires: Vec<File>,
    late: mpsc::Sender<Reverse<Late>>,
    waiting: AtomicUsize,
}

/// A delayed packet. These are ordered by their due time.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Late {
    due: Instant,
    wire: u8,
    way: (Endpoint, Endpoint),
    frame: Vec<u8>,
}

impl Switch {
    /// Forwards the packets from one interface until it is closed.
    fn carry(&self, wire: u8, mut rng: SeededRng) {
        let mut frame = vec![0; FRAME_BYTES_MAX];
        let mut schedules = BTreeMap::new();
        while let Ok(length) = (&self.wires[usize::from(wire)]).read(&mut frame) {
            let Some(mut packet) = Packet::parse(&mut frame[..length]) else { continue };
            let Some(Route { wire: to, endpoints: way }) = packet.route(wire) else { continue };
            let ruled = way.and_then(|way| Some((way, self.directions.get(&way)?)));
            let Some((way, direction)) = ruled else {
                let _ = self.send_frame(to, packet.frame());
                continue;
            };
            let schedule = schedules.entry(way).or_insert_with(|| {
                Schedule::new(Instant::now(), SeededRng::new(rng.next_u64(), 0))
            });
            let rule = direction.current();
            let now = Instant::now();
            let wait = |due: Instant| {
                self.waiting.fetch_add(1, Ordering::Relaxed);
                let frame = packet.frame().to_vec();
                // The receiving thread lives as long as the switch.
                let _ = self.late.send(Reverse(Late { due, wire: to, way, frame }));
            };
            let is_full = schedule.is_behind(now, WAIT_MAX)
                || self.waiting.load(Ordering::Relaxed) >= WAITING_MAX;
            let fate = match rule {
                Rule::Hold | Rule::Slow { .. } | Rule::Unreliable { .. } if is_full => Fate::Lost,
                _ => schedule.fate(rule, now, length),
            };
            let lost = match fate {
                Fate::Now => self.pass(direction, to, packet.frame()),
                Fate::Lost => Err(rule),
                Fate::Late(due) => {
                    direction.count(|it| it.slowed += 1);
                    wait(due);
                    Ok(())
                }
                Fate::Held => {
                    direction.count(|it| it.held += 1);
                    wait(now);
                    Ok(())
                }
                Fate::Twice(due) => {
                    direction.count(|it| it.duplicated += 1);
                    wait(due);
                    self.pass(direction, to, packet.frame())
                }
            };
            if let Err(rule) = lost {
                self.lose(direction, rule, (wire, to), &packet);
            }
        }
    }

    /// Delivers a packet, unless the rule has changed to one that stops it.
    fn pass(&self, direction: &Direction, to: u8, frame: &[u8]) -> Result<(), Rule> {
        // If the interface refuses the packet, it is simply lost.
        direction.pass(frame.len(), || self.send_frame(to, frame)).map(drop)
    }

    fn send_frame(&self, to: u8, frame: &[u8]) -> io::Result<()> {
        let wire = self.wires.get(usize::from(to)).ok_or(io::ErrorKind::HostUnreachable)?;
        (&*wire).write_all(frame)
    }

    /// Drops a packet. Under a reset rule, the sender gets an RST, and packets that cannot be
    /// answered with an RST are delivered.
    fn lose(&self, direction: &Direction, rule: Rule, (from, to): (u8, u8), packet: &Packet<'_>) {
        if rule == Rule::Reset {
            let Some(mut refusal) = packet.reset_reply() else {
                let _ = self.send_frame(to, packet.frame());
                return;
            };
            if Packet::parse(&mut refusal).is_some_and(|mut it| it.route(to).is_some()) {
                let _ = self.send_frame(from, &refusal);
            }
        }
        direction.count_lost(rule, 1);
        direction.count(|it| it.connections_blocked += u64::from(packet.is_syn()));
    }

    /// Delivers the delayed packets when they are due and their direction is not held.
    fn deliver(&self, waits: &mpsc::Receiver<Reverse<Late>>) {
        let mut waiting = BinaryHeap::new();
        let mut due: BTreeMap<(Endpoint, Endpoint), VecDeque<Late>> = BTreeMap::new();
        loop {
            let left = match waiting.peek() {
                Some(Reverse(Late { due, .. })) => due.saturating_duration_since(Instant::now()),
                None => Duration::MAX,
            };
            match waits.recv_timeout(if due.is_empty() { left } else { left.min(HOLD_POLL) }) {
                Ok(late) => waiting.push(late),
                Err(RecvTimeoutError::Disconnected) => return,
                Err(RecvTimeoutError::Timeout) => {}
            }
            while let Some(next) = waiting.peek_mut().filter(|it| it.0.due <= Instant::now()) {
                let Reverse(late) = PeekMut::pop(next);
                due.entry(late.way).or_default().push_back(late);
            }
            due.values_mut().for_each(|packets| self.deliver_unless_held(packets));
            due.retain(|_, packets| !packets.is_empty());
        }
    }

    fn deliver_unless_held(&self, packets: &mut VecDeque<Late>) {
        while let Some(late) = packets.front() {
            let direction = &self.directions[&late.way];
            match self.pass(direction, late.wire, &late.frame) {
                Ok(()) => {}
                Err(Rule::Hold) => return,
                Err(rule) => direction.count_lost(rule, 1),
            }
            packets.pop_front();
            self.waiting.fetch_sub(1, Ordering::Relaxed);
        }
    }
}
