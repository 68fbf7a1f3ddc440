//! Tests leadership transfers and membership changes on a small cluster of the bundled server.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use whitewater_client::{AdminRequest, CallError, ClusterClient, NodeStatus};
use whitewater_engine::machine::self_test::{DEADLINE, SelfTest, SelfTestError, end, millis};
use whitewater_processes::{
    Child, OWN_PROGRAM, PORT_DEFAULT, Ports, Reservation, SetupError, server_arguments,
};
use whitewater_redirect::Answers;
use whitewater_schedule::cluster::node_name;

const POLL_EVERY: Duration = Duration::from_millis(20);

#[derive(Debug, thiserror::Error)]
pub(super) enum TestClusterError {
    #[error(transparent)]
    Addresses(#[from] SetupError),
    #[error(transparent)]
    Start(#[from] SelfTestError),
    #[error(transparent)]
    Request(#[from] CallError),
    #[error("a three-node cluster did not reach the expected state within {} s", DEADLINE.as_secs())]
    Timeout,
}

pub(super) struct TestCluster {
    children: Vec<Child>,
    caller: ClusterClient,
    _addresses: Reservation,
}

impl TestCluster {
    pub(super) async fn start(self_test: &SelfTest<'_>) -> Result<Self, TestClusterError> {
        let taken = Reservation::take(None, std::process::id(), Ports::same(PORT_DEFAULT), 3);
        let addresses = taken?;
        let listen: BTreeMap<u32, SocketAddr> =
            (1..=3).map(|node| (node, addresses.node(node))).collect();
        let mut children = Vec::new();
        for node in 1..=3 {
            let name = node_name(node);
            let words = server_arguments(node, "doctor", &listen, &self_test.folder.join(&name));
            children.push(self_test.start(&name, OWN_PROGRAM, words, Answers::default())?);
        }
        let endpoints = listen.values().map(ToString::to_string).collect();
        let caller = ClusterClient::new(endpoints, DEADLINE);
        let mut cluster = Self { children, caller, _addresses: addresses };
        cluster.leader(|_, _| true).await?;
        Ok(cluster)
    }

    /// Waits for a leader whose node number and voters satisfy `is_wanted`.
    async fn leader(
        &mut self,
        is_wanted: impl Fn(u32, &BTreeSet<u32>) -> bool,
    ) -> Result<u32, TestClusterError> {
        let end = Instant::now() + DEADLINE;
        loop {
            let reports = self.caller.statuses().await.into_iter().filter_map(|(_, it)| it.ok());
            let newest = reports.filter(NodeStatus::is_leader).max_by_key(|it| it.term);
            match newest.filter(|it| is_wanted(it.node, &it.members.voters)) {
                Some(leader) => return Ok(leader.node),
                None if Instant::now() >= end => {
                    return Err(TestClusterError::Timeout);
                }
                None => tokio::time::sleep(POLL_EVERY).await,
            }
        }
    }

    /// Sends an admin request and waits until a leader reflects it. Returns that leader and the
    /// elapsed time.
    async fn change(
        &mut self,
        request: AdminRequest,
        is_done: impl Fn(u32, &BTreeSet<u32>) -> bool,
    ) -> Result<(u32, String), TestClusterError> {
        let start = Instant::now();
        self.caller.send_admin(request, "").await?;
        Ok((self.leader(is_done).await?, millis(start)))
    }

    pub(super) async fn transfer(&mut self) -> Result<String, TestClusterError> {
        let old = self.leader(|_, _| true).await?;
        let (new, took) =
            self.change(AdminRequest::Transfer(None), |leader, _| leader != old).await?;
        Ok(format!("leadership moved from n{old} to n{new} in {took}"))
    }

    pub(super) async fn membership(&mut self) -> Result<String, TestClusterError> {
        let leader = self.leader(|_, _| true).await?;
        let leaving = if leader == 3 { 2 } else { 3 };
        let has_left = |_, voters: &BTreeSet<u32>| !voters.contains(&leaving);
        let (_, took) = self.change(AdminRequest::Remove(leaving), has_left).await?;
        Ok(format!("n{leaving} was removed from a three-node cluster in {took}"))
    }

    pub(super) async fn stop(self) {
        for child in &self.children {
            end(child).await;
        }
    }
}
