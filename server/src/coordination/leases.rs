//! Locks with a time to live. A lease is the value of its key, so snapshots, hashes and watches include it.
//!
//! No time is replicated. Each node measures how long ago it learned of the latest renewal, which was after the client
//! sent it. A leader that finds the time to live exceeded says so in its next entry for that lock.

use serde::{Deserialize, Serialize};
use whitewater_raft::Index;

use super::{CoordinationRules, LeaseAction, LeaseRequest, Response};
use crate::command::Operation;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Lease {
    pub(crate) holder: String,
    token: u64,
    pub(crate) ttl_ms: u32,
    /// The index of the grant or of the latest renewal.
    pub(crate) renewed: Index,
}

impl Lease {
    pub(crate) fn parse(value: &[u8]) -> Option<Self> {
        serde_json::from_slice(value).ok()
    }

    fn store(&self) -> Option<Operation> {
        Some(Operation::Put(serde_json::to_vec(self).expect("a lease has no maps").into()))
    }
}

/// The response to the request at `index`, and the change of its key, which now has `value`.
pub(crate) fn decide(
    request: &LeaseRequest,
    expired: Option<Index>,
    value: Option<&[u8]>,
    index: Index,
    rules: &dyn CoordinationRules,
) -> (Response, Option<Operation>) {
    let mut held = value.and_then(Lease::parse);
    let ended = held.take_if(|it| Some(it.renewed) == expired);
    match (request.action, held.filter(|it| it.holder == request.holder)) {
        (LeaseAction::Acquire, _) if value.is_none() || ended.is_some() => {
            let token = rules.token(index, ended.map(|it| it.token));
            let lease = Lease {
                holder: request.holder.clone(),
                token,
                ttl_ms: request.ttl_ms,
                renewed: index,
            };
            (Response::Granted { token }, lease.store())
        }
        (LeaseAction::Renew, Some(own)) => {
            (Response::Done, Lease { renewed: index, ..own }.store())
        }
        (LeaseAction::Release, Some(_)) => (Response::Done, Some(Operation::Delete)),
        _ => (Response::Refused, ended.map(|_| Operation::Delete)),
    }
}
