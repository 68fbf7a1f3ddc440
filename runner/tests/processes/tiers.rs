//! Keeps `cargo test --workspace` quick. Its tests may start only the clusters that `quick_clusters.txt` lists.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Mutex;
use std::thread::{self, JoinHandle};

const ALLOWED: &str = include_str!("../quick_clusters.txt");

/// By the name of the test, which is that of its thread.
static CLUSTERS: Mutex<BTreeMap<String, usize>> = Mutex::new(BTreeMap::new());

fn test_name() -> String {
    thread::current().name().expect("a test starts its threads with `tiers::spawn`").into()
}

/// Starts a thread whose clusters count for the calling test.
pub(crate) fn spawn(work: impl FnOnce() + Send + 'static) -> JoinHandle<()> {
    thread::Builder::new().name(test_name()).spawn(work).unwrap()
}

/// Fails the calling test if it now exceeds its limit.
pub(crate) fn count_clusters(more: usize) {
    // `--ignored` and `--include-ignored` select the other tiers.
    let is_quick_tier = !std::env::args().any(|it| it.ends_with("-ignored"))
        && std::env::var_os("WHITEWATER_TEST_RECORD").is_none();
    if more == 0 || !is_quick_tier || thread::panicking() {
        return;
    }
    let test = test_name();
    let count =
        *CLUSTERS.lock().unwrap().entry(test.clone()).and_modify(|it| *it += more).or_insert(more);
    let mut lines = ALLOWED.lines().filter_map(|it| it.split_once(' '));
    let limit = lines.find(|it| it.1 == test).map_or(0, |it| it.0.parse().unwrap());
    assert!(
        count <= limit,
        "this test has started {count} clusters, but runner/tests/quick_clusters.txt allows it {limit}; test at a lower \
         level, or move it to the tier of .ci/run (see CONTRIBUTING.md)"
    );
}

/// The number of runs of real processes below a folder, whatever has started them.
pub(crate) fn runs_in(folder: &Path) -> usize {
    let entries = folder.read_dir().into_iter().flatten().flatten();
    let folders =
        entries.filter(|it| it.file_type().is_ok_and(|it| it.is_dir()) && it.file_name() != "data");
    usize::from(folder.join("logs/whitewater.log").exists())
        + folders.map(|it| runs_in(&it.path())).sum::<usize>()
}
