//! The client for third-party servers. It sends each operation by the protocol that the target file
//! specifies.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use tonic::transport::Channel;
use whitewater_client::EtcdMember;

use super::meaning::{Asked, At, refused, understood};
use super::missing_key::{MissingKeys, NEVER_WRITTEN, Response};
use super::program::Programs;
use super::shim::Shim;
use super::transport::Transport;
use crate::bundled::lazy;
use crate::description::{Client, Description, EtcdReads, Exchange};
use crate::node::Place;
use crate::profile::Offer;
use crate::template::Scope;
use crate::{Answer, Answered, LeaderSeen, Next, Pending, Request, Setback};

/// The nodes' real addresses, set when the first node is started.
pub(super) type OwnPlaces = Arc<OnceLock<Arc<BTreeMap<u32, Place>>>>;

pub(super) struct ForeignClient {
    description: Arc<Description>,
    programs: Programs,
    places: BTreeMap<u32, Place>,
    own: OwnPlaces,
    leader: LeaderSeen,
    shim: Option<Shim>,
    nodes: BTreeMap<u32, Transport>,
    etcd: BTreeMap<u32, EtcdMember<Channel>>,
    missing: Option<Arc<MissingKeys>>,
}

impl ForeignClient {
    /// `addresses` says where the client reaches each node's first port.
    pub(super) fn new(
        description: Arc<Description>,
        programs: Programs,
        addresses: &BTreeMap<u32, SocketAddr>,
        own: OwnPlaces,
        leader: LeaderSeen,
    ) -> Self {
        let port = description.profile.ports.first().cloned().unwrap_or_default();
        let place = |(node, address): (&u32, &SocketAddr)| {
            (*node, Place { host: address.ip(), ports: vec![(port.clone(), address.port())] })
        };
        let places: BTreeMap<u32, Place> = addresses.iter().map(place).collect();
        let shim = match &description.client {
            Some(Client::Shim(command, _)) => {
                let node = places.keys().next().copied().unwrap_or(1);
                let words = [programs.here()];
                let scope = Scope { places: &places, node, words: &words, ..Scope::NOWHERE };
                Some(Shim::new(programs.clone(), command.fill(&scope)))
            }
            _ => None,
        };
        let (nodes, etcd) = (BTreeMap::new(), BTreeMap::new());
        Self { description, programs, places, own, leader, shim, nodes, etcd, missing: None }
    }

    /// Reports the responses to reads to `missing`, and learns from it which of them mean "absent".
    pub(super) fn watching(self, missing: Arc<MissingKeys>) -> Self {
        Self { missing: Some(missing), ..self }
    }

    async fn asked(
        &mut self,
        node: u32,
        request: Request,
        time: Duration,
    ) -> Result<Answer, Setback> {
        if request == Request::OpenSession {
            // Session 0 means that the server has no sessions.
            return Ok(Answer { result: Answered::Opened(0), node, term: None });
        }
        let Some(place) = self.places.get(&node) else {
            return Err(refused(Next::Later, format!("n{node} is not part of this cluster")));
        };
        if self.description.to_leader && self.leader.node() != Some(node) {
            let (next, whom) = match self.leader.node() {
                Some(node) => {
                    (Next::Leader { node, address: String::new() }, format!("which is n{node}"))
                }
                None => (Next::Later, "and none is known yet".into()),
            };
            return Err(refused(next, format!("requests go only to the leader, {whom}")));
        }
        if let Some(Client::Etcd(reads)) = &self.description.client {
            let address = place.clients();
            let member = self.etcd.entry(node).or_insert_with(|| EtcdMember::new(lazy(address)));
            let is_serializable = *reads == EtcdReads::Serializable;
            let result = member.ask(request, is_serializable, Some(time)).await;
            if let Err(Setback { next: Next::Elsewhere, .. }) = &result {
                // Reconnect, because a connection can stay stalled after the fault has ended.
                self.etcd.remove(&node);
            }
            return result.map(|answer| Answer { node, ..answer });
        }
        let asked = Asked::of(&request)?;
        let words: Vec<_> = asked.words.iter().cloned().chain([self.programs.here()]).collect();
        let scope = Scope { places: &self.places, node, words: &words, ..Scope::NOWHERE };
        let own = self.own.get().map(|places| &**places);
        let at = At { scope, own, leader: &self.leader, errors: &self.description.errors };
        if let Some(shim) = &mut self.shim {
            return shim.ask(&asked, at, time).await;
        }
        let exchange = match &self.description.client {
            Some(Client::Asks(requests)) => requests.get(&asked.offer),
            _ => None,
        };
        let Some(exchange) = exchange else {
            return Err(refused(
                Next::GiveUp,
                format!("the target file has no `{}` request", asked.offer.name()),
            ));
        };
        let transport = self.nodes.entry(node).or_insert_with(|| Transport::new(&self.programs));
        exchanged(transport, exchange, &asked, at, self.missing.as_deref(), time).await
    }
}

/// Sends a request of the target file and interprets the response.
async fn exchanged(
    transport: &mut Transport,
    exchange: &Exchange,
    asked: &Asked,
    at: At<'_>,
    missing: Option<&MissingKeys>,
    time: Duration,
) -> Result<Answer, Setback> {
    let (start, node, key) = (Instant::now(), at.scope.node, asked.word("key"));
    let watch = missing.map(|missing| (missing, missing.before(node, key)));
    let reply = transport.ask(exchange, asked.is_change(), &at.scope, time).await;
    let reply = reply.map_err(|lost| lost.of(asked))?;
    let result = understood(&reply, exchange, asked, at);
    let Some((missing, before)) = watch else { return result };
    match (&result, asked.offer) {
        (Ok(Answer { result: Answered::Written, .. }), _) => missing.key_written(key),
        (Ok(_), Offer::Read | Offer::Dequeue) => {
            missing.node_served(before);
            if asked.offer == Offer::Read && missing.wants_probe() {
                probe(transport, exchange, at, missing, time.saturating_sub(start.elapsed())).await;
            }
        }
        (Err(_), Offer::Read | Offer::Dequeue)
            if at.ruled(&reply).is_none()
                && missing.means_absent(
                    before,
                    asked.offer,
                    &Response::new(exchange, &reply, key),
                ) =>
        {
            return Ok(Answer { result: Answered::Value(None), node, term: None });
        }
        _ => {}
    }
    result
}

/// Reads a key that was never written, from a node that has just served a read.
async fn probe(
    transport: &mut Transport,
    exchange: &Exchange,
    at: At<'_>,
    missing: &MissingKeys,
    time: Duration,
) {
    let asked = Asked { offer: Offer::Read, words: vec![("key", NEVER_WRITTEN.to_owned())] };
    let others = at.scope.words.iter().filter(|(name, _)| *name != "key");
    let words: Vec<_> = others.cloned().chain([("key", NEVER_WRITTEN.to_owned())]).collect();
    let at = At { scope: Scope { words: &words, ..at.scope }, ..at };
    let Ok(reply) = transport.ask(exchange, false, &at.scope, time).await else { return };
    match understood(&reply, exchange, &asked, at) {
        Ok(_) => missing.learn(None),
        Err(_) if at.ruled(&reply).is_some() => {}
        Err(_) => missing.learn(Some(Response::new(exchange, &reply, NEVER_WRITTEN))),
    }
}

impl crate::Client for ForeignClient {
    fn ask(
        &mut self,
        node: u32,
        request: Request,
        deadline: Duration,
    ) -> Pending<'_, Result<Answer, Setback>> {
        Box::pin(self.asked(node, request, deadline))
    }
}

#[cfg(test)]
mod tests;
