//! Keeps the paths and names of earlier releases working. Whitewater's own code uses none of them.
//!
//! Each is hidden, so that the documentation shows one way to do each thing. Each is also deprecated,
//! because cargo-semver-checks takes any other hidden item for removed.

mod methods;
pub(crate) mod paths;
