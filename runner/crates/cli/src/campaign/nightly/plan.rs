//! Plans a nightly campaign: many scenarios with many seeds, plus controls that validate the
//! results.
//!
//! Pure functions of the campaign's name, scenarios and completed runs decide which run is next and
//! compute the overall result. The controls run first, then committed reproducers and earlier failures,
//! then new seeds for each scenario in turn. All seeds are derived from the campaign's name, so
//! shards never overlap and a resumed campaign continues with the same list.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use whitewater_checker::Verdict;
use whitewater_checker::store::run_folder::night::{CampaignRun, KnownFailure, Shard, ShardRecord};
use whitewater_engine::store::Lock;
use whitewater_processes::OWN_PROGRAM;
use whitewater_schedule::nemesis::PARTITION;
use whitewater_schedule::plan::Plan;

use super::regressions::Committed;
use crate::campaign::configuration::{CONTROLS, Scenario};
use crate::campaign::executor::FAILED_MAX;
use crate::console::exit::{Exit, SetupError};
use crate::console::flags::{self, CANARY};
use crate::console::run_options;

/// The time that a run needs outside its fault phase: startup, recovery, final reads, checking and
/// reporting.
const RUN_OVERHEAD: Duration = Duration::from_secs(8);
/// The most replays used to measure a failure's reproduction rate.
const REPLAYS_MAX: u32 = 10;
/// The time for shrinking one failure. Less would not be enough for a run or two, and more finds little.
const SHRINK_MIN: Duration = Duration::from_secs(10);
const SHRINK_MAX: Duration = Duration::from_secs(300);
/// The length of the fault-free controls, between their start and their final reads.
const CALM_TIME: Duration = Duration::from_secs(1);
/// Seeds stay below this, so that they are easy to type.
const SEED_END: u64 = 100_000_000;

#[derive(Clone, Debug)]
pub(crate) struct CampaignPlan {
    pub(crate) name: String,
    pub(crate) shard: Shard,
    /// The profile's scenarios and the built-in controls.
    pub(crate) scenarios: Vec<Scenario>,
    pub(crate) committed: Vec<Committed>,
    /// The number of new seeds per scenario, or `None` for as many as time allows.
    pub(crate) seeds: Option<u32>,
    pub(crate) time_budget: Duration,
    /// Choose new plans by coverage-guided search.
    pub(crate) searches: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) scenario: String,
    pub(crate) seed: u64,
    pub(crate) run: String,
    pub(crate) signature: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CampaignStep {
    Execute(usize),
    Add(Box<CampaignRun>),
    Wait,
    Done,
    OutOfTime,
}

/// The budget for replaying and shrinking one failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Examination {
    pub(crate) replays: u32,
    pub(crate) shrink: Duration,
}

/// A hash of the words that is the same in every build.
pub(super) fn stable_hash(words: &[&str]) -> u64 {
    crc32fast::hash(words.join("\0").as_bytes()).into()
}

/// The built-in controls: the canary must report a violation, a fault-free run must pass, and a
/// mutant must be detected. The first two use the server under test, configured like `like`.
pub(crate) fn controls(like: &Scenario) -> [Scenario; 3] {
    let calm = |name: &str, expect: &str| {
        let mut scenario = like.clone();
        // Settings meant for runs with faults do not apply to a short fault-free run.
        for key in ["slo", "mutant", "workload", "consistency", "snapshot_entries"] {
            scenario.settings.remove(key);
        }
        scenario.name = name.to_owned();
        // Flags for a run of one second would be refused as too weak, so `calm_plan` shortens this one.
        let time = run_options::format_duration(like.time().max(Duration::from_secs(60)));
        scenario.with("faults", "none").with("expect", expect).with("time", &time)
    };
    let [canary, clean, mutant] = CONTROLS;
    let with_mutant = Scenario { name: mutant.to_owned(), ..Scenario::default() };
    [
        calm(canary, "violation:canary").with("mutant", CANARY).with("keep_data", "never"),
        calm(clean, "pass"),
        // Real clusters expose this mutant within a second of the first partition.
        with_mutant
            .with("mutant", "leader-local-read")
            .with("faults", PARTITION.name)
            .with("time", "8s")
            .with("fail_fast", "any")
            .with("keep_data", "never")
            .with("expect", "violation"),
    ]
}

fn is_calm_control(scenario: &Scenario) -> bool {
    CONTROLS.contains(&scenario.name.as_str()) && scenario.text("faults") == Some("none")
}

