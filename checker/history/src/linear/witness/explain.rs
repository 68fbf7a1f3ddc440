//! Builds the explanation of a violation from parts that all models share.
//!
//! Most violations have one of two forms: a result contains a value that no operation could have
//! written, or it lacks a value whose write was acknowledged. Each model supplies its own wording
//! for these ([`Wording`]) and adds its own anomalies.
//!
//! While the text is being built, operations are referred to by markers, which are replaced by
//! labels at the end. This guarantees that every operation the text mentions is in the witness and
//! its file.

use super::{Case, words};
use crate::history::{Function, Operation, Outcome};

/// Delimits the index of an operation in an unfinished text.
const MARK: char = '\u{1}';

#[derive(Clone, Debug)]
pub(crate) struct Explanation {
    pub(crate) anomaly: &'static str,
    /// One sentence that contains no values from the history.
    pub(crate) headline: &'static str,
    /// The full explanation, with markers for operations.
    pub(crate) explanation: String,
}

impl Explanation {
    pub(crate) fn new(
        anomaly: &'static str,
        headline: &'static str,
        explanation: String,
    ) -> Explanation {
        Explanation { anomaly, headline, explanation }
    }
}

/// A model's wording for values that should not exist. Each pair is a headline and a verb phrase in
/// which `#` stands for the value.
pub(crate) struct Wording {
    /// The result contains a value that was never written.
    pub(crate) unmade: [&'static str; 2],
    /// The result contains a value whose write was reported as failed.
    pub(crate) failed: [&'static str; 2],
    /// The result contains a value whose write had not been invoked yet.
    pub(crate) early: [&'static str; 2],
}

/// Returns the operations that a text mentions, in order.
pub(crate) fn named(text: &str) -> Vec<u32> {
    text.split(MARK).skip(1).step_by(2).filter_map(|index| index.parse().ok()).collect()
}

/// Replaces each marker with the operation's label.
pub(crate) fn labelled(text: &str, label_of: &dyn Fn(u32) -> String) -> String {
    let mut out = String::with_capacity(text.len());
    for (position, part) in text.split(MARK).enumerate() {
        match part.parse() {
            Ok(index) if position % 2 == 1 => out.push_str(&label_of(index)),
            _ => out.push_str(part),
        }
    }
    out
}

fn has_failed(operation: &Operation) -> bool {
    matches!(operation.outcome, Outcome::Fail | Outcome::Rejected)
}

impl Case<'_> {
    /// Describes an operation, as in `client 3’s “read → 5” (C)`.
    pub(crate) fn describe(&self, index: u32) -> String {
        format!("{}’s {}", words::client(self.operation(index)), self.quoted(index))
    }

    /// Describes an operation and its node, capitalized to start a sentence.
    pub(crate) fn describe_capitalized(&self, index: u32) -> String {
        let client = words::capital(&words::client(self.operation(index)));
        format!("{client}’s {}", self.quoted_on(index))
    }

    /// Describes an operation without its client, as in `“read → 5” (C)`.
    pub(crate) fn quoted(&self, index: u32) -> String {
        let text = words::operation(self.history, self.operation(index));
        format!("“{text}” {}", self.label(index))
    }

    /// Describes an operation and its node, as in `“read → 5” (C) on n3`.
    fn quoted_on(&self, index: u32) -> String {
        let node = self.history.node(self.operation(index));
        let node = node.map_or_else(String::new, |node| format!(" on {node}"));
        format!("{}{node}", self.quoted(index))
    }

    /// The marker that becomes a label such as `(C)`.
    pub(crate) fn label(&self, index: u32) -> String {
        format!("({MARK}{index}{MARK})")
    }

    /// The time from the end of `before` to the start of `after`, as in `30.0 ms later`. Returns
    /// just `later` if the history has no usable timestamps.
    pub(crate) fn later(&self, before: u32, after: u32) -> String {
        match words::gap_ns(self.history, self.operation(before), self.operation(after)) {
            Some(gap) => format!("{} later", words::duration(gap)),
            None => "later".to_owned(),
        }
    }

    /// Lists operations, as in `client 1’s “write 5” (A) and client 2’s “write 6” (B)`.
    pub(crate) fn several(&self, indices: &[u32]) -> String {
        words::listed(&indices.iter().map(|&index| self.describe(index)).collect::<Vec<_>>())
    }

    /// Describes the start of the blocked operation relative to `before`, as in `30.0 ms later
    /// client 3 began “read → 5” (C) on n3`.
    pub(crate) fn began(&self, before: u32) -> String {
        format!(
            "{} {} began {}",
            words::capital(&self.later(before, self.blocked)),
            words::client(self.blocked()),
            self.quoted_on(self.blocked),
        )
    }

    /// The operations of the minimal set, with their indices.
    pub(crate) fn own(&self) -> impl Iterator<Item = (u32, &Operation)> + Clone {
        self.operations.iter().map(|&index| (index, self.operation(index)))
    }

    /// The operations of the minimal set except the blocked one.
    pub(crate) fn others(&self) -> impl Iterator<Item = (u32, &Operation)> + Clone {
        self.own().filter(|&(index, _)| index != self.blocked)
    }

    /// All operations of the key, with their indices.
    pub(crate) fn whole(&self) -> impl Iterator<Item = (u32, &Operation)> + Clone {
        self.all.iter().map(|&index| (index, self.operation(index)))
    }

    /// The generic explanation, used if no specific anomaly matches.
    pub(crate) fn fallback(&self, why: &str) -> Explanation {
        let mut explanation = match self.operations {
            [alone] => {
                format!(
                    "{} cannot have this result in any order.",
                    self.describe_capitalized(*alone)
                )
            }
            several => format!(
                "No order of these {} operations gives every client the result it got.",
                several.len()
            ),
        };
        if self.is_blocked && self.operations.len() > 1 {
            let blocked = self.describe(self.blocked);
            explanation.push_str(&format!(" Without {blocked} there is one."));
        }
        if !why.is_empty() {
            explanation.push(' ');
            explanation.push_str(why);
        }
        let headline = "No order of the operations explains what clients saw.";
        Explanation::new("not-linearizable", headline, explanation)
    }

    /// Explains that a write was reported as failed although the blocked operation observed it.
    pub(crate) fn failed(&self, change: u32, shows: &str) -> String {
        let reported = match self.operation(change).outcome {
            Outcome::Rejected => "was rejected",
            _ => "was reported as failed",
        };
        // The operation was retried and observed its own first attempt.
        let blocked =
            if change == self.blocked { "it".to_owned() } else { self.describe(self.blocked) };
        format!(
            "{} {reported}, so it must never take effect. But {blocked} {shows}. (An \
             error that leaves the outcome open, such as a timeout, must count as unknown or “info”, not as a failure.)",
            self.describe_capitalized(change),
        )
    }

    /// Explains a value that no operation could have written in time, or returns `None` if one
    /// could have. `makes` returns whether an operation writes the value, or would have if it had
    /// not failed.
    pub(crate) fn explain_unwritten(
        &self,
        nouns: &Wording,
        shown: &str,
        makes: impl Fn(u32, &Operation) -> bool,
    ) -> Option<Explanation> {
        let first = |failed: bool, is_early: bool| {
            let mut all = self.whole().filter(|(_, operation)| {
                has_failed(operation) == failed
                    && (operation.invoked < self.blocked().completed) == is_early
            });
            all.find(|&(index, operation)| makes(index, operation)).map(|(index, _)| index)
        };
        if first(false, true).is_some() {
            return None;
        }
        let late = first(false, false);
        if late.is_none()
            && let Some(change) = first(true, true)
        {
            let shows = nouns.failed[1].replace('#', shown);
            return Some(Explanation::new(
                "failed-write-read",
                nouns.failed[0],
                self.failed(change, &shows),
            ));
        }
        let (anomaly, headline) = match late {
            Some(_) => ("future-read", nouns.early[0]),
            None => ("never-written", nouns.unmade[0]),
        };
        let maker = late.or_else(|| first(true, false));
        let did = if maker.is_some() { nouns.early[1] } else { nouns.unmade[1] };
        let mut text =
            format!("{} {}.", self.describe_capitalized(self.blocked), did.replace('#', shown));
        if let Some(maker) = maker {
            let (who, later) = (self.describe_capitalized(maker), self.later(self.blocked, maker));
            text.push_str(&format!(" {who} was the first, and began {later}."));
        }
        Some(Explanation::new(anomaly, headline, text))
    }

    /// Says that a write was acknowledged before the blocked operation began, and appends
    /// `and_then`.
    pub(crate) fn acknowledged(&self, change: u32, and_then: &str) -> String {
        let (change, began) = (self.describe_capitalized(change), self.began(change));
        format!("{change} was acknowledged. {began}{and_then}.")
    }

    /// Explains that the blocked operation missed an acknowledged write, and classifies that as a
    /// stale read or a lost write.
    ///
    /// The three headlines are for a write that is seen later or may have been overwritten, a write
    /// that no trace contains, and a write that is never seen again. The tuple holds the write, its
    /// value and the opening sentences. `shows` returns whether an operation observed the value,
    /// and `replaces` whether it may have overwritten it.
    pub(crate) fn explain_missing(
        &self,
        [is_stale, is_lost, is_unseen]: [&'static str; 3],
        (change, name, text): (u32, &str, String),
        shows: impl Fn(u32, &Operation) -> bool,
        replaces: impl Fn(u32, &Operation) -> bool,
    ) -> Explanation {
        let stale =
            |more: String| Explanation::new("stale-read", is_stale, format!("{text} {more}"));
        let lost = |headline, more: String| {
            Explanation::new("lost-write", headline, format!("{text} {more}"))
        };
        let made = self.operation(change);
        let others = self.whole().filter(|&(index, _)| index != self.blocked && index != change);
        let is_after = |operation: &Operation| operation.completed > made.invoked;
        let witness = others
            .clone()
            .filter(|(_, operation)| operation.is_answered() && is_after(operation))
            .filter(|&(index, operation)| shows(index, operation))
            .min_by_key(|(_, operation)| operation.completed);
        if let Some((index, _)) = witness {
            return stale(format!("{} shows {name}.", self.describe_capitalized(index)));
        }
        match self.known.effect(change) {
            Some(Some((node, index))) => {
                return stale(format!(
                    "No later read shows {name}, but the trace of {node} shows that it was \
                     applied at index {index}."
                ));
            }
            Some(None) => {
                let more = format!(
                    "No later read shows {name}, and no trace shows that it was applied: the \
                     acknowledged write is lost."
                );
                return lost(is_lost, more);
            }
            None => {}
        }
        let blocked = self.blocked();
        let replacing = others.filter(|&(index, operation)| replaces(index, operation));
        let replaced = replacing
            .clone()
            .find(|(_, operation)| is_after(operation) && operation.invoked < blocked.completed);
        if let Some((index, _)) = replaced {
            let by = self.describe(index);
            return stale(format!("No later read shows {name}; {by} may have replaced it."));
        }
        // If the value was overwritten before any other read, we cannot know whether the write was
        // lost or the read was stale.
        let next = replacing
            .filter(|(_, operation)| {
                !has_failed(operation) && operation.invoked > blocked.completed
            })
            .min_by_key(|(_, operation)| operation.invoked);
        let nobody_looked = |next: &Operation| {
            !self.whole().any(|(index, operation)| {
                index != self.blocked
                    && matches!(operation.function, Function::Read | Function::Cas)
                    && operation.is_answered()
                    && operation.invoked > made.completed
                    && operation.invoked < next.invoked
            })
        };
        match next.filter(|(_, next)| nobody_looked(next)) {
            Some((index, _)) => stale(format!(
                "No other client read the key between the write of {name} and {}, which may have \
                 replaced it.",
                self.describe(index)
            )),
            None => lost(is_unseen, format!("No later read in this history shows {name}.")),
        }
    }
}
