//! Tickets for blocks and segments. Workers don't know who owns a dataset, or which attempts are
//! granted to other workers. So their callers present a ticket that the leader has signed.
//!
//! A client gets tickets of one hour for its own datasets and those that are shared with it. A
//! worker gets these tickets:
//!
//! - for a week, to read the datasets of each attempt, and to fetch the segments of each reduce;
//! - for an hour, to write a dataset while it runs an attempt that writes to it;
//! - for an hour, to read a block that it must copy;
//! - for an hour, to pass on the blocks of a client or another worker. Only it can use that ticket.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use tonic::Status;
use vivat_core::{Level, query};
use vivat_identity::{BlockRight, IdentityError, SegmentTicket, Ticket};
use vivat_proto::v1;
use vivat_shared::attempt::{Broadcast, Work};
use vivat_shared::caller::{Caller, Principal};
use vivat_shared::dataset::Holder;
use vivat_shared::details::{DownloadSource, DownloadTicket};
use vivat_shared::features::{Feature, Features};
use vivat_shared::identity::Role;
use vivat_shared::ids::{DatasetId, JobId};

use super::Services;
use crate::leader::{Delivery, Leader};

/// How long the tickets of an attempt are valid. They are not renewed, so this must exceed the time
/// that any attempt needs to read its input.
const ATTEMPT_LIFE: Duration = Duration::from_secs(7 * 24 * 3_600);

impl Services {
    /// Returns the ticket with which a client or a worker uses a dataset's blocks. It is empty for
    /// callers that need none. The caller's right to the dataset must have been checked before.
    pub(super) fn ticket(
        &self,
        caller: &Caller,
        dataset: DatasetId,
        right: BlockRight,
    ) -> Result<Bytes, Status> {
        let Some(owner) = owner(caller) else {
            return Ok(Bytes::new());
        };
        let ticket = Ticket {
            owner: &owner,
            dataset,
            right,
        };
        let written = ticket.write(self.authority()?);
        written.map(Into::into).map_err(|error| unsigned(&error))
    }

    /// Returns the ticket with which the caller writes a dataset's blocks. It is empty for a worker
    /// that has no attempt that writes to the dataset. Such a worker may have lost the attempt a
    /// moment ago, so this is not an error.
    pub(super) fn write_ticket(
        &self,
        caller: &Caller,
        dataset: DatasetId,
    ) -> Result<Bytes, Status> {
        if let Caller::Known(identity) = caller
            && identity.role == Role::Worker
            && !self
                .raft
                .read(|state| query::writes_to(state, &identity.name, dataset))
        {
            return Ok(Bytes::new());
        }
        self.ticket(caller, dataset, BlockRight::Write)
    }

    /// Returns read tickets for the datasets that a worker's new attempts need.
    pub(super) fn attempt_tickets(
        &self,
        caller: &Caller,
        delivery: &Delivery,
    ) -> Result<Vec<v1::DatasetTicket>, Status> {
        let Some(owner) = owner(caller) else {
            return Ok(Vec::new());
        };
        let assignments = delivery.assignments.iter();
        let inputs = assignments.flat_map(|assignment| read_by(&assignment.work));
        let side_files = delivery.side_datasets.values().flatten().copied().flatten();
        let datasets: BTreeSet<DatasetId> = inputs.chain(side_files).collect();
        let authority = self.authority()?;
        let tickets = datasets.into_iter().map(|dataset| {
            let ticket = Ticket {
                owner: &owner,
                dataset,
                right: BlockRight::Read,
            };
            let written = ticket.write_for(authority, ATTEMPT_LIFE);
            Ok(v1::DatasetTicket {
                dataset: dataset.0,
                ticket: written.map_err(|error| unsigned(&error))?.into(),
            })
        });
        tickets.collect()
    }

    /// Returns the ticket with which a worker fetches the segments of a job from other workers. It
    /// is empty for callers that need none. Check first that the caller runs a task of the job.
    pub(super) fn segment_ticket(&self, caller: &Caller, job: JobId) -> Result<Bytes, Status> {
        let Caller::Known(identity) = caller else {
            return Ok(Bytes::new());
        };
        let ticket = SegmentTicket {
            worker: &identity.name,
            job,
        };
        let written = ticket.write_for(self.authority()?, ATTEMPT_LIFE);
        written.map(Into::into).map_err(|error| unsigned(&error))
    }

