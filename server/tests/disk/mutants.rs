//! Direct tests of the storage mutants that simulated runs rarely find. Each must recover the wrong
//! state after a crash.

use std::sync::Arc;

use whitewater_raft::{Entry, HardState, Payload, Persist, ReadMode};
use whitewater_server::Mutant;
use whitewater_server::mutants::CATALOGUE;
use whitewater_server::storage::{Disk, FileDisk, Recovered, StorageError, WalOptions};

use crate::memory::Memory;
use crate::recovery::{damaged, written_bytes};

type Opened = (Box<dyn Disk>, Recovered);

fn open(mutant: Option<Mutant>, volume: &Memory) -> Result<Opened, StorageError> {
    let disk = FileDisk::on(Arc::new(volume.clone()), WalOptions::new(1, 1_024, true));
    let mut disk = Mutant::disk(mutant, disk);
    let recovered = disk.recover()?;
    Ok((disk, recovered))
}

fn entry(index: u64) -> Entry {
    Entry { index, term: 1, payload: Payload::Command(vec![1; 100].into()) }
}

/// Writes one entry and a vote.
fn write(mutant: Option<Mutant>, volume: &Memory) {
    let (mut disk, _) = open(mutant, volume).unwrap();
    let hard_state = Some(HardState { term: 3, vote: Some(2) });
    let persist = Persist { number: 0, hard_state, entries: vec![entry(1)], snapshot: None };
    disk.append(&persist).unwrap();
    disk.flush().unwrap();
}

/// A volume with an entry and a vote, damaged near the end of the written data.
fn written_and_damaged(damage: impl FnOnce(&mut Vec<u8>, usize)) -> Memory {
    let volume = Memory::default();
    write(None, &volume);
    let name = volume.with_extension("wal").pop().unwrap();
    damaged(&volume.files(), &name, |content| {
        let end = written_bytes(content);
        damage(content, end);
    })
}

#[test]
fn torn_tail_fatal_rejects_a_torn_tail() {
    let volume = written_and_damaged(|content, end| content.truncate(end - 20));
    for _ in 0..2 {
        assert!(open(Some(Mutant::TornTailFatal), &volume).is_err());
    }
    assert!(open(None, &volume).unwrap().1.torn.is_some());
}

#[test]
fn torn_tail_kept_writes_after_the_damage() {
    let volume = written_and_damaged(|content, end| content[end - 20..].fill(0));
    write(Some(Mutant::TornTailKept), &volume);
    let error = open(None, &volume).err().unwrap().to_string();
    assert!(error.contains("a frame is damaged, and a valid one follows"), "{error}");
}

#[test]
fn checksum_ignored_takes_another_value_for_the_one_that_was_written() {
    let found = |mutant| {
        let volume = written_and_damaged(|content, end| content[end - 1] = 2);
        open(mutant, &volume).unwrap().1.entries
    };
    assert_eq!(found(None), [], "no frame follows, so it may be a torn tail");
    let taken = found(Some(Mutant::ChecksumIgnored));
    assert!(taken.len() == 1 && taken != [entry(1)], "{taken:?}");
}

#[test]
fn only_the_lease_mutants_change_how_reads_are_served() {
    for spec in &CATALOGUE {
        let mode = Mutant::read_mode(Some(spec.mutant), ReadMode::Log);
        let expected =
            if spec.name.starts_with("lease-") { ReadMode::Lease } else { ReadMode::Log };
        assert_eq!(mode, expected, "{}", spec.name);
    }
}
