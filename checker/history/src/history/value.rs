//! Compact storage for the values of a history.
//!
//! A [`Value`] takes four bytes. Null and small whole numbers are encoded directly. Anything else is a position in
//! the [`Values`] table, which stores each distinct value once. Long lists share their common parts (see
//! [`segments`]).

use std::borrow::Cow;
use std::hash::BuildHasher;

use hashbrown::{DefaultHashBuilder, HashTable};
use serde_json::Value as Json;

use super::read::memory::footprint::Table;
use super::segments;

/// A set of strings, numbered from 0 in order of first appearance.
#[derive(Clone, Debug, Default)]
pub(crate) struct Interner {
    /// All strings, concatenated.
    bytes: String,
    ends: Vec<usize>,
    table: HashTable<u32>,
    hasher: DefaultHashBuilder,
}

impl Interner {
    pub(crate) fn intern(&mut self, text: &str) -> u32 {
        let hash = self.hasher.hash_one(text.as_bytes());
        let Interner { bytes, ends, table, hasher } = self;
        let entry = table.entry(
            hash,
            |&number| &bytes.as_bytes()[span(ends, number)] == text.as_bytes(),
            |&number| hasher.hash_one(&bytes.as_bytes()[span(ends, number)]),
        );
        match entry {
            hashbrown::hash_table::Entry::Occupied(entry) => *entry.get(),
            hashbrown::hash_table::Entry::Vacant(entry) => {
                let number = u32::try_from(ends.len()).expect("fewer than 2^32 distinct texts");
                entry.insert(number);
                bytes.push_str(text);
                ends.push(bytes.len());
                number
            }
        }
    }

    /// Interns bytes, or returns `None` if they are not UTF-8. Known strings are not validated again.
    #[inline]
    pub(crate) fn intern_bytes(&mut self, text: &[u8]) -> Option<u32> {
        self.find_bytes(text).or_else(|| Some(self.intern(std::str::from_utf8(text).ok()?)))
    }

    pub(crate) fn find(&self, text: &str) -> Option<u32> {
        self.find_bytes(text.as_bytes())
    }

    #[inline]
    fn find_bytes(&self, text: &[u8]) -> Option<u32> {
        let hash = self.hasher.hash_one(text);
        let is_it = |&number: &u32| &self.bytes.as_bytes()[span(&self.ends, number)] == text;
        self.table.find(hash, is_it).copied()
    }

    pub(crate) fn text(&self, number: u32) -> &str {
        &self.bytes[span(&self.ends, number)]
    }

    pub(crate) fn len(&self) -> usize {
        self.ends.len()
    }

    pub(super) fn tables(&self) -> [Table; 3] {
        [
            Table::new::<u8>(self.bytes.len(), self.bytes.capacity()),
            Table::from_vec(&self.ends),
            // A slot has a control byte, and one slot in eight stays free.
            Table::new::<[u8; 6]>(self.table.len(), self.table.capacity()),
        ]
    }

    pub(crate) fn texts(&self) -> impl Iterator<Item = &str> {
        (0..self.ends.len() as u32).map(|number| self.text(number))
    }
}

#[inline]
fn span(ends: &[usize], number: u32) -> std::ops::Range<usize> {
    let number = number as usize;
    let start = if number == 0 { 0 } else { ends[number - 1] };
    start..ends[number]
}

/// A value in a history. Within one history, equal values have equal codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Value(u32);

/// The largest whole number that needs no table entry.
const DIRECT_MAX: u64 = (1 << 31) - 2;

impl Value {
    /// JSON null, which stands for an absent value.
    pub const NIL: Value = Value(0);
    /// No value was recorded.
    pub const UNTOLD: Value = Value(u32::MAX);

    #[inline]
    pub(crate) fn direct(number: u64) -> Option<Value> {
        // Odd codes are numbers, and even codes other than 0 are positions in the table.
        (number <= DIRECT_MAX).then_some(Value((number as u32) << 1 | 1))
    }

    #[inline]
    pub(crate) fn in_table(place: u32) -> Value {
        Value((place + 1) << 1)
    }

    #[inline]
    pub(crate) fn table_index(self) -> Option<u32> {
        (self.0 & 1 == 0 && self.0 != 0).then(|| (self.0 >> 1) - 1)
    }

    /// The value as a small whole number, if it is one.
    #[inline]
    pub fn number(self) -> Option<u32> {
        (self.0 & 1 == 1 && self != Value::UNTOLD).then_some(self.0 >> 1)
    }

