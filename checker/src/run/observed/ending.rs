//! The `run` and `healing` checks: did the run finish as planned, and were all faults undone?
//!
//! Both use the facts that the runner recorded in the history. A killed runner records no `end`
//! fact, so a history without one is unfinished. Old histories have no facts at all (no
//! `recording`). They are complete if the `end` phase started and `run.json` exists, which then
//! supplies the other facts.

use whitewater_history::analysis::{Analysis, CheckState, Finding};
use whitewater_history::history::History;
use whitewater_history::internal::{Assessment, Heading, Problem, Setting, grouped, seconds};

use super::{began_ns, facts, phases};
use crate::recording::fact::Fact;
use crate::recording::fault::FaultRecord;
use crate::recording::legacy::{self, BUSY, INCOMPLETE_ADVICE, INCOMPLETE_PREFIX, UNHEALED_ADVICE};
use crate::recording::starvation::Starvation;
use crate::run::ranking::{CheckLevel, check_level};

/// The anomaly class of a run whose runner did not live to record its end.
pub(crate) const CUT_OFF: &str = "cut-off";

/// The nemesis event of a run that lost its connection to a node's host.
pub const HOST_LOST: &str = "host-lost";

/// The plan was executed to the end.
const RUN: Heading = Heading::new("run", "the run completed as planned");
/// Every fault was undone. If that fails, it is tried once more after the last fault.
const HEALING: Heading = Heading::new("healing", "every fault was healed");

/// The facts about how a run ended.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ending {
    /// Whether the history has any facts or phases.
    has_data: bool,
    pub(crate) has_ended: bool,
    /// Whether the clients were ever started.
    has_served: bool,
    has_lost_host: bool,
    /// Whether the positive control was requested.
    pub(crate) is_canary: bool,
    /// The environment failure that prevented the run, if any.
    environment: Option<String>,
    signal: Option<String>,
    /// The signature of the violation that ended the run early.
    certain: Option<String>,
    incomplete: Vec<String>,
    unhealed: Vec<String>,
    notes: Vec<String>,
    /// Warnings about the connections between nodes.
    dials: Vec<String>,
}

impl Ending {
    /// Collects the facts from the history. For an old history without facts, `record` supplies
    /// them. It is `None` if there is no `run.json`.
    pub(crate) fn from_history(history: Option<&History>, record: Option<&[Fact]>) -> Ending {
        let Some(history) = history else { return Ending::default() };
        let mut facts: Vec<Fact> = facts(history).map(|(_, fact)| fact).collect();
        let is_recording = facts.iter().any(|fact| matches!(fact, Fact::Recording { .. }));
        let has_ended = match is_recording {
            true => facts.contains(&Fact::End {}),
            // An old history has no `End` fact, and the runner can be killed during the last phase.
            // Only the record, which is written after it, shows that the run ended.
            false => began_ns(history, "end").is_some() && record.is_some(),
        };
        if !is_recording {
            facts.extend(record.into_iter().flatten().cloned());
        }
        let mut ending = Ending {
            has_data: !facts.is_empty() || phases(history).next().is_some(),
            has_ended,
            has_served: began_ns(history, "warm-up").is_some(),
            has_lost_host: history.nemesis.iter().any(|(_, event)| event.f == HOST_LOST),
            ..Ending::default()
        };
        facts.into_iter().for_each(|fact| ending.take(fact));
        ending.notes.extend(busy_machine(history));
        ending
    }

