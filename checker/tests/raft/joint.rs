//! Tests that findings name the right nodes: the voter set that lacked a majority, or the one node
//! that contradicts itself.

use super::script::{changed, found};

/// Three nodes elect n1, which commits an entry and then starts a joint membership.
const JOINT: &str = "
    1 boot; 2 boot; 3 boot
    1 term 1; 1 vote 1; 1 campaign
    2 term 1; 2 vote 1
    1 leader 1,2 last 0/0; 1 append 1/1..1/1
    2 append 1/1..1/1; 2 durable 1/1; 2 ack 1 1
    1 durable 1/1; 1 commit 1/1 matched 1:1,2:1,3:0; 1 append 2/1..2/1; 1 config 2 1,4,5 outgoing 1,2,3; 1 durable 2/1
    2 append 2/1..2/1; 2 config 2 1,4,5 outgoing 1,2,3; 2 durable 2/1; 2 ack 1 2
";

#[test]
fn a_finding_names_the_voter_set_that_lacked_a_majority() {
    let cases = "
        => 1 commit 2/1 matched 1:2,2:2,3:0,4:2,5:0
        none

        => 1 commit 2/1 matched 1:2,2:2,3:0,4:0,5:0
        only commit-rule minority-commit ; of the new voters n1, n4 and n5 only n1.

        => 1 commit 2/1 matched 1:2,2:1,3:0,4:2,5:0
        only commit-rule minority-commit ; of the old voters n1, n2 and n3 only n1.

        # n1 and n4 logged no such vote, which another check reports.
        => 4 boot; 2 term 2; 2 vote 2; 2 campaign; 2 leader 2,3,4 last 2/1
        finds election-quorum minority-leader ; of the new voters n1, n4 and n5 only n4. Another candidate

        => 4 boot; 2 term 2; 2 vote 2; 2 campaign; 2 leader 2,4,5 last 2/1
        finds election-quorum minority-leader ; of the old voters n1, n2 and n3 only n2. Another candidate";
    found(JOINT, cases);
}

#[test]
fn a_node_that_contradicts_itself_is_not_called_two_nodes() {
    let cases = "
        => 2 killed; 2 boot term 1 vote 1 last 2/1
        none

        => 2 killed; 2 boot term 1 vote 1 last 2/1 chain 7
        finds log-matching logs-diverge on n1 and 0000000000000007 on n2

        => APPLIED; 2 apply 1..1/1
        none

        => APPLIED; 2 apply 1..1/1 state 9
        only state-machine-safety state-changed n2 logged its state after index 1 twice, before a restart and after it, and had the same log";
    let applied =
        "2 commit 1/1; 2 apply 1..1/1; 2 killed; 2 boot term 1 vote 1 last 2/1; 2 commit 1/1";
    found(JOINT, &cases.replace("APPLIED", applied));
    let of_one = "
        => 2 killed; 2 boot term 1 vote 1 last 2/1 chain 7
        finds log-matching log-changed before a restart, and 0000000000000007 after it

        => 2 durable 2/1 chain 7
        finds log-matching log-changed first, and 0000000000000007 later in the same boot";
    let one = changed(&changed(JOINT, "1 append 2/1..2/1 =>"), "1 durable 2/1 =>");
    found(&one, of_one);
}
