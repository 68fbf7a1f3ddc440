//! The [`Strategy`] of a campaign: turns its plan into runs, records their results, and examines their failures.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context;
use whitewater_checker::Verdict;
use whitewater_checker::internal::{is_covered, violation_signatures_as};
use whitewater_checker::store::run_folder::night::{
    Campaign as StoredCampaign, CampaignRun, CampaignRunResult, KnownFailure, ShardRecord,
};
use whitewater_checker::store::run_folder::{
    NIGHTS, PLAN, Part, RunRecord, SHRUNK_PLAN, write_json, write_whole,
};
use whitewater_engine::reproducer::Reproducer;
use whitewater_engine::reproducer::rule::Answer;
use whitewater_engine::reproducer::symptoms::is_same_failure;
use whitewater_engine::run::relative_to_cwd;
use whitewater_engine::store::Store;
use whitewater_reports::Night;
use whitewater_reports::internal::{RETIRED, share_failures, unexamined_failures};
use whitewater_schedule::plan::Plan;

use super::{earlier, examination, lean, real_time, regressions};
use crate::campaign::child_run::{RunRequest, RunResult};
use crate::campaign::executor::{End, Executor, Job, Jobs, Strategy};
use crate::campaign::nightly::coverage::CoverageByTarget;
use crate::campaign::nightly::earlier::Checkout;
use crate::campaign::nightly::plan::{
    CampaignPlan, CampaignStep, Examination, KnownFailurePolicy, calm_plan, is_further, run_exit,
};
use crate::campaign::nightly::regressions::{REPRODUCER, shared, stored_reproducer};
use crate::campaign::reproducer::build::Build;
use crate::campaign::reproducer::file;
use crate::campaign::reproducer::seeds::{self, Seeds};
use crate::console::exit::Exit;
use crate::console::plan_file::read_plan;
use crate::console::progress::{print, print_error};
use crate::console::run_options as run;

pub(super) fn drive(
    agenda: &CampaignPlan,
    record: &mut ShardRecord,
    store: &Store,
    allowed: &KnownFailurePolicy,
    jobs: Jobs,
) -> anyhow::Result<Option<Exit>> {
    let mut executor = Executor::new(jobs, false)?;
    let widths = executor.widths();
    let examined =
        record.runs.iter().filter_map(|it| Some(it.ended.as_ref()?.examined.as_ref()?.took_ms));
    let spent = agenda.times(&record.runs, widths).iter().sum::<Duration>()
        + Duration::from_millis(examined.sum());
    let part =
        if agenda.shard.of > 1 { format!(", shard {}", agenda.shard) } else { String::new() };
    print(&format!(
        "campaign {}{part}: {} scenarios and controls, time budget {}\n",
        agenda.name,
        agenda.scenarios.len(),
        run::format_duration(agenda.time_budget)
    ));
    let runs_dir = store.root();
    let earlier = earlier::campaigns(runs_dir, &agenda.name);
    let mut driver = Driver {
        agenda,
        record,
        runs_dir,
        allowed,
        widths,
        began: Instant::now(),
        spent,
        earlier: &earlier,
        coverage: CoverageByTarget::read(runs_dir),
        examined: BTreeSet::new(),
        lean: lean::LeanShare::new(&agenda.scenarios),
        are_lean: BTreeSet::new(),
        due: None,
    };
    loop {
        let mut interrupted = executor.execute(&mut driver)?.signal();
        match driver.due.take().filter(|_| interrupted.is_none()) {
            Some(Due::Examination(failure)) => {
                interrupted = driver.examine(&mut executor, failure)?
            }
            Some(Due::Reproducer(at, own)) => {
                interrupted = driver.run_reproducer(&mut executor, at, &own)?
            }
            None => return Ok(interrupted),
        }
        if interrupted.is_some() {
            return Ok(interrupted);
        }
    }
}

