//! Records the history and the other JSON Lines files of a run.
//!
//! An event is timestamped and written under one lock, so lines are in time order. An invocation is
//! timestamped before the request is sent, and a completion after the reply arrives. The recorded
//! interval therefore contains the real one: it can hide a violation, but never create a false one.
//!
//! Lines reach the file within [`FLUSH_EVERY`]. If the runner is killed, the file is a valid prefix
//! of the history.

mod disk_test;
pub mod tail;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::thread;
use std::time::Duration;

use serde::Serialize;
use tokio::sync::{broadcast, watch};
use whitewater_checker::internal::coordination::Record;
use whitewater_checker::internal::health::Vitals;
use whitewater_checker::internal::{
    CrashReport, StoredFault, StoredProcessEvent, names_disk_error,
};
use whitewater_checker::recording::attempt::Attempt;
use whitewater_checker::recording::fault::{FaultRecord, FaultStatus};
use whitewater_checker::recording::observation::{ProcessChange, ProcessEvent, StatusPoll};
use whitewater_checker::recording::raft_event::{EventRecord, EventSources, Source};
use whitewater_checker::recording::response::Response;
use whitewater_checker::store::run_folder::{
    ATTEMPTS, COORDINATION, EVENT_SOURCES, EVENTS, HISTORY, Lines, RESPONSES, STATUS,
    STORED_FAULTS, STORED_PROCESSES, VITALS, write_json,
};
use whitewater_history::event::{Event, EventType};
use whitewater_processes::monotonic_ns;
use whitewater_schedule::nemesis::FaultUpdate;
use whitewater_workload::history::HistoryWriter;
use whitewater_workload::history::acknowledged::AcknowledgedWrites;

/// At most this much is lost if the runner is killed with SIGKILL.
const FLUSH_EVERY: Duration = Duration::from_millis(50);
/// A subscriber that is this many Raft events behind misses the oldest ones.
const SUBSCRIBER_LAG_MAX: usize = 1_024;

impl HistoryWriter for Recorder {
    fn attempt(&mut self, attempt: &Attempt) {
        self.append(&self.files.attempts, attempt);
        // A check of an unfinished run must not see the operation's outcome without its redirect.
        if attempt.redirect.is_some() {
            self.note(flush(&self.files.attempts));
        }
    }

    fn coordination(&mut self, record: Record) {
        let Some(lines) = self.files.coordination.get() else { return };
        let mut lines = lines.lock().unwrap_or_else(PoisonError::into_inner);
        self.note(lines.write(&Record { time_ns: monotonic_ns(), ..record }));
    }

    fn event(&mut self, event: Event) -> u64 {
        Recorder::event(self, event)
    }
}

/// The open files of a run. Clones share them.
#[derive(Clone, Debug)]
pub struct Recorder {
    files: Arc<Files>,
}

#[derive(Debug)]
struct Files {
    /// A folder on the disk that the servers use. `None` if some are on other hosts.
    servers_disk: Mutex<Option<PathBuf>>,
    history: Mutex<Lines<Event>>,
    attempts: Mutex<Lines<Attempt>>,
    responses: Mutex<Lines<Response>>,
    status: Mutex<Lines<StatusPoll>>,
    vitals: Mutex<Lines<Vitals>>,
    processes: Mutex<Lines<StoredProcessEvent>>,
    faults: Mutex<Lines<StoredFault>>,
    /// The faults that have begun and have no line yet, by id.
    open_faults: Mutex<BTreeMap<u32, FaultRecord>>,
    /// Only third-party servers have this file.
    raft_events: OnceLock<Mutex<Lines<EventRecord>>>,
    /// Only the watch and lease workloads have this file.
    coordination: OnceLock<Mutex<Lines<Record>>>,
    subscribers: broadcast::Sender<EventRecord>,
    /// The first successful client operation since the last call to `take_served`.
    served: Mutex<Option<Event>>,
    writes: Mutex<AcknowledgedWrites>,
    stalled_ns: AtomicU64,
    failure: watch::Sender<Option<String>>,
}

