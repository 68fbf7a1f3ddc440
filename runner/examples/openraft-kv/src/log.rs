//! The log store: entries and the vote in memory, and every change in a write-ahead log.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::ops::RangeBounds;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use serde::{Deserialize, Serialize};

use crate::bug::Bug;
use crate::disk;
use crate::trace::Tracer;
use crate::types::{Entry, LogId, Types, Vote};

/// One line of the write-ahead log.
#[derive(Serialize, Deserialize)]
enum Change {
    Vote(Vote),
    Append(Entry),
    TruncateFrom(u64),
    Purge(LogId),
}

#[derive(Default)]
struct Log {
    vote: Option<Vote>,
    purged: Option<LogId>,
    entries: BTreeMap<u64, Entry>,
}

impl Log {
    fn apply(&mut self, change: Change) {
        match change {
            Change::Vote(vote) => self.vote = Some(vote),
            // openraft truncates first if it wants to replace an entry.
            Change::Append(entry) => _ = self.entries.entry(entry.log_id.index).or_insert(entry),
            Change::TruncateFrom(index) => _ = self.entries.split_off(&index),
            Change::Purge(last) => {
                self.entries = self.entries.split_off(&(last.index + 1));
                self.purged = Some(last);
            }
        }
    }

    /// The shortest write-ahead log with this content.
    fn encode(&self) -> Vec<u8> {
        let state = self.vote.map(Change::Vote).into_iter().chain(self.purged.map(Change::Purge));
        let entries = self.entries.values().cloned().map(Change::Append);
        encode(&state.chain(entries).collect::<Vec<_>>())
    }
}

fn encode(changes: &[Change]) -> Vec<u8> {
    let line = |change| serde_json::to_string(change).expect("a change is valid JSON") + "\n";
    changes.iter().map(line).collect::<String>().into_bytes()
}

#[derive(Clone)]
pub struct LogReader(Arc<Mutex<Log>>);

pub struct LogStore {
    reader: LogReader,
    path: PathBuf,
    file: File,
    bug: Bug,
    tracer: Tracer,
}

impl LogStore {
    pub fn open(dir: &Path, bug: Bug, tracer: Tracer) -> io::Result<LogStore> {
        let (path, mut log) = (dir.join("log"), Log::default());
        let content = disk::read(&path)?.unwrap_or_default();
        // Each write is synced before the next, so only the last can be torn. A torn line is not
        // valid JSON. Detecting other damage would take checksums.
        let lines = content.split(|byte| *byte == b'\n');
        lines.map_while(|line| serde_json::from_slice(line).ok()).for_each(|it| log.apply(it));
        // What was read may exist only in the page cache, so write it again.
        let file = disk::replace(&path, &log.encode());
        Ok(LogStore { reader: LogReader(Arc::new(Mutex::new(log))), path, file, bug, tracer })
    }

    pub fn vote(&self) -> Option<Vote> {
        self.reader.log().vote
    }

    pub fn last(&self) -> Option<LogId> {
        let log = self.reader.log();
        log.entries.values().next_back().map(|entry| entry.log_id).or(log.purged)
    }

    fn write(&mut self, changes: Vec<Change>) {
        disk::or_exit(|| self.file.write_all(&encode(&changes)));
        let mut log = self.reader.log();
        changes.into_iter().for_each(|change| log.apply(change));
    }

    fn sync(&mut self) {
        disk::or_exit(|| self.file.sync_data());
    }

    fn sync_entries(&mut self, last: Option<LogId>) {
        self.sync();
        self.tracer.durable(last);
    }

    fn acknowledge(&self, last: Option<LogId>, callback: IOFlushed<Types>) {
        self.tracer.ack(last);
        callback.io_completed(Ok(()));
    }
}

impl LogReader {
    fn log(&self) -> MutexGuard<'_, Log> {
        self.0.lock().expect("no thread panics while it holds the log")
    }
}

impl RaftLogReader<Types> for LogReader {
    async fn try_get_log_entries<R: RangeBounds<u64>>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        Ok(self.log().entries.range(range).map(|(_, entry)| entry.clone()).collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.log().vote)
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let last_log_id = self.last();
        Ok(LogState { last_purged_log_id: self.reader.log().purged, last_log_id })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        self.reader.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        if self.bug == Bug::VoteNotPersisted {
            self.reader.log().apply(Change::Vote(*vote));
        } else {
            self.write(vec![Change::Vote(*vote)]);
            self.sync();
        }
        self.tracer.vote(vote, self.last());
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.tracer.commit(self.vote(), committed);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry>,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let last = entries.last().map(|entry| entry.log_id);
        self.tracer.append(self.vote(), &entries);
        self.write(entries.into_iter().map(Change::Append).collect());
        if self.bug == Bug::AckBeforeFsync {
            self.acknowledge(last, callback);
            self.sync_entries(last);
        } else {
            self.sync_entries(last);
            self.acknowledge(last, callback);
        }
        Ok(())
    }

    async fn truncate_after(&mut self, kept: Option<LogId>) -> io::Result<()> {
        let from = kept.map_or(0, |kept| kept.index + 1);
        self.tracer.truncate(self.vote(), from);
        if self.bug != Bug::TruncationIgnored {
            self.write(vec![Change::TruncateFrom(from)]);
            self.sync();
        }
        Ok(())
    }

    async fn purge(&mut self, last: LogId) -> io::Result<()> {
        self.tracer.purge(last);
        self.reader.log().apply(Change::Purge(last));
        let content = self.reader.log().encode();
        self.file = disk::replace(&self.path, &content);
        Ok(())
    }
}
