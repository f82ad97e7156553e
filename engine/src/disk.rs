//! Free disk space, and deleting directories.
//!
//! Every write leaves a reserve free on the disk, and an error about a full disk names the disk. A
//! directory can be deleted even if the code that filled it tried to prevent that.

use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};

use rustix::fs::{
    AtFlags, CWD, Dir, FileType, Mode, OFlags, StatVfs, chmodat, fchmod, fstat, fstatvfs, openat,
    renameat, statvfs, unlinkat,
};
use rustix::io::Errno;

/// `1 / RESERVE_SHARE` of a worker's disk stays free, so that the worker can still write its own
/// state and log when there is no room for spills and segments.
const RESERVE_SHARE: u64 = 100;
/// Maximum number of directories that are open at once while a tree is deleted.
const DEPTH_MAX: u32 = 32;
/// The reserve is never larger than this, because a large disk needs no more.
const RESERVE_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// Returns an error if writing this many bytes would use up the reserve of the file's disk.
pub(crate) fn keep_reserve(file: &File, bytes: u64) -> io::Result<()> {
    judge(&fstatvfs(file)?, bytes)
}

/// Does the same check for a file that will be created in a directory.
///
/// # Errors
///
/// [`io::ErrorKind::StorageFull`], or the operating system's error for the directory.
pub fn keep_reserve_in(dir: &Path, bytes: u64) -> io::Result<()> {
    judge(&statvfs(dir)?, bytes)
}

fn judge(disk: &StatVfs, bytes: u64) -> io::Result<()> {
    let total_bytes = disk.f_blocks.saturating_mul(disk.f_frsize);
    // Some network file systems do not report their size.
    if total_bytes == 0 {
        return Ok(());
    }
    let reserve_bytes = (total_bytes / RESERVE_SHARE).min(RESERVE_BYTES_MAX);
    if free_bytes(disk) < bytes.saturating_add(reserve_bytes) {
        return Err(io::ErrorKind::StorageFull.into());
    }
    Ok(())
}

fn free_bytes(disk: &StatVfs) -> u64 {
    disk.f_bavail.saturating_mul(disk.f_frsize)
}

/// Describes directory, disk and free space for messages:
/// `/a/b (on the disk at /a, 0 of 8 MiB free)`. Leaves out any part that is unknown.
#[must_use]
pub fn describe(dir: &Path) -> String {
    let shown = dir.display();
    let Ok(disk) = statvfs(dir) else {
        return shown.to_string();
    };
    let mib = |bytes: u64| bytes / (1024 * 1024);
    let free = mib(free_bytes(&disk));
    let total = mib(disk.f_blocks.saturating_mul(disk.f_frsize));
    match mount_of(dir) {
        Some(mount) => {
            let mount = mount.display();
            format!("{shown} (on the disk at {mount}, {free} of {total} MiB free)")
        }
        None => format!("{shown} ({free} of {total} MiB free)"),
    }
}

/// Returns the highest parent directory that is on the same disk.
fn mount_of(dir: &Path) -> Option<PathBuf> {
    use std::os::unix::fs::MetadataExt;
    let real = fs::canonicalize(dir).ok()?;
    let device = |path: &Path| fs::metadata(path).ok().map(|found| found.dev());
    let own = device(&real)?;
    let on_it = |path: &&Path| device(path) == Some(own);
    real.ancestors()
        .take_while(on_it)
        .last()
        .map(Path::to_owned)
}

/// Deletes a directory and everything in it. Does nothing if it does not exist.
///
/// The content may be hostile: links are not followed, missing permissions are restored, and
/// directories that are nested too deeply for the stack are moved up before they are deleted.
///
/// # Errors
///
/// Those of the operating system.
pub fn remove_tree(path: &Path) -> io::Result<()> {
    let top = match enter(CWD, path) {
        Err(Errno::NOENT) => return Ok(()),
        top => top?,
    };
    let mut raised = 0;
    let mut before = 1;
    while raised != before {
        before = raised;
        empty(top.as_fd(), top.as_fd(), 0, &mut raised)?;
    }
    Ok(unlinkat(CWD, path, AtFlags::REMOVEDIR)?)
}

/// Opens a directory so that its entries can be deleted.
fn enter<P: rustix::path::Arg + Copy>(at: BorrowedFd<'_>, name: P) -> Result<OwnedFd, Errno> {
    let open = || {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        openat(at, name, flags, Mode::empty())
    };
    let directory = match open() {
        Err(Errno::ACCESS) => {
            chmodat(at, name, Mode::RWXU, AtFlags::empty())?;
            open()?
        }
        opened => opened?,
    };
    let mode = Mode::from_raw_mode(fstat(&directory)?.st_mode);
    if !mode.contains(Mode::RWXU) {
        fchmod(&directory, Mode::RWXU)?;
    }
    Ok(directory)
}

