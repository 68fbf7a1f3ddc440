//! The thread that answers a program's intercepted system calls. It runs until the last process
//! under the filter has exited.
//!
//! The supervisor starts connections but never waits for one. A blocking `connect` continues in the
//! kernel, which waits for the pending connection. Signals, timeouts and a repeated `connect`
//! therefore behave as usual.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::poll::PollTimeout;
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags};
use nix::sys::signal::{Signal, kill};
use nix::sys::socket::sockopt::SockType as TypeOf;
use nix::sys::socket::{SockType, SockaddrIn, SockaddrIn6, connect, getsockopt};
use nix::unistd::Pid;

use crate::address::{Destination, LENGTH_MAX};
use crate::file_call::{self, FileCall, FileEffect};
use crate::filter::{Architecture, Calls, FileSyscall};
use crate::kernel::{self, Notification};
use crate::stopping::stop;
use crate::{handover, listener};

/// How often to ask whether a call is still held.
const HOLD_POLL: Duration = Duration::from_millis(10);

/// The outcome of an intercepted `connect`, with the address that the program asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Dial {
    /// The connection was redirected according to the routing table.
    Redirected(SocketAddr),
    /// The connection went to its original destination.
    Passed(SocketAddr),
    /// Redirecting failed for the given reason. The connection was refused, because it would have
    /// bypassed all network faults.
    Refused(SocketAddr, String),
    /// The destination could not be read for the given reason, and the call continued unchanged.
    Unread(String),
}

/// Routes a program's connections and records their outcomes. The methods run on the supervisor's
/// thread while the program waits, so they must return quickly.
pub trait Dials: Send + Sync {
    /// Returns the address to connect to instead of `destination`, or `None` to leave the
    /// connection unchanged.
    fn route(&self, destination: SocketAddr) -> Option<SocketAddr>;

    /// Records an outcome. This is called before the program continues.
    fn note(&self, dial: Dial);
}

/// The response to an intercepted sync. The default executes the sync immediately.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Answer {
    /// How long the call is delayed.
    pub after: Duration,
    /// The error number that the call returns after the delay, or `None` to execute the call.
    pub error: Option<i32>,
}

/// Decides the outcome of a program's syncs. The methods run on the supervisor's thread, so the
/// program's other intercepted calls wait meanwhile.
pub trait Syncs: Send + Sync {
    /// Answers `fsync`, `fdatasync`, `msync` or `syncfs`. `file` is a path below `/proc` that leads
    /// to the synced file, or `None` if the call may cover several files.
    fn answer(&self, file: Option<&Path>) -> Answer;

    /// Reports a call of `thread` that is about to affect `file`, or any file if `file` is `None`. The call is executed afterwards, and may still fail.
    fn observe(&self, thread: u32, file: Option<&Path>, effect: FileEffect) {
        let _ = (thread, file, effect);
    }

    /// Whether a process that starts now has all of its writes intercepted. Otherwise only those with `RWF_DSYNC` are.
    #[doc(hidden)]
    fn watches_writes(&self) -> bool {
        false
    }

    /// Answers a write that ends only when its data is durable. If it gets an error, nothing is written.
    #[doc(hidden)]
    fn answer_write(&self, file: &Path, can_fail: bool) -> Answer {
        let _ = (file, can_fail);
        Answer::default()
    }

    /// Reports a step in making data durable, before the other methods see it. `call` is `sync`,
    /// `create`, `truncate`, `allocate`, `rename` or `unlink`.
    #[doc(hidden)]
    fn step(&self, thread: u32, call: &'static str, file: &Path) -> Option<Halt> {
        let _ = (thread, call, file);
        None
    }

    /// Whether a call whose [`Halt::Before`] is over has to go on waiting.
    #[doc(hidden)]
    fn holds(&self, thread: u32) -> bool {
        let _ = thread;
        false
    }
}

/// Halts a program at a call, so that it can be killed there. Otherwise it continues after this time.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Halt {
    /// The call waits, while the other threads keep running.
    Before(Duration),
    /// The call is executed, and the process gets SIGSTOP, which takes effect when the call returns.
    After(Duration),
}

/// The handlers for a program's system calls. Calls without a handler are not intercepted.
#[derive(Clone, Default)]
pub struct Answers {
    /// The handler for `connect`.
    pub dials: Option<Arc<dyn Dials>>,
    /// The handler for syncs and related file calls.
    pub syncs: Option<Arc<dyn Syncs>>,
}

impl Answers {
    /// The calls that the filter must intercept for these handlers.
    pub fn calls(&self) -> Calls {
        Calls { dials: self.dials.is_some(), syncs: self.syncs.is_some() }
    }
}

