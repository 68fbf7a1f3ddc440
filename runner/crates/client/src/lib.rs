//! Clients for the bundled server and etcd. The generated protocol types do not leave this crate.
//!
//! A [`Node`] is one connection to one node. A call returns an [`Answer`] or a [`ClientError`], which
//! says whether the request may have taken effect and what to try next. Retries and redirects are
//! up to the caller. [`ClusterClient`] implements them for interactive use, and the runner's clients have
//! their own state machine that records every attempt.

#[cfg(feature = "grpc")]
mod caller;
mod compat;
#[doc(hidden)]
pub mod coordination;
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
#[doc(hidden)]
pub use compat::*;
#[cfg(feature = "grpc")]
pub use member::EtcdMember;
#[cfg(feature = "grpc")]
pub use node::{Node, Transport};
pub use request::{
    ANSWER_GRACE, AdminRequest, Answer, Answered, Change, ClientError, Next, Request,
};
pub use status::{GroupStatus, Members, NodeStatus, Peer};
pub use transaction::{Committed, ListValue, Transaction, TransactionStep};
