//! Turns an anomaly into a finding: its name, a sentence for each edge, and its witness.

use std::collections::BTreeSet;

use super::anomaly::Anomaly;
use super::cycle::{Cycle, CycleStep, CycleTransaction, Edge, EdgeKind};
use super::decide::Link;
use super::dependencies::Cause;
use super::input::{StepId, Transactions};
use super::level::{Isolation, Level, Timing};
use super::reads::Observations;
use crate::analysis::legacy::cycle_line;
use crate::analysis::{Finding, OperationId, Witness, WitnessFile, WitnessNote, WitnessOperation};
use crate::history::{Function, NEVER_NS, Operation, Value};
use crate::linear::witness::words::{self, capital, duration, gap_ns, listed, shortened};
use crate::numbers::grouped;

/// A transaction with more steps is shown with only those that the anomaly involves.
const STEPS_MAX: usize = 32;

/// The most edges that an explanation spells out.
const EDGES_MAX: usize = 3;

/// The most transactions in a witness.
const MEMBERS_MAX: u32 = 1000;

/// The transactions of one finding.
struct Story<'a, 'h> {
    all: &'a Transactions<'h>,
    /// The transactions that are shown, in ascending order.
    members: Vec<u32>,
    /// For a garbage read, the writers of everything else that its transaction read. They are only
    /// in the witness file.
    sources: Vec<u32>,
    /// The steps that the anomaly involves. Their transactions and those of `links` are essential.
    steps: Vec<StepId>,
    links: Vec<Link>,
}

/// Explains a cycle. `all` is a minimal set of transactions that violates `level`.
pub(super) fn cycle(
    all: &Transactions<'_>,
    seen: &Observations,
    links: &[Link],
    level: Level,
) -> Finding {
    let (name, headline) = cycle_class(links, level);
    if all.len() > MEMBERS_MAX {
        let explanation = format!(
            "The shortest cycle that was found has {} transactions, which is too many to list. {}",
            grouped(links.len() as u64),
            violated(&name, level),
        );
        return Finding::new(&name, &headline, explanation);
    }
    let steps = links.iter().flat_map(|link| ends(all, link.cause)).flatten().collect();
    let members = (0..all.len()).collect();
    let story = Story { all, members, sources: Vec::new(), steps, links: links.to_vec() };
    let reasons: Vec<String> = links.iter().map(|link| story.reason(link, Some(seen))).collect();
    let labels = links.iter().chain(links.first()).map(|link| story.label(link.from));
    let path = shortened(&labels.collect::<Vec<_>>().join(" → "));
    let mut sentences = vec![match links.len() {
        ..=EDGES_MAX => format!("{}. This gives the cycle {path}.", capital(&reasons.join("; "))),
        count => format!("Each of these {count} transactions must come before the next: {path}."),
    }];
    let is_inferred = |link: &Link| match link.cause {
        Cause::Missed(read, _) => {
            let step = all.step(read);
            all.is_register(step.key) && step.value != Value::NIL
        }
        cause => matches!(cause, Cause::Inferred(..)),
    };
    if links.iter().any(is_inferred) {
        let assumption = "No read shows the order of these writes, but every order gives a cycle.";
        sentences.push(assumption.to_owned());
    }
    story.finding((&name, &headline), sentences.join(" "), reasons, level)
}

/// The name and the headline of a cycle. `level` is a weakest violated level, so it shows which
/// edges the cycle needs.
fn cycle_class(links: &[Link], level: Level) -> (String, String) {
    let misses = links.iter().filter(|link| matches!(link.cause, Cause::Missed(..))).count();
    let (name, what) = match level.isolation() {
        Isolation::Uncommitted => ("G0", "The writes of transactions took effect"),
        Isolation::Committed => ("G1c", "Transactions saw or overwrote each other's writes"),
        Isolation::Snapshot if misses <= 1 => ("G-single", "A transaction missed a write"),
        Isolation::Snapshot => ("G-nonadjacent", "Transactions saw writes"),
        Isolation::Serial => ("G2-item", "Transactions missed each other's writes"),
    };
    let (suffix, how) = match (level.timing(), name) {
        (Timing::Any, "G-single") => ("", "of a transaction that it depends on"),
        (Timing::Any, "G1c") => ("", "in a circle"),
        (Timing::Any, "G2-item") => ("", "in a way that no serial order allows"),
        (Timing::Any, _) => ("", "in contradictory orders"),
        (Timing::Session, "G-single") => ("-process", "that precedes it in a client's order"),
        (Timing::Session, _) => ("-process", "in an order that contradicts a client's order"),
        (Timing::RealTime, "G-single") => ("-realtime", "that precedes it in real time"),
        (Timing::RealTime, _) => ("-realtime", "in an order that contradicts real time"),
    };
    (format!("{name}{suffix}"), format!("{what} {how}."))
}

