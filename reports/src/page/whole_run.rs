//! The "Whole run" section. It has a static picture of faults, roles, latency and throughput for
//! viewers without JavaScript (mail, print), and the data from which the script draws every
//! operation.

use std::io::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use flate2::Compression;
use flate2::write::DeflateEncoder;
use serde_json::{Value, json};
use whitewater_checker::Verdict;
use whitewater_checker::internal::health::{Sign, sign_of};
use whitewater_checker::internal::timeline::Exemption;
use whitewater_checker::store::run_folder::VITALS;
use whitewater_checker::store::statistics::{NodeRoles, Operation, Outcome, percentile};
use whitewater_history::analysis::Finding;
use whitewater_history::event::{EventType, Process};
use whitewater_history::internal::SharedSort;

use crate::explanation::correlation::blocked_operation;
use crate::explanation::progress;
use crate::format::html::{Html, each, section as section_of, tag, text};
use crate::format::palette::fault_look;
use crate::format::words::{Clock, counted, duration, shortened, thousands};
use crate::load::{Run, event_words, read_events};
use crate::picture::drawing::{COLUMNS, Drawing, LEFT, RIGHT};
use crate::picture::ruler::Ruler;
use crate::picture::{Claim, faults_shown, kind, operations, with_claims};
use crate::story::{Story, words};

/// The static picture, the container for the interactive charts, and the legend.
pub(super) fn section(run: &Run, story: &Story<'_>, note: &str) -> Html {
    let is_violation = run.record.verdict == Verdict::Violation;
    let moment = if is_violation { "violation" } else { "moment" };
    let help = " · drag to zoom, double-click for the whole run, Ctrl + wheel";
    let signs = include_str!("../../templates/legend.html").replace("{moment}", moment);
    // A standalone history has no roles, so it only needs the first four legend entries.
    let signs = signs.lines().take(if run.is_history() { 4 } else { usize::MAX });
    let signs = signs.map(|sign| Html::drawn(sign.to_owned()));
    let inside = [
        tag("div#static-run.scroll", draw(run, story)),
        Html::drawn(include_str!("../../templates/explorer.html").to_owned()),
        each("ul.legend", signs).with("aria-label", "Legend"),
    ];
    let note = Html::from([text(note), tag("span.script", help)]);
    section_of("run", "Whole run", note, tag("div.card", inside))
}

/// The embedded data for the script: the encoded operations, and JSON with names, faults, roles and
/// marks.
pub(super) fn data(run: &Run, story: &Story<'_>, columns: &str, count: usize) -> Html {
    let recording = &run.recording;
    let clock = Clock(run.record.origin_ns);
    // Round to microseconds to keep the page small.
    let seconds = |time_ns: u64| (clock.seconds(time_ns) * 1e6).round() / 1e6;
    let faults = run.statistics.in_force().map(|(fault, (from, to))| {
        json!({
            "id": fault.id, "kind": fault.kind, "class": fault_look(fault.scope()).0,
            "name": fault.name, "nodes": fault.nodes, "from": seconds(from), "to": seconds(to),
        })
    });
    let faults: Vec<Value> = faults.collect();
    let nodes = &run.statistics.nodes;
    let lanes: Vec<Value> = nodes
        .iter()
        .map(|roles| json!({ "node": roles.node, "spans": spans(roles, nodes, seconds) }))
        .collect();
    let marks = story.finding.and_then(|finding| {
        let blocked = blocked_operation(finding);
        let took = blocked.and_then(|one| {
            Some(one.completed_at_ns? - one.invoked_at_ns.min(one.completed_at_ns?))
        });
        Some(json!({
            "at": seconds(finding.at_ns?), "name": words(&finding.anomaly),
            "until": finding.until_ns.map(seconds),
            "from": blocked.map(|one| seconds(one.invoked_at_ns)),
            "latency": took.map(|ns| ns as f64 / 1e6),
        }))
    });
    let witness = story.witnessed().map_or(&[][..], operations).iter();
    let witness: Vec<Value> = witness
        .map(|it| json!([it.process, seconds(it.invoked_at_ns), it.label, it.text]))
        .collect();
    let meta = json!({
        "count": count,
        "first": clock.seconds(recording.first_ns),
        "from": seconds(recording.first_ns).min(0.0),
        "to": seconds(recording.last_ns),
        "functions": recording.functions,
        "keys": recording.keys,
        "nodes": recording.nodes,
        "faults": faults,
        "exemptions": Vec::from_iter(exemptions(story).iter().map(|it| json!([seconds(it.from_ns), seconds(it.to_ns), progress::reason(it)]))),
        "lanes": lanes,
        "mark": marks,
        "witness": witness,
        "tooltips": tooltips(run, story.witnessed().or(story.finding), seconds),
    });
    // Inside a script element, `<` could end the element or open a comment. In JSON it occurs only
    // in strings, where the escape is equivalent.
    let meta = meta.to_string().replace('<', "\\u003c");
    Html::drawn(format!(
        "<script type=\"application/json\" id=\"meta\">{meta}</script>\n\
         <script type=\"application/octet-stream\" id=\"columns\">{columns}</script>"
    ))
}

