//! Decides whether DataFusion's scan of Parquet filters its rows itself.
//!
//! Then it decodes the columns of its conditions first, and the others only for rows that pass.
//! That pays if the others are most of the work. The operators above test all rows again.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::datasource::physical_plan::FileScanConfig;
use datafusion::datasource::source::DataSource;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{Column, lit};
use datafusion::physical_expr::utils::collect_columns;

use crate::source::PlannedTable;

type ExprRef = Arc<dyn PhysicalExpr>;

/// A scan filters its rows if it has this many other columns, and more than its conditions have.
/// With fewer, skipping between rows has cost TPC-H more than it saved.
const OTHER_COLUMNS_MIN: usize = 7;

/// Adds conditions over a scan's output to those by which it skips row groups, pages and rows.
pub(in crate::source) fn with_hints(
    scan: &FileScanConfig,
    mut hints: Vec<ExprRef>,
    is_selective: bool,
    table: &PlannedTable,
) -> Result<FileScanConfig> {
    let Some(projection) = scan.file_source().projection() else {
        return Ok(scan.clone());
    };
    // A computed column may be random, or costly.
    let is_stored = |column: &Column| projection.as_ref()[column.index()].expr.is::<Column>();
    hints.retain(|hint| scan.limit.is_none() && collect_columns(hint).iter().all(is_stored));
    let hinted = push_down(scan, hints, false)?;

    let Some(condition) = hinted.file_source().filter() else {
        return Ok(hinted);
    };
    let tested: BTreeSet<_> = collect_columns(&condition)
        .iter()
        .map(Column::index)
        .collect();
    let read = projection.column_indices();
    let others = read
        .iter()
        .filter(|column| !tested.contains(column))
        .count();
    // From a distant store, each row group would wait for two requests in a row.
    let is_near = !table.files().any(|file| file.origin.is_remote());
    let is_wide = others > tested.len() && (is_selective || others >= OTHER_COLUMNS_MIN);
    if is_near && is_wide {
        // DataFusion turns the filter on only with a new condition.
        push_down(&hinted, vec![lit(true)], true)
    } else {
        Ok(hinted)
    }
}

fn push_down(scan: &FileScanConfig, hints: Vec<ExprRef>, rows: bool) -> Result<FileScanConfig> {
    let mut options = ConfigOptions::new();
    options.execution.parquet.pushdown_filters = rows;
    let pushed = scan.try_pushdown_filters(hints, &options)?.updated_node;
    let pushed = pushed.as_ref().and_then(|source| source.downcast_ref());
    Ok(pushed.unwrap_or(scan).clone())
}
