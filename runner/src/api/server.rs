//! Says how to start the nodes of the server under test.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde_json::json;
use whitewater_checker::recording::raft_event::Guarantee;
use whitewater_target::{ServerBuild, Target, TargetSource};

use super::error::Error;

/// The server under test: a program and its arguments, or a target file.
///
/// ```
/// use whitewater::Server;
///
/// let server = Server::new("target/debug/kv")
///     .ports(["client", "raft"])
///     .args("--id {id} --data {dir} --listen {host}:{client} --peers {all.raft}")
///     .env("RUST_LOG", "info")
///     .settings("times.election = '500ms'");
/// let the_same = Server::from_file("kv.toml").program("target/debug/kv");
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct Server {
    /// The target file, or the name of a built-in target.
    file: Option<String>,
    program: Option<PathBuf>,
    ports: Vec<String>,
    arguments: Vec<String>,
    /// The values of `--server-arg` in a reproducer.
    pub(super) added_arguments: Vec<String>,
    environment: Vec<(String, String)>,
    settings: Vec<String>,
}

/// A Raft library whose log has events that Whitewater can check. See [`Server::preset`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Preset {
    /// tikv/raft-rs, in the format of slog-term or TiKV.
    RaftRs,
    /// etcd-io/raft.
    EtcdRaft,
    /// hashicorp/raft.
    HashicorpRaft,
}

impl Server {
    /// A server that runs `program`. In an integration test, `env!("CARGO_BIN_EXE_name")` gives the
    /// path of the package's binary `name`.
    ///
    /// The program must stay in the foreground, and keep its data in `{dir}`. A node counts as
    /// started once its first port accepts a connection.
    pub fn new(program: impl AsRef<Path>) -> Self {
        Self { file: None, ..Self::from_file("") }.ports(["port"]).program(program)
    }

    /// A server that a target file describes, as for `whitewater run --target`. It may also be the
    /// name of a built-in target, such as `consul`. The file needs no `[client.*]` section if the
    /// test has its own client.
    ///
    /// A relative path starts at the current folder, which is the package's under `cargo test`.
    pub fn from_file(path: impl AsRef<Path>) -> Self {
        Self {
            added_arguments: Vec::new(),
            file: Some(path.as_ref().display().to_string()),
            program: None,
            ports: Vec::new(),
            arguments: Vec::new(),
            environment: Vec::new(),
            settings: Vec::new(),
        }
    }

    /// Runs this executable instead of the one in the target file.
    pub fn program(self, program: impl AsRef<Path>) -> Self {
        // Each node runs in its own folder. A bare name is looked up on PATH.
        let program = program.as_ref();
        let absolute = std::path::absolute(program).ok().filter(|_| program.iter().count() > 1);
        Self { program: Some(absolute.unwrap_or(program.to_owned())), ..self }
    }

