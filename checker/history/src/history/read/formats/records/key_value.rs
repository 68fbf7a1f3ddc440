//! Translates the inputs and outputs that Porcupine users commonly define.
//!
//! Every user has their own Go structs, so fields are recognized by name. An unknown field is
//! refused unless it is empty or only identifies the request, because it could change the meaning
//! of the operation.

use std::collections::HashSet;

use serde_json::{Value as Json, json};

use super::{Object, Record, Translated};
use crate::event::EventType;
use crate::history::Function;
use crate::history::read::dialects::failure::ErrorAnswer;
use crate::history::read::entry::is_acknowledgement;

const OPERATION: &[&str] = &["op", "f", "operation", "kind", "type"];
pub(super) const VALUE: &[&str] = &["value", "val"];
const FROM: &[&str] = &["expected", "expect", "old", "oldvalue", "from", "arg1"];
const TO: &[&str] = &["new", "newvalue", "to", "arg2"];
const FOUND: &[&str] = &["found", "exists"];
const SUCCESS: &[&str] = &["swapped", "succeeded", "success", "ok"];
const UNKNOWN: [&str; 5] = ["unknown", "timeout", "timedout", "indeterminate", "failed"];

/// Why the meaning of a record is unknown.
#[derive(Debug, thiserror::Error)]
pub(super) enum TranslateError {
    #[error(
        "the meaning of op {0} is unknown; record its name instead, such as \"get\", \"put\" or \
         \"delete\""
    )]
    UnknownCode(Json),
    #[error(
        "the input has no `op` field. Go writes only exported (capitalized) struct fields to JSON"
    )]
    NoOperation,
    #[error("the output of a cas must say whether it succeeded, as in {{\"ok\": true}}")]
    NoCasResult,
    #[error(
        "the field `{name}` ({value}) is not supported, and it may change the meaning of this \
         operation. An input can have op, key, value, expected and new; an output can have value, \
         found, ok, unknown and error. Remove the field if it does not matter"
    )]
    UnknownField { name: String, value: Json },
}

/// What a file's records reveal about their recorder. Go writes every field of a struct, so
/// `"ok": false` or a null output means something only if other records differ.
#[derive(Default)]
pub(super) struct Conventions {
    /// Operations for which some output is an object.
    with_object: HashSet<String>,
    /// Operations for which some output has a true success flag.
    with_success: HashSet<String>,
    has_found_flag: bool,
    has_empty_read: bool,
    has_numbered_operations: bool,
    has_put_with_version: bool,
    /// Whether some output has one of the results of MIT's labs.
    has_lab_status: bool,
}

/// The input fields of a record. They may also be at the top level, next to a plain `input`.
pub(super) fn input_fields(input: Json, mut rest: Object) -> Object {
    match input {
        Json::Object(_) => rest.0.extend(Object::new(input).0),
        value => drop(rest.0.entry("value".to_owned()).or_insert(value)),
    }
    rest
}

/// Removes the operation from the input, and returns its name in our format.
pub(super) fn take_operation(input: &mut Object) -> Result<String, TranslateError> {
    let is_etcd_model = input.0.contains_key("arg1");
    let has_value = input.0.get("value").is_some_and(|value| !is_empty(value));
    let name = match input.take(OPERATION) {
        Some(Json::String(name)) => name.to_lowercase(),
        Some(code) if code == 0 => "get".to_owned(),
        Some(code) if code == 1 => "put".to_owned(),
        Some(code) if code == 2 && is_etcd_model => "cas".to_owned(),
        Some(code) if code == 2 && has_value => "append".to_owned(),
        Some(code) => return Err(TranslateError::UnknownCode(code)),
        None => return Err(TranslateError::NoOperation),
    };
    Ok(match name.as_str() {
        "set" => "put".to_owned(),
        "del" => "delete".to_owned(),
        _ => name,
    })
}

