//! The `evidence` check: everything that the servers gave was used, or the result says what was not.
//!
//! Whoever finds that evidence is missing or unusable records a [`SourceProblem`] as a `gap` event.
//! [`SourceProblems`] collects those, and adds the ones that the events themselves show. From that
//! follow this check's findings, the output of `whitewater try`, and the limits on the results of
//! the checks that lost evidence.

mod boots;
mod record;
mod text;

use std::collections::{BTreeMap, BTreeSet};

use whitewater_history::analysis::{Analysis, CheckResult, CheckState, Finding};
use whitewater_history::internal::SharedSort;
use whitewater_history::internal::{Assessment, Heading, Problem, grouped};
use whitewater_raft::NodeId;

use crate::recording::raft_event::problem::{GroupSign, SourceProblem};
use crate::recording::raft_event::{EventKind, EventRecord, Source};
use boots::Boots;
use record::ProblemRecord;
pub use record::Severity;

pub(crate) const CHECK_NAME: &str = "evidence";
/// Everything that the servers gave was used, and every declared source gave something. It is listed only if there
/// is something to say.
const HEADING: Heading = Heading::new(CHECK_NAME, "all evidence from the servers was used");

/// The problems of one class that are kept. It is enough for every kind of event.
const KEPT_MAX: usize = 64;
/// The problems of one class that are described in a sentence of their own.
const DESCRIBED_MAX: usize = 3;

/// The events that a check reads: each with its source, and the fields that it needs.
pub(crate) type Inputs<'a> = &'a [(Source, EventKind, &'a [&'a str])];

/// The `evidence` check of a run, if there was anything to say. Its findings are the warnings and
/// the reasons for an undecided run. Its summary has the notes, and may be empty.
pub fn evidence_check(analysis: &Analysis) -> Option<&CheckResult> {
    analysis.checks.iter().find(|check| check.name == CHECK_NAME)
}

/// All problems with the evidence of a run.
#[derive(Debug, Default)]
pub struct SourceProblems {
    /// By severity, anomaly and source.
    classes: BTreeMap<(Severity, &'static str, Source), Occurrences>,
    streams: BTreeMap<(NodeId, Source), Stream>,
    /// The number of Raft groups that were checked.
    pub(crate) groups: u64,
    /// The sources in which an event has a group.
    grouped: BTreeSet<Source>,
    /// For each source, the problem to report if it has events both with and without a group.
    ungrouped: BTreeMap<Source, ProblemRecord>,
}

#[derive(Debug, Default)]
struct Occurrences {
    kept: Vec<ProblemRecord>,
    count: u64,
    /// Whether it makes the events of its source untrustworthy, and not only incomplete.
    misleads: bool,
    /// The checks whose findings were withdrawn for that reason.
    withdrawn: Vec<String>,
}

/// What is known about the lines of one process in one source.
#[derive(Debug, Default)]
struct Stream {
    boot: u64,
    seq: u64,
    has_lost_lines: bool,
    boots: Boots,
}

/// The problems of one class, in words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProblemReport {
    /// How much they matter.
    pub severity: Severity,
    /// The class, such as `unknown-node`.
    pub anomaly: &'static str,
    /// What happened and where.
    pub details: String,
    /// What to do about it.
    pub advice: &'static str,
    headline: &'static str,
    nodes: BTreeSet<NodeId>,
}

impl SourceProblems {
    /// Takes the next event of a third-party server.
    pub fn observe(&mut self, record: &EventRecord) {
        let event = &record.event;
        if event.kind == EventKind::Wiped {
            // A replaced node may count its boots from 1 again.
            self.streams.retain(|(node, _), _| *node != record.node || event.group.is_some());
            return;
        }
        let stream = self.streams.entry((record.node, record.source)).or_default();
        if stream.boot != record.boot {
            *stream = Stream { boot: record.boot, ..Stream::default() };
        }
        let ungrouped = Some(event).filter(|it| it.group.is_none());
        let second_boot = ungrouped.and_then(|it| stream.boots.other_group(it, record.line));
        if let Some(problem) = stream.problem(record) {
            self.add(record, problem);
        }
        if let Some(line) = second_boot {
            let problem = SourceProblem::SeveralGroups { sign: GroupSign::SecondBoot };
            self.push(ProblemRecord { line, ..ProblemRecord::at(record, problem) });
        }
        if EventKind::of_servers().any(|kind| kind == event.kind) {
            self.note_group(record);
        }
    }

