//! Lets DataFusion call plain functions as its rules.

use std::sync::Arc;

use datafusion::common::config::ConfigOptions;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr_rewriter::FunctionRewrite;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::{AnalyzerRule, ApplyOrder, OptimizerConfig, OptimizerRule};
use datafusion::physical_optimizer::PhysicalOptimizerRule;

use crate::trees::{Plan, Rewritten};

type RewriteExpr = fn(Expr, &DFSchema) -> Rewritten<Expr>;
type RewriteLogical = fn(LogicalPlan) -> Rewritten<LogicalPlan>;
type RewritePhysical = Box<dyn Fn(Plan) -> Rewritten<Plan> + Send + Sync>;

#[derive(derive_more::Debug)]
#[debug("{_0}")]
pub(crate) struct Hook<F>(&'static str, F);

/// Returns a rule that gets each expression, after its operands.
pub(super) fn expression(name: &'static str, rewrite: RewriteExpr) -> Arc<Hook<RewriteExpr>> {
    Arc::new(Hook(name, rewrite))
}

/// Returns a rule of the analyzer or the optimizer that gets the whole plan.
pub(crate) fn logical(name: &'static str, rewrite: RewriteLogical) -> Arc<Hook<RewriteLogical>> {
    Arc::new(Hook(name, rewrite))
}

/// Returns a rule that gets the whole physical plan.
pub(super) fn physical(
    name: &'static str,
    rewrite: impl Fn(Plan) -> Rewritten<Plan> + Send + Sync + 'static,
) -> Arc<dyn PhysicalOptimizerRule + Send + Sync> {
    Arc::new(Hook::<RewritePhysical>(name, Box::new(rewrite)))
}

impl FunctionRewrite for Hook<RewriteExpr> {
    fn name(&self) -> &str {
        self.0
    }

    fn rewrite(&self, expr: Expr, schema: &DFSchema, _: &ConfigOptions) -> Rewritten<Expr> {
        self.1(expr, schema)
    }
}

impl AnalyzerRule for Hook<RewriteLogical> {
    fn name(&self) -> &str {
        self.0
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        Ok(self.1(plan)?.data)
    }
}

impl OptimizerRule for Hook<RewriteLogical> {
    fn name(&self) -> &str {
        self.0
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Rewritten<LogicalPlan> {
        self.1(plan)
    }
}

impl PhysicalOptimizerRule for Hook<RewritePhysical> {
    fn name(&self) -> &str {
        self.0
    }

    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        Ok(self.1(plan)?.data)
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// One of DataFusion's rules, which leaves the operators that it `skips` to another rewrite.
#[derive(Debug)]
pub(super) struct Guarded {
    pub(super) rule: Arc<dyn OptimizerRule + Send + Sync>,
    pub(super) skips: fn(&LogicalPlan) -> Result<bool>,
    pub(super) instead: RewriteLogical,
}

impl OptimizerRule for Guarded {
    fn name(&self) -> &str {
        self.rule.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.rule.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Rewritten<LogicalPlan> {
        if (self.skips)(&plan)? {
            return (self.instead)(plan);
        }
        self.rule.rewrite(plan, config)
    }
}
