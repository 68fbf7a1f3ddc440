//! The stable interface for scripts: commands, flags and their values, exit codes and `--json`
//! fields. These may be added to, but never renamed or removed. The lists come from releases
//! 6bbf3ca and edb8913.

use std::collections::BTreeSet;
use std::fs;

use serde_json::Value;

use crate::harness::{Bench, Outcome, finish};

/// One `COMMAND EVENT path` per line. EVENT is `-` for output without an event.
const GOLDEN: &str = include_str!("../json_fields.txt");
const PAGE: &str = include_str!("../../../docs/formats.md");
/// Each command, followed by its flags as `-h` shows them, with environment variables and values.
const FLAGS: &str = include_str!("../flags.txt");
/// Mutant names that users may rely on for positive controls.
const MUTANTS: &str = "\
    ack-before-flush ack-beyond-match ack-on-append applied-off-by-one cas-at-propose commit-no-min commit-old-term \
    commit-regress fixed-timeout fsync-retried joint-one-majority leader-counts-unsynced leader-local-read \
    lease-across-pause lease-no-vote-refusal length-before-term no-backtrack no-dedupe no-log-check \
    no-pre-vote-check-quorum no-prev-check no-truncate purge-before-durable quorum-off-by-one readindex-no-noop \
    snapshot-drops-sessions snapshot-in-place snapshot-regress stale-vote-counted term-regress term-volatile \
    torn-tail-fatal truncate-always vote-erased vote-volatile";
/// Objects whose keys are data (fault families, methods) and not field names.
const BY_NAME: [&str; 2] = ["faults_effective", "keys_by_method"];
/// A witness appears under two paths but is documented once.
const SAME: (&str, &str) = ("checks[].findings[].witness.operations[]", "witness[]");

/// A history in which an acknowledged write is lost.
const LOST: &str = r#"{"process":1,"type":"invoke","f":"write","key":"k","value":1,"time_ns":1000000,"node":"n1"}
{"process":1,"type":"ok","f":"write","key":"k","value":1,"time_ns":2000000,"node":"n1","term":1}
{"process":1,"type":"invoke","f":"write","key":"k","value":2,"time_ns":3000000}
{"process":1,"type":"ok","f":"write","key":"k","value":2,"time_ns":4000000}
{"process":2,"type":"invoke","f":"read","key":"k","value":null,"time_ns":5000000}
{"process":2,"type":"ok","f":"read","key":"k","value":1,"time_ns":6000000}
"#;

/// Collects the path of every field in `value`, such as `checks[].findings[].key`.
fn names(value: &Value, path: &str, found: &mut BTreeSet<String>) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                let path = match path {
                    "" => name.clone(),
                    _ => format!("{path}.{name}"),
                };
                let is_by_name =
                    BY_NAME.contains(&name.as_str()) || name == "checks" && value.is_object();
                found.insert(path.clone());
                if !is_by_name {
                    names(value, &path, found);
                }
            }
        }
        Value::Array(values) => {
            values.iter().for_each(|value| names(value, &format!("{path}[]"), found));
        }
        _ => {}
    }
}

/// Returns `COMMAND EVENT path` for every field that a command printed.
fn printed(command: &str, outcome: &Outcome) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    assert!(!outcome.stdout.is_empty(), "nothing was printed: {outcome:?}");
    for line in outcome.stdout.lines() {
        let value: Value =
            serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"));
        let event = value["event"].as_str().unwrap_or("-").to_owned();
        let mut found = BTreeSet::new();
        names(&value, "", &mut found);
        all.extend(found.into_iter().map(|path| format!("{command} {event} {path}")));
    }
    all
}

/// Runs each command briefly and collects all the fields they print.
fn all_printed() -> BTreeSet<String> {
    let bench = Bench::new();
    let file = bench.path("lost.jsonl");
    fs::write(&file, LOST).unwrap();
    let printed = |line: &str| {
        let command = line.split(' ').next().unwrap();
        printed(command, &bench.call(&format!("{line} --json")))
    };
    let real = [
        "run --quiet --nodes 3 --time 3s --faults kill --workload append --rate 80 --seed 1",
        "doctor",
    ];
    let real = real.map(printed);
    let judged = format!("check {}", file.display());
    let others = [
        "ls",
        "check latest",
        &judged,
        "sim --seeds 1..2 --time 8s --mutant leader-local-read",
        // These use the simulated run that was just saved.
        "replay latest",
        "shrink latest",
    ];
    real.into_iter().chain(others.map(printed)).flatten().collect()
}

/// Returns the section of docs/formats.md for a command.
fn section(command: &str) -> &'static str {
    let head = format!("\n### `{command} --json`\n");
    let (_, rest) = PAGE.split_once(&head).unwrap_or_else(|| panic!("no {head}"));
    rest.split("\n##").next().unwrap()
}

