//! A parsed request of a target file, and the rules for reading its response.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use regex::Regex;
pub(crate) use whitewater_history::internal::response::ErrorClass;

use super::notation::{Arguments, Pattern};
use crate::template::{Prefix, Template};
use crate::tls::Tls;

/// The names of gRPC's status codes, from 0.
pub(crate) const GRPC_CODES: [&str; 17] = [
    "OK",
    "CANCELLED",
    "UNKNOWN",
    "INVALID_ARGUMENT",
    "DEADLINE_EXCEEDED",
    "NOT_FOUND",
    "ALREADY_EXISTS",
    "PERMISSION_DENIED",
    "RESOURCE_EXHAUSTED",
    "FAILED_PRECONDITION",
    "ABORTED",
    "OUT_OF_RANGE",
    "UNIMPLEMENTED",
    "INTERNAL",
    "UNAVAILABLE",
    "DATA_LOSS",
    "UNAUTHENTICATED",
];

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
    /// The extractors whose numbers are hexadecimal.
    pub(crate) hex: Vec<&'static str>,
    pub(crate) before: Option<Box<Before>>,
    pub(crate) tls: Option<Arc<Tls>>,
}

/// A request that is sent first, and whose response provides placeholders for later requests.
#[derive(Clone, Debug)]
pub(crate) struct Before {
    pub(crate) exchange: Exchange,
    pub(crate) captures: Vec<(String, Capture)>,
}

/// Where a response has the value of a placeholder.
#[derive(Clone, Debug)]
pub(crate) enum Capture {
    Body(Extractor),
    /// The name of an HTTP header, in lower case.
    Header(String),
}

#[derive(Clone, Debug)]
pub(crate) enum RequestTemplate {
    Http {
        method: &'static str,
        path: Template,
        body: Option<Template>,
        headers: BTreeMap<String, Template>,
    },
    #[cfg(feature = "grpc")]
    Grpc(Arc<crate::protobuf::Api>, Arc<crate::protobuf::Call>),
    /// A Redis protocol command.
    Redis(Arguments),
    /// Several of them, one after the other on one connection.
    RedisSeries(Vec<Arguments>),
    Program(Arguments),
    /// A request to the client's shim, other than a client operation.
    Shim {
        command: Arguments,
        operation: String,
        body: Option<Template>,
    },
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
    /// HTTP statuses, gRPC codes or exit codes. Empty matches any.
    pub(crate) status: Vec<i64>,
    pub(crate) body: Option<Pattern>,
    pub(crate) path: Option<Template>,
    /// The values that are accepted at `path`. Without any, that value must be true.
    pub(crate) equals: Vec<Template>,
    /// Whether the value at `path` must be there and differ from its default, or must not.
    pub(crate) present: Option<bool>,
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
    /// A condition on a field of the response.
    pub(crate) field: Option<Rule>,
    /// The field that names the leader.
    pub(crate) leader: Option<Extractor>,
    pub(crate) means: ErrorClass,
    /// Whether it is only a guess that such a write has no effect.
    pub(crate) is_assumed: bool,
    /// Whether such a response is a violation.
    pub(crate) is_forbidden: bool,
}

impl Rule {
    /// Whether a response in which nothing is set would match, as it does for `found = false`.
    pub(crate) fn matches_defaults(&self) -> bool {
        let is_default =
            |it: &Template| matches!(it.constant().as_deref(), Some("" | "0" | "false"));
        self.body.is_none()
            && (self.present == Some(false)
                || self.missing == Some(true)
                || self.equals.iter().any(is_default))
    }
}

impl RequestTemplate {
    fn has(&self, is_in: impl Fn(&Template) -> bool) -> bool {
        match self {
            RequestTemplate::Http { path, body, headers, .. } => {
                is_in(path) || body.iter().chain(headers.values()).any(is_in)
            }
            RequestTemplate::Redis(run) | RequestTemplate::Program(run) => {
                run.words.iter().any(is_in)
            }
            RequestTemplate::RedisSeries(all) => all.iter().flat_map(|it| &it.words).any(is_in),
            RequestTemplate::Shim { body, .. } => body.iter().any(is_in),
            #[cfg(feature = "grpc")]
            RequestTemplate::Grpc(_, call) => call.templates().any(is_in),
        }
    }

