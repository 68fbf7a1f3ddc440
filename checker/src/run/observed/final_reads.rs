//! The `durability` and `agreement` checks. Both use the final reads: after all faults are healed
//! and writes have stopped, every key is read through every node.
//!
//! **Durability:** every acknowledged write is still visible or was overwritten. If a key with
//! acknowledged writes was not read at the end, the check is undecided. For a register, the final
//! value must not have been written only before another acknowledged write or delete began.
//! For a list or set, every acknowledged element must be present. Counters are left to the
//! linearizability check, because a sum does not identify its writes. Linearizability implies
//! durability, but this check reports the problem as data loss and runs in linear time regardless
//! of the search budget.
//!
//! **Agreement:** all nodes return the same value for a key. This detects divergence even if
//! clients of the leader never see it. A key is skipped if a write with an unknown outcome produced
//! one of the values read, because that write may take effect between two reads.
//!
//! Transactions are split into their operations on each key first. If their isolation level allows
//! stale reads, neither check can prove a violation (see [`FinalReads::MayBeStale`]).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashSet};

use serde_json::Value as Json;
use whitewater_history::analysis::{CheckState, Finding};
use whitewater_history::history::{Function, History, Operation, Outcome, Value};
use whitewater_history::internal::SharedSort;
use whitewater_history::internal::{Assessment, Heading, grouped};

use super::began_ns;
use super::stuck::writes;
use crate::store::run_folder::HISTORY;

/// Every acknowledged write is still reflected at the end of the run.
const DURABILITY: Heading = Heading::new("durability", "no acknowledged write lost");
/// After all faults are healed and writes have stopped, each key reads the same through every node. Undecided if a
/// voter served no such read, or failed for one key while it served most others.
const AGREEMENT: Heading = Heading::new("agreement", "all nodes return the same values at the end");

/// What the final reads of a run can show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FinalReads {
    /// They must include every acknowledged write.
    Current,
    /// They may miss recent writes. A write that any of them includes has survived. One that all of
    /// them miss makes durability undecided, and keys whose reads differ are not compared.
    MayBeStale,
    /// The operations belong to a user's model, so only that model can interpret them.
    Custom,
}

/// The reason why a run of a user's model does not exercise these checks, and a run that would.
const CUSTOM: (&str, &str) =
    ("only the test's model can interpret its operations", "a built-in workload, such as register");

/// Why a run has no final reads.
#[derive(Clone, Copy, Debug, thiserror::Error)]
enum NoFinalReads {
    #[error("no {HISTORY}")]
    NoHistory,
    #[error("the run did not reach its final reads")]
    Interrupted,
}

impl NoFinalReads {
    /// The result of a check that needs them, with the run that would have them.
    fn not_exercised(self, check: Heading) -> Assessment {
        let exercise = match self {
            Self::NoHistory => "whitewater run, which records the client history",
            Self::Interrupted => "a run that is not interrupted before its final reads",
        };
        check.not_exercised(&self.to_string(), exercise)
    }
}

/// The history and the start time of its final reads.
fn at_the_end(history: Option<&History>) -> Result<(&History, u64), NoFinalReads> {
    let history = history.ok_or(NoFinalReads::NoHistory)?;
    let phase_ns = began_ns(history, "final").ok_or(NoFinalReads::Interrupted)?;
    // While final writes are repeated, their keys are read too. Those reads may precede a write, so they are not final.
    let written = writes(history.invoked_during((phase_ns, u64::MAX)).iter());
    let written_ns = written.filter(|it| it.outcome == Outcome::Ok).map(|it| it.completed_at_ns);
    Ok((history, written_ns.max().unwrap_or(phase_ns)))
}

fn is_final(operation: &Operation, final_ns: u64) -> bool {
    operation.read_result().is_some() && operation.invoked_at_ns >= final_ns
}

/// The operations on a key, and the last successful final read through each node, newest first.
/// Every node matters, because one may have lost data that the others still have.
fn of_key(history: &History, key: u32, final_ns: u64) -> (Vec<&Operation>, Vec<&Operation>) {
    let at = history.by_key().operations(key).iter();
    let operations: Vec<&Operation> = at.map(|at| &history[*at]).collect();
    let mut reads: Vec<&Operation> =
        operations.iter().copied().filter(|it| is_final(it, final_ns)).collect();
    reads.order_by_key(|read| Reverse(read.invoked));
    let mut nodes = BTreeSet::new();
    reads.retain(|read| nodes.insert(history.node(read)));
    (operations, reads)
}

