//! `whitewater init`: writes a starter file, which is whitewater.toml, a target file, or the JSON
//! schema for target files. It never overwrites a file.

use std::fs::OpenOptions;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use clap::builder::PossibleValuesParser;
use whitewater_engine::error::failed;
use whitewater_target::internal::{SHIM_TEMPLATE, draft_target_file};

use crate::campaign::configuration::{FILE, starter};
use crate::console::exit::{Exit, SetupError};
use crate::console::invocation::command;
use crate::console::progress::print;

/// The default file name of the schema.
const SCHEMA: &str = "target.schema.json";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct InitArguments {
    /// Write a target file for a server with this kind of client, instead of a whitewater.toml for
    /// `whitewater nightly`
    #[arg(long, value_parser = PossibleValuesParser::new(whitewater_target::kinds()), value_name = "KIND")]
    target: Option<String>,
    /// Draft a target file for the gRPC API in this file. Can be given several times
    #[arg(long, value_name = "FILE.proto", conflicts_with_all = ["target", "schema"])]
    proto: Vec<PathBuf>,
    /// Write the JSON schema of target files, for completion and validation in an editor
    #[arg(long, conflicts_with = "target")]
    schema: bool,
    /// File to create [default: KIND.toml, grpc.toml, target.schema.json or whitewater.toml]
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
}

const EXAMPLES: &str = "\
Examples:
  whitewater init                   create whitewater.toml, for nightly campaigns
  whitewater init --target http     create http.toml, a target file for an HTTP server
  whitewater init --proto kv.proto  create grpc.toml, drafted from the API
  whitewater init --schema          create target.schema.json, for your editor";

pub(crate) fn run(arguments: &InitArguments) -> anyhow::Result<Exit> {
    let named = |usual: &str| arguments.file.clone().unwrap_or_else(|| usual.into());
    let (file, text, next) = match &arguments.target {
        Some(kind) => {
            let text = whitewater_target::template_for(kind);
            let text = text.expect("clap accepts only known kinds").to_owned();
            let file = named(&format!("{kind}.toml"));
            let again = command(["try", &file.to_string_lossy()]);
            (file, text, format!("edit the lines marked CHANGE, then run `{again}`"))
        }
        None if !arguments.proto.is_empty() => {
            let file = named("grpc.toml");
            let again = command(["try", &file.to_string_lossy()]);
            let next = format!(
                "edit the lines marked CHANGE, check those marked GUESS, then run `{again}`"
            );
            let text = draft(&arguments.proto, &file)?;
            (file, text, next)
        }
        None if arguments.schema => {
            let file = named(SCHEMA);
            let next = format!(
                "to use it, start a target file in the same folder with the line `#:schema ./{}`",
                file.file_name().unwrap_or_default().display()
            );
            (file, whitewater_target::description::SCHEMA.to_owned(), next)
        }
        None => {
            let file = named(FILE);
            let name = file.to_string_lossy().into_owned();
            let again = match name == FILE {
                true => command(["nightly"]),
                false => command(["nightly", "--config", &name]),
            };
            let folder = std::path::absolute(&file)?.with_file_name("");
            let found = starter::target_files(&folder);
            let tested = match &found[..] {
                [] => "the bundled server, because there is no target file beside it".into(),
                [only] => only.clone(),
                [first, others @ ..] => format!("{first}, and not {}", others.join(" or ")),
            };
            let text = starter::campaign(&folder, found.first().map(String::as_str));
            (file, text, format!("it tests {tested}; run it with `{again}`"))
        }
    };
    write_new(&file, &text)?;
    let shim = file.with_file_name("shim.py");
    // An existing shim is probably the user's own.
    if arguments.target.as_deref() == Some("shim") && !shim.exists() {
        write_new(&shim, SHIM_TEMPLATE)?;
        print(&format!("wrote {}\n", shim.display()));
    }
    print(&format!("wrote {}: {next}\n", file.display()));
    Ok(Exit::Pass)
}

fn draft(protos: &[PathBuf], file: &Path) -> anyhow::Result<String> {
    // A path in a target file starts at its folder.
    let file = std::path::absolute(file)?;
    let folder = file.parent().unwrap_or(&file);
    let mut paths = Vec::new();
    for proto in protos {
        let path = std::path::absolute(proto)?;
        paths.push(path.strip_prefix(folder).unwrap_or(&path).to_owned());
    }
    Ok(draft_target_file(&paths, folder).map_err(|it| SetupError::Usage(it.to_string()))?)
}

fn write_new(file: &Path, text: &str) -> Result<(), SetupError> {
    let shown = file.display();
    let created = OpenOptions::new().write(true).create_new(true).open(file);
    created.and_then(|mut file| file.write_all(text.as_bytes())).map_err(|error| {
        match error.kind() {
            ErrorKind::AlreadyExists => SetupError::Usage(format!(
                "{shown} already exists and was not overwritten; give another file name"
            )),
            _ => SetupError::Environment(failed(&format!("write {shown}"), &error)),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_existing_file_is_not_overwritten() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("mine.toml");
        let arguments = |target: Option<&str>, schema| InitArguments {
            target: target.map(str::to_owned),
            schema,
            proto: Vec::new(),
            file: Some(file.clone()),
        };
        for arguments in
            [arguments(Some("http"), false), arguments(None, true), arguments(None, false)]
        {
            let _ = std::fs::remove_file(&file);
            assert_eq!(run(&arguments).unwrap(), Exit::Pass);
            std::fs::write(&file, "mine").unwrap();
            let refused = run(&arguments).unwrap_err().to_string();
            assert!(refused.contains("was not overwritten"), "{refused}");
            assert_eq!(std::fs::read_to_string(&file).unwrap(), "mine");
        }
    }

    #[test]
    fn the_campaign_tests_the_target_file_beside_it_like_a_plain_run() {
        let folder = tempfile::tempdir().unwrap();
        let target = whitewater_target::template_for("http").unwrap();
        for (name, text) in [("Cargo.toml", "[package]"), ("store.toml", target)] {
            std::fs::write(folder.path().join(name), text).unwrap();
        }
        let file = folder.path().join(FILE);
        run(&InitArguments {
            target: None,
            schema: false,
            proto: Vec::new(),
            file: Some(file.clone()),
        })
        .unwrap();
        let campaign: toml::Table = std::fs::read_to_string(file).unwrap().parse().unwrap();
        assert_eq!(
            campaign["defaults"],
            toml::Value::Table("target = 'store.toml'".parse().unwrap())
        );
        assert!(campaign["scenarios"]["default"].as_table().unwrap().is_empty());
    }

    #[test]
    fn the_schema_covers_the_keys_of_the_template() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("s.json");
        let arguments = InitArguments {
            target: None,
            schema: true,
            proto: Vec::new(),
            file: Some(file.clone()),
        };
        assert_eq!(run(&arguments).unwrap(), Exit::Pass);
        let schema: serde_json::Value =
            serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
        let beginning = whitewater_target::template_for("http").unwrap();
        let keys = beginning.lines().filter_map(|line| line.split_once(" = "));
        let keys: Vec<&str> = keys.map(|(key, _)| key).take(2).collect();
        assert!(keys.iter().all(|key| schema["properties"][*key].is_object()), "{keys:?}");
    }
}
