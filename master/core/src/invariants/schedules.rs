//! S25: a schedule never returns to a due time, and waits only for a job that has not ended.

use super::{Violation, ensure};
use crate::state::State;

pub(super) fn check(state: &State) -> Vec<Violation> {
    let schedules = &state.schedules;
    let is_indexed = schedules.is_indexed()
        && schedules
            .origins
            .keys()
            .all(|job| state.job(*job).is_some());
    let mut violations = Vec::from_iter(ensure(is_indexed, "S25", || {
        "the indexes of schedules are wrong".to_owned()
    }));
    for schedule in schedules.iter() {
        let name = &schedule.spec.name;
        let goes_forward = schedule
            .next_due_ms
            .is_none_or(|next_ms| next_ms > schedule.last_due_ms);
        violations.extend(ensure(goes_forward, "S25", || {
            format!("`{name}` would repeat a due time")
        }));
        let can_go_on = schedule
            .active
            .is_none_or(|active| state.active.contains(&active.job));
        violations.extend(ensure(can_go_on, "S25", || {
            format!("`{name}` waits for a job that has ended")
        }));
    }
    violations
}

pub(super) fn check_step(before: &State, after: &State) -> Vec<Violation> {
    before
        .schedules
        .iter()
        .filter_map(|old| {
            let name = &old.spec.name;
            let new = after.schedules.get(name)?;
            // Another revision may be a new schedule with the name of a removed one.
            let holds = new.last_due_ms >= old.last_due_ms || new.revision != old.revision;
            ensure(holds, "S25", || {
                format!("the last due time of `{name}` went back")
            })
        })
        .collect()
}
