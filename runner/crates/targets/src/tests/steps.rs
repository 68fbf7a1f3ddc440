//! Runs the steps of a transcript against a target, through the interface that the engine uses.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;
use whitewater_processes::Launch;

use super::mock::Mock;
use crate::{
    AdminRequest, Change, Client, ClientError, LeaderHint, NodeAddress, NodeSetup, NodeStatus,
    Request, ServerBuild, SetupStep, Target, TargetSource, Transaction, TransactionStep,
    coordination, load,
};

const TIME: Duration = Duration::from_secs(60);

/// A target with three nodes. All requests go to n1, which is the mock server.
pub(super) struct Fixture {
    pub(super) target: Arc<dyn Target>,
    client: Option<Box<dyn Client>>,
    leader: LeaderHint,
    nodes: BTreeMap<u32, NodeSetup>,
    pub(super) mock: Mock,
    /// The deadline of a client operation.
    pub(super) time: Duration,
    watches: u64,
    folder: TempDir,
}

/// A value in TOML's inline form.
fn inline(value: &Value) -> String {
    match value {
        Value::Array(all) => format!("[{}]", Vec::from_iter(all.iter().map(inline)).join(", ")),
        Value::Object(_) => format!("{{ {} }}", entries(value).join(", ")),
        _ => value.to_string(),
    }
}

fn entries(table: &Value) -> Vec<String> {
    let all = table.as_object().unwrap().iter();
    all.map(|(key, value)| format!("{key:?} = {}", inline(value))).collect()
}

impl Fixture {
    /// Loads a target file, in which `command` and `ports` are optional.
    pub(super) async fn new(file: &Value) -> Result<Self, String> {
        let mut file = file.clone();
        let table = file.as_object_mut().unwrap();
        table.entry("command").or_insert("server".into());
        if !table.contains_key("kind") {
            table.entry("ports").or_insert(json!(["client", "admin"]));
        }
        let folder = tempfile::tempdir().unwrap();
        let mock = Mock::start(folder.path()).await;
        let path = folder.path().join("t.toml");
        std::fs::write(&path, entries(&file).join("\n")).unwrap();
        let source = TargetSource::Name(path.to_str().unwrap());
        let target = load(source, &ServerBuild::default(), true).map_err(|it| it.to_string())?;

        let numbers = mock.ports.iter().copied().chain(7_003..);
        let ports: Vec<_> = target.profile().ports.into_iter().zip(numbers).collect();
        let address = |node| NodeAddress { host: [127, 0, 0, node].into(), ports: ports.clone() };
        let addresses = Arc::new((1..=3).map(|node| (node.into(), address(node))).collect());
        let setup = |node| {
            let data = folder.path().join(format!("n{node}"));
            (node, NodeSetup::first(node, "c", &addresses, data, folder.path().join("log")))
        };
        let nodes: BTreeMap<u32, NodeSetup> = (1..=3).map(setup).collect();
        // The target learns the nodes' addresses when they are started.
        nodes.values().for_each(|node| drop(target.launch(node)));
        Ok(Self {
            target,
            client: None,
            leader: LeaderHint::default(),
            nodes,
            mock,
            time: TIME,
            watches: 0,
            folder,
        })
    }

    /// Runs a step of a transcript with its replies, and returns it with the actual requests and result.
    pub(super) async fn run(&mut self, step: &str) -> String {
        let script: Vec<&str> = step.lines().filter(|it| it.starts_with(['>', '<'])).collect();
        self.mock.script().replies = script[1..].iter().map(|it| it[2..].to_owned()).collect();
        let (verb, rest) = script[0][2..].split_once(' ').unwrap_or((&script[0][2..], ""));
        let result = self.result(verb, rest).await.unwrap_or_else(|| "not supported".into());
        let requests = std::mem::take(&mut self.mock.script().requests);
        let lines = requests.into_iter().chain(result.lines().map(|it| format!("= {it}")));
        let mut output: String = lines.map(|it| format!("  {}\n", it.trim_end())).collect();
        output = output.replace(self.folder.path().to_str().unwrap(), "HERE");
        for (port, name) in self.mock.ports.iter().zip(["PORT1", "PORT2"]) {
            output = output.replace(&port.to_string(), name);
        }
        format!("{}\n{output}", script.join("\n"))
    }

