//! Recognizes result codes: enums, numbers and texts in which only certain values mean success.

use prost_reflect::EnumValueDescriptor;

use super::fields::Field;
use super::words::{Names, has, is_one_of, stem};

const ERROR: Names = "err error errno errcode errmsg errorcode errormsg errormessage";
const CODE: Names =
    "code status statuscode ret retcode returncode rc result resultcode responsecode";
const OK: Names = "ok okay success succeeded successful succ noerror noerr";
/// These mean success only as the whole name of a value.
const DONE: Names = "found keyfound done committed applied stored created updated deleted swapped";

pub(super) struct Code {
    pub(super) field: Field,
    /// The conditions of an `ok` rule on the field.
    pub(super) success: String,
    /// The conditions of an `[[errors]]` rule for the other values, if a rule can express them.
    pub(super) failure: Option<String>,
}

impl Code {
    pub(super) fn from_field(field: &Field) -> Option<Self> {
        let is_error = has(field.name(), ERROR);
        let is_set = Some("present = true".to_owned());
        let (good, bad): (Vec<_>, Vec<_>) =
            field.values().into_iter().partition(|it| is_success(it, is_error));
        let (mut success, failure) = if !good.is_empty() {
            // An enum with a value such as OK is a result code, whatever the field's name is.
            let any = |all: &[EnumValueDescriptor]| {
                equals(&Vec::from_iter(all.iter().map(|it| it.name())))
            };
            (any(&good), (!bad.is_empty()).then(|| any(&bad)))
        } else if field.is_message() && is_one_of(field.name(), OK) {
            return Some(Self { field: field.clone(), success: is_set?, failure: None });
        } else if is_error && field.is_number() {
            (equals(&["0"]), is_set)
        } else if is_error && field.is_text() {
            (equals(&["", "OK", "ok"]), is_set)
        } else if is_one_of(field.name(), CODE) && field.is_number() {
            // Some servers borrow the codes of HTTP.
            (equals(&["0", "200"]), is_set)
        } else if is_one_of(field.name(), "status code statuscode") && field.is_text() {
            (equals(&["OK", "Ok", "ok", "SUCCESS", "Success", "success"]), None)
        } else {
            return None;
        };
        if is_error && field.is_nullable() {
            success = "present = false".into();
        } else if !field.parents.is_empty() && field.path().any(|it| has(it.name(), ERROR)) {
            // On success, a server may leave out the whole message that holds the error.
            success += ", missing = true";
        }
        Some(Self { field: field.clone(), success, failure })
    }
}

fn is_success(value: &EnumValueDescriptor, is_error: bool) -> bool {
    // A digit can join words, as in `OK2CLIENT`.
    has(&value.name().replace(char::is_numeric, "_"), OK) && !has(value.name(), "not partial stale")
        || is_one_of(&stem(value), DONE)
        // Elsewhere, NONE stands for a result that was never set.
        || (is_error || has(value.parent_enum().name(), ERROR)) && is_one_of(&stem(value), "none nil")
}

fn equals(texts: &[&str]) -> String {
    match texts {
        [one] => format!("equals = {one:?}"),
        _ => format!("equals = {texts:?}"),
    }
}
