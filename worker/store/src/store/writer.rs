//! Writes blocks.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::PathBuf;

use vivat_disk::is_full;
use vivat_shared::dataset::BlockSummary;
use vivat_shared::ids::BlockId;

use super::{Entry, Shard, Store};
use crate::error::StoreError;
use crate::format::{self, CHUNK_BYTES, Footer};
use crate::layout::shard_of;
use crate::space::{Retention, block_charge};

/// The result of [`Store::create`].
#[derive(Debug)]
pub enum Created {
    /// The block can be written.
    Writer(BlockWriter),
    /// The block is stored already.
    Already(BlockSummary),
}

/// A block that is durable and may be acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Finished {
    /// The block's id, size and checksum.
    pub summary: BlockSummary,
    /// Another sender had stored the same bytes before.
    pub was_here: bool,
}

/// The bytes received so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Received {
    /// Number of bytes.
    pub bytes: u64,
    /// Their checksum.
    pub crc32c: u32,
}

/// A block that is being written. Readers do not see it. If it is dropped without
/// [`BlockWriter::finish`], nothing of it is kept.
#[derive(Debug)]
pub struct BlockWriter {
    store: Store,
    id: BlockId,
    bytes_max: u64,
    retention: Retention,
    reserved: u64,
    path: PathBuf,
    /// `None` after a failure, which has deleted the file.
    file: Option<File>,
    received: Received,
    /// Checksums of the complete chunks.
    sums: Vec<u32>,
    /// The incomplete chunk.
    chunk: Received,
    /// Size of the file.
    written: u64,
}

impl BlockWriter {
    /// Starts a block and takes over a reservation of `reserved` bytes, which it always releases.
    pub(crate) fn begin(
        store: Store,
        id: BlockId,
        bytes_max: u64,
        retention: Retention,
        reserved: u64,
    ) -> Result<Self, StoreError> {
        let path = store.inner.layout.new_file(store.next_number());
        let nothing = Received {
            bytes: 0,
            crc32c: 0,
        };
        let mut writer = Self {
            store,
            id,
            bytes_max,
            retention,
            reserved,
            path,
            file: None,
            received: nothing,
            sums: Vec::new(),
            chunk: nothing,
            written: 0,
        };
        match File::create_new(&writer.path) {
            Ok(file) => writer.file = Some(file),
            Err(error) => return Err(writer.fail("create", error)),
        }
        writer.append(&format::header(id))?;
        Ok(writer)
    }

    /// Returns the block's id.
    #[must_use]
    pub fn id(&self) -> BlockId {
        self.id
    }

    /// Returns how much has been received, so that a sender can continue after a broken connection.
    /// The sender must check that the same prefix of its own copy has this checksum.
    #[must_use]
    pub fn received(&self) -> Received {
        self.received
    }

