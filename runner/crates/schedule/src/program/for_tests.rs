//! Reads programs without a target, for the tests of the parser and of the simulator.

use super::{Environment, ProgramError, Timeline, library, parse};
use crate::nemesis::{Statement, Step};
use crate::rng::SeededRng;
use crate::timing::Timing;

/// Reads a program for a run without power losses.
pub fn read(text: &str) -> Result<(Vec<Statement>, Vec<Step>), ProgramError> {
    let unusable_reason =
        &|it: &Statement| it.fault.starts_with("power").then(|| "no power".into());
    let environment =
        Environment { election_ms: 500, unusable_reason, is_strict: true, library: &[] };
    let rng = &mut SeededRng::new(1, 0);
    let program =
        parse(text, Environment { library: &library::all(environment, rng), ..environment }, rng)?;
    let mut timeline = Timeline::default();
    program.blocks.into_iter().for_each(|it| timeline.push(it, Timing::default()));
    Ok(timeline.merged(program.timed))
}
