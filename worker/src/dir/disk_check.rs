//! Checks every few seconds that a small write to the worker's directory works.
//!
//! The check has a thread of its own, because a disk that hangs keeps that thread. Readers only
//! look at how long the current write has taken. A full disk is no problem here, and neither is a
//! slow one that answers.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError, TryRecvError};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::io::Errno;
use vivat_failpoint::point;
use vivat_ground::Threads;
use vivat_shared::health::describe_ms;
use vivat_shared::threads;

use crate::speed::scaled;

const INTERVAL: Duration = Duration::from_secs(5);
/// A write that takes this long counts as failed.
const WRITE_TIME_MAX: Duration = Duration::from_secs(20);
/// Where files need a name, the check's file has this one for a moment.
const NAME: &str = "disk-check";
/// These errors are about this process, or about a file system that cannot sync.
const NOT_OF_THE_DISK: [Errno; 7] = [
    Errno::MFILE,
    Errno::NFILE,
    Errno::NOMEM,
    Errno::FBIG,
    Errno::INTR,
    Errno::INVAL,
    Errno::NOTSUP,
];

/// The results of the check.
#[derive(Debug, Default)]
pub(super) struct DiskCheck(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// When the write began that has not ended, and how long it may take.
    writing: Option<(Instant, Duration)>,
    /// What was wrong with the last write.
    failure: Option<String>,
}

/// Ends the checks when it is dropped.
#[derive(Debug)]
pub(crate) struct DiskChecker {
    _stop: mpsc::Sender<()>,
}

impl DiskCheck {
    pub(super) fn start(self: &Arc<Self>, root: PathBuf) -> io::Result<DiskChecker> {
        let (stop, stopped) = mpsc::channel();
        let (check, interval) = (self.clone(), scaled(INTERVAL));
        // Nobody waits for this thread, which may hang.
        threads::named("disk-check").spawn(move || {
            while stopped.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
                check.run(|| write_and_sync(&root));
            }
        })?;
        Ok(DiskChecker { _stop: stop })
    }

    /// Checks the disk of a simulation, which has no threads. That disk can only hang.
    pub(super) fn start_simulated(self: &Arc<Self>, threads: Threads) -> DiskChecker {
        let (stop, stopped) = mpsc::channel();
        let check = self.clone();
        tokio::spawn(async move {
            while stopped.try_recv() == Err(TryRecvError::Empty) {
                tokio::time::sleep(scaled(INTERVAL)).await;
                check.begin();
                threads.disk_answers().await;
                check.end(None);
            }
        });
        DiskChecker { _stop: stop }
    }

    /// Returns what is wrong with the disk.
    pub(super) fn problem(&self, now: Instant) -> Option<String> {
        let state = self.0.lock();
        if let Some((since, time_max)) = state.writing {
            let time = now.saturating_duration_since(since);
            if time >= time_max {
                let time = describe_ms(u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
                return Some(format!("its disk has not answered for {time}"));
            }
        }
        state.failure.clone()
    }

    pub(super) fn failure(&self) -> Option<String> {
        self.0.lock().failure.clone()
    }

    fn run(&self, write: impl FnOnce() -> io::Result<()>) {
        self.begin();
        self.end(write().err().as_ref().and_then(describe));
    }

    fn begin(&self) {
        self.0.lock().writing = Some((Instant::now(), scaled(WRITE_TIME_MAX)));
    }

    fn end(&self, failure: Option<String>) {
        *self.0.lock() = State {
            writing: None,
            failure,
        };
    }
}

fn write_and_sync(root: &Path) -> io::Result<()> {
    point("disk-check")?;
    let mut file = crate::system::create_unnamed(root).or_else(|_| create_and_unlink(root))?;
    file.write_all(b"vivat checks this disk\n")?;
    file.sync_data()
}

fn create_and_unlink(root: &Path) -> io::Result<File> {
    let path = root.join(NAME);
    let file = File::create(&path)?;
    fs::remove_file(&path)?;
    Ok(file)
}

/// Returns the problem that an error shows, if it shows one.
fn describe(error: &io::Error) -> Option<String> {
    let errno = Errno::from_io_error(error);
    if vivat_disk::is_full(error) || errno.is_some_and(|errno| NOT_OF_THE_DISK.contains(&errno)) {
        None
    } else if errno == Some(Errno::ROFS) {
        Some("its disk is read-only".to_owned())
    } else {
        Some(format!("a write to its disk has failed: {error}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn check_leaves_no_file() {
        let temp = tempfile::tempdir().unwrap();
        write_and_sync(temp.path()).unwrap();
        create_and_unlink(temp.path()).unwrap();
        assert_eq!(fs::read_dir(temp.path()).unwrap().count(), 0);
    }

    #[test]
    fn read_only_or_broken_disk_is_a_problem_and_a_full_one_is_not() {
        let check = DiskCheck::default();
        let after = |errno: Errno| {
            check.run(|| Err(errno.into()));
            check.problem(Instant::now())
        };
        assert_eq!(after(Errno::ROFS).unwrap(), "its disk is read-only");
        assert!(after(Errno::IO).unwrap().contains("has failed"));
        assert_eq!(after(Errno::NOSPC), None);
        assert_eq!(after(Errno::MFILE), None);
    }

    #[test]
    fn write_that_hangs_is_a_problem_until_it_ends() {
        let check = DiskCheck::default();
        let began = Instant::now();
        let later = began + Duration::from_secs(3_600);
        check.run(|| {
            assert_eq!(check.problem(began), None);
            let problem = check.problem(later).unwrap();
            assert!(problem.starts_with("its disk has not answered for"));
            Ok(())
        });
        assert_eq!(check.problem(later), None);
    }
}
