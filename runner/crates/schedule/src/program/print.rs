//! Writes the faults of a plan as a program.

use whitewater_checker::internal::CrashPoint;

use super::words::{is_name, word_for};
use crate::nemesis::{Block, Sequence, Statement, Step, effects};

/// The program with these faults. Only the estimated times within a sequence are left out.
pub fn print(faults: &[Statement], program: &[Step]) -> String {
    let mut lines = Vec::new();
    for block in Block::all(faults, program) {
        let (start_ms, Block { mut step, faults }) = (block.start_ms(), block);
        let printer = Printer::new(&faults, &step, Times::Exact);
        if let Step::Sequence(sequence) = &mut step {
            sequence.at_ms = Some(start_ms);
            lines.extend(printer.step(&step));
        } else {
            lines.extend(printer.steps(step.children()));
        }
    }
    lines.into_iter().map(|line| line + "\n").collect()
}

/// How a statement's times and random choices are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Times {
    Exact,
    /// As ranges around the times, and without the choices, so that each seed draws its own.
    Ranges,
}

/// The lines inside a block.
pub fn body(Block { faults, step }: &Block, times: Times) -> Vec<String> {
    Printer::new(faults, step, times).steps(step.children())
}

struct Printer<'a> {
    times: Times,
    faults: &'a [Statement],
    /// The faults that are stopped. Those that end with their sequence need no label.
    labelled: Vec<u32>,
}

impl<'a> Printer<'a> {
    fn new(faults: &'a [Statement], step: &Step, times: Times) -> Self {
        Self { times, faults, labelled: step.walk().filter_map(Step::stopped).collect() }
    }

    fn label(&self, id: u32) -> Option<String> {
        self.labelled.iter().position(|it| *it == id).map(|at| format!("f{}", at + 1))
    }

    fn steps(&self, steps: &[Step]) -> Vec<String> {
        steps.iter().flat_map(|it| self.step(it)).collect()
    }

    fn step(&self, step: &Step) -> Vec<String> {
        let mut inner = self.steps(step.children());
        match step {
            Step::Do(id) => self.line(*id, ""),
            Step::Stop(id) => Vec::from_iter(self.label(*id).map(|it| format!("stop {it}"))),
            Step::Series(_) => block("repeat 1", inner),
            Step::Parallel(steps) => {
                let stopped =
                    Vec::from_iter(steps.iter().map_while(|it| self.label(it.stopped()?)));
                match steps[stopped.len()..] {
                    [] => vec![format!("stop {}", stopped.join("+"))],
                    [Step::Do(_)] if stopped.is_empty() => inner,
                    [Step::Do(id)] => self.line(id, &format!(" replacing {}", stopped.join("+"))),
                    _ => block("parallel", inner),
                }
            }
            Step::Meanwhile(_) => {
                let prefix = |it: &String| if it.starts_with("load ") { "" } else { "meanwhile " };
                inner.iter().map(|it| format!("{}{it}", prefix(it))).collect()
            }
            Step::Sequence(Sequence { name, at_ms, before_ms, at_once, new_roles, .. }) => {
                let mut head = vec!["sequence".to_owned()];
                head.extend(name.clone().filter(|it| is_name(it) && it != "at"));
                head.extend(at_ms.map(|it| format!("at {}", time(it))));
                head.extend(
                    before_ms.filter(|_| at_ms.is_some()).map(|it| format!("before {}", time(it))),
                );
                head.extend(at_once.then(|| "(at-once)".into()));
                head.extend(new_roles.then(|| "(new-roles)".into()));
                block(&head.join(" "), inner)
            }
            Step::At { at_ms, steps } => {
                if steps.len() > 1 || ["load ", "at "].iter().any(|it| inner[0].starts_with(it)) {
                    inner = block("repeat 1", inner);
                }
                inner[0].insert_str(0, &format!("at {} ", time(*at_ms)));
                inner
            }
        }
    }

    fn line(&self, id: u32, ending: &str) -> Vec<String> {
        let Some(fault) = self.faults.iter().find(|it| it.id == id) else { return Vec::new() };
        let start = if fault.is_started { "start " } else { "" };
        let label = self.label(id).map(|it| it + ": ").unwrap_or_default();
        let load = fault.load.map(|it| format!("load {}", word_for(&it)));
        load.into_iter()
            .chain([format!("{start}{label}{}{ending}", statement(fault, self.times))])
            .collect()
    }
}

pub fn block(head: &str, lines: Vec<String>) -> Vec<String> {
    let indented = lines.into_iter().map(|line| format!("  {line}"));
    [format!("{head} {{")].into_iter().chain(indented).chain(["}".into()]).collect()
}

fn statement(fault: &Statement, times: Times) -> String {
    let clause = |keyword: &str, ms: u64| match times {
        _ if ms == 0 => None,
        Times::Ranges if keyword != "within" => {
            Some(format!("{keyword} {}..{}ms", ms - ms / 3, ms + ms.div_ceil(2)))
        }
        _ => Some(format!("{keyword} {}", time(ms))),
    };
    let effect = effects::of_slug(&fault.fault).map_or(fault.fault.as_str(), |it| it.word);
    let nodes = Vec::from_iter(
        fault.roles.iter().map(word_for).chain(fault.nodes.iter().map(|node| format!("n{node}"))),
    );
    let mut words = vec![effect.to_owned()];
    words.extend((!nodes.is_empty()).then(|| nodes.join("+")));
    words.extend(fault.name.as_ref().map(|name| format!("named {name}")));
    words.extend(fault.by_ms.and_then(|it| clause("by", it)));
    words.extend(clause("after", fault.after_ms));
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
    words.extend(clause("then", fault.then_ms));
    words.extend(clause("rest", fault.rest_ms));
    let flags = [
        (fault.at_once, "at-once"),
        (fault.burst, "burst"),
        (fault.hits_same_node, "same-node"),
        (fault.optional, "optional"),
    ];
    words.extend(flags.into_iter().filter(|it| it.0).map(|it| it.1.into()));
    words.extend((times == Times::Exact).then(|| format!("pick {}", fault.pick)));
    words.join(" ")
}

fn time(ms: u64) -> String {
    if ms < 1_000 { format!("{ms}ms") } else { format!("{}s", ms as f64 / 1e3) }
}
