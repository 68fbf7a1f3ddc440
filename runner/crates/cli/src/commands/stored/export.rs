//! `whitewater export`: packs a run into one file for a bug report, with absolute paths, user names
//! and host names redacted.
//!
//! A path becomes `PATH/` plus its last component, which is enough to understand a log line. User
//! and host names are replaced in logs, and in log text that was copied into records and reports. A
//! name that makes up a whole JSON string is kept, because it is then one of this tool's own keys
//! or values.

use std::borrow::Cow;
use std::fs::{self, File};
use std::io::{BufRead, BufWriter, Write};
use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::Args;
use jiff::Timestamp;
use regex::{Captures, Regex};
use whitewater_checker::internal::{EXECUTION, TURNS};
use whitewater_checker::store::run_folder::{
    EXPLANATION, Environment, FAULTS, JUNIT, LATEST, LOGS, PLAN, REPORT, RUN, RunRecord,
    SHRUNK_PLAN, SUMMARY, file_text, write_json, write_whole,
};
use whitewater_engine::machine::environment;
use whitewater_engine::node_log::open_log;
use whitewater_engine::run::deterministic::Execution;
use whitewater_processes::OWN_PROGRAM;

use crate::console::archive::{self, EXTENSION};
use crate::console::exit::{Exit, usage};
use crate::console::flags::StoreArguments;
use crate::console::invocation;
use crate::console::progress::{Verbosity, print};
use crate::console::scratch::Scratch;
use crate::console::stored_runs::find_run;
use crate::console::task_progress::TaskProgress;

#[derive(Debug, Args)]
#[command(after_help = CONTENT)]
pub(crate) struct ExportArguments {
    /// The run: a folder, an id prefix, `latest` or `last-failed`
    #[arg(default_value = LATEST)]
    run: String,
    /// Output file [default: ID.tgz in the current folder]
    file: Option<PathBuf>,
    #[command(flatten)]
    store: StoreArguments,
}

const CONTENT: &str = "\
Examples:
  # Export the newest run with a violation
  whitewater export last-failed
  # Export a specific run to a specific file
  whitewater export 7f3a stale-read.tgz

The file contains the plan, history, faults, status polls, traces, Raft events,
logs, witness, verdict and report. It omits the nodes' data and journals, details of
the machine, and user and host names. Absolute paths keep only their last part.
The exception is the execution.json of a deterministic run, which `replay` needs.

`check` and `show` accept the file in place of a run. To get its report, run
`whitewater check FILE --report PAGE.html`.";

pub(crate) fn run(arguments: &ExportArguments) -> anyhow::Result<Exit> {
    let store = arguments.store.open();
    let folder = find_run(&store, &arguments.run)?;
    if folder.is_running() {
        return Err(usage(format!(
            "{} is still running; export it after it has finished",
            folder.id
        )));
    }
    let target = arguments.file.clone();
    let target = target.unwrap_or_else(|| PathBuf::from(format!("{}.{EXTENSION}", folder.id)));
    if target.exists() {
        return Err(usage(format!(
            "{} already exists; choose another file name",
            target.display()
        )));
    }
    let work = TaskProgress::start("packing the run", Verbosity::default());
    let stage = Scratch::with_file("export", Some(archive::partial(&target)))?;
    let copy = stage.path().join(&folder.id);
    let record = RunRecord::read(&folder.path).ok().flatten().unwrap_or_default();
    let host = Some(&record.environment.host).filter(|host| !host.is_empty());
    let host = host.cloned().unwrap_or_else(environment::host);
    let mut paths = vec![folder.path.as_path(), store.root(), stage.path()];
    paths.extend(server_folders(&record));
    let redactor = Redactor::for_this_machine(&host, &paths)?;
    copy_redacted(&folder.path, &copy, &redactor)?;
    redraw(&copy, &redactor)?;
    let started = folder.started().unwrap_or_else(Timestamp::now);
    archive::pack(&copy, u64::try_from(started.as_second()).unwrap_or(0), &target)?;
    drop(work);
    let bytes = fs::metadata(&target).map_or(0, |metadata| metadata.len());
    let name = target.display().to_string();
    print(&format!(
        "{name}  {:.1} MB\ncheck it on any machine with: {}\n",
        bytes as f64 / 1e6,
        invocation::command(["check", &name])
    ));
    if copy.join(EXECUTION).exists() {
        print(&format!(
            "replay it with: {}\nfor that, its {EXECUTION} has the server's full paths and variables such as PATH and HOME\n",
            invocation::command(["replay", &name])
        ));
    }
    Ok(Exit::Pass)
}

