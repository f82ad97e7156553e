//! The launcher: a confined process that starts the command for one input after another.
//!
//! Confining a process takes longer than many commands do, so they inherit the launcher's sandbox.
//! Each finds its folders as the first did. If one leaves processes behind, the launcher asks for
//! its own end, and its supervisor kills them all.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::{Errno, ioctl_fionread, retry_on_intr};
use rustix::process::{Pid, WaitOptions, wait};
use serde::{Deserialize, Serialize};
use vivat_engine::disk::{is_of_the_machine, remove_tree};
use vivat_shared::binary;

use super::frames::{self, BROKEN, DATA, DONE, FAILED, FILE, LAST, LEFT, MODE, REPORT};
use super::wire::{CommandSpec, DESCRIPTORS, Report, not_started};
use super::{left_files, system};

/// The folder `{out}`, in the working directory.
pub(super) const OUT_FOLDER: &str = "vivat-out";

const PIECE_BYTES: usize = 64 * 1024;

/// How to run the command for one input.
#[derive(Serialize, Deserialize)]
pub(super) struct Launch {
    pub words: Vec<String>,
    /// The file of the first word. A search for it would make the standard library use `fork`,
    /// which is slow for this large binary.
    pub program: Option<PathBuf>,
    /// Where the copy of the input goes, in the working directory.
    pub path: String,
    /// Its time. `gzip` and `tar` store it in what they write.
    pub modified_ns: Option<u64>,
    /// The copy is the command's standard input.
    pub is_piped: bool,
    /// The name of standard output as a result. Without one, it goes to the log.
    pub stdout: Option<String>,
    pub has_out: bool,
}

