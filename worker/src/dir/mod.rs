//! The worker's directory: the worker's id, the attempts that it was running, and the paths of its
//! files.
//!
//! All paths below the directory are made here, from typed ids; no text from the network is used as
//! a path. A file lock, released when the process ends, keeps other processes out. The directory is
//! closed to other users.
//!
//! ```text
//! lock         held for as long as the process lives
//! identity     the uid, minted once (fsync)
//! cluster      the cluster whose jobs' files lie here
//! revoked      the last list of revoked members, for masters that come from a backup
//! running      what each slot runs now: see `running`
//! segments/    job-N/ATTEMPT.seg: finished map outputs
//! scratch/     cell-N/: spills of a slot; job-N/ATTEMPT/: fetched segments;
//!              emptied at start
//! store/       the blocks of datasets: see `vivat-store`
//! staging/     job-N: the staging directory that the job's attempts wrote in
//! ```
//!
//! The version in `identity` covers the layout of the whole directory, so raise it when the layout
//! changes. All versions are checked before anything is written or deleted, so an older program
//! leaves a newer directory as it is.

mod checked;
mod disk_check;
mod kept;
mod revocations;
mod running;
mod versions;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Instant;
use std::{fs, io};

use parking_lot::{Mutex, MutexGuard};
use vivat_disk::{
    FileLock, ensure_private_dir, ensure_private_root, is_full, remove_file, remove_tree,
};
use vivat_engine::disk::{self, describe};
use vivat_exec::commands_group;
use vivat_failpoint::point;
use vivat_ground::Threads;
use vivat_shared::cause::FailureCause;
use vivat_shared::ids::{AttemptId, ClusterId, JobId};
use vivat_shared::job::is_url;

pub(crate) use checked::{ReadError, decode as decode_note, encode as encode_note};
use disk_check::DiskCheck;
pub(crate) use disk_check::DiskChecker;
pub(crate) use running::{CELL_CONTROL, RunningCells, decode as decode_cells};

/// Why a worker's directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DirError {
    /// Another process uses it.
    #[error("another worker is using {}", path.display())]
    InUse {
        /// The directory.
        path: PathBuf,
    },
    /// The operating system refused.
    #[error("cannot {what} {}", path.display())]
    Io {
        /// The operation.
        what: &'static str,
        /// On what.
        path: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// Its files belong to another cluster.
    #[error(
        "{} belongs to cluster {known}, but the masters belong to cluster {found}",
        path.display()
    )]
    OtherCluster {
        /// The directory.
        path: PathBuf,
        /// The cluster that the files belong to.
        known: String,
        /// The cluster of the masters that answered.
        found: ClusterId,
    },
    /// A file of the directory has damaged content.
    #[error(
        "{} is damaged: delete only this file, and the worker keeps the blocks \
         in its directory",
        path.display()
    )]
    Damaged {
        /// The file.
        path: PathBuf,
    },
    /// A newer program wrote the file. The directory is left as it is.
    #[error(
        "{} has format {found}, and this vivat reads formats up to {known}: use a newer vivat",
        path.display()
    )]
    NewerFormat {
        /// The file.
        path: PathBuf,
        /// Its version.
        found: u32,
        /// The newest version that this program reads.
        known: u32,
    },
}

impl DirError {
    fn io(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::Io { what, path, source }
    }

    fn read(path: &Path) -> impl FnOnce(ReadError) -> Self {
        let path = path.to_owned();
        move |error| match error {
            ReadError::Io(source) => Self::Io {
                what: "read",
                path,
                source,
            },
            ReadError::Damaged => Self::Damaged { path },
            ReadError::NewerFormat { found, known } => Self::NewerFormat { path, found, known },
        }
    }
}

/// Creates a subdirectory for data, or closes it to other users.
pub(crate) fn make_private(path: &Path) -> Result<(), DirError> {
    ensure_private_dir(path, None).map_err(DirError::io("use", path))
}

