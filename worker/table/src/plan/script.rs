//! Has DataFusion plan the text of a query, or what a program asks. The same [`Facts`] give the
//! same plan on every worker.

use std::sync::Arc;

use datafusion::arrow::temporal_conversions::timestamp_ns_to_datetime;
use datafusion::common::config::ConfigNonZeroUsize;
use datafusion::common::{DataFusionError, Result, TableReference};
use datafusion::execution::context::SQLOptions;
use datafusion::execution::{FunctionRegistry, SessionState, SessionStateBuilder};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::prelude::{SessionConfig, SessionContext};
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast::{self, DescribeAlias};
use serde::{Deserialize, Serialize};
use vivat_engine::{EngineError, StageSetting};
use vivat_shared::reading::Reading;

use crate::floats::{self, FloatsWin};
use crate::integers::{CheckedArithmetic, CheckedSums};
use crate::joins;
use crate::names::{Spellings, names_files};
use crate::question::ProgramQuery;
use crate::sink::Layout;
use crate::source::{Extra, PlannedTable, Settings, Table};
use crate::sql::{self, Mistake, Parsed};
use crate::tuning::{Thrift, Tuning};

/// The rows of a batch when memory is short.
const SMALL_BATCH_ROWS: usize = 1_024;
/// A guess, for tables of which only the rows are estimated.
const ROW_BYTES: usize = 64;

/// All that a plan depends on, beside the step's parameters.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Facts {
    /// What `now()` is, in nanoseconds since 1970.
    pub(crate) now_ns: i64,
    pub(crate) tuning: Tuning,
    pub(crate) tables: Vec<PlannedTable>,
}

/// What a step asks.
#[derive(Debug, Clone)]
pub(crate) enum Request {
    Sql(String),
    Program(Arc<ProgramQuery>),
}

impl Request {
    /// Returns the text that the places of mistakes refer to.
    pub(crate) fn text(&self) -> &str {
        match self {
            Self::Sql(text) => text,
            Self::Program(_) => "",
        }
    }
}

/// The statements of a step, and how it reads its tables.
pub(crate) struct Script {
    statements: Vec<Parsed>,
    /// A program's question takes the place of statements.
    question: Option<Arc<ProgramQuery>>,
    settings: Settings,
}

/// The last statement of a script.
pub(crate) struct Logical {
    pub(crate) plan: LogicalPlan,
    pub(crate) layout: Layout,
    state: SessionState,
}

impl Logical {
    /// Optimizes `plan`, which is this one or a part of it.
    pub(crate) async fn physical(&self, plan: &LogicalPlan) -> Result<Arc<dyn ExecutionPlan>> {
        self.state.create_physical_plan(plan).await
    }
}

impl Script {
    /// The thread must be a [`sql::deep_thread`].
    pub(crate) fn new(request: &Request, setting: StageSetting<'_>) -> Result<Self, EngineError> {
        let reading = Reading::take_from(&mut setting.parameters.clone());
        let reading = reading.map_err(|error| Mistake::new(&error.to_string()))?;
        Ok(match request {
            Request::Sql(query) => Self {
                statements: sql::script(query)?,
                question: None,
                settings: Settings::new(setting.format, reading),
            },
            Request::Program(asked) => Self {
                statements: Vec::new(),
                question: Some(asked.clone()),
                settings: Settings::of_program(reading, asked.question.join().is_some()),
            },
        })
    }

    /// Returns the step's settings with the flags that the query gives a table.
    pub(crate) fn settings(&self, table: &str) -> Result<Settings, String> {
        let mut named = self.statements.iter().flat_map(|it| &it.statement.tables);
        let flags = named.find(|it| it.name == table).map(|it| &it.flags[..]);
        self.settings.with(flags.unwrap_or_default())
    }

    /// Returns true if its result is the types of a table or a query.
    pub(crate) fn describes(&self) -> bool {
        match self.statements.last().map(|parsed| &parsed.tree) {
            Some(ast::Statement::Explain { describe_alias, .. }) => {
                *describe_alias != DescribeAlias::Explain
            }
            last => matches!(last, Some(ast::Statement::ExplainTable { .. })),
        }
    }

