//! Tests of run scheduling, flag handling and name resolution in `compare`.

use std::os::unix::fs::PermissionsExt;

use clap::Parser;
use whitewater_checker::Verdict;
use whitewater_checker::store::comparison::evaluate;

use super::plans::{CALM_MS, plan_of};
use super::side::{BuildCache, BuildSource};
use super::*;

#[derive(Debug, Parser)]
struct Line {
    #[command(flatten)]
    compare: CompareArguments,
}

fn parse(line: &str) -> Result<CompareArguments, clap::Error> {
    let line = format!("compare --a x --b y {line}");
    Line::try_parse_from(line.split_whitespace()).map(|line| line.compare)
}

/// Simulates a comparison in which `verdict` decides each run. Returns the runs as `1A 1B 2B 2A`,
/// with `+` marking a repeat.
fn played(
    pairs_wanted: u32,
    has_time: impl Fn(usize, u32) -> bool,
    verdict: impl Fn(usize, Side) -> Verdict,
) -> (String, Next) {
    let mut record = ComparisonRecord { pairs_wanted, margin: 0.1, ..ComparisonRecord::default() };
    let mut made = Vec::new();
    loop {
        let (pair, side, again) = match next(&record, |runs| has_time(made.len(), runs), |_| None) {
            Next::Run { pair, side, again } => (pair, side, again),
            end => return (made.join(" "), end),
        };
        let verdict = Some(verdict(made.len(), side));
        made.push(format!("{}{pair}{side}", if again { "+" } else { "" }));
        record.runs.push(ComparedRun {
            pair,
            again,
            verdict,
            ..compared_run(RunResult::default(), side)
        });
        record.judgement = evaluate(&record);
        assert!(made.len() < 100, "{made:?}");
    }
}

#[test]
fn builds_take_turns() {
    let (runs, end) = played(3, |_, _| true, |_, _| Verdict::Pass);
    assert_eq!((runs.as_str(), end), ("1A 1B 2B 2A 3A 3B", Next::End(None)));
}

#[test]
fn a_plan_that_breaks_b_is_repeated_on_both_builds() {
    let breaks = |run, side| match (run, side) {
        (3.., Side::B) => Verdict::Violation,
        _ => Verdict::Pass,
    };
    let (runs, end) = played(20, |_, _| true, breaks);
    assert_eq!(runs, "1A 1B 2B 2A 3A 3B +3A +3B +3B +3A +3A +3B +3B +3A");
    assert!(matches!(end, Next::End(Some(why)) if why.contains("B has a violation")));
    // A also fails under that plan, so all pairs run in order to compare the failure rates.
    let (runs, end) = played(
        4,
        |_, _| true,
        |run, _| match run {
            1 | 2 => Verdict::Violation,
            _ => Verdict::Pass,
        },
    );
    assert_eq!((runs.as_str(), end), ("1A 1B +1A 2B 2A 3A 3B 4B 4A", Next::End(None)));
}

#[test]
fn a_budget_that_is_used_up_ends_between_runs() {
    let (runs, end) = played(20, |made, runs| made + runs as usize <= 5, |_, _| Verdict::Pass);
    assert_eq!(runs, "1A 1B 2B 2A");
    assert!(matches!(end, Next::End(Some(why)) if why.contains("budget")));
}

#[test]
fn a_build_that_cannot_be_run_ends_the_comparison() {
    let failed = RunResult { failed: Some("exit code 4: no room".into()), ..RunResult::default() };
    let mut record = ComparisonRecord { pairs_wanted: 9, ..ComparisonRecord::default() };
    record.b.name = "new".into();
    record.runs = vec![ComparedRun { pair: 1, ..compared_run(RunResult::default(), Side::A) }];
    assert!(matches!(next(&record, |_| true, |_| None), Next::Run { side: Side::B, .. }));
    record.runs.push(ComparedRun { pair: 1, ..compared_run(failed, Side::B) });
    let Next::GiveUp(why) = next(&record, |_| true, |_| None) else {
        panic!("the comparison continued")
    };
    assert_eq!(why, "cannot run B (new): exit code 4: no room");
}

fn plan_of_7(arguments: &CompareArguments) -> Plan {
    let mut given = arguments.drawn_from();
    given.set("seed", 7);
    plan_of(given, Path::new("/bin/true")).unwrap()
}

