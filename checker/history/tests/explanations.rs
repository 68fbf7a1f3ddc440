//! Each kind of violation gets the right anomaly name, an explanation with its values, and a
//! minimal, ordered witness.

use std::collections::BTreeMap;

use whitewater_history::analysis::{Finding, OperationId};
use whitewater_history::event::{Event, EventType, Process};
use whitewater_history::{Options, Verdict};

use crate::check_text;
use crate::written::in_each_format;

/// Expands a shorthand history with one event per word, 10 ms apart.
///
/// `1+w5`: process 1 invokes a write of 5. `1.`: it succeeds. `1=5`: it succeeds with the result 5.
/// `1!`: it fails with an error. `1x`: it is rejected. `1x5`: it is rejected and saw 5. `1?`: its
/// outcome is unknown.
fn history(script: &str) -> String {
    let mut text = String::new();
    let mut open: Vec<(String, String)> = vec![Default::default(); 10];
    for (number, word) in script.split_whitespace().enumerate() {
        let process: usize = word[..1].parse().expect("a process");
        let (phase, rest) = word[1..].split_at(1);
        let mut saw = None;
        let (mut kind, mut more) = ("ok", "");
        match phase {
            "+" => {
                kind = "invoke";
                open[process] = begin(rest);
            }
            "." => {}
            "=" => open[process].1 = rest.to_owned(),
            "!" => (kind, more) = ("fail", ",\"error\":\"refused\""),
            "x" if rest.is_empty() => kind = "fail",
            "x" => {
                (kind, more) = ("fail", saw.insert(format!(",\"saw\":{{\"is\":{rest}}}")).as_str())
            }
            _ => (kind, more) = ("info", ",\"error\":\"timeout\""),
        }
        let (f, value) = &open[process];
        let time = (number + 1) * 10_000_000;
        text.push_str(&format!(
            "{{\"process\":{process},\"type\":\"{kind}\",\"f\":\"{f}\",\"key\":\"k\",\"value\":{value},\
             \"time_ns\":{time},\"node\":\"n{process}\"{more}}}\n"
        ));
    }
    text
}

fn begin(operation: &str) -> (String, String) {
    let (name, value) = operation.split_at(1);
    let f = match name {
        "w" => "write",
        "c" => "cas",
        "a" => "append",
        "q" => "enqueue",
        "d" => "dequeue",
        "x" => "delete",
        "l" => "acquire",
        "u" => "release",
        "s" => "add",
        _ => "read",
    };
    (f.to_owned(), if value.is_empty() { "null".to_owned() } else { value.to_owned() })
}

fn violation(script: &str) -> Finding {
    violation_of(&history(script))
}

/// The finding for a history. Also asserts that the witness file gives the same finding.
fn violation_of(text: &str) -> Finding {
    let checked = |text: &str| {
        let (analysis, _) = check_text(text, &Options::default()).expect("a history");
        assert_eq!(analysis.verdict, Verdict::Violation, "{text}");
        analysis.checks[0].findings[0].clone()
    };
    let finding = checked(text);
    let file = file(&finding, text);
    let again = checked(&file);
    let summary = |finding: &Finding| {
        let witness = finding.witness.clone().expect("a witness");
        let words = [&finding.anomaly, &finding.headline, &finding.explanation].map(String::clone);
        (words, witness.initial, witness.order, witness.blocked, witness.slots)
    };
    assert_eq!(summary(&again), summary(&finding), "{text}\nits file:\n{file}");
    finding
}

/// The witness file of a finding.
fn file(finding: &Finding, text: &str) -> String {
    let file = &finding.witness.as_ref().expect("a witness").file;
    let mut lines = file.head(finding.key.as_deref());
    let mut begun = BTreeMap::new();
    for line in text.lines() {
        let event: Event = serde_json::from_str(line).expect("an event");
        let Process::Client(process) = event.process else { continue };
        if event.kind == EventType::Invoke {
            begun.insert(process, event.time_ns);
        }
        let is_it = |id: &OperationId| {
            id.process == process && begun.get(&process) == Some(&id.invoked_at_ns)
        };
        if file.operations.iter().any(is_it) {
            lines.push_str(line);
            lines.push('\n');
        }
    }
    lines
}

