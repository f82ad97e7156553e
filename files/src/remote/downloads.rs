//! Fetches a web file once for a job, if it has no ranges or no stable version.
//!
//! The plan downloads the file, and notes the size and checksum of what it has read. All tasks read
//! that copy: another worker takes it from the planner. Only if that fails does it ask the server,
//! and it uses the answer only if that has the same bytes. So a job never combines two answers.

use std::collections::HashMap;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::{fmt, io};

use parking_lot::Mutex;
use tokio::sync::OnceCell;
use vivat_engine::{InputError, InputProblem, InputReader};
use vivat_shared::ids::JobId;
use vivat_shared::limits::STREAM_CHUNK_BYTES;

use super::error::RemoteError;
use super::location::Scheme;
use super::object::{ObjectStat, RemoteObject};
use super::page::{COUNTED, Probe};
use super::peers::{DownloadPiece, Peer, copy_from};
use super::spool::{Download, Spool, disk_error};
use super::tries::retry_for;
use super::waiting::Waiting;

/// A sample is not worth a larger download.
const SAMPLE_BYTES_MAX: u64 = 16 << 20;

/// A job, and how often it was retried. A retry fetches its files anew.
type Run = (JobId, u32);
/// A URL, with a checksum if the copy was made for a task. A plan that was given up may have left
/// another answer on the same worker.
type CopyKey = (String, Option<u32>);
type MakeDirectory = dyn Fn(JobId) -> io::Result<PathBuf> + Send + Sync;

/// The copies of web files, as one job sees them. Clones share them.
#[derive(Clone)]
pub struct Downloads {
    runs: Arc<Mutex<HashMap<Run, Arc<Copies>>>>,
    make_directory: Arc<MakeDirectory>,
    run: Run,
    peers: Arc<[Box<dyn Peer>]>,
    purpose: Purpose,
}

/// Why files are listed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Read,
    /// For their sizes alone. A file whose answer has a length is not downloaded.
    Estimate,
    /// For the names of their columns. A large download fails.
    Sample,
}

struct Copies {
    spool: Spool,
    by_url: Mutex<HashMap<CopyKey, Arc<OnceCell<Download>>>>,
}

/// What a plan notes about a remote file.
pub(crate) struct Found {
    pub(crate) stat: ObjectStat,
    /// The checksum of all bytes, if tasks must read a copy.
    pub(crate) crc32c: Option<u32>,
    /// Without ranges it is not split, because each worker would download all of it.
    pub(crate) has_ranges: bool,
}

impl Found {
    /// Describes a file that tasks read by ranges.
    pub(crate) fn from_stat(stat: ObjectStat) -> Self {
        Self {
            stat,
            crc32c: None,
            has_ranges: true,
        }
    }

    fn from_download(download: &Download) -> Self {
        Self {
            stat: download.stat.clone(),
            crc32c: Some(download.crc32c),
            has_ranges: download.has_ranges,
        }
    }
}

impl fmt::Debug for Downloads {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The URLs are left out, because they may be signed.
        f.debug_struct("Downloads").finish_non_exhaustive()
    }
}

impl Default for Downloads {
    fn default() -> Self {
        Self::for_client(Purpose::Read)
    }
}

impl Downloads {
    /// Returns the copies of a command line, which are in `TMPDIR`.
    pub(crate) fn for_client(purpose: Purpose) -> Self {
        Self {
            purpose,
            ..Self::new(|_| Ok(std::env::temp_dir()))
        }
    }

    /// Begins without copies. Each job for which it asks for a directory must be forgotten later.
    pub fn new(
        make_directory: impl Fn(JobId) -> io::Result<PathBuf> + Send + Sync + 'static,
    ) -> Self {
        Self {
            runs: Arc::default(),
            make_directory: Arc::new(make_directory),
            run: (JobId(0), 0),
            peers: Arc::default(),
            purpose: Purpose::Read,
        }
    }

    /// Returns the copies of a job that was retried so often.
    #[must_use]
    pub fn for_job(&self, job: JobId, retries: u32) -> Self {
        Self {
            run: (job, retries),
            ..self.clone()
        }
    }

