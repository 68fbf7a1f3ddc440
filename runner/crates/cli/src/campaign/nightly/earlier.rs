//! Reads earlier campaigns for the failures to retry first, and for the commit at which each
//! scenario last passed.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use whitewater_checker::Verdict;
use whitewater_checker::internal::is_covered;
use whitewater_checker::store::run_folder::night::{CampaignRunResult, Shard, ShardRecord, shards};
use whitewater_checker::store::run_folder::{Part, RunLine};
use whitewater_engine::reproducer::rule::PASSES_MIN;
use whitewater_engine::store::Store;
use whitewater_history::internal::CRASHES;
use whitewater_history::internal::SharedSort;
use whitewater_reports::group_by_key;
use whitewater_reports::internal::{COMMITS_MAX, is_regression_test};

use crate::campaign::git;
use crate::campaign::nightly::plan::Failure;
use crate::campaign::nightly::plan::stable_hash;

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

/// What has become of a failed run.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Fate {
    pub(crate) has_reproducer: bool,
    /// Whether its reproducer has passed.
    pub(crate) is_retired: bool,
}

/// The results of the earlier retries of a failed run.
pub(crate) fn retries<'a>(
    campaigns: &'a [ShardRecord],
    run: &'a str,
) -> impl Iterator<Item = &'a CampaignRunResult> {
    let own =
        campaigns.iter().flat_map(|it| &it.runs).filter(move |it| it.again.as_deref() == Some(run));
    own.filter_map(|it| it.ended.as_ref())
}

/// Whether a reproducer has confirmed a fix, and has not failed since.
pub(crate) fn has_confirmed(campaigns: &[ShardRecord], run: &str) -> bool {
    let latest = |is_wanted: fn(&CampaignRunResult) -> bool| {
        let has = |it: &&ShardRecord| retries(std::slice::from_ref(it), run).any(is_wanted);
        campaigns.iter().filter(has).map(|it| &it.started_at).max()
    };
    latest(|it| it.verdict == Verdict::Pass && it.headline.is_none())
        > latest(|it| it.verdict == Verdict::Violation)
}

/// Whether a failure's reproducer is given up for its plan. It would otherwise keep every campaign undecided.
pub(crate) fn stays_undecided(campaigns: &[ShardRecord], run: &str) -> bool {
    retries(campaigns, run).filter(|it| it.verdict == Verdict::Undecided).count() >= 3
}

/// The failures that this shard retries. The newest of each signature comes first, so that many
/// seeds of one bug do not crowd out another.
pub(crate) fn failures(
    lines: &[RunLine],
    campaigns: &[ShardRecord],
    scenarios: &[&str],
    shard: Shard,
    fate: impl Fn(&str) -> Fate,
) -> Vec<Failure> {
    let violations = lines.iter().filter(|it| it.verdict() == Verdict::Violation);
    let all = Vec::from_iter(violations.map(|it| (it, fate(&it.id))));
    let mut failed: Vec<(&RunLine, Failure)> = Vec::new();
    for (line, fate) in &all {
        let (Some(Part::Night { scenario, control: false, .. }), Some(seed)) =
            (&line.part, line.seed)
        else {
            continue;
        };
        let signature = line.figures.signature.clone();
        // A campaign makes one reproducer for each signature. This short one does not distinguish crashes.
        let is_represented = signature.as_ref().is_some_and(|it| !is_covered(CRASHES, it))
            && all.iter().any(|(it, fate)| {
                fate.has_reproducer && (&it.part, &it.figures.signature) == (&line.part, &signature)
            });
        let passes = retries(campaigns, &line.id).filter(|it| it.verdict == Verdict::Pass).count();
        // Without a measured rate, only the rule's minimum applies.
        let is_over = match fate.has_reproducer {
            true if !stays_undecided(campaigns, &line.id) => fate.is_retired,
            has_own => is_represented && !has_own || passes as u64 >= PASSES_MIN,
        };
        // The run in which it failed again has taken its place.
        let has_recurred = retries(campaigns, &line.id).any(|it| it.signature == signature);
        if scenarios.contains(&scenario.as_str()) && !is_over && !has_recurred {
            failed.push((
                line,
                Failure { scenario: scenario.clone(), seed, run: line.id.clone(), signature },
            ));
        }
    }
    failed.order_by(|(one, _), (other, _)| other.started_at.cmp(&one.started_at));
    let mut seen: BTreeMap<Option<&str>, usize> = BTreeMap::new();
    let mut ranked: Vec<(usize, Failure)> = Vec::new();
    for (run, failure) in failed {
        let rank = seen.entry(run.figures.signature.as_deref()).or_default();
        *rank += 1;
        ranked.push((*rank, failure));
    }
    // The sort is stable, so newer failures stay first.
    ranked.order_by_key(|(rank, _)| *rank);
    let chosen = ranked.into_iter().map(|(_, failure)| failure).take(FAILURES_MAX);
    // Assign by content and not by position, because shards may know of different runs.
    let is_mine = |failure: &Failure| {
        stable_hash(&[&failure.scenario, &failure.seed.to_string()]) % u64::from(shard.of)
            == u64::from(shard.index) - 1
    };
    chosen.filter(is_mine).collect()
}

#[derive(Clone, Debug)]
pub(crate) struct Checkout {
    repository: PathBuf,
    pub(crate) revision: String,
}

