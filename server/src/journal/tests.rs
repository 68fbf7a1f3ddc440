//! Tests of recording and replay, using the journals of a small in-memory cluster.

use std::io::{self, Write};
use std::sync::{Arc, Mutex};

use whitewater_raft::{
    Input, Membership, Message, NodeId, Paper, Persist, Position, ReadMode, Rules, SnapshotMeta,
};

use super::step::Output;
use super::*;
use crate::Mutant;
use crate::journal::Reader;

#[derive(Clone, Debug, Default)]
struct Sink(Arc<Mutex<Vec<u8>>>);

impl Write for Sink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Three cores with instant disks. The network drops all messages to and from the node `cut`.
struct Trio {
    cores: Vec<Core>,
    sinks: Vec<Sink>,
    cut: Option<NodeId>,
}

impl Trio {
    fn new(mutant: Option<Mutant>) -> Trio {
        let (mut cores, mut sinks) = (Vec::new(), Vec::new());
        for id in 1..=3 {
            let sink = Sink::default();
            let bootstrap = Membership { voters: [1, 2, 3].into(), ..Membership::default() };
            let restored = Restored { bootstrap, ..Restored::default() };
            let recorder = Some(Recorder::to(Box::new(sink.clone())));
            let name = mutant.map(|mutant| mutant.to_string());
            let mut core =
                Core::new(config(id, Mutant::rules(mutant)), restored, 1, name, recorder);
            core.take(Input::LogTail(2));
            cores.push(core);
            sinks.push(sink);
        }
        Trio { cores, sinks, cut: None }
    }

    fn tick(&mut self) {
        for node_index in 0..3 {
            self.cores[node_index].take(Input::Tick);
            self.settle();
        }
    }

    fn settle(&mut self) {
        while let Some(node_index) = self.cores.iter().position(|core| core.has_ready()) {
            let core = &mut self.cores[node_index];
            let ready = core.ready();
            if let Some(Persist { number, .. }) = ready.persist {
                core.take(Input::Persisted(number));
            }
            if let Some(entry) = ready.committed.last() {
                core.take(Input::Applied(entry.index));
            }
            for message in ready.messages.into_iter().chain(ready.messages_after_persist) {
                self.deliver(message);
            }
        }
    }

    fn deliver(&mut self, message: Message) {
        if [message.from, message.to].iter().all(|node| self.cut != Some(*node)) {
            self.cores[message.to as usize - 1].take(Input::Step(message));
        }
    }

    fn leader(&mut self) -> usize {
        for _ in 0..1_000 {
            let leads = |core: &Core| core.status().role == whitewater_raft::event::Role::Leader;
            if let Some(node_index) = self
                .cores
                .iter()
                .position(|core| leads(core) && Some(core.status().leader.unwrap_or(0)) != self.cut)
            {
                return node_index;
            }
            self.tick();
        }
        panic!("no leader was elected in 1000 ticks");
    }

    /// Runs elections, proposals, reads, a snapshot and a leadership transfer.
    fn live(&mut self) {
        let leader = self.leader();
        for number in 0..6_u8 {
            let position = self.cores[leader].propose(Arc::from([number; 5])).unwrap();
            self.cores[leader].acknowledges(position.index);
            self.cores[leader].take(Input::Read(u64::from(number)));
            self.settle();
        }
        let applied = self.cores[leader].status().applied;
        let last = Position { index: applied, term: self.cores[leader].term_at(applied).unwrap() };
        let chain = self.cores[leader].chain_at(applied).unwrap_or_default();
        let membership = self.cores[leader].membership().clone();
        self.cores[leader].take(Input::Compacted(SnapshotMeta { last, chain, membership }));
        let _ = self.cores[leader].transfer_leadership(None);
        self.settle();
        self.cut = Some(leader as u64 + 1);
        let next = self.leader();
        self.cut = None;
        let _ = self.cores[next].propose(Arc::from(*b"after"));
        for _ in 0..20 {
            self.tick();
        }
    }

    /// Closes the three journals and returns their bytes.
    fn end(self) -> Vec<Vec<u8>> {
        drop(self.cores);
        self.sinks.iter().map(|sink| sink.0.lock().unwrap().clone()).collect()
    }
}

pub(crate) fn config(id: NodeId, rules: Arc<dyn Rules>) -> Config {
    Config {
        id,
        election_timeout_ticks_min: 10,
        election_timeout_ticks_max: 20,
        heartbeat_ticks: 2,
        pre_vote: true,
        check_quorum: true,
        read_mode: ReadMode::Index,
        append_entries_max: 8,
        append_bytes_max: 1 << 10,
        appends_in_flight_max: 4,
        append_entries_min: 2,
        seed: 7 + id,
        rules,
    }
}

fn journals(mutant: Option<Mutant>) -> Vec<Vec<u8>> {
    let mut trio = Trio::new(mutant);
    trio.live();
    trio.end()
}

fn replayed(bytes: &[u8], rules: UnderRules) -> Result<Replayed, JournalError> {
    replay_bytes(std::path::Path::new("n1-boot1.journal"), bytes, rules)
}

