//! Smoke-tests whether partitions can block the traffic between nodes.

use std::collections::BTreeSet;

use whitewater_schedule::nemesis::signal_only_argument;

use super::SmokeTest;
use crate::error::reason;
use crate::proxy::Router;

/// The suggestions if no nodes connect to each other, and if only some do.
const DIALS: [&str; 2] = [
    "ports: list the port on which nodes connect to each other, and pass it with {others.PORT}; \
     UDP needs --tier namespaces, and Unix sockets cannot be partitioned",
    "no change is needed if nodes connect only to the leader; a partition has no effect on two \
     nodes until they connect",
];

impl SmokeTest<'_> {
    pub(super) fn report_network(&mut self) {
        if let Some(router) = self.context.router.clone() {
            return self.report_messages(&router);
        }
        self.report_connections();
        self.report_listeners();
    }

    /// Reports the traffic between nodes, and any output that is not a message.
    fn report_messages(&mut self, router: &Router) {
        self.report_links(
            "traffic between nodes",
            &self.context.network.pairs(),
            |pairs| format!("messages on {pairs}"),
            [
                "command: nodes must communicate by messages on stdout with `dest` set to n1, \
                 n2, …; their own sockets cannot be partitioned",
                "no change is needed if nodes talk only to the leader; a partition has no effect \
                 on two nodes until they talk",
            ],
        );
        let oddities = router.notes();
        match oddities.is_empty() {
            true => self.facts.good("stdout", "contains only messages"),
            false => self.facts.limited(
                "stdout",
                oddities.join("; "),
                "command: write everything except messages to stderr",
            ),
        }
    }

    fn report_connections(&mut self) {
        let what = "connections between nodes";
        let network = &self.context.network;
        let hosts = self.context.cluster.hosts();
        if let Some(reason) = &hosts.partition_error {
            self.facts.faults = Some(signal_only_argument(&*self.context.target));
            return self.facts.limited(
                what,
                "the hosts cannot be partitioned",
                format!("[hosts]: {reason}"),
            );
        }
        if network.has_packets || !hosts.is_empty() {
            let sent = |pairs| format!("{pairs} sent packets");
            return self.report_links("traffic between nodes", &network.pairs(), sent, DIALS);
        }
        let Some(dial_stats) = &self.context.dial_stats else {
            let target = &*self.context.target;
            if target.capabilities().uses_proxy_addresses {
                self.facts
                    .good(what, "not tracked, because the nodes are given the proxies' addresses");
                return;
            }
            self.facts.faults = Some(signal_only_argument(target));
            self.facts.limited(
                what,
                "connections are not intercepted on this machine, so the nodes cannot be \
                 partitioned",
                "run `whitewater doctor` to see what this machine lacks",
            );
            return;
        };
        let undeclared = dial_stats.undeclared();
        if !undeclared.is_empty() {
            self.facts.wrong(
                what,
                format!("{}: partitions would not block this traffic", undeclared.join(", ")),
                "ports: add that port, and pass it to the nodes with {others.PORT}",
            );
            return;
        }
        let unread = dial_stats.uninspected();
        if let Some(reason) = unread.values().next() {
            self.facts.faults = Some(signal_only_argument(&*self.context.target));
            let nodes: Vec<String> = unread.keys().map(|node| format!("n{node}")).collect();
            let nodes = nodes.join(" and ");
            self.facts.limited(
                what,
                format!(
                    "the connections of {nodes} could not be read, so these nodes cannot be \
                     partitioned: {reason}. Their processes are not inspectable, as happens after \
                     setcap, setuid or prctl(PR_SET_DUMPABLE)"
                ),
                "no change is needed to test without partitions; otherwise start the server \
                 without those privileges, or run whitewater as root",
            );
            return;
        }
        self.report_links(what, &dial_stats.pairs(), |pairs| format!("{pairs} connected"), DIALS);
    }

    /// Reports whether partitions would have any traffic to block. `summary` formats the number of
    /// pairs. `advice` has the suggestions for no connected pairs and for some.
    fn report_links(
        &mut self,
        what: &str,
        seen: &BTreeSet<(u32, u32)>,
        summary: impl Fn(String) -> String,
        advice: [&str; 2],
    ) {
        let all = self.nodes.len() * self.nodes.len().saturating_sub(1);
        let pairs = self.nodes.iter().flat_map(|one| self.nodes.iter().map(|it| (*one, *it)));
        let is_unlinked = |&(one, other): &(u32, u32)| {
            one < other && !seen.contains(&(one, other)) && !seen.contains(&(other, one))
        };
        let missing = pairs.filter(is_unlinked).map(|(one, other)| format!("n{one}-n{other}"));
        let missing: Vec<String> = missing.collect();
        let summary = summary(format!("{} of {all} ordered pairs", seen.len()));
        match (missing.is_empty(), seen.is_empty()) {
            _ if all == 0 => {}
            (true, _) => self.facts.good(what, format!("{summary}; every two nodes are connected")),
            (_, true) => {
                self.facts.wrong(
                    what,
                    format!("{summary}, so partitions would have no effect"),
                    advice[0],
                );
            }
            _ => {
                let seen = format!("{summary}; never connected: {}", missing.join(", "));
                self.facts.limited(what, seen, advice[1]);
            }
        }
    }

    fn report_listeners(&mut self) {
        let what = "listening ports";
        let setups = self.context.cluster.setups();
        let mut found = BTreeSet::new();
        for node in &self.nodes {
            let Some(child) = self.context.cluster.child(*node) else { continue };
            match child.listening() {
                Ok(addresses) => {
                    found.extend(addresses.into_iter().map(|address| (*node, address)))
                }
                Err(error) => {
                    let seen = format!(
                        "unknown, because the sockets of n{node} cannot be listed ({})",
                        reason(&error)
                    );
                    return self.facts.good(what, seen);
                }
            }
        }
        let wild: Vec<String> = found
            .iter()
            .filter(|(_, address)| address.ip().is_unspecified())
            .map(|(node, address)| format!("n{node} on port {} of every address", address.port()))
            .collect();
        let declared = |node: u32, port: u16| {
            setups
                .get(&node)
                .is_some_and(|it| it.address().ports.iter().any(|(_, own)| *own == port))
        };
        let strange: Vec<String> = found
            .iter()
            .filter(|(node, address)| !declared(*node, address.port()))
            .map(|(node, address)| format!("n{node} on {address}"))
            .collect();
        let summary = format!("{} listeners, all on declared ports", found.len());
        match (found.is_empty(), strange.is_empty(), wild.is_empty()) {
            (true, ..) => self.facts.limited(
                what,
                "none found in the nodes' process groups; the server may have daemonized",
                "command: add the flag that keeps the server in the foreground",
            ),
            (_, false, _) => self.facts.limited(
                what,
                format!("not in `ports`: {}", strange.join(", ")),
                "ports: list every port on which nodes connect to each other; partitions do not \
                 block other ports",
            ),
            (_, _, false) => self.facts.good(what, format!("{summary}; {}", wild.join(", "))),
            _ => self.facts.good(what, summary),
        }
    }
}
