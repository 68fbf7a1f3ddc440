//! Defines the subcommands and parses the command line.
//!
//! Each command owns its flags; shared flags are in [`crate::console::flags`]. This module adjusts clap's
//! behaviour for all flags in three ways:
//! - A negative number is a value, not a flag.
//! - An error about a value from the environment names the variable.
//! - The standard library's parse errors are replaced by messages that say which input was
//!   expected.

mod bundled;
mod check;
mod dispatch;
mod doctor;
#[cfg(test)]
mod generated;
mod init;
mod run;
mod stored;
mod try_target;

use std::ffi::OsString;
use std::fs;
use std::path::PathBuf;

use anyhow::Context;
use clap::builder::Styles;
use clap::error::ErrorKind;
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use clap_complete::Shell;

use crate::campaign::nightly::config;
use crate::campaign::{compare, mutation_test, nightly, replay, shrink};
use crate::commands::bundled::{bench, cluster, kv, replay_journal, server, sim};
use crate::commands::stored::{export, prune, report, serve};
use crate::console::exit::Exit;
use crate::console::flags::{RunArguments, reword_parse_error};
use crate::console::progress::print_raw;
pub use dispatch::main;

/// Jepsen-style chaos testing for Raft: inject faults, then check linearizability
#[derive(Debug, Parser)]
#[command(name = "whitewater", version = whitewater_engine::version::text(), propagate_version = true)]
#[command(help_template = help_template(), after_help = EXIT_CODES)]
pub(crate) struct Cli {
    /// The command to run.
    #[command(subcommand)]
    pub(crate) command: Command,
}

const EXIT_CODES: &str = "\
Exit codes:
  0    Pass
  1    Violation
  2    Usage or configuration error
  3    Undecided: too little was tested, or the checker ran out of budget
  4    Environment error: port, permissions, disk, or no healthy cluster
  5    Pass, but a service-level objective (--slo) was missed
  70   Internal error
  130  Interrupted by SIGINT; the data recorded so far is kept
  143  Terminated by SIGTERM; the data recorded so far is kept

Start with `whitewater doctor`, then `whitewater run --time 20s`.
Run `whitewater help COMMAND` for a command's options and examples.";

/// The headings of `--help`, each with the commands listed under it.
const GROUPS: [(&str, &[&str]); 6] = [
    ("Run tests", &["run", "nightly", "compare", "check"]),
    ("Set up", &["doctor", "init", "try", "faults", "config", "completions", "man"]),
    ("Debug a failure", &["replay", "shrink", "export"]),
    ("Manage stored runs", &["ls", "show", "report", "serve", "prune"]),
    ("Use the bundled server", &["cluster", "kv", "server", "sim", "bench", "replay-journal"]),
    ("Test the tester", &["mutants", "mutation-test"]),
];

/// The layout of the top-level help. clap cannot group subcommands, so they are listed here.
fn help_template() -> String {
    let styles = Styles::default();
    let (header, literal) = (styles.get_header(), styles.get_literal());
    let commands = Command::augment_subcommands(clap::Command::new("whitewater"));
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        template += &format!("\n{header}{heading}:{header:#}\n");
        for command in names.iter().filter_map(|name| commands.find_subcommand(name)) {
            let about = command.get_about().unwrap_or_default();
            template += &format!("  {literal}{:<14}{literal:#}  {about}\n", command.get_name());
        }
    }
    template + &format!("\n{header}Options:{header:#}\n{{options}}{{after-help}}")
}

