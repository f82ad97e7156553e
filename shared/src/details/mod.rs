//! Typed details: what an attempt or a client tells about a job, apart from outcome and counters.
//!
//! A detail has a kind, a key and protobuf bytes. The rule of its kind travels with it, so masters
//! store and merge kinds that they do not know. Each kind has its own bound.
//!
//! `apply` calls [`Details::merge`]. So the merging and its limits change only with a new level.
//!
//! # The life of a detail
//!
//! 1. An attempt adds it to its report, whatever the outcome. It has a kind, a key, protobuf
//!    bytes, and a rule: how to merge, how many keys to keep, and for how long.
//! 2. The worker sends the kinds of release 0.4.0 in their old spelling, too (`shared/src/compat`).
//!    The leader proposes what the level allows.
//! 3. The job merges it (`state/reported.rs`). Each kind has its own bound, and an overflow is
//!    marked.
//! 4. Plans and commits get the job's details with their grants. Views have them, and the released
//!    counters again.
//!
//! `apply` knows a few kinds. The scheduler also reads the first, to tell short jobs.
//!
//! - `DiscardedPlan`: it adds it, and reads if a round was already planned again for a wrong guess
//!   (`apply/effects/guesses.rs`).
//! - `KilledAttempts`, `ScheduledRun`, `ScheduleAlert`, `EarlyStageTasks`, `EarlyTasksWaiting`: it
//!   adds them.
//! - `KeyedRequest`: it adds it, and compares a repeated submission with it.
//! - `Inputs`: it reads the number of failed inputs, for second opinions and the runs of schedules.
//! - `WrongSetup`, and those of `details/faults.rs`: it decides on partial failures.
//!
//! Counters are for the user's sums, and for a closed list of the engine's figures. The two have
//! separate names and bounds.

mod backups;
mod commands;
mod commits;
mod dialect;
mod early_stages;
mod faults;
mod joins;
mod kinds;
mod loads;
mod merges;
mod origin;
mod remote;
mod restore;
mod sum;
mod vacuum;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use self::backups::*;
pub use self::commands::*;
pub use self::commits::*;
pub use self::dialect::*;
pub use self::early_stages::*;
pub use self::faults::*;
pub use self::joins::*;
pub use self::kinds::*;
pub use self::loads::*;
pub use self::merges::*;
pub use self::origin::*;
pub use self::remote::*;
pub use self::restore::*;
pub use self::vacuum::*;
use crate::attempt::{Counters, counters};
use crate::limits::{DETAIL_BYTES_MAX, DETAIL_KIND_BYTES_MAX, DETAIL_KINDS_MAX, NAME_BYTES_MAX};

/// A kind of detail.
pub trait Detail: prost::Message + Default {
    /// Its name: a plural with hyphens. Users read it if a job has too many such details.
    const KIND: &'static str;
    /// What masters do with it.
    const RULE: Rule;

    /// Returns what tells it from others of its kind. Details are listed in the order of their
    /// keys, and the last ones are dropped if there are too many.
    fn key(&self) -> String {
        String::new()
    }
}

/// What masters do with the details of one kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    /// What becomes of two details with the same key.
    pub merge: Merge,
    /// For how long a job keeps them.
    pub scope: Scope,
    /// The most keys that are kept.
    pub keys_max: u8,
}

impl Rule {
    /// One set of sums for a job.
    pub const SUM: Self = Self {
        merge: Merge::Sum,
        ..Self::ONE
    };
    /// One fact for a job.
    pub const ONE: Self = Self::list(1);

    /// Returns the rule for a list of facts.
    #[must_use]
    pub const fn list(keys_max: u8) -> Self {
        Self {
            merge: Merge::First,
            scope: Scope::Work,
            keys_max,
        }
    }

    /// Returns this rule with another scope.
    #[must_use]
    pub const fn with_scope(self, scope: Scope) -> Self {
        Self { scope, ..self }
    }
}

/// What becomes of two details with the same kind and key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Merge {
    /// The first one stays.
    First,
    /// Their `uint64` fields are added, and the first one's texts stay. They have no other fields.
    Sum,
}

