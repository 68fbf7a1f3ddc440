//! The `strength` and `failover` checks: did the run do enough for a pass to be meaningful?
//!
//! The plan states the requirements, and these checks compare them with the recording. A shortfall
//! makes the run undecided. It is never a violation.

pub(super) mod contention;
pub(crate) mod outage;
pub(super) mod required_faults;

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::availability::Availability;
use super::leader_changes::replaced;
use contention::{CONTENDED_MIN, contended};
pub use required_faults::RequiredFault;
use whitewater_history::analysis::{CheckState, Finding};
use whitewater_history::history::{History, OperationKind, Outcome};
use whitewater_history::internal::{Assessment, Heading, Problem, Remedy, Setting, grouped, times};

use super::{Observed, began_ns, facts, phases};
use crate::recording::fact::Fact;
use crate::recording::fault::{FaultRecord, FaultStatus, Scope};
use crate::recording::legacy::fault_words;
use crate::recording::skip::SkipCause;
use crate::recording::stored_fault::StoredFault;
use crate::store::run_folder::PLAN;
use required_faults::shortfalls;

/// The run met the pass criteria. With transactions, at least 20 committed ones of several steps must also overlap
/// in time with another, on a key that one of the two writes.
const HEADING: Heading = Heading::new("strength", "the run did enough for a meaningful pass");
/// After a fault that took out the leader, another node became leader. Needs `[status]`.
const FAILOVER: Heading = Heading::new("failover", "leaders hit by faults were replaced");
/// The maximum number of skipped faults that a finding lists.
const SKIPPED_SHOWN_MAX: usize = 5;
/// For a slow server, the minimum during the faults drops to 1/n of its fault-free throughput.
/// Below that, the cluster was down most of the time.
const UNDISTURBED_SHARE: f64 = 5.0;
/// The minimum is never reduced below this number of operations.
const DURING_LEAST: u64 = 50;

/// The conditions for a meaningful pass, stored in the `requirements` field of `plan.json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Requirements {
    /// The minimum number of successful operations of each kind (`read`, `write`, `cas`, …) before,
    /// during and after the faults. The kind `custom` counts all operations of a user's model.
    pub operations_ok_min: BTreeMap<String, PhaseMinimum>,
    /// The requested fault families. Each must have an observed effect at least once.
    pub fault_kinds: Vec<String>,
    /// Further requirements for each family. Older plans do not have this field.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub families: BTreeMap<String, FamilyMinimum>,
    /// Whether at least one effective fault of any family must hit the leader. Only older plans set
    /// this. Newer ones use [`Requirements::families`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub leader_hit: bool,
    /// Whether at least one effective fault of any family must spare the leader.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub leader_spared: bool,
    /// Whether a new leader must be elected after a fault has hit the leader.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub leader_replaced: bool,
}

/// The requirements for the effective faults of one family.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FamilyMinimum {
    /// Whether at least one must hit the current leader.
    pub leader_hit: bool,
    /// Whether at least one must spare the current leader.
    pub leader_spared: bool,
}

/// The minimum numbers of successful operations of one kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PhaseMinimum {
    /// Before the first fault (phases `start` and `warm-up`).
    pub before: u64,
    /// In the `faults` phase. The minimum is reduced for a server that is already slow in
    /// `warm-up`.
    pub during: u64,
    /// From phase `recovery` on.
    pub after: u64,
}

/// The requirements of a run, as far as they are known.
#[derive(Clone, Debug, Default)]
pub(crate) enum RunRequirements {
    /// There are none: the input is a plain history, or the plan states no requirements.
    #[default]
    Nothing,
    /// The input is a run whose plan is missing.
    Unknown,
    For(Requirements),
}