#[track_caller]
fn assert_explains(script: &str, anomaly: &str, operations: usize, words: &[&str]) -> Finding {
    let finding = violation(script);
    assert_eq!(finding.anomaly, anomaly, "{script}\n{finding:#?}");
    for words in words {
        assert!(finding.explanation.contains(words), "{words:?} in {:?}", finding.explanation);
    }
    let witness = finding.witness.as_ref().expect("a witness");
    let essential = witness.operations.iter().filter(|operation| operation.essential).count();
    assert_eq!(essential, operations, "{script}\n{witness:#?}");
    finding
}

#[test]
fn stale_read() {
    let words = [
        "Client 2’s “write 6” (B) on n2 was acknowledged. 30.0 ms later client 3",
        "got 5, which is older",
    ];
    let finding = assert_explains("1+w5 1. 2+w6 2. 4+r 4=6 3+r 3=5", "stale-read", 3, &words);
    let witness = finding.witness.unwrap();
    assert_eq!(witness.initial, "absent");
    assert_eq!(
        witness.order.iter().map(|step| step.state.as_str()).collect::<Vec<_>>(),
        ["5", "6"]
    );
    // C is the read of 6, included for context.
    assert_eq!(witness.blocked.as_deref(), Some("D"));
    assert_eq!(witness.slots.len(), 3);
    assert_eq!(witness.slots[1].place, "between A and B");
    assert!(witness.slots[1].reason.starts_with("real time: B had ended"), "{:?}", witness.slots);
    assert!(
        witness.slots[2].reason.starts_with("wrong value: D is “read → 5”"),
        "{:?}",
        witness.slots
    );
    let gap = witness.gap.unwrap();
    assert_eq!((gap.before.as_str(), gap.after.as_str(), gap.gap_ns), ("B", "D", 30_000_000));
    assert!(witness.weaker.unwrap().starts_with("sequential consistency"));
    assert_eq!(finding.key.as_deref(), Some("k"));
    assert_eq!(finding.nodes, ["n1", "n2", "n3"]);
}

#[test]
fn a_failed_write_is_shown_for_context() {
    let finding =
        assert_explains("1+w5 1! 3+r 3=5", "failed-write-read", 1, &["“read → 5” (B) saw 5"]);
    let shown = finding.witness.unwrap().operations;
    assert_eq!(shown.iter().filter(|operation| !operation.essential).count(), 1);
}

#[test]
fn every_anomaly_is_explained_with_facts_from_the_history() {
    for case in CASES.split("\n\n") {
        let mut lines = case.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        let (script, expected) =
            lines.next().and_then(|it| it.split_once(" => ")).expect("a script");
        let (anomaly, operations) = expected.split_once(' ').expect("a class and a number");
        let words: Vec<&str> = lines.flat_map(|line| line.split(" | ")).collect();
        assert_explains(script, anomaly, operations.parse().expect("a number"), &words);
    }
}

/// Each case has a history, its anomaly and the size of its proof. The lines below it must appear
/// in the explanation.
const CASES: &str = r#"
1+w5 1. 2+w6 4+r 4=6 3+r 3=5 2. => stale-read 4
had shown 6, from client 2 | which is older

1+w5 1. 2+w6 2. 3+r 3=5 4+r 4=5 => lost-write 3
No later read in this history shows 6.

# No read came before the next write, so the result may be stale rather than lost.
1+w5 1. 2+w6 2. 3+r 3=5 1+w7 1. 4+r 4=7 => stale-read 3
No other client read the key between the write of 6 and client 1’s “write 7”

# A read came in between, or the next write failed.
1+w5 1. 2+w6 2. 3+r 3=5 4+r 4=5 1+w7 1. => lost-write 3

1+w5 1. 2+w6 2. 3+r 3=5 1+w7 1! => lost-write 3

# A retried cas saw the effect of its own first attempt.
1+w5 1. 2+c[5,6] 2x6 => failed-write-read 1
“cas 5 → 6 rejected, saw 6” (A) on n2 was rejected | But it saw 6

1+w5 1. 3+r 3=9 => never-written 1
saw a value that no client ever wrote

