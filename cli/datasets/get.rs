//! Fetches or prints a dataset, and checks each of its files.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::Notify;
use vivat_client::LeaderClient;
use vivat_client::data::{DatasetReader, DatasetView, Workers};
use vivat_shared::dataset::{DatasetFile, Shape, is_contained};
use vivat_shared::shown::shown;
use vivat_view::failure::{Failure, exit};
use vivat_view::quantity::{ByteSize, TimeSpan, counted};

use crate::app::App;
use crate::app::transfer::{Transfer, Transferred};
use crate::process::signals::Interrupt;
use crate::results::staged::StagedPath;

/// How often progress is updated.
const TICK: Duration = Duration::from_millis(100);
/// How long to wait for the writing thread to stop.
const END_TIMEOUT: Duration = Duration::from_secs(2);

/// A dataset that can be read.
pub(super) struct Fetched {
    pub(super) view: DatasetView,
    pub(super) files: Vec<DatasetFile>,
    pub(super) reader: DatasetReader,
}

pub(super) async fn open(client: &LeaderClient, name: &str) -> Result<Fetched, Failure> {
    let (view, mut files) = client.get_dataset(name).await?;
    let workers = Workers::of(client).await?;
    if view.list_blocks > 0 {
        files = DatasetReader::files(client, &workers, &view).await?;
    }
    let reader = DatasetReader::open(client, &workers, &view).await?;
    Ok(Fetched {
        view,
        files,
        reader,
    })
}

/// Prints the files, one after the other.
pub async fn cat(app: &App, name: &str) -> Result<(), Failure> {
    let fetched = open(&app.client()?, name).await?;
    let mut out = crate::process::terminal::stdout()?;
    let runtime = Handle::current();
    let printing = tokio::task::spawn_blocking(move || {
        let Fetched {
            view,
            files,
            mut reader,
        } = fetched;
        let mut checked = Checked::new(&view.name, files);
        while let Some(bytes) = runtime.block_on(reader.next())? {
            // A file's checksum is compared only at its end, after its bytes were printed.
            checked.take(&bytes, |_, part| {
                out.write_all(part).map_err(|error| Failure::output(&error))
            })?;
        }
        checked.end(|_, _| Ok(()))
    });
    printing.await?
}

/// Returns true if what [`cat`] would print starts with `prefix`. Stops reading once that is known.
pub async fn starts_with(app: &App, name: &str, prefix: &[u8]) -> Result<bool, Failure> {
    let mut reader = open(&app.client()?, name).await?.reader;
    let mut start = Vec::new();
    while start.len() < prefix.len()
        && let Some(bytes) = reader.next().await?
    {
        start.extend_from_slice(&bytes);
    }
    Ok(start.starts_with(prefix))
}

/// Fetches a dataset to a path that does not exist yet.
pub async fn get(app: &App, name: &str, dest: &Path) -> Result<(), Failure> {
    let began = std::time::Instant::now();
    let view = fetch(app, name, dest).await?;
    app.note(&format!(
        "{name}: {} in {} fetched to {} in {}",
        ByteSize(view.bytes),
        counted(view.files, "file"),
        shown(&dest.to_string_lossy()),
        TimeSpan(began.elapsed())
    ));
    Ok(())
}

/// Like [`get`], but does not print where the dataset is.
pub(super) async fn fetch(app: &App, name: &str, dest: &Path) -> Result<DatasetView, Failure> {
    let mut staged = StagedPath::new(dest)?;
    let write = move |download: Download| {
        let view = download.fetched.view.clone();
        let is_directory = view.shape == Shape::Directory || download.fetched.files.len() != 1;
        if is_directory {
            staged.create_dir()?;
            let mut target = Target::in_directory(&staged.temporary);
            download.read(|file, part| target.write(file, part))?;
        } else {
            let mut only = staged.create_file()?;
            let failed = |error| Failure::file("write", &staged.temporary, &error);
            download.read(|_, part| only.write_all(part).map_err(failed))?;
        }
        staged.commit()?;
        Ok(view)
    };
    download(app, name, write).await
}

/// Lets `write` read a dataset on a thread of its own. Shows the progress, and obeys Ctrl-C.
pub async fn download<T: Send + 'static>(
    app: &App,
    name: &str,
    write: impl FnOnce(Download) -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    let client = app.client()?;
    let mut interrupt = Interrupt::new()?;
    let fetched = tokio::select! {
        fetched = open(&client, name) => fetched?,
        () = interrupt.wait() => return Err(given_up(name)),
    };
    let bytes = fetched.view.bytes;
    let watch = Arc::new(Watch::default());
    let download = Download {
        runtime: Handle::current(),
        watch: Arc::clone(&watch),
        fetched,
    };
    let mut thread = tokio::task::spawn_blocking(move || write(download));
    let mut transfer = Transfer::new(app, name);
    let mut ticks = tokio::time::interval(TICK);
    let leadership = client.leadership();
    loop {
        tokio::select! {
            biased;
            outcome = &mut thread => {
                break outcome.unwrap_or_else(|error| Err(Failure::failed(error.to_string())));
            }
            () = interrupt.wait() => {
                watch.given_up.notify_one();
                break match tokio::time::timeout(END_TIMEOUT, &mut thread).await {
                    Ok(Ok(outcome)) => outcome,
                    Ok(Err(_)) | Err(_) => Err(given_up(name)),
                };
            }
            _ = ticks.tick() => {
                let done = Transferred {
                    bytes: watch.written.load(Ordering::Relaxed),
                    total: Some(bytes),
                    blocks: 0,
                };
                let gap = leadership.borrow().gone_for();
                transfer.tick(done, gap);
            }
        }
    }
}

