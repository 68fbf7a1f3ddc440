//! The `whitewater` binary: parses the command line, runs a command, and turns the result into an
//! exit code.
//!
//! [`cli`] defines the subcommands, and [`command`] has one file for each. [`run`] executes a
//! [`plan`]: it starts the servers ([`cluster`]) behind proxies ([`proxy`]), runs clients
//! ([`workload`]), injects faults ([`nemesis`]), polls the nodes ([`observe`]) and records
//! everything ([`record`], [`store`]). `whitewater-checker` then checks the run folder, and
//! `whitewater-reports` renders the results.

mod acknowledged;
mod campaign;
mod child_run;
mod ci;
mod cli;
mod cluster;
mod command;
mod configuration;
mod conformance;
mod detection;
mod environment;
mod error_message;
mod exit;
mod flags;
mod invocation;
mod nemesis;
mod observe;
mod phases;
mod plan;
mod progress;
mod proxy;
mod record;
mod record_builder;
mod replicas;
mod rng;
mod run;
mod scratch;
mod search;
mod self_test;
mod shrink;
mod signals;
mod sim;
mod starvation;
mod store;
mod tail;
mod task_progress;
mod terminal;
mod tier;
mod timing;
mod web;
mod workload;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;

use cli::Command;
use exit::Exit;
use progress::print_error;

/// The server makes dozens of small allocations per request. mimalloc handles them in half the time
/// of the C library's allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let cli = cli::parse_or_exit();
    // A panic unwinds through the guards that heal faults. The panic hook has already printed the
    // message.
    let exit = match catch_unwind(AssertUnwindSafe(|| dispatch(cli.command))) {
        Ok(Ok(exit)) => exit,
        Ok(Err(error)) => {
            let exit = Exit::from_error(&error);
            let whose = if exit == Exit::Internal { "; this is a bug in whitewater" } else { "" };
            print_error(&format!("error: {}{whose}", error_message::format_error(&error)));
            exit
        }
        Err(_) => {
            print_error("error: whitewater panicked; this is a bug in whitewater");
            Exit::Internal
        }
    };
    if exit == Exit::Internal
        && let Some(folder) = run::CURRENT_RUN.get()
    {
        let folder = folder.display().to_string();
        let check = invocation::command(["check", &folder]);
        print_error(&format!("the data recorded so far is in {folder}; run `{check}` to check it"));
    }
    ExitCode::from(progress::check_stdout(exit).code())
}

fn dispatch(command: Command) -> anyhow::Result<Exit> {
    match command {
        Command::Run(arguments) => command::run::run(*arguments),
        Command::Compare(arguments) => command::compare::run(*arguments),
        Command::Check(arguments) => command::check::run(&arguments),
        Command::Replay(arguments) => command::replay::run(&arguments),
        Command::Shrink(arguments) => command::shrink::run(&arguments),
        Command::ReplayJournal(arguments) => command::replay_journal::run(&arguments),
        Command::Report(arguments) => command::report::run(&arguments),
        Command::Nightly(arguments) => command::nightly::run(&arguments),
        Command::Config(arguments) => command::config::run(&arguments),
        Command::Init(arguments) => command::init::run(&arguments),
        Command::Try(arguments) => command::try_target::run(&arguments),
        Command::Doctor(arguments) => command::doctor::run(&arguments),
        Command::Faults(arguments) => command::doctor::faults(&arguments),
        Command::Ls(arguments) => command::stored::ls(&arguments),
        Command::Show(arguments) => command::stored::show(&arguments),
        Command::Prune(arguments) => command::prune::run(&arguments),
        Command::Export(arguments) => command::export::run(&arguments),
        Command::Serve(arguments) => command::serve::run(&arguments),
        Command::Completions(arguments) => Ok(cli::completions(&arguments)),
        Command::Man(arguments) => cli::man(&arguments),
        Command::Cluster(arguments) => command::cluster::run(arguments),
        Command::Kv(arguments) => command::kv::run(arguments),
        Command::Server(arguments) => command::server::run(*arguments),
        Command::Sim(arguments) => command::sim::run(&arguments),
        Command::Mutants(arguments) => command::mutation_test::mutants(&arguments),
        Command::Power(arguments) => command::mutation_test::run(&arguments),
        Command::Bench(arguments) => command::bench::run(arguments),
        Command::Guard(arguments) => command::exec_node::guard(&arguments),
        Command::Mount(arguments) => command::exec_node::mount(&arguments),
        Command::ExecNode(arguments) => command::exec_node::run(&arguments),
    }
}
