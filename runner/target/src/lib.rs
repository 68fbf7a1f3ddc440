//! What can be tested: how to start a node of it, and how to talk to it.
//!
//! Nothing outside this module asks which target it is. A target says what an answer *means* (did the
//! command take effect, can it still?); retrying, redirecting and recording are the client's work.
//! The words for requests and answers are those of the bundled server's client library.

mod built;
mod bundled;
pub mod description;
mod foreign;
mod found;
mod node;
mod profile;
mod readiness;
mod template;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use whitewater_checker::Promises;
/// The one target that writes journals.
pub use whitewater_checker::target::BUNDLED;
pub use whitewater_checker::target::{Promised, Reads};
pub use whitewater_client::{
    ANSWER_GRACE, Answer, Answered, Change, GroupStatus, Members, Next, NodeStatus, Request,
    Setback, Wish,
};

pub use built::built_by;
use bundled::Bundled;
pub use description::EtcdReads;
pub use found::{beginning, built_in, kinds};
pub use node::{NodeSetup, Place, Preparation, Step};
pub use profile::{Manner, Offer, Offers, Profile, Readiness, Tells};
use whitewater_processes::{Launch, Spawner};

/// The names a user may ask for, beside the path of a description.
pub fn names() -> impl Iterator<Item = &'static str> {
    std::iter::once(BUNDLED).chain(found::names())
}

/// Which build of a server is tested, and how it is started.
#[derive(Clone, Debug, Default)]
pub struct Build {
    /// The executable; `None`: the one that belongs to the target.
    pub program: Option<PathBuf>,
    /// Another executable, as which nodes are started that a fault has swapped.
    pub other: Option<PathBuf>,
    /// The bug seeded into it.
    pub mutant: Option<String>,
    /// Arguments passed on to every node.
    pub arguments: Vec<OsString>,
    /// Those of one node each, in turn.
    pub arguments_each: Vec<Vec<OsString>>,
    /// What is set in the environment of every node.
    pub environment: Vec<(OsString, OsString)>,
    /// What reads over etcd's own protocol ask for, instead of what a description says.
    pub etcd_reads: Option<EtcdReads>,
}

/// The target a user asks for.
///
/// # Errors
/// Where there is none of that name; in words.
pub fn by_name(name: &str, build: &Build) -> Result<Arc<dyn Target>, String> {
    match name {
        BUNDLED => Ok(Arc::new(Bundled::new(build.clone()))),
        other => Ok(Arc::new(found::find(other, build)?)),
    }
}

/// What a target promises beyond safety, where that is known.
pub fn promises(name: &str, nodes: u32) -> Option<Promises> {
    (name == BUNDLED).then(|| bundled::promises(nodes))
}

/// A future behind a trait object.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A kind of server under test.
pub trait Target: Send + Sync {
    /// The name a user asks for.
    fn name(&self) -> &str;

    /// What it can do, and what it promises.
    fn profile(&self) -> Profile;

    /// Where a key of its description stands, `store.toml, line 3`; `None` where it is not written, or nothing is.
    fn place_of(&self, _key: &str) -> Option<String> {
        None
    }

    /// The minor version that a program is, where a cluster whose members all had one takes no older one back.
    fn minor_version(&self, _spawner: &Spawner, _program: &Path) -> Option<(u32, u32)> {
        None
    }

    /// The command line of a node.
    fn launch(&self, node: &NodeSetup) -> Launch;

    /// What is done before a node's first start.
    fn prepare(&self, _node: &NodeSetup) -> Preparation {
        Preparation::default()
    }

    /// Commands to run for a node then, one after the other.
    fn step(&self, _step: Step, _node: &NodeSetup) -> Vec<Launch> {
        Vec::new()
    }

    /// A client of its own, with its own connections and session. `addresses`: how it reaches each node's first port.
    fn client(&self, addresses: BTreeMap<u32, SocketAddr>, leader: LeaderSeen) -> Box<dyn Client>;

    /// The same, of nodes that speak on their standard input and output; `None`: they do not.
    fn wired_client(&self, _wire: Box<dyn Wire>, _leader: LeaderSeen) -> Option<Box<dyn Client>> {
        None
    }

