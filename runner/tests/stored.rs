//! All commands must agree about a stored run, however it ended and whichever version recorded it.

#![expect(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use whitewater_checker::recording::fact::Fact;

const RECORDING: Fact = Fact::Recording { schema_version: 2, canary: false };
const ID: &str = "2026-11-28T04-42-15Z-1516";

/// A runs directory that contains one run.
struct Stored {
    runs: tempfile::TempDir,
}

impl Stored {
    fn new() -> Stored {
        let stored = Stored { runs: tempfile::tempdir().unwrap() };
        fs::create_dir(stored.run()).unwrap();
        // A plan without requirements.
        fs::write(stored.run().join("plan.json"), "{}").unwrap();
        stored
    }

    fn run(&self) -> PathBuf {
        self.runs.path().join(ID)
    }

    /// Exit code, stdout and stderr.
    fn call(&self, arguments: &str) -> (i32, String, String) {
        let output = Command::new(env!("CARGO_BIN_EXE_whitewater"))
            .args(arguments.split_whitespace())
            .env("WHITEWATER_RUNS_DIR", self.runs.path())
            .env_remove("GITHUB_STEP_SUMMARY")
            .env_remove("GITHUB_ACTIONS")
            .output()
            .unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
    }

    /// The last object that a command prints.
    fn json(&self, arguments: &str) -> Value {
        let (_, stdout, stderr) = self.call(arguments);
        let object = serde_json::from_str(&stdout).ok();
        object.unwrap_or_else(|| {
            let last = stdout.lines().last().unwrap_or_default();
            serde_json::from_str(last).unwrap_or_else(|_| panic!("{arguments}: {stdout}{stderr}"))
        })
    }

    /// Asserts that every command reports this verdict and these broken checks.
    fn agree(&self, name: &str, verdict: &str, broken: &[&str], exit: i32) {
        assert_eq!(self.call(&format!("check {ID}")).0, exit, "{name}");
        let checked = self.json(&format!("check {ID} --json"));
        assert_eq!(
            (&checked["verdict"], names(&checked["checks"])),
            (&verdict.into(), owned(broken)),
            "{name}: check"
        );
        let (code, _, stderr) = self.call(&format!("report {ID}"));
        assert_eq!(code, 0, "{name}: {stderr}");
        let shown = self.json(&format!("show {ID} --json"));
        let of_show = (&shown["verdict"], names(&shown["analysis"]["checks"]));
        assert_eq!(of_show, (&verdict.into(), owned(broken)), "{name}: show");
        assert_eq!(self.json("ls --json")["verdict"], verdict, "{name}: ls");
        let word = verdict.to_uppercase();
        let word = word.as_str();
        let read = |path: PathBuf| fs::read_to_string(path).unwrap();
        let report = read(self.run().join("report.html"));
        assert!(report.contains(word), "{name}: report.html has no {word}");
        let summary = read(self.run().join("summary.md"));
        assert!(summary.contains(word), "{name}: summary.md has no {word}");
        whitewater_reports::write_index(self.runs.path()).unwrap();
        let index = read(self.runs.path().join("index.html"));
        assert!(index.contains(word), "{name}: index.html has no {word}");
        let junit = read(self.run().join("junit.xml"));
        let failures = junit.matches("<failure").count();
        assert_eq!(failures > 0, verdict == "violation", "{name}: {junit}");
    }
}

fn owned(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

/// The names of the broken checks.
fn names(checks: &Value) -> Vec<String> {
    let broken = checks.as_array().unwrap().iter().filter(|check| check["state"] == "broken");
    broken.map(|check| check["name"].as_str().unwrap().to_owned()).collect()
}

/// Writes a history with one write, one read that returns `seen`, the run phases and `facts`.
fn write_history(run: &Path, seen: u64, facts: &[Fact]) {
    let phase = |name: &str| {
        format!(
            r#"{{"process":"nemesis","type":"info","f":"phase","value":{{"name":"{name}"}},"time_ns":2}}"#
        )
    };
    let operation = |kind: &str, f: &str, value: &str| {
        format!(
            r#"{{"process":1,"type":"{kind}","f":"{f}","key":"k","value":{value},"time_ns":3}}"#
        )
    };
    let fact = |fact: &Fact| serde_json::to_string(&fact.event()).unwrap();
    let mut lines = vec![fact(&RECORDING), phase("start"), phase("warm-up")];
    lines.extend([
        operation("invoke", "write", "1"),
        operation("ok", "write", "1"),
        operation("invoke", "read", "null"),
        operation("ok", "read", &seen.to_string()),
        phase("end"),
    ]);
    lines.extend(facts.iter().map(fact));
    fs::write(run.join("history.jsonl"), lines.join("\n") + "\n").unwrap();
}

/// Name, value read, facts, verdict, broken checks, exit code of `check`.
type Ending = (&'static str, u64, Vec<Fact>, &'static str, &'static [&'static str], i32);

