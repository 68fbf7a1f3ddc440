//! Redirects the connections of unmodified programs, and delays or fails their syncs.
//!
//! A process installs a seccomp filter before it executes the program under test ([`hand_over`]). The kernel then suspends
//! each `connect(2)` of that program and its descendants, and notifies the holder of the filter's *listener*. That is the
//! runner ([`supervise`]). It reads the destination, looks it up in a routing table, and either connects the same socket to
//! another address or lets the call continue.
//!
//! - **Requirements**: Linux 5.9, `PR_SET_NO_NEW_PRIVS`, and permission to read the memory of child processes. Root, user
//!   namespaces and preloaded libraries are not needed, so statically linked programs work too.
//! - **Connections**: `connect` is intercepted on IPv4 and IPv4-mapped IPv6 stream sockets, blocking or not, in all threads
//!   and descendants. Calls that could bypass the filter are refused: `io_uring_setup` and calls of another instruction set
//!   with ENOSYS, and `MSG_FASTOPEN` with EOPNOTSUPP.
//! - **Method**: the supervisor fetches the program's socket with `pidfd_getfd` and connects it. If that is denied, as in
//!   Docker's default profile, it overwrites the address in the program's memory and lets the call continue. Either way the
//!   program keeps its own socket, with its options and `epoll` registrations, and gets the real result of `connect`.
//! - **Syncs**: `fsync`, `fdatasync`, `msync` and `syncfs` can be delayed or failed ([`Syncs`]). Other calls that affect
//!   durability are reported ([`FileEffect`]). Each costs two context switches, so they are intercepted only on request.
//!
//! This is not a sandbox: a program that tries to bypass the filter can do so. The crate deals only with addresses and files,
//! and knows nothing about nodes, proxies or faults.
//!
//! Until the supervisor has received a call, a signal can interrupt it (see seccomp_unotify(2)). If the signal's handler
//! lacks `SA_RESTART`, the call fails with EINTR, even if it never does so otherwise.
//!
//! A filter cannot be removed. If a program outlives its supervisor, all intercepted calls fail with ENOSYS.

mod address;
mod file_call;
mod filter;
mod handover;
mod kernel;
mod listener;
mod stopping;
mod supervisor;
#[doc(hidden)]
pub mod traced;

pub use file_call::FileEffect;
#[doc(hidden)]
pub use file_call::has_synchronous_flag;
pub use filter::Calls;
pub use handover::{hand_over, hand_over_with, pair, receive_descriptor, send_descriptor};
pub use kernel::{WaitEvent, resume_traced, wait_event};
pub use kernel::{connections_dropped, kill_on_input, packets};
pub use stopping::is_stopped;
pub use supervisor::{Answer, Answers, Dial, Dials, Halt, Syncs, supervise};
