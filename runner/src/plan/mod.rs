//! The plan: every random choice of a run, derived from its seed before the run starts and saved as
//! `plan.json`.
//!
//! With the same build, the same seed and settings give the same plan on any machine. Later builds
//! can still execute a saved plan. Real processes are not deterministic, so two runs of one plan
//! get the same faults at the same times but interleave differently.
//!
//! This module is pure: it uses no clock, file or process.

pub(crate) mod requirements;
mod schedule;
mod sequences;
mod server_settings;
#[cfg(test)]
mod tests;

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use whitewater_checker::LivenessBounds;
use whitewater_checker::fault::Scope;
use whitewater_checker::objectives::Objective;
use whitewater_checker::run_folder::plan::SCHEMA_VERSION;
use whitewater_checker::strength::Requirements;
use whitewater_checker::target::TargetOutline;
use whitewater_checker::version::Newer;

use crate::nemesis::{PlannedFault, SWAP, SWAP_NEXT, find};
use crate::timing::Timing;
pub(crate) use crate::workload::WorkloadPlan;
pub(crate) use server_settings::{ELECTIONS, Elections, SEGMENT_BYTES, ServerSettings};

/// How long a node is down during a rolling upgrade. Like a real restart, it is shorter than an
/// election.
const SWAP_DOWN_MS: u64 = 300;
/// The time for a node to restart and catch up before the next step of the upgrade.
const SWAPS_APART_MS: u64 = 1_500;

/// The complete specification of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Plan {
    /// [`SCHEMA_VERSION`], or 0 for a plan that predates versioning.
    #[serde(default)]
    pub(crate) schema_version: u32,
    /// The seed for all random choices.
    pub(crate) seed: u64,
    pub(crate) nodes: u32,
    /// The length of the fault phase.
    pub(crate) time_ms: u64,
    pub(crate) workload: WorkloadPlan,
    /// The requested fault families.
    pub(crate) families: Vec<String>,
    /// Extra families, injected if the user requested none. A pass does not depend on them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) extras: Vec<String>,
    /// The faults, in time order.
    pub(crate) faults: Vec<PlannedFault>,
    /// The criteria that the run must meet to pass.
    pub(crate) requirements: Requirements,
    /// The number of entries between snapshots, or `None` for the server's default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) snapshot_entries: Option<u64>,
    /// The randomized settings of the bundled server, or `None` for its defaults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) server_settings: Option<ServerSettings>,
    /// The server under test, or `None` for the bundled one. This does not affect the faults or the
    /// workload.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) target: Option<TargetOutline>,
    /// The target's timing guarantees. If `None`, they are not checked.
    #[serde(default, skip_serializing_if = "Option::is_none", alias = "promises")]
    pub(crate) bounds: Option<LivenessBounds>,
    /// The service-level objectives that the run must meet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) objectives: Vec<Objective>,
    /// Disables the simulator's background faults. This has no effect on real runs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_calm: bool,
}

/// The inputs from which a plan is generated.
#[derive(Clone, Debug)]
pub(crate) struct PlanSettings {
    /// The seed for all random choices.
    pub(crate) seed: u64,
    pub(crate) nodes: u32,
    /// The length of the fault phase.
    pub(crate) time_ms: u64,
    pub(crate) workload: WorkloadPlan,
    /// The requested fault families.
    pub(crate) families: Vec<String>,
    /// Extra families to inject, if the cluster supports them.
    pub(crate) extras: Vec<String>,
    /// The number of entries between snapshots, or `None` for the server's default.
    pub(crate) snapshot_entries: Option<u64>,
    /// Whether the target reports its leader, so that faults can hit or spare it.
    pub(crate) reports_leader: bool,
    /// The speed of the server.
    pub(crate) timing: Timing,
}

impl Plan {
    /// How much longer than planned the faults may take. This allows for a loaded machine, waiting
    /// for a leader, and slow restarts.
    pub(crate) fn overrun_ms(&self, timing: Timing) -> u64 {
        let is_down =
            |scope: Scope| matches!(scope, Scope::ProcessDown | Scope::Members | Scope::Disk);
        let scope = |fault: &PlannedFault| find(&fault.fault).map(|(family, _)| family.scope);
        let restarts = self.faults.iter().filter_map(scope).filter(|scope| is_down(*scope)).count();
        20_000 + timing.election_ms * self.faults.len() as u64 + timing.restart_ms * restarts as u64
    }

