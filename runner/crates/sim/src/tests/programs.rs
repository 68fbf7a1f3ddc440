//! Random nested programs happen as docs/programs.md says. The expected times are worked out while the text is written,
//! without the parser or the tree.

use std::collections::BTreeMap;

use whitewater_checker::internal::MILLISECOND;
use whitewater_history::event::Process;
use whitewater_schedule::plan::{PlanSettings, TargetFeatures};
use whitewater_schedule::program::for_tests::read;
use whitewater_schedule::program::print;
use whitewater_schedule::rng::SeededRng;

use super::*;

const START_MS: u64 = 500;

struct Writer {
    rng: SeededRng,
    lines: Vec<String>,
    /// The line, the start and the end of each fault. A started fault has no end yet.
    faults: Vec<(u32, u64, Option<u64>)>,
    is_repeated: bool,
}

impl Writer {
    fn ms(&mut self) -> u64 {
        20 * self.rng.below(6)
    }

    /// Writes lines that follow each other, and returns when the last of them is over.
    fn series(&mut self, start_ms: u64, depth: u32) -> u64 {
        let (mut now_ms, mut end_ms, mut started) = (start_ms, start_ms, Vec::<usize>::new());
        for _ in 0..self.rng.between(1, 4) {
            match self.rng.below(7) {
                0 | 1 => {
                    started.push(self.faults.len());
                    now_ms = self.fault(&format!("start f{}: ", self.faults.len()), now_ms);
                    self.faults.last_mut().unwrap().2 = None;
                }
                2 | 3 if !started.is_empty() => {
                    let at = started.swap_remove(self.rng.index(started.len()));
                    self.faults[at].2 = Some(now_ms);
                    if self.rng.one_in(2) {
                        self.lines.push(format!("stop f{at}"));
                    } else {
                        now_ms = self.fault("", now_ms);
                        *self.lines.last_mut().unwrap() += &format!(" replacing f{at}");
                    }
                }
                4 if !self.is_repeated => {
                    let at_ms = start_ms + 3 * self.ms();
                    end_ms = end_ms.max(self.step(&format!("at {at_ms}ms "), at_ms, depth));
                }
                _ => now_ms = self.step("", now_ms, depth),
            }
        }
        now_ms.max(end_ms)
    }

    fn fault(&mut self, prefix: &str, now_ms: u64) -> u64 {
        let [after, lasts, then] = [self.ms(), 20 + self.ms(), self.ms()];
        let nodes = self.rng.choose(&["chosen", "leader", "n2", "chosen+n1"]);
        // Without `optional`, one that meets no message would repeat the sequence.
        self.lines.push(format!(
            "{prefix}delay {nodes} after {after}ms for {lasts}ms then {then}ms optional"
        ));
        self.faults.push((self.lines.len() as u32, now_ms + after, Some(now_ms + after + lasts)));
        now_ms + after + lasts + then
    }

    fn sequence(&mut self, head: String, now_ms: u64, depth: u32) -> u64 {
        let first = self.faults.len();
        self.lines.push(head);
        let end_ms = self.series(now_ms, depth);
        self.faults[first..].iter_mut().for_each(|it| it.2 = it.2.or(Some(end_ms)));
        self.lines.push("}".into());
        end_ms
    }

    fn step(&mut self, prefix: &str, now_ms: u64, depth: u32) -> u64 {
        let end_ms = match if depth == 0 { 0 } else { self.rng.below(4) } {
            0 => return self.fault(prefix, now_ms),
            1 => return self.sequence(format!("{prefix}sequence {{"), now_ms, depth - 1),
            2 => {
                self.lines.push(format!("{prefix}parallel {{"));
                (0..self.rng.between(2, 3)).map(|_| self.step("", now_ms, depth - 1)).max().unwrap()
            }
            _ => {
                self.lines.push(format!("{prefix}repeat 2 {{"));
                let (first, was_repeated) =
                    (self.faults.len(), std::mem::replace(&mut self.is_repeated, true));
                let round_ms = self.step("", now_ms, depth - 1) - now_ms;
                let again = self.faults[first..].to_vec();
                self.faults.extend(
                    again.iter().map(|it| (it.0, it.1 + round_ms, it.2.map(|it| it + round_ms))),
                );
                self.is_repeated = was_repeated;
                now_ms + 2 * round_ms
            }
        };
        self.lines.push("}".into());
        end_ms
    }
}

/// The line, the start and the end of each fault in a simulated run.
fn executed(usual: &Plan, text: &str, time_ms: u64) -> Vec<(u32, u64, Option<u64>)> {
    let (faults, program) =
        read(text).unwrap_or_else(|it| panic!("{}\n{text}", it.describe("", text)));
    let plan = Plan {
        faults,
        program,
        time_ms,
        is_calm: true,
        bounds: None,
        families: vec!["link".into()],
        ..usual.clone()
    };
    let plan = Plan::from_json(&serde_json::to_vec(&plan).unwrap()).unwrap();
    plan.validate().unwrap();
    let by_id = BTreeMap::from_iter(plan.faults.iter().map(|it| (it.id, it)));
    let records = simulate(&plan, None).recording.faults;
    let spans = records.iter().map(|it| {
        let ms = |at_ns: u64| {
            (at_ns + by_id[&it.id].at_ms * MILLISECOND - it.planned_at_ns) / MILLISECOND
        };
        (by_id[&it.id].line, ms(it.started_at_ns.expect(text)), it.healed_at_ns.map(ms))
    });
    let mut spans = Vec::from_iter(spans);
    spans.sort_unstable();
    spans
}

