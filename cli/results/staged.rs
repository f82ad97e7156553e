//! Writes a single file or a fetched dataset under another name, so that it appears whole.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use vivat_files::output::{copy_rights, rename_no_replace};
use vivat_shared::shown::shown;
use vivat_view::failure::Failure;

use crate::process::temporary::{SUFFIX, lock, sweep};

/// A temporary path beside the destination. It is renamed to the destination when it is complete,
/// and removed if it never is. After a kill, the next write to that destination removes it.
pub struct StagedPath {
    pub temporary: PathBuf,
    /// What its name begins with, and those of other writes to the destination.
    prefix: String,
    lock: Option<File>,
    dest: PathBuf,
    replaces: bool,
    has_appeared: bool,
}

impl StagedPath {
    /// Takes a destination that must not exist.
    pub fn new(dest: &Path) -> Result<Self, Failure> {
        let staged = Self::beside(dest)?;
        match fs::symlink_metadata(dest) {
            Ok(_) => return Err(taken(dest)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(Failure::file("write", dest, &error)),
        }
        Ok(staged)
    }

    /// Takes a destination that may be a regular file already, or a link to one.
    pub fn replacing(dest: &Path) -> Result<Self, Failure> {
        let real = fs::canonicalize(dest).ok().filter(|_| dest.is_symlink());
        let mut staged = Self::beside(real.as_deref().unwrap_or(dest))?;
        staged.replaces = true;
        Ok(staged)
    }

    fn beside(dest: &Path) -> Result<Self, Failure> {
        let name = dest
            .file_name()
            .ok_or_else(|| Failure::usage("DEST must end with a name that does not exist yet"))?;
        // Only a part of the name is used, because the whole name may already have the maximum
        // length.
        let name: String = name.to_string_lossy().chars().take(40).collect();
        let prefix = format!(".{name}.vivat-");
        let temporary =
            dest.with_file_name(format!("{prefix}{:08x}{}", rand::random::<u32>(), *SUFFIX));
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
            prefix,
            lock: None,
            dest: dest.to_owned(),
            replaces: false,
            has_appeared: false,
        })
    }

    /// Makes the directory that the destination is in, as jobs do for their outputs, and then the
    /// temporary path.
    fn create(&mut self, make: impl FnOnce(&Path) -> io::Result<File>) -> Result<File, Failure> {
        let parent = self
            .temporary
            .parent()
            .filter(|parent| !parent.as_os_str().is_empty());
        let parent = parent.unwrap_or(Path::new("."));
        fs::create_dir_all(parent).map_err(|error| Failure::file("make", parent, &error))?;
        sweep(parent, &self.prefix);

        let failed = |error| Failure::file("write", &self.dest, &error);
        let made = make(&self.temporary).map_err(failed)?;
        // On SMB, a lock keeps out all that have opened the file separately, in this process too.
        self.lock = Some(lock(made.try_clone().map_err(failed)?));
        Ok(made)
    }

    /// Creates the temporary path as a directory.
    pub fn create_dir(&mut self) -> Result<(), Failure> {
        self.create(|path| fs::create_dir(path).and_then(|()| File::open(path)))
            .map(drop)
    }

    /// Creates the temporary path as a file, with the rights of the one that it replaces.
    pub fn create_file(&mut self) -> Result<File, Failure> {
        // Whoever opens it before it has those rights could read all that follows.
        let mode = if self.dest.exists() { 0o600 } else { 0o666 };
        let mut options = File::options();
        options.write(true).create_new(true).mode(mode);
        let file = self.create(|path| options.open(path))?;
        copy_rights(&self.dest, &self.temporary);
        Ok(file)
    }

    /// Syncs the temporary path, and gives it the destination's name.
    pub fn commit(mut self) -> Result<(), Failure> {
        self.rename().map_err(|error| match error.kind() {
            io::ErrorKind::AlreadyExists => taken(&self.dest),
            _ => Failure::file("write", &self.dest, &error),
        })
    }

    fn rename(&mut self) -> io::Result<()> {
        self.lock.as_ref().map_or(Ok(()), File::sync_all)?;
        if self.take_name().is_err() {
            // Some servers rename nothing that is open.
            self.lock = None;
            self.take_name()?;
        }
        self.has_appeared = true;
        vivat_disk::sync_parent(&self.dest)
    }

    fn take_name(&self) -> io::Result<()> {
        if self.replaces {
            fs::rename(&self.temporary, &self.dest)
        } else {
            rename_no_replace(&self.temporary, &self.dest)
        }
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
mod tests {
    use super::*;

    #[test]
    fn what_is_not_whole_leaves_nothing_and_what_exists_stays() {
        let directory = tempfile::tempdir().unwrap();
        let dest = directory.path().join("out");
        let beside = StagedPath::new(&dest).unwrap();
        fs::create_dir(&beside.temporary).unwrap();
        fs::write(beside.temporary.join("a"), "1").unwrap();
        drop(beside);
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);

        let beside = StagedPath::new(&dest).unwrap();
        fs::write(&beside.temporary, "new").unwrap();
        fs::write(&dest, "old").unwrap();
        assert_eq!(beside.commit().unwrap_err().exit, 4);
        assert_eq!(fs::read_to_string(&dest).unwrap(), "old");
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
        assert_eq!(
            StagedPath::new(&dest).err().map(|failure| failure.exit),
            Some(4)
        );
    }

    #[test]
    fn next_write_removes_the_file_of_a_killed_one_but_not_of_a_running_one() {
        let directory = tempfile::tempdir().unwrap();
        let begin = || {
            let mut staged = StagedPath::new(&directory.path().join("out.csv")).unwrap();
            staged.create_file().unwrap();
            fs::write(&staged.temporary, "half").unwrap();
            staged
        };
        let (running, killed) = (begin(), begin());
        // A kill ends the lock, and drops nothing.
        killed.lock.as_ref().unwrap().unlock().unwrap();
        begin().commit().unwrap();
        assert!(running.temporary.exists() && !killed.temporary.exists());
    }

    #[test]
    fn directories_on_the_way_are_made_when_there_is_something_to_write() {
        let directory = tempfile::tempdir().unwrap();
        let dest = directory.path().join("here/and/there");
        let mut beside = StagedPath::new(&dest).unwrap();
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
        beside.create_file().unwrap();
        fs::write(&beside.temporary, "new").unwrap();
        beside.commit().unwrap();
        assert_eq!(fs::read_to_string(&dest).unwrap(), "new");
    }
}
