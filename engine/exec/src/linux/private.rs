//! Gives a command its own `/dev/shm`, `/tmp` and `/proc`, where the machine allows mounts.
//!
//! Landlock extends a right to everything below a directory, across mounts. So whatever the command
//! needs from the machine's `/tmp` is mounted into its own read-only.

use std::collections::BTreeSet;
use std::ffi::CString;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use rustix::mount::{MountFlags, UnmountFlags, mount, mount_bind, unmount};
use rustix::process::geteuid;

use super::files::{OpenPaths, path};
use super::mounts::{make_read_only, mount_points, own_mounts};
use crate::confinement::Confinement;

const SHARED_MEMORY: &str = "/dev/shm";
const TEMPORARY: &str = "/tmp";
const PROCESSES: &str = "/proc";
/// A command that needs more from the machine's `/tmp` gets none of its own.
const KEPT_MAX: usize = 256;
/// The way to what is kept can be passed, but not listed.
const PASSAGE_MODE: u32 = 0o111;
const LISTABLE_MODE: u32 = 0o555;
const WRITABLE: u32 = 0o222;

static FOLDERS: OnceLock<Vec<&'static Path>> = OnceLock::new();

/// Returns the folders that this process has mounted for itself.
pub(crate) fn private_folders() -> &'static [&'static Path] {
    FOLDERS.get().map_or(&[], Vec::as_slice)
}

/// Mounts what is possible. Returns true if the command may be allowed to write in `/proc`, because
/// it can change only its own processes there. That is how a thread gets its name from another.
pub(super) fn mount_all(confinement: &Confinement, open: &OpenPaths, has_mounts: bool) -> bool {
    let is_root = geteuid().is_root();
    // A failed try does root no harm. Other users have tried in a process that ran no command.
    if !has_mounts && (!is_root || own_mounts().is_err()) {
        return confinement.user.is_some();
    }
    let folders = [
        (SHARED_MEMORY, shared_memory(confinement)),
        (TEMPORARY, temporary(confinement, open)),
    ];
    let mounted = folders.into_iter().filter(|(_, made)| made.is_ok());
    FOLDERS.get_or_init(|| mounted.map(|(folder, _)| Path::new(folder)).collect());
    // Commands of other jobs may have secrets in their arguments.
    let wants_own = confinement.user.is_none() || !confinement.secret_paths.is_empty();
    let has_own = is_root && wants_own && own_processes().is_ok();
    has_own || confinement.user.is_some()
}

fn mount_memory(place: &Path, mode: u32, bytes: Option<u64>) -> io::Result<()> {
    let size = bytes.map(|bytes| format!(",size={bytes}"));
    let options = CString::new(format!("mode={mode:o}{}", size.unwrap_or_default()))?;
    let flags = MountFlags::NOSUID | MountFlags::NODEV;
    Ok(mount("vivat", place, "tmpfs", flags, options.as_c_str())?)
}

fn named(confinement: &Confinement) -> impl Iterator<Item = &Path> {
    let files = confinement.reads.iter().chain(&confinement.given);
    files.chain([&confinement.directory]).map(|file| path(file))
}

fn shared_memory(confinement: &Confinement) -> io::Result<()> {
    if named(confinement).any(|file| file.starts_with(SHARED_MEMORY)) {
        return Err(io::Error::other("it would hide files"));
    }
    let bytes = confinement.shared_memory_bytes;
    mount_memory(Path::new(SHARED_MEMORY), 0o1777, bytes)
}

/// Something in the machine's `/tmp` that stays in its place.
enum Kept {
    Link(PathBuf),
    ReadOnly(File),
    Writable(File),
}

fn temporary(confinement: &Confinement, open: &OpenPaths) -> io::Result<()> {
    let top = Path::new(TEMPORARY);
    let kept = kept(confinement, &open.readable)?;
    mount_memory(top, 0o1777, confinement.shared_memory_bytes)?;
    keep(&kept, &open.listable).or_else(|error| {
        unmount(top, UnmountFlags::DETACH)?;
        Err(error)
    })
}

