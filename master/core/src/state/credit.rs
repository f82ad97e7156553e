//! How much work each member has contributed to the cluster or consumed.
//!
//! Each member has one record, which disappears with the member. A worker's record says what it
//! gave, and a client's record what its jobs used.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use serde::{Deserialize, Serialize};
use vivat_shared::caller::Principal;

use super::admission::{Admission, Member};
use crate::limits::VACANT_NAMES_MAX;

/// A sum over attempts that have ended, whatever their outcome. A worker's credit covers the
/// attempts that it ran. A client's covers the attempts of its jobs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Credit {
    /// How long they ran, in milliseconds.
    pub ran_ms: u64,
    /// The bytes of input that they read and of output that they wrote, if they succeeded.
    pub bytes: u64,
}

impl Credit {
    /// Adds another sum.
    pub(crate) fn add(&mut self, more: Self) {
        self.ran_ms = self.ran_ms.saturating_add(more.ran_ms);
        self.bytes = self.bytes.saturating_add(more.bytes);
    }
}

/// The cluster's ages at which the last attempts in a worker's slots ended, the earliest first.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct SlotEnds(VecDeque<u64>);

impl SlotEnds {
    /// Gives an attempt that ends now one of `slots` slots: the last one that was free when it
    /// began, or else the first that was free at all. Returns the part of `ran` that fits there.
    pub(crate) fn fill(&mut self, slots: u32, ran: Range<u64>) -> u64 {
        let free_ms = match self.0.partition_point(|end_ms| *end_ms <= ran.start) {
            0 if self.0.len() < slots as usize => None,
            free => self.0.remove(free.saturating_sub(1)),
        };
        self.0.push_back(ran.end);
        ran.end.saturating_sub(ran.start.max(free_ms.unwrap_or(0)))
    }
}

impl Member {
    /// Returns true if this is only the credit of a worker that has left. Its name is free.
    pub(crate) fn is_vacant(&self) -> bool {
        self.role.is_none()
            && self.credit != Credit::default()
            && !self.shut_out
            && self.revoked_keys() == 0
    }
}

impl Admission {
    /// Keeps the credit of a worker that has left, if its member was forgotten with it. The next
    /// worker with this name adds to it. With too many such names, the oldest is dropped.
    pub(crate) fn keep_credit(&mut self, who: &Principal, credit: Credit, now_ms: u64) {
        if credit == Credit::default() || self.member(who).is_some() {
            return;
        }
        let vacant = || self.members(None).filter(|(_, member)| member.is_vacant());
        if vacant().count() >= VACANT_NAMES_MAX {
            let oldest = vacant()
                .min_by_key(|(_, member)| member.since_ms)
                .map(|(name, _)| name.clone());
            if let Some(oldest) = oldest {
                self.forget(&oldest);
            }
        }
        if let Some(member) = self.member_mut(who, now_ms) {
            member.credit = credit;
        }
    }

    /// Returns the credits that are not zero, for a snapshot.
    pub(crate) fn credits(&self) -> BTreeMap<Principal, Credit> {
        let members = self.members(None);
        let with_credit = members.filter(|(_, member)| member.credit != Credit::default());
        with_credit
            .map(|(who, member)| (who.clone(), member.credit))
            .collect()
    }

    /// Sets the credits of the members, from a snapshot.
    pub(crate) fn set_credits(&mut self, credits: &BTreeMap<Principal, Credit>) {
        for (who, member) in self.members_mut() {
            member.credit = credits.get(who).copied().unwrap_or_default();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credit_of_the_worker_that_left_first_makes_room() {
        let name = |number: usize| -> Principal { format!("worker/w{number}").parse().unwrap() };
        let credit = Credit {
            ran_ms: 1,
            bytes: 0,
        };
        let mut admission = Admission::default();
        for number in 1..=VACANT_NAMES_MAX {
            admission
                .member_mut(&name(number), number as u64)
                .unwrap()
                .credit = credit;
        }
        admission.keep_credit(&name(0), credit, u64::MAX);
        assert_eq!(admission.members(None).count(), VACANT_NAMES_MAX);
        assert_eq!(admission.member(&name(1)), None);
    }

    #[test]
    fn credit_that_is_full_stays_full() {
        let mut credit = Credit {
            ran_ms: u64::MAX - 1,
            bytes: 3,
        };
        credit.add(Credit {
            ran_ms: 5,
            bytes: 4,
        });
        assert_eq!((credit.ran_ms, credit.bytes), (u64::MAX, 7));
    }
}
