//! Runs the chosen command, and turns its result into an exit code.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;

use whitewater_engine::error;

use super::bundled::{bench, cluster, kv, replay_journal, server, sim};
use super::stored::{self, export, prune, report, serve};
use super::{Command, check, doctor, init, run, try_target};
use crate::campaign::nightly::config;
use crate::campaign::{compare, mutation_test, nightly, replay, shrink};
use crate::console::exit::Exit;
use crate::console::progress::{self, print_error};

/// Runs the `whitewater` command line.
pub fn main() -> ExitCode {
    run::continue_under_tracer();
    let cli = super::parse_or_exit();
    // A panic unwinds through the guards that heal faults. The panic hook has already printed the
    // message.
    let exit = match catch_unwind(AssertUnwindSafe(|| dispatch(cli.command))) {
        Ok(Ok(exit)) => exit,
        Ok(Err(error)) => {
            let exit = Exit::from_error(&error);
            let whose = if exit == Exit::Internal { "; this is a bug in whitewater" } else { "" };
            print_error(&format!("error: {}{whose}", error::format_error(&error)));
            exit
        }
        Err(_) => {
            print_error("error: whitewater panicked; this is a bug in whitewater");
            Exit::Internal
        }
    };
    ExitCode::from(progress::check_stdout(exit).code())
}

fn dispatch(command: Command) -> anyhow::Result<Exit> {
    match command {
        Command::Run(arguments) => run::run(&arguments),
        Command::Compare(arguments) => compare::run(*arguments),
        Command::Check(arguments) => check::run(&arguments),
        Command::Replay(arguments) => replay::run(&arguments),
        Command::Shrink(arguments) => shrink::run(&arguments),
        Command::ReplayJournal(arguments) => replay_journal::run(&arguments),
        Command::Report(arguments) => report::run(&arguments),
        Command::Nightly(arguments) => nightly::run(&arguments),
        Command::Config(arguments) => config::run(&arguments),
        Command::Init(arguments) => init::run(&arguments),
        Command::Try(arguments) => try_target::run(&arguments),
        Command::Doctor(arguments) => doctor::run(&arguments),
        Command::Faults(arguments) => doctor::faults(&arguments),
        Command::Ls(arguments) => stored::ls(&arguments),
        Command::Show(arguments) => stored::show(&arguments),
        Command::Prune(arguments) => prune::run(&arguments),
        Command::Export(arguments) => export::run(&arguments),
        Command::Serve(arguments) => serve::run(&arguments),
        Command::Completions(arguments) => Ok(super::completions(&arguments)),
        Command::Man(arguments) => super::man(&arguments),
        Command::Cluster(arguments) => cluster::run(arguments),
        Command::Kv(arguments) => kv::run(arguments),
        Command::Server(arguments) => server::run(*arguments),
        Command::Sim(arguments) => sim::run(&arguments),
        Command::Mutants(arguments) => mutation_test::mutants(&arguments),
        Command::Power(arguments) => mutation_test::run(&arguments),
        Command::Bench(arguments) => bench::run(arguments),
    }
}