/// The subcommands. Each visible one must also be listed in [`GROUPS`].
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Start a cluster, inject faults and check the history
    Run(Box<RunArguments>),
    /// Run a campaign: many scenarios and seeds, with controls
    Nightly(Box<nightly::NightlyArguments>),
    /// Create a whitewater.toml, or a target file for your server
    Init(init::InitArguments),
    /// Print the resolved configuration or its schema
    Config(config::ConfigArguments),
    /// Smoke-test a target file
    Try(try_target::TryArguments),
    /// Compare two builds of a server under the same faults
    Compare(Box<compare::CompareArguments>),
    /// Check a stored run or a history file, without a cluster
    Check(Box<check::CheckArguments>),
    /// Repeat a failed run and measure how often it fails
    Replay(replay::ReplayArguments),
    /// Find a smaller plan that causes the same violation
    Shrink(shrink::ShrinkArguments),
    /// Replay node journals and check that the outputs match
    ReplayJournal(replay_journal::ReplayJournalArguments),
    /// Regenerate a run's report, or merge campaign shards
    Report(report::ReportArguments),
    /// Check that this machine can inject each kind of fault
    Doctor(doctor::DoctorArguments),
    /// List the faults, and which ones a target supports
    Faults(doctor::FaultsArguments),
    /// List stored runs
    Ls(stored::LsArguments),
    /// Print the results of a stored run
    Show(stored::ShowArguments),
    /// Delete old runs
    Prune(prune::PruneArguments),
    /// Pack a run into one file for a bug report
    Export(export::ExportArguments),
    /// Browse stored runs and the current run in a web browser
    Serve(serve::ServeArguments),
    /// Print a shell completion script
    Completions(CompletionsArguments),
    /// Print or install the man pages
    Man(ManArguments),
    /// Start a local cluster to experiment with
    Cluster(cluster::ClusterArguments),
    /// Send a request to a cluster: put, get, cas and more
    Kv(kv::KvArguments),
    /// Run one node of the bundled server
    Server(Box<server::ServerArguments>),
    /// Test the server in a deterministic simulator
    Sim(sim::SimArguments),
    /// List the mutants: server variants with a deliberate bug
    Mutants(mutation_test::MutantsArguments),
    /// Measure how often and how quickly mutants are detected
    #[command(name = "mutation-test", alias = "power")]
    Power(mutation_test::MutationTestArguments),
    /// Benchmark throughput, latency and failover time
    Bench(bench::BenchArguments),
}

#[derive(Debug, Args)]
#[command(after_help = COMPLETIONS_EXAMPLES)]
pub(crate) struct CompletionsArguments {
    /// The shell to generate completions for
    #[arg(value_enum)]
    shell: Shell,
}

const COMPLETIONS_EXAMPLES: &str = "\
Examples:
  # bash
  whitewater completions bash > ~/.local/share/bash-completion/completions/whitewater
  # zsh (DIR must be in $fpath)
  whitewater completions zsh > DIR/_whitewater
  # fish
  whitewater completions fish > ~/.config/fish/completions/whitewater.fish";

pub(crate) fn completions(arguments: &CompletionsArguments) -> Exit {
    let mut command = Cli::command();
    let name = command.get_name().to_owned();
    let mut text = Vec::new();
    clap_complete::generate(arguments.shell, &mut command, name, &mut text);
    print_raw(&String::from_utf8_lossy(&text));
    Exit::Pass
}

#[derive(Debug, Args)]
#[command(after_help = MAN_EXAMPLES)]
pub(crate) struct ManArguments {
    /// Write one page per command into DIR, instead of printing the main page
    #[arg(value_name = "DIR")]
    folder: Option<PathBuf>,
}

const MAN_EXAMPLES: &str = "\
Examples:
  # Read the main page
  whitewater man | man -l -
  # Install all pages, so that `man whitewater-run` works
  whitewater man ~/.local/share/man/man1";

pub(crate) fn man(arguments: &ManArguments) -> anyhow::Result<Exit> {
    let command = Cli::command();
    match &arguments.folder {
        Some(folder) => {
            let named = || format!("write the man pages to {}", folder.display());
            fs::create_dir_all(folder).with_context(named)?;
            clap_mangen::generate_to(command, folder).with_context(named)?;
        }
        None => {
            let mut page = Vec::new();
            clap_mangen::Man::new(command).render(&mut page).context("write the man page")?;
            print_raw(&String::from_utf8_lossy(&page));
        }
    }
    Ok(Exit::Pass)
}

/// Parses the command line, or exits: with code 0 after help or version, and with code 2 after a
/// usage error.
pub(crate) fn parse_or_exit() -> Cli {
    let words = join_negative_values(std::env::args_os());
    match parse(&words) {
        Ok(cli) => cli,
        Err(error) if !error.use_stderr() => error.exit(),
        Err(error) => {
            let plain = error.render().to_string();
            let message = reword_error(&plain, &words, |name| std::env::var_os(name).is_some());
            if message == plain {
                error.exit();
            }
            anstream::eprint!("{message}");
            std::process::exit(i32::from(Exit::Usage.code()));
        }
    }
}

