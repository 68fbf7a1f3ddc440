//! Lets `cargo run --profile test` and `cargo test --workspace` share one build. This crate has no code.
//!
//! The dependencies of the tests enable extra features in a few crates that nearly everything uses,
//! and Cargo would then compile the whole workspace a second time. This crate's manifest enables the
//! same features for every command in the workspace's root. No crate depends on it, so
//! `cargo install` and users of the libraries do not get them.
//!
//! It also gives the regex crates the same features as in the macro that generates protox's lexer, so that
//! they are compiled once for both.
//!
//! `.ci/quick` selects this crate beside the one to test. Through its dev-dependencies, every library then has the same
//! features as with `--workspace`.
//!
//! `.ci/run` fails if these builds differ again. `cargo tree --edges features` shows the cause.

// Cargo would otherwise report these as unused.
use {
    memchr as _, once_cell as _, regex_automata as _, regex_syntax as _, scopeguard as _,
    tokio as _, zerocopy as _,
};
