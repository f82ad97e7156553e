//! `AbandonDataset`: removes a dataset whose writer has given up. It was never visible. Workers
//! delete its blocks after they compare them with the directory.

use vivat_shared::ids::DatasetId;

use super::Context;
use super::append_blocks::open_dataset;
use crate::command::{Event, Rejection, Reply};

pub(super) fn apply(
    context: &mut Context<'_>,
    dataset: DatasetId,
    term: u64,
) -> Result<Reply, Rejection> {
    context.state.check_term(term)?;
    let known = open_dataset(context.state, dataset)?;
    context.check_owner(known.owner.as_ref(), dataset)?;
    context.state.directory.remove(dataset);
    context.events.push(Event::DatasetChanged { dataset });
    Ok(Reply::Done)
}
