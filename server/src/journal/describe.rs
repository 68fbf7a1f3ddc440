//! Describes journal steps in words, to explain a divergence.
//!
//! An output becomes one line per action, so that two outputs can be compared line by line.
//! Externally visible actions come first: messages, then disk writes, then trace events.

use whitewater_raft::event::Traced;
use whitewater_raft::{Body, Input, MembershipChange, Message, Position, Refused};

use super::Divergence;
use super::step::{Entries, Outline, Output, Sent, StoredPersist};

/// Describes the difference between two outputs of the same step.
pub(super) fn differs(
    step: u64,
    inputs: Vec<String>,
    recorded: &Output,
    replayed: &Output,
) -> Divergence {
    let (mut one, mut other) = (lines(recorded), lines(replayed));
    let total = one.len();
    one.retain(|line| match other.iter().position(|same| same == line) {
        Some(at) => {
            other.remove(at);
            false
        }
        None => true,
    });
    let alike = total - one.len();
    if one.is_empty() && other.is_empty() {
        // The outputs differ only in order, or in a detail that the lines omit.
        (one, other) = (vec![format!("{recorded:?}")], vec![format!("{replayed:?}")]);
    }
    let headline = match (one.first(), other.first()) {
        (Some(one), Some(other)) => {
            format!("the recorded node {one}; the replayed core {other}")
        }
        (Some(one), None) => format!("the recorded node {one}; the replayed core does not"),
        (None, Some(other)) => format!("the replayed core {other}; the recorded node did not"),
        (None, None) => "the outputs differ".into(),
    };
    Divergence { step, headline, inputs, recorded: one, replayed: other, alike }
}

/// Describes a step in which the replayed core panicked.
pub(super) fn panicked(step: u64, inputs: Vec<String>, panic: &str) -> Divergence {
    Divergence {
        step,
        headline: format!("the recorded node continued; the replayed core panics: {panic}"),
        inputs,
        recorded: Vec::new(),
        replayed: vec![format!("panics: {panic}")],
        alike: 0,
    }
}

pub(super) fn input(input: &Input) -> String {
    match input {
        Input::Tick => "a tick".into(),
        Input::Step(message) => {
            let entries = match &message.body {
                Body::Append { entries, .. } => entries.first().zip(entries.last()),
                _ => None,
            };
            let entries = entries.map(|(first, last)| {
                format!("{} to {}", index_at_term(first.position()), index_at_term(last.position()))
            });
            format!(
                "n{} in term {}: {}",
                message.from,
                message.term,
                message_text(message, entries)
            )
        }
        Input::Propose(command) => format!("a proposal of {} bytes", command.len()),
        Input::Acknowledges(index) => format!("may index {index} be acknowledged?"),
        Input::Read(context) => format!("read {context}"),
        Input::Persisted(number) => format!("persist {number} is durable"),
        Input::Applied(index) => format!("applied up to {index}"),
        Input::Compacted(meta) => {
            format!("a snapshot up to {} is durable", index_at_term(meta.last))
        }
        Input::LogTail(entries) => format!("keep {entries} entries before a snapshot"),
        Input::Transfer(Some(target)) => format!("transfer leadership to n{target}"),
        Input::Transfer(None) => "transfer leadership".into(),
        Input::ChangeMembership(change) => match change {
            MembershipChange::AddLearner(node) => format!("add n{node} as a learner"),
            MembershipChange::Promote(node) => format!("make n{node} a voter"),
            MembershipChange::Remove(node) => format!("remove n{node}"),
        },
        Input::SnapshotMessage { peer, meta } => {
            format!(
                "build the message to n{peer} for the snapshot up to {}",
                index_at_term(meta.last)
            )
        }
        Input::SnapshotSent { peer, delivered: true } => format!("the snapshot reached n{peer}"),
        Input::SnapshotSent { peer, delivered: false } => {
            format!("the snapshot did not reach n{peer}")
        }
        Input::Ready => "collect the pending actions".into(),
    }
}

/// One line per action in an output. Each line completes the sentence "the node …".
fn lines(output: &Output) -> Vec<String> {
    match output {
        Output::Nothing => vec!["takes no immediate action".into()],
        Output::Proposed(Ok(position)) => {
            vec![format!("proposes it at {}", index_at_term(*position))]
        }
        Output::ChangesMembership(Ok(position)) => {
            vec![format!("changes members at {}", index_at_term(*position))]
        }
        Output::Proposed(Err(refused))
        | Output::ChangesMembership(Err(refused))
        | Output::Transferring(Err(refused)) => vec![refusal(*refused)],
        Output::Acknowledges(true) => vec!["acknowledges it".into()],
        Output::Acknowledges(false) => vec!["does not acknowledge it yet".into()],
        Output::Transferring(Ok(target)) => vec![format!("transfers leadership to n{target}")],
        Output::SnapshotMessage(None) => vec!["sends no snapshot".into()],
        Output::SnapshotMessage(Some(message)) => {
            let sent = Sent { message: message.clone(), entries: None };
            vec![sends(&sent, "")]
        }
        Output::Ready(outline) => of_outline(outline),
    }
}

