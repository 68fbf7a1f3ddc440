//! One entry for each distinct failure, with its state. The index page, a run's report, the terminal and the Markdown
//! summary all show these entries.

mod failure;
mod history;
mod settings;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use whitewater_checker::Verdict;
use whitewater_checker::internal::{FaultCoverage, RunCoverage};
use whitewater_checker::store::run_folder::night::{
    CampaignRun, CampaignRunResult, KnownFailure, ShardRecord,
};
use whitewater_checker::store::run_folder::{NIGHTS, PLAN, Part, RunLine};
use whitewater_history::internal::SharedSort;

use crate::explanation::distinct::Harm;
use crate::format::words::{counted, duration, listed};
use crate::story::quoted;
pub use failure::share_failures;
pub(crate) use failure::{Failure, write_failures};
pub use history::is_regression_test;
use history::{Case, History, Kind, Sighting};
pub(crate) use history::{State, campaigns};

/// The extension of the file with which a campaign records that the reproducer of a failed run has passed.
pub const RETIRED: &str = "fixed";
/// The most commits that a campaign records for a failure.
pub const COMMITS_MAX: usize = 20;

/// One failure, and the runs that had it.
#[derive(Debug)]
pub(crate) struct Problem<'a> {
    /// As the latest runs had it.
    pub(crate) failure: Failure,
    pub(crate) state: State,
    /// The sentences that explain the state.
    reason: String,
    /// Whether the campaign or the run that the page is about had it.
    pub(crate) is_current: bool,
    /// The latest runs that had it. The first is the one to look at.
    latest: Vec<Sighting<'a>>,
    /// The run whose folder the failure's command needs.
    pub(crate) command_run: Option<&'a str>,
    /// Those in the record of the current campaign.
    pub(crate) runs: Vec<Failed<'a>>,
    pub(crate) known: Option<&'a KnownFailure>,
    pub(crate) expired: Option<&'a KnownFailure>,
    /// A sentence on the settings that its runs share.
    common: Option<String>,
    /// The number of an earlier entry whose runs include all of its own. They may be one bug.
    together: Option<usize>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Failed<'a> {
    /// Its place among the campaign's runs.
    at: usize,
    pub(crate) run: &'a CampaignRun,
    pub(crate) ended: &'a CampaignRunResult,
}

impl<'a> Problem<'a> {
    /// `current` is the round that the page is about.
    fn new(
        history: &History<'a>,
        current: Option<usize>,
        (mut case, (state, reason)): (Case<'a>, (State, String)),
        runs_dir: &Path,
    ) -> Self {
        let from = case[case.len() - 1].round.min(current.unwrap_or(usize::MAX));
        let mut latest = case.split_off(case.partition_point(|it| it.round < from));
        latest.order_by_key(|Sighting { failure, scenario, run, .. }| {
            let faults = failure.small.as_ref().map_or(u64::MAX, |it| it.faults);
            let is_deleted = run.is_none_or(|it| !runs_dir.join(it).is_dir());
            (!is_regression_test(scenario), is_deleted, faults, failure.search.is_none())
        });
        let (mut failure, mut command_run) = (latest[0].failure.clone(), latest[0].run);
        // A failure is shrunk only once, so the small plan may be that of an earlier run.
        let is_shrunk = |it: &&Sighting<'_>| {
            it.failure.small.is_some() && it.run.is_some_and(|run| runs_dir.join(run).is_dir())
        };
        let shrunk = latest.iter().chain(case.iter().rev()).find(is_shrunk);
        if let Some(shrunk) = shrunk.filter(|_| failure.small.is_none()) {
            let Failure { small, trigger, command, .. } = shrunk.failure.clone();
            (failure, command_run) = (Failure { small, trigger, command, ..failure }, shrunk.run);
        }
        if is_regression_test(latest[0].scenario) {
            failure.command = format!("whitewater run --reproducer {}", quoted(latest[0].scenario));
            command_run = None;
        }
        let record = current.and_then(|it| history.rounds[it].record);
        let own = latest.iter().filter(|it| Some(it.round) == current);
        let runs = Vec::from_iter(own.clone().filter_map(|it| {
            let run = &record?.runs[it.at?];
            Some(Failed { at: it.at?, run, ended: run.ended.as_ref()? })
        }));
        let is_about = |known: &&KnownFailure| {
            known.is_about(&failure.signature)
                || latest.iter().all(|it| it.failure.is_covered_by(&known.signature))
        };
        let day = record.and_then(|it| it.started_at.get(..10)).unwrap_or_default();
        let mut entries = record.into_iter().flat_map(|it| &it.known).filter(is_about);
        let known = entries.clone().find(|it| *day <= *it.expires);
        Problem {
            expired: entries.next().filter(|_| known.is_none()),
            known: known.filter(|_| runs.iter().all(|it| it.ended.beside.is_empty())),
            is_current: own.count() > 0,
            failure,
            state,
            reason,
            latest,
            command_run,
            runs,
            common: None,
            together: None,
        }
    }

