//! Membership changes, orderly stops and passing disk errors, on the small Raft store of [`crate::timeline`].

use crate::harness::{Bench, lines};
use crate::timeline::{
    MEMBERS, TARGET, assert_finds, bench, run, run_on, run_target, run_with_applied, run_with_flags,
};

const PASS: (i32, Vec<String>) = (0, Vec::new());
const IO: &str = "[promises]\nsurvives = ['io']";

fn promising(key: &str) -> String {
    format!("{MEMBERS}[promises]\n{key} = true\n")
}

#[test]
fn a_cluster_shrinks_to_one_voter_which_must_serve_and_grows_again() {
    let Some(bench) = bench() else { return };
    let program =
        "start remove followers for 3s\nkill leader at-once then 1s\nremove leader optional";
    let without_index = MEMBERS.replace("index = '/members_index'", "");
    let rejoins_empty =
        format!("{without_index}rejoin = 'start-empty-then-add'\nrejoin_arguments = 'join'");
    assert_eq!(run(&bench, "correct", &rejoins_empty, program), PASS);
    let faults = bench.read("faults.jsonl");
    assert!(
        faults.matches("disk wiped").count() == 2 && faults.contains("too few voters"),
        "{faults}"
    );
    assert_finds(run(&bench, "sulking", MEMBERS, program), 1, "liveness/no-service");
}

#[test]
#[ignore = "in .ci/run"]
fn the_other_nodes_keep_serving_while_one_is_prepared() {
    let Some(bench) = bench() else { return };
    // n3 gets no further until a write has been replicated, at its first start and after each wipe.
    let script = "import sys, time, urllib.request as http\n\
        while sys.argv[1] == '3':\n \
          for node in sys.argv[2].split(','):\n  \
            try: http.urlopen(http.Request(f'http://{node}/kv/x', b'1', method='PUT'), timeout=1); sys.exit()\n  \
            except OSError: time.sleep(0.1)";
    std::fs::write(bench.path("write.py"), script).unwrap();
    let prepare = "prepare = 'python3 {here}/write.py {id} {others.http}'";
    let store = TARGET.replace("VARIANT", "correct");
    for (rejoin, program) in [("", "replace n3"), ("rejoin = 'start-empty-then-add'", "remove n3")]
    {
        let target = format!("{prepare}{store}{MEMBERS}rejoin_arguments = 'join'\n{rejoin}");
        assert_eq!(run_target(3, &bench, &target, program), PASS, "{program}");
        assert!(bench.read("faults.jsonl").contains("disk wiped"), "{program}");
    }
}

#[test]
#[ignore = "in .ci/run"]
fn no_node_is_wiped_while_a_removed_one_may_count_on_its_vote() {
    let Some(bench) = bench() else { return };
    let admin = format!("{MEMBERS}rejoin_arguments = 'join'");
    assert_eq!(run(&bench, "correct", &admin, "start remove minority\nreplace chosen"), PASS);
    assert!(bench.read("faults.jsonl").contains("may still count on its vote"));
}

#[test]
#[ignore = "in .ci/run"]
fn a_refusal_costs_no_waiting_but_silence_is_a_finding() {
    let Some(bench) = bench() else { return };
    let (admin, program) = (format!("restart = '4s'\n{MEMBERS}"), "remove chosen optional then 1s");
    assert_eq!(run(&bench, "reluctant 400", &admin, program), PASS);
    let fault = &lines(&bench.latest().join("faults.jsonl"))[0];
    let [start, end] = ["started_at_ns", "healed_at_ns"].map(|it| fault[it].as_u64().unwrap());
    assert!(end - start < 2_000_000_000 && fault.to_string().contains("refused"), "{fault}");
    assert_finds(run(&bench, "reluctant 0", &admin, program), 1, "membership/change-unanswered");
}

