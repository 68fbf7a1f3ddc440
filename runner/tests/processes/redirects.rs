//! A server redirects every other cas that it has applied. The verdict follows the target file's rule.

use std::fs;

use crate::harness::{Bench, small_cluster};
use crate::misbehaviour::FILES;

const TARGET: &str = r#"
ports = ["http"]
command = "python3 {here}/misbehaving.py done-redirected {id} {dir} {all.http}"

[client.http]
read = { get = "/keys/{key}", value = "/value" }
write = { put = "/keys/{key}", body = "{value}" }
cas = { post = "/keys/{key}", body = '{"old":{old|json},"new":{new|json}}', swapped = "/swapped", value = "/value" }
"#;
const RUN: &str = "--nodes 1 --time 3s --faults none --rate 400 --clients 4 --seed 1";

#[test]
#[ignore = "in .ci/run"]
fn a_redirect_that_took_effect_is_a_violation_only_if_a_rule_denies_that() {
    let (bench, _slots) = (Bench::new(), small_cluster());
    FILES.iter().for_each(|(name, text)| fs::write(bench.path(name), text).unwrap());
    let run = |rule: &str| {
        fs::write(bench.path("t.toml"), format!("{TARGET}{rule}")).unwrap();
        bench.call(&format!("run --target {} {RUN}", bench.path("t.toml").display()))
    };
    let assumed = run("").expect(3);
    assert!(assumed.stdout.contains("[[errors]]"), "{assumed:?}");
    assert!(bench.read("attempts.jsonl").contains(r#""redirect":307"#));
    run("[[errors]]\nstatus = [307]\nmeans = 'not-leader'\nassumed = true").expect(3);
    run("[[errors]]\nstatus = [307]\nmeans = 'not-leader'").expect(1);
    let attempts = bench.read("attempts.jsonl");
    assert!(attempts.contains("307 ") && !attempts.contains("redirect"), "{attempts}");
}
