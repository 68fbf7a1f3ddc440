//! `whitewater run`: turns the command line or a stored plan into an [`RunConfig`], and executes it.

use std::ffi::OsString;
use std::fs;
use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use whitewater_checker::ranking::KnownFinding;
use whitewater_checker::run_folder::{RunLine, RunRecord};
use whitewater_checker::target::TargetOutline;
use whitewater_checker::{LivenessBounds, Verdict};
use whitewater_target::{BUNDLED, EtcdReads, ServerBuild, Target, by_name};

use crate::campaign::child_run::{self, read_plan};
use crate::campaign::shrink;
use crate::console::exit::{Exit, SetupError, usage};
use crate::console::flags::{self, NO_FAULTS, PLAN_FLAGS, RunArguments, SERVER_FLAGS};
use crate::console::invocation::program;
use crate::console::progress::{Verbosity, print_error};
use crate::engine::error::reason;
use crate::engine::machine::tier::Tier;
use crate::engine::nemesis::{self, AdminSupport, Requirement, family};
use crate::engine::plan::timing::Timing;
use crate::engine::plan::{
    Plan, PlanSettings, ServerSettings, TargetFeatures, WorkloadPlan, snapshot_interval,
};
use crate::engine::run::{CURRENT_RUN, RunConfig, execute, relative_to_cwd};
use crate::engine::workload;
use crate::sim::search;

pub(crate) fn run(arguments: RunArguments) -> anyhow::Result<Exit> {
    let (shrinks_for, json) = (arguments.shrink, arguments.json);
    arguments.tier.acquire_privileges()?;
    let order = order(arguments)?;
    order.arguments.tier.leave_host_network()?;
    let runtime = tokio::runtime::Runtime::new().context("start the runtime")?;
    let result = runtime.block_on(execute(order));
    // Do not wait for tasks that hang. The servers are already stopped, and cannot outlive this
    // process.
    runtime.shutdown_background();
    let exit = result?;
    let Some((budget, folder)) = shrinks_for.zip(CURRENT_RUN.get()) else { return Ok(exit) };
    let has_failed =
        RunRecord::read(folder)?.is_some_and(|record| record.verdict == Verdict::Violation);
    if matches!(exit, Exit::Interrupted | Exit::Terminated) || !has_failed {
        return Ok(exit);
    }
    // Shrinking does not change the run's exit status.
    let shrunk = child_run::block_on(shrink::after_run(folder, budget, Verbosity::new(json)))?;
    Ok(shrunk.interrupted().unwrap_or(exit))
}

/// Validates the arguments of a run without starting it, for runs that will later execute
/// unattended.
pub(crate) fn validate(words: &[String]) -> anyhow::Result<()> {
    order(flags::arguments(words)?).map(drop)
}

fn order(arguments: RunArguments) -> anyhow::Result<RunConfig> {
    if let Some(server) = &arguments.server {
        check_executable("--server", server)?;
    }
    if let Some(server) = &arguments.other_server {
        check_executable("--other-server", server)?;
    }
    order_unchecked(arguments)
}

/// Like [`order`], but does not check the executables. A bad one is then reported when it fails to
/// start.
pub(crate) fn order_unchecked(arguments: RunArguments) -> anyhow::Result<RunConfig> {
    let (target, plan) = target_and_plan(&arguments)?;
    if arguments.etcd_reads.is_some() && arguments.target == BUNDLED {
        return Err(usage(
            "--etcd-reads needs a target that uses [client.etcd], such as --target etcd",
        ));
    }
    if arguments.journal && arguments.target != BUNDLED {
        return Err(usage(format!(
            "--journal needs --target {BUNDLED}: no other server writes journals"
        )));
    }
    let command = format!("{} {}", program(), command_line(&arguments, &plan));
    let setup = arguments.given.clone().with_paths(absolute_path);
    let setup = setup.to_split_args(&flags::RUN, |key| SERVER_FLAGS.contains(&key));
    let mut server_arguments: Vec<OsString> = arguments.server_arg.iter().map(Into::into).collect();
    check_fits(&plan, &*target, arguments.tier)?;
    let swaps = |name: &String| family(name).is_some_and(|it| it.needs == Requirement::OtherBuild);
    if let Some(name) = plan.families.iter().find(|name| swaps(name))
        && arguments.other_server.is_none()
    {
        return Err(usage(format!(
            "--faults {name} needs a second build to restart nodes with; add --other-server PATH"
        )));
    }
    let own = plan.server_settings.filter(|_| server_arguments.is_empty());
    if let Some(entries) = plan.snapshot_entries {
        server_arguments.extend(target.snapshot_arguments(entries).unwrap_or_default());
    }
    // Use absolute paths, because each node runs in its own folder.
    let build = ServerBuild {
        program: arguments.server.as_deref().map(absolute_path),
        other: arguments.other_server.as_deref().map(absolute_path),
        mutant: arguments.mutant.clone().filter(|_| !arguments.is_canary()),
        arguments: server_arguments,
        arguments_each: own.map(ServerSettings::arguments).unwrap_or_default(),
        environment: own.map(ServerSettings::environment).unwrap_or_default(),
        etcd_reads: arguments.etcd_reads.as_deref().and_then(EtcdReads::named),
    };
    let target = load_target(&arguments.target, &build)?;
    target.set_snapshot_entries(plan.snapshot_entries.unwrap_or(snapshot_interval(plan.seed)));
    Ok(RunConfig { arguments, plan, target, build, command, setup })
}

