//! Writes files with secrets: only the owner can read them, and they appear whole or not at all.

use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use crate::sync_parent;

const MODE: u32 = 0o600;

/// A new file beside its path. It is deleted when it is dropped.
#[derive(Debug)]
pub struct PrivateFile {
    file: File,
    temporary: PathBuf,
    path: PathBuf,
}

impl PrivateFile {
    /// Creates an empty file that is to appear at `path`.
    pub fn new(path: &Path) -> io::Result<Self> {
        let mut temporary = path.as_os_str().to_owned();
        temporary.push(format!(".new-{}", std::process::id()));
        let mut options = File::options();
        options.write(true).create(true).truncate(true).mode(MODE);
        let file = options.open(&temporary)?;
        // A file that was left over keeps its old mode.
        file.set_permissions(Permissions::from_mode(MODE))?;
        Ok(Self {
            file,
            temporary: temporary.into(),
            path: path.to_owned(),
        })
    }

    /// Appends bytes.
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)
    }

    /// Makes the file durable at its path, in place of what is there.
    pub fn replace(self) -> io::Result<()> {
        self.file.sync_all()?;
        fs::rename(&self.temporary, &self.path)?;
        sync_parent(&self.path)
    }

    /// Makes the file durable at its path, or fails with `AlreadyExists`.
    pub fn create(self) -> io::Result<()> {
        self.file.sync_all()?;
        // Unlike a rename, a link never replaces a file. But some file systems have no links.
        match fs::hard_link(&self.temporary, &self.path) {
            Ok(()) => fs::remove_file(&self.temporary)?,
            Err(_) if self.path.symlink_metadata().is_ok() => {
                return Err(io::ErrorKind::AlreadyExists.into());
            }
            Err(_) => fs::rename(&self.temporary, &self.path)?,
        }
        sync_parent(&self.path)
    }
}

impl Drop for PrivateFile {
    fn drop(&mut self) {
        let _gone = fs::remove_file(&self.temporary);
    }
}
