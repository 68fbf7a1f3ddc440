//! `execution.json`: the inputs of a deterministic run, and the digests with which a replay is compared.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};

use anyhow::Context;
use serde::{Deserialize, Serialize};
use whitewater_checker::internal::EXECUTION;
use whitewater_checker::store::run_folder::{FAULTS, HISTORY, LOGS, PROCESSES, STATUS, TRACES};
use whitewater_processes::{OWN_PROGRAM, SetupError};
use whitewater_target::internal::{is_secret, variables_read};
use whitewater_tracer::{Summary, TEMPORARY};

use super::protocol::read_json;
use super::surroundings::Surroundings;
use crate::machine::environment::{digest, fingerprint};
use crate::run::options::Recipe;

/// The variables that servers inherit. Any other could differ between shells, or hold a secret that must not be stored.
const INHERITED: [&str; 10] = [
    "PATH",
    "HOME",
    "LANG",
    "LD_LIBRARY_PATH",
    "JAVA_HOME",
    "CLASSPATH",
    "PYTHONPATH",
    "NODE_PATH",
    "RUST_LOG",
    "RUST_BACKTRACE",
];
/// Python would otherwise behave differently once it has cached a module. LeakSanitizer fails under ptrace.
const FIXED: [(&str, &str); 4] = [
    ("LSAN_OPTIONS", "detect_leaks=0"),
    ("TMPDIR", TEMPORARY),
    ("TZ", "UTC"),
    ("PYTHONDONTWRITEBYTECODE", "1"),
];
/// Our allocator reads the clock when it returns memory. The layout of the heap would then affect virtual time.
const NO_PURGE: (&str, &str) = ("MIMALLOC_PURGE_DELAY", "-1");

/// The environment variables that can affect a run. `None` means that one is not set.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Variables(pub BTreeMap<String, Option<String>>);

impl Variables {
    pub(super) fn current() -> Self {
        let names = INHERITED.into_iter().map(String::from).chain(variables_read());
        Self(names.map(|name| (name.clone(), std::env::var(name).ok())).collect())
    }

    pub(super) fn for_inner_process(&self) -> BTreeMap<String, Option<String>> {
        self.0
            .clone()
            .into_iter()
            .chain(
                FIXED
                    .into_iter()
                    .chain([NO_PURGE])
                    .map(|(name, value)| (name.into(), Some(value.into()))),
            )
            .collect()
    }

    pub(super) fn for_servers(&self) -> BTreeMap<String, String> {
        let inherited =
            INHERITED.into_iter().filter_map(|name| Some((name, self.0.get(name)?.as_deref()?)));
        inherited.chain(FIXED).map(|(name, value)| (name.into(), value.into())).collect()
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Execution {
    pub recipe: Recipe,
    /// The variables that are not secret. In runs of earlier releases, these are all of them.
    variables: Variables,
    /// The [`fingerprint`] of each other variable.
    #[serde(default)]
    secret_variables: BTreeMap<String, u16>,
    /// The digests of Whitewater's executable, the target file and the server's files.
    pub(super) programs: BTreeMap<PathBuf, String>,
    /// Digests of the properties of the machine that a process can see, by name.
    pub(super) machine: BTreeMap<String, u32>,
    #[serde(flatten)]
    pub(super) surroundings: Surroundings,
    #[serde(flatten)]
    pub(super) summary: Summary,
    /// The digests of the history, the logs and the other recorded files.
    pub(super) outputs: BTreeMap<String, u32>,
    /// Set if this run is a replay.
    pub comparison: Option<Comparison>,
}

/// The result of comparing a replay with its original.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Comparison {
    pub is_identical: bool,
    /// The time since the start of the run at which the calls first differed, and the node or program that made them.
    pub diverged_at_ms: Option<u64>,
    pub diverged_in: Option<String>,
    /// A sentence for people.
    pub text: String,
}

impl Execution {
    pub(super) fn new(
        recipe: Recipe,
        variables: Variables,
        surroundings: Surroundings,
        summary: Summary,
        server: &BTreeMap<PathBuf, String>,
        folder: &Path,
    ) -> io::Result<Self> {
        let flags = if let Recipe::Command { flags, .. } = &recipe { &flags[..] } else { &[] };
        let target = flags
            .iter()
            .filter_map(|it| it.strip_prefix("--target="))
            .filter(|it| it.starts_with('/'));
        let others =
            target.chain([OWN_PROGRAM]).filter_map(|it| Some((it.into(), digest(it.as_ref())?)));
        let server = server.clone().into_iter().filter(|(file, _)| !file.starts_with(TEMPORARY));
        let programs = server.chain(others).collect();
        let execution = Self {
            recipe,
            variables,
            secret_variables: BTreeMap::new(),
            programs,
            machine: machine(),
            surroundings,
            summary,
            outputs: outputs(folder)?,
            comparison: None,
        };
        Ok(execution.without_secrets())
    }

