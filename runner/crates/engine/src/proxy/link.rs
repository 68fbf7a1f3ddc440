//! The proxy listener for one caller and one server address.
//!
//! It behaves like the server's own listener: it refuses connections while the server is not
//! listening, and it drops connection attempts during a block.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use nix::sys::socket::{Backlog, Shutdown, listen, shutdown};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;
use whitewater_processes::listeners;
use whitewater_redirect::connections_dropped;
use whitewater_schedule::rng::SeededRng;

use super::connection::{Path, proxy_connection, to_reset};
use super::half_close::{HalfCloses, Waiter};
use crate::polling::until_next_poll;

/// The maximum number of open connections on one link, far more than a client pool or a peer needs.
/// A caller that keeps reconnecting during a block is reset once it exceeds this.
const CONNECTIONS_MAX: usize = 512;
/// The delay before a retry when file descriptors have run out. Retrying at once would occupy a
/// whole core.
const PAUSE: Duration = Duration::from_millis(10);
/// The listen backlog while there is no block. This is the standard library's default.
const BACKLOG: u16 = 1024;
/// The first and the longest pause between two reads of the count of dropped connection attempts. It
/// doubles, because only a short block needs its evidence quickly.
const DROP_POLL_INTERVAL: (Duration, Duration) =
    (Duration::from_millis(10), Duration::from_millis(160));
/// Connecting over loopback is immediate, unless another connection has already filled the backlog.
const FILL_TIMEOUT: Duration = Duration::from_millis(20);
/// How often the listening sockets are polled. One poll takes about 50 µs.
const LISTENER_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A running listener. Dropping it closes it and all its connections.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) address: SocketAddr,
    task: AbortHandle,
    connections: Arc<AtomicU64>,
    half_closes: HalfCloses,
    /// A socket that is bound but never listens. It reserves the port while the listener is closed.
    _reserved: TcpSocket,
}

impl Link {
    /// Starts a proxy at `wanted`, where port 0 is any free one. It listens whenever the server at the end of `path`
    /// does.
    pub(super) fn listen(
        wanted: SocketAddr,
        path: Path,
        servers: Arc<Listening>,
        rng: SeededRng,
    ) -> io::Result<Self> {
        let open = || {
            let reserved = bound(wanted)?;
            let address = reserved.local_addr()?;
            let is_open = servers.is_open(path.target);
            let listener = is_open.then(|| bound(address)?.listen(BACKLOG.into())).transpose()?;
            Ok::<_, io::Error>((reserved, address, listener))
        };
        let (reserved, address, listener) = open().map_err(|error| {
            io::Error::new(
                error.kind(),
                format!("listen on a free port of {}: {error}", wanted.ip()),
            )
        })?;
        let gate = Gate { address, listener, path, servers };
        let connections = Arc::<AtomicU64>::default();
        let (half_closes, closed_by_server) = HalfCloses::new();
        let serving = serve(gate, connections.clone(), half_closes.clone(), closed_by_server, rng);
        let task = tokio::spawn(serving).abort_handle();
        Ok(Self { address, task, connections, half_closes, _reserved: reserved })
    }