pub(crate) fn target_and_plan(arguments: &RunArguments) -> anyhow::Result<(Arc<dyn Target>, Plan)> {
    // An explicit executable overrides the target's build step.
    let program = arguments.server.as_deref().map(absolute_path);
    let build = ServerBuild { program, ..ServerBuild::default() };
    let target = load_target(&arguments.target, &build)?;
    let plan = match &arguments.plan {
        Some(path) => read_plan(path)?,
        None if arguments.search => search_plan(arguments, &*target)?,
        None => generate_plan(arguments, &*target, arguments.seed.unwrap_or_else(random_seed))?,
    };
    let plan = adapt_to_target(plan, arguments, &*target)?.with_objectives(&arguments.slo);
    let given = arguments.known.iter().map(|signature| (signature.clone(), String::new()));
    let known = target.known_findings().into_iter().chain(given);
    let plan =
        plan.with_known(known.map(|(signature, reason)| KnownFinding::new(signature, reason)));
    Ok((target, plan))
}

pub(crate) fn load_target(name: &str, build: &ServerBuild) -> Result<Arc<dyn Target>, SetupError> {
    by_name(name, build).map_err(SetupError::Usage)
}

/// Picks the candidate plan most likely to reach states that no run in the runs folder has covered.
fn search_plan(arguments: &RunArguments, target: &dyn Target) -> anyhow::Result<Plan> {
    let seed = arguments.seed.unwrap_or_else(random_seed);
    let seeds = search::candidates(seed);
    let plans = seeds.map(|seed| generate_plan(arguments, target, seed));
    let plans = plans.collect::<anyhow::Result<Vec<_>>>()?;
    let earlier = RunLine::read_all(&arguments.store.runs_dir, &mut Vec::new())?;
    let seen = earlier.into_iter().flat_map(|run| run.figures.situations).collect();
    let found = search::choose(plans, &seen);
    let (plan, forecast) = found.expect("there is a plan for each seed");
    if !arguments.quiet {
        print_error(&format!(
            "search: simulated {} plans and chose seed {}, which adds the most coverage: {} of \
             its {} cluster states are new",
            search::CANDIDATES,
            plan.seed,
            forecast.new,
            forecast.covered,
        ));
    }
    Ok(plan)
}

fn generate_plan(arguments: &RunArguments, target: &dyn Target, seed: u64) -> anyhow::Result<Plan> {
    let profile = target.profile();
    let mut families: Vec<String> =
        arguments.faults.iter().filter(|family| *family != NO_FAULTS).cloned().collect();
    let mut extras = Vec::new();
    if arguments.faults.is_empty() {
        extras = nemesis::families_by_default(target, arguments.tier);
        families =
            extras.extract_if(.., |name| family(name).is_some_and(|it| it.is_default)).collect();
    }
    families.sort_unstable();
    families.dedup();
    if families.len() < arguments.faults.len()
        && arguments.faults.iter().any(|name| name == NO_FAULTS)
        && !families.is_empty()
    {
        return Err(usage(format!(
            "--faults {NO_FAULTS} cannot be combined with other fault families"
        )));
    }
    let workload = WorkloadPlan {
        clients: arguments.clients,
        keys: arguments.keys,
        rate: arguments.rate,
        operation_deadline_ms: arguments.operation_deadline.as_millis() as u64,
        // Traces already show every entry on every node.
        reads_at_every_node: !profile.traces,
        scrutiny: workload::Probing {
            // A shim that does not respond in time has to be restarted.
            impatient: target.place_of("shim").is_none(),
            ..workload::Probing::from_seed(seed, arguments.clients)
        },
        ..WorkloadPlan::named(&arguments.workload.join(","))
    };
    // Randomize the server's settings only if the user specified neither faults nor server options.
    let is_open = arguments.faults.is_empty() && arguments.snapshot_entries.is_none();
    let is_ours = target.name() == BUNDLED && arguments.server_arg.is_empty();
    let server_settings = (is_open && is_ours).then(|| ServerSettings::from_seed(seed));
    let usual = Timing::for_target(target);
    let plan = Plan::new(PlanSettings {
        seed,
        nodes: arguments.nodes,
        time_ms: arguments.time.as_millis() as u64,
        workload: workload::adapt_to_target(workload, &profile.offers)
            .map_err(SetupError::Usage)?,
        families,
        extras,
        snapshot_entries: arguments.snapshot_entries,
        reports_leader: profile.tells.leads,
        timing: server_settings.map_or(usual, |own| own.adjust_timing(usual)),
        features: TargetFeatures {
            admin: AdminSupport::for_target(target),
            custom_faults: target.custom_faults().into_iter().map(|fault| fault.name).collect(),
            is_timing_estimated: !is_ours,
        },
    });
    let plan = Plan { server_settings, ..plan.map_err(SetupError::Usage)? };
    let bounds = bounds(target, arguments).map(|usual| plan.adjust_bounds(usual));
    Ok(plan.with_bounds(bounds))
}

