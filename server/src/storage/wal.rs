//! The write-ahead log, which stores the term, vote and entries in preallocated segment files.
//!
//! [`Wal::append`] only buffers in memory. [`Wal::flush`] writes the buffer as one frame and makes
//! it durable, so a plain `kill -9` loses unflushed data just as a power loss would. [`Wal::open`]
//! replays the log and makes it durable before the node relies on it. Each segment begins with the
//! term and vote, so earlier segments can be removed once a snapshot covers their entries.

use std::path::Path;
use std::sync::Arc;

use whitewater_raft::{Entry, HardState, Index, Membership, Payload, Persist, Position};

use super::{
    Recovered, StorageError, Syncing, TornTail, Volume, VolumeFile, skipped, sync_names, synced,
};

/// Options for writing the log and snapshots.
#[derive(Clone, Copy, Debug)]
pub struct WalOptions {
    node: u64,
    pub(crate) segment_bytes: usize,
    pub(crate) sync_names: Syncing,
    pub(crate) sync_files: Syncing,
    /// Whether to verify payload checksums. Only a mutant disables this.
    pub(crate) verify: bool,
}

impl WalOptions {
    /// Options for a node's log. Segments are preallocated to `segment_bytes`, so that a flush does
    /// not change the file size, which saves a quarter of the fsync time. Disable `fsync` only for
    /// benchmarks.
    pub const fn new(node: u64, segment_bytes: usize, fsync: bool) -> WalOptions {
        let syncing: Syncing = if fsync { synced } else { skipped };
        let (sync_names, sync_files) = (syncing, syncing);
        WalOptions { node, segment_bytes, sync_names, sync_files, verify: true }
    }
}

#[derive(Debug)]
pub(crate) struct Wal {
    volume: Arc<dyn Volume>,
    options: WalOptions,
    /// All segments in order; the last one is being written.
    segments: Vec<Segment>,
    tail: Tail,
    hard_state: HardState,
    /// The unflushed records. `pending_index` is the highest entry index among them.
    pending: Vec<u8>,
    pending_index: Index,
}

#[derive(Debug)]
struct Segment {
    number: u64,
    name: String,
    /// The highest entry index in the segment. It can be removed once a snapshot covers this.
    last_index: Index,
}

/// The file being written.
#[derive(Debug)]
struct Tail {
    file: Box<dyn VolumeFile>,
    /// The file offset of the next frame. `chain_position` is its position in the chain of frames.
    end: usize,
    chain_position: ChainPosition,
    capacity: usize,
}

impl Wal {
    /// Opens the log on `volume`, or creates one.
    pub(super) fn open(
        volume: &Arc<dyn Volume>,
        options: WalOptions,
    ) -> Result<(Wal, Recovered), StorageError> {
        let all = segment_names(&**volume)?;
        if all.is_empty() {
            let (at, mut payload) = (ChainPosition { sequence: 1, previous: 0 }, Vec::new());
            encode_hard_state(&mut payload, HardState::default());
            let (segment, tail) = start_segment(&**volume, options, 1, at, &payload)?;
            let recovered = Recovered::default();
            return Ok((Wal::of(volume, options, vec![segment], tail, &recovered), recovered));
        }
        let (reappeared, names) = all.split_at(reappeared_count(&all));
        let mut recovered = Recovered::default();
        let mut segments = Vec::new();
        let (mut chain_position, mut capacity, mut valid) = (None, 0, Vec::new());
        for (position, name) in names.iter().enumerate() {
            let is_last = position + 1 == names.len();
            let path = &volume.path(name);
            let mut bytes =
                volume.read(name).map_err(|e| StorageError::io("read wal segment", path, e))?;
            let header = check_header(path, &bytes, options.node, segments.last(), chain_position)?;
            let scan = scan(path, &bytes, header.at, (is_last, options.verify))?;
            let mut segment = Segment { number: header.number, name: name.clone(), last_index: 0 };
            for (offset, payload) in &scan.frames {
                replay(&mut recovered, &mut segment, payload)
                    .map_err(|why| StorageError::corrupt(path, *offset as u64, why))?;
            }
            if scan.torn_bytes > 0 {
                let (offset, bytes) = (scan.end as u64, scan.torn_bytes as u64);
                recovered.torn = Some(TornTail { segment: path.clone(), offset, bytes });
            }
            chain_position = Some(scan.next);
            let end = scan.end;
            capacity = bytes.len().max(end);
            bytes.resize(end, 0);
            valid = bytes;
            segments.push(segment);
        }
        let name = &names[names.len() - 1];
        let file = write_segment(&**volume, options, name, &valid, capacity)?;
        for name in reappeared {
            remove(&**volume, name)?;
        }
        let chain_position = chain_position.expect("there is at least one segment");
        let tail = Tail { file, end: valid.len(), chain_position, capacity };
        Ok((Wal::of(volume, options, segments, tail, &recovered), recovered))
    }