#[test]
fn all_commands_agree_however_a_run_ended() {
    let text = || "n3 is no voter again".to_owned();
    let end = || Fact::End {};
    let interrupted = || Fact::Interrupted { signal: "SIGTERM".to_owned() };
    let endings: [Ending; 9] = [
        ("pass", 1, vec![end()], "pass", &[], 0),
        ("violation", 7, vec![end()], "violation", &["linearizability"], 1),
        ("unhealed", 1, vec![Fact::Unhealed { trouble: text() }, end()], "undecided", &[], 3),
        ("cut short", 1, vec![Fact::Incomplete { reason: text() }, end()], "undecided", &[], 3),
        ("interrupted", 1, vec![interrupted(), end()], "undecided", &[], 3),
        (
            "interrupted with a violation",
            7,
            vec![interrupted(), end()],
            "violation",
            &["linearizability"],
            1,
        ),
        ("killed", 1, vec![], "undecided", &[], 3),
        ("killed with a violation", 7, vec![], "violation", &["linearizability"], 1),
        ("environment", 1, vec![Fact::Environment { reason: text() }, end()], "error", &[], 4),
    ];
    for (name, seen, facts, verdict, broken, exit) in endings {
        let stored = Stored::new();
        write_history(&stored.run(), seen, &facts);
        // First without `run.json`, as after a kill, then with the one from `check --write`.
        stored.agree(name, verdict, broken, exit);
        assert_eq!(stored.call(&format!("check {ID} --write")).0, exit, "{name}");
        let record: Value =
            serde_json::from_slice(&fs::read(stored.run().join("run.json")).unwrap()).unwrap();
        assert_eq!((&record["schema_version"], &record["verdict"]), (&2.into(), &verdict.into()));
        assert_eq!(record["judged"]["budget_ms"], 60_000, "{name}");
        stored.agree(name, verdict, broken, exit);
    }
}

#[test]
fn a_stored_journal_divergence_is_a_violation() {
    let stored = Stored::new();
    write_history(&stored.run(), 1, &[Fact::End {}]);
    let line = r#"{"schema_version":1,"journal":"n1-boot1.journal","node":"n1","boot":1,"steps":7,"entries":0,"torn":false,"divergence":{"step":7,"headline":"the recorded node says no vote","lines":[]}}"#;
    fs::write(stored.run().join("conformance.jsonl"), line).unwrap();
    stored.agree("journal divergence", "violation", &["conformance"], 1);
    fs::write(stored.run().join("conformance.jsonl"), line.replace("\":1,", "\":9,")).unwrap();
    let (exit, _, stderr) = stored.call(&format!("check {ID}"));
    assert_eq!(exit, 2);
    assert!(stderr.contains("conformance.jsonl: schema_version 9 is newer than 1"), "{stderr}");
}

/// Runs recorded by earlier releases, with their verdict, signature and headlines. The first is from
/// 6bbf3ca: three nodes, two kills, and too few cas operations to pass. The others are simulated
/// runs from edb8913.
const LEFT: [(&str, &str, Option<&str>, [&str; 2]); 3] = [
    (
        "version_1/run",
        "undecided",
        None,
        [
            "Too little happened for a pass to mean something",
            "The run did too little for a meaningful pass",
        ],
    ),
    (
        "version_2/pass",
        "pass",
        None,
        ["No violation found in 77 ok operations with 5 effective faults"; 2],
    ),
    (
        "version_2/violation",
        "violation",
        Some("read-index/read-before-commit"),
        [
            "A new leader served a read before it had committed in its term",
            "A new leader served a read before it had committed an entry of its term",
        ],
    ),
];

