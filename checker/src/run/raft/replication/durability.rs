//! Durability invariants: a node persists entries before it acts on them (thesis 3.8), its disk
//! keeps them across a crash, and a snapshot covers every entry that it purges.

use std::collections::BTreeMap;
use whitewater_history::internal::{Heading, Setting};

use whitewater_raft::{HardState, Index, NodeId, Position, Term};

use crate::recording::raft_event::Guarantee::{Complete, Durable};
use crate::recording::raft_event::{EventKind, RaftEvent};
use crate::run::raft::election::polled_votes::PolledVotes;
use crate::run::raft::finding::{Evidence, Findings};
use crate::run::raft::needs::Need;
use crate::run::raft::node::{Line, Logged, Node};
use crate::run::raft::{Check, CheckSummary};

/// Nothing is acknowledged or applied before it is persisted (thesis 3.8).
const DURABLE_FIRST: Heading =
    Heading::new("durable-first", "entries are on disk before they are acknowledged or applied");
/// After a crash, a node recovers what it had reported as persisted. With `keeps_committed`, that includes committed entries.
const BOOT_EQUALS_DISK: Heading =
    Heading::new("boot-equals-disk", "a restarted node has what it was known to have stored");
/// A snapshot matches the applied state, never goes backward, and covers all compacted entries (7).
const SNAPSHOT: Heading =
    Heading::new("snapshot", "snapshots only move forward, and cover all purged entries");

/// A line of a process that was wiped may be read this long after the wipe.
const READ_LATE_NS: u64 = 1_000_000_000;

/// Entries are durable before they are acknowledged. The bundled server also waits before it
/// applies them, which Raft does not require.
#[derive(Debug, Default)]
pub(crate) struct DurableFirst {
    acks: u64,
    applies: u64,
}

impl Check for DurableFirst {
    fn needs(&self) -> &'static [Need] {
        &[Need(
            &[Complete],
            &[
                (EventKind::Durable, &[]),
                (EventKind::Ack, &[]),
                (EventKind::SnapshotInstalled, &[]),
            ],
        )]
    }

    fn summary(&self) -> CheckSummary {
        let idle = ["nothing was acknowledged or applied", "a run in which clients write"];
        CheckSummary::new(DURABLE_FIRST)
            .exercised_if(self.acks + self.applies > 0, idle)
            .with_summary("{} acknowledgements, {} applied batches", &[self.acks, self.applies])
    }

    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings) {
        let (count, detail) = match line.event.kind {
            EventKind::Ack => (&mut self.acks, "acknowledged"),
            EventKind::Apply if line.is_exact() => (&mut self.applies, "applied"),
            _ => return,
        };
        let durable = line.node.durable;
        let is_known = || line.is_whole() && line.nodes.has(EventKind::Durable, &[]);
        let durable_to = match line.is_exact() {
            true => Some(durable.value.index),
            // A node may acknowledge a snapshot, so installations must be visible too.
            false => line.node.durable_high.filter(|_| is_known() && line.nodes.shows_installs()),
        };
        let Some((index, durable_to)) = line.event.index.zip(durable_to) else { return };
        *count += 1;
        if index <= durable_to {
            return;
        }
        let explanation = format!(
            "n{} {detail} up to index {index} when its log was durable only up to {durable_to}.",
            line.record.node
        );
        let headline = "A node acted on entries that it could still lose.";
        found.add(line.draft("not-durable", headline, explanation, &[durable.by]));
    }
}

/// After a restart, a node has everything that it logged as durable before.
///
/// A node may have persisted more than it logged before it died: a longer log, a later term, or a
/// log that a newer leader truncated and extended. So a shorter log is not always a loss. It is a
/// loss in three cases:
/// - The missing entries were applied.
/// - They belong to the node's current term, whose leader never removes its own entries.
/// - Nothing replaced them. A truncation always comes with the entries that caused it.
///
/// Only the second case holds for every Raft library. If a source logs before its facts are
/// durable, a term and a vote count only once another node has received the vote.
#[derive(Debug, Default)]
pub(crate) struct BootEqualsDisk {
    restarts: u64,
    /// The restarts after which a node's log could be compared with an entry that it must have.
    logs: u64,
    /// The highest index that each node has reported as committed since its latest `boot` event.
    committed: BTreeMap<NodeId, Logged<Index>>,
    /// Each node's votes that a candidate received, in the order of their terms.
    received: BTreeMap<NodeId, Vec<Logged<HardState>>>,
    polled: PolledVotes,
    /// Each node's latest polled state that must be on its disk.
    stored: BTreeMap<NodeId, Logged<HardState>>,
}

