//! Two schedules that append to tables, and an operator who follows Vivat's advice (S28).
//!
//! The operator remembers all advice, and follows any of it at any time: also twice, and after it
//! has become outdated. The operator also pauses the schedules, and repeats times without any
//! advice. The tables know which windows they really have.

use std::collections::BTreeSet;
use std::ops::Range;

use vivat_core::State;
use vivat_core::command::{Command, Due, ScheduleCommand};
use vivat_core::schedules::{
    Calendar, ClusterTime, PAUSED_BY_HAND, check_run, recent_window, skip_passed,
};
use vivat_core::view;
use vivat_shared::ids::JobId;
use vivat_shared::job::JobSpec;
use vivat_shared::query::{APPEND, DELTA, PARTS_FORMAT};
use vivat_shared::schedule::{RunState, ScheduleReport};

use super::Purpose;
use super::admin::{PERIOD_MS, Periodic, WINDOW, filled, put};
use crate::event::MasterAt;
use crate::evidence::Fact;
use crate::jobs::{self, APPENDS, USES_STORE};
use crate::master::true_time_ms;
use crate::oracle::Violation;
use crate::recipe::Feature;
use crate::world::World;

/// The first is due every few seconds, and the second follows it.
const NAMES: [&str; 2] = ["load", "book"];
/// The numbers of their jobs begin here.
const FIRST_NUMBER: usize = 200;
const TIMEOUT_MS: u64 = 9_000;
/// How a job names the rows of a run: as a window, or as one period by either of its ends.
const PLACEHOLDERS: [&str; 4] = [
    "{previous} {due}",
    "{previous} {due}",
    "{due}",
    "{previous:%s}",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Advice {
    /// `vivat schedule run NAME --due TIME`
    Repeat(&'static str, u64),
    /// `vivat job retry JOB`
    Retry(JobId),
}

/// What the operator has read, and what the tables have.
#[derive(Debug, Default)]
pub struct Pipeline {
    advice: BTreeSet<Advice>,
    /// Each appended window, with the name of its job.
    windows: Vec<(String, Range<u64>)>,
    first_due_ms: Option<u64>,
}

fn report(state: &State, name: &str) -> Option<ScheduleReport> {
    let now = ClusterTime {
        earliest_ms: 0,
        latest_ms: 0,
    };
    Some(view::schedule(state, state.schedules().get(name)?, now))
}

/// Returns true for the follower. It is not paused in the end, so that its queue empties.
pub(super) fn is_follower(name: &str) -> bool {
    name == NAMES[1]
}

fn job(position: usize, appends: bool, placeholders: &str) -> JobSpec {
    let mut job = jobs::scheduled(FIRST_NUMBER + position);
    NAMES[position].clone_into(&mut job.name);
    job.overwrite = false;
    job.priority = 80;
    job.timeout_ms = Some(TIMEOUT_MS);
    let mut parameters = vec![(WINDOW, placeholders), (USES_STORE, "")];
    if appends {
        parameters.extend([(APPENDS, ""), (APPEND, "true"), (PARTS_FORMAT, DELTA)]);
    }
    for (name, value) in parameters {
        job.steps[0]
            .parameters
            .insert(name.to_owned(), value.to_owned());
    }
    job
}

/// Puts the schedules. Then reads what they say, and sometimes acts.
pub(super) fn operate(world: &mut World, at: MasterAt) {
    if !world.faulty || !world.recipe.has(Feature::Pipeline) {
        return;
    }
    let now_ms = true_time_ms(world.env.now_ms);
    let (state, dice) = (&world.masters[at].state, &mut world.env.dice);
    let Some(reports) = report(state, NAMES[0]).zip(report(state, NAMES[1])) else {
        let (first_appends, runs_all) = (dice.chance(600), dice.chance(500));
        let named = NAMES.map(|_| PLACEHOLDERS[dice.index(PLACEHOLDERS.len())]);
        let first = put(
            NAMES[0],
            None,
            job(0, first_appends, named[0]),
            None,
            runs_all,
            now_ms,
        );
        let second = put(
            NAMES[1],
            Some(NAMES[0]),
            job(1, true, named[1]),
            None,
            false,
            now_ms,
        );
        if world.pipeline.first_due_ms.is_none() {
            world.pipeline.first_due_ms = Periodic.after(now_ms);
            world.submit(at, Purpose::Unawaited, vec![first, second]);
        }
        return;
    };

    let (mut running, advice) = (Vec::new(), &mut world.pipeline.advice);
    for (name, report) in NAMES.into_iter().zip([reports.0, reports.1]) {
        let gaps = report.gaps.iter().filter(|gap| gap.refusal.is_none());
        let times = gaps.flat_map(|gap| [gap.first_ms, gap.last_ms]);
        advice.extend(times.map(|due_ms| Advice::Repeat(name, due_ms)));
        for (job, run) in report.runs.iter().filter_map(|run| Some((run.job?, run))) {
            if matches!(run.state, RunState::Failed | RunState::Cancelled) {
                advice.extend([Advice::Retry(job), Advice::Repeat(name, run.due_ms)]);
            } else if matches!(run.state, RunState::Queued | RunState::Running) {
                running.push(job);
            }
        }
    }

    let key = format!("operator-{now_ms}");
    let command = match (
        dice.below(120),
        advice.iter().nth(dice.index(advice.len().max(1))),
    ) {
        (0, _) if let Some(&job) = running.first() => Some(Command::CancelJob { job }),
        (1..=4, _) => return world.outside.is_store_away = false,
        (5..=30, Some(&Advice::Retry(job))) => Some(Command::RetryJob { key, job }),
        (5..=30, Some(&Advice::Repeat(name, due_ms))) => repeat(state, name, due_ms, key),
        (31..=36, _) if let Some(first_ms) = world.pipeline.first_due_ms => {
            let periods = now_ms.saturating_sub(first_ms) / PERIOD_MS;
            let due_ms = first_ms + dice.below(periods + 1) * PERIOD_MS;
            repeat(state, NAMES[dice.index(NAMES.len())], due_ms, key)
        }
        (37..=39, _) => Some(toggle_pause(state, now_ms)),
        _ => None,
    };
    let Some(command) = command else {
        return;
    };
    world.env.note(Fact::OperatorActed);
    world.submit(at, Purpose::Unawaited, vec![command]);
}

fn toggle_pause(state: &State, now_ms: u64) -> Command {
    let schedule = state.schedules().get(NAMES[0]).expect("nobody removes it");
    let command = if schedule.pause_reason.is_some() {
        ScheduleCommand::Resume {
            revision: schedule.revision,
            advance: skip_passed(schedule, &Periodic, now_ms),
        }
    } else {
        let reason = format!("the operator{PAUSED_BY_HAND}");
        ScheduleCommand::Pause { reason }
    };
    let name = NAMES[0].to_owned();
    Command::Schedule { name, command }
}

/// Returns what a leader proposes for `schedule run --due`, unless it refuses.
fn repeat(state: &State, name: &str, due_ms: u64, key: String) -> Option<Command> {
    if due_ms > state.now_ms() {
        return None;
    }
    let schedule = state.schedules().get(name).expect("nobody removes it");
    let known = recent_window(state.schedules(), schedule, due_ms);
    let due: Due = known.unwrap_or_else(|| Periodic.due(due_ms));
    check_run(state, schedule, &key, &Periodic, due).ok()?;
    Some(Command::Schedule {
        name: name.to_owned(),
        command: ScheduleCommand::Run {
            revision: schedule.revision,
            key,
            due,
            job: filled(schedule, due),
        },
    })
}

/// Adds the window of a job to its table. Returns false if the job is no run of the pipeline.
pub fn note_append(world: &mut World, job: &JobSpec) -> bool {
    let window = job.steps[0].parameters.get(WINDOW);
    let Some((Ok(start), Ok(end))) = window
        .and_then(|window| window.split_once(' '))
        .map(|(start, end)| (start.parse(), end.parse()))
    else {
        return false;
    };
    world.env.note(Fact::WindowAppended);
    let windows = &mut world.pipeline.windows;
    let overlaps = |(name, other): &(String, Range<u64>)| {
        *name == job.name && other.start < end && start < other.end
    };
    if windows.iter().any(overlaps) {
        let detail = format!("`{}` has appended the window until {end} twice", job.name);
        world.oracle.report(Violation::new("S28", detail));
    }
    windows.push((job.name.clone(), start..end));
    true
}

/// Checks that each period is in each table, or in a gap that its schedule lists.
pub fn check_end(world: &mut World) {
    let state = world.oracle.state();
    let (Some(first_ms), Some(first)) = (world.pipeline.first_due_ms, report(state, NAMES[0]))
    else {
        return;
    };
    // The next run may still cover the times that were skipped after this one.
    let scheduled = first
        .runs
        .iter()
        .filter(|run| run.state != RunState::Skipped && !run.is_manual);
    let last_ms = scheduled.map(|run| run.due_ms).max().unwrap_or(0);
    let mut has_gaps = false;
    let mut missing = None;
    for name in NAMES {
        let gaps = report(state, name).map_or_else(Vec::new, |report| report.gaps);
        has_gaps |= !gaps.is_empty();
        let Some(schedule) = state.schedules().get(name) else {
            continue;
        };
        if !jobs::has(&schedule.spec.job, APPENDS) {
            continue;
        }
        let windows = world.pipeline.windows.iter();
        let own = windows
            .filter(|(table, _)| table == name)
            .map(|(_, window)| window.clone());
        let listed = gaps.iter().map(|gap| gap.window_start_ms..gap.last_ms);
        // A run can end between two runs of the follower, whose times then still wait.
        let waiting = schedule.queued().map(|due| due.previous_ms..due.at_ms);
        let known = Vec::from_iter(own.chain(listed).chain(waiting));
        let times = std::iter::successors(Some(first_ms), |time_ms| Some(time_ms + PERIOD_MS));
        let mut times = times.take_while(|time_ms| *time_ms <= last_ms);
        let lost =
            times.find(|time_ms| !known.iter().any(|window| window.contains(&(time_ms - 1))));
        missing =
            missing.or(lost.map(|time_ms| format!("`{name}` has lost {time_ms} without a gap")));
    }
    if has_gaps {
        world.env.note(Fact::GapListed);
    }
    if let Some(detail) = missing {
        world.oracle.report(Violation::new("S28", detail));
    }
}
