//! One build of a server, ready to run reproducers.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use whitewater_checker::store::run_folder::Part;
use whitewater_engine::reproducer::{Conditions, Reproducer};
use whitewater_schedule::plan::for_target::PlanOptions;
use whitewater_target::internal::built_program;
use whitewater_target::{BUNDLED, ServerBuild, Target};

use crate::campaign::child_run::RunRequest;
use crate::console::exit::usage;
use crate::console::flags::{self, ExplicitFlags, SERVER_FLAGS};
use crate::console::run_options::{absolute_path, check_executable, load_target, unbuilt_target};

/// Whether a flag of `run` can accompany a reproducer.
pub(crate) fn is_passed_on(key: &str) -> bool {
    SERVER_FLAGS.contains(&key)
        || ["known", "address_block", "port", "check_budget", "keep_data"].contains(&key)
}

pub(crate) fn parse_flags(words: &[String]) -> anyhow::Result<ExplicitFlags> {
    let first_line =
        |it: clap::Error| it.to_string().lines().next().unwrap_or_default().replace("error: ", "");
    Ok(flags::arguments(words).map_err(|it| usage(first_line(it)))?.given)
}

/// The flags that a reproducer states.
pub(crate) fn flags_of(reproducer: &Reproducer) -> anyhow::Result<ExplicitFlags> {
    let mut flags = parse_flags(&reproducer.flags)?;
    flags.set("target", &reproducer.target);
    flags.set("deterministic", reproducer.deterministic);
    Ok(flags)
}

pub(crate) struct Build {
    pub(crate) flags: ExplicitFlags,
    pub(super) target: Arc<dyn Target>,
    usual: PlanOptions,
}

impl Build {
    /// Runs the target's `[build]`, unless the flags name a server.
    pub(crate) fn built(flags: ExplicitFlags) -> anyhow::Result<Self> {
        if flags.get("server").is_none() {
            load_target(flags.get("target").unwrap_or(BUNDLED), &ServerBuild::default())?;
        }
        Self::as_it_is(flags)
    }

    pub(crate) fn as_it_is(flags: ExplicitFlags) -> anyhow::Result<Self> {
        let mut flags = flags.with_paths(absolute_path);
        let arguments = flags::arguments(&flags.to_args(&flags::RUN, is_passed_on))?;
        // The runs must not build it while others are using it.
        if let Some(server) = arguments.server.clone().or_else(|| built_program(&arguments.target))
        {
            check_executable("--server", &server, &arguments.target)?;
            flags.set("server", server.display());
        }
        Ok(Self {
            flags,
            target: unbuilt_target(&arguments.target)?,
            usual: arguments.plan_options(),
        })
    }

    pub(crate) fn is_deterministic(&self) -> bool {
        self.flags.get("deterministic") == Some("true")
    }

    pub(crate) fn words(&self) -> Vec<String> {
        self.flags.to_split_args(&flags::RUN, is_passed_on)
    }

    /// The conditions under which this build would run a reproducer.
    pub(crate) fn conditions(&self, reproducer: &Reproducer) -> Conditions {
        let server = self.flags.get("server").map(Path::new);
        Conditions::now(reproducer, self.flags.get("target").unwrap_or(BUNDLED), server)
    }

    /// Why the reproducer's own rate cannot show that this build has a fix, if it cannot.
    pub(crate) fn changed_test(&self, reproducer: &Reproducer) -> Option<String> {
        let changed = reproducer.measured_with.first_change(&self.conditions(reproducer))?;
        Some(format!(
            "{changed} has changed since the reproducer's rate was measured, so it may pass without a fix"
        ))
    }

    pub(crate) fn request(
        &self,
        reproducer: &Reproducer,
        seed: u64,
        runs_dir: &Path,
        part: Option<Part>,
    ) -> anyhow::Result<RunRequest> {
        let plan = reproducer.plan(&self.usual, &*self.target, seed)?;
        // The rest of a crash's signature may differ in this build.
        let class = Vec::from_iter(reproducer.signature.split('/').take(2)).join("/");
        let words = self.words().into_iter().chain([format!("--fail-fast={class}")]);
        Ok(RunRequest {
            arguments: words.map(Into::into).collect(),
            time: Duration::from_millis(plan.time_ms),
            plan: Some(plan),
            part,
            runs_dir: runs_dir.into(),
            ..RunRequest::default()
        })
    }
}
