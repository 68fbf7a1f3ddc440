//! Durability invariants: a node persists entries before it acts on them (thesis 3.8), its disk
//! keeps them across a crash, and a snapshot covers every entry that it purges.

use whitewater_raft::event::Event;
use whitewater_raft::{HardState, Position, Term};

use super::finding::{Evidence, Findings};
use super::node::{Line, Node, joins};
use super::{Check, CheckSummary};

/// Entries are durable before they are acknowledged or applied.
#[derive(Debug, Default)]
pub(crate) struct DurableFirst {
    acks: u64,
    applies: u64,
}

impl Check for DurableFirst {
    fn summary(&self) -> CheckSummary {
        let idle = ["nothing was acknowledged or applied", "a run in which clients write"];
        CheckSummary::new(
            "durable-first",
            "entries are on disk before they are acknowledged or applied",
        )
        .exercised_if(self.acks + self.applies > 0, idle)
        .with_summary("{} acknowledgements, {} applied batches", &[self.acks, self.applies])
    }

    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings) {
        let (index, detail) = match &line.record.event {
            Event::Ack { matched, .. } => {
                self.acks += 1;
                (*matched, "acknowledged")
            }
            Event::Apply { to, .. } => {
                self.applies += 1;
                (to.index, "applied")
            }
            _ => return,
        };
        let durable = line.node.durable;
        let durable_to = durable.value.index;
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
#[derive(Debug, Default)]
pub(crate) struct BootEqualsDisk {
    restarts: u64,
}

impl Check for BootEqualsDisk {
    fn summary(&self) -> CheckSummary {
        CheckSummary::new("boot-equals-disk", "a restarted node has everything that was durable")
            .exercised_if(self.restarts > 0, ["no node was restarted", "--faults kill"])
            .with_summary("{} restarts", &[self.restarts])
    }

    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings) {
        let (node, event) = (line.node, &line.record.event);
        let Event::Boot { hard_state, snapshot, last, .. } = event else { return };
        if node.boots == 0 || joins(event) {
            return;
        }
        self.restarts += 1;
        let mut lost = |headline, detail, by| {
            let explanation = format!("When n{} restarted, {detail}.", line.record.node);
            found.add(line.draft("disk-forgot", headline, explanation, &[by]));
        };
        if hard_state.term < node.term.value {
            let (now, before) = (hard_state.term, node.term.value);
            let detail = format!("it was in term {now}, although it had been in term {before}");
            lost("A restarted node had forgotten its term.", detail, node.term.by);
        }
        let HardState { term, vote } = node.vote.value;
        if hard_state.term == term
            && let Some(candidate) = vote
            && hard_state.vote != Some(candidate)
        {
            let detail = match hard_state.vote {
                None => format!("its vote for n{candidate} in term {term} was gone"),
                Some(other) => {
                    format!("its vote in term {term} was for n{other}, not for n{candidate}")
                }
            };
            lost("A restarted node had forgotten its vote.", detail, node.vote.by);
        }
        if snapshot.index < node.snapshot.value {
            let (now, before) = (snapshot.index, node.snapshot.value);
            let detail = format!(
                "its snapshot ended at index {now}, although it had written one up to \
                     {before}"
            );
            let headline = "A restarted node had lost a snapshot that it had reported as durable.";
            lost(headline, detail, node.snapshot.by);
        }
        // A leader's snapshot may reach the disk before that leader's term does.
        if let Some((was, by)) = lost_entries(node, hard_state.term.max(snapshot.term), *last) {
            let Position { index, term } = *last;
            let detail =
                format!("its log ended at index {index} of term {term}, although it had {was}");
            let headline = "A restarted node had lost entries that it had reported as durable.";
            lost(headline, detail, by);
        }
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

/// Snapshots (paper section 7). A node snapshots only state that it has applied, installs only
/// snapshots that are ahead of its state, and purges only entries that a snapshot covers.
///
/// The contents of a snapshot are checked by `state-machine-safety`, which compares its hash with
/// the state of every node at that index.
#[derive(Debug, Default)]
pub(crate) struct Snapshots {
    written: u64,
    installed: u64,
}

impl Check for Snapshots {
    fn summary(&self) -> CheckSummary {
        let idle = ["no snapshot was written or installed", "--snapshot-entries 100"];
        CheckSummary::new("snapshot", "snapshots only move forward, and cover all purged entries")
            .exercised_if(self.written + self.installed > 0, idle)
            .with_summary("{} snapshots written, {} installed", &[self.written, self.installed])
    }

    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings) {
        let Node { applied, snapshot, .. } = line.node;
        let mut report = |anomaly, headline, detail, before| {
            let explanation = format!("n{} {detail}.", line.record.node);
            found.add(line.draft(anomaly, headline, explanation, &[before]));
        };
        match &line.record.event {
            Event::SnapshotWritten { last, .. } => {
                self.written += 1;
                let (index, at) = (last.index, applied.value);
                if index > at {
                    let detail = format!(
                        "wrote a snapshot up to index {index}, but had applied only up to {at}"
                    );
                    let headline = "A snapshot claims entries that its node had not applied.";
                    report("snapshot-ahead", headline, detail, applied.by);
                }
            }
            Event::SnapshotInstalled { last, applied_before, .. } => {
                self.installed += 1;
                let (index, before) = (last.index, applied.value.max(*applied_before));
                if index <= before {
                    let detail = format!(
                        "installed a snapshot up to index {index}, but had already applied \
                             up to {before}"
                    );
                    let headline = "Installing a snapshot moved a node's state backwards.";
                    report("snapshot-went-back", headline, detail, applied.by);
                }
            }
            Event::Purge { to } if *to > snapshot.value => {
                let covered = snapshot.value;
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
