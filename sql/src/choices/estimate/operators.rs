//! Derives the estimate of each operator from those of its inputs.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{JoinType, Result};
use datafusion::datasource::source_as_provider;
use datafusion::functions_table::generate_series::{GenerateSeriesTable, GenericSeriesState};
use datafusion::logical_expr::utils::grouping_set_to_exprlist;
use datafusion::logical_expr::{
    Aggregate, Expr, Join, LogicalPlan, MaterializedCte, MaterializedCteId, MaterializedCtePlan,
    TableScan, Union, ident,
};
use parking_lot::Mutex;

use super::column::{ColumnEstimate, PROFILE, ScannedTable, Source};
use super::profile::Profile;
use super::{Estimate, whole};
use crate::choices::Samples;
use crate::source::Table;

/// The rows of a source of which nothing is known, like a recursive query.
const UNKNOWN_ROWS: f64 = 10_000.0;
/// The items that a list is taken to have.
const LIST_ITEMS: f64 = 4.0;
/// At least this share of rows is taken to pass an anti join.
const UNMATCHED_SHARE_MIN: f64 = 0.2;

#[derive(Debug, Default)]
pub(in crate::choices) struct Estimator {
    samples: Samples,
    /// The materialized tables of a query by their ids, which is all that their scans have.
    common_tables: Mutex<BTreeMap<MaterializedCteId, Arc<CommonTable>>>,
}

#[derive(Debug)]
struct CommonTable {
    plan: Arc<LogicalPlan>,
    estimate: OnceLock<Estimate>,
}

impl Estimator {
    pub(in crate::choices) fn new(samples: Samples) -> Self {
        Self {
            samples,
            ..Self::default()
        }
    }

    /// Returns the distinct values of a column, if some rule has needed a sample of it.
    pub(in crate::choices) fn sampled_distinct(
        &self,
        table: &Table,
        column: &str,
    ) -> Option<usize> {
        let figures = self.samples.known(PROFILE, table, &[ident(column)])?;
        let distinct = whole(Profile::from_figures(&figures).distinct);
        distinct.try_into().ok()
    }

    /// Adds the tables that a plan defines. They replace their forms from before the optimizer.
    pub(in crate::choices) fn add_common_tables(&self, plan: &LogicalPlan) -> Result<()> {
        plan.apply_with_subqueries(|operator| {
            if let LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(table)) = operator {
                self.add_common_table(table);
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(())
    }

    fn add_common_table(&self, declared: &MaterializedCte) {
        let table = Arc::new(CommonTable {
            plan: declared.cte.clone(),
            estimate: OnceLock::new(),
        });
        self.common_tables.lock().insert(declared.id, table);
    }

    pub(in crate::choices) fn estimate(&self, plan: &LogicalPlan) -> Estimate {
        self.operator(plan)
            .unwrap_or_else(|| Estimate::new(UNKNOWN_ROWS, plan.schema(), Vec::new()))
    }

    fn operator(&self, plan: &LogicalPlan) -> Option<Estimate> {
        let schema = plan.schema();
        let input = match plan {
            LogicalPlan::TableScan(scan) => return self.scan(scan),
            LogicalPlan::Join(join) => return Some(self.join(join)),
            LogicalPlan::Union(union) => return self.union(union),
            LogicalPlan::Values(values) => {
                return Some(Estimate::new(
                    values.values.len() as f64,
                    schema,
                    Vec::new(),
                ));
            }
            LogicalPlan::EmptyRelation(_) => return Some(Estimate::new(1.0, schema, Vec::new())),
            LogicalPlan::RecursiveQuery(_) => return None,
            LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(table)) => {
                self.add_common_table(table);
                self.estimate(&table.continuation)
            }
            LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(scan)) => {
                let table = self.common_tables.lock().get(&scan.id)?.clone();
                table
                    .estimate
                    .get_or_init(|| self.estimate(&table.plan))
                    .clone()
            }
            _ => self.estimate(plan.inputs().first()?),
        };

        let rows = match plan {
            LogicalPlan::Filter(filter) => return Some(input.filtered(&filter.predicate)),
            LogicalPlan::Aggregate(aggregate) => return grouped(aggregate, &input),
            _ if let Ok(Some(fetch)) = plan.fetch() => input.rows.min(fetch as f64),
            LogicalPlan::Unnest(_) => input.rows * LIST_ITEMS,
            _ => input.rows,
        };
        let columns = match plan {
            LogicalPlan::Projection(projection) => projection
                .expr
                .iter()
                .map(|expr| input.column(expr))
                .collect(),
            LogicalPlan::Unnest(_) | LogicalPlan::Distinct(_) => schema
                .iter()
                .map(|column| input.column(&column.into()))
                .collect(),
            _ => input.columns.to_vec(),
        };
        Some(Estimate::new(rows, schema, columns))
    }

