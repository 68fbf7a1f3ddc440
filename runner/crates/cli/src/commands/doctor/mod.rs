//! `whitewater doctor` checks this machine and suggests fixes. `whitewater faults` lists the faults
//! and shows which ones a target supports.
//!
//! `doctor` does not infer anything from settings: each line is the result of a small real test. It
//! exits with 0 if everything works, possibly with limits, and with 4 otherwise.

mod admin;
mod network;

use std::fmt::Display;
use std::fs;
use std::process::{Command, Output};
use std::time::Instant;

use clap::Args;
use nix::sys::resource::{Resource, getrlimit};
use serde_json::json;
use whitewater_checker::recording::fault::Scope;
use whitewater_engine::machine::self_test::{SelfTest, SelfTestError, SelfTestResult};
use whitewater_engine::machine::{environment, loopback, namespaces, tracer};
use whitewater_processes::{OWN_PROGRAM, PORT_DEFAULT, Ports, Reservation};
use whitewater_schedule::cluster::tier::Tier;
use whitewater_schedule::nemesis::{
    FAMILIES, Family, REPLACE, Requirement, Targeting, replacement_omitted_reason,
    unsupported_reason,
};
use whitewater_schedule::plan::NODES_MAX;
use whitewater_target::{BUNDLED, ServerBuild, Target};

use crate::campaign::child_run;
use crate::console::exit::{Exit, SetupError};
use crate::console::flags::StoreArguments;
use crate::console::progress::{print, print_json};
use crate::console::run_options::load_target;
use crate::console::scratch::Scratch;
use admin::TestCluster;
use network::{EchoServer, link, partition};

/// The file descriptors that a default run needs, with some margin.
const FILES_NEEDED: u64 = 1024;
/// With fewer cores, servers and clients compete for the CPU.
const CORES_ADVISED: u32 = 2;

enum Diagnosis {
    Works(String),
    /// Runs are possible, with a limitation.
    Limited(String),
    /// Runs are not possible until the problem is fixed.
    Broken {
        problem: String,
        fix: String,
    },
}

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct DoctorArguments {
    #[command(flatten)]
    pub(crate) store: StoreArguments,
    /// Print one JSON object per line
    #[arg(long)]
    pub(crate) json: bool,
    /// Test only network namespaces. This needs its own process, because it leaves the host's
    /// network
    #[arg(long, hide = true)]
    namespaces: bool,
}

const EXAMPLES: &str = "\
Examples:
  # Check this machine
  whitewater doctor
  # The same, as JSON
  whitewater doctor --json";

pub(crate) fn run(arguments: &DoctorArguments) -> anyhow::Result<Exit> {
    if arguments.namespaces {
        namespaces::acquire_privileges(Tier::Namespaces)?;
        namespaces::leave_host_network(Tier::Namespaces)?;
        let seen = child_run::block_on(async { Ok(partition(EchoServer::isolated()).await) })?;
        print(&seen.map_err(SetupError::from)?);
        return Ok(Exit::Pass);
    }
    let loopback = loopback::check(None);
    let has_loopback = loopback.is_ok();
    let mut findings = vec![
        ("machine".to_owned(), None, machine()),
        ("addresses".to_owned(), None, addresses(loopback)),
        ("files".to_owned(), None, files()),
        ("runs folder".to_owned(), None, runs_folder(arguments)),
    ];
    let folder = Scratch::new("doctor")?;
    let self_test = SelfTest::new(folder.path()).map_err(SetupError::from)?;
    let tried = async { Ok((tiers(&self_test).await, families(&self_test, has_loopback).await)) };
    let (tiers, families) = child_run::block_on(tried)?;
    findings.extend(tiers.map(|(tier, finding)| (format!("tier {tier}"), None, finding)));
    findings.extend(
        families
            .into_iter()
            .map(|(family, finding)| (format!("fault {family}"), Some(family), finding)),
    );
    let traced = tracer::self_test(folder.path());
    let limited =
        |error| Diagnosis::Limited(format!("{error}; only runs in real time are possible"));
    findings.push((
        "deterministic mode".to_owned(),
        None,
        traced.map_or_else(limited, Diagnosis::Works),
    ));
    let mut is_able = true;
    for (name, family, finding) in findings {
        let (word, text, fix) = match finding {
            Diagnosis::Works(text) => ("ok", text, None),
            Diagnosis::Limited(text) => ("limited", text, None),
            Diagnosis::Broken { problem, fix } => ("broken", problem, Some(fix)),
        };
        is_able &= word != "broken";
        if arguments.json {
            print_json(&json!({
                "check": name, "family": family, "result": word, "text": text, "mend": fix,
            }));
            continue;
        }
        print(&format!("{word:8} {name}: {text}\n"));
        if let Some(fix) = fix {
            print(&format!("         to fix it: {fix}\n"));
        }
    }
    Ok(if is_able { Exit::Pass } else { Exit::Environment })
}