/// An opened, locked directory.
#[derive(Debug)]
pub(crate) struct WorkerDir {
    root: PathBuf,
    uid: String,
    /// Jobs that have files here. Heartbeats ask the leader about them.
    jobs: Mutex<BTreeSet<JobId>>,
    /// Jobs whose directory for segments has been created.
    made: Mutex<BTreeSet<JobId>>,
    /// Held while a staging directory is recorded, because slots of one job may do that at the same
    /// moment.
    staging: Mutex<()>,
    /// Held while the list of revoked identities is saved.
    revocations: Mutex<()>,
    /// The cluster of the last registration, so that nobody need ask the disk for it.
    adopted: OnceLock<ClusterId>,
    disk_check: Arc<DiskCheck>,
    was_full: AtomicBool,
    threads: Threads,
    /// See [`crate::WorkerConfig::temporary`].
    temporary: Option<PathBuf>,
    _lock: FileLock,
}

impl WorkerDir {
    /// Locks the directory and creates what is missing. Changes nothing if a newer program wrote
    /// one of its files. `temporary` is an optional directory that is deleted on exit.
    pub(crate) fn open(root: &Path, temporary: Option<&Path>) -> Result<Self, DirError> {
        ensure_private_root(root, commands_group()).map_err(DirError::io("create", root))?;
        let lock = lock(root)?;
        versions::check(root)?;
        for path in [root.join("segments"), root.join("staging")] {
            make_private(&path)?;
        }
        let write = writer_of_notes(is_below(temporary, root));
        let dir = Self {
            root: root.to_owned(),
            uid: identity(&root.join("identity"), write)?,
            jobs: Mutex::default(),
            made: Mutex::default(),
            staging: Mutex::default(),
            revocations: Mutex::default(),
            adopted: OnceLock::new(),
            disk_check: Arc::default(),
            was_full: AtomicBool::new(false),
            threads: Threads::Own,
            temporary: temporary.map(Path::to_owned),
            _lock: lock,
        };
        let found = dir.scan_jobs().map_err(DirError::io("list", root))?;
        *dir.lock_jobs() = found;
        Ok(dir)
    }

    /// Deletes the temporary files of the previous process. Called only when everything in the
    /// directory, blocks included, is known to be readable by this program.
    pub(crate) fn empty_scratch(&self) -> Result<(), DirError> {
        let scratch = self.root.join("scratch");
        disk::remove_tree(&scratch).map_err(DirError::io("empty", &scratch))?;
        ensure_private_dir(&scratch, commands_group()).map_err(DirError::io("create", &scratch))
    }

    /// Sets the threads on which its files are read and written.
    #[must_use]
    pub(crate) fn on(self, threads: Threads) -> Self {
        Self { threads, ..self }
    }

    /// Returns the threads on which its files are read and written.
    pub(crate) fn threads(&self) -> Threads {
        self.threads
    }

    /// Returns true if a file is deleted when the process ends, so it needs no sync.
    pub(crate) fn is_temporary(&self, path: &Path) -> bool {
        is_below(self.temporary.as_deref(), path)
    }

    /// Returns true if the worker's cluster is inside one command, and ends with it.
    pub(crate) fn is_embedded(&self) -> bool {
        self.temporary.is_some()
    }

    /// Starts to check the disk. A cluster inside one command has no other worker to turn to.
    pub(crate) fn start_disk_check(&self) -> io::Result<Option<DiskChecker>> {
        match self.threads {
            _ if self.is_embedded() => Ok(None),
            Threads::Own => self.disk_check.start(self.root.clone()).map(Some),
            Threads::Callers(_) => Ok(Some(self.disk_check.start_simulated(self.threads))),
        }
    }

    /// Returns why a small write here does not work. Never waits for the disk.
    pub(crate) fn disk_problem(&self) -> Option<String> {
        self.disk_check.problem(Instant::now())
    }

    /// Like [`Self::disk_problem`], but only if the write has returned an error.
    pub(crate) fn disk_failure(&self) -> Option<String> {
        self.disk_check.failure()
    }

    /// Returns the worker's random id, which stays the same across restarts.
    pub(crate) fn uid(&self) -> &str {
        &self.uid
    }

    /// Opens the file of running attempts, and returns what the previous process was running.
    pub(crate) fn running(&self) -> Result<(RunningCells, Vec<AttemptId>), DirError> {
        let path = self.root.join("running");
        RunningCells::open(&path).map_err(DirError::read(&path))
    }

    /// Records the cluster that the files belong to, or returns an error if they belong to another
    /// one. Job numbers are unique only within a cluster, so a directory serves one cluster. Only
    /// the worker's owner can decide to delete files that the other cluster may still need.
    pub(crate) fn adopt_cluster(&self, cluster: ClusterId) -> Result<(), DirError> {
        if !self.has_adopted(cluster) {
            self.record_cluster(cluster)?;
            self.adopted.get_or_init(|| cluster);
        }
        Ok(())
    }

