//! Runs the `[build]` command of a target file.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read, Seek};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use whitewater_checker::internal::Exit;
use whitewater_processes::{Launch, Spawner};

use super::description::BuildSection;
use super::template::Scope;

/// The time limit for `--version`.
const VERSION_WITHIN: Duration = Duration::from_secs(10);
/// The number of output lines shown when a build fails.
const LINES_SHOWN: usize = 8;

/// A build command that did not produce its program.
#[derive(Debug, thiserror::Error)]
#[error("[build] `{command}` {failure}")]
pub(crate) struct BuildError {
    command: String,
    failure: BuildFailure,
}

/// The step at which a build failed.
#[derive(Debug, thiserror::Error)]
enum BuildFailure {
    #[error("could not create its log file: {0}")]
    CreateLog(io::Error),
    #[error("could not be started: {0}")]
    Start(io::Error),
    #[error("ended with {exit}, and its log could not be read: {error}")]
    ReadLog { exit: String, error: io::Error },
    #[error("ended with {exit}:\n  {last_lines}")]
    Exited { exit: String, last_lines: String },
    #[error("succeeded, but did not produce {0}; check `program` under [build]")]
    NoProgram(PathBuf),
}

/// Runs the build in the target file's folder and returns the path of the built program.
pub(super) fn build(
    spawner: &Spawner,
    build: &BuildSection,
    here: &Path,
) -> Result<PathBuf, BuildError> {
    // A deterministic run has been built before its tracer started.
    if whitewater_processes::internal::is_traced() {
        return Ok(here.join(&build.program));
    }
    let words = [("here", here.display().to_string())];
    let words = build.command.fill(&Scope { words: &words, ..Scope::EMPTY });
    build_with(spawner, &words, &build.program, build.within, here)
}

/// Runs a build command in the folder `here` and returns the path of `program`, which is relative
/// to that folder. The build's processes never outlive this process.
///
/// # Errors
/// Returns a message if the build fails, times out, or does not produce the program.
pub fn run_build(
    spawner: &Spawner,
    words: &[String],
    program: &Path,
    within: Duration,
    here: &Path,
) -> Result<PathBuf, String> {
    build_with(spawner, words, program, within, here).map_err(|error| error.to_string())
}

fn build_with(
    spawner: &Spawner,
    words: &[String],
    program: &Path,
    within: Duration,
    here: &Path,
) -> Result<PathBuf, BuildError> {
    let failed = |failure| BuildError { command: words.join(" "), failure };
    // An unnamed file, so that nothing is left behind.
    let mut log = tempfile::tempfile().map_err(|error| failed(BuildFailure::CreateLog(error)))?;
    let exit = run(spawner, words, here, &log, within)
        .map_err(|error| failed(BuildFailure::Start(error)))?;
    if Exit::parse(&exit) != Some(Exit::Code(0)) {
        let mut output = Vec::new();
        if let Err(error) = log.rewind().and_then(|()| log.read_to_end(&mut output)) {
            return Err(failed(BuildFailure::ReadLog { exit, error }));
        }
        let output = String::from_utf8_lossy(&output);
        let lines: Vec<&str> = output.lines().collect();
        let last_lines = lines[lines.len().saturating_sub(LINES_SHOWN)..].join("\n  ");
        return Err(failed(BuildFailure::Exited { exit, last_lines }));
    }
    let program = here.join(program);
    match program.is_file() {
        true => Ok(program),
        false => Err(failed(BuildFailure::NoProgram(program))),
    }
}

/// Runs a command and returns how it ended, such as `exit code 0`.
fn run(
    spawner: &Spawner,
    words: &[String],
    here: &Path,
    output: &File,
    within: Duration,
) -> io::Result<String> {
    let (name, arguments) = words.split_first().ok_or(io::ErrorKind::InvalidInput)?;
    let launch = Launch {
        program: name.into(),
        arguments: arguments.iter().map(OsString::from).collect(),
        folder: Some(here.to_owned()),
        ..Launch::into_log(Path::new(&format!("/proc/self/fd/{}", output.as_raw_fd())))
    };
    spawner.run(&launch, within)
}

/// The major and minor version of an etcd binary, such as `(3, 4)`, or `None` if the program is not
/// etcd.
pub(super) fn etcd_version(spawner: &Spawner, program: &Path) -> Option<(u32, u32)> {
    let mut output = tempfile::tempfile().ok()?;
    let words = [program.display().to_string(), "--version".to_owned()];
    run(spawner, &words, Path::new("/"), &output, VERSION_WITHIN).ok()?;
    output.rewind().ok()?;
    minor_version(&io::read_to_string(output).ok()?)
}

fn minor_version(output: &str) -> Option<(u32, u32)> {
    let version = output.lines().find_map(|line| line.strip_prefix("etcd Version: "))?;
    let mut numbers = version.split('.').map_while(|number| number.parse().ok());
    Some((numbers.next()?, numbers.next()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::description::read;

    fn built(rest: &str) -> Result<PathBuf, BuildError> {
        let text = format!("ports = ['x']\ncommand = 'x'\n[client.etcd]\n[build]\n{rest}");
        let description =
            read("x.toml", &text, &|_| None).unwrap_or_else(|error| panic!("{error}"));
        let folder = tempfile::tempdir().unwrap();
        let written = description.build.unwrap();
        // A shell replaces `whitewater exec-node`.
        let spawner = Spawner::through(&["sh", "-c", "shift 3; exec \"$@\""]).unwrap();
        build(&spawner, &written, folder.path())
    }

    #[test]
    fn the_build_runs_in_the_folder_of_the_target_file() {
        let program = built("command = ['sh', '-c', 'touch {here}/out']\nprogram = 'out'").unwrap();
        assert!(program.ends_with("out"));
    }

    #[test]
    fn only_etcd_version_output_is_parsed() {
        assert_eq!(minor_version("etcd Version: 3.4.23\nGit SHA: Not provided\n"), Some((3, 4)));
        assert_eq!(minor_version("etcd Version: 3.6.0-rc.1\n"), Some((3, 6)));
        assert_eq!(minor_version("xline 0.7.0\n"), None);
    }

    #[test]
    fn a_failed_build_reports_its_output_or_the_missing_program() {
        for (rest, expected) in [
            (
                "command = ['sh', '-c', 'echo no such header >&2; exit 2']\nprogram = 'out'",
                "exit code 2:\n  no such header",
            ),
            ("command = 'true'\nprogram = 'out'", "did not produce /"),
            ("command = 'no-such-make'\nprogram = 'out'", "not found"),
            ("command = 'sleep 60'\nprogram = 'out'\ntimeout = '50ms'", "a timeout after 0.05 s"),
        ] {
            let error = built(rest).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
