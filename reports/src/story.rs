//! The text that all outputs share: the verdict, the headline, and the commands to run next.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::path::Path;

use whitewater_checker::Verdict;
use whitewater_checker::internal::KeyTimes;
use whitewater_checker::internal::coordination::witness_file;
use whitewater_checker::internal::evidence_check;
use whitewater_checker::internal::health::{HEALTH, is_examined};
use whitewater_checker::internal::{Checked, ELECTIONS, EXECUTION, ExactRun, RequiredProgress};
use whitewater_checker::internal::{CrashReport, Remedy};
use whitewater_checker::internal::{RunAdvice, StartedBy};
use whitewater_checker::recording::fault::{FaultRecord, FaultStatus};
use whitewater_checker::run::{custom, ranking};
use whitewater_checker::store::run_folder::TEST;
use whitewater_checker::store::run_folder::{Figures, PLAN, RunRecord, Settings, Shrunk, WITNESS};
use whitewater_checker::store::run_folder::{PROCESSES, STORED_PROCESSES};
use whitewater_checker::store::statistics::Statistics;
use whitewater_history::analysis::{Analysis, CheckResult, CheckState, Finding};
use whitewater_history::internal::SharedSort;
use whitewater_history::txn::Level;

use crate::explanation::causes::{Causes, known_in_words};
use crate::explanation::client_errors::{ErrorDigest, refused_write};
use crate::explanation::correlation::{self, Correlation};
use crate::explanation::damaged_key;
use crate::explanation::distinct::{distinct, server_error};
use crate::explanation::needed::Needed;
use crate::explanation::pattern::Pattern;
use crate::explanation::undecided::unknown_and_next;
use crate::format::words::{
    Clock, clean, counted, dotted, duration, group_by_key, listed, shortened, thousands,
};
use crate::load::Run;

#[derive(Debug)]
pub(crate) struct Story<'a> {
    /// The last output of the process, if the leading finding is a crash.
    pub(crate) crash: Option<CrashReport>,
    /// For example `violated: linearizable · stale read · key k17`.
    pub(crate) tagline: String,
    pub(crate) headline: String,
    pub(crate) explanation: String,
    pub(crate) finding: Option<&'a Finding>,
    /// The client-visible violation, if the leading finding is server-side.
    pub(crate) client_impact: Option<ClientImpact<'a>>,
    pub(crate) causes: Causes<'a>,
    /// The remaining findings with their checks, in the order of [`whitewater_checker::run::ranking`].
    pub(crate) others: Vec<(&'a CheckResult, &'a Finding)>,
    /// The title and the signature of each distinct failure. Empty unless there are several.
    pub(crate) failures: Vec<(String, String)>,
    pub(crate) correlation: Correlation,
    /// The faults that are enough for the violation, if the plan has been shrunk.
    pub(crate) needed: Option<Needed>,
    pub(crate) pattern: Option<Pattern>,
    pub(crate) errors: Option<ErrorDigest>,
    /// When the cluster had to make progress.
    pub(crate) progress: Option<RequiredProgress>,
    pub(crate) started_by: StartedBy,
    /// Groups failures with the same cause. It contains no values, times or node numbers.
    pub(crate) signature: Option<String>,
    /// The longer signature that identifies the leading crash among other crashes.
    pub(crate) crash_signature: Option<String>,
    pub(crate) commands: Vec<Command>,
    /// Caveats that weaken the run, such as faults without an effect or host stalls.
    pub(crate) weaknesses: Vec<String>,
}

/// The client-visible violation in a run whose leading finding is server-side.
#[derive(Clone, Debug)]
pub(crate) struct ClientImpact<'a> {
    pub(crate) finding: &'a Finding,
    pub(crate) headline: String,
    /// A sentence on whether the recording links it to the leading finding.
    pub(crate) relation: String,
    pub(crate) is_linked: bool,
}

impl<'a> ClientImpact<'a> {
    pub(crate) fn from_analysis(analysis: &'a Analysis) -> Option<ClientImpact<'a>> {
        let (_, leading) = ranking::leading(analysis)?;
        let (check, finding) = ranking::seen_by_clients(analysis)?;
        let link = ranking::link(leading, finding);
        Some(ClientImpact {
            finding,
            headline: format!("{}.", finding_headline(check, finding)),
            is_linked: link.is_some(),
            relation: link.unwrap_or_else(|| {
                "The recording does not show whether the server-side violation caused this."
                    .to_owned()
            }),
        })
    }

    /// The label that precedes the headline.
    pub(crate) fn lead(&self) -> &'static str {
        if self.is_linked { "Clients saw it:" } else { "Clients, in the same run:" }
    }
}

