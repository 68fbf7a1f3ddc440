//! Drafts the `[[errors]]` rules, which say what kind of failure a response reports.

use prost_reflect::EnumValueDescriptor;

use whitewater_history::internal::SharedSort;

use super::fields::Field;
use super::words::{Names, has, is_one_of, stem};

const NOT_LEADER: Names = "notleader nottheleader wrongleader noleader redirect redirected";
/// These two must be the whole name. `SHARD_NOT_FOUND` and `TERM_MISMATCH` say nothing about the key.
const ABSENT: Names = "notfound keynotfound nokey nosuchkey notexist notexists keynotexist keynotexists \
                       keydoesnotexist missing keymissing absent";
const MISMATCH: Names = "mismatch version versionmismatch wrongversion versionconflict valuemismatch casmismatch \
                         casfailed casconflict comparefailed conditionfailed";
const FAILURE: Names = "err error errors exception fail failed failure timeout timedout not wrong invalid rejected \
                        refused aborted retry busy unavailable conflict locked";

/// The same meanings in the text of an error. Each pattern matches from the start of the text.
const NOT_LEADER_TEXT: &str = r#"[^"]*(not.?(the.|a.)?|wrong.?)leader"#;
const ABSENT_TEXT: &str = r#"(err.?)?(no.?(such.?)?key|not.?found|key[^:,]*not.?(found|exist))"#;
const MISMATCH_TEXT: &str = "(err.?version|(version|value|cas).?(mismatch|conflict))";

/// The first matching rule applies, so rules are written in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Meaning {
    NotLeader,
    Absent,
    Mismatch,
    Unknown,
    /// The response only names the leader, which is the weakest sign that the node did nothing.
    Hint,
}

impl Meaning {
    /// For the name of a flag, or the stem of an enum value together with its whole name.
    fn from_name(stem: &str, name: &str) -> Option<Self> {
        let all = [
            (has(name, NOT_LEADER), Self::NotLeader),
            (is_one_of(stem, ABSENT), Self::Absent),
            (is_one_of(stem, MISMATCH), Self::Mismatch),
            (has(name, FAILURE), Self::Unknown),
        ];
        all.into_iter().find(|it| it.0).map(|it| it.1)
    }

    /// What it means if this field is set.
    pub(super) fn from_field(field: &Field) -> Option<Self> {
        // Unlike `ERR_VERSION`, a field with that name is no error.
        Self::from_name(field.name(), field.name()).filter(|_| !is_one_of(field.name(), "version"))
    }

    pub(super) fn from_value(value: &EnumValueDescriptor) -> Option<Self> {
        Self::from_name(&stem(value), value.name())
    }
}

#[derive(Clone)]
pub(super) struct ErrorRule {
    pub(super) meaning: Meaning,
    /// Lines of TOML.
    condition: String,
    /// The pointer to the leader's address.
    pub(super) leader: Option<String>,
}

impl ErrorRule {
    pub(super) fn new(meaning: Meaning, field: &Field, test: &str) -> Self {
        Self { meaning, condition: format!("path = {}\n{test}", field.pointer()), leader: None }
    }

    pub(super) fn from_value(meaning: Meaning, field: &Field, value: &EnumValueDescriptor) -> Self {
        let is_default = field.own.default_value().as_enum_number() == Some(value.number());
        let test = match is_default && field.own.supports_presence() && !field.is_nullable() {
            // In proto2, `equals` would also match if the field is not set.
            true => {
                format!("present = true\nbody = '\"{}\":\"{}\"'", field.own.name(), value.name())
            }
            false => format!("equals = \"{}\"", value.name()),
        };
        Self::new(meaning, field, &test)
    }

    /// Matches the usual wordings in a field, or else in the message of a failed call.
    pub(super) fn from_wording(meaning: Meaning, field: Option<&Field>) -> Self {
        let (pattern, statuses) = match meaning {
            Meaning::Absent => (ABSENT_TEXT, r#""NOT_FOUND""#),
            Meaning::Mismatch => (MISMATCH_TEXT, r#""FAILED_PRECONDITION", "ABORTED""#),
            _ => (NOT_LEADER_TEXT, r#""FAILED_PRECONDITION", "UNAVAILABLE", "INTERNAL""#),
        };
        let condition = match field {
            Some(field) => format!("body = '(?i)\"{}\":\"{pattern}'", field.own.name()),
            // A handler that returns a plain error gives UNKNOWN.
            None => format!("status = [{statuses}, \"UNKNOWN\"]\nbody = '(?i)^{pattern}'"),
        };
        Self { meaning, condition, leader: None }
    }

    /// Whether it matches a message from a follower. A failed call has no message that could name the leader.
    pub(super) fn is_redirect(&self) -> bool {
        matches!(self.meaning, Meaning::NotLeader | Meaning::Hint)
            && !self.condition.starts_with("status")
    }

    fn to_toml(&self) -> String {
        let (guess, means) = match self.meaning {
            // A deposed leader often gives the same response for a write that is already in its log.
            Meaning::NotLeader | Meaning::Hint => (
                "the node is not the leader. If such a write never takes effect, remove `assumed`",
                "\"not-leader\"\nassumed = true",
            ),
            Meaning::Absent => ("the key does not exist", "\"absent\""),
            Meaning::Mismatch => ("the comparison failed, and nothing was written", "\"mismatch\""),
            Meaning::Unknown => ("the request failed, but may still take effect", "\"unknown\""),
        };
        let leader = String::from_iter(self.leader.iter().map(|it| format!("leader = {it}\n")));
        format!(
            "\n# GUESS: this means that {guess}.\n[[errors]]\n{}\n{leader}means = {means}\n",
            self.condition
        )
    }
}

pub(super) fn to_toml(mut rules: Vec<ErrorRule>) -> String {
    // Of two rules with the same condition, the one that names the leader is kept.
    rules.order_by_key(|it| (it.meaning, it.condition.clone(), it.leader.is_none()));
    rules.dedup_by(|a, b| a.condition == b.condition);
    rules.iter().map(ErrorRule::to_toml).collect()
}
