//! What every question about one failure needs: its builds, its reproducer, and the time that is left.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use whitewater_checker::internal::{is_covered, shrink_folder};
use whitewater_checker::store::run_folder::Part;
use whitewater_engine::reproducer::rule::HITS;
use whitewater_engine::reproducer::{Measured, Reproducer};
use whitewater_engine::run::relative_to_cwd;
use whitewater_processes::Spawner;
use whitewater_target::BUNDLED;

use crate::campaign::child_run::FollowUp;
use crate::campaign::compare::arguments::CompareArguments;
use crate::campaign::compare::side::{BuildCache, BuildSource, ResolvedSide};
use crate::campaign::executor::{End, Executor, Origin};
use crate::campaign::replay::OriginalRun;
use crate::campaign::reproducer::build::{Build, flags_of, is_passed_on, parse_flags};
use crate::campaign::reproducer::file::{self, SHRUNK_REPRODUCER};
use crate::campaign::reproducer::seeds::{Context, Seeds};
use crate::campaign::shrink;
use crate::console::exit::{Exit, usage};
use crate::console::flags::ExplicitFlags;
use crate::console::progress::Verbosity;
use crate::console::run_options::{absolute_path, unbuilt_target};
use crate::console::signals::exiting_on_signal;

/// The folder of the answers and their runs, within the runs folder. There they do not become `last-failed`.
const FOLDER: &str = "fixes";
/// The distance between the first seeds of two series.
const SEEDS_APART: u64 = 1_000_000;

pub(super) struct Inquiry<'a> {
    pub(super) arguments: &'a CompareArguments,
    pub(super) signature: String,
    /// `None` if the user has named a reproducer.
    pub(super) run: Option<OriginalRun>,
    /// Where the reproducer is, or will be.
    pub(super) file: PathBuf,
    /// `None` until it has been made.
    pub(super) reproducer: Option<Reproducer>,
    /// Whether this command has measured its rate.
    pub(super) is_measured: bool,
    /// The flags of the failure, and over them the user's.
    pub(super) flags: ExplicitFlags,
    pub(super) cache: BuildCache,
    pub(super) executor: Executor,
    pub(super) origin: Origin,
    /// Why the latest series ended.
    pub(super) end: End,
    begun: Instant,
    /// The time of builds, which does not count.
    building: Duration,
}

impl<'a> Inquiry<'a> {
    pub(super) fn open(arguments: &'a CompareArguments, name: &str) -> anyhow::Result<Self> {
        let wanted = arguments.signature.as_deref();
        let (run, signature, file, reproducer, mut flags);
        if Path::new(name).is_file() || name.ends_with(".toml") {
            let own = file::read(Path::new(name))?;
            if wanted.is_some_and(|it| !is_covered(it, &own.signature)) {
                return Err(usage(format!(
                    "{name} reproduces {}; remove --signature",
                    own.signature
                )));
            }
            (run, signature, file, flags) =
                (None, own.signature.clone(), name.into(), flags_of(&own)?);
            reproducer = Some(own);
        } else {
            let own = OriginalRun::find(&arguments.store.open(), name)?;
            if own.record.settings.is_simulated() {
                return Err(usage(format!(
                    "{} was simulated, so it has no build to compare; run `sim` with many seeds",
                    own.folder.id
                )));
            }
            (signature, flags) =
                (shrink::full_signature(&own, wanted)?, parse_flags(&own.setup())?);
            file = shrink_folder(&own.folder.path, &own.record.analysis, &signature)
                .join(SHRUNK_REPRODUCER);
            let stored = file.exists().then(|| file::read(&file)).transpose()?;
            (run, reproducer) =
                (Some(own), stored.filter(|it| it.deterministic || !arguments.deterministic));
            reproducer.iter().for_each(|it| flags.set("deterministic", it.deterministic));
        }
        let mut flags = flags.overridden(&arguments.given, is_passed_on);
        let runs_dir = absolute_path(&arguments.store.runs_dir);
        let spawner = Spawner::new().context("start a thread")?;
        let cache = BuildCache::new(flags.get("target").unwrap_or(BUNDLED), &runs_dir, spawner)
            .in_checkout();
        unbuilt_target(&cache.target)?;
        flags.set("target", &cache.target);
        let (executor, origin) = arguments.executor()?;
        let (begun, building) = (Instant::now(), Duration::ZERO);
        Ok(Self {
            arguments,
            signature,
            run,
            file,
            reproducer,
            is_measured: false,
            flags,
            cache,
            executor,
            origin,
            end: End::Done,
            begun,
            building,
        })
    }

