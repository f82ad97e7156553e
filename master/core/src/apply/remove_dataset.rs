//! `RemoveDataset`: removes a dataset that no job reads (S15). With `when_unread`, a dataset that
//! jobs still read loses its name now and is deleted when the last of them ends.

use vivat_shared::ids::{DatasetId, JobId};

use super::{Context, check_dataset_change};
use crate::command::{Event, Rejection, Reply};
use crate::level::Level;
use crate::state::{Dataset, State};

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
        .ok_or_else(|| Rejection::UnknownDatasetName(name.to_owned()))?;
    check_dataset_change(state, &context.caller, known)?;
    if let Some(job) = reader_of_owner(state, known)
        && !when_unread
    {
        return Err(Rejection::DatasetInUse {
            name: name.to_owned(),
            job,
        });
    }
    if known.readers.is_empty() {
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

/// Returns a job of the dataset's owner that reads the dataset. Other owners' jobs don't count: the
/// dataset's owner can't end them, so they could block the removal indefinitely.
fn reader_of_owner(state: &State, dataset: &Dataset) -> Option<JobId> {
    let counts = |job: &JobId| {
        let known = state.job(*job);
        state.level < Level::V0_2 || known.is_some_and(|known| known.owner == dataset.owner)
    };
    dataset.readers.iter().copied().find(counts)
}