impl Recorder {
    pub fn create(folder: &Path) -> io::Result<Self> {
        let files = Arc::new(Files {
            servers_disk: Mutex::new(Some(folder.to_owned())),
            history: Mutex::new(HISTORY.create(folder)?),
            attempts: Mutex::new(ATTEMPTS.create(folder)?),
            responses: Mutex::new(RESPONSES.create(folder)?),
            status: Mutex::new(STATUS.create(folder)?),
            vitals: Mutex::new(VITALS.create(folder)?),
            processes: Mutex::new(STORED_PROCESSES.create(folder)?),
            faults: Mutex::new(STORED_FAULTS.create(folder)?),
            open_faults: Mutex::default(),
            raft_events: OnceLock::new(),
            coordination: OnceLock::new(),
            subscribers: broadcast::Sender::new(SUBSCRIBER_LAG_MAX),
            served: Mutex::default(),
            writes: Mutex::default(),
            stalled_ns: AtomicU64::new(0),
            failure: watch::Sender::new(None),
        });
        let weak = Arc::downgrade(&files);
        thread::Builder::new().name("recorder".into()).spawn(move || keep_flushed(&weak))?;
        Ok(Self { files })
    }

    /// Timestamps and writes a history event, and returns the timestamp.
    pub fn event(&self, mut event: Event) -> u64 {
        let mut lines = self.files.history.lock().unwrap_or_else(PoisonError::into_inner);
        event.time_ns = monotonic_ns();
        let time_ns = event.time_ns;
        let result = lines.write(&event);
        drop(lines);
        self.note(result);
        self.files.writes.lock().unwrap_or_else(PoisonError::into_inner).observe(&event);
        if event.kind == EventType::Ok {
            self.served().get_or_insert(event);
        }
        time_ns
    }

    /// Like [`Self::event`], for the end of a stall of the machine.
    pub(crate) fn stall(&self, event: Event) -> u64 {
        let time_ns = self.event(event);
        self.files.stalled_ns.store(time_ns, Ordering::Relaxed);
        time_ns
    }

    /// The end of the machine's latest stall, or 0 if there was none.
    pub(crate) fn stalled_ns(&self) -> u64 {
        self.files.stalled_ns.load(Ordering::Relaxed)
    }

    /// Returns the first successful client operation since the last call.
    pub(crate) fn take_served(&self) -> Option<Event> {
        self.served().take()
    }

    /// For each node, when the latest write that it acknowledged was invoked.
    pub(crate) fn acknowledged_writes(&self) -> BTreeMap<u32, u64> {
        self.files.writes.lock().unwrap_or_else(PoisonError::into_inner).latest.clone()
    }

    pub(crate) fn are_reads_failing(&self) -> bool {
        self.files.writes.lock().unwrap_or_else(PoisonError::into_inner).are_reads_failing()
    }

    pub(crate) fn write_count(&self) -> u64 {
        self.files.writes.lock().unwrap_or_else(PoisonError::into_inner).count
    }

    /// The latencies of the latest acknowledged writes that were invoked since this time.
    pub(crate) fn write_latencies_ns(&self, since_ns: u64) -> Vec<u64> {
        let writes = self.files.writes.lock().unwrap_or_else(PoisonError::into_inner);
        writes.recent.iter().filter(|it| it.0 >= since_ns).map(|it| it.1 - it.0).collect()
    }

    fn served(&self) -> MutexGuard<'_, Option<Event>> {
        self.files.served.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts recording the Raft events of a target with these sources.
    pub(crate) fn record_raft_events(
        &self,
        folder: &Path,
        sources: &EventSources,
    ) -> io::Result<()> {
        write_json(&folder.join(EVENT_SOURCES), sources)?;
        let lines = Mutex::new(EVENTS.create(folder)?);
        self.files.raft_events.get_or_init(|| lines);
        Ok(())
    }

    /// Starts recording watches and leases.
    pub(crate) fn record_coordination(&self, folder: &Path) -> io::Result<()> {
        let lines = Mutex::new(COORDINATION.create(folder)?);
        self.files.coordination.get_or_init(|| lines);
        Ok(())
    }

