//! Builds a request from the `body` of a call, and turns a response into JSON.

use std::collections::HashMap;

use prost_reflect::prost::Message;
use prost_reflect::{
    DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, ReflectMessage, Value,
};
use serde_json::json;
use toml::Spanned;
use whitewater_checker::internal::secrets::head;

use super::{Misfit, names};
use crate::description::suggest_names;
use crate::template::{Escape, Scope, Template};

/// The value of a field. Its type is known only from the descriptor, so numbers and booleans are text too.
#[derive(Debug)]
pub(crate) enum Body {
    Text(Template),
    List(Vec<Spanned<Body>>),
    Table(Vec<Field>),
}

/// A name and its value.
type Field = (Spanned<String>, Spanned<Body>);

impl Body {
    pub(crate) fn templates(&self) -> Vec<&Template> {
        match self {
            Body::Text(text) => vec![text],
            Body::List(all) => all.iter().flat_map(|it| it.get_ref().templates()).collect(),
            Body::Table(all) => all.iter().flat_map(|it| it.1.get_ref().templates()).collect(),
        }
    }
}

/// Checks the names and types, as far as they do not depend on placeholders.
pub(super) fn check(input: &MessageDescriptor, body: &Spanned<Body>) -> Result<(), Misfit> {
    Builder(None).message(input, body).map(drop)
}

pub(super) fn encode(
    input: &MessageDescriptor,
    body: &Spanned<Body>,
    scope: &Scope<'_>,
) -> Result<Vec<u8>, Misfit> {
    Builder(Some(scope)).message(input, body).map(|it| it.encode_to_vec())
}

/// Without a scope, the values with placeholders are left out.
struct Builder<'a>(Option<&'a Scope<'a>>);

impl Builder<'_> {
    fn message(
        &self,
        descriptor: &MessageDescriptor,
        body: &Spanned<Body>,
    ) -> Result<DynamicMessage, Misfit> {
        let mut message = DynamicMessage::new(descriptor.clone());
        let mut oneofs = Vec::new();
        for (name, value) in entries(body, descriptor.name())? {
            let field = names::field(descriptor, name.get_ref(), name.span())?;
            if let Some(oneof) = field.containing_oneof() {
                if oneofs.contains(&oneof) {
                    let text = format!("two fields of the oneof `{}` are set", oneof.name());
                    return Err(Misfit::new(name.span(), text, "keep only one"));
                }
                oneofs.push(oneof);
            }
            if let Some(value) = self.field(&field, value)? {
                message.set_field(&field, value);
            }
        }
        Ok(message)
    }

    fn field(
        &self,
        field: &FieldDescriptor,
        body: &Spanned<Body>,
    ) -> Result<Option<Value>, Misfit> {
        if let Some(entry) = field.kind().as_message().filter(|_| field.is_map()) {
            let mut map = HashMap::new();
            for (key, value) in entries(body, field.name())? {
                let key = scalar(&entry.map_entry_key_field(), key.get_ref(), body)?;
                let value = self.single(&entry.map_entry_value_field(), value)?;
                map.extend(key.into_map_key().zip(value));
            }
            return Ok(Some(Value::Map(map)));
        }
        if !field.is_list() {
            return self.single(field, body);
        }
        let Body::List(elements) = body.get_ref() else {
            let text = format!("`{}` is a repeated field", field.name());
            return Err(Misfit::new(body.span(), text, "put its values in an array"));
        };
        let mut list = Vec::new();
        for element in elements {
            match (element.get_ref(), self.0) {
                // As in a command, a list such as `{voters.id}` gives one element for each node.
                (Body::Text(text), Some(scope)) => {
                    for text in text.arguments(scope) {
                        list.push(scalar(field, &text, element)?);
                    }
                }
                _ => list.extend(self.single(field, element)?),
            }
        }
        Ok(Some(Value::List(list)))
    }

    fn single(
        &self,
        field: &FieldDescriptor,
        body: &Spanned<Body>,
    ) -> Result<Option<Value>, Misfit> {
        let text = match (field.kind(), body.get_ref(), self.0) {
            (Kind::Message(inner), ..) => {
                return Ok(Some(Value::Message(self.message(&inner, body)?)));
            }
            (Kind::Bytes, Body::Text(text), Some(scope))
                if let Some(bytes) = captured_bytes(text, scope) =>
            {
                return Ok(Some(Value::Bytes(bytes.into())));
            }
            (_, Body::Text(text), Some(scope)) => Some(text.expand(scope, Escape::Plain)),
            (_, Body::Text(text), None) if text.uses("key") => {
                let help = "keys are text, such as k7; write {key|number} for an integer";
                let sample =
                    scalar(field, if text.source() == "{key|number}" { "7" } else { "k7" }, body);
                return sample.map(Some).map_err(|it| Misfit { help: help.into(), ..it });
            }
            (_, Body::Text(text), None) => text.constant(),
            _ => {
                let text = format!("`{}` holds a single value", field.name());
                return Err(Misfit::new(
                    body.span(),
                    text,
                    "write a string, a number or a boolean",
                ));
            }
        };
        text.map(|text| scalar(field, &text, body)).transpose()
    }
}