    /// Makes a status of what nodes on standard input and output tell each other; `None`: nothing is said of how.
    fn listener(&self) -> Option<Arc<dyn Listener>> {
        None
    }

    /// Makes the target's client, shim, status and state programs enter these namespaces, so that
    /// they see the same data folders as the nodes.
    fn use_namespaces(&self, _namespaces: Vec<PathBuf>) {}

    /// Assumptions that its clients made and responses that they ignored, to be shown with the verdict.
    fn warnings(&self) -> Vec<String> {
        Vec::new()
    }

    /// Asks nodes about themselves; `None` where they do not tell.
    fn probe(&self, nodes: &BTreeMap<u32, NodeSetup>) -> Option<Arc<dyn Probe>>;

    /// The arguments that make a node take a snapshot every so many entries; `None` where that cannot
    /// be set.
    fn snapshot_arguments(&self, _entries: u64) -> Option<Vec<OsString>> {
        None
    }

    /// Asks nodes for changes of who leads and who belongs; `None` where the target has no such
    /// requests, so that faults made of them cannot be asked for.
    fn operator(&self, _addresses: BTreeMap<u32, SocketAddr>) -> Option<Arc<dyn Operator>> {
        None
    }
}

/// Who leads, as far as it was seen last: for clients that cannot be told by the node they ask.
#[derive(Clone, Debug, Default)]
pub struct LeaderSeen(Arc<AtomicU32>);

impl LeaderSeen {
    /// The node that was seen to lead last; `None`: nobody was.
    pub fn node(&self) -> Option<u32> {
        Some(self.0.load(Ordering::Relaxed)).filter(|node| *node != 0)
    }

    /// Notes who leads.
    pub fn note(&self, node: u32) {
        self.0.store(node, Ordering::Relaxed);
    }
}

/// A client's connections to the cluster.
pub trait Client: Send {
    /// Sends a request to a node, which may take that long, and waits for its answer.
    fn ask(
        &mut self,
        node: u32,
        request: Request,
        deadline: Duration,
    ) -> Pending<'_, Result<Answer, Setback>>;
}

/// The way to nodes that speak on their standard input and output, which is not an address: carries the bodies of Maelstrom's
/// messages between a client and nodes.
pub trait Wire: Send {
    /// Sends a body to a node and waits for the one that answers it. `msg_id` and `in_reply_to` are not the caller's
    /// business.
    fn ask(
        &mut self,
        node: u32,
        body: serde_json::Value,
        deadline: Duration,
    ) -> Pending<'_, Result<serde_json::Value, Unanswered>>;
}

/// Why there is no answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unanswered {
    /// Whether the node may have read what was sent.
    pub is_sent: bool,
    /// In words.
    pub reason: String,
}

/// Asks nodes about themselves, past every proxy.
pub trait Probe: Send + Sync {
    /// One node's status; an error in words where it gives none.
    fn status(&self, node: u32, deadline: Duration) -> Pending<'_, Result<NodeStatus, String>>;

    /// What a node has, where that is no part of its status; `None`: nobody tells.
    fn state(&self, _: u32, _: Duration) -> Pending<'_, Result<Option<StateSeen>, String>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// Whether nodes are not asked, but heard when they speak: one that has ended may still seem to answer then.
    fn is_overheard(&self) -> bool {
        false
    }
}

/// What a node has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateSeen {
    /// Stands for it.
    pub hash: String,
    /// How much it has applied; 0: that is not told.
    pub at: u64,
}

/// Hears what nodes tell each other, and makes their status of it.
pub trait Listener: Probe + std::fmt::Debug {
    /// A node sent this to another one.
    fn heard(&self, from: u32, body: &serde_json::Value);
}

/// Asks nodes for changes, past every proxy.
pub trait Operator: Send + Sync {
    /// Asks a node; the reason in words where it did not say that it is done, which then may still
    /// happen.
    fn ask(&self, node: u32, wish: Wish, deadline: Duration) -> Pending<'_, Result<(), String>>;
}
