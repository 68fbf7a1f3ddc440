//! What a person may want to know, or to say, of a history that does not say it itself: in which sense it was written, what
//! its keys held before, and where another answer changes what is found.

use std::collections::{BTreeSet, HashSet};
use std::time::Instant;

use serde_json::Value as Json;

use crate::history::{Function, History, Operation, Outcome, Value};
use crate::linear::{self, Linearizability};
use crate::numbers::grouped;
use crate::object::{ModelKind, card};
use crate::options::{FailedCas, Options};
use crate::verdict::Verdict;

/// What was found in the sense that was taken.
pub(crate) struct Found<'a> {
    pub(crate) history: &'a History,
    pub(crate) model: ModelKind,
    pub(crate) result: &'a Linearizability,
    pub(crate) options: &'a Options,
    /// Until when other senses may be tried.
    pub(crate) until: Instant,
}

impl Found<'_> {
    pub(crate) fn notes(&self) -> Vec<String> {
        let of_ties = self.result.rests_on_ties.then(|| {
            "clients ended and began operations at one time, as a clock of milliseconds has it, and these are taken to \
             overlap: in the order of their lines there may be a violation"
                .to_owned()
        });
        let senses = [
            self.other_model(),
            self.failed_cas(),
            of_ties,
            self.by_time(),
            self.null_as_unknown(),
            self.values_as_locks(),
        ];
        let spelling = other_spellings(self.history).into_iter();
        spelling.chain(self.initial()).chain(senses.into_iter().flatten()).collect()
    }

    /// What the operations come to in another sense; `None`: there is no time for that.
    fn otherwise(&self, history: &History, model: ModelKind) -> Option<Linearizability> {
        let budget = self.until.saturating_duration_since(Instant::now());
        let options = Options { budget, progress: None, ..self.options.clone() };
        (!budget.is_zero()).then(|| linear::check(history, &model.into(), None, &options))
    }

    /// Whether it is about single values, which a key may have had before the record began.
    fn is_of_values(&self) -> bool {
        card(self.model).functions.contains(&Function::Cas)
    }

    /// The violating keys whose first reads agree on a value that nobody wrote, with the option to paste. Such a key was not
    /// absent when the record began.
    fn initial(&self) -> Vec<String> {
        if !self.is_of_values() {
            return Vec::new();
        }
        let findings = self.result.findings.iter().filter(|finding| finding.witness.is_some());
        let keys = findings.filter_map(|finding| {
            let key = self.history.find_key(finding.key.as_deref().unwrap_or_default())?;
            Some((key, unwritten(self.history, key)?))
        });
        let mut notes: Vec<String> =
            keys.map(|(key, value)| initial_option(self.history, key, value)).collect();
        notes.dedup();
        notes
    }

    /// Where a history violates the model that its operations were taken for, and keeps another one that has the same
    /// operations.
    fn other_model(&self) -> Option<String> {
        let other: ModelKind = card(self.model).other?.parse().ok()?;
        if self.options.model.is_some() || self.result.verdict != Verdict::Violation {
            return None;
        }
        let otherwise = self.otherwise(self.history, other)?.verdict;
        (otherwise == Verdict::Pass).then(|| {
            format!(
                "the operations were taken for those of a {}; as those of {} {other} the verdict is {otherwise}: \
                 say --model {other}",
                self.model,
                other.article(),
            )
        })
    }

    /// Where the verdict hangs on what a failed cas without an error says: the other meaning, with its option.
    fn failed_cas(&self) -> Option<String> {
        let ambiguous = &self.history.ambiguous;
        let first = *ambiguous.first().filter(|_| self.is_of_values())?;
        // Evidence can only make a violation of a pass, and without it only a pass of a violation.
        let evidence =
            (Outcome::Rejected, Verdict::Violation, "evidence that the value was another");
        let nothing = (Outcome::Fail, Verdict::Pass, "no evidence");
        let (as_read, other, option) = match self.history[first].outcome {
            Outcome::Rejected => (evidence, nothing, FailedCas::Nothing),
            _ => (nothing, evidence, FailedCas::Mismatch),
        };
        let ((_, found, meaning), (outcome, wanted, other_meaning)) = (as_read, other);
        if self.result.verdict != found {
            return None;
        }
        let mut history = self.history.clone();
        for &index in ambiguous {
            history.operations[index as usize].outcome = outcome;
        }
        let otherwise = self.otherwise(&history, self.model)?.verdict;
        (otherwise == wanted).then(|| {
            format!(
                "the verdict hangs on {} that failed without an error: read as {}. As {} the verdict is {otherwise}: say \
                 --failed-cas {}",
                match ambiguous.len() {
                    1 => "a cas".to_owned(),
                    several => format!("{several} cas"),
                },
                meaning,
                other_meaning,
                option.word(),
            )
        })
    }

    /// Indices go before times, and may only number the lines.
    fn by_time(&self) -> Option<String> {
        let otherwise = self.otherwise(&self.history.by_time()?, self.model)?.verdict;
        (otherwise != self.result.verdict && otherwise != Verdict::Undecided).then(|| {
            format!(
                "the order is that of the indices, and the times have another one (line {} goes back): by the times the verdict \
                 is {otherwise}. Leave out the one that is no order",
                self.history.disputed_line.unwrap_or_default()
            )
        })
    }

    /// Knossos's registers take a read of nil for one whose answer nobody knows.
    fn null_as_unknown(&self) -> Option<String> {
        if self.result.violations == 0 || !self.is_of_values() {
            return None;
        }
        let mut history = self.history.clone();
        let (mut nulls, mut first) = (0, None);
        for operation in &mut history.operations {
            let answer = (operation.function, operation.outcome, operation.value);
            if answer == (Function::Read, Outcome::Ok, Value::NIL) {
                operation.outcome = Outcome::Fail;
                nulls += 1;
                first = first.or(Some(operation.completed));
            }
        }
        let line = self.history.line(first?);
        let left = self.otherwise(&history, self.model)?.violations;
        let then = match left {
            0 => "there is no violation".to_owned(),
            left if left < self.result.violations => {
                format!("{} of {} violating keys are left", left, self.result.violations)
            }
            _ => return None,
        };
        let reads = if nulls == 1 { "read" } else { "reads" };
        Some(format!(
            "{} {reads} answered null (first at line {line}), taken for \"there was nothing\". Knossos takes null for an \
             answer that nobody knows, and then {then}: where null means that, leave such reads out",
            grouped(nulls),
        ))
    }

    /// The value of an acquire or a release means nothing, and may have been meant for the name of the lock.
    fn values_as_locks(&self) -> Option<String> {
        let is_lock =
            |it: &&Operation| matches!(it.function, Function::Acquire | Function::Release);
        let locks = self.history.operations.iter().filter(is_lock).map(|operation| operation.value);
        let names: BTreeSet<Value> =
            locks.filter(|value| !matches!(*value, Value::NIL | Value::UNTOLD)).collect();
        let mut examples = names.iter().map(|&name| self.history.values.words(name));
        let (one, other) = (examples.next()?, examples.next()?);
        let named = self.otherwise(&self.history.keyed_by_value(), self.model)?;
        let then = match (self.result.violations, named.violations) {
            (0, 0) => return None,
            (_, 0) => "there is no violation",
            _ => "there is a violation",
        };
        Some(format!(
            "what is acquired and released has different values ({one}, {other}), which mean nothing: `key` says which \
             lock an operation is about. If they name locks, {then}"
        ))
    }
}

