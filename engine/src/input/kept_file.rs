//! Caches the file that a slot read last. It stays open for the next task, which usually reads the
//! same file.
//!
//! The splits of a large job may be small, and then finding, checking and opening the file takes
//! longer than reading the split. For a cached file, one `stat` of its path replaces all that. It
//! shows whether the path still leads to this file, and whether its content, owner or permissions
//! have changed.

use std::fs::{self, File, Metadata};
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use vivat_shared::attempt::InputFile;

use super::file::{LocalFile, LocalFiles};
use super::reader::{InputError, InputOpener, InputReader};

/// How long a file is cached. After that it is checked and opened again, because two changes within
/// a few milliseconds may leave the same timestamps.
const AGE_MAX: Duration = Duration::from_secs(1);

/// Keeps open the last file that the caller has checked. Opens all other files by path, and does
/// not cache them.
#[derive(Debug)]
pub struct KeptFile {
    kept: Mutex<Option<Kept>>,
    age_max: Duration,
}

impl Default for KeptFile {
    fn default() -> Self {
        Self {
            kept: Mutex::default(),
            age_max: AGE_MAX,
        }
    }
}

#[derive(Debug)]
struct Kept {
    path: String,
    file: Arc<File>,
    /// Its metadata when it was kept.
    found: Metadata,
    since: Instant,
    /// The reader as the last task opened it, for reuse.
    begun: Option<LocalFile>,
    /// The path was checked for the current task, which has not opened the file yet.
    is_looked_at: bool,
}

impl KeptFile {
    /// Returns true if a path still leads to the file that is kept, and that file has not changed.
    /// Otherwise the file is closed, and the caller must check the path again.
    pub fn is_still_at(&self, path: &str) -> bool {
        let mut kept = self.lock();
        if let Some(kept) = kept.as_mut()
            && kept.path == path
            && kept.since.elapsed() < self.age_max
            && fs::metadata(path).is_ok_and(|now| is_same(&kept.found, &now))
        {
            kept.is_looked_at = true;
            return true;
        }
        *kept = None;
        false
    }

    /// Caches `file`. The caller must have checked it, and `path` must lead to it.
    pub fn keep(&self, path: &str, file: File) {
        // Without metadata it is not kept, and the task opens it at its path.
        *self.lock() = file.metadata().ok().map(|found| Kept {
            path: path.to_owned(),
            file: Arc::new(file),
            found,
            since: Instant::now(),
            begun: None,
            is_looked_at: true,
        });
    }

    /// Returns the open file, if it was kept for this path.
    pub fn get(&self, path: &str) -> Option<Arc<File>> {
        let kept = self.lock();
        let kept = kept.as_ref().filter(|kept| kept.path == path)?;
        Some(Arc::clone(&kept.file))
    }

    /// Closes the file that is kept.
    pub fn close(&self) {
        *self.lock() = None;
    }

    fn lock(&self) -> MutexGuard<'_, Option<Kept>> {
        // A panic cannot leave the file half changed.
        self.kept.lock()
    }
}

impl InputOpener for KeptFile {
    fn open(&self, planned: &InputFile) -> Result<Box<dyn InputReader>, InputError> {
        let mut kept = self.lock();
        if let Some(kept) = kept.as_mut()
            && kept.path == planned.path
            && kept.is_looked_at
        {
            kept.is_looked_at = false;
            return Ok(Box::new(kept.begin(planned)?));
        }
        drop(kept);
        LocalFiles.open(planned)
    }
}

impl Kept {
    /// Returns a reader. The file has not changed since the last task began, so that task's reader
    /// can be reused.
    fn begin(&mut self, planned: &InputFile) -> Result<LocalFile, InputError> {
        if let Some(begun) = self.begun.as_ref().filter(|begun| begun.is_of(planned)) {
            return Ok(begun.clone());
        }
        let begun = LocalFile::new(Arc::clone(&self.file), self.found.clone(), planned)?;
        self.begun = Some(begun.clone());
        Ok(begun)
    }
}