/// Compares the run with its requirements.
pub(crate) fn strength(observed: &Observed) -> Assessment {
    let required = match &observed.requirements {
        RunRequirements::For(required) => required,
        RunRequirements::Nothing => {
            return HEADING.not_exercised(
                &format!("no {PLAN} with requirements"),
                "whitewater run, whose plan states the requirements",
            );
        }
        RunRequirements::Unknown => {
            let summary = "the requirements of the run are unknown".to_owned();
            let unknown = finding(format!(
                "The requirements of the run are unknown because {PLAN} is missing. Restore the \
                 file, or run again."
            ));
            return HEADING.result(CheckState::Undecided, summary, vec![unknown]);
        }
    };
    let counts = Counts::of(observed.history());
    let mut reasons = Vec::from_iter(too_little_contention(required, &counts));
    reasons.extend(without_effect(required, observed));
    reasons.extend(leader_spared_or_hit(required, &observed.faults).into_iter().map(weakness));
    let lacking = shortfalls(&observed.required_faults, &observed.stored_faults, observed);
    reasons.extend(lacking.iter().map(|(text, _)| weakness(text.clone())));
    let served = Availability::measure(observed);
    let (too_few, unavailable) = (too_few(required, &counts), served.and_then(|it| it.shortfall()));
    let is_short = unavailable.is_some() || too_few.iter().any(|it| !it.has_other_cause);
    let mut times = lacking.iter().filter_map(|it| it.1).map(Some).chain(is_short.then_some(None));
    let clients = observed.history().filter(|_| !observed.is_without_clients);
    let outage = times.find_map(|during| outage::outage(clients?, observed.timeline(), during));
    HEADING
        .holds(summary(required, &counts, &observed.faults, served))
        .with(outage.map(|it| Problem::new(CheckState::Undecided, it)))
        .with(too_few)
        .with(reasons)
        .with(skipped(required, &observed.stored_faults))
        .with(unavailable.map(weakness))
}

/// Checks that a new leader was elected after a fault hit the leader. Election bugs cannot show up
/// otherwise.
pub(crate) fn failover(observed: &Observed) -> Assessment {
    // If the leader is unknown, any fault may have hit it.
    let is_hit = |fault: &&FaultRecord| fault.effective && fault.leader_hit != Some(false);
    let hits: Vec<&FaultRecord> = observed.faults.iter().filter(is_hit).collect();
    let Some(since_ns) = hits.iter().filter_map(|fault| fault.started_at_ns).min() else {
        return FAILOVER
            .not_exercised("no fault hit a leader", "a fault on the leader")
            .advising([Setting::Faults.set_to("kill,pause,partition"), Setting::Time.raise()]);
    };
    let longer = [Setting::Election.raise(), Setting::Time.raise()];
    let Some(count) = replaced(&observed.reliable_polls().unwrap_or_default(), since_ns) else {
        return FAILOVER
            .not_exercised("the target does not report its leader", "a status")
            .needing(Remedy::Status)
            .advising([Setting::Status.give()]);
    };
    let mut findings = Vec::new();
    if count == 0 {
        if !matches!(&observed.requirements, RunRequirements::For(required) if required.leader_replaced)
        {
            return FAILOVER
                .not_exercised(
                    "no leader was ever replaced",
                    "faults that outlast an election, or more faults",
                )
                .advising(longer);
        }
        let lasted = |it: &&FaultRecord| it.healed_at_ns?.checked_sub(it.started_at_ns?);
        let longest = hits.iter().filter_map(lasted).max();
        let longest = longest.map(|ns| format!(", for at most {:.1} s", ns as f64 / 1e9));
        let explanation = format!(
            "Faults hit the leader {}{}, but it kept leading or came back in the same term.",
            times(hits.len() as u64),
            longest.unwrap_or_default(),
        );
        let headline = "No leader was ever replaced, so failover was not tested.".to_owned();
        let finding = Finding { headline, ..finding(explanation) };
        findings.push(Problem::new(CheckState::Undecided, finding).advising(longer));
    }
    FAILOVER.holds(times(count)).with(findings)
}

fn finding(explanation: String) -> Finding {
    let headline = "The run did too little for a meaningful pass.";
    Finding::new("too-weak", headline, explanation)
}

