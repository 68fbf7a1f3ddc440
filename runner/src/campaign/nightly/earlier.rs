//! Reads earlier campaigns for the failures to retry first, and for the commit at which each
//! scenario last passed.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use whitewater_checker::Verdict;
use whitewater_checker::store::run_folder::night::{Shard, ShardRecord, shards};
use whitewater_checker::store::run_folder::{Part, RunLine};
use whitewater_reports::group_by_key;

use crate::campaign::nightly::plan::Failure;
use crate::campaign::nightly::plan::stable_hash;
use crate::engine::machine::environment::git;
use crate::engine::store::Store;

/// A failure counts as fixed after this many passes. One is not enough, because most failures are
/// intermittent.
const PASSES: usize = 3;
/// The most failures retried in one campaign, so that there is time for new seeds.
const FAILURES_MAX: usize = 10;

/// The runs of earlier campaigns. If they are unreadable or from a newer build, prints a warning
/// and returns none.
pub(crate) fn runs(store: &Store) -> Vec<RunLine> {
    whitewater_reports::run_lines(store.root()).unwrap_or_else(|error| {
        anstream::eprintln!("warning: not retrying failures from earlier campaigns: {error}");
        Vec::new()
    })
}

/// The readable shard records of all other campaigns.
pub(crate) fn campaigns(runs_dir: &Path, this: &str) -> Vec<ShardRecord> {
    let files = shards(runs_dir).unwrap_or_default().into_iter();
    let records = files.filter_map(|file| ShardRecord::read(&file).ok().flatten());
    records.filter(|record| record.night != this).collect()
}

/// The failures that this shard retries. The newest of each signature comes first, so that many
/// seeds of one bug do not crowd out another.
pub(crate) fn failures(lines: &[RunLine], scenarios: &[&str], shard: Shard) -> Vec<Failure> {
    let mut runs: BTreeMap<(&str, u64), Vec<&RunLine>> = BTreeMap::new();
    for line in lines {
        let (Some(Part::Night { scenario, control: false, .. }), Some(seed)) =
            (&line.part, line.seed)
        else {
            continue;
        };
        if scenarios.contains(&scenario.as_str()) {
            runs.entry((scenario, seed)).or_default().push(line);
        }
    }
    let mut failed: Vec<(&RunLine, Failure)> = Vec::new();
    for ((scenario, seed), mut runs) in runs {
        runs.sort_by(|one, other| (&one.started_at, &one.id).cmp(&(&other.started_at, &other.id)));
        let Some(last) = runs.iter().rposition(|run| run.verdict() == Verdict::Violation) else {
            continue;
        };
        let passes = runs[last..].iter().filter(|run| run.verdict() == Verdict::Pass).count();
        if passes < PASSES {
            let (run, signature) = (runs[last].id.clone(), runs[last].figures.signature.clone());
            let failure = Failure { scenario: scenario.into(), seed, run, signature };
            failed.push((runs[last], failure));
        }
    }
    failed.sort_by(|(one, _), (other, _)| other.started_at.cmp(&one.started_at));
    let mut seen: BTreeMap<Option<&str>, usize> = BTreeMap::new();
    let mut ranked: Vec<(usize, Failure)> = Vec::new();
    for (run, failure) in failed {
        let rank = seen.entry(run.figures.signature.as_deref()).or_default();
        *rank += 1;
        ranked.push((*rank, failure));
    }
    // The sort is stable, so newer failures stay first.
    ranked.sort_by_key(|(rank, _)| *rank);
    let chosen = ranked.into_iter().map(|(_, failure)| failure).take(FAILURES_MAX);
    // Assign by content and not by position, because shards may know of different runs.
    let is_mine = |failure: &Failure| {
        stable_hash(&[&failure.scenario, &failure.seed.to_string()]) % u64::from(shard.of)
            == u64::from(shard.index) - 1
    };
    chosen.filter(is_mine).collect()
}