/// The periods in which progress was not required.
fn exemptions<'a>(story: &'a Story<'_>) -> &'a [Exemption] {
    story.progress.as_ref().map_or(&[], |it| &it.exemptions)
}

/// Each span as `[from, to, kind, term]`.
fn spans(roles: &NodeRoles, all: &[NodeRoles], seconds: impl Fn(u64) -> f64) -> Vec<Value> {
    with_claims(roles, all)
        .into_iter()
        .map(|(span, claim)| {
            let kind = match (kind(&span), claim) {
                ("leader", Claim::Stale) => "stale",
                ("leader", Claim::Rival) => "rival",
                (kind, _) => kind,
            };
            json!([seconds(span.start_ns), seconds(span.end_ns), kind, span.term])
        })
        .collect()
}

/// The completions on the violating key near the violation, as `[process, end, text]`, for
/// tooltips. The encoded operations carry no values.
fn tooltips(run: &Run, finding: Option<&Finding>, seconds: impl Fn(u64) -> f64) -> Vec<Value> {
    /// Keep only this many, so that a hot key does not inflate the page.
    const TOOLTIPS_MAX: usize = 3_000;
    const WORDS_MAX: usize = 120;
    let finding = finding.filter(|finding| finding.key.is_some());
    let Some((finding, at_ns)) = finding.and_then(|it| Some((it, it.at_ns?))) else {
        return Vec::new();
    };
    let window = (at_ns.saturating_sub(VIOLATION_REACH_NS), at_ns + VIOLATION_REACH_NS);
    let mut entries = Vec::new();
    read_events(&run.folder, window, |event, _| match event.process {
        Process::Client(process) if event.kind != EventType::Invoke && event.key == finding.key => {
            entries.push((event.time_ns, process, shortened(&event_words(&event), WORDS_MAX)));
        }
        _ => {}
    });
    entries.order_by_key(|(end_ns, ..)| end_ns.abs_diff(at_ns));
    entries.truncate(TOOLTIPS_MAX);
    entries
        .iter()
        .map(|(end_ns, process, words)| json!([process, seconds(*end_ns), words]))
        .collect()
}

/// The decades of the latency axis, from 0.1 ms to 10 s. Values outside are clamped.
const DECADES_NS: [u64; 5] = [100_000, 1_000_000, 10_000_000, 100_000_000, 1_000_000_000];
const DECADE_HEIGHT: f64 = 24.0;
const RATE_HEIGHT: f64 = 84.0;
/// The number of time bins. Each is 4 px wide, so that single bars are visible.
const BINS: usize = 246;
const BIN: f64 = (RIGHT - LEFT) / BINS as f64;
/// The maximum number of faults drawn.
const FAULTS_MAX: usize = 200;

fn window(run: &Run) -> (u64, u64) {
    let from_ns = run.record.origin_ns.min(run.recording.first_ns);
    (from_ns, run.recording.last_ns.max(from_ns + 1))
}

/// The section with each vital sign over the whole run. It is folded, unless one of them has a finding.
pub(super) fn vital_signs(run: &Run) -> Option<Html> {
    run.vitals.first()?;
    let ruler = Ruler::plain(window(run), COLUMNS);
    let faults = faults_shown(&run.statistics, &ruler, FAULTS_MAX);
    let mut drawing = Drawing::new(&ruler, Clock(run.record.origin_ns), &faults);
    let findings = || run.record.analysis.checks.iter().flat_map(|it| &it.findings);
    for sign in Sign::ALL {
        let own = findings().find(|it| sign_of(&it.anomaly) == Some(sign));
        drawing.vitals(&run.vitals, sign, own.map_or(&[], |it| &it.nodes));
    }
    let description =
        format!("What each node held and did, beside the faults. {VITALS} contains the same data.");
    let picture =
        tag("div.card.scroll", drawing.finish("vitals-picture", "Vital signs", &description));
    let inside = match findings().any(|it| sign_of(&it.anomaly).is_some()) {
        true => picture,
        false => tag(
            "details",
            [tag("summary", "descriptors, threads, memory, data, traffic and logging"), picture],
        ),
    };
    Some(section_of("vitals", "Vital signs", "one curve for each process", inside))
}