#[test]
#[ignore = "in .ci/run"]
fn a_leader_that_must_keep_its_vote_gets_no_request_about_itself() {
    let Some(bench) = bench() else { return };
    let admin = format!("{MEMBERS}removes_leader = false");
    let program = "remove leader optional\nrequest-remove leader optional\nkill chosen then 1s";
    assert_eq!(run(&bench, "correct", &admin, program), PASS);
    let faults = bench.read("faults.jsonl");
    assert_eq!(faults.matches("`removes_leader = false`").count(), 2, "{faults}");
}

#[test]
#[ignore = "in .ci/run"]
fn a_node_whose_removal_was_refused_must_not_exit() {
    let Some(bench) = bench() else { return };
    let admin = format!(
        "{MEMBERS}rejoin = 'start-empty-then-add'\n[faults.backup]\nstart = {{ put = '/backup' }}"
    );
    let program = "remove chosen optional\ncustom chosen named backup optional then 2s";
    assert_finds(run(&bench, "reluctant 400", &admin, program), 1, "processes/unexpected-exit");
    assert!(!bench.read("run.json").contains("`rejoin` under"));
}

#[test]
fn an_exit_after_a_removal_names_the_setting_that_allows_it() {
    let bench = Bench::recorded();
    assert_finds(
        run(&bench, "leaving", MEMBERS, "remove chosen for 1s"),
        1,
        "processes/unexpected-exit",
    );
    assert!(bench.read("run.json").contains("`rejoin` under"));
}

#[test]
fn an_acknowledged_removal_must_last_if_that_is_promised() {
    let bench = Bench::recorded();
    let (admin, program) = (promising("durable_changes"), "request-remove chosen for 2s then 1s");
    assert_finds(run(&bench, "reluctant 200", &admin, program), 1, "membership/change-lost");
    assert_eq!(run(&bench, "reluctant 200", MEMBERS, program), PASS);
    assert_eq!(run(&bench, "correct", &admin, program), PASS);
}

/// The node campaigns for several terms, and then reaches the others.
const UNAWARE: &str =
    "start cut: isolate chosen\nstart remove chosen for 5s\nstop cut\nwait for 2s";

#[test]
fn a_removed_node_may_campaign_unless_the_target_promises_otherwise() {
    let bench = Bench::recorded();
    let admin = promising("only_voters_campaign");
    let program = "start remove chosen for 1s\nisolate non-voters for 2s";
    assert_finds(run(&bench, "ambitious", &admin, program), 1, "membership/non-voter-campaigned");
    assert_eq!(run(&bench, "ambitious", MEMBERS, program), PASS);
    assert_eq!(
        run(&bench, "correct", &admin, &format!("{UNAWARE}\nisolate non-voters for 2s")),
        PASS
    );
}

#[test]
fn members_may_adopt_the_term_of_a_removed_node_unless_they_promise_not_to() {
    let bench = Bench::recorded();
    let admin = promising("ignores_removed_nodes");
    assert_finds(run(&bench, "correct", &admin, UNAWARE), 1, "membership/removed-node-raised-term");
    assert_eq!(run(&bench, "guarded", &admin, UNAWARE), PASS);
    // The rule applies again once a restarted member has caught up.
    let program = UNAWARE.replace("for 5s", "for 1s\nkill leader for 200ms then 4s");
    assert_finds(
        run(&bench, "correct", &admin, &program),
        1,
        "membership/removed-node-raised-term",
    );
}

#[test]
fn a_one_way_fault_may_stop_the_cluster_unless_it_promises_otherwise() {
    let bench = Bench::recorded();
    let program = "drop-incoming leader for 6s then 2s";
    assert_finds(
        run(&bench, "correct", &promising("tolerates_one_way_faults"), program),
        1,
        "liveness/no-service",
    );
    assert_eq!(run(&bench, "correct", "", program), PASS);
}

#[test]
fn a_leader_without_a_majority_must_step_down_if_a_limit_is_stated() {
    let bench = Bench::recorded();
    let limit = format!("step_down = '1s'\n{MEMBERS}");
    let program = "start remove chosen for 500ms\nisolate leader+non-voters for 2s then 2s";
    let found = run(&bench, "watchful gullible", &limit, program);
    assert_finds(found, 1, "step-down/leader-without-majority");
    let report = bench.read("report.html");
    assert!(report.contains(", which had no vote") && !report.contains("The outage"));
    assert_eq!(run(&bench, "watchful gullible", MEMBERS, program), PASS);
    assert_eq!(run(&bench, "watchful", &limit, program), PASS);
    assert!(bench.read("run.json").contains("stepped down once"));
}