1+w5 1! 3+r 3=5 => failed-write-read 1
Client 1’s “write 5 (failed)” (A) on n1 was reported as failed

3+r 3=5 1+w5 1. => future-read 2
was the first, and began 10.0 ms later

1+w5 2+w6 3+r 3=5 4+r 4=6 3+r 3=5 1. 2. => split-read 5
overlapped | both orders were seen

1+w5 1. 2+c[5,6] 2. 3+c[5,7] 3. => lost-update 3
both succeeded on 5, which only client 1’s

1+w5 1. 2+w6 2. 3+c[5,7] 3. => lost-update 3
got 5, which is older | overwrote an update that it had not seen

1+w5 1. 2+c[5,6] 2x 3+r 3=5 => wrong-rejection 2
the value was 5 for the whole duration

# A failed write counts only if it had begun.
3+r 3=5 1+w5 1! => never-written 1
had begun to write 5 by then | 10.0 ms later

1+w5 3+r 1! 3=5 => failed-write-read 1
must count as unknown

1+w1 1. 2+c[3,5] 2x 3+r 3=5 => failed-write-read 1
was rejected

# The initial value is not a future read, even if it is written again later.
1+w5 1. 3+r 3=null => lost-write 2
the key's initial value

# A write is called lost only if nothing may have replaced it.
1+w5 1. 2+w6 2. 4+w7 3+r 3=5 => stale-read 3
“write 7 (outcome unknown)” (C) may have

1+w5 1. 2+w6 2. 3+r 3=5 4+r 4=6 => stale-read 3
“read → 6” (D) on n4 shows 6

# Two writes at a time, both acknowledged.
1+w1 2+w2 1. 2. 3+r 3=1 4+r 4=2 => split-read 4
after (A) had ended | overlapped

# An older value that was seen before the newer write began.
1+w5 4+r 4=5 2+w6 2. 3+r 3=5 1. => lost-write 4
“read → 5” (B) had shown it before (C)

# A cas that changes nothing replaces nothing.
1+w5 1. 2+c[5,5] 2. 3+c[5,6] 3. 4+c[5,7] 4. => lost-update 3
“cas 5 → 6”

# Lists.
1+a"x" 1. 2+a"y" 2. 3+r 3="y" => lost-write 2
No later read in this history shows

1+a"x" 1. 3+r 3="x" 3+r 3="" => stale-read 2
"x" is not in it

1+a"x" 1. 3+r 3="xx" => duplicate-apply 2
shows it twice

1+a"x" 2+a"y" 3+r 3="xy" 3+r 3="yx" 1. 2. => split-read 4
neither list is a prefix of the other

1+a"x" 1! 3+r 3="x" => failed-write-read 1
reported as failed

3+r 3="x" 1+a"x" 1. => future-read 2
had begun to append it

# The explanation names the element that the witness is about.
1+a"x" 1. 2+a"y" 2. 3+r 3="xyy" => duplicate-apply 2
"y" was appended once

# Of two writes of the same element, one empties the list if the other is not in the witness.
1+a"x" 1. 1+r 2+w"y" 3+r 2. 2+w"y" 3="y" 1="" => stale-read 2
“write "y"” (C) may have replaced it

# Queues.
1+q1 1. 2+d 2=1 3+d 3=1 => duplicate-apply 3
came out twice

1+q1 1. 1+q2 1. 2+d 2=2 2+d 2=1 => not-linearizable 4
in the order in which they went in

1+d 1=7 2+q8 2. => never-written 1
which no client had enqueued

2+q7 2! 1+d 1=7 => failed-write-read 1
“enqueue 7 (failed)” (A)

1+d 1=7 2+q7 2. => future-read 2
had begun to enqueue it | 10.0 ms later

# Locks.
1+l 1. 2+l 2. => double-acquire 2
nothing can have released the lock between them

1+l 1. 1+l 1. 1+u 1. 1+u 1. => double-acquire 2
(A) on n1 was granted

1+u 1. => not-linearizable 1
cannot have this result | Nobody held the lock

# Counters and sets.
1+s1 1. 2+s2 2. 3+r 3=4 => not-linearizable 3
cannot be reached

