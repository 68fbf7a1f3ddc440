//! What a driver needs of a client, whatever its workload.

use super::{Client, Input, Instruction, Operation, SharedWorkload};
use crate::history::HistoryWriter;

pub trait Actor: Send + std::fmt::Debug {
    /// Handles an input and returns the next instruction.
    fn step(
        &mut self,
        now_ns: u64,
        input: Input,
        shared: &mut SharedWorkload,
        history: &mut dyn HistoryWriter,
    ) -> Instruction;

    /// Sets the timeout for the final operations, if it takes part in them.
    fn set_timeout(&mut self, _timeout_ns: u64) {}

    /// Takes [`whitewater_target::Client::assumed_redirect`] for the response that comes next.
    fn note_redirect(&mut self, _status: Option<u16>) {}

    /// The operation of the history that awaits a response, with its process and the time of its invocation.
    fn awaited(&self) -> Option<(&Operation, (u64, u64))> {
        None
    }
}

impl Actor for Client {
    fn step(
        &mut self,
        now_ns: u64,
        input: Input,
        shared: &mut SharedWorkload,
        history: &mut dyn HistoryWriter,
    ) -> Instruction {
        Client::step(self, now_ns, input, shared, history)
    }

    fn set_timeout(&mut self, timeout_ns: u64) {
        self.setup.deadline_ns = timeout_ns;
    }

    fn note_redirect(&mut self, status: Option<u16>) {
        self.assumed_redirect = status;
    }

    fn awaited(&self) -> Option<(&Operation, (u64, u64))> {
        Client::awaited(self)
    }
}