#[test]
#[ignore = "in .ci/run"]
fn a_transfer_for_the_final_reads_is_repeated_if_it_changes_nothing() {
    let Some(bench) = bench() else { return };
    let admin = "[admin]\ntransfer = { put = '/transfer/{member.id}' }";
    assert_eq!(run(&bench, "hesitant", admin, "transfer-to chosen"), PASS);
    let polls = lines(&bench.latest().join("status.jsonl"));
    for node in ["n1", "n2", "n3"] {
        assert!(polls.iter().any(|it| it["node"] == node && it["role"] == "leader"), "{node}");
    }
}

#[test]
#[ignore = "in .ci/run"]
fn a_stop_must_not_crash_and_must_end_in_the_promised_time() {
    let Some(bench) = bench() else { return };
    let (promise, program) = (promising("stops_in_time"), "terminate leader then 2s");
    assert_finds(run(&bench, "stubborn", &promise, program), 1, "processes/stop-hung");
    assert_finds(run(&bench, "stubborn aborts", "", program), 1, "processes/crash-on-stop");
    assert!(bench.read("run.json").contains("a lock is still held"));
    assert_finds(run(&bench, "stubborn raises", "", program), 1, "processes/crash-on-stop");
    assert!(bench.read("summary.md").contains("is not callable"));
    assert_eq!(run(&bench, "stubborn exits", "", program), PASS);
    assert_eq!(run(&bench, "stubborn", "", program), PASS);
    assert_eq!(run(&bench, "correct", &promise, program), PASS);
}

#[test]
fn a_node_may_abort_after_one_failed_call_but_not_with_a_segmentation_fault() {
    let Some(bench) = bench().filter(|it| it.has_family("io")) else { return };
    let program = "fail-one-sync chosen then 2s";
    assert_eq!(run(&bench, "quitter 6", IO, program), PASS);
    assert_finds(run(&bench, "quitter 11", IO, program), 1, "processes/unexpected-exit");
    assert!(bench.read("run.json").contains("the journal failed"));
}

#[test]
#[ignore = "in .ci/run"]
fn a_node_must_not_acknowledge_an_entry_whose_write_has_failed() {
    let Some(bench) = bench().filter(|it| it.has_family("io")) else { return };
    let program = "fail-one-write chosen then 1s\nkill chosen at-once for 100ms then 2s";
    assert_eq!(run(&bench, "quitter 6", IO, program), PASS);
    assert!(bench.read("faults.jsonl").contains("`write journal` failed with ENOSPC"));
    assert_finds(run(&bench, "careless", IO, program), 1, "processes/unexpected-exit");
}

#[test]
#[ignore = "in .ci/run"]
fn a_node_keeps_running_on_a_full_disk_and_must_not_acknowledge_what_it_could_not_write() {
    let Some(bench) = bench().filter(|it| it.has_family("io")) else { return };
    let program = "keep-disk-full chosen for 1s then 1s\nkill chosen at-once for 100ms then 2s";
    assert_eq!(run(&bench, "quitter 6", IO, program), PASS);
    assert!(bench.read("faults.jsonl").contains("`write journal` failed with ENOSPC"));
    assert_finds(run(&bench, "careless", IO, program), 1, "processes/unexpected-exit");
}

