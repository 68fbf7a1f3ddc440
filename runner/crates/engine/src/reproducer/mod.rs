//! A reproducer: the regression test for one failure, as a file that people read and commit.
//!
//! It has a fault program, the settings that the bug needs, and how often it failed. It has no seed, because an edit
//! of the server turns each seed into another run. The [`rule`] says how many seeds must pass.

mod conditions;
pub mod rule;
mod silence;
pub mod symptoms;
#[cfg(test)]
pub(crate) mod tests;

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use whitewater_checker::internal::is_covered;
use whitewater_checker::internal::timeline::Promise;
use whitewater_checker::run::ranking::{CheckLevel, check_level};
use whitewater_checker::store::rate::Rate;
use whitewater_history::internal::CRASHES;
use whitewater_processes::SetupError;
use whitewater_schedule::plan::for_target::{PlanOptions, complete_plan, generate_plan};
use whitewater_schedule::plan::{
    CLIENTS_MAX, KEYS_MAX, Latency, NODES_MAX, Plan, ProgramFile, ServerSettings,
};
use whitewater_target::choices::{Chosen, NODES};
use whitewater_target::description::from_toml;
use whitewater_target::{Level, Reads, Target};

pub use conditions::Conditions;
use rule::{Served, passes_needed};

const FORMAT: u32 = 1;
/// The flags of `run` that configure a server without choosing its build.
pub const FLAGS: [&str; 4] = ["--server-arg", "--etcd-reads", "--tier", "--journal"];
/// Far more runs than any budget allows.
const RUNS_MAX: u64 = 1_000_000;

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Reproducer {
    format: u32,
    pub signature: String,
    /// A built-in target, or the path of a target file from the reproducer's folder or from one above it.
    pub target: String,
    pub deterministic: bool,
    /// Some of [`FLAGS`], with their values after `=`.
    #[serde(default)]
    pub flags: Vec<String>,
    /// What the target had promised. Without one of these, the same behaviour may be no violation.
    #[serde(default)]
    pub promises: Vec<String>,
    pub program: String,
    pub settings: Settings,
    pub measured: Measured,
    #[serde(default)]
    pub measured_with: Conditions,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    nodes: u32,
    workload: String,
    pub clients: u32,
    pub keys: u32,
    pub rate: u32,
    operation_deadline_ms: u64,
    snapshot_entries: Option<u64>,
    consistency: Option<Level>,
    /// The families that the program may use, even if the target does not claim to survive them.
    #[serde(default)]
    faults: Vec<String>,
    #[serde(default)]
    pub known: Vec<String>,
    #[serde(default)]
    choices: Chosen,
    #[serde(default, skip_serializing_if = "Latency::is_none")]
    pub latency: Latency,
    server_settings: Option<ServerSettings>,
    /// Whether the cluster is examined before and after the program.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    examined: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    poisons_memory: bool,
}

/// The runs of the build that has the bug.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Measured {
    pub failed: u64,
    pub runs: u64,
    #[serde(default)]
    pub served_per_second: Served,
    /// The share of the time in which running nodes gave no status, if the failure may show only there.
    pub silent_percent: Option<u64>,
    /// If the failure is a crash, the other crashes of those runs. They are not this one with another message.
    #[serde(default)]
    pub other_crashes: Vec<String>,
}

impl Measured {
    pub fn new(tally: &rule::Tally, signature: &str) -> Self {
        let needs_status =
            level_of(signature) == CheckLevel::Servers && !is_covered(CRASHES, signature);
        let silent_percent = tally.silence.percent().filter(|_| needs_status);
        Self {
            failed: tally.failed,
            runs: tally.runs,
            served_per_second: tally.served(),
            silent_percent,
            other_crashes: tally.other_crashes.iter().cloned().collect(),
        }
    }

    pub fn passes_needed(&self) -> u64 {
        passes_needed(Rate { hits: self.failed, runs: self.runs })
    }
}