    pub(crate) async fn logical(&self, facts: &Facts) -> Result<Logical> {
        let session = session(facts.tuning)?;
        if let Some(asked) = &self.question {
            let tables = self.tables(facts, Extra::Positions)?;
            let (plan, layout) = asked.plan(&tables, facts.tuning.is_one_task())?;
            let state = session.state();
            return Ok(Logical {
                plan,
                layout,
                state,
            });
        }
        let mut spellings = self.register(&session, facts)?;
        let mut last = None;
        for parsed in &self.statements {
            let mut tree = parsed.tree.clone();
            spellings.apply(&mut tree);
            floats::mark(&mut tree);
            let mut state = session.state();
            let now = timestamp_ns_to_datetime(facts.now_ns).map(|now| now.and_utc());
            state.execution_props_mut().query_execution_start_time = now;
            let statement = Statement::Statement(Box::new(tree));
            let plan = state.statement_to_plan(statement).await?;
            // `select ... into` is a query to the parser.
            let is_view = !parsed.statement.has_result();
            let allowed = SQLOptions::new()
                .with_allow_ddl(is_view)
                .with_allow_dml(false);
            allowed.with_allow_statements(false).verify_plan(&plan)?;
            if is_view {
                session.execute_logical_plan(plan).await?;
                continue;
            }
            let names = spellings.of_result(&parsed.tree, plan.schema().fields());
            let layout = Layout {
                names,
                trimmed: None,
            };
            last = Some(Logical {
                plan,
                layout,
                state,
            });
        }
        last.ok_or_else(|| DataFusionError::Plan("there is no query".to_owned()))
    }

    fn tables(&self, facts: &Facts, extra: Extra) -> Result<Vec<Table>> {
        let table = |planned: &PlannedTable| {
            let settings = self.settings(&planned.name);
            let settings = settings.map_err(DataFusionError::Plan)?;
            Table::new(planned.clone(), settings, extra, facts.tuning)
        };
        facts.tables.iter().map(table).collect()
    }

    fn register(&self, session: &SessionContext, facts: &Facts) -> Result<Spellings> {
        let has_filename = names_files(self.statements.iter().map(|parsed| &parsed.tree));
        let tables = self.tables(
            facts,
            if has_filename {
                Extra::Filename
            } else {
                Extra::None
            },
        )?;
        let spellings = Spellings::new(tables.iter().map(Table::columns));
        for table in &tables {
            // An input in quotes keeps its letter case.
            let mut named = self.statements.iter().flat_map(|it| &it.statement.tables);
            let name = match named.any(|it| it.is_input() && it.name == table.name()) {
                true => table.name().to_owned(),
                false => spellings.resolve(table.name()),
            };
            session.register_table(TableReference::bare(name), table.provider(&spellings)?)?;
        }
        Ok(spellings)
    }
}

fn session(tuning: Tuning) -> Result<SessionContext> {
    let state = SessionStateBuilder::new()
        .with_config(config(tuning)?)
        .with_default_features()
        .with_physical_optimizer_rules(joins::rules())
        .with_analyzer_rule(Arc::new(CheckedSums));
    let mut session = SessionContext::new_with_state(state.build());
    session.register_function_rewrite(Arc::new(FloatsWin))?;
    session.register_function_rewrite(Arc::new(CheckedArithmetic))?;
    Ok(session)
}

/// Returns the settings with which a query is planned and run.
pub(crate) fn config(tuning: Tuning) -> Result<SessionConfig> {
    let mut config = SessionConfig::new().with_target_partitions(tuning.partitions as usize);
    let options = config.options_mut();
    options.sql_parser.enable_ident_normalization = false;
    options.sql_parser.parse_float_as_decimal = true;
    options.sql_parser.collect_spans = true;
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
    if tuning.thrift == Thrift::MergedJoins {
        optimizer.prefer_hash_join = false;
        options.execution.batch_size = ConfigNonZeroUsize::try_new(SMALL_BATCH_ROWS)?;
    }
    Ok(config)
}
