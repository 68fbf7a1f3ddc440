//! Parses the top level of a target file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use serde::de::DeserializeOwned;
use toml::de::{DeTable, DeValue};
use whitewater_checker::internal::coordination::{LEASE, WATCH};
use whitewater_checker::recording::target::{Guarantees, Reads};
use whitewater_checker::run::ranking::KnownFinding;
use whitewater_history::txn::Level;

use super::admin::AdminSection;
use super::client::{ClientSection, TXN};
use super::coordination::CoordinationSection;
use super::error::FileError;
use super::events::EventsSection;
use super::keys::{Build, Isolation, ListTable, Promises, Statuses, Times, Top};
use super::notation::Arguments;
use super::plain::Plain;
use super::reader::{Reader, Value, optional};
use super::request::{Before, ErrorClass, ErrorRule, Exchange, RequestTemplate};
use super::setup::{ServiceSection, service_port};
use super::status::StatusSource;
use crate::choices::Choices;
use crate::faults::FaultPolicy;
use crate::hosts::HostsSection;
use crate::node::SetupStep;
use crate::profile::{Lifecycle, OperationKind, Profile, Readiness, StatusFields};
use crate::template::{
    AllowedNames, List, Scope, Template, Variables, canonical, is_identifier, split_offset,
};
use crate::tls::Tls;

/// The JSON schema of target files, for editors.
pub const SCHEMA: &str = include_str!("schema.generated.json");

/// Target files are short, so a larger file is probably the wrong one.
const FILE_BYTES_MAX: usize = 256 << 10;
/// The maximum number of lists, files, variables or rules.
const ENTRIES_MAX: usize = 64;
/// The maximum number of ports per node, including derived ports.
const PORTS_MAX: usize = 8;
/// Built-in placeholder names, which cannot be used for ports or lists.
const RESERVED: [&str; 13] = [
    "id", "name", "host", "dir", "here", "key", "value", "old", "new", "first", "all", "others",
    "env",
];
/// The default interval between status polls if each poll starts a program.
const PROGRAM_EVERY: Duration = Duration::from_secs(1);
/// Log lines that indicate a bug in any server. Exception tracebacks are not included, because a
/// correct server may log one when a client disconnects.
const PANICS: [&str; 4] =
    ["^panic: ", "^fatal error: ", "Assertion .*failed", "^thread '.*' .*panicked at "];

/// A parsed target file: how to start a third-party server, how to talk to it, and which guarantees
/// to check.
#[derive(Clone, Debug)]
pub struct TargetFile {
    /// The file name. `lines` has the line number of each top-level key, of the kind of client,
    /// and of each key of the client, admin and promises tables.
    pub(crate) file: String,
    pub(crate) lines: BTreeMap<String, usize>,
    pub(crate) text: String,
    pub(crate) profile: Profile,
    pub(crate) command: Arguments,
    /// Extra arguments for the first start of the first node.
    pub(crate) bootstrap: Option<Arguments>,
    /// Extra arguments for the first start of every node except the first.
    pub(crate) join: Option<Arguments>,
    /// Commands to run before a node's first start: for the first node, and for the others.
    pub(crate) prepare: [Vec<Arguments>; 2],
    pub(crate) steps: BTreeMap<SetupStep, Vec<Arguments>>,
    /// The steps that are written as requests instead.
    pub(crate) setup_requests: BTreeMap<SetupStep, Vec<Before>>,
    pub(crate) services: Vec<ServiceSection>,
    pub(crate) hosts: Option<Arc<HostsSection>>,
    pub(crate) variables: Variables,
    pub(crate) tls: Option<Arc<Tls>>,
    #[cfg(feature = "grpc")]
    pub(crate) api: Arc<crate::protobuf::Api>,
    /// The request of an HTTP readiness check, if it needs TLS or headers.
    pub(crate) ready_request: Option<Exchange>,
    /// The path and contents of each file to write.
    pub(crate) files: Vec<(Template, Template)>,
    pub(crate) lists: BTreeMap<String, List>,
    pub(crate) env: Vec<(String, Template)>,
    pub(crate) client: Option<ClientSection>,
    pub(crate) coordination: CoordinationSection,
    /// The isolation level, or `None` if the client has no transactions.
    pub(crate) consistency: Option<Level>,
    /// Send requests only to the leader, because a follower's response would look like a lost
    /// write.
    pub(crate) to_leader: bool,
    /// The first matching rule applies.
    pub(crate) errors: Vec<ErrorRule>,
    pub(crate) status: Option<StatusSource>,
    pub(crate) state: Option<Exchange>,
    pub(crate) build: Option<BuildSection>,
    pub(crate) events: EventsSection,
    pub(crate) admin: AdminSection,
    pub(crate) policy: FaultPolicy,
    pub(crate) choices: Choices,
    pub(crate) per_node: Vec<String>,
    pub(crate) known: Vec<KnownFinding>,
    pub(crate) liveness: Option<Duration>,
    /// How soon a leader without a majority must give up its role.
    pub(crate) step_down: Option<Duration>,
    /// Whether a term may have several leaders.
    pub(crate) shares_terms: bool,
    pub(crate) syncs_first_boot: bool,
    /// A sentence for each key that is accepted but not used.
    pub(crate) warnings: Vec<String>,
}