    /// Appends bytes. Each call is one write to the file, so pass the content of a message and not
    /// single records.
    ///
    /// # Errors
    ///
    /// Returns [`StoreError::TooLong`], [`StoreError::Full`] or an error of the operating system.
    /// After each of them the file is deleted, and later calls return [`StoreError::Broken`].
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), StoreError> {
        if self.file.is_none() {
            return Err(StoreError::Broken { block: self.id });
        }
        if bytes.len() as u64 > self.bytes_max - self.received.bytes {
            self.abandon();
            return Err(StoreError::TooLong {
                block: self.id,
                bytes_max: self.bytes_max,
            });
        }
        self.reserve(self.received.bytes + bytes.len() as u64)
            .inspect_err(|_| self.abandon())?;
        self.append(bytes)?;
        self.count(bytes);
        Ok(())
    }

    /// Makes the block durable, and then visible. If the sender gave a checksum, it must match the
    /// received bytes.
    ///
    /// # Errors
    ///
    /// Returns [`StoreError::Corrupt`], [`StoreError::Conflict`], [`StoreError::Full`],
    /// [`StoreError::Stopped`] or an error of the operating system. The block is not stored then,
    /// unless another sender has finished it.
    pub fn finish(mut self, expected_crc32c: Option<u32>) -> Result<Finished, StoreError> {
        let found = self.received.crc32c;
        if let Some(expected) = expected_crc32c.filter(|expected| *expected != found) {
            let block = self.id;
            return Err(StoreError::Corrupt {
                block,
                expected,
                found,
            });
        }
        self.store.check_running()?;
        let file = self.append_end()?;
        if self.store.inner.syncs
            && let Err(error) = file.sync_all()
        {
            if !is_full(&error) {
                self.store.stop();
            }
            return Err(self.fail("sync", error));
        }
        drop(file);
        self.publish()
    }

    /// Extends the reservation to a block of this size.
    fn reserve(&mut self, bytes: u64) -> Result<(), StoreError> {
        let lacking = block_charge(bytes).saturating_sub(self.reserved);
        if lacking > 0 {
            self.store
                .reserve(lacking, self.retention.headroom(bytes))?;
            self.reserved += lacking;
        }
        Ok(())
    }

    fn append(&mut self, bytes: &[u8]) -> Result<(), StoreError> {
        let Some(mut file) = self.file.as_ref() else {
            return Err(StoreError::Broken { block: self.id });
        };
        if let Err(error) = file.write_all(bytes) {
            return Err(self.fail("write", error));
        }
        self.written += bytes.len() as u64;
        self.store.inner.space.add_written(bytes.len() as u64);
        Ok(())
    }

    fn count(&mut self, mut bytes: &[u8]) {
        self.received.bytes += bytes.len() as u64;
        self.received.crc32c = crc32c::crc32c_append(self.received.crc32c, bytes);
        while !bytes.is_empty() {
            let room = CHUNK_BYTES - self.chunk.bytes;
            let taken = usize::try_from(room).map_or(bytes.len(), |room| room.min(bytes.len()));
            let (now, later) = bytes.split_at(taken);
            self.chunk.bytes += taken as u64;
            self.chunk.crc32c = crc32c::crc32c_append(self.chunk.crc32c, now);
            if self.chunk.bytes == CHUNK_BYTES {
                self.end_chunk();
            }
            bytes = later;
        }
    }

    fn end_chunk(&mut self) {
        self.sums.push(self.chunk.crc32c);
        self.chunk = Received {
            bytes: 0,
            crc32c: 0,
        };
    }

    /// Writes the table and the footer, and returns the file, which must still be synced.
    fn append_end(&mut self) -> Result<File, StoreError> {
        if self.chunk.bytes > 0 {
            self.end_chunk();
        }
        let mut end = format::encode_table(&self.sums);
        let footer = Footer {
            id: self.id,
            bytes: self.received.bytes,
            crc32c: self.received.crc32c,
            table_crc32c: crc32c::crc32c(&end),
        };
        end.extend_from_slice(&footer.encode());
        self.append(&end)?;
        self.file
            .take()
            .ok_or(StoreError::Broken { block: self.id })
    }

    /// Renames the synced file to its final name, unless another sender has finished the block
    /// before.
    fn publish(&mut self) -> Result<Finished, StoreError> {
        let store = self.store.clone();
        let id = self.id;
        let summary = BlockSummary {
            id,
            bytes: self.received.bytes,
            crc32c: self.received.crc32c,
        };
        let shard = shard_of(id);
        let mut guard = store.lock_shard(shard);
        store.check_running()?;
        if let Some(here) = store.summary(id) {
            return already_here(summary, here);
        }
        let folder = store.inner.layout.shard(shard);
        self.make_shard(&mut guard, shard)?;
        let target = store.inner.layout.block(id);
        if let Err(error) = fs::rename(&self.path, &target) {
            return Err(self.fail("rename", error));
        }
        if let Err(error) = store.sync_directory(&folder) {
            // The block was not acknowledged, so a restart must not find it.
            fs::remove_file(&target).ok();
            return Err(error);
        }
        let entry = Entry {
            bytes: summary.bytes,
            crc32c: summary.crc32c,
            generation: store.next_number(),
        };
        store.lock_index().insert(id, entry);
        self.settle(block_charge(summary.bytes));
        Ok(Finished {
            summary,
            was_here: false,
        })
    }

    /// Creates the directory of a shard. The caller holds the shard's lock.
    fn make_shard(&self, shard: &mut Shard, number: u8) -> Result<(), StoreError> {
        if shard.is_made {
            return Ok(());
        }
        let inner = &self.store.inner;
        let folder = inner.layout.shard(number);
        let _making = inner.making.lock();
        // Another thread may have failed to sync the same directory in the meantime.
        self.store.check_running()?;
        match fs::create_dir(&folder) {
            Err(error) if is_full(&error) => {
                return Err(inner.space.overtaken(self.reserved));
            }
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                return Err(StoreError::io("create", &folder)(error));
            }
            Ok(()) | Err(_) => {}
        }
        self.store.sync_directory(&inner.layout.blocks())?;
        shard.is_made = true;
        Ok(())
    }

    /// Deletes the file and returns the error.
    fn fail(&mut self, what: &'static str, error: io::Error) -> StoreError {
        let reserved = self.reserved;
        self.abandon();
        if is_full(&error) {
            return self.store.inner.space.overtaken(reserved);
        }
        StoreError::io(what, &self.path)(error)
    }

    fn abandon(&mut self) {
        self.file = None;
        // If the file cannot be deleted now, the next start deletes it.
        fs::remove_file(&self.path).ok();
        self.settle(0);
    }

    /// Releases the reservation, once.
    fn settle(&mut self, used: u64) {
        let space = &self.store.inner.space;
        space.settle(self.reserved, self.written, used);
        self.reserved = 0;
        self.written = 0;
    }
}

impl Drop for BlockWriter {
    fn drop(&mut self) {
        if self.reserved > 0 {
            self.abandon();
        }
    }
}

fn already_here(ours: BlockSummary, here: BlockSummary) -> Result<Finished, StoreError> {
    if ours == here {
        return Ok(Finished {
            summary: here,
            was_here: true,
        });
    }
    Err(StoreError::Conflict {
        block: here.id,
        bytes: here.bytes,
        crc32c: here.crc32c,
    })
}
