//! Finds the keys of a valid target file that have no effect.
//!
//! They are warnings and not errors, because a file that one release accepts must keep loading.

use toml::de::DeTable;
use whitewater_checker::internal::coordination::{LEASE, WATCH};
use whitewater_history::internal::SharedSort;

use super::client::{ClientSection, DELETE};
use super::document::TargetFile;
use super::exchange::PROTOCOL_KEYS;
use super::keys::Top;
use super::reader::{Reader, Value};
use super::request::{ErrorClass, Exchange, RequestTemplate};
use crate::profile::OperationKind;
use crate::template::{Escape, Scope};

/// The keys without an effect, each as its dotted path, its offset in the file and the reason.
#[derive(Default)]
struct Unused(Vec<(String, usize, &'static str)>);

/// A value of the file that may be absent, with its dotted path.
#[derive(Clone)]
struct Key<'v, 't> {
    path: String,
    value: Option<&'v Value<'t>>,
}

impl<'v, 't> Key<'v, 't> {
    fn get(&self, name: &str) -> Self {
        let value = self.value.and_then(|value| value.get_ref().get(name));
        Self { path: format!("{}.{name}", self.path), value }
    }

    fn has(&self, name: &str) -> bool {
        self.get(name).value.is_some()
    }

    fn is_bool(&self, expected: bool) -> bool {
        self.value.and_then(|value| value.get_ref().as_bool()) == Some(expected)
    }

    /// The entries of a table, each with its name.
    fn entries(&self) -> Vec<(&'v str, Self)> {
        let table = self.value.and_then(|value| value.get_ref().as_table());
        let names = table.into_iter().flat_map(|table| table.keys());
        names.map(|name| (&**name.get_ref(), self.get(name.get_ref()))).collect()
    }
}

impl Reader<'_> {
    /// Sets the warnings of a parsed file, and removes a state hash that would accuse correct nodes.
    pub(super) fn report_unused_keys(&self, table: &DeTable<'_>, file: &mut TargetFile) {
        let top = |name: &str| Key { path: name.to_owned(), value: table.get(name) };
        let mut unused = Unused::default();
        let is_etcd = matches!(file.client, Some(ClientSection::Etcd(..)));
        if is_etcd && file.state.take_if(|state| is_etcd_backend_hash(state)).is_some() {
            file.lines.remove("state");
            let why = "this hash also covers metadata in which correct etcd members can differ, \
                       so their keys are compared instead; remove the section";
            unused.add(&top("state").get("http"), why);
        }
        unused.client(&top("client"), file);
        unused.errors(&top("errors"), &top("client"), file);
        unused.coordination(&top(WATCH), &top(LEASE));
        unused.events(&top("events"), file);
        unused.status(&top("status"), &top("state"));
        for step in crate::SetupStep::ALL.map(|step| top(step.key())) {
            let requests = step.value.and_then(super::setup::requests_in).into_iter().flatten();
            requests.for_each(|it| unused.transport(&Key { value: Some(it), ..step.clone() }));
        }
        if !file.exchanges().any(|it| it.request.has_headers()) {
            unused.add(&top("headers"), "the file has no HTTP request");
        }
        if !file.exchanges().any(|it| it.request.is_grpc()) {
            unused.add(&top("grpc"), "the file has no gRPC call");
        }
        if !top("grpc").has("proto") {
            unused.add(
                &top("grpc").get("include"),
                "without `proto`, the server is asked by reflection",
            );
        }
        unused.admin(&top("admin"));
        for (name, list) in top("lists").entries() {
            if Top::SECTION.key(name).is_some() && !self.text.contains(&format!(".{name}")) {
                unused.add(&list, "here it is the name of a list; move it above the first section");
            }
        }
        unused.faults(&top("faults"), file.profile.tells.leads);
        unused.0.order_by_key(|(_, offset, _)| *offset);
        for (path, offset, why) in unused.0 {
            let line = self.text[..offset].matches('\n').count() + 1;
            let warning = format!("`{path}` has no effect: {why} ({}, line {line})", self.file);
            file.warnings.push(warning);
        }
    }
}

/// Whether this is etcd's `Hash` request, as opposed to `HashKV`.
fn is_etcd_backend_hash(state: &Exchange) -> bool {
    let RequestTemplate::Http { path, .. } = &state.request else { return false };
    path.expand(&Scope::EMPTY, Escape::Plain).ends_with("/maintenance/hash")
}

impl Unused {
    /// Adds a key if the file has it.
    fn add(&mut self, key: &Key<'_, '_>, why: &'static str) {
        self.0.extend(key.value.map(|value| (key.path.clone(), value.span().start, why)));
    }

    fn client(&mut self, client: &Key<'_, '_>, file: &TargetFile) {
        if let Some(ClientSection::Requests(requests)) = &file.client {
            for (name, request) in client.entries().iter().flat_map(|(_, kind)| kind.entries()) {
                requests.get(name).into_iter().for_each(|it| self.operation(&request, it));
            }
        }
    }

    fn errors(&mut self, errors: &Key<'_, '_>, client: &Key<'_, '_>, file: &TargetFile) {
        let rules = errors.value.and_then(|rules| rules.get_ref().as_array());
        for (rule, parsed) in rules.into_iter().flatten().zip(&file.errors) {
            let rule = Key { path: errors.path.clone(), value: Some(rule) };
            if client.has("postgres") {
                let why = "[client.postgres] has no status codes; match the SQLSTATE with `body`";
                self.add(&rule.get("status"), why);
                let why = "an SQL error is not JSON; match its text with `body`";
                self.add(&rule.get("path"), why);
            }
            // A gRPC read also follows the hint in a response that proves nothing about a write.
            let redirects = parsed.means == ErrorClass::NotLeader
                || parsed.means == ErrorClass::Unknown && client.has("grpc");
            if !redirects {
                self.add(&rule.get("leader"), "it is only used with means = \"not-leader\"");
            }
        }
    }

    fn coordination(&mut self, watch: &Key<'_, '_>, lease: &Key<'_, '_>) {
        for (_, request) in [watch.entries(), lease.entries()].concat() {
            self.value_of_before(&request);
        }
        let response = watch.get("response");
        if !response.has("compacted") {
            self.add(&response.get("oldest"), "it is read from a compaction; add `compacted`");
        }
        if response.get("streamed").is_bool(true) {
            let why = "the messages of a stream have no headers; use a JSON pointer";
            self.add(&response.get("progress").get("header"), why);
        }
    }

    fn events(&mut self, events: &Key<'_, '_>, file: &TargetFile) {
        if file.events.patterns.iter().all(|it| it.event.is_none()) {
            let why = "no pattern takes events from the log; for a trace, use [events.trace]";
            self.add(&events.get("guarantees"), why);
        }
        let mut keys = events.entries().into_iter().map(|(name, _)| name);
        if keys.all(|name| ["preset", "guarantees", "hex", "node_id", "trace"].contains(&name)) {
            self.add(
                &events.get("hex"),
                "it applies only to your own patterns, and there are none",
            );
        }
    }

    fn operation(&mut self, request: &Key<'_, '_>, exchange: &Exchange) {
        // `delete` is interpreted like a write, and `read_local` and `txn` like a read.
        let other =
            if exchange.name == DELETE { OperationKind::Write } else { OperationKind::Read };
        let kind = OperationKind::ALL.iter().find(|(name, _)| *name == exchange.name);
        let kind = kind.map_or(other, |(_, kind)| *kind);
        let is_cas = kind == OperationKind::Cas;
        let is_by_version = is_cas && !exchange.request.names("old");
        if !kind.is_conditional() {
            self.add(&request.get("swapped"), "only cas, acquire and release can miss; use `ok`");
        }
        if !matches!(kind, OperationKind::Write | OperationKind::Cas | OperationKind::Append) {
            let why = "it is checked only for write, delete, cas and append";
            ["previous", "existed"].iter().for_each(|key| self.add(&request.get(key), why));
        }
        let absent = request.get("absent");
        let is_absent_rule = absent.value.is_some_and(|it| it.get_ref().is_table());
        if is_cas && !is_by_version {
            if is_absent_rule || !request.has("value") {
                let why = "a cas uses it only as the text of `value` for a missing key; add an \
                           [[errors]] rule with means = \"absent\"";
                self.add(&absent, why);
            }
        } else if !kind.has_value() {
            let why = "no value is read from this response";
            [request.get("value"), absent].iter().for_each(|key| self.add(key, why));
        }
        let may_create =
            exchange.name == OperationKind::Write.name() && request.get("before").has("absent");
        if !is_by_version && !may_create {
            self.value_of_before(request);
        }
    }

    fn value_of_before(&mut self, request: &Key<'_, '_>) {
        for key in ["value", "absent"] {
            let why = "only a cas that does not send {old} reads a value first; use `capture`";
            self.add(&request.get("before").get(key), why);
        }
    }

    fn status(&mut self, status: &Key<'_, '_>, state: &Key<'_, '_>) {
        self.transport(&status.get("command"));
        if !status.get("log").has("leads") {
            self.add(&status.get("log").get("follows"), "it ends a leadership; add `leads`");
        }
        for (_, source) in [status.entries(), state.entries()].concat() {
            let fields = source.get("hex").value.and_then(|hex| hex.get_ref().as_array());
            let mut fields = fields.into_iter().flatten().filter_map(|it| it.get_ref().as_str());
            // In a log, the term may be a group of `leads`.
            if source.path != "status.log" && fields.any(|field| !source.has(field)) {
                self.add(&source.get("hex"), "it lists a field that is not extracted");
            }
        }
    }

    fn admin(&mut self, admin: &Key<'_, '_>) {
        admin.entries().iter().for_each(|(_, request)| self.transport(request));
        let members = admin.get("members");
        if members.get("committed").is_bool(true) {
            self.add(&members.get("index"), "with committed = true, every membership is committed");
        }
        if !PROTOCOL_KEYS.iter().any(|key| members.has(key)) {
            let why = "without a request of its own, the members come from the status response";
            ["body", "headers", "port"].iter().for_each(|key| self.add(&members.get(key), why));
        }
    }

    fn faults(&mut self, faults: &Key<'_, '_>, reports_leader: bool) {
        for (_, fault) in faults.entries() {
            ["start", "stop"].iter().for_each(|key| self.transport(&fault.get(key)));
            if fault.get("may_exit").is_bool(true) && fault.get("disrupts").is_bool(false) {
                self.add(&fault.get("disrupts"), "a node that may exit is always disrupted");
            }
            let nodes = fault.get("nodes");
            if !reports_leader && nodes.value.is_some_and(|it| it.get_ref().as_str() != Some("any"))
            {
                self.add(&nodes, "no status reports the leader, so any node is chosen");
            }
        }
    }

    /// Adds the keys of a request, and of its `before`, that its protocol does not use.
    fn transport(&mut self, request: &Key<'_, '_>) {
        for request in [request, &request.get("before")] {
            if request.has("shim") {
                self.add(&request.get("headers"), "a request to the shim has no headers");
            }
            if request.has("shim") || request.has("run") {
                self.add(&request.get("port"), "only HTTP, gRPC and Redis requests go to a port");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::description::read;

    const HTTP: &str = "[client.http]\nread = { get = '/{key}', value = '/v', absent = '' }\n";
    const WRITE: &str = "write = { put = '/{key}/{value}' }\n";
    const STATUS: &str = "[status.http]\nget = '/'\nleads = '/l'\n";

    fn warnings(text: &str) -> Vec<String> {
        let text = format!("ports = ['a']\ncommand = 'x'\n{text}");
        read("x.toml", &text, &|_| None).unwrap_or_else(|error| panic!("{error}")).warnings
    }

    fn assert_unused(text: &str, expected: &str) {
        let warnings = warnings(text);
        let paths: Vec<&str> = warnings.iter().filter_map(|it| it.split('`').nth(1)).collect();
        assert_eq!(paths.join(" ").replace("client.http.", ""), expected, "{text}");
    }

    #[test]
    fn keys_that_an_operation_does_not_read_are_reported() {
        let before = "before = { get = '/', value = '/v', capture = { n = '/n' } }";
        let cas = format!("{WRITE}cas = {{ swapped = '/s', value = '/v',");
        for (text, expected) in [
            (
                format!(
                    "write = {{ put = '/{{key}}/{{value}}', swapped = '/s', value = '/v', {before} }}"
                ),
                "write.swapped write.value write.before.value",
            ),
            (format!("{cas} put = '/{{key}}/{{old}}/{{new}}', absent = '' }}"), ""),
            (
                format!("{cas} put = '/{{key}}/{{old}}/{{new}}', absent = {{ status = 404 }} }}"),
                "cas.absent",
            ),
            (format!("{cas} put = '/{{key}}/{{n}}/{{new}}', {before} }}"), "cas.value"),
            (format!("{WRITE}release = {{ put = '/{{key}}', swapped = '/s' }}"), ""),
            (
                format!("{WRITE}delete = {{ delete = '/{{key}}', absent = {{ status = 404 }} }}"),
                "delete.absent",
            ),
        ] {
            assert_unused(&format!("{HTTP}{text}"), expected);
        }
    }

    #[test]
    fn keys_that_other_keys_override_are_reported() {
        let members = "[admin.members]\nvoters = '/v'\nindex = '/i'\ncommitted = true\nport = 'a'";
        let fault = "[faults.f]\nnodes = 'leader'\nmay_exit = true\ndisrupts = false\n\
                     start = { shim = 'f', headers = { a = 'b' } }\nstop = { run = 'x', port = 'a' }";
        for (text, expected) in [
            (format!("{STATUS}{members}"), "admin.members.index admin.members.port"),
            ("[lists]\njoin_after = 'add {id}'\npeer = '{id}'".into(), "lists.join_after"),
            (format!("{STATUS}hex = ['term']"), "status.http.hex"),
            ("[status.log]\nterm = '(?<term>1)'\nfollows = 'f'".into(), "status.log.follows"),
            (
                fault.into(),
                "faults.f.nodes faults.f.disrupts faults.f.start.headers faults.f.stop.port",
            ),
        ] {
            assert_unused(&format!("[client.shim]\ncommand = 'x'\n{text}"), expected);
        }
    }

    #[test]
    fn keys_of_errors_watches_and_events_that_nothing_reads_are_reported() {
        let watch = "[watch]\ndelivers = 'every-change'\nkey = { get = '/{key}/{from}' }\n\
            put = { put = '/{key}/{value}', capture = { revision = '/r' }, before = { get = '/', value = '/v' } }\n\
            [watch.response]\nkey = '/k'\nvalue = '/v'\nrevision = '/r'\nprogress = { header = 'i' }\n";
        let rule = "[[errors]]\nstatus = 503\nleader = '/l'\nmeans =";
        let events = "[events]\nguarantees = ['complete']\nhex = ['term']\n";
        for (text, expected) in [
            (format!("{rule} 'refused'"), "errors.leader"),
            (format!("{rule} 'not-leader'"), ""),
            (watch.into(), "watch.put.before.value"),
            (
                format!("{watch}streamed = true\noldest = '/o'"),
                "watch.put.before.value watch.response.progress.header watch.response.oldest",
            ),
            (events.into(), "events.guarantees events.hex"),
            (format!("{events}preset = 'etcd-raft'"), "events.hex"),
            (format!("{events}leader = 'won'"), ""),
        ] {
            assert_unused(&format!("{HTTP}{WRITE}{text}"), expected);
        }
    }

    #[cfg(feature = "postgres")]
    #[test]
    fn a_warning_names_the_key_the_reason_and_the_line() {
        let text = "[client.postgres]\nread = '{key}'\nwrite = '{key}{value}'\n\
                    [[errors]]\nstatus = 40001\nmeans = 'unknown'";
        let expected = "`errors.status` has no effect: [client.postgres] has no status codes; match \
                        the SQLSTATE with `body` (x.toml, line 7)";
        assert_eq!(warnings(text), [expected]);
        assert_unused(&text.replace("status = 40001", "path = '/code'"), "errors.path");
    }

    #[cfg(feature = "etcd")]
    #[test]
    fn etcd_members_are_not_compared_by_the_hash_of_their_backends() {
        for (request, is_used) in [("hash", false), ("hashkv", true)] {
            let text = format!(
                "ports = ['a']\ncommand = 'x'\n[client.etcd]\n{STATUS}\
                 [state.http]\npost = '/v3/maintenance/{request}'\nhash = '/hash'"
            );
            let file = read("x.toml", &text, &|_| None).unwrap();
            let found =
                [file.state.is_some(), file.lines.contains_key("state"), file.warnings.is_empty()];
            assert_eq!(found, [is_used; 3], "{request}");
        }
    }

    #[cfg(all(feature = "etcd", feature = "postgres"))]
    #[test]
    fn the_shipped_files_have_no_unused_keys() {
        for folder in ["builtin", "kinds"] {
            let folder = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join(folder);
            let paths = folder.read_dir().unwrap().map(|entry| entry.unwrap().path());
            for path in paths.filter(|path| path.extension().is_some_and(|it| it == "toml")) {
                let file = read("x.toml", &std::fs::read_to_string(&path).unwrap(), &|_| None);
                assert_eq!(file.unwrap().warnings, [""; 0], "{}", path.display());
            }
        }
    }
}
