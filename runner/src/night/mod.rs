//! A night: many scenarios under many seeds, made one after the other, with controls that say whether to believe it.
//!
//! Here, in plain functions of its name, its scenarios and what is done, is what it consists of, what comes next, and what it
//! comes to. First come the controls, without which nothing else means much; then seeds that failed in earlier nights; then
//! new ones, each scenario in turn. All seeds follow from the night's name, so parts of a night never do the same, and a night
//! that was killed goes on with the same list.

pub(crate) mod earlier;
pub(crate) mod shard;

use std::collections::BTreeSet;
use std::fs::{self, File, TryLockError};
use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use whitewater_checker::Verdict;
use whitewater_checker::run_folder::night::{Known, NightRecord, NightRun, Shard};

use crate::configuration::{CONTROLS, Scenario};
use crate::exit::{Exit, Refusal};
use crate::flags::CANARY;
use crate::nemesis::PARTITION;

/// What a run takes beside its faults: start, recovery, last reads, check and report.
const BESIDE_FAULTS: Duration = Duration::from_secs(8);
/// A failure is tried again at most so often for its rate.
const REPLAYS_MAX: u32 = 10;
/// So many runs of a scenario that could not be carried out are enough, where none could.
const HOPELESS: usize = 3;
/// Seeds stay below it, so that a person can type them.
const SEED_END: u64 = 100_000_000;

#[derive(Clone, Debug)]
pub(crate) struct Agenda {
    pub(crate) night: String,
    pub(crate) shard: Shard,
    /// Those of the profile, and the controls of every night.
    pub(crate) scenarios: Vec<Scenario>,
    /// New seeds for each scenario; `None`: as many as there is time for.
    pub(crate) seeds: Option<u32>,
    pub(crate) time_budget: Duration,
    /// The plans of new runs are chosen among several.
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
pub(crate) enum Step {
    Make(usize),
    Add(Box<NightRun>),
    Wait,
    Done,
    OutOfTime,
}

/// How a failure is looked into: how often it fails again, and which smallest plan still does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Examination {
    /// The run that failed, by its place in the list.
    pub(crate) at: usize,
    pub(crate) replays: u32,
    pub(crate) shrink: Duration,
}

/// A number that stands for words, the same in every build.
fn mark(words: &[&str]) -> u64 {
    crc32fast::hash(words.join("\0").as_bytes()).into()
}

/// The controls of every night: a server that is left in peace passes, a violation is told where the checker was told to
/// find one, and a planted bug is found. The first two are runs of the server under test, as `like` has it.
pub(crate) fn controls(like: &Scenario) -> [Scenario; 3] {
    let calm = |name: &str, expect: &str| {
        let mut scenario = like.clone();
        // What is measured under faults is no measure of a run without.
        for key in ["slo", "mutant", "workload", "snapshot_entries"] {
            scenario.settings.remove(key);
        }
        scenario.name = name.to_owned();
        scenario.with("faults", "none").with("time", "5s").with("expect", expect)
    };
    let [canary, clean, mutant] = CONTROLS;
    let planted = Scenario { name: mutant.to_owned(), ..Scenario::default() };
    [
        calm(canary, "violation:canary").with("mutant", CANARY).with("keep_data", "never"),
        calm(clean, "pass"),
        // The one that real clusters show within a second of the first cut.
        planted
            .with("mutant", "leader-local-read")
            .with("faults", PARTITION.name)
            .with("time", "8s")
            .with("fail_fast", "any")
            .with("keep_data", "never")
            .with("expect", "violation"),
    ]
}

impl Agenda {
    pub(crate) fn scenario(&self, name: &str) -> Option<&Scenario> {
        self.scenarios.iter().find(|scenario| scenario.name == name)
    }

    /// A control is the same every night, and what failed is tried again as it was.
    pub(crate) fn is_searched(&self, run: &NightRun) -> bool {
        self.searches && is_new(run)
    }

    fn seed(&self, scenario: &str, round: u32) -> u64 {
        mark(&[&self.night, scenario]) % SEED_END + u64::from(round)
    }