    /// The filters of a scan are left out, because an operator above it repeats them.
    fn scan(&self, scan: &TableScan) -> Option<Estimate> {
        let (provider, schema) = (
            source_as_provider(&scan.source).ok()?,
            &scan.projected_schema,
        );
        if let Some(series) = provider.downcast_ref::<GenerateSeriesTable>() {
            let profile = series_profile(series)?;
            let column = ColumnEstimate::new(Source::Known(profile));
            return Some(Estimate::new(profile.distinct, schema, vec![column]));
        }

        let table = provider.downcast_ref::<Table>()?;
        let scanned = Arc::new(ScannedTable {
            rows: table.estimated_rows()? as f64,
            table: table.clone(),
            samples: self.samples.clone(),
        });
        let columns = schema.fields().iter().map(|field| {
            ColumnEstimate::new(Source::Stored(scanned.clone(), field.name().clone()))
        });
        Some(Estimate::new(scanned.rows, schema, columns.collect()))
    }

    /// The side with fewer keys is taken to find all of them in the other.
    fn join(&self, join: &Join) -> Estimate {
        let sides = [self.estimate(&join.left), self.estimate(&join.right)];
        let [left, right] = &sides;
        let (left_keys, right_keys): (Vec<_>, Vec<_>) = join.on.iter().cloned().unzip();
        let (left_groups, right_groups) = (
            left.groups(&left_keys) as f64,
            right.groups(&right_keys) as f64,
        );
        let mut pairs = left.rows * right.rows / left_groups.max(right_groups);
        if let Some(filter) = &join.filter
            && let Ok(both) = left.schema.join(&right.schema)
        {
            pairs *= Estimate::product(&sides, &Arc::new(both)).share(filter);
        }

        let left_matched = (right_groups / left_groups).min(1.0);
        let right_matched = (left_groups / right_groups).min(1.0);
        let (rows, kept) = match join.join_type {
            JoinType::Inner => (pairs, &sides[..]),
            JoinType::Left => (pairs.max(left.rows), &sides[..]),
            JoinType::Right => (pairs.max(right.rows), &sides[..]),
            JoinType::Full => (pairs.max(left.rows).max(right.rows), &sides[..]),
            JoinType::LeftSemi => (pairs.min(left.rows * left_matched), &sides[..1]),
            JoinType::RightSemi => (pairs.min(right.rows * right_matched), &sides[1..]),
            JoinType::LeftAnti => (
                left.rows * UNMATCHED_SHARE_MIN.max(1.0 - left_matched),
                &sides[..1],
            ),
            JoinType::RightAnti => (
                right.rows * UNMATCHED_SHARE_MIN.max(1.0 - right_matched),
                &sides[1..],
            ),
            JoinType::LeftMark => (left.rows, &sides[..1]),
            JoinType::RightMark => (right.rows, &sides[1..]),
        };
        Estimate::product(kept, &join.schema).with_rows(rows)
    }

    /// All inputs are taken to have the values of the largest, as the years of one table do.
    fn union(&self, union: &Union) -> Option<Estimate> {
        let inputs = Vec::from_iter(union.inputs.iter().map(|input| self.estimate(input)));
        let rows = inputs.iter().map(|input| input.rows).sum();
        let largest = inputs.iter().max_by_key(|input| input.rows())?;
        Some(Estimate::new(rows, &union.schema, largest.columns.to_vec()))
    }
}

fn grouped(aggregate: &Aggregate, input: &Estimate) -> Option<Estimate> {
    let keys: Vec<Expr> = grouping_set_to_exprlist(&aggregate.group_expr)
        .ok()?
        .into_iter()
        .cloned()
        .collect();
    let columns = keys.iter().map(|key| input.column(key)).collect();
    Some(Estimate::new(
        input.groups(&keys) as f64,
        &aggregate.schema,
        columns,
    ))
}

/// Returns the profile of `range()` or `generate_series()` over integers.
fn series_profile(table: &GenerateSeriesTable) -> Option<Profile> {
    let generator = table.as_generator(1).ok()?;
    let generator = generator.read();
    let series = generator
        .as_any()
        .downcast_ref::<GenericSeriesState<i64>>()?;
    let (start, end, step) = (*series.start(), *series.end(), *series.step() as f64);
    Some(Profile {
        distinct: ((end as f64 - start as f64) / step).max(1.0),
        range: Some((start.min(end) as f64, start.max(end) as f64)),
    })
}
