//! The self-tests behind `whitewater doctor`. Each exercises one capability with real processes,
//! connections or a small cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::sys::signal::Signal;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use whitewater_client::{AdminRequest, ClusterClient, NodeStatus};
use whitewater_disk::{LossKind, MetadataRules};
use whitewater_processes::{
    Child, ClockChange, Launch, OWN_PROGRAM, PORT_DEFAULT, Ports, Reservation, Spawner,
    create_networks, enter, server_arguments,
};
use whitewater_redirect::{Answer, Answers, Dial, Dials, Syncs};

use crate::engine::cluster::{mentions_errno, mount_disks, node_name};
use crate::engine::proxy::{Endpoint, Network, Rule};
use crate::engine::rng::SeededRng;

/// A generous timeout: signals and bytes arrive within milliseconds, and a small cluster elects a
/// leader within a second.
const DEADLINE: Duration = Duration::from_secs(10);
const PAYLOAD: [u8; 64] = [7; 64];
const DELAY: Duration = Duration::from_millis(40);
/// How long to wait to be sure that a message was blocked.
const SILENCE: Duration = Duration::from_millis(100);
const POLL_EVERY: Duration = Duration::from_millis(20);
const CLIENT: Endpoint = Endpoint::Client(0);
const NODE: Endpoint = Endpoint::Node(1);

const HOUR_MS: i64 = 3_600_000;

/// A description of a self-test's observation, or of its failure.
pub(crate) type SelfTestResult = Result<String, String>;

fn millis(since: Instant) -> String {
    format!("{:.1} ms", since.elapsed().as_secs_f64() * 1000.0)
}

/// Starts processes that are killed when it is dropped. Their logs and data go into its folder.
pub(crate) struct SelfTest<'a> {
    spawner: Spawner,
    folder: &'a Path,
}

impl<'a> SelfTest<'a> {
    pub(crate) fn new(folder: &'a Path) -> Result<Self, String> {
        let spawner = Spawner::new().map_err(|error| format!("start a thread: {error}"))?;
        Ok(Self { spawner, folder })
    }

    fn start(
        &self,
        name: &str,
        program: &str,
        arguments: Vec<OsString>,
        answers: Answers,
    ) -> Result<Child, String> {
        let log = self.folder.join(format!("{name}.log"));
        let launch = Launch { program: program.into(), arguments, ..Launch::into_log(&log) };
        let child = self.spawner.spawn_answered(&launch, answers, |_, _| {});
        child.map_err(|error| format!("start a process: {error}"))
    }

    /// The last non-empty line of a process's log.
    fn last_log_line(&self, name: &str) -> String {
        let log = fs::read_to_string(self.folder.join(format!("{name}.log"))).unwrap_or_default();
        log.lines().rfind(|line| !line.trim().is_empty()).unwrap_or_default().trim().to_owned()
    }

    /// Starts `sleep`, which exists on every machine, as a process to send signals to.
    fn sleeper(&self) -> Result<Child, String> {
        self.start("sleep", "sleep", vec!["60".into()], Answers::default())
    }

    /// Sets a process's clocks back and checks that the process sees the change.
    pub(crate) async fn clocks(&self) -> SelfTestResult {
        let child = self.sleeper()?;
        let reading = child.change_clocks(ClockChange::Jump(-HOUR_MS));
        end(&child).await;
        let reading =
            reading.map_err(|why| format!("cannot change the clocks of a process: {why}"))?;
        reading
            .map(|reading| format!("a process {reading}"))
            .ok_or_else(|| "the test process was not running".into())
    }

