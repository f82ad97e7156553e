//! Records the processor time of each test's child processes, for `.ci/run`.
//!
//! All tests share one process, so the kernel adds their children up as one. But a child that has
//! ended keeps its times in `/proc` until it is reaped, and [`Account`] reads them in between.
//! They include the processes that the child has reaped itself.

use std::fs::{self, File};
use std::io::Write;
use std::process::{Child, ExitStatus};
use std::thread;

use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};

/// Names the file that gets a line for each child. Without it, nothing is recorded.
const COSTS_VARIABLE: &str = "CI_COSTS";
/// The unit of the times in `/proc`, on every machine that runs Linux.
const TICKS_PER_SECOND: f64 = 100.0;
/// Where the four times begin among the fields that follow the program's name in `stat`.
const FIRST_TIME_FIELD: usize = 11;

/// The test that a child's time is charged to.
pub struct Account {
    test: String,
}

impl Account {
    /// Returns the account of the running test, whose name the test runner gives to its thread.
    pub fn current() -> Self {
        let thread = thread::current();
        Self {
            test: thread.name().unwrap_or("(threads of tests)").to_owned(),
        }
    }

    /// Waits for the child's end, charges its time and reaps it.
    pub fn wait(&self, child: &mut Child) -> ExitStatus {
        if await_end(child) {
            self.charge(child);
        }
        child.wait().expect("an own child can be waited for")
    }

    /// Like [`Self::wait`], but returns `None` at once if the child still runs.
    pub fn try_wait(&self, child: &mut Child) -> Option<ExitStatus> {
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT | WaitIdOptions::NOHANG;
        match waitid(WaitId::Pid(Pid::from_child(child)), options) {
            Ok(None) => None,
            Ok(Some(_)) | Err(_) => Some(self.wait(child)),
        }
    }

    fn charge(&self, child: &Child) {
        let Some(path) = std::env::var_os(COSTS_VARIABLE) else {
            return;
        };
        let Some(seconds) = processor_seconds(child.id()) else {
            return;
        };
        // One write appends the whole line, so the lines of two tests never mix.
        let line = format!("test\t{}\t{seconds:.2}\n", self.test);
        let file = File::options().create(true).append(true).open(&path);
        let written = file.and_then(|mut file| file.write_all(line.as_bytes()));
        written.unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    }
}

/// Waits until the child has ended, and does not reap it. Returns false if it was reaped before.
pub fn await_end(child: &Child) -> bool {
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
    rustix::io::retry_on_intr(|| waitid(WaitId::Pid(Pid::from_child(child)), options)).is_ok()
}

/// Returns the user and system time of a process and of the children that it has reaped.
fn processor_seconds(pid: u32) -> Option<f64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let (_, fields) = stat.rsplit_once(") ")?;
    let times = fields.split(' ').skip(FIRST_TIME_FIELD).take(4);
    let ticks: Option<f64> = times.map(|time| time.parse::<f64>().ok()).sum();
    Some(ticks? / TICKS_PER_SECOND)
}