impl Settings {
    pub fn of(plan: &Plan) -> Self {
        let load = &plan.workload;
        // An entry that expires must not last forever here.
        let known = plan.known.iter().filter(|it| it.expires.is_none());
        Self {
            nodes: plan.nodes,
            workload: load.name.clone(),
            clients: load.clients.max(1),
            keys: load.keys,
            rate: load.rate,
            operation_deadline_ms: load.operation_deadline_ms,
            snapshot_entries: plan.snapshot_entries,
            consistency: load.consistency,
            faults: [&plan.families[..], &plan.extras].concat(),
            known: known.map(|it| it.signature.clone()).collect(),
            choices: plan.choices.clone(),
            latency: plan.latency,
            server_settings: plan.server_settings,
            examined: plan.is_examined,
            poisons_memory: plan.poisons_memory,
        }
    }
}

impl Reproducer {
    /// One that has neither a server nor a measurement yet.
    pub fn new(signature: &str, program: String, settings: Settings) -> Self {
        let (target, deterministic, flags, promises, measured, measured_with) = Default::default();
        Self {
            format: FORMAT,
            signature: signature.into(),
            target,
            deterministic,
            flags,
            promises,
            program,
            settings,
            measured,
            measured_with,
        }
    }

    /// `name` is what error messages call the file.
    pub fn parse(name: &str, text: &str) -> Result<Self, SetupError> {
        #[derive(Deserialize)]
        struct Version {
            format: Option<u32>,
        }
        let wrong = |why: String| Err(SetupError::Usage(format!("{name}: {why}")));
        match from_toml::<Version>(name, text).map(|it| it.format) {
            Ok(Some(FORMAT)) => {}
            Ok(Some(other)) => {
                return wrong(format!(
                    "its format is {other}, but this version reads {FORMAT}; upgrade whitewater"
                ));
            }
            // The next step shows where its syntax is wrong.
            Err(_) if text.contains("\nsignature") => {}
            _ => {
                return wrong(
                    "this is not a reproducer; `whitewater shrink` writes one for a failed run"
                        .into(),
                );
            }
        }
        let own: Self = from_toml(name, text).map_err(|it| SetupError::Usage(it.to_string()))?;
        let Self { settings, measured, signature, .. } = &own;
        let counts = [
            ("nodes", settings.nodes.into(), NODES_MAX),
            ("clients", settings.clients.into(), CLIENTS_MAX),
            ("keys", settings.keys.into(), KEYS_MAX),
            ("runs", measured.runs, RUNS_MAX),
            ("failed", measured.failed, measured.runs),
        ];
        if let Some((key, count, most)) = counts.iter().find(|it| !(1..=it.2).contains(&it.1)) {
            return wrong(format!("`{key}` is {count}, but must be from 1 to {most}"));
        }
        if signature.split_once('/').is_none_or(|it| it.0.is_empty() || it.1.is_empty()) {
            return wrong(format!(
                "`signature` is {signature:?}; expected one such as linearizability/stale-read"
            ));
        }
        match own.flags.iter().find(|it| !is_stored_flag(it)) {
            Some(flag) => {
                wrong(format!("`flags` cannot have {flag:?}; it takes only {}", FLAGS.join(", ")))
            }
            None => Ok(own),
        }
    }

    pub fn to_toml(&self) -> String {
        let Self { signature, target, deterministic, flags, program, measured, .. } = self;
        let head = json!({ "signature": signature, "target": target, "deterministic": deterministic, "flags": flags, "promises": self.promises });
        let unfinished = match measured.failed < rule::HITS {
            true => {
                "# Its rate is not fully measured. Shrink again on the build with the bug, and it needs fewer.\n"
            }
            false => "",
        };
        let conditions = match self.measured_with.are_unknown() {
            true => String::new(),
            false => format!(
                "\n# The rate holds only while these are unchanged.\n[measured_with]\n{}",
                table(&json!(self.measured_with))
            ),
        };
        format!(
            "# A regression test: `whitewater run --reproducer FILE` runs it with {} new seeds.\n{unfinished}\
             format = {FORMAT}\n{}\nprogram = \"\"\"\n{}\"\"\"\n\n[settings]\n{}\n\
             # On the build with the bug. This decides the number of seeds.\n[measured]\n{}{conditions}",
            measured.passes_needed(),
            table(&head),
            program.replace('\\', "\\\\").replace('"', "\\\""),
            table(&json!(self.settings)),
            table(&json!(measured)),
        )
    }

