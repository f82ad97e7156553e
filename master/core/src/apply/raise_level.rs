//! `RaiseLevel`: raises the level, so that masters may write the newer commands and formats.

use super::Context;
use crate::command::{Rejection, Reply};
use crate::level::Level;

pub(super) fn apply(context: &mut Context<'_>, term: u64, to: Level) -> Result<Reply, Rejection> {
    context.state.check_term(term)?;
    let state = &mut *context.state;
    let before = state.level;
    state.level = to.max(before);
    if before < Level::OWNED_KEYS && state.level >= Level::OWNED_KEYS {
        state.move_keys_to_owners();
    }
    if before < Level::MEMBER_KEYS && state.level >= Level::MEMBER_KEYS {
        state.admission.list_joined_keys();
    }
    Ok(Reply::Done)
}