    /// The names of the scenarios that are no controls.
    fn ordinary(&self) -> impl Iterator<Item = &str> {
        let ordinary = self.scenarios.iter().filter(|scenario| scenario.expect().is_none());
        ordinary.map(|scenario| scenario.name.as_str())
    }

    /// New runs of this part, in order and without an end: in each round every scenario once, by another part each time.
    fn new_runs(&self) -> impl Iterator<Item = (u32, NightRun)> + '_ {
        let ordinary: Vec<&str> = self.ordinary().collect();
        let (count, of) = (ordinary.len() as u64, u64::from(self.shard.of));
        let mine = u64::from(self.shard.index) - 1;
        // After so many runs each part has had as many as the others; then all move on by one, or a part would never
        // see some of the scenarios.
        let turn = (1..=of).map(|times| times * count).find(|runs| runs % of == 0).unwrap_or(1);
        let rounds = 0..if ordinary.is_empty() { 0 } else { u32::MAX };
        rounds.flat_map(move |round| {
            let is_mine = |(place, _): &(u64, &str)| {
                let number = place + u64::from(round) * count;
                (number + number / turn.max(1)) % of == mine
            };
            let mine: Vec<_> = (0u64..).zip(ordinary.iter().copied()).filter(is_mine).collect();
            mine.into_iter().map(move |(_, name)| {
                let seed = self.seed(name, round);
                (round, NightRun { scenario: name.to_owned(), seed, ..NightRun::default() })
            })
        })
    }

    pub(crate) fn first(&self, earlier: &[Failure]) -> Vec<NightRun> {
        let controls = self.scenarios.iter().filter_map(|scenario| {
            let expect = Some(scenario.expect()?.to_owned());
            // Each part has its own: it may run on a machine of its own.
            let seed = self.seed(&scenario.name, self.shard.index);
            Some(NightRun { scenario: scenario.name.clone(), seed, expect, ..NightRun::default() })
        });
        let again = earlier.iter().map(|failure| NightRun {
            scenario: failure.scenario.clone(),
            seed: failure.seed,
            again: Some(failure.run.clone()),
            again_signature: failure.signature.clone(),
            ..NightRun::default()
        });
        let mut new = self.wanted();
        if new.is_empty() && self.seeds.is_none() {
            // More parts than scenarios: every part has something to do.
            new.extend(self.new_runs().next().map(|(_, run)| run));
        }
        controls.chain(again).chain(new).collect()
    }

    /// The new runs that were asked for; where no number was, those of the first round.
    fn wanted(&self) -> Vec<NightRun> {
        let rounds = self.seeds.unwrap_or(1);
        self.new_runs().take_while(|(round, _)| *round < rounds).map(|(_, run)| run).collect()
    }

    /// Adds what a night that goes on is to do beyond what it was begun with.
    pub(crate) fn complete(&self, runs: &mut Vec<NightRun>) {
        let is_there = |new: &NightRun| {
            runs.iter().any(|run| (&run.scenario, run.seed) == (&new.scenario, new.seed))
        };
        let more: Vec<_> = self.wanted().into_iter().filter(|run| !is_there(run)).collect();
        runs.extend(more);
    }

    /// The failure to look into before new seeds are tried: the first of a signature that nobody knows and that was not
    /// looked into yet. It takes half of the time that is left, so that none takes everything.
    pub(crate) fn examination(
        &self,
        (runs, known): (&[NightRun], &[Known]),
        examined: &BTreeSet<usize>,
        spent: Duration,
    ) -> Option<Examination> {
        let signature = |run: &NightRun| run.ended.as_ref()?.signature.clone();
        let mut done: BTreeSet<Option<String>> =
            examined.iter().filter_map(|at| runs.get(*at)).map(signature).collect();
        done.extend(known.iter().map(|known| Some(known.signature.clone())));
        let is_open = |run: &NightRun| {
            let has_failed =
                run.ended.as_ref().is_some_and(|ended| ended.verdict == Verdict::Violation);
            has_failed && run.expect.is_none() && !done.contains(&signature(run))
        };
        let at = runs.iter().position(is_open)?;
        let time = self.time_budget.saturating_sub(spent) / 4;
        let takes = self.takes(&runs[at]).as_secs().max(1);
        let replays = u32::try_from(time.as_secs() / takes).unwrap_or(REPLAYS_MAX);
        let replays = replays.min(REPLAYS_MAX);
        (replays > 0).then_some(Examination { at, replays, shrink: time })
    }

    /// What could be added to the list: the next run of each scenario that still has a chance.
    fn further(&self, runs: &[NightRun]) -> Vec<NightRun> {
        if self.seeds.is_some() {
            return Vec::new();
        }
        let hopeful: BTreeSet<&str> =
            self.ordinary().filter(|name| !is_hopeless(runs, name)).collect();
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

    fn takes(&self, run: &NightRun) -> Duration {
        self.scenario(&run.scenario).map(Scenario::time).unwrap_or_default() + BESIDE_FAULTS
    }

    /// What comes next, so long after the beginning. `busy`: the runs that are under way.
    pub(crate) fn next(&self, runs: &[NightRun], busy: &BTreeSet<usize>, spent: Duration) -> Step {
        let has_room = |run: &NightRun| spent + self.takes(run) <= self.time_budget;
        let is_open = |(at, run): &(usize, &NightRun)| run.ended.is_none() && !busy.contains(at);
        let mut open = runs.iter().enumerate().filter(is_open).peekable();
        let is_left = open.peek().is_some();
        // One that is too long for what is left keeps no shorter one from being made.
        if let Some((at, _)) = open.find(|(_, run)| has_room(run)) {
            return Step::Make(at);
        }
        let mut more = self.further(runs).into_iter().peekable();
        match more.peek().cloned().filter(|_| more.any(|run| has_room(&run))) {
            Some(run) => Step::Add(Box::new(run)),
            None if !busy.is_empty() => Step::Wait,
            None if is_left => Step::OutOfTime,
            None => Step::Done,
        }
    }
}

