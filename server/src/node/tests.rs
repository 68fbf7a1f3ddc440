//! Tests of a node whose effects are only recorded and whose disk is instant.

use std::collections::BTreeSet;
use std::sync::Arc;

use whitewater_raft::event::{Record, Traced};
use whitewater_raft::{Entry, MembershipChange, Paper, Payload, Persist, Position};

use super::*;
use crate::answer::{Answer, Outcome};
use crate::command::{Command, Operation};
use crate::intake::Direct;
use crate::journal::tests::config;
use crate::kv::{Effect, VALUE_BYTES_MAX};
use crate::machine::Reply;

/// The recorded effects. A client is identified by a number.
#[derive(Debug, Default)]
struct RecordedEffects {
    messages: Vec<Message>,
    /// The number of the last persist started.
    persist: u64,
    answers: Vec<(u32, Answer)>,
    addresses: BTreeMap<NodeId, String>,
}

impl Effects for RecordedEffects {
    type Client = u32;

    fn now_ns(&self) -> u64 {
        0
    }
    fn wall_ms(&self) -> u64 {
        0
    }
    fn trace(&mut self, _: &[Record]) {}
    fn log(&mut self, _: &Traced) {}
    fn send(&mut self, message: Message) {
        self.messages.push(message);
    }
    fn persist(&mut self, persist: Persist, _: Option<Bytes>) {
        self.persist = persist.number;
    }
    fn save_snapshot(&mut self, _: SnapshotMeta, _: Bytes) {}
    fn compact(&mut self, _: Index) {}
    fn send_snapshot(&mut self, _: Message, _: Bytes) {}
    fn learn_addresses(&mut self, addresses: &BTreeMap<NodeId, String>) {
        self.addresses.clone_from(addresses);
    }
    fn answer(&mut self, client: u32, answer: Answer) {
        self.answers.push((client, answer));
    }
    fn waits(&self, _: &u32) -> bool {
        true
    }
}

/// Node 1 of three, started from the given disk state.
fn node(recovered: Recovered) -> Node<RecordedEffects> {
    node_among([1, 2, 3].into(), recovered)
}

/// Node 1 as the leader of a single-node cluster.
fn alone() -> Node<RecordedEffects> {
    let mut node = node_among([1].into(), Recovered::default());
    for _ in 0..20 {
        node.tick();
        settle(&mut node);
    }
    assert_eq!(node.status().leader, Some(1));
    node
}

fn node_among(voters: BTreeSet<NodeId>, recovered: Recovered) -> Node<RecordedEffects> {
    let setup = Setup {
        raft: Config {
            pre_vote: false,
            check_quorum: false,
            append_entries_min: 1,
            seed: 7,
            ..config(1, Arc::new(Paper))
        },
        boot: 1,
        mutant: None,
        bootstrap: Membership { voters, ..Membership::default() },
        machine: Machine::default(),
        intake: Box::new(Direct),
        snapshots: SnapshotPolicy { entries: 0, bytes: 0 },
        waiting_max: 100,
        uncommitted_bytes_max: 1 << 20,
        journal: None,
    };
    Node::new(setup, recovered, RecordedEffects::default()).unwrap()
}

/// Executes the node's actions and completes its persists until it is idle.
fn settle(node: &mut Node<RecordedEffects>) {
    loop {
        node.advance();
        let begun = node.effects().persist;
        if node.persists_outstanding() == 0 {
            return;
        }
        node.persisted(begun);
    }
}

/// Makes the node campaign and win with node 2's vote.
fn win(node: &mut Node<RecordedEffects>, term: Term) {
    node.effects().messages.clear();
    for _ in 0..20 {
        node.tick();
        settle(node);
        let is_vote_request =
            |sent: &Message| sent.to == 2 && matches!(sent.body, Body::Vote { .. });
        let Some(vote_request) =
            node.effects().messages.iter().find(|sent| is_vote_request(sent)).cloned()
        else {
            continue;
        };
        let body = Body::VoteReply { granted: true, pre_vote: false };
        node.step(Message { from: 2, to: 1, body, ..vote_request }, None);
        settle(node);
        break;
    }
    let status = node.status();
    assert_eq!((status.role, status.hard_state.term), (Role::Leader, term));
}

fn append(term: Term, prev: Position, entries: Vec<Entry>, commit: Index) -> Message {
    let body = Body::Append { prev, entries, commit, round: 1 };
    Message { from: 2, to: 1, term, request: 100, body }
}

fn command(session: u64, sequence: u64, operation: Operation) -> Command {
    Command::Write { time_ms: 0, session, sequence, key: "k".into(), operation }
}

fn write(node: &mut Node<RecordedEffects>, client: u32) {
    node.write(command(0, 0, Operation::Delete), client);
    settle(node);
}

fn entry(index: Index, term: Term, payload: Payload) -> Entry {
    Entry { index, term, payload }
}

/// A disk state with the given term and `last` no-op entries from that term.
fn recovered(term: Term, last: Index) -> Recovered {
    let entries = (1..=last).map(|index| entry(index, term, Payload::Noop)).collect();
    Recovered { hard_state: HardState { term, vote: None }, entries, ..Recovered::default() }
}

