//! Makes a node reachable at its own address if it listens only on 127.0.0.1 or ::1, as many small servers do.
//!
//! No two nodes share a port number, so a proxy at the node's address can forward to the listener. Clients, polls,
//! commands and the other proxies then need to know nothing of it.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use whitewater_processes::listeners;

use crate::cluster::Cluster;
use crate::proxy::Forwarders;

/// The first pause between two looks, and the longest. A declared port may never be opened.
const PAUSE: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(2));

const LOCALHOST: [IpAddr; 2] = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];

/// Runs until it is cancelled. `unseen` has each node's addresses.
pub(super) async fn forward(cluster: Arc<Cluster>, mut unseen: BTreeMap<u32, Vec<SocketAddr>>) {
    let (mut forwarders, mut pause) = (Forwarders::default(), PAUSE.0);
    while unseen.values().any(|it| !it.is_empty()) {
        sleep(pause).await;
        pause = PAUSE.1.min(pause + pause / 16);
        let all = Vec::from_iter(listeners().unwrap_or_default().into_iter().map(|it| it.address));
        for (node, addresses) in &mut unseen {
            addresses.retain(|address| {
                let is_direct = |it: &SocketAddr| {
                    it == address || it.port() == address.port() && it.ip().is_unspecified()
                };
                // Another program's listener must never get the run's requests.
                let is_own = |local: &SocketAddr| {
                    let own = cluster.child(*node).and_then(|it| it.listening().ok());
                    own.is_some_and(|it| it.contains(local))
                };
                let local = LOCALHOST.map(|ip| SocketAddr::new(ip, address.port()));
                let is_reachable = all.iter().any(is_direct)
                    || local.iter().any(|it| {
                        all.contains(it) && is_own(it) && forwarders.add(*address, *it).is_ok()
                    });
                !is_reachable
            });
        }
    }
    std::future::pending().await
}
