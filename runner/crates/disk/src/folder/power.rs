//! Schedules and executes a power loss.
//!
//! The runner calls [`Folder::schedule_loss`], optionally [`Folder::cut_after_writes`], then [`Folder::killed`] and
//! [`Folder::ended`] as it kills the node, and [`Folder::started`] when it restarts the node.

use std::io;
use std::os::unix::fs::FileExt;
use std::sync::mpsc::{self, Receiver};

use super::{Folder, Outage};
use crate::journal::Journal;
use crate::loss::{Loss, LossKind};

impl Folder {
    /// Schedules a power loss of this kind for when the node's process ends.
    pub fn schedule_loss(&mut self, kind: LossKind) {
        (self.outage.scheduled, self.outage.has_failed_sync) = (Some(kind), false);
    }

    /// Turns the power off after this many more writes. From then on a sync blocks until the node
    /// is killed. The returned channel receives the name of the file that was written last.
    ///
    /// Returns `None` if no power loss is scheduled, or if it has to follow a failed sync.
    pub fn cut_after_writes(&mut self, writes: u32) -> Option<Receiver<String>> {
        self.outage.scheduled.filter(|kind| *kind != LossKind::FailedSync)?;
        let (sender, receiver) = mpsc::channel();
        self.outage.countdown = Some((writes, sender));
        Some(receiver)
    }

    /// Records that the node was sent SIGKILL. If a power loss is scheduled, all further syncs fail.
    pub fn killed(&mut self) {
        if self.outage.scheduled.is_some() {
            (self.outage.is_off, self.outage.is_killed) = (true, true);
            self.on_kill.notify_all();
        }
    }

    /// Records that the node's process has ended, and executes the scheduled power loss, if any.
    ///
    /// # Errors
    /// Fails if the backing files cannot be rolled back.
    pub fn ended(&mut self) -> io::Result<()> {
        if let Some(kind) = self.outage.scheduled {
            self.lost = Some(self.lose_power(kind)?);
        }
        Ok(())
    }

    /// Records that the node is running again.
    pub fn started(&mut self) {
        (self.outage.scheduled, self.lost) = (None, None);
    }

    /// Describes the power loss that stopped the node. Returns `None` if there was none, or if the
    /// node has been started again.
    pub fn last_loss(&self) -> Option<&Loss> {
        self.lost.as_ref()
    }

    /// Whether syncs have to block, because the power is off and the node has not been killed yet.
    pub(crate) fn is_unresponsive(&self) -> bool {
        self.outage.is_off && !self.outage.is_killed
    }

    /// Puts the folder into the state that the machine finds after a power loss and a reboot. No
    /// process may be using the folder.
    ///
    /// # Errors
    /// Fails if the backing files cannot be rolled back.
    pub fn lose_power(&mut self, kind: LossKind) -> io::Result<Loss> {
        let never_synced = kind == LossKind::FailedSync && !self.outage.has_failed_sync;
        let mut loss =
            Loss { left: if never_synced { LossKind::Nothing } else { kind }, ..Loss::default() };
        for (inode, file) in self.journal.unsynced_files() {
            loss.files.push((self.tree.display(self.tree.path(inode)), file.unsynced_bytes()));
        }
        let entries = self.journal.renames.iter().filter_map(|it| it.names.last());
        loss.names =
            entries.map(|(entry, ..)| self.tree.display(self.tree.entry_path(entry))).collect();
        match kind {
            LossKind::Nothing | LossKind::FailedSync => self.roll_back()?,
            LossKind::TornWrite => loss.torn = self.tear_last_write()?,
        }
        self.mark_durable()?;
        Ok(loss)
    }

    /// Undoes every change that is not durable.
    fn roll_back(&mut self) -> io::Result<()> {
        for (inode, versions) in self.journal.unsynced_files() {
            let file = self.tree.open(inode, true)?;
            file.set_len(versions.durable_length())?;
            versions
                .durable_pages()
                .try_for_each(|(start, page)| file.write_all_at(&page, start))?;
        }
        for (inode, attributes) in &self.journal.attributes {
            attributes.restore(&self.tree.path(*inode)?)?;
        }
        self.tree.restore(self.journal.renames.lose(|_| 0));
        Ok(())
    }

    /// Undoes only the end of the last write. Returns the number of bytes lost.
    fn tear_last_write(&self) -> io::Result<Option<u64>> {
        let Some(tail) = &self.last_write else { return Ok(None) };
        // The file may have been removed and closed since.
        if self.tree.path(tail.inode).is_err() {
            return Ok(None);
        }
        let file = self.tree.open(tail.inode, true)?;
        file.write_all_at(&tail.overwritten, tail.bytes.start)?;
        file.set_len(tail.length)?;
        Ok(Some(tail.bytes.end - tail.bytes.start))
    }

    /// Treats the current contents of the backing directory as durable. Call it after changing them
    /// directly.
    ///
    /// # Errors
    /// Fails if the directory that holds removed files cannot be emptied.
    pub fn mark_durable(&mut self) -> io::Result<()> {
        self.journal = Journal::new(self.journal.names, self.journal.now);
        (self.outage, self.last_write) = (Outage::default(), None);
        self.handles.clear();
        self.emptied.clear();
        self.tree.reset()
    }
}
