//! Stores and summarizes runs: the files of a run folder, and statistics over one run or many.

#[cfg(feature = "campaigns")]
pub mod comparison;
pub mod objectives;
pub mod rate;
pub mod run_folder;
pub mod statistics;
