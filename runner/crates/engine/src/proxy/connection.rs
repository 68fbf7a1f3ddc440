//! One proxied TCP connection: a pump for each direction, which follows that direction's rule.
//!
//! A blocked connection never resumes with bytes missing, because no real network leaves a gap in a
//! TCP stream. It stalls during the block, and is reset when the block ends.
//! A held connection keeps its data, and continues where it stopped.
//! If its sender has closed it meanwhile, its data comes after that of newer connections, as it does
//! when TCP has backed off further. So does the held data of a connection that is reset.
//!
//! Each direction ends by itself: the other one stays open after a half-close.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use nix::sys::socket::{MsgFlags, Shutdown, recv, shutdown};
use tokio::io::Interest;
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;
use whitewater_redirect::traced::{UNTRACED_RECEIVE, is_traced};
use whitewater_schedule::cluster::Rule;
use whitewater_schedule::rng::SeededRng;

use super::half_close::HalfCloses;
use super::rule::{Direction, Schedule};

/// The size of a read: enough for an HTTP/2 frame of the default maximum size, with its header.
const READ_BYTES: usize = 32 * 1024;
/// The number of bytes that a delayed or held direction buffers before it stops reading. This is enough for
/// a second of replication. Beyond it the sender gets back-pressure, as from a congested router.
const QUEUE_BYTES: usize = 4 * 1024 * 1024;
/// The kernel accepts connections even for a paused server, so connecting is only slow if the
/// backlog is full.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The range for the extra delay of an abandoned connection after a hold.
const ABANDONED_MS: (u64, u64) = (50, 200);
/// Its data keeps the gaps with which it was sent, scaled down to at most this time in total.
const ABANDONED_SPAN: Duration = Duration::from_millis(200);

/// Data that arrives within this time is one burst.
const BURST: Duration = Duration::from_millis(50);

/// A connection for a single request would not repay the cost of a bypass.
const READS_BEFORE_BYPASS: u32 = 3;

/// The destination of a link and its two directions, from the point of view of the connecting side.
#[derive(Clone, Debug)]
pub(super) struct Path {
    /// The server's real address.
    pub(super) target: SocketAddr,
    /// The source address that the server sees, so that it can distinguish its callers. `None`
    /// means any address.
    pub(super) source: Option<IpAddr>,
    pub(super) forward: Arc<Direction>,
    pub(super) backward: Arc<Direction>,
}

impl Path {
    /// Returns a blocked direction, if there is one. The forward direction comes first.
    pub(super) fn blocking(&self) -> Option<&Direction> {
        let directions = [&self.forward, &self.backward].into_iter();
        directions.map(AsRef::as_ref).find(|direction| direction.current() == Rule::Block)
    }

    fn is_blocked(&self) -> bool {
        self.blocking().is_some()
    }

    pub(super) async fn blocked(&self) {
        tokio::select! {
            () = self.forward.wait_for_rule(|rule| rule == Rule::Block) => {}
            () = self.backward.wait_for_rule(|rule| rule == Rule::Block) => {}
        }
    }

    fn is_reset(&self) -> bool {
        self.forward.current() == Rule::Reset || self.backward.current() == Rule::Reset
    }

    /// Waits until neither direction is blocked.
    pub(super) async fn healed(&self) {
        while self.is_blocked() {
            self.forward.wait_for_rule(|rule| rule != Rule::Block).await;
            self.backward.wait_for_rule(|rule| rule != Rule::Block).await;
        }
    }

    async fn connect(&self) -> io::Result<TcpStream> {
        let Some(source) = self.source else { return TcpStream::connect(self.target).await };
        let socket = if source.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        socket.bind(SocketAddr::new(source, 0))?;
        socket.connect(self.target).await
    }

    fn count_reset(&self) {
        let resetting =
            if self.backward.current() == Rule::Reset { &self.backward } else { &self.forward };
        resetting.count(|it| it.reset += 1);
    }
}

