//! The command-line options of a chaos run.

use std::fmt;
use std::sync::atomic::Ordering;
use std::time::Duration;

use vivat_shared::health::SPEED_SET_BY_TESTS;

use crate::faults::Fault;
use crate::home::Home;

/// Default duration. A run goes on after it until every fault has occurred.
const SHORT: Duration = Duration::from_secs(400);
/// Shortens the times of health, except with `--mixed`, which measures them.
const HEALTH_SPEED: u32 = 10;
/// Options that start a run. Without any of them there is no run, because it would take
/// minutes in every `cargo test`.
const OWN: [&str; 8] = [
    "--on",
    "--seed",
    "--times",
    "--jobs",
    "--only",
    "--hours",
    "--partial",
    "--mixed",
];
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
#[derive(Debug, Clone)]
pub struct Options {
    pub on: On,
    pub seed: u64,
    pub only: Option<Fault>,
    /// The faults that replace the first kills of the leader.
    pub partial: Vec<Fault>,
    /// The jobs of a [mixed run](crate::mixed).
    pub mixed: Option<u32>,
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
            partial: Vec::new(),
            mixed: None,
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
                "--partial" => options.partial = value().split(',').map(fault).collect(),
                "--mixed" => (options.mixed, options.on) = (Some(number(&value())), On::Processes),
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

    /// Returns the divisor of all times of health. Only a debug build has one.
    pub fn health_speed(&self) -> u32 {
        match std::env::var(SPEED_SET_BY_TESTS) {
            _ if !cfg!(debug_assertions) => 1,
            Ok(speed) => number::<std::num::NonZeroU32>(&speed).get(),
            Err(_) if self.mixed.is_some() => 1,
            Err(_) => HEALTH_SPEED,
        }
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
    let all = Fault::all();
    let found = all.iter().copied().find(|fault| fault.to_string() == text);
    found.unwrap_or_else(|| {
        let names: Vec<String> = all.iter().map(Fault::to_string).collect();
        panic!("`{text}` is no fault; there are {}", names.join(", "))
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
        if let Some(jobs) = self.mixed {
            write!(f, "--mixed {jobs} ")?;
        }
        write!(f, "--on {on} --seed {}", self.seed)?;
        if !self.partial.is_empty() {
            let names: Vec<String> = self.partial.iter().map(Fault::to_string).collect();
            write!(f, " --partial {}", names.join(","))?;
        }
        if let Some(only) = self.only {
            write!(f, " --only {only}")?;
        }
        if self.mixed.is_some() {
            return Ok(());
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
