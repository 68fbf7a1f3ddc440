//! Tests of comparisons on synthetic runs, including their false-positive rates.

use super::*;

/// Pairs of passing runs. B is slower than A by `factor`, and `scatter` is the relative noise.
fn record(pairs: u32, factor: f64, scatter: f64, seed: u64) -> ComparisonRecord {
    let mut random = Random::new(seed);
    let mut around = |value: f64| {
        let noise = (0..4).map(|_| random.below(1_000) as f64 / 500.0 - 1.0).sum::<f64>() / 2.0;
        value * (1.0 + scatter * noise)
    };
    let mut run = |pair, side| {
        let factor = if side == Side::B { factor } else { 1.0 };
        ComparedRun {
            pair,
            side,
            again: false,
            run: Some(format!("{pair}{side}")),
            verdict: Some(Verdict::Pass),
            signature: None,
            failed: None,
            measured: Measured {
                throughput_per_s: Some(around(1_000.0) / factor),
                latency_p50_ms: Some(around(4.0) * factor),
                latency_p99_ms: Some(around(12.0) * factor),
                failovers_ms: vec![around(300.0), around(500.0)],
                served: Some(0.9),
            },
            environment: Environment { host: "here".into(), ..Environment::default() },
        }
    };
    let runs = (1..=pairs).flat_map(|pair| [run(pair, Side::A), run(pair, Side::B)]).collect();
    ComparisonRecord {
        pairs_wanted: pairs,
        margin: 0.1,
        measures: Measure::ALL.to_vec(),
        runs,
        ..ComparisonRecord::default()
    }
}

fn breaks(record: &mut ComparisonRecord, index: usize) {
    record.runs[index].verdict = Some(Verdict::Violation);
}

#[test]
fn one_violation_in_b_and_none_in_a_proves_b_broken() {
    let mut record = record(8, 1.0, 0.01, 1);
    assert_eq!(evaluate(&record).outcome, ComparisonOutcome::Same);
    breaks(&mut record, 5);
    let judgement = evaluate(&record);
    assert_eq!(judgement.outcome, ComparisonOutcome::BBroken);
    assert_eq!(judgement.violations_b, Rate { hits: 1, runs: 8 });
    assert!(
        judgement.violations_p > 0.9,
        "B is broken even though the difference is not significant"
    );
    // A pair with a violation is excluded from the measures.
    assert!(judgement.measures.iter().all(|measure| measure.pairs == 7));
    breaks(&mut record, 0);
    assert_eq!(evaluate(&record).outcome, ComparisonOutcome::BothBroken);
}

#[test]
fn a_rerun_shows_which_build_is_broken() {
    let mut record = record(8, 1.0, 0.01, 1);
    breaks(&mut record, 5);
    let again = ComparedRun { again: true, side: Side::A, ..record.runs[5].clone() };
    record.runs.push(again);
    let judgement = evaluate(&record);
    assert_eq!(judgement.outcome, ComparisonOutcome::BothBroken);
    assert_eq!(
        judgement.violations_a,
        Rate { hits: 0, runs: 8 },
        "a rerun does not count towards the rate"
    );
}

#[test]
fn a_fix_counts_only_if_it_is_significant() {
    let mut record = record(8, 1.0, 0.01, 1);
    breaks(&mut record, 0);
    assert_eq!(evaluate(&record).outcome, ComparisonOutcome::ABroken);
    (0..16).step_by(2).take(7).for_each(|index| breaks(&mut record, index));
    assert_eq!(evaluate(&record).outcome, ComparisonOutcome::Better);
    // Undecided runs are no evidence of a fix.
    let of_b = record.runs.iter_mut().filter(|run| run.side == Side::B);
    of_b.take(5).for_each(|run| run.verdict = Some(Verdict::Undecided));
    assert!(evaluate(&record).violations_p < 0.05);
    assert_eq!(evaluate(&record).outcome, ComparisonOutcome::ABroken);
}

#[test]
fn a_slower_build_is_worse_and_a_faster_one_better() {
    let words = |factor| {
        let judgement = evaluate(&record(8, factor, 0.03, 3));
        (judgement.outcome, judgement.measures.iter().map(|it| it.word).collect::<Vec<_>>())
    };
    let (outcome, measures) = words(1.2);
    assert_eq!(
        (outcome, measures[0], measures[1]),
        (ComparisonOutcome::Worse, MeasureResult::Worse, MeasureResult::Worse)
    );
    let (outcome, measures) = words(0.8);
    assert_eq!(
        (outcome, measures[0], measures[1]),
        (ComparisonOutcome::Better, MeasureResult::Better, MeasureResult::Better)
    );
}

