//! Tests with real processes and proxies that faults are healed even if the nemesis dies.

use std::fs;
use std::io::Write;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::json;
use tokio::task::JoinHandle;
use whitewater_processes::{Launch, Spawner};
use whitewater_schedule::cluster::{Endpoint, PollInterval, ProcessState};
use whitewater_schedule::nemesis::Statement;
use whitewater_schedule::rng::SeededRng;
use whitewater_target::{
    BUNDLED, BoxFuture, Client, LeaderHint, NodeSetup, NodeStatus, Probe, Profile, ServerBuild,
    Target, by_name,
};

use super::sources::TraceTail;
use super::*;
use crate::observe::ObserverConfig;

const DEADLINE: Duration = Duration::from_secs(10);
/// A duration longer than any test.
const LONG_MS: u64 = 600_000;

/// A target whose nodes only sleep. Node 1 reports that it is the leader.
struct Sleepers {
    bundled: Arc<dyn Target>,
    /// Makes the next start panic.
    panics: AtomicBool,
}

impl Target for Sleepers {
    fn name(&self) -> &'static str {
        "sleepers"
    }

    fn profile(&self) -> Profile {
        self.bundled.profile()
    }

    fn launch(&self, node: &NodeSetup) -> Launch {
        assert!(!self.panics.swap(false, Ordering::SeqCst), "deliberate panic for this test");
        let arguments = vec!["600".into()];
        Launch { program: "sleep".into(), arguments, ..Launch::into_log(&node.log) }
    }

    fn client(&self, nodes: BTreeMap<u32, SocketAddr>, leader: LeaderHint) -> Box<dyn Client> {
        self.bundled.client(nodes, leader)
    }

    fn probe(&self, _nodes: &BTreeMap<u32, NodeSetup>) -> Option<Arc<dyn Probe>> {
        Some(Arc::new(FirstLeads))
    }
}

struct FirstLeads;

impl Probe for FirstLeads {
    fn status(&self, node: u32, _deadline: Duration) -> BoxFuture<'_, Result<NodeStatus, String>> {
        let role = if node == 1 { "leader" } else { "follower" }.to_owned();
        Box::pin(async { Ok(NodeStatus { role, term: 1, ..NodeStatus::default() }) })
    }
}

struct Fixture {
    target: Arc<Sleepers>,
    cluster: Arc<Cluster>,
    network: Arc<Network>,
    recorder: Recorder,
    folder: tempfile::TempDir,
}

impl Drop for Fixture {
    fn drop(&mut self) {
        for node in self.cluster.numbers() {
            let _ = self.cluster.kill(node);
        }
    }
}

impl Fixture {
    async fn new() -> (Self, Arc<RealBackend>) {
        let folder = tempfile::tempdir().unwrap();
        let recorder = Recorder::create(folder.path()).unwrap();
        let bundled = by_name(BUNDLED, &ServerBuild::default()).unwrap();
        let target = Arc::new(Sleepers { bundled, panics: AtomicBool::new(false) });
        let setup = |number: u32| {
            let (data_dir, log) =
                (folder.path().join(format!("data{number}")), folder.path().join("log"));
            let first = NodeSetup::first(number, "test", &Arc::default(), data_dir, log);
            NodeSetup { is_first_start: false, ..first }
        };
        let setups = (1..=3).map(setup).collect();
        let spawner = Spawner::new().unwrap();
        let cluster = Cluster::new(spawner, setups, target.clone(), recorder.clone());
        let cluster = Arc::new(cluster);
        (1..=3).for_each(|node| cluster.start(node).unwrap());
        let nowhere: SocketAddr = "127.0.0.1:1".parse().unwrap();
        let nodes = (1..=3).map(|node| (node, vec![nowhere])).collect();
        let ip = IpAddr::V4(Ipv4Addr::LOCALHOST);
        let network = Arc::new(Network::open(ip, &nodes, 1, SeededRng::new(1, 0)).await.unwrap());
        let probe = target.probe(&BTreeMap::new());
        let watch =
            ObserverConfig { probe, pace: PollInterval::default(), leader: LeaderHint::default() };
        let observer = Arc::new(Observer::start(cluster.clone(), watch, recorder.clone()));
        let timing = Timing::default();
        let field = RealBackend::new(cluster.clone(), network.clone(), None, observer, timing);
        let field = Arc::new(field);
        (Self { target, cluster, network, recorder, folder }, field)
    }

    /// Injects these faults all at once, each for the given duration.
    fn inject(&self, field: &Arc<RealBackend>, faults: &[(&str, u64)]) -> JoinHandle<()> {
        let planned = faults.iter().zip(1..).map(|((fault, duration_ms), id)| Statement {
            id,
            fault: (*fault).to_owned(),
            duration_ms: *duration_ms,
            pick: 1,
            ..Statement::default()
        });
        self.execute(field, &planned.collect::<Vec<_>>())
    }

    fn execute(&self, field: &Arc<RealBackend>, planned: &[Statement]) -> JoinHandle<()> {
        let mut interpreter = Interpreter::new(planned, 1, monotonic_ns());
        let (field, recorder) = (field.clone(), self.recorder.clone());
        let traces = self.folder.path().to_owned();
        let (updates, _) = mpsc::unbounded_channel();
        tokio::spawn(async move { field.run(&mut interpreter, &recorder, &traces, &updates).await })
    }

