//! Parses `[events]`, which maps log lines to Raft events, and the presets that it can name.

use toml::de::{DeTable, DeValue};
use whitewater_checker::recording::raft_event::{EventKind, Guarantee};
use whitewater_history::internal::SharedSort;

use super::error::FileError;
use super::keys::{self, Events, LogStatus, Preset, Top, Trace};
use super::notation::Pattern;
use super::plain::Plain;
use super::reader::{Reader, Value, optional};
use crate::template::Template;

/// The maximum number of patterns in `[events]`, including those of its preset.
const PATTERNS_MAX: usize = 64;

/// The events in a node's log and trace.
#[derive(Clone, Debug, Default)]
pub(crate) struct EventsSection {
    /// In the order in which they apply to a line: first ids, then events by kind.
    pub(crate) patterns: Vec<LinePattern>,
    pub(crate) guarantees: Vec<Guarantee>,
    /// A node's id in the log, if it is known in advance.
    pub(crate) node_id: Option<Template>,
    /// A node's id in the trace, if it is not its number or name.
    pub(crate) trace_node_id: Option<Template>,
    pub(crate) trace_guarantees: Vec<Guarantee>,
    pub(crate) trace_events: Vec<EventKind>,
}

/// A regular expression for log lines.
#[derive(Clone, Debug)]
pub(crate) struct LinePattern {
    /// Its key and location, for messages.
    pub(crate) name: String,
    /// The event that a line stands for, or `None` if the line gives a node's id or its Raft group.
    pub(crate) event: Option<EventKind>,
    pub(crate) pattern: Pattern,
    /// The pattern applies only once this one has matched in the same boot. It takes the fields that
    /// it lacks from the latest such match.
    pub(crate) after: Option<Pattern>,
    /// The names of its groups, and of those in `after` that are fields of the event.
    pub(crate) groups: Vec<String>,
    /// The groups that are hexadecimal.
    pub(crate) hex: Vec<&'static str>,
    pub(crate) is_of_preset: bool,
}

impl Reader<'_> {
    fn events(&self, value: &Value<'_>) -> Result<EventsSection, FileError> {
        let section = self.events_table(self.table(value, Events::SECTION)?)?;
        if section.patterns.len() > PATTERNS_MAX {
            let message = format!("too many patterns: the limit is {PATTERNS_MAX}");
            return Err(self.error(self.header(value), message));
        }
        Ok(section)
    }

    /// Polls of `[status.log]` miss a brief leader. If the file has no patterns for events, `leads` is therefore used as one.
    pub(super) fn events_of_file(&self, file: &DeTable<'_>) -> Result<EventsSection, FileError> {
        let mut section = optional(file, &Top::EVENTS, |it| self.events(it))?.unwrap_or_default();
        let log = ["status", "log"]
            .into_iter()
            .try_fold(file, |table, key| table.get(key)?.get_ref().as_table());
        if let Some(log) = log.filter(|_| section.patterns.is_empty())
            && let Some(leads) = log.get("leads")
        {
            let hex = self.get(log, &LogStatus::HEX)?.unwrap_or_default();
            // A pattern with other groups, or without a term, is still a valid status.
            let wins = self.line_pattern(("leads", Some(EventKind::Leader)), leads, &hex).ok();
            section.patterns.extend(wins.filter(|it| it.groups.iter().any(|name| name == "term")));
        }
        Ok(section)
    }

    fn events_table(&self, table: &DeTable<'_>) -> Result<EventsSection, FileError> {
        let preset = optional(table, &Events::PRESET, |name| self.preset(name))?;
        let mut section = preset.unwrap_or_default();
        section.patterns.iter_mut().for_each(|pattern| pattern.is_of_preset = true);
        let hex = self.get(table, &Events::HEX)?.unwrap_or_default();
        let kinds = EventKind::of_servers().map(|kind| (kind.name(), Some(kind)));
        for (key, event) in [(Events::IDS.name, None)].into_iter().chain(kinds) {
            let Some(value) = table.get(key) else { continue };
            let values = match value.get_ref() {
                DeValue::Array(values) => &values[..],
                _ => std::slice::from_ref(value),
            };
            for value in values {
                section.patterns.push(self.line_pattern((key, event), value, &hex)?);
            }
        }
        section.patterns.order_by_key(|pattern| pattern.event);
        section.guarantees = self.get(table, &Events::GUARANTEES)?.unwrap_or(section.guarantees);
        section.node_id =
            optional(table, &Events::NODE_ID, |id| self.text(id, &self.node_names()))?;
        // Without patterns, the id can only be meant for the trace.
        section.trace_node_id = section.node_id.clone().filter(|_| section.patterns.is_empty());
        let trace = optional(table, &Events::TRACE, |it| self.table(it, Trace::SECTION))?;
        if let Some(trace) = trace {
            let id = optional(trace, &Trace::NODE_ID, |id| self.text(id, &self.node_names()))?;
            section.trace_node_id = id.or(section.trace_node_id);
            section.trace_guarantees = self.get(trace, &Trace::GUARANTEES)?.unwrap_or_default();
            section.trace_events = self.get(trace, &Trace::EVENTS)?.unwrap_or_default();
        }
        Ok(section)
    }

    fn preset(&self, value: &Value<'_>) -> Result<EventsSection, FileError> {
        let text = Preset::read(self, value)?;
        let file = &format!("preset {}", self.string(value, "a string")?);
        let table = DeTable::parse(text).map_err(|it| FileError::from_toml(file, text, &it))?;
        Reader::new(file, text, self.environment).events_table(table.get_ref())
    }

    /// Parses a regular expression, or a table with `match` and `after`.
    fn line_pattern(
        &self,
        (key, event): (&str, Option<EventKind>),
        value: &Value<'_>,
        hex: &[&'static str],
    ) -> Result<LinePattern, FileError> {
        let known = self.node_names();
        let (value, after) = match value.get_ref().is_table() {
            true => {
                let table = self.table(value, keys::LinePattern::SECTION)?;
                let after = optional(table, &keys::LinePattern::AFTER, |after| {
                    self.pattern_and_sample(after, &known)
                })?;
                (self.required(table, &keys::LinePattern::MATCH, value.span())?, after)
            }
            false => (value, None),
        };
        let (pattern, sample) = self.pattern_and_sample(value, &known)?;
        let (after, after_sample) = after.unzip();
        let mut groups: Vec<&str> = sample.capture_names().flatten().collect();
        let is_field = |name: &&str| event.is_some_and(|it| it.fields().any(|own| own == *name));
        groups.extend(
            after_sample.iter().flat_map(|it| it.capture_names()).flatten().filter(is_field),
        );
        groups.sort_unstable();
        groups.dedup();
        let problem = match (event, &groups[..]) {
            (Some(event), _) => event.check_fields(&groups).err().map(|error| error.to_string()),
            (
                None,
                ["group"] | ["id"] | ["id", "node"] | ["group", "id"] | ["group", "id", "node"],
            ) => None,
            (None, _) => {
                Some("a pattern in `ids` needs the group `id`, and may have `node`".into())
            }
        };
        let help = "each named group is a field, as in 'became leader at term (?<term>\\d+)'";
        if let Some(message) = problem {
            return Err(self.error(value.span(), message).with_help(help));
        }
        let line = self.text[..value.span().start].matches('\n').count() + 1;
        let name = format!("{key} ({}, line {line})", self.file);
        let groups = groups.into_iter().map(str::to_owned).collect();
        Ok(LinePattern {
            name,
            event,
            pattern,
            after,
            groups,
            hex: hex.to_vec(),
            is_of_preset: false,
        })
    }
}
