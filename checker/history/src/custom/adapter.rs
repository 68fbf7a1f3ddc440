//! Runs the general search on a user's [`Model`].
//!
//! The search needs a deterministic model, so its state is the set of states that the user's object
//! can be in (the subset construction). A read can shrink that set, so the search may treat reads
//! as harmless only while every set has one member. It starts with that assumption, and starts over
//! without it if the model branches.

use std::collections::HashMap;
use std::fmt::{self, Debug};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use super::call::{Call, CallOutcome};
use super::model::Model;
use crate::event::FILE_NAME;
use crate::linear::machine::{Interned, Problem, Step};
use crate::linear::positions;
use crate::linear::witness::words::shortened;

/// The most states that the object may be in at once. Beyond it, the key is undecided.
pub(super) const STATES_MAX: usize = 1 << 16;

/// The most members of a set of states that a text lists.
const STATES_SHOWN: usize = 3;

/// The reason why a model cannot decide a key.
#[derive(Clone, Debug)]
pub(super) enum Failure {
    /// The model is wrong, for example because it panicked. The text says how.
    Model(String),
    /// The model allows more than [`STATES_MAX`] states at once.
    TooManyStates,
}

/// A panic in user code.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(super) struct Panic {
    message: String,
}

/// Runs user code, and returns its panic as an error.
pub(super) fn catch_panic<T>(run: impl FnOnce() -> T) -> Result<T, Panic> {
    catch_unwind(AssertUnwindSafe(run)).map_err(|payload| {
        let literal = payload.downcast_ref::<&str>().map(|text| (*text).to_owned());
        let message = literal.or_else(|| payload.downcast_ref::<String>().cloned());
        Panic { message: message.unwrap_or_else(|| "no message".to_owned()) }
    })
}

/// A set of states. States have no order, so they are sorted by their hashes.
#[derive(Clone, Debug)]
pub(super) struct States<S> {
    members: Vec<(u64, S)>,
    /// The amount of data that the members hash, which estimates their heap size.
    hashed_bytes: usize,
}

impl<S: Clone + Debug + Eq + Hash> States<S> {
    pub(super) fn new(states: impl IntoIterator<Item = S>) -> States<S> {
        let mut hashed: Vec<(MeasuringHasher, S)> = Vec::new();
        for state in states {
            let mut hasher = MeasuringHasher::default();
            state.hash(&mut hasher);
            hashed.push((hasher, state));
        }
        hashed.sort_by_cached_key(|(hasher, _)| hasher.finish());
        let mut set = States { members: Vec::with_capacity(hashed.len()), hashed_bytes: 0 };
        for (hasher, state) in hashed {
            let member = (hasher.finish(), state);
            if !set.contains(&member) {
                set.members.push(member);
                set.hashed_bytes += hasher.bytes;
            }
        }
        set
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &S> {
        self.members.iter().map(|(_, state)| state)
    }

    pub(super) fn len(&self) -> usize {
        self.members.len()
    }

    /// The states for a report, as in `A or B or 3 more`.
    pub(super) fn text(&self) -> String {
        let mut texts: Vec<String> = self.iter().map(|it| shortened(&format!("{it:?}"))).collect();
        texts.sort_unstable();
        if texts.len() > STATES_SHOWN {
            texts.truncate(STATES_SHOWN);
            texts.push(format!("{} more", self.len() - STATES_SHOWN));
        }
        texts.join(" or ")
    }
}

impl<S: Eq> States<S> {
    fn contains(&self, (hash, state): &(u64, S)) -> bool {
        let from = self.members.partition_point(|member| member.0 < *hash);
        self.members[from..].iter().take_while(|it| it.0 == *hash).any(|it| it.1 == *state)
    }
}

impl<S: Eq> PartialEq for States<S> {
    fn eq(&self, other: &Self) -> bool {
        self.members.len() == other.members.len()
            && self.members.iter().all(|member| other.contains(member))
    }
}

impl<S: Eq> Eq for States<S> {}

impl<S> Hash for States<S> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.members.iter().for_each(|(hash, _)| hasher.write_u64(*hash));
    }
}

