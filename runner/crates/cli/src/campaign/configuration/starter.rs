//! Fits the campaign that `whitewater init` writes to the user's target.

use std::fs;
use std::path::Path;

use serde_json::json;
use whitewater_engine::machine::tracer;
use whitewater_processes::OWN_PROGRAM;
use whitewater_schedule::workload::catalogue::{self, COORDINATION, TXN};
use whitewater_target::BUNDLED;

use super::TEMPLATE;
use crate::console::run_options::{unbuilt_target, validate};

/// The scenario after which the others are added.
const FIRST: &str = "[scenarios.default]\n";

/// The names of the target files in a folder. One that has a mistake or needs a variable is among them.
pub(crate) fn target_files(folder: &Path) -> Vec<String> {
    let is_target = |name: &String| {
        let table = fs::read_to_string(folder.join(name))
            .ok()
            .and_then(|it| it.parse::<toml::Table>().ok());
        table.is_some_and(|it| it.contains_key("command"))
    };
    let names = fs::read_dir(folder)
        .into_iter()
        .flatten()
        .filter_map(|it| it.ok()?.file_name().into_string().ok());
    let mut names = Vec::from_iter(names.filter(|it| it.ends_with(".toml")).filter(is_target));
    names.sort();
    names
}

/// The campaign for a target file in `folder`, or for the bundled server.
pub(crate) fn campaign(folder: &Path, file: Option<&str>) -> String {
    let path = file.map_or(BUNDLED.into(), |it| folder.join(it).display().to_string());
    let target = unbuilt_target(&path).ok();
    let mut scenarios = FIRST.to_owned();
    let is_local = target.as_ref().is_none_or(|it| it.capabilities().hosts.is_none());
    if is_local && tempfile::tempdir().is_ok_and(|it| tracer::self_test(it.path()).is_ok()) {
        scenarios += "\n# The same on a virtual clock, with one run on each core. `whitewater doctor` says whether a machine can do that.\n\
                      [scenarios.deterministic]\ndeterministic = true\n";
    }
    // The default workload leaves these out. The bundled server is only a placeholder, which may be replaced by any.
    let usual =
        target.filter(|_| file.is_some()).map(|it| catalogue::default_for(&it.profile().offers));
    for workload in
        [TXN].into_iter().chain(COORDINATION).filter(|it| usual.is_some_and(|usual| usual != *it))
    {
        if validate(&[
            format!("--target={path}"),
            format!("--server={OWN_PROGRAM}"),
            format!("--workload={workload}"),
        ])
        .is_ok()
        {
            scenarios += &format!("\n[scenarios.{workload}]\nworkload = \"{workload}\"\n");
        }
    }
    TEMPLATE.replace(FIRST, &scenarios).replacen(
        &json!(BUNDLED).to_string(),
        &json!(file.unwrap_or(BUNDLED)).to_string(),
        1,
    )
}