#[test]
fn an_uncertain_result_is_never_the_same() {
    let scattered = evaluate(&record(8, 1.0, 0.5, 4));
    assert_eq!(scattered.outcome, ComparisonOutcome::Undecided);
    assert_eq!(
        evaluate(&record(4, 1.0, 0.01, 1)).outcome,
        ComparisonOutcome::Undecided,
        "few pairs"
    );
    let mut undecided = record(8, 1.0, 0.01, 1);
    for run in undecided.runs.iter_mut().filter(|run| run.side == Side::B) {
        run.verdict = Some(Verdict::Undecided);
    }
    let judgement = evaluate(&undecided);
    assert_eq!(judgement.outcome, ComparisonOutcome::Undecided);
    assert_eq!(judgement.warnings, ["B: 8 of 8 runs undecided."]);
    assert_eq!(evaluate(&ComparisonRecord::default()).outcome, ComparisonOutcome::Undecided);
}

/// This holds however fast the build is in its successful runs.
#[test]
fn builds_with_too_few_informative_runs_are_not_the_same() {
    let outcome_of = |change: &dyn Fn(&mut ComparisonRecord)| {
        let mut record = record(16, 1.0, 0.01, 1);
        change(&mut record);
        evaluate(&record).outcome
    };
    let undecided = |record: &mut ComparisonRecord, side, count| {
        let runs = record.runs.iter_mut().filter(|run| run.side == side);
        runs.take(count).for_each(|run| run.verdict = Some(Verdict::Undecided));
    };
    // Up to half of A's runs may be undecided, but B must not be undecided significantly more
    // often.
    for (side, same, open) in [(Side::A, 8, 9), (Side::B, 3, 8)] {
        assert_eq!(outcome_of(&|it| undecided(it, side, same)), ComparisonOutcome::Same);
        assert_eq!(outcome_of(&|it| undecided(it, side, open)), ComparisonOutcome::Undecided);
    }
    let fails = |record: &mut ComparisonRecord, side: Side| {
        let run = record.runs.iter_mut().find(|run| run.side == side).unwrap();
        (run.verdict, run.failed) = (None, Some("n2 was not ready within 20 s".into()));
    };
    assert_eq!(outcome_of(&|it| fails(it, Side::B)), ComparisonOutcome::Undecided);
    assert_eq!(outcome_of(&|it| fails(it, Side::A)), ComparisonOutcome::Same);
}

#[test]
fn a_build_that_changed_midway_is_reported_and_undecided() {
    let mut record = record(8, 1.0, 0.01, 1);
    for (number, run) in record.runs.iter_mut().enumerate() {
        let is_later = run.side == Side::B && number > 8;
        run.environment.server_digest = if is_later { "c" } else { "b" }.to_owned();
    }
    let judgement = evaluate(&record);
    assert_eq!(judgement.outcome, ComparisonOutcome::Undecided);
    let expected = "The program of B was rebuilt during the comparison, so its runs mix 2 builds.";
    assert!(judgement.warnings.iter().any(|it| it == expected), "{:?}", judgement.warnings);
}

#[test]
fn throughput_is_not_compared_under_a_rate_limit() {
    let held = ComparisonRecord { rate: 1_000, ..record(8, 1.0, 0.01, 1) };
    let judgement = evaluate(&held);
    assert_eq!(judgement.left_out[0].0, Measure::Throughput);
    assert!(judgement.left_out[0].1.contains("limited to 1,000"), "{:?}", judgement.left_out);
    assert_eq!(judgement.measures.len(), 4);
    assert!(judgement.confidence < evaluate(&record(8, 1.0, 0.01, 1)).confidence);
}

#[test]
fn environment_differences_are_reported() {
    let mut record = record(5, 1.0, 0.01, 1);
    assert!(evaluate(&record).warnings.is_empty());
    record.runs[3].environment.host = "there".into();
    let warnings = evaluate(&record).warnings;
    assert_eq!(
        warnings,
        ["Apart from the build, the host also differs: A here, B here and there."]
    );
}

