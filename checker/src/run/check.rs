//! Checks a whole run, either from its folder or from the in-memory recording of the simulator.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Instant;

use whitewater_history::analysis::{Analysis, CheckState, Finding, OperationId};
use whitewater_history::event::Event;
use whitewater_history::history::{self, History, OperationKind, Outcome, Source};
use whitewater_history::internal::{
    Assessment, Effect, Problem, Reads, StartedBy, TypedLines, assess_transactions, canary,
    check_guarantee, conclude, in_pool, read_file,
};
use whitewater_history::{CheckError, HistoryReport, Newer, Options, txn};
use whitewater_raft::event::Record;

use crate::recording::bounds::LivenessBounds;
use crate::recording::coordination::{Entry, LEASE, Record as CoordinationRecord, WATCH};
use crate::recording::fault::{FaultRecord, Scope, add_unrecorded};
use crate::recording::legacy::{self, facts_of_record};
use crate::recording::observation::{ProcessEvent, StatusPoll};
use crate::recording::promise::Promise;
use crate::recording::raft_event::{EventRecord, EventSources, Reduction};
use crate::recording::starvation::Starvation;
use crate::run::attempts::Attempts;
use crate::run::conformance::{self, JournalReplay, Journals};
use crate::run::coordination::{self, Circumstances};
use crate::run::custom::StoredResults;
use crate::run::health::{HEALTH, health};
use crate::run::observed::scenario::SCENARIO;
use crate::run::observed::step_down::STEP_DOWN;
use crate::run::observed::strength::Requirements;
use crate::run::observed::{
    CUT_OFF, Ending, MEMBERSHIP, Observed, RunRequirements, began_ns, has_found, link_consequences,
    required_progress, review_quorum,
};
use crate::run::raft::{
    ClientResponse, CommandId, EventContext, Evidence, EvidenceTexts, LineLocation, Nodes,
    RaftChecks, ReadEvent, TraceFiles, fetch, number, stored_events,
};
use crate::run::ranking::{KnownFinding, Operations, apply_known, look_past};
use crate::run::responses::{self, Responses};
use crate::store::objectives::Outcomes;
use crate::store::run_folder::advice::RunAdvice;
use crate::store::run_folder::checked::Checked;
use crate::store::run_folder::plan::ELECTIONS;
use crate::store::run_folder::{
    ATTEMPTS, CONFORMANCE, COORDINATION, EVENTS, FAULTS, HISTORY, JOURNALS, PROCESSES, PlanOutline,
    RESPONSES, STATUS, STORED_FAULTS, STORED_PROCESSES, Settings, TRACES, VITALS, event_sources,
    recorded, trace,
};
use crate::store::statistics::Statistics;
use crate::timeline::Timeline;

/// Checks a run folder. A check whose files are missing is reported as not exercised. An incomplete
/// last line, as a killed runner leaves it, is not an error, but such a run cannot pass.
///
/// # Errors
/// Fails if a file is unreadable or malformed, or if the folder has none of the files of a run.
pub fn check_run(folder: &Path, options: &Options) -> Result<Analysis, CheckError> {
    check_run_with_report(folder, options, None).map(|(analysis, _)| analysis)
}

/// Like [`check_run`], but also returns the statistics of the history check. `replayed` is the
/// result of a fresh journal replay, to be used instead of conformance.jsonl.
///
/// # Errors
/// See [`check_run`].
pub fn check_run_with_report(
    folder: &Path,
    options: &Options,
    replayed: Option<Vec<JournalReplay>>,
) -> Result<(Analysis, Option<HistoryReport>), CheckError> {
    check_run_in_detail(folder, options, replayed).map(|(analysis, report, _)| (analysis, report))
}

/// Like [`check_run_with_report`], but also returns the results for which the analysis has no fields.
///
/// # Errors
/// See [`check_run`].
pub fn check_run_in_detail(
    folder: &Path,
    options: &Options,
    replayed: Option<Vec<JournalReplay>>,
) -> Result<(Analysis, Option<HistoryReport>, Checked), CheckError> {
    let Assessed { checks, report, checked } = assess_run(folder, options, replayed)?;
    Ok((conclude_for(RunAdvice::read(folder).started_by, checks), report, checked))
}

