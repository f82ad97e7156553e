//! Steers and watches the engine for one run of a query. It replaces `src/probe.rs` in tests, which
//! has the meaning of each function. A thread without a probe runs queries as the product does.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::execution::SessionStateBuilder;
use datafusion::logical_expr::expr_rewriter::FunctionRewrite;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::{AnalyzerRule, ApplyOrder, OptimizerConfig, OptimizerRule};
use datafusion::physical_optimizer::{PhysicalOptimizerContext, PhysicalOptimizerRule};
use datafusion::physical_plan::displayable;
use datafusion::prelude::SessionContext;
use parking_lot::Mutex;
use vivat_engine::CancelFlag;

use crate::trees::{Plan, Rewritten};

/// The rules of the two optimizers without which some query cannot run.
const NEEDED_RULES: [&str; 21] = [
    "project_scans",
    "forget_keys",
    "hide_join_orders",
    "show_join_orders",
    "hide_group_keys",
    "show_group_keys",
    "eliminate_duplicated_expr",
    "rewrite_set_comparison",
    "simplify_expressions",
    "replace_distinct_aggregate",
    "decorrelate_predicate_subquery",
    "scalar_subquery_to_join",
    "decorrelate_lateral_join",
    "extract_equijoin_predicate",
    "OutputRequirements",
    "join_selection",
    "EnsureRequirements",
    "OptimizeAggregateOrder",
    "SanityCheckPlan",
    "restore_orders",
    "subqueries_in_turn",
];

thread_local! {
    static CURRENT: RefCell<Option<Arc<Probe>>> = const { RefCell::new(None) };
}

/// How one query runs, and what it has done.
#[derive(Debug, Default)]
pub(crate) struct Probe {
    pub(crate) is_plain: bool,
    pub(crate) lowers_thresholds: bool,
    /// The query is cancelled when its operators have given more rows than this.
    pub(crate) work_max: u64,
    pub(crate) cancel: CancelFlag,
    pub(crate) work: AtomicU64,
    /// Each pass that has run, and whether it has changed the query.
    pub(crate) passes: Mutex<BTreeMap<String, bool>>,
}

impl Probe {
    /// Applies to all queries that `run` starts.
    pub(crate) fn around<T>(self: &Arc<Self>, run: impl FnOnce() -> T) -> T {
        CURRENT.set(Some(self.clone()));
        let result = run();
        CURRENT.set(None);
        result
    }
}

fn current() -> Option<Arc<Probe>> {
    CURRENT.with_borrow(Clone::clone)
}

fn note(pass: &str, has_changed: bool) {
    if let Some(probe) = current() {
        *probe.passes.lock().entry(pass.to_owned()).or_default() |= has_changed;
    }
}

pub(crate) fn note_choice(rule: impl ToString + Copy) {
    note(&rule.to_string(), true);
}

pub(crate) struct Inherited(Option<Arc<Probe>>);

impl Inherited {
    pub(crate) fn from_this_thread() -> Self {
        Self(current())
    }

    pub(crate) fn enter(self) {
        CURRENT.set(self.0);
    }
}

pub(crate) fn is_plain() -> bool {
    current().is_some_and(|probe| probe.is_plain)
}

pub(crate) fn threshold<T>(usual: T, lowered: T) -> T {
    if current().is_some_and(|probe| probe.lowers_thresholds) {
        lowered
    } else {
        usual
    }
}

/// A logical or a physical plan.
pub(crate) trait AnyPlan: Clone {
    fn differs_from(&self, other: &Self) -> bool;
}

impl AnyPlan for LogicalPlan {
    fn differs_from(&self, other: &Self) -> bool {
        self != other
    }
}

impl AnyPlan for Plan {
    fn differs_from(&self, other: &Self) -> bool {
        let text = |plan: &Self| displayable(plan.as_ref()).indent(false).to_string();
        !Arc::ptr_eq(self, other) && text(self) != text(other)
    }
}

