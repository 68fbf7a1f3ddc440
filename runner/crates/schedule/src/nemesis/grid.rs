//! The recovery grid: a recovery in progress, a way to prolong it, and a second fault inside it. The last two axes follow
//! from the [effects](EFFECTS), so a new effect joins by itself.

use std::fmt;

use whitewater_checker::recording::fault::Scope;

use super::effects::{EFFECTS, Impact, NamedEffect, STALL};
use super::{FAMILIES, Family, KILL, MEMBERSHIP, TRANSFER};

/// The impacts of a second fault.
pub const SECOND: [Impact; 4] =
    [Impact::Crash, Impact::Absence, Impact::Disruption, Impact::Request];

#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Recovery {
    Election,
    Boot,
    CatchUp,
    Truncation,
    Snapshot,
    Transfer,
    Membership,
}

/// The partner is the leader, or in an election a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Victim {
    Node,
    Partner,
    Rest,
}

#[derive(Clone, Copy, Debug)]
pub struct Cell {
    pub recovery: Recovery,
    pub prolongation: Option<&'static NamedEffect>,
    /// With a cell for each effect, most cells would be partitions that hardly differ.
    pub second: &'static Family,
    pub victim: Victim,
}

impl Cell {
    /// The cells of a run that has these families.
    pub fn all(has: impl Fn(&Family) -> bool) -> Vec<Cell> {
        use Recovery::*;
        let effects = || EFFECTS.iter().filter(|it| has(it.family()));
        let is_second = |family: &&Family| {
            effects().any(|it| SECOND.contains(&it.impact) && it.family().name == family.name)
        };
        let (seconds, mut all) =
            (Vec::from_iter(FAMILIES.into_iter().filter(is_second)), Vec::new());
        let can_leave = effects().any(|it| matches!(it.impact, Impact::Crash | Impact::Absence));
        let of_absence = [Election, CatchUp, Truncation, Snapshot].map(|it| (it, can_leave));
        let others =
            [(Boot, has(&KILL)), (Transfer, has(&TRANSFER)), (Membership, has(&MEMBERSHIP))];
        for (recovery, _) in of_absence.into_iter().chain(others).filter(|it| it.1) {
            for prolongation in
                effects().filter(|it| it.impact == Impact::Prolongation).map(Some).chain([None])
            {
                for victim in [Victim::Node, Victim::Partner, Victim::Rest] {
                    all.extend(seconds.iter().map(|second| Cell {
                        recovery,
                        prolongation,
                        second,
                        victim,
                    }));
                }
            }
        }
        all.retain(Cell::is_possible);
        all
    }

    pub fn is_possible(&self) -> bool {
        use Recovery::*;
        let prolongs = self.prolongation.is_none_or(|it| match self.recovery {
            // A node has one disk fault at a time.
            _ if it.slows_disk() => self.second.scope != Scope::Disk,
            Boot => false,
            CatchUp | Truncation | Snapshot => true,
            // Their messages are small.
            Election | Transfer | Membership => it.slug != STALL,
        });
        let can_hit = match (self.recovery, self.second.scope) {
            // A request waits for a leader, and for an earlier one of its kind.
            (Election | Membership, Scope::Members) | (Election | Transfer, Scope::Leadership) => {
                false
            }
            (_, Scope::Leadership) => self.victim == Victim::Partner,
            (Election, _) => self.victim != Victim::Rest,
            _ => true,
        };
        prolongs && can_hit
    }
}

/// For example, `snapshot, throttle, kill, partner`.
impl fmt::Display for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        serde::Serialize::serialize(&self.recovery, &mut *f)?;
        write!(f, ", {}, {}, ", self.prolongation.map_or("none", |it| it.word), self.second.name)?;
        serde::Serialize::serialize(&self.victim, f)
    }
}