/// Like [`check_run`], for a run that has just ended. Also returns what to store with it.
///
/// # Errors
/// See [`check_run`].
pub fn check_run_for(
    started_by: StartedBy,
    folder: &Path,
    options: &Options,
) -> Result<(Analysis, RunAdvice, Checked), CheckError> {
    let Assessed { checks, checked, .. } = assess_run(folder, options, None)?;
    let idle = checks.iter().filter(|check| check.state == CheckState::NotExercised);
    let remedies = idle.map(|check| (check.name.clone(), check.remedy)).collect();
    Ok((conclude_for(started_by, checks), RunAdvice { started_by, remedies }, checked))
}

fn conclude_for(started_by: StartedBy, checks: Vec<Assessment>) -> Analysis {
    conclude(checks.into_iter().map(|check| check.worded_for(started_by)))
}

/// The results of all checks.
struct Assessed {
    checks: Vec<Assessment>,
    /// The statistics of the history check.
    report: Option<HistoryReport>,
    checked: Checked,
}

fn assess_run(
    folder: &Path,
    options: &Options,
    replayed: Option<Vec<JournalReplay>>,
) -> Result<Assessed, CheckError> {
    in_pool(options, || {
        let mut observed = read(folder, options)?;
        observed.journals = match replayed {
            Some(replayed) => Journals::Replayed(replayed),
            None => journals(folder)?,
        };
        let records = TraceFiles::open(folder)?;
        // The plan says that the nodes wrote traces, so without them the run must not pass.
        if records.is_none() && observed.traced > 0 {
            observed.missing.push("the traces are missing".to_owned());
            observed.traced = 0;
        }
        let mut paths = records.as_ref().map(TraceFiles::paths).unwrap_or_default();
        let files = u32::try_from(paths.len()).unwrap_or(u32::MAX - 2);
        paths.extend([STATUS.path(folder), HISTORY.path(folder), EVENTS.path(folder)]);
        let (declared, events) = (event_sources(folder)?, stored_events(folder, files + 2)?);
        // The same goes for declared events: their checks would pass as not exercised.
        if declared.is_some() && events.is_none() {
            observed.missing.push(format!("{EVENTS} is missing"));
        }
        if observed.is_empty() && records.is_none() && events.is_none() {
            let wanted = format!("{HISTORY}, {TRACES}, {STATUS} or {PROCESSES}");
            return Err(CheckError::NothingToCheck { path: folder.to_owned(), wanted });
        }
        let records = records.into_iter().flatten();
        let records = records.map(|it| it.map(|(location, record)| (location, (&record).into())));
        let events = (declared.unwrap_or_default(), records.chain(events.into_iter().flatten()));
        check_all(
            observed,
            (&Attempts::read(folder)?, &Responses::read(folder)?),
            events,
            files,
            |locations| fetch(&paths, locations),
            options,
        )
    })
}

/// Checks a run of the bundled server as if its nodes had given only some of their events. Journals
/// are ignored.
///
/// # Errors
/// See [`check_run`].
pub fn check_run_reduced(
    folder: &Path,
    options: &Options,
    reduction: Reduction,
) -> Result<Analysis, CheckError> {
    check_run_reduced_with_report(folder, options, reduction).map(|(analysis, _)| analysis)
}

/// Like [`check_run_reduced`], but also returns the statistics and notes of the history check.
///
/// # Errors
/// See [`check_run`].
pub fn check_run_reduced_with_report(
    folder: &Path,
    options: &Options,
    reduction: Reduction,
) -> Result<(Analysis, Option<HistoryReport>), CheckError> {
    in_pool(options, || {
        let observed = Observed { traced: 0, ..read(folder, options)? };
        let records = match reduction {
            Reduction::Nothing => None,
            _ => Some(TraceFiles::open(folder)?.ok_or_else(|| CheckError::NothingToCheck {
                path: folder.to_owned(),
                wanted: TRACES.to_owned(),
            })?),
        };
        let mut paths = records.as_ref().map(TraceFiles::paths).unwrap_or_default();
        let files = u32::try_from(paths.len()).unwrap_or(u32::MAX - 2);
        paths.extend([STATUS.path(folder), HISTORY.path(folder)]);
        let events = records.into_iter().flatten().flat_map(|record| match record {
            Ok((at, record)) => {
                reduction.reduce(&record).into_iter().map(|it| Ok((at, it))).collect()
            }
            Err(error) => vec![Err(error)],
        });
        let fetch = |locations: &_| fetch(&paths, locations);
        check_all(
            observed,
            (&Attempts::read(folder)?, &Responses::read(folder)?),
            (reduction.sources(), events),
            files,
            fetch,
            options,
        )
        .map(|it| (conclude(it.checks), it.report))
    })
}

