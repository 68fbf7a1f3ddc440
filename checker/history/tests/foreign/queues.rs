//! Queue histories from start to finish: both models, drains, timeouts, and long simulated runs.

#[path = "../../examples/queue_history/simulation.rs"]
mod simulation;

use whitewater_history::analysis::Finding;
use whitewater_history::object::{ModelKind, locks, queue};
use whitewater_history::{Options, Verdict};

use crate::check_text;
use crate::written::{exported, lines, refusal, verdict};

fn with_model(model: ModelKind) -> Options {
    Options { model: Some(model), ..Options::default() }
}

/// Returns the anomaly, the explanation, and `process text` for each operation of the proof.
fn violation(text: &str, model: ModelKind) -> (String, String, Vec<String>) {
    let (analysis, _) = check_text(text, &with_model(model)).expect("a valid history");
    assert_eq!(analysis.verdict, Verdict::Violation, "{text}");
    let finding = &analysis.checks[0].findings[0];
    let operations = &finding.witness.as_ref().expect("a witness").operations;
    let essential = operations.iter().filter(|operation| operation.essential);
    let texts = essential.map(|one| format!("{} {}", one.process, one.text)).collect();
    (finding.anomaly.clone(), finding.explanation.clone(), texts)
}

/// A history that enqueues 1 and 2 and then runs `script`.
fn after_two(script: &str) -> String {
    lines(&format!("0 enqueue 1, 1 enqueue 2, {script}"))
}

#[test]
fn a_drain_is_a_sequence_of_dequeues() {
    let drained = |list: &str| after_two(&format!("0 drain null {list}"));
    let (unordered, ordered) = (with_model(queue::UNORDERED), with_model(queue::KIND));
    for (list, in_any_order, in_order) in [
        ("[1,2]", Verdict::Pass, Verdict::Pass),
        ("[2,1]", Verdict::Pass, Verdict::Violation),
        ("[1]", Verdict::Pass, Verdict::Pass),
        ("[2]", Verdict::Pass, Verdict::Violation),
        ("[]", Verdict::Pass, Verdict::Pass),
        ("null", Verdict::Pass, Verdict::Pass),
        ("[1,2,1]", Verdict::Violation, Verdict::Violation),
        ("[3]", Verdict::Violation, Verdict::Violation),
    ] {
        assert_eq!(verdict(&drained(list), &unordered), in_any_order, "{list}");
        assert_eq!(verdict(&drained(list), &ordered), in_order, "{list}");
    }
    // A history with a drain defaults to the unordered model.
    let (_, report) = check_text(&drained("[2,1]"), &Options::default()).unwrap();
    assert_eq!(report.model, "unordered-queue");
    assert_eq!(report.operations, 4, "one for each element");
}

#[test]
fn other_clients_may_dequeue_during_a_drain() {
    // The drain takes 1, another client takes 2, and the drain takes 3. The queue never held
    // exactly [1, 3].
    let text = after_two("0 invoke drain, 1 dequeue null 2, 1 enqueue 3, 0 ok drain [1,3]");
    assert_eq!(verdict(&text, &with_model(queue::KIND)), Verdict::Pass);
    // In this order, 3 would overtake 1.
    let text = text.replace("[1,3]", "[3,1]");
    assert_eq!(verdict(&text, &with_model(queue::KIND)), Verdict::Violation);
    assert_eq!(verdict(&text, &with_model(queue::UNORDERED)), Verdict::Pass);
}

#[test]
fn a_failed_drain_removes_nothing_and_a_timed_out_one_may_remove_everything() {
    for model in [queue::KIND, queue::UNORDERED] {
        for (script, expected) in [
            ("0 invoke drain, 0 info drain, 2 dequeue", Verdict::Pass),
            ("0 invoke drain, 0 fail drain, 2 dequeue", Verdict::Violation),
            // The drain may remove elements at different times, and so explain both empty dequeues.
            ("0 invoke drain, 0 info drain, 2 dequeue, 2 enqueue 3, 2 dequeue", Verdict::Pass),
        ] {
            assert_eq!(
                verdict(&after_two(script), &with_model(model)),
                expected,
                "{model}: {script}"
            );
        }
    }
}

