//! Golden scripts for a single client: the requests it sends, its waits and the events it records.
//!
//! A script starts with `client NUMBER`, in a three-node cluster by default. Each command prints
//! the recorded events and the client's next step. Set `UPDATE_GOLDENFILES=1` to regenerate the
//! expected output for review.

use std::collections::{BTreeSet, VecDeque};
use std::error::Error;
use std::time::Duration;

use bytes::Bytes;
use whitewater_history::event::{Event, Process};
use whitewater_schedule::plan::WorkloadPlan;
use whitewater_schedule::workload::catalogue::bytes;
use whitewater_schedule::workload::{Action, Probing, transactions};
use whitewater_target::{
    Answer, Answered, Change, ClientError, Committed, ListValue, Next, Request, Transaction,
    TransactionStep,
};

use super::follow_up::DRAIN_TRIES;
use super::progress::OperationProgress;
use super::*;
use crate::clients::{Method, Task, Work};

/// The script commands. Times are in milliseconds.
#[derive(Debug, goldenscript::Command)]
enum Line {
    /// Creates a new client.
    Client {
        number: u32,
        #[arg(key)]
        nodes: Option<u32>,
        #[arg(key)]
        pause: Option<u64>,
        #[arg(key)]
        doze: Option<u64>,
        #[arg(key)]
        reads_back: Option<u32>,
        #[arg(key)]
        eager: Option<u32>,
        #[arg(key)]
        trusting: Option<u32>,
        #[arg(key)]
        repeats: Option<u32>,
        #[arg(key)]
        sessionless: Option<u32>,
    },
    /// A node acknowledged another client's write to the second key.
    Acknowledged(u32),
    /// Starts the generated workload.
    Load,
    /// Stops all work.
    Stop,
    /// Adds a read to the final operations.
    Read(String),
    /// Adds a write to the final operations.
    Write { key: String, value: u64 },
    /// Adds a CAS to the final operations.
    Cas { key: String, from: u64, to: u64 },
    /// Adds a set insertion, emulated with a CAS loop, to the final operations.
    Add { key: String, element: u64 },
    /// Adds a transaction to the final operations. It reads the first key and appends 99 to the
    /// second.
    Txn { read: String, append: String },
    /// Response: the transaction committed, and its reads returned these stored values.
    Committed(Vec<String>),
    /// Response: the transaction was aborted.
    Aborted,
    /// Prints the number of final operations that failed.
    Unanswered,
    /// Advances the clock.
    Pass(u64),
    /// Ends the current wait.
    Wake,
    /// Response: a session was opened.
    Opened(u64),
    /// Response: the write succeeded.
    Written,
    /// Response: the value that was read.
    Value(#[arg(optional)] String),
    /// Response: the CAS found this value instead.
    Mismatch(String),
    /// Response: the CAS found another value, without saying which.
    Another,
    /// Response: another node is the leader.
    Redirect(u32),
    /// Response: there is no leader.
    Later,
    /// The connection is refused.
    Refused,
    /// The connection is reset.
    Reset,
    /// The request times out.
    Silent,
    /// Response: the session is unknown.
    Lost,
    /// Response: the request is invalid.
    Wrong,
}

/// A script gives a response although the client has sent nothing.
#[derive(Debug, thiserror::Error)]
#[error("no request is pending")]
struct NoPendingRequest;

/// Runs one script.
struct Script {
    client: Client,
    shared: SharedWorkload,
    now_ns: u64,
    /// The client's current step.
    step: Instruction,
}

impl goldenscript::Runner for Script {
    type Command = Line;