/// Runs only the checks of Raft's invariants and of assertions, on events in memory. `faults` shows
/// whether the membership may have changed.
pub fn check_events(
    declared: &EventSources,
    events: &[EventRecord],
    faults: &[FaultRecord],
) -> Analysis {
    let mut raft = RaftChecks::new(&LivenessBounds::default(), Starvation::default(), false);
    let at = |line| LineLocation { file: 0, line };
    let records = (1..).zip(events).map(|(line, record)| Ok((at(line), record.clone())));
    // There is no timeline here, so a fault that may change the membership counts at all times.
    let may_change =
        |it: &FaultRecord| matches!(it.scope(), Scope::Members | Scope::Other) && it.was_injected();
    let membership_in_doubt =
        Vec::from_iter(faults.iter().any(may_change).then_some((0, u64::MAX)));
    let context =
        EventContext { declared: declared.clone(), membership_in_doubt, ..EventContext::default() };
    raft.events(context, records).expect("nothing is read from a file");
    raft.end(std::iter::empty());
    let text = |at: LineLocation| {
        (at, format!("{EVENTS}:{}: {}", at.line, json(&events[at.line as usize - 1])))
    };
    let lines = raft.evidence_locations().into_iter().map(text).collect();
    conclude(raft.results(&EvidenceTexts { lines, operations: BTreeMap::new() }))
}

fn read(folder: &Path, options: &Options) -> Result<Observed, CheckError> {
    // Read the record first: if it is from a newer version, so are all other files.
    let (settings, record) = recorded(folder)?.unzip();
    // In a run that is still going, the history then has the clock faults that these calls met.
    let path = COORDINATION.path(folder);
    let calls = path
        .exists()
        .then(|| TypedLines::<CoordinationRecord>::read_run(&path, options))
        .transpose()?;
    let (mut coordination, notes, cut_at) =
        calls.map(|it| (it.lines, it.notes, it.cut_at)).unwrap_or_default();
    let torn = cut_at.map(|line| format!("{COORDINATION}:{line} is incomplete"));
    let path = HISTORY.path(folder);
    let mut history = path.exists().then(|| read_file(&path, options)).transpose()?;
    if let Some(source) = &mut history {
        source.history.notes.extend(notes.iter().map(|it| format!("{COORDINATION}: {it}")));
    }
    let stored_faults = STORED_FAULTS.read(folder)?.unwrap_or_default();
    let mut faults: Vec<FaultRecord> = stored_faults.iter().map(|it| it.1.record.clone()).collect();
    let nemesis = history.iter().flat_map(|source| &source.history.nemesis);
    add_unrecorded(&mut faults, nemesis.map(|(_, event)| event));
    let plan = PlanOutline::read(folder)?;
    let (is_planned, plan) = (plan.is_some(), plan.unwrap_or_default());
    let (mut missing, traced) = missing_files(&plan, settings.as_ref(), folder);
    if coordination.is_empty()
        && plan.workload.name.split(',').any(|it| [WATCH, LEASE].contains(&it))
    {
        missing.push(format!("{COORDINATION} is missing or empty"));
    }
    // Older runs have this guarantee only in their plan.
    if let (Some(Entry::Start(start)), Some(target)) =
        (coordination.first_mut().map(|it| &mut it.entry), &plan.target)
    {
        start.stale_reads |= target.promises.reads == Reads::Stale;
    }
    let planned = plan.requirements.map_or(RunRequirements::Nothing, RunRequirements::For);
    let processes = STORED_PROCESSES.read(folder)?;
    let reports =
        processes.iter().flatten().filter_map(|(line, it)| Some((*line, it.crash.clone()?)));
    Ok(Observed {
        is_without_clients: plan.workload.name == ELECTIONS,
        history,
        name: path.display().to_string(),
        status: STATUS.read(folder)?,
        crash_reports: reports.collect(),
        vitals: VITALS.read(folder)?.map(|all| all.into_iter().map(|it| it.1).collect()),
        processes: processes
            .map(|all| all.into_iter().map(|(line, it)| (line, it.into())).collect()),
        faults,
        stored_faults: stored_faults.into_iter().map(|(_, fault)| fault).collect(),
        requirements: if is_planned { planned } else { RunRequirements::Unknown },
        required_faults: crate::store::run_folder::plan::read_part(folder)?.unwrap_or_default(),
        bounds: plan.bounds,
        target: plan.target,
        consistency: crate::store::run_folder::plan::consistency(folder)?,
        stored: StoredResults::read(folder)?,
        known: KnownFinding::read_all(folder)?,
        // The record supplies facts but no verdict. Ignore it if it was written afterwards for a
        // killed run.
        record: record.filter(|it| !has_found(it, CUT_OFF)).map(|record| facts_of_record(&record)),
        missing,
        torn: torn_ends(folder)?.into_iter().chain(torn).collect(),
        coordination,
        traced,
        ..Observed::default()
    })
}

