//! Questions about tables have one right answer. It depends neither on the number of reducers nor
//! on the size of splits, and it stays the same if the leader and a worker die.
//!
//! The test computes the answers itself, from the rows that it writes into all the files.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use serde_json::json;

use crate::faults::{SHAPE, assert_ended_after, await_true};
use crate::harness::{Cluster, Extras, JobView, Shape};

const VISITS: u32 = 1_250;
/// Users from this number on are not in the table of users.
const KNOWN_USERS: u32 = 50;
const COLUMNS: &str = "id,time,user,url,status,ms";
/// Numbers of reducers, each with a size of splits. The smaller splits have about ten rows.
static SHAPES: [[&str; 4]; 2] = [
    ["--reducers", "7", "--split-size", "1KiB"],
    ["--reducers", "1", "--split-size", "8KiB"],
];
/// Each worker stops after this many maps, until the faults have come. All of them together have
/// then run fewer maps than the first job has.
const STOP: &str = "map-done wait 15";

/// A request to a web server.
struct Visit {
    id: u32,
    day: u32,
    hour: u32,
    user: u32,
    url: String,
    status: u32,
    ms: u32,
}

/// Returns a number below `below`. It looks random, and is the same in every run.
fn draw(row: u32, column: u32, below: u32) -> u32 {
    let mixed = (u64::from(row) * 8 + u64::from(column)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let mixed = (mixed ^ (mixed >> 29)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    u32::try_from((mixed >> 32) % u64::from(below)).expect("it is below a u32")
}

impl Visit {
    fn new(id: u32) -> Self {
        let day = draw(id, 0, 5);
        Self {
            id,
            day: 21 + day,
            hour: draw(id, 1, 24),
            // So the days have different numbers of users.
            user: draw(id, 2, 30 + 9 * day),
            url: format!("/p{}", draw(id, 3, 12)),
            status: [200, 200, 404, 500][draw(id, 4, 4) as usize],
            ms: draw(id, 5, 900),
        }
    }

    fn date(&self) -> String {
        format!("2026-11-{}", self.day)
    }

    fn clock(&self) -> String {
        format!(
            "{:02}:{:02}:{:02}",
            self.hour,
            self.id / 60 % 60,
            self.id % 60
        )
    }

    fn time(&self) -> String {
        format!("{}T{}Z", self.date(), self.clock())
    }

    fn csv(&self) -> String {
        let (id, time, user, url) = (self.id, self.time(), self.user, &self.url);
        format!("{id},{time},u{user},{url},{},{}", self.status, self.ms)
    }

    fn json(&self) -> String {
        let user = format!("u{}", self.user);
        json!({"time": self.time(), "user": user, "url": self.url, "ms": self.ms}).to_string()
    }

    fn log(&self) -> String {
        let (user, day, clock, url) = (self.user, self.day, self.clock(), &self.url);
        let request = format!("\"GET {url} HTTP/1.1\" {} {}", self.status, self.ms);
        format!("192.0.2.1 - u{user} [{day}/Nov/2026:{clock} +0000] {request}")
    }
}

/// A question, and the function that computes its answer.
struct Question {
    line: &'static [&'static str],
    answer: fn(&[Visit]) -> String,
}

/// The first one has many maps, so that it runs when the faults come.
static QUESTIONS: [Question; 6] = [
    Question {
        line: &[
            "group-by",
            "access.log",
            "--format=log",
            "-pwhere=status == 500",
            "-pkey=hour(time),url",
            "-paggregate=count",
            "-porder-by=count desc, url, hour(time)",
            "-plimit=20",
        ],
        answer: most_errors,
    },
    Question {
        line: &[
            "group-by",
            "visits.jsonl",
            "--format=jsonl",
            "-pkey=date(time)",
            "-paggregate=users = distinct-count(user)",
            "-porder-by=date(time)",
        ],
        answer: users_of_each_day,
    },
    Question {
        line: &[
            "group-by",
            "visits.csv",
            "--format=csv",
            "-pkey=url",
            "-paggregate=ok = mean(ms) where status == 200",
            "-porder-by=url",
        ],
        answer: mean_times,
    },
    Question {
        line: &[
            "join",
            "visits.csv",
            "users.csv",
            "--format=csv",
            "-pleft=*visits.csv",
            "-pright=*users.csv",
            "-pleft-columns=user",
            "-porder-by=ms desc, id",
        ],
        answer: visits_with_cities,
    },
    Question {
        line: &[
            "sort",
            "visits.csv",
            "--format=csv",
            "-porder-by=ms desc, id",
            "-plimit=5",
            "-plimit-by=url",
        ],
        answer: slowest_of_each_url,
    },
    Question {
        line: &[
            "group-by",
            "visits.parquet",
            "--format=parquet",
            "-pkey=date(time)",
            "-paggregate=users = distinct-count(user)",
            "-porder-by=date(time)",
        ],
        answer: users_of_each_day,
    },
];

/// Returns the lines, each with its end.
fn text(header: &str, rows: impl IntoIterator<Item = String>) -> String {
    let mut text = format!("{header}\n");
    for row in rows {
        text.push_str(&row);
        text.push('\n');
    }
    text
}

fn most_errors(visits: &[Visit]) -> String {
    let mut counts = BTreeMap::<(&str, u32), u32>::new();
    for visit in visits.iter().filter(|visit| visit.status == 500) {
        *counts.entry((visit.url.as_str(), visit.hour)).or_default() += 1;
    }
    let mut groups: Vec<_> = counts.into_iter().collect();
    // This keeps the order by address and hour among equal counts.
    groups.sort_by_key(|(_, count)| Reverse(*count));
    let rows = groups.into_iter().take(20);
    let rows = rows.map(|((url, hour), count)| format!("{hour},{url},{count}"));
    text("hour(time),url,count", rows)
}

fn mean_times(visits: &[Visit]) -> String {
    let mut sums = BTreeMap::<&str, (u32, u32)>::new();
    for visit in visits.iter().filter(|visit| visit.status == 200) {
        let (sum, count) = sums.entry(&visit.url).or_default();
        *sum += visit.ms;
        *count += 1;
    }
    let mean = |(sum, count): (u32, u32)| f64::from(sum) / f64::from(count);
    let rows = sums.into_iter();
    text(
        "url,ok",
        rows.map(|(url, of)| format!("{url},{}", mean(of))),
    )
}

fn city(user: u32) -> String {
    format!("c{}", user % 7)
}

fn slowest_first(visit: &&Visit) -> (Reverse<u32>, u32) {
    (Reverse(visit.ms), visit.id)
}

fn visits_with_cities(visits: &[Visit]) -> String {
    let known = visits.iter().filter(|visit| visit.user < KNOWN_USERS);
    let mut known: Vec<&Visit> = known.collect();
    known.sort_by_key(slowest_first);
    let rows = known.into_iter().map(|visit| {
        let (id, time, user, url) = (visit.id, visit.time(), visit.user, &visit.url);
        let (status, ms, city) = (visit.status, visit.ms, city(user));
        format!("u{user},{id},{time},{url},{status},{ms},{city}")
    });
    text("user,id,time,url,status,ms,city", rows)
}

fn slowest_of_each_url(visits: &[Visit]) -> String {
    let mut groups = BTreeMap::<&str, Vec<&Visit>>::new();
    for visit in visits {
        groups.entry(&visit.url).or_default().push(visit);
    }
    let rows = groups.into_values().flat_map(|mut group| {
        group.sort_by_key(slowest_first);
        group.into_iter().take(5).map(Visit::csv)
    });
    text(COLUMNS, rows)
}

fn users_of_each_day(visits: &[Visit]) -> String {
    let mut days = BTreeMap::<String, BTreeSet<u32>>::new();
    for visit in visits {
        days.entry(visit.date()).or_default().insert(visit.user);
    }
    let rows = days.into_iter();
    let rows = rows.map(|(date, users)| format!("{date},{}", users.len()));
    text("date(time),users", rows)
}

/// Writes the visits in every format, and the table of users.
fn write_tables(cluster: &Cluster, visits: &[Visit]) {
    let users = (0..KNOWN_USERS).map(|user| format!("u{user},{}", city(user)));
    let lines = |line: fn(&Visit) -> String| {
        let lines = visits.iter().map(|visit| line(visit) + "\n");
        lines.collect::<String>()
    };
    for (name, content) in [
        ("visits.csv", text(COLUMNS, visits.iter().map(Visit::csv))),
        ("users.csv", text("user,city", users)),
        ("visits.jsonl", lines(Visit::json)),
        ("access.log", lines(Visit::log)),
    ] {
        fs::write(cluster.path(name), content).expect("the test owns it");
    }
    let sort = ["run", "sort", "visits.csv", "--format=csv", "-porder-by=id"];
    let parquet = ["--output-format=parquet", "--output=visits.parquet"];
    cluster.run(&[&sort[..], &parquet].concat());
}

#[test]
fn each_question_has_the_answer_that_the_test_computes() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    let visits: Vec<Visit> = (0..VISITS).map(Visit::new).collect();
    write_tables(&cluster, &visits);
    for question in &QUESTIONS {
        let shape = ["--reducers", "7", "--split-size", "8KiB"];
        let line = [&["run"][..], question.line, &shape].concat();
        let found = String::from_utf8(cluster.run(&line)).expect("tables are text");
        assert_eq!(found, (question.answer)(&visits), "{line:?}");
    }
}

