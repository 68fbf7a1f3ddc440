//! Writes a Raft server's events to a trace file, so that Whitewater can check Raft's invariants.
//!
//! ```
//! use whitewater_trace::{Event, Trace};
//!
//! // The target file has `env = { RAFT_TRACE = "{trace}" }`. Without it, nothing is written.
//! let trace = Trace::from_env("RAFT_TRACE")?;
//! trace.write(Event::vote(7, 2).last(41, 6));
//! trace.write(Event::append(42, 7).hash(&"set x 1"));
//! trace.write(Event::durable(42));
//! # Ok::<(), std::io::Error>(())
//! ```
//!
//! Nodes are identified by their number in the run, which is `{id}` in the target file.
//! Whitewater's docs/events.md says when to write each event, and which checks it enables.

use std::fmt::Write as _;
use std::fs::File;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Write};
use std::sync::{Arc, Mutex, PoisonError};

/// The trace of one process. Clones write to the same file. The default trace writes nothing.
#[derive(Clone, Default)]
pub struct Trace(Option<Arc<Mutex<Output>>>);

struct Output {
    file: Box<dyn Write + Send>,
    lines: u64,
    has_failed: bool,
}

impl Trace {
    /// Writes to the file that an environment variable names, or nowhere if it is not set.
    ///
    /// # Errors
    /// Fails if the file cannot be opened.
    pub fn from_env(variable: &str) -> io::Result<Trace> {
        let Some(path) = std::env::var_os(variable) else { return Ok(Trace::default()) };
        let file = File::options().create(true).append(true).open(&path).map_err(|error| {
            io::Error::new(error.kind(), format!("open the trace {}: {error}", path.display()))
        })?;
        Ok(Trace::new(file))
    }

    /// Writes to `output`, which must not buffer lines.
    pub fn new(output: impl Write + Send + 'static) -> Trace {
        let output = Output { file: Box::new(output), lines: 0, has_failed: false };
        Trace(Some(Arc::new(Mutex::new(output))))
    }

    /// Writes an event as one line, which survives if the process is killed right afterwards.
    ///
    /// An I/O error does not disturb the server. The next line then skips a number, from which
    /// Whitewater knows that one is missing.
    pub fn write(&self, Event(fields): Event) {
        let Some(output) = &self.0 else { return };
        let mut output = output.lock().unwrap_or_else(PoisonError::into_inner);
        output.lines += 1;
        // The failed write may have left part of a line.
        let start = if output.has_failed { "\n" } else { "" };
        let line = format!("{start}{{\"seq\":{},{fields}}}\n", output.lines);
        output.has_failed = output.file.write_all(line.as_bytes()).is_err();
    }
}

impl std::fmt::Debug for Trace {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Trace").field("is_enabled", &self.0.is_some()).finish()
    }
}

/// An event. Its constructor takes the required fields, and its methods add optional ones.
#[derive(Clone, Debug)]
#[must_use = "pass the event to `Trace::write`"]
pub struct Event(String);

impl Event {
    /// The node has read its state from disk, and is in this term.
    pub fn boot(term: u64) -> Event {
        Event::named("boot").term(term)
    }

    /// The node starts an election for this term, and votes for itself.
    pub fn campaign(term: u64) -> Event {
        Event::named("campaign").term(term)
    }

    /// The node votes for a candidate.
    pub fn vote(term: u64, candidate: u64) -> Event {
        Event::named("vote").term(term).number("peer", candidate)
    }

    /// The node, a candidate, has received a vote.
    pub fn vote_received(term: u64, voter: u64) -> Event {
        Event::named("vote_received").term(term).number("peer", voter)
    }

    /// The node has won the election for this term.
    pub fn leader(term: u64) -> Event {
        Event::named("leader").term(term)
    }

    /// The node is a follower in this term.
    pub fn follower(term: u64) -> Event {
        Event::named("follower").term(term)
    }

    /// An entry is added to the log.
    pub fn append(index: u64, entry_term: u64) -> Event {
        Event::at("append", index).entry_term(entry_term)
    }

