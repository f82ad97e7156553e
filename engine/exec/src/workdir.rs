//! The working directory for an attempt's commands. It contains the job's side files, and is
//! deleted when the attempt ends.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Component, Path, PathBuf};
use std::{fs, io};

use vivat_engine::disk;
use vivat_mapreduce::{Attempt, CounterSet, Host, ProgramError, SideFiles};

use super::left_files;
use super::mask::Mask;
use super::sandbox::Sandbox;
use super::settings::{Role, Settings, limits};

const NAME: &str = "command";
/// Execute permission for anyone.
const EXECUTE: u32 = 0o111;

/// A directory that is deleted when it is dropped.
#[derive(Debug)]
pub(super) struct WorkDir {
    path: PathBuf,
    /// The real paths of the side files, by name.
    files: BTreeMap<Vec<u8>, PathBuf>,
    /// How many files were written into it.
    written: Cell<u64>,
    sandbox: Option<Sandbox>,
}

impl WorkDir {
    /// Creates the attempt's directory, links the side files into it under their names, and decides
    /// what else commands may do.
    pub fn confined(
        attempt: Attempt<'_>,
        side_files: &SideFiles,
        settings: &Settings,
    ) -> Result<Self, ProgramError> {
        super::idle::end_holders(attempt.host.allocation());
        let mut directory = Self::with(attempt.scratch, side_files)?;
        let given = side_files.iter().map(|(_, source)| source);
        let given = given.chain(settings.files_of_worker.iter().map(PathBuf::as_path));
        let given = given.map(fs::canonicalize);
        let given: Vec<PathBuf> = given
            .collect::<Result<_, _>>()
            .map_err(|error| failed("find a side file", &error))?;
        let rules = attempt.host.rules();
        directory.sandbox = Sandbox::of_attempt(rules, settings, &directory.path, &given)?;
        if let Some(sandbox) = &mut directory.sandbox {
            sandbox
                .confinement
                .devices
                .clone_from(&attempt.host.allocation().devices);
            sandbox.confinement.shared_memory_bytes = limits(settings, attempt.host).memory_bytes;
            sandbox.confinement.secret_paths = attempt.host.secret_paths();
            let handed = sandbox.hand_over(&directory.path);
            handed.map_err(|error| failed("hand over a directory", &error))?;
        }
        Ok(directory)
    }

    fn with(scratch: &Path, side_files: &SideFiles) -> Result<Self, ProgramError> {
        // Commands get this path, so it must not contain links.
        let scratch = fs::canonicalize(scratch);
        let scratch = scratch.map_err(|error| failed("find a directory", &error))?;
        let path = scratch.join(NAME);
        // A program that panicked in this slot may have left a directory.
        remove(&path);
        fs::create_dir(&path).map_err(|error| failed("make a directory", &error))?;
        let mut directory = Self {
            path,
            files: BTreeMap::new(),
            written: Cell::new(0),
            sandbox: None,
        };
        for (name, source) in side_files.iter() {
            if !is_plain(name) {
                return Err(ProgramError::new(format!(
                    "side file `{name}` cannot be put into a working directory under that name"
                )));
            }
            let what = format!("link side file `{name}`");
            let source = fs::canonicalize(source).map_err(|error| failed(&what, &error))?;
            let link = directory.path.join(name);
            symlink(&source, link).map_err(|error| failed(&what, &error))?;
            directory.files.insert(name.as_bytes().to_vec(), source);
        }
        Ok(directory)
    }

    /// Returns its absolute path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns its absolute path as bytes.
    pub fn bytes(&self) -> Vec<u8> {
        self.path.as_os_str().as_bytes().to_vec()
    }

    /// Returns the confinement of commands.
    pub fn sandbox(&self) -> Option<&Sandbox> {
        self.sandbox.as_ref()
    }

    /// Returns true if there is a side file with this name.
    pub fn has(&self, name: &[u8]) -> bool {
        self.files.contains_key(name)
    }

    /// Returns the real path of the side file with this name.
    pub fn source(&self, name: &str) -> Option<&Path> {
        self.files.get(name.as_bytes()).map(PathBuf::as_path)
    }

    /// Returns true if there are Python modules among the side files.
    pub fn has_modules(&self) -> bool {
        self.files.keys().any(|name| name.ends_with(b".py"))
    }

