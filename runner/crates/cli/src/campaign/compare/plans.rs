//! The plan of each pair of a comparison.

use std::path::{Path, PathBuf};

use whitewater_schedule::plan::{Elections, Plan};

use super::arguments::{CompareArguments, SETUP};
use super::focus::Focus;
use crate::console::exit::SetupError;
use crate::console::flags::{self, ExplicitFlags, PLAN_FLAGS};
use crate::console::run_options::target_and_plan;

/// The fault-free period at the start of a generated plan. The gaps between faults are too short
/// for measurements.
pub(super) const CALM_MS: u64 = 5_000;

pub(super) enum Plans {
    /// With the distance between the seeds of its pairs. One seed would give deterministic pairs the same runs.
    One(Box<Plan>, u64),
    /// One plan per pair, with consecutive seeds starting at `seed`. With `has_brief`, a plan may be short and lean.
    Generated { from: ExplicitFlags, seed: u64, server: PathBuf, has_brief: bool },
}

impl Plans {
    pub(super) fn new(
        arguments: &CompareArguments,
        seed: u64,
        server: &Path,
    ) -> anyhow::Result<Self> {
        let CompareArguments { given, plan, deterministic, .. } = arguments;
        if plan.is_some() {
            return Ok(Plans::One(
                Box::new(plan_of(given.clone(), server)?),
                (*deterministic).into(),
            ));
        }
        let has_brief =
            *deterministic && ["runs", "time", "program"].iter().all(|it| given.get(it).is_none());
        Ok(Plans::Generated {
            from: arguments.drawn_from(),
            seed,
            server: server.into(),
            has_brief,
        })
    }

    pub(super) fn for_pair(
        &self,
        pair: u32,
        swaps: u32,
        focus: Option<Focus>,
        is_brief: bool,
    ) -> anyhow::Result<Plan> {
        let rolled = |plan: Plan| if swaps > 0 { plan.rolling(swaps) } else { plan };
        match self {
            Plans::One(plan, step) => {
                let seed = plan.seed.wrapping_add(step * u64::from(pair - 1));
                Ok(rolled(Plan { seed, ..(**plan).clone() }))
            }
            Plans::Generated { from, seed, server, has_brief } => {
                let mut from = from.clone();
                from.set("seed", seed.wrapping_add(u64::from(pair) - 1));
                // This takes about a third of the CPU. A slow server, or the user's choice of faults, may not fit into it.
                let mut brief = from.clone();
                brief.set("time", "10s");
                brief.set("lean", true);
                if is_brief && *has_brief && plan_of(brief.clone(), server).is_ok() {
                    from = brief;
                }
                let Some(focus) = focus else {
                    let is_measured = from.get("deterministic").is_none();
                    let plan = rolled(plan_of(from, server)?);
                    return Ok(if is_measured { plan.with_quiet_start(CALM_MS) } else { plan });
                };
                from.set("nodes", focus.nodes);
                let choices: Vec<_> =
                    focus.choices.iter().map(|(name, value)| format!("{name}={value}")).collect();
                from.add("choice", choices.iter());
                Ok(focus.weave_into(plan_of(from, server)?))
            }
        }
    }
}

/// The plan that `run` would use for the same flags.
pub(super) fn plan_of(mut given: ExplicitFlags, server: &Path) -> anyhow::Result<Plan> {
    given.set("server", server.display());
    let is_forwarded = |key: &str| {
        SETUP.contains(&key)
            || PLAN_FLAGS.contains(&key)
            || ["plan", "server", "deterministic"].contains(&key)
    };
    let run = flags::arguments(&given.to_args(&flags::RUN, is_forwarded));
    let run = run.map_err(|error| SetupError::Usage(error.to_string()))?;
    let mut plan = target_and_plan(&run)?.1;
    // The examinations show what an idle cluster costs.
    plan.is_examined |= run.deterministic && run.plan.is_none() && plan.workload.has_clients();
    // An older build ignores the election settings, which would make it look faster.
    if let Some(drawn) =
        plan.server_settings.as_mut().filter(|_| run.plan.is_none() && !run.deterministic)
    {
        drawn.elections = Elections::default();
        let usual = whitewater_target::promises(&run.target, plan.nodes);
        plan.bounds = usual.map(|usual| plan.adjust_bounds(usual));
    }
    Ok(plan)
}