/// Deletes the content of a directory. Directories at the depth limit are moved to the top, where
/// the next pass deletes them.
fn empty(
    top: BorrowedFd<'_>,
    directory: BorrowedFd<'_>,
    depth: u32,
    raised: &mut u64,
) -> Result<(), Errno> {
    for entry in Dir::read_from(directory)? {
        let entry = entry?;
        let name = entry.file_name();
        if matches!(name.to_bytes(), b"." | b"..") {
            continue;
        }
        let is_directory = match entry.file_type() {
            FileType::Directory => true,
            // Some file systems do not report the type. Then try to delete it as a file.
            FileType::Unknown => unlinkat(directory, name, AtFlags::empty()).is_err(),
            _ => {
                unlinkat(directory, name, AtFlags::empty())?;
                false
            }
        };
        if !is_directory {
            continue;
        }
        let inner = enter(directory, name)?;
        if depth < DEPTH_MAX {
            empty(top, inner.as_fd(), depth + 1, raised)?;
            unlinkat(directory, name, AtFlags::REMOVEDIR)?;
            continue;
        }
        loop {
            *raised += 1;
            match renameat(directory, name, top, format!(".raised-{raised}")) {
                // The user's code already created an entry with this name: try the next.
                Err(Errno::EXIST | Errno::NOTEMPTY | Errno::NOTDIR) => {}
                moved => break moved?,
            }
        }
    }
    Ok(())
}

/// Returns true if the disk of a directory has too little room for even a small task.
#[must_use]
pub fn is_full(dir: &Path) -> bool {
    const TASK_BYTES: u64 = 1 << 20;
    keep_reserve_in(dir, TASK_BYTES).is_err_and(|it| it.kind() == io::ErrorKind::StorageFull)
}

/// Returns true if an error is about the machine, so that the same call may succeed on another.
#[must_use]
pub fn is_of_the_machine(error: &io::Error) -> bool {
    const ERRORS: [Errno; 11] = [
        Errno::NOSPC,
        Errno::DQUOT,
        Errno::NOMEM,
        Errno::MFILE,
        Errno::NFILE,
        Errno::AGAIN,
        Errno::IO,
        Errno::ROFS,
        Errno::STALE,
        Errno::TIMEDOUT,
        Errno::NOTCONN,
    ];
    Errno::from_io_error(error).is_some_and(|errno| ERRORS.contains(&errno))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(target_os = "linux")]
    #[test]
    fn a_disk_is_named_by_the_highest_directory_on_it() {
        let text = describe(Path::new("/proc/self/fd"));
        assert!(
            text.starts_with("/proc/self/fd (on the disk at /proc, 0 of 0"),
            "{text}"
        );
        assert_eq!(describe(Path::new("/no/such")), "/no/such");
    }

    #[test]
    fn what_would_leave_less_than_the_reserve_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let disk = statvfs(dir.path()).unwrap();
        let free = free_bytes(&disk);
        keep_reserve_in(dir.path(), 0).unwrap();
        let error = keep_reserve_in(dir.path(), free).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    }

    #[test]
    fn a_tree_that_is_deeper_than_any_stack_goes_with_its_closed_directories() {
        let scratch = tempfile::tempdir().unwrap();
        let top = scratch.path().join("top");
        let kept = scratch.path().join("kept");
        fs::write(&kept, "x").unwrap();
        fs::create_dir(&top).unwrap();
        fs::write(top.join(".raised-1"), "in the way").unwrap();
        std::os::unix::fs::symlink(scratch.path(), top.join("up")).unwrap();
        let mut inner = enter(CWD, top.as_path()).unwrap();
        // The kernel checks all parents of a directory that is moved, so twice the levels take four
        // times as long.
        for level in 0..3_000 {
            rustix::fs::mkdirat(&inner, c"d", Mode::RWXU).unwrap();
            let next = enter(inner.as_fd(), c"d").unwrap();
            if level % 1000 == 0 {
                fchmod(&inner, Mode::empty()).unwrap();
            }
            inner = next;
        }
        std::thread::scope(|scope| {
            let small = std::thread::Builder::new().stack_size(64 * 1024);
            let removing = small.spawn_scoped(scope, || remove_tree(&top)).unwrap();
            removing.join().unwrap().unwrap();
        });
        assert!(!top.exists() && kept.exists());
        remove_tree(&top).unwrap();
    }
}