/// The response to a client, if any. Panics if there are several.
fn response(node: &mut Node<RecordedEffects>, client: u32) -> Option<Outcome> {
    let mut answers = node.effects().answers.iter().filter(|(of, _)| *of == client);
    let answer = answers.next()?;
    assert_eq!(answers.next(), None, "client {client} has two answers");
    Some(answer.1.outcome.clone())
}

fn failure_of(node: &mut Node<RecordedEffects>, client: u32) -> Option<Failure> {
    match response(node, client)? {
        Outcome::Failure(failure) => Some(failure),
        other => panic!("client {client} got {other:?}"),
    }
}

/// The kind and message of a client's definite failure.
fn refusal(node: &mut Node<RecordedEffects>, client: u32) -> (FailureKind, String) {
    let failure = failure_of(node, client).expect("the client was answered");
    assert!(!failure.is_indefinite, "{failure:?}");
    (failure.kind, failure.message)
}

/// Node 3 may still hold the old entry at 7, win a later term with it and commit it (Figure 8).
#[test]
fn an_overwritten_command_fails_indefinitely() {
    let mut node = node(recovered(2, 4));
    win(&mut node, 3);
    write(&mut node, 6);
    write(&mut node, 7);
    assert_eq!(node.status().last, Position { index: 7, term: 3 });
    let prev = Position { index: 4, term: 2 };
    node.step(append(4, prev, vec![entry(5, 4, Payload::Noop)], 4), None);
    settle(&mut node);
    assert_eq!(node.status().last, Position { index: 5, term: 4 }, "the rest is truncated");
    win(&mut node, 5);
    write(&mut node, 8);
    assert_eq!(node.status().last, Position { index: 7, term: 5 });
    let failure = failure_of(&mut node, 7).expect("its index was reused");
    assert!(failure.is_indefinite, "{failure:?}");
    assert_eq!(failure.kind, FailureKind::TimedOut);
    assert_eq!(
        (failure_of(&mut node, 6), failure_of(&mut node, 8)),
        (None, None),
        "these are still pending"
    );
}

/// In contrast, once another entry is committed at its index, the command is definitely lost.
#[test]
fn a_command_fails_definitely_once_another_entry_commits_at_its_index() {
    let mut node = node(recovered(2, 4));
    win(&mut node, 3);
    write(&mut node, 6);
    let entries = (5..=6).map(|index| entry(index, 4, Payload::Noop)).collect();
    node.step(append(4, Position { index: 4, term: 2 }, entries, 6), None);
    settle(&mut node);
    let failure = failure_of(&mut node, 6).expect("another entry is committed there");
    assert_eq!((failure.kind, failure.is_indefinite), (FailureKind::LostLeadership, false));
}

fn address(index: Index, term: Term, node: NodeId, address: &str) -> Entry {
    let command = Command::Address { node, address: address.into() };
    entry(index, term, Payload::Command(command.encode()))
}

fn addresses(node: &mut Node<RecordedEffects>) -> Vec<(NodeId, String)> {
    node.effects().addresses.clone().into_iter().collect()
}

/// That member may be needed for a quorum, in which case the entry could never be applied.
#[test]
fn a_restarted_node_reaches_a_member_whose_address_only_its_log_knows() {
    let mut found = recovered(2, 3);
    found.entries.push(address(4, 2, 4, "h:4"));
    let mut node = node(found);
    assert_eq!(node.machine().applied(), 0, "the commit index is not known yet");
    assert_eq!(addresses(&mut node), [(4, "h:4".into())]);
}

#[test]
fn an_address_whose_entry_is_taken_back_counts_no_more() {
    let mut found = recovered(2, 3);
    found.entries.extend([
        address(4, 2, 4, "right:4"),
        address(5, 2, 4, "wrong:4"),
        address(6, 2, 5, "wrong:5"),
    ]);
    let mut node = node(found);
    let wrong = [(4, "wrong:4".into()), (5, "wrong:5".into())];
    assert_eq!(addresses(&mut node), wrong, "the later one counts");
    let prev = Position { index: 4, term: 2 };
    node.step(append(3, prev, vec![entry(5, 3, Payload::Noop)], 4), None);
    settle(&mut node);
    assert_eq!(addresses(&mut node), [(4, "right:4".into())]);
}

/// A node that is killed before the new term is durable restarts in the old one.
#[test]
fn a_term_is_reported_only_once_it_is_durable() {
    let mut node = node(recovered(2, 4));
    let prev = Position { index: 4, term: 2 };
    node.step(append(5, prev, Vec::new(), 4), None);
    node.advance();
    let before = node.status();
    assert_eq!((before.hard_state.term, before.leader), (2, None));
    settle(&mut node);
    let after = node.status();
    assert_eq!((after.hard_state.term, after.leader), (5, Some(2)));
}

