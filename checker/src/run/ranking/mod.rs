//! Orders findings so that the proven one closest to the root cause comes first.
//!
//! The rules are:
//!
//! 1. Findings that determine the verdict come first: violations, then errors, then undecided.
//! 2. Server-side findings come first, then client-visible ones, then those about the service as a
//!    whole, then those about the run itself ([`CheckLevel`]).
//! 3. Server-side findings are sorted by time, because a cause precedes its effects. A node traces
//!    an action once it is on disk, so the effects of one message can be a few milliseconds apart.
//!    They count as simultaneous.
//! 4. Among simultaneous findings, a wrong step by one node comes before the cluster-wide invariant
//!    that it violates (`STEPS`). The time of any other finding only shows when the problem was
//!    noticed, so those are ordered by a fixed table.
//!
//! All outputs use this module, so the terminal, the HTML report, the summary, JUnit, `sim` and
//! `mutants` lead with the same finding. The order does not prove that one finding caused another;
//! [`cause`] gives the links that the recording does show.

mod known;
mod look_past;
pub(crate) mod matching;
#[cfg(test)]
mod run_tests;

use std::collections::BTreeSet;

use whitewater_history::Verdict;
use whitewater_history::analysis::{
    Analysis, CheckResult, CheckState, Finding, OperationId, WitnessOperation,
};
use whitewater_history::internal::SharedSort;
use whitewater_history::internal::{CRASHES, KNOWN, class_signature, is_violation_class};

use crate::recording::legacy;
pub(crate) use known::apply_known;
pub use known::{KnownFinding, known_findings};
pub(crate) use look_past::{Operations, look_past};
#[doc(hidden)]
pub use matching::is_covered;

/// The level at which a check observes the system.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CheckLevel {
    /// Server behaviour, from traces, status polls and exits.
    Servers,
    /// The responses that clients received.
    Clients,
    /// Availability and the final state.
    Service,
    /// The quality of the run itself, and the positive control.
    Run,
}

/// The checks whose findings are timed by when the problem was noticed, with their level. Within a
/// level, this order breaks ties. All other checks are server-side.
const LATE: [(&str, CheckLevel); 31] = [
    ("linearizability", CheckLevel::Clients),
    (whitewater_history::txn::CHECK_NAME, CheckLevel::Clients),
    (crate::run::responses::HEADING.name, CheckLevel::Clients),
    ("agreement", CheckLevel::Clients),
    ("durability", CheckLevel::Clients),
    ("watch-events", CheckLevel::Clients),
    ("watch-order", CheckLevel::Clients),
    ("watch-complete", CheckLevel::Clients),
    ("watch-resume", CheckLevel::Clients),
    ("watch-progress", CheckLevel::Clients),
    ("lease-expiry", CheckLevel::Clients),
    ("lease-exclusion", CheckLevel::Clients),
    ("lease-fencing", CheckLevel::Clients),
    (crate::run::observed::scenario::SCENARIO, CheckLevel::Clients),
    ("liveness", CheckLevel::Service),
    ("recovery", CheckLevel::Service),
    ("step-down", CheckLevel::Service),
    ("final-state", CheckLevel::Service),
    ("watch-catch-up", CheckLevel::Service),
    ("lease-release", CheckLevel::Service),
    ("health", CheckLevel::Service),
    ("conformance", CheckLevel::Run),
    // An outage is often why the following checks are undecided.
    ("strength/outage", CheckLevel::Run),
    ("healing", CheckLevel::Run),
    ("nemesis", CheckLevel::Run),
    ("run", CheckLevel::Run),
    (crate::run::evidence::CHECK_NAME, CheckLevel::Run),
    // The cause of a weak run comes before the weakness itself.
    ("failover", CheckLevel::Run),
    ("strength", CheckLevel::Run),
    ("canary", CheckLevel::Run),
    (KNOWN, CheckLevel::Run),
];

/// The order of simultaneous server-side findings. Rules for a single node come first, in the order
/// in which an entry moves through the cluster. Cluster-wide invariants follow, and unlisted checks
/// come last. A rule that is often broken as an effect of an invariant comes after that invariant.
/// An entry of the form `check/anomaly` gives one anomaly class its own position.
const STEPS: [&str; 29] = [
    "monotonic/term-went-back",
    "boot-equals-disk",
    // It discards entries that the node has acknowledged.
    "snapshot/snapshot-went-back",
    "durable-first",
    "terms",
    "vote-once",
    "vote-for-candidate",
    "election-restriction",
    "election-quorum",
    "leader-append-only",
    "log-matching/unmatched-entry",
    "append-entries",
    "commit-rule",
    "answered-after-commit",
    "read-index",
    "snapshot",
    "undisturbed-leader",
    "election-timeouts",
    // Cluster-wide invariants.
    "leader-per-term",
    "log-matching",
    "leader-completeness",
    // A leader that lacks committed entries lowers its followers' commit indexes with its first message.
    "monotonic",
    "commit-immutable",
    // A follower that has committed a wrong entry acknowledges that index without storing the leader's entry.
    // The other way round, it takes a crash and an election, which are not simultaneous.
    "commit-rule/undurable-commit",
    "members-agree",
    "exactly-once",
    "state-machine-safety",
    "assertions",
    "processes",
];