/// Opens what the command needs from the machine's `/tmp`. Folders come before what is in them.
fn kept(confinement: &Confinement, readable: &[PathBuf]) -> io::Result<Vec<(PathBuf, Kept)>> {
    let (top, directory) = (Path::new(TEMPORARY), path(&confinement.directory));
    let real = |file: &Path| fs::canonicalize(file).ok();
    let open = |file: &Path| {
        let mut options = File::options();
        options.read(true).custom_flags(libc::O_PATH).open(file)
    };
    let devices = || confinement.devices.iter().map(PathBuf::as_path);
    let mut all: Vec<(PathBuf, Kept)> = Vec::new();
    let is_new = |all: &[(PathBuf, Kept)], file: &Path| {
        file.starts_with(top) && !all.iter().any(|(place, _)| file.starts_with(place))
    };
    for file in BTreeSet::from_iter(readable.iter().filter_map(|file| real(file))) {
        if is_new(&all, &file) && !file.starts_with(directory) {
            all.push((file.clone(), Kept::ReadOnly(open(&file)?)));
        }
    }
    for file in BTreeSet::from_iter(devices().chain([directory]).filter_map(real)) {
        if file.starts_with(top) {
            all.push((file.clone(), Kept::Writable(open(&file)?)));
        }
    }
    // Without Landlock, the command may use all of it.
    let mut reads_all = top.is_symlink() || !super::confines_files();
    for file in BTreeSet::from_iter(named(confinement).chain(devices())) {
        let Some(target) = real(file) else { continue };
        reads_all |= top.starts_with(&target);
        if target != file && is_new(&all, file) {
            all.push((file.to_owned(), Kept::Link(target)));
        }
    }
    // Mounts inside a kept folder would be hidden, or stay writable.
    let holds = |inner: PathBuf| {
        let is_above = |(place, _): &(PathBuf, Kept)| inner.starts_with(place) && inner != *place;
        inner != directory && all.iter().any(is_above)
    };
    let list = fs::read("/proc/thread-self/mountinfo")?;
    if reads_all || all.len() > KEPT_MAX || mount_points(&list).any(holds) {
        return Err(io::Error::other("it would hide files"));
    }
    Ok(all)
}

fn keep(all: &[(PathBuf, Kept)], listable: &[PathBuf]) -> io::Result<()> {
    let top = Path::new(TEMPORARY);
    // These hold only the way to what is kept, and become read-only.
    let mut passages = Vec::new();
    for (place, kept) in all {
        let above = place
            .ancestors()
            .skip(1)
            .take_while(|folder| *folder != top);
        for folder in Vec::from_iter(above.filter(|folder| !folder.exists()))
            .into_iter()
            .rev()
        {
            let is_listable = listable.iter().any(|open| folder.starts_with(open));
            let mode = if is_listable {
                LISTABLE_MODE
            } else {
                PASSAGE_MODE
            };
            fs::create_dir(folder)?;
            fs::set_permissions(folder, Permissions::from_mode(mode))?;
            if folder.parent() == Some(top) {
                mount_memory(folder, mode, None)?;
                passages.push(folder);
            }
        }
        match kept {
            Kept::Link(_) if place.exists() => {}
            Kept::Link(target) => symlink(target, place)?,
            Kept::ReadOnly(file) => bind(file, place).and_then(|()| make_read_only(place))?,
            Kept::Writable(file) => bind(file, place)?,
        }
    }
    passages.into_iter().try_for_each(make_read_only)
}

fn bind(file: &File, place: &Path) -> io::Result<()> {
    if !place.exists() && file.metadata()?.is_dir() {
        fs::create_dir(place)?;
    } else if !place.exists() {
        File::create(place)?;
    }
    let source = format!("/proc/thread-self/fd/{}", file.as_raw_fd());
    Ok(mount_bind(source, place)?)
}

/// Mounts a `/proc` that shows only what the command may trace, and in which the machine's settings
/// are read-only. Landlock lets it trace only its own processes.
fn own_processes() -> io::Result<()> {
    let flags = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
    // Each process shows the network's settings, and no mount can cover all of them.
    if has_writable_files(Path::new("/proc/self/net"))? {
        return Err(io::Error::other("the network has settings"));
    }
    mount("proc", PROCESSES, "proc", flags, c"hidepid=ptraceable")?;
    for entry in fs::read_dir(PROCESSES)? {
        let entry = entry?;
        let is_process = entry.file_name().as_encoded_bytes()[0].is_ascii_digit();
        if is_process || entry.file_type()?.is_symlink() {
            continue;
        }
        let found = entry.metadata()?;
        if found.is_dir() || found.permissions().mode() & WRITABLE != 0 {
            mount_bind(entry.path(), entry.path())?;
            make_read_only(&entry.path())?;
        }
    }
    Ok(())
}

fn has_writable_files(folder: &Path) -> io::Result<bool> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let found = entry.metadata()?;
        let is_writable = found.is_file() && found.permissions().mode() & WRITABLE != 0;
        if is_writable || found.is_dir() && has_writable_files(&entry.path())? {
            return Ok(true);
        }
    }
    Ok(false)
}