    /// Adds a fact. If several facts of one kind could have ended the run, the first one counts.
    fn take(&mut self, fact: Fact) {
        match fact {
            Fact::Recording { canary, .. } => self.is_canary |= canary,
            Fact::Environment { reason } => {
                self.environment.get_or_insert(reason);
            }
            Fact::Interrupted { signal } => {
                self.signal.get_or_insert(signal);
            }
            Fact::Certain { signature } => {
                self.certain.get_or_insert(signature);
            }
            Fact::Incomplete { reason } => self.incomplete.push(reason),
            Fact::Unhealed { trouble } => self.unhealed.push(trouble),
            Fact::Note { text } => self.notes.push(text),
            Fact::Dials { redirected, trouble, .. } => {
                if redirected.is_empty() {
                    let note = "no connection between nodes was observed, so partitions had \
                                nothing to block";
                    self.dials.push(note.to_owned());
                }
                self.dials.extend(trouble.into_keys());
            }
            Fact::Left { .. } | Fact::Starved { .. } | Fact::End {} => {}
        }
    }

    /// The `run` check. `is_broken` says whether another check found a violation.
    pub(crate) fn run(&self, is_broken: bool) -> Assessment {
        if !self.has_data {
            let why = "the history does not show how the run ended";
            return RUN.not_exercised(why, "whitewater run");
        }
        if let Some(signature) = self.certain.as_ref().filter(|_| self.has_ended) {
            return ended_early(signature, is_broken);
        }
        let checked = "Only the data recorded until then was checked.";
        if let Some(reason) = &self.environment {
            let headline = "The run could not be executed.";
            let finding = Finding::new("environment", headline, reason.clone());
            return RUN.result(CheckState::Error, String::new(), vec![finding]);
        }
        if let Some(signal) = &self.signal {
            let summary = format!("interrupted by {signal}");
            let explanation = format!("{checked} Run again and let the run finish.");
            return weak(RUN, summary, "interrupted", "The run was interrupted.", explanation);
        }
        if !self.has_ended {
            let explanation = format!(
                "The runner was killed or is still running. {checked} Wait for it to finish, or \
                 run again."
            );
            let summary = "the end of the run was not recorded".to_owned();
            return weak(
                RUN,
                summary,
                CUT_OFF,
                "The recording ends before the end of the run.",
                explanation,
            );
        }
        if !self.incomplete.is_empty() {
            let all = [&self.incomplete[..], &self.notes].concat().join("; ");
            let missing = self.incomplete.join("; ");
            let explanation = format!("{INCOMPLETE_PREFIX}{missing}.{INCOMPLETE_ADVICE}");
            let headline = "Part of the plan was not executed.";
            return about_nodes(weak(RUN, all, "incomplete", headline, explanation), &missing);
        }
        let notes = [&self.notes[..], &self.dials].concat();
        let summary = if notes.is_empty() { "as planned".to_owned() } else { notes.join("; ") };
        RUN.result(CheckState::Holds, summary, Vec::new())
    }

    /// The `healing` check. It does not apply to an unfinished run, which is expected to have
    /// active faults.
    pub(crate) fn healing(&self, faults: &[FaultRecord]) -> Assessment {
        let is_cut = [&self.signal, &self.environment, &self.certain].iter().any(|it| it.is_some());
        if !self.has_ended || is_cut {
            let why = match self.has_data {
                true => "the run did not finish",
                false => "the history does not show how the run ended",
            };
            return HEALING.not_exercised(why, "a run that is not interrupted");
        }
        let trouble = &self.unhealed;
        if !trouble.is_empty() {
            // The final checks saw a different cluster from the one they were meant to check.
            let headline = "The cluster could not be restored after the faults.";
            let explanation = trouble.join(". ") + UNHEALED_ADVICE;
            let check = weak(HEALING, trouble.join("; "), "unhealed", headline, explanation);
            return about_nodes(check, &trouble.join("; "));
        }
        let count = faults.iter().filter(|fault| fault.was_injected()).count() as u64;
        if count == 0 {
            return HEALING
                .not_exercised("no fault was injected", "a run with faults")
                .advising([Setting::Faults.give()]);
        }
        HEALING.result(CheckState::Holds, format!("{} faults", grouped(count)), Vec::new())
    }

