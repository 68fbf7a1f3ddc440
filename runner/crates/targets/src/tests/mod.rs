//! Tests that every key of a target file has an effect.
//!
//! Each file in `tests/keys/` has cases, separated by `====`. A case is a target file and a transcript:
//!
//! ```text
//! client.http = { read = { get = "/{key}", value = "/v" }, write = { put = "/{key}/{value}" } }
//! ----
//! > read                  a step, see `steps.rs`
//! < 200 {"v":7}           the mock server's replies during that step, in order
//!   PORT1 GET /k          what the server received, and the result
//!   = Value(Some(b"7"))
//! ```
//!
//! Each case is run as written, and then again with each of its keys removed or changed. That must change the
//! transcript. To add a key, put it in a case, and regenerate the indented lines with
//! `UPDATE_GOLDENFILES=1 cargo test -p whitewater-target --lib transcript`.

mod awkward;
mod mock;
mod schema;
mod steps;
mod validator;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;

use steps::Fixture;

/// The file whose cases only show that a value is handed to the engine. They do not count as tests of its effect.
const HANDOVER: &str = "handover.txt";

/// Keys that no case can test, by the test under `runner/` in which they change the outcome. A key is named by its
/// section in `description/keys/`, unless it is at the top level.
const TESTED_ELSEWHERE: &[(&str, &str)] = &[
    (
        "a_skipped_family_is_left_out_with_its_reason",
        "skip Skip.kill Skip.pause Skip.partition Skip.link Skip.loss Skip.membership Skip.transfer Skip.swap
         Skip.power Skip.disk Skip.io Skip.corruption Skip.erase Skip.clock Skip.custom",
    ),
    (
        "a_known_entry_of_the_target_file_covers_its_signature_until_it_expires",
        "known Known.signature Known.reason Known.owner Known.link Known.expires",
    ),
    ("the_times_of_the_target_file_set_the_liveness_bound", "Times.election Times.liveness"),
    ("the_build_runs_in_the_folder_of_the_target_file", "build Build.command Build.program"),
    ("a_failed_build_reports_its_output_or_the_missing_program", "Build.timeout"),
    ("a_double_vote_is_found_once_the_ids_are_mapped", "Events.trace Trace.node_id"),
    ("unsupported_options_are_rejected_and_a_silent_node_is_reported", "times Times.restart"),
    ("the_shim_from_init_works_as_it_stands", "Promises.persistent"),
    ("hosts_that_cannot_be_used_are_explained", "Hosts.copy"),
    ("try_names_each_mistake", "Tls.server_name"),
    ("certificates_without_extensions_are_accepted_or_explained", "Tls.certificate Tls.key"),
    (
        "neither_a_new_nor_a_stored_plan_replaces_a_node_unless_the_target_survives_that",
        "Promises.survives",
    ),
    ("a_removed_node_may_campaign_unless_the_target_promises_otherwise", "Promises.only_voters_campaign"),
    ("members_may_adopt_the_term_of_a_removed_node_unless_they_promise_not_to", "Promises.ignores_removed_nodes"),
    ("a_one_way_fault_may_stop_the_cluster_unless_it_promises_otherwise", "Promises.tolerates_one_way_faults"),
    ("an_acknowledged_removal_must_last_if_that_is_promised", "Promises.durable_changes"),
    ("a_committed_removal_must_last_unless_the_server_may_change_its_members", "Promises.changes_only_on_request"),
    ("a_term_may_have_several_leaders_only_if_the_target_says_so", "Promises.one_leader_per_term"),
    ("a_stop_must_not_crash_and_must_end_in_the_promised_time", "Promises.stops_in_time"),
    ("a_leader_may_stay_on_a_hung_disk_unless_it_promises_otherwise", "Promises.leaves_hung_disk"),
    ("a_node_may_lose_committed_entries_of_its_own_unless_it_promises_otherwise", "Promises.keeps_committed"),
    ("a_leader_without_a_majority_must_step_down_if_a_limit_is_stated", "Times.step_down"),
    ("a_member_must_be_reached_at_its_new_address", "Admin.readdress_port"),
    ("nodes_differ_in_a_choice_only_if_the_file_allows_it", "per_node"),
    ("nodes_start_one_by_one_only_if_the_order_says_so", "order"),
    ("a_node_gets_its_stop_signal_and_its_time_to_stop", "stop stop_within"),
    ("a_logged_line_is_a_violation_only_if_it_is_listed", "panics"),
    ("an_unsynced_setup_file_survives_only_if_the_first_boot_is_synced", "sync_first_boot"),
    ("the_status_is_polled_at_its_interval", "Statuses.every"),
    ("a_vote_without_a_campaign_is_found_only_in_a_complete_source", "Events.guarantees Trace.guarantees"),
    ("a_declared_event_that_never_appears_is_reported", "Trace.events"),
    ("reads_from_followers_pass_only_if_they_are_declared_stale", "Promises.reads"),
    ("only_a_custom_fault_that_may_exit_excuses_a_crash", "Fault.may_exit"),
    ("a_custom_fault_is_sent_to_the_kind_of_node_that_it_names", "Fault.nodes"),
    ("the_declared_times_of_a_lease_decide_the_verdict", "Lease.ttl Lease.lock_delay"),
    ("the_agent_the_folder_and_the_firewall_command_are_those_of_the_target_file", "Hosts.agent Hosts.dir Hosts.nft"),
];

