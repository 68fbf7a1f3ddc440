//! A process that an agent has started, and whose state and output it reports.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use std::{fs, io};

use nix::sys::signal::Signal;
use whitewater_processes::internal::survivor;
use whitewater_processes::{Child, Launch, Spawner, listening_in};

use super::super::lines::{FILE_BYTES_MAX, Jump, LineReader, bound};
use super::protocol::{Growth, ProcessReport, ProcessStatus, Program, Reply};

/// Confirming that a process is stopped takes a scan of all processes, so the result is kept for this long.
const STOPPED_FOR: Duration = Duration::from_millis(200);

pub(super) struct Followed {
    child: Child,
    exit: Arc<OnceLock<(String, bool)>>,
    outputs: Vec<LineReader>,
    status: ProcessStatus,
    stopped_at: Option<Instant>,
}

impl Followed {
    pub(super) fn spawn(spawner: &Spawner, program: Program) -> io::Result<Self> {
        let Program { path, arguments, environment, folder, outputs } = program;
        let launch =
            Launch { program: path, arguments, environment, folder, log: outputs[0].clone() };
        let exit = Arc::<OnceLock<_>>::default();
        let shared = exit.clone();
        let child = spawner.spawn(&launch, move |how, is_expected| {
            shared.get_or_init(|| (how.to_owned(), is_expected));
        })?;
        let status = ProcessStatus { pid: child.pid(), ..ProcessStatus::default() };
        let outputs = outputs.into_iter().map(LineReader::new).collect();
        Ok(Self { child, exit, outputs, status, stopped_at: None })
    }

    pub(super) fn expect_exit(&self) {
        self.child.expect_exit();
    }

    pub(super) fn signal(&mut self, signal: Signal) -> io::Result<()> {
        self.stopped_at = None;
        self.child.signal(signal).map(drop)
    }

    /// Adds its report to a reply, and its new output to the payload.
    pub(super) fn report(
        &mut self,
        id: u64,
        have_listeners_changed: bool,
        reply: &mut Reply,
        payload: &mut Vec<u8>,
    ) -> io::Result<()> {
        // This is read first, so that the output below is complete if the process has ended.
        let mut exit = self.exit.get().cloned();
        if self.stopped_at.is_none_or(|it| it.elapsed() >= STOPPED_FOR) {
            self.status.state = self.child.state();
            self.stopped_at = (self.status.state == Some('T')).then(Instant::now);
        }
        self.status.survivor = survivor(&self.child);
        if have_listeners_changed {
            self.status.listening = listening_in(self.child.pid()).unwrap_or_default();
        }
        let mut outputs = Vec::new();
        for reader in &mut self.outputs {
            let (mut bytes, progress) = reader.read_bytes()?;
            outputs.push(match (progress.jump, reader.position()) {
                (Some(Jump::OverHole), _) => {
                    return Err(io::Error::other(
                        "the node's output grew faster than it could be sent",
                    ));
                }
                (Some(Jump::ToStart), _) => Growth::Restarted,
                (None, Some(_)) => Growth::Bytes(bytes.len()),
                (None, None) => Growth::Missing,
            });
            payload.append(&mut bytes);
            if progress.has_more() {
                (exit, reply.has_more) = (None, true);
            }
            let _ = bound(&reader.path, FILE_BYTES_MAX);
        }
        if exit.is_some() {
            // The next process uses some of the same names.
            self.outputs.iter().for_each(|it| drop(fs::remove_file(&it.path)));
        }
        reply.processes.push(ProcessReport { id, status: self.status.clone(), outputs, exit });
        Ok(())
    }
}
