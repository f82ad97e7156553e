//! A job waits for a web server or a store that is away, and sends it few requests meanwhile.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use vivat_testkit::moto::{Moto, create_bucket};
use vivat_testkit::store_front::{Refusal, StoreFront};

use crate::each::write;
use crate::each_cluster::run;
use crate::faults::await_true;
use crate::harness::{Cluster, Extras, Shape, describe};

const LINE: &str = "boat rope sail\n";
const LINES: usize = 4_000;
const ALWAYS: u32 = u32::MAX;

/// Serves one page, unless it answers 503.
#[derive(Default)]
struct Server {
    /// How many more requests it serves.
    to_serve: AtomicU32,
    /// How many it refuses after those. Then it serves all.
    to_refuse: AtomicU32,
    refused: AtomicU32,
}

/// Counts down. Returns false at zero.
fn take(count: &AtomicU32) -> bool {
    let less = |count: u32| count.checked_sub(1);
    count
        .try_update(Ordering::Relaxed, Ordering::Relaxed, less)
        .is_ok()
}

impl Server {
    /// Returns the server, and the URL of its page.
    fn start() -> (Arc<Self>, String) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("there are ports");
        let address = listener.local_addr().expect("it listens");
        let server = Arc::new(Self::default());
        let shared = server.clone();
        thread::spawn(move || {
            for stream in listener.incoming() {
                let server = shared.clone();
                thread::spawn(move || server.answer(&stream.ok()?));
            }
        });
        (server, format!("http://{address}/words.txt"))
    }

    fn go_away(&self, after: u32, requests: u32) {
        self.to_serve.store(after, Ordering::Relaxed);
        self.to_refuse.store(requests, Ordering::Relaxed);
    }

    fn come_back(&self) {
        self.go_away(0, 0);
    }

    fn refused(&self) -> u32 {
        self.refused.load(Ordering::Relaxed)
    }

    /// Answers one request. Errors are ignored, because the client may be gone.
    fn answer(&self, mut stream: &TcpStream) -> Option<()> {
        let page = LINE.repeat(LINES);
        let (mut status, mut body) = ("200 OK".to_owned(), page.as_str());
        for line in BufReader::new(stream).lines() {
            let line = line.ok()?.to_ascii_lowercase();
            if line.is_empty() {
                break;
            }
            if let Some(range) = line.strip_prefix("range: bytes=") {
                let (first, last) = range.split_once('-')?;
                let (first, last): (usize, usize) = (first.parse().ok()?, last.parse().ok()?);
                let size = page.len();
                status = format!("206 Partial\r\nContent-Range: bytes {first}-{last}/{size}");
                body = page.get(first..=last)?;
            }
        }
        if !take(&self.to_serve) && take(&self.to_refuse) {
            self.refused.fetch_add(1, Ordering::Relaxed);
            (status, body) = ("503 Busy".to_owned(), "");
        }
        let answer = format!(
            "HTTP/1.1 {status}\r\nETag: \"one\"\r\nContent-Length: {}\r\n\
             Connection: close\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(answer.as_bytes()).ok()
    }
}

fn start_cluster() -> Cluster {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    cluster.await_status("the newest level", |status| {
        status.level() == crate::upgrade::LEVEL
    });
    cluster
}

/// Submits a job of about thirty maps that one failure would end, and waits until it waits.
fn submit_into_outage(cluster: &Cluster, server: &Server, url: &str) -> String {
    server.go_away(12, ALWAYS);
    let flags = ["--split-size=2000", "--reducers=1", "--max-attempts=1"];
    let line = [&["submit", "word-count", url, "--output=out"][..], &flags].concat();
    let job = cluster.submit_line(&line);
    cluster.await_job(&job, "the wait for the store", |_| {
        describe(&cluster.vivat(&["job", "why", &job])).contains("WAITING_FOR_STORE")
    });
    job
}

fn assert_succeeds(cluster: &Cluster, job: &str) {
    assert_eq!(cluster.await_success(job).attempts("failed"), 0);
    let counts = format!("boat\t{LINES}\nrope\t{LINES}\nsail\t{LINES}\n");
    assert_eq!(cluster.run(&["job", "output", job]), counts.as_bytes());
}

