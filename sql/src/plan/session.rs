//! The settings, rules and functions with which DataFusion plans and runs a query.

use datafusion::common::Result;
use datafusion::common::config::ConfigNonZeroUsize;
use datafusion::execution::{FunctionRegistry, SessionStateBuilder};
use datafusion::prelude::{SessionConfig, SessionContext};

use crate::dialect::passes;
use crate::functions;
use crate::probe::threshold;
use crate::tuning::{MemoryStrategy, Tuning};

/// The rows of a batch when memory is short.
pub(crate) const SMALL_BATCH_ROWS: usize = 1_024;
const TINY_BATCH_ROWS: usize = 16;
/// A guess, for tables of which only the rows are estimated.
const ROW_BYTES: usize = 64;

/// Returns a session with our passes and functions, and without tables.
pub(crate) fn session(tuning: Tuning) -> Result<SessionContext> {
    let state = passes::add_planners(SessionStateBuilder::new().with_config(config(tuning)?))
        .with_default_features()
        .with_optimizer_rules(passes::optimizer_rules())
        .with_physical_optimizer_rules(passes::physical_rules(tuning))
        .build();
    let mut session = SessionContext::new_with_state(state);
    passes::add_analyzer_rules(&mut session)?;

    for function in functions::own() {
        FunctionRegistry::register_udf(&mut session, function)?;
    }
    for function in functions::frequencies::functions()
        .into_iter()
        .chain(functions::quantiles::functions())
        .chain(functions::summaries::functions())
    {
        FunctionRegistry::register_udaf(&mut session, function)?;
    }
    Ok(session)
}

/// Returns the settings with which a query is planned and run.
pub(crate) fn config(tuning: Tuning) -> Result<SessionConfig> {
    let mut config = SessionConfig::new().with_target_partitions(tuning.partitions as usize);
    let options = config.options_mut();
    let batch_rows = threshold(options.execution.batch_size.get(), 5);
    options.execution.batch_size = ConfigNonZeroUsize::try_new(batch_rows)?;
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
    // Moving the fields of structs towards their scans mixes up columns of the same name.
    optimizer.enable_leaf_expression_pushdown = false;
    // Its heap of groups takes NaN for better than any number.
    optimizer.enable_topk_aggregation = false;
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
