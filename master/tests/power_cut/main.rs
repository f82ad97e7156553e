//! Tests the real log store, snapshots and identity under power cuts, failed syncs, process deaths
//! at every failpoint, and damaged disks (S1, S9, S13).
//!
//! A separate process writes to a disk that loses its power at a random but seeded moment. The
//! process dies with it, and the next one opens what is left. One life has many such cuts. The
//! state on the disk must result from the first operations before the cut, and these must include
//! every acknowledged one. The real store must open after every cut. Only a damaged disk may be
//! refused.
//!
//! Stores that acknowledge too early show that the tests can fail.
//!
//! A failure prints its seed. `POWER_CUT_SEED=N` runs only that life, and `POWER_CUT_LIVES=N` runs
//! that many. The cut lies between two file system operations. The same seed gives the same
//! operations, except for the timing of the store's own threads.

#![expect(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod damage;
mod diary;
mod kills;
mod life;
mod snapshots;
mod state;
mod subject;
mod writer;

use std::assert_matches;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use damage::Disk;
use life::{PowerCutRun, Totals};
use subject::{Kind, record};
use vivat_master::storage::{LogStore, SledLog, StorageError};
use vivat_testkit::failpoints::{Orders, VARIABLE, points_in};
use vivat_testkit::lossy_fs::is_skipped;
use vivat_testkit::seeds::{number_from_environment, of_power_cuts};

/// Lives of the real store, unless the environment sets another number.
const LIVES: u64 = 12;
/// Lives of the store with large batches, which take longer.
const BULKY_LIVES: usize = 6;
/// Cuts in each life.
const CUTS: u64 = 10;
/// How many cuts must have torn a write.
const TORN_MIN: u64 = 20;
/// How soon a panic must be noticed although nobody writes.
const KNOWN_WITHIN: Duration = Duration::from_secs(2);
/// Tells the idle process where its disk is.
const IDLE_DIRECTORY: &str = "POWER_CUT_IDLE";
/// What the idle process prints at the end.
const IDLE_VERDICT: &str = "the log failed by itself";
/// Failpoints of the state machine. A store alone does not pass them. The tests of whole masters
/// cover them.
const OF_THE_MACHINE: [&str; 3] = ["apply-", "build-", "install-"];
/// Files that are replaced as a whole. The names of their failpoints begin with these words.
const REPLACED_FILES: [&str; 3] = ["guard", "identity", "snapshot"];
/// How many lives it may take to catch a store that acknowledges too early.
const LIVES_UNTIL_CAUGHT: u64 = 3;
/// How many lives it may take a store without the limit to lose a disk. Most lives lose none, and
/// the timing of the database's threads decides which do.
const LIVES_UNTIL_LOST: u64 = 40;
/// Seeds and numbers of writes that mostly leave a log which a cut recovery destroys, unless it has
/// a copy. Few logs are like that, so random cuts seldom meet one.
const FRAGILE_LOGS: [(u64, u64); 4] = [(21, 100), (31, 50), (1, 70), (5, 70)];

fn seeds() -> std::ops::Range<u64> {
    of_power_cuts(LIVES)
}

/// Not a test. The other tests start this as the process that writes.
#[test]
fn process_that_writes_until_its_disk_dies() {
    writer::run_if_asked();
}

#[test]
fn no_acknowledged_record_or_vote_is_missing_after_a_power_cut() {
    if is_skipped() {
        return;
    }
    let mut totals = Totals::default();
    for seed in seeds() {
        match PowerCutRun::new(Kind::Real, seed).live(CUTS) {
            Ok(life) => totals.add(life),
            Err(wrong) => panic!(
                "{wrong}\nseed={seed}; replay: POWER_CUT_SEED={seed} \
                 cargo test-crate vivat-master --test power_cut no_acknowledged"
            ),
        }
    }
    eprintln!("seeds {:?}: {totals:?}", seeds());
    if number_from_environment("POWER_CUT_SEED").is_none() {
        assert!(totals.cuts >= 100, "{totals:?}");
        assert!(totals.acknowledged > totals.cuts, "{totals:?}");
        assert!(totals.cuts_that_took > totals.cuts / 4, "{totals:?}");
        assert!(
            totals.lost_bytes > 0 && totals.torn >= TORN_MIN,
            "{totals:?}"
        );
        assert_eq!(totals.refused, 0, "{totals:?}");
    }
}

/// The database erases segments before the name of its new page table is durable.
#[test]
fn log_opens_whole_after_power_cuts_during_its_recovery() {
    survives_each_cut(&FRAGILE_LOGS[..1]);
}

fn survives_each_cut(logs: &[(u64, u64)]) {
    if is_skipped() {
        return;
    }
    for &(seed, writes) in logs {
        let life = PowerCutRun::new(Kind::Real, seed).cut_each_step_of_recovery(seed, writes);
        let totals = life.unwrap_or_else(|wrong| panic!("{wrong}\nseed={seed}"));
        assert!(
            totals.refused == 0 && totals.cuts_that_took > 0,
            "seed={seed}: {totals:?}"
        );
    }
}

