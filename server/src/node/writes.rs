//! Proposes clients' commands and operators' changes. The client then waits until [`super::apply`]
//! reaches the entry's index.

use std::sync::Arc;

use whitewater_raft::{MembershipChange, NodeId, Position, Term};

use super::reads::Query;
use super::responses::{overloaded, uncommitted};
use super::{Effects, Node};
use crate::answer::{Failure, FailureKind, Outcome};
use crate::command::Command;
use crate::kv::Effect;
use crate::machine::Reply;
use crate::transaction::Transaction;

/// A proposed command whose client is waiting for it to be applied.
#[derive(Debug)]
pub(super) struct Pending<C> {
    pub(super) term: Term,
    pub(super) client: C,
}

impl<E: Effects> Node<E> {
    pub fn write(&mut self, command: Command, client: E::Client) {
        if self.pending.len() >= self.waiting_max {
            return self.fail(client, overloaded());
        }
        let command = match self.intake.admit(command, &self.machine) {
            Ok(command) => command,
            Err(reply) => return self.reply(client, Outcome::Reply(reply), 0),
        };
        let Some((position, client)) = self.propose(command.encode(), client) else { return };
        if self.raft.acknowledges(position.index) {
            // Only a mutant gets here. Acknowledge only a success early: any other reply depends on
            // earlier entries, and would add further bugs to the mutant.
            let preview = self.machine.preview(&command, position.index);
            if matches!(preview, Reply::Effect(Effect::Written { .. })) {
                return self.reply(client, Outcome::Reply(preview), position.index);
            }
        }
        self.wait(position, client);
    }

    /// Executes a transaction. If it only reads, it is served like any other read. The reply has an
    /// effect for [`crate::transaction::Verdict::from_effect`].
    pub fn transact(&mut self, mut transaction: Transaction, client: E::Client) {
        if transaction.is_read_only() {
            return self.query(Query::Steps(transaction.steps), false, client);
        }
        if self.pending.len() >= self.waiting_max {
            return self.fail(client, overloaded());
        }
        self.machine.prepare(&mut transaction);
        if let Some((position, client)) = self.propose(transaction.encode(), client) {
            self.wait(position, client);
        }
    }

    /// Appends an entry to the log. If that is refused, answers the client and returns `None`.
    pub(super) fn propose(
        &mut self,
        payload: Arc<[u8]>,
        client: E::Client,
    ) -> Option<(Position, E::Client)> {
        let bytes = payload.len() as u64;
        let raft = &self.raft;
        let leads = raft.leader() == Some(self.id);
        if leads && !self.uncommitted.admits(bytes, |index| raft.term_at(index)) {
            self.fail(client, uncommitted());
            return None;
        }
        match self.raft.propose(payload) {
            Ok(position) => {
                self.uncommitted.proposed(position, bytes);
                Some((position, client))
            }
            Err(refused) => {
                self.refuse(client, refused);
                None
            }
        }
    }

    /// Starts a membership change. A new member's address is written to the log first, so that
    /// every later leader can reach it. The change is validated before that, because a rejected
    /// request could otherwise overwrite a healthy member's address.
    pub fn change_membership(
        &mut self,
        change: MembershipChange,
        address: Option<String>,
        client: E::Client,
    ) {
        if let Err(refused) = self.raft.membership_after(change) {
            return self.refuse(client, refused);
        }
        if let (MembershipChange::AddLearner(node), Some(address)) = (change, address) {
            let command = Command::Address { node, address };
            if let Err(refused) = self.raft.propose(command.encode()) {
                return self.refuse(client, refused);
            }
        }
        match self.raft.change_membership(change) {
            Ok(position) => self.wait(position, client),
            Err(refused) => self.refuse(client, refused),
        }
    }

    /// Starts a leadership transfer. The response only confirms that it has begun.
    pub fn transfer_leadership(&mut self, target: Option<NodeId>, client: E::Client) {
        match self.raft.transfer_leadership(target) {
            Ok(_) => self.reply(client, Outcome::Changed, 0),
            Err(refused) => self.refuse(client, refused),
        }
    }

    /// Transfers leadership to any peer. Returns false if this node is not the leader or no peer
    /// can take over.
    pub fn hand_over(&mut self) -> bool {
        self.raft.transfer_leadership(None).is_ok()
    }

    pub(super) fn wait(&mut self, position: Position, client: E::Client) {
        let displaced =
            self.pending.insert(position.index, Pending { term: position.term, client });
        if let Some(displaced) = displaced {
            // This node lost its entry at this index and now leads again. Another node may still
            // have the old entry, win an election and commit it (Figure 8), so the failure is
            // indefinite. It only becomes definite when a different entry is committed here, which
            // `apply` handles.
            let text =
                "another command replaced this one in this node's log, but it may still commit";
            self.fail(displaced.client, Failure::indefinite(FailureKind::TimedOut, text));
        }
    }
}
