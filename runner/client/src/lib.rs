//! Clients for the bundled server and etcd. The generated protocol types do not leave this crate.
//!
//! A [`Node`] is one connection to one node. A call returns an [`Answer`] or a [`Setback`], which
//! says whether the request may have taken effect and what to try next. Retries and redirects are
//! up to the caller. [`Caller`] implements them for interactive use, and the runner's clients have
//! their own state machine that records every attempt.

mod caller;
mod member;
mod node;
mod status;

pub use caller::{CallError, Caller, Connect, Written};
pub use member::EtcdMember;
pub use node::{ANSWER_GRACE, Node, Transport};
pub use node::{Answer, Answered, Change, Next, Request, Setback, Wish};
pub use status::{GroupStatus, Members, NodeStatus, Peer};