#[test]
fn a_change_that_is_refused_leaves_the_addresses_alone() {
    let mut node = alone();
    let add = MembershipChange::AddLearner;
    node.change_membership(add(2), Some("h:2".into()), 1);
    settle(&mut node);
    assert_eq!(response(&mut node, 1), Some(Outcome::Changed));
    let (known, last) = (addresses(&mut node), node.status().last);
    assert_eq!(known, [(2, "h:2".into())]);
    // Add an existing learner and an existing voter again, with a mistyped address.
    for (client, member) in [(2, 2), (3, 1)] {
        node.change_membership(add(member), Some("hh:9".into()), client);
        settle(&mut node);
        assert_eq!(refusal(&mut node, client).0, FailureKind::Invalid);
    }
    assert_eq!((addresses(&mut node), node.status().last), (known, last), "nothing is in the log");
}

#[test]
fn an_append_that_would_be_too_long_is_refused_for_good() {
    let mut node = alone();
    node.write(Command::OpenSession { time_ms: 0, expiry_ms: 1_000 }, 1);
    settle(&mut node);
    assert_eq!(response(&mut node, 1), Some(Outcome::Reply(Reply::Opened(2))));
    node.write(command(2, 1, Operation::Put(vec![0; VALUE_BYTES_MAX].into())), 2);
    settle(&mut node);
    node.write(command(2, 2, Operation::Append("x".into())), 3);
    settle(&mut node);
    let (kind, text) = refusal(&mut node, 3);
    assert_eq!(kind, FailureKind::Invalid);
    assert!(text.contains("4194305") && text.contains("4 MiB"), "{text}");
    assert_eq!(node.machine().get("k").unwrap().len(), VALUE_BYTES_MAX);
    // A retry fails even after the value has shrunk, because the failure was definite.
    write(&mut node, 4);
    node.write(command(2, 2, Operation::Append("x".into())), 5);
    settle(&mut node);
    assert_eq!(refusal(&mut node, 5).0, FailureKind::Invalid);
    assert_eq!(node.machine().get("k"), None);
}

#[test]
fn commands_that_wait_for_a_quorum_are_bounded_in_bytes() {
    let mut node = alone();
    let put = |bytes: usize| command(0, 0, Operation::Put(vec![0; bytes].into()));
    // The first command is admitted whatever its size, but no other until it is applied.
    node.write(put(2 << 20), 1);
    node.write(put(1), 2);
    let (kind, text) = refusal(&mut node, 2);
    assert_eq!(kind, FailureKind::Overloaded);
    assert!(text.contains("bytes"), "{text}");
    settle(&mut node);
    let done = Some(Outcome::Reply(Reply::Effect(Effect::Done)));
    assert_eq!(response(&mut node, 1), done);
    for client in 3..13 {
        node.write(put(200_000), client);
    }
    settle(&mut node);
    let taken = (3..13).filter(|client| response(&mut node, *client) == done).count();
    assert_eq!(taken, 5, "five commands of just over 200 kB fit into 1 MiB");
}

fn at(index: Index, term: Term) -> Position {
    Position { index, term }
}

#[test]
fn applied_commands_free_their_bytes() {
    let mut uncommitted = Uncommitted::new(100);
    assert!(uncommitted.admits(1_000, |_| Some(1)), "one command is always admitted");
    uncommitted.proposed(at(5, 1), 60);
    assert!(uncommitted.admits(40, |_| Some(1)));
    uncommitted.proposed(at(7, 1), 40);
    assert!(!uncommitted.admits(1, |_| Some(1)));
    uncommitted.applied(4);
    assert!(!uncommitted.admits(1, |_| Some(1)));
    uncommitted.applied(6);
    assert!(uncommitted.admits(60, |_| Some(1)) && !uncommitted.admits(61, |_| Some(1)));
}

#[test]
fn overwritten_commands_free_their_bytes() {
    let mut uncommitted = Uncommitted::new(100);
    uncommitted.proposed(at(5, 1), 50);
    uncommitted.proposed(at(6, 1), 50);
    // Another leader has overwritten entry 6.
    assert!(uncommitted.admits(50, |index| Some(if index == 6 { 2 } else { 1 })));
    // Both entries have been truncated.
    assert!(uncommitted.admits(100, |_| None));
    assert_eq!(uncommitted.bytes, 0);
}

#[test]
fn a_node_that_died_between_a_snapshot_and_its_term_follows_no_older_leader() {
    let voted = HardState { term: 3, vote: Some(2) };
    let started = |term| {
        let membership = Membership { voters: [1, 2, 3].into(), ..Membership::default() };
        let meta = SnapshotMeta { last: Position { index: 9, term }, chain: Chain(1), membership };
        let snapshot = Some((meta, Machine::default().save()));
        node_among([].into(), Recovered { hard_state: voted, snapshot, ..Recovered::default() })
    };
    let mut node = started(4);
    node.step(append(3, Position { index: 8, term: 3 }, Vec::new(), 0), None);
    settle(&mut node);
    let reply = node.effects().messages.pop().unwrap();
    assert!(matches!(reply.body, Body::AppendReply { result: Err(_), .. }), "{reply:?}");
    assert_eq!(node.status().hard_state, HardState { term: 4, vote: None });
    assert_eq!(started(3).status().hard_state, voted);
}
