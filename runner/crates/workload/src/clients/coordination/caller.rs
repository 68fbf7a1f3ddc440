//! Sends and records one client's calls, and chooses its node. No call is sent twice.

use whitewater_checker::internal::MILLISECOND;
use whitewater_checker::internal::coordination::{Entry, Record};
use whitewater_schedule::rng::SeededRng;
use whitewater_target::coordination::{Request, Response};
use whitewater_target::{ClientError, Next};

use super::shared::{Coordination, MARGIN_NS, RequestTally};
use crate::clients::{Call, Instruction};
use crate::history::HistoryWriter;

/// The pause after an error.
pub(super) const RETRY_PAUSE_NS: u64 = 30 * MILLISECOND;
/// Half of all calls wait only this long, so that some clients reach a new leader while others wait for the old one.
const SHORT_TIMEOUT_NS: u64 = 250 * MILLISECOND;

#[derive(Debug)]
pub(super) struct Caller {
    pub(super) number: u32,
    pub(super) node: u32,
    pub(super) nodes: u32,
    /// The number of its latest call.
    pub(super) call: u64,
    /// The name of that call's request.
    pub(super) request: &'static str,
    pub(super) timeout_ns: u64,
    pub(super) rng: SeededRng,
    /// The number of usual pauses between two races, or 0 if there are none.
    pub(super) races_once_in: u64,
    /// The number of the race that its next request belongs to.
    pub(super) race: Option<u64>,
}

/// What a client can use during one step.
pub(super) struct Turn<'a> {
    pub(super) now_ns: u64,
    /// The shortest timeout that suits this server.
    pub(super) patience_ns: u64,
    /// A fault sequence has asked for a period without writes.
    pub(super) is_quiet: bool,
    pub(super) caller: &'a mut Caller,
    pub(super) shared: &'a mut Coordination,
    pub(super) history: &'a mut dyn HistoryWriter,
}

impl Turn<'_> {
    pub(super) fn one_in(&mut self, times: u64) -> bool {
        self.caller.rng.one_in(times)
    }

    pub(super) fn between(&mut self, from: u64, to: u64) -> u64 {
        self.caller.rng.between(from, to)
    }

    pub(super) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.caller.rng.index(choices.len())]
    }

    /// A random pause. It ends early if a race begins during it. Races begin at fixed times, so that clients meet without
    /// knowing of each other.
    pub(super) fn pause_or_race(&mut self, least_ns: u64, most_ns: u64) -> u64 {
        let pause_ns = self.between(least_ns, most_ns);
        let period_ns = self.caller.races_once_in * least_ns.midpoint(most_ns);
        let next = self.now_ns.checked_div(period_ns).map(|it| it + 1);
        self.caller.race = next.filter(|it| it * period_ns <= self.now_ns + pause_ns);
        self.caller.race.map_or(pause_ns, |it| it * period_ns - self.now_ns)
    }

    /// The revision of a recent write that has not been compacted.
    pub(super) fn past_revision(&mut self) -> Option<u64> {
        let recent = &self.shared.recent;
        (!recent.is_empty()).then(|| recent[self.caller.rng.index(recent.len())])
    }

    /// Records the request of a new call.
    pub(super) fn begin(&mut self, entry: Entry) {
        self.shared.calls += 1;
        self.caller.call = self.shared.calls;
        self.caller.request = entry.request_name().unwrap_or_default();
        self.history.coordination(Record {
            client: self.caller.number,
            node: self.caller.node,
            ..Record::new(self.caller.call, entry)
        });
    }

    /// Records a response to the current call.
    pub(super) fn record(&mut self, entry: Entry) {
        self.shared.successes.count(self.caller.request, &entry);
        self.history.coordination(Record::new(self.caller.call, entry));
    }

    /// Records and sends a request that has one response.
    pub(super) fn call(&mut self, entry: Entry, request: Request) -> Instruction {
        self.begin(entry);
        let is_hasty = self.shared.finish.is_none() && self.one_in(2);
        self.send(
            request,
            if is_hasty {
                self.caller.timeout_ns.min(SHORT_TIMEOUT_NS)
            } else {
                self.caller.timeout_ns
            },
        )
    }

    /// Deletes a key, or puts a new value.
    pub(super) fn write(&mut self, key: String, is_delete: bool) -> Instruction {
        self.shared.writes += 1;
        let value = self.shared.writes.to_string();
        match is_delete {
            true => self.call(Entry::Delete { key: key.clone() }, Request::Delete { key }),
            false => self.call(
                Entry::Put { key: key.clone(), value: value.clone() },
                Request::Put { key, value },
            ),
        }
    }

    pub(super) fn send(&self, request: Request, timeout_ns: u64) -> Instruction {
        Instruction::Send {
            node: self.caller.node,
            request: Call::Coordinate(request),
            deadline_ns: self.now_ns + timeout_ns.max(self.patience_ns),
        }
    }

    pub(super) fn wait(&self, for_ns: u64) -> Instruction {
        Instruction::Wait { until_ns: self.now_ns + for_ns }
    }

    /// Records the outcome of [`Self::call`]. Returns `None` after an error.
    pub(super) fn complete(&mut self, result: Result<Response, ClientError>) -> Option<Response> {
        self.record(match &result {
            Ok(Response::Done(revision)) => Entry::ok(*revision),
            Ok(Response::Granted(grant)) => Entry::Ok {
                revision: None,
                token: grant.token,
                ttl_ms: grant.ttl.map(|it| it.as_millis() as u64),
            },
            Ok(Response::Renewed(ttl)) => {
                Entry::Ok { revision: None, token: None, ttl_ms: Some(ttl.as_millis() as u64) }
            }
            Ok(Response::Refused) => Entry::Refused,
            Ok(Response::Notified(_)) => {
                Entry::Unknown { error: "the response is that of a watch".into() }
            }
            Err(error) if error.is_indefinite => Entry::Unknown { error: error.reason.clone() },
            Err(error) => Entry::Fail { error: error.reason.clone() },
        });
        result.inspect_err(|error| self.move_on(&error.next)).ok()
    }

    /// Counts the result of the latest request.
    pub(super) fn count(&mut self, result: &Result<Response, ClientError>) {
        let tally = self.shared.requests.entry(self.caller.request).or_default();
        match result {
            Ok(Response::Refused) | Err(ClientError { next: Next::Leader { .. }, .. }) => {}
            Ok(_) => tally.successes += 1,
            Err(_) => tally.errors += 1,
        }
    }

    /// Whether the latest request has only ever failed, even for a while after the last fault. The run cannot pass then, so
    /// waiting for the time bounds would only delay the message.
    pub(super) fn is_hopeless(&self) -> bool {
        self.shared.finish.is_some_and(|it| self.now_ns > it.since_ns + MARGIN_NS)
            && self.shared.requests.get(self.caller.request).is_some_and(RequestTally::is_broken)
    }

    /// Follows a redirect, or else chooses another node.
    pub(super) fn move_on(&mut self, next: &Next) {
        let Caller { node, nodes, rng, .. } = self.caller;
        *node = match next {
            Next::Leader { node: leader, .. } if (1..=*nodes).contains(leader) => *leader,
            _ => (*node + rng.below(u64::from(*nodes - 1).max(1)) as u32) % *nodes + 1,
        };
    }
}
