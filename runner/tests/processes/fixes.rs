//! From a failure to its confirmed fix, its regression test, and the commit that introduced it.

use std::collections::BTreeSet;
use std::fs;

use nix::sys::signal::Signal;
use serde_json::json;
use whitewater::{ChaosTest, Server, Verdict};

use crate::harness::{Bench, Outcome, call_inside, finish, one_core, shell, signal, until};
use crate::line_coverage::{BRIEF, NODE, bench};

pub(crate) const COMMIT: &str = "git -c user.name=t -c user.email=t@localhost -c commit.gpgsign=false commit --allow-empty -qam";
pub(crate) const REPRODUCER: &str = r#"format = 1
signature = "processes/panic/no-lock"
target = "t.toml"
deterministic = true
program = "kill n1 for 50ms"
settings = { nodes = 1, workload = "register", clients = 2, keys = 2, rate = 50, operation_deadline_ms = 1000 }
measured = { failed = 5, runs = 5 }
"#;

/// Writes a node that logs this panic when it is restarted.
pub(crate) fn plant(bench: &Bench, message: &str) {
    let line = format!(r#"fputs("panic: {message}\n", stderr)"#);
    fs::write(bench.path("node.c"), NODE.replace("puts(\"restarted\")", &line)).unwrap();
}

#[test]
#[ignore = "in .ci/run"]
fn only_the_real_fix_is_called_fixed() {
    let Some(bench) = bench() else { return };
    let (_slots, line) = (one_core(), "compare --failure last-failed --json");
    plant(&bench, "no lock");
    call_inside(&bench, &format!("run {BRIEF}")).expect(1);
    // The build of B overwrites A, on which the reproducer must be made.
    plant(&bench, "bad lock");
    let answer = call_inside(&bench, line).expect(1).json();
    assert_eq!(answer["b"]["others"], json!({ "processes/panic/bad-lock": 1 }), "{answer}");
    let text = call_inside(&bench, "compare --failure last-failed").expect(1).stdout;
    for part in ["NOT FIXED  B has another", "`--known processes/panic/bad-lock`", "never in A's"] {
        assert!(text.contains(part), "{text}");
    }
    plant(&bench, "no lock 2");
    let known = format!("{line} --known processes/panic");
    assert_eq!(
        call_inside(&bench, &known).expect(1).json()["b"]["failed"],
        1,
        "a known bug is not fixed"
    );
    fs::write(bench.path("node.c"), NODE).unwrap();
    assert_eq!(
        call_inside(&bench, &format!("{line} --time-budget 1ms")).expect(3).json()["answer"],
        "cannot-tell"
    );
    let child = bench.command(line).current_dir(bench.path("")).spawn().unwrap();
    let journal = || {
        fs::read_to_string(fs::read_dir(bench.path("runs/unfinished")).ok()?.next()?.ok()?.path())
            .ok()
    };
    until("a finished run", || journal().filter(|it| it.lines().count() > 2));
    signal(&child, Signal::SIGINT);
    let interrupted = finish(child, line).expect(130).json();
    let runs =
        || fs::read_dir(format!("{}/b", interrupted["folder"].as_str().unwrap())).unwrap().count();
    let before = runs();
    let answer = call_inside(&bench, &format!("{line} --resume")).expect(0).json();
    assert_eq!([&answer["a"]["failed"], &answer["b"]["passed"]], [5, 25], "{answer}");
    assert!((6..25).contains(&(runs() - before)), "the finished runs are not executed again");
    plant(&bench, "no lock");
    let regression = format!("run --reproducer {}", answer["reproducer"].as_str().unwrap());
    call_inside(&bench, &regression).expect(1);
    shell(&bench, "sed -i '1i promises.persistent = false' t.toml");
    let weakened = call_inside(&bench, &regression).expect(2);
    assert!(format!("{weakened:?}").contains("no longer promises `persistent`"), "{weakened:?}");
}

#[test]
#[ignore = "in .ci/run"]
fn an_interrupted_search_leaves_a_reproducer_and_no_run_is_repeated() {
    let Some(bench) = bench() else { return };
    let _slots = one_core();
    plant(&bench, "no lock");
    call_inside(&bench, &format!("run {BRIEF}")).expect(1);
    let reproducer =
        || fs::read_to_string(bench.path("runs/last-failed/shrunk/reproducer.toml")).ok();
    let child = bench.command("shrink --jobs 1").current_dir(bench.path("")).spawn().unwrap();
    let first = until("a reproducer", reproducer);
    signal(&child, Signal::SIGINT);
    assert!(first.contains("\nfailed = 1\n"), "the runs that select it are not its rate: {first}");
    let interrupted = finish(child, "shrink").expect(130);
    assert!(interrupted.stdout.contains("shrunk/reproducer.toml"), "{interrupted:?}");
    call_inside(&bench, "shrink --jobs 1 --budget 10m").expect(0);
    let measured = reproducer().unwrap();
    assert!(measured.contains("\nfailed = 5\n"), "{measured}");
    let again = call_inside(&bench, "shrink --jobs 1").expect(0);
    assert!(
        again.stdout.contains("nothing is left to try") && !again.stderr.contains("seed"),
        "{again:?}"
    );
    assert_eq!(reproducer().unwrap(), measured);
}

/// The server is really fixed here, so B passes whatever else has changed. Only noticing the change prevents `FIXED`.
#[test]
#[ignore = "in .ci/acceptance"]
fn no_change_to_the_test_is_called_a_fix() {
    const TARGET: &str = r#"ports = ["http"]
command = "./node {dir}/started sh {here}/start.sh {here}/misbehaving.py none {id} {dir} {all.http}"
env.MODE = "{env.STORE_MODE:-direct}"
build = { command = "cc -o node node.c", program = "node" }
client.shim.command = "python3 misbehaving_shim.py none"
"#;
    let Some(bench) = bench() else { return };
    let _slots = one_core();
    fs::write(bench.path("t.toml"), TARGET).unwrap();
    fs::write(bench.path("start.sh"), "exec python3 \"$1\" \"$2\" \"$3\" \"$4\" \"$5\"\n").unwrap();
    plant(&bench, "no lock");
    call_inside(&bench, &format!("run {BRIEF}")).expect(1);
    call_inside(&bench, "shrink").expect(0);
    let add = "cp runs/last-failed/shrunk/reproducer.toml r.toml; git add *.py *.sh *.toml node.c";
    shell(&bench, &format!("git init -q; {add}; {COMMIT} bug"));
    fs::write(bench.path("node.c"), NODE).unwrap();
    shell(&bench, &format!("{COMMIT} fix"));
    let line = "compare --failure r.toml --json";
    let expect_undecided = |outcome: Outcome, why: &str| {
        let answer = outcome.expect(3).json();
        assert!(answer["reason"].as_str().unwrap().contains(why), "{answer}");
    };
    let (shim, renamed) = (
        "echo >>misbehaving_shim.py",
        "git show HEAD~1:node.c | sed 's/no lock/bad lock/' >node.c",
    );
    let known = format!(
        "{renamed}; echo 'known = [{{ signature = \"processes/panic/bad-lock\", reason = \"another bug\" }}]' >>t.toml"
    );
    for (edit, flags, why) in [
        ("echo 'times.liveness = \"9s\"' >>t.toml", "", "the target file has changed"),
        (shim, "", "the script misbehaving_shim.py has changed"),
        ("echo >>start.sh", "", "the script start.sh has changed"),
        (shim, "--a HEAD~1", "the script misbehaving_shim.py differs between A and B"),
        ("sed -i 's/^keys = .*/keys = 7/' r.toml", "", "test has changed"),
        ("sed -i 's/^deterministic = true/deterministic = false/' r.toml", "", "test has changed"),
        ("true", "--server-arg=x", "--server-arg"),
        (renamed, "--known processes/panic/bad-lock", "the known crash processes/panic/bad-lock"),
        (&known, "--a HEAD~1", "the known crash processes/panic/bad-lock"),
    ] {
        shell(&bench, edit);
        expect_undecided(call_inside(&bench, format!("{line} {flags}").trim_end()), why);
        shell(&bench, "git checkout -q .");
    }
    let child =
        bench.command(line).current_dir(bench.path("")).env("STORE_MODE", "batched").spawn();
    expect_undecided(finish(child.unwrap(), line), "the variable STORE_MODE has changed");
    call_inside(&bench, line).expect(0);
}

#[test]
#[ignore = "in .ci/run"]
fn a_bisection_skips_a_broken_commit_and_leaves_the_checkout_alone() {
    let Some(bench) = bench() else { return };
    fs::write(bench.path("r.toml"), REPRODUCER).unwrap();
    shell(&bench, &format!("git init -q; git add *.py t.toml node.c; {COMMIT} good"));
    plant(&bench, "no lock");
    shell(
        &bench,
        &format!(
            "{COMMIT} culprit; echo x >>node.c; {COMMIT} broken; git checkout -q HEAD~1 node.c; {COMMIT} mended; {COMMIT} last; echo mine >node.c"
        ),
    );
    let outcome = call_inside(&bench, "compare --failure r.toml --bisect --a HEAD~4").expect(0);
    assert!(
        outcome.stdout.contains(" culprit.") && outcome.stdout.contains("does not build"),
        "{outcome:?}"
    );
    shell(
        &bench,
        "grep -qx mine node.c; test ! -e node; test $(git worktree list | wc -l) = 1; test ! -e .git/BISECT_LOG",
    );
    let swapped =
        call_inside(&bench, "compare --failure r.toml --bisect --a HEAD --b HEAD~4").expect(2);
    assert!(swapped.stderr.contains("does not come before"), "{swapped:?}");
}

#[test]
#[ignore = "in .ci/run"]
fn a_test_runs_a_reproducer_with_the_seeds_that_its_rate_requires() {
    if !whitewater_processes::internal::is_traced() && bench().is_none() {
        return;
    }
    let (_slots, bench) = (one_core(), Bench::new());
    let text = REPRODUCER.replace("runs = 5", "runs = 7").replace("kill n1", "wait");
    fs::write(bench.path("r.toml"), text).unwrap();
    let test = || ChaosTest::new(Server::from_file("minimal")).seed(1).runs_dir(bench.path("runs"));
    let outcome = ChaosTest::run_reproducer(bench.path("r.toml"), test).unwrap();
    assert_eq!((outcome.verdict(), outcome.seed()), (Verdict::Pass, 21), "{outcome}");
}

#[test]
#[ignore = "in .ci/run"]
fn the_deterministic_pairs_of_one_plan_have_different_seeds() {
    let Some(bench) = bench() else { return };
    shell(&bench, "cc -o node node.c");
    call_inside(&bench, &format!("compare --a node --b node --runs 2 --fail-fast {BRIEF}"))
        .expect(0);
    let runs = call_inside(&bench, "ls --json").stdout;
    let seed = |it| serde_json::from_str::<serde_json::Value>(it).unwrap()["seed"].as_u64();
    assert_eq!(BTreeSet::from_iter(runs.lines().filter_map(seed)), [1, 2].into());
}
