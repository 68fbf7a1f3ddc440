//! Parses `[hosts]`.

use std::path::PathBuf;
use std::sync::Arc;

use toml::de::{DeTable, DeValue};

use super::error::FileError;
use super::reader::{Reader, Value, optional};
use crate::hosts::{HostEntry, HostsSection};
use crate::template::{AllowedNames, CLUSTER_DIR, Escape, FIRST_DIR, Scope};

/// Unlike /tmp, this is on a disk on most systems.
const DIR: &str = "/var/tmp";

impl Reader<'_> {
    pub(super) fn hosts(&self, top: &DeTable<'_>) -> Result<Option<Arc<HostsSection>>, FileError> {
        let Some(section) = top.get("hosts") else { return Ok(None) };
        let table = self.table(section, "command list dir agent nft copy")?;
        self.reject_shared_parts(top)?;

        let entries = self.required(table, "list", section.span())?;
        let mut list = self.list(entries, |entry| self.host_entry(entry))?;
        let names = AllowedNames { words: &["host", "name"], ..AllowedNames::NONE };
        let command = self.arguments(self.required(table, "command", section.span())?, &names)?;
        for entry in &mut list {
            let words = &[("host", entry.host.clone()), ("name", entry.name.clone())];
            entry.command = command.fill(&Scope { words, ..Scope::EMPTY });
        }
        if list.is_empty() {
            return Err(self.error(entries.span(), "the list is empty; add a host for each node"));
        }
        let dir = optional(table, "dir", |dir| match self.plain_text(dir)? {
            path if path.starts_with('/') => Ok(path),
            _ => Err(self.error(dir.span(), "expected an absolute path on the hosts")),
        })?;
        let nft = optional(table, "nft", |it| self.arguments(it, &AllowedNames::NONE))?;
        let copy = optional(table, "copy", |all| self.list(all, |it| self.plain_text(it)))?;
        Ok(Some(Arc::new(HostsSection {
            list,
            dir: dir.as_deref().unwrap_or(DIR).into(),
            agent: optional(table, "agent", |it| self.plain_text(it))?,
            nft: nft.map_or(vec!["nft".into()], |it| it.fill(&Scope::EMPTY)),
            copy: copy.into_iter().flatten().map(PathBuf::from).collect(),
        })))
    }

    fn host_entry(&self, entry: &Value<'_>) -> Result<HostEntry, FileError> {
        let (host, name) = match entry.get_ref().is_table() {
            true => {
                let table = self.table(entry, "host name")?;
                let host = self.required(table, "host", entry.span())?;
                (host, table.get("name").unwrap_or(host))
            }
            false => (entry, entry),
        };
        Ok(HostEntry {
            host: self.host_word(host)?,
            name: self.host_word(name)?,
            command: Vec::new(),
        })
    }

    /// The command may pass the word on to a shell, or take it for an option.
    fn host_word(&self, value: &Value<'_>) -> Result<String, FileError> {
        let word = self.plain_text(value)?;
        let is_plain = word.chars().all(|it| it.is_ascii_alphanumeric() || "._-:@/".contains(it));
        if is_plain && !word.is_empty() && !word.starts_with('-') {
            return Ok(word);
        }
        let help = "use letters, digits and . _ - : @ /, and do not start with -; options belong in `command`";
        Err(self.error(value.span(), "invalid host name").with_help(help))
    }

    /// A string whose only placeholders are environment variables.
    fn plain_text(&self, value: &Value<'_>) -> Result<String, FileError> {
        Ok(self.text(value, &AllowedNames::NONE)?.expand(&Scope::EMPTY, Escape::Plain))
    }

    fn reject_shared_parts(&self, top: &DeTable<'_>) -> Result<(), FileError> {
        if let Some((key, _)) = top.get_key_value("services") {
            let error = self.error(key.span(), "nodes on other hosts cannot reach [services]");
            return Err(
                error.with_help("start the service yourself, and give the nodes its address")
            );
        }
        for name in [CLUSTER_DIR, FIRST_DIR] {
            let placeholder = format!("{{{name}}}");
            if let Some(value) = top.values().find_map(|it| find_text(it, &placeholder)) {
                let message = format!(
                    "nodes on other hosts share no folder, so {placeholder} cannot be used"
                );
                let help = "create the files before the run, and list them in `copy` under [hosts]";
                return Err(self.error(value.span(), message).with_help(help));
            }
        }
        Ok(())
    }
}

fn find_text<'v, 't>(value: &'v Value<'t>, wanted: &str) -> Option<&'v Value<'t>> {
    match value.get_ref() {
        DeValue::String(text) => text.contains(wanted).then_some(value),
        DeValue::Array(list) => list.iter().find_map(|it| find_text(it, wanted)),
        DeValue::Table(table) => table.values().find_map(|it| find_text(it, wanted)),
        _ => None,
    }
}
