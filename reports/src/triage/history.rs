//! Follows each failure through the campaigns and runs of a runs directory, and gives it its one state.
//!
//! Nothing here checks a run or counts passes. A failure is fixed only if a campaign has recorded that.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use whitewater_checker::Verdict;
use whitewater_checker::store::run_folder::night::{
    Campaign, CampaignRun, CampaignRunResult, ShardRecord,
};
use whitewater_checker::store::run_folder::{NIGHTS, Part, RunLine};
use whitewater_history::internal::SharedSort;

use super::failure::Failure;
use crate::load::time_of_name;

/// The state of a failure, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum State {
    BackAgain,
    New,
    StillFailing,
    Undecided,
    Fixed,
}

impl State {
    pub(crate) fn word(self) -> &'static str {
        match self {
            State::BackAgain => "back again",
            State::New => "new",
            State::StillFailing => "still failing",
            State::Undecided => "undecided",
            State::Fixed => "fixed",
        }
    }
}

/// Whether a scenario is a committed reproducer. A campaign names those after their files.
pub fn is_regression_test(scenario: &str) -> bool {
    scenario.starts_with("reproducers/")
}

/// The records of all campaigns in a runs directory, each with its shards joined.
pub(crate) fn campaigns(runs_dir: &Path) -> Vec<ShardRecord> {
    let names = Campaign::names(runs_dir).into_iter();
    names.filter_map(|name| Campaign::read(runs_dir, &name)?.joined()).collect()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Campaign,
    Manual,
    /// A replay, a shrink step or a compared run. It may test an old build.
    Derived,
}

/// A campaign, or a run outside of any.
#[derive(Debug)]
pub(super) struct Round<'a> {
    began: String,
    pub(super) kind: Kind,
    pub(super) name: &'a str,
    pub(super) record: Option<&'a ShardRecord>,
    lines: Vec<&'a RunLine>,
}

/// One failure in one run.
#[derive(Clone, Debug)]
pub(super) struct Sighting<'a> {
    pub(super) round: usize,
    pub(super) failure: Failure,
    /// Whether the run's report begins with it. The run's reproducer is about that failure.
    pub(super) is_leading: bool,
    pub(super) run: Option<&'a str>,
    pub(super) scenario: &'a str,
    /// The run's place in its campaign's record.
    pub(super) at: Option<usize>,
}

/// The sightings of one failure, oldest first. There is at least one.
pub(super) type Case<'a> = Vec<Sighting<'a>>;

/// What a campaign has recorded for a regression test, or for the retry of a failed run.
struct Retest<'a> {
    round: usize,
    run: &'a CampaignRun,
    /// Fixed or undecided, with the reason. `None` if the result says neither.
    result: Option<(State, String)>,
}

pub(super) struct History<'a> {
    runs_dir: &'a Path,
    /// Oldest first.
    pub(super) rounds: Vec<Round<'a>>,
}

impl<'a> Round<'a> {
    fn label(&self) -> String {
        format!("{} {}", if self.kind == Kind::Campaign { "campaign" } else { "run" }, self.name)
    }

    fn runs(&self) -> impl Iterator<Item = &'a CampaignRun> + use<'a> {
        self.record.into_iter().flat_map(|it| &it.runs)
    }

    /// Whether it has had a chance to show the failure of an earlier sighting.
    fn follows_up(&self, sighting: &Sighting<'_>) -> bool {
        let mut lines = self.lines.iter().filter(|it| it.verdict() == Verdict::Pass);
        match (self.kind, self.record) {
            (Kind::Campaign, Some(_)) => {
                self.runs().any(|it| it.expect.is_none() && it.ended.is_some())
            }
            (Kind::Campaign, None) => true,
            (Kind::Manual, _) => lines.any(|it| it.scenario == sighting.scenario),
            (Kind::Derived, _) => false,
        }
    }
}

