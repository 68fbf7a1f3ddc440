//! What a campaign says about a failure on the next morning.

use std::fs;

use crate::harness::{call_inside, shell};
use crate::line_coverage::{NODE, bench};

const CAMPAIGN: &str = r#"
[scenarios.default]
target = "t.toml"
deterministic = true
nodes = 1
faults = ["kill", "pause"]
clients = 2
rate = 100
time = "4s"

[profiles.once]
time_budget = "4m"
seeds = 1
"#;

#[test]
#[ignore = "in .ci/run"]
fn a_crash_arrives_with_its_error_its_trigger_and_a_command_that_repeats_it() {
    let Some(bench) = bench() else { return };
    let crash = r#"fputs("fatal error: the lock file <exists>\n", stderr); return 3"#;
    fs::write(bench.path("node.c"), NODE.replace("puts(\"restarted\")", crash)).unwrap();
    fs::write(bench.path("whitewater.toml"), CAMPAIGN).unwrap();
    let outcome = call_inside(&bench, "nightly --night n1 --profile once").expect(1);
    for file in ["runs/index.html", "runs/nights/n1/shard-1-of-1.md"] {
        let text = fs::read_to_string(bench.path(file)).unwrap();
        for part in [
            "1. n1 crashed",
            "lock file &lt;exists&gt;",
            "Trigger",
            "Smallest failing plan: 1 fault",
        ] {
            assert!(text.contains(part), "{file} lacks `{part}`: {outcome:?}");
        }
    }
    let next = outcome.stdout.lines().find_map(|it| it.trim().strip_prefix("next")).unwrap();
    fs::remove_file(bench.path("builds")).unwrap();
    // The command begins with `cargo run --` if Cargo has started this test.
    call_inside(&bench, &next[next.find("run --plan").unwrap()..]).expect(1);
    call_inside(&bench, "shrink --budget 1s");
    assert_eq!(
        fs::read_to_string(bench.path("builds")).unwrap(),
        "\n",
        "only the run builds, and only once"
    );
    fs::write(bench.path("node.c"), NODE).unwrap();
    shell(&bench, "sed -i '1i times.liveness = \"9s\"' t.toml");
    let changed = call_inside(&bench, "nightly --night changed --profile once").expect(3);
    assert!(changed.stdout.contains("the target file has changed"), "{changed:?}");
    shell(&bench, "sed -i 1d t.toml");
    // The fix retires the failure. A committed reproducer whose check never runs must not pass.
    fs::create_dir(bench.path("reproducers")).unwrap();
    let blind = crate::fixes::REPRODUCER.replace("processes/panic/no-lock", "vote-once/two-votes");
    fs::write(bench.path("reproducers/votes.toml"), blind).unwrap();
    let outcome =
        call_inside(&bench, "nightly --night n2 --profile once --time-budget 1h").expect(3);
    for part in ["UNDECIDED  reproducers/votes.toml", ": 20 seeds of its reproducer passed"] {
        assert!(outcome.stdout.contains(part), "{outcome:?}");
    }
}