pub(crate) fn pass<P: AnyPlan>(
    name: &str,
    plan: P,
    rewrite: impl FnOnce(P) -> Rewritten<P>,
) -> Result<P> {
    if current().is_none() || is_plain() {
        return Ok(rewrite(plan)?.data);
    }
    let rewritten = rewrite(plan.clone())?.data;
    note(name, rewritten.differs_from(&plan));
    Ok(rewritten)
}

pub(crate) fn for_speed<P: AnyPlan>(
    name: &str,
    plan: P,
    rewrite: impl FnOnce(P) -> Rewritten<P>,
) -> Result<P> {
    if is_plain() {
        return Ok(plan);
    }
    pass(name, plan, rewrite)
}

pub(crate) fn in_place<T: Clone + PartialEq, R>(
    name: &str,
    tree: &mut T,
    rewrite: impl FnOnce(&mut T) -> R,
) -> R {
    if current().is_none() || is_plain() {
        return rewrite(tree);
    }
    let before = tree.clone();
    let result = rewrite(tree);
    note(name, *tree != before);
    result
}

pub(crate) fn add_work(rows: usize) {
    if let Some(probe) = current()
        && probe.work.fetch_add(rows as u64, Ordering::Relaxed) > probe.work_max
    {
        probe.cancel.cancel();
    }
}

pub(crate) fn session(session: SessionContext) -> SessionContext {
    let Some(probe) = current() else {
        return session;
    };
    let state = session.state();
    let mut analyzer = state.analyzer().clone();
    let mut logical = state.optimizers().to_vec();
    let mut physical = state.physical_optimizers().to_vec();
    if probe.is_plain {
        logical.retain(|rule| NEEDED_RULES.contains(&rule.name()));
        physical.retain(|rule| NEEDED_RULES.contains(&rule.name()));
    } else {
        for rewrite in &mut analyzer.function_rewrites {
            *rewrite = Arc::new(Watched(rewrite.clone()));
        }
        for rule in &mut analyzer.rules {
            *rule = Arc::new(Watched(rule.clone()));
        }
        for rule in &mut logical {
            *rule = Arc::new(Watched(rule.clone()));
        }
        for rule in &mut physical {
            *rule = Arc::new(Watched(rule.clone()));
        }
    }
    let mut builder = SessionStateBuilder::new_from_existing(state)
        .with_optimizer_rules(logical)
        .with_physical_optimizer_rules(physical);
    *builder.analyzer() = Some(analyzer);
    SessionContext::new_with_state(builder.build())
}

/// A rule that notes whether it has changed something.
#[derive(Debug)]
struct Watched<R: ?Sized>(Arc<R>);

impl FunctionRewrite for Watched<dyn FunctionRewrite + Send + Sync> {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn rewrite(
        &self,
        expr: Expr,
        schema: &DFSchema,
        config: &ConfigOptions,
    ) -> Result<Transformed<Expr>> {
        let rewritten = self.0.rewrite(expr, schema, config)?;
        note(
            &format!("{} in calls", self.0.name()),
            rewritten.transformed,
        );
        Ok(rewritten)
    }
}

impl AnalyzerRule for Watched<dyn AnalyzerRule + Send + Sync> {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn analyze(&self, plan: LogicalPlan, config: &ConfigOptions) -> Result<LogicalPlan> {
        pass(self.0.name(), plan, |plan| {
            self.0.analyze(plan, config).map(Transformed::yes)
        })
    }
}

impl OptimizerRule for Watched<dyn OptimizerRule + Send + Sync> {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        let rewritten = self.0.rewrite(plan, config)?;
        note(self.0.name(), rewritten.transformed);
        Ok(rewritten)
    }
}

impl PhysicalOptimizerRule for Watched<dyn PhysicalOptimizerRule + Send + Sync> {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }

    fn optimize(&self, plan: Plan, config: &ConfigOptions) -> Result<Plan> {
        pass(self.0.name(), plan, |plan| {
            self.0.optimize(plan, config).map(Transformed::yes)
        })
    }

    fn optimize_with_context(
        &self,
        plan: Plan,
        context: &dyn PhysicalOptimizerContext,
    ) -> Result<Plan> {
        pass(self.0.name(), plan, |plan| {
            self.0
                .optimize_with_context(plan, context)
                .map(Transformed::yes)
        })
    }
}