    /// Says which regression tests have failed with it, if any have and nothing has superseded that.
    pub(crate) fn failed_tests(&self) -> Option<String> {
        let names = self.latest.iter().map(|it| it.scenario).filter(|it| is_regression_test(it));
        let names = Vec::from_iter(BTreeSet::from_iter(names.map(|it| format!("`{it}`"))));
        let noun = if names.len() == 1 { "test" } else { "tests" };
        (!names.is_empty() && self.state < State::Undecided)
            .then(|| format!("The regression {noun} {} failed", listed(&names)))
    }

    /// Why it has its state.
    pub(crate) fn reason(&self) -> String {
        let tests = self.failed_tests().map(|it| it + ". ").unwrap_or_default();
        (tests + &self.reason).trim_end().to_owned()
    }

    /// Its state with the reason, such as `still failing. First seen in campaign 2026-12-17.`
    pub(crate) fn status(&self) -> String {
        format!("{}. {}", self.state.word(), self.reason())
    }

    /// Its entry among the campaign's known failures, without the link.
    pub(crate) fn known_note(&self) -> Option<String> {
        let KnownFailure { owner, expires, .. } = self.known.or(self.expired)?;
        let verb = if self.known.is_some() { "expires" } else { "expired" };
        Some(format!("known failure, owner {owner}, {verb} {expires}"))
    }

    /// The number of its latest runs and their scenarios, such as `2 runs of cuts, kills`.
    pub(crate) fn seen(&self) -> String {
        let names = Vec::from_iter(BTreeSet::from_iter(self.latest.iter().map(|it| it.scenario)));
        format!("{} of {}", counted(self.latest.len() as u64, "run"), names.join(", "))
    }

    /// The server's commits since the last pass, newest first, with their heading. A regression test's come first,
    /// because a scenario's pass may have missed the bug.
    pub(crate) fn commits(&self) -> Option<(String, &'a [String])> {
        let commits = self.runs.iter().map(|it| &it.ended.commits).find(|it| !it.is_empty())?;
        let cut = (commits.len() >= COMMITS_MAX).then(|| format!(" (the newest {COMMITS_MAX})"));
        Some((format!("Commits since the last pass{}:", cut.unwrap_or_default()), commits))
    }

    /// The label of the failure's trigger, which says how much is known.
    pub(crate) fn trigger_label(&self) -> &'static str {
        if self.failure.small.is_some() { "Trigger" } else { "Near it (not proof)" }
    }

    /// The small plan, or why there is none. Empty if there is nothing to say.
    pub(crate) fn plan(&self) -> String {
        let is_examined = self.runs.iter().any(|it| it.ended.examined.is_some());
        match (&self.failure.small, &self.failure.search) {
            (Some(small), _) => {
                let (hits, runs) = (small.rate.hits, counted(small.rate.runs, "run"));
                // An exact replay has no rate.
                let rate =
                    (small.rate.runs > 1).then(|| format!(" It failed in {hits} of {runs}."));
                format!("Smallest failing plan: {}.{}", small.size, rate.unwrap_or_default())
            }
            // The advice after the semicolon is the entry's command.
            (None, Some(ending)) => {
                format!("Not shrunk: {}.", ending.split("; continue").next().unwrap_or(ending))
            }
            _ if self.runs.is_empty() || self.failed_tests().is_some() => String::new(),
            (None, None) if self.known.is_some() => "Not shrunk, because it is known.".to_owned(),
            (None, None)
                if is_examined
                    || self
                        .runs
                        .iter()
                        .any(|it| it.run.again.is_some() || it.run.expect.is_some()) =>
            {
                "Not shrunk in this campaign.".to_owned()
            }
            (None, None) => "Not shrunk: the campaign has had no time for it.".to_owned(),
        }
    }

    /// What its runs have in common, with each other and with those of another failure.
    pub(crate) fn relations(&self) -> impl Iterator<Item = String> {
        let together = self
            .together
            .map(|it| format!("Every run with it also had failure {it}, so they may be one bug."));
        self.common.clone().into_iter().chain(together)
    }

    pub(crate) fn run_id(&self) -> Option<&'a str> {
        self.latest.iter().find_map(|it| it.run)
    }
}

fn folder(runs_dir: &Path, record: &ShardRecord) -> PathBuf {
    runs_dir.join(NIGHTS).join(&record.night)
}

