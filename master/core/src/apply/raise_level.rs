//! `RaiseLevel`: raises the level, so that masters may write the newer commands and formats.

use super::{Context, schedules};
use crate::command::{Rejection, Reply};
use crate::level::Level;
use crate::limits::NUMBERS_SKIPPED;

pub(super) fn apply(context: &mut Context<'_>, term: u64, to: Level) -> Result<Reply, Rejection> {
    context.state.check_term(term)?;
    let state = &mut *context.state;
    let before = state.level;
    state.level = to.max(before);
    if before < Level::V0_2 && state.level >= Level::V0_2 {
        state.move_keys_to_owners();
        state.admission.list_joined_keys();
    }
    let is_new = before == Level(0) && state.last_job == 0 && state.last_worker == 0;
    if before < Level::V0_6 && state.level >= Level::V0_6 && !is_new {
        state.upgraded_at_ms = state.now_ms;
    }
    if before < Level::V0_7 && state.level >= Level::V0_7 {
        schedules::note_upgrade(state);
    }
    // An older release has given two restores of one backup the same job numbers. Only a restore
    // skips so many terms.
    let is_restored = term >= NUMBERS_SKIPPED;
    if before < Level::V0_8 && state.level >= Level::V0_8 && is_restored {
        state.last_job = state.last_job.max(state.now_ms);
    }
    Ok(Reply::Done)
}
