//! Every pass over a query, in the order in which it runs.
//!
//! | Step | Works on | Runs |
//! |---|---|---|
//! | [`rewrite_syntax`] | the syntax tree, without its tables | on clients and workers |
//! | [`ScriptPasses::resolve_names`] | the syntax tree, with its tables | on workers |
//! | [`ScriptPasses::plan`], [`add_planners`] | expressions, while DataFusion builds the plan | |
//! | [`prepare`] | the logical plan, before its types are coerced | |
//! | [`add_analyzer_rules`], [`add_watches`] | the logical plan, in DataFusion's analyzer | |
//! | [`optimizer_rules`] | the logical plan, in DataFusion's optimizer | |
//! | [`physical_plan`], [`choose`], [`physical_rules`] | the optimized plan and its operators | |
//!
//! The comment on a pass says what it corrects, and names the file of `tests/slt` (or of `tests`)
//! that has its cases. It names another pass only if the order of the two matters. Before all of
//! them, `syntax/tokens.rs` adapts the spellings that the parser lacks (`clauses.slt`).
//!
//! A new pass needs a wrong answer or a performance cliff that somebody has met.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchemaRef, Result};
use datafusion::execution::{FunctionRegistry, SessionState, SessionStateBuilder};
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::eliminate_join::EliminateJoin;
use datafusion::optimizer::push_down_filter::PushDownFilter;
use datafusion::optimizer::simplify_expressions::SimplifyExpressions;
use datafusion::optimizer::{Optimizer, OptimizerRule};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::ensure_requirements::EnsureRequirements;
use datafusion::physical_optimizer::join_selection::JoinSelection;
use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::prelude::SessionContext;
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::tokenizer::Location;
use futures_util::FutureExt;

use super::growth::{fences, filters, formulas, pins, repeats};
use super::hooks::Guarded;
use super::rules::relations::Relations;
use super::rules::unique_keys::{self, forget_keys};
use super::rules::{
    constant_filters, correlated_in, day_shifts, decimals, distinct_keys, durations, extremes,
    group_keys, grouping_sets, guards, inherited_order, integers, join_keys, join_orders, joins,
    lateral, like_pieces, logarithms, lookups, lost_orders, mixed_orders, moving_frames, multisets,
    nan, nested_order, nested_totals, operands, ordered_lists, result_names, running, scan_schemas,
    shifted_sums, sort_columns, sort_keys, times, totals, zeros,
};
use super::syntax::names::Spellings;
use super::syntax::rewrite::volatile::VolatileTables;
use super::syntax::rewrite::{self, precedence, scopes};
use super::syntax::{Parsed, Refusal, TableName, tables};
use super::text_values::TextValues;
use super::{coercion, hooks, walk};
use crate::choices::shared_with::subqueries_in_turn;
use crate::choices::{
    Chooser, distinct_pairs, join_order, keys_first, or_union, range_join, rollup_once, shared_with,
};
use crate::differences::{Suspects, disguise_watches, restore_watches, watching_rule};
use crate::functions::PIN;
use crate::functions::replacements::keep_dollars;
use crate::probe::{for_speed, in_place, pass};
use crate::tuning::Tuning;

/// Rewrites a statement that has just been parsed, and returns the tables that it reads.
///
/// `materialized` are the ends of the common tables with that keyword.
pub(super) fn rewrite_syntax(
    tree: &mut ast::Statement,
    materialized: &[Location],
) -> Result<Vec<TableName>, Refusal> {
    // Computes arithmetic before `||`. `corrections.slt`
    in_place("precedence", tree, |tree| {
        walk::for_each_expr(tree, precedence::regroup)
    });

    // Rewrites or refuses each clause and call that DataFusion would ignore, misread or not know.
    // It follows `regroup`, which would tear apart the expressions that it builds without
    // parentheses. `clauses.slt`, `functions.slt`, `quantiles.slt`, `refusals.slt`
    in_place("rewrite", tree, |tree| rewrite::rewrite(tree, materialized))?;

    // Replaces each call like `read_csv(...)` by the name of a table. `readers.slt`
    tables::take(tree)
}