    fn run(
        &mut self,
        line: &Line,
        _context: &goldenscript::Context,
    ) -> Result<String, Box<dyn Error>> {
        let input = match line {
            Line::Wake => {
                let Instruction::Wait { until_ns } = self.step else {
                    return Ok(self.step(Input::Woken));
                };
                self.now_ns = self.now_ns.max(until_ns);
                Input::Woken
            }
            Line::Opened(id) => self.answer(Answered::Opened(*id)),
            Line::Committed(reads) => {
                let reads = reads.iter().map(|it| ListValue::from_stored(Some(it.as_bytes())));
                Input::Response(Ok(Reply::Committed(Committed::new(reads.collect()))))
            }
            Line::Aborted => Input::Response(Err(ClientError::aborted("a conflict"))),
            Line::Written => self.answer(Answered::Written),
            Line::Value(value) if value.is_empty() => self.answer(Answered::Value(None)),
            Line::Value(value) => self.answer(Answered::Value(Some(value.clone().into()))),
            Line::Mismatch(value) => self.answer(Answered::Mismatch(Some(value.clone().into()))),
            Line::Redirect(node) => {
                definite_error(Next::Leader { node: *node, address: String::new() }, "not leader")
            }
            Line::Another => definite_error(Next::Reread, "it holds another value"),
            Line::Later => definite_error(Next::Later, "no leader"),
            Line::Refused => definite_error(Next::Elsewhere, "connection refused"),
            Line::Lost => definite_error(Next::NewSession, "unknown session"),
            Line::Wrong => definite_error(Next::GiveUp, "invalid"),
            Line::Reset => Input::Response(Err(ClientError::unreachable(true, "connection reset"))),
            Line::Silent => {
                let Instruction::Send { deadline_ns, .. } = self.step else {
                    return Err(NoPendingRequest.into());
                };
                let timeout = Duration::from_nanos(deadline_ns - self.now_ns);
                self.now_ns = deadline_ns;
                Input::Response(Err(ClientError::silence(true, timeout)))
            }
            other => return Ok(self.arrange(other)),
        };
        Ok(self.step(input))
    }
}

fn definite_error(next: Next, reason: &str) -> Input {
    Input::Response(Err(ClientError { is_indefinite: false, next, reason: reason.into() }))
}

impl Script {
    fn new() -> Self {
        let probing = Probing { reads_back_once_in: 1, ..Probing::default() };
        let plan = WorkloadPlan { keys: 2, rate: 0, probing, ..WorkloadPlan::for_tests() };
        let shared = SharedWorkload::new(&plan, 3);
        Self { client: client(0, 3), shared, now_ns: 0, step: Instruction::Idle }
    }

    /// Handles the commands that are not inputs to the client.
    fn arrange(&mut self, line: &Line) -> String {
        match line {
            Line::Client {
                number,
                nodes,
                pause,
                doze,
                reads_back,
                eager,
                trusting,
                repeats,
                sessionless,
            } => {
                let nodes = nodes.unwrap_or(3);
                let for_ns = doze.unwrap_or_default() * MILLISECOND;
                self.client = Client::new(ClientSetup {
                    pause_ns: pause.unwrap_or_default() * MILLISECOND,
                    idle: doze.map(|_| IdlePeriod { in_a_million: 1_000_000, for_ns }),
                    probing: Probing {
                        reads_back_once_in: reads_back.unwrap_or_default(),
                        eager_readers: eager.unwrap_or_default(),
                        trusting: trusting.unwrap_or_default(),
                        repeats_once_in: repeats.unwrap_or_default(),
                        leader_readers: u32::from(*number >= setup(*number, nodes).clients),
                        sessionless: sessionless.unwrap_or_default(),
                        ..Probing::default()
                    },
                    ..setup(*number, nodes)
                });
                return self.step(Input::Woken);
            }
            Line::Acknowledged(node) => {
                let operation = Operation { slot: 1, ..Operation::read("k2".into()) };
                self.shared.generator.acknowledged(&operation, *node);
            }
            Line::Load => self.shared.work = Work::Load,
            Line::Stop => self.shared.work = Work::Nothing,
            Line::Read(key) => self.list(key, Action::Read),
            Line::Write { key, value } => self.change(key, Change::Put(bytes(*value))),
            Line::Cas { key, from, to } => {
                self.change(key, Change::Cas { expected: Some(bytes(*from)), new: bytes(*to) });
            }
            Line::Add { key, element } => self.change(key, Change::Add(bytes(*element))),
            Line::Txn { read, append } => {
                let steps = vec![
                    TransactionStep::Read { key: read.clone() },
                    TransactionStep::Append { key: append.clone(), element: 99 },
                ];
                self.list(append, Action::Transaction(steps));
            }
            Line::Unanswered => return self.shared.unanswered.to_string(),
            Line::Pass(time) => self.now_ns += time * MILLISECOND,
            other => unreachable!("{other:?} is an input"),
        }
        String::new()
    }

