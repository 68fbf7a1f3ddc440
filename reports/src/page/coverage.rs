//! The "Fault coverage" section: the recovery grid, the sequences that ran, and the durability steps that crashes hit.

use whitewater_checker::internal::{FaultCoverage, StepCoverage};
use whitewater_history::internal::SharedSort;

use crate::format::html::{Html, code, each, facts, num, section, some, table, tag, td, tr};
use crate::format::words::thousands;
use crate::load::Run;

/// Returns `None` if the run has not recorded any coverage.
pub(super) fn coverage(run: &Run) -> Option<Html> {
    let (note, inside) = match run.coverage.as_ref()? {
        Ok(coverage) => (coverage.summary(), details(coverage)),
        Err(error) => (String::new(), tag("p.warn", error.to_string())),
    };
    Some(section("coverage", "Fault coverage", note, some("div.card.scroll", inside)))
}

fn details(coverage: &FaultCoverage) -> Html {
    let names = |is_covered: bool| {
        let sequences = coverage.sequences.iter().filter(|(_, count)| (**count > 0) == is_covered);
        Html::from(sequences.map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(", "))
    };
    let hits = coverage.hits.iter().map(|it| {
        tag("li", format!("fault {}: {} (recovering: {})", it.fault, it.cell, it.nodes.join(", ")))
    });
    let hits = (!coverage.hits.is_empty()).then(|| {
        tag("details", [tag("summary", "the faults that reached a cell"), each("ul", hits)])
    });
    let sequences =
        facts("dl", [("sequences covered", names(true)), ("not covered", names(false))]);
    let mut steps: Vec<&StepCoverage> = coverage.steps.iter().collect();
    steps.order_by_key(|it| (it.step.at_boot, &it.step.file));
    let has_crashes = steps.iter().any(|it| it.before + it.after > 0);
    let heads = "durability step|file|when|>calls|>crashes before|>crashes after";
    [
        (!coverage.hits.is_empty()).then(|| crate::grid::grid(coverage)).into(),
        hits.into(),
        sequences,
        has_crashes.then(|| table("table", heads, steps.into_iter().map(row))).into(),
    ]
    .into()
}

fn row(coverage: &StepCoverage) -> Html {
    let StepCoverage { step, seen, before, after } = coverage;
    let count =
        |count: &u32| num(if *count == 0 { "–".into() } else { thousands(u64::from(*count)) });
    let when = if step.at_boot { "at boot" } else { "running" };
    tr([td(&step.call), td(code(&step.file)), td(when), count(seen), count(before), count(after)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_section_lists_what_was_missed_and_shows_file_names_as_text() {
        let stored = r#"{"sequences":{"blackout":0,"takeover":2},"steps":[
            {"call":"rename","file":"<b>.tmp","at_boot":false,"seen":7,"before":1,"after":0},
            {"call":"sync","file":"./","at_boot":true,"seen":3,"before":0,"after":0}]}"#;
        let run =
            Run { coverage: Some(Ok(serde_json::from_str(stored).unwrap())), ..Run::default() };
        let html = coverage(&run).unwrap().into_string();
        assert!(html.contains("1 of 2 fault sequences, and crashes at 1 of 2 durability steps"));
        assert!(html.split_once("not covered").unwrap().1.contains("blackout"), "{html}");
        assert!(html.contains("&lt;b&gt;.tmp"), "{html}");
        assert!(coverage(&Run::default()).is_none());
    }
}
