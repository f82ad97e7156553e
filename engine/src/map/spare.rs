//! Keeps the memory of a thread's last sort buffer for its next map.
//!
//! New memory costs a page fault for every 4 KiB, which is an eighth of a sort's time. The kept
//! memory counts as the task's own, so every task that does not use it frees it first.

use std::cell::RefCell;

use super::order::Item;

/// The records and the index of a sort buffer.
type Memory = (Vec<u8>, Vec<Item>);

thread_local! {
    static SPARE: RefCell<Memory> = RefCell::default();
}

pub(super) fn free() {
    drop(SPARE.take());
}

pub(super) fn keep((mut data, mut items): Memory) {
    data.clear();
    items.clear();
    SPARE.set((data, items));
}

/// Returns empty vectors with these capacities.
pub(super) fn take(data_bytes: usize, items: usize) -> Memory {
    let fits = |(data, index): &Memory| (data.capacity(), index.capacity()) == (data_bytes, items);
    let spare = Some(SPARE.take()).filter(fits);
    spare.unwrap_or_else(|| (Vec::with_capacity(data_bytes), Vec::with_capacity(items)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept_bytes() -> usize {
        SPARE.with_borrow(|(data, _)| data.capacity())
    }

    #[test]
    fn memory_is_used_again_without_its_records_and_only_if_it_has_the_right_size() {
        let (mut data, items) = take(100, 10);
        data.push(1);
        let address = data.as_ptr();
        keep((data, items));
        let again = take(100, 10);
        assert!(again.0.is_empty() && again.0.as_ptr() == address);
        keep(again);
        assert_eq!((take(50, 10).0.capacity(), kept_bytes()), (50, 0));
        keep(take(100, 10));
        assert_eq!(kept_bytes(), 100);
        free();
        assert_eq!(kept_bytes(), 0);
    }
}
