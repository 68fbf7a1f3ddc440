//! State coverage: the distinct cluster states that a run reached, as a measure of how thorough it
//! was.
//!
//! A cluster state describes all nodes at one instant, ignoring their identities: their roles,
//! whether they are in the newest term, and the faults that affect them. A bug that needs a certain
//! state cannot appear in a run that never reaches it. If another run reaches no new state, more
//! runs of the same kind are unlikely to find anything new.

use std::collections::BTreeSet;

use whitewater_raft::event::Role;

use super::{FaultStatistics, InForce, NodeRoles, Span, State, reigns};
use crate::recording::fault::{FaultRecord, Scope};

/// The cluster states that a run reached.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StateCoverage {
    /// Each state as a sorted string with one letter for each node. Runs with the same number of
    /// nodes can be compared.
    pub met: BTreeSet<String>,
    /// The names of the states in [`NAMED`] that were reached.
    pub named: BTreeSet<String>,
}

/// A cluster state that is known to expose bugs: its name, and a test for it.
type Named = (&'static str, fn(&[Node]) -> bool);

/// The cluster states that reports list by name.
pub const NAMED: [Named; 10] = [
    ("an election while a node was down", |all| elects(all) && any(all, |it| it.is(State::Down))),
    ("an election while a node was paused", |all| {
        elects(all) && any(all, |it| it.is(State::Paused))
    }),
    ("an election while nodes were cut off", |all| elects(all) && any(all, |it| it.is_cut)),
    ("an election while links were slow", |all| elects(all) && any(all, |it| it.is_slow)),
    ("an election while members changed", |all| elects(all) && any(all, |it| it.is_changed)),
    ("two candidates at once", |all| count(all, |it| it.acts_as(Role::Candidate)) > 1),
    ("two leaders, of an old term and a new one", |all| {
        count(all, |it| it.acts_as(Role::Leader)) > 1
    }),
    ("a leader that slept while another one led", |all| {
        // Without terms, every node counts as being in the newest one.
        let sleeps = |it: &Node| it.is(State::Paused) && it.role == Role::Leader;
        any(all, sleeps) && any(all, |it| it.acts_as(Role::Leader) && it.is_newest)
    }),
    ("a leader and another node away at once", |all| {
        any(all, |it| it.role == Role::Leader && it.is_away()) && count(all, Node::is_away) > 1
    }),
    ("no majority", |all| 2 * count(all, Node::is_away) >= all.len()),
];

/// One node at one instant.
#[derive(Clone, Copy, Debug)]
pub struct Node {
    role: Role,
    is_newest: bool,
    /// Whether the node has just become leader. Status polls rarely catch a node as a candidate.
    is_elected: bool,
    state: State,
    /// These three say whether an active fault partitions the node, slows its links, or changes its
    /// membership.
    is_cut: bool,
    is_slow: bool,
    is_changed: bool,
}

impl Node {
    fn is(&self, state: State) -> bool {
        self.state == state
    }

    fn acts_as(&self, role: Role) -> bool {
        self.role == role && self.is(State::Running)
    }

    fn is_away(&self) -> bool {
        !self.is(State::Running) || self.is_cut
    }

    /// A letter for the role, in lower case if the node's term is old, followed by a symbol for
    /// each problem that it has.
    fn word(&self) -> String {
        let role = match self.role {
            Role::Follower => 'F',
            Role::PreCandidate => 'P',
            Role::Candidate => 'C',
            Role::Leader => 'L',
            Role::Learner => 'N',
        };
        let state = match self.state {
            State::Running => None,
            State::Paused | State::Stopped => Some('z'),
            State::Silent => Some('?'),
            State::Down => Some('x'),
        };
        let is_old = !self.is_newest;
        let role = if is_old { role.to_ascii_lowercase() } else { role };
        let signs = [(self.is_cut, '|'), (self.is_slow, '~'), (self.is_changed, '±')];
        let signs = signs.into_iter().filter(|(is_there, _)| *is_there).map(|(_, sign)| sign);
        [role].into_iter().chain(state).chain(signs).collect()
    }
}

fn any(all: &[Node], is: impl Fn(&Node) -> bool) -> bool {
    all.iter().any(is)
}

fn count(all: &[Node], is: impl Fn(&Node) -> bool) -> usize {
    all.iter().filter(|it| is(it)).count()
}

fn elects(all: &[Node]) -> bool {
    any(all, |it| it.acts_as(Role::Candidate) || it.is_elected)
}

impl StateCoverage {
    /// Computes the coverage of a run from its nodes' roles and its faults.
    pub(super) fn from_roles(nodes: &[NodeRoles], faults: &[FaultStatistics]) -> Self {
        let of_node = |node: &NodeRoles| -> Vec<InForce<'_>> {
            let is_own = |it: &FaultRecord| it.effective && it.nodes.contains(&node.node);
            let own = faults.iter().filter(|it| is_own(&it.record));
            own.filter_map(|it| Some((&it.record, it.in_force_ns?))).collect()
        };
        let faults: Vec<_> = nodes.iter().map(of_node).collect();
        let spans = nodes.iter().flat_map(|node| &node.spans).map(|span| span.start_ns);
        let ends = faults.iter().flatten().flat_map(|(_, span)| [span.0, span.1]);
        let (role, state) = (Role::Follower, State::Running);
        let before = Span { start_ns: 0, end_ns: 0, role, term: 0, state };
        let elected: BTreeSet<u64> = reigns(nodes).iter().map(|reign| reign.start_ns).collect();
        let mut found = Self::default();
        for at_ns in spans.chain(ends).collect::<BTreeSet<u64>>() {
            let spans = nodes.iter().map(|node| {
                let begun = node.spans.partition_point(|span| span.start_ns <= at_ns);
                node.spans[..begun].last().unwrap_or(&before)
            });
            let newest = spans.clone().map(|span| span.term).max();
            let node = |(span, faults): (&Span, &Vec<InForce<'_>>)| {
                let is_affected = |by: Scope| {
                    let mut faults = faults.iter().filter(|(fault, _)| fault.scope() == by);
                    faults.any(|(_, span)| (span.0..span.1).contains(&at_ns))
                };
                Node {
                    role: span.role,
                    is_newest: Some(span.term) == newest,
                    is_elected: span.role == Role::Leader
                        && span.start_ns == at_ns
                        && elected.contains(&at_ns),
                    state: span.state,
                    is_cut: is_affected(Scope::LinksCut),
                    is_slow: is_affected(Scope::LinksDegraded),
                    is_changed: is_affected(Scope::Members),
                }
            };
            found.record(&spans.zip(&faults).map(node).collect::<Vec<Node>>());
        }
        found
    }

    fn record(&mut self, all: &[Node]) {
        let mut words: Vec<String> = all.iter().map(Node::word).collect();
        words.sort_unstable();
        self.met.insert(words.concat());
        let named = NAMED.iter().filter(|(_, is)| is(all));
        self.named.extend(named.map(|(name, _)| (*name).to_owned()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str, spans: &[(u64, u64, Role, u64, State)]) -> NodeRoles {
        let span =
            |&(start_ns, end_ns, role, term, state)| Span { start_ns, end_ns, role, term, state };
        NodeRoles { node: name.into(), from_trace: true, spans: spans.iter().map(span).collect() }
    }

    fn names(found: &StateCoverage) -> Vec<&str> {
        found.named.iter().map(String::as_str).collect()
    }

    #[test]
    fn replacing_a_partitioned_leader_covers_the_same_states_for_any_node() {
        use Role::{Candidate, Follower, Leader};
        let run = |[old, new, third]: [&str; 3]| {
            let nodes = [
                node(
                    old,
                    &[(0, 90, Leader, 1, State::Running), (90, 99, Follower, 2, State::Running)],
                ),
                node(
                    new,
                    &[
                        (0, 40, Follower, 1, State::Running),
                        (40, 50, Candidate, 2, State::Running),
                        (50, 99, Leader, 2, State::Running),
                    ],
                ),
                node(
                    third,
                    &[(0, 45, Follower, 1, State::Running), (45, 99, Follower, 2, State::Running)],
                ),
            ];
            let record = FaultRecord {
                scope: Some(Scope::LinksCut),
                nodes: vec![old.into()],
                effective: true,
                ..FaultRecord::default()
            };
            let in_force_ns = Some((20, 80));
            let cut = FaultStatistics { record, in_force_ns, ..FaultStatistics::default() };
            StateCoverage::from_roles(&nodes, &[cut])
        };
        let found = run(["n1", "n2", "n3"]);
        let met: Vec<&str> = found.met.iter().map(String::as_str).collect();
        assert_eq!(met, ["CFl|", "Cfl|", "FFL", "FFL|", "FLl", "FLl|"]);
        assert_eq!(
            names(&found),
            ["an election while nodes were cut off", "two leaders, of an old term and a new one",]
        );
        assert_eq!(found, run(["n3", "n1", "n2"]));
    }

    #[test]
    fn paused_and_down_nodes_do_not_act() {
        use Role::{Candidate, Follower, Leader};
        let nodes = [
            node("n1", &[(0, 9, Leader, 1, State::Running), (9, 99, Leader, 1, State::Paused)]),
            node(
                "n2",
                &[(0, 20, Follower, 1, State::Running), (20, 99, Leader, 2, State::Running)],
            ),
            node("n3", &[(0, 9, Follower, 1, State::Running), (9, 99, Candidate, 1, State::Down)]),
        ];
        let found = StateCoverage::from_roles(&nodes, &[]);
        assert_eq!(
            names(&found),
            [
                "a leader and another node away at once",
                "a leader that slept while another one led",
                "an election while a node was down",
                "an election while a node was paused",
                "no majority",
            ]
        );
        assert!(found.met.contains("Lcxlz"), "{:?}", found.met);
        assert_eq!(StateCoverage::from_roles(&[], &[]), StateCoverage::default());
    }
}