fn weakness(explanation: String) -> Problem {
    Problem::new(CheckState::Undecided, finding(explanation))
}

/// The name of the phase between the warm-up and the faults, if the run has one.
#[doc(hidden)]
pub const EXAMINATION: &str = "examination";

/// The successful operations of each kind before, during and after the faults.
#[derive(Debug, Default)]
struct Counts {
    by_kind: BTreeMap<Cow<'static, str>, [u64; 3]>,
    /// The number of contended transactions, if the history has transactions.
    contended: Option<u64>,
    /// The duration of the fault phase divided by that of the warm-up, if both are known.
    faults_per_warm_up: Option<f64>,
}

impl Counts {
    fn of(history: Option<&History>) -> Counts {
        let mut counts = Counts::default();
        let Some(history) = history else { return counts };
        let phases: Vec<(&str, u64)> =
            phases(history).map(|(name, event)| (name, event.time_ns)).collect();
        let from_to_ns = |from, to| {
            let lasted_ns = began_ns(history, to)?.checked_sub(began_ns(history, from)?)?;
            (lasted_ns > 0).then_some(lasted_ns as f64)
        };
        counts.faults_per_warm_up = from_to_ns("faults", "recovery")
            .zip(from_to_ns("warm-up", EXAMINATION).or(from_to_ns("warm-up", "faults")))
            .map(|(faults_ns, warm_up_ns)| faults_ns / warm_up_ns);
        counts.contended = history.has(OperationKind::Transaction).then(|| contended(history));
        for operation in &history.operations {
            if operation.outcome != Outcome::Ok {
                continue;
            }
            let begun = phases.partition_point(|(_, at_ns)| *at_ns <= operation.completed_at_ns);
            let part = match phases[..begun].last() {
                None | Some(("start" | "warm-up", _)) => 0,
                // Its clients are mostly idle, so it would make the server look slow.
                Some((EXAMINATION, _)) => continue,
                Some(("faults", _)) => 1,
                Some(_) => 2,
            };
            let kind = match operation.kind() {
                OperationKind::Custom => whitewater_history::custom::F.into(),
                _ => history.operation_name(operation),
            };
            counts.by_kind.entry(kind).or_default()[part] += 1;
        }
        counts
    }

    fn of_kind(&self, kind: &str) -> [u64; 3] {
        self.by_kind.get(kind).copied().unwrap_or_default()
    }

    fn needed_during(&self, kind: &str, requested: u64) -> u64 {
        needed_during(requested, self.of_kind(kind)[0], self.faults_per_warm_up)
    }

    fn total(&self) -> u64 {
        self.by_kind.values().flatten().sum()
    }
}

/// The number of operations required during the faults: the plan's minimum, reduced for a server
/// that completed only `before` in the warm-up. `faults_per_warm_up` is the ratio of the phases' lengths.
#[doc(hidden)]
pub fn needed_during(requested: u64, before: u64, faults_per_warm_up: Option<f64>) -> u64 {
    let share = faults_per_warm_up.map(|times| before as f64 * times / UNDISTURBED_SHARE);
    share.map_or(requested, |share| requested.min(DURING_LEAST.max(share as u64)))
}

fn too_few(required: &Requirements, counts: &Counts) -> Vec<Problem> {
    let mut reasons = Vec::new();
    for (kind, minimum) in &required.operations_ok_min {
        let parts = [
            ("before the faults", minimum.before),
            ("during the faults", counts.needed_during(kind, minimum.during)),
            ("after the faults", minimum.after),
        ];
        for (part, ((when, least), count)) in
            parts.into_iter().zip(counts.of_kind(kind)).enumerate()
        {
            if count < least {
                let (count, least) = (grouped(count), grouped(least));
                let problem = weakness(format!(
                    "Too few {kind} operations succeeded {when}: {count} of the required {least}. \
                     The report lists the clients' errors."
                ))
                .advising([Setting::Time.raise(), Setting::Clients.raise()]);
                // A later crash does not explain a shortfall before the faults.
                reasons.push(Problem { has_other_cause: part == 0, ..problem });
            }
        }
    }
    reasons
}

