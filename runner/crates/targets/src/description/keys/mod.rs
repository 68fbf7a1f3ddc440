//! Declares every key of a target file: its name, its type, its default and its meaning.
//!
//! The parser takes the valid keys, the allowed words, the defaults and the advice for a missing key from here.
//! The JSON Schema and `docs/reference/target-file.md` are generated from here too, so a key's comment is
//! written for users. After a change, run `UPDATE_GOLDENFILES=1 cargo test --workspace --lib generated`.
//!
//! `serde` and `schemars` do not fit. Many keys have several forms, and an untagged enum loses the position
//! of an error. Which placeholders a value may use also depends on other keys.

mod admin;
mod client;
mod coordination;
mod declare;
mod events;
mod forms;
#[cfg(test)]
mod generated;
mod promises;
mod request;
mod status;
mod top;

pub use client::EtcdReads;
pub(crate) use {
    admin::*, client::*, coordination::*, declare::*, events::*, forms::*, promises::*, request::*,
    status::*, top::*,
};
