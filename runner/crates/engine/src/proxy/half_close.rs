//! What a link does for its connections that one side has closed and the other has not.
//!
//! TCP does not show whether a peer has closed its socket, or only its sending direction and now
//! waits for a reply. So the other direction stays open in both cases.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::{mpsc, oneshot};

/// The most half-closed connections on one link. Beyond it the oldest is closed, so that a server
/// that is paused, or never closes its sockets, does not use up the link's connections.
pub(super) const HALF_CLOSED_MAX: usize = 256;

/// Dropping it wakes the connection that has the other end.
pub(super) type Waiter = oneshot::Sender<()>;

#[derive(Clone, Debug)]
pub(super) struct HalfCloses {
    oldest_first: Arc<Mutex<VecDeque<Waiter>>>,
    listener: mpsc::Sender<Waiter>,
}

impl HalfCloses {
    /// Also returns the connections that are in [`Self::listener_settled`].
    pub(super) fn new() -> (Self, mpsc::Receiver<Waiter>) {
        let (listener, waiting) = mpsc::channel(HALF_CLOSED_MAX);
        (Self { oldest_first: Arc::default(), listener }, waiting)
    }

    /// Waits until the link has closed its listener, if the server is gone.
    pub(super) async fn listener_settled(&self) {
        let (waiter, woken) = oneshot::channel();
        drop(self.listener.send(waiter).await);
        let _ = woken.await;
    }

    /// The number of half-closed connections.
    pub(super) fn count(&self) -> usize {
        let all = self.oldest_first.lock().unwrap_or_else(PoisonError::into_inner);
        all.iter().filter(|waiter| !waiter.is_closed()).count()
    }

    /// Counts a connection as half-closed, and waits until newer ones need its place.
    pub(super) async fn evicted(&self) {
        let (waiter, woken) = oneshot::channel();
        {
            let mut all = self.oldest_first.lock().unwrap_or_else(PoisonError::into_inner);
            all.retain(|waiter| !waiter.is_closed());
            if all.len() == HALF_CLOSED_MAX {
                all.pop_front();
            }
            all.push_back(waiter);
        }
        let _ = woken.await;
    }
}