    /// Asks these workers for a copy before it asks the server.
    #[must_use]
    pub fn with_peers(self, peers: Arc<[Box<dyn Peer>]>) -> Self {
        Self { peers, ..self }
    }

    /// Returns true if this worker has a copy that a [`Peer`] could read.
    pub fn has_copies(&self) -> bool {
        let copies = self.runs.lock().get(&self.run).cloned();
        copies.is_some_and(|copies| {
            let by_url = copies.by_url.lock();
            by_url
                .iter()
                .any(|((_, crc32c), cell)| crc32c.is_none() && cell.initialized())
        })
    }

    /// Reads a piece for a [`Peer`]. Returns `None` if no listing has copied the file here.
    pub fn read_piece(&self, url: &str, offset: u64) -> io::Result<Option<DownloadPiece>> {
        let Some(download) = self.kept(url) else {
            return Ok(None);
        };
        let mut data = vec![0; STREAM_CHUNK_BYTES];
        let count = download.read_at(&mut data, offset)?;
        data.truncate(count);
        Ok(Some(DownloadPiece {
            data: data.into(),
            stat: download.stat,
            crc32c: download.crc32c,
            has_ranges: download.has_ranges,
        }))
    }

    /// Frees the copies of jobs that have ended.
    pub fn forget(&self, jobs: &[JobId]) {
        self.runs.lock().retain(|(job, _), _| !jobs.contains(job));
    }

    /// Looks at a web file for a plan, and downloads it unless it can be read by ranges.
    pub(crate) async fn find(&self, object: &RemoteObject) -> Result<Found, RemoteError> {
        let page = object.page()?;
        if let Some(download) = self.kept(&page.url) {
            return Ok(Found::from_download(&download));
        }

        // Later plans must see what the first plan has seen.
        if !self.peers.is_empty() {
            let copies = self.copies()?;
            if let Some(download) = copy_from(&self.peers, &page.url, None, &copies.spool).await? {
                let cell = copies.cell(&page.url, None);
                let download = cell.get_or_init(|| std::future::ready(download)).await;
                return Ok(Found::from_download(download));
            }
        }

        let (body, has_ranges) = match page.probe().await? {
            // A server that makes the file on demand has a new version for each answer.
            Probe::Versioned(stat) => match object.look().await {
                Ok(again) if again == stat => return Ok(Found::from_stat(stat)),
                Ok(_) | Err(RemoteError::Unsupported) => (page.open().await?, false),
                Err(error) => return Err(error),
            },
            Probe::Unversioned => (page.open().await?, true),
            Probe::Refused => (page.open().await?, false),
            Probe::Whole(body) => (*body, false),
        };
        if self.purpose == Purpose::Estimate
            && let Some(stat) = body.announced()
        {
            return Ok(Found {
                has_ranges,
                ..Found::from_stat(stat)
            });
        }

        let copies = self.copies()?;
        let cell = copies.cell(&page.url, None);
        let download = cell
            .get_or_try_init(|| copies.spool.keep(body, has_ranges))
            .await?;
        Ok(Found::from_download(download))
    }

    /// Returns the copy of a file. Of the tasks that miss it at once, only one downloads it.
    async fn fetch(
        &self,
        object: &RemoteObject,
        crc32c: Option<u32>,
    ) -> Result<Download, RemoteError> {
        let (page, copies) = (object.page()?, self.copies()?);
        if let Some(download) = self.kept(&page.url)
            && crc32c == Some(download.crc32c)
        {
            return Ok(download);
        }

        let (cell, spool) = (copies.cell(&page.url, crc32c), &copies.spool);
        let download = move || async move { spool.keep(page.open().await?, false).await };
        let copy = move || async move {
            match copy_from(&self.peers, &page.url, crc32c, spool).await? {
                Some(copy) => Ok(copy),
                None => Box::pin(retry_for(download)).await,
            }
        };
        cell.get_or_try_init(copy).await.cloned()
    }

    fn kept(&self, url: &str) -> Option<Download> {
        let copies = self.runs.lock().get(&self.run)?.clone();
        copies
            .by_url
            .lock()
            .get(&(url.to_owned(), None))?
            .get()
            .cloned()
    }

