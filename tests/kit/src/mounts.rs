//! Breaks a mount for one process, or freezes a disk.
//!
//! A shell makes each fault, and undoes it when its standard input ends. So the fault also ends if
//! the test panics or is killed. That matters, because nothing can end a process that writes to a
//! frozen disk.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

/// The size of a [`LoopDisk`]. Its image is sparse.
const DISK_BYTES: u64 = 1 << 30;
/// With these flags, `umount` does not look at the mount, which may hang.
const UNMOUNT: &str = r#"umount -n -c -i -l "$0""#;

/// A change of the machine that lasts until this is dropped.
#[derive(Debug)]
pub struct Change(Child);

impl Change {
    /// Runs `script` now and `undo` in the end. Both have `path` as `$0`.
    fn make(mut shell: Command, script: &str, undo: &str, path: &Path) -> Result<Self, String> {
        // Ctrl-C reaches the shell, too.
        let whole = format!("trap '' INT TERM HUP PIPE; {script} || exit; echo; read _; {undo}");
        shell.args(["-c", &whole]).arg(path);
        shell.stdin(Stdio::piped()).stdout(Stdio::piped());
        let spawned = shell.stderr(Stdio::piped()).spawn();
        let mut child = spawned.map_err(|error| format!("{shell:?}: {error}"))?;

        let stdout = child.stdout.take().expect("it is piped");
        if BufReader::new(stdout).lines().next().is_some() {
            return Ok(Self(child));
        }
        let output = child
            .wait_with_output()
            .map_err(|error| error.to_string())?;
        let message = String::from_utf8_lossy(&output.stderr);
        Err(format!("`{script}` has failed: {}", message.trim()))
    }
}

impl Drop for Change {
    fn drop(&mut self) {
        // Waiting closes the shell's standard input.
        self.0.wait().ok();
    }
}

fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Returns the words that start a program with mounts of its own, and under the same process id.
///
/// # Errors
///
/// Returns the reason if this machine does not allow that.
pub fn own_mounts() -> Result<Vec<String>, String> {
    let mut words = vec!["unshare", "--mount"];
    if !is_root() {
        words.extend(["--user", "--map-root-user"]);
    }
    let folder = tempfile::tempdir().map_err(|error| error.to_string())?;
    let mut shell = Command::new(words[0]);
    shell.args(&words[1..]).arg("sh");
    Change::make(shell, r#"mount -t tmpfs trial "$0""#, "true", folder.path())
        .map_err(|reason| format!("a mount namespace needs root here: {reason}"))?;
    Ok(words.into_iter().map(str::to_owned).collect())
}

/// What a process finds in the place of a folder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BrokenMount {
    /// An empty folder that it can write to.
    Empty,
    /// An empty folder that it cannot write to.
    Missing,
    /// The same files, which it cannot change.
    ReadOnly,
    /// A mount that never answers. When the fault ends, the calls that wait there fail. It needs
    /// root and `/dev/fuse`.
    Hung,
}

impl BrokenMount {
    /// Breaks a folder for a process that was started with [`own_mounts`].
    ///
    /// # Errors
    ///
    /// Returns the reason if the process shares the test's mounts, or if the mount fails.
    pub fn put_over(self, folder: &Path, pid: u32) -> Result<Change, String> {
        let mounts_of = |process: &str| std::fs::read_link(format!("/proc/{process}/ns/mnt")).ok();
        if mounts_of(&pid.to_string()) == mounts_of("self") {
            return Err(format!("process {pid} has no mounts of its own"));
        }
        let script = match self {
            Self::Empty => r#"mount -t tmpfs empty "$0""#,
            Self::Missing => r#"mount -t tmpfs -o ro missing "$0""#,
            Self::ReadOnly => r#"mount --bind -o ro "$0" "$0""#,
            // The kernel waits for the shell's first answer, which never comes.
            Self::Hung => {
                "exec 3<>/dev/fuse && mount -n -c -i -t fuse \
                 -o fd=3,rootmode=40000,user_id=0,group_id=0 hung \"$0\""
            }
        };
        let mut shell = Command::new("nsenter");
        shell.args(["--target", &pid.to_string(), "--mount"]);
        if !is_root() {
            shell.args(["--user", "--preserve-credentials"]);
        }
        shell.arg("sh");
        Change::make(shell, script, UNMOUNT, folder)
    }
}

/// Returns the path under which the test finds what a process sees at an absolute path.
#[must_use]
pub fn as_seen_by(pid: u32, path: &Path) -> PathBuf {
    PathBuf::from(format!("/proc/{pid}/root{}", path.display()))
}

/// An ext4 file system in a file. Dropping it unmounts it.
#[derive(Debug)]
pub struct LoopDisk {
    _mount: Change,
    // After the mount, so that it is dropped last.
    folder: TempDir,
}

impl LoopDisk {
    /// Creates and mounts a disk.
    ///
    /// # Errors
    ///
    /// Returns the reason if the process is not root, or if the machine has no loop devices.
    pub fn mount() -> Result<Self, String> {
        if !is_root() {
            return Err("a disk that can freeze needs root".to_owned());
        }
        let folder = tempfile::tempdir().map_err(|error| error.to_string())?;
        File::create(folder.path().join("disk.img"))
            .and_then(|image| image.set_len(DISK_BYTES))
            .map_err(|error| format!("the image of a disk: {error}"))?;
        let script = r#"mkfs.ext4 -q -F "$0.img" >&2 && mkdir "$0" && mount -o loop "$0.img" "$0""#;
        let path = folder.path().join("disk");
        Ok(Self {
            _mount: Change::make(Command::new("sh"), script, UNMOUNT, &path)?,
            folder,
        })
    }

    /// Returns the path at which programs find the files.
    #[must_use]
    pub fn path(&self) -> PathBuf {
        self.folder.path().join("disk")
    }

    /// Makes all writes wait. Drop the result before you kill a process that uses the disk.
    ///
    /// # Errors
    ///
    /// Returns the reason if `fsfreeze` fails.
    pub fn freeze(&self) -> Result<Change, String> {
        let (freeze, thaw) = (r#"fsfreeze -f "$0""#, r#"fsfreeze -u "$0""#);
        Change::make(Command::new("sh"), freeze, thaw, &self.path())
    }
}
