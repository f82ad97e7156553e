//! The commands that admins type, and the runs of the schedules that they create.

use std::collections::BTreeSet;
use std::sync::Arc;

use vivat_core::State;
use vivat_core::command::{
    Command, DataCommand, Due, FilledJob, ScheduleCommand, SeatChange, SeatCommand, ShareCommand,
};
use vivat_core::schedules::{Calendar, advance_for_put, next_command, skip_passed};
use vivat_core::state::Schedule;
use vivat_shared::details::Details;
use vivat_shared::ids::{JobId, Seat, WorkerId};
use vivat_shared::job::JobSpec;
use vivat_shared::schedule::{Missed, ScheduleSpec, Trigger};
use vivat_shared::submission::Submission;

use super::{Purpose, leaving, pipeline};
use crate::event::MasterAt;
use crate::evidence::Fact;
use crate::jobs;
use crate::master::true_time_ms;
use crate::prng::Prng;
use crate::world::World;

/// The first schedule is due every few seconds, and the second follows it.
const SCHEDULES: [&str; 2] = ["first", "follower"];
pub(super) const PERIOD_MS: u64 = 5_000;
/// The parameter of a job that gets the window of its run.
pub(super) const WINDOW: &str = "window";
/// The numbers of their jobs begin here.
const FIRST_NUMBER: usize = 100;

pub(super) struct Periodic;

impl Calendar for Periodic {
    fn after(&self, time_ms: u64) -> Option<u64> {
        Some((time_ms + 1).next_multiple_of(PERIOD_MS))
    }

    fn before(&self, time_ms: u64) -> Option<u64> {
        time_ms.next_multiple_of(PERIOD_MS).checked_sub(PERIOD_MS)
    }
}

/// Proposes a random command, if there is a leader. The log may refuse it.
pub fn act(world: &mut World) {
    let Some(at) = world.raft.leader.filter(|at| world.is_open(*at)) else {
        return;
    };
    let now_ms = true_time_ms(world.env.now_ms);
    let dice = &mut world.env.dice;
    let state = &world.masters[at].state;
    let jobs: Vec<JobId> = state.jobs().map(|job| job.id).collect();
    let job = jobs
        .get(dice.index(jobs.len()))
        .copied()
        .unwrap_or(JobId(1));
    let command = match dice.below(12) {
        0 => ShareCommand::Job { job, with: None }.into(),
        1 => Command::GiveUpNotice { job },
        2 => DataCommand::PutValue {
            key: format!("put-{now_ms}"),
            name: "value".to_owned(),
            value: now_ms.to_le_bytes().to_vec(),
            expect_version: None,
        }
        .into(),
        3 => SeatCommand::Want {
            seat: Seat(3),
            before: None,
            after: Some(SeatChange {
                retires: BTreeSet::new(),
                joins: None,
            }),
        }
        .into(),
        // Clients would miss their own jobs.
        4 if state.job(job).is_some_and(|job| job.spec.overwrite) => Command::ForgetJob { job },
        5 | 6 => {
            let workers: Vec<WorkerId> = state.workers().map(|worker| worker.id).collect();
            let Some(&worker) = workers.get(dice.index(workers.len())) else {
                return;
            };
            return leaving::remove(world, at, worker);
        }
        _ => change_schedule(dice, state, now_ms),
    };
    world.submit(at, Purpose::Unawaited, vec![command]);
}

fn change_schedule(dice: &mut Prng, state: &State, now_ms: u64) -> Command {
    let position = usize::from(state.schedules().get(SCHEDULES[0]).is_some() && dice.chance(400));
    let name = SCHEDULES[position].to_owned();
    let known = state.schedules().get(&name).map(Arc::as_ref);
    let command = match (known, dice.below(6)) {
        (Some(_), 0) => ScheduleCommand::Remove,
        (Some(_), 1) => ScheduleCommand::Pause {
            reason: "by hand".to_owned(),
        },
        (Some(known), 2 | 3) => ScheduleCommand::Resume {
            revision: known.revision,
            advance: skip_passed(known, &Periodic, now_ms),
        },
        (Some(known), 4) => ScheduleCommand::Run {
            revision: known.revision,
            key: format!("run-{now_ms}"),
            due: Periodic.due(now_ms),
            job: filled(known, Periodic.due(now_ms)),
        },
        (_, _) => {
            let followed = (position > 0).then_some(SCHEDULES[0]);
            let job = jobs::scheduled(FIRST_NUMBER + position);
            return put(&name, followed, job, known, dice.chance(500), now_ms);
        }
    };
    Command::Schedule { name, command }
}

pub(super) fn put(
    name: &str,
    followed: Option<&str>,
    job: JobSpec,
    known: Option<&Schedule>,
    runs_all: bool,
    now_ms: u64,
) -> Command {
    let (trigger, calendar) = match followed {
        None => (Trigger::Cron("periodic".to_owned()), Some(&Periodic)),
        Some(followed) => (Trigger::After(followed.to_owned()), None),
    };
    let spec = ScheduleSpec {
        name: name.to_owned(),
        trigger,
        zone: None,
        missed: if runs_all { Missed::All } else { Missed::Last },
        job,
        submission: Submission::default(),
        details: Details::default(),
        line: String::new(),
    };
    Command::Schedule {
        name: name.to_owned(),
        command: ScheduleCommand::Put {
            spec: Arc::new(spec),
            advance: advance_for_put(known.zip(Some(&Periodic)), calendar, now_ms),
        },
    }
}

pub(super) fn filled(schedule: &Schedule, due: Due) -> Box<FilledJob> {
    let mut spec = schedule.spec.job.clone();
    if let Some(window) = spec.steps[0].parameters.get_mut(WINDOW) {
        // A job that names one end deals with the period beside it.
        let (start_ms, end_ms) = match (window.contains("{previous"), window.contains("{due")) {
            (true, false) => (due.previous_ms, due.previous_ms + PERIOD_MS),
            (false, true) => (due.at_ms.saturating_sub(PERIOD_MS), due.at_ms),
            _ => (due.previous_ms, due.at_ms),
        };
        *window = format!("{start_ms} {end_ms}");
    }
    let submission = Submission::default();
    Box::new(FilledJob { spec, submission })
}

/// Starts the runs that are due. After the faults, it pauses the schedules, so that all jobs end.
pub(super) fn run_schedules(world: &mut World, at: MasterAt) {
    let now_ms = true_time_ms(world.env.now_ms);
    let level = world.masters[at].state.level();
    let mut commands = Vec::new();
    for schedule in world.masters[at].state.schedules().iter() {
        let command = if world.faulty || pipeline::is_follower(&schedule.spec.name) {
            next_command(schedule, &Periodic, level, now_ms, &|due| {
                Ok(filled(schedule, due))
            })
        } else {
            let reason = "the run ends".to_owned();
            let is_running = schedule.pause_reason.is_none();
            is_running.then_some(ScheduleCommand::Pause { reason })
        };
        let name = schedule.spec.name.clone();
        commands.extend(command.map(|command| Command::Schedule { name, command }));
    }
    if !commands.is_empty() {
        if world.faulty {
            world.env.note(Fact::RunFired);
        }
        world.submit(at, Purpose::Unawaited, commands);
    }
}
