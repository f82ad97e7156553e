//! A second owner, whose schedule runs all the time under a limit of one slot.
//!
//! Each run appends its due time to a Delta table. So the table shows a run that was lost or that
//! has committed twice.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use crate::harness::{describe, parse, vivat};
use crate::home::{Home, JOB_DEADLINE, poll_within};

/// The name of the owner, and of the schedule.
const NAME: &str = "nightly";
const IDENTITY: &str = "nightly.pem";
const SLOTS_MAX: u64 = 1;
const PERIOD: SignedDuration = SignedDuration::from_secs(30);
/// The input has so many numbers. They make several tasks, which the limit holds back.
const ROWS: u64 = 10_000;

pub struct Nightly {
    table: PathBuf,
    /// The due times that passed while a restore had paused the schedule.
    skipped: Option<RangeInclusive<Timestamp>>,
}

impl Nightly {
    /// Issues the owner's identity, limits its slots, and puts its schedule.
    pub fn start(home: &Home, lake: &Path, authority: &Path) -> Self {
        let issue = format!(
            "cluster identity issue client/submit/{NAME} --authority {} {IDENTITY}",
            authority.display()
        );
        let issued = vivat(&home.path(""), None, &Vec::from_iter(issue.split(' ')));
        assert!(issued.status.success(), "{}", describe(&issued));
        home.insist(&["cluster", "limit", NAME, "--slots", &SLOTS_MAX.to_string()]);

        let (input, table) = (lake.join("numbers.csv"), lake.join(NAME));
        let numbers: String = (0..ROWS).map(|number| format!("{number}\n")).collect();
        std::fs::write(&input, format!("n\n{numbers}")).expect("the test owns it");
        let cron = format!("*/{} * * * * *", PERIOD.as_secs());
        let query = format!(
            "select '{{due}}' as due, count(*) as n from 'file://{}'",
            input.display()
        );
        let flags = format!(
            "--split-size 16KiB --output file://{} --parts-format delta --append",
            table.display()
        );
        let mut put = vec!["schedule", "put", NAME, "--cron", &cron];
        put.extend(["--missed", "all", "--", "sql", &query]);
        put.extend(flags.split(' '));
        let put = home.vivat_as(IDENTITY, &put);
        assert!(put.status.success(), "{}", describe(&put));
        Self {
            table,
            skipped: None,
        }
    }

    /// Returns the slots that the owner has now, and checks them against the limit.
    pub fn slots_used(home: &Home) -> Option<u64> {
        let output = home.vivat(&["cluster", "limit", "-o", "json"]);
        let limits = output.status.success().then(|| parse(&output))?;
        let mut owners = limits["owners"].as_array().expect("a list").iter();
        let own = owners.find(|owner| owner["owner"] == NAME);
        let own = own.unwrap_or_else(|| panic!("{NAME} has no limit any more: {limits}"));
        let used = own["slots_used"].as_u64().expect("a number");
        assert!(used <= SLOTS_MAX, "{NAME} is beyond its limit: {limits}");
        Some(used)
    }

    /// Resumes the schedule, which a restore must have paused.
    pub fn resume(&mut self, home: &Home) {
        let shown = show(home);
        assert_eq!(shown["is_paused"], true, "{shown}");
        let resumed = parse(&home.insist(&["schedule", "resume", NAME, "-o", "json"]));
        let end = |name| resumed["skipped"][name].as_str().map(time);
        if let (Some(first), Some(last)) = (end("first"), end("last")) {
            self.skipped = Some(first..=last);
        }
    }

    /// Pauses the schedule, and checks that each due time has added its row once. Returns their
    /// number.
    pub fn finish(self, home: &Home) -> usize {
        home.insist(&["schedule", "pause", NAME]);
        let has_ended = |last: &Value| last["state"] != "running" && last["state"] != "queued";
        let last = || Some(show(home)["last"].clone());
        let last = poll_within(JOB_DEADLINE, "the schedule's last run", last, has_ended);
        assert_eq!(last["state"], "succeeded", "{last}");

        let query = format!("select due, n from '{}'", self.table.display());
        let rows = home
            .insist(&["sql", "--cluster", "embedded", &query])
            .stdout;
        let rows = String::from_utf8(rows).expect("it is text");
        let mut added = BTreeSet::new();
        for row in rows.lines().skip(1) {
            let (due, count) = row.split_once(',').expect("two columns");
            assert_eq!(count, ROWS.to_string(), "{rows}");
            assert!(added.insert(time(due)), "{due} has run twice: {rows}");
        }
        let mut due = *added.first().expect("the last run has succeeded");
        while due <= time(last["due"].as_str().expect("times are text")) {
            let is_skipped = self.skipped.iter().any(|skipped| skipped.contains(&due));
            assert!(added.contains(&due) || is_skipped, "{due} is lost: {rows}");
            due += PERIOD;
        }
        added.len()
    }
}

fn show(home: &Home) -> Value {
    parse(&home.insist(&["schedule", "show", NAME, "-o", "json"]))
}

fn time(text: &str) -> Timestamp {
    let parsed = text.parse();
    parsed.unwrap_or_else(|error| panic!("`{text}` is no time: {error}"))
}
