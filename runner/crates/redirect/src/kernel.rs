//! Safe wrappers for the system calls that no crate wraps. This is the crate's only `unsafe` code.
//!
//! All wrappers rely on the same rules. Each pointer passed to the kernel refers to a live value of
//! the documented type (see seccomp(2), seccomp_unotify(2), pidfd_getfd(2), socket(7) and
//! packet(7)), and the kernel does not keep it after the call. Each descriptor passed in is
//! borrowed from its owner. Each descriptor returned is new, and gets its only owner here. Nothing
//! is assumed about the supervised process: invalid arguments from it only make calls fail.
#![expect(
    unsafe_code,
    reason = "there is no safe interface for seccomp listeners or other processes' descriptors"
)]

use std::io;
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd, RawFd};

use libc::{c_int, c_long, c_uint, c_ulong};
use nix::sys::socket::{
    AddressFamily, ControlMessageOwned, SockFlag, SockType, setsockopt, socket, sockopt,
};

/// From socket(7); missing in `libc`. The value is the same on all supported architectures.
const SO_MEMINFO: c_int = 55;
/// From linux/if_packet.h; missing in `libc`.
const PACKET_VNET_HDR: c_int = 15;
/// From asm-generic/fcntl.h; missing in `libc` for most architectures.
const F_SETSIG: c_int = 10;
/// The receive buffer size of a packet socket. The kernel caps it at its own limit.
const FRAMES_BYTES: usize = 4 << 20;

/// Calls a `fn()` before `main` in every executable that links the calling crate. The process is
/// still single-threaded then. The function must not unwind; a panic aborts the process.
#[macro_export]
macro_rules! call_before_main {
    ($function:path) => {
        const _: () = {
            extern "C" fn call() {
                $function()
            }
            // SAFETY: the loader calls each entry of this section once, with the C calling
            // convention. A C function may ignore the arguments that it is given.
            #[used]
            #[unsafe(link_section = ".init_array")]
            static ENTRY: extern "C" fn() = call;
        };
    };
}

/// An intercepted system call that is waiting for a response.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Notification {
    /// A unique id for this call.
    pub(crate) id: u64,
    pub(crate) thread: u32,
    /// The system call number.
    pub(crate) number: u32,
    pub(crate) arguments: [u64; 6],
}

