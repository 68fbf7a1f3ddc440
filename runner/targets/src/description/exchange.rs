//! Parses a request together with the rules for reading its response. Used for client, status and
//! state requests.

use std::collections::BTreeMap;
use std::ops::Range;

use regex::Regex;
use toml::de::{DeTable, DeValue};

use super::error::FileError;
use super::notation::{Arguments, Pattern};
use super::reader::{Reader, Value, optional};
use crate::template::{AllowedNames, Scope, Template};

const METHODS: [(&str, &str); 5] =
    [("get", "GET"), ("put", "PUT"), ("post", "POST"), ("delete", "DELETE"), ("patch", "PATCH")];
/// The keys that describe the request. All other keys describe the response.
const REQUEST_KEYS: [&str; 9] =
    ["get", "put", "post", "delete", "patch", "body", "headers", "run", "port"];

#[derive(Clone, Debug)]
pub(crate) struct Exchange {
    /// The name for messages, such as `write` or `[status.http]`.
    pub(crate) name: String,
    pub(crate) request: RequestTemplate,
    /// The location of its path or command in the file.
    pub(super) span: Range<usize>,
    /// The port name, or `None` for the first port.
    pub(crate) port: Option<String>,
    /// The extractors for the response, by key, such as `value` or `term`.
    pub(crate) extractors: BTreeMap<&'static str, Extractor>,
}

#[derive(Clone, Debug)]
pub(crate) enum RequestTemplate {
    Http {
        method: &'static str,
        path: Template,
        body: Option<Template>,
        headers: BTreeMap<String, Template>,
    },
    /// A Redis protocol command.
    Redis(Arguments),
    Program(Arguments),
}

/// Extracts a value or a boolean from a response.
#[derive(Clone, Debug)]
pub(crate) enum Extractor {
    /// The value at a JSON pointer, or the whole text if the pointer is `None`.
    Json {
        pointer: Option<Template>,
        is_base64: bool,
    },
    /// The capture group named after the key, else the first group, else the whole match.
    Pattern(Pattern),
    /// An exact text to compare with.
    Text(Template),
    Rule(Box<Rule>),
}

/// A condition on a response. All fields that are set must match.
#[derive(Clone, Debug)]
pub(crate) struct Rule {
    /// HTTP statuses or exit codes. Empty matches any.
    pub(crate) status: Vec<i64>,
    pub(crate) body: Option<Pattern>,
    pub(crate) path: Option<Template>,
    /// The expected value at `path`. If unset, that value must be true.
    pub(crate) equals: Option<Template>,
    /// Two pointers whose values must be equal.
    pub(crate) equal: Option<[Template; 2]>,
    /// The result if `path` matches nothing. If unset, the response cannot be interpreted.
    pub(crate) missing: Option<bool>,
}

