//! Lists the fields of a message, including nested ones, and finds them by name and type.

use prost_reflect::{
    EnumValueDescriptor, FieldDescriptor, Kind, MessageDescriptor, MethodDescriptor,
};

use super::operation::Operation;
use super::words::{Names, position};

/// Messages can contain themselves, so the search needs limits.
const DEPTH_MAX: usize = 4;
const FIELDS_MAX: usize = 500;

const KEY: Names = "key k keyname name path";
const VALUE: Names = "value val v newvalue data payload content";
pub(super) const VERSION: Names =
    "expectedversion ifversion prevversion version expectedrevision modrevision revision";

/// What an API may call its keys and its values, as lists of names.
pub(super) struct Nouns {
    pub(super) key: String,
    pub(super) value: String,
}

impl Nouns {
    pub(super) fn usual() -> Self {
        Self { key: KEY.into(), value: VALUE.into() }
    }

    /// In an API about prices or users, the key is what both requests have, and the value is what goes into the write and
    /// comes out of the read.
    pub(super) fn shared_by(read: &MethodDescriptor, write: &MethodDescriptor) -> Option<Self> {
        let names = |message, operation| {
            let all = fields(&message, operation).into_iter().filter(Field::is_value);
            Vec::from_iter(all.map(|it| it.name().replace('_', "")))
        };
        let (asked, answered) =
            (names(read.input(), Operation::Read), names(read.output(), Operation::Read));
        let written = names(write.input(), Operation::Write);
        let key = asked.iter().find(|it| written.contains(it))?.clone();
        let value = written.into_iter().find(|it| answered.contains(it) && !asked.contains(it))?;
        Some(Self { key, value })
    }
}

#[derive(Clone, PartialEq)]
pub(super) struct Field {
    /// The fields that contain it, from the outermost.
    pub(super) parents: Vec<FieldDescriptor>,
    pub(super) own: FieldDescriptor,
}

/// The fields of a message, outer ones first. Parts for other operations are left out, such as `put` for a read.
pub(super) fn fields(message: &MessageDescriptor, operation: Operation) -> Vec<Field> {
    let children = |message: &MessageDescriptor, parents: Vec<FieldDescriptor>| {
        let all = message.fields().map(|own| Field { parents: parents.clone(), own });
        Vec::from_iter(all.filter(|it| {
            !it.is_message() || Operation::from_name(it.name()).is_none_or(|it| it == operation)
        }))
    };
    let mut all = children(message, Vec::new());
    for at in 0..FIELDS_MAX {
        let Some(field) = all.get(at) else { break };
        let path = Vec::from_iter(field.path().cloned());
        if let Kind::Message(inner) = field.own.kind()
            && !field.own.is_map()
            && path.len() < DEPTH_MAX
        {
            all.extend(children(&inner, path));
        }
    }
    all
}

/// The outermost field that fits and has one of the names.
pub(super) fn find(all: &[Field], names: &str, fits: impl Fn(&Field) -> bool) -> Option<Field> {
    let named =
        all.iter().filter(|it| fits(it)).filter_map(|it| Some((it, position(it.name(), names)?)));
    named.min_by_key(|(it, rank)| (it.parents.len(), *rank)).map(|it| it.0.clone())
}

/// The names of the fields that are not among `used`, for a comment. An unused message stands for its fields.
pub(super) fn unused(all: &[Field], used: &[Field]) -> Option<String> {
    let is_used = |field: &FieldDescriptor| used.iter().flat_map(Field::path).any(|it| it == field);
    let rest = all.iter().filter(|it| {
        !is_used(&it.own)
            && it.parents.iter().all(is_used)
            && !used.iter().any(|outer| it.is_in(outer))
    });
    let names = Vec::from_iter(rest.map(|it| format!("`{}`", it.name())));
    (!names.is_empty()).then(|| names.join(", "))
}

impl Field {
    pub(super) fn path(&self) -> impl Iterator<Item = &FieldDescriptor> {
        self.parents.iter().chain([&self.own])
    }

    /// The content of a wrapper such as `StringValue` has the name of the wrapping field.
    pub(super) fn name(&self) -> &str {
        let is_wrapped = self.own.parent_file().name() == "google/protobuf/wrappers.proto";
        self.parents.last().filter(|_| is_wrapped).unwrap_or(&self.own).name()
    }

    /// Its JSON pointer, in quotes. A request is about one key, so a list has at most one element.
    pub(super) fn pointer(&self) -> String {
        let step = |it: &FieldDescriptor| {
            format!("/{}{}", it.name(), if it.is_list() { "/0" } else { "" })
        };
        format!("\"{}/{}\"", String::from_iter(self.parents.iter().map(step)), self.own.name())
    }

    pub(super) fn is_in(&self, outer: &Field) -> bool {
        self.parents.contains(&outer.own)
    }

    /// Whether rules see null if it is unset. A proto3 `optional` field is in a `oneof` too.
    pub(super) fn is_nullable(&self) -> bool {
        self.own.containing_oneof().is_some()
    }

    pub(super) fn is_message(&self) -> bool {
        self.own.kind().as_message().is_some()
    }

    pub(super) fn is_bool(&self) -> bool {
        !self.own.is_list() && self.own.kind() == Kind::Bool
    }

    pub(super) fn is_text(&self) -> bool {
        !self.own.is_list() && matches!(self.own.kind(), Kind::String | Kind::Bytes)
    }

    /// Whether it is a text or a number.
    pub(super) fn is_value(&self) -> bool {
        !self.own.is_list()
            && !matches!(self.own.kind(), Kind::Bool | Kind::Enum(_) | Kind::Message(_))
    }

    pub(super) fn is_number(&self) -> bool {
        self.is_value() && !self.is_text()
    }

    /// Empty unless it is an enum.
    pub(super) fn values(&self) -> Vec<EnumValueDescriptor> {
        match self.own.kind() {
            Kind::Enum(all) if !self.own.is_list() => all.values().collect(),
            _ => Vec::new(),
        }
    }

    /// One of `names`, as the field's comment spells it. Such a comment often lists the texts that the server accepts.
    pub(super) fn documented(&self, names: Names) -> Option<String> {
        let file = self.own.parent_file();
        let places = &file.file_descriptor_proto().source_code_info.as_ref()?.location;
        let place = places.iter().find(|it| it.path == self.own.path())?;
        let comment = format!("{} {}", place.trailing_comments(), place.leading_comments());
        let words = comment.split(|it: char| !it.is_alphanumeric());
        let named = words.filter_map(|it| Some((it, position(it, names)?)));
        // A word in quotes or capitals is less likely to be prose.
        let is_prose =
            |word: &str| !comment.contains(&format!("\"{word}")) && word != word.to_uppercase();
        named.min_by_key(|(word, rank)| (is_prose(word), *rank)).map(|it| it.0.to_owned())
    }
}