/// The original bytes, if the text is a captured value that was turned into hexadecimal digits.
fn captured_bytes(text: &Template, scope: &Scope<'_>) -> Option<Vec<u8>> {
    let digits = text.is_binary(scope).then(|| text.expand(scope, Escape::Plain))?;
    (0..digits.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok())
        .collect()
}

fn entries<'b>(body: &'b Spanned<Body>, name: &str) -> Result<&'b [Field], Misfit> {
    match body.get_ref() {
        Body::Table(entries) => Ok(entries),
        _ => Err(Misfit::new(
            body.span(),
            format!("expected a table for `{name}`"),
            "write its fields in braces, as in { key = \"{key}\" }",
        )),
    }
}

fn scalar(field: &FieldDescriptor, text: &str, body: &Spanned<Body>) -> Result<Value, Misfit> {
    let kind = field.kind();
    let value = match &kind {
        Kind::String => Some(Value::String(text.to_owned())),
        Kind::Bytes => Some(Value::Bytes(text.to_owned().into())),
        Kind::Bool => text.parse().ok().map(Value::Bool),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => text.parse().ok().map(Value::I32),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => text.parse().ok().map(Value::I64),
        Kind::Uint32 | Kind::Fixed32 => text.parse().ok().map(Value::U32),
        Kind::Uint64 | Kind::Fixed64 => text.parse().ok().map(Value::U64),
        Kind::Float => text.parse().ok().map(Value::F32),
        Kind::Double => text.parse().ok().map(Value::F64),
        Kind::Enum(all) => {
            let named = all.get_value_by_name(text).map(|it| it.number());
            named.or(text.parse().ok()).map(Value::EnumNumber)
        }
        Kind::Message(_) => None,
    };
    value.ok_or_else(|| {
        let shown = head(text, 40);
        let values = Vec::from_iter(kind.as_enum().into_iter().flat_map(|it| it.values()));
        let help = match values.is_empty() {
            true => "change the value".to_owned(),
            false => suggest_names(text, &Vec::from_iter(values.iter().map(|it| it.name()))),
        };
        let name = field.name();
        Misfit::new(
            body.span(),
            format!("`{shown}` does not fit `{name}`, which is {kind:?}"),
            help,
        )
    })
}

/// The fields that the sender has set. Bytes that are not UTF-8 are `true`, which distinguishes them from hexadecimal text.
pub(crate) fn set_fields(message: &DynamicMessage) -> serde_json::Value {
    let field = |(field, value): (FieldDescriptor, _)| {
        (field.name().to_owned(), value_to_json(&field.kind(), value, true))
    };
    serde_json::Value::Object(message.fields().map(field).collect())
}

/// Unlike in Protobuf's own JSON, fields keep their names, bytes are text, and every field is there: with its default
/// value, or as null if it can be unset. Rules can therefore match `found = false`, which is never sent.
pub(crate) fn to_json(message: &DynamicMessage) -> serde_json::Value {
    let field = |field: FieldDescriptor| {
        // In proto2 every field can be unset, and then still has a value.
        let is_proto2 = field.parent_file().syntax() == prost_reflect::Syntax::Proto2
            && field.kind().as_message().is_none()
            && field.containing_oneof().is_none();
        let value = match field.supports_presence() && !is_proto2 && !message.has_field(&field) {
            true => serde_json::Value::Null,
            false => value_to_json(&field.kind(), &message.get_field(&field), false),
        };
        (field.name().to_owned(), value)
    };
    serde_json::Value::Object(message.descriptor().fields().map(field).collect())
}

fn value_to_json(kind: &Kind, value: &Value, only_set: bool) -> serde_json::Value {
    match value {
        Value::Bool(it) => json!(it),
        Value::I32(it) => json!(it),
        Value::I64(it) => json!(it),
        Value::U32(it) => json!(it),
        Value::U64(it) => json!(it),
        Value::F32(it) => json!(it),
        Value::F64(it) => json!(it),
        Value::String(it) => json!(it),
        // A lossy conversion could make two hashes equal.
        Value::Bytes(it) => match std::str::from_utf8(it) {
            Ok(text) => json!(text),
            Err(_) if only_set => json!(true),
            Err(_) => json!(it.iter().map(|byte| format!("{byte:02x}")).collect::<String>()),
        },
        Value::EnumNumber(number) => match kind.as_enum().and_then(|it| it.get_value(*number)) {
            Some(value) => json!(value.name()),
            None => json!(number),
        },
        Value::Message(it) if only_set => set_fields(it),
        Value::Message(it) => to_json(it),
        Value::List(all) => all.iter().map(|it| value_to_json(kind, it, only_set)).collect(),
        Value::Map(all) => {
            let kind = kind.as_message().map_or(Kind::Bool, |it| it.map_entry_value_field().kind());
            let entry = |(key, value): (&prost_reflect::MapKey, _)| {
                let key = value_to_json(&kind, &key.clone().into(), only_set);
                let key = key.as_str().map_or_else(|| key.to_string(), str::to_owned);
                (key, value_to_json(&kind, value, only_set))
            };
            serde_json::Value::Object(all.iter().map(entry).collect())
        }
    }
}
