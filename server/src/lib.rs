//! The bundled server: a Raft key-value store built as a test target.
//!
//! A request passes through these modules:
//!
//! - `rpc` serves gRPC for clients (`kv`), peers (`raft`) and operators (`admin`) on one port. It
//!   is the only module that uses generated types.
//! - `event_loop` batches inputs, generates ticks, and connects a node to sockets, disk and trace.
//! - [`node`] is the node without I/O: the Raft core ([`whitewater_raft`]), the state machine
//!   ([`machine`], built on [`kv`], [`transaction`] and [`session`]) and the pending requests.
//! - [`journal`] records and replays the core's inputs and outputs.
//! - [`storage`] persists the term, vote, log and snapshots on a separate thread.
//! - [`mutants`] contains deliberate bugs, each of which breaks one rule.
//!
//! The protocol itself is in `whitewater-raft`. The runner starts and kills the processes, and
//! `whitewater-checker` checks the results.

#![expect(missing_docs, reason = "self-explanatory items are not documented")]

pub mod answer;
pub mod chunks;
pub mod clock;
pub mod command;
mod compat;
mod config;
#[doc(hidden)]
pub mod coordination;
mod event_loop;
pub mod intake;
pub mod journal;
pub mod kv;
pub mod log;
pub mod machine;
pub mod mutants;
pub mod node;
mod rpc;
pub mod session;
pub mod storage;
pub mod trace;
pub mod transaction;

use std::future::Future;
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;

pub use config::{Config, TlsFiles};
pub use event_loop::slowness::Slowness;
pub use mutants::{AnyMutant, Mutant, TransactionMutant};
pub use rpc::Tls;

/// An error that prevents a server from starting or continuing.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    #[error("{0}")]
    Config(String),
    /// The disk is unusable, or its contents can no longer be trusted.
    #[error(transparent)]
    Storage(#[from] storage::StorageError),
    /// The stored snapshot cannot be decoded.
    #[error(transparent)]
    SnapshotData(#[from] command::DecodeError),
    #[error("listen on {address}: {source}")]
    Listen { address: SocketAddr, source: std::io::Error },
    /// The trace cannot be written. The node must stop, because it must not act untraced.
    #[error("write trace {}: {source}", path.display())]
    Trace { path: PathBuf, source: std::io::Error },
    /// A journal was requested but cannot be written.
    #[error("write journal {}: {source}", path.display())]
    Journal { path: PathBuf, source: std::io::Error },
    #[error("run the server: {0}")]
    Internal(String),
}

impl ServeError {
    /// The process exit code: 2 for invalid settings, 4 for the environment, and 70 otherwise.
    pub fn exit_code(&self) -> u8 {
        match self {
            ServeError::Config(_) => 2,
            ServeError::Storage(_)
            | ServeError::Listen { .. }
            | ServeError::Trace { .. }
            | ServeError::Journal { .. } => 4,
            ServeError::SnapshotData(_) | ServeError::Internal(_) => 70,
        }
    }
}

/// Runs a server until `stop` completes. A leader transfers its leadership before it stops.
pub async fn serve(config: Config, stop: impl Future<Output = ()>) -> Result<(), ServeError> {
    serve_as(config, None, stop).await
}

/// Like [`serve`], but runs as `mutant` if there is one. It replaces [`Config::mutant`].
pub async fn serve_as(
    mut config: Config,
    mutant: Option<AnyMutant>,
    stop: impl Future<Output = ()>,
) -> Result<(), ServeError> {
    let address = config.listen;
    let listener =
        TcpListener::bind(address).map_err(|source| ServeError::Listen { address, source })?;
    let mutant = mutant.or(config.mutant.map(AnyMutant::from));
    config.mutant = mutant.and_then(AnyMutant::general);
    config.check()?;
    event_loop::serve(config, mutant, listener, stop).await
}

/// Runs a server on a listener that is already bound.
pub async fn serve_on(
    config: Config,
    listener: TcpListener,
    stop: impl Future<Output = ()>,
) -> Result<(), ServeError> {
    config.check()?;
    let mutant = config.mutant.map(AnyMutant::from);
    event_loop::serve(config, mutant, listener, stop).await
}
