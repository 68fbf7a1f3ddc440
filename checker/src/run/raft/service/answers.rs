//! Compares the responses that clients received with the fate of their commands in the traces.

use whitewater_history::history::Function;
use whitewater_history::internal::Heading;
use whitewater_history::internal::SharedSort;
use whitewater_raft::Index;

use crate::recording::raft_event::EventKind;
use crate::run::raft::finding::{CommandId, Draft, Evidence, Findings};
use crate::run::raft::node::{Line, Logged, Nodes};
use crate::run::raft::{Check, CheckSummary};

/// An acknowledged command is applied once, and a command reported as failed is never applied (thesis 6.3).
const EXACTLY_ONCE: Heading = Heading::new(
    "exactly-once",
    "acknowledged commands take effect, failed ones do not, and none takes effect twice",
);
/// A client gets its response only after the command is committed (5.3).
const ANSWERED_AFTER_COMMIT: Heading = Heading::new(
    "answered-after-commit",
    "commands are acknowledged only after they are committed",
);

/// A command whose outcome was reported to its client.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClientResponse {
    pub(crate) command: CommandId,
    /// Whether the command succeeded. A failed command must never take effect.
    pub(crate) is_acknowledged: bool,
    /// The kind of operation.
    pub(crate) function: Function,
    /// The node that responded, and the line of the history that has the response.
    pub(crate) by: Evidence,
}

/// Exactly-once semantics (thesis 6.3). A session's command takes effect at most once, however
/// often it is sent. An acknowledged command takes effect, and a failed one does not.
///
/// A node logs each command that it applies before it responds, so an acknowledged command is in
/// the trace of the responding node. A restarted node applies its log again, so the same command at
/// the same index counts as one event.
#[derive(Debug, Default)]
pub(crate) struct ExactlyOnce {
    /// Whether there is a client history to compare with.
    has_history: bool,
    applied: u64,
    repeats: u64,
    /// Whether any node logged a refused command. If none did, a failed cas may have been applied
    /// without matching.
    logs_refusals: bool,
    /// The numbers of commands that were acknowledged and that were reported as failed.
    done: u64,
    failed: u64,
}

impl ExactlyOnce {
    pub(crate) fn new(has_history: bool) -> ExactlyOnce {
        ExactlyOnce { has_history, ..ExactlyOnce::default() }
    }
}

impl Check for ExactlyOnce {
    fn summary(&self) -> CheckSummary {
        let idle = ["no trace shows a command taking effect", "a run in which clients write"];
        let answers = match self.has_history {
            true => "{} acknowledged to clients, {} reported as failed",
            false => "no client history to compare with",
        };
        let summary = format!("{{}} commands took effect, {{}} duplicates ignored, {answers}");
        CheckSummary::new(EXACTLY_ONCE)
            .exercised_if(self.applied > 0, idle)
            .with_summary(&summary, &[self.applied, self.repeats, self.done, self.failed])
    }

    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings) {
        let event = line.event;
        let Some((command, index)) = event.command.zip(event.index) else { return };
        let ((session, sequence), fresh) = (command, event.duplicate != Some(true));
        self.logs_refusals |= event.refused == Some(true);
        let Some(known) = line.nodes.effect(command) else {
            self.applied += u64::from(fresh);
            return;
        };
        let (by, node) = (known.by(), line.record.node);
        let first = by.node();
        match (fresh, known.index == index) {
            (true, true) => {}
            (false, false) => self.repeats += 1,
            (true, false) => {
                let explanation = format!(
                    "Command {sequence} of session {session} took effect at index {} (logged by \
                     n{first}) and again at index {index} (logged by n{node}).",
                    known.index
                );
                let headline = "A command took effect twice.";
                let draft = line.draft("applied-twice", headline, explanation, &[by]);
                found.add(draft.with_command(command));
            }
            (false, true) => {
                let explanation = format!(
                    "Command {sequence} of session {session} at index {index} took effect on \
                     n{first}, but n{node} ignored it as a duplicate."
                );
                let headline = "Nodes disagree on whether a command took effect.";
                let draft = line.draft("nodes-disagree", headline, explanation, &[by]);
                found.add(draft.with_command(command).with_entries(index, index));
            }
        }
    }

    fn answered(&mut self, answered: &ClientResponse, nodes: &Nodes, found: &mut Findings) {
        let ClientResponse { command, is_acknowledged: is_done, function, by } = *answered;
        let ((session, sequence), node) = (command, by.node());
        let effect = nodes.effect(command);
        if is_done {
            let is_traced = nodes.trace_continues_after(node, by.at_ns);
            self.done += u64::from(is_traced);
            if is_traced && effect.is_none() {
                let explanation = format!(
                    "n{node} answered command {sequence} of session {session} with success, but \
                     no trace shows it taking effect."
                );
                let headline = "A command was acknowledged to its client, but no node applied it.";
                let draft = Draft::new("acknowledged-not-applied", headline, explanation, &[by]);
                found.add(draft.with_command(command));
            }
            return;
        }
        self.failed += 1;
        let may_not_match = function == Function::Cas && !self.logs_refusals;
        let Some(effect) = effect.filter(|it| !it.is_refused && !may_not_match) else { return };
        let index = effect.index;
        let explanation = format!(
            "Command {sequence} of session {session} was reported as failed, so it must never \
             take effect. But n{} logged that it took effect at index {index}.",
            effect.by().node()
        );
        let headline = "A command was reported to its client as failed, but it took effect.";
        let draft = Draft::new("failed-but-applied", headline, explanation, &[effect.by(), by]);
        found.add(draft.with_command(command).with_entries(index, index));
    }
}

