//! Decides when enough runs have passed to call a failure fixed. Every command and the library use this one rule.
//!
//! The build that fails is run with new seeds until it has failed [`HITS`] times, in `n` runs. The other build must
//! then pass `3n` runs. Suppose that it fails at least as often, and deal out the runs in rounds of one and three. The
//! next failure is then the first build's with a chance of at most 1/4, whatever the rate. Five of those in a row have
//! a chance of at most 1/1024. The bound covers the whole procedure, so stopping early needs no correction.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::{Deserialize, Serialize};
use whitewater_checker::Verdict;
use whitewater_checker::internal::{
    Names, is_covered, violation_signatures, violation_signatures_as,
};
use whitewater_checker::run::ranking::{
    self, CheckLevel, KnownFinding, check_level, known_findings,
};
use whitewater_checker::store::rate::Rate;
use whitewater_checker::store::run_folder::RunRecord;
use whitewater_checker::store::statistics::Statistics;
use whitewater_history::analysis::CheckState;
use whitewater_history::internal::CRASHES;

use super::Measured;
use super::silence::Silence;
use super::symptoms::{file_of, is_same_failure, is_same_symptom};

/// The failures at which a rate counts as measured.
pub const HITS: u64 = 5;
/// An edit can make a bug rarer without fixing it. This many runs still catch one that 30% of the seeds hit.
pub const PASSES_MIN: u64 = 20;
/// A statement may miss by chance. If this many runs are undecided, and more than have passed, that is not chance.
const UNDECIDED_MAX: u64 = 6;
/// A build must complete this share of the failing build's operations. It is low, because a failing run ends before
/// most of its outages.
const SERVED_SHARE: f64 = 0.25;
/// A build's nodes may be silent for twice as long as the failing build's, and for this percentage of the time more.
const SILENT_MARGIN: u64 = 5;

/// The runs that must pass. With fewer than [`HITS`] failures, each round has more of them, for the same bound.
pub fn passes_needed(Rate { hits, runs }: Rate) -> u64 {
    let per_round = 1024f64.powf(1.0 / hits.clamp(1, HITS) as f64) - 1.0;
    // More failures than those only say how many runs five of them take.
    let rounds = runs as f64 * (HITS as f64 / hits as f64).min(1.0);
    ((rounds * per_round - 1e-6).ceil() as u64).max(PASSES_MIN)
}

/// The successful operations of each kind per second.
pub type Served = BTreeMap<String, u64>;

/// What the rule needs to know of one run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Observation {
    pub(super) violations: Vec<String>,
    pub(super) known: Vec<String>,
    /// The entries for known findings that have matched one.
    #[serde(default)]
    pub(super) known_by: Vec<String>,
    /// What earlier releases called its crashes.
    pub(super) aliases: Vec<String>,
    /// The names of the files in the server's command. `--a` and `--b` can replace such a script with one of another name.
    #[serde(default)]
    pub(super) scripts: Vec<String>,
    /// Why the run did not pass, if it did not.
    pub(super) doubt: Option<String>,
    /// The signatures of its undecided findings.
    pub(super) undecided: Vec<String>,
    /// The checks that examined something.
    pub(super) exercised: BTreeSet<String>,
    pub(super) operations_ok: BTreeMap<String, u64>,
    pub(super) duration_ms: u64,
    pub(super) silence: Silence,
}

impl Observation {
    pub fn new(folder: &Path, record: &RunRecord, statistics: &Statistics) -> Self {
        let own = Self::from_record(record);
        let entries = KnownFinding::read_all(folder).unwrap_or_default().into_iter();
        let mut known_by = Vec::from_iter(entries.map(|it| it.signature));
        known_by
            .retain(|entry| own.known.iter().chain(&own.aliases).any(|it| is_covered(entry, it)));
        let functions = statistics.functions.iter();
        Self {
            known_by,
            operations_ok: functions.map(|it| (it.function.clone(), it.counts.ok)).collect(),
            silence: Silence::of_run(folder, statistics),
            ..own
        }
    }

