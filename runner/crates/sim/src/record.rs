//! The in-memory record of a simulated run: the same history, trace, faults and observations that a
//! real run writes to its run folder.

use std::collections::BTreeMap;
use std::fs;
use std::hash::{Hash, Hasher};
use std::io::{self, Write};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Context;
use whitewater_checker::internal::SkipCause;
use whitewater_checker::internal::StoredFault;
use whitewater_checker::internal::coordination;
use whitewater_checker::recording::fault::FaultRecord;
use whitewater_checker::recording::observation::{ProcessEvent, StatusPoll};
use whitewater_checker::store::run_folder::JOURNALS;
use whitewater_history::event::Event;
use whitewater_raft::NodeId;
use whitewater_raft::event::Record;
use whitewater_server::journal::{EXTENSION, Recorder, path_of_boot};
use whitewater_workload::history::HistoryWriter;

#[derive(Debug, Default)]
pub struct Recording {
    /// The operations of the clients and the nemesis.
    pub history: Vec<Event>,
    /// The trace records of all nodes, in time order.
    pub trace: Vec<Record>,
    pub coordination: Vec<coordination::Record>,
    pub faults: Vec<StoredFault>,
    pub processes: Vec<ProcessEvent>,
    pub status: Vec<StatusPoll>,
    hash: Fnv,
}

impl Recording {
    pub(crate) fn fault_records(&self) -> Vec<FaultRecord> {
        // The released type cannot say that a skipped fault was optional.
        let is_harmless = |it: &StoredFault| {
            it.optional
                && it.skip.as_ref().is_some_and(|it| !matches!(it, SkipCause::NotRecovered { .. }))
        };
        self.faults.iter().filter(|it| !is_harmless(it)).map(|fault| fault.record.clone()).collect()
    }

    pub fn at(&mut self, now_ns: u64) -> Now<'_> {
        Now { now_ns, recording: self }
    }

    /// A hash of the whole history. Two runs with the same hash are considered identical.
    pub fn hash(&self) -> u64 {
        self.hash.finish()
    }
}

/// A history writer that stamps events with a fixed virtual time.
#[derive(Debug)]
pub struct Now<'a> {
    now_ns: u64,
    recording: &'a mut Recording,
}

impl HistoryWriter for Now<'_> {
    fn coordination(&mut self, record: coordination::Record) {
        self.recording.coordination.push(coordination::Record { time_ns: self.now_ns, ..record });
    }

    fn event(&mut self, event: Event) -> u64 {
        let event = Event { time_ns: self.now_ns, ..event };
        self.recording.hash.add(&event);
        self.recording.history.push(event);
        self.now_ns
    }
}

/// The FNV-1a hash. Unlike the standard library's hasher, it is the same in every build.
#[derive(Clone, Copy, Debug)]
struct Fnv(u64);

impl Default for Fnv {
    fn default() -> Self {
        Self(0xCBF2_9CE4_8422_2325)
    }
}

impl Fnv {
    fn add(&mut self, event: &Event) {
        (event.time_ns, event.kind as u8, &event.key, event.term, event.command).hash(self);
        event.value.hash(self);
    }
}

/// Computes the hash of a history that was read from a run folder.
pub fn hash_of<'a>(history: impl IntoIterator<Item = &'a Event>) -> u64 {
    let mut hash = Fnv::default();
    history.into_iter().for_each(|event| hash.add(event));
    hash.finish()
}

impl Hasher for Fnv {
    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01B3);
        }
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

/// The journal of every boot, by file name. Journals stay in memory until they are written to a run
/// folder. Clones share the same data.
#[derive(Clone, Debug, Default)]
pub struct Journals(Arc<Mutex<BTreeMap<String, Vec<u8>>>>);

impl Journals {
    pub fn recorder(&self, node: NodeId, boot: u64) -> Recorder {
        let name = path_of_boot(Path::new(&format!("n{node}.{EXTENSION}")), boot);
        let name = name.to_string_lossy().into_owned();
        Recorder::to(Box::new(Growing { name, journals: self.clone() }))
    }

    /// Returns the journals recorded so far.
    pub fn files(&self) -> BTreeMap<String, Vec<u8>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Writes the journals to a run folder.
    pub fn write(&self, folder: &Path) -> anyhow::Result<()> {
        let folder = folder.join(JOURNALS);
        fs::create_dir_all(&folder).with_context(|| format!("create {}", folder.display()))?;
        for (name, bytes) in self.files() {
            let path = folder.join(name);
            fs::write(&path, bytes).with_context(|| format!("write {}", path.display()))?;
        }
        Ok(())
    }
}

struct Growing {
    name: String,
    journals: Journals,
}

impl Write for Growing {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut files = self.journals.0.lock().unwrap_or_else(PoisonError::into_inner);
        files.entry(self.name.clone()).or_default().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
