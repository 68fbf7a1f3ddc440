//! The options of an emulated socket.
//!
//! Each socket can have a *shadow*: a real TCP socket of the tracer that is bound and listens like it, but never has a
//! connection. Linux itself therefore decides which options and addresses are valid, and what the defaults are.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use libc::*;
use nix::errno::Errno;
use nix::sys::socket::{self, AddressFamily, SockFlag, SockType};

use crate::x86_64::kernel;

/// A level and a name.
pub(in crate::x86_64) type Name = (i32, i32);

/// The options that the program's Unix socket must have too.
const MIRRORED: [Name; 2] = [(SOL_SOCKET, SO_RCVTIMEO), (SOL_SOCKET, SO_SNDTIMEO)];
const SO_ZEROCOPY: i32 = 60;
/// These would change how a program uses its socket. They fail as on a kernel that is too old for them.
const MISSING: [Name; 5] = [
    (SOL_SOCKET, SO_ZEROCOPY),
    (SOL_SOCKET, SO_PEEK_OFF),
    (IPPROTO_TCP, TCP_ULP),
    (IPPROTO_TCP, TCP_INQ),
    (IPPROTO_TCP, TCP_REPAIR),
];

#[derive(Default)]
pub(in crate::x86_64) struct Options {
    pub(in crate::x86_64) is_v6: bool,
    values: Vec<(Name, Vec<u8>)>,
    shadow: Option<OwnedFd>,
}

impl Options {
    pub(super) fn new(is_v6: bool) -> Self {
        Self { is_v6, ..Self::default() }
    }

    /// The options of a connection that a listener with these has accepted.
    pub(super) fn inherit(&self) -> Self {
        Self { is_v6: self.is_v6, values: self.values.clone(), shadow: None }
    }

    pub(in crate::x86_64) fn shadow(&mut self) -> nix::Result<BorrowedFd<'_>> {
        let shadow = match self.shadow.take() {
            Some(shadow) => shadow,
            None => {
                let family = if self.is_v6 { AddressFamily::Inet6 } else { AddressFamily::Inet };
                let new = socket::socket(family, SockType::Stream, SockFlag::SOCK_CLOEXEC, None)?;
                self.values
                    .iter()
                    .try_for_each(|(name, it)| kernel::set_option(new.as_fd(), *name, it))?;
                new
            }
        };
        Ok((*self.shadow.insert(shadow)).as_fd())
    }

    pub(in crate::x86_64) fn set(&mut self, name: Name, value: Vec<u8>) -> nix::Result<()> {
        if MISSING.contains(&name) {
            return Err(Errno::ENOPROTOOPT);
        }
        kernel::set_option(self.shadow()?, name, &value)?;
        self.values.retain(|(other, _)| *other != name);
        self.values.push((name, value));
        Ok(())
    }

    pub(in crate::x86_64) fn is_mirrored(name: Name) -> bool {
        MIRRORED.contains(&name)
    }

    /// Applies the options to a new Unix socket.
    pub(super) fn mirror(&self, theirs: BorrowedFd<'_>) -> nix::Result<()> {
        let mut mirrored = self.values.iter().filter(|(name, _)| Self::is_mirrored(*name));
        mirrored.try_for_each(|(name, value)| kernel::set_option(theirs, *name, value))
    }

    /// The first two integers of an option that has been set.
    pub(super) fn get(&self, name: Name) -> Option<[i32; 2]> {
        let (_, value) = self.values.iter().find(|(other, _)| *other == name)?;
        Some([0, 1].map(|at| value.as_chunks().0.get(at).map_or(0, |it| i32::from_ne_bytes(*it))))
    }

    /// Whether `close` sends a reset.
    pub(super) fn has_zero_linger(&self) -> bool {
        self.get((SOL_SOCKET, SO_LINGER)).is_some_and(|[is_on, seconds]| is_on != 0 && seconds == 0)
    }
}
