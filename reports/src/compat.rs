//! Deprecated names from earlier releases. Each is re-exported at its former path.

/// The former name of [`crate::record_with_analysis`].
#[deprecated(note = "renamed to `record_with_analysis`")]
#[doc(hidden)]
pub use crate::record_with_analysis as record_judged;

/// The former name of [`crate::group_by_key`].
#[deprecated(note = "renamed to `group_by_key`")]
#[doc(hidden)]
pub use crate::group_by_key as together;