impl BootEqualsDisk {
    /// Compares the first settled status of a boot with the last one before it.
    fn status(&mut self, line: &Line<'_>, found: &mut Findings) {
        let Some(now) = self.polled.poll(line).filter(|it| it.is_stored) else { return };
        let Some(before) = self.stored.insert(line.record.node, now.state) else { return };
        let has_restarted =
            !before.by.is_same_boot(&line.by) && !line.node.may_have_forgotten(before.value.term);
        if has_restarted && now.state.value.term <= before.value.term {
            self.restarts += 1;
            let term = Logged { value: before.value.term, by: before.by };
            compare_hard_state(line, (term, before), now.state.value, found);
        }
    }

    /// The term and the vote that a node's disk must have at this boot.
    fn known(&self, line: &Line<'_>) -> Option<(Logged<Term>, Logged<HardState>)> {
        let node = line.node;
        if line.is_exact() {
            return (node.boots > 0 && !line.record.joins()).then_some((node.term, node.vote));
        }
        if line.is_durable() {
            let is_of_earlier_boot = node.term.value > 0 && !node.term.by.is_same_boot(&line.by);
            return is_of_earlier_boot.then_some((node.term, node.vote));
        }
        // Only a vote that was received before the node read its disk is from an earlier process. A
        // line that may have waited in a buffer does not show when that was.
        let started_ns = line.record.started_ns.filter(|_| !line.nodes.is_complete);
        let booted_ns = started_ns.unwrap_or(line.record.after_ns);
        let votes = self.received.get(&line.record.node)?;
        let vote = *votes.iter().rfind(|vote| vote.by.at_ns < booted_ns)?;
        (!node.may_have_forgotten(vote.value.term) && line.record.boot > 1)
            .then_some((Logged { value: vote.value.term, by: vote.by }, vote))
    }

    /// Raft lets a node learn of a commit before its own disk has the entry, so this needs a promise. Returns whether
    /// the line is a boot whose log was compared.
    fn compare_committed(&mut self, line: &Line<'_>, found: &mut Findings) -> bool {
        let (node, event) = (line.record.node, line.event);
        let earlier =
            (event.kind == EventKind::Boot).then(|| self.committed.remove(&node)).flatten();
        let highest = self.committed.entry(node).or_default();
        if let Some(value) = event.committed().filter(|it| *it > highest.value) {
            *highest = Logged { value, by: line.by };
        }
        let is_kept = |it: &Logged<Index>| {
            let reported_ns = it.by.at_ns.saturating_sub(READ_LATE_NS);
            it.value > 0 && !it.by.is_same_boot(&line.by) && !line.node.was_wiped_after(reported_ns)
        };
        let earlier = earlier.filter(|it| line.nodes.keeps_committed && is_kept(it));
        let Some((earlier, last_index)) = earlier.zip(event.last_index) else { return false };
        let end = last_index.max(event.committed().unwrap_or(0));
        if end < earlier.value {
            let explanation = format!(
                "When n{node} restarted, its log ended at index {end}, although it had reported index {} as committed. \
                 The target promises `keeps_committed`.",
                earlier.value
            );
            let headline = "A restarted node had lost entries that it had reported as committed.";
            found.add(line.draft("committed-forgot", headline, explanation, &[earlier.by]));
        }
        true
    }

    fn receive(&mut self, line: &Line<'_>) {
        let (node, term) = (line.record.node, line.term());
        let Some(voter) = line.event.peer.filter(|voter| *voter != node) else { return };
        let vote = Logged { value: HardState { term, vote: Some(node) }, by: line.by };
        let known = self.received.entry(voter).or_default();
        if known.last().is_none_or(|last| last.value.term < term) {
            known.push(vote);
        }
    }
}