    fn note_group(&mut self, record: &EventRecord) {
        let is_mixed = |it: &Self| {
            it.grouped.contains(&record.source) && it.ungrouped.contains_key(&record.source)
        };
        let was_mixed = is_mixed(self);
        if record.event.group.is_some() {
            self.grouped.insert(record.source);
        } else {
            let problem = SourceProblem::SeveralGroups { sign: GroupSign::OthersHaveGroup };
            self.ungrouped.entry(record.source).or_insert(ProblemRecord::at(record, problem));
        }
        if !was_mixed && is_mixed(self) {
            self.push(self.ungrouped[&record.source].clone());
        }
    }

    /// Adds a problem at the place of an event.
    pub(crate) fn add(&mut self, record: &EventRecord, problem: SourceProblem) {
        self.push(ProblemRecord::at(record, problem));
    }

    fn push(&mut self, new: ProblemRecord) {
        use SourceProblem as P;
        let key = (new.severity(), text::class(&new.problem).anomaly, new.source);
        let class = self.classes.entry(key).or_default();
        class.misleads |= matches!(
            new.problem,
            P::SeveralGroups { .. } | P::UnknownNode { affects_others: true, .. }
        );
        let is_run_wide = matches!(
            new.problem,
            P::UnknownNode { .. } | P::SeveralGroups { .. } | P::NotPersistent | P::Limit { .. }
        );
        if is_run_wide && class.kept.iter().any(|it| it.problem == new.problem) {
            return;
        }
        class.count += 1;
        if class.kept.len() < KEPT_MAX {
            class.kept.push(new);
        }
    }

    /// Whether a line may be missing before this event, in its source and boot.
    pub(crate) fn has_lost_lines(&self, record: &EventRecord) -> bool {
        self.streams.get(&(record.node, record.source)).is_some_and(|it| it.has_lost_lines)
    }

    /// Whether the findings of a check must be withdrawn, because it may have compared the events of
    /// different groups or taken one node for another. If so, the run becomes undecided.
    pub(crate) fn withdraws(&mut self, check: &str, inputs: Inputs<'_>, has_group: bool) -> bool {
        let misleads = |class: &&mut Occurrences| {
            let is_of_groups = matches!(class.kept[0].problem, SourceProblem::SeveralGroups { .. });
            class.misleads && class.affects(inputs) && !(is_of_groups && has_group)
        };
        let Some(class) = self.classes.values_mut().find(misleads) else { return false };
        if !class.withdrawn.iter().any(|it| it == check) {
            class.withdrawn.push(check.to_owned());
        }
        true
    }

    /// Limits the result of a check to the evidence that it had.
    pub(crate) fn qualify(&self, check: &mut Assessment, inputs: Inputs<'_>) {
        let classes = self.classes.iter().filter(|(_, class)| class.affects(inputs));
        let losses = classes.filter(|((severity, ..), _)| *severity > Severity::Note);
        let Some(((severity, ..), class)) = losses.max_by_key(|((severity, ..), _)| *severity)
        else {
            return;
        };
        if check.state == CheckState::Holds && *severity == Severity::Undecided {
            check.state = CheckState::Undecided;
        }
        check.summary += &format!("; its evidence is incomplete: {}", class.details(1));
    }

    /// Describes the lines of traces and assertion files that could not be read. They count as a
    /// missing part of the recording.
    pub(crate) fn unread_lines(&self) -> impl Iterator<Item = String> {
        let severe =
            self.classes.iter().filter(|((severity, ..), _)| *severity == Severity::Undecided);
        let unread = severe.map(|(_, class)| class).filter(|it| it.kept[0].problem.loses_lines());
        unread.map(|class| class.details(DESCRIBED_MAX))
    }

    /// Describes each class of problems, the most severe first.
    pub fn reports(&self) -> Vec<ProblemReport> {
        let mut all: Vec<_> = self.classes.values().map(Occurrences::report).collect();
        all.order_by_key(|report| std::cmp::Reverse(report.severity));
        all
    }

