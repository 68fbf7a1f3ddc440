//! Chooses the next thread, and runs it until it waits or is preempted.

use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;

use nix::sys::ptrace;
use whitewater_redirect::WaitEvent;
use whitewater_redirect::traced::SUPERVISED;

use super::delays::{CALL_NS, NEVER, Preemption, TIMER_SLACK_NS};
use super::injection::SYSCALL_STOP;
use super::poller::Watch;
use super::state::{Step, Tracer};
use super::thread::{Awaited, Call, Thread};
use super::{instructions, kernel, stack};

use crate::{Error, STALL_SPACING};

/// While threads can run, descriptors and timers are checked at this interval.
const POLL_EVERY_NS: i64 = 20 * CALL_NS;
/// The longest turn, for a thread that polls and never waits.
const TURN_MAX_NS: i64 = 1_000 * CALL_NS;
const INSTRUCTION_NS: i64 = 200;
/// For these frequent calls, the tracer does not ask which filter stopped them.
const NEVER_SUPERVISED: [i64; 6] = [
    libc::SYS_futex,
    libc::SYS_read,
    libc::SYS_recvfrom,
    libc::SYS_epoll_wait,
    libc::SYS_epoll_pwait,
    libc::SYS_nanosleep,
];

/// How a turn ended.
enum TurnEnd {
    Stopped,
    AwaitsRequest,
    ThreadExited,
    ProcessDied,
}

