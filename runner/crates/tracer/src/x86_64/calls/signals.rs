//! Signals, and waiting for children. The kernel queues and delivers signals; the tracer wakes a thread that can take them.

use std::fs;

use libc::*;
use nix::poll::PollFlags;
use nix::sys::signal::{self, Signal};
use nix::unistd::{self, Pid};

use crate::x86_64::delays::NEVER;
use crate::x86_64::state::{Handled, Step, Tracer};
use crate::x86_64::thread::{Awaited, Thread};

/// The kernel's internal result for a call that a signal has interrupted.
const RESTART: i64 = -512;
const IGNORED_BY_DEFAULT: u64 = (1 << SIGCHLD | 1 << SIGURG | 1 << SIGWINCH | 1 << SIGCONT) >> 1;

/// Whether a signal is pending that would end the thread's wait.
pub(super) fn is_interrupted(thread: &mut Thread) -> bool {
    if !thread.may_have_signal {
        return false;
    }
    let status = fs::read(format!("/proc/{}/status", thread.id)).unwrap_or_default();
    let status = String::from_utf8_lossy(&status);
    let set = |label: &str| {
        let text = status.lines().find_map(|line| line.strip_prefix(label));
        text.and_then(|it| u64::from_str_radix(it.trim(), 16).ok()).unwrap_or(0)
    };
    let pending = set("SigPnd:") | set("ShdPnd:");
    thread.may_have_signal = pending != 0;
    let ignored = set("SigIgn:") | IGNORED_BY_DEFAULT & !set("SigCgt:");
    let blocked = thread.call.signal_mask.unwrap_or_else(|| set("SigBlk:"));
    pending & (thread.call.awaited_signals | !blocked & !ignored) != 0
}

impl Tracer<'_> {
    /// Wakes one of these threads in each process, if it has a signal to take. Like Linux, prefers the main thread.
    pub(in crate::x86_64) fn announce_signal(&mut self, is_target: impl Fn(&Thread) -> bool) {
        let mut targets: Vec<&mut Thread> =
            self.threads.iter_mut().filter(|it| is_target(it)).collect();
        targets.sort_by_key(|it| (it.process.id, it.id));
        let mut served = None;
        for thread in targets {
            thread.may_have_signal = true;
            if served != Some(thread.process.id) && is_interrupted(thread) {
                (served, thread.is_urgent) = (Some(thread.process.id), true);
                if thread.is_waiting {
                    (thread.due, thread.is_waiting) = (0, false);
                }
            }
        }
    }

    /// SIGSTOP and SIGCONT only set a flag in the scheduler. After SIGKILL, the victims are gone when the call returns.
    pub(super) fn kill(&mut self, thread: &mut Thread) -> Handled {
        let [target, number, ..] = thread.arguments().map(|it| it as i32);
        if number == 0 {
            return Ok(Step::Execute);
        }
        // A supervisor that releases a call and then stops its process expects that order.
        self.apply_supervisor_answers()?;
        let of_thread = self.threads.iter().find(|it| it.id.as_raw() == target);
        let target = of_thread.map_or(target, |it| it.process.id.as_raw());
        let victims: Vec<_> =
            self.processes.values().filter(|it| selects(target, thread, it.id)).cloned().collect();
        let is_own = victims.iter().any(|it| it.id == thread.process.id);
        match number {
            _ if victims.is_empty() => return Ok(Step::Execute),
            SIGSTOP if is_own => return self.send_signal(thread),
            SIGSTOP | SIGCONT => victims.iter().for_each(|it| it.is_paused.set(number == SIGSTOP)),
            SIGKILL if !is_own => {
                // Children go first, so that none dies by itself at the same time as its parent.
                for victim in victims.iter().rev() {
                    let _ = signal::kill(victim.id, Signal::SIGKILL);
                    self.reap(victim)?;
                }
                thread.may_have_signal = true;
            }
            _ => return self.send_signal(thread),
        }
        Ok(Step::Return(0))
    }

    pub(super) fn send_signal(&mut self, thread: &mut Thread) -> Handled {
        let result = self.execute(thread)?;
        let only = (thread.number() == SYS_tgkill).then(|| thread.arguments()[1] as i32);
        thread.may_have_signal = true;
        self.reap_killed()?;
        self.announce_signal(|it| only.is_none_or(|id| id == it.id.as_raw()));
        Ok(Step::Return(result))
    }

    /// Ends an emulated call for a pending signal. The kernel restarts it, or makes it fail with EINTR.
    pub(super) fn interrupt(&mut self, thread: &mut Thread) -> Handled {
        self.execute_instead(thread, SYS_getpid, &[])?;
        thread.registers.rax = RESTART as u64;
        thread.store_registers()?;
        Ok(Step::Execute)
    }

    pub(super) fn await_signal(&self, thread: &mut Thread) -> Handled {
        let [set, _, timeout, ..] = thread.arguments();
        let mut deadline = NEVER;
        match thread.number() {
            SYS_rt_sigsuspend => thread.call.signal_mask = Some(thread.words::<1>(set)?[0] as u64),
            SYS_rt_sigtimedwait => {
                thread.call.awaited_signals = thread.words::<1>(set)?[0] as u64;
                deadline = thread.call.started.saturating_add(thread.time(timeout, 1)?);
            }
            _ => {}
        }
        thread.may_have_signal = true;
        Ok(if deadline <= self.now && !is_interrupted(thread) {
            Step::fail(EAGAIN)
        } else {
            Step::Wait(deadline)
        })
    }

    pub(super) fn await_child(&self, thread: &mut Thread) -> Handled {
        let [first, second, third, fourth, ..] = thread.arguments().map(|it| it as i32);
        if (if thread.number() == SYS_wait4 { third } else { fourth }) & WNOHANG != 0 {
            return Ok(Step::Execute);
        }
        let target = match first as u32 {
            _ if thread.number() == SYS_wait4 => first,
            P_PID => second,
            P_PGID => second.wrapping_neg(),
            P_PIDFD => {
                thread.watch(second as u64, PollFlags::POLLIN)?;
                return Ok(if thread.is_ready()? { Step::Execute } else { Step::Wait(NEVER) });
            }
            _ => -1,
        };
        let is_awaited =
            |id, parent| parent == Some(thread.process.id) && selects(target, thread, id);
        let has_zombie = self
            .zombies
            .iter()
            .any(|(id, parent)| is_awaited(*id, *parent) && signal::kill(*id, None).is_ok());
        if has_zombie || !self.processes.values().any(|it| is_awaited(it.id, it.parent)) {
            return Ok(Step::Execute);
        }
        thread.awaits = Some(Awaited::ChildExit);
        Ok(Step::Wait(NEVER))
    }
}

/// Whether the first argument of `kill` or `wait4` includes a process.
fn selects(target: i32, caller: &Thread, process: Pid) -> bool {
    match target {
        1.. => process.as_raw() == target,
        -1 => process != caller.process.id,
        0 => unistd::getpgid(Some(process)) == unistd::getpgid(Some(caller.id)),
        _ => unistd::getpgid(Some(process)) == Ok(Pid::from_raw(target.wrapping_neg())),
    }
}
