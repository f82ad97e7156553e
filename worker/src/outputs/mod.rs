//! Opens the output of an attempt's job, and the parts that its tasks stage there.
//!
//! A step opens a [`StagedPart`](part::StagedPart), writes to it and finishes it. Nothing here
//! calls a step.

pub(crate) mod cleanup;
pub(crate) mod dataset;
pub(crate) mod delta;
pub(crate) mod part;
pub(crate) mod place;

use vivat_files::output::{Owner, Part};

use crate::held::Grant;

/// Returns the cluster and the job whose tag the staged files of an attempt carry.
pub(crate) fn output_owner(grant: &Grant) -> Owner {
    Owner {
        cluster: grant.cluster,
        job: grant.attempt.job(),
    }
}

/// Returns the name of the part that an attempt stages.
fn part_id(grant: &Grant) -> Part {
    Part {
        partition: grant.attempt.task.index,
        attempt: grant.attempt.number,
        copied_by: None,
    }
}
