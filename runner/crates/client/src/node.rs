//! A connection to one node of the bundled server.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use http::Uri;
use http_body::Body;
use tokio::time::timeout;
use tonic::body::Body as RequestBody;
use tonic::client::GrpcService;
use tonic::{Code, Response, Status};
use whitewater_proto::admin::admin_client::AdminClient;
use whitewater_proto::admin::change_membership_request::Change as MemberChange;
use whitewater_proto::admin::{
    ChangeMembershipRequest, ChangeReply, StatusReply, StatusRequest, TransferLeadershipRequest,
};
use whitewater_proto::kv::coordination_client::CoordinationClient;
use whitewater_proto::kv::kv_client::KvClient;
use whitewater_proto::kv::transactions_client::TransactionsClient;
use whitewater_proto::kv::{
    self, get_reply, open_session_reply, transact_reply, write_reply, write_request,
};

use crate::request::{
    ANSWER_GRACE, AdminRequest, Answer, Answered, Change, ClientError, Next, Request,
};
use crate::transaction::{Committed, ListValue, Transaction, TransactionStep};
use crate::{Members, NodeStatus, Peer};

/// The largest response. A value has at most 4 MiB, and the rest is headroom.
const REPLY_BYTES_MAX: usize = 16 << 20;

type AnyError = Box<dyn std::error::Error + Send + Sync>;

/// A gRPC transport, such as tonic's channel.
pub trait Transport:
    GrpcService<
        RequestBody,
        Error: Into<AnyError>,
        ResponseBody: Body<Data = Bytes, Error: Into<AnyError> + Send> + Send + 'static,
    > + Clone
{
}

impl<T> Transport for T where
    T: GrpcService<
            RequestBody,
            Error: Into<AnyError>,
            ResponseBody: Body<Data = Bytes, Error: Into<AnyError> + Send> + Send + 'static,
        > + Clone
{
}

/// A connection to a node. Clones share it.
#[derive(Clone, Debug)]
pub struct Node<T> {
    pub(crate) kv: KvClient<T>,
    transactions: TransactionsClient<T>,
    pub(crate) coordination: CoordinationClient<T>,
    admin: AdminClient<T>,
}

impl<T: Transport> Node<T> {
    /// Creates a client on a transport.
    pub fn new(transport: T) -> Self {
        Self::with_origin(transport, Uri::default())
    }

    /// Creates a client on a transport that needs an explicit scheme and authority.
    pub fn with_origin(transport: T, origin: Uri) -> Self {
        let kv = KvClient::with_origin(transport.clone(), origin.clone());
        let transactions = TransactionsClient::with_origin(transport.clone(), origin.clone());
        Self {
            transactions: transactions.max_decoding_message_size(REPLY_BYTES_MAX),
            kv: kv.max_decoding_message_size(REPLY_BYTES_MAX),
            coordination: CoordinationClient::with_origin(transport.clone(), origin.clone())
                .max_decoding_message_size(REPLY_BYTES_MAX),
            admin: AdminClient::with_origin(transport, origin),
        }
    }

    /// Sends a request and waits for `time` plus [`ANSWER_GRACE`], or indefinitely if it is `None`.
    ///
    /// # Errors
    /// Fails if there is no definite result.
    pub async fn ask(
        &mut self,
        request: Request,
        time: Option<Duration>,
    ) -> Result<Answer, ClientError> {
        let is_change = matches!(request, Request::Write { .. });
        let deadline_ms = time.map_or(0, millis);
        let time_limit = time.map(|time| time + ANSWER_GRACE);
        let failed = match request {
            Request::OpenSession => {
                let call = self.kv.open_session(kv::OpenSessionRequest {});
                match within(time_limit, false, call).await?.outcome {
                    Some(open_session_reply::Outcome::SessionId(id)) => {
                        return Ok(answer(Answered::Opened(id), None));
                    }
                    Some(open_session_reply::Outcome::Failure(failure)) => Some(failure),
                    None => None,
                }
            }
            Request::Get { key, leader_only } => {
                let call = self.kv.get(kv::GetRequest { key, deadline_ms, leader_only });
                let reply = within(time_limit, false, call).await?;
                match reply.outcome {
                    Some(get_reply::Outcome::Value(value)) => {
                        return Ok(answer(Answered::Value(value.data), reply.origin));
                    }
                    Some(get_reply::Outcome::Failure(failure)) => Some(failure),
                    None => None,
                }
            }
            Request::Write { key, change, command: (session_id, sequence) } => {
                let operation = Some(operation(change)?);
                let request =
                    kv::WriteRequest { key, session_id, sequence, deadline_ms, operation };
                let reply = within(time_limit, true, self.kv.write(request)).await?;
                match reply.outcome {
                    Some(write_reply::Outcome::Written(_)) => {
                        return Ok(answer(Answered::Written, reply.origin));
                    }
                    Some(write_reply::Outcome::Mismatch(mismatch)) => {
                        let seen = mismatch.seen.and_then(|seen| seen.data);
                        return Ok(answer(Answered::Mismatch(seen), reply.origin));
                    }
                    Some(write_reply::Outcome::Failure(failure)) => Some(failure),
                    None => None,
                }
            }
        };
        Err(failed.map_or_else(|| empty(is_change), |failure| client_error(failure, is_change)))
    }