    /// The number of connections that neither side has closed. A server that keeps one which its client has given up
    /// may be leaking it.
    pub(super) fn connections(&self) -> u64 {
        self.connections.load(Ordering::Relaxed).saturating_sub(self.half_closes.count() as u64)
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Binds a socket that can share its address with another one, as long as only one of them listens.
fn bound(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

/// Stops listening. Dropping the socket is not enough: a process that another thread is starting has a copy of it until
/// its `exec`, and the kernel would go on accepting connections for that copy.
pub(super) fn close_now(listener: TcpListener) {
    // This only fails if the socket does not listen.
    let _ = shutdown(listener.as_raw_fd(), Shutdown::Read);
}

/// The proxy's listener, which only exists while the server listens. Without it the kernel refuses
/// connections.
struct Gate {
    address: SocketAddr,
    listener: Option<TcpListener>,
    path: Path,
    servers: Arc<Listening>,
}

impl Gate {
    /// Opens or closes the listener. It stays open during a block, so that attempts are dropped and
    /// not refused even if the server is down.
    fn settle(&mut self) {
        let is_open = self.path.blocking().is_some() || self.servers.is_open(self.path.target);
        if !is_open {
            self.listener.take().into_iter().for_each(close_now);
        } else if self.listener.is_none() {
            let socket = bound(self.address);
            self.listener = socket.and_then(|socket| socket.listen(BACKLOG.into())).ok();
        }
    }

    /// Closes the listener before a caller sees its server go away, so that it is refused when it
    /// reconnects.
    fn settle_before_dropping<T>(&mut self, connection: T) {
        self.servers.poll();
        self.settle();
        drop(connection);
    }

    /// Accepts the next connection. Returns `None` if the caller should first check again whether
    /// the server is listening.
    async fn next(&self) -> Option<TcpStream> {
        let target = self.path.target;
        let Some(listener) = &self.listener else {
            match self.servers.is_open(target) {
                true => sleep(PAUSE).await,
                false => self.servers.becomes(target, true).await,
            }
            return None;
        };
        tokio::select! {
            biased;
            () = self.servers.becomes(target, false) => None,
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) => Some(stream),
                Err(_) => {
                    sleep(PAUSE).await;
                    None
                }
            },
        }
    }
}

async fn serve(
    mut gate: Gate,
    count: Arc<AtomicU64>,
    half_closes: HalfCloses,
    mut closed_by_server: mpsc::Receiver<Waiter>,
    mut rng: SeededRng,
) {
    let mut connections: JoinSet<Option<TcpStream>> = JoinSet::new();
    loop {
        count.store(connections.len() as u64, Ordering::Relaxed);
        gate.settle();
        let near = tokio::select! {
            biased;
            () = gate.path.blocked() => {
                gate.settle();
                match &gate.listener {
                    // A TCP handshake needs both directions.
                    Some(listener) => drop_syns_until_healed(listener, &gate.path).await,
                    None => sleep(PAUSE).await,
                }
                continue;
            }
            Some(ended) = connections.join_next() => {
                if let Ok(Some(near)) = ended {
                    gate.settle_before_dropping(near);
                }
                continue;
            }
            Some(waiter) = closed_by_server.recv() => {
                gate.settle_before_dropping(waiter);
                continue;
            }
            near = gate.next() => near,
        };
        let Some(near) = near else { continue };
        if connections.len() >= CONNECTIONS_MAX {
            drop(to_reset(near));
            continue;
        }
        connections.spawn(proxy_connection(
            near,
            gate.path.clone(),
            half_closes.clone(),
            SeededRng::new(rng.next_u64(), 0),
        ));
    }
}

/// Drops and counts connection attempts until the block ends, as a network that loses packets
/// would.
///
/// Linux drops a SYN if the listener's backlog is full, and the caller's kernel retransmits it
/// after a second and then repeatedly. A listener with a backlog of one, filled by a connection
/// that is never accepted, is therefore as silent as a cut cable. Once the backlog is emptied,
/// pending attempts succeed through TCP's own retransmission.
pub(super) async fn drop_syns_until_healed(listener: &TcpListener, path: &Path) {
    set_backlog(listener, 0);
    let filler = fill(listener).await;
    let mut dropped = connections_dropped(listener).unwrap_or_default();
    let mut pause = DROP_POLL_INTERVAL.0;
    let mut is_healed = false;
    while !is_healed {
        let blocked = path.blocking();
        is_healed = tokio::select! {
            () = path.healed() => true,
            () = sleep(pause) => false,
        };
        pause = DROP_POLL_INTERVAL.1.min(2 * pause);
        let now = connections_dropped(listener).unwrap_or(dropped);
        let lost = now.wrapping_sub(dropped);
        if let Some(blocked) = blocked.filter(|_| lost > 0) {
            blocked.count(|it| it.connections_blocked += u64::from(lost));
        }
        dropped = now;
    }
    drop(filler);
    // The connections in the backlog were made during the block.
    while let Some(queued) = take_queued(listener).await {
        drop(to_reset(queued));
    }
    set_backlog(listener, BACKLOG.into());
}

/// Changes the backlog of a listening socket. If the kernel does not allow this, connections made
/// during a block are accepted and then stall.
fn set_backlog(listener: &TcpListener, limit: i32) {
    if let Ok(limit) = Backlog::new(limit) {
        let _ = listen(listener, limit);
    }
}

/// Fills the backlog. With a limit of 0, it holds one connection.
async fn fill(listener: &TcpListener) -> io::Result<TcpStream> {
    let own = listener.local_addr()?;
    tokio::time::timeout(FILL_TIMEOUT, TcpStream::connect(own)).await?
}

async fn take_queued(listener: &TcpListener) -> Option<TcpStream> {
    tokio::select! {
        biased;
        accepted = listener.accept() => accepted.ok().map(|(stream, _)| stream),
        () = std::future::ready(()) => None,
    }
}

/// Tracks which node addresses are listening, so that a proxy can refuse connections whenever its
/// server would.
#[derive(Debug, Default)]
pub(super) struct Listening {
    /// The addresses to poll. There are none if other hosts report their own.
    addresses: Vec<SocketAddr>,
    open: watch::Sender<BTreeSet<SocketAddr>>,
}

impl Listening {
    /// Polls these addresses until the result is dropped.
    pub(super) fn watch(addresses: Vec<SocketAddr>) -> Arc<Self> {
        let all = Arc::new(Self { addresses, open: watch::Sender::default() });
        all.poll();
        let watched = Arc::downgrade(&all);
        tokio::spawn(async move {
            while let Some(all) = watched.upgrade() {
                all.poll();
                drop(all);
                tokio::time::sleep(until_next_poll(LISTENER_POLL_INTERVAL)).await;
            }
        });
        all
    }