/// Checks that no acknowledged write was lost.
pub(crate) fn durability(history: Option<&History>, final_reads: FinalReads) -> Assessment {
    if final_reads == FinalReads::Custom {
        return DURABILITY.not_exercised(CUSTOM.0, CUSTOM.1);
    }
    let (history, final_ns) = match at_the_end(history) {
        Ok(found) => found,
        Err(why) => return why.not_exercised(DURABILITY),
    };
    let (mut keys, mut others, mut writes, mut unread, mut lost) = (0, 0, 0, 0, Vec::new());
    for key in 0..history.keys() as u32 {
        let (operations, reads) = of_key(history, key, final_ns);
        if !operations.iter().all(|operation| is_readable(operation.function)) {
            others += 1;
            continue;
        }
        let Some(&read) = reads.first() else {
            unread += u64::from(operations.iter().any(|operation| is_acknowledged(operation)));
            continue;
        };
        let Some(kind) = Kind::of(history, &operations, read) else {
            others += 1;
            continue;
        };
        keys += 1;
        writes += acknowledged_before(&operations, read).len() as u64;
        let mut lacking = reads.iter().map(|read| (*read, kind.lost(history, &operations, read)));
        let worst = match final_reads {
            FinalReads::MayBeStale => lacking.min_by_key(|(_, gone)| gone.len()),
            _ => lacking.find(|(_, gone)| !gone.is_empty()),
        };
        if let Some((read, gone)) = worst {
            lost.extend(gone.into_iter().map(|write| (write, read)));
        }
    }
    let mut summary = format!(
        "{} of {} keys read at the end, {} acknowledged writes",
        grouped(keys),
        grouped(history.keys() as u64),
        grouped(writes)
    );
    // The writes of unread keys are not counted, so this would claim that there were none.
    if keys == 0 && others == 0 {
        summary = "no key was read at the end".into();
    }
    if let (FinalReads::MayBeStale, Some(first)) = (final_reads, lost.first()) {
        summary.push_str(&format!(", {} of them not visible", grouped(lost.len() as u64)));
        return DURABILITY.holds(summary).with_undecided([not_visible(history, *first)]);
    }
    if !lost.is_empty() {
        summary.push_str(&format!(", {} of them lost", grouped(lost.len() as u64)));
    }
    if !lost.is_empty() || unread > 0 {
        let check = DURABILITY.broken(summary, lost.iter().map(|it| is_lost(history, *it)));
        return check.with_undecided((unread > 0).then(|| not_read(unread)));
    }
    if keys == 0 && others > 0 {
        return DURABILITY.not_exercised(
            "the final reads do not identify individual writes",
            "a register, append or set workload with unique values",
        );
    }
    if writes == 0 {
        let why = "no write was acknowledged before the final reads";
        return DURABILITY.not_exercised(why, "a run in which clients write");
    }
    DURABILITY.result(CheckState::Holds, summary, Vec::new())
}

/// The undecided finding for a write that is missing from final reads that may be stale.
fn not_visible(history: &History, write_and_read: (&Operation, &Operation)) -> Finding {
    let lost = is_lost(history, write_and_read);
    let explanation = format!(
        "{} The target allows stale reads, so the write may be lost or only delayed. If the \
         target's reads are current, declare a `strong-` or `strict-` level for it.",
        lost.explanation
    );
    let headline = "An acknowledged write is not visible at the end of the run.".to_owned();
    Finding { anomaly: "not-visible".to_owned(), headline, explanation, ..lost }
}

/// The undecided finding for keys without a successful final read.
fn not_read(keys: u64) -> Finding {
    let explanation = format!(
        "No final read succeeded for {} keys, so their acknowledged writes may or may not have \
         survived. Check the server logs for the reason why reads failed after the faults. If the \
         server recovers slowly, raise the target's `[times] election` or `restart`.",
        grouped(keys)
    );
    let headline = "Some keys with acknowledged writes could not be read at the end.";
    Finding::new("unread", headline, explanation)
}