    /// Sends a transaction, and waits like [`Self::ask`].
    ///
    /// # Errors
    /// Fails unless the node confirms that the transaction has committed.
    pub async fn transact(
        &mut self,
        transaction: &Transaction,
        time: Option<Duration>,
    ) -> Result<Committed, ClientError> {
        let is_change = !transaction.is_read_only();
        let step = |step: &TransactionStep| kv::Step {
            key: step.key().to_owned(),
            suffix: step.element().map(|element| ListValue::stored_element(element).into()),
        };
        let steps = transaction.steps.iter().map(step).collect();
        let ((session_id, sequence), deadline_ms) = (transaction.command, time.map_or(0, millis));
        let request = kv::TransactRequest { steps, session_id, sequence, deadline_ms };
        let time_limit = time.map(|time| time + ANSWER_GRACE);
        let reply = within(time_limit, is_change, self.transactions.transact(request)).await?;
        match reply.outcome {
            Some(transact_reply::Outcome::Committed(kv::Committed { reads })) => {
                let reads = reads.iter().map(|it| ListValue::from_stored(it.data.as_deref()));
                let Answer { node, term, .. } = answer(Answered::Written, reply.origin);
                Ok(Committed::new(reads.collect()).at(node, term))
            }
            Some(transact_reply::Outcome::Aborted(_)) => Err(ClientError::aborted("a conflict")),
            Some(transact_reply::Outcome::Failure(failure)) => {
                Err(client_error(failure, is_change))
            }
            None => Err(empty(is_change)),
        }
    }

    /// Sends a leadership or membership request. `address` is the address of a node being added,
    /// and may be empty if all nodes already know it.
    ///
    /// # Errors
    /// Fails unless the node confirms the change.
    pub async fn send_admin(
        &mut self,
        request: AdminRequest,
        address: &str,
        time: Option<Duration>,
    ) -> Result<(), ClientError> {
        let (change, node) = match request {
            AdminRequest::Transfer(target) => {
                let target = target.unwrap_or(0).into();
                let call = self.admin.transfer_leadership(TransferLeadershipRequest { target });
                return done(within(time, true, call).await?);
            }
            AdminRequest::AddLearner(node) => (MemberChange::AddLearner, node),
            AdminRequest::Promote(node) => (MemberChange::Promote, node),
            AdminRequest::Remove(node) => (MemberChange::Remove, node),
        };
        let (change, node_id, address) = (change.into(), node.into(), address.to_owned());
        let request = ChangeMembershipRequest { change, node_id, address };
        done(within(time, true, self.admin.change_membership(request)).await?)
    }

    /// Returns the node's local status.
    ///
    /// # Errors
    /// Fails if the node does not respond.
    pub async fn status(&mut self, time: Option<Duration>) -> Result<NodeStatus, ClientError> {
        within(time, false, self.admin.status(StatusRequest {})).await.map(status)
    }
}

pub(crate) async fn within<T>(
    time: Option<Duration>,
    is_change: bool,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, ClientError> {
    let result = in_time(time, is_change, call).await?;
    result.map(Response::into_inner).map_err(|status| lost(&status, is_change))
}

/// Awaits a call with an optional timeout.
pub(crate) async fn in_time<T>(
    time: Option<Duration>,
    is_change: bool,
    call: impl Future<Output = T>,
) -> Result<T, ClientError> {
    match time {
        None => Ok(call.await),
        Some(time) => timeout(time, call).await.map_err(|_| ClientError::silence(is_change, time)),
    }
}

pub(crate) fn millis(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX).max(1)
}

fn operation(change: Change) -> Result<write_request::Operation, ClientError> {
    use write_request::Operation;
    Ok(match change {
        Change::Put(value) => Operation::Put(kv::Put { value }),
        Change::Delete => Operation::Delete(kv::Delete {}),
        Change::Cas { expected, new } => Operation::Cas(kv::Cas { expected, new: Some(new) }),
        Change::Append(suffix) => Operation::Append(kv::Append { suffix }),
        _ => {
            let reason = "the server does not support this operation".into();
            return Err(ClientError { is_indefinite: false, next: Next::GiveUp, reason });
        }
    })
}

fn answer(result: Answered, origin: Option<kv::Origin>) -> Answer {
    let origin = origin.unwrap_or_default();
    let term = (origin.term > 0).then_some(origin.term);
    Answer { result, node: number(origin.node_id).unwrap_or(0), term }
}

/// Classifies a transport error. A write definitely failed only if no connection was made.
fn lost(status: &Status, is_change: bool) -> ClientError {
    let was_never_sent = status.code() == Code::Unavailable && has_connect_error(status);
    let reason = match std::error::Error::source(status) {
        Some(source) => format!("{}: {source}", status.message()),
        None => format!("{}: {}", status.code(), status.message()),
    };
    let next = match status.code() {
        Code::InvalidArgument | Code::Unimplemented => Next::GiveUp,
        _ => Next::Elsewhere,
    };
    ClientError { is_indefinite: is_change && !was_never_sent, next, reason }
}

