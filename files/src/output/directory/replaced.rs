//! Gives the files of a result the rights of those that they replace.
//!
//! A staged file gets them when it is created, because whoever opens it could read all that
//! follows. It gets them again at the commit: the user may have changed them meanwhile, and an
//! earlier job may have staged it.
//!
//! Others may write the folder of staged files. So rights are set through an open file, and never
//! through a path that could have become a link.

use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::Path;

use rustix::fs::{OFlags, XattrFlags, fremovexattr, fsetxattr};

use super::Directory;
use super::rights::{ACCESS_ACL, GROUP, OTHERS, OWNER, for_other_group, read_acl};
use crate::output::StagedFile;
use crate::output::store::folders_of;

/// What the names of parts begin with, also in partitions.
const PART: &str = "part-";
/// A new part looks at this many old ones, so that its cost does not grow with their number.
const SAMPLES_MAX: usize = 8;
const EXECUTE: u32 = 0o111;
const READ: u32 = 0o444;

/// The file whose rights a new one takes over.
#[derive(Debug)]
pub(super) struct Replaced {
    found: Metadata,
    acl: Option<Vec<u8>>,
}

impl Replaced {
    fn from_path(path: &Path) -> Option<Self> {
        let found = path.symlink_metadata().ok().filter(Metadata::is_file)?;
        let acl = read_acl(path, ACCESS_ACL);
        Some(Self { found, acl })
    }

    fn among_parts(folder: &Path) -> Option<Self> {
        Self::among(folder, &|name, _| name.starts_with(PART))
    }

    /// Returns a file of a Delta table whose name has this ending.
    pub(super) fn among_table_files(folder: &Path, ending: &str) -> Option<Self> {
        // Another task may have just created an empty file, which does not have its rights yet.
        Self::among(folder, &|name, file| {
            name.ends_with(ending) && file.len() > 0
        })
    }

    /// Returns the most private of some files of a folder, or else one in one of its partitions.
    fn among(folder: &Path, is_sample: &dyn Fn(&str, &Metadata) -> bool) -> Option<Self> {
        let (mut parts, mut partitions) = (Vec::new(), Vec::new());
        for entry in fs::read_dir(folder).ok()?.flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            if name.contains('=') && entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                partitions.push(entry.path());
            } else if entry.metadata().is_ok_and(|file| is_sample(&name, &file)) {
                parts.extend(Self::from_path(&entry.path()));
            }
            if parts.len() + partitions.len() == SAMPLES_MAX {
                break;
            }
        }
        parts
            .into_iter()
            .min_by_key(|part| (part.mode() & (GROUP | OTHERS)).count_ones())
            .or_else(|| {
                partitions
                    .iter()
                    .find_map(|folder| Self::among(folder, is_sample))
            })
    }

    fn mode(&self) -> u32 {
        self.found.mode() & (OWNER | GROUP | OTHERS)
    }

    /// Returns true if its group has other rights than everybody. If not, the new file may as well
    /// have the group that its folder gives.
    pub(super) fn keeps_group(&self) -> bool {
        self.acl.is_some() || (self.mode() & GROUP) >> 3 != self.mode() & OTHERS
    }

    /// Creates a file that does not exist, and that is never more open than this one.
    pub(super) fn create_alike(&self, path: &Path) -> io::Result<File> {
        let file = create_private(path)?;
        self.apply(&file, self.mode())?;
        Ok(file)
    }

    /// Gives a finished file these rights. `own_mode` is a mode that its command has chosen.
    pub(super) fn pass_rights(&self, path: &Path, own_mode: Option<u32>) -> io::Result<()> {
        let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK;
        let mut options = File::options();
        options.read(true).custom_flags(flags.bits().cast_signed());
        let mode = own_mode.map_or(self.mode(), |own| combined_mode(self.mode(), own));
        self.apply(&options.open(path)?, mode).map(drop)
    }

    /// Tries each change, as [`copy_rights`](super::copy_rights) does. Returns the new mode.
    fn apply(&self, file: &File, mut mode: u32) -> io::Result<u32> {
        let new = file.metadata()?;
        if new.uid() != self.found.uid() {
            let _not_root = fchown(file, Some(self.found.uid()), None);
        }
        let has_group = new.gid() == self.found.gid()
            || self.keeps_group() && fchown(file, None, Some(self.found.gid())).is_ok();
        let has_acl = if let Some(acl) = &self.acl {
            fsetxattr(file, ACCESS_ACL, acl, XattrFlags::empty()).is_ok()
        } else {
            let _has_inherited_none = fremovexattr(file, ACCESS_ACL);
            false
        };
        if !has_group && !has_acl {
            mode = for_other_group(mode);
        }
        // The job must be able to read its result.
        mode |= OWNER & READ;
        // On a mounted bucket, a change of the mode copies the object.
        if has_acl || new.mode() & 0o7777 != mode {
            let _has_no_modes = file.set_permissions(Permissions::from_mode(mode));
        }
        Ok(mode)
    }
}

fn create_private(path: &Path) -> io::Result<File> {
    File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)
}

/// Returns the mode of a file that replaces one with `old`, if its command has given it `own`.
/// Only those whom both allow may open it, and the command decides whether it is a program.
fn combined_mode(old: u32, own: u32) -> u32 {
    let shared = old & own & !EXECUTE;
    shared | (own & ((shared & READ) >> 2))
}

/// A staged file that is no more open than the file that it replaces.
pub(super) struct NewFile {
    pub(super) file: File,
    /// The mode that it has taken over, if it replaces a file.
    taken_mode: Option<u32>,
}

impl Write for NewFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl StagedFile for NewFile {
    fn set_mode(&mut self, mode: u32) {
        let mode = self.taken_mode.map_or(mode, |old| combined_mode(old, mode));
        self.file.set_mode(mode);
    }

    fn finish(self: Box<Self>) -> io::Result<Option<String>> {
        Box::new(self.file).finish()
    }
}

impl Directory {
    /// Returns the file that a file of this name replaces.
    ///
    /// The names of parts change with their number, format and job, but they have the same rows. So
    /// a part with a new name follows the old parts.
    pub(super) fn replaced(&self, name: &str) -> Option<Replaced> {
        let path = self.target.join(name);
        let is_part = name.rsplit('/').next()?.starts_with(PART);
        Replaced::from_path(&path).or_else(|| {
            let folder = path.parent().filter(|_| is_part)?;
            Replaced::among_parts(folder).or_else(|| Replaced::among_parts(&self.target))
        })
    }

    /// Creates a staged file that will have this name in the result.
    pub(super) fn create_staged(&self, path: &Path, name: &str) -> io::Result<NewFile> {
        let Some(replaced) = self.replaced(name) else {
            let (file, taken_mode) = (File::create(path)?, None);
            return Ok(NewFile { file, taken_mode });
        };
        // An earlier try may have left a file that others have opened.
        vivat_disk::remove_file(path)?;
        let file = create_private(path)?;

        // Until the commit, no subfolder of the output keeps anybody away from it.
        let mut mode = replaced.mode();
        let folders = folders_of(name).filter_map(|name| self.target.join(name).metadata().ok());
        for folder in folders {
            for class in [GROUP, OTHERS] {
                if folder.mode() & class & EXECUTE == 0 {
                    mode &= !class;
                }
            }
        }
        let taken_mode = Some(replaced.apply(&file, mode)?);
        Ok(NewFile { file, taken_mode })
    }
}