    pub(crate) fn of_code(code: u32) -> Value {
        Value(code)
    }

    #[inline]
    pub(crate) fn code(self) -> u32 {
        self.0
    }
}

/// The table of values that do not fit in a [`Value`] directly, stored as compact JSON text.
#[derive(Clone, Debug, Default)]
pub struct Values(pub(crate) Interner);

impl Values {
    /// Returns the code of a JSON value, and adds the value to the table if necessary.
    pub fn intern(&mut self, json: &Json) -> Value {
        let mut json = Cow::Borrowed(json);
        if has_float(&json) {
            normalize_numbers(json.to_mut());
        }
        match json.as_u64().and_then(Value::direct) {
            Some(value) => value,
            None if json.is_null() => Value::NIL,
            None => self.intern_text(&serde_json::to_string(&json).expect("JSON has string keys")),
        }
    }

    /// Like [`Values::intern`], for compact JSON text that is neither null nor a small number.
    pub(crate) fn intern_text(&mut self, text: &str) -> Value {
        if !segments::is_long_list(text) {
            return Value::in_table(self.0.intern(text));
        }
        let index = segments::index(segments::split(text).map(|segment| self.0.intern(segment)));
        Value::in_table(self.0.intern(&index))
    }

    /// A second code for a value. Its text ends with a space, which compact JSON never does.
    pub(super) fn alias(&mut self, value: Value) -> Value {
        self.intern_text(&format!("{} ", self.words(value)))
    }

    /// Like [`Values::intern_text`], but returns `None` if the value is not in the table.
    pub(crate) fn find_text(&self, text: &str) -> Option<Value> {
        if !segments::is_long_list(text) {
            return self.0.find(text).map(Value::in_table);
        }
        let numbers: Vec<u32> =
            segments::split(text).map(|segment| self.0.find(segment)).collect::<Option<_>>()?;
        self.0.find(&segments::index(numbers.into_iter())).map(Value::in_table)
    }

    /// Adds all entries of another table. Returns their codes in this table, by their position in the other one.
    pub(crate) fn absorb(&mut self, other: &Values) -> Vec<Value> {
        let mut numbers: Vec<u32> = Vec::with_capacity(other.0.len());
        for text in other.0.texts() {
            // Segments always come before the index that refers to them.
            let index = segments::numbers(text)
                .map(|segments| segments::index(segments.map(|it| numbers[it as usize])));
            numbers.push(self.0.intern(index.as_deref().unwrap_or(text)));
        }
        numbers.into_iter().map(Value::in_table).collect()
    }

    /// The entry of a value in the table: its JSON text, or the index of a long list.
    fn entry(&self, value: Value) -> Option<&str> {
        let position = value.table_index()?;
        Some(self.0.text(position))
    }

    /// The JSON text of a value that is in the table.
    fn text(&self, value: Value) -> Option<Cow<'_, str>> {
        let entry = self.entry(value)?;
        Some(match segments::numbers(entry) {
            Some(numbers) => numbers.map(|number| self.0.text(number)).collect::<String>().into(),
            None => entry.into(),
        })
    }

    /// The length of a value's JSON text in bytes, or 0 if the value is not in the table.
    pub(crate) fn text_len(&self, value: Value) -> usize {
        let entry = self.entry(value).unwrap_or_default();
        segments::numbers(entry)
            .map_or(entry.len(), |numbers| numbers.map(|it| self.0.text(it).len()).sum())
    }

    /// The value as JSON.
    pub fn json(&self, value: Value) -> Json {
        match (value.number(), self.text(value)) {
            (Some(number), _) => Json::from(number),
            (_, Some(text)) => serde_json::from_str(&text).unwrap_or(Json::Null),
            _ => Json::Null,
        }
    }

    /// Formats the value for messages: `absent`, `37`, `"abc"`.
    pub fn words(&self, value: Value) -> String {
        match (value.number(), self.text(value)) {
            (Some(number), _) => number.to_string(),
            (_, Some(text)) => text.trim_end().to_owned(),
            _ => "absent".to_owned(),
        }
    }

    /// The value as a signed 64-bit integer, if it is one.
    #[inline]
    pub(crate) fn integer(&self, value: Value) -> Option<i64> {
        value.number().map(i64::from).or_else(|| self.entry(value)?.parse().ok())
    }

    pub(crate) fn is_number(&self, value: Value) -> bool {
        let starts_number = |first: char| first == '-' || first.is_ascii_digit();
        value.number().is_some()
            || self.entry(value).is_some_and(|it| it.starts_with(starts_number))
    }

    pub(crate) fn is_list(&self, value: Value) -> bool {
        self.entry(value).is_some_and(|entry| entry.starts_with('['))
    }

    /// The number of fields, if the value is a map.
    pub(crate) fn fields(&self, value: Value) -> Option<usize> {
        let json = self.entry(value)?.starts_with('{').then(|| self.json(value));
        json.and_then(|json| json.as_object().map(serde_json::Map::len))
    }

    pub(crate) fn list(&self, value: Value) -> Option<Vec<Json>> {
        match self.json(value) {
            Json::Array(members) => Some(members),
            _ => None,
        }
    }

    /// The codes of a list's members, in order; empty if the value is not a list. A member that is not in the table
    /// is [`Value::UNTOLD`]. This is much faster than [`Values::list`], because it builds no JSON tree.
    pub(crate) fn members(&self, value: Value) -> Vec<Value> {
        let Some(text) = self.text(value).filter(|_| self.is_list(value)) else {
            return Vec::new();
        };
        let mut members = Vec::new();
        let mut rest = &text[1..];
        while rest.len() > 1 {
            let (length, member) = small_number(rest.as_bytes()).unwrap_or_else(|| {
                let member = &rest[..member_len(rest.as_bytes())];
                let code = if member == "null" { Some(Value::NIL) } else { self.find_text(member) };
                (member.len(), code.unwrap_or(Value::UNTOLD))
            });
            members.push(member);
            rest = &rest[length + 1..];
        }
        members
    }
}

