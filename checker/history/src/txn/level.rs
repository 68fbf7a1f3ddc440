//! Isolation levels, with Elle's names, and the result of a check at each of them.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// An isolation level.
///
/// A `strong-session-` level also respects the order of each client's transactions. A `strong-` or
/// `strict-` level respects real time.
///
/// ```
/// use whitewater_history::txn::Level;
///
/// let level: Level = "snapshot-isolation".parse()?;
/// assert!(Level::default().implies(level));
/// assert!(!level.implies(Level::RepeatableRead));
/// # Ok::<(), whitewater_history::txn::UnknownLevel>(())
/// ```
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(into = "&'static str", try_from = "String")]
#[non_exhaustive]
pub enum Level {
    /// Writes do not form a cycle (no G0).
    ReadUncommitted,
    /// Read uncommitted, in the order of each client.
    StrongSessionReadUncommitted,
    /// Read uncommitted, in real-time order.
    StrongReadUncommitted,
    /// Transactions read only committed data (no G1).
    ReadCommitted,
    /// Read committed, in the order of each client.
    StrongSessionReadCommitted,
    /// Read committed, in real-time order.
    StrongReadCommitted,
    /// Each transaction reads from one snapshot, and concurrent ones never write the same key.
    SnapshotIsolation,
    /// Snapshot isolation, in the order of each client.
    StrongSessionSnapshotIsolation,
    /// Snapshot isolation, in real-time order.
    StrongSnapshotIsolation,
    /// Adya's PL-2.99. Without predicate reads, it allows the same histories as serializable.
    RepeatableRead,
    /// Transactions appear to run one at a time, in some order.
    Serializable,
    /// Serializable, in the order of each client.
    StrongSessionSerializable,
    /// Serializable, in real-time order.
    #[default]
    StrictSerializable,
}

/// The dependencies that a level takes into account, weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Isolation {
    Uncommitted,
    Committed,
    Snapshot,
    Serial,
}

/// The order that a level respects in addition to the dependencies, weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timing {
    Any,
    Session,
    RealTime,
}

impl Level {
    /// All levels. Each comes after the levels that it implies.
    pub const ALL: &'static [Level] = &[
        Level::ReadUncommitted,
        Level::StrongSessionReadUncommitted,
        Level::StrongReadUncommitted,
        Level::ReadCommitted,
        Level::StrongSessionReadCommitted,
        Level::StrongReadCommitted,
        Level::SnapshotIsolation,
        Level::StrongSessionSnapshotIsolation,
        Level::StrongSnapshotIsolation,
        Level::RepeatableRead,
        Level::Serializable,
        Level::StrongSessionSerializable,
        Level::StrictSerializable,
    ];

    fn definition(self) -> (&'static str, Isolation, Timing) {
        use Isolation::{Committed, Serial, Snapshot, Uncommitted};
        use Timing::{Any, RealTime, Session};
        match self {
            Level::ReadUncommitted => ("read-uncommitted", Uncommitted, Any),
            Level::StrongSessionReadUncommitted => {
                ("strong-session-read-uncommitted", Uncommitted, Session)
            }
            Level::StrongReadUncommitted => ("strong-read-uncommitted", Uncommitted, RealTime),
            Level::ReadCommitted => ("read-committed", Committed, Any),
            Level::StrongSessionReadCommitted => {
                ("strong-session-read-committed", Committed, Session)
            }
            Level::StrongReadCommitted => ("strong-read-committed", Committed, RealTime),
            Level::SnapshotIsolation => ("snapshot-isolation", Snapshot, Any),
            Level::StrongSessionSnapshotIsolation => {
                ("strong-session-snapshot-isolation", Snapshot, Session)
            }
            Level::StrongSnapshotIsolation => ("strong-snapshot-isolation", Snapshot, RealTime),
            Level::RepeatableRead => ("repeatable-read", Serial, Any),
            Level::Serializable => ("serializable", Serial, Any),
            Level::StrongSessionSerializable => ("strong-session-serializable", Serial, Session),
            Level::StrictSerializable => ("strict-serializable", Serial, RealTime),
        }
    }

    /// The name used in files and on the command line.
    pub fn name(self) -> &'static str {
        self.definition().0
    }

    pub(crate) fn isolation(self) -> Isolation {
        self.definition().1
    }

    pub(crate) fn timing(self) -> Timing {
        self.definition().2
    }

    /// Whether a database that provides this level also provides `other`.
    pub fn implies(self, other: Level) -> bool {
        // Repeatable read allows phantoms, which snapshot isolation and serializability forbid.
        let allows_phantoms = self == Level::RepeatableRead && other != self;
        self.covers(other) && !(allows_phantoms && other.isolation() >= Isolation::Snapshot)
    }

    /// Like [`Level::implies`], for histories without predicate reads, which is all that we check.
    pub(crate) fn covers(self, other: Level) -> bool {
        self.isolation() >= other.isolation() && self.timing() >= other.timing()
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// The error for a name that is not a [`Level`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown isolation level `{0}`; expected one of {all}", all = names(Level::ALL.iter().rev()))]
pub struct UnknownLevel(String);

impl FromStr for Level {
    type Err = UnknownLevel;

    fn from_str(name: &str) -> Result<Level, UnknownLevel> {
        let known = Level::ALL.iter().copied().find(|level| level.name() == name);
        let alias = (name == "strong-serializable").then_some(Level::StrictSerializable);
        known.or(alias).ok_or_else(|| UnknownLevel(name.to_owned()))
    }
}

impl TryFrom<String> for Level {
    type Error = UnknownLevel;

    fn try_from(name: String) -> Result<Level, UnknownLevel> {
        name.parse()
    }
}

impl From<Level> for &'static str {
    fn from(level: Level) -> &'static str {
        level.name()
    }
}

