//! Turns a plan that has failed into programs that may fail with any seed.
//!
//! They repeat its faults in rounds, draw each time from a range, and wait for a recovery or a failover in place of a
//! time. That also keeps them working after an edit that shifts the server's timing.

use whitewater_checker::recording::fault::Scope;
use whitewater_checker::run::ranking::CheckLevel;
use whitewater_engine::reproducer::{Settings, level_of};
use whitewater_schedule::nemesis::{Block, Role, Statement, UntilFailover, find};
use whitewater_schedule::plan::Plan;
use whitewater_schedule::program::{Times, block, body, print};

/// The rounds of a short variant take about as long as the rest of a run. A fix must pass at least 20 runs, so more
/// rounds pay only if the failure is rare.
const ROUNDS_MS: u64 = 2_000;
/// The pause before each round, in which the clients write what the faults may lose.
const PAUSE: &str = "wait for 200..600ms";
/// Every program has about this much time without faults before and after it.
const MARGIN_MS: u64 = 800;
/// A busy variant has three times the load, but no more than a plain run.
const BUSY_RATE_MAX: u32 = 1_000;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Variant {
    pub(super) name: String,
    pub(super) program: String,
    pub(super) settings: Settings,
    /// How much it is preferred at the same rate and length, because it is plainer, depends less on timing, or
    /// has more rounds in which to fail.
    pub(super) worth: f64,
}

/// The plans that are known to have failed.
#[derive(Clone, Copy)]
pub(crate) struct Plans<'a> {
    pub(crate) smallest: &'a Plan,
    /// The first that the search found. Its later edits may each have made the failure rarer.
    pub(crate) first: &'a Plan,
}

pub(super) fn variants(
    Plans { smallest, first }: Plans<'_>,
    signature: &str,
    election_ms: u64,
) -> Vec<Variant> {
    let (small, full) = (Settings::of(smallest), Settings::of(first));
    // More clients and some latency cost nothing, and widen most windows.
    let mut usual = small.clone();
    (usual.clients, usual.keys, usual.latency) = (full.clients, full.keys, full.latency);
    let mut busy = usual.clone();
    (busy.clients, busy.rate) =
        (busy.clients.max(10), busy.rate.saturating_mul(3).min(BUSY_RATE_MAX).max(busy.rate));
    // Most races last for a round trip or a sync. But latency alone could make a correct server too slow.
    let mut slow = usual.clone();
    if level_of(signature) != CheckLevel::Service {
        slow.latency = slow.latency.widened(election_ms);
    }
    let mut all = Vec::<Variant>::new();
    let mut add = |name: String, program: String, settings: &Settings, worth| {
        if !all.iter().any(|it| (&it.program, &it.settings) == (&program, settings)) {
            all.push(Variant { name, program, settings: settings.clone(), worth });
        }
    };
    for (name, plan, times, factor, settings, worth) in [
        ("with ranges", smallest, Times::Ranges, 1, &usual, 1.0),
        ("with more latency", smallest, Times::Ranges, 1, &slow, 0.9),
        ("with more load", smallest, Times::Ranges, 1, &busy, 0.7),
        ("with the plan's times", smallest, Times::Exact, 1, &small, 0.7),
        ("with ranges", smallest, Times::Ranges, 3, &usual, 1.3),
        ("with more latency", smallest, Times::Ranges, 3, &slow, 1.3),
        ("of a larger plan", first, Times::Ranges, 1, &full, 0.8),
        ("with more load", smallest, Times::Ranges, 6, &busy, 1.3),
        ("with the plan's times", smallest, Times::Exact, 6, &usual, 1.2),
    ] {
        if let Some((program, rounds)) = in_rounds(plan, times, factor, election_ms) {
            add(
                format!("{rounds} round{} {name}", if rounds == 1 { "" } else { "s" }),
                program,
                settings,
                worth,
            );
        }
    }
    add("the plan as it is".into(), as_it_is(smallest), &small, 0.5);
    add("a larger plan as it is".into(), as_it_is(first), &full, 0.45);
    all
}