/// Parses a journal into its header and steps.
fn taken_apart(bytes: &[u8]) -> (Header, Vec<(Input, Output)>) {
    let path = std::path::Path::new("n1-boot1.journal");
    let (mut reader, header) = Reader::new(bytes, bytes.len() as u64, path).unwrap();
    let mut steps = Vec::new();
    while let Some(block) = reader.block().unwrap() {
        let (_, mut rest) = postcard::take_from_bytes::<u64>(&block).unwrap();
        while !rest.is_empty() {
            let (step, after) = postcard::take_from_bytes(rest).unwrap();
            steps.push(step);
            rest = after;
        }
    }
    (header, steps)
}

/// Builds a well-formed journal from arbitrary steps.
fn put_together(header: &Header, steps: &[(Input, Output)]) -> Vec<u8> {
    let sink = Sink::default();
    let mut recorder = Recorder::to(Box::new(sink.clone()));
    recorder.begin(header);
    for (input, output) in steps {
        recorder.input(input);
        recorder.output(output);
    }
    drop(recorder);
    sink.0.lock().unwrap().clone()
}

#[test]
fn a_journal_replays_deterministically() {
    for bytes in journals(None) {
        let one = replayed(&bytes, UnderRules::Recorded).unwrap();
        assert_eq!(one.divergence, None);
        assert_eq!(one.torn, None);
        assert!(one.steps > 50 && one.entries > 5, "{} steps, {} entries", one.steps, one.entries);
        assert_eq!(one.bytes, bytes.len() as u64);
        let other = replayed(&bytes, UnderRules::Of(None)).unwrap();
        assert_eq!(
            (one.steps, one.entries, one.divergence),
            (other.steps, other.entries, other.divergence)
        );
    }
    assert_eq!(journals(None), journals(None), "the same run produces the same bytes");
}

#[test]
fn a_journal_round_trips() {
    let bytes = journals(None).remove(0);
    let (header, steps) = taken_apart(&bytes);
    assert_eq!(put_together(&header, &steps), bytes);
    let written = |config: &Config| postcard::to_stdvec(config).unwrap();
    assert_eq!(written(&header.settings), written(&config(1, Arc::new(Paper))));
}

#[test]
fn a_changed_output_is_reported_at_its_step() {
    let bytes = journals(None).remove(0);
    let (header, steps) = taken_apart(&bytes);
    let mut changed = 0;
    for node_index in 0..steps.len() {
        let mut steps = steps.clone();
        match &mut steps[node_index].1 {
            Output::Ready(outline) => {
                match (&mut outline.committed, outline.messages.first_mut()) {
                    (Some(entries), _) => entries.hash ^= 1,
                    (None, Some(sent)) => sent.message.term += 1,
                    (None, None) => continue,
                }
            }
            Output::Acknowledges(answer) => *answer = !*answer,
            _ => continue,
        }
        let found = replayed(&put_together(&header, &steps), UnderRules::Recorded).unwrap();
        let divergence = found.divergence.expect("an output was changed");
        assert_eq!(divergence.step, node_index as u64 + 1, "{}", divergence.headline);
        assert!(!divergence.recorded.is_empty() && !divergence.replayed.is_empty());
        changed += 1;
    }
    assert!(changed > 10, "only {changed} outputs were changed");
}

#[test]
fn a_changed_entry_is_reported_at_its_first_use() {
    let bytes = journals(None).remove(0);
    let (header, mut steps) = taken_apart(&bytes);
    let node_index = steps.iter().position(|(input, _)| {
        matches!(input, Input::Propose(_))
            || matches!(input, Input::Step(Message { body: whitewater_raft::Body::Append { entries, .. }, .. })
                if entries.iter().any(|entry| matches!(entry.payload, whitewater_raft::Payload::Command(_))))
    });
    let node_index = node_index.expect("entries go through every node");
    match &mut steps[node_index].0 {
        Input::Propose(command) => *command = Arc::from(*b"wrong"),
        Input::Step(Message { body: whitewater_raft::Body::Append { entries, .. }, .. }) => {
            for entry in entries {
                entry.payload = whitewater_raft::Payload::Command(Arc::from(*b"wrong"));
            }
        }
        other => unreachable!("{other:?}"),
    }
    let found = replayed(&put_together(&header, &steps), UnderRules::Recorded).unwrap();
    let divergence = found.divergence.expect("an entry was changed");
    let (first, last) = (node_index as u64 + 1, node_index as u64 + 4);
    assert!((first..=last).contains(&divergence.step), "{divergence:?}, changed at {first}");
    assert!(divergence.headline.contains("hash"), "{}", divergence.headline);
}

#[test]
fn a_mutant_diverges_from_the_correct_rules() {
    for mutant in [Mutant::AckOnAppend, Mutant::LeaderLocalRead, Mutant::CommitOldTerm] {
        let found: Vec<_> = journals(Some(mutant))
            .iter()
            .filter_map(|bytes| {
                let as_recorded = replayed(bytes, UnderRules::Recorded).unwrap();
                assert_eq!(as_recorded.divergence, None, "{mutant} is repeatable");
                replayed(bytes, UnderRules::Of(None)).unwrap().divergence
            })
            .collect();
        assert!(!found.is_empty(), "{mutant} behaves like the correct core");
    }
    let clean = journals(None);
    let under =
        |bytes: &Vec<u8>| replayed(bytes, UnderRules::Of(Some(Mutant::AckOnAppend))).unwrap();
    let found = clean.iter().filter_map(|bytes| under(bytes).divergence).next().unwrap();
    assert_eq!(found.recorded, ["does not acknowledge it yet"]);
    assert_eq!(found.replayed, ["acknowledges it"]);
}

