//! The limit on the size of a leader's unapplied commands.

use std::collections::VecDeque;

use whitewater_raft::{Index, Position, Term};

/// Limits the total size of the unapplied client commands in a leader's log.
///
/// While a quorum is slow or unavailable, commands pile up in memory even if their clients have
/// given up. Limiting the number of clients is not enough, because one command can be megabytes.
/// `bytes` is the sum over `commands`, which are in log order.
#[derive(Debug)]
pub(super) struct Uncommitted {
    commands: VecDeque<(Position, u64)>,
    pub(super) bytes: u64,
    bytes_max: u64,
}

impl Uncommitted {
    pub(super) fn new(bytes_max: u64) -> Uncommitted {
        Uncommitted { commands: VecDeque::new(), bytes: 0, bytes_max }
    }

    /// Whether a command of this size fits. One command is always admitted, so that a large one is
    /// not rejected forever. `term_at` looks up the log, to discount entries that a later leader
    /// has removed.
    pub(super) fn admits(&mut self, bytes: u64, term_at: impl Fn(Index) -> Option<Term>) -> bool {
        let is_gone =
            |(position, _): &mut (Position, u64)| term_at(position.index) != Some(position.term);
        // A log only loses entries at its end.
        while let Some((_, bytes)) = self.commands.pop_back_if(is_gone) {
            self.bytes -= bytes;
        }
        self.bytes == 0 || self.bytes.saturating_add(bytes) <= self.bytes_max
    }

    pub(super) fn proposed(&mut self, position: Position, bytes: u64) {
        self.commands.push_back((position, bytes));
        self.bytes += bytes;
    }

    /// Releases the commands up to `index`.
    pub(super) fn applied(&mut self, index: Index) {
        while let Some((_, bytes)) =
            self.commands.pop_front_if(|(position, _)| position.index <= index)
        {
            self.bytes -= bytes;
        }
    }
}
