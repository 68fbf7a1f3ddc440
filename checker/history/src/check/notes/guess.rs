//! Guesses about a value that clients saw but nobody wrote.

use serde_json::{Value as Json, json};

/// The value that a key appears to have had before the history began.
pub(super) struct Guess {
    pub(super) key: u32,
    pub(super) value: Json,
    /// It was seen before any update began, and no client ever wrote it.
    pub(super) is_certain: bool,
}

/// Whether stores commonly return this value for a missing key or an empty queue.
pub(super) fn is_placeholder(json: &Json) -> bool {
    const WORDS: [&str; 10] =
        ["", "nil", "null", "none", "notfound", "missing", "absent", "empty", "nokey", "errnokey"];
    match json {
        Json::String(text) => {
            let letters: String = text.chars().filter(|it| it.is_alphanumeric()).collect();
            WORDS.contains(&letters.to_lowercase().as_str())
        }
        other => [json!(0), json!(-1), json!(false), json!([]), json!({})].contains(other),
    }
}
