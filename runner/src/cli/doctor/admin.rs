//! Tests leadership transfers and membership changes on a small cluster of the bundled server.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use whitewater_client::{AdminRequest, ClusterClient, NodeStatus};
use whitewater_processes::{
    Child, OWN_PROGRAM, PORT_DEFAULT, Ports, Reservation, server_arguments,
};
use whitewater_redirect::Answers;

use crate::engine::cluster::node_name;
use crate::engine::machine::self_test::{DEADLINE, SelfTest, SelfTestResult, end, millis};

const POLL_EVERY: Duration = Duration::from_millis(20);

pub(super) struct TestCluster {
    children: Vec<Child>,
    caller: ClusterClient,
    _addresses: Reservation,
}

impl TestCluster {
    pub(super) async fn start(bench: &SelfTest<'_>) -> Result<Self, String> {
        let taken = Reservation::take(None, std::process::id(), Ports::same(PORT_DEFAULT), 3);
        let addresses = taken.map_err(|error| error.to_string())?;
        let listen: BTreeMap<u32, SocketAddr> =
            (1..=3).map(|node| (node, addresses.node(node))).collect();
        let mut children = Vec::new();
        for node in 1..=3 {
            let name = node_name(node);
            let words = server_arguments(node, "doctor", &listen, &bench.folder.join(&name));
            children.push(bench.start(&name, OWN_PROGRAM, words, Answers::default())?);
        }
        let endpoints = listen.values().map(ToString::to_string).collect();
        let caller = ClusterClient::new(endpoints, DEADLINE);
        let mut trio = Self { children, caller, _addresses: addresses };
        trio.leader(|_, _| true).await?;
        Ok(trio)
    }

    /// Waits for a leader whose node number and voters satisfy `is_wanted`.
    async fn leader(
        &mut self,
        is_wanted: impl Fn(u32, &BTreeSet<u32>) -> bool,
    ) -> Result<u32, String> {
        let end = Instant::now() + DEADLINE;
        loop {
            let reports = self.caller.statuses().await.into_iter().filter_map(|(_, it)| it.ok());
            let newest = reports.filter(NodeStatus::is_leader).max_by_key(|it| it.term);
            match newest.filter(|it| is_wanted(it.node, &it.members.voters)) {
                Some(leader) => return Ok(leader.node),
                None if Instant::now() >= end => {
                    let s = DEADLINE.as_secs();
                    return Err(format!(
                        "a three-node cluster did not reach the expected state within {s} s"
                    ));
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
    ) -> Result<(u32, String), String> {
        let start = Instant::now();
        self.caller.send_admin(request, "").await.map_err(|error| error.to_string())?;
        Ok((self.leader(is_done).await?, millis(start)))
    }

    pub(super) async fn transfer(&mut self) -> SelfTestResult {
        let old = self.leader(|_, _| true).await?;
        let (new, took) =
            self.change(AdminRequest::Transfer(None), |leader, _| leader != old).await?;
        Ok(format!("leadership moved from n{old} to n{new} in {took}"))
    }

    pub(super) async fn membership(&mut self) -> SelfTestResult {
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
