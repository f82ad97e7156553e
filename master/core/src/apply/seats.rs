//! `SeatCommand`: changes which masters the cluster should have, and starts a restored backup.

use std::collections::BTreeMap;

use vivat_shared::details::RestoredJob;
use vivat_shared::ids::{JobId, Seat, WorkerEpoch};
use vivat_shared::job::OutputLocation;
use vivat_shared::view::JobState;

use super::effects::expire;
use super::{Context, skip_ids};
use crate::command::{Rejection, Reply, SeatChange, SeatCommand};
use crate::level::Level;
use crate::limits::{ADDRESS_BYTES_MAX, NUMBERS_SKIPPED, SEATS_CHANGING_MAX};
use crate::state::{Job, State, Worker};

pub(super) fn apply(context: &mut Context<'_>, command: &SeatCommand) -> Result<Reply, Rejection> {
    match command {
        SeatCommand::Want {
            seat,
            before,
            after,
        } => want(context, *seat, before.as_ref(), after.as_ref()),
        SeatCommand::BeginAnew => {
            begin_anew(context);
            skip_ids::skip_count(context.state, NUMBERS_SKIPPED);
            Ok(Reply::Done)
        }
        SeatCommand::Restore { time_ms } => {
            begin_anew(context);
            skip_ids::skip_to_time(context.state, *time_ms);
            Ok(Reply::Done)
        }
    }
}

fn want(
    context: &mut Context<'_>,
    seat: Seat,
    before: Option<&SeatChange>,
    after: Option<&SeatChange>,
) -> Result<Reply, Rejection> {
    let seats = &mut context.state.seats;
    let now = seats.get(&seat);
    if now == after {
        return Ok(Reply::Done);
    }
    if now != before {
        return Err(Rejection::SeatChanged(seat));
    }
    let Some(after) = after else {
        seats.remove(&seat);
        return Ok(Reply::Done);
    };
    let joins = after.joins.as_ref();
    if joins.is_some_and(|joins| joins.raft_address.len() > ADDRESS_BYTES_MAX) {
        let limit = format!("{ADDRESS_BYTES_MAX} bytes of an address");
        return Err(Rejection::Limit { limit });
    }
    if now.is_none() && seats.len() >= SEATS_CHANGING_MAX {
        let limit = format!("{SEATS_CHANGING_MAX} seats that change at once");
        return Err(Rejection::Limit { limit });
    }
    seats.insert(seat, after.clone());
    Ok(Reply::Done)
}

fn begin_anew(context: &mut Context<'_>) {
    let workers = context.state.workers();
    let workers: Vec<WorkerEpoch> = workers
        .filter(|worker| worker.is_registered())
        .map(Worker::current)
        .collect();
    for worker in workers {
        expire(context, worker, "the masters come from a backup", &[]);
    }
    let state = &mut *context.state;
    // This rule is newer than that level. No log has this command: a restore applies it offline.
    if state.level >= Level::V0_5 {
        mark_restored_jobs(state);
    }
    if state.level >= Level::V0_8 {
        state.restored_index = state.applied_index();
    }
    state.seats.clear();
    super::schedules::note_restore(context);
}

/// Tells the jobs that have not ended that they may have committed since the backup.
fn mark_restored_jobs(state: &mut State) {
    // A job that has failed may have been retried since.
    let mut first_unsettled: BTreeMap<&str, JobId> = BTreeMap::new();
    for job in state
        .jobs()
        .filter(|job| job.state() != JobState::Succeeded)
    {
        let first = first_unsettled.entry(place(job)).or_insert(job.id);
        *first = job.id.min(*first);
    }
    let mark = |job: &Job| RestoredJob {
        retries: job.retries,
        settled_below: first_unsettled.get(place(job)).map_or(0, |first| first.0),
    };
    let active = state.active.iter().filter_map(|id| state.job(*id));
    let marks: Vec<(JobId, RestoredJob)> = active.map(|job| (job.id, mark(job))).collect();
    for (id, mark) in marks {
        if let Some(reported) = state.reported_mut(id) {
            reported.lasting.add(&mark);
        }
    }
}

fn place(job: &Job) -> &str {
    match &job.spec.output {
        OutputLocation::Directory { path, .. } => path,
        OutputLocation::Objects { url } => url.trim_end_matches('/'),
        // The backup has the datasets.
        OutputLocation::Dataset { .. } => "",
    }
}
