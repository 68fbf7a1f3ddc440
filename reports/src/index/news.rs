//! The news at the top of the index: how the scenarios and controls of the newest nightly campaign
//! ended. If there are no campaigns, the news is about the newest run.

use whitewater_history::internal::SharedSort;

use super::calendar::{CalendarRun, Column, Mark, Row, leading, names, rows, worst};
use super::entries::Entry;
use crate::format::words::counted;
use crate::triage::is_regression_test;

/// The kinds of news, most serious first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Failure,
    /// A control missed its bug or did not run, so other passes may be meaningless.
    Control,
    /// A shard is missing or unfinished.
    Gap,
    NotCarriedOut,
    Objective,
    Undecided,
    NotRun,
    Known,
    #[default]
    Pass,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Item {
    kind: Kind,
    pub(super) mark: Mark,
    /// A sentence without the final period.
    pub(super) headline: String,
    pub(super) explanation: String,
    pub(super) link: String,
    pub(super) command: String,
}

#[derive(Clone, Debug, Default)]
pub(super) struct News {
    pub(super) class: &'static str,
    pub(super) badge: String,
    pub(super) first: Item,
    pub(super) also: Vec<Item>,
}

/// The news of the newest campaign. `None` if there is no campaign.
pub(super) fn of_campaign(columns: &[Column<'_>]) -> Option<News> {
    let (latest_campaign, before) = columns.split_last()?;
    // Compare with the last campaign of the same profile, since others may omit a scenario.
    let is_like = |column: &Column<'_>| {
        column.profile.zip(latest_campaign.profile).is_none_or(|(then, now)| then == now)
    };
    let like = before.iter().rposition(is_like);
    let mut items: Vec<Item> = latest_campaign.gaps.iter().map(|gap| of_gap(gap)).collect();
    for row in [false, true].iter().flat_map(|is_control| rows(columns, "campaign", *is_control)) {
        let is_usual = like.is_some_and(|at| worst(&row.points[at].1).is_decided());
        items.extend(of_row(&row, is_usual));
    }
    // A known failure that failed the campaign is shown as a violation here too.
    let is_counted =
        |run: &CalendarRun<'_>| run.mark == Mark::Known && run.end.is_some_and(|end| end.exit == 1);
    let is_known_counted = latest_campaign.runs.iter().any(is_counted);
    items.order_by_key(|item| match item.kind {
        Kind::Known if is_known_counted => (Kind::Failure, true),
        kind => (kind, false),
    });
    let first = if items.is_empty() { all_held(latest_campaign) } else { items.remove(0) };
    let count = items.iter().filter(|item| item.kind == first.kind).count() as u64 + 1;
    let words = match first.kind {
        Kind::Failure => counted(count, "failure"),
        Kind::Known => counted(count, "known failure"),
        Kind::Control => "control".to_owned(),
        Kind::Gap => "incomplete".to_owned(),
        Kind::NotCarriedOut => "could not be run".to_owned(),
        Kind::Objective => "objective missed".to_owned(),
        Kind::Undecided => "undecided".to_owned(),
        Kind::NotRun => "not run".to_owned(),
        Kind::Pass => "pass".to_owned(),
    };
    let class = match first.mark {
        Mark::Known if is_known_counted => "violation",
        mark => card_class(mark),
    };
    let badge = format!("{} {words}", first.mark.shown(false).sign);
    Some(News { class, badge, first, also: items })
}

/// The CSS class of the card at the top. Only a pass is green.
fn card_class(mark: Mark) -> &'static str {
    match mark.shown(false).class {
        decided @ ("pass" | "violation" | "error") => decided,
        _ => "undecided",
    }
}