#[test]
fn fields_are_only_added_and_each_is_described() {
    let printed = all_printed();
    let golden: BTreeSet<String> = GOLDEN.lines().map(str::to_owned).collect();
    // On a fast machine the run ends before it reports progress.
    let is_certain = |line: &&String| !line.starts_with("run progress ");
    let gone: Vec<&String> = golden.difference(&printed).filter(is_certain).collect();
    assert!(gone.is_empty(), "removed or renamed, which breaks scripts: {gone:#?}");
    let new: Vec<&String> = printed.difference(&golden).collect();
    assert!(
        new.is_empty(),
        "new: add to runner/tests/json_fields.txt, and to docs/formats.md: {new:#?}"
    );
}

/// Returns the flag of a help line without its value name: `-q, --quiet`, `--nodes <>`.
fn flag(line: &str) -> String {
    let flag = line.trim().split("  ").next().unwrap();
    flag.split(['<', '>']).step_by(2).collect::<Vec<_>>().join("<>")
}

#[test]
fn every_command_flag_and_value_is_accepted() {
    let (bench, mut command, mut help) = (Bench::new(), "", String::new());
    for line in FLAGS.lines() {
        if !line.starts_with(' ') {
            command = line;
            // A wide terminal prevents line wrapping.
            let mut asked = bench.command(&format!("{command} -h"));
            help = finish(asked.env("COLUMNS", "5000").spawn().unwrap(), line).expect(0).stdout;
            continue;
        }
        let known = help.lines().find(|known| flag(known).ends_with(&flag(line)));
        let known = known.unwrap_or_else(|| panic!("`{command}` takes no `{}`", line.trim()));
        let words = line.trim().split_once("  ").map_or("", |(_, words)| words);
        let is_known =
            |word: &&str| known.split(|c: char| ",[]= ".contains(c)).any(|it| it == *word);
        let gone: Vec<&str> = words.split_whitespace().filter(|word| !is_known(word)).collect();
        assert!(gone.is_empty(), "`{command} {}` does not know {gone:?}", flag(line));
    }
    let mutants = bench.call("mutants --json").stdout;
    for mutant in MUTANTS.split_whitespace() {
        assert!(mutants.contains(&format!(r#""mutant":"{mutant}""#)), "there is no {mutant}");
    }
}

#[test]
fn exit_codes_are_stable() {
    let bench = Bench::new();
    let write = |name: &str, text: &str| fs::write(bench.path(name), text).unwrap();
    write("lost.jsonl", LOST);
    write("kept.jsonl", &LOST.replace(r#""value":1,"time_ns":6"#, r#""value":2,"time_ns":6"#));
    write("silent.jsonl", LOST.split_once("{\"process\":2").unwrap().0);
    let path = bench.path("");
    let path = path.display();
    for (line, exit) in [
        (format!("check {path}/kept.jsonl"), 0),
        (format!("check {path}/lost.jsonl"), 1),
        (format!("check {path}/lost.jsonl --no-such-flag"), 2),
        (format!("check {path}/no-such-file"), 2),
        (format!("check {path}/silent.jsonl"), 3),
        (format!("check {path}/kept.jsonl --report {path}/no/page.html"), 4),
        // A violation takes precedence over a failure to write a report.
        (format!("check {path}/lost.jsonl --report {path}/no/page.html"), 1),
        (format!("check {path}/lost.jsonl --junit {path}/no/junit.xml"), 1),
        (format!("check {path}/lost.jsonl --export {path}/no/history.edn"), 1),
        (format!("check {path}/lost.jsonl --expect violation"), 0),
        (format!("check {path}/kept.jsonl --expect violation"), 3),
    ] {
        let printed = bench.call(&line).expect(exit).stdout;
        let has_verdict =
            ["PASS", "VIOLATION", "UNDECIDED"].iter().any(|word| printed.contains(word));
        assert_eq!(has_verdict, exit != 2, "{line}: {printed}");
    }
}

/// The fields of the annotated JSON example in a section of the page, if it has one.
fn example_fields(section: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    if let Some((_, rest)) = section.split_once("```jsonc\n") {
        let lines = rest.lines().take_while(|line| *line != "```");
        let json: String = lines.filter_map(|line| line.split("//").next()).collect();
        names(&serde_json::from_str(&json).unwrap(), "", &mut found);
    }
    // `shrink` prints three objects with the same fields, which the page lists once.
    for field in section.split('`').filter_map(|word| word.strip_prefix("size.")) {
        found.extend([format!("before.{field}"), format!("after.{field}")]);
    }
    found
}

#[test]
fn every_field_is_described() {
    for line in GOLDEN.lines() {
        let [command, _, path] = line.split(' ').collect::<Vec<_>>()[..] else {
            panic!("{line}");
        };
        let path = path.replace(SAME.0, SAME.1);
        let is_described = section(command).contains(&format!("`{path}`"))
            || example_fields(section(command)).contains(&path);
        assert!(
            is_described,
            "`{path}` is not in the section `{command} --json` of docs/formats.md"
        );
    }
}