    /// Returns true if this process has recorded the cluster. Never waits for the disk.
    pub(crate) fn has_adopted(&self, cluster: ClusterId) -> bool {
        self.adopted.get() == Some(&cluster)
    }

    fn record_cluster(&self, cluster: ClusterId) -> Result<(), DirError> {
        let path = self.root.join("cluster");
        let known = checked::read(&path).map_err(DirError::read(&path))?;
        let text = cluster.to_string();
        match known {
            Some(known) if known == text => Ok(()),
            Some(known) => Err(DirError::OtherCluster {
                path: self.root.clone(),
                known,
                found: cluster,
            }),
            None => {
                let write = writer_of_notes(self.is_temporary(&path));
                write(&path, &text).map_err(DirError::io("write", &path))
            }
        }
    }

    /// Converts an I/O error in this directory to the failure of an attempt.
    pub(crate) fn cause(&self, what: &str, error: &io::Error) -> FailureCause {
        let what = format!("{what} in {}", describe(&self.root));
        if is_full(error) {
            FailureCause::DiskFull { what }
        } else {
            FailureCause::Storage {
                detail: format!("{what}: {error}"),
            }
        }
    }

    /// Returns the path of a map attempt's finished output, whether the file exists or not.
    pub(crate) fn segment_path(&self, map: AttemptId) -> PathBuf {
        self.segments_of(map.job()).join(format!("{map}.seg"))
    }

    /// Like [`Self::segment_path`], but also creates the parent directory.
    pub(crate) fn new_segment_path(&self, map: AttemptId) -> io::Result<PathBuf> {
        let job = map.job();
        let mut made = self.made.lock();
        if !made.contains(&job) {
            self.lock_jobs().insert(job);
            fs::create_dir_all(self.segments_of(job))?;
            made.insert(job);
        }
        Ok(self.segment_path(map))
    }

    /// Returns the path for an attempt's own temporary files. The writer creates it.
    pub(crate) fn scratch_path(&self, attempt: AttemptId) -> PathBuf {
        self.root
            .join("scratch")
            .join(attempt.job().to_string())
            .join(attempt.to_string())
    }

    /// Creates and returns a directory for files that all attempts of a job read. It is deleted
    /// with the job, and empty after a restart.
    pub(crate) fn job_scratch(&self, job: JobId) -> io::Result<PathBuf> {
        self.lock_jobs().insert(job);
        let path = self.root.join("scratch").join(job.to_string()).join("job");
        fs::create_dir_all(&path)?;
        Ok(path)
    }

    /// Creates and returns a slot's directory for temporary files. The engine deletes its files
    /// there; [`Self::clear_slot_scratch`] deletes what a panic left.
    pub(crate) fn slot_scratch(&self, cell: usize) -> io::Result<PathBuf> {
        let path = self.slot_scratch_path(cell);
        match fs::create_dir(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => fs::create_dir_all(&path)?,
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            Ok(()) | Err(_) => {}
        }
        Ok(path)
    }

    /// Returns the path of a slot's scratch directory, whether it exists or not.
    pub(crate) fn slot_scratch_path(&self, cell: usize) -> PathBuf {
        self.root.join("scratch").join(format!("cell-{cell}"))
    }

    /// Empties a slot's directory after a panic.
    pub(crate) fn clear_slot_scratch(&self, cell: usize) -> io::Result<()> {
        disk::remove_tree(&self.root.join("scratch").join(format!("cell-{cell}")))
    }

    /// Deletes an attempt's temporary files.
    pub(crate) fn remove_scratch(&self, attempt: AttemptId) -> io::Result<()> {
        remove_tree(&self.scratch_path(attempt))
    }

    /// Deletes a map attempt's output.
    pub(crate) fn remove_segment(&self, map: AttemptId) -> io::Result<()> {
        remove_file(&self.segment_path(map))
    }

