//! Remembers the record that each operation came from, so that a finding can quote it.

use super::json::value_length;
use super::mapping::{Mapping, Role};
use super::reply::{Rule, is_read};
use crate::history::Function;

const QUOTED_CHARACTERS_MAX: usize = 300;

#[derive(Clone, Copy, Debug)]
pub(super) struct Origin {
    /// The line of the call, and its index among all rows.
    pub(super) call: (u32, u32),
    /// Where the row with the reply begins.
    pub(super) offset: usize,
    pub(super) function: Function,
    pub(super) rule: Rule,
}

#[derive(Debug)]
pub(crate) struct Origins {
    pub(crate) text: Vec<u8>,
    pub(crate) mapping: Mapping,
    /// In the order of the file.
    pub(super) batches: Vec<Vec<Origin>>,
}

impl Origins {
    /// The reply to the call at a line, and the rule that read it. Calls have an index if some share a line.
    pub(crate) fn quote(&self, line: u64, index: Option<u64>) -> Option<String> {
        let call = (line as u32, index.unwrap_or(0) as u32);
        let origin = self
            .batches
            .iter()
            .find_map(|all| all.get(all.partition_point(|it| it.call < call)))?;
        let text = &self.text[origin.offset..];
        let record = String::from_utf8_lossy(&text[..value_length(text).ok()?]);
        let mut characters = record.lines().flat_map(|it| it.trim().chars());
        let mut quoted: String = characters.by_ref().take(QUOTED_CHARACTERS_MAX).collect();
        quoted.extend(characters.next().map(|_| '…'));
        Some(format!("{quoted} ({})", self.rule(origin)))
    }

    fn rule(&self, origin: &Origin) -> String {
        let roles: &[Role] = match origin.rule {
            Rule::Result if is_read(origin.function) => &[Role::Result, Role::Found, Role::Absent],
            Rule::Result if origin.function == Function::Cas => {
                &[Role::Swapped, Role::Mismatch, Role::Current]
            }
            Rule::Result => &[Role::Previous, Role::Existed],
            _ => &[Role::Outcome, Role::Error, Role::Ok],
        };
        let fields = self.mapping.fields.iter().filter(|it| roles.contains(&it.0)).cloned();
        let used = Mapping { fields: fields.collect(), words: Vec::new() };
        match (used.fields.is_empty(), origin.rule) {
            (false, _) => format!("read with {used}"),
            (true, Rule::Result) => "read as served, because no field reports a failure".to_owned(),
            (true, rule) => format!("read by its {}", rule.reason()),
        }
    }
}
