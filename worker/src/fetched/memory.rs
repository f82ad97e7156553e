//! Divides a worker's memory for fetched segments among its reduces. A reduce gives its share back
//! when it ends, for whatever reason.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// A larger segment always goes to a file, because reading it into memory would copy it.
const SEGMENT_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// The memory that is left for all reduces of a worker.
#[derive(Debug)]
pub(crate) struct Pool {
    left_bytes: AtomicU64,
    /// A segment went to a file because there was too little memory.
    was_short: AtomicBool,
}

impl Pool {
    pub(crate) fn new(bytes: u64) -> Arc<Self> {
        Arc::new(Self {
            left_bytes: AtomicU64::new(bytes),
            was_short: AtomicBool::new(false),
        })
    }

    /// Returns true if there was too little memory since the last call.
    pub(crate) fn take_short(&self) -> bool {
        self.was_short.swap(false, Ordering::Relaxed)
    }

    /// Returns a new share, which has taken nothing yet.
    pub(crate) fn share(self: &Arc<Self>) -> Arc<Share> {
        Arc::new(Share {
            pool: self.clone(),
            taken_bytes: AtomicU64::new(0),
        })
    }
}

/// The memory that one reduce has taken.
#[derive(Debug)]
pub(crate) struct Share {
    pool: Arc<Pool>,
    taken_bytes: AtomicU64,
}

impl Share {
    /// Takes memory for a segment. Returns false if the segment must go to a file.
    pub(crate) fn take(&self, bytes: u64) -> bool {
        let enough = |left: u64| left.checked_sub(bytes);
        let taken = bytes <= SEGMENT_BYTES_MAX
            && self
                .pool
                .left_bytes
                .try_update(Ordering::Relaxed, Ordering::Relaxed, enough)
                .is_ok();
        if taken {
            self.taken_bytes.fetch_add(bytes, Ordering::Relaxed);
        } else if bytes <= SEGMENT_BYTES_MAX {
            self.pool.was_short.store(true, Ordering::Relaxed);
        }
        taken
    }

    /// Gives back the memory of a segment that was dropped.
    pub(crate) fn give_back(&self, bytes: u64) {
        self.taken_bytes.fetch_sub(bytes, Ordering::Relaxed);
        self.pool.left_bytes.fetch_add(bytes, Ordering::Relaxed);
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let taken = *self.taken_bytes.get_mut();
        self.pool.left_bytes.fetch_add(taken, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_of_a_reduce_that_is_over_is_there_for_the_next() {
        let pool = Pool::new(100);
        let (first, second) = (pool.share(), pool.share());
        assert!(first.take(60) && !second.take(60) && second.take(40));
        first.give_back(10);
        assert!(second.take(10) && !second.take(1));
        drop(first);
        assert!(second.take(50) && !second.take(1));
        drop(second);
        assert!(pool.share().take(100));
    }

    #[test]
    fn huge_segment_goes_to_a_file_though_there_is_memory() {
        let share = Pool::new(u64::MAX).share();
        assert!(share.take(SEGMENT_BYTES_MAX) && !share.take(SEGMENT_BYTES_MAX + 1));
    }
}