struct Driver<'a> {
    agenda: &'a CampaignPlan,
    record: &'a mut ShardRecord,
    runs_dir: &'a Path,
    allowed: &'a KnownFailurePolicy,
    /// See [`Executor::widths`].
    widths: [u32; 2],
    began: Instant,
    /// The time used before the campaign was interrupted.
    spent: Duration,
    earlier: &'a [ShardRecord],
    coverage: CoverageByTarget,
    /// The signatures that this process has examined. An examination that fails may leave no trace.
    examined: BTreeSet<String>,
    lean: lean::LeanShare,
    /// The places of the runs that this process has made lean.
    are_lean: BTreeSet<usize>,
    due: Option<Due>,
}

/// Work that needs all cores, for which the runs have paused.
enum Due {
    Examination((usize, String, Examination)),
    Reproducer(usize, Box<(Reproducer, Build)>),
}

impl Strategy for Driver<'_> {
    /// The run's place in the record.
    type Key = usize;
    /// The plan abandons only the scenario.
    const STOPS_AT_ERRORS: bool = false;

    fn next(&mut self, pending: &[&usize]) -> anyhow::Result<Option<(usize, Job)>> {
        let (busy, spent) =
            (pending.iter().map(|it| **it).collect(), self.spent + self.began.elapsed());
        loop {
            let step = self.agenda.next(&self.record.runs, &busy, spent, self.widths);
            let is_due = match &step {
                CampaignStep::Execute(at) => is_further(&self.record.runs, *at),
                CampaignStep::Add(_) | CampaignStep::Done | CampaignStep::OutOfTime => true,
                CampaignStep::Wait => false,
            };
            let is_last = matches!(step, CampaignStep::Done | CampaignStep::OutOfTime);
            self.due =
                is_due.then(|| self.examination(spent, is_last)).flatten().map(Due::Examination);
            if let (CampaignStep::Execute(at), None) = (&step, &self.due) {
                self.due = self.reproducer(*at)?.map(|it| Due::Reproducer(*at, Box::new(it)));
            }
            match step {
                _ if self.due.is_some() => return Ok(None),
                CampaignStep::Execute(at) => return Ok(Some((at, self.wanted(at)?.into()))),
                CampaignStep::Add(run) => self.record.runs.push(*run),
                _ => return Ok(None),
            }
        }
    }

    fn record(&mut self, at: usize, ended: RunResult) -> anyhow::Result<()> {
        self.note(at, &ended, None)
    }

    /// It is repeated on resume, unless it has already found a violation.
    fn record_interrupted(&mut self, at: usize, ended: RunResult) -> anyhow::Result<()> {
        if self.has_found(at, &ended) { self.note(at, &ended, None) } else { Ok(()) }
    }

    fn is_ordered(&self) -> bool {
        false
    }
}