#[test]
fn job_waits_for_a_busy_server_unless_it_is_told_not_to() {
    let (cluster, (server, url)) = (start_cluster(), Server::start());
    let job = submit_into_outage(&cluster, &server, &url);
    let hasty = cluster.vivat(&["run", "word-count", &url, "--outage-wait=0"]);
    let said = describe(&hasty);
    assert_eq!(hasty.status.code(), Some(1), "{said}");
    let is_explained = said.contains("was away") && said.contains("--outage-wait");
    assert!(is_explained && !said.contains("credentials"), "{said}");

    server.come_back();
    assert_succeeds(&cluster, &job);
    // Without the wait, each of twenty maps would have sent eight.
    let refused = server.refused();
    assert!((6..120).contains(&refused), "{refused} requests");
}

#[test]
#[ignore = "slow"]
fn long_outage_costs_a_job_few_requests() {
    const OUTAGE: Duration = Duration::from_secs(90);
    let (cluster, (server, url)) = (start_cluster(), Server::start());
    let job = submit_into_outage(&cluster, &server, &url);
    // The time of the outage is what is tested.
    thread::sleep(Duration::from_secs(30));
    let (before, began) = (server.refused(), Instant::now());
    cluster.await_job(&job, "the end of the outage", |_| began.elapsed() > OUTAGE);
    let later = server.refused() - before;
    // At most five tries fit into that time.
    assert!((1..=30).contains(&later), "{later} requests");

    server.come_back();
    assert_succeeds(&cluster, &job);
}

#[test]
#[ignore = "slow"]
fn put_waits_for_a_busy_server_and_says_so() {
    let (cluster, (server, url)) = (start_cluster(), Server::start());
    server.go_away(0, ALWAYS);
    let late = cluster.vivat(&["data", "put", "words", &url, "--outage-wait=1s"]);
    let said = describe(&late);
    assert!(said.contains(" times; waited "), "{said}");

    server.go_away(1, 9);
    let put = cluster.vivat(&["data", "put", "words", &url]);
    let said = describe(&put);
    assert!(put.status.success(), "{said}");
    assert!(said.contains("waiting for http://127.0.0.1:"), "{said}");
    let page = LINE.repeat(LINES);
    assert_eq!(cluster.run(&["data", "cat", "words"]), page.as_bytes());
}

#[test]
#[ignore = "slow"]
fn tries_of_a_store_that_is_away_do_not_run_the_commands_again() {
    let Some(moto) = Moto::start() else {
        return;
    };
    create_bucket(moto.port(), "lake");
    let front = StoreFront::start(moto.port()).expect("loopback has a free port");
    let mut launcher = vec!["env".to_owned()];
    for (name, value) in Moto::environment(front.port(), "secret") {
        launcher.push(format!("{name}={value}"));
    }
    let extras = Extras {
        worker_args: vec!["--sandbox=off".to_owned()],
        worker_launchers: vec![launcher],
        ..Extras::default()
    };
    let shape = Shape {
        workers: 1,
        ..Shape::ONE_MASTER
    };
    let cluster = Cluster::start_with(shape, &extras);

    // The command ends only after the store has gone.
    let dir = cluster.dir().display();
    let script = format!(
        "echo $1 >>{dir}/calls; while [ -d {dir} -a ! -e {dir}/go ]; do sleep 0.1; done; cat $1"
    );
    write(cluster.dir(), "copy.sh", script);
    write(cluster.dir(), "in/a", "ant");
    let line = "each in --output s3://lake/out --stdout {name} --detach -- sh copy.sh {}";
    let job = String::from_utf8(run(&cluster, line, 0).stdout).expect("ids are text");
    let job = job.trim_end();
    let calls =
        || std::fs::read_to_string(cluster.path("calls")).map_or(0, |text| text.lines().count());
    await_true("the command runs", || calls() == 1);
    let refusing = front.refuse(Refusal::Busy);
    write(cluster.dir(), "go", "");

    // The job does not count attempts that it has taken back, so only the log has the tries.
    await_true("the second try has failed", || {
        let log = std::fs::read_to_string(cluster.path("worker-0.log"));
        log.is_ok_and(|log| log.contains("reduce-0.3"))
    });
    assert_eq!(calls(), 1);
    drop(refusing);
    assert_eq!(cluster.await_success(job).attempts("failed"), 0);
    assert_eq!(calls(), 2);
}
