//! Writes the faults of a plan as a program.

use std::collections::{BTreeMap, BTreeSet};

use whitewater_checker::internal::CrashPoint;

use super::words::{is_name, word_for};
use crate::engine::nemesis::{Statement, effects};

/// The program with these faults. Only the estimated times within a sequence are left out.
pub(crate) fn print(faults: &[Statement]) -> String {
    let mut lines = Vec::new();
    let mut sequences: BTreeMap<u32, Vec<&Statement>> = BTreeMap::new();
    for fault in faults {
        match &fault.stage {
            Some(stage) => sequences.entry(stage.sequence).or_default().push(fault),
            None => lines.push(format!("at {} {}", time(fault.at_ms), statement(fault))),
        }
    }
    lines.extend(sequences.values().flat_map(|faults| sequence(faults)));
    lines.into_iter().map(|line| line + "\n").collect()
}

fn sequence(faults: &[&Statement]) -> Vec<String> {
    let last_start = faults.iter().map(|it| it.stage_number()).max();
    // Faults that end with the sequence need no label.
    let end =
        faults.iter().filter_map(|it| it.kept_until()).max().filter(|it| Some(*it) > last_start);
    let stop = |at: usize| faults[at].kept_until().filter(|it| Some(*it) != end);
    let label = |at: usize| format!("f{}", (0..=at).filter_map(stop).count());
    let all = || 0..faults.len();
    let stages: BTreeSet<u32> =
        faults.iter().map(|it| it.stage_number()).chain(all().filter_map(stop)).collect();
    let mut lines = Vec::new();
    for stage in stages {
        let load = faults
            .iter()
            .filter(|it| it.stage_number() == stage)
            .filter_map(|it| it.load())
            .next_back();
        lines.extend(load.map(|load| format!("load {}", word_for(&load))));
        let mut statements = Vec::new();
        for at in all().filter(|at| faults[*at].stage_number() == stage) {
            statements.push(match (faults[at].kept_until(), stop(at)) {
                (None, _) => statement(faults[at]),
                (_, None) => format!("start {}", statement(faults[at])),
                (_, Some(_)) => format!("start {}: {}", label(at), statement(faults[at])),
            });
        }
        let stopped =
            Vec::from_iter(all().filter(|at| stop(*at) == Some(stage)).map(label)).join("+");
        match statements.first_mut() {
            _ if stopped.is_empty() => {}
            Some(first) => *first += &format!(" replacing {stopped}"),
            None => statements.push(format!("stop {stopped}")),
        }
        lines.extend(if statements.len() > 1 { block("parallel", statements) } else { statements });
    }
    let first = faults[0].stage.clone().unwrap_or_default();
    let name = first.name.filter(|it| is_name(it) && it != "at").map(|it| format!(" {it}"));
    let start_ms = faults[0].at_ms.saturating_sub(first.after_ms);
    block(&format!("sequence{} at {}", name.unwrap_or_default(), time(start_ms)), lines)
}

fn block(head: &str, lines: Vec<String>) -> Vec<String> {
    let indented = lines.into_iter().map(|line| format!("  {line}"));
    [format!("{head} {{")].into_iter().chain(indented).chain(["}".into()]).collect()
}

fn statement(fault: &Statement) -> String {
    let clause = |keyword: &str, ms: u64| (ms > 0).then(|| format!("{keyword} {}", time(ms)));
    let effect = effects::of_slug(&fault.fault).map_or(fault.fault.as_str(), |it| it.word);
    let nodes: Vec<String> = match fault.nodes.is_empty() {
        true => fault.roles().iter().map(word_for).collect(),
        false => fault.nodes.iter().map(|node| format!("n{node}")).collect(),
    };
    let stage = fault.stage.clone().unwrap_or_default();
    let mut words = vec![effect.to_owned()];
    words.extend((!nodes.is_empty()).then(|| nodes.join("+")));
    words.extend(fault.name.as_ref().map(|name| format!("named {name}")));
    words.extend(clause("after", stage.after_ms));
    if let Some(trigger) = fault.trigger {
        words.push(format!("on {}", word_for(&trigger.on)));
        words.extend(trigger.entries.map(|entries| entries.to_string()));
        if let Some(CrashPoint { step, side }) = &fault.step {
            words.push(format!("just-{} {} {}", word_for(side), step.call, step.file));
            words.extend(step.at_boot.then(|| "at-boot".into()));
        }
        words.extend(clause("within", trigger.within_ms));
        words.extend(clause("plus", trigger.after_ms));
        words.extend(trigger.injects_on_timeout.then(|| "anyway".into()));
    }
    words.extend(clause("for", fault.duration_ms));
    if let Some(until) = fault.until_failover {
        let writes = until.writes.map_or("write".into(), |count| format!("{count} writes"));
        words.push(format!("until {writes} within {}", time(until.within_ms)));
        words.extend(clause("plus", until.after_ms));
        words.extend((!until.is_required).then(|| "anyway".into()));
    }
    words.extend(clause("then", stage.wait_ms));
    let flags = [
        (fault.at_once, "at-once"),
        (fault.burst, "burst"),
        (fault.hits_same_node, "same-node"),
        (fault.optional, "optional"),
    ];
    words.extend(flags.into_iter().filter(|it| it.0).map(|it| it.1.into()));
    words.push(format!("pick {}", fault.pick));
    words.join(" ")
}

fn time(ms: u64) -> String {
    if ms < 1_000 { format!("{ms}ms") } else { format!("{}s", ms as f64 / 1e3) }
}
