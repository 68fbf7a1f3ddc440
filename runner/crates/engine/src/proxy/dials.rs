//! Redirects the outgoing connections of nodes to the proxies, and counts them. This is used for
//! targets that are configured with each other's real addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use whitewater_checker::recording::fact::Fact;
use whitewater_history::internal::SharedSort;
use whitewater_redirect::{Dial, Dials};

use super::{Endpoint, Network};

/// The maximum number of addresses outside the cluster that are reported individually, over all
/// nodes.
const ELSEWHERE_MAX: usize = 64;
/// The number of those addresses that the summary lists.
const ADDRESSES_SHOWN_MAX: usize = 8;
/// The maximum number of distinct errors that are reported.
const TROUBLE_MAX: usize = 16;

/// The connection attempts of all nodes.
#[derive(Debug, Default)]
pub(crate) struct DialStats(Mutex<Counts>);

#[derive(Debug, Default)]
struct Counts {
    redirected: BTreeMap<(u32, u32), u64>,
    elsewhere: BTreeMap<(u32, SocketAddr), u64>,
    elsewhere_more: u64,
    /// Connections to undeclared ports of other nodes, as (source node, destination node, port).
    undeclared: BTreeSet<(u32, u32, u16)>,
    /// The first reason why a connection attempt of each node could not be inspected.
    uninspected: BTreeMap<u32, String>,
    trouble: BTreeMap<String, u64>,
}

impl DialStats {
    /// Returns the handler for the connection attempts of node `from`.
    pub(crate) fn handler_for(self: &Arc<Self>, from: u32, network: &Network) -> Arc<dyn Dials> {
        let mut routes = BTreeMap::new();
        for (to, addresses) in &network.nodes {
            for address in addresses {
                let proxy = network.proxy(Endpoint::Node(from), *address);
                routes.insert(*address, (*to, proxy));
            }
        }
        let mut by_port: BTreeMap<u16, (u32, Option<SocketAddr>)> = BTreeMap::new();
        let mut shared = BTreeSet::new();
        for (address, target) in &routes {
            if by_port.insert(address.port(), *target).is_some() {
                shared.insert(address.port());
            }
        }
        by_port.retain(|port, _| !shared.contains(port));
        Arc::new(NodeDials { from, routes, by_port, all: self.clone() })
    }

    pub(crate) fn pairs(&self) -> BTreeSet<(u32, u32)> {
        self.counts().redirected.keys().copied().collect()
    }

    /// Describes the connections to ports that the target does not declare. A partition cannot cut
    /// them.
    pub(crate) fn undeclared(&self) -> Vec<String> {
        let counts = self.counts();
        let text = |(from, to, port): &(u32, u32, u16)| {
            format!("n{from} connected to n{to} on port {port}")
        };
        counts.undeclared.iter().map(text).collect()
    }

    /// The nodes with connection attempts that could not be inspected, each with the reason. A
    /// partition cannot cut those either.
    pub(crate) fn uninspected(&self) -> BTreeMap<u32, String> {
        self.counts().uninspected.clone()
    }

    pub(crate) fn fact(&self) -> Fact {
        let counts = self.counts();
        Fact::Dials {
            redirected: named(&counts.redirected, |(from, to)| format!("n{from}>n{to}")),
            elsewhere: named(&counts.elsewhere, |(from, to)| format!("n{from}>{to}")),
            elsewhere_more: counts.elsewhere_more,
            trouble: counts.trouble.clone(),
        }
    }

    /// Summarizes the connection attempts in a cluster of `nodes` nodes.
    pub(crate) fn summary(&self, nodes: usize) -> String {
        let counts = self.counts();
        let seen = counts.redirected.len();
        let all = nodes * nodes.saturating_sub(1);
        let elsewhere = counts.elsewhere.values().sum::<u64>() + counts.elsewhere_more;
        let mut by_address = BTreeMap::<SocketAddr, u64>::new();
        counts
            .elsewhere
            .iter()
            .for_each(|((_, to), count)| *by_address.entry(*to).or_default() += count);
        let mut most = Vec::from_iter(by_address);
        most.order_by_key(|(_, count)| std::cmp::Reverse(*count));
        most.truncate(ADDRESSES_SHOWN_MAX);
        let rest = elsewhere - most.iter().map(|(_, count)| count).sum::<u64>();
        let mut listed: Vec<String> =
            most.iter().map(|(to, count)| format!("{count} to {to}")).collect();
        listed.extend((rest > 0).then(|| format!("{rest} to others")));
        let listed =
            if listed.is_empty() { String::new() } else { format!(" ({})", listed.join(", ")) };
        format!(
            "{seen} of {all} pairs of nodes connected through the proxies, and {elsewhere} \
             connection attempts went to services or other addresses{listed}"
        )
    }

    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn named<K>(counts: &BTreeMap<K, u64>, name: impl Fn(&K) -> String) -> BTreeMap<String, u64> {
    counts.iter().map(|(key, count)| (name(key), *count)).collect()
}

/// Increments the count for a key, unless that would exceed `keys_max` keys. Returns whether it
/// did.
fn count<K: Ord>(counts: &mut BTreeMap<K, u64>, key: K, keys_max: usize) -> bool {
    let is_room = counts.len() < keys_max || counts.contains_key(&key);
    if is_room {
        *counts.entry(key).or_default() += 1;
    }
    is_room
}

struct NodeDials {
    from: u32,
    /// Maps each address to its node and its proxy. This node's own addresses have no proxy.
    routes: BTreeMap<SocketAddr, (u32, Option<SocketAddr>)>,
    /// The same by port, for ports that only one node uses. A server may listen on all local
    /// addresses, and advertise a different one from the one that it was configured with.
    by_port: BTreeMap<u16, (u32, Option<SocketAddr>)>,
    all: Arc<DialStats>,
}

impl NodeDials {
    /// The node at a destination address, and the proxy in front of it.
    fn target(&self, destination: &SocketAddr) -> Option<(u32, Option<SocketAddr>)> {
        let known = self.routes.get(destination).copied();
        known.or_else(|| {
            let target = self.by_port.get(&destination.port()).copied()?;
            is_local(destination.ip()).then_some(target)
        })
    }
}

/// Whether an address belongs to this machine. Of the IPv6 addresses only `::1` counts, which `localhost` often means.
fn is_local(ip: IpAddr) -> bool {
    ip.is_loopback() || ip.is_ipv4() && UdpSocket::bind((ip, 0)).is_ok()
}

impl Dials for NodeDials {
    fn route(&self, destination: SocketAddr) -> Option<SocketAddr> {
        self.target(&destination)?.1
    }

