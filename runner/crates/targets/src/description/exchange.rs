//! Parses a request together with the rules for reading its response. Used for client, status,
//! state and admin requests.

use std::collections::BTreeMap;
use std::ops::Range;

use toml::de::{DeTable, DeValue};

use super::error::FileError;
use super::keys::{
    self, AdminRequest, ErrorMeaning, HttpBefore, HttpRequest, NUMBER_FIELDS, PolledFields,
    Reading, ResponseRule, RunTable, Section, Shape, VIOLATION,
};
use super::notation::Arguments;
use super::plain::Plain;
use super::reader::{Reader, Value, optional};
use super::request::{
    Before, Capture, ErrorClass, ErrorRule, Exchange, Extractor, GRPC_CODES, RequestTemplate, Rule,
};
use crate::template::{AllowedNames, Scope, Template, is_identifier};

const METHODS: [(&str, &str); 5] =
    [("get", "GET"), ("put", "PUT"), ("post", "POST"), ("delete", "DELETE"), ("patch", "PATCH")];
/// The keys that choose the protocol of a request that may use any.
pub(super) const PROTOCOL_KEYS: [&str; 9] =
    ["get", "put", "post", "delete", "patch", "run", "resp", "shim", "call"];

/// Whether a text is a regular expression, although it could be a JSON pointer. A mistyped
/// pointer, such as `is_leader` or `$.term`, must stay an error.
fn is_pattern(reading: Reading, text: &str) -> bool {
    match reading {
        _ if text.starts_with(['/', '$']) || text.ends_with("|base64") => false,
        Reading::Pointer | Reading::Truth => false,
        Reading::Role => text.contains([' ', '^', '\\', ':', '=']),
        _ => text.contains('('),
    }
}

/// The error for a text that is neither a JSON pointer nor anything else that `key` can be.
fn pointer_expected(key: &str, reading: Reading) -> String {
    let (example, other) = match reading {
        Reading::ValueField => (key, ", or \"text\" for the whole body"),
        Reading::Truth => (key, ", or a rule"),
        Reading::Role => ("is_leader", ", or a regular expression such as '^is_leader 1'"),
        Reading::Capture => ("version", ", or { header = \"ETag\" }"),
        Reading::Field => {
            (key, &*format!(", or a regular expression with a group, such as '^{key} (\\w+)'"))
        }
        _ => (key, ""),
    };
    format!("`{key}` must be a JSON pointer such as \"/{example}\"{other}")
}

/// Whether a request with these keys can only be a gRPC call.
fn is_grpc_only(keys: &Section) -> bool {
    keys.key(AdminRequest::CALL.name).is_some_and(|call| call.is_required)
}