impl<'a> History<'a> {
    /// Leaves out the runs that were meant to fail: controls, and mutants outside of campaigns.
    pub(super) fn new(
        runs_dir: &'a Path,
        lines: impl IntoIterator<Item = &'a RunLine>,
        campaigns: impl IntoIterator<Item = &'a ShardRecord>,
    ) -> Self {
        let mut rounds = BTreeMap::new();
        for record in campaigns {
            let (kind, name, began) = (Kind::Campaign, &*record.night, record.started_at.clone());
            let round = Round { began, kind, name, record: Some(record), lines: Vec::new() };
            rounds.insert((kind, name), round);
        }
        for line in lines {
            let (kind, name) = match &line.part {
                Some(Part::Night { control: true, .. }) => continue,
                Some(Part::Night { night, .. }) => (Kind::Campaign, night.as_str()),
                _ if line.mutant.is_some() => continue,
                None => (Kind::Manual, line.id.as_str()),
                Some(_) => (Kind::Derived, line.id.as_str()),
            };
            let round = rounds.entry((kind, name)).or_insert_with(|| {
                // A killed run has no record with its time.
                let began = Some(line.started_at.clone()).filter(|it| !it.is_empty());
                let began = began.unwrap_or_else(|| time_of_name(&line.id));
                Round { began, kind, name, record: None, lines: Vec::new() }
            });
            round.lines.push(line);
        }
        let mut rounds = Vec::from_iter(rounds.into_values());
        rounds.order_by(|one, other| (&one.began, one.name).cmp(&(&other.began, other.name)));
        History { runs_dir, rounds }
    }

    /// Forgets all that came after a campaign or a run. `None` if there is none with that name.
    pub(super) fn until(mut self, name: &str) -> Option<Self> {
        self.rounds.truncate(self.rounds.iter().position(|it| it.name == name)? + 1);
        Some(self)
    }

