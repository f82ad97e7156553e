//! Plain-text scenarios: commands in, replies and events out.
//!
//! A file is a list of blocks: command lines, `---`, and the output of the commands. Each command
//! is one log entry, and the invariants are checked after each. `VIVAT_RECORD=1 cargo test-crate
//! vivat-core` records the outputs again. Read the diff before you keep it.

#![expect(
    clippy::unwrap_used,
    reason = "a script that cannot be read is a failed test"
)]

use std::assert_matches;
use std::fs;
use std::path::{Path, PathBuf};

use crate::script;
use vivat_core::State;
use vivat_core::snapshot::{SnapshotError, decode, encode};
use vivat_shared::details::{DownloadSource, SideFilePin};

pub fn scripts() -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scripts");
    let mut paths: Vec<PathBuf> = fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "txt"))
        .collect();
    paths.sort();
    paths
}

/// Runs one file and returns it with its current outputs.
pub fn run(runner: &mut script::Runner, text: &str) -> String {
    let mut output = String::new();
    for block in text.split("\n\n") {
        let commands: Vec<&str> = block
            .lines()
            .take_while(|line| *line != "---")
            .filter(|line| !line.is_empty())
            .collect();
        if commands.is_empty() {
            continue;
        }
        if !output.is_empty() {
            output.push('\n');
        }
        let mut given = String::new();
        for line in commands {
            output.push_str(line);
            output.push('\n');
            if !line.starts_with('#') {
                given.push_str(&runner.run(line));
            }
        }
        if !given.is_empty() {
            output.push_str("---\n");
            output.push_str(&given);
        }
    }
    output
}

#[test]
fn every_script_gives_what_is_recorded_in_it() {
    let record = std::env::var_os("VIVAT_RECORD").is_some();
    let paths = scripts();
    assert!(paths.len() >= 7, "scripts are missing: {paths:?}");
    for path in paths {
        let recorded = fs::read_to_string(&path).unwrap();
        let given = run(&mut script::Runner::default(), &recorded);
        if record {
            fs::write(&path, given).unwrap();
        } else {
            assert_eq!(given, recorded, "{}", path.display());
        }
    }
}

/// Handing back a task has no cost, but attempt numbers are limited. A task without numbers left
/// could never run again, and its job would wait for ever (L1).
#[test]
fn task_that_is_handed_back_until_its_numbers_are_used_up_fails_its_job() {
    let mut runner = script::Runner::default();
    for line in [
        "open 1",
        "register alpha",
        "submit job",
        "assign worker-1 job-1.0.0.plan-0",
    ] {
        runner.run(line);
    }
    for number in 1..u16::MAX {
        runner.run(&format!("handed-back worker-1 job-1.0.0.plan-0.{number}"));
        let granted = runner.run("assign worker-1 job-1.0.0.plan-0");
        assert!(granted.contains(": granted"), "{granted}");
    }
    let last = runner.run("handed-back worker-1 job-1.0.0.plan-0.65535");
    assert!(last.contains("job-1 ended"), "{last}");
    let shown = runner.run("show job-1");
    assert!(shown.contains("used up"), "{shown}");
}

#[test]
fn grants_have_the_pins_of_the_accepted_plan_and_the_holders_of_their_run() {
    let mut runner = script::Runner::default();
    let mut grant_after = |lines: &str, attempt: &str| {
        for line in lines.lines() {
            runner.run(line.trim());
        }
        let grant = vivat_core::assignment(runner.state(), attempt.parse().unwrap());
        grant.unwrap().details
    };
    let first_run = "open 1
        register alpha
        register beta
        raise-level 5
        submit feed reducers=1
        assign worker-1 job-1.0.0.plan-0
        handed-back worker-1 job-1.0.0.plan-0.1 downloaded=7
        assign worker-1 job-1.0.0.plan-0
        chunk worker-1 job-1.0.0.plan-0.2 0 splits=1
        planned worker-1 job-1.0.0.plan-0.2 downloaded=8
        assign worker-2 job-1.0.0.map-0";
    let details = grant_after(first_run, "job-1.0.0.map-0.1");
    assert_eq!(details.get::<SideFilePin>().unwrap().bytes, 8);
    assert!(details.get::<DownloadSource>().is_some());

    let retry = "cancel job-1
        retry first job-1
        assign worker-2 job-1.0.0.plan-0";
    let details = grant_after(retry, "job-1.0.0.plan-0.3");
    assert_eq!(details.get::<DownloadSource>(), None);
}