fn left(name: &str) -> Stored {
    let stored = Stored::new();
    copy(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests").join(name), &stored.run());
    stored
}

fn version_1() -> Stored {
    left(LEFT[0].0)
}

#[test]
fn runs_from_earlier_releases_keep_their_results() {
    for (name, verdict, signature, headlines) in LEFT {
        let stored = left(name);
        let read = |file: &str| -> Value {
            serde_json::from_slice(&fs::read(stored.run().join(file)).unwrap()).unwrap()
        };
        // `report` keeps a finding's recorded wording; checking again uses the current one.
        for (again, headline) in ["report", "check --write"].into_iter().zip(headlines) {
            stored.call(&format!("{again} {ID}"));
            let (record, figures) = (read("run.json"), read("figures.json"));
            assert_eq!(
                (&record["verdict"], &figures["verdict"]),
                (&verdict.into(), &verdict.into())
            );
            assert_eq!(record["signature"].as_str(), signature, "{name}: {again}");
            assert_eq!(figures["signature"].as_str(), signature, "{name}: {again}");
            assert_eq!(figures["headline"], headline, "{name}: {again}");
        }
    }
}

#[test]
fn a_run_that_has_lost_a_part_is_no_pass_and_keeps_its_violation() {
    let parts = [
        "trace",
        "trace/n1.jsonl",
        "history.jsonl",
        "status.jsonl",
        "processes.jsonl",
        "faults.jsonl",
    ];
    for (name, verdict, after) in
        [(LEFT[1].0, "pass", "undecided"), (LEFT[2].0, "violation", "violation")]
    {
        for part in parts {
            let stored = left(name);
            let gone = stored.run().join(part);
            if gone.is_dir() { fs::remove_dir_all(gone) } else { fs::remove_file(gone) }.unwrap();
            let (exit, printed, _) = stored.call(&format!("check {ID} --write"));
            let is_found = printed.contains("\nVIOLATION  ");
            assert_eq!(exit, if is_found { 1 } else { 3 }, "{name} without {part}: {printed}");
            assert!(!is_found || verdict == "violation", "{name} without {part}: {printed}");
            let expected = [
                format!("{part} is missing"),
                "the traces are missing".into(),
                "the trace of n1 ends".into(),
            ];
            assert!(
                is_found || expected.iter().any(|expected| printed.contains(expected)),
                "{name} without {part}: {printed}"
            );
            assert_eq!(stored.json("ls --json")["verdict"], after, "{name} without {part}");
        }
    }
}

/// Traces are truncated in an incomplete copy, or while the run is still in progress.
#[test]
fn truncated_traces_are_undecided() {
    for (name, ..) in &LEFT[..2] {
        for (node, tenths) in (1..=3).flat_map(|node| [1, 4, 7, 9].map(|tenths| (node, tenths))) {
            let stored = left(name);
            let trace = stored.run().join(format!("trace/n{node}.jsonl"));
            let text = fs::read(&trace).unwrap();
            fs::write(&trace, &text[..text.len() * tenths / 10]).unwrap();
            let found = whitewater_checker::check_run(&stored.run(), &Default::default()).unwrap();
            assert_eq!(
                found.verdict.word(),
                "undecided",
                "{name}, n{node}, {tenths} tenths: {found:#?}"
            );
        }
    }
}

/// Copies a folder and decompresses the files that the repository stores as `.gz`.
fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap();
        match name.strip_suffix(".gz") {
            None if path.is_dir() => copy(&path, &to.join(name)),
            None => drop(fs::copy(&path, to.join(name)).unwrap()),
            Some(plain) => {
                let mut text = flate2::read::GzDecoder::new(File::open(&path).unwrap());
                io::copy(&mut text, &mut File::create(to.join(plain)).unwrap()).unwrap();
            }
        }
    }
}

#[test]
fn a_run_of_version_1_opens_in_every_command() {
    let stored = version_1();
    stored.agree("version 1", "undecided", &[], 3);
    let (_, shown, _) = stored.call(&format!("show {ID}"));
    assert!(shown.contains("cas operations succeeded during the faults"), "{shown}");
    let before = fs::read(stored.run().join("run.json")).unwrap();
    assert_eq!(
        stored.json(&format!("show {ID} --json"))["schema_version"],
        1,
        "nothing was rewritten"
    );
    stored.call(&format!("check {ID} --write"));
    assert_ne!(fs::read(stored.run().join("run.json")).unwrap(), before);
    assert_eq!(stored.json(&format!("show {ID} --json"))["schema_version"], 2);
    stored.agree("version 1, judged again", "undecided", &[], 3);
}