/// The local folders that contain the run's server files.
fn server_folders(record: &RunRecord) -> impl Iterator<Item = &Path> {
    let settings = &record.settings;
    let words = settings.server.iter().chain(&settings.setup);
    let values = words.map(|word| Path::new(word.split_once('=').map_or(&**word, |(_, it)| it)));
    let files = record.environment.server_files.keys().map(PathBuf::as_path);
    values.chain(files).filter(|path| path.is_absolute()).filter_map(Path::parent)
}

fn copy_redacted(from: &Path, to: &Path, redactor: &Redactor) -> anyhow::Result<()> {
    let files = archive::files(from).with_context(|| format!("read {}", from.display()))?;
    for (path, plain) in files {
        if [EXECUTION, TURNS].contains(&&*plain) {
            // A replay needs them as they are.
            fs::create_dir_all(to)?;
            fs::copy(&path, to.join(&plain)).with_context(|| format!("copy {}", path.display()))?;
            continue;
        }
        // Plans and fault records contain no names, but one of their words could happen to match a
        // user or host name.
        let is_ours = [PLAN, SHRUNK_PLAN].contains(&&*plain) || plain == FAULTS.to_string();
        let is_log = plain.starts_with(LOGS);
        let input: Box<dyn BufRead> =
            if is_log { Box::new(open_log(&path)?) } else { file_text(&path)? };
        let redact = match is_log {
            true => Redactor::log,
            false if is_ours => Redactor::paths,
            false => Redactor::record,
        };
        copy_text(input, &to.join(&plain), |line| redact(redactor, line))
            .with_context(|| format!("copy {}", path.display()))?;
    }
    // Earlier releases stored the values of all variables.
    if let Some(execution) = Execution::read(to)? {
        write_json(&to.join(EXECUTION), &execution.without_secrets())?;
    }
    let Some(mut record) = RunRecord::read(to)? else { return Ok(()) };
    let files = RunRecord::read(from)?.unwrap_or_default().environment.server_files;
    let shown = |file: PathBuf| match file.to_str() {
        Some(OWN_PROGRAM) | None => file,
        Some(path) => redactor.paths(path).into(),
    };
    // Keep the versions of the server and the tool, but nothing about the machine.
    record.environment = Environment {
        tool_version: record.environment.tool_version,
        tool_commit: record.environment.tool_commit,
        server_version: record.environment.server_version,
        server_digest: record.environment.server_digest,
        server_files: files.into_iter().map(|(file, digest)| (shown(file), digest)).collect(),
        fault_tier: record.environment.fault_tier,
        ..Environment::default()
    };
    write_json(&to.join(RUN), &record).context("write the record")
}

fn copy_text(
    mut input: impl BufRead,
    to: &Path,
    redact: impl Fn(&str) -> String,
) -> anyhow::Result<()> {
    fs::create_dir_all(to.parent().unwrap_or(to))?;
    let mut line = Vec::new();
    let mut output = BufWriter::new(File::create(to)?);
    while input.read_until(b'\n', &mut line)? > 0 {
        output.write_all(redact(&String::from_utf8_lossy(&line)).as_bytes())?;
        line.clear();
    }
    Ok(output.flush()?)
}

/// Regenerates the reports from the redacted copy, with links relative to it.
fn redraw(copy: &Path, redactor: &Redactor) -> anyhow::Result<()> {
    whitewater_reports::write_all(copy).context("write the reports")?;
    let here = format!("{}/", copy.parent().unwrap_or(copy).display());
    for name in [REPORT, SUMMARY, JUNIT, EXPLANATION] {
        let path = copy.join(name);
        let Ok(text) = fs::read_to_string(&path) else { continue };
        let text = text.replace(&here, "");
        let text = match name {
            // The linked files are not compressed in the export.
            REPORT => text.replace(".jsonl.gz", ".jsonl"),
            _ => text,
        };
        // Redact only paths: the records are already free of names, and a name could match a word
        // in the style sheet.
        write_whole(&path, redactor.paths(&text).as_bytes())
            .with_context(|| format!("write {name}"))?;
    }
    Ok(())
}