    /// Enough to look for a failure. To confirm a fix, use [`Self::new`], which also sees how well the run was served.
    pub fn from_record(record: &RunRecord) -> Self {
        let analysis = &record.analysis;
        let known = known_findings(analysis).into_iter().flat_map(|it| &it.findings);
        let undecided =
            ranking::ranked(analysis).into_iter().filter(|it| it.0.state == CheckState::Undecided);
        let exercised = analysis.checks.iter().filter(|it| it.state != CheckState::NotExercised);
        let files = record.environment.server_files.keys();
        Self {
            violations: violation_signatures(analysis),
            known: known.map(|it| it.anomaly.clone()).collect(),
            aliases: ranking::ranked(analysis)
                .into_iter()
                .flat_map(|it| Names::of(it).aliases)
                .collect(),
            scripts: files.filter_map(|it| Some(it.file_name()?.to_str()?.to_owned())).collect(),
            doubt: (record.verdict != Verdict::Pass)
                .then(|| whitewater_reports::sentences(record).1),
            undecided: undecided.map(ranking::full_signature).collect(),
            exercised: exercised.map(|it| it.name.clone()).collect(),
            duration_ms: record.duration_ms,
            ..Self::default()
        }
    }

    /// The signature that a failure has in this run. Marking the bug as known does not fix it.
    pub fn name_of(&self, signature: &str) -> Option<&String> {
        let mut all = self.violations.iter().chain(&self.known).chain(&self.aliases);
        all.find(|it| is_same_failure(signature, it) && self.may_share_file(signature, it))
    }

    fn may_share_file(&self, wanted: &str, found: &str) -> bool {
        let files = file_of(wanted).zip(file_of(found));
        files.is_none_or(|(wanted, found)| {
            wanted == found || self.scripts.iter().any(|it| it == found)
        })
    }

    /// What this run says about a failure of any build.
    pub fn shows(&self, signature: &str) -> Shown {
        let check = signature.split('/').next().unwrap_or_default();
        let is_service = check_level(check) == CheckLevel::Service;
        let is_related =
            |it: &String| is_covered(check, it) || is_service && it == "strength/outage";
        let is_examined =
            self.exercised.contains(check) || self.known.iter().any(|it| is_covered(check, it));
        let covering = self.known_by.iter().find(|it| is_covered(it, signature));
        match (self.violations.first(), self.doubt.clone()) {
            _ if self.name_of(signature).is_some() => Shown::Same,
            (Some(other), _) => Shown::Other(other.clone()),
            // An entry that covers this failure cannot also mean that a finding is an unrelated bug.
            _ if covering.is_some() => Shown::Suspect(format!(
                "it has a finding that is known as {}, like this failure, so remove or narrow that entry",
                covering.map_or("", |it| it)
            )),
            (None, Some(why)) if self.undecided.iter().any(is_related) => Shown::Suspect(why),
            (None, Some(why)) => Shown::Undecided(why),
            // Nor does removing the log line that revealed it. But a short run may never require progress.
            (None, None) if !is_examined && check != "liveness" => {
                Shown::Undecided(format!("the check `{check}` was not exercised"))
            }
            (None, None) => Shown::Passed,
        }
    }
}

/// What a run says about a failure of its own build. There, a crash at another line is another crash, and a known finding
/// is not the failure, because that was a violation under the same entries.
pub fn shown_again(record: &RunRecord, signature: &str) -> Shown {
    let mut found = violation_signatures_as(&record.analysis, &[signature]);
    // A simulated run has no analysis.
    found.extend(record.signature.clone().filter(|_| record.analysis.checks.is_empty()));
    // The short name of another crash is used only if it differs from that of the wanted one.
    let short = record.signature.as_ref().filter(|it| !is_covered(it, signature));
    match short.or(found.first()) {
        _ if found.iter().any(|it| is_same_symptom(signature, it)) => Shown::Same,
        Some(other) => Shown::Other(other.clone()),
        None if record.verdict == Verdict::Pass => Shown::Passed,
        None => Shown::Undecided(record.verdict.to_string()),
    }
}

/// What one run says about a failure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shown {
    Same,
    /// A violation with this other signature.
    Other(String),
    /// The failure's own check is undecided, so this may be a milder form of it.
    Suspect(String),
    Undecided(String),
    /// The program happened as written, and all checks held.
    Passed,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    Fixed,
    SameFailure,
    OtherFailure(String),
    CannotTell(String),
}

/// The runs of one build, each with another seed.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Tally {
    pub runs: u64,
    pub failed: u64,
    pub passed: u64,
    /// The number of runs with each other violation.
    pub others: BTreeMap<String, u64>,
    /// Why the latest undecided run was.
    #[serde(skip)]
    pub doubt: String,
    /// The known findings of the runs that passed.
    #[serde(skip)]
    pub known: BTreeSet<String>,
    /// If the failure is a crash, all others that it could be mistaken for, whether known or not.
    #[serde(skip)]
    pub(super) other_crashes: BTreeSet<String>,
    #[serde(skip)]
    is_suspect: bool,
    #[serde(skip)]
    operations_ok: BTreeMap<String, u64>,
    #[serde(skip)]
    duration_ms: u64,
    #[serde(skip)]
    pub(super) silence: Silence,
}