    pub(crate) fn redis_commands(&self) -> &[Arguments] {
        match self {
            RequestTemplate::Redis(one) => std::slice::from_ref(one),
            RequestTemplate::RedisSeries(all) => all,
            _ => &[],
        }
    }

    pub(crate) fn is_grpc(&self) -> bool {
        match self {
            #[cfg(feature = "grpc")]
            RequestTemplate::Grpc(..) => true,
            _ => false,
        }
    }

    /// Whether it is HTTP or gRPC, whose responses have a status and headers.
    pub(crate) fn has_headers(&self) -> bool {
        matches!(self, RequestTemplate::Http { .. }) || self.is_grpc()
    }

    /// Whether the request uses the placeholder `{word}`.
    pub(crate) fn names(&self, word: &str) -> bool {
        self.has(|text| text.uses(word))
    }

    /// A placeholder outside its headers that has no value yet.
    pub(crate) fn unset_variable(&self) -> Option<&str> {
        let (first, rest) = match self {
            RequestTemplate::Http { path, body, .. } => (Some(path), body.as_slice()),
            RequestTemplate::Redis(run) | RequestTemplate::Program(run) => (None, &run.words[..]),
            RequestTemplate::RedisSeries(all) => {
                return all
                    .iter()
                    .flat_map(|it| &it.words)
                    .flat_map(Template::unset_variables)
                    .next();
            }
            RequestTemplate::Shim { body, .. } => (None, body.as_slice()),
            #[cfg(feature = "grpc")]
            RequestTemplate::Grpc(_, call) => {
                let texts = call.body.get_ref().templates();
                return texts.into_iter().flat_map(Template::unset_variables).next();
            }
        };
        first.into_iter().chain(rest).flat_map(Template::unset_variables).next()
    }

    /// Whether its response is read with JSON pointers, and not with regular expressions.
    pub(super) fn answers_json(&self) -> bool {
        self.has_headers() || matches!(self, RequestTemplate::Shim { .. })
    }
}

impl Exchange {
    pub(super) fn new(name: &str, request: RequestTemplate, span: Range<usize>) -> Self {
        let name = name.to_owned();
        let extractors = BTreeMap::new();
        let hex = Vec::new();
        Self { name, request, span, port: None, extractors, hex, before: None, tls: None }
    }

    pub(crate) fn rule(&self, key: &str) -> Option<&Rule> {
        match self.extractors.get(key)? {
            Extractor::Rule(rule) => Some(rule),
            _ => None,
        }
    }

    fn requests(&self) -> impl Iterator<Item = &RequestTemplate> {
        self.before.iter().map(|before| &before.exchange.request).chain([&self.request])
    }

    /// Whether the request, or the one before it, uses the placeholder `{word}`.
    pub(crate) fn uses(&self, word: &str) -> bool {
        self.requests().any(|request| request.names(word))
    }

    /// Whether an admin request says which member it is about.
    pub(crate) fn names_member(&self) -> bool {
        self.uses_member() || self.requests().any(|it| matches!(it, RequestTemplate::Shim { .. }))
    }

    pub(super) fn uses_member(&self) -> bool {
        let names = |it: &RequestTemplate| it.has(|text| text.uses_prefix(&Prefix::Member));
        self.uses("member_id") || self.requests().any(names)
    }

    /// Whether it has placeholders that come from the list of members.
    pub(super) fn needs_members(&self) -> bool {
        let has_voters = |it: &RequestTemplate| it.has(|text| text.uses_prefix(&Prefix::Voters));
        self.uses("member_id") || self.requests().any(has_voters)
    }
}