async fn tiers(self_test: &SelfTest<'_>) -> [(&'static str, Diagnosis); 3] {
    let redirect = match self_test.redirect().await {
        Ok(seen) => Diagnosis::Works(seen),
        Err(why) => Diagnosis::Limited(format!(
            "{why}; servers that accept an address for each peer will use the proxy tier, and \
             others cannot be partitioned on this machine"
        )),
    };
    let proxy = Diagnosis::Works("works if `fault partition` below works".into());
    let namespaces =
        namespaces().map_or_else(|error| Diagnosis::Limited(error.to_string()), Diagnosis::Works);
    [("redirect", redirect), ("proxy", proxy), ("namespaces", namespaces)]
}

/// Tests network namespaces in a child process.
fn namespaces() -> SelfTestResult {
    let tried = Command::new(OWN_PROGRAM).args(["doctor", "--namespaces"]).output();
    let Output { status, stdout, stderr } = tried?;
    let text = String::from_utf8_lossy(if status.success() { &stdout } else { &stderr });
    let text = text.trim().trim_start_matches("error: ").to_owned();
    if status.success() { Ok(text) } else { Err(SelfTestError::Child(text)) }
}

fn machine() -> Diagnosis {
    let cores = environment::cores();
    let memory = environment::memory_mib().unwrap_or_default();
    let load = environment::load_average();
    let text = format!("{cores} cores, {memory} MiB, load average {load:.1}");
    if cores < CORES_ADVISED {
        return Diagnosis::Limited(format!(
            "{text}: elections are slow on a single core; use --rate 200"
        ));
    }
    if load > f64::from(cores) {
        return Diagnosis::Limited(format!(
            "{text}: the machine is busy, so elections may be slow"
        ));
    }
    Diagnosis::Works(text)
}

fn addresses(tested: Result<(), loopback::LoopbackError>) -> Diagnosis {
    if let Err(error) = tested {
        return Diagnosis::Broken { problem: error.to_string(), fix: loopback::ADVICE.into() };
    }
    let nodes = u32::try_from(NODES_MAX).expect("a small number");
    match Reservation::take(None, std::process::id(), Ports::same(PORT_DEFAULT), nodes) {
        Ok(reservation) => Diagnosis::Works(format!(
            "every node can have its own loopback address, such as {}",
            reservation.node(1)
        )),
        Err(refusal) => Diagnosis::Broken {
            problem: refusal.to_string(),
            fix: "pass a different --port to `whitewater run`".into(),
        },
    }
}

fn files() -> Diagnosis {
    match getrlimit(Resource::RLIMIT_NOFILE) {
        Ok((_, hard)) if hard < FILES_NEEDED => Diagnosis::Broken {
            problem: format!("the limit is {hard} open files, but {FILES_NEEDED} are needed"),
            fix: format!("raise the hard limit: `ulimit -Hn {FILES_NEEDED}` as root"),
        },
        Ok((soft, hard)) => {
            Diagnosis::Works(format!("the limit is {soft} open files; runs raise it to {hard}"))
        }
        Err(error) => {
            Diagnosis::Limited(format!("could not read the limit on open files: {error}"))
        }
    }
}

fn runs_folder(arguments: &DoctorArguments) -> Diagnosis {
    let root = &arguments.store.runs_dir;
    let probe = root.join(format!(".doctor-{}", std::process::id()));
    let attempt = || {
        fs::create_dir_all(root)?;
        let start = Instant::now();
        let file = fs::File::create(&probe)?;
        file.sync_all()?;
        let took = start.elapsed();
        fs::remove_file(&probe)?;
        Ok::<_, std::io::Error>(took)
    };
    match attempt() {
        Ok(took) => Diagnosis::Works(format!(
            "{} is writable ({}); creating and syncing a file took {:.1} ms",
            root.display(),
            environment::file_system(root).unwrap_or_else(|| "unknown file system".into()),
            took.as_secs_f64() * 1000.0
        )),
        Err(error) => Diagnosis::Broken {
            problem: format!("{}: {error}", root.display()),
            fix: "pass a writable folder with --runs-dir".into(),
        },
    }
}