#[test]
fn flags_of_run_are_taken_and_handed_on() {
    let line = "--rate 0 --faults kill,pause --nodes 3 --server-arg=--read-mode=log";
    let arguments = parse(line).unwrap();
    let words = arguments.given.to_args(&flags::RUN, |_| true);
    let expected = ["--nodes=3", "--faults=kill,pause", "--rate=0", "--server-arg=--read-mode=log"];
    assert_eq!(words, expected);
    let plan = plan_of_7(&arguments);
    assert_eq!((plan.seed, plan.nodes, plan.workload.rate), (7, 3, 0));
    assert_eq!(plan.families, ["kill", "pause"]);
    let of = |name: &str, revision: Option<&str>| ComparedBuild {
        name: name.into(),
        revision: revision.map(str::to_owned),
        ..ComparedBuild::default()
    };
    let command = command_line(&arguments, 7, [&of("bin/a", None), &of("main", Some("0123"))]);
    assert!(command.contains("--time 20s --runs 20 --time-budget 30m --margin 10%"), "{command}");
    assert!(command.contains("--seed 7 --nodes 3 --faults kill,pause --rate 0 "), "{command}");
    assert!(
        command.contains("--a bin/a --b 0123 "),
        "a branch is printed as its commit: {command}"
    );
    assert!(parse("--plan x.json --rate 0").is_err());
    assert!(parse("--margin 10").unwrap_err().to_string().contains("such as 10%"));
}

#[test]
fn plans_do_not_rely_on_settings_that_a_side_overrides() {
    let bounds = |line: &str| plan_of_7(&parse(line).unwrap()).bounds;
    assert!(bounds("--rate 500").is_some());
    assert!(bounds("--b-server-arg=--election-timeout=5s-10s").is_none());
    assert!(
        parse("--rolling --b-server-arg=--read-mode=lease").is_err(),
        "a rolling upgrade uses the same arguments for both builds"
    );
}

#[test]
fn generated_plans_start_with_a_fault_free_period() {
    let arguments = parse("--rate 500").unwrap();
    let (drawn, server) = (plan_of_7(&arguments), PathBuf::from("/bin/true"));
    let plans =
        Plans::Generated { from: arguments.drawn_from(), seed: 7, server, has_brief: false };
    let plan = plans.for_pair(1, 0, None, false).unwrap();
    assert_eq!(plan.time_ms, drawn.time_ms + CALM_MS);
    let begin = |plan: &Plan| plan.faults.iter().map(|it| it.at_ms).collect::<Vec<_>>();
    let later: Vec<u64> = begin(&drawn).iter().map(|at_ms| at_ms + CALM_MS).collect();
    assert!(!later.is_empty() && begin(&plan) == later);
}

#[test]
fn a_deterministic_plan_is_examined_and_is_brief_only_if_the_user_has_not_set_its_length() {
    let plan = |line: &str, is_brief| {
        let plans = Plans::new(&parse(line).unwrap(), 7, Path::new("/bin/true")).unwrap();
        let plan = plans.for_pair(1, 0, None, is_brief).unwrap();
        (plan.is_examined, plan.is_lean, plan.time_ms)
    };
    assert_eq!(plan("--deterministic", true), (true, true, 10_000));
    assert_eq!(plan("--deterministic", false), (true, false, 20_000));
    assert_eq!(plan("--deterministic --runs 9", true), (true, false, 20_000));
}

#[test]
fn throughput_is_rejected_under_a_rate_limit() {
    let names = |rate| measures(&["throughput".to_owned(), "p50".to_owned()], rate);
    assert_eq!(names(0), Ok(vec![Measure::Throughput, Measure::P50]));
    assert!(names(1000).unwrap_err().to_string().contains("add --rate 0"));
    assert_eq!(measures(&[], 1000).unwrap().len(), Measure::ALL.len());
}

#[test]
fn exit_codes_match_the_documentation() {
    let of = |outcome| {
        let mut record = ComparisonRecord::default();
        record.judgement.outcome = outcome;
        exit_of(&record).code()
    };
    assert_eq!(of(ComparisonOutcome::BBroken), 1);
    assert_eq!(of(ComparisonOutcome::BothBroken), 3);
    assert_eq!(of(ComparisonOutcome::Undecided), 3);
    assert_eq!(of(ComparisonOutcome::Worse), 5);
    assert_eq!(of(ComparisonOutcome::Same), 0);
    assert_eq!(of(ComparisonOutcome::Better), 0);
}

fn git(here: &Path, line: &str) {
    let own = ["-c", "user.name=x", "-c", "user.email=x@x", "-c", "commit.gpgsign=false"];
    let mut command = std::process::Command::new("git");
    whitewater_processes::internal::remove_git_variables(&mut command);
    let output = command.arg("-C").arg(here).args(own).args(line.split(' ')).output().unwrap();
    assert!(output.status.success(), "git {line}: {output:?}");
}

/// A spawner that starts programs through a shell instead of through this tool.
fn shell() -> Spawner {
    Spawner::through(&["sh", "-c", "shift 3; exec \"$@\""]).unwrap()
}

