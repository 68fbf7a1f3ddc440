//! Splits JSON objects into their fields, without building a tree.
//!
//! Plain strings, integers and flags are scanned here. `serde_json` validates everything else.

use std::borrow::Cow;

use hashbrown::HashMap;
use serde::de::IgnoredAny;

use super::mapping::normalized;
use crate::history::read::formats::scan::ends_of_plain;

/// The type of a value. The first four are what Go writes for a field that was never set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Null,
    False,
    Zero,
    EmptyText,
    True,
    Integer,
    Decimal,
    Text,
    List,
    Object,
}

impl Kind {
    pub(super) const SET: [Kind; 6] =
        [Kind::True, Kind::Integer, Kind::Decimal, Kind::Text, Kind::List, Kind::Object];
    pub(super) const FLAGS: [Kind; 2] = [Kind::False, Kind::True];
}

/// How often a field had each [`Kind`].
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts(pub(super) [usize; 10]);

impl Counts {
    pub(super) fn of(&self, kinds: &[Kind]) -> usize {
        kinds.iter().map(|&kind| self.0[kind as usize]).sum()
    }

    pub(super) fn has(&self, kind: Kind) -> bool {
        self.0[kind as usize] > 0
    }

    pub(super) fn is_set(&self) -> bool {
        self.of(&Kind::SET) > 0
    }

    pub(super) fn total(&self) -> usize {
        self.0.iter().sum()
    }

    pub(super) fn plus(self, other: Counts) -> Counts {
        Counts(std::array::from_fn(|at| self.0[at] + other.0[at]))
    }
}

/// One field of one record: the index of its [`Name`], and the offsets of its value.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cell {
    pub(super) start: u32,
    pub(super) end: u32,
    pub(super) name: u16,
    pub(super) kind: Kind,
}

/// A field name within its parent object. Name 0 stands for the record itself.
#[derive(Default)]
pub(super) struct Name<'a> {
    pub(super) quoted: &'a [u8],
    pub(super) parent: u16,
    pub(super) counts: Counts,
    /// The name that followed last time. Records are alike, so this saves most lookups.
    next: u16,
    /// An object in this field is not split.
    is_opaque: bool,
    /// The bytes of a short name as one number, and a mask for them.
    packed: (u128, u128),
}

impl<'a> Name<'a> {
    fn new(quoted: &'a [u8], parent: u16, is_opaque: bool) -> Self {
        let pack =
            |(bytes, mask): (u128, u128), &byte| (bytes << 8 | u128::from(byte), mask << 8 | 0xff);
        Name {
            quoted,
            parent,
            is_opaque,
            packed: quoted.iter().rev().fold((0, 0), pack),
            ..Name::default()
        }
    }

    /// Whether a text begins with this name. Comparing numbers avoids a call of `memcmp` for each field.
    #[inline]
    fn begins(&self, text: &[u8]) -> bool {
        match text.first_chunk::<16>().filter(|it| self.quoted.len() <= it.len()) {
            Some(start) => u128::from_le_bytes(*start) & self.packed.1 == self.packed.0,
            None => text.starts_with(self.quoted),
        }
    }
}

/// Objects below this depth are not split.
const DEPTH_MAX: usize = 3;

