//! Samples each node's vital signs, for `vitals.jsonl` and for the examinations of the run.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fs, thread};

use anyhow::Context;
use whitewater_checker::internal::health::Vitals;
use whitewater_processes::internal::UsageMeter;
use whitewater_processes::monotonic_ns;

use super::Observer;
use crate::cluster::Cluster;
use crate::proxy::Network;

/// Most faults last longer than this, so that growth can be traced to one of them.
const SAMPLE_EVERY: Duration = Duration::from_millis(500);
/// The samples that stay in memory. For five nodes they cover half an hour, and the file has all.
const KEPT_MAX: usize = 20_000;
/// A data folder with more files is not measured, because listing it would slow the run down.
const FILES_MAX: usize = 5_000;

pub(crate) struct VitalsMonitor {
    cluster: Arc<Cluster>,
    network: Arc<Network>,
    observer: Arc<Observer>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// For each node, its boot and the meter of that boot's process.
    meters: BTreeMap<u32, (u64, UsageMeter)>,
    /// In time order.
    series: Vec<Vitals>,
}

impl VitalsMonitor {
    /// Samples the nodes until the result is dropped.
    pub(crate) fn start(
        cluster: &Arc<Cluster>,
        network: &Arc<Network>,
        observer: &Arc<Observer>,
    ) -> anyhow::Result<Arc<Self>> {
        let (cluster, network, observer) = (cluster.clone(), network.clone(), observer.clone());
        let monitor = Arc::new(Self { cluster, network, observer, state: Mutex::default() });
        let weak = Arc::downgrade(&monitor);
        let sample = move || {
            loop {
                thread::sleep(SAMPLE_EVERY);
                let Some(monitor) = weak.upgrade() else { return };
                monitor.sample();
            }
        };
        thread::Builder::new().name("vitals".into()).spawn(sample).context("start a thread")?;
        Ok(monitor)
    }

    /// Samples all running nodes now, and returns the time of those samples.
    pub(crate) fn sample(&self) -> u64 {
        let state = &mut *self.state();
        // The lock keeps the series in order, and the maximum gives each round its own time.
        let time_ns = monotonic_ns().max(state.series.last().map_or(0, |it| it.time_ns + 1));
        let (view, sent) = (self.observer.view(), self.network.sent());
        for node in self.cluster.numbers() {
            let boot = self.cluster.boots(node);
            let Some(process) = self.cluster.child(node).filter(|it| it.is_alive()) else {
                continue;
            };
            if state.meters.get(&node).is_none_or(|it| it.0 != boot) {
                state.meters.extend(process.local().map(|it| (node, (boot, UsageMeter::new(it)))));
            }
            let usage = state.meters.get_mut(&node).and_then(|it| it.1.read());
            let status = view.fresh(time_ns).find(|it| it.0 == node).map(|it| it.1);
            // The indexes of different Raft groups cannot be compared.
            let status = status.filter(|it| it.groups.is_empty());
            let is_local = process.local().is_some();
            let sample = Vitals {
                node,
                time_ns,
                boot,
                descriptors: usage.map(|it| it.descriptors),
                clients: self.network.client_connections(node),
                threads: usage.map(|it| it.threads),
                memory_bytes: usage.map(|it| it.memory_bytes),
                data_bytes: is_local.then(|| data_bytes(&self.cluster.data_dir(node))).flatten(),
                written_bytes: usage.and_then(|it| it.written_bytes),
                syncs: self.cluster.intercepts_syncs.then(|| self.cluster.file_calls.syncs(node)),
                sent_bytes: (is_local && self.cluster.counts_traffic)
                    .then(|| sent.iter().filter(|it| it.0.0 == node).map(|it| it.1).sum()),
                log_lines: self.cluster.log_lines(node),
                commit: status.map(|it| it.commit.max(it.applied)).filter(|it| *it > 0),
                snapshot_index: status.map(|it| it.snapshot_index).filter(|it| *it > 0),
            };
            // The sample may mix two processes if the node has just been restarted.
            if boot == self.cluster.boots(node) {
                self.cluster.recorder().vitals(&sample);
                state.series.push(sample);
            }
        }
        if state.series.len() > KEPT_MAX {
            state.series.drain(..KEPT_MAX / 10);
        }
        time_ns
    }

    /// Applies a rule to the latest samples.
    pub(crate) fn with_series<T>(&self, rule: impl FnOnce(&[Vitals]) -> T) -> T {
        rule(&self.state().series)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The length of all files below a folder. Links are not followed, and a file that is deleted meanwhile counts as empty.
fn data_bytes(folder: &Path) -> Option<u64> {
    let (mut folders, mut files, mut bytes) = (vec![folder.to_owned()], 0, 0);
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            files += 1;
            match entry.metadata() {
                _ if files > FILES_MAX => return None,
                Ok(it) if it.is_dir() => folders.push(entry.path()),
                Ok(it) => bytes += it.len(),
                Err(_) => {}
            }
        }
    }
    Some(bytes)
}
