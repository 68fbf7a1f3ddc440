//! Parses `[client.*]`, which says how to read and write keys.

use std::collections::BTreeMap;

use toml::de::DeValue;

use super::error::FileError;
use super::keys::{
    Client, EtcdReads, GrpcClient, GrpcRequest, HttpClient, HttpRequest, Operations, RunClient,
    RunTable, Section, ShimClient,
};
use super::notation::Arguments;
use super::reader::{Reader, Value};
use super::request::{Exchange, RequestTemplate};
use crate::profile::{OperationKind, SupportedOperations};

#[derive(Clone, Debug)]
pub(crate) enum ClientSection {
    /// Requests defined in the target file, by the name of their operation.
    Requests(BTreeMap<&'static str, Exchange>),
    /// The command of a shim, and the names of the operations that it supports.
    Shim(Arguments, Vec<&'static str>),
    /// The etcd v3 gRPC API, and whether updates ask what the key held before.
    #[cfg_attr(not(feature = "etcd"), expect(dead_code, reason = "the parser rejects it"))]
    Etcd(EtcdReads, bool),
    /// SQL statements, sent over the PostgreSQL protocol.
    #[cfg(feature = "postgres")]
    Postgres(Box<super::postgres::PostgresSection>),
}

/// The name of the read that a node answers from its own state.
pub(crate) const READ_LOCAL: &str = "read_local";

/// The name of the request that deletes a key. It is sent and interpreted as a write without a value.
pub(crate) const DELETE: &str = "delete";

/// The name of the transaction request, and of the placeholder for its steps.
pub(crate) const TXN: &str = "txn";

impl ClientSection {
    pub(super) fn operations(&self) -> SupportedOperations {
        SupportedOperations::only(
            OperationKind::ALL.into_iter().filter(|(name, _)| self.has(name)).map(|(_, kind)| kind),
        )
    }

    fn has_workload(&self) -> bool {
        let has_update = ["write", "append", "add", "increment"].iter().any(|it| self.has(it));
        self.has("read") && has_update
            || self.has("enqueue") && self.has("dequeue")
            || self.has("acquire") && self.has("release")
            || self.has(TXN)
    }

    /// Whether it has the operation with this name.
    pub(crate) fn has(&self, operation: &str) -> bool {
        match self {
            ClientSection::Requests(requests) => requests.contains_key(operation),
            ClientSection::Shim(_, operations) => operations.contains(&operation),
            ClientSection::Etcd(..) => {
                ["read", "write", "cas", DELETE, READ_LOCAL, TXN].contains(&operation)
            }
            #[cfg(feature = "postgres")]
            ClientSection::Postgres(section) => match operation {
                TXN => section.begin.is_some(),
                _ => section.operations.contains_key(operation),
            },
        }
    }
}

/// The operations that a client section can define, each with the kind that it is read as.
fn operations() -> impl Iterator<Item = (&'static str, OperationKind)> {
    OperationKind::ALL
        .into_iter()
        .chain([READ_LOCAL, TXN].map(|name| (name, OperationKind::Read)))
        .chain([(DELETE, OperationKind::Write)])
}

const WORKLOADS_HELP: &str = "a client needs the operations of one workload: `read` with `write`, `append`, `add` or `increment`; \
                              `enqueue` and `dequeue`; `acquire` and `release`; or `txn`";
/// The placeholders for a server that detects duplicates. In other clients, a released file may use these names itself.
pub(crate) const SESSION_WORDS: [&str; 2] = ["client_id", "sequence"];

/// The placeholders that are available in a request.
fn placeholders_for(name: &str, kind: OperationKind) -> &'static [&'static str] {
    match kind {
        _ if name == TXN => &[TXN, "here"],
        OperationKind::Read | OperationKind::Dequeue => &["key", "here"],
        _ if name == DELETE => &["key", "here"],
        OperationKind::Cas => &["key", "old", "new", "here"],
        _ => &["key", "value", "here"],
    }
}

impl Reader<'_> {
    /// Returns the client, and whether it sends requests only to the leader. `leads` says whether
    /// the status reports the leader. `has_mismatch_rule` says whether an `[[errors]]` rule identifies a
    /// cas mismatch.
    pub(super) fn client(
        &self,
        value: &Value<'_>,
        leads: bool,
        has_mismatch_rule: bool,
    ) -> Result<(ClientSection, bool), FileError> {
        let (name, span, own) = match value.get_ref() {
            DeValue::Table(table) => match table.iter().collect::<Vec<_>>()[..] {
                [(name, own)] => (&**name.get_ref(), name.span(), own),
                ref several => {
                    let message = match several.is_empty() {
                        true => "`[client]` is empty",
                        false => "more than one client is defined; keep only one",
                    };
                    let help =
                        format!("the client kinds are {}", Client::SECTION.names().join(", "));
                    return Err(self.error(value.span(), message).with_help(help));
                }
            },
            _ => (self.string(value, "a table")?, value.span(), value),
        };
        let to_leader = self.value(own.get_ref().as_table(), &HttpClient::TO)?;
        let requests = |run, keys| self.requests(own, run, keys, has_mismatch_rule);
        let run = |run| requests(Some(run), [RunClient::SECTION, RunTable::SECTION]);
        let (client, span) = match name {
            "http" => requests(None, [HttpClient::SECTION, HttpRequest::SECTION])?,
            "grpc" => requests(None, [GrpcClient::SECTION, GrpcRequest::SECTION])?,
            "resp" => run(RequestTemplate::Redis)?,
            "command" => run(RequestTemplate::Program)?,
            "shim" => self.shim_client(own)?,
            #[cfg(not(feature = "etcd"))]
            "etcd" => {
                return Err(self.error(span, crate::missing_feature("[client.etcd]", "etcd")));
            }
            #[cfg(feature = "etcd")]
            "etcd" => {
                use super::keys::EtcdClient;
                let table = self.table(own, EtcdClient::SECTION)?;
                let reads = self.value(table, &EtcdClient::READS)?;
                (ClientSection::Etcd(reads, self.value(table, &EtcdClient::PREVIOUS)?), span)
            }
            #[cfg(not(feature = "postgres"))]
            "postgres" => {
                let message = crate::missing_feature("[client.postgres]", "postgres");
                return Err(self.error(span, message));
            }
            #[cfg(feature = "postgres")]
            "postgres" => {
                let single_key = operations().filter(|(name, _)| *name != TXN);
                let all: Vec<_> =
                    single_key.map(|(name, it)| (name, placeholders_for(name, it))).collect();
                (ClientSection::Postgres(self.postgres(own, &all)?.into()), span)
            }
            other => return Err(self.unknown_value(other, span, &Client::SECTION.names())),
        };
        if !client.has_workload() {
            let missing = if client.has("read") { Operations::WRITE } else { Operations::READ };
            let error = self.missing(&missing, Some(own.span()));
            let example = missing.help.filter(|_| name == "http").map(|it| format!("{it}; "));
            return Err(error.with_help(example.unwrap_or_default() + WORKLOADS_HELP));
        }
        if to_leader && !leads {
            let error =
                self.error(span, "`to = \"leader\"` needs a status that reports the leader");
            let help = "add [status.http] or another status source, with `leads`";
            return Err(error.with_help(help));
        }
        Ok((client, to_leader))
    }

