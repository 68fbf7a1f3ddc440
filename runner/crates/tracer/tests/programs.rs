//! Runs the small programs of `programs.py` under the tracer.
#![cfg(target_arch = "x86_64")]
#![expect(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::process::Command;

use whitewater_tracer::{Frozen, Host, Settings, Summary, trace};

const JOB: &str = "TRACER_TEST_JOB";

// The tracer needs a process with one thread.
whitewater_redirect::call_before_main!(become_tracer);

struct NoHost;

impl Host for NoHost {
    fn started(&mut self, _: File) -> io::Result<()> {
        Ok(())
    }

    fn answer(&mut self, _: &[u8]) -> io::Result<Vec<u8>> {
        unreachable!()
    }

    fn frozen(&mut self, _: Frozen) -> io::Result<()> {
        unreachable!()
    }
}

/// The shell is the root, so that the program is delayed and preempted like a server.
fn command(program: &str) -> Command {
    let mut command = Command::new("sh");
    command
        .args(["-c", "python3 -B -c \"$0\" $1 2>&1; true", include_str!("programs.py"), program])
        .env_remove(JOB);
    command
}

fn become_tracer() {
    let Ok(job) = std::env::var(JOB) else { return };
    let (settings, program): (Settings, String) = serde_json::from_str(&job).unwrap();
    let mut command = command(&program);
    command.env("TMPDIR", whitewater_tracer::TEMPORARY);
    let result = trace(&settings, command, &mut NoHost).map_err(|it| it.to_string());
    eprint!("{}", serde_json::to_string(&result).unwrap());
    std::process::exit(0);
}

/// Compares the execution with the previous one in this folder.
fn traced(folder: &Path, program: &str, seed: u64) -> Result<(String, Summary), String> {
    execute(Command::new(std::env::current_exe().unwrap()), settings(folder, seed), program)
}

fn settings(folder: &Path, seed: u64) -> Settings {
    let (turns, earlier) = (folder.join("turns"), folder.join("earlier"));
    Settings {
        seed,
        stall_max_ns: 5_000_000,
        spin_limit_ms: 2_000,
        folder: folder.into(),
        data: "data".into(),
        expected_turns: fs::rename(&turns, &earlier).ok().map(|()| earlier),
        turns,
        memory_limit: Some(64 << 20),
        ..Settings::default()
    }
}

fn execute(
    mut tracer: Command,
    settings: Settings,
    program: &str,
) -> Result<(String, Summary), String> {
    let job = serde_json::to_string(&(settings, program)).unwrap();
    let output = tracer.env(JOB, job).output().unwrap();
    let result: Result<Summary, String> =
        serde_json::from_slice(&output.stderr).unwrap_or_else(|_| panic!("{output:?}"));
    Ok((String::from_utf8(output.stdout).unwrap(), result?))
}

/// Returns `None` if the test must be skipped.
fn folder() -> Option<tempfile::TempDir> {
    let works = Command::new("unshare").args(["-Urpfn", "--mount-proc", "python3", "-V"]).output();
    if !works.is_ok_and(|it| it.status.success()) {
        eprintln!("skipped: the tracer's tests need user namespaces and python3");
        return None;
    }
    Some(tempfile::tempdir().unwrap())
}

fn repeated(program: &str, seed: u64) -> Option<String> {
    let folder = folder()?;
    let [first, second] = [(); 2].map(|()| traced(folder.path(), program, seed).unwrap());
    assert_eq!(first, second, "{program}");
    assert!(first.0.ends_with("done\n"), "{program}: {}", first.0);
    Some(first.0)
}

#[test]
fn sockets_and_files_give_the_same_results_as_in_linux() {
    assert_same_as_linux("sockets socket_options transfer aio file_times closed_epolls");
}

#[test]
fn signals_and_locks_give_the_same_results_as_in_linux() {
    assert_same_as_linux(
        "signals signalfd job_control children locks lock_cycle robust_mutex spin_lock",
    );
}

fn assert_same_as_linux(programs: &str) {
    for (program, seed) in programs.split(' ').zip(1..) {
        let Some(output) = repeated(program, seed) else { return };
        assert_eq!(
            output,
            String::from_utf8(command(program).output().unwrap().stdout).unwrap(),
            "{program}"
        );
    }
}

