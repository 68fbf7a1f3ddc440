//! `whitewater try`: starts a cluster once and smoke-tests its target file.
//!
//! Exits with 0 if the target is ready for a run, 2 if a test fails, and 4 if the
//! cluster does not start.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use serde_json::json;
use whitewater_checker::internal::secrets::redact;
use whitewater_engine::machine::namespaces;
use whitewater_engine::run::{RunConfig, RunEvent, Suspect, TestResults, smoke_test};
use whitewater_processes::{Block, PORT_DEFAULT};
use whitewater_schedule::cluster::tier::Tier;
use whitewater_schedule::plan::NODES_MAX;
use whitewater_target::Target;

use crate::console::exit::Exit;
use crate::console::flags::{self, ExplicitFlags, Flag, NO_FAULTS};
use crate::console::invocation::command;
use crate::console::progress::{print, print_error, print_json};
use crate::console::scratch::Scratch;

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct TryArguments {
    #[command(flatten)]
    given: ExplicitFlags,
    /// A target file (FILE.toml) or the name of a built-in target
    #[arg(value_name = "TARGET")]
    target: String,
    /// Number of nodes
    #[arg(long, env = "WHITEWATER_NODES", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=NODES_MAX as i64))]
    nodes: u32,
    /// Server executable to use instead of the one in the target file
    #[arg(long, env = "WHITEWATER_SERVER", value_name = "PATH")]
    server: Option<PathBuf>,
    /// How traffic between nodes is intercepted for network faults
    #[arg(long, env = "WHITEWATER_TIER", default_value = "auto", value_name = "TIER")]
    tier: Tier,
    /// First three numbers of the loopback addresses to use, such as 127.7.1
    #[arg(long, env = "WHITEWATER_ADDRESS_BLOCK", value_name = "127.X.Y")]
    address_block: Option<Block>,
    /// Lowest port number to give to the nodes
    #[arg(long, env = "WHITEWATER_PORT", default_value_t = PORT_DEFAULT, value_parser = clap::value_parser!(u16).range(1..))]
    port: u16,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
}

const EXAMPLES: &str = "\
Examples:
  whitewater try my-server.toml             test a target file and suggest fixes
  whitewater try etcd --server ./etcd       test a built-in target with your own binary
  whitewater run --target my-server.toml    then run it with faults";

pub(crate) fn run(arguments: &TryArguments) -> anyhow::Result<Exit> {
    namespaces::acquire_privileges(arguments.tier)?;
    let folder = Scratch::new("try")?;
    let mut config = config(arguments, folder.path())?;
    namespaces::leave_host_network(arguments.tier)?;
    let runtime = tokio::runtime::Runtime::new()?;
    let results = printed_results(config.target.clone(), arguments.json);
    let sink = Arc::new(|event: &RunEvent<'_>| event.line().iter().for_each(|it| print_error(it)));
    let tested = runtime.block_on(smoke_test(&mut config, sink, results));
    runtime.shutdown_background();
    let (facts, trouble) = tested?;
    let trouble = trouble.map(|error| redact(&error.to_string()).into_owned());
    print_conclusion(arguments, &facts, &*config.target, trouble.as_deref());
    let exit = match (&trouble, facts.passed()) {
        (Some(_), _) => Exit::Environment,
        (None, false) => Exit::Usage,
        (None, true) => Exit::Pass,
    };
    if exit != Exit::Pass {
        let kept = folder.keep();
        print_error(&format!("the nodes' logs and data were kept in {}", kept.display()));
    }
    Ok(exit)
}

/// Builds the options of a fault-free run with one client. Only its setup is used, not its plan.
fn config(arguments: &TryArguments, folder: &Path) -> anyhow::Result<RunConfig> {
    let mut given = arguments.given.clone();
    given.fill_defaults(&Flag::all::<TryArguments>(), &["nodes"]);
    given.set("runs_dir", folder.display());
    let calm =
        [("time", "1s"), ("faults", NO_FAULTS), ("clients", "1"), ("keys", "1"), ("rate", "0")];
    calm.iter().for_each(|(key, text)| given.set(key, text));
    let run = flags::arguments(&given.to_args(&flags::RUN, |key| key != "json"))?;
    crate::console::run_options::unchecked_run_config(&run)
}

/// Results that are printed as they arrive, so that an interrupt loses nothing.
fn printed_results(target: Arc<dyn Target>, is_json: bool) -> TestResults {
    let mut suggested = BTreeSet::new();
    TestResults::with_listener(move |tried| {
        if is_json {
            let location =
                tried.advice.as_deref().and_then(|advice| target.place_of(key_of(advice)));
            return print_json(&json!({
                "tried": tried.what, "result": tried.status.word(), "text": tried.seen, "advice": tried.advice, "place": location,
                "in_server": tried.suspect == Suspect::Server,
            }));
        }
        print(&format!("{}\n", tried.line()));
        if let Some(advice) = tried.advice.as_ref().filter(|it| suggested.insert((*it).clone())) {
            print(&format!("         help: {}\n", located(advice, &*target)));
        }
    })
}

/// A suggestion, preceded by the line of the target file that it concerns.
fn located(advice: &str, target: &dyn Target) -> String {
    let location = target.place_of(key_of(advice)).map(|location| format!("{location}, "));
    location.unwrap_or_default() + advice
}

/// Prints what must be fixed, or the command to run next.
fn print_conclusion(
    arguments: &TryArguments,
    facts: &TestResults,
    target: &dyn Target,
    trouble: Option<&str>,
) {
    if arguments.json {
        if let Some(trouble) = trouble {
            print_json(
                &json!({ "tried": "the cluster starts", "result": "wrong", "text": trouble }),
            );
        }
        return;
    }
    if let Some(trouble) = trouble {
        print(&format!("WRONG    the cluster starts: {trouble}\n"));
    }
    for (suspect, heading) in [
        (Suspect::Server, "The cause is probably in the server".to_owned()),
        (Suspect::Either, format!("The cause may be in the server or in {}", arguments.target)),
        (Suspect::TargetFile, format!("To fix in {}", arguments.target)),
    ] {
        let fixes = facts.fixes(suspect);
        if !fixes.is_empty() {
            print(&format!("\n{heading}:\n"));
            fixes.iter().for_each(|fix| print(&format!("  - {}\n", located(fix, target))));
        }
    }
    if trouble.is_none() && facts.passed() {
        let count = arguments.nodes.to_string();
        let server = arguments.server.as_ref().map(|it| it.to_string_lossy());
        let words = ["run", "--target", &arguments.target, "--time", "20s"];
        let faults = facts.faults.iter().flat_map(|faults| ["--faults", faults]);
        // A run has another default, for which the file may not work.
        let nodes = ["--nodes", &count];
        let server = server.iter().flat_map(|path| ["--server", path]);
        let again = command(words.into_iter().chain(server).chain(nodes).chain(faults));
        print(&format!("\nThe target is ready. Next: {again}\n"));
    }
}

/// The target file key at the start of a suggestion, as in `write: …`, `[times] restart …` or `stop
/// = …`.
fn key_of(advice: &str) -> &str {
    let advice = advice.trim_start_matches('[');
    advice
        .split(|letter: char| !letter.is_alphanumeric() && letter != '_')
        .next()
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_suggestion_starts_with_its_key() {
        let keys =
            ["write: the request", "[[errors]] means", "[client.…] cas", "stop = \"KILL\"", "…"];
        assert_eq!(keys.map(key_of), ["write", "errors", "client", "stop", ""]);
    }
}
