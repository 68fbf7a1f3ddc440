//! Creates everything that a run needs, in dependency order.

use std::collections::BTreeMap;
use std::fs::File;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use anyhow::Context;
use tokio::task::JoinSet;
use whitewater_checker::recording::fact::Fact;
use whitewater_checker::store::run_folder::{
    Environment, JOURNALS, PLAN, SCHEMA_VERSION, data, log, trace,
};
use whitewater_schedule::cluster::tier::{self, Tier};
use whitewater_schedule::cluster::{Endpoint, PollInterval, node_name};
use whitewater_schedule::nemesis::{FAMILIES, POWER_STRICT, Requirement, signal_only_argument};
use whitewater_schedule::plan::Plan;
use whitewater_schedule::rng::Stream;
use whitewater_schedule::timing::Timing;
use whitewater_schedule::workload::{CustomWorkload, Routing};
use whitewater_workload::clients::{SharedWorkload, actors};

use super::hosts::{Placement, place_nodes};
use super::options::RunConfig;
use super::progress::{Progress, ProgressSink, RunEvent};
use crate::clients::{ClientPool, Worker};
use crate::cluster::hosts::Hosts;
use crate::cluster::{Cluster, FileCalls, mount_disks, trace_link};
use crate::machine::self_test::SelfTest;
use crate::machine::starvation::{StarvationMonitor, host_detector};
use crate::machine::{environment, loopback};
use crate::nemesis::RealBackend;
use crate::observe::vitals::VitalsMonitor;
use crate::observe::{Observer, ObserverConfig};
use crate::proxy::{DialStats, Network, Router};
use crate::record::Recorder;
use crate::store::{Lock, RunFolder, Store};
use whitewater_disk::{Disks, MetadataRules};
use whitewater_processes::SetupError;
use whitewater_processes::monotonic_ns;
use whitewater_processes::{Block, Reservation, Spawner, create_networks};
use whitewater_target::{LeaderHint, NodeAddress, NodeSetup, Probe, Profile, Target};

/// A run that is ready to start. Dropping it heals all faults and kills any server that still runs.
pub(super) struct RunContext {
    pub(super) progress: Progress,
    pub(super) folder: RunFolder,
    pub(super) started: jiff::Timestamp,
    pub(super) origin_ns: u64,
    pub(super) environment: Environment,
    pub(super) recorder: Recorder,
    pub(super) cluster: Arc<Cluster>,
    pub(super) network: Arc<Network>,
    pub(super) backend: Arc<RealBackend>,
    pub(super) observer: Arc<Observer>,
    pub(super) vitals: Arc<VitalsMonitor>,
    pub(super) target: Arc<dyn Target>,
    pub(super) profile: Profile,
    /// Routes messages for nodes that communicate over stdin and stdout.
    pub(super) router: Option<Arc<Router>>,
    /// The connections between nodes, if they are redirected.
    pub(super) dial_stats: Option<Arc<DialStats>>,
    /// Detects when an overloaded machine delays the run.
    pub(super) starvation_monitor: StarvationMonitor,
    leader: LeaderHint,
    custom_workload: Option<Arc<dyn CustomWorkload>>,
    nodes: Vec<u32>,
    pub(super) support: MachineSupport,
    /// Set once the opening faults have measured a server of unknown speed.
    pub(super) measured: Arc<OnceLock<Measured>>,
    _loopback: JoinSet<()>,
    _reservation: Reservation,
    _held: Option<Lock>,
}

/// The result of measuring a server's speed.
pub(super) struct Measured {
    /// The plan for that speed.
    pub(super) plan: Plan,
    /// The timing from which time limits are derived.
    pub(super) limits: Timing,
    /// A sentence for the user.
    pub(super) summary: String,
    /// Whether the required faults left no time for any other, which the user must see.
    pub(super) is_extended: bool,
}

/// Starts recording the history and monitoring the machine's load.
fn recording(folder: &RunFolder, canary: bool) -> anyhow::Result<(Recorder, StarvationMonitor)> {
    let recorder = Recorder::create(&folder.path).context("create the history")?;
    recorder.event(Fact::Recording { schema_version: SCHEMA_VERSION, canary }.event());
    let starvation_monitor =
        StarvationMonitor::start(recorder.clone()).context("start a thread")?;
    Ok((recorder, starvation_monitor))
}

