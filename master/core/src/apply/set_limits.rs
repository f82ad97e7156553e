//! `SetLimits`: changes the limits of an owner, or the default. A lower limit takes nothing away.
//! It only holds back new grants and new data.

use vivat_shared::owner_limits::{LimitChange, Limits};

use super::Context;
use crate::command::{Rejection, Reply};
use crate::level::Level;
use crate::limits::LIMITED_OWNERS_MAX;

pub(super) fn apply(context: &mut Context<'_>, change: &LimitChange) -> Result<Reply, Rejection> {
    context.check_level(Level::V0_6)?;
    if !context.caller.is_admin() {
        return Err(Rejection::NotAllowed {
            problem: "only an admin may set limits".to_owned(),
        });
    }

    let limits = &mut context.state.owner_limits;
    let Some(owner) = &change.owner else {
        limits.set_defaults(changed(limits.defaults(), change));
        return Ok(Reply::Done);
    };
    let before = limits.own(Some(owner));
    let after = changed(before, change);
    let is_new = before == Limits::default() && after != before;
    if is_new && limits.names().len() >= LIMITED_OWNERS_MAX {
        return Err(Rejection::Limit {
            limit: format!("{LIMITED_OWNERS_MAX} owners with limits of their own"),
        });
    }
    limits.set_own(owner, after);
    Ok(Reply::Done)
}

fn changed(limits: Limits, change: &LimitChange) -> Limits {
    Limits {
        slots: change.slots.unwrap_or(limits.slots),
        disk: change.disk.unwrap_or(limits.disk),
    }
}
