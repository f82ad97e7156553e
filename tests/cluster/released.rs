//! Data that older releases left on disk can still be used. For each release,
//! `tests/released` has the files of a cluster that was killed in the middle of a job, and a
//! backup. `tests/released/record` made them.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use vivat_testkit::files;
use vivat_testkit::seeds::runs_all_cases;

use crate::each;
use crate::harness::{Cluster, Extras, Setup, at, describe, parse};

/// Lines of the dataset `lines` in each of the clusters.
const LINES: usize = 300;

fn releases() -> Vec<PathBuf> {
    let entries = fs::read_dir(fixture("")).expect("it is in the checkout");
    let paths = entries.map(|entry| entry.expect("it can be listed").path());
    let is_release = |path: &PathBuf| path.join("backup.vivat").is_file();
    let mut releases: Vec<PathBuf> = paths.filter(is_release).collect();
    releases.sort();
    assert!(!releases.is_empty(), "there is no release");
    releases
}

/// Returns the oldest and the newest of these, or all for the slow tests.
fn oldest_and_newest<T>(mut releases: Vec<T>) -> Vec<T> {
    if !runs_all_cases() {
        releases.drain(1..releases.len() - 1);
    }
    releases
}

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/released")
        .join(name)
}

/// Starts a cluster from a copy of its files.
fn resume(files: PathBuf) -> Cluster {
    Cluster::start_as(&Setup {
        plain: true,
        extras: Extras {
            files: Some(files),
            ..Extras::default()
        },
        ..Setup::default()
    })
}

/// What a command prints.
fn printed(cluster: &Cluster, args: &[&str]) -> String {
    String::from_utf8(cluster.run(args)).expect("it is text")
}

#[test]
fn clusters_of_older_releases_keep_their_jobs_and_data() {
    for release in oldest_and_newest(releases()) {
        let is_first = release.ends_with("0.1.0");
        let submitter = if is_first { "" } else { "0@laptop" };
        let cluster = resume(release);
        // This job was running when the cluster was killed.
        cluster.await_success("job-2");
        assert_eq!(
            printed(&cluster, &["data", "cat", "counted"]).trim(),
            LINES.to_string()
        );
        let lines = printed(&cluster, &["data", "cat", "lines"]);
        assert_eq!(lines.lines().count(), LINES);
        assert!(lines.starts_with("1 line of "), "{lines}");
        let words = printed(&cluster, &["data", "cat", "words"]);
        assert!(
            words.lines().any(|line| line == format!("line\t{LINES}")),
            "{words}"
        );
        assert_eq!(
            printed(&cluster, &["value", "get", "greeting"]).trim(),
            "hello again"
        );

        // 0.1.0 didn't store these fields with a job. They come from its specification.
        let job = parse(&cluster.vivat(&["job", "show", "job-1", "-o", "json"]));
        assert_eq!(job["comment"], "a remark", "{job}");
        assert_eq!(*at(&job, "/inputs/0"), "vivat://lines", "{job}");
        assert_eq!(job["submitted_by"], submitter, "{job}");
        cluster.await_status("the newest level", |status| {
            status.level() == crate::upgrade::LEVEL
        });
        let args = [
            "submit",
            "grep",
            "vivat://lines",
            "-p",
            "pattern=^7 ",
            "--wait",
        ];
        printed(&cluster, &args);
        let job = parse(&cluster.vivat(&["job", "show", "job-3", "-o", "json"]));
        assert_eq!(*at(&job, "/steps/0/parameters/pattern"), "^7 ", "{job}");
        assert!(
            job["submitted_by"]
                .as_str()
                .is_some_and(|by| by.contains('@')),
            "{job}"
        );
        cluster.assert_serves_another_job();
    }
}