const COMMITS_MAX: usize = 20;

#[derive(Clone, Debug)]
pub(crate) struct Checkout {
    repository: PathBuf,
    pub(crate) revision: String,
}

impl Checkout {
    /// The repository's current revision, or `None` if git cannot determine it.
    pub(crate) fn current(repository: &Path) -> Option<Checkout> {
        let revision = git(repository, &["rev-parse", "--verify", "HEAD"]).ok()?;
        Some(Checkout { repository: repository.to_owned(), revision })
    }
}

/// The commits since the scenario last passed, newest first, as in `8c1e0d2 a subject`.
pub(crate) fn since_last_pass(
    earlier: &[ShardRecord],
    scenario: &str,
    now: &Checkout,
) -> Vec<String> {
    let Some(passed) = last_pass(earlier, scenario) else { return Vec::new() };
    let range = format!("{passed}..{}", now.revision);
    let most = format!("--max-count={COMMITS_MAX}");
    let log = git(&now.repository, &["log", "--oneline", "--no-decorate", &most, &range]);
    log.unwrap_or_default().lines().map(str::to_owned).collect()
}

/// The commit of the newest campaign in which the scenario passed and never failed. If it did both,
/// that commit may already have the bug.
fn last_pass<'a>(earlier: &'a [ShardRecord], scenario: &str) -> Option<&'a str> {
    let campaigns = group_by_key(earlier.iter().map(|record| (&record.night, record))).into_iter();
    let passed = campaigns.filter_map(|(_, parts)| {
        let began = parts.iter().map(|part| &part.started_at).max()?;
        let runs = parts.iter().flat_map(|part| &part.runs).filter(|run| run.scenario == scenario);
        let ended = runs.filter_map(|run| run.ended.as_ref());
        let has_failed = ended.clone().any(|ended| ended.verdict == Verdict::Violation);
        let passed = ended.filter(|ended| ended.verdict == Verdict::Pass && !has_failed);
        Some((began, passed.filter_map(|ended| ended.revision.as_deref()).next_back()?))
    });
    passed.max().map(|(_, commit)| commit)
}

#[cfg(test)]
mod tests {
    use whitewater_checker::store::run_folder::Figures;
    use whitewater_checker::store::run_folder::night::{CampaignRun, CampaignRunResult};

    use super::*;

    const WHOLE: Shard = Shard { index: 1, of: 1 };

    fn line(day: usize, scenario: &str, seed: u64, verdict: Verdict, signature: &str) -> RunLine {
        let part =
            Part::Night { night: day.to_string(), scenario: scenario.into(), control: false };
        RunLine {
            id: format!("{scenario}-{seed}-{day}"),
            started_at: format!("2026-12-{day:02}T03:40:00Z"),
            part: Some(part),
            seed: Some(seed),
            figures: Figures {
                verdict: Some(verdict),
                signature: Some(signature.into()),
                ..Figures::default()
            },
            ..RunLine::default()
        }
    }

    fn seeds(lines: &[RunLine]) -> Vec<u64> {
        failures(lines, &["kills", "cuts"], WHOLE).iter().map(|it| it.seed).collect()
    }

    #[test]
    fn a_seed_that_failed_is_tried_until_it_has_passed_three_times() {
        let failed = line(1, "kills", 7, Verdict::Violation, "a/b");
        let pass = |day| line(day, "kills", 7, Verdict::Pass, "");
        assert_eq!(seeds(std::slice::from_ref(&failed)), [7]);
        assert_eq!(seeds(&[pass(3), failed.clone(), pass(2)]), [7]);
        assert_eq!(seeds(&[failed.clone(), pass(2), pass(3), pass(4)]), [0; 0]);
        let again = line(4, "kills", 7, Verdict::Violation, "a/b");
        let all = [failed.clone(), pass(2), pass(3), again, pass(5)];
        assert_eq!(failures(&all, &["kills"], WHOLE)[0].run, "kills-7-4", "the newest failed run");
        assert_eq!(
            failures(&all, &["cuts"], WHOLE),
            [],
            "failures of removed scenarios are ignored"
        );
        let mut control = failed;
        if let Some(Part::Night { control, .. }) = &mut control.part {
            *control = true;
        }
        assert_eq!(seeds(&[control]), [0; 0], "a control is expected to fail");
        assert_eq!(seeds(&[line(1, "kills", 7, Verdict::Undecided, "")]), [0; 0]);
    }

