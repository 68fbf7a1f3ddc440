//! Each node's role, term and process state over time.
//!
//! Roles come from traces if there are any, and otherwise from status polls. The runner's own
//! observations take precedence: a node without a process is down, a stopped one is paused, and one
//! that does not answer status requests is silent, whatever its last role was.

use whitewater_history::internal::SharedSort;
use whitewater_raft::event::{Event, Record, Role};

use super::recording::Recording;
use crate::recording::node_set::NodeSet;
use crate::recording::observation::ProcessChange;
use crate::recording::spans::{intersection, union, without};
use crate::timeline::state::ClusterState;
use crate::timeline::{Sources, Timeline};

/// Whether a node was able to act.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// Its process was running.
    Running,
    /// A fault had stopped its process (SIGSTOP). It kept its memory.
    Paused,
    /// Something outside the run had stopped its process.
    Stopped,
    /// It did not answer status requests, for no known reason. Its role is the last one known.
    Silent,
    /// It had no process.
    Down,
}

/// Status requests are sent every 75 ms and time out after 300 ms. A node that is silent for longer
/// than this has missed at least two, which a busy machine rarely causes. Some servers are polled
/// less often.
const SILENT_NS: u64 = 1_000_000_000;
/// A silence must also last this many times the median interval between answers.
const SILENT_GAPS: u64 = 3;

/// A period in which a node's role, term and state did not change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    /// The start, in CLOCK_MONOTONIC nanoseconds.
    pub start_ns: u64,
    /// The end, in CLOCK_MONOTONIC nanoseconds.
    pub end_ns: u64,
    /// The node's role, or its last role if it was not running.
    pub role: Role,
    /// The node's term.
    pub term: u64,
    /// Whether the node was able to act.
    pub state: State,
}

/// One node over the whole run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeRoles {
    /// The node's name, such as `n1`.
    pub node: String,
    /// Whether the roles come from the node's trace. Otherwise they come from status polls, which
    /// miss anything shorter than the polling interval.
    pub from_trace: bool,
    /// Its spans, in order, without overlap.
    pub spans: Vec<Span>,
}

/// A node's time as leader of one term.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reign {
    /// The node.
    pub node: String,
    /// The term.
    pub term: u64,
    /// When it became leader.
    pub start_ns: u64,
    /// The periods in which it acted as leader, which exclude times when it was paused or down. A
    /// leader that resumes its own term was not replaced, and has several periods.
    pub acted: Vec<(u64, u64)>,
}

impl Reign {
    /// When this leader last stopped acting before `at_ns`, the time of its successor's election.
    /// `None` if it was still acting then.
    pub(super) fn lost_before(&self, at_ns: u64) -> Option<u64> {
        let last = self.acted.iter().rfind(|(from_ns, _)| *from_ns < at_ns)?;
        Some(last.1).filter(|lost_ns| *lost_ns <= at_ns)
    }
}

/// The spans of every node, sorted by name.
pub(super) fn all_node_roles(recording: &Recording) -> Vec<NodeRoles> {
    let mut names = recording.nodes.clone();
    names.order_by_key(|name| (name.len(), name.clone()));
    let (processes, faults) = (recording.processes.iter().collect(), &recording.faults);
    let timeline = Timeline::new(&Sources { processes, faults, ..Sources::default() });
    names.iter().map(|name| node_roles(recording, &timeline, name)).collect()
}