/// Returns true if both describe the same, unchanged file. Comparing `ctime` also catches changes
/// to access control lists.
fn is_same(before: &Metadata, now: &Metadata) -> bool {
    let marks = |found: &Metadata| {
        let file = (found.dev(), found.ino(), found.len());
        let modified = (found.mtime(), found.mtime_nsec());
        let changed = (found.ctime(), found.ctime_nsec());
        let rights = (found.mode(), found.uid(), found.gid());
        (file, modified, changed, rights)
    };
    marks(before) == marks(now)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::fs::Permissions;
    use std::os::unix::fs::{PermissionsExt, symlink};
    use std::path::Path;

    use super::*;

    /// Caches the file at a path, as a task does after checking it.
    fn kept(path: &Path) -> (KeptFile, InputFile) {
        let planned = LocalFiles::describe(path, "input").unwrap();
        let kept = KeptFile {
            age_max: Duration::MAX,
            ..KeptFile::default()
        };
        assert!(!kept.is_still_at(&planned.path));
        kept.keep(&planned.path, File::open(path).unwrap());
        (kept, planned)
    }

    fn text(reader: &mut dyn InputReader) -> String {
        let mut buffer = [0; 64];
        let read = reader.read_at(&mut buffer, 0).unwrap();
        String::from_utf8(buffer[..read].to_vec()).unwrap()
    }

    #[test]
    fn file_that_has_not_changed_is_read_without_being_opened_again() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("input");
        fs::write(&path, "one\ntwo\n").unwrap();
        let (kept, planned) = kept(&path);
        for _ in 0..3 {
            let mut reader = kept.open(&planned).unwrap();
            reader.check().unwrap();
            assert_eq!(text(reader.as_mut()), "one\ntwo\n");
            reader.check().unwrap();
            assert!(kept.is_still_at(&planned.path));
        }
        let files = Arc::clone(&kept.lock().as_ref().unwrap().file);
        // One reference here, one in `Kept::file`, and one in `Kept::begun`.
        assert_eq!(Arc::strong_count(&files), 3);
        kept.close();
        assert_eq!(Arc::strong_count(&files), 1);
        assert!(!kept.is_still_at(&planned.path));
    }

    type Change = fn(&Path);

    #[test]
    fn file_that_was_replaced_changed_or_closed_to_others_must_be_checked_again() {
        let changes: [(&str, Change); 5] = [
            ("replaced", |path| {
                let new = path.with_extension("new");
                fs::write(&new, "one\n").unwrap();
                fs::rename(new, path).unwrap();
            }),
            ("longer", |path| fs::write(path, "one\ntwo\n").unwrap()),
            ("touched", |path| {
                let file = File::options().write(true).open(path).unwrap();
                file.set_modified(std::time::UNIX_EPOCH).unwrap();
            }),
            ("closed", |path| {
                fs::set_permissions(path, Permissions::from_mode(0o000)).unwrap();
            }),
            ("deleted", |path| fs::remove_file(path).unwrap()),
        ];
        for (name, change) in changes {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path().join("input");
            fs::write(&path, "one\n").unwrap();
            let (kept, planned) = kept(&path);
            assert!(kept.is_still_at(&planned.path), "{name}");
            change(&path);
            assert!(!kept.is_still_at(&planned.path), "{name}");
            assert!(kept.lock().is_none(), "{name}");
        }
    }

    #[test]
    fn link_that_leads_to_another_file_must_be_checked_again() {
        let directory = tempfile::tempdir().unwrap();
        let (one, two) = (directory.path().join("one"), directory.path().join("two"));
        fs::write(&one, "one\n").unwrap();
        fs::write(&two, "two\n").unwrap();
        let link = directory.path().join("link");
        symlink(&one, &link).unwrap();
        let (kept, planned) = kept(&link);
        assert!(kept.is_still_at(&planned.path));
        fs::remove_file(&link).unwrap();
        symlink(&two, &link).unwrap();
        assert!(!kept.is_still_at(&planned.path));
    }

    #[test]
    fn file_that_changes_while_it_is_read_is_noticed_at_the_end() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("input");
        fs::write(&path, "one\n").unwrap();
        let (kept, planned) = kept(&path);
        let mut reader = kept.open(&planned).unwrap();
        reader.check().unwrap();
        fs::write(&path, "another\n").unwrap();
        assert!(reader.check().is_err());
    }

    #[test]
    fn file_that_was_kept_for_long_must_be_checked_again() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("input");
        fs::write(&path, "one\n").unwrap();
        let (mut kept, planned) = kept(&path);
        assert!(kept.is_still_at(&planned.path));
        kept.age_max = Duration::ZERO;
        assert!(!kept.is_still_at(&planned.path));
    }

    #[test]
    fn each_look_at_the_path_is_good_for_one_opening() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("input");
        fs::write(&path, "one\n").unwrap();
        let (kept, planned) = kept(&path);
        kept.open(&planned).unwrap();
        fs::remove_file(&path).unwrap();
        assert_matches!(kept.open(&planned), Err(InputError::Io(_)));
    }
}
