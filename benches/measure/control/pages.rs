//! The pages of `vivat ui` with a long history and a large job: how soon they are there, how large
//! they are, and what ten open ones cost the leader.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{Shutdown, TcpStream};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::runtime::Builder;
use tokio::task::JoinSet;
use vivat_shared::job::{InputPattern, JobSpec, OutputLocation, StepSpec, Visibility};

use super::million::await_maps;
use super::{median, processor_time, submit, submit_noops, verdict, write_lines};
use crate::figures::ms;
use crate::harness::{Cluster, Extras, Shape, Ui};
use crate::options::Options;
use crate::scale::Scaled;

/// Jobs in the history.
const JOBS: Scaled<usize> = Scaled::new(10_000, 40);
/// How many of them are submitted at once.
const AT_ONCE: usize = 32;
/// Tasks of the large job.
const TASKS: Scaled<usize> = Scaled::new(1_000_000, 30_000);
/// Tasks of it that are left when its workers end.
const TASKS_LEFT: Scaled<u64> = Scaled::new(50_000, 29_500);
const WORKERS: usize = 2;
/// Tasks of the job that runs while the pages are open. They must last for all rounds. With fewer
/// than a thousand files, each file is a task.
const BUSY_TASKS: usize = 900;
/// Bytes of each of them. They are large, so that the leader has little to do for the job itself.
const BUSY_TASK_BYTES: Scaled<usize> = Scaled::new(64 * 1024 * 1024, 4 * 1024 * 1024);
/// How often each filter is asked for.
const TIMES: usize = 5;
/// How often the leader is measured without pages and with them, in turn.
const ROUNDS: Scaled<usize> = Scaled::new(3, 1);
/// How long the pages are open each time.
const OPEN_FOR: Scaled<Duration> = Scaled::new(Duration::from_secs(10), Duration::from_secs(2));
/// How long the masters may still be writing snapshots of what happened before.
const SETTLE: Scaled<Duration> = Scaled::new(Duration::from_secs(5), Duration::ZERO);

const PAGE_GOAL: Duration = Duration::from_millis(300);
const PAGE_BYTES_GOAL: usize = 500_000;
const FILTER_GOAL: Duration = Duration::from_millis(200);
const PERCENT_GOAL: f64 = 3.0;

/// Filters and orders of the list of jobs.
const FILTERS: [&str; 10] = [
    "",
    "?from=5000",
    "?state=cancelled&from=9900",
    "?text=day+9999",
    "?text=in+no+job",
    "?program=sort&sort=name",
    "?owner=nobody",
    "?since=24h&sort=owner",
    "?sort=duration&ascending=true&from=5000",
    "?sort=program",
];

/// Makes the history and the job, and measures the pages.
pub fn run(_options: &Options) {
    let (jobs, tasks) = (JOBS.get(), TASKS.get());
    println!("the pages of {jobs} ended jobs and of a job of {tasks} tasks, 3 masters");
    let extras = Extras {
        master_args: vec![format!("--finished-jobs={}", 2 * jobs)],
        ..Extras::default()
    };
    let shape = Shape {
        workers: 0,
        ..Shape::default()
    };
    let mut cluster = Cluster::start_with(shape, &extras);
    fill_history(&cluster);
    let job = large_job(&mut cluster);
    thread::sleep(SETTLE.get());
    let ui = Ui::start(&cluster);
    // The first page also connects to the leader.
    ui.page("/");
    measure_job(&ui, &job);
    measure_filters(&ui);
    let busy = busy_job(&mut cluster);
    measure_leader(&mut cluster, &ui, &[busy, job]);
}

/// Submits jobs and cancels them. There are no workers yet, so none of them begins.
fn fill_history(cluster: &Cluster) {
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime can be made").block_on(async {
        let client = cluster.client();
        let mut submitters = JoinSet::new();
        for first in 0..AT_ONCE {
            let client = client.clone();
            submitters.spawn(async move {
                for number in (first..JOBS.get()).step_by(AT_ONCE) {
                    let key = format!("history-{number}");
                    let submitted = client.submit_job(&key, &spec(number)).await;
                    let job = submitted.expect("it is accepted").job;
                    client.cancel_job(job).await.expect("it has not begun");
                }
            });
        }
        while let Some(ended) = submitters.join_next().await {
            ended.expect("all jobs are accepted");
        }
    });
}

