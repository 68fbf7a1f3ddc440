//! The reports of nightly campaigns and mutation tests.

pub(crate) mod mutation_test;
pub(crate) mod nightly;