fn of_outline(outline: &Outline) -> Vec<String> {
    const LATER: &str = "once that is durable ";
    let mut lines: Vec<String> =
        outline.messages.iter().map(|message| sends(message, "")).collect();
    lines.extend(outline.messages_after_persist.iter().map(|message| sends(message, LATER)));
    lines.extend(outline.persist.as_ref().map(writes));
    if let Some(entries) = &outline.committed {
        lines.push(format!("commits {}", run(entries)));
    }
    lines.extend(outline.reads.iter().map(|read| match read.index {
        Some(index) => format!("allows read {} at index {index}", read.context),
        None => format!("fails read {}", read.context),
    }));
    lines.extend(
        outline.snapshots_wanted.iter().map(|peer| format!("requests a snapshot for n{peer}")),
    );
    lines.extend(outline.events.iter().map(|event| traces(event, "")));
    lines.extend(outline.events_after_persist.iter().map(|event| traces(event, LATER)));
    lines
}

fn sends(sent: &Sent, when: &str) -> String {
    let Sent { message, entries } = sent;
    let summary = message_text(message, entries.as_ref().map(run));
    format!(
        "{when}sends n{} in term {} (request {}): {summary}",
        message.to, message.term, message.request
    )
}

fn writes(kept: &StoredPersist) -> String {
    let mut parts = Vec::new();
    if let Some(state) = kept.persist.hard_state {
        let vote = state.vote.map_or("no vote".into(), |node| format!("the vote for n{node}"));
        parts.push(format!("term {} and {vote}", state.term));
    }
    if let Some(meta) = &kept.persist.snapshot {
        parts.push(format!("the snapshot up to {}", index_at_term(meta.last)));
    }
    if let Some(entries) = &kept.entries {
        parts.push(run(entries));
    }
    format!("writes (persist {}): {}", kept.persist.number, parts.join(", "))
}

fn traces(traced: &Traced, when: &str) -> String {
    let event = serde_json::to_string(&traced.event).unwrap_or_default();
    format!("{when}traces as {} of term {}: {event}", traced.role.name(), traced.term)
}

fn message_text(message: &Message, entries: Option<String>) -> String {
    match &message.body {
        Body::Vote { last, pre_vote: true, .. } => {
            format!("pre-vote request, last entry {}", index_at_term(*last))
        }
        Body::Vote { last, transfer, .. } => {
            let why = if *transfer { ", for a leadership transfer" } else { "" };
            format!("vote request, last entry {}{why}", index_at_term(*last))
        }
        Body::VoteReply { granted: true, pre_vote: true } => "pre-vote granted".into(),
        Body::VoteReply { granted: false, pre_vote: true } => "pre-vote refused".into(),
        Body::VoteReply { granted: true, .. } => "vote granted".into(),
        Body::VoteReply { granted: false, .. } => "vote refused".into(),
        Body::Append { prev, commit, round, .. } => {
            let kind = entries.map_or("heartbeat".into(), |entries| format!("entries {entries}"));
            format!("{kind} after {}, commit {commit}, round {round}", index_at_term(*prev))
        }
        Body::AppendReply { result: Ok(index), round } => {
            format!("matches up to {index}, round {round}")
        }
        Body::AppendReply { result: Err(conflict), round } => {
            let index = conflict.first_index;
            let term =
                conflict.term.map_or("no entry there".to_owned(), |it| format!("its term: {it}"));
            format!("does not match, try {index} ({term}), round {round}")
        }
        Body::Snapshot { meta, round } => {
            format!("snapshot up to {}, round {round}", index_at_term(meta.last))
        }
        Body::SnapshotReply { matched, round } => {
            format!("snapshot installed, matches up to {matched}, round {round}")
        }
        Body::TimeoutNow => "TimeoutNow".into(),
        Body::TimeoutNowReply => "TimeoutNow reply".into(),
        Body::ReadIndex { context } => format!("ReadIndex request for read {context}"),
        Body::ReadIndexReply { context, index: Some(index) } => {
            format!("index {index} for read {context}")
        }
        Body::ReadIndexReply { context, index: None } => format!("no index for read {context}"),
    }
}

fn refusal(refused: Refused) -> String {
    match refused {
        Refused::NotLeader(Some(leader)) => format!("refuses it: n{leader} leads"),
        Refused::NotLeader(None) => "refuses it: no leader is known".into(),
        Refused::Transferring => "refuses it: a leadership transfer is in progress".into(),
        Refused::Behind => "refuses it: the learner is behind or not responding".into(),
        Refused::Membership => "refuses it: this membership change cannot start now".into(),
    }
}

fn run(entries: &Entries) -> String {
    let Entries { first, last, count, hash } = entries;
    format!(
        "{} to {} ({count}, hash {:016x})",
        index_at_term(*first),
        index_at_term(*last),
        hash >> 64
    )
}

fn index_at_term(position: Position) -> String {
    format!("{}@{}", position.index, position.term)
}