/// An `[[errors]]` rule, which classifies an error response.
#[derive(Clone, Debug)]
pub(crate) struct ErrorRule {
    /// HTTP statuses, exit codes or shim error codes. Empty matches any.
    pub(crate) status: Vec<i64>,
    pub(crate) body: Option<Regex>,
    pub(crate) means: ErrorClass,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErrorClass {
    /// The node is not the leader and did nothing.
    NotLeader,
    /// The operation had no effect and never will.
    Refused,
    /// The operation may have taken effect, or may still do so.
    Unknown,
    Absent,
    /// A cas found another value and changed nothing.
    Mismatch,
}

const MEANINGS: [(&str, ErrorClass); 5] = [
    ("not-leader", ErrorClass::NotLeader),
    ("refused", ErrorClass::Refused),
    ("unknown", ErrorClass::Unknown),
    ("absent", ErrorClass::Absent),
    ("mismatch", ErrorClass::Mismatch),
];

impl RequestTemplate {
    /// Whether the request uses the placeholder `{word}`.
    pub(super) fn names(&self, word: &str) -> bool {
        let is_in = |text: &Template| text.uses(word);
        match self {
            RequestTemplate::Http { path, body, headers, .. } => {
                is_in(path) || body.iter().chain(headers.values()).any(is_in)
            }
            RequestTemplate::Redis(run) | RequestTemplate::Program(run) => {
                run.words.iter().any(is_in)
            }
        }
    }
}

impl Reader<'_> {
    /// Parses the request `name`, which may have the given `keys`. `run` builds it from a command;
    /// `None` means an HTTP request.
    pub(super) fn exchange(
        &self,
        (name, place): (&str, Range<usize>),
        value: &Value<'_>,
        run: Option<fn(Arguments) -> RequestTemplate>,
        keys: &'static str,
        known: &AllowedNames<'_>,
    ) -> Result<Exchange, FileError> {
        let (name, mut signs, mut port) = (name.to_owned(), BTreeMap::new(), None);
        if let (Some(run), false) = (run, value.get_ref().is_table()) {
            if !value.get_ref().is_array() {
                self.string(value, "a command: a string, an array, or a table with `run`")?;
            }
            let ask = run(self.arguments(value, known)?);
            return Ok(Exchange {
                name,
                request: ask,
                span: value.span(),
                port,
                extractors: signs,
            });
        }
        let table = self.table(value, keys)?;
        for key in keys.split(' ').filter(|key| !REQUEST_KEYS.contains(key)) {
            let sign =
                optional(table, key, |sign| self.extractor(key, sign, run.is_none(), known))?;
            signs.extend(sign.map(|sign| (key, sign)));
        }
        if let Some(named) = table.get("port") {
            let name = self.string(named, "a string")?;
            if !self.ports.iter().any(|port| port == name) {
                let flaw = self.error(named.span(), format!("unknown port `{name}`"));
                return Err(
                    flaw.with_help(format!("the declared ports are {}", self.ports.join(", ")))
                );
            }
            port = Some(name.to_owned());
        }
        let (ask, span) = match run {
            Some(run) => {
                let command = self.required(table, "run", value.span())?;
                (run(self.arguments(command, known)?), command.span())
            }
            None => self.request(&name, place, table, known)?,
        };
        Ok(Exchange { name, request: ask, span, port, extractors: signs })
    }

    fn request(
        &self,
        name: &str,
        place: Range<usize>,
        table: &DeTable<'_>,
        known: &AllowedNames<'_>,
    ) -> Result<(RequestTemplate, Range<usize>), FileError> {
        let is_table = name.starts_with('[');
        let shown = if is_table { name.to_owned() } else { format!("`{name}`") };
        let written = METHODS.iter().filter_map(|(key, method)| Some((*method, table.get(*key)?)));
        let (method, path) = match written.collect::<Vec<_>>()[..] {
            [one] => one,
            [] => {
                let help = match is_table {
                    true => "add get = \"/status\", or use post".to_owned(),
                    false => format!(
                        "for example {name} = {{ get = \"/kv/{{key}}\" }}; the methods are get, \
                         put, post, delete and patch"
                    ),
                };
                return Err(self
                    .error(place, format!("{shown} has no method and path"))
                    .with_help(help));
            }
            [_, (_, second), ..] => {
                let says = format!("{shown} has two methods; keep only one");
                return Err(self.error(second.span(), says));
            }
        };
        if !self.string(path, "a string")?.starts_with('/') {
            let flaw = self.error(path.span(), "the path must start with /");
            return Err(flaw.with_help(
                "leave out the scheme, host and port: the request goes to the node's own address",
            ));
        }
        let span = path.span();
        let path = self.text(path, known)?;
        let body = optional(table, "body", |body| self.text(body, known))?;
        let headers = self.headers(table, known)?;
        Ok((RequestTemplate::Http { method, path, body, headers }, span))
    }

    pub(super) fn headers(
        &self,
        table: &DeTable<'_>,
        known: &AllowedNames<'_>,
    ) -> Result<BTreeMap<String, Template>, FileError> {
        let headers = optional(table, "headers", |headers| self.entries(headers))?;
        let headers = headers.into_iter().flatten();
        headers
            .map(|(name, it)| Ok((name.get_ref().to_lowercase(), self.text(it, known)?)))
            .collect()
    }

