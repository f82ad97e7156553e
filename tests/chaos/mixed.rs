//! Runs all kinds of jobs, ten at a time, under one pair of faults after another. A schedule runs
//! beside them, and halfway the masters are restored from a backup. Prints what that cost each kind
//! of job, and how soon each worker was named.

use std::ops::Range;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use jiff::{SignedDuration, Timestamp};
use vivat_testkit::dice::Dice;

use crate::faults::{Fault, Round};
use crate::home::Home;
use crate::jobs::Kind;
use crate::lanes::{Lane, Timing, Work};
use crate::nightly::Nightly;
use crate::options::Options;
use crate::pairs::Pair;
use crate::partial::Partial;
use crate::place::{Place, Processes};
use crate::stalls::Stalls;
use crate::team::Typed;
use crate::watch::{Seen, Verdict, Watch};
use crate::{Node, restore};

const LANES: usize = 10;
/// The run without faults has so many jobs of each kind, on average.
const CALM_JOBS_PER_KIND: usize = 5;
/// Each fault lasts at least this long, divided by the speed of health.
const HOLD: Duration = Duration::from_secs(60);
const RUN_MAX: Duration = Duration::from_secs(60 * 60);
const DELAY_GOAL: Duration = Duration::from_secs(90);
const NAMED_GOAL: Duration = Duration::from_secs(60);
/// `node list` prints whole seconds.
const ROUNDING: SignedDuration = SignedDuration::from_secs(1);
const LOOK_INTERVAL: Duration = Duration::from_millis(200);

/// What one pair of faults did.
struct Struck {
    pair: Pair,
    during: Range<Instant>,
    /// The same on the wall clock, which verdicts have.
    times: Range<Timestamp>,
    /// The worker that was to blame, and the time until it was named.
    named: Option<(usize, Duration)>,
}

/// Causes faults until each partial one has occurred, and at least `jobs_min` jobs have ended under
/// them.
pub fn run(place: &mut Processes, home: &Home, options: &Options, jobs_min: u32) {
    let is_tested = crate::former_binary().is_none();
    assert!(
        is_tested,
        "--mixed upgrades no cluster: unset VIVAT_RELEASED"
    );
    let began = Instant::now();
    let work = all_work(place, home);
    let faults = possible_faults(place, &options.partial);
    let lake = place.shared_folder().expect("processes share a folder");
    let mut nightly = Nightly::start(home, &lake, &place.authority_file());
    let mut run = Run {
        place,
        home,
        watch: Watch::start(home),
        dice: Dice::new(options.seed),
        turn: options.seed,
        began,
        struck: Vec::new(),
    };

    let calm_jobs = (CALM_JOBS_PER_KIND * work.len()).min(jobs_min as usize);
    let calm = run.without_faults(&work, calm_jobs);
    let (early, late) = faults.split_at(faults.len().div_ceil(2));
    let mut troubled = run.with_faults(&work, early, 0);
    run.say("restore");
    restore::run(run.place, home, &mut nightly);
    let late = if late.is_empty() { early } else { late };
    let jobs_left = (jobs_min as usize).saturating_sub(troubled.len());
    troubled.extend(run.with_faults(&work, late, jobs_left));

    let runs = nightly.finish(home);
    let (seen, struck) = (run.watch.finish(), run.struck);
    assert!(seen.owner_slots_max > 0, "the owner never had its slot");
    assert_explained(&seen, &struck);
    home.assert_tidy();
    home.assert_whole();

    print_delays(&work, &calm, &troubled, &struck);
    print_verdicts(&struck);
    println!(
        "chaos: {} jobs under {} pairs of faults, and {runs} runs of a schedule, all with the \
         expected output, in {} s",
        troubled.len(),
        struck.len(),
        began.elapsed().as_secs()
    );
}

struct Run<'a> {
    place: &'a mut Processes,
    home: &'a Home,
    watch: Watch,
    dice: Dice,
    /// Chooses the second fault and the worker of the next pair.
    turn: u64,
    began: Instant,
    struck: Vec<Struck>,
}

impl Run<'_> {
    fn without_faults(&self, work: &[Work], jobs_min: usize) -> Vec<Timing> {
        let lanes = start_lanes(self.home, work, LANES);
        while self.jobs() < jobs_min {
            self.check(&lanes);
            thread::sleep(LOOK_INTERVAL);
        }
        Lane::finish_all(lanes)
    }

    /// Causes each of the faults, and then further ones until `jobs_min` jobs have ended.
    fn with_faults(&mut self, work: &[Work], faults: &[Partial], jobs_min: usize) -> Vec<Timing> {
        let lanes = start_lanes(self.home, work, LANES - 1);
        let mut stalls = Stalls::start(self.home);
        let wanted = self.jobs() + jobs_min;
        let mut timings = Vec::new();
        for (number, &fault) in faults.iter().cycle().enumerate() {
            if number >= faults.len() && self.jobs() >= wanted {
                break;
            }
            // Otherwise the second fault might hit the last healthy worker.
            self.home.await_trusted();
            // No worker can be named for a fault that no job meets.
            let victims = Lane::start(self.home, vec![fault.victim()]);
            self.strike(fault, &mut stalls);
            timings.extend(victims.finish());
            self.check(&lanes);
        }
        stalls.finish();
        timings.extend(Lane::finish_all(lanes));
        timings
    }

    fn strike(&mut self, fault: Partial, stalls: &mut Stalls) {
        let pair = Pair::at_turn(fault, self.turn);
        self.turn = self.turn.wrapping_add(1);
        self.say(&pair.to_string());
        let (home, epochs) = (self.home, self.home.epochs());
        let (from, from_time) = (Instant::now(), Timestamp::now());
        let mut round = Round {
            place: &mut *self.place,
            home,
            stalls,
            dice: self.dice.split(),
            broken: None,
        };
        let named = pair.cause(&mut round, HOLD / home.health_speed);
        let now = home.epochs();
        let lost = epochs.iter().filter(|(id, was)| now.get(*id) != Some(was));
        assert!(
            lost.count() <= usize::from(pair.second.may_lose_workers()),
            "{pair}: workers were declared lost: {epochs:?}, now {now:?}"
        );
        self.struck.push(Struck {
            pair,
            during: from..Instant::now(),
            times: from_time..Timestamp::now(),
            named,
        });
    }

    fn jobs(&self) -> usize {
        self.home.tally.jobs.load(Ordering::SeqCst) as usize
    }

    fn say(&self, what: &str) {
        let seconds = self.began.elapsed().as_secs();
        println!("{seconds:>5} s  {:>4} jobs  {what}", self.jobs());
    }

    fn check(&self, lanes: &[Lane]) {
        let has_failed = lanes.iter().any(Lane::has_failed) || self.watch.has_failed();
        assert!(!has_failed, "a check has failed; see above");
        assert!(self.began.elapsed() < RUN_MAX, "not done after {RUN_MAX:?}");
    }
}