/// Its methods return `None` for invalid JSON.
pub(super) struct Scanner<'a> {
    pub(super) text: &'a [u8],
    pub(super) at: usize,
    pub(super) cells: Vec<Cell>,
    pub(super) names: Vec<Name<'a>>,
    numbers: HashMap<(u16, &'a [u8]), u16>,
    previous: u16,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(text: &'a [u8]) -> Self {
        let (names, numbers) = (vec![Name::default()], HashMap::new());
        Scanner { text, at: 0, cells: Vec::new(), names, numbers, previous: 0 }
    }

    /// Skips white space, and returns the next byte.
    #[inline]
    pub(super) fn peek(&mut self) -> Option<u8> {
        loop {
            match *self.text.get(self.at)? {
                b' ' | b'\n' | b'\t' | b'\r' => self.at += 1,
                byte => return Some(byte),
            }
        }
    }

    #[inline]
    pub(super) fn take(&mut self, byte: u8) -> Option<()> {
        (self.peek()? == byte).then(|| self.at += 1)
    }

    /// Adds the cells of a record. A nested object comes after its own fields.
    pub(super) fn record(&mut self) -> Option<()> {
        self.previous = 0;
        self.object(0, 0)
    }

    fn object(&mut self, parent: u16, depth: usize) -> Option<()> {
        self.take(b'{')?;
        if self.take(b'}').is_some() {
            return Some(());
        }
        loop {
            let name = self.name(parent, depth)?;
            self.take(b':')?;
            let is_split = self.peek()? == b'{' && !self.names[usize::from(name)].is_opaque;
            let start = self.at as u32;
            let kind = match is_split {
                true => self.object(name, depth + 1).map(|()| Kind::Object)?,
                false => self.value()?,
            };
            self.names[usize::from(name)].counts.0[kind as usize] += 1;
            self.cells.push(Cell { start, end: u32::try_from(self.at).ok()?, name, kind });
            if self.take(b',').is_none() {
                return self.take(b'}');
            }
        }
    }

    #[inline]
    fn name(&mut self, parent: u16, depth: usize) -> Option<u16> {
        self.peek()?;
        let mut number = self.names[usize::from(self.previous)].next;
        let likely = &self.names[usize::from(number)];
        if number != 0 && likely.parent == parent && likely.begins(&self.text[self.at..]) {
            self.at += likely.quoted.len();
        } else {
            let (quoted, unused) = (self.string()?, u16::try_from(self.names.len()).ok()?);
            number = *self.numbers.entry((parent, quoted)).or_insert(unused);
            if number == unused {
                // The user's own data can have any number of different names.
                let name = normalized(&unquoted(str::from_utf8(quoted).ok()?));
                let is_data = name == "metadata" || depth > 0 && name.starts_with("val");
                let is_opaque = is_data || depth == DEPTH_MAX;
                self.names.push(Name::new(quoted, parent, is_opaque));
            }
            self.names[usize::from(self.previous)].next = number;
        }
        self.previous = number;
        Some(number)
    }

    /// A string with its quotes.
    #[inline(always)]
    pub(super) fn string(&mut self) -> Option<&'a [u8]> {
        self.peek().filter(|&byte| byte == b'"')?;
        let (start, mut end) = (self.at, self.at + 1);
        while let Some(eight) = self.text[end..].first_chunk() {
            let plain = ends_of_plain(u64::from_le_bytes(*eight)).trailing_zeros() as usize / 8;
            end += plain;
            if plain < 8 {
                break;
            }
        }
        self.at =
            if self.text.get(end) == Some(&b'"') { end + 1 } else { start + self.length()? };
        Some(&self.text[start..self.at])
    }

    /// Skips a value.
    #[inline(always)]
    pub(super) fn value(&mut self) -> Option<Kind> {
        let (first, rest) = (self.peek()?, &self.text[self.at..]);
        let (kind, length) = match first {
            b'"' => {
                return Some(if self.string()?.len() == 2 { Kind::EmptyText } else { Kind::Text });
            }
            b'n' if rest.starts_with(b"null") => (Kind::Null, 4),
            b't' if rest.starts_with(b"true") => (Kind::True, 4),
            b'f' if rest.starts_with(b"false") => (Kind::False, 5),
            b'[' => (Kind::List, self.length()?),
            b'{' => (Kind::Object, self.length()?),
            _ => {
                let end = 1 + rest[1..].iter().take_while(|it| it.is_ascii_digit()).count();
                match (first, rest.get(end)) {
                    (_, Some(b'.' | b'e' | b'E')) => (Kind::Decimal, self.length()?),
                    (b'0', _) => (Kind::Zero, 1),
                    (b'1'..=b'9', _) => (Kind::Integer, end),
                    _ => (Kind::Integer, self.length()?),
                }
            }
        };
        self.at += length;
        Some(kind)
    }

    #[inline(never)]
    fn length(&self) -> Option<usize> {
        value_length(&self.text[self.at..]).ok()
    }
}

/// The length of the JSON value at the start of a text.
pub(super) fn value_length(text: &[u8]) -> serde_json::Result<usize> {
    let mut values = serde_json::Deserializer::from_slice(text).into_iter::<IgnoredAny>();
    values.next().transpose().map(|_| values.byte_offset())
}

/// The content of a JSON string, or the text of any other value.
#[inline]
pub(super) fn unquoted(json: &str) -> Cow<'_, str> {
    match json.strip_prefix('"').and_then(|it| it.strip_suffix('"')) {
        Some(inner) if inner.bytes().any(|byte| byte == b'\\') => {
            serde_json::from_str::<String>(json).map_or(inner.into(), Cow::Owned)
        }
        inner => inner.unwrap_or(json).into(),
    }
}

/// The names and values at the top level of the object that starts a text, as far as it is valid.
pub(super) fn members(text: &[u8]) -> Vec<(Cow<'_, str>, &str)> {
    let mut scanner = Scanner::new(text);
    let member = || {
        scanner.take(b'{').or_else(|| scanner.take(b','))?;
        let name = unquoted(str::from_utf8(scanner.string()?).ok()?);
        scanner.take(b':')?;
        let start = scanner.at;
        // The name of a value that is cut off still counts.
        let end = scanner.value().map_or(start, |_| scanner.at);
        Some((name, str::from_utf8(&text[start..end]).ok()?.trim_start()))
    };
    std::iter::from_fn(member).collect()
}
