//! Runs each node on another host.
//!
//! The user's command, such as `ssh db1`, starts this same executable there as an [`agent`], which handles the node's
//! process with the same code as a local run. Everything else stays on the runner: clients, polls, the schedule and the clock.

pub(crate) mod agent;
mod connection;
mod copy;
mod firewall;
mod followed;
mod host;
mod mirror;
mod protocol;
mod remote_process;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fmt, io, thread};

use tokio::sync::oneshot;
use tokio::task::block_in_place;
use whitewater_checker::store::run_folder::data;
use whitewater_processes::Launch;
use whitewater_schedule::cluster::{Endpoint, Rule, node_name};
use whitewater_target::internal::{CommandResult, HostCommands, HostEntry, HostsSection};
use whitewater_target::{BoxFuture, NoResponse, NodeAddress, NodeSetup};

use super::locked;
use crate::proxy::Network;
use connection::Login;
pub(super) use host::Host;
use protocol::{Command, Filter, Request, Table, Traffic};
pub(super) use remote_process::RemoteProcess;

/// Why the hosts cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum HostError {
    #[error(
        "the name {host} could not be resolved: {error}; if only `command` knows it, write {{ name = \"{host}\", host = \"ITS-ADDRESS\" }}"
    )]
    Resolve { host: String, error: io::Error },
    #[error("two hosts have the address {0}; each node needs a host of its own")]
    Repeated(IpAddr),
    #[error(
        "could not start Whitewater's agent on {name}: {error}; `command` must run a program there without a prompt or a terminal, and pass its input on. If this executable cannot run there, set `agent`"
    )]
    Connect { name: String, error: io::Error },
    #[error(
        "{name} cannot listen on {error}; check that this is its own address, or choose another --port"
    )]
    Address { name: String, error: String, is_port_taken: bool },
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The hosts of a run, by node. There are none in a local run.
#[derive(Default)]
pub struct Hosts {
    hosts: BTreeMap<u32, Arc<Host>>,
    addresses: BTreeMap<u32, IpAddr>,
    /// The declared ports of each node.
    ports: BTreeMap<u32, BTreeSet<u16>>,
    /// The rules that each host has.
    filters: Mutex<BTreeMap<u32, Filter>>,
    /// Why the hosts cannot be partitioned, and what to change.
    pub(crate) partition_error: Option<String>,
}

impl Hosts {
    /// Connects to one host for each node. `here` is the target file's folder.
    pub fn connect(section: &HostsSection, here: &Path, nodes: u32) -> Result<Self, HostError> {
        let mut addresses = BTreeMap::new();
        for (node, entry) in (1..=nodes).zip(&section.list) {
            let address = resolve(entry)?;
            if addresses.values().any(|it| *it == address) {
                return Err(HostError::Repeated(address));
            }
            addresses.insert(node, address);
        }
        // Several runs, also from other machines, may share a host.
        let run = RandomState::new().hash_one(std::process::id()) as u32;
        let mut all = Self::default();
        for (node, entry) in (1..=nodes).zip(&section.list) {
            let name = format!("whitewater-{run:08x}-{}", node_name(node));
            let mut peers = addresses.clone();
            peers.remove(&node);
            let login = Login {
                command: entry.command.clone(),
                here: here.to_owned(),
                folder: section.dir.join(&name),
                installed_agent: section.agent.clone(),
                table: Table { nft: section.nft.clone(), name, node, peers },
            };
            all.hosts.insert(node, Host::connect(&entry.name, login)?);
        }
        all.on_each(|_, host| prepare(host, section)).into_iter().collect::<Result<(), _>>()?;
        all.partition_error = all
            .on_each(|node, host| create_table(host, addresses[&node]))
            .into_iter()
            .flatten()
            .next();
        all.addresses = addresses;
        Ok(all)
    }

    /// Gives each node its host's address, and reserves its ports there. With a wrong address or a port that is in
    /// use, the run's writes would go to someone else's server. After a failure, it can be called with other ports.
    pub(crate) fn claim(
        &mut self,
        nodes: &mut BTreeMap<u32, NodeAddress>,
    ) -> Result<(), HostError> {
        // One after the other, so that two runs do not each get a part of the same ports.
        for (number, node) in nodes {
            node.host = self.addresses[number];
            let ports = node.ports.iter().map(|(_, port)| *port);
            self.ports.insert(*number, ports.clone().collect());
            let addresses = ports.map(|port| (node.host, port).into()).collect();
            // On its own machine, the runner holds these locks already.
            let claim = Request::Claim { addresses, needs_locks: !is_own_address(node.host) };
            let host = &self.hosts[number];
            let name = host.name.clone();
            let (reply, _) = (host.exchange(claim, Vec::new()))
                .map_err(|error| HostError::Connect { name: name.clone(), error })?;
            if let Some(error) = reply.error {
                return Err(HostError::Address { name, error, is_port_taken: reply.is_port_taken });
            }
        }
        Ok(())
    }

