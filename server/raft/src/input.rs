//! The core's calls and their results as values, for recording and replaying them.
//!
//! Each [`Input`] corresponds to a method of [`Raft`]. Drivers that do not record can call those
//! methods directly.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::driver::Ready;
use crate::driver::{MembershipChange, Refused};
use crate::message::{Index, Message, NodeId, Position, SnapshotMeta};
use crate::raft::Raft;

/// A call that changes the core or affects its output.
///
/// The order of the variants and their fields is part of the journal format.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Input {
    Tick,
    Step(Message),
    Propose(Arc<[u8]>),
    Acknowledges(Index),
    Read(u64),
    Persisted(u64),
    Applied(Index),
    Compacted(SnapshotMeta),
    LogTail(u64),
    Transfer(Option<NodeId>),
    ChangeMembership(MembershipChange),
    SnapshotMessage { peer: NodeId, meta: SnapshotMeta },
    SnapshotSent { peer: NodeId, delivered: bool },
    Ready,
}

/// The result of an [`Input`]. `R` is a [`Ready`] or a summary of one.
///
/// The order of the variants and their fields is part of the journal format.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Output<R = Ready> {
    /// The call returns nothing. Its effects appear in the next `Ready`.
    Nothing,
    /// The result of [`Input::Propose`]: the command's position in the log.
    Proposed(Result<Position, Refused>),
    Acknowledges(bool),
    /// The result of [`Input::Transfer`]: the transfer's target.
    Transferring(Result<NodeId, Refused>),
    /// The result of [`Input::ChangeMembership`]: the change's position in the log.
    ChangesMembership(Result<Position, Refused>),
    /// The result of [`Input::SnapshotMessage`], or `None` if the snapshot is no longer needed.
    SnapshotMessage(Option<Message>),
    Ready(R),
}

impl<R> Output<R> {
    /// Maps the `Ready` in this output to another representation.
    pub fn account<S>(&self, of: impl FnOnce(&R) -> S) -> Output<S> {
        match self {
            Output::Nothing => Output::Nothing,
            Output::Proposed(proposed) => Output::Proposed(*proposed),
            Output::Acknowledges(acknowledges) => Output::Acknowledges(*acknowledges),
            Output::Transferring(transferring) => Output::Transferring(*transferring),
            Output::ChangesMembership(changes) => Output::ChangesMembership(*changes),
            Output::SnapshotMessage(message) => Output::SnapshotMessage(message.clone()),
            Output::Ready(ready) => Output::Ready(of(ready)),
        }
    }
}

impl Raft {
    /// Executes an input. Two cores with the same initial state and inputs produce the same
    /// outputs.
    pub fn take(&mut self, input: Input) -> Output {
        match input {
            Input::Tick => self.tick(),
            Input::Step(message) => self.step(message),
            Input::Propose(command) => return Output::Proposed(self.propose(command)),
            Input::Acknowledges(index) => return Output::Acknowledges(self.acknowledges(index)),
            Input::Read(context) => self.read(context),
            Input::Persisted(number) => self.persisted(number),
            Input::Applied(index) => self.applied(index),
            Input::Compacted(meta) => self.compacted(meta),
            Input::LogTail(entries) => self.set_log_tail(entries),
            Input::Transfer(target) => {
                return Output::Transferring(self.transfer_leadership(target));
            }
            Input::ChangeMembership(change) => {
                return Output::ChangesMembership(self.change_membership(change));
            }
            Input::SnapshotMessage { peer, meta } => {
                return Output::SnapshotMessage(self.snapshot_message(peer, meta));
            }
            Input::SnapshotSent { peer, delivered } => self.snapshot_sent(peer, delivered),
            Input::Ready => return Output::Ready(self.ready()),
        }
        Output::Nothing
    }
}