/// A plan that asks for very few transactions does not have to contend more than those.
fn too_little_contention(required: &Requirements, counts: &Counts) -> Option<Problem> {
    let requested =
        required.operations_ok_min.get("txn").map(|it| it.before + it.during + it.after);
    let least = requested.map_or(CONTENDED_MIN, |requested| requested.clamp(1, CONTENDED_MIN));
    let count = counts.contended.filter(|count| *count < least)?;
    Some(weakness(format!(
        "Too few committed transactions overlapped in time with another one and conflicted with \
         it on a key: {count} of the required {least}. Only those can show an isolation anomaly.")).advising([Setting::Rate.raise(), Setting::Clients.raise(), Setting::Keys.lower()]))
}

fn without_effect(required: &Requirements, observed: &Observed) -> Vec<Problem> {
    let mut reasons = Vec::new();
    let dials = observed.history().and_then(dials);
    for kind in &required.fault_kinds {
        let of_kind: Vec<_> = observed.faults.iter().filter(|fault| &fault.kind == kind).collect();
        if !of_kind.iter().any(|fault| fault.effective) {
            let count = of_kind.len();
            reasons.push(match count {
                0 => weakness(format!(
                    "No {kind} fault was injected, although the plan requires one."
                ))
                .advising([Setting::Time.raise()]),
                _ if dials.as_ref().is_some_and(|dials| are_never_dialled(&of_kind, dials)) => {
                    weakness(format!(
                        "No {kind} fault had an observed effect ({count} tried), because no \
                     connection between the partitioned nodes was ever seen. Check that `ports` \
                     lists every port that the nodes use to reach each other."
                    ))
                }
                _ => weakness(format!(
                    "No {kind} fault had an observed effect ({count} tried). Look at the fault \
                     table in the report."
                ))
                .advising([Setting::Time.raise(), Setting::Faults.remove(kind)]),
            });
        }
    }
    reasons
}

/// The number of connections per pair of nodes, such as `n1>n2`. `None` if they were not recorded.
fn dials(history: &History) -> Option<BTreeMap<String, u64>> {
    facts(history).find_map(|(_, fact)| match fact {
        Fact::Dials { redirected, .. } => Some(redirected),
        _ => None,
    })
}

/// Whether all these faults are partitions that no connection ever crossed, so that they had
/// nothing to block.
fn are_never_dialled(faults: &[&FaultRecord], dials: &BTreeMap<String, u64>) -> bool {
    let is_inside = |fault: &FaultRecord, name: &str| fault.nodes.iter().any(|node| node == name);
    faults.iter().all(|fault| {
        let mut pairs = dials.keys().filter_map(|pair| pair.split_once('>'));
        fault.scope == Some(Scope::LinksCut)
            && !pairs.any(|(from, to)| is_inside(fault, from) != is_inside(fault, to))
    })
}

fn leader_spared_or_hit(required: &Requirements, faults: &[FaultRecord]) -> Vec<String> {
    let of_all =
        FamilyMinimum { leader_hit: required.leader_hit, leader_spared: required.leader_spared };
    let families = required.families.iter().map(|(family, minimum)| (Some(family), *minimum));
    let mut reasons = Vec::new();
    for (family, minimum) in families.chain([(None, of_all)]) {
        let is_own = |it: &&FaultRecord| it.effective && family.is_none_or(|own| it.kind == *own);
        let own: Vec<&FaultRecord> = faults.iter().filter(is_own).collect();
        // A family without any effect has already been reported.
        if family.is_some() && own.is_empty() {
            continue;
        }
        let kind = family.map_or_else(String::new, |family| format!("{family} "));
        for (is_required, hit, verb) in
            [(minimum.leader_hit, true, "hits"), (minimum.leader_spared, false, "spares")]
        {
            if is_required && !own.iter().any(|fault| fault.leader_hit == Some(hit)) {
                reasons.push(format!(
                    "The run needs a {kind}fault that {verb} the leader and has an effect. {}",
                    missed(faults, family, hit)
                ));
            }
        }
    }
    reasons
}

