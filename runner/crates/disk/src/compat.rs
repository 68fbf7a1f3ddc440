//! The former names of released items. They keep working, but are hidden from the documentation.

use std::io;
use std::sync::MutexGuard;
use std::sync::mpsc::Receiver;

use crate::{Disks, EntryChange, EntryGroup, EntryLog, Folder, Loss, LossKind};

#[doc(hidden)]
#[deprecated(note = "renamed to `LossKind`")]
pub use crate::LossKind as Left;

#[doc(hidden)]
#[deprecated(note = "renamed to `MetadataRules`")]
pub use crate::MetadataRules as Names;

#[doc(hidden)]
#[deprecated(note = "renamed to `EntryLog`")]
pub type Renames<N, F> = EntryLog<N, F>;

#[doc(hidden)]
#[deprecated(note = "renamed to `EntryGroup`")]
pub type Renamed<N, F> = EntryGroup<N, F>;

#[doc(hidden)]
#[deprecated(note = "renamed to `EntryChange`")]
pub type Changed<N, F> = EntryChange<N, F>;

impl Disks {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `folder`")]
    pub fn of(&self, node: u32) -> MutexGuard<'_, Folder> {
        self.folder(node)
    }
}

impl Folder {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `schedule_loss`")]
    pub fn order(&mut self, kind: LossKind) {
        self.schedule_loss(kind)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `cut_after_writes`")]
    pub fn cut_at(&mut self, writes: u32) -> Option<Receiver<String>> {
        self.cut_after_writes(writes)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `last_loss`")]
    pub fn lost(&self) -> Option<&Loss> {
        self.last_loss()
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `mark_durable`")]
    pub fn forget(&mut self) -> io::Result<()> {
        self.mark_durable()
    }
}