/// Every leadership of a node in a term, ordered by term and then by time.
pub fn reigns(nodes: &[NodeRoles]) -> Vec<Reign> {
    let mut found: Vec<Reign> = Vec::new();
    for NodeRoles { node, spans, .. } in nodes {
        let is_led = |span: &&Span| span.role == Role::Leader && span.state != State::Down;
        let mut led_until_ns = None;
        for span in spans.iter().filter(is_led) {
            let (term, start_ns) = (span.term, span.start_ns);
            // Without terms, only a break shows that the node was elected again.
            let is_unbroken = led_until_ns.replace(span.end_ns) == Some(start_ns);
            let known = found.iter().rposition(|it| &it.node == node && it.term == term);
            let known = known.filter(|_| term > 0 || is_unbroken);
            let known = known.unwrap_or_else(|| {
                let acted = vec![(start_ns, start_ns)];
                found.push(Reign { node: node.clone(), term, start_ns, acted });
                found.len() - 1
            });
            let acted = &mut found[known].acted;
            match acted.last_mut() {
                _ if span.state != State::Running => {}
                Some(last) if last.1 == start_ns => last.1 = span.end_ns,
                _ => acted.push((start_ns, span.end_ns)),
            }
        }
    }
    found.order_by_key(|reign| (reign.term, reign.start_ns));
    found
}

fn node_roles(recording: &Recording, timeline: &Timeline, name: &str) -> NodeRoles {
    let turns: Vec<(u64, Role, u64)> = recording
        .turns
        .iter()
        .filter(|record| format!("n{}", record.node) == name)
        .map(|record| (record.time_ns, role_after(record), record.term))
        .collect();
    let from_trace = !turns.is_empty();
    let mut changes = if from_trace { turns } else { polled(recording, name) };
    // A restarted node is a follower as soon as it runs, even before its first trace line.
    let events = || recording.processes.iter().filter(|event| event.node == name);
    for event in events() {
        let term =
            changes.iter().rev().find(|change| change.0 <= event.time_ns).map(|change| change.2);
        if let (ProcessChange::Started, Some(term)) = (&event.change, term) {
            let is_of_before = |(at_ns, _, own): &&mut (u64, Role, u64)| {
                recording.are_roles_logged && term > 0 && *at_ns > event.time_ns && *own == term
            };
            changes.iter_mut().filter(is_of_before).for_each(|change| change.1 = Role::Follower);
            changes.push((event.time_ns, Role::Follower, term));
        }
    }
    changes.order_by_key(|change| change.0);
    let mut spans = joined(&changes, recording.last_ns);
    let among = |nodes: fn(&ClusterState) -> NodeSet| {
        timeline.when((0, recording.last_ns), |it| nodes(it).meets(NodeSet::named(name)))
    };
    let known = [
        (State::Paused, among(ClusterState::paused)),
        (State::Stopped, among(|it| it.stopped)),
        (State::Down, among(|it| it.down)),
    ];
    let reasons = union(known.iter().flat_map(|(_, times)| times).copied().collect());
    let silent = (State::Silent, silences(recording, name, &reasons));
    for (state, times) in [silent].into_iter().chain(known) {
        spans = times.into_iter().fold(spans, |spans, span| cut(spans, span, state));
    }
    NodeRoles { node: name.to_owned(), from_trace, spans }
}

/// A node's role after a trace record. The record's own role may be from before or after the
/// change.
fn role_after(record: &Record) -> Role {
    match record.event {
        Event::Boot { .. } | Event::Stepdown { .. } => match record.role {
            Role::Learner => Role::Learner,
            _ => Role::Follower,
        },
        Event::Campaign { pre_vote: true, .. } => Role::PreCandidate,
        Event::Campaign { .. } => Role::Candidate,
        Event::Leader { .. } => Role::Leader,
        _ => record.role,
    }
}

fn polled(recording: &Recording, name: &str) -> Vec<(u64, Role, u64)> {
    recording
        .polls
        .iter()
        .filter(|poll| poll.node == name)
        .map(|poll| {
            let role = serde_json::from_value(poll.role.as_str().into()).unwrap_or_default();
            (poll.time_ns, role, poll.term)
        })
        .collect()
}

/// The spans between changes, with equal neighbours merged.
fn joined(changes: &[(u64, Role, u64)], last_ns: u64) -> Vec<Span> {
    let mut spans: Vec<Span> = Vec::new();
    for (start_ns, role, term) in changes {
        match spans.last_mut() {
            Some(span) if span.role == *role && span.term == *term => continue,
            Some(span) => span.end_ns = *start_ns,
            None => {}
        }
        spans.push(Span {
            start_ns: *start_ns,
            end_ns: last_ns,
            role: *role,
            term: *term,
            state: State::Running,
        });
    }
    spans.retain(|span| span.start_ns < span.end_ns);
    spans
}

