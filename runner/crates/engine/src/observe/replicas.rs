//! Compares the nodes' states at the end of a run by reading every key from each node's own state.
//! This replaces a state hash, which many servers do not have.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use whitewater_checker::internal::secrets::head;
use whitewater_checker::recording::fact::Fact;
use whitewater_schedule::cluster::node_name;
use whitewater_target::{NodeStatus, Probe};
use whitewater_workload::history::HistoryWriter;

/// Only the newest keys are compared, so that a long run does not end with a long wait.
const KEYS_MAX: usize = 2_000;
/// The most differing keys that are named in the report.
const KEYS_SHOWN_MAX: usize = 3;
/// The most characters of a value that are quoted.
const VALUE_CHARS_MAX: usize = 80;
const READ_WITHIN: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// A key's value on each node. `None` means that it is absent there.
type Copies = BTreeMap<u32, Option<Vec<u8>>>;

/// The keys on the nodes that answered every read.
#[derive(Debug, Default)]
pub(crate) struct Replicas {
    nodes: Vec<u32>,
    keys: BTreeMap<String, Copies>,
    /// The number of older keys that were not read.
    skipped: usize,
    /// Whether any read has succeeded.
    has_read: bool,
    /// The last read that failed.
    failure: Option<String>,
}

impl Replicas {
    /// Reads the keys from all nodes. Keys that differ are read again until `within` has passed,
    /// because a follower may lag.
    pub(crate) async fn read(
        reader: &dyn Probe,
        nodes: &[u32],
        keys: &[String],
        within: Duration,
    ) -> Self {
        let skipped = keys.len().saturating_sub(KEYS_MAX);
        let keys = keys[skipped..].iter().map(|key| (key.clone(), Copies::new())).collect();
        let mut replicas = Self { nodes: nodes.to_vec(), keys, skipped, ..Self::default() };
        let mut end = None;
        loop {
            let failed = replicas.read_open_keys(reader).await;
            let is_late = Instant::now() >= *end.get_or_insert(Instant::now() + within);
            if is_late || failed.is_empty() && replicas.keys.values().all(are_equal) {
                replicas.nodes.retain(|node| !failed.contains(node));
                replicas
                    .keys
                    .values_mut()
                    .for_each(|it| it.retain(|node, _| !failed.contains(node)));
                return replicas;
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Reads the keys that are not known to be equal everywhere. Returns the nodes on which a read
    /// failed.
    async fn read_open_keys(&mut self, reader: &dyn Probe) -> Vec<u32> {
        let mut failed = Vec::new();
        let is_open = |copies: &Copies| copies.len() < self.nodes.len() || !are_equal(copies);
        for (key, copies) in self.keys.iter_mut().filter(|(_, copies)| is_open(copies)) {
            for node in &self.nodes {
                if failed.contains(node) {
                    continue;
                }
                match reader.read_local(*node, key, READ_WITHIN).await {
                    Ok(value) => {
                        copies.insert(*node, value);
                        self.has_read = true;
                    }
                    Err(error) => {
                        failed.push(*node);
                        self.failure = Some(format!("{key} on n{node}: {error}"));
                    }
                }
            }
        }
        failed
    }

    /// Records the first keys that differ.
    pub(crate) fn record_differences(&self, history: &mut impl HistoryWriter) {
        let differing = self.keys.iter().filter(|(_, copies)| !are_equal(copies));
        let count = differing.clone().count();
        for (key, copies) in differing.take(KEYS_SHOWN_MAX) {
            let shown = |bytes: &Vec<u8>| head(&String::from_utf8_lossy(bytes), VALUE_CHARS_MAX);
            let values =
                copies.iter().map(|(node, it)| (node_name(*node), json!(it.as_ref().map(shown))));
            history.nemesis(
                "replicas-differ",
                json!({ "key": key, "count": count, "values": values.collect::<Value>() }),
            );
        }
    }

    /// Gives each node's final status a hash of its keys, and records the first keys that differ.
    pub(crate) fn record(
        &self,
        statuses: &mut BTreeMap<u32, NodeStatus>,
        history: &mut impl HistoryWriter,
    ) {
        // The request works, so the data itself may be why it failed. If only some nodes are left out, the check says so.
        if let Some(failure) =
            self.failure.as_ref().filter(|_| self.nodes.is_empty() && self.has_read)
        {
            let reason = format!(
                "the final states were not compared, because a local read failed on every node ({failure})"
            );
            history.fact(&Fact::Incomplete { reason });
            return;
        }
        // A target may keep the lists of transactions where a single-key read does not look.
        if self.keys.values().flat_map(Copies::values).all(Option::is_none) {
            let text = "the local reads found no key, so the nodes' states were not compared";
            history.fact(&Fact::Note { text: text.into() });
            return;
        }
        if self.skipped > 0 {
            let all = self.skipped + KEYS_MAX;
            let text =
                format!("the nodes' states were compared on the newest {KEYS_MAX} of {all} keys");
            history.fact(&Fact::Note { text });
        }
        let is_equal = self.keys.values().all(are_equal);
        self.record_differences(history);
        // If other nodes have an applied index, 0 means that a node has applied nothing.
        let has_applied = statuses.values().any(|it| it.applied > 0);
        let index = |status: &NodeStatus| if has_applied { status.applied } else { status.commit };
        let highest = statuses.values().map(index).max().unwrap_or(0);
        for (node, status) in statuses.iter_mut().filter(|(node, _)| self.nodes.contains(node)) {
            let mut hasher = DefaultHasher::new();
            self.keys.iter().for_each(|(key, copies)| (key, copies.get(node)).hash(&mut hasher));
            status.state_hash = Some(format!("{:016x}", hasher.finish()));
            // Background writes move the index without changing any key. If keys differ, a lower
            // index means that the node is only behind.
            status.applied = if is_equal { highest } else { index(status) };
        }
    }
}

fn are_equal(copies: &Copies) -> bool {
    copies.values().zip(copies.values().skip(1)).all(|(one, other)| one == other)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use whitewater_history::event::Event;
    use whitewater_target::BoxFuture;

    use super::*;

    /// Node 2 has an old value of `k2` for this many reads, and node 4 never responds.
    struct Lagging(AtomicU32);

    impl Probe for Lagging {
        fn status(&self, _: u32, _: Duration) -> BoxFuture<'_, Result<NodeStatus, String>> {
            unreachable!("no status is polled")
        }

        fn read_local(
            &self,
            node: u32,
            key: &str,
            _: Duration,
        ) -> BoxFuture<'_, Result<Option<Vec<u8>>, String>> {
            let lags =
                || self.0.try_update(Ordering::SeqCst, Ordering::SeqCst, |it| it.checked_sub(1));
            Box::pin(std::future::ready(match (node, key) {
                (4, _) | (_, "unreadable") => Err("no response".into()),
                (2, "k2") if lags().is_ok() => Ok(None),
                _ => Ok(Some(b"7".to_vec())),
            }))
        }
    }

    async fn compared(
        stale_reads: u32,
        nodes: &[u32],
        within: Duration,
    ) -> (Vec<Option<String>>, Vec<Event>) {
        let keys = ["k1".to_owned(), "k2".to_owned()];
        let replicas = Replicas::read(&Lagging(stale_reads.into()), nodes, &keys, within).await;
        let mut statuses = nodes.iter().map(|node| (*node, NodeStatus::default())).collect();
        let mut history = Vec::new();
        replicas.record(&mut statuses, &mut history);
        (statuses.into_values().map(|it| it.state_hash).collect(), history)
    }

    #[tokio::test]
    async fn a_node_that_catches_up_ends_with_the_same_hash() {
        let (hashes, history) = compared(1, &[1, 2, 3], Duration::from_secs(600)).await;
        assert!(hashes.iter().all(|hash| hash.is_some() && *hash == hashes[0]), "{hashes:?}");
        assert!(history.is_empty());
    }

    #[tokio::test]
    async fn the_commit_index_replaces_the_applied_index_only_if_no_node_has_one() {
        for (applied, expected) in [(0, [9, 9]), (8, [8, 0])] {
            let status = |applied| NodeStatus { commit: 9, applied, ..NodeStatus::default() };
            let mut statuses = BTreeMap::from([(1, status(applied)), (2, status(0))]);
            let (reader, keys) = (Lagging(u32::MAX.into()), ["k2".to_owned()]);
            Replicas::read(&reader, &[1, 2], &keys, Duration::ZERO)
                .await
                .record(&mut statuses, &mut Vec::new());
            assert_eq!([statuses[&1].applied, statuses[&2].applied], expected);
        }
    }

    #[tokio::test]
    async fn keys_that_were_not_compared_are_reported() {
        let recorded = async |keys: &[String]| {
            let reader = Lagging(u32::MAX.into());
            let mut statuses = BTreeMap::from([(2, NodeStatus::default())]);
            let mut history = Vec::new();
            let replicas = Replicas::read(&reader, &[2], keys, Duration::ZERO).await;
            replicas.record(&mut statuses, &mut history);
            (statuses[&2].state_hash.is_some(), format!("{history:?}"))
        };
        let (has_hash, notes) = recorded(&["k2".to_owned()]).await;
        assert!(!has_hash && notes.contains("found no key"), "{notes}");
        let (has_hash, notes) = recorded(&["k1".to_owned(), "unreadable".to_owned()]).await;
        assert!(
            !has_hash && notes.contains("incomplete") && notes.contains("unreadable on n2"),
            "{notes}"
        );
        let many: Vec<String> = (0..=KEYS_MAX).map(|key| key.to_string()).collect();
        let (has_hash, notes) = recorded(&many).await;
        assert!(has_hash && notes.contains("newest 2000 of 2001 keys"), "{notes}");
    }

    #[tokio::test]
    async fn a_lasting_difference_is_named_and_a_silent_node_gets_no_hash() {
        let (hashes, history) = compared(u32::MAX, &[1, 2, 3, 4], Duration::ZERO).await;
        assert!(hashes[0] == hashes[2] && hashes[0] != hashes[1] && hashes[3].is_none());
        let values = json!({ "n1": "7", "n2": null, "n3": "7" });
        assert_eq!(history[0].value, json!({ "key": "k2", "count": 1, "values": values }));
    }
}
