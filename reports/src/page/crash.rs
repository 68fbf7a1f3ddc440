//! The first section of a crash's report: the end of the process's log, with its message and its stack trace.

use whitewater_checker::internal::{CrashReport, LastLine};
use whitewater_checker::store::run_folder::{PROCESSES, STORED_PROCESSES, log};
use whitewater_history::analysis::Finding;

use crate::format::html::{Html, each, section, tag};
use crate::format::words::{counted, dotted};
use crate::load::Run;

/// `None` if the finding is no crash, or the process printed nothing. Runs of earlier releases did not record the lines.
pub(super) fn last_lines(run: &Run, finding: &Finding) -> Option<Html> {
    let (node, report) = (finding.nodes.first()?, report_of(run, finding)?);
    let line = |it: &LastLine| match (it.is_message, it.is_own_frame) {
        (true, _) => tag("span.message", &it.text),
        (_, true) => tag("span.own", &it.text),
        _ => tag("span", &it.text),
    };
    let has_frames = report.last_lines.iter().any(|it| it.is_own_frame);
    let note = dotted([
        has_frames.then(|| "the server's own frames are marked".to_owned()),
        (report.later_lines > 0)
            .then(|| format!("{} omitted", counted(report.later_lines as u64, "later line"))),
        Some(format!("the full log is {}", log(node))),
    ]);
    let lines = each("pre.source.crash", report.last_lines.iter().map(line));
    Some(section("crash", &format!("The last output of {node}"), note, tag("div.card", lines)))
}

/// The report of the exit that a finding cites.
fn report_of(run: &Run, finding: &Finding) -> Option<CrashReport> {
    let line_of = |it: &String| {
        it.strip_prefix(&PROCESSES.to_string())?.split(':').nth(1)?.parse::<u32>().ok()
    };
    let cited = Vec::from_iter(finding.evidence.iter().filter_map(line_of));
    cited.first()?;
    let events = STORED_PROCESSES.read(&run.folder).ok()??.into_iter();
    let mut reports = events.filter(|it| cited.contains(&it.0)).filter_map(|it| it.1.crash);
    reports.find(|it| !it.last_lines.is_empty())
}
