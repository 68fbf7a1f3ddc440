//! Reads a plan file, and refuses a plan that cannot be executed.

use serde_json::Value;
use whitewater_history::Newer;

use super::{Plan, PlanError, PlanFormatError, SCHEMA_VERSION, ServerSettings};
use crate::nemesis::{CUSTOM, Statement, TriggerError, TriggerKind, find};

/// More nodes than anyone needs on one machine, and few enough for the proxies.
pub const NODES_MAX: u64 = 15;
/// Each pair of client and node has its own proxy, so there are up to 15 times this many listeners.
pub const CLIENTS_MAX: u64 = 200;
const LATENCY_MAX_MS: u64 = 1_000;
/// About thirty years: longer than any run, yet a sum of several still fits in a nanosecond clock.
const MS_MAX: u64 = 1_000_000_000_000;
/// Higher than any count that a run can reach.
const COUNT_MAX: u64 = 4_000_000_000;
/// The maximum number of keys in use at a time.
pub const KEYS_MAX: u64 = 100_000;

impl Plan {
    /// Parses a plan file, without [validating](Self::validate) it.
    pub fn from_json(bytes: &[u8]) -> Result<Self, PlanFormatError> {
        if bytes.iter().all(u8::is_ascii_whitespace) {
            return Err(PlanFormatError::Empty);
        }
        let text = str::from_utf8(bytes).map_err(|_| PlanFormatError::NotUtf8)?;
        let text = text.trim_start_matches('\u{feff}');
        let json: Value = serde_json::from_str(text).map_err(|error| {
            let (line, column) = (error.line(), error.column());
            match error.is_eof() {
                true => PlanFormatError::Truncated { line, column },
                false => PlanFormatError::NotJson { line, column },
            }
        })?;
        if !json.is_object() {
            return Err(PlanFormatError::NotAnObject);
        }
        // Check the version first, because this build may be unable to parse a newer format.
        if let Some(newer) = Newer::in_json(SCHEMA_VERSION, text.as_bytes()) {
            return Err(PlanFormatError::Newer(newer));
        }
        check_numbers("", &json)?;
        let plan: Self = serde_json::from_str(text).map_err(PlanFormatError::Field)?;
        // Missing fields of older plans have defaults, so the result is a plan of the current
        // version.
        Ok(Self { schema_version: SCHEMA_VERSION, ..plan })
    }

    /// Checks that the plan can be executed. The error names the invalid field.
    pub fn validate(&self) -> Result<(), PlanError> {
        let has_clients = u64::from(self.workload.has_clients());
        let limits = [
            ("nodes", u64::from(self.nodes), 1, NODES_MAX),
            (
                "workload.clients",
                u64::from(self.workload.clients),
                has_clients,
                has_clients * CLIENTS_MAX,
            ),
            ("workload.keys", u64::from(self.workload.keys), 1, KEYS_MAX),
            (
                "workload.scrutiny.burst_clients",
                self.workload.probing.burst_clients.into(),
                0,
                CLIENTS_MAX,
            ),
            (
                "workload.scrutiny.flood_clients",
                self.workload.probing.flood_clients.into(),
                0,
                CLIENTS_MAX,
            ),
            ("latency.sync_ms", self.latency.sync_ms, 0, LATENCY_MAX_MS),
            ("latency.link_ms", self.latency.link_ms, 0, LATENCY_MAX_MS),
            (
                "workload.scrutiny.watchers",
                self.workload.probing.leader_readers.into(),
                0,
                CLIENTS_MAX,
            ),
        ];
        for (field, value, least, most) in limits {
            if !(least..=most).contains(&value) {
                return Err(PlanError::OutOfRange { field, value, least, most });
            }
        }
        self.workload.validate().map_err(PlanError::Workload)?;
        self.server_settings.map_or(Ok(()), ServerSettings::validate)?;
        self.validate_program()?;
        self.faults.iter().enumerate().try_for_each(|(index, it)| self.validate_fault(index, it))
    }

    pub fn validate_fault(&self, index: usize, planned: &Statement) -> Result<(), PlanError> {
        let is_wrong = |node: &&u32| {
            !(1..=self.nodes).contains(node)
                || planned.nodes.iter().filter(|it| it == node).count() > 1
        };
        if let Some(&node) = planned.nodes.iter().find(is_wrong) {
            return Err(PlanError::FaultNode { index, node, nodes: self.nodes });
        }
        if let Some(trigger) = &planned.trigger {
            trigger.validate().map_err(|error| PlanError::Trigger { index, error })?;
        }
        if planned.step.is_some() && planned.trigger.is_none_or(|it| it.on != TriggerKind::Step) {
            return Err(PlanError::Trigger { index, error: TriggerError::UnexpectedStep });
        }
        if planned.is_wait() {
            return Ok(());
        }
        let Some((family, fault)) = find(&planned.fault) else {
            return Err(PlanError::UnknownFault { index, slug: planned.fault.clone() });
        };
        let slug = fault.slug;
        let needed = fault.nodes_min();
        if needed > self.nodes {
            return Err(PlanError::FaultNeedsNodes { index, slug, needed, nodes: self.nodes });
        }
        if !planned.nodes.is_empty() && !fault.accepts_nodes(planned.nodes.len()) {
            return Err(PlanError::FaultChoosesNodes { index, slug });
        }
        if family.name == CUSTOM.name && planned.name.is_none() {
            return Err(PlanError::UnnamedCustomFault { index, slug });
        }
        if !self.families.iter().chain(&self.extras).any(|name| name == family.name) {
            return Err(PlanError::UnlistedFamily { index, slug, family: family.name });
        }
        Ok(())
    }
}

/// Rejects numbers that are out of range. The error names the field, such as
/// `faults[0].duration_ms`.
fn check_numbers(name: &str, value: &Value) -> Result<(), PlanFormatError> {
    match value {
        Value::Object(fields) => fields.iter().try_for_each(|(field, value)| {
            let dot = if name.is_empty() { "" } else { "." };
            check_numbers(&format!("{name}{dot}{field}"), value)
        }),
        Value::Array(values) => {
            let mut values = values.iter().enumerate();
            values.try_for_each(|(at, value)| check_numbers(&format!("{name}[{at}]"), value))
        }
        Value::Number(number) => {
            let most = match name.rsplit(['.', '_']).next() {
                Some("seed" | "pick" | "entries") => u64::MAX,
                Some("ms") => MS_MAX,
                _ => COUNT_MAX,
            };
            match number.as_u64().filter(|it| *it <= most) {
                Some(_) => Ok(()),
                None => Err(PlanFormatError::Number {
                    field: name.to_owned(),
                    number: number.clone(),
                    most,
                }),
            }
        }
        Value::Null | Value::Bool(_) | Value::String(_) => Ok(()),
    }
}