    /// Fails a server's first fsync and checks that the server gets the error.
    pub(crate) async fn syncs(&self) -> SelfTestResult {
        // The server creates its data folder before it listens, so the address is never used.
        let addresses = BTreeMap::from([(1, ([127, 0, 0, 1], 0).into())]);
        let words = server_arguments(1, "doctor", &addresses, &self.folder.join("syncs"));
        let answers = Answers { dials: None, syncs: Some(Arc::new(FailingSyncs)) };
        let start = Instant::now();
        let child = self.start("syncs", OWN_PROGRAM, words, answers)?;
        let how = child.wait_exit(DEADLINE).await;
        end(&child).await;
        let output = self.last_log_line("syncs");
        match how {
            Some(how) if mentions_errno(&output, Errno::EIO) => Ok(format!(
                "a server got the injected fsync error (EIO) and exited with {how} after {}",
                millis(start)
            )),
            how => Err(format!(
                "a server did not report the injected fsync error (exit status: {}; last output: \
                 “{output}”)",
                how.as_deref().unwrap_or("still running")
            )),
        }
    }

    /// Checks that a connection to one listener is redirected to another.
    pub(crate) async fn redirect(&self) -> SelfTestResult {
        let words = |error: io::Error| format!("listen: {error}");
        let listen = || TcpListener::bind((Ipv4Addr::LOCALHOST, 0));
        let (real, proxy) = (listen().await.map_err(words)?, listen().await.map_err(words)?);
        let address = |listener: &TcpListener| listener.local_addr().map_err(words);
        let route = (address(&real)?, address(&proxy)?);
        let dials = Arc::new(Route { route, trouble: Mutex::default() });
        // Any program that opens a connection would do; this one is always available.
        let endpoint = route.0.to_string();
        let arguments =
            ["kv", "--endpoints", &endpoint, "get", "trial"].map(OsString::from).to_vec();
        let start = Instant::now();
        let child = self.start("dial", OWN_PROGRAM, arguments, dials.clone().into())?;
        let seen = tokio::select! {
            biased;
            accepted = proxy.accept() => accepted.map(drop).map_err(|error| format!("accept: {error}")),
            _ = real.accept() => Err("the connection was not redirected".to_owned()),
            how = child.wait_exit(DEADLINE) => Err(match (how, self.last_log_line("dial")) {
                (Some(how), output) if output.is_empty() => format!("the test process exited with {how}"),
                (Some(how), output) => format!("the test process printed “{output}” and exited with {how}"),
                (None, _) => "the redirected connection did not arrive".to_owned(),
            }),
        };
        let took = millis(start);
        end(&child).await;
        let trouble = dials.trouble.lock().unwrap_or_else(PoisonError::into_inner).take();
        seen.map(|()| format!("a connection was redirected {took} after the process started"))
            .map_err(|seen| trouble.unwrap_or(seen))
    }

    pub(crate) async fn kill(&self) -> SelfTestResult {
        let child = self.sleeper()?;
        let start = Instant::now();
        send(&child, Signal::SIGKILL)?;
        match child.wait_exit(DEADLINE).await.as_deref() {
            Some("signal 9") => {
                Ok(format!("a process was killed by signal 9 after {}", millis(start)))
            }
            how => Err(format!(
                "a process did not die from SIGKILL (exit status: {})",
                how.unwrap_or("still running")
            )),
        }
    }

    /// Writes two files, syncs one, and checks that a power loss removes only the other.
    pub(crate) async fn power(&self) -> SelfTestResult {
        let folder = self.folder.join("powerless");
        let words = |error: io::Error| error.to_string();
        let power = mount_disks(&BTreeMap::from([(1, folder.clone())]), MetadataRules::Journaled)
            .map_err(words)?;
        let log = self.folder.join("power.log");
        let script =
            format!("cd {} && echo 1 > synced && sync synced && echo 2 > other", folder.display());
        let arguments = vec!["-c".into(), script.into()];
        let launch = Launch { program: "sh".into(), arguments, ..Launch::into_log(&log) };
        let spawner = self.spawner.inside(power.namespaces());
        let child = spawner.spawn(&launch, |_, _| {}).map_err(words)?;
        let how = child.wait_exit(DEADLINE).await;
        if how.as_deref() != Some("exit code 0") {
            let output = fs::read_to_string(&log).unwrap_or_default();
            return Err(format!(
                "a process on the simulated disk exited with {how:?}: {}",
                output.trim()
            ));
        }
        let loss = power.folder(1).lose_power(LossKind::Nothing).map_err(words)?;
        match (folder.join("synced").exists(), folder.join("other").exists()) {
            (true, false) => Ok(format!("after a simulated power loss, a process {loss}")),
            (kept, left) => Err(format!(
                "wrong files after a simulated power loss (synced file exists: {kept}, unsynced \
                 file exists: {left})"
            )),
        }
    }

