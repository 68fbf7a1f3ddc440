//! The errors of a test, and the errors that its clients return.

use std::fmt;

use whitewater_engine::error::format_error;
use whitewater_engine::run::deterministic::Stopped;
use whitewater_processes::SetupError;
use whitewater_target::Next;

/// The reason why a test has no [`Outcome`](crate::Outcome).
///
/// A server that misbehaves or does not start is not an error. It gives an outcome with a report.
///
/// ```
/// use whitewater::{ChaosTest, Error, Server};
///
/// let error = ChaosTest::new(Server::from_file("missing.toml")).run().unwrap_err();
/// assert!(matches!(error, Error::Config(_)));
/// ```
#[derive(Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The test or its target file is invalid. The message says what to change.
    #[error("{0}")]
    Config(String),
    /// This machine cannot execute the run, for example because its disk is full.
    #[error("{0}")]
    Environment(String),
    /// A client, generator or fault of the test panicked. The run was stopped.
    #[error("the test's own code panicked: {0}")]
    Panicked(String),
    /// A bug in Whitewater.
    #[error("{0}; this is a bug in whitewater")]
    Internal(String),
}

/// Prints the message, because that is what `unwrap` and `?` show in a test.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Error {
    pub(super) fn from_setup(error: SetupError) -> Self {
        Self::from_engine(&error.into())
    }

    pub(super) fn from_engine(error: &anyhow::Error) -> Self {
        let message = format_error(error);
        match error.chain().find_map(|cause| cause.downcast_ref()) {
            Some(SetupError::Usage(_)) => Self::Config(message),
            Some(SetupError::Environment(_)) => Self::Environment(message),
            None if error.is::<Stopped>() => Self::Config(message),
            None if error.chain().any(|it| it.is::<std::io::Error>()) => Self::Environment(message),
            None => Self::Internal(message),
        }
    }
}

/// A request that did not succeed, and whether it can still take effect.
///
/// The `?` operator turns any error into an *unknown* outcome, which is always safe: the checker
/// accepts that the operation took effect at any later time, or never. Use [`ClientError::failed`]
/// or [`ClientError::not_leader`] only if the operation certainly had no effect. If it did have
/// one, the run reports a violation.
///
/// A read-only operation has no effect, and neither has one whose connection failed. Any error of
/// theirs is recorded as a failure.
///
/// ```
/// use whitewater::ClientError;
///
/// fn interpret(response: &str) -> Result<u64, ClientError> {
///     match response {
///         "BUSY" => Err(ClientError::failed("the server is overloaded")),
///         "FOLLOWER" => Err(ClientError::not_leader(None)),
///         number => Ok(number.parse()?),
///     }
/// }
///
/// assert!(!interpret("BUSY").unwrap_err().is_unknown());
/// assert!(interpret("garbage").unwrap_err().is_unknown());
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientError(pub(super) whitewater_target::ClientError);

impl ClientError {
    /// The operation may or may not have taken effect. The client is dropped, and a new one
    /// connects for the next operation.
    pub fn unknown(reason: impl fmt::Display) -> Self {
        Self(whitewater_target::ClientError::unreachable(true, reason.to_string()))
    }

    /// The operation had no effect and never will, for example because it was rejected or its
    /// transaction was aborted. It may be tried again, with a new client.
    pub fn failed(reason: impl fmt::Display) -> Self {
        Self::definite(Next::Later, reason.to_string())
    }

    /// The node refused the operation because it is not the leader. It is sent to the node with
    /// the id `leader` instead, or to the next node if that is `None`.
    pub fn not_leader(leader: Option<u32>) -> Self {
        let at = |node| Next::Leader { node, address: String::new() };
        Self::definite(leader.map_or(Next::NotLeading, at), "not the leader".into())
    }

    /// Whether the operation may have taken effect.
    pub fn is_unknown(&self) -> bool {
        self.0.is_indefinite
    }

    pub(super) fn definite(next: Next, reason: String) -> Self {
        Self(whitewater_target::ClientError { is_indefinite: false, next, reason })
    }
}

impl fmt::Display for ClientError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

// `ClientError` does not implement `std::error::Error`, which would conflict with this.
impl<E: Into<Box<dyn std::error::Error>>> From<E> for ClientError {
    fn from(error: E) -> Self {
        let error = error.into();
        let causes = std::iter::successors(Some(&*error), |error| error.source());
        Self::unknown(causes.map(ToString::to_string).collect::<Vec<_>>().join(": "))
    }
}