/// The finished maps have read Parquet with the decoder of that release. The others must give each
/// key the same text.
#[test]
fn group_by_over_parquet_that_an_older_release_has_begun_is_finished() {
    let cluster = resume(fixture("parquet-0.2.0"));
    cluster.await_success("job-1");
    let expected = "day,at,price,count,sum_price,max_at,first_day\n\
        ,2026-11-22T00:00:00+00:00,2.25,60,135,2026-11-22T00:00:00+00:00,\n\
        2026-11-21,2026-11-21T16:48:21.5+00:00,1.50,60,90,2026-11-21T16:48:21.5+00:00,2026-11-21\n";
    assert_eq!(printed(&cluster, &["data", "cat", "sums"]), expected);
    // No finished map has run again.
    let job = parse(&cluster.vivat(&["job", "show", "job-1", "-o", "json"]));
    assert_eq!(*at(&job, "/counters/map.input.records"), 120, "{job}");
}

#[test]
fn query_that_an_older_release_left_between_two_stages_is_finished() {
    let names = vec![
        "query-0.3.0",
        "query-0.4.0",
        "query-0.5.0",
        "query-0.6.0",
        "query-0.7.0",
    ];
    for name in oldest_and_newest(names) {
        let cluster = resume(fixture(name));
        cluster.await_success("job-1");
        let expected = "rest,total\n0,1501500\n1,1499500\n2,1500500\n";
        assert_eq!(printed(&cluster, &["data", "cat", "sums"]), expected);
    }
}

/// Copies a fixture, and gives its files the time that the recorded inputs had.
fn copy_with_times(name: &str) -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a temporary directory");
    files::copy(&fixture(name), dir.path());
    let recorded_at = UNIX_EPOCH + Duration::from_secs(1_700_000_000);
    for path in files::below(dir.path()) {
        let dated = File::open(path).and_then(|file| file.set_modified(recorded_at));
        dated.expect("the test owns it");
    }
    dir
}