fn torn_ends(folder: &Path) -> Result<Vec<String>, CheckError> {
    let all = [
        ATTEMPTS.torn_end(folder)?,
        RESPONSES.torn_end(folder)?,
        STATUS.torn_end(folder)?,
        PROCESSES.torn_end(folder)?,
        FAULTS.torn_end(folder)?,
        EVENTS.torn_end(folder)?,
        VITALS.torn_end(folder)?,
    ];
    Ok(all.into_iter().flatten().collect())
}

/// Returns a description of each file that the run wrote but that is now missing, and the number of
/// nodes that wrote traces. Only the bundled server writes traces. Version 1 plans do not name the
/// server, but their records do.
fn missing_files(
    plan: &PlanOutline,
    settings: Option<&Settings>,
    folder: &Path,
) -> (Vec<String>, u32) {
    let is_ours = plan.target.is_none() && settings.is_none_or(|settings| !settings.is_foreign());
    // A run creates all of these at its start. Some get lines as soon as the servers are up.
    let files = [
        (HISTORY.to_string(), HISTORY.path(folder), true),
        (STATUS.to_string(), STATUS.path(folder), is_ours),
        (PROCESSES.to_string(), PROCESSES.path(folder), true),
        (FAULTS.to_string(), FAULTS.path(folder), false),
    ];
    let gone = |(name, path, has_lines): (String, PathBuf, bool)| match path.metadata() {
        Err(_) => Some(format!("{name} is missing")),
        Ok(there) => (has_lines && there.len() == 0).then(|| format!("{name} is empty")),
    };
    // A plan without nodes was never executed.
    let missing = files.into_iter().filter(|_| plan.nodes > 0).filter_map(gone).collect();
    (missing, if is_ours { plan.nodes } else { 0 })
}

/// Reads the stored result of the journal replay.
fn journals(folder: &Path) -> Result<Journals, CheckError> {
    let Some(replays) = CONFORMANCE.read(folder)? else {
        let has_journals = folder.join(JOURNALS).is_dir();
        return Ok(if has_journals { Journals::Unread } else { Journals::Absent });
    };
    let newer = |replay: &JournalReplay| {
        Newer::than(conformance::SCHEMA_VERSION, replay.schema_version.into())
    };
    match replays.iter().find_map(|(_, replay)| newer(replay)) {
        Some(newer) => Err(CheckError::newer(&CONFORMANCE.path(folder))(newer)),
        None => Ok(Journals::Replayed(replays.into_iter().map(|(_, replay)| replay).collect())),
    }
}

/// Evaluates the objectives in a run's plan. The result is empty if there is no plan.
///
/// # Errors
/// Fails if the plan or an objective is malformed, or if the recording is unreadable.
pub fn objectives_of_run(folder: &Path) -> Result<Outcomes, CheckError> {
    let objectives = PlanOutline::read(folder)?.unwrap_or_default().objectives;
    if objectives.is_empty() {
        return Ok(Outcomes::default());
    }
    let statistics = Statistics::of_run(folder).map_err(CheckError::read(folder))?;
    Ok(Outcomes::evaluate(&objectives, &statistics))
}