/// A folder that commands write to, and the names that it has at first.
type Folder = (&'static Path, BTreeSet<OsString>);

struct Launcher {
    order: CommandSpec,
    source: BufReader<File>,
    out: BufWriter<File>,
    errors: OwnedFd,
    piece: Vec<u8>,
    /// The current input has given a file in `{out}`, or bytes on standard output.
    has_result: bool,
}

/// Serves inputs until the supervisor kills this process.
pub(crate) fn become_launcher(
    order: CommandSpec,
    [input, output, errors]: [OwnedFd; DESCRIPTORS],
) -> io::Result<Infallible> {
    std::env::set_current_dir(OsStr::from_bytes(&order.directory))?;
    system::adopt_orphans()?;
    let folders = system::private_folders()
        .iter()
        .copied()
        .chain([Path::new(".")]);
    let folders = folders.map(|folder| Ok((folder, names(folder)?)));
    let folders = folders.collect::<io::Result<Vec<Folder>>>()?;
    let mut launcher = Launcher {
        order,
        source: BufReader::new(input.into()),
        out: BufWriter::new(output.into()),
        errors,
        piece: Vec::new(),
        has_result: false,
    };
    loop {
        if let Err(error) = launcher.serve(&folders) {
            if let Some(number) = error.raw_os_error().filter(|_| is_of_the_machine(&error)) {
                frames::write(&mut launcher.out, BROKEN, &number.to_le_bytes())?;
                launcher.out.flush()?;
            }
            // An error of the launcher must not look like a command that is missing.
            return Err(io::Error::other(error));
        }
    }
}

impl Launcher {
    fn serve(&mut self, folders: &[Folder]) -> io::Result<()> {
        frames::read(&mut self.source, &mut self.piece)?;
        let launch: Launch = binary::decode(&self.piece).map_err(io::Error::other)?;
        self.receive(&launch)?;
        let received = file_state(&launch.path);
        self.has_result = false;
        let report = self.run(&launch)?;
        // A command that found the disk full may have failed, or left a result that is cut short.
        if rustix::fs::statvfs(".").is_ok_and(|disk| disk.f_blocks > 0 && disk.f_bavail == 0) {
            return Err(Errno::NOSPC.into());
        }
        let (kind, bytes) = match report {
            Report::Ended { code: Some(0), .. } => match self.send_results(&launch) {
                Ok(()) => (DONE, Vec::new()),
                Err(error) if is_of_the_machine(&error) => return Err(error),
                Err(error) => (
                    FAILED,
                    format!("left a result that is refused ({error})").into(),
                ),
            },
            report => (REPORT, postcard::to_vec(&report).map_err(io::Error::other)?),
        };
        // A command that has a result may use its copy up.
        let left = if !self.has_result && file_state(&launch.path) != received {
            Some(PathBuf::from(&launch.path))
        } else {
            folders.iter().find_map(|folder| left_file(folder, &launch))
        };
        if let Some(path) = left {
            frames::write(&mut self.out, LEFT, path.as_os_str().as_bytes())?;
        }
        let is_alone = matches!(wait(WaitOptions::NOHANG), Err(Errno::CHILD));
        if !is_alone || !folders.iter().all(|folder| clear(folder).unwrap_or(false)) {
            frames::write(&mut self.out, LAST, &[])?;
        }
        frames::write(&mut self.out, kind, &bytes)?;
        self.out.flush()
    }

    fn receive(&mut self, launch: &Launch) -> io::Result<()> {
        Path::new(&launch.path)
            .parent()
            .map_or(Ok(()), fs::create_dir_all)?;
        let mut copy = File::create_new(&launch.path)?;
        while frames::read(&mut self.source, &mut self.piece)? == DATA {
            copy.write_all(&self.piece)?;
        }
        // Without a time of its own it gets an earlier one, so that a quick edit shows.
        let modified = launch.modified_ns.map_or_else(
            || SystemTime::now() - Duration::from_secs(1),
            |ns| UNIX_EPOCH + Duration::from_nanos(ns),
        );
        copy.set_modified(modified)
    }

    fn run(&mut self, launch: &Launch) -> io::Result<Report> {
        if launch.has_out {
            fs::create_dir(OUT_FOLDER)?;
        }
        let variables = self.order.environment.iter();
        let variables = variables.map(|it| (OsStr::from_bytes(&it.0), OsStr::from_bytes(&it.1)));
        let name = launch.words.first().map_or("", String::as_str);
        let mut command = Command::new(launch.program.as_deref().unwrap_or(name.as_ref()));
        command
            .arg0(name)
            .args(launch.words.iter().skip(1))
            .envs(variables);
        command.stdin(File::open(if launch.is_piped {
            &launch.path
        } else {
            "/dev/null"
        })?);
        command.stderr(self.errors.try_clone()?);
        match &launch.stdout {
            Some(name) => {
                frames::write(&mut self.out, FILE, name.as_bytes())?;
                command.stdout(Stdio::piped())
            }
            None => command.stdout(self.errors.try_clone()?),
        };
        let mut child = match command.spawn() {
            Ok(child) => child,
            Err(error) if is_of_the_machine(&error) => return Err(error),
            Err(error) => return Ok(not_started(&error)),
        };
        self.send_output(&mut child)?;
        let status = child.wait()?;
        Ok(Report::Ended {
            code: status.code(),
            signal: status.signal(),
            excess: None,
        })
    }

    /// Sends standard output until the command ends. A process that it left may keep the pipe open.
    fn send_output(&mut self, child: &mut Child) -> io::Result<()> {
        let Some(mut output) = child.stdout.take() else {
            return Ok(());
        };
        let ended = system::end_of(Pid::from_child(child))?;
        loop {
            let mut fds = [
                PollFd::new(&ended, PollFlags::IN),
                PollFd::new(&output, PollFlags::IN),
            ];
            retry_on_intr(|| poll(&mut fds, None))?;
            let has_ended = !fds[0].revents().is_empty();
            let bytes = ioctl_fionread(&output)?;
            self.has_result |= bytes > 0;
            self.send((&mut output).take(bytes))?;
            if has_ended || bytes == 0 {
                return Ok(());
            }
        }
    }

    fn send_results(&mut self, launch: &Launch) -> io::Result<()> {
        let usual_mode = new_file_mode();
        let mut folders = Vec::from_iter(launch.has_out.then(PathBuf::new));
        while let Some(folder) = folders.pop() {
            for name in names(&Path::new(OUT_FOLDER).join(&folder))? {
                let name = folder.join(name);
                let path = Path::new(OUT_FOLDER).join(&name);
                let found = path.symlink_metadata()?;
                if found.is_dir() {
                    folders.push(name);
                } else if found.is_file() {
                    self.has_result = true;
                    frames::write(&mut self.out, FILE, name.as_os_str().as_bytes())?;
                    // The usual mode is left to the output, which may have a default ACL.
                    let mode = found.mode() & 0o777;
                    if mode != usual_mode {
                        frames::write(&mut self.out, MODE, &mode.to_le_bytes())?;
                    }
                    self.send(File::open(path)?)?;
                } else {
                    let name = name.display();
                    return Err(io::Error::other(format!(
                        "`{name}` is a link or a special file"
                    )));
                }
            }
        }
        Ok(())
    }

    fn send(&mut self, mut source: impl Read) -> io::Result<()> {
        self.piece.resize(PIECE_BYTES, 0);
        loop {
            match source.read(&mut self.piece)? {
                0 => return Ok(()),
                bytes => frames::write(&mut self.out, DATA, &self.piece[..bytes])?,
            }
        }
    }
}

/// Returns what differs after a file was edited, replaced or deleted, or has got another mode.
fn file_state(path: &str) -> Option<(u64, u64, u32, Option<SystemTime>)> {
    let file = fs::symlink_metadata(path).ok()?;
    Some((file.ino(), file.len(), file.mode(), file.modified().ok()))
}

/// Returns the mode that the umask gives to new files.
fn new_file_mode() -> u32 {
    // Only setting the mask tells what it was. This process has no other thread.
    let mask = rustix::process::umask(rustix::fs::Mode::empty());
    rustix::process::umask(mask);
    u32::try_from(0o666 & !u64::from(mask.bits())).unwrap_or_default()
}

fn names(folder: &Path) -> io::Result<BTreeSet<OsString>> {
    fs::read_dir(folder)?
        .map(|entry| Ok(entry?.file_name()))
        .collect()
}

/// Returns a file that the command has written into a folder, and that is no result.
fn left_file((folder, first): &Folder, launch: &Launch) -> Option<PathBuf> {
    let copy = Path::new(launch.path.trim_start_matches("./"));
    let path = left_files::find(folder, |path| {
        path == copy || path == Path::new(OUT_FOLDER) || first.contains(path.as_os_str())
    })?;
    Some(if folder.is_absolute() {
        folder.join(path)
    } else {
        path
    })
}

/// Deletes all but what was there at first. Returns false if some of that is gone.
fn clear((folder, first): &Folder) -> io::Result<bool> {
    let found = names(folder)?;
    for file in found.difference(first).map(|name| folder.join(name)) {
        fs::remove_file(&file).or_else(|_is_folder| remove_tree(&file))?;
    }
    Ok(found.is_superset(first))
}
