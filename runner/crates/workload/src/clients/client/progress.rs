//! The requests that make up one operation: a single one, or a loop of reads and CAS requests that
//! emulates an operation that the target lacks.

use bytes::Bytes;
use whitewater_schedule::workload::Action;
use whitewater_target::{Answered, Change, ClientError, Next};

use crate::clients::Method;

/// The progress of an operation: either a single request, or a loop of reads and CAS requests.
///
/// A loop is recorded as one operation, so it must take effect at most once. A CAS with an unknown
/// outcome therefore ends the loop, and only a CAS that definitely failed is followed by another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum OperationProgress {
    /// A single request: this write, or a read if `None`.
    Single(Option<Change>),
    /// The read that starts a round of the loop.
    Reading,
    /// The CAS that ends a round, with the value that was read. `None` means that the key was
    /// absent.
    Swapping(Option<Bytes>),
}

impl OperationProgress {
    pub(super) fn new(action: &Action, method: Method) -> Self {
        match method {
            Method::Native => OperationProgress::Single(match action {
                Action::Read | Action::Transaction(_) | Action::Custom(_) => None,
                Action::Change(change) => Some(change.clone()),
            }),
            Method::FirstWrite => {
                OperationProgress::Single(action.applied_to(None).map(Change::Put))
            }
            Method::ByCas => OperationProgress::Reading,
        }
    }

    /// The next write to send, or `None` for a read.
    ///
    /// # Errors
    /// Fails if the operation cannot be applied to the key's value.
    pub(super) fn change(&self, action: &Action) -> Result<Option<Change>, CasLoopError> {
        match self {
            OperationProgress::Single(change) => Ok(change.clone()),
            OperationProgress::Reading => Ok(None),
            OperationProgress::Swapping(current) => match action.applied_to(current.as_ref()) {
                Some(new) => Ok(Some(Change::Cas { expected: current.clone(), new })),
                None => Err(CasLoopError::NotApplicable),
            },
        }
    }

    pub(super) fn is_loop(&self) -> bool {
        !matches!(self, OperationProgress::Single(_))
    }

    /// The next state after a response, or `None` if the response completes the operation.
    pub(super) fn after(&self, response: &Answered) -> Option<Self> {
        match (self, response) {
            (OperationProgress::Reading, Answered::Value(current)) => {
                Some(OperationProgress::Swapping(current.clone()))
            }
            // The value in the mismatch response replaces another read.
            (OperationProgress::Swapping(_), Answered::Mismatch(current)) => {
                Some(OperationProgress::Swapping(current.clone()))
            }
            _ => None,
        }
    }
}

/// Why a CAS loop ended without performing its operation.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum CasLoopError {
    #[error("the CAS loop timed out because other clients kept changing the key")]
    TimedOut,
    #[error("the operation cannot be applied to the key's current value")]
    NotApplicable,
}

impl From<CasLoopError> for ClientError {
    /// These errors are definite, because they arise between two requests, when every CAS so far
    /// has been rejected.
    fn from(error: CasLoopError) -> Self {
        ClientError { is_indefinite: false, next: Next::GiveUp, reason: error.to_string() }
    }
}