    /// Names the ports that each node listens on. Clients use the first. The default is a single
    /// port named `port`. Only for [`Server::new`].
    pub fn ports<'a>(self, names: impl IntoIterator<Item = &'a str>) -> Self {
        Self { ports: names.into_iter().map(Into::into).collect(), ..self }
    }

    /// Adds arguments, separated by whitespace. Only for [`Server::new`].
    ///
    /// They can contain the placeholders of a target file. With a port named `raft`:
    ///
    /// | Placeholder | Value |
    /// |---|---|
    /// | `{id}`, `{name}` | The node's number and name: `2`, `n2` |
    /// | `{dir}` | Its data folder |
    /// | `{host}`, `{raft}` | Its IP address, and the number of that port |
    /// | `{all.raft}` | `host:port` of every node, in the order of their ids |
    /// | `{others.raft}` | The same without this node |
    ///
    /// A list that is a whole argument becomes one argument per node. Within a longer argument, as
    /// in `--peers={all.raft}`, it is joined with commas.
    pub fn args(mut self, arguments: &str) -> Self {
        self.arguments.extend(arguments.split_whitespace().map(Into::into));
        self
    }

    /// Adds one argument, which may contain spaces and placeholders. Only for [`Server::new`].
    pub fn arg(mut self, argument: impl Into<String>) -> Self {
        self.arguments.push(argument.into());
        self
    }

    /// Sets an environment variable for every node. It overrides the target file's.
    ///
    /// The value is used as it is, unless it contains `{trace}` or `{snapshot_entries}`. Then its
    /// placeholders are expanded, which is only for [`Server::new`].
    pub fn env(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        let (name, value) = (name.into(), value.into());
        self.environment.retain(|(other, _)| *other != name);
        if ["{trace}", "{snapshot_entries}"].iter().any(|it| value.contains(it)) {
            return self.set(&format!("env.{}", json!(name)), value);
        }
        self.environment.push((name, value));
        self
    }

    /// Takes Raft events from the log that a Raft library writes at the info level. Only for [`Server::new`].
    pub fn preset(self, preset: Preset) -> Self {
        self.set(
            "events.preset",
            match preset {
                Preset::RaftRs => "raft-rs",
                Preset::EtcdRaft => "etcd-raft",
                Preset::HashicorpRaft => "hashicorp-raft",
            },
        )
    }

    /// Says that the nodes write a trace of Raft events to the file in the environment variable `variable`, as
    /// the crate `whitewater-trace` does. `docs/events.md` in Whitewater's repository explains the
    /// guarantees. Only for [`Server::new`].
    pub fn trace(self, variable: &str, guarantees: impl IntoIterator<Item = Guarantee>) -> Self {
        let names = Vec::from_iter(guarantees.into_iter().map(Guarantee::name));
        self.env(variable, "{trace}").set("events.trace.guarantees", names)
    }

    /// Claims that the server survives `power`, `power-strict`, `clock`, `io`, `first-start`, `joining` or `replacement`,
    /// which adds those faults to a run. Only for [`Server::new`].
    pub fn survives<'a>(self, claims: impl IntoIterator<Item = &'a str>) -> Self {
        self.set("promises.survives", Vec::from_iter(claims))
    }

    /// Extra arguments for a node that was wiped and must join the running cluster. This allows membership
    /// faults to wipe a node. Only for [`Server::new`].
    pub fn rejoin_args(self, arguments: &str) -> Self {
        self.set("admin.rejoin_arguments", Vec::from_iter(arguments.split_whitespace()))
    }

    fn set(self, key: &str, value: impl Into<serde_json::Value>) -> Self {
        self.settings(&format!("{key} = {}", value.into()))
    }

    /// Adds TOML with any other keys of a target file, such as `[files]`, `[status.log]` or
    /// `[promises]`. `docs/reference/target-file.md` in Whitewater's repository lists them. Only for [`Server::new`].
    ///
    /// Repeated calls are merged. A later value replaces an earlier one, except that `survives`, `panics`,
    /// `[[errors]]` and `[[known]]` add up.
    pub fn settings(mut self, toml: &str) -> Self {
        self.settings.push(format!("{toml}\n"));
        self
    }

    pub(super) fn build(&self) -> ServerBuild {
        let environment = self.environment.iter().map(|(name, value)| (name.into(), value.into()));
        let program = self.program.clone();
        let environment = environment.collect();
        let arguments = self.added_arguments.iter().map(Into::into).collect();
        ServerBuild { program, environment, arguments, ..ServerBuild::default() }
    }

    /// Loads the target, which need not have a client.
    pub(super) fn load(&self) -> Result<Arc<dyn Target>, Error> {
        let is_described =
            !self.ports.is_empty() || !self.arguments.is_empty() || !self.settings.is_empty();
        let parts = [vec![self.to_toml()], self.settings.clone()].concat();
        let name = self.program.as_deref().and_then(Path::file_name);
        let name = name.unwrap_or_default().to_string_lossy();
        let source = match &self.file {
            None => TargetSource::Parts { name: &name, parts: &parts },
            Some(file) if !is_described => TargetSource::Name(file),
            Some(file) => {
                return Err(Error::Config(format!(
                    "ports, arguments, presets, traces and other settings are only for `Server::new`; put them into {file}"
                )));
            }
        };
        whitewater_target::load(source, &self.build(), true).map_err(Error::from_setup)
    }

    /// JSON strings and arrays are also valid TOML. [`Self::build`] replaces the first word of the
    /// command, so that braces in the program's path are not taken for placeholders.
    fn to_toml(&self) -> String {
        let command: Vec<&str> =
            ["server"].into_iter().chain(self.arguments.iter().map(String::as_str)).collect();
        format!("ports = {}\ncommand = {}\n", json!(self.ports), json!(command))
    }

    /// The flags of `whitewater run` that select this server, if there are any that do.
    pub(super) fn to_flags(&self) -> Option<Vec<String>> {
        let file = self.file.as_ref().filter(|_| self.environment.is_empty())?;
        let path = Path::new(file).canonicalize().ok().filter(|path| path.is_file());
        let target = ["--target".into(), path.map_or(file.clone(), |it| it.display().to_string())];
        let server =
            self.program.iter().flat_map(|it| ["--server".into(), it.display().to_string()]);
        let added = self.added_arguments.iter().map(|it| format!("--server-arg={it}"));
        Some(target.into_iter().chain(server).chain(added).collect())
    }
}