/// A value as plain text, without quotes around a string.
pub(crate) fn word(value: &Json) -> Cow<'_, str> {
    match value {
        Json::String(text) => Cow::Borrowed(text),
        other => Cow::Owned(other.to_string()),
    }
}

/// The longest value that is shown in full. Longer values keep both ends, where differences usually
/// are.
const VALUE_CHARS: usize = 80;

/// Shortens a long value by cutting out its middle.
pub(crate) fn shortened(words: &str) -> String {
    let length = words.chars().count();
    if length <= VALUE_CHARS {
        return words.to_owned();
    }
    let half = VALUE_CHARS / 2;
    let first: String = words.chars().take(half).collect();
    let last: String = words.chars().skip(length - half).collect();
    format!("{first} … {last}")
}

/// The length and the code of the first list member in `text`, if it is a number that needs no table entry.
#[inline]
fn small_number(text: &[u8]) -> Option<(usize, Value)> {
    let mut number = 0;
    for (length, &byte) in text.iter().enumerate().take(12) {
        match byte {
            b'0'..=b'9' => number = number * 10 + u64::from(byte - b'0'),
            b',' | b']' => return Some((length, Value::direct(number)?)),
            _ => return None,
        }
    }
    None
}

/// The length of the first list member in `text`, which is the rest of a list in compact JSON.
fn member_len(text: &[u8]) -> usize {
    let (mut depth, mut in_string, mut is_escaped) = (0, false, false);
    for (length, &byte) in text.iter().enumerate() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => in_string = !in_string,
            _ if in_string => {}
            b',' | b']' if depth == 0 => return length,
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth -= 1,
            _ => {}
        }
    }
    text.len() - 1
}

fn has_float(json: &Json) -> bool {
    match json {
        Json::Array(members) => members.iter().any(has_float),
        Json::Object(fields) => fields.values().any(has_float),
        other => other.is_f64(),
    }
}