#[test]
fn a_revision_is_built_once_in_a_clone_of_its_own() {
    let folder = tempfile::tempdir().unwrap();
    let (top, builds) = (folder.path().join("own server"), folder.path().join("builds"));
    fs::create_dir_all(top.join("deploy")).unwrap();
    let target = top.join("deploy/store.toml");
    // Each build appends a line, which reveals a second build.
    let log = folder.path().join("log");
    let text = format!(
        "ports = ['x']\ncommand = 'sh ../source.sh'\n[client.etcd]\n[build]\nprogram = 'out'\n\
         command = ['sh', '-c', 'cp ../source.sh out && chmod +x out && echo >> {}']\n",
        log.display()
    );
    git(&top, "init -q");
    for version in ["old", "new"] {
        fs::write(top.join("source.sh"), format!("#!/bin/sh\necho {version}\n")).unwrap();
        git(&top, "add .");
        git(&top, &format!("commit -qm {version}"));
    }
    fs::write(top.join("source.sh"), "not committed").unwrap();
    // The target file, its folder and the shim are not in any revision.
    fs::write(&target, &text).unwrap();
    fs::write(top.join("deploy/shim"), "today's").unwrap();
    let cache = BuildCache::with_builds(target.to_str().unwrap(), builds, shell());
    let output_of = |name: &str| {
        let found = cache.find("--a", name).unwrap();
        let side = cache.side(found, true).unwrap();
        assert_eq!(side.revision.unwrap().len(), 40);
        // A script named in the target file also comes from the revision.
        let description = side.target_file.unwrap();
        assert_eq!(fs::read_to_string(&description).unwrap(), text);
        let script = description.parent().unwrap().join("../source.sh");
        assert_eq!(fs::read_to_string(description.with_file_name("shim")).unwrap(), "today's");
        let output =
            |file: PathBuf| std::process::Command::new("sh").arg(file).output().unwrap().stdout;
        let [program, script] = [side.program, script].map(output);
        assert_eq!(program, script);
        String::from_utf8(program).unwrap()
    };
    assert_eq!(
        (output_of("HEAD~1"), output_of("HEAD"), output_of("HEAD~1")),
        ("old\n".into(), "new\n".into(), "old\n".into())
    );
    assert_eq!(fs::read_to_string(&log).unwrap(), "\n\n", "each was built once");
    assert!(!top.join("deploy/out").exists(), "the working copy is not touched");
}

#[test]
fn a_name_that_is_neither_a_program_nor_a_revision_is_refused_in_one_sentence() {
    let folder = tempfile::tempdir().unwrap();
    let cache = BuildCache::with_builds("bundled", folder.path().to_owned(), shell());
    let error = cache.find("--b", "no/such thing").unwrap_err().to_string();
    assert!(error.starts_with("--b no/such thing: not an executable, and not a git"), "{error}");
    let file = folder.path().join("plain");
    fs::write(&file, "").unwrap();
    let error = cache.find("--a", file.to_str().unwrap()).unwrap_err().to_string();
    assert!(error.contains("--a") && error.contains("chmod +x"), "{error}");
    fs::set_permissions(&file, fs::Permissions::from_mode(0o755)).unwrap();
    assert_eq!(cache.find("--a", file.to_str().unwrap()), Ok(BuildSource::Program(file)));
    assert!(matches!(cache.find("--a", "sh"), Ok(BuildSource::Program(_))), "on the PATH");
}

/// etcd does not start in a cluster whose members all had a newer minor version.
#[test]
fn etcd_is_upgraded_but_not_downgraded() {
    let folder = tempfile::tempdir().unwrap();
    let program = |version: &str| {
        let path = folder.path().join(version);
        // Write the file from a shell, because a file that this process has open for writing cannot
        // be executed.
        let script = "printf '#!/bin/sh\\necho etcd Version: %s\\n' $1 >$0 && chmod +x $0";
        let mut shell = std::process::Command::new("sh");
        shell.args(["-c", script]).arg(&path).arg(version);
        assert!(shell.status().unwrap().success());
        path
    };
    let swaps = |target: &str, a: &str, b: &str| {
        let cache = BuildCache::with_builds(target, folder.path().to_owned(), shell());
        cache.swaps(&program(a), &program(b))
    };
    assert_eq!(swaps("etcd", "3.4.23", "3.5.9"), Ok(1));
    assert_eq!(swaps("etcd", "3.5.1", "3.5.9"), Ok(2));
    assert_eq!(swaps("nats", "3.4.23", "3.5.9"), Ok(2));
    assert!(
        swaps("etcd", "3.5.9", "3.4.23")
            .unwrap_err()
            .to_string()
            .contains("pass the older version as --a")
    );
}
