//! What clients do beside the plain load, so that wrong answers show: a server that lies is found out only by whoever asks
//! the right node for the right key at the right time.

use serde::{Deserialize, Serialize};

use crate::dice::Dice;

/// Separates these draws from the plan's others.
const PURPOSE: u64 = 3;

/// What clients do beside the plain load. Nothing of it is what plans did that do not say it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Scrutiny {
    /// Keys that half of all operations are done to; 0: all are the same.
    pub(crate) hot_keys: u32,
    /// Readers beside the clients, who ask the node that acknowledged changes last, and the one that did before it.
    pub(crate) watchers: u32,
    /// One acknowledged change in so many is read back at once, of another node; 0: none. Who only reads, reads what was
    /// acknowledged last.
    pub(crate) reads_back_once_in: u32,
    /// Clients that take a definite error at its word, and wait for one: they do not try again, so that the history says that the
    /// change never took effect.
    pub(crate) trusting: u32,
    /// One acknowledged change in so many is sent again later, as the same command of the same session; 0: none.
    pub(crate) repeats_once_in: u32,
    /// Clients that open no session: no table of the server hides it where their change is applied twice.
    pub(crate) sessionless: u32,
}

impl Scrutiny {
    /// That of a seed, for so many clients: whoever wants few of them has no crowd of watchers beside.
    pub(crate) fn drawn(seed: u64, clients: u32) -> Self {
        let mut dice = Dice::new(seed, PURPOSE);
        let mut between = |from, to| u32::try_from(dice.between(from, to)).unwrap_or(u32::MAX);
        Self {
            hot_keys: between(1, 4),
            watchers: between(3, 5).min(clients / 2),
            reads_back_once_in: between(4, 12),
            trusting: between(1, 2),
            repeats_once_in: between(10, 50),
            sessionless: between(0, 1),
        }
    }

    pub(crate) fn is_none(&self) -> bool {
        *self == Self::default()
    }
}
