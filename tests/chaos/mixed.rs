//! Runs all kinds of jobs, ten at a time, while one worker after another is half broken. Prints
//! what that cost each kind of job, and how soon each worker was named.

use std::ops::Range;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use vivat_testkit::dice::Dice;

use crate::WORKERS;
use crate::faults::Fault;
use crate::home::Home;
use crate::jobs::Kind;
use crate::lanes::{Lane, Timing, Work};
use crate::options::Options;
use crate::partial::Partial;
use crate::place::Place;
use crate::team::Typed;

const LANES: usize = 10;
/// The run without faults has so many jobs of each kind, on average.
const CALM_JOBS_PER_KIND: usize = 5;
/// Each fault lasts at least this long, divided by the speed of health.
const HOLD: Duration = Duration::from_secs(60);
const RUN_MAX: Duration = Duration::from_secs(45 * 60);
const DELAY_GOAL: Duration = Duration::from_secs(90);
const NAMED_GOAL: Duration = Duration::from_secs(60);
const LOOK_INTERVAL: Duration = Duration::from_millis(200);

/// What one fault did.
struct Struck {
    fault: Partial,
    during: Range<Instant>,
    named_after: Option<Duration>,
}

/// Causes faults until each has occurred, and at least `jobs_min` jobs have ended under them.
pub fn run(place: &mut impl Place, home: &Home, options: &Options, jobs_min: u32) {
    let mut dice = Dice::new(options.seed);
    let is_tested = crate::former_binary().is_none();
    assert!(
        is_tested,
        "--mixed upgrades no cluster: unset VIVAT_RELEASED"
    );
    let began = Instant::now();
    let work = all_work(place, home);
    let faults = possible_faults(place, &options.partial);
    let jobs = || home.tally.jobs.load(Ordering::SeqCst);
    let check = |lanes: &[Lane]| {
        let has_failed = lanes.iter().any(Lane::has_failed);
        assert!(!has_failed, "a job has failed; see above");
        assert!(began.elapsed() < RUN_MAX, "not done after {RUN_MAX:?}");
    };

    let lanes = start_lanes(home, &work, LANES);
    let calm_jobs = (CALM_JOBS_PER_KIND * work.len()).min(jobs_min as usize);
    while (jobs() as usize) < calm_jobs {
        check(&lanes);
        thread::sleep(LOOK_INTERVAL);
    }
    let calm = finish(lanes);

    let lanes = start_lanes(home, &work, LANES - 1);
    let wanted = jobs() + jobs_min;
    let mut troubled = Vec::new();
    let mut struck = Vec::new();
    while struck.len() < faults.len() || jobs() < wanted {
        // There is one bad worker at a time.
        home.await_trusted();
        let (fault, worker) = (faults[struck.len() % faults.len()], struck.len() % WORKERS);
        println!(
            "{:>5} s  {:>4} jobs  {fault}",
            began.elapsed().as_secs(),
            jobs()
        );
        // No worker can be named for a fault that no job meets.
        let victims = Lane::start(home, vec![fault.victim()]);
        let (epochs, from) = (home.epochs(), Instant::now());
        let named_after = fault.cause(place, home, worker, &mut dice, HOLD / home.health_speed);
        assert_eq!(home.epochs(), epochs, "{fault}: workers were declared lost");
        struck.push(Struck {
            fault,
            during: from..Instant::now(),
            named_after,
        });
        troubled.extend(victims.finish());
        check(&lanes);
    }
    troubled.extend(finish(lanes));
    home.assert_tidy();
    home.assert_whole();

    print_delays(&work, &calm, &troubled, &struck);
    print_verdicts(&struck);
    println!(
        "chaos: {} jobs under {} faults, all with the expected output, in {} s",
        troubled.len(),
        struck.len(),
        began.elapsed().as_secs()
    );
    check(&[]);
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

fn finish(lanes: Vec<Lane>) -> Vec<Timing> {
    lanes.iter().for_each(Lane::stop);
    lanes.into_iter().flat_map(Lane::finish).collect()
}

/// Prints by how much the slowest job of each kind has missed the median without faults. Jobs that
/// ran while the store was away are left out, because no other worker could help them.
fn print_delays(work: &[Work], calm: &[Timing], troubled: &[Timing], struck: &[Struck]) {
    let meets_outage = |job: &Timing| {
        struck
            .iter()
            .filter(|struck| struck.fault == Partial::BusyStore)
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
        let latest = struck.iter().rfind(|it| it.during.start < slowest.ended);
        println!(
            "{kind:<20} {:>5} {:>21.1} s {:>11.1} s   {}{}",
            jobs.len(),
            median.as_secs_f64(),
            delay.as_secs_f64(),
            latest.map_or_else(String::new, |struck| struck.fault.to_string()),
            missed(delay, DELAY_GOAL)
        );
    }
}

fn print_verdicts(struck: &[Struck]) {
    for fault in Partial::ALL {
        let same = struck.iter().filter(|struck| struck.fault == fault);
        if let Some(longest) = same.filter_map(|struck| struck.named_after).max() {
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
