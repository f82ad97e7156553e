//! A directory as an output, on a file system that the job's workers share.
//!
//! ```text
//! NAME/                 the result, and the user's own files
//! .NAME.TAG.staging/    the job's parts, and the tree that each commit attempt builds
//! .NAME.pending/TAG.*   named files and their journals
//! .NAME.TAG.swap/       the new tree just before the exchange, and the old one after it
//! .NAME.TAG.aside/      the old tree between two renames, where there is no exchange
//! .NAME.TAG.next/       the new tree while the result of TAG, which cannot move, is deleted
//! .NAME.vivat-lock      held from the last inspection to the end of the sweep
//! .NAME.vivat-claim     stands for that lock where files cannot be locked
//! ```
//!
//! Staged and pending files may be deleted by tree. A swap tree never is: it may hold the only copy
//! of a file of the user.

mod calls;
mod listing;
mod lock;
mod markers;
mod mount;
mod part;
mod partitions;
pub(super) mod probe;
mod publish;
mod replaced;
mod rights;
mod table;
mod tree;

use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;

use parking_lot::Mutex;
use vivat_disk::is_full;
use vivat_engine::cpu;
use vivat_engine::disk::describe;
use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::{is_contained, part_name};
use vivat_shared::details::UndeletedFiles;
use vivat_shared::threads;

pub use self::calls::{is_mount_point, rename_no_replace};
pub use self::mount::PlanTrace;
use self::part::PartFile;
use self::replaced::NewFile;
pub use self::rights::copy_rights;
pub(super) use self::table::LocalTable;
use super::faults::{point, step};
use super::part::Part;
use super::store::{Change, Contents, Layout, StagedFile, Staging, Store, Swap};
use super::{Abilities, Gate, Owner};
use crate::results::{MANIFEST, PENDING, ResultFile};

/// What the keys of the files in the staging directory begin with.
const STAGING: &str = "_staging/";
/// The usual limit of file systems.
const NAME_BYTES_MAX: usize = 255;
/// Files that are synced at once share the writes of the file system's own journal.
const SYNC_THREADS: usize = 8;

/// When files are synced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    /// Never, because the output is deleted when the process ends.
    Temporary,
    /// When they are complete.
    Synced,
    /// Also while a large part is written, by another thread.
    SyncedEarly,
}

impl Durability {
    fn sync(self, path: &Path) -> io::Result<()> {
        match self.sync_file(&File::open(path)?) {
            // Some network file systems leave the durability of names to their server.
            Err(error) if calls::is_unsupported(&error) && path.is_dir() => Ok(()),
            synced => synced,
        }
    }

    fn sync_file(self, file: &File) -> io::Result<()> {
        match self {
            Self::Temporary => Ok(()),
            Self::Synced | Self::SyncedEarly => file.sync_all(),
        }
    }

    fn sync_all(self, paths: &[PathBuf]) -> io::Result<()> {
        let sync = |paths: &[PathBuf]| paths.iter().try_for_each(|path| self.sync(path));
        if paths.len() <= 1 || self == Self::Temporary {
            return sync(paths);
        }
        thread::scope(|scope| {
            let threads = paths
                .chunks(paths.len().div_ceil(SYNC_THREADS))
                .map(|paths| cpu::delegated(move || sync(paths)))
                .map(|sync| threads::named("sync").spawn_scoped(scope, sync))
                .collect::<io::Result<Vec<_>>>()?;
            threads
                .into_iter()
                .try_for_each(threads::ScopedThread::join)
        })
    }
}

/// The paths of one job's output.
#[derive(Debug, Clone)]
pub struct Directory {
    /// When files are synced.
    pub durability: Durability,
    /// The attempt that writes it.
    pub gate: Gate,
    /// What the job's plan has left here. Nothing is created at a place that lacks it.
    pub plan_trace: Option<PlanTrace>,
    pub(super) owner: Owner,
    pub(super) display: String,
    /// The directory that readers see.
    pub(super) target: PathBuf,
    parent: PathBuf,
    /// What the hidden names beside the target begin with.
    hidden_prefix: String,
    /// What the last sweep has had to leave.
    undeleted: Arc<Mutex<Option<UndeletedFiles>>>,
}