/// The short plan of a built-in control without faults. `None` for any other run.
pub(super) fn calm_plan(scenario: &Scenario, seed: u64) -> anyhow::Result<Option<Plan>> {
    if !is_calm_control(scenario) {
        return Ok(None);
    }
    let mut arguments = flags::arguments(&scenario.run_args(false))?;
    arguments.seed = Some(seed);
    // Any executable will do here, and naming one prevents another build.
    arguments.server.get_or_insert_with(|| OWN_PROGRAM.into());
    let plan = run_options::target_and_plan(&arguments)?.1.without_faults();
    Ok(Some(Plan { time_ms: CALM_TIME.as_millis() as u64, ..plan }.with_short_edges()))
}

impl CampaignPlan {
    pub(crate) fn scenario(&self, name: &str) -> Option<&Scenario> {
        self.scenarios
            .iter()
            .chain(self.committed.iter().map(|it| &it.scenario))
            .find(|it| it.name == name)
    }

    /// Whether the run's record has a `chosen_seed`, which programs expect with `--search`.
    pub(crate) fn is_searched(&self, run: &CampaignRun) -> bool {
        self.searches && is_new(run)
    }

    pub(super) fn seed(&self, scenario: &str, round: u32) -> u64 {
        stable_hash(&[&self.name, scenario]) % SEED_END + u64::from(round)
    }

    /// The names of the scenarios that are not controls.
    fn ordinary(&self) -> impl Iterator<Item = &str> {
        let ordinary = self.scenarios.iter().filter(|scenario| scenario.expect().is_none());
        ordinary.map(|scenario| scenario.name.as_str())
    }

