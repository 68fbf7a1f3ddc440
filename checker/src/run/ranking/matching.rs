//! Decides whether a signature that a user gave, for example to `--known`, covers a finding.

use whitewater_history::analysis::{Analysis, Finding};
use whitewater_history::internal::{Assessment, CRASHES, Crash, Problem, is_date_word};

use super::{Found, distinct_violations, full_signature};
use crate::recording::legacy;

/// Whether an entry with the signature `known` covers a finding: the two are equal, or `known` is
/// the beginning of `signature` up to a `/`.
pub fn is_covered(known: &str, signature: &str) -> bool {
    let rest = signature.strip_prefix(known.trim_end_matches('/'));
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// All the signatures by which a user may refer to one finding.
#[derive(Clone, Debug)]
pub struct Names {
    /// The one that reports print.
    pub signature: String,
    /// For a crash, those of earlier releases and those of its fatal log lines.
    pub aliases: Vec<String>,
    /// It is a log line of a running process. Its stack trace is only recorded with the exit.
    awaits_frame: bool,
}

impl Names {
    /// The names of a finding whose signatures have been stored.
    pub fn new(signature: &str, aliases: &[String]) -> Names {
        Names { signature: signature.to_owned(), aliases: aliases.to_vec(), awaits_frame: false }
    }

    /// The names of a finding of an analysis.
    pub fn of(found @ (_, finding): Found<'_>) -> Names {
        let signature = full_signature(found);
        // A known crash is listed under another check.
        let crash = legacy::crash(finding).filter(|_| is_covered(CRASHES, &signature));
        Names::with_crash(signature, finding, crash.as_ref())
    }

    pub(super) fn of_problem(check: &Assessment, problem: &Problem) -> Names {
        Names::with_crash(check.signature(problem), problem, problem.crash.as_ref())
    }

    fn with_crash(signature: String, finding: &Finding, crash: Option<&Crash>) -> Names {
        let Some(crash) = crash else { return Names::new(&signature, &[]) };
        let mut aliases = crash.aliases(&Vec::from_iter(signature.split('/').take(2)).join("/"));
        aliases.retain(|it| !is_covered(it, &signature));
        let awaits_frame = crash.exit.is_none() && legacy::is_still_running(finding);
        Names { signature, aliases, awaits_frame }
    }

    /// Whether a user's `entry` refers to this finding.
    pub fn is_covered_by(&self, entry: &str) -> bool {
        [Some(entry), as_fatal_line(entry).as_deref()].into_iter().flatten().any(|entry| {
            is_covered(entry, &self.signature)
                || self.aliases.iter().any(|it| is_covered(&on_any_day(entry), &on_any_day(it)))
                || self.awaits_frame
                    && without_place(entry)
                        .is_some_and(|it| it == self.signature || self.aliases.contains(&it))
        })
    }
}

/// The signature of the log line that the signature of an exit quotes. The line is recorded first,
/// and `--fail-fast` must not stop for a known assertion before its abort follows.
fn as_fatal_line(exit: &str) -> Option<String> {
    // The function is only read at the abort.
    match exit.split("/@in-").next()?.trim_end_matches('/').splitn(4, '/').collect::<Vec<_>>()[..] {
        [CRASHES, "unexpected-exit" | "crash-on-stop", _how, detail] => {
            Some(format!("{CRASHES}/complaint/{detail}"))
        }
        _ => None,
    }
}

fn without_place(entry: &str) -> Option<String> {
    let entry = entry.split("/@").next()?;
    let [check, class, _place, words] = entry.split('/').collect::<Vec<_>>()[..] else {
        return None;
    };
    Some([check, class, words].join("/"))
}

/// Masks the month and the weekday, which released signatures took from the log.
fn on_any_day(signature: &str) -> String {
    let masked = signature.split('/').map(|segment| {
        Vec::from_iter(segment.split('-').map(|it| if is_date_word(it) { "*" } else { it }))
            .join("-")
    });
    Vec::from_iter(masked).join("/")
}

/// Like [`violation_signatures`](super::violation_signatures), but a crash that one of `entries`
/// covers only by an alias is named like that entry. The result can be given to [`is_covered`].
pub fn violation_signatures_as(analysis: &Analysis, entries: &[&str]) -> Vec<String> {
    distinct_violations(analysis, |found| {
        let names = Names::of(found);
        match entries.iter().find(|it| names.is_covered_by(it)) {
            Some(entry) if !is_covered(entry, &names.signature) => (*entry).to_owned(),
            _ => names.signature,
        }
    })
}
