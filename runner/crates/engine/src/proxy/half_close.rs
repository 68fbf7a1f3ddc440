//! What a link does for its connections that one side has closed and the other has not.
//!
//! TCP does not show whether a peer has closed its socket, or only its sending direction and now
//! waits for a reply. So the other direction stays open in both cases.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::{mpsc, oneshot};

/// The most half-closed connections on one link. Beyond it the oldest is closed, so that a server
/// that is paused, or never closes its sockets, does not use up the link's connections.
pub(super) const HALF_CLOSED_MAX: usize = 256;

/// The most connections whose data a hold keeps after their sender has closed them, in one direction. A server that opens one for
/// each request would otherwise use up all descriptors within seconds. TCP gives up on such connections too.
pub(super) const ABANDONED_MAX: usize = 64;

/// Dropping it wakes the connection that has the other end.
pub(super) type Waiter = oneshot::Sender<()>;

/// A limited number of connections, the oldest first.
#[derive(Debug, Default)]
pub(super) struct Places(Mutex<VecDeque<Waiter>>);

impl Places {
    /// If `most` are taken, the connection at `evicted` loses its place. The result then ends.
    fn take(&self, most: usize, evicted: usize) -> oneshot::Receiver<()> {
        let (waiter, woken) = oneshot::channel();
        let mut all = self.taken();
        if all.len() == most {
            all.remove(evicted);
        }
        all.push_back(waiter);
        woken
    }

    /// The oldest messages are the most outdated ones, and the newest may be of another term. So both stay.
    pub(super) fn take_abandoned(&self) -> oneshot::Receiver<()> {
        self.take(ABANDONED_MAX, ABANDONED_MAX / 2)
    }

    fn taken(&self) -> MutexGuard<'_, VecDeque<Waiter>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|waiter| !waiter.is_closed());
        all
    }
}

#[derive(Clone, Debug)]
pub(super) struct HalfCloses {
    places: Arc<Places>,
    listener: mpsc::Sender<Waiter>,
}

impl HalfCloses {
    /// Also returns the connections that are in [`Self::listener_settled`].
    pub(super) fn new() -> (Self, mpsc::Receiver<Waiter>) {
        let (listener, waiting) = mpsc::channel(HALF_CLOSED_MAX);
        (Self { places: Arc::default(), listener }, waiting)
    }

    /// Waits until the link has closed its listener, if the server is gone.
    pub(super) async fn listener_settled(&self) {
        let (waiter, woken) = oneshot::channel();
        drop(self.listener.send(waiter).await);
        let _ = woken.await;
    }

    /// The number of half-closed connections.
    pub(super) fn count(&self) -> usize {
        self.places.taken().len()
    }

    /// Counts a connection as half-closed, and waits until newer ones need its place.
    pub(super) async fn evicted(&self) {
        let _ = self.places.take(HALF_CLOSED_MAX, 0).await;
    }
}