    /// The endless sequence of this shard's new runs. Each round has every scenario once, assigned
    /// to the shards in rotation.
    fn new_runs(&self) -> impl Iterator<Item = (u32, CampaignRun)> + '_ {
        let ordinary: Vec<&str> = self.ordinary().collect();
        let count = ordinary.len() as u64;
        let of = u64::from(self.shard.of);
        let mine = u64::from(self.shard.index) - 1;
        // After this many runs, all shards have had the same number. The assignment then shifts by
        // one, or a shard would never get some of the scenarios.
        let turn = (1..=of).map(|times| times * count).find(|runs| runs % of == 0).unwrap_or(1);
        let rounds = 0..if ordinary.is_empty() { 0 } else { u32::MAX };
        rounds.flat_map(move |round| {
            let is_mine = |(offset, _): &(u64, &str)| {
                let number = offset + u64::from(round) * count;
                (number + number / turn.max(1)) % of == mine
            };
            let mine: Vec<_> = (0u64..).zip(ordinary.iter().copied()).filter(is_mine).collect();
            mine.into_iter().map(move |(_, name)| {
                let seed = self.seed(name, round);
                (round, CampaignRun { scenario: name.to_owned(), seed, ..CampaignRun::default() })
            })
        })
    }

    pub(crate) fn initial_runs(&self, earlier: &[Failure]) -> Vec<CampaignRun> {
        let controls = self.scenarios.iter().filter_map(|scenario| {
            let expect = Some(scenario.expect()?.to_owned());
            // Every shard runs its own controls, because it may be on a different machine.
            let seed = self.seed(&scenario.name, self.shard.index);
            Some(CampaignRun {
                scenario: scenario.name.clone(),
                seed,
                expect,
                ..CampaignRun::default()
            })
        });
        let mine = self
            .committed
            .iter()
            .skip(self.shard.index as usize - 1)
            .step_by(self.shard.of as usize);
        let committed = mine.map(|Committed { scenario, reproducer }| CampaignRun {
            scenario: scenario.name.clone(),
            again: Some(scenario.name.clone()),
            again_signature: Some(reproducer.signature.clone()),
            ..CampaignRun::default()
        });
        let again = earlier.iter().map(|failure| CampaignRun {
            scenario: failure.scenario.clone(),
            seed: failure.seed,
            again: Some(failure.run.clone()),
            again_signature: failure.signature.clone(),
            ..CampaignRun::default()
        });
        let mut new = self.wanted();
        if new.is_empty() && self.seeds.is_none() {
            // There are more shards than scenarios. Give this shard at least one run.
            new.extend(self.new_runs().next().map(|(_, run)| run));
        }
        controls.chain(committed).chain(again).chain(new).collect()
    }

    /// The requested new runs, or the first round if no number of seeds was given.
    fn wanted(&self) -> Vec<CampaignRun> {
        let rounds = self.seeds.unwrap_or(1);
        self.new_runs().take_while(|(round, _)| *round < rounds).map(|(_, run)| run).collect()
    }

    /// Adds the runs that a resumed campaign needs beyond its original list.
    pub(crate) fn complete(&self, runs: &mut Vec<CampaignRun>) {
        let is_there = |new: &CampaignRun| {
            runs.iter().any(|run| (&run.scenario, run.seed) == (&new.scenario, new.seed))
        };
        let more: Vec<_> = self.wanted().into_iter().filter(|run| !is_there(run)).collect();
        runs.extend(more);
    }

    /// The budget for one of `open` failures, which `run` has found. New seeds count as one more, so that no failure
    /// uses all the remaining time. If no more runs will start, the failures share all that is left.
    pub(crate) fn examination(
        &self,
        run: &CampaignRun,
        open: u32,
        spent: Duration,
        is_last: bool,
    ) -> Option<Examination> {
        let left = self.time_budget.saturating_sub(spent);
        let share = left / (open + u32::from(!is_last));
        let shrink = share.min(SHRINK_MAX);
        let spare = if is_last { share - shrink } else { share / 2 };
        let takes = self.estimated_time(run).as_secs().max(1);
        let replays = (spare.as_secs() / takes).min(REPLAYS_MAX.into()) as u32;
        (shrink >= SHRINK_MIN).then_some(Examination { replays, shrink })
    }

    /// The candidates for the next new run, from scenarios that have not been abandoned.
    fn further(&self, runs: &[CampaignRun], is_wanted: impl Fn(&str) -> bool) -> Vec<CampaignRun> {
        if self.seeds.is_some() {
            return Vec::new();
        }
        let hopeful: BTreeSet<&str> =
            self.ordinary().filter(|name| is_wanted(name) && !is_abandoned(runs, name)).collect();
        if hopeful.is_empty() {
            return Vec::new();
        }
        let there: BTreeSet<(&str, u64)> =
            runs.iter().filter(|run| is_new(run)).map(|run| (&*run.scenario, run.seed)).collect();
        let new = self.new_runs().map(|(_, run)| run);
        let new = new.filter(|run| hopeful.contains(&*run.scenario));
        let new = new.filter(|run| !there.contains(&(&*run.scenario, run.seed)));
        new.take(self.scenarios.len()).collect()
    }

    fn estimated_time(&self, run: &CampaignRun) -> Duration {
        let time = |it: &Scenario| if is_calm_control(it) { CALM_TIME } else { it.time() };
        self.scenario(&run.scenario).map(time).unwrap_or_default() + RUN_OVERHEAD
    }

    fn is_deterministic(&self, scenario: &str) -> bool {
        self.scenario(scenario).is_some_and(Scenario::is_deterministic)
    }

    /// How long the runs in real time, and the deterministic ones, have had the machine, if `widths` of them share it.
    pub(crate) fn times<'a>(
        &self,
        runs: impl IntoIterator<Item = &'a CampaignRun>,
        widths: [u32; 2],
    ) -> [Duration; 2] {
        let mut times = [Duration::ZERO; 2];
        for run in runs {
            let kind = usize::from(self.is_deterministic(&run.scenario));
            times[kind] +=
                Duration::from_millis(run.ended.as_ref().map_or(0, |it| it.took_ms)) / widths[kind];
        }
        times
    }

    /// Decides the next step, given the time spent so far. `busy` lists the runs in progress.
    ///
    /// If the two kinds of run took turns, a deterministic one would never have another beside it. So the kind whose
    /// scenarios have had less time goes on.
    pub(crate) fn next(
        &self,
        runs: &[CampaignRun],
        busy: &BTreeSet<usize>,
        spent: Duration,
        widths: [u32; 2],
    ) -> CampaignStep {
        let count =
            |kind| self.ordinary().filter(|it| self.is_deterministic(it) == kind).count() as u32;
        let [real, exact] = self.times(runs.iter().filter(|it| is_new(it)), widths);
        let kind = exact * count(false) < real * count(true);
        match self.next_among(runs, busy, spent, |it| self.is_deterministic(it) == kind) {
            step @ (CampaignStep::Execute(_) | CampaignStep::Add(_)) => step,
            _ => self.next_among(runs, busy, spent, |_| true),
        }
    }

    /// The next step, with new seeds only for the wanted scenarios.
    fn next_among(
        &self,
        runs: &[CampaignRun],
        busy: &BTreeSet<usize>,
        spent: Duration,
        is_wanted: impl Fn(&str) -> bool,
    ) -> CampaignStep {
        let has_room = |run: &CampaignRun| {
            // A reproducer's runs are not as long as its scenario's, and they end with the budget.
            let is_committed = self.committed.iter().any(|it| it.scenario.name == run.scenario);
            spent + if is_committed { RUN_OVERHEAD } else { self.estimated_time(run) }
                <= self.time_budget
        };
        let is_open = |(at, run): &(usize, &CampaignRun)| run.ended.is_none() && !busy.contains(at);
        let mut open = runs.iter().enumerate().filter(is_open).peekable();
        let is_left = open.peek().is_some();
        // A run that no longer fits does not block a shorter one.
        if let Some((at, _)) =
            open.find(|(_, run)| has_room(run) && (!is_new(run) || is_wanted(&run.scenario)))
        {
            return CampaignStep::Execute(at);
        }
        let mut more = self.further(runs, is_wanted).into_iter().peekable();
        match more.peek().cloned().filter(|_| more.any(|run| has_room(&run))) {
            Some(run) => CampaignStep::Add(Box::new(run)),
            None if !busy.is_empty() => CampaignStep::Wait,
            None if is_left => CampaignStep::OutOfTime,
            None => CampaignStep::Done,
        }
    }
}