/// Checks that each worker was marked only while it had a fault.
fn assert_explained(seen: &Seen, struck: &[Struck]) {
    let explains = |struck: &Struck, verdict: &Verdict| {
        let is_blamed = |(worker, _)| Node::Worker(worker).to_string() == verdict.worker;
        let times = struck.times.start - ROUNDING..struck.times.end;
        struck.named.is_some_and(is_blamed) && times.contains(&verdict.since)
    };
    for (verdict, health) in &seen.verdicts {
        let has_fault = struck.iter().any(|struck| explains(struck, verdict));
        assert!(has_fault, "marked without a fault: {verdict:?}: {health}");
    }
}

fn all_work(place: &impl Place, home: &Home) -> Vec<Work> {
    let mut kinds = vec![Kind::WordCount, Kind::RandomKeys, Kind::Query];
    if home.lake.is_some() {
        kinds.extend([Kind::Load, Kind::SharedFolder]);
    }
    kinds.extend(home.store_port.map(|_| Kind::Store));
    let typed = Typed::all(place.has_tools()).into_iter().map(Work::Typed);
    kinds
        .into_iter()
        .map(Work::Submitted)
        .chain(typed)
        .collect()
}

/// Returns those of the wanted faults that the machine allows. If none is named, all are wanted.
fn possible_faults(place: &impl Place, wanted: &[Fault]) -> Vec<Partial> {
    let mut possible = Vec::new();
    let all = Partial::ALL.map(Fault::Partial);
    for &fault in if wanted.is_empty() { &all } else { wanted } {
        let Fault::Partial(partial) = fault else {
            panic!("{fault} is no partial fault");
        };
        match fault.lacks().or_else(|| place.cannot(fault)) {
            Some(reason) => vivat_testkit::skip(format!("{fault}: {reason}")),
            None => possible.push(partial),
        }
    }
    assert!(!possible.is_empty(), "no partial fault is possible here");
    possible
}

/// Each lane begins with another kind of job.
fn start_lanes(home: &Home, work: &[Work], count: usize) -> Vec<Lane> {
    let start = |number| {
        let mut circle = work.to_vec();
        circle.rotate_left(number % work.len());
        Lane::start(home, circle)
    };
    (0..count).map(start).collect()
}

/// Prints by how much the slowest job of each kind has missed the median without faults. Jobs that
/// ran while the store was away are left out, because no other worker could help them.
fn print_delays(work: &[Work], calm: &[Timing], troubled: &[Timing], struck: &[Struck]) {
    let meets_outage = |job: &Timing| {
        struck
            .iter()
            .filter(|struck| struck.pair.first == Partial::BusyStore)
            .any(|outage| job.began < outage.during.end && outage.during.start < job.ended)
    };
    println!("job                   jobs   median without faults   worst delay   fault");
    for &kind in work {
        let time = |job: &Timing| job.ended - job.began;
        let usual = calm.iter().filter(|job| job.work == kind);
        let mut usual: Vec<Duration> = usual.map(time).collect();
        usual.sort_unstable();
        let jobs: Vec<&Timing> = troubled
            .iter()
            .filter(|job| job.work == kind && !meets_outage(job))
            .collect();
        let slowest = jobs.iter().max_by_key(|job| time(job));
        let (Some(median), Some(slowest)) = (usual.get(usual.len() / 2), slowest) else {
            continue;
        };
        let delay = time(slowest).saturating_sub(*median);
        let latest = struck
            .iter()
            .rfind(|struck| struck.during.start < slowest.ended);
        println!(
            "{kind:<20} {:>5} {:>21.1} s {:>11.1} s   {}{}",
            jobs.len(),
            median.as_secs_f64(),
            delay.as_secs_f64(),
            latest.map_or_else(String::new, |struck| struck.pair.to_string()),
            missed(delay, DELAY_GOAL)
        );
    }
}

fn print_verdicts(struck: &[Struck]) {
    for fault in Partial::ALL {
        let same = struck.iter().filter(|struck| struck.pair.first == fault);
        if let Some(longest) = same.filter_map(|struck| Some(struck.named?.1)).max() {
            println!(
                "{fault}: `node list` named the worker after {:.1} s{}",
                longest.as_secs_f64(),
                missed(longest, NAMED_GOAL)
            );
        }
    }
}

fn missed(time: Duration, goal: Duration) -> String {
    if time > goal {
        format!("   MISSED the goal of {goal:?}")
    } else {
        String::new()
    }
}