#[test]
fn every_write_after_a_reset_gets_the_errors_of_linux() {
    let Some(emulated) = repeated("writes_after_a_reset", 1) else { return };
    let real = command("writes_after_a_reset").output().unwrap().stdout;
    assert_eq!(emulated, String::from_utf8(real).unwrap());
}

#[test]
fn random_socket_calls_agree_with_loopback_tcp() {
    let Some(emulated) = repeated("random_sockets", 1) else { return };
    let real = String::from_utf8(command("random_sockets").output().unwrap().stdout).unwrap();
    assert!(real.ends_with("done\n"), "{real}");
    emulated.lines().zip(real.lines()).for_each(|(emulated, real)| assert_eq!(emulated, real));
}

#[test]
fn every_wait_takes_its_time_on_the_virtual_clock() {
    let Some(output) = repeated("waits", 1) else { return };
    assert_eq!(output, "3600\n".repeat(11) + "done\n");
}

#[test]
fn both_address_families_count_as_configured() {
    let Some(output) = repeated("configured_addresses", 1) else { return };
    assert_eq!(output, "done\n");
}

#[test]
fn a_dropped_syn_is_repeated_in_virtual_time() {
    let Some(output) = repeated("full_backlog", 1) else { return };
    assert_eq!(output, "[]\n3 0\nb'hello'\ndone\n");
}

#[test]
fn the_seed_decides_random_bytes_and_the_order_of_threads() {
    let Some((one, other)) = repeated("chance", 1).zip(repeated("chance", 2)) else { return };
    one.lines().zip(other.lines()).take(4).for_each(|(one, other)| assert_ne!(one, other));
}

#[test]
fn the_seed_decides_the_random_numbers_of_the_cpu() {
    let [Some(one), Some(other)] = [1, 2].map(|it| repeated("hardware_random", it)) else { return };
    assert_eq!(one.lines().zip(other.lines()).filter(|(one, other)| one != other).count(), 2);
    assert_eq!(one.matches(" f0c70f\n").count(), 2, "{one}");
}

#[test]
fn other_threads_see_a_file_between_its_truncation_and_its_write() {
    let Some(output) = repeated("file_race", 1) else { return };
    assert_eq!(output, "True\ndone\n");
}

#[test]
fn a_woken_thread_can_overtake_the_one_that_woke_it() {
    let Some(output) = repeated("wake_race", 1) else { return };
    assert_eq!(output, "True\ndone\n");
}

#[test]
fn a_divergence_has_its_time_and_process() {
    let Some(folder) = folder() else { return };
    traced(folder.path(), "outside_input", 1).unwrap();
    fs::write(folder.path().join("input"), "").unwrap();
    let moment = traced(folder.path(), "outside_input", 1).unwrap().1.divergence.unwrap();
    assert_eq!((moment.at_ns - whitewater_tracer::START_NS) / 1_000_000_000, 7);
    assert!(moment.label.starts_with("python"), "{moment:?}");
}

#[test]
fn a_change_that_only_the_overlay_refuses_is_an_error() {
    let (Some(folder), Some(home)) = (folder(), folder()) else { return };
    fs::create_dir(home.path().join("old")).unwrap();
    let settings = Settings { private: vec![home.path().into()], ..settings(folder.path(), 1) };
    // The real root can rename such a folder.
    let mut tracer = Command::new("unshare");
    tracer.arg("-Ur").arg(std::env::current_exe().unwrap()).env("HOME", home.path());
    let error = execute(tracer, settings, "rename_old_folder").unwrap_err();
    assert!(error.contains("renamed a folder that existed") && error.contains("/old,"), "{error}");
}

#[test]
fn what_cannot_be_controlled_is_an_error() {
    let Some(folder) = folder() else { return };
    let cases = [
        ("spin", "began to spin"),
        ("urgent_data", "MSG_OOB"),
        ("disconnect", "AF_UNSPEC"),
        ("fifo", "opening a FIFO"),
        ("large_file", "limit of 64 MiB"),
        ("deadlock", "wait for each other"),
    ];
    for (program, message) in cases {
        let error = traced(folder.path(), program, 1).unwrap_err();
        assert!(error.contains(message), "{error}");
    }
}
