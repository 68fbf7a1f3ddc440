//! The clients of the watch and lease workloads. They run beside the clients of an ordinary workload, whose operations
//! show when the cluster is available.
//!
//! Like those, they are state machines without I/O, so real, deterministic and simulated runs share them.

mod caller;
mod holder;
mod shared;
mod wakeup;
mod watcher;
mod writer;

use whitewater_checker::internal::MILLISECOND;
use whitewater_checker::internal::coordination::{Entry, Record, Start};
use whitewater_schedule::rng::SeededRng;
use whitewater_schedule::workload::ClientPlan;
use whitewater_target::coordination::Response;
use whitewater_target::{ClientError, Reads};

use super::{Actor, Input, Instruction, Reply, SharedWorkload, Work};
use crate::history::HistoryWriter;
use caller::{Caller, Turn};
use holder::{Holder, Rivalry};
pub(crate) use shared::Coordination;
use wakeup::{Sleeper, Waker};
use watcher::Watcher;
use writer::{Compactor, Writer};

const RNG_STREAM: u64 = 2_000_000;
const WRITERS: u64 = 3;
/// The writers send this fraction of `--rate`, within `WRITES_PER_SECOND`.
const RATE_DIVISOR: u64 = 8;
const WRITES_PER_SECOND: (u64, u64) = (20, 1_000);
const HOLDERS: [(Rivalry, usize); 3] =
    [(Rivalry::Contested, 4), (Rivalry::Alone, 2), (Rivalry::Rival, 4)];

/// What one kind of client does.
trait Role: Send + std::fmt::Debug {
    /// Returns [`Instruction::Idle`] when it has finished for good.
    fn act(&mut self, turn: &mut Turn<'_>) -> Instruction;

    /// Handles a response, and returns how long to wait before the next action.
    fn learn(&mut self, turn: &mut Turn<'_>, response: Result<Response, ClientError>) -> u64;
}

#[derive(Debug)]
struct Participant {
    caller: Caller,
    /// The first line of the recording, which the first client to act writes.
    start: Start,
    /// `None` once it has finished.
    role: Option<Box<dyn Role>>,
}

/// The clients that the plan's workload has for watches and leases.
pub(super) fn participants(plan: ClientPlan<'_>) -> impl Iterator<Item = Box<dyn Actor>> {
    let (support, mut roles) = (plan.workload.coordination(), Vec::<Box<dyn Role>>::new());
    if let Some(watches) = support.watches {
        let rate = match plan.workload.rate {
            0 => WRITES_PER_SECOND.1,
            rate => {
                (u64::from(rate) / RATE_DIVISOR).clamp(WRITES_PER_SECOND.0, WRITES_PER_SECOND.1)
            }
        };
        roles.extend((0..WRITERS).map(|_| {
            Box::new(Writer::new(watches.deletes, WRITERS * 1_000 * MILLISECOND / rate)) as _
        }));
        roles.extend(watches.compaction.then(|| Box::new(Compactor::default()) as _));
        let homes = (1..=plan.nodes).map(Some).chain([None; 5]);
        roles.extend(homes.map(|home| Box::new(Watcher::new(watches, home)) as _));
    }
    if let Some(ttl_ms) = support.lease_ttl_ms {
        let holders =
            HOLDERS.into_iter().flat_map(|(rivalry, count)| std::iter::repeat_n(rivalry, count));
        roles.extend(holders.map(|rivalry| Box::new(Holder::new(rivalry, ttl_ms)) as _));
    }
    if let Some(watches) = support.watches.filter(|it| !it.batches) {
        // Successive clients start on successive nodes.
        roles.extend(
            (0..plan.nodes.max(2)).map(|it| Box::new(Sleeper::new(watches, it % 2 == 1)) as _),
        );
        roles.push(Box::new(Waker::default()));
    }
    let start = Start {
        watches: support.watches.is_some(),
        leases: support.lease_ttl_ms.is_some(),
        all_writes: true,
        stale_reads: plan.reads == Reads::Stale,
        lock_delay_ms: support.lock_delay_ms.unwrap_or(0),
    };
    (1..).zip(roles).map(move |(number, role)| {
        let rng = SeededRng::new(plan.seed, RNG_STREAM + u64::from(number));
        let timeout_ns = plan.workload.operation_deadline_ms * MILLISECOND;
        let caller = Caller {
            number,
            node: number % plan.nodes + 1,
            nodes: plan.nodes,
            call: 0,
            request: "",
            timeout_ns,
            rng,
            races_once_in: plan.workload.probing.races_once_in.into(),
            race: None,
        };
        Box::new(Participant { caller, start, role: Some(role) }) as _
    })
}

impl Actor for Participant {
    fn step(
        &mut self,
        now_ns: u64,
        input: Input,
        shared: &mut SharedWorkload,
        history: &mut dyn HistoryWriter,
    ) -> Instruction {
        let Some(role) = &mut self.role else { return Instruction::Idle };
        let (number, patience_ns) =
            (self.caller.number, shared.patience.least(self.caller.timeout_ns));
        let (is_working, is_quiet) = (shared.work == Work::Load, !shared.load.has_writes());
        let shared = &mut shared.coordination;
        if !std::mem::replace(&mut shared.has_started, true) {
            history.coordination(Record::new(0, Entry::Start(self.start)));
        }
        shared.active.insert(number);
        let is_quiet = is_quiet && shared.finish.is_none();
        let turn =
            &mut Turn { now_ns, patience_ns, is_quiet, caller: &mut self.caller, shared, history };
        let response = match input {
            Input::Woken if !is_working => return Instruction::Idle,
            Input::Woken => {
                let step = role.act(turn);
                if step == Instruction::Idle {
                    turn.shared.active.remove(&number);
                    self.role = None;
                }
                return step;
            }
            Input::Response(Ok(Reply::Coordinated(response))) => Ok(response),
            Input::Response(Ok(other)) => unreachable!("unexpected {other:?}"),
            Input::Response(Err(error)) => Err(error),
        };
        turn.count(&response);
        Instruction::Wait { until_ns: now_ns + role.learn(turn, response) }
    }
}
