//! What the runner knows of a process on another host. Its output is appended to local files, so the same code reads
//! it as for a local node.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock};
use std::thread;

use super::super::locked;
use super::protocol::{Growth, ProcessReport, ProcessStatus};

type ExitHandler = Box<dyn FnOnce(&str, bool) + Send>;

pub(super) struct Mirror {
    /// The local file for each output.
    outputs: Vec<PathBuf>,
    on_exit: Mutex<Option<ExitHandler>>,
    pub(super) status: Mutex<ProcessStatus>,
    /// Set once the exit handler has returned.
    pub(super) exit: OnceLock<String>,
}

impl Mirror {
    pub(super) fn new(outputs: Vec<PathBuf>, on_exit: ExitHandler) -> Self {
        Self {
            outputs,
            on_exit: Mutex::new(Some(on_exit)),
            status: Mutex::default(),
            exit: OnceLock::new(),
        }
    }

    /// Takes the process's output from the start of `payload`.
    pub(super) fn apply(
        self: Arc<Self>,
        report: ProcessReport,
        payload: &mut &[u8],
    ) -> io::Result<()> {
        for (path, growth) in self.outputs.iter().zip(report.outputs) {
            let bytes = match growth {
                Growth::Missing => continue,
                Growth::Bytes(count) => {
                    payload.split_off(..count).ok_or(io::ErrorKind::InvalidData)?
                }
                // The local reader finishes the old file, and then reports that it was replaced.
                Growth::Restarted => fs::remove_file(path).map(|()| &[][..])?,
            };
            let file = OpenOptions::new().append(true).create(true).open(path);
            file.and_then(|mut file| file.write_all(bytes)).map_err(|error| {
                io::Error::other(format!(
                    "its output could not be written to {}: {error}",
                    path.display()
                ))
            })?;
        }
        *locked(&self.status) = report.status;
        let Some((how, is_expected)) = report.exit else { return Ok(()) };
        // The handler waits until the start is recorded, which may need this very reply.
        thread::Builder::new().spawn(move || {
            locked(&self.on_exit).take().into_iter().for_each(|it| it(&how, is_expected));
            let _ = self.exit.set(how);
        })?;
        Ok(())
    }
}
