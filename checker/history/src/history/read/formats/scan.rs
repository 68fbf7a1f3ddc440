//! A fast scanner for one line of a JSON Lines history.
//!
//! Generated lines are uniform: they have known field names, no escapes, and no nesting except
//! `[from,to]` and steps. This scanner splits such a line without building a tree. For anything else it
//! returns `None`, and the caller uses a full JSON parser, which also produces the error messages.
//! The scanner may therefore give up at any time, but it must never accept invalid JSON or misread
//! a line.

/// A value that needs no allocation.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Scalar<'a> {
    Null,
    Number(u64),
    /// The JSON text, including any quotes.
    Text(&'a [u8]),
}

/// The fields of a line. An empty slice means that the field is missing.
#[derive(Debug, Default)]
pub(crate) struct Fields<'a> {
    pub(crate) process: Option<u64>,
    pub(crate) kind: &'a [u8],
    pub(crate) function: &'a [u8],
    pub(crate) key: Option<&'a [u8]>,
    /// A scalar, or a list of two.
    pub(crate) value: Option<(Scalar<'a>, Option<Scalar<'a>>)>,
    /// The unchecked text of a value that is a list of lists; see [`scan_steps`].
    pub(crate) steps: Option<&'a [u8]>,
    pub(crate) time_ns: Option<u64>,
    pub(crate) index: Option<u64>,
    pub(crate) error: &'a [u8],
    pub(crate) saw: Option<Scalar<'a>>,
    pub(crate) node: Option<&'a [u8]>,
    pub(crate) term: Option<u64>,
    pub(crate) command: Option<(u64, u64)>,
}

/// Scans a line into `fields`, which must be empty. The struct is too large to return efficiently.
pub(crate) fn scan<'a>(line: &'a [u8], fields: &mut Fields<'a>) -> Option<()> {
    let mut cursor = Cursor { bytes: line, at: 0 };
    cursor.take(b'{')?;
    loop {
        field(&mut cursor, fields)?;
        match cursor.next()? {
            b',' => {}
            b'}' => break,
            _ => return None,
        }
    }
    cursor.skip_space();
    (cursor.at == line.len()).then_some(())
}

/// Sets a field, unless the line has already set it.
#[inline]
fn once<T>(field: &mut Option<T>, value: T) -> Option<()> {
    field.replace(value).is_none().then_some(())
}

#[inline]
fn text_once<'a>(field: &mut &'a [u8], text: &'a [u8]) -> Option<()> {
    std::mem::replace(field, text).is_empty().then_some(())
}

/// Scans one field. Generated JSON has no space between a name and its colon.
#[inline]
fn field<'a>(cursor: &mut Cursor<'a>, fields: &mut Fields<'a>) -> Option<()> {
    cursor.skip_space();
    match cursor.bytes.get(cursor.at + 1)? {
        b'p' if cursor.eat(b"\"process\":") => once(&mut fields.process, cursor.number()?)?,
        b't' if cursor.eat(b"\"type\":") => text_once(&mut fields.kind, cursor.string()?)?,
        b'f' if cursor.eat(b"\"f\":") => text_once(&mut fields.function, cursor.string()?)?,
        b'k' if cursor.eat(b"\"key\":") => once(&mut fields.key, cursor.word()?)?,
        b'v' if cursor.eat(b"\"value\":") => match cursor.nested_list() {
            _ if fields.value.is_some() || fields.steps.is_some() => return None,
            None => fields.value = Some(cursor.value()?),
            steps => fields.steps = steps,
        },
        b't' if cursor.eat(b"\"time_ns\":") => once(&mut fields.time_ns, cursor.number()?)?,
        b't' if cursor.eat(b"\"time\":") => once(&mut fields.time_ns, cursor.number()?)?,
        b'i' if cursor.eat(b"\"index\":") => once(&mut fields.index, cursor.number()?)?,
        // Some recorders write the field on every line.
        b'e' if cursor.eat(b"\"error\":") => {
            let error: &[u8] = match cursor.scalar()? {
                Scalar::Null => b"",
                Scalar::Text(quoted) => &quoted[1..quoted.len() - 1],
                Scalar::Number(_) => return None,
            };
            text_once(&mut fields.error, error)?;
        }
        b'n' if cursor.eat(b"\"node\":") => once(&mut fields.node, cursor.word()?)?,
        b't' if cursor.eat(b"\"term\":") => once(&mut fields.term, cursor.number()?)?,
        b's' if cursor.eat(b"\"saw\":{\"is\":") => {
            once(&mut fields.saw, cursor.scalar()?)?;
            cursor.take(b'}')?;
        }
        b'c' if cursor.eat(b"\"command\":") => match cursor.value()? {
            (Scalar::Number(session), Some(Scalar::Number(sequence))) => {
                once(&mut fields.command, (session, sequence))?;
            }
            _ => return None,
        },
        _ => return None,
    }
    Some(())
}

