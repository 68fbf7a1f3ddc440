//! Moments in the cluster's life, for which faults wait, and what tells of them.

use std::collections::{BTreeMap, BTreeSet};

use whitewater_checker::MILLISECOND;
use whitewater_checker::event::{Event as HistoryEvent, EventType};
use whitewater_raft::event::{Event, Record, Role};
use whitewater_target::NodeStatus;

use crate::cluster::FileChange;
use crate::observe::{Led, View};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Moment {
    /// When it was; of what a poll told, when it told that.
    pub(crate) at_ns: u64,
    /// The node that it is about: who leads, whom the snapshot goes to, who is behind.
    pub(crate) node: u32,
    pub(crate) what: What,
    /// A node's answer to a status poll told it, some time after it was.
    pub(crate) is_polled: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum What {
    Led { term: u64 },
    Appended,
    SnapshotSent { from: u32 },
    SnapshotInstalled,
    Behind { entries: u64 },
    Campaigned,
    Voted,
    Unled,
    Restarted,
    Filed(FileChange, String),
    Fed { from: u32, bytes: u64 },
    Served,
}

impl Moment {
    pub(crate) fn new(at_ns: u64, node: u32, what: What) -> Self {
        Self { at_ns, node, what, is_polled: false }
    }

    /// What an event of the history tells: that a client was served.
    pub(crate) fn of_client(event: &HistoryEvent) -> Option<Self> {
        let node = event.node.as_deref()?.strip_prefix('n')?.parse().ok()?;
        (event.kind == EventType::Ok).then(|| Self::new(event.time_ns, node, What::Served))
    }

    /// What a line of a trace tells.
    pub(crate) fn of_trace(record: &Record) -> Option<Self> {
        let own = record.node;
        let (node, what) = match &record.event {
            Event::Campaign { .. } => (own, What::Campaigned),
            Event::Vote { .. } => (own, What::Voted),
            Event::Leader { .. } => (own, What::Led { term: record.term }),
            Event::Append { .. } if record.role == Role::Leader => (own, What::Appended),
            Event::SnapshotSent { to, .. } => {
                (*to, What::SnapshotSent { from: own.try_into().ok()? })
            }
            // Older builds of the server tell of nothing sooner.
            Event::SnapshotInstalled { .. } => (own, What::SnapshotInstalled),
            Event::Commit { matched, .. } => {
                let (_, most) = matched.iter().find(|(node, _)| *node == own)?;
                let behind = matched.iter().filter(|(_, index)| index < most);
                let (node, least) = behind.min_by_key(|(_, index)| *index)?;
                (*node, What::Behind { entries: most - least })
            }
            _ => return None,
        };
        Some(Self::new(record.time_ns, node.try_into().ok()?, what))
    }

    /// `n2 led term 7`, `a status poll told that n2 led term 7`.
    pub(super) fn words(&self) -> String {
        let node = self.node;
        let what = match &self.what {
            What::Led { term } => format!("n{node} led term {term}"),
            What::Appended => format!("n{node} appended as leader"),
            What::SnapshotSent { from } => format!("n{from} sent n{node} a snapshot"),
            What::SnapshotInstalled => format!("n{node} installed a snapshot"),
            What::Behind { entries } => format!("n{node} was {entries} entries behind"),
            What::Campaigned => format!("n{node} began an election"),
            What::Voted => format!("n{node} voted"),
            What::Unled => format!("n{node} knew no leader"),
            What::Restarted => format!("n{node} was started again"),
            What::Filed(FileChange::Made, name) => format!("n{node} made the file {name}"),
            What::Filed(FileChange::Renamed, name) => format!("n{node} renamed a file to {name}"),
            What::Filed(FileChange::Removed, name) => format!("n{node} removed the file {name}"),
            What::Fed { from, bytes } => format!("n{from} sent n{node} {bytes} bytes at a stretch"),
            What::Served => format!("n{node} served a client"),
        };
        if self.is_polled { format!("a status poll told that {what}") } else { what }
    }
}

/// Reads moments from what nodes answer when they are asked for their status.
#[derive(Debug)]
pub(super) struct Polls {
    /// What was told up to then is known.
    known_ns: u64,
    /// Who led up to then is known.
    pub(super) led_ns: u64,
    /// Who led when it was asked last, and what it had committed.
    leader: Option<(u32, u64)>,
    /// Who named a leader when it was asked last.
    followers: BTreeSet<u32>,
}

impl Polls {
    /// What is told from then on is news.
    pub(super) fn since(now_ns: u64) -> Self {
        Self { known_ns: now_ns, led_ns: now_ns, leader: None, followers: BTreeSet::new() }
    }

    /// What is new in the answers, and in the changes of leadership, both in order of time.
    pub(super) fn of(&mut self, view: &View, leaders: &[Led]) -> Vec<Moment> {
        let told = |at_ns, node, what| Moment { at_ns, node, what, is_polled: true };
        let new = leaders.iter().filter(|led| led.at_ns > self.led_ns);
        let mut moments: Vec<Moment> =
            new.map(|led| told(led.at_ns, led.node, What::Led { term: led.term })).collect();
        self.led_ns = leaders.last().map_or(self.led_ns, |led| led.at_ns.max(self.led_ns));
        let answers = view.answers.iter();
        let mut answers: Vec<(u64, u32, &NodeStatus)> =
            answers.map(|(node, (at_ns, status))| (*at_ns, *node, status)).collect();
        answers.retain(|(at_ns, ..)| *at_ns > self.known_ns);
        answers.sort_unstable_by_key(|(at_ns, ..)| *at_ns);
        for (at_ns, node, status) in answers {
            self.known_ns = at_ns;
            let (before, commit) = (self.leader, status.commit);
            if status.role.contains("candidate") {
                moments.push(told(at_ns, node, What::Campaigned));
            } else if status.leader.is_none() && self.followers.remove(&node) {
                moments.push(told(at_ns, node, What::Unled));
            }
            if status.leader.is_some() {
                self.followers.insert(node);
            }
            if status.is_leader() {
                self.leader = Some((node, commit));
                let grew = before.is_some_and(|(led, known)| led == node && known < commit);
                moments.extend(grew.then(|| told(at_ns, node, What::Appended)));
            } else if let Some((_, known)) = before.filter(|(_, known)| *known > commit) {
                // The leader had that many more before this one was asked.
                moments.push(told(at_ns, node, What::Behind { entries: known - commit }));
            }
        }
        moments
    }
}

/// So long a stretch is looked at together.
const STRETCH_NS: u64 = 10 * MILLISECOND;
/// What is sent at a stretch is much from so many bytes on,
const MUCH_BYTES: u64 = 4 << 10;
/// and from so many times the usual.
const MUCH_TIMES: u64 = 8;

/// Tells from what nodes send each other when one of them is brought up to date: it is sent much at a stretch.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    since_ns: u64,
    /// What was sent since, by sender and receiver.
    sent: BTreeMap<(u32, u32), u64>,
    /// The most that each sends to one other at a stretch, as a mean of which the newest is a quarter.
    usual: BTreeMap<u32, u64>,
}

