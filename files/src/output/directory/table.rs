//! A directory that holds a Delta table. Links inside it are never followed.

use std::collections::BTreeSet;
use std::fs::{self, File, Metadata, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::thread;
use std::time::Duration;

use vivat_engine::delta_log::{Entry, TableFolder};
use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::is_contained;

use super::probe::probe;
use super::replaced::Replaced;
use super::{Directory, at, discard, entries, if_present, rename_no_replace};
use crate::output::Abilities;
use crate::output::delta::{Exclusion, PENDING_FOLDER, RECEIPT_FOLDER, TableStore, is_foreign};
use crate::output::store::{StagedFile, Staging, folders_of};

/// A commit waits two minutes for another one on the same mount.
const LOCK_PAUSE: Duration = Duration::from_millis(10);
const LOCK_TRIES_MAX: u32 = 12_000;
const LOG_FOLDER: &str = "_delta_log/";
const DATA_ENDING: &str = ".parquet";

/// The directory of a Delta table, as one job sees it.
#[derive(Debug)]
pub(in crate::output) struct LocalTable {
    directory: Directory,
    abilities: OnceLock<Abilities>,
    /// `None` inside for a new table, whose files follow the umask.
    samples: OnceLock<Option<Samples>>,
}

/// The files whose rights the new files of a table get.
#[derive(Debug)]
struct Samples {
    log: Replaced,
    data: Option<Replaced>,
}

impl LocalTable {
    pub(in crate::output) fn new(directory: Directory) -> Self {
        Self {
            directory,
            abilities: OnceLock::new(),
            samples: OnceLock::new(),
        }
    }

    /// Returns a table that behaves as on a mounted bucket.
    #[cfg(test)]
    pub(in crate::output) fn without_links(directory: Directory) -> Self {
        let abilities = Abilities {
            links: false,
            ..Abilities::ALL
        }
        .into();
        Self {
            directory,
            abilities,
            samples: OnceLock::new(),
        }
    }

    fn abilities(&self) -> io::Result<Abilities> {
        if let Some(known) = self.abilities.get() {
            return Ok(*known);
        }
        let scratch = self.path(PENDING_FOLDER.trim_end_matches('/'))?;
        self.create_folder_of(&scratch.join("probe"))?;
        let found = probe(&scratch)?;
        Ok(*self.abilities.get_or_init(|| found))
    }

    /// Returns the path of a name. A link could lead to files that the worker keeps from jobs.
    fn path(&self, name: &str) -> io::Result<PathBuf> {
        let is_link = |part: &str| self.directory.target.join(part).is_symlink();
        if !is_contained(name) || folders_of(name).chain([name]).any(is_link) {
            let problem = format!("`{name}` is a link, or leads out of the table");
            return Err(io::Error::other(problem));
        }
        Ok(self.directory.target.join(name))
    }

    /// Returns the file whose rights a new file of this name gets. Ledgers follow the log.
    fn sample_for(&self, name: &str) -> Option<&Replaced> {
        let find = || {
            let log = self.path(LOG_FOLDER.trim_end_matches('/')).ok()?;
            Some(Samples {
                log: Replaced::among_table_files(&log, ".json")?,
                data: Replaced::among_table_files(&self.directory.target, DATA_ENDING),
            })
        };
        let samples = self.samples.get_or_init(find).as_ref()?;
        let is_data = name.ends_with(DATA_ENDING) && !name.starts_with(LOG_FOLDER);
        Some(
            samples
                .data
                .as_ref()
                .filter(|_| is_data)
                .unwrap_or(&samples.log),
        )
    }

    /// Creates a file that does not exist, and the folders above it. It gets `sample`'s rights.
    fn create_file(&self, name: &str, sample: Option<&Replaced>) -> io::Result<File> {
        let path = self.path(name)?;
        self.directory.require_trace()?;
        let create = || {
            self.create_folder_of(&path)?;
            let created = match sample {
                Some(sample) => sample.create_alike(&path),
                None => File::create_new(&path),
            };
            created.map_err(at(&path))
        };
        match create() {
            // A vacuum has just removed the empty folder.
            Err(error) if error.kind() == io::ErrorKind::NotFound => create(),
            created => created,
        }
    }

    fn create_folder_of(&self, path: &Path) -> io::Result<()> {
        let Some(folder) = path.parent().filter(|folder| !folder.is_dir()) else {
            return Ok(());
        };
        self.directory.require_trace()?;
        self.create_folder_of(folder)?;
        match fs::create_dir(folder) {
            Err(_) if folder.is_dir() => {}
            created => created.map_err(at(folder))?,
        }
        let above = folder.parent().unwrap_or(folder);
        self.directory.durability.sync(above)
    }

    /// Writes a file under another name, and lets `publish` give it its own.
    fn write_whole(
        &self,
        name: &str,
        bytes: &[u8],
        publish: impl FnOnce(&Path, &Path) -> io::Result<()>,
    ) -> io::Result<()> {
        let (tag, random) = (self.directory.owner.tag(), rand::random::<u64>());
        let new = format!("{PENDING_FOLDER}{tag}.{random:016x}.new");
        let (new_path, path) = (self.path(&new)?, self.path(name)?);
        let write = || {
            let mut file = self.create_file(&new, self.sample_for(name))?;
            file.write_all(bytes)?;
            self.directory.durability.sync_file(&file)?;
            self.create_folder_of(&path)?;
            publish(&new_path, &path).map_err(at(&path))?;
            self.sync_folders([name].into_iter())
        };
        let written = write();
        discard(&new_path);
        written
    }

    /// Syncs all folders above some names. Another process may have made them a moment ago.
    fn sync_folders<'n>(&self, names: impl Iterator<Item = &'n str>) -> io::Result<()> {
        let folders: BTreeSet<&str> = names.flat_map(folders_of).chain([""]).collect();
        let paths = folders
            .iter()
            .map(|folder| self.directory.target.join(folder));
        self.directory
            .durability
            .sync_all(&paths.collect::<Vec<_>>())
    }
}