/// The data type of a key, inferred from its operations.
enum Kind {
    /// Writes, deletes and cas operations.
    Register,
    /// Appends, or additions to a set.
    List,
}

impl Kind {
    fn of(history: &History, operations: &[&Operation], read: &Operation) -> Option<Kind> {
        let all = |known: &[Function]| {
            operations.iter().all(|operation| known.contains(&operation.function))
        };
        if all(&[Function::Read, Function::Append]) {
            return Some(Kind::List);
        }
        if all(&[Function::Read, Function::Add]) {
            let is_sum = history.values.json(read.value).is_number();
            return (!is_sum).then_some(Kind::List);
        }
        all(&[Function::Read, Function::Write, Function::Cas, Function::Delete])
            .then_some(Kind::Register)
    }

    /// The acknowledged writes that `read` shows to be lost.
    fn lost<'a>(
        &self,
        history: &History,
        operations: &[&'a Operation],
        read: &Operation,
    ) -> Vec<&'a Operation> {
        let mut acknowledged = acknowledged_before(operations, read);
        match self {
            Kind::List => {
                let has = shown_by(history.values.json(read.value));
                acknowledged.retain(|operation| !has(&history.values.json(operation.value)));
            }
            Kind::Register => {
                let newest = acknowledged.into_iter().max_by_key(|operation| operation.invoked);
                let writers = || operations.iter().filter(|it| stored_by(it) == Some(read.value));
                // Null or the initial value needs no writer. Any other value without one is left to the
                // linearizability check.
                let has_source = writers().next().is_some()
                    || read.value == Value::NIL
                    || read.value == history.initial(read.key);
                // A write with an unknown outcome may have taken effect at any time.
                let is_lost = |newest: &&Operation| {
                    has_source
                        && writers()
                            .all(|it| it.outcome == Outcome::Ok && it.completed < newest.invoked)
                };
                acknowledged = newest.filter(is_lost).into_iter().collect();
            }
        }
        acknowledged
    }
}

/// The value that an operation leaves in a register.
fn stored_by(operation: &Operation) -> Option<Value> {
    if operation.function == Function::Delete { Some(Value::NIL) } else { operation.written() }
}

/// Returns a test for whether a read value contains an element. The value is a list, or a string of
/// appended words. Words that end with `;` must match in full.
fn shown_by(shown: Json) -> impl Fn(&Json) -> bool {
    let elements: HashSet<String> = match &shown {
        Json::Array(elements) => elements.iter().map(Json::to_string).collect(),
        Json::String(text) => text.split_inclusive(';').map(str::to_owned).collect(),
        _ => HashSet::new(),
    };
    move |element| match (&shown, element) {
        (Json::Null, _) => false,
        (Json::Array(_), _) => elements.contains(&element.to_string()),
        (Json::String(text), Json::String(word)) => {
            let is_delimited = word.find(';').is_some_and(|at| at + 1 == word.len());
            if is_delimited { elements.contains(word) } else { text.contains(word) }
        }
        _ => true,
    }
}

/// The writes that were acknowledged before `read` was invoked.
fn acknowledged_before<'a>(operations: &[&'a Operation], read: &Operation) -> Vec<&'a Operation> {
    let is_before = |it: &&Operation| is_acknowledged(it) && it.completed < read.invoked;
    operations.iter().copied().filter(is_before).collect()
}

/// Whether a read can observe this operation's effect. Queues are drained instead, and locks cannot
/// be read.
fn is_readable(function: Function) -> bool {
    use Function::{Acquire, Dequeue, Drain, Enqueue, Release};
    !matches!(function, Enqueue | Dequeue | Drain | Acquire | Release)
}

fn is_acknowledged(operation: &Operation) -> bool {
    operation.function != Function::Read && operation.outcome == Outcome::Ok
}