1+s1 1. 2+s4 2! 3+r 3=5 => failed-write-read 2
“add 4 (failed)” | not without it

1+s1 1. 2+s2 2. 3+r 3=[2] => lost-write 2
1 was not in it

1+s1 1. 3+r 3=[1,2] => never-written 1
found 2

1+s1 1. 2+s2 2! 3+r 3=[1,2] => failed-write-read 1
“add 2 (failed)”
"#;

/// The witness does not need to include the start of the chain.
#[test]
fn stale_reads_of_a_long_chain_have_a_short_witness() {
    let mut script = "1+w1 1.".to_owned();
    for value in 1..20 {
        script.push_str(&format!(" 2+c[{value},{}] 2.", value + 1));
    }
    let words = [
        "Client 2’s “cas 19 → 20” (B) on n2 was acknowledged. 10.0 ms later client 3 began “read → 19” (C)",
        "When client 2’s “cas 18 → 19” (A) took effect the value was 18; how it had got there does not matter",
    ];
    assert_explains(&format!("{script} 3+r 3=19"), "lost-write", 3, &words);
    assert_explains(
        &format!("{script} 4+r 4=20 3+r 3=19"),
        "stale-read",
        3,
        &["the value was 18", "which is older"],
    );
    assert_explains(
        &format!("{script} 3+c[17,99] 3."),
        "lost-update",
        3,
        &["“cas 16 → 17” (A) took effect"],
    );
    assert_explains(
        &format!("{script} 4+w50 4. 2+c[20,21] 2."),
        "lost-update",
        3,
        &["“cas 19 → 20” (A) took"],
    );
}

/// Amounts this large cannot be replaced by their total, so the witness needs every addition.
#[test]
fn a_long_witness_still_shows_the_operation_that_it_is_about() {
    const AMOUNT: usize = 1 << 55;
    for additions in [1, 39, 40, 41, 200] {
        let added = format!("1+s{AMOUNT} 1. ").repeat(additions);
        let read = format!("“read → {}”", AMOUNT * additions - 1);
        let finding = violation(&format!("{added} 2+r 2={}", AMOUNT * additions - 1));
        assert!(finding.explanation.contains(&read), "{read:?} in {:?}", finding.explanation);
        let shown = finding.witness.expect("a witness").operations;
        assert!(read.contains(&shown.last().expect("operations").text), "{shown:?}");
        let left_out = format!("{} of the operations are not shown", additions + 1 - shown.len());
        assert_eq!(finding.explanation.contains(&left_out), additions > 39, "{left_out}");
    }
}

#[test]
fn a_wrong_sum_is_explained_by_the_total_of_the_additions() {
    for (additions, operations) in [(1, 2), (12, 13), (13, 1), (200, 1)] {
        let (added, sum) = ("1+s2 1. ".repeat(additions), 2 * additions);
        let words = [&*format!("bring the counter to {sum}"), &format!("had to return {sum}.")];
        assert_explains(
            &format!("{added} 2+r 2={}", sum - 1),
            "not-linearizable",
            operations,
            &words,
        );
    }
    let words = ["bring the counter to 2", "had to return 2 to 7"];
    assert_explains("1+s2 1. 1+s5 2+r 2=9 1.", "not-linearizable", 3, &words);
}

/// With a clock that ticks every 80 ms, only each client's own operations are ordered within a
/// tick.
#[test]
fn order_within_a_tick_is_kept_in_the_witness_and_its_file() {
    let coarse = |script: &str| {
        let line = |line: &str| {
            let (before, after) = line.split_once("\"time_ns\":").expect("a time");
            let (time, after) = after.split_once(',').expect("more fields");
            let tick = time.parse::<u64>().expect("a number") / 80_000_000 * 80_000_000;
            format!("{before}\"time_ns\":{tick},{after}\n")
        };
        history(script).lines().map(line).collect::<String>()
    };
    for others in ["1+w5 1. 1+w6 1. 4+r 4=6 4+r", "1+w5 4+r 1. 1+w6 4=5 4+r 1."] {
        let finding = violation_of(&coarse(&format!("{others} 4=6 3+r 3=5")));
        assert_eq!(finding.anomaly, "stale-read", "{finding:#?}");
        assert!(finding.explanation.contains("“write 5” (A) had ended before"), "{finding:#?}");
    }
}

