//! The list of mutants. Most entries contain the whole bug as an inline override.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use whitewater_raft::{
    HardState, Index, Membership, NodeId, Payload, Persist, Position, Rules, SnapshotMeta, Term,
};

use super::{Bug, DEFAULTS, MutantSpec, RunSettings};
use crate::command::{Command, Operation, SessionId};
use crate::intake::Intake;
use crate::kv::Effect;
use crate::machine::{Machine, Reply};
use crate::session::{CommandStatus, Session, SessionTable, Sessions};
use crate::storage::{Disk, FileDisk, Recovered, StorageError, Syncing, skipped, snapshot, synced};

/// Generates the [`Mutant`] enum and the list of specs from one list, so that they cannot get out
/// of step.
macro_rules! catalogue {
    ($($mutant:ident { $($field:ident: $value:expr,)* })*) => {
        /// A variant of the server with one deliberate bug.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum Mutant {
            $($mutant,)*
        }

        /// All mutants, in the order of the enum.
        pub const CATALOGUE: [MutantSpec; [$(Mutant::$mutant),*].len()] =
            [$(MutantSpec { mutant: Mutant::$mutant, $($field: $value,)* ..DEFAULTS }),*];
    };
}

/// Builds a layer that behaves correctly except for the given methods. A `Disk` layer can reach the
/// correct disk as `self.0`.
macro_rules! bug {
    (Disk { $($method:tt)* }) => {
        Bug::Disk(|disk| {
            struct Broken(FileDisk);
            impl Disk for Broken {
                fn below(&mut self) -> &mut dyn Disk {
                    &mut self.0
                }
                $($method)*
            }
            Box::new(Broken(disk))
        })
    };
    ($layer:ident { $($method:tt)* }) => {
        Bug::$layer(|| {
            #[derive(Debug)]
            struct Broken;
            impl $layer for Broken {
                $($method)*
            }
            Box::new(Broken)
        })
    };
}

/// How long a disk mutant stays in its unsafe state. This is long enough for a kill to hit it.
const WINDOW: Duration = Duration::from_millis(300);