/// The content of a run folder, in memory.
#[derive(Clone, Debug, Default)]
pub struct Recorded<'a> {
    /// The events of the clients and the nemesis, in real-time order.
    pub history: &'a [Event],
    /// The nodes' trace records, ordered by time. Each node's records keep their order.
    pub trace: &'a [Record],
    /// The nodes' responses to status polls.
    pub status: &'a [StatusPoll],
    /// Process starts and exits.
    pub processes: &'a [ProcessEvent],
    /// The injected faults.
    pub faults: &'a [FaultRecord],
    /// The minimum activity that the run needs in order to pass.
    pub requirements: Option<&'a Requirements>,
    /// The target's liveness guarantees, if it has any.
    pub promises: Option<LivenessBounds>,
}

/// Runs the same checks as [`crate::check_run`] on a recording. Evidence refers to the lines that a
/// run folder would have.
///
/// # Errors
/// Fails if correct clients cannot have recorded the history.
pub fn check_recorded(recorded: &Recorded<'_>, options: &Options) -> Result<Analysis, CheckError> {
    check_recorded_with(recorded, &[], options)
}

/// Like [`check_recorded`], with the calls of the watch and lease workloads.
///
/// # Errors
/// See [`check_recorded`].
pub fn check_recorded_with(
    recorded: &Recorded<'_>,
    coordination: &[CoordinationRecord],
    options: &Options,
) -> Result<Analysis, CheckError> {
    in_pool(options, || {
        let nodes: BTreeSet<u64> = recorded.trace.iter().map(|record| record.node).collect();
        let nodes: Vec<u64> = nodes.into_iter().collect();
        let mut lines = vec![0; nodes.len()];
        let records = recorded.trace.iter().map(|record| {
            let file = nodes.partition_point(|node| *node < record.node);
            lines[file] += 1;
            Ok((LineLocation { file: file as u32, line: lines[file] }, record.into()))
        });
        let fetch = |locations: &BTreeSet<LineLocation>| {
            let line =
                |location: &LineLocation| Some((*location, recorded.line(*location, &nodes)?));
            Ok(locations.iter().filter_map(line).collect())
        };
        let observed =
            Observed { coordination: coordination.to_vec(), ..recorded.observed(options)? };
        check_all(
            observed,
            (&Attempts::default(), &Responses::default()),
            (EventSources::default(), records),
            nodes.len() as u32,
            fetch,
            options,
        )
        .map(|it| conclude(it.checks))
    })
}

impl Recorded<'_> {
    fn observed(&self, options: &Options) -> Result<Observed, CheckError> {
        let text: String = self.history.iter().map(|event| json(event) + "\n").collect();
        let name = "history".to_owned();
        let source = history::read_from(&name, Box::new(std::io::Cursor::new(text)), options)?;
        Ok(Observed {
            history: Some(source),
            name,
            status: Some((1..).zip(self.status.iter().cloned()).collect()),
            processes: Some((1..).zip(self.processes.iter().cloned()).collect()),
            faults: self.faults.to_vec(),
            stored_faults: self.faults.iter().cloned().map(Into::into).collect(),
            requirements: self
                .requirements
                .cloned()
                .map_or(RunRequirements::Nothing, RunRequirements::For),
            bounds: self.promises,
            ..Observed::default()
        })
    }

    /// Formats a line of the files that a run folder would have: one trace per node, then the
    /// status polls, then the history.
    fn line(&self, location: LineLocation, nodes: &[u64]) -> Option<String> {
        let (file, at) = (location.file as usize, location.line as usize - 1);
        let (name, text) = match nodes.get(file) {
            Some(node) => {
                let mut own = self.trace.iter().filter(|record| record.node == *node);
                (trace(&format!("n{node}")).to_string(), json(own.nth(at)?))
            }
            None if file == nodes.len() => (STATUS.to_string(), json(self.status.get(at)?)),
            None => (HISTORY.to_string(), json(self.history.get(at)?)),
        };
        Some(format!("{name}:{}: {text}", location.line))
    }
}

fn json<T: serde::Serialize>(item: &T) -> String {
    serde_json::to_string(item).expect("these types have only string map keys")
}

