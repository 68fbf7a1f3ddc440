//! Confirms a queue violation with a second check and builds its finding.
//!
//! A short proof goes to the generic witness code, which tries every order. A long one is confirmed by
//! [`super::counting`]. Its finding shows only the operations that the explanation names, and its witness file has all.

use std::collections::BTreeSet;

use super::object::QueueObject;
use super::{counting, decide, explain};
use crate::analysis::{Finding, OperationId, Witness, WitnessFile, WitnessOperation};
use crate::history::{NEVER_NS, Value};
use crate::linear::context::{CheckContext, Decision};
use crate::linear::witness::{
    self, Case, ConfirmRequest, Confirmed, Explanation, Object, tiny, words,
};
use crate::object::listed;

/// The longest proof that is confirmed by trying every order. Concurrent enqueues make that cost factorial.
const SHORT_PROOF_MAX: usize = 12;

pub(super) fn confirm(request: &ConfirmRequest<'_>) -> Confirmed {
    let queue = QueueObject::new(request.setting, request.all);
    // A witness file is explained again without having been decided.
    let is_new = request.decision.linearizable.is_none() && request.setting.known.proof.is_empty();
    let decided = is_new.then(|| decide::directly(&queue)).flatten();
    let decision = decided.as_ref().unwrap_or(request.decision);
    let request = &ConfirmRequest { decision, ..*request };
    if let Decision { core: Some(core), failed: Some(dequeue), .. } = decision {
        let proof = queue.complete(core);
        if proof.len() > SHORT_PROOF_MAX
            && let Some(finding) = by_counting(&queue, request, &proof, *dequeue)
        {
            return Confirmed::Finding(Box::new(finding));
        }
        if rests_on_ties(&queue, request, &proof) {
            return Confirmed::Unconfirmed("the violation depends on events with equal timestamps");
        }
    }
    witness::confirm(&queue, request)
}

/// Whether the proof holds only for one arbitrary order of events with equal timestamps. The generic code would then
/// search the whole key for another proof, although the direct check finds none.
fn rests_on_ties(queue: &QueueObject<'_>, request: &ConfirmRequest<'_>, proof: &[u32]) -> bool {
    let CheckContext { history, budget, .. } = *request.setting;
    if !history.has_open_ties || request.all.len() <= tiny::STEPS_MAX {
        return false;
    }
    let is_before = |one, other| history.ended_before(one, other);
    tiny::decide(&queue.problem(proof), &is_before, budget).is_none_or(|it| it.linearizable)
        && decide::directly(queue).is_none_or(|it| it.linearizable == Some(true))
}

fn by_counting(
    queue: &QueueObject<'_>,
    request: &ConfirmRequest<'_>,
    proof: &[u32],
    dequeue: u32,
) -> Option<Finding> {
    let CheckContext { history, known, budget, .. } = *request.setting;
    let operations = &queue.close(proof)?;
    let refutation = counting::refute(queue, operations, dequeue)?;
    let (all, initial) = (request.all, history.initial_of(request.all));
    let case = Case {
        history,
        all,
        operations,
        blocked: dequeue,
        is_blocked: true,
        initial,
        known,
        budget,
    };
    Some(finding(queue, &case, &explain::refuted(queue, &case, &refutation)))
}

fn finding(queue: &QueueObject<'_>, case: &Case<'_>, explained: &Explanation) -> Finding {
    let history = case.history;
    let shown: BTreeSet<u32> = witness::named(&explained.explanation).into_iter().collect();
    let label = |index: u32| char::from(b'A' + shown.range(..index).count() as u8).to_string();
    let explanation = format!(
        "{} (The proof has {} operations. The witness file contains all of them.)",
        witness::labelled(&explained.explanation, &label),
        case.operations.len(),
    );
    let operations: Vec<WitnessOperation> =
        shown.iter().map(|&index| shown_operation(case, index, label(index))).collect();
    let nodes: BTreeSet<String> = operations.iter().filter_map(|it| it.node.clone()).collect();
    let ids = case.own().map(|(_, operation)| OperationId {
        process: operation.process,
        invoked_at_ns: operation.invoked_at_ns,
        part: operation.part(),
    });
    let file = WitnessFile {
        operations: ids.collect(),
        initial: (case.initial != Value::NIL).then(|| history.values.json(case.initial)),
        ..WitnessFile::default()
    };
    let initial = queue.initial_in_view(case.operations).into_iter().map(Value::code);
    let initial = listed(history, queue.has_order, initial);
    let key = history.key(case.blocked().key);
    Finding {
        key: (!key.is_empty()).then(|| key.to_owned()),
        at_ns: Some(case.blocked().completed_at_ns),
        nodes: nodes.into_iter().collect(),
        witness: Some(Witness { initial, operations, file, ..Witness::default() }),
        ..Finding::new(explained.anomaly, explained.headline, explanation)
    }
}

fn shown_operation(case: &Case<'_>, index: u32, label: String) -> WitnessOperation {
    let (history, operation) = (case.history, case.operation(index));
    WitnessOperation {
        label,
        process: operation.process,
        f: operation.function.word().to_owned(),
        text: words::operation(history, operation),
        invoked_at_ns: operation.invoked_at_ns,
        completed_at_ns: Some(operation.completed_at_ns).filter(|&at| at != NEVER_NS),
        outcome: operation.outcome.word().to_owned(),
        line: Some(history.line(operation.invoked)),
        index: history.index(operation.invoked),
        node: history.node(operation).map(str::to_owned),
        term: (operation.term != 0).then_some(u64::from(operation.term)),
        essential: true,
        is_needed: false,
    }
}
