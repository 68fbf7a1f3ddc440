//! Turns a test's settings into a run of the engine, and the finished run into its outcome.

use std::collections::BTreeSet;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use whitewater_checker::Options;
use whitewater_checker::run::custom::{Test, read_calls};
use whitewater_checker::run::ranking::KnownFinding;
use whitewater_engine::reproducer::Reproducer;
use whitewater_engine::run::deterministic::{self, Job};
use whitewater_engine::run::{
    self, ExtraCheck, KeepData, RunConfig, RunEvent, RunOptions, relative_to_cwd,
};
use whitewater_history::analysis::CheckResult;
use whitewater_history::custom::Call;
use whitewater_processes::PORT_DEFAULT;
use whitewater_schedule::nemesis::{Requirement, family_names};
use whitewater_schedule::plan::for_target::{
    NO_FAULTS, PlanOptions, check_fits, complete_plan, generate_plan, random_seed, script_plan,
};
use whitewater_schedule::plan::{CLIENTS_MAX, KEYS_MAX, NODES_MAX, Plan};
use whitewater_schedule::timing::LONGEST;
use whitewater_schedule::workload::catalogue;
use whitewater_target::Target;

use super::adapter::{RustParts, SharedState, TestTarget};
use super::error::Error;
use super::harness::{Harness, default_runs_dir};
use super::outcome::Outcome;
use super::scenario::{Scenario, to_script};
use super::server::Server;

pub(super) type HistoryCheck = Box<dyn FnOnce(&[Call]) -> CheckResult + Send + Sync>;
pub(super) type LineSink = Box<dyn Fn(&str) + Send + Sync>;

/// The settings of a [`ChaosTest`](super::ChaosTest).
pub(super) struct Settings {
    pub(super) server: Server,
    pub(super) parts: RustParts,
    pub(super) shared: SharedState,
    pub(super) plan: PlanOptions,
    /// The workload, if it is not the client's default.
    pub(super) workload: Option<String>,
    pub(super) seed: Option<u64>,
    pub(super) runs_dir: Option<PathBuf>,
    pub(super) fail_fast: bool,
    pub(super) is_deterministic: bool,
    pub(super) check_budget: Duration,
    pub(super) checks: Vec<HistoryCheck>,
    pub(super) progress: Option<LineSink>,
    pub(super) scenario: Option<Scenario>,
    /// It replaces the settings of the plan.
    pub(super) reproducer: Option<Reproducer>,
}

