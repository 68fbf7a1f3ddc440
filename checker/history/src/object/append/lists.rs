//! Splits the reads of an append list into elements. Reads that are prefixes of the same list share
//! its storage.

use std::collections::BTreeSet;

use hashbrown::HashMap;
use serde_json::Value as Json;

use crate::history::{Function, History, Outcome, Value};

/// A list that a read returned. Shorter reads refer to its prefixes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sequence {
    pub(crate) elements: Vec<u32>,
    /// For lists stored as strings: the text, and the offset at which each element ends.
    text: String,
    ends: Vec<usize>,
}

/// The result of a read: the first `length` elements of a sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReadPrefix {
    pub(crate) sequence: u32,
    pub(crate) length: u32,
}

#[derive(Debug, Default)]
pub(crate) struct Lists {
    pub(crate) sequences: Vec<Sequence>,
    pub(crate) results: HashMap<u32, ReadPrefix>,
    /// Maps each append or write to its element, or to `None` if its value is empty.
    pub(crate) element_of: HashMap<u32, Option<u32>>,
    /// Elements that reads returned but no operation added. No valid list contains them.
    pub(crate) unknown: Vec<u32>,
    elements: HashMap<String, u32>,
    /// A cache for integer elements, so that they need not be formatted as text for each look-up.
    numbers: HashMap<i64, u32>,
}

/// The reads cannot be split into elements: a string has several possible splits, or a write stored
/// a whole list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ambiguous;

impl Lists {
    pub(crate) fn new(history: &History, operations: &[u32]) -> Result<Lists, Ambiguous> {
        let mut lists = Lists::default();
        let mut words = Dictionary::default();
        let is_of_members = reads_are_lists(history, operations);
        for &index in operations {
            let operation = &history[index];
            if operation.outcome == Outcome::Fail {
                continue;
            }
            match operation.function {
                Function::Write if is_written_list(&history.values.json(operation.value)) => {
                    return Err(Ambiguous);
                }
                Function::Append | Function::Write => {
                    let json = history.values.json(operation.value);
                    let text = element_text(&json);
                    // An empty string adds nothing to a string, but it is an ordinary member of a
                    // list.
                    let is_member = is_of_members && operation.function == Function::Append;
                    let element = (is_member || !text.is_empty())
                        .then(|| lists.element(&element_name(&json)));
                    if let Some(element) = element.filter(|_| !text.is_empty()) {
                        words.add(&text, element);
                    }
                    lists.element_of.insert(index, element);
                }
                _ => {}
            }
        }
        for &index in operations {
            if let Some(value) = history[index].read_result() {
                let shown = lists.show(history, value, &words)?;
                lists.results.insert(index, shown);
            }
        }
        Ok(lists)
    }

    pub(crate) fn elements(&self, shown: ReadPrefix) -> &[u32] {
        match self.sequences.get(shown.sequence as usize) {
            Some(sequence) => &sequence.elements[..shown.length as usize],
            None => &[],
        }
    }

    /// The text of an element, whether an operation added it or not.
    pub(crate) fn name(&self, element: u32) -> Option<&str> {
        let mut names = self.elements.iter();
        names.find(|&(_, &number)| number == element).map(|(name, _)| name.as_str())
    }

    /// Returns the number of an element. Writing and appending the same text give the same element.
    fn element(&mut self, text: &str) -> u32 {
        let next = self.elements.len() as u32;
        *self.elements.entry(text.to_owned()).or_insert(next)
    }

    fn show(
        &mut self,
        history: &History,
        value: Value,
        words: &Dictionary,
    ) -> Result<ReadPrefix, Ambiguous> {
        match history.values.json(value) {
            Json::Null => Ok(ReadPrefix { sequence: u32::MAX, length: 0 }),
            Json::Array(members) => Ok(self.show_list(&members)),
            other => self.show_text(&element_text(&other), words),
        }
    }

    fn show_list(&mut self, members: &[Json]) -> ReadPrefix {
        let elements = members.iter().map(|member| self.member(member)).collect();
        let length = members.len() as u32;
        self.sequences.push(Sequence { elements, ..Sequence::default() });
        self.merge_last(length)
    }

    /// Returns the element for a list member, and records it as unknown if no operation added it.
    fn member(&mut self, member: &Json) -> u32 {
        let number = member.as_i64();
        if let Some(&element) = number.and_then(|number| self.numbers.get(&number)) {
            return element;
        }
        let name = element_name(member);
        let known = self.elements.get(&name).copied();
        let element = known.unwrap_or_else(|| self.element(&name));
        if known.is_none() {
            self.unknown.push(element);
        }
        self.numbers.extend(number.map(|number| (number, element)));
        element
    }

    /// Merges the newest sequence with an earlier one if either is a prefix of the other.
    fn merge_last(&mut self, length: u32) -> ReadPrefix {
        let last = self.sequences.len() - 1;
        let (before, new) = self.sequences.split_at_mut(last);
        let new = &mut new[0];
        for (number, other) in before.iter_mut().enumerate().rev() {
            let common = new.elements.len().min(other.elements.len());
            if common > 0 && new.elements[..common] == other.elements[..common] {
                if new.elements.len() > other.elements.len() {
                    std::mem::swap(new, other);
                }
                self.sequences.pop();
                return ReadPrefix { sequence: number as u32, length };
            }
        }
        ReadPrefix { sequence: last as u32, length }
    }

