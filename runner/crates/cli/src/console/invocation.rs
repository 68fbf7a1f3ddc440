//! Works out how this tool was started, so that the commands it prints can be pasted into a shell.
//!
//! Under `cargo run`, commands start with `cargo run` and the same profile. Otherwise they start
//! with the path or name that the user typed.

use std::path::Path;
use std::sync::OnceLock;

pub(crate) use whitewater_reports::quoted;

const NAME: &str = "whitewater";
/// The path by which this tool starts its own children. It does not work in a shell.
const OWN_PROGRAM: &str = whitewater_processes::OWN_PROGRAM;

/// The command that starts this tool: `whitewater`, `./target/release/whitewater` or `cargo run
/// --release --`.
pub(crate) fn program() -> &'static str {
    static PROGRAM: OnceLock<String> = OnceLock::new();
    PROGRAM.get_or_init(|| {
        // Cargo sets this variable for every process that it runs.
        let is_by_cargo = std::env::var("CARGO_PKG_NAME").is_ok_and(|name| name == NAME);
        let executable = std::env::current_exe().unwrap_or_default();
        let typed = std::env::args().next().unwrap_or_default();
        program_of(&typed, &executable, is_by_cargo)
    })
}

fn program_of(typed: &str, executable: &Path, is_by_cargo: bool) -> String {
    let profile = executable.parent().and_then(Path::file_name).and_then(|name| name.to_str());
    match (is_by_cargo, profile) {
        (true, Some("debug")) => "cargo run --".into(),
        (true, Some("release")) => "cargo run --release --".into(),
        (true, Some("dist")) => "cargo run --profile dist --".into(),
        _ if typed == OWN_PROGRAM => quoted(&executable.display().to_string()),
        _ if typed.contains('/') => quoted(typed),
        _ => NAME.into(),
    }
}

/// Formats a complete command, such as `whitewater check runs/latest`.
pub(crate) fn command<'a>(words: impl IntoIterator<Item = &'a str>) -> String {
    let words = words.into_iter().map(quoted);
    std::iter::once(program().to_owned()).chain(words).collect::<Vec<_>>().join(" ")
}

/// The command line of this process.
pub(crate) fn current_command() -> String {
    let mut words: Vec<String> = std::env::args().skip(1).collect();
    for at in 0..words.len() {
        // Only a server's arguments can have a placeholder instead of a secret.
        if words[at].contains("server-arg=") || words[at.saturating_sub(1)].ends_with("server-arg")
        {
            words[at] = whitewater_checker::internal::secrets::redact(&words[at]).into_owned();
        }
    }
    command(words.iter().map(String::as_str))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn a_command_is_printed_as_the_tool_was_started() {
        let release = Path::new("/home/me/ww/target/release/whitewater");
        let debug = Path::new("/home/me/ww/target/debug/whitewater");
        let dist = Path::new("/home/me/ww/target/dist/whitewater");
        let installed = Path::new("/home/me/.cargo/bin/whitewater");
        let cases = [
            ("target/release/whitewater", release, true, "cargo run --release --"),
            ("target/debug/whitewater", debug, true, "cargo run --"),
            ("target/dist/whitewater", dist, true, "cargo run --profile dist --"),
            ("./target/release/whitewater", release, false, "./target/release/whitewater"),
            ("/opt/my tools/whitewater", installed, false, "'/opt/my tools/whitewater'"),
            ("whitewater", installed, false, "whitewater"),
            ("/proc/self/exe", installed, false, "/home/me/.cargo/bin/whitewater"),
            ("/proc/self/exe", release, true, "cargo run --release --"),
        ];
        for (typed, executable, is_by_cargo, expected) in cases {
            assert_eq!(program_of(typed, executable, is_by_cargo), expected, "{typed}");
        }
    }

    /// Checked with a real shell.
    #[test]
    fn quoted_arguments_survive_a_shell() {
        let words = [
            "kill,pause",
            "it's here",
            "",
            "a b",
            "$HOME",
            "`ls`",
            "*",
            "~",
            "a\nb",
            "\\",
            "#",
            "!",
        ];
        let line = words.map(quoted).join(" ");
        let script = format!("printf '%s\\0' {line}");
        let output = Command::new("sh").args(["-c", &script]).output().unwrap();
        let came: Vec<String> = String::from_utf8(output.stdout)
            .unwrap()
            .split_terminator('\0')
            .map(String::from)
            .collect();
        assert_eq!(came, words);
        assert_eq!(quoted("--rate"), "--rate", "plain words stay readable");
    }
}