fn parse(words: &[OsString]) -> Result<Cli, clap::Error> {
    let mut command = Cli::command();
    let matches = command.try_get_matches_from_mut(words)?;
    Cli::from_arg_matches(&matches).map_err(|error| match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => error,
        _ => error.format(&mut command),
    })
}

/// Joins `--seed -1` into `--seed=-1`. This is safe because no flag begins with a digit.
fn join_negative_values(words: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let mut joined: Vec<OsString> = Vec::new();
    let mut are_flags_over = false;
    for word in words {
        are_flags_over |= word == "--";
        let text = word.to_string_lossy();
        let is_negative = text
            .strip_prefix('-')
            .is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit() || c == '.'));
        match joined.last_mut().filter(|_| is_negative && !are_flags_over) {
            Some(flag) if is_long_flag(flag) => {
                flag.push("=");
                flag.push(word);
            }
            _ => joined.push(word),
        }
    }
    joined
}

fn is_long_flag(word: &OsString) -> bool {
    let word = word.to_string_lossy();
    word.len() > 2 && word.starts_with("--") && !word.contains('=')
}

/// Rewords a clap error. If the bad value came from the environment, the message names the
/// variable.
fn reword_error(plain: &str, words: &[OsString], is_set: impl Fn(&str) -> bool) -> String {
    let mut message = reword_parse_error(plain);
    for (flag, variable) in variables(&Cli::command()) {
        let is_typed = words.iter().any(|word| {
            let word = word.to_string_lossy();
            word == flag || word.strip_prefix(&flag).is_some_and(|rest| rest.starts_with('='))
        });
        if is_typed || !is_set(&variable) {
            continue;
        }
        // clap prints '--time <DURATION>', or '--journal' for a flag without a value.
        let quotes: Vec<String> = message
            .split('\'')
            .filter(|quote| *quote == flag || quote.starts_with(&format!("{flag} <")))
            .map(|quote| format!("'{quote}'"))
            .collect();
        for quote in quotes.into_iter().collect::<std::collections::BTreeSet<_>>() {
            let named = format!("environment variable {variable}, which sets {quote}");
            message = message.replacen(&quote, &named, 1);
        }
    }
    message
}

