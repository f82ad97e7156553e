//! The attempts whose messages do not get through, although their worker's heartbeats do.
//!
//! A link with a wrong MTU loses only large messages. The worker then lacks a grant, or repeats a
//! report in vain. Neither side's timeouts end that, because both just try again. So the leader
//! keeps the deadline itself, and recalls the attempt through the log.
//!
//! Work that should not happen twice is recalled later. Its grant may arrive at the last moment, so
//! the leader first stops sending that, and waits until no answer with it can be on the way. Its
//! report may only be stuck behind a large one, which the worker drops in the meantime.

use std::collections::BTreeMap;

use vivat_shared::commands::has_side_effects;
use vivat_shared::health::{Stillness, Wait};
use vivat_shared::ids::{AttemptId, TaskKind};
use vivat_shared::limits::PULL_TIMEOUT_MS;

use super::Checks;
use crate::state::State;

/// One lost answer is no fault of the link. Tests that speed up health do not shorten this.
const DEADLINE_MS: u64 = 2 * PULL_TIMEOUT_MS;

/// What an attempt is waiting for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Message {
    /// Its grant, which the leader sends again with each answer to a pull.
    Grant,
    /// One of its own calls to the leader.
    Call,
}

#[derive(Debug, Clone, Copy)]
struct Transit {
    message: Message,
    since_ms: u64,
    /// Since when the leader has not sent the grant.
    withheld_since_ms: Option<u64>,
}

/// Such attempts of one worker, as of its last heartbeat. Times are ages of the cluster.
#[derive(Debug, Default)]
pub(super) struct Transits {
    attempts: BTreeMap<AttemptId, Transit>,
    heard_ms: u64,
}

impl Transits {
    /// Records a heartbeat, and forgets the attempts that it no longer names.
    pub(super) fn update(&mut self, checks: &Checks, age_ms: u64) {
        let known = std::mem::take(&mut self.attempts);
        for (attempts, message) in [
            (&checks.undelivered, Message::Grant),
            (&checks.missing_leader, Message::Call),
        ] {
            for &attempt in attempts {
                let earlier = known
                    .get(&attempt)
                    .filter(|earlier| earlier.message == message);
                let transit = earlier.copied().unwrap_or(Transit {
                    message,
                    since_ms: age_ms,
                    withheld_since_ms: None,
                });
                self.attempts.insert(attempt, transit);
            }
        }
        self.heard_ms = age_ms;
    }

    /// Records that a call has arrived. If its answer is late, that is not the link's fault.
    pub(super) fn note_arrival(&mut self, attempt: AttemptId) {
        self.attempts.remove(&attempt);
    }

    /// Returns the attempts that have missed the deadline, and how long each has waited.
    pub(super) fn overdue(&self) -> impl Iterator<Item = (AttemptId, Stillness)> {
        self.attempts.iter().filter_map(|(attempt, transit)| {
            let stillness = Stillness {
                still_ms: self.heard_ms.saturating_sub(transit.since_ms),
                waits_for: Some(Wait::Link),
                is_past_recall: false,
            };
            (stillness.still_ms >= DEADLINE_MS).then_some((*attempt, stillness))
        })
    }

    /// Returns true if an attempt has waited for this long.
    pub(super) fn has_waited(&self, time_ms: u64) -> bool {
        let mut transits = self.attempts.values();
        transits.any(|transit| self.heard_ms >= transit.since_ms + time_ms)
    }

    /// Returns those of the `wanted` attempts that may be recalled now, and withholds the others.
    pub(super) fn recall(
        &mut self,
        state: &State,
        wanted: &[AttemptId],
        age_ms: u64,
    ) -> Vec<AttemptId> {
        let mut due = Vec::new();
        for (attempt, transit) in &mut self.attempts {
            if !wanted.contains(attempt) {
                transit.withheld_since_ms = None;
            } else if may_run_twice(state, *attempt) {
                due.push(*attempt);
            } else {
                let since_ms = *transit.withheld_since_ms.get_or_insert(age_ms);
                if self.heard_ms > since_ms + PULL_TIMEOUT_MS {
                    due.push(*attempt);
                }
            }
        }
        due
    }

    /// Returns the attempts whose grants must not be sent.
    pub(super) fn withheld(&self) -> impl Iterator<Item = AttemptId> {
        self.attempts
            .iter()
            .filter(|(_, transit)| transit.withheld_since_ms.is_some())
            .map(|(attempt, _)| *attempt)
    }
}

fn may_run_twice(state: &State, attempt: AttemptId) -> bool {
    let Some(job) = state.job(attempt.job()) else {
        return true;
    };
    match attempt.task.kind {
        TaskKind::Plan | TaskKind::Close | TaskKind::Notify => true,
        TaskKind::Map | TaskKind::Reduce => job
            .current_step()
            .is_none_or(|step| !has_side_effects(&job.spec, step)),
        TaskKind::Commit => false,
    }
}
