//! Parses `[status.*]` and `[state.*]`, which say how to get a node's role, term and state hash.

use std::collections::BTreeMap;
use std::ops::Range;

use toml::de::DeTable;

use super::error::FileError;
use super::keys::{self, HttpState, LogStatus, Reading, Section, States, Statuses};
use super::notation::{Arguments, Pattern};
use super::reader::{Reader, Value, optional};
use super::request::{Exchange, Extractor, RequestTemplate};
use crate::profile::StatusFields;
use crate::template::Template;

/// The source of a node's role and term.
#[derive(Clone, Debug)]
pub(crate) enum StatusSource {
    /// The response to a request.
    Request(Box<Exchange>),
    /// The node's log. The patterns `leads`, `follows` and `term` are matched against each line,
    /// and the last match counts. A capture group named `term` holds the term.
    Log {
        patterns: BTreeMap<&'static str, Pattern>,
        /// Whether the term is hexadecimal.
        is_hex: bool,
    },
    /// The messages between Maelstrom nodes.
    Wire(WireStatus),
}

impl StatusSource {
    /// The status request, if the status comes from one.
    pub(crate) fn request(&self) -> Option<&Exchange> {
        match self {
            StatusSource::Request(exchange) => Some(exchange),
            StatusSource::Log { .. } | StatusSource::Wire(_) => None,
        }
    }
}

/// JSON pointers into message bodies.
#[derive(Clone, Debug)]
pub(crate) struct WireStatus {
    /// The sender's term.
    pub(crate) term: Template,
    /// Matches messages that only a leader sends.
    pub(crate) leads: Option<Extractor>,
}

/// A kind of status or state source: its key, how it makes a request of a command, and its own keys.
type Source = (&'static str, Option<fn(Arguments) -> RequestTemplate>, &'static Section);

fn sources(section: &Section) -> impl Iterator<Item = Source> {
    section.keys().filter_map(|key| {
        let run: Option<fn(_) -> _> = match key.name {
            "command" => Some(RequestTemplate::Program),
            "resp" => Some(RequestTemplate::Redis),
            _ => None,
        };
        Some((key.name, run, section.inner(key.name)?))
    })
}

