//! Collects the trigger events of a real run: from traces, logs, status polls, the history, proxy
//! traffic and the nodes' data folders.

use std::collections::BTreeMap;
use std::fs;
use std::future::pending;
use std::path::Path;

use tokio::sync::broadcast::error::TryRecvError;
use tokio::sync::{broadcast, mpsc};
use whitewater_checker::recording::raft_event::EventRecord;
use whitewater_history::internal::SharedSort;
use whitewater_processes::monotonic_ns;
use whitewater_raft::event::Record;
use whitewater_schedule::nemesis::trigger_event::{
    BurstDetector, PollDetector, TriggerEvent, TriggerEventKind,
};

use crate::cluster::FileEvent;
use crate::observe::Observer;
use crate::proxy::Network;
use crate::record::Recorder;
use crate::record::tail::Tail;

/// The sources of trigger events.
pub(super) struct TriggerSources<'a> {
    observer: &'a Observer,
    network: &'a Network,
    recorder: &'a Recorder,
    traces: TraceTail,
    /// The events from the logs and traces of a third-party server.
    raft_events: broadcast::Receiver<EventRecord>,
    polls: PollDetector,
    traffic: BurstDetector,
    /// The bytes sent between each pair of nodes as of the last poll.
    sent: BTreeMap<(u32, u32), u64>,
}

impl<'a> TriggerSources<'a> {
    /// Starts collecting events from now on.
    pub(super) fn from_now(
        observer: &'a Observer,
        network: &'a Network,
        recorder: &'a Recorder,
        traces: &Path,
    ) -> Self {
        recorder.take_served();
        Self {
            observer,
            network,
            raft_events: recorder.subscribe(),
            recorder,
            traces: TraceTail::from_now(traces),
            polls: PollDetector::since(monotonic_ns()),
            traffic: BurstDetector::default(),
            sent: network.sent(),
        }
    }

    /// The events since the last call, except file events.
    pub(super) fn poll(&mut self) -> Vec<TriggerEvent> {
        let mut trigger_events = self.traces.read();
        // The bundled server's trace has every event, which polls would only report again.
        if self.traces.files.is_empty() {
            let view = self.observer.view();
            let leader = view.leader(monotonic_ns()).map(|(node, _)| node);
            loop {
                match self.raft_events.try_recv() {
                    Ok(record) => {
                        trigger_events.extend(TriggerEvent::from_raft_event(&record, leader))
                    }
                    Err(TryRecvError::Lagged(_)) => {}
                    Err(TryRecvError::Empty | TryRecvError::Closed) => break,
                }
            }
            let leaders = self.observer.leaders_since(self.polls.led_ns);
            trigger_events.extend(self.polls.new_events(&view, &leaders));
        }
        trigger_events
            .extend(self.recorder.take_served().as_ref().and_then(TriggerEvent::from_client));
        let now_ns = monotonic_ns();
        for (way, bytes) in self.network.sent() {
            let before = self.sent.insert(way, bytes).unwrap_or(bytes);
            trigger_events.extend(self.traffic.record(now_ns, way, bytes - before));
        }
        trigger_events
    }
}

/// Waits for a file event. Never returns if files are not being watched.
pub(super) async fn next_file_event(
    files: &mut Option<mpsc::UnboundedReceiver<FileEvent>>,
) -> TriggerEvent {
    let file_event = match files {
        Some(files) => files.recv().await,
        None => None,
    };
    match file_event {
        Some(FileEvent { at_ns, node, change: Some(change), name }) => {
            TriggerEvent::new(at_ns, node, TriggerEventKind::FileChanged(change, name))
        }
        _ => pending().await,
    }
}

/// Follows the trace files of a run.
#[derive(Debug)]
pub(super) struct TraceTail {
    files: Vec<Tail>,
}

impl TraceTail {
    /// Starts at the current end of each file in the folder.
    pub(super) fn from_now(folder: &Path) -> Self {
        let entries = fs::read_dir(folder).into_iter().flatten().flatten();
        let files = entries.map(|entry| {
            Tail::from_offset(entry.path(), entry.metadata().map_or(0, |it| it.len()))
        });
        Self { files: files.collect() }
    }

    /// The events written since the last call, in time order. A file that cannot be read is retried
    /// next time.
    pub(super) fn read(&mut self) -> Vec<TriggerEvent> {
        let mut records: Vec<Record> = Vec::new();
        for file in &mut self.files {
            let bytes = file.read_new_lines().unwrap_or_default();
            let lines = bytes.split(|byte| *byte == b'\n');
            records.extend(lines.filter_map(|line| serde_json::from_slice(line).ok()));
        }
        records.order_by_key(|record| record.time_ns);
        records.iter().filter_map(TriggerEvent::from_trace).collect()
    }
}