#[test]
#[ignore = "slow"]
fn fragile_logs_open_whole_after_a_cut_at_each_step_of_their_recovery() {
    survives_each_cut(&FRAGILE_LOGS);
}

#[test]
#[ignore = "slow"]
fn log_opens_whole_after_a_thousand_power_cuts_during_its_recovery() {
    survives_cut_recoveries(Kind::Real, of_power_cuts(45), 20);
    survives_cut_recoveries(Kind::Bulk, of_power_cuts(5), 20);
}

fn survives_cut_recoveries(kind: Kind, seeds: std::ops::Range<u64>, cuts: u64) {
    if is_skipped() {
        return;
    }
    for seed in seeds {
        let life = PowerCutRun::new(kind, seed).live_through_recoveries(cuts);
        let totals = life.unwrap_or_else(|wrong| panic!("{wrong}\nseed={seed}"));
        assert_eq!(totals.refused, 0, "seed={seed}: {totals:?}");
        assert!(
            totals.acknowledged > 0 && totals.cuts_that_took > 0,
            "seed={seed}: {totals:?}"
        );
    }
}

/// The database overwrites a segment once newer ones contain its data, and mistakes its own flush
/// for an fsync.
#[test]
#[ignore = "slow"]
fn writes_larger_than_a_segment_lose_nothing_acknowledged_and_no_disk() {
    if is_skipped() {
        return;
    }
    let mut totals = Totals::default();
    for seed in seeds().take(BULKY_LIVES) {
        match PowerCutRun::new(Kind::Bulk, seed).live(CUTS) {
            Ok(life) => totals.add(life),
            Err(wrong) => panic!("{wrong}\nseed={seed}"),
        }
    }
    eprintln!("{totals:?}");
    assert_eq!(totals.refused, 0, "{totals:?}");
}

#[test]
#[ignore = "slow"]
fn store_that_writes_whole_segments_between_two_syncs_loses_a_disk() {
    if is_skipped() {
        return;
    }
    let loses = |seed| match PowerCutRun::new(Kind::Unlimited, seed).live(CUTS) {
        Ok(life) => life.refused_with_data > 0,
        Err(wrong) => {
            eprintln!("caught with seed {seed}: {wrong}");
            true
        }
    };
    assert!((0..LIVES_UNTIL_LOST).any(loses), "the limit is of no use");
}

fn is_caught(kind: Kind) {
    if is_skipped() {
        return;
    }
    let mut totals = Totals::default();
    for seed in 0..LIVES_UNTIL_CAUGHT {
        match PowerCutRun::new(kind, seed).live(CUTS) {
            Ok(life) => totals.add(life),
            Err(wrong) => {
                eprintln!("caught with seed {seed}: {wrong}");
                return;
            }
        }
    }
    panic!("{kind:?} lost nothing: {totals:?}");
}

#[test]
#[ignore = "slow"]
fn store_that_recovers_without_a_copy_loses_a_disk() {
    if is_skipped() {
        return;
    }
    let loses = |(seed, writes)| {
        let life = PowerCutRun::new(Kind::NoRollback, seed).cut_each_step_of_recovery(seed, writes);
        life.is_ok_and(|totals| totals.refused_with_data > 0)
    };
    assert!(
        FRAGILE_LOGS.repeat(3).into_iter().any(loses),
        "the copy is of no use"
    );
}

#[test]
fn store_that_trusts_the_flush_of_its_database_is_caught() {
    is_caught(Kind::TrustsFlush);
}

#[test]
fn store_that_acknowledges_before_the_sync_is_caught() {
    is_caught(Kind::Hasty);
}

#[test]
fn store_ends_with_its_first_failed_sync_and_loses_nothing() {
    if is_skipped() {
        return;
    }
    for seed in seeds() {
        let life = PowerCutRun::new(Kind::Real, seed).live_with_a_failed_sync(None);
        assert_eq!(life, Ok(false), "seed={seed}: it went on");
    }
}

#[test]
fn store_that_tries_a_failed_sync_again_is_caught() {
    if is_skipped() {
        return;
    }
    // Cut the power soon, because the database later rewrites its pages, which hides the loss.
    let is_wrong = |seed| {
        PowerCutRun::new(Kind::RetriesSync, seed)
            .live_with_a_failed_sync(Some(4))
            .is_err()
    };
    let caught = (0..LIVES).any(is_wrong);
    assert!(caught, "what the failed sync dropped was found again");
}

#[test]
fn newest_snapshot_is_whole_and_no_older_than_acknowledged_after_a_power_cut() {
    if is_skipped() {
        return;
    }
    snapshots::survive(seeds());
}

