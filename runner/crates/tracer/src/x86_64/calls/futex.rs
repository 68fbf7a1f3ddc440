//! Emulates futexes. Callers must tolerate spurious wake-ups, which keeps requeueing and shared futexes simple.

use libc::*;

use super::signals::is_interrupted;
use crate::x86_64::delays::NEVER;
use crate::x86_64::state::{Handled, Step, Tracer};
use crate::x86_64::thread::{Awaited, Thread};

const PAGE: u64 = 4096;

impl Tracer<'_> {
    pub(in crate::x86_64) fn futex(&mut self, thread: &mut Thread) -> Handled {
        let [address, operation, value, timeout, other, bits] = thread.arguments();
        let (operation, value, bits) = (operation as i32, value as u32, bits as u32);
        let is_waiting = thread.awaits.is_some();
        let (deadline, bits) = match operation & FUTEX_CMD_MASK {
            FUTEX_WAIT | FUTEX_WAIT_BITSET if thread.call.is_repeated && !is_waiting => {
                return Ok(Step::Return(0));
            }
            FUTEX_WAIT => (thread.deadline_after(timeout)?, !0),
            FUTEX_WAIT_BITSET => {
                let clock = if operation & FUTEX_CLOCK_REALTIME == 0 {
                    CLOCK_MONOTONIC
                } else {
                    CLOCK_REALTIME
                };
                (thread.process.time_of(clock, thread.time(timeout, 1)?), bits)
            }
            FUTEX_WAKE | FUTEX_WAKE_BITSET if thread.call.is_repeated => {
                return Ok(Step::Return(thread.call.done as i64));
            }
            FUTEX_WAKE => return Ok(self.wake_futex(thread, address, value, !0)),
            FUTEX_WAKE_BITSET => return Ok(self.wake_futex(thread, address, value, bits)),
            FUTEX_REQUEUE | FUTEX_CMP_REQUEUE => {
                return Ok(self.wake_futex(thread, address, !0, !0));
            }
            FUTEX_WAKE_OP => {
                self.wake_futex(thread, address, !0, !0);
                self.wake_futex(thread, other, !0, !0);
                return Ok(Step::Execute);
            }
            FUTEX_UNLOCK_PI | FUTEX_TRYLOCK_PI => return Ok(Step::Execute),
            _ => {
                return Err(
                    self.uncontrolled(&thread.process, "waited for a priority-inheritance mutex")
                );
            }
        };
        if !is_waiting && thread.integer(address)? != value {
            return Ok(Step::fail(EAGAIN));
        } else if deadline <= self.now {
            return Ok(Step::fail(ETIMEDOUT));
        } else if deadline != NEVER && is_interrupted(thread) {
            // The kernel would compare the deadline with real time.
            return Ok(Step::fail(EINTR));
        }
        thread.awaits = Some(Awaited::Futex {
            address,
            value,
            bits,
            is_shared: operation & FUTEX_PRIVATE_FLAG == 0,
        });
        Ok(Step::Wait(deadline))
    }

    fn wake_futex(&mut self, waker: &mut Thread, at: u64, most: u32, mask: u32) -> Step {
        let may_be_shared = waker.arguments()[1] as i32 & FUTEX_PRIVATE_FLAG == 0;
        let mut count = 0;
        for thread in &mut self.threads {
            let Some(Awaited::Futex { address, bits, is_shared, .. }) = thread.awaits else {
                continue;
            };
            if address == at && thread.process.id == waker.process.id {
                if bits & mask != 0 && count < most.max(1) {
                    count += 1;
                    thread.wake();
                }
            } else if may_be_shared && is_shared && address % PAGE == at % PAGE {
                // The same page may be mapped at another address.
                thread.wake();
            }
        }
        // A spinning thread would take the lock again before the woken one could.
        let paused_until = (waker.spin_pause > 0).then_some(self.now + waker.spin_pause);
        if let Some(until) =
            paused_until.max(waker.call.preempted_until).filter(|_| !waker.call.is_repeated)
        {
            waker.call.done = count as usize;
            return Step::Delay(until);
        }
        Step::Return(count.into())
    }
}
