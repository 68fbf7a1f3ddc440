//! The mapping from a recorder's fields and words to ours, and its text form.

use std::fmt;
use std::str::FromStr;

use crate::history::Function;

/// What a field of a record says.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    Records,
    Event,
    Id,
    Client,
    Call,
    Return,
    Op,
    Key,
    Value,
    Expected,
    New,
    Version,
    Output,
    Result,
    ResultVersion,
    Found,
    Absent,
    Swapped,
    Mismatch,
    Current,
    Previous,
    Existed,
    Ok,
    Unknown,
    Outcome,
    Error,
    Ignore,
}

/// A set of roles, with one bit for each.
pub(super) type Roles = u32;

impl Role {
    pub(super) const ALL: [(Role, &'static str); 27] = [
        (Role::Records, "records"),
        (Role::Event, "event"),
        (Role::Id, "id"),
        (Role::Client, "client"),
        (Role::Call, "call"),
        (Role::Return, "return"),
        (Role::Op, "op"),
        (Role::Key, "key"),
        (Role::Value, "value"),
        (Role::Expected, "expected"),
        (Role::New, "new"),
        (Role::Version, "version"),
        (Role::Output, "output"),
        (Role::Result, "result"),
        (Role::ResultVersion, "result-version"),
        (Role::Found, "found"),
        (Role::Absent, "absent"),
        (Role::Swapped, "swapped"),
        (Role::Mismatch, "mismatch"),
        (Role::Current, "current"),
        (Role::Previous, "previous"),
        (Role::Existed, "existed"),
        (Role::Ok, "ok"),
        (Role::Unknown, "unknown"),
        (Role::Outcome, "outcome"),
        (Role::Error, "error"),
        (Role::Ignore, "ignore"),
    ];

    /// The roles that a return event supplies: `Return`, and `Output` to `Error`.
    pub(super) const OF_RETURN: Roles =
        Role::Return.bit() | (Role::Ignore.bit() - Role::Output.bit());

    pub(super) const fn bit(self) -> Roles {
        1 << self as u32
    }

    /// One mapping must fit all runs of a test, also one without an error or a cas.
    pub(super) fn may_be_missing(self) -> bool {
        matches!(self, Role::Expected | Role::New)
            || self >= Role::Found && !matches!(self, Role::Ok | Role::Outcome)
    }

    pub(super) fn name(self) -> &'static str {
        Role::ALL[self as usize].1
    }

    /// What the words in such a field can mean.
    pub(super) fn meanings(self) -> Vec<&'static str> {
        match self {
            Role::Event => vec!["call", "return", SKIP],
            Role::Op => Function::WORDS.iter().map(|it| it.1[0]).chain([SKIP]).collect(),
            Role::Outcome => vec!["ok", "fail", "refused", "unknown", "absent", "mismatch"],
            _ => Vec::new(),
        }
    }
}

/// The meaning of a word whose records are not operations.
pub(super) const SKIP: &str = "skip";

/// The placeholder in a suggestion if the file gives no hint. It is not accepted as input.
pub(super) const PLACEHOLDER: &str = "?";

/// Says which fields of a JSON history have which role, such as `call=t0,op=cmd.kind,op.1=write`.
/// What it leaves out is inferred from the file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mapping {
    /// An empty path means that no field has the role.
    pub(super) fields: Vec<(Role, String)>,
    /// The recorder's words, each with its meaning.
    pub(super) words: Vec<(Role, String, String)>,
}

/// Why a text is not a [`Mapping`].
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MappingError {
    /// An entry has the wrong form.
    #[error(
        "`{0}` is not of the form ROLE=FIELD, op.WORD=MEANING, outcome.WORD=MEANING or event.WORD=MEANING"
    )]
    Entry(String),
    /// There is no such role.
    #[error("unknown role `{0}`; expected one of {roles}", roles = Role::ALL.map(|it| it.1).join(", "))]
    Role(String),
    /// An entry, and what its right side must be.
    #[error("in `{0}`, the part after = must be {1}")]
    Meaning(String, String),
    /// A word has two meanings.
    #[error("`{0}` is given twice")]
    Repeated(String),
}

/// The form in which names and words are compared, so that `ClientID` equals `client_id`.
pub(super) fn normalized(name: &str) -> String {
    // A leading minus is the sign of a code.
    let is_kept = |&(at, it): &(usize, char)| !"_-,= ".contains(it) || (at, it) == (0, '-');
    name.char_indices().filter(is_kept).flat_map(|it| it.1.to_lowercase()).collect()
}

impl Mapping {
    pub(super) fn paths(&self, role: Role) -> impl Iterator<Item = &str> {
        self.fields.iter().filter(move |it| it.0 == role).map(|it| &*it.1)
    }

    pub(super) fn has(&self, role: Role) -> bool {
        self.paths(role).next().is_some()
    }

    pub(super) fn meaning(&self, role: Role, word: &str) -> Option<&str> {
        let word = normalized(word);
        self.words.iter().find(|it| it.0 == role && normalized(&it.1) == word).map(|it| &*it.2)
    }
}

impl FromStr for Mapping {
    type Err = MappingError;

    fn from_str(text: &str) -> Result<Mapping, MappingError> {
        let mut mapping = Mapping::default();
        for entry in text.split([',', '\n']).map(str::trim).filter(|it| !it.is_empty()) {
            let malformed = || MappingError::Entry(entry.to_owned());
            let must_be = |what| Err(MappingError::Meaning(entry.to_owned(), what));
            let sides = entry.split_once('=').filter(|it| !it.1.contains('='));
            let (left, right) = sides.map(|it| (it.0.trim(), it.1.trim())).ok_or_else(malformed)?;
            let (name, word) = left.split_once('.').map_or((left, None), |it| (it.0, Some(it.1)));
            let role = Role::ALL.iter().find(|it| it.1 == name);
            let role = role.ok_or_else(|| MappingError::Role(name.to_owned()))?.0;
            let meanings = role.meanings();
            let is_operation = role == Role::Op && Function::from_name(right.as_bytes()).is_some();
            match word {
                None if right == PLACEHOLDER => return must_be("the name of a field".to_owned()),
                None => mapping.fields.push((role, right.to_owned())),
                Some(_) if meanings.is_empty() => return Err(malformed()),
                Some(_) if !is_operation && !meanings.contains(&right) => {
                    return must_be(format!("one of {}", meanings.join(", ")));
                }
                Some(word) if mapping.meaning(role, word).is_some() => {
                    return Err(MappingError::Repeated(left.to_owned()));
                }
                Some(word) => mapping.words.push((role, word.to_owned(), right.to_owned())),
            }
        }
        Ok(mapping)
    }
}

impl fmt::Display for Mapping {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Comparisons ignore these characters, so no escapes are needed.
        let plain = |text: &str| text.replace([',', '=', ' '], "_");
        let mut entries = Vec::new();
        for (role, name) in Role::ALL {
            entries.extend(self.paths(role).map(|path| format!("{name}={}", plain(path))));
            let words = self.words.iter().filter(|it| it.0 == role);
            entries.extend(words.map(|it| format!("{name}.{}={}", plain(&it.1), it.2)));
        }
        f.write_str(&entries.join(","))
    }
}
