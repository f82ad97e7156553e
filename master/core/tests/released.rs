//! Checks that the log entries of former releases still have the same results. Masters of two
//! releases apply the same entries during an upgrade, and compare hashes.
//!
//! The code of each release wrote `released/VERSION/logs.bin` from all its scripts, when this test
//! ran with `VIVAT_RECORD_RELEASE=VERSION`. The file is a list of [`Log`] in postcard.

#![expect(
    clippy::unwrap_used,
    reason = "a file that cannot be read is a failed test"
)]

use std::fs;
use std::path::Path;

use vivat_core::State;
use vivat_core::command::encoding;
use vivat_shared::binary;

use crate::{script, scripts};

/// A script's name, its entries as encoded proposals, the chained hash after the last entry, and
/// the hash of the whole state after it.
type Log = (String, Vec<Vec<u8>>, u64, u64);

fn record(folder: &Path) {
    let log = |path: &Path| -> Log {
        let mut runner = script::Runner::default();
        scripts::run(&mut runner, &fs::read_to_string(path).unwrap());
        let name = path.file_stem().unwrap().to_string_lossy().into_owned();
        let (chained, whole) = (runner.state().chained_hash(), runner.state().whole_hash());
        (name, runner.entries, chained, whole)
    };
    let logs: Vec<Log> = scripts::scripts().iter().map(|path| log(path)).collect();
    fs::create_dir(folder).unwrap();
    fs::write(folder.join("logs.bin"), postcard::to_vec(&logs).unwrap()).unwrap();
}

fn replay(folder: &Path) {
    let release = folder.file_name().unwrap().to_string_lossy();
    let logs: Vec<Log> = binary::decode(&fs::read(folder.join("logs.bin")).unwrap()).unwrap();
    assert!(logs.len() > 30, "{release}: {} logs", logs.len());
    for (name, entries, chained, whole) in logs {
        let mut state = State::new();
        for (bytes, index) in entries.iter().zip(1..) {
            let proposal = encoding::decode(bytes).unwrap();
            let again = encoding::encode(&proposal, encoding::split(bytes).0);
            assert!(
                again == *bytes,
                "{name}: entry {index} is written otherwise than by {release}"
            );
            vivat_core::apply(&mut state, index, &proposal);
        }
        let found = (state.chained_hash(), state.whole_hash());
        assert!(
            found == (chained, whole),
            "{name}: masters of {release} would stop as diverged"
        );
    }
}

#[test]
fn entries_of_former_releases_do_what_they_did_then() {
    let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
    if let Some(version) = std::env::var_os("VIVAT_RECORD_RELEASE") {
        record(&released.join(version));
    }
    let releases = Vec::from_iter(fs::read_dir(released).unwrap());
    assert!(releases.len() >= 2, "{releases:?}");
    for release in releases {
        replay(&release.unwrap().path());
    }
}
