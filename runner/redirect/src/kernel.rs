//! The calls for which no crate has a safe form, each behind a function that has: the only `unsafe` of the project.
//!
//! The contract, once for all: every pointer handed to the kernel points to a live value of the type that the call is
//! documented to read or write (seccomp(2), seccomp_unotify(2), pidfd_getfd(2), socket(7), packet(7)) and outlives the
//! call, which keeps none of them; every descriptor handed to it is borrowed from an owner; and every descriptor that it
//! returns is new, and gets its one owner here. Nothing else is assumed: a process that hands out nonsense makes calls
//! fail, no more.
#![expect(
    unsafe_code,
    reason = "seccomp's listener and a foreign descriptor have no safe interface anywhere"
)]

use std::io;
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd, RawFd};

use libc::{c_int, c_long, c_uint, c_ulong};
use nix::sys::socket::{
    AddressFamily, ControlMessageOwned, SockFlag, SockType, setsockopt, socket, sockopt,
};

/// Of socket(7), missing in `libc`; the same number on all machines known here.
const SO_MEMINFO: c_int = 55;
/// Of linux/if_packet.h, missing in `libc`.
const PACKET_VNET_HDR: c_int = 15;
/// Of asm-generic/fcntl.h, missing in `libc` for most machines.
const F_SETSIG: c_int = 10;
/// Frames that wait to be read; the kernel gives less where its own limit is lower.
const FRAMES_BYTES: usize = 4 << 20;

/// A system call that waits for an answer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Notification {
    /// Its name, never used twice.
    pub(crate) id: u64,
    pub(crate) thread: u32,
    /// Which call it is.
    pub(crate) number: u32,
    pub(crate) arguments: [u64; 6],
}

/// Installs a filter for this thread, and for all that it starts or becomes. Returns the filter's listener.
///
/// The thread must have set `PR_SET_NO_NEW_PRIVS` before, or be privileged.
pub(crate) fn install(filter: &[libc::sock_filter]) -> io::Result<OwnedFd> {
    let length = u16::try_from(filter.len()).map_err(io::Error::other)?;
    let program = libc::sock_fprog { len: length, filter: filter.as_ptr().cast_mut() };
    let install = |flags: c_ulong| {
        // SAFETY: `program` lives until the call is over and names as many instructions as `filter` has, which the kernel
        // copies and does not write.
        let listener = unsafe {
            libc::syscall(
                libc::SYS_seccomp,
                libc::SECCOMP_SET_MODE_FILTER,
                flags,
                &raw const program,
            )
        };
        // SAFETY: with `NEW_LISTENER` the call returns a new descriptor, or a negative number.
        unsafe { adopt(listener) }
    };
    let flags = libc::SECCOMP_FILTER_FLAG_NEW_LISTENER;
    // Since Linux 5.19 no signal comes between a call that was taken and its answer, which would be lost.
    match install(flags | libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV) {
        Err(error) if error.raw_os_error() == Some(libc::EINVAL) => install(flags),
        other => other,
    }
}

/// Takes the next call that waits; blocks while there is none.
pub(crate) fn receive(listener: &OwnedFd) -> io::Result<Notification> {
    let data = libc::seccomp_data { nr: 0, arch: 0, instruction_pointer: 0, args: [0; 6] };
    // The kernel insists on zeroes.
    let mut notification = libc::seccomp_notif { id: 0, pid: 0, flags: 0, data };
    control(listener, libc::SECCOMP_IOCTL_NOTIF_RECV, &mut notification)?;
    Ok(Notification {
        id: notification.id,
        thread: notification.pid,
        number: notification.data.nr.cast_unsigned(),
        arguments: notification.data.args,
    })
}

/// Whether a call still waits: after what was read of its thread, that is the proof that it was that thread's.
pub(crate) fn is_waiting(listener: &OwnedFd, id: u64) -> bool {
    let mut id = id;
    control(listener, libc::SECCOMP_IOCTL_NOTIF_ID_VALID, &mut id).is_ok()
}

/// Lets a call go on as if there were no filter.
pub(crate) fn let_go(listener: &OwnedFd, id: u64) -> io::Result<()> {
    let flags = libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32;
    let mut response = libc::seccomp_notif_resp { id, val: 0, error: 0, flags };
    control(listener, libc::SECCOMP_IOCTL_NOTIF_SEND, &mut response).map(drop)
}