impl<D: Dials + 'static> From<Arc<D>> for Answers {
    fn from(dials: Arc<D>) -> Self {
        Self { dials: Some(dials), syncs: None }
    }
}

/// Starts a thread that answers the calls of the process at the other end of `socket`, and of its
/// descendants. The thread ends when the last of them exits, or when the socket is closed without a
/// listener having been sent.
///
/// # Errors
/// Fails if the thread cannot be started.
pub fn supervise(socket: UnixStream, answers: Answers) -> io::Result<thread::JoinHandle<()>> {
    // The tracer of a deterministic run would have to set up each `poll` anew.
    let epoll = Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?;
    thread::Builder::new().name("calls".into()).spawn(move || {
        let Answers { dials, syncs } = answers;
        let dials = dials.unwrap_or_else(|| Arc::new(NoRedirects));
        let listener = match handover::receive_descriptor(&socket) {
            Ok(Some(listener)) => listener,
            Ok(None) => return,
            Err(error) => {
                return dials.note(Dial::Unread(format!(
                    "could not receive the seccomp listener: {error}"
                )));
            }
        };
        drop(socket);
        if let Err(error) = epoll.add(&listener, EpollEvent::new(EpollFlags::EPOLLIN, 0)) {
            return dials
                .note(Dial::Unread(format!("could not watch the seccomp listener: {error}")));
        }
        let (rewritten, sockets, delayed, halted) = Default::default();
        Supervisor { listener, dials, syncs, rewritten, sockets, delayed, halted }.watch(&epoll);
    })
}

/// The placeholder handler for a program whose connections are not intercepted.
struct NoRedirects;

impl Dials for NoRedirects {
    fn route(&self, _destination: SocketAddr) -> Option<SocketAddr> {
        None
    }

    fn note(&self, _dial: Dial) {}
}

struct Supervisor {
    listener: OwnedFd,
    dials: Arc<dyn Dials>,
    syncs: Option<Arc<dyn Syncs>>,
    /// Delayed calls: when each is due, its id, and its response.
    delayed: Vec<(Instant, u64, Response)>,
    /// The thread of each delayed call that is halted before it is executed.
    halted: BTreeMap<u64, u32>,
    /// Maps each address that we wrote into the program's memory to the original address, because
    /// the program may reuse the buffer.
    rewritten: BTreeMap<SocketAddr, SocketAddr>,
    /// For each descriptor, the inode of the socket that was last redirected in that way.
    sockets: BTreeMap<RawFd, u64>,
}

/// The response to an intercepted call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Response {
    /// The kernel executes the call.
    Continue,
    /// The call fails with this error number, or succeeds if it is 0.
    Answer(i32),
    /// The process of this thread gets a signal, after its call has been answered.
    Signal(Pid, Signal),
}

impl Supervisor {
    fn watch(&mut self, epoll: &Epoll) {
        loop {
            let timeout = self.answer_delayed();
            let mut ready = [EpollEvent::empty()];
            match epoll.wait(&mut ready, timeout) {
                Ok(0) | Err(Errno::EINTR) => continue,
                Err(_) => break,
                Ok(_) => {}
            }
            if ready[0].events() != EpollFlags::EPOLLIN {
                // The listener hangs up when no process is left under the filter.
                break;
            }
            // This fails if the caller has been killed meanwhile.
            let Ok(notification) = listener::receive(&self.listener) else { continue };
            match Architecture::current()
                .and_then(|machine| machine.file_syscall(notification.number))
            {
                Some(syscall) => self.handle_file_call(syscall, &notification),
                None => {
                    let response = self.handle_connect(&notification);
                    self.answer(notification.id, response);
                }
            }
        }
    }

    fn handle_file_call(&mut self, syscall: FileSyscall, call: &Notification) {
        let Some((syncs, decoded)) = self.syncs.as_ref().zip(file_call::decode(syscall, call))
        else {
            return self.answer(call.id, Response::Continue);
        };
        let halt = decoded.step().and_then(|(name, file)| syncs.step(call.thread, name, file));
        let mut answer = Answer::default();
        match decoded {
            FileCall::Sync(file) => answer = syncs.answer(file.as_deref()),
            FileCall::Write(file) => {
                syncs.observe(call.thread, Some(&file), FileEffect::SynchronousWrites);
                answer = syncs.answer_write(&file, true);
            }
            FileCall::Submit(file) => answer = syncs.answer_write(&file, false),
            FileCall::Effect(file, effect) => syncs.observe(call.thread, file.as_deref(), effect),
            FileCall::Create(file, Some(effect)) => syncs.observe(call.thread, Some(&file), effect),
            FileCall::Create(_, None) | FileCall::Rename(_) | FileCall::Unlink(_) => {}
        }
        let at = Instant::now() + answer.after;
        let response = answer.error.map_or(Response::Continue, Response::Answer);
        let thread = Pid::from_raw(call.thread.cast_signed());
        match halt {
            None => self.delayed.push((at, call.id, response)),
            Some(Halt::Before(time)) => {
                self.halted.insert(call.id, call.thread);
                self.delayed.push((at + time, call.id, response));
            }
            Some(Halt::After(time)) => self.delayed.extend([
                (at, call.id, response),
                (at, call.id, Response::Signal(thread, Signal::SIGSTOP)),
                (at + time, call.id, Response::Signal(thread, Signal::SIGCONT)),
            ]),
        }
    }

