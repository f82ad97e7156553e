//! S16: the reduces of a round read the same records of each map. So no reduce, running or
//! finished, outlasts an entry in which a map's checksum changes.

use super::{Violation, ensure};
use crate::state::{Job, Round, State};

pub(super) fn check_step(before: &State, after: &State) -> Vec<Violation> {
    let check = |old: &Job| {
        let new = after.job(old.id).filter(|new| new.retries == old.retries)?;
        check_round(old.active()?.round(), new.active()?.round())
    };
    before.jobs().filter_map(check).collect()
}

fn check_round(old: &Round, new: &Round) -> Option<Violation> {
    if old.id != new.id || new.replaces(old) || old.repeats == new.repeats {
        return None;
    }
    let has_changed = |map: &u32| {
        let checksum = old.repeats.checksum(*map);
        checksum.is_some() && checksum != new.repeats.checksum(*map)
    };
    let map = (0..old.maps.len()).find(has_changed)?;
    let outlasts = |partition: u32| {
        let live = new.reduces.live(partition).iter().copied();
        let mut attempts = live.chain(new.reduces.accepted(partition));
        attempts.any(|attempt| attempt.number <= old.reduces.granted(partition))
    };
    ensure(!(0..new.reducers).any(outlasts), "S16", || {
        format!("a reduce of {} outlasts other records of map {map}", new.id)
    })
}