/// Says why no fault of a family counts as hitting the leader, or as sparing it.
fn missed(faults: &[FaultRecord], family: Option<&String>, hit: bool) -> String {
    let is_try =
        |it: &&FaultRecord| it.leader_hit == Some(hit) && family.is_none_or(|own| it.kind == *own);
    let tries: Vec<String> =
        faults.iter().filter(is_try).take(SKIPPED_SHOWN_MAX).map(fault_words).collect();
    match tries.is_empty() {
        true => "None was injected while the leader was known. Check that the status reports the leader.".to_owned(),
        false => format!("No effect was observed for {}. Look at the fault table in the report.", tries.join(", ")),
    }
}

/// Describes the requested faults that were skipped, since the run then differs from its plan.
/// Families that were not requested are only injected when possible, so they may be skipped.
fn skipped(required: &Requirements, faults: &[StoredFault]) -> Option<Problem> {
    let kinds = &required.fault_kinds;
    let is_required_kind = |fault: &&StoredFault| kinds.is_empty() || kinds.contains(&fault.kind);
    // The distinct descriptions with their counts.
    let mut texts: Vec<(String, u64)> = Vec::new();
    let mut depends_on = Vec::new();
    for fault in faults.iter().filter(is_required_kind) {
        let FaultStatus::Skipped { reason } = &fault.status else { continue };
        match fault.skip_cause() {
            Some(SkipCause::OutOfTime) => continue,
            _ if fault.repeats.is_some() || fault.was_injected_in(faults) => continue,
            Some(SkipCause::NotRecovered { nodes }) => depends_on.extend(nodes),
            _ if fault.optional => continue,
            _ => {}
        }
        let text = format!("{} ({reason})", fault.name);
        match texts.iter_mut().find(|(known, _)| *known == text) {
            Some((_, count)) => *count += 1,
            None => texts.push((text, 1)),
        }
    }
    if texts.is_empty() {
        return None;
    }
    let (count, all) = (
        texts.iter().map(|(_, count)| count).sum(),
        grouped(faults.iter().filter(|it| it.repeats.is_none()).count() as u64),
    );
    let more = if texts.len() > SKIPPED_SHOWN_MAX { ", …" } else { "" };
    let shown = texts.into_iter().take(SKIPPED_SHOWN_MAX).map(|(text, count)| match count {
        1 => text,
        count => format!("{text} {}", times(count)),
    });
    let shown = shown.collect::<Vec<_>>().join(", ");
    let problem = weakness(format!(
        "{} of {all} planned faults could not be injected: {shown}{more}. Fix the cause given in \
         parentheses, or leave that family out.",
        grouped(count)
    ));
    Some(Problem { depends_on, ..problem })
}

fn summary(
    required: &Requirements,
    counts: &Counts,
    faults: &[FaultRecord],
    served: Option<Availability>,
) -> String {
    let mut effective: BTreeMap<&str, u64> = BTreeMap::new();
    for fault in faults {
        *effective.entry(&fault.kind).or_default() += u64::from(fault.effective);
    }
    let mut summary = format!("{} ok operations", grouped(counts.total()));
    if let Some(count) = counts.contended {
        summary.push_str(&format!(", {} contended transactions", grouped(count)));
    }
    for (kind, count) in effective {
        summary.push_str(&match count {
            0 => format!(", {kind} never effective"),
            _ => format!(", {kind} effective {}", times(count)),
        });
    }
    if let Some(served) = served.and_then(|served| served.summary()) {
        summary.push_str(&format!(", {served}"));
    }
    if required.fault_kinds.is_empty() {
        summary.push_str(", no faults requested, so fault tolerance was not required");
    }
    summary
}