/// Runs all checks.
///
/// `events` yields the events of all nodes. Files are numbered from 0: first the `files` traces,
/// then the status polls, the history and the stored events. `fetch` returns the text of the lines
/// that are needed as evidence.
fn check_all(
    mut observed: Observed,
    (attempts, responses): (&Attempts, &Responses),
    (declared, events): (EventSources, impl Iterator<Item = ReadEvent>),
    files: u32,
    fetch: impl FnOnce(&BTreeSet<LineLocation>) -> Result<BTreeMap<LineLocation, String>, CheckError>,
    options: &Options,
) -> Result<Assessed, CheckError> {
    let timeline = Timeline::new(&observed.runner_sources());
    let context = EventContext {
        declared,
        membership_in_doubt: timeline.membership_in_doubt(),
        shares_terms: timeline.shares_terms,
        keeps_committed: timeline.promises.contains(&Promise::KeepsCommitted),
        change_requests_ns: timeline.change_requests_ns,
        is_volatile: observed.target.as_ref().is_some_and(|target| !target.promises.persistent),
    };
    let promises = observed.bounds.unwrap_or_default();
    let mut raft = RaftChecks::new(&promises, timeline.starvation, observed.history.is_some());
    let note = |event: &ReadEvent| event.iter().for_each(|it| observed.poll_details.observe(&it.1));
    raft.events(context, events.inspect(note))?;
    let history = observed.history();
    // Without terms, two leaders in successive polls are an ordinary election.
    if observed.target.as_ref().is_none_or(|target| target.tells_term) {
        let is_logged = observed.target.as_ref().is_some_and(|it| it.logs_term);
        // A role from a log needs no second poll to confirm it.
        let polls = if is_logged {
            observed.status.as_deref().map(Into::into)
        } else {
            observed.reliable_polls()
        };
        raft.polls(&polls.unwrap_or_default(), is_logged, files);
    }
    raft.end(history.into_iter().flat_map(|history| answered(history, files + 1)));
    let (mut checks, mut report) =
        client_checks(&observed, (attempts, responses), &raft.nodes, options)?;
    let lines = fetch(&raft.evidence_locations())?;
    let operations =
        history.map_or_else(BTreeMap::new, |it| operations(it, &raft.commands_found()));
    let cut =
        raft.truncated_traces(observed.traced, observed.status.as_deref().unwrap_or_default());
    observed.nodes = raft.take_exact_nodes();
    observed.missing.extend(raft.problems.unread_lines());
    report.iter_mut().for_each(|report| report.notes.extend(raft.problems.notes()));
    observed.nodes.end_with(observed.processes.as_deref().unwrap_or_default());
    // An election may be missing from a truncated trace, so the known ones are incomplete.
    if !cut.is_empty() {
        observed.nodes.forget_elections();
    }
    checks.extend(raft.results(&EvidenceTexts { lines, operations }));
    review_quorum(&observed, &mut checks);
    checks.extend(observed.checks().into_iter().chain(health(&observed)));
    if let Some(history) = observed.history() {
        attempts.review_final_reads(&mut checks, history);
        responses.review_outages(&mut checks);
        responses::name_last_write(&mut checks, history);
        responses.quote(&mut checks, history)?;
    }
    let ending = Ending::from_history(observed.history(), observed.record.as_deref());
    ending.silence(&mut checks);
    ending.excuse(&mut checks);
    let is_broken = checks.iter().any(|check| check.state == CheckState::Broken);
    let missing = cut.iter().map(|node| format!("the trace of n{node} ends before the run did"));
    // A killed runner explains an incomplete last line. After a normal end, it means lost data.
    let torn = observed.torn.iter().filter(|_| ending.has_ended);
    let missing: Vec<String> =
        observed.missing.iter().chain(torn).cloned().chain(missing).collect();
    let run = with_missing_files(ending.run(is_broken), &missing.join(", "));
    checks.extend([ending.healing(&observed.faults), run]);
    checks.extend((options.canary || ending.is_canary).then(canary));
    link_consequences(
        &mut checks,
        observed.processes.as_deref(),
        &observed.crash_reports,
        observed.history(),
        observed.timeline(),
    );
    apply_known(&observed.known, &mut checks);
    Ok(Assessed { checked: checked(&observed, &checks), checks, report })
}

fn checked(observed: &Observed, checks: &[Assessment]) -> Checked {
    let is_live = |it: &Assessment| it.name == "liveness" && it.state != CheckState::NotExercised;
    let broken = checks.iter().filter(|it| it.state == CheckState::Broken);
    Checked {
        progress: required_progress(observed).filter(|_| checks.iter().any(is_live)),
        occurrences: broken.filter_map(|it| Some((it.name.clone(), it.occurrences()?))).collect(),
    }
}

