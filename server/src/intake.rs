//! A hook for handling a command before it enters the log.
//!
//! It exists for mutants that decide a command too early. The correct server uses [`Direct`], which
//! does nothing.

use std::fmt::Debug;

use crate::command::Command;
use crate::machine::{Machine, Reply};

/// A hook between a client's command and the log.
pub trait Intake: Debug + Send {
    /// Returns the command to propose, or a reply to send instead. A correct server always
    /// proposes, because commands must be decided in log order.
    fn admit(&self, command: Command, _machine: &Machine) -> Result<Command, Reply> {
        Ok(command)
    }

    /// Whether a deposed leader reports its pending commands as lost. That is wrong, because the
    /// next leader may still commit them (Raft paper, section 8).
    fn gives_up(&self) -> bool {
        false
    }
}

/// Proposes every command unchanged.
#[derive(Clone, Copy, Debug)]
pub struct Direct;

impl Intake for Direct {}
