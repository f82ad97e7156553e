//! Computes an aggregate over a window from the rows of its frame alone, and in their order.
//!
//! DataFusion subtracts the rows that leave a frame, which cannot undo an addition of floats: after
//! `1e20` or a NaN, all later sums are wrong. It also walks a window backwards to save a sort,
//! which reverses a list. So these functions are wrapped in one that does neither.

use std::collections::VecDeque;
use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::compute::concat;
use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue, internal_err};
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Expr, ExprSchemable, LogicalPlan, Signature,
    WindowFunctionDefinition,
};
use datafusion::physical_expr::aggregate::{AggregateExprBuilder, AggregateFunctionExpr};

use crate::trees::{RewritePlan, RewriteTree, Rewritten};

/// How the names of the wrapped functions begin. Sums and means are wrapped only for floats.
const WRAPPED: [&str; 10] = [
    "array_agg",
    "bit_and",
    "bit_or",
    "bool_",
    "corr",
    "covar",
    "regr_",
    "stddev",
    "string_agg",
    "var",
];
/// A frame up to this size is aggregated anew for each row. That rounds less than merging does.
const SMALL_FRAME_ROWS: usize = 32;

pub(crate) fn wrap_aggregates(plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    plan.rewrite_up_with_subqueries(|plan| {
        let LogicalPlan::Window(window) = &plan else {
            return Ok(Transformed::no(plan));
        };
        let schema = window.input.schema().clone();
        plan.rewrite_expressions(|call| call.rewrite_up(|part| wrap(part, &schema)))
    })
}

fn wrap(mut expr: Expr, schema: &DFSchema) -> Rewritten<Expr> {
    let Expr::WindowFunction(call) = &mut expr else {
        return Ok(Transformed::no(expr));
    };
    let is_wrapped = match (call.fun.name(), call.params.args.first()) {
        ("sum" | "avg", Some(addend)) => addend.get_type(schema)?.is_floating(),
        (name, _) => WRAPPED.iter().any(|start| name.starts_with(start)),
    };
    if is_wrapped && let WindowFunctionDefinition::AggregateUDF(function) = &mut call.fun {
        *function = Arc::new(AggregateUDF::from(FrameAggregate(function.clone())));
    }
    Ok(Transformed::new_transformed(expr, is_wrapped))
}

/// An aggregate that does not tell DataFusion how to reverse it.
#[derive(Debug, PartialEq, Eq, Hash)]
struct FrameAggregate(Arc<AggregateUDF>);

impl AggregateUDFImpl for FrameAggregate {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn coerce_types(&self, arguments: &[DataType]) -> Result<Vec<DataType>> {
        self.0.coerce_types(arguments)
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        self.0.return_type(arguments)
    }

    fn return_field(&self, arguments: &[FieldRef]) -> Result<FieldRef> {
        self.0.return_field(arguments)
    }

    fn default_value(&self, data_type: &DataType) -> Result<ScalarValue> {
        self.0.default_value(data_type)
    }

    fn accumulator(&self, call: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        self.0.accumulator(call)
    }

    fn create_sliding_accumulator(
        &self,
        call: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn Accumulator>> {
        // DataFusion removes items from a list exactly.
        if self.name() == "array_agg" {
            return self.0.create_sliding_accumulator(call);
        }
        let function = AggregateExprBuilder::new(self.0.clone(), call.exprs.to_vec())
            .schema(Arc::new(call.schema.clone()))
            .alias(call.name)
            .with_distinct(call.is_distinct)
            .build()?;
        Ok(Box::new(MovingFrame {
            function,
            has_small_states: !call.is_distinct && self.name() != "string_agg",
            chunks: VecDeque::new(),
            rows: 0,
            older: Vec::new(),
            newer: None,
        }))
    }
}

/// A queue of two stacks, so the mean cost of a row does not depend on the size of the frame.
#[derive(Debug)]
struct MovingFrame {
    function: AggregateFunctionExpr,
    /// False if a state grows with its rows, so that one for each row would be too much.
    has_small_states: bool,
    /// The arguments of the rows in the frame, oldest first.
    chunks: VecDeque<Vec<ArrayRef>>,
    rows: usize,
    /// For each older row, the state of the older rows from it on. The oldest row is on top.
    older: Vec<Vec<ScalarValue>>,
    /// The rows that have come since `older` was filled. `None` while that is empty.
    newer: Option<Box<dyn Accumulator>>,
}

impl MovingFrame {
    fn fill_older(&mut self) -> Result<()> {
        let mut suffix = self.function.create_accumulator()?;
        for chunk in self.chunks.iter().rev() {
            for row in (0..chunk[0].len()).rev() {
                suffix.update_batch(&slice(chunk, row, 1))?;
                self.older.push(suffix.state()?);
            }
        }
        self.newer = Some(self.function.create_accumulator()?);
        Ok(())
    }
}

impl Accumulator for MovingFrame {
    fn update_batch(&mut self, entering: &[ArrayRef]) -> Result<()> {
        // A `filter` may have left no row.
        if entering[0].is_empty() {
            return Ok(());
        }
        self.rows += entering[0].len();

        // Aggregating a chunk costs far more than copying a few values.
        match self.chunks.back_mut() {
            Some(last) if self.has_small_states && self.rows <= SMALL_FRAME_ROWS + 1 => {
                for (column, added) in last.iter_mut().zip(entering) {
                    *column = concat(&[column.as_ref(), added.as_ref()])?;
                }
            }
            Some(_) | None => self.chunks.push_back(entering.to_vec()),
        }
        self.newer
            .as_mut()
            .map_or(Ok(()), |newer| newer.update_batch(entering))
    }

    fn retract_batch(&mut self, leaving: &[ArrayRef]) -> Result<()> {
        let mut count = leaving[0].len();
        self.rows -= count;
        self.older.truncate(self.older.len().saturating_sub(count));
        if self.older.is_empty() {
            self.newer = None;
        }

        while count > 0
            && let Some(chunk) = self.chunks.pop_front()
        {
            let rows = chunk[0].len();
            if rows > count {
                self.chunks.push_front(slice(&chunk, count, rows - count));
            }
            count = count.saturating_sub(rows);
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let is_merged = self.has_small_states && self.rows > SMALL_FRAME_ROWS;
        if is_merged && self.older.is_empty() {
            self.fill_older()?;
        }

        let mut whole = self.function.create_accumulator()?;
        if is_merged && let (Some(older), Some(newer)) = (self.older.last(), &mut self.newer) {
            let states = older
                .iter()
                .zip(newer.state()?)
                .map(|(older, newer)| ScalarValue::iter_to_array([older.clone(), newer]))
                .collect::<Result<Vec<_>>>()?;
            whole.merge_batch(&states)?;
        } else {
            for chunk in &self.chunks {
                whole.update_batch(chunk)?;
            }
        }
        whole.evaluate()
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.older.len() * self.older.last().map_or(0, ScalarValue::size_of_vec)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        internal_err!("a window has no partial state")
    }

    fn merge_batch(&mut self, _: &[ArrayRef]) -> Result<()> {
        internal_err!("a window has no partial state")
    }
}

fn slice(columns: &[ArrayRef], first_row: usize, rows: usize) -> Vec<ArrayRef> {
    columns
        .iter()
        .map(|column| column.slice(first_row, rows))
        .collect()
}