#[derive(Default)]
struct MeasuringHasher {
    hasher: DefaultHasher,
    bytes: usize,
}

impl Hasher for MeasuringHasher {
    fn finish(&self) -> u64 {
        self.hasher.finish()
    }

    fn write(&mut self, bytes: &[u8]) {
        self.bytes += bytes.len();
        self.hasher.write(bytes);
    }
}

/// An operation with its output. Equal calls share one.
struct Decoded<'a, M: Model> {
    operation: M::Operation,
    output: Option<M::Output>,
    is_read_only: bool,
    call: &'a Call,
}

/// The calls on one key that constrain its state, decoded for the model.
pub(super) struct Object<'a, M: Model> {
    pub(super) model: &'a M,
    pub(super) calls: Vec<&'a Call>,
    /// The position and the operation number of each call.
    pub(super) steps: Vec<Step>,
    operations: Vec<Decoded<'a, M>>,
    has_branched: AtomicBool,
}

/// The search problem for some calls of an [`Object`].
pub(super) type Search<'a, M> = Problem<Interned<Adapter<'a, M>>>;

impl<'a, M: Model> Object<'a, M> {
    /// Decodes the calls. Failed calls and reads without a response are left out.
    pub(super) fn new(model: &'a M, all: &[&'a Call]) -> Result<Self, Failure> {
        let (mut calls, mut numbers, mut operations) = (Vec::new(), Vec::new(), Vec::new());
        let mut known = HashMap::new();
        for &call in
            all.iter().filter(|call| matches!(call.outcome, CallOutcome::Ok | CallOutcome::Unknown))
        {
            let next = operations.len() as u32;
            let number = *known.entry((&call.input, &call.output)).or_insert(next);
            if number == next {
                operations.push(decode(model, call)?);
            }
            if call.outcome == CallOutcome::Ok || !operations[number as usize].is_read_only {
                calls.push(call);
                numbers.push(number);
            }
        }
        let spans = calls.iter().map(|call| (call.invoked_at_ns, call.completed_at_ns));
        let step = |((invoked, returned), operation)| Step { invoked, returned, operation };
        let steps = positions(spans).into_iter().zip(numbers).map(step).collect();
        Ok(Object { model, calls, steps, operations, has_branched: AtomicBool::new(false) })
    }

    pub(super) fn initial(&self) -> States<M::State> {
        States::new([self.model.initial()])
    }

    /// All calls, each with its index.
    pub(super) fn all(&self) -> Vec<(u32, Step)> {
        (0..).zip(self.steps.iter().copied()).collect()
    }

    /// Gives `run` the problem of ordering `calls` from one of the `start` states. Also returns,
    /// for each operation number, whether the operation changed a state during `run`.
    pub(super) fn search<T>(
        &self,
        start: &States<M::State>,
        calls: &[(u32, Step)],
        run: impl Fn(&Search<'_, M>) -> T,
    ) -> Result<(T, Vec<bool>), Failure> {
        loop {
            let signals = Signals {
                failure: OnceLock::new(),
                must_restart: AtomicBool::new(false),
                changed: self.operations.iter().map(|_| AtomicBool::new(false)).collect(),
            };
            let is_deterministic = start.len() == 1 && !self.has_branched.load(Relaxed);
            let adapter = Adapter { object: self, start, is_deterministic, signals: &signals };
            let result = run(&Problem {
                machine: Interned::new(adapter, (0..self.operations.len() as u32).collect()),
                steps: calls.iter().map(|(_, step)| *step).collect(),
                operations: calls.iter().map(|(index, _)| *index).collect(),
            });
            if let Some(failure) = signals.failure.into_inner() {
                return Err(failure);
            }
            if !signals.must_restart.into_inner() {
                let changed = signals.changed.into_iter().map(AtomicBool::into_inner);
                return Ok((result, changed.collect()));
            }
            self.has_branched.store(true, Relaxed);
        }
    }

    /// The states after an operation, and whether any differs from the state that it came from. The
    /// set is empty if the operation is illegal in all of `states`.
    pub(super) fn step(
        &self,
        states: &States<M::State>,
        operation: u32,
    ) -> Result<(States<M::State>, bool), Failure> {
        let Decoded { operation, output, is_read_only, call } =
            &self.operations[operation as usize];
        let (mut all, mut has_changed) = (Vec::new(), false);
        for state in states.iter() {
            let from = all.len();
            let step = || {
                let next = self.model.step(state, operation, output.as_ref());
                all.extend(next.into_iter().take(STATES_MAX + 1));
            };
            let context = || {
                let state = shortened(&format!("{state:?}"));
                format!("“{}” ({FILE_NAME}:{}) in state {state}", call.short_text(), call.line)
            };
            catch_panic(step).map_err(|message| {
                Failure::Model(format!(
                    "The model panicked on {}: {message}. The checker also tries orders that did \
                     not happen, so `step` must return no state for an illegal step.",
                    context()
                ))
            })?;
            has_changed |= all[from..].iter().any(|next| next != state);
            if has_changed && *is_read_only {
                return Err(Failure::Model(format!(
                    "The model changed the state on {}, although `is_read_only` is true for that \
                     operation. Correct one of the two.",
                    context()
                )));
            }
            if all.len() > STATES_MAX {
                all = States::new(all).members.into_iter().map(|(_, state)| state).collect();
                if all.len() > STATES_MAX {
                    return Err(Failure::TooManyStates);
                }
            }
        }
        Ok((States::new(all), has_changed))
    }
}