/// The finding for an acknowledged write that is missing from a final read.
fn is_lost(history: &History, (write, read): (&Operation, &Operation)) -> Finding {
    let value = write.written().unwrap_or(write.value);
    let node = |operation| match history.node(operation) {
        Some(node) => format!(" on {node}"),
        None => String::new(),
    };
    let explanation = format!(
        "Client {}’s {}{}{} was acknowledged. {:.1} s later, in the final reads, client {} \
         read {}{}, which neither includes that write nor comes from a later one.",
        write.process,
        write.function.word(),
        if write.function == Function::Delete {
            String::new()
        } else {
            format!(" of {}", history.values.words(value))
        },
        node(write),
        read.invoked_at_ns.saturating_sub(write.completed_at_ns) as f64 / 1e9,
        read.process,
        history.values.words(read.value),
        node(read),
    );
    let both = [write, read];
    let line = |operation: &Operation| format!("{HISTORY}:{}", history.line(operation.completed));
    let headline = "An acknowledged write is missing from a final read.";
    Finding {
        key: Some(history.key(read.key).to_owned()),
        at_ns: Some(read.completed_at_ns),
        nodes: both.into_iter().filter_map(|it| history.node(it)).map(str::to_owned).collect(),
        evidence: both.map(line).to_vec(),
        ..Finding::new("lost-write", headline, explanation)
    }
}

/// Checks that all nodes return the same values. `nodes` are the cluster members at the end of the
/// run.
pub(crate) fn agreement(
    history: Option<&History>,
    nodes: &BTreeSet<String>,
    final_reads: FinalReads,
) -> Assessment {
    if final_reads == FinalReads::Custom {
        return AGREEMENT.not_exercised(CUSTOM.0, CUSTOM.1);
    }
    let exercise = "a target whose followers serve reads themselves";
    let (history, final_ns) = match at_the_end(history) {
        Ok(found) => found,
        Err(why) => return why.not_exercised(AGREEMENT),
    };
    let (mut compared, mut open, mut findings) = (0, 0, Vec::new());
    for key in 0..history.keys() as u32 {
        let (operations, reads) = of_key(history, key, final_ns);
        let seen = reads.iter().filter_map(|read| Some((history.node(read)?, read.value)));
        let seen: BTreeMap<&str, Value> = seen.collect();
        if seen.len() < 2 {
            continue;
        }
        if is_open(&operations, &seen) {
            open += 1;
            continue;
        }
        compared += 1;
        let mut values = seen.values();
        let first = values.next();
        if values.any(|value| Some(value) != first) {
            findings.push(differ(history, key, &seen));
        }
    }
    if final_reads == FinalReads::MayBeStale && !findings.is_empty() {
        let why = "the final reads differ, which the target's isolation level allows";
        return AGREEMENT.not_exercised(why, "a target that guarantees strict-serializable");
    }
    if compared == 0 && open > 0 {
        let why = "every key had a write with an unknown outcome";
        return AGREEMENT.not_exercised(why, "a register workload, or a run with fewer timeouts");
    }
    if compared == 0 {
        return AGREEMENT.not_exercised("no key was read through two nodes at the end", exercise);
    }
    let mut summary = format!("{} keys read through more than one node", grouped(compared));
    if open > 0 {
        summary.push_str(&format!(
            ", {} more skipped because of a write with an unknown outcome",
            grouped(open)
        ));
    }
    if !findings.is_empty() {
        summary.push_str(&format!(", {} with different values", grouped(findings.len() as u64)));
    }
    // If only the leader serves reads, a leader change can make two nodes serve a few keys. Expect
    // reads from every node only if most keys were read through several.
    let is_usual = 2 * (compared + open) > history.keys() as u64;
    let silent: Vec<String> = nodes.difference(&readers(Some(history))).cloned().collect();
    let not_compared = (is_usual && !silent.is_empty()).then(|| unread_nodes(silent));
    AGREEMENT
        .broken(summary, findings.into_iter())
        .with_undecided(not_compared.or_else(|| unreadable_key(history, final_ns)))
}

