//! Builds the record of a finished run. Real and simulated runs share this code.

use std::collections::BTreeMap;
use std::path::PathBuf;

use whitewater_checker::run::ranking;
use whitewater_checker::store::run_folder::{
    Environment, Part, RunRecord, SCHEMA_VERSION, Settings,
};
use whitewater_checker::{Options, objectives_of_run};
use whitewater_history::analysis::Analysis;
use whitewater_schedule::cluster::node_name;
use whitewater_schedule::nemesis::{FAMILIES, Family, Fault, find};
use whitewater_schedule::plan::Plan;
use whitewater_workload::phases::{Ending, PhaseLog};

use crate::machine::environment;
use crate::store::RunFolder;

/// Everything that goes into a run's record, except the check results.
pub struct RecordInputs<'a> {
    pub folder: &'a RunFolder,
    pub plan: &'a Plan,
    pub target: String,
    pub is_simulated: bool,
    pub server: Option<PathBuf>,
    /// The name of the mutant, or `canary`.
    pub mutant: Option<String>,
    /// Returns the reason why this run could not use a fault family, if there is one.
    pub unavailable_reason: &'a dyn Fn(&Family) -> Option<String>,
    /// The command line that repeats the run.
    pub command: &'a str,
    /// The flags in that command line that select and configure the server.
    pub setup: Vec<String>,
    pub part: Option<Part>,
    /// The state of the machine before the run.
    pub environment: Environment,
    pub started: jiff::Timestamp,
    /// Start and end of the run, on the run's own clock.
    pub time_ns: (u64, u64),
    pub log: PhaseLog,
    pub ending: &'a Ending,
    pub options: &'a Options,
}

impl RecordInputs<'_> {
    pub fn into_record(self, analysis: Analysis) -> RunRecord {
        let (from_ns, to_ns) = self.time_ns;
        let statuses = self.log.final_status.iter();
        let mut environment = self.environment;
        environment.load_average.1 = environment::load_average();
        environment::drop_changed_files(&mut environment);
        environment.server_version = self.log.server_version;
        let workload = &self.plan.workload;
        let possible = FAMILIES.iter().filter(|family| (self.unavailable_reason)(family).is_none());
        RunRecord {
            schema_version: SCHEMA_VERSION,
            id: self.folder.id.clone(),
            verdict: analysis.verdict,
            seed: self.plan.seed,
            settings: Settings {
                target: self.target,
                simulated: self.is_simulated,
                server: self.server.map(|server| server.display().to_string()),
                mutant: self.mutant,
                nodes: self.plan.nodes,
                time_ms: self.plan.time_ms,
                workload: workload.name.clone(),
                faults: self.plan.families.clone(),
                families: possible.map(|family| family.name.to_owned()).collect(),
                families_left_out: unused_families(self.plan, self.unavailable_reason),
                clients: workload.clients,
                keys: workload.keys,
                rate: workload.rate,
                snapshot_entries: self.plan.snapshot_entries,
                command: self.command.to_owned(),
                setup: self.setup,
                part: self.part,
            },
            environment,
            started_at: self.started.strftime("%Y-%m-%dT%H:%M:%S%.3fZ").to_string(),
            origin_ns: from_ns,
            duration_ms: (to_ns - from_ns) / 1_000_000,
            phases: self.log.phases,
            interrupted: self.ending.signal().map(str::to_owned),
            final_status: statuses.map(|(node, it)| (node_name(*node), it.clone())).collect(),
            signature: ranking::signature(&analysis),
            analysis,
            judged: Some(environment::checker_info(self.options)),
            // The checker reads the same files and reports any error in them.
            objectives: objectives_of_run(&self.folder.path).unwrap_or_default(),
        }
    }
}

/// The fault families that the plan does not use, each with the reason.
fn unused_families(
    plan: &Plan,
    unavailable_reason: &dyn Fn(&Family) -> Option<String>,
) -> BTreeMap<String, String> {
    let is_planned = |family: &&&Family| {
        let mut faults = plan.faults.iter().filter_map(|planned| find(&planned.fault));
        faults.any(|(own, _)| own.name == family.name)
    };
    let why = |family: &&Family| {
        let nodes_min = family.faults.iter().map(Fault::nodes_min).min().unwrap_or_default();
        let is_small = plan.nodes < nodes_min;
        unavailable_reason(family)
            .or_else(|| is_small.then(|| format!("needs at least {nodes_min} nodes")))
            .unwrap_or_else(|| "the plan has none".to_owned())
    };
    let missing = FAMILIES.iter().filter(|family| !is_planned(family));
    missing.map(|family| (family.name.to_owned(), why(family))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use whitewater_schedule::nemesis::{KILL, MEMBERSHIP, SWAP};
    use whitewater_schedule::plan::{PlanSettings, WorkloadPlan};
    use whitewater_schedule::timing::Timing;

    #[test]
    fn unused_families_are_listed_with_a_reason() {
        let of = |nodes| {
            let settings = PlanSettings {
                seed: 1,
                nodes,
                time_ms: 10_000,
                workload: WorkloadPlan::for_tests(),
                families: vec![KILL.name.to_owned()],
                extras: Vec::new(),
                snapshot_entries: None,
                reports_leader: true,
                features: Default::default(),
                timing: Timing::default(),
            };
            let unavailable_reason =
                |family: &Family| (family.name == SWAP.name).then(|| "no other build".to_owned());
            unused_families(&Plan::new(settings).unwrap(), &unavailable_reason)
        };
        let (three, two) = (of(3), of(2));
        assert_eq!(three.get(KILL.name), None);
        assert_eq!(three[SWAP.name], "no other build");
        assert_eq!(three[MEMBERSHIP.name], "the plan has none");
        assert_eq!(two[MEMBERSHIP.name], "needs at least 3 nodes");
    }
}