/// Proxies an accepted connection until it ends. Unless the caller closed it last, returns the caller's
/// socket: the caller only sees the end when that is dropped.
pub(super) async fn proxy_connection(
    near: TcpStream,
    path: Path,
    half_closes: HalfCloses,
    mut rng: SeededRng,
) -> Option<TcpStream> {
    if path.is_reset() {
        path.count_reset();
        return Some(to_reset(near));
    }
    if path.is_blocked() {
        // The connection was accepted just before the listener started dropping SYNs.
        hold_new(&near, &path).await;
        return Some(to_reset(near));
    }
    let far = match tokio::time::timeout(CONNECT_TIMEOUT, path.connect()).await {
        Ok(Ok(far)) => far,
        // The server has only just gone down.
        Ok(Err(_)) | Err(_) => return Some(to_reset(near)),
    };
    // Emulated sockets never delay, and each option costs a stop in the tracer.
    if !is_traced() {
        let _ = (near.set_nodelay(true), far.set_nodelay(true));
    }
    let (end, is_by_caller, held) = {
        let mut forward = Pump::new(&near, &far, &path.forward, rng.next_u64());
        let mut backward = Pump::new(&far, &near, &path.backward, rng.next_u64());
        let is_half_closed = AtomicBool::new(false);
        let settled = half_closes.listener_settled();
        let (end, is_by_caller) = tokio::select! {
            end = forward.carry(&is_half_closed, async {}, &half_closes) => (end, true),
            end = backward.carry(&is_half_closed, settled, &half_closes) => (end, false),
        };
        // Replies to a caller that is gone cannot be written, but its requests are still on their way.
        if !is_by_caller && forward.is_abandoned && !forward.is_shut && !path.is_reset() {
            forward.run().await;
        }
        (end, is_by_caller, [forward.into_held(), backward.into_held()])
    };
    if path.is_blocked() {
        // One side has closed the connection, but the other must not see that during the block.
        path.healed().await;
        drop(to_reset(far));
        return Some(to_reset(near));
    }
    match end {
        End::Reset if path.is_reset() && held.iter().any(|it| !it.is_empty()) => {
            path.count_reset();
            let (sender, receiver, direction, queue) = match held {
                [queue, _] if !queue.is_empty() => (near, far, &path.forward, queue),
                [_, queue] => (far, near, &path.backward, queue),
            };
            // A firewall that has forgotten the connection resets the sender, but cannot recall what has passed it.
            drop(to_reset(sender));
            Pump::abandoned(queue, &receiver, direction, rng.next_u64()).run().await;
            drop(to_reset(receiver));
            None
        }
        End::Reset => {
            path.count_reset();
            drop(to_reset(far));
            Some(to_reset(near))
        }
        End::Closed => (!is_by_caller).then_some(near),
    }
}

/// Stalls a connection that was accepted during a block, until the block ends.
async fn hold_new(near: &TcpStream, path: &Path) {
    let Some(blocked) = path.blocking() else { return };
    blocked.count(|it| it.connections_blocked += 1);
    tokio::select! {
        () = path.healed() => {}
        () = discard(near, blocked) => path.healed().await,
    }
}

/// Reads and discards data until the connection ends.
async fn discard(from: &TcpStream, direction: &Direction) {
    let mut buffer = BytesMut::new();
    while let Ok(length @ 1..) = read(from, &mut buffer).await {
        direction.count(|it| it.blocked += length as u64);
        buffer.clear();
    }
}

/// Makes a socket send RST instead of FIN when it is dropped, so that its peer sees an error and
/// not a clean close.
pub(super) fn to_reset(stream: TcpStream) -> TcpStream {
    let _ = stream.set_zero_linger();
    stream
}

async fn read(from: &TcpStream, buffer: &mut BytesMut) -> io::Result<usize> {
    loop {
        from.readable().await?;
        match from.try_io(Interest::READABLE, || try_read(from, buffer)) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            result => return result,
        }
    }
}

/// In a deterministic run, these reads would be a quarter of all stops in the tracer.
fn try_read(from: &TcpStream, buffer: &mut BytesMut) -> io::Result<usize> {
    // Most messages are small, and one buffer for all connections stays in the cache.
    thread_local!(static SCRATCH: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_BYTES]));
    SCRATCH.with_borrow_mut(|scratch| {
        let mut receive =
            |flags| recv(from.as_raw_fd(), scratch, MsgFlags::from_bits_retain(flags));
        let length = match is_traced().then(|| receive(UNTRACED_RECEIVE)) {
            Some(result @ (Ok(_) | Err(nix::Error::EAGAIN))) => result,
            _ => receive(0),
        }?;
        buffer.extend_from_slice(&scratch[..length]);
        Ok(length)
    })
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    /// One side closed the connection, and all its data has been forwarded.
    Closed,
    /// A rule or an error on one side broke the connection.
    Reset,
}

/// Data, and when each piece of it is due.
type Queue = VecDeque<(Instant, Bytes)>;

struct Pump<'a> {
    from: &'a TcpStream,
    to: &'a TcpStream,
    direction: &'a Direction,
    rules: watch::Receiver<Rule>,
    schedule: Schedule,
    queue: Queue,
    queued_bytes: usize,
    is_ended: bool,
    /// Whether the end has been passed on to the receiver.
    is_shut: bool,
    /// Whether the sender closed its direction while its data was held. It may still be waiting for
    /// a reply.
    is_abandoned: bool,
    /// The extra delay for that case, until it has been applied.
    backoff: Option<Duration>,
    /// Ends if too many other connections are abandoned too.
    place: Option<oneshot::Receiver<()>>,
    buffer: BytesMut,
    /// Under [`Rule::Stall`]: when the current burst began, and how many more of its bytes may pass.
    burst: Option<(Instant, usize)>,
    /// The number of reads since it last asked for a bypass.
    reads: u32,
}