impl Reader<'_> {
    /// Returns the single source in a table, with its name and value, or `None` if the table has
    /// none.
    fn source<'v, 't>(
        &self,
        (section, purpose): (&str, &str),
        table: &'v DeTable<'t>,
        keys: &Section,
    ) -> Result<Option<(Source, String, &'v Value<'t>)>, FileError> {
        let mut written = sources(keys).filter_map(|source| Some((source, table.get(source.0)?)));
        let Some((first, value)) = written.next() else { return Ok(None) };
        let name = |source: Source| format!("[{section}.{}]", source.0);
        if let Some((second, other)) = written.next() {
            let (one, two) = (name(first), name(second));
            let message =
                format!("two sources {purpose}are defined, {one} and {two}; keep only one");
            return Err(self.error(other.span(), message));
        }
        Ok(Some((first, name(first), value)))
    }

    /// Parses `[status]`. Also returns which fields the status contains.
    pub(super) fn status(
        &self,
        value: &Value<'_>,
        is_wired: bool,
    ) -> Result<Option<(StatusSource, StatusFields)>, FileError> {
        let table = self.table(value, Statuses::SECTION)?;
        let Some(((source, run, keys), name, own)) =
            self.source(("status", ""), table, Statuses::SECTION)?
        else {
            if table.is_empty() {
                return Ok(None);
            }
            let error = self.error(value.span(), "`[status]` sets `every` but has no source");
            let help =
                "add [status.http], [status.grpc], [status.command], [status.log] or [status.resp]";
            return Err(error.with_help(help));
        };
        let known = self.node_names();
        let fields = StatusFields { source, ..StatusFields::default() };
        let (status, fields) = match source {
            "log" => self.log_status(self.table(own, keys)?, fields)?,
            "wire" => {
                let table = self.table(own, keys)?;
                let leads = optional(table, &keys::WireStatus::LEADS, |it| {
                    self.extractor(("leads", Reading::Role), it, true, &known)
                })?;
                let message = "expected a JSON pointer into the message body, such as \"/term\"";
                let term = self.required(table, &keys::WireStatus::TERM, own.span())?;
                let term = self.pointer(term, &known, message)?;
                if !is_wired {
                    let error = self
                        .error(own.span(), "[status.wire] works only with `kind = \"maelstrom\"`");
                    let help = "use [status.http], [status.command], [status.log] or [status.resp] \
                         instead";
                    return Err(error.with_help(help));
                }
                let fields = StatusFields { leads: leads.is_some(), term: true, ..fields };
                (StatusSource::Wire(WireStatus { term, leads }), fields)
            }
            _ => {
                let exchange = self.exchange((&name, own.span()), own, run, keys, &known)?;
                let has = |key| exchange.extractors.contains_key(key);
                let (leader, term, groups) = (has("leader"), has("term"), has("groups"));
                if has("hash") && !has("applied") {
                    let message = format!("{name} has `hash` but no `applied`");
                    let help =
                        "add the index of the last entry that the hash covers, or use [state.*]";
                    return Err(self.error(own.span(), message).with_help(help));
                }
                let fields = StatusFields {
                    applied: has("hash"),
                    leads: has("leads") || leader,
                    leader,
                    term: term && !groups,
                    groups: term && groups,
                    ..fields
                };
                (StatusSource::Request(Box::new(exchange)), fields)
            }
        };
        let has_commit = status.request().is_some_and(|it| it.extractors.contains_key("commit"));
        if !(fields.leads || fields.term || fields.groups || has_commit) {
            let help = match source {
                "http" | "grpc" => {
                    "add leads = \"/pointer/to/a/boolean\", or term, leader or commit"
                }
                _ => "add leads = 'a regular expression', or term",
            };
            return Err(self
                .error(own.span(), format!("{name} does not extract any field"))
                .with_help(help));
        }
        Ok(Some((status, fields)))
    }

    fn log_status(
        &self,
        table: &DeTable<'_>,
        fields: StatusFields,
    ) -> Result<(StatusSource, StatusFields), FileError> {
        let known = self.node_names();
        let mut patterns = BTreeMap::new();
        for key in &[LogStatus::LEADS, LogStatus::FOLLOWS, LogStatus::TERM] {
            let pattern = optional(table, key, |it| self.pattern(it, &known))?;
            patterns.extend(pattern.map(|pattern| (key.name, pattern)));
        }
        let leads_in = table.get("leads").and_then(|it| it.get_ref().as_str());
        let term =
            patterns.contains_key("term") || leads_in.is_some_and(|it| it.contains("<term>"));
        let leads = patterns.contains_key("leads");
        let is_hex = self.get(table, &LogStatus::HEX)?.is_some_and(|it| !it.is_empty());
        Ok((
            StatusSource::Log { patterns, is_hex },
            StatusFields { leads, term, in_log: true, ..fields },
        ))
    }

    /// Parses `[state]`, the request for a state hash that must be equal on all nodes at the end of
    /// a run.
    pub(super) fn state(
        &self,
        value: &Value<'_>,
        has_status: bool,
        is_stale: bool,
    ) -> Result<Option<Exchange>, FileError> {
        let table = self.table(value, States::SECTION)?;
        let Some(((_, run, keys), name, own)) =
            self.source(("state", "for the state "), table, States::SECTION)?
        else {
            return Ok(None);
        };
        let exchange = self.exchange((&name, own.span()), own, run, keys, &self.node_names())?;
        self.required(self.entries(own)?, &HttpState::HASH, own.span())?;
        if !has_status {
            let message =
                "[state] needs [status], because only nodes that report a status are compared";
            let help = "add [status.http] or another status source";
            return Err(self.error(self.header(value), message).with_help(help));
        }
        if is_stale && !exchange.extractors.contains_key("at") {
            let message = "with stale reads, [state] needs `at` to distinguish a lagging node \
                 from a diverged one";
            let help = "add `at`, which extracts the node's applied index";
            return Err(self.error(self.header(value), message).with_help(help));
        }
        Ok(Some(exchange))
    }

    /// The span of a table header. For an implicit table, that is `[client` in `[client.http]`.
    pub(super) fn header(&self, table: &Value<'_>) -> Range<usize> {
        let Range { start, end } = table.span();
        start - usize::from(self.text[..start].ends_with('['))..end
    }
}
