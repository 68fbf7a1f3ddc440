//! Reads the keys whose declaration says all about them, because their values have no placeholders.

use std::time::Duration;

use nix::sys::signal::Signal;
use toml::de::{DeTable, DeValue};

use super::error::FileError;
use super::keys::{Key, KeySpec, ReadyCheck, StopSignal, Time, Words};
use super::notation::{READINESS, SIGNAL, TIME, readiness, signal, time};
use super::reader::{Reader, Value, optional};
use crate::profile::Readiness;

/// A form that is read in the same way wherever it stands.
pub(super) trait Plain {
    type Output;

    fn read(reader: &Reader<'_>, value: &Value<'_>) -> Result<Self::Output, FileError>;
}

impl Plain for bool {
    type Output = bool;

    fn read(reader: &Reader<'_>, value: &Value<'_>) -> Result<bool, FileError> {
        reader.boolean(value)
    }
}

impl Plain for String {
    type Output = String;

    fn read(reader: &Reader<'_>, value: &Value<'_>) -> Result<String, FileError> {
        reader.string(value, "a string").map(str::to_owned)
    }
}

impl Plain for Time {
    type Output = Duration;

    fn read(reader: &Reader<'_>, value: &Value<'_>) -> Result<Duration, FileError> {
        reader.parsed(value, TIME, time)
    }
}

impl Plain for StopSignal {
    type Output = Signal;

    fn read(reader: &Reader<'_>, value: &Value<'_>) -> Result<Signal, FileError> {
        reader.parsed(value, SIGNAL, signal)
    }
}

impl Plain for ReadyCheck {
    type Output = Readiness;

    fn read(reader: &Reader<'_>, value: &Value<'_>) -> Result<Readiness, FileError> {
        reader.parsed(value, READINESS, readiness)
    }
}

impl<W: Words> Plain for W {
    type Output = W::Meaning;

    fn read(reader: &Reader<'_>, value: &Value<'_>) -> Result<W::Meaning, FileError> {
        reader.choice(value, &W::all())
    }
}

impl<F: Plain> Plain for Vec<F> {
    type Output = Vec<F::Output>;

    fn read(reader: &Reader<'_>, value: &Value<'_>) -> Result<Vec<F::Output>, FileError> {
        reader.list(value, |it| F::read(reader, it))
    }
}

impl Reader<'_> {
    /// The value of a key, if the table and the key exist.
    pub(super) fn get<'v, 't: 'v, F: Plain>(
        &self,
        table: impl Into<Option<&'v DeTable<'t>>>,
        key: &Key<F>,
    ) -> Result<Option<F::Output>, FileError> {
        optional(table, key, |value| F::read(self, value))
    }

    /// The value of a key, or else its declared default.
    pub(super) fn value<'v, 't: 'v, F: Plain>(
        &self,
        table: impl Into<Option<&'v DeTable<'t>>>,
        key: &Key<F>,
    ) -> Result<F::Output, FileError> {
        F::read(self, &self.or_default(table.into(), key)?)
    }

    /// Like [`Self::value`], but the value is not read yet. A default is thus read just like the user's text.
    pub(super) fn or_default<'t>(
        &self,
        table: Option<&DeTable<'t>>,
        key: &KeySpec,
    ) -> Result<Value<'t>, FileError> {
        let given = table.and_then(|table| table.get(key.name)).cloned();
        given.or_else(|| DeValue::parse(key.default).ok()).ok_or_else(|| self.missing(key, None))
    }
}