#[test]
fn compressing_a_run_does_not_change_its_result() {
    let stored = version_1();
    // Make a node's term decrease at the end. The evidence requires reading the trace a second
    // time.
    let trace = stored.run().join("trace/n1.jsonl");
    let text = fs::read_to_string(&trace).unwrap();
    let mut last: Value = serde_json::from_str(text.lines().last().unwrap()).unwrap();
    last["term"] = 0.into();
    last["seq"] = (last["seq"].as_u64().unwrap() + 1).into();
    fs::write(&trace, format!("{text}{last}\n")).unwrap();
    let checked = || {
        let mut result = stored.json(&format!("check {ID} --json"));
        for measured in ["parse_ms", "check_ms", "slowest"] {
            result[measured] = Value::Null;
        }
        // The summary contains a duration.
        result["checks"][0]["summary"] = Value::Null;
        result
    };
    let before = checked();
    assert_eq!(before["verdict"], "violation");
    let place = format!("trace/n1.jsonl:{}: ", text.lines().count() + 1);
    assert!(before["checks"].to_string().contains(&place), "{place}: {before}");
    assert_eq!(stored.call(&format!("report {ID}")).0, 0);
    for (name, is_kept) in [("history.jsonl", false), ("history.jsonl.gz", true)] {
        assert_eq!(stored.run().join(name).exists(), is_kept, "{name}");
    }
    assert!(!trace.exists(), "traces are compressed too");
    assert_eq!(checked(), before);
    // The compressed history can also be checked directly.
    let file = stored.run().join("history.jsonl.gz");
    assert_eq!(stored.json(&format!("check {} --json", file.display()))["verdict"], "pass");
}

#[test]
fn a_changed_verdict_is_reported_with_both_builds_and_budgets() {
    let stored = version_1();
    let path = stored.run().join("run.json");
    let record = fs::read_to_string(&path).unwrap();
    assert_eq!(stored.json(&format!("check {ID} --json"))["recorded"], Value::Null);
    let mut passed: Value = serde_json::from_str(&record).unwrap();
    passed["verdict"] = "pass".into();
    passed["schema_version"] = 2.into();
    passed["judged"] = serde_json::json!({
        "tool_version": "0.0.9", "tool_commit": "abc", "budget_ms": 5000, "memory_bytes": 1 << 30,
    });
    let passed = serde_json::to_string_pretty(&passed).unwrap();
    fs::write(&path, &passed).unwrap();
    let (exit, printed, _) = stored.call(&format!("check {ID} --budget 7s"));
    assert_eq!(exit, 3);
    let words = [
        "pass, by whitewater 0.0.9 (abc), budget 5.0 s and 1024 MiB",
        "undecided, by whitewater",
        "budget 7.0 s and 2048 MiB",
        "--write",
    ];
    assert!(words.iter().all(|word| printed.contains(word)), "{printed}");
    assert_eq!(fs::read_to_string(&path).unwrap(), passed, "only --write rewrites");
    stored.call(&format!("check {ID} --write"));
    assert_eq!(stored.json(&format!("check {ID} --json"))["recorded"], Value::Null);
}

