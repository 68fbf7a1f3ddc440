//! Translates the versioned put of MIT's 6.5840 labs into a compare-and-set on a register.
//!
//! A put succeeds only if its version is the key's, and then adds 1. An absent key has version 0. The register holds the
//! value together with its version. A put names only the version that it expects, but a version is created only once, so
//! any record that shows its value completes the pair. If records disagree about that value, no linearization exists,
//! whichever of them is used.

use std::collections::HashMap;

use serde_json::{Value as Json, json};

use super::key_value::{
    TranslateError, VALUE, input_fields, is_empty, take_operation, unused_fields,
};
use super::{Object, Record, Translated};
use crate::event::EventType;

pub(super) const NOTE: &str = "puts have a version, and were read as in MIT's 6.5840 labs: a put succeeds only \
    if its version is the key's, and then adds 1. Each is shown as a cas of the version and the value";

#[derive(Debug, thiserror::Error)]
pub(super) enum VersionError {
    #[error(transparent)]
    Record(#[from] TranslateError),
    #[error("a history with versioned puts can only have get and put, not `{0}`. {ADVICE}")]
    Operation(String),
    #[error("a version must be an integer from 0 to 2^64 - 2, not {0}")]
    Version(Json),
    #[error(
        "this get returns a value, but no get returns a version; record it as `version` in the output. {ADVICE}"
    )]
    NoVersion,
}

const ADVICE: &str = "If the puts are unconditional, remove `version` from their inputs";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Status {
    Ok,
    NoKey,
    WrongVersion,
    /// `ErrMaybe`, any other error, or no response.
    Unknown,
}

/// A put with its arguments, or a get with its result.
struct Call {
    is_put: bool,
    key: Option<Json>,
    value: Json,
    version: u64,
    status: Status,
    unused: Vec<String>,
}

impl Call {
    fn parse(record: Record, has_returned: bool) -> Result<Call, VersionError> {
        let mut input = input_fields(record.input, record.rest);
        let name = take_operation(&mut input)?;
        let is_put = match name.as_str() {
            "put" | "write" => true,
            "get" | "read" => false,
            _ => return Err(VersionError::Operation(name)),
        };
        let is_answered = has_returned && !record.output.is_null();
        let mut output = match record.output {
            object @ Json::Object(_) => Object::new(object),
            other => Object::new(json!({"output": other})),
        };
        let status = match output.take(&["err", "error"]).unwrap_or_default() {
            _ if !is_answered => Status::Unknown,
            error if error == "OK" || is_empty(&error) => Status::Ok,
            error if error == "ErrNoKey" => Status::NoKey,
            error if error == "ErrVersion" && is_put => Status::WrongVersion,
            _ => Status::Unknown,
        };
        let key = input.take(&["key"]);
        let (mut own, mut other) = if is_put { (input, output) } else { (output, input) };
        // Go can omit empty fields.
        let value = own.take(VALUE).unwrap_or(json!(""));
        let version = own.take(&["version"]).unwrap_or(json!(0));
        let version =
            version.as_u64().filter(|it| *it < u64::MAX).ok_or(VersionError::Version(version))?;
        let second = other.take(&["version"]).filter(|it| !is_empty(it));
        let side = if is_put { "output" } else { "input" };
        let mut unused = Vec::from_iter(second.map(|_| format!("{side}.version of {name}")));
        unused.extend([unused_fields(own, &name)?, unused_fields(other, &name)?].concat());
        Ok(Call { is_put, key, value, version, status, unused })
    }
}

/// What a file's records show about the versions of its keys.
#[derive(Default)]
pub(super) struct Versions {
    /// The value of each key and version that a get returned or a successful put created.
    values: HashMap<(Option<Json>, u64), Json>,
    is_any_read: bool,
}

impl Versions {
    pub(super) fn observe(&mut self, record: Record, has_returned: bool) {
        // `translate` reports an invalid record.
        let Ok(call @ Call { status: Status::Ok, .. }) = Call::parse(record, has_returned) else {
            return;
        };
        self.is_any_read |= !call.is_put && call.version > 0;
        // A put takes precedence, so that a wrong get is the operation that a witness shows.
        if call.is_put {
            self.values.insert((call.key, call.version + 1), call.value);
        } else {
            self.values.entry((call.key, call.version)).or_insert(call.value);
        }
    }

    /// The register's content at a version, with `own` in place of the value that the records show. It is a
    /// string, because a read of an object or a pair would be taken for a read of several keys.
    fn state(&self, key: &Option<Json>, version: u64, own: Option<Json>) -> Json {
        match self.values.get(&(key.clone(), version)) {
            _ if version == 0 && own.as_ref().is_none_or(is_empty) => Json::Null,
            Some(shown) => match own.as_ref().unwrap_or(shown) {
                Json::String(text) => format!("v{version}: {text}").into(),
                other => format!("v{version}={other}").into(),
            },
            // Nobody saw the value, so all puts that may have created this version are equivalent.
            None => format!("v{version}").into(),
        }
    }

    pub(super) fn translate(
        &self,
        record: Record,
        has_returned: bool,
    ) -> Result<Translated, VersionError> {
        let Call { is_put, key, value, version, status, unused } =
            Call::parse(record, has_returned)?;
        let mut operation = Translated::new(if is_put { "cas" } else { "get" }, key.clone(), None);
        if is_put {
            let (from, to) =
                (self.state(&key, version, None), self.state(&key, version + 1, Some(value)));
            operation.request = Some(json!([from, to]));
            operation.saw = (status == Status::NoKey).then_some(Json::Null);
        } else if status != Status::Ok {
            operation.result = Some(Json::Null);
        } else if self.is_any_read || is_empty(&value) {
            operation.result = Some(self.state(&key, version, Some(value)));
        } else {
            return Err(VersionError::NoVersion);
        }
        let outcome = match status {
            Status::Unknown => EventType::Info,
            Status::NoKey | Status::WrongVersion if is_put => EventType::Fail,
            _ => EventType::Ok,
        };
        Ok(Translated { outcome, unused, ..operation })
    }
}