#[cfg(test)]
mod tests {
    use whitewater_history::history::Source;
    use whitewater_history::internal::written::script;

    use super::*;
    use crate::recording::observation::StatusPoll;

    /// A history with this many ok writes before, during and after the faults.
    fn history(writes: [u64; 3]) -> Source {
        let phases = ["warm-up", "faults", "recovery"].into_iter().zip(writes);
        let part = |(phase, count)| format!("{phase}\n{}", "write 1 ok\n".repeat(count as usize));
        script(&phases.map(part).collect::<String>())
    }

    fn fault(kind: &str, effective: bool, leader_hit: Option<bool>) -> FaultRecord {
        FaultRecord {
            id: 1,
            kind: kind.to_owned(),
            effective,
            leader_hit,
            ..FaultRecord::default()
        }
    }

    fn observed(
        requested: Requirements,
        history: Option<Source>,
        faults: &[FaultRecord],
    ) -> Observed {
        let (requested, faults) = (RunRequirements::For(requested), faults.to_vec());
        let stored_faults = faults.iter().cloned().map(Into::into).collect();
        Observed { history, faults, stored_faults, requirements: requested, ..Observed::default() }
    }

    fn required() -> Requirements {
        let minimum = PhaseMinimum { before: 2, during: 3, after: 1 };
        Requirements {
            operations_ok_min: BTreeMap::from([("write".to_owned(), minimum)]),
            fault_kinds: vec!["kill".to_owned()],
            families: BTreeMap::from([(
                "kill".to_owned(),
                FamilyMinimum { leader_hit: true, leader_spared: true },
            )]),
            ..Requirements::default()
        }
    }

    fn checked(writes: [u64; 3], faults: &[FaultRecord]) -> Assessment {
        strength(&observed(required(), Some(history(writes)), faults))
    }

    #[test]
    fn a_run_that_meets_every_requirement_passes() {
        let faults = [fault("kill", true, Some(true)), fault("kill", true, Some(false))];
        let check = checked([2, 3, 1], &faults);
        assert_eq!(check.state, CheckState::Holds);
        assert_eq!(check.summary, "6 ok operations, kill effective twice");
    }

    #[test]
    fn every_shortfall_is_reported_and_undecided() {
        let check = checked([2, 2, 0], &[fault("kill", false, Some(true))]);
        assert_eq!(check.state, CheckState::Undecided);
        assert_eq!(
            reasons(&check),
            [
                "Too few write operations succeeded during the faults: 2 of the required 3",
                "Too few write operations succeeded after the faults: 0 of the required 1",
                "No kill fault had an observed effect (1 tried)",
            ]
        );
        let none = checked([2, 3, 1], &[]);
        assert_eq!(
            none.into_result().findings[0].explanation,
            "No kill fault was injected, although the plan requires one. Raise --time."
        );
    }

    #[test]
    fn the_minimum_is_reduced_for_a_slow_server() {
        let of = |before, faults_per_warm_up| Counts {
            by_kind: BTreeMap::from([("cas".into(), [before, 0, 0])]),
            contended: None,
            faults_per_warm_up,
        };
        let needed = |before, times| of(before, times).needed_during("cas", 500);
        assert_eq!(needed(20, Some(1000.0)), 500, "20,000 operations without faults");
        assert_eq!(needed(20, Some(50.0)), 200, "1,000 operations without faults");
        assert_eq!(needed(20, Some(2.0)), DURING_LEAST);
        assert_eq!(needed(20, None), 500, "the throughput is unknown");
        assert_eq!(of(20, Some(2.0)).needed_during("cas", 30), 30);
    }

