//! `RemoveDataset`: removes a dataset that no job reads (S15). With `when_unread`, a dataset that
//! jobs still read loses its name now and is deleted when the last of them ends. Without it, ended
//! jobs give up an upload that they keep for a retry.

use vivat_shared::ids::{DatasetId, JobId};

use super::{Context, check_dataset_change};
use crate::command::{Event, Rejection, Reply};
use crate::level::Level;
use crate::state::{Dataset, Job, Lifetime, State};

pub(super) fn apply(
    context: &mut Context<'_>,
    name: &str,
    dataset: DatasetId,
    when_unread: bool,
) -> Result<Reply, Rejection> {
    let state = &mut *context.state;
    let known = state
        .directory
        .named(name)
        .filter(|known| known.id == dataset)
        // An upload may have lost its name to a later command with the same key.
        .or_else(|| {
            state
                .directory
                .get(dataset)
                .filter(|known| known.lifetime == Lifetime::Upload)
        })
        .ok_or_else(|| Rejection::UnknownDatasetName(name.to_owned()))?;
    check_dataset_change(state, &context.caller, known)?;
    if let Some(schedule) = state.schedules.find_by_upload(dataset) {
        return Err(Rejection::ScheduleConflict {
            name: schedule.spec.name.clone(),
            problem: format!("its runs read `{name}`, which goes when the schedule is removed"),
        });
    }
    if let Some(job) = reader_of_owner(state, known)
        && !when_unread
    {
        return Err(Rejection::DatasetInUse {
            name: name.to_owned(),
            job,
        });
    }
    if known.lifetime == Lifetime::Upload && !when_unread {
        give_up_retries(state, dataset);
    }
    if state
        .directory
        .get(dataset)
        .is_some_and(|known| known.readers.is_empty())
    {
        state.directory.remove(dataset);
    } else {
        state.directory.update(dataset, |known| {
            if let Some(sealed) = &mut known.sealed {
                sealed.named = false;
            }
        });
    }
    state.shares.set_dataset(dataset, None);
    context.events.push(Event::DatasetChanged { dataset });
    Ok(Reply::Done)
}

/// Takes the ended jobs out of the readers of an upload.
pub(super) fn give_up_retries(state: &mut State, dataset: DatasetId) {
    let readers = state
        .directory
        .get(dataset)
        .map(|known| known.readers.clone());
    for job in readers.into_iter().flatten() {
        if let Some(resume) = state.job_mut(job).and_then(Job::resume_mut) {
            resume.uploads.remove(&dataset);
            state
                .directory
                .update(dataset, |known| known.readers.remove(&job));
        }
    }
}

/// Returns a job of the dataset's owner that reads the dataset. Other owners' jobs don't count: the
/// dataset's owner can't end them, so they could block the removal indefinitely.
fn reader_of_owner(state: &State, dataset: &Dataset) -> Option<JobId> {
    let counts = |job: &JobId| {
        let known = state.job(*job).filter(|known| known.active().is_some());
        state.level < Level::V0_2 || known.is_some_and(|known| known.owner == dataset.owner)
    };
    dataset.readers.iter().copied().find(counts)
}
