//! Parses valid and invalid target files. Each invalid file has its expected error message in a
//! `.txt` file next to it.
//!
//! To regenerate the messages, run `UPDATE_GOLDENFILES=1 cargo test -p whitewater-target --test
//! descriptions`.

#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

use std::collections::BTreeSet;
use std::env;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;
use whitewater_target::description::{FileError, SCHEMA, TargetFile, read};

fn files(folder: &str) -> Vec<(String, PathBuf)> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/descriptions").join(folder);
    let mut found: Vec<_> = fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "toml"))
        .map(|path| (path.file_name().unwrap().to_str().unwrap().to_owned(), path))
        .collect();
    found.sort();
    found
}

fn described(name: &str, path: &Path) -> Result<TargetFile, FileError> {
    let text = fs::read_to_string(path).unwrap();
    read(name, &text, &|variable| (variable == "ZK_CP").then(|| "/usr/share/java/*".into()))
}

#[test]
fn every_valid_file_is_accepted() {
    let files = [files("good"), files("../../builtin")].concat();
    assert!(files.len() >= 18, "{} files", files.len());
    for (name, path) in files {
        if let Err(error) = described(&name, &path) {
            panic!("{error}");
        }
    }
}

#[test]
fn every_invalid_file_gets_its_expected_error() {
    let files = files("bad");
    assert!(files.len() >= 30, "{} files", files.len());
    let is_update = env::var_os("UPDATE_GOLDENFILES").is_some();
    let mut differing = Vec::new();
    for (name, path) in files {
        let Err(error) = described(&name, &path) else { panic!("{name} was accepted") };
        let message = format!("{error}\n");
        let golden = path.with_extension("txt");
        if is_update {
            fs::write(&golden, &message).unwrap();
        }
        let expected = fs::read_to_string(&golden).unwrap_or_default();
        if message != expected {
            differing.push(format!("--- {name}: expected\n{expected}--- actual\n{message}"));
        }
    }
    assert!(differing.is_empty(), "{}", differing.join("\n"));
}

/// The valid keys or values that the parser lists in its error for `document`.
fn known(document: &str) -> BTreeSet<String> {
    let error = read("it.toml", document, &|_| None).unwrap_err();
    let help = error.help.unwrap_or_else(|| panic!("{document}: {}", error.says));
    help.split('`').skip(1).step_by(2).map(str::to_owned).collect()
}

/// Compares one node of the schema with the parser. `document` builds a file that has a given value
/// at that node.
fn compare(schema: &Value, node: &Value, document: &dyn Fn(&str) -> String) {
    if let Some(name) = node["$ref"].as_str() {
        let name = name.strip_prefix("#/$defs/").unwrap();
        return compare(schema, &schema["$defs"][name], document);
    }
    let list = |key: &str| node[key].as_array().into_iter().flatten();
    list("anyOf").for_each(|form| compare(schema, form, document));
    let choices: BTreeSet<String> =
        list("enum").map(|name| name.as_str().unwrap().to_owned()).collect();
    if !choices.is_empty() {
        assert_eq!(choices, known(&document("\"!\"")));
    }

    if node["additionalProperties"] == false {
        let keys: BTreeSet<String> =
            node["properties"].as_object().unwrap().keys().cloned().collect();
        assert_eq!(keys, known(&document("{ \"!\" = 0 }")));
    }
    compare_keys(schema, node, document);
    if node["additionalProperties"].is_object() {
        let entry = |value: &str| document(&format!("{{ x = {value} }}"));
        compare(schema, &node["additionalProperties"], &entry);
    }
    if node["items"].is_object() {
        compare(schema, &node["items"], &|value| document(&format!("[{value}]")));
    }
}

fn compare_keys(schema: &Value, node: &Value, document: &dyn Fn(&str) -> String) {
    for (key, value_schema) in node["properties"].as_object().into_iter().flatten() {
        compare(schema, value_schema, &|value| document(&format!("{{ {key} = {value} }}")));
    }
}

#[test]
fn the_schema_matches_the_parser() {
    let schema: Value = serde_json::from_str(SCHEMA).unwrap();
    // Strip the braces of the inline table, and add the required keys.
    let file =
        |table: &str| format!("ports = ['port']\ncommand = 'x'\n{}", &table[1..table.len() - 1]);
    compare(&schema, &schema, &file);
}