/// Returns the names of all failpoints in the master's sources.
fn all_points() -> BTreeSet<String> {
    let found = points_in(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"));
    let names = found.into_iter().flat_map(|name| {
        let step = name.strip_prefix("{name}");
        match step {
            Some(step) => REPLACED_FILES.map(|file| format!("{file}{step}")).to_vec(),
            None => vec![name],
        }
    });
    names.collect()
}

/// Returns the failpoints that a kind of store passes.
fn points(kind: Kind) -> Vec<String> {
    let of = |name: &str| {
        let of_the_machine = OF_THE_MACHINE.iter().any(|part| name.starts_with(part));
        match (name.starts_with("snapshot-"), name.starts_with("identity-")) {
            (true, _) => Some(Kind::Snapshots),
            (_, true) => Some(Kind::Identity),
            _ => (!of_the_machine).then_some(Kind::Real),
        }
    };
    let all = all_points().into_iter();
    all.filter(|name| of(name) == Some(kind)).collect()
}

/// Kills, panics, errors and stalls a process at each of the points.
fn dies_everywhere(kind: Kind, points: &[String]) {
    let began = Instant::now();
    let totals = kills::survive(kind, points, 1);
    eprintln!(
        "{} points: {totals:?} in {:?}",
        points.len(),
        began.elapsed()
    );
    let points = points.len() as u64;
    assert_eq!(totals.kills, 3 * points);
    assert_eq!(totals.panics_and_errors, 2 * points);
    assert_eq!(totals.stalls, points);
    assert!(totals.acknowledged > 5 * points, "{totals:?}");
}

#[test]
fn every_point_belongs_to_a_store_or_to_the_machine() {
    let kinds = [Kind::Real, Kind::Snapshots, Kind::Identity];
    let stores: usize = kinds.map(|kind| points(kind).len()).iter().sum();
    let all = all_points();
    assert_eq!(stores + 6, all.len(), "{all:?}");
    assert!(all.len() >= 53, "{all:?}");
}

#[test]
fn log_that_dies_at_any_point_while_it_appends_or_opens_keeps_what_it_acknowledged() {
    let points = points(Kind::Real);
    dies_everywhere(Kind::Real, &points[..points.len() / 2]);
}

#[test]
fn log_that_dies_at_any_other_point_keeps_what_it_acknowledged() {
    let points = points(Kind::Real);
    dies_everywhere(Kind::Real, &points[points.len() / 2..]);
}

#[test]
fn snapshots_and_identity_are_whole_whenever_their_writer_dies() {
    dies_everywhere(Kind::Snapshots, &points(Kind::Snapshots));
    dies_everywhere(Kind::Identity, &points(Kind::Identity));
}

/// Not a test. Writes one record, after which the writer's thread panics, and then stays idle.
#[test]
fn process_that_idles_after_a_panic() {
    let Some(directory) = std::env::var_os(IDLE_DIRECTORY) else {
        return;
    };
    let log = SledLog::open(directory.as_ref()).unwrap();
    let (told, outcomes) = channel();
    let done = move |outcome: Result<(), _>| told.send(outcome.is_ok()).unwrap();
    log.append(vec![record(1, 1, 100)], Box::new(done));
    assert_eq!(outcomes.recv(), Ok(true));
    let end = Instant::now() + KNOWN_WITHIN;
    while Instant::now() < end {
        if let Some(error) = log.failure().borrow().as_deref() {
            assert_matches!(error, StorageError::WriterPanicked);
            eprintln!("{IDLE_VERDICT}");
            return;
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn panic_of_the_writer_is_known_at_once_though_nobody_writes() {
    let dir = tempfile::tempdir().unwrap();
    let orders = Orders::at(&dir.path().join("orders"));
    orders.give(&["acknowledge-done panic"]);
    let output = std::process::Command::new(std::env::current_exe().unwrap())
        .args(["process_that_idles_after_a_panic", "--exact", "--nocapture"])
        .env(IDLE_DIRECTORY, dir.path().join("log"))
        .env(VARIABLE, orders.file())
        .output()
        .unwrap();
    assert_eq!(orders.struck(), ["acknowledge-done panic"]);
    let message = String::from_utf8_lossy(&output.stderr);
    assert!(
        message.contains(IDLE_VERDICT),
        "the panic was not noticed: {message}"
    );
}

#[test]
fn disk_with_flipped_bits_or_a_torn_end_is_refused_or_whole() {
    let disk = Disk::write(1);
    let flipped = disk.flip_bits(60, 2);
    let torn = disk.tear(24, 3);
    eprintln!("flipped: {flipped:?}, torn: {torn:?}");
    assert!(flipped.refused > 0 && torn.refused > 0);
}

#[test]
fn disk_that_lacks_a_file_is_refused_or_whole() {
    let disk = Disk::write(4);
    let totals = disk.lose_files();
    eprintln!("{totals:?}");
    assert!(totals.refused > 0);
    assert!(!disk.leave_unfinished(), "it is the database's to forget");
}

#[test]
fn newest_record_that_is_damaged_is_missed_also_within_the_guards_second() {
    let totals = Disk::write(5).flip_newest();
    assert!(totals.refused >= 12, "{totals:?}");
}
