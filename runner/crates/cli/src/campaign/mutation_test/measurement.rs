//! Executes the simulated and real runs of each subject.

use std::fs::{self, File};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use whitewater_checker::store::run_folder::{PLAN, POWER, POWER_PAGE, PowerRun, write_json};
use whitewater_engine::machine::environment::digest;
use whitewater_engine::run::relative_to_cwd;
use whitewater_processes::OWN_PROGRAM;
use whitewater_reports::{Power, PowerRow, write_power};
use whitewater_schedule::plan::Plan;
use whitewater_schedule::workload::catalogue::DEFAULT;
use whitewater_server::mutants::RunSettings;
use whitewater_sim::{Batch, threads, workload_of};

use super::detection::{Detection, real};
use crate::campaign::child_run::RunRequest;
use crate::campaign::executor::{Each, Executor, Jobs};
use crate::console::exit::{Exit, usage};
use crate::console::invocation::current_command;
use crate::console::progress::{Verbosity, print, print_error, print_json};
use crate::console::run_options::{format_duration, has_build};
use crate::console::task_progress::TaskProgress;

use super::OutputFormat;
use super::results::{HEAD, Measured, end, failed, summary};
use super::subject::Subject;

/// A range of seeds, and the length of the fault phase.
pub(super) type Seeds = (RangeInclusive<u64>, Duration);

/// The runs to execute for each subject.
pub(super) struct Measurement {
    pub(super) simulated: Option<Seeds>,
    pub(super) real: Option<Seeds>,
    /// Real runs use the workload and faults that expose the bug.
    pub(super) is_aimed: bool,
    /// Extra arguments for every real run.
    pub(super) words: Vec<String>,
    /// Whether earlier real runs count, and the results are stored.
    pub(super) is_resumable: bool,
    pub(super) runs_dir: PathBuf,
    /// The number of simulator threads, or 0 for one per core.
    pub(super) threads: usize,
    pub(super) jobs: Jobs,
}

impl Measurement {
    /// Executes the runs, and prints each subject's row as soon as it is complete.
    pub(super) fn measure(
        &self,
        subjects: &[Subject],
        output: OutputFormat,
    ) -> anyhow::Result<Exit> {
        let work = TaskProgress::start("testing", Verbosity::new(output.json));
        let seeds = self.simulated.iter().chain(&self.real);
        let seeds = seeds.map(|(seeds, _)| seeds.end() - seeds.start() + 1).sum::<u64>();
        work.update("testing", 0, seeds * subjects.len() as u64, "runs");
        if output.markdown {
            work.suspend(|| print(&format!("{}\n\n{HEAD}", self.in_words())));
        }
        let mut all = Vec::new();
        // Without real runs, a signal must still end the process at once.
        let mut executor =
            self.real.as_ref().map(|_| Executor::new(self.jobs, true)).transpose()?;
        for subject in subjects {
            let simulated = self.simulate(subject, &work)?;
            let real = executor.as_mut().map(|it| self.real_runs(it, subject, &work));
            let real = match real.transpose()?.transpose() {
                Ok(real) => real,
                Err(exit) => {
                    drop(work);
                    if self.is_resumable {
                        print_error(&format!("interrupted; resume with `{}`", current_command()));
                    }
                    return Ok(exit);
                }
            };
            let measured = Measured { subject, simulated, real };
            work.suspend(|| match output {
                OutputFormat { json: true, .. } => print_json(&measured.row_json()),
                OutputFormat { markdown: true, .. } => print(&measured.row_markdown()),
                _ => print(&measured.row()),
            });
            all.push(measured);
        }
        drop(work);
        if !output.json {
            print(&summary(&all));
        }
        if self.is_resumable {
            write_power(&self.runs_dir, &self.page(&all))?;
            let page = relative_to_cwd(&self.runs_dir.join(POWER_PAGE));
            print_error(&format!("report  {}", page.display()));
        }
        Ok(end(&all))
    }