fn initial_option(history: &History, key: u32, value: Value) -> String {
    let (name, words) = (history.key(key), history.values.words(value));
    let value = history.values.json(value);
    let (option, of_key) = match name {
        "" => (value.to_string(), String::new()),
        name => (format!("{name}={value}"), format!(" of key {name:?}")),
    };
    // As a shell wants it.
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_=.,:/".contains(&byte);
    let option = match option.bytes().all(is_plain) {
        true => option,
        false => format!("'{}'", option.replace('\'', "'\\''")),
    };
    format!(
        "the first reads{of_key} saw {words}, which no client wrote: if it was there before the record began, say \
         --initial {option}"
    )
}

/// The value that all reads saw which ended before any change can have been seen, if nobody wrote it.
fn unwritten(history: &History, key: u32) -> Option<Value> {
    let operations = || history.by_key().operations(key).iter().map(|&at| &history[at]);
    let changes = || operations().filter(|operation| operation.function != Function::Read);
    let first_change = changes()
        .filter(|operation| matches!(operation.outcome, Outcome::Ok | Outcome::Info))
        .map(|operation| operation.invoked)
        .min()
        .unwrap_or(u32::MAX);
    let early = operations().filter(|operation| operation.completed < first_change);
    let mut first: Vec<Value> = early.filter_map(Operation::shown).collect();
    if first.is_empty() {
        // Nobody read before the first change: a cas that succeeded tells what it found.
        let cas = changes().find(|operation| operation.invoked == first_change)?;
        first.extend(
            (cas.function == Function::Cas && cas.outcome == Outcome::Ok).then_some(cas.value),
        );
    }
    let value = *first.first()?;
    let is_written = operations().any(|operation| operation.written() == Some(value));
    let is_new = value != history.initial(key) && history.values.json(value) != Json::Null;
    (first.iter().all(|other| *other == value) && !is_written && is_new).then_some(value)
}

