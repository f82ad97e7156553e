//! What people and scripts are told of records that a job passed over.

use serde_json::{Value, json};
use vivat_proto::v1;
use vivat_shared::attempt::{Counters, counters};
use vivat_shared::details::{OverruledWorker, SlowJoin};
use vivat_shared::ids::WorkerId;
use vivat_shared::view::AttemptStatus;

use super::*;

const READ: &str = counters::MAP_INPUT_RECORDS;
const SKIPPED: &str = counters::MAP_RECORDS_SKIPPED;

/// A job that succeeded, with one step.
fn job(sums: &[(&str, u64)], skipped: Vec<SkippedRecord>) -> JobView {
    let counters = sums.iter().map(|(name, sum)| ((*name).to_owned(), *sum));
    let job = v1::Job {
        programs: vec!["any".to_owned()],
        state: v1::JobState::Succeeded.into(),
        map: Some(v1::TaskCounts::default()),
        reduce: Some(v1::TaskCounts::default()),
        attempts: Some(v1::AttemptCounts::default()),
        ..v1::Job::default()
    };
    JobView {
        counters: counters.collect::<Counters>(),
        skipped,
        ..JobView::try_from(job).unwrap()
    }
}

fn record(display: &str, offset: u64, problem: &str) -> SkippedRecord {
    SkippedRecord {
        display: display.to_owned(),
        offset,
        bytes: Vec::new(),
        problem: problem.to_owned(),
        passed_over: None,
    }
}

fn of(reason: PassedOver, display: &str, offset: u64) -> SkippedRecord {
    SkippedRecord {
        passed_over: Some(reason),
        ..record(display, offset, &reason.to_string())
    }
}

fn texts(job: &JobView) -> Vec<String> {
    passed_over(job).iter().map(InputRemark::text).collect()
}

#[test]
fn slow_join_is_remarked_once_from_running_or_finished_tasks() {
    let task = SlowJoin {
        text: "the join has no equality".to_owned(),
        elapsed_ms: 6_000,
    };
    let count = |job: &JobView| crate::slow_joins::remarks(job).len();
    let mut job = job(&[], Vec::new());
    job.started_at_ms = Some(0);
    job.details.add(&task);
    assert_eq!(count(&job), 0);
    job.details.add(&task);
    assert_eq!(count(&job), 1);
    job.finished_at_ms = Some(7_000);
    assert_eq!(count(&job), 0, "the tasks ran side by side");

    job.statuses.push(AttemptStatus {
        attempt: "job-1.0.0.reduce-0.1".parse().unwrap(),
        worker: WorkerId(1),
        text: format!("{}{}", SlowJoin::STATUS_PREFIX, task.text),
    });
    assert_eq!(count(&job), 1);
    job.finished_at_ms = None;
    assert_eq!(count(&job), 1);
}

fn long_from_now() -> Instant {
    Instant::now() + Duration::from_secs(3600)
}

#[test]
fn remark_tells_how_many_of_how_many_and_where_the_first_is() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("app.log");
    fs::write(&path, "one\ntwo\nthree\n").unwrap();
    let path = path.to_str().unwrap();
    let reason = PassedOver::NoLogLine;
    let records = vec![of(reason, path, 8), of(reason, path, 4)];
    let sums = [(READ, 60_000), (reason.counter(), 3)];
    assert_eq!(
        texts(&job(&sums, records)),
        [format!(
            "3 of 60,000 lines were passed over: they are not log lines; the first is {path} line 2"
        )]
    );
}

#[test]
fn single_record_is_named_in_its_sentence() {
    let short = PassedOver::ShortRow;
    let records = vec![of(short, "away.csv", 1234)];
    assert_eq!(
        texts(&job(&[(READ, 9), (short.counter(), 1)], records)),
        [
            "1 of 9 rows, away.csv at byte 1,234, has fewer fields than the header: those it \
             lacks are taken as empty"
        ]
    );
    let unsplit = PassedOver::Unsplit;
    let records = vec![of(unsplit, "week.log.gz", 0)];
    assert_eq!(
        texts(&job(&[(READ, 9), (unsplit.counter(), 1)], records)),
        [
            "week.log.gz was read by one task alone, because compressed data cannot be cut; \
             several smaller files are read side by side"
        ]
    );
}