/// Findings within this time of the first count as simultaneous. It covers one disk write and one
/// message delay.
const MOMENT_NS: u64 = 20_000_000;

/// A finding and the check that produced it.
pub type Found<'a> = (&'a CheckResult, &'a Finding);

/// All findings, most important first.
pub fn ranked(analysis: &Analysis) -> Vec<Found<'_>> {
    let mut all: Vec<Found<'_>> = Vec::new();
    for check in &analysis.checks {
        all.extend(check.findings.iter().map(|finding| (check, finding)));
    }
    // The sort is stable, so ties keep the check's own order, which is worst first.
    all.order_by_key(|found| key(*found));
    let mut rest = all.as_mut_slice();
    while let Some(first) = rest.first().copied() {
        let (state, standing, begin_ns, _) = key(first);
        let is_now = |found: &Found<'_>| {
            let (own_state, own_standing, moment_ns, _) = key(*found);
            (own_state, own_standing) == (state, standing) && moment_ns - begin_ns <= MOMENT_NS
        };
        let (moment, later) = rest.split_at_mut(rest.iter().take_while(|it| is_now(it)).count());
        moment.order_by_key(|found| key(*found).3);
        rest = later;
    }
    all
}

/// The finding that reports lead with: the first one that determines the verdict.
pub fn leading(analysis: &Analysis) -> Option<Found<'_>> {
    ranked(analysis).into_iter().next().filter(|(check, _)| decides(analysis, check))
}

/// The client-visible violation to show after a leading server-side finding, preferably one with a
/// witness. `None` if the leading finding is not server-side, or if clients saw nothing wrong.
pub fn seen_by_clients(analysis: &Analysis) -> Option<Found<'_>> {
    let (leading, _) = leading(analysis)?;
    if check_level(&leading.name) != CheckLevel::Servers {
        return None;
    }
    let mut seen = ranked(analysis);
    seen.retain(|(check, _)| {
        check_level(&check.name) == CheckLevel::Clients && decides(analysis, check)
    });
    let has_operations = seen.iter().position(|(_, finding)| finding.witness.is_some());
    seen.into_iter().nth(has_operations.unwrap_or(0))
}

/// All findings in display order: the leading one, the client-visible one, then the rest as
/// [ranked].
pub fn in_display_order(analysis: &Analysis) -> Vec<Found<'_>> {
    let mut all = ranked(analysis);
    if let Some((_, seen)) = seen_by_clients(analysis)
        && let Some(position) = all.iter().position(|(_, finding)| std::ptr::eq(*finding, seen))
    {
        all[1..=position].rotate_right(1);
    }
    all
}

/// A sentence that links a client-visible finding to the leading one. `None` unless the two involve
/// the same operation or the same log entry.
pub fn link(leading: &Finding, seen: &Finding) -> Option<String> {
    let witness = seen.witness.as_ref()?;
    let label = |id: &OperationId| {
        let own = |one: &&WitnessOperation| {
            one.process == id.process && one.invoked_at_ns == id.invoked_at_ns
        };
        witness.operations.iter().find(own).map(|operation| operation.label.as_str())
    };
    if let Some(label) = leading.operations.iter().find_map(label) {
        return Some(format!("{label} is the operation involved in the server-side violation."));
    }
    let (first, last) = leading.entries?;
    let effects = &witness.file.note.effects;
    effects.iter().find_map(|effect| {
        let index = effect.index.filter(|index| (first..=last).contains(index))?;
        let (label, node) = (label(&effect.operation)?, effect.node.as_deref()?);
        let which = match first == last {
            true => "the index".to_owned(),
            false => format!("one of the indexes ({first} to {last})"),
        };
        Some(format!(
            "{label} was applied on {node} at index {index}, which is {which} involved in the \
             server-side violation."
        ))
    })
}

/// A key that groups failures with the same cause: the leading check and its anomaly class. It
/// contains no values, times or node numbers. `None` if there is no violation.
pub fn signature(analysis: &Analysis) -> Option<String> {
    leading(analysis).filter(|_| analysis.verdict == Verdict::Violation).map(class)
}

