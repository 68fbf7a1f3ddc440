//! Starts the tracer in a process of its own, and exchanges lines of JSON with it over its stdin.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Seek, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use whitewater_processes::{HELPER_NAME, OWN_PROGRAM, SetupError, helper_command};
use whitewater_redirect::{receive_descriptor, send_descriptor};
use whitewater_tracer::{Breakpoints, CpuSplit, Frozen, Host, Settings, Summary};

/// How often a caller gets control back while the tracer is silent.
const PATIENCE: Duration = Duration::from_millis(200);
const OUTPUT_LINES_SHOWN: usize = 12;

/// An execution of this program under the tracer.
#[derive(Default, Serialize, Deserialize)]
pub struct TraceRequest {
    pub settings: Settings,
    pub arguments: Vec<String>,
    /// Variables to set, or to remove if they are `None`.
    pub variables: BTreeMap<String, Option<String>>,
    /// The labels of the processes that get breakpoints.
    pub covered: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub enum TracerEvent {
    /// A message of the traced program, which waits for [`TracerProcess::answer`].
    Message(String),
    /// A covered process has started this program. The tracer waits for its [`Breakpoints`].
    Program(PathBuf),
    Frozen(Frozen),
    Finished(Summary, CpuSplit),
    Failed(String),
}

/// The error for a run that the tracer cannot execute.
pub fn refusal(reason: impl std::fmt::Display) -> anyhow::Error {
    let advice = "This is not a verdict about the server; test it in real time instead";
    SetupError::Environment(format!(
        "deterministic mode cannot execute this run: {reason}. {advice}"
    ))
    .into()
}

/// A running tracer. All its processes die when it is dropped, or when the thread that started it ends.
pub struct TracerProcess {
    child: Child,
    socket: BufReader<UnixStream>,
    line: Vec<u8>,
    /// The stdout and stderr of the tracer and the traced program.
    output: File,
    /// See [`Host::started`].
    pub data: Option<OwnedFd>,
    pub(crate) last_event: Instant,
}

impl TracerProcess {
    pub fn start(request: &TraceRequest) -> io::Result<Self> {
        let ((ours, theirs), output) = (UnixStream::pair()?, tempfile::tempfile()?);
        let child = helper_command("trace")
            .stdin(OwnedFd::from(theirs))
            .stdout(output.try_clone()?)
            .stderr(output.try_clone()?)
            .process_group(0)
            .spawn()?;
        send(&ours, request)?;
        let data = receive_descriptor(&ours)?;
        ours.set_read_timeout(Some(PATIENCE))?;
        Ok(Self {
            child,
            socket: BufReader::new(ours),
            line: Vec::new(),
            output,
            data,
            last_event: Instant::now(),
        })
    }

    /// Returns `None` if nothing has happened for a short time.
    pub(crate) fn next(&mut self) -> io::Result<Option<TracerEvent>> {
        match self.socket.read_until(b'\n', &mut self.line) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
            Ok(0) | Err(_) => Ok(Some(TracerEvent::Failed(format!(
                "the tracer ended early{}",
                self.last_output()
            )))),
            Ok(_) => {
                self.last_event = Instant::now();
                let event = serde_json::from_slice(&std::mem::take(&mut self.line))?;
                if let TracerEvent::Finished(..) | TracerEvent::Failed(_) = event {
                    // If it were killed now, the CPU time of the run would not be added to ours.
                    self.child.wait()?;
                }
                Ok(Some(event))
            }
        }
    }

    pub fn answer(&self, answer: &impl Serialize) -> io::Result<()> {
        send(self.socket.get_ref(), answer)
    }

    /// The last lines of the output, to be appended to an error message.
    pub(crate) fn last_output(&mut self) -> String {
        let text = self
            .output
            .rewind()
            .and_then(|()| io::read_to_string(&self.output))
            .unwrap_or_default();
        let lines: Vec<&str> = text.lines().filter(|it| !it.is_empty()).collect();
        lines[lines.len().saturating_sub(OUTPUT_LINES_SHOWN)..]
            .iter()
            .map(|it| format!("\n  | {it}"))
            .collect()
    }
}

