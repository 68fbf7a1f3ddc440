//! Checks what only the responses of a third-party server show, and quotes them in findings.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use whitewater_history::CheckError;
use whitewater_history::analysis::{CheckState, Finding, Witness};
use whitewater_history::history::{Function, History, Source, Value};
pub(crate) use whitewater_history::internal::response::HEADING;
use whitewater_history::internal::response::{
    QUOTED_MAX, WRONG_PREVIOUS, answered, with_wrong_previous,
};
use whitewater_history::internal::{Assessment, grouped};

use crate::recording::response::{Response, STOPPED_BY};
use crate::store::run_folder::RESPONSES;

#[derive(Default)]
pub(crate) struct Responses {
    folder: Option<PathBuf>,
    /// Those that can change the verdict, with their line numbers.
    notable: Vec<(u32, Response)>,
}

impl Responses {
    pub(crate) fn read(folder: &Path) -> Result<Self, CheckError> {
        let notable = RESPONSES
            .read_some(folder, |it| it.is_forbidden || it.is_unfamiliar || it.existed.is_some())?;
        Ok(Self { folder: Some(folder.to_owned()), notable: notable.unwrap_or_default() })
    }

    /// `None` if there is nothing to check. `check` tests a history for linearizability.
    pub(crate) fn assess(
        &self,
        source: &Source,
        check: impl FnOnce(&Source) -> Result<Option<Assessment>, CheckError>,
    ) -> Result<Option<Assessment>, CheckError> {
        let errors = Vec::from_iter(self.notable.iter().filter(|it| it.1.is_forbidden));
        let reports = self
            .notable
            .iter()
            .filter_map(|(_, it)| Some((it.operation?, (it.existed?, it.previous.as_ref()))));
        let reports = BTreeMap::from_iter(reports);
        let strict = || {
            source
                .history
                .with_previous_values(|it| reports.get(&(it.process, it.invoked_at_ns)).copied())
        };
        let checked = if reports.is_empty() {
            None
        } else {
            check(&Source { history: strict(), ..*source })?
        };
        if checked.is_none() && errors.is_empty() {
            return Ok(None);
        }
        let counts = [checked.as_ref().map_or(0, |_| reports.len()), errors.len()]
            .map(|it| grouped(it as u64));
        let summary = format!("{} previous values, {} forbidden errors", counts[0], counts[1]);
        let check = HEADING.broken(summary, errors.into_iter().map(forbidden));
        Ok(Some(with_wrong_previous(check, checked.unwrap_or_default())))
    }

    /// Makes a check that holds undecided, if it would be violated had the reads that were set aside found no value.
    pub(crate) fn review_unused_reads(
        &self,
        held: Assessment,
        source: &Source,
        check: impl FnOnce(&Source) -> Result<Option<Assessment>, CheckError>,
    ) -> Result<Assessment, CheckError> {
        let unused = self.notable.iter().filter(|it| it.1.may_be_absent);
        let unused = BTreeMap::from_iter(unused.filter_map(|it| Some((it.1.operation?, it))));
        if unused.is_empty() || held.state != CheckState::Holds {
            return Ok(held);
        }
        let history = source
            .history
            .with_absent_reads(|it| unused.contains_key(&(it.process, it.invoked_at_ns)));
        let literal = check(&Source { history, ..*source })?.unwrap_or_default();
        let Some(found) = literal.findings.iter().find(|it| it.is_violation()) else {
            return Ok(held);
        };
        let blamed =
            operations(found, &source.history).into_iter().find_map(|it| unused.get(&it.1));
        let line = *blamed.or(unused.values().next()).expect("there is an unused read");
        let Response { node, text, time_ns, .. } = &line.1;
        let explanation = format!(
            "On {node}, {text}. The target file does not describe that response, so the read was not checked. If it means \
             that the key has no value, the run has a violation ({}). Describe it with `absent` and `ok`, or under \
             `[[errors]]`, and run again.",
            found.anomaly
        );
        let headline = "A read missed a write, unless a new kind of response is an error.";
        Ok(held.with_undecided([Finding {
            at_ns: Some(*time_ns),
            key: found.key.clone(),
            nodes: vec![node.clone()],
            evidence: vec![cited(line)],
            ..Finding::new("unfamiliar-response", headline, explanation)
        }]))
    }

    /// An outage is not proven if the server may have been serving, with responses of a new shape.
    pub(crate) fn review_outages(&self, checks: &mut [Assessment]) {
        let is_outage = |it: &&mut Assessment| {
            it.state == CheckState::Broken && ["liveness", "recovery"].contains(&&*it.name)
        };
        for check in checks.iter_mut().filter(is_outage) {
            for problem in check.findings.iter_mut().filter(|it| it.is_violation()) {
                let during = problem.at_ns.unwrap_or(0)..=problem.until_ns.unwrap_or(u64::MAX);
                let mut unfamiliar =
                    self.notable.iter().map(|it| &it.1).filter(|it| it.is_unfamiliar);
                let Some(Response { node, text, .. }) =
                    unfamiliar.find(|it| during.contains(&it.time_ns))
                else {
                    continue;
                };
                (problem.state, problem.has_other_cause) = (CheckState::Undecided, true);
                problem.anomaly = "unfamiliar-response".into();
                problem.headline =
                    "The cluster stopped serving, unless a new kind of response is a success."
                        .into();
                problem.explanation += &format!(
                    " Meanwhile on {node}, {text}. The target file does not say what that means. Describe the \
                     response with `absent` or `ok`, or under `[[errors]]`, and run again."
                );
            }
            if check.worst() == Some(CheckState::Undecided) {
                check.state = CheckState::Undecided;
                check.counted.clear();
            }
        }
    }