fn all_held(latest_campaign: &Column<'_>) -> Item {
    let of = |is_control| match is_control {
        true => names(std::slice::from_ref(latest_campaign), true).len() as u64,
        false => latest_campaign.scenarios(),
    };
    let controls = match of(true) {
        0 => "No control ran, so nothing shows that the checks can still find a bug.".to_owned(),
        1 => "The control found its bug.".to_owned(),
        count => format!("All {count} controls found their bugs."),
    };
    let headline = match of(false) {
        0 => "No scenario ran".to_owned(),
        1 => "The scenario passed".to_owned(),
        count => format!("All {count} scenarios passed"),
    };
    let (kind, mark) = match of(false) {
        0 => (Kind::NotRun, Mark::NotMade),
        _ => (Kind::Pass, Mark::Held),
    };
    Item { kind, mark, headline, explanation: controls, ..Item::default() }
}

fn of_gap(gap: &str) -> Item {
    let mut letters = gap.chars();
    let headline = letters.next().into_iter().flat_map(char::to_uppercase).chain(letters).collect();
    let explanation = "Its missing runs do not count as passes.".to_owned();
    Item { kind: Kind::Gap, mark: Mark::Undecided, headline, explanation, ..Item::default() }
}

/// The news for a row's newest point, worst first. Lesser problems are included, so that a known
/// failure does not hide runs that could not be executed. `is_usual` says whether the row also ran
/// in the previous campaign.
fn of_row(row: &Row<'_>, is_usual: bool) -> Vec<Item> {
    let latest_campaign = row.points.last().map_or(&[][..], |(_, runs)| runs);
    let worst = worst(latest_campaign);
    let lesser = [Mark::Failed, Mark::Undecided, Mark::Objective].into_iter();
    let lesser = lesser.filter(|mark| {
        *mark < worst && !row.is_control && latest_campaign.iter().any(|run| run.mark == *mark)
    });
    let is_news = worst != Mark::NotMade || !latest_campaign.is_empty() || is_usual;
    let marks = is_news.then_some(worst).into_iter().chain(lesser);
    marks.filter_map(|mark| of_mark(row, mark)).collect()
}

/// The news item, if any, for a row's newest runs with the given mark.
fn of_mark(row: &Row<'_>, mark: Mark) -> Option<Item> {
    let (_, latest_campaign) = row.points.last()?;
    let name = match is_regression_test(row.name) {
        true => format!("The regression test {}", row.name),
        false => row.name.to_owned(),
    };
    let own: Vec<&CalendarRun<'_>> =
        latest_campaign.iter().copied().filter(|run| run.mark == mark).collect();
    let some = match own.len() == latest_campaign.len() {
        true => name.clone(),
        false => format!("{} of {} runs of {}", own.len(), latest_campaign.len(), row.name),
    };
    let (kind, headline) = match (mark, row.is_control) {
        (Mark::Broken, false) => (Kind::Failure, format!("{some} failed")),
        (Mark::Broken, true) => (Kind::Control, format!("The control {name} missed its bug")),
        (Mark::Undecided, true) => {
            (Kind::Control, format!("The control {name} did not find the expected violation"))
        }
        (Mark::NotMade, true) => {
            (Kind::Control, format!("The control {name} did not run to its end"))
        }
        (Mark::NotMade, false) => (Kind::NotRun, format!("{name} did not run")),
        (Mark::Failed, _) => (Kind::NotCarriedOut, format!("{some} could not be run")),
        (Mark::Objective, _) => (Kind::Objective, format!("{some} missed an objective")),
        (Mark::Undecided, false) => (Kind::Undecided, format!("{some} ended undecided")),
        (Mark::Known, _) => (Kind::Known, format!("{name} has a known failure")),
        // Unfinished runs are reported with their shard.
        (Mark::Held | Mark::Open, _) => return None,
    };
    let explanation = explanation(row, mark, &own);
    Some(Item { explanation, ..Item::of(leading(&own), kind, mark, headline) })
}

impl Item {
    /// Whether the entries of the failures say the same.
    pub(super) fn is_failure(&self) -> bool {
        matches!(self.kind, Kind::Failure | Kind::Known)
    }

    /// An item that links to a run.
    fn of(run: Option<&CalendarRun<'_>>, kind: Kind, mark: Mark, headline: String) -> Item {
        let entry = run.and_then(|run| run.entry);
        Item {
            kind,
            mark,
            headline,
            link: entry.map(|entry| entry.link.clone()).unwrap_or_default(),
            command: entry.map(Entry::command).unwrap_or_default(),
            ..Item::default()
        }
    }
}

