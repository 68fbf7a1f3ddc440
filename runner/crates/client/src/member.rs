//! A connection to one etcd member, using the subset of the v3 gRPC API that Whitewater needs.
//!
//! It does not retry or redirect, because an etcd member forwards requests to the leader itself.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use http::Uri;
use tonic::{Code, Status};
use whitewater_proto::etcd::compare::{CompareResult, CompareTarget, TargetUnion};
use whitewater_proto::etcd::kv_client::KvClient;
use whitewater_proto::etcd::{
    Compare, KeyValue, PutRequest, RangeRequest, RequestOp, ResponseHeader, TxnRequest,
    TxnResponse, request_op, response_op,
};

use crate::node::{has_connect_error, in_time};
use crate::transaction::{Committed, ListValue, Transaction};
use crate::{Answer, Answered, Change, ClientError, Next, Request, Transport};

/// A connection to a member. Clones share it.
#[derive(Clone, Debug)]
pub struct EtcdMember<T>(KvClient<T>);

impl<T: Transport> EtcdMember<T> {
    /// Creates a client on a transport.
    pub fn new(transport: T) -> Self {
        Self::with_origin(transport, Uri::default())
    }

    /// Creates a client on a transport that needs an explicit scheme and authority.
    pub fn with_origin(transport: T, origin: Uri) -> Self {
        Self(KvClient::with_origin(transport, origin))
    }

    /// Sends a request and waits for up to `time`, or indefinitely if it is `None`. With
    /// `serializable`, a read returns the member's local value, which may be stale.
    ///
    /// # Errors
    /// Fails if there is no definite result.
    pub async fn ask(
        &mut self,
        request: Request,
        serializable: bool,
        time: Option<Duration>,
    ) -> Result<Answer, ClientError> {
        let is_change = matches!(request, Request::Write { .. });
        let result = in_time(time, is_change, self.call(request, serializable)).await?;
        result.map_err(|status| lost(&status, is_change))
    }

    /// Reads a key from the member's own state, to compare it with other members. The value also
    /// has the key's revisions. Those count all writes to the store, so they reveal a write that a
    /// member has missed or applied twice, even if it has been overwritten since.
    #[doc(hidden)]
    pub async fn describe_local(
        &mut self,
        key: String,
        time: Duration,
    ) -> Result<Answer, ClientError> {
        let request = RangeRequest { key: key.into(), limit: 0, serializable: true };
        let reply = in_time(Some(time), false, self.0.range(request)).await?;
        let reply = reply.map_err(|status| lost(&status, false))?.into_inner();
        Ok(answer(Answered::Value(reply.kvs.first().map(describe)), reply.header.as_ref()))
    }

    /// Writes a key, and also returns its previous value.
    #[doc(hidden)]
    pub async fn replace(
        &mut self,
        key: String,
        value: Bytes,
        time: Duration,
    ) -> Result<(Answer, Option<Bytes>), ClientError> {
        let request = PutRequest { key: key.into(), value, prev_kv: true };
        let reply = in_time(Some(time), true, self.0.put(request)).await?;
        let reply = reply.map_err(|status| lost(&status, true))?.into_inner();
        Ok((answer(Answered::Written, reply.header.as_ref()), reply.prev_kv.map(|it| it.value)))
    }

    /// Executes a transaction, and waits like [`Self::ask`].
    ///
    /// etcd cannot append. So the keys to append to are read first, and one `Txn` then does all
    /// reads and puts, on the condition that those keys have not changed. Otherwise it aborts.
    ///
    /// # Errors
    /// Fails unless the transaction has committed.
    pub async fn transact(
        &mut self,
        transaction: &Transaction,
        serializable: bool,
        time: Option<Duration>,
    ) -> Result<Committed, ClientError> {
        let start = tokio::time::Instant::now();
        let (suffixes, own_appends) = suffixes(transaction);
        let mut request = reads(transaction.read_keys(), serializable);
        if !suffixes.is_empty() {
            let before =
                self.txn(reads(suffixes.keys().copied(), serializable), false, time).await?;
            let before = pairs(before);
            if before.len() != suffixes.len() {
                return Err(ClientError::unreachable(false, "etcd did not answer every read"));
            }
            for ((key, suffix), held) in suffixes.iter().zip(before) {
                append_unless_changed(&mut request, key, suffix, &held.unwrap_or_default());
            }
        }
        let time = time.map(|time| time.saturating_sub(start.elapsed()));
        let reply = self.txn(request, !suffixes.is_empty(), time).await?;
        if !reply.succeeded {
            return Err(ClientError::aborted("another transaction changed a key"));
        }
        let term = answer(Answered::Written, reply.header.as_ref()).term;
        let reads = pairs(reply).into_iter().zip(own_appends).map(|(held, own)| match held {
            None if own.is_empty() => ListValue::Absent,
            held => {
                let held = held.unwrap_or_default().value;
                ListValue::from_stored(Some(&[&held, own.as_bytes()].concat()))
            }
        });
        Ok(Committed::new(reads.collect()).at(0, term))
    }

