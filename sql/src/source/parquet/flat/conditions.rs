//! Decides which conditions a scan tests, and in which order.
//!
//! The operators above test all rows again. So a test pays only if the rows that it drops would
//! cost more to decode than the test itself. Statistics cannot tell that; the last rows can.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, RecordBatch, RecordBatchOptions};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::{PhysicalExpr, conjunction, split_conjunction};
use datafusion::physical_expr_common::physical_expr::{is_volatile, snapshot_generation};

use super::column::Window;
use crate::bits::pack;
use crate::differences::has_watch;
use crate::trees::RewriteTree;

type ExprRef = Arc<dyn PhysicalExpr>;

/// A test that does not pay skips ever more windows, but at most so many.
const BACKOFF_WINDOWS_MAX: u32 = 32;

/// Expressions over some columns of a file.
#[derive(Debug)]
pub(super) struct Projection {
    /// The numbers of those columns.
    pub(super) columns: Vec<usize>,
    schema: SchemaRef,
    expressions: Vec<ExprRef>,
}

fn columns_of(expressions: &[ExprRef]) -> Vec<usize> {
    let columns = expressions.iter().flat_map(collect_columns);
    Vec::from_iter(BTreeSet::from_iter(columns.map(|column| column.index())))
}

impl Projection {
    pub(super) fn new(expressions: Vec<ExprRef>, file: &Schema) -> Result<Self> {
        let columns = columns_of(&expressions);
        let renumber = |part: ExprRef| {
            let Some(column) = part.downcast_ref::<Column>() else {
                return Ok(Transformed::no(part));
            };
            let index = columns.partition_point(|other| *other < column.index());
            Ok(Transformed::yes(
                Arc::new(Column::new(column.name(), index)) as ExprRef,
            ))
        };
        let expressions = expressions
            .into_iter()
            .map(|expression| Ok(expression.rewrite_up(renumber)?.data))
            .collect::<Result<_>>()?;
        // A dictionary is tested with a null.
        let fields = columns
            .iter()
            .map(|column| file.field(*column).clone().with_nullable(true));
        Ok(Self {
            schema: Arc::new(Schema::new(Vec::from_iter(fields))),
            columns,
            expressions,
        })
    }

    pub(super) fn evaluate(&self, columns: Vec<ArrayRef>, rows: usize) -> Result<Vec<ArrayRef>> {
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        let batch = RecordBatch::try_new_with_options(self.schema.clone(), columns, &options)?;
        let values = self
            .expressions
            .iter()
            .map(|expression| expression.evaluate(&batch)?.into_array(rows));
        values.collect()
    }
}

/// The conditions over one set of columns.
#[derive(Debug)]
pub(super) struct Test {
    pub(super) projection: Projection,
    /// It is the threshold of a sort, so its result on a value soon is out of date.
    pub(super) is_changing: bool,
    /// The share of the last rows that passed.
    passing: f64,
    windows_to_skip: u32,
    backoff: u32,
}

impl Test {
    /// Divides a predicate over a file's columns into tests.
    pub(super) fn from_predicate(predicate: &ExprRef, file: &Schema) -> Result<Vec<Self>> {
        let mut sets = Vec::<((Vec<usize>, bool), Vec<ExprRef>)>::new();
        for condition in split_conjunction(predicate) {
            // A watch would make remarks about rows that another condition keeps from it.
            if has_watch(condition) || is_volatile(condition) {
                continue;
            }
            let is_changing = snapshot_generation(condition) != 0;
            let key = (columns_of(std::slice::from_ref(condition)), is_changing);
            match sets.iter_mut().find(|(other, _)| *other == key) {
                Some((_, conditions)) => conditions.push(condition.clone()),
                None => sets.push((key, vec![condition.clone()])),
            }
        }
        let test = |((_, is_changing), conditions): (_, Vec<ExprRef>)| {
            Ok(Self {
                projection: Projection::new(vec![conjunction(conditions)], file)?,
                is_changing,
                passing: 0.5,
                windows_to_skip: 0,
                backoff: 1,
            })
        };
        sets.into_iter().map(test).collect()
    }

    /// Returns which rows pass. Another condition may guard this one, so all pass if it fails.
    pub(super) fn results(&self, columns: Vec<ArrayRef>, rows: usize) -> BooleanBuffer {
        let results = self.projection.evaluate(columns, rows).unwrap_or_default();
        match results.first().and_then(|result| result.as_boolean_opt()) {
            Some(result) => match result.nulls() {
                Some(nulls) => result.values() & nulls.inner(),
                None => result.values().clone(),
            },
            None => BooleanBuffer::new_set(rows),
        }
    }

    /// Returns what it costs to drop one row. The cheapest test runs first.
    pub(super) fn rank(&self, row_cost: f64) -> f64 {
        row_cost / (1.0 - self.passing).max(f64::EPSILON)
    }

    /// Returns false if the test should leave out this window.
    pub(super) fn is_due(&mut self) -> bool {
        let skips = self.windows_to_skip > 0;
        self.windows_to_skip -= u32::from(skips);
        !skips
    }

    /// Notes the share of a window's rows that has passed, and what testing a row has cost, as a
    /// share of decoding it.
    pub(super) fn note(&mut self, passing: f64, cost_share: f64) {
        self.passing = self.passing.midpoint(passing);
        if cost_share + passing <= 1.0 {
            self.backoff = 1;
        } else {
            self.windows_to_skip = self.backoff;
            self.backoff = BACKOFF_WINDOWS_MAX.min(self.backoff * 2);
        }
    }
}

#[expect(clippy::cast_possible_truncation, reason = "a window has few rows")]
impl Window {
    /// Keeps those of the wanted rows whose bit is set.
    pub(super) fn keep(&mut self, results: &BooleanBuffer) {
        if results.count_set_bits() == results.len() {
            return;
        }
        let passed = results.set_indices();
        self.wanted = Some(match &self.wanted {
            Some(wanted) => passed.map(|at| wanted[at]).collect(),
            None => passed.map(|at| at as u32).collect(),
        });
    }

    /// Keeps the wanted rows whose code has passed. The last result is that of a null.
    pub(super) fn keep_codes(&mut self, codes: &[u32], results: &[bool]) {
        let Some(last) = results.len().checked_sub(1) else {
            return;
        };
        let passes = |code: u32| results[last.min(code as usize)];
        let Some(wanted) = &mut self.wanted else {
            return self.keep(&pack(codes, passes));
        };
        // No branch depends on a result.
        let mut kept = 0;
        for at in 0..wanted.len() {
            let row = wanted[at];
            wanted[kept] = row;
            kept += usize::from(passes(codes[row as usize]));
        }
        wanted.truncate(kept);
    }
}