    pub fn is_empty(&self) -> bool {
        self.hosts.is_empty()
    }

    pub(super) fn of(&self, node: u32) -> Option<&Arc<Host>> {
        self.hosts.get(&node)
    }

    /// Such as `n1 on db1, n2 on db2`.
    pub fn describe(&self) -> String {
        Vec::from_iter(self.hosts.iter().map(|(node, it)| format!("n{node} on {}", it.name)))
            .join(", ")
    }

    /// Moves the paths that a node gets to its host. Its log stays local.
    pub(crate) fn relocate(&self, setup: NodeSetup) -> NodeSetup {
        let Some(host) = self.of(setup.number) else { return setup };
        let trace = setup.trace.as_deref().map(|it| host.output_path(it));
        NodeSetup { data_dir: data_dir(setup.number, host), trace, ..setup }
    }

    /// Copies the files of each node's command now, so that the nodes can start together. Returns all copied files.
    pub(crate) fn copy_programs(
        &self,
        launch: impl Fn(u32) -> Launch + Sync,
    ) -> io::Result<BTreeSet<PathBuf>> {
        self.on_each(|node, host| host.copy_files_of(&launch(node)))
            .into_iter()
            .collect::<io::Result<()>>()?;
        Ok(self.hosts.values().flat_map(|it| locked(&it.copied).clone().into_values()).collect())
    }

    /// Passes what the hosts report on to the network. Each host also gets its own `detector`, which is called with
    /// its CPU pressure for every reply.
    pub fn observe<D: FnMut(Option<u64>) + Send + 'static>(
        &self,
        network: &Arc<Network>,
        detector: impl Fn() -> D,
    ) {
        self.apply_rules(network);
        for (&node, host) in &self.hosts {
            let (network, mut detect) = (Arc::downgrade(network), detector());
            *locked(&host.observer) = Some(Box::new(move |reply| {
                detect(reply.waited_us);
                let Some(network) = network.upgrade() else { return };
                network.set_listening(node, reply.is_open);
                for (&peer, Traffic { dropped_bytes, has_passed }) in &reply.traffic {
                    let direction = network.direction(Endpoint::Node(peer), Endpoint::Node(node));
                    direction.iter().for_each(|it| it.set_totals(*dropped_bytes, *has_passed));
                }
            }));
        }
    }

    /// Call this when the recording ends. The hosts stay connected, because their data may still be needed.
    pub(crate) fn stop_observing(&self) {
        self.hosts.values().for_each(|it| *locked(&it.observer) = None);
    }

    /// Blocks until every host enforces the network's rules between nodes.
    pub(crate) fn apply_rules(&self, network: &Network) {
        if self.is_empty() || self.partition_error.is_some() {
            return;
        }
        let mut ports = self.ports.clone();
        for (node, host) in &self.hosts {
            // A port that the target file does not list would let traffic bypass the partition.
            for process in locked(&host.processes).values() {
                ports
                    .entry(*node)
                    .or_default()
                    .extend(locked(&process.status).listening.iter().map(SocketAddr::port));
            }
        }
        self.on_each(|node, host| {
            let is_blocked = |peer: &u32| {
                let direction = network.direction(Endpoint::Node(*peer), Endpoint::Node(node));
                direction.is_some_and(|it| matches!(it.current(), Rule::Block | Rule::Hold))
            };
            let filter = Filter {
                blocked: self.hosts.keys().copied().filter(is_blocked).collect(),
                ports: ports.clone(),
            };
            let has_changed =
                locked(&self.filters).insert(node, filter.clone()).as_ref() != Some(&filter);
            // The checks must not assume rules that the host does not have.
            if has_changed && let Err(error) = host.request(Request::Filter(filter)) {
                host.give_up(error.to_string());
            }
        });
    }

    /// Describes a host that can no longer be controlled.
    pub(crate) fn loss(&self) -> Option<String> {
        self.hosts.iter().find_map(|(node, host)| {
            Some(format!(
                "lost control of {}, the host of n{node}: {}; the host cleans up by itself within 30 s. Check the \
                 host and the connection to it, and run again",
                host.name,
                host.loss()?
            ))
        })
    }

    /// Copies the nodes' data into a run folder.
    pub(crate) fn fetch_data(&self, folder: &Path) -> io::Result<()> {
        let fetch = |node, host: &Host| {
            let fetched = host.fetch(&data_dir(node, host), &folder.join(data(&node_name(node))));
            fetched.map_err(|error| io::Error::other(format!("{}: {error}", host.name)))
        };
        self.on_each(fetch).into_iter().collect()
    }

    /// Blocks until every host has cleaned up or is lost.
    pub(super) fn close(&self) {
        self.hosts.values().for_each(|it| it.close());
        while self.hosts.values().any(|it| it.loss().is_none()) {
            thread::sleep(host::POLL);
        }
    }

    /// A warning for each host that could not delete the run's folder. Call this after the cluster was aborted.
    pub(crate) fn cleanup_warnings(&self) -> Vec<String> {
        let warning = |host: &Arc<Host>| {
            let (folder, reason) = (host.login.folder.display(), locked(&host.left_behind).take()?);
            Some(format!("warning: {folder} remains on {}: {reason}", host.name))
        };
        self.hosts.values().filter_map(warning).collect()
    }

    /// Works on all hosts at the same time.
    fn on_each<T: Send>(&self, work: impl Fn(u32, &Host) -> T + Sync) -> Vec<T> {
        if self.is_empty() {
            return Vec::new();
        }
        block_in_place(|| {
            thread::scope(|scope| {
                let threads = Vec::from_iter(
                    self.hosts.iter().map(|(node, it)| scope.spawn(|| work(*node, it))),
                );
                threads
                    .into_iter()
                    .map(|it| it.join().expect("work on a host does not panic"))
                    .collect()
            })
        })
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        self.close();
    }
}