impl Directory {
    /// Takes an absolute path, and the path as the user wrote it.
    ///
    /// # Errors
    ///
    /// Returns an error if the path has no last component (`/`, `..`).
    pub fn new(path: &Path, display: &str, owner: Owner) -> Result<Self, FailureCause> {
        let Some((parent, name)) = path.parent().zip(path.file_name()) else {
            return Err(FailureCause::OutputUnwritable {
                path: display.to_owned(),
                detail: "the path has no last component to create".to_owned(),
            });
        };
        Ok(Self {
            durability: Durability::SyncedEarly,
            gate: Gate::default(),
            plan_trace: None,
            owner,
            display: display.to_owned(),
            target: parent.join(name),
            parent: parent.to_owned(),
            hidden_prefix: format!(".{}.", name.display()),
            undeleted: Arc::default(),
        })
    }

    /// Returns the job's staging directory.
    pub fn staging(&self) -> PathBuf {
        self.staging_of(&self.owner.tag())
    }

    fn staging_of(&self, tag: &str) -> PathBuf {
        self.beside(&format!("{tag}.staging"))
    }

    fn pending(&self) -> PathBuf {
        self.beside("pending")
    }

    fn beside(&self, ending: &str) -> PathBuf {
        self.parent.join(format!("{}{ending}", self.hidden_prefix))
    }

    /// Returns the path of a staged file.
    fn staged_path(&self, key: &str) -> io::Result<PathBuf> {
        match (key.strip_prefix(PENDING), key.strip_prefix(STAGING)) {
            (Some(rest), _) if is_contained(rest) => Ok(self.pending().join(rest)),
            (_, Some(rest)) if is_contained(rest) => Ok(self.staging().join(rest)),
            _ => Err(io::Error::other(
                "a record names a file outside of the result",
            )),
        }
    }

    /// Returns where a file is now. A listing must have shown that it is there.
    fn path_of(&self, file: &ResultFile) -> io::Result<PathBuf> {
        match file.staged_at() {
            Some(key) => self.staged_path(key),
            None => Ok(self.target.join(&file.name)),
        }
    }

    fn create_pending(&self, path: &Path, name: &str) -> io::Result<NewFile> {
        step("pending-create")?;
        self.create_staged(path, name)
            .or_else(|_no_folder| {
                self.require_trace()?;
                let is_first = !self.pending().is_dir();
                // Another task may have made it, and not set its rights yet.
                self.create_work_folder(&self.pending())?;
                path.parent().map_or(Ok(()), fs::create_dir_all)?;
                if is_first {
                    self.durability.sync(&self.parent)?;
                }
                self.create_staged(path, name)
            })
            .map_err(at(&self.pending()))
    }
}

impl Staging for Directory {
    fn allows(&self, name: &str) -> bool {
        name.split('/')
            .all(|component| component.len() <= NAME_BYTES_MAX)
    }

    fn create(&self, key: &str, name: &str) -> io::Result<Box<dyn StagedFile>> {
        let path = self.staged_path(key)?;
        if key.starts_with(PENDING) {
            return Ok(Box::new(self.create_pending(&path, name)?));
        }
        self.begin()?;
        point("part-create")?;
        let file = self.create_staged(&path, name)?.file;
        Ok(Box::new(PartFile::new(file, &path, self.durability)))
    }

    fn write_journal(&self, key: &str, json: &[u8], files: &[String]) -> io::Result<()> {
        let path = self.staged_path(key)?;
        let new = path.with_extension("new");
        let write = || {
            // It has the names that the manifest will have.
            self.create_pending(&new, MANIFEST)?.write_all(json)?;
            let mut paths = files
                .iter()
                .map(|key| self.staged_path(key))
                .collect::<io::Result<Vec<_>>>()?;
            paths.extend(
                paths
                    .first()
                    .and_then(|file| file.parent())
                    .map(Path::to_owned),
            );
            paths.push(new.clone());
            self.durability.sync_all(&paths)?;
            step("journal-rename")?;
            fs::rename(&new, &path)?;
            self.durability.sync(&self.pending())
        };
        write().inspect_err(|_| discard(&new))
    }

