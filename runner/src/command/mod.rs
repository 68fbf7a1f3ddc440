//! One file per subcommand: from parsed arguments to an exit code.

pub(crate) mod bench;
pub(crate) mod check;
pub(crate) mod cluster;
pub(crate) mod compare;
pub(crate) mod config;
pub(crate) mod doctor;
pub(crate) mod exec_node;
pub(crate) mod export;
pub(crate) mod init;
pub(crate) mod kv;
pub(crate) mod mutation_test;
pub(crate) mod nightly;
pub(crate) mod prune;
pub(crate) mod replay;
pub(crate) mod replay_journal;
pub(crate) mod report;
pub(crate) mod run;
pub(crate) mod serve;
pub(crate) mod server;
pub(crate) mod shrink;
pub(crate) mod sim;
pub(crate) mod stored;
pub(crate) mod try_target;
