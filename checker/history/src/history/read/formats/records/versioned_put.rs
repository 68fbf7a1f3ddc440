//! Translates the versioned put of MIT's 6.5840 labs into a compare-and-set on a register.
//!
//! A put succeeds only if its version is the key's, and then adds 1. An absent key has version 0. The register holds the
//! value together with its version. A put names only the version that it expects, but a version is created only once, so
//! any record that shows its value completes the pair. If records disagree about that value, no linearization exists,
//! whichever of them is used.

use std::borrow::Cow;
use std::collections::HashMap;

use serde_json::Value as Json;

use super::error::Problem;
use super::json::unquoted;
use super::mapping::Role;
use super::operations::Batch;
use super::reply::{Reply, Request, Rule};
use super::table::{Field, Table};
use super::translate::Translator;
use super::view::View;
use crate::history::Function;
use crate::response::{ErrorClass, Expects, Meaning, Shown, classify};

pub(super) const NOTE: &str = "puts have a version, and were read as in MIT's 6.5840 labs: a put succeeds only \
    if its version is the key's, and then adds 1. Each is shown as a cas of the version and the value";

/// The memory for one version of a key, in a hash table that is growing.
pub(super) const VERSION_BYTES: usize = 256;

/// A put with its arguments, or a get with its result.
struct Call<'a> {
    is_put: bool,
    key: Cow<'a, str>,
    value: &'a str,
    version: u64,
    reply: Reply<'a>,
}

/// What a file's records show about the versions of its keys.
pub(super) struct Versions<'a> {
    table: &'a Table<'a>,
    /// The value of each key and version that a get returned or a successful put created.
    values: HashMap<(Cow<'a, str>, u64), &'a str>,
    is_any_read: bool,
}

fn is_empty(json: &str) -> bool {
    matches!(json, "null" | "false" | "0" | "\"\"")
}

impl<'a> Versions<'a> {
    pub(super) fn new(table: &'a Table<'a>) -> Self {
        Versions { table, values: HashMap::new(), is_any_read: false }
    }

    fn call(&self, translator: &Translator<'a>, view: &View<'a>) -> Result<Call<'a>, Problem> {
        let (is_put, value, version) = match translator.function {
            Function::Write => (true, Role::Value, Role::Version),
            Function::Read => (false, Role::Result, Role::ResultVersion),
            other => return Err(Problem::VersionedOperation(other.word())),
        };
        let mut reply = Reply { is_swapped: Some(true), ..translator.reply(view)? };
        match view.get(Role::Error).map(Field::word) {
            Some("ErrNoKey") => reply.error = Some((ErrorClass::Absent, Rule::Error)),
            Some("ErrVersion") => reply.error = Some((ErrorClass::Mismatch, Rule::Error)),
            // Every reply of the labs has an output.
            None if view.get(Role::Output).is_some_and(|it| !it.is_set()) => {
                reply.unanswered = Some(Rule::NoOutput)
            }
            _ => {}
        }
        let number = |field: Field<'_>| {
            let number = field.json().parse().ok().filter(|it| *it < u64::MAX);
            number.ok_or_else(|| self.table.wrong_type(field, "an integer from 0 to 2^64 - 2"))
        };
        // Go can omit empty fields.
        let (value, version) =
            (view.json(value).unwrap_or("\"\""), view.get(version).map_or(Ok(0), number)?);
        Ok(Call {
            is_put,
            key: unquoted(view.json(Role::Key).unwrap_or_default()),
            value,
            version,
            reply,
        })
    }

    pub(super) fn observe(
        &mut self,
        translator: &Translator<'a>,
        view: &View<'a>,
    ) -> Result<(), Problem> {
        let call = self.call(translator, view)?;
        if classify(Expects::Acknowledgement, &call.reply).0 != Meaning::Done {
            return Ok(());
        }
        self.is_any_read |= !call.is_put && call.version > 0;
        // A put takes precedence, so that a wrong get is the operation that a witness shows.
        if call.is_put {
            self.values.insert((call.key, call.version + 1), call.value);
        } else {
            self.values.entry((call.key, call.version)).or_insert(call.value);
        }
        Ok(())
    }

    /// The register's content at a version, with `own` in place of the value that the records show. It is a
    /// string, because a read of an object or a pair would be taken for a read of several keys.
    fn state(&self, call: &Call<'a>, version: u64, own: Option<&str>) -> Result<String, Problem> {
        let state = match self.values.get(&(call.key.clone(), version)) {
            _ if version == 0 && own.is_none_or(is_empty) => Json::Null,
            Some(shown) => match serde_json::from_str(own.unwrap_or(shown))? {
                Json::String(text) => format!("v{version}: {text}").into(),
                other => format!("v{version}={other}").into(),
            },
            // Nobody saw the value, so all puts that may have created this version are equivalent.
            None => format!("v{version}").into(),
        };
        Ok(state.to_string())
    }

    pub(super) fn add(
        &self,
        batch: &mut Batch,
        translator: &Translator<'a>,
        view: &View<'a>,
    ) -> Result<(), Problem> {
        let call = self.call(translator, view)?;
        let state = self.state(&call, call.version + u64::from(call.is_put), Some(call.value))?;
        let key = view.present(Role::Key).map(Field::json);
        let get =
            Request { function: Function::Read, counting: None, key, value: None, expected: None };
        if call.is_put {
            let from = self.state(&call, call.version, None)?;
            let cas = Request {
                function: Function::Cas,
                value: Some(&state),
                expected: Some(&from),
                ..get
            };
            return batch.add(view, &cas, &call.reply);
        }
        let has_value = matches!(classify(Expects::Value, &call.reply).0, Meaning::Value(Some(_)));
        if has_value && !self.is_any_read && !is_empty(call.value) {
            return Err(Problem::NoVersion);
        }
        batch.add(view, &get, &Reply { value: Shown::Value(Some(&state)), ..call.reply })
    }
}
