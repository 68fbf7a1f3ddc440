//! Sends and receives snapshots in chunks (Raft paper, section 7), for both gRPC and the simulator.
//!
//! A sender has one chunk in flight at a time. The receiver buffers chunks in memory until the last
//! one. It answers an out-of-order chunk with the offset that it expects, so the sender can resume
//! after a lost reply. The assembled snapshot is decoded once before the core sees it, so corrupt
//! data cannot replace the state.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use whitewater_raft::{NodeId, Paper, Rules, SnapshotMeta, Term};

use crate::command::DecodeError;
use crate::machine::Machine;

/// The maximum number of retries per transfer. After that, the leader's core starts a new one.
const RETRIES_MAX: u32 = 1;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chunk {
    /// The byte offset within the snapshot.
    pub offset: u64,
    pub data: Bytes,
    /// The CRC-32 of `data`.
    pub crc: u32,
    pub is_last: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum ChunkError {
    #[error("the snapshot chunk at offset {0} has a wrong checksum")]
    Damaged(u64),
    /// The assembled chunks are not a valid snapshot.
    #[error(transparent)]
    Unreadable(#[from] DecodeError),
}

/// The result of receiving a chunk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Received {
    /// Whether the chunk had the expected offset.
    pub is_in_order: bool,
    pub next_offset: u64,
    /// The whole snapshot, after its last chunk.
    pub complete: Option<Bytes>,
}

/// The snapshots that this node is receiving, at most one from each peer.
#[derive(Debug)]
pub struct Incoming {
    partial: BTreeMap<NodeId, Partial>,
    rules: Arc<dyn Rules>,
}

#[derive(Debug)]
struct Partial {
    meta: SnapshotMeta,
    term: Term,
    data: BytesMut,
}

impl Default for Incoming {
    fn default() -> Self {
        Self::new(Arc::new(Paper))
    }
}

impl Incoming {
    /// Creates a receiver with no transfers in progress.
    pub fn new(rules: Arc<dyn Rules>) -> Self {
        Self { partial: BTreeMap::new(), rules }
    }

    /// Accepts a chunk that `from` sent as the leader of `term`. Discards any partial data from a
    /// different snapshot or term.
    pub fn receive(
        &mut self,
        from: NodeId,
        term: Term,
        meta: &SnapshotMeta,
        chunk: &Chunk,
    ) -> Result<Received, ChunkError> {
        if crc32fast::hash(&chunk.data) != chunk.crc {
            return Err(ChunkError::Damaged(chunk.offset));
        }
        // A deposed leader will not finish its transfer.
        self.partial.retain(|_, partial| partial.term >= term);
        let partial = self.partial.entry(from).or_insert_with(|| Partial::new(meta, term));
        if partial.meta != *meta || partial.term != term {
            *partial = Partial::new(meta, term);
        }
        let next_offset = partial.data.len() as u64;
        if !self.rules.joins_chunk(chunk.offset, next_offset) {
            return Ok(Received { is_in_order: false, next_offset, complete: None });
        }
        partial.data.extend_from_slice(&chunk.data);
        let next_offset = partial.data.len() as u64;
        if !chunk.is_last {
            return Ok(Received { is_in_order: true, next_offset, complete: None });
        }
        let whole = self.partial.remove(&from).map(|partial| partial.data.freeze());
        let whole = whole.unwrap_or_default();
        if self.rules.reads_received() {
            Machine::default().load(&whole)?;
        }
        Ok(Received { is_in_order: true, next_offset, complete: Some(whole) })
    }
}

impl Partial {
    fn new(meta: &SnapshotMeta, term: Term) -> Partial {
        Partial { meta: meta.clone(), term, data: BytesMut::new() }
    }
}

/// A snapshot being sent to a peer.
#[derive(Clone, Debug)]
pub struct Outgoing {
    data: Bytes,
    chunk_bytes: usize,
    offset: usize,
    retries: u32,
}

impl Outgoing {
    /// Starts a transfer at offset 0.
    pub fn new(data: Bytes, chunk_bytes: usize) -> Outgoing {
        Outgoing { data, chunk_bytes, offset: 0, retries: 0 }
    }

    /// The next chunk to send.
    pub fn chunk(&self) -> Chunk {
        let end = self.data.len().min(self.offset + self.chunk_bytes);
        let data = self.data.slice(self.offset..end);
        let crc = crc32fast::hash(&data);
        Chunk { offset: self.offset as u64, data, crc, is_last: end == self.data.len() }
    }

    /// Handles the receiver's reply and continues at `next_offset`. Returns false if the transfer
    /// should be abandoned.
    #[must_use]
    pub fn answered(&mut self, is_in_order: bool, next_offset: u64) -> bool {
        self.offset = usize::try_from(next_offset).unwrap_or(0).min(self.data.len());
        if is_in_order { true } else { self.failed() }
    }

    /// Handles a missing reply. Returns false if the transfer should be abandoned.
    #[must_use]
    pub fn failed(&mut self) -> bool {
        self.retries += 1;
        self.retries <= RETRIES_MAX
    }

    /// The number of bytes that the receiver has confirmed.
    pub fn offset(&self) -> usize {
        self.offset
    }
}

#[cfg(test)]
mod tests {
    use whitewater_raft::{Chain, Membership, Position};

    use super::*;

    fn meta(index: u64) -> SnapshotMeta {
        let last = Position { index, term: 1 };
        SnapshotMeta { last, chain: Chain(1), membership: Membership::default() }
    }

    fn chunk(data: &[u8], range: std::ops::Range<usize>) -> Chunk {
        let piece = Bytes::copy_from_slice(&data[range.clone()]);
        Chunk {
            offset: range.start as u64,
            crc: crc32fast::hash(&piece),
            data: piece,
            is_last: range.end == data.len(),
        }
    }

    fn in_order(next_offset: u64) -> Received {
        Received { is_in_order: true, next_offset, complete: None }
    }

    #[test]
    fn chunks_are_put_together_in_order() {
        let data = Machine::default().save();
        let mut incoming = Incoming::default();
        let first = incoming.receive(1, 1, &meta(5), &chunk(&data, 0..2)).unwrap();
        assert_eq!(first, in_order(2));
        let repeated = incoming.receive(1, 1, &meta(5), &chunk(&data, 0..2)).unwrap();
        assert_eq!(repeated, Received { is_in_order: false, ..in_order(2) });
        let last = incoming.receive(1, 1, &meta(5), &chunk(&data, 2..data.len())).unwrap();
        assert_eq!(last.complete, Some(data));
    }

    #[test]
    fn a_new_snapshot_term_or_sender_restarts_and_corruption_is_rejected() {
        let data = Machine::default().save();
        let mut incoming = Incoming::default();
        incoming.receive(1, 1, &meta(5), &chunk(&data, 0..2)).unwrap();
        let later_part = chunk(&data, 2..3);
        let nothing_yet = Received { is_in_order: false, ..in_order(0) };
        assert_eq!(incoming.receive(2, 1, &meta(5), &later_part).unwrap(), nothing_yet);
        assert_eq!(incoming.receive(1, 2, &meta(5), &later_part).unwrap(), nothing_yet);
        assert_eq!(incoming.partial.len(), 1, "a deposed leader's partial snapshot is dropped");
        assert_eq!(incoming.receive(1, 2, &meta(6), &later_part).unwrap(), nothing_yet);
        assert_eq!(incoming.receive(1, 2, &meta(6), &chunk(&data, 0..1)).unwrap(), in_order(1));
        let mut damaged = chunk(&data, 1..2);
        damaged.crc ^= 1;
        assert!(incoming.receive(1, 2, &meta(6), &damaged).is_err());
        assert!(incoming.receive(3, 2, &meta(6), &chunk(b"\x09", 0..1)).is_err());
    }

    /// The ways in which a network can treat a chunk and its reply.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    enum Delivery {
        Arrives,
        ArrivesTwice,
        IsLost,
        AnswerIsLost,
        ReceiverRestarts,
    }

    /// Tries every combination of fates. A completed transfer must always yield the original
    /// snapshot.
    #[test]
    fn a_snapshot_arrives_intact_or_is_abandoned() {
        use Delivery::{AnswerIsLost, Arrives, ArrivesTwice, IsLost, ReceiverRestarts};
        const DELIVERIES: [Delivery; 5] =
            [Arrives, ArrivesTwice, IsLost, AnswerIsLost, ReceiverRestarts];
        let data = Machine::default().save();
        let chunk_bytes = data.len().div_ceil(3);
        let (mut arrived, mut given_up) = (0, 0);
        for case in 0..DELIVERIES.len().pow(5) {
            let delivery_of =
                |number: u32| DELIVERIES[case / DELIVERIES.len().pow(number) % DELIVERIES.len()];
            let (mut outgoing, mut incoming) =
                (Outgoing::new(data.clone(), chunk_bytes), Incoming::default());
            let mut is_whole = false;
            for number in 0.. {
                let delivery = if number < 5 { delivery_of(number) } else { Arrives };
                if delivery == ReceiverRestarts {
                    incoming = Incoming::default();
                }
                let mut answer = None;
                let deliveries = [0, 1, 2][match delivery {
                    IsLost => 0,
                    ArrivesTwice => 2,
                    _ => 1,
                }];
                let chunk = outgoing.chunk();
                for _ in 0..deliveries {
                    let received = incoming.receive(1, 1, &meta(5), &chunk).unwrap();
                    if let Some(whole) = &received.complete {
                        assert_eq!(*whole, data, "case {case}");
                        is_whole = true;
                    }
                    answer = answer.or(Some(received));
                }
                let answer = answer.filter(|_| delivery != AnswerIsLost);
                if answer.as_ref().is_some_and(|answer| answer.complete.is_some()) {
                    arrived += 1;
                    break;
                }
                let goes_on = match answer {
                    Some(answer) => outgoing.answered(answer.is_in_order, answer.next_offset),
                    None => outgoing.failed(),
                };
                if !goes_on {
                    given_up += 1;
                    break;
                }
                assert!(number < 20, "case {case} does not end");
            }
            let is_lossless =
                (0..5).all(|number| matches!(delivery_of(number), Arrives | ArrivesTwice));
            assert!(is_whole || !is_lossless, "case {case}");
        }
        assert!(arrived > 100 && given_up > 100, "{arrived} arrived, {given_up} were given up");
    }
}
