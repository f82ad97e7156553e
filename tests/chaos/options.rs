//! The command-line options of a chaos run.

use std::fmt;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::faults::Fault;
use crate::home::Home;

/// Default duration, which is enough for every fault to occur once.
const SHORT: Duration = Duration::from_secs(400);
/// Options that start a run. Without any of them there is no run, because it would take
/// minutes in every `cargo test`.
const OWN: [&str; 6] = ["--on", "--seed", "--times", "--jobs", "--only", "--hours"];
const SECONDS_PER_HOUR: f64 = 3600.0;

/// Where the cluster runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum On {
    /// Containers on a private network.
    Containers,
    /// Containers that the compose file of users makes.
    Compose,
    /// Processes on the loopback interface, with a proxy in every link.
    Processes,
}

/// The options of a run.
#[derive(Debug, Clone, Copy)]
pub struct Options {
    pub on: On,
    pub seed: u64,
    pub only: Option<Fault>,
    duration: Duration,
    times: Option<u32>,
    jobs: Option<u32>,
}

impl Options {
    /// Parses the arguments. Returns `None` if they don't ask for a chaos run, or
    /// select other tests. Ignores the options that test runners pass to every test.
    pub fn read(mut arguments: impl Iterator<Item = String>) -> Option<Self> {
        let mut options = Self {
            on: On::Containers,
            seed: 1,
            only: None,
            duration: SHORT,
            times: None,
            jobs: None,
        };
        let mut is_asked = false;
        while let Some(argument) = arguments.next() {
            is_asked |= OWN.contains(&argument.as_str());
            let mut value = || {
                let value = arguments.next();
                value.unwrap_or_else(|| panic!("{argument} needs a value"))
            };
            match argument.as_str() {
                "--list" => {
                    println!("chaos: test");
                    return None;
                }
                "--on" => options.on = place(&value()),
                "--seed" => options.seed = number(&value()),
                "--times" => options.times = Some(number(&value())),
                "--jobs" => options.jobs = Some(number(&value())),
                "--only" => options.only = Some(fault(&value())),
                "--hours" => {
                    let hours: f64 = number(&value());
                    options.duration = Duration::from_secs_f64(hours * SECONDS_PER_HOUR);
                }
                "--test-threads" | "--color" | "--format" | "--logfile" => drop(value()),
                "--skip" => {
                    let skipped = value();
                    if "chaos".contains(&skipped) {
                        return None;
                    }
                }
                // This is a filter for test names.
                name if !name.starts_with('-') && !"chaos".contains(name) => return None,
                _other => {}
            }
        }
        if !is_asked {
            eprintln!("chaos runs only on request: cargo test --test chaos -- --seed 1");
            return None;
        }
        Some(options)
    }

    /// Returns true if the user asked for one fault or for a number of faults, so that the others
    /// need not occur.
    pub fn is_part(&self) -> bool {
        self.only.is_some() || self.times.is_some()
    }

    /// Returns true if the run must cause another fault.
    pub fn goes_on(&self, elapsed: Duration, rounds: u32, home: &Home) -> bool {
        match (self.times, self.jobs) {
            (Some(times), _) => rounds < times,
            (None, Some(jobs)) => home.tally.jobs.load(Ordering::SeqCst) < jobs,
            (None, None) => elapsed < self.duration,
        }
    }
}

fn place(text: &str) -> On {
    match text {
        "containers" => On::Containers,
        "compose" => On::Compose,
        "processes" => On::Processes,
        other => panic!("--on {other}: must be containers, compose or processes"),
    }
}

fn fault(text: &str) -> Fault {
    let found = Fault::ALL
        .into_iter()
        .find(|fault| fault.to_string() == text);
    found.unwrap_or_else(|| {
        let all = Fault::ALL.map(|fault| fault.to_string());
        panic!("--only {text}: must be one of {}", all.join(", "))
    })
}

fn number<T: std::str::FromStr>(text: &str) -> T {
    let read = text.parse().ok();
    read.unwrap_or_else(|| panic!("`{text}` is not a number"))
}

impl fmt::Display for Options {
    /// Prints the options as one would type them.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let on = match self.on {
            On::Containers => "containers",
            On::Compose => "compose",
            On::Processes => "processes",
        };
        write!(f, "--on {on} --seed {}", self.seed)?;
        if let Some(only) = self.only {
            write!(f, " --only {only}")?;
        }
        match (self.times, self.jobs) {
            (Some(times), _) => write!(f, " --times {times}"),
            (None, Some(jobs)) => write!(f, " --jobs {jobs}"),
            (None, None) => {
                let hours = self.duration.as_secs_f64() / SECONDS_PER_HOUR;
                write!(f, " --hours {hours:.3}")
            }
        }
    }
}