    /// If `--fail-fast` ended the run on a violation, withdraws the service-level and run-level
    /// checks that are undecided, because the run never reached their phases.
    pub(crate) fn excuse(&self, checks: &mut [Assessment]) {
        // If the full check does not confirm the violation, the early end excuses nothing.
        if self.certain.is_none() || !checks.iter().any(|it| it.state == CheckState::Broken) {
            return;
        }
        for check in checks.iter_mut().filter(|it| it.state == CheckState::Undecided) {
            if check_level(&check.name) > CheckLevel::Clients {
                let why = "the run stopped at its first violation";
                withdraw(check, why, "a complete run");
                check.advice.push(Setting::FailFast.omit());
            }
        }
    }

    /// Withdraws the results of a run that could not be executed, since it says nothing about the
    /// target. No check holds, and a cluster that never served (for example, a server that cannot
    /// start) is not a violation. Violations proven by traces remain.
    pub(crate) fn silence(&self, checks: &mut [Assessment]) {
        if self.environment.is_none() {
            return;
        }
        for check in checks {
            // This says why the nodes were down, and what to do about it.
            if check.findings.iter().any(|it| it.anomaly == super::interception::INTERRUPTED) {
                check.state = CheckState::Error;
                check.findings.iter_mut().for_each(|it| it.state = CheckState::Error);
            }
            let is_outside = !check.findings.is_empty() && OUTSIDE.contains(&check.name.as_str());
            let is_kept = match check.state {
                CheckState::NotExercised | CheckState::Error => true,
                // That node's last output is missing, and its host has stopped it at an unknown time. Only
                // what the clients received is certain.
                CheckState::Broken if self.has_lost_host => {
                    FROM_RESPONSES.contains(&check.name.as_str())
                }
                // Crashes and outages count against a cluster only once it has served clients.
                CheckState::Broken => self.has_served || !is_outside,
                // The run did too little for the absence of a violation to mean anything.
                CheckState::Holds | CheckState::Undecided => false,
            };
            if !is_kept {
                let why = "the run could not be executed";
                withdraw(check, why, "a new run, after fixing the reported error");
            }
        }
    }
}

/// A note if host stalls took at least a quarter of the run's time off the time bounds.
fn busy_machine(history: &History) -> Option<String> {
    let times = || history.nemesis.iter().map(|(_, event)| event.time_ns);
    let span = (times().min()?, times().max()?);
    let whole_ns = span.1 - span.0;
    let counted_ns = Starvation::from_history(Some(history)).counted_ns(span);
    (counted_ns < whole_ns && whole_ns - counted_ns >= whole_ns / 4).then(|| {
        format!(
            "{BUSY}, so only {} of the run's {} counted against liveness and other time bounds",
            seconds(counted_ns),
            seconds(whole_ns)
        )
    })
}

/// Replaces a check's result with "not exercised".
fn withdraw(check: &mut Assessment, why: &str, exercise: &str) {
    let why = match check.summary.is_empty() {
        true => why.to_owned(),
        false => format!("{why} ({})", check.summary),
    };
    let Assessment { name, title, .. } = std::mem::take(check);
    let (state, exercise) = (CheckState::NotExercised, Some(exercise.to_owned()));
    *check = Assessment { name, title, state, summary: why, exercise, ..Assessment::default() };
}

/// Lets a crash of a node in the runner's `reasons` explain the check's findings.
fn about_nodes(mut check: Assessment, reasons: &str) -> Assessment {
    for problem in &mut check.findings {
        (problem.depends_on, problem.has_other_cause) = (legacy::nodes_in(reasons), false);
    }
    check
}

/// An undecided result with one finding, which no crash explains.
fn weak(
    heading: Heading,
    summary: String,
    anomaly: &str,
    headline: &str,
    explanation: String,
) -> Assessment {
    let finding = Finding::new(anomaly, headline, explanation);
    let problem = Problem { has_other_cause: true, ..Problem::new(CheckState::Undecided, finding) };
    heading.holds(summary).with([problem])
}