impl Traffic {
    pub(crate) fn carried(
        &mut self,
        at_ns: u64,
        (from, to): (u32, u32),
        bytes: u64,
    ) -> Option<Moment> {
        if at_ns >= self.since_ns + STRETCH_NS {
            self.since_ns = at_ns;
            let mut most: BTreeMap<u32, u64> = BTreeMap::new();
            for ((from, _), bytes) in std::mem::take(&mut self.sent) {
                let most = most.entry(from).or_default();
                *most = bytes.max(*most);
            }
            for (from, most) in most {
                let usual = self.usual.entry(from).or_insert(most);
                *usual = (3 * *usual + most) / 4;
            }
        }
        let sent = self.sent.entry((from, to)).or_default();
        let before = *sent;
        *sent += bytes;
        let much = MUCH_BYTES.max(MUCH_TIMES * self.usual.get(&from)?);
        let what = What::Fed { from, bytes: *sent };
        (before < much && *sent >= much).then(|| Moment::new(at_ns, to, what))
    }
}

#[cfg(test)]
mod tests {
    use whitewater_raft::{Chain, Position};

    use super::*;

    fn record(node: u64, role: Role, event: Event) -> Record {
        Record { node, boot: 1, seq: 1, time_ns: 5, term: 7, role, event }
    }

    fn committed(matched: &[(u64, u64)]) -> Record {
        let to = Position { index: 20, term: 7 };
        let commit = Event::Commit { to, chain: Chain(1), matched: matched.to_vec() };
        record(1, Role::Leader, commit)
    }

