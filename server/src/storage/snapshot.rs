//! Snapshot files, each of which holds the whole state machine at one index.
//!
//! ```text
//! snapshot-INDEX-TERM.snap   magic "WWSNAP01" | meta length u32 | data length u64 | crc u32 | meta | data
//! ```
//!
//! The checksum covers all other bytes. A file is renamed to its final name once its contents are
//! durable, and the directory is synced before the save completes. A `.snap` file is therefore
//! always complete, and any damage in it is rejected as corruption. `.tmp` files are left over from
//! a crash.

use bytes::Bytes;
use whitewater_raft::{Index, SnapshotMeta};

use super::{StorageError, Volume, WalOptions, sync_names};

const MAGIC: &[u8; 8] = b"WWSNAP01";
const HEADER_BYTES: usize = 24;

/// Writes a snapshot durably, then removes the older ones.
pub(crate) fn save(
    volume: &dyn Volume,
    meta: &SnapshotMeta,
    data: &[u8],
    options: WalOptions,
) -> Result<(), StorageError> {
    let name = name_of(meta);
    let temporary = format!("{}.tmp", stem_of(meta));
    let bytes = header(meta, data);
    let write = || {
        let mut file = volume.create(&temporary)?;
        file.write_at(&bytes, 0)?;
        file.write_at(data, bytes.len() as u64)?;
        (options.sync_files)(&mut || file.sync())?;
        volume.rename(&temporary, &name)
    };
    write().map_err(|source| StorageError::io("write snapshot", &volume.path(&name), source))?;
    sync_names(volume, options.sync_names)?;
    remove_older(volume, meta.last.index)
}

/// Loads the newest snapshot, if there is one, and removes partly written files.
///
/// The snapshot is rewritten at every start, like the end of the log, because its directory entry
/// may exist only in the page cache. The previous process may have been killed before it synced the
/// directory, or that sync may have failed. After a failed sync, no later sync is guaranteed to
/// persist the entry.
pub(crate) fn load(
    volume: &dyn Volume,
    options: WalOptions,
) -> Result<Option<(SnapshotMeta, Bytes)>, StorageError> {
    for (_, leftover) in files(volume, "tmp")? {
        remove(volume, &leftover)?;
    }
    let Some((_, name)) = files(volume, "snap")?.pop() else { return Ok(None) };
    let path = &volume.path(&name);
    let bytes = volume.read(&name).map_err(|e| StorageError::io("read snapshot", path, e))?;
    let (meta, data_offset) = decode(&bytes)
        .map_err(|error| StorageError::corrupt(path, error.offset() as u64, error))?;
    let data = Bytes::from(bytes).slice(data_offset..);
    save(volume, &meta, &data, options)?;
    Ok(Some((meta, data)))
}

pub(crate) fn name_of(meta: &SnapshotMeta) -> String {
    format!("{}.snap", stem_of(meta))
}

fn stem_of(meta: &SnapshotMeta) -> String {
    format!("snapshot-{:016}-{}", meta.last.index, meta.last.term)
}

/// The bytes that precede the data: the fixed header and the metadata.
pub(crate) fn header(meta: &SnapshotMeta, data: &[u8]) -> Vec<u8> {
    let meta = postcard::to_stdvec(meta).expect("encoding into a vector cannot fail");
    let mut bytes = Vec::with_capacity(HEADER_BYTES + meta.len());
    bytes.extend_from_slice(MAGIC);
    bytes.extend_from_slice(
        &u32::try_from(meta.len()).expect("the metadata is small").to_le_bytes(),
    );
    bytes.extend_from_slice(&(data.len() as u64).to_le_bytes());
    let crc = checksum(&bytes, &meta, data);
    bytes.extend_from_slice(&crc.to_le_bytes());
    bytes.extend_from_slice(&meta);
    bytes
}

fn checksum(lengths: &[u8], meta: &[u8], data: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    for part in [lengths, meta, data] {
        hasher.update(part);
    }
    hasher.finalize()
}

/// Parses a snapshot file into its metadata and the offset of its data.
fn decode(bytes: &[u8]) -> Result<(SnapshotMeta, usize), SnapshotFileError> {
    let header =
        bytes.get(..HEADER_BYTES).ok_or(SnapshotFileError::Truncated { length: bytes.len() })?;
    if header[..8] != *MAGIC {
        return Err(SnapshotFileError::Format);
    }
    let meta_length = u32::from_le_bytes(header[8..12].try_into().expect("four bytes")) as usize;
    let data_length = u64::from_le_bytes(header[12..20].try_into().expect("eight bytes"));
    let data_offset = HEADER_BYTES + meta_length;
    let whole = (data_offset as u64).checked_add(data_length);
    if whole != Some(bytes.len() as u64) {
        return Err(SnapshotFileError::Length { length: bytes.len() });
    }
    let (meta, data) = (&bytes[HEADER_BYTES..data_offset], &bytes[data_offset..]);
    let crc = u32::from_le_bytes(header[20..24].try_into().expect("four bytes"));
    if crc != checksum(&header[..20], meta, data) {
        return Err(SnapshotFileError::Checksum);
    }
    let meta = postcard::from_bytes(meta).map_err(SnapshotFileError::Metadata)?;
    Ok((meta, data_offset))
}

fn remove_older(volume: &dyn Volume, index: Index) -> Result<(), StorageError> {
    for (older, name) in files(volume, "snap")? {
        if older < index {
            remove(volume, &name)?;
        }
    }
    Ok(())
}

fn remove(volume: &dyn Volume, name: &str) -> Result<(), StorageError> {
    volume.remove(name).map_err(|source| StorageError::io("remove", &volume.path(name), source))
}

/// The snapshot files with this extension and their indexes, oldest first.
fn files(volume: &dyn Volume, extension: &str) -> Result<Vec<(Index, String)>, StorageError> {
    let names = volume.names();
    let names = names.map_err(|source| StorageError::io("list", &volume.path(""), source))?;
    let of_snapshot = |name: String| Some((index_of(&name, extension)?, name));
    let mut found: Vec<(Index, String)> = names.into_iter().filter_map(of_snapshot).collect();
    found.sort();
    Ok(found)
}

fn index_of(name: &str, extension: &str) -> Option<Index> {
    let (stem, found) = name.rsplit_once('.')?;
    let index = stem.strip_prefix("snapshot-")?.split('-').next()?;
    (found == extension).then(|| index.parse().ok())?
}

/// The damage in a snapshot file.
#[derive(Debug, thiserror::Error)]
enum SnapshotFileError {
    #[error("the file is truncated")]
    Truncated { length: usize },
    #[error("this is not a snapshot in this build's format")]
    Format,
    #[error("the file has {length} bytes, which does not match its header")]
    Length { length: usize },
    #[error("the checksum is wrong")]
    Checksum,
    #[error(transparent)]
    Metadata(postcard::Error),
}

impl SnapshotFileError {
    /// The position of the damage in the file.
    fn offset(&self) -> usize {
        match self {
            Self::Truncated { length } => *length,
            Self::Format => 0,
            Self::Length { .. } => 8,
            Self::Checksum => 20,
            Self::Metadata(_) => HEADER_BYTES,
        }
    }
}