    pub(crate) async fn pause(&self) -> SelfTestResult {
        let child = self.sleeper()?;
        let start = Instant::now();
        send(&child, Signal::SIGSTOP)?;
        let is_stopped = child.wait_stopped(true, DEADLINE).await;
        let stopped = millis(start);
        let start = Instant::now();
        send(&child, Signal::SIGCONT)?;
        let is_continued = child.wait_stopped(false, DEADLINE).await;
        let continued = millis(start);
        end(&child).await;
        match (is_stopped, is_continued) {
            (true, true) => Ok(format!(
                "a process stopped (state T in /proc) after {stopped} and resumed after \
                 {continued}"
            )),
            (false, _) => {
                Err("a process did not stop after SIGSTOP (never in state T in /proc)".into())
            }
            (true, false) => Err("a process did not resume after SIGCONT".into()),
        }
    }
}

async fn end(child: &Child) {
    // This fails only if the process has already exited.
    let _ = child.signal(Signal::SIGKILL);
    child.wait_exit(DEADLINE).await;
}

/// Fails every fsync.
struct FailingSyncs;

impl Syncs for FailingSyncs {
    fn answer(&self, _file: Option<&Path>) -> Answer {
        Answer { error: Some(Errno::EIO as i32), ..Answer::default() }
    }
}

struct Route {
    route: (SocketAddr, SocketAddr),
    trouble: Mutex<Option<String>>,
}

impl Dials for Route {
    fn route(&self, destination: SocketAddr) -> Option<SocketAddr> {
        (destination == self.route.0).then_some(self.route.1)
    }

    fn note(&self, dial: Dial) {
        if let Dial::Refused(_, reason) | Dial::Unread(reason) = dial {
            let mut trouble = self.trouble.lock().unwrap_or_else(PoisonError::into_inner);
            trouble.get_or_insert(reason);
        }
    }
}

fn send(child: &Child, signal: Signal) -> Result<(), String> {
    child.signal(signal).map(drop).map_err(|error| format!("send {signal}: {error}"))
}

/// An echo server behind the same kind of proxy that a run uses.
pub(crate) struct EchoServer {
    network: Network,
    stream: TcpStream,
}

impl EchoServer {
    pub(crate) async fn open() -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let nodes = BTreeMap::from([(1, vec![address])]);
        let network = Network::open(address.ip(), &nodes, 1, SeededRng::new(1, 0)).await?;
        Self::behind(network, listener).await
    }

    /// Starts an echo server in its own network namespace.
    pub(crate) async fn isolated() -> io::Result<Self> {
        let block = Reservation::alone(Ports::same(PORT_DEFAULT)).block;
        let mut wired = create_networks(&[block.proxies(), block.node(1)])?;
        let (own, address) = (wired.networks.remove(1), (block.node(1), PORT_DEFAULT).into());
        let bound = thread::spawn(move || {
            enter(&own)?;
            std::net::TcpListener::bind(address)
        });
        let listener = bound.join().map_err(|_| io::Error::other("a thread has panicked"))??;
        listener.set_nonblocking(true)?;
        let nodes = BTreeMap::from([(1, vec![address])]);
        let network = Network::for_packets(nodes, 1, wired.wires, SeededRng::new(1, 0))?;
        Self::behind(network, TcpListener::from_std(listener)?).await
    }

    async fn behind(network: Network, listener: TcpListener) -> io::Result<Self> {
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                tokio::spawn(async move {
                    let (mut from, mut to) = stream.split();
                    let _ = tokio::io::copy(&mut from, &mut to).await;
                });
            }
        });
        let reached = network.address(CLIENT, 1).ok_or_else(|| io::Error::other("no proxy"))?;
        let stream = TcpStream::connect(reached).await?;
        Ok(Self { network, stream })
    }

    fn set(&self, rule: Rule) {
        if let Some(direction) = self.network.direction(CLIENT, NODE) {
            direction.set(rule);
        }
    }

    /// Sends a message and waits for the echo.
    async fn round(&mut self, deadline: Duration) -> io::Result<Duration> {
        let start = Instant::now();
        let both = async {
            self.stream.write_all(&PAYLOAD).await?;
            let mut back = PAYLOAD;
            self.stream.read_exact(&mut back).await.map(drop)
        };
        let timed = tokio::time::timeout(deadline, both).await;
        timed.map_err(io::Error::from)??;
        Ok(start.elapsed())
    }
}

