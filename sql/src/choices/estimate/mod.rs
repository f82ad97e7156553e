//! Estimates the rows of a logical plan, and the distinct values and ranges of its columns.
//!
//! The figures come from footers, Delta logs and [samples](super::samples). Only basic arithmetic
//! derives others from them, because its results are the same on all processors.

mod column;
mod filters;
mod operators;
mod profile;

use std::sync::Arc;

use datafusion::common::DFSchemaRef;
use datafusion::logical_expr::Expr;

use self::column::{ColumnEstimate, Formulas, Source};
pub(super) use self::operators::Estimator;
use self::profile::{Profile, distinct_rows};

/// Products of many tables stay finite with this bound.
const ROWS_MAX: f64 = 1e30;

/// What is expected of the output of a plan. Its methods take expressions over that output.
#[derive(Debug, Clone)]
pub(crate) struct Estimate {
    rows: f64,
    schema: DFSchemaRef,
    columns: Arc<Vec<ColumnEstimate>>,
}

impl Estimate {
    /// Nothing is known of the columns that the schema has beyond `columns`.
    fn new(rows: f64, schema: &DFSchemaRef, mut columns: Vec<ColumnEstimate>) -> Self {
        let rows = rows.clamp(1.0, ROWS_MAX);
        columns.resize_with(schema.fields().len(), || {
            ColumnEstimate::new(Source::Known(Profile::UNKNOWN))
        });
        for column in &mut columns {
            column.distinct_max = column.distinct_max.min(rows);
        }
        Self {
            rows,
            schema: schema.clone(),
            columns: Arc::new(columns),
        }
    }

    /// Returns all combinations of the rows of some plans. `schema` has their columns in order.
    pub(super) fn product(factors: &[Self], schema: &DFSchemaRef) -> Self {
        let columns = factors
            .iter()
            .flat_map(|factor| factor.columns.iter().cloned());
        Self::new(
            factors.iter().map(|factor| factor.rows).product(),
            schema,
            columns.collect(),
        )
    }

    /// Returns at least 1.
    pub(crate) fn rows(&self) -> u64 {
        whole(self.rows)
    }

    /// Returns the distinct values of an expression: at least 1, and at most the rows.
    pub(crate) fn distinct(&self, expr: &Expr) -> u64 {
        whole(self.column(expr).profile().distinct.min(self.rows))
    }

    /// Returns the distinct combinations of some keys.
    pub(crate) fn groups(&self, keys: &[Expr]) -> u64 {
        let each: Vec<u64> = keys.iter().map(|key| self.distinct(key)).collect();
        let least = each.iter().copied().max().unwrap_or(1);
        let most = each
            .into_iter()
            .fold(1, u64::saturating_mul)
            .min(self.rows());
        if most <= least.saturating_mul(2) {
            return most;
        }

        // Keys often depend on each other, like a city and its country. Only a sample tells.
        let sampled = Formulas::new(keys, self).and_then(|formulas| {
            formulas.measure("groups", &|values| {
                Some(vec![distinct_rows(values, formulas.scan.rows)?])
            })
        });
        sampled.map_or(most, |figures| whole(figures[0]).clamp(least, most))
    }

    fn with_rows(&self, rows: f64) -> Self {
        Self::new(rows, &self.schema, self.columns.to_vec())
    }

    fn column(&self, expr: &Expr) -> ColumnEstimate {
        match expr {
            Expr::Alias(alias) => self.column(&alias.expr),
            Expr::Column(column) => match self.schema.maybe_index_of_column(column) {
                Some(index) => self.columns[index].clone(),
                None => ColumnEstimate::new(Source::Known(Profile::UNKNOWN)),
            },
            _ => ColumnEstimate::new(Source::Computed(Box::new(expr.clone()), self.clone())),
        }
    }

    fn column_mut(&mut self, expr: &Expr) -> Option<&mut ColumnEstimate> {
        let index = self.schema.maybe_index_of_column(expr.try_as_col()?)?;
        Arc::make_mut(&mut self.columns).get_mut(index)
    }
}

/// Rounds an estimate to a count of at least 1.
#[expect(clippy::cast_possible_truncation, reason = "the cast saturates")]
pub(super) fn whole(count: f64) -> u64 {
    (count.round() as u64).max(1)
}