/// Explains the outcome of the runs in `own`.
fn explanation(row: &Row<'_>, mark: Mark, own: &[&CalendarRun<'_>]) -> String {
    let latest_campaign = row.points.last().map_or(0, |(_, runs)| runs.len());
    let not_made = match latest_campaign {
        0 => "It ran in the previous campaign of this profile.",
        _ if row.is_control => {
            "It was planned, but there was no time for it. Raise the time budget."
        }
        _ => "It was planned, but the campaign ran out of time.",
    };
    let run = match (mark, leading(own)) {
        (Mark::NotMade, _) | (_, None) => {
            let more = " Nothing shows that its bug would still be found.";
            return format!("{not_made}{}", if row.is_control { more } else { "" });
        }
        (_, Some(run)) => run,
    };
    let text = match (mark, row.is_control) {
        (Mark::Broken, true) => {
            "Its server has a deliberate bug, but no check detected it, so other passes may also \
             be wrong"
        }
        _ => run.headline(),
    };
    with_objectives(text, run)
}

fn with_objectives(text: &str, run: &CalendarRun<'_>) -> String {
    let objectives = run.entry.iter().flat_map(|entry| &entry.line.objectives);
    let text = std::iter::once(text.trim_end_matches('.')).chain(objectives.map(String::as_str));
    let text = text.filter(|text| !text.is_empty()).map(|text| format!("{text}."));
    text.collect::<Vec<_>>().join(" ")
}

/// The manual runs up to the newest finished one, so that a run in progress does not hide the last result.
pub(super) fn finished<'a, 'b>(columns: &'b [Column<'a>]) -> &'b [Column<'a>] {
    let is_over = |column: &Column<'_>| column.runs.iter().all(|run| run.mark != Mark::Open);
    &columns[..columns.iter().rposition(is_over).map_or(columns.len(), |at| at + 1)]
}

/// The news for the newest manual run, compared with earlier runs of its scenario.
pub(super) fn of_runs(columns: &[Column<'_>]) -> News {
    let columns = finished(columns);
    let newest = columns.last().and_then(|column| column.runs.first());
    let row = newest.and_then(|newest| {
        rows(columns, "run", newest.is_control).find(|row| row.name == newest.scenario)
    });
    let (Some(newest), Some(row)) = (newest, row) else {
        let first = Item {
            headline: "No run yet".to_owned(),
            explanation: "Start one with `whitewater run`.".to_owned(),
            ..Item::default()
        };
        return News { class: "undecided", badge: "? no runs".to_owned(), first, also: Vec::new() };
    };
    // A missed objective does not change a pass.
    let is_held = matches!(newest.mark, Mark::Held | Mark::Objective);
    let first = match of_mark(&row, newest.mark) {
        Some(item) if !is_held => item,
        _ => Item {
            explanation: with_objectives(newest.headline(), newest),
            ..Item::of(Some(newest), Kind::Pass, newest.mark, of_success(&row))
        },
    };
    let class = if is_held { "pass" } else { card_class(newest.mark) };
    News { class, badge: newest.mark.verdict(newest.is_control).0, first, also: Vec::new() }
}

/// The headline for a successful run, compared with earlier runs.
fn of_success(row: &Row<'_>) -> String {
    let marks = row.points.iter().map(|(_, runs)| worst(runs));
    let marks: Vec<Mark> = marks
        .filter(|it| it.is_violation() || matches!(it, Mark::Held | Mark::Objective))
        .collect();
    let failed = marks.iter().filter(|mark| mark.is_violation()).count();
    match (row.name, marks.len(), failed) {
        (name, ..) if row.is_control => format!("The mutant was found: {name}"),
        (name, ..=1, _) => format!("{name} passes"),
        (name, all, 0) => format!("{name} passes in all {all} runs"),
        (name, all, _) => {
            format!("{name} passes this time; {failed} of {} earlier runs failed", all - 1)
        }
    }
}