pub(crate) fn names<'a>(levels: impl IntoIterator<Item = &'a Level>) -> String {
    levels.into_iter().map(|level| level.name()).collect::<Vec<_>>().join(", ")
}

/// The levels of `levels` that imply no other of them.
pub(crate) fn weakest(levels: &[Level]) -> Vec<Level> {
    let is_weakest = |it: &Level| !levels.iter().any(|other| other != it && it.implies(*other));
    levels.iter().copied().filter(is_weakest).collect()
}

/// The result of a check at every level. Each list is in the order of [`Level::ALL`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Levels {
    /// The level that the verdict is about.
    pub required: Level,
    /// The levels for which an order was found and replayed.
    pub holds: Vec<Level>,
    /// The levels that an anomaly rules out.
    pub violated: Vec<Level>,
    /// The other levels.
    pub undecided: Vec<Level>,
}

impl Levels {
    /// Completes the lists with everything that follows from the given results.
    #[doc(hidden)]
    pub fn new(required: Level, holds: &[Level], violated: &[Level]) -> Levels {
        let mut levels = Levels { required, ..Levels::default() };
        for &level in Level::ALL {
            if violated.iter().any(|&weaker| level.implies(weaker)) {
                levels.violated.push(level);
            } else if holds.iter().any(|stronger| stronger.implies(level)) {
                levels.holds.push(level);
            } else {
                levels.undecided.push(level);
            }
        }
        levels
    }

    /// The levels that hold and that no other such level implies.
    pub fn strongest_holding(&self) -> Vec<Level> {
        let is_implied = |it: Level| self.holds.iter().any(|&by| by != it && by.implies(it));
        self.holds.iter().copied().filter(|&level| !is_implied(level)).collect()
    }

    /// The violated levels that imply no other violated level.
    pub fn weakest_violated(&self) -> Vec<Level> {
        weakest(&self.violated)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_round_trip_and_an_unknown_one_lists_them() {
        for &level in Level::ALL {
            assert_eq!(level.name().parse(), Ok(level));
            let json = serde_json::to_string(&level).unwrap();
            assert_eq!(serde_json::from_str::<Level>(&json).unwrap(), level);
        }
        assert_eq!("strong-serializable".parse(), Ok(Level::StrictSerializable));
        let error = "snapshot".parse::<Level>().unwrap_err().to_string();
        assert!(error.contains("`snapshot`; expected one of strict-serializable, "), "{error}");
    }

    #[test]
    fn each_level_comes_after_those_that_it_implies() {
        for (index, level) in Level::ALL.iter().enumerate() {
            assert!(Level::ALL[index + 1..].iter().all(|&later| !level.implies(later)), "{level}");
        }
    }
}