    /// Returns the finished map outputs on the disk, of all jobs.
    pub(crate) fn segments(&self) -> io::Result<Vec<AttemptId>> {
        let mut found = Vec::new();
        for job in self.jobs() {
            let files = match fs::read_dir(self.segments_of(job)) {
                // The job has only a staging directory, or has just ended.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                files => files?,
            };
            for file in files {
                let name = file?.file_name();
                let attempt: Option<AttemptId> = name
                    .to_str()
                    .and_then(|name| name.strip_suffix(".seg"))
                    .and_then(|name| name.parse().ok());
                // Unfinished files from a crash are skipped, because their names do not parse.
                found.extend(attempt);
            }
        }
        found.sort_unstable();
        Ok(found)
    }

    /// Returns the jobs that have files here.
    pub(crate) fn jobs(&self) -> Vec<JobId> {
        self.lock_jobs().iter().copied().collect()
    }

    /// Lists a job among [`Self::jobs`], so that the leader tells when it has ended.
    pub(crate) fn remember_job(&self, job: JobId) {
        self.lock_jobs().insert(job);
    }

    /// Records the staging directory that attempts of a job write to, so that it can be removed if
    /// the job ends without a commit.
    pub(crate) fn remember_staging(&self, job: JobId, staging: &Path) -> io::Result<()> {
        let path = self.staging_memo(job);
        let text = staging
            .to_str()
            .ok_or_else(|| io::Error::other("the staging path is not UTF-8"))?;
        self.lock_jobs().insert(job);
        let _alone = self.staging.lock();
        if matches!(checked::read(&path), Ok(Some(known)) if known == text) {
            return Ok(());
        }
        point("memo-write")?;
        checked::write_unsynced(&path, text)
    }

    /// Returns where attempts of a job wrote their output: a directory, or a URL.
    pub(crate) fn staging_of(&self, job: JobId) -> Option<String> {
        checked::read(&self.staging_memo(job)).ok().flatten()
    }

    /// Returns the cluster that the files belong to, if it is known yet.
    pub(crate) fn cluster(&self) -> Option<ClusterId> {
        if let Some(cluster) = self.adopted.get() {
            return Some(*cluster);
        }
        let known = checked::read(&self.root.join("cluster")).ok().flatten()?;
        known.parse().ok()
    }

    /// Deletes all files of a job that has ended, with its staging directory. Idempotent.
    pub(crate) fn remove_job(&self, job: JobId) -> io::Result<()> {
        self.remove_segments(job)?;
        remove_tree(&self.root.join("scratch").join(job.to_string()))?;
        // The staging directory comes last: it is on the user's disk, where other programs may
        // prevent its removal.
        let memo = self.staging_memo(job);
        if let Ok(Some(staging)) = checked::read(&memo)
            && !is_url(&staging)
        {
            remove_tree(Path::new(&staging))?;
        }
        remove_file(&memo)?;
        self.lock_jobs().remove(&job);
        Ok(())
    }

    fn segments_of(&self, job: JobId) -> PathBuf {
        self.root.join("segments").join(job.to_string())
    }

    fn staging_memo(&self, job: JobId) -> PathBuf {
        self.root.join("staging").join(job.to_string())
    }

    fn scan_jobs(&self) -> io::Result<BTreeSet<JobId>> {
        let mut jobs = BTreeSet::new();
        for name in ["segments", "staging"] {
            for entry in fs::read_dir(self.root.join(name))? {
                let name = entry?.file_name();
                jobs.extend(name.to_str().and_then(|name| name.parse::<JobId>().ok()));
            }
        }
        Ok(jobs)
    }

    fn lock_jobs(&self) -> MutexGuard<'_, BTreeSet<JobId>> {
        // A panic cannot leave the set half changed.
        self.jobs.lock()
    }
}

fn lock(root: &Path) -> Result<FileLock, DirError> {
    let path = root.join("lock");
    let lock = FileLock::take(&path).map_err(DirError::io("lock", &path))?;
    lock.ok_or_else(|| DirError::InUse {
        path: root.to_owned(),
    })
}

fn is_below(directory: Option<&Path>, path: &Path) -> bool {
    directory.is_some_and(|directory| path.starts_with(directory))
}

/// Writes the text of a small file.
type WriteNote = fn(&Path, &str) -> io::Result<()>;

fn writer_of_notes(is_temporary: bool) -> WriteNote {
    match is_temporary {
        true => checked::write_unsynced,
        false => checked::write,
    }
}