/// Whether to abandon a scenario because none of its new runs could be executed. Otherwise a server
/// that exits at startup would fill the campaign with identical errors.
fn is_abandoned(runs: &[CampaignRun], scenario: &str) -> bool {
    let own = runs.iter().filter(|run| run.scenario == scenario && is_new(run));
    let mut ended = own.filter_map(|run| run.ended.as_ref());
    ended.clone().count() >= FAILED_MAX && ended.all(|ended| ended.failed.is_some())
}

/// Whether a run is neither a control nor a retry.
fn is_new(run: &CampaignRun) -> bool {
    run.expect.is_none() && run.again.is_none()
}

/// Whether a run is a second or later new seed of its scenario. Failures are examined before such
/// runs.
pub(crate) fn is_further(runs: &[CampaignRun], at: usize) -> bool {
    let own = runs.get(at).filter(|run| is_new(run));
    let is_same =
        |own: &CampaignRun, run: &CampaignRun| is_new(run) && run.scenario == own.scenario;
    own.is_some_and(|own| runs[..at].iter().any(|run| is_same(own, run)))
}

/// How this campaign treats known failures.
#[derive(Clone, Debug, Default)]
pub(crate) struct KnownFailurePolicy {
    /// Known failures count as undecided until they expire.
    pub(crate) is_on: bool,
    /// The date as `2026-12-17`. Dates in this form sort correctly as strings.
    pub(crate) today: String,
}

impl KnownFailurePolicy {
    /// Whether every violation of a run is known and unexpired. A known failure must not hide
    /// another one.
    fn covers(&self, known: &[KnownFailure], signatures: &[String]) -> bool {
        let is_known =
            |signature: &String| known.iter().any(|known| known.covers(signature, &self.today));
        self.is_on && !signatures.is_empty() && signatures.iter().all(is_known)
    }
}

/// The status that a run contributes to the campaign. `code` is its exit code, or `None` if a
/// signal killed it. `signatures` lists all its violations.
pub(crate) fn run_exit(
    run: &CampaignRun,
    (verdict, code): (Verdict, Option<u8>),
    signatures: &[String],
    (known, allowed): (&[KnownFailure], &KnownFailurePolicy),
) -> Exit {
    let exit = match code.and_then(Exit::from_code) {
        // A violation counts even if a signal or a full disk prevented the report.
        _ if verdict == Verdict::Violation && run.expect.is_none() => Exit::Violation,
        // The campaign itself was not interrupted, so the machine killed the run or it timed out.
        None | Some(Exit::Interrupted | Exit::Terminated) => Exit::Environment,
        Some(exit) => exit,
    };
    match exit {
        // If the canary reports no violation, the checker is broken.
        Exit::Undecided if run.scenario == CANARY && run.expect.is_some() => Exit::Internal,
        Exit::Violation if verdict == Verdict::Violation && run.expect.is_none() => {
            match allowed.covers(known, signatures) {
                true => Exit::Undecided,
                false => Exit::Violation,
            }
        }
        exit => exit,
    }
}