    /// The time allowed for the final reads. A longer run has more keys to read.
    pub(crate) fn final_ms(&self) -> u64 {
        60_000 + self.time_ms / 10
    }

    /// Adds a fault-free period of `calm_ms` at the start of the plan.
    pub(crate) fn with_quiet_start(mut self, calm_ms: u64) -> Self {
        self.time_ms += calm_ms;
        self.faults.iter_mut().for_each(|fault| fault.at_ms += calm_ms);
        self
    }

    /// Generates a plan. Fails if the run could never pass: the time is too short for the requested
    /// families, or the workload is too small for the required operations.
    pub(crate) fn new(settings: PlanSettings) -> Result<Self, String> {
        let PlanSettings { seed, nodes, time_ms, workload, families, snapshot_entries, .. } =
            settings;
        workload.validate()?;
        let cluster = ClusterTraits {
            nodes,
            reports_leader: settings.reports_leader,
            timing: settings.timing,
        };
        let least_ms = schedule::least_ms(cluster, &families)?;
        if time_ms < least_ms {
            return Err(too_short(time_ms, least_ms, cluster, &families));
        }
        let faults = schedule::faults(seed, cluster, time_ms, (&families, &settings.extras))?;
        let is_injected = |name: &String| {
            faults.iter().any(|it| find(&it.fault).is_some_and(|(family, _)| family.name == name))
        };
        let extras = settings.extras.into_iter().filter(is_injected).collect();
        let requirements = requirements::for_families(&families, cluster, &workload, time_ms)?;
        requirements::reachable(&requirements, &workload, time_ms, settings.timing)?;
        let schema_version = SCHEMA_VERSION;
        let plan = Self {
            schema_version,
            seed,
            nodes,
            time_ms,
            workload,
            families,
            extras,
            faults,
            requirements,
            snapshot_entries,
            server_settings: None,
            target: None,
            bounds: None,
            objectives: Vec::new(),
            is_calm: false,
        };
        plan.validate()?;
        Ok(plan)
    }

    /// Adds the requirements of the plan's families, unless the plan file already specifies them.
    pub(crate) fn with_family_requirements(mut self) -> Result<Self, String> {
        let (nodes, is_led) = (self.nodes, self.reports_leader());
        let cluster = ClusterTraits { nodes, reports_leader: is_led, timing: Timing::default() };
        requirements::complete(&mut self.requirements, &self.families, cluster)?;
        Ok(self)
    }

    /// Lowers the requirements to those that this plan's faults and clients can meet, so that a
    /// shrunk plan passes on a correct server.
    pub(crate) fn with_attainable_requirements(self) -> Self {
        let requirements = requirements::attainable(&self);
        Self { requirements, ..self }
    }

    /// Removes the extra families that the target does not support, and their faults.
    pub(crate) fn without_extras(mut self, is_lacking: impl Fn(&str) -> bool) -> Self {
        let dropped: Vec<String> = self.extras.extract_if(.., |name| is_lacking(name)).collect();
        let is_of = |fault: &PlannedFault, name: &String| {
            find(&fault.fault).is_some_and(|(family, _)| family.name == name)
        };
        self.faults.retain(|fault| !dropped.iter().any(|name| is_of(fault, name)));
        self
    }

    /// Sets the timing guarantees to check.
    pub(crate) fn with_bounds(self, bounds: Option<LivenessBounds>) -> Self {
        Self { bounds, ..self }
    }

    /// Adjusts the server's default timing guarantees for this plan's server settings.
    pub(crate) fn adjust_bounds(&self, usual: LivenessBounds) -> LivenessBounds {
        self.server_settings.map_or(usual, |own| own.adjust_bounds(usual))
    }

    /// Sets the target.
    pub(crate) fn with_target(self, target: TargetOutline) -> Self {
        Self { target: Some(target), ..self }
    }