/// Explains a direct anomaly, which violates `level` and all stronger levels.
pub(super) fn direct(all: &Transactions<'_>, anomaly: Anomaly, level: Level) -> Finding {
    let story = Story::of_anomaly(all, anomaly);
    let reasons = story.links.iter().map(|link| story.reason(link, None)).collect();
    let explanation = story.describe(anomaly);
    let mut finding =
        story.finding((anomaly.class().1, headline(anomaly)), explanation, reasons, level);
    if let (Anomaly::Garbage { .. }, Some(witness)) = (anomaly, &mut finding.witness) {
        // The writers of everything else that this transaction read are in the file.
        witness.file.note.is_start_open = false;
    }
    finding
}

/// The last sentence of an explanation.
fn violated(name: &str, level: Level) -> String {
    let levels = match level {
        Level::RepeatableRead | Level::Serializable => "repeatable-read, serializable".to_owned(),
        Level::SnapshotIsolation => format!("{level}, repeatable-read"),
        _ => level.to_string(),
    };
    format!("This anomaly, {name}, violates {levels} and all stronger levels.")
}

fn headline(anomaly: Anomaly) -> &'static str {
    match anomaly {
        Anomaly::Garbage { .. } => "A transaction read a value that nobody wrote.",
        Anomaly::Duplicate { .. } => "An element was appended once, but is in a list twice.",
        Anomaly::Future { .. } => "A transaction read its own write before making it.",
        Anomaly::Internal { .. } => "A transaction did not read its own writes.",
        Anomaly::Aborted { .. } => "A transaction read a write of an aborted transaction.",
        Anomaly::DirtyUpdate { .. } => "A committed append builds on an aborted one.",
        Anomaly::Intermediate { .. } => "A transaction read an intermediate write of another.",
        Anomaly::Incompatible { .. } => "Two reads disagree about the order of a list.",
        Anomaly::Reordered { .. } => "A list has a transaction's appends out of order.",
        Anomaly::NonRepeatable { .. } => "A transaction read two different values of one key.",
        Anomaly::LostUpdate { .. } => "Two transactions updated a key without seeing each other.",
    }
}

/// The steps at which an edge starts and ends.
fn ends(all: &Transactions<'_>, cause: Cause) -> [Option<StepId>; 2] {
    let at = |write: u32| Some(all.write(write).at);
    match cause {
        Cause::Appended(first, second) | Cause::Inferred(first, second) => [at(first), at(second)],
        Cause::Saw(write, read) => [at(write), Some(read)],
        Cause::Missed(read, write) => [Some(read), at(write)],
        _ => [None, None],
    }
}