    /// The violations in a round's record, and those of runs that it lacks or that were checked again since.
    fn sightings(&self, round: usize) -> Vec<Sighting<'a>> {
        let own = &self.rounds[round];
        let recorded = own.runs().enumerate().filter_map(|(at, run)| {
            let ended = run.ended.as_ref().filter(|it| it.verdict == Verdict::Violation)?;
            let words = (&ended.signature, ended.headline.as_ref());
            (!run.is_to_fail()).then_some((Some(at), ended.run.as_deref(), &run.scenario, words))
        });
        let mut runs = Vec::from_iter(recorded);
        let listed = BTreeSet::from_iter(runs.iter().filter_map(|it| it.1));
        let others = own.lines.iter().filter(|it| it.verdict() == Verdict::Violation);
        runs.extend(others.filter(|it| !listed.contains(&*it.id)).map(|it| {
            (None, Some(&*it.id), &it.scenario, (&it.figures.signature, Some(&it.figures.headline)))
        }));
        let (copies, mut all) = (self.runs_dir.join(NIGHTS).join(own.name), Vec::new());
        for (at, run, scenario, (signature, headline)) in runs {
            let stored = run.and_then(|id| Failure::read(self.runs_dir, &copies, id));
            let failures = stored.filter(|it| !it.is_empty());
            let failures = failures.unwrap_or_else(|| vec![Failure::brief(signature, headline)]);
            all.extend(failures.into_iter().enumerate().map(|(number, failure)| Sighting {
                round,
                failure,
                is_leading: number == 0,
                run,
                scenario,
                at,
            }));
        }
        all
    }

    /// Groups all sightings by failure.
    pub(super) fn cases(&self) -> Vec<Case<'a>> {
        let mut by_signature: BTreeMap<String, Case<'a>> = BTreeMap::new();
        for it in (0..self.rounds.len()).flat_map(|round| self.sightings(round)) {
            by_signature.entry(it.failure.signature.clone()).or_default().push(it);
        }
        let mut groups = Vec::from_iter(by_signature.into_values());
        // Only a newer failure knows the older signatures of its crash. One without details waits for all candidates.
        groups.order_by_key(|it| {
            let Sighting { failure, round, .. } = &it[it.len() - 1];
            (failure.is_brief(), std::cmp::Reverse(*round))
        });
        let mut cases: Vec<Case<'a>> = Vec::new();
        for mut group in groups {
            let Sighting { failure, round, .. } = &group[group.len() - 1];
            let last = |at: usize| cases[at].iter().map(|it| it.round).max().unwrap_or_default();
            match fitting(&cases, &failure.signature)[..] {
                // Such a run is from an earlier release, or has been deleted, like the spare runs of a reproducer.
                [at] if failure.is_brief() => {
                    let details = &cases[at][0].failure;
                    group.iter_mut().for_each(|it| it.failure = details.clone());
                    cases[at].extend(group);
                }
                [at] if last(at) > *round => cases[at].extend(group),
                // It is one of several crashes, and would tell nothing new about any of them.
                ref all if failure.is_brief() && all.iter().any(|at| last(*at) >= *round) => {}
                _ => cases.push(group),
            }
        }
        for case in &mut cases {
            case.order_by_key(|it| it.round);
            let is_original = |it: &Sighting<'_>| self.rounds[it.round].kind != Kind::Derived;
            if case.iter().any(is_original) {
                case.retain(is_original);
            }
        }
        cases
    }

    /// The retests of each case, oldest first.
    fn retests(&self, cases: &[Case<'a>]) -> Vec<Vec<Retest<'a>>> {
        let mut subjects: BTreeMap<&str, Option<usize>> = BTreeMap::new();
        for (at, case) in cases.iter().enumerate() {
            let runs = case.iter().filter(|it| it.is_leading).filter_map(|it| it.run);
            subjects.extend(runs.map(|run| (run, Some(at))));
        }
        let only = |all: Vec<usize>| all.first().copied().filter(|_| all.len() == 1);
        let mut all = Vec::from_iter(cases.iter().map(|_| Vec::new()));
        for (round, own) in self.rounds.iter().enumerate() {
            for (run, again) in own.runs().filter_map(|it| Some((it, it.again.as_deref()?))) {
                let subject = match run.again_signature.as_deref() {
                    Some(signature) if is_regression_test(&run.scenario) => *subjects
                        .entry(signature)
                        .or_insert_with(|| only(fitting(cases, signature))),
                    _ => subjects.get(again).copied().flatten(),
                };
                if let Some(at) = subject {
                    all[at].push(Retest { round, run, result: self.result(own, run, again) });
                }
            }
        }
        all
    }

    fn result(&self, round: &Round<'_>, run: &CampaignRun, again: &str) -> Option<(State, String)> {
        let is_committed = is_regression_test(&run.scenario);
        let subject = match is_committed {
            true => format!("Its regression test `{}`", run.scenario),
            false => "Its retry".to_owned(),
        };
        let say = |state, what: &str, why: Option<&String>| {
            let why = why.map(|it| format!(" {}.", it.trim_end_matches('.'))).unwrap_or_default();
            Some((state, format!("{subject} {what} in {}.{why}", round.label())))
        };
        let Some(CampaignRunResult { verdict, headline, failed, exit, .. }) = &run.ended else {
            let is_missing = is_committed && round.record?.ended_at.is_some();
            return say(State::Undecided, "did not run", None).filter(|_| is_missing);
        };
        let why = headline.as_ref().or(failed.as_ref());
        // A retry without a reproducer is a single run, whose pass proves nothing.
        let is_retired = || {
            let plan = ShardRecord::plan_path(self.runs_dir, round.name, again);
            plan.with_extension(super::RETIRED).is_file()
        };
        match verdict {
            Verdict::Pass if *exit == 0 && why.is_none() && is_committed => {
                say(State::Fixed, "passed", None)
            }
            Verdict::Pass if !is_committed && is_retired() => {
                Some((State::Fixed, format!("Its reproducer passed in {}.", round.label())))
            }
            Verdict::Pass | Verdict::Violation if !is_committed => None,
            Verdict::Violation => say(State::Undecided, "failed in another way", None),
            _ => say(State::Undecided, "did not confirm a fix", why),
        }
    }

    /// The state of each case, and the sentences that explain it.
    pub(super) fn states(&self, cases: &[Case<'a>]) -> Vec<(State, String)> {
        let retests = self.retests(cases);
        cases.iter().zip(&retests).map(|(case, retests)| self.state(case, retests)).collect()
    }

    fn state(&self, case: &Case<'_>, retests: &[Retest<'_>]) -> (State, String) {
        let (last, label) = (&case[case.len() - 1], |round: usize| self.rounds[round].label());
        let seen = format!("Last seen in {}.", label(last.round));
        // Each test counts with its latest result. Within a campaign, a doubt outweighs a pass.
        let latest = BTreeMap::from_iter(since(retests, last.round).map(|it| (&it.run.again, it)));
        let results = latest.values().filter_map(|it| Some((it.round, it.result.as_ref()?)));
        if let Some((_, (state, why))) = results.max_by_key(|it| (it.0, it.1.0 != State::Fixed)) {
            return (*state, format!("{why} {seen}"));
        }
        if self.rounds[last.round].kind == Kind::Derived {
            let why = "Only replays, shrink steps or compared runs had it.";
            return (State::Undecided, format!("{why} {seen}"));
        }
        if self.rounds[last.round + 1..].iter().any(|it| it.follows_up(last)) {
            return (State::Undecided, format!("{seen} No campaign has confirmed a fix."));
        }
        let (before, now) = case.split_at(case.partition_point(|it| it.round < last.round));
        let previous = before.last().map(|it| it.round);
        let between = previous.into_iter().flat_map(|it| since(retests, it));
        let between = Vec::from_iter(between.filter(|it| it.round < last.round));
        let is_doubted = |round| between.iter().any(|it| it.round == round && it.is_doubt());
        let fix = between.iter().find(|it| it.is_fix() && !is_doubted(it.round));
        // A regression test is committed with its fix, which no campaign need have seen.
        let has_test = |all: &[Sighting<'_>]| all.iter().any(|it| self.has_failed_own_test(it));
        let campaign = self.rounds[..last.round].iter().rposition(|it| it.kind == Kind::Campaign);
        let is_unbroken = previous.is_some() && previous == campaign || has_test(before);
        match (fix, previous) {
            (Some(fix), _) => (State::BackAgain, format!("It was fixed in {}.", label(fix.round))),
            _ if has_test(now) && !is_unbroken => (State::BackAgain, String::new()),
            (None, None) => (State::New, format!("First seen in {}.", label(last.round))),
            _ => (State::StillFailing, format!("First seen in {}.", label(case[0].round))),
        }
    }

    /// A regression test can also find a failure that it was not written for.
    fn has_failed_own_test(&self, sighting: &Sighting<'_>) -> bool {
        let test = self.rounds[sighting.round].runs().find(|it| it.scenario == sighting.scenario);
        // The statement of a crash may have been edited.
        let wanted = test.and_then(|it| it.again_signature.as_ref()?.split("/@").next());
        is_regression_test(sighting.scenario)
            && wanted.is_none_or(|it| sighting.failure.is_covered_by(it))
    }
}

impl Retest<'_> {
    fn is_fix(&self) -> bool {
        matches!(self.result, Some((State::Fixed, _)))
    }

    fn is_doubt(&self) -> bool {
        matches!(self.result, Some((State::Undecided, _)))
    }
}

/// The retests after a sighting. A test that passed while the failure occurred cannot show its fix: two bugs may share
/// a signature.
fn since<'a, 'b>(retests: &'b [Retest<'a>], seen: usize) -> impl Iterator<Item = &'b Retest<'a>> {
    let (before, after) = retests.split_at(retests.partition_point(|it| it.round <= seen));
    let was_passing = BTreeMap::from_iter(before.iter().map(|it| (&it.run.again, it.is_fix())));
    after.iter().filter(move |it| was_passing.get(&it.run.again) != Some(&true))
}

/// The cases that a stored signature may refer to. A short one can fit several crashes.
fn fitting(cases: &[Case<'_>], signature: &str) -> Vec<usize> {
    let with = |fits: &dyn Fn(&Failure) -> bool| {
        Vec::from_iter((0..cases.len()).filter(|at| cases[*at].iter().any(|it| fits(&it.failure))))
    };
    let equal = with(&|it| it.signature == signature);
    if equal.is_empty() { with(&|it| it.is_covered_by(signature)) } else { equal }
}