async fn families(self_test: &SelfTest<'_>, has_loopback: bool) -> Vec<(&'static str, Diagnosis)> {
    let mut found = Vec::new();
    // One cluster serves all the families that send admin requests.
    let mut cluster = if has_loopback { Some(TestCluster::start(self_test).await) } else { None };
    for family in FAMILIES {
        if let Some(seen) = test_optional(family.needs, self_test).await {
            // This family is optional, so a failure is only a limitation.
            let limited = |problem| Diagnosis::Limited(format!("{problem}; {}", fix(family.needs)));
            found.push((family.name, seen.map_or_else(limited, Diagnosis::Works)));
            continue;
        }
        let needs = family.needs;
        let untested = |reason| Diagnosis::Works(format!("not tested separately: {reason}"));
        let diagnosis = match (&mut cluster, family.scope) {
            _ if needs == Requirement::OtherBuild => {
                untested("works if `kill` works; needs --other-server")
            }
            (_, Scope::Other) => untested("these faults are defined in the target file"),
            (_, Scope::Disk) => untested("works if `kill` works and files are writable"),
            (_, Scope::ProcessDown) => diagnose(self_test.kill().await, needs),
            (_, Scope::ProcessPaused) => diagnose(self_test.pause().await, needs),
            // The remaining tests would only time out, or pass on 127.0.0.1 alone.
            (None, _) => Diagnosis::Limited("not tested, because `addresses` is broken".into()),
            (_, Scope::LinksCut) => diagnose(partition(EchoServer::open()).await, needs),
            (_, Scope::LinksDegraded) => diagnose(link().await, needs),
            (Some(Ok(cluster)), Scope::Members) => diagnose(cluster.membership().await, needs),
            (Some(Ok(cluster)), Scope::Leadership) => diagnose(cluster.transfer().await, needs),
            (Some(Err(error)), _) => broken(error, needs),
            _ => broken("there is no self-test for this family", needs),
        };
        found.push((family.name, diagnosis));
    }
    if let Some(Ok(cluster)) = cluster {
        cluster.stop().await;
    }
    found
}

fn diagnose(result: Result<String, impl Display>, needs: Requirement) -> Diagnosis {
    result.map_or_else(|error| broken(error, needs), Diagnosis::Works)
}

fn broken(problem: impl Display, needs: Requirement) -> Diagnosis {
    Diagnosis::Broken { problem: problem.to_string(), fix: fix(needs).to_owned() }
}

/// Tests a capability that some machines lack. Returns `None` for other kinds of requirement.
async fn test_optional(needs: Requirement, self_test: &SelfTest<'_>) -> Option<SelfTestResult> {
    Some(match needs {
        Requirement::Messages => namespaces().map(|_| "available with --tier namespaces".into()),
        Requirement::Disks => self_test.power().await,
        Requirement::Syncs => self_test.syncs().await,
        Requirement::Clocks => self_test.clocks().await,
        Requirement::Signals
        | Requirement::Proxies
        | Requirement::Requests
        | Requirement::OtherBuild => return None,
    })
}

/// Why this machine cannot inject a family with these requirements, if it cannot.
fn lacking_here(needs: Requirement) -> anyhow::Result<Option<String>> {
    let folder = Scratch::new("faults")?;
    let self_test = SelfTest::new(folder.path()).map_err(SetupError::from)?;
    let tried = child_run::block_on(async { Ok(test_optional(needs, &self_test).await) })?;
    Ok(tried.and_then(Result::err).map(|problem| format!("{problem}; {}", fix(needs))))
}

fn fix(needs: Requirement) -> &'static str {
    match needs {
        Requirement::Signals => "allow this user to start and signal processes, and mount /proc",
        Requirement::Messages => "nodes that use stdin and stdout still support this fault",
        Requirement::OtherBuild => "allow this user to start processes",
        Requirement::Clocks if !cfg!(target_arch = "x86_64") => {
            "test this fault on another machine"
        }
        Requirement::Clocks => "allow this user to trace its own processes (ptrace)",
        Requirement::Proxies => "allow TCP connections between loopback addresses 127.x.y.z",
        Requirement::Syncs => "this fault has the same requirements as the `redirect` tier",
        Requirement::Disks => {
            "this fault needs access to /dev/fuse (`chmod 666 /dev/fuse` as root), and either \
             root or user namespaces (on Ubuntu, `sysctl -w \
             kernel.apparmor_restrict_unprivileged_userns=0` as root; for a container, see \
             docs/laptops.md)"
        }
        Requirement::Requests => {
            "run `whitewater cluster --nodes 3` to see why a cluster does not start"
        }
    }
}

