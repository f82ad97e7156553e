//! Creates or replaces a schedule. A replaced one keeps its runs, its pause and its last due time.

use std::collections::BTreeSet;
use std::sync::Arc;

use vivat_shared::binary;
use vivat_shared::caller::Caller;
use vivat_shared::identity::Name;
use vivat_shared::ids::{DatasetId, JobId};
use vivat_shared::schedule::{ScheduleSpec, Trigger};

use super::{check_advance, conflict, skip};
use crate::apply::Context;
use crate::apply::effects::release_dataset;
use crate::command::{Advance, Rejection, Reply, not_yours};
use crate::limits::{
    OWNER_SCHEDULE_BYTES_MAX, OWNER_SCHEDULES_MAX, SCHEDULE_BYTES_MAX, SCHEDULES_MAX,
};
use crate::schedules::Syntax;
use crate::state::{ActiveRun, Lifetime, Schedule, State};

pub(super) fn apply(
    context: &mut Context<'_>,
    spec: &Arc<ScheduleSpec>,
    advance: &Advance,
) -> Result<Reply, Rejection> {
    let name = spec.name.as_str();
    let owner = context.owner();
    let state = &mut *context.state;
    let former = state.schedules.get(name).cloned();
    let is_new = former.is_none();
    let former = former.unwrap_or_else(|| Arc::new(Schedule::new(Arc::clone(spec))));
    // An admin's job must not run under another's name, nor another's schedule change its owner.
    let is_adopted = former.owner().is_none() && context.caller.is_admin();
    if !is_new && !is_adopted && former.owner() != owner.as_ref() {
        return Err(not_yours(format!("schedule `{name}`")));
    }
    if let Trigger::After(followed) = &spec.trigger {
        check_followed(state, &context.caller, &former, followed)?;
    }
    let spec_bytes = binary::size(spec) as u64;
    check_quota(state, owner.as_ref(), name, spec_bytes)?;
    let syntax = Syntax::at(state.level);
    let has_new_times = is_new
        || former.spec.trigger != spec.trigger
        || former.follows().is_none()
            && (former.spec.zone != spec.zone || former.syntax() != syntax);
    if has_new_times {
        check_advance(&former, advance)?;
    }

    let mut active = former.active;
    if is_new {
        active =
            orphaned_run(state, owner.as_ref(), name).map(|job| ActiveRun::new(job, state.now_ms));
        state.schedules.insert(Arc::clone(&former));
    }
    if has_new_times {
        skip(state, &former, advance, "the schedule got other times");
    } else {
        state
            .schedules
            .update(name, |schedule| bring_forward(schedule, advance));
    }
    let uploads = adopt_uploads(state, owner.as_ref(), spec, &former.uploads);
    let unused = &former.uploads - &uploads;
    state.schedules.last_revision += 1;
    let revision = state.schedules.last_revision;
    state.schedules.update(name, |schedule| {
        schedule.spec = Arc::clone(spec);
        schedule.spec_bytes = spec_bytes;
        schedule.revision = revision;
        schedule.uploads = uploads;
        schedule.active = active;
        schedule.memory.syntax = syntax;
        schedule.identity = match &context.caller {
            Caller::Local => None,
            Caller::Known(identity) => Some(identity.clone()),
        };
    });
    release_uploads(context, &unused);
    Ok(Reply::Done)
}

fn check_followed(
    state: &State,
    caller: &Caller,
    schedule: &Schedule,
    followed: &str,
) -> Result<(), Rejection> {
    let first = state.schedules.get_for(caller, followed)?;
    // That owner could start an admin's job for any time, and could not remove their own schedule.
    if let Some(other) = first.owner()
        && caller.owner() != Some(other)
    {
        let problem =
            format!("`{followed}` belongs to {other}: follow one of your own, or use `--cron`");
        return Err(conflict(schedule, problem));
    }
    if state
        .schedules
        .chain(&first.spec)
        .any(|earlier| earlier.name == schedule.spec.name)
    {
        let problem = format!("with `--after {followed}` it would wait for itself");
        return Err(conflict(schedule, problem));
    }
    Ok(())
}

/// Corrects a next time that was chosen while the clocks were ahead.
fn bring_forward(schedule: &mut Schedule, advance: &Advance) {
    if advance.next_due_ms > Some(schedule.last_due_ms) {
        schedule.next_due_ms = schedule.next_due_ms.min(advance.next_due_ms);
        schedule.chosen_at_ms = advance.chosen_at_ms;
    }
}

fn check_quota(
    state: &State,
    owner: Option<&Name>,
    name: &str,
    spec_bytes: u64,
) -> Result<(), Rejection> {
    let schedules = &state.schedules;
    let mut all = schedules.usage();
    let mut own = owner
        .map(|owner| schedules.owner_usage(owner))
        .unwrap_or_default();
    if let Some(replaced) = schedules.get(name) {
        all.exclude(replaced);
        if owner.is_some() && replaced.owner() == owner {
            own.exclude(replaced);
        }
    }
    let limit = if own.count >= OWNER_SCHEDULES_MAX {
        format!("{OWNER_SCHEDULES_MAX} schedules of one owner")
    } else if own.bytes.saturating_add(spec_bytes) > OWNER_SCHEDULE_BYTES_MAX {
        format!("{OWNER_SCHEDULE_BYTES_MAX} bytes of the schedules of one owner")
    } else if all.count >= SCHEDULES_MAX {
        format!("{SCHEDULES_MAX} schedules")
    } else if all.bytes.saturating_add(spec_bytes) > SCHEDULE_BYTES_MAX {
        format!("{SCHEDULE_BYTES_MAX} bytes of all schedules")
    } else {
        return Ok(());
    };
    Err(Rejection::Limit { limit })
}

/// Returns the job that a removed schedule of this name still runs. The new one waits for it.
fn orphaned_run(state: &State, owner: Option<&Name>, name: &str) -> Option<JobId> {
    let origins = &state.schedules.origins;
    state
        .active
        .iter()
        .filter(|job| {
            origins
                .get(*job)
                .is_some_and(|origin| origin.schedule == name)
        })
        .filter_map(|job| state.job(*job))
        .find(|job| job.owner.as_ref() == owner)
        .map(|job| job.id)
}

/// Makes the owner's uploads that the job reads permanent, and returns them.
fn adopt_uploads(
    state: &mut State,
    owner: Option<&Name>,
    spec: &ScheduleSpec,
    adopted: &BTreeSet<DatasetId>,
) -> BTreeSet<DatasetId> {
    let uploads: BTreeSet<DatasetId> = spec
        .job
        .inputs_and_side_files()
        .filter_map(|input| state.directory.named(input.dataset()?))
        .filter(|dataset| dataset.owner.as_ref() == owner)
        .filter(|dataset| dataset.lifetime == Lifetime::Upload || adopted.contains(&dataset.id))
        .map(|dataset| dataset.id)
        .collect();
    for upload in &uploads {
        state
            .directory
            .update(*upload, |dataset| dataset.lifetime = Lifetime::Permanent);
    }
    uploads
}

/// Makes datasets uploads again, so that each goes with its last reader.
pub(super) fn release_uploads(context: &mut Context<'_>, uploads: &BTreeSet<DatasetId>) {
    for upload in uploads {
        context
            .state
            .directory
            .update(*upload, |dataset| dataset.lifetime = Lifetime::Upload);
        release_dataset(context, *upload);
    }
}
