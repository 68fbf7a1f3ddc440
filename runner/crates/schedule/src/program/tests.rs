//! Tests of the parser and the printer. `plan/tests.rs` converts generated plans in both directions.

use super::error::Mistake;
use super::for_tests::read;
use super::*;
use crate::nemesis::{Role, Statement, Step, effects, find};
use crate::rng::SeededRng;
use crate::workload::Load;

const EXAMPLE: &str = "\
let long = 1.5 elections  # a comment
load heavy
start cut: hold minority until write plus 50ms
start slow-disk n1+n2
parallel {
  crash chosen on sync within 1s anyway for long
  pause leader+others after 20..30ms
}
load read-only
stop cut
";

fn printed(text: &str) -> String {
    let (faults, program) = read(text).unwrap();
    print(&faults, &program)
}

#[test]
fn lines_become_a_tree() {
    use Step::{Do, Parallel, Stop};
    let (faults, program) = read(EXAMPLE).unwrap();
    let steps = vec![Do(1), Do(2), Parallel(vec![Do(3), Do(4)]), Parallel(vec![Stop(1), Do(5)])];
    assert_eq!(program, [Step::sequence(None, steps)]);
    assert_eq!(
        Vec::from_iter(faults.iter().map(|it| (&*it.fault, it.line, it.is_started, it.load))),
        [
            ("partition-hold", 3, true, Some(Load::Heavy)),
            ("disk-slow-random", 4, true, None),
            ("kill-random", 6, false, None),
            ("pause-random", 7, false, None),
            ("wait", 9, false, Some(Load::ReadOnly)),
        ]
    );
    assert_eq!((&faults[1].nodes[..], faults[2].duration_ms), (&[1, 2][..], 750));
    assert_eq!(faults[3].roles, [Role::Leader, Role::Others]);
    let without_lines =
        |all: Vec<Statement>| Vec::from_iter(all.into_iter().map(|it| Statement { line: 0, ..it }));
    let again = read(&printed(EXAMPLE)).unwrap();
    assert_eq!((without_lines(again.0), again.1), (without_lines(faults), program));
}

#[test]
fn a_step_can_be_named() {
    let (faults, program) =
        read("\nkill on step just-after rename wal/*.tmp at-boot within 1s after 2s").unwrap();
    let point = faults[0].step.as_ref().unwrap();
    assert_eq!(point.to_string(), "after its call to rename wal/*.tmp at boot");
    assert_eq!(read(&print(&faults, &program)).unwrap().0, faults);
}

#[test]
fn a_repeat_draws_again_and_a_run_includes_the_takeover() {
    let (faults, program) =
        read("repeat 2 {\n kill for 1..1000s\n}\nrun long-tail-truncated").unwrap();
    assert_ne!(faults[0].duration_ms, faults[1].duration_ms);
    assert_eq!(Vec::from_iter(program.iter().map(|it| it.ids().count())), [2, 2, 2]);
}

#[test]
fn a_run_repeats_all_of_a_sequence_that_runs_others() {
    for body in ["run one\nrun one", "kill n1\nrun one", "run one\nkill n1"] {
        let text = format!("sequence one {{\nkill n1\n}}\nsequence two {{\n{body}\n}}\nrun two");
        assert_eq!(read(&text).unwrap().0.len(), 1 + 2 + 2, "{body}");
    }
}