/// Whether none of the new runs of a scenario could be carried out, and there were enough of them: a server that ends as it
/// starts would fill the night with runs that say the same.
fn is_hopeless(runs: &[NightRun], scenario: &str) -> bool {
    let own = runs.iter().filter(|run| run.scenario == scenario && is_new(run));
    let mut ended = own.filter_map(|run| run.ended.as_ref());
    ended.clone().count() >= HOPELESS && ended.all(|ended| ended.failed.is_some())
}

/// Whether a run is neither a control nor one of an earlier night made again.
fn is_new(run: &NightRun) -> bool {
    run.expect.is_none() && run.again.is_none()
}

/// Whether a run is a further new seed of a scenario that had one tonight: before that goes on, failures are looked into.
pub(crate) fn is_further(runs: &[NightRun], at: usize) -> bool {
    let own = runs.get(at).filter(|run| is_new(run));
    let is_same = |own: &NightRun, run: &NightRun| is_new(run) && run.scenario == own.scenario;
    own.is_some_and(|own| runs[..at].iter().any(|run| is_same(own, run)))
}

/// Failures that somebody knows of, and what they are worth tonight.
#[derive(Clone, Debug, Default)]
pub(crate) struct Allowed {
    /// They count as undecided until they expire.
    pub(crate) is_on: bool,
    /// `2026-12-17`: days in this form are in order as texts.
    pub(crate) today: String,
}

impl Allowed {
    /// Whether all that a run found is known, and has not expired: one failure hides no other.
    fn covers(&self, known: &[Known], signatures: &[String]) -> bool {
        let is_known =
            |signature: &String| known.iter().any(|known| known.covers(signature, &self.today));
        self.is_on && !signatures.is_empty() && signatures.iter().all(is_known)
    }
}

