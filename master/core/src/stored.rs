//! Counts the bytes that each owner stores, and decides whether a write fits the owner's limit.
//!
//! Only what an owner can remove or cancel counts: datasets that have a name or are open, and the
//! accepted parts of results. Each counts with the copies that it should have, so the sum does not
//! change when workers come and go.
//!
//! The directory keeps each owner's sum of named datasets, so a check visits only unfinished
//! writes. A write without a limit counts nothing.

use std::collections::BTreeMap;

use vivat_shared::cause::FailureCause;
use vivat_shared::compat;
use vivat_shared::dataset::{DatasetSpec, REPLICAS_DEFAULT};
use vivat_shared::identity::Name;
use vivat_shared::job::OutputLocation;
use vivat_shared::quantity::describe_bytes;
use vivat_shared::task_settings::writes_files;

use crate::command::Rejection;
use crate::state::charges::Charge;
use crate::state::{Dataset, DatasetOutput, Job, State};

/// What an owner's small uploads and printed results may take together, with their copies.
const SMALL_TOTAL_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// Returns the stored bytes of each owner who has any.
#[must_use]
pub fn bytes_by_owner(state: &State) -> BTreeMap<Option<Name>, u64> {
    let mut sums = state.directory().stored().clone();
    for charge in unfinished(state, |_| true) {
        sums.change(charge, u64::saturating_add);
    }
    sums.0
        .into_iter()
        .map(|(owner, sum)| (owner, sum.bytes))
        .collect()
}

/// A write that does not fit its owner's limit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LimitExceeded {
    owner: Option<Name>,
    /// The dataset, in words.
    subject: String,
    /// What the owner stores apart from this dataset and the one that it replaces.
    used_bytes: u64,
    bytes_max: u64,
    needed_bytes: u64,
}

impl From<LimitExceeded> for FailureCause {
    fn from(exceeded: LimitExceeded) -> Self {
        let (owner, argument) = match &exceeded.owner {
            Some(name) => (name.to_string(), name.to_string()),
            None => ("this cluster".to_owned(), "--default".to_owned()),
        };
        let mut reason = format!(
            "other datasets take {} of {}",
            describe_bytes(exceeded.used_bytes),
            describe_bytes(exceeded.bytes_max)
        );
        if exceeded.used_bytes < exceeded.bytes_max {
            let needed = describe_bytes(exceeded.needed_bytes);
            reason += &format!(", and it needs at least {needed} with its copies");
        }
        // The advice is part of the text, because older clients have no hint for it.
        reason += &format!(
            "; free space with `vivat data rm NAME`, or ask an admin for \
             `vivat cluster limit {argument} --disk BYTES`"
        );
        let what = compat::disk_limit_text(&exceeded.subject, &owner, &reason);
        Self::DiskFull { what }
    }
}

impl From<LimitExceeded> for Rejection {
    /// Not `Limit`, whose exit code tells scripts to try again.
    fn from(exceeded: LimitExceeded) -> Self {
        let problem = FailureCause::from(exceeded).to_string();
        Self::NotAllowed { problem }
    }
}

/// Checks a dataset of known size before it is opened. This reserves nothing.
///
/// # Errors
///
/// If it does not fit now.
pub fn check_new(
    state: &State,
    writer: Option<&Name>,
    spec: &DatasetSpec,
    bytes: u64,
    is_upload: bool,
) -> Result<(), LimitExceeded> {
    let charge = Charge {
        dataset: None,
        owner: future_owner(state, writer, &spec.name),
        name: (!is_upload).then_some(spec.name.as_str()),
        bytes,
        replicas: spec.replicas,
    };
    check(state, charge, "the upload")
}

/// Checks an open dataset that is about to grow by `more_bytes`.
pub(crate) fn check_open(
    state: &State,
    dataset: &Dataset,
    more_bytes: u64,
) -> Result<(), LimitExceeded> {
    let mut charge = Charge::from_open(state, dataset);
    charge.bytes += more_bytes;
    check(state, charge, "the upload")
}

/// Checks that a job which is about to start could write any byte of its result.
pub(crate) fn check_start(state: &State, job: &Job) -> Result<(), LimitExceeded> {
    match Charge::from_job(state, job) {
        Some(charge) => check(state, Charge { bytes: 1, ..charge }, "the result"),
        None => Ok(()),
    }
}

/// Returns the output of a job's current round, if it is a result whose owner has a limit.
#[must_use]
pub fn limited_output<'s>(state: &State, job: &'s Job) -> Option<&'s DatasetOutput> {
    let charge = Charge::from_job(state, job)?;
    state.owner_limits().disk_bytes_max(charge.owner)?;
    result_output(job)
}