#[test]
#[ignore = "in .ci/run"]
fn plain_raft_survives_a_lost_disk_only_if_every_other_node_has_all_entries() {
    let Some(bench) = bench() else { return };
    let claim = "[promises]\nsurvives = ['erase-always']";
    let idle = "load stopped\nerase leader on caught-up plus 300ms\nrun takeover";
    assert_eq!(run(&bench, "correct", claim, idle), PASS);
    assert!(bench.read("faults.jsonl").contains("its data folder was emptied"));
    // Once committed entries differ, two nodes of this store exchange refusals for ever. So the run ends at its finding.
    let target = TARGET.replace("VARIANT", "correct") + claim;
    assert_finds(
        run_with_flags(3, &bench, &target, "run erased-follower-decides", " --fail-fast"),
        1,
        "linearizability/stale-read",
    );
}

#[test]
#[ignore = "in .ci/run"]
fn disk_faults_hit_the_writes_of_a_server_that_never_syncs() {
    let Some(bench) = bench().filter(|it| it.has_family("disk")) else { return };
    let script = "import builtins, io, os, runpy, sys\n\
        durable = lambda name, flags: os.open(name, flags | os.O_DSYNC * (name == 'journal'))\n\
        builtins.open = lambda *arguments, **options: io.open(*arguments, **options, opener=durable)\n\
        os.fsync = lambda descriptor: None\n\
        runpy.run_path(sys.path[0] + '/raft_variants.py')";
    std::fs::write(bench.path("durable.py"), script).unwrap();
    let target = TARGET.replace("raft_variants", "durable").replace("VARIANT", "correct");
    assert_eq!(run_target(3, &bench, &target, "slow-disk chosen for 500ms").0, 3);
    assert!(bench.read("faults.jsonl").contains("only intercepted from its next start on"));
    let program = "kill all for 100ms then 2s\n\
        slow-disk leader for 500ms\nhang-disk chosen for 500ms then 1s\nfail-sync chosen for 500ms";
    assert_eq!(run_target(3, &bench, &target, program), PASS);
    let faults = bench.read("faults.jsonl");
    for effect in ["100 ms longer", "calls waited", "failed with EIO"] {
        assert!(faults.contains(effect), "{effect}: {faults}");
    }
}

#[test]
#[ignore = "in .ci/run"]
fn a_node_must_not_take_a_failed_read_for_an_empty_log() {
    let Some(bench) = bench().filter(|it| it.has_family("io")) else { return };
    assert_eq!(run(&bench, "correct", IO, "run read-error-decides"), PASS);
    assert!(bench.read("faults.jsonl").contains("`read journal` failed with EIO"));
    assert_finds(
        run(&bench, "careless", IO, "run read-error-decides"),
        1,
        "linearizability/stale-read",
    );
}

const FIRST_START: &str = "restart = '4s'\n[promises]\nsurvives = ['first-start']";
const LATE: &str =
    "sequence {\nkill n2+n3 on first-start for 3s\n}\nsequence {\npause chosen for 300ms\n}";

#[test]
#[ignore = "in .ci/run"]
fn a_cluster_must_form_although_its_nodes_start_late_if_that_is_claimed() {
    let Some(bench) = bench() else { return };
    assert_eq!(run(&bench, "correct", FIRST_START, LATE), PASS);
    let starts = lines(&bench.latest().join("processes.jsonl"));
    let start_ns = |node| starts.iter().find(|it| it["node"] == node).unwrap()["time_ns"].as_u64();
    assert!(start_ns("n2").unwrap() > start_ns("n1").unwrap() + 2_900_000_000, "{starts:?}");
    assert_finds(run(&bench, "hasty", FIRST_START, LATE), 1, "recovery/never-formed");
}

#[test]
#[ignore = "in .ci/run"]
fn a_cluster_that_does_not_form_without_faults_either_is_a_setup_error() {
    let Some(bench) = bench() else { return };
    assert_finds(run(&bench, "correct join", FIRST_START, LATE), 4, "run/environment");
}

#[test]
#[ignore = "in .ci/run"]
fn a_node_must_survive_a_crash_in_its_first_boot() {
    let Some(bench) = bench() else { return };
    let program = "wait on first-start\nkill all on step just-after create journal at-boot\nsequence {\npause chosen for 300ms\n}";
    assert_eq!(run(&bench, "correct", FIRST_START, program), PASS);
    let (exit, mut found) = run(&bench, "hermit", FIRST_START, program);
    found.retain(|it| !it.starts_with("strength/"));
    assert_eq!(
        (exit, found),
        (1, vec!["recovery/never-formed".into()]),
        "nothing is from the control"
    );
}

