//! Plans a query and runs it on the calling thread.
//!
//! The query reads its files in order, in one partition. So rows keep their order unless the query
//! changes it, and sums of floats do not depend on timing.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use datafusion::arrow::array::{AsArray, RecordBatch, StringArray};
use datafusion::common::config::ConfigNonZeroUsize;
use datafusion::common::{DataFusionError, Result, SchemaError, TableReference};
use datafusion::execution::FunctionRegistry;
use datafusion::execution::context::SQLOptions;
use datafusion::execution::memory_pool::{FairSpillPool, GreedyMemoryPool, MemoryPool};
use datafusion::execution::runtime_env::RuntimeEnvBuilder;
use datafusion::logical_expr::LogicalPlan;
use datafusion::prelude::{DataFrame, SessionConfig, SessionContext};
use datafusion::sql::parser::Statement;
use futures_util::TryStreamExt;
use tokio::runtime::{Builder, Runtime};
use vivat_engine::{CancelFlag, EngineError, StorageUse, WholeInput};
use vivat_shared::attempt::Counters;

use crate::floats::{self, FloatsWin};
use crate::names::{Spellings, names_files};
use crate::sink::{Pieces, Sink};
use crate::source::{Failures, Looking, Settings, Table};
use crate::sql::{self, Mistake, Parsed};

/// How many records of each file are read before the query's names are checked.
const SAMPLE_RECORDS: u64 = 1_000;
/// How often a query checks whether it must stop.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);
/// The rows of a batch when memory is short.
const SMALL_BATCH_ROWS: usize = 1_024;
/// The first line of `explain`.
const ONE_TASK: &str = "One task on one worker runs:";

/// What a task knows of its query.
pub(crate) struct Order<'t> {
    pub(crate) query: &'t str,
    /// The inputs, with their names as tables.
    pub(crate) inputs: Vec<(String, WholeInput)>,
    pub(crate) settings: Settings,
    pub(crate) parts_format: &'t str,
    pub(crate) scratch: &'t Path,
    pub(crate) memory_bytes: usize,
    pub(crate) cancel: &'t CancelFlag,
}

/// What a query did.
pub(crate) struct Report {
    pub(crate) rows: u64,
    pub(crate) counters: Counters,
}

/// How tables are joined.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Joins {
    Hashed,
    /// Slower, but sorts can spill and hash tables cannot.
    Merged,
}

/// Runs the query, and sends its result. The thread must be a [`sql::deep_thread`].
pub(crate) fn run(order: Order<'_>, out: &Pieces) -> Result<Report, EngineError> {
    let runtime = Builder::new_current_thread().enable_time().build();
    let run = Run {
        runtime: runtime.map_err(|error| spill_error(order.scratch, error))?,
        script: sql::script(order.query)?,
        failures: Arc::default(),
        order,
    };
    let tables = run.tables()?;
    let mut counters = Counters::new();
    tables.iter().for_each(|table| table.count(&mut counters));
    let mut rows = 0;
    let mut answer = |joins| run.wait(run.answer(&tables, joins, out, &mut rows));
    let mut ended = answer(Joins::Hashed)?;
    let is_full =
        |it: &DataFusionError| matches!(it.find_root(), DataFusionError::ResourcesExhausted(_));
    if ended.as_ref().is_err_and(is_full) && !out.has_begun() {
        ended = answer(Joins::Merged)?;
    }
    ended.map_err(|error| run.error(&error))?;
    Ok(Report { rows, counters })
}

struct Run<'t> {
    order: Order<'t>,
    runtime: Runtime,
    script: Vec<Parsed>,
    failures: Arc<Failures>,
}

