//! Parses `[choices]`.

use toml::de::{DeTable, DeValue};

use super::error::FileError;
use super::keys::Top;
use super::reader::{Reader, Value, optional};
use crate::choices::{Choices, built_in_range, is_within};
use crate::template::{CHOICE, is_identifier};

impl Reader<'_> {
    /// Reads the choices, and declares their placeholders. Each has its first value until a run chooses one.
    pub(super) fn declare_choices(&mut self, top: &DeTable<'_>) -> Result<Choices, FileError> {
        let mut choices = Choices::new();
        for (key, list) in
            optional(top, &Top::CHOICES, |it| self.entries(it))?.into_iter().flatten()
        {
            let (name, placeholder) = (&**key.get_ref(), format!("{CHOICE}.{key}"));
            let values = self.list(list, |value| self.choice_value(name, value))?;
            if !is_identifier(name) {
                return Err(self.error(
                    key.span(),
                    "invalid name: use letters, digits and _, and start with a letter",
                ));
            }
            let first = values
                .first()
                .ok_or_else(|| self.error(list.span(), "the list is empty; add a value"))?;
            if built_in_range(name).is_none() {
                if !self.text.contains(&format!("{{{placeholder}")) {
                    let help = format!(
                        "use {{{placeholder}}} in `command`, `env` or `files`, or name a built-in choice: nodes, snapshot_entries, cold_keys or value_bytes"
                    );
                    return Err(self
                        .error(key.span(), format!("nothing uses the choice `{name}`"))
                        .with_help(help));
                }
                self.variables.declare(placeholder.clone());
                self.variables.set(&placeholder, first.clone());
            }
            choices.insert(name.to_owned(), values);
        }
        Ok(choices)
    }

    /// Parses `per_node`: the choices in which the nodes of one cluster may differ.
    pub(super) fn per_node(
        &self,
        top: &DeTable<'_>,
        choices: &Choices,
    ) -> Result<Vec<String>, FileError> {
        let name = |value: &Value<'_>| {
            let name = self.string(value, "the name of a choice")?;
            if choices.contains_key(name) && built_in_range(name).is_none() {
                return Ok(name.to_owned());
            }
            let error =
                self.error(value.span(), format!("`{name}` is not one of your own choices"));
            Err(error
                .with_help("list its values under [choices], with a name that is not built in"))
        };
        Ok(optional(top, &Top::PER_NODE, |it| self.list(it, name))?.unwrap_or_default())
    }

    pub(super) fn choice_value(&self, name: &str, value: &Value<'_>) -> Result<String, FileError> {
        let text = match value.get_ref() {
            DeValue::Boolean(flag) => flag.to_string(),
            DeValue::Integer(number) => number.to_string(),
            _ => self.string(value, "a string, a whole number or a boolean")?.to_owned(),
        };
        match built_in_range(name).filter(|range| !is_within(&text, range)) {
            Some(range) => Err(self.error(
                value.span(),
                format!("expected a number from {} to {}", range.start(), range.end()),
            )),
            None => Ok(text),
        }
    }
}
