//! Tests of the reproducer's file, and a simulation of the stopping rule.

use whitewater_schedule::rng::SeededRng;

use super::rule::*;
use super::*;

/// Whether the rule calls a build fixed that fails in `b` percent of its runs. The other one's measurement ends at `most`.
fn is_called_fixed(rng: &mut SeededRng, [a, b]: [u64; 2], most: u64) -> bool {
    let mut run = |tally: &mut Tally, percent| {
        let shown = if rng.below(100) < percent { Shown::Same } else { Shown::Passed };
        tally.add("a/b", &shown, &Observation::default());
    };
    let [mut old, mut new] = <[Tally; 2]>::default();
    while old.failed < HITS && old.runs < most {
        run(&mut old, a);
    }
    let needed = Measured::new(&old, "a/b").passes_needed();
    if old.failed == 0 {
        return false;
    }
    loop {
        match new.answer(needed, &Measured::default()) {
            Some(answer) => return answer == Answer::Fixed,
            None => run(&mut new, b),
        }
    }
}

#[test]
fn an_unfixed_build_is_called_fixed_less_than_once_in_a_thousand() {
    let rng = &mut SeededRng::new(1, 0);
    for (percent, most) in [2, 5, 10, 20, 35, 50, 75, 100]
        .map(|it| (it, u64::MAX))
        .into_iter()
        .chain([(2, 100), (10, 30)])
    {
        let wrong = (0..20_000).filter(|_| is_called_fixed(rng, [percent; 2], most)).count();
        println!("{percent}%: {wrong} of 20,000");
        // At exactly 1/1000, 20 are expected, with a standard deviation of 4.5. The next test has no such noise.
        assert!(wrong <= 30, "{wrong} at {percent}%");
        assert!(is_called_fixed(rng, [percent, 0], u64::MAX), "a fix at {percent}%");
    }
}

#[test]
fn the_exact_error_is_below_the_stated_one_at_every_rate() {
    for rate in (2..=100).map(|it| f64::from(it) / 100.0) {
        // The chance that the last failure comes in run `runs` is negative binomial.
        let (mut chance, mut error) = (rate.powi(HITS as i32), 0.0);
        for runs in HITS..2_000 {
            error += chance * (1.0 - rate).powi(passes_needed(Rate { hits: HITS, runs }) as i32);
            chance *= (1.0 - rate) * runs as f64 / (runs + 1 - HITS) as f64;
        }
        assert!(error < 0.001, "{error} at {rate}");
    }
}

fn silent(percent: u64) -> silence::Silence {
    silence::Silence { silent_ns: percent, running_ns: 100 }
}

/// The answer after these runs in turn, for a build that served 100 reads per second.
fn answer(signature: &str, runs: &[&Observation]) -> Answer {
    let (mut tally, mut failing) = <(Tally, Tally)>::default();
    let operations_ok = [("read".into(), 100)].into();
    failing.add(
        signature,
        &Shown::Same,
        &Observation {
            operations_ok,
            duration_ms: 1_000,
            silence: silent(3),
            ..Observation::default()
        },
    );
    let failing = Measured::new(&failing, signature);
    let mut answers = runs.iter().cycle().filter_map(|run| {
        tally.add(signature, &run.shows(signature), run);
        tally.answer(PASSES_MIN, &failing)
    });
    answers.next().unwrap()
}