/// Every failure of a history. Those of the `current` round come first, the most harmful first and known ones last.
fn ordered<'a>(history: &History<'a>, current: Option<&str>, runs_dir: &Path) -> Vec<Problem<'a>> {
    let current = history.rounds.iter().position(|it| Some(it.name) == current);
    let cases = history.cases();
    let states = history.states(&cases);
    let problem = |it| Problem::new(history, current, it, runs_dir);
    let mut problems = Vec::from_iter(cases.into_iter().zip(states).map(problem));
    problems.order_by_key(|it| {
        let earlier = (!it.is_current).then(|| (it.state, Reverse(it.latest[0].round)));
        (earlier, it.known.is_some(), Harm::of(&it.failure.signature), Reverse(it.latest.len()))
    });
    problems
}

/// Adds what the runs of each current failure have in common.
fn related<'a>(
    mut problems: Vec<Problem<'a>>,
    record: Option<&ShardRecord>,
    runs_dir: &Path,
) -> Vec<Problem<'a>> {
    let Some(record) = record else { return problems };
    let runs = record.runs.iter().filter(|it| it.expect.is_none() && it.ended.is_some()).count();
    for at in 0..problems.len() {
        let own = &problems[at];
        let includes = |other: &Problem<'_>| {
            // A failure that every run has says nothing about a rarer one.
            (other.runs.len() < runs || own.runs.len() == runs)
                && own.runs.iter().all(|one| other.runs.iter().any(|it| it.at == one.at))
        };
        if !own.runs.is_empty() {
            (problems[at].common, problems[at].together) = (
                common_setting(record, runs_dir, own),
                problems[..at].iter().position(includes).map(|it| it + 1),
            );
        }
    }
    problems
}

/// Every failure in a runs directory. `current` names the campaign or the run that the page is about.
pub(crate) fn all_problems<'a>(
    runs_dir: &'a Path,
    lines: impl IntoIterator<Item = &'a RunLine>,
    campaigns: &'a [ShardRecord],
    current: Option<&str>,
) -> Vec<Problem<'a>> {
    let problems = ordered(&History::new(runs_dir, lines, campaigns), current, runs_dir);
    related(problems, campaigns.iter().find(|it| Some(&*it.night) == current), runs_dir)
}

/// The failures in the record of a campaign or a shard, each with its state at that time. The record takes the place
/// of its namesake among `campaigns`.
#[cfg_attr(
    not(feature = "campaigns"),
    expect(dead_code, reason = "only a campaign's summary needs it")
)]
pub(crate) fn problems<'a>(
    record: &'a ShardRecord,
    runs_dir: &'a Path,
    (lines, campaigns): &'a (Vec<RunLine>, Vec<ShardRecord>),
) -> Vec<Problem<'a>> {
    let is_own = |it: &RunLine| matches!(&it.part, Some(Part::Night { night, .. }) if *night == record.night);
    let lines = lines.iter().filter(|it| !is_own(it));
    let history = History::new(runs_dir, lines, campaigns.iter().chain([record]));
    let problems =
        history.until(&record.night).map(|it| ordered(&it, Some(&record.night), runs_dir));
    let own = problems.into_iter().flatten().filter(|it| it.is_current);
    related(own.collect(), Some(record), runs_dir)
}

/// The [status](Problem::status) that the leading failure of a run had at the time of that run, or of its campaign.
pub(crate) fn status_of_run(runs_dir: &Path, lines: &[RunLine], run: &str) -> Option<String> {
    let name = match &lines.iter().find(|it| it.id == run)?.part {
        Some(Part::Night { night, .. }) => night,
        _ => run,
    };
    let campaigns = campaigns(runs_dir);
    let history = History::new(runs_dir, lines, &campaigns).until(name)?;
    history.rounds.last().filter(|it| it.kind != Kind::Derived)?;
    let is_own = |it: &Sighting<'_>| it.is_leading && it.run == Some(run);
    let problems = ordered(&history, Some(name), runs_dir);
    problems.iter().find(|it| it.latest.iter().any(is_own)).map(Problem::status)
}

/// Compares new seeds of the failure's own scenarios, as far as they have run to a verdict.
fn common_setting(record: &ShardRecord, runs_dir: &Path, problem: &Problem<'_>) -> Option<String> {
    let [mut failing, mut others] = [Vec::new(), Vec::new()];
    for (at, run) in record.runs.iter().enumerate() {
        let is_alike =
            run.again.is_none() && problem.runs.iter().any(|it| it.run.scenario == run.scenario);
        let ended = run
            .ended
            .as_ref()
            .filter(|it| is_alike && matches!(it.verdict, Verdict::Pass | Verdict::Violation));
        let settings =
            ended.and_then(|it| settings::read(&runs_dir.join(it.run.as_ref()?).join(PLAN)));
        if problem.runs.iter().any(|it| it.at == at) { &mut failing } else { &mut others }
            .extend(settings);
    }
    settings::in_common(&failing, &others)
}