/// The target's timing guarantees. Returns `None` if there are server arguments, which may change
/// them.
fn bounds(target: &dyn Target, arguments: &RunArguments) -> Option<LivenessBounds> {
    let promises = whitewater_target::promises(target.name(), arguments.nodes);
    promises.filter(|_| arguments.server_arg.is_empty())
}

/// Adapts a plan to a target's features and guarantees. The plan may have been written for another
/// target.
fn adapt_to_target(
    plan: Plan,
    arguments: &RunArguments,
    target: &dyn Target,
) -> Result<Plan, SetupError> {
    let (profile, name) = (target.profile(), target.name().to_owned());
    // A plan must not bring in a fault that the target never claimed to survive.
    let is_lacking = |name: &str| {
        nemesis::unsupported_reason(name, target, arguments.tier).is_some()
            || family(name).is_some_and(|it| it.omitted_reason(target).is_some())
    };
    let mut plan = restrict_workload(plan, target)?.without_extras(is_lacking);
    if name == BUNDLED {
        let is_for_other_target = plan.target.take().is_some();
        return Ok(match is_for_other_target || !arguments.server_arg.is_empty() {
            true => plan.with_bounds(bounds(target, arguments)),
            // The plan already has the bundled server's bounds.
            false => plan,
        });
    }
    plan.server_settings = None;
    plan.workload.reads_at_every_node |= !profile.traces;
    let without = &plan.workload.without;
    plan.requirements.operations_ok_min.retain(|kind, _| !without.contains(kind));
    // A plan that was completed for this target already has bounds from its measured speed.
    let own = plan.bounds.filter(|_| plan.target.as_ref().is_some_and(|it| it.name == name));
    let own = own.filter(|_| target.liveness_limit().is_none());
    let bounds = own.unwrap_or(Timing::for_target(target).liveness_bounds(target.liveness_limit()));
    Ok(plan.with_bounds(Some(bounds)).with_target(TargetOutline {
        name,
        promises: profile.promised,
        tells_leader: profile.tells.leads,
        tells_term: profile.tells.term || profile.tells.groups,
        logs_term: profile.tells.in_log,
    }))
}

pub(crate) fn restrict_workload(plan: Plan, target: &dyn Target) -> Result<Plan, SetupError> {
    let workload = workload::adapt_to_target(plan.workload.clone(), &target.profile().offers);
    Ok(Plan { workload: workload.map_err(SetupError::Usage)?, ..plan })
}

fn check_fits(plan: &Plan, target: &dyn Target, tier: Tier) -> Result<(), SetupError> {
    let name = target.name();
    let cannot = plan
        .families
        .iter()
        .find_map(|it| Some((it, nemesis::unsupported_reason(it, target, tier)?)));
    if let Some((family, why)) = cannot {
        return Err(SetupError::Usage(format!("--faults {family}: `{name}` {why}")));
    }
    let defined = target.custom_faults();
    let mut named = plan.faults.iter().filter_map(|fault| fault.name.as_ref());
    if let Some(unknown) = named.find(|it| defined.iter().all(|fault| fault.name != **it)) {
        return Err(SetupError::Usage(format!(
            "the plan has the fault `{unknown}`, which `{name}` does not define; add [faults.{unknown}] \
             to the target file, or remove the fault from the plan"
        )));
    }
    let is_settable = |entries| {
        target.snapshot_arguments(entries).is_some() || target.set_snapshot_entries(entries)
    };
    if plan.snapshot_entries.is_some_and(|entries| !is_settable(entries)) {
        let text = format!("--snapshot-entries: `{name}` has no such setting");
        return Err(SetupError::Usage(text));
    }
    Ok(())
}

