//! The operations of the small test histories, with their own sequential specification.
//!
//! The specification works on states packed into a `u64`. It deliberately shares no code with
//! [`crate::linear::model`] or the search machines.

use crate::object::{ModelKind, append, counter, locks, queue, register, set};

/// An operation and its result. Values start at 1, and 0 means absent. The meaning depends on the
/// model.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Word {
    /// Replaces the state with this value. 0 is a delete.
    Write(u8),
    /// Reads the whole state.
    Read(u64),
    /// A successful cas from the first value to the second.
    Cas(u8, u8),
    /// A cas that was rejected without reporting the current value.
    Rejected(u8),
    /// A cas that was rejected and reported the current value.
    Saw(u8, u8),
    /// Appends to a list, enqueues, adds to a set, or increments a counter.
    Add(u8),
    /// Removes an element from a set.
    Remove(u8),
    /// Tests whether a set contains an element.
    Contains(u8, bool),
    /// Dequeues this element. 0 means that the queue was empty.
    Take(u8),
    /// A dequeue with an unknown result.
    TakeAny,
    /// Dequeues this packed list of elements in order.
    Drain(u64),
    /// A drain with an unknown result.
    DrainAny,
    /// This process acquires the lock. The process is 0 if the lock has no owner.
    Acquire(u8),
    /// This process releases the lock once.
    Release(u8),
}

/// How an operation ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Ending {
    /// It succeeded and has a result.
    Answered,
    /// It certainly had no effect.
    Failed,
    /// Its outcome is unknown.
    Unknown,
}

/// The bits per element in a packed list, which holds up to 16 elements.
const ELEMENT_BITS: u32 = 4;

/// The unit of a lock's hold count. The lower bits hold the owner.
const HELD_ONCE: u64 = 1 << 8;

impl Word {
    /// Returns all possible next states, or none if the result is impossible. The initial state is
    /// always 0.
    pub(super) fn steps(self, model: ModelKind, state: u64) -> Vec<u64> {
        match self {
            Word::TakeAny if state == 0 => vec![0],
            Word::TakeAny => {
                elements(state).into_iter().filter_map(|any| take(model, state, any)).collect()
            }
            word => word.step(model, state).into_iter().collect(),
        }
    }

    /// Returns one possible next state, if there is any.
    pub(super) fn step(self, model: ModelKind, state: u64) -> Option<u64> {
        let when = |holds: bool, next: u64| holds.then_some(next);
        let (held, holder) = (state / HELD_ONCE, state % HELD_ONCE);
        match self {
            Word::Write(value) => Some(u64::from(value)),
            Word::Read(seen) => when(state == seen, state),
            Word::Cas(from, to) => when(state == u64::from(from), u64::from(to)),
            Word::Rejected(value) => when(state != u64::from(value), state),
            Word::Saw(value, saw) => when(value != saw && state == u64::from(saw), state),
            Word::Add(number) if model == counter::KIND => Some(state + u64::from(number)),
            Word::Add(element) if model == set::KIND && has(state, element) => Some(state),
            Word::Add(element) => Some(ordered(model, state << ELEMENT_BITS | u64::from(element))),
            Word::Remove(element) => take(model, state, element).or(Some(state)),
            Word::Contains(element, is_in) => when(has(state, element) == is_in, state),
            Word::Take(0) => when(state == 0, 0),
            Word::Take(element) => take(model, state, element),
            Word::TakeAny => self.steps(model, state).first().copied(),
            Word::Drain(_) => {
                self.parts(0).iter().try_fold(state, |state, part| part.step(model, state))
            }
            Word::DrainAny => Some(0),
            Word::Acquire(process) => {
                let is_again = model == locks::REENTRANT && holder == u64::from(process);
                let permits = u64::from(model.count().unwrap_or(1));
                when(held < permits || is_again, (held + 1) * HELD_ONCE + u64::from(process))
            }
            Word::Release(process) => {
                let left = if held > 1 { state - HELD_ONCE } else { 0 };
                when(held > 0 && holder == u64::from(process), left)
            }
        }
    }

    /// Splits the operation into its atomic steps. A drain with an unknown result takes up to
    /// `taken_max` elements.
    pub(super) fn parts(self, taken_max: usize) -> Vec<Word> {
        match self {
            Word::Drain(list) => elements(list).into_iter().map(Word::Take).collect(),
            Word::DrainAny => vec![Word::TakeAny; taken_max],
            word => vec![word],
        }
    }

    /// The process that must run this operation, if it matters.
    pub(super) fn process(self) -> Option<u8> {
        match self {
            Word::Acquire(process) | Word::Release(process) => Some(process).filter(|it| *it > 0),
            _ => None,
        }
    }

