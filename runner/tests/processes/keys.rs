//! Keys of a target file that the engine acts on. Each test runs the same server with and without its key.
//!
//! `runner/crates/targets/src/tests/mod.rs` tests the other keys, and fails if a key has no test.

use std::fs;

use crate::deterministic;
use crate::harness::{Bench, Outcome, lines};
use crate::misbehaviour::has_python;

const CLIENT: &str = "[client.http]\nread = { get = '/keys/{key}', value = '/value' }\n\
                      write = { put = '/keys/{key}', body = '{value}' }\n\
                      [choices]\ncold_keys = [0]\nvalue_bytes = [0]\n";
const ONE: &str = "--nodes 1 --faults none --time 2s";
const TWO: &str = "--nodes 2 --faults none --time 2s";

fn bench() -> Option<Bench> {
    deterministic::bench().filter(|_| has_python())
}

/// Runs nodes that execute `script` and then serve. The script may also call `serve` itself.
fn run(bench: &Bench, script: &str, keys: &str, flags: &str) -> Outcome {
    let (server, target) = (bench.path("kv.py"), bench.path("kv.toml"));
    fs::write(&server, include_str!("../../crates/targets/builtin/minimal.py")).unwrap();
    let serve = format!("words=$*\nserve() {{ exec python3 {} $words; }}", server.display());
    let script = bench.script(&format!("{serve}\n{script}\nserve"));
    let command = format!("{} {{id}} {{dir}} {{all.http}}", script.display());
    fs::write(&target, format!("ports = ['http']\ncommand = '{command}'\n{keys}\n{CLIENT}"))
        .unwrap();
    let common = "--deterministic --seed 1 --rate 200 --clients 4 --keys 2";
    bench.call(&format!("run --target {} {common} {flags}", target.display()))
}

#[test]
#[ignore = "in .ci/run"]
fn nodes_start_one_by_one_only_if_the_order_says_so() {
    let Some(bench) = bench() else { return };
    let script = "[ $1 = 1 ] && sleep 1 && touch ../up; [ -e ../up ] || exit 1";
    run(&bench, script, "order = 'one-by-one'", TWO).expect(0);
    let together = run(&bench, script, "join = '--join'", TWO).expect(4);
    let text = Vec::from_iter(together.stdout.split_whitespace()).join(" ");
    for part in ["n2 ended at once", " logs/n2.log in the run folder", "line 3, `join`: "] {
        assert!(text.contains(part), "{text}");
    }
}

#[test]
#[ignore = "in .ci/run"]
fn a_node_that_shows_no_sign_of_joining_prevents_a_pass() {
    let Some(bench) = bench() else { return };
    // The second node forwards only when it gets a request, forwards to a closed port, or has its own data.
    for (words, exit) in [("$*", 0), ("2 $2 127.0.0.1:1,${3#*,}", 3), ("1 $2 ${3#*,}", 1)] {
        let script = format!("[ $1 = 2 ] && words=\"{words}\"");
        let flags = "--nodes 2 --faults none --time 5s";
        let outcome = run(&bench, &script, "join_after = 'true'", flags).expect(exit);
        let text = Vec::from_iter(outcome.stdout.split_whitespace()).join(" ");
        assert_eq!(text.contains("n2 had no steady traffic"), exit != 0, "{text}");
    }
}

#[test]
#[ignore = "in .ci/run"]
fn clients_and_peers_reach_a_node_that_listens_only_on_localhost() {
    let Some(bench) = bench() else { return };
    let script = r#"words="$1 $2 $(echo $3 | sed 's/[0-9.]*:/127.0.0.1:/g')""#;
    run(&bench, script, "", TWO).expect(0);
}

#[test]
#[ignore = "in .ci/run"]
fn a_node_gets_its_stop_signal_and_its_time_to_stop() {
    let Some(bench) = bench() else { return };
    let script = "trap 'sleep 2; echo flushed; kill $!; exit' INT\nserve & wait";
    for (keys, flushes) in
        [("", false), ("stop = 'INT'", true), ("stop = 'INT'\nstop_within = '1s'", false)]
    {
        run(&bench, script, keys, ONE).expect(0);
        assert_eq!(bench.read("logs/n1.log").contains("flushed"), flushes, "{keys}");
    }
}

