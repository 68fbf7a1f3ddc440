//! Stored runs. A verdict depends only on the run folder, so the test of a rule needs no cluster.
//!
//! `WHITEWATER_TEST_RECORD=FOLDER` executes the runs instead, and stores them there. `.ci/record` does that.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::harness::{Bench, Outcome, finish, one_core, shell};

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/recordings");
const BYTES_MAX: u64 = 10_000_000;
/// What the checker and the reports write must come from today's code. The rest is only for replays.
const LEFT_OUT: &str = "advice.json checked.json failures.json figures.json junit.xml report.html summary.md witness \
                        data execution.json turns.txt logs/whitewater.log";

/// Executes `line` in the bench's folder, which first gets these files. A bench for recordings checks a stored run instead.
pub(crate) fn run(bench: &Bench, files: &[(&str, &str)], line: &str) -> Outcome {
    let live = || {
        let _slots = one_core();
        files.iter().for_each(|(name, text)| fs::write(bench.path(name), text).unwrap());
        finish(bench.command(line).current_dir(bench.path("")).spawn().unwrap(), line)
    };
    if !bench.uses_recordings {
        return live();
    }
    // A recording of other inputs is never found.
    let mut inputs = flate2::Crc::new();
    files.iter().map(|it| it.1).chain([line]).for_each(|it| inputs.update(it.as_bytes()));
    let test = std::thread::current().name().unwrap().replace("::", ".");
    let name = format!("{test}.{:08x}.tgz", inputs.sum());
    let Some(folder) = std::env::var_os("WHITEWATER_TEST_RECORD").map(PathBuf::from) else {
        return check(bench, &Path::new(FOLDER).join(name));
    };
    let original = (live().exit, findings(bench));
    store(bench, &folder.join(&name));
    let outcome = check(bench, &folder.join(name));
    assert_eq!((outcome.exit, findings(bench)), original, "the recording lacks something");
    outcome
}

/// The check and the anomaly of each finding of the latest run.
pub(crate) fn findings(bench: &Bench) -> Vec<String> {
    let (record, mut found) = (bench.record(), Vec::new());
    for check in record["analysis"]["checks"].as_array().unwrap() {
        let signature =
            |it: &Value| format!("{}/{}", check["name"], it["anomaly"]).replace('"', "");
        found.extend(check["findings"].as_array().unwrap().iter().map(signature));
    }
    found
}

fn store(bench: &Bench, archive: &Path) {
    // An export has no paths or names of this machine.
    bench.call(&format!("export latest {}", bench.path("export.tgz").display())).expect(0);
    shell(bench, "mkdir export; tar -xzf export.tgz -C export --strip-components=1");
    let path = bench.path("export/run.json");
    let mut record: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    (record["analysis"]["checks"], record["signature"]) = (json!([]), Value::Null);
    record["environment"]["server_files"] = json!({});
    fs::write(path, record.to_string()).unwrap();
    let pack = format!("tar --owner=0 --group=0 --numeric-owner -czf '{}' .", archive.display());
    shell(bench, &format!("(cd export; rm -rf {LEFT_OUT}; {pack}); rm -r export export.tgz"));
}

/// Makes a stored run the latest one, with today's verdict and reports.
fn check(bench: &Bench, archive: &Path) -> Outcome {
    let shown = archive.display();
    assert!(
        archive.exists(),
        "{shown} is missing, so the test or its server is new; run .ci/record"
    );
    shell(
        bench,
        &format!(
            "rm -rf runs; mkdir -p runs/stored; cd runs; ln -s stored latest; tar -xzf '{shown}' -C stored"
        ),
    );
    bench.call("check latest --write")
}

#[test]
fn the_recordings_are_small() {
    let sizes = fs::read_dir(FOLDER).unwrap().map(|it| it.unwrap().metadata().unwrap().len());
    let bytes: u64 = sizes.sum();
    assert!((1..=BYTES_MAX).contains(&bytes), "{bytes} bytes");
}
