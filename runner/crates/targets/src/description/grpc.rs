//! Parses `[grpc]` and gRPC calls. They are checked against the API later, in [`crate::protobuf`].

use std::ops::Range;
use std::sync::OnceLock;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::error::FileError;
use super::keys::{AdminRequest, Grpc, GrpcRequest, Top};
use super::reader::{Reader, Value, optional};
use super::request::RequestTemplate;
use crate::protobuf::{Api, Body, Call};
use crate::template::{AllowedNames, Template};

/// The keys whose strings are not pointers into the response. `node`, `id` and `learner` point into a member.
const NOT_POINTERS: [&str; 8] =
    ["call", "body", "headers", "before", "equals", "node", "id", "learner"];

impl Reader<'_> {
    pub(super) fn grpc_api(&self, top: &DeTable<'_>) -> Result<Api, FileError> {
        let table = optional(top, &Top::GRPC, |it| self.table(it, Grpc::SECTION))?;
        let known = AllowedNames { words: &["here"], ..AllowedNames::NONE };
        let paths = |key| {
            let path = |it: &Value<'_>| Ok(Spanned::new(it.span(), self.text(it, &known)?));
            let paths = optional(table, key, |it| match it.get_ref().is_array() {
                true => self.list(it, path),
                false => Ok(vec![path(it)?]),
            });
            paths.map(Option::unwrap_or_default)
        };
        let has_client = top.get("client").is_some_and(|it| it.get_ref().get("grpc").is_some());
        let errors = top.get("errors").filter(|_| has_client);
        Ok(Api {
            file: self.file.to_owned(),
            text: self.text.to_owned(),
            protos: paths(&Grpc::PROTO)?,
            includes: paths(&Grpc::INCLUDE)?.into_iter().map(Spanned::into_inner).collect(),
            error_pointers: errors.map(pointers).unwrap_or_default(),
            ..Api::default()
        })
    }

    pub(super) fn grpc_request(
        &self,
        request: &Value<'_>,
        known: &AllowedNames<'_>,
    ) -> Result<(RequestTemplate, Range<usize>), FileError> {
        let table = self.entries(request)?;
        let name = self.required(table, &GrpcRequest::CALL, request.span())?;
        let body = optional(table, &GrpcRequest::BODY, |it| self.body(it, known))?;
        let port = optional(table, &AdminRequest::PORT, |it| self.port(it))?;
        let call = self.api.add(Call {
            name: Spanned::new(name.span(), self.string(name, "a string")?.to_owned()),
            body: body.unwrap_or_else(|| Spanned::new(name.span(), Body::Table(Vec::new()))),
            metadata: self.headers(table, known)?,
            pointers: pointers(request),
            port: port.filter(|it| *it != self.ports[0]),
            method: OnceLock::new(),
        });
        Ok((RequestTemplate::Grpc(self.api.clone(), call), name.span()))
    }

    fn body(
        &self,
        value: &Value<'_>,
        known: &AllowedNames<'_>,
    ) -> Result<Spanned<Body>, FileError> {
        let body = match value.get_ref() {
            DeValue::Table(table) => {
                let mut fields = Vec::new();
                for (name, value) in table {
                    let name = Spanned::new(name.span(), name.get_ref().to_string());
                    fields.push((name, self.body(value, known)?));
                }
                Body::Table(fields)
            }
            DeValue::Array(_) => Body::List(self.list(value, |it| self.body(it, known))?),
            DeValue::Integer(it) => {
                let number = i128::from_str_radix(it.as_str(), it.radix());
                let number =
                    number.map_err(|_| self.error(value.span(), "the number is too large"))?;
                Body::Text(Template::literal(&number.to_string()))
            }
            DeValue::Float(it) => Body::Text(Template::literal(it.as_str())),
            DeValue::Boolean(it) => Body::Text(Template::literal(&it.to_string())),
            _ => Body::Text(self.text(value, known)?),
        };
        Ok(Spanned::new(value.span(), body))
    }
}

/// The JSON pointers in a request or in rules.
fn pointers(value: &Value<'_>) -> Vec<Spanned<String>> {
    match value.get_ref() {
        DeValue::String(text) if text.starts_with('/') => {
            vec![Spanned::new(value.span(), text.trim_end_matches("|base64").to_owned())]
        }
        DeValue::Array(all) => all.iter().flat_map(pointers).collect(),
        DeValue::Table(table) => {
            // As a string, `absent` is the text of a missing value.
            let is_text =
                |key: &str, value: &Value<'_>| key == "absent" && value.get_ref().is_str();
            let own = table.iter().map(|(key, value)| (&**key.get_ref(), value));
            own.filter(|(key, value)| !NOT_POINTERS.contains(key) && !is_text(key, value))
                .flat_map(|(_, value)| pointers(value))
                .collect()
        }
        _ => Vec::new(),
    }
}