#[test]
fn a_journal_cut_anywhere_is_torn_or_refused_and_never_wrong() {
    let bytes = journals(None).remove(1);
    let whole = replayed(&bytes, UnderRules::Recorded).unwrap();
    let mut torn = 0;
    for length in 0..bytes.len() {
        match replayed(&bytes[..length], UnderRules::Recorded) {
            Ok(found) => {
                assert_eq!(found.divergence, None, "cut at {length}");
                assert!(found.steps < whole.steps, "cut at {length}");
                let left = found.torn.map_or(0, |torn| torn.bytes);
                assert_eq!(
                    found.torn.map_or(length as u64, |torn| torn.offset) + left,
                    length as u64
                );
                torn += u64::from(found.torn.is_some());
            }
            Err(JournalError::NotAJournal(_)) => assert_eq!(length, 0),
            Err(JournalError::NoHeader { offset, .. }) => assert_eq!(offset, length as u64),
            Err(other) => panic!("cut at {length}: {other}"),
        }
    }
    assert!(torn > 1_000, "only {torn} of {} cuts were torn tails", bytes.len());
}

#[test]
fn a_flipped_bit_anywhere_is_refused_with_its_place() {
    let bytes = journals(None).remove(2);
    for node_index in 0..bytes.len() {
        let mut bytes = bytes.clone();
        bytes[node_index] ^= 1 << (node_index % 8);
        match (node_index, replayed(&bytes, UnderRules::Recorded).map(|found| found.steps)) {
            (0..8, Err(JournalError::NotAJournal(_)))
            | (8..12, Err(JournalError::Version { .. })) => {}
            (12.., Err(JournalError::Damaged { offset, .. })) => {
                assert!(
                    offset <= node_index as u64,
                    "damage at {node_index} is reported at {offset}"
                );
            }
            (_, other) => panic!("bit flipped in byte {node_index}: {other:?}"),
        }
    }
}

#[test]
fn a_missing_block_and_a_strange_mutant_are_refused() {
    let (mut header, steps) = taken_apart(&journals(None)[0]);
    let whole = put_together(&header, &steps);
    let path = std::path::Path::new("n1-boot1.journal");
    let (mut reader, _) = Reader::new(&whole[..], whole.len() as u64, path).unwrap();
    let mut ends = vec![reader.offset as usize];
    while reader.block().unwrap().is_some() {
        ends.push(reader.offset as usize);
    }
    let hole = [&whole[..ends[2]], &whole[ends[3]..]].concat();
    let error = replayed(&hole, UnderRules::Recorded).unwrap_err().to_string();
    assert!(error.contains(" follows step ") && error.contains("damaged at byte"), "{error}");
    header.mutant = Some("no-such-bug".into());
    let strange = put_together(&header, &steps);
    let error = replayed(&strange, UnderRules::Recorded).unwrap_err();
    assert!(error.to_string().contains("no-such-bug") && error.is_usage(), "{error}");
    assert!(
        replayed(&strange, UnderRules::Of(None)).is_ok(),
        "explicit rules override the unknown mutant"
    );
}

#[test]
fn a_core_that_panics_is_a_difference() {
    let (header, mut steps) = taken_apart(&journals(None)[0]);
    steps.insert(3, (Input::Persisted(99), Output::Nothing));
    let found = replayed(&put_together(&header, &steps), UnderRules::Recorded).unwrap();
    let divergence = found.divergence.unwrap();
    assert_eq!(divergence.step, 4);
    assert!(divergence.headline.contains("persist 99 was never asked for"), "{divergence:?}");
}

#[test]
fn an_earlier_journal_is_never_overwritten() {
    let folder = tempfile::tempdir().unwrap();
    let path = path_of_boot(&folder.path().join("n1.journal"), 3);
    assert!(path.ends_with("n1-boot3.journal"));
    drop(Recorder::create(&path).unwrap());
    let error = Recorder::create(&path).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::AlreadyExists);
}

/// A sink that fails after a given number of bytes.
struct Full(usize);

impl Write for Full {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 = self.0.checked_sub(bytes.len()).ok_or(io::ErrorKind::StorageFull)?;
        Ok(bytes.len())
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn a_full_disk_is_reported() {
    let recorder = Some(Recorder::to(Box::new(Full(300))));
    let mut core = Core::new(config(1, Arc::new(Paper)), Restored::default(), 1, None, recorder);
    assert!(core.check_journal().is_ok());
    for _ in 0..100 {
        core.take(Input::Tick);
    }
    assert_eq!(core.check_journal().unwrap_err().kind(), io::ErrorKind::StorageFull);
}
