//! The fault language, which docs/programs.md teaches.
//!
//! A program is the text form of a plan's statements and their [tree](crate::engine::nemesis::Step). Either form
//! converts to the other, so programs, stored plans and generated schedules all have one interpreter.

mod error;
mod estimate;
pub(crate) mod library;
mod lines;
mod parse;
mod print;
mod statement;
#[cfg(test)]
pub(crate) mod tests;
mod words;

pub(crate) use error::ProgramError;
pub(crate) use estimate::{Timeline, estimate};
pub(crate) use lines::BYTES_MAX;
pub(crate) use parse::{Environment, parse};
pub(crate) use print::{Times, block, body, print};
