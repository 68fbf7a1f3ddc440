//! Crashes of real runtimes, at each moment at which a server may crash.
//!
//! A small server replaces itself with the crashing program. Each program has two crashes, which differ only in their statement,
//! or in their function if they print nothing.

use std::fs;
use std::process::Command;

use serde_json::Value;

use crate::endings;
use crate::harness::Bench;
use crate::timeline::{MEMBERS, TARGET, bench, run_target};

/// The source file, the command that builds it, the command that runs it, and the source. An edit inserts lines at `EDIT`.
type Runtime = [&'static str; 4];

const C: Runtime = [
    "a.c",
    "cc -O1 a.c -o a",
    "DIR/a",
    "#include <string.h>\nEDIT
    char *volatile none;
    __attribute__((noinline)) int load(void) { return *none; }
    __attribute__((noinline)) int measure(void) { return strlen(none) + 1; }
    int main(int count, char **words) { return (*words[1] == 'a' ? load() : measure()) + 1; }",
];
const C_ASSERT: Runtime = [
    "a.c",
    "cc a.c -o a",
    "DIR/a",
    "#include <assert.h>
    int main(int count, char **words) {\nEDIT
        int ok = *words[1] != 'a';
        assert(ok);
        ok = 0;
        assert(ok);
    }",
];
const SANITIZER: Runtime = [
    "a.cc",
    "c++ -g -fsanitize=address a.cc -o a",
    "DIR/a",
    "int main(int, char **words) {\nEDIT
        int *entry = new int[2];
        delete[] entry;
        if (*words[1] == 'a') return entry[0];
        return entry[1];
    }",
];
const GO: Runtime = [
    "a.go",
    "go build -o a a.go",
    "DIR/a",
    "package main\nimport \"os\"\nvar vote, term *int
    func main() {\nEDIT
        if os.Args[1] == \"a\" { println(*vote) }
        println(*term)
    }",
];
const RUST: Runtime = [
    "a.rs",
    "rustc a.rs -o a",
    "DIR/a",
    "fn main() {\nEDIT
        let [vote, term] = [(std::env::args().nth(1).unwrap() != \"a\").then_some(1), None];
        vote.unwrap();
        term.unwrap();
    }",
];
const JAVA: Runtime = [
    "A.java",
    "javac A.java",
    "java -Xshare:auto -XX:TieredStopAtLevel=1 -cp DIR A",
    "class A { public static void main(String[] words) {\nEDIT
        int[] log = {};
        if (words[0].equals(\"a\")) log[0]++;
        log[0]--;
    }}",
];
const NODE: Runtime = [
    "a.js",
    "true",
    "node DIR/a.js",
    "function step(vote, last) {\nEDIT
        vote.term;
        last.term;
    }
    step(process.argv[2] == 'a' ? null : {}, null);",
];
const PYTHON: Runtime = [
    "a.py",
    "true",
    "python3 -S DIR/a.py",
    "import sys\nEDIT
def step(vote, last):\n    vote.term\n    last.term
step(None if sys.argv[1] == 'a' else type('Vote', (), {'term': 1}), None)",
];

fn build(bench: &Bench, [file, command, _, source]: Runtime, edit: &str) -> bool {
    fs::write(bench.path(file), source.replace("EDIT", edit)).unwrap();
    let status = Command::new("sh").args(["-c", command]).current_dir(bench.path("")).status();
    let code = status.unwrap().code();
    assert!(matches!(code, Some(0 | 127)), "{command}");
    code == Some(0)
}

/// The end of the signature of the run's only crash. Its beginning says when and how the process ended.
fn identity(bench: &Bench, runtime: Runtime, crash: &str, when: &str) -> String {
    let end =
        format!("exec\n{} {crash}", runtime[2].replace("DIR", bench.path("").to_str().unwrap()));
    if when == "removal" {
        fs::write(bench.path("end"), end).unwrap();
        fs::write(bench.path("removed.py"), include_str!("../targets/removed.py")).unwrap();
        let admin = "rejoin = 'start-empty-then-add'\nrejoin_arguments = 'join'";
        let target = TARGET.replace("raft_variants", "removed") + MEMBERS + admin;
        run_target(3, bench, &target, "remove chosen for 3s");
    } else {
        endings::run(bench, when, &end, "stop_within = '5s'");
    }
    let record: Value = serde_json::from_str(&bench.read("run.json")).unwrap();
    assert_eq!(record["verdict"], "violation", "{} {crash}, {when}", runtime[0]);
    let failures: Vec<Value> = serde_json::from_str(&bench.read("failures.json")).unwrap();
    let [failure] = &failures[..] else { panic!("{} {crash}, {when}: {failures:#?}", runtime[0]) };
    let signature = failure["signature"].as_str().unwrap();
    let is_how = |it: &&str| it.starts_with("signal-") || it.starts_with("exit-code-");
    Vec::from_iter(signature.split('/').skip(2).skip_while(is_how)).join("/")
}

#[test]
#[ignore = "in .ci/acceptance"]
fn each_crash_is_a_violation_with_an_identity_of_its_own_that_survives_an_edit() {
    for runtime in [C, C_ASSERT, SANITIZER, GO, RUST, JAVA, NODE, PYTHON] {
        let Some(bench) = bench().filter(|it| it.has_family("io")) else { return };
        if !build(&bench, runtime, "") {
            eprintln!("skipped: `{}` is not installed", runtime[1]);
            continue;
        }
        let both = |when| ["a", "b"].map(|crash| identity(&bench, runtime, crash, when));
        let expected = both("serving");
        eprintln!("{expected:?}");
        assert_ne!(expected[0], expected[1]);
        // A correct server may assert that its disk works.
        let disk = ["disk", "disk below a script"].into_iter().filter(|_| runtime != C_ASSERT);
        for when in ["stop", "removal", "serving below a script", "stop below a script"]
            .into_iter()
            .chain(disk)
        {
            assert_eq!(both(when), expected, "{when}");
        }
        assert!(build(&bench, runtime, "\n\n\n"));
        assert_eq!(both("serving"), expected, "after an edit");
    }
}