    async fn result(&mut self, verb: &str, rest: &str) -> Option<String> {
        let target = self.target.clone();
        Some(match verb {
            "launch" | "prepare" | "services" | "hosts" => self.start(verb, rest)?,
            "step" => self.setup_step(rest).await,
            "ready" => match target.cluster_setup()?.check_ready(&self.nodes[&1]) {
                Some(check) => shown(check.await),
                None => shown(target.profile().manner.ready.check(&self.nodes[&1]).await),
            },
            "status" => status(target.probe(&self.nodes)?.status(1, TIME).await),
            "state" => shown(target.probe(&self.nodes)?.state(1, TIME).await),
            "read_local" => shown(target.local_reader(&self.nodes)?.read_local(1, "k", TIME).await),
            "log" => self.log(rest)?,
            "heard" => {
                let listener = target.listener()?;
                listener.heard(1, &serde_json::from_str(rest).unwrap());
                status(listener.status(1, TIME).await)
            }
            "admin" | "start" | "stop" => self.admin(verb, rest).await?,
            "watch" | "lease" => self.coordinate(rest).await,
            "previous" => format!("{:?}", self.client().take_response()?.previous),
            "set_leader" => {
                self.leader.set(1);
                String::new()
            }
            "handover" => handover(&*target, rest),
            _ => self.operation(verb).await,
        })
    }

    fn start(&self, verb: &str, rest: &str) -> Option<String> {
        let node = match rest {
            "first wiped" => NodeSetup { joins: true, ..self.nodes[&1].clone() },
            "first again" => NodeSetup { is_first_start: false, ..self.nodes[&1].clone() },
            "wiped" => NodeSetup { joins: true, ..self.nodes[&2].clone() },
            number => self.nodes[&number.parse().unwrap_or(1)].clone(),
        };
        let lines: Vec<String> = match verb {
            "launch" => vec![command(&self.target.launch(&node))],
            "prepare" => {
                let work = self.target.prepare(&node);
                let files =
                    work.files.iter().map(|(path, text)| format!("{}: {text}", path.display()));
                files.chain(work.commands.iter().map(command)).collect()
            }
            "services" => {
                let services = self.target.cluster_setup()?.services(&node);
                services.iter().map(|it| command(&it.launch)).collect()
            }
            _ => self
                .target
                .capabilities()
                .hosts?
                .list
                .iter()
                .map(|it| it.command.join(" "))
                .collect(),
        };
        Some(lines.join("\n"))
    }

    async fn setup_step(&self, key: &str) -> String {
        let step = SetupStep::ALL.into_iter().find(|it| it.key() == key).unwrap();
        let (setup, node) = (self.target.cluster_setup().unwrap(), &self.nodes[&1]);
        let mut lines = Vec::from_iter(self.target.step(step, node).iter().map(command));
        for request in (0..).map_while(|index| setup.request(step, index, node)) {
            lines.push(shown(request.await));
        }
        lines.join("\n")
    }

    fn log(&self, line: &str) -> Option<String> {
        let events = self.target.log_observer()?.line(1, line);
        let json = |events: Vec<_>| serde_json::to_string(&events).unwrap();
        Some(events.map_or_else(|error| error, json))
    }

    async fn admin(&self, verb: &str, rest: &str) -> Option<String> {
        let admin = self.target.operator(BTreeMap::new())?;
        let request = match (verb, rest) {
            ("start", name) => return Some(shown(admin.start_fault(name, 1, TIME).await)),
            ("stop", name) => return Some(shown(admin.stop_fault(name, 1, TIME).await)),
            (_, "members") => return Some(shown(admin.members(1, TIME).await)),
            (_, "demote") => return Some(shown(admin.demote(1, 2, TIME).await)),
            (_, "set_voters") => return Some(shown(admin.set_voters(1, vec![1, 3], TIME).await)),
            (_, "readdress") => {
                let setup = self.target.cluster_setup()?;
                setup.note_wipe(2);
                setup.switch_address(&self.nodes[&2])?;
                return Some(shown(admin.readdress(1, 2, TIME).await));
            }
            (_, "features") => return Some(format!("{:?}", admin.features())),
            (_, "transfer_any") => AdminRequest::Transfer(None),
            (_, "add") => AdminRequest::AddLearner(2),
            (_, "promote") => AdminRequest::Promote(2),
            (_, "remove") => AdminRequest::Remove(2),
            (_, "transfer") => AdminRequest::Transfer(Some(2)),
            _ => panic!("unknown admin request `{rest}`"),
        };
        Some(shown(admin.ask(1, request, TIME).await))
    }