#[derive(Debug, Args)]
#[command(after_help = FAULTS_EXAMPLES)]
pub(crate) struct FaultsArguments {
    /// A target file (FILE.toml), or the name of a built-in target
    #[arg(value_name = "TARGET", default_value = BUNDLED)]
    target: String,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
}

const FAULTS_EXAMPLES: &str = "\
Examples:
  # The faults that the bundled server supports
  whitewater faults
  # The faults that your server supports
  whitewater faults my-server.toml";

pub(crate) fn faults(arguments: &FaultsArguments) -> anyhow::Result<Exit> {
    let target = load_target(&arguments.target, &ServerBuild::default())?;
    for family in FAMILIES {
        let lacking = unsupported_reason(family.name, &*target, Tier::Auto);
        // A target that supports message faults without the `namespaces` tier supports them on
        // every machine.
        let skips_test = lacking.is_some() || family.needs == Requirement::Messages;
        let here = if skips_test { None } else { lacking_here(family.needs)? };
        if arguments.json {
            let faults = family.faults.iter();
            let faults = faults.map(|fault| json!({ "name": fault.slug, "does": fault.name() }));
            print_json(&json!({
                "family": family.name, "when": when(family, &*target), "lacking": lacking.or(here.as_deref()), "faults": faults.collect::<Vec<_>>(),
            }));
        } else {
            print(&format_family(family, &*target, here));
        }
    }
    Ok(Exit::Pass)
}

/// Describes which runs inject a family.
fn when(family: &Family, target: &dyn Target) -> String {
    match family.omitted_reason(target, Default::default()) {
        _ if family.needs == Requirement::OtherBuild => {
            "only with --faults and --other-server".into()
        }
        Some(_) if family.is_opt_in() => "only with --faults".into(),
        Some(reason) => format!("only with --faults, because {reason}"),
        None if family.is_default => "injected by default; required for a pass".into(),
        None => "injected by default as an extra; not required for a pass".into(),
    }
}

/// Formats a family and its faults. `here` is the reason why this machine cannot inject it, if any.
fn format_family(family: &Family, target: &dyn Target, here: Option<String>) -> String {
    let when = match (unsupported_reason(family.name, target, Tier::Auto), here) {
        (Some(lacking), _) => format!("not available: {} {lacking}", target.name()),
        (None, Some(here)) => format!("not available on this machine: {here}"),
        (None, None) => when(family, target),
    };
    let faults = family.faults.iter().map(|fault| {
        let limit = match replacement_omitted_reason(target) {
            Some(reason) if fault.slug == REPLACE => format!("  (not injected: {reason})"),
            _ if fault.victims.aim == Targeting::ManualOnly => "  (hand-written plans only)".into(),
            _ => String::new(),
        };
        format!("  {:<34}{}{limit}\n", fault.slug, fault.name())
    });
    format!("{:<12}{when}\n{}", family.name, faults.collect::<String>())
}

#[cfg(test)]
mod tests {
    use whitewater_target::by_name;

    use super::*;
    use whitewater_schedule::nemesis::{KILL, MEMBERSHIP};

    #[test]
    fn a_family_is_listed_with_its_faults_and_availability() {
        let target = |name| by_name(name, &ServerBuild::default()).unwrap();
        let kills = format_family(&KILL, &*target(BUNDLED), None);
        assert!(
            kills.starts_with(
                "kill        injected by default; required for a pass\n  kill-leader "
            ),
            "{kills}"
        );
        assert!(kills.contains("kill -9 every node  (hand-written plans only)\n"), "{kills}");
        let here = format_family(&KILL, &*target(BUNDLED), Some("no signals".into()));
        assert!(
            here.starts_with("kill        not available on this machine: no signals\n"),
            "{here}"
        );
        let members = format_family(&MEMBERSHIP, &*target("nats"), None);
        assert!(
            members.starts_with("membership  not available: nats does not support"),
            "{members}"
        );
    }
}