    /// Replaces each value `v` with `values[v]`.
    pub(super) fn renamed(self, model: ModelKind, values: &[u8]) -> Word {
        let to = |value: u8| values[usize::from(value)];
        let all = |list: u64| packed(elements(list).into_iter().map(to));
        match self {
            Word::Write(value) => Word::Write(to(value)),
            Word::Read(state) => Word::Read(ordered(model, all(state))),
            Word::Cas(from, into) => Word::Cas(to(from), to(into)),
            Word::Rejected(value) => Word::Rejected(to(value)),
            Word::Saw(value, saw) => Word::Saw(to(value), to(saw)),
            Word::Add(element) => Word::Add(to(element)),
            Word::Remove(element) => Word::Remove(to(element)),
            Word::Contains(element, is_in) => Word::Contains(to(element), is_in),
            Word::Take(element) => Word::Take(to(element)),
            Word::Drain(list) => Word::Drain(all(list)),
            Word::Acquire(process) => Word::Acquire(to(process)),
            Word::Release(process) => Word::Release(to(process)),
            Word::TakeAny | Word::DrainAny => self,
        }
    }

    /// Returns the function name and the JSON values of the invocation and the completion.
    pub(super) fn json(self, model: ModelKind) -> (&'static str, String, String) {
        let number = |value: u8| match value {
            0 => "null".to_owned(),
            value => value.to_string(),
        };
        let value = |value: u8| match model {
            append::KIND => letters(u64::from(value)),
            _ => number(value),
        };
        let list = |list| {
            format!("[{}]", elements(list).into_iter().map(number).collect::<Vec<_>>().join(","))
        };
        let same = |name, text: String| (name, text.clone(), text);
        let with_result = |name, text: String| (name, "null".to_owned(), text);
        match self {
            Word::Write(0) => same("delete", number(0)),
            Word::Write(written) => same("write", value(written)),
            Word::Read(state) => with_result(
                "read",
                match model {
                    append::KIND => letters(state),
                    set::KIND => list(state),
                    counter::KIND => state.to_string(),
                    _ => number(state as u8),
                },
            ),
            Word::Cas(from, to) => same("cas", format!("[{},{}]", number(from), number(to))),
            // No other operation writes 9.
            Word::Rejected(value) | Word::Saw(value, _) => {
                same("cas", format!("[{},9]", number(value)))
            }
            Word::Add(element) => {
                let name = match model {
                    append::KIND => "append",
                    queue::KIND | queue::UNORDERED => "enqueue",
                    _ => "add",
                };
                same(name, value(element))
            }
            Word::Remove(element) => same("remove", number(element)),
            Word::Contains(element, is_in) => {
                ("contains", number(element), format!("[{element},{is_in}]"))
            }
            Word::Take(element) => with_result("dequeue", number(element)),
            Word::TakeAny => same("dequeue", number(0)),
            Word::Drain(taken) => with_result("drain", list(taken)),
            Word::DrainAny => same("drain", number(0)),
            Word::Acquire(_) => same("acquire", number(0)),
            Word::Release(_) => same("release", number(0)),
        }
    }
}

/// Packs a list, with the last element in the lowest bits. A single value is a list of one.
fn packed(elements: impl IntoIterator<Item = u8>) -> u64 {
    elements.into_iter().fold(0, |list, element| list << ELEMENT_BITS | u64::from(element))
}

/// Unpacks a list.
fn elements(list: u64) -> Vec<u8> {
    let positions = (0..u64::BITS / ELEMENT_BITS).rev();
    let element = |position| (list >> (position * ELEMENT_BITS)) as u8 & ((1 << ELEMENT_BITS) - 1);
    positions.map(element).filter(|element| *element != 0).collect()
}

/// Sorts a packed list if the model is unordered.
fn ordered(model: ModelKind, list: u64) -> u64 {
    if !matches!(model, set::KIND | queue::UNORDERED) {
        return list;
    }
    let mut elements = elements(list);
    elements.sort_unstable();
    packed(elements)
}

fn has(list: u64, element: u8) -> bool {
    elements(list).contains(&element)
}

/// Removes an element if the model allows it. A FIFO queue only gives up its first element.
fn take(model: ModelKind, list: u64, element: u8) -> Option<u64> {
    let mut elements = elements(list);
    let position = elements.iter().position(|other| *other == element)?;
    elements.remove(position);
    (position == 0 || model != queue::KIND).then(|| packed(elements))
}

/// Formats a packed list as a JSON string of letters.
fn letters(list: u64) -> String {
    let letter = |element: u8| char::from(b'a' + element - 1);
    let letters: String = elements(list).into_iter().map(letter).collect();
    format!("\"{letters}\"")
}

/// Returns an operation that observes the whole state, if the model has one. For a short queue this
/// is a drain.
pub(super) fn observation(model: ModelKind, state: u64) -> Option<Word> {
    const TAKEN_MAX: usize = 3;
    match model {
        register::KIND | append::KIND | set::KIND | counter::KIND => Some(Word::Read(state)),
        queue::KIND | queue::UNORDERED => {
            (1..=TAKEN_MAX).contains(&elements(state).len()).then_some(Word::Drain(state))
        }
        _ => None,
    }
}

