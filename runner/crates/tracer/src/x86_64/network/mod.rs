//! Emulates TCP on loopback. The kernel's TCP cannot be used, because its timers and windows follow real time.
//!
//! A program's socket is a Unix socket whose other end belongs to the tracer. The tracer keeps TCP's state for it, and
//! relays data, FINs and resets whenever a thread has stopped. Writes, polls and `close` therefore need no stop.

mod bypass;
mod end;
mod handshake;
mod options;
mod relay;
mod socket;
mod table;

pub(super) use options::Options;
pub(super) use socket::{SocketId, State};
pub(super) use table::Network;
