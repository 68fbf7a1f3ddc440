//! The built-in sequences. Schedules run and mutate them, and a program can name them with `run`.

use super::parse::{Environment, parse};
use crate::nemesis::Block;
use crate::rng::SeededRng;

/// The times and the takeover that the other files use.
const SHARED: &str = include_str!("shared.faults");
pub(crate) const RESTARTS: &str = include_str!("restarts.faults");
pub const ELECTIONS: &str = include_str!("elections.faults");
pub const CRASHES: &str = include_str!("crashes.faults");
pub const CORE: &str = include_str!("core.faults");
pub(crate) const OTHERS: &str = include_str!("others.faults");
pub(crate) const CLOSING: &str = include_str!("closing.faults");

/// The sequences of a text, with newly drawn times. The run may be unable to have some of them.
pub fn read(file: &str, environment: Environment<'_>, rng: &mut SeededRng) -> Vec<Block> {
    after_takeover(file, environment, rng).split_off(1)
}

pub fn all(environment: Environment<'_>, rng: &mut SeededRng) -> Vec<Block> {
    after_takeover(
        &[RESTARTS, CRASHES, CORE, OTHERS, CLOSING, ELECTIONS, include_str!("cells.faults")]
            .concat(),
        environment,
        rng,
    )
}

fn after_takeover(file: &str, environment: Environment<'_>, rng: &mut SeededRng) -> Vec<Block> {
    // No real election takes an hour, and a multiple of a longer one would exceed the limit for times.
    let election_ms = environment.election_ms.clamp(1, 3_600_000);
    let lenient = Environment { is_strict: false, election_ms, ..environment };
    parse(&[SHARED, file].concat(), lenient, rng).expect("the library is valid").blocks
}