impl Check for BootEqualsDisk {
    fn needs(&self) -> &'static [Need] {
        &[
            Need(&[Durable], &[(EventKind::Boot, &["term"])]),
            Need(&[], &[(EventKind::Boot, &["term"]), (EventKind::VoteReceived, &[])]),
            Need(&[], &[(EventKind::Status, &["term", "vote", "applied"])]),
        ]
    }

    fn summary(&self) -> CheckSummary {
        CheckSummary::new(BOOT_EQUALS_DISK)
            .exercised_if(
                self.restarts + self.logs > 0,
                ["no node with a known state on disk was restarted", "a run that kills nodes"],
            )
            .with_summary(
                "the term after {} restarts, the log after {}",
                &[self.restarts, self.logs],
            )
    }

    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings) {
        let (node, event) = (line.node, line.event);
        let has_compared_log = !line.is_exact() && self.compare_committed(line, found);
        self.logs += u64::from(has_compared_log);
        if event.kind == EventKind::VoteReceived {
            return self.receive(line);
        }
        if event.kind == EventKind::Status {
            return self.status(line, found);
        }
        let term = event.vote_term.or(event.term).filter(|_| event.kind == EventKind::Boot);
        let Some(term) = term else { return };
        let Some(known) = self.known(line) else { return };
        let hard_state = HardState { term, vote: event.vote.filter(|vote| *vote > 0) };
        self.restarts += 1;
        compare_hard_state(line, known, hard_state, found);
        let mut lost = |headline, detail, by| report_loss(line, headline, detail, by, found);
        if let Some(now) = event.snapshot_index.filter(|now| *now < node.snapshot.value) {
            let before = node.snapshot.value;
            let detail = format!(
                "its snapshot ended at index {now}, although it had written one up to \
                     {before}"
            );
            let headline = "A restarted node had lost a snapshot that it had reported as durable.";
            lost(headline, detail, node.snapshot.by);
        }
        let Some(last) = event.last() else { return };
        self.logs +=
            u64::from(!has_compared_log && (line.is_exact() || node.durable.value.term > 0));
        // A leader's snapshot may reach the disk before that leader's term does.
        let term = hard_state.term.max(event.snapshot_term.unwrap_or(0));
        let lost_entries = match line.is_exact() {
            true => lost_entries(node, term, last),
            false => lost_entries_of_own_term(node, term, last, event),
        };
        if let Some((was, by)) = lost_entries {
            let Position { index, term } = last;
            let detail =
                format!("its log ended at index {index} of term {term}, although it had {was}");
            let headline = "A restarted node had lost entries that it had reported as durable.";
            lost(headline, detail, by);
        }
    }
}

fn report_loss(
    line: &Line<'_>,
    headline: &'static str,
    detail: String,
    by: Evidence,
    found: &mut Findings,
) {
    let explanation = format!("When n{} restarted, {detail}.", line.record.node);
    found.add(line.draft("disk-forgot", headline, explanation, &[by]));
}

/// Compares a restarted node's term and vote with those that its disk must have.
fn compare_hard_state(
    line: &Line<'_>,
    (known_term, known_vote): (Logged<Term>, Logged<HardState>),
    now: HardState,
    found: &mut Findings,
) {
    if now.term < known_term.value {
        let (now, before) = (now.term, known_term.value);
        let detail = format!("it was in term {now}, although it had been in term {before}");
        report_loss(line, "A restarted node had forgotten its term.", detail, known_term.by, found);
    }
    let HardState { term, vote } = known_vote.value;
    if now.term == term
        && line.event.vote.is_some()
        && let Some(candidate) = vote
        && now.vote != Some(candidate)
    {
        let detail = match now.vote {
            None => format!("its vote for n{candidate} in term {term} was gone"),
            Some(other) => {
                format!("its vote in term {term} was for n{other}, not for n{candidate}")
            }
        };
        report_loss(line, "A restarted node had forgotten its vote.", detail, known_vote.by, found);
    }
}

/// Checks whether a node that boots in `term` with `last` as its last entry has lost entries. If
/// so, returns how far its log had reached, in words, and the line that showed it.
fn lost_entries(node: &Node, term: Term, last: Position) -> Option<(String, Evidence)> {
    let (durable, applied) = (node.durable.value, node.applied_ever);
    if last.index < applied.value {
        return Some((format!("applied up to {}", applied.value), applied.by));
    }
    if term != node.term.value {
        // A newer leader may have truncated the log just before the node died.
        return None;
    }
    let is_own_term = durable.term == term && durable.index > 0;
    let has_it = last.index >= durable.index && last.term >= durable.term;
    let is_prefix = last.index < durable.index && node.log.term_at(last.index) == Some(last.term);
    (is_own_term && !has_it || is_prefix)
        .then(|| (format!("been durable up to index {}", durable.index), node.durable.by))
}

