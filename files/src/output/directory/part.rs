//! The file of one attempt's part.
//!
//! A part must be on the disk before it is reported. If syncing began only then, the slot would
//! wait for the whole part. So another thread syncs the file while the attempt still writes, and
//! the last sync has little left to do.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};

use vivat_engine::cpu;
use vivat_shared::threads::{self, Thread};

use super::Durability;
use crate::output::StagedFile;
use crate::output::faults::point;

/// The file is synced early when this many bytes were written since the last early sync began. A
/// smaller part is not worth a thread.
const SYNC_BYTES: u64 = 8 * 1024 * 1024;

/// The file of one reduce attempt.
pub(super) struct PartFile {
    file: Arc<File>,
    folder: PathBuf,
    durability: Durability,
    /// How many bytes to write before an early sync. `u64::MAX` if there is none.
    sync_bytes: u64,
    /// Bytes written since the last early sync began.
    unsynced_bytes: u64,
    early: Option<EarlySyncs>,
}

impl PartFile {
    pub(super) fn new(file: File, path: &Path, durability: Durability) -> Self {
        Self {
            file: Arc::new(file),
            folder: path.parent().unwrap_or(path).to_owned(),
            durability,
            sync_bytes: match durability {
                Durability::SyncedEarly => SYNC_BYTES,
                Durability::Synced | Durability::Temporary => u64::MAX,
            },
            unsynced_bytes: 0,
            early: None,
        }
    }

    /// Makes all written bytes durable.
    fn sync(&mut self) -> io::Result<()> {
        point("part-sync")?;
        let last = self.durability.sync_file(&self.file);
        // The kernel reports a write error only once, so an early sync may have received it.
        let early = self.early.take().map_or(Ok(()), EarlySyncs::end);
        last.and(early)
    }

    #[cold]
    fn sync_early(&mut self) {
        if self.early.is_none() {
            self.early = EarlySyncs::start(self.file.clone()).ok();
        }
        match &self.early {
            Some(early) if early.begin() => self.unsynced_bytes = 0,
            // The previous sync is still running. The next write tries again.
            Some(_) => {}
            // No thread could be started, so the final sync does all the work.
            None => self.sync_bytes = u64::MAX,
        }
    }
}

impl StagedFile for PartFile {
    fn finish(mut self: Box<Self>) -> io::Result<Option<String>> {
        self.sync()?;
        // Its name must survive a power loss, too.
        point("staging-sync")?;
        self.durability.sync(&self.folder)?;
        Ok(None)
    }
}

impl Write for PartFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        point("part-write")?;
        let written = self.file.write(bytes)?;
        self.unsynced_bytes += written as u64;
        if self.unsynced_bytes >= self.sync_bytes {
            self.sync_early();
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// A thread that syncs a file when it is asked to. A failed or stopped attempt drops this value,
/// and the thread ends after its current sync. Nobody waits for that, because the file is
/// deleted anyway.
struct EarlySyncs {
    requests: SyncSender<()>,
    thread: Thread<io::Result<()>>,
}

impl EarlySyncs {
    fn start(file: Arc<File>) -> io::Result<Self> {
        // A rendezvous channel accepts a request only while the thread is idle. A queued request
        // would delay the end of the attempt.
        let (requests, requested) = sync_channel(0);
        let sync = move || {
            // A failed sync is never repeated.
            requested.iter().try_for_each(|()| file.sync_data())
        };
        let thread = threads::named("part-sync");
        Ok(Self {
            requests,
            thread: thread.spawn(cpu::delegated(sync))?,
        })
    }

    /// Begins a sync, unless one is under way or has failed. Returns true if it began.
    fn begin(&self) -> bool {
        self.requests.try_send(()).is_ok()
    }

    /// Waits for the sync that is under way, and returns the error if any sync failed.
    fn end(self) -> io::Result<()> {
        drop(self.requests);
        let ended = self.thread.join();
        ended.unwrap_or_else(|_panic| Err(io::Error::other("syncing the part panicked")))
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;

    const PIECE: &[u8] = b"a line of the part\n";

    fn create(path: &Path, durability: Durability) -> PartFile {
        PartFile::new(File::create(path).unwrap(), path, durability)
    }

    /// Writes until an early sync has begun. Returns how many pieces that took.
    fn write_until_synced(part: &mut PartFile) -> usize {
        let deadline = Instant::now() + Duration::from_secs(30);
        part.sync_bytes = 1;
        let mut pieces = 0;
        while pieces == 0 || part.unsynced_bytes > 0 {
            assert!(Instant::now() < deadline, "no early sync has begun");
            part.write_all(PIECE).unwrap();
            pieces += 1;
            std::thread::yield_now();
        }
        pieces
    }

    #[test]
    fn part_that_is_synced_while_it_is_written_has_every_byte_in_order() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("part");
        let mut part = create(&path, Durability::SyncedEarly);
        let mut pieces = 0;
        for _ in 0..3 {
            pieces += write_until_synced(&mut part);
        }
        part.write_all(b"the end").unwrap();
        part.sync().unwrap();
        let expected = [PIECE.repeat(pieces).as_slice(), b"the end"].concat();
        assert!(std::fs::read(&path).unwrap() == expected);
    }

    #[test]
    fn early_sync_that_fails_fails_the_part() {
        // The output is temporary, so that the last sync does nothing and cannot fail.
        // This device takes every byte but cannot be synced.
        let mut part = create(Path::new("/dev/null"), Durability::Temporary);
        write_until_synced(&mut part);
        part.write_all(PIECE).unwrap();
        assert!(part.sync().is_err());
    }

    #[test]
    fn only_a_large_part_that_must_last_gets_a_thread() {
        let directory = tempfile::tempdir().unwrap();
        let large = usize::try_from(SYNC_BYTES).unwrap();
        for (bytes, durability, expected) in [
            (large, Durability::SyncedEarly, true),
            (large - 1, Durability::SyncedEarly, false),
            (large, Durability::Temporary, false),
            (large, Durability::Synced, false),
        ] {
            let path = directory.path().join("part");
            let mut part = create(&path, durability);
            part.write_all(&vec![b'x'; bytes]).unwrap();
            let case = (bytes, durability);
            assert_eq!(part.early.is_some(), expected, "{case:?}");
            part.sync().unwrap();
            assert_eq!(std::fs::metadata(&path).unwrap().len(), bytes as u64);
        }
    }
}