fn given_up(name: &str) -> Failure {
    Failure::new(
        "cancelled",
        exit::CANCELLED,
        format!("fetching `{name}` was cancelled: nothing of it is kept"),
    )
}

#[derive(Debug, Default)]
struct Watch {
    written: AtomicU64,
    given_up: Notify,
}

/// A dataset that is being fetched.
pub struct Download {
    runtime: Handle,
    watch: Arc<Watch>,
    fetched: Fetched,
}

impl Download {
    /// Passes the bytes of one file after another to `take`. An empty file has one call.
    pub fn read(
        self,
        mut take: impl FnMut(&DatasetFile, &[u8]) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let Fetched {
            view,
            files,
            mut reader,
        } = self.fetched;
        let mut next = async || {
            tokio::select! {
                biased;
                () = self.watch.given_up.notified() => Err(given_up(&view.name)),
                bytes = reader.next() => Ok(bytes?),
            }
        };
        let mut checked = Checked::new(&view.name, files);
        while let Some(bytes) = self.runtime.block_on(next())? {
            checked.take(&bytes, &mut take)?;
            let length = bytes.len() as u64;
            self.watch.written.fetch_add(length, Ordering::Relaxed);
        }
        checked.end(take)
    }
}

/// Where files are written; one is open at a time.
pub(super) struct Target {
    root: PathBuf,
    /// The directory that was made last.
    made: PathBuf,
    open: Option<(String, File)>,
}

impl Target {
    /// Writes into a directory that exists.
    pub(super) fn in_directory(root: &Path) -> Self {
        Self {
            root: root.to_owned(),
            made: PathBuf::new(),
            open: None,
        }
    }

    pub(super) fn write(&mut self, file: &DatasetFile, part: &[u8]) -> Result<(), Failure> {
        let path = self.root.join(&file.name);
        let fail = |error: io::Error| Failure::file("write", &path, &error);
        let is_open = matches!(&self.open, Some((name, _)) if *name == file.name);
        if !is_open {
            // Files of one directory are consecutive, so the parent usually exists already.
            if let Some(parent) = path.parent().filter(|parent| self.made != **parent) {
                fs::create_dir_all(parent).map_err(fail)?;
                self.made = parent.to_owned();
            }
            let new = File::create_new(&path).map_err(fail)?;
            self.open = Some((file.name.clone(), new));
        }
        match &mut self.open {
            Some((_, open)) => open.write_all(part).map_err(fail),
            None => Ok(()),
        }
    }
}

/// Splits the bytes of a dataset into its files, and checks each file's checksum at its end.
pub(super) struct Checked<'a> {
    dataset: &'a str,
    files: std::vec::IntoIter<DatasetFile>,
    /// The current file, its remaining bytes, and the checksum so far.
    at: Option<(DatasetFile, u64, u32)>,
}

impl<'a> Checked<'a> {
    pub(super) fn new(dataset: &'a str, files: Vec<DatasetFile>) -> Self {
        Self {
            dataset,
            files: files.into_iter(),
            at: None,
        }
    }

    /// Splits `bytes` at file boundaries, and passes each part to `each`.
    pub(super) fn take(
        &mut self,
        mut bytes: &[u8],
        mut each: impl FnMut(&DatasetFile, &[u8]) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        while !bytes.is_empty() {
            self.begin(&mut each)?;
            let Some((file, left, crc)) = &mut self.at else {
                return Err(self.wrong("its blocks have more bytes than its files"));
            };
            let most = usize::try_from(*left).unwrap_or(usize::MAX);
            let (part, later) = bytes.split_at(bytes.len().min(most));
            *crc = crc32c::crc32c_append(*crc, part);
            *left -= part.len() as u64;
            each(file, part)?;
            bytes = later;
            if *left == 0 {
                self.end_file()?;
            }
        }
        Ok(())
    }

    /// Ends the last file and creates empty files that follow it. Returns an error if a file is
    /// incomplete.
    pub(super) fn end(
        mut self,
        mut each: impl FnMut(&DatasetFile, &[u8]) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        self.begin(&mut each)?;
        match &self.at {
            None => Ok(()),
            Some((file, left, _)) => {
                let problem = format!(
                    "{left} bytes of its file {} are in no block",
                    shown(&file.name)
                );
                Err(self.wrong(&problem))
            }
        }
    }

    /// Moves on to the next file that has bytes, and creates the empty files before it.
    fn begin(
        &mut self,
        each: &mut impl FnMut(&DatasetFile, &[u8]) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        while self.at.is_none() {
            let Some(file) = self.files.next() else {
                return Ok(());
            };
            if !is_contained(&file.name) {
                let problem = format!("the name of its file {} is not allowed", shown(&file.name));
                return Err(self.wrong(&problem));
            }
            let bytes = file.bytes;
            if bytes == 0 {
                each(&file, &[])?;
            }
            self.at = Some((file, bytes, 0));
            if bytes == 0 {
                self.end_file()?;
            }
        }
        Ok(())
    }

    fn end_file(&mut self) -> Result<(), Failure> {
        match self.at.take() {
            Some((file, _, crc)) if crc != file.crc32c => {
                let problem = format!(
                    "its file {} has checksum {crc:08x}, and should have {:08x}",
                    shown(&file.name),
                    file.crc32c
                );
                Err(self.wrong(&problem))
            }
            Some(_) | None => Ok(()),
        }
    }

    fn wrong(&self, problem: &str) -> Failure {
        Failure::new(
            "dataset-damaged",
            exit::FAILED,
            format!("dataset `{}`: {problem}", self.dataset),
        )
        .hint("ask an admin for `vivat data check`, which compares the directory with the disks")
    }
}

#[cfg(test)]
#[path = "get_tests.rs"]
mod tests;
