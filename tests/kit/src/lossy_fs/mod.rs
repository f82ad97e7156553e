//! A file system that loses power on command.
//!
//! It shows the files of a backing folder. Other programs see each write at once, but a
//! write is durable only after a sync: `fsync` or `fdatasync` on a file saves its bytes
//! and its size, `fsync` on a folder saves its names. Nothing else does:
//! `sync_file_range` does not flush a drive's volatile cache, and `sync` and `syncfs`
//! do not reach a FUSE file system like this one. A write with `O_SYNC` or `O_DSYNC` is
//! synced.
//!
//! [`LossyFs::power_cut`] decides which unsynced changes survive and writes the result
//! to the backing folder. From then on every call fails with EIO until
//! [`LossyFs::remount`]. The mount itself stays, so programs keep running with a dead
//! disk. [`LossyFs::arm`] cuts the power after a given number of operations, so a test
//! can replay the cut exactly, which a timer would not allow.
//!
//! It is stricter than ext4 in one way: on ext4, syncing a new file also saves its
//! name. POSIX does not promise that, so here, as in S9, the file and its folder must
//! both be synced.
//!
//! To keep it simple, all content is held in memory, up to a limit. File locks are the
//! kernel's own, so `flock` works between programs on this machine. Changes of modes
//! are durable at once. There are no links. Files are opened with direct I/O so that no
//! page cache answers after the cut. Memory mappings, if the kernel allows them with
//! direct I/O, do use the page cache.
//!
//! Always drop the [`LossyFs`]. A process that leaks both the mount and an open file on
//! it hangs when it ends, because it waits for an answer from itself.

mod adapter;
mod backing;
mod file;
mod power;
mod state;
mod tree;

use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use fuser::{BackgroundSession, Config, MountOption};

pub use power::{Counters, Cut, CutReport, Fault};

use adapter::Adapter;
use state::Shared;

/// Default limit for the size of all files together.
pub const CAPACITY_BYTES: u64 = 1 << 30;

/// A mounted file system. Dropping it unmounts it without syncing anything.
#[derive(Debug)]
pub struct LossyFs {
    shared: Arc<Shared>,
    mount_point: PathBuf,
    session: Option<BackgroundSession>,
}

impl LossyFs {
    /// Mounts the backing folder at the mount point. Both must exist, and the mount
    /// point must be empty. A power cut replaces the content of the backing folder.
    ///
    /// # Errors
    ///
    /// Returns an error if the backing folder cannot be read or holds anything but
    /// files and folders, or if the machine does not allow the mount (see [`probe`]).
    pub fn mount(backing: &Path, mount_point: &Path, capacity_bytes: u64) -> io::Result<Self> {
        let shared = Arc::new(Shared::new(backing, capacity_bytes)?);
        let mut config = Config::default();
        config.mount_options = vec![MountOption::FSName("vivat-lossy".to_owned())];
        let session = fuser::spawn_mount(Adapter::new(shared.clone()), mount_point, &config)?;
        Ok(Self {
            shared,
            mount_point: mount_point.to_owned(),
            session: Some(session),
        })
    }

    /// Returns the path at which programs find the files.
    #[must_use]
    pub fn mount_point(&self) -> &Path {
        &self.mount_point
    }

    /// Cuts the power now.
    ///
    /// # Errors
    ///
    /// Returns an error if the backing folder cannot be written, or if the power is
    /// already off.
    pub fn power_cut(&self, cut: Cut) -> io::Result<CutReport> {
        let report = self.shared.lock().power_cut(cut);
        self.shared.announce();
        report
    }

    /// Cuts the power after this many more operations that change or sync something.
    /// The next such operation then fails. Replaces an earlier call.
    pub fn arm(&self, operations: u64, cut: Cut) {
        self.shared.lock().arm(operations, false, cut);
    }

    /// Does the same, but waits for the first sync after this many operations. Just
    /// before a sync, a cut has the most unsynced data to tear.
    pub fn arm_before_sync(&self, operations: u64, cut: Cut) {
        self.shared.lock().arm(operations, true, cut);
    }

