//! The interface through which a node performs all its I/O.

use std::collections::BTreeMap;

use bytes::Bytes;
use whitewater_raft::event::{Record, Traced};
use whitewater_raft::{Index, Message, NodeId, Persist, SnapshotMeta};

use crate::answer::Answer;

/// The I/O of a node. The server implements it with sockets and a disk, and the simulator with
/// virtual ones.
pub trait Effects {
    /// A handle for responding to one waiting client.
    type Client;

    /// CLOCK_MONOTONIC, or the simulator's clock.
    fn now_ns(&self) -> u64;
    /// The wall clock in milliseconds since the Unix epoch or the start of the simulation. It may
    /// jump.
    fn wall_ms(&self) -> u64;
    /// Writes trace records. They must be written before any later effect.
    fn trace(&mut self, records: &[Record]);
    /// Whether there is a trace. A record is not made otherwise, because its time costs a system call.
    fn has_trace(&self) -> bool {
        true
    }
    /// Writes an event to the human-readable log.
    fn log(&mut self, event: &Traced);
    /// Sends a request or reply to a peer. May be lost.
    fn send(&mut self, message: Message);
    /// Starts a persist, with the data of its snapshot if it has one. Call [`Node::persisted`](super::Node::persisted) when
    /// it is durable.
    fn persist(&mut self, persist: Persist, snapshot: Option<Bytes>);
    /// Starts writing a local snapshot. Call [`Node::snapshot_saved`](super::Node::snapshot_saved) when it is durable.
    fn save_snapshot(&mut self, meta: SnapshotMeta, data: Bytes);
    /// Allows the log to be dropped up to `index`.
    fn compact(&mut self, index: Index);
    /// Starts sending a snapshot message and its data to a peer. Call [`Node::snapshot_sent`](super::Node::snapshot_sent) with
    /// the result.
    fn send_snapshot(&mut self, message: Message, data: Bytes);
    /// Updates the members' addresses.
    fn learn_addresses(&mut self, addresses: &BTreeMap<NodeId, String>);
    fn answer(&mut self, client: Self::Client, answer: Answer);
    fn waits(&self, client: &Self::Client) -> bool;
}
