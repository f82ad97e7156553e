//! Jobs: submitting them, watching them, and comparing their output with the oracle's.

use std::fs;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use super::words;
use super::{Cluster, DEADLINE, JobView, Process, command, describe, parse, vivat};

/// The time between two looks at processes, which cost little.
const LOOK_INTERVAL: Duration = Duration::from_millis(10);

/// A word count over one file.
#[derive(Debug, Clone)]
pub struct Job {
    /// Input file, relative to the cluster's directory.
    pub input: String,
    /// Output directory, relative to the cluster's directory.
    pub output: String,
    pub split_bytes: usize,
    /// Partitions.
    pub reducers: usize,
    /// Idempotency key.
    pub key: Option<String>,
}

impl Job {
    /// The arguments that submit it.
    pub fn submit_args(&self) -> Vec<String> {
        let mut args = vec![
            "submit".to_owned(),
            "word-count".to_owned(),
            self.input.clone(),
        ];
        args.extend(["--output".to_owned(), self.output.clone()]);
        args.extend(["--split-size".to_owned(), self.split_bytes.to_string()]);
        args.extend(["--reducers".to_owned(), self.reducers.to_string()]);
        if let Some(key) = &self.key {
            args.extend(["--key".to_owned(), key.clone()]);
        }
        args
    }
}

impl Cluster {
    /// Writes a file of words into the cluster's directory.
    pub fn write_words(&self, name: &str, bytes: usize, seed: u64) {
        let path = self.path(name);
        fs::write(&path, words::generate(bytes, seed))
            .unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    }

    /// Submits the job and returns its id.
    pub fn submit(&self, job: &Job) -> String {
        self.submit_with(job, &[])
    }

    /// Like [`Self::submit`], with more flags.
    pub fn submit_with(&self, job: &Job, flags: &[&str]) -> String {
        let args = job.submit_args();
        let args = args.iter().map(String::as_str);
        let args: Vec<&str> = args.chain(flags.iter().copied()).collect();
        self.submit_line(&args)
    }

    /// Runs a `submit` command, and returns the job's id, which must be all that is printed on
    /// stdout.
    pub fn submit_line(&self, args: &[&str]) -> String {
        let id = String::from_utf8(self.run(args)).expect("ids are text");
        let id = id.trim_end_matches('\n');
        assert!(
            id.starts_with("job-") && !id.contains('\n'),
            "not a job id: {id:?}"
        );
        id.to_owned()
    }

    /// Returns the job as it is now, or `None` while no master can answer.
    pub fn show(&self, job: &str) -> Option<JobView> {
        let output = self.vivat(&["job", "show", job, "-o", "json"]);
        output.status.success().then(|| JobView(parse(&output)))
    }

    /// The ids of all jobs.
    pub fn jobs(&self) -> Vec<String> {
        let output = self.vivat(&["job", "list", "-o", "json"]);
        assert!(output.status.success(), "job list: {}", describe(&output));
        let list = parse(&output);
        let jobs = list.as_array().unwrap_or_else(|| panic!("no list: {list}"));
        jobs.iter()
            .map(|job| job["job_id"].as_str().expect("ids are text").to_owned())
            .collect()
    }

    /// Waits for the job's success.
    pub fn await_success(&self, job: &str) -> JobView {
        let view = self.await_job_end(job);
        assert!(view.state() == "succeeded", "{job} has ended: {}", view.0);
        view
    }

    /// Waits for the job's end, whether it succeeds or not.
    pub fn await_job_end(&self, job: &str) -> JobView {
        self.wait(job);
        self.poll("its end", || self.show(job), JobView::is_final)
    }

    /// One process that waits, instead of many that look. What it says of the end does not matter
    /// here: it may have given up because there was no leader for a while.
    fn wait(&self, job: &str) {
        let limit = DEADLINE.as_secs().to_string() + "s";
        self.vivat(&["job", "wait", job, "--timeout", &limit]);
    }

    /// Waits for the job's end, and calls `meanwhile` again and again until then.
    pub fn await_job_end_while(&self, job: &str, mut meanwhile: impl FnMut()) -> JobView {
        let deadline = Instant::now() + DEADLINE;
        let mut wait = self.start_wait(job);
        loop {
            meanwhile();
            if wait.exit_status().is_some() {
                if let Some(view) = self.show(job).filter(JobView::is_final) {
                    return view;
                }
                wait = self.start_wait(job);
            }
            assert!(
                Instant::now() < deadline,
                "{job} did not end within {DEADLINE:?}: {:?}",
                self.show(job)
            );
            // Only a pause between two looks.
            thread::sleep(LOOK_INTERVAL);
        }
    }

    /// Like [`Self::wait`], in the background.
    fn start_wait(&self, job: &str) -> Process {
        let mut command = command(self.dir());
        command.env("VIVAT_CLUSTER", self.addresses());
        command.args(["job", "wait", job]);
        Process::spawn("job-wait", command, &self.path("job-wait.log"))
    }

    /// Runs a small job and checks its output, to show that the cluster still works.
    pub fn assert_serves_another_job(&self) {
        self.write_words("another.txt", 64 * 1024, 99);
        let job = Job {
            input: "another.txt".to_owned(),
            output: "another-out".to_owned(),
            split_bytes: 16 * 1024,
            reducers: 2,
            key: None,
        };
        let id = self.submit(&job);
        self.await_success(&id);
        assert_same_as_oracle(self, &job);
    }
}

/// Returns the parts of an output directory, concatenated in order.
pub fn output_bytes(dir: &Path) -> Vec<u8> {
    assert!(
        dir.join("_SUCCESS").exists(),
        "no _SUCCESS in {}",
        dir.display()
    );
    let mut parts: Vec<_> = fs::read_dir(dir)
        .unwrap_or_else(|error| panic!("{}: {error}", dir.display()))
        .map(|entry| entry.expect("an output can be listed").path())
        .filter(|path| {
            path.file_name()
                .is_some_and(|name| name.to_string_lossy().starts_with("part-"))
        })
        .collect();
    parts.sort();
    parts
        .iter()
        .flat_map(|part| fs::read(part).expect("a part can be read"))
        .collect()
}

/// Checks that the output equals that of a single-threaded run without a cluster, byte for byte,
/// and that the word counts equal the test's own.
pub fn assert_same_as_oracle(cluster: &Cluster, job: &Job) {
    let reducers = job.reducers.to_string();
    let args = [
        "run",
        "--sequential",
        "word-count",
        &job.input,
        "--reducers",
        &reducers,
    ];
    let oracle = vivat(cluster.dir(), None, &args);
    assert!(oracle.status.success(), "the oracle: {}", describe(&oracle));
    let output = output_bytes(&cluster.path(&job.output));
    assert!(
        output == oracle.stdout,
        "{} differs from the oracle's",
        job.output
    );

    let input = fs::read_to_string(cluster.path(&job.input)).expect("the test wrote it");
    let text = String::from_utf8(output).expect("words are UTF-8");
    let mut lines: Vec<&str> = text.lines().collect();
    lines.sort_unstable();
    assert!(
        lines == words::count(&input),
        "{} counts other words",
        job.output
    );
}
