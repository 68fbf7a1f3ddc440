//! The descriptor over which a supervisor receives calls and answers them.
//!
//! It is the filter's seccomp listener. In a deterministic run it is a socket to the tracer instead, because the tracer
//! must know that the caller is waiting.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};

use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockType, recv, send, socketpair};

use crate::kernel::{self, Notification};
use crate::traced::{self, decode, encode, is_traced};

/// Installs a filter, and returns its listener.
pub(crate) fn install(mut filter: Vec<libc::sock_filter>) -> io::Result<OwnedFd> {
    if !is_traced() {
        return kernel::install(&filter);
    }
    let notifying = filter.iter_mut().filter(|it| it.k == libc::SECCOMP_RET_USER_NOTIF);
    notifying.for_each(|it| it.k = libc::SECCOMP_RET_TRACE | traced::SUPERVISED);
    kernel::install(&filter)?;
    let (listener, tracers) =
        socketpair(AddressFamily::Unix, SockType::SeqPacket, None, SockFlag::SOCK_CLOEXEC)?;
    traced::request(traced::SET_SUPERVISOR, &encode(&[tracers.as_raw_fd().into()]))?;
    Ok(listener)
}

pub(crate) fn receive(listener: &OwnedFd) -> io::Result<Notification> {
    if !is_traced() {
        return kernel::receive(listener);
    }
    let mut bytes = [0; 64];
    let flags = MsgFlags::from_bits_retain(traced::UNTRACED_RECEIVE);
    if recv(listener.as_raw_fd(), &mut bytes, flags)? < bytes.len() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    let [thread, number, arguments @ ..] = decode::<8>(&bytes).map(i64::cast_unsigned);
    Ok(Notification { id: thread, thread: thread as u32, number: number as u32, arguments })
}

/// Whether the call is still waiting, so that data read through its thread id is valid.
pub(crate) fn is_waiting(listener: &OwnedFd, id: u64) -> bool {
    if is_traced() {
        std::path::Path::new(&format!("/proc/{id}/exe")).exists()
    } else {
        kernel::is_waiting(listener, id)
    }
}

/// Completes a call with an error number or 0, or lets the kernel execute it.
pub(crate) fn answer(listener: &OwnedFd, id: u64, error: Option<i32>) -> io::Result<()> {
    match error {
        _ if is_traced() => {
            let answer = encode(&[id.cast_signed(), error.map_or(traced::CONTINUE, i64::from)]);
            Ok(send(listener.as_raw_fd(), &answer, MsgFlags::MSG_NOSIGNAL).map(drop)?)
        }
        Some(error) => kernel::answer(listener, id, error),
        None => kernel::continue_call(listener, id),
    }
}