#[test]
fn without_times_there_are_no_durations() {
    let [(_, text), ..] = in_each_format("0 write 5, 1 read null");
    let (analysis, _) = check_text(&text, &Options::default()).expect("a history");
    let finding = &analysis.checks[0].findings[0];
    assert!(finding.explanation.contains("Later client 1 began"), "{}", finding.explanation);
    assert!(!finding.explanation.contains(" ms"), "{}", finding.explanation);
    let witness = finding.witness.as_ref().expect("a witness");
    assert!(witness.slots.iter().all(|slot| !slot.reason.contains(" ms")), "{:?}", witness.slots);
}

fn operations_in_the_file(finding: &Finding) -> usize {
    finding.witness.as_ref().expect("a witness").file.operations.len()
}

#[test]
fn a_witness_file_has_only_relevant_operations() {
    let script = "1+w1 2+x 1. 2. 3+c[1,9] 3x 3+c[1,2] 3.";
    let words = ["for the whole duration", "(A) and client 3’s “cas 1 → 2” (C)"];
    let finding = assert_explains(script, "wrong-rejection", 3, &words);
    assert_eq!(operations_in_the_file(&finding), 4, "with the delete");
    let reads = " 4+r 4=2".repeat(30);
    let finding = assert_explains(&format!("{script}{reads}"), "wrong-rejection", 3, &words);
    assert_eq!(operations_in_the_file(&finding), 4, "and without the reads");
}

#[test]
fn a_witness_file_has_the_initial_value_of_the_report() {
    let script = "1+c[1,2] 1. 1+c[3,2] 2+w3 3+c[2,1] 1. 2.";
    let finding =
        assert_explains(script, "future-read", 2, &["(B) on n3 was the first", "the value was 2"]);
    let witness = finding.witness.as_ref().expect("a witness");
    assert_eq!((witness.initial.as_str(), &witness.file.initial), ("absent", &None));
    assert_eq!(operations_in_the_file(&finding), 3, "with what led to the 2");
}

#[test]
fn a_witness_file_has_the_appends_needed_to_split_its_strings() {
    let script = "3+r 1+a\"x\" 2+a\"y\" 3=\"xy\" 2. 1. 1+r 1=\"\"";
    let finding =
        assert_explains(script, "stale-read", 2, &["“read → \"xy\"” (A) on n3 shows \"y\""]);
    assert_eq!(operations_in_the_file(&finding), 4);
}

#[test]
fn a_witness_file_names_its_model() {
    let finding =
        assert_explains("1+a\"x\" 1. 3+r 3=\"q\"", "never-written", 1, &["no client appended"]);
    assert_eq!(operations_in_the_file(&finding), 1);
}

#[test]
fn an_element_is_called_the_same_whatever_else_the_history_holds() {
    let own = history("1+s\"b\" 1. 2+s\"a\" 2. 3+r 3=[\"z\",\"q\"]");
    let other = history("4+s\"q\" 4. 4+s\"a\" 4.").replace("\"k\"", "\"other\"");
    let finding = violation_of(&(other + &own.replace("\"time_ns\":", "\"time_ns\":9")));
    assert_eq!(finding.anomaly, "never-written");
    assert!(finding.explanation.contains("found \"z\", which"), "{}", finding.explanation);
}

#[test]
fn a_stale_read_of_a_write_that_timed_out_is_one_if_a_write_follows() {
    for rest in ["", "4+c[2,3] 4.", "4+w3 4."] {
        let finding =
            violation_of(&history(&format!("1+w1 1? 2+r 2=1 2+w2 2. 5+r 5=2 3+r 3=1 {rest}")));
        assert_eq!(finding.anomaly, "stale-read", "{rest}: {}", finding.explanation);
    }
    assert_explains(
        "1+w1 1? 2+r 2=1 2+w2 2. 3+r 3=1 4+c[2,3] 4.",
        "stale-read",
        4,
        &["had shown it"],
    );
}