    /// Replaces the value of each secret variable with its fingerprint.
    pub fn without_secrets(mut self) -> Self {
        self.variables.0.retain(|name, value| {
            let secret =
                value.as_ref().filter(|it| !INHERITED.contains(&&**name) && is_secret(name, it));
            self.secret_variables.extend(secret.map(|it| (name.clone(), fingerprint(it))));
            secret.is_none()
        });
        self
    }

    /// The stored variables, and the secret ones from this process's environment.
    pub fn variables_for_replay(&self) -> Result<Variables, SetupError> {
        let own = self.secret_variables.keys().map(|it| (it.clone(), std::env::var(it).ok()));
        let missing: Vec<_> = own.clone().filter(|it| it.1.is_none()).map(|it| it.0).collect();
        if !missing.is_empty() {
            return Err(SetupError::Usage(format!(
                "the replay needs {} in its environment; a run does not store the values of its target file's variables, so set them as in the original run",
                missing.join(" and ")
            )));
        }
        Ok(Variables(self.variables.0.clone().into_iter().chain(own).collect()))
    }

    /// A clause for each secret variable that has another value in this process.
    pub(super) fn changed_variables(&self) -> impl Iterator<Item = String> {
        let changed = self.secret_variables.iter().filter(|(name, then)| {
            std::env::var(name).is_ok_and(|now| fingerprint(&now) != **then)
        });
        changed.map(|(name, _)| format!("the variable {name} is different"))
    }

    /// Returns `None` for a run in real time.
    pub fn read(folder: &Path) -> anyhow::Result<Option<Self>> {
        let path = folder.join(EXECUTION);
        let read = path.exists().then(|| read_json(&path)).transpose();
        read.with_context(|| format!("read {}", path.display()))
    }
}

pub(super) fn machine() -> BTreeMap<String, u32> {
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    let features = read("/proc/cpuinfo")
        .lines()
        .find(|it| it.starts_with("flags"))
        .unwrap_or_default()
        .to_owned();
    let properties = [
        ("kernel", read("/proc/sys/kernel/osrelease")),
        ("CPU", features),
        ("user", nix::unistd::geteuid().to_string()),
    ];
    properties.map(|(name, value)| (name.to_owned(), crc32fast::hash(value.as_bytes()))).into()
}

fn outputs(folder: &Path) -> io::Result<BTreeMap<String, u32>> {
    let mut names =
        vec![HISTORY.to_string(), FAULTS.to_string(), STATUS.to_string(), PROCESSES.to_string()];
    for inner in [LOGS, TRACES] {
        names.extend(
            fs::read_dir(folder.join(inner))?
                .flatten()
                .map(|it| format!("{inner}/{}", it.file_name().display())),
        );
    }
    let hash = |name: String| {
        let (mut file, mut hasher) =
            (BufReader::new(File::open(folder.join(&name))?), crc32fast::Hasher::new());
        while let length @ 1.. = file.fill_buf()?.len() {
            hasher.update(file.buffer());
            file.consume(length);
        }
        Ok((name, hasher.finalize()))
    };
    names.into_iter().filter(|it| folder.join(it).is_file()).map(hash).collect()
}
