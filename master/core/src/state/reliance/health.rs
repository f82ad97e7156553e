//! What is wrong with workers that are registered. A new epoch begins healthy.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use vivat_shared::health::Health;
use vivat_shared::ids::{JobId, WorkerId};

use crate::limits::{MISSED_AGAIN_AFTER_MS, MISSED_MEMORY_MS, MISSED_PLACES_MAX};

/// The records of the workers that are not simply healthy. They stay empty below level 5.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct HealthRecords {
    records: BTreeMap<WorkerId, Health>,
    /// The last time that each worker was overruled. The leader makes a record of a recent one.
    pub(crate) overruled: BTreeMap<WorkerId, Overruling>,
    /// The places that each worker has wrongly found absent, with the age at the first time.
    missed: BTreeMap<WorkerId, BTreeMap<String, u64>>,
}

/// A task has succeeded on one worker, after another had seen something in its way.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Overruling {
    pub(crate) job: JobId,
    /// The worker on which it has succeeded.
    pub(crate) witness: WorkerId,
    /// The cluster's age then.
    pub(crate) age_ms: u64,
}

impl HealthRecords {
    /// Returns the record of a worker, to show it or to judge it anew; `None` if it is healthy.
    #[must_use]
    pub fn get(&self, worker: WorkerId) -> Option<&Health> {
        self.records.get(&worker)
    }

    /// Returns all records.
    pub fn iter(&self) -> impl Iterator<Item = (WorkerId, &Health)> {
        self.records
            .iter()
            .map(|(worker, health)| (*worker, health))
    }

    pub(crate) fn set(&mut self, worker: WorkerId, health: Option<Health>) {
        match health {
            Some(health) => self.records.insert(worker, health),
            None => self.records.remove(&worker),
        };
    }

    /// Records that a worker has found nothing where the next one has. Returns true if it has done
    /// so before, a while ago. Once is no evidence: another job may have filled the place between
    /// the two plans.
    pub(crate) fn note_missed(&mut self, worker: WorkerId, place: &str, age_ms: u64) -> bool {
        let places = self.missed.entry(worker).or_default();
        places.retain(|_, first_ms| age_ms < *first_ms + MISSED_MEMORY_MS);
        if places.len() >= MISSED_PLACES_MAX && !places.contains_key(place) {
            places.pop_last();
        }
        let first_ms = *places.entry(place.to_owned()).or_insert(age_ms);
        age_ms >= first_ms + MISSED_AGAIN_AFTER_MS
    }

    /// Forgets a miss, because the worker has since found something at that place.
    pub(crate) fn note_seen(&mut self, worker: WorkerId, place: &str) {
        if let Some(places) = self.missed.get_mut(&worker) {
            places.remove(place);
        }
    }

    /// Returns the places where a worker has lately found nothing, and the next one has.
    pub(crate) fn missed_by(&self, worker: WorkerId, age_ms: u64) -> Vec<String> {
        let places = self.missed.get(&worker).into_iter().flatten();
        places
            .filter(|(_, first_ms)| age_ms < *first_ms + MISSED_MEMORY_MS)
            .map(|(place, _)| place.clone())
            .collect()
    }

    /// Drops everything about a worker whose epoch has ended.
    pub(crate) fn forget(&mut self, worker: WorkerId) {
        self.records.remove(&worker);
        self.overruled.remove(&worker);
        self.missed.remove(&worker);
    }
}
