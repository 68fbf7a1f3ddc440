//! The sections of report.html on transactions: the dependency cycle of an anomaly, and the result
//! at each isolation level.

use whitewater_history::analysis::{Analysis, CheckState, Finding};
use whitewater_history::txn::{Cycle, CycleTransaction, Edge, Level, Levels};

use crate::explanation::isolation::{self, origin, violates};
use crate::format::html::{Html, each, heading, section, some, table, tag, td, text, tr};
use crate::format::palette::state_style;

const KINDS: &str = "ww: the later transaction writes after the earlier one's write · wr: it reads \
                     that write · rw: it writes what the earlier one did not see · process, \
                     realtime: it began after the earlier one ended";

/// The transactions of an anomaly in the order of its edges, with the reason between each pair.
pub(super) fn why(finding: &Finding) -> Option<Html> {
    let cycle = finding.cycle()?;
    let find = |label: &str| cycle.transactions.iter().find(|it| it.label == label);
    let (mut chain, mut shown) = (Vec::new(), Vec::new());
    for (number, edge) in (1..).zip(&cycle.edges) {
        if shown.last() != Some(&&edge.from) {
            chain.extend(find(&edge.from).map(|it| transaction(&cycle, it)));
            shown.push(&edge.from);
        }
        chain.push(dependency(number, edge));
        chain.extend(match shown.contains(&&edge.to) {
            true => Some(tag(
                "li.again",
                [tag("b", &edge.to), text("again, so it would have to come before itself")],
            )),
            false => find(&edge.to).map(|it| transaction(&cycle, it)),
        });
        shown.push(&edge.to);
    }
    let rest = cycle.transactions.iter().filter(|it| !shown.contains(&&it.label));
    let (essential, context): (Vec<_>, Vec<_>) = rest.partition(|it| it.essential);
    chain.extend(essential.into_iter().map(|it| transaction(&cycle, it)));
    let context = (!context.is_empty()).then(|| {
        let items = context.into_iter().map(|it| transaction(&cycle, it));
        [tag("h3", "Further evidence"), each("ol.chain", items)]
    });
    let title = match cycle.is_closed() {
        true => heading("Why no order exists", "each transaction must come before the next"),
        false => heading("The transactions involved", ""),
    };
    let parts = [
        title,
        each("ol.chain", chain),
        some("p", violates(&cycle)),
        context.into(),
        some("p.muted.note", (!cycle.edges.is_empty()).then_some(KINDS)),
    ];
    Some(tag("section#why", tag("div.card", parts)))
}

/// A transaction with its steps. Those at which an edge starts or ends are highlighted.
fn transaction(cycle: &Cycle, transaction: &CycleTransaction) -> Html {
    let used = isolation::steps_with_edges(cycle, &transaction.label);
    let steps = transaction.steps.iter().enumerate().map(|(index, step)| {
        let step = if used.contains(&index) { tag("mark", &step.text) } else { text(&step.text) };
        Html::from([tag("code", step), text(" ")])
    });
    let about = format!("{} · line {}", origin(transaction), transaction.line);
    let body = [each("div.steps", steps), tag("small.muted", about)];
    tag("li.transaction", [tag("b", &transaction.label), tag("div", body)])
}

fn dependency(number: usize, edge: &Edge) -> Html {
    let name = format!("{number} · {}", edge.kind.word());
    tag("li.dependency", [tag("b", name), tag("span", format!("{}.", edge.reason))])
}

/// The table of levels. Rows are the kinds of isolation, and columns the orders that they respect.
pub(super) fn levels(analysis: &Analysis) -> Option<Html> {
    let levels = isolation::levels(analysis)?;
    let rows = [
        Level::Serializable,
        Level::RepeatableRead,
        Level::SnapshotIsolation,
        Level::ReadCommitted,
        Level::ReadUncommitted,
    ];
    let rows = rows.map(|base| {
        let cells = ["", "strong-session-", "strong-"].map(|prefix| {
            format!("{prefix}{base}").parse().map_or_else(|_| td(""), |it| cell(&levels, it))
        });
        tr([tag("th", base.name()).with("scope", "row"), cells.into()])
    });
    let heads =
        "level|in any order|in each client's order (strong-session)|in real time (strong, strict)";
    let note = format!("for the whole history; the verdict is about {}", levels.required);
    let inside = tag("div.card.scroll", table("table.levels", heads, rows));
    Some(section("levels", "Isolation levels", note, inside))
}

fn cell(levels: &Levels, level: Level) -> Html {
    let (state, word) = match (levels.holds.contains(&level), levels.violated.contains(&level)) {
        (_, true) => (CheckState::Broken, "violated"),
        (true, _) => (CheckState::Holds, "holds"),
        _ => (CheckState::Undecided, "undecided"),
    };
    let appearance = state_style(state);
    let mark = tag(
        &format!("span.nowrap.mark.{}", appearance.tone),
        format!("{} {word}", appearance.sign),
    );
    let cell = match level == levels.required {
        true => tag("td.required", [mark, text(" "), tag("small", "required")]),
        false => td(mark),
    };
    cell.with("title", level.name())
}
