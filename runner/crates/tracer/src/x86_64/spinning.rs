//! Preempts a thread that waits for another in a loop without system calls.
//!
//! Real time decides when the tracer looks at such a thread, so it must not decide where the thread stops. The tracer
//! steps through the loop. If every round has the same registers and stack, it does not matter how many there were, and
//! the thread is stopped at one fixed instruction of the round. Any other thread is computing, and runs on.

use std::hash::{DefaultHasher, Hash, Hasher};

use libc::user_regs_struct;
use nix::sys::ptrace::{self, regset::NT_PRFPREG};
use whitewater_redirect::WaitEvent;

use super::delays::{MICROSECOND, MILLISECOND};
use super::kernel;
use super::procfs::SignalSets;
use super::state::Tracer;
use super::stops::Watchdog;
use super::thread::Thread;
use crate::Error;

/// The number of instructions after which the tracer first looks for rounds, and after which it gives up.
const STEPS: (usize, usize) = (128, 8_192);
const ROUNDS_MIN: usize = 3;
/// The pause of a spinning thread doubles from the first to the second, so it is late by at most its wait so far.
const PAUSE_NS: (i64, i64) = (100 * MICROSECOND, 50 * MILLISECOND);
/// The bytes of the stack that are compared, besides the red zone.
const FRAME_BYTES: usize = 512;
const SYSCALL: [u8; 2] = [0x0f, 0x05];

enum Probe {
    Spins,
    Computes,
    /// The thread has stopped for another reason.
    Stopped(WaitEvent),
}

/// The state before an instruction. The smallest is in the outermost frame, which is least likely to hold a lock.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Point {
    depth: u64,
    instruction: u64,
    registers: u64,
}

impl Point {
    /// Leaves out the flags, which a counter for statistics changes.
    fn of(it: &user_regs_struct) -> Self {
        let registers = hash([
            it.rax, it.rbx, it.rcx, it.rdx, it.rsi, it.rdi, it.rbp, it.r8, it.r9, it.r10, it.r11,
            it.r12, it.r13, it.r14, it.r15,
        ]);
        Self { depth: !it.rsp, instruction: it.rip, registers }
    }
}

impl Tracer<'_> {
    /// Lets a thread run until it stops. Returns `None` if it has been preempted for spinning.
    pub(super) fn run_to_next_stop(
        &mut self,
        thread: &mut Thread,
    ) -> Result<Option<WaitEvent>, Error> {
        let stops_at_all_calls = self.network.has_error_for(thread.process.id);
        let (mut watchdog, mut may_spin) =
            (Watchdog::preempting(), thread.spin_pause > 0 && thread.signal == 0);
        loop {
            // The number is negative outside of a call.
            if may_spin && thread.number() < 0 {
                match self.probe(thread)? {
                    Probe::Spins => return Ok(None),
                    Probe::Stopped(event) => return Ok(Some(event)),
                    Probe::Computes => {}
                }
            }
            kernel::resume(thread.id, std::mem::take(&mut thread.signal), stops_at_all_calls)?;
            let event = self.watch(thread.id, &thread.process, &mut watchdog)?;
            let is_trap = !event.has_exited && event.status == libc::SIGTRAP;
            if is_trap && self.coverage.on_trap(thread, self.vdso.now())? {
                self.restore_handler(thread, libc::SIGTRAP)?;
                may_spin = false;
                continue;
            }
            may_spin = watchdog.has_preempted()
                && event.status >> 8 == libc::PTRACE_EVENT_STOP
                && !self.has_interrupted;
            if !may_spin {
                return Ok(Some(event));
            }
            thread.load_registers()?;
        }
    }

    /// Finds out whether a thread that is stopped in its own code spins. If so, sets the time at which it continues.
    fn probe(&mut self, thread: &mut Thread) -> Result<Probe, Error> {
        // A step with SIGTRAP blocked would remove that signal's handler.
        let mask =
            kernel::change_signal_mask(thread.id, |it| it & !SignalSets::bit(libc::SIGTRAP))?;
        let probe = self.find_loop(thread)?;
        kernel::change_signal_mask(thread.id, |_| mask)?;
        if let Probe::Spins = probe {
            self.now = self.vdso.now();
            self.digest.add_call(thread, self.now)?;
            thread.spin_pause = (2 * thread.spin_pause).clamp(PAUSE_NS.0, PAUSE_NS.1);
            thread.due = self.now + thread.spin_pause;
        }
        Ok(probe)
    }

    fn find_loop(&mut self, thread: &mut Thread) -> Result<Probe, Error> {
        let mut points = Vec::new();
        let round = loop {
            points.push(Point::of(&thread.registers));
            if let Some(end) = self.step(thread, 1)? {
                return Ok(end);
            } else if points.len() >= STEPS.0 && points.len().is_power_of_two() {
                match last_round(&points) {
                    Some(round) => break round,
                    None if points.len() >= STEPS.1 => return Ok(Probe::Computes),
                    None => {}
                }
            }
        };
        let start = (0..round.len()).min_by_key(|at| (round[*at], hash_from(round, *at)));
        let mut states = Vec::new();
        for steps in [start.unwrap_or(0), round.len()] {
            if let Some(end) = self.step(thread, steps)? {
                return Ok(end);
            }
            let frame = thread.read(thread.registers.rsp - 128, 128 + FRAME_BYTES).ok();
            let floats = ptrace::getregset::<NT_PRFPREG>(thread.id)?;
            states.push((Point::of(&thread.registers), frame, floats.xmm_space, floats.st_space));
        }
        Ok(if states[0] == states[1] { Probe::Spins } else { Probe::Computes })
    }

    /// Returns a result if the thread could not execute this many instructions.
    fn step(&mut self, thread: &mut Thread, count: usize) -> Result<Option<Probe>, Error> {
        for _ in 0..count {
            if thread.read(thread.registers.rip, 2).is_ok_and(|it| it == SYSCALL) {
                return Ok(Some(Probe::Computes));
            }
            // A step onto a breakpoint would look like any other.
            self.coverage.hit(thread.process.id, thread.registers.rip, self.now);
            ptrace::step(thread.id, None)?;
            let event = self.next_event(thread.id, &thread.process)?;
            if event.has_exited || event.status != libc::SIGTRAP {
                return Ok(Some(Probe::Stopped(event)));
            }
            thread.load_registers()?;
        }
        Ok(None)
    }
}

/// The shortest sequence that the points repeat. Their first quarter may still hold values from before the loop.
fn last_round(points: &[Point]) -> Option<&[Point]> {
    let points = &points[points.len() / 4..];
    let length =
        (1..=points.len() / ROUNDS_MIN).find(|it| points[*it..] == points[..points.len() - it])?;
    Some(&points[points.len() - length..])
}

/// Tells equal points of a round apart by what follows them.
fn hash_from(round: &[Point], start: usize) -> u64 {
    let rotated = round[start..].iter().chain(&round[..start]);
    rotated.fold(0, |sum: u64, it| sum.wrapping_mul(31).wrapping_add(it.instruction))
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
