//! Evidence that a server gives but a run cannot use is named beside the verdict, in every output.

use std::fs;

use crate::harness::{Bench, small_cluster};

const SERVER: &str = include_str!("../../crates/targets/builtin/minimal.py");
const CLIENT: &str = "[client.http]\nread = { get = '/keys/{key}', value = '/value' }\n\
                      write = { put = '/keys/{key}', body = '{value}' }\n";
const RUN: &str = "--nodes 2 --time 2s --faults none --rate 200 --clients 4 --seed 1";

/// Writes a target whose nodes run `script` before they serve, and returns its path.
fn target(bench: &Bench, script: &str, sections: &str) -> String {
    let script = format!("{script}\nexec python3 {} \"$@\"", bench.path("kv.py").display());
    let command = format!("{} {{id}} {{dir}} {{all.http}}", bench.script(&script).display());
    fs::write(bench.path("kv.py"), SERVER).unwrap();
    let text = format!("ports = ['http']\ncommand = '{command}'\n{sections}\n{CLIENT}");
    fs::write(bench.path("kv.toml"), text).unwrap();
    bench.path("kv.toml").display().to_string()
}

/// The text without the line breaks of a terminal.
fn unwrapped(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn a_double_vote_is_found_once_the_ids_are_mapped() {
    let (bench, _slots) = (Bench::new(), small_cluster());
    let script = r#"printf '{"event":"vote","term":3,"peer":"s%d"}\n' 0 1 >> "$TRACE""#;
    let sections = "env = { TRACE = '{trace}' }\n[events.trace]\nnode_id = 's{id-1}'";
    let run = bench.call(&format!("run --target {} {RUN}", target(&bench, script, sections)));
    let output = unwrapped(&run.expect(1).stdout);
    assert!(
        output.contains("voted for n1 in term 3, and later in the same term for n2"),
        "{output}"
    );
}

#[test]
fn every_output_names_what_was_not_used() {
    let (bench, _slots) = (Bench::new(), small_cluster());
    let script = r#"echo '{"event":"vote","term":3,"peer":"east"}' >> "$TRACE""#;
    let sections = "env = { TRACE = '{trace}' }\n[events]\nleader = 'never logged'\n\
                    purge = 'purged (?<index>\\d+)'\n[status.http]\nget = '/keys/x'\nterm = '/term'";
    let run = bench.call(&format!("run --target {} {RUN}", target(&bench, script, sections)));
    let check = bench.call("check latest").expect(3);
    let files = ["run.json", "summary.md", "report.html", "junit.xml"].map(|name| bench.read(name));
    for output in files.iter().chain([&run.expect(3).stdout, &check.stdout]) {
        for text in [
            "is not a node of this run",
            "which must have happened: leader",
            "status request never succeeded on n2",
        ] {
            assert!(unwrapped(output).contains(text), "no “{text}” in {output}");
        }
    }
    assert!(check.stdout.contains("need not happen: purge"), "{check:?}");
}