#[test]
fn an_admin_request_has_happened_only_if_it_did_all_that_it_says() {
    let usual = Plan {
        nodes: 3,
        is_calm: true,
        ..Batch::for_tests(None, "register", 8_000).plan(1).unwrap()
    };
    for (text, expected) in [
        ("remove chosen for 500ms\ntransfer-to chosen", None),
        ("start kill chosen\nremove chosen for 500ms", Some("could not be undone")),
        (
            "parallel {\ntransfer-to chosen after 50ms\nisolate chosen for 3s\nkill leader after 100ms for 100ms\n}",
            Some("another node was elected"),
        ),
    ] {
        let (faults, program) = read(text).unwrap();
        let history = simulate(&Plan { faults, program, ..usual.clone() }, None).recording.history;
        let found = history
            .iter()
            .find(|it| it.f == "incomplete")
            .and_then(|it| it.value["reason"].as_str());
        assert_eq!(
            found.map(|it| expected.filter(|text| it.contains(text))),
            expected.map(Some),
            "{text}: {found:?}"
        );
    }
}

#[test]
fn the_correct_server_survives_generated_first_starts() {
    let mut features = TargetFeatures::default();
    features.admin.first_start_crash = Some("kill");
    let plans = (1..=18).map(|seed| {
        let Batch { workload, families, .. } = Batch::for_tests(None, "register", 0);
        let plan = Plan::new(PlanSettings {
            seed,
            nodes: 3,
            time_ms: 30_000,
            workload: WorkloadPlan { rate: 80, ..workload },
            families,
            extras: vec!["link".into()],
            reports_leader: true,
            features: features.clone(),
            timing: Default::default(),
            snapshot_entries: None,
        });
        Plan { is_calm: true, bounds: None, ..plan.unwrap() }
    });
    let plans = Vec::from_iter(plans.filter(|it| it.first_start().is_some()));
    assert_eq!(plans.len(), 6, "one seed in three");
    let early = plans.par_iter().map(|plan| {
        let run = simulate(plan, None);
        assert_ne!(check(plan, &run).verdict, Verdict::Violation, "seed {}", plan.seed);
        let first = run.recording.history.iter().find(|it| it.f == "write").unwrap();
        let first_start = plan.first_start().unwrap();
        let faults = run.recording.faults.iter().filter(|it| first_start.has(it.id));
        let healed = Vec::from_iter(faults.filter_map(|it| it.healed_at_ns));
        assert!(healed.iter().all(|it| *it <= first.time_ns), "seed {}", plan.seed);
        healed.len()
    });
    assert!(early.min() >= Some(1), "each run has a fault before its first write");
}

#[test]
fn a_printed_schedule_runs_exactly_like_its_plan() {
    (1..=8).into_par_iter().for_each(|seed| {
        let mut plan = Batch::for_tests(None, "register", 30_000).plan(seed).unwrap();
        (plan.is_calm, plan.workload.rate) = (true, 60);
        let text = print(&plan.faults, &plan.program);
        let (faults, program) = read(&text).unwrap();
        let printed = Plan { faults, program, ..plan.clone() };
        // The statements may be numbered differently, and only a program's have their outcomes recorded.
        let [first, second] = [plan, printed].map(|plan| {
            let Recording { faults, history, .. } = simulate(&plan, None).recording;
            let faults = faults.into_iter().map(|it| {
                let it = it.record;
                (it.name, it.nodes, it.started_at_ns, it.healed_at_ns)
            });
            let operations = history.into_iter().filter(|it| it.process != Process::Nemesis);
            (Vec::from_iter(faults), Vec::from_iter(operations.map(|it| (it.time_ns, it.value))))
        });
        assert!(first.0.len() > 20);
        assert_eq!(first.0, second.0, "seed {seed}:\n{text}");
        assert!(first.1 == second.1, "seed {seed}: the clients have seen something else");
    });
}

#[test]
fn random_nested_programs_happen_as_written() {
    let mut usual = Batch::for_tests(None, "register", 8_000).plan(1).unwrap();
    // Only the faults are of interest, so the cluster has little to do.
    (usual.nodes, usual.workload.rate) = (3, 50);
    (0..80).into_par_iter().for_each(|seed| {
        let mut writer = Writer {
            rng: SeededRng::new(seed, 0),
            lines: Vec::new(),
            faults: Vec::new(),
            is_repeated: false,
        };
        let end_ms = writer.sequence(format!("sequence at {START_MS}ms {{"), START_MS, 4);
        let at_ms = START_MS + 400 + writer.ms();
        let end_ms = end_ms.max(writer.step(&format!("at {at_ms}ms "), at_ms, 2));
        writer.faults.sort_unstable();
        let text = writer.lines.join("\n");
        assert_eq!(executed(&usual, &text, end_ms), writer.faults, "seed {seed}:\n{text}");

        let (faults, program) = read(&text).unwrap();
        let times = |all: &[(u32, _, _)]| BTreeSet::from_iter(all.iter().map(|it| (it.1, it.2)));
        let printed = print(&faults, &program);
        assert_eq!(
            times(&executed(&usual, &printed, end_ms)),
            times(&writer.faults),
            "seed {seed}:\n{printed}"
        );
    });
}