/// Sets the state during `time`, splitting spans as needed.
fn cut(spans: Vec<Span>, time: (u64, u64), state: State) -> Vec<Span> {
    let mut result = Vec::with_capacity(spans.len() + 2);
    for span in spans {
        let Some((low, high)) = intersection((span.start_ns, span.end_ns), time) else {
            result.push(span);
            continue;
        };
        if span.start_ns < low {
            result.push(Span { end_ns: low, ..span.clone() });
        }
        result.push(Span { start_ns: low, end_ns: high, state, ..span.clone() });
        if high < span.end_ns {
            result.push(Span { start_ns: high, ..span });
        }
    }
    result
}

/// The periods in which a node answered no status request, except those whose reason is `known`.
/// Each runs from one of its answers to the next, or to the last answer of any node. A run without
/// polls has no silences.
fn silences(recording: &Recording, node: &str, known: &[(u64, u64)]) -> Vec<(u64, u64)> {
    let Some(polled_until) = recording.polls.iter().map(|poll| poll.time_ns).max() else {
        return Vec::new();
    };
    let own = recording.polls.iter().filter(|poll| poll.node == node).map(|poll| poll.time_ns);
    let answers: Vec<u64> = own.chain([polled_until]).collect();
    let gaps = || answers.windows(2).map(|pair| (pair[0], pair[1]));
    let mut lengths: Vec<u64> = gaps().map(|(from, to)| to - from).collect();
    lengths.sort_unstable();
    let usual_ns = lengths.get(lengths.len() / 2).copied().unwrap_or_default();
    let least_ns = SILENT_NS.max(SILENT_GAPS * usual_ns);
    let mut found = without(gaps(), known);
    found.retain(|(from, to)| to - from > least_ns);
    found
}

#[cfg(test)]
mod tests {
    use whitewater_history::internal::MILLISECOND;

    use super::*;
    use crate::recording::observation::{ProcessEvent, StatusPoll};

    fn spans() -> Vec<Span> {
        joined(&[(10, Role::Follower, 1), (20, Role::Leader, 2), (30, Role::Leader, 2)], 100)
    }

    #[test]
    fn equal_neighbours_are_one_span() {
        let spans = spans();
        assert_eq!(spans.len(), 2);
        assert_eq!((spans[0].start_ns, spans[0].end_ns), (10, 20));
        assert_eq!((spans[1].start_ns, spans[1].end_ns), (20, 100));
    }

    #[test]
    fn a_pause_keeps_the_role_and_splits_the_span() {
        let spans = cut(spans(), (50, 60), State::Paused);
        let states: Vec<State> = spans.iter().map(|span| span.state).collect();
        assert_eq!(states, [State::Running, State::Running, State::Paused, State::Running]);
        assert_eq!(spans[2].role, Role::Leader);
        let node = NodeRoles { node: "n1".to_owned(), from_trace: true, spans };
        let reigns = reigns(&[node]);
        assert_eq!(reigns.len(), 1);
        assert_eq!(reigns[0].acted, [(20, 50), (60, 100)]);
        // A successor elected at 55 replaces a leader that was lost at 50. At 90 the old leader is
        // acting again.
        assert_eq!([55, 90].map(|at_ns| reigns[0].lost_before(at_ns)), [Some(50), None]);
    }

    #[test]
    fn without_terms_each_return_to_office_is_a_reign() {
        let changes = [(10, Role::Leader, 0), (20, Role::Follower, 0), (30, Role::Leader, 0)];
        let spans = cut(joined(&changes, 100), (50, 60), State::Paused);
        assert_eq!(
            reigns(&[NodeRoles { node: "n1".to_owned(), from_trace: false, spans }]).len(),
            2
        );
    }