/// Checks what the clients saw: linearizability, isolation, and the checks that a test stored.
fn client_checks(
    observed: &Observed,
    (attempts, responses): (&Attempts, &Responses),
    nodes: &Nodes,
    options: &Options,
) -> Result<(Vec<Assessment>, Option<HistoryReport>), CheckError> {
    let Some(source) = &observed.history else { return Ok((observed.stored.checks(false), None)) };
    let history = &source.history;
    if observed.is_without_clients && history.operations.is_empty() {
        let empty = whitewater_history::internal::HEADING.holds(String::new());
        return Ok((vec![observed.of_clients(empty)], None));
    }
    let (single_key, mut report) = check_single_keys(observed, source, nodes, options)?;
    let again = |source: &Source| Ok(check_single_keys(observed, source, nodes, options)?.0);
    let single_key = single_key.map(|it| attempts.review(it, source, again));
    let single_key = single_key.map(|it| responses.review_unused_reads(it, source, again));
    let mut checks = Vec::from_iter(single_key.transpose()?);
    // A history that is wrong already would fail again, whatever its updates returned.
    let is_valid = checks.iter().any(|it| it.state == CheckState::Holds);
    checks.extend(responses.assess(source, |strict| match is_valid {
        true => Ok(again(strict)?.map(|it| attempts.review(it, strict, again))),
        false => Ok(None),
    })?);
    let isolation = |source: &Source| check_isolation(observed, &source.history, options);
    checks.extend(isolation(source)?.map(|it| attempts.review(it, source, isolation)));
    if !observed.coordination.is_empty() {
        let least = match &observed.requirements {
            RunRequirements::For(it) => it.operations_ok_min.values().map(|it| it.during).min(),
            _ => None,
        };
        // Without a fault, that phase is like any other.
        let least = least.map(|it| if observed.faults.is_empty() { 0 } else { it });
        let circumstances = Circumstances::new(&observed.faults, observed.timeline())
            .requiring(began_ns(history, "faults").zip(began_ns(history, "recovery")), least);
        checks.extend(coordination::assess(
            &COORDINATION.to_string(),
            &observed.coordination,
            &circumstances,
            options.budget,
        )?);
    }
    checks.extend(observed.stored.checks(history.has(OperationKind::Custom)));
    (report.operations, report.keys) = (history.operations.len() as u64, history.keys() as u64);
    report.notes.extend(observed.stored.note());
    Ok((checks, Some(report)))
}

fn check_single_keys(
    observed: &Observed,
    source: &Source,
    nodes: &Nodes,
    options: &Options,
) -> Result<(Option<Assessment>, HistoryReport), CheckError> {
    let (name, history) = (&observed.name, &source.history);
    // The explanation of a violation uses the traces to say what happened to an operation.
    let traces = |operation| effect(history, nodes, operation);
    let promised = observed.target.as_ref().map(|target| target.promises).unwrap_or_default();
    let end = Instant::now() + options.budget;
    let (check, mut report) = check_guarantee(promised, name, source, Some(&traces), options)?;
    // A history of only transactions or custom operations is covered by other checks.
    if !history.is_single_key() && check.state == CheckState::NotExercised {
        return Ok((None, report));
    }
    let check = look_past(check, &observed.known, end, |ignored, budget| {
        let source = Source { history: without(history, ignored), ..*source };
        let options = Options { budget, ..options.clone() };
        let (check, again) =
            check_guarantee(promised, name, &source, Some(&traces), &options).ok()?;
        report.undecided = again.undecided;
        Some(check)
    });
    Ok((Some(check), report))
}

fn check_isolation(
    observed: &Observed,
    history: &History,
    options: &Options,
) -> Result<Option<Assessment>, CheckError> {
    let (name, level) = (&observed.name, observed.consistency);
    let end = Instant::now() + options.budget;
    let Some(check) = assess_transactions(name, history, level, options)? else { return Ok(None) };
    Ok(Some(look_past(check, &observed.known, end, |ignored, budget| {
        let options = Options { budget, ..options.clone() };
        assess_transactions(name, &without(history, ignored), level, &options).ok()?
    })))
}

fn without(history: &History, ignored: &Operations) -> History {
    history.without_outcomes(|it| ignored.contains(&(it.process, it.invoked_at_ns)))
}

