//! Runs a command under the tracer: `trace FOLDER COMMAND...`. `.ci/conformance` uses it for other projects' tests.

use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::process::{Command, ExitCode};

use whitewater_tracer::{Frozen, Host, Settings, TEMPORARY, trace};

struct NoHost;

impl Host for NoHost {
    fn started(&mut self, _: File) -> io::Result<()> {
        Ok(())
    }

    fn answer(&mut self, _: &[u8]) -> io::Result<Vec<u8>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn frozen(&mut self, _: Frozen) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

fn main() -> ExitCode {
    let mut arguments = std::env::args_os().skip(1);
    let Some(folder) = arguments.next().map(PathBuf::from) else {
        eprintln!("usage: trace FOLDER COMMAND...");
        return ExitCode::from(2);
    };
    let settings = Settings {
        seed: 1,
        stall_max_ns: 1_000_000,
        spin_limit_ms: 10_000,
        data: "data".into(),
        turns: folder.join("turns"),
        call_log: std::env::var_os("WHITEWATER_CALL_LOG").map(Into::into),
        folder,
        ..Settings::default()
    };
    // The shell is the root, so that the command is delayed and preempted like a server.
    let mut command = Command::new("sh");
    command.args(["-c", "\"$@\"; true", "sh"]).args(arguments).env("TMPDIR", TEMPORARY);
    match trace(&settings, command, &mut NoHost) {
        Ok(summary) => eprintln!("{} calls, digest {}", summary.calls, summary.digest),
        Err(error) => eprintln!("refused: {error}"),
    }
    ExitCode::SUCCESS
}
