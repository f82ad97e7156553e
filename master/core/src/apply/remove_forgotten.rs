//! `RemoveForgotten`: after a restore, gives up the datasets that are newer than the backup. The
//! directory doesn't know them, but a later backup might. So their blocks stay on the workers'
//! disks until this command marks the datasets as deleted.

use vivat_shared::ids::DatasetId;

use super::Context;
use crate::command::{Rejection, Reply};
use crate::level::Level;

pub(super) fn apply(context: &mut Context<'_>, until: DatasetId) -> Result<Reply, Rejection> {
    context.check_level(Level::V0_2)?;
    context.state.directory.remove_forgotten(until);
    Ok(Reply::Done)
}