/// Describes the machine and the server build for the run's record.
fn describe_environment(
    config: &RunConfig,
    cluster: &Cluster,
    folder: &RunFolder,
    mut fault_tier: String,
) -> Result<Environment, SetupError> {
    let (setups, hosts) = (cluster.setups(), cluster.hosts());
    let launch = |node| config.target.launch(&setups[&node]);
    let files = if hosts.is_empty() {
        environment::server_files(&launch(1), config.build.other.as_deref(), &folder.path)
    } else {
        fault_tier += &format!("; {}", hosts.describe());
        // A program that is installed on a host may differ from the local one with its name.
        let copied =
            hosts.copy_programs(launch).map_err(|it| SetupError::Environment(it.to_string()))?;
        copied
            .into_iter()
            .filter_map(|path| Some((path.clone(), environment::digest(&path)?)))
            .collect()
    };
    Ok(Environment { fault_tier, ..environment::collect(&folder.path, files) })
}

/// Rejects network faults that would have no effect. A target file cannot refer to proxy addresses,
/// so its nodes can be partitioned only if their connections are intercepted.
fn require_interception(
    config: &RunConfig,
    (tier, description): &SelectedTier,
) -> Result<(), SetupError> {
    let name = config.target.name();
    let uses_proxies = config.target.capabilities().uses_proxy_addresses;
    if *tier != Tier::Proxy || uses_proxies || !config.plan.needs(Requirement::Proxies) {
        return Ok(());
    }
    Err(SetupError::Environment(format!(
        "network faults would have no effect on {name}, because its connections are not \
         intercepted; remove partition and link, for example with --faults {} ({})",
        signal_only_argument(&*config.target),
        description
    )))
}

/// Checks that the plan's disk, clock and power faults work on this machine. If a family does not,
/// fails if the user requested it. Otherwise drops it from the plan, and returns the reason.
async fn check_optional_faults(
    plan: &mut Plan,
    self_test: &SelfTest<'_>,
    interceptor: Interceptor,
) -> Result<BTreeMap<String, String>, SetupError> {
    let mut dropped = BTreeMap::new();
    for family in FAMILIES
        .into_iter()
        .filter(|family| plan.may_have(|it| it.name == family.name))
        .collect::<Vec<_>>()
    {
        let name = family.name;
        let mut advice = "";
        let tested = match family.needs {
            Requirement::Syncs | Requirement::Clocks if interceptor == Interceptor::Tracer => {
                continue;
            }
            Requirement::Syncs => self_test.syncs().await,
            Requirement::Clocks => self_test.clocks().await,
            Requirement::Disks => {
                advice =
                    ", or run with access to /dev/fuse, as root or with user namespaces enabled";
                self_test.power().await
            }
            _ => continue,
        };
        let Err(why) = tested else { continue };
        let why = format!("{name} faults do not work on this machine: {why}");
        if plan.families.iter().any(|requested| requested == name) {
            return Err(SetupError::Environment(format!(
                "{why}; remove {name} from --faults{advice}"
            )));
        }
        *plan = plan.clone().without_extras(|extra| extra == name);
        dropped.insert(name.to_owned(), why);
    }
    Ok(dropped)
}

/// The selected tier, and a text that describes it, its limits, and the reason for any fallback. It
/// stays `auto` only for nodes on other hosts.
type SelectedTier = (Tier, String);

/// Selects the tier. Returns `None` for nodes that do not use the network.
async fn tier(
    config: &RunConfig,
    self_test: &SelfTest<'_>,
    interceptor: Interceptor,
) -> anyhow::Result<Option<SelectedTier>> {
    if config.target.profile().manner.is_wired {
        return Ok(None);
    }
    if config.target.capabilities().hosts.is_some() {
        return Ok(Some((Tier::Auto, tier::HOSTS.into())));
    }
    let requested = config.options.tier;
    // The tracer and the namespaces have networks of their own.
    if interceptor == Interceptor::Kernel && requested != Tier::Namespaces {
        loopback::check(config.options.address_block).map_err(SetupError::from)?;
    }
    let tried = match requested {
        Tier::Proxy | Tier::Namespaces => None,
        Tier::Auto | Tier::Redirect if interceptor == Interceptor::Tracer => Some(Ok(())),
        Tier::Auto | Tier::Redirect => Some(self_test.redirect().await.map(drop)),
    };
    let (tier, why) = match (tried, requested) {
        (None, _) => (requested, String::new()),
        (Some(Ok(())), _) => (Tier::Redirect, String::new()),
        (Some(Err(why)), Tier::Auto) => {
            (Tier::Proxy, format!(" (redirect does not work on this machine: {why})"))
        }
        (Some(Err(why)), _) => {
            return Err(SetupError::Environment(format!(
                "--tier redirect does not work on this machine: {why}; use --tier proxy, which \
                 needs no kernel support"
            ))
            .into());
        }
    };
    let chosen = (tier, tier.description().to_owned() + &why);
    require_interception(config, &chosen)?;
    Ok(Some(chosen))
}

