//! Records which instructions of a program are ever executed, with breakpoints that are removed at their first hit.
//!
//! A hit takes no virtual time, draws no random number and does not end a turn. So the execution is the same as without
//! breakpoints, and each costs one stop for the whole run.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use nix::unistd::Pid;

use super::thread::{Process, Thread};
use crate::{Breakpoints, Error, FOLDER, Host};

const INT3: u8 = 0xcc;
const PAGE_BYTES: u64 = 4_096;

struct Program {
    path: PathBuf,
    entry: u64,
    /// The breakpoints that no process has hit yet, each with the byte that it replaces.
    armed: BTreeMap<u64, u8>,
    hits: Vec<(u64, u64)>,
}

/// A process that runs one of the programs.
struct Image {
    program: usize,
    /// Its addresses minus those in the file.
    offset: u64,
    memory: File,
}

#[derive(Default)]
pub(super) struct Coverage {
    programs: Vec<Program>,
    images: BTreeMap<Pid, Image>,
}

impl Coverage {
    /// Sets the remaining breakpoints in a process that has just executed a program.
    pub(super) fn on_exec(&mut self, process: &Process, host: &mut dyn Host) -> io::Result<()> {
        let id = process.id;
        self.images.remove(&id);
        let (command, path) =
            (fs::read(format!("/proc/{id}/cmdline"))?, fs::read_link(format!("/proc/{id}/exe"))?);
        let arguments: Vec<&[u8]> = command.split(|it| *it == 0).collect();
        // The host cannot see that folder.
        if path.starts_with(FOLDER) || !host.wants_breakpoints(&process.label.borrow(), &arguments)
        {
            return Ok(());
        }
        let at = self.programs.iter().position(|it| it.path == path).unwrap_or(self.programs.len());
        if at == self.programs.len() {
            let Breakpoints { entry, addresses } = host.breakpoints(&path)?;
            let armed = addresses.into_iter().map(|it| (it, INT3)).collect();
            self.programs.push(Program { path, entry, armed, hits: Vec::new() });
        }
        let program = &mut self.programs[at];
        if !program.armed.is_empty() {
            let image = Image::open(id, at, entry_point(id)?.wrapping_sub(program.entry))?;
            image.arm(&mut program.armed)?;
            self.images.insert(id, image);
        }
        Ok(())
    }

    /// A forked process inherits the breakpoints.
    pub(super) fn on_fork(&mut self, parent: Pid, child: Pid) -> io::Result<()> {
        let image = self.images.get(&parent).map(|it| Image::open(child, it.program, it.offset));
        self.images.extend(image.transpose()?.map(|it| (child, it)));
        Ok(())
    }

    pub(super) fn on_exit(&mut self, process: Pid) {
        self.images.remove(&process);
    }

    /// Handles a SIGTRAP. Returns false if it is not from a breakpoint.
    pub(super) fn on_trap(&mut self, thread: &mut Thread, now: i64) -> Result<bool, Error> {
        if !self.images.contains_key(&thread.process.id) {
            return Ok(false);
        }
        thread.load_registers()?;
        let is_ours = self.hit(thread.process.id, thread.registers.rip.wrapping_sub(1), now);
        if is_ours {
            thread.registers.rip -= 1;
            thread.store_registers()?;
        }
        Ok(is_ours)
    }

    /// Records that a process executes an instruction, and removes its breakpoint. Returns false if it has none.
    pub(super) fn hit(&mut self, process: Pid, address: u64, now: i64) -> bool {
        let Some(&Image { program: at, offset, .. }) = self.images.get(&process) else {
            return false;
        };
        let (program, address) = (&mut self.programs[at], address.wrapping_sub(offset));
        let Some(byte) = program.armed.remove(&address) else { return false };
        program.hits.push((address, now as u64));
        for image in self.images.values().filter(|it| it.program == at) {
            // This fails only for a process that is dying.
            let _ = image.memory.write_all_at(&[byte], address.wrapping_add(image.offset));
        }
        true
    }

    pub(super) fn take_hits(&mut self) -> BTreeMap<PathBuf, Vec<(u64, u64)>> {
        self.programs.drain(..).map(|it| (it.path, it.hits)).collect()
    }
}

impl Image {
    fn open(process: Pid, program: usize, offset: u64) -> io::Result<Self> {
        let memory = File::options().read(true).write(true).open(format!("/proc/{process}/mem"))?;
        Ok(Self { program, offset, memory })
    }

    /// Notes the original bytes too. It takes one read and one write for each page.
    fn arm(&self, points: &mut BTreeMap<u64, u8>) -> io::Result<()> {
        let mut points: Vec<_> =
            points.iter_mut().map(|(at, byte)| (at.wrapping_add(self.offset), byte)).collect();
        let mut page = [0; PAGE_BYTES as usize];
        for points in points.chunk_by_mut(|one, next| one.0 / PAGE_BYTES == next.0 / PAGE_BYTES) {
            let start = points[0].0 / PAGE_BYTES * PAGE_BYTES;
            self.memory.read_exact_at(&mut page, start)?;
            for (address, byte) in points {
                **byte = std::mem::replace(&mut page[(*address - start) as usize], INT3);
            }
            self.memory.write_all_at(&page, start)?;
        }
        Ok(())
    }
}

fn entry_point(process: Pid) -> io::Result<u64> {
    let vector = fs::read(format!("/proc/{process}/auxv"))?;
    let mut pairs =
        vector.as_chunks::<8>().0.as_chunks::<2>().0.iter().map(|it| it.map(u64::from_ne_bytes));
    pairs.find(|it| it[0] == libc::AT_ENTRY).map(|it| it[1]).ok_or(io::ErrorKind::NotFound.into())
}
