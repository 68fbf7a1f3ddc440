//! Carries data, FINs and resets between the two sides of a connection.

use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};

use nix::errno::Errno;
use nix::sys::epoll::EpollFlags;
use nix::sys::socket::{self, Shutdown};

use super::end::discard;
use super::socket::{Socket, SocketId, State};
use super::table::{END_EVENTS, Network};
use crate::x86_64::poller::Source;

impl Network {
    /// Reacts to what a program has done with its socket.
    pub(in crate::x86_64) fn on_change(
        &mut self,
        id: SocketId,
        events: EpollFlags,
    ) -> io::Result<()> {
        let Some(socket) = self.sockets.get_mut(&id) else { return Ok(()) };
        socket.stream.is_write_shut |= events.contains(EpollFlags::EPOLLRDHUP);
        if events.contains(EpollFlags::EPOLLHUP) && socket.is_released() {
            return self.on_close(id);
        } else if !socket.stream.inbox.is_empty() {
            self.deliver_and_resume(id)?;
        }
        self.transmit(id)
    }

    fn on_close(&mut self, id: SocketId) -> io::Result<()> {
        let socket = self.socket(id);
        socket.stream.is_orphan = true;
        let has_unread = socket.end.as_ref().is_some_and(|it| it.was_abandoned())
            || !socket.stream.inbox.is_empty();
        if socket.state == State::Connected && !has_unread && !socket.options.has_zero_linger() {
            return self.transmit(id);
        }
        // What it has written arrives before the reset, as far as there is room.
        self.transmit_data(id)?;
        self.abort(id)?;
        self.remove(id);
        Ok(())
    }

    /// Ends whatever a socket is doing, and resets its peers.
    fn abort(&mut self, id: SocketId) -> io::Result<()> {
        let Some(socket) = self.sockets.get(&id) else { return Ok(()) };
        let peer = socket.stream.peer;
        match socket.state {
            State::Connected if self.peer_of(id).is_some() => self.reset(peer)?,
            State::Connecting => self.attempts.retain(|it| it.id != id),
            State::Listening => {
                self.listeners.retain(|(_, other)| *other != id);
                self.publish_listeners()?;
                for queued in std::mem::take(&mut self.socket(id).queue) {
                    self.abort(queued)?;
                    self.remove(queued);
                }
            }
            State::New | State::Connected | State::Closed => {}
        }
        Ok(())
    }

    /// `None` if that side of the connection no longer exists.
    pub(super) fn peer_of(&self, id: SocketId) -> Option<&Socket> {
        let peer = self.sockets.get(&self.sockets.get(&id)?.stream.peer)?;
        (peer.state == State::Connected && peer.stream.peer == id).then_some(peer)
    }

    fn reset(&mut self, id: SocketId) -> io::Result<()> {
        self.end_bypass(id)?;
        let socket = self.socket(id);
        // If data is lost with the inbox, its reader must not see a normal end.
        let is_complete = socket.stream.has_received_fin
            && (socket.stream.inbox.is_empty() || socket.theirs.is_none());
        self.fail(id, if is_complete { Errno::EPIPE } else { Errno::ECONNRESET })
    }

    pub(super) fn fail(&mut self, id: SocketId, error: Errno) -> io::Result<()> {
        let socket = self.socket(id);
        (socket.state, socket.error) = (State::Closed, Some(error));
        self.deliver(id)
    }

    /// Passes on what a program has written, and then its FIN.
    fn transmit(&mut self, id: SocketId) -> io::Result<()> {
        let (is_drained, has_peer) = (self.transmit_data(id)?, self.peer_of(id).is_some());
        if !is_drained || !self.socket(id).stream.is_write_shut {
            return Ok(());
        }
        let stream = &mut self.socket(id).stream;
        let (peer, is_orphan) = (stream.peer, stream.is_orphan);
        stream.has_sent_fin = true;
        if has_peer {
            self.end_bypass(peer)?;
            self.socket(peer).stream.has_received_fin = true;
            self.deliver(peer)?;
        }
        if is_orphan {
            self.remove(id);
        }
        self.deliver(id)
    }

