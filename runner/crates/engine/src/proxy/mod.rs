//! The network of a real run: TCP proxies that inject faults according to a rule for each
//! direction.
//!
//! There is a proxy for every ordered pair of nodes, and for every pair of a client and a node. A
//! *direction* covers all traffic from one endpoint to another: requests on the connections that
//! the sender opened, and replies on those that the receiver opened. A one-way partition is
//! therefore a single rule.
//!
//! As in a real network, a connection attempt is dropped during a block, and refused if the server
//! is not listening ([`link`]). A server sees the address of the calling node as the source.
//!
//! Proxies need no privileges and work in any container. They cannot act on packets, so a byte
//! stream is never lossy. Two other transports apply the same rules: a [`Router`] for nodes that
//! communicate over standard input and output, and a packet [`switch`] for nodes in their own
//! network namespaces.

mod bypass;
mod connection;
mod dials;
mod half_close;
mod link;
mod packet;
mod router;
mod rule;
mod switch;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use whitewater_schedule::cluster::{Endpoint, Rule};
use whitewater_schedule::rng::SeededRng;

pub(crate) use dials::DialStats;
pub(crate) use router::NotInitialized;
pub use router::Router;
pub(crate) use rule::Direction;

use connection::Path;
use link::{Link, Listening};

/// Proxies that no fault affects. Each listens whenever its server does.
#[derive(Debug, Default)]
pub struct Forwarders(Vec<Link>);

impl Forwarders {
    pub fn add(&mut self, address: SocketAddr, target: SocketAddr) -> io::Result<()> {
        let path = Path { target, source: None, forward: Arc::default(), backward: Arc::default() };
        let servers = Listening::watch(vec![target]);
        self.0.push(Link::listen(address, path, servers, SeededRng::new(0, 0))?);
        Ok(())
    }
}

#[derive(Debug, Default)]
pub struct Network {
    directions: BTreeMap<(Endpoint, Endpoint), Arc<Direction>>,
    /// Keyed by the connecting endpoint and the real address that it wants to reach.
    links: BTreeMap<(Endpoint, SocketAddr), Link>,
    nodes: BTreeMap<u32, Vec<SocketAddr>>,
    /// Whether this network forwards packets of any protocol, instead of proxying TCP streams.
    pub(crate) has_packets: bool,
    servers: Arc<Listening>,
}

impl Network {
    /// Starts proxies on free ports of `ip`.
    ///
    /// `nodes` maps each node to its real addresses, which share one IP address, with the client
    /// port first. Every other node gets a proxy to each of these addresses. Each of the `clients`
    /// clients gets a proxy to the first one. All proxies between two endpoints share their rules
    /// and counters.
    pub async fn open(
        ip: IpAddr,
        nodes: &BTreeMap<u32, Vec<SocketAddr>>,
        clients: u32,
        rng: SeededRng,
    ) -> io::Result<Self> {
        let servers = Listening::watch(nodes.values().flatten().copied().collect());
        Self { servers, ..Self::default() }.with_proxies(ip, nodes, clients, rng, true)
    }

    /// Like [`Self::open`], but only clients get proxies. The nodes' hosts enforce the other rules.
    pub(crate) fn for_hosts(
        ip: IpAddr,
        nodes: &BTreeMap<u32, Vec<SocketAddr>>,
        clients: u32,
        rng: SeededRng,
    ) -> io::Result<Self> {
        Self::for_messages(nodes.len() as u32, clients).with_proxies(ip, nodes, clients, rng, false)
    }

    /// Notes whether a node on another host listens for clients.
    pub(crate) fn set_listening(&self, node: u32, is_open: bool) {
        self.servers.set(self.nodes[&node][0], is_open);
    }

    fn with_proxies(
        self,
        ip: IpAddr,
        nodes: &BTreeMap<u32, Vec<SocketAddr>>,
        clients: u32,
        mut rng: SeededRng,
        are_nodes_proxied: bool,
    ) -> io::Result<Self> {
        let mut network = Self { nodes: nodes.clone(), ..self };
        for (&to, targets) in nodes {
            let others = nodes.iter().filter(|(from, _)| are_nodes_proxied && **from != to);
            let others = others.filter_map(|(from, own)| {
                Some((Endpoint::Node(*from), Some(own.first()?.ip()), targets.len()))
            });
            let clients = (0..clients).map(|number| (Endpoint::Client(number), None, 1));
            for (from, source, ports) in others.chain(clients) {
                for target in targets.iter().take(ports) {
                    let forward = network.add_direction(from, Endpoint::Node(to));
                    let backward = network.add_direction(Endpoint::Node(to), from);
                    let path = Path { target: *target, source, forward, backward };
                    let link = Link::listen(
                        (ip, 0).into(),
                        path,
                        network.servers.clone(),
                        SeededRng::new(rng.next_u64(), 0),
                    )?;
                    network.links.insert((from, *target), link);
                }
            }
        }
        Ok(network)
    }