fn class((check, finding): Found<'_>) -> String {
    class_signature(&check.name, &finding.anomaly, check.levels().as_ref())
}

/// The most specific signature of a finding. For a crash it extends the check and anomaly class
/// with the location and the message, as in `processes/panic/log.go:append/index-out-of-range`.
pub fn full_signature(found: Found<'_>) -> String {
    match found.0.name.as_str() {
        KNOWN => found.1.anomaly.clone(),
        CRASHES => class(found) + &legacy::crash(found.1).map(|it| it.detail()).unwrap_or_default(),
        _ => class(found),
    }
}

/// The crash that a finding follows from, if the recording shows one.
pub fn cause<'a>(analysis: &'a Analysis, finding: &Finding) -> Option<Found<'a>> {
    let checks = analysis.checks.iter().filter(|it| [CRASHES, KNOWN].contains(&it.name.as_str()));
    let mut crashes = checks.flat_map(|check| check.findings.iter().map(move |it| (check, it)));
    crashes.find(|it| legacy::is_cause(it.1, finding) && full_signature(*it).starts_with(CRASHES))
}

/// The distinct signatures of all violations, starting with the leading one.
pub fn signatures(analysis: &Analysis) -> Vec<String> {
    distinct_violations(analysis, class)
}

/// Like [`signatures`], with the [`full_signature`] of each crash.
#[doc(hidden)]
pub fn violation_signatures(analysis: &Analysis) -> Vec<String> {
    distinct_violations(analysis, full_signature)
}

