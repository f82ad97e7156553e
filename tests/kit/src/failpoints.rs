//! Gives orders to processes that were built with failpoints.
//!
//! A process reads the file of orders each time it reaches a failpoint. It writes the
//! orders that it carried out to a second file beside the first. A test can write
//! orders before the process starts or while it runs. `vivat_failpoint` describes the
//! format.

use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// The environment variable that tells the process where the file of orders is.
pub const VARIABLE: &str = "VIVAT_FAILPOINTS";

/// A file of orders.
#[derive(Debug, Clone)]
pub struct Orders {
    file: PathBuf,
}

impl Orders {
    /// Uses this file, which need not exist yet.
    #[must_use]
    pub fn at(file: &Path) -> Self {
        Self {
            file: file.to_owned(),
        }
    }

    /// Returns the path of the file.
    #[must_use]
    pub fn file(&self) -> &Path {
        &self.file
    }

    /// Replaces all orders by these.
    ///
    /// # Panics
    ///
    /// Panics if the file cannot be written.
    pub fn give(&self, orders: &[impl AsRef<str>]) {
        let lines = orders.iter().map(|order| format!("{}\n", order.as_ref()));
        self.write(&lines.collect::<String>());
    }

    /// Adds an order that is carried out once.
    ///
    /// # Panics
    ///
    /// Panics if the file cannot be written.
    pub fn add_once(&self, point: &str, action: &str) {
        // If there is no file, there are no orders yet.
        let orders = fs::read_to_string(&self.file).unwrap_or_default();
        self.write(&format!("{orders}{}\n", once(point, action)));
    }

    /// Replaces all orders, and blocks each thread that reaches the point, until the result is
    /// dropped.
    ///
    /// The order `wait` polls, which a worker takes for progress. Here the thread sleeps in the
    /// kernel: it waits for the lock on the list of orders that were carried out.
    ///
    /// # Panics
    ///
    /// Panics if the files cannot be written.
    #[must_use]
    pub fn hang_at(&self, point: &str) -> Hang {
        self.clear();
        let struck = File::create(self.beside("struck")).expect("the test owns it");
        // The process may run as another user.
        struck
            .set_permissions(Permissions::from_mode(0o666))
            .and_then(|()| struck.lock())
            .expect("the test owns it");
        self.give(&[format!("{point} sleep=0")]);
        Hang {
            orders: self.clone(),
            struck,
        }
    }

    fn write(&self, text: &str) {
        // Renames the file into place, because the process may be reading it.
        let new = self.beside("new");
        fs::write(&new, text)
            .and_then(|()| fs::rename(&new, &self.file))
            .unwrap_or_else(|error| panic!("{}: {error}", self.file.display()));
    }

    /// Withdraws all orders.
    ///
    /// # Panics
    ///
    /// Panics if the file cannot be written.
    pub fn withdraw(&self) {
        self.write("");
    }

    /// Withdraws all orders and deletes the list of those that were carried out.
    ///
    /// # Panics
    ///
    /// Panics if the file cannot be written.
    pub fn clear(&self) {
        self.withdraw();
        self.take_struck();
    }

    /// Returns the orders carried out since the last call, as they were given.
    pub fn take_struck(&self) -> Vec<String> {
        let struck = self.struck();
        // If there is no file, no order was carried out.
        fs::remove_file(self.beside("struck")).ok();
        struck
    }

    /// Returns the orders that were carried out.
    #[must_use]
    pub fn struck(&self) -> Vec<String> {
        let text = fs::read_to_string(self.beside("struck")).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }

    /// Returns true if an order for the point was carried out.
    #[must_use]
    pub fn is_struck(&self, point: &str) -> bool {
        let struck = self.struck();
        let mut points = struck.iter().filter_map(|order| order.split_once(' '));
        points.any(|(name, _)| name == point)
    }

    fn beside(&self, ending: &str) -> PathBuf {
        let mut name = self.file.as_os_str().to_owned();
        name.push(".");
        name.push(ending);
        PathBuf::from(name)
    }
}

/// See [`Orders::hang_at`].
#[derive(Debug)]
pub struct Hang {
    orders: Orders,
    struck: File,
}

impl Hang {
    /// Returns true if a thread hangs at the point. Only Linux tells that.
    #[must_use]
    pub fn has_struck(&self) -> bool {
        let inode = format!(":{} ", self.struck.metadata().map_or(0, |file| file.ino()));
        let locks = fs::read_to_string("/proc/locks").unwrap_or_default();
        // An arrow marks a process that waits.
        let mut waiting = locks.lines().filter(|line| line.contains("->"));
        waiting.any(|line| line.contains(&inode))
    }
}

impl Drop for Hang {
    fn drop(&mut self) {
        fs::remove_file(&self.orders.file).ok();
        self.struck.unlock().ok();
    }
}

/// Returns an order that is carried out once, by the first process that reaches the
/// point.
#[must_use]
pub fn once(point: &str, action: &str) -> String {
    format!("{point} {action} once")
}

/// Returns the names that stand in `point("...")` below a directory of sources. In
/// `point(format_args!("..."))` a name begins with the placeholder `{name}`.
///
/// # Panics
///
/// Panics if the directory cannot be read.
#[must_use]
pub fn points_in(dir: &Path) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    for entry in fs::read_dir(dir).expect("the sources exist") {
        let path = entry.expect("the folder can be read").path();
        if path.is_dir() {
            found.extend(points_in(&path));
            continue;
        }
        let source = fs::read_to_string(&path).expect("sources are text");
        // The name of this function only ends like that of a failpoint.
        let source = source.replace("endpoint(", "");
        for call in ["point(\"", "point(format_args!(\""] {
            let names = source.split(call).skip(1);
            let names = names.filter_map(|rest| rest.split_once('"'));
            found.extend(names.map(|(name, _)| name.to_owned()));
        }
    }
    found
}