#[test]
#[ignore = "in .ci/run"]
fn a_member_must_be_reached_at_its_new_address() {
    let Some(bench) = bench() else { return };
    let admin = format!(
        "{MEMBERS}readdress = {{ put = '/address/{{member.id}}', body = '{{member.host}}:{{member.raft}}' }}\nreaddress_port = 'raft'"
    );
    let program = "readdress chosen then 1s\nreaddress leader then 1s\nisolate chosen until write";
    assert_eq!(run(&bench, "mobile", &admin, program), PASS);
    assert_eq!(bench.read("faults.jsonl").matches("restarted at 127.").count(), 2);
    let rooted = run(&bench, "mobile rooted", &admin, "readdress chosen then 1s");
    assert_finds(rooted, 3, "liveness/left-behind");
}

#[test]
fn members_are_compared_only_between_requests() {
    let bench = Bench::recorded();
    assert_eq!(run_with_applied(&bench, "fickle", MEMBERS, "remove chosen for 2s"), PASS);
    let found = run_with_applied(&bench, "forgetful", MEMBERS, "remove chosen for 2s");
    assert_finds(found, 1, "members-agree/members-differ");
}

#[test]
#[ignore = "in .ci/run"]
fn a_follower_s_members_are_compared_without_an_index_and_without_itself() {
    let Some(bench) = bench() else { return };
    for (variant, keys) in [("forgetful", ""), ("forgetful modest", "omits_self = true")] {
        let admin = MEMBERS.replace("index = '/members_index'", keys);
        let found = run_with_applied(&bench, variant, &admin, "remove chosen for 2s");
        assert_finds(found, 1, "members-agree/members-differ");
        assert_eq!(run_with_applied(&bench, "correct", &admin, "remove chosen for 2s"), PASS);
    }
}

#[test]
fn a_removed_node_that_keeps_deposing_leaders_prevents_a_pass() {
    let bench = Bench::recorded();
    let (admin, program) = (promising("ignores_removed_nodes"), "remove chosen for 10s then 2s");
    assert_finds(run(&bench, "curt", &admin, program), 3, "membership/removed-node-suspected");
    assert_eq!(run(&bench, "curt guarded", &admin, program), PASS);
}

#[test]
#[ignore = "in .ci/run"]
fn a_learner_must_keep_up_even_if_its_promotion_would_repair_it() {
    let Some(bench) = bench() else { return };
    // The store sends its log to every node, so one without a vote can be described as a learner.
    let admin = MEMBERS.replace("[admin]", "learners = '/nodes'\n[admin]")
        + "demote = { delete = '/members/{member.id}' }\npromote = { put = '/members/{member.id}' }";
    let program = "start demote chosen for 1s\nload stopped\nwait for 7s\nload usual";
    assert_finds(run(&bench, "curt guarded", &admin, program), 1, "liveness/no-catch-up");
    assert_eq!(run(&bench, "correct", &admin, program), PASS);
}

#[test]
#[ignore = "in .ci/run"]
fn a_cluster_that_has_shrunk_must_fail_over() {
    let Some(bench) = bench() else { return };
    let program = "start remove minority for 1s\nkill leader until write anyway";
    assert_finds(run_on(5, &bench, "nostalgic", MEMBERS, program), 1, "liveness/no-service");
    assert_eq!(run_on(5, &bench, "correct", MEMBERS, program), PASS);
}

#[test]
fn a_committed_removal_must_last_unless_the_server_may_change_its_members() {
    let bench = Bench::recorded();
    let admin = promising("changes_only_on_request");
    let program = "start remove chosen\nkill leader for 100ms\nwait until write plus 1s";
    assert_finds(run(&bench, "revisionist", &admin, program), 1, "membership/change-lost");
    assert_eq!(run(&bench, "revisionist", MEMBERS, program), PASS);
    assert_eq!(run(&bench, "correct", &admin, program), PASS);
    // A response alone promises nothing.
    assert_eq!(run(&bench, "reluctant 200", &admin, "request-remove chosen for 2s then 1s"), PASS);
}

