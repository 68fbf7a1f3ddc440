//! Turns the flags of `run`, or a stored plan, into a [`RunConfig`].

use std::ffi::OsString;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use whitewater_checker::internal::StartedBy;
use whitewater_checker::internal::{FaultCoverage, text_of};
use whitewater_checker::store::run_folder::Part;
use whitewater_engine::error::reason;
use whitewater_engine::run::{Recipe, RunConfig, relative_to_cwd};
use whitewater_schedule::nemesis::{Requirement, family};
use whitewater_schedule::plan::for_target::{
    check_fits, complete_plan, generate_plan, random_seed,
};
use whitewater_schedule::plan::{Plan, ServerSettings};
use whitewater_target::internal::{built_program, expand_variables, replaced_word};
use whitewater_target::{BUNDLED, EtcdReads, ServerBuild, Target, by_name};

use crate::console::exit::{SetupError, usage};
use crate::console::flags::{
    self, ExplicitFlags, NO_FAULTS, PLAN_FLAGS, RunArguments, SERVER_FLAGS,
};
use crate::console::invocation::program;
use crate::console::plan_file::{read_plan, read_program};
use crate::console::progress::print_error;

/// The flags whose files are part of a [`Recipe`].
const FILE_FLAGS: [&str; 3] = ["plan", "covered", "program"];

/// Validates the arguments of a run without starting it, for runs that will later execute
/// unattended.
pub(crate) fn validate(words: &[String]) -> anyhow::Result<()> {
    run_config(&flags::arguments(words)?).map(drop)
}

pub(crate) fn run_config(arguments: &RunArguments) -> anyhow::Result<RunConfig> {
    if let Some(server) = &arguments.server {
        check_executable("--server", server, &arguments.target)?;
    }
    if let Some(server) = &arguments.other_server {
        check_executable("--other-server", server, &arguments.target)?;
    }
    unchecked_run_config(arguments)
}

/// Like [`run_config`], but does not check the executables. A bad one is then reported when it fails to
/// start.
pub(crate) fn unchecked_run_config(arguments: &RunArguments) -> anyhow::Result<RunConfig> {
    let (target, plan) = target_and_plan(arguments)?;
    // This compares two flags. Other targets that have no etcd client ignore `--etcd-reads`.
    if arguments.etcd_reads.is_some() && arguments.target == BUNDLED {
        return Err(usage(
            "--etcd-reads needs a target that uses [client.etcd], such as --target etcd",
        ));
    }
    if arguments.journal && !target.capabilities().writes_journals {
        return Err(usage(format!(
            "--journal needs --target {BUNDLED}: no other server writes journals"
        )));
    }
    let mut server_arguments = expanded(&arguments.server_arg)?;
    let command = format!("{} {}", program(), command_line(arguments, &plan));
    let options = arguments.run_options();
    if options.line_coverage.is_some() && !arguments.deterministic {
        return Err(usage(
            "line coverage needs the tracer of a deterministic run; add --deterministic",
        ));
    }
    let setup = arguments.given.clone().without_secrets().with_paths(absolute_path);
    let setup = setup.to_split_args(&flags::RUN, |key| SERVER_FLAGS.contains(&key));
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
        mutant: arguments.mutant.clone().filter(|_| !options.is_canary()),
        arguments: server_arguments,
        arguments_each: own.map(ServerSettings::arguments).unwrap_or_default(),
        environment: own.map(ServerSettings::environment).unwrap_or_default(),
        etcd_reads: arguments.etcd_reads.as_deref().and_then(EtcdReads::named),
    };
    // The server was built when the target was first loaded.
    let program = build.program.clone().or_else(|| built_program(&arguments.target));
    let target = load_target(&arguments.target, &ServerBuild { program, ..build.clone() })?;
    plan.configure(&*target);
    let deterministic = arguments.deterministic.then(|| recipe(arguments, &plan)).transpose()?;
    Ok(RunConfig {
        started_by: if arguments.plan.is_some() { StartedBy::Plan } else { StartedBy::Flags },
        options,
        plan,
        target,
        build,
        command,
        setup,
        custom_workload: None,
        script: None,
        extra_check: None,
        deterministic,
    })
}

/// Stored and printed commands have `{env.NAME}` in the place of a secret.
fn expanded(server_arguments: &[String]) -> anyhow::Result<Vec<OsString>> {
    let unset = |name| {
        usage(format!(
            "--server-arg uses {{env.{name}}}, but {name} is not set; set it, and run again"
        ))
    };
    server_arguments.iter().map(|it| expand_variables(it).map(Into::into).map_err(unset)).collect()
}

