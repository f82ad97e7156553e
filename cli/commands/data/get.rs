//! `vivat data get` and `vivat data cat`

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;
use tokio::runtime::Handle;
use vivat_client::LeaderClient;
use vivat_client::data::{DatasetReader, DatasetView, Workers};
use vivat_shared::dataset::{DatasetFile, Shape, is_contained};
use vivat_shared::shown::shown;
use vivat_view::failure::{Failure, exit};
use vivat_view::quantity::{ByteSize, TimeSpan, counted};

use crate::app::App;
use crate::app::transfer::{Transfer, Transferred};
use crate::process::signals::Interrupt;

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
    let beside = StagedPath::new(dest)?;
    let client = app.client()?;
    let mut interrupt = Interrupt::new()?;
    let fetched = tokio::select! {
        fetched = open(&client, name) => fetched?,
        () = interrupt.wait() => return Err(given_up(name)),
    };
    beside.make_parent()?;
    let view = fetched.view.clone();
    let watch = Arc::new(Watch::default());
    let writing = Writing {
        runtime: Handle::current(),
        watch: Arc::clone(&watch),
        temporary: beside.temporary.clone(),
    };
    let mut thread = tokio::task::spawn_blocking(move || writing.run(fetched));
    let mut transfer = Transfer::new(app, name);
    let mut ticks = tokio::time::interval(TICK);
    let leadership = client.leadership();
    let outcome = loop {
        tokio::select! {
            biased;
            outcome = &mut thread => {
                break outcome.unwrap_or_else(|error| Err(Failure::failed(error.to_string())));
            }
            () = interrupt.wait() => {
                watch.given_up.store(true, Ordering::Relaxed);
                let _ended_later = tokio::time::timeout(END_TIMEOUT, &mut thread).await;
                break Err(given_up(name));
            }
            _ = ticks.tick() => {
                let done = Transferred {
                    bytes: watch.written.load(Ordering::Relaxed),
                    total: Some(view.bytes),
                    blocks: 0,
                };
                let gap = leadership.borrow().gone_for();
                transfer.tick(done, gap);
            }
        }
    };
    drop(transfer);
    outcome?;
    beside.commit()?;
    Ok(view)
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
    given_up: AtomicBool,
}

/// The thread that writes.
struct Writing {
    runtime: Handle,
    watch: Arc<Watch>,
    temporary: PathBuf,
}

impl Writing {
    fn run(self, fetched: Fetched) -> Result<(), Failure> {
        let Fetched {
            view,
            files,
            mut reader,
        } = fetched;
        let is_directory = view.shape == Shape::Directory || files.len() != 1;
        if is_directory {
            fs::create_dir(&self.temporary)
                .map_err(|error| Failure::file("make", &self.temporary, &error))?;
        }
        let mut target = Target {
            root: self.temporary,
            is_directory,
            made: PathBuf::new(),
            open: None,
        };
        let mut checked = Checked::new(&view.name, files);
        while let Some(bytes) = self.runtime.block_on(reader.next())? {
            if self.watch.given_up.load(Ordering::Relaxed) {
                return Err(given_up(&view.name));
            }
            checked.take(&bytes, |file, part| target.write(file, part))?;
            let length = bytes.len() as u64;
            self.watch.written.fetch_add(length, Ordering::Relaxed);
        }
        checked.end(|file, part| target.write(file, part))
    }
}

/// Where files are written; one is open at a time.
pub(super) struct Target {
    root: PathBuf,
    is_directory: bool,
    /// The directory that was made last.
    made: PathBuf,
    open: Option<(String, File)>,
}

impl Target {
    /// Writes into a directory that exists.
    pub(super) fn in_directory(root: &Path) -> Self {
        Self {
            root: root.to_owned(),
            is_directory: true,
            made: PathBuf::new(),
            open: None,
        }
    }

