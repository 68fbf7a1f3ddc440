//! Clients for the bundled server and etcd. The generated protocol types do not leave this crate.
//!
//! A [`Node`] is one connection to one node. A call returns an [`Answer`] or a [`ClientError`], which
//! says whether the request may have taken effect and what to try next. Retries and redirects are
//! up to the caller. [`ClusterClient`] implements them for interactive use, and the runner's clients have
//! their own state machine that records every attempt.

#[cfg(feature = "grpc")]
mod caller;
mod legacy;
#[cfg(feature = "grpc")]
mod member;
#[cfg(feature = "grpc")]
mod node;
mod request;
mod status;
mod transaction;

#[cfg(feature = "grpc")]
pub use caller::{CallError, ClusterClient, Connect, Written};
#[cfg(feature = "grpc")]
pub use member::EtcdMember;
#[cfg(feature = "grpc")]
pub use node::{Node, Transport};
pub use request::{
    ANSWER_GRACE, AdminRequest, Answer, Answered, Change, ClientError, Next, Request,
};
pub use status::{GroupStatus, Members, NodeStatus, Peer};
pub use transaction::{Committed, ListValue, Transaction, TransactionStep};

/// The former name of [`ClientError`].
#[deprecated(note = "renamed to `ClientError`")]
pub type Setback = ClientError;

/// The former name of [`AdminRequest`].
#[deprecated(note = "renamed to `AdminRequest`")]
pub use self::AdminRequest as Wish;

/// The former name of [`ClusterClient`].
#[cfg(feature = "grpc")]
#[deprecated(note = "renamed to `ClusterClient`")]
pub type Caller = ClusterClient;