    async fn txn(
        &mut self,
        request: TxnRequest,
        is_change: bool,
        time: Option<Duration>,
    ) -> Result<TxnResponse, ClientError> {
        let result = in_time(time, is_change, self.0.txn(request)).await?;
        result.map(tonic::Response::into_inner).map_err(|status| lost(&status, is_change))
    }

    async fn call(&mut self, request: Request, serializable: bool) -> Result<Answer, Status> {
        match request {
            Request::OpenSession => Err(Status::unimplemented("etcd has no sessions")),
            Request::Get { key, .. } => {
                let key = Bytes::from(key);
                let reply =
                    self.0.range(RangeRequest { key, limit: 0, serializable }).await?.into_inner();
                let value = reply.kvs.into_iter().next().map(|pair| pair.value);
                Ok(answer(Answered::Value(value), reply.header.as_ref()))
            }
            Request::Write { key, change, .. } => {
                let key = Bytes::from(key);
                match change {
                    Change::Put(value) => {
                        let reply = self.0.put(PutRequest { key, value, prev_kv: false }).await?;
                        Ok(answer(Answered::Written, reply.into_inner().header.as_ref()))
                    }
                    Change::Cas { expected, new } => self.swap(key, expected, new).await,
                    _ => Err(Status::unimplemented("this operation is not supported for etcd")),
                }
            }
        }
    }

    /// Runs a transaction that writes `new` if the key holds `expected`, and otherwise reads the
    /// key.
    async fn swap(
        &mut self,
        key: Bytes,
        expected: Option<Bytes>,
        new: Bytes,
    ) -> Result<Answer, Status> {
        let (target, held) = match expected {
            Some(value) => (CompareTarget::Value, TargetUnion::Value(value)),
            None => (CompareTarget::Version, TargetUnion::Version(0)),
        };
        let compare = Compare {
            result: CompareResult::Equal.into(),
            target: target.into(),
            key: key.clone(),
            target_union: Some(held),
        };
        let put = PutRequest { key: key.clone(), value: new, prev_kv: false };
        let range = RangeRequest { key, limit: 0, serializable: false };
        let request = TxnRequest {
            compare: vec![compare],
            success: vec![RequestOp { request: Some(request_op::Request::RequestPut(put)) }],
            failure: vec![RequestOp { request: Some(request_op::Request::RequestRange(range)) }],
        };
        let reply = self.0.txn(request).await?.into_inner();
        if reply.succeeded {
            return Ok(answer(Answered::Written, reply.header.as_ref()));
        }
        let header = reply.header;
        // A response without the read does not show that the key is absent.
        let read = pairs(reply)
            .into_iter()
            .next()
            .ok_or_else(|| Status::unknown("the response lacks its read"))?;
        let seen = read.map(|pair| pair.value);
        Ok(answer(Answered::Mismatch(seen), header.as_ref()))
    }
}

/// The text that a transaction appends to each key, and for each read step, the text that earlier
/// steps have appended to its key. etcd allows only one put for each key in a `Txn`.
fn suffixes(transaction: &Transaction) -> (BTreeMap<&str, String>, Vec<String>) {
    let (mut suffixes, mut own_appends) = (BTreeMap::<_, String>::new(), Vec::new());
    for step in &transaction.steps {
        match step.element().map(ListValue::stored_element) {
            Some(text) => suffixes.entry(step.key()).or_default().push_str(&text),
            None => own_appends.push(suffixes.get(step.key()).cloned().unwrap_or_default()),
        }
    }
    (suffixes, own_appends)
}

/// An unconditional `Txn` that reads these keys.
fn reads<'a>(keys: impl Iterator<Item = &'a str>, serializable: bool) -> TxnRequest {
    let read = |key: &str| {
        let range = RangeRequest { key: key.to_owned().into(), limit: 0, serializable };
        RequestOp { request: Some(request_op::Request::RequestRange(range)) }
    };
    TxnRequest { success: keys.map(read).collect(), ..TxnRequest::default() }
}

/// Adds a put, and the condition that the key still is as in `held`. An absent key has revision 0.
fn append_unless_changed(request: &mut TxnRequest, key: &str, suffix: &str, held: &KeyValue) {
    let key = Bytes::from(key.to_owned());
    request.compare.push(Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Mod.into(),
        key: key.clone(),
        target_union: Some(TargetUnion::ModRevision(held.mod_revision)),
    });
    let put =
        PutRequest { key, value: [&held.value, suffix.as_bytes()].concat().into(), prev_kv: false };
    request.success.push(RequestOp { request: Some(request_op::Request::RequestPut(put)) });
}