#[test]
fn violations_of_an_unordered_queue_name_the_right_elements() {
    let model = queue::UNORDERED;
    let (anomaly, explanation, operations) =
        violation(&after_two("2 dequeue null 1, 3 drain null [2,1]"), model);
    assert_eq!(anomaly, "duplicate-apply");
    assert_eq!(operations, ["0 enqueue 1", "2 dequeue → 1", "3 drain → 1"]);
    assert!(explanation.starts_with("1 was enqueued once, by client 0’s"), "{explanation}");

    let (anomaly, _, operations) = violation(&after_two("2 dequeue null 7"), model);
    assert_eq!((anomaly.as_str(), operations.len()), ("never-written", 1));

    let (anomaly, explanation, operations) =
        violation(&after_two("2 dequeue null 1, 2 dequeue, 2 dequeue null 2"), model);
    assert_eq!(anomaly, "not-empty");
    assert_eq!(operations, ["1 enqueue 2", "2 dequeue → empty", "2 dequeue → 2"]);
    assert!(explanation.contains("found the queue empty, with 2 in it"), "{explanation}");
    assert!(explanation.contains("It came out later, by client 2’s"), "{explanation}");

    // The element is dequeued a second time before its second enqueue.
    let (anomaly, explanation, _) =
        violation(&lines("0 enqueue 1, 1 dequeue null 1, 1 dequeue null 1, 0 enqueue 1"), model);
    assert_eq!(anomaly, "duplicate-apply");
    assert!(explanation.starts_with("1 came out twice: "), "{explanation}");
    assert!(
        explanation.contains("By then it had been enqueued once, by client 0’s"),
        "{explanation}"
    );
}

#[test]
fn several_elements_in_turn_can_keep_a_queue_from_being_empty() {
    // In the first history, 1 stays until 2 has arrived, so the queue is never empty during client
    // 3's dequeue. In the second, 1 may leave just before 2 arrives.
    let looked = |then: &str| {
        lines(&format!(
            "0 enqueue 1, 3 invoke dequeue, 0 invoke enqueue 2, {then}, 3 ok dequeue, 1 dequeue null 2"
        ))
    };
    let in_all_the_time = looked("0 ok enqueue 2, 1 dequeue null 1");
    let (anomaly, _, operations) = violation(&in_all_the_time, queue::UNORDERED);
    assert_eq!((anomaly.as_str(), operations.len()), ("not-linearizable", 5));
    let a_moment_later = looked("1 invoke dequeue, 0 ok enqueue 2, 1 ok dequeue 1");
    assert_eq!(verdict(&a_moment_later, &with_model(queue::UNORDERED)), Verdict::Pass);
}

#[test]
fn long_unordered_queues_need_no_search() {
    let enqueue = |number: u64| format!("{} enqueue {}, ", number % 7, number / 2);
    let enqueued: String = (0..3000).map(enqueue).collect();
    let taken: Vec<String> =
        (0..3000_u64).map(|number| (number * 7 % 3000 / 2).to_string()).collect();
    let script = format!("{enqueued}9 drain null [{}]", taken.join(","));
    let (analysis, report) = check_text(&lines(&script), &Options::default()).unwrap();
    assert_eq!(analysis.verdict, Verdict::Pass);
    assert_eq!(report.configurations, 0);
    assert!(report.keys_by_method.contains_key("element-counts"), "{report:?}");
}

#[test]
fn an_invalid_drain_result_is_rejected_with_line_and_column() {
    let drained = |list: &str| {
        let text = after_two(&format!("0 drain null {list}"));
        refusal(&text, &Options::default())
    };
    let error = drained("5");
    assert!(error.contains("6:48: drain needs a list of the elements it took, not 5"), "{error}");
    let error = drained("[1,null]");
    assert!(
        error.contains("6:48: drain returned null, which is not an element: [1,null]"),
        "{error}"
    );
    let error = refusal(&after_two("0 drain null [1]"), &with_model(locks::MUTEX));
    assert!(error.contains("enqueue is not an operation of a mutex"), "{error}");
}

#[test]
fn a_fifo_violation_suggests_the_unordered_model_if_that_passes() {
    let text = after_two("2 dequeue null 2");
    let (analysis, report) = check_text(&text, &Options::default()).unwrap();
    assert_eq!(analysis.verdict, Verdict::Violation);
    assert_eq!(
        report.notes,
        [
            "the object was checked as a queue. If it is an unordered-queue, the verdict is pass: use \
             --model unordered-queue"
        ]
    );
    // There is no hint if the user chose the model, or if the other model fails too.
    let (_, report) = check_text(&text, &with_model(queue::KIND)).unwrap();
    assert!(report.notes.is_empty());
    let (_, report) = check_text(&after_two("2 dequeue null 3"), &Options::default()).unwrap();
    assert!(report.notes.is_empty());
}

#[test]
fn a_drain_is_exported_as_one_operation() {
    let text = after_two("0 drain null [2,1], 1 drain null [], 2 invoke drain, 2 info drain");
    let (history, edn) = exported(&text);
    assert_eq!(edn.matches(":f :drain").count(), 5, "{edn}");
    assert!(edn.contains(":type :ok, :process 0, :f :drain, :value [\"k\" [2 1]]"), "{edn}");
    assert_eq!(exported(&edn).0.operations.len(), history.operations.len());
    for (model, expected) in [(queue::KIND, Verdict::Violation), (queue::UNORDERED, Verdict::Pass)]
    {
        assert_eq!(verdict(&edn, &with_model(model)), expected);
    }
}

