//! `--notify` reports the end of a job at least once, and always with the same event id.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::Duration;

use serde_json::Value;

use crate::each::write;
use crate::each_cluster::run;
use crate::exec_contained::has_landlock;
use crate::harness::{Cluster, Extras, Job, Shape};

/// On a busy machine this is enough for an election, the grant of the attempt, and the report.
const TOLD_WITHIN: Duration = Duration::from_secs(60);

/// A listener that receives every event. It ends with the test's process.
struct Listener {
    url: String,
    events: Receiver<Value>,
}

impl Listener {
    /// Starts a listener that answers the first events with these statuses.
    fn start(answers: &'static [&'static str]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("loopback has ports");
        let address = listener.local_addr().expect("it is bound");
        let (sender, events) = channel();
        thread::spawn(move || {
            for (count, stream) in listener.incoming().flatten().enumerate() {
                take(stream, answers.get(count).unwrap_or(&"204 Fine"), &sender);
            }
        });
        Self {
            url: format!("http://{address}/hook"),
            events,
        }
    }

    fn next(&self) -> Value {
        let event = self.events.recv_timeout(TOLD_WITHIN);
        event.unwrap_or_else(|error| panic!("no event arrived: {error}"))
    }
}

/// Reads one POST request and answers it.
fn take(stream: TcpStream, status: &str, events: &Sender<Value>) {
    let mut reader = BufReader::new(stream);
    let mut length = 0;
    loop {
        let mut line = String::new();
        match reader.read_line(&mut line) {
            Ok(0) | Err(_) => return,
            Ok(_) if line == "\r\n" => break,
            Ok(_) => {}
        }
        if let Some((name, value)) = line.split_once(':')
            && name.eq_ignore_ascii_case("content-length")
        {
            length = value.trim().parse().unwrap_or(0);
        }
    }
    let mut body = vec![0; length];
    if reader.read_exact(&mut body).is_err() {
        return;
    }
    let answer = format!(
        "HTTP/1.1 {status}\r\nlocation: /moved\r\ncontent-length: 0\r\nconnection: close\r\n\r\n"
    );
    let _gone = reader.into_inner().write_all(answer.as_bytes());
    if let Ok(event) = serde_json::from_slice(&body) {
        let _over = events.send(event);
    }
}

fn job() -> Job {
    Job {
        input: "words.txt".to_owned(),
        output: "out".to_owned(),
        split_bytes: 16 * 1024,
        reducers: 2,
        key: None,
    }
}

#[test]
fn end_of_a_job_is_reported_under_one_id_although_the_leader_dies() {
    let listener = Listener::start(&["503 Busy", "301 Moved"]);
    let mut cluster = Cluster::start(Shape::THREE_MASTERS);
    cluster.write_words("words.txt", 256 * 1024, 3);
    let id = cluster.submit_with(&job(), &["--notify", &listener.url, "--name", "told"]);
    cluster.await_success(&id);
    // The first report is refused, and then a new leader takes over, which knows of it from
    // the log.
    let refused = listener.next();
    // A client that followed the redirect would send a request without the event to the new
    // address.
    let redirected = listener.next();
    assert_eq!(redirected["event_id"], refused["event_id"], "{redirected}");
    let kill = cluster.kill_leader();
    cluster.await_other_leader(kill);
    let told = listener.next();
    assert_eq!(told["event_id"], refused["event_id"], "{told} {refused}");
    assert_eq!(told["job_id"], id.as_str(), "{told}");
    assert_eq!(told["name"], "told", "{told}");
    assert_eq!(told["state"], "succeeded", "{told}");
    assert!(told["at"].as_u64().is_some_and(|at| at > 0), "{told}");
    let view = cluster.poll(
        "the delivery in the log",
        || cluster.show(&id),
        |view| view.0["notify"]["state"] == "delivered",
    );
    assert!(view.0["notify"]["tries"].as_u64() >= Some(3), "{}", view.0);
    cluster.assert_serves_another_job();
}

#[test]
fn job_that_has_left_out_inputs_is_not_reported_as_a_success() {
    let listener = Listener::start(&[]);
    let cluster = Cluster::start(Shape::ONE_MASTER);
    write(cluster.dir(), "in/a", "fine\n");
    for (second, exit, state, failed) in [("fine\n", 0, "succeeded", 0), ("bad\n", 8, "partial", 1)]
    {
        write(cluster.dir(), "in/b", second);
        let flags = format!("--keep-going --max-attempts 1 --notify {}", listener.url);
        run(&cluster, &format!("each in {flags} -- grep fine"), exit);
        let told = listener.next();
        assert_eq!(told["state"], state, "{told}");
        assert_eq!(told["failed_inputs"], failed, "{told}");
    }
}

/// Bash can open a connection without another program. The event says whether the command could
/// read the worker's key or environment, or write to its disk.
const TELLS: &str = r#"own=none; head -c 1 "$KEY" > taken 2> /dev/null && [ -s taken ] && own=key
    env | grep -q VIVAT_IDENTITY && own=environment
    (echo x > "$OUTSIDE") 2> /dev/null && own=disk
    body="{\"state\":\"$VIVAT_JOB_STATE\",\"own\":\"$own\",\"event\":$(cat)}"
    exec 3<> "/dev/tcp/$TO"
    printf 'POST / HTTP/1.1\r\ncontent-length: %s\r\n\r\n%s' "${#body}" "$body" >&3
    cat <&3 > /dev/null"#;

/// The submitter chooses the command, so it may learn of the job's end, but must have no
/// access to what belongs to the worker.
#[test]
fn command_gets_the_event_and_no_access_to_the_worker() {
    if !std::path::Path::new("/bin/bash").exists() {
        vivat_testkit::skip("there is no /bin/bash to connect with");
        return;
    }
    let listener = Listener::start(&[]);
    let extras = Extras {
        worker_args: vec!["--command-network=on".to_owned()],
        ..Extras::default()
    };
    let cluster = Cluster::start_with(Shape::ONE_MASTER, &extras);
    cluster.write_words("words.txt", 64 * 1024, 3);
    let to = listener.url.replace("http://", "").replace("/hook", "");
    let script = TELLS
        .replace(
            "$KEY",
            &cluster.path("worker-0/identity.pem").to_string_lossy(),
        )
        .replace("$OUTSIDE", &cluster.path("outside").to_string_lossy())
        .replace("$TO", &to.replace(':', "/"));
    let line = format!("/bin/bash -c '{}'", script.replace('\'', r"'\''"));
    let id = cluster.submit_with(&job(), &["--notify", &line]);
    cluster.await_success(&id);
    let told = listener.next();
    assert_eq!(told["state"], "succeeded", "{told}");
    assert_eq!(told["event"]["job_id"], id.as_str(), "{told}");
    if has_landlock(&cluster) {
        assert_eq!(told["own"], "none", "{told}");
        assert!(!cluster.path("outside").exists());
    }
    cluster.poll(
        "the delivery in the log",
        || cluster.show(&id),
        |view| view.0["notify"]["state"] == "delivered",
    );
}

#[test]
fn command_without_a_network_is_refused_and_the_job_says_so() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    cluster.write_words("words.txt", 64 * 1024, 3);
    let id = cluster.submit_with(&job(), &["--notify", "/bin/cat"]);
    cluster.await_success(&id);
    cluster.poll(
        "a refusal",
        || cluster.show(&id),
        |view| {
            view.0["notify"]
                .to_string()
                .contains("worker does not allow it")
        },
    );
}
