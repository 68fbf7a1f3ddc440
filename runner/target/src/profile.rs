//! What a target can do and what it promises, as far as a run has to know it beforehand.

use std::collections::BTreeSet;
use std::time::Duration;

use nix::sys::signal::Signal;
use whitewater_checker::target::Promised;
use whitewater_processes::{Ports, Reservation};

use crate::node::Place;
use crate::template::split_offset;

/// What is known of a target before it is started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Profile {
    /// Its ports, by name; clients use the first.
    pub ports: Vec<String>,
    /// Whether no port number may be used by two nodes: where a node may bind every address.
    pub ports_apart: bool,
    /// The changes that its clients can ask for.
    pub offers: Offers,
    /// What its nodes say of themselves.
    pub tells: Tells,
    /// What may be held against it.
    pub promised: Promised,
    /// How its nodes are started, awaited and stopped.
    pub manner: Manner,
    /// Whether its nodes write traces, by which the rules of the protocol are checked.
    pub traces: bool,
    /// Regular expressions of what a node logs only where it is broken.
    pub panics: Vec<String>,
}

impl Profile {
    /// The ports of its nodes, from this one on. Who binds one port of its own address shares its number with all others.
    pub fn ports_from(&self, first: u16) -> Ports {
        if !self.ports_apart {
            return Ports::same(first);
        }
        let index = |base| self.ports.iter().position(|port| port == base)?.try_into().ok();
        let derived = self.ports.iter().filter_map(|port| split_offset(port));
        let derived: Vec<_> =
            derived.filter_map(|(base, offset)| Some((index(base)?, offset))).collect();
        let own = u16::try_from(self.ports.len() - derived.len()).unwrap_or(u16::MAX);
        let derive = |ports: Ports, (index, offset)| ports.with_derived(index, offset);
        derived.into_iter().fold(Ports::apart(first, own), derive)
    }

    /// Where a node of it lives.
    pub fn place(&self, reservation: &Reservation, node: u32) -> Place {
        let ports = self.ports.iter().cloned().zip(reservation.ports(node)).collect();
        Place { host: reservation.block.node(node), ports }
    }
}

/// An operation that a client may offer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Offer {
    /// Reads a key.
    Read,
    /// Sets a key.
    Write,
    /// Sets a key where it holds a value.
    Cas,
    /// Appends to a key.
    Append,
    /// Puts an element into a set.
    Add,
    /// Adds a number to a sum.
    Increment,
    /// Puts an element into a queue.
    Enqueue,
    /// Takes an element out of a queue.
    Dequeue,
    /// Takes a lock.
    Acquire,
    /// Gives a lock back.
    Release,
}

impl Offer {
    /// All there are, as they stand in a file and in a shim's requests.
    pub(crate) const ALL: [(&'static str, Offer); 10] = [
        ("read", Offer::Read),
        ("write", Offer::Write),
        ("cas", Offer::Cas),
        ("append", Offer::Append),
        ("add", Offer::Add),
        ("increment", Offer::Increment),
        ("enqueue", Offer::Enqueue),
        ("dequeue", Offer::Dequeue),
        ("acquire", Offer::Acquire),
        ("release", Offer::Release),
    ];

    /// As it stands in a file.
    pub fn name(self) -> &'static str {
        Self::ALL.iter().find(|(_, offer)| *offer == self).map_or("", |(name, _)| name)
    }

    /// Whether its answer is a value, or that there is none.
    pub(crate) fn has_value(self) -> bool {
        matches!(self, Offer::Read | Offer::Dequeue)
    }
}

/// What clients can ask for, beside a write and a read, which every target has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Offers(BTreeSet<Offer>);

/// What a node's status tells. Nothing of it: nodes have none, or are not asked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tells {
    /// Whether it leads.
    pub leads: bool,
    /// Which node it takes for the leader.
    pub leader: bool,
    /// Its term.
    pub term: bool,
    /// Terms and leaders of several Raft groups, so that there is no one term.
    pub groups: bool,
    /// All that in its log, which may name a term before that is on disk.
    pub in_log: bool,
    /// How far it has committed and applied its log.
    pub applied: bool,
    /// Where, as a table of its description is called: `http` is `[status.http]`. Empty: by a protocol of its own.
    pub source: &'static str,
}

/// How nodes are started, awaited and stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manner {
    /// Nodes speak Maelstrom's protocol on their standard input and output: whoever starts them carries their messages,
    /// and they have no ports.
    pub is_wired: bool,
    /// Each node is started once the one before is ready.
    pub one_by_one: bool,
    /// When a node counts as ready.
    pub ready: Readiness,
    /// How long a node may take until then, and the cluster until it serves.
    pub ready_within: Duration,
    /// The signal by which a node is asked to stop.
    pub stop: Signal,
    /// How long it may take to stop.
    pub stop_within: Duration,
    /// How long the cluster usually takes to have a leader again.
    pub election: Duration,
    /// How often a node is asked for its status.
    pub poll_every: Duration,
}

/// When a node counts as ready. Whatever it is, a run begins with a first acknowledged write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Readiness {
    /// When its clients' port takes a connection.
    Listens,
    /// When its log has a line that this regular expression finds.
    Logs(String),
    /// When a request by HTTP for this path is answered with this status.
    Answers {
        /// `/health`.
        path: String,
        /// `200`.
        status: u16,
    },
}

impl Offers {
    /// Whether clients can ask for this.
    pub fn has(&self, offer: Offer) -> bool {
        matches!(offer, Offer::Read | Offer::Write) || self.0.contains(&offer)
    }
}

impl FromIterator<Offer> for Offers {
    fn from_iter<I: IntoIterator<Item = Offer>>(offers: I) -> Self {
        Self(offers.into_iter().collect())
    }
}

impl Tells {
    /// Nodes that tell all of it.
    pub const ALL: Tells = Tells {
        leads: true,
        leader: true,
        term: true,
        groups: false,
        in_log: false,
        applied: true,
        source: "",
    };

    /// Whether nodes tell anything.
    pub fn anything(self) -> bool {
        self != Tells::default()
    }
}

impl Default for Manner {
    fn default() -> Self {
        Self {
            is_wired: false,
            one_by_one: false,
            ready: Readiness::Listens,
            ready_within: Duration::from_secs(30),
            stop: Signal::SIGTERM,
            stop_within: Duration::from_secs(10),
            election: Duration::from_secs(1),
            poll_every: Duration::from_millis(75),
        }
    }
}
