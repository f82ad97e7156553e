//! Checks that each due time runs exactly once (S25), while the leader's clock jumps.
//!
//! One schedule is due every few seconds and runs all missed times. A second one follows it. Only
//! one clock is wrong at a time, because a majority of the clocks decides what time it is.

use std::time::Duration;

use tokio::time::sleep;
use vivat_client::{ClientOptions, LeaderClient};
use vivat_core::State;
use vivat_shared::details::{Details, ScheduledRun};
use vivat_shared::schedule::{Missed, ScheduleSpec, Trigger};
use vivat_shared::submission::Submission;
use vivat_shared::view::JobState;
use vivat_testkit::dice::Dice;

use crate::evidence::Fact;
use crate::partial::PartialFaults;
use crate::town::{Phase, Town};
use crate::{hosts, jobs, network};

/// The host of the schedules' owner.
pub const HOST: &str = "owner";
const FIRST: &str = "load";
const SECOND: &str = "summary";
const PERIOD_MS: u64 = 5_000;
const JUMPS_MS: [i64; 4] = [20_000, 3_600_000, 365 * 24 * 3_600_000, -3_600_000];
/// For how long a clock stays wrong.
const WRONG_FOR: Duration = Duration::from_secs(6);
/// Longer than a leader takes to read the clocks, so that no reading has two wrong ones.
const RIGHT_FOR: Duration = Duration::from_secs(3);
const LOOK: Duration = Duration::from_millis(400);
/// Time limit for all missed times to run after the last fault.
const CATCHES_UP_WITHIN: Duration = Duration::from_secs(180);

/// Returns true if a seed has schedules.
pub fn are_in(seed: u64) -> bool {
    seed.is_multiple_of(3) && !PartialFaults::are_in(seed)
}

/// Puts the schedules, and disturbs the clocks until the faults end. Then waits for all runs.
pub async fn run(mut dice: Dice, town: Town) -> turmoil::Result {
    town.set_only_wrong_clock(0, 0);
    let options = ClientOptions {
        transport: network::transport(HOST, &town),
        ..ClientOptions::default()
    };
    let client = LeaderClient::new(hosts::endpoints(), options);
    // The first one gets its real times last, so that none of its successes lacks the follower.
    for spec in [
        spec(FIRST, Trigger::Cron("@yearly".to_owned())),
        spec(SECOND, Trigger::After(FIRST.to_owned())),
        spec(
            FIRST,
            Trigger::Cron(format!("*/{} * * * * *", PERIOD_MS / 1_000)),
        ),
    ] {
        while client.schedules().put(&spec).await.is_err() {
            sleep(LOOK).await;
        }
    }
    let begun_ms = town.true_time_ms();

    while town.phase() == Phase::Faults {
        let leader = town
            .masters()
            .into_iter()
            .find(|(_, raft)| raft.leadership().borrow().is_leader)
            .map_or(0, |(seat, _)| seat);
        town.set_only_wrong_clock(leader, *dice.pick(&JUMPS_MS).unwrap_or(&0));
        town.note(Fact::ClockJumped);
        sleep(WRONG_FOR).await;
        town.set_only_wrong_clock(leader, 0);
        sleep(RIGHT_FOR).await;
    }
    if tokio::time::timeout(CATCHES_UP_WITHIN, catch_up(&client, &town, begun_ms))
        .await
        .is_err()
    {
        town.violate("S25", "a due time has not run");
    }
    Ok(())
}

async fn catch_up(client: &LeaderClient, town: &Town, begun_ms: u64) {
    let last_ms = town.true_time_ms() / PERIOD_MS * PERIOD_MS;
    let first_ms = (begun_ms + 1).next_multiple_of(PERIOD_MS);
    await_state(town, |state| {
        let runs = runs(state, FIRST);
        runs.iter().any(|(due_ms, _)| *due_ms == first_ms)
            && runs.iter().any(|(due_ms, _)| *due_ms >= last_ms)
    })
    .await;
    while client.schedules().pause(FIRST).await.is_err() {
        sleep(LOOK).await;
    }
    await_state(town, |state| {
        let (first, second) = (runs(state, FIRST), runs(state, SECOND));
        first
            .iter()
            .chain(&second)
            .all(|(_, state)| state.is_final())
            && successes(&first).len() == second.len()
    })
    .await;
    for _ in (first_ms..=last_ms).step_by(usize::try_from(PERIOD_MS).unwrap_or(1)) {
        town.note(Fact::DueTimeRan);
    }
}

async fn await_state(town: &Town, holds: impl Fn(&State) -> bool) {
    while town.masters().is_empty() || !town.masters().iter().all(|(_, raft)| raft.read(&holds)) {
        sleep(LOOK).await;
    }
}

/// Checks the jobs of one master's state. It does not rely on what the schedules have recorded.
pub fn check(state: &State, town: &Town) {
    let (first, second) = (runs(state, FIRST), runs(state, SECOND));
    let followed: Vec<u64> = second.iter().map(|(due_ms, _)| *due_ms).collect();
    let mut pairs = first.windows(2).chain(second.windows(2));
    let problem = if first
        .windows(2)
        .any(|pair| pair[1].0 != pair[0].0 + PERIOD_MS)
    {
        "a due time is repeated or missing"
    } else if first
        .iter()
        .any(|(due_ms, _)| *due_ms > town.true_time_ms())
    {
        "a run has started before its time"
    } else if !successes(&first).starts_with(&followed) {
        "the follower does not run once for each success"
    } else if pairs.any(|pair| !pair[0].1.is_final()) {
        "runs overlap"
    } else {
        return;
    };
    town.violate("S25", format_args!("{problem}: {first:?}, {second:?}"));
}

/// Returns the due time and the state of each job of a schedule.
fn runs(state: &State, name: &str) -> Vec<(u64, JobState)> {
    state
        .jobs()
        .filter(|job| job.spec.name == name)
        .filter_map(|job| Some((job.details().get::<ScheduledRun>()?.due_ms, job.state())))
        .collect()
}

fn successes(runs: &[(u64, JobState)]) -> Vec<u64> {
    runs.iter()
        .filter(|(_, state)| *state == JobState::Succeeded)
        .map(|(due_ms, _)| *due_ms)
        .collect()
}

fn spec(name: &str, trigger: Trigger) -> ScheduleSpec {
    let mut job = jobs::spec(&format!("{name}-{{due:%s}}"));
    name.clone_into(&mut job.name);
    // Few tasks, so that the runs catch up soon.
    job.split_bytes = 1 << 20;
    job.steps[0].reducers = 1;
    ScheduleSpec {
        name: name.to_owned(),
        trigger,
        zone: None,
        missed: Missed::All,
        job,
        submission: Submission::default(),
        details: Details::default(),
        line: String::new(),
    }
}