#[test]
#[ignore = "in .ci/run"]
fn a_logged_line_is_a_violation_only_if_it_is_listed() {
    let Some(bench) = bench() else { return };
    let script = "echo the replicas differ";
    run(&bench, script, "", ONE).expect(0);
    let listed = run(&bench, script, "panics = ['replicas? differ']", ONE).expect(1);
    assert!(listed.stdout.contains("the replicas differ"), "{listed:?}");
}

#[test]
#[ignore = "in .ci/run"]
fn an_unsynced_setup_file_survives_only_if_the_first_boot_is_synced() {
    let Some(bench) = bench().filter(|it| it.has_family("power")) else { return };
    let script = "[ -e ../booted ] || { touch ../booted; echo settings > setup; }\ngrep -q settings setup || exit 1";
    let flags =
        format!("--nodes 1 --faults power {}", bench.faults("power n1 at-once for 100ms then 1s"));
    run(&bench, script, "sync_first_boot = true", &flags).expect(0);
    run(&bench, script, "", &flags).expect(1);
}

#[test]
#[ignore = "in .ci/run"]
fn the_status_is_polled_at_its_interval() {
    let Some(bench) = bench() else { return };
    for (every, expected_ms) in [("100ms", 100), ("400ms", 400)] {
        let keys = format!(
            "status = {{ every = '{every}', command = {{ run = 'echo leads', leads = 'leads' }} }}"
        );
        run(&bench, "", &keys, ONE).expect(0);
        let polls = lines(&bench.latest().join("status.jsonl"));
        let times_ms: Vec<_> =
            polls.iter().map(|it| it["time_ns"].as_u64().unwrap() / 1_000_000).collect();
        let mut gaps_ms: Vec<_> = times_ms.windows(2).map(|it| it[1] - it[0]).collect();
        gaps_ms.sort_unstable();
        assert!(gaps_ms[gaps_ms.len() / 2].abs_diff(expected_ms) < 50, "{every}: {gaps_ms:?}");
    }
}

#[test]
#[ignore = "in .ci/run"]
fn a_vote_without_a_campaign_is_found_only_in_a_complete_source() {
    let Some(bench) = bench() else { return };
    let trace = r#"campaign() { echo '{"event":"campaign","term":'$1'}' >> "$TRACE"; }
        [ $1 = 2 ] && campaign 1 && sleep 1 && campaign 4
        [ $1 = 1 ] && echo '{"event":"vote","term":3,"peer":2}' >> "$TRACE""#;
    let log =
        "[ $1 = 2 ] && echo campaign 1 && sleep 1 && echo campaign 4; [ $1 = 1 ] && echo vote 3 2";
    let patterns = r"[events]
        campaign = 'campaign (?<term>\d+)'
        vote = 'vote (?<term>\d+) (?<peer>\d+)'";
    for (script, source) in [(trace, "env.TRACE = '{trace}'\n[events.trace]"), (log, patterns)] {
        run(&bench, script, source, TWO).expect(0);
        run(&bench, script, &format!("{source}\nguarantees = ['complete']"), TWO).expect(1);
        assert!(bench.record()["signature"].as_str().unwrap().starts_with("vote-for-candidate"));
    }
}

#[test]
#[ignore = "in .ci/run"]
fn a_declared_event_that_never_appears_is_reported() {
    let Some(bench) = bench() else { return };
    let script = r#"echo '{"event":"term","term":1}' >> "$TRACE""#;
    for (events, is_reported) in [("'term'", false), ("'term', 'apply'", true)] {
        let keys = format!("env.TRACE = '{{trace}}'\nevents.trace.events = [{events}]");
        let outcome = run(&bench, script, &keys, ONE).expect(0);
        assert_eq!(bench.read("run.json").contains("missing-event"), is_reported, "{outcome:?}");
    }
}