    pub(super) fn folder(&self) -> PathBuf {
        absolute_path(&self.arguments.store.runs_dir).join(FOLDER).join(&self.origin.name)
    }

    /// The context of the `number`th series, which has seeds of its own.
    pub(super) fn context(&self, side: &str, number: u64) -> Context {
        Context {
            runs_dir: self.folder().join(side),
            part: Some(Part::Compare { comparison: self.origin.name.clone(), side: side.into() }),
            first_seed: self.origin.seed.wrapping_add(number * SEEDS_APART),
            begun: self.begun,
            deadline: Some(self.begun + self.building + self.arguments.time_budget),
            quiet: self.arguments.quiet,
        }
    }

    pub(super) fn say(&self, text: &str) {
        self.context("", 0).say(text);
    }

    /// Stops the budget's clock during a build.
    pub(super) fn while_building<T>(
        &mut self,
        build: impl FnOnce(&Self) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let begun = Instant::now();
        let built = exiting_on_signal(|| build(self));
        self.building += begun.elapsed();
        built
    }

    /// The flags for a build that the user has named.
    pub(super) fn flags_for(&self, source: BuildSource) -> anyhow::Result<ExplicitFlags> {
        Ok(self.flags_with(&self.cache.side(source, self.arguments.quiet)?))
    }

    pub(super) fn flags_with(&self, side: &ResolvedSide) -> ExplicitFlags {
        let mut flags = self.flags.clone();
        flags.set("server", side.program.display());
        side.target_file.iter().for_each(|it| flags.set("target", it.display()));
        flags
    }

    /// Makes the reproducer on a build with the bug, unless there is one. The error says why there is none.
    pub(super) fn reproducer_on(&mut self, failing: &Build) -> Result<Reproducer, String> {
        let mut missing = None;
        if let Some(run) = self.run.as_ref().filter(|_| self.reproducer.is_none()) {
            self.say("shrinking the run, and making its reproducer");
            let left =
                (self.arguments.time_budget + self.building).saturating_sub(self.begun.elapsed());
            let verbosity =
                Verbosity { json: false, quiet: self.arguments.quiet || self.arguments.json };
            // The rest is for the builds that must pass.
            let made = shrink::for_comparison(
                &mut self.executor,
                &run.folder.path,
                &self.signature,
                failing.words(),
                left * 2 / 3,
                verbosity,
            );
            let made = FollowUp::from_result(made, "shrink");
            self.end = made.interrupted().map_or(End::Done, End::Signal);
            // One bug can break several checks, but only the user knows whether it is one bug.
            let others = made.others.iter().map(|(other, run)| {
                format!(
                    ". Its faults also cause {other}; if that is the same bug, use `--failure {}`",
                    relative_to_cwd(run).display()
                )
            });
            missing = made.missing.map(|why| why + &String::from_iter(others));
            self.reproducer = file::read(&self.file)
                .ok()
                .filter(|_| missing.is_none() && made.exit == Exit::Pass);
            self.is_measured =
                self.reproducer.as_ref().is_some_and(|it| it.measured.failed >= HITS);
        }
        self.reproducer.clone().ok_or(missing.unwrap_or("it was interrupted".into()))
    }

    /// The rate of a build that should have the bug. The error says why it does not fail often enough.
    pub(super) fn measure(
        &mut self,
        side: &str,
        failing: &Build,
        reproducer: &Reproducer,
    ) -> anyhow::Result<(Measured, Result<(), String>)> {
        if self.is_measured {
            return Ok((reproducer.measured.clone(), Ok(())));
        }
        let flag = side.to_lowercase();
        let mut seeds = Seeds::new(side, failing, reproducer, self.context(&flag, 0));
        let measured @ Measured { failed, runs, .. } = seeds.measure(&mut self.executor)?;
        (self.end, self.is_measured) = (seeds.end, true);
        let others = String::from_iter(
            seeds.tally.others.iter().map(|(it, count)| format!(" ({count} had {it})")),
        );
        let count = format!(
            "{side} failed in this way in {failed} of {runs} runs{others}, but the answer needs {HITS} failures"
        );
        let result = match &self.end {
            _ if failed >= HITS => Ok(()),
            End::Done => Err(format!("{count}. Pass a build that has the bug as --{flag}")),
            End::Errors(why) => Err(format!("cannot run {side}: {why}")),
            End::Budget => Err(format!("the time ran out: {count}")),
            End::Signal(_) => Err(format!("it was interrupted while {side} was being measured")),
        };
        Ok((measured, result))
    }
}
