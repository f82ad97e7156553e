//! The hash with which masters compare the results of their entries.
//!
//! During an upgrade, masters of different releases compare this hash. At level 0 it covers the
//! encoded replies and events, including the text of refusals, so those texts must stay as they are
//! in 0.1.0. From level 1 on, all refusals hash the same.

use serde::Serialize;
use vivat_shared::ids::{AttemptId, WorkerEpoch};
use xxhash_rust::xxh3::xxh3_64;

use crate::command::{Applied, Event, Reply};
use crate::level::Level;

/// The part of a reply or event that is compared.
#[derive(Serialize)]
enum Fact<'a> {
    Refused,
    Reply(&'a Reply),
    Assigned(Vec<Option<AttemptId>>),
    Event(&'a Event),
    Expired(WorkerEpoch),
}

/// Returns the hash after an entry, from the one before it.
pub(super) fn link(level: Level, before: u64, index: u64, applied: &Applied) -> u64 {
    let encoded = if level == Level(0) {
        postcard::to_vec(&(before, index, applied))
    } else {
        let replies = applied.replies.iter().map(of_reply);
        let facts: Vec<Fact<'_>> = replies.chain(applied.events.iter().map(of_event)).collect();
        postcard::to_vec(&(before, index, facts))
    };
    xxh3_64(&encoded.expect("replies and events are plain data, which always encodes"))
}

fn of_reply(reply: &Reply) -> Fact<'_> {
    match reply {
        Reply::Rejected(_) => Fact::Refused,
        Reply::Assigned(answers) => {
            let granted = answers.iter().map(|answer| answer.as_ref().ok().copied());
            Fact::Assigned(granted.collect())
        }
        Reply::Done
        | Reply::Job { .. }
        | Reply::Retried { .. }
        | Reply::Registered(_)
        | Reply::Dataset { .. }
        | Reply::Version(_)
        | Reply::Token(_) => Fact::Reply(reply),
    }
}

fn of_event(event: &Event) -> Fact<'_> {
    match event {
        Event::WorkerExpired { worker, reason: _ } => Fact::Expired(*worker),
        Event::TermOpened { .. }
        | Event::JobChanged { .. }
        | Event::JobRetried { .. }
        | Event::TasksReused { .. }
        | Event::JobEnded { .. }
        | Event::WorkerRegistered { .. }
        | Event::AttemptGranted { .. }
        | Event::AttemptRevoked { .. }
        | Event::AttemptFinished { .. }
        | Event::TaskIdle { .. }
        | Event::SegmentsLocated { .. }
        | Event::SegmentsLost { .. }
        | Event::SegmentSuspected { .. }
        | Event::DatasetChanged { .. }
        | Event::WorkerStopped { .. } => Fact::Event(event),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Rejection;

    fn refused(problem: &str) -> Applied {
        let problem = problem.to_owned();
        Applied {
            replies: vec![Reply::Rejected(Rejection::NotAllowed { problem })],
            events: Vec::new(),
        }
    }

    #[test]
    fn refusal_may_be_worded_anew_from_level_1_on() {
        let (old, new) = (
            refused("it is not yours"),
            refused("that belongs to somebody else"),
        );
        assert_ne!(link(Level(0), 1, 2, &old), link(Level(0), 1, 2, &new));
        assert_eq!(link(Level(1), 1, 2, &old), link(Level(1), 1, 2, &new));
        assert_ne!(
            link(Level(1), 1, 2, &old),
            link(Level(1), 1, 2, &Applied::default())
        );
    }

    /// Masters of 0.1.0 compute the same numbers.
    #[test]
    fn hash_of_level_0_is_that_of_the_first_release() {
        let encoded = postcard::to_vec(&(1_u64, 2_u64, refused("no"))).unwrap();
        assert_eq!(link(Level(0), 1, 2, &refused("no")), xxh3_64(&encoded));
    }
}
