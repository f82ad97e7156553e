//! Reads which control groups this process is in, and how much memory they allow.
//!
//! Every default that depends on memory comes from here, for both versions of control groups.
//! Limits on cores are read by [`std::thread::available_parallelism`].

use std::fs;
use std::path::{Path, PathBuf};

/// Where systems mount control groups. It is tried even if the list of mounts lacks it.
const USUAL_MOUNT: &str = "/sys/fs/cgroup";

/// Returns the lowest limit on memory of this process's control groups, and of those above them.
#[must_use]
pub fn group_memory_bytes() -> Option<u64> {
    Membership::read().memory_bytes(Path::new(USUAL_MOUNT))
}

/// Returns the memory beyond which the kernel slows this process down. Only version 2 has that.
#[must_use]
pub fn group_memory_high_bytes() -> Option<u64> {
    let (membership, usual) = (Membership::read(), PathBuf::from(USUAL_MOUNT));
    let places = membership.places(Hierarchy::Unified, usual);
    places
        .filter_map(|(mount, group)| lowest(&mount, group, "memory.high"))
        .min()
}

/// A tree of control groups.
#[derive(Clone, Copy)]
enum Hierarchy {
    /// The tree of version 1 that has the controller for memory.
    Memory,
    /// The only tree of version 2.
    Unified,
}

impl Hierarchy {
    /// Returns the lowest limit from a group up to the mount point.
    fn memory_bytes(self, mount: &Path, group: &Path) -> Option<u64> {
        let (file, inherited) = match self {
            Self::Memory => ("memory.limit_in_bytes", inherited_bytes(mount)),
            Self::Unified => ("memory.max", None),
        };
        lowest(mount, group, file)
            .into_iter()
            .chain(inherited)
            .min()
    }
}

/// Returns the lowest number in the files with this name, from a group up to the mount point.
fn lowest(mount: &Path, group: &Path, file: &str) -> Option<u64> {
    let texts = group
        .ancestors()
        .map(|group| read_text(&mount.join(group).join(file)));
    texts.filter_map(|text| text.trim().parse().ok()).min()
}

/// Returns the limit of the groups that a container cannot see. Only version 1 tells it.
fn inherited_bytes(mount: &Path) -> Option<u64> {
    read_text(&mount.join("memory.stat"))
        .lines()
        .find_map(|line| {
            line.strip_prefix("hierarchical_memory_limit ")?
                .parse()
                .ok()
        })
}

/// The texts of a process's files `mountinfo` and `cgroup`.
pub(super) struct Membership {
    mounts: String,
    groups: String,
}

impl Membership {
    pub fn read() -> Self {
        Self {
            mounts: read_text(Path::new("/proc/self/mountinfo")),
            groups: read_text(Path::new("/proc/self/cgroup")),
        }
    }

    /// Returns the directory of the process's group of version 2.
    pub fn unified_directory(&self) -> Option<PathBuf> {
        let (mount, group) = self.mounted(Hierarchy::Unified)?;
        Some(mount.join(group))
    }

    fn memory_bytes(&self, usual_mount: &Path) -> Option<u64> {
        let mut limits = Vec::new();
        for (hierarchy, mount) in [
            (Hierarchy::Memory, usual_mount.join("memory")),
            (Hierarchy::Unified, usual_mount.to_owned()),
        ] {
            for (mount, group) in self.places(hierarchy, mount) {
                limits.extend(hierarchy.memory_bytes(&mount, group));
            }
        }
        limits.into_iter().min()
    }

    /// Returns the mount points at which the process's group may be, each with the group's path.
    fn places(
        &self,
        hierarchy: Hierarchy,
        usual_mount: PathBuf,
    ) -> impl Iterator<Item = (PathBuf, &Path)> {
        // A container may see the host's path of its group, and that group at the top.
        let group = self.group(hierarchy).unwrap_or_default();
        let usual = (usual_mount, Path::new(group.trim_start_matches('/')));
        let listed = self.mounted(hierarchy).filter(|listed| *listed != usual);
        listed.into_iter().chain([usual])
    }

