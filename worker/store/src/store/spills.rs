//! Counts the spills of a task, which are files outside the store, towards its budget.

use super::Store;
use crate::error::StoreError;
use crate::space::Headroom;

/// The space that some spills take. It is free again when this is dropped.
#[derive(Debug)]
pub struct Spills {
    store: Store,
    bytes: u64,
}

impl Spills {
    /// Begins without any.
    #[must_use]
    pub fn new(store: Store) -> Self {
        Self { store, bytes: 0 }
    }

    /// Notes the size of the files, and returns the size that they may reach.
    ///
    /// # Errors
    ///
    /// Returns [`StoreError::Full`] or an error of the operating system.
    pub fn resize(&mut self, bytes: u64) -> Result<u64, StoreError> {
        let space = &self.store.inner.space;
        let (added, removed) = (
            bytes.saturating_sub(self.bytes),
            self.bytes.saturating_sub(bytes),
        );
        let room = self.store.reserve(added, Headroom::Leave)?;
        space.add_written(added);
        space.settle(removed, removed, 0);
        self.bytes = bytes;
        Ok(bytes + removed + room)
    }
}

impl Drop for Spills {
    fn drop(&mut self) {
        self.store.inner.space.settle(self.bytes, self.bytes, 0);
    }
}
