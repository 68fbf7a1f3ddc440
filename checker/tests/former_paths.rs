//! What the former paths do beyond naming an item.

#![expect(deprecated, reason = "these are the former paths")]

use whitewater_checker::history::in_store;

#[test]
fn a_run_folder_is_not_a_jepsen_store() {
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str| std::fs::write(folder.path().join(name), "").unwrap();
    write("history.edn");
    assert_eq!(in_store(folder.path()), Some(folder.path().join("history.edn")));
    write("plan.json");
    assert_eq!(in_store(folder.path()), None);
}
