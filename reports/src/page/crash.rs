//! The first section of a crash's report: the end of the process's log, with its message and its stack trace.

use whitewater_checker::internal::LastLine;
use whitewater_checker::store::run_folder::log;

use crate::format::html::{Html, each, section, tag};
use crate::format::words::{counted, dotted};
use crate::story::Story;

/// `None` if the finding is no crash, or the process printed nothing. Runs of earlier releases did not record the lines.
pub(super) fn last_lines(story: &Story<'_>) -> Option<Html> {
    let (node, report) = (story.finding?.nodes.first()?, story.crash.as_ref()?);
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