pub(crate) fn campaign_exit(runs: &[CampaignRun]) -> (Exit, Vec<String>) {
    let ended = runs.iter().filter_map(|run| Some((&run.scenario, run.ended.as_ref()?)));
    let mut covered: BTreeSet<&String> = ended.clone().map(|(scenario, _)| scenario).collect();
    let mut missing = Vec::new();
    if covered.is_empty() {
        missing.push("no runs were executed".to_owned());
    } else {
        for run in runs.iter().filter(|run| covered.insert(&run.scenario)) {
            let label = if run.expect.is_some() { "the control" } else { "the scenario" };
            missing.push(format!("{label} `{}` did not run", run.scenario));
        }
    }
    let exits = ended.map(|(_, ended)| Exit::from_code(ended.exit).unwrap_or(Exit::Internal));
    let undecided = missing.iter().map(|_| Exit::Undecided);
    (Exit::worst(exits.chain(undecided)), missing)
}

/// The extension of a shard's lock file. The record itself cannot be locked, because it is replaced
/// on every write.
pub(crate) const LOCK: &str = "held";

/// Prevents other processes from running this shard, until the lock is dropped.
pub(crate) fn lock(runs_dir: &Path, campaign: &str, shard: Shard) -> anyhow::Result<Lock> {
    let path = ShardRecord::path(runs_dir, campaign, shard).with_extension(LOCK);
    let made = fs::create_dir_all(path.parent().unwrap_or(runs_dir))
        .and_then(|()| File::options().create(true).append(true).open(&path));
    let file = made.with_context(|| format!("write {}", path.display()))?;
    // If the file system has no locks, a second process cannot be detected.
    Lock::try_exclusive(file).ok_or_else(|| {
        let text = format!(
            "shard {shard} of campaign {campaign} is still running; wait for it or stop it first"
        );
        SetupError::Usage(text).into()
    })
}

#[cfg(test)]
mod tests {
    use whitewater_checker::store::run_folder::night::CampaignRunResult;

    use super::*;

    fn agenda((index, of): (u32, u32), seeds: Option<u32>) -> CampaignPlan {
        let scenario = |name: &str| Scenario { name: name.into(), ..Scenario::default() };
        let kills = scenario("kills").with("time", "20s");
        let mut scenarios = controls(&kills).to_vec();
        scenarios.extend([kills, scenario("cuts").with("time", "20s")]);
        let time_budget = Duration::from_secs(600);
        CampaignPlan {
            name: "n".into(),
            shard: Shard { index, of },
            scenarios,
            seeds,
            time_budget,
            searches: false,
            committed: Vec::new(),
        }
    }

    #[test]
    fn a_committed_reproducer_does_not_need_the_time_of_its_scenario() {
        use whitewater_engine::reproducer::Reproducer;
        const FILE: &str = include_str!("../../../../engine/src/reproducer/example.toml");
        let mut agenda = agenda((1, 1), Some(1));
        let scenario = Scenario { name: "r.toml".into(), ..Scenario::default() }.with("time", "1h");
        agenda.committed =
            vec![Committed { scenario, reproducer: Reproducer::parse("r", FILE).unwrap() }];
        let (runs, _) = done(&agenda, Duration::from_secs(1));
        assert!(runs.iter().any(|it| it.scenario == "r.toml" && it.ended.is_some()));
    }

    #[test]
    fn the_controls_fit_into_a_campaign_of_one_minute() {
        let agenda =
            CampaignPlan { time_budget: Duration::from_secs(60), ..agenda((1, 1), Some(1)) };
        assert_eq!(done(&agenda, Duration::from_secs(1)).1, CampaignStep::Done);
    }

    fn failure() -> Failure {
        Failure { scenario: "cuts".into(), seed: 7, run: "r".into(), signature: None }
    }

    fn known(signature: &str) -> KnownFailure {
        let [signature, owner, link, expires] = [signature, "me", "", "2026-12-17"].map(Into::into);
        KnownFailure { signature, owner, link, expires }
    }

    fn names(runs: &[CampaignRun]) -> Vec<&str> {
        runs.iter().map(|run| run.scenario.as_str()).collect()
    }

    /// Simulates a shard in which every run takes `each`. Returns its runs and its final step.
    fn done(agenda: &CampaignPlan, each: Duration) -> (Vec<CampaignRun>, CampaignStep) {
        done_without(agenda, each, &[])
    }