/// The passes that need the tables of a script, and remember its earlier statements.
pub(crate) struct ScriptPasses<'s> {
    pub(crate) spellings: Spellings,
    volatile: VolatileTables,
    views: repeats::Views,
    text_values: &'s TextValues,
}

impl<'s> ScriptPasses<'s> {
    pub(crate) fn new(spellings: Spellings, text_values: &'s TextValues) -> Self {
        Self {
            spellings,
            volatile: VolatileTables::default(),
            views: repeats::Views::default(),
            text_values,
        }
    }

    /// Returns the tree of the script's next statement as DataFusion must get it.
    pub(crate) fn resolve_names(
        &mut self,
        parsed: &Parsed,
        state: &SessionState,
    ) -> Result<ast::Statement> {
        let mut tree = parsed.tree.clone();

        // Lets names match in any letter case. The next passes compare names exactly, so they must
        // follow it. `queries.rs`
        self.spellings.apply(&mut tree);

        // Computes a common table once if it calls a function like `random`. `corrections.slt`
        in_place("volatile", &mut tree, |tree| {
            self.volatile.materialize(tree)
        });

        // Does the same if the copies of a table or a view would multiply. `growth.rs`
        in_place("views", &mut tree, |tree| self.views.define_in(tree));
        in_place("repeats", &mut tree, repeats::materialize);

        // Keeps the ties of a window's order in its frame. `inferences.slt`
        in_place("state_frames", &mut tree, |tree| {
            walk::for_each_expr(tree, unique_keys::state_frame)
        });

        // Rewrites `using`, `order by all`, `summarize`, `after.*`, and names that both a column
        // and an item of `select` have. `corrections.slt`, `order.slt`
        let describe = |query| self.columns_of(query, state);
        in_place("scopes", &mut tree, |tree| {
            scopes::resolve(tree, &describe, &|alias, planned| {
                self.spellings.of_subquery(&parsed.typed, alias, planned)
            })
        })?;
        Ok(tree)
    }

    /// Has DataFusion build the logical plan of a tree whose names are resolved.
    pub(crate) async fn plan(
        &self,
        tree: ast::Statement,
        state: &mut SessionState,
    ) -> Result<LogicalPlan> {
        // Notes the types within high expressions. `growth.rs`
        let mut marked = tree.clone();
        if in_place("pins", &mut marked, pins::mark) {
            // Pins change the names that DataFusion derives, like `t.a + t.b`. So they are given up
            // if the result shows such a name, or if an error may come from one.
            match self.plan_without_pins(marked, state).await {
                Ok(plan) => {
                    let names = self.spellings.of_result(&tree, plan.schema().fields());
                    if !names.iter().any(|name| name.contains(PIN)) {
                        return Ok(plan);
                    }
                }
                Err(error) if pins::is_unrelated(&error) => return Err(error),
                Err(_) => {}
            }
        }
        self.plan_without_pins(tree, state).await
    }

    /// Does the same, but adds no pins.
    pub(crate) async fn plan_without_pins(
        &self,
        tree: ast::Statement,
        state: &mut SessionState,
    ) -> Result<LogicalPlan> {
        // Lets each use of a column like `$5` choose between text and value. `text_values.rs`
        let statement = Statement::Statement(Box::new(tree));
        let planned = self.text_values.plan(state, statement.clone()).await;
        let (Err(_), Some(relations)) = (&planned, state.config().get_extension::<Relations>())
        else {
            return planned;
        };
        // The query may select a column that a key of its groups determines. `inferences.slt`
        relations.keeps_sound_keys.store(true, Ordering::Relaxed);
        let with_keys = self.text_values.plan(state, statement).await;
        relations.keeps_sound_keys.store(false, Ordering::Relaxed);
        with_keys.or(planned)
    }

    fn columns_of(&self, query: Box<ast::Query>, state: &SessionState) -> Result<DFSchemaRef> {
        let plan = self
            .plan(ast::Statement::Query(query), &mut state.clone())
            .now_or_never()
            .expect("all tables are in memory, so planning never waits")?;
        Ok(plan.schema().clone())
    }
}