/// The undecided finding for a key that a node could not read, although it went on to serve most others.
fn unreadable_key(history: &History, final_ns: u64) -> Option<Finding> {
    let reads = history
        .invoked_during((final_ns, u64::MAX))
        .iter()
        .filter(|it| it.function == Function::Read);
    // For each node, the keys that it has served, and when the last of those reads was invoked.
    let mut served: BTreeMap<&str, (BTreeSet<u32>, u64)> = BTreeMap::new();
    for read in reads.clone().filter(|it| it.outcome == Outcome::Ok) {
        let (keys, last_ns) = served.entry(history.node(read)?).or_default();
        keys.insert(read.key);
        *last_ns = read.invoked_at_ns;
    }
    reads.filter(|it| it.outcome == Outcome::Fail).find_map(|read| {
  let (node, key) = (history.node(read)?, history.key(read.key));
  let (keys, last_ns) = served.get(node)?;
  let is_serving = 2 * keys.len() > history.keys() && *last_ns > read.invoked_at_ns;
  let explanation = format!(
   "{node} served most final reads, but not that of key {key}, so its copy may be damaged. Check the read's \
             error and the node's log."
  );
  (is_serving && !keys.contains(&read.key)).then(|| Finding {
   key: Some(key.to_owned()), at_ns: Some(read.completed_at_ns), nodes: vec![node.to_owned()],
   evidence: vec![format!("{HISTORY}:{}", history.line(read.completed))],
   ..Finding::new("unreadable", "A node could not read one of its keys at the end.", explanation)
  })
 })
}

/// The nodes that served a final read. If reads are linearizable, these nodes had applied all
/// earlier writes.
pub(crate) fn readers(history: Option<&History>) -> BTreeSet<String> {
    let Ok((history, final_ns)) = at_the_end(history) else { return BTreeSet::new() };
    let reads = history.operations.iter().filter(|operation| is_final(operation, final_ns));
    reads.filter_map(|read| history.node(read).map(str::to_owned)).collect()
}

/// Whether a write with an unknown outcome may have produced one of the values read.
fn is_open(operations: &[&Operation], seen: &BTreeMap<&str, Value>) -> bool {
    operations.iter().filter(|it| it.outcome == Outcome::Info).any(|operation| {
        // Any such write may have extended a list, a set or a counter.
        matches!(operation.function, Function::Append | Function::Add)
            || seen.values().any(|value| stored_by(operation) == Some(*value))
    })
}

/// The undecided finding for nodes that served no final read.
fn unread_nodes(silent: Vec<String>) -> Finding {
    let explanation = format!(
        "Most keys were read through several nodes, but no final read through {} succeeded, so \
         the data there could not be compared. Check the server logs. If a node restarts slowly, \
         raise the target's `[times] restart`.",
        silent.join(", ")
    );
    let headline = "Not every node served a read at the end.";
    Finding { nodes: silent, ..Finding::new("not-compared", headline, explanation) }
}

fn differ(history: &History, key: u32, seen: &BTreeMap<&str, Value>) -> Finding {
    let shown = |value: Value| match value == Value::NIL {
        true => "nothing".to_owned(),
        false => history.values.json(value).to_string(),
    };
    let values_read: Vec<String> =
        seen.iter().map(|(node, value)| format!("{node} returned {}", shown(*value))).collect();
    let name = history.key(key);
    let explanation = format!(
        "At the end, with all faults healed and no client writing, key {name} was read through \
         each node: {}.",
        values_read.join(", ")
    );
    let headline = "Nodes return different values for a key after all writes have stopped.";
    Finding {
        key: Some(name.to_owned()),
        nodes: seen.keys().map(|node| (*node).to_owned()).collect(),
        evidence: values_read,
        ..Finding::new("diverged", headline, explanation)
    }
}

#[cfg(test)]
mod tests {
    use whitewater_history::internal::written;

    use super::*;

    fn check(script: &str) -> Assessment {
        durability(Some(&written::script(script).history), FinalReads::Current)
    }

    fn lost(script: &str) -> usize {
        let check = check(script);
        assert_eq!(check.state == CheckState::Broken, !check.findings.is_empty());
        check.findings.len()
    }

    #[test]
    fn a_write_missing_on_one_node_is_lost() {
        let added = "add 1 ok\nadd 2 info\nadd 3 ok\nfinal";
        assert_eq!(lost(&format!("{added}\nread [1,3] ok\nread [1,3] ok n2")), 0);
        assert_eq!(lost(&format!("{added}\nread [1] ok\nread [1,2,3] ok n2")), 1);
        assert_eq!(lost(&format!("{added}\nread [1] ok\nread [1,3] ok")), 0, "the node caught up");
    }

