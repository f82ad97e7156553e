//! `vivat ui`: what its pages show, to whom, and that a user's text is shown as text and never run
//! as a script.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use crate::faults::{await_true, leader_of, others};
use crate::harness::{
    Cluster, Extras, LeaderKill, Process, Shape, Ui, command, describe, parse, web,
};

/// A name that would be a script if a page did not escape it.
const HOSTILE: &str = "<script>alert('1')</script>&\"";

fn submit(cluster: &Cluster, words: &[&str]) -> String {
    let output = cluster.vivat(&[&["submit", "--wait", "-o=json"], words].concat());
    let job = parse(&output)["job_id"].as_str().map(str::to_owned);
    job.unwrap_or_else(|| panic!("{}", describe(&output)))
}

/// Checks that the list of two jobs, of which one has failed, can be filtered and sorted.
fn check_list(ui: &Ui, failed: &str) {
    let jobs = ui.json("/jobs?format=json&state=failed");
    assert_eq!(
        (&jobs["matching"], &jobs["total"]),
        (&1.into(), &2.into()),
        "{jobs}"
    );
    assert_eq!(jobs["jobs"][0]["job_id"], failed);
    let (status, page) = web::get(&ui.address, "/jobs?state=done", None);
    assert_eq!(status, 400, "{page}");
    assert!(page.contains("state: it must be queued, "), "{page}");
    for column in [
        "submitted",
        "name",
        "state",
        "maps",
        "reduces",
        "program",
        "owner",
    ] {
        assert!(
            ui.page("/jobs").contains(&format!("sort={column}")),
            "{column}"
        );
        assert!(
            ui.page(&format!("/jobs?sort={column}"))
                .contains("1–2 of 2")
        );
    }
}

#[test]
fn pages_show_jobs_and_texts_of_users_stay_texts() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    let write = |name: &str, text: &str| fs::write(cluster.path(name), text).expect("ours");
    write("a.txt", "<b>bold</b> \u{1b}[31m word\n");
    let comment = format!("--comment={HOSTILE}");
    let name = format!("--name={HOSTILE}");
    let counted = submit(
        &cluster,
        &["sort", "a.txt", "--output=out", &name, &comment],
    );
    let fails = "-pmapper=sh -c 'printf \"<i>\\033[31mred</i>\\n\" >&2; exit 3'";
    let failed = submit(
        &cluster,
        &["exec", "a.txt", fails, "--output=no", "--max-attempts=1"],
    );

    let ui = Ui::start(&cluster);
    for path in [
        "/",
        "/jobs",
        "/data",
        &format!("/jobs/{counted}"),
        &format!("/jobs/{failed}"),
    ] {
        let page = ui.page(path);
        for never in ["<script>alert", "<b>bold", "<i>", "\u{1b}"] {
            assert!(!page.contains(never), "{path} has {never:?}: {page}");
        }
        assert!(page.contains("<h1>"), "{path}: {page}");
    }
    let page = ui.page(&format!("/jobs/{counted}"));
    for expected in [
        "&lt;script&gt;alert",
        "First lines of the result",
        "&lt;b&gt;bold&lt;/b&gt;",
        "<dd>sort</dd>",
        "As a job file",
        "map-0.1: accepted",
        "The parts of the result",
        "In a terminal: ",
    ] {
        assert!(page.contains(expected), "no {expected}: {page}");
    }
    assert!(
        ui.page(&format!("/jobs/{failed}"))
            .contains("&lt;i&gt;\\u{1b}[31mred")
    );
    let shown = cluster.vivat(&["job", "show", &failed]);
    assert!(describe(&shown).contains("<i>\\u{1b}[31mred"));

    check_list(&ui, &failed);
    assert_eq!(
        ui.json(&format!("/jobs/{counted}?format=json"))["name"],
        HOSTILE
    );
    assert_eq!(web::get(&ui.address, "/jobs/job-99", None).0, 404);

    let report = cluster.vivat(&["job", "report", &failed, "--html=report.html"]);
    assert!(report.status.success(), "{}", describe(&report));
    let report = fs::read_to_string(cluster.path("report.html")).expect("it was written");
    assert!(
        report.contains("&lt;i&gt;") && !report.contains("<script") && !report.contains("href="),
        "{report}"
    );
}