#[derive(Debug, thiserror::Error)]
enum InvalidSetting {
    #[error("`{name}` is {count}, but must be from 1 to {most}")]
    Count { name: &'static str, count: u32, most: u64 },
    #[error("`{name}` is {time:?}, but must be from 1 ms to 30 days")]
    Time { name: &'static str, time: Duration },
    #[error("unknown fault family `{name}`; use one of {}", families.join(", "))]
    Family { name: String, families: Vec<&'static str> },
    #[error("this client has no workload `{name}`; use one of {}", workloads.join(", "))]
    Workload { name: String, workloads: Vec<&'static str> },
    #[error("two faults are named `{0}`; rename one")]
    DuplicateFault(String),
}

impl Settings {
    /// Blocks until the run is over.
    pub(super) fn run(self, harness: &Harness) -> Result<Outcome, Error> {
        let result = match Job::current() {
            None => self.execute(harness),
            Some(job) => harness.runs.result_in(&job.earlier).unwrap_or_else(|| {
                self.execute_traced(harness, job).unwrap_or_else(deterministic::report_failure);
                // The rest of the test runs in the outer process.
                std::process::exit(0)
            }),
        };
        harness.runs.finish(&result);
        result
    }

    /// Executes a deterministic run in its inner process.
    fn execute_traced(self, harness: &Harness, job: Job) -> anyhow::Result<()> {
        let failure = self.shared.failure.clone();
        let config = self.into_config(harness, job.seed, &harness.test(job.seed))?;
        let result = deterministic::run_traced(config, job, failure.cancellation.clone());
        failure.get().map_or(result, |error| Err(error.into()))
    }

    fn execute(mut self, harness: &Harness) -> Result<Outcome, Error> {
        let seed = harness.seed.or(self.seed).unwrap_or_else(random_seed);
        let test = harness.test(seed);
        let failure = self.shared.failure.clone();
        let progress = self.progress.take();
        let is_deterministic = self.is_deterministic || harness.is_deterministic;
        let is_single = self.reproducer.is_none();
        let mut config = self.into_config(harness, seed, &test)?;
        if is_deterministic {
            config.deterministic = Some(harness.runs.recipe(harness.name.as_deref())?);
            config.setup.extend(config.setup.first().map(|_| "--deterministic".to_owned()));
        }
        let on_start = failure.clone();
        let sink = move |event: &RunEvent<'_>| {
            if let RunEvent::Notice(text) = event
                && is_deterministic
            {
                // A frozen replay waits for the user, so this must bypass the harness's capture.
                let _ = writeln!(std::io::stderr(), "{text}");
            }
            if let RunEvent::Started { folder, .. } = event {
                // This is all that a test that is killed for its time limit leaves in its output.
                eprintln!(
                    "whitewater: seed {seed}, recording into {}",
                    relative_to_cwd(folder).display()
                );
                let marked = test.begin(folder).context("record the name of the test");
                marked.unwrap_or_else(|error| on_start.set(Error::from_engine(&error)));
            }
            progress.iter().zip(event.line()).for_each(|(progress, line)| progress(&line));
        };
        let finished = run::execute(config, Arc::new(sink), failure.cancellation.clone());
        failure.get().map_or(Ok(()), Err)?;
        let outcome = Outcome::new(&finished.map_err(|error| Error::from_engine(&error))?);
        if let Some(gaps) = outcome.gaps_of_pass().filter(|_| is_single) {
            // The harness hides what a passing test prints, so this bypasses its capture.
            let _ = std::io::stderr().write_all(
                format!("\nwhitewater: {}: {gaps}\n", harness.name.as_deref().unwrap_or("the run"))
                    .as_bytes(),
            );
        }
        Ok(outcome)
    }

    fn into_config(
        mut self,
        harness: &Harness,
        seed: u64,
        test: &Test,
    ) -> Result<RunConfig, Error> {
        let target = self.target()?;
        let plan = self.generate_plan(&*target, seed, harness.time)?;
        plan.configure(&*target);
        let is_plain = self.parts.is_empty() && self.checks.is_empty() && self.scenario.is_none();
        let options = RunOptions {
            is_size_on_trial: false,
            size_warning: None,
            runs_dir: harness
                .runs_dir
                .clone()
                .or(self.runs_dir.clone())
                .unwrap_or_else(default_runs_dir),
            keep_data: KeepData::Failed,
            tier: self.plan.tier,
            address_block: None,
            port: PORT_DEFAULT,
            check_budget: self.check_budget,
            fail_fast: self.fail_fast.then(|| run::ANY.to_owned()),
            mutant: None,
            journal_extension: None,
            line_coverage: None,
            part: None,
        };
        Ok(RunConfig {
            started_by: self.plan.started_by,
            options,
            plan,
            script: self
                .scenario
                .take()
                .map(|it| to_script(it, target.clone(), self.shared.failure.clone())),
            target,
            build: self.server.build(),
            command: test.command.clone(),
            // With these flags, the command line can replay and shrink the run.
            setup: self.server.to_flags().filter(|_| is_plain).unwrap_or_default(),
            custom_workload: self.parts.workload.as_ref().and_then(|it| it.generator.clone()),
            extra_check: Some(self.into_checks(test.clone())),
            deterministic: None,
        })
    }

    fn target(&self) -> Result<Arc<dyn Target>, Error> {
        let RustParts { workload, status, admin, .. } = &self.parts;
        let inner = self.server.load()?;
        let profile = inner.profile();
        let has_client = workload.is_some() || inner.capabilities().has_client;
        let mistake = if !has_client {
            "the test has no client; call `key_value`, `transactions` or `model`, or add a \
             [client.*] section to the target file"
        } else if profile.manner.is_wired && (!self.parts.is_empty() || self.scenario.is_some()) {
            "Maelstrom nodes have no address, so the test cannot have its own client, status, faults or scenario"
        } else if status.is_some() && profile.tells.any() {
            "the test has `status`, and its server has a [status.*] section; remove one of them"
        } else if admin.membership.is_some() && status.is_none() {
            "`membership` needs `status` with `Status::members`, to see the effect of a change"
        } else if admin.transfer.is_some() && status.is_none() && !profile.tells.leads {
            "`transfer_leadership` needs `status`, to see which node leads"
        } else {
            return Ok(Arc::new(TestTarget::new(
                inner,
                self.parts.clone(),
                self.shared.failure.clone(),
            )));
        };
        Err(Error::Config(mistake.to_owned()))
    }

    fn generate_plan(
        &self,
        target: &dyn Target,
        seed: u64,
        time: Option<Duration>,
    ) -> Result<Plan, Error> {
        let default = self.parts.workload.as_ref().map(|it| it.name.to_owned());
        let workload = self.workload.clone().or(default);
        let options =
            PlanOptions { workload, time: time.unwrap_or(self.plan.time), ..self.plan.clone() };
        self.validate(&options, target).map_err(|error| Error::Config(error.to_string()))?;
        let plan = match (&self.reproducer, &self.scenario) {
            (Some(reproducer), _) => reproducer.plan(&options, target, seed),
            (None, Some(_)) => script_plan(&options, target, seed),
            (None, None) => generate_plan(&options, target, seed)
                .and_then(|plan| complete_plan(plan, &options, target)),
        };
        let plan = plan.map_err(Error::from_setup)?;
        check_fits(&plan, target, options.tier).map_err(Error::from_setup)?;
        if plan.needs(Requirement::Disks) && !cfg!(feature = "power") {
            let text = "`power` and `io` faults need the Cargo feature `power`; enable it on your `whitewater` \
                        dependency, or select the other families with `faults`";
            return Err(Error::Config(text.into()));
        }
        Ok(plan)
    }

    /// Rejects the values that the command line's parser would reject.
    fn validate(&self, options: &PlanOptions, target: &dyn Target) -> Result<(), InvalidSetting> {
        let counts = [
            ("nodes", options.nodes, NODES_MAX),
            ("clients", options.clients, CLIENTS_MAX),
            ("keys", options.keys, KEYS_MAX),
        ];
        if let Some(&(name, count, most)) =
            counts.iter().find(|it| !(1..=it.2).contains(&it.1.into()))
        {
            return Err(InvalidSetting::Count { name, count, most });
        }
        let times = [
            ("time", options.time),
            ("operation_timeout", options.operation_deadline),
            ("check_budget", self.check_budget),
        ];
        let range = Duration::from_millis(1)..=LONGEST;
        if let Some(&(name, time)) = times.iter().find(|it| !range.contains(&it.1)) {
            return Err(InvalidSetting::Time { name, time });
        }
        let families = [family_names(), vec![NO_FAULTS]].concat();
        if let Some(name) = options.faults.iter().find(|it| !families.contains(&it.as_str())) {
            return Err(InvalidSetting::Family { name: name.clone(), families });
        }
        let client = self.parts.workload.as_ref().map(|it| it.name);
        let workloads = client
            .filter(|it| *it != catalogue::DEFAULT)
            .map_or_else(catalogue::names, |it| vec![it]);
        if let Some(name) =
            options.workload.iter().flat_map(|it| it.split(',')).find(|it| !workloads.contains(it))
        {
            return Err(InvalidSetting::Workload { name: name.to_owned(), workloads });
        }
        let mut faults = BTreeSet::new();
        match target.custom_faults().into_iter().find(|it| !faults.insert(it.name.clone())) {
            Some(twice) => Err(InvalidSetting::DuplicateFault(twice.name)),
            None => Ok(()),
        }
    }

    /// The step that runs the model and the test's own checks, and stores their results.
    fn into_checks(self, test: Test) -> ExtraCheck {
        let (model, checks) = (self.parts.workload.and_then(|it| it.check), self.checks);
        Box::new(move |folder: &Path, options: &Options| {
            let is_needed = model.is_some() || !checks.is_empty();
            let calls = if is_needed { read_calls(folder)? } else { Vec::new() };
            let known = KnownFinding::read_all(folder)?;
            let results = model.map(|check| check(&calls, &known, options)).into_iter();
            let results = results.chain(checks.into_iter().map(|check| check(&calls))).collect();
            test.finish(folder, &calls, results).context("store the results of the test's checks")
        })
    }
}
