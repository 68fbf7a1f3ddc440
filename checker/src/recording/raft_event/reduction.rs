//! Reduces the bundled server's trace to what a third-party server would provide. This measures how
//! many of the planted bugs each kind of source reveals.

use whitewater_history::internal::MILLISECOND;
use whitewater_raft::event::Record;

use super::event::{EventRecord, RaftEvent, Source};
use super::kind::EventKind;
use super::sources::{EventSources, Guarantee};

/// How often the runner is assumed to read a file.
const READ_INTERVAL_NS: u64 = 50 * MILLISECOND;

/// A subset of the bundled server's trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reduction {
    /// No events.
    Nothing,
    /// The events that etcd-io/raft logs by default.
    EtcdLog,
    /// The events that a wrapper around the storage and the state machine can trace.
    Storage,
}

impl Reduction {
    /// The source and its guarantees.
    pub fn sources(self) -> EventSources {
        let mut sources = EventSources::default();
        match self {
            Reduction::Nothing => {}
            Reduction::EtcdLog => {
                sources.add_source(Source::Log, &[Guarantee::Complete]);
                sources.add_event(Source::Log, EventKind::SnapshotInstalled, ["index"]);
            }
            Reduction::Storage => {
                sources.add_source(Source::Trace, &[Guarantee::Complete, Guarantee::Durable]);
                sources.add_event(Source::Trace, EventKind::SnapshotInstalled, ["index"]);
            }
        }
        sources
    }

    /// The events that the source would give for one trace record, with times as imprecise as the
    /// runner's.
    pub fn reduce(self, record: &Record) -> Vec<EventRecord> {
        let full = EventRecord::from(record);
        let (source, events) = match self {
            Reduction::Nothing => return Vec::new(),
            Reduction::EtcdLog => (Source::Log, etcd_log(&full)),
            Reduction::Storage => (Source::Trace, storage(&full).into_iter().collect()),
        };
        let wiped = full.joins().then(|| (Source::Runner, RaftEvent::new(EventKind::Wiped)));
        let after_ns = record.time_ns - record.time_ns % READ_INTERVAL_NS;
        let times = (after_ns, after_ns + READ_INTERVAL_NS);
        let stored = |(source, event)| {
            EventRecord::new((record.node, record.boot), (source, record.seq), times, event)
        };
        wiped.into_iter().chain(events.into_iter().map(|it| (source, it))).map(stored).collect()
    }
}

fn etcd_log(record: &EventRecord) -> Vec<RaftEvent> {
    let full = &record.event;
    let RaftEvent { term, peer, index, last_index, last_term, .. } = *full;
    let in_term = |kind| RaftEvent { term, ..RaftEvent::new(kind) };
    let with_log = |kind| RaftEvent { last_index, last_term, ..in_term(kind) };
    let received = |voter| RaftEvent { peer: Some(voter), ..in_term(EventKind::VoteReceived) };
    let config = || with_members(RaftEvent::new(EventKind::Config), full);
    match full.kind {
        EventKind::Boot => {
            let (commit, applied) = (full.snapshot_index, full.applied);
            let boot = RaftEvent { commit, applied, ..with_log(EventKind::Boot) };
            vec![config(), in_term(EventKind::Follower), boot]
        }
        EventKind::Term => vec![in_term(EventKind::Term)],
        EventKind::Follower | EventKind::PreVote | EventKind::Campaign => vec![in_term(full.kind)],
        EventKind::Vote if peer == Some(record.node) => {
            vec![with_log(EventKind::Campaign), received(record.node)]
        }
        EventKind::Vote => {
            let RaftEvent { candidate_index, candidate_term, .. } = *full;
            vec![RaftEvent { peer, candidate_index, candidate_term, ..with_log(EventKind::Vote) }]
        }
        EventKind::Leader => {
            let others = full.peers.iter().flatten().filter(|voter| **voter != record.node);
            others.map(|voter| received(*voter)).chain([in_term(EventKind::Leader)]).collect()
        }
        EventKind::Truncate | EventKind::SnapshotWritten | EventKind::Purge => {
            vec![RaftEvent { index, ..RaftEvent::new(full.kind) }]
        }
        EventKind::SnapshotInstalled => {
            vec![RaftEvent { index, entry_term: full.entry_term, ..RaftEvent::new(full.kind) }]
        }
        EventKind::Config => vec![config()],
        _ => Vec::new(),
    }
}

fn storage(record: &EventRecord) -> Option<RaftEvent> {
    let full = &record.event;
    let RaftEvent { term, peer, index, entry_term, state_hash, last_index, last_term, .. } = *full;
    let of_entry = RaftEvent { index, entry_term, ..RaftEvent::new(full.kind) };
    let of_vote = RaftEvent { term, last_index, last_term, ..RaftEvent::new(full.kind) };
    // Equal logs have equal chains, so a chain can replace the hash of its last entry.
    let RaftEvent { first_index, first_term, chain: hash, .. } = *full;
    Some(match full.kind {
        EventKind::Boot => {
            let RaftEvent { applied, snapshot_index, snapshot_term, .. } = *full;
            let vote = full.vote.filter(|_| full.vote_term == term);
            let boot =
                RaftEvent { vote, applied, snapshot_index, snapshot_term, state_hash, ..of_vote };
            with_members(boot, full)
        }
        EventKind::Vote if peer == Some(record.node) => {
            RaftEvent { kind: EventKind::Campaign, ..of_vote }
        }
        EventKind::Vote => RaftEvent { peer, ..of_vote },
        EventKind::Term | EventKind::Leader => of_vote,
        EventKind::Append => RaftEvent { term, first_index, first_term, hash, ..of_entry },
        EventKind::Truncate | EventKind::Commit => RaftEvent { term, ..of_entry },
        EventKind::Durable | EventKind::Ack | EventKind::Purge => of_entry,
        EventKind::Apply => RaftEvent { first_index, hash, state_hash, ..of_entry },
        EventKind::SnapshotWritten | EventKind::SnapshotInstalled => {
            RaftEvent { state_hash, ..of_entry }
        }
        EventKind::Config => with_members(of_entry, full),
        _ => return None,
    })
}

fn with_members(event: RaftEvent, full: &RaftEvent) -> RaftEvent {
    let [voters, old_voters, learners] =
        [&full.voters, &full.old_voters, &full.learners].map(Clone::clone);
    RaftEvent { voters, old_voters, learners, ..event }
}
