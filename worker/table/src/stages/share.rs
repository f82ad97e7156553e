//! Finds what a task of the last stage reads, where that depends on the rows of the stage before:
//! its [slice](super::slices) of a result in parts, or its [buckets](super::buckets) of a table.

use std::ops::Range;

use datafusion::common::{Result, internal_err};
use vivat_shared::attempt::InputFile;

use super::exchange::{self, Selection};
use super::slices::Slicing;
use super::{Division, Local, Node, Role, buckets};

/// Some parts, and what is read of each.
pub(crate) type Reading = (Vec<InputFile>, Selection);

impl Local<'_> {
    /// Returns nothing unless the operator at the bottom of a node reads a slice or buckets.
    pub(super) async fn find_share(&self, root: &Node, own: &Range<usize>) -> Result<Vec<Reading>> {
        let chain = std::iter::successors(Some(root), |node| node.children.first());
        let bottom = chain.last().unwrap_or(root);
        if let Role::Slices { stage, .. } = bottom.role {
            let (parts, schema) = (self.parts(stage)?, bottom.plan.schema());
            let slicing = self.slicing(stage)?;
            let rows = slicing
                .rows_of(own.start, &parts, &schema, &self.access)
                .await?;
            let slices = parts.into_iter().zip(rows);
            return Ok(slices
                .filter(|(_, rows)| !rows.is_empty())
                .map(|(part, rows)| (vec![part], Selection::rows(rows)))
                .collect());
        }
        let Role::Buckets { stage, count } = bottom.role else {
            return Ok(Vec::new());
        };
        let parts = self.parts(stage)?;
        let sizes = exchange::partition_sizes(&parts, &self.access).await?;
        let reading = |(bucket, numbers): (usize, Vec<usize>)| {
            let parts = numbers.into_iter().map(|number| parts[number].clone());
            (parts.collect(), Selection::partitions(bucket..bucket + 1))
        };
        Ok(buckets::share(&sizes, own, count)
            .into_iter()
            .map(reading)
            .collect())
    }

    pub(super) fn slicing(&self, stage: u32) -> Result<&Slicing> {
        match self.stages.get(stage).map(|(stage, _)| &stage.division) {
            Some(Division::Slices(slicing)) => Ok(slicing),
            Some(Division::None | Division::Hash(_) | Division::Buckets(_)) | None => {
                internal_err!("stage {stage} has written no samples")
            }
        }
    }
}
