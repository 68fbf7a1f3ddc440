//! Everything besides the server on which a reproducer's rate depends, as digests.
//!
//! If the build that failed is gone, the stored rate stands for it. A run that passes then shows a fix only if it was the
//! same test. Otherwise a forgotten variable, or a target file that no longer sees the bug, would look like one.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read;
use std::path::Path;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use whitewater_target::internal::{build_output, expand_variables, inputs_of, replaced_word};

use super::Reproducer;
use crate::machine::environment::{digest, fingerprint};

const TARGET: &str = "target";
const TEST: &str = "test";
/// The keys of a target file that start or configure the server. The commands of all others are clients or faults.
const SERVER_KEYS: [&str; 8] =
    ["command", "prepare", "prepare_first", "bootstrap", "join", "env", "files", "services"];
/// A script with another extension is recognized by its `#!`.
const SCRIPTS: [&str; 13] =
    ["sh", "py", "js", "mjs", "cjs", "ts", "rb", "pl", "java", "lua", "php", "exs", "clj"];

/// A digest for the target file, for the reproducer's own test, for each `env.NAME` and for each `script.PATH`. Reproducers
/// of release eab67bb9 have none.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Conditions(BTreeMap<String, String>);

impl Conditions {
    /// Those under which `reproducer` would now run with the target of this name, and with this build if there is one.
    pub fn now(reproducer: &Reproducer, target: &str, server: Option<&Path>) -> Self {
        let mut own = Self::of_target(target).with_test(reproducer);
        server.into_iter().for_each(|it| own.replace_script(target, it));
        own
    }

    /// A build takes the place of a word of the command. If that is a start script, this build runs without it.
    fn replace_script(&mut self, target: &str, server: &Path) {
        let command = inputs_of(target).0.map(|it| it["command"].clone()).unwrap_or_default();
        let words = match &command {
            Value::Array(all) => Vec::from_iter(all.iter().filter_map(Value::as_str)),
            text => Vec::from_iter(text.as_str().unwrap_or_default().split_whitespace()),
        };
        let replaced = words.get(replaced_word(words.iter().map(Path::new), server));
        let script = replaced.and_then(|it| self.0.get_mut(&format!("script.{}", as_path(it))));
        if let Some(script) = script.filter(|it| digest(server).as_ref() != Some(it)) {
            *script = "replaced".into();
        }
    }

    /// Those of any run with the target of this name.
    pub fn of_target(target: &str) -> Self {
        Self::with_variables(target, |name| std::env::var(name).ok())
    }

    fn with_variables(target: &str, variable: impl Fn(&str) -> Option<String>) -> Self {
        let (settings, names) = inputs_of(target);
        let variables = names.into_iter().map(|name| {
            let value =
                variable(&name).map_or("unset".into(), |it| format!("{:04x}", fingerprint(&it)));
            (format!("env.{name}"), value)
        });
        let mut all = BTreeMap::from_iter(variables);
        all.extend(settings.iter().flat_map(|it| test_scripts(it, target)));
        all.insert(TARGET.into(), checksum(&settings.map_or(target.into(), |it| it.to_string())));
        Self(all)
    }

    fn with_test(mut self, reproducer: &Reproducer) -> Self {
        let Reproducer { signature, program, flags, deterministic, .. } = reproducer;
        // Known findings are left out, because users add them between two comparisons.
        let own = super::Settings { known: Vec::new(), ..reproducer.settings.clone() };
        let test = super::table(&json!(own))
            + &json!([signature, program, flags, deterministic]).to_string();
        self.0.insert(TEST.into(), checksum(&test));
        self
    }

    pub fn are_unknown(&self) -> bool {
        self.0.is_empty()
    }

    /// Names the first of these that differs `now`.
    pub fn first_change(&self, now: &Self) -> Option<String> {
        // A changed target file may name other variables, so it comes first.
        let changed = self.0.iter().rfind(|(key, then)| now.0.get(*key) != Some(then))?;
        Some(match changed.0.as_str() {
            TARGET => "the target file".into(),
            TEST => "the reproducer's test".into(),
            key => match key.strip_prefix("script.") {
                Some(path) => format!("the script {path}"),
                None => format!("the variable {}", key.trim_start_matches("env.")),
            },
        })
    }
}

fn checksum(text: &str) -> String {
    format!("{:08x}", crc32fast::hash(text.as_bytes()))
}

/// The digests of the scripts that belong to the test: those of clients and faults, and shell scripts that start the
/// server. A compiled client is left out, because every build of the server may change it.
fn test_scripts(settings: &Value, target: &str) -> Vec<(String, String)> {
    let (mut server, mut test) = <(BTreeSet<_>, BTreeSet<_>)>::default();
    for (key, value) in settings.as_object().into_iter().flatten() {
        add_words(value, if SERVER_KEYS.contains(&&**key) { &mut server } else { &mut test });
    }
    let (target_path, built) =
        (std::path::absolute(target).unwrap_or_default(), build_output(target));
    let script = |word: &&str| {
        let file = target_path.parent()?.join(expand_variables(word).ok()?);
        let is_shell = is_shell_script(&file)?;
        let is_server = server.contains(word) && !is_shell || built.as_ref() == Some(&file);
        Some((format!("script.{word}"), digest(&file).filter(|_| !is_server)?))
    };
    server.union(&test).filter_map(script).collect()
}

