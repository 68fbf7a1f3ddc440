//! Carries the data of a link without a fault past the runner's proxy.
//!
//! A proxy would be woken for each message, only to pass it on. It still sets up and ends the connection and applies every
//! fault, so that faults have one implementation. Data stays in order, because a bypass begins only when the proxy holds
//! none, and ends with the first byte that the proxy gets.

use std::sync::atomic::Ordering::Relaxed;

use super::socket::{Bypass, SocketId};
use super::table::Network;

impl Network {
    /// The proxy must have read everything from `inlet`.
    pub(in crate::x86_64) fn begin_bypass(
        &mut self,
        inlet: SocketId,
        outlet: SocketId,
        link: usize,
    ) {
        let is_possible = link < self.bypassed.len()
            && self.socket(inlet).stream.inbox.is_empty()
            && self.socket(outlet).unsent() == 0;
        self.socket(inlet).stream.bypass = is_possible.then_some(Bypass { outlet, link });
    }

    pub(in crate::x86_64) fn end_bypasses(&mut self, link: usize) {
        for socket in self.sockets.values_mut() {
            socket.stream.bypass.take_if(|it| it.link == link);
        }
    }

    /// The socket that gets this much data which was sent to `inlet`.
    pub(super) fn route(&mut self, inlet: SocketId, length: usize) -> SocketId {
        let Some(Bypass { outlet, link }) = self.socket(inlet).stream.bypass else { return inlet };
        let has_room = self.peer_of(outlet).is_some_and(|it| it.window() >= Some(length));
        // A receiver that is full or gone is the proxy's concern.
        if !has_room || self.socket(outlet).stream.is_write_shut {
            self.socket(inlet).stream.bypass = None;
            return inlet;
        }
        self.bypassed[link].fetch_add(length as i64, Relaxed);
        self.socket(outlet).stream.peer
    }
}
