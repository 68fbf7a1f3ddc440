//! Tests of the selection of subjects, the arguments of their runs, and the exit status.

use std::path::Path;
use std::time::Duration;

use serde_json::json;
use whitewater_checker::Verdict;
use whitewater_checker::store::run_folder::{POWER, PowerRun};
use whitewater_schedule::nemesis::family_names;
use whitewater_schedule::workload;
use whitewater_server::AnyMutant;

use super::detection::Detection;
use crate::console::exit::Exit;

use super::results::{HEAD, Measured, end, summary};
use super::*;
use crate::commands::{Cli, Command};
use clap::Parser;

fn subjects(line: &str) -> Vec<Subject> {
    let words = ["whitewater", "mutation-test"].into_iter().chain(line.split_whitespace());
    let Command::Power(arguments) = Cli::try_parse_from(words).unwrap().command else { panic!() };
    arguments.subjects()
}

fn measurement(runs_dir: &Path) -> Measurement {
    Measurement {
        simulated: None,
        real: Some((1..=3, Duration::from_secs(60))),
        is_aimed: false,
        words: vec!["--fail-fast".into()],
        is_resumable: true,
        runs_dir: runs_dir.to_owned(),
        jobs: Default::default(),
        threads: 1,
    }
}

fn runs(verdicts: &[Verdict]) -> Option<Detection> {
    let of = |(seed, verdict): (u64, &Verdict)| {
        let found = (*verdict == Verdict::Violation).then_some(("read-index".to_owned(), 1.5));
        let (check, after_s) = found.unzip();
        PowerRun { seed, verdict: *verdict, check, after_s, ..PowerRun::default() }
    };
    Some(Detection((1..).zip(verdicts).map(of).collect()))
}

#[test]
fn subjects_are_all_mutants_or_the_named_ones() {
    let names =
        |line: &str| subjects(line).into_iter().map(|it| it.name).collect::<Vec<_>>().join(" ");
    assert_eq!(subjects("").len(), AnyMutant::all().count() + 2);
    assert_eq!(names("--mutants canary,no-dedupe,none"), "no-dedupe none canary");
    assert_eq!(names("--target etcd"), "none canary");
    assert_eq!(names("--target etcd --builds good=a,3.5.1=b"), "good 3.5.1");
    let built = subjects("--builds good=a,bad=b");
    let is_sound = |it: &Subject| it.program.is_some() && it.has_to_find == Some(false);
    assert_eq!(built.iter().map(is_sound).collect::<Vec<_>>(), [true, false]);
}

#[test]
fn aimed_runs_use_the_settings_that_expose_the_bug() {
    let mut measurement = measurement(Path::new("runs"));
    let [subject] = &subjects("--mutants no-dedupe")[..] else { panic!() };
    let plain =
        ["--fail-fast", "--seed=2", "--time=60000ms", "--keep-data=never", "--mutant=no-dedupe"];
    assert_eq!(measurement.arguments(subject, 2), plain);
    measurement.is_aimed = true;
    assert!(measurement.arguments(subject, 2).contains(&"--workload=append".to_owned()));
    for (mutant, _) in whitewater_sim::AIMED_PLANS {
        let words = measurement.arguments(&Subject::from_mutant(AnyMutant::General(mutant)), 2);
        let plan = crate::console::flags::arguments(&words).unwrap().plan.unwrap();
        assert_eq!(plan, Path::new(&format!("runs/{mutant}-2.plan.json")));
    }
}

#[test]
fn measurements_side_by_side_lose_no_run_and_list_none_twice() {
    let folder = tempfile::tempdir().unwrap();
    let measurement = &measurement(folder.path());
    let note = |seed| measurement.note(&PowerRun { seed, ..PowerRun::default() }).unwrap();
    std::thread::scope(|scope| {
        for first in [0, 10, 20, 30] {
            scope.spawn(move || (first..first + 10).for_each(note));
        }
    });
    note(7);
    assert_eq!(POWER.read_leniently(folder.path(), &mut Vec::new()).len(), 40);
}

#[test]
fn a_failed_control_is_reported_and_exits_with_1() {
    use Verdict::{Pass, Undecided, Violation};
    for (name, verdicts, expected) in [
        ("none", &[Pass, Undecided][..], None),
        ("none", &[Pass, Violation], Some("`none` failed (real runs, seed 2): `read-index`")),
        ("canary", &[Violation, Violation], None),
        (
            "canary",
            &[Violation, Pass],
            Some("`canary` failed (real runs, seed 2): the checker was forced"),
        ),
        ("no-dedupe", &[Pass, Violation], None),
    ] {
        let subject = &subjects(&format!("--mutants {name}"))[0];
        let measured = Measured { subject, simulated: None, real: runs(verdicts) };
        let why = measured.failed_control();
        assert_eq!(why.is_some(), expected.is_some(), "{name}: {why:?}");
        assert!(why.unwrap_or_default().contains(expected.unwrap_or_default()), "{name}");
        let exit = if expected.is_some() { Exit::Violation } else { Exit::Pass };
        assert_eq!(end(&[measured]), exit, "{name}");
    }
}

#[test]
fn rows_show_rate_time_and_runs_needed() {
    use Verdict::{Pass, Undecided, Violation};
    let subject = &subjects("--mutants no-dedupe")[0];
    let real = runs(&[Violation, Pass, Violation, Undecided, Violation]);
    let measured = Measured { subject, simulated: None, real };
    let row = measured.row();
    assert!(
        row.ends_with("real runs  3 of 5 (23–88 %), 1.5 s; 4 runs for 95 %; read-index 3\n"),
        "{row}"
    );
    let row = measured.row_markdown();
    assert!(row.contains(" | not run | 3 of 5 (23–88 %), 1.5 s | 4 | read-index |  |\n"), "{row}");
    assert_eq!(row.matches('|').count(), HEAD.lines().next().unwrap().matches('|').count());
    let row = measured.row_json();
    assert_eq!((&row["real_found"], &row["real_passed"]), (&json!(3), &json!(1)));
    assert_eq!(summary(&[measured]), "\nreal runs: 1 of 1 bugs found, 1 of them in most runs\n");
}

#[test]
fn every_mutant_names_a_valid_workload_and_faults() {
    for spec in &whitewater_server::mutants::CATALOGUE {
        let real = spec.real;
        assert!(workload::catalogue::names().contains(&real.workload), "{}: {real:?}", spec.name);
        for family in real.faults.split(',') {
            assert!(family_names().contains(&family), "{}: {family}", spec.name);
        }
    }
}