impl Driver<'_> {
    fn has_found(&self, at: usize, ended: &RunResult) -> bool {
        ended.verdict() == Some(Verdict::Violation) && self.record.runs[at].expect.is_none()
    }

    fn committed(&self, run: &CampaignRun) -> Option<&Reproducer> {
        self.agenda
            .committed
            .iter()
            .find(|it| it.scenario.name == run.scenario)
            .map(|it| &it.reproducer)
    }

    /// The reproducer that an entry of the record stands for, if any, and its build.
    fn reproducer(&self, at: usize) -> anyhow::Result<Option<(Reproducer, Build)>> {
        let run = &self.record.runs[at];
        let scenario = self.agenda.scenario(&run.scenario).cloned().unwrap_or_default();
        let with_build = |own: Reproducer| {
            let build = Build::as_it_is(regressions::flags(&scenario, &own)?)?;
            build.request(&own, 0, self.runs_dir, None).map(|_| (own, build))
        };
        let again = run.again.as_ref().filter(|it| !earlier::stays_undecided(self.earlier, it));
        let Some(path) = again.and_then(|it| stored_reproducer(self.runs_dir, it)) else {
            return self.committed(run).cloned().map(with_build).transpose();
        };
        // Nobody maintains this file, so it must not stop every future campaign.
        let warn = |why: &anyhow::Error| {
            print_error(&format!(
                "warning: retrying the plan in place of {}: {why:#}",
                path.display()
            ))
        };
        Ok(file::read(&path).map_err(Into::into).and_then(with_build).inspect_err(warn).ok())
    }

    /// Runs a reproducer with as many seeds as it needs, in up to half of the remaining time.
    fn run_reproducer(
        &mut self,
        executor: &mut Executor,
        at: usize,
        (reproducer, build): &(Reproducer, Build),
    ) -> anyhow::Result<Option<Exit>> {
        let (run, begun) = (self.record.runs[at].clone(), Instant::now());
        let (night, again) = (self.record.night.clone(), run.again.clone().unwrap_or_default());
        let retired = shared(self.runs_dir, &night, &again, RETIRED);
        let context = seeds::Context {
            runs_dir: self.runs_dir.into(),
            part: Some(Part::Night { night, scenario: run.scenario.clone(), control: false }),
            first_seed: self.agenda.seed(&again, 0),
            begun,
            deadline: Some(
                begun
                    + self.agenda.time_budget.saturating_sub(self.spent + self.began.elapsed()) / 2,
            ),
            quiet: true,
        };
        let mut seeds = Seeds::new("", build, reproducer, context);
        let answer = seeds.test(executor, &reproducer.measured)?;
        let mut answer = real_time::qualify(answer, real_time::obstacle(reproducer));
        if let Some(exit) = seeds.end.signal() {
            return Ok(Some(exit));
        }
        let mut remark = remark(&answer, &seeds.end, seeds.evidence.verdict());
        // A committed test outlives many edits of the target file. They must neither fail a campaign, nor undo a fix
        // that was confirmed before them.
        let may_confirm = answer == Answer::Fixed && !earlier::has_confirmed(self.earlier, &again);
        if let Some(why) = build.changed_test(reproducer).filter(|_| may_confirm) {
            let verdict = self.committed(&run).map_or(Verdict::Undecided, |_| Verdict::Pass);
            remark = Some((verdict, format!("Its seeds passed, but {why}.")));
            answer = Answer::CannotTell(why);
        }
        if answer == Answer::Fixed && self.committed(&run).is_none() {
            write_json(&retired, &seeds.tally)
                .with_context(|| format!("write {}", retired.display()))?;
        }
        self.note(at, &RunResult { took: seeds.took, ..seeds.evidence }, remark)?;
        if answer == Answer::Fixed {
            // The failure's state also depends on the runs that follow.
            print(&format!(
                "{:11}{}: {} seeds of its reproducer passed\n",
                "", reproducer.signature, seeds.tally.passed
            ));
        }
        Ok(None)
    }

    /// The most harmful failure that no campaign has examined yet: its run, its signature and its budget.
    fn examination(&self, spent: Duration, is_last: bool) -> Option<(usize, String, Examination)> {
        let runs = &self.record.runs;
        let mut open = unexamined_failures(self.record, self.runs_dir);
        let is_repeated = |run: &CampaignRun, signature: &str| {
            let stored = repeated(run).and_then(|it| stored_reproducer(self.runs_dir, it));
            let has_failed = run.ended.as_ref().is_some_and(|it| it.verdict == Verdict::Violation);
            let own = stored.and_then(|it| file::read(&it).ok()).or(self.committed(run).cloned());
            has_failed && own.is_some_and(|it| is_same_failure(&it.signature, signature))
        };
        open.retain(|(_, it)| {
            !self.examined.contains(it) && !runs.iter().any(|run| is_repeated(run, it))
        });
        let (at, signature) = open.first()?.clone();
        Some((
            at,
            signature,
            self.agenda.examination(&runs[at], open.len() as u32, spent, is_last)?,
        ))
    }

    /// Shrinks a failure, measures its rate, and records the results.
    fn examine(
        &mut self,
        executor: &mut Executor,
        (at, signature, mut budget): (usize, String, Examination),
    ) -> anyhow::Result<Option<Exit>> {
        let ended = self.record.runs[at].ended.as_mut().context("a run that failed has ended")?;
        let folder =
            self.runs_dir.join(ended.run.as_ref().context("a run that failed has a folder")?);
        // A replay looks for the violation that the run leads with.
        let is_leading = ended.signature.as_ref().is_some_and(|it| is_covered(it, &signature));
        budget.replays *= u32::from(is_leading);
        let mut examined = match examination::examine(executor, &folder, &signature, budget) {
            Ok(examined) => examined,
            Err(exit) => return Ok(Some(exit)),
        };
        if let Some(earlier) = ended.examined.take() {
            examined.took_ms += earlier.took_ms;
            examined.others.extend(earlier.others);
            examined.missing.extend(earlier.missing);
        }
        ended.examined = Some(examined);
        self.examined.insert(signature.clone());
        self.share(&folder.file_name().unwrap_or_default().to_string_lossy(), &folder)?;
        share_failures(&folder, &self.folder())?;
        self.write()?;
        let report = Night { record: self.record, runs_dir: self.runs_dir, missing: &[] };
        let lines = report.examined_failure(&signature);
        print(&lines);
        Ok(None)
    }

    /// Copies the smallest plan and the reproducer of the run `from` into the campaign's folder, as those of `run`.
    fn share(&self, from: &str, run: &Path) -> anyhow::Result<()> {
        let (runs_dir, name) =
            (self.runs_dir, run.file_name().unwrap_or_default().to_string_lossy());
        let plan = ShardRecord::plan_path(runs_dir, &self.record.night, &name);
        let files = [
            (stored_reproducer(runs_dir, from), plan.with_extension(REPRODUCER)),
            (smallest_plan(runs_dir, from), plan),
        ];
        files.into_iter().filter_map(|(from, to)| Some((from?, to))).try_for_each(|(from, to)| {
            let copied = fs::read(&from).and_then(|text| write_whole(&to, &text));
            copied.with_context(|| format!("copy {} to {}", from.display(), to.display()))
        })
    }

    fn folder(&self) -> PathBuf {
        self.runs_dir.join(NIGHTS).join(&self.record.night)
    }

    /// The target whose coverage a run uses and adds to. A control has none.
    fn covered_target(&self, run: &CampaignRun) -> Option<String> {
        let scenario = self.agenda.scenario(&run.scenario).filter(|_| run.expect.is_none())?;
        let target = scenario.text("target").unwrap_or(whitewater_target::BUNDLED);
        Some(relative_to_cwd(Path::new(target)).display().to_string())
    }

    fn wanted(&mut self, at: usize) -> anyhow::Result<RunRequest> {
        let run = &self.record.runs[at];
        let plan =
            run.again.as_ref().and_then(|id| read_plan(&stored_plan(self.runs_dir, id)?).ok());
        let scenario = self.agenda.scenario(&run.scenario).cloned().unwrap_or_default();
        let plan = plan.or(calm_plan(&scenario, run.seed)?);
        let mut words = scenario.run_args(plan.is_some());
        // The seed that has failed is tried once. After that, it would only repeat a pass.
        let tries = run.again.as_ref().map_or(0, |it| earlier::retries(self.earlier, it).count());
        let plan = plan.map(|it| Plan { seed: it.seed.wrapping_add(tries as u64), ..it });
        words.extend(
            plan.is_none().then(|| format!("--seed={}", run.seed.wrapping_add(tries as u64))),
        );
        if run.again.is_none() && self.lean.is_due(&run.scenario) {
            words.push(lean::FLAG.into());
            self.are_lean.insert(at);
        }
        if let Some(target) = self.covered_target(run).filter(|_| run.again.is_none()) {
            match self.coverage.write_for(&target, (&run.scenario, run.seed), &self.folder()) {
                Ok(file) => words.extend(file.map(|it| format!("--covered={}", it.display()))),
                Err(error) => {
                    print_error(&format!("warning: could not pass on the coverage: {error}"))
                }
            }
        }
        let part = Part::Night {
            night: self.record.night.clone(),
            scenario: run.scenario.clone(),
            control: run.expect.as_ref().is_some_and(|expect| expect != "pass"),
        };
        Ok(RunRequest {
            arguments: words.into_iter().map(Into::into).collect(),
            time: plan.as_ref().map_or(scenario.time(), |it| Duration::from_millis(it.time_ms)),
            plan,
            part: Some(part),
            runs_dir: self.runs_dir.to_owned(),
            ..RunRequest::default()
        })
    }

    /// With a [`remark`], the run stands for a reproducer.
    fn note(&mut self, at: usize, ended: &RunResult, remark: Option<Remark>) -> anyhow::Result<()> {
        let (verdict, code) = match remark {
            Some((Verdict::Undecided, _)) => (Verdict::Undecided, Some(Exit::Undecided.code())),
            _ => (ended.verdict().unwrap_or(Verdict::Error), ended.code),
        };
        let valid = self.record.known.iter().filter(|it| self.allowed.today <= it.expires);
        let entries = Vec::from_iter(valid.map(|it| &*it.signature));
        let signatures =
            ended.record.as_ref().map(|it| violation_signatures_as(&it.analysis, &entries));
        let signatures = signatures.unwrap_or_default();
        let known = (self.record.known.as_slice(), self.allowed);
        let run = &self.record.runs[at];
        if run.again.is_none() && ended.failed.is_none() {
            self.lean.add(&run.scenario, self.are_lean.contains(&at), ended.took);
        }
        let exit = run_exit(run, (verdict, code), &signatures, known);
        let needs_headline = verdict != Verdict::Pass || exit != Exit::Pass;
        let scenario = self.agenda.scenario(&run.scenario);
        let repository = scenario.and_then(|scenario| scenario.repository.as_deref());
        let repository = repository.and_then(Checkout::current);
        let chosen =
            ended.record.as_ref().filter(|_| self.agenda.is_searched(run) || run.again.is_some());
        let noted = CampaignRunResult {
            run: ended.id(),
            chosen_seed: chosen.map(|record| record.seed),
            verdict,
            exit: exit.code(),
            signature: ended.signature(),
            beside: beside(&self.record.known, &self.allowed.today, signatures),
            // A run that found a violation counts as executed, even if it failed afterwards.
            failed: ended.failed.clone().filter(|_| !self.has_found(at, ended)),
            headline: remark.map(|it| it.1).or(ended
                .record
                .as_ref()
                .filter(|_| needs_headline)
                .map(headline)),
            took_ms: ended.took.as_millis() as u64,
            commits: match (verdict, &run.expect, &repository) {
                (Verdict::Violation, None, Some(checkout)) => {
                    earlier::since_last_pass(self.earlier, &run.scenario, checkout)
                }
                _ => Vec::new(),
            },
            revision: repository.map(|checkout| checkout.revision),
            examined: None,
        };
        self.record.runs[at].ended = Some(noted);
        if let Some((target, run)) =
            self.covered_target(&self.record.runs[at]).zip(ended.folder.as_ref())
        {
            let campaign = self.folder();
            self.coverage.add_run(&target, run, &campaign).context("store the run's coverage")?;
        }
        if let Some((earlier, folder)) = repeated(&self.record.runs[at]).zip(ended.folder.as_ref())
        {
            self.share(earlier, folder)?;
        }
        ended.folder.iter().try_for_each(|run| share_failures(run, &self.folder()))?;
        self.write()?;
        let line = Night { record: self.record, runs_dir: self.runs_dir, missing: &[] }.line(at);
        print(&format!("{line}\n"));
        Ok(())
    }

    fn write(&self) -> anyhow::Result<()> {
        let written = self.record.write(self.runs_dir);
        written.with_context(|| format!("write the campaign record in {}", self.runs_dir.display()))
    }
}