pub(crate) fn has_connect_error(status: &Status) -> bool {
    let first = std::error::Error::source(status);
    let mut causes = std::iter::successors(first, |error| error.source());
    causes.any(|error| {
        // The connector's error types are private, so they can only be recognized by their text.
        let text = error.to_string();
        text.contains("tcp connect error") || text.contains("error trying to connect")
    })
}

pub(crate) fn client_error(failure: kv::Failure, is_change: bool) -> ClientError {
    use kv::failure::Kind;
    let (kind, leader) = (failure.kind(), failure.leader.unwrap_or_default());
    let next = match (kind, number(leader.node_id)) {
        (Kind::NotLeader, Some(node)) => Next::Leader { node, address: leader.address },
        (Kind::TimedOut | Kind::Stopping, _) => Next::Elsewhere,
        (Kind::UnknownSession | Kind::StaleSequence, _) => Next::NewSession,
        (Kind::Invalid, _) => Next::GiveUp,
        // There is no leader, the server is overloaded, or a newer server sent an unknown kind.
        _ => Next::Later,
    };
    let name = kind.as_str_name().to_lowercase().replace('_', " ");
    let reason =
        if failure.message.is_empty() { name } else { format!("{name}: {}", failure.message) };
    ClientError { is_indefinite: is_change && failure.indefinite, next, reason }
}

pub(crate) fn empty(is_change: bool) -> ClientError {
    let reason = "the response has neither a result nor an error".into();
    ClientError { is_indefinite: is_change, next: Next::Later, reason }
}

fn done(reply: ChangeReply) -> Result<(), ClientError> {
    let ChangeReply { done, indefinite, message, leader_id } = reply;
    let next = match number(leader_id) {
        Some(node) => Next::Leader { node, address: String::new() },
        None if crate::legacy::is_temporary_refusal(&message) => Next::Later,
        None => Next::GiveUp,
    };
    if done {
        Ok(())
    } else {
        Err(ClientError { is_indefinite: indefinite, next, reason: message })
    }
}

fn status(reply: StatusReply) -> NodeStatus {
    let peer = |peer: whitewater_proto::admin::Peer| Peer {
        node_id: peer.node_id,
        match_index: peer.match_index,
        next_index: peer.next_index,
        active: peer.active,
        mode: peer.mode,
    };
    let numbers = |ids: &[u64]| ids.iter().filter_map(|id| number(*id)).collect();
    NodeStatus {
        node: number(reply.node_id).unwrap_or(0),
        cluster_id: reply.cluster_id,
        role: reply.role.replace('-', "_"),
        term: reply.term,
        voted_for: reply.voted_for,
        leader: number(reply.leader_id),
        leader_address: reply.leader_address,
        commit: reply.commit,
        applied: reply.applied,
        last_index: reply.last_index,
        last_term: reply.last_term,
        snapshot_index: reply.snapshot_index,
        state_hash: Some(format!("{:016x}", reply.state_hash)),
        chain: Some(format!("{:016x}", reply.chain)),
        mutant: reply.mutant,
        boot: reply.boot,
        version: reply.version,
        peers: reply.peers.into_iter().map(peer).collect(),
        members: Members {
            voters: numbers(&reply.voters),
            outgoing: numbers(&reply.voters_outgoing),
            learners: numbers(&reply.learners),
            index: reply.membership_index,
        },
        groups: BTreeMap::new(),
        transfer: number(reply.transfer_target),
    }
}

/// Converts a node id from the wire, where 0 means none.
fn number(id: u64) -> Option<u32> {
    u32::try_from(id).ok().filter(|node| *node > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failure(kind: kv::failure::Kind, indefinite: bool, leader: u64) -> kv::Failure {
        let leader = (leader > 0).then(|| kv::Leader { node_id: leader, ..Default::default() });
        kv::Failure { kind: kind.into(), indefinite, message: String::new(), leader }
    }

    #[test]
    fn a_redirect_names_the_leader_and_a_change_that_may_commit_is_indefinite() {
        let redirect = client_error(failure(kv::failure::Kind::NotLeader, false, 3), true);
        assert_eq!(redirect.next, Next::Leader { node: 3, address: String::new() });
        assert!(!redirect.is_indefinite);
        let timed_out = client_error(failure(kv::failure::Kind::TimedOut, true, 0), true);
        assert!(timed_out.is_indefinite);
        assert_eq!(timed_out.reason, "timed out");
        assert!(!client_error(failure(kv::failure::Kind::TimedOut, true, 0), false).is_indefinite);
    }

    #[test]
    fn what_the_transport_loses_is_definite_for_reads_alone() {
        let status = Status::unavailable("connection reset");
        assert!(lost(&status, true).is_indefinite);
        assert!(!lost(&status, false).is_indefinite);
        assert_eq!(lost(&Status::unimplemented("no such call"), true).next, Next::GiveUp);
    }
}