impl<'a> Pump<'a> {
    fn new(from: &'a TcpStream, to: &'a TcpStream, direction: &'a Direction, seed: u64) -> Self {
        Self {
            from,
            to,
            direction,
            rules: direction.rule.subscribe(),
            schedule: Schedule::new(Instant::now(), SeededRng::new(seed, 0)),
            queue: VecDeque::new(),
            queued_bytes: 0,
            is_ended: false,
            is_shut: false,
            is_abandoned: false,
            backoff: Some(Duration::from_millis(
                SeededRng::new(seed, 1).between(ABANDONED_MS.0, ABANDONED_MS.1),
            )),
            place: None,
            buffer: BytesMut::new(),
            burst: None,
            reads: 0,
        }
    }

    /// A pump whose sender is gone, so that it only has this data left to deliver.
    fn abandoned(queue: Queue, to: &'a TcpStream, direction: &'a Direction, seed: u64) -> Self {
        let queued_bytes = queue.iter().map(|it| it.1.len()).sum();
        let idle = Self::new(to, to, direction, seed);
        Self { queue, queued_bytes, is_ended: true, is_abandoned: true, ..idle }
    }

    /// The data that [`Rule::Hold`] is keeping back.
    fn into_held(self) -> Queue {
        if self.direction.current() == Rule::Hold { self.queue } else { Queue::new() }
    }

    /// Forwards the data and then its end, which waits for `before_end`. Returns when the whole
    /// connection is over.
    async fn carry(
        &mut self,
        is_half_closed: &AtomicBool,
        before_end: impl Future<Output = ()>,
        half_closes: &HalfCloses,
    ) -> End {
        let end = self.run().await;
        if end == End::Reset || is_half_closed.swap(true, Ordering::Relaxed) {
            return end;
        }
        before_end.await;
        // The rule may have changed meanwhile, and it applies to the end too.
        if self.run().await == End::Reset {
            return End::Reset;
        }
        // If the receiver is gone, the other direction finds out.
        let _ = shutdown(self.to.as_raw_fd(), Shutdown::Write);
        self.is_shut = true;
        let from = self.from;
        tokio::select! {
            // A block or a reset of this direction still breaks the connection.
            end = self.run() => end,
            // The sender had closed its whole socket, and has refused data. Closing ours does the same.
            _ = from.ready(Interest::ERROR) => End::Closed,
            () = half_closes.evicted() => End::Closed,
        }
    }

    async fn run(&mut self) -> End {
        loop {
            let rule = *self.rules.borrow_and_update();
            match rule {
                Rule::Reset => return End::Reset,
                Rule::Block => {
                    self.stall().await;
                    return End::Reset;
                }
                Rule::Stall { .. } => {}
                Rule::Pass | Rule::Hold | Rule::Slow { .. } | Rule::Unreliable { .. } => {
                    self.burst = None
                }
            }
            // A large backlog would otherwise keep a bandwidth limit in force long after it was healed.
            let now = Instant::now();
            if !matches!(rule, Rule::Slow { bytes_per_s: Some(_), .. }) && self.schedule.drain(now)
            {
                self.queue.iter_mut().for_each(|(due, _)| *due = now.min(*due));
            }
            if let Some(end) = self.step(rule).await {
                return end;
            }
        }
    }

    /// Performs one read or one round of writes. Returns `Some` if the connection has ended.
    async fn step(&mut self, rule: Rule) -> Option<End> {
        let is_held = rule == Rule::Hold || matches!(self.burst, Some((_, 0)));
        if self.is_ended && !self.is_shut && self.queue.is_empty() && !is_held {
            return Some(End::Closed);
        }
        if let Some(backoff) = self.backoff.take_if(|_| self.is_abandoned && !is_held) {
            self.postpone_to(Instant::now() + backoff);
        }
        self.offer_bypass();
        let place = self.place.take().filter(|_| is_held);
        self.place = place.or_else(|| {
            (self.is_abandoned && is_held).then(|| self.direction.abandoned.take_abandoned())
        });
        let due = self.queue.front().map(|(due, _)| *due).filter(|_| !is_held);
        let can_read = !self.is_ended && self.queued_bytes < QUEUE_BYTES;
        tokio::select! {
            biased;
            changed = self.rules.changed() => changed.is_err().then_some(End::Reset),
            Some(_) = async { Some(self.place.as_mut()?.await) } => Some(End::Reset),
            () = sleep_until(due), if due.is_some() => self.write_due().await.err(),
            result = read(self.from, &mut self.buffer), if can_read => match result {
                Ok(0) => { (self.is_ended, self.is_abandoned) = (true, is_held); None }
                Ok(length) => {
                    let now = Instant::now();
                    let due = self.schedule.due(rule, now, length);
                    self.queue.push_back((due, self.buffer.split().freeze()));
                    self.queued_bytes += length;
                    self.reads = self.reads.saturating_add(1);
                    if matches!(rule, Rule::Slow { .. }) {
                        self.direction.count(|it| it.slowed += length as u64);
                    } else if is_held {
                        self.direction.count(|it| it.held += length as u64);
                    }
                    if due <= now { self.write_due().await.err() } else { None }
                }
                Err(_) => Some(End::Reset),
            },
        }
    }