/// Every flag that has an environment variable, in all commands, as in `("--time",
/// "WHITEWATER_TIME")`.
fn variables(command: &clap::Command) -> Vec<(String, String)> {
    let of_argument = |argument: &clap::Arg| {
        let variable = argument.get_env()?.to_str()?.to_owned();
        Some((format!("--{}", argument.get_long()?), variable))
    };
    let mut all: Vec<_> = command.get_arguments().filter_map(of_argument).collect();
    all.extend(command.get_subcommands().flat_map(variables));
    all.sort();
    all.dedup();
    all
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    /// Users copy the examples in the help verbatim.
    #[test]
    fn every_command_has_examples_and_they_can_be_typed() {
        let commands = Cli::command();
        for one in commands.get_subcommands().filter(|one| !one.is_hide_set()) {
            // The examples of `config` are on its subcommands.
            let used: Vec<_> =
                one.get_subcommands().filter(|it| it.get_after_help().is_some()).collect();
            let helps = used.into_iter().chain([one]);
            let helps = helps.filter_map(|it| it.get_after_help().or(it.get_after_long_help()));
            let help = helps.map(ToString::to_string).collect::<Vec<_>>().join("\n");
            let examples: Vec<&str> =
                help.lines().filter_map(|line| Some(line.split_once("  whitewater ")?.1)).collect();
            assert!(!examples.is_empty(), "{} has none", one.get_name());
            for example in examples {
                let example = example.replace("$(openssl rand -hex 16)", "TOKEN");
                let typed = example.split("  ").next().unwrap().split(['>', '|']).next().unwrap();
                let words = std::iter::once("whitewater").chain(typed.split_whitespace());
                if let Err(error) = Cli::try_parse_from(words) {
                    panic!("`whitewater {typed}`: {error}");
                }
            }
        }
    }

    #[test]
    fn completions_and_man_pages_cover_every_command() {
        for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
            let parsed = Cli::try_parse_from(["whitewater", "completions", shell]);
            assert!(parsed.is_ok(), "{shell}");
        }
        let folder = tempfile::tempdir().unwrap();
        let words = ["whitewater", "man", folder.path().to_str().unwrap()];
        let Command::Man(arguments) = Cli::try_parse_from(words).unwrap().command else { panic!() };
        man(&arguments).unwrap();
        for one in Cli::command().get_subcommands().filter(|one| !one.is_hide_set()) {
            let page = folder.path().join(format!("whitewater-{}.1", one.get_name()));
            let text = fs::read_to_string(&page).unwrap();
            assert!(text.contains(".SH SYNOPSIS"), "{}", page.display());
        }
    }

    fn words(line: &str) -> Vec<OsString> {
        join_negative_values(line.split(' ').map(OsString::from))
    }

    /// The error shown to the user, or `None` if the arguments are accepted.
    fn refusal(words: &[OsString]) -> Option<(ErrorKind, String)> {
        let error = parse(words).err()?;
        Some((error.kind(), reword_parse_error(&error.render().to_string())))
    }

    /// `(subcommand path, flag)` for every flag that takes a value. The flag ends in `=` if it
    /// requires one.
    fn flags(command: &clap::Command, path: &[String]) -> Vec<(Vec<String>, String)> {
        let with_value = |argument: &&clap::Arg| argument.get_action().takes_values();
        let named = |argument: &clap::Arg| {
            let equals = if argument.is_require_equals_set() { "=" } else { "" };
            Some((path.to_vec(), format!("--{}{equals}", argument.get_long()?)))
        };
        let mut all: Vec<_> =
            command.get_arguments().filter(with_value).filter_map(named).collect();
        for sub in command.get_subcommands() {
            let path: Vec<String> =
                path.iter().cloned().chain([sub.get_name().to_owned()]).collect();
            all.extend(flags(sub, &path));
        }
        all
    }

    /// Flags that take a path or free text. The parser accepts any value, which is validated when
    /// it is used.
    const FREE_TEXT: &str = "\
        --a --a-server-arg --absent --b --b-server-arg --client-address --cluster-id --config --covered \
        --data-dir --endpoints --enter --expect --export --initial --journal --junit --known --merge \
        --night --other-server --peer --plan --profile --program --proto --report --runs-dir --server \
        --server-arg --target --tls-ca --tls-cert --tls-key --token --trace \
        --diff --line-coverage-path --signature --failure --reproducer";

    #[test]
    fn every_flag_with_a_bad_value_is_named_with_the_value_and_what_was_expected() {
        let command = {
            let mut command = Cli::command();
            command.build();
            command
        };
        let flags = flags(&command, &[]);
        assert!(flags.len() > 60, "{}", flags.len());
        let mut free = BTreeSet::new();
        for (path, flag) in flags {
            for bad in ["b@d", "-1", "-5s", "1.5.x"] {
                let mut line = vec![OsString::from("whitewater")];
                line.extend(path.iter().map(OsString::from));
                match flag.ends_with('=') {
                    true => line.push(OsString::from(format!("{flag}{bad}"))),
                    false => line.extend([OsString::from(&flag), OsString::from(bad)]),
                }
                let at =
                    line.iter().map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ");
                match refusal(&join_negative_values(line)) {
                    // Some flags accept negative numbers.
                    None | Some((ErrorKind::MissingRequiredArgument, _)) if bad == "-1" => {}
                    None | Some((ErrorKind::MissingRequiredArgument, _)) => {
                        free.insert(flag.clone());
                    }
                    Some((ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand, _))
                    | Some((ErrorKind::MissingSubcommand, _)) => {}
                    Some((_, message)) => {
                        let first = message.lines().next().unwrap_or_default();
                        assert!(
                            first.contains(flag.trim_end_matches('=')) && first.contains(bad),
                            "{at}: {message}"
                        );
                        let expects = [
                            "expected",
                            "possible values",
                            "is not in",
                            "known are",
                            // A list of the choices, as in "the mutants are …".
                            "s are ",
                            "for example",
                            "of the form",
                            "such as",
                            "is not a ",
                        ];
                        assert!(
                            expects.iter().any(|word| message.contains(word)),
                            "{at}: {message}"
                        );
                        assert!(!message.contains("found in string"), "{at}: {message}");
                    }
                }
            }
        }
        let unknown: Vec<_> =
            free.iter().filter(|flag| FREE_TEXT.split(' ').all(|it| it != *flag)).collect();
        assert!(unknown.is_empty(), "these take any text: {unknown:?}");
    }

    #[test]
    fn every_variable_with_a_bad_value_is_named() {
        for (flag, variable) in variables(&Cli::command()) {
            let plain = format!("error: invalid value 'b@d' for '{flag} <VALUE>': expected that\n");
            let message = reword_error(&plain, &words("whitewater run"), |name| name == variable);
            assert!(message.contains(&format!("environment variable {variable}, ")), "{message}");
            let typed = words(&format!("whitewater run {flag} b@d"));
            assert_eq!(
                reword_error(&plain, &typed, |_| true),
                plain,
                "a flag on the command line is reported as a flag"
            );
        }
    }

    #[test]
    fn a_negative_number_is_a_value() {
        let cases = [
            ("run --seed -1", "run --seed=-1"),
            ("run --time -5s", "run --time=-5s"),
            ("run --seed=-1", "run --seed=-1"),
            ("kv put k -1", "kv put k -1"),
            ("cluster -- --seed -1", "cluster -- --seed -1"),
            ("run -q --rate -.5", "run -q --rate=-.5"),
        ];
        for (line, expected) in cases {
            let expected: Vec<OsString> = expected.split(' ').map(OsString::from).collect();
            assert_eq!(words(line), expected, "{line}");
        }
        let (_, message) = refusal(&words("whitewater run --seed -1")).unwrap();
        assert!(
            message.contains("'-1' for '--seed <N>': expected a whole number, 0 or more"),
            "{message}"
        );
    }

    #[test]
    fn help_is_ascii_and_describes_every_flag() {
        fn each(command: &mut clap::Command) {
            let help = command.render_long_help().to_string();
            assert!(help.is_ascii(), "{help}");
            for argument in command.get_arguments() {
                assert!(argument.get_help().is_some(), "{} {argument}", command.get_name());
            }
            command.get_subcommands_mut().for_each(each);
        }
        let mut command = Cli::command();
        command.build();
        each(&mut command);
    }

    #[test]
    fn help_lists_every_visible_command_once() {
        let mut command = Cli::command();
        let visible = command.get_subcommands().filter(|it| !it.is_hide_set());
        let mut rows: Vec<String> = visible
            .map(|it| format!("  {:<14}  {}", it.get_name(), it.get_about().unwrap()))
            .collect();
        let help = command.render_help().to_string();
        let (commands, _) = help.split_once("Options:").unwrap();
        let mut listed: Vec<&str> = commands.lines().filter(|it| it.starts_with("  ")).collect();
        rows.sort();
        listed.sort_unstable();
        assert_eq!(listed, rows);
        assert_eq!(GROUPS.iter().map(|(_, names)| names.len()).sum::<usize>(), rows.len());
    }

    #[test]
    fn help_fits_in_80_columns_without_wrapping() {
        let help = |width| Cli::command().term_width(width).render_help().to_string();
        assert_eq!(help(80), help(500));
        assert_eq!(help(80).lines().find(|line| line.len() > 80), None);
    }

    #[test]
    fn every_option_of_run_has_a_heading() {
        let command = Cli::command();
        for argument in command.find_subcommand("run").unwrap().get_arguments() {
            let is_grouped = argument.is_hide_set() || argument.get_help_heading().is_some();
            assert!(is_grouped, "{}", argument.get_id());
        }
    }

    #[test]
    fn power_is_an_alias_of_mutation_test() {
        for name in ["mutation-test", "power"] {
            let cli = Cli::try_parse_from(["whitewater", name, "--runs", "2"]).unwrap();
            assert!(matches!(cli.command, Command::Power(_)), "{name}");
        }
    }

    #[test]
    fn help_lists_every_exit_code() {
        let help = Cli::command().render_long_help().to_string();
        for exit in Exit::ALL {
            let code = exit.code().to_string();
            assert!(
                help.split(|c: char| !c.is_ascii_digit()).any(|word| word == code),
                "{exit:?} {code} is not in: {help}"
            );
        }
    }
}