fn decode<'a, M: Model>(model: &M, call: &'a Call) -> Result<Decoded<'a, M>, Failure> {
    let failure = |part: &'static str| {
        move |error: serde_json::Error| {
            Failure::Model(format!(
                "{FILE_NAME}:{}: the {part} of “{}” cannot be read back from its JSON: {error}. \
                 Check the type's `Serialize` and `Deserialize`.",
                call.line,
                call.short_text()
            ))
        }
    };
    let operation = call.input_as().map_err(failure("operation"))?;
    let output = call.output_as().map_err(failure("output"))?;
    Ok(Decoded { is_read_only: model.is_read_only(&operation), operation, output, call })
}

/// What the steps of a search report, since the search itself knows only legal and illegal steps.
struct Signals {
    failure: OnceLock<Failure>,
    /// The model branched although it was assumed to be deterministic.
    must_restart: AtomicBool,
    changed: Vec<AtomicBool>,
}

/// An [`Object`] as a deterministic model over sets of states.
pub(super) struct Adapter<'a, M: Model> {
    object: &'a Object<'a, M>,
    start: &'a States<M::State>,
    is_deterministic: bool,
    signals: &'a Signals,
}

impl<M: Model> Clone for Adapter<'_, M> {
    fn clone(&self) -> Self {
        Adapter { ..*self }
    }
}

impl<M: Model> Debug for Adapter<'_, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Adapter")
    }
}

impl<M: Model> crate::linear::model::Model for Adapter<'_, M> {
    type State = States<M::State>;
    type Operation = u32;

    fn initial(&self) -> Self::State {
        self.start.clone()
    }

    fn step(&self, states: &Self::State, &operation: &u32) -> Option<Self::State> {
        let Signals { failure, must_restart, changed } = self.signals;
        // The result will be discarded, and refusing every step ends the search quickly.
        if failure.get().is_some() || must_restart.load(Relaxed) {
            return None;
        }
        let stepped = self.object.step(states, operation);
        let (next, has_changed) = stepped.map_err(|error| failure.set(error)).ok()?;
        changed[operation as usize].fetch_or(has_changed, Relaxed);
        if self.is_deterministic && next.len() > 1 {
            must_restart.store(true, Relaxed);
            return None;
        }
        (next.len() > 0).then_some(next)
    }

    fn observes(&self, &operation: &u32) -> bool {
        self.is_deterministic && self.object.operations[operation as usize].is_read_only
    }

    fn heap_bytes(&self, states: &Self::State) -> usize {
        states.members.capacity() * size_of::<(u64, M::State)>() + states.hashed_bytes
    }
}