/// Adds the hooks that DataFusion calls while it builds a plan.
///
/// Call it before `with_default_features`: the first planner that takes an expression wins.
pub(crate) fn add_planners(mut builder: SessionStateBuilder) -> SessionStateBuilder {
    let relations = Arc::new(Relations::default());
    let config = builder.config().get_or_insert_default();
    config.set_extension(relations.clone());
    builder
        // Plans operators and calls by the types of their operands, like `//` or the difference
        // of two ranks. `corrections.slt`, `coercion.slt`
        .with_expr_planners(vec![Arc::new(operands::OperandTypes)])
        // Corrects the keys, the names and the types of the tables in `from`. `inferences.slt`
        .with_relation_planners(vec![relations])
        // Gives `timestamptz` a zone. `corrections.slt`
        .with_type_planner(Arc::new(times::ZonedTimestamps))
}

/// Applies the passes that must see a plan before DataFusion's analyzer has changed it.
pub(crate) fn prepare(plan: LogicalPlan) -> Result<LogicalPlan> {
    // Orders the columns that only `order by` needs, so that all workers make the same plan.
    // `order.slt`
    let plan = pass("sort_columns", plan, sort_columns::order_by_name)?;

    // Pins the names of the computed keys of grouping sets. It precedes every pass that rewrites
    // expressions. `corrections.slt`
    let plan = pass("grouping_sets", plan, grouping_sets::name_keys)?;

    // Tells apart the columns of a result that differ only in their table. `clauses.slt`
    let plan = pass("result_names", plan, result_names::make_unique)?;

    // Decides what types become when they meet. `coercion.slt`, `type_pairs.rs`
    pass("coercion", plan, |plan| {
        coercion::coerce(plan).map(Transformed::yes)
    })
}

/// Adds our passes to DataFusion's analyzer.
pub(crate) fn add_analyzer_rules(session: &mut SessionContext) -> Result<()> {
    // The rewrites of single expressions share one traversal, before DataFusion coerces types.
    let mut add = |name, rule| session.register_function_rewrite(hooks::expression(name, rule));

    // Corrects the days between dates, and the minutes of a duration. It precedes
    // `checked_arithmetic`, whose call hides those days from estimates. `answers.slt`
    add("durations", durations::correct)?;
    // Orders structs and lists in windows and aggregates. `answers.slt`
    add("nested_order", nested_order::in_calls)?;
    // Makes an overflow of `+`, `-` or `*` an error. `stages.rs`
    add("checked_arithmetic", integers::check_arithmetic)?;
    // Makes `log(1000)` exactly 3. `corrections.slt`
    add("whole_logarithms", logarithms::make_whole)?;
    // Keeps a `$` that names no group in the replacement of `regexp_replace`. `regexp.slt`
    add("plain_dollars", keep_dollars)?;
    // Gives all computed NaNs the same bits, so that they compare alike. `corrections.slt`
    add("one_nan", nan::in_formulas)?;
    // Makes 0 and -0 one value in windows, aggregates and `case`. `order.slt`
    add("one_zero", zeros::in_calls)?;
    // Keeps nulls out of a subquery whose condition repeats its `in`. `order.slt`
    add("correlated_in", correlated_in::keep_nulls_out)?;
    // Keeps a count from becoming 0 where its `having` fails for the outer row. `lookups.slt`
    add("totals", totals::in_expressions)?;
    // Lets the subquery of `in` group the rows that it has compared with a total. `inferences.slt`
    add("nested_totals", nested_totals::hide)?;

    // The rules for whole operators run after DataFusion has coerced types.
    let add = |name, rule| session.add_analyzer_rule(hooks::logical(name, rule));

    // Keeps the sort keys that `scopes` has added from telling distinct rows apart. `order.slt`
    add("least_sort_keys", distinct_keys::take_least);
    // Runs `from t, unnest(tags)`, of which DataFusion cannot make a join. `corrections.slt`
    add("inline_lateral", lateral::inline);
    // Drops the rows that fail the `having` of a lateral subquery. `lookups.slt`
    add("totals", totals::in_joins);
    // Gives correlated subqueries the shape of which DataFusion makes a join. `lookups.slt`
    add("aggregate_lookups", lookups::add_aggregates);
    // Lets `except all` and `intersect all` count equal rows. `corrections.slt`
    add("count_copies", multisets::count_copies);
    // Gives structs and lists one order. It precedes `inherit_order`, which copies sort keys.
    // `answers.slt`
    add("nested_order", nested_order::in_operators);
    // Computes a key like `random()` once. It precedes `inherit_order`, too. `answers.slt`
    add("sort_keys", sort_keys::compute_once);
    // Makes 0 and -0 one value in sorts. `search/mod.rs`
    add("one_zero", zeros::in_sorts);
    // Hands the order of a subquery to calls like `first`. It follows `aggregate_lookups`, which
    // adds such calls, and `one_zero`, whose sort keys it copies. `order.slt`
    add("inherit_order", inherited_order::hand_on);
    // Lets calls of `string_agg` have different orders. It follows `inherit_order`, which gives an
    // order to the calls that have none. `order.slt`
    add("mixed_orders", mixed_orders::allow);
    // Computes an aggregate over a window from the rows of its frame alone. `order.slt`
    add("moving_frames", moving_frames::wrap_aggregates);
    // Keeps the sort above a running `min` or `max`. `corrections.slt`
    add("unsorted_extremes", extremes::hide_orders);
    // Makes an overflow of `sum` an error. `stages.rs`
    add("checked_sums", integers::check_sums);
    Ok(())
}

