//! A directory that holds a Delta table. Links inside it are never followed.

use std::collections::BTreeSet;
use std::fs::{self, File, Metadata};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use vivat_engine::delta_log::{Entry, TableFolder};
use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::is_contained;

use super::{Directory, at, discard, entries, if_present, rename_no_replace};
use crate::output::delta::{PENDING_FOLDER, TableStore, is_foreign};
use crate::output::store::{StagedFile, Staging, folders_of};

/// The directory of a Delta table, as one job sees it.
#[derive(Debug)]
pub(in crate::output) struct LocalTable(Directory);

impl LocalTable {
    pub(in crate::output) fn new(directory: Directory) -> Self {
        Self(directory)
    }

    /// Returns the path of a name. A link could lead to files that the worker keeps from jobs.
    fn path(&self, name: &str) -> io::Result<PathBuf> {
        let is_link = |part: &str| self.0.target.join(part).is_symlink();
        if !is_contained(name) || folders_of(name).chain([name]).any(is_link) {
            let problem = format!("`{name}` is a link, or leads out of the table");
            return Err(io::Error::other(problem));
        }
        Ok(self.0.target.join(name))
    }

    /// Creates a file that does not exist, and the folders above it.
    fn create_file(&self, name: &str) -> io::Result<File> {
        let path = self.path(name)?;
        self.create_folder_of(&path)?;
        File::create_new(&path).map_err(at(&path))
    }

    fn create_folder_of(&self, path: &Path) -> io::Result<()> {
        let Some(folder) = path.parent().filter(|folder| !folder.is_dir()) else {
            return Ok(());
        };
        self.create_folder_of(folder)?;
        match fs::create_dir(folder) {
            Err(_) if folder.is_dir() => {}
            created => created.map_err(at(folder))?,
        }
        let above = folder.parent().unwrap_or(folder);
        self.0.durability.sync(above)
    }

    /// Writes a file under another name, and lets `publish` give it its own.
    fn write_whole(
        &self,
        name: &str,
        bytes: &[u8],
        publish: impl FnOnce(&Path, &Path) -> io::Result<()>,
    ) -> io::Result<()> {
        let (tag, random) = (self.0.owner.tag(), rand::random::<u64>());
        let new = format!("{PENDING_FOLDER}{tag}.{random:016x}.new");
        let (new_path, path) = (self.path(&new)?, self.path(name)?);
        let write = || {
            let mut file = self.create_file(&new)?;
            file.write_all(bytes)?;
            self.0.durability.sync_file(&file)?;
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
        let paths = folders.iter().map(|folder| self.0.target.join(folder));
        self.0.durability.sync_all(&paths.collect::<Vec<_>>())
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
        // Unlike a rename, a link fails for a taken name on NFS, too.
        let publish = |new: &Path, path: &Path| match fs::hard_link(new, path) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                rename_no_replace(new, path)
            }
            linked => linked,
        };
        match self.write_whole(name, bytes, publish) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
            written => written.map(|()| true),
        }
    }

    fn put(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.write_whole(name, bytes, |new, path| fs::rename(new, path))
    }
}

impl Staging for LocalTable {
    fn allows(&self, name: &str) -> bool {
        self.0.allows(name)
    }

    fn create(&self, key: &str) -> io::Result<Box<dyn StagedFile>> {
        Ok(Box::new(self.create_file(key)?))
    }

    fn write_journal(&self, key: &str, json: &[u8], files: &[String]) -> io::Result<()> {
        let paths = files.iter().map(|name| self.0.target.join(name));
        self.0.durability.sync_all(&paths.collect::<Vec<_>>())?;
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
        self.0.cause(error)
    }
}

impl TableStore for LocalTable {
    fn any_name(&self) -> io::Result<Option<String>> {
        let names = entries(&self.0.target)?.into_iter();
        Ok(names
            .map(|entry| entry.file_name().to_string_lossy().into_owned())
            .filter(|name| is_foreign(name) && name != "lost+found")
            .min())
    }

    fn stat_all(&self, names: &[&str]) -> io::Result<Vec<Option<Entry>>> {
        names.iter().map(|name| self.stat(name)).collect()
    }

    fn sync_log(&self) -> io::Result<()> {
        self.sync_folders(["_delta_log/"].into_iter())
    }

    fn remove_all(&self, names: Vec<String>) -> io::Result<()> {
        names
            .iter()
            .try_for_each(|name| vivat_disk::remove_file(&self.path(name)?))
    }
}

fn entry(name: String, file: &Metadata) -> Entry {
    Entry {
        name,
        bytes: file.len(),
        modified_ms: file.mtime().saturating_mul(1_000) + file.mtime_nsec() / 1_000_000,
    }
}