    /// Adds to each finding the last response of each of its operations.
    pub(crate) fn quote(
        &self,
        checks: &mut [Assessment],
        history: &History,
    ) -> Result<(), CheckError> {
        let findings = checks.iter_mut().flat_map(|it| &mut it.findings);
        let findings = Vec::from_iter(findings.map(|it| (operations(it, history), it)));
        let wanted = BTreeSet::from_iter(findings.iter().flat_map(|it| &it.0).map(|it| it.1));
        let Some(folder) = self.folder.as_ref().filter(|_| !wanted.is_empty()) else {
            return Ok(());
        };
        let lines = RESPONSES
            .read_some(folder, |it| it.operation.is_some_and(|it| wanted.contains(&it)))?;
        let last = BTreeMap::from_iter(lines.iter().flatten().map(|it| (it.1.operation, it)));
        for (operations, finding) in findings {
            let answered =
                operations.iter().filter_map(|(label, id)| Some((label, *last.get(&Some(*id))?)));
            for (index, (label, line @ (_, Response { text, read_as, .. }))) in answered.enumerate()
            {
                if index < QUOTED_MAX {
                    finding.explanation += &format!(" For {label}: {text} (read as {read_as}).");
                }
                finding.evidence.push(cited(line));
            }
        }
        Ok(())
    }
}

/// Names the write with which an outage began, if the test of unusual data has sent it. The history does not have that write.
pub(crate) fn name_last_write(checks: &mut [Assessment], history: &History) {
    let event = history.nemesis.iter().find(|(_, it)| it.f == STOPPED_BY);
    let Some(text) = event.and_then(|(_, it)| it.value["text"].as_str()) else { return };
    let of_service =
        checks.iter_mut().filter(|it| ["liveness", "recovery", "strength"].contains(&&*it.name));
    for problem in of_service.flat_map(|it| &mut it.findings) {
        problem.explanation.insert_str(0, &format!("Before the faults, {text}. "));
    }
}

fn forbidden(line: &(u32, Response)) -> Finding {
    let Response { node, text, read_as, time_ns, .. } = &line.1;
    let explanation =
        format!("On {node}, {text} (read as {read_as}). That rule has `means = \"violation\"`.");
    Finding {
        at_ns: Some(*time_ns),
        nodes: vec![node.clone()],
        evidence: vec![cited(line)],
        ..Finding::new(
            "forbidden-error",
            "A node gave an error that must never happen.",
            explanation,
        )
    }
}

fn cited((number, response): &(u32, Response)) -> String {
    format!("{RESPONSES}:{number}: {}", serde_json::json!(response))
}

/// The label and the id of each completed operation in a finding, from the one that it blames backwards.
fn operations(finding: &Finding, history: &History) -> Vec<(String, (u64, u64))> {
    let invoked_at = |at_ns: u64| history.invoked_during((at_ns, at_ns + 1));
    if let Some(witness) = &finding.witness {
        let ids =
            answered(witness).into_iter().map(|shown| match invoked_at(shown.invoked_at_ns) {
                // An observation that stands for an update has another process.
                [only] => (shown.label.clone(), (only.process, only.invoked_at_ns)),
                _ => (shown.label.clone(), (shown.process, shown.invoked_at_ns)),
            });
        return deletes_within(finding, witness, history).into_iter().chain(ids).collect();
    }
    // A finding about a final read has that read's key and time.
    let key = finding.key.as_ref().and_then(|key| history.find_key(key));
    let own = key
        .into_iter()
        .flat_map(|key| history.by_key().operations(key))
        .map(|index| &history[*index]);
    let read = own
        .filter(|it| Some(it.completed_at_ns) == finding.at_ns)
        .map(|it| (it.process, it.invoked_at_ns));
    let named = finding.operations.iter().map(|it| (it.process, it.invoked_at_ns));
    let ids = BTreeSet::from_iter(read.chain(named));
    ids.into_iter().map(|id| (format!("process {}", id.0), id)).collect()
}

/// A delete that claims to have found nothing has changed nothing, so a witness shows only the reads around it.
fn deletes_within(
    finding: &Finding,
    witness: &Witness,
    history: &History,
) -> Vec<(String, (u64, u64))> {
    let key = finding
        .key
        .as_ref()
        .filter(|_| finding.anomaly == WRONG_PREVIOUS)
        .and_then(|key| history.find_key(key));
    let times = || witness.operations.iter().map(|it| it.invoked_at_ns);
    let during = history.invoked_during(times().min().zip(times().max()).unwrap_or_default());
    let deletes = during.iter().filter(|it| {
        let is_delete = matches!(
            (it.function, it.value),
            (Function::Delete, _) | (Function::Write, Value::NIL)
        );
        is_delete && Some(it.key) == key && times().all(|at_ns| at_ns != it.invoked_at_ns)
    });
    deletes
        .map(|it| {
            (format!("client {}’s delete in between", it.process), (it.process, it.invoked_at_ns))
        })
        .collect()
}
