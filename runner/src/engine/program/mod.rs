//! The fault language, which docs/programs.md teaches.
//!
//! A program is the text form of a plan's `faults`: each statement is one [`Statement`], and its
//! position gives it a [`Stage`](crate::engine::nemesis::Stage). Either form converts to the other, so
//! programs, stored plans and generated schedules all have one interpreter, the interpreter.

mod error;
pub(crate) mod library;
mod parse;
mod print;
mod sequence;
mod statement;
#[cfg(test)]
mod tests;
mod words;

pub(crate) use error::ProgramError;
pub(crate) use parse::{BYTES_MAX, Environment, parse};
pub(crate) use print::print;
pub(crate) use sequence::{Sequence, Timeline};

#[cfg(doc)]
use crate::engine::nemesis::Statement;
