//! Every workload there is: what `--workload` takes, and what a plan may name. Each is a card with the kinds of operation
//! it is made of, and how each is drawn and read.
//!
//! What clients write where they make an operation of a cas was never there before: words and elements are put in once, and
//! a sum only grows. So a cas that comes late or twice finds another value, and changes nothing.

use bytes::Bytes;
use serde_json::Value;
use whitewater_target::{Change, Offer};

use super::Action;
use crate::dice::Dice;

#[derive(Debug)]
pub(crate) struct Card {
    pub(crate) name: &'static str,
    /// What clients do, with the shares.
    pub(crate) kinds: &'static [Kind],
    /// What to do next with a key of which this value was seen last. The number was never used, and the flag says whether
    /// there is a cas.
    pub(crate) next: fn(Option<Bytes>, u64, bool, &mut Dice) -> Action,
    /// The change by which a key in use ends; `None`: there is none.
    pub(crate) last: Option<fn(u64) -> Action>,
    /// How is looked at the end at what every key holds; `None`: that cannot be seen.
    pub(crate) look: Option<Action>,
    /// A stored value as the history writes it. What no client wrote is written as it is, and the checker will say so.
    pub(crate) shown: fn(Option<&Bytes>) -> Value,
    /// A key is left for a new one after so many operations, so that each stays cheap to check and to show.
    pub(crate) operations_per_key: u32,
    /// The same, after so many whose outcome nobody knows: a general search doubles with each.
    pub(crate) unknown_per_key: u32,
    /// Whether many clients can be at one key and it is still decided without a search.
    pub(crate) stands_contention: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Kind {
    /// The history's word.
    pub(crate) word: &'static str,
    /// Its share of what a client does that changes something, in percent.
    pub(crate) percent: u32,
    /// What it takes of a target.
    pub(crate) needs: Need,
}

/// What a kind of operation takes of a target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    Nothing,
    /// This, without which the workload goes on with its other kinds.
    Wish(Offer),
    /// This, or a cas, of which it is made then.
    OrCas(Offer),
    /// This, and nothing else will do.
    Must(Offer),
}

impl Card {
    /// Whether clients can look without changing anything.
    pub(crate) fn has_reads(&self) -> bool {
        self.look == Some(Action::Read)
    }
}

/// `register`: read, write and compare-and-set on many independent registers.
///
/// Every value is written once per key, so a read names the write it saw: checking is near-linear.
static REGISTER: Card = Card {
    name: "register",
    kinds: &[
        Kind { word: "read", percent: 50, needs: Need::Nothing },
        Kind { word: "write", percent: 30, needs: Need::Nothing },
        Kind { word: "cas", percent: 20, needs: Need::Wish(Offer::Cas) },
    ],
    next,
    last: Some(|fresh| change(Change::Put, fresh)),
    look: Some(Action::Read),
    shown: number,
    operations_per_key: 300,
    // Unique values do not mind.
    unknown_per_key: 20,
    stands_contention: true,
};

fn next(expected: Option<Bytes>, fresh: u64, has_cas: bool, dice: &mut Dice) -> Action {
    match dice.below(100) {
        0..50 => Action::Read,
        50..80 => change(Change::Put, fresh),
        _ if !has_cas => change(Change::Put, fresh),
        // From the newest value any client saw: most of these succeed, and those that race do not.
        _ => Action::Change(Change::Cas { expected, new: bytes(fresh) }),
    }
}

fn change(kind: fn(Bytes) -> Change, number: u64) -> Action {
    Action::Change(kind(bytes(number)))
}

/// `append`: append a word to a string, and read the whole string.
///
/// A read tells the order of everything before it, so checking is linear; a command applied twice is
/// seen as a word that stands there twice.
static APPEND: Card = Card {
    name: "append",
    kinds: &[
        Kind { word: "read", percent: 50, needs: Need::Nothing },
        Kind { word: "append", percent: 50, needs: Need::OrCas(Offer::Append) },
    ],
    next: |_, fresh, _, dice| match dice.once_in(2) {
        true => Action::Read,
        false => append(fresh),
    },
    last: Some(append),
    look: Some(Action::Read),
    shown: |stored| stored.map(text).into(),
    operations_per_key: 300,
    unknown_per_key: 20,
    stands_contention: true,
};

/// `set`: put an element into a set, and read the whole set.
///
/// Every element is put in once, so that one that is missing, or comes and goes, has one operation to explain it.
static SET: Card = Card {
    name: "set",
    kinds: &[
        Kind { word: "read", percent: 50, needs: Need::Nothing },
        Kind { word: "add", percent: 50, needs: Need::OrCas(Offer::Add) },
    ],
    next: |_, fresh, _, dice| match dice.once_in(2) {
        true => Action::Read,
        false => change(Change::Add, fresh),
    },
    last: Some(|fresh| change(Change::Add, fresh)),
    look: Some(Action::Read),
    shown: |stored| stored.map(elements).into(),
    operations_per_key: 300,
    unknown_per_key: 20,
    stands_contention: true,
};

/// `counter`: count one up, and read the sum.
///
/// A sum names nobody, so that checking is a search: keys are left early.
static COUNTER: Card = Card {
    name: "counter",
    kinds: &[
        Kind { word: "read", percent: 50, needs: Need::Nothing },
        Kind { word: "add", percent: 50, needs: Need::OrCas(Offer::Increment) },
    ],
    next: |_, _, _, dice| match dice.once_in(2) {
        true => Action::Read,
        false => change(Change::Increment, 1),
    },
    last: Some(|_| change(Change::Increment, 1)),
    look: Some(Action::Read),
    shown: sum,
    operations_per_key: 300,
    unknown_per_key: 5,
    stands_contention: false,
};

