//! The reproducers of a campaign: the committed ones, and those of earlier failures.
//!
//! Each is one entry of the campaign's record, however many seeds it takes.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use whitewater_checker::store::run_folder::night::{Campaign, ShardRecord};
use whitewater_engine::reproducer::{Reproducer, is_stored_flag};
use whitewater_target::BUNDLED;

use super::real_time;
use crate::campaign::configuration::Scenario;
use crate::campaign::reproducer::build::{Build, flags_of, is_passed_on, parse_flags};
use crate::campaign::reproducer::file::{self, COMMITTED, SHRUNK_REPRODUCER};
use crate::console::exit::usage;
use crate::console::flags::ExplicitFlags;
use crate::console::progress::print_error;

/// The extension of a failed run's reproducer in a campaign's folder.
pub(super) const REPRODUCER: &str = "reproducer";

#[derive(Clone, Debug)]
pub(crate) struct Committed {
    /// It is named after the file, and has the server of the first scenario with the reproducer's target.
    pub(super) scenario: Scenario,
    pub(super) reproducer: Reproducer,
}

/// The reproducers beside a configuration file. All are validated now.
pub(super) fn committed(
    configuration: &Path,
    scenarios: &[Scenario],
) -> anyhow::Result<Vec<Committed>> {
    let folder = configuration.with_file_name(COMMITTED);
    let entries = folder.exists().then(|| {
        fs::read_dir(&folder)?.map(|it| Ok(it?.path())).collect::<std::io::Result<Vec<_>>>()
    });
    let mut paths = entries
        .transpose()
        .with_context(|| format!("read {}", folder.display()))?
        .unwrap_or_default();
    paths.sort();
    let resolved = |target: &str| Path::new(target).canonicalize().unwrap_or(target.into());
    let mut all = Vec::new();
    for path in paths {
        let name = format!("{COMMITTED}/{}", path.file_name().unwrap_or_default().display());
        if !name.ends_with(".toml") {
            print_error(&format!(
                "warning: {name} is not run, because only .toml files are reproducers"
            ));
            continue;
        }
        let reproducer = file::read(&path)?;
        let is_like = |it: &&Scenario| {
            it.expect().is_none()
                && resolved(it.text("target").unwrap_or(BUNDLED)) == resolved(&reproducer.target)
        };
        let scenario = Scenario {
            name: name.clone(),
            ..scenarios.iter().find(is_like).cloned().unwrap_or_default()
        };
        let built = Build::built(flags(&scenario, &reproducer)?)
            .and_then(|it| it.request(&reproducer, 0, &folder, None));
        built.map_err(|why| usage(format!("{name}: {why:#}")))?;
        all.push(Committed { scenario, reproducer });
    }
    Ok(all)
}

/// The scenario chooses the build. The reproducer keeps the settings with which its rate was measured.
pub(super) fn flags(scenario: &Scenario, reproducer: &Reproducer) -> anyhow::Result<ExplicitFlags> {
    let is_measured = |key: &str| {
        key == "deterministic" || is_stored_flag(&format!("--{}", key.replace('_', "-")))
    };
    let mut flags = flags_of(reproducer)?;
    if real_time::obstacle(reproducer).is_some() {
        flags.set("deterministic", false);
    }
    Ok(flags.overridden(&parse_flags(&scenario.run_args(true))?, |key| {
        is_passed_on(key) && !is_measured(key)
    }))
}

/// A file about a failed run in a campaign's folder. Campaigns on other machines receive that, but not the run folders.
pub(super) fn shared(runs_dir: &Path, campaign: &str, run: &str, extension: &str) -> PathBuf {
    ShardRecord::plan_path(runs_dir, campaign, run).with_extension(extension)
}

pub(super) fn find_shared(runs_dir: &Path, run: &str, extension: &str) -> Option<PathBuf> {
    let campaigns = Campaign::names(runs_dir).into_iter().rev();
    campaigns.map(|it| shared(runs_dir, &it, run, extension)).find(|it| it.is_file())
}

pub(super) fn stored_reproducer(runs_dir: &Path, run: &str) -> Option<PathBuf> {
    let own = Some(runs_dir.join(run).join(SHRUNK_REPRODUCER)).filter(|it| it.is_file());
    own.or_else(|| find_shared(runs_dir, run, REPRODUCER))
}