    /// Polls now. If the kernel cannot list its listening sockets, all addresses count as open.
    fn poll(&self) {
        if self.addresses.is_empty() {
            return;
        }
        let listeners = listeners();
        let is_open = |address: &&SocketAddr| match &listeners {
            Ok(all) => all.iter().map(|listener| listener.address).any(|own| {
                own.port() == address.port()
                    && (own.ip() == address.ip() || own.ip().is_unspecified())
            }),
            Err(_) => true,
        };
        let open: BTreeSet<SocketAddr> = self.addresses.iter().filter(is_open).copied().collect();
        self.open.send_if_modified(|before| {
            let is_changed = *before != open;
            *before = open;
            is_changed
        });
    }

    pub(super) fn set(&self, address: SocketAddr, is_open: bool) {
        self.open.send_if_modified(|open| {
            if is_open { open.insert(address) } else { open.remove(&address) }
        });
    }

    fn is_open(&self, address: SocketAddr) -> bool {
        self.open.borrow().contains(&address)
    }

    /// Waits until an address starts or stops listening.
    async fn becomes(&self, address: SocketAddr, is_open: bool) {
        // `self` owns the sender, so the wait cannot fail.
        let _ = self.open.subscribe().wait_for(|open| open.contains(&address) == is_open).await;
    }
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsFd;

    use super::*;

    #[tokio::test]
    async fn a_closed_gate_refuses_and_reopens_while_a_child_has_a_copy_of_its_listener() {
        let reserved = bound("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = reserved.local_addr().unwrap();
        let path = Path {
            target: address,
            source: None,
            forward: Arc::default(),
            backward: Arc::default(),
        };
        let mut gate = Gate { address, listener: None, path, servers: Arc::default() };
        let mut copies = Vec::new();
        for _ in 0..2 {
            gate.servers.set(address, true);
            gate.settle();
            copies.push(gate.listener.as_ref().unwrap().as_fd().try_clone_to_owned().unwrap());
            TcpStream::connect(address).await.unwrap();
            gate.servers.set(address, false);
            gate.settle();
            let refusal = TcpStream::connect(address).await.unwrap_err();
            assert_eq!(refusal.kind(), io::ErrorKind::ConnectionRefused);
        }
    }
}
