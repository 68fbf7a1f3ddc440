//! Signals, and waiting for children. The kernel queues and delivers signals; the tracer wakes a thread that can take them.

use libc::*;
use nix::sys::signal::{self, Signal};
use nix::unistd::{self, Pid};

use crate::x86_64::delays::NEVER;
use crate::x86_64::poller::is_blocking;
use crate::x86_64::procfs::SignalSets;
use crate::x86_64::state::{Handled, Step, Tracer};
use crate::x86_64::thread::{Awaited, Process, Thread};

/// The kernel's internal result for a call that a signal has interrupted.
const RESTART: i64 = -512;
const IGNORED_BY_DEFAULT: u64 = (1 << SIGCHLD | 1 << SIGURG | 1 << SIGWINCH | 1 << SIGCONT) >> 1;

/// Whether a signal is pending that would end the thread's wait.
pub(super) fn is_interrupted(thread: &mut Thread) -> bool {
    if !thread.may_have_signal {
        return false;
    }
    let SignalSets { pending, blocked, ignored, caught } = SignalSets::of(thread.id);
    thread.may_have_signal = pending != 0;
    let ignored = ignored | IGNORED_BY_DEFAULT & !caught;
    let blocked = thread.call.signal_mask.unwrap_or(blocked);
    pending & (thread.call.awaited_signals | !blocked & !ignored) != 0
}

/// Notes the calls that change how a process takes signals.
pub(super) fn note_setup(thread: &mut Thread) -> Handled {
    let (process, action) = (&thread.process, thread.arguments()[1]);
    match thread.number() {
        // The root only uses this to have its children killed with it.
        SYS_fcntl => process.has_async_io.set(!process.is_root()),
        SYS_rt_sigaction if action == 0 => {}
        SYS_rt_sigaction => {
            let mut actions = process.actions.borrow_mut();
            actions.insert(thread.arguments()[0] as i32, thread.words(action)?);
            actions.retain(|_, it| it[0] as usize > SIG_IGN);
        }
        _ => {
            process.has_signalfd.set(true);
            process.epolls.take();
            thread.may_have_signal = true;
        }
    }
    Ok(Step::Execute)
}

impl Tracer<'_> {
    /// Stops a process with `signal`, or continues it if that is SIGCONT.
    pub(in crate::x86_64) fn set_paused(&mut self, process: &Process, signal: i32) {
        let is_stop = signal != SIGCONT;
        if process.is_paused.replace(is_stop) != is_stop {
            process.unreported_status.set(Some(if is_stop { W_STOPCODE(signal) } else { 0xffff }));
            self.wake_all(Awaited::ChildExit);
        }
    }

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
            } else if thread.may_have_signal
                && thread.is_waiting
                && thread.process.has_signalfd.get()
            {
                thread.due = 0;
            }
        }
    }

    /// SIGSTOP and SIGCONT set a flag in the scheduler. After SIGKILL, the victims are gone when the call returns.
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
            SIGSTOP | SIGCONT => {
                victims.iter().for_each(|it| self.set_paused(it, number));
                let notices =
                    |it: SignalSets| (it.caught | it.blocked) & SignalSets::bit(number) != 0;
                if victims.iter().any(|it| notices(SignalSets::of(it.id))) {
                    return self.send_signal(thread);
                }
            }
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
        let [first, second, ..] = thread.arguments().map(|it| Pid::from_raw(it as i32));
        let is_to_process = thread.number() == SYS_kill && self.processes.contains_key(&first);
        thread.may_have_signal = true;
        self.reap_killed()?;
        self.announce_signal(|it| match thread.number() {
            SYS_tgkill => it.id == second,
            _ => !is_to_process || it.process.id == first,
        });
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
        let options = if thread.number() == SYS_wait4 { third } else { fourth };
        let target = match first as u32 {
            _ if thread.number() == SYS_wait4 => first,
            P_PID => second,
            P_PGID => second.wrapping_neg(),
            P_PIDFD => match thread
                .process
                .descriptor_info(second as u64, "Pid:")
                .concat()
                .concat()
                .parse()
            {
                Ok(id @ 1..) if is_blocking(thread.process.duplicate(second as u64)?)? => id,
                _ => return Ok(Step::Execute),
            },
            _ => -1,
        };
        let is_awaited =
            |id, parent| parent == Some(thread.process.id) && selects(target, thread, id);
        for child in self.processes.values().filter(|it| is_awaited(it.id, it.parent)) {
            let is_wanted = |status: &i32| {
                options & if WIFSTOPPED(*status) { WSTOPPED } else { WCONTINUED } != 0
            };
            if let Some(status) = child.unreported_status.get().filter(is_wanted) {
                child.unreported_status.set((options & WNOWAIT != 0).then_some(status));
                return report_status(thread, child.id, status);
            }
        }
        let has_zombie = self
            .zombies
            .iter()
            .any(|(id, parent)| is_awaited(*id, *parent) && signal::kill(*id, None).is_ok());
        if has_zombie
            || options & WNOHANG != 0
            || !self.processes.values().any(|it| is_awaited(it.id, it.parent))
        {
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

/// Writes the result of `wait4` or `waitid` for a child that was stopped or continued.
fn report_status(thread: &Thread, child: Pid, status: i32) -> Handled {
    let ([_, status_at, info_at, ..], child) = (thread.arguments(), child.as_raw());
    if thread.number() == SYS_waitid {
        let (code, signal) = if WIFSTOPPED(status) {
            (CLD_STOPPED, WSTOPSIG(status))
        } else {
            (CLD_CONTINUED, SIGCONT)
        };
        thread.write_words(info_at, [SIGCHLD, code, child, signal].map(i64::from))?;
        return Ok(Step::Return(0));
    } else if status_at != 0 {
        thread.write(status_at, &status.to_ne_bytes())?;
    }
    Ok(Step::Return(child.into()))
}