#[test]
fn a_newer_version_is_refused_with_both_named() {
    let stored = version_1();
    fs::write(stored.run().join("run.json"), r#"{"schema_version":3,"verdict":[]}"#).unwrap();
    let refused = |stored: &Stored, file: &str| {
        let printed = format!("{file}: schema_version 3 is newer than 2");
        // A newer recording would be checked by the wrong rules.
        for command in ["show", "report", "check"] {
            let (exit, _, stderr) = stored.call(&format!("{command} {ID}"));
            assert_eq!(exit, 2, "{command}: {stderr}");
            assert!(stderr.contains(&printed), "{command}: {stderr}");
        }
    };
    refused(&stored, "run.json");
    assert!(stored.call("ls").1.contains("schema_version 3 is newer than 2"));
    // If the runner was killed, only the history contains the version.
    let killed = Stored::new();
    write_history(&killed.run(), 1, &[]);
    let path = killed.run().join("history.jsonl");
    let newer =
        fs::read_to_string(&path).unwrap().replace("\"schema_version\":2", "\"schema_version\":3");
    fs::write(&path, newer).unwrap();
    refused(&killed, "history.jsonl");
    let refused = stored.call("check - --write");
    assert_eq!(refused.0, 2, "{refused:?}");
}

/// Writes a run with eight operations on three keys (five ok, one rejected, two unknown, one of
/// them never completed) and three faults (two effective, one skipped). A read of k2 returns
/// `seen`.
fn write_counted(run: &Path, seen: u64) {
    let mut lines = vec![serde_json::to_string(&RECORDING.event()).unwrap()];
    let mut line = |process: u64, kind: &str, f: &str, key: &str, value: &str| {
        let time_ns = 1_000 * (lines.len() as u64 + 1);
        lines.push(format!(
            r#"{{"process":{process},"type":"{kind}","f":"{f}","key":"{key}","value":{value},"time_ns":{time_ns}}}"#
        ));
    };
    let operations = [
        ("ok", "write", "k1", "1", "1"),
        ("ok", "read", "k1", "null", "1"),
        ("ok", "write", "k2", "2", "2"),
        ("ok", "cas", "k2", "[2,3]", "[2,3]"),
        ("ok", "read", "k2", "null", &seen.to_string()),
        ("fail", "cas", "k2", "[7,8]", "[7,8]"),
        ("info", "write", "k3", "4", "4"),
    ];
    for (process, (outcome, f, key, asked, answered)) in (0..).zip(operations) {
        line(process, "invoke", f, key, asked);
        line(process, outcome, f, key, answered);
    }
    line(7, "invoke", "write", "k3", "5");
    lines.push(serde_json::to_string(&Fact::End {}.event()).unwrap());
    fs::write(run.join("history.jsonl"), lines.join("\n") + "\n").unwrap();
    let fault = |id: u32, status: &str, is_effective: bool| {
        let at = if is_effective { "3000" } else { "null" };
        format!(
            r#"{{"id":{id},"kind":"kill","scope":"process-down","name":"kill -9 leader","target":"leader","nodes":["n1"],"detail":"n1","planned_at_ns":2000,"started_at_ns":{at},"effective_at_ns":{at},"healed_at_ns":{at},{status},"effects":[],"effective":{is_effective},"leader_hit":true}}"#
        )
    };
    let skipped = r#""status":"skipped","reason":"no node led""#;
    let installed = r#""status":"installed""#;
    let faults = [fault(1, installed, true), fault(2, skipped, false), fault(3, installed, true)];
    fs::write(run.join("faults.jsonl"), faults.join("\n") + "\n").unwrap();
}

#[test]
fn all_outputs_show_the_same_counts() {
    for (seen, verdict) in [(3, "pass"), (9, "violation")] {
        let stored = Stored::new();
        write_counted(&stored.run(), seen);
        let checked = stored.json(&format!("check {ID} --json"));
        assert_eq!(
            (&checked["verdict"], &checked["operations"], &checked["keys"]),
            (&verdict.into(), &8.into(), &3.into())
        );
        assert!(stored.call(&format!("check {ID}")).1.contains("8 operations, 3 keys"));
        assert_eq!(stored.call(&format!("report {ID}")).0, 0);
        let read = |name: &str| fs::read_to_string(stored.run().join(name)).unwrap();
        let summary = read("summary.md");
        let words = ["5 ok, 1 rejected, 2 unknown", "3 faults, 2 with an observed effect"];
        words.iter().for_each(|words| assert!(summary.contains(words), "{words}: {summary}"));
        // The figures that the index shows.
        let figures: Value = serde_json::from_str(&read("figures.json")).unwrap();
        let counted = ["ok", "fail", "info", "faults", "faults_effective"];
        assert_eq!(counted.map(|name| figures[name].as_u64().unwrap()), [5, 1, 2, 3, 2]);
        let report = read("report.html");
        let checks = checked["checks"].as_array().unwrap().iter();
        let broken = checks.filter(|check| check["state"] == "broken");
        let found: usize = broken.map(|check| check["findings"].as_array().unwrap().len()).sum();
        let mut words = vec!["3 recorded, 2 with an observed effect", "8 operations"];
        if verdict == "violation" {
            words.push("of 8<");
            words.push("8 operations · 3 faults");
            assert_eq!(found, 1, "{checked}");
        }
        words.iter().for_each(|words| assert!(report.contains(words), "{words}\n{report}"));
        let failures = read("junit.xml").matches("<failure").count();
        assert_eq!(failures, found, "one check with one finding");
    }
}

#[test]
fn an_exported_run_is_portable_and_anonymized() {
    let stored = version_1();
    let run = stored.run();
    let record = fs::read_to_string(run.join("run.json")).unwrap();
    let expected = "whitewater run --server /home/jane-doe-7/acme-works/raft --nodes 3";
    let record = record.replace("\"host\": \"host\"", "\"host\": \"build-box-7\"");
    fs::write(run.join("run.json"), record.replace("whitewater run --nodes 3", expected)).unwrap();
    fs::create_dir_all(run.join("logs")).unwrap();
    fs::write(run.join("logs/n1.log"), "3020.5 warn build-box-7 reads /srv/acme-works/x.toml\n")
        .unwrap();
    fs::create_dir_all(run.join("data/n1")).unwrap();
    fs::write(run.join("data/n1/1.wal"), "secret").unwrap();
    let elsewhere = tempfile::tempdir().unwrap();
    let file = elsewhere.path().join("run.tgz");
    let export = format!("export {ID} {}", file.display());
    let (exit, printed, errors) = stored.call(&export);
    assert_eq!(exit, 0, "{errors}");
    assert!(printed.contains("run.tgz") && printed.contains("check"), "{printed}");
    let (exit, _, errors) = stored.call(&export);
    assert!(exit == 2 && errors.contains("already exists"), "{errors}");
    let mut text = Vec::new();
    io::copy(&mut flate2::read::GzDecoder::new(File::open(&file).unwrap()), &mut text).unwrap();
    let text = String::from_utf8_lossy(&text);
    assert!(text.contains("PATH/raft --nodes 3") && text.contains("NAME reads PATH/x.toml"));
    let temporary = std::env::temp_dir();
    let private = [
        "build-box-7",
        "jane-doe",
        "acme-works",
        "secret",
        elsewhere.path().to_str().unwrap(),
        stored.runs.path().to_str().unwrap(),
        temporary.to_str().unwrap(),
    ];
    for private in private {
        let at = text.find(private).map(|at| text[at.saturating_sub(200)..].get(..300));
        assert_eq!(at, None, "{private}");
    }
    // The archive must work without the original run.
    fs::remove_dir_all(&run).unwrap();
    let name = file.display();
    assert_eq!(stored.call(&format!("check {name}")).0, 3);
    assert_eq!(stored.json(&format!("show {name} --json"))["id"], ID);
    assert!(stored.call(&format!("show {name}")).1.contains("cas operations succeeded"));
    let page = elsewhere.path().join("run.html");
    stored.call(&format!("check {name} --report {}", page.display()));
    assert!(fs::read_to_string(page).unwrap().contains(ID));
    let (exit, _, errors) = stored.call(&format!("check {name} --write"));
    assert!(exit == 2 && errors.contains("cannot be changed"), "{errors}");
}

#[test]
fn prune_removes_old_runs_and_explains_the_ones_it_keeps() {
    let stored = version_1();
    let record: Value =
        serde_json::from_slice(&fs::read(stored.run().join("run.json")).unwrap()).unwrap();
    let make = |id: &str, verdict: &str, signature: Option<&str>| {
        let run = stored.runs.path().join(id);
        fs::create_dir(&run).unwrap();
        let mut record = record.clone();
        (record["id"], record["verdict"]) = (id.into(), verdict.into());
        record["signature"] = serde_json::json!(signature);
        fs::write(run.join("run.json"), record.to_string()).unwrap();
    };
    make("2026-11-27T04-42-15Z-0001", "pass", None);
    make("2026-11-27T05-42-15Z-0002", "violation", Some("vote-once/two-votes"));
    make("2026-11-27T06-42-15Z-0003", "violation", Some("vote-once/two-votes"));
    make("2026-11-27T07-42-15Z-copy", "pass", None);
    fs::create_dir(stored.runs.path().join("2026-11-27T08-42-15Z-0004")).unwrap();
    let there = || {
        let entries = fs::read_dir(stored.runs.path()).unwrap();
        let mut names: Vec<String> = entries
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .filter_map(|name| Some(name.strip_prefix("2026-11-2")?.rsplit('-').next()?.to_owned()))
            .collect();
        names.sort();
        names
    };
    let all = there();
    let (exit, printed, _) = stored.call("prune --keep 1 --dry-run");
    assert_eq!((exit, there()), (0, all), "{printed}");
    assert!(printed.contains("2 of 5 runs would be removed"), "{printed}");
    let (_, printed, _) = stored.call("prune --keep 1");
    for expected in
        ["2 of 5 runs removed", "the first run with vote-once/two-votes", "never checked"]
    {
        assert!(printed.contains(expected), "{expected}: {printed}");
    }
    assert_eq!(there(), ["0002", "0004", "1516", "copy"]);
    let (exit, _, errors) = stored.call("prune --keep soon");
    assert!(exit == 2 && errors.contains("an age such as 30d"), "{errors}");
    assert_eq!(stored.call("prune").0, 2, "prune requires --keep");
}