/// Adds the analyzer's last pass, which only queries in SQL have.
pub(crate) fn add_watches(session: &SessionContext, suspects: Suspects) {
    // Wraps the expressions whose values may differ from DuckDB's, to make remarks. It follows all
    // other rules, because it needs the final types and they do not know its wrappers.
    // `differences.rs`
    session.add_analyzer_rule(Arc::new(watching_rule(suspects)));
}

/// Returns the rules of DataFusion's optimizer, with ours among them.
pub(crate) fn optimizer_rules() -> Vec<Arc<dyn OptimizerRule + Send + Sync>> {
    let mut rules: Vec<Arc<dyn OptimizerRule + Send + Sync>> = Vec::new();
    for rule in Optimizer::new().rules {
        // The rule that makes semi joins runs in `choose`, when the joins have their order.
        // `inferences.slt`
        if rule.name() == EliminateJoin::new().name() {
            continue;
        }
        // Keeps rules from dropping keys of sorts and groups. `inferences.slt`
        if unique_keys::READERS.contains(&rule.name()) {
            rules.push(hooks::logical("forget_keys", forget_keys));
        }
        let is_simplifier = rule.name() == SimplifyExpressions::new().name();
        let moves_filters = rule.name() == PushDownFilter::new().name();

        // Hides the watches from the rules that turn subqueries into joins. The simplifier before
        // those must see them, and so must the rule that moves filters. `differences.rs`,
        // `search/mod.rs`
        if moves_filters {
            rules.push(hooks::logical("restore_watches", restore_watches));
        }
        rules.push(match rule.name() {
            // Keeps them from looking through fences. `growth.rs`
            "eliminate_outer_join" | "push_down_limit" => Arc::new(Guarded {
                rule,
                skips: fences::is_above_fence,
                instead: fences::limit_sort,
            }),
            // Keeps a false condition from making a count of 0. `inferences.slt`
            "push_down_filter" => Arc::new(Guarded {
                rule,
                skips: |plan| Ok(constant_filters::must_stay(plan)),
                instead: |plan| Ok(Transformed::no(plan)),
            }),
            // Reaches a lateral subquery within another. `inferences.slt`
            "decorrelate_lateral_join" => {
                hooks::logical("decorrelate_lateral_join", lateral::decorrelate)
            }
            _ => rule,
        });
        if is_simplifier {
            rules.push(hooks::logical("disguise_watches", disguise_watches));
        }
    }
    rules
}