/// The machine's pace varies by a third, affects the measures, and is recorded.
#[test]
fn machine_speed_is_not_attributed_to_a_build() {
    let unsteady = |factor: f64, seed: u64| {
        let mut record = record(8, factor, 0.04, seed);
        let mut random = Random::new(seed + 100);
        for run in &mut record.runs {
            let pace = 1.0 + random.below(1_000) as f64 / 3_000.0;
            run.environment.pace_ns = Some(pace * 2e5);
            let measured = &mut run.measured;
            measured.throughput_per_s = measured.throughput_per_s.map(|it| it / pace);
            measured.latency_p50_ms = measured.latency_p50_ms.map(|it| it * pace);
        }
        record
    };
    let words = |record: &ComparisonRecord| {
        let judgement = evaluate(record);
        [judgement.measures[0].word, judgement.measures[1].word]
    };
    let (equal, slower) = (unsteady(1.0, 3), unsteady(1.25, 3));
    assert_eq!(words(&equal), [MeasureResult::Same; 2]);
    assert_eq!(words(&slower), [MeasureResult::Worse; 2]);
    let mut unknown = equal.clone();
    unknown.runs[3].environment.pace_ns = None;
    let machine = |record: &ComparisonRecord| evaluate(record).measures[0].machine;
    assert!(machine(&equal).is_some());
    assert_eq!(machine(&unknown), None, "one unknown pace disables the correction");
    // With a rate limit, CPUs are partly idle, so a build that uses more CPU affects the pace
    // itself.
    let held = ComparisonRecord { rate: 1_000, ..equal };
    assert_eq!(machine(&held), None);
}

/// A build that is worse by exactly the margin is called the same in about 5% of comparisons.
#[test]
fn a_change_as_large_as_the_margin_is_hardly_ever_the_same() {
    let count = |factor| {
        let is_same = |seed: &u64| {
            let judgement = evaluate(&record(8, factor, 0.05, *seed));
            judgement.measures.iter().find(|it| it.measure == Measure::P50).unwrap().word
                == MeasureResult::Same
        };
        (0..200).filter(is_same).count()
    };
    let (equal, changed) = (count(1.0), count(1.1));
    assert!(changed <= 15, "{changed} of 200 comparisons");
    assert!(equal >= 190, "{equal} of 200 comparisons");
}

/// The hardest case for false positives: identical builds, and noise larger than the margin.
#[test]
fn equal_builds_rarely_appear_different() {
    let is_wrong = |seed: &u64| {
        let judgement = evaluate(&record(8, 1.0, 0.3, *seed));
        judgement
            .measures
            .iter()
            .any(|it| matches!(it.word, MeasureResult::Worse | MeasureResult::Better))
    };
    let wrong = (0..40).filter(is_wrong).count();
    assert!(wrong <= 2, "{wrong} of 40 comparisons");
}

fn pairs(ratios: &[f64]) -> Vec<(f64, f64)> {
    ratios.iter().map(|ratio| (100.0, 100.0 * ratio)).collect()
}

#[test]
fn an_interval_is_at_least_as_wide_as_students() {
    // The logarithms have mean 0.1 and standard deviation 0.1. With 7 degrees of freedom, t is
    // 2.3646 at 95%.
    let wave = [1.0, -1.0].repeat(4);
    let step = 0.1 * (7.0_f64 / 8.0).sqrt();
    let ratios: Vec<f64> = wave.iter().map(|sign| (0.1 + sign * step).exp()).collect();
    let change = |ratios: &[f64]| Change::of(&pairs(ratios), &[], UP, 0.05);
    let spread = change(&ratios).spread.unwrap();
    let Spread { wide: (low, high), same, standard_error: error } = spread;
    assert!((error - 0.1 / 8.0_f64.sqrt()).abs() < 1e-9, "{error}");
    assert!((low - (0.1 - 2.3646 * error)).abs() < 1e-4, "{low}");
    assert!((high - (0.1 + 2.3646 * error)).abs() < 1e-4, "{high}");
    let again = change(&ratios).spread.unwrap();
    assert_eq!(again, spread, "the interval is deterministic");
    // 1.8946 at 90 %.
    assert!((same.0 - (0.1 - 1.8946 * error)).abs() < 1e-4, "{same:?}");
}