#[test]
fn a_timed_out_dequeue_explains_one_missing_element_after_its_invocation() {
    let timeout = |process: u32| format!("{process} invoke dequeue, {process} info dequeue");
    let (one, two) = (timeout(8), timeout(9));
    for model in [queue::KIND, queue::UNORDERED] {
        let verdict = |script: String| verdict(&after_two(&script), &with_model(model));
        assert_eq!(verdict(format!("{one}, {two}, 2 dequeue")), Verdict::Pass);
        assert_eq!(verdict(format!("{one}, 2 dequeue, {two}")), Verdict::Violation);
    }
    let script = format!("{one}, 0 enqueue 3, 2 dequeue null 3, {two}");
    let (_, explanation, operations) = violation(&after_two(&script), queue::KIND);
    assert_eq!(operations.len(), 5, "the later timeout is irrelevant: {operations:?}");
    assert!(explanation.contains("returned 3 too early. 2 elements"), "{explanation}");
    assert!(explanation.contains("Only 1 dequeue with an unknown outcome"), "{explanation}");
}

fn simulated(settings: &str) -> String {
    let mut text = Vec::new();
    let settings = format!("operations=3000 {settings}").parse().expect("valid settings");
    simulation::write(&settings, &mut text).expect("room for the fault");
    String::from_utf8(text).expect("UTF-8")
}

/// Checks a history that must be decided without a search, and returns its finding if it has one.
fn decided_directly(text: &str, model: ModelKind) -> Option<Finding> {
    let (mut analysis, report) = check_text(text, &with_model(model)).expect("a valid history");
    assert_eq!(report.configurations, 0);
    let finding = analysis.checks[0].findings.pop();
    let expected = if finding.is_some() { Verdict::Violation } else { Verdict::Pass };
    assert_eq!(analysis.verdict, expected, "{finding:?}");
    finding
}

#[test]
fn long_correct_histories_pass_without_a_search() {
    for (model, order) in [(queue::KIND, "order=fifo"), (queue::UNORDERED, "order=any")] {
        for settings in [
            "",
            "timeouts=20 clients=100",
            "timeouts=5 initial=500",
            "timeouts=5 enqueues=70 drain=true",
            "timeouts=5 tick=1000",
            "timeouts=5 retries=true",
        ] {
            let finding = decided_directly(&simulated(&format!("{order} {settings}")), model);
            assert!(finding.is_none(), "{order} {settings}: {finding:?}");
        }
    }
}

#[test]
fn faults_in_long_histories_are_found_without_a_search() {
    for (model, settings, anomaly, shown) in [
        (queue::KIND, "fault=duplicated", "duplicate-apply", 3),
        (queue::KIND, "fault=reordered", "not-linearizable", 4),
        (queue::KIND, "fault=reordered initial=500 tick=100", "not-linearizable", 4),
        (queue::KIND, "fault=empty retries=true", "not-empty", 3),
        (queue::UNORDERED, "order=any fault=duplicated", "duplicate-apply", 3),
        (queue::UNORDERED, "order=any fault=empty", "not-empty", 3),
    ] {
        let text = simulated(&format!("timeouts=5 {settings}"));
        let finding = decided_directly(&text, model).expect(settings);
        let operations = finding.witness.unwrap().operations;
        assert_eq!((finding.anomaly.as_str(), operations.len()), (anomaly, shown), "{settings}");
    }
}

/// Any timed-out dequeue may have removed the lost element, so the proof needs all of them.
#[test]
fn an_element_lost_among_many_timeouts_is_found_by_counting() {
    for (model, order) in [(queue::KIND, "order=fifo"), (queue::UNORDERED, "order=any")] {
        let text =
            simulated(&format!("{order} timeouts=20 enqueues=30 initial=400 fault=lost clients=2"));
        let finding = decided_directly(&text, model).expect("a violation");
        assert!(finding.explanation.contains("too few to remove them all"), "{finding:?}");
        let witness = finding.witness.unwrap();
        assert!(witness.operations.len() <= 3 && witness.file.operations.len() > 50);
    }
}

#[test]
fn a_repeated_element_that_is_dequeued_too_often_is_found_by_counting() {
    let script = "0 enqueue 1, 1 dequeue null 1, ".repeat(100) + "2 dequeue null 1";
    let finding = decided_directly(&lines(&script), queue::KIND).expect("a violation");
    assert_eq!(finding.anomaly, "duplicate-apply");
    assert!(finding.explanation.contains("dequeued by then: 101"), "{finding:?}");
}

#[test]
fn an_element_that_is_dequeued_many_times_but_never_enqueued_is_reported_as_such() {
    let script = "1 dequeue null 7, ".repeat(20) + "0 enqueue 1";
    assert_eq!(violation(&lines(&script), queue::KIND).0, "never-written");
}

#[test]
fn a_skipped_initial_element_is_named() {
    let init = r#"{"process":"init","type":"ok","f":"init","key":"k","value":["first",2]}"#;
    let text = format!("{init}\n{}", lines("0 dequeue null 2"));
    let (_, explanation, _) = violation(&text, queue::KIND);
    assert!(explanation.contains("The element \"first\" had entered"), "{explanation}");
}
