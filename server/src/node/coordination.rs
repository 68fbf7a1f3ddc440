//! Holds watches until they have an event, and measures the age of leases.

use whitewater_raft::{Index, Term};

use super::responses::overloaded;
use super::{Effects, Node};
use crate::answer::Outcome;
use crate::coordination::leases::Lease;
use crate::coordination::{LeaseAction, LeaseRequest, Proposal, Request, Response, Watch};
use crate::machine::Reply;

const MILLISECOND: u64 = 1_000_000;

#[derive(Debug)]
pub(super) struct PendingWatch<C> {
    watch: Watch,
    until_ns: u64,
    client: C,
}

/// When this node learned of a lease's latest renewal.
#[derive(Clone, Copy, Debug)]
pub(super) struct LeaseTimer {
    renewed: Index,
    since_ns: u64,
    term: Term,
}

impl<E: Effects> Node<E> {
    /// Handles a request. The reply has an effect for [`Response::from_effect`].
    #[doc(hidden)]
    pub fn coordinate(&mut self, request: Request, client: E::Client) {
        if self.pending.len().max(self.watches.len()) >= self.waiting_max {
            return self.fail(client, overloaded());
        }
        let proposal = match request {
            Request::Watch(watch) => {
                let until_ns = self.effects.now_ns() + u64::from(watch.wait_ms) * MILLISECOND;
                let watch = Watch { from: self.machine.watch_start(watch.from), ..watch };
                return self.serve_watch(PendingWatch { watch, until_ns, client }, 0);
            }
            Request::Compact(revision) => Proposal::Compact(revision),
            Request::Lease(request) => match self.find_expiry(&request) {
                Ok(expired) => Proposal::Lease { request, expired },
                Err(response) => return self.respond(client, &response),
            },
        };
        if let Some((position, client)) = self.propose(proposal.encode(), client) {
            self.wait(position, client);
        }
    }

    /// The renewal that has expired, if one has. Only a mutant returns a response instead.
    fn find_expiry(&mut self, request: &LeaseRequest) -> Result<Option<Index>, Response> {
        let Some((lease, timer)) = self.time_lease(&request.key) else { return Ok(None) };
        let (now_ns, rules) = (self.effects.now_ns(), self.machine.coordination);
        let is_expired = now_ns.saturating_sub(timer.since_ns)
            >= u64::from(lease.ttl_ms) * MILLISECOND
            && (timer.term == self.term || rules.expires_inherited());
        let is_renewal = request.action == LeaseAction::Renew
            && lease.holder == request.holder
            && self.raft.leader() == Some(self.id);
        if let Some(response) = rules.renew_locally(is_expired).filter(|_| is_renewal) {
            self.lease_timers.insert(request.key.clone(), LeaseTimer { since_ns: now_ns, ..timer });
            return Err(response);
        }
        Ok(is_expired.then_some(lease.renewed))
    }

    /// Returns a key's lease and its timer, which starts now if the latest renewal is new to this node.
    pub(super) fn time_lease(&mut self, key: &str) -> Option<(Lease, LeaseTimer)> {
        let timer = self.lease_timers.remove(key);
        let lease = Lease::parse(self.machine.get(key)?)?;
        let fresh = || LeaseTimer {
            renewed: lease.renewed,
            since_ns: self.effects.now_ns(),
            term: self.term,
        };
        let timer = timer.filter(|it| it.renewed == lease.renewed).unwrap_or_else(fresh);
        self.lease_timers.insert(key.to_owned(), timer);
        Some((lease, timer))
    }

    /// Answers the watches that have an event, or that have waited long enough.
    pub(super) fn serve_watches(&mut self) {
        if self.watches.is_empty() {
            return;
        }
        let now_ns = self.effects.now_ns();
        for pending in std::mem::take(&mut self.watches) {
            if self.effects.waits(&pending.client) {
                self.serve_watch(pending, now_ns);
            }
        }
    }

    fn serve_watch(&mut self, mut pending: PendingWatch<E::Client>, now_ns: u64) {
        match self.machine.watch(&pending.watch) {
            Response::Events(batch) if batch.events.is_empty() && now_ns < pending.until_ns => {
                pending.watch.from = pending.watch.from.max(batch.progress + 1);
                self.watches.push(pending);
            }
            response => self.respond(pending.client, &response),
        }
    }

    fn respond(&mut self, client: E::Client, response: &Response) {
        self.reply(
            client,
            Outcome::Reply(Reply::Effect(response.to_effect())),
            self.machine.applied(),
        );
    }
}
