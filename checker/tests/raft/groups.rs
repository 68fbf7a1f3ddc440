//! The events of several Raft groups are checked apart, or else accuse nobody.

use std::collections::BTreeSet;

use whitewater_checker::recording::raft_event::Guarantee::{Complete, Durable};
use whitewater_checker::run::ranking::signatures;
use whitewater_checker::{Verdict, check_events};
use whitewater_history::analysis::{Analysis, CheckState};

use super::events::{declared, records};
use super::evidence::{anomalies, result};

fn check(script: &str) -> Analysis {
    check_events(&declared(&[Complete, Durable]), &records(script), &[])
}

/// Events that contradict each other in many pairs.
const EVENTS: [&str; 8] = [
    "1 leader term=2",
    "2 leader term=2",
    "1 follower term=1",
    "1 vote term=2 peer=2",
    "1 vote term=2 peer=3",
    "1 apply index=4 hash=00000000000000aa",
    "2 apply index=4 hash=00000000000000bb",
    "1 commit index=3 entry_term=1",
];

#[test]
fn every_mix_of_two_groups_gives_the_violations_of_each_alone() {
    let found = |events: Vec<String>| match events.is_empty() {
        true => BTreeSet::new(),
        false => BTreeSet::from_iter(signatures(&check(&events.join(";")))),
    };
    let mut violations = 0;
    // By symmetry, the first event is always in the first group.
    for choice in (0..16_usize.pow(3)).step_by(2) {
        let mix = [0, 4, 8].map(|shift| (choice >> shift) % 16).map(|it| (it % 2, EVENTS[it / 2]));
        let alone = |group| mix.iter().filter(|it| it.0 == group).map(|it| it.1.into()).collect();
        let expected = &found(alone(0)) | &found(alone(1));
        let named = mix.iter().map(|(group, event)| format!("{event} group=g{group}"));
        assert_eq!(found(named.collect()), expected, "{mix:?}");
        violations += expected.len();
    }
    assert!(violations > 250, "{violations}");
}

#[test]
fn a_result_names_its_group() {
    let clean = check("1 leader term=2 group=a; 2 leader term=2 group=b; 1 term term=1 group=c");
    let leaders = result(&clean, "leader-per-term");
    assert_eq!(leaders.state, CheckState::Holds);
    assert!(leaders.summary.starts_with("2 of 3 Raft groups"), "{}", leaders.summary);
    assert_eq!(result(&clean, "evidence").summary, "3 Raft groups were checked separately");
    let broken = check("1 leader term=2 group=a; 2 leader term=2 group=b; 3 leader term=2 group=b");
    let finding = &result(&broken, "leader-per-term").findings[0];
    assert!(finding.explanation.ends_with("Raft group b."), "{}", finding.explanation);
    assert_eq!((finding.nodes.join(" "), finding.evidence.len()), ("n2 n3".to_owned(), 2));
}

#[test]
fn lost_lines_and_wipes_count_for_every_group_even_a_later_one() {
    let minority = "1 config voters=[1,2,3] group=a; 1 leader term=2 vote_count=1 group=a";
    assert_eq!(check(minority).verdict, Verdict::Violation);
    assert_eq!(check(&format!("1 gap; {minority}")).verdict, Verdict::Pass);
    assert_eq!(check(&format!("1 term term=1 seq=2 group=b; {minority}")).verdict, Verdict::Pass);
    let numbered = check("1 term term=1 seq=1 group=a; 1 term term=1 seq=2 group=b");
    assert_eq!(anomalies(&numbered), "", "the groups share the numbers");
    let votes = |between| {
        let script =
            format!("1 vote term=2 peer=2 group=a; {between}; 1 vote term=2 peer=3 group=a");
        check(&script).verdict
    };
    assert_eq!(["1 wiped", "1 wiped group=a"].map(votes), [Verdict::Pass; 2]);
    assert_eq!(["2 wiped", "1 wiped group=b"].map(votes), [Verdict::Violation; 2]);
}

#[test]
fn a_sign_of_several_groups_withdraws_the_findings_of_events_without_a_group() {
    let second_id = r#"3 gap problem={"kind":"several_groups","sign":"second_id"}"#;
    for sign in ["3 boot; 3 boot", "3 boot group=a", second_id] {
        let calm = check(&format!("1 leader term=2; {sign}"));
        assert_eq!((calm.verdict, &*anomalies(&calm)), (Verdict::Pass, "several-groups"), "{sign}");
        let mixed = check(&format!("1 leader term=2; 2 leader term=2; {sign}"));
        assert_eq!(mixed.verdict, Verdict::Undecided, "{sign}");
        assert_eq!(result(&mixed, "leader-per-term").state, CheckState::Undecided);
        let explanation = &result(&mixed, "evidence").findings[0].explanation;
        assert!(explanation.contains("found by leader-per-term"), "{explanation}");
        let named = check(&format!("1 leader term=2 group=a; 2 leader term=2 group=a; {sign}"));
        assert_eq!(named.verdict, Verdict::Violation, "{sign}");
    }
    let restarted = check("1 leader term=2; 2 leader term=2; 3 boot; 3 restart; 3 boot");
    assert_eq!(restarted.verdict, Verdict::Violation);
}

#[test]
fn a_process_that_starts_its_node_again_is_one_group() {
    let again = "1 boot; 1 leader term=2; 1 boot; 1 truncate term=2 index=3; 1 leader term=3";
    assert!(check(again).checks.iter().all(|it| it.findings.is_empty()));
    let twice = check(&format!("{again}; 2 leader term=3"));
    assert_eq!(signatures(&twice), ["leader-per-term/two-leaders"]);
    for sign in ["1 campaign term=2", "1 term term=1", "2 boot; 2 boot"] {
        let mixed = check(&format!("1 boot; 1 leader term=2; 1 boot; {sign}; 2 leader term=2"));
        assert_eq!(mixed.verdict, Verdict::Undecided, "{sign}");
    }
}
