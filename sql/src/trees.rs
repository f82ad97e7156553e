//! Rewrites DataFusion's plans and expressions without compiling a traversal for each closure.
//!
//! DataFusion's traversals are generic over the closure, so each call would get its own copy of the
//! code for all kinds of operators or expressions. These methods pass the closure through `dyn`,
//! which leaves one copy for each type of tree. `clippy.toml` forbids the originals elsewhere.
//! The traversals that only read are small, and are used as they are.

#![expect(
    clippy::disallowed_methods,
    reason = "the one instance of each traversal"
)]

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{JoinConstraint, JoinType, NullEquality, Result};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    Expr, Join, LogicalPlan, MaterializedCte, MaterializedCteId, MaterializedCtePlan,
    MaterializedCteScan, Projection,
};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::execution_plan::{ChildrenPropertiesMode, ReplaceChildrenOptions};

/// A physical operator, with all below it.
pub(crate) type Plan = Arc<dyn ExecutionPlan>;

pub(crate) type Rewritten<T> = Result<Transformed<T>>;

/// Returns an operator with other inputs. The operator keeps its state, such as a dynamic filter.
pub(crate) fn with_inputs(plan: Plan, inputs: Vec<Plan>) -> Result<Plan> {
    let recompute = ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute);
    plan.replace_children(inputs, recompute)
}

/// Returns an operator with other inputs, and without the state of an earlier run.
pub(crate) fn reset_with_inputs(plan: &Plan, inputs: Vec<Plan>) -> Result<Plan> {
    with_inputs(plan.clone(), inputs)?.reset_state()
}

/// Returns a projection of a plan.
pub(crate) fn project(columns: Vec<Expr>, input: Arc<LogicalPlan>) -> Result<Arc<LogicalPlan>> {
    let projection = Projection::try_new(columns, input)?;
    Ok(Arc::new(LogicalPlan::Projection(projection)))
}

/// Replaces a plan by a scan of its rows. The result declares that table above a reader.
pub(crate) fn materialize(
    name: String,
    plan: &mut Arc<LogicalPlan>,
) -> impl FnOnce(Arc<LogicalPlan>) -> LogicalPlan + use<> {
    let id = MaterializedCteId::next();
    let scan = MaterializedCteScan {
        id,
        name: name.clone(),
        schema: plan.schema().clone(),
    };
    let scan = LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(scan));
    let cte = std::mem::replace(plan, Arc::new(scan));
    move |continuation| {
        LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(MaterializedCte {
            id,
            name,
            cte,
            continuation,
        }))
    }
}

/// Returns a join in which nulls equal nothing.
pub(crate) fn join_on(
    [left, right]: [Arc<LogicalPlan>; 2],
    join_type: JoinType,
    keys: Vec<(Expr, Expr)>,
    filter: Option<Expr>,
) -> Result<Arc<LogicalPlan>> {
    let nulls = NullEquality::NullEqualsNothing;
    let join = Join::try_new(
        left,
        right,
        keys,
        filter,
        join_type,
        JoinConstraint::On,
        nulls,
        false,
    )?;
    Ok(Arc::new(LogicalPlan::Join(join)))
}

/// Puts a projection above an aggregate or a window, if `replace` has an expression for the result
/// of some call. It gets the call and its column.
pub(crate) fn replace_results(
    plan: LogicalPlan,
    replace: impl Fn(&Expr, Expr, &DataType) -> Result<Option<Expr>>,
) -> Rewritten<LogicalPlan> {
    let calls = match &plan {
        LogicalPlan::Aggregate(aggregate) => &aggregate.aggr_expr,
        LogicalPlan::Window(window) => &window.window_expr,
        _ => return Ok(Transformed::no(plan)),
    };
    let plain: Vec<Expr> = plan.schema().iter().map(Expr::from).collect();
    let mut columns = plain.clone();
    for (position, call) in (columns.len() - calls.len()..).zip(calls) {
        let (table, field) = plan.schema().qualified_field(position);
        if let Some(result) = replace(call, plain[position].clone(), field.data_type())? {
            columns[position] = result.alias_qualified(table.cloned(), field.name());
        }
    }
    if columns == plain {
        return Ok(Transformed::no(plan));
    }
    let projection = Projection::try_new(columns, Arc::new(plan))?;
    Ok(Transformed::yes(LogicalPlan::Projection(projection)))
}

/// Rewrites any plan or expression.
pub(crate) trait RewriteTree: TreeNode {
    /// Rewrites all nodes, children before their parent, like [`TreeNode::transform_up`].
    fn rewrite_up(self, mut rewrite: impl FnMut(Self) -> Rewritten<Self>) -> Rewritten<Self> {
        self.transform_up(erased(&mut rewrite))
    }

    /// Rewrites only the direct children, like [`TreeNode::map_children`].
    fn rewrite_children(self, mut rewrite: impl FnMut(Self) -> Rewritten<Self>) -> Rewritten<Self> {
        self.map_children(erased(&mut rewrite))
    }
}

impl<T: TreeNode> RewriteTree for T {}

/// Rewrites the parts that only a logical plan has.
pub(crate) trait RewritePlan: Sized {
    /// Rewrites all operators, children before their parent, and also those of subqueries.
    fn rewrite_up_with_subqueries(
        self,
        rewrite: impl FnMut(Self) -> Rewritten<Self>,
    ) -> Rewritten<Self>;

    /// Rewrites the outermost expressions of this one operator.
    fn rewrite_expressions(self, rewrite: impl FnMut(Expr) -> Rewritten<Expr>) -> Rewritten<Self>;

    /// Rewrites all parts of those expressions, operands first. Each column keeps its name.
    fn rewrite_parts(self, rewrite: impl FnMut(Expr) -> Rewritten<Expr>) -> Rewritten<Self>;
}

impl RewritePlan for LogicalPlan {
    fn rewrite_up_with_subqueries(
        self,
        mut rewrite: impl FnMut(Self) -> Rewritten<Self>,
    ) -> Rewritten<Self> {
        self.transform_up_with_subqueries(erased(&mut rewrite))
    }

    fn rewrite_expressions(
        self,
        mut rewrite: impl FnMut(Expr) -> Rewritten<Expr>,
    ) -> Rewritten<Self> {
        self.map_expressions(erased(&mut rewrite))
    }

    fn rewrite_parts(self, mut rewrite: impl FnMut(Expr) -> Rewritten<Expr>) -> Rewritten<Self> {
        let names = NamePreserver::new(&self);
        let mut rewrite_column = |whole: Expr| {
            let name = names.save(&whole);
            let rewritten = whole.rewrite_up(&mut rewrite)?;
            Ok(rewritten.update_data(|whole| name.restore(whole)))
        };
        self.rewrite_expressions(|expr| match expr {
            Expr::GroupingSet(_) => expr.rewrite_children(&mut rewrite_column),
            other => rewrite_column(other),
        })
    }
}

/// Gives all closures over one kind of node the same type.
fn erased<T>(rewrite: &mut dyn FnMut(T) -> Rewritten<T>) -> &mut dyn FnMut(T) -> Rewritten<T> {
    rewrite
}
