//! The evidence that a disk fault took effect, or the reason why there is none.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

#[derive(Debug)]
pub struct DiskEffect {
    /// The text for the fault's record.
    pub description: String,
}

/// Why a disk fault has had no effect so far. It may still have one later.
#[derive(Clone, Debug, thiserror::Error)]
pub enum NoDiskEffect {
    #[error("the disk was not monitored")]
    NotMonitored,
    #[error("no sync to fail was seen")]
    NoSync,
    #[error("the node writes synchronously, which is only intercepted from its next start on")]
    HiddenWrites,
    #[error("the node made no such call")]
    NoCall,
    #[error("the node made no sync that the fault could affect")]
    NoSimulatedSync,
    #[error("could not inspect a synced file: {0}")]
    Inspect(Arc<io::Error>),
    #[error("the node's data folder has no file to corrupt")]
    NoFile,
    #[error("could not corrupt {}: {error}", path.display())]
    Corrupt { path: PathBuf, error: Arc<io::Error> },
}
