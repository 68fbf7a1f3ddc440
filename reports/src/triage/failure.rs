//! The distinct failures of one run, each in a few lines. They are stored with the report, and copied to the
//! run's campaign, whose pages and summaries need them after the run folder is gone.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use whitewater_checker::Verdict;
use whitewater_checker::internal::{SHRUNK_PROGRAM, ShrinkResult, shrink_folder};
use whitewater_checker::run::ranking::{self, CheckLevel, Found};
use whitewater_checker::store::run_folder::{PLAN, SHRUNK_PLAN, Shrunk, write_json};
use whitewater_history::analysis::{Analysis, Finding};
use whitewater_history::internal::{crash, is_violation_class, readable};

use super::settings;
use crate::explanation::correlation::{blocked_operation, of_finding};
use crate::explanation::needed::Needed;
use crate::format::words::{Clock, dotted, shortened};
use crate::load::Run;
use crate::story::{Story, finding_headline, program, quoted};
use crate::{ReportError, failed};

/// The file in a run folder.
const FILE: &str = "failures.json";
/// The extension of its copy in a campaign's folder.
const COPY: &str = "failures";
const TEXT_CHARS_MAX: usize = 320;
/// The part of a server's error that fits into a title.
const TITLE_CHARS_MAX: usize = 110;

/// What a failure costs the server's users, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Harm {
    LostData,
    WrongData,
    BrokenInvariant,
    Crash,
    Outage,
}