    fn show_text(&mut self, text: &str, words: &Dictionary) -> Result<ReadPrefix, Ambiguous> {
        if text.is_empty() {
            return Ok(ReadPrefix { sequence: u32::MAX, length: 0 });
        }
        for (number, sequence) in self.sequences.iter_mut().enumerate().rev() {
            if sequence.text.is_empty() {
                // This sequence ends in an unknown element, so it cannot be extended.
                continue;
            }
            if sequence.text.starts_with(text) {
                if let Ok(index) = sequence.ends.binary_search(&text.len()) {
                    return Ok(ReadPrefix { sequence: number as u32, length: index as u32 + 1 });
                }
            } else if text.starts_with(sequence.text.as_str()) {
                let unknown = words.split(text, sequence)?;
                let length = sequence.elements.len() as u32;
                let shown = ReadPrefix { sequence: number as u32, length };
                return Ok(self.with_unknown(shown, unknown));
            }
        }
        let mut sequence = Sequence::default();
        let unknown = words.split(text, &mut sequence)?;
        let shown = ReadPrefix {
            sequence: self.sequences.len() as u32,
            length: sequence.elements.len() as u32,
        };
        self.sequences.push(sequence);
        Ok(self.with_unknown(shown, unknown))
    }

    /// Appends the unexplained rest of a string as one unknown element.
    fn with_unknown(&mut self, shown: ReadPrefix, unknown: Option<String>) -> ReadPrefix {
        let Some(rest) = unknown else { return shown };
        // The rest does not start with the text of any operation, so this creates a new element.
        let element = self.element(&rest);
        self.unknown.push(element);
        let sequence = &self.sequences[shown.sequence as usize];
        let mut elements = sequence.elements[..shown.length as usize].to_vec();
        elements.push(element);
        let length = elements.len() as u32;
        self.sequences.push(Sequence { elements, ..Sequence::default() });
        ReadPrefix { sequence: self.sequences.len() as u32 - 1, length }
    }
}

/// Whether a write stores a non-empty list. Its members cannot be told apart from appended ones.
fn is_written_list(json: &Json) -> bool {
    json.as_array().is_some_and(|members| !members.is_empty())
}

pub(crate) fn reads_are_lists(history: &History, operations: &[u32]) -> bool {
    let mut shown = operations.iter().filter_map(|&index| history[index].read_result());
    shown.any(|value| history.values.is_list(value))
}

/// The name that identifies a value as an element. Values with empty text, such as `null` and `[]`,
/// get distinct names.
pub(super) fn element_name(json: &Json) -> String {
    let text = element_text(json);
    if text.is_empty() { format!("\0{json}") } else { text }
}

/// The text that a value adds to a string.
pub(crate) fn element_text(json: &Json) -> String {
    match json {
        Json::Null => String::new(),
        Json::String(text) => text.clone(),
        Json::Array(members) if members.is_empty() => String::new(),
        other => other.to_string(),
    }
}

/// The texts that operations add to a string, and the set of their lengths.
#[derive(Debug, Default)]
struct Dictionary {
    elements: HashMap<String, u32>,
    lengths: BTreeSet<usize>,
}

impl Dictionary {
    fn add(&mut self, text: &str, element: u32) {
        self.elements.insert(text.to_owned(), element);
        self.lengths.insert(text.len());
    }

    /// The length and element of each known text that is a prefix of `text`.
    fn matching_prefixes(&self, text: &str) -> Vec<(usize, u32)> {
        let known = |&length: &usize| Some((length, *self.elements.get(text.get(..length)?)?));
        self.lengths.iter().filter_map(known).collect()
    }

    /// Extends a sequence to cover `text`. Returns the rest of the text if no element matches it.
    fn split(&self, text: &str, sequence: &mut Sequence) -> Result<Option<String>, Ambiguous> {
        let mut at = sequence.text.len();
        while at < text.len() {
            match self.matching_prefixes(&text[at..]).as_slice() {
                [] => {
                    text[..at].clone_into(&mut sequence.text);
                    return Ok(Some(text[at..].to_owned()));
                }
                [(length, element)] => {
                    at += length;
                    sequence.elements.push(*element);
                    sequence.ends.push(at);
                }
                _ => return Err(Ambiguous),
            }
        }
        text.clone_into(&mut sequence.text);
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(texts: &[&str]) -> Dictionary {
        let mut words = Dictionary::default();
        for (element, text) in texts.iter().enumerate() {
            words.add(text, element as u32);
        }
        words
    }

    #[test]
    fn a_text_with_one_possible_split_is_split() {
        let words = words(&["x1y", "x2y", "x12y"]);
        let mut sequence = Sequence::default();
        assert_eq!(words.split("x2yx12yx1y", &mut sequence), Ok(None));
        assert_eq!(sequence.elements, [1, 2, 0]);
        assert_eq!(sequence.ends, [3, 7, 10]);
        let mut sequence = Sequence::default();
        assert_eq!(words.split("x2yx3y", &mut sequence), Ok(Some("x3y".to_owned())));
        assert_eq!(sequence.elements, [1]);
    }

    #[test]
    fn overlapping_texts_are_ambiguous() {
        let words = words(&["1", "12"]);
        assert_eq!(words.split("12", &mut Sequence::default()), Err(Ambiguous));
    }
}