catalogue! {
    VoteVolatile {
        name: "vote-volatile",
        broken: "the vote is not persisted",
        rule: "thesis 3.8",
        expose: "kill and restart voters during elections",
        leads: &["boot-equals-disk", "vote-once"],
        bug: bug!(Disk {
            fn append(&mut self, persist: &Persist) -> Result<(), StorageError> {
                let hard_state = persist.hard_state.map(|state| HardState { vote: None, ..state });
                self.0.append(&Persist { hard_state, ..persist.clone() })
            }
        }),
        real: RunSettings::registers("kill"),
        is_model_checked: true,
    }
    TermVolatile {
        name: "term-volatile",
        broken: "the term is not persisted, so a restart takes it from the last log entry",
        rule: "thesis 3.8",
        expose: "kill a node after an election and before a new entry",
        leads: &["boot-equals-disk"],
        bug: bug!(Disk {
            fn recover(&mut self) -> Result<Recovered, StorageError> {
                let mut recovered = self.0.recover()?;
                let snapshot = recovered.snapshot.as_ref().map_or(0, |(meta, _)| meta.last.term);
                let term = recovered.entries.last().map_or(snapshot, |entry| entry.term);
                recovered.hard_state = HardState { term, vote: None };
                Ok(recovered)
            }
        }),
        real: RunSettings::registers("kill"),
    }
    VoteErased {
        name: "vote-erased",
        broken: "AppendEntries from the leader clears the vote for the current term",
        rule: "5.2",
        expose: "delayed vote requests and split votes",
        leads: &["vote-once", "boot-equals-disk"],
        bug: bug!(Rules {
            fn vote_after_append(&self, _vote: Option<NodeId>) -> Option<NodeId> { None }
        }),
        real: RunSettings::registers("kill,link"),
        is_model_checked: true,
    }
    StaleVoteCounted {
        name: "stale-vote-counted",
        broken: "a vote from an earlier term counts in the current election",
        rule: "5.2",
        expose: "messages delayed across several elections",
        leads: &["vote-once"],
        bug: bug!(Rules { fn counts_vote(&self, _election: Term, _reply: Term) -> bool { true } }),
        real: RunSettings::registers("kill,link"),
        is_model_checked: true,
    }
    NoLogCheck {
        name: "no-log-check",
        broken: "a vote is granted to a candidate whose log is not up to date",
        rule: "5.4.1",
        expose: "partition off the leader and one follower, then kill the new leader",
        leads: &["election-restriction"],
        bug: bug!(Rules {
            fn is_up_to_date(&self, _candidate_last: Position, _own_last: Position) -> bool { true }
        }),
        real: RunSettings::registers("kill,partition").at(2_000),
    }
    LengthBeforeTerm {
        name: "length-before-term",
        broken: "the longer log wins the vote, regardless of its last term",
        rule: "5.4.1",
        expose: "isolate a leader that receives writes, heal, then kill the new leader",
        leads: &["election-restriction"],
        bug: bug!(Rules {
            fn is_up_to_date(&self, candidate: Position, own: Position) -> bool {
                (candidate.index, candidate.term) >= (own.index, own.term)
            }
        }),
        real: RunSettings::registers("kill,partition").at(2_000),
    }
    QuorumOffByOne {
        name: "quorum-off-by-one",
        broken: "the quorum is one node too small",
        rule: "5.2",
        expose: "partition into a minority and a majority",
        leads: &["election-quorum"],
        bug: bug!(Rules { fn quorum(&self, voters: usize) -> usize { (voters / 2).max(1) } }),
        real: RunSettings::registers("partition"),
    }
    TermRegress {
        name: "term-regress",
        broken: "a node adopts a lower term from a message",
        rule: "5.1",
        expose: "any delayed reply",
        leads: &["monotonic"],
        bug: bug!(Rules { fn adopts_term(&self, own: Term, seen: Term) -> bool { seen != own } }),
        real: RunSettings::registers("partition,link"),
    }
    CommitOldTerm {
        name: "commit-old-term",
        broken: "a leader commits entries from earlier terms by counting replicas",
        rule: "5.4.2, Figure 8",
        expose: "repeatedly isolate leaders right after they append",
        leads: &["commit-rule", "read-index"],
        bug: bug!(Rules {
            fn commits(&self, _entry: Term, _current: Term) -> bool { true }
            fn appends_noop(&self) -> bool { false }
            // Without a no-op entry, a new leader could not serve any reads, which would hide the
            // bug.
            fn may_read(&self, _commit_term: Term, _current: Term) -> bool { true }
        }),
        real: RunSettings::registers("partition").at(2_000),
        is_model_checked: true,
    }
    AckBeforeFlush {
        name: "ack-before-flush",
        broken: "entries are acknowledged before they are persisted",
        rule: "thesis 3.8",
        expose: "kill a majority at once",
        leads: &["boot-equals-disk"],
        bug: Bug::Disk(|disk| {
            Box::new(AckBeforeFlush { flushed: disk.volume.elapsed(), disk })
        }),
        real: RunSettings::registers("kill"),
    }
    LeaderCountsUnsynced {
        name: "leader-counts-unsynced",
        broken: "the leader counts its own entry toward the quorum before it is persisted",
        rule: "thesis 10.2.1",
        expose: "kill the leader and one follower out of three nodes",
        leads: &["commit-rule"],
        bug: bug!(Rules { fn leader_match(&self, _durable: Index, last: Index) -> Index { last } }),
        real: RunSettings::registers("kill,partition").at(2_000),
    }
    TruncateAlways {
        name: "truncate-always",
        broken: "a follower truncates its log after every AppendEntries, even without a conflict",
        rule: "5.3",
        expose: "reordered or duplicated appends",
        leads: &["append-entries"],
        bug: bug!(Rules { fn truncates(&self, _own: Term, _leader: Term) -> bool { true } }),
        real: RunSettings::registers("partition,link"),
    }
    NoTruncate {
        name: "no-truncate",
        broken: "a follower keeps a conflicting entry",
        rule: "5.3",
        expose: "isolate a leader that receives writes, then heal",
        leads: &["log-matching"],
        bug: bug!(Rules { fn truncates(&self, _own: Term, _leader: Term) -> bool { false } }),
        real: RunSettings::registers("partition").at(2_000),
    }
    NoPrevCheck {
        name: "no-prev-check",
        broken: "a follower skips the prevLogIndex and prevLogTerm check",
        rule: "5.3",
        expose: "pause a follower across a leader change",
        leads: &["log-matching"],
        bug: bug!(Rules {
            fn accepts_append(&self, _prev: Position, _own: Option<Term>) -> bool { true }
        }),
        real: RunSettings::registers("pause,partition"),
    }
    AckBeyondMatch {
        name: "ack-beyond-match",
        broken: "a follower reports its own last index as the match index",
        rule: "5.3",
        expose: "isolate a leader that receives writes, then heal",
        leads: &["log-matching"],
        bug: bug!(Rules {
            fn acked(&self, _last_in_message: Index, own_last: Index) -> Index { own_last }
        }),
        real: RunSettings::registers("partition").at(2_000),
    }
    CommitNoMin {
        name: "commit-no-min",
        broken: "a follower commits beyond the last entry in the message",
        rule: "Figure 2",
        expose: "reconnect an old leader that has uncommitted entries",
        // The first is only proven if the follower removes the entry within the same term.
        leads: &["append-entries", "commit-immutable"],
        bug: bug!(Rules {
            fn follower_commit(&self, own: Index, leader: Index, _last_in_message: Index) -> Index {
                own.max(leader)
            }
        }),
        real: RunSettings::registers("partition").at(2_000),
    }
    CommitRegress {
        name: "commit-regress",
        broken: "a follower's commit index decreases",
        rule: "Figure 2",
        expose: "reordered heartbeats",
        leads: &["monotonic"],
        bug: bug!(Rules {
            fn follower_commit(&self, _own: Index, leader: Index, last_in_message: Index) -> Index {
                leader.min(last_in_message)
            }
        }),
        real: RunSettings::registers("partition,link"),
    }
    AckOnAppend {
        name: "ack-on-append",
        broken: "the leader acknowledges a write before it is committed",
        rule: "8",
        expose: "partition or kill the leader",
        leads: &["answered-after-commit"],
        bug: bug!(Rules { fn acknowledges(&self, _index: Index, _commit: Index) -> bool { true } }),
        real: RunSettings::registers("partition").at(2_000),
    }
    NoDedupe {
        name: "no-dedupe",
        broken: "a retried command is applied twice",
        rule: "thesis 6.3",
        expose: "kill the leader while clients append with retries",
        leads: &["exactly-once"],
        bug: bug!(Sessions {
            fn seen(&self, table: &SessionTable, id: SessionId, sequence: u64) -> CommandStatus {
                match table.seen(id, sequence) {
                    CommandStatus::Unknown => CommandStatus::Unknown,
                    _ => CommandStatus::Fresh,
                }
            }
        }),
        real: RunSettings::lists("kill,partition"),
    }
    SnapshotDropsSessions {
        name: "snapshot-drops-sessions",
        broken: "a snapshot omits the client sessions' last responses",
        rule: "thesis 6.3",
        expose: "frequent snapshots, and a restart between a request and its retry",
        leads: &["state-machine-safety", "exactly-once"],
        bug: bug!(Sessions {
            fn save(&self, table: &SessionTable) -> BTreeMap<SessionId, Session> {
                let mut sessions = table.save();
                for session in sessions.values_mut() {
                    (session.sequence, session.effect) = (0, None);
                }
                sessions
            }
        }),
        real: RunSettings::lists("kill,partition").with_snapshots(),
    }
    AppliedOffByOne {
        name: "applied-off-by-one",
        broken: "after a restart, the first command after the snapshot is skipped",
        rule: "thesis 5.1",
        expose: "kill any node that has a snapshot",
        leads: &["exactly-once"],
        bug: Bug::Sessions(|| Box::<AppliedOffByOne>::default()),
        real: RunSettings::lists("kill,partition").with_snapshots(),
    }
    CasAtPropose {
        name: "cas-at-propose",
        broken: "a cas is evaluated when it is proposed instead of when it is applied",
        rule: "8",
        expose: "several clients on one key; no fault is needed",
        leads: &["linearizability"],
        bug: bug!(Intake {
            fn admit(&self, mut command: Command, machine: &Machine) -> Result<Command, Reply> {
                let preview = machine.preview(&command, 0);
                let Command::Write { operation, .. } = &mut command else { return Ok(command) };
                let Operation::Cas { new, .. } = operation else { return Ok(command) };
                *operation = new.take().map_or(Operation::Delete, Operation::Put);
                if matches!(preview, Reply::Effect(Effect::Written { .. })) { Ok(command) } else { Err(preview) }
            }
        }),
        real: RunSettings::registers("kill,pause,partition"),
    }
    LeaderLocalRead {
        name: "leader-local-read",
        broken: "the leader serves reads without confirming its leadership",
        rule: "thesis 6.2, 6.4",
        expose: "partition off the leader with some clients, and write to the majority",
        leads: &["read-index"],
        // This leader also has no CheckQuorum. Stepping down after losing its quorum would end the
        // stale reads within a few hundred milliseconds.
        bug: bug!(Rules {
            fn serves_read(&self, _confirmed: bool) -> bool { true }
            fn checks_quorum(&self, _configured: bool) -> bool { false }
        }),
        real: RunSettings::registers("partition"),
    }
    ReadindexNoNoop {
        name: "readindex-no-noop",
        broken: "a new leader serves ReadIndex reads before committing an entry in its term",
        rule: "thesis 6.4",
        expose: "kill the leader and read from all nodes over slow links",
        leads: &["read-index"],
        bug: bug!(Rules { fn may_read(&self, _commit_term: Term, _current: Term) -> bool { true } }),
        real: RunSettings::registers("kill,link"),
    }
    LeaseAcrossPause {
        name: "lease-across-pause",
        broken: "the read lease does not age while the process is paused",
        rule: "thesis 6.4.1",
        expose: "pause the leader with reads in flight",
        leads: &["linearizability"],
        bug: bug!(Rules { fn makes_up_missed_ticks(&self) -> bool { false } }),
        real: RunSettings::registers("pause,partition"),
        trusts_leases: true,
    }
    LeaseNoVoteRefusal {
        name: "lease-no-vote-refusal",
        broken: "with lease reads, followers grant votes while the leader's lease is valid",
        rule: "thesis 6.4.1",
        expose: "cut one follower off from the leader, and read from the old leader",
        leads: &["linearizability"],
        bug: bug!(Rules { fn refuses_vote_within_lease(&self) -> bool { false } }),
        real: RunSettings::registers("partition,link"),
        trusts_leases: true,
    }
    SnapshotRegress {
        name: "snapshot-regress",
        broken: "a snapshot is installed over newer state",
        rule: "7",
        expose: "pause a follower and delay snapshots",
        leads: &["snapshot", "processes"],
        bug: bug!(Rules {
            fn installs_snapshot(&self, _snapshot: Index, _commit: Index) -> bool { true }
        }),
        real: RunSettings::registers("pause,partition").with_snapshots(),
    }
    PurgeBeforeDurable {
        name: "purge-before-durable",
        broken: "the log is compacted before the snapshot is durable",
        rule: "7",
        expose: "kill a node while it writes a snapshot",
        leads: &["processes"],
        bug: bug!(Disk {
            fn recover(&mut self) -> Result<Recovered, StorageError> {
                // Use small segments so that every snapshot deletes one. A single-segment log would
                // be kept, which hides the bug.
                self.0.options.segment_bytes = self.0.options.segment_bytes.min(4_096);
                self.0.recover()
            }
            fn save_snapshot(&mut self, meta: &SnapshotMeta, data: &[u8]) -> Result<(), StorageError> {
                self.0.compact(meta.last.index)?;
                self.0.volume.wait(WINDOW);
                self.0.save_snapshot(meta, data)
            }
        }),
        real: RunSettings::registers("kill").with_snapshots(),
    }
    SnapshotInPlace {
        name: "snapshot-in-place",
        broken: "a snapshot is written in place instead of being renamed when complete",
        rule: "7",
        expose: "kill a node while it writes a snapshot",
        leads: &["processes", "boot-equals-disk"],
        bug: bug!(Disk {
            fn save_snapshot(&mut self, meta: &SnapshotMeta, data: &[u8]) -> Result<(), StorageError> {
                let (volume, name) = (&self.0.volume, snapshot::name_of(meta));
                let write = || {
                    let header = snapshot::header(meta, data);
                    let (first, rest) = data.split_at(data.len() / 2);
                    let mut file = volume.create(&name)?;
                    file.write_at(&header, 0)?;
                    file.write_at(first, header.len() as u64)?;
                    volume.wait(WINDOW);
                    file.write_at(rest, (header.len() + first.len()) as u64)
                };
                write().map_err(|e| StorageError::io("write snapshot", &volume.path(&name), e))
            }
        }),
        real: RunSettings::registers("kill").with_snapshots(),
    }
    TornTailFatal {
        name: "torn-tail-fatal",
        broken: "a torn write at the end of the log prevents every restart",
        rule: "thesis 3.8",
        expose: "kill a node and tear its last write",
        leads: &["processes"],
        bug: bug!(Disk {
            fn recover(&mut self) -> Result<Recovered, StorageError> {
                let recovered = self.0.recover()?;
                let Some(torn) = recovered.torn else { return Ok(recovered) };
                // Recovery has already removed the torn tail. Put it back, because a server with
                // this bug would fail again on the next start.
                let name = torn.segment.file_name().unwrap_or_default().to_string_lossy();
                let again = || self.0.volume.open(&name)?.write_at(b"torn", torn.offset);
                again().map_err(|error| StorageError::io("write", &torn.segment, error))?;
                Err(StorageError::corrupt(&torn.segment, torn.offset, "the tail is torn"))
            }
        }),
        real: RunSettings::registers("disk"),
    }
    FsyncRetried {
        name: "fsync-retried",
        broken: "a failed fsync is retried, and the retry's success is trusted",
        rule: "Rebello et al., ATC 2020",
        expose: "a failed fsync followed by a power loss",
        leads: &["processes", "boot-equals-disk"],
        bug: Bug::Disk(|disk| syncing(disk, retried, retried)),
        real: RunSettings::registers("disk"),
    }
    FixedTimeout {
        name: "fixed-timeout",
        broken: "all nodes have the same election timeout",
        rule: "5.2",
        expose: "kill the leader to cause split votes",
        leads: &["liveness", "election-timeouts"],
        bug: bug!(Rules {
            fn election_timeout_ticks(&self, min: u32, _max: u32, _random: u64) -> u32 { min }
        }),
        real: RunSettings::registers("kill"),
    }
    NoBacktrack {
        name: "no-backtrack",
        broken: "the leader does not decrease nextIndex after a rejection",
        rule: "5.3",
        expose: "isolate a leader that receives writes, then heal",
        leads: &["final-state", "recovery", "liveness"],
        bug: bug!(Rules { fn next_after_conflict(&self, next: Index, _hint: Index) -> Index { next } }),
        real: RunSettings::registers("partition").at(2_000),
    }
    NoPreVoteCheckQuorum {
        name: "no-pre-vote-check-quorum",
        broken: "pre-vote, CheckQuorum and leader stickiness are all disabled",
        rule: "thesis 6.2, 9.6",
        expose: "a node whose links flap",
        leads: &["undisturbed-leader"],
        bug: bug!(Rules {
            fn pre_votes(&self, _configured: bool) -> bool { false }
            fn checks_quorum(&self, _configured: bool) -> bool { false }
            fn refuses_vote_within_lease(&self) -> bool { false }
        }),
        real: RunSettings::registers("partition"),
    }
    JointOneMajority {
        name: "joint-one-majority",
        broken: "joint consensus needs only one of its two majorities",
        rule: "6",
        expose: "membership changes with elections and slow followers in between",
        leads: &["election-quorum", "commit-rule", "read-index"],
        bug: bug!(Rules { fn needs_both_majorities(&self) -> bool { false } }),
        real: RunSettings::registers("kill,partition,membership"),
    }
    FailedCommits {
        name: "failed-commits",
        broken: "a deposed leader reports its uncommitted commands as failed",
        rule: "8",
        expose: "pause or partition the leader while clients trust definite errors",
        leads: &["exactly-once"],
        bug: bug!(Intake { fn gives_up(&self) -> bool { true } }),
        real: RunSettings::lists("pause,partition"),
    }
    ReadRoundReused {
        name: "read-round-reused",
        broken: "a read is confirmed by a heartbeat round that began before the read",
        rule: "thesis 6.4",
        expose: "pause or partition the leader with reads in flight",
        leads: &["read-index"],
        bug: bug!(Rules { fn read_round(&self, begun: u64) -> u64 { begun } }),
        real: RunSettings::registers("pause,partition"),
    }
    ChunkMisplaced {
        name: "chunk-misplaced",
        broken: "a duplicated snapshot chunk is appended as the next chunk",
        rule: "Figure 13",
        expose: "snapshots with many chunks over links that drop and duplicate messages",
        leads: &["processes"],
        // Appends every chunk regardless of its offset. It also skips validating the finished
        // snapshot, because that would detect the damage and request it again.
        bug: bug!(Rules {
            fn joins_chunk(&self, _offset: u64, _received: u64) -> bool { true }
            fn reads_received(&self) -> bool { false }
        }),
        real: RunSettings::registers("pause,partition,link").with_snapshots(),
    }
    SnapshotOldMembers {
        name: "snapshot-old-members",
        broken: "a snapshot stores the membership from before the last change",
        rule: "7",
        expose: "change the membership, take a snapshot, then kill the node",
        leads: &["members-agree"],
        bug: Bug::Disk(|disk| Box::new(SnapshotOldMembers { disk, members: [None, None] })),
        real: RunSettings::registers("kill,membership").with_snapshots(),
    }
    LeadsOn {
        name: "leads-on",
        broken: "a leader that learns of a higher term from a heartbeat adopts it without stepping \
             down",
        rule: "5.1, hashicorp/raft#695",
        expose: "pause the leader until another is elected",
        leads: &["leader-per-term", "append-entries"],
        bug: bug!(Rules { fn gives_up_lead(&self, by_heartbeat: bool) -> bool { !by_heartbeat } }),
        real: RunSettings::registers("pause").at(2_000),
    }
    TailDropped {
        name: "tail-dropped",
        broken: "a new leader discards the entries that it does not know to be committed",
        rule: "5.4, microsoft/CCF#589",
        expose: "kill or isolate the leader under a high write load",
        leads: &["log-matching", "append-entries", "leader-completeness"],
        bug: bug!(Rules { fn log_kept(&self, commit: Index, _last: Index) -> Index { commit } }),
        real: RunSettings::registers("kill,partition").at(2_000),
    }
    TornTailKept {
        name: "torn-tail-kept",
        broken: "after a crash, new entries are appended after a torn record",
        rule: "thesis 3.8",
        expose: "tear the last write and restart the node twice",
        leads: &["processes"],
        bug: bug!(Disk {
            // The next recovery stops at the torn record and misses everything after it.
            fn recover(&mut self) -> Result<Recovered, StorageError> {
                let recovered = self.0.recover()?;
                recovered.torn.iter().for_each(|torn| self.0.wal().skip(torn.bytes));
                Ok(recovered)
            }
        }),
        real: RunSettings::registers("disk,kill"),
    }
    FsyncIgnored {
        name: "fsync-ignored",
        broken: "fsync errors are ignored",
        rule: "Rebello et al., ATC 2020",
        expose: "a failed fsync followed by a power loss",
        leads: &["processes", "boot-equals-disk"],
        bug: Bug::Disk(|disk| syncing(disk, ignored, ignored)),
        real: RunSettings::registers("disk"),
    }
    ChecksumIgnored {
        name: "checksum-ignored",
        broken: "log checksums are not verified",
        rule: "Alagappan et al., FAST 2018",
        expose: "corrupt a byte of the log while the node is down",
        leads: &["boot-equals-disk", "log-matching", "processes"],
        bug: Bug::Disk(|mut disk| {
            disk.options.verify = false;
            Box::new(disk)
        }),
        real: RunSettings::registers("corruption"),
    }
    LeaseOnWallClock {
        name: "lease-on-wall-clock",
        broken: "ticks, and therefore the read lease, follow the wall clock",
        rule: "thesis 6.4.1",
        expose: "set the leader's clock back and partition it off with some clients",
        leads: &["linearizability"],
        bug: bug!(Rules {
            fn counts_tick(&self, latest_ms: u64, wall_ms: u64) -> bool { wall_ms >= latest_ms }
        }),
        real: RunSettings::registers("clock,partition"),
        trusts_leases: true,
    }
    FsyncSkipped {
        name: "fsync-skipped",
        broken: "writes are never synced",
        rule: "thesis 3.8",
        expose: "a power loss of a majority at once",
        leads: &["boot-equals-disk", "processes"],
        bug: Bug::Disk(|disk| syncing(disk, skipped, skipped)),
        real: RunSettings::registers("power"),
    }
    DirectoryUnsynced {
        name: "directory-unsynced",
        broken: "a new file is synced but its directory is not",
        rule: "Pillai et al., OSDI 2014",
        expose: "a power loss of a majority at once",
        leads: &["boot-equals-disk", "processes"],
        bug: Bug::Disk(|disk| syncing(disk, skipped, synced)),
        real: RunSettings::registers("power"),
    }
}

