//! The types and macros with which keys are declared.

#![cfg_attr(not(test), allow(dead_code, reason = "only the generators read the descriptions"))]

use std::marker::PhantomData;

/// A table of a target file, or a group of keys that several tables have.
pub(crate) struct Section {
    /// Its name in the JSON Schema.
    pub(crate) id: &'static str,
    /// Its heading in the reference.
    pub(crate) title: &'static str,
    pub(crate) about: &'static str,
    pub(crate) own: &'static [KeySpec],
    /// The keys that other sections declare.
    pub(crate) shared: &'static [&'static [KeySpec]],
    /// The keys that follow from a list elsewhere, such as the kinds of event.
    pub(crate) derived: fn() -> Vec<KeySpec>,
    /// What [`Shape::Operation`] stands for in this section.
    pub(crate) operation: Option<Shape>,
}

impl Section {
    pub(super) const EMPTY: Self = Self {
        id: "",
        title: "",
        about: "",
        own: &[],
        shared: &[],
        derived: Vec::new,
        operation: None,
    };

    pub(crate) fn keys(&self) -> impl Iterator<Item = KeySpec> {
        self.shared.iter().copied().flatten().chain(self.own).copied().chain((self.derived)())
    }

    pub(crate) fn names(&self) -> Vec<&'static str> {
        self.keys().map(|key| key.name).collect()
    }

    pub(crate) fn key(&self, name: &str) -> Option<KeySpec> {
        self.keys().find(|key| key.name == name)
    }

    /// The section that is the value of the key `name`.
    pub(crate) fn inner(&self, name: &str) -> Option<&'static Section> {
        match self.key(name)?.shape {
            Shape::Table(section) => Some(section),
            _ => None,
        }
    }
}

/// Everything that is declared about a key.
#[derive(Clone, Copy)]
pub(crate) struct KeySpec {
    pub(crate) name: &'static str,
    pub(crate) about: &'static str,
    pub(crate) shape: Shape,
    /// The title of the section that declares it.
    pub(crate) home: &'static str,
    /// A literal that is both TOML and JSON, or empty. A default that depends on other keys is in `about`.
    pub(crate) default: &'static str,
    pub(crate) is_required: bool,
    /// What to do if it is needed but missing.
    pub(crate) help: Option<&'static str>,
}

impl KeySpec {
    pub(super) const fn new(name: &'static str, shape: Shape, about: &'static str) -> Self {
        Self { name, about, shape, home: "", default: "", is_required: false, help: None }
    }

    pub(super) const fn required(self, help: &'static str) -> Self {
        Self { is_required: true, ..self.if_missing(help) }
    }

    /// For a key that only some files need.
    pub(super) const fn if_missing(self, help: &'static str) -> Self {
        Self { help: Some(help), ..self }
    }
}

/// A key whose value has the form `F`, which decides how the parser reads it.
pub(crate) struct Key<F>(pub(super) KeySpec, pub(super) PhantomData<F>);

impl<F> Key<F> {
    /// `Deref` for constants.
    pub(crate) const fn spec(self) -> KeySpec {
        self.0
    }
}

impl<F> std::ops::Deref for Key<F> {
    type Target = KeySpec;

    fn deref(&self) -> &KeySpec {
        &self.0
    }
}

/// A type that stands for the values that a key can have.
pub(crate) trait Form {
    const SHAPE: Shape;
}

/// A [`Form`] as data.
#[derive(Clone, Copy)]
pub(crate) enum Shape {
    /// Any value of this type of JSON Schema.
    Json(&'static str),
    Words(fn() -> Vec<&'static str>),
    List(&'static Shape),
    /// A table whose keys the user chooses.
    Map(&'static Shape),
    Or(&'static Shape, &'static Shape),
    Table(&'static Section),
    /// A table with exactly one of the section's keys.
    OneOf(&'static Section),
    /// A client's request, in the protocol of the section that has the key.
    Operation,
    /// A type that the reference explains once. If it has a `reading`, its keys describe a response.
    Named {
        name: &'static str,
        about: &'static str,
        shape: &'static Shape,
        reading: Option<Reading>,
    },
}

/// How the value of a key says where a response has something. The forms with these names explain them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reading {
    Field,
    ValueField,
    Pointer,
    Truth,
    Role,
    Absence,
    Condition,
    Capture,
}

/// Declares sections, and lists them for the reference in the constant that is named first.
///
/// Each becomes a type with a constant for each key. After its title, `..Other` adds all keys of another
/// section, and `+ Other[A B]` some of them.
macro_rules! sections {
    ($all:ident: $(
        $(#[doc = $about:literal])+
        $id:ident $title:literal $(+ $from:ident[$($pick:ident)+])* $(..$group:ident)* $(($option:ident: $setting:expr))? {
            $(
                $(#[doc = $doc:literal])+
                $key:ident $name:literal: $form:ty $(= $default:literal)? $(, $need:ident($help:literal))?;
            )*
        }
    )+) => {
        #[cfg(test)]
        pub(crate) const $all: &[&Section] = &[$($id::SECTION),+];
        $(
            pub(crate) struct $id;

            impl $id {
                $(pub(crate) const $key: Key<$form> = Key(
                    KeySpec {
                        home: $title,
                        default: stringify!($($default)?),
                        ..KeySpec::new($name, <$form>::SHAPE, concat!($($doc),+))$(.$need($help))?
                    },
                    std::marker::PhantomData,
                );)*
                pub(crate) const SECTION: &Section = &Section {
                    id: stringify!($id),
                    title: $title,
                    about: concat!($($about),+),
                    own: &[$(Self::$key.0),*],
                    shared: &[$(&[$($from::$pick.0),+],)* $($group::SECTION.own,)*],
                    $($option: $setting,)?
                    ..Section::EMPTY
                };
            }

            impl Form for $id {
                const SHAPE: Shape = Shape::Table(Self::SECTION);
            }
        )+
    };
}
pub(super) use sections;

/// A form whose value is one of a few words.
pub(crate) trait Words {
    type Meaning: Copy;

    fn all() -> Vec<(&'static str, Self::Meaning)>;
}

/// Declares forms that implement [`Words`], each from pairs of a word and its meaning.
macro_rules! words {
    ($($id:ident: $meaning:ty = $all:expr;)+) => {$(
        pub(crate) struct $id;

        impl Words for $id {
            type Meaning = $meaning;

            fn all() -> Vec<(&'static str, $meaning)> {
                Vec::from_iter($all)
            }
        }

        impl Form for $id {
            const SHAPE: Shape = Shape::Words(|| Self::all().into_iter().map(|it| it.0).collect());
        }
    )+};
}
pub(super) use words;

/// Declares forms that have a name and an explanation in the reference.
macro_rules! named_forms {
    ($all:ident: $($(#[doc = $about:literal])+ $id:ident $name:literal: $form:ty, $reading:expr;)+) => {
        #[cfg(test)]
        pub(crate) const $all: &[Shape] = &[$($id::SHAPE),+];
        $(
            pub(crate) struct $id;

            impl Form for $id {
                const SHAPE: Shape =
                    Shape::Named { name: $name, about: concat!($($about),+), shape: &<$form>::SHAPE, reading: $reading };
            }
        )+
    };
}
pub(super) use named_forms;
