//! The slot that an attempt runs in, and what it caches between attempts. A slot may run thousands
//! of tiny attempts a second, which would otherwise spend most of their time repeating the same
//! system calls.
//!
//! The cache is cleared when the slot is idle, because an open file holds disk space. It is also
//! cleared after an attempt without a result, because a cached file or directory may be gone.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use vivat_engine::KeptFile;
use vivat_files::rules::Rules;
use vivat_shared::attempt::InputFile;
use vivat_shared::cause::FailureCause;
use vivat_shared::ids::JobId;

use crate::dir::WorkerDir;
use crate::usage::ThreadReads;

/// Room for one attempt at a time.
#[derive(Debug)]
pub(crate) struct Slot {
    /// Its place in the file `running`. That also names its scratch directory.
    pub(crate) cell: usize,
    pub(crate) cache: SlotCache,
}

impl Slot {
    pub(crate) fn new(cell: usize) -> Self {
        Self {
            cell,
            cache: SlotCache::default(),
        }
    }

    /// Returns the directory for the temporary files of a map. Consecutive maps of one job create
    /// it only once.
    pub(crate) fn map_scratch(&self, dir: &WorkerDir, job: JobId) -> io::Result<PathBuf> {
        if self.cache.replace_job(Some(job)) == Some(job) {
            return Ok(dir.slot_scratch_path(self.cell));
        }
        dir.slot_scratch(self.cell)
    }
}

/// The cache of one slot.
#[derive(Debug, Default)]
pub(crate) struct SlotCache {
    /// The input file of the last map.
    pub(crate) file: KeptFile,
    /// What the slot's thread had read when its last large map began.
    pub(crate) reads: Mutex<Option<ThreadReads>>,
    /// The job that the slot's scratch directory was last created for.
    scratch_of: Mutex<Option<JobId>>,
    /// True if `file` was checked for an admin's job. It may then be closed to other jobs.
    is_for_admin: AtomicBool,
}

impl SlotCache {
    /// Drops everything. Call it on the slot's thread, which keeps the engine's memory.
    pub(crate) fn clear(&self) {
        self.file.close();
        *self.reads.lock() = None;
        vivat_engine::free_spare_memory();
        self.replace_job(None);
    }

    /// Closes the file if it was checked under other rules than those of the next attempt.
    pub(crate) fn begin(&self, is_for_admin: bool) {
        if self.is_for_admin.swap(is_for_admin, Ordering::Relaxed) != is_for_admin {
            self.file.close();
        }
    }

    /// Returns an error if a job may not read a map's file. Otherwise keeps it open for this map
    /// and the next ones. They need no new check as long as the path leads to the same file and the
    /// file has not changed.
    pub(crate) fn check(&self, rules: &Rules, file: &InputFile) -> Result<(), FailureCause> {
        if self.file.is_still_at(&file.path) {
            return Ok(());
        }
        // If it cannot be opened, the map finds out why.
        if let Some(checked) = rules.checked_file(Path::new(&file.path), &file.display)? {
            self.file.keep(&file.path, checked);
        }
        Ok(())
    }

    /// Sets the job, and returns the previous one.
    fn replace_job(&self, job: Option<JobId>) -> Option<JobId> {
        let mut kept = self.scratch_of.lock();
        std::mem::replace(&mut *kept, job)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use vivat_engine::{InputOpener, LocalFiles};
    use vivat_shared::commands::CommandRules;
    use vivat_shared::files::OpenFiles;

    use super::*;

    fn rules(root: &Path) -> Rules {
        for directory in ["open", "closed"] {
            fs::create_dir(root.join(directory)).unwrap();
            fs::write(root.join(directory).join("file"), "text\n").unwrap();
        }
        let files = OpenFiles::these(vec![root.join("open")]);
        let own = root.join("own");
        Rules::new(CommandRules::default(), Vec::new(), files, &own, 1)
    }

    #[test]
    fn file_that_was_open_to_jobs_is_refused_once_its_path_leads_to_a_closed_one() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        let rules = rules(root);
        let link = root.join("open/link");
        symlink(root.join("open/file"), &link).unwrap();
        let planned = LocalFiles::describe(&link, "input").unwrap();
        let kept = SlotCache::default();
        for _ in 0..3 {
            assert_eq!(kept.check(&rules, &planned), Ok(()));
            kept.file.open(&planned).unwrap();
        }
        fs::remove_file(&link).unwrap();
        symlink(root.join("closed/file"), &link).unwrap();
        for _ in 0..2 {
            assert!(kept.check(&rules, &planned).is_err());
        }
    }

    #[test]
    fn file_that_an_admin_has_read_is_checked_again_for_another_client() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        let for_clients = rules(root);
        let all = OpenFiles::all();
        let for_admins = Rules::new(
            CommandRules::default(),
            Vec::new(),
            all,
            &root.join("own"),
            1,
        );
        let planned = LocalFiles::describe(&root.join("closed/file"), "input").unwrap();
        let kept = SlotCache::default();
        kept.begin(true);
        assert_eq!(kept.check(&for_admins, &planned), Ok(()));
        kept.begin(false);
        assert!(kept.check(&for_clients, &planned).is_err());
    }

    #[test]
    fn scratch_directory_is_made_again_for_another_job_and_after_a_rest() {
        let kept = SlotCache::default();
        assert_eq!(kept.replace_job(Some(JobId(1))), None);
        assert_eq!(kept.replace_job(Some(JobId(1))), Some(JobId(1)));
        assert_eq!(kept.replace_job(Some(JobId(2))), Some(JobId(1)));
        kept.clear();
        assert_eq!(kept.replace_job(Some(JobId(2))), None);
    }

    #[test]
    fn file_that_becomes_a_private_key_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let rules = rules(directory.path());
        let path = directory.path().join("open/file");
        let planned = LocalFiles::describe(&path, "input").unwrap();
        let kept = SlotCache::default();
        assert_eq!(kept.check(&rules, &planned), Ok(()));
        fs::write(&path, "-----BEGIN PRIVATE KEY-----\nMIG").unwrap();
        assert!(kept.check(&rules, &planned).is_err());
    }

    #[test]
    fn map_reads_the_file_that_was_checked_even_if_another_has_taken_its_place() {
        let directory = tempfile::tempdir().unwrap();
        let rules = rules(directory.path());
        let path = directory.path().join("open/file");
        let planned = LocalFiles::describe(&path, "input").unwrap();
        let kept = SlotCache::default();
        assert_eq!(kept.check(&rules, &planned), Ok(()));
        fs::rename(directory.path().join("closed/file"), &path).unwrap();
        fs::write(&path, "keep\n").unwrap();
        let mut reader = kept.file.open(&planned).unwrap();
        let mut text = [0; 5];
        assert_eq!(reader.read_at(&mut text, 0).unwrap(), 5);
        assert_eq!(&text, b"text\n");
    }
}
