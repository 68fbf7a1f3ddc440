//! The facts that released types can only carry in their messages, because they cannot get new
//! fields. No other code of this crate reads a message of Whitewater's.

use crate::{ClientError, Next};

const HELD_BACK: &str = "not sent, as an earlier request is open";

impl ClientError {
    /// The request was not sent because the client is still waiting for an earlier response. This
    /// is not the node's fault.
    pub fn held_back(reason: &str) -> Self {
        Self { is_indefinite: false, next: Next::Later, reason: format!("{HELD_BACK}: {reason}") }
    }
}

/// Whether a message is that of [`ClientError::held_back`].
pub(crate) fn is_held_back(reason: &str) -> bool {
    reason.starts_with(HELD_BACK)
}

/// Whether the bundled server may accept an admin request later that it has refused with this
/// message. The protocol's `ChangeReply` has no field for that.
#[cfg(feature = "grpc")]
pub(crate) fn is_temporary_refusal(message: &str) -> bool {
    message.contains("try again")
}
