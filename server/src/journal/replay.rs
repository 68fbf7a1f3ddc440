//! Feeds a journal to the core again and finds the first step with a different output.
//!
//! Outputs are compared as bytes. The replay stops at the first difference, because later recorded
//! inputs respond to outputs that the replayed core never produced.

use std::collections::VecDeque;
use std::io::Read;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use whitewater_raft::{Config, Input, Raft};

use super::Divergence;
use super::describe;
use super::step::{Outline, Output};
use super::{Header, JournalError};
use super::{Reader, Torn};
use crate::mutants::{AnyMutant, Mutant};

/// The maximum number of inputs shown with a divergence.
const INPUTS_SHOWN_MAX: usize = 8;

/// The rules under which a journal is replayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnderRules {
    /// The rules of the recording. This checks that the core is deterministic.
    Recorded,
    /// The correct rules (`None`) or a mutant's. This finds where they would have behaved
    /// differently.
    Of(Option<Mutant>),
}

#[derive(Clone, Debug)]
pub struct Replayed {
    pub header: Header,
    pub mutant: Option<Mutant>,
    /// The number of steps replayed, including a diverging one.
    pub steps: u64,
    /// The number of entries that the core reported as committed.
    pub entries: u64,
    pub bytes: u64,
    pub torn: Option<Torn>,
    pub divergence: Option<Divergence>,
}

/// Replays a journal.
///
/// # Errors
/// If it cannot be read. A torn tail is not an error.
pub fn replay(path: &Path, rules: UnderRules) -> Result<Replayed, JournalError> {
    let (reader, header) = Reader::open(path)?;
    run(reader, header, rules)
}

/// Replays a journal from memory. `name` is used in error messages.
///
/// # Errors
/// See [`replay`].
pub fn replay_bytes(
    name: &Path,
    bytes: &[u8],
    rules: UnderRules,
) -> Result<Replayed, JournalError> {
    let (reader, header) = Reader::new(bytes, bytes.len() as u64, name)?;
    run(reader, header, rules)
}

fn run<R: Read>(
    mut reader: Reader<R>,
    header: Header,
    rules: UnderRules,
) -> Result<Replayed, JournalError> {
    let mutant = match (rules, &header.mutant) {
        (UnderRules::Of(mutant), _) => mutant,
        (UnderRules::Recorded, None) => None,
        (UnderRules::Recorded, Some(name)) => {
            name.parse().map(AnyMutant::general).map_err(|_| JournalError::UnknownMutant {
                path: reader.path.clone(),
                name: name.clone(),
            })?
        }
    };
    let config = Config { rules: Mutant::rules(mutant), ..header.settings.clone() };
    let restored = header.restored.clone();
    let mut replayed =
        Replayed { header, mutant, steps: 0, entries: 0, bytes: 0, torn: None, divergence: None };
    match catch_panic(|| Raft::new(config, restored)) {
        Err(panic) => replayed.divergence = Some(describe::panicked(0, Vec::new(), &panic.message)),
        Ok(raft) => {
            let mut replayer = Replayer { raft, recent: VecDeque::new(), actual: Vec::new() };
            while replayed.divergence.is_none()
                && let Some(block) = reader.block()?
            {
                let done = replayer.block(&block, &mut replayed);
                done.map_err(|why| reader.damaged(why))?;
            }
        }
    }
    (replayed.bytes, replayed.torn) = (reader.offset, reader.torn);
    Ok(replayed)
}

struct Replayer {
    raft: Raft,
    /// Inputs since the last `Ready`.
    recent: VecDeque<Input>,
    actual: Vec<u8>,
}

impl Replayer {
    /// Replays a block's steps until the first divergence. The checksum was valid, so a decoding
    /// error means an incompatible format.
    fn block(&mut self, block: &[u8], replayed: &mut Replayed) -> Result<(), BlockError> {
        let (first, mut rest) = postcard::take_from_bytes::<u64>(block)?;
        if first != replayed.steps + 1 {
            return Err(BlockError::Gap { first, previous: replayed.steps });
        }
        while !rest.is_empty() {
            let (input, output) = postcard::take_from_bytes::<Input>(rest)?;
            replayed.steps += 1;
            self.remember(&input);
            let raft = &mut self.raft;
            let actual = match catch_panic(|| raft.take(input).account(Outline::from_ready)) {
                Ok(actual) => actual,
                Err(panic) => {
                    let inputs = self.inputs();
                    replayed.divergence =
                        Some(describe::panicked(replayed.steps, inputs, &panic.message));
                    return Ok(());
                }
            };
            replayed.entries += committed(&actual);
            self.actual.clear();
            let bytes = std::mem::take(&mut self.actual);
            self.actual =
                postcard::to_extend(&actual, bytes).expect("encoding into a vector cannot fail");
            // The encoding is prefix-free, so a matching prefix means an equal output.
            let Some(after) = output.strip_prefix(self.actual.as_slice()) else {
                let (recorded, _) = postcard::take_from_bytes::<Output>(output)?;
                let inputs = self.inputs();
                replayed.divergence =
                    Some(describe::differs(replayed.steps, inputs, &recorded, &actual));
                return Ok(());
            };
            if matches!(actual, Output::Ready(_)) {
                self.recent.clear();
            }
            rest = after;
        }
        Ok(())
    }

    fn remember(&mut self, input: &Input) {
        if self.recent.len() == INPUTS_SHOWN_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back(input.clone());
    }

    fn inputs(&self) -> Vec<String> {
        self.recent.iter().map(describe::input).collect()
    }
}

fn committed(output: &Output) -> u64 {
    match output {
        Output::Ready(outline) => outline.committed.map_or(0, |entries| entries.count),
        _ => 0,
    }
}

/// Catches a panic of the core, so that it can be reported as a divergence.
fn catch_panic<T>(call: impl FnOnce() -> T) -> Result<T, CorePanic> {
    catch_unwind(AssertUnwindSafe(call)).map_err(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
        CorePanic { message: text.unwrap_or("a panic without a message").to_owned() }
    })
}

/// Why a block with a valid checksum cannot be replayed.
#[derive(Debug, thiserror::Error)]
enum BlockError {
    #[error("a step cannot be read: {0}")]
    Unreadable(#[from] postcard::Error),
    #[error("step {first} follows step {previous}")]
    Gap { first: u64, previous: u64 },
}

/// A panic of the replayed core.
struct CorePanic {
    message: String,
}