/// The verdict and the headline of a reproducer.
type Remark = (Verdict, String);

/// What the last run of a reproducer does not say. The index takes a pass without a headline for a fix.
fn remark(answer: &Answer, end: &End, last: Option<Verdict>) -> Option<Remark> {
    match (answer, last) {
        (Answer::CannotTell(why), _) if !matches!(end, End::Errors(_)) => {
            Some((Verdict::Undecided, format!("The reproducer is undecided: {why}.")))
        }
        (Answer::SameFailure, Some(Verdict::Pass)) => Some((
            Verdict::Pass,
            "The reproducer still fails, but its failure is listed as known.".into(),
        )),
        _ => None,
    }
}

/// The unknown violations of a run that reports would show as a known failure. They group runs by
/// the check and anomaly of the main violation, so that may be a crash other than the known one.
fn beside(known: &[KnownFailure], today: &str, mut signatures: Vec<String>) -> Vec<String> {
    let class = signatures.first().map(|it| it.split('/').take(2).collect::<Vec<_>>().join("/"));
    let valid = || known.iter().filter(|known| *today <= *known.expires);
    if !class.is_some_and(|class| valid().any(|known| known.is_about(&class))) {
        return Vec::new();
    }
    signatures.retain(|signature| !valid().any(|known| known.covers(signature, today)));
    signatures
}