    /// Waits until the power is off. Returns `None` if it is still on at the deadline.
    #[must_use]
    pub fn wait_for_cut(&self, deadline: Duration) -> Option<CutReport> {
        self.shared.wait_for_cut(deadline)
    }

    /// Switches the power on and reads the backing folder again, so a test may damage
    /// the folder before. Handles opened before the cut stay invalid.
    ///
    /// # Errors
    ///
    /// Returns an error if the power is on, or if the backing folder cannot be read.
    pub fn remount(&self) -> io::Result<()> {
        self.shared.lock().remount()
    }

    /// Makes calls of one kind fail or take long from now on. `None` ends the fault.
    pub fn set_fault(&self, fault: Option<Fault>) {
        self.shared.lock().set_fault(fault);
    }

    /// Returns what happened since the mount.
    #[must_use]
    pub fn counters(&self) -> Counters {
        self.shared.lock().counters()
    }

    /// Returns the number of unsynced bytes, which a cut could lose now.
    #[must_use]
    pub fn unsynced_bytes(&self) -> u64 {
        self.shared.lock().unsynced_bytes()
    }

    /// Syncs everything and unmounts, as a shutdown does. If the power is off, only
    /// unmounts.
    ///
    /// # Errors
    ///
    /// Returns an error if a file is still open, or if the backing folder cannot be
    /// written.
    pub fn unmount(mut self) -> io::Result<()> {
        if let Some(session) = self.session.take() {
            session.umount_and_join()?;
        }
        self.shared.lock().sync_everything()
    }
}

impl Drop for LossyFs {
    fn drop(&mut self) {
        let Some(session) = self.session.take() else {
            return;
        };
        if abort(&self.mount_point) {
            // The connection was aborted on purpose, so its result does not matter.
            session.join().ok();
        } else {
            detach(&self.mount_point);
            drop(session);
        }
    }
}

/// Aborts the connection and unmounts, even if files are open. A failed test may still
/// have files open, and its own message is more useful than one about a busy mount.
/// Without the abort, a process that ends with a file open here would wait for an
/// answer from itself. Needs root; returns false if it was refused.
fn abort(mount_point: &Path) -> bool {
    use rustix::mount::{UnmountFlags, unmount};

    unmount(mount_point, UnmountFlags::FORCE | UnmountFlags::DETACH).is_ok()
}

fn detach(mount_point: &Path) {
    for program in ["fusermount3", "fusermount"] {
        let ended = Command::new(program).arg("-uz").arg(mount_point).status();
        if ended.is_ok_and(|status| status.success()) {
            return;
        }
    }
}

/// Checks whether this machine allows FUSE mounts, by trying one.
///
/// # Errors
///
/// Returns the reason, which a test prints when it is skipped.
pub fn probe() -> Result<(), String> {
    probe_device(Path::new("/dev/fuse"))
}

/// Returns true if this machine does not allow FUSE mounts, and prints why.
#[must_use]
pub fn is_skipped() -> bool {
    let reason = probe().err();
    if let Some(reason) = &reason {
        crate::skip(reason);
    }
    reason.is_some()
}

fn probe_device(device: &Path) -> Result<(), String> {
    if let Err(error) = std::fs::File::options().read(true).write(true).open(device) {
        return Err(format!("{} cannot be opened: {error}", device.display()));
    }
    let folders = || Ok::<_, io::Error>((tempfile::tempdir()?, tempfile::tempdir()?));
    let (backing, mount_point) =
        folders().map_err(|error| format!("no temporary folder for a trial mount: {error}"))?;
    let tried = LossyFs::mount(backing.path(), mount_point.path(), CAPACITY_BYTES)
        .and_then(|fs| std::fs::write(fs.mount_point().join("trial"), b"x"));
    tried.map_err(|error| {
        format!("FUSE cannot be mounted here: {error} (needs root or fusermount3)")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_without_the_device_is_told_what_is_missing() {
        let reason = probe_device(Path::new("/dev/no-such-device")).unwrap_err();
        assert!(
            reason.starts_with("/dev/no-such-device cannot be opened: "),
            "{reason}"
        );
    }
}