#[test]
fn a_mistake_is_reported_with_its_line() {
    let mistakes = [
        "kil leader",
        "kill leeder",
        "kill 1",
        "isolate leader",
        "kill for 5",
        "kill for 2..1s",
        "kill for -1s",
        "kill for 99999999s",
        "kill for 1s for 2s",
        "kill on vot",
        "kill on behind 0",
        "kill on step just-after fsync log",
        "kill on step just-before sync",
        "kill on sync just-before sync log",
        "kill on vote within 0s",
        "kill all within 1s",
        "kill until",
        "kill or",
        "power leader",
        "run blackout",
        "run nothing",
        "stop b",
        "stop a a",
        "start a: pause",
        "load some",
        "at 1s in-turn kill leader",
        "at 1s stop a",
        "kill on first-start",
        "at 1s at 2s kill",
        "let 1 = 1s",
        "}",
        "parallel {",
        "parallel {\n}",
        "parallel { kill }",
        "kill {\nkill\n}",
        "repeat 0 {\nkill\n}",
    ];
    for text in mistakes {
        assert_eq!(
            read(&format!("\nstart a: kill\n{text}")).err().map(|it| it.line),
            Some(3),
            "{text}"
        );
    }
    assert_eq!(
        read("parallel {\nsequence {\nstart a: kill\n}\n}\nstop a").unwrap_err().mistake,
        Mistake::NotStarted("a".into())
    );
    for text in [
        "repeat 2 {\nat 1s kill\n}",
        "sequence at 2s {\nat 1s kill\n}",
        "load stopped\nkill until write",
        "kill on first-start\nkill until write",
        "\nstart pause\nsequence {\nkill\n}",
    ] {
        assert_eq!(read(text).unwrap_err().line, 2, "{text}");
    }
    assert_eq!(read("parallel {\nstart a: kill\nkill replacing a\n}").unwrap_err().line, 3);
    let message = read("kill leeder").unwrap_err().describe("x.faults", "kill leeder");
    assert!(
        message.contains("did you mean `leader`") && message.ends_with("x.faults:1  kill leeder"),
        "{message}"
    );
}

#[test]
fn size_and_nesting_are_limited() {
    let nested = |depth: usize, times: u64| {
        format!("repeat {times} {{\n").repeat(depth) + "load heavy\n" + &"}\n".repeat(depth)
    };
    assert!(read(&nested(8, 1)).is_ok() && read(&"kill\n".repeat(10_000)).is_ok());
    let runs = "repeat 5000 {\nrun figure-8\n}".to_owned();
    for text in [
        nested(9, 1),
        nested(8, u64::MAX),
        "kill\n".repeat(10_001),
        "#".repeat(BYTES_MAX + 1),
        "kill or ".repeat(200),
        runs,
        (0..99).fold("sequence s0 {\nkill\n}\n".to_owned(), |text, it| {
            format!("{text}sequence s{} {{\nparallel {{\nrun s{it}\n}}\n}}\n", it + 1)
        }),
    ] {
        assert!(matches!(read(&text).unwrap_err().mistake, Mistake::TooLarge { .. }));
    }
}

#[test]
fn a_damaged_program_is_rejected_or_can_be_printed_and_read_again() {
    let (rng, mut accepted) = (&mut SeededRng::new(2, 0), 0);
    for _ in 0..1_000 {
        let mut words: Vec<&str> = EXAMPLE.split_inclusive([' ', '\n']).collect();
        let (at, other) = (rng.index(words.len()), rng.choose(&words));
        words[at] = rng.choose(&[other, other, "", "é\n"]);
        let Ok((faults, program)) = read(&words.concat()) else { continue };
        assert_eq!(printed(&print(&faults, &program)), print(&faults, &program));
        accepted += 1;
    }
    assert!(accepted > 50, "{accepted}");
}

#[test]
fn every_effect_is_in_the_catalogue_and_takes_a_node() {
    for effect in effects::EFFECTS {
        assert!(find(effect.slug).is_some_and(|it| it.1.accepts_nodes(1)), "{effect:?}");
    }
}

#[test]
fn the_manual_has_valid_examples_and_every_effect() {
    let manual = include_str!("../../../../../docs/programs.md");
    let examples =
        manual.split("```faults").skip(1).map(|it| read(it.split("```").next().unwrap()).unwrap());
    assert!(examples.count() >= 2);
    let mut all: Vec<String> = effects::EFFECTS.iter().map(|it| it.word.into()).collect();
    all.retain(|word| !manual.contains(&format!("`{word}`")));
    assert_eq!(all, [""; 0]);
}
