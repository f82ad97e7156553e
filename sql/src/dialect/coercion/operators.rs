//! Finds the columns of an operator that meet, and passes changed types on to those above it.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{
    Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, MaterializedCtePlan, Union, Values,
};

use super::expressions::project;
use super::operands::{Coercion, Scope};
use super::table::Place;
use crate::inspect::columns;
use crate::trees::{RewritePlan, RewriteTree};

impl Coercion {
    pub(super) fn plan(&mut self, plan: LogicalPlan) -> Result<LogicalPlan> {
        match plan {
            LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(mut table)) => {
                table.cte = Arc::new(self.plan(Arc::unwrap_or_clone(table.cte))?);
                self.materialized.insert(table.id, table.cte.clone());
                table.continuation = Arc::new(self.plan(Arc::unwrap_or_clone(table.continuation))?);
                Ok(LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(
                    table,
                )))
            }
            LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(mut scan)) => {
                if let Some(now) = self.materialized.get(&scan.id).filter(|_| self.has_changed) {
                    scan.schema = with_types(&scan.schema, now.schema())?;
                }
                Ok(LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(
                    scan,
                )))
            }
            other => {
                let mut rewrite = |below| self.plan(below).map(Transformed::yes);
                let plan = other.map_subqueries(&mut rewrite)?.data;
                let plan = plan.rewrite_children(&mut rewrite)?.data;
                self.operator(&plan)
            }
        }
    }

    fn operator(&mut self, original: &LogicalPlan) -> Result<LogicalPlan> {
        let inputs = &original.inputs();
        let schema = &merge_schema(inputs);
        let rewritten = original.clone().rewrite_parts(|mut part| {
            self.expression(&mut part, Scope { schema, inputs })?;
            Ok(Transformed::yes(part))
        });

        let mut plan = rewritten?.data;
        match &mut plan {
            LogicalPlan::Join(join) => {
                let [left, right] = [&inputs[0], &inputs[1]].map(Scope::from_plan);
                for (first, second) in &mut join.on {
                    let mut keys = [left.operand(first), right.operand(second)];
                    self.unite(&mut keys, Place::Comparison)?;
                }
            }
            LogicalPlan::Union(union) => self.union(union, inputs)?,
            LogicalPlan::Values(values) => return self.values(values),
            _ => {}
        }
        if self.has_changed {
            plan.recompute_schema()
        } else {
            Ok(plan)
        }
    }

    fn union(&mut self, union: &mut Union, inputs: &[&LogicalPlan]) -> Result<()> {
        let mut values: Vec<_> = inputs.iter().map(|input| columns(input)).collect();
        for column in 0..union.schema.fields().len() {
            let mut operands: Vec<_> = inputs
                .iter()
                .zip(&mut values)
                .map(|(input, values)| Scope::from_plan(input).operand(&mut values[column]))
                .collect();
            self.unite(&mut operands, Place::Branches)?;
        }
        if !self.has_changed {
            return Ok(());
        }

        for (input, values) in union.inputs.iter_mut().zip(values) {
            project(input, values)?;
        }
        let united = Union::try_new_with_loose_types(union.inputs.clone())?.schema;
        union.schema = with_types(&union.schema, &united)?;
        Ok(())
    }

    fn values(&mut self, values: &mut Values) -> Result<LogicalPlan> {
        let schema = &DFSchema::empty();
        let mut rows = std::mem::take(&mut values.values);
        for (column, field) in values.schema.fields().iter().enumerate() {
            // DataFusion has already cast the floats beside decimals, to this many places.
            let hides_floats = matches!(field.data_type(), DataType::Decimal128(30.., 15));
            for row in rows.iter_mut().filter(|_| hides_floats) {
                if let Expr::Cast(added) = &row[column]
                    && added.expr.get_type(schema)?.is_floating()
                {
                    row[column] = Expr::clone(&added.expr);
                }
            }
            if field.data_type().is_decimal() {
                let cells = rows.iter_mut().map(|row| &mut row[column]);
                self.all(cells, Scope::new(schema), Place::Arguments)?;
            }
        }
        LogicalPlanBuilder::values(rows)?.build()
    }
}

/// Returns the columns of `before` with the types of `now`.
fn with_types(before: &DFSchema, now: &DFSchema) -> Result<Arc<DFSchema>> {
    let fields = before.iter().zip(now.fields()).map(|((table, old), new)| {
        let field = old.as_ref().clone().with_data_type(new.data_type().clone());
        (table.cloned(), Arc::new(field))
    });
    DFSchema::new_with_metadata(fields.collect(), before.metadata().clone()).map(Arc::new)
}