    fn of(
        volume: &Arc<dyn Volume>,
        options: WalOptions,
        segments: Vec<Segment>,
        tail: Tail,
        recovered: &Recovered,
    ) -> Wal {
        let (volume, hard_state) = (Arc::clone(volume), recovered.hard_state);
        Wal { volume, options, segments, tail, hard_state, pending: Vec::new(), pending_index: 0 }
    }

    /// Buffers the term, vote and entries of `persist` in memory.
    pub(crate) fn append(&mut self, persist: &Persist) {
        if let Some(meta) = &persist.snapshot {
            encode_reset(&mut self.pending, meta.last);
        }
        if let Some(state) = persist.hard_state {
            self.hard_state = state;
            encode_hard_state(&mut self.pending, state);
        }
        for entry in &persist.entries {
            encode_entry(&mut self.pending, entry);
        }
        let highest = persist.entries.last().map_or(0, |entry| entry.index);
        self.pending_index = self.pending_index.max(highest);
    }

    /// Leaves a gap of this many bytes before the next frame. Only a mutant does this.
    pub(crate) fn skip(&mut self, bytes: u64) {
        let bytes = usize::try_from(bytes).expect("a segment fits into memory");
        self.tail.end += bytes.next_multiple_of(8);
    }

    /// Records that a snapshot ending at `last` replaced the log.
    pub(super) fn reset(&mut self, last: Position) {
        encode_reset(&mut self.pending, last);
    }

    /// Writes the buffered records and makes them durable. After an error the log must not be
    /// written again, because the kernel may have dropped the dirty pages (Rebello et al., ATC
    /// 2020).
    pub(crate) fn flush(&mut self) -> Result<(), StorageError> {
        if self.pending.is_empty() {
            return Ok(());
        }
        if self.tail.end + frame_bytes(self.pending.len()) > self.tail.capacity {
            self.roll()?;
        } else {
            self.write()?;
        }
        let last = self.segments.last_mut().expect("a log has a segment");
        last.last_index = last.last_index.max(self.pending_index);
        self.pending.clear();
        self.pending_index = 0;
        Ok(())
    }

    fn write(&mut self) -> Result<(), StorageError> {
        let mut bytes = Vec::with_capacity(frame_bytes(self.pending.len()));
        let Tail { file, end, chain_position, .. } = &mut self.tail;
        let next = encode_frame(&mut bytes, *chain_position, &self.pending);
        let mut write = || {
            file.write_at(&bytes, *end as u64)?;
            (self.options.sync_files)(&mut || file.sync_data())
        };
        let name = &self.segments[self.segments.len() - 1].name;
        write().map_err(|e| StorageError::io("write wal segment", &self.volume.path(name), e))?;
        *end += bytes.len();
        *chain_position = next;
        Ok(())
    }

    /// Removes the segments whose entries are all at or before `index`.
    pub(crate) fn compact(&mut self, index: Index) -> Result<(), StorageError> {
        let covered = |segment: &Segment| segment.last_index <= index;
        let removable = self.segments.iter().take_while(|segment| covered(segment)).count();
        for segment in self.segments.drain(..removable.min(self.segments.len() - 1)) {
            remove(&*self.volume, &segment.name)?;
        }
        Ok(())
    }

    /// Starts a new segment. Its first frame includes the pending records, so that the term and
    /// vote do not become durable before their entries.
    fn roll(&mut self) -> Result<(), StorageError> {
        let number = self.segments.last().map_or(0, |last| last.number) + 1;
        let mut payload = Vec::new();
        encode_hard_state(&mut payload, self.hard_state);
        payload.extend_from_slice(&self.pending);
        let (segment, tail) =
            start_segment(&*self.volume, self.options, number, self.tail.chain_position, &payload)?;
        self.segments.push(segment);
        self.tail = tail;
        Ok(())
    }
}