/// The result for a run that `--fail-fast` ended. If the full recording shows no violation, the
/// live check was wrong and the run is undecided.
fn ended_early(signature: &str, is_broken: bool) -> Assessment {
    if is_broken {
        let why = format!("the run stopped as soon as a violation was certain ({signature})");
        return RUN.not_exercised(&why, "a complete run").advising([Setting::FailFast.omit()]);
    }
    let explanation = format!(
        "During the run, {signature} appeared to be certain, so the rest of the plan was \
         skipped. The full recording contains no violation."
    );
    let headline = "The run ended early for a violation that the recording does not confirm.";
    let summary = format!("ended early for {signature}, which was not confirmed");
    let mut check = weak(RUN, summary, "ended-early", headline, explanation);
    check.findings[0].advice.push(Setting::FailFast.omit());
    check
}

/// The checks whose violations no outage and no missing output can cause.
const FROM_RESPONSES: [&str; 2] = ["linearizability", whitewater_history::txn::CHECK_NAME];

/// The black-box checks that fail whenever a server cannot start.
const OUTSIDE: [&str; 3] = ["processes", "recovery", "liveness"];

/// Whether the `run` check has a finding of this anomaly class.
pub(crate) fn has_found(analysis: &Analysis, anomaly: &str) -> bool {
    let run = analysis.checks.iter().filter(|check| check.name == RUN.name);
    run.flat_map(|check| &check.findings).any(|finding| finding.anomaly == anomaly)
}

#[cfg(test)]
mod tests {
    use whitewater_history::internal::conclude;

    use super::*;
    use crate::recording::legacy::facts_of_record;

    #[test]
    fn after_a_lost_host_only_a_wrong_response_is_a_violation() {
        let broken = |has_lost_host| {
            let environment = Some(String::new());
            let mut checks = ["linearizability", "liveness", "election-quorum"].map(|name| {
                Assessment { name: name.into(), state: CheckState::Broken, ..Assessment::default() }
            });
            Ending { environment, has_served: true, has_lost_host, ..Ending::default() }
                .silence(&mut checks);
            checks.map(|it| it.state == CheckState::Broken)
        };
        assert_eq!([broken(false), broken(true)], [[true; 3], [true, false, false]]);
    }

    #[test]
    fn many_short_stalls_are_reported_if_they_leave_much_unchecked() {
        let note = |stalls: u64| {
            let starved =
                Fact::Starved { for_ms: 500, sign: crate::recording::fact::StallSymptom::LateWake };
            let first = (0, Fact::Recording { schema_version: 2, canary: false });
            let facts = (1..=stalls).map(|at| (2 * at, starved.clone()));
            let mut history = History::default();
            for (at_s, fact) in std::iter::once(first).chain(facts).chain([(20, Fact::End {})]) {
                let event = whitewater_history::event::Event {
                    time_ns: at_s * 1_000_000_000,
                    ..fact.event()
                };
                history.nemesis.push((0, event));
            }
            let run = Ending::from_history(Some(&history), None).run(false);
            conclude(vec![run]).busy_machine().map(str::to_owned)
        };
        assert_eq!(note(4), None);
        assert!(note(5).unwrap().contains("only 15.0 s of the run's 20.0 s counted"));
    }

    /// An old history has no facts, so a second check must recover them from the first one's text.
    #[test]
    fn facts_survive_being_stored_as_findings() {
        for fact in [
            Fact::Interrupted { signal: "SIGTERM".into() },
            Fact::Incomplete { reason: "n2 was not restarted".into() },
            Fact::Unhealed { trouble: "n2 is still down".into() },
            Fact::Environment { reason: "no port is free".into() },
        ] {
            let mut ending = Ending { has_data: true, has_ended: true, ..Ending::default() };
            ending.take(fact.clone());
            let analysis = conclude(vec![ending.healing(&[]), ending.run(false)]);
            assert_eq!(facts_of_record(&analysis), [fact]);
        }
    }
}
