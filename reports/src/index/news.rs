//! The news at the top of the index: how the newest nightly campaign differs from earlier ones. If
//! there are no campaigns, the news is about the newest run.

use whitewater_history::internal::SharedSort;

use super::calendar::{
    CalendarRun, Column, KnownFailures, Mark, Row, address, known_failure, leading, names, rows,
    worst,
};
use super::entries::Entry;
use crate::format::words::counted;

/// The kinds of news, most serious first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    /// The scenario has never failed before, or never with this signature.
    NewFailure,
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
    /// Good news, which never comes first.
    #[default]
    Recovered,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Item {
    kind: Kind,
    pub(super) mark: Mark,
    /// A sentence without the final period.
    pub(super) headline: String,
    pub(super) explanation: String,
    pub(super) link: String,
    pub(super) link_text: &'static str,
    pub(super) command: String,
    /// The server's commits since the last pass, newest first.
    pub(super) commits: Vec<String>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct News {
    pub(super) class: &'static str,
    pub(super) badge: String,
    pub(super) first: Item,
    pub(super) also: Vec<Item>,
}

/// The news of the newest campaign. `None` if there is no campaign.
pub(super) fn of_campaign(columns: &[Column<'_>], known: &KnownFailures<'_>) -> Option<News> {
    let (latest_campaign, before) = columns.split_last()?;
    // Compare with the last campaign of the same profile, since others may omit a scenario.
    let is_like = |column: &Column<'_>| {
        column.profile.zip(latest_campaign.profile).is_none_or(|(then, now)| then == now)
    };
    let like = before.iter().rposition(is_like);
    let mut items: Vec<Item> = latest_campaign.gaps.iter().map(|gap| of_gap(gap)).collect();
    for row in [false, true].iter().flat_map(|is_control| rows(columns, "campaign", *is_control)) {
        let is_usual = like.is_some_and(|at| worst(&row.points[at].1).is_decided());
        items.extend(of_row(&row, is_usual, known));
    }
    // A known failure that failed the campaign is shown as a violation here too.
    let is_counted =
        |run: &CalendarRun<'_>| run.mark == Mark::Known && run.end.is_some_and(|end| end.exit == 1);
    let is_known_counted = latest_campaign.runs.iter().any(is_counted);
    items.order_by_key(|item| match item.kind {
        Kind::Known if is_known_counted => (Kind::Failure, true),
        kind => (kind, false),
    });
    let first = match items.first() {
        Some(item) if item.kind < Kind::Recovered => items.remove(0),
        _ => all_held(latest_campaign),
    };
    let count = items.iter().filter(|item| item.kind == first.kind).count() as u64 + 1;
    let words = match first.kind {
        Kind::NewFailure => counted(count, "new failure"),
        Kind::Failure => counted(count, "failure"),
        Kind::Known => counted(count, "known failure"),
        Kind::Control => "control".to_owned(),
        Kind::Gap => "incomplete".to_owned(),
        Kind::NotCarriedOut => "could not be run".to_owned(),
        Kind::Objective => "objective missed".to_owned(),
        Kind::Undecided => "undecided".to_owned(),
        Kind::NotRun => "not run".to_owned(),
        Kind::Recovered => "pass".to_owned(),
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
        _ => (Kind::Recovered, Mark::Held),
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
fn of_row(row: &Row<'_>, is_usual: bool, known: &KnownFailures<'_>) -> Vec<Item> {
    let latest_campaign = row.points.last().map_or(&[][..], |(_, runs)| runs);
    let worst = worst(latest_campaign);
    let lesser = [Mark::Failed, Mark::Undecided, Mark::Objective].into_iter();
    let lesser = lesser.filter(|mark| {
        *mark < worst && !row.is_control && latest_campaign.iter().any(|run| run.mark == *mark)
    });
    let is_news = worst != Mark::NotMade || !latest_campaign.is_empty() || is_usual;
    let marks = is_news.then_some(worst).into_iter().chain(lesser);
    marks.filter_map(|mark| of_mark(row, mark, known)).collect()
}

/// The news item, if any, for a row's newest runs with the given mark.
fn of_mark(row: &Row<'_>, mark: Mark, known: &KnownFailures<'_>) -> Option<Item> {
    let (name, ((_, latest_campaign), before)) = (row.name, row.points.split_last()?);
    let own: Vec<&CalendarRun<'_>> =
        latest_campaign.iter().copied().filter(|run| run.mark == mark).collect();
    let some = match own.len() == latest_campaign.len() {
        true => name.to_owned(),
        false => format!("{} of {} runs of {name}", own.len(), latest_campaign.len()),
    };
    let failed_before = before.last().is_some_and(|(_, runs)| worst(runs).is_violation());
    let (kind, headline) = match (mark, row.is_control) {
        (Mark::Broken, false) => of_failure(row, &own),
        (Mark::Broken, true) => (Kind::Control, format!("The control {name} missed its bug")),
        (Mark::Undecided, true) => {
            (Kind::Control, format!("The control {name} did not find the expected violation"))
        }
        (Mark::NotMade, true) => (Kind::Control, format!("The control {name} is missing")),
        (Mark::NotMade, false) => (Kind::NotRun, format!("{name} did not run")),
        (Mark::Failed, _) => (Kind::NotCarriedOut, format!("{some} could not be run")),
        (Mark::Objective, _) => (Kind::Objective, format!("{some} missed an objective")),
        (Mark::Undecided, false) => (Kind::Undecided, format!("{some} ended undecided")),
        (Mark::Known, _) => (Kind::Known, format!("{name} has a known failure")),
        (Mark::Held, false) if failed_before => (Kind::Recovered, format!("{name} passes again")),
        // Unfinished runs are reported with their shard.
        (Mark::Held | Mark::Open, _) => return None,
    };
    let run = leading(&own);
    let mut item = Item {
        explanation: explanation(row, mark, &own),
        commits: run.and_then(|run| run.end).map(|end| end.commits.clone()).unwrap_or_default(),
        ..Item::of(run, kind, mark, headline)
    };
    let entry =
        run.and_then(CalendarRun::signature).and_then(|signature| known_failure(known, signature));
    if let (Mark::Known | Mark::Broken, Some((known, is_expired))) = (mark, entry) {
        let until = if *is_expired { "was allowed until" } else { "is allowed until" };
        let text = format!(" Its owner is {}; it {until} {}.", known.owner, known.expires);
        item.explanation.push_str(&text);
        if !address(known).is_empty() && mark == Mark::Known {
            (item.link, item.link_text) = (address(known), "Open the issue");
        }
    }
    Some(item)
}

impl Item {
    /// Whether it says something that the entries of the campaign's failures do not.
    pub(super) fn adds_to_failures(&self) -> bool {
        !matches!(self.kind, Kind::NewFailure | Kind::Failure) || !self.commits.is_empty()
    }

    /// An item that links to a run.
    fn of(run: Option<&CalendarRun<'_>>, kind: Kind, mark: Mark, headline: String) -> Item {
        let entry = run.and_then(|run| run.entry);
        Item {
            kind,
            mark,
            headline,
            link: entry.map(|entry| entry.link.clone()).unwrap_or_default(),
            link_text: "Open its report",
            command: entry.map(Entry::command).unwrap_or_default(),
            ..Item::default()
        }
    }
}

/// Classifies a failure as new or recurring, and returns its headline.
fn of_failure(row: &Row<'_>, own: &[&CalendarRun<'_>]) -> (Kind, String) {
    let (name, unit, before) = (row.name, row.unit, &row.points[..row.points.len() - 1]);
    let decided: Vec<Mark> =
        before.iter().map(|(_, runs)| worst(runs)).filter(|mark| mark.is_decided()).collect();
    let failed = decided.iter().filter(|mark| mark.is_violation()).count() + 1;
    let all = decided.len() + 1;
    let is_known = |signature: &str| {
        let mut runs = before.iter().flat_map(|(_, runs)| runs);
        runs.any(|run| run.mark.is_violation() && run.signature() == Some(signature))
    };
    let mut signatures = own.iter().filter_map(|run| run.signature());
    let fresh = signatures.find(|signature| !is_known(signature));
    match (failed, fresh) {
        (1, _) if all == 1 => (Kind::NewFailure, format!("{name} fails")),
        (1, _) => (Kind::NewFailure, format!("{name} fails for the first time in {all} {unit}s")),
        (_, Some(signature)) => {
            (Kind::NewFailure, format!("{name} fails in a way not seen before: {signature}"))
        }
        (failed, None) if all == failed => {
            (Kind::Failure, format!("{name} fails again, as in all {all} {unit}s"))
        }
        _ => (Kind::Failure, format!("{name} fails again: {failed} of {all} {unit}s")),
    }
}

/// Explains the outcome of the runs in `own`, including how many of the point's runs they are.
fn explanation(row: &Row<'_>, mark: Mark, own: &[&CalendarRun<'_>]) -> String {
    let latest_campaign = row.points.last().map_or(0, |(_, runs)| runs.len());
    let not_made = match latest_campaign {
        0 => "It ran in the previous campaign of this profile.",
        _ => "It was planned, but the campaign ran out of time.",
    };
    let run = match (mark, leading(own)) {
        (Mark::NotMade, _) | (_, None) => {
            let more = " Nothing shows that its bug would still be found.";
            return format!("{not_made}{}", if row.is_control { more } else { "" });
        }
        (Mark::Held, _) => return String::new(),
        (_, Some(run)) => run,
    };
    let text = match (mark, row.is_control) {
        (Mark::Broken, true) => {
            "Its server has a deliberate bug, but no check detected it, so other passes may also \
             be wrong"
        }
        _ => run.headline(),
    };
    let seen = match mark.is_violation() && latest_campaign > 1 {
        true => format!(" Seen in {} of {latest_campaign} runs.", own.len()),
        false => String::new(),
    };
    let again = run.entry.filter(|_| mark.is_violation() && !row.is_control).map(again);
    format!("{}{seen}{}", with_objectives(text, run), again.unwrap_or_default())
}

fn with_objectives(text: &str, run: &CalendarRun<'_>) -> String {
    let objectives = run.entry.iter().flat_map(|entry| &entry.line.objectives);
    let text = std::iter::once(text.trim_end_matches('.')).chain(objectives.map(String::as_str));
    let text = text.filter(|text| !text.is_empty()).map(|text| format!("{text}."));
    text.collect::<Vec<_>>().join(" ")
}

fn again(entry: &Entry) -> String {
    let rate = entry.line.replays.map(|rate| format!(" Its plan failed again in {rate}."));
    let shrunk = entry.line.shrunk.as_ref();
    let plan = shrunk.map(|it| format!(" The smallest plan that still fails: {}.", it.size));
    [rate, plan].into_iter().flatten().collect()
}

/// The news for the newest manual run, compared with earlier runs of its scenario.
pub(super) fn of_runs(columns: &[Column<'_>]) -> News {
    // Skip unfinished runs, so that they do not hide the last result.
    let is_over = |column: &Column<'_>| column.runs.iter().all(|run| run.mark != Mark::Open);
    let columns = &columns[..columns.iter().rposition(is_over).map_or(columns.len(), |at| at + 1)];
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
    let first = match of_mark(&row, newest.mark, &KnownFailures::default()) {
        Some(item) if !is_held => item,
        _ => Item {
            explanation: with_objectives(newest.headline(), newest),
            ..Item::of(Some(newest), Kind::Recovered, newest.mark, of_success(&row))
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