    /// Like `done`, but the runs of the `broken` scenarios cannot be executed.
    fn done_without(
        agenda: &CampaignPlan,
        each: Duration,
        broken: &[&str],
    ) -> (Vec<CampaignRun>, CampaignStep) {
        let mut runs = agenda.initial_runs(&[]);
        let mut spent = Duration::ZERO;
        loop {
            match agenda.next(&runs, &BTreeSet::new(), spent, [1, 4]) {
                CampaignStep::Execute(at) => {
                    let is_broken = broken.contains(&runs[at].scenario.as_str());
                    let failed = is_broken.then(|| "exit code 4".to_owned());
                    runs[at].ended = Some(CampaignRunResult {
                        failed,
                        took_ms: each.as_millis() as u64,
                        ..CampaignRunResult::default()
                    });
                    spent += each;
                }
                CampaignStep::Add(run) => runs.push(*run),
                end => return (runs, end),
            }
        }
    }

    #[test]
    fn a_campaign_runs_controls_then_retries_then_new_seeds() {
        let first = agenda((1, 1), None).initial_runs(&[failure()]);
        assert_eq!(names(&first), ["canary", "clean", "mutant", "cuts", "kills", "cuts"]);
        assert_eq!((first[3].seed, first[3].again.as_deref()), (7, Some("r")));
        let expect: Vec<_> = first.iter().filter_map(|run| run.expect.as_deref()).collect();
        assert_eq!(expect, ["violation:canary", "pass", "violation"]);
        assert_eq!(first, agenda((1, 1), None).initial_runs(&[failure()]));
    }

    #[test]
    fn shards_cover_the_campaign_without_overlap() {
        let new = |runs: Vec<CampaignRun>| -> Vec<(String, u64)> {
            let runs = runs.into_iter().filter(|run| run.expect.is_none());
            runs.map(|run| (run.scenario, run.seed)).collect()
        };
        let mut alone = new(agenda((1, 1), Some(6)).initial_runs(&[]));
        alone.sort();
        assert_eq!(alone.len(), 12);
        for of in [2, 3, 5, 7] {
            let parts =
                (1..=of).flat_map(|index| new(agenda((index, of), Some(6)).initial_runs(&[])));
            let mut parts: Vec<_> = parts.collect();
            parts.sort();
            assert_eq!(parts, alone, "{of} shards");
        }
        // The shards differ by at most one run, and each eventually gets every scenario.
        for (of, seeds) in [(4, 2), (3, 5), (8, 3)] {
            let count = |index| new(agenda((index, of), Some(seeds)).initial_runs(&[])).len();
            let counts: BTreeSet<usize> = (1..=of).map(count).collect();
            assert!(counts.last().unwrap() - counts.first().unwrap() <= 1, "{of}: {counts:?}");
        }
        let part = new(agenda((1, 2), Some(6)).initial_runs(&[]));
        assert_eq!(part.iter().filter(|(name, _)| name == "kills").count(), 3);
        assert!(names(&agenda((5, 7), None).initial_runs(&[])).len() > 3, "every shard has a run");
    }

    #[test]
    fn a_campaign_ends_when_time_or_seeds_run_out() {
        let (runs, end) = done(&agenda((1, 1), None), Duration::from_secs(25));
        // With a budget of 600 s, the last run needs 28 s to be left.
        assert_eq!((runs.len(), end), (23, CampaignStep::Done));
        let seeds: BTreeSet<_> = runs.iter().map(|run| (&run.scenario, run.seed)).collect();
        assert_eq!(seeds.len(), runs.len(), "no seed twice");
        let (runs, end) = done(&agenda((1, 1), Some(2)), Duration::from_secs(25));
        assert_eq!((runs.len(), end), (7, CampaignStep::Done));
        let (runs, end) = done(&agenda((1, 1), Some(200)), Duration::from_secs(25));
        assert_eq!(
            (runs.iter().filter(|run| run.ended.is_some()).count(), end),
            (23, CampaignStep::OutOfTime)
        );
    }

    #[test]
    fn a_scenario_that_cannot_be_executed_is_abandoned() {
        let made = |broken: &[&str]| {
            let (runs, end) = done_without(&agenda((1, 1), None), Duration::from_secs(1), broken);
            let count = |name: &str| runs.iter().filter(|run| run.scenario == name).count();
            (count("kills"), count("cuts"), end)
        };
        let (kills, cuts, _) = made(&["kills"]);
        assert_eq!(kills, FAILED_MAX);
        assert!(cuts > 500, "{cuts}");
        assert_eq!(made(&["kills", "cuts"]), (FAILED_MAX, FAILED_MAX, CampaignStep::Done));
    }

