//! Tests the check that a leader in contact with a quorum is not deposed, if the plan guarantees
//! that.

use whitewater_checker::recording::bounds::LivenessBounds;
use whitewater_checker::recording::fact::{Fact, StallSymptom};
use whitewater_history::analysis::CheckState::{self, Broken, Holds, Undecided};
use whitewater_history::event::Event as HistoryEvent;

use super::script::{Verdicts, check_promised};

const NAME: &str = "undisturbed-leader";
/// A node that campaigned while it was partitioned returns.
const BACK: &str = "at 1010; 3 term 2; 3 campaign; at 1510; 1 stepdown";

/// Node 1 leads term 1 from 0 ms, and commits with node 2 every 20 ms until `until_ms`, while the
/// events in `story` happen. If `held_ms` is set, the machine stalls all processes for the 200 ms
/// before that time.
fn check(promised_ms: Option<u64>, until_ms: u64, story: &str, held_ms: Option<u64>) -> Verdicts {
    let commits = (1..=until_ms / 20).map(|index| {
        format!("at {}; 1 commit {index}/1 matched 1:{index},2:{index},3:0\n", index * 20)
    });
    let begin = "1 boot; 2 boot; 3 boot; 1 term 1; 3 term 1; 1 leader 1,2 last 0/0\n";
    let script = format!("{begin}{}{story}", commits.collect::<String>());
    let starved = Fact::Starved { for_ms: 200, sign: StallSymptom::LateWake }.event();
    let held = held_ms.map(|at_ms| HistoryEvent { time_ns: at_ms * 1_000_000, ..starved });
    let promises = LivenessBounds { undisturbed_ms: promised_ms, ..LivenessBounds::default() };
    check_promised(&script, promises, held.as_slice())
}

#[test]
fn a_returning_node_that_deposes_a_connected_leader_is_a_violation() {
    let found = check(Some(100), 1_500, BACK, None);
    let words = "n1 led term 1 and was in continuous contact with a quorum. It had last heard from one \
         10 ms before n3 began an election for term 2";
    found.fires(NAME, "disturbed-leader", words);
    assert_eq!(found.evidence(NAME).len(), 2);
    let unchecked = check(None, 1_500, BACK, None);
    assert_eq!(unchecked.summary(NAME), "the plan does not guarantee stable leaders");
    assert_eq!(unchecked.state(NAME), CheckState::NotExercised);
}

#[test]
fn lost_contact_a_transfer_and_a_failed_campaign_are_not_violations() {
    for (until_ms, story, state) in [
        // The leader had lost contact, or had not been in contact for long enough.
        (900, BACK, Holds),
        (300, "at 110; 3 term 2; 3 campaign; at 290; 1 stepdown", Holds),
        // A pre-vote that began before the contact excuses the election, but a later one does not.
        (1_500, &format!("at 50; 3 try; {BACK}"), Holds),
        (1_500, &format!("at 900; 3 try; {BACK}"), Broken),
        (1_500, "at 1010; 3 term 2; 3 campaign handed; at 1020; 1 stepdown", Holds),
        (1_500, "at 1010; 3 term 2; 3 campaign", Holds),
    ] {
        let found = check(Some(100), until_ms, story, None);
        assert_eq!(found.state(NAME), state, "{found}");
    }
}

#[test]
fn a_stall_of_the_machine_leaves_the_check_undecided() {
    let campaign = "at 3010; 3 term 2; 3 campaign; at 3510; 1 stepdown";
    let tried = format!("at 3008; 3 try; {campaign}");
    for (story, held_ms, state, expected) in [
        (&*tried, None, Broken, ""),
        // A stall long before the election, or after it, is no excuse.
        (&tried, Some(1_000), Broken, ""),
        (&tried, Some(3_400), Broken, ""),
        (
            &tried,
            Some(2_900),
            Undecided,
            "The host machine stalled the run for 0.2 s at 0.0 s, so this is not a violation.",
        ),
        // No stall can make a node skip its pre-vote.
        (campaign, Some(2_900), Broken, "for term 2 without a pre-vote"),
    ] {
        let found = check(Some(100), 3_500, story, held_ms);
        assert_eq!(found.state(NAME), state, "{found}");
        let anomaly = if state == Undecided { "held-up" } else { "disturbed-leader" };
        found.fires(NAME, anomaly, expected);
    }
}
