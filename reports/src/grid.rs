//! The recovery grid as a table, for the pages of a run and of a campaign.

use std::collections::BTreeSet;

use whitewater_checker::internal::FaultCoverage;
use whitewater_history::internal::SharedSort;

use crate::format::html::{Html, heads, tag, td, tr};

const VICTIMS: [&str; 3] = ["node", "partner", "rest"];
const LEGEND: &str = "A cell is a recovery, a way to prolong it, and a second fault on the recovering node, its partner or the \
    rest. It counts only if that fault was observed inside the recovery. A catch-up can only be observed if the target reports \
    an index, and a truncation or a snapshot only with Raft events or a detailed status.";

/// Nothing if the runs have no grid.
pub(crate) fn grid(coverage: &FaultCoverage) -> Html {
    let ways: BTreeSet<&str> =
        coverage.grid.values().flat_map(|it| it.keys()).map(String::as_str).collect();
    if ways.is_empty() {
        return Html::default();
    }
    let mut ways = Vec::from_iter(ways);
    ways.order_by_key(|it| *it != "none");
    let group =
        |title: &str, columns: usize| tag("th", title).with("colspan", &columns.to_string());
    let groups = [
        td(""),
        group("cells reached, by what prolonged the recovery", ways.len()),
        group("second faults", VICTIMS.len()),
    ];
    let names = format!("recovery|>{}|on the node|on its partner|on the rest", ways.join("|>"));
    let rows: Html = coverage.grid.keys().map(|it| row(coverage, it, &ways)).collect();
    let table = tag("table", [tag("thead", [tr(groups), tr(heads(&names))]), tag("tbody", rows)]);
    [table, tag("p.muted", LEGEND)].into()
}

fn row(coverage: &FaultCoverage, recovery: &str, ways: &[&str]) -> Html {
    let share = |way: &&str| match coverage.share(recovery, way) {
        None => td(""),
        Some((0, size)) => tag("td.num.muted", format!("0/{size}")),
        Some((reached, size)) => {
            let cells = coverage
                .reached(recovery)
                .filter(|it| it[0] == *way)
                .map(|it| format!("{} on the {}", it[1], it[2]));
            tag("td.num", tag("b", format!("{reached}/{size}")))
                .with("title", &Vec::from_iter(cells).join(", "))
        }
    };
    let families = |victim: &str| {
        let all: BTreeSet<_> =
            coverage.reached(recovery).filter(|it| it[2] == victim).map(|it| it[1]).collect();
        td(Vec::from_iter(all).join(", "))
    };
    let cells =
        [td(recovery)].into_iter().chain(ways.iter().map(share)).chain(VICTIMS.map(families));
    tr(cells.collect::<Html>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_grid_adds_up_runs_and_ignores_the_situations_of_older_ones() {
        let mut total = FaultCoverage::default();
        for fields in [
            r#""situations":{"kill, leader, at boot, own link":4}"#,
            r#""situations":{"boot, none, kill, node":2},"grid":{"boot":{"none":3}}"#,
            r#""situations":{"boot, none, <i>, rest":1},"grid":{"boot":{"none":6,"hang-disk":5}}"#,
        ] {
            total.add(
                &serde_json::from_str(&format!(r#"{{"sequences":{{}},"steps":[],{fields}}}"#))
                    .unwrap(),
            );
        }
        assert_eq!(total.summary(), "2 of 11 cells of the recovery grid");
        let html = grid(&total).into_string();
        assert!(
            html.contains("<b>2/6</b>")
                && html.contains("0/5</td><td>kill</td><td></td><td>&lt;i&gt;"),
            "{html}"
        );
    }
}