    /// Returns whether the socket is still connected, and all its data has been passed on.
    fn transmit_data(&mut self, id: SocketId) -> io::Result<bool> {
        let mut is_drained = false;
        loop {
            let window = self.peer_of(id).and_then(Socket::window);
            let Some(Socket {
                state: State::Connected,
                end: Some(end),
                theirs: Some(theirs),
                stream,
                ..
            }) = self.sockets.get_mut(&id).map(Box::as_mut)
            else {
                return Ok(false);
            };
            stream.is_stalled = !is_drained && window == Some(0);
            if is_drained || stream.is_stalled {
                if !stream.is_orphan && end.is_acknowledgement_due(theirs) {
                    end.acknowledge(&mut self.scratch);
                }
                return Ok(is_drained);
            }
            let (wanted, peer) = (window.unwrap_or(1).min(self.scratch.len()), stream.peer);
            let length = match end.peek(&mut self.scratch[..wanted]) {
                Err(Errno::EAGAIN) => 0,
                // The program has closed its socket with unread data.
                Err(Errno::ECONNRESET) => break,
                result => result?,
            };
            is_drained = length < wanted;
            match window {
                _ if length == 0 => {}
                Some(_) => self.route(peer, length)?,
                None => break,
            }
        }
        self.abort(id)?;
        self.reset(id).map(|()| false)
    }

    pub(super) fn deliver_and_resume(&mut self, id: SocketId) -> io::Result<()> {
        self.deliver(id)?;
        match self.peer_of(id) {
            Some(peer) if peer.stream.is_stalled => self.transmit(self.sockets[&id].stream.peer),
            _ => Ok(()),
        }
    }

    /// Makes a program's Unix socket show what has arrived.
    pub(super) fn deliver(&mut self, id: SocketId) -> io::Result<()> {
        let Some(socket) = self.sockets.get_mut(&id) else { return Ok(()) };
        let (Some(end), stream) = (&mut socket.end, &mut socket.stream) else { return Ok(()) };
        while !stream.inbox.is_empty() {
            let taken = end.deliver(stream.inbox.as_slices().0);
            if stream.inbox.drain(..taken).len() == 0 {
                if !std::mem::replace(&mut stream.has_overflowed, true) {
                    self.poller.add(
                        &*end,
                        END_EVENTS | EpollFlags::EPOLLOUT,
                        Source::Socket(id),
                    )?;
                }
                break;
            }
        }
        if stream.has_received_fin && stream.has_sent_fin {
            socket.state = State::Closed;
        }
        if socket.error.is_some() {
            socket.end = None;
            self.failed.extend(socket.user.map(|user| (user, id)));
        } else if stream.inbox.is_empty() && socket.state == State::Closed {
            socket.end.take().into_iter().for_each(|it| it.close(&mut self.scratch));
        } else if stream.inbox.is_empty() && (stream.has_received_fin || stream.is_read_shut) {
            end.deliver_end_of_file();
        }
        Ok(())
    }

    pub(in crate::x86_64) fn shutdown(
        &mut self,
        id: SocketId,
        theirs: BorrowedFd<'_>,
        how: Shutdown,
    ) -> io::Result<()> {
        match self.socket(id).state {
            State::Listening if how != Shutdown::Write => {
                self.abort(id)?;
                discard(theirs, &mut self.scratch);
                let socket = self.socket(id);
                socket.state = State::New;
                socket::shutdown(socket.options.shadow()?.as_raw_fd(), how)?;
                socket.end.take().into_iter().for_each(|it| it.close(&mut self.scratch));
            }
            State::Connecting => {
                self.abort(id)?;
                self.fail(id, Errno::ECONNRESET)?;
                let socket = self.socket(id);
                (socket.state, socket.has_attempt) = (State::New, false);
            }
            State::Connected => {
                let socket = self.socket(id);
                socket.has_attempt = false;
                socket.stream.is_read_shut |= how != Shutdown::Write;
                if how != Shutdown::Read {
                    socket::shutdown(theirs.as_raw_fd(), Shutdown::Write)?;
                }
                self.deliver(id)?;
            }
            State::New | State::Listening | State::Closed => {}
        }
        Ok(())
    }
}
