//! The morning after a campaign: one entry for each distinct failure, the most harmful first. The index page, the
//! terminal and the Markdown summary all show these entries.

mod failure;
mod settings;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use whitewater_checker::Verdict;
use whitewater_checker::internal::{FaultCoverage, RunCoverage};
use whitewater_checker::store::run_folder::night::{
    Campaign, CampaignRun, CampaignRunResult, KnownFailure, ShardRecord,
};
use whitewater_checker::store::run_folder::{NIGHTS, PLAN};
use whitewater_history::internal::SharedSort;

use crate::explanation::distinct::Harm;
use crate::format::words::{counted, duration, group_by_key};
pub use failure::share_failures;
pub(crate) use failure::{Failure, write_failures};

/// One failure, and the runs that had it.
#[derive(Debug)]
pub(crate) struct Problem<'a> {
    /// As the first of `runs` has it, which is the one with the smallest plan.
    pub(crate) failure: Failure,
    pub(crate) runs: Vec<Failed<'a>>,
    pub(crate) known: Option<&'a KnownFailure>,
    /// The earlier campaigns that had it, and the number of all earlier ones.
    earlier: (Vec<String>, usize),
    /// A sentence on the settings that its runs share.
    pub(crate) common: Option<String>,
    /// The number of an earlier entry whose runs include all of its own. They may be one bug.
    pub(crate) together: Option<usize>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Failed<'a> {
    /// Its place among the campaign's runs.
    at: usize,
    pub(crate) run: &'a CampaignRun,
    pub(crate) ended: &'a CampaignRunResult,
}

impl Problem<'_> {
    pub(crate) fn is_new(&self) -> bool {
        self.earlier.0.is_empty() && self.known.is_none()
    }

    pub(crate) fn novelty(&self) -> String {
        let (seen, all) = (&self.earlier.0, counted(self.earlier.1 as u64, "earlier campaign"));
        match (self.known, seen.first()) {
            (Some(KnownFailure { owner, link, expires, .. }), _) => {
                format!("known failure, owner {owner}, expires {expires}: {link}")
            }
            (None, Some(first)) => format!("seen in {} of {all}, first in {first}", seen.len()),
            (None, None) if self.earlier.1 == 0 => "new: there is no earlier campaign".to_owned(),
            (None, None) => format!("new: not in {all}"),
        }
    }

    /// The number of runs and their scenarios, such as `2 runs of cuts, kills`.
    pub(crate) fn seen(&self) -> String {
        let names: BTreeSet<&str> = self.runs.iter().map(|it| &*it.run.scenario).collect();
        format!(
            "{} of {}",
            counted(self.runs.len() as u64, "run"),
            Vec::from_iter(names).join(", ")
        )
    }

    /// The label of the failure's trigger, which says how much is known.
    pub(crate) fn trigger_label(&self) -> &'static str {
        if self.failure.small.is_some() { "Trigger" } else { "Near it (not proof)" }
    }

    /// The small plan, or why there is none.
    pub(crate) fn plan(&self) -> String {
        let is_examined = self.runs.iter().any(|it| it.ended.examined.is_some());
        match (&self.failure.small, &self.failure.search) {
            (Some(small), _) => format!("Smallest failing plan: {}.", small.size),
            // The advice after the semicolon is the entry's command.
            (None, Some(ending)) => {
                format!("Not shrunk: {}.", ending.split("; continue").next().unwrap_or(ending))
            }
            (None, None) if self.known.is_some() => "Not shrunk, because it is known.".to_owned(),
            (None, None) if is_examined || self.runs.iter().any(|it| it.run.again.is_some()) => {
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

    pub(crate) fn run_id(&self) -> Option<&str> {
        self.runs.iter().find_map(|it| it.ended.run.as_deref())
    }
}

fn folder(runs_dir: &Path, record: &ShardRecord) -> PathBuf {
    runs_dir.join(NIGHTS).join(&record.night)
}

/// Every failure of every run, except those that a control was meant to have.
fn failures<'a>(record: &'a ShardRecord, runs_dir: &Path) -> Vec<(Failure, Failed<'a>)> {
    let mut all = Vec::new();
    for (at, run) in record.runs.iter().enumerate().filter(|it| !it.1.is_to_fail()) {
        let Some(ended) = run.ended.as_ref().filter(|it| it.verdict == Verdict::Violation) else {
            continue;
        };
        let stored = ended
            .run
            .as_ref()
            .and_then(|id| Failure::read(runs_dir, &folder(runs_dir, record), id));
        let recorded = || Failure {
            signature: ended.signature.clone().unwrap_or_default(),
            title: ended.headline.clone().unwrap_or("A violation was found".into()),
            ..Failure::default()
        };
        let own = stored.filter(|it| !it.is_empty()).unwrap_or_else(|| vec![recorded()]);
        all.extend(own.into_iter().map(|it| (it, Failed { at, run, ended })));
    }
    all
}

/// The failures of a campaign by signature. Known ones come last.
fn grouped<'a>(record: &'a ShardRecord, runs_dir: &Path) -> Vec<Problem<'a>> {
    let day = record.started_at.get(..10).unwrap_or_default();
    let groups =
        group_by_key(failures(record, runs_dir).into_iter().map(|it| (it.0.signature.clone(), it)));
    let problem = |(signature, mut all): (String, Vec<(Failure, Failed<'a>)>)| {
        all.order_by_key(|(it, _)| {
            (it.small.as_ref().map_or(u64::MAX, |it| it.faults), it.search.is_none())
        });
        let is_about = |it: &KnownFailure| {
            it.is_about(&signature) || all.iter().all(|own| own.0.is_covered_by(&it.signature))
        };
        let known = record.known.iter().find(|it| is_about(it) && *day <= *it.expires);
        let runs: Vec<_> = all.iter().map(|it| it.1).collect();
        let known = known.filter(|_| runs.iter().all(|it| it.ended.beside.is_empty()));
        Problem {
            failure: all.swap_remove(0).0,
            runs,
            known,
            earlier: Default::default(),
            common: None,
            together: None,
        }
    };
    let mut problems: Vec<_> = groups.into_iter().map(problem).collect();
    problems.order_by_key(|it| {
        (it.known.is_some(), Harm::of(&it.failure.signature), Reverse(it.runs.len()))
    });
    problems
}