const BETWEEN_CASES: &str = "====\n";
const BEFORE_TRANSCRIPT: &str = "----\n";

/// The paths and texts of the files with this extension in a folder and below it.
fn files(folder: &Path, extension: &str) -> Vec<(PathBuf, String)> {
    let mut found = Vec::new();
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() && !path.ends_with("target") {
            found.extend(files(&path, extension));
        } else if path.extension().is_some_and(|it| it == extension) {
            found.push((path.clone(), fs::read_to_string(path).unwrap()));
        }
    }
    found
}

fn case_files() -> Vec<(PathBuf, String)> {
    files(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/keys"), "txt")
}

/// The target file and the transcript of each case.
fn cases(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.split(BETWEEN_CASES).map(|case| case.split_once(BEFORE_TRANSCRIPT).unwrap())
}

/// The part of a transcript for each step.
fn steps(transcript: &str) -> Vec<String> {
    format!("\n{}", transcript.trim_end())
        .split("\n> ")
        .skip(1)
        .map(|it| format!("> {it}\n"))
        .collect()
}

#[tokio::test]
async fn every_case_has_its_expected_transcript() {
    for (path, text) in case_files() {
        let mut actual = Vec::new();
        for (file, transcript) in cases(&text) {
            let fixture = Fixture::new(&toml::from_str(file).unwrap()).await;
            let mut fixture = fixture.unwrap_or_else(|error| panic!("{}: {error}", path.display()));
            let mut case = format!("{file}{BEFORE_TRANSCRIPT}");
            for step in steps(transcript) {
                case += &fixture.run(&step).await;
            }
            actual.push(case);
        }
        let actual = actual.join(BETWEEN_CASES);
        if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
            fs::write(&path, actual).unwrap();
        } else {
            let difference = text.lines().zip(actual.lines()).find(|(old, new)| old != new);
            assert!(actual == text, "{}: expected and actual: {difference:#?}", path.display());
        }
    }
}

/// Whether the transcript depends on the value at `pointer`. Returns `None` if the file is invalid with any other.
async fn has_effect(file: &Value, pointer: &str, transcript: &str) -> Option<bool> {
    let mut result = None;
    for other in schema::variants(file, pointer) {
        let Ok(mut fixture) = Fixture::new(&other).await else { continue };
        for step in steps(transcript) {
            if fixture.run(&step).await != step {
                return Some(true);
            }
        }
        result = Some(false);
    }
    result
}

/// The keys that change the transcript of a case. Fails if a case has a key that does not, and gets no warning.
async fn keys_with_an_effect() -> BTreeSet<String> {
    let (mut effective, mut ignored) = (BTreeSet::new(), Vec::new());
    for (path, text) in case_files() {
        for (file, transcript) in cases(&text) {
            let file: Value = toml::from_str(file).unwrap();
            let mut fixture = Fixture::new(&file).await.unwrap();
            let warnings = fixture.target.warnings().concat();
            // Otherwise every variant would seem to change the transcript.
            for step in steps(transcript) {
                assert_eq!(fixture.run(&step).await, step, "{}", path.display());
            }
            for (key, pointer) in schema::keys_in(&file) {
                let is_reported =
                    warnings.contains(&format!("`{}`", pointer[1..].replace('/', ".")));
                match has_effect(&file, &pointer, transcript).await {
                    Some(true) if !path.ends_with(HANDOVER) => drop(effective.insert(key)),
                    Some(false) if !is_reported => {
                        ignored.push(format!("{}: {pointer}", path.display()));
                    }
                    _ => {}
                }
            }
        }
    }
    assert!(ignored.is_empty(), "these keys do not change their transcripts: {ignored:#?}");
    effective
}

#[tokio::test]
async fn every_key_of_the_schema_changes_an_outcome() {
    let (all, tested) = (schema::all_keys(), keys_with_an_effect().await);
    let listed = TESTED_ELSEWHERE.iter().map(|(_, keys)| *keys);
    let listed: BTreeSet<String> = listed.flat_map(str::split_whitespace).map(Into::into).collect();
    let rest = &all - &tested;
    let (missing, stale) = (&rest - &listed, &listed - &rest);
    assert!(missing.is_empty(), "add these keys to a case in tests/keys/: {missing:?}");
    assert!(stale.is_empty(), "these keys have a case or do not exist, so unlist them: {stale:?}");
}

#[test]
fn the_tests_that_are_listed_for_keys_exist() {
    let sources = files(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."), "rs");
    for (test, keys) in TESTED_ELSEWHERE {
        let definition = format!("fn {test}()");
        let exists = sources.iter().any(|(_, text)| text.contains(&definition));
        assert!(exists, "`{test}` is gone; in {}, name the test of: {keys}", file!());
    }
}
