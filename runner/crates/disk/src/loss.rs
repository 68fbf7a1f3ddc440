//! The kinds of power loss, and the report of the data that one has lost.

use std::fmt::{self, Display, Formatter};

/// The maximum number of files or directory entries that a report lists by name.
const LISTED_MAX: usize = 12;

/// The kind of a power loss: how much unsynced data survives it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LossKind {
    /// No unsynced data survives.
    #[default]
    Nothing,
    /// Everything survives except the end of the last write, as if the kernel had been in the
    /// middle of writing it back.
    TornWrite,
    /// No unsynced data survives, and one sync fails beforehand. The data of that sync is lost even
    /// if later syncs succeed, because Linux marks its pages as clean.
    FailedSync,
}

/// The changes that were not durable when the power was lost.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Loss {
    /// How much of them survived.
    pub left: LossKind,
    /// The modified files, each with its number of unsynced bytes.
    pub files: Vec<(String, u64)>,
    /// The directory entries that had been created, renamed or removed.
    pub names: Vec<String>,
    /// The number of bytes missing from the last write, if it was torn.
    pub torn: Option<u64>,
}

impl Display for Loss {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let bytes: u64 = self.files.iter().map(|(_, bytes)| bytes).sum();
        let files = self.files.iter().map(|(name, bytes)| format!("{name}: {bytes}"));
        match (self.left, &self.torn) {
            (LossKind::Nothing, _) => write!(f, "lost ")?,
            (LossKind::FailedSync, _) => write!(f, "after a failed sync, lost ")?,
            (LossKind::TornWrite, Some(torn)) => write!(f, "lost the last {torn} of ")?,
            (LossKind::TornWrite, None) => write!(f, "lost none of ")?,
        }
        write!(f, "{bytes} bytes not synced{}", listed(files.collect()))?;
        match self.names.is_empty() || self.left == LossKind::TornWrite {
            true => Ok(()),
            false => write!(f, ", and directory changes{}", listed(self.names.clone())),
        }
    }
}

fn listed(mut names: Vec<String>) -> String {
    if names.is_empty() {
        return String::new();
    }
    let more = names.len().saturating_sub(LISTED_MAX);
    names.truncate(LISTED_MAX);
    if more > 0 {
        names.push(format!("{more} more"));
    }
    format!(" ({})", names.join(", "))
}
