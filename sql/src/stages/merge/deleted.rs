//! Carries the [deleted keys](crate::merge::DeletedKeys) of a merge through its stages.
//!
//! The tasks that match keys also look them up. They attach what they find to two further
//! partitions of their marks, and the first task of the last stage writes that into the table.

use std::io::Write;

use datafusion::common::{DataFusionError, Result};
use futures_util::TryStreamExt;
use futures_util::stream::{BoxStream, LocalBoxStream};
use vivat_shared::binary;

use super::MergeTask;
use super::run::MarkWriter;
use crate::merge::{Candidates, KeyRows, Lookup, Marks, Matcher, Summary};

/// The partitions of the marks that follow those for changes and for files.
#[derive(Clone, Copy)]
pub(super) enum Attached {
    /// One [`Summary`] of each task.
    Summaries,
    /// The new deletes, in the order of their hashes.
    NewKeys,
}

impl Attached {
    pub(super) const COUNT: usize = 2;
}

/// Looks up the keys of a group that has been matched. `changes` reads that group again.
pub(super) async fn look_up(
    lookup: &mut Lookup<'_>,
    matcher: &Matcher<'_>,
    mut changes: BoxStream<'_, Result<KeyRows>>,
    out: &mut MarkWriter<'_, impl Write>,
) -> Result<()> {
    let mut candidates = Candidates::default();
    while let Some(keys) = changes.try_next().await? {
        candidates.add(matcher, keys)?;
    }
    let decisions = lookup.decide(candidates, matcher).await?;
    out.write(&decisions.late)?;
    for keys in &decisions.new_keys {
        out.attach(Attached::NewKeys, keys)?;
    }
    Ok(())
}

/// Ends the lookups of a task.
pub(super) fn finish(lookup: &Lookup<'_>, out: &mut MarkWriter<'_, impl Write>) -> Result<()> {
    let summary = postcard::to_vec(&lookup.summary)
        .map_err(|error| DataFusionError::External(error.into()))?;
    out.attach(Attached::Summaries, &summary)
}

impl<'t> MergeTask<'t> {
    /// Sends the deletes that the table must remember, if this is the task that does so.
    pub(crate) async fn write_deleted_keys(&self, mut out: impl Write) -> Result<()> {
        let Some(deleted) = &self.stages.merge.deleted else {
            return Ok(());
        };
        if self.local.task > 0 {
            return Ok(());
        }
        let mut summary = Summary::new();
        let mut summaries = self.attachments(Attached::Summaries).await?;
        while let Some(bytes) = summaries.try_next().await? {
            let of_task = binary::decode(&bytes);
            summary.add(of_task.map_err(|error| DataFusionError::External(error.into()))?);
        }
        let new_keys = self.attachments(Attached::NewKeys).await?;
        deleted
            .write(summary, new_keys, &self.local.access, &mut out)
            .await
    }

    async fn attachments(&self, kind: Attached) -> Result<LocalBoxStream<'t, Result<Vec<u8>>>> {
        let partition = self.stages.attached_partition + kind as usize;
        let batches = self.read_partition(self.stages.marks, partition, Marks::schema());
        Ok(Marks::attachments(batches.await?))
    }
}