/// Commands that create everything that a state can contain.
const RICH: &str = "
open 3
register alpha slots=4
register beta slots=2 host=laptop
register gamma
submit done reducers=1
assign worker-1 job-1.0.0.plan-0
planned worker-1 job-1.0.0.plan-0.1
assign worker-1 job-1.0.0.reduce-0
reduced worker-1 job-1.0.0.reduce-0.1
assign worker-1 job-1.0.0.commit-0
committed worker-1 job-1.0.0.commit-0.1
now 1700000000000
submit broken
assign worker-1 job-2.0.0.plan-0
failed worker-1 job-2.0.0.plan-0.1 not-found
submit away
cancel job-3
submit planning timeout=5000 host=laptop
assign worker-2 job-4.0.0.plan-0
chunk worker-2 job-4.0.0.plan-0.1 0 splits=2
submit working priority=90 reducers=2
assign worker-1 job-5.0.0.plan-0
chunk worker-1 job-5.0.0.plan-0.1 0 splits=5
planned worker-1 job-5.0.0.plan-0.1
assign worker-1 job-5.0.0.map-0 job-5.0.0.map-3
assign worker-3 job-5.0.0.map-1 job-5.0.0.map-2
mapped worker-1 job-5.0.0.map-0.1 100,0 records=7
mapped worker-3 job-5.0.0.map-1.1 100,0 records=7
failed worker-1 job-5.0.0.map-3.1 program
expire worker-3
assign worker-1 job-5.0.0.reduce-0 job-5.0.0.reduce-1
unreachable worker-1 job-5.0.0.reduce-0.1 job-5.0.0.map-0.1 worker-1
judge worker-1 job-5.0.0.map-0.1 healthy
judge worker-1 job-5.0.0.map-0.1 healthy
unreachable worker-1 job-5.0.0.reduce-1.1 job-5.0.0.map-0.1 worker-1
drain worker-2 on
submit queued
open-dataset put-1 words replicas=3
append dataset-1 0 10:1,3 20:1
seal dataset-1 2 30
open-dataset put-2 unfinished
append dataset-2 0 10:1
submit reading inputs=vivat://words dataset=counts reducers=1
assign worker-1 job-7.0.0.plan-0
chunk worker-1 job-7.0.0.plan-0.1 0 of=dataset-1 splits=3
planned worker-1 job-7.0.0.plan-0.1
submit writing dataset=- reducers=2
assign worker-1 job-8.0.0.plan-0
planned worker-1 job-8.0.0.plan-0.1
assign worker-1 job-8.0.0.reduce-0
reduced worker-1 job-8.0.0.reduce-0.1 bytes=10 blocks=10:1,2
submit written dataset=words overwrite=yes reducers=1
assign worker-1 job-9.0.0.plan-0
planned worker-1 job-9.0.0.plan-0.1
assign worker-1 job-9.0.0.reduce-0
reduced worker-1 job-9.0.0.reduce-0.1 bytes=10 blocks=10:1,2
submit steps steps=3 rounds=-,3,1 reads=job,previous,job reducers=1 dataset=trained
assign worker-1 job-10.0.0.plan-0
planned worker-1 job-10.0.0.plan-0.1
assign worker-1 job-10.0.0.reduce-0
reduced worker-1 job-10.0.0.reduce-0.1 bytes=10 blocks=10:1,2
assign worker-1 job-10.1.0.plan-0
chunk worker-1 job-10.1.0.plan-0.1 0 of=dataset-6 splits=1
planned worker-1 job-10.1.0.plan-0.1
assign worker-1 job-10.1.0.map-0
mapped worker-1 job-10.1.0.map-0.1 7
assign worker-1 job-10.1.0.reduce-0
reduced worker-1 job-10.1.0.reduce-0.1 bytes=10 blocks=10:1,2
assign worker-1 job-10.1.0.close-0
closed worker-1 job-10.1.0.close-0.1 again blocks=9:1,2 error=0.5
assign worker-1 job-10.1.1.map-0
mapped worker-1 job-10.1.1.map-0.1 7
assign worker-1 job-10.1.1.reduce-0
reduced worker-1 job-10.1.1.reduce-0.1 bytes=10 blocks=10:1,2
submit inline rounds=2 reducers=1 skip=3
assign worker-1 job-11.0.0.plan-0
chunk worker-1 job-11.0.0.plan-0.1 0 splits=1
planned worker-1 job-11.0.0.plan-0.1
assign worker-1 job-11.0.0.map-0
mapped worker-1 job-11.0.0.map-0.1 7 skipped=2
assign worker-1 job-11.0.0.reduce-0
reduced worker-1 job-11.0.0.reduce-0.1 bytes=10 blocks=10:1
assign worker-1 job-11.0.0.close-0
closed worker-1 job-11.0.0.close-0.1 again say=weights error=0.25
submit told notify=http://127.0.0.1/x steps=2 reducers=1
assign worker-1 job-12.0.0.plan-0
chunk worker-1 job-12.0.0.plan-0.1 0 splits=1
planned worker-1 job-12.0.0.plan-0.1
assign worker-1 job-12.0.0.map-0
failed worker-1 job-12.0.0.map-0.1 program log=7:1,2
cancel job-12
retry again job-12
cancel job-12
assign worker-1 job-12.0.0.notify-1
failed worker-1 job-12.0.0.notify-1.1 program
assign worker-1 job-10.1.1.close-0
put-value value-1 model first
put-value value-2 model second version=1
remove-value value-3 model
put-value value-4 model third
token secret client/submit uses=2 ttl=90000
token other worker for=attic
revoke-token token-2
party invite=attic,roof
join token-1 secret client/submit/alice key
join-party worker/roof key
shut-out worker/attic
register delta by=worker/roof
submit owned reducers=1 by=client/submit/alice
open-dataset put-3 hers by=client/submit/alice
put-value value-5 hers seven by=client/submit/alice
want seat-1 retires=2 joins=h:7071 node=77
";