/// The one-line summary of a run. An undecided run includes its reason, because the verdict alone
/// says little.
fn headline(record: &RunRecord) -> String {
    let (headline, explanation) = whitewater_reports::sentences(record);
    match (record.verdict, record.objectives.lines().first()) {
        (Verdict::Pass, Some(missed)) => missed.clone(),
        (Verdict::Undecided | Verdict::Error, _) => {
            format!("{}: {explanation}", headline.trim_end_matches('.'))
        }
        (Verdict::Pass | Verdict::Violation, _) => headline,
    }
}

/// The plan for retrying a failed run: the smallest that still fails, or else the original.
pub(crate) fn stored_plan(runs_dir: &Path, run: &str) -> Option<PathBuf> {
    let own = || Some(runs_dir.join(run).join(PLAN)).filter(|path| path.is_file());
    smallest_plan(runs_dir, run).or_else(own)
}

/// The smallest plan found for a run, from its run folder or from its campaign's folder.
fn smallest_plan(runs_dir: &Path, run: &str) -> Option<PathBuf> {
    let campaigns = StoredCampaign::names(runs_dir).into_iter().rev();
    let shared = campaigns.map(|name| ShardRecord::plan_path(runs_dir, &name, run));
    let mut paths = [runs_dir.join(run).join(SHRUNK_PLAN)].into_iter().chain(shared);
    paths.find(|path| path.is_file())
}