impl TargetFile {
    /// The TLS settings of the clients' port.
    #[cfg(any(feature = "etcd", feature = "postgres"))]
    pub(crate) fn client_tls(&self) -> Option<Arc<Tls>> {
        self.tls.clone().filter(|tls| tls.ports.contains(&self.profile.ports[0]))
    }

    /// Every request that the file defines.
    pub(super) fn exchanges(&self) -> impl Iterator<Item = &Exchange> {
        let mut all: Vec<&Exchange> =
            self.admin.requests.values().chain(&self.state).chain(&self.ready_request).collect();
        if let Some(ClientSection::Requests(requests)) = &self.client {
            all.extend(requests.values());
        }
        all.extend(self.status.iter().filter_map(StatusSource::request));
        all.extend(self.admin.members.iter().map(|it| &it.exchange));
        all.extend(self.admin.faults.iter().flat_map(|it| it.stop.iter().chain([&it.start])));
        all.extend(self.coordination.requests.values().map(|it| &it.exchange));
        all.extend(self.setup_requests.values().flatten().map(|it| &it.exchange));
        all.into_iter().flat_map(|it| it.before.iter().map(|before| &before.exchange).chain([it]))
    }

    /// Whether a node's commands, environment or files use the built-in placeholder `{word}`.
    pub(crate) fn uses(&self, word: &str) -> bool {
        let is_declared =
            self.lists.contains_key(word) || self.profile.ports.iter().any(|port| port == word);
        let steps = self.prepare.iter().chain(self.steps.values()).flatten();
        let commands = steps.chain([&self.command]).chain(&self.bootstrap).chain(&self.join);
        let words = commands.chain(&self.admin.rejoin_arguments).flat_map(|it| &it.words);
        let texts = self.files.iter().map(|(_, text)| text);
        let mut texts = texts.chain(self.env.iter().map(|(_, text)| text)).chain(words);
        !is_declared && texts.any(|text| text.uses(word))
    }
}

/// The `[build]` section.
#[derive(Clone, Debug)]
pub(crate) struct BuildSection {
    /// Runs in the target file's folder.
    pub(crate) command: Arguments,
    /// Relative to that folder.
    pub(crate) program: PathBuf,
    pub(crate) within: Duration,
}

/// Deserializes another TOML file, such as whitewater.toml, with the same style of error messages.
///
/// # Errors
/// Returns the first problem in the file.
pub fn from_toml<T: DeserializeOwned>(file: &str, text: &str) -> Result<T, FileError> {
    check_size(file, text)?;
    toml::from_str(text).map_err(|error| FileError::from_toml(file, text, &error))
}

