//! Keeps secrets out of everything that a run stores or prints.
//!
//! A target [registers](register) each value that it reads from the environment or captures. The list belongs to the
//! process, like the environment, so that no writer can forget to be given it. Every stream of a run passes through
//! [`redact_json`], and verdicts and reports are computed from those streams.
//!
//! A part of a secret is not recognized. Text from a server or a target file is therefore only cut by [`head`] and
//! [`tail`], which redact it first.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{PoisonError, RwLock, RwLockReadGuard};

use memchr::memmem;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use whitewater_history::internal::SharedSort;

/// A shorter value, such as `1` or `true`, also occurs by chance. It is only recognized after a label.
const UNLABELLED_BYTES_MIN: usize = 8;
/// JSON fields that hold a message even if it is a single word.
const MESSAGE_FIELDS: [&str; 6] = ["error", "last_words", "line", "message", "reason", "text"];
/// JSON fields that hold what clients wrote and read. Changing them could change the verdict.
const DATA_FIELDS: [&str; 3] = ["is", "key", "value"];

static SECRETS: RwLock<BTreeSet<Secret>> = RwLock::new(BTreeSet::new());

/// One spelling of a secret value.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Secret {
    /// What messages show instead, such as `{env.TOKEN}`.
    pub placeholder: String,
    /// The text to hide.
    pub value: String,
    /// The texts that directly precede the placeholder in the target file, such as `token=`.
    pub labels: BTreeSet<String>,
}

impl Secret {
    /// Where the value occurs. Libraries differ in which characters they escape, so each may or may not be.
    fn occurrences<'a>(&'a self, text: &'a [u8]) -> impl Iterator<Item = Range<usize>> {
        let exact = memmem::find_iter(text, &self.value).map(|at| at..at + self.value.len());
        let plain = self.value.bytes().take_while(u8::is_ascii_alphanumeric).count();
        let starts: Vec<usize> = match self.value.as_bytes() {
            all if plain == all.len() => Vec::new(),
            [first, ..] if plain == 0 => memchr::memchr3_iter(*first, b'%', b'\\', text).collect(),
            all => memmem::find_iter(text, &all[..plain]).collect(),
        };
        let next = |at: usize, character| Some(at + spelled_length(character, &text[at..])?);
        let escaped = move |at| Some(at..self.value.chars().try_fold(at, next)?);
        exact.chain(starts.into_iter().filter_map(escaped))
    }

    fn is_meant(&self, text: &[u8], found: &Range<usize>) -> bool {
        let (before, next) = (&text[..found.start], text.get(found.end));
        if self.value.len() < UNLABELLED_BYTES_MIN {
            return self.labels.iter().any(|label| before.ends_with(label.as_bytes()))
                && !next.is_some_and(u8::is_ascii_alphanumeric);
        }
        // A number can be part of a timestamp.
        let is_number = self.value.bytes().all(|it| it.is_ascii_digit());
        !is_number || !before.last().into_iter().chain(next).any(u8::is_ascii_digit)
    }
}

/// The length of `character` at the start of `text`, as itself or escaped for a URL or a quoted string.
fn spelled_length(character: char, text: &[u8]) -> Option<usize> {
    let (mut bytes, mut units) = ([0; 4], [0; 2]);
    let plain = character.encode_utf8(&mut bytes).as_bytes();
    let escaped: String = match text {
        [b'%', ..] => plain.iter().map(|it| format!("%{it:02x}")).collect(),
        [b'\\', b'x', ..] => plain.iter().map(|it| format!("\\x{it:02x}")).collect(),
        [b'\\', b'u', ..] => {
            character.encode_utf16(&mut units).iter().map(|it| format!("\\u{it:04x}")).collect()
        }
        [b'\\', ..] if character.is_ascii_punctuation() => format!("\\{character}"),
        [b'+', ..] if character == ' ' => return Some(1),
        _ => return text.starts_with(plain).then_some(plain.len()),
    };
    match text.get(..escaped.len()) {
        Some(start) if start.eq_ignore_ascii_case(escaped.as_bytes()) => Some(escaped.len()),
        _ => text.starts_with(plain).then_some(plain.len()),
    }
}

/// Hides these values from now on.
pub fn register(secrets: impl IntoIterator<Item = Secret>) {
    let secrets = secrets.into_iter().filter(|it| !it.value.is_empty());
    SECRETS.write().unwrap_or_else(PoisonError::into_inner).extend(secrets);
}

/// The secrets of this process. Nothing can be registered until the guard is dropped.
pub fn registered() -> RwLockReadGuard<'static, BTreeSet<Secret>> {
    SECRETS.read().unwrap_or_else(PoisonError::into_inner)
}

/// The position and the placeholder of each secret in a text, in order. Overlapping ones are merged.
pub fn find(text: &[u8]) -> Vec<(Range<usize>, String)> {
    let mut found = Vec::new();
    // Preparing the search for a long token costs more than searching a short message.
    for secret in registered().iter().filter(|it| it.value.len() <= text.len()) {
        let meant = secret.occurrences(text).filter(|range| secret.is_meant(text, range));
        found.extend(meant.map(|range| (range, secret.placeholder.clone())));
    }
    found.order_by_key(|(range, _)| (range.start, std::cmp::Reverse(range.end)));
    found.dedup_by(|(later, _), (earlier, _)| {
        let overlaps = later.start < earlier.end;
        if overlaps {
            earlier.end = earlier.end.max(later.end);
        }
        overlaps
    });
    found
}