    #[test]
    fn deterministic_runs_follow_each_other_so_that_they_can_fill_the_cores() {
        let mut agenda = agenda((1, 1), None);
        agenda.scenarios[4] = agenda.scenarios[4].clone().with("deterministic", "true");
        let runs = done(&agenda, Duration::from_secs(25)).0;
        assert_eq!(names(&runs)[3..10], ["kills", "cuts", "cuts", "cuts", "cuts", "kills", "cuts"]);
    }

    #[test]
    fn a_resumed_campaign_adds_newly_requested_seeds() {
        let mut runs = agenda((1, 1), Some(1)).initial_runs(&[]);
        assert_eq!(runs.len(), 5);
        agenda((1, 1), Some(3)).complete(&mut runs);
        assert_eq!(names(&runs)[3..], ["kills", "cuts", "kills", "cuts", "kills", "cuts"]);
        assert_eq!(runs, agenda((1, 1), Some(3)).initial_runs(&[]));
        agenda((1, 1), Some(3)).complete(&mut runs);
        assert_eq!(runs.len(), 9, "nothing twice");
    }

    #[test]
    fn a_long_run_does_not_block_shorter_ones() {
        let mut agenda = agenda((1, 1), None);
        agenda.scenarios.insert(3, Scenario { name: "soak".into(), ..Scenario::default() });
        agenda.scenarios[3] = agenda.scenarios[3].clone().with("time", "15m");
        let (runs, end) = done(&agenda, Duration::from_secs(25));
        let made = |name: &str| {
            runs.iter().filter(|run| run.scenario == name && run.ended.is_some()).count()
        };
        assert_eq!((made("soak"), end), (0, CampaignStep::OutOfTime));
        assert!(made("kills") > 8 && made("cuts") > 8, "{:?}", names(&runs));
    }

    #[test]
    fn a_failure_is_examined_while_there_is_time() {
        let agenda = agenda((1, 1), Some(2));
        let run = &agenda.initial_runs(&[])[3];
        let of = |spent, is_last| {
            let budget = agenda.examination(run, 2, Duration::from_secs(spent), is_last)?;
            Some((budget.replays, budget.shrink.as_secs()))
        };
        // Each of two failures gets a third of the 600 s for shrinking, and half of that for replays of 28 s each.
        assert_eq!(of(0, false), Some((3, 200)));
        assert_eq!(of(575, false), None, "no time for a run or two");
        assert_eq!(of(570, true), Some((0, 15)), "the time that no run fits into is used too");
    }

    #[test]
    fn failures_are_examined_after_the_first_round() {
        let runs = agenda((1, 1), Some(2)).initial_runs(&[failure()]);
        assert_eq!(names(&runs)[3..], ["cuts", "kills", "cuts", "kills", "cuts"]);
        let further: Vec<usize> = (0..=runs.len()).filter(|at| is_further(&runs, *at)).collect();
        assert_eq!(further, [6, 7]);
    }

    #[test]
    fn a_run_in_progress_is_awaited_and_not_restarted() {
        let agenda = agenda((1, 1), Some(1));
        let mut runs = agenda.initial_runs(&[]);
        let next = |runs: &[CampaignRun], busy: &[usize], spent| {
            agenda.next(runs, &busy.iter().copied().collect(), Duration::from_secs(spent), [1, 4])
        };
        assert_eq!(next(&runs, &[0], 0), CampaignStep::Execute(1));
        assert_eq!(next(&runs, &[0], 595), CampaignStep::Wait);
        runs.iter_mut().skip(1).for_each(|run| run.ended = Some(CampaignRunResult::default()));
        assert_eq!(next(&runs, &[0], 0), CampaignStep::Wait);
        assert_eq!(
            next(&runs, &[], 0),
            CampaignStep::Execute(0),
            "as when resuming a killed campaign"
        );
    }

    fn run(scenario: &str, expect: Option<&str>, exit: Option<u8>) -> CampaignRun {
        CampaignRun {
            scenario: scenario.into(),
            expect: expect.map(str::to_owned),
            ended: exit.map(|exit| CampaignRunResult { exit, ..CampaignRunResult::default() }),
            ..CampaignRun::default()
        }
    }

    #[test]
    fn a_known_failure_is_no_pass_and_is_allowed_until_it_expires() {
        let known = [known("a/b")];
        let of = |signature: &str, is_on: bool, today: &str| {
            let allowed = KnownFailurePolicy { is_on, today: today.into() };
            let ended = (Verdict::Violation, Some(1));
            let signatures: Vec<String> = signature.split(' ').map(str::to_owned).collect();
            run_exit(&run("kills", None, None), ended, &signatures, (&known, &allowed)).code()
        };
        assert_eq!(of("a/b c/d", true, "2026-12-17"), 1, "another failure besides the known one");
        assert_eq!(of("a/b", false, "2026-12-17"), 1);
        assert_eq!(of("a/b", true, "2026-12-17"), 3);
        assert_eq!(of("a/b", true, "2026-12-18"), 1);
        assert_eq!(of("a/c", true, "2026-12-17"), 1);
    }