    /// The entries from this index on are about to be removed.
    pub fn truncate(index: u64) -> Event {
        Event::at("truncate", index)
    }

    /// The log is on disk up to this index.
    pub fn durable(index: u64) -> Event {
        Event::at("durable", index)
    }

    /// The node reports that its log is on disk up to this index.
    pub fn ack(index: u64) -> Event {
        Event::at("ack", index)
    }

    /// The commit index has advanced.
    pub fn commit(index: u64) -> Event {
        Event::at("commit", index)
    }

    /// The state machine has applied an entry.
    pub fn apply(index: u64) -> Event {
        Event::at("apply", index)
    }

    /// The node has saved a snapshot of its own state.
    pub fn snapshot_written(index: u64) -> Event {
        Event::at("snapshot_written", index)
    }

    /// The node has replaced its state with a leader's snapshot.
    pub fn snapshot_installed(index: u64) -> Event {
        Event::at("snapshot_installed", index)
    }

    /// The node starts to send a snapshot.
    pub fn snapshot_sent(receiver: u64) -> Event {
        Event::named("snapshot_sent").number("peer", receiver)
    }

    /// The entries up to this index are compacted.
    pub fn purge(index: u64) -> Event {
        Event::at("purge", index)
    }

    /// The entry at this index sets the voters.
    pub fn config(index: u64, voters: impl IntoIterator<Item = u64>) -> Event {
        Event::at("config", index).nodes("voters", voters)
    }

    /// Adds the node's current term.
    pub fn term(self, term: u64) -> Event {
        self.number("term", term)
    }

    /// Adds the node's vote in its current term. `None` says that it has not voted; without this call, that is unknown.
    pub fn voted_for(self, candidate: Option<u64>) -> Event {
        match candidate {
            Some(candidate) => self.number("vote", candidate),
            None => self.field("vote", "null"),
        }
    }

    /// Adds the Raft group, if a node belongs to several. Each group is checked on its own, and all
    /// groups of a process share one [`Trace`].
    pub fn group(self, group: impl std::fmt::Display) -> Event {
        let escaped = |it: char| match it {
            '"' | '\\' | ..' ' => format!("\\u{:04x}", u32::from(it)),
            _ => it.to_string(),
        };
        let name: String = group.to_string().chars().map(escaped).collect();
        self.field("group", format_args!("\"{name}\""))
    }

    /// Adds the term of the entry that the event is about.
    pub fn entry_term(self, term: u64) -> Event {
        self.number("entry_term", term)
    }

    /// Adds the last entry of the node's log, or of its snapshot if that is later.
    pub fn last(self, index: u64, term: u64) -> Event {
        self.number("last_index", index).number("last_term", term)
    }

    /// Adds a hash of the entry's content. All nodes must be built with the same Rust version.
    pub fn hash(self, content: &impl Hash) -> Event {
        self.hashed("hash", content)
    }

    /// Adds a hash of the state machine. Pass a running checksum if the state is large.
    pub fn state_hash(self, state: &impl Hash) -> Event {
        self.hashed("state_hash", state)
    }

    /// Adds any other numeric field, such as `applied` or `first_index`.
    pub fn number(self, field: &'static str, value: u64) -> Event {
        self.field(field, value)
    }

    /// Adds a list of nodes, such as `old_voters` or `learners`.
    pub fn nodes(self, field: &'static str, nodes: impl IntoIterator<Item = u64>) -> Event {
        self.field(field, format_args!("{:?}", nodes.into_iter().collect::<Vec<_>>()))
    }

    fn named(name: &str) -> Event {
        Event(format!("\"event\":\"{name}\""))
    }

    fn at(name: &str, index: u64) -> Event {
        Event::named(name).number("index", index)
    }

    fn hashed(self, field: &str, value: &impl Hash) -> Event {
        let mut hasher = DefaultHasher::new();
        value.hash(&mut hasher);
        self.field(field, format_args!("\"{:016x}\"", hasher.finish()))
    }

    fn field(mut self, field: &str, value: impl std::fmt::Display) -> Event {
        write!(self.0, ",\"{field}\":{value}").expect("a string accepts any text");
        self
    }
}