/// Answers a call in the kernel's place: 0, or an error number.
pub(crate) fn answer(listener: &OwnedFd, id: u64, error: i32) -> io::Result<()> {
    let mut response = libc::seccomp_notif_resp { id, val: 0, error: -error, flags: 0 };
    control(listener, libc::SECCOMP_IOCTL_NOTIF_SEND, &mut response).map(drop)
}

/// A copy of descriptor `theirs` of another process: the same socket, under a number of ours.
pub(crate) fn fetch(process: u32, theirs: RawFd) -> io::Result<OwnedFd> {
    // SAFETY: takes numbers only, and returns a new descriptor or a negative number.
    let handle = unsafe { libc::syscall(libc::SYS_pidfd_open, process, 0 as c_uint) };
    // SAFETY: as said above.
    let handle = unsafe { adopt(handle)? };
    // SAFETY: as above; `handle` is open until the end of this function.
    let copy =
        unsafe { libc::syscall(libc::SYS_pidfd_getfd, handle.as_raw_fd(), theirs, 0 as c_uint) };
    // SAFETY: as said above.
    unsafe { adopt(copy) }
}

/// How many connection attempts a listening socket has dropped because its queue was full, since it exists. It wraps.
///
/// # Errors
/// Where the kernel, before Linux 4.12, does not tell.
pub fn connections_dropped(socket: impl AsFd) -> io::Result<u32> {
    let mut counts = [0_u32; libc::SK_MEMINFO_DROPS as usize + 1];
    let mut length = size_of_val(&counts) as libc::socklen_t;
    // SAFETY: `length` says how many bytes of `counts` may be written, and both outlive the call.
    let result = unsafe {
        libc::getsockopt(
            socket.as_fd().as_raw_fd(),
            libc::SOL_SOCKET,
            SO_MEMINFO,
            counts.as_mut_ptr().cast(),
            &raw mut length,
        )
    };
    if result < 0 {
        return Err(io::Error::last_os_error());
    }
    if (length as usize) < size_of_val(&counts) {
        return Err(io::Error::from(io::ErrorKind::Unsupported));
    }
    Ok(counts[libc::SK_MEMINFO_DROPS as usize])
}

/// A socket that reads and writes whole IPv4 frames of an interface of this thread's network. Each stands behind a
/// `virtio_net_hdr` of ten bytes, which says what is left to do for it: so long segments stay whole, and nobody has to compute
/// sums.
///
/// # Errors
/// Where this thread may not look at packets there, or there is no such interface.
pub fn packets(interface: u16) -> io::Result<OwnedFd> {
    let flags = SockFlag::SOCK_CLOEXEC;
    let socket = socket(AddressFamily::Packet, SockType::Raw, flags, None)?;
    setsockopt(&socket, sockopt::RcvBuf, &FRAMES_BYTES)?;
    let is_wanted: c_int = 1;
    // SAFETY: the option is a number, which lives until the call is over, and whose size is given.
    let set = unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            libc::SOL_PACKET,
            PACKET_VNET_HDR,
            (&raw const is_wanted).cast(),
            size_of_val(&is_wanted) as libc::socklen_t,
        )
    };
    if set < 0 {
        return Err(io::Error::last_os_error());
    }
    let address = libc::sockaddr_ll {
        sll_family: libc::AF_PACKET as libc::sa_family_t,
        sll_protocol: (libc::ETH_P_IP as u16).to_be(),
        sll_ifindex: interface.into(),
        sll_hatype: 0,
        sll_pkttype: 0,
        sll_halen: 0,
        sll_addr: [0; 8],
    };
    let length = size_of_val(&address) as libc::socklen_t;
    // SAFETY: the address lives until the call is over, and `length` is its size.
    let bound = unsafe { libc::bind(socket.as_raw_fd(), (&raw const address).cast(), length) };
    if bound < 0 { Err(io::Error::last_os_error()) } else { Ok(socket) }
}

