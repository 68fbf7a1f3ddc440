//! The costs of a deterministic comparison: what became worse, by how much, and after which fault.

use whitewater_checker::internal::costs::{ComparedCost, ComparedCosts, Unit};
use whitewater_checker::internal::health::Sign;
use whitewater_checker::store::comparison::PAIRS_MIN;
use whitewater_checker::store::run_folder::comparison::MeasureResult;

use super::{percent, signed, word_of};
use crate::format::html::{Html, num, section, some, table, tag, td, tr};
use crate::format::words::{counted, duration, listed};

const WARNINGS_SHOWN: usize = 3;
/// A rarer warning may be missing from A by chance.
const WARNING_LINES_MIN: u64 = 10;
/// A fault with a smaller share of a rise says little about its cause.
const SHARE_MIN: f64 = 0.25;

/// The cost with the largest change of this kind, such as `B is worse in restart time, from 30 ms to 2.03 s (68 times)`.
pub(super) fn headline(costs: &ComparedCosts, word: MeasureResult) -> Option<String> {
    let all = Vec::from_iter(costs.with(word));
    let (it, adjective) = match word {
        MeasureResult::Better => (all.last()?, "better"),
        _ => (all.first()?, "worse"),
    };
    let [name, a, b, change, _] = cells(it);
    let more =
        (all.len() > 1).then(|| format!(", and in {}", counted(all.len() as u64 - 1, "more cost")));
    Some(format!(
        "B is {adjective} in {name}, from {a} to {b} ({change}){}",
        more.unwrap_or_default()
    ))
}

/// The name, both values, the change and the result.
pub(super) fn cells(it: &ComparedCost) -> [String; 5] {
    let [a, b] = [it.a, it.b].map(|value| match it.unit {
        Unit::Count => Sign::Syncs.format((value * 100.0).round() / 100.0),
        Unit::Bytes => Sign::Sent.format(value.round()),
        Unit::Nanoseconds => duration(value as u64),
        Unit::Fraction => percent(value),
    });
    let change = match it.b / it.a {
        _ if a == b => "0 %".into(),
        ratio @ ..2.0 => format!("{} %", signed(ratio - 1.0)),
        ratio @ ..1000.0 => format!("{ratio:.1} times"),
        _ => "new".into(),
    };
    [it.name.replace('-', " "), a, b, change, word_of(it.word).1.into()]
}

/// The costs that are not the same.
pub(super) fn notable(costs: &ComparedCosts) -> impl Iterator<Item = &ComparedCost> {
    [MeasureResult::Worse, MeasureResult::CantTell, MeasureResult::Better]
        .into_iter()
        .flat_map(|it| costs.with(it))
}

/// Where the rises came from, and what was compared.
pub(super) fn sentences(costs: &ComparedCosts) -> Vec<String> {
    let mut all = Vec::from_iter(costs.with(MeasureResult::Worse).filter_map(|it| {
        let (fault, share) = it.after.as_ref().filter(|it| it.1 >= SHARE_MIN)?;
        Some(format!(
            "{:.0} % of the rise in {} came during or after “{fault}”.",
            share * 100.0,
            cells(it)[0]
        ))
    }));
    let warnings =
        costs.new_warnings.iter().filter(|it| it.1 >= WARNING_LINES_MIN).take(WARNINGS_SHOWN);
    all.extend(warnings.map(|(kind, lines)| {
        format!("Only B logged this, in {}: “{kind}”.", counted(*lines, "line"))
    }));
    let same = costs.with(MeasureResult::Same).count();
    let left_out = Vec::from_iter(costs.left_out.iter().map(|it| it.replace('-', " ")));
    match costs.compared.len() {
        0 => all.push(format!(
            "No cost was compared, because that takes {PAIRS_MIN} pairs without a violation."
        )),
        count => {
            all.push(format!("{same} of {count} costs are the same within their margins."));
            all.extend((!left_out.is_empty()).then(|| {
                format!("Not compared, because too few runs measured it: {}.", listed(&left_out))
            }));
        }
    }
    all
}

pub(super) fn page_section(costs: &ComparedCosts) -> Html {
    let row = |it: &ComparedCost| {
        let [name, a, b, change, word] = cells(it);
        let (margin, mark) =
            (num(percent(it.margin)), tag(&format!("b.mark.{}", word_of(it.word).0), word));
        let rise = |(_, (a, b)): &(&u32, &(f64, f64))| (b - a) / (a + it.a + it.b);
        let worst = it
            .pairs
            .iter()
            .filter(|_| it.word == MeasureResult::Worse)
            .max_by(|one, other| rise(one).total_cmp(&rise(other)));
        let worst = td(worst.map(|it| format!("most in plan {}", it.0)).unwrap_or_default());
        tr([
            tag("th", name).with("scope", "row"),
            num(a),
            num(b),
            num(change),
            margin,
            tag("td.nowrap", mark),
            worst,
        ])
    };
    let rows = notable(costs).chain(costs.with(MeasureResult::Same)).map(row);
    let notes = sentences(costs).into_iter().map(|it| tag("p.note", it)).collect();
    let rows = some("div.scroll", table("table.measures", "cost|>A|>B|>change|>margin||", rows));
    section(
        "costs",
        "Costs",
        "counts and virtual times, which do not depend on the machine's load",
        tag("div.card", [notes, rows]),
    )
}