    fn client(&mut self) -> &mut dyn Client {
        let addresses = self.nodes.iter().map(|(node, it)| (*node, it.address().client_address()));
        let client = self.client.get_or_insert_with(|| {
            let wired = self.target.wired_client(self.mock.channel(), self.leader.clone());
            wired.unwrap_or_else(|| self.target.client(addresses.collect(), self.leader.clone()))
        });
        &mut **client
    }

    pub(super) async fn operation(&mut self, name: &str) -> String {
        let change = match name {
            "read" => None,
            "write" => Some(Change::Put("7".into())),
            "cas" => Some(Change::Cas { expected: Some("6".into()), new: "7".into() }),
            "append" => Some(Change::Append("7".into())),
            "add" => Some(Change::Add("7".into())),
            "increment" => Some(Change::Increment("7".into())),
            "enqueue" => Some(Change::Enqueue("7".into())),
            "dequeue" => Some(Change::Dequeue),
            "acquire" => Some(Change::Acquire("me".into())),
            "release" => Some(Change::Release("me".into())),
            "delete" => Some(Change::Delete),
            "txn" => {
                let steps = Transaction::new(vec![TransactionStep::Read { key: "k".into() }]);
                return outcome(self.client().transact(1, steps, TIME).await.map(|it| it.reads));
            }
            _ => panic!("unknown step `{name}`"),
        };
        let request = match change {
            Some(change) => Request::Write { key: "k".into(), change, command: (0, 1) },
            None => Request::Get { key: "k".into(), leader_only: false },
        };
        let time = self.time;
        outcome(self.client().ask(1, request, time).await.map(|it| it.result))
    }

    async fn coordinate(&mut self, name: &str) -> String {
        use coordination::{Lease, Request, Watch};
        self.watches += 1;
        let (mut watch, mut lease) = (Watch::default(), Lease::default());
        (watch.id, watch.key, watch.from, watch.wait) = (self.watches, "k".into(), 5, TIME);
        watch.is_prefix = name == "prefix";
        (lease.key, lease.holder, lease.id, lease.ttl) =
            ("k".into(), "me".into(), "L".into(), TIME);
        let request = match name {
            "put" => Request::Put { key: "k".into(), value: "7".into() },
            "delete" => Request::Delete { key: "k".into() },
            "compact" => Request::Compact(5),
            "key" | "prefix" => Request::Watch(watch),
            "acquire" => Request::Acquire(lease),
            "renew" => Request::Renew(lease),
            "release" => Request::Release(lease),
            _ => panic!("unknown request `{name}`"),
        };
        outcome(self.client().coordinate(1, request, TIME).await)
    }
}

/// A part of what the engine reads from the target.
fn handover(target: &dyn Target, part: &str) -> String {
    let (profile, capabilities) = (target.profile(), target.capabilities());
    match part {
        "lifecycle" => format!("{:?}", profile.manner),
        "promises" => format!("{:?} {:?}", profile.promised, target.liveness_limit()),
        "panics" => format!("{:?}", profile.panics),
        "faults" => format!("{:?} {}", target.custom_faults(), target.syncs_first_boot()),
        "policy" => format!("{:?}", target.fault_policy()),
        "known" => format!("{:?}", target.known_entries()),
        "events" => format!("{:?}", target.event_sources()),
        "coordination" => format!("{:?}", capabilities.coordination),
        "hosts" => format!("{:?}", capabilities.hosts),
        _ => panic!("unknown part `{part}`"),
    }
}

fn command(launch: &Launch) -> String {
    let variables = launch.environment.iter();
    let variables = variables.map(|(name, it)| format!("{}={}", name.display(), it.display()));
    let arguments = launch.arguments.iter().map(|it| it.display().to_string());
    Vec::from_iter(variables.chain([launch.program.display().to_string()]).chain(arguments))
        .join(" ")
}

fn shown(result: Result<impl Debug, impl ToString>) -> String {
    result.map_or_else(|error| format!("error: {}", error.to_string()), |it| format!("{it:?}"))
}

fn outcome(result: Result<impl Debug, ClientError>) -> String {
    let error = |it: ClientError| {
        format!("{}, {:?}: {it}", if it.is_indefinite { "unknown" } else { "failed" }, it.next)
    };
    result.map_or_else(error, |it| format!("{it:?}"))
}

/// The fields of a status that do not have their default values.
fn status(result: Result<NodeStatus, String>) -> String {
    let Ok(status) = result else { return shown(result) };
    let (mut fields, default) = (json!(status), json!(NodeStatus::default()));
    fields.as_object_mut().unwrap().retain(|name, value| default[name] != *value);
    fields.sort_all_objects();
    format!("{fields} {:?}", status.groups)
}