/// `queue`: put elements in at the back, and take them out at the front.
///
/// Every element is put in once. At the end every queue is emptied, so that what was lost has a witness.
static QUEUE: Card = Card {
    name: "queue",
    kinds: &[
        Kind { word: "enqueue", percent: 50, needs: Need::Must(Offer::Enqueue) },
        Kind { word: "dequeue", percent: 50, needs: Need::Must(Offer::Dequeue) },
    ],
    next: |_, fresh, _, dice| match dice.once_in(2) {
        true => Action::Change(Change::Dequeue),
        false => change(Change::Enqueue, fresh),
    },
    last: None,
    look: Some(Action::Change(Change::Dequeue)),
    shown: number,
    operations_per_key: 300,
    unknown_per_key: 5,
    stands_contention: false,
};

/// `lock`: take a lock, and give it back.
///
/// Who has taken one gives it back with its next operation. Where nobody knows whether a lock is taken, it is left.
static LOCK: Card = Card {
    name: "lock",
    kinds: &[
        Kind { word: "acquire", percent: 50, needs: Need::Must(Offer::Acquire) },
        Kind { word: "release", percent: 50, needs: Need::Must(Offer::Release) },
    ],
    next: |_, fresh, _, _| change(Change::Acquire, fresh),
    last: None,
    look: None,
    shown: number,
    operations_per_key: 300,
    unknown_per_key: 1,
    stands_contention: false,
};

/// The workload of whoever asks for none in particular.
pub(crate) const DEFAULT: &str = "register";

/// The workloads; the first is the usual one.
static CARDS: [&Card; 6] = [&REGISTER, &APPEND, &SET, &COUNTER, &QUEUE, &LOCK];

pub(crate) fn names() -> Vec<&'static str> {
    CARDS.iter().map(|card| card.name).collect()
}

/// The workloads that a plan names, with commas between them.
pub(crate) fn cards(names: &str) -> Vec<&'static Card> {
    let card = |name: &str| CARDS.iter().copied().find(|card| card.name == name);
    names.split(',').filter_map(card).collect()
}

fn text(stored: &Bytes) -> String {
    String::from_utf8_lossy(stored).into_owned()
}

/// A whole number where a client wrote one, text otherwise.
pub(super) fn number(stored: Option<&Bytes>) -> Value {
    let Some(text) = stored.map(text) else { return Value::Null };
    text.parse::<u64>().map_or_else(|_| text.into(), Value::from)
}

/// As it is stored.
pub(super) fn bytes(number: u64) -> Bytes {
    number.to_string().into()
}

/// A number as a word of a string; no word is a part of another one.
fn append(number: u64) -> Action {
    Action::Change(Change::Append(format!("{number};").into()))
}

/// The elements of a set, ascending: words, or what a server of sets says, a JSON array.
fn elements(stored: &Bytes) -> Vec<Value> {
    let text = text(stored);
    if let Ok(Value::Array(elements)) = serde_json::from_str(&text) {
        // Numbers and texts are the same.
        let element = |element: Value| match element.as_str().and_then(|it| it.parse::<u64>().ok())
        {
            Some(number) => number.into(),
            None => element,
        };
        return ascending(elements.into_iter().map(element).collect());
    }
    let element = |word: &str| match word.strip_suffix(';').and_then(|it| it.parse::<u64>().ok()) {
        Some(number) => number.into(),
        // Half a word, or what no client put in.
        None => word.into(),
    };
    ascending(text.split_inclusive(';').map(element).collect())
}

/// In whatever order a node tells them, they are the same set.
fn ascending(mut elements: Vec<Value>) -> Vec<Value> {
    elements.sort_by_cached_key(|element| (element.as_u64(), element.to_string()));
    elements
}

/// A sum; of a key that is absent, nothing was counted.
fn sum(stored: Option<&Bytes>) -> Value {
    let Some(text) = stored.map(text) else { return 0.into() };
    text.parse::<i64>().map_or_else(|_| text.into(), Value::from)
}

/// What is to be stored after one more; `None`: what is there is no sum.
pub(super) fn counted(stored: Option<&Bytes>) -> Option<Bytes> {
    let sum = sum(stored).as_i64()?.checked_add(1)?;
    Some(sum.to_string().into())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_workload_has_a_name_of_its_own_and_shares_of_the_whole() {
        for card in CARDS {
            assert_eq!(CARDS.iter().filter(|other| other.name == card.name).count(), 1);
            let shares: u32 = card.kinds.iter().map(|kind| kind.percent).sum();
            assert_eq!(shares, 100, "{}", card.name);
        }
    }

    #[test]
    fn a_set_is_the_same_in_whatever_order_and_form_it_is_told() {
        let of = |text: &'static str| Value::from(elements(&Bytes::from(text)));
        assert_eq!(of("7;12;3;"), json!([3, 7, 12]));
        assert_eq!(of("[7, 12, 3]"), json!([3, 7, 12]));
        assert_eq!(of(r#"["7", "12", 3]"#), json!([3, 7, 12]), "as it is with values");
        assert_eq!(of(""), json!([]));
        assert_eq!(of("7;12"), json!(["12", 7]), "half a word is no element that was put in");
    }

    #[test]
    fn a_sum_grows_by_one_and_what_is_none_is_left_alone() {
        let after = |text: &'static str| counted(Some(&Bytes::from(text)));
        assert_eq!(counted(None), Some("1".into()));
        assert_eq!(after("41"), Some("42".into()));
        assert_eq!(after("forty"), None);
        assert_eq!(sum(Some(&"forty".into())), json!("forty"));
        assert_eq!(sum(None), json!(0));
    }
}