    fn polls(node: &str, times: impl IntoIterator<Item = u64>, role: &str) -> Vec<StatusPoll> {
        let poll = |time_ns| StatusPoll {
            node: node.to_owned(),
            time_ns: time_ns * MILLISECOND,
            role: role.to_owned(),
            term: 3,
            ..StatusPoll::default()
        };
        times.into_iter().map(poll).collect()
    }

    fn states(recording: &Recording, node: &str) -> Vec<(u64, u64, State)> {
        let roles =
            all_node_roles(&Recording { nodes: vec![node.to_owned()], ..recording.clone() })
                .remove(0);
        let spans = roles.spans.iter();
        spans.map(|it| (it.start_ns / MILLISECOND, it.end_ns / MILLISECOND, it.state)).collect()
    }

    fn recorded(processes: &[(u64, ProcessChange)]) -> Recording {
        let mut recording = Recording {
            polls: polls("n1", (0..40).chain(120..=200).map(|it| it * 50), "leader"),
            last_ns: 10_000 * MILLISECOND,
            ..Recording::default()
        };
        recording.polls.extend(polls("n2", (0..100).map(|it| it * 50), "follower"));
        let event = |(at_ms, change): &(u64, ProcessChange)| ProcessEvent {
            node: "n1".to_owned(),
            time_ns: at_ms * MILLISECOND,
            pid: 1,
            change: change.clone(),
        };
        recording.processes = processes.iter().map(event).collect();
        recording
    }

    #[test]
    fn a_node_that_does_not_answer_is_silent_whatever_its_role() {
        let recording = recorded(&[]);
        let leader = [
            (0, 1_950, State::Running),
            (1_950, 6_000, State::Silent),
            (6_000, 10_000, State::Running),
        ];
        assert_eq!(states(&recording, "n1"), leader);
        // The other node is silent from the fifth second to the end.
        let follower = [(0, 4_950, State::Running), (4_950, 10_000, State::Silent)];
        assert_eq!(states(&recording, "n2"), follower);
        let reign =
            &reigns(&all_node_roles(&Recording { nodes: vec!["n1".to_owned()], ..recording }))[0];
        assert_eq!(reign.acted[0].1, 1_950 * MILLISECOND);
    }

    #[test]
    fn a_silence_with_a_known_reason_gets_the_state_of_that_reason() {
        let stopped = recorded(&[
            (2_000, ProcessChange::StoppedFromOutside),
            (5_900, ProcessChange::ContinuedFromOutside),
        ]);
        let expected = [
            (0, 2_000, State::Running),
            (2_000, 5_900, State::Stopped),
            (5_900, 10_000, State::Running),
        ];
        assert_eq!(states(&stopped, "n1"), expected);
        let how = "signal 9".to_owned();
        let exited = ProcessChange::Exited { how, expected: false, last_words: Vec::new() };
        let killed = recorded(&[(2_000, ProcessChange::StoppedFromOutside), (3_000, exited)]);
        let seen = states(&killed, "n1");
        assert_eq!(seen[1..], [(2_000, 3_000, State::Stopped), (3_000, 10_000, State::Down)]);
        // The time that the known reason does not cover is still a silence.
        let late = recorded(&[
            (2_000, ProcessChange::StoppedFromOutside),
            (3_000, ProcessChange::ContinuedFromOutside),
        ]);
        let seen = states(&late, "n1");
        assert_eq!(seen[1..3], [(2_000, 3_000, State::Stopped), (3_000, 6_000, State::Silent)]);
    }

    #[test]
    fn an_answer_that_is_a_little_late_is_not_a_silence() {
        let recording = Recording {
            polls: polls("n1", (0..20).map(|it| it * 900), "leader"),
            last_ns: 17_100 * MILLISECOND,
            ..Recording::default()
        };
        assert_eq!(states(&recording, "n1"), [(0, 17_100, State::Running)]);
    }
}
