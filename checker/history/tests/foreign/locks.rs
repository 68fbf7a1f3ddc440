//! Invalid acquires and releases of locks.

use whitewater_history::Options;
use whitewater_history::Verdict::{Pass, Violation};
use whitewater_history::object::{ModelKind, locks};

use crate::check_text;
use crate::written::{exported, lines, refusal, verdict};

/// The anomaly, the operations of the witness, and the explanation.
fn explained(script: &str, options: &Options) -> (String, String, String) {
    let (analysis, _) = check_text(&lines(script), options).expect("a good history");
    assert_eq!(analysis.verdict, Violation);
    let finding = &analysis.checks[0].findings[0];
    let operations = &finding.witness.as_ref().expect("a witness").operations;
    let texts: Vec<_> =
        operations.iter().map(|one| format!("{} {}", one.process, one.text)).collect();
    (finding.anomaly.clone(), texts.join(", "), finding.explanation.clone())
}

fn with_model(model: ModelKind) -> Options {
    Options { model: Some(model), ..Options::default() }
}

#[test]
fn each_kind_of_lock_has_its_own_rule() {
    // Mutex, owner-aware, reentrant, semaphores of 1, 2 and 3 permits.
    let models = [
        locks::MUTEX,
        locks::OWNER_AWARE,
        locks::REENTRANT,
        locks::semaphore(1),
        locks::semaphore(2),
        locks::semaphore(3),
    ];
    for (script, known) in [
        ("0 acquire, 0 release, 1 acquire, 1 release", "++++++"),
        ("0 acquire, 1 release", "+--+++"),
        ("0 acquire, 0 acquire, 0 release, 0 release", "--+-++"),
        ("0 acquire, 0 acquire, 0 release, 1 acquire", "----++"),
        ("0 acquire, 1 acquire", "----++"),
        ("0 acquire, 1 acquire, 2 acquire", "-----+"),
        ("0 acquire, 1 acquire, 0 release, 2 acquire", "----++"),
        ("0 acquire, 0 release, 0 release", "------"),
        // A release with an unknown outcome may have happened. A failed one did not.
        ("0 acquire, 0 invoke release, 0 info release, 1 acquire", "++++++"),
        ("0 acquire, 0 invoke release, 0 fail release, 1 acquire", "----++"),
    ] {
        for (model, known) in models.into_iter().zip(known.chars()) {
            let known = if known == '+' { Pass } else { Violation };
            assert_eq!(verdict(&lines(script), &with_model(model)), known, "{model}: {script}");
        }
    }
}

#[test]
fn a_lock_violation_names_the_holder_and_has_a_minimal_witness() {
    let nobody = Options::default();
    let by_another = "Client 0’s “release” (D) was granted, but client 0 had already ended its hold from “acquire” (A) \
                      with “release” (B). Client 1 held the lock, from “acquire” (C).";
    let released_by_another = "0 acquire, 0 release, 1 acquire, 0 release";
    for (options, script, anomaly, operations, expected) in [
        (
            &with_model(locks::OWNER_AWARE),
            "0 acquire, 0 release, 1 acquire, 0 release, 1 release",
            "unheld-release",
            released_by_another,
            by_another,
        ),
        (
            &with_model(locks::REENTRANT),
            "0 acquire, 0 release, 1 acquire, 0 release, 1 release",
            "unheld-release",
            released_by_another,
            by_another,
        ),
        (
            &with_model(locks::OWNER_AWARE),
            "1 release",
            "unheld-release",
            "1 release",
            "Client 1’s “release” (A) was granted, but client 1 had never acquired it.",
        ),
        // A lock that is acquired twice must be released twice.
        (
            &with_model(locks::REENTRANT),
            "0 acquire, 0 acquire, 0 release, 1 acquire",
            "double-acquire",
            "0 acquire, 0 acquire, 0 release, 1 acquire",
            "Client 0’s “acquire” (A) was granted, and so was client 1’s “acquire” (D), but client 0 still held the lock \
             from (A): its “release” (C) belongs to “acquire” (B).",
        ),
        (
            &with_model(locks::semaphore(2)),
            "0 acquire, 0 release, 1 acquire, 2 acquire, 3 acquire",
            "too-many-permits",
            "1 acquire, 2 acquire, 3 acquire",
            "Client 1’s “acquire” (A), client 2’s “acquire” (B) and client 3’s “acquire” (C) were granted, but the limit is 2, and \
             nothing can have released a permit between them.",
        ),
        (
            &with_model(locks::semaphore(2)),
            "0 acquire, 1 release, 2 release",
            "unheld-release",
            "0 acquire, 1 release, 2 release",
            "only client 0’s “acquire” (A) can have taken one before",
        ),
        (
            &nobody,
            "0 acquire, 0 acquire, 0 release, 0 release, 1 acquire",
            "double-acquire",
            "0 acquire, 0 acquire",
            "",
        ),
        // The witness always includes the acquire that makes a release valid.
        (
            &nobody,
            "0 acquire, 0 release, 0 release, 1 acquire",
            "not-linearizable",
            "0 acquire, 0 release, 0 release",
            "",
        ),
    ] {
        let found = explained(script, options);
        assert_eq!((&*found.0, &*found.1), (anomaly, operations), "{script}");
        assert!(found.2.contains(expected), "{}", found.2);
    }
}

#[test]
fn earlier_turns_do_not_change_a_double_acquire_finding() {
    let before = "2 acquire, 2 release, 0 acquire, 0 acquire, 0 release, 0 release, 1 acquire";
    let (anomaly, operations, _) = explained(before, &Options::default());
    assert_eq!(anomaly, "double-acquire");
    assert!(operations.ends_with("0 acquire, 0 acquire"), "{operations}");
}

#[test]
fn a_reacquired_lock_suggests_the_reentrant_model() {
    let notes = |script: &str| check_text(&lines(script), &Options::default()).unwrap().1.notes;
    let again = notes("0 acquire, 0 acquire, 0 release, 0 release");
    assert!(again[0].ends_with("use --model reentrant-mutex"), "{again:?}");
    assert_eq!(notes("0 acquire, 1 acquire"), [""; 0]);
}

#[test]
fn model_names_round_trip() {
    for model in ModelKind::all() {
        assert_eq!(model.to_string().parse(), Ok(model));
    }
    for (word, wanted) in [
        ("semaphore", "semaphore=N"),
        ("semaphore=0", "semaphore=N"),
        ("semaphore=two", "semaphore=N"),
        ("lock", "the known models are register, append"),
    ] {
        let error = word.parse::<ModelKind>().unwrap_err();
        assert!(error.contains(wanted), "{word}: {error}");
    }
    let held = "{\"process\":\"init\",\"type\":\"ok\",\"f\":\"init\",\"key\":\"k\",\"value\":1}\n";
    let error = refusal(&(held.to_owned() + &lines("0 acquire")), &with_model(locks::OWNER_AWARE));
    assert!(error.contains("an owner-aware-mutex must be free"), "{error}");
}

/// Two locks keep their keys through an export, although the history has no reads.
#[test]
fn keys_of_objects_without_reads_survive_an_export() {
    let of_key = |key: &str, at: usize| {
        let text = lines(&format!("{at} acquire"));
        text.replace("\"k\"", &format!("\"{key}\"")).replace("_ns\":", &format!("_ns\":{at}"))
    };
    let text = of_key("a", 1) + &of_key("b", 2);
    assert_eq!(verdict(&text, &Options::default()), Pass);
    let (analysis, report) = check_text(&exported(&text).1, &Options::default()).unwrap();
    assert_eq!((analysis.verdict, report.keys), (Pass, 2));
}