fn draw(run: &Run, story: &Story<'_>) -> Html {
    let window = window(run);
    let ruler = Ruler::plain(window, COLUMNS);
    let faults = faults_shown(&run.statistics, &ruler, FAULTS_MAX);
    let mut drawing = Drawing::new(&ruler, Clock(run.record.origin_ns), &faults);
    drawing.nodes(run.statistics.nodes.iter(), &run.statistics.nodes);
    drawing.exemptions(exemptions(story));
    latency(&mut drawing, run, window);
    rate(&mut drawing, run, window);
    let is_violation = run.record.verdict == Verdict::Violation;
    let at_ns = story.finding.and_then(|finding| finding.at_ns);
    drawing.moment(at_ns, if is_violation { " · violation" } else { "" });
    let description = "Faults, the role and term of each node, latency and operations per second over the run. \
         The tables on this page contain the same data.";
    drawing.finish("run-picture", "The whole run", description)
}

/// The bin in which an operation ended.
fn bin(operation: &Operation, (from_ns, to_ns): (u64, u64)) -> usize {
    let end = operation.completed_at_ns.unwrap_or(operation.invoked_at_ns);
    let share = end.saturating_sub(from_ns) as f64 / (to_ns - from_ns) as f64;
    ((share * BINS as f64) as usize).min(BINS - 1)
}

/// Draws the p50 and p99 latency of successful operations per bin, on a logarithmic axis.
fn latency(drawing: &mut Drawing<'_>, run: &Run, window: (u64, u64)) {
    let mut bins = vec![Vec::new(); BINS];
    for operation in run.recording.operations.iter().filter(|one| one.outcome == Outcome::Ok) {
        bins[bin(operation, window)].extend(operation.latency_ns());
    }
    drawing.svg.text("minor", LEFT - 14.0, drawing.y + 14.0, "end", "p50, p99");
    let decades = DECADES_NS.len() as f64;
    drawing.y += DECADE_HEIGHT * decades;
    let (svg, bottom) = (&mut drawing.svg, drawing.y);
    let height = |ns: u64| (ns as f64 / DECADES_NS[0] as f64).log10().clamp(0.0, decades);
    let y = |ns: u64| bottom - DECADE_HEIGHT * height(ns);
    for ns in DECADES_NS {
        svg.line("grid", (LEFT, y(ns)), (RIGHT, y(ns)));
        svg.text("axis", LEFT - 14.0, y(ns) + 4.0, "end", &duration(ns));
    }
    for (class, percent) in [("tail", 99), ("median", 50)] {
        let points = bins.iter_mut().enumerate().map(|(index, bin)| {
            Some((LEFT + BIN * (index as f64 + 0.5), y(percentile(bin, percent)?)))
        });
        svg.curve(class, points);
    }
    drawing.y += 10.0;
}

/// Draws operations per second, stacked from the bottom: ok, rejected, unknown.
fn rate(drawing: &mut Drawing<'_>, run: &Run, (from_ns, to_ns): (u64, u64)) {
    let mut bins = vec![[0u32; 3]; BINS];
    for operation in &run.recording.operations {
        bins[bin(operation, (from_ns, to_ns))][operation.outcome as usize] += 1;
    }
    let most = f64::from(bins.iter().map(|bin| bin.iter().sum::<u32>()).max().unwrap_or(0).max(1));
    let bin_s = (to_ns - from_ns) as f64 / BINS as f64 / 1e9;
    drawing.name("operations", &format!("up to {:.0}/s", most / bin_s));
    drawing.y += RATE_HEIGHT;
    for (index, bin) in bins.iter().enumerate() {
        let mut y = drawing.y;
        for (class, count) in ["rate-ok", "rate-fail", "rate-info"].into_iter().zip(bin) {
            let height = RATE_HEIGHT * f64::from(*count) / most;
            y -= height;
            if *count > 0 {
                drawing.svg.rect(class, LEFT + BIN * index as f64, y, BIN + 0.3, height);
            }
        }
    }
}