/// Whether the analysis is based on an incomplete recording, because the runner was killed or files
/// are missing. A violation that was found earlier may be in the missing part.
pub fn is_partial(analysis: &Analysis) -> bool {
    has_found(analysis, CUT_OFF) || has_found(analysis, MISSING)
}

/// The names of all checks of a run, in the order of their results.
///
/// Most come from checking an empty run. The others are those that such a run does not have.
pub fn check_names() -> Vec<String> {
    let events = (EventSources::default(), std::iter::empty());
    let options = Options { canary: true, ..Options::default() };
    let checked = check_all(
        Observed::default(),
        (&Attempts::default(), &Responses::default()),
        events,
        0,
        |_| Ok(BTreeMap::new()),
        &options,
    );
    let checks = checked.map(|it| it.checks).unwrap_or_default();
    let of_history =
        [whitewater_history::internal::HEADING.name, txn::CHECK_NAME, responses::HEADING.name]
            .map(str::to_owned);
    of_history
        .into_iter()
        .chain(coordination::CHECKS.map(|it| it.name.to_owned()))
        .chain(checks.into_iter().map(|check| check.name))
        .chain([MEMBERSHIP, STEP_DOWN, SCENARIO, HEALTH].map(str::to_owned))
        .collect()
}

/// The anomaly for a run whose files are partly missing.
const MISSING: &str = "record-missing";

/// Makes the `run` check undecided if files are missing, because they might show a violation.
fn with_missing_files(run: Assessment, missing: &str) -> Assessment {
    if missing.is_empty() || run.state == CheckState::Error {
        return run;
    }
    let headline = "Parts of the run's recording are missing.";
    let explanation = format!(
        "Only the remaining files were checked, so a violation may have been missed: \
             {missing}."
    );
    let finding = Finding::new(MISSING, headline, explanation);
    let summary = if run.findings.is_empty() { missing.to_owned() } else { run.summary };
    let depends_on = legacy::nodes_in(missing);
    Assessment { summary, exercise: None, ..run }
        .with([Problem { depends_on, ..Problem::new(CheckState::Undecided, finding) }])
}

/// Looks up an acknowledged operation's command in the traces. Returns `None` if they have no
/// information about it.
fn effect(history: &History, nodes: &Nodes, operation: u32) -> Option<Effect> {
    if !nodes.is_exact() {
        return None;
    }
    let index =
        history.commands.binary_search_by_key(&operation, |command| command.operation).ok()?;
    let command = history.commands[index];
    let operation = &history[operation];
    if operation.outcome != Outcome::Ok {
        return None;
    }
    match nodes.effect((command.session, command.sequence)) {
        Some(effect) => Some(Some((format!("n{}", effect.by().node()), effect.index))),
        None => {
            let node = number(history.node(operation)?)?;
            // A command that is missing from the traces proves nothing if they end before it did.
            let is_traced = nodes.trace_continues_after(node, operation.completed_at_ns);
            is_traced.then_some(None)
        }
    }
}

/// The operations that issued these commands.
fn operations(history: &History, wanted: &BTreeSet<CommandId>) -> BTreeMap<CommandId, OperationId> {
    let given = history.commands.iter().map(|it| ((it.session, it.sequence), it.operation));
    given
        .filter(|(command, _)| wanted.contains(command))
        .map(|(command, operation)| {
            let operation = &history[operation];
            let (process, invoked_at_ns) = (operation.process, operation.invoked_at_ns);
            (command, OperationId { process, invoked_at_ns, part: None })
        })
        .collect()
}

/// The commands whose outcome was reported to a client. `file` is the number of the history file. A
/// rejected cas is left to the linearizability check.
fn answered(history: &History, file: u32) -> impl Iterator<Item = ClientResponse> {
    history.commands.iter().filter_map(move |command| {
        let operation = &history[command.operation];
        let is_done = match operation.outcome {
            Outcome::Ok => true,
            Outcome::Fail => false,
            Outcome::Rejected | Outcome::Info => return None,
        };
        let (node, at_ns) = (number(history.node(operation)?)?, operation.completed_at_ns);
        let location = LineLocation { file, line: history.line(operation.completed) as u32 };
        Some(ClientResponse {
            command: (command.session, command.sequence),
            is_acknowledged: is_done,
            function: operation.function,
            by: Evidence::new((node, 0), at_ns, location),
        })
    })
}