    fn change(&mut self, key: &str, change: Change) {
        self.list(key, Action::Change(change));
    }

    fn list(&mut self, key: &str, action: Action) {
        let is_loop = matches!(action, Action::Change(Change::Add(_)));
        let method = if is_loop { Method::ByCas } else { Method::Native };
        let task = Task {
            operation: Operation { key: key.into(), slot: 0, action, method, node: None },
            tried: 0,
        };
        match &mut self.shared.work {
            Work::List(list) => list.push_back(task),
            work => *work = Work::List(VecDeque::from([task])),
        }
    }

    /// A response from the requested node, in term 7.
    fn answer(&self, result: Answered) -> Input {
        let Instruction::Send { node, .. } = self.step else { panic!("no request is pending") };
        Input::Response(Ok(Reply::Single(Answer { result, node, term: Some(7) })))
    }

    fn step(&mut self, input: Input) -> String {
        let mut history = Vec::new();
        self.step = self.client.step(self.now_ns, input, &mut self.shared, &mut history);
        let lines = history.iter().map(recorded).chain([self.next()]);
        lines.collect::<Vec<_>>().join("\n")
    }

    fn next(&self) -> String {
        let now = self.now_ns / MILLISECOND;
        match &self.step {
            Instruction::Idle => format!("{now}: rest"),
            Instruction::Wait { until_ns } => {
                format!("{now}: wait until {}", until_ns / MILLISECOND)
            }
            Instruction::Send { node, request, deadline_ns } => {
                let request = match request {
                    Call::Transaction(Transaction { steps, command, .. }) => {
                        format!("{} as {command:?}", transactions::to_history(steps, &[]))
                    }
                    Call::Coordinate(request) => format!("{request:?}"),
                    Call::Custom(key, operation) => format!("{} on {key}", operation.invocation),
                    Call::Single(Request::OpenSession) => "a session".into(),
                    Call::Single(Request::Get { key, leader_only: true }) => {
                        format!("{key}, as a leader")
                    }
                    Call::Single(Request::Get { key, .. }) => key.clone(),
                    Call::Single(Request::Write { key, change, command }) => {
                        format!("{change:?} of {key} as {command:?}")
                    }
                };
                format!("{now}: ask n{node} for {request} until {}", deadline_ns / MILLISECOND)
            }
        }
    }
}

fn recorded(event: &Event) -> String {
    let Event { process: Process::Client(process), kind, f, key, value, .. } = event else {
        panic!("{event:?} is not a client event")
    };
    let mut line = format!("  {process} {kind:?} {f} {} {value}", key.as_deref().unwrap_or("-"));
    let mut add = |name: &str, text: Option<String>| {
        line.extend(text.map(|text| format!(" {name} {text}")));
    };
    add("at", event.node.clone());
    add("term", event.term.map(|term| term.to_string()));
    add("as", event.command.map(|command| format!("{command:?}")));
    add("saw", event.saw.as_ref().map(|saw| saw.is.to_string()));
    add("error:", event.error.clone());
    line
}

fn setup(number: u32, nodes: u32) -> ClientSetup {
    ClientSetup {
        heavy_pause_ns: 0,
        number,
        clients: 10,
        nodes,
        seed: 1,
        deadline_ns: 1_000 * MILLISECOND,
        pause_ns: 0,
        is_grouped: false,
        probing: Probing::default(),
        idle: None,
    }
}

fn client(number: u32, nodes: u32) -> Client {
    Client::new(setup(number, nodes))
}

#[test]
fn pinned_clients_cover_every_node() {
    let pinned_nodes: BTreeSet<u32> = (0..10)
        .filter_map(|client| match Routing::for_client(client, 5) {
            Routing::Pinned(node) => Some(node),
            Routing::Roaming => None,
        })
        .collect();
    assert_eq!(pinned_nodes, (1..=5).collect());
}

#[test]
fn grouped_clients_are_due_together_even_if_one_was_delayed() {
    let mut shared = SharedWorkload::new(&WorkloadPlan::for_tests(), 3);
    shared.work = Work::Load;
    let mut next_due = |number, due_ms: u64| {
        let setup =
            ClientSetup { pause_ns: 10 * MILLISECOND, is_grouped: true, ..setup(number, 3) };
        let mut client = Client { due_ns: due_ms * MILLISECOND, ..Client::new(setup) };
        let now_ns = client.due_ns;
        let history = &mut Vec::new();
        client.wait_until_due(&ClientContext { now_ns, shared: &mut shared, history });
        client.due_ns / MILLISECOND
    };
    assert_eq!([next_due(0, 100), next_due(2, 107)], [110, 110]);
    assert_eq!([next_due(4, 104), next_due(6, 109)], [114, 114]);
}

/// Defines one test per script, and the list used to check that none is missing.
macro_rules! scripts {
    ($($name:ident)*) => {
        const LISTED: &[&str] = &[$(stringify!($name)),*];
        $(
            #[test]
            fn $name() {
                let path = std::path::Path::new(FOLDER).join(stringify!($name));
                goldenscript::run(&mut Script::new(), path).unwrap();
            }
        )*
    };
}

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/clients/client/scripts");

#[test]
fn every_script_in_the_folder_is_run() {
    let names = std::fs::read_dir(FOLDER).unwrap().map(|file| file.unwrap().file_name());
    let mut names: Vec<String> = names.map(|name| name.into_string().unwrap()).collect();
    names.sort();
    assert_eq!(names, LISTED, "the list is in alphabetical order");
}

scripts! {
    a_cas_loop_is_one_operation_decided_by_its_last_cas
    a_client_keeps_its_rate_and_does_not_make_up_for_a_long_wait
    a_failed_session_is_not_retried_immediately
    a_final_operation_is_tried_three_times
    a_final_write_is_never_sent_without_a_session
    a_leader_reader_reads_from_the_current_and_previous_leader
    a_pinned_client_only_reads_and_waits_for_its_node
    a_pinned_client_returns_to_its_node
    a_refused_write_fails_with_its_reason
    a_rejected_cas_records_the_value_it_saw
    a_roaming_client_stays_with_the_leader
    a_sessionless_client_opens_none_and_sends_nothing_twice
    a_transaction_in_a_session_is_resent_unchanged
    a_transaction_without_a_session_is_never_sent_twice
    a_trusting_client_does_not_retry_after_an_error
    a_write_follows_a_redirect_with_the_same_command
    a_write_is_read_back_from_the_previous_leader
    an_acknowledged_write_is_resent_and_recorded_once
    an_idle_client_outlasts_its_session
    an_unanswered_read_fails_and_keeps_the_process
    an_unanswered_write_is_unknown_and_retires_process_and_session
    an_unknown_write_is_not_resent_without_sessions
    an_unknown_write_stays_unknown_after_definite_refusals
    only_an_eager_client_reads_every_write_back
}

#[test]
fn a_cas_loop_retries_until_there_is_no_conflict() {
    let add = Action::Change(Change::Add("7".into()));
    let cas = |expected: Option<&str>, new: &str| {
        let expected = expected.map(|it| Bytes::from(it.to_owned()));
        Ok(Some(Change::Cas { expected, new: new.to_owned().into() }))
    };
    let progress = OperationProgress::new(&add, Method::ByCas);
    assert_eq!(progress.change(&add), Ok(None));
    let progress = progress.after(&Answered::Value(Some("3;".into()))).unwrap();
    assert_eq!(progress.change(&add), cas(Some("3;"), "3;7;"));
    let progress = progress.after(&Answered::Mismatch(Some("3;5;".into()))).unwrap();
    assert_eq!(progress.change(&add), cas(Some("3;5;"), "3;5;7;"));
    assert_eq!(progress.after(&Answered::Written), None);
    let lost = progress.after(&Answered::Mismatch(None)).unwrap();
    assert_eq!(lost.change(&add), cas(None, "7;"));
}

#[test]
fn the_first_update_of_a_key_is_a_plain_write() {
    let first = |change| {
        let action = Action::Change(change);
        OperationProgress::new(&action, Method::FirstWrite).change(&action)
    };
    assert_eq!(first(Change::Append("4;".into())), Ok(Some(Change::Put("4;".into()))));
    assert_eq!(first(Change::Increment("1".into())), Ok(Some(Change::Put("1".into()))));
}

#[test]
fn a_non_numeric_value_is_not_incremented() {
    let count = Action::Change(Change::Increment("1".into()));
    assert!(OperationProgress::Swapping(Some("x".into())).change(&count).is_err());
}

/// Drains `k1` from a server without sessions, which gives these responses. `None` is an unknown
/// outcome, and an empty element means that the queue is empty.
fn drained(responses: &[Option<&'static str>]) -> SharedWorkload {
    let mut script = Script::new();
    script.change("k1", Change::Dequeue);
    let mut responses = responses.iter();
    script.step(Input::Woken);
    while script.step != Instruction::Idle {
        let input = match &script.step {
            Instruction::Send { request: Call::Single(Request::OpenSession), .. } => {
                script.answer(Answered::Opened(NO_SESSION))
            }
            Instruction::Send { .. } => match responses.next().expect("no more dequeues") {
                Some("") => script.answer(Answered::Value(None)),
                Some(element) => script.answer(Answered::Value(Some((*element).into()))),
                None => Input::Response(Err(ClientError::unreachable(true, "reset"))),
            },
            _ => Input::Woken,
        };
        script.step(input);
    }
    assert_eq!(responses.len(), 0, "the drain ended early");
    script.shared
}

#[test]
fn a_drain_continues_after_unknown_outcomes_until_the_queue_is_empty() {
    let element = [None, None, None, None, Some("7")];
    let shared = drained(&[element.repeat(5), vec![None, Some("")]].concat());
    assert_eq!((shared.unanswered, shared.failures.len()), (0, 0));
}

#[test]
fn a_drain_that_keeps_failing_is_reported_with_its_key_and_error() {
    let shared = drained(&[None; DRAIN_TRIES as usize]);
    assert_eq!((shared.unanswered, shared.failures), (1, vec!["dequeue of k1: reset".to_owned()]));
}

#[test]
fn a_burst_client_abandons_its_first_writes_and_waits_for_its_last() {
    for (impatient, writes) in [(true, 8), (false, 1)] {
        let probing = Probing { burst_clients: 1, impatient, ..Probing::default() };
        let client = Client::new(ClientSetup { clients: 4, probing, ..setup(4, 3) });
        let mut script = Script { client, ..Script::new() };
        let until_ns = 9_000 * MILLISECOND;
        script.shared.work = Work::Load;
        script.shared.burst =
            Some(whitewater_schedule::workload::Burst { node: 3, at_ns: 0, until_ns });
        let mut deadlines = Vec::new();
        for _ in 0..100 {
            let input = match &script.step {
                Instruction::Send { node, request, deadline_ns } => {
                    assert!(*node == 3 && request.is_write());
                    deadlines.push(*deadline_ns);
                    Input::Response(Err(ClientError::silence(true, Duration::ZERO)))
                }
                _ => Input::Woken,
            };
            script.step(input);
        }
        assert_eq!((deadlines.len(), deadlines.pop()), (writes, Some(until_ns)));
        assert!(deadlines.iter().all(|it| *it < 100 * MILLISECOND));
    }
}

#[test]
fn a_roaming_client_does_not_stay_at_a_node_that_knows_no_leader() {
    for (leaves_leaderless, after_ms) in [(true, 0..100), (false, 900..1_100)] {
        let probing = Probing { leaves_leaderless, ..Probing::default() };
        let mut client = Client::new(ClientSetup { probing, ..setup(0, 3) });
        (client.session, client.routing, client.node) = (Some((1, 0)), Routing::Roaming, 1);
        let mut script = Script { client, ..Script::new() };
        script.shared.work = Work::Load;
        for _ in 0..1_000 {
            let input = match script.step {
                Instruction::Send { node: 1, .. } => definite_error(Next::Later, "no leader"),
                Instruction::Send { .. } => break,
                Instruction::Wait { until_ns } => {
                    script.now_ns = until_ns;
                    Input::Woken
                }
                _ => Input::Woken,
            };
            script.step(input);
        }
        assert!(after_ms.contains(&(script.now_ns / MILLISECOND)), "{}", script.now_ns);
    }
}

#[test]
fn the_load_decides_which_clients_write() {
    use whitewater_schedule::workload::Load;
    let writes = |number, load| {
        let probing = Probing { burst_clients: 1, flood_clients: 1, ..Probing::default() };
        let mut client = Client::new(ClientSetup { clients: 4, probing, ..setup(number, 3) });
        client.is_sessionless = true;
        let mut script = Script { client, ..Script::new() };
        (script.shared.work, script.shared.load) = (Work::Load, load);
        (0..200).any(|_| {
            script.step(match script.step {
                Instruction::Send { .. } => definite_error(Next::Later, "no leader"),
                _ => Input::Woken,
            });
            script.now_ns += 400 * MILLISECOND;
            matches!(&script.step, Instruction::Send { request, .. } if request.is_write())
        })
    };
    let loads = [Load::ReadOnly, Load::Usual, Load::Heavy, Load::Flood];
    assert_eq!(loads.map(|load| writes(0, load)), [false, true, true, true]);
    assert_eq!(loads.map(|load| writes(4, load)), [false, false, true, true]);
    assert_eq!(loads.map(|load| writes(5, load)), [false, false, false, true]);
}

#[test]
fn a_writer_leaves_a_minority_that_redirects_to_its_old_leader() {
    for (old, follower) in (1..=5).flat_map(|old| (1..=5).map(move |follower| (old, follower))) {
        let mut script = Script { client: client(0, 5), ..Script::new() };
        (script.client.node, script.client.is_sessionless) = (old, true);
        script.shared.work = Work::Load;
        script.step(Input::Woken);
        loop {
            assert!(script.now_ns < 2_500 * MILLISECOND, "it stays with n{old} and n{follower}");
            let input = match script.step {
                Instruction::Send { node, .. } if node != old && node != follower => break,
                Instruction::Send { node, deadline_ns, .. } if node == old => {
                    script.now_ns = deadline_ns;
                    Input::Response(Err(ClientError::silence(true, Duration::ZERO)))
                }
                Instruction::Send { .. } => {
                    definite_error(Next::Leader { node: old, address: String::new() }, "redirect")
                }
                Instruction::Wait { until_ns } => {
                    script.now_ns = script.now_ns.max(until_ns);
                    Input::Woken
                }
                Instruction::Idle => unreachable!("the load has no end"),
            };
            script.step(input);
        }
    }
}