impl Reader<'_> {
    /// Parses the request `name`, which may have the given `keys`. `run` builds it from a command;
    /// `None` means an HTTP request, a gRPC call or a request to the shim.
    pub(super) fn exchange(
        &self,
        (name, table_span): (&str, Range<usize>),
        value: &Value<'_>,
        run: Option<fn(Arguments) -> RequestTemplate>,
        keys: &Section,
        known: &AllowedNames<'_>,
    ) -> Result<Exchange, FileError> {
        if let (Some(run), false) = (run, value.get_ref().is_table()) {
            if !value.get_ref().is_array() {
                self.string(value, "a command: a string, an array, or a table with `run`")?;
            }
            let exchange =
                Exchange::new(name, self.command_request(value, run, known)?, value.span());
            return Ok(Exchange { tls: self.tls_for(None), ..exchange });
        }
        let table = self.table(value, keys)?;
        let before = table.get(HttpRequest::BEFORE.name).zip(keys.inner(HttpRequest::BEFORE.name));
        let before =
            before.map(|(it, keys)| self.before(name, it, run, keys, known)).transpose()?;
        let captured = before.iter().flat_map(|before| &before.captures);
        let words = known.words.iter().copied().chain(captured.map(|(name, _)| name.as_str()));
        let words: Vec<&str> = words.collect();
        let known = &AllowedNames { words: &words, ..*known };
        let extractors = self.extractors(table, keys, run.is_none(), known)?;
        let numbers = Vec::from_iter(
            NUMBER_FIELDS.into_iter().filter_map(|it| Some((it, keys.key(it)?.name))),
        );
        let hex = optional(table, &PolledFields::HEX, |all| {
            self.list(all, |it| self.choice(it, &numbers))
        })?
        .unwrap_or_default();
        let port = optional(table, &AdminRequest::PORT, |port| self.port(port))?;
        let (request, span) = match (run, table.get("shim")) {
            (Some(run), _) => {
                let key = if table.contains_key(AdminRequest::RESP.name) {
                    &AdminRequest::RESP
                } else {
                    &RunTable::RUN
                };
                let command = self.required(table, key, value.span())?;
                (self.command_request(command, run, known)?, command.span())
            }
            (None, Some(operation)) => {
                (self.shim_request(operation, table, known)?, operation.span())
            }
            (None, None) if table.contains_key("call") || is_grpc_only(keys) => {
                self.grpc_request(value, known)?
            }
            (None, None) => self.request(name, table_span, table, known)?,
        };
        let before = before.map(Box::new);
        let tls = self.tls_for(port.as_ref());
        Ok(Exchange { tls, port, extractors, hex, before, ..Exchange::new(name, request, span) })
    }

    /// Parses a command, or an array of Redis commands.
    fn command_request(
        &self,
        value: &Value<'_>,
        run: fn(Arguments) -> RequestTemplate,
        known: &AllowedNames<'_>,
    ) -> Result<RequestTemplate, FileError> {
        let first = value.get_ref().as_array().and_then(|it| it.first());
        let first = first.filter(|it| it.get_ref().is_array()).map(|it| self.arguments(it, known));
        match first.transpose()?.map(run) {
            Some(RequestTemplate::Redis(_)) => {
                self.list(value, |it| self.arguments(it, known)).map(RequestTemplate::RedisSeries)
            }
            _ => self.arguments(value, known).map(run),
        }
    }

    #[cfg(not(feature = "grpc"))]
    fn grpc_request(
        &self,
        request: &Value<'_>,
        _: &AllowedNames<'_>,
    ) -> Result<(RequestTemplate, Range<usize>), FileError> {
        Err(self.error(request.span(), crate::missing_feature("a gRPC call", "grpc")))
    }

    /// Parses a request whose own keys choose the protocol. A string or an array is a command.
    pub(super) fn any_exchange(
        &self,
        name: &str,
        value: &Value<'_>,
        keys: &Section,
        known: &AllowedNames<'_>,
    ) -> Result<Exchange, FileError> {
        let table = value.get_ref().as_table();
        let mut given = PROTOCOL_KEYS.iter().filter_map(|key| Some((*key, table?.get(*key)?)));
        let run: Option<fn(Arguments) -> RequestTemplate> = match (given.next(), given.next()) {
            (Some((first, _)), Some((second, other))) => {
                let message = format!("`{first}` and `{second}` cannot be combined; keep only one");
                return Err(self.error(other.span(), message));
            }
            (Some(("run", _)), _) => Some(RequestTemplate::Program),
            (Some(("resp", _)), _) => Some(RequestTemplate::Redis),
            _ if table.is_none() => Some(RequestTemplate::Program),
            _ => None,
        };
        let unused = ["body", "headers"].iter().find_map(|key| table?.get(*key));
        if let Some(unused) = unused.filter(|_| run.is_some()) {
            return Err(self.error(unused.span(), "a command has no body and no headers"));
        }
        self.exchange((name, value.span()), value, run, keys, known)
    }

    /// Parses the keys of a table that describe the response.
    pub(super) fn extractors(
        &self,
        table: &DeTable<'_>,
        keys: &Section,
        is_json: bool,
        known: &AllowedNames<'_>,
    ) -> Result<BTreeMap<&'static str, Extractor>, FileError> {
        let mut all = BTreeMap::new();
        for key in keys.keys() {
            if let (Shape::Named { reading: Some(reading), .. }, Some(value)) =
                (key.shape, table.get(key.name))
            {
                all.insert(key.name, self.extractor((key.name, reading), value, is_json, known)?);
            }
        }
        Ok(all)
    }

    pub(super) fn port(&self, value: &Value<'_>) -> Result<String, FileError> {
        let name = self.string(value, "a string")?;
        if !self.ports.iter().any(|port| port == name) {
            let error = self.error(value.span(), format!("unknown port `{name}`"));
            return Err(
                error.with_help(format!("the declared ports are {}", self.ports.join(", ")))
            );
        }
        Ok(name.to_owned())
    }

    /// Parses `before`. `run` is that of the main request.
    fn before(
        &self,
        name: &str,
        value: &Value<'_>,
        run: Option<fn(Arguments) -> RequestTemplate>,
        keys: &Section,
        known: &AllowedNames<'_>,
    ) -> Result<Before, FileError> {
        let is_any = keys.key(AdminRequest::SHIM.name).is_some();
        let table = self.table(value, keys)?;
        let is_json = match is_any {
            true => !table.contains_key("run") && !table.contains_key("resp"),
            false => run.is_none(),
        };
        let is_taken = |word: &str| {
            // Released target files for HTTP capture these names themselves. A captured value comes first.
            let words = known.words.iter().filter(|it| !super::SESSION_WORDS.contains(it));
            ["id", "name", "host"].iter().chain(words).any(|it| *it == word)
                || self.ports.iter().chain(&self.lists).any(|it| *it == word)
        };
        let captures = self.captures(Some(table), is_json, known, is_taken)?;
        let exchange = match is_any {
            true => self.any_exchange(name, value, keys, known)?,
            false => self.exchange((name, value.span()), value, run, keys, known)?,
        };
        Ok(Before { exchange, captures })
    }

    /// Parses the `capture` table of a request.
    pub(super) fn captures(
        &self,
        request: Option<&DeTable<'_>>,
        is_json: bool,
        known: &AllowedNames<'_>,
        is_taken: impl Fn(&str) -> bool,
    ) -> Result<Vec<(String, Capture)>, FileError> {
        let given = optional(request, &HttpBefore::CAPTURE, |captures| self.entries(captures))?;
        let mut captures = Vec::new();
        for (word, source) in given.into_iter().flatten() {
            if is_taken(word.get_ref()) || !is_identifier(word.get_ref()) {
                let error =
                    self.error(word.span(), format!("`{word}` cannot name a captured value"));
                return Err(error.with_help("use a word that is not a placeholder yet"));
            }
            captures.push((word.to_string(), self.capture(source, is_json, known)?));
        }
        Ok(captures)
    }

    pub(super) fn capture(
        &self,
        value: &Value<'_>,
        is_json: bool,
        known: &AllowedNames<'_>,
    ) -> Result<Capture, FileError> {
        if !(is_json && value.get_ref().is_table()) {
            return self
                .extractor(("capture", Reading::Capture), value, is_json, known)
                .map(Capture::Body);
        }
        let header = self.required(
            self.table(value, keys::Capture::SECTION)?,
            &keys::Capture::HEADER,
            value.span(),
        )?;
        Ok(Capture::Header(self.string(header, "a string")?.to_lowercase()))
    }

    fn shim_request(
        &self,
        operation: &Value<'_>,
        table: &DeTable<'_>,
        known: &AllowedNames<'_>,
    ) -> Result<RequestTemplate, FileError> {
        let Some(command) = self.shim.clone() else {
            let error = self.error(operation.span(), "`shim` needs [client.shim]");
            return Err(error.with_help("use `run` to start a program for this request"));
        };
        let body = optional(table, &HttpRequest::BODY, |body| self.text(body, known))?;
        let operation = self.string(operation, "a string")?.to_owned();
        Ok(RequestTemplate::Shim { command, operation, body })
    }

    fn request(
        &self,
        name: &str,
        table_span: Range<usize>,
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
                    .error(table_span, format!("{shown} has no method and path"))
                    .with_help(help));
            }
            [_, (_, second), ..] => {
                let message = format!("{shown} has two methods; keep only one");
                return Err(self.error(second.span(), message));
            }
        };
        if !self.string(path, "a string")?.starts_with('/') {
            let error = self.error(path.span(), "the path must start with /");
            return Err(error.with_help(
                "leave out the scheme, host and port: the request goes to the node's own address",
            ));
        }
        let span = path.span();
        let path = self.text(path, known)?;
        let body = optional(table, &HttpRequest::BODY, |body| self.text(body, known))?;
        let headers = self.headers(table, known)?;
        Ok((RequestTemplate::Http { method, path, body, headers }, span))
    }

    /// The headers in `table`, and the shared ones that it does not override.
    pub(super) fn headers(
        &self,
        table: &DeTable<'_>,
        known: &AllowedNames<'_>,
    ) -> Result<BTreeMap<String, Template>, FileError> {
        let headers = optional(table, &HttpRequest::HEADERS, |headers| self.entries(headers))?;
        let mut all = self.headers.clone();
        for (name, value) in headers.into_iter().flatten() {
            all.insert(name.get_ref().to_lowercase(), self.text(value, known)?);
        }
        Ok(all)
    }

    /// Parses an extractor. Depending on its form, a string is an exact text, a JSON pointer or a
    /// regular expression.
    pub(super) fn extractor(
        &self,
        (key, reading): (&str, Reading),
        value: &Value<'_>,
        is_json: bool,
        known: &AllowedNames<'_>,
    ) -> Result<Extractor, FileError> {
        let may_be_rule = matches!(
            reading,
            Reading::Absence | Reading::Condition | Reading::Truth | Reading::Role
        );
        if may_be_rule && value.get_ref().is_table() {
            return Ok(Extractor::Rule(Box::new(self.rule(value, known)?)));
        }
        let expected = match may_be_rule {
            true => "a string, or a table with status, body, path or equals",
            false => "a string",
        };
        let text = self.string(value, expected)?;
        let (location, is_base64) =
            match text.strip_suffix("|base64").filter(|_| reading == Reading::ValueField) {
                Some(location) => (location, true),
                None => (text, false),
            };
        match reading {
            Reading::Condition => {
                let error =
                    self.error(value.span(), format!("`{key}` must be a rule, not a string"));
                Err(error.with_help(format!(
                    "for example {key} = {{ status = 200 }}, or {key} = {{ body = \"^done\" }}"
                )))
            }
            Reading::Absence => self.text(value, known).map(Extractor::Text),
            _ if !is_json || is_pattern(reading, text) => {
                self.pattern(value, known).map(Extractor::Pattern)
            }
            Reading::ValueField if location == "text" => {
                Ok(Extractor::Json { pointer: None, is_base64 })
            }
            _ => {
                let pointer =
                    self.pointed(location, value.span(), known, &pointer_expected(key, reading))?;
                Ok(Extractor::Json { pointer: Some(pointer), is_base64 })
            }
        }
    }

    pub(super) fn rule(
        &self,
        value: &Value<'_>,
        known: &AllowedNames<'_>,
    ) -> Result<Rule, FileError> {
        let table = self.table(value, ResponseRule::SECTION)?;
        if !["status", "body", "path", "equal"].iter().any(|key| table.contains_key(*key)) {
            let error = self.error(value.span(), "this rule has no condition");
            return Err(error.with_help("add status, body, path or equal"));
        }
        self.conditions(table, known)
    }

    fn conditions(&self, table: &DeTable<'_>, known: &AllowedNames<'_>) -> Result<Rule, FileError> {
        let other = ["equals", "missing"].iter().find_map(|key| table.get(*key));
        if let Some(other) = other.filter(|_| table.contains_key("present")) {
            return Err(self.error(other.span(), "this cannot be combined with `present`"));
        }
        for key in
            ["equals", "present", "missing"].into_iter().filter(|_| !table.contains_key("path"))
        {
            if let Some(value) = table.get(key) {
                return Err(self.error(
                    value.span(),
                    format!("`{key}` can be used only together with `path`"),
                ));
            }
        }
        let message = "`path` must be a JSON pointer such as \"/state\"";
        let pair = |value: &Value<'_>| {
            let message = "`equal` must be an array of two JSON pointers";
            let pair = self.list(value, |pointer| self.pointer(pointer, known, message))?;
            pair.try_into().map_err(|_| self.error(value.span(), message))
        };
        let texts = |value: &Value<'_>| match value.get_ref().as_array() {
            Some(none) if none.is_empty() => {
                Err(self.error(value.span(), "`equals` is an empty array; list at least one text"))
            }
            Some(_) => self.list(value, |text| self.text(text, known)),
            None => Ok(vec![self.text(value, known)?]),
        };
        Ok(Rule {
            status: self.codes(table)?,
            body: optional(table, &ResponseRule::BODY, |body| self.pattern(body, known))?,
            path: optional(table, &ResponseRule::PATH, |path| self.pointer(path, known, message))?,
            equals: optional(table, &ResponseRule::EQUALS, texts)?.unwrap_or_default(),
            present: self.get(table, &ResponseRule::PRESENT)?,
            equal: optional(table, &ResponseRule::EQUAL, pair)?,
            missing: self.get(table, &ResponseRule::MISSING)?,
        })
    }

    /// Parses `status`, which is a number, the name of a gRPC code, or an array of them.
    fn codes(&self, table: &DeTable<'_>) -> Result<Vec<i64>, FileError> {
        let code = |value: &Value<'_>| {
            if value.get_ref().as_str().is_some_and(|it| it.starts_with(char::is_alphabetic)) {
                return self.choice(value, &Vec::from_iter(GRPC_CODES.into_iter().zip(0..)));
            }
            let number = value.get_ref().as_integer();
            let number = number.and_then(|it| i64::from_str_radix(it.as_str(), it.radix()).ok());
            number.ok_or_else(|| self.type_error(value, "a number, or an array of numbers"))
        };
        match table.get(ResponseRule::STATUS.name) {
            None => Ok(Vec::new()),
            Some(value) => match value.get_ref() {
                DeValue::Array(none) if none.is_empty() => Err(self
                    .error(value.span(), "`status` is an empty array; list at least one number")),
                DeValue::Array(_) => self.list(value, code),
                _ => Ok(vec![code(value)?]),
            },
        }
    }

    pub(super) fn error_rule(
        &self,
        value: &Value<'_>,
        has_requests: bool,
    ) -> Result<ErrorRule, FileError> {
        let table = self.table(value, keys::ErrorRule::SECTION)?;
        let means = self.required(table, &keys::ErrorRule::MEANS, value.span())?;
        let (span, is_forbidden) = (means.span(), means.get_ref().as_str() == Some(VIOLATION));
        let means = ErrorMeaning::read(self, means)?;
        let body =
            optional(table, &ResponseRule::BODY, |body| self.pattern(body, &AllowedNames::NONE))?;
        let body = body.and_then(|body| body.compile(&Scope::EMPTY).ok());
        let status = self.codes(table)?;
        let rule = self.conditions(table, &AllowedNames::NONE)?;
        // The rules apply to all requests, so a response may lack the field.
        let field = rule.path.is_some().then_some(Rule { missing: Some(false), ..rule });
        let leader = optional(table, &keys::ErrorRule::LEADER, |it| {
            self.extractor(
                (keys::ErrorRule::LEADER.name, Reading::Field),
                it,
                true,
                &AllowedNames::NONE,
            )
        })?;
        if status.is_empty() && body.is_none() && field.is_none() {
            let error =
                self.error(span, "this rule has no condition, so it would match every response");
            return Err(error.with_help("add status = 500, or body = \"a regular expression\""));
        }
        let is_assumed = self.value(table, &keys::ErrorRule::ASSUMED)?;
        if is_assumed && !(has_requests && means == ErrorClass::NotLeader) {
            let says = "`assumed` needs means = \"not-leader\", and an HTTP, gRPC, Redis or command client";
            return Err(self
                .error(span, says)
                .with_help("remove it, and use means = \"unknown\" if in doubt"));
        }
        Ok(ErrorRule { status, body, field, leader, means, is_assumed, is_forbidden })
    }
}
