//! A directory as the store of [files with names of their own](crate::results).

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::thread;

use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::is_contained;

use super::OutputPaths;
use super::objects::MARKERS;
use crate::results::{Journal, Listing, PENDING, PendingFile, ResultFile, ResultStore, Stat};

/// Files that are synced at once share the writes of the file system's own journal.
const SYNC_THREADS: usize = 8;

impl OutputPaths {
    fn path_of(&self, key: &str) -> io::Result<PathBuf> {
        if !is_contained(key) {
            return Err(io::Error::other(
                "a record names a file outside of the result",
            ));
        }
        Ok(match key.strip_prefix(PENDING) {
            Some(rest) => self.pending.join(rest),
            None => self.target.join(key),
        })
    }

    fn create_pending(&self, path: &Path) -> io::Result<File> {
        File::create(path).or_else(|_no_folder| {
            let is_first = !self.pending.is_dir();
            path.parent().map_or(Ok(()), fs::create_dir_all)?;
            if is_first {
                self.sync(&self.parent)?;
            }
            File::create(path)
        })
    }

    fn sync_all(&self, paths: &[PathBuf]) -> io::Result<()> {
        thread::scope(|scope| {
            let shares = paths.chunks(paths.len().div_ceil(SYNC_THREADS).max(1));
            let start = |paths: &'_ [PathBuf]| {
                let paths = paths.to_vec();
                let sync = move || paths.iter().try_for_each(|path| self.sync(path));
                thread::Builder::new().spawn_scoped(scope, sync)
            };
            let threads = shares.map(start).collect::<io::Result<Vec<_>>>()?;
            let panicked = |_| Err(io::Error::other("syncing a result panicked"));
            threads
                .into_iter()
                .try_for_each(|it| it.join().unwrap_or_else(panicked))
        })
    }

    /// Returns true if the target has these files, and no others.
    pub(super) fn has_exactly(&self, journal: &Journal) -> io::Result<bool> {
        if journal.files().any(|file| file.at.is_some()) {
            return Ok(false);
        }
        let mut found = Listing::new();
        walk(&self.target, "", &mut found)?;
        let mut names = journal.files().map(|it| it.name.as_str()).chain(MARKERS);
        Ok(names.all(|name| found.remove(name).is_some()) && found.is_empty())
    }

    /// Links the files into the staging directory, under their names. They stay where they are,
    /// too, in case this attempt does not end.
    pub(super) fn link_files(&self, journal: &Journal) -> io::Result<()> {
        let above = journal
            .files()
            .flat_map(|it| Path::new(&it.name).ancestors().skip(1));
        let folders: BTreeSet<&Path> = above.chain([Path::new("")]).collect();
        let folders: Vec<PathBuf> = folders.iter().map(|it| self.staging.join(it)).collect();
        folders.iter().try_for_each(fs::create_dir_all)?;
        for file in journal.files() {
            let named =
                |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", file.name));
            self.link(file).map_err(named)?;
        }
        self.sync_all(&folders)
    }

    fn link(&self, file: &ResultFile) -> io::Result<()> {
        // An earlier commit attempt may have moved the old output away.
        let places = [self.path_of(file.key())?, self.moved_away.join(file.key())];
        let is_whole = |path: &&PathBuf| {
            path.symlink_metadata()
                .is_ok_and(|it| it.is_file() && it.len() == file.bytes)
        };
        let source = places.iter().find(is_whole);
        let source = source.ok_or_else(|| io::Error::other("it was changed while the job ran"))?;
        let named = self.staging.join(&file.name);
        fs::hard_link(source, &named).or_else(|_has_no_links| {
            // This also fails if the file system takes two names for the same.
            let mut copy = File::create_new(&named)?;
            io::copy(&mut File::open(source)?, &mut copy)?;
            self.sync_file(&copy)
        })
    }
}

/// Lists the regular files below a directory. Links are not followed.
fn walk(directory: &Path, prefix: &str, found: &mut Listing) -> io::Result<()> {
    let is_gone = |error: &io::Error| error.kind() == io::ErrorKind::NotFound;
    let entries = match fs::read_dir(directory) {
        Err(error) if is_gone(&error) => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let key = format!("{prefix}{}", entry.file_name().display());
        match entry.metadata() {
            Ok(it) if it.is_dir() => walk(&entry.path(), &(key + "/"), found)?,
            Ok(it) if it.is_file() => {
                let modified_ns =
                    i128::from(it.mtime()) * 1_000_000_000 + i128::from(it.mtime_nsec());
                found.insert(
                    key,
                    Stat {
                        bytes: it.len(),
                        modified_ns,
                    },
                );
            }
            Err(error) if !is_gone(&error) => return Err(error),
            Ok(_) | Err(_) => {}
        }
    }
    Ok(())
}

impl ResultStore for OutputPaths {
    fn list(&self, with_result: bool) -> Result<Listing, FailureCause> {
        let mut found = Listing::new();
        let result = with_result.then_some((&self.target, ""));
        for (directory, prefix) in result.into_iter().chain([(&self.pending, PENDING)]) {
            walk(directory, prefix, &mut found).map_err(|error| self.cause(&error))?;
        }
        Ok(found)
    }

    fn read(&self, key: &str) -> Result<Vec<u8>, FailureCause> {
        match self.path_of(key).and_then(fs::read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            read => read.map_err(|error| self.cause(&error)),
        }
    }

    fn create(&self, key: &str) -> Result<Box<dyn PendingFile>, FailureCause> {
        let file = self
            .path_of(key)
            .and_then(|path| self.create_pending(&path));
        Ok(Box::new(file.map_err(|error| self.cause(&error))?))
    }

    fn write_journal(&self, key: &str, json: &[u8], files: &[String]) -> Result<(), FailureCause> {
        let write = || {
            let path = self.path_of(key)?;
            let new = path.with_extension("new");
            self.create_pending(&new)?.write_all(json)?;
            let mut paths = files
                .iter()
                .map(|it| self.path_of(it))
                .collect::<io::Result<Vec<_>>>()?;
            paths.extend(paths.first().and_then(|it| it.parent()).map(Path::to_owned));
            paths.push(new.clone());
            self.sync_all(&paths)?;
            fs::rename(new, path)?;
            self.sync(&self.pending)
        };
        write().map_err(|error| self.cause(&error))
    }

    fn clear_pending(&self) -> Result<(), FailureCause> {
        let mut both = [&self.pending, &self.staging].into_iter();
        both.try_for_each(|it| vivat_disk::remove_tree(it))
            .map_err(|error| self.cause(&error))
    }

    fn write_cause(&self, error: &io::Error) -> FailureCause {
        self.cause(error)
    }
}

impl PendingFile for File {
    fn complete(self: Box<Self>) -> io::Result<()> {
        Ok(())
    }
}
