//! Commands for the bundled server: serving, simulating and benchmarking it.

pub(crate) mod bench;
pub(crate) mod cluster;
pub(crate) mod kv;
pub(crate) mod replay_journal;
pub(crate) mod server;
pub(crate) mod sim;
