//! The settings, rules and functions with which DataFusion plans and runs a query.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::config::ConfigNonZeroUsize;
use datafusion::execution::{FunctionRegistry, SessionStateBuilder};
use datafusion::prelude::{SessionConfig, SessionContext};

use crate::dialect::rules::correlated_in::CorrelatedIn;
use crate::dialect::rules::distinct_keys::LeastSortKeys;
use crate::dialect::rules::extremes::UnsortedExtremes;
use crate::dialect::rules::inherited_order::InheritOrder;
use crate::dialect::rules::integers::{CheckedArithmetic, CheckedSums};
use crate::dialect::rules::joins;
use crate::dialect::rules::lateral::InlineLateral;
use crate::dialect::rules::logarithms::WholeLogarithms;
use crate::dialect::rules::lookups::AggregateLookups;
use crate::dialect::rules::mixed_orders::MixedOrders;
use crate::dialect::rules::moving_frames::MovingFrames;
use crate::dialect::rules::multisets::CountCopies;
use crate::dialect::rules::nan::OneNan;
use crate::dialect::rules::operands::OperandTypes;
use crate::dialect::rules::times::ZonedTimestamps;
use crate::dialect::rules::zeros::OneZero;
use crate::functions;
use crate::tuning::{MemoryStrategy, Tuning};

/// The rows of a batch when memory is short.
pub(crate) const SMALL_BATCH_ROWS: usize = 1_024;
const TINY_BATCH_ROWS: usize = 16;
/// A guess, for tables of which only the rows are estimated.
const ROW_BYTES: usize = 64;

pub(crate) fn session(tuning: Tuning) -> Result<SessionContext> {
    let state = SessionStateBuilder::new()
        .with_config(config(tuning)?)
        .with_expr_planners(vec![Arc::new(OperandTypes)])
        .with_type_planner(Arc::new(ZonedTimestamps))
        .with_default_features()
        .with_physical_optimizer_rules(joins::rules(tuning))
        .with_analyzer_rule(Arc::new(LeastSortKeys))
        .with_analyzer_rule(Arc::new(InlineLateral))
        .with_analyzer_rule(Arc::new(AggregateLookups))
        .with_analyzer_rule(Arc::new(CountCopies))
        .with_analyzer_rule(Arc::new(OneZero))
        .with_analyzer_rule(Arc::new(InheritOrder))
        .with_analyzer_rule(Arc::new(MixedOrders))
        .with_analyzer_rule(Arc::new(MovingFrames))
        .with_analyzer_rule(Arc::new(UnsortedExtremes))
        .with_analyzer_rule(Arc::new(CheckedSums));
    let mut session = SessionContext::new_with_state(state.build());
    session.register_function_rewrite(Arc::new(CheckedArithmetic))?;
    session.register_function_rewrite(Arc::new(WholeLogarithms))?;
    session.register_function_rewrite(Arc::new(functions::replacements::PlainDollars))?;
    session.register_function_rewrite(Arc::new(OneNan))?;
    session.register_function_rewrite(Arc::new(OneZero))?;
    session.register_function_rewrite(Arc::new(CorrelatedIn))?;
    for function in functions::own() {
        FunctionRegistry::register_udf(&mut session, function)?;
    }
    for function in functions::frequencies::functions()
        .into_iter()
        .chain(functions::quantiles::functions())
    {
        FunctionRegistry::register_udaf(&mut session, function)?;
    }
    Ok(session)
}

/// Returns the settings with which a query is planned and run.
pub(crate) fn config(tuning: Tuning) -> Result<SessionConfig> {
    let mut config = SessionConfig::new().with_target_partitions(tuning.partitions as usize);
    let options = config.options_mut();
    options.sql_parser.enable_ident_normalization = false;
    options.sql_parser.parse_float_as_decimal = true;
    options.sql_parser.collect_spans = true;
    // `select * from (... order by x) limit 3` must give the first three.
    options.sql_parser.enable_subquery_sort_elimination = false;
    // Logical and physical operators differ in their metadata, and in what they know of nulls.
    options.execution.skip_physical_aggregate_schema_check = true;
    options.explain.physical_plan_only = true;
    // Each partition is in another process, so partitions can share nothing.
    options.execution.enable_file_stream_work_stealing = false;
    let optimizer = &mut options.optimizer;
    optimizer.enable_dynamic_filter_pushdown = false;
    optimizer.enable_join_dynamic_filter_pushdown = false;
    optimizer.enable_topk_dynamic_filter_pushdown = false;
    optimizer.enable_aggregate_dynamic_filter_pushdown = false;
    // A repeated task must send each row where it went before.
    optimizer.enable_round_robin_repartition = false;
    // Tables divide and order their files themselves.
    optimizer.repartition_file_scans = false;
    optimizer.enable_sort_pushdown = false;
    // An aggregate must read all its input, or types from a sample would go unchecked.
    optimizer.enable_distinct_aggregation_soft_limit = false;
    optimizer.expand_views_at_output = true;
    let broadcast_bytes = usize::try_from(tuning.broadcast_bytes).unwrap_or(usize::MAX);
    optimizer.hash_join_single_partition_threshold = broadcast_bytes;
    optimizer.hash_join_single_partition_threshold_rows = broadcast_bytes / ROW_BYTES;
    if tuning.strategy >= MemoryStrategy::MergedJoins {
        optimizer.prefer_hash_join = false;
        options.execution.batch_size = ConfigNonZeroUsize::try_new(SMALL_BATCH_ROWS)?;
    }
    if tuning.strategy == MemoryStrategy::TinyBatches {
        options.execution.batch_size = ConfigNonZeroUsize::try_new(TINY_BATCH_ROWS)?;
    }
    Ok(config)
}
