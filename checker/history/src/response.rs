//! Decides what a server's response means, for every client protocol and for imported records.
//!
//! The order is always the same: was the request answered, did it succeed, and only then, what did
//! it return. The fields of a failed request usually hold default values, so reading them first
//! turns an error into "the key is absent" or "the cas was refused".
//!
//! A protocol only says where its responses have these facts, by implementing [`Response`].

/// What a successful response to an operation contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expects {
    /// A value or its absence, as for a read or a dequeue.
    Value,
    /// Nothing more, as for a write.
    Acknowledgement,
    /// Whether its condition was met, as for a cas or a lock.
    Condition,
}

/// What an error says about its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorClass {
    /// The node is not the leader and did nothing.
    NotLeader,
    /// The operation had no effect and never will.
    Refused,
    /// The operation may have taken effect, or may still do so.
    Unknown,
    /// The key does not exist.
    Absent,
    /// A cas found another value and changed nothing.
    Mismatch,
}

/// What a response shows of a key's value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shown<V> {
    /// The key holds this value.
    Value(V),
    /// The key does not exist.
    Absent,
    /// The response does not say.
    Nothing,
}

/// The meaning of a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Meaning<V> {
    /// The operation may have taken effect, and observed nothing.
    Unknown,
    /// It had no effect, and observed nothing.
    Refused,
    /// Like `Refused`, and another node may execute it.
    NotLeader,
    /// It took effect.
    Done,
    /// It returned this value, or `None` for an absent key.
    Value(Option<V>),
    /// Its condition was not met, so it had no effect.
    Unmet(Shown<V>),
}

/// The facts in a response. Each comes with the rule that gave it.
pub trait Response {
    /// A key's value.
    type Value;
    /// Names a rule, for people.
    type Rule;

    /// Why this is not an answer to the request, if it is not.
    fn unanswered(&self) -> Option<Self::Rule> {
        None
    }

    /// The error that it reports, or `None` if the request was served.
    fn error(&self) -> (Option<ErrorClass>, Self::Rule);

    /// The value that was returned. It is asked only of a success, and of a mismatch.
    fn value(&self) -> (Shown<Self::Value>, Self::Rule);

    /// Whether the condition was met, if the response says so. It is asked only of a success.
    fn is_condition_met(&self) -> (Option<bool>, Self::Rule);
}

/// Returns the meaning of a response, and the rule that decided it.
#[inline]
pub fn classify<R: Response>(expects: Expects, response: &R) -> (Meaning<R::Value>, R::Rule) {
    if let Some(why) = response.unanswered() {
        return (Meaning::Unknown, why);
    }
    // Many servers leave the value out of a mismatch, so its absence says nothing about the key.
    let unmet = || match response.value().0 {
        Shown::Absent => Meaning::Unmet(Shown::Nothing),
        shown => Meaning::Unmet(shown),
    };
    let (error, rule) = response.error();
    match (error, expects) {
        (Some(ErrorClass::Unknown), _) => (Meaning::Unknown, rule),
        (Some(ErrorClass::NotLeader), _) => (Meaning::NotLeader, rule),

        // "No such key" is a result, which the checker needs in order to find lost writes.
        (Some(ErrorClass::Absent), Expects::Value) => (Meaning::Value(None), rule),
        (Some(ErrorClass::Absent), Expects::Condition) => (Meaning::Unmet(Shown::Absent), rule),
        (Some(ErrorClass::Mismatch), Expects::Condition) => (unmet(), rule),

        // For other operations, "absent" and "mismatch" say only that nothing happened.
        (Some(_), _) => (Meaning::Refused, rule),

        (None, Expects::Acknowledgement) => (Meaning::Done, rule),
        (None, Expects::Value) => match response.value() {
            (Shown::Value(value), rule) => (Meaning::Value(Some(value)), rule),
            (Shown::Absent, rule) => (Meaning::Value(None), rule),
            (Shown::Nothing, why) => (Meaning::Unknown, why),
        },
        (None, Expects::Condition) => match response.is_condition_met() {
            (Some(true), rule) => (Meaning::Done, rule),
            (Some(false), rule) => (unmet(), rule),
            // A guess in either direction could cause a false verdict.
            (None, why) => (Meaning::Unknown, why),
        },
    }
}