    #[test]
    fn controls_count_by_their_expectation() {
        let of = |scenario, expect, verdict, code| {
            let run = run(scenario, Some(expect), None);
            run_exit(&run, (verdict, code), &[], (&[], &KnownFailurePolicy::default())).code()
        };
        assert_eq!(of("mutant", "violation", Verdict::Violation, Some(0)), 0);
        assert_eq!(
            of("mutant", "violation", Verdict::Pass, Some(3)),
            3,
            "the mutant was not detected"
        );
        assert_eq!(
            of("canary", "violation:canary", Verdict::Pass, Some(3)),
            70,
            "the checker is broken"
        );
        assert_eq!(of("canary", "violation:canary", Verdict::Error, Some(4)), 4);
        assert_eq!(of("clean", "pass", Verdict::Violation, Some(1)), 1);
        assert_eq!(of("clean", "pass", Verdict::Undecided, None), 4);
        let cut_off = |verdict| {
            let run = run("kills", None, None);
            run_exit(&run, (verdict, Some(143)), &[], (&[], &KnownFailurePolicy::default())).code()
        };
        assert_eq!(cut_off(Verdict::Undecided), 4, "the campaign itself was not interrupted");
        assert_eq!(cut_off(Verdict::Violation), 1, "a violation still counts");
    }

    #[test]
    fn missing_runs_are_listed_and_make_a_campaign_undecided() {
        let conclude = |runs: &[CampaignRun]| {
            let (exit, missing) = campaign_exit(runs);
            (exit.code(), missing.join("; "))
        };
        let canary = run("canary", Some("violation"), Some(0));
        assert_eq!(conclude(&[]), (3, "no runs were executed".into()));
        assert_eq!(conclude(&[run("kills", None, None)]), (3, "no runs were executed".into()));
        let kills = run("kills", None, Some(0));
        assert_eq!(
            conclude(&[canary.clone(), kills.clone(), run("kills", None, None)]),
            (0, "".into())
        );
        let cut = [canary, kills, run("cuts", None, None), run("mutant", Some("violation"), None)];
        let missing = "the scenario `cuts` did not run; the control `mutant` did not run";
        assert_eq!(conclude(&cut), (3, missing.into()));
        let failed = [run("kills", None, Some(1)), run("kills", None, Some(70))];
        assert_eq!(conclude(&failed).0, 1);
    }

    #[test]
    fn only_one_process_can_run_a_shard() {
        let runs = tempfile::tempdir().unwrap();
        let of = |index| lock(runs.path(), "n", Shard { index, of: 2 });
        let first = of(1).unwrap();
        assert!(of(1).unwrap_err().to_string().contains("is still running"));
        of(2).unwrap();
        drop(first);
        of(1).unwrap();
    }

    #[test]
    fn only_new_runs_are_searched_and_report_the_chosen_seed() {
        let usual = agenda((1, 1), Some(1));
        let searching = CampaignPlan { searches: true, ..usual.clone() };
        let new = CampaignRun { seed: 7, ..CampaignRun::default() };
        let control = CampaignRun { expect: Some("pass".into()), ..new.clone() };
        let again = CampaignRun { again: Some("a-run".into()), ..new.clone() };
        assert_eq!(
            [&new, &control, &again].map(|it| searching.is_searched(it)),
            [true, false, false]
        );
        assert!(!usual.is_searched(&new));
        let ended =
            Some(CampaignRunResult { chosen_seed: Some(9), ..CampaignRunResult::default() });
        assert_eq!((new.plan_seed(), CampaignRun { ended, ..new }.plan_seed()), (7, 9));
    }

    #[test]
    fn the_controls_without_faults_are_short_and_valid_at_any_rate() {
        for rate in ["60", "100", "200"] {
            let lengths = controls(&Scenario::default().with("rate", rate)).map(|control| {
                assert!(run_options::validate(&control.run_args(false)).is_ok(), "{control:?}");
                calm_plan(&control, 7).unwrap().map(|it| (it.time_ms, it.seed))
            });
            assert_eq!(lengths, [Some((1000, 7)), Some((1000, 7)), None]);
        }
    }
}