fn spec(number: usize) -> JobSpec {
    let input = InputPattern {
        path: format!("/data/{number}.txt"),
        display: format!("data/{number}.txt"),
        visibility: Visibility::Everyone,
    };
    let program = ["word-count", "grep", "sort"][number % 3];
    let output = OutputLocation::Directory {
        path: format!("/results/{number}"),
        display: format!("results/{number}"),
        visibility: Visibility::Everyone,
    };
    JobSpec {
        name: format!("report {}", number % 100),
        comment: format!("the figures of day {number}"),
        ..JobSpec::new(vec![input], vec![StepSpec::once(program, 1)], output)
    }
}

/// Runs a job until nearly all of its maps are done, and then ends its workers. So the job stays as
/// it is, and the leader has nothing else to do. The maps found nothing, so nothing is lost with
/// their workers.
fn large_job(cluster: &mut Cluster) -> String {
    for _ in 0..WORKERS {
        cluster.add_worker();
    }
    write_lines(cluster, "lines.txt", TASKS.get());
    let job = submit_noops(cluster, "out", "8");
    await_maps(cluster, &job, Instant::now(), &|job| {
        job.map("completed") + TASKS_LEFT.get() >= job.map("total")
    });
    for worker in 0..WORKERS {
        cluster.kill_worker(worker);
    }
    cluster.await_status("the workers are lost", |status| status.workers_live() == 0);
    let left = cluster.await_job(&job, "an answer", |_| true);
    let completed = left.map("completed");
    assert!(
        completed + TASKS_LEFT.get() >= left.map("total"),
        "{}",
        left.0
    );
    println!("  {job} waits with {completed} maps done");
    job
}

/// Measures the first look at the page of the large job, when nobody has asked for its summary yet.
fn measure_job(ui: &Ui, job: &str) {
    let began = Instant::now();
    let page = ui.page(&format!("/jobs/{job}"));
    let took = began.elapsed();
    let total = Scaled::new("of 1,000,000", "of 30,000").get();
    assert!(page.contains(total), "{page}");
    println!(
        "  the job's page: {} ms {}, {} KB {}",
        ms(took),
        verdict(took <= PAGE_GOAL),
        page.len() / 1_000,
        verdict(page.len() <= PAGE_BYTES_GOAL)
    );
}

fn measure_filters(ui: &Ui) {
    let times = FILTERS.into_iter().map(|filter| {
        let took = (0..TIMES).map(|_| {
            let began = Instant::now();
            ui.page(&format!("/jobs{filter}"));
            began.elapsed()
        });
        (took.max().unwrap_or_default(), filter)
    });
    let (took, filter) = times.max().expect("there are filters");
    println!(
        "  the slowest of {} filters, {TIMES} times each: {} ms {} (/jobs{filter})",
        FILTERS.len(),
        ms(took),
        verdict(took <= FILTER_GOAL)
    );
}

/// Starts the workers again, with a job that keeps them busy. It is urgent, so the large job still
/// waits. Also stores a dataset, because the page of none would be too cheap.
fn busy_job(cluster: &mut Cluster) -> String {
    cluster.write_words("words.txt", BUSY_TASK_BYTES.get(), 1);
    let folder = cluster.path("busy");
    fs::create_dir(&folder).expect("a folder can be made");
    for task in 0..BUSY_TASKS {
        let name = folder.join(format!("{task:03}.txt"));
        fs::hard_link(cluster.path("words.txt"), name).expect("a file can have many names");
    }
    let flags = ["--priority=100", "--split-size=1GiB", "--output=busy-out"];
    let words = [&["word-count", "busy/*.txt"][..], &flags].concat();
    let job = submit(cluster, &words);
    for worker in 0..WORKERS {
        cluster.restart_worker(worker);
    }
    cluster.await_job(&job, "some maps done", |job| job.map("completed") > 0);
    cluster.run(&["data", "put", "words", "words.txt"]);
    job
}