/// Adds an entry, replacing all entries at or after its index.
fn push(
    entries: &mut Vec<Entry>,
    reset: Option<Position>,
    entry: Entry,
) -> Result<(), RecordError> {
    let last = entries.last().map(|last| last.index).or(reset.map(|reset| reset.index));
    if let Some(last) = last
        && entry.index > last + 1
    {
        return Err(RecordError::Gap { index: entry.index, last });
    }
    let first = entries.first().map_or(entry.index, |first| first.index);
    let keep = entry.index.saturating_sub(first);
    entries.truncate(usize::try_from(keep).expect("a log in memory"));
    entries.push(entry);
    Ok(())
}

/// Trims the log to follow a snapshot (Raft paper, section 7). If the log contains the snapshot's
/// last entry, the later entries are kept. Otherwise all entries are discarded, and the function
/// returns false so that the caller can record a reset.
pub(super) fn keep_after_snapshot(entries: &mut Vec<Entry>, last: Position) -> bool {
    let Some(first) = entries.first() else { return true };
    if first.index == last.index + 1 {
        return true;
    }
    match entries.iter().position(|entry| entry.position() == last) {
        Some(at) => drop(entries.drain(..=at)),
        None => {
            entries.clear();
            return false;
        }
    }
    true
}

fn check_header(
    path: &Path,
    bytes: &[u8],
    node: u64,
    before: Option<&Segment>,
    chain_position: Option<ChainPosition>,
) -> Result<SegmentHeader, StorageError> {
    let corrupt = |why: String| StorageError::corrupt(path, 0, why);
    let header =
        SegmentHeader::decode(bytes).ok_or_else(|| corrupt("its header is damaged".into()))?;
    if header.node != node {
        return Err(corrupt(format!(
            "it belongs to node {}, but this is node {node}",
            header.node
        )));
    }
    if let Some(before) = before
        && (header.number != before.number + 1 || Some(header.at) != chain_position)
    {
        return Err(corrupt(format!("it does not continue segment {}", before.number)));
    }
    Ok(header)
}

/// Creates a segment with its first frame. The file gets its final name once that is durable.
fn start_segment(
    volume: &dyn Volume,
    options: WalOptions,
    number: u64,
    at: ChainPosition,
    payload: &[u8],
) -> Result<(Segment, Tail), StorageError> {
    let name = format!("{number:016}.wal");
    let mut bytes = SegmentHeader { node: options.node, number, at }.encode();
    debug_assert_eq!(bytes.len(), SEGMENT_HEADER_BYTES);
    let chain_position = encode_frame(&mut bytes, at, payload);
    let capacity = options.segment_bytes.max(bytes.len());
    let file = write_segment(volume, options, &name, &bytes, capacity)?;
    let tail = Tail { file, end: bytes.len(), chain_position, capacity };
    Ok((Segment { number, name, last_index: 0 }, tail))
}

/// Writes or rewrites the last segment to a temporary file, syncs it and renames it.
///
/// The last segment is rewritten at every start, because readable data is not necessarily on disk.
/// A process killed between a write and its sync leaves the data in the page cache. After a failed
/// sync, the kernel may even mark unwritten pages as clean, so that no later sync writes them
/// (Rebello et al., ATC 2020). A node that acknowledged such an entry or vote would lose it in a
/// power failure. All pages of a new file are dirty, so its sync covers them all.
///
/// Earlier segments need no rewrite. The process that started the next segment had rewritten the
/// data that it found, and had synced its own writes or else exited.
fn write_segment(
    volume: &dyn Volume,
    options: WalOptions,
    name: &str,
    bytes: &[u8],
    capacity: usize,
) -> Result<Box<dyn VolumeFile>, StorageError> {
    let temporary = name.replace(".wal", ".tmp");
    let write = || {
        let mut file = volume.create(&temporary)?;
        file.allocate(capacity as u64)?;
        file.write_at(bytes, 0)?;
        (options.sync_files)(&mut || file.sync())?;
        volume.rename(&temporary, name)?;
        Ok(file)
    };
    let file = write().map_err(|e| StorageError::io("write wal segment", &volume.path(name), e))?;
    // This sync also covers the snapshot's rename, in case that was not durable either.
    sync_names(volume, options.sync_names)?;
    Ok(file)
}