/// A part of a transaction, in the order of the text.
pub(crate) enum StepPart<'a> {
    /// An element of the list that the next step has as its value.
    Element(Scalar<'a>),
    /// A step's function and key, and its value unless that is a list.
    Step(&'a [u8], &'a [u8], Option<Scalar<'a>>),
}

/// Scans the steps of a transaction, such as `[["r",1,[2,3]],["append",1,4]]`.
#[inline]
pub(crate) fn scan_steps<'a>(
    text: &'a [u8],
    mut take: impl FnMut(StepPart<'a>) -> Option<()>,
) -> Option<()> {
    let mut cursor = Cursor { bytes: text, at: 0 };
    cursor.take(b'[')?;
    cursor.members(|cursor| {
        cursor.take(b'[')?;
        let function = cursor.string()?;
        cursor.take(b',')?;
        let key = cursor.word()?;
        cursor.take(b',')?;
        cursor.skip_space();
        let value = if cursor.eat(b"[") {
            cursor.members(|cursor| take(StepPart::Element(cursor.scalar()?)))?;
            None
        } else {
            Some(cursor.scalar()?)
        };
        cursor.take(b']')?;
        take(StepPart::Step(function, key, value))
    })?;
    (cursor.at == text.len()).then_some(())
}

/// Masks for the lowest and the highest bit of each byte in a word.
const LOWEST: u64 = 0x0101_0101_0101_0101;
const HIGHEST: u64 = LOWEST << 7;

/// Marks the bytes that end the plain part of a string: quotes, backslashes and control characters.
/// Only the lowest mark is reliable.
#[inline]
pub(super) fn ends_of_plain(word: u64) -> u64 {
    let zeros = |word: u64| word.wrapping_sub(LOWEST) & !word;
    let is = |byte: u8| zeros(word ^ (LOWEST * u64::from(byte)));
    let below_space = word.wrapping_sub(LOWEST * 0x20) & !word;
    (is(b'"') | is(b'\\') | below_space) & HIGHEST
}

#[inline]
fn eight_digits(text: [u8; 8]) -> Option<u64> {
    let word = u64::from_le_bytes(text);
    let values = word ^ (LOWEST * u64::from(b'0'));
    if (values | values.wrapping_add(LOWEST * 6)) & (LOWEST * 0xf0) != 0 {
        return None;
    }
    // Combine neighbouring digits into groups of two, four and eight. The first digit is in the
    // lowest byte.
    let twos = (values.wrapping_mul(10) + (values >> 8)) & 0x00ff_00ff_00ff_00ff;
    let fours = (twos.wrapping_mul(100) + (twos >> 16)) & 0x0000_ffff_0000_ffff;
    Some((fours.wrapping_mul(10_000) + (fours >> 32)) & 0xffff_ffff)
}

struct Cursor<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> Cursor<'a> {
    #[inline]
    fn skip_space(&mut self) {
        while let Some(b' ' | b'\t' | b'\r') = self.bytes.get(self.at) {
            self.at += 1;
        }
    }

    #[inline]
    fn next(&mut self) -> Option<u8> {
        self.skip_space();
        let byte = *self.bytes.get(self.at)?;
        self.at += 1;
        Some(byte)
    }

    #[inline]
    fn take(&mut self, expected: u8) -> Option<()> {
        (self.next()? == expected).then_some(())
    }

    /// Consumes `text` if it comes next, and returns whether it did. The constant length keeps the
    /// comparison from becoming a call of `memcmp`.
    #[inline]
    fn eat<const N: usize>(&mut self, text: &[u8; N]) -> bool {
        let is_here = self.bytes.get(self.at..).and_then(<[u8]>::first_chunk) == Some(text);
        self.at += if is_here { text.len() } else { 0 };
        is_here
    }

    #[inline]
    fn eight(&self) -> Option<[u8; 8]> {
        self.bytes.get(self.at..)?.first_chunk().copied()
    }

    /// A string that has no escapes or control characters. The quotes are removed.
    #[inline]
    fn string(&mut self) -> Option<&'a [u8]> {
        self.take(b'"')?;
        let start = self.at;
        while let Some(eight) = self.eight() {
            let ends = ends_of_plain(u64::from_le_bytes(eight));
            if ends != 0 {
                self.at += ends.trailing_zeros() as usize / 8;
                break;
            }
            self.at += 8;
        }
        loop {
            match *self.bytes.get(self.at)? {
                b'"' => break,
                b'\\' | 0..0x20 => return None,
                _ => self.at += 1,
            }
        }
        self.at += 1;
        Some(&self.bytes[start..self.at - 1])
    }

    /// A name: a string, or the digits of a number.
    #[inline]
    fn word(&mut self) -> Option<&'a [u8]> {
        self.skip_space();
        let start = self.at;
        if self.bytes.get(start) == Some(&b'"') {
            return self.string();
        }
        self.number()?;
        Some(&self.bytes[start..self.at])
    }

    /// A whole number without sign, fraction or exponent.
    #[inline]
    fn number(&mut self) -> Option<u64> {
        self.skip_space();
        let start = self.at;
        let mut number = 0u64;
        while let Some(eight) = self.eight().and_then(eight_digits) {
            number = number.wrapping_mul(100_000_000).wrapping_add(eight);
            self.at += 8;
        }
        while let Some(digit @ b'0'..=b'9') = self.bytes.get(self.at) {
            // 19 digits cannot overflow. Longer numbers are left to the full parser.
            number = number.wrapping_mul(10).wrapping_add(u64::from(digit - b'0'));
            self.at += 1;
        }
        let digits = self.at - start;
        let leading_zero = digits > 1 && self.bytes[start] == b'0';
        let goes_on = matches!(self.bytes.get(self.at), Some(b'.' | b'e' | b'E'));
        (digits > 0 && digits <= 19 && !leading_zero && !goes_on).then_some(number)
    }

    /// The members of a list whose opening bracket has been consumed.
    #[inline]
    fn members(&mut self, mut member: impl FnMut(&mut Self) -> Option<()>) -> Option<()> {
        if self.eat(b"]") {
            return Some(());
        }
        loop {
            member(self)?;
            match self.next()? {
                b',' => {}
                b']' => return Some(()),
                _ => return None,
            }
        }
    }

    /// The text of a list that starts with a list. Brackets in strings may cut it at the wrong
    /// place, but then [`scan_steps`] refuses it.
    #[inline]
    fn nested_list(&mut self) -> Option<&'a [u8]> {
        self.skip_space();
        let rest = self.bytes.get(self.at..).filter(|rest| rest.starts_with(b"[["))?;
        let mut depth = 0_usize;
        let end = memchr::memchr2_iter(b'[', b']', rest).find(|&at| {
            depth = if rest[at] == b'[' { depth + 1 } else { depth - 1 };
            depth == 0
        })?;
        self.at += end + 1;
        Some(&rest[..=end])
    }

    /// A scalar, or a list of two.
    #[inline]
    fn value(&mut self) -> Option<(Scalar<'a>, Option<Scalar<'a>>)> {
        self.skip_space();
        if !self.eat(b"[") {
            return Some((self.scalar()?, None));
        }
        let first = self.scalar()?;
        self.take(b',')?;
        let second = self.scalar()?;
        self.take(b']')?;
        Some((first, Some(second)))
    }

    #[inline]
    fn scalar(&mut self) -> Option<Scalar<'a>> {
        self.skip_space();
        let start = self.at;
        match self.bytes.get(start)? {
            b'"' => self.string().map(|_| Scalar::Text(&self.bytes[start..self.at])),
            b'0'..=b'9' => self.number().map(Scalar::Number),
            b'-' if matches!(self.bytes.get(start + 1)?, b'1'..=b'9') => {
                self.at += 1;
                i64::try_from(self.number()?).ok()?;
                Some(Scalar::Text(&self.bytes[start..self.at]))
            }
            _ => self.eat(b"null").then_some(Scalar::Null),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scanned(line: &[u8]) -> Option<Fields<'_>> {
        let mut fields = Fields::default();
        scan(line, &mut fields).map(|()| fields)
    }

    #[test]
    fn takes_the_usual_line_apart() {
        let line = br#"{"process":3,"type":"fail","f":"cas","key":"k7","value":[41, null],"time_ns":1203,"saw":{"is":9},"node":"n2","term":8,"command":[5,6]}"#;
        let fields = scanned(line).unwrap();
        assert_eq!(fields.process, Some(3));
        assert_eq!(fields.kind, b"fail");
        assert_eq!(fields.function, b"cas");
        assert_eq!(fields.key, Some(&b"k7"[..]));
        assert_eq!(fields.value, Some((Scalar::Number(41), Some(Scalar::Null))));
        assert_eq!(fields.time_ns, Some(1203));
        assert!(fields.error.is_empty());
        assert_eq!(fields.saw, Some(Scalar::Number(9)));
        assert_eq!(fields.node, Some(&b"n2"[..]));
        assert_eq!(fields.term, Some(8));
        assert_eq!(fields.command, Some((5, 6)));
    }

    #[test]
    fn gives_up_on_unusual_lines() {
        for line in [
            &b""[..],
            b"{}",
            b"{",
            br#"{"process":-1}"#,
            br#"{"process":1.5}"#,
            br#"{"process":01}"#,
            br#"{"process":99999999999999999999}"#,
            br#"{"process":"nemesis"}"#,
            br#"{"key":"a\"b"}"#,
            br#"{"value":{"a":1}}"#,
            br#"{"value":[[1]}"#,
            br#"{"value":[]}"#,
            br#"{"process":1} x"#,
            br#"{"process":1,}"#,
            br#"{"unknown":1}"#,
            br#"{"type":"ok","type":"fail"}"#,
            br#"{"value":1,"value":[[2]]}"#,
            br#"{"time":1,"time_ns":2}"#,
        ] {
            assert!(scanned(line).is_none(), "{}", String::from_utf8_lossy(line));
        }
    }

    #[test]
    fn any_byte_at_any_offset_of_a_string_is_seen() {
        for length in [0, 1, 7, 8, 9, 15, 16, 20] {
            for offset in 0..length {
                for byte in 0..=255u8 {
                    let mut text = vec![b'a'; length];
                    text[offset] = byte;
                    let line = [&b"\""[..], &text, b"\"tail of the line"].concat();
                    let read = Cursor { bytes: &line, at: 0 }.string();
                    let wanted = match byte {
                        b'"' => Some(&text[..offset]),
                        b'\\' | 0..0x20 => None,
                        _ => Some(&text[..]),
                    };
                    assert_eq!(read, wanted, "{byte} at {offset} of {length}");
                }
            }
        }
    }

    #[test]
    fn numbers_are_those_of_the_standard_library() {
        let digits = "9182736450918273645";
        for length in 1..=digits.len() {
            for end in ["", ",", " "] {
                let line = format!("{}{end}", &digits[..length]);
                let mut cursor = Cursor { bytes: line.as_bytes(), at: 0 };
                assert_eq!(cursor.number(), digits[..length].parse().ok());
                assert_eq!(cursor.at, length);
            }
        }
        for offset in 0..8 {
            for byte in 0..=255u8 {
                let mut text = *b"12345678";
                text[offset] = byte;
                let wanted = std::str::from_utf8(&text).ok().and_then(|text| text.parse().ok());
                let wanted = wanted.filter(|_| byte.is_ascii_digit());
                assert_eq!(eight_digits(text), wanted, "{byte} at {offset}");
            }
        }
    }
}
