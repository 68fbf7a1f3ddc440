//! The outputs of a run other than its HTML page.

pub(crate) mod control;
mod fitting;
pub(crate) mod junit;
pub(crate) mod summary;
pub(crate) mod terminal;
