//! The fault language, which docs/programs.md teaches.
//!
//! A program is the text form of a plan's statements and their [tree](crate::nemesis::Step). Either form
//! converts to the other, so programs, stored plans and generated schedules all have one interpreter.

mod error;
mod estimate;
pub mod for_tests;
pub mod library;
mod lines;
mod parse;
mod print;
mod statement;
#[cfg(test)]
pub mod tests;
mod words;

pub use error::ProgramError;
pub use estimate::Timeline;
pub(crate) use estimate::estimate;
pub use lines::BYTES_MAX;
pub use parse::{Environment, parse};
pub use print::{Times, block, body, print};
