//! Finds the methods and fields that a target file names, and suggests the nearest one for a wrong name.

use std::ops::Range;

use prost_reflect::{DescriptorPool, FieldDescriptor, MessageDescriptor, MethodDescriptor};
use toml::Spanned;

use super::Misfit;
use crate::description::suggest_names;

pub(super) fn methods(pool: &DescriptorPool) -> Vec<MethodDescriptor> {
    pool.services().flat_map(|it| it.methods().collect::<Vec<_>>()).collect()
}

pub(super) fn is_unary(method: &MethodDescriptor) -> bool {
    !method.is_client_streaming() && !method.is_server_streaming()
}

pub(super) fn short_name(method: &MethodDescriptor) -> String {
    format!("{}/{}", method.parent_service().name(), method.name())
}

pub(super) fn method(
    pool: &DescriptorPool,
    name: &Spanned<String>,
) -> Result<MethodDescriptor, Misfit> {
    let (span, name, all) = (name.span(), name.get_ref(), methods(pool));
    let dotted = format!(".{}", name.trim_start_matches('/').replace('/', "."));
    let mut found = Vec::from_iter(all.iter().filter(|it| {
        let full = format!(".{}", it.full_name());
        full.ends_with(&dotted)
    }));
    // A full name may also be the end of a longer one.
    if let Some(exact) = found.iter().find(|it| it.full_name() == &dotted[1..]) {
        found = vec![exact];
    }
    match found[..] {
        [one] if is_unary(one) => Ok(one.clone()),
        [_] => Err(Misfit::new(
            span,
            format!("`{name}` is a streaming method"),
            "only unary methods can be called; use [client.shim] for this API",
        )),
        [] => {
            let name_of = |it: &MethodDescriptor| match name.contains(['/', '.']) {
                true => short_name(it),
                false => it.name().to_owned(),
            };
            let known = Vec::from_iter(all.iter().map(name_of));
            let help = match known.is_empty() {
                true => "the API has no service; name the .proto file that has one".to_owned(),
                false => suggest_names(name, &Vec::from_iter(known.iter().map(String::as_str))),
            };
            Err(Misfit::new(span, format!("unknown method `{name}`"), help))
        }
        _ => {
            let full = |it: &&MethodDescriptor| {
                format!("`{}/{}`", it.parent_service().full_name(), it.name())
            };
            let help = format!("write {}", Vec::from_iter(found.iter().map(full)).join(" or "));
            Err(Misfit::new(span, format!("several services have the method `{name}`"), help))
        }
    }
}

pub(super) fn field(
    message: &MessageDescriptor,
    name: &str,
    span: Range<usize>,
) -> Result<FieldDescriptor, Misfit> {
    message.get_field_by_name(name).ok_or_else(|| {
        let fields = Vec::from_iter(message.fields());
        let help = match fields.is_empty() {
            true => "it has no fields".to_owned(),
            false => suggest_names(name, &Vec::from_iter(fields.iter().map(|it| it.name()))),
        };
        Misfit::new(span, format!("`{}` has no field `{name}`", message.name()), help)
    })
}

/// Checks that a JSON pointer can match in a response of this type.
pub(super) fn check_pointer(
    response: &MessageDescriptor,
    pointer: &Spanned<String>,
) -> Result<(), Misfit> {
    let mut message = Some(response.clone());
    let mut parts = pointer.get_ref().split('/').skip(1);
    // What a placeholder or a wildcard selects is not known yet.
    while let Some(name) = parts.next().filter(|it| *it != "*" && !it.contains('{')) {
        let Some(parent) = message else {
            let text = format!("the value before `/{name}` has no fields");
            return Err(Misfit::new(pointer.span(), text, "end the pointer there"));
        };
        let mut found = field(&parent, name, pointer.span())?;
        if found.is_list() || found.is_map() {
            // The index or the key.
            parts.next();
        }
        if let Some(entry) = found.kind().as_message().filter(|_| found.is_map()) {
            found = entry.map_entry_value_field();
        }
        message = found.kind().as_message().cloned();
    }
    Ok(())
}
