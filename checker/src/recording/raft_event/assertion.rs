//! An assertion inside the server, in the form that the Antithesis SDKs write.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::secrets;

/// Longer texts are cut, so that a server cannot fill the run folder or a report.
const TEXT_CHARS_MAX: usize = 500;

/// What an assertion demands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum AssertionKind {
    /// The condition always holds, and it is evaluated at least once.
    Always,
    /// The condition holds whenever it is evaluated.
    AlwaysOrUnreachable,
    /// The condition holds at least once.
    Sometimes,
    /// The code is reached at least once.
    Reachable,
    /// The code is never reached.
    Unreachable,
}

/// The declaration or one evaluation of an assertion.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Assertion {
    /// What the assertion demands.
    pub kind: AssertionKind,
    /// The message, which also identifies the assertion.
    pub message: String,
    /// The place in the server's source, such as `src/log.rs:41`.
    pub location: String,
    /// The value of the condition. `None` if the assertion is only being declared.
    pub condition: Option<bool>,
    /// The details of a failure, as JSON.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub details: String,
}

/// A line of an SDK's output. Other keys hold versions, lifecycle events and guidance.
#[derive(Deserialize)]
pub(super) struct SdkLine {
    antithesis_assert: Option<SdkAssertion>,
}

#[derive(Deserialize)]
struct SdkAssertion {
    assert_type: SdkType,
    hit: bool,
    must_hit: bool,
    condition: bool,
    message: String,
    #[serde(default)]
    location: Value,
    #[serde(default)]
    details: Value,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum SdkType {
    Always,
    Sometimes,
    Reachability,
}

impl SdkLine {
    pub(super) fn into_assertion(self) -> Option<Assertion> {
        let sdk = self.antithesis_assert?;
        let kind = match (sdk.assert_type, sdk.must_hit) {
            (SdkType::Always, true) => AssertionKind::Always,
            (SdkType::Always, false) => AssertionKind::AlwaysOrUnreachable,
            (SdkType::Sometimes, _) => AssertionKind::Sometimes,
            (SdkType::Reachability, true) => AssertionKind::Reachable,
            (SdkType::Reachability, false) => AssertionKind::Unreachable,
        };
        let file = sdk.location["file"].as_str().unwrap_or("an unknown file");
        let location = match sdk.location["begin_line"].as_u64() {
            Some(line) => format!("{}:{line}", shortened(file)),
            None => shortened(file),
        };
        let (message, condition) = (shortened(&sdk.message), sdk.hit.then_some(sdk.condition));
        let mut assertion =
            Assertion { kind, message, location, condition, details: String::new() };
        if assertion.is_violated() && !sdk.details.is_null() {
            assertion.details = shortened(&sdk.details.to_string());
        }
        Some(assertion)
    }
}

impl Assertion {
    /// Whether this evaluation proves a bug.
    pub fn is_violated(&self) -> bool {
        match self.kind {
            AssertionKind::Always | AssertionKind::AlwaysOrUnreachable => {
                self.condition == Some(false)
            }
            AssertionKind::Unreachable => self.condition.is_some(),
            AssertionKind::Sometimes | AssertionKind::Reachable => false,
        }
    }
}

/// Redacts a server's text, cuts it to a bounded length, and replaces its control characters.
pub(super) fn shortened(text: &str) -> String {
    secrets::head(text, TEXT_CHARS_MAX).replace(char::is_control, " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_assertion_is_redacted_before_it_is_cut_or_cleaned() {
        let (value, labels) = ("ZZZZ\tZZZZ", Default::default());
        secrets::register([secrets::Secret {
            placeholder: "{X}".into(),
            value: value.into(),
            labels,
        }]);
        let line = serde_json::json!({"antithesis_assert": {
            "assert_type": "always", "hit": true, "must_hit": true, "condition": false,
            "message": "x".repeat(TEXT_CHARS_MAX - 3) + value, "location": {"file": value},
        }});
        let assertion = SdkLine::deserialize(line).unwrap().into_assertion().unwrap();
        assert!(
            assertion.message.ends_with("x{X}") && assertion.location == "{X}",
            "{assertion:?}"
        );
    }
}