    fn rule(&self) -> Rule {
        self.network.direction(Endpoint::Node(1), Endpoint::Node(2)).unwrap().current()
    }

    fn is_stopped(&self) -> bool {
        self.cluster.process(1) == ProcessState::Stopped
    }

    async fn until(&self, condition: &str, fact: impl Fn(&Self) -> bool) {
        let waiting = async {
            while !fact(self) {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        };
        let seen = tokio::time::timeout(DEADLINE, waiting).await;
        assert!(seen.is_ok(), "{condition}: n1 {:?}, {:?}", self.cluster.process(1), self.rule());
    }

    /// Pauses and isolates the leader, then aborts the nemesis.
    async fn inject_and_abort(&self, field: &Arc<RealBackend>) {
        let faults = [("pause-leader", LONG_MS), ("partition-isolate-leader", LONG_MS)];
        let work = self.inject(field, &faults);
        self.until("both faults are active", |it| it.is_stopped() && it.rule() == Rule::Block)
            .await;
        work.abort();
        assert!(work.await.unwrap_err().is_cancelled());
    }
}

#[tokio::test]
async fn a_new_file_triggers_a_kill() {
    let (fixture, field) = Fixture::new().await;
    let data = fixture.folder.path().join("data2");
    fs::create_dir(&data).unwrap();
    let waits = json!({
        "id": 1, "fault": "kill-random", "at_ms": 0, "duration_ms": 50, "pick": 1,
        "trigger": {"on": "new-file", "within_ms": LONG_MS},
    });
    let work = fixture.execute(&field, &[serde_json::from_value(waits).unwrap()]);
    fixture
        .until("the fault is over", |_| {
            fs::write(data.join(format!("{}.tmp", monotonic_ns())), "x").unwrap();
            work.is_finished()
        })
        .await;
    fixture.recorder.flush().unwrap();
    let records = fs::read_to_string(fixture.folder.path().join("faults.jsonl")).unwrap();
    assert!(records.contains(" ms after n2 created the file "), "{records}");
    assert!(records.contains("n2: exited with signal 9 after "), "{records}");
}

#[tokio::test]
async fn healing_undoes_the_faults_of_an_aborted_nemesis() {
    let (fixture, field) = Fixture::new().await;
    fixture.inject_and_abort(&field).await;
    assert!(fixture.is_stopped() && fixture.rule() == Rule::Block, "the faults are still active");
    assert_eq!(field.heal().await, Vec::<String>::new());
    assert!(!fixture.is_stopped());
    assert_eq!(fixture.rule(), Rule::Pass);
    assert!(field.active_acts().acts.is_empty());
    assert_eq!(field.heal().await, Vec::<String>::new(), "healing twice is harmless");
}

#[tokio::test]
async fn dropping_the_backend_heals_active_faults() {
    let (fixture, field) = Fixture::new().await;
    fixture.inject_and_abort(&field).await;
    drop(field);
    assert_eq!(fixture.rule(), Rule::Pass);
    fixture.until("the leader runs", |it| !it.is_stopped()).await;
}

#[tokio::test]
async fn healing_undoes_all_faults_after_a_panic() {
    let (fixture, field) = Fixture::new().await;
    let work =
        fixture.inject(&field, &[("kill-leader", 300), ("partition-isolate-leader", LONG_MS)]);
    fixture.until("the links are cut", |it| it.rule() == Rule::Block).await;
    // The killed node is restarted when its fault ends.
    fixture.target.panics.store(true, Ordering::SeqCst);
    assert!(work.await.unwrap_err().is_panic());
    assert!(matches!(fixture.cluster.process(1), ProcessState::Down(_)));
    assert_eq!(field.heal().await, Vec::<String>::new());
    fixture
        .until("the leader runs", |it| matches!(it.cluster.process(1), ProcessState::Runs(_)))
        .await;
    assert_eq!(fixture.rule(), Rule::Pass);
    assert!(field.active_acts().acts.is_empty());
}

#[test]
fn only_new_and_complete_trace_lines_are_read() {
    let folder = tempfile::tempdir().unwrap();
    let mut file = fs::File::create(folder.path().join("n2.jsonl")).unwrap();
    let line = |term: u64, time_ns: u64| {
        format!(
            r#"{{"node":2,"boot":1,"seq":1,"time_ns":{time_ns},"term":{term},"role":"leader","event":"leader","votes":[2],"last":{{"index":1,"term":1}},"chain":"00000000000000ff"}}"#
        )
    };
    writeln!(file, "{}", line(3, 5)).unwrap();
    let mut tail = TraceTail::from_now(folder.path());
    assert_eq!(tail.read(), []);
    let next = line(4, 9);
    let (head, rest) = next.split_at(40);
    write!(file, "{head}").unwrap();
    assert_eq!(tail.read(), []);
    writeln!(file, "{rest}").unwrap();
    let events: Vec<String> = tail.read().iter().map(TriggerEvent::describe).collect();
    assert_eq!(events, ["n2 led term 4"]);
    assert_eq!(tail.read(), []);
}
