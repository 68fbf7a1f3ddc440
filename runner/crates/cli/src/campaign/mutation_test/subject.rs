//! The servers whose runs are compared: mutants, other builds and controls.

use std::path::PathBuf;

use whitewater_server::mutants::MutantSpec;
use whitewater_server::{AnyMutant, Mutant};

/// The subject of a set of runs: a server with a bug, or a control.
#[derive(Clone, Debug)]
pub(super) struct Subject {
    pub(super) name: String,
    /// A description of the bug.
    pub(super) broken: &'static str,
    pub(super) mutant: Option<AnyMutant>,
    /// Another build of the server.
    pub(super) program: Option<PathBuf>,
    /// For a control: `true` if every run must find a violation, `false` if none may.
    pub(super) has_to_find: Option<bool>,
}

impl Subject {
    pub(super) fn new(name: &str, broken: &'static str, has_to_find: Option<bool>) -> Self {
        Self { name: name.to_owned(), broken, mutant: None, program: None, has_to_find }
    }

    pub(super) fn from_mutant(mutant: AnyMutant) -> Self {
        Self { mutant: Some(mutant), ..Self::new(mutant.name(), mutant.broken(), None) }
    }

    pub(super) fn spec(&self) -> Option<&'static MutantSpec> {
        self.mutant?.general().map(Mutant::spec)
    }

    /// The only workload that can expose the bug, unless the default one can.
    pub(super) fn workload(&self) -> Option<&'static str> {
        match self.mutant? {
            AnyMutant::Transaction(_) => Some(whitewater_schedule::workload::catalogue::TXN),
            AnyMutant::Coordination(mutant) => Some(mutant.workload()),
            _ => None,
        }
    }
}