impl Tally {
    /// Counts a run that has `shown` this about the failure with `signature`.
    pub fn add(&mut self, signature: &str, shown: &Shown, run: &Observation) {
        self.runs += 1;
        let are_crashes = |it: &&String| is_covered(CRASHES, signature) && is_covered(CRASHES, it);
        let crashes = run.violations.iter().chain(&run.known).filter(are_crashes);
        // A new message does not move a crash to another file.
        let crashes = crashes.filter(|it| run.may_share_file(signature, it));
        self.other_crashes.extend(crashes.filter(|it| !is_same_failure(signature, it)).cloned());
        self.known.extend(run.known.iter().filter(|_| *shown == Shown::Passed).cloned());
        self.is_suspect |= matches!(shown, Shown::Suspect(_));
        match shown {
            Shown::Same => self.failed += 1,
            Shown::Passed => self.passed += 1,
            Shown::Other(signature) => *self.others.entry(signature.clone()).or_default() += 1,
            Shown::Suspect(why) | Shown::Undecided(why) => self.doubt = first_reason(why),
        }
        self.duration_ms += run.duration_ms;
        self.silence.add(run.silence);
        for (kind, count) in &run.operations_ok {
            *self.operations_ok.entry(kind.clone()).or_default() += count;
        }
    }

    fn per_second(&self, kind: &str) -> f64 {
        self.operations_ok
            .get(kind)
            .map_or(0.0, |it| *it as f64 * 1e3 / self.duration_ms.max(1) as f64)
    }

    pub fn served(&self) -> Served {
        let all = self.operations_ok.keys().map(|it| (it.clone(), self.per_second(it) as u64));
        // Only some seeds have the rarest operations.
        all.filter(|it| it.1 > 1).collect()
    }

    /// The answer for a build that must pass `needed` runs, or `None` while it needs more.
    pub fn answer(&self, needed: u64, failing: &Measured) -> Option<Answer> {
        let Self { runs, passed, doubt, .. } = self;
        let undecided = runs - passed;
        Some(match self.others.keys().next() {
            _ if self.failed > 0 => Answer::SameFailure,
            Some(other) => Answer::OtherFailure(other.clone()),
            _ if self.is_suspect => Answer::CannotTell(format!(
                "a run may have had a milder form of the failure: {doubt}"
            )),
            _ if undecided >= UNDECIDED_MAX && undecided > *passed => Answer::CannotTell(format!(
                "{undecided} of {runs} runs were undecided, and only a pass counts. The last one says: {doubt}"
            )),
            _ if *passed < needed => return None,
            None => match self.objection(failing) {
                Some(why) => Answer::CannotTell(format!("{passed} runs passed, but {why}")),
                None => Answer::Fixed,
            },
        })
    }

    /// How these runs differ from those of the failing build in a way that could hide the failure.
    fn objection(&self, failing: &Measured) -> Option<String> {
        let is_new =
            |it: &&String| !failing.other_crashes.iter().any(|then| is_same_failure(then, it));
        if let Some(crash) = self.other_crashes.intersection(&self.known).find(is_new) {
            return Some(format!(
                "a node had the known crash {crash}, and the build that failed did not. It may be the same bug with \
                 another message. If it is not, fix it too, or add it to `other_crashes` in the reproducer's [measured]"
            ));
        }
        // A server that answers few reads has few stale ones.
        let is_starved = |it: &(&String, &u64)| self.per_second(it.0) < SERVED_SHARE * *it.1 as f64;
        if let Some((kind, then)) = failing.served_per_second.iter().find(is_starved) {
            return Some(format!(
                "only {:.1} `{kind}` operations succeeded per second, against {then} on the build that failed. The \
                 server must serve its clients for the bug to show",
                self.per_second(kind)
            ));
        }
        let (now, then) = (self.silence.percent().unwrap_or(100), failing.silent_percent?);
        (now.saturating_sub(SILENT_MARGIN) > then.saturating_mul(2)).then(|| {
            format!(
                "running nodes gave no status for {now}% of the time, against {then}% on the build that failed. They \
                 must report it for the bug to show"
            )
        })
    }
}

/// Every round of a program repeats the reason, and the advice after it is for a program's author, who may weaken it.
fn first_reason(explanation: &str) -> String {
    explanation.split("; ").next().unwrap_or_default().trim_end_matches('.').into()
}