    #[test]
    fn a_read_before_a_final_write_is_not_a_final_read() {
        let state = |script: &str| {
            let history = written::script(&format!("write 1 ok\nfinal\n{script}")).history;
            agreement(Some(&history), &BTreeSet::new(), FinalReads::Current).state
        };
        let repeated = "read 1 ok n3\nwrite 2 ok\nread 2 ok n1";
        assert_eq!(state(&format!("{repeated}\nread 2 ok n2")), CheckState::Holds);
        assert_eq!(state(&format!("{repeated}\nread 1 ok n2")), CheckState::Broken);
    }

    #[test]
    fn a_register_that_reads_an_older_value_lost_the_newer() {
        assert_eq!(lost("write 1 ok\nwrite 2 ok\nfinal\nread 2 ok"), 0);
        assert_eq!(lost("write 1 ok\nwrite 2 ok\nfinal\nread 1 ok"), 1);
        assert_eq!(lost("write 1 ok\ncas [1,2] ok\nfinal\nread 1 ok"), 1);
        assert_eq!(lost("write 1 ok\nfinal\nread null ok"), 1);
        let check = check("write 1 ok\nwrite 2 ok\nfinal\nread 1 ok");
        assert!(check.findings[0].explanation.contains("write of 2 was acknowledged"));
        assert_eq!(
            check.summary,
            "1 of 1 keys read at the end, 2 acknowledged writes, 1 of them lost"
        );
    }

    #[test]
    fn a_delete_must_survive_like_a_write() {
        assert_eq!(lost("write 1 ok\ndelete null ok\nfinal\nread null ok"), 0);
        assert_eq!(lost("write 1 ok\ndelete null ok\nfinal\nread 1 ok"), 1);
        assert_eq!(lost("write 1 ok\ndelete null info\nfinal\nread 1 ok"), 0);
        assert_eq!(
            lost("delete null info\nwrite 1 ok\ndelete null ok\nwrite 2 ok\nfinal\nread null ok"),
            0
        );
        assert_eq!(
            lost("delete null ok\nwrite 1 ok\ndelete null ok\nwrite 2 ok\nfinal\nread null ok"),
            1
        );
    }

    #[test]
    fn a_key_that_a_serving_node_cannot_read_prevents_a_pass() {
        let state = |through_n2: &[&str]| {
            let script = format!(
                "final\nread 1 ok n1 a\nread 1 ok n1 b\nread 1 ok n1 c\n{}",
                through_n2.join("\n")
            );
            agreement(
                Some(&written::script(&script).history),
                &BTreeSet::new(),
                FinalReads::Current,
            )
            .state
        };
        let [failed, a, b, c] =
            ["read null fail n2 a", "read 1 ok n2 a", "read 1 ok n2 b", "read 1 ok n2 c"];
        assert_eq!(state(&[failed, b, c]), CheckState::Undecided);
        assert_eq!(state(&[failed, b, c, a]), CheckState::Holds);
        // It may have lost its leadership.
        assert_eq!(state(&[b, c, failed]), CheckState::Holds);
    }

    #[test]
    fn null_may_be_a_written_value() {
        assert_eq!(lost("write 1 ok\nwrite null ok\nfinal\nread null ok"), 0);
        assert_eq!(lost("write 1 ok\ncas [1,null] ok\nfinal\nread null ok"), 0);
        assert_eq!(lost("write null ok\nwrite 1 ok\nfinal\nread null ok"), 1);
    }

    #[test]
    fn unacknowledged_writes_are_not_lost() {
        assert_eq!(lost("write 1 ok\nwrite 2 info\nfinal\nread 1 ok"), 0);
        assert_eq!(
            lost("write 1 info\nwrite 2 ok\nfinal\nread 1 ok"),
            0,
            "the unknown write may have been applied last"
        );
        assert_eq!(lost("write 1 ok\nwrite 2 fail\nfinal\nread 1 ok"), 0);
        assert_eq!(lost("write 1 ok\nwrite 2 ok\nread 1 ok\nfinal\nread 2 ok"), 0);
        assert_eq!(lost("write 1 ok\nwrite 2 ok\nwrite 1 ok\nfinal\nread 1 ok"), 0, "not unique");
    }