    pub(super) fn write(&mut self, file: &DatasetFile, part: &[u8]) -> Result<(), Failure> {
        let path = if self.is_directory {
            self.root.join(&file.name)
        } else {
            self.root.clone()
        };
        let fail = |error: io::Error| Failure::file("write", &path, &error);
        let is_open = matches!(&self.open, Some((name, _)) if *name == file.name);
        if !is_open {
            // Files of one directory are consecutive, so the parent usually exists already.
            let parent = path.parent().filter(|_| self.is_directory);
            if let Some(parent) = parent.filter(|parent| self.made != **parent) {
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

/// A temporary path beside the destination. It is renamed to the destination when it is complete,
/// and removed if it never is.
pub(super) struct StagedPath {
    pub(super) temporary: PathBuf,
    dest: PathBuf,
    has_appeared: bool,
}

impl StagedPath {
    pub(super) fn new(dest: &Path) -> Result<Self, Failure> {
        let name = dest
            .file_name()
            .ok_or_else(|| Failure::usage("DEST must end with a name that does not exist yet"))?;
        match fs::symlink_metadata(dest) {
            Ok(_) => return Err(taken(dest)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(Failure::file("write", dest, &error)),
        }
        let temporary = dest.with_file_name(format!(
            ".{}.vivat-{:08x}",
            // Only a part of the name is used, because the whole name may already have the maximum
            // length.
            name.to_string_lossy().chars().take(40).collect::<String>(),
            rand::random::<u32>()
        ));
        let parent = dest
            .parent()
            .filter(|parent| !parent.as_os_str().is_empty());
        if let Some(parent) = parent {
            match fs::metadata(parent) {
                Ok(metadata) if metadata.is_dir() => {}
                Ok(_) => {
                    let text = shown(&parent.to_string_lossy()).into_owned();
                    return Err(Failure::usage(format!("{text} is not a directory")));
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(Failure::file("write", parent, &error)),
            }
        }
        Ok(Self {
            temporary,
            dest: dest.to_owned(),
            has_appeared: false,
        })
    }

    /// Makes the directory that the destination is in, as jobs do for their outputs. Call this only
    /// when there is something to write.
    pub(super) fn make_parent(&self) -> Result<(), Failure> {
        match self.temporary.parent() {
            Some(parent) if !parent.as_os_str().is_empty() => {
                fs::create_dir_all(parent).map_err(|error| Failure::file("make", parent, &error))
            }
            Some(_) | None => Ok(()),
        }
    }

    pub(super) fn commit(mut self) -> Result<(), Failure> {
        match renameat_with(
            CWD,
            &self.temporary,
            CWD,
            &self.dest,
            RenameFlags::NOREPLACE,
        ) {
            Ok(()) => {}
            Err(Errno::EXIST) => return Err(taken(&self.dest)),
            // This file system cannot check and rename in one step, so check first.
            Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) => {
                if fs::symlink_metadata(&self.dest).is_ok() {
                    return Err(taken(&self.dest));
                }
                fs::rename(&self.temporary, &self.dest)
                    .map_err(|error| Failure::file("write", &self.dest, &error))?;
            }
            Err(errno) => return Err(Failure::file("write", &self.dest, &errno.into())),
        }
        self.has_appeared = true;
        Ok(())
    }
}

impl Drop for StagedPath {
    fn drop(&mut self) {
        if self.has_appeared {
            return;
        }
        // If it cannot be removed, it stays as a hidden file with `vivat` in its name.
        let _left = match fs::symlink_metadata(&self.temporary) {
            Ok(metadata) if metadata.is_dir() => fs::remove_dir_all(&self.temporary),
            Ok(_) => fs::remove_file(&self.temporary),
            Err(_) => Ok(()),
        };
    }
}

fn taken(dest: &Path) -> Failure {
    Failure::conflict(format!("{} exists", shown(&dest.to_string_lossy())))
        .hint("name a path that does not exist yet, or move that one away")
}

#[cfg(test)]
#[path = "get_tests.rs"]
mod tests;