impl Run<'_> {
    /// Finds the columns of all tables. Types come from all values, but a wrong name is reported
    /// after the first few.
    fn tables(&self) -> Result<Vec<Table>, EngineError> {
        let has_filename = names_files(self.script.iter().map(|parsed| &parsed.tree));
        let look = |(name, input): &(String, WholeInput), records_max| {
            let mut named = self.script.iter().flat_map(|it| &it.statement.tables);
            let flags = named.find(|it| it.name == *name).map(|it| &it.flags[..]);
            let settings = self.order.settings.with(flags.unwrap_or_default());
            let looking = Looking {
                settings: settings.map_err(|problem| Mistake::new(&problem))?,
                records_max,
                has_filename,
                runtime: &self.runtime,
                cancel: self.order.cancel,
                failures: &self.failures,
            };
            Table::new(name, input, &looking)
        };
        let inputs = self.order.inputs.iter();
        let sampled = inputs.clone().map(|input| look(input, SAMPLE_RECORDS));
        let sampled = sampled.collect::<Result<Vec<_>, _>>()?;
        if !sampled.iter().all(Table::is_complete)
            && let Err(error) = self.wait(self.plan(&sampled, Joins::Hashed))?
            && is_wrong_name(&error, sampled.iter().all(Table::has_all_columns))
        {
            return Err(self.error(&error));
        }
        let tables = sampled.into_iter().zip(inputs);
        let tables = tables.map(|(table, input)| match table.is_complete() {
            true => Ok(table),
            false => look(input, u64::MAX),
        });
        tables.collect()
    }

    fn session(&self, joins: Joins) -> Result<SessionContext> {
        let mut config = SessionConfig::new().with_target_partitions(1);
        let options = config.options_mut();
        options.sql_parser.enable_ident_normalization = false;
        options.sql_parser.parse_float_as_decimal = true;
        options.sql_parser.collect_spans = true;
        options.optimizer.expand_views_at_output = true;
        options.explain.physical_plan_only = true;
        options.execution.sort_spill_reservation_bytes = self.order.memory_bytes / 16;
        let mut memory: Arc<dyn MemoryPool> =
            Arc::new(GreedyMemoryPool::new(self.order.memory_bytes));
        if joins == Joins::Merged {
            // Several sorts run at once, and the first must not take all.
            memory = Arc::new(FairSpillPool::new(self.order.memory_bytes));
            options.execution.batch_size = ConfigNonZeroUsize::try_new(SMALL_BATCH_ROWS)?;
            // DataFusion merges only partitioned tables.
            options.execution.target_partitions = 2;
            options.optimizer.prefer_hash_join = false;
            options.optimizer.enable_round_robin_repartition = false;
            options.optimizer.repartition_file_scans = false;
        }
        let runtime = RuntimeEnvBuilder::new()
            .with_memory_pool(memory)
            .with_temp_file_path(self.order.scratch);
        let mut session = SessionContext::new_with_config_rt(config, runtime.build_arc()?);
        session.register_function_rewrite(Arc::new(FloatsWin))?;
        Ok(session)
    }

    /// Returns the plan, and the names of its columns.
    async fn plan(&self, tables: &[Table], joins: Joins) -> Result<(DataFrame, Vec<String>)> {
        let session = self.session(joins)?;
        let mut spellings = Spellings::new(tables.iter().map(Table::columns));
        for table in tables {
            let provider = table.provider(&spellings)?;
            // An input in quotes keeps its letter case.
            let mut named = self.script.iter().flat_map(|it| &it.statement.tables);
            let name = match named.any(|it| it.is_input() && it.name == table.name()) {
                true => table.name().to_owned(),
                false => spellings.of(table.name()),
            };
            session.register_table(TableReference::bare(name), provider)?;
        }
        let mut last = None;
        for parsed in &self.script {
            let mut tree = parsed.tree.clone();
            spellings.apply(&mut tree);
            floats::mark(&mut tree);
            let statement = Statement::Statement(Box::new(tree));
            let plan = session.state().statement_to_plan(statement).await?;
            // `select ... into` is a query to the parser.
            let is_view = !parsed.statement.has_result();
            let allowed = SQLOptions::new()
                .with_allow_ddl(is_view)
                .with_allow_dml(false);
            allowed.with_allow_statements(false).verify_plan(&plan)?;
            let names = spellings.of_result(&parsed.tree, plan.schema().fields());
            last = Some((session.execute_logical_plan(plan).await?, names));
        }
        last.ok_or_else(|| DataFusionError::Plan("there is no query".to_owned()))
    }

    async fn answer(
        &self,
        tables: &[Table],
        joins: Joins,
        out: &Pieces,
        rows: &mut u64,
    ) -> Result<()> {
        let (frame, names) = self.plan(tables, joins).await?;
        if let LogicalPlan::Explain(_) | LogicalPlan::Analyze(_) = frame.logical_plan() {
            let lines = lines_of(&frame.collect().await?)?;
            *rows = lines.num_rows() as u64;
            let names = ["plan".to_owned()];
            let mut sink = Sink::new(self.order.parts_format, &lines.schema(), &names, out)?;
            sink.write(&lines)?;
            return sink.finish();
        }
        let mut batches = frame.execute_stream().await?;
        // Nothing is written before the first batch, so that the query can still begin again.
        let mut next = batches.try_next().await?;
        let mut sink = Sink::new(self.order.parts_format, &batches.schema(), &names, out)?;
        while let Some(batch) = next {
            *rows += batch.num_rows() as u64;
            sink.write(&batch)?;
            next = batches.try_next().await?;
        }
        sink.finish()
    }

    /// Runs a future to its end, unless the task is told to stop.
    fn wait<T>(&self, work: impl Future<Output = T>) -> Result<T, EngineError> {
        let stopped = async {
            while !self.order.cancel.is_cancelled() {
                tokio::time::sleep(LOOK_INTERVAL).await;
            }
        };
        self.runtime.block_on(async {
            tokio::select! {
                biased;
                () = stopped => Err(EngineError::Cancelled),
                done = work => Ok(done),
            }
        })
    }

    fn error(&self, error: &DataFusionError) -> EngineError {
        if let Some(of_input) = self.failures.behind(error) {
            return of_input;
        }
        match error.find_root() {
            DataFusionError::IoError(error) => {
                let source = std::io::Error::new(error.kind(), error.to_string());
                spill_error(self.order.scratch, source)
            }
            _ => Mistake::of_engine(error, self.order.query).into(),
        }
    }
}

/// Returns true for mistakes that other types of the columns would not mend.
fn is_wrong_name(error: &DataFusionError, has_all_columns: bool) -> bool {
    match error.iter().next().unwrap_or(error).find_root() {
        DataFusionError::SchemaError(problem, _) => {
            has_all_columns || !matches!(**problem, SchemaError::FieldNotFound { .. })
        }
        DataFusionError::Plan(problem) => problem.starts_with("Invalid function"),
        _ => false,
    }
}

/// Turns the result of `explain` into one row for each line.
fn lines_of(batches: &[RecordBatch]) -> Result<RecordBatch> {
    let plans = batches
        .iter()
        .filter_map(|it| it.columns().last()?.as_string_opt::<i32>());
    let lines = plans.flatten().flatten().flat_map(str::lines);
    let lines =
        StringArray::from_iter_values(std::iter::once(ONE_TASK).chain(lines).collect::<Vec<_>>());
    Ok(RecordBatch::try_from_iter([(
        "plan",
        Arc::new(lines) as _,
    )])?)
}

fn spill_error(scratch: &Path, source: std::io::Error) -> EngineError {
    EngineError::Storage {
        usage: StorageUse::Spill,
        path: scratch.join("query"),
        source,
    }
}