fn identity(path: &Path, write: WriteNote) -> Result<String, DirError> {
    if let Some(uid) = checked::read(path).map_err(DirError::read(path))? {
        return Ok(uid);
    }
    let uid = format!("{:032x}", rand::random::<u128>());
    write(path, &uid).map_err(DirError::io("write", path))?;
    Ok(uid)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn second_open_of_a_directory_is_refused_and_its_uid_outlives_the_first() {
        let temp = tempfile::tempdir().unwrap();
        let first = WorkerDir::open(temp.path(), None).unwrap();
        let uid = first.uid().to_owned();
        assert_eq!(uid.len(), 32);
        assert_matches!(
            WorkerDir::open(temp.path(), None),
            Err(DirError::InUse { .. })
        );
        drop(first);
        assert_eq!(WorkerDir::open(temp.path(), None).unwrap().uid(), uid);
    }

    #[test]
    fn damaged_identity_is_refused_rather_than_minted_again() {
        let temp = tempfile::tempdir().unwrap();
        drop(WorkerDir::open(temp.path(), None).unwrap());
        fs::write(temp.path().join("identity"), "vivat-worker 1\nxyz\n").unwrap();
        assert_matches!(
            WorkerDir::open(temp.path(), None),
            Err(DirError::Damaged { .. })
        );
    }

    #[test]
    fn files_of_an_ended_job_go_with_its_staging_and_no_other_job_s_do() {
        let temp = tempfile::tempdir().unwrap();
        let dir = WorkerDir::open(&temp.path().join("worker"), None).unwrap();
        let staging = temp.path().join(".out.staging");
        fs::create_dir(&staging).unwrap();
        let one: AttemptId = "job-1.0.0.map-0.1".parse().unwrap();
        let two: AttemptId = "job-2.0.0.map-0.1".parse().unwrap();
        fs::write(dir.new_segment_path(one).unwrap(), "one").unwrap();
        fs::write(dir.new_segment_path(two).unwrap(), "two").unwrap();
        dir.remember_staging(JobId(1), &staging).unwrap();

        dir.remove_job(JobId(1)).unwrap();
        dir.remove_job(JobId(1)).unwrap();
        assert!(!staging.exists());
        assert_eq!(dir.jobs(), [JobId(2)]);
        assert_eq!(dir.segments().unwrap(), [two]);
    }

    #[test]
    fn another_cluster_is_refused_and_the_files_of_the_first_stay() {
        let temp = tempfile::tempdir().unwrap();
        let dir = WorkerDir::open(temp.path(), None).unwrap();
        dir.adopt_cluster(ClusterId(1)).unwrap();
        let map: AttemptId = "job-1.0.0.map-0.1".parse().unwrap();
        fs::write(dir.new_segment_path(map).unwrap(), "one").unwrap();
        let refused = dir.adopt_cluster(ClusterId(2));
        assert_matches!(refused, Err(DirError::OtherCluster { .. }));
        dir.adopt_cluster(ClusterId(1)).unwrap();
        assert_eq!(dir.segments().unwrap(), [map]);
    }

    #[test]
    fn what_is_not_ours_among_the_segments_hides_none_of_them() {
        let temp = tempfile::tempdir().unwrap();
        let dir = WorkerDir::open(temp.path(), None).unwrap();
        let map: AttemptId = "job-1.0.0.map-0.1".parse().unwrap();
        fs::write(dir.new_segment_path(map).unwrap(), "one").unwrap();
        fs::write(temp.path().join("segments").join("notes.txt"), "x").unwrap();
        dir.remember_staging(JobId(2), Path::new("/nowhere"))
            .unwrap();
        assert_eq!(dir.segments().unwrap(), [map]);
    }

    #[test]
    fn staging_that_cannot_be_removed_keeps_no_segment_on_the_disk() {
        let temp = tempfile::tempdir().unwrap();
        let dir = WorkerDir::open(&temp.path().join("worker"), None).unwrap();
        // A file in place of a directory cannot be removed as one.
        let staging = temp.path().join("staging");
        fs::write(&staging, "x").unwrap();
        let map: AttemptId = "job-1.0.0.map-0.1".parse().unwrap();
        fs::write(dir.new_segment_path(map).unwrap(), "one").unwrap();
        dir.remember_staging(JobId(1), &staging).unwrap();
        assert!(dir.remove_job(JobId(1)).is_err());
        assert!(dir.segments().unwrap().is_empty());
        fs::remove_file(&staging).unwrap();
        dir.remove_job(JobId(1)).unwrap();
        assert!(dir.jobs().is_empty());
    }
}
