//! Follows a run in progress, and summarizes its newly recorded lines for the live page.

use serde::Serialize;
use serde::de::DeserializeOwned;
use whitewater_checker::Verdict;
use whitewater_checker::recording::fault::Scope;
use whitewater_checker::recording::observation::{ProcessChange, ProcessEvent, StatusPoll};
use whitewater_checker::store::run_folder::{HISTORY, PROCESSES, PlanOutline, STATUS};
use whitewater_engine::record::tail::Tail;
use whitewater_engine::store::RunFolder;
use whitewater_history::event::{Event, EventType, Process};
use whitewater_history::internal::SharedSort;

use crate::console::stored_runs::read_record;

#[derive(Debug)]
pub(super) struct Follower {
    folder: RunFolder,
    history: Tail,
    status: Tail,
    processes: Tail,
    live: Live,
}

/// The data for the live page, sent as JSON. Times are milliseconds since the start of the run.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(super) struct Live {
    run: String,
    scenario: String,
    is_running: bool,
    phase: String,
    verdict: Option<Verdict>,
    headline: String,
    now_ms: u64,
    /// The numbers of completed operations: successful, failed, and with an unknown outcome.
    operations: [u64; 3],
    seconds: Vec<[u64; 3]>,
    nodes: Vec<FollowedNode>,
    faults: Vec<Fault>,
    #[serde(skip)]
    began_ns: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
