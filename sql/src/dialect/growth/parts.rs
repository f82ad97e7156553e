//! Plans and computes the top of one formula, with the same passes as any other expression.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, RecordBatch, RecordBatchOptions};
use datafusion::arrow::compute::kernels::zip::zip;
use datafusion::arrow::compute::{cast, is_null};
use datafusion::arrow::datatypes::{DataType, Field, Fields, Schema, SchemaRef};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, DFSchemaRef, Result, internal_err};
use datafusion::execution::SessionState;
use datafusion::logical_expr::execution_props::ExecutionProps;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{EmptyRelation, Expr, ExprSchemable, LogicalPlan, Projection};
use datafusion::optimizer::Analyzer;
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use datafusion::physical_expr::{PhysicalExpr, create_physical_expr};
use xxhash_rust::xxh3::Xxh3;

use crate::trees::RewriteTree;

/// Returns the column by which a part reads one of its inputs.
pub(super) fn input_column(position: usize) -> Expr {
    Expr::Column(Column::new_unqualified(position.to_string()))
}

pub(super) fn input_schema(inputs: Vec<DataType>) -> Result<DFSchema> {
    let fields: Fields = inputs
        .into_iter()
        .enumerate()
        .map(|(position, data_type)| Field::new(position.to_string(), data_type, true))
        .collect();
    DFSchema::try_from(Schema::new(fields))
}

/// Hashes an expression and a description of its inputs, for the name of a call that hides them.
pub(super) fn digest(top: &Expr, inputs: &str) -> Result<u64> {
    let mut hasher = Xxh3::new();
    hasher.update(format!("{top} {inputs}").as_bytes());
    // The text lacks some parentheses.
    top.apply(|node| {
        hasher.update(node.variant_name().as_bytes());
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(hasher.digest())
}

/// What a part needs of its session.
pub(super) struct PartPlanner {
    analyzer: Analyzer,
    options: Arc<ConfigOptions>,
    properties: ExecutionProps,
}

impl PartPlanner {
    pub(super) fn new(state: &SessionState) -> Self {
        Self {
            analyzer: state.analyzer().clone(),
            options: state.config_options().clone(),
            properties: state.execution_props().clone(),
        }
    }

    /// Plans an expression over inputs of these types.
    pub(super) fn plan(&self, expr: &Expr, inputs: Vec<DataType>) -> Result<Part> {
        let schema = Arc::new(input_schema(inputs)?);
        let analyzed = self.analyze(expr.clone(), &schema)?;
        let data_type = analyzed.get_type(schema.as_ref())?;

        let context = SimplifyContext::builder()
            .with_schema(schema.clone())
            .with_config_options(self.options.clone())
            .with_query_execution_start_time(self.properties.query_execution_start_time)
            .build();
        let simplifier = ExprSimplifier::new(context);
        let simplify = |expr: Expr| simplifier.simplify(expr);
        // The simplifier would copy the operands of these two, which may be further formulas.
        let alternatives: Vec<Expr> = match analyzed {
            Expr::ScalarFunction(call) if matches!(call.name(), "coalesce" | "nvl") => {
                call.args.into_iter().map(simplify).collect::<Result<_>>()?
            }
            case @ Expr::Case(_) => {
                vec![
                    case.rewrite_children(|branch| simplify(branch).map(Transformed::yes))?
                        .data,
                ]
            }
            other => vec![simplify(other)?],
        };

        let context = PhysicalPlanningContext::default();
        Ok(Part {
            alternatives: alternatives
                .iter()
                .map(|expr| create_physical_expr(expr, &schema, &self.properties, &context))
                .collect::<Result<_>>()?,
            inputs: schema.inner().clone(),
            data_type,
        })
    }

    fn analyze(&self, expr: Expr, schema: &DFSchemaRef) -> Result<Expr> {
        let rows = LogicalPlan::EmptyRelation(EmptyRelation {
            produce_one_row: false,
            schema: schema.clone(),
        });
        let projection = Projection::try_new(vec![expr.alias("part")], Arc::new(rows))?;
        let plan = LogicalPlan::Projection(projection);
        match self
            .analyzer
            .execute_and_check(plan, &self.options, |_, _| {})?
        {
            LogicalPlan::Projection(mut analyzed) => Ok(analyzed.expr.swap_remove(0).unalias()),
            _ => internal_err!("the analyzer has replaced the projection of a formula"),
        }
    }
}

/// A planned expression.
pub(super) struct Part {
    /// The arguments of `coalesce`, or else the one expression.
    alternatives: Vec<Arc<dyn PhysicalExpr>>,
    inputs: SchemaRef,
    pub(super) data_type: DataType,
}

impl Part {
    pub(super) fn evaluate(&self, inputs: Vec<ArrayRef>, rows: usize) -> Result<ArrayRef> {
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        let batch = RecordBatch::try_new_with_options(self.inputs.clone(), inputs, &options)?;
        let first = self.alternatives[0].evaluate(&batch)?;
        let mut values = cast(&first.into_array(rows)?, &self.data_type)?;

        for alternative in &self.alternatives[1..] {
            if values.logical_null_count() == 0 {
                break;
            }
            let missing = is_null(&values)?;
            let next = alternative.evaluate_selection(&batch, &missing)?;
            let next = cast(&next.into_array(rows)?, &self.data_type)?;
            values = zip(&missing, &next, &values)?;
        }
        Ok(values)
    }
}
