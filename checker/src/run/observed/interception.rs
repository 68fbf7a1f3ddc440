//! Recognizes crashes that our own interception of system calls may have caused.
//!
//! A signal can interrupt a call that waits for the seccomp supervisor. If the handler lacks `SA_RESTART`, even `rename`
//! then fails with EINTR, which a correct server need not expect. The supervisor never sees such a call, so the server's
//! log is the only evidence.

use whitewater_history::analysis::{CheckState, Finding};
use whitewater_history::internal::{Assessment, MILLISECOND, Problem};

use crate::recording::fault::FaultRecord;

/// Calls that are never intercepted, and that fail with EINTR on any machine.
const WAITS: [&str; 12] = [
    "accept",
    "accept4",
    "epoll_pwait",
    "epoll_wait",
    "nanosleep",
    "poll",
    "ppoll",
    "recv",
    "recvfrom",
    "select",
    "sem_wait",
    "waitpid",
];
/// A panic this soon after a pause counts as its result.
const AFTER_PAUSE_NS: u64 = 1_000 * MILLISECOND;
pub(super) const INTERRUPTED: &str = "interrupted-call";
const HEADLINE: &str = "A server failed with EINTR, which Whitewater's interception can cause.";
const ADVICE: &str = "Whitewater intercepts `connect` and file calls such as `rename` and `fsync`, so a signal can \
    interrupt them. Install the server's signal handlers with SA_RESTART (in Python, call \
    `signal.siginterrupt(number, False)`), then run again. If the call was a wait such as `epoll_wait`, \
    the server must retry it.";

/// Moves such crashes from the `processes` check to the `outside` check, where they are undecided.
pub(super) fn reassign(
    mut exits: Assessment,
    mut outside: Assessment,
    faults: &[FaultRecord],
) -> (Assessment, Assessment) {
    let is_ours = |it: &mut Problem| was_interrupted(it) && !is_panic_after_pause(it, faults);
    let moved: Vec<Problem> = exits.findings.extract_if(.., is_ours).collect();
    if !moved.is_empty() {
        exits.state = exits.worst().unwrap_or(CheckState::Undecided);
        outside.summary += ", but a system call was interrupted";
    }
    let findings = moved.into_iter().map(|Problem { finding, .. }| Finding {
        anomaly: INTERRUPTED.to_owned(),
        headline: HEADLINE.to_owned(),
        explanation: format!("{} {ADVICE}", finding.explanation),
        ..finding
    });
    (exits, outside.with_undecided(findings))
}

fn was_interrupted(failure: &Problem) -> bool {
    let Some(crash) = &failure.crash else { return false };
    // A panic states its own cause. Before an exit, the cause may be in any of the last errors.
    let last_errors = failure.evidence.iter().filter(|_| crash.exit.is_some());
    crash.message.iter().chain(last_errors).any(|line| {
        let line = line.to_lowercase();
        let mut words = line.split(|it: char| !it.is_alphanumeric() && !"_./".contains(it));
        let is_eintr = line.contains("interrupted system call")
            || line.split(|it: char| !it.is_alphanumeric()).any(|word| word == "eintr");
        is_eintr && !words.any(|word| WAITS.contains(&word))
    })
}

/// After SIGSTOP and SIGCONT, Linux fails `epoll_wait` with EINTR even without a handler (see signal(7)). Not to retry
/// it is a real bug. A panic rarely names the call, but Go and Rust's signal libraries set `SA_RESTART`.
fn is_panic_after_pause(failure: &Problem, faults: &[FaultRecord]) -> bool {
    let Some((node, at_ns)) = failure.nodes.first().zip(failure.at_ns) else { return false };
    let pauses = faults.iter().filter(|it| it.kind == "pause" && it.nodes.contains(node));
    let mut ends = pauses.filter_map(|it| it.healed_at_ns);
    failure.anomaly == "panic" && ends.any(|end_ns| end_ns.abs_diff(at_ns) <= AFTER_PAUSE_NS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recording::observation::{ProcessChange, ProcessEvent};
    use crate::run::observed::{outside::outside, processes::processes};

    const RENAME: &str = "InterruptedError: [Errno 4] Interrupted system call: 'new' -> 'k1'";

    /// The worse state of the two checks, after one exit with each of these texts.
    fn state(logs: &[&str], faults: &[FaultRecord]) -> CheckState {
        let exit = |log: &&str| {
            let last_words = log.lines().map(Into::into).collect();
            let change =
                ProcessChange::Exited { how: "exit code 1".into(), expected: false, last_words };
            (1, ProcessEvent { node: "n1".into(), time_ns: 5, pid: 7, change })
        };
        let events: Vec<_> = logs.iter().map(exit).collect();
        let (exits, outside) = reassign(
            processes(Some(&events), &Default::default(), None),
            outside(Some(&events), &Default::default()),
            faults,
        );
        exits.state.max(outside.state)
    }

    #[test]
    fn eintr_is_undecided_unless_it_came_from_a_wait() {
        for log in [RENAME, "connect: EINTR", "fsync: Interrupted system call\nFATAL cannot save"] {
            assert_eq!(state(&[log], &[]), CheckState::Undecided, "{log}");
        }
        for log in ["epoll_wait: Interrupted system call", "error: n2 was reintroduced"] {
            assert_eq!(state(&[RENAME, log], &[]), CheckState::Broken, "{log}");
        }
    }

    #[test]
    fn a_panic_at_the_end_of_a_pause_stays_a_violation() {
        let panic = "thread 'main' panicked at a.rs:1:1: Interrupted system call";
        let (kind, nodes) = ("pause".into(), vec!["n1".into()]);
        let pause = [FaultRecord { kind, nodes, healed_at_ns: Some(4), ..FaultRecord::default() }];
        assert_eq!(state(&[panic], &[]), CheckState::Undecided);
        assert_eq!(state(&[panic], &pause), CheckState::Broken);
        assert_eq!(state(&[RENAME], &pause), CheckState::Undecided);
    }
}
