//! Tests of the emulated disk through a real FUSE mount.

#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

mod ext4;
mod mounted;
mod programs;
mod sequences;
