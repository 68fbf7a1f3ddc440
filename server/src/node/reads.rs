//! Serves reads from the state machine, once the core has confirmed that it is up to date.

use whitewater_raft::{Input, ReadOutcome, Refused};

use super::responses::overloaded;
use super::{Effects, Node};
use crate::answer::Outcome;
use crate::machine::Reply;
use crate::transaction::Step;

#[derive(Debug)]
pub(super) struct PendingRead<C> {
    query: Query,
    pub(super) client: C,
}

#[derive(Debug)]
pub(super) enum Query {
    Key(String),
    /// The steps of a read-only transaction.
    Steps(Vec<Step>),
}

impl<E: Effects> Node<E> {
    pub fn read(&mut self, key: String, leader_only: bool, client: E::Client) {
        self.query(Query::Key(key), leader_only, client);
    }

    pub(super) fn query(&mut self, query: Query, leader_only: bool, client: E::Client) {
        if self.reads.len() >= self.waiting_max {
            return self.fail(client, overloaded());
        }
        let leader = self.raft.leader();
        if leader_only && leader != Some(self.id) {
            return self.refuse(client, Refused::NotLeader(leader));
        }
        // Even a leader cannot answer at once, because it may have been deposed (Raft thesis,
        // section 6.4).
        self.next_read += 1;
        self.reads.insert(self.next_read, PendingRead { query, client });
        self.raft.take(Input::Read(self.next_read));
    }

    pub(super) fn answer_reads(&mut self, outcomes: Vec<ReadOutcome>) {
        for outcome in outcomes {
            let Some(read) = self.reads.remove(&outcome.context) else { continue };
            match outcome.index {
                // The core releases a read only once the entries up to its index are applied, so
                // the state includes every write that was acknowledged before the read began.
                Some(index) => {
                    let outcome = match &read.query {
                        Query::Key(key) => Outcome::Value(self.machine.get(key).cloned()),
                        Query::Steps(steps) => {
                            Outcome::Reply(Reply::Effect(self.machine.read(steps)))
                        }
                    };
                    self.reply(read.client, outcome, index.max(self.machine.applied()));
                }
                // No leader confirmed the read, so the local state may be stale.
                None => self.refuse(read.client, Refused::NotLeader(self.raft.leader())),
            }
        }
    }
}
