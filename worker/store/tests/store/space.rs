//! Tests the limit for blocks and that of the file system.

use std::assert_matches;
use std::thread;

use vivat_store::{Created, Limit, Retention, Store, StoreError};
use vivat_testkit::lossy_fs::{Fault, LossyFs};

use super::{BUDGET, content, files, get, id, put, writer};

/// The space that a small block counts as.
const UNIT: u64 = 4096;

#[test]
fn block_that_would_break_the_budget_is_refused_before_its_first_byte() {
    let root = tempfile::tempdir().unwrap();
    let store = Store::open(root.path(), 3 * UNIT).unwrap().store;
    put(&store, 1, b"one");
    let held = writer(&store, 2, 100);
    let refused = store
        .create(id(3), 2 * UNIT, Retention::Temporary)
        .unwrap_err();
    let StoreError::Full {
        needed,
        free,
        budget,
        limit,
    } = refused
    else {
        panic!("{refused}");
    };
    assert_eq!((needed, free, budget), (3 * UNIT, UNIT, 3 * UNIT));
    assert_eq!(limit, Limit::Budget);
    assert_eq!(files(root.path(), "new").len(), 1);
    // Released space can be used by the next block.
    drop(held);
    put(&store, 3, &content(3, 5_000));
    assert_eq!(store.usage().used, 3 * UNIT);
    assert!(store.create(id(4), 0, Retention::Temporary).is_err());
}

#[test]
fn shorter_block_than_announced_is_charged_for_what_it_is() {
    let root = tempfile::tempdir().unwrap();
    let store = Store::open(root.path(), 100 * UNIT).unwrap().store;
    let mut writer = writer(&store, 1, 90 * UNIT);
    writer.write(b"short").unwrap();
    writer.finish(None).unwrap();
    assert_eq!(store.usage().used, UNIT);
    assert_eq!(store.usage().reserved, 0);
}

#[test]
fn writers_at_once_never_exceed_the_budget_and_use_all_of_it() {
    let root = tempfile::tempdir().unwrap();
    let store = Store::open(root.path(), 20 * UNIT).unwrap().store;
    let accepted: usize = thread::scope(|scope| {
        let threads: Vec<_> = (0..4_u64)
            .map(|number| {
                let store = store.clone();
                scope.spawn(move || {
                    let indexes = (0..10).map(|round| 10 * number + round);
                    indexes
                        .filter(
                            |index| match store.create(id(*index), 100, Retention::Temporary) {
                                Ok(Created::Writer(mut writer)) => {
                                    writer.write(&content(*index, 100)).unwrap();
                                    writer.finish(None).unwrap();
                                    true
                                }
                                Ok(Created::Already(here)) => panic!("{here:?}"),
                                Err(StoreError::Full { .. }) => false,
                                Err(error) => panic!("{error}"),
                            },
                        )
                        .count()
                })
            })
            .collect();
        threads.into_iter().map(|it| it.join().unwrap()).sum()
    });
    assert_eq!(accepted, 20);
    assert_eq!(store.usage().used, 20 * UNIT);
}

#[test]
fn lowered_budget_keeps_what_is_here_and_takes_nothing() {
    let root = tempfile::tempdir().unwrap();
    put(&Store::open(root.path(), BUDGET).unwrap().store, 1, b"one");
    let store = Store::open(root.path(), 1).unwrap().store;
    assert_eq!(get(&store, 1).unwrap(), b"one");
    assert_matches!(
        store.create(id(2), 0, Retention::Temporary),
        Err(StoreError::Full { free: 0, .. })
    );
}

/// Returns true if a block of this size could begin.
fn takes(store: &Store, bytes: u64, retention: Retention) -> bool {
    store.create(id(99), bytes, retention).is_ok()
}

#[test]
fn only_small_temporary_blocks_use_the_headroom() {
    let root = tempfile::tempdir().unwrap();
    let store = Store::open(root.path(), 32 << 20).unwrap().store;
    let held: Vec<_> = (0..13)
        .map(|index| writer(&store, index, 2 << 20))
        .collect();
    let room = store.room().unwrap().lasting_bytes;
    assert!(!takes(&store, room + 1, Retention::Lasting));
    let unknown_size = store.create(id(13), 64 << 20, Retention::Lasting);
    let said = unknown_size.unwrap_err().to_string();
    assert!(
        said.contains("2101248 bytes (reserved in advance"),
        "{said}"
    );
    let last = store.create(id(13), room, Retention::Lasting).unwrap();
    assert_eq!(store.usage().reserved, 28 << 20);
    assert!(!takes(&store, 1, Retention::Lasting));

    // Blocks of unknown size take only what they have received.
    let mut stages: Vec<_> = (20..30)
        .map(|index| writer(&store, index, 64 << 20))
        .collect();
    stages[0].write(&vec![0; 2 << 20]).unwrap();
    let refused = stages[0].write(&[0; 5_000]);
    assert_matches!(refused, Err(StoreError::Full { .. }));
    drop((held, last));
    assert!(takes(&store, 1, Retention::Lasting));
}

