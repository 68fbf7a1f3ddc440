//! Mutants: deliberate bugs in the bundled server, modelled on bugs in real Raft systems. They
//! measure how well Whitewater finds bugs.
//!
//! A mutant overrides a method of [`Rules`], or wraps the [`Disk`], the session table or the
//! intake. The rest of the server does not know that mutants exist. A server runs at most one
//! mutant and none by default. It reports the mutant at startup, in `status` and in the first line
//! of its trace.
//!
//! Each mutant has a [`MutantSpec`] that describes it. To add one, write an entry in `catalogue`.
//! [`TransactionMutant`] and [`CoordinationMutant`] list the bugs that need a workload of their own.

mod catalogue;
mod coordination;
mod transactions;

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use whitewater_raft::{Paper, ReadMode, Rules};

use crate::intake::{Direct, Intake};
use crate::machine::Machine;
use crate::session::{CorrectSessions, Sessions};
use crate::storage::{Disk, FileDisk};

pub use catalogue::{CATALOGUE, Mutant};
pub use coordination::CoordinationMutant;
pub use transactions::TransactionMutant;

/// Describes a mutant and holds its bug.
#[derive(Clone, Copy, Debug)]
pub struct MutantSpec {
    pub mutant: Mutant,
    /// The name used on the command line.
    pub name: &'static str,
    /// A description of the bug.
    pub broken: &'static str,
    /// The section of the Raft paper or thesis that it violates, or another source.
    pub rule: &'static str,
    /// The faults that expose the bug, in words.
    pub expose: &'static str,
    /// The checks that may head the report of a run that finds this mutant. They name the cause,
    /// not its consequences.
    pub leads: &'static [&'static str],
    /// The faulty implementation.
    pub bug: Bug,
    /// The workload and faults that expose the bug in a real run.
    pub real: RunSettings,
    /// Whether the mutant turns on lease reads, because its bug only affects them.
    pub trusts_leases: bool,
    /// Whether the core's model checker (`server/raft/tests/model`) finds the bug.
    pub is_model_checked: bool,
}

/// The layer that contains a bug, with a constructor for the faulty implementation.
#[derive(Clone, Copy, Debug)]
pub enum Bug {
    /// Overrides a Raft rule.
    Rules(fn() -> Box<dyn Rules>),
    Sessions(fn() -> Box<dyn Sessions>),
    /// Changes how a command is handled before it is proposed.
    Intake(fn() -> Box<dyn Intake>),
    Disk(fn(FileDisk) -> Box<dyn Disk>),
    /// Overrides nothing.
    ReadMode,
}

/// The settings with which a real run exposes a bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RunSettings {
    /// The workload's name.
    pub workload: &'static str,
    /// The fault families, separated by commas.
    pub faults: &'static str,
    /// Operations per second. A high rate helps to leave an old leader with uncommitted entries.
    pub rate: u32,
    /// The snapshot interval in entries, for bugs in snapshots.
    pub snapshot_entries: Option<u64>,
}

impl RunSettings {
    /// The register workload at the default rate, with these fault families.
    const fn registers(faults: &'static str) -> RunSettings {
        RunSettings { workload: "register", faults, rate: 1_000, snapshot_entries: None }
    }

    /// The append workload, which reveals a command that is applied twice.
    const fn lists(faults: &'static str) -> RunSettings {
        RunSettings { workload: "append", ..RunSettings::registers(faults) }
    }

    const fn at(self, rate: u32) -> RunSettings {
        RunSettings { rate, ..self }
    }

    const fn with_snapshots(self) -> RunSettings {
        RunSettings { snapshot_entries: Some(SNAPSHOT_ENTRIES), ..self }
    }
}

/// With this interval, every node takes and installs snapshots many times in a run.
const SNAPSHOT_ENTRIES: u64 = 100;

/// The defaults for fields that a [`CATALOGUE`] entry leaves out.
const DEFAULTS: MutantSpec = MutantSpec {
    mutant: Mutant::VoteVolatile,
    name: "",
    broken: "",
    rule: "",
    expose: "",
    leads: &[],
    bug: Bug::ReadMode,
    real: RunSettings::registers(""),
    trusts_leases: false,
    is_model_checked: false,
};

impl Mutant {
    /// Returns the mutant's description.
    pub fn spec(self) -> &'static MutantSpec {
        &CATALOGUE[self as usize]
    }

    /// Returns the Raft rules, with the mutant's override if it has one.
    pub fn rules(mutant: Option<Mutant>) -> Arc<dyn Rules> {
        match bug(mutant) {
            Some(Bug::Rules(make)) => make().into(),
            _ => Arc::new(Paper),
        }
    }

    /// Returns the read mode to use. Some mutants need lease reads.
    pub fn read_mode(mutant: Option<Mutant>, configured: ReadMode) -> ReadMode {
        match mutant.is_some_and(|mutant| mutant.spec().trusts_leases) {
            true => ReadMode::Lease,
            false => configured,
        }
    }

    pub fn sessions(mutant: Option<Mutant>) -> Box<dyn Sessions> {
        match bug(mutant) {
            Some(Bug::Sessions(make)) => make(),
            _ => Box::new(CorrectSessions),
        }
    }

    /// Returns the handler for commands before they are proposed.
    pub fn intake(mutant: Option<Mutant>) -> Box<dyn Intake> {
        match bug(mutant) {
            Some(Bug::Intake(make)) => make(),
            _ => Box::new(Direct),
        }
    }

    /// Returns `disk`, wrapped if the mutant has a disk bug.
    pub fn disk(mutant: Option<Mutant>, disk: FileDisk) -> Box<dyn Disk> {
        match bug(mutant) {
            Some(Bug::Disk(wrap)) => wrap(disk),
            _ => Box::new(disk),
        }
    }
}