/// A random seed that is short enough to type.
pub(crate) fn random_seed() -> u64 {
    RandomState::new().hash_one(std::process::id()) % 1_000_000
}

/// Makes a path absolute without resolving symlinks, because an interpreter finds its packages
/// through the path it was started with.
pub(crate) fn absolute_path(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

/// Checks that `server` is an executable file. The error names `flag`.
pub(crate) fn check_executable(flag: &str, server: &Path) -> Result<(), SetupError> {
    let wrong = |why: &str| Err(SetupError::Usage(format!("{flag} {}: {why}", server.display())));
    match fs::metadata(server) {
        Err(error) => wrong(&format!("{}; pass the path of the server executable", reason(&error))),
        Ok(metadata) if !metadata.is_file() => {
            wrong("not a file; pass the path of the server executable")
        }
        Ok(_) => match nix::unistd::access(server, nix::unistd::AccessFlags::X_OK) {
            Ok(()) => Ok(()),
            Err(_) => wrong("not executable; try `chmod +x`"),
        },
    }
}

/// The arguments that repeat this run. They always include the seed or the plan.
fn command_line(arguments: &RunArguments, plan: &Plan) -> String {
    let mut given = arguments.given.clone();
    if let Some(file) = &arguments.plan {
        // Resolve `latest`, which will later point to another run.
        let path = file.canonicalize().unwrap_or_else(|_| file.clone());
        given.set("plan", relative_to_cwd(&path).display());
    } else {
        given.fill_defaults(&flags::RUN, &PLAN_FLAGS);
        given.set("seed", plan.seed);
        // Omit --faults unless it was given, because the default also injects extra families.
        if !arguments.faults.is_empty() {
            let families = plan.families.join(",");
            given.set("faults", if families.is_empty() { NO_FAULTS } else { &families });
        }
    }
    let is_repeated = |key: &str| {
        let others = ["plan", "slo", "known", "fail_fast", "expect"];
        PLAN_FLAGS.contains(&key) || SERVER_FLAGS.contains(&key) || others.contains(&key)
    };
    format!("run {}", given.to_shell_line(&flags::RUN, is_repeated))
}

/// Formats a duration such as `1m30s`, in the form that [`crate::console::flags::duration`] parses.
pub(crate) fn format_duration(time: Duration) -> String {
    let time = jiff::SignedDuration::try_from(time).unwrap_or_default();
    format!("{time:#}").replace(' ', "")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use clap::Parser;
    use whitewater_target::{
        Client, Guarantees, LeaderHint, Lifecycle, NodeSetup, Probe, Profile, StatusFields,
        SupportedOperations,
    };

    use super::*;
    use crate::cli::{Cli, Command};
    use crate::engine::nemesis::{Targeting, find};

    fn parse(line: &str) -> RunArguments {
        match Cli::try_parse_from(line.split_whitespace()).unwrap().command {
            Command::Run(arguments) => *arguments,
            other => panic!("{other:?}"),
        }
    }

    fn draw(arguments: &RunArguments) -> anyhow::Result<Plan> {
        let target = by_name(BUNDLED, &ServerBuild::default()).unwrap();
        generate_plan(arguments, &*target, arguments.seed.unwrap_or(1))
    }

    #[test]
    fn the_printed_command_repeats_the_plan() {
        let arguments = parse(
            "whitewater run --time 20s --seed 7 --faults kill --clients 4 --journal \
             --snapshot-entries 100 --operation-deadline 1500ms --rate 0 --slo p99<50ms,served>=99% --fail-fast",
        );
        let command = command_line(&arguments, &draw(&arguments).unwrap());
        assert!(command.contains("--slo 'p99<50ms,served>=99%'"), "{command}");
        let again = parse(&format!("whitewater {}", command.replace('\'', "")));
        assert!(again.journal, "{command}");
        assert_eq!((&again.slo, &again.fail_fast), (&arguments.slo, &Some("any".to_owned())));
        assert_eq!(draw(&arguments).unwrap(), draw(&again).unwrap(), "{command}");
    }

    #[test]
    fn a_plan_from_a_weaker_target_gets_the_guarantees_of_the_bundled_server() {
        let arguments = parse("whitewater run --time 20s --seed 7 --faults kill");
        let ours = draw(&arguments).unwrap();
        let target = |name: &str| by_name(name, &ServerBuild::default()).unwrap();
        let theirs = adapt_to_target(ours.clone(), &arguments, &*target("ovsdb")).unwrap();
        assert!(theirs.target.is_some() && theirs.bounds != ours.bounds);
        let again = adapt_to_target(theirs, &arguments, &*target(BUNDLED)).unwrap();
        assert!(again.target.is_none() && again.bounds.is_some());
        assert_eq!(again.bounds, ours.bounds);
    }

    /// A minimal target with no optional features.
    struct Plain;

    impl Target for Plain {
        fn name(&self) -> &str {
            "plain"
        }

        fn profile(&self) -> Profile {
            Profile {
                ports: vec!["http".into()],
                ports_apart: true,
                offers: SupportedOperations::default(),
                tells: StatusFields::default(),
                promised: Guarantees { persistent: false, ..Guarantees::default() },
                manner: Lifecycle::default(),
                traces: false,
                panics: Vec::new(),
            }
        }

        fn launch(&self, _: &NodeSetup) -> whitewater_processes::Launch {
            unreachable!("nothing is started")
        }

        fn client(&self, _: BTreeMap<u32, std::net::SocketAddr>, _: LeaderHint) -> Box<dyn Client> {
            unreachable!("no client is created")
        }

        fn probe(&self, _: &BTreeMap<u32, NodeSetup>) -> Option<Arc<dyn Probe>> {
            unreachable!("no status is polled")
        }
    }

    #[test]
    fn unsupported_features_are_rejected_before_the_run() {
        let bundled = by_name("bundled", &ServerBuild::default()).unwrap();
        let cases = [
            (
                "--faults membership",
                "--faults membership: `plain` does not support the admin requests that this fault needs",
            ),
            (
                "--faults kill",
                "--faults kill: `plain` does not persist its data, so a kill loses data by design",
            ),
            (
                "--faults transfer",
                "--faults transfer: `plain` does not support the admin requests that this fault needs",
            ),
            (
                "--faults none --snapshot-entries 100",
                "--snapshot-entries: `plain` has no such setting",
            ),
        ];
        for (flags, expected) in cases {
            let plan = draw(&parse(&format!("whitewater run {flags}"))).unwrap();
            assert_eq!(
                check_fits(&plan, &Plain, Tier::Auto),
                Err(SetupError::Usage(expected.into()))
            );
            assert_eq!(check_fits(&plan, &*bundled, Tier::Auto), Ok(()));
        }
        let plan = generate_plan(&parse("whitewater run --time 20s"), &Plain, 1).unwrap();
        assert_eq!(plan.families, ["partition", "pause"]);
        assert_eq!(plan.workload.without, ["cas"]);
        assert!(
            plan.faults
                .iter()
                .all(|it| find(&it.fault).unwrap().1.victims.aim == Targeting::Random)
        );
        assert_eq!(check_fits(&plan, &Plain, Tier::Auto), Ok(()));
        let append = parse("whitewater run --workload append");
        let refused = generate_plan(&append, &Plain, 1).unwrap_err().to_string();
        assert!(refused.contains("needs a target whose clients can append"), "{refused}");
    }

    #[test]
    fn by_default_all_families_are_injected_but_only_the_main_ones_are_required() {
        let arguments = parse("whitewater run --time 60s --seed 7");
        let plan = draw(&arguments).unwrap();
        assert_eq!(plan.requirements.fault_kinds, ["kill", "partition", "pause"]);
        assert_eq!(plan.extras, ["link", "membership", "transfer", "power", "disk", "clock"]);
        assert!(plan.server_settings.is_some());
        let again = parse(&format!("whitewater {}", command_line(&arguments, &plan)));
        assert_eq!(draw(&again).unwrap(), plan);
        // Another target keeps only the extras that it supports.
        let nats = by_name("nats", &ServerBuild::default()).unwrap();
        let theirs = adapt_to_target(plan, &arguments, &*nats).unwrap();
        assert_eq!(theirs.extras, ["link", "disk"]);
        assert_eq!(theirs.validate(), Ok(()));
        let narrow = draw(&parse("whitewater run --time 60s --seed 7 --faults kill")).unwrap();
        assert_eq!((narrow.extras.len(), narrow.server_settings), (0, None));
    }

    #[test]
    fn none_disables_faults_and_cannot_be_combined() {
        assert!(draw(&parse("whitewater run --faults none")).unwrap().faults.is_empty());
        let mixed = draw(&parse("whitewater run --faults none,kill")).unwrap_err();
        assert!(mixed.to_string().contains("cannot be combined"), "{mixed}");
    }
}
