//! Tests of the executor, with jobs that wait for each other in place of runs.

use std::collections::VecDeque;
use std::sync::mpsc::{Sender, channel};

use whitewater_checker::store::run_folder::RunRecord;
use whitewater_engine::machine::environment::digest;

use super::*;

#[derive(Default)]
struct Listed {
    jobs: VecDeque<(u32, Job)>,
    recorded: Vec<u32>,
    /// The number of results after which no other is wanted.
    enough: Option<usize>,
    deadline: Option<Instant>,
}

impl Strategy for Listed {
    type Key = u32;

    fn next(&mut self, _: &[&u32]) -> anyhow::Result<Option<(u32, Job)>> {
        Ok(self.jobs.pop_front())
    }

    fn record(&mut self, key: u32, _: RunResult) -> anyhow::Result<()> {
        self.recorded.push(key);
        Ok(())
    }

    fn is_wanted(&self, _: &u32) -> bool {
        self.enough != Some(self.recorded.len())
    }

    fn deadline(&self) -> Option<Instant> {
        self.deadline
    }
}

fn job(work: impl FnOnce() + Send + 'static) -> Job {
    Job::Simulation(
        String::new(),
        Box::new(|| {
            work();
            Ok(RunResult { record: Some(RunRecord::default()), ..RunResult::default() })
        }),
    )
}

/// A job that ends when its sender is dropped.
fn blocked() -> (Sender<()>, Job) {
    let (release, released) = channel();
    (release, job(move || _ = released.recv()))
}

fn executor(jobs: Option<u32>, cores: u32) -> Executor {
    Executor { cores, ..Executor::new(Jobs { jobs }, true).unwrap() }
}

fn execute(jobs: impl IntoIterator<Item = Job>, strategy: Listed) -> (End, Vec<u32>) {
    let mut strategy = Listed { jobs: (1..).zip(jobs).collect(), ..strategy };
    (executor(None, 2).execute(&mut strategy).unwrap(), strategy.recorded)
}

#[test]
fn results_arrive_in_order_although_a_later_job_finishes_first() {
    // The third job gets a core only once the second has ended.
    let (release, first) = blocked();
    let jobs = [first, job(|| ()), job(|| drop(release))];
    assert_eq!(execute(jobs, Listed::default()), (End::Done, vec![1, 2, 3]));
}

#[test]
fn an_unwanted_job_is_abandoned() {
    let (_held, second) = blocked();
    let strategy = Listed { enough: Some(1), ..Listed::default() };
    assert_eq!(execute([job(|| ()), second], strategy), (End::Done, vec![1]));
}

#[test]
fn the_deadline_ends_only_a_series_that_has_work_left() {
    let late = || Listed { deadline: Some(Instant::now()), ..Listed::default() };
    assert_eq!(execute([job(|| ())], late()), (End::Budget, vec![]));
    assert_eq!(execute([], late()), (End::Done, vec![]));
}

#[test]
fn only_errors_in_a_row_end_a_series() {
    let jobs = "xx.xxx.".chars().map(|it| match it {
        'x' => Job::Simulation(String::new(), Box::new(|| Ok(RunResult::default()))),
        _ => job(|| ()),
    });
    let (end, recorded) = execute(jobs, Listed::default());
    assert!(matches!(end, End::Errors(_)) && recorded.len() == 6, "{end:?} {recorded:?}");
}

#[test]
fn a_journal_has_the_runs_that_were_deleted_but_not_those_of_another_server() {
    let folder = tempfile::tempdir().unwrap();
    let server = folder.path().join("server");
    let executes = |resumes| {
        let (started, starts) = channel();
        let mut record = RunRecord::default();
        record.environment.server_files = [(server.clone(), digest(&server).unwrap())].into();
        let run = move || {
            started.send(()).unwrap();
            Ok(RunResult { record: Some(record), ..RunResult::default() })
        };
        let jobs = [(1, Job::Simulation("a".into(), Box::new(run)))].into();
        let mut strategy = Listed { jobs, ..Listed::default() };
        let work = |executor: &mut Executor, _| executor.execute(&mut strategy);
        executor(None, 2).with_journal(folder.path(), &[], resumes, work).unwrap();
        assert_eq!(strategy.recorded, [1]);
        starts.try_recv().is_ok()
    };
    std::fs::write(&server, "old").unwrap();
    assert_eq!([true, true, false].map(executes), [true, false, true]);
    std::fs::write(&server, "new").unwrap();
    assert_eq!([true, true].map(executes), [true, false]);
}

#[test]
fn a_run_with_another_shim_is_another_run() {
    let folder = tempfile::tempdir().unwrap();
    let target = folder.path().join("t.toml");
    std::fs::write(&target, "client.shim.command = 'python3 shim.py'").unwrap();
    let request =
        RunRequest { arguments: vec!["--target".into(), target.into()], ..RunRequest::default() };
    let [old, new] = ["old", "new"].map(|text| {
        std::fs::write(folder.path().join("shim.py"), text).unwrap();
        request.identity()
    });
    assert_ne!(old, new);
}

#[test]
fn a_run_in_real_time_shares_the_machine_only_on_request() {
    let cores = |jobs, flag: &str, is_exclusive| {
        let request =
            RunRequest { arguments: vec![flag.into()], is_exclusive, ..RunRequest::default() };
        executor(jobs, 16).slot(1, (), request.into()).cores
    };
    assert_eq!(cores(None, "--deterministic", false), 1);
    assert_eq!(
        [cores(None, "", false), cores(Some(2), "", false), cores(Some(2), "", true)],
        [16, 4, 16]
    );
    let is_allowed = |jobs, cores| Jobs { jobs: Some(jobs) }.check_for_real_time(cores).is_ok();
    assert!(is_allowed(1, 1) && is_allowed(2, 8) && !is_allowed(2, 7));
}
