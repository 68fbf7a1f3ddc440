//! The connections of one of the engine's clients, each on its own thread.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::OnceCell;
use tokio::time::Instant;
use whitewater_target::{ClientError, Next};

use super::thread::{Failure, UserThread};
use crate::api::client::Client;
use crate::api::error::ClientError as UserError;
use crate::api::node::Node;

/// What all clients of a run share.
#[derive(Clone, Debug, Default)]
pub(in crate::api) struct SharedState {
    pub(in crate::api) failure: Failure,
    /// Set once [`Client::setup`] has succeeded.
    set_up: Arc<OnceCell<()>>,
}

pub(super) struct Connections<C> {
    nodes: BTreeMap<u32, (Node, UserThread<Option<C>>)>,
    shared: SharedState,
}

impl<C: Client> Connections<C> {
    pub(super) fn new(nodes: Vec<Node>, shared: &SharedState) -> Self {
        let entry = |node: Node| (node.id(), (node, UserThread::new(&shared.failure)));
        Self { nodes: nodes.into_iter().map(entry).collect(), shared: shared.clone() }
    }

    /// Executes a request on the connection to a node, and connects first if necessary. An error
    /// before the request is sent is definite.
    pub(super) async fn request<T: Send + 'static>(
        &mut self,
        node: u32,
        within: Duration,
        request: impl AsyncFnOnce(&mut C) -> Result<T, UserError> + Send + 'static,
    ) -> Result<T, ClientError> {
        let deadline = Instant::now() + within;
        self.prepare(node, deadline)
            .await
            .map_err(|error| ClientError { is_indefinite: false, ..error })?;
        self.send(node, deadline, request).await
    }

    async fn prepare(&mut self, node: u32, deadline: Instant) -> Result<(), ClientError> {
        let (target, thread) = self.thread(node)?;
        let target = target.clone();
        let connect = async move |client: &mut Option<C>| {
            if client.is_none() {
                *client = Some(C::connect(&target).await?);
            }
            Ok(())
        };
        finish(thread, deadline, connect).await?;
        let set_up = self.shared.set_up.clone();
        let setup = self.send(node, deadline, async |client: &mut C| client.setup().await);
        let waited = tokio::time::timeout_at(deadline, set_up.get_or_try_init(|| setup)).await;
        let late = |_| UserError::failed("not sent, because the setup has not finished").0;
        waited.map_err(late)?.map(drop)
    }

    /// The connection is dropped after an error, because it may be broken or have a response
    /// pending. A redirect shows that it works.
    async fn send<T: Send + 'static>(
        &mut self,
        node: u32,
        deadline: Instant,
        request: impl AsyncFnOnce(&mut C) -> Result<T, UserError> + Send + 'static,
    ) -> Result<T, ClientError> {
        let job = async move |slot: &mut Option<C>| {
            let mut client = slot.take().ok_or_else(|| UserError::failed("not connected"))?;
            let result = request(&mut client).await;
            let is_redirect =
                |it: &UserError| matches!(it.0.next, Next::Leader { .. } | Next::NotLeading);
            *slot = result.as_ref().err().is_none_or(is_redirect).then_some(client);
            result
        };
        finish(self.thread(node)?.1, deadline, job).await
    }

    fn thread(&mut self, node: u32) -> Result<(&Node, &mut UserThread<Option<C>>), ClientError> {
        let unknown =
            || ClientError::unreachable(false, format!("n{node} is not part of this cluster"));
        self.nodes.get_mut(&node).map(|(node, thread)| (&*node, thread)).ok_or_else(unknown)
    }
}

async fn finish<S: Default + 'static, T: Send + 'static>(
    thread: &mut UserThread<S>,
    deadline: Instant,
    job: impl AsyncFnOnce(&mut S) -> Result<T, UserError> + Send + 'static,
) -> Result<T, ClientError> {
    let within = deadline.saturating_duration_since(Instant::now());
    let result = thread.run(within, job).await;
    result.ok_or_else(|| ClientError::silence(true, within))?.map_err(|error| error.0)
}