    pub fn raft_event(&self, record: EventRecord) {
        let Some(lines) = self.files.raft_events.get() else { return };
        self.append(lines, &record);
        if record.source != Source::Status {
            // There may be no subscriber.
            let _ = self.files.subscribers.send(record);
        }
    }

    /// Returns the Raft events from logs and traces, from now on.
    pub(crate) fn subscribe(&self) -> broadcast::Receiver<EventRecord> {
        self.files.subscribers.subscribe()
    }

    pub fn response(&self, response: &Response) {
        self.append(&self.files.responses, response);
    }

    pub fn status(&self, poll: &StatusPoll) {
        self.append(&self.files.status, poll);
    }

    pub(crate) fn vitals(&self, sample: &Vitals) {
        self.append(&self.files.vitals, sample);
    }

    pub fn process(&self, node: &str, pid: u32, change: ProcessChange) {
        self.exit(node, pid, change, None);
    }

    /// Like [`Self::process`], with what the log says if the process has failed.
    pub fn exit(
        &self,
        node: &str,
        pid: u32,
        change: ProcessChange,
        mut crash: Option<CrashReport>,
    ) {
        let is_disk_working = || self.servers_disk().as_deref().is_some_and(disk_test::passes);
        if names_disk_error(&change) && is_disk_working() {
            crash.get_or_insert_default().is_host_disk_working = true;
        }
        let event = ProcessEvent { node: node.to_owned(), time_ns: monotonic_ns(), pid, change };
        let mut stored = StoredProcessEvent::from(event);
        stored.crash = crash;
        self.append(&self.files.processes, &stored);
    }

    /// Notes that a test of this machine's disk says nothing about some server's.
    pub(crate) fn note_other_hosts(&self) {
        *self.servers_disk() = None;
    }

    fn servers_disk(&self) -> MutexGuard<'_, Option<PathBuf>> {
        self.files.servers_disk.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn fault_update(&self, update: &FaultUpdate) {
        if let Some(event) = update.event() {
            self.event(event);
        }
        match update {
            FaultUpdate::Begins(record) | FaultUpdate::Injected(record) => self.open_fault(record),
            FaultUpdate::Over(fault) => self.fault(fault),
            FaultUpdate::Burst(_)
            | FaultUpdate::Fact(_)
            | FaultUpdate::Statement(_)
            | FaultUpdate::Load(_)
            | FaultUpdate::Outage(_)
            | FaultUpdate::Incomplete(_)
            | FaultUpdate::Info(_) => {}
        }
    }

    pub fn fault(&self, record: &StoredFault) {
        self.open_faults().remove(&record.id);
        self.append(&self.files.faults, record);
    }

    /// Keeps what is known about an active fault, in case the run ends before the fault does.
    pub(crate) fn open_fault(&self, record: &FaultRecord) {
        self.open_faults().insert(record.id, record.clone());
    }

    /// Writes the faults whose end was never recorded. The nemesis must have stopped.
    pub(crate) fn close_faults(&self) {
        let open = std::mem::take(&mut *self.open_faults());
        for record in open.into_values() {
            let reason = "the run ended before the fault was confirmed to be healed".to_owned();
            self.fault(
                &FaultRecord { status: FaultStatus::Indeterminate { reason }, ..record }.into(),
            );
        }
    }

    fn open_faults(&self) -> MutexGuard<'_, BTreeMap<u32, FaultRecord>> {
        self.files.open_faults.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn flush(&self) -> io::Result<()> {
        self.files.flush()
    }

    /// Waits until a write fails, for example on a full disk, and returns the error.
    pub async fn failed(&self) -> String {
        let mut failure = self.files.failure.subscribe();
        match failure.wait_for(Option::is_some).await {
            Ok(failure) => failure.clone().unwrap_or_default(),
            Err(_) => "the recorder has stopped".into(),
        }
    }