/// Commands that set the added fields which `other_records.txt` does not.
const ADDED: &str = "
register beta slots=8 release=newest
register gamma release=newest
submit kept reducers=1 dataset=kept
assign worker-3 job-2.0.0.plan-0
chunk worker-3 job-2.0.0.plan-0.1 0 splits=1
planned worker-3 job-2.0.0.plan-0.1 fingerprint=7
assign worker-3 job-2.0.0.map-0
mapped worker-3 job-2.0.0.map-0.1 9 digest=70 no-log-lines=1
cancel job-2
submit moved reducers=1
assign worker-3 job-3.0.0.plan-0
chunk worker-3 job-3.0.0.plan-0.1 0 splits=1
planned worker-3 job-3.0.0.plan-0.1
assign worker-3 job-3.0.0.map-0
mapped worker-3 job-3.0.0.map-0.1 9
move worker-3 worker-2 job-3.0.0.map-0.1
";

fn rich() -> script::Runner {
    let mut runner = script::Runner::default();
    for line in RICH.lines().filter(|line| !line.is_empty()) {
        let output = runner.run(line);
        assert!(
            !output.contains("rejected") && !output.contains("refused"),
            "{line}: {output}"
        );
    }
    runner
}

fn golden(version: u32) -> PathBuf {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden");
    folder.join(format!("snapshot-v{version}.hex"))
}

fn bytes_of(hex: &str) -> Vec<u8> {
    let digits: String = hex.split_whitespace().collect();
    (0..digits.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap())
        .collect()
}

/// Checks that a state has the recorded encoding, and that the encoding reads back. Never record a
/// released version again: if its bytes change, it needs a new version number.
fn assert_golden(version: u32, state: &State) {
    let path = golden(version);
    let hex: Vec<String> = encode(state)
        .chunks(32)
        .map(|line| line.iter().map(|byte| format!("{byte:02x}")).collect())
        .collect();
    let given = hex.join("\n") + "\n";
    if std::env::var_os("VIVAT_RECORD").is_some() && !path.exists() {
        fs::write(&path, &given).unwrap();
    }
    let recorded = fs::read_to_string(&path).unwrap();
    assert_eq!(given, recorded, "the encoding of the state changed");
    assert_eq!(decode(&bytes_of(&recorded)).unwrap(), *state);
}

#[test]
fn snapshot_of_format_8_is_read_and_written_to_the_byte() {
    assert_golden(8, rich().state());
}

#[test]
fn snapshot_of_format_9_is_read_and_written_to_the_byte() {
    let mut runner = rich();
    runner.run("raise-level 1");
    runner.run("submit described typed=ann@laptop");
    runner.run("register epsilon");
    runner.run("drain worker-5 on");
    assert!(runner.run("expire worker-5").contains("stopped"));
    runner.run("share-dataset words with=all");
    runner.run("share-job job-1 with=alice,bob");
    runner.run("assign worker-4 job-13.0.0.plan-0");
    runner.run("now 1700000005000");
    runner.run("planned worker-4 job-13.0.0.plan-0.1");
    let credits = runner.run("credits");
    for credit in ["worker/roof: 5000 ms", "client/alice: 5000 ms"] {
        assert!(credits.contains(credit), "{credits}");
    }
    assert_golden(9, runner.state());
}

