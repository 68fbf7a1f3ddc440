//! The distinct failures of one run, each in a few lines. They are stored with the report, and copied to the
//! run's campaign, whose pages and summaries need them after the run folder is gone.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use whitewater_checker::internal::{Names, SHRUNK_PROGRAM, ShrinkResult, shrink_folder};
use whitewater_checker::run::ranking::Found;
use whitewater_checker::store::rate::Rate;
use whitewater_checker::store::run_folder::{PLAN, SHRUNK_PLAN, Shrunk, write_json};

use super::settings;
use crate::explanation::correlation::of_finding;
use crate::explanation::distinct::{distinct, server_error};
use crate::explanation::needed::Needed;
use crate::format::words::{Clock, dotted, shortened};
use crate::load::Run;
use crate::story::{Story, confirm_fix, failure_title, program, quoted};
use crate::{ReportError, failed};

/// The file in a run folder.
const FILE: &str = "failures.json";
/// The extension of its copy in a campaign's folder.
const COPY: &str = "failures";
const TEXT_CHARS_MAX: usize = 320;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Failure {
    /// For a crash it includes the message.
    pub(crate) signature: String,
    /// See [`Names::aliases`].
    pub(crate) aliases: Vec<String>,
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
    /// The command that confirms a fix.
    pub(crate) confirm: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct SmallPlan {
    pub(crate) faults: u64,
    /// Its size and its settings.
    pub(crate) size: String,
    pub(crate) program: String,
    /// How often it failed when it was run again.
    pub(crate) rate: Rate,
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
    fn new(run: &Run, story: &Story<'_>, found @ (_, finding): Found<'_>) -> Failure {
        let (record, Names { signature, aliases, .. }) = (&run.record, Names::of(found));
        let folder = shrink_folder(&run.folder, &record.analysis, &signature);
        let is_leading = folder == run.folder;
        let near = || match is_leading {
            true => story.correlation.sentences.join(" "),
            false => {
                of_finding(&run.statistics, Clock(record.origin_ns), finding).sentences.join(" ")
            }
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
            title: failure_title(found),
            explanation: first_sentences(&finding.explanation),
            error: server_error(found).map(|it| shortened(&it, TEXT_CHARS_MAX)),
            server: dotted([
                Some(record.settings.target.clone()),
                Some(record.environment.server_version.clone()),
            ]),
            trigger: Needed::read(&run.folder, &folder, finding)
                .map_or_else(near, |it| it.sentence),
            small: shrunk.as_ref().map(|it| SmallPlan::read(&folder, it)),
            search: ShrinkResult::read(&folder).map(|it| it.ending),
            command: shrunk.map_or(search, |it| it.command),
            confirm: confirm_fix(record, &run.folder).map(|it| it + &flag),
            signature,
            aliases,
        }
    }

    /// What is known of a run that has no [`FILE`]. The signature of a crash then lacks its place and message.
    pub(super) fn brief(signature: &Option<String>, headline: Option<&String>) -> Failure {
        let title = headline.filter(|it| !it.is_empty()).map_or("A violation was found", |it| it);
        let signature = signature.clone().unwrap_or_default();
        Failure { signature, title: title.to_owned(), ..Failure::default() }
    }

    /// Whether its signature has only the check and the anomaly.
    pub(super) fn is_brief(&self) -> bool {
        self.signature.matches('/').count() < 2
    }

    /// Whether a signature that a user or an earlier campaign has stored refers to this failure.
    pub(super) fn is_covered_by(&self, entry: &str) -> bool {
        Names::new(&self.signature, &self.aliases).is_covered_by(entry)
    }

    /// The failures of a run, from its folder or from its campaign's copy. Older runs have neither.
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
            rate: shrunk.rate,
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