/// Makes the physical plan of a logical one. DataFusion calls the session's rules on the way.
pub(crate) async fn physical_plan(
    plan: &LogicalPlan,
    state: &SessionState,
) -> Result<Arc<dyn ExecutionPlan>> {
    let chooser = Chooser::from_state(state);

    // Computes a `with` or a view once. It precedes all passes that would make its copies differ.
    // `coerce` may have inferred the keys of only some copies. `shared_with.slt`
    let prepared = forget_keys(prepare(plan.clone())?)?.data;
    let shared = pass("share_tables", prepared, |plan| {
        shared_with::share_tables(plan, &chooser, &|part| optimize(part, state))
            .map(Transformed::yes)
    })?;

    // Drops the tables, columns and rows of those that no reader wants. DataFusion cannot run the
    // subqueries of an unread table. `shared_with.slt`
    let optimized = pass("narrow_tables", optimize(shared, state)?, |plan| {
        shared_with::narrow_tables(plan, state)
    })?;

    // Keeps `n > 0 and total / n > 1` from failing. `answers.slt`
    let optimized = pass("guards", optimized, |plan| {
        guards::guard_divisions(plan, state)
    })?;

    // Lets a filter guard the steps before a fence. It follows `guard_divisions`, which cannot look
    // into the calls that it makes. `growth.rs`
    let optimized = pass("filters", optimized, |plan| {
        filters::pass_fences(plan, state)
    })?;
    let optimized = choose(optimized, &chooser, state)?;

    // Lets the conditions of a join on `or` guard each other. It follows the rules that take
    // conditions apart. `joins.slt`
    let optimized = pass("guard_unsplit_joins", optimized, |plan| {
        or_union::guard_unsplit_joins(plan, &|condition, schema| {
            filters::one_call(condition, schema, state)
        })
    })?;

    // Makes `b.day <= a.day + 30` cheap for each pair. It follows the rules that estimate such a
    // condition. `ranges.slt`
    let optimized = for_speed("day_shifts", optimized, day_shifts::replace_in_joins)?;

    // Makes an overflow of a sum of decimals an error. It follows the rules that add sums.
    // `aggregates.rs`
    let optimized = pass(
        "check_decimal_sums",
        optimized,
        integers::check_decimal_sums,
    )?;

    // The next four passes only save time for each row. They follow all rules that estimate or
    // simplify expressions, which do not know their calls. `aggregates.rs`
    let optimized = for_speed("shifted_sums", optimized, shifted_sums::sum_once)?;
    let optimized = for_speed("ordered_lists", optimized, ordered_lists::replace_calls)?;
    let optimized = for_speed("like_pieces", optimized, like_pieces::replace_in_filters)?;
    let optimized = for_speed("decimals", optimized, decimals::replace_operators)?;

    // Keeps the rows without a partner from being estimated as none. `inferences.slt`
    let optimized = for_speed("hide_null_tests", optimized, joins::hide_null_tests)?;

    // Gives a NaN of an aggregate the bits of all others. It follows the rules for subqueries,
    // from which its projection would hide the aggregate. `inferences.slt`
    let optimized = pass("nan_in_aggregates", optimized, nan::in_aggregates)?;

    // Computes the keys of a join below it, so that all workers make the same plan. It follows the
    // optimizer, which finds those keys. `corrections.slt`
    let optimized = pass("join_keys", optimized, join_keys::project_join_keys)?;

    let planner = state.query_planner();
    let physical = planner.create_physical_plan(&optimized, state).await?;

    // Gives joins by inequalities an index. It follows the physical optimizer, which knows only
    // DataFusion's joins. `ranges.slt`
    let physical = for_speed("replace_nested_loops", physical, |plan| {
        range_join::replace_nested_loops(plan, &chooser)
    })?;

    // Groups rows once for all sets of a `rollup` or `cube`. `groups.slt`
    let physical = for_speed("rollup_once", physical, |plan| {
        rollup_once::group_once(plan, &chooser)
    })?;

    // Computes ranks and running sums a column at a time, for speed. It follows the physical
    // optimizer, which knows only DataFusion's window operators. `shortcuts.rs`
    for_speed("running", physical, |plan| {
        running::replace_windows(plan, &optimized)
    })
}