/// From which attempts a job takes a detail, and for how long it keeps it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Scope {
    /// Like a counter: each task counts once, and not at all if its work is discarded.
    Work,
    /// The same, but it stays when the step is planned again.
    Step,
    /// From any attempt, for as long as the job is known.
    Job,
    /// From the attempt whose failure has ended the job, until a retry.
    Failure,
}

/// The details of one kind.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// The rule of their kind.
    pub rule: Rule,
    /// Protobuf messages, by their keys.
    pub values: BTreeMap<String, Vec<u8>>,
    /// True if some were dropped.
    pub has_overflowed: bool,
}

impl Group {
    fn new(rule: Rule) -> Self {
        Self {
            rule,
            values: BTreeMap::new(),
            has_overflowed: false,
        }
    }

    fn insert(&mut self, key: &str, value: &[u8]) {
        if key.len() + value.len() > DETAIL_BYTES_MAX {
            self.has_overflowed = true;
            return;
        }
        match (self.values.get_mut(key), self.rule.merge) {
            (Some(_), Merge::First) => return,
            (Some(known), Merge::Sum) => match sum::add(known, value) {
                Some(sum) => *known = sum,
                None => self.has_overflowed = true,
            },
            (None, _) => drop(self.values.insert(key.to_owned(), value.to_vec())),
        }

        // The last key goes, and not the newest, because tasks end in any order.
        while self.values.len() > usize::from(self.rule.keys_max)
            || self.bytes() > DETAIL_KIND_BYTES_MAX
        {
            self.values.pop_last();
            self.has_overflowed = true;
        }
    }

    fn bytes(&self) -> usize {
        self.values
            .iter()
            .map(|(key, value)| key.len() + value.len())
            .sum()
    }
}

/// Details of any kinds.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Details(BTreeMap<String, Group>);

impl Details {
    /// Returns true if it has no details, and has dropped none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds a detail by the rule of its kind.
    pub fn add<D: Detail>(&mut self, detail: &D) {
        if let Some(group) = self.group_mut(D::KIND, D::RULE) {
            group.insert(&detail.key(), &detail.encode_to_vec());
        }
    }

    /// Notes that the caller has left out details of a kind.
    pub fn mark_overflow<D: Detail>(&mut self) {
        if let Some(group) = self.group_mut(D::KIND, D::RULE) {
            group.has_overflowed = true;
        }
    }

    /// Returns the details of a kind, in the order of their keys.
    pub fn all<D: Detail>(&self) -> impl Iterator<Item = D> {
        self.0
            .get(D::KIND)
            .into_iter()
            .flat_map(|group| group.values.values())
            .filter_map(|value| D::decode(value.as_slice()).ok())
    }

    /// Returns the first detail of a kind.
    #[must_use]
    pub fn get<D: Detail>(&self) -> Option<D> {
        self.all().next()
    }

    /// Returns the sums of a kind. They are 0 if nobody has told any.
    #[must_use]
    pub fn sums<D: Detail>(&self) -> D {
        self.get().unwrap_or_default()
    }

    /// Adds all details of another container.
    pub fn merge(&mut self, other: &Self) {
        self.merge_if(other, |_| true);
    }

    /// Adds the details that have a wanted scope.
    pub fn merge_if(&mut self, other: &Self, is_wanted: impl Fn(Scope) -> bool) {
        for (kind, group) in other
            .groups()
            .filter(|(_, group)| is_wanted(group.rule.scope))
        {
            self.merge_group(kind, group);
        }
    }

    /// Adds details of a kind that the caller need not know. A kind keeps its first rule.
    pub fn merge_group(&mut self, kind: &str, other: &Group) {
        let Some(group) = self.group_mut(kind, other.rule) else {
            return;
        };
        group.has_overflowed |= other.has_overflowed;
        for (key, value) in &other.values {
            group.insert(key, value);
        }
    }

    /// Drops the details of all other scopes.
    pub fn retain(&mut self, scope: Scope) {
        self.0.retain(|_, group| group.rule.scope == scope);
    }

