//! The log store: entries and the vote in memory, and every change in a write-ahead log.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::ops::RangeBounds;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, mpsc};

use openraft::RaftLogReader;
use openraft::storage::{LogFlushed, LogState, RaftLogStorage};
use serde::{Deserialize, Serialize};
use tokio::sync::{oneshot, watch};

use crate::trace::Tracer;
use crate::{Entry, LogId, Types, Vote, files};

type Stored<T> = Result<T, openraft::StorageError<u64>>;

#[derive(Serialize, Deserialize)]
enum Change {
    Vote(Vote),
    Append(Vec<Entry>),
    Commit(Option<LogId>),
    TruncateFrom(u64),
    Purge(LogId),
}

#[derive(Default)]
pub struct Contents {
    pub vote: Option<Vote>,
    pub committed: Option<LogId>,
    purged: Option<LogId>,
    entries: BTreeMap<u64, Entry>,
}

impl Contents {
    pub fn last(&self) -> Option<LogId> {
        self.entries.values().next_back().map(|entry| entry.log_id).or(self.purged)
    }

    fn apply(&mut self, change: Change) {
        match change {
            Change::Vote(vote) => self.vote = Some(vote),
            Change::Append(new) => {
                self.entries.extend(new.into_iter().map(|it| (it.log_id.index, it)))
            }
            Change::Commit(last) => self.committed = last,
            Change::TruncateFrom(index) => _ = self.entries.split_off(&index),
            Change::Purge(last) => {
                self.entries = self.entries.split_off(&(last.index + 1));
                self.purged = Some(last);
            }
        }
    }

    /// The shortest write-ahead log with these contents.
    fn encode(&self) -> Vec<u8> {
        let entries = Change::Append(self.entries.values().cloned().collect());
        let head = [self.vote.map(Change::Vote), self.purged.map(Change::Purge)];
        let all = head.into_iter().flatten().chain([entries, Change::Commit(self.committed)]);
        all.flat_map(|change| files::encode(&change)).collect()
    }
}

/// Work for the thread that writes the file, so that a sync does not block the runtime.
struct Job {
    bytes: Vec<u8>,
    replaces_file: bool,
    on_durable: Box<dyn FnOnce() + Send>,
}

fn write_jobs(path: &Path, mut file: File, jobs: mpsc::Receiver<Job>) -> io::Result<()> {
    for job in jobs {
        if job.replaces_file {
            file = files::replace(path, &job.bytes)?;
        } else {
            file.write_all(&job.bytes)?;
            file.sync_data()?;
        }
        (job.on_durable)();
    }
    Ok(())
}

#[derive(Clone)]
pub struct Log {
    contents: Arc<Mutex<Contents>>,
    jobs: mpsc::Sender<Job>,
    /// The last entry of the snapshot on disk.
    snapshots: Option<watch::Receiver<Option<LogId>>>,
    tracer: Tracer,
}

impl Log {
    pub fn open(
        dir: &Path,
        snapshots: Option<watch::Receiver<Option<LogId>>>,
        tracer: Tracer,
    ) -> io::Result<Log> {
        let (path, mut contents) = (dir.join("log"), Contents::default());
        let bytes = files::read(&path)?.unwrap_or_default();
        let mut changes = bytes.split_inclusive(|byte| *byte == b'\n').map(files::decode);
        changes.by_ref().map_while(|change| change).for_each(|change| contents.apply(change));
        // Each record is synced before the next is written, so only the last can be torn.
        if changes.any(|change| change.is_some()) {
            return Err(io::Error::other("the log is corrupt before its end"));
        }
        // What was read may exist only in the page cache, so write it again.
        let file = files::replace(&path, &contents.encode())?;
        let (jobs, inbox) = mpsc::channel();
        std::thread::spawn(move || files::or_exit(write_jobs(&path, file, inbox)));
        Ok(Log { contents: Arc::new(Mutex::new(contents)), jobs, snapshots, tracer })
    }

    pub fn contents(&self) -> MutexGuard<'_, Contents> {
        self.contents.lock().expect("nothing panics while it holds the log")
    }

    fn submit(&self, change: Change, on_durable: impl FnOnce() + Send + 'static) {
        let (mut contents, mut bytes) = (self.contents(), files::encode(&change));
        let replaces_file = matches!(change, Change::Purge(_));
        contents.apply(change);
        if replaces_file {
            bytes = contents.encode();
        }
        let job = Job { bytes, replaces_file, on_durable: Box::new(on_durable) };
        self.jobs.send(job).expect("the writer ends only with the process");
    }

    async fn save(&self, change: Change) {
        let (done, is_done) = oneshot::channel();
        self.submit(change, || _ = done.send(()));
        is_done.await.expect("the writer ends only with the process");
    }
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64>>(&mut self, range: R) -> Stored<Vec<Entry>> {
        Ok(self.contents().entries.range(range).map(|(_, entry)| entry.clone()).collect())
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Log;

    async fn get_log_state(&mut self) -> Stored<LogState<Types>> {
        let contents = self.contents();
        Ok(LogState { last_purged_log_id: contents.purged, last_log_id: contents.last() })
    }

    async fn get_log_reader(&mut self) -> Log {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Stored<()> {
        self.save(Change::Vote(*vote)).await;
        self.tracer.vote(vote, self.contents().last());
        Ok(())
    }

    async fn read_vote(&mut self) -> Stored<Option<Vote>> {
        Ok(self.contents().vote)
    }

    /// A restarted leader resumes its term. It would serve stale reads if it forgot what it had applied.
    async fn save_committed(&mut self, committed: Option<LogId>) -> Stored<()> {
        self.tracer.commit(self.contents().vote, committed);
        self.save(Change::Commit(committed)).await;
        Ok(())
    }

    async fn read_committed(&mut self) -> Stored<Option<LogId>> {
        Ok(self.contents().committed)
    }

    async fn append<I>(&mut self, entries: I, flushed: LogFlushed<Types>) -> Stored<()>
    where
        I: IntoIterator<Item = Entry>,
    {
        let entries = Vec::from_iter(entries);
        let (tracer, last) = (self.tracer.clone(), entries.last().map(|entry| entry.log_id));
        tracer.append(self.contents().vote, &entries);
        self.submit(Change::Append(entries), move || {
            tracer.durable(last);
            flushed.log_io_completed(Ok(()));
        });
        Ok(())
    }

    async fn truncate(&mut self, first: LogId) -> Stored<()> {
        self.tracer.truncate(self.contents().vote, first.index);
        self.save(Change::TruncateFrom(first.index)).await;
        Ok(())
    }

    async fn purge(&mut self, last: LogId) -> Stored<()> {
        // openraft 0.9 asks for this while a received snapshot is still being saved. A crash would then lose both.
        if let Some(snapshots) = &mut self.snapshots {
            _ = snapshots.wait_for(|saved| *saved >= Some(last)).await;
            self.tracer.purge(last);
        }
        self.save(Change::Purge(last)).await;
        Ok(())
    }
}
