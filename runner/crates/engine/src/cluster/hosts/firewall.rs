//! Drops and counts a host's incoming traffic from other nodes, in an nftables table of its own.
//!
//! A rule matches only a peer's address together with a port of one of the two nodes. Other traffic, such as
//! a control connection that goes through that peer, is never affected.

use std::collections::BTreeMap;
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{io, thread};

use serde_json::Value;

use super::super::locked;
use super::protocol::{Filter, Table, Traffic};

/// The first pause between two readings after a change, and the longest. Each reading starts a program, and
/// only a new rule needs its evidence quickly.
const PAUSE: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(1));

type Totals = Mutex<BTreeMap<u32, Traffic>>;

/// The shell that has started the agent deletes the table.
pub(super) struct Firewall {
    table: Table,
    filter: Filter,
    totals: Arc<Totals>,
    changed: mpsc::Sender<()>,
}

impl Firewall {
    pub(super) fn create(table: Table) -> io::Result<Self> {
        nft(&table, &definition(&table))?;
        let (changed, changes) = mpsc::channel();
        let totals = Arc::<Totals>::default();
        read_counters(&table, &totals)?;
        let firewall = Self {
            table: table.clone(),
            filter: Filter::default(),
            totals: totals.clone(),
            changed,
        };
        thread::Builder::new().spawn(move || {
            let mut pause = PAUSE.1;
            loop {
                pause = match changes.recv_timeout(pause) {
                    Ok(()) => PAUSE.0,
                    Err(RecvTimeoutError::Timeout) => {
                        // The reading at the end of the partition reports a lasting error.
                        let _ = read_counters(&table, &totals);
                        PAUSE.1.min(2 * pause)
                    }
                    Err(RecvTimeoutError::Disconnected) => return,
                };
            }
        })?;
        Ok(firewall)
    }

    /// Replaces all rules in one transaction.
    pub(super) fn set(&mut self, filter: Filter) -> io::Result<()> {
        nft(&self.table, &rules(&self.table, &filter))?;
        // Otherwise the last drops of this fault would count as the effect of the next one.
        if !self.filter.blocked.is_subset(&filter.blocked) {
            read_counters(&self.table, &self.totals)?;
        }
        if !filter.blocked.is_empty() {
            let _ = self.changed.send(());
        }
        self.filter = filter;
        Ok(())
    }

    pub(super) fn totals(&self) -> BTreeMap<u32, Traffic> {
        locked(&self.totals).clone()
    }
}

fn definition(Table { name, peers, .. }: &Table) -> String {
    let mut text = format!(
        "create table inet {name}; add chain inet {name} peers {{ type filter hook input priority 0; }}"
    );
    for peer in peers.keys() {
        text += &format!(
            "; add counter inet {name} dropped{peer}; add counter inet {name} passed{peer}"
        );
    }
    text
}

fn rules(Table { name, node, peers, .. }: &Table, filter: &Filter) -> String {
    let mut text = format!("flush chain inet {name} peers");
    for (peer, address) in peers {
        let family = if address.is_ipv4() { "ip" } else { "ip6" };
        let action = match filter.blocked.contains(peer) {
            true => format!("dropped{peer} drop"),
            false => format!("passed{peer}"),
        };
        // Requests go to a port of this node, and responses come from a port of the peer.
        for (field, owner) in [("dport", node), ("sport", peer)] {
            let ports = Vec::from_iter(filter.ports[owner].iter().map(u16::to_string)).join(", ");
            text += &format!(
                "; add rule inet {name} peers {family} saddr {address} meta l4proto {{ tcp, udp }} \
                 th {field} {{ {ports} }} counter name {action}"
            );
        }
    }
    text
}

fn read_counters(table: &Table, totals: &Totals) -> io::Result<()> {
    let listed = nft(table, &format!("list counters table inet {}", table.name))?;
    let listed: Value = serde_json::from_slice(&listed)?;
    let bytes = |name: String| {
        let mut counters = listed["nftables"].as_array()?.iter().map(|it| &it["counter"]);
        counters.find(|it| it["name"] == name)?["bytes"].as_u64()
    };
    let mut totals = locked(totals);
    for peer in table.peers.keys() {
        // Two threads read the counters, so this reading may be the older one.
        let total = totals.entry(*peer).or_default();
        total.dropped_bytes = total.dropped_bytes.max(bytes(format!("dropped{peer}")).unwrap_or(0));
        total.has_passed |= bytes(format!("passed{peer}")) > Some(0);
    }
    Ok(())
}

fn nft(table: &Table, commands: &str) -> io::Result<Vec<u8>> {
    let mut command = Command::new(&table.nft[0]);
    command.args(&table.nft[1..]).args(["--json", commands]).stdin(Stdio::null());
    let reason = match command.output() {
        Ok(output) if output.status.success() => return Ok(output.stdout),
        Ok(output) => {
            let errors = String::from_utf8_lossy(&output.stderr);
            errors.lines().next().map_or(output.status.to_string(), str::to_owned)
        }
        Err(error) => error.to_string(),
    };
    Err(io::Error::other(format!("`{}` failed: {reason}", table.nft.join(" "))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_nodes_ports_of_a_blocked_peer_are_dropped() {
        let peers = [(2, "192.0.2.2".parse().unwrap()), (3, "2001:db8::3".parse().unwrap())];
        let table = Table { nft: Vec::new(), name: "t".into(), node: 1, peers: peers.into() };
        let ports = [(1, [71, 81].into()), (2, [72].into()), (3, [73].into())].into();
        let text = rules(&table, &Filter { blocked: [3].into(), ports });
        let rule = |ports| {
            format!(
                "add rule inet t peers ip6 saddr 2001:db8::3 meta l4proto {{ tcp, udp }} th {ports} counter name dropped3 drop"
            )
        };
        let drops = Vec::from_iter(text.split("; ").filter(|it| it.ends_with("drop")));
        assert_eq!(drops, [rule("dport { 71, 81 }"), rule("sport { 73 }")]);
    }
}