/// Removes the arguments that an operation takes from the input, and returns them as one value.
fn take_request(function: Option<Function>, input: &mut Object) -> Option<Json> {
    use Function::{Cas, Delete, Dequeue, Drain, Read};
    if let Some(Read | Dequeue | Drain | Delete) = function {
        return None;
    }
    match (function == Some(Cas)).then(|| input.take(FROM)).flatten() {
        Some(from) => Some(json!([from, input.take(TO).or_else(|| input.take(VALUE))])),
        None => input.take(VALUE).or_else(|| input.take(&["arg1"])),
    }
}

impl Conventions {
    pub(super) fn observe(&mut self, Record { input, output, rest }: Record) {
        let mut input = input_fields(input, rest);
        let is_number = |name: &&str| input.0.get(*name).is_some_and(Json::is_number);
        self.has_numbered_operations |= OPERATION.iter().any(is_number);
        let Ok(name) = take_operation(&mut input) else { return };
        self.has_put_with_version |=
            ["put", "write"].contains(&&*name) && input.0.contains_key("version");
        let is_read = Function::from_name(name.as_bytes()).is_some_and(Function::value_is_answer);
        self.has_empty_read |= is_read && output == "";
        if output.is_object() {
            let mut output = Object::new(output);
            let error = output.take(&["err", "error"]).unwrap_or_default();
            self.has_lab_status |=
                ["OK", "ErrNoKey", "ErrVersion", "ErrMaybe"].iter().any(|it| error == *it);
            self.has_found_flag |= output.take(FOUND).is_some();
            self.has_empty_read |= is_read && output.take(&["value"]).is_some_and(|it| it == "");
            if output.take(SUCCESS) == Some(Json::Bool(true)) {
                self.with_success.insert(name.clone());
            }
            self.with_object.insert(name);
        }
    }

    /// A `version` alone is not enough, because other stores give it other meanings.
    pub(super) fn has_versioned_puts(&self) -> bool {
        self.has_put_with_version && self.has_lab_status
    }

    pub(super) fn is_empty_absent(&self) -> bool {
        self.has_empty_read && !self.has_found_flag && !self.has_versioned_puts()
    }

    pub(super) fn notes(&self) -> Vec<String> {
        let numbered = "operations are numbered, and were read as in Porcupine's examples: 0 is \
                        get, 1 is put, and 2 is append (or cas, if the input has arg1)";
        self.has_numbered_operations.then(|| numbered.to_owned()).into_iter().collect()
    }

    pub(super) fn translate(&self, record: Record) -> Result<Translated, TranslateError> {
        let mut input = input_fields(record.input, record.rest);
        let name = take_operation(&mut input)?;
        let function = Function::from_name(name.as_bytes());
        let key = input.take(&["key"]);
        let mut translated = Translated::new(&name, key, take_request(function, &mut input));
        let is_missing = record.output.is_null() && self.with_object.contains(&name);
        let mut output = match record.output {
            object @ Json::Object(_) => Object::new(object),
            Json::Bool(flag) if function == Some(Function::Cas) => Object::new(json!({"ok": flag})),
            value => Object::new(json!({"value": value})),
        };
        // Some recorders put the status next to the output.
        for name in UNKNOWN.iter().chain(SUCCESS).chain(&["err", "error"]) {
            output.0.extend(input.0.remove_entry(*name));
        }
        self.complete(&mut translated, function, &mut output)?;
        if is_missing {
            translated.outcome = EventType::Info;
        }
        // 0 may be an unset field, or the condition that the key is absent.
        if function == Some(Function::Write) && input.0.get("version").is_some_and(|it| *it == 0) {
            translated.unused.push(format!("version of {name}"));
        }
        for object in [input, output] {
            translated.unused.extend(unused_fields(object, &name)?);
        }
        Ok(translated)
    }

