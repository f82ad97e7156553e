//! A worker never uses more than its memory limit and 64 MiB, whatever the data. The jobs
//! process twenty times as much as the limit while the test keeps checking each worker's
//! memory. Their results are checked, too.
//!
//! Pages of the worker's binary don't count. That is why the test doesn't use the system's
//! high-water mark, which includes them and doesn't fall when the system drops them.
//!
//! `VIVAT_WORKER_MEMORY_MIB=N` gives each worker another limit than 16 MiB.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, BufWriter, Write};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crate::harness::{Cluster, JobView, Process, Shape, describe};
use crate::own_workers::Start;

const MIB: u64 = 1024 * 1024;
const MEMORY_MIB: u64 = 16;
/// What a worker may use beyond the limit: code, threads, connections, and the data that it
/// reads and writes at the moment.
const BESIDE_BYTES: u64 = 64 * MIB;
const TIMES: u64 = 20;
/// Shorter peaks are missed, but sorts and tables last longer.
const MEASURE_INTERVAL: Duration = Duration::from_millis(10);
/// How often `job wait` is called for one job.
const WAITS_MAX: usize = 8;
/// Bytes in each line of the input, which has eight words.
const LINE_BYTES: u64 = 80;
const WORDS_A_LINE: u64 = 8;

/// A cluster of two workers with little memory, and a large input.
struct Bench {
    cluster: Cluster,
    workers: Vec<Process>,
    memory: u64,
    lines: u64,
}

impl Bench {
    fn start() -> Self {
        let memory = std::env::var("VIVAT_WORKER_MEMORY_MIB");
        let memory = memory.map_or(MEMORY_MIB, |it| it.parse().expect("a number of MiB")) * MIB;
        let cluster = Cluster::start(Shape {
            masters: 1,
            workers: 0,
            slots: 1,
        });
        // Leaked, because the test process ends soon.
        let bytes: &'static str = memory.to_string().leak();
        let args: &'static [&'static str] = vec!["--memory", bytes].leak();
        let workers = ["worker-a", "worker-b"].map(|name| {
            let start = Start {
                args,
                ..Start::at(name, cluster.path(name))
            };
            start.spawn(&cluster)
        });
        cluster.await_status("both workers", |status| status.workers_live() == 2);
        let lines = TIMES * memory / LINE_BYTES;
        write_lines(&cluster.path("words.txt"), lines);
        Self {
            cluster,
            workers: workers.into(),
            memory,
            lines,
        }
    }

    fn words(&self) -> u64 {
        self.lines * WORDS_A_LINE
    }

    /// Runs a job, and checks that no worker used too much memory.
    fn run(&self, args: &[&str]) -> JobView {
        let watch = Watch::start(&self.workers);
        let id = self.cluster.submit_line(&[&["submit"], args].concat());
        // A command has a time limit, which may be too short for the job on a busy machine. So wait
        // again.
        let wait = |_| self.cluster.vivat(&["job", "wait", &id]);
        let waited = (0..WAITS_MAX)
            .map(wait)
            .find(|it| it.status.code().is_some());
        let waited = waited.unwrap_or_else(|| panic!("{args:?}: the job did not end in time"));
        assert!(waited.status.success(), "{args:?}: {}", describe(&waited));
        let view = self.cluster.await_success(&id);
        assert_eq!(view.attempts("failed"), 0, "{args:?}: {}", view.0);
        for most in watch.end() {
            let name = args[0];
            eprintln!("{name}: a worker had {} MiB at most", most / MIB);
            let allowed = self.memory + BESIDE_BYTES;
            assert!(most <= allowed, "{name}: {most} bytes of {allowed}");
        }
        view
    }

    fn counter(view: &JobView, name: &str) -> u64 {
        view.0["counters"][name].as_u64().unwrap_or(0)
    }

    /// What `validate-sort` reports about the input, one value per line.
    fn report(&self, input: &str, out: &str) -> Vec<String> {
        let args = ["validate-sort", input, "--output", out, "--reducers", "1"];
        self.run(&[&args[..], &["-p", "must-be-sorted=false"]].concat());
        let part = self.cluster.path(out).join("part-00000");
        let text = fs::read_to_string(part).expect("a report is one part");
        text.lines().map(str::to_owned).collect()
    }
}

