//! Reads times: integers, decimal numbers and RFC 3339 text.
//!
//! Floating point is not used. It would round close times to the same value, which makes
//! consecutive operations concurrent and can hide a violation.

/// Nanoseconds, and the next [`FINE_DIGITS`] decimal digits.
pub(super) type Time = (u64, u64);

const FINE_DIGITS: i32 = 19;

/// Recorders write the largest int64 for an operation that never returned.
pub(super) const NEVER: Time = (i64::MAX as u64, 0);

/// The form of a file's times.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Clock {
    /// The unit of a number is 10 to this power, in nanoseconds.
    exponent: i32,
    has_dates: bool,
}

impl Clock {
    /// Infers the unit from a field's normalized name and one of its values. The unit affects only
    /// the durations that are shown.
    pub(super) fn new(name: &str, example: &str, has_fractions: bool) -> Clock {
        let units = [("ns", 0), ("nanos", 0), ("us", 3), ("micros", 3), ("ms", 6), ("millis", 6)];
        let named = units.iter().find(|it| name.ends_with(it.0)).map(|it| it.1);
        let mut exponent = named.unwrap_or(if has_fractions { 9 } else { 0 });
        while exponent > 0 && decimal(example, exponent) == Some(NEVER) {
            exponent -= 3;
        }
        Clock { exponent, has_dates: date(example).is_some() }
    }

    /// A time that is too large becomes [`NEVER`].
    #[inline]
    pub(super) fn read(self, text: &str) -> Option<Time> {
        if self.has_dates {
            return date(text);
        }
        match text.parse::<u64>() {
            Ok(whole) => {
                Some((whole.saturating_mul(10_u64.pow(self.exponent as u32)).min(NEVER.0), 0))
            }
            Err(_) => decimal(text, self.exponent),
        }
    }
}

pub(super) fn is_time(text: &str) -> bool {
    text == "-1" || date(text).or_else(|| decimal(text, 9)).is_some()
}

/// A non-negative decimal number, times 10 to the power of `exponent`.
fn decimal(text: &str, exponent: i32) -> Option<Time> {
    let (mut digits, mut shift, mut is_fraction) = (None, exponent, false);
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            b'0'..=b'9' => {
                digits = Some(
                    digits.unwrap_or(0_u128).checked_mul(10)?.checked_add((byte - b'0').into())?,
                );
                shift -= i32::from(is_fraction);
            }
            b'.' if !is_fraction => is_fraction = true,
            b'e' | b'E' => {
                shift += i32::from(text[at + 1..].parse::<i16>().ok()?);
                break;
            }
            _ => return None,
        }
    }
    let (digits, power) = (digits?, 10_u128.saturating_pow(shift.unsigned_abs()));
    let (whole, fine) = match shift {
        0.. => (digits.saturating_mul(power), 0),
        _ => (digits / power, digits % power * 10_u128.pow((FINE_DIGITS + shift).try_into().ok()?)),
    };
    Some(u64::try_from(whole).map_or(NEVER, |whole| (whole, fine as u64).min(NEVER)))
}

/// A time such as `2026-01-02T03:04:05.678+01:00`. Without an offset, it is in UTC.
fn date(text: &str) -> Option<Time> {
    let [_, _, _, _, b'-', _, _, b'-', _, _, b'T' | b't' | b' ', _, _, b':', _, _, b':', ..] =
        text.as_bytes()
    else {
        return None;
    };
    let number = |text: &str, max| text.parse::<u16>().ok().filter(|it| *it <= max).map(i64::from);
    let two = |at: usize, max| number(text.get(at..at + 2)?, max);
    let (year, month, day) = (number(&text[..4], 9999)?, two(5, 12)?, two(8, 31)?);
    let end = 17 + text[17..].bytes().take_while(|it| it.is_ascii_digit() || *it == b'.').count();
    let offset = match text.as_bytes()[end..] {
        [] | [b'Z' | b'z'] => 0,
        [sign @ (b'+' | b'-'), _, _, b':', _, _] | [sign @ (b'+' | b'-'), _, _, _, _] => {
            (two(end + 1, 23)? * 60 + two(text.len() - 2, 59)?) * if sign == b'-' { -1 } else { 1 }
        }
        _ => return None,
    };
    // This is Go's zero time.
    if text.starts_with("0001-01-01T00:00:00Z") {
        return Some(NEVER);
    }
    // Years are counted from March, so that a leap day is the last day of its year.
    let (year, month) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    let days = 365 * year + year / 4 - year / 100 + year / 400 + (153 * month + 2) / 5 + day;
    const EPOCH_DAYS: i64 = 719_469;
    let minutes = ((days - EPOCH_DAYS) * 24 + two(11, 23)?) * 60 + two(14, 59)? - offset;
    let (nanoseconds, fine) = decimal(&text[17..end], 9).filter(|it| it.0 < 61_000_000_000)?;
    let start = u64::try_from(minutes).ok()?.saturating_mul(60_000_000_000);
    Some((start.saturating_add(nanoseconds), fine).min(NEVER))
}
