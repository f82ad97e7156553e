//! Makes the file systems around a command's directory read-only for the command.
//!
//! Landlock has no rule for modes, owners, times and other attributes of files. A command that runs
//! as the worker's user could change the attributes of the worker's files, so that the worker
//! cannot read them any more. On a read-only mount, the kernel refuses all these calls. So the
//! command gets its own mount namespace, and other processes are not affected.
//!
//! This changes only the file systems that hold the directories of the worker, its secrets and the
//! command. To change another one, the kernel may have to ask a server, and a command would wait.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use rustix::fs::{StatVfsMountFlags, statvfs};
use rustix::mount::{MountFlags, MountPropagationFlags, mount_bind, mount_change, mount_remount};
use rustix::process::{getegid, geteuid};
use rustix::thread::UnshareFlags;

/// Octal digits after each backslash in the kernel's list of mounts.
const ESCAPE_DIGITS: usize = 3;

/// Permanently limits this process, and everything that it starts, to changing files in the
/// directory. The process must have one thread, unless it runs as root.
///
/// After an error, the process may be in a namespace in which it has no user. Try this first in a
/// process that runs no command.
pub(super) fn protect(directory: &Path, closed: &[PathBuf]) -> io::Result<()> {
    own_mounts()?;
    // A bind mount keeps the command's directory writable.
    mount_bind(directory, directory)?;
    let holds = |place: &Path| {
        let mut all = closed.iter().map(PathBuf::as_path).chain([directory]);
        all.any(|path| path.starts_with(place) || place.starts_with(path))
    };
    let list = fs::read("/proc/thread-self/mountinfo")?;
    let places = mount_points(&list).filter(|place| place != directory && holds(place));
    for place in places {
        match make_read_only(&place) {
            // Another mount hides this one.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            outcome => outcome?,
        }
    }
    Ok(())
}

/// Gives this process mounts that no other sees.
pub(super) fn own_mounts() -> io::Result<()> {
    leave_mounts()?;
    // Mounts that the system adds later appear here, too, for example those of `autofs`. Changes
    // made here do not propagate back.
    let follow = MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC;
    Ok(mount_change("/", follow)?)
}

/// Gives this process its own mount namespace. That needs root or a new user namespace. In a user
/// namespace the process keeps its user and group, and all other ids appear as `nobody`.
#[expect(
    deprecated,
    reason = "it is unsafe only for descriptors, and `unshare_unsafe` needs `unsafe`"
)]
fn leave_mounts() -> io::Result<()> {
    let (user, group) = (geteuid(), getegid());
    if user.is_root() {
        return Ok(rustix::thread::unshare(UnshareFlags::NEWNS)?);
    }
    rustix::thread::unshare(UnshareFlags::NEWUSER | UnshareFlags::NEWNS)?;
    // Without this, the kernel refuses the write to `gid_map`.
    fs::write("/proc/self/setgroups", "deny")?;
    let (user, group) = (user.as_raw(), group.as_raw());
    fs::write("/proc/self/uid_map", format!("{user} {user} 1"))?;
    fs::write("/proc/self/gid_map", format!("{group} {group} 1"))
}

pub(super) fn make_read_only(place: &Path) -> io::Result<()> {
    // In a user namespace, a remount must keep these flags.
    let kept = [
        (StatVfsMountFlags::NODEV, MountFlags::NODEV),
        (StatVfsMountFlags::NOEXEC, MountFlags::NOEXEC),
        (StatVfsMountFlags::NOSUID, MountFlags::NOSUID),
    ];
    let now = statvfs(place)?.f_flag;
    let mut flags = MountFlags::BIND | MountFlags::RDONLY;
    for (found, flag) in kept {
        if now.contains(found) {
            flags |= flag;
        }
    }
    Ok(mount_remount(place, flags, "")?)
}

/// Returns the directories in the kernel's list of mounts. Each line has the directory as its fifth
/// field.
pub(super) fn mount_points(list: &[u8]) -> impl Iterator<Item = PathBuf> {
    list.split(|byte| *byte == b'\n')
        .filter_map(|line| line.split(|byte| *byte == b' ').nth(4))
        .filter_map(unescaped)
}

/// Returns the path in a field, in which the kernel writes a space as `\040`.
fn unescaped(field: &[u8]) -> Option<PathBuf> {
    let mut parts = field.split(|byte| *byte == b'\\');
    let mut path = parts.next()?.to_vec();
    for part in parts {
        let (digits, text) = part.split_at_checked(ESCAPE_DIGITS)?;
        path.push(u8::from_str_radix(str::from_utf8(digits).ok()?, 8).ok()?);
        path.extend_from_slice(text);
    }
    Some(PathBuf::from(OsString::from_vec(path)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_of_mounts_are_found_with_their_spaces() {
        let list = b"22 1 254:0 / / rw,relatime shared:1 - ext4 /dev/root rw\n\
            36 22 98:0 /mnt1 /my\\040disk\\134a rw,noatime - ext3 /dev/sdb rw\n\n";
        let found: Vec<PathBuf> = mount_points(list).collect();
        assert_eq!(found, [Path::new("/"), Path::new("/my disk\\a")]);
    }
}