/// The maximum number of embedded operations. 300,000 take about 2.3 MB, which keeps a report below
/// 5 MB and draws quickly.
const OPERATIONS_MAX: usize = 300_000;
/// All operations within this time of a violation are embedded.
const VIOLATION_REACH_NS: u64 = 5_000_000_000;

/// Encodes the operations as deflated columns of varints, in base64. Returns the data, the number
/// of operations in it, and a caption.
///
/// Columns compress much better than records, and the script reads them directly into typed arrays.
/// The columns are:
///
/// 1. invocation time, in microseconds after the previous one (varint)
/// 2. latency in microseconds, or 0 if it never completed (varint)
/// 3. client process (varint)
/// 4. function × 4 + outcome (byte): 0 ok, 1 fail, 2 info, 3 info that never completed
/// 5. key + 1, or 0 for none (varint)
/// 6. node + 1, or 0 for none (byte)
/// 7. the number of operations that this one represents (varint)
pub(super) fn encode(run: &Run, finding: Option<&Finding>) -> (String, usize, String) {
    let operations = &run.recording.operations;
    let (shown, stands_for) = select(operations, finding.and_then(|finding| finding.at_ns));
    let (all, count) = (operations.len() as u64, shown.len());
    let note = match stands_for {
        1 => format!("all {} on one time axis", counted(all, "operation")),
        _ => format!(
            "{} of {} operations: all unknown outcomes, and 1 in {stands_for} of the others",
            thousands(count as u64),
            thousands(all)
        ),
    };
    let bytes = columns(&shown, run.recording.first_ns);
    (STANDARD.encode(deflated(&bytes)), count, note)
}

/// Samples the operations, giving each a weight. Those with an unknown outcome or near the
/// violation are always kept. Of the rest, one in `n` is kept, and `n` is the second return value.
fn select(operations: &[Operation], at_ns: Option<u64>) -> (Vec<(&Operation, u64)>, u64) {
    let is_own = |one: &Operation, reach_ns: u64| {
        let is_near = |at_ns: u64| one.invoked_at_ns.abs_diff(at_ns) <= reach_ns;
        one.outcome == Outcome::Info || at_ns.is_some_and(is_near)
    };
    let own = |reach_ns: u64| operations.iter().filter(|one| is_own(one, reach_ns)).count();
    let all_fit = operations.len() <= OPERATIONS_MAX;
    let mut reaches = (0..8).map(|halved| VIOLATION_REACH_NS >> halved);
    let reach_ns = reaches.find(|reach_ns| all_fit || own(*reach_ns) <= OPERATIONS_MAX / 2);
    let reach_ns = reach_ns.unwrap_or_default();
    let (own, room) = (own(reach_ns), OPERATIONS_MAX.saturating_sub(own(reach_ns)).max(1_000));
    let step = if all_fit { 1 } else { (operations.len() - own).div_ceil(room).max(1) as u64 };
    let mut others = 0;
    let choose = |one| {
        if is_own(one, reach_ns) {
            return Some((one, 1));
        }
        others += 1;
        (others % step == 0).then_some((one, step))
    };
    (operations.iter().filter_map(choose).collect(), step)
}

fn columns(operations: &[(&Operation, u64)], first_ns: u64) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(operations.len() * 12);
    let mut last = 0;
    for (operation, _) in operations {
        let time = operation.invoked_at_ns.saturating_sub(first_ns) / 1000;
        varint(&mut bytes, time - last);
        last = time;
    }
    let latency = |one: &Operation| one.latency_ns().unwrap_or(0) / 1000;
    operations.iter().for_each(|(one, _)| varint(&mut bytes, latency(one)));
    operations.iter().for_each(|(one, _)| varint(&mut bytes, one.process));
    for (operation, _) in operations {
        let outcome = match (operation.outcome, operation.completed_at_ns) {
            (Outcome::Ok, _) => 0,
            (Outcome::Fail, _) => 1,
            (Outcome::Info, Some(_)) => 2,
            (Outcome::Info, None) => 3,
        };
        bytes.push(u8::try_from(operation.function.min(63) * 4 + outcome).unwrap_or(u8::MAX));
    }
    let key = |one: &Operation| one.key.map_or(0, |key| u64::from(key) + 1);
    operations.iter().for_each(|(one, _)| varint(&mut bytes, key(one)));
    let node = |node: u16| u8::try_from(node + 1).unwrap_or(u8::MAX);
    bytes.extend(operations.iter().map(|(one, _)| one.node.map_or(0, node)));
    operations.iter().for_each(|(_, stands_for)| varint(&mut bytes, *stands_for));
    bytes
}