fn as_path(word: &str) -> &str {
    word.trim_matches(['"', '\'']).trim_start_matches("{here}/").trim_start_matches("./")
}

/// Adds each word that could be the path of a file.
fn add_words<'a>(value: &'a Value, words: &mut BTreeSet<&'a str>) {
    match value {
        Value::String(text) => words.extend(
            text.split(|it: char| it.is_whitespace() || "=;'\"".contains(it))
                .chain([text.as_str()])
                .map(as_path),
        ),
        Value::Array(all) => all.iter().for_each(|it| add_words(it, words)),
        Value::Object(all) => all.values().for_each(|it| add_words(it, words)),
        _ => {}
    }
}

/// `None` if the file is no script at all.
fn is_shell_script(file: &Path) -> Option<bool> {
    let mut start = Vec::new();
    File::open(file.is_file().then_some(file)?).ok()?.take(200).read_to_end(&mut start).ok()?;
    let start = String::from_utf8_lossy(&start);
    match start.lines().next().and_then(|it| it.strip_prefix("#!")) {
        Some(line) => Some(line.split_whitespace().any(|it| it.ends_with("sh"))),
        None => SCRIPTS
            .iter()
            .find(|it| file.extension().is_some_and(|own| own == **it))
            .map(|it| *it == "sh"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_change_is_noticed_except_for_comments_builds_and_known_findings() {
        const FILE: &str = include_str!("example.toml");
        const STORE: &str = "command = 'store {env.MODE:-direct}'\n";
        let folder = tempfile::tempdir().unwrap();
        let conditions = |file: &str, target: &str, mode: Option<&str>| {
            let path = folder.path().join("t.toml");
            std::fs::write(&path, target).unwrap();
            let own = Reproducer::parse("f", file).unwrap();
            Conditions::with_variables(path.to_str().unwrap(), |_| mode.map(Into::into))
                .with_test(&own)
        };
        let then = conditions(FILE, STORE, Some("batched"));
        let change = |file, target, mode| {
            then.first_change(&conditions(file, target, mode)).unwrap_or_default()
        };
        for mode in [None, Some("direct")] {
            assert_eq!(change(FILE, STORE, mode), "the variable MODE");
        }
        let (relaxed, harmless) = (
            format!("{STORE}times.liveness = '9s'"),
            format!("# A comment\n{STORE}[build]\ncommand = 'make'\n[[known]]\nsignature = 'a/c'"),
        );
        assert_eq!(change(FILE, &relaxed, Some("batched")), "the target file");
        assert_eq!(change(FILE, &harmless, Some("batched")), "");
        let edits = [
            ("a/b", "a/c"),
            ("kill on", "pause on"),
            ("nodes = 3", "nodes = 5"),
            ("=-x", "=-y"),
            ("ic = true", "ic = false"),
        ];
        for edited in edits.map(|(old, new)| FILE.replace(old, new)) {
            let now = conditions(&edited, STORE, Some("batched"));
            assert_eq!(then.first_change(&now).unwrap(), "the reproducer's test", "{edited}");
        }
    }

    #[test]
    fn the_scripts_of_the_test_are_told_from_those_of_the_server() {
        const STORE: &str = "command = './start python3 {here}/store.py store.conf'
            prepare = 'sh -c \"sh format.sh; true\"'
            client.shim.command = ['python3', 'my shim.py', '--log=shim.log']
            state.command = { run = 'python3 store.py hash', hash = '(.*)' }
            admin.snapshot = './ctl snapshot'";
        let folder = tempfile::tempdir().unwrap();
        let write = |name, text: &str| std::fs::write(folder.path().join(name), text).unwrap();
        let now = || Conditions::of_target(folder.path().join("t.toml").to_str().unwrap());
        let files = [
            ("start", "#!/usr/bin/env bash\n", true),
            ("format.sh", "", true),
            ("my shim.py", "", true),
            ("store.py", "", false),
            ("store.conf", "", false),
            ("shim.log", "", false),
            ("ctl", "\x7fELF", false),
        ];
        write("t.toml", STORE);
        files.iter().for_each(|it| write(it.0, it.1));
        for (name, text, is_test) in files {
            let then = now();
            write(name, &format!("{text}edited"));
            assert_eq!(then.first_change(&now()), is_test.then(|| format!("the script {name}")));
        }
    }

    #[test]
    fn a_build_in_the_place_of_a_start_script_differs_from_one_below_it() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name| folder.path().join(name);
        let reproducer = Reproducer::parse("f", include_str!("example.toml")).unwrap();
        for (name, text) in [("start.sh", "a"), ("copy.sh", "a"), ("old", "b"), ("new", "c")] {
            std::fs::write(path(name), text).unwrap();
        }
        for command in ["'./start.sh {dir}'", "['{here}/start.sh', '{dir}']"] {
            std::fs::write(path("t.toml"), format!("command = {command}")).unwrap();
            let target = path("t.toml").display().to_string();
            let with =
                |it: Option<_>| Conditions::now(&reproducer, &target, it.map(path).as_deref());
            assert_eq!(with(Some("old")).first_change(&with(None)).unwrap(), "the script start.sh");
            assert_eq!(with(Some("old")), with(Some("new")));
            assert_eq!(with(Some("copy.sh")), with(None));
        }
    }
}
