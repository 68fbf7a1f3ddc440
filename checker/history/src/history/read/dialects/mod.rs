//! The ways in which other tools write the same operations, in any file format.

pub(crate) mod batches;
pub(crate) mod counting;
pub(crate) mod failure;
pub(crate) mod groups;
pub(crate) mod replies;
pub(crate) mod versioned;