    /// Errors are ignored because the caller may have been killed.
    fn answer(&self, id: u64, response: Response) {
        let _ = match response {
            Response::Continue => listener::answer(&self.listener, id, None),
            Response::Answer(error) => listener::answer(&self.listener, id, Some(error)),
            Response::Signal(thread, Signal::SIGSTOP) => stop(thread),
            Response::Signal(thread, signal) => kill(thread, signal).map_err(Into::into),
        };
    }

    /// Answers the delayed calls that are due, and returns the time until the next one.
    fn answer_delayed(&mut self) -> PollTimeout {
        let now = Instant::now();
        for (_, id, response) in
            self.delayed.extract_if(.., |(at, ..)| *at <= now).collect::<Vec<_>>()
        {
            // A call that a signal has interrupted comes again under another id.
            let halted = self.halted.get(&id).filter(|_| listener::is_waiting(&self.listener, id));
            if halted.zip(self.syncs.as_ref()).is_some_and(|(thread, syncs)| syncs.holds(*thread)) {
                self.delayed.push((now + HOLD_POLL, id, response));
            } else {
                self.halted.remove(&id);
                self.answer(id, response);
            }
        }
        let Some(next) = self.delayed.iter().map(|(at, ..)| *at).min() else {
            return PollTimeout::NONE;
        };
        // Round up, because waking early would cause a busy loop.
        let wait = next.saturating_duration_since(now) + Duration::from_millis(1);
        PollTimeout::try_from(wait).unwrap_or(PollTimeout::MAX)
    }

    fn handle_connect(&mut self, call: &Notification) -> Response {
        let mut destination = match read_destination(call) {
            Ok(Some(destination)) => destination,
            // The address family is not redirected, or the address is invalid and the kernel will
            // reject it.
            Ok(None) => return Response::Continue,
            Err(error) => {
                if listener::is_waiting(&self.listener, call.id) {
                    self.dials.note(Dial::Unread(error.to_string()));
                }
                return Response::Continue;
            }
        };
        // The thread id may have been reused. If the call is still waiting, we have read the right
        // process's memory.
        if !listener::is_waiting(&self.listener, call.id) {
            return Response::Continue;
        }
        if let Some(original) = self.rewritten.get(&destination.address) {
            destination.address = *original;
        }
        let Some(to) = self.dials.route(destination.address) else {
            self.dials.note(Dial::Passed(destination.address));
            return Response::Continue;
        };
        // The kernel uses only the lower 32 bits.
        let descriptor = call.arguments[0] as RawFd;
        let fetched =
            process_of(call.thread).and_then(|process| kernel::fetch(process, descriptor));
        let dialled = match fetched {
            // The caller is gone, so the socket may belong to another process.
            Ok(_) if !listener::is_waiting(&self.listener, call.id) => return Response::Continue,
            Ok(socket) => dial(&socket, destination.same_form(to)),
            Err(error) if error.raw_os_error() == Some(libc::EBADF) => return Response::Continue,
            Err(_) => {
                self.rewrite(call, destination, to).map(|is_new| (is_new, Response::Continue))
            }
        };
        match dialled {
            Ok((is_new, response)) => {
                if is_new {
                    self.dials.note(Dial::Redirected(destination.address));
                }
                response
            }
            Err(error) => {
                if listener::is_waiting(&self.listener, call.id) {
                    self.dials.note(Dial::Refused(destination.address, error.to_string()));
                }
                Response::Answer(libc::ENETUNREACH)
            }
        }
    }

    /// Redirects a call by overwriting its destination in the program's memory. This is the fallback
    /// if a container's own filter denies access to the socket. Returns whether the call is a new
    /// connection attempt.
    fn rewrite(
        &mut self,
        call: &Notification,
        destination: Destination,
        to: SocketAddr,
    ) -> io::Result<bool> {
        let descriptor = call.arguments[0] as RawFd;
        let Some(inode) = stream_inode(call.thread, descriptor)? else {
            // The buffer may still hold the proxy's address from an earlier call.
            return self.write_destination(call, destination, destination.address).map(|()| false);
        };
        self.write_destination(call, destination, to)?;
        self.rewritten.insert(to, destination.address);
        // Some programs repeat the call to learn its result.
        Ok(self.sockets.insert(descriptor, inode) != Some(inode))
    }