/// The title of a command and its command line.
pub(crate) type Command = (&'static str, String);

impl<'a> Story<'a> {
    pub(crate) fn from_run(run: &'a Run) -> Story<'a> {
        Story {
            commands: commands(run),
            weaknesses: weaknesses(run),
            ..Story::from_record(&run.record, &run.statistics).with_folder(
                &run.folder,
                &run.record,
                &run.statistics,
            )
        }
    }

    /// Builds the story from a record and its statistics, without commands and weaknesses.
    pub(crate) fn from_record(record: &'a RunRecord, statistics: &Statistics) -> Story<'a> {
        let main = ranking::leading(&record.analysis);
        let clock = Clock(record.origin_ns);
        let correlation = main
            .map(|(_, finding)| correlation::of_finding(statistics, clock, finding))
            .unwrap_or_default();
        let signature = record.signature.clone().or_else(|| ranking::signature(&record.analysis));
        let seen = ClientImpact::from_analysis(&record.analysis);
        let shown = [main.map(|(_, finding)| finding), seen.as_ref().map(|seen| seen.finding)];
        let is_shown =
            |finding: &Finding| shown.iter().flatten().any(|shown| std::ptr::eq(*shown, finding));
        let mut others = ranking::ranked(&record.analysis);
        let causes = Causes::from_record(record, statistics);
        others.retain(|(_, finding)| !is_shown(finding) && !causes.has(finding));
        Story {
            tagline: tagline(record),
            headline: headline(record, statistics),
            explanation: explanation(record, statistics),
            finding: main.map(|(_, finding)| finding),
            client_impact: seen,
            causes,
            others,
            failures: several_failures(&record.analysis),
            correlation,
            crash: None,
            needed: None,
            pattern: None,
            errors: None,
            progress: None,
            started_by: StartedBy::Flags,
            crash_signature: main.map(ranking::full_signature).filter(|full| {
                signature.as_ref().is_some_and(|short| full.starts_with(&format!("{short}/")))
            }),
            signature,
            commands: Vec::new(),
            weaknesses: Vec::new(),
        }
    }

    /// Adds what only the run's history shows. A standalone history has no folder.
    pub(crate) fn with_folder(
        mut self,
        folder: &Path,
        record: &RunRecord,
        statistics: &Statistics,
    ) -> Story<'a> {
        if folder.as_os_str().is_empty() {
            return self;
        }
        self.started_by = RunAdvice::read(folder).started_by;
        let Checked { progress, occurrences } = Checked::read(folder);
        self.progress = progress;
        self.crash = self.finding.and_then(|it| crash_report(folder, it));
        self.pattern = Pattern::read(folder, record, statistics, &occurrences);
        // Watches and leases have clients of their own, which are not in the history.
        match self.finding.and_then(witness_file) {
            Some(_) => self.compare_nodes(record, statistics),
            None => self.add_history(folder, record, statistics),
        }
        self.needed = self
            .finding
            .and_then(|it| Needed::read(folder, folder, it))
            .filter(|_| record.verdict == Verdict::Violation);
        if let Some((needed, finding)) =
            self.needed.as_ref().filter(|it| !it.are_later).zip(self.finding)
        {
            let clock = Clock(record.origin_ns);
            self.causes.limit_to(&needed.ids, finding, statistics, clock);
            let refused = refused_write(folder, finding, statistics, self.started_by);
            let mut sentences =
                Vec::from_iter(refused.and_then(|it| it.sentences.into_iter().next()));
            let faults = statistics.faults.iter().filter(|it| needed.ids.contains(&it.record.id));
            let mut writes = faults.filter_map(|it| {
                correlation::interrupted_write(&it.record, finding.nodes.first()?)
            });
            sentences.extend(writes.next_back());
            sentences.extend(correlation::of_roles(statistics, clock, finding));
            self.correlation = Correlation { sentences, fault: needed.ids.last().copied() };
        }
        self
    }

    /// If several nodes have made the same mistake with one key, no fault on one of them explains it.
    fn compare_nodes(&mut self, record: &RunRecord, statistics: &Statistics) {
        let Some((check, leading)) = ranking::leading(&record.analysis) else { return };
        let same = check
            .findings
            .iter()
            .filter(|it| (&it.anomaly, &it.key) == (&leading.anomaly, &leading.key));
        let nodes = Vec::from_iter(same.flat_map(|it| &it.nodes).collect::<BTreeSet<_>>());
        if nodes.len() > 1 {
            let mut sentences = vec![format!(
                "{} have this violation for the same key, so a fault on one node is unlikely to explain it.",
                listed(&nodes)
            )];
            sentences.extend(correlation::of_roles(statistics, Clock(record.origin_ns), leading));
            (self.correlation, self.causes.data_lost) =
                (Correlation { sentences, fault: None }, None);
        }
    }

    fn add_history(&mut self, folder: &Path, record: &RunRecord, statistics: &Statistics) {
        self.errors = ErrorDigest::read(folder, record);
        if let Some((pattern, finding)) = self.pattern.as_ref().zip(self.finding) {
            // A fault near the leading finding may have begun long after the first occurrence.
            let node = correlation::blocked_operation(finding)
                .and_then(|it| it.node.as_ref())
                .or(finding.nodes.first());
            let roles = match node == Some(&pattern.node) && pattern.fault.is_some() {
                true => correlation::of_roles(statistics, Clock(record.origin_ns), finding),
                false => self.correlation.sentences.clone(),
            };
            self.correlation = Correlation {
                sentences: [pattern.circumstances.clone(), roles].concat(),
                fault: pattern.fault.or(self.correlation.fault),
            };
        }
        if let Some(refused) =
            self.finding.and_then(|it| refused_write(folder, it, statistics, self.started_by))
        {
            self.correlation.sentences.splice(..0, refused.sentences);
            self.correlation.fault = self.correlation.fault.or(refused.fault);
        }
        match self.damaged_key(folder, statistics, Clock(record.origin_ns)) {
            Some(hint) if hint.fault.is_some() => self.correlation = hint,
            Some(hint) => self.correlation.sentences.extend(hint.sentences),
            None => {}
        }
    }

    fn damaged_key(
        &self,
        folder: &Path,
        statistics: &Statistics,
        clock: Clock,
    ) -> Option<Correlation> {
        let is_lost = self.finding.is_some_and(correlation::is_lost_at_the_end);
        if let Some(finding) = self.finding.filter(|it| is_lost || it.anomaly == "states-diverge") {
            let (key, node) = finding.key.as_ref().zip(finding.nodes.first())?;
            let times = KeyTimes::read(folder, key);
            let hint = damaged_key::differing(key, node, times, statistics, clock)?;
            // Any later fault may also have lost the write, so the other hints stay.
            return Some(Correlation { fault: hint.fault.filter(|_| !is_lost), ..hint });
        }
        let key = self.errors.as_ref()?.key.as_ref()?;
        damaged_key::failing(key, KeyTimes::read(folder, key), statistics, clock)
    }

    /// The node whose log is most likely to show the cause, and the time at which its trouble began.
    pub(crate) fn suspect(&self, statistics: &Statistics) -> Option<(String, u64)> {
        if let Some(pattern) = &self.pattern {
            return Some((pattern.node.clone(), pattern.period.0));
        }
        let (finding, at_ns) = (self.finding?, self.finding?.at_ns?);
        match (correlation::blocked_operation(finding), finding.until_ns) {
            (Some(blocked), _) => Some((blocked.node.clone()?, at_ns)),
            (None, None) => Some((finding.nodes.first()?.clone(), at_ns)),
            _ if is_examined(&finding.anomaly) && !finding.nodes.is_empty() => {
                Some((finding.nodes[0].clone(), at_ns))
            }
            (None, Some(until_ns)) => {
                let leaders = correlation::leaders_during(&statistics.nodes, (at_ns, until_ns));
                leaders.first().map(|(node, span)| ((*node).to_owned(), span.start_ns))
            }
        }
    }

    /// The finding whose witness is drawn and saved as a history: the leading one, or else the
    /// client-visible one.
    pub(crate) fn witnessed(&self) -> Option<&'a Finding> {
        let seen = self.client_impact.as_ref().map(|seen| seen.finding);
        [self.finding, seen].into_iter().flatten().find(|finding| has_witness(finding))
    }

    /// The number of [other](Self::others) findings, including unlisted ones.
    pub(crate) fn others_total(&self, analysis: &Analysis) -> u64 {
        let shown = u64::from(self.finding.is_some()) + u64::from(self.client_impact.is_some());
        analysis.findings_total().saturating_sub(shown + self.causes.count())
    }

    /// The command to try first.
    pub(crate) fn repeat(&self) -> Option<&str> {
        self.commands.first().map(|(_, line)| line.as_str())
    }
}

/// The report of the exit that a finding cites.
fn crash_report(folder: &Path, finding: &Finding) -> Option<CrashReport> {
    let line_of = |it: &String| {
        it.strip_prefix(&PROCESSES.to_string())?.split(':').nth(1)?.parse::<u32>().ok()
    };
    let cited = Vec::from_iter(finding.evidence.iter().filter_map(line_of));
    cited.first()?;
    let events = STORED_PROCESSES.read(folder).ok()??.into_iter();
    let mut reports = events.filter(|it| cited.contains(&it.0)).filter_map(|it| it.1.crash);
    reports.find(|it| !it.last_lines.is_empty())
}

fn several_failures(analysis: &Analysis) -> Vec<(String, String)> {
    let all = Some(distinct(analysis)).filter(|all| all.len() > 1).unwrap_or_default();
    all.into_iter().map(|it| (failure_title(it), ranking::full_signature(it))).collect()
}

/// What happened, and on which node.
pub(crate) fn failure_title(found @ (check, finding): ranking::Found<'_>) -> String {
    /// The part of a server's error that fits into a title.
    const ERROR_CHARS_MAX: usize = 110;
    let node = correlation::blocked_operation(finding).and_then(|it| it.node.as_ref());
    // An outage lists the healthy nodes.
    let node = node.or(finding
        .nodes
        .first()
        .filter(|_| finding.until_ns.is_none() || is_examined(&finding.anomaly)));
    let headline = finding_headline(check, finding);
    match (node, server_error(found)) {
        (Some(node), Some(error)) => {
            format!("{node} crashed: {}", shortened(&error, ERROR_CHARS_MAX))
        }
        (Some(node), None) if !headline.contains(node.as_str()) => format!("{headline} ({node})"),
        _ => headline,
    }
}

fn has_witness(finding: &Finding) -> bool {
    finding.witness.is_some() || witness_file(finding).is_some()
}

/// The duration of a run. For a simulated run it is labelled as virtual time.
pub(crate) fn lasted(record: &RunRecord) -> String {
    let time = duration(record.duration_ms * 1_000_000);
    match record.settings.is_simulated() {
        true => format!("simulated cluster, {time} of virtual time"),
        false => time,
    }
}

/// Turns a slug into words: `stale-read` becomes `stale read`. A name such as `G-single` is kept.
pub(crate) fn words(slug: &str) -> String {
    if slug.starts_with(char::is_uppercase) { slug.to_owned() } else { slug.replace('-', " ") }
}

/// A short name of a check for chips and taglines: its title if that fits, or else its slug. The
/// isolation check is named after the required level.
pub(crate) fn short_title(check: &CheckResult) -> String {
    const FITS: usize = 34;
    if let Some(levels) = check.levels() {
        return levels.required.to_string();
    }
    // Next to "violated" or a question mark, such a sentence would say the opposite of what is meant.
    let is_sentence = ["no ", "the "].iter().any(|it| check.title.starts_with(it));
    if check.title.chars().count() <= FITS && !is_sentence {
        check.title.clone()
    } else {
        words(&check.name)
    }
}

pub(crate) fn tagline(record: &RunRecord) -> String {
    let cut = record.interrupted.as_ref().map(|reason| format!("ended early: {reason}"));
    let Some((check, finding)) = ranking::leading(&record.analysis) else {
        return dotted([
            known_in_words(&record.analysis),
            Some(checks_in_words(&record.analysis)),
            cut,
        ]);
    };
    // A title states what should be true, so on its own it would read as the opposite.
    let subject = match (record.verdict, check.name.as_str()) {
        (Verdict::Violation, _) => format!("violated: {}", short_title(check)),
        (Verdict::Undecided, name) => {
            let key = finding.key.as_ref().map(|key| format!("key {key}"));
            return dotted([
                Some(unknown_and_next(name, &finding.anomaly, &short_title(check))),
                key,
                cut,
            ]);
        }
        (_, "run") => "the run could not be executed".to_owned(),
        _ => format!("not checked: {}", short_title(check)),
    };
    let key = finding.key.as_ref().map(|key| format!("key {key}"));
    dotted([Some(subject), Some(words(&finding.anomaly)), key, cut])
}

/// For example `14 checks held, 9 not exercised`.
pub(crate) fn checks_in_words(analysis: &Analysis) -> String {
    let held = format!("{} held", counted(analysis.count(CheckState::Holds), "check"));
    match analysis.count(CheckState::NotExercised) {
        0 => held,
        idle => format!("{held}, {idle} not exercised"),
    }
}

/// The record without the checks that its target can never have.
pub(crate) fn with_possible_checks(record: &RunRecord, folder: &Path) -> RunRecord {
    let (mut record, remedies) = (record.clone(), RunAdvice::read(folder).remedies);
    let is_foreign = record.settings.is_foreign();
    record.analysis.checks.retain(|it| {
        let is_idle = it.state == CheckState::NotExercised && it.findings.is_empty();
        !(is_foreign && is_idle && remedies.get(&it.name) == Some(&Remedy::BundledServer))
    });
    record
}

/// A finding's headline without the final period.
pub(crate) fn finding_headline(check: &CheckResult, finding: &Finding) -> String {
    match finding.headline.trim_end_matches('.') {
        "" => format!("{}: {}", check.title, words(&finding.anomaly)),
        text => text.to_owned(),
    }
}

pub(crate) fn headline(record: &RunRecord, statistics: &Statistics) -> String {
    match ranking::leading(&record.analysis) {
        Some((check, finding)) => finding_headline(check, finding),
        None if record.verdict == Verdict::Pass => {
            let (ok, faults) = (statistics.operations.ok, statistics.effective_faults() as u64);
            let subject = match (known_in_words(&record.analysis), &record.settings.mutant) {
                (Some(_), _) => "No new violation found",
                (None, Some(_)) => "The mutant was not detected",
                (None, None) => "No violation found",
            };
            pass_headline(subject, has_clients(record).then_some(ok), faults)
        }
        None => match &record.interrupted {
            Some(_) => {
                "The run was interrupted; the recorded part contains no violation".to_owned()
            }
            None => "The run ended without recording a verdict".to_owned(),
        },
    }
}

pub(crate) fn has_clients(record: &RunRecord) -> bool {
    record.settings.workload != ELECTIONS
}

/// `ok` is `None` for a run without clients.
pub(crate) fn pass_headline(subject: &str, ok: Option<u64>, faults: u64) -> String {
    let faults = counted(faults, "effective fault");
    match ok {
        Some(ok) => format!("{subject} in {} ok operations with {faults}", thousands(ok)),
        None => format!("{subject} in the elections under {faults}; no data was tested"),
    }
}

pub(crate) fn explanation(record: &RunRecord, statistics: &Statistics) -> String {
    if let Some((_, finding)) = ranking::leading(&record.analysis) {
        return finding.explanation.clone();
    }
    if record.verdict == Verdict::Pass && !has_clients(record) {
        return format!(
            "Checked {}. The run had no clients, so it says nothing about reads, writes or replication.",
            counted(statistics.elections.won, "leader election"),
        );
    }
    if record.verdict == Verdict::Pass {
        return format!(
            "Checked {} on {}, across {}. A pass covers only the recorded history; the details are below.",
            counted(statistics.operations.total(), "operation"),
            counted(statistics.keys, "key"),
            counted(statistics.elections.won, "leader election"),
        );
    }
    record.interrupted.as_ref().map(|reason| format!("Reason: {reason}.")).unwrap_or_default()
}

fn weaknesses(run: &Run) -> Vec<String> {
    let recording = &run.recording;
    let is_skipped = |it: &&FaultRecord| matches!(it.status, FaultStatus::Skipped { .. });
    let skipped = recording.faults.iter().filter(is_skipped).count();
    let idle = recording.faults.iter().filter(|fault| !fault.effective).count() - skipped;
    let faults = |count: usize| counted(count as u64, "fault");
    let found = [
        (idle > 0).then(|| format!("{idle} of {} had no effect", faults(recording.faults.len()))),
        (skipped > 0).then(|| format!("{} skipped", faults(skipped))),
        run.record.settings.mutant.is_some().then(|| "the server was a mutant".to_owned()),
        busy_machine(run),
    ];
    let evidence = warnings(&run.record.analysis);
    let evidence = evidence.map(|finding| finding.headline.trim_end_matches('.').to_owned());
    found.into_iter().flatten().chain(evidence).collect()
}

/// The evidence from the servers that could not be used, and the losses that are only suspected.
fn warnings(analysis: &Analysis) -> impl Iterator<Item = &Finding> {
    let is_suspicion =
        |it: &&CheckResult| it.name == HEALTH && it.state == CheckState::NotExercised;
    let checks = analysis.checks.iter().filter(is_suspicion).chain(evidence_check(analysis));
    checks.flat_map(|check| &check.findings)
}

/// Explains each warning, unless it is what the report leads with.
pub(crate) fn evidence_warnings<'a>(analysis: &'a Analysis, story: &Story<'_>) -> Vec<&'a str> {
    let all = warnings(analysis);
    let others = all.filter(|it| story.finding.is_none_or(|leading| !std::ptr::eq(leading, *it)));
    others.map(|finding| finding.explanation.as_str()).collect()
}

/// The warning that time bounds went unchecked for much of a run. Records of older builds do not
/// have it, so it is then derived from the recording.
pub(crate) fn busy_machine(run: &Run) -> Option<String> {
    let recording = &run.recording;
    let recorded = run.record.analysis.busy_machine().map(str::to_owned);
    recorded.or_else(|| recording.starvation.weakness((recording.first_ns, recording.last_ns)))
}

/// The command that repeats the result of the run in `folder` exactly, if there is one.
#[doc(hidden)]
pub fn exact_replay(record: &RunRecord, folder: &Path) -> Option<String> {
    let (exact, command) = (ExactRun::find(folder)?, &record.settings.command);
    if exact.join(TEST).exists() {
        let path = std::path::absolute(exact).ok()?;
        return Some(format!("WHITEWATER_REPLAY={} {command}", quoted(&path.to_string_lossy())));
    }
    Some(format!("{} replay {}", program(command), as_argument(&exact)))
}

/// The command that tests whether a change has fixed the failure of the run in `folder`. `None` if
/// the run was simulated, or if only its test can start the server.
pub fn confirm_fix(record: &RunRecord, folder: &Path) -> Option<String> {
    let (settings, is_test) = (&record.settings, folder.join(TEST).exists());
    let needs_test = is_test && settings.setup.is_empty();
    let program = if is_test { "whitewater" } else { program(&settings.command) };
    (record.verdict == Verdict::Violation && !settings.is_simulated() && !needs_test)
        .then(|| format!("{program} compare --failure {}", as_argument(folder)))
}

/// The command that prints the whole verdict.
pub(crate) fn show_command(record: &RunRecord, folder: &Path) -> String {
    format!("{} show {}", program(&record.settings.command), as_argument(folder))
}

/// A path that is relative to the current folder if it is inside it.
pub(crate) fn path_shown(path: &Path) -> String {
    let path = path.strip_prefix(std::env::current_dir().unwrap_or_default()).unwrap_or(path);
    if path.as_os_str().is_empty() { ".".to_owned() } else { path.to_string_lossy().into_owned() }
}

fn as_argument(folder: &Path) -> String {
    quoted(&path_shown(folder))
}

fn commands(run: &Run) -> Vec<Command> {
    let (record, path) = (&run.record, quoted(&run.path_shown()));
    let program = if run.test.is_some() { "whitewater" } else { program(&record.settings.command) };
    let mut list = match &run.test {
        Some(test) => vec![("Run the test again", test.command.clone())],
        None => commands_to_repeat(record, (program, &path), run.shrunk.as_ref()),
    };
    if let Some(replay) = exact_replay(record, &run.folder) {
        let stop = match run.folder.join(TEST).exists() && run.folder.join(EXECUTION).exists() {
            true => format!("WHITEWATER_STOP_AT=violation {replay}"),
            false => format!("{replay} --stop-at violation"),
        };
        list.retain(|(_, command)| *command != replay);
        let stop = record
            .signature
            .as_ref()
            .map(|_| ("Stop at the violation, to attach a debugger", stop));
        list.splice(..0, [("Replay it exactly", replay)].into_iter().chain(stop));
    }
    list.extend(confirm_fix(record, &run.folder).map(|it| ("Confirm a fix", it)));
    if let Some(arguments) = witness_arguments(&record.analysis, &path) {
        list.push(("Check only the smallest failing set", format!("{program} check {arguments}")));
    }
    let check = "Check the recorded history again, without a cluster";
    list.push((check, format!("{program} check {path}")));
    list.push(("Regenerate this report", format!("{program} report {path}")));
    list
}

/// The commands that start a cluster to repeat or reduce a run of the command line.
fn commands_to_repeat(
    record: &RunRecord,
    (program, path): (&str, &str),
    shrunk: Option<&Shrunk>,
) -> Vec<Command> {
    let settings = &record.settings;
    let mut plan = format!("{program} run --plan {path}/{PLAN}");
    settings.server_flags().iter().for_each(|flag| plan.push_str(&format!(" {}", quoted(flag))));
    let mut list = match settings.command.as_str() {
        "" => vec![("Run the same plan again", plan)],
        command => vec![("Run it again", command.to_owned()), ("Run exactly this plan", plan)],
    };
    if let Some(shrunk) = shrunk {
        let title = "Run the smallest plan that fails in the same way";
        list.push((title, shrunk.command.clone()));
    }
    if record.verdict == Verdict::Violation {
        list.push(("Measure how often it reproduces", format!("{program} replay {path}")));
        if shrunk.is_none() {
            let title = "Search for a smaller plan that fails in the same way";
            list.push((title, format!("{program} shrink {path}")));
        }
    }
    list
}

/// The arguments of the `check` command for a run's witness file. `None` if there is no witness, or
/// if only a test has the code to check it.
fn witness_arguments(analysis: &Analysis, path: &str) -> Option<String> {
    let shown = [ranking::leading(analysis), ranking::seen_by_clients(analysis)];
    let (check, _) = shown.into_iter().flatten().find(|(_, finding)| has_witness(finding))?;
    let level = check.levels().map(|levels| levels.required).filter(|it| *it != Level::default());
    let level = level.map(|level| format!("--consistency {level} ")).unwrap_or_default();
    (!custom::is_stored(check)).then(|| format!("{level}{path}/{WITNESS}"))
}

/// The part of a run's command line that starts whitewater. Suggested commands use the same prefix,
/// so that they work when pasted.
pub(crate) fn program(command: &str) -> &str {
    // With `cargo run --release --`, the prefix ends after the `--`.
    let end = match command.starts_with("cargo run ") {
        true => command.find(" -- ").map(|at| at + 3),
        false => [" run ", " sim "].iter().find_map(|word| command.find(word)),
    };
    end.map_or("whitewater", |end| &command[..end])
}

/// Quotes a word for a POSIX shell, if necessary.
pub fn quoted(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_./:=,@%+".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', "'\\''"))
}

/// The requested configuration of a run, such as `register · kill, pause, partition`, preceded by
/// the name of a third-party target. The index and JUnit group runs by it, so it must not depend on
/// the faults that one seed happened to inject.
pub(crate) fn scenario(record: &RunRecord) -> String {
    describe(&record.settings, &record.settings.faults.join(", "))
}

/// Like [`scenario`], but lists the fault families that had an effect. The requested ones come
/// first, followed by the others in order of their first injection.
pub(crate) fn as_executed(record: &RunRecord, statistics: &Statistics) -> String {
    let faults = statistics.faults.iter().map(|fault| &fault.record);
    let injected = faults.filter(|fault| !matches!(fault.status, FaultStatus::Skipped { .. }));
    let families = group_by_key(injected.map(|fault| (fault.kind.as_str(), ())));
    let mut families: Vec<&str> = families.into_iter().map(|(family, _)| family).collect();
    let untested = families_untested(record, statistics);
    families.retain(|family| untested.iter().all(|(name, _)| name != family));
    let requested = &record.settings.faults;
    families
        .order_by_key(|family| requested.iter().position(|it| it == family).unwrap_or(usize::MAX));
    describe(&record.settings, &families.join(", "))
}

fn describe(settings: &Settings, faults: &str) -> String {
    let target = settings.is_foreign().then(|| settings.target.clone());
    let mutant = settings.mutant.as_ref().map(|mutant| format!("mutant {mutant}"));
    clean(&dotted([target, Some(settings.workload.clone()), Some(faults.to_owned()), mutant]))
}

/// The checks in display order: violated, error, undecided, held, not exercised.
pub(crate) fn sorted(analysis: &Analysis) -> Vec<&CheckResult> {
    let rank = |state: CheckState| Reverse((state.verdict(), state == CheckState::Holds));
    // Order checks by their findings, so that every output names the same one first.
    let findings = ranking::in_display_order(analysis);
    let sort_key = |check: &CheckResult| {
        let own = findings.iter().position(|(of, _)| std::ptr::eq(*of, check));
        own.unwrap_or(findings.len())
    };
    let mut checks: Vec<&CheckResult> = analysis.checks.iter().collect();
    checks.order_by_key(|check| (rank(check.state), sort_key(check)));
    checks
}

/// The fault families that had no effect in a run, each with the reason.
pub fn families_untested(record: &RunRecord, statistics: &Statistics) -> Vec<(String, String)> {
    let settings = &record.settings;
    let left_out = &settings.families_left_out;
    let why = |name: &str| {
        let mut faults = statistics.faults.iter().filter(|it| it.record.kind == name).peekable();
        if faults.peek().is_some() {
            let is_idle = !faults.any(|it| it.record.effective);
            return is_idle.then(|| "none of its faults had an effect".to_owned());
        }
        match left_out.get(name) {
            Some(why) => Some(why.clone()),
            // The `strength` check already reports a requested family that is missing.
            None if settings.faults.iter().any(|own| own == name) => None,
            // Reconstructed records and those of older builds do not give every reason.
            None if left_out.is_empty() || settings.families.is_empty() => {
                Some("not requested".to_owned())
            }
            None => Some("the run ended before one was scheduled".to_owned()),
        }
    };
    let possible = settings.families();
    let others = left_out.keys().map(String::as_str);
    let others = others.filter(|name| !settings.families().any(|own| own == *name));
    // A record without settings does not show which families were requested.
    let names = possible.chain(others).filter(|_| settings.nodes > 0);
    names.filter_map(|name| Some((name.to_owned(), why(name)?))).collect()
}

/// The untested fault families, grouped by reason.
pub(crate) fn families_by_reason(
    record: &RunRecord,
    statistics: &Statistics,
) -> Vec<(String, Vec<String>)> {
    let families = families_untested(record, statistics).into_iter();
    group_by_key(families.map(|(name, why)| (why, name)))
}

/// Like [`families_untested_in_words`], but without the reasons if they would bury the verdict.
pub(crate) fn families_untested_briefly(
    record: &RunRecord,
    statistics: &Statistics,
) -> Option<String> {
    const LENGTH_MAX: usize = 200;
    let line = families_untested_in_words(record, statistics)?;
    if line.len() <= LENGTH_MAX {
        return Some(line);
    }
    let names: Vec<String> =
        families_untested(record, statistics).into_iter().map(|it| it.0).collect();
    Some(format!("faults not tested: {} (the report gives the reasons)", names.join(", ")))
}

/// The untested fault families as one line, such as `faults not tested: link (not requested)`.
pub(crate) fn families_untested_in_words(
    record: &RunRecord,
    statistics: &Statistics,
) -> Option<String> {
    let families = families_by_reason(record, statistics).into_iter();
    let parts = families.map(|(why, names)| format!("{} ({why})", names.join(", ")));
    let parts: Vec<String> = parts.collect();
    (!parts.is_empty()).then(|| format!("faults not tested: {}", parts.join("; ")))
}

pub(crate) fn figures(run: &Run, story: &Story<'_>) -> Figures {
    let statistics: &Statistics = &run.statistics;
    Figures {
        schema_version: run.record.schema_version,
        verdict: Some(run.record.verdict),
        signature: story.signature.clone(),
        headline: story.headline.clone(),
        ok: statistics.operations.ok,
        fail: statistics.operations.fail,
        info: statistics.operations.info,
        faults: statistics.faults.len() as u64,
        faults_effective: statistics.effective_faults() as u64,
        latency_p50_ns: statistics.latency.p50_ns,
        latency_p99_ns: statistics.latency.p99_ns,
        latency_p99_without_fault_ns: statistics.latency_without_fault.p99_ns,
        failover_p50_ns: statistics.median_failover_ns(),
        certain_after_ns: certain_after_ns(run, story),
        // Round to save space: the index keeps this value for every run.
        availability: statistics.availability.map(|share| (share * 1e4).round() / 1e4),
        situations: statistics.situations.met.clone(),
        situations_named: statistics.situations.named.clone(),
        families_untested: families_untested(&run.record, statistics).into_iter().collect(),
    }
}

/// The time into the run at which the leading violation became certain. Falls back to the
/// client-visible violation.
fn certain_after_ns(run: &Run, story: &Story<'_>) -> Option<u64> {
    let seen = story.client_impact.as_ref().map(|seen| seen.finding);
    let at_ns = [story.finding, seen].into_iter().flatten().find_map(|finding| finding.at_ns);
    let after = |at_ns: u64| at_ns.checked_sub(run.record.origin_ns);
    at_ns.filter(|_| run.record.verdict == Verdict::Violation).and_then(after)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_start_the_tool_as_the_run_did() {
        for (command, started) in [
            ("whitewater run --seed 1", "whitewater"),
            ("cargo run --release -- run --seed 1", "cargo run --release --"),
            ("'/opt/my tools/whitewater' run --seed 1", "'/opt/my tools/whitewater'"),
            ("./whitewater sim --seeds 1", "./whitewater"),
            ("", "whitewater"),
        ] {
            assert_eq!(program(command), started);
        }
    }

    #[test]
    fn a_run_without_command_is_repeated_by_its_plan() {
        let list = commands(&Run { folder: "runs/x".into(), ..Run::default() });
        assert_eq!(list[0].1, "whitewater run --plan runs/x/plan.json");
        assert!(
            list.iter().all(|(_, line)| !line.contains("shrink")),
            "a passing run is not shrunk"
        );
    }

    #[test]
    fn a_violation_is_replayed_and_shrunk_or_its_smallest_plan_is_run() {
        let failed = RunRecord { verdict: Verdict::Violation, ..RunRecord::default() };
        let has = |shrunk: Option<&Shrunk>, wanted: &str| {
            commands_to_repeat(&failed, ("whitewater", "runs/x"), shrunk)
                .iter()
                .any(|(_, line)| line == wanted)
        };
        let shrunk = Shrunk { command: "whitewater run --plan small".into(), ..Shrunk::default() };
        assert!(has(None, "whitewater replay runs/x") && has(None, "whitewater shrink runs/x"));
        assert!(
            has(Some(&shrunk), &shrunk.command) && !has(Some(&shrunk), "whitewater shrink runs/x")
        );
    }
}
