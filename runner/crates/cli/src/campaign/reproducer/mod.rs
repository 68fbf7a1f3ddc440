//! Makes [reproducers](whitewater_engine::reproducer), and runs them.
//!
//! A shrunk plan may have failed with one lucky seed. Its [`variants`] are therefore tried with new seeds, and
//! [`selection`] takes the first in their [`ranking`]. [`seeds`] runs a reproducer on a [`build`] until the rule has an answer.

pub(crate) mod build;
pub(crate) mod file;
mod ranking;
pub(crate) mod regression;
pub(crate) mod seeds;
pub(crate) mod selection;
mod variants;