    /// Sets the outcome and the result of an operation from its output.
    fn complete(
        &self,
        operation: &mut Translated,
        function: Option<Function>,
        output: &mut Object,
    ) -> Result<(), TranslateError> {
        let flags = UNKNOWN.map(|name| output.take(&[name]));
        let error = output.take(&["err", "error"]).filter(|it| !is_empty(it) && it != "OK");
        let found = output.take(FOUND).and_then(|it| it.as_bool());
        let success = SUCCESS.iter().filter_map(|name| output.take(&[name])?.as_bool());
        let success = success.collect::<Vec<bool>>().first().copied();
        let value = output.take(VALUE);
        let is_refused = success == Some(false);
        let is_flag_used = self.with_success.contains(&operation.function);
        // An unknown operation is reported when its event is added.
        let Some(function) = function else { return Ok(()) };
        let has_value = value.as_ref().is_some_and(|it| !is_empty(it) && !is_acknowledgement(it));
        if flags.contains(&Some(Json::Bool(true))) {
            operation.outcome = EventType::Info;
        } else if let Some(error) = error {
            // An error can be a timeout, so the operation may still have taken effect.
            let is_answer = ErrorAnswer::classify(function, error.to_string().as_bytes()).is_some();
            operation.outcome = if is_answer { EventType::Fail } else { EventType::Info };
            operation.error = Some(error);
        } else if function == Function::Cas {
            if !success.ok_or(TranslateError::NoCasResult)? {
                operation.outcome = EventType::Fail;
                operation.saw = output.take(&["current"]).filter(|it| !is_empty(it));
            }
        } else if function == Function::Contains {
            operation.result = found.or(success).map(Json::Bool).or(value);
        } else if !function.value_is_answer() {
            if is_refused && is_flag_used {
                operation.outcome = EventType::Info;
            }
            // A boolean can be a refusal, and a number can be the new sum of a counter.
            let is_sum = |it: &Json| {
                it.is_number() && function == Function::Add && operation.function != "add"
            };
            operation.result =
                value.filter(|it| it.is_boolean() && function != Function::Write || is_sum(it));
        } else if found.is_none() && is_refused && is_flag_used {
            // The flag means either "found" or "no error".
            let error = if function == Function::Read { "not found" } else { "empty" };
            (operation.outcome, operation.error) = (EventType::Fail, Some(error.into()));
        } else {
            operation.result = if found == Some(false) { Some(Json::Null) } else { value };
        }
        if !function.value_is_answer() && operation.outcome != EventType::Info {
            let unused = [
                ("value", has_value && operation.result.is_none()),
                ("found", found == Some(true)),
            ];
            let unused = unused.into_iter().filter(|(_, is_unused)| *is_unused);
            let name = |(field, _)| format!("output.{field} of {}", operation.function);
            operation.unused = unused.map(name).collect();
        }
        Ok(())
    }
}

/// Whether a value is one that Go writes for a field that was never set.
pub(super) fn is_empty(json: &Json) -> bool {
    json.is_null() || *json == false || *json == 0 || *json == ""
}

/// The names of the fields that are left over and not empty. Fails if the meaning of one is unknown.
pub(super) fn unused_fields(
    object: Object,
    operation: &str,
) -> Result<Vec<String>, TranslateError> {
    let is_label = |name: &str| {
        name == "id"
            || ["client", "request", "req", "seq", "node", "server", "metadata", "opid", "index"]
                .iter()
                .any(|label| name.starts_with(label))
    };
    let is_of_others =
        |name: &str| name == "current" || [VALUE, FROM, TO].iter().any(|it| it.contains(&name));
    let left = object.0.into_iter().filter(|(_, value)| !is_empty(value));
    let name = |(name, value): (String, Json)| match name {
        _ if is_label(&name) => Ok(name),
        _ if is_of_others(&name) => Ok(format!("{name} of {operation}")),
        _ => Err(TranslateError::UnknownField { name, value }),
    };
    left.map(name).collect()
}