/// The number of the oldest segment, or `None` if there is no log.
pub(super) fn first_segment(volume: &dyn Volume) -> Result<Option<u64>, StorageError> {
    let names = segment_names(volume)?;
    Ok(names.get(reappeared_count(&names)).and_then(|name| number_of(name)))
}

fn number_of(name: &str) -> Option<u64> {
    name.split('.').next()?.parse().ok()
}

/// The number of leading segments that are not part of the log, namely those before the last gap in
/// the numbering. Segments are removed oldest first, so such a file was removed but reappeared,
/// because the directory sync was missing or failed.
fn reappeared_count(names: &[String]) -> usize {
    let follows = |pair: &[String]| number_of(&pair[0]).map(|it| it + 1) == number_of(&pair[1]);
    names.windows(2).rposition(|pair| !follows(pair)).map_or(0, |at| at + 1)
}

fn remove(volume: &dyn Volume, name: &str) -> Result<(), StorageError> {
    volume.remove(name).map_err(|e| StorageError::io("remove wal segment", &volume.path(name), e))
}

/// The segment names in order. Removes temporary files left by a crash.
fn segment_names(volume: &dyn Volume) -> Result<Vec<String>, StorageError> {
    let list = || {
        let mut names = Vec::new();
        for name in volume.names()? {
            let Some((stem, extension)) = name.split_once('.') else { continue };
            let is_segment = stem.len() == 16 && stem.bytes().all(|byte| byte.is_ascii_digit());
            match extension {
                "wal" if is_segment => names.push(name),
                "tmp" if is_segment => volume.remove(&name)?,
                _ => {}
            }
        }
        names.sort();
        Ok(names)
    };
    list().map_err(|source| StorageError::io("list", &volume.path(""), source))
}

// The format of a segment file, and recovery from a damaged one.
//
// ```text
// segment  magic "WWWAL001" | node u64 | number u64 | sequence u64 | previous u32 | crc u32
//          frame frame frame … zeros up to the preallocated size
// frame    mark u32 | previous u32 | length u64 | sequence u64 | payload crc u32 | header crc u32
//          payload, padded with zeros to a multiple of 8
// ```
//
// Integers are little-endian and checksums are CRC-32. `sequence` numbers the frames across all
// segments. `previous` repeats the header checksum of the preceding frame, so a frame is only valid
// at its original position. One flush writes one frame, so a crash can tear at most one frame.
// [`scan`] therefore applies these rules:
//
// - A bad frame with no valid frame after it was never acknowledged. It is a torn tail and is
//   truncated.
// - A bad frame followed by a valid one was acknowledged. It is corruption and is rejected.
//
// This layer does not interpret payloads.

/// The first bytes of every segment; the digits are the format's version.
const MAGIC: &[u8; 8] = b"WWWAL001";
/// The first bytes of every frame ("FRAM"), so that scanning for a later frame is cheap.
const MARK: u32 = 0x4d41_5246;
pub(super) const SEGMENT_HEADER_BYTES: usize = 40;
pub(super) const FRAME_HEADER_BYTES: usize = 32;

/// The header of a segment file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SegmentHeader {
    pub(super) node: u64,
    /// The segment number, starting at 1.
    pub(super) number: u64,
    /// The chain position of its first frame.
    pub(super) at: ChainPosition,
}

/// A position in the chain of frames.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ChainPosition {
    pub(super) sequence: u64,
    /// The header checksum of the preceding frame.
    pub(super) previous: u32,
}

impl SegmentHeader {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(SEGMENT_HEADER_BYTES);
        bytes.extend_from_slice(MAGIC);
        bytes.extend_from_slice(&self.node.to_le_bytes());
        bytes.extend_from_slice(&self.number.to_le_bytes());
        bytes.extend_from_slice(&self.at.sequence.to_le_bytes());
        bytes.extend_from_slice(&self.at.previous.to_le_bytes());
        let crc = crc32fast::hash(&bytes);
        bytes.extend_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Parses a header. `None` if it is invalid.
    pub(super) fn decode(bytes: &[u8]) -> Option<SegmentHeader> {
        let header = bytes.get(..SEGMENT_HEADER_BYTES)?;
        let valid = header[..8] == *MAGIC && u32_at(header, 36) == crc32fast::hash(&header[..36]);
        valid.then(|| SegmentHeader {
            node: u64_at(header, 8),
            number: u64_at(header, 16),
            at: ChainPosition { sequence: u64_at(header, 24), previous: u32_at(header, 32) },
        })
    }
}