    #[test]
    fn partitions_that_no_connection_crosses_are_recognized() {
        let cut = |nodes: &[&str], scope| FaultRecord {
            nodes: nodes.iter().map(|node| (*node).to_owned()).collect(),
            scope: Some(scope),
            ..fault("partition", false, None)
        };
        let dials = |pairs: &[&str]| pairs.iter().map(|pair| ((*pair).to_owned(), 1)).collect();
        let one = cut(&["n1"], Scope::LinksCut);
        let two = cut(&["n1", "n2"], Scope::LinksCut);
        assert!(are_never_dialled(&[&one, &two], &dials(&[])));
        assert!(are_never_dialled(&[&two], &dials(&["n1>n2", "n2>n1", "n3>n4"])));
        assert!(!are_never_dialled(&[&one, &two], &dials(&["n1>n2"])), "n1 is partitioned from n2");
        assert!(!are_never_dialled(&[&two], &dials(&["n3>n2"])));
        let killed = cut(&["n1"], Scope::ProcessDown);
        assert!(!are_never_dialled(&[&killed], &dials(&[])), "a kill is not a partition");
    }

    /// The first sentence of each finding. Panics if no advice follows it.
    fn reasons(check: &Assessment) -> Vec<String> {
        check
            .clone()
            .into_result()
            .findings
            .iter()
            .map(|finding| finding.explanation.split_once(". ").unwrap().0.to_owned())
            .collect()
    }

    #[test]
    fn every_family_has_to_hit_and_to_spare_the_leader_itself() {
        let kills = [fault("kill", true, Some(true)), fault("kill", true, Some(false))];
        let mut required = required();
        required.fault_kinds.push("pause".to_owned());
        let hits = FamilyMinimum { leader_hit: true, leader_spared: false };
        required.families.insert("pause".to_owned(), hits);
        let checked = |faults: Vec<FaultRecord>| {
            strength(&observed(required.clone(), Some(history([2, 3, 1])), &faults))
        };
        let pauses = |pause: FaultRecord| kills.iter().cloned().chain([pause]).collect();
        assert_eq!(checked(pauses(fault("pause", true, Some(true)))).state, CheckState::Holds);
        let spared = checked(pauses(fault("pause", true, Some(false))));
        assert_eq!(
            reasons(&spared),
            ["The run needs a pause fault that hits the leader and has an effect"]
        );
        let nobody_led = checked(pauses(fault("pause", true, None)));
        assert_eq!(nobody_led.state, CheckState::Undecided);
        let none = checked(kills.to_vec());
        assert_eq!(reasons(&none), ["No pause fault was injected, although the plan requires one"]);
    }

    #[test]
    fn a_skipped_fault_makes_the_run_undecided() {
        let mut skipped = fault("kill", false, None);
        skipped.status = FaultStatus::Skipped { reason: "no node led".to_owned() };
        skipped.id = 3;
        skipped.name = "kill -9 leader".to_owned();
        let faults = [fault("kill", true, Some(true)), fault("kill", true, Some(false)), skipped];
        let check = checked([2, 3, 1], &faults);
        assert_eq!(check.state, CheckState::Undecided);
        let text = "1 of 3 planned faults could not be injected: kill -9 leader (no node led)";
        assert_eq!(reasons(&check), [text]);
        let mut repeated = observed(required(), Some(history([2, 3, 1])), &faults);
        repeated.stored_faults[0].repeats = Some(3);
        assert_eq!(strength(&repeated).state, CheckState::Holds, "a repeat was injected");
        let twice = [&faults[..], &faults[2..]].concat();
        let text =
            "2 of 4 planned faults could not be injected: kill -9 leader (no node led) twice";
        assert_eq!(reasons(&checked([2, 3, 1], &twice)), [text]);
        let beside = faults.map(|fault| match fault.status {
            FaultStatus::Skipped { .. } => FaultRecord { kind: "transfer".to_owned(), ..fault },
            _ => fault,
        });
        assert_eq!(
            checked([2, 3, 1], &beside).state,
            CheckState::Holds,
            "the family was not requested"
        );
    }