    fn read(&self, key: &str) -> io::Result<Option<Vec<u8>>> {
        if_present(fs::read(self.staged_path(key)?))
    }

    fn discard(&self, key: &str) {
        if let Ok(path) = self.staged_path(key) {
            discard(&path);
        }
    }

    fn cause(&self, error: &io::Error) -> FailureCause {
        if !is_full(error) {
            return FailureCause::OutputUnwritable {
                path: self.display.clone(),
                detail: error.to_string(),
            };
        }
        let mut what = format!("output {} in {}", self.display, describe(&self.parent));
        if self.pending().is_dir() {
            let pending = self.pending();
            what += &format!("; {} has the results of unfinished jobs", pending.display());
        }
        FailureCause::DiskFull { what }
    }
}

impl Store for Directory {
    fn list(&self, layout: &Layout) -> io::Result<Contents> {
        let mut contents = self.contents()?;
        if !layout.has_named_files() {
            // Another plan of the same retry may have made the folder anew.
            let parts = format!("{STAGING}part-");
            contents.has_staging &= contents.staged.keys().any(|key| key.starts_with(&parts));
        }
        Ok(contents)
    }

    fn begin(&self) -> io::Result<()> {
        if self.staging().is_dir() {
            return Ok(());
        }
        self.require_trace()?;
        point("staging-create")?;
        self.create_work_folder(&self.staging())
            .map_err(at(&self.staging()))?;
        // The output may have become private since an earlier job left its files.
        self.protect(&self.pending());
        self.durability.sync(&self.parent)
    }

    fn abilities(&self) -> io::Result<Abilities> {
        // A job that has just published may sweep the folder of the probe.
        if_present(self.checked_abilities())?.map_or_else(|| self.checked_abilities(), Ok)
    }

    fn part_key(&self, part: Part, _: &str) -> String {
        let key = format!(
            "{STAGING}{}.attempt-{}",
            part_name(part.partition),
            part.attempt
        );
        match part.copied_by {
            Some(commit) => format!("{key}.copy-{commit}"),
            None => key,
        }
    }

    fn checksum(&self, file: &ResultFile) -> io::Result<u32> {
        let mut sum = crc32c::Crc32cWriter::new(io::sink());
        io::copy(&mut File::open(self.path_of(file)?)?, &mut sum)?;
        Ok(sum.crc32c())
    }

    fn undeleted(&self) -> Option<UndeletedFiles> {
        self.undeleted.lock().clone()
    }

    fn abandon(&self) -> io::Result<()> {
        step("staging-delete")?;
        vivat_disk::remove_tree(&self.staging())
    }

    fn publish(&self, change: Change<'_>) -> io::Result<Swap> {
        self.swap_and_sweep(change)
    }

    fn finish(&self) -> io::Result<()> {
        let _lock = self.lock()?;
        self.settle_swaps()?;
        match self.current_tag()? {
            Some(tag) => self.sweep(&tag),
            None => Ok(()),
        }
    }
}

impl StagedFile for File {
    fn set_mode(&mut self, mode: u32) {
        // The job must be able to read its result, and no result may run as the worker's user.
        let _has_no_modes = self.set_permissions(Permissions::from_mode((mode & 0o777) | 0o400));
    }

    fn finish(self: Box<Self>) -> io::Result<Option<String>> {
        step("pending-finish")?;
        Ok(Some(listing::stamp(&self.metadata()?)))
    }
}

fn discard(path: &Path) {
    if let Err(error) = step("staged-delete").and_then(|()| vivat_disk::remove_file(path)) {
        tracing::warn!(path = %path.display(), error = %error, "cannot delete a staged file");
    }
}

/// Turns the error for a path that does not exist into `None`.
fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Returns a function that adds a path to an error.
fn at(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// Lists a folder. One that does not exist has no entries, and a deleted file is none.
fn entries(folder: &Path) -> io::Result<Vec<fs::DirEntry>> {
    let entries = if_present(fs::read_dir(folder)).map_err(at(folder))?;
    let mut entries = entries
        .into_iter()
        .flatten()
        .collect::<io::Result<Vec<_>>>()?;
    entries.retain(|entry| !calls::is_deleted_file(&entry.file_name()));
    Ok(entries)
}
