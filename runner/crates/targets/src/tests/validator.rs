//! Tests the generated JSON Schema with an independent validator.

use std::fs;
use std::path::Path;

use serde_json::Value;

use super::{case_files, cases, files, schema};

/// Reads a schema and documents, and prints a line for each document: its first error, or nothing.
const VALIDATE: &str = "
import json, sys
from jsonschema import Draft202012Validator as Validator
schema, documents = json.load(open(sys.argv[1]))
Validator.check_schema(schema)
for document in documents:
    print(next((f'{it.json_path}: {it.message}' for it in Validator(schema).iter_errors(document)), ''))
";

/// The result of an independent validator for each document, or `None` if it is not installed.
fn schema_errors(documents: &[Value]) -> Option<Vec<String>> {
    let python = std::env::var("WHITEWATER_TEST_JSONSCHEMA").unwrap_or("python3".into());
    let python = || std::process::Command::new(&python);
    python().args(["-c", "import jsonschema"]).output().ok().filter(|it| it.status.success())?;
    let input = tempfile::NamedTempFile::new().unwrap();
    fs::write(&input, format!("[{},{}]", crate::description::SCHEMA, Value::from(documents)))
        .unwrap();
    let output = python().args(["-c", VALIDATE]).arg(input.path()).output().unwrap();
    let errors =
        Vec::from_iter(String::from_utf8(output.stdout).unwrap().lines().map(String::from));
    assert_eq!(errors.len(), documents.len(), "{}", String::from_utf8_lossy(&output.stderr));
    Some(errors)
}

/// The cases, and every file under `runner/` that the parser accepts.
fn valid_files() -> Vec<Value> {
    let mut texts = files(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."), "toml");
    texts.retain(|(_, text)| crate::description::read("", text, &|_| Some("x".into())).is_ok());
    assert!(texts.len() > 30, "only {} files were accepted", texts.len());
    let case_files = case_files();
    let all = texts
        .iter()
        .map(|it| &*it.1)
        .chain(case_files.iter().flat_map(|it| cases(&it.1)).map(|it| it.0));
    let mut all: Vec<Value> = all.map(|text| toml::from_str(text).unwrap()).collect();
    for file in &mut all {
        file.as_object_mut().unwrap().entry("command").or_insert("server".into());
    }
    all
}

#[test]
fn the_schema_accepts_every_valid_file_and_rejects_each_misspelled_key() {
    let valid = valid_files();
    let Some(errors) = schema_errors(&valid) else {
        return eprintln!("skipped: Python's jsonschema is not installed");
    };
    assert_eq!(errors.concat(), "");

    let mut misspelled = std::collections::BTreeMap::new();
    for file in &valid {
        for (key, pointer) in schema::keys_in(file) {
            let ((parent, name), mut wrong) = (pointer.rsplit_once('/').unwrap(), file.clone());
            let table = wrong.pointer_mut(parent).unwrap().as_object_mut().unwrap();
            let value = table.remove(name).unwrap();
            table.insert(format!("{name}x"), value);
            misspelled.insert(key, wrong);
        }
    }
    assert!(misspelled.len() > 300, "only {} keys were found", misspelled.len());
    let errors = schema_errors(&Vec::from_iter(misspelled.values().cloned())).unwrap();
    let accepted = Vec::from_iter(misspelled.keys().zip(errors).filter(|it| it.1.is_empty()));
    assert_eq!(accepted, []);
}