#[test]
fn pages_of_other_sites_get_nothing() {
    let cluster = Cluster::start(Shape {
        masters: 1,
        workers: 0,
        slots: 1,
    });
    let ui = Ui::start(&cluster);
    for header in [
        "Host: evil.example",
        "Host: 127.0.0.1\r\nOrigin: https://evil.example",
    ] {
        let mut stream = TcpStream::connect(&ui.address).expect("it listens");
        let request = format!("GET / HTTP/1.1\r\n{header}\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).expect("it reads");
        let mut first = String::new();
        BufReader::new(stream)
            .read_line(&mut first)
            .expect("it answers");
        assert!(first.contains("403"), "{header}: {first}");
    }
}

/// Kills a follower and then the leader, so that nobody can lead until the follower is back.
/// Returns the follower's seat.
pub fn kill_majority(cluster: &mut Cluster) -> (usize, LeaderKill) {
    let (leader, _) = leader_of(cluster);
    let follower = others(leader)[0];
    cluster.kill_master(follower);
    (follower, cluster.kill_leader())
}

/// Reads the events of an open page.
struct Events(BufReader<TcpStream>);

impl Events {
    fn open(ui: &Ui, page: &str) -> Self {
        let mut stream = TcpStream::connect(&ui.address).expect("it listens");
        let host = &ui.address;
        let request = format!("GET /live?page={page} HTTP/1.1\r\nHost: {host}\r\n\r\n");
        stream.write_all(request.as_bytes()).expect("it reads");
        let limit = Some(Duration::from_secs(60));
        stream.set_read_timeout(limit).expect("a limit above 0");
        Self(BufReader::new(stream))
    }

    /// Waits for an event with this name, and returns its text.
    fn next(&mut self, name: &str) -> String {
        let data = self.next_data(name);
        data.as_str().expect("a JSON text").to_owned()
    }

    /// Waits for an event with this name, and returns its data.
    fn next_data(&mut self, name: &str) -> Value {
        let wanted = format!("event: {name}");
        let mut is_next = false;
        loop {
            let mut line = String::new();
            let read = self.0.read_line(&mut line).expect("an event in time");
            assert!(read > 0, "the stream ended before {name}");
            let line = line.trim_end();
            if let (true, Some(data)) = (is_next, line.strip_prefix("data: ")) {
                return serde_json::from_str(data).expect("JSON");
            }
            is_next |= line == wanted;
        }
    }
}

#[test]
fn open_page_tells_that_the_leader_is_gone_and_goes_on_with_the_next_one() {
    let mut cluster = Cluster::start(Shape::THREE_MASTERS);
    let ui = Ui::start(&cluster);
    let mut events = Events::open(&ui, "/");
    assert!(events.next("page").contains(" leads in term "));
    let mut second = Events::open(&ui, "/");
    assert!(second.next("page").contains(" leads in term "));
    let (follower, kill) = kill_majority(&mut cluster);
    for viewer in [&mut events, &mut second] {
        assert!(viewer.next("banner").contains("No leader answers"));
    }
    cluster.restart_master(follower);
    cluster.await_other_leader(kill);
    for mut viewer in [events, second] {
        assert_eq!(viewer.next("banner"), "");
        assert!(viewer.next("page").contains(" leads in term "));
    }
}

/// Submits a job whose only map goes on until somebody cancels the job.
fn submit_endless(cluster: &Cluster, says: &str) -> String {
    fs::write(cluster.path("in.txt"), "one\n").expect("ours");
    let mapper = format!("-pmapper=cat; {says}; sleep 1000");
    let args = ["submit", "exec", "in.txt", "--output=out", "-pshell=true"];
    cluster.submit_line(&[&args[..], &[mapper.as_str()]].concat())
}

#[test]
fn open_page_gets_what_is_new_and_not_the_whole_page_again() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    let ui = Ui::start(&cluster);
    let mut events = Events::open(&ui, "/jobs");
    let page = events.next("page");
    assert!(
        page.contains("There are no jobs yet") && page.contains("Reset"),
        "{page}"
    );
    let job = submit_endless(&cluster, "true");
    // Something else on the page may change before.
    await_true("the new job", || {
        let change = events.next_data("change").to_string();
        assert!(!change.contains("Reset"), "{change}");
        change.contains(&job)
    });
    cluster.run(&["job", "cancel", &job]);
}

