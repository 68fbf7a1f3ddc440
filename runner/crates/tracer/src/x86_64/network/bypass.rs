//! Carries the data of a link without a fault past the runner's proxy, with the link's fixed latency.
//!
//! A proxy would be woken for each message, only to pass it on. It still sets up and ends the connection and applies every
//! fault, so that faults have one implementation. Data stays in order, because a bypass begins only when the proxy holds
//! none, and hands the proxy what is still in flight before the proxy gets anything else.

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::Ordering::Relaxed;

use super::socket::{Bypass, SocketId};
use super::table::Network;
use crate::x86_64::delays::{MILLISECOND, NEVER};

impl Network {
    /// The proxy must have read everything from `inlet`.
    pub(in crate::x86_64) fn begin_bypass(
        &mut self,
        [inlet, outlet]: [SocketId; 2],
        link: usize,
        latency_ns: i64,
    ) {
        if link < self.bypassed.len()
            && self.socket(inlet).stream.inbox.is_empty()
            && self.socket(outlet).unsent() == 0
        {
            let new = Bypass { outlet, link, latency_ns, in_flight: VecDeque::new() };
            self.socket(inlet).stream.bypass.get_or_insert(new);
        }
    }

    pub(in crate::x86_64) fn end_bypasses(&mut self, link: usize) -> io::Result<()> {
        let is_own = |it: &Option<Bypass>| it.as_ref().is_some_and(|it| it.link == link);
        let own = self.sockets.iter().filter(|it| is_own(&it.1.stream.bypass));
        Vec::from_iter(own.map(|it| *it.0)).into_iter().try_for_each(|it| self.end_bypass(it))
    }

    /// Gives the proxy the data in flight, so that a new rule applies to it, and a FIN or a reset cannot overtake it.
    pub(super) fn end_bypass(&mut self, inlet: SocketId) -> io::Result<()> {
        let stream = &mut self.socket(inlet).stream;
        let Some(bypass) = stream.bypass.take() else { return Ok(()) };
        assert!(stream.inbox.is_empty(), "the proxy gets no data during a bypass");
        bypass.in_flight.iter().for_each(|it| stream.inbox.extend(&it.1));
        self.deliver(inlet)
    }

    /// Takes the first `length` bytes of `scratch`, which were sent to the socket `to`.
    pub(super) fn route(&mut self, to: SocketId, length: usize) -> io::Result<()> {
        if !self.has_room(to, length) {
            // This may use `scratch` only to close a socket, and `to` has a window.
            self.end_bypass(to)?;
        }
        let stream = &mut self.sockets.get_mut(&to).expect("it has a window").stream;
        let Some(bypass) = &mut stream.bypass else {
            stream.inbox.extend(&self.scratch[..length]);
            return self.deliver(to);
        };
        let due = match bypass.latency_ns {
            0 => self.now,
            // As with the proxy's timer, data arrives at a full millisecond.
            latency_ns => (self.now + latency_ns + MILLISECOND - 1) / MILLISECOND * MILLISECOND,
        };
        bypass.in_flight.push_back((due, self.scratch[..length].to_vec()));
        if due > self.now {
            self.arrivals.insert((due, to));
        }
        self.forward(to)
    }

    /// Whether a socket has a bypass whose receiver can take this much more. One that is full or gone is the proxy's concern.
    fn has_room(&self, inlet: SocketId, more: usize) -> bool {
        let Some(bypass) = &self.sockets[&inlet].stream.bypass else { return false };
        let length = more + bypass.in_flight.iter().map(|it| it.1.len()).sum::<usize>();
        self.peer_of(bypass.outlet).is_some_and(|it| it.window() >= Some(length))
            && !self.sockets[&bypass.outlet].stream.is_write_shut
    }

    /// Delivers the data of a bypass that is due.
    fn forward(&mut self, inlet: SocketId) -> io::Result<()> {
        let now = self.now;
        let Some(bypass) = &mut self.socket(inlet).stream.bypass else { return Ok(()) };
        let (outlet, link) = (bypass.outlet, bypass.link);
        let count = bypass.in_flight.partition_point(|it| it.0 <= now);
        let pieces = Vec::from_iter(bypass.in_flight.drain(..count));
        let receiver = self.socket(outlet).stream.peer;
        for (_, data) in &pieces {
            self.bypassed[link].fetch_add(data.len() as i64, Relaxed);
            self.socket(receiver).stream.inbox.extend(data);
        }
        if pieces.is_empty() { Ok(()) } else { self.deliver(receiver) }
    }

    /// Sets the time, and delivers what has arrived by then.
    pub(in crate::x86_64) fn advance_to(&mut self, now: i64) -> io::Result<()> {
        self.now = now;
        while self.next_arrival() <= now
            && let Some((_, inlet)) = self.arrivals.pop_first()
        {
            match self.sockets.contains_key(&inlet) {
                true if self.has_room(inlet, 0) => self.forward(inlet)?,
                true => self.end_bypass(inlet)?,
                // The proxy has ended the connection, and would have dropped its data too.
                false => {}
            }
        }
        Ok(())
    }

    pub(in crate::x86_64) fn next_arrival(&self) -> i64 {
        self.arrivals.first().map_or(NEVER, |it| it.0)
    }
}
