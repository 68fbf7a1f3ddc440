//! A connection to one etcd member, using the subset of the v3 gRPC API that Whitewater needs.
//!
//! It does not retry or redirect, because an etcd member forwards requests to the leader itself.

use std::time::Duration;

use bytes::Bytes;
use http::Uri;
use tonic::{Code, Status};
use whitewater_proto::etcd::compare::{CompareResult, CompareTarget, TargetUnion};
use whitewater_proto::etcd::kv_client::KvClient;
use whitewater_proto::etcd::{
    Compare, PutRequest, RangeRequest, RequestOp, ResponseHeader, TxnRequest, request_op,
    response_op,
};

use crate::node::{has_connect_error, in_time};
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
        let seen = reply.responses.into_iter().find_map(|it| match it.response {
            Some(response_op::Response::ResponseRange(range)) => {
                range.kvs.into_iter().next().map(|pair| pair.value)
            }
            _ => None,
        });
        Ok(answer(Answered::Mismatch(seen), reply.header.as_ref()))
    }
}

fn answer(result: Answered, header: Option<&ResponseHeader>) -> Answer {
    Answer { result, node: 0, term: header.map(|header| header.raft_term).filter(|term| *term > 0) }
}

/// Classifies an error from etcd (see its package api/v3rpc/rpctypes) or from the transport. A
/// write definitely failed only if it was never sent, or if etcd rejected it before proposing or
/// instead of applying it.
fn lost(status: &Status, is_change: bool) -> ClientError {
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