struct FollowedNode {
    name: String,
    /// The node's role changes, as (time, role, term).
    turns: Vec<(u64, &'static str, u64)>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
struct Fault {
    id: u64,
    name: String,
    class: &'static str,
    sign: &'static str,
    nodes: Vec<String>,
    from_ms: u64,
    to_ms: Option<u64>,
}

/// The update that one recorded line makes to the page's data.
type Change = Box<dyn FnOnce(&mut Live)>;

impl Follower {
    pub(super) fn new(folder: RunFolder) -> Self {
        let plan = PlanOutline::read(&folder.path).ok().flatten().unwrap_or_default();
        let faults = match plan.families.as_slice() {
            [] => "no faults".to_owned(),
            families => families.join(", "),
        };
        let live = Live {
            run: folder.id.clone(),
            scenario: format!("{} · {faults}", plan.workload.name),
            nodes: (1..=plan.nodes).map(|node| FollowedNode::named(format!("n{node}"))).collect(),
            ..Live::default()
        };
        let [history, status, processes] =
            [HISTORY.path(&folder.path), STATUS.path(&folder.path), PROCESSES.path(&folder.path)]
                .map(Tail::from_start);
        Self { folder, history, status, processes, live }
    }

    pub(super) fn run(&self) -> &str {
        &self.folder.id
    }

    pub(super) fn poll(&mut self) -> &Live {
        self.live.is_running = self.folder.is_running();
        // The run's record exists once it has been checked. By then its files are compressed.
        if let Ok(Some(record)) = read_record(&self.folder) {
            self.live.verdict = Some(record.verdict);
            self.live.headline = whitewater_reports::sentences(&record).0;
        }
        // The files are read one after another, so their updates have to be sorted by time.
        let mut updates: Vec<(u64, Change)> = Vec::new();
        for event in lines::<Event>(&mut self.history) {
            updates.push((event.time_ns, Box::new(move |live| live.event(&event))));
        }
        for event in lines::<ProcessEvent>(&mut self.processes) {
            updates.push((event.time_ns, Box::new(move |live| live.process(&event))));
        }
        for poll in lines::<StatusPoll>(&mut self.status) {
            updates.push((poll.time_ns, Box::new(move |live| live.poll(&poll))));
        }
        updates.order_by_key(|(time_ns, _)| *time_ns);
        updates.into_iter().for_each(|(_, change)| change(&mut self.live));
        &self.live
    }
}

/// Parses the new lines of a file. Invalid lines are skipped, because this view does not affect the
/// verdict.
fn lines<T: DeserializeOwned>(tail: &mut Tail) -> Vec<T> {
    let bytes = tail.read_new_lines().unwrap_or_default();
    let parsed = bytes.split(|byte| *byte == b'\n').map(serde_json::from_slice);
    parsed.filter_map(Result::ok).collect()
}

impl FollowedNode {
    fn named(name: String) -> Self {
        Self { name, turns: Vec::new() }
    }

    fn turn(&mut self, at_ms: u64, role: &'static str, term: u64) {
        let last = self.turns.last();
        // The files are read one after another, so an update may arrive after a newer one. Ignore
        // it then.
        let is_late = last.is_some_and(|(from_ms, ..)| *from_ms > at_ms);
        let is_known = last.is_some_and(|(_, known, its)| (*known, *its) == (role, term));
        if !is_late && !is_known {
            self.turns.push((at_ms, role, term));
        }
    }

    fn term(&self) -> u64 {
        self.turns.last().map_or(0, |(.., term)| *term)
    }
}

impl Live {
    fn ms(&mut self, time_ns: u64) -> u64 {
        let began_ns = *self.began_ns.get_or_insert(time_ns);
        let ms = time_ns.saturating_sub(began_ns) / 1_000_000;
        self.now_ms = self.now_ms.max(ms);
        ms
    }

    fn node(&mut self, name: &str) -> &mut FollowedNode {
        let at = self.nodes.iter().position(|node| node.name == name).unwrap_or_else(|| {
            self.nodes.push(FollowedNode::named(name.to_owned()));
            self.nodes.len() - 1
        });
        &mut self.nodes[at]
    }

    fn event(&mut self, event: &Event) {
        let at_ms = self.ms(event.time_ns);
        if event.process == Process::Nemesis {
            return self.nemesis(event, at_ms);
        }
        let outcome = match event.kind {
            EventType::Invoke => return,
            EventType::Ok => 0,
            EventType::Fail => 1,
            EventType::Info => 2,
        };
        self.operations[outcome] += 1;
        let second = usize::try_from(at_ms / 1_000).unwrap_or(usize::MAX - 1);
        if self.seconds.len() <= second {
            self.seconds.resize(second + 1, [0; 3]);
        }
        self.seconds[second][outcome] += 1;
    }

    fn nemesis(&mut self, event: &Event, at_ms: u64) {
        let value = &event.value;
        let text = |field: &str| value[field].as_str().unwrap_or_default().to_owned();
        match event.f.as_str() {
            "phase" => self.phase = text("name"),
            "start" => {
                let scope: Scope =
                    serde_json::from_value(value["scope"].clone()).unwrap_or_default();
                let (class, sign) = whitewater_reports::fault_look(scope);
                let nodes = value["nodes"].as_array().into_iter().flatten();
                let nodes: Vec<String> =
                    nodes.filter_map(|node| node.as_str().map(str::to_owned)).collect();
                if scope == Scope::ProcessPaused {
                    for node in &nodes {
                        let node = self.node(node);
                        node.turn(at_ms, "paused", node.term());
                    }
                }
                let id = value["fault"].as_u64().unwrap_or_default();
                let name = text("name");
                let from_ms = at_ms;
                self.faults.push(Fault { id, name, class, sign, nodes, from_ms, to_ms: None });
            }
            "heal" => {
                let id = value["fault"].as_u64().unwrap_or_default();
                let open = |fault: &&mut Fault| fault.id == id && fault.to_ms.is_none();
                if let Some(fault) = self.faults.iter_mut().rev().find(open) {
                    fault.to_ms = Some(at_ms);
                }
            }
            _ => {}
        }
    }

    fn process(&mut self, event: &ProcessEvent) {
        let at_ms = self.ms(event.time_ns);
        if let ProcessChange::Exited { .. } = event.change {
            let node = self.node(&event.node);
            node.turn(at_ms, "down", node.term());
        }
    }

    fn poll(&mut self, poll: &StatusPoll) {
        let at_ms = self.ms(poll.time_ns);
        let role = match poll.role.as_str() {
            "leader" => "leader",
            "candidate" | "pre_candidate" => "candidate",
            _ => "follower",
        };
        self.node(&poll.node).turn(at_ms, role, poll.term);
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use whitewater_engine::store::Store;

    const HISTORY_TEXT: &str = r#"{"process":"nemesis","type":"info","f":"phase","value":{"name":"faults"},"time_ns":1000000000}
{"process":1,"type":"invoke","f":"write","key":"k","value":1,"time_ns":1100000000}
{"process":1,"type":"ok","f":"write","key":"k","value":1,"time_ns":1200000000}
{"process":"nemesis","type":"info","f":"start","value":{"fault":1,"name":"SIGSTOP a follower","nodes":["n2"],"scope":"process-paused"},"time_ns":2500000000}
{"process":1,"type":"info","f":"write","key":"k","value":2,"time_ns":2600000000}
"#;
    const POLLS: &str = r#"{"node":"n1","time_ns":1050000000,"role":"leader","term":3,"commit":1,"applied":1}
{"node":"n1","time_ns":1150000000,"role":"leader","term":3,"commit":1,"applied":1}
{"node":"n2","time_ns":1160000000,"role":"follower","term":3,"commit":1,"applied":1}
"#;

    #[test]
    fn the_live_view_shows_the_progress_and_counts_each_line_once() {
        let folder = tempfile::tempdir().unwrap();
        let store = Store::new(folder.path().to_owned());
        let run = store.create("2026-11-24T06:40:00Z".parse().unwrap(), 2).unwrap();
        let plan = r#"{"nodes":2,"families":["pause"],"workload":{"name":"register"}}"#;
        fs::write(run.join("plan.json"), plan).unwrap();
        fs::write(run.join("history.jsonl"), HISTORY_TEXT).unwrap();
        fs::write(run.join("status.jsonl"), POLLS).unwrap();
        let exit = r#"{"node":"n1","time_ns":3000000000,"pid":7,"change":"exited","how":"signal 9","expected":true}"#;
        fs::write(run.join("processes.jsonl"), format!("{exit}\n")).unwrap();
        let held = run.lock_running();
        let mut follower = Follower::new(store.list().unwrap().remove(0));
        let live = follower.poll().clone();
        assert!(live.is_running && live.verdict.is_none());
        assert_eq!((live.scenario.as_str(), live.phase.as_str()), ("register · pause", "faults"));
        assert_eq!((live.now_ms, live.operations), (2_000, [1, 0, 1]));
        assert_eq!(live.seconds, [[1, 0, 0], [0, 0, 1]]);
        assert_eq!(live.nodes[0].turns, [(50, "leader", 3), (2_000, "down", 3)]);
        assert_eq!(live.nodes[1].turns, [(160, "follower", 3), (1_500, "paused", 3)]);
        assert_eq!((live.faults[0].from_ms, live.faults[0].to_ms), (1_500, None));
        assert_eq!(*follower.poll(), live, "there are no new lines");
        drop(held);
        assert!(!follower.poll().is_running);
    }
}
