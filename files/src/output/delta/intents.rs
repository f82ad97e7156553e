//! Keeps a vacuum from deleting the files that a restore brings back at the same time.
//!
//! The log cannot decide between them, because deleting is no commit. So each writes a note first,
//! and then looks for the other's. At least one of them finds it: the vacuum then keeps the
//! version, or the restore refuses. All facts are in a note's name, so one listing reads them.

use std::io;

use vivat_engine::delta_log::Entry;

use super::{DeltaTable, PENDING_FOLDER};

/// What an attempt is about to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Intent {
    /// It deletes the files that only versions before this one need.
    Vacuum { oldest_kept: u64 },
    /// It commits the files of `version` as `next`. The note is void once that number is taken.
    Restore { version: u64, next: u64 },
}

impl Intent {
    pub(super) fn from_note(note: &Entry) -> Option<Self> {
        let (_, suffix) = note.name.strip_prefix(PENDING_FOLDER)?.rsplit_once('.')?;
        if let Some(version) = suffix.strip_prefix("keeps-") {
            return Some(Self::Vacuum {
                oldest_kept: version.parse().ok()?,
            });
        }
        let (version, next) = suffix.strip_prefix("restores-")?.split_once("-as-")?;
        Some(Self::Restore {
            version: version.parse().ok()?,
            next: next.parse().ok()?,
        })
    }

    /// Writes the note, and returns its name. No two attempts share one.
    pub(super) fn announce(self, table: &DeltaTable) -> io::Result<String> {
        let suffix = match self {
            Self::Vacuum { oldest_kept } => format!("keeps-{oldest_kept}"),
            Self::Restore { version, next } => format!("restores-{version}-as-{next}"),
        };
        let name = format!(
            "{}{:016x}.{suffix}",
            table.pending_prefix(),
            rand::random::<u64>()
        );
        table.store.put(&name, b"\n")?;
        Ok(name)
    }
}