    /// Reports a file that the commands have left here. Call it when they have ended.
    pub fn tell_left_file(
        &self,
        settings: &Settings,
        role: Role,
        counters: &CounterSet,
        host: &dyn Host,
    ) {
        // Tasks of the Python module and of mrjob unpack files here. The module reports by itself.
        let unpacks = settings
            .words(role)
            .iter()
            .any(|word| word == "job.zip" || word.contains("--archive"));
        if unpacks {
            return;
        }
        let left = left_files::find(&self.path, |path| {
            let name = path.as_os_str().as_bytes();
            self.has(name) || self.written.get() > 0 && name.starts_with(b"input")
        });
        if let Some(path) = left {
            left_files::tell(
                path.as_os_str().as_bytes(),
                counters,
                &Mask::for_commands(host),
            );
        }
    }

    /// Writes a file into it, under the last part of `name`, and returns its path.
    pub fn write(&self, name: &str, bytes: &[u8]) -> io::Result<PathBuf> {
        let last = Path::new(name).file_name();
        let last = last.unwrap_or_else(|| "input".as_ref());
        // Uses a subdirectory, because a side file may have the same name. Each file gets a new
        // subdirectory, because an earlier command may have left a link in the previous one.
        self.written.set(self.written.get() + 1);
        let directory = self.path.join(format!("input-{}", self.written.get()));
        fs::create_dir(&directory)?;
        let path = directory.join(last);
        fs::write(&path, bytes)?;
        if let Some(sandbox) = &self.sandbox {
            sandbox.hand_over(&path)?;
            sandbox.hand_over(&directory)?;
        }
        Ok(path)
    }
}

/// If a side file is not executable, replaces the link to it with an executable copy.
///
/// A mapper may have put other links here before its combiner starts. So nothing is read or written
/// through a link.
pub(super) fn let_run(directory: &Path, name: &str, source: &Path) -> io::Result<()> {
    let link = directory.join(name);
    if fs::metadata(&link)?.permissions().mode() & EXECUTE != 0 {
        return Ok(());
    }
    let copy = directory.join(format!("{name}.copy"));
    let mut file = fs::File::create_new(&copy)?;
    io::copy(&mut fs::File::open(source)?, &mut file)?;
    file.set_permissions(fs::Permissions::from_mode(0o755))?;
    fs::rename(&copy, &link)
}

fn failed(what: &str, error: &io::Error) -> ProgramError {
    ProgramError::refused(format!("cannot {what} for commands: {error}"))
}

impl Drop for WorkDir {
    fn drop(&mut self) {
        remove(&self.path);
    }
}

/// Returns true if the name is a single path component, so it cannot lead out of the directory.
fn is_plain(name: &str) -> bool {
    let mut parts = Path::new(name).components();
    matches!(parts.next(), Some(Component::Normal(_))) && parts.next().is_none()
}

/// Deletes a directory tree as far as possible.
fn remove(path: &Path) {
    // What is left is deleted when the worker restarts.
    let _kept = disk::remove_tree(path);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_is_deleted_with_everything_in_it() {
        let scratch = tempfile::tempdir().unwrap();
        let source = scratch.path().join("weights.bin");
        fs::write(&source, "w").unwrap();
        let files: SideFiles = [("weights".to_owned(), source.clone())]
            .into_iter()
            .collect();
        let directory = WorkDir::with(scratch.path(), &files).unwrap();
        assert!(directory.has(b"weights") && !directory.has(b"biases"));
        assert_eq!(fs::read(directory.path.join("weights")).unwrap(), b"w");
        let copy = directory.write("books/a.txt", b"text").unwrap();
        assert!(copy.ends_with("a.txt"));
        let closed = directory.path.join("closed");
        fs::create_dir(&closed).unwrap();
        fs::write(closed.join("file"), "x").unwrap();
        fs::set_permissions(&closed, fs::Permissions::from_mode(0o000)).unwrap();
        let path = directory.path.clone();
        drop(directory);
        assert!(!path.exists());
        assert!(source.exists(), "a link was followed");
    }

    #[test]
    fn executable_copy_follows_no_link_that_a_command_has_made() {
        let scratch = tempfile::tempdir().unwrap();
        let path = |name| scratch.path().join(name);
        for name in ["source", "key"] {
            fs::write(path(name), name).unwrap();
        }
        for link in ["first", "second", "second.copy"] {
            symlink(path("key"), path(link)).unwrap();
        }
        let_run(scratch.path(), "first", &path("source")).unwrap();
        assert_eq!(fs::read(path("first")).unwrap(), b"source");
        let_run(scratch.path(), "second", &path("source")).unwrap_err();
        assert_eq!(fs::read(path("key")).unwrap(), b"key");
    }

    #[test]
    fn names_that_lead_out_of_the_directory_are_refused() {
        for name in ["../x", "/x", "a/b", "", "..", "."] {
            assert!(!is_plain(name), "{name}");
        }
        assert!(is_plain("m.py"));
    }
}
