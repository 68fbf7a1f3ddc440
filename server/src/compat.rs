//! Deprecated names from earlier releases. Each is re-exported at its former path.

use crate::mutants::{Mutant, MutantSpec, RunSettings};

/// The former name of [`MutantSpec`].
#[deprecated(note = "renamed to `MutantSpec`")]
#[doc(hidden)]
pub type Card = MutantSpec;

/// The former name of [`RunSettings`].
#[deprecated(note = "renamed to `RunSettings`")]
#[doc(hidden)]
pub type Real = RunSettings;

/// The former name of [`crate::session::CommandStatus`].
#[deprecated(note = "renamed to `CommandStatus`")]
#[doc(hidden)]
pub use crate::session::CommandStatus as Seen;

/// The former name of [`crate::session::CorrectSessions`].
#[deprecated(note = "renamed to `CorrectSessions`")]
#[doc(hidden)]
pub use crate::session::CorrectSessions as Faithful;

/// The former name of [`crate::storage::execute_batch`].
#[deprecated(note = "renamed to `execute_batch`")]
#[doc(hidden)]
pub use crate::storage::execute_batch as carry_out;

impl Mutant {
    /// The former name of [`Self::spec`].
    #[deprecated(note = "renamed to `spec`")]
    #[doc(hidden)]
    pub fn card(self) -> &'static MutantSpec {
        self.spec()
    }
}