    pub(super) fn page<'a>(&self, all: &'a [Measured<'a>]) -> Power<'a> {
        let rows = all.iter().flat_map(|measured| {
            let Subject { name, broken, has_to_find, .. } = measured.subject;
            measured.layers().map(|(layer, detection)| PowerRow {
                name,
                broken,
                has_to_find: *has_to_find,
                layer,
                found: detection.found(),
                median_s: detection.median_s(),
                check: detection.checks().into_iter().next().map(|(check, _)| check),
                runs: &detection.0,
            })
        });
        Power {
            headline: match summary(all).trim() {
                "" => "Only controls were run".to_owned(),
                lines => format!("By {}", lines.replace("\n\n", "; by ")),
            },
            method: self.in_words().replace('`', ""),
            command: current_command(),
            doubts: all.iter().filter_map(Measured::failed_control).chain(failed(all)).collect(),
            rows: rows.collect(),
        }
    }

    pub(super) fn simulate(
        &self,
        subject: &Subject,
        work: &TaskProgress,
    ) -> anyhow::Result<Option<Detection>> {
        // The canary works only in real runs.
        let seeds = self.simulated.as_ref().filter(|_| subject.has_to_find != Some(true));
        let Some((seeds, time)) = seeds else { return Ok(None) };
        let batch = Batch {
            seeds: seeds.clone(),
            nodes: Some(5),
            time_ms: time.as_millis() as u64,
            workload: workload_of(subject.workload().unwrap_or(DEFAULT), 10, 200)?,
            families: whitewater_schedule::nemesis::default_families(),
            fixed_plan: None,
            is_calm: false,
            mutant: subject.mutant,
            threads: threads(self.threads),
        };
        let summary = batch.run(|_| work.step(&subject.name)).map_err(usage)?;
        Ok(Some(Detection::from(&summary)))
    }

    /// The inner `Err` is the exit status after a signal.
    fn real_runs(
        &self,
        executor: &mut Executor,
        subject: &Subject,
        work: &TaskProgress,
    ) -> anyhow::Result<Result<Detection, Exit>> {
        let (programs, mut runs) = (self.programs(subject), Vec::new());
        let seeds = Vec::from_iter(self.real.iter().flat_map(|(seeds, _)| seeds.clone()));
        let requests = seeds
            .iter()
            .map(|it| self.request(subject, *it))
            .collect::<anyhow::Result<Vec<_>>>()?;
        let each = &mut Each::new(requests.into_iter(), |at, ended| {
            let arguments = self.arguments(subject, seeds[at]);
            let run = PowerRun { programs: programs.clone(), arguments, ..real(seeds[at], ended) };
            if self.is_resumable && run.failed.is_none() {
                self.note(&run)?;
            }
            runs.push(run);
            work.step(&subject.name);
            Ok(true)
        });
        // Each subject has its own journal, so that separate commands add up to one measurement.
        let name = [&programs[..], std::slice::from_ref(&subject.name)].concat();
        let end = match self.is_resumable {
            true => executor.with_journal(&self.runs_dir, &name, true, |it, _| it.execute(each))?,
            false => executor.execute(each)?,
        };
        Ok(end.signal().map_or(Ok(Detection(runs)), Err))
    }

    fn request(&self, subject: &Subject, seed: u64) -> anyhow::Result<RunRequest> {
        if let Some((path, text)) = self.plan(subject, seed) {
            let plan = Plan { seed, ..Plan::from_json(text.as_bytes())? };
            let written =
                fs::create_dir_all(&self.runs_dir).and_then(|()| write_json(&path, &plan));
            written.with_context(|| format!("write {}", path.display()))?;
        }
        Ok(RunRequest {
            arguments: self.arguments(subject, seed).iter().map(Into::into).collect(),
            time: self.real.as_ref().map(|(_, time)| *time).unwrap_or_default(),
            runs_dir: self.runs_dir.clone(),
            is_exclusive: subject.program.is_none()
                && self.words.iter().filter_map(|it| it.strip_prefix("--target=")).any(has_build),
            is_disposable: true,
            ..RunRequest::default()
        })
    }

    /// Adds a run to the file of results, or replaces the earlier result of the same run.
    pub(super) fn note(&self, run: &PowerRun) -> anyhow::Result<()> {
        // Another measurement may be running. If the file system has no locks, the next command restores a lost line.
        let _held = File::open(&self.runs_dir).ok().filter(|folder| folder.lock().is_ok());
        let mut all = POWER.read_leniently(&self.runs_dir, &mut Vec::new());
        all.retain(|it| {
            (it.seed, &it.programs, &it.arguments) != (run.seed, &run.programs, &run.arguments)
        });
        POWER.write(&self.runs_dir, all.iter().chain([run])).context("save the result of a run")
    }

    /// The digests that identify the runner, the server and the target file.
    pub(super) fn programs(&self, subject: &Subject) -> Vec<String> {
        let target = self.words.iter().filter_map(|word| word.strip_prefix("--target="));
        let files = [Path::new(OWN_PROGRAM)].into_iter().chain(subject.program.as_deref());
        files.chain(target.map(Path::new)).filter_map(digest).collect()
    }

    /// The path and content of the subject's fixed plan, if it has one.
    pub(super) fn plan(&self, subject: &Subject, seed: u64) -> Option<(PathBuf, &'static str)> {
        let spec = subject.spec().filter(|_| self.is_aimed)?;
        let (_, text) =
            whitewater_sim::AIMED_PLANS.iter().find(|(mutant, _)| *mutant == spec.mutant)?;
        Some((self.runs_dir.join(format!("{}-{seed}.{PLAN}", spec.name)), text))
    }

    pub(super) fn arguments(&self, subject: &Subject, seed: u64) -> Vec<String> {
        let time_ms = self.real.as_ref().map_or(0, |(_, time)| time.as_millis());
        let mut words = self.words.clone();
        let plan = self.plan(subject, seed);
        match &plan {
            Some((path, _)) => words.push(format!("--plan={}", path.display())),
            None => words.extend([format!("--seed={seed}"), format!("--time={time_ms}ms")]),
        }
        words.push("--keep-data=never".to_owned());
        match &subject.program {
            Some(program) => words.push(format!("--server={}", program.display())),
            None if subject.has_to_find == Some(false) => {}
            None => words.push(format!("--mutant={}", subject.name)),
        }
        if let Some(workload) = subject.workload() {
            words.push(format!("--workload={workload}"));
        }
        if let Some(spec) = subject.spec().filter(|_| self.is_aimed && plan.is_none()) {
            let RunSettings { workload, faults, rate, snapshot_entries } = spec.real;
            words.extend([
                format!("--workload={workload}"),
                format!("--faults={faults}"),
                format!("--rate={rate}"),
            ]);
            words.extend(snapshot_entries.map(|entries| format!("--snapshot-entries={entries}")));
        }
        words
    }

    /// Describes the method, as in `Simulated: seeds 1..100 of 60s. Real runs: seeds 1..5 of 60s,
    /// with default settings.`
    pub(super) fn in_words(&self) -> String {
        let of = |(seeds, time): &Seeds| {
            format!("seeds {}..{} of {}", seeds.start(), seeds.end(), format_duration(*time))
        };
        let how = match self.is_aimed {
            true => "with the workload and faults, or the plan, that expose each bug",
            false => "with default settings",
        };
        let simulated = self.simulated.iter().map(|it| format!("Simulated: {}.", of(it)));
        let real = self.real.iter().map(|it| format!("Real runs: {}, {how}.", of(it)));
        simulated.chain(real).collect::<Vec<_>>().join(" ")
    }
}