    fn write_destination(
        &self,
        call: &Notification,
        destination: Destination,
        to: SocketAddr,
    ) -> io::Result<()> {
        let SocketAddr::V4(to) = to else {
            return Err(io::Error::from_raw_os_error(libc::EAFNOSUPPORT));
        };
        let memory = File::options().write(true).open(memory_of(call.thread))?;
        // Check that the opened memory still belongs to the caller.
        if listener::is_waiting(&self.listener, call.id) {
            for (at, bytes) in destination.changes(*to.ip(), to.port()) {
                memory.write_all_at(&bytes, call.arguments[1] + at)?;
            }
        }
        Ok(())
    }
}

/// The inode of another process's socket. `None` if it is a datagram socket or is not open.
fn stream_inode(thread: u32, descriptor: RawFd) -> io::Result<Option<u64>> {
    let path = format!("/proc/{thread}/fd/{descriptor}");
    let inode = match fs::metadata(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        metadata => metadata?.ino(),
    };
    // Linux names the protocol in this attribute, as in `UDPv6`. An unknown protocol counts as a
    // stream, because a connection that is not redirected would bypass all network faults.
    let mut name = [0_u8; 32];
    let _ = rustix::fs::getxattr(&path, "system.sockprotoname", &mut name[..]);
    let is_datagram = ["UDP", "PING", "RAW"].iter().any(|it| name.starts_with(it.as_bytes()));
    Ok((!is_datagram).then_some(inode))
}

/// Starts connecting the program's socket without blocking. Returns whether this is a new
/// connection attempt, and the response for the program.
fn dial(socket: &OwnedFd, to: SocketAddr) -> io::Result<(bool, Response)> {
    if getsockopt(socket, TypeOf) != Ok(SockType::Stream) {
        return Ok((false, Response::Continue));
    }
    let flags = OFlag::from_bits_retain(fcntl(socket, FcntlArg::F_GETFL)?);
    let is_blocking = !flags.contains(OFlag::O_NONBLOCK);
    if is_blocking {
        fcntl(socket, FcntlArg::F_SETFL(flags | OFlag::O_NONBLOCK))?;
    }
    let result = match to {
        SocketAddr::V4(to) => connect(socket.as_raw_fd(), &SockaddrIn::from(to)),
        SocketAddr::V6(to) => connect(socket.as_raw_fd(), &SockaddrIn6::from(to)),
    };
    if is_blocking {
        fcntl(socket, FcntlArg::F_SETFL(flags))?;
    }
    Ok(match result {
        // The kernel ignores the address if the socket is already connecting, so the original call
        // just waits.
        Err(Errno::EINPROGRESS) if is_blocking => (true, Response::Continue),
        Err(Errno::EALREADY) if is_blocking => (false, Response::Continue),
        Err(error @ (Errno::EALREADY | Errno::EISCONN)) => (false, Response::Answer(error as i32)),
        Err(error) => (true, Response::Answer(error as i32)),
        // An earlier attempt has completed.
        Ok(()) => (false, Response::Answer(0)),
    })
}

/// Reads the destination of a `connect(descriptor, address, length)` call.
fn read_destination(call: &Notification) -> io::Result<Option<Destination>> {
    let [_, address, length, ..] = call.arguments;
    let length = usize::try_from(length).unwrap_or(usize::MAX).min(LENGTH_MAX);
    let mut bytes = [0; LENGTH_MAX];
    match File::open(memory_of(call.thread))?.read_exact_at(&mut bytes[..length], address) {
        Ok(()) => Ok(Destination::parse(&bytes[..length])),
        // The pointer is invalid, so the kernel will return EFAULT.
        Err(error) if error.raw_os_error() == Some(libc::EIO) => Ok(None),
        Err(error) => Err(error),
    }
}

fn memory_of(thread: u32) -> String {
    format!("/proc/{thread}/mem")
}

fn process_of(thread: u32) -> io::Result<u32> {
    let status = crate::traced::read_untraced(format!("/proc/{thread}/status"))?;
    let status = String::from_utf8_lossy(&status);
    let line = status.lines().find_map(|line| line.strip_prefix("Tgid:"));
    line.and_then(|number| number.trim().parse().ok())
        .ok_or_else(|| io::Error::other(format!("/proc/{thread}/status has no Tgid line")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_is_traced_to_its_process() {
        let thread = thread::spawn(|| {
            let thread = nix::unistd::gettid().as_raw();
            process_of(u32::try_from(thread).unwrap()).unwrap()
        });
        assert_eq!(thread.join().unwrap(), std::process::id());
    }
}
