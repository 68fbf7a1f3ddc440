//! What a node says is on its disk first (thesis 3.8), its disk still has after a crash, and a snapshot covers what is dropped.

use whitewater_raft::event::Event;
use whitewater_raft::{HardState, Position, Term};

use super::finding::{Findings, Sighting};
use super::node::{Line, Node, joins};
use super::{Card, Check};

/// Acknowledged or applied entries were durable before.
#[derive(Debug, Default)]
pub(crate) struct DurableFirst {
    acks: u64,
    applies: u64,
}

impl Check for DurableFirst {
    fn card(&self) -> Card {
        let idle = ["nothing was acknowledged or applied", "a run in which clients write"];
        Card::new("durable-first", "entries are on disk before they are acknowledged or applied")
            .unless(self.acks + self.applies > 0, idle)
            .of("{} acknowledgements, {} applied batches", &[self.acks, self.applies])
    }

    fn see(&mut self, line: &Line<'_>, found: &mut Findings) {
        let (index, what) = match &line.record.event {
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
        let durable_to = durable.is.index;
        if index <= durable_to {
            return;
        }
        let explanation = format!(
            "n{} {what} up to index {index} when its log was durable up to {durable_to}.",
            line.record.node
        );
        let headline = "A node acted on entries that it could still lose.";
        found.add(line.draft("not-durable", headline, explanation, &[durable.by]));
    }
}

/// A boot finds what the boot before said is durable.
///
/// A node may have made more durable than it lived to tell: a longer log, a later term, even a log
/// that a newer leader cut and went on with. So a shorter log alone is no loss. It is one where what
/// is missing was applied; where it was of the very term the node is still in, whose leader never
/// takes back; and where nothing took its place, as a cut always comes with what made it.
#[derive(Debug, Default)]
pub(crate) struct BootEqualsDisk {
    restarts: u64,
}

impl Check for BootEqualsDisk {
    fn card(&self) -> Card {
        Card::new("boot-equals-disk", "a restart finds everything that was durable")
            .unless(self.restarts > 0, ["no node was started again", "--faults kill"])
            .of("{} restarts", &[self.restarts])
    }

    fn see(&mut self, line: &Line<'_>, found: &mut Findings) {
        let (node, event) = (line.node, &line.record.event);
        let Event::Boot { hard_state, snapshot, last, .. } = event else { return };
        if node.boots == 0 || joins(event) {
            return;
        }
        self.restarts += 1;
        let mut lost = |headline, what, by| {
            let explanation = format!("When n{} started again, {what}.", line.record.node);
            found.add(line.draft("disk-forgot", headline, explanation, &[by]));
        };
        if hard_state.term < node.term.is {
            let (now, before) = (hard_state.term, node.term.is);
            let what = format!("it was in term {now}, having been in {before}");
            lost("A restarted node had forgotten the term that it was in.", what, node.term.by);
        }
        let HardState { term, vote } = node.vote.is;
        if hard_state.term == term
            && let Some(candidate) = vote
            && hard_state.vote != Some(candidate)
        {
            let what = match hard_state.vote {
                None => format!("its vote for n{candidate} in term {term} was gone"),
                Some(other) => {
                    format!("its vote in term {term} was for n{other}, not for n{candidate}")
                }
            };
            lost("A restarted node had forgotten its vote.", what, node.vote.by);
        }
        if snapshot.index < node.snapshot.is {
            let (now, before) = (snapshot.index, node.snapshot.is);
            let what =
                format!("its snapshot ended at index {now}, having been written up to {before}");
            let headline = "A restarted node had lost a snapshot that it had said is durable.";
            lost(headline, what, node.snapshot.by);
        }
        // A leader's snapshot may be on disk before that leader's term is.
        if let Some((was, by)) = lost_entries(node, hard_state.term.max(snapshot.term), *last) {
            let Position { index, term } = *last;
            let what = format!("its log ended at index {index} of term {term}, having {was}");
            let headline = "A restarted node had lost entries that it had said are durable.";
            lost(headline, what, by);
        }
    }
}

/// Up to where the log of a node was that starts in this term with this last entry, and who had told it; `None`: it lacks
/// nothing.
fn lost_entries(node: &Node, term: Term, last: Position) -> Option<(String, Sighting)> {
    let (durable, applied) = (node.durable.is, node.applied_ever);
    if last.index < applied.is {
        return Some((format!("applied up to {}", applied.is), applied.by));
    }
    if term != node.term.is {
        // A leader that this node did not live to tell of may have cut the log.
        return None;
    }
    let is_own_term = durable.term == term && durable.index > 0;
    let has_it = last.index >= durable.index && last.term >= durable.term;
    let is_prefix = last.index < durable.index && node.log.term_at(last.index) == Some(last.term);
    (is_own_term && !has_it || is_prefix)
        .then(|| (format!("been durable up to index {}", durable.index), node.durable.by))
}

/// Snapshots (paper section 7): a node takes one of what it has applied, installs only what is ahead of
/// it, and drops no log that a snapshot does not cover.
///
/// That a snapshot holds the state of its index is for `state-machine-safety`, which compares its
/// hash with every node's at that index.
#[derive(Debug, Default)]
pub(crate) struct Snapshots {
    written: u64,
    installed: u64,
}

impl Check for Snapshots {
    fn card(&self) -> Card {
        let idle = ["no snapshot was written or installed", "--snapshot-entries 100"];
        Card::new("snapshot", "snapshots go forward and cover what is dropped")
            .unless(self.written + self.installed > 0, idle)
            .of("{} snapshots written, {} installed", &[self.written, self.installed])
    }

    fn see(&mut self, line: &Line<'_>, found: &mut Findings) {
        let Node { applied, snapshot, .. } = line.node;
        let mut tell = |anomaly, headline, what, before| {
            let explanation = format!("n{} {what}.", line.record.node);
            found.add(line.draft(anomaly, headline, explanation, &[before]));
        };
        match &line.record.event {
            Event::SnapshotWritten { last, .. } => {
                self.written += 1;
                let (index, at) = (last.index, applied.is);
                if index > at {
                    let what = format!("wrote a snapshot up to index {index} having applied {at}");
                    let headline = "A snapshot is ahead of the state it was taken of.";
                    tell("snapshot-ahead", headline, what, applied.by);
                }
            }
            Event::SnapshotInstalled { last, applied_before, .. } => {
                self.installed += 1;
                let (index, before) = (last.index, applied.is.max(*applied_before));
                if index <= before {
                    let what =
                        format!("installed a snapshot up to index {index} having applied {before}");
                    let headline = "A snapshot brought a node's state back.";
                    tell("snapshot-went-back", headline, what, applied.by);
                }
            }
            Event::Purge { to } if *to > snapshot.is => {
                let covered = snapshot.is;
                let what = format!("dropped its log up to {to}, its snapshot covering {covered}");
                let headline = "A node dropped log that no snapshot covers.";
                tell("purged-too-early", headline, what, snapshot.by);
            }
            _ => {}
        }
    }
}