pub(crate) fn target_and_plan(arguments: &RunArguments) -> anyhow::Result<(Arc<dyn Target>, Plan)> {
    // An explicit executable overrides the target's build step.
    let program = arguments.server.as_deref().map(absolute_path);
    // A search must keep to the build that has failed. A campaign has built the server, and other runs are using it.
    let is_built = matches!(arguments.part, Some(Part::Shrink { .. } | Part::Night { .. }));
    let program = program.or_else(|| is_built.then(|| built_program(&arguments.target))?);
    let build = ServerBuild { program, ..ServerBuild::default() };
    let target = load_target(&arguments.target, &build)?;
    let mut options = arguments.plan_options();
    options.program = arguments.program.as_deref().map(read_program).transpose()?;
    if let Some(path) = &arguments.covered {
        let read =
            FaultCoverage::read(path).map_err(|error| usage(format!("--covered: {error}")))?;
        options.covered = read.ok_or_else(|| {
            usage(format!(
                "--covered {}: no such file; pass the coverage.json of a run",
                path.display()
            ))
        })?;
    }
    let plan = match &arguments.plan {
        Some(path) => read_plan(path)?,
        None => generate_plan(&options, &*target, arguments.seed.unwrap_or_else(random_seed))?,
    };
    if let Some(own) = plan.target.as_ref().filter(|_| arguments.plan.is_some())
        && arguments.given.get("target").is_none()
    {
        print_error(&format!(
            "warning: the plan was made for the target `{}`, but without --target it tests the bundled server",
            own.name.escape_debug()
        ));
    }
    let plan = complete_plan(plan, &options, &*target)?;
    Ok((target, plan))
}

pub(crate) fn load_target(name: &str, build: &ServerBuild) -> Result<Arc<dyn Target>, SetupError> {
    by_name(name, build).map_err(SetupError::Usage)
}

/// Loads a target only to read its properties. Naming any program prevents its build.
pub(crate) fn unbuilt_target(name: &str) -> Result<Arc<dyn Target>, SetupError> {
    let program = Some(whitewater_processes::OWN_PROGRAM.into());
    load_target(name, &ServerBuild { program, ..ServerBuild::default() })
}

pub(crate) fn has_build(target: &str) -> bool {
    unbuilt_target(target).is_ok_and(|it| it.capabilities().has_build)
}