fn end_ms(faults: &[Statement]) -> u64 {
    faults.iter().map(Statement::end_ms).max().unwrap_or(0)
}

/// The line for a time without faults, which a bug may need for its log to grow.
fn margin(ms: u64) -> Option<String> {
    (ms > MARGIN_MS).then(|| format!("wait for {ms}ms"))
}

fn as_it_is(plan: &Plan) -> String {
    let is_longer = plan.faults.is_empty() || plan.time_ms > end_ms(&plan.faults) + MARGIN_MS;
    let end = is_longer.then(|| format!("sequence at {}ms {{\n  wait for 1ms\n}}\n", plan.time_ms));
    print(&plan.faults, &plan.program) + &end.unwrap_or_default()
}

/// The program and its number of rounds. `None` if it has an `at`, whose time does not come again.
fn in_rounds(plan: &Plan, times: Times, factor: u64, election_ms: u64) -> Option<(String, u64)> {
    let mut plan = plan.clone();
    plan.faults
        .iter_mut()
        .filter(|_| times == Times::Ranges)
        .for_each(|it| await_failover(it, election_ms));
    let mut lines =
        plan.first_start().map(|it| block("sequence", body(&it, times))).unwrap_or_default();
    plan.remove_first_start();
    if plan.program.iter().any(|it| it.has_time()) {
        return None;
    }
    let (start_ms, end_ms) = (plan.faults.first().map_or(0, |it| it.at_ms), end_ms(&plan.faults));
    let rounds = factor * (ROUNDS_MS / (end_ms - start_ms + MARGIN_MS)).max(1);
    let sequences = plan.blocks().into_iter().flat_map(|it| sequence(&it, times));
    lines.extend(margin(start_ms));
    lines.extend(block(
        &format!("repeat {rounds}"),
        [PAUSE.into()].into_iter().chain(sequences).collect(),
    ));
    lines.extend(margin(plan.time_ms.saturating_sub(end_ms)));
    Some((lines.join("\n") + "\n", rounds))
}

fn sequence(own: &Block, times: Times) -> Vec<String> {
    block("sequence", body(own, times))
}

/// A fault that kept the leader away for about an election was waiting for its successor.
fn await_failover(fault: &mut Statement, election_ms: u64) {
    let Some((family, kind)) = find(&fault.fault) else { return };
    let hits_leader = match fault.roles[..] {
        [] => fault.nodes.is_empty() && kind.victims.has_leader == Some(true),
        [role] => matches!(role, Role::Leader | Role::CurrentLeader),
        _ => false,
    };
    let is_away =
        matches!(family.scope, Scope::ProcessDown | Scope::ProcessPaused | Scope::LinksCut);
    if hits_leader && is_away && !fault.is_started && fault.duration_ms >= election_ms {
        fault.until_failover.get_or_insert(UntilFailover::usual(election_ms, 100));
    }
}

#[cfg(test)]
mod tests {
    use whitewater_target::BUNDLED;

    use super::*;
    use crate::console::flags::arguments;
    use crate::console::run_options::unbuilt_target;
    use whitewater_schedule::plan::for_target::generate_plan;

    #[test]
    fn latency_is_added_only_where_it_cannot_be_the_failure() {
        let options =
            arguments(&["--faults=kill", "--time=20s"].map(Into::into)).unwrap().plan_options();
        let plan = &generate_plan(&options, &*unbuilt_target(BUNDLED).unwrap(), 1).unwrap();
        for (signature, election_ms, most_ms) in [
            ("linearizability/stale-read", 3_000, 10),
            ("linearizability/stale-read", 120, 3),
            ("liveness/no-catch-up", 3_000, 0),
        ] {
            let all = variants(Plans { smallest: plan, first: plan }, signature, election_ms);
            let most = all.iter().map(|it| it.settings.latency.link().as_millis()).max();
            assert_eq!(most, Some(most_ms), "{signature}");
        }
    }
}