fn value_of<'a>(report: &'a [String], name: &str) -> &'a str {
    let mut lines = report.iter().filter_map(|line| line.split_once('\t'));
    let found = lines.find_map(|(key, value)| (key == name).then_some(value));
    found.unwrap_or_else(|| panic!("no {name} in {report:?}"))
}

#[test]
#[ignore = "slow"]
fn a_sort_of_twenty_times_the_memory_keeps_to_it() {
    let bench = Bench::start();
    let view = bench.run(&["sort", "words.txt", "--output", "sorted", "--reducers", "4"]);
    assert!(Bench::counter(&view, "map.spills") > 0, "{}", view.0);
    let before = bench.report("words.txt", "before");
    let after = bench.report("sorted/part-*", "after");
    assert_eq!(value_of(&before, "checksum"), value_of(&after, "checksum"));
    assert_eq!(value_of(&after, "records"), bench.lines.to_string());
    assert_eq!(value_of(&after, "out-of-order"), "0");
}

#[test]
#[ignore = "slow"]
fn counting_as_many_different_words_as_there_are_keeps_to_the_memory() {
    let bench = Bench::start();
    let view = bench.run(&["word-count", "words.txt", "--output", "counts"]);
    assert!(Bench::counter(&view, "map.spills") > 0, "{}", view.0);
    let counts = counts(&bench.cluster.path("counts"));
    assert_eq!(
        counts,
        (bench.words(), bench.words()),
        "different words, and words in all"
    );
}

#[test]
#[ignore = "slow"]
fn an_index_of_as_many_words_as_there_are_keeps_to_the_memory() {
    let bench = Bench::start();
    let args = ["inverted-index", "words.txt", "--output", "index"];
    let view = bench.run(&args);
    assert!(Bench::counter(&view, "map.spills") > 0, "{}", view.0);
    let (words, _) = counts(&bench.cluster.path("index"));
    assert_eq!(words, bench.words());
}

#[test]
#[ignore = "slow"]
fn a_sort_of_lines_that_are_all_the_same_keeps_to_the_memory() {
    let bench = Bench::start();
    let same = [b'x'; 79];
    let path = bench.cluster.path("words.txt");
    let mut file = BufWriter::new(File::create(&path).expect("the test owns it"));
    for _ in 0..bench.lines {
        file.write_all(&same)
            .and_then(|()| file.write_all(b"\n"))
            .expect("there is room");
    }
    file.flush().expect("there is room");
    let view = bench.run(&["sort", "words.txt", "--output", "sorted", "--reducers", "4"]);
    assert!(Bench::counter(&view, "map.spills") > 0, "{}", view.0);
    let after = bench.report("sorted/part-*", "after");
    assert_eq!(value_of(&after, "records"), bench.lines.to_string());
}

#[test]
#[ignore = "slow"]
fn a_question_about_a_table_of_twenty_times_the_memory_keeps_to_it() {
    const FIRST_ID: u64 = 1_000_000_000;
    let bench = Bench::start();
    let path = bench.cluster.path("visits.jsonl");
    let mut file = BufWriter::new(File::create(&path).expect("the test owns it"));
    let status = |row: u64| if row % 2 == 1 { 500 } else { 200 };
    for row in 0..bench.lines {
        let (id, status) = (FIRST_ID + row, status(row));
        writeln!(
            file,
            "{{\"id\":{id},\"url\":\"/a/page/with/a/long/name.html\",\"status\":{status}}}"
        )
        .expect("there is room");
    }
    file.flush().expect("there is room");
    // Each row is a group of its own.
    let question = ["-pwhere=status == 500", "-pkey=id", "-paggregate=count"];
    let first = ["-porder-by=id desc", "-plimit=3"];
    let table = ["group-by", "visits.jsonl", "--format=jsonl"];
    let output = ["--output", "last", "--reducers", "1"];
    bench.run(&[&table[..], &question, &first, &output].concat());
    let found = fs::read_to_string(bench.cluster.path("last").join("part-00000"));
    let last = (0..bench.lines).rev().filter(|row| status(*row) == 500);
    let last = last.take(3).map(|row| format!("{},1\n", FIRST_ID + row));
    let expected = format!("id,count\n{}", last.collect::<String>());
    assert_eq!(found.expect("the result is one part"), expected);
}

