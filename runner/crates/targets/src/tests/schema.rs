//! Lists the keys of the schema and of a target file, and makes variants of a file that differ in one key.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use serde_json::Value;

static SCHEMA: LazyLock<Value> =
    LazyLock::new(|| serde_json::from_str(crate::description::SCHEMA).unwrap());

/// Other values for the required keys that take one of a few words.
const WORDS: [&str; 5] = ["linearizable", "latest", "every-change", "unknown", "refused"];

/// The name of each key in the schema. A definition that several sections share counts once.
pub(super) fn all_keys() -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    walk(&SCHEMA, "", None, &mut found);
    found.into_iter().map(|(key, _)| key).collect()
}

/// The name and the JSON pointer of each key in a file.
pub(super) fn keys_in(file: &Value) -> BTreeSet<(String, String)> {
    let mut found = BTreeSet::new();
    walk(&SCHEMA, "", Some((file, "")), &mut found);
    found
}

/// Collects the keys below a node of the schema. With a `part` of a file and its pointer, only those that it has.
fn walk(
    node: &Value,
    prefix: &str,
    part: Option<(&Value, &str)>,
    found: &mut BTreeSet<(String, String)>,
) {
    if let Some(name) = node["$ref"].as_str().and_then(|it| it.strip_prefix("#/$defs/")) {
        walk(&SCHEMA["$defs"][name], &format!("{name}."), part, found);
    }
    for form in ["anyOf", "oneOf"].iter().filter_map(|it| node[it].as_array()).flatten() {
        walk(form, prefix, part, found);
    }
    for (key, node) in node["properties"].as_object().into_iter().flatten() {
        let pointer = part.map(|(_, pointer)| format!("{pointer}/{key}")).unwrap_or_default();
        let own = part.and_then(|(value, _)| Some((value.get(key)?, pointer.as_str())));
        if own.is_some() || part.is_none() {
            found.insert((format!("{prefix}{key}"), pointer.clone()));
            walk(node, &format!("{prefix}{key}."), own, found);
        }
    }
    for (key, is_array) in [("items", true), ("additionalProperties", false)] {
        match part {
            _ if !node[key].is_object() => {}
            None => walk(&node[key], prefix, None, found),
            Some((value, pointer)) if value.is_array() == is_array => {
                for (pointer, value) in children(value, pointer) {
                    walk(&node[key], prefix, Some((value, &pointer)), found);
                }
            }
            Some(_) => {}
        }
    }
}

/// The elements of an array or the members of an object, with their pointers.
fn children<'v>(value: &'v Value, pointer: &str) -> Vec<(String, &'v Value)> {
    let elements = value.as_array().into_iter().flatten().enumerate();
    let elements = elements.map(|(index, it)| (format!("{pointer}/{index}"), it));
    let members = value.as_object().into_iter().flatten();
    let members = members.map(|(key, it)| (format!("{pointer}/{}", key.replace('/', "~1")), it));
    elements.chain(members).collect()
}

/// The file without the key at `pointer`, and then with other values for it. Some of them are invalid.
pub(super) fn variants<'f>(
    file: &'f Value,
    pointer: &str,
) -> impl Iterator<Item = Value> + use<'f> {
    let (parent, key) = pointer.rsplit_once('/').unwrap();
    let mut without = file.clone();
    without.pointer_mut(parent).unwrap().as_object_mut().unwrap().remove(key);
    let changed = changes(file.pointer(pointer).unwrap(), pointer).into_iter();
    std::iter::once(without).chain(changed.map(|(pointer, value)| {
        let mut file = file.clone();
        *file.pointer_mut(&pointer).unwrap() = value;
        file
    }))
}

/// Other values for a value or for one of its parts, each with the pointer of what it replaces.
fn changes(value: &Value, pointer: &str) -> Vec<(String, Value)> {
    let own: Vec<Value> = match value {
        Value::Bool(truth) => vec![(!truth).into()],
        Value::Number(number) => vec![(number.as_i64().unwrap() + 1).into()],
        Value::String(text) => {
            [&*format!("{text}2")].into_iter().chain(WORDS).map(Into::into).collect()
        }
        _ => Vec::new(),
    };
    // The last word of a command is an argument, and the first is the program.
    let parts =
        children(value, pointer).into_iter().rev().flat_map(|(pointer, it)| changes(it, &pointer));
    let reversed =
        value.as_array().map(|it| (pointer.to_owned(), it.iter().rev().cloned().collect()));
    own.into_iter().map(|it| (pointer.to_owned(), it)).chain(parts).chain(reversed).collect()
}
