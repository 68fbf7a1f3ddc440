//! `whitewater check`: checks a stored run again, or a history file from any source.

mod arguments;
mod output;
mod record;

use std::env;
use std::fs::File;
use std::io::{self, BufWriter, Read, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use anyhow::Context;
use whitewater_checker::internal::check_run_reduced_with_report;
use whitewater_checker::internal::coordination::{
    CheckedFile, check_coordination, check_stream, is_coordination, recognize_stream,
};
use whitewater_checker::internal::{Checked, check_run_in_detail};
use whitewater_checker::store::run_folder::{HISTORY, RUN};
use whitewater_checker::{CheckError, Options, Verdict, objectives_of_run};
use whitewater_engine::error::failed;
use whitewater_engine::machine::environment;
use whitewater_history::generate::generate;
use whitewater_history::history::{self, History};
use whitewater_history::internal::{file, read_mapped, read_mapped_from};
use whitewater_history::options::{Progress, ProgressSink};
use whitewater_history::{check_source, check_source_at};
use whitewater_processes::OWN_PROGRAM;
use whitewater_reports::{write_calls, write_checked, write_history};

use crate::conformance;
use crate::console::archive::{self, OpenedRun};
use crate::console::exit::{Exit, SetupError, expected, usage};
use crate::console::invocation;
use crate::console::progress::{Verbosity, print, print_error, print_json};
use crate::console::stored_runs::find_run;
use crate::console::stored_runs::read_record;
use crate::console::task_progress::TaskProgress;
pub(crate) use arguments::CheckArguments;
use arguments::Synthetic;
use output::Outcome;
pub(crate) use output::checks;
use record::{StoredVerdict, must_keep};

const STANDARD_INPUT: &str = "-";

pub(crate) fn run(arguments: &CheckArguments) -> anyhow::Result<Exit> {
    if arguments.memory.is_some() {
        restart_with_eager_purge();
    }
    // Reading uses the global pool, so --threads must limit that too.
    let _ = rayon::ThreadPoolBuilder::new().num_threads(arguments.threads).build_global();
    let path = Path::new(&arguments.subject);
    let in_store =
        history::in_store(path).filter(|_| !whitewater_checker::store::run_folder::is_run(path));
    let path = in_store.as_deref().unwrap_or(path);
    let is_standard_input = arguments.subject == STANDARD_INPUT;
    if is_standard_input && (arguments.generate.is_some() || arguments.export.is_some()) {
        return Err(usage(
            "--generate and --export need a file; they cannot be used with standard input",
        ));
    }
    if let Some(settings) = arguments.generate {
        let unused = arguments.checking_options();
        if !unused.is_empty() {
            print(&format!(
                "note: --generate checks nothing, so it ignores {}\n",
                unused.join(", ")
            ));
        }
        return write_generated(path, settings);
    }
    let has_calls = !is_standard_input
        && !whitewater_checker::store::run_folder::is_run(path)
        && is_coordination(path);
    let is_archive = archive::is_archive(path);
    // If a path cannot be examined, reading it gives the reason.
    let is_forbidden =
        path.try_exists().is_err_and(|it| it.kind() == io::ErrorKind::PermissionDenied);
    let is_history = has_calls
        || is_standard_input
        || is_forbidden
        || path.exists() && !path.is_dir() && !is_archive;
    // A mistyped file name must not be taken for a run whose options are wrong.
    if !is_history && !path.exists() {
        find_run(&arguments.store.open(), &arguments.subject)?;
    }
    if arguments.write && is_archive {
        return Err(usage("--write needs a run folder; an exported archive cannot be changed"));
    }
    if arguments.write && is_history {
        return Err(usage(format!("--write needs a run; a history file has no {RUN}")));
    }
    if is_history && arguments.events.is_some() {
        return Err(usage("--events needs a run; a history file has no events"));
    }
    if !is_history && (!arguments.assumptions().is_empty() || arguments.map.is_some()) {
        return Err(usage(format!(
            "--map, --absent and --assume apply only to a history file; to use them on a run, check its {HISTORY}"
        )));
    }
    if !is_history && arguments.consistency.is_some() {
        return Err(usage(format!(
            "--consistency applies only to a history file, because a run is checked at the level in its plan; to use another level, check its {HISTORY}"
        )));
    }
    let work = Arc::new(TaskProgress::start("reading", Verbosity::new(arguments.json)));
    let options = Options { progress: Some(sink(work.clone())), ..arguments.options() };
    let outcome = match is_history {
        true if has_calls => {
            check_watches_and_leases(arguments, || check_coordination(path, &options))?
        }
        true => check_history_file(arguments, path, &options)?,
        false => check_stored_run(arguments, &options, &work)?,
    };
    drop((options, work));
    Ok(print_outcome(arguments, &outcome))
}

/// Prints the verdict, and then any errors from writing output files. Those errors never hide a
/// violation.
fn print_outcome(arguments: &CheckArguments, outcome: &Outcome) -> Exit {
    let Outcome { analysis, objectives, unwritten, .. } = outcome;
    match arguments.json {
        true => print_json(&outcome.json()),
        false => print(&outcome.text(arguments.verbose)),
    }
    let (exit, control) =
        expected(arguments.expect.as_ref(), analysis.verdict, &analysis.broken(), objectives);
    control.iter().for_each(|it| print_error(&it.message));
    let junit = arguments.outputs().and_then(|it| it.junit).filter(|_| unwritten.is_empty());
    let rewritten = control.zip(junit).and_then(|(control, path)| {
        std::fs::write(path, control.junit("history", ""))
            .context("write the requested reports")
            .err()
    });
    let unwritten = unwritten.iter().chain(&rewritten);
    unwritten.clone().for_each(|error| {
        print_error(&format!("error: {}", whitewater_engine::error::format_error(error)))
    });
    Exit::worst(unwritten.map(Exit::from_error).chain([exit]))
}

fn check_stored_run(
    arguments: &CheckArguments,
    options: &Options,
    work: &TaskProgress,
) -> anyhow::Result<Outcome> {
    let store = arguments.store.open();
    let opened = OpenedRun::open(&store, &arguments.subject)?;
    let folder = &opened.folder;
    // Writing would replace files that the running process still appends to.
    if arguments.write && folder.is_running() {
        let id = &folder.id;
        return Err(usage(format!(
            "{id} is still running; wait until it has ended before using --write"
        )));
    }
    let _kept = arguments.write.then(|| folder.lock_in_use()).flatten();
    let exported = arguments.export.as_deref().map(|target| {
        let source = history::read(&HISTORY.path(&folder.path), options).map_err(refused)?;
        export(&source.history, target)
    });
    let replayed = (arguments.events.is_none() && conformance::has_journals(&folder.path))
        .then(|| conformance::replay_all(&folder.path, work));
    let checked = match arguments.events {
        Some(subset) => check_run_reduced_with_report(&folder.path, options, subset.into())
            .map(|it| (it.0, it.1, Checked::default())),
        None => check_run_in_detail(&folder.path, options, replayed.clone()),
    };
    let (analysis, report, checked) = checked.map_err(refused)?;
    let mut outcome = Outcome::new((analysis, report.unwrap_or_default()));
    outcome.report.notes.extend(arguments.overridden_initial_values());
    if let Some(outputs) = arguments.outputs() {
        let written = write_checked(&folder.path, &outcome.analysis, outputs);
        outcome.unwritten.extend(written.context("write the requested reports").err());
    }
    outcome.progress_required = checked.progress.as_ref().map(|it| it.share);
    outcome.run = Some(opened.archive().unwrap_or(&folder.path).to_owned());
    outcome.objectives = objectives_of_run(&folder.path).map_err(refused)?;
    let now = StoredVerdict {
        verdict: outcome.analysis.verdict,
        broken: outcome.analysis.broken(),
        judged: Some(environment::checker_info(options)),
        objectives: outcome.objectives.clone(),
    };
    // An unreadable record must not prevent the check.
    let then = read_record(folder).ok().flatten().map(StoredVerdict::from_record);
    if arguments.write {
        let is_final = then.as_ref().is_some_and(|then| must_keep(then.verdict, &outcome.analysis));
        let written = match is_final {
            true => {
                print_error(&format!("{RUN} was not changed; delete it to have it written again"));
                Ok(())
            }
            false => record::write(
                &store,
                folder,
                (&outcome.analysis, &checked, &now),
                replayed.as_deref(),
            ),
        };
        outcome.unwritten.extend(written.err());
    }
    outcome.unwritten.extend(exported.and_then(Result::err));
    outcome.recorded = then.filter(|then| !then.agrees(&now)).map(|then| [then, now]);
    Ok(outcome)
}

/// Checks a history file or standard input.
fn check_history_file(
    arguments: &CheckArguments,
    path: &Path,
    options: &Options,
) -> anyhow::Result<Outcome> {
    let (name, stream): (_, Option<Box<dyn Read + Send>>) =
        match arguments.subject == STANDARD_INPUT {
            true => ("standard input".to_owned(), Some(Box::new(io::stdin()))),
            false => (
                path.display().to_string(),
                file::pipe(path).map_err(refused)?.map(|it| Box::new(it) as _),
            ),
        };
    let source = match stream.map(recognize_stream) {
        Some(Ok((true, stream))) => {
            return check_watches_and_leases(arguments, || check_stream(&name, stream, options));
        }
        Some(Ok((false, stream))) => {
            read_mapped_from(&name, stream, arguments.map.as_ref(), options)
        }
        Some(Err(error)) => Err(CheckError::read(name.as_ref())(error)),
        None => read_mapped(path, arguments.map.as_ref(), options),
    };
    let mut source = source.map_err(refused)?;
    source.history.assume(&arguments.assumptions());
    let exported = arguments.export.as_deref().map(|target| export(&source.history, target));
    let checked = match arguments.consistency {
        Some(level) => check_source_at(&name, &source, level, options),
        None => check_source(&name, &source, options),
    };
    let mut outcome = Outcome::new(checked.map_err(refused)?);
    outcome.report.notes.extend(arguments.overridden_initial_values());
    if let Some(outputs) = arguments.outputs() {
        let options = arguments.history_options();
        let options = options.iter().flat_map(|(name, value)| [*name, value]);
        let again = invocation::command(["check", &arguments.subject].into_iter().chain(options));
        let written = write_history(&source.history, &outcome.analysis, (&name, &again), outputs);
        outcome.unwritten.extend(written.context("write the requested reports").err());
    }
    outcome.unwritten.extend(exported.and_then(Result::err));
    Ok(outcome)
}

fn check_watches_and_leases(
    arguments: &CheckArguments,
    check: impl FnOnce() -> Result<CheckedFile, CheckError>,
) -> anyhow::Result<Outcome> {
    let others = arguments.export.is_some().then_some("--export");
    if let Some(flag) = arguments.history_options().iter().map(|it| it.0).chain(others).next() {
        return Err(usage(format!(
            "{flag} does not apply to a file of watches or leases; remove it"
        )));
    }
    let CheckedFile { analysis, report, records } = check().map_err(refused)?;
    let mut outcome = Outcome::new((analysis, report));
    if let Some(outputs) = arguments.outputs() {
        let again = invocation::command(["check", &arguments.subject]);
        let written =
            write_calls(&records, &outcome.analysis, (&arguments.subject, &again), outputs);
        outcome.unwritten.extend(written.context("write the requested reports").err());
    }
    Ok(outcome)
}

/// Shows progress in bytes while the history is read, and then in keys.
fn sink(work: Arc<TaskProgress>) -> ProgressSink {
    ProgressSink::new(move |progress| match progress {
        Progress::Reading { bytes, bytes_total } => {
            work.update("reading", bytes, bytes_total, "bytes");
        }
        Progress::Checking { keys_total: 0, .. } => work.update("searching for an order", 0, 0, ""),
        Progress::Checking { keys, keys_total } if keys == keys_total => {
            work.update("analyzing the result", 0, 0, "");
        }
        Progress::Checking { keys, keys_total } => {
            work.update("checking", keys, keys_total, "keys")
        }
    })
}

fn export(history: &History, target: &Path) -> anyhow::Result<()> {
    let write = || history::export::edn(history, &mut File::create(target)?);
    write().map_err(|error| {
        SetupError::Environment(failed(&format!("write {}", target.display()), &error)).into()
    })
}

fn write_generated(path: &Path, settings: Synthetic) -> anyhow::Result<Exit> {
    let write = || {
        let mut file = BufWriter::new(File::create_new(path)?);
        let planted = match settings {
            Synthetic::Operations(settings) => generate(settings, &mut file)?,
            Synthetic::Transactions(settings) => settings.write(&mut file).map(|()| true)?,
        };
        file.flush()?;
        std::io::Result::Ok(planted)
    };
    let planted = write().map_err(|error| {
        SetupError::Environment(failed(&format!("write {}", path.display()), &error))
    })?;
    if !planted {
        print("note: the history is too short to contain the requested violation\n");
    }
    print(&format!("wrote {}\n", path.display()));
    Ok(Exit::from_verdict(Verdict::Pass))
}

/// Invalid input is a usage error. An I/O failure is an environment error.
fn refused(error: CheckError) -> anyhow::Error {
    match error {
        CheckError::Read { path, source } if source.kind() == io::ErrorKind::InvalidData => {
            SetupError::Usage(format!("{}: {source}", path.display())).into()
        }
        CheckError::Read { path, source } => {
            SetupError::Environment(failed(&format!("read {}", path.display()), &source)).into()
        }
        other => SetupError::Usage(other.to_string()).into(),
    }
}

/// How many milliseconds mimalloc keeps freed pages:
/// <https://microsoft.github.io/mimalloc/environment.html>.
const PURGE_DELAY: &str = "MIMALLOC_PURGE_DELAY";

/// Restarts this program once, with mimalloc set to return freed memory immediately. Otherwise the
/// pages of outgrown hash tables would add to the memory that `--memory` allows. A restart is
/// needed because the allocator reads its settings before `main`.
///
/// Does nothing if the user has set the delay, or if the restart fails.
fn restart_with_eager_purge() {
    if env::var_os(PURGE_DELAY).is_some() {
        return;
    }
    let mut arguments = env::args_os();
    let name = arguments.next().unwrap_or_default();
    // `exec` returns only if it failed.
    let _ = Command::new(OWN_PROGRAM).arg0(name).args(arguments).env(PURGE_DELAY, "0").exec();
}