impl<'a, 'h> Story<'a, 'h> {
    fn of_anomaly(all: &'a Transactions<'h>, anomaly: Anomaly) -> Self {
        use Cause::{Appended, Missed, Saw};
        let at = |write: u32| all.write(write).at;
        let creator = |version: u32| all.creator(version);
        // The steps that are involved, the edges, and the writes whose transactions are evidence.
        let (mut steps, causes, context): (_, _, Vec<u32>) = match anomaly {
            Anomaly::Garbage { read, .. } => (vec![read], vec![], vec![]),
            Anomaly::Future { read, write } | Anomaly::Internal { read, write } => {
                (vec![read, at(write)], vec![], vec![])
            }
            Anomaly::Duplicate { read, write } | Anomaly::Aborted { read, write } => {
                (vec![], vec![Saw(write, read)], vec![])
            }
            Anomaly::DirtyUpdate { read, aborted, write } => {
                (vec![read], vec![Appended(aborted, write)], vec![])
            }
            Anomaly::Intermediate { read, write } => {
                (vec![at(all.write(write).next)], vec![Saw(write, read)], vec![])
            }
            Anomaly::Reordered { read, write } => {
                (vec![at(all.write(write).previous)], vec![Saw(write, read)], vec![])
            }
            Anomaly::Incompatible { reads, writes } => (reads.to_vec(), vec![], writes.to_vec()),
            Anomaly::NonRepeatable { reads, versions } => {
                (reads.to_vec(), vec![], versions.into_iter().filter_map(creator).collect())
            }
            Anomaly::LostUpdate { reads, writes, version } => {
                let is_register = all.is_register(all.step(reads[0]).key);
                let causes = vec![Missed(reads[0], writes[1]), Missed(reads[1], writes[0])];
                (vec![], causes, creator(version).filter(|_| is_register).into_iter().collect())
            }
        };
        let mut links = Vec::new();
        for cause in causes {
            let [Some(from), Some(to)] = ends(all, cause) else { continue };
            steps.extend([from, to]);
            links.extend((from.txn != to.txn).then_some(Link {
                from: from.txn,
                to: to.txn,
                cause,
            }));
        }
        let members = steps.iter().map(|step| step.txn);
        let members: BTreeSet<u32> =
            members.chain(context.iter().map(|&write| all.writer(write))).collect();
        let sources = match anomaly {
            Anomaly::Garbage { read, .. } => sources(all, read.txn),
            _ => Vec::new(),
        };
        Story { all, members: members.into_iter().collect(), sources, steps, links }
    }

    fn label(&self, txn: u32) -> String {
        format!("T{}", self.members.partition_point(|&member| member < txn) + 1)
    }

    fn key_name(&self, at: StepId) -> &str {
        self.all.history.key(self.all.step(at).key)
    }

    fn key(&self, at: StepId) -> String {
        self.all.history.key_text(self.all.step(at).key)
    }

    fn value(&self, write: u32) -> String {
        words::value(self.all.history, self.all.step(self.all.write(write).at).value)
    }

    /// `T1's append of 5`
    fn write(&self, write: u32) -> String {
        let at = self.all.write(write).at;
        let function = self.all.step(at).function.word();
        format!("{}'s {function} of {}", self.label(at.txn), self.value(write))
    }

    /// `T1 read x as [1, 2]`
    fn read(&self, read: StepId) -> String {
        let result = self.all.history.result_text(self.all.step(read));
        format!("{} read {} as {result}", self.label(read.txn), self.key(read))
    }

    fn reason(&self, link: &Link, seen: Option<&Observations>) -> String {
        let (from, to, all) = (self.label(link.from), self.label(link.to), self.all);
        match link.cause {
            Cause::Appended(first, second) | Cause::Inferred(first, second) => {
                let key = self.key(all.write(first).at);
                let order =
                    format!("{} to {key} came before {}", self.write(first), self.write(second));
                let reader = |write: u32| seen?.seen_by[write as usize];
                let is_shown = matches!(link.cause, Cause::Appended(..));
                match reader(second).or(reader(first)).filter(|_| is_shown) {
                    Some(read) => format!("{order}, because {}", self.read(read)),
                    None => order,
                }
            }
            Cause::Saw(write, read) => {
                format!("{to} read {} to {}", self.write(write), self.key(read))
            }
            Cause::Missed(read, write) if all.is_register(all.step(read).key) => {
                format!("{}, before {}", self.read(read), self.write(write))
            }
            Cause::Missed(read, write) => {
                format!("{from} read {} without {}", self.key(read), self.write(write))
            }
            Cause::Process => {
                format!("{} ran {from} before {to}", words::client(all.operation(link.from)))
            }
            _ => match gap_ns(all.history, all.operation(link.from), all.operation(link.to)) {
                Some(gap) => format!("{from} completed {} before {to} began", duration(gap)),
                None => format!("{from} completed before {to} began"),
            },
        }
    }

