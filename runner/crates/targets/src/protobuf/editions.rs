//! Reads files that have an `edition`, which our Protobuf libraries do not know.
//!
//! Editions have the grammar of proto3, and by default the meaning of proto2: every field has presence. So a file is
//! parsed as the one and then treated as the other. Only `message_encoding` changes what a peer can decode, so all
//! other features are dropped.

use std::sync::LazyLock;

use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto, UninterpretedOption};
use regex::Regex;

/// Each keeps the number of lines, for error messages. The first one must match.
static REWRITES: LazyLock<[(Regex, &str); 6]> = LazyLock::new(|| {
    [
        (
            r#"\A((?:\x{feff}|\s|//.*\n|(?s:/\*.*?\*/))*)edition(\s*=\s*)["']\d+["']"#,
            r#"${1}syntax${2}"proto3""#,
        ),
        // As custom options, the parser accepts these two.
        (r"((?:\boption|[\[,])\s*)(features|default)(\s*[.=])", "$1($2)$3"),
        (r"\breserved[ \t]+[A-Za-z_][\w, \t]*;", ""),
        (r"\bimport[ \t]+option\b", "import"),
        (r"\b(?:export|local)[ \t]+(message|enum)\b", "$1"),
        (r"\bextensions[ \t]+\d[\w, \t]*;", ""),
    ]
    .map(|(pattern, replacement)| (Regex::new(pattern).expect("the pattern is valid"), replacement))
});

/// The source in the grammar of proto3, or `None` if it has no edition.
pub(super) fn as_proto3(source: &str) -> Option<String> {
    let rewrite = |text: String, (pattern, new): &(Regex, &str)| {
        pattern.replace_all(&text, *new).into_owned()
    };
    REWRITES[0].0.is_match(source).then(|| REWRITES.iter().fold(source.to_owned(), rewrite))
}

/// Gives a file with an edition its meaning. Returns false if it uses a feature that is not supported.
pub(crate) fn to_proto2(file: &mut FileDescriptorProto) -> bool {
    file.syntax = None;
    !file.options.iter().flat_map(|it| &it.uninterpreted_option).any(is_delimited)
        && file.message_type.iter_mut().all(convert)
}

fn is_delimited(option: &UninterpretedOption) -> bool {
    option.identifier_value() == "DELIMITED"
        && option.name.iter().any(|it| it.name_part == "message_encoding")
}

fn convert(message: &mut DescriptorProto) -> bool {
    for field in &mut message.field {
        field.label.get_or_insert(Label::Optional.into());
        for option in field.options.iter().flat_map(|it| &it.uninterpreted_option) {
            if is_delimited(option) {
                return false;
            }
            if option.name.iter().all(|it| it.name_part == "default") {
                field.default_value = Some(text(option, field.r#type == Some(Type::Bytes.into())));
            }
        }
    }
    message.nested_type.iter_mut().all(convert)
}

/// A default value in the form that a descriptor has.
fn text(option: &UninterpretedOption, is_bytes: bool) -> String {
    let string = || match is_bytes {
        true => option.string_value().escape_ascii().to_string(),
        false => String::from_utf8_lossy(option.string_value()).into_owned(),
    };
    (option.identifier_value.clone())
        .or(option.positive_int_value.map(|it| it.to_string()))
        .or(option.negative_int_value.map(|it| it.to_string()))
        .or(option.double_value.map(|it| it.to_string()))
        .unwrap_or_else(string)
}
