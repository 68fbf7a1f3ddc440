//! Writes the tests' synthetic runs and campaigns with their reports, to preview pages during
//! development.
//!
//! Usage: `cargo run -p whitewater-reports --example samples -- FOLDER [OPERATIONS]`

#[path = "../tests/reports/sample/mod.rs"]
#[expect(clippy::unwrap_used, reason = "shared with the tests, which fail by panicking")]
mod sample;

use std::path::PathBuf;

use whitewater_checker::store::run_folder::{REPORT, RUN_LINES};

#[derive(thiserror::Error)]
#[error("usage: samples FOLDER [OPERATIONS]")]
struct UsageError;

/// `main` prints its error with `Debug`.
impl std::fmt::Debug for UsageError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?}", self.to_string())
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let root = PathBuf::from(arguments.next().ok_or(UsageError)?);
    let operations = arguments.next().map_or(Ok(30_000), |text| text.parse())?;
    for (shape, name) in sample::SHAPES {
        let folder = root.join(name);
        std::fs::create_dir_all(&folder)?;
        sample::write_run(&folder, shape, operations);
        let began = std::time::Instant::now();
        whitewater_reports::write_all(&folder)?;
        eprintln!("{} in {:?}", folder.join(REPORT).display(), began.elapsed());
    }
    RUN_LINES.write(&root, &sample::nightly_runs(42 * 40))?;
    whitewater_reports::write_index(&root)?;
    Ok(())
}
