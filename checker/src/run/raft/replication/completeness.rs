//! Checks that every leader has the entries that were committed before its term.

use std::collections::BTreeMap;

use whitewater_history::internal::Heading;
use whitewater_raft::{Index, NodeId, Term};

use crate::recording::raft_event::Guarantee::Complete;
use crate::recording::raft_event::{EventKind, Source};
use crate::run::raft::finding::{Draft, Evidence, Findings};
use crate::run::raft::log_terms::LogTerms;
use crate::run::raft::needs::Need;
use crate::run::raft::node::{Line, Logged, Nodes};
use crate::run::raft::{Check, CheckSummary};

/// A leader has every entry committed in earlier terms (5.4).
const LEADER_COMPLETENESS: Heading = Heading::new(
    "leader-completeness",
    "a leader has every entry that was committed before its term",
);

/// A committed index, and the term of its entry if that is known.
type Committed = (Index, Option<Term>);

/// A leader at the time of its election.
#[derive(Clone, Debug)]
struct Elected {
    log: LogTerms,
    last_index: Index,
    /// The term of the last entry, if the log's other terms may be unknown.
    last_term: Option<Term>,
    by: Evidence,
    /// The highest commit index of an earlier term that its log was compared with.
    compared: u64,
    /// The latest time at which its status still had an earlier term, or 0.
    earlier_term_ns: u64,
}

/// Leader Completeness (paper section 5.4): a leader has every entry that was committed in an
/// earlier term.
///
/// If a node logs a commit in some term, the entry was committed in that term or before, so every
/// leader of a later term must have it. Only the highest such commit is compared. The lower ones
/// are its prefix, which `commit-immutable` and `log-matching` cover. A deposed leader may learn of
/// a commit after its successor was elected, so the comparison is made whichever of the two is
/// logged first.
///
/// Many lines show a commit but not the node's term. Such a commit binds the leaders whose campaign
/// began after it was logged, because all their votes were cast after a majority had the entry.
///
/// A status may show a new leader's commit beside the old term, for as long as the new term waits
/// for the disk. But a candidate stores its term before it can win. So a polled commit binds a leader
/// only if that node's own status also had an earlier term after the commit was seen.
#[derive(Debug, Default)]
pub(crate) struct LeaderCompleteness {
    /// The highest commit logged in each term.
    commits: BTreeMap<Term, Logged<Committed>>,
    /// Each new highest commit of a third-party server.
    in_order: Vec<Logged<Committed>>,
    /// Each new highest commit that status polls showed with a term.
    polled: BTreeMap<Term, Vec<Logged<Committed>>>,
    /// When the latest poll was sent in which a node that did not lead had a term.
    polled_terms: BTreeMap<(NodeId, Term), u64>,
    leaders: BTreeMap<(Term, NodeId), Elected>,
    compared: u64,
}

impl Elected {
    fn compare(&mut self, term: Term, commit: &Logged<Committed>, found: &mut Findings) {
        let (index, entry_term) = commit.value;
        self.compared = self.compared.max(index);
        let lacks = match (self.log.term_at(index), self.last_term, entry_term) {
            _ if self.last_index < index => format!("its log ended at index {}", self.last_index),
            (Some(own), _, Some(committed)) if own != committed => {
                format!("it had an entry of term {own} there")
            }
            (_, Some(last), Some(committed)) if last < committed => {
                format!("its log ended with an entry of term {last}")
            }
            _ => return,
        };
        let of_term = entry_term.map_or(String::new(), |term| format!(" of term {term}"));
        let explanation = format!(
            "n{} reported that index {index}{of_term} was committed. When n{} was elected leader of \
             term {term}, {lacks}.",
            commit.by.node(),
            self.by.node(),
        );
        let headline = "A node was elected leader without an entry that was already committed.";
        let evidence = [commit.by, self.by];
        let draft = Draft::new("leader-lacks-commit", headline, explanation, &evidence);
        // A deposed leader may commit long after the election. Until it does, nothing is wrong.
        let draft = draft.at(self.by.at_ns.max(commit.by.at_ns));
        found.add(draft.with_entries(index.min(self.last_index.saturating_add(1)), index));
    }
}

impl LeaderCompleteness {
    fn committed(&mut self, term: Term, commit: Logged<Committed>, found: &mut Findings) {
        let highest = self.commits.entry(term).or_insert(commit);
        if highest.value.0 < commit.value.0 {
            *highest = commit;
        }
        for (&(later, _), elected) in self.leaders.range_mut((term.saturating_add(1), 0)..) {
            if elected.compared < commit.value.0 {
                self.compared += 1;
                elected.compare(later, &commit, found);
            }
        }
    }