    /// Turns the plan into a rolling upgrade. Each node in turn switches builds `times` times, with
    /// the plan's own faults in between. The plan's length becomes the time that this takes.
    pub(crate) fn rolling(mut self, times: u32) -> Self {
        let own = std::mem::take(&mut self.faults);
        let swaps = u64::from(self.nodes * times);
        let swap = |_| (SWAP_NEXT.to_owned(), SWAP_DOWN_MS, 0);
        let mut swaps = (0..swaps).map(swap);
        let mut own = own.into_iter().map(|fault| (fault.fault, fault.duration_ms, fault.pick));
        let mut at_ms = SWAPS_APART_MS / 2;
        loop {
            let next: Vec<_> = swaps.next().into_iter().chain(own.next()).collect();
            if next.is_empty() {
                break;
            }
            for (fault, duration_ms, pick) in next {
                let id = u32::try_from(self.faults.len() + 1).unwrap_or(u32::MAX);
                self.faults.push(PlannedFault {
                    id,
                    fault,
                    at_ms,
                    duration_ms,
                    pick,
                    trigger: None,
                    strikes_again: false,
                });
                at_ms += duration_ms + SWAPS_APART_MS;
            }
        }
        self.time_ms = at_ms;
        self.families.push(SWAP.name.to_owned());
        self.with_attainable_requirements()
    }

    pub(crate) fn size(&self) -> Size {
        Size {
            faults: self.faults.len(),
            nodes: self.nodes,
            clients: self.workload.clients,
            keys: self.workload.keys,
            time_ms: self.time_ms,
        }
    }

    /// Whether the target reports its leader.
    pub(crate) fn reports_leader(&self) -> bool {
        self.target.as_ref().is_none_or(|target| target.tells_leader)
    }

    /// Adds service-level objectives.
    pub(crate) fn with_objectives(mut self, objectives: &[Objective]) -> Self {
        for objective in objectives {
            if !self.objectives.contains(objective) {
                self.objectives.push(objective.clone());
            }
        }
        self
    }

    /// Parses a plan file.
    ///
    /// # Errors
    /// Returns a message that describes the problem.
    pub(crate) fn from_json(bytes: &[u8]) -> Result<Self, String> {
        if bytes.iter().all(u8::is_ascii_whitespace) {
            return Err("the file is empty".into());
        }
        let text = str::from_utf8(bytes).map_err(|_| "not valid UTF-8".to_owned())?;
        let text = text.trim_start_matches('\u{feff}');
        let json: Value = serde_json::from_str(text).map_err(|error| {
            let label = if error.is_eof() { "unexpected end of file" } else { "invalid JSON" };
            format!("{label} at line {} column {}", error.line(), error.column())
        })?;
        if !json.is_object() {
            return Err("expected a single JSON object".into());
        }
        // Check the version first, because this build may be unable to parse a newer format.
        if let Some(newer) = Newer::in_json(SCHEMA_VERSION, text.as_bytes()) {
            return Err(newer.to_string());
        }
        check_numbers("", &json)?;
        let plan: Self =
            serde_json::from_str(text).map_err(|error| reword_type_error(&error.to_string()))?;
        // Missing fields of older plans have defaults, so the result is a plan of the current
        // version.
        Ok(Self { schema_version: SCHEMA_VERSION, ..plan })
    }

    /// Checks that the plan can be executed. The error names the invalid field.
    pub(crate) fn validate(&self) -> Result<(), String> {
        let limits = [
            ("nodes", u64::from(self.nodes), 1, NODES_MAX),
            ("workload.clients", u64::from(self.workload.clients), 1, CLIENTS_MAX),
            ("workload.keys", u64::from(self.workload.keys), 1, KEYS_MAX),
            ("workload.scrutiny.watchers", self.workload.scrutiny.watchers.into(), 0, CLIENTS_MAX),
        ];
        for (field, value, least, most) in limits {
            if !(least..=most).contains(&value) {
                return Err(format!("{field} is {value}, but must be from {least} to {most}"));
            }
        }
        self.workload.validate()?;
        self.server_settings.map_or(Ok(()), ServerSettings::validate)?;
        self.faults.iter().enumerate().try_for_each(|(at, planned)| {
            let (family, fault) = find(&planned.fault).ok_or_else(|| {
                format!(
                    "faults[{at}].fault `{}` is unknown; `whitewater faults` lists the valid \
                     names",
                    planned.fault
                )
            })?;
            if fault.nodes_min() > self.nodes {
                return Err(format!(
                    "faults[{at}] `{}` needs {} nodes, but the plan has {}",
                    planned.fault,
                    fault.nodes_min(),
                    self.nodes
                ));
            }
            if let Some(trigger) = &planned.trigger {
                trigger.validate().map_err(|wrong| format!("faults[{at}].trigger: {wrong}"))?;
            }
            let mut named = self.families.iter().chain(&self.extras);
            if !named.any(|name| name == family.name) {
                return Err(format!(
                    "faults[{at}] `{}` belongs to the family `{}`; add that to `families`",
                    planned.fault, family.name
                ));
            }
            Ok(())
        })
    }
}