/// Installs a filter for this thread, which is inherited across `clone` and `exec`. Returns the
/// filter's listener.
///
/// The thread must be privileged or have set `PR_SET_NO_NEW_PRIVS`.
pub(crate) fn install(filter: &[libc::sock_filter]) -> io::Result<OwnedFd> {
    let length = u16::try_from(filter.len()).map_err(io::Error::other)?;
    let program = libc::sock_fprog { len: length, filter: filter.as_ptr().cast_mut() };
    let install = |flags: c_ulong| {
        // SAFETY: `program` outlives the call and holds the length of `filter`. The kernel only
        // reads the instructions.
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
    // Since Linux 5.19, this flag stops signals from interrupting a call that we have received,
    // which would lose our response.
    match install(flags | libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV) {
        Err(error) if error.raw_os_error() == Some(libc::EINVAL) => install(flags),
        other => other,
    }
}

/// Blocks until a call is intercepted, and returns it.
pub(crate) fn receive(listener: &OwnedFd) -> io::Result<Notification> {
    let data = libc::seccomp_data { nr: 0, arch: 0, instruction_pointer: 0, args: [0; 6] };
    // The kernel requires a zeroed structure.
    let mut notification = libc::seccomp_notif { id: 0, pid: 0, flags: 0, data };
    control(listener, libc::SECCOMP_IOCTL_NOTIF_RECV, &mut notification)?;
    Ok(Notification {
        id: notification.id,
        thread: notification.pid,
        number: notification.data.nr.cast_unsigned(),
        arguments: notification.data.args,
    })
}

/// Whether the call is still waiting. If so, its thread id has not been reused, and data read
/// through that id is valid.
pub(crate) fn is_waiting(listener: &OwnedFd, id: u64) -> bool {
    let mut id = id;
    control(listener, libc::SECCOMP_IOCTL_NOTIF_ID_VALID, &mut id).is_ok()
}

/// Lets the kernel execute the call normally.
pub(crate) fn continue_call(listener: &OwnedFd, id: u64) -> io::Result<()> {
    let flags = libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32;
    let mut response = libc::seccomp_notif_resp { id, val: 0, error: 0, flags };
    control(listener, libc::SECCOMP_IOCTL_NOTIF_SEND, &mut response).map(drop)
}

/// Completes the call without executing it. `error` is an error number, or 0 for success.
pub(crate) fn answer(listener: &OwnedFd, id: u64, error: i32) -> io::Result<()> {
    let mut response = libc::seccomp_notif_resp { id, val: 0, error: -error, flags: 0 };
    control(listener, libc::SECCOMP_IOCTL_NOTIF_SEND, &mut response).map(drop)
}

/// Duplicates the descriptor `theirs` of another process into this process.
pub(crate) fn fetch(process: u32, theirs: RawFd) -> io::Result<OwnedFd> {
    // SAFETY: the call takes no pointers.
    let handle = unsafe { libc::syscall(libc::SYS_pidfd_open, process, 0 as c_uint) };
    // SAFETY: `pidfd_open` returns a new descriptor or a negative number.
    let handle = unsafe { adopt(handle)? };
    // SAFETY: the call takes no pointers, and `handle` stays open until this function returns.
    let copy =
        unsafe { libc::syscall(libc::SYS_pidfd_getfd, handle.as_raw_fd(), theirs, 0 as c_uint) };
    // SAFETY: `pidfd_getfd` returns a new descriptor or a negative number.
    unsafe { adopt(copy) }
}

/// Returns how many connection attempts a listening socket has dropped because its queue was full.
/// The counter wraps around.
///
/// # Errors
/// Fails on kernels older than Linux 4.12.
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

/// Opens a socket that reads and writes whole IPv4 frames on an interface in this thread's network
/// namespace. Each frame is preceded by a 10-byte `virtio_net_hdr` that describes pending offloads,
/// so the caller need not split large segments or compute checksums.
///
/// # Errors
/// Fails if this thread may not open packet sockets, or if the interface does not exist.
pub fn packets(interface: u16) -> io::Result<OwnedFd> {
    let flags = SockFlag::SOCK_CLOEXEC;
    let socket = socket(AddressFamily::Packet, SockType::Raw, flags, None)?;
    setsockopt(&socket, sockopt::RcvBuf, &FRAMES_BYTES)?;
    let is_wanted: c_int = 1;
    // SAFETY: the option value is an integer that outlives the call, and its size is passed with
    // it.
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

/// Makes the kernel send SIGKILL to a process group whenever `descriptor` has new input (see
/// fcntl(2), "Managing signals"). The signal is sent within the system call that causes the input,
/// so a group member that makes that call runs no further. The group is looked up now, so later
/// reuse of its id is harmless.
///
/// # Errors
/// Fails if the group does not exist, or if the descriptor does not support signals.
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
    // SAFETY: a `siginfo_t` consists of numbers and raw pointers, so all zeros are a valid value.
    let mut info: libc::siginfo_t = unsafe { std::mem::zeroed() };
    // SAFETY: `info` is live and exclusively ours.
    if unsafe { libc::waitid(kind, id, &raw mut info, flags) } < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: waitid sets this field of the union, or leaves it zero.
    let thread = unsafe { info.si_pid() };
    // SAFETY: as for `si_pid`.
    let status = unsafe { info.si_status() };
    let has_exited = matches!(info.si_code, libc::CLD_EXITED | libc::CLD_KILLED | libc::CLD_DUMPED);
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

/// Sends the first `length` bytes of `buffer` to the tracer, and returns the length of the reply that replaces them.
pub(crate) fn ask_tracer<const OPTION: c_int>(
    kind: u64,
    buffer: &mut [u8],
    length: usize,
) -> io::Result<usize> {
    // SAFETY: Linux rejects the tracer's option, and the tracer writes at most `buffer.len()` bytes.
    let result = unsafe { libc::prctl(OPTION, kind, buffer.as_mut_ptr(), length, buffer.len()) };
    usize::try_from(result).map_err(|_| io::Error::last_os_error())
}

/// Takes ownership of the descriptors received in a control message.
pub(crate) fn received(message: ControlMessageOwned) -> Vec<OwnedFd> {
    let ControlMessageOwned::ScmRights(descriptors) = message else { return Vec::new() };
    // SAFETY: the kernel created these descriptors for the message, which is consumed here, so they
    // have no other owner.
    let adopt = |descriptor| unsafe { OwnedFd::from_raw_fd(descriptor) };
    descriptors.into_iter().map(adopt).collect()
}

/// Takes ownership of a descriptor that a system call has just returned.
///
/// # Safety
/// `returned` must be the result of a call that returns a new descriptor, or a negative number with
/// `errno` set.
unsafe fn adopt(returned: c_long) -> io::Result<OwnedFd> {
    match RawFd::try_from(returned) {
        // SAFETY: the caller guarantees that the descriptor is new, so it has no other owner.
        Ok(descriptor @ 0..) => Ok(unsafe { OwnedFd::from_raw_fd(descriptor) }),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Sends an ioctl to a listener. `T` must be the type that linux/seccomp.h defines for `request`.
fn control<T>(listener: &OwnedFd, request: libc::Ioctl, value: &mut T) -> io::Result<c_int> {
    debug_assert_eq!(size_of::<T>(), (request as usize >> 16) & 0x3fff);
    // SAFETY: `value` is exclusively borrowed and has the size encoded in `request` (asserted
    // above), which is how much the kernel accesses. All types used here consist of integers, so
    // any bit pattern is valid.
    let result = unsafe { libc::ioctl(listener.as_raw_fd(), request, std::ptr::from_mut(value)) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) }
}
