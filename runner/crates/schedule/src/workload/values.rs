//! Long values that stand for a number, so that a history stays small however much the clients write.
//!
//! A long value is `xNUMBERxLENGTHx` and a filler that follows from the number. It is recorded as that number
//! only if every byte is right. Otherwise it is recorded as text that no client has written. It begins with a letter,
//! because a value that was cut after its number would otherwise look like an intact one.

use bytes::Bytes;
use serde_json::Value;

use crate::rng::SeededRng;

/// A longer text is abbreviated in the history.
const TEXT_MAX: usize = 1_024;
/// The filler repeats after this many bytes. It is a prime, so that a misplaced page or chunk still shows.
const PERIOD: usize = 4_099;

/// A value of `length` bytes, or of a few more if that is too short for the number. It needs no escaping.
pub fn padded(number: u64, length: usize) -> Bytes {
    let mut rng = SeededRng::new(number, 0);
    let filler: Vec<u8> = (0..length.min(PERIOD)).map(|_| b'a' + rng.below(26) as u8).collect();
    let mut value = format!("x{number}x{length}x").into_bytes();
    while value.len() < length {
        value.extend_from_slice(&filler[..filler.len().min(length - value.len())]);
    }
    value.into()
}

/// The kinds of characters that servers tend to split or escape wrongly, each with a sample. A server may accept only some.
pub const SPECIALS: [(&str, &str); 4] = [
    ("spaces", "a b  c"),
    ("separators", "a,b;c:d=e|f&g%h"),
    (QUOTES, "a\"b'c\\d"),
    (NON_ASCII, "aé€😀b"),
];
pub const QUOTES: &str = "quotes";
pub const NON_ASCII: &str = "non-ASCII text";

/// A short value with one kind of [`SPECIALS`].
pub fn special(number: u64, kind: usize) -> Bytes {
    format!("y{number}y{}", SPECIALS[kind].1).into()
}

fn special_number(stored: &[u8]) -> Option<u64> {
    let number =
        str::from_utf8(stored.strip_prefix(b"y")?).ok()?.split_once('y')?.0.parse().ok()?;
    (0..SPECIALS.len()).any(|kind| special(number, kind) == stored).then_some(number)
}

/// The form in the history of a value that is not a plain number.
pub fn to_history(stored: &[u8]) -> Value {
    let mut fields = stored
        .split(|byte| *byte == b'x')
        .skip(1)
        .map(|it| str::from_utf8(it).ok()?.parse::<u64>().ok());
    match fields.next().flatten().zip(fields.next().flatten()) {
        Some((number, length))
            if length <= stored.len() as u64 && padded(number, length as usize) == stored =>
        {
            number.into()
        }
        _ if let Some(number) = special_number(stored) => number.into(),
        _ if stored.len() <= TEXT_MAX => String::from_utf8_lossy(stored).into(),
        _ => format!(
            "{}… ({} bytes, CRC {:08x})",
            String::from_utf8_lossy(&stored[..24]),
            stored.len(),
            crc32fast::hash(stored)
        )
        .into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::catalogue::number;

    #[test]
    fn any_changed_or_missing_byte_makes_another_value() {
        let is_text = |stored: &[u8]| number(Some(&Bytes::copy_from_slice(stored))).is_string();
        let specials = (0..SPECIALS.len()).map(|kind| special(1234, kind));
        for value in specials.chain([1, 8, 9, 100, 1_500].map(|length| padded(1234, length))) {
            assert_eq!(to_history(&value), 1234);
            for at in 0..value.len() {
                let mut changed = value.to_vec();
                changed[at] ^= 0x40;
                assert!(is_text(&changed) && is_text(&value[..at]), "{value:?}, {at}");
            }
        }
    }

    #[test]
    fn swapped_pages_of_a_large_value_give_a_short_text() {
        let mut value = padded(7, 1 << 20).to_vec();
        value[4_096..3 * 4_096].rotate_left(4_096);
        assert!(to_history(&value).as_str().unwrap().len() < 100);
    }
}
