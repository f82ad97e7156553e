//! S1 and S3: an accepted job stays until it has ended and is forgotten. Its end never changes,
//! unless it is retried. A job that succeeded can't be retried.

use super::Violation;
use crate::state::{Job, JobEnd, Life, State};

pub(super) fn check(before: &State, after: &State) -> Vec<Violation> {
    before
        .jobs()
        .filter_map(|old| check_job(old, after.job(old.id)))
        .collect()
}

fn check_job(old: &Job, new: Option<&Job>) -> Option<Violation> {
    let violation = |id, what: &str| {
        Some(Violation {
            id,
            detail: format!("{} {what}", old.id),
        })
    };
    let retried = new.is_some_and(|new| new.retries > old.retries);
    match (&old.life, new.map(|new| &new.life)) {
        (Life::Active(_), None) => violation("S1", "vanished before it ended"),
        (Life::Ended(was), Some(Life::Ended(is)))
            if !retried && (&was.end, was.at_ms, was.round) != (&is.end, is.at_ms, is.round) =>
        {
            violation("S3", "ended a second time")
        }
        (Life::Ended(_), Some(Life::Active(_))) if !retried => {
            violation("S3", "runs after its end")
        }
        (Life::Ended(was), Some(_)) if retried && was.end == JobEnd::Succeeded => {
            violation("S3", "was retried though it succeeded")
        }
        (Life::Ended(_), None | Some(Life::Ended(_) | Life::Active(_)))
        | (Life::Active(_), Some(_)) => None,
    }
}
