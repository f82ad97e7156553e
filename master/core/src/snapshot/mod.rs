//! Encodes the state, for snapshot files and to compare replicas.
//!
//! ```text
//! magic (8) | format version (u32) | body | XXH3-64 of all before (u64)
//! ```
//!
//! Numbers outside the body are little-endian.
//!
//! | Version | Since | What changed |
//! |---|---|---|
//! | 2 | 0.1.0 | the first that was used |
//! | 3 | 0.1.0 | datasets and values; origins of inputs, kinds of outputs |
//! | 4 | 0.1.0 | steps, rounds and broadcasts; backups, times and scores |
//! | 5 | 0.1.0 | headers in plans, logs, retries, notices |
//! | 6 | 0.1.0 | owners, tokens, members |
//! | 7 | 0.1.0 | steps that read any earlier one; leaders in timelines; when workers were lost |
//! | 8 | 0.1.0 | seats of masters that change; numbers left out by a restored backup |
//! | 9 | 0.2.0 | the cluster's level; what was typed for jobs; members' keys |
//! | 9 | 0.2.0 | stopped workers; shares; what members gave and used |
//! | 10 | 0.3.0 | a list of added fields, see the module `v10` |
//!
//! Each released version stays readable: it has its own module, and golden bytes in the tests pin
//! it. The cluster's level decides which version is written: until the level rises, masters of the
//! previous release can read the snapshots of this one.

mod v10;
mod v8;
mod v9;

use vivat_shared::binary;
use xxhash_rust::xxh3::xxh3_64;

use crate::level::{Level, newer_is_needed};
use crate::state::State;

/// The newest version. [`encode`] writes it at [`Level::NEWEST`].
pub const FORMAT_VERSION: u32 = v10::VERSION;

const MAGIC: &[u8; 8] = b"VIVATSNP";
const HEADER_BYTES: usize = 12;
const TRAILER_BYTES: usize = 8;

/// Why a snapshot cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The bytes have no valid header, or are too few.
    #[error("not a snapshot of vivat: {bytes} bytes without a valid header")]
    NotASnapshot {
        /// The number of bytes.
        bytes: usize,
    },
    /// An older version of the format that is no longer supported.
    #[error("snapshot has format {found}, this program reads format {supported}")]
    Version {
        /// The version in the header.
        found: u32,
        /// The version that this program reads.
        supported: u32,
    },
    /// A later version of vivat wrote it.
    #[error("snapshot has format {found}: {}", newer_is_needed(.needs))]
    Newer {
        /// The version in the header.
        found: u32,
        /// The first version of vivat that reads it; empty if unknown.
        needs: String,
    },
    /// Damaged or cut short.
    #[error("snapshot has checksum {found:#018x}, its trailer says {expected:#018x}")]
    Checksum {
        /// The checksum of the bytes.
        found: u64,
        /// The checksum in the trailer.
        expected: u64,
    },
    /// The checksum is right, but the bytes don't decode to a state. This is a bug.
    #[error("snapshot does not decode")]
    Body(#[source] binary::DecodeError),
    /// The checksum is right, but there are bytes after the state. This is a bug.
    #[error("snapshot has {bytes} bytes after its end")]
    Trailing {
        /// The number of these bytes.
        bytes: usize,
    },
}

/// Decodes a body to the state and the bytes after it.
type Decode = fn(&[u8]) -> Result<(State, &[u8]), binary::DecodeError>;

impl State {
    /// Returns the last entry of the backup that was restored last, or 0 if it is not known.
    #[must_use]
    pub fn restored_index(&self) -> u64 {
        self.restored_index
    }

    /// Returns the chained hash at the applied index.
    #[must_use]
    pub fn chained_hash(&self) -> u64 {
        self.chain
    }

    /// Returns a hash of the whole state, to compare snapshots.
    #[must_use]
    pub fn whole_hash(&self) -> u64 {
        xxh3_64(&encode(self))
    }
}

/// Encodes the whole state in the format that its level asks for.
#[must_use]
pub fn encode(state: &State) -> Vec<u8> {
    encode_in(state, 0)
}

/// Like [`encode`], but preallocates `expected_bytes`.
#[must_use]
pub fn encode_in(state: &State, expected_bytes: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(expected_bytes);
    bytes.extend_from_slice(MAGIC);
    let mut bytes = match state.level {
        Level(0) => v8::encode(state, bytes),
        Level(1) => v9::encode(state, bytes),
        Level(2..) => v10::encode(state, bytes),
    };
    let checksum = xxh3_64(&bytes);
    bytes.extend(checksum.to_le_bytes());
    bytes
}

/// Decodes what [`encode`] wrote.
///
/// # Errors
///
/// Returns an error unless the bytes are exactly one encoded state, see [`SnapshotError`]. The
/// version is checked before the checksum, so that a snapshot from a later release is reported as
/// newer and not as damaged.
pub fn decode(bytes: &[u8]) -> Result<State, SnapshotError> {
    let foreign = || SnapshotError::NotASnapshot { bytes: bytes.len() };
    if bytes.len() < HEADER_BYTES + TRAILER_BYTES {
        return Err(foreign());
    }
    let (summed, trailer) = bytes.split_at(bytes.len() - TRAILER_BYTES);
    let unmarked = summed.strip_prefix(MAGIC.as_slice()).ok_or_else(foreign)?;
    let (version, body) = unmarked.split_first_chunk().ok_or_else(foreign)?;
    let format = u32::from_le_bytes(*version);
    let newer = || SnapshotError::Newer {
        found: format,
        needs: v9::needs(body).unwrap_or_default().to_owned(),
    };
    let decode: Decode = match format {
        v8::VERSION => v8::decode,
        v9::VERSION => v9::decode,
        v10::VERSION => v10::decode,
        found if found > FORMAT_VERSION => return Err(newer()),
        found => {
            let supported = FORMAT_VERSION;
            return Err(SnapshotError::Version { found, supported });
        }
    };
    let expected = trailer
        .first_chunk()
        .map_or(0, |trailer| u64::from_le_bytes(*trailer));
    let found = xxh3_64(summed);
    if found != expected {
        return Err(SnapshotError::Checksum { found, expected });
    }
    let (mut state, rest) = decode(body).map_err(SnapshotError::Body)?;
    if !rest.is_empty() {
        return Err(SnapshotError::Trailing { bytes: rest.len() });
    }
    if state.level > Level::NEWEST {
        return Err(newer());
    }
    state.index_workers();
    state.directory.index_stored();
    for job in state.jobs.values() {
        state.owners.add_slots(job);
    }
    Ok(state)
}
