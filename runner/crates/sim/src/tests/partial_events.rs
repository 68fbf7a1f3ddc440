//! Tests that partial events never cause a false violation. Traces of the correct server are
//! reduced to what a third-party server would give, and then lines are lost, logged early and read
//! late.
//!
//! `WHITEWATER_TEST_PARTIAL_SEEDS=200` runs more seeds.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use chacha20::ChaCha8Rng;
use chacha20::rand_core::{Rng, SeedableRng};
use whitewater_checker::check_events;
use whitewater_checker::internal::MILLISECOND;
use whitewater_checker::recording::fault::FaultRecord;
use whitewater_checker::recording::raft_event::{
    EventKind, EventRecord, EventSources, Guarantee, RaftEvent, Reduction, Source,
};
use whitewater_history::analysis::CheckState;
use whitewater_raft::event::{Event, Record};
use whitewater_schedule::plan::WorkloadPlan;

use crate::{Batch, simulate};

/// A source, its guarantees, and how many of 1,000 lines are lost.
type Variant = (Reduction, &'static [Guarantee], u64);

const VARIANTS: [Variant; 8] = {
    use Guarantee::{Complete, Durable};
    [
        (Reduction::EtcdLog, &[Complete], 0),
        (Reduction::EtcdLog, &[Complete], 20),
        (Reduction::EtcdLog, &[], 200),
        (Reduction::Storage, &[Complete, Durable], 0),
        (Reduction::Storage, &[Complete, Durable], 1),
        (Reduction::Storage, &[Complete], 0),
        (Reduction::Storage, &[Durable], 200),
        (Reduction::Storage, &[], 200),
    ]
};

/// Damages traces in every way that a variant's guarantees allow.
struct Damage<'a> {
    trace: &'a [Record],
    variant: Variant,
    rng: ChaCha8Rng,
}

impl Damage<'_> {
    fn draw(&mut self, range: Range<u64>) -> u64 {
        range.start + self.rng.next_u64() % (range.end - range.start)
    }

    fn events(&mut self) -> Vec<EventRecord> {
        let nodes: BTreeSet<u64> = self.trace.iter().map(|record| record.node).collect();
        let mut events = Vec::new();
        for node in nodes {
            let own: Vec<&Record> = self.trace.iter().filter(|it| it.node == node).collect();
            let boots: Vec<&[&Record]> =
                own.chunk_by(|_, next| !matches!(next.event, Event::Boot { .. })).collect();
            for (number, boot) in boots.iter().enumerate() {
                let end_ns = boots.get(number + 1).map_or(u64::MAX, |next| next[0].time_ns);
                events.extend(self.boot(boot, number as u64 + 1, end_ns));
            }
        }
        events.sort_by_key(|record| record.time_ns);
        events
    }

    /// The events of one boot, all of which are read by `end_ns`.
    fn boot(&mut self, records: &[&Record], boot: u64, end_ns: u64) -> Vec<EventRecord> {
        let (reduction, guarantees, loss) = self.variant;
        let early = match guarantees.contains(&Guarantee::Durable) || end_ns == u64::MAX {
            true => Vec::new(),
            false => self.logged_early(records),
        };
        let mut window = (records[0].time_ns, records[0].time_ns);
        let mut events = Vec::new();
        for record in records.iter().copied().chain(&early) {
            while window.1 < record.time_ns {
                window = (window.1, window.1 + self.draw(10..300) * MILLISECOND);
            }
            for mut event in reduction.reduce(record) {
                (event.boot, event.after_ns, event.time_ns) =
                    (boot, window.0, window.1.min(end_ns));
                events.push(event);
            }
        }
        let wiped = usize::from(events[0].source == Source::Runner);
        let mut lines = events.split_off(wiped);
        if guarantees.contains(&Guarantee::Complete) {
            lines.iter_mut().zip(1..).for_each(|(line, seq)| line.event.seq = Some(seq));
        }
        if self.draw(0..3) == 0 {
            lines.truncate(lines.len().saturating_sub(self.draw(1..20) as usize));
        }
        lines.retain(|_| self.draw(0..1000) >= loss);
        events.extend(lines);
        events
    }

    /// A vote that a node logs just before it is killed, and that never reaches its disk.
    fn logged_early(&mut self, records: &[&Record]) -> Vec<Record> {
        let last = records[records.len() - 1];
        let past = &self.trace[..self.trace.partition_point(|it| it.time_ns <= last.time_ns)];
        let is_campaign = |record: &&Record| {
            let Event::Vote { candidate, .. } = record.event else { return false };
            candidate == record.node && candidate != last.node && record.term > last.term
        };
        let (term, candidate, log) = match past.iter().rfind(is_campaign) {
            Some(Record { term, event: Event::Vote { candidate, own_last, .. }, .. }) => {
                (*term, *candidate, *own_last)
            }
            _ => (last.term + self.draw(1..3), last.node, Default::default()),
        };
        let vote = Event::Vote { candidate, candidate_last: log, own_last: log };
        let events = [Event::Term { old: last.term }, vote];
        events.map(|event| Record { term, event, ..last.clone() }).to_vec()
    }
}