/// Makes a path absolute without resolving symlinks, because an interpreter finds its packages
/// through the path it was started with.
pub(crate) fn absolute_path(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

/// Checks that `server` is an executable file, or a script that `target` gives to an interpreter. The error names `flag`.
pub(crate) fn check_executable(flag: &str, server: &Path, target: &str) -> Result<(), SetupError> {
    let is_script = || {
        let command = unbuilt_target(target)?.capabilities().command;
        Ok::<_, SetupError>(replaced_word(command.iter().map(Path::new), server) > 0)
    };
    let wrong = |why: &str| Err(SetupError::Usage(format!("{flag} {}: {why}", server.display())));
    match fs::metadata(server) {
        Err(error) => wrong(&format!("{}; pass the path of the server executable", reason(&error))),
        Ok(metadata) if !metadata.is_file() => {
            wrong("not a file; pass the path of the server executable")
        }
        Ok(_) => match nix::unistd::access(server, nix::unistd::AccessFlags::X_OK) {
            Ok(()) => Ok(()),
            Err(_) if is_script()? => Ok(()),
            Err(_) => wrong("not executable; try `chmod +x`"),
        },
    }
}

/// The flags that repeat this run. They always include the seed or the plan.
fn repeating_flags(arguments: &RunArguments, plan: &Plan) -> ExplicitFlags {
    let mut given = arguments.given.clone().without_secrets();
    if let Some(file) = &arguments.plan {
        // Resolve `latest`, which will later point to another run.
        let path = file.canonicalize().unwrap_or_else(|_| file.clone());
        given.set("plan", relative_to_cwd(&path).display());
    } else {
        let filled =
            PLAN_FLAGS.into_iter().filter(|key| *key != "time" || !arguments.ends_with_program());
        given.fill_defaults(&flags::RUN, &Vec::from_iter(filled));
        if let Some(file) = arguments.covered.as_ref().and_then(|it| it.canonicalize().ok()) {
            given.set("covered", relative_to_cwd(&file).display());
        }
        given.set("seed", plan.seed);
        given.set("nodes", plan.nodes);
        given.set("rate", arguments.rate);
        given.set("clients", arguments.clients);
        given.set("keys", arguments.keys);
        given.set("workload", &plan.workload.name);
        // Omit --faults unless it was given, because the default also injects extra families.
        if !arguments.faults.is_empty() && arguments.program.is_none() {
            let families = plan.families.join(",");
            given.set("faults", if families.is_empty() { NO_FAULTS } else { &families });
        }
    }
    given
}

fn is_repeated(key: &str) -> bool {
    let others = [
        "plan",
        "covered",
        "consistency",
        "slo",
        "known",
        "fail_fast",
        "expect",
        "port",
        "address_block",
    ];
    PLAN_FLAGS.contains(&key) || SERVER_FLAGS.contains(&key) || others.contains(&key)
}

fn command_line(arguments: &RunArguments, plan: &Plan) -> String {
    format!("run {}", repeating_flags(arguments, plan).to_shell_line(&flags::RUN, is_repeated))
}

/// The same flags in a form that works in any folder, and after the plan file is gone.
fn recipe(arguments: &RunArguments, plan: &Plan) -> io::Result<Recipe> {
    let is_kept = |key: &str| is_repeated(key) && !FILE_FLAGS.contains(&key) && key != "expect";
    let flags =
        repeating_flags(arguments, plan).with_paths(absolute_path).to_args(&flags::RUN, is_kept);
    let paths =
        FILE_FLAGS.into_iter().zip([&arguments.plan, &arguments.covered, &arguments.program]);
    let files = paths.filter_map(|(flag, path)| {
        Some(text_of(path.as_ref()?).map(|text| (flag.to_owned(), text)))
    });
    Ok(Recipe::Command { flags, files: files.collect::<io::Result<_>>()? })
}

/// The arguments of `run` for a recipe. Its files are written to `folder`.
pub(crate) fn recipe_arguments(recipe: &Recipe, folder: &Path) -> anyhow::Result<Vec<String>> {
    let Recipe::Command { flags, files } = recipe else {
        anyhow::bail!("the run was made by a test")
    };
    let mut arguments = flags.clone();
    for (flag, text) in FILE_FLAGS.into_iter().filter_map(|flag| Some((flag, files.get(flag)?))) {
        fs::write(folder.join(flag), text)?;
        arguments.push(format!("--{flag}={}", folder.join(flag).display()));
    }
    Ok(arguments)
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
    use crate::commands::{Cli, Command};
    use whitewater_schedule::cluster::tier::Tier;
    use whitewater_schedule::nemesis::{Targeting, find};
    use whitewater_schedule::plan::for_target::adapt_to_target;

    fn parse(line: &str) -> RunArguments {
        match Cli::try_parse_from(line.split_whitespace()).unwrap().command {
            Command::Run(arguments) => *arguments,
            other => panic!("{other:?}"),
        }
    }

    fn draw(arguments: &RunArguments) -> anyhow::Result<Plan> {
        let target = by_name(BUNDLED, &ServerBuild::default()).unwrap();
        Ok(generate_plan(&arguments.plan_options(), &*target, arguments.seed.unwrap_or(1))?)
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
        let theirs =
            adapt_to_target(ours.clone(), &arguments.plan_options(), &*target("ovsdb")).unwrap();
        assert!(theirs.target.is_some() && theirs.bounds != ours.bounds);
        let again = adapt_to_target(theirs, &arguments.plan_options(), &*target(BUNDLED)).unwrap();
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
                "the fault family `membership`: `plain` does not support the admin requests that this fault needs",
            ),
            (
                "--faults kill",
                "the fault family `kill`: `plain` does not persist its data, so a kill loses data by design",
            ),
            (
                "--faults transfer",
                "the fault family `transfer`: `plain` does not support the admin requests that this fault needs",
            ),
            (
                "--faults none --snapshot-entries 100",
                "`plain` has no setting for the entries between snapshots",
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
        let plan =
            generate_plan(&parse("whitewater run --time 20s").plan_options(), &Plain, 1).unwrap();
        assert_eq!(plan.families, ["partition", "pause"]);
        assert_eq!(plan.workload.without, ["cas"]);
        assert!(
            plan.faults
                .iter()
                .all(|it| it.is_wait()
                    || find(&it.fault).unwrap().1.victims.aim != Targeting::ByRole)
        );
        assert_eq!(check_fits(&plan, &Plain, Tier::Auto), Ok(()));
        let append = parse("whitewater run --workload append");
        let refused = generate_plan(&append.plan_options(), &Plain, 1).unwrap_err().to_string();
        assert!(refused.contains("needs a target whose clients can append"), "{refused}");
    }

    #[test]
    fn by_default_all_families_are_injected_but_only_the_main_ones_are_required() {
        let arguments = parse("whitewater run --time 60s --seed 7");
        let plan = draw(&arguments).unwrap();
        assert_eq!(plan.requirements.fault_kinds, ["kill", "partition", "pause"]);
        assert_eq!(plan.extras, ["link", "membership", "transfer", "power", "disk", "io", "clock"]);
        assert!(plan.server_settings.is_some());
        let again = parse(&format!("whitewater {}", command_line(&arguments, &plan)));
        assert_eq!(draw(&again).unwrap(), plan);
        // Another target keeps only the extras that it supports.
        let nats = by_name("nats", &ServerBuild::default()).unwrap();
        let theirs = adapt_to_target(plan, &arguments.plan_options(), &*nats).unwrap();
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