    fn note(&self, dial: Dial) {
        let mut counts = self.all.counts();
        let node_at = |address| self.target(address).map(|(node, _)| node);
        match &dial {
            Dial::Redirected(to) => {
                let to = node_at(to).expect("a redirected connection has a route");
                count(&mut counts.redirected, (self.from, to), usize::MAX);
            }
            Dial::Passed(to) if node_at(to).is_some() => {}
            Dial::Passed(to) => {
                let mut of_nodes =
                    self.routes.iter().filter(|(address, _)| address.ip() == to.ip());
                let peer = of_nodes.next().map(|(_, (node, _))| *node);
                // If several nodes share an IP address, an undeclared port cannot be attributed to
                // one of them.
                let is_alone = of_nodes.all(|(_, (node, _))| Some(*node) == peer);
                if let Some(peer) = peer.filter(|peer| is_alone && *peer != self.from) {
                    counts.undeclared.insert((self.from, peer, to.port()));
                }
                if !count(&mut counts.elsewhere, (self.from, *to), ELSEWHERE_MAX) {
                    counts.elsewhere_more += 1;
                }
            }
            Dial::Refused(_, reason) | Dial::Unread(reason) => {
                let is_unread = matches!(dial, Dial::Unread(_));
                if is_unread {
                    counts.uninspected.entry(self.from).or_insert_with(|| reason.to_string());
                }
                let verb = if is_unread { "not inspected" } else { "refused" };
                let reason = format!("n{}: a connection attempt was {verb}: {reason}", self.from);
                count(&mut counts.trouble, reason, TROUBLE_MAX);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;
    use whitewater_schedule::rng::SeededRng;

    #[tokio::test]
    async fn connections_to_all_ports_of_other_nodes_are_redirected_and_counted() {
        let at = |text: &str| text.parse::<SocketAddr>().unwrap();
        let (one, two) =
            (vec![at("127.7.7.1:7100")], vec![at("127.7.7.2:7100"), at("127.7.7.2:7116")]);
        let nodes = BTreeMap::from([(1, one.clone()), (2, two.clone())]);
        let ip = IpAddr::V4(Ipv4Addr::LOCALHOST);
        let network = Network::open(ip, &nodes, 1, SeededRng::new(1, 0)).await.unwrap();
        let dialled = Arc::new(DialStats::default());
        let dials = dialled.handler_for(1, &network);
        for address in &two {
            assert_eq!(dials.route(*address), network.proxy(Endpoint::Node(1), *address));
            assert!(dials.route(*address).is_some());
            dials.note(Dial::Redirected(*address));
        }
        assert_eq!(dials.route(one[0]), None, "a node reaches itself without a proxy");
        let of_two = network.proxy(Endpoint::Node(1), two[1]);
        assert_eq!(
            dials.route(at("127.0.0.1:7116")),
            of_two,
            "another local address reaches the same node"
        );
        assert_eq!(dials.route(at("[::1]:7116")), of_two);
        assert_eq!(dials.route(at("127.0.0.1:7100")), None, "several nodes use this port");
        assert_eq!(
            dials.route(at("203.0.113.1:7116")),
            None,
            "the address belongs to another machine"
        );
        dials.note(Dial::Passed(one[0]));
        for port in 1..=100 {
            dials.note(Dial::Passed(SocketAddr::from((Ipv4Addr::new(10, 0, 0, 1), port))));
        }
        assert!(dialled.undeclared().is_empty());
        dials.note(Dial::Passed(at("127.7.7.2:9000")));
        assert_eq!(dialled.undeclared(), ["n1 connected to n2 on port 9000"]);
        assert!(dialled.uninspected().is_empty());
        dials.note(Dial::Unread("permission denied".into()));
        assert_eq!(dialled.uninspected(), [(1, "permission denied".to_owned())].into());
        let text = "1 of 2 pairs of nodes connected through the proxies, and 101 connection attempts \
             went to services or other addresses";
        let summary = dialled.summary(2);
        assert!(
            summary.starts_with(&format!("{text} (1 to 10.0.0.1:1, "))
                && summary.ends_with(", 93 to others)"),
            "{summary}"
        );
        let Fact::Dials { redirected, elsewhere, elsewhere_more, trouble } = dialled.fact() else {
            panic!("expected `Fact::Dials`");
        };
        assert_eq!(redirected, BTreeMap::from([("n1>n2".to_owned(), 2)]));
        assert_eq!((elsewhere.len(), elsewhere_more), (64, 37));
        assert_eq!(elsewhere["n1>10.0.0.1:7"], 1);
        assert_eq!(trouble["n1: a connection attempt was not inspected: permission denied"], 1);
    }
}
