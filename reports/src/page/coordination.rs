//! The picture of a violation by a watch or a lease.

use std::collections::BTreeSet;

use whitewater_checker::internal::coordination::{Cell, Column, Exhibit};
use whitewater_history::analysis::Finding;

use crate::format::html::{Html, code, each, some, tag, td, tr};
use crate::format::words::{Clock, dotted};
use crate::load::Run;
use crate::picture::drawing::draw;

/// The picture and its caption, if the finding is such a violation.
pub(super) fn picture(id: &str, run: &Run, finding: &Finding) -> Option<(Html, String)> {
    let (picture, caption) = match Exhibit::of(finding, &run.recording.faults)? {
        Exhibit::Watches(columns) => (
            side_by_side(&columns, Clock(run.record.origin_ns)),
            "the changes involved; # orders the notifications shown for each watch",
        ),
        Exhibit::Leases(witness) => (
            draw(id, run, &Finding { witness: Some(*witness), ..finding.clone() })?,
            "the calls involved",
        ),
    };
    Some((picture, caption.to_owned()))
}

fn side_by_side(columns: &[Column], clock: Clock) -> Html {
    let head = |title: &str, subject: &str| {
        tag("th", [title.into(), some("small", subject)]).with("scope", "col")
    };
    let heads =
        [head("Revision", ""), columns.iter().map(|it| head(&it.title, &it.subject)).collect()];
    let revisions: BTreeSet<_> = columns.iter().flat_map(|it| it.cells.keys()).collect();
    let rows = revisions.into_iter().map(|revision| {
        let cells = columns.iter().map(|column| {
            td(column
                .cells
                .get(revision)
                .into_iter()
                .flatten()
                .map(|it| cell(it, clock))
                .collect::<Html>())
        });
        let name = revision.map_or("unknown".to_owned(), |it| it.to_string());
        tr([tag("th", name).with("scope", "row"), cells.collect()])
    });
    tag("table.watches", [tag("thead", tr(heads)), each("tbody", rows)])
}

fn cell(cell: &Cell, clock: Clock) -> Html {
    let mark = cell.mark.as_ref().map(|it| tag("span.mark.bad", format!("✕ {it} ")));
    let detail = dotted([Some(cell.detail.clone()), cell.at_ns.map(|it| clock.moment(it))]);
    tag(
        if mark.is_some() { "div.wrong" } else { "div" },
        [mark.into(), code(&cell.text), some("small", detail)],
    )
}