impl Tracer<'_> {
    pub(super) fn run(&mut self) -> Result<(), Error> {
        let mut next_poll = 0;
        while self.processes.contains_key(&self.root) {
            if self.now >= self.settings.stop_at() {
                return self.freeze();
            }
            let index = if self.now < next_poll { self.pick().ok() } else { None };
            let index = match index {
                Some(index) => index,
                None => {
                    let Some(index) = self.advance()? else { continue };
                    next_poll = self.now + POLL_EVERY_NS;
                    index
                }
            };
            if kernel::HAS_TICKED.swap(false, Relaxed) {
                self.check_memory()?;
            }
            kernel::trap_own_clock()?;
            let thread = self.threads.remove(index);
            self.take_turn(thread)?;
        }
        Ok(())
    }

    /// Wakes the threads whose wait is over, and picks one. If none can run, moves the clock to the next deadline.
    fn advance(&mut self) -> Result<Option<usize>, Error> {
        let timer = self
            .fire_timers()?
            .min(self.network.retransmit(self.now)?)
            .min(self.settings.stop_at());
        self.wake_ready()?;
        let timer = timer.min(self.network.next_arrival());
        match self.pick() {
            Ok(index) => Ok(Some(index)),
            Err(NEVER) if timer == NEVER => Err(Error::Deadlock),
            Err(due) => {
                self.now = due.min(timer);
                Ok(if due < timer { self.pick().ok() } else { None })
            }
        }
    }

    /// Draws one of the threads that can run. If there is none, returns the time at which one can.
    fn pick(&mut self) -> Result<usize, i64> {
        let (mut chosen, mut count, mut earliest) = (None, 0, NEVER);
        for (index, thread) in self.threads.iter().enumerate() {
            if thread.due == NEVER || thread.process.is_paused.get() {
                continue;
            }
            let due = thread.due.max(thread.process.stalled_until.get());
            if due > self.now {
                earliest = earliest.min(due);
            } else if thread.is_urgent {
                return Ok(index);
            } else {
                count += 1;
                if self.delays.random.below(count) == 0 {
                    chosen = Some(index);
                }
            }
        }
        chosen.ok_or(earliest)
    }

    fn wake_ready(&mut self) -> Result<(), Error> {
        while self.catch_up()? {}
        if self.processes.values().any(|it| it.has_async_io.get()) {
            self.announce_signal(|it| it.process.has_async_io.get());
        }
        if self.ready.is_empty() {
            return Ok(());
        }
        let waker =
            |watch: &Rc<Watch>| Some(self.ready.iter().find(|it| Some(it.0) == watch.id())?.1);
        let mut has_answer = false;
        for thread in &mut self.threads {
            if thread.awaits == Some(Awaited::Supervisor) {
                has_answer |= thread.process.supervisor.borrow().iter().find_map(waker).is_some();
            } else if thread.is_waiting
                && thread.awaits.is_none()
                && let Some(waker) = thread.call.watched.iter().find_map(waker)
            {
                let process = &thread.process;
                let delay =
                    if process.is_root() { 0 } else { self.delays.wake(waker == process.id) };
                (thread.due, thread.is_waiting) = (thread.due.min(self.now + delay), false);
            }
        }
        self.ready.clear();
        if has_answer && self.apply_supervisor_answers()? {
            return self.wake_ready();
        }
        Ok(())
    }

    fn take_turn(&mut self, mut thread: Thread) -> Result<(), Error> {
        (thread.due, thread.is_waiting, thread.is_urgent) = (0, false, false);
        thread.call.has_yielded = thread.is_in_call;
        let process = thread.process.clone();
        self.running = process.id;
        let end = match self.run_thread(&mut thread) {
            Err(error) if error.errno() == Some(libc::ESRCH) => TurnEnd::ProcessDied,
            end => end?,
        };
        // A turn that is cut short for a debugger cannot be compared.
        if self.now < self.settings.stop_at() {
            self.digest.end_turn(|| process.moment(self.now))?;
        }
        match end {
            TurnEnd::Stopped => {
                self.wake_monitor(&thread);
                self.threads.push(thread);
            }
            TurnEnd::AwaitsRequest => self.add_fuse_thread(thread)?,
            TurnEnd::ThreadExited => self.after_thread_exit(&process)?,
            TurnEnd::ProcessDied => {
                self.threads.push(thread);
                self.reap(&process)?;
            }
        }
        self.serve_fuse().map(drop)
    }

    fn run_thread(&mut self, thread: &mut Thread) -> Result<TurnEnd, Error> {
        let end = self.settings.stop_at().min(self.now + TURN_MAX_NS);
        while self.now < end && !thread.process.is_paused.get() {
            let is_exiting = thread.is_in_call && thread.number() == libc::SYS_exit_group;
            if thread.is_in_call
                && let Some(end) = self.continue_call(thread)?
            {
                return Ok(end);
            }
            self.vdso.publish(self.now, &thread.process);
            if is_exiting {
                if thread.process.is_root() {
                    self.root_cpu = thread.process.real_cpu_time()?;
                }
                ptrace::cont(thread.id, None)?;
                return Ok(TurnEnd::ProcessDied);
            }
            let Some(event) = self.run_to_next_stop(thread)? else { break };
            let resumed_at = std::mem::replace(&mut self.now, self.vdso.now());
            if event.has_exited {
                let is_alone = thread.number() == libc::SYS_exit && thread.id != thread.process.id;
                if !is_alone && ![libc::SIGKILL, libc::SIGTERM].contains(&event.status) {
                    self.note_crash(&thread.process);
                }
                return Ok(if is_alone { TurnEnd::ThreadExited } else { TurnEnd::ProcessDied });
            }
            thread.load_registers()?;
            self.on_stop(thread, event)?;
            thread.cpu_time += self.now - resumed_at;
            thread.process.cpu_time.update(|it| it + self.now - resumed_at);
            if thread.due != 0 {
                break;
            }
        }
        Ok(TurnEnd::Stopped)
    }

    /// Returns `None` if the call is complete and the thread can resume.
    fn continue_call(&mut self, thread: &mut Thread) -> Result<Option<TurnEnd>, Error> {
        let step = self.handle(thread)?;
        thread.call.is_repeated = true;
        match step {
            Step::Wait(until) => {
                thread.spin_pause = 0;
                for watch in &thread.call.watched {
                    watch.register(&self.poller)?;
                    // The handler has just seen that it is not ready any more.
                    self.ready.retain(|(id, _)| Some(*id) != watch.id());
                }
                (thread.due, thread.is_waiting) =
                    (until.saturating_add((-until).rem_euclid(TIMER_SLACK_NS)), true);
            }
            Step::Delay(until) => thread.due = until,
            Step::AwaitRequest => return Ok(Some(TurnEnd::AwaitsRequest)),
            Step::Execute | Step::Return(_) => {
                if let Step::Return(result) = step {
                    thread.set_result(result)?;
                }
                (thread.is_in_call, thread.awaits, *thread.call) = (false, None, Call::default());
                return Ok(None);
            }
        }
        Ok(Some(TurnEnd::Stopped))
    }

    /// Sets the thread's `due` if its turn ends.
    fn on_stop(&mut self, thread: &mut Thread, event: WaitEvent) -> Result<(), Error> {
        let is_blocked = std::mem::take(&mut self.has_interrupted);
        match event.status >> 8 {
            libc::PTRACE_EVENT_SECCOMP => self.on_call(thread)?,
            kind @ (libc::PTRACE_EVENT_CLONE
            | libc::PTRACE_EVENT_FORK
            | libc::PTRACE_EVENT_VFORK) => {
                self.on_clone(thread, kind == libc::PTRACE_EVENT_VFORK)?;
            }
            libc::PTRACE_EVENT_EXEC => self.on_exec(thread)?,
            kind if is_blocked
                && (kind == libc::PTRACE_EVENT_STOP || event.status == SYSCALL_STOP) =>
            {
                self.on_blocked(thread)?
            }
            // Every thread reports a SIGCONT in this way.
            libc::PTRACE_EVENT_STOP => {}
            _ if event.status == SYSCALL_STOP => self.on_any_call(thread)?,
            _ if event.status == libc::SIGSTOP => self.set_paused(&thread.process, libc::SIGSTOP),
            _ => {
                self.now += INSTRUCTION_NS;
                if event.status != libc::SIGSEGV || !instructions::emulate(thread, self.now)? {
                    thread.signal = event.status;
                    stack::save_if_fatal(thread);
                } else {
                    self.restore_handler(thread, libc::SIGSEGV)?;
                }
            }
        }
        Ok(())
    }

    fn on_call(&mut self, thread: &mut Thread) -> Result<(), Error> {
        thread.is_in_call = true;
        thread.call.is_supervised = !thread.process.is_root()
            && !NEVER_SUPERVISED.contains(&thread.number())
            && ptrace::getevent(thread.id)? == i64::from(SUPERVISED);
        if !self.is_scheduling_point(thread) {
            return Ok(());
        }
        self.now += CALL_NS;
        self.digest.add_call(thread, self.now)?;
        thread.call.started = self.now;
        thread.yields =
            if thread.number() == libc::SYS_sched_yield { thread.yields + 1 } else { 0 };
        let process = &thread.process;
        if thread.number() == libc::SYS_exit_group && thread.arguments()[0] != 0 {
            self.note_crash(process);
        }
        if process.is_root() { Ok(()) } else { self.draw_preemption(thread) }
    }

    fn draw_preemption(&mut self, thread: &mut Thread) -> Result<(), Error> {
        thread.place.advance(thread.number(), thread.is_waking());
        let visits = self.visits.visits_per_stall(thread.place, self.delays.calls_per_stall);
        let process = &thread.process;
        let stall = match self.delays.preemption(self.now >= process.next_stall.get(), visits) {
            None => return Ok(()),
            Some(Preemption::Switch) => 0,
            Some(Preemption::StallThread(time)) => time,
            Some(Preemption::StallProcess(time)) => {
                process.stalled_until.set(self.now + time);
                time
            }
        };
        if stall > 0 {
            self.digest.add_stall(
                thread,
                self.now,
                stall,
                process.stalled_until.get() > self.now,
            )?;
        }
        process.next_stall.update(|it| it.max(self.now + stall * STALL_SPACING as i64));
        // In Linux, a woken thread often takes the CPU from the one that woke it, and so overtakes it.
        if thread.is_waking() && self.delays.random.below(4) > 0 {
            thread.call.preempted_until = Some(self.now + stall);
        } else {
            thread.due = self.now + stall;
        }
        Ok(())
    }
}
