//! Sends a test's own admin requests and faults, and leaves the others to its target file.

use std::sync::Arc;
use std::time::Duration;

use whitewater_target::internal::AdminFeatures;
use whitewater_target::{AdminClient, AdminRequest, BoxFuture, Members, Rejoin};

use super::thread::{Callback, CallbackError, Callbacks};
use crate::api::fault::Fault;
use crate::api::node::{MembershipChange, Node};

/// The admin requests and faults that a test implements in Rust.
#[derive(Clone, Default)]
pub(in crate::api) struct AdminCode {
    /// Takes the leader and its successor.
    pub(in crate::api) transfer: Option<Callback<(Node, Node), ()>>,
    pub(in crate::api) membership: Option<Callback<(Node, MembershipChange), ()>>,
    pub(in crate::api) faults: Vec<Fault>,
}

impl AdminCode {
    pub(super) fn is_empty(&self) -> bool {
        self.transfer.is_none() && self.membership.is_none() && self.faults.is_empty()
    }
}

/// Looks up a node by its id.
pub(super) type FindNode = Arc<dyn Fn(u32) -> Result<Node, CallbackError> + Send + Sync>;

pub(super) struct Operator {
    pub(super) code: AdminCode,
    pub(super) from_file: Option<Arc<dyn AdminClient>>,
    pub(super) node: FindNode,
    pub(super) callbacks: Callbacks,
}

impl Operator {
    fn file(&self) -> Result<&dyn AdminClient, CallbackError> {
        self.from_file.as_deref().ok_or(CallbackError::NoSuchRequest)
    }

    async fn change(
        &self,
        node: u32,
        request: AdminRequest,
        within: Duration,
    ) -> Result<(), CallbackError> {
        let find = &*self.node;
        let (callback, change) = match (request, &self.code.transfer, &self.code.membership) {
            (AdminRequest::Transfer(Some(to)), Some(transfer), _) => {
                return self.callbacks.call(transfer, (find(node)?, find(to)?), within).await;
            }
            (AdminRequest::AddLearner(it), _, Some(code)) => {
                (code, MembershipChange::Add(find(it)?))
            }
            (AdminRequest::Promote(it), _, Some(code)) => {
                (code, MembershipChange::Promote(find(it)?))
            }
            (AdminRequest::Remove(it), _, Some(code)) => {
                (code, MembershipChange::Remove(find(it)?))
            }
            _ => {
                return self
                    .file()?
                    .ask(node, request, within)
                    .await
                    .map_err(CallbackError::TargetFile);
            }
        };
        self.callbacks.call(callback, (find(node)?, change), within).await
    }

    async fn fault(
        &self,
        name: String,
        is_start: bool,
        node: u32,
        within: Duration,
    ) -> Result<String, CallbackError> {
        let own = self.code.faults.iter().find(|fault| fault.spec.name == name);
        match own.and_then(|fault| if is_start { Some(&fault.start) } else { fault.stop.as_ref() })
        {
            Some(callback) => self.callbacks.call(callback, (self.node)(node)?, within).await,
            None if is_start => self
                .file()?
                .start_fault(&name, node, within)
                .await
                .map_err(CallbackError::TargetFile),
            None => self
                .file()?
                .stop_fault(&name, node, within)
                .await
                .map_err(CallbackError::TargetFile),
        }
    }
}

impl AdminClient for Operator {
    fn ask(
        &self,
        node: u32,
        request: AdminRequest,
        within: Duration,
    ) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move { Ok(self.change(node, request, within).await?) })
    }

    fn supports(&self, request: AdminRequest) -> bool {
        let is_own = match request {
            AdminRequest::Transfer(to) => to.is_some() && self.code.transfer.is_some(),
            _ => self.code.membership.is_some(),
        };
        is_own || self.file().is_ok_and(|file| file.supports(request))
    }

    fn features(&self) -> AdminFeatures {
        let own = self.file().map(AdminClient::features).unwrap_or_default();
        AdminFeatures { has_learners: own.has_learners || self.code.membership.is_some(), ..own }
    }

    fn demote(
        &self,
        node: u32,
        member: u32,
        within: Duration,
    ) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move { self.file()?.demote(node, member, within).await })
    }

    fn set_voters(
        &self,
        node: u32,
        voters: Vec<u32>,
        within: Duration,
    ) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move { self.file()?.set_voters(node, voters, within).await })
    }

    fn readdress(
        &self,
        node: u32,
        member: u32,
        within: Duration,
    ) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move { self.file()?.readdress(node, member, within).await })
    }

    fn rejoin(&self) -> Rejoin {
        self.file().map_or(Rejoin::WithData, AdminClient::rejoin)
    }

    fn members(&self, node: u32, within: Duration) -> BoxFuture<'_, Result<Members, String>> {
        Box::pin(async move { self.file()?.members(node, within).await })
    }

    fn start_fault(
        &self,
        name: &str,
        node: u32,
        within: Duration,
    ) -> BoxFuture<'_, Result<String, String>> {
        let name = name.to_owned();
        Box::pin(async move { Ok(self.fault(name, true, node, within).await?) })
    }

    fn stop_fault(
        &self,
        name: &str,
        node: u32,
        within: Duration,
    ) -> BoxFuture<'_, Result<String, String>> {
        let name = name.to_owned();
        Box::pin(async move { Ok(self.fault(name, false, node, within).await?) })
    }
}