/// Replaces 1.0 with 1 and -0.0 with 0. JSON has only one number type, so a store may return a number in a different
/// notation than it was written in.
fn normalize_numbers(json: &mut Json) {
    // Above 2^53, floats cannot represent every whole number.
    const EXACT_MAX: f64 = (1_u64 << 53) as f64;
    match json {
        Json::Number(number) if number.is_f64() => {
            let float = number.as_f64().unwrap_or(f64::NAN);
            if float.fract() == 0.0 && float.abs() <= EXACT_MAX {
                *json = Json::from(float as i64);
            }
        }
        Json::Array(members) => members.iter_mut().for_each(normalize_numbers),
        Json::Object(fields) => fields.values_mut().for_each(normalize_numbers),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn equal_texts_get_one_number_in_order_of_appearance() {
        let mut interner = Interner::default();
        assert_eq!(interner.intern("k1"), 0);
        assert_eq!(interner.intern(""), 1);
        assert_eq!(interner.intern("k2"), 2);
        assert_eq!(interner.intern("k1"), 0);
        assert_eq!(interner.intern(""), 1);
        assert_eq!(interner.text(2), "k2");
        assert_eq!(interner.find("k2"), Some(2));
        assert_eq!(interner.find("k3"), None);
        assert_eq!(interner.intern_bytes(b"k2"), Some(2));
        assert_eq!(interner.intern_bytes(b"k4"), Some(3));
        assert_eq!(interner.intern_bytes(b"\xff"), None);
        assert_eq!(interner.texts().collect::<Vec<_>>(), ["k1", "", "k2", "k4"]);
    }

    #[test]
    fn numbers_survive_growth() {
        let mut interner = Interner::default();
        for number in 0..10_000u32 {
            assert_eq!(interner.intern(&format!("key-{number}")), number);
        }
        for number in (0..10_000u32).rev() {
            assert_eq!(interner.intern(&format!("key-{number}")), number);
        }
        assert_eq!(interner.len(), 10_000);
    }

    #[test]
    fn a_number_is_one_value_however_it_is_written() {
        let mut values = Values::default();
        for (one, other) in [
            (json!(1), json!(1.0)),
            (json!(0), json!(-0.0)),
            (json!(-3), json!(-3.0)),
            (json!([1, {"a": 2}]), json!([1.0, {"a": 2.0}])),
        ] {
            assert_eq!(values.intern(&one), values.intern(&other), "{other}");
        }
        assert_ne!(values.intern(&json!(1)), values.intern(&json!(1.5)));
        assert_ne!(values.intern(&json!(1)), values.intern(&json!("1")));
        assert_ne!(values.intern(&json!([1])), values.intern(&json!([1.5])));
    }

    #[test]
    fn every_kind_of_value_round_trips() {
        let mut values = Values::default();
        for json in [
            json!(null),
            json!(0),
            json!(7),
            json!(DIRECT_MAX),
            json!(DIRECT_MAX + 1),
            json!(u64::MAX),
            json!(-5),
            json!(1.5),
            json!("x 1 y"),
            json!(""),
            json!([1, "a", null]),
            json!(true),
        ] {
            let value = values.intern(&json);
            assert_eq!(values.json(value), json);
            assert_eq!(values.intern(&json), value);
            assert_ne!(value, Value::UNTOLD);
        }
        assert_eq!(values.words(Value::NIL), "absent");
        let text = values.intern(&json!("a"));
        assert_eq!(values.words(text), "\"a\"");
    }

    #[test]
    fn long_lists_round_trip_and_share_their_storage() {
        let (mut whole, mut text_bytes) = (Values::default(), 0);
        for length in (2_000..2_100).rev() {
            // Each list goes through a table of its own, as the chunks of a file do.
            let mut chunk = Values::default();
            let list = json!((0..length).collect::<Vec<u32>>());
            let position = chunk.intern(&list).table_index().unwrap();
            let value = whole.absorb(&chunk)[position as usize];
            assert_eq!(whole.json(value), list);
            assert_eq!(whole.intern(&list), value);
            assert_eq!(whole.find_text(&list.to_string()), Some(value));
            assert_eq!(whole.text_len(value), list.to_string().len());
            assert!(whole.is_list(value) && !whole.is_number(value));
            text_bytes += whole.text_len(value);
        }
        assert!(whole.0.bytes.len() * 10 < text_bytes, "{} of {text_bytes}", whole.0.bytes.len());
        assert_eq!(whole.find_text(&json!((0..1_999).collect::<Vec<u32>>()).to_string()), None);
    }

    #[test]
    fn members_have_the_codes_of_the_same_values_on_their_own() {
        let long = json!((0..500).collect::<Vec<u32>>());
        let list = json!([
            0, DIRECT_MAX, DIRECT_MAX + 1, u64::MAX, -3, 1.5, null, true, "", "a,b]", "\"[é,\\",
            [], [1, [2]], {"a": [1, 2], "}": 3}, long, 7
        ]);
        let mut values = Values::default();
        let codes: Vec<Value> =
            list.as_array().unwrap().iter().map(|it| values.intern(it)).collect();
        let [list, empty, other] =
            [list, json!([]), json!(["new", 1])].map(|it| values.intern(&it));
        assert_eq!(values.members(list), codes);
        assert_eq!(values.members(empty), []);
        assert_eq!(values.members(Value::NIL), []);
        assert_eq!(values.members(other), [Value::UNTOLD, Value::direct(1).unwrap()]);
    }
}
