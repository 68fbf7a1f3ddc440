//! Makes a stopped thread execute system calls for the tracer.

use libc::user_regs_struct;
use nix::errno::Errno;
use nix::sys::ptrace;

use super::kernel;
use super::procfs::SignalSets;
use super::state::Tracer;
use super::thread::Thread;
use crate::Error;

/// The status of a stop at the entry or the exit of a call.
pub(super) const SYSCALL_STOP: i32 = libc::SIGTRAP | 0x80;
const SECCOMP_STOP: i32 = libc::SIGTRAP | libc::PTRACE_EVENT_SECCOMP << 8;
const SYSCALL_BYTES: u64 = 2;

/// A thread's registers for another call. Further arguments keep their values.
fn registers_for(thread: &Thread, number: i64, first: &[u64]) -> user_regs_struct {
    let mut all = thread.arguments();
    all[..first.len()].copy_from_slice(first);
    let [rdi, rsi, rdx, r10, r8, r9] = all;
    user_regs_struct { orig_rax: number as u64, rdi, rsi, rdx, r10, r8, r9, ..*thread.registers }
}

impl Tracer<'_> {
    fn run_until(&mut self, thread: &Thread, status: i32) -> Result<(), Error> {
        loop {
            if status == SYSCALL_STOP {
                ptrace::syscall(thread.id, None)
            } else {
                ptrace::cont(thread.id, None)
            }?;
            let event = self.next_event(thread.id, &thread.process)?;
            if event.has_exited {
                return Err(Errno::ESRCH.into());
            } else if event.status == status {
                return Ok(());
            }
        }
    }

    /// Lets the kernel execute the thread's call, and returns its result. The thread stays stopped.
    pub(super) fn execute(&mut self, thread: &Thread) -> Result<i64, Error> {
        self.run_until(thread, SYSCALL_STOP)?;
        Ok(ptrace::getregs(thread.id)?.rax as i64)
    }

    /// Like [`Self::execute`], for another call in place of the thread's own.
    pub(super) fn execute_instead(
        &mut self,
        thread: &Thread,
        number: i64,
        arguments: &[u64],
    ) -> Result<i64, Error> {
        ptrace::setregs(thread.id, registers_for(thread, number, arguments))?;
        self.execute(thread)
    }

    /// Executes another call first. The thread is then at the start of its own call again.
    pub(super) fn execute_before(
        &mut self,
        thread: &Thread,
        number: i64,
        arguments: &[u64],
    ) -> Result<i64, Error> {
        let mask = kernel::change_signal_mask(thread.id, |_| !0)?;
        let result = self.execute_instead(thread, number, arguments)?;
        let own = *thread.registers;
        ptrace::setregs(
            thread.id,
            user_regs_struct { rip: own.rip - SYSCALL_BYTES, rax: own.orig_rax, ..own },
        )?;
        self.run_until(thread, SECCOMP_STOP)?;
        kernel::change_signal_mask(thread.id, |_| mask)?;
        Ok(result)
    }

    /// If an emulated instruction or a breakpoint raises a signal that is blocked, the kernel unblocks it and removes its handler.
    pub(super) fn restore_handler(&mut self, thread: &Thread, signal: i32) -> Result<(), Error> {
        let Some(action) = thread.process.actions.borrow().get(&signal).copied() else {
            return Ok(());
        };
        if SignalSets::of(thread.id).caught & SignalSets::bit(signal) != 0 {
            return Ok(());
        }
        let mask = kernel::change_signal_mask(thread.id, |_| !0)?;
        thread.write_words(thread.scratch(), action)?;
        let call = registers_for(thread, -1, &[signal as u64, thread.scratch(), 0, 8]);
        ptrace::setregs(
            thread.id,
            user_regs_struct {
                rax: libc::SYS_rt_sigaction as u64,
                rip: self.vdso.syscall_instruction(),
                ..call
            },
        )?;
        self.run_until(thread, SECCOMP_STOP)?;
        self.execute(thread)?;
        kernel::change_signal_mask(thread.id, |_| mask | SignalSets::bit(signal))?;
        Ok(thread.store_registers()?)
    }
}