#[test]
#[ignore = "in .ci/run"]
fn a_new_voter_must_vote_although_it_has_missed_its_addition() {
    let Some(bench) = bench() else { return };
    let admin = format!("{MEMBERS}rejoin = 'start-empty-then-add'\nrejoin_arguments = 'join'");
    let program = "start away: remove chosen\nparallel {\nstart cut: isolate chosen on change for 500ms\nstop away\n}\n\
                   kill leader until write anyway at-once replacing cut";
    assert_finds(run(&bench, "shy", &admin, program), 1, "liveness/no-service");
    assert!(bench.read("faults.jsonl").contains("ms after the request to add n"));
    assert_eq!(run(&bench, "correct", &admin, program), PASS);
}

#[test]
#[ignore = "in .ci/run"]
fn a_term_may_have_several_leaders_only_if_the_target_says_so() {
    let Some(bench) = bench() else { return };
    // Of three leaders in turn, a later one soon has a higher id than its predecessor, and so the same term.
    let program = "repeat 4 {\nkill current-leader at-once until write then 1s\n}";
    assert_finds(run(&bench, "ranked", "", program), 1, "leader-per-term/two-leaders");
    assert_eq!(run(&bench, "ranked", "[promises]\none_leader_per_term = false", program), PASS);
    assert!(bench.read("run.json").contains("the target file has `one_leader_per_term = false`"));
}

#[test]
#[ignore = "in .ci/run"]
fn try_finds_a_wrong_rule_for_candidates_and_a_demotion_that_removes() {
    let Some(bench) = bench() else { return };
    // Without `learners`, a node that is no voter is no member.
    let admin = format!(
        "{MEMBERS}promote = {{ put = '/members/{{member.id}}' }}\ndemote = {{ delete = '/members/{{member.id}}' }}\n"
    );
    assert_eq!(run(&bench, "correct", &admin, "demote chosen optional").0, 0);
    assert!(bench.read("faults.jsonl").contains("was removed instead of demoted"));
    for (rule, expected) in [
        ("{ path = '/leads', equals = 'false' }", "reports being a candidate"),
        ("{ path = '/rol', equals = 'x' }", "/rol"),
    ] {
        let target = TARGET
            .replace("VARIANT", "correct")
            .replace("[times]", &format!("campaigns = {rule}\n[times]"));
        std::fs::write(bench.path("t.toml"), target).unwrap();
        let output = bench.call(&format!("try {}", bench.path("t.toml").display())).stdout;
        assert!(
            output.lines().any(|it| it.starts_with("WRONG") && it.contains(expected)),
            "{output}"
        );
    }
}

#[test]
#[ignore = "in .ci/run"]
fn several_voters_change_in_one_request_only_if_the_target_has_it() {
    let Some(bench) = bench() else { return };
    let one_by_one = MEMBERS.replace("[admin]", "learners = '/nodes'\n[admin]")
        + "promote = { put = '/members/{member.id}' }\ndemote = { delete = '/members/{member.id}' }\n";
    let at_once = format!("{one_by_one}set_voters = {{ put = '/voters', body = '{{voters.id}}' }}");
    for (admin, summary) in [(&one_by_one, "\"4 of "), (&at_once, "\"2 of 2 requests succeeded")] {
        assert_eq!(run_on(5, &bench, "leaping", admin, "demote minority for 1s"), PASS);
        assert!(bench.read("run.json").contains(summary), "{summary}");
    }
    // The leader and one follower are a majority of the new voters, but not of the old ones.
    let program = "start isolate-with-clients leader+others\ndemote minority for 3s optional";
    let (exit, found) = run_on(5, &bench, "leaping", &at_once, program);
    assert!(exit == 1 && found.iter().any(|it| it.starts_with("linearizability/")), "{found:?}");
}
