//! Opens a client's session, which lets the server apply a resent write only once.

use whitewater_checker::internal::MILLISECOND;
use whitewater_target::{Answer, Answered, ClientError, Next, Request};

use super::{
    ATTEMPT_MIN_NS, Call, Client, ClientContext, ClientState, Instruction, NO_SESSION, Reply,
};
use crate::clients::Task;

/// The timeout for opening a session, and the delay before trying again after a failure.
const SESSION_TIMEOUT_NS: u64 = 400 * MILLISECOND;
/// The attempts at opening a session: the first, one after a redirect, and one after a leader
/// change.
const SESSION_ATTEMPTS: u32 = 3;

/// A request for a session that is in progress.
#[derive(Debug)]
pub(super) struct SessionRequest {
    node: u32,
    deadline_ns: u64,
    attempts: u32,
    /// The final operation that needs the session, or `None` for the load.
    task: Option<Task>,
}

impl Client {
    /// Starts a final write, or else the next operation of the load. Opens a session first if
    /// necessary.
    pub(super) fn start_with_session(
        &mut self,
        context: &mut ClientContext<'_>,
        task: Option<Task>,
    ) -> Instruction {
        if self.is_sessionless {
            self.session = Some((NO_SESSION, 0));
        }
        if self.session.is_some() {
            return self.start_after_session(context, task);
        }
        // The load continues with reads after a failure, because a cluster that cannot open a
        // session may still serve stale values. A final write has nothing to do instead.
        let has_just_failed = self
            .session_failed_ns
            .is_some_and(|failed_ns| context.now_ns < failed_ns + SESSION_TIMEOUT_NS);
        if has_just_failed && task.is_none() {
            return self.start_after_session(context, task);
        }
        let deadline_ns = context.now_ns + SESSION_TIMEOUT_NS;
        self.request_session(SessionRequest { node: self.node, deadline_ns, attempts: 0, task })
    }

    fn request_session(&mut self, mut request: SessionRequest) -> Instruction {
        request.attempts += 1;
        let SessionRequest { node, deadline_ns, .. } = request;
        self.state = ClientState::OpeningSession(request);
        Instruction::Send { node, request: Call::Single(Request::OpenSession), deadline_ns }
    }

    pub(super) fn handle_session_response(
        &mut self,
        context: &mut ClientContext<'_>,
        request: SessionRequest,
        result: Result<Reply, ClientError>,
    ) -> Instruction {
        let node = match result {
            Ok(Reply::Single(Answer { result: Answered::Opened(id), .. })) => {
                self.session = Some((id, 0));
                return self.start_after_session(context, request.task);
            }
            Err(ClientError { next: Next::Leader { node, .. }, .. })
                if self.is_known_node(node) =>
            {
                node
            }
            // Even an indefinite error may be retried. At worst, it leaves an unused session.
            _ => self.node_after(request.node),
        };
        let has_time = context.now_ns + ATTEMPT_MIN_NS < request.deadline_ns;
        if request.attempts < SESSION_ATTEMPTS && has_time {
            return self.request_session(SessionRequest { node, ..request });
        }
        self.session_failed_ns = Some(context.now_ns);
        self.start_after_session(context, request.task)
    }

    /// Starts the operation, once a session has been opened or could not be.
    fn start_after_session(
        &mut self,
        context: &mut ClientContext<'_>,
        task: Option<Task>,
    ) -> Instruction {
        match (task, self.session) {
            // The load only reads while there is no session.
            (None, session) => self.start_generated(context, session.is_some()),
            (Some(task), Some(_)) => self.invoke_final(context, task),
            // Do not send the write, because every retry would be applied again without a session.
            (Some(task), None) => {
                self.last_error = "no session could be opened".into();
                self.requeue(context, task, SESSION_TIMEOUT_NS)
            }
        }
    }

    /// The session id and sequence number for a new write.
    pub(super) fn next_command(&mut self) -> Option<(u64, u64)> {
        let (session, sequence) = self.session.as_mut()?;
        *sequence += 1;
        Some((*session, *sequence))
    }
}