/// What the machine can do for a run.
#[derive(Clone, serde::Serialize, serde::Deserialize)]
pub(super) struct MachineSupport {
    /// The families that were dropped from the plan, each with the reason.
    pub(super) dropped: BTreeMap<String, String>,
    tier: Option<SelectedTier>,
}

/// What intercepts the nodes' connections, syncs and clocks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Interceptor {
    Kernel,
    /// It uses none of the mechanisms that their self-tests examine. Those run in real time, so one that
    /// failed by accident would give a seed another tier or plan.
    Tracer,
}

/// Tests the machine's capabilities before the run folder is created.
pub(super) async fn check_machine(
    config: &mut RunConfig,
    interceptor: Interceptor,
) -> anyhow::Result<MachineSupport> {
    let scratch = tempfile::tempdir().context("create a temporary folder")?;
    let self_test = SelfTest::new(scratch.path()).map_err(SetupError::from)?;
    let dropped = check_optional_faults(&mut config.plan, &self_test, interceptor).await?;
    Ok(MachineSupport { dropped, tier: tier(config, &self_test, interceptor).await? })
}

/// Mounts emulated disks for the nodes' data under `folder`, if the plan has power faults.
fn power(config: &RunConfig, folder: &Path) -> Result<Option<Disks>, SetupError> {
    let plan = &config.plan;
    if !plan.needs(Requirement::Disks) {
        return Ok(None);
    }
    let folders = (1..=plan.nodes).map(|node| (node, folder.join(data(&node_name(node)))));
    let is_strict = plan.faults.iter().any(|it| it.fault == POWER_STRICT)
        || config.target.fault_policy().claims(POWER_STRICT);
    let names = if is_strict { MetadataRules::Strict } else { MetadataRules::Journaled };
    mount_disks(&folders.collect(), names).map(Some).map_err(|error| {
        SetupError::Environment(format!(
            "the disks for power faults could not be mounted: {error}; use another --runs-dir, or \
             list the other families with --faults"
        ))
    })
}

/// Prepares the cluster for the plan's faults, and starts following its output.
fn configure_cluster(
    mut cluster: Cluster,
    config: &RunConfig,
    folder: &RunFolder,
) -> anyhow::Result<Arc<Cluster>> {
    if !config.target.profile().traces {
        let recorded =
            cluster.recorder().record_raft_events(&folder.path, &config.target.event_sources());
        recorded.context("create the file for Raft events")?;
        cluster.folder = Some(folder.path.clone());
    }
    if config.plan.workload.coordination() != Default::default() {
        cluster
            .recorder()
            .record_coordination(&folder.path)
            .context("create the file for watches and leases")?;
    }
    // Intercepting syncs slows each of them down, so do it only if needed.
    let plan = &config.plan;
    let has_seccomp = !cluster.dials.is_empty();
    cluster.intercepts_syncs =
        plan.needs(Requirement::Syncs) || has_seccomp && plan.uses_file_calls();
    cluster.poisons_memory = plan.poisons_memory;
    cluster.file_calls = Arc::new(FileCalls::new(&plan.covered.steps, plan.latency.sync()));
    if let Some(other) = &config.build.other {
        cluster
            .set_other_build(other.clone())
            .map_err(|error| SetupError::Usage(error.to_string()))?;
    }
    if let Some(power) = power(config, &folder.path)? {
        config.target.use_namespaces(power.namespaces().collect());
        cluster.set_disks(power);
    }
    let cluster = Arc::new(cluster);
    cluster.follow_output().context("start a thread")?;
    Ok(cluster)
}

/// The path of each node's journal, if the nodes write any.
fn journals(config: &RunConfig, folder: &RunFolder) -> anyhow::Result<BTreeMap<u32, PathBuf>> {
    let Some(extension) = config.options.journal_extension else { return Ok(BTreeMap::new()) };
    let journals = folder.join(JOURNALS);
    std::fs::create_dir(&journals).context("create the journal folder")?;
    let path = |node| (node, journals.join(format!("n{node}.{extension}")));
    Ok((1..=config.plan.nodes).map(path).collect())
}