/// What a run counts as. `code`: its exit code; `None`: a signal ended it. `signatures`: of everything that it found.
pub(crate) fn of_run(
    run: &NightRun,
    (verdict, code): (Verdict, Option<u8>),
    signatures: &[String],
    (known, allowed): (&[Known], &Allowed),
) -> Exit {
    let exit = match code.and_then(Exit::of_code) {
        // What a run found stands, also where a signal ended it, or a full disk kept it from its report.
        _ if verdict == Verdict::Violation && run.expect.is_none() => Exit::Violation,
        // Nobody asked the night to end: the machine ended the run, or its time was over.
        None | Some(Exit::Interrupted | Exit::Terminated) => Exit::Environment,
        Some(exit) => exit,
    };
    match exit {
        // A violation is found whenever the checker is told to find one, or the checker is blind.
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

pub(crate) fn of_night(runs: &[NightRun]) -> (Exit, Vec<String>) {
    let ended = runs.iter().filter_map(|run| Some((&run.scenario, run.ended.as_ref()?)));
    let mut told: BTreeSet<&String> = ended.clone().map(|(scenario, _)| scenario).collect();
    let mut missing = Vec::new();
    if told.is_empty() {
        missing.push("no run was made".to_owned());
    } else {
        for run in runs.iter().filter(|run| told.insert(&run.scenario)) {
            let what = if run.expect.is_some() { "the control" } else { "a run of" };
            missing.push(format!("{what} `{}` was not made", run.scenario));
        }
    }
    let exits = ended.map(|(_, ended)| Exit::of_code(ended.exit).unwrap_or(Exit::Internal));
    let undecided = missing.iter().map(|_| Exit::Undecided);
    (Exit::worst(exits.chain(undecided)), missing)
}

/// What the name of a part's lock ends in. It stands beside the part's record, which is replaced each time that it is written.
pub(crate) const LOCK: &str = "held";

/// Keeps others from making this part of the night, until the value is dropped.
pub(crate) fn lock(runs_dir: &Path, night: &str, shard: Shard) -> anyhow::Result<File> {
    let path = NightRecord::path(runs_dir, night, shard).with_extension(LOCK);
    let made = fs::create_dir_all(path.parent().unwrap_or(runs_dir))
        .and_then(|()| File::options().create(true).append(true).open(&path));
    let file = made.with_context(|| format!("write {}", path.display()))?;
    // Where a file system has no locks, nobody can tell.
    if matches!(file.try_lock(), Err(TryLockError::WouldBlock)) {
        let text = format!(
            "part {shard} of night {night} is still going on: wait for it, or end it first"
        );
        return Err(Refusal::Usage(text).into());
    }
    Ok(file)
}

#[cfg(test)]
mod tests {
    use whitewater_checker::run_folder::night::NightRunEnd;

    use super::*;

    fn agenda((index, of): (u32, u32), seeds: Option<u32>) -> Agenda {
        let scenario = |name: &str| Scenario { name: name.into(), ..Scenario::default() };
        let kills = scenario("kills").with("time", "20s");
        let mut scenarios = controls(&kills).to_vec();
        scenarios.extend([kills, scenario("cuts").with("time", "20s")]);
        let time_budget = Duration::from_secs(600);
        Agenda {
            night: "n".into(),
            shard: Shard { index, of },
            scenarios,
            seeds,
            time_budget,
            searches: false,
        }
    }

    fn failure() -> Failure {
        Failure { scenario: "cuts".into(), seed: 7, run: "r".into(), signature: None }
    }

    fn known(signature: &str) -> Known {
        let [signature, owner, link, expires] = [signature, "me", "", "2026-12-17"].map(Into::into);
        Known { signature, owner, link, expires }
    }

    fn names(runs: &[NightRun]) -> Vec<&str> {
        runs.iter().map(|run| run.scenario.as_str()).collect()
    }

    /// What a part does where every run takes so long, and stops with.
    fn done(agenda: &Agenda, each: Duration) -> (Vec<NightRun>, Step) {
        done_without(agenda, each, &[])
    }

    /// The same, where runs of these scenarios cannot be carried out.
    fn done_without(agenda: &Agenda, each: Duration, broken: &[&str]) -> (Vec<NightRun>, Step) {
        let mut runs = agenda.first(&[]);
        let mut spent = Duration::ZERO;
        loop {
            match agenda.next(&runs, &BTreeSet::new(), spent) {
                Step::Make(at) => {
                    let is_broken = broken.contains(&runs[at].scenario.as_str());
                    let failed = is_broken.then(|| "exit code 4".to_owned());
                    runs[at].ended = Some(NightRunEnd { failed, ..NightRunEnd::default() });
                    spent += each;
                }
                Step::Add(run) => runs.push(*run),
                end => return (runs, end),
            }
        }
    }

    #[test]
    fn a_night_begins_with_its_controls_then_failures_then_new_seeds() {
        let first = agenda((1, 1), None).first(&[failure()]);
        assert_eq!(names(&first), ["canary", "clean", "mutant", "cuts", "kills", "cuts"]);
        assert_eq!((first[3].seed, first[3].again.as_deref()), (7, Some("r")));
        let expect: Vec<_> = first.iter().filter_map(|run| run.expect.as_deref()).collect();
        assert_eq!(expect, ["violation:canary", "pass", "violation"]);
        assert_eq!(first, agenda((1, 1), None).first(&[failure()]));
    }

    #[test]
    fn parts_do_together_what_one_would_do_alone_and_nothing_twice() {
        let new = |runs: Vec<NightRun>| -> Vec<(String, u64)> {
            let runs = runs.into_iter().filter(|run| run.expect.is_none());
            runs.map(|run| (run.scenario, run.seed)).collect()
        };
        let mut alone = new(agenda((1, 1), Some(6)).first(&[]));
        alone.sort();
        assert_eq!(alone.len(), 12);
        for of in [2, 3, 5, 7] {
            let parts = (1..=of).flat_map(|index| new(agenda((index, of), Some(6)).first(&[])));
            let mut parts: Vec<_> = parts.collect();
            parts.sort();
            assert_eq!(parts, alone, "{of} parts");
        }
        // None has more than one run more than another, and each sees each scenario in the long run.
        for (of, seeds) in [(4, 2), (3, 5), (8, 3)] {
            let count = |index| new(agenda((index, of), Some(seeds)).first(&[])).len();
            let counts: BTreeSet<usize> = (1..=of).map(count).collect();
            assert!(counts.last().unwrap() - counts.first().unwrap() <= 1, "{of}: {counts:?}");
        }
        let part = new(agenda((1, 2), Some(6)).first(&[]));
        assert_eq!(part.iter().filter(|(name, _)| name == "kills").count(), 3);
        assert!(
            names(&agenda((5, 7), None).first(&[])).len() > 3,
            "every part has something to do"
        );
    }

    #[test]
    fn a_night_fills_its_time_and_ends_with_its_seeds() {
        let (runs, end) = done(&agenda((1, 1), None), Duration::from_secs(25));
        // 600 s: the last begins with 28 s to go.
        assert_eq!((runs.len(), end), (23, Step::Done));
        let seeds: BTreeSet<_> = runs.iter().map(|run| (&run.scenario, run.seed)).collect();
        assert_eq!(seeds.len(), runs.len(), "no seed twice");
        let (runs, end) = done(&agenda((1, 1), Some(2)), Duration::from_secs(25));
        assert_eq!((runs.len(), end), (7, Step::Done));
        let (runs, end) = done(&agenda((1, 1), Some(200)), Duration::from_secs(25));
        assert_eq!(
            (runs.iter().filter(|run| run.ended.is_some()).count(), end),
            (23, Step::OutOfTime)
        );
    }

    #[test]
    fn a_scenario_that_cannot_be_carried_out_does_not_fill_the_night() {
        let made = |broken: &[&str]| {
            let (runs, end) = done_without(&agenda((1, 1), None), Duration::from_secs(1), broken);
            let count = |name: &str| runs.iter().filter(|run| run.scenario == name).count();
            (count("kills"), count("cuts"), end)
        };
        let (kills, cuts, _) = made(&["kills"]);
        assert_eq!(kills, HOPELESS);
        assert!(cuts > 500, "{cuts}");
        assert_eq!(made(&["kills", "cuts"]), (HOPELESS, HOPELESS, Step::Done));
    }

    #[test]
    fn a_night_that_goes_on_takes_the_seeds_that_are_asked_for_now() {
        let mut runs = agenda((1, 1), Some(1)).first(&[]);
        assert_eq!(runs.len(), 5);
        agenda((1, 1), Some(3)).complete(&mut runs);
        assert_eq!(names(&runs)[3..], ["kills", "cuts", "kills", "cuts", "kills", "cuts"]);
        assert_eq!(runs, agenda((1, 1), Some(3)).first(&[]));
        agenda((1, 1), Some(3)).complete(&mut runs);
        assert_eq!(runs.len(), 9, "nothing twice");
    }

    #[test]
    fn a_run_that_is_too_long_keeps_no_other_one_from_being_made() {
        let mut agenda = agenda((1, 1), None);
        agenda.scenarios.insert(3, Scenario { name: "soak".into(), ..Scenario::default() });
        agenda.scenarios[3] = agenda.scenarios[3].clone().with("time", "15m");
        let (runs, end) = done(&agenda, Duration::from_secs(25));
        let made = |name: &str| {
            runs.iter().filter(|run| run.scenario == name && run.ended.is_some()).count()
        };
        assert_eq!((made("soak"), end), (0, Step::OutOfTime));
        assert!(made("kills") > 8 && made("cuts") > 8, "{:?}", names(&runs));
    }

    #[test]
    fn one_failure_of_a_kind_is_looked_into_while_there_is_time() {
        let agenda = agenda((1, 1), Some(2));
        let mut runs = agenda.first(&[]);
        for (at, signature) in [(0, "canary/canary"), (3, "a/b"), (4, "a/b"), (5, "c/d")] {
            let (verdict, signature) = (Verdict::Violation, Some(signature.to_owned()));
            runs[at].ended = Some(NightRunEnd { verdict, signature, ..NightRunEnd::default() });
        }
        let of = |examined: &[usize], known: &[Known], spent| {
            let examined = examined.iter().copied().collect();
            agenda.examination((&runs, known), &examined, Duration::from_secs(spent))
        };
        // 600 s, of which a quarter is for replays of 28 s each, and as much for a smaller plan.
        let first = Examination { at: 3, replays: 5, shrink: Duration::from_secs(150) };
        assert_eq!(of(&[], &[], 0), Some(first));
        assert_eq!(of(&[3], &[], 0).map(|it| it.at), Some(5), "the other one is the same bug");
        assert_eq!(of(&[3, 5], &[], 0), None);
        assert_eq!(of(&[], &[], 500), None, "no time for a single replay");
        assert_eq!(of(&[], &[known("a/b")], 0).map(|it| it.at), Some(5));
    }

    #[test]
    fn failures_are_looked_into_once_each_scenario_had_a_new_seed() {
        let runs = agenda((1, 1), Some(2)).first(&[failure()]);
        assert_eq!(names(&runs)[3..], ["cuts", "kills", "cuts", "kills", "cuts"]);
        let further: Vec<usize> = (0..=runs.len()).filter(|at| is_further(&runs, *at)).collect();
        assert_eq!(further, [6, 7]);
    }

    #[test]
    fn a_run_under_way_is_not_begun_again_and_is_waited_for() {
        let agenda = agenda((1, 1), Some(1));
        let mut runs = agenda.first(&[]);
        let next = |runs: &[NightRun], busy: &[usize], spent| {
            agenda.next(runs, &busy.iter().copied().collect(), Duration::from_secs(spent))
        };
        assert_eq!(next(&runs, &[0], 0), Step::Make(1));
        assert_eq!(next(&runs, &[0], 595), Step::Wait);
        runs.iter_mut().skip(1).for_each(|run| run.ended = Some(NightRunEnd::default()));
        assert_eq!(next(&runs, &[0], 0), Step::Wait);
        assert_eq!(next(&runs, &[], 0), Step::Make(0), "as after a night that was killed");
    }

    fn run(scenario: &str, expect: Option<&str>, exit: Option<u8>) -> NightRun {
        NightRun {
            scenario: scenario.into(),
            expect: expect.map(str::to_owned),
            ended: exit.map(|exit| NightRunEnd { exit, ..NightRunEnd::default() }),
            ..NightRun::default()
        }
    }

    #[test]
    fn a_known_failure_is_no_pass_and_is_allowed_until_it_expires() {
        let known = [known("a/b")];
        let of = |signature: &str, is_on: bool, today: &str| {
            let allowed = Allowed { is_on, today: today.into() };
            let ended = (Verdict::Violation, Some(1));
            let signatures: Vec<String> = signature.split(' ').map(str::to_owned).collect();
            of_run(&run("kills", None, None), ended, &signatures, (&known, &allowed)).code()
        };
        assert_eq!(of("a/b c/d", true, "2026-12-17"), 1, "another failure beside the known one");
        assert_eq!(of("a/b", false, "2026-12-17"), 1);
        assert_eq!(of("a/b", true, "2026-12-17"), 3);
        assert_eq!(of("a/b", true, "2026-12-18"), 1);
        assert_eq!(of("a/c", true, "2026-12-17"), 1);
    }

    #[test]
    fn controls_count_by_what_they_are_for() {
        let of = |scenario, expect, verdict, code| {
            let run = run(scenario, Some(expect), None);
            of_run(&run, (verdict, code), &[], (&[], &Allowed::default())).code()
        };
        assert_eq!(of("mutant", "violation", Verdict::Violation, Some(0)), 0);
        assert_eq!(
            of("mutant", "violation", Verdict::Pass, Some(3)),
            3,
            "a planted bug was missed"
        );
        assert_eq!(of("canary", "violation:canary", Verdict::Pass, Some(3)), 70, "a blind checker");
        assert_eq!(of("canary", "violation:canary", Verdict::Error, Some(4)), 4);
        assert_eq!(of("clean", "pass", Verdict::Violation, Some(1)), 1);
        assert_eq!(of("clean", "pass", Verdict::Undecided, None), 4);
        let cut_off = |verdict| {
            let run = run("kills", None, None);
            of_run(&run, (verdict, Some(143)), &[], (&[], &Allowed::default())).code()
        };
        assert_eq!(cut_off(Verdict::Undecided), 4, "nobody asked the night itself to end");
        assert_eq!(cut_off(Verdict::Violation), 1, "what it had found stands");
    }

    #[test]
    fn what_was_not_reached_makes_a_night_undecided_and_is_named() {
        let night = |runs: &[NightRun]| {
            let (exit, missing) = of_night(runs);
            (exit.code(), missing.join("; "))
        };
        let canary = run("canary", Some("violation"), Some(0));
        assert_eq!(night(&[]), (3, "no run was made".into()));
        assert_eq!(night(&[run("kills", None, None)]), (3, "no run was made".into()));
        let kills = run("kills", None, Some(0));
        assert_eq!(
            night(&[canary.clone(), kills.clone(), run("kills", None, None)]),
            (0, "".into())
        );
        let cut = [canary, kills, run("cuts", None, None), run("mutant", Some("violation"), None)];
        let missing = "a run of `cuts` was not made; the control `mutant` was not made";
        assert_eq!(night(&cut), (3, missing.into()));
        let failed = [run("kills", None, Some(1)), run("kills", None, Some(70))];
        assert_eq!(night(&failed).0, 1);
    }

    #[test]
    fn a_part_is_made_by_one_process_at_a_time() {
        let runs = tempfile::tempdir().unwrap();
        let of = |index| lock(runs.path(), "n", Shard { index, of: 2 });
        let first = of(1).unwrap();
        assert!(of(1).unwrap_err().to_string().contains("is still going on"));
        of(2).unwrap();
        drop(first);
        of(1).unwrap();
    }

    #[test]
    fn only_new_runs_are_searched_for_and_told_by_the_seed_that_was_chosen() {
        let usual = agenda((1, 1), Some(1));
        let searching = Agenda { searches: true, ..usual.clone() };
        let new = NightRun { seed: 7, ..NightRun::default() };
        let control = NightRun { expect: Some("pass".into()), ..new.clone() };
        let again = NightRun { again: Some("a-run".into()), ..new.clone() };
        assert_eq!(
            [&new, &control, &again].map(|it| searching.is_searched(it)),
            [true, false, false]
        );
        assert!(!usual.is_searched(&new));
        let ended = Some(NightRunEnd { chosen_seed: Some(9), ..NightRunEnd::default() });
        assert_eq!((new.plan_seed(), NightRun { ended, ..new }.plan_seed()), (7, 9));
    }
}