    fn group(&self, hierarchy: Hierarchy) -> Option<&str> {
        self.groups.lines().find_map(|line| {
            let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
            let is_wanted = match hierarchy {
                Hierarchy::Memory => lists_memory(controllers),
                Hierarchy::Unified => controllers.is_empty(),
            };
            is_wanted.then_some(group)
        })
    }

    /// Returns a mount point of the hierarchy, and the path of the process's group below it.
    fn mounted(&self, hierarchy: Hierarchy) -> Option<(PathBuf, &Path)> {
        let group = Path::new(self.group(hierarchy)?);
        self.mounts.lines().find_map(|line| {
            let (place, kind) = line.split_once(" - ")?;
            let is_wanted = match hierarchy {
                Hierarchy::Memory => kind.starts_with("cgroup ") && lists_memory(kind),
                Hierarchy::Unified => kind.starts_with("cgroup2 "),
            };
            if !is_wanted {
                return None;
            }
            let mut fields = place.split(' ').skip(3);
            let (root, mount) = (unescape(fields.next()?), unescape(fields.next()?));
            Some((mount, group.strip_prefix(root).ok()?))
        })
    }
}

fn lists_memory(list: &str) -> bool {
    list.split([',', ' ']).any(|name| name == "memory")
}

/// Decodes a path in `mountinfo`. The names of systemd's units often have backslashes.
fn unescape(field: &str) -> PathBuf {
    field.replace("\\040", " ").replace("\\134", "\\").into()
}

/// Returns a file's text, which is empty if the file cannot be read.
fn read_text(path: &Path) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn membership(mounts: &str, groups: &str) -> Membership {
        Membership {
            mounts: mounts.to_owned(),
            groups: groups.to_owned(),
        }
    }

    #[test]
    fn own_group_is_found_where_its_tree_is_mounted() {
        let own_group = |mounts, groups| membership(mounts, groups).unified_directory();
        let mounts = "25 1 0:23 / /proc rw - proc proc rw\n\
            31 30 0:27 / /sys/fs/cgroup/unified rw,nosuid - cgroup2 cgroup2 rw\n";
        let groups = "4:memory:/x\n0::/system.slice/vivat.service\n";
        let found = own_group(mounts, groups).unwrap();
        let expected = "/sys/fs/cgroup/unified/system.slice/vivat.service";
        assert_eq!(found, Path::new(expected));
        let inner = "31 30 0:27 /system.slice /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n";
        let found = own_group(inner, groups).unwrap();
        assert_eq!(found, Path::new("/sys/fs/cgroup/vivat.service"));
        assert_eq!(own_group("", groups), None);
        assert_eq!(own_group(mounts, "4:memory:/x\n"), None);
    }

    #[test]
    fn lowest_limit_above_a_process_counts_in_both_versions_of_control_groups() {
        let top = tempfile::tempdir().unwrap();
        for (file, limit) in [
            ("a/memory.max", "500\n"),
            ("a/b/memory.max", "900\n"),
            ("c/memory.max", "max\n"),
            ("memory/d/memory.limit_in_bytes", "400\n"),
            ("v 1/unit/memory.limit_in_bytes", "200\n"),
            ("v 1/memory.stat", "hierarchical_memory_limit 300\n"),
        ] {
            let path = top.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, limit).unwrap();
        }
        let place = top.path().display();
        let mounts = format!("3 2 0:7 /docker {place}/v\\0401 rw - cgroup cgroup rw,cpu,memory");
        for (groups, limit) in [
            ("0::/a/b", Some(500)),
            ("0::/c", None),
            ("1:cpu:/a", None),
            ("4:memory:/d/e", Some(400)),
            ("4:cpu,memory:/docker", Some(300)),
            ("4:cpu,memory:/docker/unit/worker", Some(200)),
        ] {
            let found = membership(&mounts, groups).memory_bytes(top.path());
            assert_eq!(found, limit, "{groups}");
        }
    }
}
