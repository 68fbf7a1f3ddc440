//! Responds to clients, and converts refusals into failures.
//!
//! A definite failure guarantees that the command never takes effect. Clients rely on that, so it is
//! used only if the command did not enter the log, was applied without effect, or lost its index to
//! a committed entry.

use whitewater_raft::{Index, Refused};

use super::{Effects, Node};
use crate::answer::{Answer, Failure, FailureKind, Outcome};
use crate::kv::{Effect, VALUE_BYTES_MAX};
use crate::machine::Reply;

impl<E: Effects> Node<E> {
    pub(super) fn reply(&mut self, client: E::Client, outcome: Outcome, index: Index) {
        let outcome = match outcome {
            Outcome::Reply(Reply::UnknownSession) => {
                let text = "the session is unknown or has expired: open a new one";
                Outcome::Failure(Failure::definite(FailureKind::UnknownSession, text))
            }
            Outcome::Reply(Reply::StaleSequence) => {
                let text = "the session has already used a higher sequence number";
                Outcome::Failure(Failure::definite(FailureKind::StaleSequence, text))
            }
            Outcome::Reply(Reply::Effect(Effect::TooLong { bytes })) => {
                let text = format!(
                    "the value, or the total that a transaction reads, would be {bytes} bytes long, \
                     but the limit is {VALUE_BYTES_MAX} (4 MiB): nothing was changed; put a \
                     shorter value first, or use another key"
                );
                Outcome::Failure(Failure::definite(FailureKind::Invalid, text))
            }
            Outcome::Reply(Reply::Unreadable(text)) => {
                Outcome::Failure(Failure::definite(FailureKind::Invalid, text))
            }
            other => other,
        };
        let term = self.term;
        self.effects.answer(client, Answer { outcome, term, index });
    }

    /// Answers a request that the core refused. It has not entered the log, so the failure is
    /// definite.
    pub(super) fn refuse(&mut self, client: E::Client, refused: Refused) {
        let failure = match refused {
            Refused::NotLeader(Some(leader)) if leader == self.id => {
                Failure::definite(FailureKind::NoLeader, "leadership is changing: try again")
            }
            Refused::NotLeader(Some(leader)) => {
                let text = format!("node {leader} leads");
                let failure = Failure::definite(FailureKind::NotLeader, text);
                Failure { leader: Some(leader), ..failure }
            }
            Refused::NotLeader(None) => {
                Failure::definite(FailureKind::NoLeader, "no leader is known: try again")
            }
            Refused::Transferring => Failure::definite(
                FailureKind::NoLeader,
                "a leadership transfer is in progress: try again",
            ),
            Refused::Behind => Failure::definite(
                FailureKind::NoLeader,
                "the learner is behind or not responding: try again",
            ),
            Refused::Membership => Failure::definite(
                FailureKind::Invalid,
                "another membership change is in progress, or this one would change nothing",
            ),
        };
        self.fail(client, failure);
    }

    pub(super) fn fail(&mut self, client: E::Client, failure: Failure) {
        self.reply(client, Outcome::Failure(failure), 0);
    }
}

pub(super) fn lost_leadership() -> Failure {
    let text = "another leader's entry was committed in place of this command";
    Failure::definite(FailureKind::LostLeadership, text)
}

pub(super) fn uncommitted() -> Failure {
    let text = "too many bytes of commands are waiting for a quorum in this leader's log: try again \
         later";
    Failure::definite(FailureKind::Overloaded, text)
}

pub(super) fn overloaded() -> Failure {
    Failure::definite(FailureKind::Overloaded, "too many requests are waiting on this node")
}