impl fmt::Debug for Hosts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.describe())
    }
}

impl HostCommands for Hosts {
    fn path(&self, node: u32, local: &Path) -> PathBuf {
        self.hosts[&node].copy_path(local)
    }

    fn run(&self, node: u32, words: Vec<String>, time: Duration) -> BoxFuture<'_, CommandResult> {
        Box::pin(async move {
            let host = &self.hosts[&node];
            let (id, (caller, outcome)) = (host.next_id(), oneshot::channel());
            let unknown = |reason: &dyn fmt::Display| NoResponse {
                is_sent: true,
                reason: format!("{}: {reason}", host.name),
            };
            let command = command(host, words).map_err(|it| unknown(&it))?;
            locked(&host.commands).insert(id, caller);
            host.request(Request::Run(id, command, time)).map_err(|it| unknown(&it))?;
            let outcome = outcome.await.map_err(|_| unknown(&"the host was lost"))?;
            outcome.map_err(|(is_sent, reason)| NoResponse { is_sent, ..unknown(&reason) })
        })
    }

    fn set_undo(&self, node: u32, fault: &str, words: Option<Vec<String>>) -> io::Result<()> {
        let host = &self.hosts[&node];
        host.request(Request::SetUndo(
            fault.to_owned(),
            words.map(|it| command(host, it)).transpose()?,
        ))
    }
}

/// Copies the files that a command names.
fn command(host: &Host, words: Vec<String>) -> io::Result<Command> {
    let folder = host.copy_path(&host.login.here);
    host.copy_named(words.iter().map(|word| folder.join(word)))?;
    Ok(Command { folder, words })
}

fn data_dir(node: u32, host: &Host) -> PathBuf {
    host.login.folder.join(data(&node_name(node)))
}

/// IPv4 comes first, because most target files write an address as `{host}:{port}`.
fn resolve(entry: &HostEntry) -> Result<IpAddr, HostError> {
    let all = (entry.host.as_str(), 0).to_socket_addrs();
    let first = all
        .and_then(|all| Ok(all.min_by_key(SocketAddr::is_ipv6).ok_or(io::ErrorKind::NotFound)?));
    first.map(|it| it.ip()).map_err(|error| HostError::Resolve { host: entry.host.clone(), error })
}

fn prepare(host: &Host, section: &HostsSection) -> Result<(), HostError> {
    let (name, here) = (&host.name, &host.login.here);
    host.request(Request::Poll)
        .map_err(|error| HostError::Connect { name: name.clone(), error })?;
    host.create_folder(&host.copy_path(here))?;
    Ok(section.copy.iter().try_for_each(|path| host.copy(&here.join(path)))?)
}

fn is_own_address(address: IpAddr) -> bool {
    UdpSocket::bind((address, 0)).is_ok()
}

/// Returns the reason if the host cannot take part in partitions.
fn create_table(host: &Host, address: IpAddr) -> Option<String> {
    let name = &host.name;
    if is_own_address(address) {
        return Some(format!(
            "{name} is the runner's own machine, so a partition would also cut off the clients; run Whitewater on \
             another machine"
        ));
    }
    let error = host.request(Request::CreateTable(host.login.table.clone())).err()?;
    Some(format!(
        "on {name}, {error}; install nftables there, and log in as root or set nft = \"sudo -n nft\""
    ))
}