    /// Parses `[client.shim]`. Also returns the span of its command.
    fn shim_client(
        &self,
        value: &Value<'_>,
    ) -> Result<(ClientSection, std::ops::Range<usize>), FileError> {
        let table = self.table(value, ShimClient::SECTION)?;
        let operations = match (
            self.get(table, &ShimClient::OPERATIONS)?,
            self.get(table, &ShimClient::ONLY)?,
        ) {
            (None, Some(only)) => only,
            // The default is read, write and cas, as in etcd and Maelstrom's lin-kv.
            (more, None) => [vec!["read", "write"], more.unwrap_or(vec!["cas"])].concat(),
            _ => {
                return Err(self.error(
                    table["only"].span(),
                    "`only` replaces `operations`; keep one of them",
                ));
            }
        };
        let command = self.required(table, &ShimClient::COMMAND, value.span())?;
        let words = self.arguments(command, &self.request_names(&["here"]))?;
        Ok((ClientSection::Shim(words, operations), command.span()))
    }

    /// Parses the requests. Also returns the span of the `read` request, or else of the section.
    fn requests(
        &self,
        value: &Value<'_>,
        run: Option<fn(Arguments) -> RequestTemplate>,
        [client, keys]: [&Section; 2],
        has_mismatch_rule: bool,
    ) -> Result<(ClientSection, std::ops::Range<usize>), FileError> {
        let has_session = [GrpcClient::SECTION.id, HttpClient::SECTION.id].contains(&client.id);
        let session = if has_session { &SESSION_WORDS[..] } else { &[] };
        let table = self.table(value, client)?;
        let headers = self.headers(table, &self.request_names(&[&["here"], session].concat()))?;
        let reader = Reader { headers, ..self.clone() };
        let mut requests = BTreeMap::new();
        for (name, kind) in operations() {
            let Some((key, request)) = table.get_key_value(name) else { continue };
            let words = [placeholders_for(name, kind), session].concat();
            let known = self.request_names(&words);
            let exchange = reader.exchange((name, key.span()), request, run, keys, &known)?;
            self.check_complete(kind, &exchange, has_mismatch_rule)?;
            if let Some(before) = exchange.before.as_ref().filter(|_| name == TXN) {
                let error = self.error(before.exchange.span.clone(), "`txn` cannot have `before`");
                return Err(error.with_help("use a shim if a transaction needs several requests"));
            }
            requests.insert(name, exchange);
        }
        let span = requests.get("read").map_or(value.span(), |read| read.span.clone());
        Ok((ClientSection::Requests(requests), span))
    }