    fn elected(&mut self, line: &Line<'_>, found: &mut Findings) {
        let (event, node) = (line.event, line.node);
        let Some((term, mut last_index)) = event.term.zip(event.last_index) else { return };
        let mut log = LogTerms::default();
        if let Some(last) = event.last() {
            if line.is_exact() || line.is_whole() && line.nodes.shows_installs() {
                log.clone_from(&node.log);
            }
            log.ends(last, node.applied_ever.value);
            last_index = log.last().index;
        }
        let last_term = event.last_term.filter(|_| !line.is_exact());
        let id = line.record.node;
        let polls = self.polled_terms.range((id, 0)..(id, term)).map(|(_, sent_ns)| *sent_ns);
        let earlier_term_ns = polls.max().unwrap_or(0).min(line.record.after_ns);
        let mut elected =
            Elected { log, last_index, last_term, by: line.by, compared: 0, earlier_term_ns };
        let candidacy = node.candidacy.as_ref().filter(|it| it.term == term && line.is_whole());
        let before_campaign = candidacy.and_then(|candidacy| {
            self.in_order.iter().rfind(|commit| commit.by.at_ns < candidacy.after_ns)
        });
        let earlier = self.commits.range(..term).map(|(_, commit)| commit).chain(before_campaign);
        if let Some(highest) = earlier.max_by_key(|commit| commit.value.0) {
            self.compared += 1;
            elected.compare(term, highest, found);
        }
        // A poll shows a leader's log only some time after its election.
        let key = (term, id);
        if line.record.source != Source::Status || !self.leaders.contains_key(&key) {
            self.leaders.insert(key, elected);
        }
    }
}

impl Check for LeaderCompleteness {
    fn needs(&self) -> &'static [Need] {
        use EventKind::{Apply, Boot, Campaign, Commit, Leader, Status};
        const LEADER: (EventKind, &[&str]) = (Leader, &["last_index"]);
        const CAMPAIGN: (EventKind, &[&str]) = (Campaign, &["last_index", "last_term"]);
        &[
            Need(&[], &[LEADER, (Commit, &["term"])]),
            Need(&[], &[LEADER, (Status, &["term", "commit"])]),
            Need(&[], &[(Status, &["term", "commit", "last_index"])]),
            Need(&[Complete], &[CAMPAIGN, (Leader, &[]), (Boot, &["commit"])]),
            Need(&[Complete], &[CAMPAIGN, (Leader, &[]), (Status, &["commit"])]),
            Need(&[Complete], &[CAMPAIGN, (Leader, &[]), (Apply, &[])]),
        ]
    }

    fn summary(&self) -> CheckSummary {
        let idle = [
            "no leader was elected after an entry of an earlier term was committed",
            "a run that kills the leader",
        ];
        let seen = [self.leaders.len() as u64, self.compared];
        CheckSummary::new(LEADER_COMPLETENESS)
            .exercised_if(self.compared > 0, idle)
            .with_summary("{} leaders, {} comparisons with commits of earlier terms", &seen)
    }

    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings) {
        let event = line.event;
        if event.kind == EventKind::Leader {
            return self.elected(line, found);
        }
        if let (EventKind::Status, Some(term)) = (event.kind, event.term)
            && !line.is_of_leader()
        {
            self.polled_terms.insert((line.record.node, term), line.record.after_ns);
        }
        let Some(index) = event.committed() else { return };
        let commit = Logged { value: (index, event.entry_term), by: line.by };
        if let Some(term) = event.term.filter(|_| event.kind == EventKind::Commit) {
            match line.record.source {
                Source::Status => push_if_highest(self.polled.entry(term).or_default(), commit),
                _ => self.committed(term, commit, found),
            }
        }
        if !line.is_exact() {
            push_if_highest(&mut self.in_order, commit);
        }
    }

    /// Polled commits are compared last, because a commit gets its term only from the next poll.
    fn end(&mut self, _nodes: &Nodes, found: &mut Findings) {
        for (&(term, _), elected) in &mut self.leaders {
            let binding = self.polled.range(..term).filter_map(|(_, commits)| {
                commits.iter().rfind(|commit| commit.by.at_ns < elected.earlier_term_ns)
            });
            let highest = binding.max_by_key(|commit| commit.value.0);
            if let Some(highest) = highest.filter(|commit| commit.value.0 > elected.compared) {
                self.compared += 1;
                elected.compare(term, highest, found);
            }
        }
    }
}

fn push_if_highest(commits: &mut Vec<Logged<Committed>>, commit: Logged<Committed>) {
    if commits.last().map_or(0, |it| it.value.0) < commit.value.0 {
        commits.push(commit);
    }
}