/// The earlier failed run that this one has retried, if it failed in the same way.
fn repeated(run: &CampaignRun) -> Option<&str> {
    let (then, now) = (run.again_signature.as_ref()?, run.ended.as_ref()?.signature.as_ref()?);
    run.again.as_deref().filter(|_| then == now)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A CI cache keeps campaign records but not run folders.
    #[test]
    fn the_smallest_plan_is_found_with_and_without_the_runs_folder() {
        let root = tempfile::tempdir().unwrap();
        let put = |path: PathBuf| {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, "{}").unwrap();
            path
        };
        assert_eq!(stored_plan(root.path(), "r"), None);
        let own = put(root.path().join("r").join(PLAN));
        assert_eq!(stored_plan(root.path(), "r"), Some(own));
        let shared = put(ShardRecord::plan_path(root.path(), "yesterday", "r"));
        assert_eq!(stored_plan(root.path(), "r"), Some(shared));
        let shrunk = put(root.path().join("r").join(SHRUNK_PLAN));
        assert_eq!(stored_plan(root.path(), "r"), Some(shrunk));
    }

    #[test]
    fn a_reproducer_whose_failure_is_known_is_not_recorded_like_a_fixed_one() {
        let of = |answer, last| remark(&answer, &End::Done, Some(last)).map(|it| it.0);
        assert_eq!(of(Answer::Fixed, Verdict::Pass), None);
        assert_eq!(of(Answer::SameFailure, Verdict::Violation), None);
        assert_eq!(of(Answer::SameFailure, Verdict::Pass), Some(Verdict::Pass));
        assert_eq!(of(Answer::CannotTell("why".into()), Verdict::Pass), Some(Verdict::Undecided));
    }

    #[test]
    fn only_the_same_failure_counts_as_examined() {
        let looked = |signature: Option<&str>| {
            let signature = signature.map(str::to_owned);
            let ended = CampaignRunResult { signature, ..CampaignRunResult::default() };
            let again = CampaignRun {
                again: Some("r".into()),
                again_signature: Some("a/b".into()),
                ended: Some(ended),
                ..CampaignRun::default()
            };
            repeated(&again).map(str::to_owned)
        };
        assert_eq!(looked(Some("a/b")), Some("r".into()));
        assert_eq!(looked(Some("c/d")), None, "a different failure has not been examined");
        assert_eq!(looked(None), None, "the run passed");
    }
}