    /// Creates the rules for nodes 1 to `nodes`, whose messages a [`Router`] delivers. No proxies
    /// are started.
    pub(crate) fn for_messages(nodes: u32, clients: u32) -> Self {
        let mut network = Self::default();
        for to in (1..=nodes).map(Endpoint::Node) {
            let others = (1..=nodes).map(Endpoint::Node).filter(|from| *from != to);
            for from in others.chain((0..clients).map(Endpoint::Client)) {
                network.add_direction(from, to);
                network.add_direction(to, from);
            }
        }
        network
    }

    /// Starts a packet switch for nodes in their own network namespaces, with the addresses
    /// 10.0.0.N. `wires` are their interfaces, preceded by that of this process.
    pub fn for_packets(
        nodes: BTreeMap<u32, Vec<SocketAddr>>,
        clients: u32,
        wires: Vec<File>,
        rng: SeededRng,
    ) -> io::Result<Self> {
        let count = u32::try_from(nodes.len()).map_err(io::Error::other)?;
        let network = Self { nodes, has_packets: true, ..Self::for_messages(count, clients) };
        switch::start(&network.directions, wires, rng)?;
        Ok(network)
    }

    /// The real addresses of each node.
    pub fn addresses(&self) -> &BTreeMap<u32, Vec<SocketAddr>> {
        &self.nodes
    }

    /// The unit in which affected traffic is counted.
    pub fn unit(&self) -> &'static str {
        if self.has_packets { "packets" } else { "bytes" }
    }

    fn add_direction(&mut self, from: Endpoint, to: Endpoint) -> Arc<Direction> {
        self.directions.entry((from, to)).or_default().clone()
    }

    /// The address at which `from` reaches node `to`.
    pub fn address(&self, from: Endpoint, to: u32) -> Option<SocketAddr> {
        let address = *self.nodes.get(&to)?.first()?;
        match from {
            _ if !self.has_packets => self.proxy(from, address),
            Endpoint::Node(_) => Some(address),
            Endpoint::Client(client) => {
                Some((packet::client_alias(client, u8::try_from(to).ok()?), address.port()).into())
            }
        }
    }

    /// The proxy through which `from` reaches this real address of a node.
    pub fn proxy(&self, from: Endpoint, target: SocketAddr) -> Option<SocketAddr> {
        self.links.get(&(from, target)).map(|link| link.address)
    }

    pub fn direction(&self, from: Endpoint, to: Endpoint) -> Option<&Arc<Direction>> {
        self.directions.get(&(from, to))
    }

    /// The amount of traffic delivered for each (sender, receiver) pair of nodes.
    pub fn sent(&self) -> BTreeMap<(u32, u32), u64> {
        let of_nodes = self.directions.iter().filter_map(|(way, direction)| match way {
            (Endpoint::Node(from), Endpoint::Node(to)) => {
                Some(((*from, *to), direction.counters().passed))
            }
            _ => None,
        });
        of_nodes.collect()
    }

    /// The connections that clients have open to a node. `None` if only their packets are seen.
    pub(crate) fn client_connections(&self, node: u32) -> Option<u64> {
        let address = self.nodes.get(&node).and_then(|it| it.first());
        let own = self
            .links
            .iter()
            .filter(|((from, to), _)| matches!(from, Endpoint::Client(_)) && Some(to) == address);
        (!self.has_packets).then(|| own.map(|(_, link)| link.connections()).sum())
    }

    /// The (sender, receiver) pairs of nodes between which any traffic was delivered.
    pub fn pairs(&self) -> BTreeSet<(u32, u32)> {
        self.sent().into_iter().filter_map(|(pair, sent)| (sent > 0).then_some(pair)).collect()
    }

    /// Delays all traffic between nodes for the rest of the run.
    pub(crate) fn add_latency(&self, delay: Duration) {
        for (way, direction) in &self.directions {
            if matches!(way, (Endpoint::Node(_), Endpoint::Node(_))) && !delay.is_zero() {
                direction.add_latency(delay);
            }
        }
    }

    pub fn heal(&self) {
        for direction in self.directions.values() {
            if direction.current() != Rule::Pass {
                direction.set(Rule::Pass);
            }
        }
    }
}