#[test]
fn skipped_records_come_with_the_words_of_the_program_and_count_once() {
    let records = || {
        vec![
            record("b.csv", 20, "`two` is not a number"),
            record("b.csv", 7, "`three` is not a number"),
        ]
    };
    let once = job(&[(READ, 2), (SKIPPED, 2)], records());
    assert_eq!(
        texts(&once),
        [
            "2 of 4 records were skipped, because the program fails on them; the first is b.csv at \
             byte 7: `three` is not a number"
        ]
    );
    let mut twice = job(&[(READ, 4), (SKIPPED, 4)], records());
    twice.programs.push("another".to_owned());
    let told = texts(&twice);
    assert!(told[0].starts_with("2 records were skipped"), "{told:?}");
}

#[test]
fn place_is_called_the_first_only_if_all_are_known() {
    let reason = PassedOver::ShortRow;
    let records = (0..SKIPPED_RECORDS_MAX as u64).map(|at| of(reason, "many.csv", 9 - at % 9));
    let many = job(&[(reason.counter(), 99)], records.collect());
    let told = texts(&many);
    assert!(told[0].ends_with("; one is many.csv at byte 1"), "{told:?}");
}

#[test]
fn files_come_in_the_order_in_which_their_inputs_were_typed() {
    let inputs = ["logs/*.log", "b.log", "logs/old", "*.txt"].map(str::to_owned);
    let ranks = ["logs/x.log", "b.log", "logs/old/a", "a.txt"].map(|file| rank(&inputs, file));
    assert_eq!(ranks, [0, 1, 2, 3]);
}

#[test]
fn line_is_counted_only_where_one_begins() {
    let directory = tempfile::tempdir().unwrap();
    let line = |content: &[u8], offset| {
        let path = directory.path().join("file");
        fs::write(&path, content).unwrap();
        line_of(path.to_str().unwrap(), offset, long_from_now())
    };
    assert_eq!(line(b"a\nb\n", 0), Some(1));
    assert_eq!(line(b"a\nb\n", 2), Some(2));
    assert_eq!(line(b"\xef\xbb\xbfa\n", 3), Some(1));
    assert_eq!(line(b"a\nbc\n", 3), None, "in the middle of a line");
    assert_eq!(line(b"a\n", 9), None, "behind the end");
    assert_eq!(line(b"a\0\n\0b\0\n\0", 3), None, "UTF-16");
    let folder = directory.path().to_str().unwrap();
    assert_eq!(line_of(folder, 0, long_from_now()), None);
    assert_eq!(line_of("vivat://away/file", 0, long_from_now()), None);
}

#[test]
fn counting_lines_ends_when_its_time_is_over() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("file");
    fs::write(&path, "a\nb\n").unwrap();
    assert_eq!(line_of(path.to_str().unwrap(), 2, Instant::now()), None);
}

#[test]
fn scripts_find_only_bad_records_among_the_skipped() {
    let records = vec![
        of(PassedOver::ShortRow, "a.csv", 4),
        record("a.csv", 9, "panicked"),
    ];
    let job = job(
        &[(SKIPPED, 1), (PassedOver::ShortRow.counter(), 1)],
        records,
    );
    let offsets: Vec<u64> = skipped(&job).map(|record| record.offset).collect();
    assert_eq!(offsets, [9]);
    let told: Vec<Value> = passed_over(&job)
        .iter()
        .map(|it| serde_json::json!(it))
        .collect();
    assert_eq!(
        (&told[0]["reason"], &told[0]["problem"], &told[0]["offset"]),
        (&json!("skipped"), &json!("panicked"), &json!(9))
    );
    assert_eq!(
        (&told[1]["reason"], &told[1]["offset"], &told[1]["line"]),
        (&json!("short-row"), &json!(4), &Value::Null)
    );
}

#[test]
fn remark_on_an_overruled_worker_names_both_workers_and_what_was_seen() {
    let mut job = job(&[], Vec::new());
    job.details.add(&OverruledWorker {
        worker: 1,
        saw: "input not found: /nas/in".to_owned(),
        witness: 2,
    });
    let remarks = all(&job, &[]);
    assert_eq!(remarks.len(), 1);
    assert_eq!(remarks[0].kind, "overruled-worker");
    let text = remarks[0].with_names(&[(WorkerId(2), "attic".to_owned())].into());
    let begins = "worker-1 reported \"input not found: /nas/in\", but attic (worker-2) had no";
    assert!(text.starts_with(begins), "{text}");
}

#[test]
fn remark_on_a_changed_feed_blames_no_mount() {
    for (path, is_local) in [("/nas/in", true), ("https://example.org/feed", false)] {
        let mut job = job(&[], Vec::new());
        job.details.add(&OverruledWorker {
            worker: 1,
            saw: format!("input changed since it was planned: {path}: it has grown"),
            witness: 2,
        });
        let text = all(&job, &[])[0].with_names(&[].into());
        assert_eq!(text.contains("mount"), is_local, "{text}");
    }
}
