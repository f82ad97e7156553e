//! The user and the groups of a process, and what the modes of files allow them.
//!
//! This only predicts what another process can open, and guards nothing. What the modes cannot
//! tell counts as allowed.

use std::fmt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::process::{getegid, geteuid, getgroups};

const READ: u32 = 0o4;
const WRITE: u32 = 0o2;
const SEARCH: u32 = 0o1;
/// Further groups are left out, because masters limit the size of a worker's labels.
const GROUPS_MAX: usize = 64;

/// A user with its groups. As a label, it reads `UID:GID:GID...`.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Account {
    user: u32,
    groups: Vec<u32>,
}

impl Account {
    /// Returns the account of this process.
    pub fn current() -> Self {
        let mut groups = vec![getegid().as_raw()];
        for group in getgroups().unwrap_or_default().into_iter().take(GROUPS_MAX) {
            groups.push(group.as_raw());
        }
        Self {
            user: geteuid().as_raw(),
            groups,
        }
    }

    /// Reads what [`fmt::Display`] writes.
    pub fn from_label(label: &str) -> Option<Self> {
        let mut ids = label.split(':').map(|id| id.parse::<u32>().ok());
        Some(Self {
            user: ids.next()??,
            groups: ids.collect::<Option<_>>()?,
        })
    }

    /// Returns true if this process runs as another user.
    pub fn is_foreign(&self) -> bool {
        self.user != geteuid().as_raw()
    }

    /// Returns true if the user may read a file, or list a directory.
    pub fn may_read(&self, path: &Path) -> bool {
        self.may_reach(path) && self.has_rights(path, READ)
    }

    /// Returns true if the user may write into a directory, or create it.
    pub fn may_write(&self, path: &Path) -> bool {
        let existing = path.ancestors().find(|folder| folder.is_dir());
        existing
            .is_none_or(|folder| self.may_reach(folder) && self.has_rights(folder, WRITE | SEARCH))
    }

    /// Checks the directories above a path, and those above the place that its links lead to.
    fn may_reach(&self, path: &Path) -> bool {
        let target = path.canonicalize().ok().filter(|target| target != path);
        std::iter::once(path)
            .chain(target.as_deref())
            .flat_map(|path| path.ancestors().skip(1))
            .all(|folder| self.has_rights(folder, SEARCH))
    }

    fn has_rights(&self, path: &Path, rights: u32) -> bool {
        let Ok(metadata) = path.metadata() else {
            return true;
        };
        let allows = |shift: u32| (metadata.mode() >> shift) & rights == rights;
        if self.user == 0 {
            true
        } else if metadata.uid() == self.user {
            allows(6)
        } else if self.groups.contains(&metadata.gid()) {
            allows(3)
        } else {
            // With an access control list, the group's bits are the most that an entry grants.
            allows(0) || allows(3) && has_access_list(path)
        }
    }
}

fn has_access_list(path: &Path) -> bool {
    let mut list = [0_u8; 4_096];
    rustix::fs::getxattr(path, "system.posix_acl_access", &mut list).is_ok()
}

impl fmt::Display for Account {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}", self.user)?;
        self.groups
            .iter()
            .try_for_each(|group| write!(formatter, ":{group}"))
    }
}