    /// Status polls from tuples of time, node, term and whether the node leads.
    fn polls(reported: &[(u64, &str, u64, bool)]) -> Vec<(u32, StatusPoll)> {
        let poll = |&(time_ns, node, term, leads): &(u64, &str, u64, bool)| {
            let role = if leads { "leader" } else { "follower" }.to_owned();
            (1, StatusPoll { time_ns, node: node.into(), term, role, ..StatusPoll::default() })
        };
        reported.iter().map(poll).collect()
    }

    #[test]
    fn a_leader_that_comes_back_in_its_own_term_was_not_replaced() {
        let kill = |leader_hit| {
            let (started_at_ns, healed_at_ns) = (Some(10), Some(1_500_000_010));
            [FaultRecord { started_at_ns, healed_at_ns, ..fault("kill", true, leader_hit) }]
        };
        let required = Requirements { leader_replaced: true, ..Requirements::default() };
        let checked = |required: &Requirements, faults: &[FaultRecord], reported: &[_]| {
            let status = Some(polls(reported));
            failover(&Observed { status, ..observed(required.clone(), None, faults) })
        };
        let of = |reported: &[_]| checked(&required, &kill(Some(true)), reported).state;
        // A term change before the fault does not count.
        let before = [(1, "n1", 1, true), (5, "n2", 2, true), (9, "n1", 2, false)];
        let came_back = [&before[..], &[(20, "n2", 2, true)]].concat();
        let found = checked(&required, &kill(Some(true)), &came_back);
        assert_eq!(found.state, CheckState::Undecided);
        let text = &found.findings[0].explanation;
        assert!(text.starts_with("Faults hit the leader once, for at most 1.5 s"), "{text}");
        assert_eq!(of(&[&came_back[..], &[(30, "n1", 3, true)]].concat()), CheckState::Holds);
        // Without terms, a different leader counts.
        assert_eq!(of(&[(1, "n1", 0, true), (20, "n1", 0, true)]), CheckState::Undecided);
        assert_eq!(of(&[(1, "n1", 0, true), (20, "n2", 0, true)]), CheckState::Holds);
        // Without leaders, a higher term counts.
        assert_eq!(of(&[(1, "n1", 1, false), (20, "n2", 1, false)]), CheckState::Undecided);
        assert_eq!(of(&[(1, "n1", 1, false), (20, "n2", 2, false)]), CheckState::Holds);
        let idle = CheckState::NotExercised;
        assert_eq!(
            of(&[(1, "n1", 0, false), (20, "n2", 0, false)]),
            idle,
            "neither terms nor leaders are reported"
        );
        assert_eq!(
            checked(&required, &kill(Some(false)), &came_back).state,
            idle,
            "the leader was spared"
        );
        let old = checked(&Requirements::default(), &kill(Some(true)), &came_back);
        assert_eq!(old.state, idle, "older plans do not require a failover");
    }

    #[test]
    fn an_older_plan_applies_leader_requirements_to_all_faults_together() {
        let old = Requirements { leader_hit: true, leader_spared: true, ..Requirements::default() };
        let faults = [fault("kill", true, Some(true)), fault("pause", true, Some(false))];
        let checked = |faults| strength(&observed(old.clone(), None, faults));
        assert_eq!(checked(&faults).state, CheckState::Holds);
        assert_eq!(
            reasons(&checked(&faults[..1])),
            ["The run needs a fault that spares the leader and has an effect"]
        );
    }

    #[test]
    fn a_run_that_required_no_faults_reports_that() {
        let required = Requirements::default();
        let check = strength(&observed(required, None, &[]));
        assert_eq!(check.state, CheckState::Holds);
        assert!(check.summary.contains("no faults requested"), "{}", check.summary);
    }

    #[test]
    fn a_history_has_no_requirements_and_a_run_without_its_plan_is_undecided() {
        let check = strength(&Observed::default());
        assert_eq!(check.state, CheckState::NotExercised);
        let check =
            strength(&Observed { requirements: RunRequirements::Unknown, ..Observed::default() });
        assert_eq!(check.state, CheckState::Undecided);
        assert_eq!(check.summary, "the requirements of the run are unknown");
    }
}
