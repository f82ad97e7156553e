//! What a dataset counts against its owner's limit on stored bytes, and each owner's sum of that.

use std::collections::BTreeMap;

use vivat_shared::identity::Name;
use vivat_shared::ids::{DatasetId, JobId};

use super::{Dataset, Lifetime};

/// An upload or a printed result of this size may pass the limit, so that small queries still run.
const SMALL_BYTES_MAX: u64 = 1024 * 1024;

/// What each owner stores, with copies. An owner without any bytes has no entry.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct OwnerSums(pub BTreeMap<Option<Name>, Sum>);

impl OwnerSums {
    /// Counts a dataset if it has a name.
    pub(crate) fn add(&mut self, dataset: &Dataset) {
        if let Some(charge) = Charge::from_named(dataset) {
            self.change(charge, u64::saturating_add);
        }
    }

    /// Undoes [`Self::add`]. The dataset must not have changed since.
    pub(crate) fn subtract(&mut self, dataset: &Dataset) {
        if let Some(charge) = Charge::from_named(dataset) {
            self.change(charge, u64::saturating_sub);
        }
    }

    pub(crate) fn get(&self, owner: Option<&Name>) -> Sum {
        self.0.get(&owner.cloned()).copied().unwrap_or_default()
    }

    pub(crate) fn change(&mut self, charge: Charge<'_>, operation: fn(u64, u64) -> u64) {
        let owner = charge.owner.cloned();
        let mut sum = self.0.remove(&owner).unwrap_or_default();
        sum.change(charge, operation);
        if sum.bytes > 0 {
            self.0.insert(owner, sum);
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Sum {
    pub bytes: u64,
    /// The part of `bytes` that is in small uploads and small printed results.
    pub small_bytes: u64,
}

impl Sum {
    pub(crate) fn change(&mut self, charge: Charge<'_>, operation: fn(u64, u64) -> u64) {
        self.bytes = operation(self.bytes, charge.stored_bytes());
        if charge.is_small_and_temporary() {
            self.small_bytes = operation(self.small_bytes, charge.stored_bytes());
        }
    }
}

/// A dataset or an unfinished result, as it counts against an owner.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Charge<'s> {
    /// `None` before anything is written.
    pub dataset: Option<DatasetId>,
    pub owner: Option<&'s Name>,
    /// `None` for an upload, and for a result that is called like its job. A result's lifetime
    /// would not tell, because a short job ends before its client has marked it.
    pub name: Option<&'s str>,
    /// The size of one copy.
    pub bytes: u64,
    pub replicas: u8,
}

impl<'s> Charge<'s> {
    pub(crate) fn from_dataset(dataset: &'s Dataset) -> Self {
        let name = dataset.spec.name.as_str();
        let is_temporary = match dataset.lifetime {
            Lifetime::Upload | Lifetime::UntilFetched => true,
            Lifetime::Permanent => dataset.job.is_some() && name.parse::<JobId>().is_ok(),
        };
        Self {
            dataset: Some(dataset.id),
            owner: dataset.owner.as_ref(),
            name: (!is_temporary).then_some(name),
            bytes: dataset.blocks.bytes_before(u32::MAX),
            replicas: dataset.spec.replicas,
        }
    }

    pub(crate) fn from_named(dataset: &'s Dataset) -> Option<Self> {
        let is_named = dataset.sealed.as_ref().is_some_and(|sealed| sealed.named);
        is_named.then(|| Self::from_dataset(dataset))
    }

    pub(crate) fn stored_bytes(self) -> u64 {
        self.bytes.saturating_mul(u64::from(self.replicas))
    }

    pub(crate) fn is_small_and_temporary(self) -> bool {
        self.name.is_none() && self.bytes <= SMALL_BYTES_MAX
    }
}
