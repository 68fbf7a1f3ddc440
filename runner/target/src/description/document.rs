//! The whole file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use serde::de::DeserializeOwned;
use toml::de::{DeTable, DeValue};
use whitewater_checker::target::{Promised, Reads};

use super::client::Client;
use super::exchange::{ErrorRule, Exchange, Means};
use super::flaw::Flaw;
use super::notation::{Arguments, SIGN, SIGNAL, TIME, readiness, signal, time};
use super::reader::{Reader, Value, at};
use super::status::Status;
use crate::node::Step;
use crate::profile::{Manner, Offer, Profile, Readiness, Tells};
use crate::template::{List, Scope, Template, Vocabulary, canonical, is_identifier, split_offset};

/// The JSON schema of a description, for editors; `tests/descriptions.rs` holds it to what is read here.
pub const SCHEMA: &str = include_str!("schema.json");

/// Such a file has a few lines; what is larger is another one.
const DESCRIPTION_BYTES_MAX: usize = 256 << 10;
/// More lists, files or rules than this are a mistake.
const ENTRIES_MAX: usize = 64;
/// More ports of a node than this are a mistake.
const PORTS_MAX: usize = 8;
/// What ports and lists cannot be called, as it means something else.
const RESERVED: [&str; 13] = [
    "id", "name", "host", "dir", "here", "key", "value", "old", "new", "first", "all", "others",
    "env",
];
/// A program that takes longer is not built because it is tested.
const BUILT_WITHIN: Duration = Duration::from_secs(600);
/// How often nodes are asked for their status where a program is run for it.
const PROGRAM_EVERY: Duration = Duration::from_secs(1);
/// What a server's log says only where it is broken, whatever server it is. An exception's traceback is none of
/// these: a server that a client has hung up on may well log one.
const PANICS: [&str; 4] =
    ["^panic: ", "^fatal error: ", "Assertion .*failed", "^thread '.*' .*panicked at "];

const KEYS: &str = "kind ports command join order prepare prepare_first setup join_after setup_last after_start files \
                    lists env stop stop_within ready panics client errors status state promises times build";

/// A server that is not ours: how it is started, how clients talk to it, and what may be held against it.
#[derive(Clone, Debug)]
pub struct Description {
    /// Its file, and the lines of keys at its top and in the table of its client.
    pub(crate) file: String,
    pub(crate) lines: BTreeMap<String, usize>,
    pub(crate) profile: Profile,
    pub(crate) command: Arguments,
    /// Arguments that are added at the first start of every node but the first.
    pub(crate) join: Option<Arguments>,
    /// Commands before a node's first start: of the first node, and of others.
    pub(crate) prepare: [Vec<Arguments>; 2],
    pub(crate) steps: BTreeMap<Step, Vec<Arguments>>,
    /// Paths and texts.
    pub(crate) files: Vec<(Template, Template)>,
    pub(crate) lists: BTreeMap<String, List>,
    pub(crate) env: Vec<(String, Template)>,
    pub(crate) client: Option<Client>,
    /// Only the leader is asked, as what others answer cannot be told from a lost change.
    pub(crate) to_leader: bool,
    /// The first that fits counts.
    pub(crate) errors: Vec<ErrorRule>,
    pub(crate) status: Option<Status>,
    pub(crate) state: Option<Exchange>,
    pub(crate) build: Option<Build>,
}

/// How the program is built before it is tested.
#[derive(Clone, Debug)]
pub(crate) struct Build {
    /// In the folder of the file.
    pub(crate) command: Arguments,
    /// Below that folder.
    pub(crate) program: PathBuf,
    pub(crate) within: Duration,
}

/// Reads a file of tables into what it says: what else than descriptions the tool is told in TOML.
///
/// # Errors
/// The first thing that is wrong with it.
pub fn tables<T: DeserializeOwned>(file: &str, text: &str) -> Result<T, Flaw> {
    has_bounds(file, text)?;
    toml::from_str(text).map_err(|error| Flaw::of_toml(file, text, &error))
}

