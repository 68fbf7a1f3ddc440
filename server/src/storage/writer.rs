//! The disk thread. It takes all queued jobs, writes them in order and syncs once.
//!
//! This gives group commit, because jobs that arrive during one sync share the next. The queue is
//! unbounded, since the node stops accepting input while too many writes are pending.

use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;

use bytes::Bytes;
use tokio::sync::mpsc::UnboundedSender;
use whitewater_raft::{Index, Persist, SnapshotMeta};

use super::{Disk, StorageError};

/// A job for the disk thread.
#[derive(Debug)]
pub enum Job {
    /// Make a persist durable, with the data of its snapshot if it has one.
    Persist(Persist, Option<Bytes>),
    /// Make a local snapshot durable.
    Snapshot(SnapshotMeta, Bytes),
    /// Allow the log to be dropped up to this index.
    Compact(Index),
}

/// A result from the disk thread.
#[derive(Debug)]
pub enum Report {
    /// All persists up to this number are durable.
    Persisted(u64),
    /// The local snapshot is durable.
    Snapshotted(SnapshotMeta),
    /// The disk failed. Nothing more is written, and the process must exit.
    Failed(StorageError),
}

/// The handle of the disk thread. Dropping it ends the thread.
#[derive(Debug)]
pub struct Writer {
    jobs: Sender<Job>,
}

impl Writer {
    /// Starts the thread, which sends its results to `reports`.
    pub fn start(disk: Box<dyn Disk>, reports: UnboundedSender<Report>) -> std::io::Result<Writer> {
        let (jobs, queue) = channel();
        thread::Builder::new().name("disk".into()).spawn(move || {
            if let Err(error) = run(disk, &queue, &reports) {
                // Sending only fails if the node is already gone.
                let _ = reports.send(Report::Failed(error));
            }
        })?;
        Ok(Writer { jobs })
    }

    /// Queues a job. After a disk failure, which has already been reported, jobs are dropped.
    pub fn submit(&self, job: Job) {
        let _ = self.jobs.send(job);
    }
}

fn run(
    mut disk: Box<dyn Disk>,
    queue: &Receiver<Job>,
    reports: &UnboundedSender<Report>,
) -> Result<(), StorageError> {
    while let Ok(first) = queue.recv() {
        let batch = std::iter::once(first).chain(queue.try_iter());
        // Sending only fails if the node is already gone.
        execute_batch(&mut *disk, batch, |report| drop(reports.send(report)))?;
    }
    Ok(())
}

/// Executes a batch of jobs with a single flush at the end. The disk thread and the simulator both
/// use this.
pub fn execute_batch(
    disk: &mut dyn Disk,
    batch: impl IntoIterator<Item = Job>,
    mut report: impl FnMut(Report),
) -> Result<(), StorageError> {
    let mut persisted = None;
    for job in batch {
        match job {
            Job::Persist(persist, data) => {
                if let (Some(meta), Some(data)) = (&persist.snapshot, data) {
                    // Save the snapshot first, so that the log never refers to one that does not
                    // exist.
                    disk.save_snapshot(meta, &data)?;
                }
                disk.append(&persist)?;
                persisted = Some(persist.number);
            }
            Job::Snapshot(meta, data) => {
                disk.save_snapshot(&meta, &data)?;
                report(Report::Snapshotted(meta));
            }
            Job::Compact(index) => disk.compact(index)?,
        }
    }
    disk.flush()?;
    if let Some(number) = persisted {
        report(Report::Persisted(number));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use super::super::Recovered;
    use super::*;

    /// A disk that records its calls and fails after a given number of flushes.
    struct Counting {
        calls: Arc<Mutex<Vec<&'static str>>>,
        flushes_left: u32,
    }

    impl Disk for Counting {
        fn below(&mut self) -> &mut dyn Disk {
            self
        }
        fn recover(&mut self) -> Result<Recovered, StorageError> {
            Ok(Recovered::default())
        }
        fn append(&mut self, _: &Persist) -> Result<(), StorageError> {
            self.calls.lock().unwrap().push("append");
            Ok(())
        }
        fn flush(&mut self) -> Result<(), StorageError> {
            self.calls.lock().unwrap().push("flush");
            match self.flushes_left {
                0 => Err(StorageError::InUse("gone".into())),
                _ => {
                    self.flushes_left -= 1;
                    Ok(())
                }
            }
        }
        fn save_snapshot(&mut self, _: &SnapshotMeta, _: &[u8]) -> Result<(), StorageError> {
            self.calls.lock().unwrap().push("snapshot");
            Ok(())
        }
        fn compact(&mut self, _: Index) -> Result<(), StorageError> {
            self.calls.lock().unwrap().push("compact");
            Ok(())
        }
    }

    fn persist(number: u64) -> Job {
        let snapshot = None;
        Job::Persist(Persist { number, hard_state: None, entries: Vec::new(), snapshot }, None)
    }

    #[test]
    fn queued_jobs_share_one_flush() {
        let calls = Arc::default();
        let disk = Counting { calls: Arc::clone(&calls), flushes_left: 9 };
        let (jobs, queue) = channel();
        let (reports, mut reported) = tokio::sync::mpsc::unbounded_channel();
        for number in 1..=3 {
            jobs.send(persist(number)).unwrap();
        }
        drop(jobs);
        run(Box::new(disk), &queue, &reports).unwrap();
        assert_eq!(*calls.lock().unwrap(), ["append", "append", "append", "flush"]);
        assert!(matches!(reported.try_recv(), Ok(Report::Persisted(3))));
        assert!(reported.try_recv().is_err());
    }

    #[test]
    fn a_failed_flush_is_reported_and_nothing_is_acknowledged() {
        let disk = Counting { calls: Arc::default(), flushes_left: 0 };
        let (reports, mut reported) = tokio::sync::mpsc::unbounded_channel();
        let writer = Writer::start(Box::new(disk), reports).unwrap();
        writer.submit(persist(1));
        assert!(matches!(reported.blocking_recv(), Some(Report::Failed(_))));
        writer.submit(persist(2));
        assert!(reported.blocking_recv().is_none());
    }
}