    /// What can be said about a healthy run, in one line.
    pub(crate) fn notes(&self) -> Option<String> {
        let notes = self.reports().into_iter().filter(|it| it.severity == Severity::Note);
        let groups = (self.groups > 1)
            .then(|| format!("{} Raft groups were checked separately", grouped(self.groups)));
        groups
            .into_iter()
            .chain(notes.map(|it| it.details))
            .reduce(|all, next| format!("{all}; {next}"))
    }

    /// The result of the `evidence` check, unless there is nothing to say.
    pub(crate) fn assessment(&self) -> Option<Assessment> {
        let reports = self.reports();
        let findings: Vec<Problem> = reports.iter().filter_map(ProblemReport::finding).collect();
        let summary = self.notes().unwrap_or_default();
        (!summary.is_empty() || !findings.is_empty()).then(|| HEADING.holds(summary).with(findings))
    }
}

impl Stream {
    /// The problem that an event states, or one that its `seq` shows.
    fn problem(&mut self, record: &EventRecord) -> Option<SourceProblem> {
        let event = &record.event;
        if event.kind == EventKind::Gap {
            let error = event.cause.clone().unwrap_or_else(|| "lines were skipped".to_owned());
            let stated = event.problem.as_deref().cloned();
            let problem = stated.unwrap_or(SourceProblem::UnreadableLine { error });
            self.has_lost_lines |= problem.loses_lines();
            if problem == SourceProblem::Truncated {
                self.boots = Boots::default();
            }
            return Some(problem);
        }
        let is_skipped = event.seq.is_some_and(|seq| seq != self.seq.saturating_add(1));
        let skipped = (is_skipped && !self.has_lost_lines).then_some(SourceProblem::SkippedLines);
        self.has_lost_lines |= is_skipped;
        self.seq = event.seq.unwrap_or(self.seq);
        skipped
    }
}

impl Occurrences {
    fn affects(&self, inputs: Inputs<'_>) -> bool {
        inputs.iter().any(|(source, kind, fields)| {
            self.kept.iter().any(|it| it.source == *source && it.affects(*kind, fields))
        })
    }

    /// Describes the problems, but at most `most` of those that take a sentence each.
    fn details(&self, most: usize) -> String {
        let lead_in = text::lead_in(&self.kept[0]);
        let most = if lead_in.is_some() { KEPT_MAX } else { most };
        let mut details: Vec<String> = self.kept.iter().take(most).map(text::detail).collect();
        let more = self.count - details.len() as u64;
        details.extend((more > 0).then(|| format!("and {} more", grouped(more))));
        match lead_in {
            Some(lead_in) => format!("{lead_in}: {}", details.join(", ")),
            None => details.join("; "),
        }
    }

    fn report(&self) -> ProblemReport {
        let first = &self.kept[0];
        let text::Class { anomaly, headline } = text::class(&first.problem);
        let mut severity = first.severity();
        let mut details = self.details(if severity == Severity::Note { 1 } else { DESCRIBED_MAX });
        if !self.withdrawn.is_empty() {
            severity = Severity::Undecided;
            let checks = self.withdrawn.join(", ");
            details += &format!(". The contradictions found by {checks} therefore prove nothing");
        }
        let nodes = self.kept.iter().map(|it| it.node).filter(|node| *node > 0).collect();
        ProblemReport { severity, anomaly, details, advice: text::advice(first), headline, nodes }
    }
}

impl ProblemReport {
    fn finding(&self) -> Option<Problem> {
        let state = match self.severity {
            Severity::Note => return None,
            // This is the only state that neither claims that all is well nor changes the verdict.
            Severity::Warning => CheckState::NotExercised,
            Severity::Undecided => CheckState::Undecided,
        };
        let explanation = format!("{} {}.", sentence(&self.details), capitalized(self.advice));
        let nodes = self.nodes.iter().map(|node| format!("n{node}")).collect();
        let finding = Finding { nodes, ..Finding::new(self.anomaly, self.headline, explanation) };
        Some(Problem { has_other_cause: true, ..Problem::new(state, finding) })
    }
}

/// Ends a text with a period. It gets a capital letter unless it starts with a path.
fn sentence(text: &str) -> String {
    let is_path = text.split(' ').next().is_some_and(|word| word.contains('/'));
    if is_path { format!("{text}.") } else { capitalized(text) + "." }
}

fn capitalized(text: &str) -> String {
    let mut chars = text.chars();
    chars.next().into_iter().flat_map(char::to_uppercase).chain(chars).collect()
}