    /// Returns the details by their kinds.
    pub fn groups(&self) -> impl Iterator<Item = (&str, &Group)> {
        self.0.iter().map(|(kind, group)| (kind.as_str(), group))
    }

    /// Returns `None` if there is no room for another kind, and marks that as an overflow.
    fn group_mut(&mut self, kind: &str, rule: Rule) -> Option<&mut Group> {
        if !self.0.contains_key(kind) {
            if self.0.len() >= DETAIL_KINDS_MAX || kind.len() > NAME_BYTES_MAX {
                let mark = Group {
                    has_overflowed: true,
                    ..Group::new(Rule::list(0))
                };
                self.0.insert("kinds-of-details".to_owned(), mark);
                return None;
            }
            self.0.insert(kind.to_owned(), Group::new(rule));
        }
        self.0.get_mut(kind)
    }
}

impl<D: Detail> Extend<D> for Details {
    fn extend<I: IntoIterator<Item = D>>(&mut self, details: I) {
        for detail in details {
            self.add(&detail);
        }
    }
}

impl<D: Detail> FromIterator<D> for Details {
    fn from_iter<I: IntoIterator<Item = D>>(details: I) -> Self {
        let mut all = Self::default();
        all.extend(details);
        all
    }
}

/// What a part of an attempt has counted and noticed.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Observations {
    /// Built-in counters and the user's.
    pub counters: Counters,
    /// Everything else.
    pub details: Details,
}

impl Observations {
    /// Adds those of another part.
    pub fn merge(&mut self, other: &Self) {
        self.count(&other.counters);
        self.details.merge(&other.details);
    }

    /// Adds to the counters, as far as there is room for their names.
    pub fn count(&mut self, more: &Counters) {
        self.details
            .extend(counters::add_bounded(&mut self.counters, more));
    }
}

impl From<Counters> for Observations {
    fn from(counters: Counters) -> Self {
        Self {
            counters,
            details: Details::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn absent(name: impl ToString) -> AbsentColumn {
        AbsentColumn {
            name: name.to_string(),
        }
    }

    fn overflowed(details: &Details) -> Vec<&str> {
        let groups = details.groups().filter(|(_, group)| group.has_overflowed);
        groups.map(|(kind, _)| kind).collect()
    }

    #[test]
    fn full_kind_keeps_the_same_details_in_any_order_and_leaves_room_for_others() {
        let mut forth = Details::from_iter((100..200).map(absent));
        assert_eq!(forth, Details::from_iter((100..200).rev().map(absent)));
        assert_eq!(
            forth.all::<AbsentColumn>().count(),
            usize::from(AbsentColumn::RULE.keys_max)
        );

        forth.add(&HiddenObjects { count: 3 });
        let mut job = Details::default();
        job.merge(&forth);
        assert_eq!(job.sums::<HiddenObjects>().count, 3);
        assert_eq!(overflowed(&job), [AbsentColumn::KIND]);
    }

    #[test]
    fn too_many_bytes_or_kinds_are_marked() {
        for (count, bytes) in [(1, DETAIL_BYTES_MAX), (8, DETAIL_BYTES_MAX / 3)] {
            let details =
                Details::from_iter((0..count).map(|n| absent(n.to_string().repeat(bytes))));
            assert!(details.0[AbsentColumn::KIND].bytes() <= DETAIL_KIND_BYTES_MAX);
            assert_eq!(overflowed(&details), [AbsentColumn::KIND]);
        }

        let mut details = Details::default();
        for kind in 0..100 {
            details.merge_group(&kind.to_string(), &Group::new(Rule::ONE));
        }
        assert_eq!(details.0.len(), DETAIL_KINDS_MAX + 1);
        assert_eq!(overflowed(&details), ["kinds-of-details"]);
    }

    #[test]
    fn sums_saturate_and_keep_a_zero_that_was_told() {
        let inputs = |reused, failed| Inputs {
            reused,
            failed,
            ..Inputs::default()
        };
        let details = Details::from_iter([inputs(None, u64::MAX - 1), inputs(Some(0), 2)]);
        assert_eq!(details.get(), Some(inputs(Some(0), u64::MAX)));
    }
}