    fn copies(&self) -> Result<Arc<Copies>, RemoteError> {
        if let Some(copies) = self.runs.lock().get(&self.run) {
            return Ok(copies.clone());
        }
        let directory = (self.make_directory)(self.run.0).map_err(|error| disk_error(&error))?;
        let bytes_max = match self.purpose {
            Purpose::Read | Purpose::Estimate => u64::MAX,
            Purpose::Sample => SAMPLE_BYTES_MAX,
        };
        let copies = Arc::new(Copies {
            spool: Spool::new(directory, bytes_max),
            by_url: Mutex::default(),
        });
        Ok(self.runs.lock().entry(self.run).or_insert(copies).clone())
    }

    /// Returns a reader of the copy of a planned file, or `None` if the file is read by ranges.
    pub(crate) fn open(
        &self,
        object: &RemoteObject,
        planned: &ObjectStat,
        crc32c: Option<u32>,
        waiting: &Waiting,
    ) -> Option<DownloadedFile> {
        // The plans of release 0.5.0 have no checksums.
        let is_copied =
            crc32c.is_some() || planned.version.is_empty() || planned.version.starts_with(COUNTED);
        (object.scheme == Scheme::Web && is_copied).then(|| DownloadedFile {
            downloads: self.clone(),
            object: object.clone(),
            planned: planned.clone(),
            crc32c,
            waiting: waiting.clone(),
            checked: None,
        })
    }
}

impl Copies {
    fn cell(&self, url: &str, crc32c: Option<u32>) -> Arc<OnceCell<Download>> {
        self.by_url
            .lock()
            .entry((url.to_owned(), crc32c))
            .or_default()
            .clone()
    }
}

/// An open web file that is read from its copy. The first read waits for that.
#[derive(Debug)]
pub(crate) struct DownloadedFile {
    downloads: Downloads,
    object: RemoteObject,
    planned: ObjectStat,
    crc32c: Option<u32>,
    waiting: Waiting,
    checked: Option<Download>,
}

impl DownloadedFile {
    /// Returns this worker's copy, if that has the bytes that the plan has read.
    fn fetch_planned(&self) -> Result<Download, InputError> {
        let download = self
            .waiting
            .wait(self.downloads.fetch(&self.object, self.crc32c))
            .map_err(|_| InputError::Stopped)??;
        if download.stat.bytes != self.planned.bytes {
            return Err(InputError::Problem(InputProblem::SizeChanged {
                planned: self.planned.bytes,
                found: download.stat.bytes,
            }));
        }
        let is_same = match self.crc32c {
            Some(crc32c) => crc32c == download.crc32c,
            None => self.planned.version == download.stat.version,
        };
        if is_same {
            Ok(download)
        } else {
            Err(InputError::Problem(InputProblem::VersionChanged))
        }
    }
}

impl InputReader for DownloadedFile {
    fn length(&self) -> Option<u64> {
        Some(self.planned.bytes)
    }

    /// A copy never changes, so only the first read has anything to check.
    fn check(&mut self) -> Result<(), InputError> {
        self.read_at(&mut [], 0).map(drop)
    }

    fn expect(&mut self, _: Range<u64>) {}

    fn read_at(&mut self, buffer: &mut [u8], offset: u64) -> Result<usize, InputError> {
        let download = match self.checked.take() {
            Some(download) => download,
            None => self.fetch_planned()?,
        };
        self.checked
            .insert(download)
            .read_at(buffer, offset)
            .map_err(InputError::Io)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::remote::peers::tests::Holder;

    #[tokio::test]
    async fn only_a_whole_copy_makes_a_holder_and_it_can_still_be_split() {
        let downloads = Downloads::default();
        let copies = downloads.copies().unwrap();
        let cell = copies.cell("url", None);
        assert!(!downloads.has_copies());

        let peers: [Box<dyn Peer>; 1] = [Box::new(Holder("new", "new"))];
        let copy = copy_from(&peers, "url", None, &copies.spool).await.unwrap();
        cell.set(copy.unwrap()).unwrap();
        assert!(downloads.has_copies());
        assert!(Found::from_download(&downloads.kept("url").unwrap()).has_ranges);
        assert!(downloads.read_piece("url", 0).unwrap().unwrap().has_ranges);
    }
}
