//! `Share`: sets who else may read or change a dataset or a job. Only the owner and admins may do
//! this.

use super::Context;
use crate::command::{Rejection, Reply, ShareCommand};
use crate::level::Level;

pub(super) fn apply(context: &mut Context<'_>, command: &ShareCommand) -> Result<Reply, Rejection> {
    context.check_level(Level::V0_2)?;
    let (ShareCommand::Dataset { with, .. } | ShareCommand::Job { with, .. }) = command;
    if let Some(with) = with {
        with.validate().map_err(Rejection::InvalidSpec)?;
    }
    match command {
        ShareCommand::Dataset { name, with } => {
            let known = context.state.directory.named(name);
            let known = known.ok_or_else(|| Rejection::UnknownDatasetName(name.clone()))?;
            context.check_owner(known.owner.as_ref(), format!("`{name}`"))?;
            let dataset = known.id;
            context.state.shares.set_dataset(dataset, with.clone());
        }
        ShareCommand::Job { job, with } => {
            let known = context.state.job(*job).ok_or(Rejection::UnknownJob(*job))?;
            context.check_owner(known.owner.as_ref(), job)?;
            context.state.shares.set_job(*job, with.clone());
        }
    }
    Ok(Reply::Done)
}