pub(crate) fn problems<'a>(record: &'a ShardRecord, runs_dir: &Path) -> Vec<Problem<'a>> {
    let mut problems = grouped(record, runs_dir);
    if problems.is_empty() {
        return problems;
    }
    let names = Campaign::names(runs_dir).into_iter().filter(|it| *it != record.night);
    let mut earlier: Vec<_> =
        names.filter_map(|name| Campaign::read(runs_dir, &name)?.joined()).collect();
    earlier.retain(|it| it.started_at <= record.started_at);
    earlier.order_by(|one, other| one.started_at.cmp(&other.started_at));
    let earlier: Vec<_> = earlier.iter().map(|it| (&it.night, failures(it, runs_dir))).collect();
    let runs = record.runs.iter().filter(|it| it.expect.is_none() && it.ended.is_some()).count();
    for at in 0..problems.len() {
        let own = &problems[at];
        // Older campaigns recorded only the short signature of a crash.
        let had_it = earlier
            .iter()
            .filter(|it| it.1.iter().any(|it| own.failure.is_covered_by(&it.0.signature)));
        let includes = |other: &Problem<'_>| {
            // A failure that every run has says nothing about a rarer one.
            (other.runs.len() < runs || own.runs.len() == runs)
                && own.runs.iter().all(|one| other.runs.iter().any(|it| it.at == one.at))
        };
        (problems[at].earlier, problems[at].common, problems[at].together) = (
            (had_it.map(|it| it.0.clone()).collect(), earlier.len()),
            common_setting(record, runs_dir, own),
            problems[..at].iter().position(includes).map(|it| it + 1),
        );
    }
    problems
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
    grouped(record, runs_dir).into_iter().filter_map(open).collect()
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
