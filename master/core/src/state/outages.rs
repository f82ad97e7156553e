//! The times without a leader.
//!
//! The state times attempts by the cluster's age, which stands still between two terms. People must
//! see real time, so views add what the age has missed. Only the wall clocks of the two leaders can
//! tell how much that is. Scheduling and time limits never depend on it.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};
use vivat_shared::ids::Seat;
use vivat_shared::timeline::{AttemptSpan, LeaderChange};
use vivat_shared::view::JobState;

use super::job::Job;
use super::{State, Worker};
use crate::limits::LEADER_CHANGES_MAX;

/// The time between a leader's `OpenTerm` and the entry before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Outage {
    /// The cluster's age at its end.
    pub age_ms: u64,
    /// Its end, in milliseconds since 1970.
    pub ended_at_ms: u64,
    /// The part of it in which the age stood still.
    pub missed_ms: u64,
    /// Its length; 0 if nothing ran, because an idle leader writes no entries either.
    pub length_ms: u64,
    /// The term of the leader that ended it.
    pub term: u64,
    pub seat: Seat,
}

/// The latest outages, the oldest first.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct Outages(VecDeque<Outage>);

impl Outages {
    pub(crate) fn push(&mut self, outage: Outage) {
        self.0.push_back(outage);
        if self.0.len() > LEADER_CHANGES_MAX {
            self.0.pop_front();
        }
    }

    /// Returns true if the beginning of this term was recorded as the end of an outage.
    pub(crate) fn has_opening(&self, term: u64, age_ms: u64) -> bool {
        self.0
            .iter()
            .any(|outage| (outage.term, outage.age_ms) == (term, age_ms))
    }

    pub(crate) fn clock(&self, job: &Job) -> JobClock {
        // A job may have the age of an outage, and come just before it or just after it.
        let submitted = (job.submitted_age_ms, job.submitted_at_ms);
        let first = self
            .0
            .partition_point(|outage| (outage.age_ms, outage.ended_at_ms) <= submitted);

        let (mut shifts, mut missed_ms) = (Vec::new(), 0_u32);
        for outage in self.0.range(first..) {
            let after_ms = job.since_submission_ms(outage.age_ms);
            missed_ms = missed_ms.saturating_add(outage.missed_ms.try_into().unwrap_or(u32::MAX));
            let change = LeaderChange {
                at_ms: after_ms.saturating_add(missed_ms),
                term: outage.term,
                seat: outage.seat,
                outage_ms: outage.length_ms.try_into().unwrap_or(u32::MAX),
            };
            shifts.push(Shift {
                after_ms,
                missed_ms,
                change,
            });
        }
        JobClock { shifts }
    }
}

impl State {
    /// Returns true while the leader writes entries often, so that the last one tells when an
    /// outage began.
    pub(crate) fn is_working(&self) -> bool {
        let mut jobs = self.active.iter().filter_map(|job| self.job(*job));
        self.workers().any(Worker::is_registered)
            && jobs.any(|job| job.state() == JobState::Running)
    }
}

/// Converts a job's times, which count the age since its submission, to real time since then.
#[derive(Debug, Default)]
pub(crate) struct JobClock {
    shifts: Vec<Shift>,
}

/// All times after `after_ms` are later by `missed_ms`.
#[derive(Debug)]
struct Shift {
    after_ms: u32,
    missed_ms: u32,
    change: LeaderChange,
}

impl JobClock {
    pub(crate) fn real_ms(&self, at_ms: u32) -> u32 {
        let earlier = self.shifts.partition_point(|shift| shift.after_ms < at_ms);
        at_ms.saturating_add(
            self.shifts[..earlier]
                .last()
                .map_or(0, |shift| shift.missed_ms),
        )
    }

    pub(crate) fn between_ms(&self, from_ms: u32, until_ms: u32) -> u32 {
        self.real_ms(until_ms).saturating_sub(self.real_ms(from_ms))
    }

    pub(crate) fn span(&self, span: AttemptSpan) -> AttemptSpan {
        AttemptSpan {
            began_ms: self.real_ms(span.began_ms),
            ended_ms: span.ended_ms.map(|ended_ms| self.real_ms(ended_ms)),
            ..span
        }
    }

    /// Returns the ends of the outages since the job's submission.
    pub(crate) fn changes(&self) -> impl Iterator<Item = LeaderChange> {
        self.shifts.iter().map(|shift| shift.change)
    }
}