impl Drop for TracerProcess {
    fn drop(&mut self) {
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}

fn send(mut socket: &UnixStream, value: &impl Serialize) -> io::Result<()> {
    socket.write_all((serde_json::to_string(value)? + "\n").as_bytes())
}

/// The work of the tracer's process.
pub fn serve() -> anyhow::Result<()> {
    let socket = BufReader::new(io::stdin().as_fd().try_clone_to_owned()?.into());
    let mut parent = Parent { socket, covered: Vec::new(), cpu: CpuSplit::default() };
    let request: TraceRequest = serde_json::from_slice(&parent.receive()?)?;
    parent.covered = request.covered;
    let mut command = Command::new(OWN_PROGRAM);
    command.arg0(HELPER_NAME).args(&request.arguments).stdin(Stdio::null());
    for (name, value) in &request.variables {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    let result = whitewater_tracer::trace(&request.settings, command, &mut parent);
    // After an early failure, the parent still waits for a byte that carries the data folder.
    parent.socket.get_ref().write_all(b" ")?;
    let event = result.map_or_else(
        |error| TracerEvent::Failed(error.to_string()),
        |it| TracerEvent::Finished(it, parent.cpu),
    );
    Ok(send(parent.socket.get_ref(), &event)?)
}

struct Parent {
    socket: BufReader<UnixStream>,
    covered: Vec<String>,
    cpu: CpuSplit,
}

impl Parent {
    fn receive(&mut self) -> io::Result<Vec<u8>> {
        let mut line = Vec::new();
        match self.socket.read_until(b'\n', &mut line)? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(line),
        }
    }
}

impl Host for Parent {
    fn started(&mut self, data: File) -> io::Result<()> {
        send_descriptor(self.socket.get_ref().as_fd(), data.as_fd())
    }

    fn answer(&mut self, message: &[u8]) -> io::Result<Vec<u8>> {
        send(
            self.socket.get_ref(),
            &TracerEvent::Message(String::from_utf8_lossy(message).into_owned()),
        )?;
        self.receive()
    }

    fn frozen(&mut self, frozen: Frozen) -> io::Result<()> {
        send(self.socket.get_ref(), &TracerEvent::Frozen(frozen))
    }

    fn finished(&mut self, cpu: CpuSplit) {
        self.cpu = cpu;
    }

    fn wants_breakpoints(&self, label: &str, arguments: &[&[u8]]) -> bool {
        // A node begins as this executable, which then executes the server.
        let is_launcher = arguments.first() == Some(&HELPER_NAME.as_bytes())
            && arguments.get(1) != Some(&&b"server"[..]);
        !is_launcher && self.covered.iter().any(|it| it == label)
    }

    fn breakpoints(&mut self, program: &Path) -> io::Result<Breakpoints> {
        send(self.socket.get_ref(), &TracerEvent::Program(program.into()))?;
        Ok(serde_json::from_slice(&self.receive()?)?)
    }
}

/// Executes a small program twice under the tracer, and compares the two executions.
pub fn self_test(folder: &Path) -> anyhow::Result<String> {
    let (data, turns): (PathBuf, _) = ("data".into(), folder.join("turns"));
    let settings = Settings {
        spin_limit_ms: 10_000,
        folder: folder.into(),
        data,
        turns,
        ..Settings::default()
    };
    let arguments = vec!["test-sync".into(), format!("{}/synced", whitewater_tracer::FOLDER)];
    let request = TraceRequest { settings, arguments, ..TraceRequest::default() };
    let execute = || {
        let mut tracer = TracerProcess::start(&request)?;
        loop {
            match tracer.next()? {
                Some(TracerEvent::Finished(summary, _))
                    if fs::remove_file(folder.join("synced")).is_ok() =>
                {
                    return Ok(summary);
                }
                Some(TracerEvent::Failed(reason)) => anyhow::bail!(reason),
                Some(_) => {
                    anyhow::bail!("a test program failed under the tracer{}", tracer.last_output())
                }
                None => {}
            }
        }
    };
    let first = execute()?;
    anyhow::ensure!(first == execute()?, "two executions of a test program differed");
    Ok(format!(
        "two executions of a test program made the same {} calls at the same virtual times",
        first.calls
    ))
}