/// Appends a frame to `out` and returns the position of the next one.
pub(super) fn encode_frame(out: &mut Vec<u8>, at: ChainPosition, payload: &[u8]) -> ChainPosition {
    let start = out.len();
    out.extend_from_slice(&MARK.to_le_bytes());
    out.extend_from_slice(&at.previous.to_le_bytes());
    out.extend_from_slice(&(payload.len() as u64).to_le_bytes());
    out.extend_from_slice(&at.sequence.to_le_bytes());
    out.extend_from_slice(&crc32fast::hash(payload).to_le_bytes());
    let crc = crc32fast::hash(&out[start..]);
    out.extend_from_slice(&crc.to_le_bytes());
    out.extend_from_slice(payload);
    out.resize(start + frame_bytes(payload.len()), 0);
    ChainPosition { sequence: at.sequence + 1, previous: crc }
}

/// The size of a frame with a payload of this length.
pub(super) fn frame_bytes(payload: usize) -> usize {
    (FRAME_HEADER_BYTES + payload).next_multiple_of(8)
}

/// The result of scanning a segment.
#[derive(Debug)]
pub(super) struct Scan<'a> {
    /// Offset and payload of every valid frame.
    pub(super) frames: Vec<(usize, &'a [u8])>,
    /// The chain position of the next frame.
    pub(super) next: ChainPosition,
    /// The file offset of the next frame.
    pub(super) end: usize,
    /// The size of the torn tail after `end`, or 0 if there is none.
    pub(super) torn_bytes: usize,
}

/// Scans a segment whose first frame has the chain position `at`.
///
/// Fails if a damaged frame cannot be a torn tail. That is the case if a valid frame follows it, if
/// it is the first frame (which is durable before the file is renamed), or if this is not the last
/// segment.
pub(super) fn scan<'a>(
    path: &Path,
    bytes: &'a [u8],
    at: ChainPosition,
    (is_last, verify): (bool, bool),
) -> Result<Scan<'a>, StorageError> {
    let mut frames = Vec::new();
    let mut next = at;
    let mut end = SEGMENT_HEADER_BYTES;
    while let Some((payload, after)) = frame_at(bytes, end, next, verify) {
        frames.push((end, payload));
        end += frame_bytes(payload.len());
        next = after;
    }
    let tail = bytes.get(end..).unwrap_or_default();
    let torn_bytes = written_bytes(tail);
    let corrupt = |why: String| StorageError::corrupt(path, end as u64, why);
    if frames.is_empty() {
        return Err(corrupt("its first frame is damaged".into()));
    }
    if torn_bytes > 0 && !is_last {
        return Err(corrupt("a frame is damaged, and a later segment exists".into()));
    }
    if torn_bytes > 0
        && let Some(later) = later_frame(bytes, end)
    {
        return Err(corrupt(format!(
            "a frame is damaged, and a valid one follows at byte {later}"
        )));
    }
    Ok(Scan { frames, next, end, torn_bytes })
}

/// The length without trailing zeros. Most of a segment is zeros, so they are skipped in blocks.
/// Scanning byte by byte would double the restart time.
fn written_bytes(bytes: &[u8]) -> usize {
    const ZEROS: [u8; 4_096] = [0; 4_096];
    let mut end = bytes.len();
    for block in bytes.rchunks(ZEROS.len()) {
        let start = end - block.len();
        if *block != ZEROS[..block.len()] {
            let last = block.iter().rposition(|byte| *byte != 0);
            return start + last.map_or(0, |last| last + 1);
        }
        end = start;
    }
    0
}