    fn describe(&self, anomaly: Anomaly) -> String {
        let all = self.all;
        let writer = |write: u32| self.label(all.writer(write));
        let (read, but) = match anomaly {
            Anomaly::Garbage { read, value: Value::UNTOLD } => {
                let start = match all.history.initial(all.step(read).key) {
                    Value::NIL => String::new(),
                    value => format!("it started as {} and ", words::value(all.history, value)),
                };
                (read, format!("but {start}no transaction gave it that value"))
            }
            Anomaly::Garbage { read, value } => {
                let value = words::value(all.history, value);
                (read, format!("but no transaction appended {value} to it"))
            }
            Anomaly::Duplicate { read, write } => {
                (read, format!("with {} twice", self.write(write)))
            }
            Anomaly::Future { read, write } => {
                (read, format!("but {} comes only after that read", self.write(write)))
            }
            Anomaly::Internal { read, write } if all.is_register(all.step(read).key) => {
                (read, format!("although it had just written {}", self.value(write)))
            }
            Anomaly::Internal { read, write } => {
                let last = self.value(write);
                (read, format!("which does not end with its own appends, the last of them {last}"))
            }
            Anomaly::Aborted { read, write } => {
                (read, format!("which shows {}, but {} failed", self.write(write), writer(write)))
            }
            Anomaly::DirtyUpdate { read, aborted, write } => {
                let (later, earlier) = (self.write(write), self.write(aborted));
                (read, format!("where {later} follows {earlier}, but {} failed", writer(aborted)))
            }
            Anomaly::Intermediate { read, write } => {
                let (shown, next) = (self.write(write), self.write(all.write(write).next));
                (read, format!("which shows {shown} but not {next}"))
            }
            Anomaly::Reordered { read, write } => {
                let previous = self.write(all.write(write).previous);
                (read, format!("where {} is not preceded by {previous}", self.write(write)))
            }
            Anomaly::Incompatible { reads, writes } => {
                let (other, [one, another]) =
                    (self.read(reads[1]), writes.map(|it| self.value(it)));
                let why = format!("Neither is a prefix of the other: {one} and {another} conflict");
                (reads[0], format!("and {other}. {why}"))
            }
            Anomaly::NonRepeatable { reads, .. } => {
                (reads[0], format!("and then {}, without writing it", self.read(reads[1])))
            }
            Anomaly::LostUpdate { reads, writes, .. } => {
                let (other, writes) = (self.read(reads[1]), writes.map(|it| self.write(it)));
                let why = format!("{} both committed, but neither saw the other", listed(&writes));
                (reads[0], format!("and {other}. Then {why}"))
            }
        };
        let advice = match anomaly {
            Anomaly::Aborted { .. } | Anomaly::DirtyUpdate { .. } => {
                " (An error that leaves the outcome open, such as a timeout, must count as unknown or “info”, not \
                 as a failure.)"
            }
            _ => "",
        };
        format!("{}, {but}.{advice}", self.read(read))
    }

    fn is_essential(&self, txn: u32) -> bool {
        self.links.iter().any(|link| link.from == txn) || self.steps.iter().any(|it| it.txn == txn)
    }

    /// The numbers of the steps that are shown, in ascending order.
    fn shown_steps(&self, txn: u32) -> Vec<u32> {
        let own = self.steps.iter().filter(|step| step.txn == txn).map(|step| step.step);
        match self.all.steps(txn).len() {
            count @ ..=STEPS_MAX => (0..count as u32).collect(),
            _ => own.collect::<BTreeSet<u32>>().into_iter().collect(),
        }
    }

    fn transaction(&self, txn: u32) -> CycleTransaction {
        let (history, operation) = (self.all.history, self.all.operation(txn));
        let step = |number: u32| {
            let step = self.all.step(StepId { txn, step: number });
            CycleStep {
                f: step.function.word().to_owned(),
                key: history.key(step.key).to_owned(),
                text: history.step_text(operation, step),
            }
        };
        CycleTransaction {
            label: self.label(txn),
            process: operation.process,
            node: history.node(operation).map(str::to_owned),
            invoked_at_ns: operation.invoked_at_ns,
            completed_at_ns: Some(operation.completed_at_ns).filter(|&at| at != NEVER_NS),
            outcome: operation.outcome.word().to_owned(),
            line: history.line(operation.invoked),
            steps: self.shown_steps(txn).into_iter().map(step).collect(),
            essential: self.is_essential(txn),
        }
    }