/// Selects which operations a test uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Alphabet {
    /// The number of distinct values.
    pub(super) values: u8,
    /// Include rare operations, such as a cas from absent, a rejection with the current value, or a
    /// read with a duplicate element.
    pub(super) is_rare: bool,
    /// Include operations that constrain nothing: failed ones and reads without a result.
    pub(super) is_silent: bool,
}

/// Returns a model's operations with a result, and its operations with an unknown outcome.
pub(super) fn words(model: ModelKind, alphabet: Alphabet) -> (Vec<Word>, Vec<Word>) {
    let Alphabet { values, is_rare, .. } = alphabet;
    let each = |word: fn(u8) -> Word| (1..=values).map(word);
    let pairs = |word: fn(u8, u8) -> Word| {
        (1..=values).flat_map(move |one| (1..=values).map(move |other| word(one, other)))
    };
    let (mut changing, mut observing): (Vec<Word>, Vec<Word>) = (Vec::new(), Vec::new());
    let mut unanswered = Vec::new();
    match model {
        register::KIND => {
            changing.extend(each(Word::Write).chain([Word::Write(0)]));
            changing.extend(pairs(Word::Cas).filter(|cas| is_rare || !changes_nothing(cas)));
            observing.extend((0..=values).map(|value| Word::Read(value.into())));
            observing.extend(each(Word::Rejected));
            if is_rare {
                changing.extend(each(|value| Word::Cas(0, value)));
                observing.extend(pairs(Word::Saw).chain(each(|value| Word::Saw(value, 0))));
            }
        }
        append::KIND => {
            changing.extend(each(Word::Add).chain(each(Word::Write)).chain([Word::Write(0)]));
            observing.extend((0..=values).map(|value| Word::Read(value.into())));
            let lists = pairs(|one, other| Word::Read(packed([one, other])));
            observing.extend(lists.filter(|list| is_rare || !shows_twice(list)));
        }
        set::KIND => {
            changing.extend(each(Word::Add).chain(each(Word::Remove)));
            let subset =
                |bits: u8| packed((1..=values).filter(|value| bits >> (value - 1) & 1 == 1));
            observing.extend((0..1 << values).map(|bits| Word::Read(subset(bits))));
            observing.extend(each(|value| Word::Contains(value, false)));
            observing.extend(each(|value| Word::Contains(value, true)));
        }
        counter::KIND => {
            changing.extend(each(Word::Add));
            observing.extend((0..=u64::from(values) + 1).map(Word::Read));
        }
        queue::KIND | queue::UNORDERED => {
            changing.extend(each(Word::Add));
            observing.extend(each(Word::Take).chain([Word::Take(0)]));
            unanswered.push(Word::TakeAny);
            if is_rare {
                observing.extend(each(|value| Word::Drain(value.into())));
                observing.extend(pairs(|one, other| Word::Drain(packed([one, other]))));
                unanswered.push(Word::DrainAny);
            }
        }
        // For an owner-aware lock, the values are processes.
        locks::OWNER_AWARE | locks::REENTRANT => {
            changing.extend(each(Word::Acquire).chain(each(Word::Release)));
        }
        _ => changing.extend([Word::Acquire(0), Word::Release(0)]),
    }
    // A read-only operation with an unknown outcome constrains nothing.
    unanswered.extend(changing.iter().filter(|word| !changes_nothing(word)));
    changing.extend(observing);
    (changing, unanswered)
}

fn changes_nothing(word: &Word) -> bool {
    matches!(word, Word::Cas(from, to) if from == to)
}

fn shows_twice(word: &Word) -> bool {
    matches!(word, Word::Read(list) if elements(*list).windows(2).any(|pair| pair[0] == pair[1]))
}

/// Returns the operations of a model that constrain nothing.
pub(super) fn silent(model: ModelKind, unknown: &[Word]) -> Vec<(Word, Ending)> {
    let mut silent: Vec<(Word, Ending)> =
        unknown.iter().map(|&word| (word, Ending::Failed)).collect();
    if let Some(read) = observation(model, 0) {
        silent.extend([(read, Ending::Failed), (read, Ending::Unknown)]);
    }
    silent
}

/// Returns all permutations of the values except the identity. Counter amounts cannot be permuted.
/// For an owner-aware lock, the values are processes.
pub(super) fn renamings(model: ModelKind, values: u8) -> Vec<Vec<u8>> {
    if matches!(model, counter::KIND | locks::MUTEX) || model.count().is_some() {
        return Vec::new();
    }
    let mut all: Vec<Vec<u8>> = vec![vec![0]];
    for _ in 0..values {
        let longer = |names: &Vec<u8>| {
            let names = names.clone();
            let free: Vec<u8> = (1..=values).filter(|value| !names.contains(value)).collect();
            free.into_iter().map(move |value| [names.clone(), vec![value]].concat())
        };
        all = all.iter().flat_map(longer).collect();
    }
    all.retain(|names| names.windows(2).any(|pair| pair[0] > pair[1]));
    all
}