/// Common top-level folders. Paths under them are redacted even if they do not exist on this
/// machine.
const ROOT_FOLDERS: [&str; 12] = [
    "builds", "github", "home", "mnt", "opt", "private", "root", "srv", "tmp", "usr", "var",
    "Users",
];

/// Generic user and host names, which identify nobody.
const GENERIC_NAMES: &str = "\
    admin build buildkite debian docker gitlab-runner jenkins localhost node \
    nobody root runner ubuntu user";

/// A shorter name is likely to be an ordinary word too.
const NAME_LENGTH_MIN: usize = 4;
/// Escape sequences that end in a letter but are not part of a word: JSON whitespace escapes and
/// ANSI colours.
const NO_WORD: &str = r"\\[nrt]|(?:\x1b|\\u001b)\[[0-9;]*m";

/// Redacts paths and names from text.
struct Redactor {
    /// Matches absolute paths that start with a known top-level folder, so that `/v1/kv` is not
    /// redacted.
    paths: Regex,
    /// Known paths that contain characters, such as spaces, at which the pattern would stop.
    odd_paths: Vec<String>,
    names: Option<Regex>,
}

impl Redactor {
    /// Creates a redactor for runs on this machine. `paths` lists local folders that may appear in
    /// the text.
    fn for_this_machine(host: &str, paths: &[&Path]) -> Result<Self, regex::Error> {
        let root = fs::read_dir("/").into_iter().flatten().flatten();
        let found = root.filter_map(|entry| entry.file_name().into_string().ok());
        let user = ["USER", "LOGNAME"].map(|name| std::env::var(name).unwrap_or_default());
        let home = std::env::home_dir().unwrap_or_default();
        let paths = paths.iter().copied().chain([home.as_path()]);
        let paths = paths.filter_map(Path::to_str).map(str::to_owned);
        Self::new(found, paths, user.into_iter().chain([host.to_owned()]))
    }

    fn new(
        root_folders: impl Iterator<Item = String>,
        paths: impl Iterator<Item = String>,
        names: impl Iterator<Item = String>,
    ) -> Result<Self, regex::Error> {
        let any = |texts: Vec<String>| {
            texts.iter().map(|text| regex::escape(text)).collect::<Vec<_>>().join("|")
        };
        let known = ROOT_FOLDERS.into_iter().chain(["PATH"]).map(str::to_owned);
        let roots = any(known.chain(root_folders).collect());
        // A purely numeric name could match a number in a record.
        let is_identifying = |name: &String| {
            let is_word = name.len() >= NAME_LENGTH_MIN && name.contains(char::is_alphabetic);
            is_word && GENERIC_NAMES.split(' ').all(|generic| generic != *name)
        };
        let names: Vec<String> = names.filter(is_identifying).collect();
        let is_odd =
            |path: &String| !path.chars().all(|c| c.is_alphanumeric() || "/_-.+@%~".contains(c));
        Ok(Self {
            // A path can also follow `://` or a compiler flag.
            paths: Regex::new(&format!(
                r"(^|://|-I|-L|{NO_WORD}|[^\w./~-])(/(?:{roots})/[\w/.+@%~-]*)"
            ))?,
            odd_paths: paths.filter(is_odd).collect(),
            names: match names.is_empty() {
                true => None,
                false => Some(Regex::new(&format!(r"({NO_WORD}|\b)(?:{})\b", any(names)))?),
            },
        })
    }

    fn log(&self, text: &str) -> String {
        self.without_names(&self.paths(text), |_, _| true)
    }

    /// Redacts a record that may contain log lines. JSON stays valid and keeps its keys.
    fn record(&self, text: &str) -> String {
        let is_between =
            |before: &str, after: &str| !(before.ends_with('"') && after.starts_with('"'));
        self.without_names(&self.paths(text), is_between)
    }

