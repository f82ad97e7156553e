//! Finds out what a file system can do, by trying it with empty files. Nothing is synced.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::Path;

use super::calls::{create_empty, exchange, hard_link, try_lock};
use super::{Directory, at};
use crate::output::Abilities;
use crate::output::faults::step;
use crate::output::store::Store;

impl Directory {
    /// Returns what the file system can do, or an error if no commit would be safe there.
    pub(super) fn checked_abilities(&self) -> io::Result<Abilities> {
        self.begin()?;
        let abilities = probe(&self.staging())?;
        if !abilities.locks && !abilities.exclusive_create {
            return Err(unfit("has neither locks nor exclusive creation"));
        }
        if !abilities.exchange {
            check_folder_rename(&self.staging())?;
        }
        Ok(abilities)
    }
}

/// Probes in a folder that exists, and leaves nothing there.
pub(in crate::output) fn probe(folder: &Path) -> io::Result<Abilities> {
    let stem = folder.join(probe_name());
    let [first, second, link] = ["a", "b", "c"].map(|ending| stem.with_extension(ending));
    let try_all = || {
        // The file is closed at once: NFS and SMB do not remove or rename open ones.
        let locked = try_lock(&File::create_new(&first)?);
        // As in `create_empty`, this waits until the file is stored.
        File::open(&first)?;
        create_empty(&second)?;
        Ok(Abilities {
            locks: !matches!(locked, Err(TryLockError::Error(_))),
            exclusive_create: step("can-create-exclusively").is_ok()
                && File::create_new(&first).is_err(),
            case_sensitive: step("can-tell-case").is_ok() && !stem.with_extension("A").exists(),
            exchange: exchange(&first, &second).unwrap_or(false),
            links: match hard_link(&first, &link) {
                Err(error) if vivat_disk::is_full(&error) => return Err(error),
                linked => linked.is_ok(),
            },
        })
    };
    let abilities = try_all().map_err(at(folder));
    for path in [first, second, link] {
        let _not_made = fs::remove_file(path);
    }
    abilities
}

/// Some mounted buckets rename no folder, or only an empty one.
fn check_folder_rename(staging: &Path) -> io::Result<()> {
    let from = staging.join(probe_name());
    let to = from.with_extension("renamed");
    fs::create_dir(&from)?;
    create_empty(&from.join("file"))?;
    let renamed = step("can-rename-folder").and_then(|()| fs::rename(&from, &to));
    let _goes_with_the_staging = fs::remove_dir_all(if renamed.is_ok() { to } else { from });
    renamed.map_err(|error| match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::StorageFull => error,
        _ => unfit(&format!("cannot rename a folder ({error})")),
    })
}

fn probe_name() -> String {
    format!("probe-{:016x}", rand::random::<u64>())
}

fn unfit(lack: &str) -> io::Error {
    io::Error::other(format!(
        "its file system {lack}, so no result can be published safely; \
         write to another disk, or name a mounted bucket by its URL"
    ))
}