    #[test]
    fn polls_tell_who_leads_who_appends_and_who_is_behind_each_once() {
        let answer = |node: u32, at_ns, commit| {
            let role = if node == 1 { "leader" } else { "follower" }.to_owned();
            (node, (at_ns, NodeStatus { role, term: 7, commit, ..NodeStatus::default() }))
        };
        let view = |answers: [_; 3]| View { answers: answers.into(), ..View::default() };
        let words = |moments: Vec<Moment>| -> Vec<String> {
            let told = |it: &Moment| it.words().replace("a status poll told that ", "");
            moments.iter().map(told).collect()
        };
        let (old, new) =
            (Led { at_ns: 90, node: 2, term: 6 }, Led { at_ns: 110, node: 1, term: 7 });
        let mut polls = Polls::since(100);
        let first = view([answer(1, 110, 50), answer(2, 105, 10), answer(3, 120, 41)]);
        let told = ["n1 led term 7", "n3 was 9 entries behind"];
        assert_eq!(words(polls.of(&first, &[old, new])), told, "n2 was asked before its leader");
        assert_eq!(polls.of(&first, &[old, new]), [], "nothing is new");
        let then = view([answer(1, 130, 60), answer(2, 140, 60), answer(3, 120, 41)]);
        assert_eq!(words(polls.of(&then, &[old, new])), ["n1 appended as leader"]);
    }

    #[test]
    fn polls_tell_of_an_election_by_who_campaigns_and_who_has_lost_its_leader() {
        let view = |at_ns, role: &str, leader| {
            let answer = NodeStatus { role: role.into(), leader, ..NodeStatus::default() };
            View { answers: [(3, (at_ns, answer))].into(), ..View::default() }
        };
        let mut polls = Polls::since(0);
        let mut told =
            |view| -> Vec<What> { polls.of(&view, &[]).into_iter().map(|it| it.what).collect() };
        assert_eq!(told(view(1, "follower", None)), [], "perhaps it never tells");
        assert_eq!(told(view(2, "follower", Some(1))), []);
        assert_eq!(told(view(3, "follower", None)), [What::Unled]);
        assert_eq!(told(view(4, "follower", None)), [], "that is known");
        assert_eq!(told(view(5, "pre_candidate", None)), [What::Campaigned]);
    }

    #[test]
    fn who_is_sent_much_more_than_usual_is_brought_up_to_date() {
        let mut traffic = Traffic::default();
        let ms = |at: u64| at * MILLISECOND;
        for at in 10..100 {
            let usual =
                [traffic.carried(ms(at), (1, 2), 600), traffic.carried(ms(at), (1, 3), 600)];
            assert_eq!(usual, [None, None], "{at}");
        }
        assert_eq!(traffic.carried(ms(100), (1, 3), 32_000), None);
        let fed = traffic.carried(ms(102), (1, 3), 17_000);
        let words = fed.map(|it| it.words());
        assert_eq!(words, Some("n1 sent n3 49000 bytes at a stretch".into()));
        assert_eq!(traffic.carried(ms(104), (1, 3), 90_000), None, "that is known");
        // Where that much is sent all the time, it is usual.
        for at in 11..30 {
            traffic.carried(ms(at * 10), (1, 3), 50_000);
        }
        assert_eq!(traffic.carried(ms(300), (1, 3), 50_000), None);
    }

    #[test]
    fn a_leaders_commit_tells_who_is_behind() {
        let told = Moment::of_trace(&committed(&[(1, 25), (2, 24), (3, 5)]));
        assert_eq!(told, Some(Moment::new(5, 3, What::Behind { entries: 20 })));
        assert_eq!(Moment::of_trace(&committed(&[])), None, "a follower's commit");
    }

    #[test]
    fn a_snapshot_is_told_by_its_sender_and_else_by_who_has_it() {
        let (last, chain) = (Position { index: 20, term: 7 }, Chain(1));
        let words =
            |node, event| Moment::of_trace(&record(node, Role::Leader, event)).unwrap().words();
        assert_eq!(words(1, Event::SnapshotSent { to: 3, last }), "n1 sent n3 a snapshot");
        let installed =
            Event::SnapshotInstalled { last, chain, state_hash: chain, applied_before: 0 };
        assert_eq!(words(3, installed), "n3 installed a snapshot");
    }
}