impl TableFolder for LocalTable {
    fn list(&self, folder: &str, after: &str) -> io::Result<Vec<Entry>> {
        let mut found = Vec::new();
        for listed in entries(&self.path(folder.trim_end_matches('/'))?)? {
            let name = format!("{folder}{}", listed.file_name().display());
            if name.as_str() > after
                && let Some(file) = if_present(listed.metadata())?
                && !file.is_dir()
            {
                found.push(entry(name, &file));
            }
        }
        Ok(found)
    }

    fn stat(&self, name: &str) -> io::Result<Option<Entry>> {
        let file = if_present(fs::metadata(self.path(name)?))?;
        Ok(file.map(|file| entry(name.to_owned(), &file)))
    }

    fn get(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        let path = self.path(name)?;
        if_present(fs::read(&path)).map_err(at(&path))
    }

    fn put_new(&self, name: &str, bytes: &[u8]) -> io::Result<bool> {
        let publish = if self.abilities()?.links {
            link_new
        } else {
            rename_new
        };
        // The sync before may have taken long, and the name may be free again by now.
        let publish = |new: &Path, path: &Path| {
            self.directory.gate.check_is_running()?;
            publish(new, path)
        };
        match self.write_whole(name, bytes, publish) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
            written => written.map(|()| true),
        }
    }

    fn put(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.write_whole(name, bytes, |new, path| {
            if let Some(replaced) = self.directory.replaced(name) {
                replaced.pass_rights(new, None)?;
            }
            fs::rename(new, path)
        })
    }
}

impl Staging for LocalTable {
    fn allows(&self, name: &str) -> bool {
        self.directory.allows(name)
    }

    fn create(&self, key: &str, _: &str) -> io::Result<Box<dyn StagedFile>> {
        Ok(Box::new(self.create_file(key, self.sample_for(key))?))
    }

    fn write_journal(&self, key: &str, json: &[u8], files: &[String]) -> io::Result<()> {
        let paths = files.iter().map(|name| self.directory.target.join(name));
        self.directory
            .durability
            .sync_all(&paths.collect::<Vec<_>>())?;
        self.sync_folders(files.iter().map(String::as_str))?;
        self.put(key, json)
    }

    fn read(&self, key: &str) -> io::Result<Option<Vec<u8>>> {
        self.get(key)
    }

    fn discard(&self, key: &str) {
        if let Ok(path) = self.path(key) {
            discard(&path);
        }
    }

    fn cause(&self, error: &io::Error) -> FailureCause {
        self.directory.cause(error)
    }
}