impl Harm {
    pub(crate) fn of(signature: &str) -> Harm {
        let mut parts = signature.split('/');
        let (check, anomaly) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
        match ranking::check_level(check) {
            CheckLevel::Clients if check == "durability" || anomaly.starts_with("lost-") => {
                Harm::LostData
            }
            CheckLevel::Clients => Harm::WrongData,
            _ if anomaly == "states-diverge" => Harm::WrongData,
            CheckLevel::Servers if check == "processes" => Harm::Crash,
            CheckLevel::Servers => Harm::BrokenInvariant,
            CheckLevel::Service | CheckLevel::Run => Harm::Outage,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Failure {
    /// For a crash it includes the message.
    pub(crate) signature: String,
    /// What happened, and on which node.
    pub(crate) title: String,
    pub(crate) explanation: String,
    /// The server's own last words, if it crashed.
    pub(crate) error: Option<String>,
    /// The target and its version.
    pub(crate) server: String,
    /// The faults that it needs if it has been shrunk, and otherwise the circumstances.
    pub(crate) trigger: String,
    pub(crate) small: Option<SmallPlan>,
    /// What ended the search for a smaller plan, if there has been one.
    pub(crate) search: Option<String>,
    /// The command that runs the small plan, or that searches for one.
    pub(crate) command: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct SmallPlan {
    pub(crate) faults: u64,
    /// Its size and its settings.
    pub(crate) size: String,
    pub(crate) program: String,
}

/// The first violation of each harm, each different crash, and split brain. Further violations of one harm usually have the same
/// cause, and so do those that the recording links to an earlier one.
fn distinct(analysis: &Analysis) -> Vec<Found<'_>> {
    let mut all: Vec<(Found<'_>, String)> = Vec::new();
    for found @ (check, finding) in ranking::ranked(analysis) {
        let signature = ranking::full_signature(found);
        let harm = |it: &str| Harm::of(it).max(Harm::WrongData);
        // A failed assertion is both a fatal line and an exit.
        let is_same_crash = |other: &Finding| {
            harm(&signature) == Harm::Crash
                && message(finding).is_some()
                && message(finding) == message(other)
        };
        // Two leaders in a term must not hide behind a milder invariant that was broken earlier.
        let stands_alone = harm(&signature) == Harm::Crash || check.name == "leader-per-term";
        let is_like = |((_, other), other_signature): &(Found<'_>, String)| {
            *other_signature == signature
                || harm(other_signature) == harm(&signature) && !stands_alone
                || ranking::link(other, finding).is_some()
                || is_same_crash(other)
        };
        let is_violation =
            check.state.verdict() == Verdict::Violation && is_violation_class(&finding.anomaly);
        if is_violation
            && (all.is_empty()
                || ranking::cause(analysis, finding).is_none() && !all.iter().any(is_like))
        {
            all.push((found, signature));
        }
    }
    all.into_iter().map(|it| as_exit(it.0)).collect()
}

fn message(finding: &Finding) -> Option<String> {
    crash(finding)?.message
}

/// The exit that belongs to a fatal log line. Which of the two is noticed first differs from run to run.
fn as_exit((check, finding): Found<'_>) -> Found<'_> {
    let is_its_exit = |it: &&Finding| {
        finding.anomaly == "complaint"
            && it.anomaly == "unexpected-exit"
            && message(it) == message(finding)
    };
    (check, check.findings.iter().find(is_its_exit).unwrap_or(finding))
}

/// As many whole sentences as fit, or the beginning of the first.
fn first_sentences(text: &str) -> String {
    let short = shortened(text, TEXT_CHARS_MAX);
    short
        .rfind(". ")
        .filter(|_| short != text)
        .map_or(short.clone(), |end| short[..=end].to_owned())
}

impl Failure {
    fn new(run: &Run, story: &Story<'_>, found @ (check, finding): Found<'_>) -> Failure {
        let (record, signature) = (&run.record, ranking::full_signature(found));
        let folder = shrink_folder(&run.folder, &record.analysis, &signature);
        let is_leading = folder == run.folder;
        let near = || match is_leading {
            true => story.correlation.sentences.join(" "),
            false => {
                of_finding(&run.statistics, Clock(record.origin_ns), finding).sentences.join(" ")
            }
        };
        let node = blocked_operation(finding).and_then(|it| it.node.as_ref());
        // An outage lists the healthy nodes.
        let node = node.or(finding.nodes.first().filter(|_| finding.until_ns.is_none()));
        let message = message(finding).filter(|_| check.name == "processes");
        let error = message.map(|it| shortened(&readable(&it), TEXT_CHARS_MAX));
        let headline = finding_headline(check, finding);
        let title = match (node, &error) {
            (Some(node), Some(error)) => {
                format!("{node} crashed: {}", shortened(error, TITLE_CHARS_MAX))
            }
            (Some(node), None) if !headline.contains(node.as_str()) => {
                format!("{headline} ({node})")
            }
            _ => headline,
        };
        let shrunk = Shrunk::read(&folder);
        let flag =
            if is_leading { String::new() } else { format!(" --signature {}", quoted(&signature)) };
        let search = format!(
            "{} shrink {}{flag}",
            program(&record.settings.command),
            quoted(&run.path_shown())
        );
        Failure {
            title,
            explanation: first_sentences(&finding.explanation),
            error,
            server: dotted([
                Some(record.settings.target.clone()),
                Some(record.environment.server_version.clone()),
            ]),
            trigger: Needed::read(&run.folder, &folder, finding)
                .map_or_else(near, |it| it.sentence),
            small: shrunk.as_ref().map(|it| SmallPlan::read(&folder, it)),
            search: ShrinkResult::read(&folder).map(|it| it.ending),
            command: shrunk.map_or(search, |it| it.command),
            signature,
        }
    }

    /// The failures of a campaign's run, from its folder or from the copy. Older runs have neither.
    pub(super) fn read(runs_dir: &Path, campaign: &Path, run: &str) -> Option<Vec<Failure>> {
        let files = [runs_dir.join(run).join(FILE), copy(campaign, run)];
        files.iter().find_map(|file| serde_json::from_slice(&std::fs::read(file).ok()?).ok())
    }
}

impl SmallPlan {
    fn read(folder: &Path, shrunk: &Shrunk) -> SmallPlan {
        let program = std::fs::read_to_string(folder.join(SHRUNK_PROGRAM)).unwrap_or_default();
        let choices = settings::read(&folder.join(SHRUNK_PLAN)).unwrap_or_default().into_iter();
        let choices = choices
            .filter(|it| it.0 != settings::NODES)
            .map(|(name, value)| format!(", {name}={value}"));
        SmallPlan {
            faults: shrunk.faults,
            size: shrunk.size.clone() + &choices.collect::<String>(),
            // Its comments repeat the settings.
            program: program.split_inclusive('\n').filter(|it| !it.starts_with('#')).collect(),
        }
    }
}

fn copy(campaign: &Path, run: &str) -> PathBuf {
    campaign.join(format!("{run}.{COPY}"))
}

pub(crate) fn write_failures(run: &Run, story: &Story<'_>) -> Result<(), ReportError> {
    let path = run.folder.join(FILE);
    let failures: Vec<_> =
        distinct(&run.record.analysis).into_iter().map(|it| Failure::new(run, story, it)).collect();
    // A new check may have found that an earlier violation was none.
    match failures.is_empty() && !path.exists() || !run.folder.join(PLAN).exists() {
        true => Ok(()),
        false => write_json(&path, &failures).map_err(failed("write", &path)),
    }
}

/// Copies a run's failures, if it has any, into the folder of its campaign.
pub fn share_failures(run: &Path, campaign: &Path) -> Result<(), ReportError> {
    let Ok(text) = std::fs::read_to_string(run.join(FILE)) else { return Ok(()) };
    crate::write(&copy(campaign, &run.file_name().unwrap_or_default().to_string_lossy()), &text)
}

#[cfg(test)]
mod tests {
    use whitewater_history::analysis::{CheckResult, CheckState};

    use super::*;

    #[test]
    fn split_brain_has_an_entry_even_after_another_broken_invariant() {
        let checks = ["terms", "monotonic", "leader-per-term"].into_iter().zip(1..);
        let analysis = Analysis::from_checks(Vec::from_iter(checks.map(|(name, at_s)| {
            let at_ns = Some(at_s * 1_000_000_000);
            let findings = vec![Finding { anomaly: name.into(), at_ns, ..Finding::default() }];
            CheckResult {
                name: name.into(),
                state: CheckState::Broken,
                findings,
                ..Default::default()
            }
        })));
        let names = Vec::from_iter(distinct(&analysis).into_iter().map(|it| &it.0.name));
        assert_eq!(names, ["terms", "leader-per-term"]);
    }
}