/// Values that a key has only in another spelling: the text of a number that clients gave it, or the number of
/// such a text.
fn other_spellings(history: &History) -> Option<String> {
    let texts = || history.values.0.texts();
    let has_numbers = texts().any(|text| !text.starts_with('"'))
        || history.operations.iter().any(|operation| operation.value.number().is_some());
    // A list may be one text, and is told by what its members look like.
    let is_by_looks = history.census().has(Function::Append);
    if is_by_looks || !has_numbers || !texts().any(has_number_as_text) {
        return None;
    }
    let mut given: HashSet<(u32, String)> = HashSet::new();
    let keys = (0..history.keys() as u32).map(|key| (key, history.initial(key)));
    let gives = |operation: &Operation| Some((operation.key, operation.gives()?));
    for (key, value) in keys.chain(history.operations.iter().filter_map(gives)) {
        given.extend(members(history, value).map(|json| (key, json.to_string())));
    }
    let found = |operation: &Operation| {
        let is_given = |json: &Json| given.contains(&(operation.key, json.to_string()));
        tells(operation).into_iter().find_map(|(value, position)| {
            let mut members = members(history, value).filter(|json| !is_given(json));
            let pair = members.find_map(|json| Some((other(&json).filter(is_given)?, json)));
            Some((history.line(position), pair?))
        })
    };
    let (line, (given, told)) = history.operations.iter().find_map(found)?;
    let what = match given.is_number() {
        true => "the text of a number that clients gave this key",
        false => "a number whose text clients gave this key",
    };
    Some(format!(
        "line {line}: {told} is {what}, {given}; these are two values: record both in one way"
    ))
}

/// A value, or the members of a list.
fn members(history: &History, value: Value) -> impl Iterator<Item = Json> + use<> {
    let members = match history.values.json(value) {
        Json::Array(members) => members,
        other => vec![other],
    };
    members.into_iter()
}

/// The values that an operation takes for what is in, with the positions of the events that say so.
fn tells(operation: &Operation) -> [(Value, u32); 2] {
    use Function::{Cas, Contains, Dequeue, Drain, Read, Remove};
    let value = match operation.function {
        Read | Dequeue | Drain if operation.outcome == Outcome::Ok => {
            (operation.value, operation.completed)
        }
        Cas | Contains | Remove => (operation.value, operation.invoked),
        _ => (Value::UNTOLD, 0),
    };
    [value, (operation.saw, operation.completed)]
}

/// The other spelling of a number.
fn other(json: &Json) -> Option<Json> {
    match json {
        Json::Number(number) => Some(Json::from(number.to_string())),
        Json::String(text) => serde_json::from_str(text).ok().filter(Json::is_number),
        _ => None,
    }
}

/// Whether a JSON text has a string that looks like a number.
fn has_number_as_text(text: &str) -> bool {
    let is_number = |part: &str| {
        part.starts_with(|first: char| first == '-' || first.is_ascii_digit())
            && part.parse::<f64>().is_ok()
    };
    text.split('"').skip(1).step_by(2).any(is_number)
}