/// Runs DataFusion's analyzer and optimizer over a prepared plan.
fn optimize(plan: LogicalPlan, state: &SessionState) -> Result<LogicalPlan> {
    // Makes one call of each expression that is too high for DataFusion. It follows `coerce`,
    // which must see all of an expression. `growth.rs`
    let bounded = pass("formulas", plan, |plan| formulas::add(plan, state))?;

    // Keeps filters from growing with each projection that they pass. `growth.rs`
    let fenced = pass("fences", bounded, fences::add)?;

    state.optimize(&fenced)
}

/// Applies the rules that choose by estimates. They follow the optimizer, which has moved filters
/// to their tables and found the keys of joins.
fn choose(plan: LogicalPlan, chooser: &Chooser, state: &SessionState) -> Result<LogicalPlan> {
    chooser.add_common_tables(&plan)?;
    shared_with::note_tables(&plan, chooser)?;

    // Finds the keys that a limit takes of a wide join first. `limits.rs`
    let plan = for_speed("keys_first", plan, |plan| {
        keys_first::narrow_limited_joins(plan, chooser, state)
    })?;

    // Orders inner joins. It precedes the rules that replace a join. `joins.slt`
    let chosen = for_speed("join_order", plan, |plan| {
        join_order::order_joins(plan, chooser)
    })?;

    // Makes a semi join of an inner one whose repeated rows vanish, as below `distinct`. It
    // follows `order_joins`, because a semi join cannot move. `inferences.slt`
    let semi_joins = Optimizer::with_rules(vec![Arc::new(EliminateJoin)]);
    let chosen = for_speed("eliminate_join", chosen, |plan| {
        semi_joins
            .optimize(forget_keys(plan)?.data, state, |_, _| {})
            .map(Transformed::yes)
    })?;

    // Makes hash joins of a join on an `or` of equalities. `joins.slt`
    let chosen = for_speed("or_union", chosen, |plan| {
        or_union::split_joins(plan, chooser)
    })?;

    // Broadcasts the smaller side of a join that still has no keys. `ranges.slt`
    let chosen = for_speed("broadcast_smaller_side", chosen, |plan| {
        range_join::broadcast_smaller_side(plan, chooser)
    })?;

    // Counts the distinct values of many groups without a hash set for each. `groups.slt`
    for_speed("distinct_pairs", chosen, |plan| {
        distinct_pairs::count_pairs(plan, chooser)
    })
}

/// Returns DataFusion's rules for physical plans, with ours among them.
pub(crate) fn physical_rules(tuning: Tuning) -> Vec<Arc<dyn PhysicalOptimizerRule + Send + Sync>> {
    let mut rules: Vec<Arc<dyn PhysicalOptimizerRule + Send + Sync>> = Vec::new();
    for rule in PhysicalOptimizer::new().rules {
        if rule.name() == JoinSelection::new().name() {
            // Shuffles both sides of a join whose broadcast would be wrong or slow across tasks. It
            // follows the rule that chooses broadcasts, and precedes those that add the shuffles.
            // `stages.rs`, `wide.rs`
            let shuffle = move |plan| joins::hash_instead(plan, tuning);
            rules.extend([rule, hooks::physical("hash_instead", shuffle)]);
        } else if rule.name() == EnsureRequirements::new().name() {
            // Keeps the sorts above a join of two sorted inputs, and those above groups whose
            // columns have moved. `inferences.slt`
            rules.extend([
                hooks::physical("hide_join_orders", join_orders::hide),
                hooks::physical("hide_group_keys", group_keys::hide),
                rule,
                hooks::physical("show_join_orders", join_orders::show),
                hooks::physical("show_group_keys", group_keys::show),
            ]);
        } else {
            rules.push(rule);
        }
    }

    // Sorts a union again whose order DataFusion has lost. `answers.slt`
    rules.push(hooks::physical("restore_orders", lost_orders::restore));
    // Lets a nested loop join read a materialized table. It follows the rules that would drop its
    // projections. `shared_with.slt`
    rules.push(hooks::physical(
        "project_scans",
        scan_schemas::project_scans,
    ));
    // Computes the subqueries of a materialized table before its readers. `shared_with.slt`
    rules.push(hooks::physical("subqueries_in_turn", subqueries_in_turn));
    rules
}