    #[test]
    fn many_seeds_of_one_bug_do_not_hide_another() {
        let mut lines: Vec<RunLine> =
            (1..=20).map(|day| line(day, "kills", day as u64, Verdict::Violation, "a/b")).collect();
        lines.push(line(1, "cuts", 99, Verdict::Violation, "c/d"));
        let seeds = seeds(&lines);
        assert_eq!(seeds[..3], [20, 99, 19]);
        assert_eq!(seeds.len(), FAILURES_MAX);
        let mut parts: Vec<u64> = Vec::new();
        for index in 1..=3 {
            let part = failures(&lines, &["kills", "cuts"], Shard { index, of: 3 });
            parts.extend(part.iter().map(|it| it.seed));
        }
        parts.sort_unstable();
        let mut seeds = seeds;
        seeds.sort_unstable();
        assert_eq!(parts, seeds, "each failure goes to exactly one shard");
    }

    fn shard_record(day: u32, runs: &[(&str, Verdict, &str)]) -> ShardRecord {
        let run = |(scenario, verdict, revision): &(&str, Verdict, &str)| CampaignRun {
            scenario: (*scenario).into(),
            ended: Some(CampaignRunResult {
                verdict: *verdict,
                revision: Some((*revision).into()),
                ..CampaignRunResult::default()
            }),
            ..CampaignRun::default()
        };
        ShardRecord {
            night: day.to_string(),
            started_at: format!("2026-12-{day:02}T03:40:00Z"),
            runs: runs.iter().map(run).collect(),
            ..ShardRecord::default()
        }
    }

    #[test]
    fn a_campaign_with_a_failure_is_not_the_last_pass() {
        let campaigns = [
            shard_record(3, &[("kills", Verdict::Pass, "c"), ("kills", Verdict::Violation, "c")]),
            shard_record(2, &[("kills", Verdict::Pass, "b"), ("cuts", Verdict::Violation, "b")]),
            shard_record(1, &[("kills", Verdict::Pass, "a"), ("cuts", Verdict::Pass, "a")]),
            shard_record(4, &[("kills", Verdict::Undecided, "d")]),
        ];
        assert_eq!(last_pass(&campaigns, "kills"), Some("b"));
        assert_eq!(last_pass(&campaigns, "cuts"), Some("a"));
        assert_eq!(last_pass(&campaigns, "pauses"), None);
    }

    #[test]
    fn git_lists_the_commits_since_the_last_pass() {
        let folder = tempfile::tempdir().unwrap();
        let run = |words: &str| git(folder.path(), &words.split(' ').collect::<Vec<_>>());
        if run("init -q").is_err() {
            println!("skipped: git is not installed");
            return;
        }
        let commit = |subject: &str| {
            let identity = "-c user.name=x -c user.email=x@example.com";
            run(&format!("{identity} commit -q --no-gpg-sign --allow-empty -m {subject}")).unwrap();
            Checkout::current(folder.path()).unwrap()
        };
        let passed = commit("one").revision;
        commit("two");
        let now = commit("three");
        let earlier = [shard_record(1, &[("kills", Verdict::Pass, &passed)])];
        let commits = since_last_pass(&earlier, "kills", &now);
        let subjects: Vec<_> = commits.iter().filter_map(|it| it.split(' ').nth(1)).collect();
        assert_eq!(subjects, ["three", "two"]);
        assert!(Checkout::current(Path::new("/proc")).is_none());
    }
}