#[test]
fn snapshot_of_format_10_is_read_and_written_to_the_byte() {
    let mut runner = script::Runner::default();
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scripts/other_records.txt");
    let script = fs::read_to_string(path).unwrap();
    let (until, _) = script.split_once("# The next attempts").unwrap();
    run(&mut runner, until);
    assert!(runner.run("show job-1").contains("resets: 1"));
    for line in ADDED.lines().filter(|line| !line.is_empty()) {
        let output = runner.run(line);
        assert!(!output.contains("rejected"), "{line}: {output}");
    }
    assert!(runner.run("show job-2").contains("1 kept"));
    assert_golden(10, runner.state());
}

/// Versions 2 to 7 were used only before the first release, so no code for reading them is kept.
#[test]
fn snapshot_of_a_former_format_is_refused_by_its_version() {
    for version in [2, 3, 4, 5, 6, 7] {
        let bytes = bytes_of(&fs::read_to_string(golden(version)).unwrap());
        let refused = decode(&bytes).unwrap_err();
        assert_matches!(
            refused,
            SnapshotError::Version { found, supported: 10 } if found == version
        );
    }
}

#[test]
fn damaged_snapshot_is_refused_whichever_byte_is_damaged() {
    let bytes = encode(rich().state());
    for at in 0..bytes.len() {
        let mut damaged = bytes.clone();
        damaged[at] ^= 0x10;
        assert!(decode(&damaged).is_err(), "byte {at}");
        assert!(decode(&bytes[..at]).is_err(), "cut at {at}");
    }
}

#[test]
fn snapshot_of_a_later_release_is_refused_with_the_version_that_reads_it() {
    let mut runner = rich();
    runner.run("raise-level 1");
    let mut later = encode(runner.state());
    later[8] = 11;
    later[13..18].copy_from_slice(b"9.8.7");
    let refused = decode(&later).unwrap_err();
    assert_matches!(refused, SnapshotError::Newer { found: 11, .. });
    assert!(refused.to_string().contains("vivat 9.8.7"), "{refused}");
}

#[test]
fn snapshot_of_format_10_without_the_fields_that_were_added_later_is_read_whole() {
    let bytes = bytes_of(include_str!("golden/snapshot-v10-without-clock.hex"));
    assert_eq!(encode(&decode(&bytes).unwrap()), bytes);
}

#[test]
fn expired_admins_are_renewed_from_the_upgrade_on_and_always_in_a_new_cluster() {
    let since_ms = |lines: &str| {
        let mut runner = script::Runner::default();
        run(
            &mut runner,
            &format!("now 7000\nopen 1\n{lines}\nrestart\n---\n"),
        );
        runner.state().renews_admins_since_ms()
    };
    assert_eq!(since_ms("raise-level 4"), None);
    assert_eq!(since_ms("raise-level 4\nraise-level 5"), Some(7_000));
    assert_eq!(since_ms("register alpha\nraise-level 5"), Some(7_000));
    assert_eq!(since_ms("raise-level 5"), Some(0));
}

#[test]
fn result_expires_only_if_its_job_was_last_marked_as_temporary() {
    const MARK: &str = "mark-result job-1 temporary";
    let expires = |level: u32, before: &str, after: &str| {
        let mut runner = script::Runner::default();
        let lines = format!(
            "open 1\nraise-level {level}\nregister alpha\nsubmit query rounds=stages dataset=out\n\
             {before}\nrestart\nassign worker-1 job-1.0.0.plan-0\n\
             staged worker-1 job-1.0.0.plan-0.1 1\nassign worker-1 job-1.0.0.reduce-0\n\
             reduced worker-1 job-1.0.0.reduce-0.1 bytes=10 blocks=10:1\n{after}\nrestart\n---\n"
        );
        let printed = run(&mut runner, &lines);
        assert!(
            runner.state().directory().named("out").is_some(),
            "{printed}"
        );
        vivat_core::temporary::unfetched(runner.state(), u64::MAX).count() == 1
    };
    assert!(expires(4, MARK, "restart"));
    assert!(expires(4, "restart", MARK));
    assert!(!expires(4, MARK, "mark-result job-1"));
    assert!(!expires(
        4,
        &format!("{MARK}\ncancel job-1\nretry again job-1"),
        "restart"
    ));
    assert!(!expires(3, MARK, MARK));
}
