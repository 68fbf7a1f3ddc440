//! Values from the environment and from setup requests are in no file and in no output.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use crate::deterministic;
use crate::harness::{Bench, Outcome, finish, room_for, text};
use crate::misbehaviour::has_python;

const RUN: &str = "run --target leaky.toml --nodes 1 --faults none --time 3s --rate 100 --clients 4 --keys 3 --seed 1 --keep-data always";

/// It needs escaping in a URL, and is longer than the excerpt of a response.
fn token() -> String {
    "hidden-token/".repeat(20)
}

fn call(bench: &Bench, line: &str, token: Option<&str>) -> Outcome {
    let _slots = room_for(line);
    let mut command = bench.command(line);
    command.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/targets"));
    // The PIN is also the name of a key.
    command.env("PIN", "k1").env_remove("TOKEN").envs(token.map(|it| ("TOKEN", it)));
    let outcome = finish(command.spawn().unwrap(), line);
    assert!(!has_secret(&outcome.stdout) && !has_secret(&outcome.stderr), "{outcome:?}");
    outcome
}

fn has_secret(text: &str) -> bool {
    ["hidden-token", "hidden-session", "pin=k1"].iter().any(|it| text.contains(it))
}

fn assert_no_secret(path: &Path) {
    if path.is_dir() {
        fs::read_dir(path).unwrap().for_each(|it| assert_no_secret(&it.unwrap().path()));
    } else {
        let plain = path.to_str().unwrap().trim_end_matches(".gz");
        assert!(!has_secret(&text(plain.as_ref()).unwrap()), "{plain}");
    }
}

#[test]
fn a_run_stores_placeholders_and_keeps_its_data() {
    if !has_python() {
        return;
    }
    let bench = Bench::new();
    call(&bench, RUN, Some(&token())).expect(0);
    assert_no_secret(&bench.path("runs"));
    let history = bench.read("history.jsonl");
    assert!(history.contains("for {env.TOKEN}") && history.contains(r#""key":"k1""#));
    assert!(bench.read("logs/n1.log").contains("GET /k1?pin=**&session=*"));
    assert!(bench.read("data/n1/leaky.conf").starts_with("token *"));
}

#[test]
#[ignore = "in .ci/run"]
fn a_secret_in_a_servers_argument_is_in_no_command() {
    let Some(bench) = deterministic::bench().filter(|_| has_python()) else { return };
    let line = format!("{RUN} --deterministic --server-arg=--token={}", token());
    call(&bench, &line, Some(&token())).expect(0);
    assert!(bench.read("run.json").contains("--token={env.TOKEN}"));
    // The replay is identical only if the server gets the same argument.
    call(&bench, "replay latest", Some(&token())).expect(0);
    let flags = RUN.replace("run ", "").replace(" --keep-data always", "");
    let line = format!("compare --a leaky.py --b leaky.py --runs 1 --deterministic {flags}");
    let compared =
        call(&bench, &format!("{line} --b-server-arg=--token={}", token()), Some(&token()));
    assert!(compared.stdout.contains("--token={env.TOKEN}"), "{compared:?}");
    assert_no_secret(&bench.path("runs"));
    let unset = call(&bench, &format!("{RUN} --server-arg={{env.UNSET_NAME}}"), Some(&token()));
    assert!(unset.expect(2).stderr.contains("UNSET_NAME is not set"));
}

#[test]
#[ignore = "in .ci/run"]
fn a_replay_takes_secrets_from_its_own_environment() {
    let Some(bench) = deterministic::bench().filter(|_| has_python()) else { return };
    call(&bench, &format!("{RUN} --deterministic"), Some(&token())).expect(0);
    call(&bench, "replay latest", Some(&token())).expect(0);
    let missing = call(&bench, "replay latest", None).expect(2);
    assert!(missing.stderr.contains("needs TOKEN"), "{missing:?}");
    let other = call(&bench, "replay latest", Some("hidden-token-2")).expect(3);
    assert!((other.stdout + &other.stderr).contains("the variable TOKEN is different"));
    assert_no_secret(&bench.path("runs"));

    // Earlier releases stored the values. They are used, but not stored again.
    let mut old: Value = serde_json::from_str(&bench.read("execution.json")).unwrap();
    old.as_object_mut().unwrap().remove("secret_variables").unwrap();
    (old["variables"]["TOKEN"], old["variables"]["PIN"]) = (json!(token()), json!("k1"));
    fs::write(bench.latest().join("execution.json"), old.to_string()).unwrap();
    call(&bench, "replay latest", None).expect(0);
    assert_no_secret(&bench.latest().join("replays"));
    let archive = bench.path("run.tgz").display().to_string();
    call(&bench, &format!("export latest {archive}"), None).expect(0);
    fs::rename(archive, bench.path("run.tar.gz")).unwrap();
    assert_no_secret(&bench.path("run.tar.gz"));
}