/// Reports a flush as complete but performs it with a later one.
struct AckBeforeFlush {
    disk: FileDisk,
    flushed: Duration,
}

impl Disk for AckBeforeFlush {
    fn below(&mut self) -> &mut dyn Disk {
        &mut self.disk
    }
    fn flush(&mut self) -> Result<(), StorageError> {
        let now = self.disk.volume.elapsed();
        if now.saturating_sub(self.flushed) < 3 * WINDOW {
            return Ok(());
        }
        self.flushed = now;
        self.disk.flush()
    }
}

/// Stores the previous membership in a snapshot instead of the current one.
struct SnapshotOldMembers {
    disk: FileDisk,
    /// The last two memberships in the log, oldest first.
    members: [Option<Membership>; 2],
}

impl Disk for SnapshotOldMembers {
    fn below(&mut self) -> &mut dyn Disk {
        &mut self.disk
    }
    fn append(&mut self, persist: &Persist) -> Result<(), StorageError> {
        for entry in &persist.entries {
            if let Payload::Membership(membership) = &entry.payload {
                self.members = [self.members[1].take(), Some(membership.clone())];
            }
        }
        self.disk.append(persist)
    }
    fn save_snapshot(&mut self, meta: &SnapshotMeta, data: &[u8]) -> Result<(), StorageError> {
        let mut meta = meta.clone();
        if let [Some(before), Some(last)] = &self.members
            && meta.membership == *last
        {
            meta.membership.clone_from(before);
        }
        self.disk.save_snapshot(&meta, data)
    }
}