/// The size of a plan, displayed as `12 faults, 5 nodes, 10 clients, 20 keys, 20 s`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Size {
    pub(crate) faults: usize,
    pub(crate) nodes: u32,
    pub(crate) clients: u32,
    pub(crate) keys: u32,
    /// The length of the fault phase.
    pub(crate) time_ms: u64,
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts = [
            (self.faults as u64, "fault"),
            (self.nodes.into(), "node"),
            (self.clients.into(), "client"),
            (self.keys.into(), "key"),
        ];
        for (count, label) in counts {
            let plural = if count == 1 { "" } else { "s" };
            write!(f, "{count} {label}{plural}, ")?;
        }
        write!(f, "{} s", self.time_ms.div_ceil(100) as f64 / 10.0)
    }
}

/// The properties of a cluster that planning depends on.
#[derive(Clone, Copy, Debug)]
struct ClusterTraits {
    nodes: u32,
    /// Whether the target reports its leader.
    reports_leader: bool,
    timing: Timing,
}

impl ClusterTraits {
    /// Whether elections take longer than the bundled server's.
    fn is_slow(self) -> bool {
        self.timing.election_ms > Timing::default().election_ms
    }

    /// Scales down a duration chosen for the bundled server's defaults, if this cluster's elections
    /// are faster.
    fn scaled_ms(self, usual_ms: u64) -> u64 {
        let usual = Timing::default().election_ms;
        usual_ms * self.timing.election_ms.min(usual) / usual
    }
}

/// Rejects numbers that are out of range. The error names the field, such as
/// `faults[0].duration_ms`.
fn check_numbers(name: &str, value: &Value) -> Result<(), String> {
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
                None => Err(format!("{name} is {number}, but must be a whole number up to {most}")),
            }
        }
        Value::Null | Value::Bool(_) | Value::String(_) => Ok(()),
    }
}

/// Rewords serde's type errors in JSON terms.
fn reword_type_error(error: &str) -> String {
    let names = [
        ("expected struct ", "expected an object: "),
        ("expected u32", "expected a whole number"),
        ("expected u64", "expected a whole number"),
        ("expected a sequence", "expected an array"),
        ("expected a map", "expected an object"),
        ("invalid type: map", "found an object"),
        ("invalid type: sequence", "found an array"),
        ("invalid type: ", "found "),
    ];
    names.into_iter().fold(error.to_owned(), |text, (theirs, ours)| text.replace(theirs, ours))
}

/// The error for a fault phase that is too short. It gives the minimum, rounded up to 10 ms.
fn too_short(time_ms: u64, least_ms: u64, cluster: ClusterTraits, families: &[String]) -> String {
    let shown = |ms: u64| format!("{}", ms as f64 / 1000.0);
    let election = match cluster.timing == Timing::default() {
        true => String::new(),
        false => {
            format!(
                ", and one fault must outlast an election ({}s)",
                shown(cluster.timing.election_ms)
            )
        }
    };
    format!(
        "--time {}s is too short for {} on {} nodes: each family must both hit and spare the \
         leader, if possible{election}; use at least --time {}s",
        shown(time_ms),
        families.join(", "),
        cluster.nodes,
        shown(least_ms.next_multiple_of(10)),
    )
}

/// More nodes than anyone needs on one machine, and few enough for the proxies.
pub(crate) const NODES_MAX: u64 = 15;
/// Each pair of client and node has its own proxy, so there are up to 15 times this many listeners.
pub(crate) const CLIENTS_MAX: u64 = 200;
/// About thirty years: longer than any run, yet a sum of several still fits in a nanosecond clock.
const MS_MAX: u64 = 1_000_000_000_000;
/// Higher than any count that a run can reach.
const COUNT_MAX: u64 = 4_000_000_000;
/// The maximum number of keys in use at a time.
pub(crate) const KEYS_MAX: u64 = 100_000;
