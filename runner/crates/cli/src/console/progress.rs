//! Prints to the terminal or to a CI log. Text for people and JSON for programs never share a
//! stream.

use std::io::{self, Write};
use std::sync::OnceLock;

use serde_json::Value;
use whitewater_engine::error::failed;

use crate::console::exit::Exit;
use crate::console::terminal::for_locale;

/// Which output is printed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Verbosity {
    /// Print JSON lines on stdout. Text for people then goes to stderr.
    pub(crate) json: bool,
    /// Print no text except errors.
    pub(crate) quiet: bool,
}

impl Verbosity {
    /// For a command that runs inside another one, which reports the result itself.
    pub(crate) const SILENT: Self = Self { json: false, quiet: true };

    pub(crate) fn new(json: bool) -> Self {
        Self { json, quiet: false }
    }

    pub(crate) fn info(self, line: &str) {
        match (self.quiet, self.json) {
            (true, _) => {}
            (false, true) => print_error(line),
            (false, false) => print(&format!("{line}\n")),
        }
    }

    pub(crate) fn warn(self, line: &str) {
        if !self.quiet {
            print_error(&format!("warning: {line}"));
        }
    }

    pub(crate) fn event(self, event: &Value) {
        if self.json {
            print_json(event);
        }
    }
}

/// The first error from writing to stdout.
static STDOUT_ERROR: OnceLock<io::Error> = OnceLock::new();

/// Remembers a write error, such as a full disk, for [`check_stdout`] to report. A closed pipe is not
/// an error.
fn note(written: io::Result<()>) {
    if let Err(error) = written
        && error.kind() != io::ErrorKind::BrokenPipe
    {
        STDOUT_ERROR.get_or_init(|| error);
    }
}

/// Turns the status into an environment error if some output was lost, so that the run is not
/// mistaken for a success. A violation stays a violation.
pub(crate) fn check_stdout(exit: Exit) -> Exit {
    let Some(error) = STDOUT_ERROR.get() else { return exit };
    print_error(&format!("error: {}", failed("write to standard output", error)));
    Exit::worst([exit, Exit::Environment])
}

pub(crate) fn print_json(value: &Value) {
    // `##` can start a CI command. It only occurs inside JSON strings, so it can be escaped.
    let line = value.to_string().replace("##", r"#\u0023");
    let mut stdout = io::stdout().lock();
    note(writeln!(stdout, "{line}").and_then(|()| stdout.flush()));
}

/// Prints a line on stderr, ignoring write errors.
pub(crate) fn print_error(line: &str) {
    let _ = writeln!(anstream::stderr().lock(), "{}", escape_ci_commands(&for_locale(line)));
}

pub(crate) fn print(text: &str) {
    print_raw(&escape_ci_commands(&for_locale(text)));
}

/// Prints unmodified text on stdout, such as a script or a CI command.
pub(crate) fn print_raw(text: &str) {
    let mut stdout = anstream::stdout().lock();
    note(write!(stdout, "{text}").and_then(|()| stdout.flush()));
}

/// Escapes text, such as server logs, so that no CI system interprets it as a command.
///
/// GitHub recognizes `::` at the start of a line (after whitespace) and `##[` anywhere. Azure and
/// TeamCity use `##name[`. A carriage return starts a new line for GitHub and ends a section marker
/// for GitLab.
fn escape_ci_commands(text: &str) -> String {
    let mut inert = String::with_capacity(text.len());
    for line in text.split_inclusive('\n') {
        let begins = line.find(|c: char| c.is_ascii_graphic());
        for (at, c) in line.char_indices() {
            let is_named = |name: &str| name.trim_end_matches(char::is_alphabetic).ends_with("##");
            let is_command = begins == Some(at) && line[at..].starts_with("::")
                || c == '[' && is_named(&line[..at]);
            inert.extend(is_command.then_some('\\'));
            inert.push(if c == '\r' { '\u{fffd}' } else { c });
        }
    }
    inert
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_line_is_a_command_of_a_ci_system() {
        for (input, expected) in [
            ("  ::error::x\nand a::b ::c", "  \\::error::x\nand a::b ::c"),
            ("\u{200b}\t::add-mask::x\n", "\u{200b}\t\\::add-mask::x\n"),
            ("n1 said ###[error]x[1]", "n1 said ###\\[error]x[1]"),
            ("##vso[task.complete]\n##teamcity[x]", "##vso\\[task.complete]\n##teamcity\\[x]"),
            ("x\r::error::x", "x\u{fffd}::error::x"),
            ("section_start:1:x\r\u{1b}[0K", "section_start:1:x\u{fffd}\u{1b}[0K"),
        ] {
            assert_eq!(escape_ci_commands(input), expected);
        }
    }
}