    /// The promises of a target on which this failure may rest.
    pub fn promises_of(&self, target: &dyn Target) -> Vec<String> {
        target.choose(&self.settings.choices);
        let (promised, claims) = (target.profile().promised, target.capabilities());
        let mut all = vec![("persistent", promised.persistent)];
        if level_of(&self.signature) == CheckLevel::Clients {
            all.push(("linearizable_reads", promised.reads != Reads::Stale));
        } else {
            let is_made = |promise| claims.promises.iter().any(|it| it.includes(promise));
            all.extend(Promise::ALL.iter().map(|it| (it.0, is_made(it.1))));
            all.push(("step_down", claims.step_down.is_some()));
        }
        all.into_iter().filter(|it| it.1).map(|it| it.0.into()).collect()
    }

    /// The plan for a seed. `usual` supplies what the file leaves open, such as further known findings.
    pub fn plan(
        &self,
        usual: &PlanOptions,
        target: &dyn Target,
        seed: u64,
    ) -> Result<Plan, SetupError> {
        let (own, promises) = (&self.settings, self.promises_of(target));
        if let Some(gone) = self.promises.iter().find(|it| !promises.contains(it)) {
            return Err(SetupError::Usage(format!(
                "the target no longer promises `{gone}`, so {} might pass unnoticed; restore that in the target file, or \
                 remove it from the reproducer's `promises` if the failure does not need it",
                self.signature
            )));
        }
        let options = PlanOptions {
            nodes: own.nodes,
            fixed: [(NODES.into(), own.nodes.to_string())].into(),
            time: Duration::ZERO,
            workload: Some(own.workload.clone()),
            consistency: own.consistency,
            faults: own.faults.clone(),
            program: Some(ProgramFile {
                name: "the reproducer's program".into(),
                text: self.program.clone(),
            }),
            clients: own.clients,
            keys: own.keys,
            // A low rate would be refused for the criteria of a generated schedule, which this plan does not have.
            rate: 0,
            snapshot_entries: own.snapshot_entries,
            operation_deadline: Duration::from_millis(own.operation_deadline_ms),
            known: [&own.known[..], &usual.known].concat(),
            ..usual.clone()
        };
        let mut plan = generate_plan(&options, target, seed)?;
        (plan.choices, plan.latency, plan.server_settings) =
            (own.choices.clone(), own.latency, own.server_settings);
        (plan.workload.rate, plan.is_examined, plan.poisons_memory) =
            (own.rate, own.examined, own.poisons_memory);
        let bounds = plan
            .bounds
            .and(target.capabilities().liveness_bounds)
            .map(|it| plan.adjust_bounds(it(own.nodes)));
        let plan = complete_plan(plan.with_bounds(bounds).with_short_edges(), &options, target)?;
        plan.validate()
            .map_err(|it| SetupError::Usage(format!("the reproducer's settings: {it}")))?;
        Ok(plan)
    }
}

pub fn level_of(signature: &str) -> CheckLevel {
    check_level(signature.split('/').next().unwrap_or_default())
}

pub fn is_stored_flag(word: &str) -> bool {
    FLAGS.contains(&word.split('=').next().unwrap_or_default())
}

fn table(object: &Value) -> String {
    entries(object).map(|it| it + "\n").collect()
}

/// The keys of an object that have a value, as TOML. Strings, numbers and their arrays are the same as in JSON.
fn entries(object: &Value) -> impl Iterator<Item = String> {
    let all = object.as_object().into_iter().flatten();
    all.filter(|it| ![json!(null), json!([]), json!({})].contains(it.1)).map(|(key, value)| {
        let is_bare = key.chars().all(|it| it.is_ascii_alphanumeric() || "_-".contains(it));
        let key = if is_bare { key.clone() } else { json!(key).to_string() };
        match value {
            Value::Object(_) => {
                format!("{key} = {{ {} }}", Vec::from_iter(entries(value)).join(", "))
            }
            _ => format!("{key} = {value}"),
        }
    })
}