    /// Replaces each name for which `is_meant` returns true, given the text before and after it.
    fn without_names(&self, text: &str, is_meant: fn(&str, &str) -> bool) -> String {
        let redact = |found: &Captures<'_>| {
            let all = found.get_match();
            let at = all.start() + found[1].len();
            match is_meant(&text[..at], &text[all.end()..]) {
                true => format!("{}NAME", &found[1]),
                false => all.as_str().to_owned(),
            }
        };
        self.names
            .as_ref()
            .map_or(text.into(), |names| names.replace_all(text, redact))
            .into_owned()
    }

    /// Redacts only paths. JSON stays valid.
    fn paths(&self, text: &str) -> String {
        let mut text = Cow::from(text);
        for odd in &self.odd_paths {
            if text.contains(odd.as_str()) {
                text = text.replace(odd.as_str(), "/PATH").into();
            }
        }
        let redact = |found: &Captures<'_>| {
            let path = found[2].trim_end_matches('.');
            let dots = &found[2][path.len()..];
            let parts: Vec<&str> = path.split('/').filter(|part| !part.is_empty()).collect();
            let last = match parts.as_slice() {
                // The last component of a home folder is a user name.
                ["home" | "Users", _] | [] => String::new(),
                [.., last] => format!("/{last}"),
            };
            format!("{}PATH{last}{dots}", &found[1])
        };
        self.paths.replace_all(&text, redact).into_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn redactor() -> Redactor {
        let owned = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect::<Vec<_>>();
        Redactor::new(
            owned(&["data", "work"]).into_iter(),
            owned(&["/home/Jane Doe", "/srv/runs"]).into_iter(),
            owned(&["jane", "ci-7", "max", "root", "10423", ""]).into_iter(),
        )
        .unwrap()
    }

    #[test]
    fn absolute_paths_keep_only_their_last_component() {
        let redactor = redactor();
        let cases = [
            ("open /home/jane/raft/server.toml: no", "open PATH/server.toml: no"),
            (r#"{"server":"/srv/acme/build/raft"}"#, r#"{"server":"PATH/raft"}"#),
            ("--server=/data/x/raft --time 20s.", "--server=PATH/raft --time 20s."),
            ("in /home/jane.", "in PATH."),
            ("/home/Jane Doe/secret/notes.txt, file:///tmp/a/b", "PATH/notes.txt, file://PATH/b"),
            ("'/tmp/a b'", "'PATH/a b'"),
            (r"panicked\n\t/home/jane/raft/src/log.rs:7", r"panicked\n\tPATH/log.rs:7"),
            (
                "unix:///home/jane/raft.sock -I/home/jane/include",
                "unix://PATH/raft.sock -IPATH/include",
            ),
            ("\x1b[2mdir\x1b[0m=\x1b[1;2m/home/jane/x", "\x1b[2mdir\x1b[0m=\x1b[1;2mPATH/x"),
            (r"\u001b[0m/home/jane/x", r"\u001b[0mPATH/x"),
        ];
        for (text, expected) in cases {
            assert_eq!(redactor.paths(text), expected);
        }
        let others = [
            "GET /v1/kv/k7",
            "http://127.0.0.1:2379/home/x",
            "trace/n1.jsonl:7",
            "./srv/x",
            "~/srv/x",
            "3/5 /tmp /",
            "",
        ];
        others.iter().for_each(|text| assert_eq!(redactor.paths(text), *text));
    }

    #[test]
    fn user_and_host_names_are_redacted_as_whole_words() {
        let redact =
            redactor().log("jane@ci-7 started jane's max of janets as root in /srv/jane/x");
        assert_eq!(redact, "NAME@NAME started NAME's max of janets as root in PATH/x");
        assert_eq!(redactor().log("\x1b[0mci-7\x1b[0m"), "\x1b[0mNAME\x1b[0m");
    }

    #[test]
    fn records_keep_their_keys_and_lose_embedded_names() {
        let text = r#"{"jane":"jane","index":10423,"last_line":"bound by jane@ci-7\njane"}"#;
        let redact = r#"{"jane":"jane","index":10423,"last_line":"bound by NAME@NAME\nNAME"}"#;
        assert_eq!(redactor().record(text), redact);
    }
}