/// Writes lines of words. No word occurs twice.
fn write_lines(path: &Path, lines: u64) {
    let mut file = BufWriter::new(File::create(path).expect("the test owns it"));
    let mut line = Vec::new();
    for number in 0..lines {
        line.clear();
        for column in 0..WORDS_A_LINE {
            // The factor is odd, so that no number occurs twice, and large, so that they are
            // scattered.
            let scattered = (number * WORDS_A_LINE + column).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            push_word(&mut line, scattered);
        }
        line.pop();
        line.push(b'\n');
        assert_eq!(line.len() as u64, LINE_BYTES);
        file.write_all(&line).expect("there is room");
    }
    file.flush().expect("there is room");
}

/// Appends nine letters made from the upper bits of a number, and a space. Two numbers give
/// the same word only if there are very many of them.
fn push_word(line: &mut Vec<u8>, number: u64) {
    let mut rest = (u128::from(number) * 26_u128.pow(9)) >> 64;
    for _ in 0..9 {
        let letter = u8::try_from(rest % 26).expect("below 26");
        line.push(b'a' + letter);
        rest /= 26;
    }
    line.push(b' ');
}

/// The number of lines in all parts, and the sum of the counts at their ends, if they have any.
fn counts(output: &Path) -> (u64, u64) {
    assert!(output.join("_SUCCESS").exists(), "{}", output.display());
    let (mut lines, mut sum) = (0, 0);
    for entry in fs::read_dir(output).expect("it was listed").flatten() {
        if !entry.file_name().to_string_lossy().starts_with("part-") {
            continue;
        }
        let mut part = BufReader::new(File::open(entry.path()).expect("it was listed"));
        let mut line = Vec::new();
        while part.read_until(b'\n', &mut line).expect("it can be read") > 0 {
            let text = String::from_utf8_lossy(&line);
            let count = text.trim_end().rsplit('\t').next();
            sum += count.and_then(|it| it.parse::<u64>().ok()).unwrap_or(0);
            lines += 1;
            line.clear();
        }
    }
    (lines, sum)
}

/// Keeps measuring the memory of processes.
struct Watch {
    over: Arc<AtomicBool>,
    looking: JoinHandle<Vec<u64>>,
}

impl Watch {
    fn start(processes: &[Process]) -> Self {
        let over = Arc::new(AtomicBool::new(false));
        let ids: Vec<u32> = processes.iter().map(Process::id).collect();
        let ended = Arc::clone(&over);
        let looking = thread::spawn(move || {
            let mut most = vec![0; ids.len()];
            while !ended.load(Ordering::Relaxed) {
                for (most, id) in most.iter_mut().zip(&ids) {
                    *most = anonymous_bytes(*id).max(*most);
                }
                thread::sleep(MEASURE_INTERVAL);
            }
            most
        });
        Self { over, looking }
    }

    /// The highest value that was measured for each process.
    fn end(self) -> Vec<u64> {
        self.over.store(true, Ordering::Relaxed);
        self.looking.join().expect("all processes live on")
    }
}

/// The memory that a process uses now, without pages of files.
pub fn anonymous_bytes(pid: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).expect("it lives");
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("RssAnon:"));
    let kib = line.and_then(|it| it.trim().strip_suffix(" kB"));
    let kib: Option<u64> = kib.and_then(|it| it.parse().ok());
    kib.expect("a number of kB") * 1024
}