/// Has the kernel send SIGKILL to a process group whenever there is something new to read here (fcntl(2), "Managing
/// signals"). It does so within the call that causes the news, so a member that causes it does nothing more. The group is
/// the one that has this number now, whoever has it later.
///
/// # Errors
/// Where there is no such group, or the descriptor cannot signal.
pub fn kill_on_input(descriptor: impl AsFd, group: u32) -> io::Result<()> {
    let group = c_int::try_from(group).map_err(io::Error::other)?;
    let flags = libc::O_ASYNC | libc::O_NONBLOCK;
    let orders = [(F_SETSIG, libc::SIGKILL), (libc::F_SETFL, flags), (libc::F_SETOWN, -group)];
    orders.into_iter().try_for_each(|(command, number)| {
        // SAFETY: these commands take a number, and no pointer.
        let result = unsafe { libc::fcntl(descriptor.as_fd().as_raw_fd(), command, number) };
        if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
    })
}

/// A state change of a child or a traced thread, as waitid(2) reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WaitEvent {
    /// The thread ID.
    pub thread: i32,
    /// True if the thread exited or was killed, false if it stopped.
    pub has_exited: bool,
    /// For a stop: the signal in the low byte and the ptrace event in the next byte.
    pub status: i32,
}

/// Calls waitid(2) for one thread, or for any. Unlike `nix`, it also reports real-time signals.
///
/// # Errors
/// Fails if there is nothing to wait for. Returns `None` if `WNOHANG` is set and nothing happened.
pub fn wait_event(thread: Option<i32>, flags: i32) -> io::Result<Option<WaitEvent>> {
    let (kind, id) = thread.map_or((libc::P_ALL, 0), |it| (libc::P_PID, it.unsigned_abs()));
    // SAFETY: all zeros are a valid `siginfo_t`, and waitid fills the fields that are read here.
    let (result, thread, code, status) = unsafe {
        let mut info: libc::siginfo_t = std::mem::zeroed();
        let result = libc::waitid(kind, id, &raw mut info, flags);
        (result, info.si_pid(), info.si_code, info.si_status())
    };
    if result < 0 {
        return Err(io::Error::last_os_error());
    }
    let has_exited = matches!(code, libc::CLD_EXITED | libc::CLD_KILLED | libc::CLD_DUMPED);
    Ok((thread != 0).then_some(WaitEvent { thread, has_exited, status }))
}

/// Resumes a traced thread and delivers `signal` (0 for none), which may be a real-time signal.
/// With `None`, the thread stays stopped until its process receives SIGCONT (`PTRACE_LISTEN`).
///
/// # Errors
/// Fails if the thread is not stopped, or is not traced by the calling thread.
pub fn resume_traced(thread: i32, signal: Option<i32>) -> io::Result<()> {
    let request = if signal.is_some() { libc::PTRACE_CONT } else { libc::PTRACE_LISTEN };
    // SAFETY: both requests ignore the address and take a number, not a pointer, as their data.
    let result =
        unsafe { libc::ptrace(request, thread, 0_usize, c_long::from(signal.unwrap_or(0))) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// The descriptors that came with a message, which the kernel made for it.
pub(crate) fn received(message: ControlMessageOwned) -> Vec<OwnedFd> {
    let ControlMessageOwned::ScmRights(descriptors) = message else { return Vec::new() };
    // SAFETY: the message was received by the caller and is used up here, so nobody else owns them.
    let adopt = |descriptor| unsafe { OwnedFd::from_raw_fd(descriptor) };
    descriptors.into_iter().map(adopt).collect()
}

/// The owner of a descriptor that a call has just returned.
///
/// # Safety
/// `returned` is what a call returned that gives a new descriptor, or a negative number and `errno`.
unsafe fn adopt(returned: c_long) -> io::Result<OwnedFd> {
    match RawFd::try_from(returned) {
        // SAFETY: the caller's promise: it is new, so nobody else owns it.
        Ok(descriptor @ 0..) => Ok(unsafe { OwnedFd::from_raw_fd(descriptor) }),
        _ => Err(io::Error::last_os_error()),
    }
}

/// One request to a listener. The type of `value` is the one whose size is part of `request`'s number: each caller is one of
/// the pairs of linux/seccomp.h.
fn control<T>(listener: &OwnedFd, request: libc::Ioctl, value: &mut T) -> io::Result<c_int> {
    debug_assert_eq!(size_of::<T>(), (request as usize >> 16) & 0x3fff);
    // SAFETY: `value` is live, exclusively ours, and as large as `request` says, which is asserted; the kernel reads or
    // writes that much. All types used are plain numbers, of which any bits are a value.
    let result = unsafe { libc::ioctl(listener.as_raw_fd(), request, std::ptr::from_mut(value)) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) }
}