    fn append<T: Serialize>(&self, lines: &Mutex<Lines<T>>, line: &T) {
        let mut lines = lines.lock().unwrap_or_else(PoisonError::into_inner);
        let result = lines.write(line);
        drop(lines);
        self.note(result);
    }

    fn note(&self, result: io::Result<()>) {
        if let Err(error) = result {
            self.files.fail(&error);
        }
    }
}

impl Files {
    fn flush(&self) -> io::Result<()> {
        flush(&self.history)?;
        flush(&self.attempts)?;
        flush(&self.responses)?;
        flush(&self.status)?;
        flush(&self.vitals)?;
        flush(&self.processes)?;
        self.raft_events.get().map_or(Ok(()), flush)?;
        self.coordination.get().map_or(Ok(()), flush)?;
        flush(&self.faults)
    }

    fn fail(&self, error: &io::Error) {
        self.failure.send_if_modified(|failure| {
            let is_first = failure.is_none();
            failure.get_or_insert_with(|| error.to_string());
            is_first
        });
    }
}

fn keep_flushed(files: &Weak<Files>) {
    loop {
        thread::sleep(FLUSH_EVERY);
        let Some(files) = files.upgrade() else { return };
        if let Err(error) = files.flush() {
            files.fail(&error);
            return;
        }
    }
}

fn flush<T: Serialize>(lines: &Mutex<Lines<T>>) -> io::Result<()> {
    lines.lock().unwrap_or_else(PoisonError::into_inner).flush()
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use whitewater_history::event::Process;

    use super::*;

    fn event(process: u64) -> Event {
        let write = EventType::Invoke;
        let event = Event::new(Process::Client(process), write, "write", json!(1));
        Event { key: Some("k1".into()), ..event }
    }

    #[test]
    fn lines_of_many_threads_are_in_order_of_time() {
        let folder = tempfile::tempdir().unwrap();
        let recorder = Recorder::create(folder.path()).unwrap();
        let writers: Vec<_> = (0..4)
            .map(|process| {
                let recorder = recorder.clone();
                thread::spawn(move || {
                    for _ in 0..500 {
                        recorder.event(event(process));
                    }
                })
            })
            .collect();
        for writer in writers {
            writer.join().unwrap();
        }
        recorder.flush().unwrap();
        let text = std::fs::read_to_string(folder.path().join("history.jsonl")).unwrap();
        let times: Vec<u64> =
            text.lines().map(|line| serde_json::from_str::<Event>(line).unwrap().time_ns).collect();
        assert_eq!(times.len(), 2000);
        assert!(times.is_sorted());
    }

    #[tokio::test]
    async fn a_full_disk_is_reported_with_the_file_name() {
        let folder = tempfile::tempdir().unwrap();
        // Every write to /dev/full fails with ENOSPC.
        std::os::unix::fs::symlink("/dev/full", folder.path().join("history.jsonl")).unwrap();
        let recorder = Recorder::create(folder.path()).unwrap();
        recorder.event(event(1));
        let failed = tokio::time::timeout(Duration::from_secs(5), recorder.failed()).await;
        let text = failed.expect("the write error is reported");
        assert!(text.contains("history.jsonl") && text.contains("No space left"), "{text}");
    }

    #[test]
    fn a_fault_that_outlasts_the_run_gets_one_line_with_its_effects() {
        let folder = tempfile::tempdir().unwrap();
        let recorder = Recorder::create(folder.path()).unwrap();
        let fault = |id, effective| FaultRecord { id, effective, ..FaultRecord::default() };
        for record in [fault(1, false), fault(2, false), fault(2, true)] {
            recorder.open_fault(&record);
        }
        recorder.fault(&fault(1, true).into());
        recorder.close_faults();
        recorder.flush().unwrap();
        let lines = STORED_FAULTS.read_leniently(folder.path(), &mut Vec::new());
        let lines: Vec<_> = lines
            .iter()
            .map(|it| (it.id, it.effective, it.status == FaultStatus::Installed))
            .collect();
        assert_eq!(lines, [(1, true, true), (2, true, false)]);
    }
}