/// Checks a job's result so far: its accepted parts, or `written_bytes` if that is more.
///
/// # Errors
///
/// If it does not fit.
pub fn check_result(state: &State, job: &Job, written_bytes: u64) -> Result<(), LimitExceeded> {
    if limited_output(state, job).is_none() {
        return Ok(());
    }
    let Some(mut charge) = Charge::from_result(state, job) else {
        return Ok(());
    };
    charge.bytes = charge.bytes.max(written_bytes);
    check(state, charge, "the result")
}

/// Checks a write against all else that its owner stores. `unnamed` stands for a missing name.
fn check(state: &State, write: Charge<'_>, unnamed: &str) -> Result<(), LimitExceeded> {
    let Some(bytes_max) = state.owner_limits().disk_bytes_max(write.owner) else {
        return Ok(());
    };
    let mut used = state.directory().stored().get(write.owner);
    // If this one counted, nobody could replace a dataset of more than half the limit.
    let replaced = write.name.and_then(|name| state.directory().named(name));
    if let Some(former) = replaced.filter(|former| former.owner.as_ref() == write.owner) {
        used.change(Charge::from_dataset(former), u64::saturating_sub);
    }
    for other in unfinished(state, |owner| owner == write.owner) {
        if other.dataset != write.dataset {
            used.change(other, u64::saturating_add);
        }
    }

    let needed_bytes = write.stored_bytes();
    if needed_bytes <= bytes_max.saturating_sub(used.bytes) {
        return Ok(());
    }
    if write.is_small_and_temporary() && used.small_bytes + needed_bytes <= SMALL_TOTAL_BYTES_MAX {
        return Ok(());
    }
    Err(LimitExceeded {
        owner: write.owner.cloned(),
        subject: write
            .name
            .map_or_else(|| unnamed.to_owned(), |name| format!("`{name}`")),
        used_bytes: used.bytes,
        bytes_max,
        needed_bytes,
    })
}

impl<'s> Charge<'s> {
    fn from_open(state: &'s State, dataset: &'s Dataset) -> Self {
        Self {
            owner: future_owner(state, dataset.owner.as_ref(), &dataset.spec.name),
            ..Self::from_dataset(dataset)
        }
    }

    /// Returns an empty charge for a job's result, if that is a dataset.
    fn from_job(state: &'s State, job: &'s Job) -> Option<Self> {
        let OutputLocation::Dataset { name } = &job.spec.output else {
            return None;
        };
        let (name, writer) = (name.as_deref(), job.owner.as_ref());
        Some(Self {
            dataset: None,
            owner: name.map_or(writer, |name| future_owner(state, writer, name)),
            name,
            bytes: 0,
            replicas: REPLICAS_DEFAULT,
        })
    }

    /// Returns the accepted parts of the result that a job is writing now.
    fn from_result(state: &'s State, job: &'s Job) -> Option<Self> {
        let empty = Self::from_job(state, job)?;
        let output = result_output(job)?;
        Some(Self {
            dataset: Some(output.dataset),
            bytes: output.bytes(),
            ..empty
        })
    }
}

/// Returns the open datasets and the unfinished results of the wanted owners.
fn unfinished(state: &State, is_wanted: impl Fn(Option<&Name>) -> bool) -> Vec<Charge<'_>> {
    let directory = state.directory();
    let mut charges: Vec<Charge<'_>> = directory
        .open()
        .filter_map(|id| directory.get(id))
        .map(|dataset| Charge::from_open(state, dataset))
        .filter(|charge| is_wanted(charge.owner))
        .collect();
    for job in directory
        .jobs_with_blocks()
        .into_iter()
        .filter_map(|id| state.job(id))
    {
        // The owner is checked first, because the size of a result is a sum over all its blocks.
        if Charge::from_job(state, job).is_some_and(|charge| is_wanted(charge.owner)) {
            charges.extend(Charge::from_result(state, job));
        }
    }
    charges
}

/// Returns the output of a job's current round, unless it is only an intermediate one.
fn result_output(job: &Job) -> Option<&DatasetOutput> {
    let active = job.active()?;
    if usize::from(active.round().id.step) + 1 < job.spec.steps.len() {
        return None;
    }
    // Files with names of their own are all in a first stage. The second one only copies them.
    if active.is_inner_stage() && !writes_files(&job.spec) {
        return None;
    }
    active.output.as_ref()
}

/// Returns who will own what `writer` stores under a name. A shared dataset keeps its owner.
fn future_owner<'s>(state: &'s State, writer: Option<&'s Name>, name: &str) -> Option<&'s Name> {
    let writer = writer?;
    match state.directory().named(name) {
        Some(former) if state.shares().allow_change(writer, former.id) => former.owner.as_ref(),
        Some(_) | None => Some(writer),
    }
}
