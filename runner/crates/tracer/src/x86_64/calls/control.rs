//! The tracer's side of `whitewater_redirect::traced`: the root's requests, and the calls that its supervisors decide on.

use std::os::fd::{AsFd, AsRawFd};
use std::rc::Rc;

use nix::errno::Errno;
use nix::poll::PollFlags;
use nix::sys::socket::{MsgFlags, recv};
use nix::unistd::Pid;
use whitewater_processes::ClockChange;
use whitewater_redirect::traced::{self, CONTINUE, decode, encode};

use crate::Error;
use crate::x86_64::delays::{MILLISECOND, NEVER};
use crate::x86_64::poller::Watch;
use crate::x86_64::state::{Handled, Step, Tracer};
use crate::x86_64::thread::{Awaited, Call, Thread};

pub(super) fn ask_supervisor(thread: &mut Thread) -> Handled {
    let call = [
        &[thread.id.as_raw().into(), thread.number()][..],
        &thread.arguments().map(u64::cast_signed),
    ]
    .concat();
    let supervisor = thread.process.supervisor.borrow().clone();
    if supervisor.is_none_or(|it| nix::unistd::write(it, &encode(&call)).is_err()) {
        return Ok(Step::fail(libc::ENOSYS));
    }
    (thread.call.is_supervised, thread.awaits) = (false, Some(Awaited::Supervisor));
    Ok(Step::Delay(NEVER))
}

impl Tracer<'_> {
    pub(super) fn control(&mut self, thread: &Thread) -> Handled {
        let [_, kind, buffer, length, capacity, _] = thread.arguments();
        let request = thread.read(buffer, length as usize)?;
        let reply = match kind {
            traced::ASK_HOST => self.host.answer(&request)?,
            traced::SET_SUPERVISOR => {
                let [socket] = decode(&request);
                let watch = Watch::new(thread.process.duplicate(socket as u64)?, PollFlags::POLLIN);
                watch.register(&self.poller)?;
                thread.process.supervisor.replace(Some(watch));
                Vec::new()
            }
            traced::CHANGE_CLOCKS => {
                let [process, kind, amount] = decode(&request);
                self.change_clocks(
                    Pid::from_raw(process as i32),
                    ClockChange::from_words([kind, amount]),
                )
            }
            traced::BYPASS => {
                self.begin_bypass(thread, decode(&request))?;
                Vec::new()
            }
            traced::END_BYPASS => {
                self.network.end_bypasses(decode::<1>(&request)[0] as usize)?;
                Vec::new()
            }
            _ => Vec::new(),
        };
        if reply.len() as u64 > capacity {
            return Ok(Step::fail(libc::EMSGSIZE));
        }
        thread.write(buffer, &reply)?;
        Ok(Step::Return(reply.len() as i64))
    }

    fn begin_bypass(&mut self, thread: &Thread, request: [i64; 4]) -> nix::Result<()> {
        let [from, to, link, latency_ns] = request;
        let [inlet, outlet] =
            [from, to].map(|it| self.network.find(&thread.process.describe(it as u64)));
        let unread = rustix::io::ioctl_fionread(thread.process.duplicate(from as u64)?);
        if let (Some(inlet), Some(outlet), Ok(0)) = (inlet, outlet, unread) {
            self.network.begin_bypass([inlet, outlet], link as usize, latency_ns);
        }
        Ok(())
    }

    /// Returns how far the changed clock is ahead after a short time, and that time. Returns nothing if it is unchanged.
    fn change_clocks(&mut self, id: Pid, change: ClockChange) -> Vec<u8> {
        const SAMPLE_NS: i64 = 2 * MILLISECOND;
        let Some(process) = self.processes.get(&id) else { return Vec::new() };
        if change == ClockChange::Right && process.clocks.get() == Default::default() {
            return Vec::new();
        }
        let wall = self.now + process.wall_offset;
        process.clocks.update(|clocks| clocks.after(change, wall));
        // Absolute deadlines have moved.
        self.threads
            .iter_mut()
            .filter(|it| it.process.id == id && it.is_waiting)
            .for_each(|it| it.due = 0);
        let later = wall + SAMPLE_NS;
        encode(&[process.clocks.get().affected_by(change).at(later) - later, SAMPLE_NS])
    }

    /// Completes the calls on which a supervisor has decided, and returns whether there were any.
    pub(in crate::x86_64) fn apply_supervisor_answers(&mut self) -> Result<bool, Error> {
        let asking = self.threads.iter().filter(|it| it.awaits == Some(Awaited::Supervisor));
        let supervisors: Vec<Rc<Watch>> =
            asking.filter_map(|it| it.process.supervisor.borrow().clone()).collect();
        let (mut bytes, mut has_any) = ([0; 16], false);
        for supervisor in supervisors {
            while recv(supervisor.as_fd().as_raw_fd(), &mut bytes, MsgFlags::MSG_DONTWAIT)
                == Ok(bytes.len())
            {
                let [id, answer] = decode(&bytes);
                let Some(index) =
                    self.threads.iter().position(|it| i64::from(it.id.as_raw()) == id)
                else {
                    continue;
                };
                let mut thread = self.threads.remove(index);
                let (applied, process) =
                    (self.apply_answer(&mut thread, answer), thread.process.clone());
                self.threads.push(thread);
                match applied {
                    Err(error) if error.errno() == Some(Errno::ESRCH as i32) => {
                        self.reap(&process)?
                    }
                    applied => applied?,
                }
                has_any = true;
            }
        }
        Ok(has_any)
    }

    fn apply_answer(&mut self, thread: &mut Thread, answer: i64) -> Result<(), Error> {
        thread.wake();
        self.vdso.publish(self.now, &thread.process);
        match answer {
            CONTINUE if thread.number() == libc::SYS_connect => return Ok(()),
            CONTINUE => {
                if super::files::changes_data(thread) {
                    thread.due = self.now + self.delays.file_change();
                }
                self.execute(thread)?;
            }
            errno => thread.set_result(-errno)?,
        }
        (thread.is_in_call, *thread.call) = (false, Call::default());
        self.serve_fuse().map(drop)
    }
}