    #[test]
    fn a_list_without_an_acknowledged_element_lost_it() {
        let appends = "append \"1;\" ok\nappend \"11;\" ok\nappend \"2;\" info\nfinal\n";
        assert_eq!(lost(&format!("{appends}read \"1;11;\" ok")), 0);
        assert_eq!(lost(&format!("{appends}read \"11;2;\" ok")), 1, "11; is not 1;");
        assert_eq!(lost(&format!("{appends}read null ok")), 2);
        let sets = "add 1 ok\nadd 2 ok\nfinal\n";
        assert_eq!(lost(&format!("{sets}read [1,2] ok")), 0);
        assert_eq!(lost(&format!("{sets}read [1] ok")), 1);
        let counter = check("add 1 ok\nadd 1 ok\nfinal\nread 1 ok");
        assert_eq!(counter.state, CheckState::NotExercised, "a sum does not identify its writes");
        let queue = check("enqueue 1 ok\nfinal\ndequeue 1 ok");
        assert_eq!(queue.state, CheckState::NotExercised, "a queue has no final read");
        let lists = "append 1 ok\nappend 2 ok\nfinal\n";
        assert_eq!(lost(&format!("{lists}read [1,2] ok")), 0);
        assert_eq!(lost(&format!("{lists}read [2] ok")), 1);
    }

    #[test]
    fn without_final_reads_the_check_is_not_exercised() {
        assert_eq!(check("write 1 ok").state, CheckState::NotExercised);
        let unread = check("write 1 ok\nfinal\nread 1 fail");
        assert_eq!(unread.summary, "no key was read at the end");
        assert_eq!(unread.state, CheckState::Undecided);
        assert_eq!(check("write 1 fail\nfinal\nread 1 fail").state, CheckState::NotExercised);
    }

    fn compare(script: &str, nodes: &[&str]) -> Assessment {
        let nodes = nodes.iter().map(|node| (*node).to_owned()).collect();
        agreement(Some(&written::script(script).history), &nodes, FinalReads::Current)
    }

    #[test]
    fn two_nodes_with_different_values_have_diverged() {
        let start = "write 1 ok n1\nwrite 2 ok n1\nfinal\nread 2 ok n1\nread 2 ok n2";
        assert_eq!(compare(start, &[]).state, CheckState::Holds);
        for third in ["read 1 ok n3", "read null ok n3"] {
            let found = compare(&format!("{start}\n{third}"), &[]);
            assert_eq!(found.state, CheckState::Broken, "{third}");
            assert_eq!(found.findings[0].nodes, ["n1", "n2", "n3"]);
        }
        let found = compare(&format!("{start}\nread 1 ok n3"), &[]);
        let values_read = &found.findings[0].explanation;
        assert!(
            values_read.ends_with("n1 returned 2, n2 returned 2, n3 returned 1."),
            "{values_read}"
        );
    }

    #[test]
    fn a_node_without_a_final_read_makes_the_check_undecided() {
        let start = "write 1 ok n1\nfinal\nread 1 ok n1\nread 1 ok n2";
        assert_eq!(compare(start, &["n1", "n2"]).state, CheckState::Holds);
        let silent = compare(start, &["n1", "n2", "n3"]);
        assert_eq!(
            (silent.state, &*silent.findings[0].nodes),
            (CheckState::Undecided, &["n3".into()][..])
        );
    }

    #[test]
    fn an_unknown_write_may_take_effect_between_two_reads() {
        let unknown = "write 1 ok n1\nwrite 2 info n1\nfinal\nread 1 ok n1\nread 2 ok n2";
        assert_eq!(compare(unknown, &[]).state, CheckState::NotExercised);
        let unknown = "add 1 ok n1\nadd 2 info n1\nfinal\nread [1] ok n1\nread [1,2] ok n2";
        assert_eq!(compare(unknown, &[]).state, CheckState::NotExercised);
        let known = unknown.replace("info", "ok");
        assert_eq!(compare(&known, &[]).state, CheckState::Broken);
    }

    #[test]
    fn agreement_needs_reads_through_two_nodes() {
        let alone = "write 1 ok n1\nfinal\nread 1 ok n1\nread null fail n2";
        assert_eq!(compare(alone, &[]).state, CheckState::NotExercised);
        let unfinished = compare("write 1 ok n1", &[]);
        assert_eq!(unfinished.state, CheckState::NotExercised);
        assert!(unfinished.exercise.unwrap().contains("not interrupted"));
    }
}