/// Replaces each secret in a message with its placeholder. Call this before changing any of its characters.
pub fn redact(message: &str) -> Cow<'_, str> {
    let mut redacted = Cow::Borrowed(message);
    for (range, placeholder) in find(message.as_bytes()).into_iter().rev() {
        redacted.to_mut().replace_range(range, &placeholder);
    }
    redacted
}

/// Redacts a text, and then keeps its first `chars_max` characters. A cut is marked with `…`.
pub fn head(text: &str, chars_max: usize) -> String {
    let text = redact(text);
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.into_owned(),
    }
}

/// Redacts a text, and then keeps at most its last `bytes_max` bytes. If the caller has only the end of a stream, it
/// must pass much more than that, because its text may begin inside a secret.
pub fn tail(text: &str, bytes_max: usize) -> String {
    let text = redact(text);
    text[text.ceil_char_boundary(text.len().saturating_sub(bytes_max))..].to_owned()
}

/// Redacts the messages in compact JSON. A string with a space counts as a message, so a new field is covered without
/// being listed. Other strings are our own names, such as `follower`, which a variable may happen to equal.
pub(crate) fn redact_json(json: &mut Vec<u8>) {
    if registered().is_empty() {
        return;
    }
    let (mut at, mut field) = (0, String::new());
    while let Some(start) = memchr::memchr(b'"', &json[at..]).map(|offset| at + offset) {
        let mut strings =
            serde_json::Deserializer::from_slice(&json[start..]).into_iter::<String>();
        let Some(Ok(text)) = strings.next() else { return };
        at = start + strings.byte_offset();
        let is_message = MESSAGE_FIELDS.contains(&&*field)
            || text.contains(' ') && !DATA_FIELDS.contains(&&*field);
        if json.get(at) == Some(&b':') {
            field = text;
        } else if is_message && let Cow::Owned(redacted) = redact(&text) {
            let quoted = serde_json::Value::String(redacted).to_string();
            json.splice(start..at, quoted.bytes());
            at = start + quoted.len();
        }
    }
}

/// A copy of a value with its messages redacted.
///
/// # Errors
/// Fails if the value cannot be converted to JSON and back.
pub fn redact_fields<T: Serialize + DeserializeOwned>(value: &T) -> serde_json::Result<T> {
    let mut json = serde_json::to_vec(value)?;
    redact_json(&mut json);
    serde_json::from_slice(&json)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Other tests share the process, so the values must not occur in their messages.
    fn hide(values: &[&str]) {
        register(values.iter().map(|value| Secret {
            placeholder: "{env.X}".into(),
            value: (*value).into(),
            labels: ["pin=".into()].into(),
        }));
    }

    #[test]
    fn a_value_that_can_occur_by_chance_is_only_replaced_where_it_is_meant() {
        hide(&["", "1", "73737373"]);
        assert_eq!(redact("GET /k1/1?pin=1&pin=12"), "GET /k1/1?pin={env.X}&pin=12");
        assert_eq!(redact("73737373 at 9737373730"), "{env.X} at 9737373730");
    }

    #[test]
    fn no_part_of_overlapping_secrets_is_left() {
        hide(&["äbcd-efgh", "efgh-ijkl", "bcd-efgh"]);
        assert_eq!(redact("“äbcd-efgh-ijkl” xefgh-ijkl"), "“{env.X}” x{env.X}");
    }

    #[test]
    fn messages_are_redacted_but_names_and_data_are_not() {
        hide(&["swordfish", "quo\"ted\\one"]);
        let record = |error, note| json!({"error": error, "f": "swordfish", "new": [note], "swordfish": 1, "value": ["a swordfish"]});
        let redacted = redact_fields(&record("swordfish", "a quo\"ted\\one")).unwrap();
        assert_eq!(redacted, record("{env.X}", "a {env.X}"));
    }

    #[test]
    fn any_character_may_be_escaped() {
        hide(&["pé/s w+rd%", "/😀-secret"]);
        for spelling in [
            r"p\u00e9\/s w+rd%",
            "p%C3%A9/s%20w%2Brd%25",
            "p%c3%a9%2fs+w%2brd%25",
            r"p\xc3\xa9/s w+rd%",
            r"\/\ud83d\ude00-secret",
        ] {
            assert_eq!(redact(&format!("a {spelling} z")), "a {env.X} z");
        }
        assert_eq!(redact("p%C3%A8/s w+rd% p%C"), "p%C3%A8/s w+rd% p%C");
    }

    #[test]
    fn no_cut_leaves_a_part_of_a_secret() {
        hide(&["QQQQ-QQQQ-QQQQ"]);
        let text = "äö QQQQ-QQQQ-QQQQ üß";
        for limit in 0..=text.len() {
            let kept = head(text, limit) + &tail(text, limit);
            assert!(!kept.contains('Q'), "{kept}");
        }
        assert_eq!([head(text, 2), head(text, 13), tail(text, 3)], ["äö…", "äö {env.X} üß", "ß"]);
    }
}
