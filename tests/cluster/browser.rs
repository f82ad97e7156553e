//! The pages in a real browser: Chromium without a window, if there is one.
//!
//! The browser is controlled through two pipes, which it reads and writes as its files 3 and 4.
//! Each message is JSON and ends with a zero byte.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::{Cluster, Process, Shape, Ui};
use crate::pages::kill_majority;

/// Names of the browser.
const BROWSERS: [&str; 3] = ["chromium", "chromium-browser", "google-chrome"];
/// How soon the banner must appear, and how soon the page must be live again.
const SOON: Duration = Duration::from_secs(1);
/// Additional time, because the machine may be busy with other tests.
const SLACK: Duration = Duration::from_secs(4);
const DEADLINE: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(25);

/// A page in the browser.
struct Browser {
    _process: Process,
    requests: File,
    answers: BufReader<File>,
    session: String,
    last: u64,
}

impl Browser {
    /// Opens a page. Returns `None` and prints the reason if there is no browser.
    fn open(cluster: &Cluster, url: &str) -> Option<Self> {
        let runs = |name: &&str| Command::new(name).arg("--version").output().is_ok();
        let Some(name) = BROWSERS.into_iter().find(runs) else {
            vivat_testkit::skip("there is no Chromium");
            return None;
        };
        let pipes = ["requests", "answers"].map(|name| cluster.path(name));
        let made = Command::new("mkfifo").args(&pipes).status();
        assert!(made.is_ok_and(|made| made.success()), "no pipes");
        let [requests, answers] = &pipes;
        let mut run = Command::new("sh");
        run.arg("-c")
            .arg(
                "exec \"$0\" --headless --no-sandbox --disable-gpu --remote-debugging-pipe \
                  --user-data-dir=\"$3\" about:blank 3<\"$1\" 4>\"$2\"",
            )
            .args([name.as_ref(), requests.as_os_str(), answers.as_os_str()])
            .arg(cluster.path("profile"));
        let process = Process::spawn("browser", run, &cluster.path("browser.log"));
        // Each waits until the other end is open.
        let requests = File::options().write(true).open(requests).expect("a pipe");
        let answers = File::open(answers).expect("a pipe");
        let mut browser = Self {
            _process: process,
            requests,
            answers: BufReader::new(answers),
            session: String::new(),
            last: 0,
        };
        let target = browser.ask("Target.createTarget", json!({"url": url}));
        let attach = json!({"targetId": target["targetId"], "flatten": true});
        let session = browser.ask("Target.attachToTarget", attach);
        browser.session = session["sessionId"].as_str().expect("a text").to_owned();
        Some(browser)
    }

    /// Sends a request, and returns its result.
    fn ask(&mut self, method: &str, parameters: Value) -> Value {
        self.last += 1;
        let mut request = json!({"id": self.last, "method": method, "params": parameters});
        if !self.session.is_empty() {
            request["sessionId"] = json!(self.session);
        }
        let text = format!("{request}\0");
        self.requests.write_all(text.as_bytes()).expect("it reads");
        loop {
            let mut answer = Vec::new();
            let read = self.answers.read_until(0, &mut answer);
            assert!(read.expect("it answers") > 0, "the browser ended");
            answer.pop();
            let answer: Value = serde_json::from_slice(&answer).expect("JSON");
            if answer["id"] == self.last {
                assert!(answer["error"].is_null(), "{method}: {answer}");
                return answer["result"].clone();
            }
        }
    }

    /// Returns the value of an expression in the page.
    fn value(&mut self, expression: &str) -> Value {
        let asked = json!({"expression": expression, "returnByValue": true});
        self.ask("Runtime.evaluate", asked)["result"]["value"].clone()
    }

    /// Waits until an expression is true, and returns how long that took.
    fn await_true(&mut self, expression: &str) -> Duration {
        let began = Instant::now();
        while self.value(expression) != Value::Bool(true) {
            assert!(
                began.elapsed() < DEADLINE,
                "{expression} did not become true: {}",
                self.value("document.body.innerText")
            );
            thread::sleep(POLL);
        }
        began.elapsed()
    }
}