/// The failures that nobody has tried to shrink, the most harmful first: the place of a run among the campaign's, and
/// the signature. Known failures and those of controls are left out.
pub fn unexamined_failures(record: &ShardRecord, runs_dir: &Path) -> Vec<(usize, String)> {
    let is_known =
        |failure: &Failure| record.known.iter().any(|it| failure.is_covered_by(&it.signature));
    let open = |Problem { failure, runs, .. }| {
        let run = runs.iter().find(|it| it.run.expect.is_none() && it.ended.run.is_some())?;
        (failure.search.is_none() && failure.small.is_none() && !is_known(&failure))
            .then_some((run.at, failure.signature))
    };
    let history = History::new(runs_dir, [], [record]);
    ordered(&history, Some(&record.night), runs_dir).into_iter().filter_map(open).collect()
}

/// What each new seed of a campaign has covered, and how long it took, in the order of time.
fn covered(record: &ShardRecord, runs_dir: &Path) -> Vec<(RunCoverage, u64)> {
    let mut runs: Vec<_> = record
        .runs
        .iter()
        .filter(|it| it.expect.is_none() && it.again.is_none())
        .filter_map(|it| it.ended.as_ref())
        .collect();
    // An id begins with the run's time.
    runs.order_by_key(|it| &it.run);
    let read = |ended: &CampaignRunResult| {
        let file = folder(runs_dir, record).join(format!(
            "{}.{}",
            ended.run.as_ref()?,
            RunCoverage::EXTENSION
        ));
        Some((serde_json::from_slice(&std::fs::read(file).ok()?).ok()?, ended.took_ms))
    };
    runs.into_iter().filter_map(read).collect()
}

/// The campaign's coverage of each target.
pub(crate) fn coverage(record: &ShardRecord, runs_dir: &Path) -> BTreeMap<String, FaultCoverage> {
    let mut all: BTreeMap<String, FaultCoverage> = BTreeMap::new();
    for (run, _) in covered(record, runs_dir) {
        all.entry(run.target).or_default().add(&run.coverage);
    }
    all
}

/// Says whether the campaign's last runs have still reached cells that its earlier ones had not.
pub(crate) fn progress(record: &ShardRecord, runs_dir: &Path) -> Option<String> {
    let mut reached = BTreeSet::new();
    let added = |(RunCoverage { target, coverage }, took_ms)| {
        let new =
            coverage.cells.into_keys().filter(|it| reached.insert((target.clone(), it.clone())));
        (new.count() as u64, took_ms)
    };
    describe_progress(&Vec::from_iter(covered(record, runs_dir).into_iter().map(added)))
}

/// Each run has the number of its new cells, and its duration.
fn describe_progress(runs: &[(u64, u64)]) -> Option<String> {
    let sum =
        |runs: &[(u64, u64)]| runs.iter().fold((0, 0), |sum, it| (sum.0 + it.0, sum.1 + it.1));
    let (all, _) = Some(sum(runs)).filter(|it| it.0 > 0 && runs.len() > 1)?;
    let last = runs.len().div_ceil(4);
    let (added, took_ms) = sum(&runs[runs.len() - last..]);
    let (reached, time) = (counted(all, "cell"), duration(took_ms * 1_000_000));
    let last = if last == 1 { "The last run".to_owned() } else { format!("The last {last} runs") };
    let (added, advice) = match added {
        0 => ("none".to_owned(), "more time would add little, but other workloads or faults might"),
        _ if 100 * added < all => (added.to_string(), "it has nearly levelled off"),
        _ => (added.to_string(), "a longer campaign is likely to reach more"),
    };
    Some(format!(
        "{} runs reached {reached} (a fault inside a recovery). {last} ({time}) added {added}, so {advice}.",
        runs.len()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_quarter_of_the_runs_shows_whether_a_campaign_still_gains() {
        let of = |added: &[u64]| {
            describe_progress(&Vec::from_iter(added.iter().map(|it| (*it, 30_000))))
        };
        assert!(
            of(&[60, 30, 20, 10, 7]).unwrap().contains(
                "127 cells (a fault inside a recovery). The last 2 runs (60.0 s) added 17"
            )
        );
        assert!(
            of(&[60, 30, 20, 10])
                .unwrap()
                .ends_with("added 10, so a longer campaign is likely to reach more.")
        );
        assert!(of(&[300, 1]).unwrap().ends_with("nearly levelled off."));
        assert!(of(&[60, 0]).unwrap().contains("added none, so more time would add little"));
        assert_eq!(of(&[60]), None);
    }
}