/// Checks every variant of a correct run. Returns the checks that held in any of them.
fn check_variants(trace: &[Record], faults: &[FaultRecord], seed: u64) -> BTreeSet<String> {
    let mut held = BTreeSet::new();
    for variant @ (reduction, guarantees, loss) in VARIANTS {
        let mut events = Damage { trace, variant, rng: ChaCha8Rng::seed_from_u64(seed) }.events();
        let source = reduction.sources().primary();
        let mut declared = EventSources::default();
        declared.add_source(source, guarantees);
        declared.add_event(source, EventKind::SnapshotInstalled, ["index"]);
        if loss > 0 && reduction == Reduction::EtcdLog {
            replace_numbers_by_gaps(&mut events);
        }
        for check in check_events(&declared, &events, faults).checks {
            let mut findings = check.findings.iter();
            let wrong =
                findings.find(|it| !["skipped-lines", "unreadable-line"].contains(&&*it.anomaly));
            assert!(wrong.is_none(), "seed {seed}, {variant:?}: {wrong:#?}");
            held.extend((check.state == CheckState::Holds).then_some(check.name));
        }
    }
    held
}

/// A log has no sequence numbers. Instead the runner reports the lines that it could not read.
fn replace_numbers_by_gaps(events: &mut [EventRecord]) {
    let mut last = BTreeMap::new();
    for record in events {
        let Some(seq) = record.event.seq.take() else { continue };
        if last.insert((record.node, record.boot), seq).unwrap_or(0) + 1 != seq {
            record.event = RaftEvent::gap("the line is too long");
        }
    }
}

#[test]
fn lost_early_and_late_events_cause_no_violation() {
    const FAMILIES: [&str; 3] = [
        "kill partition pause",
        "kill partition membership transfer",
        "kill partition power disk loss clock",
    ];
    let seeds = std::env::var("WHITEWATER_TEST_PARTIAL_SEEDS").map_or(3, |it| it.parse().unwrap());
    let mut held = BTreeSet::new();
    for seed in 1..=seeds {
        let batch = Batch {
            seeds: seed..=seed,
            nodes: None,
            time_ms: 20_000,
            workload: WorkloadPlan { rate: 100, ..WorkloadPlan::for_tests() },
            families: FAMILIES[seed as usize % 3].split(' ').map(String::from).collect(),
            fixed_plan: None,
            is_calm: false,
            mutant: None,
            threads: 1,
        };
        let recording = simulate(&batch.plan(seed).unwrap(), None).recording;
        held.extend(check_variants(&recording.trace, &recording.fault_records(), seed));
    }
    assert!(held.len() >= 14, "too few checks had anything to examine: {held:?}");
}