impl TableStore for LocalTable {
    fn exclusion(&self) -> io::Result<Exclusion> {
        if self.abilities()?.links {
            return Ok(Exclusion::All);
        }
        let mount = mount_point(&self.directory.target).map_err(at(&self.directory.target))?;
        Ok(Exclusion::Mount(mount.display().to_string()))
    }

    fn get_uncached(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        // A mount asks its bucket what a folder holds that it has just made.
        let path = self.path(name)?;
        match self.create_folder_of(&path) {
            // A rival has made the folder, and removed it again.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            created => created?,
        }
        let found = self.get(name)?;
        if found.is_none()
            && let Some(folder) = path.parent()
        {
            // Otherwise the mount would remember that it is empty.
            let _filled_meanwhile = fs::remove_dir(folder);
        }
        Ok(found)
    }

    fn any_name(&self) -> io::Result<Option<String>> {
        let names = entries(&self.directory.target)?.into_iter();
        Ok(names
            .map(|entry| entry.file_name().to_string_lossy().into_owned())
            .filter(|name| is_foreign(name) && name != "lost+found")
            .min())
    }

    fn stat_all(&self, names: &[&str]) -> io::Result<Vec<Option<Entry>>> {
        names.iter().map(|name| self.stat(name)).collect()
    }

    fn list_all(&self) -> io::Result<Vec<Entry>> {
        let (mut found, mut folders) = (Vec::new(), vec![String::new()]);
        while let Some(folder) = folders.pop() {
            for listed in entries(&self.directory.target.join(&folder))? {
                // No log can have a name that is not text.
                let Ok(name) = listed.file_name().into_string() else {
                    continue;
                };
                let is_closed = name.starts_with('.') || name == "lost+found";
                match if_present(listed.metadata())? {
                    Some(file) if file.is_file() => {
                        found.push(entry(folder.clone() + &name, &file))
                    }
                    Some(file) if file.is_dir() && !is_closed => {
                        folders.push(format!("{folder}{name}/"))
                    }
                    Some(_) | None => {}
                }
            }
        }
        Ok(found)
    }

    fn remove_with_folders(&self, names: Vec<String>) -> io::Result<()> {
        let folders: BTreeSet<String> = names
            .iter()
            .flat_map(|name| folders_of(name))
            .filter(|folder| folder.contains('=') || folder.starts_with(RECEIPT_FOLDER))
            .map(str::to_owned)
            .collect();
        self.remove_all(names)?;
        for folder in folders.iter().rev() {
            let _not_empty = fs::remove_dir(self.path(folder)?);
        }
        Ok(())
    }

    fn sync_log(&self) -> io::Result<()> {
        self.sync_folders([LOG_FOLDER].into_iter())
    }

    fn remove_all(&self, names: Vec<String>) -> io::Result<()> {
        names
            .iter()
            .try_for_each(|name| vivat_disk::remove_file(&self.path(name)?))
    }
}

/// Gives a file a name that must be free. Unlike with a rename, the server decides that.
fn link_new(new: &Path, path: &Path) -> io::Result<()> {
    match fs::hard_link(new, path) {
        // SFTP has no error of its own for a taken name.
        Err(_) if path.exists() => Err(io::ErrorKind::AlreadyExists.into()),
        linked => linked,
    }
}

/// Does the same without links. The kernel itself locks a folder, for all who use this mount.
fn rename_new(new: &Path, path: &Path) -> io::Result<()> {
    let folder = File::open(path.parent().unwrap_or(path))?;
    for _ in 0..LOCK_TRIES_MAX {
        match folder.try_lock() {
            Err(TryLockError::WouldBlock) => thread::sleep(LOCK_PAUSE),
            Ok(()) | Err(TryLockError::Error(_)) => return rename_no_replace(new, path),
        }
    }
    Err(io::Error::other(
        "another commit has kept its folder locked for two minutes",
    ))
}

/// Returns the outermost folder around a path that is on the same file system.
fn mount_point(path: &Path) -> io::Result<PathBuf> {
    let (path, device) = (fs::canonicalize(path)?, fs::metadata(path)?.dev());
    let inside = path
        .ancestors()
        .take_while(|above| fs::metadata(above).is_ok_and(|folder| folder.dev() == device));
    Ok(inside.last().unwrap_or(&path).to_owned())
}

fn entry(name: String, file: &Metadata) -> Entry {
    Entry {
        name,
        bytes: file.len(),
        modified_ms: file.mtime().saturating_mul(1_000) + file.mtime_nsec() / 1_000_000,
    }
}