#[test]
fn open_page_of_a_large_job_survives_its_leader_in_a_browser() {
    let mut cluster = Cluster::start(Shape::THREE_MASTERS);
    let lines = "a line\n".repeat(10_000);
    fs::write(cluster.path("lines.txt"), lines).expect("the test owns it");
    let job = cluster.submit_line(&[
        "submit",
        "exec",
        "lines.txt",
        "-pmapper=sleep 0.05",
        "--split-size=7",
        "--output=out",
    ]);
    cluster.await_job(&job, "its maps run", |job| job.map("completed") > 0);
    let ui = Ui::start(&cluster);
    let Some(mut browser) = Browser::open(&cluster, &format!("http://{}/jobs/{job}", ui.address))
    else {
        return;
    };
    browser.await_true("document.querySelector('h1')?.innerText.startsWith('job-') ?? false");
    assert!(
        browser
            .value("document.body.innerText")
            .as_str()
            .is_some_and(|text| { text.contains("of 10,000") })
    );
    assert_eq!(
        browser.value("document.getElementById('banner').hidden"),
        true
    );

    let (follower, kill) = kill_majority(&mut cluster);
    let told_after = browser.await_true("!document.getElementById('banner').hidden");
    assert!(told_after < SOON + SLACK, "{told_after:?}");
    cluster.restart_master(follower);
    cluster.await_other_leader(kill);
    let live_after = browser.await_true("document.getElementById('banner').hidden");
    assert!(live_after < SOON + SLACK, "{live_after:?}");
    eprintln!("banner after {told_after:?}, live {live_after:?} after the next leader was seen");
    cluster.vivat(&["job", "cancel", &job]);
}

#[test]
fn links_lead_through_all_pages_and_each_fits_a_phone() {
    let cluster = Cluster::start(Shape {
        masters: 1,
        workers: 1,
        slots: 1,
    });
    fs::write(cluster.path("a.csv"), "city,n\nOslo,1\nRome,2\n").unwrap();
    cluster.run(&["sql", "select * from 'a.csv'", "--output=vivat://cities"]);
    let job = cluster.submit_line(&["submit", "exec", "a.csv", "-pmapper=sleep 1000"]);
    cluster.await_job(&job, "its map runs", |job| job.map("running") > 0);
    let ui = Ui::start(&cluster);
    let Some(mut browser) = Browser::open(&cluster, &format!("http://{}/data", ui.address)) else {
        return;
    };
    let phone = json!({"width": 390, "height": 800, "deviceScaleFactor": 1, "mobile": false});
    browser.ask("Emulation.setDeviceMetricsOverride", phone);
    for (link, place, text) in [
        ("a.brand", ".verdict", "All is well"),
        ("a[href^='/workers/']", ".card a.id", "job-2.0.0.map-0.1"),
        ("a[href='/jobs']", "h1", "Jobs"),
        (
            "a[href='/jobs/job-1']",
            "[aria-label^='First rows'] td",
            "Oslo",
        ),
        ("a[href*='sort=input']", "th[aria-sort]", "Input"),
        ("a[href$=replay]", "h1", "after"),
    ] {
        browser.await_true(&format!("!!document.querySelector({link:?})"));
        browser.value(&format!("document.querySelector({link:?}).click()"));
        browser.await_true(&format!(
            "document.querySelector({place:?})?.innerText.includes({text:?})"
        ));
        browser.await_true("document.documentElement.scrollWidth <= 390");
        browser.await_true(
            "[...document.querySelectorAll('.timeline :is(rect, text)')]\
             .every(shape => shape.getBoundingClientRect().right <= 390)",
        );
    }
}

#[test]
fn open_list_of_schedules_gets_a_mark_for_each_run_that_leads_to_its_job() {
    let cluster = Cluster::start(Shape {
        masters: 1,
        workers: 1,
        slots: 1,
    });
    fs::write(cluster.path("2020.txt"), "a word\n").unwrap();
    let put = ["schedule", "put", "words", "--cron=0 0 29 2 *", "--"];
    cluster.run(&[&put[..], &["submit", "word-count", "{due:%Y}.txt"]].concat());
    let ui = Ui::start(&cluster);
    let url = format!("http://{}/schedules", ui.address);
    let Some(mut browser) = Browser::open(&cluster, &url) else {
        return;
    };
    let phone = json!({"width": 390, "height": 800, "deviceScaleFactor": 1, "mobile": false});
    browser.ask("Emulation.setDeviceMetricsOverride", phone);
    browser.await_true("document.querySelector('time')?.dateTime.endsWith('-02-29T00:00:00Z')");

    cluster.run(&["schedule", "run", "words", "--due=2020-02-29", "--wait"]);
    cluster.run(&["schedule", "run", "words", "--due=2024-02-29"]);
    let marks = "[...document.querySelectorAll('.mark')]";
    browser.await_true(&format!(
        "{marks}.map(mark => mark.innerText).join('') == '✓×'"
    ));
    let colours = browser.value(&format!(
        "{marks}.map(mark => getComputedStyle(mark).color)"
    ));
    assert_ne!(colours[0], colours[1]);

    for (link, text) in [
        (".mark.failed", "by the schedule words, due 2024-02-29"),
        ("a.brand", "Schedule words: 2024-02-29T00:00:00Z failed"),
        ("a[href='/schedules/words']", "{due:%Y}.txt"),
    ] {
        browser.await_true("document.documentElement.scrollWidth <= 390");
        browser.value(&format!("document.querySelector({link:?}).click()"));
        browser.await_true(&format!("document.body?.innerText.includes({text:?})"));
    }
}