    /// Adds a ticket to the attempts that may read the downloads of other workers.
    pub(super) fn add_download_tickets(
        &self,
        caller: &Caller,
        delivery: &mut Delivery,
    ) -> Result<(), Status> {
        for assignment in &mut delivery.assignments {
            if assignment.details.get::<DownloadSource>().is_some() {
                let job = assignment.attempt.job();
                let ticket = self.segment_ticket(caller, job)?.to_vec();
                assignment.details.add(&DownloadTicket { ticket });
            }
        }
        Ok(())
    }

    /// Returns true if workers must show tickets to one another.
    pub(super) fn workers_need_tickets(&self) -> bool {
        self.authority.is_some() && self.raft.read(query::workers_need_tickets)
    }

    /// Refuses a worker whose release has no tickets, once all other workers use them. Otherwise
    /// anyone with a worker's identity could turn the check off by registering as an old release.
    pub(super) fn check_release(&self, worker: Features<'_>) -> Result<(), Status> {
        if worker.has(Feature::Tickets) || !self.workers_need_tickets() {
            return Ok(());
        }
        Err(Status::failed_precondition(format!(
            "this worker's vivat is too old for the cluster: install vivat {} or later",
            Level::V0_2.needs()
        )))
    }
}

/// Returns a pipeline. If the caller may write to the dataset, each worker but the last gets a
/// ticket to forward blocks. A client also gets tickets that let workers copy the blocks.
pub(super) fn pipeline(
    leader: &Leader,
    caller: &Caller,
    dataset: DatasetId,
    hops: Vec<Holder>,
    may_write: bool,
) -> Result<v1::Pipeline, Status> {
    let signed = |hops: &[Holder], right: BlockRight| {
        let tickets = hops
            .iter()
            .map(|hop| leader.worker_ticket(hop.worker, dataset, right));
        let tickets: Result<Vec<Bytes>, IdentityError> = tickets.collect();
        tickets.map_err(|error| unsigned(&error))
    };
    let mut pipeline = v1::Pipeline::default();
    if may_write && let Some((_last, passing_on)) = hops.split_last() {
        pipeline.write_tickets = signed(passing_on, BlockRight::Write)?;
    }
    if caller.owner().is_some() {
        pipeline.copy_tickets = signed(&hops, BlockRight::Read)?;
    }
    pipeline.hops = hops.into_iter().map(Into::into).collect();
    Ok(pipeline)
}

/// Returns the owner of the caller's tickets; `None` for callers that need none.
fn owner(caller: &Caller) -> Option<Principal> {
    let Caller::Known(identity) = caller else {
        return None;
    };
    match identity.role {
        Role::Client(_) | Role::Worker => Some(identity.into()),
        Role::Master => None,
    }
}

/// Returns the datasets whose blocks a task reads.
fn read_by(work: &Work) -> Vec<DatasetId> {
    let mut whole: Vec<DatasetId> = Vec::new();
    // All blocks of an input are in one dataset.
    let (input, broadcast) = match work {
        Work::Plan {
            datasets, previous, ..
        } => return datasets.iter().chain(previous).copied().collect(),
        Work::Map {
            blocks, broadcast, ..
        } => (blocks.first(), Some(broadcast)),
        Work::Reduce { broadcast, .. } => (None, Some(broadcast)),
        Work::PlanStages(work) => {
            return work
                .datasets
                .iter()
                .chain(&work.previous)
                .chain(work.surveys.values())
                .copied()
                .collect();
        }
        Work::Stage(work) => {
            whole.extend(work.datasets.iter().chain(work.written.values()));
            (None, Some(&work.plan))
        }
        Work::Close {
            parts, broadcast, ..
        } => (parts.iter().flatten().next(), Some(broadcast)),
        Work::Commit { blocks, .. } => (blocks.iter().flatten().next(), None),
        Work::Notify { .. } => (None, None),
    };
    let broadcast = match broadcast {
        Some(Broadcast::Stored { blocks, .. }) => blocks.first(),
        Some(Broadcast::None | Broadcast::Inline(_)) | None => None,
    };
    let first = input.into_iter().chain(broadcast);
    let datasets = first.map(|block| block.summary.id.dataset);
    datasets.chain(whole).collect()
}

fn unsigned(error: &IdentityError) -> Status {
    Status::internal(format!("cannot sign a ticket: {error}"))
}