    fn offer_bypass(&mut self) {
        if self.reads >= READS_BEFORE_BYPASS
            && self.queue.is_empty()
            && !self.is_ended
            && is_traced()
        {
            // The rule stays borrowed, as for a write.
            let rule = self.rules.borrow();
            if *rule == self.direction.healthy() {
                let latency =
                    if let Rule::Slow { delay, .. } = *rule { delay } else { Duration::ZERO };
                self.direction.bypass.begin(self.from, self.to, latency);
                self.reads = 0;
            }
        }
    }

    /// Makes the queued data arrive from `start` on.
    fn postpone_to(&mut self, start: Instant) {
        let (Some(&(first, _)), Some(&(last, _))) = (self.queue.front(), self.queue.back()) else {
            return;
        };
        let scale = ABANDONED_SPAN.div_duration_f64((last - first).max(ABANDONED_SPAN));
        self.queue.iter_mut().for_each(|(due, _)| *due = start + (*due - first).mul_f64(scale));
    }

    /// Writes the data that is due, and stops early if the rule changes.
    async fn write_due(&mut self) -> Result<(), End> {
        while self.queue.front().is_some_and(|(due, _)| *due <= Instant::now()) {
            match self.try_write() {
                Ok(Some(0)) => return Err(End::Reset),
                Ok(Some(_)) => {}
                // The rule has changed, so `run` has to look at it again.
                Ok(None) => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    tokio::select! {
                        _ = self.rules.changed() => return Ok(()),
                        writable = self.to.writable() => writable.map_err(|_| End::Reset)?,
                    }
                }
                Err(_) => return Err(End::Reset),
            }
        }
        Ok(())
    }

    /// Writes the first queued piece, or returns `None` if the rule forbids it. The rule stays
    /// borrowed during the write, which keeps a block from leaking (see [`Direction`]).
    fn try_write(&mut self) -> io::Result<Option<usize>> {
        let Some((_, piece)) = self.queue.front_mut() else { return Ok(None) };
        let rule = self.rules.borrow();
        if matches!(*rule, Rule::Block | Rule::Hold | Rule::Reset) {
            return Ok(None);
        }
        if let Rule::Stall { after_bytes } = *rule {
            self.burst.take_if(|(since, left)| *left > 0 && since.elapsed() > BURST);
            if self.burst.get_or_insert((Instant::now(), after_bytes)).1 == 0 {
                return Ok(None);
            }
        } else {
            self.burst = None;
        }
        let length = self.burst.map_or(piece.len(), |(_, left)| piece.len().min(left));
        let written = self.to.try_write(&piece[..length])?;
        drop(rule);
        if let Some((_, left)) = &mut self.burst {
            *left -= written;
            if *left == 0 {
                self.direction.count(|it| it.held += (self.queued_bytes - written) as u64);
            }
        }
        piece.advance(written);
        let is_done = piece.is_empty();
        self.direction.count_passed(written);
        self.queued_bytes -= written;
        if is_done {
            self.queue.pop_front();
        }
        Ok(Some(written))
    }

    /// Stalls the connection during a block. Buffered data and newly sent data are discarded.
    async fn stall(&mut self) {
        self.direction.count(|it| {
            it.connections_blocked += 1;
            it.blocked += self.queued_bytes as u64;
        });
        self.queue.clear();
        self.queued_bytes = 0;
        let mut rules = self.rules.clone();
        let healed = rules.wait_for(|rule| *rule != Rule::Block);
        tokio::pin!(healed);
        tokio::select! {
            _ = &mut healed => return,
            () = discard(self.from, self.direction) => {}
        }
        let _ = healed.await;
    }
}

/// Sleeps until `due`, or forever if it is `None`.
async fn sleep_until(due: Option<Instant>) {
    match due {
        Some(due) if due <= Instant::now() => {}
        Some(due) => tokio::time::sleep_until(due).await,
        None => std::future::pending().await,
    }
}
