//! Keeps the bodies of answers on the disk.
//!
//! A spool file has no name, so nothing is left of it after a crash. It holds many bodies, one
//! after the other, so that a job with thousands of URLs needs only a few descriptors.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::error::RemoteError;
use super::object::ObjectStat;

/// Downloads leave a tenth of the disk free, or this much if that is less. A body may be endless.
const RESERVE_BYTES_MAX: u64 = 256 << 20;
/// The free space is checked each time a spool file has grown by this much.
const CHECK_BYTES: u64 = 1 << 20;

/// A whole file that arrives in pieces, from its server or from another worker.
pub(super) trait PieceSource {
    /// Returns the next piece, or `None` at the end.
    async fn next_piece(&mut self) -> Result<Option<Bytes>, RemoteError>;

    /// Returns the version that the server claims.
    fn version(&self) -> String;
}

/// The spool files of one job.
#[derive(Debug)]
pub(super) struct Spool {
    directory: PathBuf,
    body_bytes_max: u64,
    /// The files that no download is writing to.
    idle: Mutex<Vec<SpoolFile>>,
}

#[derive(Debug)]
struct SpoolFile {
    file: Arc<File>,
    /// Where its last complete body ends.
    end: u64,
}

/// The complete body of one answer.
#[derive(Debug, Clone)]
pub(super) struct Download {
    file: Arc<File>,
    start: u64,
    pub(super) stat: ObjectStat,
    pub(super) crc32c: u32,
    /// Its server sends ranges, so a plan may split it.
    pub(super) has_ranges: bool,
}

impl Spool {
    pub(super) fn new(directory: PathBuf, body_bytes_max: u64) -> Self {
        Self {
            directory,
            body_bytes_max,
            idle: Mutex::default(),
        }
    }

    /// Reads a body to its end. It writes on the calling thread, which must be allowed to block.
    pub(super) async fn keep(
        &self,
        mut body: impl PieceSource,
        has_ranges: bool,
    ) -> Result<Download, RemoteError> {
        let idle = self.idle.lock().pop();
        let mut spool = idle
            .map_or_else(|| SpoolFile::new(&self.directory), Ok)
            .map_err(|error| disk_error(&error))?;

        let (mut bytes, mut crc32c) = (0, 0);
        while let Some(piece) = body.next_piece().await? {
            let offset = spool.end + bytes;
            bytes += piece.len() as u64;
            if bytes > self.body_bytes_max {
                return Err(disk_error(&io::ErrorKind::FileTooLarge.into()));
            }
            let is_check_due = offset / CHECK_BYTES != (spool.end + bytes) / CHECK_BYTES;
            if is_check_due && spool.is_disk_full() {
                return Err(disk_error(&io::ErrorKind::StorageFull.into()));
            }
            spool
                .file
                .write_all_at(&piece, offset)
                .map_err(|error| disk_error(&error))?;
            crc32c = crc32c::crc32c_append(crc32c, &piece);
        }

        let version = body.version();
        let download = Download {
            file: spool.file.clone(),
            start: spool.end,
            stat: ObjectStat { bytes, version },
            crc32c,
            has_ranges,
        };
        spool.end += bytes;
        self.idle.lock().push(spool);
        Ok(download)
    }
}

impl SpoolFile {
    fn new(directory: &Path) -> io::Result<Self> {
        let path = directory.join(format!("vivat-download-{:016x}", rand::random::<u64>()));
        let file = File::options()
            .read(true)
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&path)?;
        fs::remove_file(&path)?;
        Ok(Self {
            file: Arc::new(file),
            end: 0,
        })
    }

    fn is_disk_full(&self) -> bool {
        rustix::fs::fstatvfs(&*self.file).is_ok_and(|disk| {
            let reserve = (disk.f_blocks.saturating_mul(disk.f_frsize) / 10).min(RESERVE_BYTES_MAX);
            disk.f_bavail.saturating_mul(disk.f_frsize) < reserve
        })
    }
}

impl Drop for SpoolFile {
    /// Frees the space of an unfinished body. Earlier bodies keep the file open.
    fn drop(&mut self) {
        let _freed_with_the_job = self.file.set_len(self.end);
    }
}

impl Download {
    /// Fills the buffer, unless the body ends first. Returns the number of bytes.
    pub(super) fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let offset = offset.min(self.stat.bytes);
        let left = usize::try_from(self.stat.bytes - offset).unwrap_or(usize::MAX);
        let count = left.min(buffer.len());
        self.file
            .read_exact_at(&mut buffer[..count], self.start + offset)?;
        Ok(count)
    }
}

pub(super) fn disk_error(error: &io::Error) -> RemoteError {
    let detail = format!(
        "its server has no ranges or no stable version, and a copy cannot be kept in the worker's \
         directory, or in TMPDIR without a cluster: {error}"
    );
    RemoteError::LocalDisk { detail }
}

#[cfg(test)]
impl Download {
    /// Returns the size of the spool file that holds it.
    pub(super) fn spool_bytes(&self) -> u64 {
        self.file.metadata().unwrap().len()
    }
}