/// A ledger has absolute paths. Replaces their folder, and the checksum.
fn move_ledger(path: &Path, folder: &Path) {
    let text = fs::read_to_string(path).expect("it is text");
    let (head, rest) = text.split_once(r#""ledger":"#).expect("it has a ledger");
    let (ledger, checksum) = rest.rsplit_once(r#","crc32c":"#).expect("and a checksum");
    assert_eq!(checksum, format!("{}}}", crc32c::crc32c(ledger.as_bytes())));

    let regex = |pattern: &str| regex::Regex::new(pattern).expect("it is valid");
    let raw = format!("{}/raw/", folder.display());
    // The key of a source has `#` for each number that may be part of a date.
    let undated = regex("([/=])[0-9]+|[0-9]{2,}").replace_all(&raw, "${1}#");
    let moved = regex(r#""/[^"]*/raw/"#).replace_all(ledger, format!("\"{raw}"));
    let moved = regex(r#""raw=/[^"]*/raw/"#).replace_all(&moved, format!("\"raw={undated}"));
    let checksum = crc32c::crc32c(moved.as_bytes());
    let text = format!(r#"{head}"ledger":{moved},"crc32c":{checksum}}}"#);
    fs::write(path, text).expect("the test owns it");
}

/// Adds a file to the input of a recorded load, runs the load again, and returns the table's rows.
fn load_another_file(name: &str, text: &str, query: &str) -> String {
    load_after(name, text, query, |_| ())
}

/// Does the same, after `prepare` has had the folder.
fn load_after(name: &str, text: &str, query: &str, prepare: impl FnOnce(&Path)) -> String {
    let dir = copy_with_times(name);
    let folder = dir.path().canonicalize().expect("it exists");
    for ledger in files::below(&folder.join("table/_vivat/loads")) {
        move_ledger(&ledger, &folder);
    }
    prepare(&folder);
    each::write(&folder, "raw/new.csv", text);
    let sql = |flags: &str, query: &str| {
        let output = crate::harness::vivat(
            &folder,
            None,
            &Vec::from_iter(flags.split(' ').chain([query])),
        );
        assert!(output.status.success(), "{}", describe(&output));
        String::from_utf8(output.stdout).expect("it is text")
    };

    sql(
        "sql --table raw=raw --only-new raw --output table --parts-format delta --append",
        query,
    );
    sql("sql", "from 'table' order by 1")
}

#[test]
fn load_goes_on_from_the_ledgers_of_an_older_release() {
    for name in ["delta-0.4.0", "delta-0.5.0", "delta-0.6.0", "delta-0.7.0"] {
        let rows = load_another_file(name, "id,shop\n3,south\n", "from raw");
        assert_eq!(rows, "id,shop\n1,north\n2,north\n3,south\n", "{name}");
    }
}

/// Their ledgers have the paths of the recording, and do not say where the table was.
#[test]
fn copied_project_of_an_older_release_loads_only_its_new_files() {
    for name in ["delta-0.4.0", "delta-0.5.0", "delta-0.6.0", "delta-0.7.0"] {
        let dir = tempfile::tempdir().expect("a temporary directory");
        files::copy(&fixture(name), dir.path());
        each::write(dir.path(), "raw/3.csv", "id,shop\n3,south\n");
        let flags = "--table raw=raw --only-new raw --output table --parts-format delta --append";
        let line = Vec::from_iter(["sql", "from raw"].into_iter().chain(flags.split(' ')));
        for told in ["1 new file, 2 loaded", "no new files, 3 loaded"] {
            let said = describe(&crate::harness::vivat(dir.path(), None, &line));
            assert!(said.contains(told), "{name}: {said}");
        }
    }
}

/// Without the remembered types, the new row would be 0 and 1.2.
#[test]
fn load_uses_the_types_that_an_older_release_has_remembered() {
    let query = "select ms / 1000 as seconds, cast(price as double) as price from raw";
    for name in ["types-0.5.0", "types-0.6.0", "types-0.7.0"] {
        let rows = load_another_file(name, "ms;price\n900;1.200\n", query);
        let expected = "seconds,price\n0.90000,1200.0\n1.50050,1234.5\n";
        assert_eq!(rows, expected, "{name}");
    }
}

#[test]
fn vacuum_rewrites_the_ledger_of_an_older_release_once_and_keeps_its_types() {
    let query = "select ms / 1000 as seconds, cast(price as double) as price from raw";
    for name in ["types-0.5.0", "types-0.6.0", "types-0.7.0"] {
        let rows = load_after(name, "ms;price\n900;1.200\n", query, |folder| {
            let ledger = files::below(&folder.join("table/_vivat/loads")).remove(0);
            for (ending, is_rewritten) in [(" dry run", false), ("", true), ("", false)] {
                let before = fs::read(&ledger).unwrap();
                let statement = format!("vacuum 'table'{ending}");
                let output = crate::harness::vivat(folder, None, &["sql", &statement]);
                assert!(output.status.success(), "{}", describe(&output));
                assert_eq!(fs::read(&ledger).unwrap() != before, is_rewritten, "{name}");
            }
        });
        let expected = "seconds,price\n0.90000,1200.0\n1.50050,1234.5\n";
        assert_eq!(rows, expected, "{name}");
    }
}

/// The result has `a` and `b`. A later job has finished `c`, and failed at `d`.
#[test]
fn results_and_pending_files_of_an_older_release_are_reused() {
    assert_reused("each-0.3.0");
    assert_reused("each-0.4.0");
    assert_reused("each-0.5.0");
    assert_reused("each-0.6.0");
    assert_reused("each-0.7.0");
}

fn assert_reused(name: &str) {
    let dir = copy_with_times(name);
    each::write(dir.path(), "in/d", "good d\n");

    let line = "each in --output out --reuse -o json --stdout {name}.found -- grep good";
    let output = crate::harness::vivat(dir.path(), None, &Vec::from_iter(line.split(' ')));
    assert!(output.status.success(), "{}", describe(&output));
    assert_eq!(each::counts(&output), [1, 3, 0]);
    let results = each::results(&dir.path().join("out"));
    for name in ["a", "b", "c", "d"] {
        assert_eq!(results[format!("{name}.found")], format!("good {name}\n"));
    }
    assert!(!dir.path().join(".out.pending").exists());
}

#[test]
fn backups_of_former_releases_restore() {
    for release in releases() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let backup = release.join("backup.vivat");
        let backup = backup.to_str().expect("test paths are text");
        let args = [
            "cluster",
            "snapshot",
            "restore",
            backup,
            "--dir",
            "m",
            "--id",
            "0=127.0.0.1:7071",
        ];
        let output = crate::harness::vivat(dir.path(), None, &args);
        assert!(output.status.success(), "{}", describe(&output));
        assert!(dir.path().join("m/identity").is_file());
    }
}
