//! Commands that execute many runs: nightly campaigns, comparisons, replays, shrinking and mutation
//! tests. They share one [`executor`].
//! Each real run is a child process ([`child_run`]), so that a crash ends only that run.

pub(crate) mod child_run;
pub(crate) mod compare;
pub(crate) mod configuration;
pub(crate) mod executor;
mod git;
pub(crate) mod merge;
pub(crate) mod mutation_test;
pub(crate) mod nightly;
pub(crate) mod replay;
pub(crate) mod reproducer;
pub(crate) mod shrink;