#[test]
fn log_of_an_attempt_can_be_read_while_it_runs() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    let ui = Ui::start(&cluster);
    let job = submit_endless(&cluster, "echo '<i>half</i> done' >&2");
    let attempt = format!("/attempts/{job}.0.0.map-0.1");
    let page = cluster.poll(
        "the log so far",
        || Some(web::get(&ui.address, &attempt, None)),
        |(status, page)| *status == 200 && page.contains("done"),
    );
    assert!(page.1.contains("&lt;i&gt;half&lt;/i&gt; done"), "{page:?}");
    let file = ui.page(&format!("{attempt}?download=log"));
    assert!(file.contains("<i>half</i> done\n"), "{file}");
    assert!(ui.page(&format!("/jobs/{job}")).contains(&attempt));
    let logs = describe(&cluster.vivat(&["job", "logs", &job, "--task=map-0"]));
    assert!(logs.contains("<i>half</i> done\n(it goes on)\n"), "{logs}");
    cluster.run(&["job", "cancel", &job]);
}

#[test]
fn page_of_a_job_adds_later_logs_to_those_that_it_knows() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    fs::write(cluster.path("a.txt"), "one\n").expect("ours");
    let fails = ["exec", "a.txt", "-pshell=true", "-pmapper=exit 3"];
    let more = ["--output=no", "--max-attempts=1"];
    let job = submit(&cluster, &[&fails[..], &more].concat());
    let ui = Ui::start(&cluster);
    let logs = || {
        let page = ui.page(&format!("/jobs/{job}"));
        page.matches("\">map-0.").count()
    };
    assert_eq!(logs(), 1);
    let retried = cluster.vivat(&["job", "retry", &job, "--wait"]);
    assert_eq!(retried.status.code(), Some(1), "{}", describe(&retried));
    assert_eq!(logs(), 2);
}

#[test]
fn pages_for_other_machines_are_encrypted_and_need_the_password() {
    let cluster = Cluster::start(Shape {
        masters: 1,
        workers: 0,
        slots: 1,
    });
    let ui = Ui::listening(&cluster, "0.0.0.0:0");
    let (_host, port) = ui.address.rsplit_once(':').expect("HOST:PORT");
    let address = format!("127.0.0.1:{port}");
    let ask = |password: &str| {
        let pair = STANDARD.encode(format!("vivat:{password}"));
        let request = format!(
            "GET / HTTP/1.1\r\nHost: {address}\r\nAuthorization: Basic {pair}\r\n\
             Connection: close\r\n\r\n"
        );
        web::ask_as_stranger(&address, &request)
    };
    let refused = ask("correct horse battery staple");
    assert!(refused.starts_with("HTTP/1.1 401 "), "{refused}");
    let answered = ask(ui.password.as_deref().expect("it made one"));
    assert!(answered.starts_with("HTTP/1.1 200 "), "{answered}");
    assert!(answered.contains(" leads in term "), "{answered}");
}

#[test]
fn run_with_a_page_shows_its_job_meanwhile() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    fs::write(cluster.path("in.txt"), "one\n").expect("ours");
    let mut run = command(cluster.dir());
    run.args(["run", "exec", "in.txt", "-pshell=true", "--output=out"]);
    run.args(["-pmapper=cat; sleep 1000", "--ui"]);
    run.args(["--cluster", &cluster.addresses()]);
    let mut process = Process::spawn("run", run, &cluster.path("run.log"));
    let address = cluster.poll(
        "the command says where the page is",
        || Ui::address_in(&process.log()),
        |_| true,
    );
    cluster.poll(
        "its job is on the page",
        || Some(web::get(&address, "/jobs?state=running", None)),
        |(status, page)| *status == 200 && page.contains("1–1 of 1"),
    );
    let jobs = cluster.jobs();
    cluster.run(&["job", "cancel", &jobs[0]]);
    let ended = process.await_end(Duration::from_secs(60));
    assert_eq!(ended.code(), Some(7), "{}", process.log_tail());
}

#[test]
fn dev_with_a_page_shows_its_cluster() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut dev = command(dir.path());
    dev.args(["dev", "--masters=1", "--workers=1", "--port=0", "--ui"]);
    let mut dev = Process::spawn("dev", dev, &dir.path().join("dev.log"));
    let mut address = None;
    await_true("dev says where the page is", || {
        assert!(dev.exit_status().is_none(), "{}", dev.log_tail());
        address = Ui::address_in(&dev.log());
        address.is_some()
    });
    let address = address.expect("awaited just now");
    await_true("the page shows the leader", || {
        let (status, page) = web::get(&address, "/", None);
        status == 200 && page.contains(" leads in term ")
    });
    dev.terminate();
    dev.await_end(Duration::from_secs(60));
}