    /// Checks that a request uses all of its arguments, and that a cas can detect a mismatch.
    fn check_complete(
        &self,
        kind: OperationKind,
        exchange: &Exchange,
        has_mismatch_rule: bool,
    ) -> Result<(), FileError> {
        let captures = exchange.before.iter().flat_map(|before| &before.captures);
        let is_conditional = captures.into_iter().any(|(word, _)| exchange.request.names(word));
        // A cas by version compares {old} with the value that it read. Some locks do not record
        // their holder.
        let is_free = |word: &str| {
            word == "here"
                || word == "old" && is_conditional
                || word == "value"
                    && matches!(kind, OperationKind::Acquire | OperationKind::Release)
        };
        let mut words = placeholders_for(&exchange.name, kind).iter().filter(|word| !is_free(word));
        if let Some(word) = words.find(|word| !exchange.request.names(word)) {
            let message = format!("`{}` does not use the placeholder {{{word}}}", exchange.name);
            return Err(self.error(exchange.span.clone(), message).with_help(match *word {
                "key" => "add {key} to the path, the body or the command",
                "old" if exchange.before.is_some() => {
                    "use a value that `before` captures, so that the write depends on it"
                }
                _ => "add it to the path, the body or the command",
            }));
        }
        if exchange.request.is_grpc()
            && kind.has_value()
            && !exchange.extractors.contains_key("value")
        {
            let message = format!("`{}` does not say which field has the value", exchange.name);
            return Err(self
                .error(exchange.span.clone(), message)
                .with_help("add value = \"/field\""));
        }
        let detects_mismatch = exchange.extractors.contains_key("swapped") || has_mismatch_rule;
        if exchange.request.has_headers() && kind == OperationKind::Cas && !detects_mismatch {
            let message = "`cas` has no way to distinguish a successful swap from a mismatch";
            return Err(self.error(exchange.span.clone(), message).with_help(
                "add swapped = \"/pointer/to/a/boolean\", or an [[errors]] rule with means = \
                 \"mismatch\"",
            ));
        }
        Ok(())
    }
}
