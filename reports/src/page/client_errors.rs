//! The clients' errors: the most frequent ones beside the verdict, and a section with all of them.

use whitewater_checker::internal::ErrorGroup;

use crate::explanation::client_errors::{ErrorDigest, periods};
use crate::format::html::{Html, code, each, link, num, section, some, table, tag, td, text, tr};
use crate::format::words::{Clock, counted, shortened, thousands};
use crate::load::Run;

/// Further groups are folded.
const OPEN_MAX: usize = 6;
const PERIODS_MAX: usize = 12;
const TEXT_MAX: usize = 400;

pub(super) fn digest(digest: &ErrorDigest) -> Html {
    let items = digest
        .errors
        .iter()
        .map(|(occurrence, error)| tag("li", [text(format!("{occurrence}: ")), code(error)]));
    tag("div.clue", [tag("strong", link("#errors", &digest.title)), each("ul.untested", items)])
}

pub(super) fn all(run: &Run) -> Option<Html> {
    let groups = (!run.is_history()).then(|| ErrorGroup::read_all(&run.folder, (0, u64::MAX)))?;
    let clock = Clock(run.record.origin_ns);
    let row = |group: &ErrorGroup| {
        let nodes = group.times_ns.iter().map(|(node, times)| {
            let periods = periods(&group.periods(Some(node)), clock, PERIODS_MAX);
            tag(
                "div",
                [tag("b", node), text(format!(" {} at {periods}", thousands(times.len() as u64)))],
            )
        });
        tr([
            num(thousands(group.count())),
            num(thousands(group.unknown)),
            td(code(&shortened(&group.example, TEXT_MAX))),
            each("td", nodes),
        ])
    };
    let rows = |groups: &[ErrorGroup]| {
        some(
            "div.scroll",
            table(
                "table.errors",
                ">count|>unknown outcome|first text|nodes and periods",
                groups.iter().map(row),
            ),
        )
    };
    let (open, folded) = groups.split_at(groups.len().min(OPEN_MAX));
    let folded = (!folded.is_empty()).then(|| {
        tag("details", [tag("summary", counted(folded.len() as u64, "more kind")), rows(folded)])
    });
    let note =
        "the last error of each operation that did not succeed; many are normal during a fault";
    Some(section("errors", "Client errors", note, some("div.card", [rows(open), folded.into()])))
}
