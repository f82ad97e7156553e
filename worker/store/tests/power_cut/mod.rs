//! Cuts the power under the block store (S6, S9).
//!
//! A simulated disk loses power at a random moment, chosen by a seed, while a store works on it.
//! Then another store opens what is left. Every acknowledged block must be there and intact, every
//! acknowledged deletion must hold, and an unfinished block must be either complete or missing.
//!
//! To show that the test can fail, it also runs a store that acknowledges blocks before they are
//! finished.
//!
//! A failure prints its seed. `POWER_CUT_SEED=N` runs only that seed, and `POWER_CUT_LIVES=N` runs
//! N of them.

#![expect(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod life;

use std::sync::Mutex;

use life::{Life, Totals};
use vivat_testkit::lossy_fs::is_skipped;
use vivat_testkit::seeds::{number_from_environment, of_power_cuts, side_by_side};

/// Default number of seeds.
const LIVES: u64 = 4;
/// Cuts for each seed.
const CUTS: u64 = 15;

fn seeds() -> std::ops::Range<u64> {
    of_power_cuts(LIVES)
}

#[test]
fn no_acknowledged_block_is_missing_or_damaged_after_a_power_cut() {
    if is_skipped() {
        return;
    }
    let totals = Mutex::new(Totals::default());
    side_by_side(seeds(), |seed| {
        match Life::new(seed, false).live(CUTS) {
            Ok(life) => totals.lock().unwrap().add(life),
            Err(wrong) => panic!(
                "{wrong}\nseed={seed}; replay: POWER_CUT_SEED={seed} \
                 cargo test-crate vivat-store --test store power_cut"
            ),
        }
        true
    });
    let totals = totals.into_inner().unwrap();
    eprintln!("seeds {:?}: {totals:?}", seeds());
    if number_from_environment("POWER_CUT_SEED").is_none() {
        assert!(totals.cuts_that_took > totals.cuts / 4, "{totals:?}");
        assert!(totals.torn > 0, "{totals:?}");
        assert!(totals.puts > totals.cuts, "{totals:?}");
        assert!(totals.deletions > totals.cuts / 2, "{totals:?}");
        assert!(totals.cut_openings > 0, "{totals:?}");
        assert!(totals.found_unacknowledged > 0, "{totals:?}");
    }
}

#[test]
fn store_that_acknowledges_before_the_sync_is_caught() {
    if is_skipped() {
        return;
    }
    let caught = (0..3).find_map(|seed| Life::new(seed, true).live(CUTS).err());
    eprintln!("caught: {}", caught.expect("a lost block went unnoticed"));
}