    fn edge(&self, link: &Link, reason: String) -> Edge {
        let [from, to] = ends(self.all, link.cause);
        let shown = |at: StepId| self.shown_steps(at.txn).binary_search(&at.step).ok();
        Edge {
            from: self.label(link.from),
            to: self.label(link.to),
            kind: match link.cause {
                Cause::Appended(..) | Cause::Inferred(..) => EdgeKind::WriteWrite,
                Cause::Saw(..) => EdgeKind::WriteRead,
                Cause::Missed(..) => EdgeKind::ReadWrite,
                Cause::Process => EdgeKind::Process,
                _ => EdgeKind::RealTime,
            },
            key: from.map(|at| self.key_name(at).to_owned()),
            reason,
            from_step: from.and_then(shown),
            to_step: to.and_then(shown),
        }
    }

    fn witness(&self, transactions: &[CycleTransaction], level: Level) -> Witness {
        let history = self.all.history;
        let operation = |(shown, &txn): (&CycleTransaction, &u32)| {
            let operation = self.all.operation(txn);
            WitnessOperation {
                label: shown.label.clone(),
                process: shown.process,
                f: history.operation_name(operation).into_owned(),
                text: words::operation(history, operation),
                invoked_at_ns: shown.invoked_at_ns,
                completed_at_ns: shown.completed_at_ns,
                line: Some(shown.line),
                index: history.index(operation.invoked),
                outcome: shown.outcome.clone(),
                node: shown.node.clone(),
                term: (operation.term != 0).then_some(operation.term.into()),
                essential: shown.essential,
                is_needed: false,
            }
        };
        let id = |&txn: &u32| {
            let Operation { process, invoked_at_ns, .. } = *self.all.operation(txn);
            OperationId { process, invoked_at_ns, part: None }
        };
        let note = WitnessNote {
            proof: self.members.iter().filter(|&&txn| self.is_essential(txn)).map(id).collect(),
            model: Some(level.to_string()),
            effects: Vec::new(),
            is_start_open: true,
        };
        let in_file: BTreeSet<&u32> = self.members.iter().chain(&self.sources).collect();
        let operations = in_file.into_iter().map(id).collect();
        Witness {
            initial: "absent".to_owned(),
            operations: transactions.iter().zip(&self.members).map(operation).collect(),
            file: WitnessFile { operations, initial: None, note },
            ..Witness::default()
        }
    }

    fn finding(
        &self,
        (name, headline): (&str, &str),
        explanation: String,
        reasons: Vec<String>,
        level: Level,
    ) -> Finding {
        let edges = self.links.iter().zip(reasons).map(|(link, reason)| self.edge(link, reason));
        let cycle = Cycle {
            transactions: self.members.iter().map(|&txn| self.transaction(txn)).collect(),
            edges: edges.collect(),
            violates: Level::ALL.iter().copied().filter(|it| it.covers(level)).collect(),
        };
        let explanation = format!("{explanation} {}", violated(name, level));
        let keys: BTreeSet<&str> = self.steps.iter().map(|&step| self.key_name(step)).collect();
        let essential = cycle.transactions.iter().filter(|it| it.essential);
        let nodes: BTreeSet<String> = essential.filter_map(|it| it.node.clone()).collect();
        let times =
            cycle.transactions.iter().map(|it| it.completed_at_ns.unwrap_or(it.invoked_at_ns));
        Finding {
            key: keys.first().filter(|_| keys.len() == 1).map(|key| (*key).to_owned()),
            at_ns: times.max(),
            nodes: nodes.into_iter().collect(),
            witness: Some(self.witness(&cycle.transactions, level)),
            evidence: vec![cycle_line(&cycle)],
            ..Finding::new(name, headline, explanation)
        }
    }
}

/// The other transactions whose writes a transaction read.
fn sources(all: &Transactions<'_>, txn: u32) -> Vec<u32> {
    let mut writers = BTreeSet::new();
    for step in all.steps(txn).iter().filter(|step| step.function == Function::Read) {
        let values = match all.is_register(step.key) {
            true => &[all.history.register_value(step)][..],
            false => all.history.list(step).unwrap_or_default(),
        };
        let writes = values.iter().filter_map(|&value| all.find(step.key, value));
        writers.extend(writes.map(|write| all.writer(write)));
    }
    writers.into_iter().filter(|&writer| writer != txn).collect()
}