/// The value comes last, because reports shorten long ones.
fn describe(pair: &KeyValue) -> Bytes {
    let KeyValue { create_revision, mod_revision, version, value, .. } = pair;
    let head = format!("revision {mod_revision} (version {version} since {create_revision}): ");
    [head.as_bytes(), value].concat().into()
}

/// The result of each read in a `Txn`.
fn pairs(reply: TxnResponse) -> Vec<Option<KeyValue>> {
    let pairs = reply.responses.into_iter().filter_map(|it| match it.response {
        Some(response_op::Response::ResponseRange(range)) => Some(range.kvs.into_iter().next()),
        _ => None,
    });
    pairs.collect()
}

fn answer(result: Answered, header: Option<&ResponseHeader>) -> Answer {
    Answer { result, node: 0, term: header.map(|header| header.raft_term).filter(|term| *term > 0) }
}

/// Classifies an error from etcd (see its package api/v3rpc/rpctypes) or from the transport. A
/// write definitely failed only if it was never sent, or if etcd rejected it before proposing or
/// instead of applying it.
pub(crate) fn lost(status: &Status, is_change: bool) -> ClientError {
    let reason = format!("{:?}: {}", status.code(), status.message());
    let next = match status.code() {
        Code::Unimplemented
        | Code::InvalidArgument
        | Code::PermissionDenied
        | Code::Unauthenticated => Next::GiveUp,
        Code::Unavailable if has_connect_error(status) => Next::Elsewhere,
        _ if status.message().contains("proposal dropped") => Next::Elsewhere,
        // etcd rejects this before proposing, and sends it with the code `Unknown`.
        _ if status.message().contains("too many requests") => Next::Later,
        // A write that exceeds the quota gets this error but is still applied.
        Code::ResourceExhausted => {
            return ClientError { is_indefinite: is_change, next: Next::Later, reason };
        }
        _ => return ClientError::unreachable(is_change, reason),
    };
    ClientError { is_indefinite: false, next, reason }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn appends_to_one_key_become_one_put_and_a_read_sees_only_the_earlier_ones() {
        use crate::TransactionStep::{Append, Read};
        let read = || Read { key: "a".into() };
        let append = |key: &str, element| Append { key: key.into(), element };
        let steps = vec![read(), append("a", 1), append("b", 2), read(), append("a", 3)];
        let transaction = Transaction::new(steps);
        let (suffixes, own_appends) = suffixes(&transaction);
        assert_eq!(suffixes, BTreeMap::from([("a", "1;3;".into()), ("b", "2;".into())]));
        assert_eq!(own_appends, ["", "1;"]);
    }

    #[test]
    fn replicas_of_a_key_differ_if_the_value_or_any_revision_does() {
        let pair = KeyValue { value: "7".into(), ..KeyValue::default() };
        for other in [
            KeyValue { value: "8".into(), ..pair.clone() },
            KeyValue { mod_revision: 1, ..pair.clone() },
            KeyValue { create_revision: 1, ..pair.clone() },
            KeyValue { version: 1, ..pair.clone() },
        ] {
            assert_ne!(describe(&pair), describe(&other));
        }
    }

    /// Covers the errors that etcd 3.4 to 3.6 return for a put or a transaction.
    #[test]
    fn only_what_is_sure_to_change_nothing_is_definite() {
        use Code::{
            Cancelled, DataLoss, DeadlineExceeded, InvalidArgument, PermissionDenied,
            ResourceExhausted, Unauthenticated, Unavailable, Unknown,
        };
        for (code, message, is_indefinite) in [
            (InvalidArgument, "etcdserver: key is not provided", false),
            (InvalidArgument, "etcdserver: request is too large", false),
            (InvalidArgument, "etcdserver: revision of auth store is old", false),
            (PermissionDenied, "etcdserver: permission denied", false),
            (Unauthenticated, "etcdserver: invalid auth token", false),
            (Unknown, "raft proposal dropped", false),
            (Unknown, "etcdserver: too many requests", false),
            (ResourceExhausted, "etcdserver: mvcc: database space exceeded", true),
            (Unavailable, "etcdserver: request timed out", true),
            (Unavailable, "etcdserver: request timed out, possibly due to connection lost", true),
            (Unavailable, "etcdserver: leader changed", true),
            (Unavailable, "etcdserver: server stopped", true),
            (DataLoss, "etcdserver: corrupt cluster", true),
            (Unknown, "raft: stopped", true),
            (Cancelled, "context canceled", true),
            (DeadlineExceeded, "context deadline exceeded", true),
        ] {
            let status = Status::new(code, message);
            assert_eq!(lost(&status, true).is_indefinite, is_indefinite, "{message}");
            assert!(!lost(&status, false).is_indefinite, "a read changes nothing: {message}");
        }
    }
}
