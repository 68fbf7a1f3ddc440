//! Decides what the [`clients`] send, and leads a run through its [`phases`]. It starts no process and opens no socket.
//!
//! This crate is a part of `whitewater`, and any release may change it.

#![doc(hidden)]

pub mod clients;
pub mod history;
pub mod phases;
