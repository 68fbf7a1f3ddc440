//! Keeps `cargo test --workspace` quick, by limiting the number of clusters that it starts.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

const CLUSTERS_MAX: usize = 999;

static CLUSTERS: AtomicUsize = AtomicUsize::new(0);

/// Fails the test that exceeds the limit, which need not be the new one.
pub(crate) fn count_clusters(more: usize) {
    let is_quick_tier = !std::env::args().any(|it| it.ends_with("-ignored"))
        && std::env::var_os("WHITEWATER_TEST_RECORD").is_none();
    if more == 0 || !is_quick_tier || std::thread::panicking() {
        return;
    }
    let count = CLUSTERS.fetch_add(more, Ordering::Relaxed) + more;
    eprintln!("clusters of the quick tier so far: {count}");
    assert!(
        count <= CLUSTERS_MAX,
        "the quick tier starts more than {CLUSTERS_MAX} clusters; test at a lower level, or mark the new test \
         #[ignore = \"in .ci/run\"] (see CONTRIBUTING.md)"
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