/// Creates the run folder, with a lock that shows other processes that the run is in progress.
pub(super) fn create_folder(
    config: &RunConfig,
    started: jiff::Timestamp,
) -> anyhow::Result<(Option<Lock>, RunFolder)> {
    let folder = Store::new(config.options.runs_dir.clone()).create(started, config.plan.nodes)?;
    Ok((folder.lock_running(), folder))
}

impl Drop for RunContext {
    fn drop(&mut self) {
        self.cluster.abort();
        for warning in self.cluster.hosts().cleanup_warnings() {
            self.progress.report(RunEvent::Notice(&warning));
        }
    }
}

/// Whether the traffic between nodes passes through the runner.
fn carries_traffic(tier: Tier, has_router: bool, target: &dyn Target) -> bool {
    tier != Tier::Proxy || has_router || target.capabilities().uses_proxy_addresses
}

impl RunContext {
    pub(super) async fn create(config: &mut RunConfig, sink: ProgressSink) -> anyhow::Result<Self> {
        let support = check_machine(config, Interceptor::Kernel).await?;
        Self::create_in(None, config, support, sink).await
    }

    /// Uses `folder` if another process has created and locked it.
    pub(super) async fn create_in(
        folder: Option<RunFolder>,
        config: &RunConfig,
        support: MachineSupport,
        sink: ProgressSink,
    ) -> anyhow::Result<Self> {
        let (tier, plan) = (support.tier.clone(), &config.plan);
        // Each proxied connection needs two file descriptors.
        whitewater_processes::internal::raise_file_limit();
        let started = jiff::Timestamp::now();
        let origin_ns = monotonic_ns();
        let target = config.target.clone();
        let profile = target.profile();
        let Placement { reservation, nodes: places, hosts } =
            place_nodes(config, || reserve(config, &profile))?;
        let (held, folder) = match folder {
            Some(folder) => (None, folder),
            None => create_folder(config, started)?,
        };
        folder.write_json(PLAN, plan)?;
        let (recorder, starvation_monitor) = recording(&folder, config.options.is_canary())?;

        let active = tier.as_ref().map_or(Tier::Proxy, |(tier, _)| *tier);
        let (network, router, networks, description) =
            create_network(config, tier, reservation.block, &places).await?;
        network.add_latency(plan.latency.link());
        let proxies = (active == Tier::Proxy).then_some(&*network);
        let setups = node_setups(config, &folder, &places, &hosts, proxies)?;
        let dial_stats = (active == Tier::Redirect).then(Arc::<DialStats>::default);
        let spawner = Spawner::new().context("start the spawning thread")?;
        let mut cluster = Cluster::new(spawner, setups, target.clone(), recorder.clone());
        cluster.isolate(networks).context("start the nodes in their network namespaces")?;
        if let Some(dial_stats) = &dial_stats {
            cluster.dials = places
                .keys()
                .map(|node| (*node, dial_stats.handler_for(*node, &network)))
                .collect();
        }
        cluster.counts_traffic = carries_traffic(active, router.is_some(), &*target);
        cluster.router.clone_from(&router);
        cluster.set_hosts(hosts.clone());
        let environment = describe_environment(config, &cluster, &folder, description)?;
        hosts.observe(&network, || host_detector(recorder.clone()));
        let cluster = configure_cluster(cluster, config, &folder)?;
        let operator = target.operator(client_addresses(&places));
        let (observer, leader) = start_observer(&cluster);
        let timing = Timing::for_target(&*target);
        let backend =
            RealBackend::new(cluster.clone(), network.clone(), operator, observer.clone(), timing)
                .with_clients(plan.workload.has_clients());
        Ok(Self {
            _loopback: forward_loopback(&cluster, &network),
            vitals: VitalsMonitor::start(&cluster, &network, &observer)?,
            progress: Progress::new(sink),
            folder,
            started,
            origin_ns,
            environment,
            recorder,
            cluster,
            network,
            backend: Arc::new(backend),
            observer,
            router,
            dial_stats,
            target,
            profile,
            starvation_monitor,
            leader,
            custom_workload: config.custom_workload.clone(),
            nodes: places.into_keys().collect(),
            support,
            measured: Arc::default(),
            _reservation: reservation,
            _held: held,
        })
    }