/// The payload of the frame at `offset` and the next position, if the frame is valid and has the
/// position `at`.
fn frame_at(
    bytes: &[u8],
    offset: usize,
    at: ChainPosition,
    verify: bool,
) -> Option<(&[u8], ChainPosition)> {
    let header = valid_header(bytes, offset)?;
    if u32_at(header, 4) != at.previous || u64_at(header, 16) != at.sequence {
        return None;
    }
    let length = usize::try_from(u64_at(header, 8)).ok()?;
    let start = offset + FRAME_HEADER_BYTES;
    let payload = bytes.get(start..start.checked_add(length)?)?;
    let valid = !verify || u32_at(header, 24) == crc32fast::hash(payload);
    valid.then(|| {
        (payload, ChainPosition { sequence: at.sequence + 1, previous: u32_at(header, 28) })
    })
}

/// Finds a valid frame header after the damaged frame at `offset`, which proves that the damaged
/// frame was once complete. If the damaged frame's own header is valid, its payload is skipped,
/// because a client's value could look like a frame.
fn later_frame(bytes: &[u8], offset: usize) -> Option<usize> {
    let own_length = valid_header(bytes, offset).map_or(0, |header| u64_at(header, 8));
    let start = match usize::try_from(own_length) {
        Ok(length) if length < bytes.len() => offset + frame_bytes(length).max(8),
        _ => bytes.len(),
    };
    (start..bytes.len()).step_by(8).find(|&offset| valid_header(bytes, offset).is_some())
}

fn valid_header(bytes: &[u8], offset: usize) -> Option<&[u8]> {
    let header = bytes.get(offset..offset.checked_add(FRAME_HEADER_BYTES)?)?;
    let valid = u32_at(header, 0) == MARK && u32_at(header, 28) == crc32fast::hash(&header[..28]);
    valid.then_some(header)
}

fn u32_at(bytes: &[u8], offset: usize) -> u32 {
    u32::from_le_bytes(bytes[offset..offset + 4].try_into().expect("four bytes"))
}

fn u64_at(bytes: &[u8], offset: usize) -> u64 {
    u64::from_le_bytes(bytes[offset..offset + 8].try_into().expect("eight bytes"))
}

// The payload of a frame: the records of one flush, in order.
//
// ```text
// hard state  1 | term u64 | vote u64 (0: none)
// entry       2 | index u64 | term u64 | kind u8 | length u32 | payload
// reset       3 | index u64 | term u64
// ```
//
// An entry at index `i` implicitly removes all entries from `i` on, so a truncation and its append
// are atomic. A reset records that a leader's snapshot replaced the log. The term and vote share
// one record, so that a crash cannot keep one and lose the other.

const HARD_STATE: u8 = 1;
const ENTRY: u8 = 2;
const RESET: u8 = 3;

const NOOP: u8 = 0;
const COMMAND: u8 = 1;
const MEMBERSHIP: u8 = 2;

pub(super) fn encode_hard_state(out: &mut Vec<u8>, state: HardState) {
    out.push(HARD_STATE);
    out.extend_from_slice(&state.term.to_le_bytes());
    out.extend_from_slice(&state.vote.unwrap_or(0).to_le_bytes());
}

pub(super) fn encode_reset(out: &mut Vec<u8>, position: Position) {
    out.push(RESET);
    out.extend_from_slice(&position.index.to_le_bytes());
    out.extend_from_slice(&position.term.to_le_bytes());
}

pub(crate) fn encode_entry(out: &mut Vec<u8>, entry: &Entry) {
    out.push(ENTRY);
    out.extend_from_slice(&entry.index.to_le_bytes());
    out.extend_from_slice(&entry.term.to_le_bytes());
    match &entry.payload {
        Payload::Noop => encode_payload(out, NOOP, &[]),
        Payload::Command(bytes) => encode_payload(out, COMMAND, bytes),
        Payload::Membership(membership) => {
            let bytes =
                postcard::to_stdvec(membership).expect("encoding into a vector cannot fail");
            encode_payload(out, MEMBERSHIP, &bytes);
        }
    }
}

fn encode_payload(out: &mut Vec<u8>, kind: u8, bytes: &[u8]) {
    let length = u32::try_from(bytes.len()).expect("an entry's size is limited far below 4 GiB");
    out.push(kind);
    out.extend_from_slice(&length.to_le_bytes());
    out.extend_from_slice(bytes);
}

