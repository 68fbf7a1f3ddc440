//! Checks the isolation of multi-key transactions on append lists and registers.

pub(crate) mod carried;
mod check;
pub(crate) mod cycle;
pub(crate) mod level;

pub use check::{CHECK_NAME, check};
pub use cycle::{Cycle, CycleStep, CycleTransaction, Edge, EdgeKind};
pub use level::{Level, Levels, UnknownLevel};