    /// Whether the nodes cannot be partitioned on this machine.
    pub(super) fn cannot_partition(&self) -> bool {
        if !self.cluster.hosts().is_empty() {
            return self.cluster.hosts().partition_error.is_some();
        }
        !self.cluster.counts_traffic
    }

    /// Creates the connections of client `number`, which are subject to that client's network
    /// faults.
    pub(super) fn connections(&self, number: u32) -> Box<dyn whitewater_target::Client> {
        self.connections_by(number, |_| number)
    }

    /// Like `connections`, but `client` selects whose proxy to use for each node.
    fn connections_by(
        &self,
        number: u32,
        client: impl Fn(u32) -> u32,
    ) -> Box<dyn whitewater_target::Client> {
        let wired = self.router.as_ref().and_then(|router| {
            self.target.wired_client(router.caller(number), self.leader.clone())
        });
        wired.unwrap_or_else(|| {
            let reach = |node: &u32| {
                Some((*node, self.network.address(Endpoint::Client(client(*node)), *node)?))
            };
            let reached = self.nodes.iter().filter_map(reach).collect();
            self.target.client(reached, self.leader.clone())
        })
    }

    pub(super) fn clients(&self, plan: &Plan) -> ClientPool {
        let clients = plan.workload.clients;
        // With stdin/stdout nodes, a leader reader cannot share the links of another client.
        let probing = plan.workload.probing;
        let leader_readers = clients..clients + probing.leader_readers;
        let is_possible = |number: &u32| self.router.is_none() || !leader_readers.contains(number);
        let workers = (0..)
            .zip(actors(plan.for_clients(), None))
            .filter(|it| is_possible(&it.0))
            .map(|(number, client)| Worker {
                client,
                connections: match number < clients {
                    true => self.connections(number),
                    false => self
                        .connections_by(number, |node| Routing::leader_reader_host(node, clients)),
                },
                recorder: self.recorder.clone(),
            });
        let mut shared = SharedWorkload::new(&plan.workload, plan.nodes);
        shared.generator.custom.clone_from(&self.custom_workload);
        shared.patience.is_measuring = true;
        shared.coordination.may_lose_packets =
            self.network.has_packets || !self.cluster.hosts().is_empty();
        ClientPool::new(workers.collect(), shared)
    }
}

fn forward_loopback(cluster: &Arc<Cluster>, network: &Network) -> JoinSet<()> {
    let mut task = JoinSet::new();
    // In its own network namespace, a node has a loopback address that no other can reach.
    if cluster.target().profile().ports_apart && !network.has_packets && cluster.hosts().is_empty()
    {
        task.spawn(super::loopback::forward(cluster.clone(), network.addresses().clone()));
    }
    task
}

fn start_observer(cluster: &Arc<Cluster>) -> (Arc<Observer>, LeaderHint) {
    let probe = probe(cluster.target(), cluster, cluster.router.as_deref());
    let leader = LeaderHint::default();
    let pace = PollInterval::every(cluster.target().profile().manner.poll_every);
    let watch = ObserverConfig { probe, pace, leader: leader.clone() };
    (Arc::new(Observer::start(cluster.clone(), watch, cluster.recorder().clone())), leader)
}

/// The source of node status: the message listener if there is one, and otherwise the target's
/// probe.
fn probe(
    target: &dyn Target,
    cluster: &Cluster,
    router: Option<&Router>,
) -> Option<Arc<dyn Probe>> {
    match router.and_then(Router::listener) {
        Some(listener) => Some(listener.clone()),
        None => target.probe(&cluster.setups()),
    }
}