#[test]
fn copy_under_way_is_on_the_pages_and_in_the_lists() {
    let mut cluster = Cluster::start(Shape {
        masters: 1,
        workers: 1,
        slots: 1,
    });
    cluster.write_words("words.txt", 8 * 1024 * 1024, 31);
    cluster.run(&["data", "put", "words", "words.txt"]);
    let ui = Ui::start(&cluster);
    let page = ui.page("/data");
    assert!(page.contains("; being made now: 0"), "{page}");
    let listed = describe(&cluster.vivat(&["data", "ls"]));
    assert!(listed.contains("missing copies: 1 ("), "{listed}");
    assert!(listed.contains("need other workers with room"), "{listed}");

    // At this rate the copy takes minutes.
    let slow = cluster.add_worker_with(&["--bandwidth=64KiB"]);
    let expected = [
        "Missing copies: 1 (",
        "; being made now: 1",
        "worker-0 (worker-1)",
        "worker-1 (worker-2)",
    ];
    cluster.poll(
        "the copy is on the page",
        || Some(ui.page("/data")),
        |page| expected.iter().all(|it| page.contains(it)),
    );
    let route = "being copied from worker-0 (worker-1) to worker-1 (worker-2)";
    let tells = |text: &String| text.contains(route);
    let of_dataset = || Some(ui.page("/data/words"));
    cluster.poll("the copy is on the dataset's page", of_dataset, tells);
    for command in [&["data", "ls"][..], &["data", "where", "words"]] {
        let printed = || Some(describe(&cluster.vivat(command)));
        cluster.poll("the command tells the copy", printed, tells);
    }
    for (command, field) in [
        (&["data", "ls", "-o=json"][..], "/0/copying/0"),
        (&["data", "where", "words", "-o=json"][..], "/0/copying"),
    ] {
        let copy = cluster.poll(
            "the command tells programs of the copy",
            || parse(&cluster.vivat(command)).pointer(field).cloned(),
            Value::is_object,
        );
        assert_eq!(copy["from_name"], "worker-0", "{copy}");
        assert_eq!(copy["to_name"], "worker-1", "{copy}");
    }

    cluster.kill_worker(slow);
    cluster.add_worker();
    cluster.poll(
        "another worker gets the copy",
        || Some(ui.page("/data")),
        |page| !page.contains("Missing copies"),
    );
}

#[test]
fn five_questions_are_answered_by_a_page_and_by_a_command() {
    let mut cluster = Cluster::start_with(Shape::THREE_MASTERS, &Extras::short_lease());
    fs::write(cluster.path("a.txt"), "a needle\n").expect("ours");
    let job = submit(
        &cluster,
        &["grep", "a.txt", "-ppattern=needle", "--output=out"],
    );
    let ui = Ui::start(&cluster);
    let both = |page: &str, command: &[&str], answers: &[&str]| {
        let page = ui.page(page);
        let printed = describe(&cluster.vivat(command));
        for answer in answers {
            assert!(page.contains(answer), "no {answer}: {page}");
            assert!(printed.contains(answer), "no {answer}: {printed}");
        }
    };
    let of_job = format!("/jobs/{job}");
    both(&of_job, &["job", "show", &job], &["a.txt", "needle"]);
    let slowest = ["job", "timeline", &job, "--slowest=10"];
    both(&of_job, &slowest, &[&format!("{job}.0.0.map-0")]);
    cluster.kill_worker(1);
    cluster.await_status("a lost worker", |status| status.workers_lost() == 1);
    let nodes = parse(&cluster.vivat(&["node", "list", "-o=json"]));
    let nodes = nodes.as_array().expect("a list");
    let lost = nodes.iter().find(|node| node["state"] == "lost");
    let lost = lost.expect("awaited just now");
    let text = |field: &str| lost[field].as_str().expect("a text").to_owned();
    let told = [text("worker_id"), text("name"), text("reason")];
    let told = told.iter().map(String::as_str);
    let page = ui.page("/");
    let printed = describe(&cluster.vivat(&["node", "list"]));
    for answer in told.chain([" ago: "]) {
        assert!(page.contains(answer), "no {answer}: {page}");
        assert!(printed.contains(answer), "no {answer}: {printed}");
    }
    let _killed = kill_majority(&mut cluster);
    cluster.await_status("one master, which does not lead", |status| {
        status.leader().is_none() && status.masters_reachable() == 1
    });
    let alone = "1 of 3 masters answer, and 2 must";
    let printed = describe(&cluster.vivat(&["cluster", "status"]));
    assert!(printed.contains(alone), "{printed}");
    let page = ui.page("/");
    assert!(page.contains(alone), "{page}");
}
