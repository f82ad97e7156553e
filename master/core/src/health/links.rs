//! Finds the workers that are cut off from the others.
//!
//! Workers form a ring in the order of their numbers, and each calls the next few. So each has a
//! few witnesses, and the calls grow only with the number of workers. A broken link has two ends.
//! It counts against the one that has no working link, if the other has one.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use vivat_shared::ids::WorkerId;

use super::Seen;
use crate::level::Level;
use crate::state::{State, Worker};

/// How many other workers each one calls.
const PEERS: usize = 3;

/// A link is broken after its calls have failed for this long, while both ends sent heartbeats. A
/// worker that has died or was paused is a matter for its lease.
const BROKEN_AFTER_MS: u64 = 20_000;

/// Returns the workers that one worker should call.
pub fn peers(state: &State, worker: WorkerId) -> impl Iterator<Item = &Worker> {
    let count = if state.level() >= Level::V0_6 {
        PEERS
    } else {
        0
    };
    state
        .workers
        .range((Bound::Excluded(worker), Bound::Unbounded))
        .chain(state.workers.range(..worker))
        .map(|(_, peer)| peer.as_ref())
        .filter(|peer| peer.is_registered())
        .take(count)
}

/// The links of one worker in one direction, by their other ends.
#[derive(Debug, Default)]
struct Direction {
    working: BTreeSet<WorkerId>,
    broken: BTreeSet<WorkerId>,
}

#[derive(Debug, Default)]
struct WorkerLinks {
    incoming: Direction,
    outgoing: Direction,
}

/// The links that are known to work or to be broken. Empty while none is broken.
#[derive(Debug, Default)]
pub(super) struct Links(BTreeMap<WorkerId, WorkerLinks>);

impl Links {
    pub(super) fn new(workers: &BTreeMap<WorkerId, Seen>, speed: u64) -> Self {
        let mut links = Self::default();
        let mut calls = workers.values().flat_map(|seen| &seen.checks.peers);
        if calls.all(|(_, failing_ms)| *failing_ms < BROKEN_AFTER_MS / speed) {
            return links;
        }
        for (&caller, seen) in workers {
            for &(peer, failing_ms) in &seen.checks.peers {
                let called = workers.get(&peer.worker);
                let Some(called) = called.filter(|called| called.epoch == peer.epoch) else {
                    continue;
                };
                if failing_ms == 0 {
                    links.end(caller).outgoing.working.insert(peer.worker);
                    links.end(peer.worker).incoming.working.insert(caller);
                } else if failed_while_alive_ms(seen, called, failing_ms) >= BROKEN_AFTER_MS / speed
                {
                    links.end(caller).outgoing.broken.insert(peer.worker);
                    links.end(peer.worker).incoming.broken.insert(caller);
                }
            }
        }
        links
    }

    fn end(&mut self, worker: WorkerId) -> &mut WorkerLinks {
        self.0.entry(worker).or_default()
    }

    /// Returns the reason, if a worker has only broken links in one direction.
    pub(super) fn isolation(&self, worker: WorkerId) -> Option<String> {
        let links = self.0.get(&worker)?;
        if self.is_blamed(worker, &links.incoming) {
            Some(format!("{} cannot reach it", names(&links.incoming.broken)))
        } else if self.is_blamed(worker, &links.outgoing) {
            Some(format!("it cannot reach {}", names(&links.outgoing.broken)))
        } else {
            None
        }
    }

    /// Returns the reason, if a worker cannot reach a peer and nobody is to blame for that.
    pub(super) fn broken_link(&self, worker: WorkerId) -> Option<String> {
        let mut peers = self.0.get(&worker)?.outgoing.broken.clone();
        peers.retain(|peer| self.isolation(*peer).is_none());
        (!peers.is_empty()).then(|| format!("it cannot reach {}", names(&peers)))
    }

    fn is_blamed(&self, worker: WorkerId, direction: &Direction) -> bool {
        let works_with_third = |other: &WorkerId| {
            self.0.get(other).is_some_and(|links| {
                let mut working = links.incoming.working.iter().chain(&links.outgoing.working);
                working.any(|third| *third != worker)
            })
        };
        direction.working.is_empty() && direction.broken.iter().any(works_with_third)
    }
}

/// Returns for how long calls have failed while both workers sent heartbeats.
fn failed_while_alive_ms(caller: &Seen, called: &Seen, failing_ms: u64) -> u64 {
    let began_ms = caller
        .heard_ms
        .saturating_sub(failing_ms)
        .max(caller.steady_since_ms)
        .max(called.steady_since_ms);
    caller
        .heard_ms
        .min(called.heard_ms)
        .saturating_sub(began_ms)
}

fn names(workers: &BTreeSet<WorkerId>) -> String {
    let names: Vec<String> = workers.iter().map(WorkerId::to_string).collect();
    names.join(" and ")
}