/// A command is acknowledged only after it is committed (paper section 5.3: a leader returns the
/// result of an entry once a majority stores it).
///
/// A node logs a commit before it responds, and the client records the response after it arrives.
/// Histories and traces use the same clock. So a response came too early if it is older than the
/// first line, of any node, that shows the entry as committed.
///
/// A command is checked only if the responding node logged something later in the same boot,
/// because the last lines of a killed node may be missing. The entry's index comes from any node
/// that logged the command. A command that no node logged was never committed.
#[derive(Debug, Default)]
pub(crate) struct AnsweredAfterCommit {
    /// The lines that show an index, and all before it, as committed. A line is kept if it has a
    /// higher index or an earlier time than the one before. At the end they are sorted by index,
    /// and each refers to the earliest line that covers its index.
    commits: Vec<Logged<Index>>,
    /// The number of acknowledged commands.
    answers: u64,
    checked: u64,
}

impl Check for AnsweredAfterCommit {
    fn summary(&self) -> CheckSummary {
        let no_answers = [
            "no command with a session was acknowledged",
            "a run in which clients write, and the history records the command of each write",
        ];
        let none_checked = [
            "no node logged anything after it acknowledged a command",
            "traces of all nodes that answer clients, with timestamps from the history's clock",
        ];
        let summary = "{} of {} acknowledged commands compared with commits";
        CheckSummary::new(ANSWERED_AFTER_COMMIT)
            .exercised_if(self.answers > 0, no_answers)
            .exercised_if(self.checked > 0, none_checked)
            .with_summary(summary, &[self.checked, self.answers])
    }

    fn on_line(&mut self, line: &Line<'_>, _found: &mut Findings) {
        let index = match line.event.kind {
            EventKind::Boot => line.event.applied,
            _ => line.event.committed(),
        };
        let Some(is) = index else { return };
        let by = line.by;
        let is_news = |last: &Logged<Index>| is > last.value || by.at_ns < last.by.at_ns;
        if is > 0 && self.commits.last().is_none_or(is_news) {
            self.commits.push(Logged { value: is, by });
        }
    }

    fn end(&mut self, _nodes: &Nodes, _found: &mut Findings) {
        self.commits.order_by_key(|commit| (commit.value, commit.by.at_ns));
        let mut earliest: Option<Evidence> = None;
        for commit in self.commits.iter_mut().rev() {
            match earliest {
                Some(other) if other.at_ns <= commit.by.at_ns => commit.by = other,
                _ => earliest = Some(commit.by),
            }
        }
    }

    fn answered(&mut self, answered: &ClientResponse, nodes: &Nodes, found: &mut Findings) {
        if !answered.is_acknowledged {
            return;
        }
        self.answers += 1;
        let index = match nodes.commands.get(&answered.command) {
            Some(Some(effect)) => Some(effect.index),
            None => None,
            // Only duplicates were logged, so it is unknown when the command took effect.
            Some(None) => return,
        };
        let (by, node) = (answered.by, answered.by.node());
        let mut lives = nodes.get(node).processes.iter();
        if !lives.any(|life| (life.first_ns..=life.last_ns).contains(&by.at_ns)) {
            return;
        }
        self.checked += 1;
        let covers = |index| self.commits.partition_point(|commit| commit.value < index);
        let commit = index.and_then(|index| self.commits.get(covers(index)));
        if commit.is_some_and(|commit| commit.by.at_ns <= by.at_ns) {
            return;
        }
        let then = match (index, commit) {
            (Some(index), Some(Logged { by: first, .. })) => format!(
                "its entry, index {index}, was logged as committed {:.1} ms later, first by n{}",
                first.at_ns.saturating_sub(by.at_ns) as f64 / 1e6,
                first.node(),
            ),
            (Some(index), None) => format!("no trace shows its entry, index {index}, as committed"),
            (None, _) => "no trace shows its entry as committed, then or later".to_owned(),
        };
        let (session, sequence) = answered.command;
        let explanation = format!(
            "n{node} answered command {sequence} of session {session} with success, but {then}. \
             Until a majority has the entry on disk, a crash or a new leader can still undo it."
        );
        let headline = "A command was acknowledged before any node had committed it.";
        let evidence: Vec<Evidence> =
            std::iter::once(by).chain(commit.map(|commit| commit.by)).collect();
        let draft = Draft::new("answered-before-commit", headline, explanation, &evidence);
        let draft = draft.at(by.at_ns).about(node).with_command(answered.command);
        found.add(match index {
            Some(index) => draft.with_entries(index, index),
            None => draft,
        });
    }
}
