//! Chooses a cell of the [grid](crate::nemesis::grid), and writes the sequence that aims at it.
//!
//! The second fault follows the effect of the prolongation, such as a held sync or a stalled connection. That is a more
//! exact sign of the recovery than any poll.

use whitewater_checker::recording::fault::Scope;

use super::{Chain, Generator, ON_CHANGE};
use crate::nemesis::effects::{Impact, NamedEffect};
use crate::nemesis::grid::{Cell, Recovery, SECOND, Victim};

/// The least covered of this many random cells is next. A strict order would give all shards the same cells.
const CANDIDATES: usize = 5;

/// A way to bring a recovery about, in the fault language. The seed chooses among words that `|` separates.
#[derive(Clone, Copy)]
struct Approach {
    recovery: Recovery,
    /// `AWAY` stands for any effect that takes a node away.
    cause: &'static str,
    /// The line with which the recovery begins.
    release: &'static str,
    /// The recovering node, its partner, the rest, and the nodes to slow down.
    roles: [&'static str; 4],
    /// The events that show it in progress: from outside, and on the node's disk. A request needs none.
    events: Option<[&'static str; 2]>,
}

const CATCH_UP: Approach = Approach {
    recovery: Recovery::CatchUp,
    cause: "load heavy\nstart cause: AWAY chosen for 200..600ms",
    release: "stop cause",
    roles: ["chosen", "leader", "minority", "chosen"],
    events: Some(["catch-up", "sync"]),
};
/// A node that is only paused or held would find the entries in its connections.
const SNAPSHOT: Approach = Approach {
    recovery: Recovery::Snapshot,
    cause: "load heavy\nstart cause: crash|kill|isolate or kill chosen for absence",
    events: Some(["catch-up", "next-step"]),
    ..CATCH_UP
};
/// Even a server with its own settings has compacted its log after so many writes.
const FLOOD: &str = "load flood\nstart cause: crash chosen until 6000|7000|8000 writes within 15s";
const REQUEST: Approach =
    Approach { recovery: Recovery::Membership, cause: "", events: None, ..CATCH_UP };
const APPROACHES: [Approach; 8] = [
    Approach {
        recovery: Recovery::Election,
        // The last appends are synced by then, so any later sync is that of a term or a vote.
        cause: "start cause: AWAY leader|leader+others for 100..130ms",
        release: "",
        roles: ["previous", "chosen|minority", "", "followers"],
        events: Some(["election|new-leader", "sync"]),
    },
    Approach {
        recovery: Recovery::Boot,
        cause: "start cause: crash|kill chosen for moment",
        events: Some(["restart", "restart|sync|step"]),
        ..CATCH_UP
    },
    CATCH_UP,
    Approach {
        recovery: Recovery::Truncation,
        cause: "start cause: hold|isolate leader until write plus moment burst",
        roles: ["leader", "current-leader", "chosen", "leader"],
        ..CATCH_UP
    },
    SNAPSHOT,
    Approach { recovery: Recovery::Transfer, release: "transfer-to chosen", ..REQUEST },
    Approach {
        release: "start remove|demote or remove chosen",
        roles: ["chosen", "leader", "minority", "leader|followers"],
        ..REQUEST
    },
    Approach {
        cause: "load heavy|usual\nstart cause: remove|demote or remove chosen for reads|absence",
        ..REQUEST
    },
];

/// Crashes and partitions expose most bugs, and the family of partitions has many effects.
pub(super) fn weight(cell: &Cell) -> u64 {
    match cell.second.scope {
        Scope::ProcessDown => 6,
        // Only a crash is quick enough for a recovery at full speed.
        _ if cell.prolongation.is_none() => 1,
        Scope::LinksCut => 8,
        _ => 2,
    }
}

impl Generator<'_> {
    pub(super) fn next_cell(&mut self, weights: &[u64], floods: bool) -> Option<Chain> {
        let candidates = Vec::from_iter(
            (0..CANDIDATES).filter_map(|_| self.rng.weighted(weights.iter().copied())),
        );
        let at = candidates.into_iter().min_by_key(|at| {
            let (own, aimed, is_reached) = self.cells[*at];
            // A cell that the target never shows must not take all turns.
            let count = aimed + 3 * u64::from(is_reached);
            let row = self.cells.iter().filter(|it| it.0.recovery == own.recovery);
            (
                count,
                row.map(|it| it.1 * if it.0.prolongation == own.prolongation { 4 } else { 1 })
                    .sum::<u64>(),
            )
        })?;
        self.cells[at].1 += 1;
        let cell = self.cells[at].0;
        let approach = self.rng.choose(&Vec::from_iter(
            APPROACHES.into_iter().filter(|it| it.recovery == cell.recovery),
        ));
        let text = self.sequence(
            cell,
            if floods { Approach { cause: FLOOD, ..approach } } else { approach },
        )?;
        self.read(&text).pop()
    }

    fn sequence(&mut self, cell: Cell, approach: Approach) -> Option<String> {
        let Approach { cause, release, roles, events, .. } = approach;
        let second =
            self.effect(|it| SECOND.contains(&it.impact) && it.family().name == cell.second.name)?;
        // The syncs of a boot would be taken for those of the recovery.
        let may_restart =
            !cell.prolongation.is_some_and(NamedEffect::slows_disk) || release.is_empty();
        let away = self.effect(|it| match it.family().scope {
            Scope::ProcessDown => may_restart,
            scope => {
                it.impact == Impact::Absence
                    && scope != Scope::Disk
                    && !it.word.ends_with("outgoing")
            }
        });
        let cause = cause.replace("AWAY", away.map_or("kill", |it| it.word));
        // A victim that returns soon finishes the recovery, and so hides a node that could not have finished without it.
        // A change of members may need every node.
        let stays_away = matches!(second.impact, Impact::Crash | Impact::Absence)
            && cell.recovery != Recovery::Membership
            && (cell.victim != Victim::Node
                || matches!(cell.recovery, Recovery::Election | Recovery::Transfer))
            && self.rng.one_in(2);
        let (opening, mut inside) = self.lead_in(cell, approach, second);
        inside += &self.second_fault(cell, approach, second, stays_away);
        let is_request = events.is_none() || second.impact == Impact::Request;
        // A request needs a working cluster to finish, and a removed node returns last.
        if is_request && cell.second.scope != Scope::Members {
            inside += "stop second\n";
        }
        let active = if release.is_empty() { "second+cause" } else { "second" };
        // A cluster usually repairs a damaged node before any client can notice.
        let ending = match self.rng.below(if is_request { 2 } else { 6 }) {
            _ if stays_away => String::new(),
            0 | 2 => format!("wait {}\nrun takeover", roles[0]),
            3 => format!(
                "load usual\nisolate-each or pause or kill minority|leader+others|chosen+others until write plus reads replacing {active}"
            ),
            4 if self.available.cluster.reports_leader => format!(
                "load stopped\nwait for 200..400ms\nwait on caught-up within 5 elections anyway replacing {active}"
            ),
            _ => String::new(),
        };
        let name = cell.sequence_name();
        let text = format!(
            "sequence {name} {{\n{cause}\nload usual\n{opening}\nparallel {{\n{release}\nrepeat 1 {{\n{inside}}}\n}}\n{ending}\n}}"
        );
        Some(self.choose_words(&text))
    }

    /// The clause that waits for an event of the recovery.
    fn on(&self, event: &str, recovery: Recovery) -> String {
        let timing = self.available.cluster.timing;
        let within_ms = match recovery {
            Recovery::Election => 200 + timing.boot_ms + timing.election_ms * 5 / 2,
            // A small catch-up is no burst, and would be long over.
            _ if event == "catch-up" && recovery != Recovery::Snapshot => 40,
            // A leader backs off from a follower that was away, for up to about an election.
            _ => 200 + timing.boot_ms + timing.election_ms,
        };
        format!("on {event} within {within_ms}ms anyway")
    }

    /// The line before the recovery begins, and the one that ends when it is in progress.
    fn lead_in(&self, cell: Cell, approach: Approach, second: &NamedEffect) -> (String, String) {
        let Approach { roles: [.., slowed], release, events, .. } = approach;
        let on = |event| self.on(event, cell.recovery);
        let crashes_node = second.impact == Impact::Crash && cell.victim == Victim::Node;
        let slow = cell
            .prolongation
            .map(|it| format!("start slow: {} {slowed}", it.word))
            .unwrap_or_default();
        match (events, cell.prolongation) {
            (None, _) if cell.recovery == Recovery::Membership => (slow, ON_CHANGE.into()),
            (None, _) => (slow, String::new()),
            (Some([_, step]), Some(it)) if it.slows_disk() => {
                (String::new(), format!("{slow} {}", on(step)))
            }
            // This wait begins when the first data has met the rule.
            (Some(_), Some(_)) if !release.is_empty() => {
                (String::new(), slow + " until write within 100ms")
            }
            (Some([event, step]), way) => (
                slow,
                format!(
                    "wait {slowed} {}",
                    on(if crashes_node && way.is_none() { step } else { event })
                ),
            ),
        }
    }

    /// The lines that follow those. If the victim `stays_away`, it returns only after the others have served.
    fn second_fault(
        &mut self,
        cell: Cell,
        approach: Approach,
        second: &NamedEffect,
        stays_away: bool,
    ) -> String {
        let Approach { roles: [node, ..], release, events, cause, .. } = approach;
        let victim = match (cell.second.scope, approach.roles[cell.victim as usize]) {
            (Scope::Leadership, _) => "chosen",
            (Scope::Members, "minority") if self.available.cluster.nodes >= 5 => "others",
            (_, role) => role,
        };
        let after_ms = match cell.prolongation {
            // A poll has time to show the recovery, and the node's other threads to act on its half-done work.
            Some(it) if it.suspends() => self.rng.between(20, 250),
            Some(_) => 1 + self.short_delay_ms() / 3,
            None => 1 + self.short_delay_ms() / 32,
        };
        let is_long = second.impact != Impact::Request
            && self.rng.one_in(if cell.victim == Victim::Partner && !stays_away { 3 } else { 5 });
        let for_ms = if is_long { self.elections_ms(1.0, 2.2) } else { 60 + self.short_delay_ms() };
        // Without writes, no new entry or newer snapshot repairs the node.
        let load = if events.is_some() && second.impact != Impact::Request && !stays_away {
            "usual|usual|heavy|read-only"
        } else {
            "usual"
        };
        let (word, at_once) =
            (second.word, if second.impact == Impact::Crash { "at-once" } else { "" });
        let until = if stays_away { "until write plus reads" } else { "" };
        let mut lines = format!(
            "\nload {load}\nparallel {{\nstart second: {word} {victim} after {after_ms}ms for {for_ms}ms {until} {at_once}\n"
        );
        // In an election, the victim may leave no majority without the old leader.
        let ended = [
            cell.prolongation.map(|_| "slow"),
            (stays_away && release.is_empty()).then_some("cause"),
        ];
        for label in ended.into_iter().flatten() {
            // The recovery goes on just after the second fault, or after its consequences.
            lines += &format!(
                "repeat 1 {{\nwait for {}ms|{}ms\nstop {label}\n}}\n",
                after_ms + 60,
                after_ms + for_ms
            );
        }
        lines += "}\n";
        // An interrupted recovery begins again, so one cause serves several crashes.
        if let Some([_, step]) = events.filter(|_| {
            super::crashes_node(&cell)
                && matches!(cell.recovery, Recovery::Boot | Recovery::Snapshot)
        }) {
            let again = format!(
                "start second: {word} {node} {} for moment at-once replacing second\n",
                self.on(step, cell.recovery)
            );
            lines += &again.repeat(self.rng.index(4) + if cause == FLOOD { 3 } else { 0 });
        }
        lines
    }
}