fn distinct_violations(analysis: &Analysis, name: impl Fn(Found<'_>) -> String) -> Vec<String> {
    let broken = ranked(analysis).into_iter().filter(|(check, finding)| {
        check.state.verdict() == Verdict::Violation && is_violation_class(&finding.anomaly)
    });
    let mut seen = BTreeSet::new();
    broken.map(name).filter(|signature| seen.insert(signature.clone())).collect()
}

/// The level at which the named check observes the system.
pub fn check_level(check: &str) -> CheckLevel {
    if check.starts_with(whitewater_history::custom::CHECK_PREFIX) {
        return CheckLevel::Clients;
    }
    let late = LATE.iter().find(|(name, _)| *name == check);
    late.map_or(CheckLevel::Servers, |(_, standing)| *standing)
}

fn decides(analysis: &Analysis, check: &CheckResult) -> bool {
    check.state.verdict() == analysis.verdict && analysis.verdict != Verdict::Pass
}

/// The sort key. Smaller keys rank first.
fn key((check, finding): Found<'_>) -> (std::cmp::Reverse<CheckState>, CheckLevel, u64, usize) {
    let name = check.name.as_str();
    // A node is missing from a comparison because it is stuck or was not healed, so those findings come first.
    let is_symptom = finding.anomaly == "not-compared";
    let standing = if is_symptom { CheckLevel::Run } else { check_level(name) };
    let (moment_ns, position) = match standing {
        _ if is_symptom => (0, position(&LATE, |(late, _)| *late == "nemesis")),
        CheckLevel::Servers => {
            let class = class((check, finding));
            let own = STEPS.iter().position(|step| *step == class);
            let position = own.unwrap_or_else(|| position(&STEPS, |step| *step == name));
            (finding.at_ns.unwrap_or(u64::MAX), position)
        }
        _ => (0, position(&LATE, |(late, _)| *late == name || *late == class((check, finding)))),
    };
    let is_open = check.state == CheckState::Broken && !is_violation_class(&finding.anomaly);
    let state = if is_open { CheckState::Undecided } else { check.state };
    (std::cmp::Reverse(state), standing, moment_ns, position)
}

fn position<T>(table: &[T], is: impl Fn(&T) -> bool) -> usize {
    table.iter().position(is).unwrap_or(table.len())
}

#[cfg(test)]
mod tests {
    use whitewater_history::analysis::{Witness, WitnessEffect};
    use whitewater_history::internal::{Assessment, conclude};

    use super::*;

    const S: u64 = 1_000_000_000;

    fn broken(name: &str, anomaly: &str, at_s: u64) -> CheckResult {
        check(name, CheckState::Broken, anomaly, Some(at_s * S))
    }

    fn check(name: &str, state: CheckState, anomaly: &str, at_ns: Option<u64>) -> CheckResult {
        let finding = Finding { anomaly: anomaly.to_owned(), at_ns, ..Finding::default() };
        let findings = vec![finding];
        CheckResult { name: name.to_owned(), state, findings, ..CheckResult::default() }
    }

    fn order(checks: Vec<CheckResult>) -> Vec<String> {
        let analysis = Analysis::from_checks(checks);
        ranked(&analysis).into_iter().map(|(_, finding)| finding.anomaly.clone()).collect()
    }

    #[test]
    fn a_stale_transaction_has_one_signature_whichever_client_wrote() {
        use whitewater_history::txn::{Level, Levels};
        let of = |anomaly, required| {
            let levels = Some(Levels::new(required, &[], &[required]));
            let check = Assessment::from_result(&broken("isolation", anomaly, 1), &[]);
            signature(&conclude([Assessment { levels, ..check }])).unwrap()
        };
        for anomaly in ["G-single-process", "G-single-realtime"] {
            assert_eq!(of(anomaly, Level::StrictSerializable), "isolation/G-single-realtime");
        }
        let session = of("G-single-process", Level::StrongSessionSerializable);
        assert_eq!(session, "isolation/G-single-process");
    }

    #[test]
    fn a_lost_commit_comes_before_what_it_makes_other_nodes_do() {
        let checks = vec![
            broken("commit-rule", "undurable-commit", 1),
            broken("commit-rule", "minority-commit", 1),
            broken("commit-immutable", "commit-replaced", 1),
            broken("monotonic", "commit-went-back", 1),
            broken("leader-completeness", "leader-lacks-commit", 1),
        ];
        let expected = [
            "minority-commit",
            "leader-lacks-commit",
            "commit-went-back",
            "commit-replaced",
            "undurable-commit",
        ];
        assert_eq!(order(checks), expected);
    }

    #[test]
    fn server_side_findings_come_first_in_order_of_time() {
        let checks = vec![
            check("strength", CheckState::Undecided, "too-weak", None),
            broken("linearizability", "stale-read", 3),
            broken("final-state", "states-diverge", 1),
            broken("leader-completeness", "leader-lacks-commit", 9),
            broken("election-restriction", "vote-for-old-log", 8),
        ];
        let expected =
            ["vote-for-old-log", "leader-lacks-commit", "stale-read", "states-diverge", "too-weak"];
        assert_eq!(order(checks.clone()), expected);
        let analysis = Analysis::from_checks(checks);
        assert_eq!(signature(&analysis).unwrap(), "election-restriction/vote-for-old-log");
        let all = signatures(&analysis);
        assert_eq!((all.len(), &all[0]), (4, &signature(&analysis).unwrap()), "{all:?}");
    }

    #[test]
    fn a_simultaneous_node_step_ranks_before_a_cluster_invariant() {
        let checks = vec![
            broken("state-machine-safety", "states-diverge", 4),
            broken("a-check-of-tomorrow", "new", 4),
            broken("exactly-once", "nodes-disagree", 4),
            broken("monotonic", "commit-went-back", 4),
            broken("boot-equals-disk", "disk-forgot", 4),
        ];
        let expected =
            ["disk-forgot", "commit-went-back", "nodes-disagree", "states-diverge", "new"];
        assert_eq!(order(checks), expected);
    }

    #[test]
    fn the_effects_of_one_message_count_as_simultaneous() {
        let at = |name: &str, anomaly: &str, ms: u64| {
            check(name, CheckState::Broken, anomaly, Some(ms * 1_000_000))
        };
        // The commit index regresses in memory, but the truncation is only traced once it is on
        // disk.
        let checks = vec![
            at("monotonic", "commit-went-back", 1_000),
            at("append-entries", "needless-truncate", 1_003),
            at("commit-immutable", "commit-removed", 1_003),
            at("append-entries", "another", 1_019),
            // Close to the previous finding, but too far from the first to be simultaneous.
            at("boot-equals-disk", "disk-forgot", 1_021),
            at("vote-once", "double-vote", 1_042),
        ];
        let expected = [
            "needless-truncate",
            "another",
            "commit-went-back",
            "commit-removed",
            "disk-forgot",
            "double-vote",
        ];
        assert_eq!(order(checks), expected);
    }

    #[test]
    fn client_and_service_findings_are_not_ordered_by_time() {
        let checks = vec![
            broken("recovery", "no-recovery", 1),
            broken("liveness", "no-leader", 70),
            broken("durability", "lost-write", 2),
            broken("linearizability", "stale-read", 60),
        ];
        assert_eq!(order(checks), ["stale-read", "lost-write", "no-leader", "no-recovery"]);
    }

    #[test]
    fn the_cause_of_a_weak_run_ranks_before_the_weakness() {
        let open = |name: &str, anomaly: &str| check(name, CheckState::Undecided, anomaly, None);
        let checks = vec![open("strength", "too-weak"), open("run", "incomplete")];
        assert_eq!(order(checks), ["incomplete", "too-weak"]);
    }

    #[test]
    fn the_leading_finding_matches_the_verdict_and_only_violations_have_signatures() {
        let open = check("linearizability", CheckState::Undecided, "undecided", None);
        let undecided = Analysis::from_checks(vec![open.clone()]);
        assert_eq!(leading(&undecided).unwrap().1.anomaly, "undecided");
        assert_eq!(signature(&undecided), None);
        let both = Analysis::from_checks(vec![open, broken("recovery", "no-recovery", 5)]);
        assert_eq!(leading(&both).unwrap().1.anomaly, "no-recovery");
        assert!(leading(&Analysis::default()).is_none());
    }

    #[test]
    fn the_client_visible_finding_comes_second_preferably_with_a_witness() {
        let mut stale = broken("linearizability", "stale-read", 3);
        stale.findings[0].witness = Some(Witness::default());
        let lost = broken("durability", "lost-write", 2);
        let rules = [broken("vote-once", "double-vote", 1), broken("log-matching", "diverge", 2)];
        let of = |checks: Vec<CheckResult>| {
            let analysis = Analysis::from_checks(checks);
            let seen = seen_by_clients(&analysis).map(|(_, finding)| finding.anomaly.clone());
            let displayed: Vec<_> =
                in_display_order(&analysis).iter().map(|it| it.1.anomaly.clone()).collect();
            (seen, displayed.join(" "))
        };
        let (seen, displayed) = of([&rules[..], &[lost.clone(), stale.clone()]].concat());
        assert_eq!(seen.as_deref(), Some("stale-read"));
        assert_eq!(displayed, "double-vote stale-read diverge lost-write");
        // It comes second even without a witness.
        let (seen, displayed) = of([&rules[..], std::slice::from_ref(&lost)].concat());
        assert_eq!(
            (seen.as_deref(), displayed.as_str()),
            (Some("lost-write"), "double-vote lost-write diverge")
        );
        // The leading finding is not repeated, and an undecided finding is not a consequence.
        assert_eq!(of(vec![lost.clone(), stale]).0, None);
        let open = check("linearizability", CheckState::Undecided, "budget", None);
        assert_eq!(of([&rules[..], &[open]].concat()).0, None);
    }

    #[test]
    fn findings_are_linked_only_by_a_shared_operation_or_entry() {
        let id = |process| OperationId { process, invoked_at_ns: process * 10, part: None };
        let operation = |label: &str, process| WitnessOperation {
            label: label.to_owned(),
            process,
            invoked_at_ns: process * 10,
            ..WitnessOperation::default()
        };
        let mut witness = Witness {
            operations: vec![operation("A", 1), operation("B", 2)],
            ..Witness::default()
        };
        witness.file.note.effects = vec![
            WitnessEffect { operation: id(2), node: Some("n1".into()), index: Some(41) },
            WitnessEffect { operation: id(1), node: None, index: None },
        ];
        let seen = Finding { witness: Some(witness), ..Finding::default() };
        let by = |operations: Vec<OperationId>, entries| {
            link(&Finding { operations, entries, ..Finding::default() }, &seen)
        };
        let some = |text: &str| Some(text.to_owned());
        assert_eq!(
            by(vec![id(7), id(1)], None),
            some("A is the operation involved in the server-side violation.")
        );
        assert_eq!(
            by(vec![], Some((41, 41))),
            some(
                "B was applied on n1 at index 41, which is the index involved in the server-side \
                 violation."
            )
        );
        assert_eq!(
            by(vec![], Some((40, 44))),
            some(
                "B was applied on n1 at index 41, which is one of the indexes (40 to 44) \
                 involved in the server-side violation."
            )
        );
        assert_eq!(by(vec![id(7)], Some((42, 44))), None);
        assert_eq!(by(vec![], None), None);
        // The same client at a different time is a different operation.
        assert_eq!(by(vec![OperationId { process: 1, invoked_at_ns: 11, part: None }], None), None);
    }

    #[test]
    fn a_signature_ignores_nodes_and_times() {
        let of = |nodes: &[&str], at_s| {
            let mut check = broken("vote-once", "double-vote", at_s);
            check.findings[0].nodes = nodes.iter().map(|node| (*node).to_owned()).collect();
            signature(&Analysis::from_checks(vec![
                broken("linearizability", "stale-read", at_s),
                check,
            ]))
        };
        assert_eq!(of(&["n1"], 3), of(&["n2", "n3"], 40));
    }
}