#[test]
fn store_that_is_opened_full_has_headroom_beyond_its_budget_until_blocks_are_deleted() {
    let root = tempfile::tempdir().unwrap();
    let whole = content(1, 32_000);
    put(&Store::open(root.path(), BUDGET).unwrap().store, 1, &whole);
    let store = Store::open(root.path(), 8 * UNIT).unwrap().store;
    assert_eq!(store.usage().used, 8 * UNIT);
    assert!(!takes(&store, 1, Retention::Lasting));
    put(&store, 2, b"a stage");
    assert!(!takes(&store, 1, Retention::Temporary));

    store.delete(&[id(1), id(2)]).unwrap();
    put(&store, 3, &whole);
    assert!(!takes(&store, 1, Retention::Temporary));
}

const DISK: u64 = 8 << 20;

fn small_disk(bytes: u64) -> Option<(LossyFs, [tempfile::TempDir; 2])> {
    if vivat_testkit::lossy_fs::is_skipped() {
        return None;
    }
    let folders = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let fs = LossyFs::mount(folders[0].path(), folders[1].path(), bytes).unwrap();
    Some((fs, folders))
}

#[test]
fn one_percent_of_the_disk_stays_free_whatever_the_budget() {
    let Some((fs, _folders)) = small_disk(DISK) else {
        return;
    };
    let store = Store::open(fs.mount_point(), BUDGET).unwrap().store;
    let block = vec![7; 1 << 20];
    let mut count = 0;
    let limit = loop {
        match store.create(id(count), block.len() as u64, Retention::Temporary) {
            Ok(Created::Writer(mut writer)) => {
                writer.write(&block).unwrap();
                writer.finish(None).unwrap();
                count += 1;
            }
            Ok(Created::Already(here)) => panic!("{here:?}"),
            Err(StoreError::Full { limit, .. }) => break limit,
            Err(error) => panic!("{error}"),
        }
    };
    assert_eq!((count, limit), (7, Limit::FileSystem));
    assert_eq!(fs.counters().faults, 0, "refused by us, not by the disk");
    // Reserved space counts before it is written.
    let room = writer(&store, 100, 500_000);
    let refused = store.create(id(101), 500_000, Retention::Temporary);
    assert_matches!(refused, Err(StoreError::Full { .. }));
    drop(room);
    writer(&store, 101, 500_000);
}

/// A worker counts as having no room for tasks below 1 MiB beside the 1 % that stays free.
#[test]
fn blocks_of_any_kind_leave_room_for_tasks_on_the_file_system() {
    let Some((fs, _folders)) = small_disk(400 << 20) else {
        return;
    };
    let store = Store::open(fs.mount_point(), BUDGET).unwrap().store;
    let (room, free_bytes) = (store.room().unwrap(), store.free_bytes().unwrap());
    assert!(room.temporary_bytes + (2 << 20) < free_bytes, "{room:?}");
    assert!(
        room.lasting_bytes + (8 << 20) < room.temporary_bytes,
        "{room:?}"
    );
}

#[test]
fn disk_that_fills_up_while_a_block_comes_is_named_and_the_file_removed() {
    let Some((fs, _folders)) = small_disk(DISK) else {
        return;
    };
    let store = Store::open(fs.mount_point(), BUDGET).unwrap().store;
    put(&store, 1, b"one");
    let mut writing = writer(&store, 2, 1 << 20);
    writing.write(&[1; 100_000]).unwrap();
    fs.set_fault(Some(Fault::Full));
    let refused = writing.write(&[2; 100_000]);
    let Err(StoreError::Full { limit, .. }) = refused else {
        panic!("{refused:?}");
    };
    assert_eq!(limit, Limit::FileSystem);
    assert!(fs.counters().faults > 0);
    assert_eq!(files(fs.mount_point(), "new").len(), 0);
    assert_eq!(store.usage().reserved, 0);
    assert_matches!(writing.write(b"x"), Err(StoreError::Broken { .. }));
    // A full disk is not a failed sync, so the store continues when there is space again.
    assert_matches!(
        store.create(id(2), 10, Retention::Temporary),
        Err(StoreError::Full { .. })
    );
    fs.set_fault(None);
    put(&store, 2, b"two");
    assert_eq!(get(&store, 1).unwrap(), b"one");
}