pub(super) fn check_size(file: &str, text: &str) -> Result<(), FileError> {
    let bytes = text.len();
    if bytes <= FILE_BYTES_MAX {
        return Ok(());
    }
    let message = format!(
        "the file has {bytes} bytes, but the limit is {FILE_BYTES_MAX}; is this the right \
         file?"
    );
    Err(FileError::whole(file, message, None))
}

/// Parses a target file. `file` is the name to use in messages, and `environment` resolves
/// `{env.VAR}`.
///
/// # Errors
/// Returns the first problem in the file.
pub fn read(
    file: &str,
    text: &str,
    environment: &dyn Fn(&str) -> Option<String>,
) -> Result<TargetFile, FileError> {
    let description = read_without_client(file, text, environment)?;
    if description.client.is_some()
        || description.profile.manner.is_wired
        || description.profile.tells.leads
    {
        return Ok(description);
    }
    let help = "add one of [client.http], [client.grpc], [client.resp], [client.shim], [client.command], \
                     [client.etcd] or [client.postgres]; to test only elections, add a [status.*] section \
                     with `leads` instead";
    Err(FileError::whole(file, "a `[client.*]` section is missing", Some(help.into())))
}

/// Like [`read`], but the `[client.*]` section is optional.
pub(crate) fn read_without_client(
    file: &str,
    text: &str,
    environment: &dyn Fn(&str) -> Option<String>,
) -> Result<TargetFile, FileError> {
    check_size(file, text)?;
    let whole = DeTable::parse(text).map_err(|error| FileError::from_toml(file, text, &error))?;
    read_table(file, text, whole.get_ref(), environment)
}

/// Reads a parsed document, whose spans refer to `text`.
pub(super) fn read_table(
    file: &str,
    text: &str,
    table: &DeTable<'_>,
    environment: &dyn Fn(&str) -> Option<String>,
) -> Result<TargetFile, FileError> {
    let mut reader = Reader::new(file, text, environment);
    reader.has_only(table, &Top::SECTION.names())?;
    let is_wired = reader.value(table, &Top::KIND)?;
    if !table.contains_key(Top::COMMAND.name) {
        return Err(reader.missing(&Top::COMMAND, None));
    }
    [reader.ports, reader.lists] = reader.names(table)?;
    match is_wired {
        true => reader.reject_non_maelstrom_keys(table)?,
        false if reader.ports.is_empty() => return Err(reader.missing(&Top::PORTS, None)),
        false => {}
    }
    reader.declare_cluster_variables(table)?;
    let choices = reader.declare_choices(table)?;
    let mut description = TargetFile {
        per_node: reader.per_node(table, &choices)?,
        choices,
        ..reader.description(table, is_wired)?
    };
    reader.check_consistent(table, &description)?;
    reader.report_unused_keys(table, &mut description);
    Ok(description)
}

/// Collects the placeholders with an offset, such as `http+10000`, from all strings in a value.
fn collect_offset_names(value: &Value<'_>, names: &mut BTreeSet<String>) {
    match value.get_ref() {
        DeValue::String(text) => {
            names.extend(Template::parse(text).offset_names().map(str::to_owned))
        }
        DeValue::Array(list) => list.iter().for_each(|value| collect_offset_names(value, names)),
        DeValue::Table(table) => {
            table.values().for_each(|value| collect_offset_names(value, names))
        }
        _ => {}
    }
}