fn varint(bytes: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        bytes.push((value & 0x7f) as u8 | 0x80);
        value >>= 7;
    }
    bytes.push(value as u8);
}

fn deflated(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = DeflateEncoder::new(Vec::new(), Compression::new(7));
    // Writing to a vector cannot fail.
    encoder.write_all(bytes).and_then(|()| encoder.finish()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use whitewater_checker::store::statistics::Recording;

    use super::*;

    fn operation(at_ns: u64, outcome: Outcome) -> Operation {
        Operation {
            process: 300,
            invoked_at_ns: at_ns,
            completed_at_ns: Some(at_ns + 5_000_000),
            key: Some(0),
            function: 1,
            node: None,
            outcome,
        }
    }

    #[test]
    fn columns_are_stored_consecutively() {
        let (one, two) = (operation(1_000_000, Outcome::Ok), operation(1_130_000, Outcome::Fail));
        let bytes = columns(&[(&one, 1), (&two, 3)], 1_000_000);
        let expected = [
            &[0, 0x82, 0x01][..],      // 0 µs, then 130 µs later
            &[0x88, 0x27, 0x88, 0x27], // 5,000 µs each
            &[0xac, 0x02, 0xac, 0x02], // process 300
            &[4, 5],                   // function 1: ok, fail
            &[1, 1],                   // key 0
            &[0, 0],                   // no node
            &[1, 3],                   // weights 1 and 3
        ];
        assert_eq!(bytes, expected.concat());
    }

    #[test]
    fn unknown_outcomes_and_the_violation_are_never_left_out() {
        let count = OPERATIONS_MAX as u64 + 50_000;
        let outcome = |index| if index % 1_000 == 0 { Outcome::Info } else { Outcome::Ok };
        let operations: Vec<Operation> =
            (0..count).map(|index| operation(index * 100_000, outcome(index))).collect();
        let (shown, step) = select(&operations, Some(20_000_000_000));
        assert!(shown.len() <= OPERATIONS_MAX && step == 2, "{} kept, {step}", shown.len());
        let must = |one: &Operation| {
            let is_near = one.invoked_at_ns.abs_diff(20_000_000_000) <= VIOLATION_REACH_NS;
            is_near || one.outcome == Outcome::Info
        };
        let own = shown.iter().filter(|(_, stands_for)| *stands_for == 1);
        assert_eq!(own.count(), operations.iter().filter(|one| must(one)).count());
        // The weights add up to the total, in the whole run and in any part of it.
        let sum = |shown: &[(&Operation, u64)]| shown.iter().map(|it| it.1).sum::<u64>();
        assert!(count - sum(&shown) < step, "{}", sum(&shown));
        let late = shown.partition_point(|(one, _)| one.invoked_at_ns < 30_000_000_000);
        assert!(sum(&shown[late..]).abs_diff(50_000) < 100, "{}", sum(&shown[late..]));
    }

    #[test]
    fn a_million_operations_stay_small() {
        let mut seed = 7u64;
        let mut noise = |bound: u64| {
            seed = seed
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            (seed >> 33) % bound
        };
        let operations: Vec<Operation> = (0..1_000_000u64)
            .map(|index| {
                let at_ns = index * 60_000 + noise(60_000);
                let outcome =
                    [Outcome::Ok, Outcome::Ok, Outcome::Ok, Outcome::Fail][noise(4) as usize];
                Operation {
                    process: noise(50),
                    completed_at_ns: Some(at_ns + 800_000 + noise(9_000_000)),
                    key: Some(noise(10_000) as u32),
                    node: Some(noise(5) as u16),
                    ..operation(at_ns, outcome)
                }
            })
            .collect();
        let run = Run {
            recording: Recording {
                last_ns: operations.last().map_or(0, |operation| operation.invoked_at_ns),
                operations,
                ..Recording::default()
            },
            ..Run::default()
        };
        let finding = Finding { at_ns: Some(30_000_000_000), ..Finding::default() };
        let (columns, count, _) = encode(&run, Some(&finding));
        assert!((OPERATIONS_MAX / 2..=OPERATIONS_MAX).contains(&count));
        // The rest of a page takes 0.3 MB.
        assert!(columns.len() < 4_700_000, "{} bytes", columns.len());
    }
}