/// Returns a disk that syncs directories with `names` and files with `files`.
fn syncing(mut disk: FileDisk, names: Syncing, files: Syncing) -> Box<dyn Disk> {
    (disk.options.sync_names, disk.options.sync_files) = (names, files);
    Box::new(disk)
}

/// Retries a failed fsync, as PostgreSQL did until 2018 ("fsyncgate"). Linux marks a page clean
/// even if writing it failed, so the retry has nothing to write and succeeds. The data is then only
/// in the page cache.
fn retried(sync: &mut dyn FnMut() -> io::Result<()>) -> io::Result<()> {
    sync().or_else(|_| sync()).or_else(|_| sync()).or_else(|_| sync())
}

fn ignored(sync: &mut dyn FnMut() -> io::Result<()>) -> io::Result<()> {
    let _ = sync();
    Ok(())
}

/// After a restart, treats the applied index as one higher than it is. The first client command
/// after the snapshot is skipped, although the other nodes apply it.
#[derive(Debug, Default)]
struct AppliedOffByOne {
    leaves_out: Cell<bool>,
}

impl Sessions for AppliedOffByOne {
    fn load(&self, table: &mut SessionTable, sessions: BTreeMap<SessionId, Session>) {
        // A node that already has sessions is not restarting; it is installing a snapshot from the
        // leader.
        self.leaves_out.set(*table == SessionTable::default());
        table.load(sessions);
    }
    fn seen(&self, table: &SessionTable, id: SessionId, sequence: u64) -> CommandStatus {
        match self.leaves_out.take() {
            true => CommandStatus::Repeated(Effect::Done),
            false => table.seen(id, sequence),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    fn machine(mutant: Mutant) -> Machine {
        Machine::new(Mutant::sessions(Some(mutant)))
    }

    fn run(machine: &mut Machine, command: &Command) -> Reply {
        machine.apply(machine.applied() + 1, &command.encode()).reply
    }

    fn append(sequence: u64) -> Command {
        let operation = Operation::Append(Bytes::from_static(b"x"));
        Command::Write { time_ms: 0, session: 1, sequence, key: "k".into(), operation }
    }

    #[test]
    fn a_retry_is_applied_again_without_dedupe_or_after_a_snapshot_that_dropped_the_answers() {
        for (mutant, restarts) in [(Mutant::NoDedupe, false), (Mutant::SnapshotDropsSessions, true)]
        {
            let mut machine = machine(mutant);
            run(&mut machine, &Command::OpenSession { time_ms: 0, expiry_ms: 1 });
            run(&mut machine, &append(1));
            if restarts {
                let image = machine.save();
                machine.load(&image).unwrap();
            }
            run(&mut machine, &append(1));
            assert_eq!(machine.get("k").unwrap(), "xx", "{mutant}");
        }
    }

    #[test]
    fn off_by_one_leaves_out_the_first_command_after_a_restart_and_no_other() {
        let mut running = machine(Mutant::AppliedOffByOne);
        run(&mut running, &Command::OpenSession { time_ms: 0, expiry_ms: 1 });
        run(&mut running, &append(1));
        // A running node installs a leader's snapshot correctly.
        let image = running.save();
        running.load(&image).unwrap();
        run(&mut running, &append(2));
        assert_eq!(running.get("k").unwrap(), "xx");
        let mut restarted = machine(Mutant::AppliedOffByOne);
        restarted.load(&running.save()).unwrap();
        run(&mut restarted, &append(3));
        run(&mut restarted, &append(4));
        assert_eq!(restarted.get("k").unwrap(), "xxx");
    }

    #[test]
    fn two_cas_decided_at_once_both_succeed() {
        let mut machine = Machine::default();
        let intake = Mutant::intake(Some(Mutant::CasAtPropose));
        let cas = |new: &'static str| {
            let operation =
                Operation::Cas { expected: None, new: Some(Bytes::from_static(new.as_bytes())) };
            Command::Write { time_ms: 0, session: 0, sequence: 0, key: "k".into(), operation }
        };
        let admitted = ["a", "b"].map(|new| intake.admit(cas(new), &machine).unwrap());
        for command in &admitted {
            assert_eq!(run(&mut machine, command), Reply::Effect(Effect::Done));
        }
        assert!(intake.admit(cas("c"), &machine).is_err());
    }
}
