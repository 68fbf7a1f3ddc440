//! Tests that nodes agree on the membership, and vote only for candidates.

use whitewater_history::analysis::CheckState;

use super::script::{check, found};

/// A leader adds a fourth node, and the other three commit the change.
const MEMBERS: &str = "
    1 boot; 2 boot; 3 boot
    1 term 1; 1 vote 1; 1 campaign
    2 term 1; 2 vote 1
    3 term 1; 3 vote 1
    1 leader 1,2 last 0/0; 1 append 1/1..2/1; 1 config 2 1,2,3,4 outgoing 1,2,3
    2 append 1/1..2/1; 2 config 2 1,2,3,4 outgoing 1,2,3; 2 durable 2/1; 2 ack 1 2
    1 durable 2/1
    3 append 1/1..2/1; 3 config 2 1,2,3,4 outgoing 1,2,3; 3 durable 2/1; 3 ack 1 2
    1 commit 2/1 matched 1:2,2:2,3:2,4:0; 1 append 3/1..3/1; 1 config 3 1,2,3,4; 1 durable 3/1
    2 append 3/1..3/1; 2 config 3 1,2,3,4; 2 durable 3/1; 2 ack 1 3; 2 commit 2/1
    3 append 3/1..3/1; 3 config 3 1,2,3,4; 3 durable 3/1; 3 ack 1 3
    1 commit 3/1 matched 1:3,2:3,3:3,4:0
    2 commit 3/1
    3 commit 3/1
";

const AGREE: &str = "members-agree";

#[test]
fn members_that_differ_at_a_committed_index_are_found() {
    let clean = check(MEMBERS);
    clean.none_fires();
    assert_eq!(clean.state(AGREE), CheckState::Holds);
    let cases = "
        3 config 3 1,2,3,4 => 3 config 3 1,2,3
        only members-agree members-differ At index 3, which is committed, the voters are n1, n2, n3 and n4 for n1 and n1, n2 and n3 for n3.

        # A node that did not learn of the change at all.
        3 config 3 1,2,3,4 => 3 campaign
        only members-agree members-differ At index 3

        # A membership from a snapshot may be logged before or after the snapshot itself.
        => START; 4 install 3/1; 4 config 3 1,2,3,4; TAIL
        none

        => START; 4 config 3 1,2,3,4; 4 install 3/1; TAIL
        none

        => START; 4 install 3/1; 4 config 3 1,2,4; TAIL
        only members-agree members-differ for n1 and n1, n2 and n4 for n4

        # A membership that is loaded from disk.
        => 3 killed; 3 boot term 1 vote 1 last 3/1 voters 1,2,3; 3 commit 3/1
        only members-agree members-differ for n1 and n1, n2 and n3 for n3";
    let tail = "1 append 4/1..4/1; 2 append 4/1..4/1; 2 durable 4/1; 4 append 4/1..4/1; 4 durable 4/1; 1 durable 4/1; \
                1 commit 4/1 matched 1:4,2:4,3:3,4:4; 4 commit 4/1";
    found(MEMBERS, &cases.replace("START", "4 boot joins; 4 term 1").replace("TAIL", tail));
}

/// Uncommitted memberships may differ. Here a later leader's entry replaces the change.
#[test]
fn members_that_were_never_committed_are_not_compared() {
    let undone = "
        1 append 4/1..4/1; 1 config 4 1,2,3; 1 durable 4/1
        2 term 2; 2 vote 2; 2 campaign
        3 term 2; 3 vote 2
        4 boot joins
        2 leader 2,3,4 last 3/1; 2 append 4/2..4/2; 2 durable 4/2
        3 append 4/2..4/2; 3 durable 4/2; 3 ack 2 4
        1 term 2; 1 truncate 4 from 4/1; 1 config 3 1,2,3,4; 1 append 4/2..4/2; 1 durable 4/2; 1 ack 2 4
        2 commit 4/2 matched 1:4,2:4,3:4,4:0
        1 commit 4/2
    ";
    let verdicts = check(&format!("{MEMBERS}{undone}"));
    assert_eq!(verdicts.state(AGREE), CheckState::Holds, "{verdicts}");
}

#[test]
fn a_vote_for_a_node_that_did_not_campaign_is_found() {
    assert_eq!(check(MEMBERS).state("vote-for-candidate"), CheckState::Holds);
    let cases = "
        => 3 term 2; 3 vote 2; 2 term 3
        only vote-for-candidate vote-without-campaign n3 voted for n2 in term 2, but the trace of n2 continues past that point and has no campaign in that term

        # The candidate is still in an earlier term, and logged something after the vote.
        => 3 term 2; 3 vote 2; 2 append 4/1..4/1
        only vote-for-candidate vote-without-campaign n3 voted

        => 3 term 2; 3 vote 2; 2 term 2; 2 vote 2; 2 campaign
        none

        # The candidate's last lines may be missing: it logs nothing more, was started in that term, or has no trace.
        => 3 term 2; 3 vote 2
        none

        => 3 term 2; 3 vote 2; 2 killed; 2 boot term 2 vote 2 last 3/1 voters 1,2,3,4; 2 term 3
        none

        => 3 term 2; 3 vote 5
        none";
    found(MEMBERS, cases);
}
