//! Parses `[hosts]`.

use std::path::PathBuf;
use std::sync::Arc;

use toml::de::{DeTable, DeValue};

use super::error::FileError;
use super::keys::{Host, Hosts, Top};
use super::reader::{Reader, Value, optional};
use crate::hosts::{HostEntry, HostsSection};
use crate::template::{AllowedNames, CLUSTER_DIR, Escape, FIRST_DIR, Scope};

impl Reader<'_> {
    pub(super) fn hosts(&self, top: &DeTable<'_>) -> Result<Option<Arc<HostsSection>>, FileError> {
        let Some(section) = top.get(Top::HOSTS.name) else { return Ok(None) };
        let table = self.table(section, Hosts::SECTION)?;
        self.reject_shared_parts(top)?;

        let entries = self.required(table, &Hosts::LIST, section.span())?;
        let mut list = self.list(entries, |entry| self.host_entry(entry))?;
        let names = AllowedNames { words: &["host", "name"], ..AllowedNames::NONE };
        let command =
            self.arguments(self.required(table, &Hosts::COMMAND, section.span())?, &names)?;
        for entry in &mut list {
            let words = &[("host", entry.host.clone()), ("name", entry.name.clone())];
            entry.command = command.fill(&Scope { words, ..Scope::EMPTY });
        }
        if list.is_empty() {
            return Err(self.error(entries.span(), "the list is empty; add a host for each node"));
        }
        let folder = self.or_default(Some(table), &Hosts::DIR)?;
        let dir = PathBuf::from(self.plain_text(&folder)?);
        if !dir.is_absolute() {
            return Err(self.error(folder.span(), "expected an absolute path on the hosts"));
        }
        let nft =
            self.arguments(&self.or_default(Some(table), &Hosts::NFT)?, &AllowedNames::NONE)?;
        let copy = optional(table, &Hosts::COPY, |all| self.list(all, |it| self.plain_text(it)))?;
        Ok(Some(Arc::new(HostsSection {
            list,
            dir,
            agent: optional(table, &Hosts::AGENT, |it| self.plain_text(it))?,
            nft: nft.fill(&Scope::EMPTY),
            copy: copy.into_iter().flatten().map(PathBuf::from).collect(),
        })))
    }

    fn host_entry(&self, entry: &Value<'_>) -> Result<HostEntry, FileError> {
        let (host, name) = match entry.get_ref().is_table() {
            true => {
                let table = self.table(entry, Host::SECTION)?;
                let host = self.required(table, &Host::HOST, entry.span())?;
                (host, table.get(Host::NAME.name).unwrap_or(host))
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
