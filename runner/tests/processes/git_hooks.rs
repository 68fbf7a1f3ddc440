//! Comparisons in git hooks leave every byte of the user's repository as it is.

use std::fs;

use crate::fixes::{COMMIT, REPRODUCER, plant};
use crate::harness::{Bench, WHITEWATER, one_core, shell};
use crate::line_coverage::{BRIEF, bench};

/// Runs `$TOP/command`, and lists the user's files before and after it.
const HOOK: &str = r#"#!/bin/sh
files() { find "$TOP/user" -printf '%p %m %l\n' -type f -exec cksum {} + | sort; }
files >"$TOP/before"
sh -c 'echo $$ >"$TOP/pid"; . "$TOP/command"' >"$TOP/output" 2>&1
echo $? >"$TOP/code"
files >"$TOP/after"
"#;
/// The build and the server both use git. While `$TOP/interrupt` exists, the build of the good commit sends Ctrl-C.
const BUILD: &str = r#"git read-tree HEAD; echo built >>notes; cc -g -o node node.c
if test -e "$TOP/interrupt" && ! grep -q 'no lock' node.c; then kill -INT "$(cat "$TOP/pid")"; fi
"#;

/// `user/main` has two linked worktrees, of which one is out of sight. The last commit has a bug.
fn repository() -> Option<Bench> {
    let bench = bench()?;
    for (name, text) in [("r.toml", REPRODUCER), ("hook", HOOK), ("build.sh", BUILD)] {
        fs::write(bench.path(name), text).unwrap();
    }
    shell(
        &bench,
        &format!(
            r#"sed -i "s/sh -c 'echo.*'/sh -e build.sh/" t.toml
        sed -i '1i import os; assert not {{"GIT_DIR", "GIT_INDEX_FILE"}} & set(os.environ)' misbehaving.py
        git init -q --bare remote; git init -q user/main; cp *.* user/main; cd user/main; git add .; {COMMIT} good; git tag good"#
        ),
    );
    plant(&bench, "no lock");
    shell(
        &bench,
        &format!(
            "cd user/main; cp ../../node.c .; {COMMIT} culprit
        git worktree add -q ../linked; git worktree add -q ../hidden; mv ../hidden ../away
        git config core.hooksPath $PWD/.git/hooks
        for name in pre-commit pre-push; do install -D ../../hook .git/hooks/$name; done"
        ),
    );
    Some(bench)
}

/// Returns the output of the comparison, which `trigger` starts in a worktree with uncommitted work.
fn compare(bench: &Bench, worktree: &str, trigger: &str, flags: &str, exit: i32) -> String {
    fs::write(bench.path("command"), format!("exec '{WHITEWATER}' compare --a good {flags}"))
        .unwrap();
    shell(bench, &format!(
        "export TOP=$PWD XDG_CACHE_HOME=$PWD/cache WHITEWATER_RUNS_DIR=$PWD/runs; rm -rf cache code runs
        cd user/{worktree}; echo mine | tee -a node notes >>staged; git add staged; echo >>node.c; {trigger}"
    ));
    let read = |name| fs::read_to_string(bench.path(name)).unwrap();
    assert_eq!(read("code").trim(), exit.to_string(), "{}", read("output"));
    assert!(read("before").contains("worktrees/hidden/index"));
    assert_eq!(read("after"), read("before"), "{trigger} in {worktree}");
    read("output")
}

#[test]
#[ignore = "in .ci/run"]
fn comparisons_and_bisections_change_no_byte_of_the_repository() {
    let Some(bench) = repository() else { return };
    let (_slots, commit) = (one_core(), format!("{COMMIT} mine"));
    let (push, bisect) = ("git push -q $TOP/remote HEAD", "--failure r.toml --bisect");
    let output = compare(&bench, "linked", push, bisect, 0);
    assert!(output.contains(" culprit."), "{output}");
    fs::write(bench.path("interrupt"), "").unwrap();
    compare(&bench, "main", &commit, bisect, 130);
    fs::remove_file(bench.path("interrupt")).unwrap();
    compare(&bench, "linked", &commit, &format!("--b good --runs 2 --fail-fast {BRIEF}"), 0);
}