#[test]
fn only_a_build_that_was_tested_and_served_is_fixed() {
    let (stale, reads) = ("linearizability/stale-read", |count| [("read".into(), count)].into());
    let exercised = ["linearizability".into(), "terms".into()].into();
    let pass = &Observation {
        exercised,
        operations_ok: reads(90),
        silence: silent(11),
        duration_ms: 1_000,
        ..Observation::default()
    };
    let missed = &Observation { doubt: Some("no effect".into()), ..pass.clone() };
    assert_eq!(answer(stale, &[pass, pass, missed]), Answer::Fixed);
    let known = &Observation { known: vec![stale.into()], ..pass.clone() };
    assert_eq!(answer(stale, &[pass, known]), Answer::SameFailure);
    let other = &Observation { violations: vec!["a/b".into()], ..missed.clone() };
    assert_eq!(answer(stale, &[pass, other]), Answer::OtherFailure("a/b".into()));
    let outage = &Observation { undecided: vec!["strength/outage".into()], ..missed.clone() };
    let quiet = &Observation { silence: silent(12), ..pass.clone() };
    assert_eq!(
        [answer(stale, &[quiet]), answer("terms/a", &[pass])],
        [Answer::Fixed, Answer::Fixed]
    );
    for (signature, runs, why) in [
        (stale, &[pass, missed, missed][..], "were undecided"),
        (stale, &[&Observation { operations_ok: reads(9), ..pass.clone() }], "only 9.0 `read`"),
        ("terms/a", &[quiet], "no status for 12%"),
        ("vote-once/two-votes", &[pass], "was not exercised"),
        ("liveness/no-service", &[pass, pass, outage], "a milder form"),
    ] {
        let answer = answer(signature, runs);
        assert!(matches!(&answer, Answer::CannotTell(it) if it.contains(why)), "{answer:?}");
    }
}

#[test]
fn a_known_finding_is_unrelated_only_if_its_entry_does_not_cover_the_failure() {
    let shown = |entry: &str, found: &str| {
        let name = |it: &str| format!("processes/panic/{it}");
        let (known, known_by) = (vec![name(found)], vec![name(entry)]);
        Observation { known, known_by, ..Observation::default() }.shows(&name("log.go:7/torn"))
    };
    assert!(matches!(shown("log.go:7", "log.go:7/torn-at-entry"), Shown::Suspect(_)));
    assert_eq!(shown("vote.go:7", "vote.go:7/torn"), Shown::Passed);
}

#[test]
fn a_known_crash_is_unrelated_to_a_crash_only_in_another_file_or_if_the_failing_build_had_both() {
    let [failure, then, now] = ["log.go:7/torn", "log.go:9/short-read", "log.go:12/short-read"]
        .map(|it| format!("processes/panic/{it}"));
    let answer = |violations: &[&String], now: &str| {
        let [mut a, mut b] = <[Tally; 2]>::default();
        let violations = violations.iter().copied().cloned().collect();
        a.add(&failure, &Shown::Same, &Observation { violations, ..Observation::default() });
        let run = Observation { known: vec![now.into()], ..Observation::default() };
        b.add(&failure, &run.shows(&failure), &run);
        b.answer(1, &Measured::new(&a, &failure)).unwrap()
    };
    assert!(matches!(answer(&[&failure], &now), Answer::CannotTell(it) if it.contains(&now)));
    assert_eq!(answer(&[&failure, &then], &now), Answer::Fixed);
    assert_eq!(answer(&[&failure], "processes/panic/vote.go:3/short-read"), Answer::Fixed);
}

#[test]
fn only_the_script_in_the_command_can_have_another_name() {
    let shows = |place: &str| {
        let name = |it: &str| format!("processes/unexpected-exit/exit-code-1/{it}/assertionerror");
        let (violations, scripts) = (vec![name(place)], vec!["new.py".to_owned()]);
        Observation { violations, scripts, ..Observation::default() }.shows(&name("old.py:8"))
            == Shown::Same
    };
    assert_eq!(["old.py:9", "new.py:9", "sessions.py:8"].map(shows), [true, true, false]);
}

const FILE: &str = include_str!("example.toml");

#[test]
fn a_written_file_reads_back_and_a_wrong_one_is_explained() {
    let own = Reproducer::parse("f", FILE).unwrap();
    assert_eq!(own.measured.passes_needed(), 27);
    assert_eq!(Reproducer::parse("f", &own.to_toml()), Ok(own));
    for (old, new, message) in [
        ("format = 1", "format = 2", "upgrade whitewater"),
        ("format = 1", "", "not a reproducer"),
        ("failed = 5", "failed = 0", "`failed` is 0, but must be from 1 to 9"),
        ("--server-arg", "--server", "`flags` cannot have"),
        ("keys", "kyes", "kyes"),
        ("a/b", "a", "`signature`"),
    ] {
        let error = Reproducer::parse("f", &FILE.replace(old, new)).unwrap_err().to_string();
        assert!(error.contains(message), "{error}");
    }
}