/// Measures how much more of a core the leader uses while ten pages are open and a job runs. Two of
/// them show each of these jobs.
fn measure_leader(cluster: &mut Cluster, ui: &Ui, jobs: &[String; 2]) {
    let status = cluster.await_status("a leader", |status| status.leader().is_some());
    let leader = status.leader().expect("awaited just now");
    let pid = cluster.master(leader).id();
    let mut pages: Vec<String> = [
        "/",
        "/jobs",
        "/jobs?state=running",
        "/jobs?text=day+99&sort=name",
        "/data",
        "/data/words",
    ]
    .map(str::to_owned)
    .into();
    for job in jobs {
        pages.extend([format!("/jobs/{job}"), format!("/jobs/{job}/replay")]);
    }
    let (mut costs, mut bytes) = (Vec::new(), 0);
    for _ in 0..ROUNDS.get() {
        let without = percent_of_core(pid);
        let open: Vec<OpenPage> = pages.iter().map(|page| OpenPage::new(ui, page)).collect();
        let with = percent_of_core(pid);
        bytes += open.into_iter().map(OpenPage::close).sum::<usize>();
        println!("  the leader: {without:.1} % of a core, {with:.1} % with open pages");
        costs.push(with - without);
    }
    let cost = median(costs);
    println!(
        "  {} open pages cost it {cost:.1} % of a core {}; {} KB of events each time",
        pages.len(),
        verdict(cost <= PERCENT_GOAL),
        bytes / ROUNDS.get() / 1_000
    );
    let status = cluster.await_status("a leader", |status| status.leader().is_some());
    assert_eq!(status.leader(), Some(leader), "another master leads now");
    for job in jobs {
        let seen = cluster.await_job(job, "an answer", |_| true);
        assert!(!seen.is_final(), "it ended too soon: {}", seen.0);
    }
}

/// Returns how much of a core a process uses for some seconds.
fn percent_of_core(pid: u32) -> f64 {
    let (began, before) = (Instant::now(), processor_time(pid));
    thread::sleep(OPEN_FOR.get());
    let used = processor_time(pid) - before;
    used.as_secs_f64() / began.elapsed().as_secs_f64() * 100.0
}

/// A page that a browser would show, with its live events.
struct OpenPage {
    page: String,
    stream: TcpStream,
    reader: JoinHandle<Events>,
}

impl OpenPage {
    fn new(ui: &Ui, page: &str) -> Self {
        let mut stream = TcpStream::connect(&ui.address).expect("it listens");
        let encoded = utf8_percent_encode(page, NON_ALPHANUMERIC);
        let host = &ui.address;
        let request = format!("GET /live?page={encoded} HTTP/1.1\r\nHost: {host}\r\n\r\n");
        stream.write_all(request.as_bytes()).expect("it reads");
        let events = stream.try_clone().expect("a stream can be shared");
        Self {
            page: page.to_owned(),
            stream,
            reader: thread::spawn(move || Events::read(events)),
        }
    }

    /// Closes the page, and returns the size of its events.
    fn close(self) -> usize {
        // If the server has closed it already, the page got too little, which fails below.
        let _closed = self.stream.shutdown(Shutdown::Both);
        let events = self.reader.join().expect("it only reads");
        // Some pages are short and do not change, so their size tells nothing.
        assert!(events.pages > 0, "{} was never sent", self.page);
        assert_eq!(events.problems, 0, "{} could not be shown", self.page);
        events.bytes
    }
}

/// What an open page got.
#[derive(Default)]
struct Events {
    bytes: usize,
    /// How often the content came.
    pages: usize,
    /// How often it was an error.
    problems: usize,
}

impl Events {
    /// Reads until the page is closed.
    fn read(stream: TcpStream) -> Self {
        let mut seen = Self::default();
        let mut lines = BufReader::new(stream);
        let mut line = String::new();
        while let Ok(read @ 1..) = lines.read_line(&mut line) {
            seen.bytes += read;
            seen.pages += usize::from(line.trim_end() == "event: page");
            seen.problems += usize::from(line.contains("This page cannot be shown"));
            line.clear();
        }
        seen
    }
}
