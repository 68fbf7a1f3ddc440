//! The tracer's one epoll instance. A single call tells what has changed, however many threads wait.

use std::cell::{Cell, OnceCell};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::rc::Rc;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags};

const BATCH: usize = 64;

/// What an event is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    Watch(u64),
    Socket(u64),
    Files,
}

pub(super) struct Poller {
    epoll: Epoll,
    watches: Cell<u64>,
}

impl Poller {
    pub(super) fn new() -> nix::Result<Rc<Self>> {
        Ok(Rc::new(Self {
            epoll: Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?,
            watches: Cell::new(0),
        }))
    }

    /// Starts reporting each change of a file once, or replaces its events.
    pub(super) fn add(
        &self,
        file: impl AsFd,
        events: EpollFlags,
        source: Source,
    ) -> nix::Result<()> {
        let token = match source {
            Source::Watch(id) => id << 2,
            Source::Socket(id) => id << 2 | 1,
            Source::Files => 2,
        };
        let mut event = EpollEvent::new(events | EpollFlags::EPOLLET, token);
        match self.epoll.add(&file, event) {
            Err(Errno::EEXIST) => self.epoll.modify(file, &mut event),
            result => result,
        }
    }

    /// The changes since the last call, in the order in which they happened.
    pub(super) fn changes(&self) -> nix::Result<Vec<(Source, EpollFlags)>> {
        let (mut all, mut batch) = (Vec::new(), [EpollEvent::empty(); BATCH]);
        loop {
            let count = self.epoll.wait(&mut batch, PollTimeout::ZERO)?;
            all.extend(batch[..count].iter().map(|event| {
                let source = match event.data() & 3 {
                    0 => Source::Watch(event.data() >> 2),
                    1 => Source::Socket(event.data() >> 2),
                    _ => Source::Files,
                };
                (source, event.events())
            }));
            if count < BATCH {
                return Ok(all);
            }
        }
    }
}

/// The tracer's duplicate of a descriptor that a thread may wait for.
pub(super) struct Watch {
    file: OwnedFd,
    pub(super) events: PollFlags,
    /// Most calls never wait, so this is only set when one does.
    registration: OnceCell<(Rc<Poller>, u64)>,
}

impl Watch {
    pub(super) fn new(file: OwnedFd, events: PollFlags) -> Rc<Self> {
        Rc::new(Self { file, events, registration: OnceCell::new() })
    }

    /// The id in its [`Source::Watch`].
    pub(super) fn id(&self) -> Option<u64> {
        self.registration.get().map(|(_, id)| *id)
    }

    pub(super) fn register(&self, poller: &Rc<Poller>) -> nix::Result<()> {
        if self.id().is_some() {
            return Ok(());
        }
        poller.watches.update(|it| it + 1);
        let (_, id) = self.registration.get_or_init(|| (poller.clone(), poller.watches.get()));
        let events = EpollFlags::from_bits_truncate(self.events.bits().cast_unsigned().into());
        match poller.add(self, events, Source::Watch(*id)) {
            // The readiness of a regular file never changes.
            Err(Errno::EPERM) => Ok(()),
            result => result,
        }
    }
}

impl AsFd for Watch {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}

impl Drop for Watch {
    /// Closing the duplicate would not end the registration, because the program has the file open.
    fn drop(&mut self) {
        if let Some((poller, _)) = self.registration.get() {
            let _ = poller.epoll.delete(&self.file);
        }
    }
}

/// Polls without waiting, and returns whether any descriptor is ready.
pub(super) fn poll_now(descriptors: &mut [PollFd<'_>]) -> nix::Result<bool> {
    loop {
        match poll(descriptors, PollTimeout::ZERO) {
            Err(Errno::EINTR) => {}
            result => return Ok(result? > 0),
        }
    }
}

/// Whether a descriptor has an error, or its other end is closed.
pub(super) fn has_hung_up(descriptor: impl AsFd) -> bool {
    poll_now(&mut [PollFd::new(descriptor.as_fd(), PollFlags::empty())]) == Ok(true)
}

pub(super) fn is_blocking(descriptor: impl AsFd) -> nix::Result<bool> {
    nix::fcntl::fcntl(descriptor, nix::fcntl::F_GETFL).map(|it| it & libc::O_NONBLOCK == 0)
}
