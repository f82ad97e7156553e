//! Finds from the first rows of a scan which of its conditions should run before other columns are
//! decoded.
//!
//! The decoder pays for each run of rows that it reads or skips. A condition that keeps one row of
//! a hundred saves a third of a scan. One that keeps every second row doubles its time. So the
//! number of runs decides, which no statistics can tell.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::arrow::array::{Array, AsArray, RecordBatch};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::datasource::physical_plan::{
    FileGroup, FileScanConfig, FileScanConfigBuilder, FileSource, ParquetSource,
};
use datafusion::physical_expr::projection::{ProjectionExpr, ProjectionExprs};
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::{PhysicalExpr, conjunction, split_conjunction};

use super::roles;
use crate::differences::has_watch;

type ExprRef = Arc<dyn PhysicalExpr>;

const PROBED_ROWS: usize = 8_192;
/// Skipping pays if so many rows have at most one run that passes.
const ROWS_PER_RUN_MIN: usize = 80;
/// Skipping also needs so many rows for each that passes.
const ROWS_PER_MATCH_MIN: usize = 4;

/// A scan whose conditions do not filter its rows yet.
#[derive(Clone)]
pub(in crate::source) struct Probe {
    scan: FileScanConfig,
    source: ParquetSource,
    conditions: Vec<ExprRef>,
}

impl Probe {
    /// Returns `None` if there is nothing to decide.
    pub(in crate::source) fn new(scan: &FileScanConfig) -> Option<Self> {
        let source = scan.file_source().downcast_ref::<ParquetSource>()?;
        let filters_rows = source.table_parquet_options().global.pushdown_filters;
        if filters_rows || scan.limit.is_some() || source.projection()?.column_indices().len() < 2 {
            return None;
        }
        let conditions: Vec<ExprRef> = split_conjunction(&source.filter()?)
            .into_iter()
            .cloned()
            .collect();
        // A watch would make remarks about rows that another condition keeps from it.
        if conditions.iter().any(has_watch) {
            return None;
        }

        // DataFusion could not put the values of a path into a condition whose columns are hidden.
        let are_in_files = *columns_of(&conditions).last()? < scan.file_schema().fields().len();
        are_in_files.then(|| Self {
            scan: scan.clone(),
            source: source.clone(),
            conditions,
        })
    }

    /// Returns a scan of the first rows of a partition, with a column for each condition. It skips
    /// the row groups that statistics exclude, because they tell nothing about the others.
    pub(in crate::source) fn first_rows(&self, partition: usize) -> Option<FileScanConfig> {
        let first = self.scan.file_groups.get(partition)?.iter().next()?;
        let columns = self
            .conditions
            .iter()
            .enumerate()
            .map(|(number, condition)| ProjectionExpr::new(condition.clone(), number.to_string()));
        let schema = self.source.table_schema();
        let source = super::source(schema.clone(), schema.file_schema().clone())
            .downcast_ref::<ParquetSource>()?
            .with_predicate(self.source.filter()?)
            .with_enable_page_index(false)
            .try_pushdown_projection(&ProjectionExprs::new(columns))
            .ok()??;
        let scan = FileScanConfigBuilder::from(self.scan.clone())
            .with_source(source)
            .with_file_groups(vec![FileGroup::new(vec![first.clone()])])
            .with_limit(Some(PROBED_ROWS));
        Some(scan.build())
    }

    /// Returns the scan with a filter of rows, if it pays for the [`Self::first_rows`].
    pub(in crate::source) fn filtered(&self, results: &RecordBatch) -> Option<FileScanConfig> {
        let masks = results
            .columns()
            .iter()
            .map(|column| passed(column.as_ref()))
            .collect::<Option<Vec<_>>>()?;
        let tests: Vec<ExprRef> = choose(&masks)?
            .into_iter()
            .map(|number| self.conditions[number].clone())
            .collect();
        if columns_of(&tests).len() * 2 > self.source.projection()?.column_indices().len() {
            return None;
        }

        let source = self
            .source
            .with_predicate(roles::predicate(&self.conditions, conjunction(tests)))
            .with_pushdown_filters(true);
        let scan = FileScanConfigBuilder::from(self.scan.clone()).with_source(Arc::new(source));
        Some(scan.build())
    }
}

fn columns_of(conditions: &[ExprRef]) -> BTreeSet<usize> {
    conditions
        .iter()
        .flat_map(collect_columns)
        .map(|column| column.index())
        .collect()
}

fn passed(results: &dyn Array) -> Option<BooleanBuffer> {
    let values = results.as_boolean_opt()?.values();
    Some(match results.nulls() {
        Some(nulls) => values & nulls.inner(),
        None => values.clone(),
    })
}

/// Adds the condition that leaves the fewest rows, until skipping pays. Returns their numbers.
fn choose(masks: &[BooleanBuffer]) -> Option<Vec<usize>> {
    let rows = masks.first()?.len();
    let mut left = BooleanBuffer::new_set(rows);
    let mut chosen = Vec::new();
    loop {
        let (number, fewer) = masks
            .iter()
            .map(|mask| mask & &left)
            .enumerate()
            .min_by_key(|(_, fewer)| fewer.count_set_bits())?;
        if fewer == left {
            return None;
        }
        chosen.push(number);
        left = fewer;
        if left.count_set_bits() <= rows / ROWS_PER_MATCH_MIN
            && left.set_slices().count() <= rows / ROWS_PER_RUN_MIN
        {
            return Some(chosen);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditions_are_chosen_only_if_they_leave_few_runs_of_rows() {
        let every =
            |step: usize| BooleanBuffer::collect_bool(8_000, |row| row.is_multiple_of(step));
        let first = |rows: usize| BooleanBuffer::collect_bool(8_000, |row| row < rows);

        assert_eq!(choose(&[every(2), every(100)]), Some(vec![1]));
        assert_eq!(choose(&[every(9), every(5), every(10)]), Some(vec![2, 0]));
        assert_eq!(choose(&[every(10), every(5)]), None);
        assert_eq!(choose(&[first(800)]), Some(vec![0]));
        assert_eq!(choose(&[first(4_000)]), None);
    }
}