/// Like [`lost_entries`], but allows for missing lines and for a truncation without new entries.
fn lost_entries_of_own_term(
    node: &Node,
    term: Term,
    last: Position,
    boot: &RaftEvent,
) -> Option<(String, Evidence)> {
    let durable = node.durable.value;
    // A newer leader's entries may reach the disk before its term does.
    let is_own_term = durable.term == term.max(last.term) && durable.term > 0;
    let is_in_snapshot = boot.snapshot_index >= Some(durable.index);
    let has_it = last.index >= durable.index && last.term >= durable.term || is_in_snapshot;
    (is_own_term && !has_it)
        .then(|| (format!("been durable up to index {}", durable.index), node.durable.by))
}

/// Snapshots (paper section 7). A node snapshots only state that it has applied, installs only
/// snapshots that are ahead of its state, and purges only entries that a snapshot covers.
///
/// The contents of a snapshot are checked by `state-machine-safety`, which compares its hash with
/// the state of every node at that index.
#[derive(Debug, Default)]
pub(crate) struct Snapshots {
    written: u64,
    installed: u64,
    /// The snapshots and purges for which enough was known that the check could have failed.
    compared: u64,
}

impl Check for Snapshots {
    fn needs(&self) -> &'static [Need] {
        use EventKind::{Apply, Boot, Purge, SnapshotInstalled, SnapshotWritten};
        const INSTALLED: (EventKind, &[&str]) = (SnapshotInstalled, &["index"]);
        &[
            Need(&[Complete], &[(SnapshotWritten, &[]), INSTALLED, (Purge, &[])]),
            Need(&[], &[INSTALLED, (Apply, &[])]),
            Need(&[], &[INSTALLED, (Boot, &["applied"])]),
        ]
    }

    fn summary(&self) -> CheckSummary {
        let idle = ["no snapshot was written or installed", "a run with snapshots"];
        CheckSummary::new(SNAPSHOT)
            .exercised_if(self.written + self.installed > 0, idle)
            .advising(Setting::SnapshotEntries.set_to(100))
            .exercised_if(
                self.compared > 0,
                [
                    "no snapshot could be compared with the state of its node",
                    "a run in which nodes install snapshots or purge their logs",
                ],
            )
            .with_summary("{} snapshots written, {} installed", &[self.written, self.installed])
    }

    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings) {
        let Node { applied, snapshot, .. } = line.node;
        let mut report = |anomaly, headline, detail, before| {
            let explanation = format!("n{} {detail}.", line.record.node);
            found.add(line.draft(anomaly, headline, explanation, &[before]));
        };
        let Some(index) = line.event.index else { return };
        let is_known = |is_tracked: bool| {
            line.is_exact() || is_tracked && line.is_whole() && line.nodes.shows_installs()
        };
        match line.event.kind {
            EventKind::SnapshotWritten => {
                self.written += 1;
                let (at, is_known) = (applied.value, is_known(line.node.follows_applied));
                self.compared += u64::from(is_known);
                if is_known && index > at {
                    let detail = format!(
                        "wrote a snapshot up to index {index}, but had applied only up to {at}"
                    );
                    let headline = "A snapshot claims entries that its node had not applied.";
                    report("snapshot-ahead", headline, detail, applied.by);
                }
            }
            EventKind::SnapshotInstalled => {
                self.installed += 1;
                let before = applied.value.max(line.event.applied.unwrap_or(0));
                self.compared += u64::from(before > 0 || line.is_exact());
                // Other servers may install the state that they already have.
                if index < before || index == before && line.is_exact() {
                    let detail = format!(
                        "installed a snapshot up to index {index}, but had already applied \
                             up to {before}"
                    );
                    let headline = "Installing a snapshot moved a node's state backwards.";
                    report("snapshot-went-back", headline, detail, applied.by);
                }
            }
            EventKind::Purge if is_known(line.node.knows_snapshot) => {
                let (to, covered) = (index, snapshot.value);
                self.compared += 1;
                if to <= covered {
                    return;
                }
                let detail = format!(
                    "purged its log up to {to}, but its snapshot covers only up to {covered}"
                );
                let headline = "A node purged log entries that no snapshot covers.";
                report("purged-too-early", headline, detail, snapshot.by);
            }
            _ => {}
        }
    }
}
