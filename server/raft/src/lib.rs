//! A sans-IO implementation of the Raft protocol: it uses no clock, socket, file or thread.
//!
//! A [`Raft`] is one node. Ticks, messages, proposals and reads go in. A [`Ready`] comes out and says
//! what to write, send, apply and answer. The driver performs that work and reports back. The same
//! inputs give the same outputs, so the server, the simulator and the model checker all run this code.
//!
//! Section numbers refer to "In Search of an Understandable Consensus Algorithm (Extended Version)" by
//! Diego Ongaro and John Ousterhout. "Thesis" is Ongaro's "Consensus: Bridging Theory and Practice".
//!
//! # Guarantees
//!
//! As long as durable data is never lost, Raft guarantees the following (Figure 3):
//!
//! - *Election Safety*: there is at most one leader in a term.
//! - *Leader Append-Only*: a leader never removes or replaces an entry in its log.
//! - *Log Matching*: two logs with the same term at the same index are equal up to that index. A
//!   [`Chain`] is a hash of such a prefix, so checking this takes one comparison.
//! - *Leader Completeness*: a committed entry is in the log of every later leader.
//! - *State Machine Safety*: no two nodes apply different entries at the same index.
//!
//! The cluster makes progress while a majority of the voters are running and can communicate.
//!
//! # Overview
//!
//! **Rules** (`rules.rs`). Every decision that these guarantees depend on is a small method of the
//! trait [`Rules`]. [`Paper`] is Raft as published, and a mutant overrides one method. Read this file
//! first: it is the paper's Figure 2 in Rust.
//!
//! **The log** (`log.rs`) holds the entries since the last compaction, with their chain hashes. An
//! index and a term identify an entry; together they are a [`Position`].
//!
//! **Elections** (`candidate.rs`; 5.2, 5.4.1). A node that hears from no leader for a random timeout
//! first runs a pre-vote (thesis 9.6). If that succeeds, it starts a new term and requests votes. A
//! node votes once in a term, only for an up-to-date log, and not while it hears from a leader (thesis
//! 4.2.3). The term and vote are persisted before any message depends on them (thesis 3.8).
//!
//! **Replication** (`leader.rs`, `follower.rs`, `progress.rs`; 5.3). The leader batches and pipelines
//! entries, and sends them before its own write completes (thesis 10.2.1). A follower checks that its
//! log matches just before the new entries, and acknowledges them once they are durable. If the logs
//! differ, its rejection lets the leader skip a whole term. Messages may be lost, duplicated or
//! reordered: each heartbeat states where the follower's log should end, so a rejection reveals a loss.
//!
//! **Commitment** (5.4.2). An entry of the leader's term is committed once a majority has persisted
//! it, and all earlier entries are committed with it. An entry of an earlier term is never committed
//! on its own (Figure 8). Each term starts with a no-op, so there is always an entry to commit.
//!
//! **Reads** (`read.rs`; thesis 6.4). A leader may have been deposed without knowing it. A read
//! therefore records the commit index, waits for a majority to answer a heartbeat round *that started
//! after the read arrived*, and then waits for the state machine to reach that index. A follower asks
//! the leader for the index. Concurrent reads share rounds.
//!
//! **Leadership and membership changes** (`transfer.rs`, `membership.rs`; thesis 3.10, chapter 4, and
//! section 6). The leader can transfer leadership by asking a voter to campaign immediately. Members
//! change one at a time through joint consensus, in which the old and new voters must both agree.
//!
//! **Snapshots** (section 7). The driver owns the state machine and its snapshots. When it reports a
//! durable snapshot, the core compacts its log. A follower that needs compacted entries is listed in
//! [`Ready::snapshots_wanted`], and the driver transfers the data.
//!
//! **The outbox** (`ready.rs`, `outbox.rs`) decides which output can be released now and which must
//! wait for the disk. This makes traces trustworthy: an [`event`] is emitted after its fact is durable
//! and before any other process can observe that fact.
//!
//! # Example
//!
//! ```
//! use std::sync::Arc;
//! use whitewater_raft::{Config, Entry, Membership, Paper, Raft, ReadMode, Restored};
//!
//! let config = Config {
//!     id: 1,
//!     election_timeout_ticks_min: 10,
//!     election_timeout_ticks_max: 20,
//!     heartbeat_ticks: 2,
//!     pre_vote: true,
//!     check_quorum: true,
//!     read_mode: ReadMode::Index,
//!     append_entries_max: 256,
//!     append_bytes_max: 1 << 20,
//!     appends_in_flight_max: 64,
//!     append_entries_min: 1,
//!     seed: 7,
//!     rules: Arc::new(Paper),
//! };
//! let bootstrap = Membership { voters: [1].into(), ..Membership::default() };
//! let mut raft = Raft::new(config, Restored { bootstrap, ..Restored::default() });
//!
//! // A single node sends no messages, and this driver's writes complete immediately.
//! fn drive(raft: &mut Raft) -> Vec<Entry> {
//!     let mut applied = Vec::new();
//!     while raft.has_ready() {
//!         let ready = raft.ready();
//!         if let Some(entry) = ready.committed.last() {
//!             raft.applied(entry.index);
//!         }
//!         applied.extend(ready.committed);
//!         if let Some(persist) = ready.persist {
//!             raft.persisted(persist.number);
//!         }
//!     }
//!     applied
//! }
//!
//! while raft.leader() != Some(1) {
//!     raft.tick();
//!     drive(&mut raft);
//! }
//! let position = raft.propose(Arc::from(*b"hello")).expect("this node is the leader");
//! assert_eq!(drive(&mut raft)[0].position(), position);
//! ```
//!
//! # Limits
//!
//! The core keeps no sessions and applies no commands; to it, commands are just bytes. It limits the
//! data in flight to each peer, but not the number of proposals, so the driver must limit those. Lease
//! reads ([`ReadMode::Lease`]) assume that ticks pass at about the same rate on all nodes. The other
//! read modes do not depend on clocks.

#![expect(missing_docs, reason = "many fields are self-explanatory")]

mod candidate;
mod driver;
pub mod event;
mod follower;
mod input;
mod leader;
mod log;
mod membership;
mod message;
mod outbox;
mod progress;
mod raft;
mod read;
mod read_queue;
mod ready;
mod rng;
mod rules;
mod transfer;

pub use driver::*;
pub use input::{Input, Output};
pub use message::*;
pub use raft::Raft;
pub use rules::*;
