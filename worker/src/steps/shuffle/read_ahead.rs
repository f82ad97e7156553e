//! Lets the disk read a later split while the current map computes.
//!
//! The kernel reads ahead only while a map reads, so the disk would rest while the map sorts and
//! compresses its records. Advice is given only after a map that had to get its split from the
//! disk. So a cached input costs nothing, and a step that takes a sample does not load whole files.
//! The bytes go to the kernel's cache, and only from the file that the slot has checked.

use vivat_shared::attempt::{InputFile, SplitRange, Work};

use crate::attempt::Attempt;
use crate::system;
use crate::usage::ThreadReads;

/// A smaller split is not worth the system calls.
const SPLIT_BYTES_MIN: u64 = 4 << 20;
/// Maximum bytes of a split that are read ahead. More might leave the cache before they are used.
const AHEAD_BYTES_MAX: u64 = 64 << 20;

/// Asks for the split that this slot will probably map after `own`, if that is in the same file.
/// Call it when a map begins, on the slot's thread.
pub(super) fn next_split(attempt: &Attempt<'_>, input: &InputFile, own: SplitRange) {
    if own.bytes < SPLIT_BYTES_MIN {
        return;
    }
    let cache = &attempt.slot.cache;
    let (Some(open), Some(now)) = (cache.file.get(&input.path), system::own_reads()) else {
        return;
    };
    let before = cache.reads.lock().replace(now);
    if !before.is_some_and(|before| came_from_disk(before, now, own.bytes)) {
        return;
    }

    let upcoming = attempt.services.attempts.read(|held| held.upcoming());
    if let Some(grant) = upcoming
        && grant.attempt.task.round == attempt.id.task.round
        && let Work::Map { split, .. } = &grant.work
        && split.file == own.file
    {
        let bytes = split.bytes.min(AHEAD_BYTES_MAX);
        system::read_ahead(&open, split.offset..split.offset.saturating_add(bytes));
    }
}

/// Returns true if the thread has read half a split or more, and has made the disk read as much.
/// The kernel counts the reads that advice starts, too. So advice goes on while it has an effect.
fn came_from_disk(before: ThreadReads, now: ThreadReads, split_bytes: u64) -> bool {
    let returned_bytes = now.returned_bytes.saturating_sub(before.returned_bytes);
    let disk_bytes = now.disk_bytes.saturating_sub(before.disk_bytes);
    returned_bytes.min(disk_bytes) >= split_bytes / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_a_cached_split_nor_a_sample_counts_as_read_from_the_disk() {
        let reads = |returned_bytes, disk_bytes| ThreadReads {
            returned_bytes,
            disk_bytes,
        };
        let before = reads(500, 300);
        assert!(came_from_disk(before, reads(600, 390), 100));
        assert!(!came_from_disk(before, reads(600, 301), 100));
        assert!(!came_from_disk(before, reads(501, 400), 100));
    }
}
