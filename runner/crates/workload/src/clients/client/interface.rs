//! The values that pass between a client and its driver.

use whitewater_schedule::workload::CustomOperation;
use whitewater_target::{Answer, ClientError, Committed, Request, Transaction, coordination};

/// What a client sends to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Call {
    /// A request for a session or about one key.
    Single(Request),
    Transaction(Transaction),
    /// A test's own operation on a key.
    Custom(String, CustomOperation),
    Coordinate(coordination::Request),
}

impl Call {
    /// Whether it may change data. If so, its outcome is unknown without a response.
    pub fn is_write(&self) -> bool {
        match self {
            Call::Single(request) => matches!(request, Request::Write { .. }),
            Call::Coordinate(request) => request.is_write(),
            Call::Custom(_, operation) => !operation.is_read_only,
            Call::Transaction(transaction) => !transaction.is_read_only(),
        }
    }
}

/// The successful response to a [`Call`] of the same kind.
#[derive(Debug)]
pub enum Reply {
    Single(Answer),
    Committed(Committed),
    /// The value of the completion in the history.
    Custom(serde_json::Value),
    Coordinated(coordination::Response),
}

/// The event that ended a wait.
#[derive(Debug)]
pub enum Input {
    /// An [`Instruction::Wait`] has elapsed.
    Woken,
    /// The result of an [`Instruction::Send`].
    Response(Result<Reply, ClientError>),
}

/// What a client asks its driver to do next.
#[derive(Debug, PartialEq, Eq)]
pub enum Instruction {
    /// Send a request to a node, with this deadline.
    Send { node: u32, request: Call, deadline_ns: u64 },
    /// Wait until this time.
    Wait { until_ns: u64 },
    /// There is no work. The client looks for new work when it is woken.
    Idle,
}