fn bug(mutant: Option<Mutant>) -> Option<Bug> {
    mutant.map(|mutant| mutant.spec().bug)
}

impl Bug {
    /// The name of the layer that contains the bug, as Markdown.
    pub fn seam(&self) -> &'static str {
        match self {
            Bug::Rules(_) => "`Rules`",
            Bug::Sessions(_) => "`Sessions`",
            Bug::Intake(_) => "`Intake`",
            Bug::Disk(_) => "`Disk`",
            Bug::ReadMode => "read mode",
        }
    }
}

impl fmt::Display for Mutant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.spec().name)
    }
}

#[derive(Debug, thiserror::Error)]
#[error("unknown mutant {name:?}; the mutants are {}", known_names())]
pub struct UnknownMutant {
    name: String,
}

impl FromStr for Mutant {
    type Err = UnknownMutant;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        let found = CATALOGUE.iter().find(|card| card.name == name);
        found.map(|card| card.mutant).ok_or_else(|| UnknownMutant { name: name.to_owned() })
    }
}

fn known_names() -> String {
    AnyMutant::all().map(AnyMutant::name).collect::<Vec<_>>().join(", ")
}

/// A mutant from any list. This is what `--mutant` names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[non_exhaustive]
pub enum AnyMutant {
    /// A bug that single-key workloads can expose.
    General(Mutant),
    Transaction(TransactionMutant),
    Coordination(CoordinationMutant),
}

impl AnyMutant {
    pub fn all() -> impl Iterator<Item = AnyMutant> {
        let transactions = TransactionMutant::ALL.iter().copied().map(Self::Transaction);
        CATALOGUE
            .map(|spec| Self::General(spec.mutant))
            .into_iter()
            .chain(transactions)
            .chain(coordination::SPECS.iter().map(|it| Self::Coordination(it.mutant)))
    }

    /// The name used on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::General(mutant) => mutant.spec().name,
            Self::Transaction(mutant) => mutant.name(),
            Self::Coordination(mutant) => mutant.spec().name,
        }
    }

    /// A description of the bug.
    pub fn broken(self) -> &'static str {
        match self {
            Self::General(mutant) => mutant.spec().broken,
            Self::Transaction(mutant) => mutant.broken(),
            Self::Coordination(mutant) => mutant.spec().broken,
        }
    }

    pub fn general(self) -> Option<Mutant> {
        match self {
            Self::General(mutant) => Some(mutant),
            Self::Transaction(_) | Self::Coordination(_) => None,
        }
    }

    /// Returns an empty state machine, with the mutant's bug if it is in that layer.
    pub fn machine(mutant: Option<AnyMutant>) -> Machine {
        let mut machine = Machine::new(Mutant::sessions(mutant.and_then(Self::general)));
        match mutant {
            Some(Self::Transaction(mutant)) => machine.with_executor(mutant.executor()),
            Some(Self::Coordination(mutant)) => {
                machine.coordination = &mutant.spec().mutant;
                machine
            }
            _ => machine,
        }
    }
}

impl From<Mutant> for AnyMutant {
    fn from(mutant: Mutant) -> Self {
        Self::General(mutant)
    }
}

impl fmt::Display for AnyMutant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl FromStr for AnyMutant {
    type Err = UnknownMutant;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        let found = Self::all().find(|mutant| mutant.name() == name);
        found.ok_or_else(|| UnknownMutant { name: name.to_owned() })
    }
}

#[allow(deprecated, reason = "keeps a released path")]
#[deprecated(note = "renamed to `MutantSpec`")]
#[doc(hidden)]
pub use crate::compat::Card;

#[allow(deprecated, reason = "keeps a released path")]
#[deprecated(note = "renamed to `RunSettings`")]
#[doc(hidden)]
pub use crate::compat::Real;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_mutant_name_parses_back() {
        for card in &CATALOGUE {
            assert_eq!(card.mutant.to_string().parse::<Mutant>().unwrap(), card.mutant);
        }
        for mutant in AnyMutant::all() {
            assert_eq!(mutant.to_string().parse::<AnyMutant>().unwrap(), mutant);
        }
    }

    #[test]
    fn a_mistyped_name_lists_the_known_ones() {
        let error = "no-dedup".parse::<Mutant>().unwrap_err().to_string();
        assert!(error.contains("unknown mutant \"no-dedup\""), "{error}");
        assert!(error.contains("no-dedupe"), "{error}");
    }
}