/// Creates the network for the selected tier. Also returns the message router and the nodes'
/// network namespaces, if any, and a description of the tier.
async fn create_network(
    config: &RunConfig,
    tier: Option<SelectedTier>,
    block: Block,
    places: &BTreeMap<u32, NodeAddress>,
) -> anyhow::Result<(Arc<Network>, Option<Arc<Router>>, BTreeMap<u32, File>, String)> {
    let plan = &config.plan;
    let clients = config.plan.workload.clients;
    let rng = Stream::Proxies.of(plan.seed);
    let mut networks = BTreeMap::new();
    let Some((tier, description)) = tier else {
        let description = tier::router(config.options.tier)?.to_owned();
        let network = Arc::new(Network::for_messages(plan.nodes, clients));
        let listener = config.target.listener();
        let router = Some(Arc::new(Router::new(network.clone(), plan.nodes, rng, listener)));
        return Ok((network, router, networks, description));
    };
    let addresses = addresses(&*config.target, places);
    let network = if tier == Tier::Namespaces {
        let own = places.values().map(|it| it.host);
        let hosts: Vec<_> = [block.proxies()].into_iter().chain(own).collect();
        let wired = create_networks(&hosts).context("create network namespaces for the nodes")?;
        networks = places.keys().copied().zip(wired.networks.into_iter().skip(1)).collect();
        Network::for_packets(addresses, clients, wired.wires, rng)
            .context("start forwarding packets between the nodes")?
    } else if config.target.capabilities().hosts.is_some() {
        Network::for_hosts(block.proxies(), &addresses, clients, rng).context("open the proxies")?
    } else {
        let opened = Network::open(block.proxies(), &addresses, clients, rng).await;
        opened.context("open the proxies")?
    };
    Ok((Arc::new(network), None, networks, description))
}

/// The addresses that network faults affect.
fn addresses(
    target: &dyn Target,
    places: &BTreeMap<u32, NodeAddress>,
) -> BTreeMap<u32, Vec<SocketAddr>> {
    let all = |node: u32| {
        let NodeAddress { host, mut ports } = places[&node].clone();
        ports.retain(|(name, _)| !target.capabilities().service_ports.contains(name));
        ports.into_iter().map(|(_, port)| SocketAddr::new(host, port)).collect()
    };
    places.keys().map(|node| (*node, all(*node))).collect()
}

fn client_addresses(places: &BTreeMap<u32, NodeAddress>) -> BTreeMap<u32, SocketAddr> {
    places.iter().map(|(node, it)| (*node, it.client_address())).collect()
}

/// The peer addresses to give to a node: the real ones, or those of its proxies if connections are
/// not redirected.
fn peers(
    number: u32,
    addresses: &BTreeMap<u32, SocketAddr>,
    proxies: Option<&Network>,
) -> BTreeMap<u32, SocketAddr> {
    let others = addresses.iter().filter(|(peer, _)| **peer != number);
    let reachable = others.filter_map(|(peer, address)| match proxies {
        Some(network) => Some((*peer, network.address(Endpoint::Node(number), *peer)?)),
        None => Some((*peer, *address)),
    });
    reachable.collect()
}

/// `proxies` is set if the nodes must be given proxy addresses for their peers.
fn node_setups(
    config: &RunConfig,
    folder: &RunFolder,
    places: &BTreeMap<u32, NodeAddress>,
    hosts: &Hosts,
    proxies: Option<&Network>,
) -> anyhow::Result<Vec<NodeSetup>> {
    let profile = config.target.profile();
    let journals = journals(config, folder)?;
    let (node_addresses, addresses) = (Arc::new(places.clone()), &client_addresses(places));
    let setup = |node: &u32| NodeSetup {
        journal: journals.get(node).cloned(),
        peers: peers(*node, addresses, proxies),
        ..node_setup(*node, folder, &node_addresses, profile.traces)
    };
    Ok(addresses.keys().map(|node| hosts.relocate(setup(node))).collect())
}

fn node_setup(
    number: u32,
    folder: &RunFolder,
    node_addresses: &Arc<BTreeMap<u32, NodeAddress>>,
    is_instrumented: bool,
) -> NodeSetup {
    let name = node_name(number);
    let data_dir = folder.join(data(&name));
    let trace = match is_instrumented {
        true => trace(&name).path(&folder.path),
        false => trace_link(&folder.path, number),
    };
    let first =
        NodeSetup::first(number, &folder.id, node_addresses, data_dir, folder.join(log(&name)));
    NodeSetup { trace: Some(trace), ..first }
}

fn reserve(config: &RunConfig, profile: &Profile) -> Result<Reservation, SetupError> {
    let ports = profile.ports_from(config.options.port);
    if config.options.tier == Tier::Namespaces {
        if !config.target.capabilities().service_ports.is_empty() {
            return Err(SetupError::Usage("with --tier namespaces, each node has its own network and cannot reach [services]; use --tier redirect".into()));
        }
        ports.check_derived(1).map_err(SetupError::Usage)?;
        return Ok(Reservation::alone(ports));
    }
    let start = std::process::id().wrapping_mul(7);
    Reservation::take(config.options.address_block, start, ports, config.plan.nodes)
}