#[test]
#[ignore = "slow"]
fn questions_have_one_answer_however_they_are_cut_and_whoever_dies() {
    let mut cluster = Cluster::start_with(SHAPE, &Extras::short_lease());
    let visits: Vec<Visit> = (0..VISITS).map(Visit::new).collect();
    write_tables(&cluster, &visits);
    let orders = [0, 1, 2].map(|worker| cluster.worker_orders(worker));
    for orders in &orders {
        orders.give(&[STOP]);
    }
    let mut jobs = Vec::new();
    for shape in &SHAPES {
        for question in &QUESTIONS {
            let line = [&["submit"][..], question.line, shape].concat();
            jobs.push((cluster.submit_line(&line), question, line));
        }
    }

    let (first, ..) = jobs.first().expect("there are questions");
    await_true("all workers stop", || {
        orders.iter().all(|orders| orders.is_struck("map-done"))
    });
    cluster.await_job(first, "maps under way", JobView::is_amid_maps);
    cluster.kill_worker(0);
    let kill = cluster.kill_leader();
    for orders in &orders {
        orders.withdraw();
    }
    cluster.await_other_leader(kill);

    let mut repeated = 0;
    for (id, question, line) in &jobs {
        let view = cluster.await_success(id);
        repeated += view.attempts("lost") + view.attempts("reruns_of_completed");
        let found = cluster.run(&["job", "output", id]);
        let found = String::from_utf8(found).expect("tables are text");
        assert_eq!(found, (question.answer)(&visits), "{line:?}");
        if id == first {
            assert_ended_after(&view, kill.at);
        }
    }
    assert!(repeated > 0, "the dead worker had nothing of these jobs");
    cluster.assert_serves_another_job();
}