    /// Parses an extractor. Depending on the key, a string is an exact text, a JSON pointer or a
    /// regular expression.
    pub(super) fn extractor(
        &self,
        key: &str,
        value: &Value<'_>,
        is_json: bool,
        known: &AllowedNames<'_>,
    ) -> Result<Extractor, FileError> {
        let may_be_rule = matches!(key, "absent" | "ok" | "swapped") || key == "leads" && is_json;
        if may_be_rule && value.get_ref().is_table() {
            return Ok(Extractor::Rule(Box::new(self.rule(value, known)?)));
        }
        let expected = match may_be_rule {
            true => "a string, or a table with status, body, path or equals",
            false => "a string",
        };
        let text = self.string(value, expected)?;
        let (place, is_base64) = match text.strip_suffix("|base64").filter(|_| key == "value") {
            Some(place) => (place, true),
            None => (text, false),
        };
        let says = match key {
            "value" => {
                "`value` must be a JSON pointer such as \"/value\", or \"text\" for the whole \
                 body"
            }
            "swapped" => "`swapped` must be a JSON pointer such as \"/swapped\", or a rule",
            "hash" | "at" => "expected a JSON pointer, such as \"/hash\"",
            _ => "expected a JSON pointer, such as \"/term\"",
        };
        match key {
            "ok" => {
                let flaw = self.error(value.span(), "`ok` must be a rule, not a string");
                Err(flaw
                    .with_help("for example ok = { status = 200 }, or ok = { body = \"^done\" }"))
            }
            "absent" => self.text(value, known).map(Extractor::Text),
            _ if !is_json => self.pattern(value, known).map(Extractor::Pattern),
            "value" if place == "text" => Ok(Extractor::Json { pointer: None, is_base64 }),
            _ => {
                let pointer = self.pointed(place, value.span(), known, says)?;
                Ok(Extractor::Json { pointer: Some(pointer), is_base64 })
            }
        }
    }

    pub(super) fn rule(
        &self,
        value: &Value<'_>,
        known: &AllowedNames<'_>,
    ) -> Result<Rule, FileError> {
        let table = self.table(value, "status body path equals equal missing")?;
        if !["status", "body", "path", "equal"].iter().any(|key| table.contains_key(*key)) {
            let flaw = self.error(value.span(), "this rule has no condition");
            return Err(flaw.with_help("add status, body, path or equal"));
        }
        for key in ["equals", "missing"].into_iter().filter(|_| !table.contains_key("path")) {
            if let Some(value) = table.get(key) {
                return Err(self.error(
                    value.span(),
                    format!("`{key}` can be used only together with `path`"),
                ));
            }
        }
        let says = "`path` must be a JSON pointer such as \"/state\"";
        let pair = |value: &Value<'_>| {
            let says = "`equal` must be an array of two JSON pointers";
            let pair = self.list(value, |pointer| self.pointer(pointer, known, says))?;
            pair.try_into().map_err(|_| self.error(value.span(), says))
        };
        Ok(Rule {
            status: self.codes(table)?,
            body: optional(table, "body", |body| self.pattern(body, known))?,
            path: optional(table, "path", |path| self.pointer(path, known, says))?,
            equals: optional(table, "equals", |text| self.text(text, known))?,
            equal: optional(table, "equal", pair)?,
            missing: optional(table, "missing", |truth| self.boolean(truth))?,
        })
    }

    /// Parses `status`, which is a number or an array of numbers.
    fn codes(&self, table: &DeTable<'_>) -> Result<Vec<i64>, FileError> {
        let code = |value: &Value<'_>| {
            let number = value.get_ref().as_integer();
            let number = number.and_then(|it| i64::from_str_radix(it.as_str(), it.radix()).ok());
            number.ok_or_else(|| self.type_error(value, "a number, or an array of numbers"))
        };
        match table.get("status") {
            None => Ok(Vec::new()),
            Some(value) => match value.get_ref() {
                DeValue::Array(none) if none.is_empty() => Err(self
                    .error(value.span(), "`status` is an empty array; list at least one number")),
                DeValue::Array(_) => self.list(value, code),
                _ => Ok(vec![code(value)?]),
            },
        }
    }

    pub(super) fn error_rule(&self, value: &Value<'_>) -> Result<ErrorRule, FileError> {
        let table = self.table(value, "status body means")?;
        let means = self.required(table, "means", value.span())?;
        let (place, means) = (means.span(), self.choice(means, &MEANINGS)?);
        let known = AllowedNames { ports: &[], lists: &[], words: &[], others: false, node: false };
        let body = optional(table, "body", |body| self.pattern(body, &known))?;
        let body = body.and_then(|body| body.compile(&Scope::EMPTY).ok());
        let status = self.codes(table)?;
        if status.is_empty() && body.is_none() {
            let flaw =
                self.error(place, "this rule has no condition, so it would match every response");
            return Err(flaw.with_help("add status = 500, or body = \"a regular expression\""));
        }
        Ok(ErrorRule { status, body, means })
    }
}