impl Checkout {
    /// The repository's current revision, or `None` if git cannot determine it.
    pub(crate) fn current(repository: &Path) -> Option<Checkout> {
        let revision = git::query(repository, &["rev-parse", "--verify", "HEAD"]).ok()?;
        Some(Checkout { repository: repository.to_owned(), revision })
    }
}

/// The commits since the scenario last passed, newest first, as in `8c1e0d2 a subject`.
pub(crate) fn since_last_pass(
    earlier: &[ShardRecord],
    scenario: &str,
    now: &Checkout,
) -> Vec<String> {
    // A regression test may fail before it has ever passed in a campaign.
    let of_any = || is_regression_test(scenario).then(|| last_pass(earlier, None))?;
    let Some(passed) = last_pass(earlier, Some(scenario)).or_else(of_any) else {
        return Vec::new();
    };
    let range = format!("{passed}..{}", now.revision);
    let most = format!("--max-count={COMMITS_MAX}");
    let log = git::query(&now.repository, &["log", "--oneline", "--no-decorate", &most, &range]);
    if let Err(error) = &log {
        let why = git::shallow_hint(&now.repository).map_or(error.to_string(), str::to_owned);
        anstream::eprintln!("warning: cannot list the commits since the last pass: {why}");
    }
    log.unwrap_or_default().lines().map(str::to_owned).collect()
}

/// The commit of the newest campaign in which the scenario passed and never failed. If it did both,
/// that commit may already have the bug. `None` stands for all scenarios together.
fn last_pass<'a>(earlier: &'a [ShardRecord], scenario: Option<&str>) -> Option<&'a str> {
    let campaigns = group_by_key(earlier.iter().map(|record| (&record.night, record))).into_iter();
    let passed = campaigns.filter_map(|(_, parts)| {
        let began = parts.iter().map(|part| &part.started_at).max()?;
        let runs = parts.iter().flat_map(|part| &part.runs);
        let runs =
            runs.filter(|run| scenario.map_or(run.expect.is_none(), |it| run.scenario == it));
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
    use whitewater_checker::store::run_folder::night::CampaignRun;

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
        failures(lines, &[], &["kills", "cuts"], WHOLE, |_| Fate::default())
            .iter()
            .map(|it| it.seed)
            .collect()
    }

    #[test]
    fn a_failure_is_retried_until_enough_seeds_have_passed() {
        let failed = line(1, "kills", 7, Verdict::Violation, "a/b");
        let lines = [failed.clone(), line(1, "kills", 8, Verdict::Violation, "a/b")];
        let open = |(has_reproducer, is_retired), signature: Option<&str>, count| {
            let verdict = signature.map_or(Verdict::Pass, |_| Verdict::Violation);
            let ended = CampaignRunResult {
                verdict,
                signature: signature.map(Into::into),
                ..Default::default()
            };
            let retry = CampaignRun {
                again: Some(failed.id.clone()),
                ended: Some(ended),
                ..Default::default()
            };
            let campaigns = [ShardRecord { runs: vec![retry; count], ..Default::default() }];
            let fate =
                |run: &str| Fate { has_reproducer: has_reproducer && run == failed.id, is_retired };
            Vec::from_iter(
                failures(&lines, &campaigns, &["kills"], WHOLE, fate).iter().map(|it| it.seed),
            )
        };
        assert_eq!(open((false, false), None, 19), [7, 8]);
        assert_eq!(open((false, false), None, 20), [8]);
        assert_eq!(open((false, false), Some("a/b"), 1), [8], "the newer run stands for it");
        assert_eq!(open((true, false), None, 20), [7], "its reproducer decides, for both");
        assert_eq!(open((true, true), None, 1), [0; 0]);
        assert_eq!(seeds(&[line(1, "removed", 7, Verdict::Violation, "a/b")]), [0; 0]);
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
            let part = failures(&lines, &[], &["kills", "cuts"], Shard { index, of: 3 }, |_| {
                Fate::default()
            });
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
        assert_eq!(last_pass(&campaigns, Some("kills")), Some("b"));
        assert_eq!(last_pass(&campaigns, Some("cuts")), Some("a"));
        assert_eq!(last_pass(&campaigns, Some("pauses")), None);
        assert_eq!(last_pass(&campaigns, None), Some("a"));
    }

    #[test]
    fn a_fix_stays_confirmed_until_its_test_fails() {
        use Verdict::*;
        let is_confirmed = |verdicts: &[Verdict]| {
            let days = (1..).zip(verdicts).map(|(day, it)| shard_record(day, &[("r", *it, "")]));
            let mut all = Vec::from_iter(days);
            all.iter_mut().for_each(|it| it.runs[0].again = Some("r".into()));
            has_confirmed(&all, "r")
        };
        assert!(is_confirmed(&[Violation, Pass, Undecided]));
        assert!(!is_confirmed(&[]) && !is_confirmed(&[Undecided]));
        assert!(!is_confirmed(&[Pass, Violation]));
    }

    #[test]
    fn git_lists_the_commits_since_the_last_pass() {
        let folder = tempfile::tempdir().unwrap();
        let run = |words: &str| git::query(folder.path(), &words.split(' ').collect::<Vec<_>>());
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
        assert_eq!(since_last_pass(&earlier, "reproducers/a.toml", &now), commits);
        assert!(since_last_pass(&earlier, "cuts", &now).is_empty());
        assert!(Checkout::current(Path::new("/proc")).is_none());
    }
}
