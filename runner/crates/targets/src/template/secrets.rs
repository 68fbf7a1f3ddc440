//! Registers the value of a placeholder as a secret, in every form in which a template can send it.

use std::collections::BTreeSet;
use std::sync::{LazyLock, Mutex, PoisonError};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use regex::Regex;
use whitewater_checker::internal::secrets::{Secret, register};

/// Each placeholder's name with a text that precedes it, in all target files of this process.
static LABELS: Mutex<BTreeSet<(String, String)>> = Mutex::new(BTreeSet::new());

/// Notes the word before each placeholder of a target file, such as `token=`. A short value is recognized by it.
pub(crate) fn note_labels(file: &str) {
    static LABELLED: LazyLock<Regex> = LazyLock::new(|| {
        let pattern = r#"([A-Za-z][A-Za-z0-9_-]*[ =:/,"']*)\{((?:env|setup)\.[A-Za-z0-9_]+)"#;
        Regex::new(pattern).expect("the pattern is valid")
    });
    if !file.contains("{env.") && !file.contains("{setup.") {
        return;
    }
    let mut labels = LABELS.lock().unwrap_or_else(PoisonError::into_inner);
    for (_, [label, name]) in LABELLED.captures_iter(file).map(|it| it.extract()) {
        // Messages show `get = "/…"` as `GET /…`, and join the arguments of a command with spaces.
        let unquoted = label.replace(['"', '\''], "");
        let shown = match unquoted.replace(' ', "").strip_suffix("=/") {
            Some(method) => format!("{} /", method.to_uppercase()),
            None => unquoted.replace(", ", " ").replace(',', " "),
        };
        labels.extend([label.to_owned(), shown].map(|label| (name.to_owned(), label)));
    }
}

/// Hides the value of the placeholder `name`, such as `env.TOKEN`.
pub(crate) fn hide(name: &str, value: &str) {
    let labels = LABELS.lock().unwrap_or_else(PoisonError::into_inner);
    let labels: BTreeSet<String> =
        labels.iter().filter(|it| it.0 == name).map(|it| it.1.clone()).collect();
    register(spellings(value).into_iter().map(|value| Secret {
        placeholder: format!("{{{name}}}"),
        value,
        labels: labels.clone(),
    }));
}

/// The value in each encoding that we apply to requests and responses. Those are data and cannot be redacted first, but
/// a message may quote them. [`Secret`] itself recognizes URL and backslash escapes.
fn spellings(value: &str) -> BTreeSet<String> {
    let json = serde_json::Value::from(value).to_string();
    let mut all = BTreeSet::new();
    for text in [value, &json[1..json.len() - 1]] {
        all.extend([text.to_owned(), STANDARD.encode(text)]);
        all.extend((0..3).filter_map(|offset| within_base64(text, offset)));
    }
    // In a JSON pointer.
    all.insert(value.replace('~', "~0").replace('/', "~1"));
    // In a binary field of a gRPC response. A short value could be part of any hash.
    if value.len() >= 8 {
        all.insert(value.bytes().map(|byte| format!("{byte:02x}")).collect());
    }
    // Logs are quoted line by line.
    all.extend(value.lines().map(|line| line.trim().to_owned()));
    all
}

/// The characters that depend only on `value`, in the Base64 of a text that has it at `offset`. An example is the
/// `user:password` of HTTP Basic authentication. `None` if they are so few that they can occur by chance.
fn within_base64(value: &str, offset: usize) -> Option<String> {
    let encoded = STANDARD.encode(" ".repeat(offset) + value);
    let own = (8 * offset).div_ceil(6)..8 * (offset + value.len()) / 6;
    (own.len() >= 10).then(|| encoded[own].to_owned())
}

#[cfg(test)]
mod tests {
    use whitewater_checker::internal::secrets::redact;

    use super::*;

    #[test]
    fn a_value_is_hidden_in_every_encoding() {
        hide("env.LONG", "open \"sesame\"");
        let text = r#"open%20%22sesame%22 b3BlbiAic2VzYW1lIg== open \"sesame\""#;
        assert_eq!(redact(text), "{env.LONG} {env.LONG} {env.LONG}");
        hide("env.PATH", "a/b~\"cdefgh");
        let filtered = STANDARD.encode(r#""a/b~\"cdefgh""#);
        let text = format!("/a~1b~0\"cdefgh ff612f627e22636465666768 {filtered}");
        assert_eq!(redact(&text), "/{env.PATH} ff{env.PATH} Im{env.PATH}CI=");
    }

    #[test]
    fn a_short_value_is_hidden_after_its_label() {
        note_labels(r#"get = "/{env.PIN}/x?t={env.PIN}", run = ["ctl", "--pin", "{env.PIN}"]"#);
        hide("env.PIN", "q7");
        assert_eq!(redact("GET /q7/q7?t=q7"), "GET /{env.PIN}/q7?t={env.PIN}");
        assert_eq!(redact("ctl --pin q7 q7"), "ctl --pin {env.PIN} q7");
    }

    #[test]
    fn a_password_is_hidden_in_basic_authentication() {
        hide("env.P", "correct-horse");
        let headers =
            ["a", "ab", "abc"].map(|user| STANDARD.encode(format!("{user}:correct-horse")));
        assert_eq!(redact(&headers.join(" ")), "YTp{env.P} YWI6{env.P} YWJjOm{env.P}U=");
    }
}
