//! Errors of the block store, sorted by what the caller must do about them.

use std::io;
use std::path::{Path, PathBuf};

use vivat_shared::ids::BlockId;
use vivat_shared::limits::SMALL_BLOCK_BYTES;

/// The limit that a new block would exceed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Limit {
    /// The space that the worker may use for blocks.
    Budget,
    /// The free space of the file system, less the part that stays free.
    FileSystem,
}

impl Limit {
    fn advice(self, budget: u64) -> String {
        match self {
            Self::Budget => format!(
                ", and the budget is {budget} bytes; remove datasets (`vivat data ls`, \
                 `vivat data rm NAME`), add workers, or raise `--disk`"
            ),
            Self::FileSystem => {
                "; free some, or without a cluster set TMPDIR to a larger disk".to_owned()
            }
        }
    }
}

/// Explains a large reservation, which may be more than its writer would have written.
fn reservation_note(needed: u64) -> &'static str {
    if needed > SMALL_BLOCK_BYTES {
        " (reserved in advance; the data may be smaller)"
    } else {
        ""
    }
}

impl std::fmt::Display for Limit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Budget => "the disk budget (`--disk`)",
            Self::FileSystem => "the file system, less the 1 % that stays free",
        })
    }
}

/// How a block's file is damaged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    /// A chunk of data does not match its checksum.
    #[error("64 KiB from byte {offset} have checksum {found:#010x}, expected {expected:#010x}")]
    Chunk {
        /// Offset of the chunk in the block.
        offset: u64,
        /// The stored checksum.
        expected: u32,
        /// The checksum of the bytes that were read.
        found: u32,
    },
    /// All chunks match their checksums, but the whole block does not.
    #[error("the whole has checksum {found:#010x}, expected {expected:#010x}")]
    Whole {
        /// The stored checksum.
        expected: u32,
        /// The checksum of the bytes that were read.
        found: u32,
    },
    /// The first bytes of the file are wrong.
    #[error("its header is damaged")]
    Header,
    /// The table of checksums does not match its own checksum.
    #[error("its table of checksums is damaged")]
    Table,
    /// The last bytes of the file are wrong. Most likely the file was truncated.
    #[error("its footer is damaged or missing")]
    Footer,
    /// The length of the file does not match its footer.
    #[error("its file has {found} bytes, which is not what its footer says")]
    Length {
        /// Length of the file.
        found: u64,
    },
    /// The file is intact, but it belongs to another block.
    #[error("its file holds {found}")]
    OtherBlock {
        /// The block that it belongs to.
        found: BlockId,
    },
    /// The disk cannot read the file.
    #[error("the disk cannot read its file at byte {offset}")]
    Unreadable {
        /// Offset in the file.
        offset: u64,
    },
    /// The file is gone, although the block was not deleted.
    #[error("its file is gone")]
    Missing,
}

/// Why the store could not do what was requested.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The block is not here: ask another replica.
    #[error("{block} is not on this worker")]
    NotFound {
        /// The block.
        block: BlockId,
    },
    /// The copy is damaged. It was moved aside and is not served again: read
    /// another replica.
    #[error("this worker's copy of {block} is damaged: {damage}")]
    Damaged {
        /// The block.
        block: BlockId,
        /// In what way.
        damage: Damage,
    },
    /// A newer program wrote the file. It stays as it is, for that program to read.
    #[error(
        "{} has block format {found}, and this vivat reads formats up to {known}: \
         use a newer vivat",
        path.display()
    )]
    NewerFormat {
        /// The file.
        path: PathBuf,
        /// Its version.
        found: u32,
        /// The newest version that this program reads.
        known: u32,
    },
    /// There is no space. Use another worker, or give this one more.
    #[error(
        "no room for {needed} bytes{}: {free} are free in {limit}{}",
        reservation_note(*needed), limit.advice(*budget))]
    Full {
        /// Bytes that the block would take.
        needed: u64,
        /// Bytes that are available.
        free: u64,
        /// Bytes that all blocks may take.
        budget: u64,
        /// What is full.
        limit: Limit,
    },
    /// The sender sent more bytes than it announced.
    #[error("{block} was announced with at most {bytes_max} bytes, but more arrived")]
    TooLong {
        /// The block.
        block: BlockId,
        /// The announced size.
        bytes_max: u64,
    },
    /// The bytes were changed on the way. Send the block again.
    #[error("{block} arrived with checksum {found:#010x}, but was sent with {expected:#010x}")]
    Corrupt {
        /// The block.
        block: BlockId,
        /// The sender's checksum.
        expected: u32,
        /// The checksum of the bytes that arrived.
        found: u32,
    },
    /// Two senders sent different bytes for the same block id. The existing block stays.
    #[error(
        "{block} exists with {bytes} bytes and checksum {crc32c:#010x}, but other bytes arrived \
         with its id"
    )]
    Conflict {
        /// The block.
        block: BlockId,
        /// Size of the existing block.
        bytes: u64,
        /// Checksum of the existing block.
        crc32c: u32,
    },
    /// The requested range is outside the block.
    #[error("{block} has {bytes} bytes, but {wanted} bytes from {offset} were requested")]
    Range {
        /// The block.
        block: BlockId,
        /// Size of the block.
        bytes: u64,
        /// First byte of the range.
        offset: u64,
        /// Length of the range.
        wanted: u64,
    },
    /// An earlier write or sync of this block failed. Send it again from the beginning.
    #[error("{block} cannot be finished, because an earlier write of it failed")]
    Broken {
        /// The block.
        block: BlockId,
    },
    /// A sync failed, so new blocks might not be durable. Existing blocks are still served. New
    /// ones are refused until the worker restarts.
    #[error("the block store accepts no blocks since a sync failed; check the disk, then restart")]
    Stopped,
    /// Another process uses the directory.
    #[error("another process uses the block store in {}", path.display())]
    InUse {
        /// The directory.
        path: PathBuf,
    },
    /// The operating system refused.
    #[error("cannot {what} {}", path.display())]
    Io {
        /// The operation.
        what: &'static str,
        /// On what.
        path: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
}

impl StoreError {
    pub(crate) fn io(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::Io { what, path, source }
    }
}

/// Returns true if the disk has failed, as opposed to an error of this process.
pub(crate) fn is_disk_fault(error: &io::Error) -> bool {
    error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error())
}