pub(crate) async fn partition(
    echo: impl Future<Output = io::Result<EchoServer>>,
) -> SelfTestResult {
    let attempt = async {
        let mut echo = echo.await?;
        let proxy = echo.stream.peer_addr()?;
        echo.round(DEADLINE).await?;
        echo.set(Rule::Block);
        if echo.round(SILENCE).await.is_ok() {
            return Err(io::Error::other("data got through the partition"));
        }
        let counters = echo.network.direction(CLIENT, NODE).map(|it| it.counters());
        let blocked = counters.unwrap_or_default().blocked;
        if blocked == 0 {
            return Err(io::Error::other("the partition did not block any data"));
        }
        echo.set(Rule::Pass);
        // Healing resets open connections, so that blocked data cannot arrive late.
        echo.stream = TcpStream::connect(proxy).await?;
        let healed = echo.round(DEADLINE).await?.as_secs_f64() * 1000.0;
        let unit = echo.network.unit();
        Ok(format!(
            "{blocked} {unit} were blocked; after healing, a round trip took {healed:.1} ms"
        ))
    };
    attempt.await.map_err(|error| error.to_string())
}

pub(crate) async fn link() -> SelfTestResult {
    let attempt = async {
        let mut echo = EchoServer::open().await?;
        let plain = echo.round(DEADLINE).await?;
        echo.set(Rule::delayed(DELAY, Duration::ZERO));
        let slow = echo.round(DEADLINE).await?;
        if slow < DELAY {
            return Err(io::Error::other("the slow link did not delay any data"));
        }
        let ms = |time: Duration| time.as_secs_f64() * 1000.0;
        let (plain, slow, delay) = (ms(plain), ms(slow), DELAY.as_millis());
        Ok(format!("a round trip took {plain:.1} ms, and {slow:.1} ms with a {delay} ms delay"))
    };
    attempt.await.map_err(|error| error.to_string())
}

pub(crate) struct TestCluster {
    children: Vec<Child>,
    caller: ClusterClient,
    _addresses: Reservation,
}

impl TestCluster {
    pub(crate) async fn start(bench: &SelfTest<'_>) -> Result<Self, String> {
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

    pub(crate) async fn transfer(&mut self) -> SelfTestResult {
        let old = self.leader(|_, _| true).await?;
        let (new, took) =
            self.change(AdminRequest::Transfer(None), |leader, _| leader != old).await?;
        Ok(format!("leadership moved from n{old} to n{new} in {took}"))
    }

    pub(crate) async fn membership(&mut self) -> SelfTestResult {
        let leader = self.leader(|_, _| true).await?;
        let leaving = if leader == 3 { 2 } else { 3 };
        let has_left = |_, voters: &BTreeSet<u32>| !voters.contains(&leaving);
        let (_, took) = self.change(AdminRequest::Remove(leaving), has_left).await?;
        Ok(format!("n{leaving} was removed from a three-node cluster in {took}"))
    }

    pub(crate) async fn stop(self) {
        for child in &self.children {
            end(child).await;
        }
    }
}