/// Applies the records of a payload to the recovered state. The checksum was valid, so a decoding
/// error means an incompatible format.
fn replay(
    recovered: &mut Recovered,
    segment: &mut Segment,
    mut payload: &[u8],
) -> Result<(), RecordError> {
    let bytes = &mut payload;
    while !bytes.is_empty() {
        match take::<1>(bytes)?[0] {
            HARD_STATE => {
                let term = take_u64(bytes)?;
                let vote = Some(take_u64(bytes)?).filter(|vote| *vote != 0);
                recovered.hard_state = HardState { term, vote };
            }
            RESET => {
                let (index, term) = (take_u64(bytes)?, take_u64(bytes)?);
                recovered.reset = Some(Position { index, term });
                recovered.entries.clear();
            }
            ENTRY => {
                let (index, term) = (take_u64(bytes)?, take_u64(bytes)?);
                let kind = take::<1>(bytes)?[0];
                let length = u32::from_le_bytes(take(bytes)?) as usize;
                let (own, rest) =
                    bytes.split_at_checked(length).ok_or(RecordError::TruncatedEntry)?;
                *bytes = rest;
                segment.last_index = segment.last_index.max(index);
                let entry = Entry { index, term, payload: decode_payload(kind, own)? };
                push(&mut recovered.entries, recovered.reset, entry)?;
            }
            other => {
                return Err(RecordError::UnknownRecordType(other));
            }
        }
    }
    Ok(())
}

fn decode_payload(kind: u8, bytes: &[u8]) -> Result<Payload, RecordError> {
    match kind {
        NOOP => Ok(Payload::Noop),
        COMMAND => Ok(Payload::Command(Arc::from(bytes))),
        MEMBERSHIP => postcard::from_bytes::<Membership>(bytes)
            .map(Payload::Membership)
            .map_err(RecordError::Membership),
        other => Err(RecordError::UnknownEntryKind(other)),
    }
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Result<[u8; N], RecordError> {
    let (head, rest) = bytes.split_first_chunk::<N>().ok_or(RecordError::TruncatedRecord)?;
    *bytes = rest;
    Ok(*head)
}

fn take_u64(bytes: &mut &[u8]) -> Result<u64, RecordError> {
    Ok(u64::from_le_bytes(take(bytes)?))
}

/// Why the records in a frame with a valid checksum cannot be replayed.
#[derive(Debug, thiserror::Error)]
enum RecordError {
    #[error("a record is truncated")]
    TruncatedRecord,
    #[error("an entry is truncated")]
    TruncatedEntry,
    #[error("a record of unknown type {0}; was it written by a newer build?")]
    UnknownRecordType(u8),
    #[error("an entry of unknown kind {0}; was it written by a newer build?")]
    UnknownEntryKind(u8),
    #[error("a membership that cannot be read: {0}")]
    Membership(postcard::Error),
    #[error("entry {index} follows entry {last}")]
    Gap { index: Index, last: Index },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_record_survives_its_encoding() {
        let membership =
            Membership { voters: [1, 2].into(), learners: [3].into(), ..Membership::default() };
        let payloads = [
            Payload::Noop,
            Payload::Command(Arc::from(&b"abc"[..])),
            Payload::Membership(membership),
        ];
        let state = HardState { term: 3, vote: Some(2) };
        let position = Position { index: 9, term: 2 };
        let (mut bytes, mut entries) = (Vec::new(), Vec::new());
        encode_hard_state(&mut bytes, state);
        encode_reset(&mut bytes, position);
        for (index, payload) in (10..).zip(payloads) {
            entries.push(Entry { index, term: 3, payload });
            encode_entry(&mut bytes, &entries[entries.len() - 1]);
        }
        let read = |bytes: &[u8]| {
            let mut recovered = Recovered::default();
            let mut segment = Segment { number: 1, name: String::new(), last_index: 0 };
            replay(&mut recovered, &mut segment, bytes).map(|()| (recovered, segment.last_index))
        };
        let (recovered, last_index) = read(&bytes).unwrap();
        assert_eq!((recovered.hard_state, recovered.reset), (state, Some(position)));
        assert_eq!((recovered.entries, last_index), (entries, 12));
        assert!(read(&bytes[..bytes.len() - 1]).unwrap_err().to_string().contains("truncated"));
        assert!(read(&[9]).unwrap_err().to_string().contains("unknown type 9"));
    }
}