#[test]
fn the_four_words() {
    let word =
        |ratios: &[f64], worse| Change::of(&pairs(ratios), &[], worse, 0.01).word(worse, 0.1);
    let steady = |ratio: f64| [0.99, 1.0, 1.01, 1.0, 0.99, 1.01, 1.0, 1.0].map(|it| it * ratio);
    assert_eq!(word(&steady(1.2), UP), MeasureResult::Worse);
    assert_eq!(word(&steady(1.2), DOWN), MeasureResult::Better);
    assert_eq!(word(&steady(0.8), DOWN), MeasureResult::Worse);
    assert_eq!(word(&steady(1.0), UP), MeasureResult::Same);
    // The change is significant but within the margin.
    assert_eq!(word(&steady(1.05), UP), MeasureResult::Same);
    let wild = [0.5, 2.0, 0.7, 1.4, 1.0, 0.6, 1.9, 1.1];
    assert_eq!(word(&wild, UP), MeasureResult::CantTell);
    assert_eq!(word(&[1.5; 4], UP), MeasureResult::CantTell, "four pairs are too few");
}

#[test]
fn the_detectable_change_exceeds_margin_and_interval() {
    let wild = [0.5, 2.0, 0.7, 1.4, 1.0, 0.6, 1.9, 1.1];
    let change = Change::of(&pairs(&wild), &[], UP, 0.01);
    let (low, high) = change.interval(MeasureResult::CantTell).unwrap();
    let seen = change.seen_from(UP, 0.1).unwrap();
    assert!(seen > high && seen < 5.0 && low < 0.0, "{low} {high} {seen}");
    let steady = Change::of(&pairs(&[1.0; 8]), &[], UP, 0.01);
    let seen = steady.seen_from(UP, 0.1).unwrap();
    assert!((seen - 0.1).abs() < 1e-9, "{seen}");
    // A measure cannot fall by more than 100%.
    assert!(change.seen_from(DOWN, 0.1).unwrap() < 1.0);
}

const PACES: [f64; 8] = [0.3, -0.2, 0.1, -0.1, 0.25, -0.3, 0.05, 0.1];

#[test]
fn the_pace_correction_fits_only_plausible_slopes() {
    let (up, down) = (1.0, -1.0);
    let of = |ratio: &dyn Fn(f64) -> f64, worse: f64| {
        let ratios: Vec<f64> = PACES.iter().map(|pace| ratio(*pace)).collect();
        PaceCorrection::of(&ratios, &PACES, worse)
    };
    let slower = of(&|pace| 0.05 - 1.5 * pace, down).unwrap();
    assert!((slower.slope + 1.5).abs() < 1e-9 && (slower.pace - 0.025).abs() < 1e-9);
    assert!((slower.share() + 0.0375).abs() < 1e-9 && slower.doubt > 0.0);
    assert_eq!(of(&|pace| 1.5 * pace, down), None, "a slower machine cannot raise throughput");
    assert_eq!(of(&|pace| -9.0 * pace, down).unwrap().slope, -SLOPE_MAX);
    assert_eq!(PaceCorrection::of(&[0.1; 8], &[0.0; 8], up), None, "a steady machine");
    assert_eq!(PaceCorrection::of(&[0.1, 0.2], &[], up), None, "the pace is unknown");
}

fn p(a: (u64, u64), b: (u64, u64)) -> f64 {
    let rate = |(hits, runs)| Rate { hits, runs };
    p_value(rate(a), rate(b))
}

#[test]
fn the_test_gives_the_published_values() {
    // Fisher's tea-tasting experiment, with the value from R's fisher.test.
    assert!((p((3, 4), (1, 4)) - 0.485_714_3).abs() < 1e-6);
    // 0 of 40 against 7 of 40: 2 * C(40,7) / C(80,7).
    assert!((p((0, 40), (7, 40)) - 0.011_737).abs() < 1e-5, "{}", p((0, 40), (7, 40)));
    assert!((p((0, 4), (4, 4)) - 2.0 / 70.0).abs() < 1e-9);
    assert_eq!(p((0, 20), (0, 20)), 1.0);
    assert_eq!(p((0, 0), (0, 0)), 1.0);
    assert!((p((2, 9), (5, 6)) - p((5, 6), (2, 9))).abs() < 1e-12, "the test is symmetric");
}

#[test]
fn detectable_violation_rates() {
    // With 40 runs per side, significance needs 6 hits. A rate of 20% reaches that 84% of the time,
    // and a rate of 15% only 57% of the time.
    assert!(p((0, 40), (5, 40)) > ERROR && p((0, 40), (6, 40)) < ERROR);
    assert_eq!(rise_seen_from(40), Some(0.2));
    assert_eq!(rise_seen_from(3), None);
    assert!((seen_once_from(20).unwrap() - 0.139).abs() < 1e-3);
    assert_eq!(seen_once_from(0), None);
}