impl Reader<'_> {
    /// Collects the names that placeholders can refer to: the ports, followed by any derived ports,
    /// and the lists.
    fn names(&self, table: &DeTable<'_>) -> Result<[Vec<String>; 2], FileError> {
        let port = |port| Ok((self.string(port, "a string")?, port.span()));
        let ports =
            optional(table, &Top::PORTS, |ports| self.list(ports, port))?.unwrap_or_default();
        let is_derived = |name: &str, ports: &[(&str, _)]| {
            split_offset(name).is_some_and(|(base, _)| ports.iter().any(|(port, _)| *port == base))
        };
        // The first port is the clients', and is never derived.
        let is_own = |(name, _): &(&str, _)| *name == ports[0].0 || !is_derived(name, &ports);
        let (ports, declared): (Vec<_>, Vec<_>) = ports.iter().cloned().partition(is_own);
        let mut derived: BTreeSet<String> =
            declared.iter().map(|(name, _)| canonical(name)).collect();
        table.values().for_each(|value| collect_offset_names(value, &mut derived));
        derived.retain(|name| is_derived(name, &ports));
        let lists =
            optional(table, &Top::LISTS, |lists| self.entries(lists))?.into_iter().flatten();
        let lists: Vec<_> = lists.map(|(name, _)| (&**name.get_ref(), name.span())).collect();
        let mut seen = BTreeSet::new();
        let all = ports.iter().map(|port| (port, "port"));
        for ((word, span), what) in all.chain(lists.iter().map(|list| (list, "list"))) {
            let message = match *word {
                word if !is_identifier(word) => format!(
                    "invalid {what} name: use letters, digits and _, and start with a letter"
                ),
                word if RESERVED.contains(&word) => {
                    format!(
                        "`{word}` cannot be a {what} name, because {{{word}}} is a built-in \
                         placeholder"
                    )
                }
                word if !seen.insert(word) => {
                    format!("the name `{word}` is used twice; each port and list needs its own")
                }
                _ => continue,
            };
            return Err(self.error(span.clone(), message));
        }
        let count = |key: &str| match table.get(key).map(|it| it.get_ref()) {
            Some(DeValue::Array(list)) => list.len(),
            Some(DeValue::Table(table)) => table.len(),
            _ => 0,
        };
        let counted = ["lists", "files", "errors", "panics", "env", "faults", "known"];
        let spare = table.get("admin").and_then(|it| it.get_ref().get("readdress_port"));
        if ports.len() + derived.len() + count("services") + usize::from(spare.is_some())
            > PORTS_MAX
            || counted.iter().any(|key| count(key) > ENTRIES_MAX)
        {
            let message = format!(
                "too many entries: the limits are {PORTS_MAX} ports and services, and {ENTRIES_MAX} each of \
                 lists, files, variables, errors, panics, faults and known findings"
            );
            return Err(FileError::whole(self.file, message, None));
        }
        let [ports, lists] =
            [ports, lists].map(|all| all.into_iter().map(|(name, _)| name.to_owned()));
        Ok([ports.chain(derived).collect(), lists.collect()])
    }

    /// Rejects keys that do not apply to Maelstrom nodes.
    fn reject_non_maelstrom_keys(&self, table: &DeTable<'_>) -> Result<(), FileError> {
        for (key, help) in [
            ("ports", "remove `ports`"),
            ("client", "remove it: clients use Maelstrom's lin-kv workload"),
            ("status", "use [status.wire], which reads the status from the messages between nodes"),
            ("state", "remove it: Maelstrom nodes cannot be queried for their state"),
            ("admin", "remove it: Maelstrom has no admin requests"),
            ("faults", "remove it: Maelstrom nodes have no address to send a request to"),
            ("headers", "remove it: Maelstrom nodes get no HTTP requests"),
            (WATCH, "remove it: Maelstrom has no watches"),
            (LEASE, "remove it: Maelstrom has no leases"),
            ("grpc", "remove it: Maelstrom nodes get no gRPC calls"),
            ("hosts", "remove it: Maelstrom nodes run on this machine"),
            ("tls", "remove it: Maelstrom nodes have no connections"),
            ("services", "remove it: Maelstrom nodes can only talk to each other"),
            ("ready", "remove it: a node is ready when it has replied to `init`"),
        ] {
            let Some((name, value)) = table.get_key_value(key) else { continue };
            let span = match value.get_ref() {
                DeValue::Array(list) => list.first().map(|first| first.span()),
                DeValue::Table(own) if key == "status" => {
                    let is_polled =
                        own.keys().any(|key| !["wire", "every"].contains(&&**key.get_ref()));
                    is_polled.then(|| self.header(value))
                }
                DeValue::Table(_) => Some(self.header(value)),
                _ => Some(name.span()),
            };
            if let Some(span) = span {
                let message = format!(
                    "`{key}` cannot be used with `kind = \"maelstrom\"`, whose nodes communicate \
                     over stdin and stdout"
                );
                return Err(self.error(span, message).with_help(help));
            }
        }
        Ok(())
    }

    fn shares_terms(&self, table: &DeTable<'_>) -> Result<bool, FileError> {
        let promises = table.get(Top::PROMISES.name).and_then(|it| it.get_ref().as_table());
        Ok(!self.value(promises, &Promises::ONE_LEADER_PER_TERM)?)
    }

    fn error_rules(&self, table: &DeTable<'_>) -> Result<Vec<ErrorRule>, FileError> {
        let client = table.get("client").and_then(|it| it.get_ref().as_table());
        let has_requests = ["http", "grpc", "resp", "command"]
            .into_iter()
            .any(|kind| client.is_some_and(|it| it.contains_key(kind)));
        let errors = |rules| self.list(rules, |rule| self.error_rule(rule, has_requests));
        Ok(optional(table, &Top::ERRORS, errors)?.unwrap_or_default())
    }

    fn description(&self, table: &DeTable<'_>, is_wired: bool) -> Result<TargetFile, FileError> {
        let mut requests = self.for_requests(table)?;
        let errors = self.error_rules(table)?;
        let status = optional(table, &Top::STATUS, |it| requests.status(it, is_wired))?.flatten();
        let (status, status_fields) =
            status.map(|(status, status_fields)| (Some(status), status_fields)).unwrap_or_default();
        let has_mismatch_rule = errors.iter().any(|rule| rule.means == ErrorClass::Mismatch);
        let client = |client| requests.client(client, status_fields.leads, has_mismatch_rule);
        let (client, to_leader) = optional(table, &Top::CLIENT, client)?.unzip();
        if let Some(ClientSection::Shim(command, _)) = &client {
            requests.shim = Some(command.clone());
        }
        let known = self.node_names();
        let commands = |key| optional(table, key, |it| self.commands(it, &known));
        let mut profile = self.profile(table, is_wired, client.as_ref(), status_fields)?;
        let services = self.services(table)?;
        let is_stale = profile.promised.reads == Reads::Stale;
        let consistency = self.consistency(table, client.as_ref(), is_stale)?;
        let state = |state| requests.state(state, status.is_some(), is_stale);
        let state = optional(table, &Top::STATE, state)?.flatten();
        let others = commands(&Top::PREPARE)?.unwrap_or_default();
        let first = commands(&Top::PREPARE_FIRST)?.unwrap_or_else(|| others.clone());
        let (steps, setup_requests) = requests.setup_steps(table)?;
        let env = optional(table, &Top::ENV, |env| self.entries(env))?.into_iter().flatten();
        let env = env.map(|(name, it)| Ok((name.get_ref().to_string(), self.text(it, &known)?)));
        let times = table.get("times").and_then(|times| times.get_ref().as_table());
        let admin = requests.admin(table, status.as_ref(), status_fields)?;
        let declared = self.ports.iter().filter(|port| split_offset(port).is_none()).count();
        let reserved = services.iter().map(|it| service_port(&it.name)).chain(admin.spare_port());
        profile.ports.splice(declared..declared, reserved);
        Ok(TargetFile {
            coordination: requests.coordination(table, client.as_ref())?,
            ready_request: requests.ready_request(&profile.manner.ready),
            variables: requests.variables,
            tls: requests.tls,
            #[cfg(feature = "grpc")]
            api: requests.api,
            setup_requests,
            services,
            hosts: self.hosts(table)?,
            events: self.events_of_file(table)?,
            policy: self.fault_policy(table, profile.promised.persistent, &admin)?,
            admin,
            warnings: Vec::new(),
            choices: Choices::new(),
            per_node: Vec::new(),
            known: self.known(table)?,
            step_down: self.get(times, &Times::STEP_DOWN)?,
            shares_terms: self.shares_terms(table)?,
            liveness: self.get(times, &Times::LIVENESS)?,
            syncs_first_boot: self.value(table, &Top::SYNC_FIRST_BOOT)?,
            file: self.file.to_owned(),
            text: self.text.to_owned(),
            lines: self.lines(table),
            profile,
            command: self.arguments(&table[Top::COMMAND.name], &known)?,
            bootstrap: optional(table, &Top::BOOTSTRAP, |it| self.arguments(it, &known))?,
            join: optional(table, &Top::JOIN, |join| self.arguments(join, &known))?,
            prepare: [first, others],
            steps,
            files: self.files(table)?,
            lists: optional(table, &Top::LISTS, |it| self.parse_lists(it))?.unwrap_or_default(),
            env: env.collect::<Result<_, _>>()?,
            client,
            consistency,
            to_leader: to_leader.unwrap_or(false),
            errors,
            status,
            state,
            build: optional(table, &Top::BUILD, |build| self.build(build))?,
        })
    }

    fn ready_request(&self, ready: &Readiness) -> Option<Exchange> {
        let Readiness::Answers { path, .. } = ready else { return None };
        let (tls, headers) = (self.tls_for(None), self.headers.clone());
        let is_needed = tls.is_some() || !headers.is_empty();
        let request = RequestTemplate::Http {
            method: "GET",
            path: Template::literal(path),
            body: None,
            headers,
        };
        is_needed.then(|| Exchange { tls, ..Exchange::new("ready", request, 0..0) })
    }

    /// Rejects sections that do not fit together.
    fn check_consistent(
        &self,
        table: &DeTable<'_>,
        description: &TargetFile,
    ) -> Result<(), FileError> {
        let trace = table.get("events").and_then(|events| events.get_ref().get("trace"));
        if let Some(trace) = trace.filter(|_| !description.uses("trace")) {
            let error = self.error(trace.span(), "the nodes are not told where to write the trace");
            return Err(error.with_help("use {trace} in `command`, `env` or [files]"));
        }
        self.check_client(table, description)
    }

    /// Parses `consistency` in `[promises]`. Maelstrom nodes have no client section, and have
    /// transactions only if they declare a level.
    fn consistency(
        &self,
        table: &DeTable<'_>,
        client: Option<&ClientSection>,
        is_stale: bool,
    ) -> Result<Option<Level>, FileError> {
        let has_transactions = client.map(|client| client.has(TXN));
        let declared =
            table.get("promises").and_then(|it| it.get_ref().get(Promises::CONSISTENCY.name));
        let Some(declared) = declared else {
            let default = if is_stale { Level::Serializable } else { Level::default() };
            return Ok((has_transactions == Some(true)).then_some(default));
        };
        let level = Isolation::read(self, declared)?;
        if has_transactions == Some(false) {
            let message = "`consistency` is about transactions, but the client has none";
            let help = "add a `txn` request or a `begin` statement, or list \"txn\" in the shim's `operations`";
            return Err(self.error(declared.span(), message).with_help(help));
        }
        Ok(Some(level))
    }

    fn check_client(&self, table: &DeTable<'_>, description: &TargetFile) -> Result<(), FileError> {
        match (&description.client, &description.errors[..], table.get("errors")) {
            (Some(ClientSection::Etcd(..)), [_, ..], Some(rules)) => {
                let first = rules.get_ref().get(0).unwrap_or(rules);
                let message = "[[errors]] cannot be used with [client.etcd], which classifies \
                     etcd's errors itself";
                Err(self.error(first.span(), message).with_help("remove [[errors]]"))
            }
            _ => Ok(()),
        }
    }

    /// Builds the target's static properties.
    fn profile(
        &self,
        table: &DeTable<'_>,
        is_wired: bool,
        client: Option<&ClientSection>,
        status_fields: StatusFields,
    ) -> Result<Profile, FileError> {
        let promises = optional(table, &Top::PROMISES, |it| self.table(it, Promises::SECTION))?;
        let times = optional(table, &Top::TIMES, |it| self.table(it, Times::SECTION))?;
        let every = if status_fields.source == "command" {
            PROGRAM_EVERY
        } else {
            Lifecycle::default().poll_every
        };
        let status = optional(table, &Top::STATUS, |it| self.entries(it))?;
        let lifecycle = Lifecycle {
            is_wired,
            one_by_one: self.value(table, &Top::ORDER)?,
            ready: self.value(table, &Top::READY)?,
            ready_within: self.value(times, &Times::RESTART)?,
            stop: self.value(table, &Top::STOP)?,
            stop_within: self.value(table, &Top::STOP_WITHIN)?,
            election: self.value(times, &Times::ELECTION)?,
            poll_every: self.get(status, &Statuses::EVERY)?.unwrap_or(every),
        };
        let panic = |pattern| self.pattern(pattern, &self.global_names());
        let panics =
            optional(table, &Top::PANICS, |panics| self.list(panics, panic))?.unwrap_or_default();
        let panics = panics.iter().filter_map(|it| it.compile(&Scope::EMPTY).ok());
        let panics = panics.map(|pattern| pattern.as_str().to_owned());
        let is_lin_kv = promises.is_none_or(|promises| !promises.contains_key("consistency"));
        Ok(Profile {
            ports: self.ports.clone(),
            ports_apart: !is_wired,
            offers: match client {
                Some(client) => client.operations(),
                // Maelstrom's lin-kv has a cas, but its txn-list-append does not.
                None => is_lin_kv.then_some(OperationKind::Cas).into_iter().collect(),
            },
            tells: status_fields,
            // Maelstrom nodes are assumed to keep their state in memory only.
            promised: Guarantees {
                reads: self.value(promises, &Promises::READS)?,
                persistent: self.get(promises, &Promises::PERSISTENT)?.unwrap_or(!is_wired),
            },
            manner: lifecycle,
            traces: false,
            panics: PANICS.iter().map(|it| (*it).to_owned()).chain(panics).collect(),
        })
    }

    /// The placeholders that are available outside the context of a node.
    fn global_names(&self) -> AllowedNames<'static> {
        AllowedNames { words: &["here"], ..AllowedNames::NONE }
    }

    /// Parses `[lists]`.
    fn parse_lists(&self, value: &Value<'_>) -> Result<BTreeMap<String, List>, FileError> {
        let known =
            AllowedNames { lists: &[], words: &["here"], others: false, ..self.node_names() };
        let list = |value: &Value<'_>| {
            let (each, between) = match value.get_ref().is_table() {
                true => {
                    let table = self.table(value, ListTable::SECTION)?;
                    let between =
                        optional(table, &ListTable::BETWEEN, |it| self.string(it, "a string"))?;
                    (self.required(table, &ListTable::EACH, value.span())?, between)
                }
                false => (value, None),
            };
            let expected = "a string, or a table with `each` and `between`";
            // Entries that end with a newline need no separator.
            let usual = if self.string(each, expected)?.ends_with('\n') { "" } else { "," };
            let between = between.unwrap_or(usual).to_owned();
            Ok(List { each: self.text(each, &known)?, between })
        };
        let lists = self.entries(value)?.iter();
        lists.map(|(name, value)| Ok((name.get_ref().to_string(), list(value)?))).collect()
    }

    /// Parses `[files]`.
    fn files(&self, table: &DeTable<'_>) -> Result<Vec<(Template, Template)>, FileError> {
        let known = self.node_names();
        let files =
            optional(table, &Top::FILES, |files| self.entries(files))?.into_iter().flatten();
        let file = |(path, text): (&toml::Spanned<toml::de::DeString<'_>>, &Value<'_>)| {
            let name = path.get_ref();
            let span = path.span();
            if !name.starts_with("{dir}/") || name.split('/').any(|part| part == "..") {
                let error =
                    self.error(span, "files can be written only inside the node's data folder");
                return Err(error.with_help("start the path with {dir}/ and do not use `..`"));
            }
            Ok((self.validated(Template::parse(name), span, &known)?, self.text(text, &known)?))
        };
        files.map(file).collect()
    }

    fn build(&self, value: &Value<'_>) -> Result<BuildSection, FileError> {
        let table = self.table(value, Build::SECTION)?;
        let command = self.required(table, &Build::COMMAND, value.span())?;
        let program = self.required(table, &Build::PROGRAM, value.span())?;
        Ok(BuildSection {
            command: self.arguments(command, &self.global_names())?,
            program: self.string(program, "a string")?.into(),
            within: self.value(table, &Build::TIMEOUT)?,
        })
    }

    fn lines(&self, table: &DeTable<'_>) -> BTreeMap<String, usize> {
        let clients = table.get("client").and_then(|clients| clients.get_ref().as_table());
        let kinds = clients.into_iter().flatten();
        let clients = clients.into_iter().flat_map(|clients| clients.values());
        let of_clients = clients.filter_map(|client| client.get_ref().as_table()).flatten();
        let line = |at: usize| self.text[..at].matches('\n').count() + 1;
        // Top-level keys come last, so that they take precedence.
        let admin = table.get("admin").and_then(|admin| admin.get_ref().as_table());
        let promises = table.get("promises").and_then(|promises| promises.get_ref().as_table());
        let keys = [promises, admin].into_iter().flatten().flatten();
        let keys = keys.chain(kinds).chain(of_clients).chain(table);
        keys.map(|(key, _)| (key.get_ref().to_string(), line(key.span().start))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_with_an_offset_becomes_a_port_of_its_own() {
        let text = |request: &str| {
            format!(
                "ports = ['http', 'http+1', 'raft']\ncommand = 'x {{http + 10000}} {{all.raft-1}} {{id-1}}'\n\
                 [client.http]\nread = {{ get = '/{{key}}{request}' }}\nwrite = {{ get = '/{{key}}/{{value}}' }}\n"
            )
        };
        let description =
            read("x.toml", &text(""), &|_| None).unwrap_or_else(|error| panic!("{error}"));
        let profile = &description.profile;
        assert_eq!(profile.ports, ["http", "raft", "http+1", "http+10000", "raft-1"]);
        let reservation = whitewater_processes::Reservation::alone(profile.ports_from(7_100));
        let addresses = BTreeMap::from([(1, profile.node_address(&reservation, 1))]);
        let words =
            description.command.fill(&Scope { addresses: &addresses, node: 1, ..Scope::EMPTY });
        let below_raft = format!("10.0.0.1:{}", addresses[&1].port("raft").unwrap() - 1);
        assert_eq!(words, ["x", "17100", &below_raft, "0"]);
        let error = read("x.toml", &text("{http+1}"), &|_| None).unwrap_err();
        assert!(error.says.contains("cannot have an offset here"), "{error}");
    }

    #[test]
    fn line_numbers_are_recorded_for_top_level_and_client_keys() {
        let text = "ports = [\"http\"]\ncommand = \"x\"\n\n[client.http]\nread = { get = \"/{key}\" }\n\
                    write = { get = \"/{key}/{value}\" }\n\n[[errors]]\nstatus = 500\nmeans = 'refused'\n";
        let lines = read("x.toml", text, &|_| None).unwrap_or_else(|error| panic!("{error}")).lines;
        let keys = ["ports", "command", "client", "read", "errors", "cas", "status"];
        let lines = keys.map(|key| lines.get(key).copied());
        assert_eq!(lines, [Some(1), Some(2), Some(4), Some(5), Some(8), None, None]);
    }
}