fn has_bounds(file: &str, text: &str) -> Result<(), Flaw> {
    let bytes = text.len();
    if bytes <= DESCRIPTION_BYTES_MAX {
        return Ok(());
    }
    let says = format!(
        "{bytes} bytes are more than the {DESCRIPTION_BYTES_MAX} that such a file may have"
    );
    Err(Flaw::whole(file, says, None))
}

/// Reads a description. `file` is what messages call it; `environment` is asked for `{env.VAR}`.
///
/// # Errors
/// The first thing that is wrong with it.
pub fn read(
    file: &str,
    text: &str,
    environment: &dyn Fn(&str) -> Option<String>,
) -> Result<Description, Flaw> {
    has_bounds(file, text)?;
    let whole = DeTable::parse(text).map_err(|error| Flaw::of_toml(file, text, &error))?;
    let table = whole.get_ref();
    let (ports, lists) = (Vec::new(), Vec::new());
    let mut reader = Reader { file, text, environment, ports, lists };
    reader.has_only(table, KEYS)?;
    let kinds = [("server", false), ("maelstrom", true)];
    let is_wired = at(table, "kind", |kind| reader.choice(kind, &kinds))?.unwrap_or(false);
    if !table.contains_key("command") {
        return Err(Flaw::missing((file, text), None, "command"));
    }
    [reader.ports, reader.lists] = reader.names(table)?;
    match is_wired {
        true => reader.wired(table)?,
        false if reader.ports.is_empty() => {
            let help = "name the ports that a node listens on, the clients' first: ports = [\"http\", \"raft\"]";
            return Err(Flaw::missing((file, text), None, "ports").helped(help));
        }
        false => {}
    }
    reader.description(table, is_wired)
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
    /// What places may name: ports, and lists.
    fn names(&self, table: &DeTable<'_>) -> Result<[Vec<String>; 2], Flaw> {
        let port = |port| Ok((self.word(port, "a string")?, port.span()));
        let ports = at(table, "ports", |ports| self.list(ports, port))?.unwrap_or_default();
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
        let lists = at(table, "lists", |lists| self.entries(lists))?.into_iter().flatten();
        let lists: Vec<_> = lists.map(|(name, _)| (&**name.get_ref(), name.span())).collect();
        let mut seen = BTreeSet::new();
        let all = ports.iter().map(|port| (port, "port"));
        for ((word, span), what) in all.chain(lists.iter().map(|list| (list, "list"))) {
            let says = match *word {
                word if !is_identifier(word) => format!(
                    "a {what}'s name is made of letters, digits and _, and begins with a letter"
                ),
                word if RESERVED.contains(&word) => {
                    format!("a {what} cannot be called `{word}`: {{{word}}} means something else")
                }
                word if !seen.insert(word) => format!("two things are called `{word}`"),
                _ => continue,
            };
            return Err(self.flaw(span.clone(), says));
        }
        let count = |key: &str| match table.get(key).map(|it| it.get_ref()) {
            Some(DeValue::Array(list)) => list.len(),
            Some(DeValue::Table(table)) => table.len(),
            _ => 0,
        };
        let counted = ["lists", "files", "errors", "panics", "env"];
        if ports.len() + derived.len() > PORTS_MAX
            || counted.iter().any(|key| count(key) > ENTRIES_MAX)
        {
            let says = format!(
                "more than {PORTS_MAX} ports, or {ENTRIES_MAX} lists, files, variables, errors or panics"
            );
            return Err(Flaw::whole(self.file, says, None));
        }
        let [ports, lists] =
            [ports, lists].map(|all| all.into_iter().map(|(name, _)| name.to_owned()));
        Ok([ports.chain(derived).collect(), lists.collect()])
    }

    /// What nodes that speak on standard input and output have no use for.
    fn wired(&self, table: &DeTable<'_>) -> Result<(), Flaw> {
        for (key, help) in [
            ("ports", "leave `ports` out"),
            ("client", "leave it out: clients speak lin-kv"),
            ("status", "write [status.wire]: what such nodes tell each other is read here"),
            ("state", "leave it out: such nodes cannot be asked"),
            ("ready", "leave it out: ready is who answered init"),
        ] {
            let Some((name, value)) = table.get_key_value(key) else { continue };
            let place = match value.get_ref() {
                DeValue::Array(list) => list.first().map(|first| first.span()),
                DeValue::Table(own) if key == "status" => {
                    let is_asked =
                        own.keys().any(|key| !["wire", "every"].contains(&&**key.get_ref()));
                    is_asked.then(|| self.header(value))
                }
                DeValue::Table(_) => Some(self.header(value)),
                _ => Some(name.span()),
            };
            if let Some(place) = place {
                let says = format!(
                    "`{key}` has no place with `kind = \"maelstrom\"`: nodes speak on stdin and stdout"
                );
                return Err(self.flaw(place, says).helped(help));
            }
        }
        Ok(())
    }

    fn description(&self, table: &DeTable<'_>, is_wired: bool) -> Result<Description, Flaw> {
        let known = self.of_nodes();
        let commands = |key: &str| at(table, key, |it| self.commands(it, &known));
        let errors = |rules| self.list(rules, |rule| self.error_rule(rule));
        let errors: Vec<ErrorRule> = at(table, "errors", errors)?.unwrap_or_default();
        let status = at(table, "status", |status| self.status(status, is_wired))?.flatten();
        let (status, tells) =
            status.map(|(status, tells)| (Some(status), tells)).unwrap_or_default();
        let tells_misses = errors.iter().any(|rule| rule.means == Means::Mismatch);
        let client = |client| self.client(client, tells.leads, tells_misses);
        let (client, to_leader) = at(table, "client", client)?.unzip();
        let profile = self.profile(table, is_wired, client.as_ref(), tells)?;
        let is_stale = profile.promised.reads == Reads::Stale;
        let state = |state| self.state(state, status.is_some(), is_stale);
        let state = at(table, "state", state)?.flatten();
        let others = commands("prepare")?.unwrap_or_default();
        let first = commands("prepare_first")?.unwrap_or_else(|| others.clone());
        let mut steps = BTreeMap::new();
        for step in Step::ALL {
            steps.extend(commands(step.key())?.map(|commands| (step, commands)));
        }
        let env = at(table, "env", |env| self.entries(env))?.into_iter().flatten();
        let env = env.map(|(name, it)| Ok((name.get_ref().to_string(), self.text(it, &known)?)));
        let description = Description {
            file: self.file.to_owned(),
            lines: self.lines(table),
            profile,
            command: self.arguments(&table["command"], &known)?,
            join: at(table, "join", |join| self.arguments(join, &known))?,
            prepare: [first, others],
            steps,
            files: self.files(table)?,
            lists: at(table, "lists", |lists| self.texts_of_nodes(lists))?.unwrap_or_default(),
            env: env.collect::<Result<_, _>>()?,
            client,
            to_leader: to_leader.unwrap_or(false),
            errors,
            status,
            state,
            build: at(table, "build", |build| self.build(build))?,
        };
        match (&description.client, &description.errors[..], table.get("errors")) {
            (None, ..) if !is_wired => {
                let help = "say how clients talk to it: [client.http], [client.resp], [client.shim], [client.command] or [client.etcd]";
                Err(Flaw::whole(self.file, "there is no `[client.*]`", Some(help.into())))
            }
            (Some(Client::Etcd(_)), [_, ..], Some(rules)) => {
                let first = rules.get_ref().get(0).unwrap_or(rules);
                let says = "etcd's own client knows what etcd's errors mean";
                Err(self.flaw(first.span(), says).helped("leave [[errors]] out"))
            }
            _ => Ok(description),
        }
    }

    /// What is known before it is started.
    fn profile(
        &self,
        table: &DeTable<'_>,
        is_wired: bool,
        client: Option<&Client>,
        tells: Tells,
    ) -> Result<Profile, Flaw> {
        let part = |key, keys| at(table, key, |part| self.table(part, keys));
        let (promises, times) =
            (part("promises", "reads persistent")?, part("times", "election restart")?);
        let lasts = |table: Option<&DeTable<'_>>, key: &str, usual: Duration| {
            let time = at(table, key, |value| self.parsed(value, TIME, time));
            time.map(|time| time.unwrap_or(usual))
        };
        let usual = Manner::default();
        let every = if tells.source == "command" { PROGRAM_EVERY } else { usual.poll_every };
        let orders = [("together", false), ("one-by-one", true)];
        let ready = |ready| self.parsed(ready, SIGN, readiness);
        let status = table.get("status").and_then(|status| status.get_ref().as_table());
        let manner = Manner {
            is_wired,
            one_by_one: at(table, "order", |order| self.choice(order, &orders))?.unwrap_or(false),
            ready: at(table, "ready", ready)?.unwrap_or(Readiness::Listens),
            ready_within: lasts(times, "restart", Duration::from_secs(30))?,
            stop: at(table, "stop", |stop| self.parsed(stop, SIGNAL, signal))?
                .unwrap_or(usual.stop),
            stop_within: lasts(Some(table), "stop_within", usual.stop_within)?,
            election: lasts(times, "election", Duration::from_secs(1))?,
            poll_every: lasts(status, "every", every)?,
        };
        let reads = [("linearizable", Reads::Linearizable), ("stale", Reads::Stale)];
        let reads = at(promises, "reads", |it| self.choice(it, &reads))?;
        let persistent = at(promises, "persistent", |truth| self.truth(truth))?;
        let panic = |pattern| self.pattern(pattern, &self.of_nobody());
        let panics = at(table, "panics", |panics| self.list(panics, panic))?.unwrap_or_default();
        let panics = panics.iter().filter_map(|it| it.compile(&Scope::NOWHERE).ok());
        let panics = panics.map(|pattern| pattern.as_str().to_owned());
        Ok(Profile {
            ports: self.ports.clone(),
            ports_apart: !is_wired,
            offers: match client {
                Some(Client::Asks(requests)) => requests.keys().copied().collect(),
                Some(Client::Shim(_, offers)) => offers.iter().copied().collect(),
                // What etcd has, and lin-kv.
                Some(Client::Etcd(_)) | None => [Offer::Cas].into_iter().collect(),
            },
            tells,
            // Nodes that speak Maelstrom's protocol keep nothing, unless it is written that they do.
            promised: Promised {
                reads: reads.unwrap_or(Reads::Linearizable),
                persistent: persistent.unwrap_or(!is_wired),
            },
            manner,
            traces: false,
            panics: PANICS.iter().map(|it| (*it).to_owned()).chain(panics).collect(),
        })
    }

    /// Where there is no node.
    fn of_nobody(&self) -> Vocabulary<'static> {
        Vocabulary { ports: &[], lists: &[], words: &["here"], others: false, node: false }
    }

    /// Texts for each node, and what stands between two.
    fn texts_of_nodes(&self, value: &Value<'_>) -> Result<BTreeMap<String, List>, Flaw> {
        let known = Vocabulary { lists: &[], words: &["here"], others: false, ..self.of_nodes() };
        let list = |value: &Value<'_>| {
            let (each, between) = match value.get_ref().is_table() {
                true => {
                    let table = self.table(value, "each between")?;
                    let between = at(table, "between", |it| self.word(it, "a string"))?;
                    (self.needed(table, "each", value.span())?, between)
                }
                false => (value, None),
            };
            let expected = "a text for each node, or a table of `each` and `between`";
            // Lines have nothing between them.
            let usual = if self.word(each, expected)?.ends_with('\n') { "" } else { "," };
            let between = between.unwrap_or(usual).to_owned();
            Ok(List { each: self.text(each, &known)?, between })
        };
        let lists = self.entries(value)?.iter();
        lists.map(|(name, value)| Ok((name.get_ref().to_string(), list(value)?))).collect()
    }

    /// Files that are written before a node's first start.
    fn files(&self, table: &DeTable<'_>) -> Result<Vec<(Template, Template)>, Flaw> {
        let known = self.of_nodes();
        let files = at(table, "files", |files| self.entries(files))?.into_iter().flatten();
        let file = |(path, text): (&toml::Spanned<toml::de::DeString<'_>>, &Value<'_>)| {
            let (name, span) = (path.get_ref(), path.span());
            if !name.starts_with("{dir}/") || name.split('/').any(|part| part == "..") {
                let flaw = self.flaw(span, "a file is written into the node's own folder");
                return Err(flaw.helped("write a path that begins with {dir}/"));
            }
            Ok((self.filled(Template::parse(name), span, &known)?, self.text(text, &known)?))
        };
        files.map(file).collect()
    }

    fn build(&self, value: &Value<'_>) -> Result<Build, Flaw> {
        let table = self.table(value, "command program timeout")?;
        let command = self.needed(table, "command", value.span())?;
        let program = self.needed(table, "program", value.span())?;
        let within = at(table, "timeout", |within| self.parsed(within, TIME, time))?;
        Ok(Build {
            command: self.arguments(command, &self.of_nobody())?,
            program: self.word(program, "a string")?.into(),
            within: within.unwrap_or(BUILT_WITHIN),
        })
    }

    fn lines(&self, table: &DeTable<'_>) -> BTreeMap<String, usize> {
        let clients = table.get("client").and_then(|clients| clients.get_ref().as_table());
        let clients = clients.into_iter().flat_map(|clients| clients.values());
        let of_clients = clients.filter_map(|client| client.get_ref().as_table()).flatten();
        let line = |at: usize| self.text[..at].matches('\n').count() + 1;
        // What stands at the top counts.
        let keys = of_clients.chain(table);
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
            read("x.toml", &text(""), &|_| None).unwrap_or_else(|flaw| panic!("{flaw}"));
        let profile = &description.profile;
        assert_eq!(profile.ports, ["http", "raft", "http+1", "http+10000", "raft-1"]);
        let reservation = whitewater_processes::Reservation::alone(profile.ports_from(7_100));
        let places = BTreeMap::from([(1, profile.place(&reservation, 1))]);
        let words = description.command.fill(&Scope { places: &places, node: 1, ..Scope::NOWHERE });
        let below_raft = format!("10.0.0.1:{}", places[&1].port("raft").unwrap() - 1);
        assert_eq!(words, ["x", "17100", &below_raft, "0"]);
        let flaw = read("x.toml", &text("{http+1}"), &|_| None).unwrap_err();
        assert!(flaw.says.contains("cannot have an offset here"), "{flaw}");
    }

    #[test]
    fn a_key_is_found_at_the_top_in_a_header_and_in_its_client() {
        let text = "ports = [\"http\"]\ncommand = \"x\"\n\n[client.http]\nread = { get = \"/{key}\" }\n\
                    write = { get = \"/{key}/{value}\" }\n\n[[errors]]\nstatus = 500\nmeans = 'refused'\n";
        let lines = read("x.toml", text, &|_| None).unwrap_or_else(|flaw| panic!("{flaw}")).lines;
        let keys = ["ports", "command", "client", "read", "errors", "cas", "status"];
        let lines = keys.map(|key| lines.get(key).copied());
        assert_eq!(lines, [Some(1), Some(2), Some(4), Some(5), Some(8), None, None]);
    }
}
