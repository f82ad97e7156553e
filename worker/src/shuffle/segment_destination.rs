//! Stores fetched segments, in the reduce's share of memory or in files, and checks that they are
//! intact.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio::fs::File;
use tokio::io::AsyncWriteExt;
use vivat_engine::disk::keep_reserve_in;
use vivat_engine::segment::FileRange;
use vivat_engine::{SegmentError, SegmentReader};
use vivat_ground::Threads;

use super::fetch_state::MapOutput;
use crate::fetched::{Piece, Share};

/// Segments up to this size are checked on the async thread, because that takes less time than
/// passing them to another thread.
const CHECKED_INLINE_BYTES_MAX: usize = 64 * 1024;

/// Where fetched bytes go.
#[derive(Debug, Clone)]
pub(super) struct SegmentDestination {
    /// A directory for this attempt, created when it is first needed.
    pub(super) scratch: PathBuf,
    /// The reduce's share of memory. Segments that do not fit go to files.
    pub(super) memory: Arc<Share>,
}

/// A segment that is arriving.
#[derive(Debug)]
pub(super) struct Incoming {
    pub(super) expected_bytes: u64,
    pub(super) got_bytes: u64,
    place: Storage,
}

#[derive(Debug)]
enum Storage {
    Memory(Vec<u8>),
    File { path: PathBuf, file: File },
}

/// Returns true if the segment is intact and belongs to this partition.
pub(super) async fn is_proved(piece: &Piece, partition: u32) -> bool {
    if let Piece::Memory(data) = piece
        && data.len() <= CHECKED_INLINE_BYTES_MAX
    {
        return check(piece, partition).is_ok();
    }
    let piece = piece.clone();
    let checked = Threads::Own.run(move || check(&piece, partition).is_ok());
    checked.await.unwrap_or(false)
}

/// Reads a whole run and checks its stored bytes. The reduce decompresses them later.
pub(super) fn check(piece: &Piece, partition: u32) -> Result<(), SegmentError> {
    match piece {
        // The location said that the segment is not empty.
        Piece::Empty => check_run(std::io::empty(), partition),
        Piece::Memory(data) => check_run(&data[..], partition),
        Piece::Local {
            path,
            offset,
            bytes,
            ..
        } => check_file(path, *offset, *bytes, partition),
        Piece::Scratch { path, bytes, .. } => check_file(path, 0, *bytes, partition),
    }
}

fn check_file(path: &Path, offset: u64, bytes: u64, partition: u32) -> Result<(), SegmentError> {
    let range =
        FileRange::open(path, offset, bytes).map_err(|source| SegmentError::Io { source })?;
    check_run(std::io::BufReader::new(range), partition)
}

fn check_run(run: impl std::io::Read, partition: u32) -> Result<(), SegmentError> {
    SegmentReader::of_partition(run, partition).prove()
}

impl SegmentDestination {
    pub(super) async fn begin(
        &self,
        output: MapOutput,
        expected_bytes: u64,
    ) -> std::io::Result<Incoming> {
        let place = if self.memory.take(expected_bytes) {
            Storage::Memory(Vec::with_capacity(
                usize::try_from(expected_bytes).unwrap_or_default(),
            ))
        } else {
            tokio::fs::create_dir_all(&self.scratch).await?;
            let scratch = self.scratch.clone();
            Threads::Own
                .run(move || keep_reserve_in(&scratch, expected_bytes))
                .await??;
            let name = format!("map-{}.{}", output.map, output.attempt);
            let path = self.scratch.join(name);
            let file = File::create(&path).await?;
            Storage::File { path, file }
        };
        Ok(Incoming {
            expected_bytes,
            got_bytes: 0,
            place,
        })
    }

    /// Gives back the memory of a segment that is dropped.
    pub(super) fn give_back(&self, piece: &Piece) {
        if let Piece::Memory(data) = piece {
            self.memory.give_back(data.len() as u64);
        }
    }

    /// Gives back the memory of a segment that has not arrived completely.
    pub(super) fn give_up(&self, incoming: &Incoming) {
        if let Storage::Memory(_) = incoming.place {
            self.memory.give_back(incoming.expected_bytes);
        }
    }
}

impl Incoming {
    /// Adds bytes, at most as many as are missing.
    pub(super) async fn add(&mut self, data: &[u8]) -> std::io::Result<()> {
        self.got_bytes += data.len() as u64;
        match &mut self.place {
            Storage::Memory(bytes) => bytes.extend_from_slice(data),
            Storage::File { file, .. } => file.write_all(data).await?,
        }
        Ok(())
    }

    pub(super) fn left_bytes(&self) -> u64 {
        self.expected_bytes.saturating_sub(self.got_bytes)
    }

    pub(super) async fn finish(self) -> std::io::Result<Piece> {
        Ok(match self.place {
            Storage::Memory(bytes) => Piece::Memory(bytes.into()),
            Storage::File { path, mut file } => {
                file.flush().await?;
                let (written, bytes) = (path.clone(), self.expected_bytes);
                let measure =
                    move || FileRange::open(&written, 0, bytes).map(|run| run.reader_bytes());
                let reader_bytes = Threads::Own.run(measure).await??;
                Piece::Scratch {
                    path,
                    bytes,
                    reader_bytes,
                }
            }
        })
    }
}
