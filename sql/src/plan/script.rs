//! Has DataFusion plan the text of a query, or what a program asks. The same [`PlanInputs`] give
//! the same plan on every worker.

use std::sync::Arc;

use datafusion::arrow::datatypes::{Field, Fields, Schema};
use datafusion::arrow::temporal_conversions::timestamp_us_to_datetime;
use datafusion::common::{DataFusionError, Result, TableReference};
use datafusion::datasource::ViewTable;
use datafusion::datasource::empty::EmptyTable;
use datafusion::execution::context::SQLOptions;
use datafusion::logical_expr::{DdlStatement, LogicalPlan};
use datafusion::prelude::SessionContext;
use datafusion::sql::sqlparser::ast::{self, DescribeAlias};
use serde::{Deserialize, Serialize};
use vivat_engine::{EngineError, StageSetting, Target};
use vivat_shared::reading::Reading;
use vivat_shared::table_output::Operation;

use crate::choices::{Chooser, Samples, Switches};
use crate::dialect::passes::{self, ScriptPasses};
use crate::dialect::syntax::names::{Spellings, names_files};
use crate::dialect::syntax::{self, Parsed, Reader, SqlError};
use crate::dialect::text_values::TextValues;
use crate::differences::Suspects;
use crate::plan::logical::{Logical, WrittenTable, description};
use crate::plan::question::ProgramQuery;
use crate::plan::session::session;
use crate::probe;
use crate::sink::Layout;
use crate::source::{
    DamageLimit, Extra, PlannedTable, RewrittenTable, Settings, Table, inherit_emptiness,
};
use crate::tuning::Tuning;

/// All that a plan depends on, beside the step's parameters.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct PlanInputs {
    /// What `now()` is, in nanoseconds since 1970.
    pub(crate) now_ns: i64,
    pub(crate) tuning: Tuning,
    pub(crate) tables: Vec<PlannedTable>,
    pub(crate) target: Target,
    /// The target's files, if the job removes some of them.
    pub(crate) rewritten: Option<RewrittenTable>,
    /// A batch for each subquery in the condition of `delete` or `optimize`.
    pub(crate) subqueries: Vec<Vec<u8>>,
    pub(crate) switches: Switches,
    /// What the rules of the plan attempt have measured.
    pub(crate) samples: Samples,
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
    /// The value of `--skip-bad-records`.
    skipped_max: u64,
    pub(crate) text_values: TextValues,
    pub(crate) table: Option<WrittenTable>,
}

impl Script {
    /// The thread must be a [`syntax::deep_thread`].
    pub(crate) fn new(request: &Request, setting: StageSetting<'_>) -> Result<Self, EngineError> {
        let reading = Reading::take_from(&mut setting.parameters.clone())
            .map_err(|error| SqlError::new(&error.to_string()))?;
        Ok(match request {
            Request::Sql(query) => {
                let mut script = Self {
                    statements: syntax::script(query)?,
                    question: None,
                    settings: Settings::of_sql(query, setting.format, reading),
                    skipped_max: setting.skipped_max,
                    text_values: TextValues::default(),
                    table: WrittenTable::from_parameters(setting.parameters),
                };
                let writes_delta = script.writes_delta();
                let names = syntax::untyped_names(&script.statements, writes_delta);
                script.settings.untyped_names = Arc::new(names);
                script.settings.notes_forms = writes_delta;
                script.settings.skips_null_lines = setting.skipped_max > 0;
                script
            }
            Request::Program(asked) => Self {
                statements: Vec::new(),
                question: Some(asked.clone()),
                settings: Settings::of_program(reading, asked.question.join().is_some()),
                skipped_max: 0,
                text_values: TextValues::default(),
                table: None,
            },
        })
    }

    /// Returns the step's settings with the flags that the query gives a table.
    pub(crate) fn settings(&self, table: &str) -> Result<Settings, String> {
        let mut settings = self.settings.clone();
        let mut readers = self.readers(table);
        if let Some(reader) = readers.next() {
            if readers.any(|other| !other.reads_like(reader)) {
                return Err(format!(
                    "the table `{table}` is read in two ways: read it once, in a `with`, or give \
                     each use the same options"
                ));
            }
            settings = settings.with(&reader.flags)?;
            settings.columns = Arc::new(reader.columns.clone());
        }
        settings.damage_limit = self.damage_limit(table);
        settings.skipped_max = self.skipped_max;
        settings.is_loaded_once = self
            .table
            .as_ref()
            .is_some_and(|written| written.output.reads_only_new(table));
        settings.expects_new_columns = self
            .table
            .as_ref()
            .is_some_and(|written| written.output.adds_columns || written.output.overwrites_schema);
        Ok(settings)
    }

    /// Returns how each use of a table reads it.
    fn readers(&self, table: &str) -> impl Iterator<Item = &Reader> {
        self.statements
            .iter()
            .flat_map(|parsed| &parsed.statement.tables)
            .filter(move |named| named.is_called(table))
            .map(|named| &named.reader)
    }

    /// Returns true if the rows of its query go into a Delta table.
    pub(crate) fn writes_delta(&self) -> bool {
        let output = self.table.as_ref().map(|table| &table.output);
        output.is_some_and(|output| output.is_delta && output.operation.is_none())
    }

    /// Returns `None` unless the job removes rows.
    fn damage_limit(&self, table: &str) -> Option<DamageLimit> {
        let output = &self.table.as_ref()?.output;
        output.removes_rows().then(|| DamageLimit {
            skipped_max: self.skipped_max,
            is_continued: output.reads_only_new(table) && output.reload.is_empty(),
        })
    }

    /// Returns true if the job has `--merge-on`.
    pub(crate) fn merges(&self) -> bool {
        self.table
            .as_ref()
            .is_some_and(|table| table.output.merge.is_some())
    }

    /// Returns true if `--merge-on` names this column.
    pub(crate) fn merges_on(&self, column: &str) -> bool {
        self.table
            .iter()
            .filter_map(|table| table.output.merge.as_ref())
            .flat_map(|merge| &merge.on)
            .any(|key| key.to_lowercase() == column.to_lowercase())
    }

    /// Returns true if the plan must read all records, to count the bad ones.
    pub(crate) fn counts_bad_records(&self) -> bool {
        let table = self.table.as_ref();
        self.skipped_max > 0 && table.is_some_and(|table| table.output.removes_rows())
    }

    /// Returns true if its result is the types of a table or a query.
    pub(crate) fn describes(&self) -> bool {
        if self.statements.iter().any(|parsed| parsed.has_summary) {
            return true;
        }
        match self.statements.last().map(|parsed| &parsed.tree) {
            Some(ast::Statement::Explain { describe_alias, .. }) => {
                *describe_alias != DescribeAlias::Explain
            }
            last => matches!(last, Some(ast::Statement::ExplainTable { .. })),
        }
    }

    /// Returns the differences from DuckDB that its statements can meet.
    pub(crate) fn suspects(&self) -> Suspects {
        if probe::is_plain() {
            return Suspects::default();
        }
        syntax::suspects(self.statements.iter().map(|parsed| &parsed.typed))
    }

    /// Returns true if its result is the plan of a query.
    pub(crate) fn explains(&self) -> bool {
        let last = self.statements.last();
        last.is_some_and(|parsed| parsed.statement.explains())
    }

    /// Returns `None` unless it is `delete` or `optimize`.
    pub(crate) fn operation(&self) -> Option<Operation> {
        self.statements.last()?.statement.operation()
    }

    /// Returns the condition of that operation, or else that of `--replace-where`.
    pub(crate) fn condition_text(&self) -> Option<String> {
        match self.operation() {
            Some(_) => syntax::condition_text(&self.statements.last()?.typed),
            None => self.table.as_ref()?.output.replace_where.clone(),
        }
    }

    /// Plans the rows that match the text of `--replace-where`, in a table with these columns.
    pub(crate) async fn matching_rows(
        &self,
        condition: &str,
        columns: &Schema,
        plan_inputs: &PlanInputs,
    ) -> Result<Logical> {
        let parsed = syntax::condition(condition)
            .map_err(|error| DataFusionError::Plan(error.to_string()))?;
        let script = Self {
            statements: vec![parsed],
            question: None,
            settings: self.settings.clone(),
            skipped_max: 0,
            text_values: TextValues::default(),
            table: None,
        };
        script.plan(plan_inputs, Some(columns)).await
    }

    /// Plans the last statement. The plan of an operation has the rows that its condition matches.
    pub(crate) async fn logical(&self, plan_inputs: &PlanInputs) -> Result<Logical> {
        let definition = self.operation().and(plan_inputs.target.definition.as_ref());
        let target = definition.map(crate::delta::write::columns).transpose()?;
        self.plan(plan_inputs, target.as_ref()).await
    }

    /// `target` has the columns of the table [`syntax::TARGET`].
    async fn plan(&self, plan_inputs: &PlanInputs, target: Option<&Schema>) -> Result<Logical> {
        let session = session(plan_inputs.tuning)?;
        let chooser = Chooser::new(plan_inputs.switches, plan_inputs.samples.clone());
        chooser.install(&session);
        if let Some(asked) = &self.question {
            let tables = self.tables(plan_inputs, Extra::Positions)?;
            let (plan, layout) = asked.plan(&tables, plan_inputs.tuning.is_one_task())?;
            let state = session.state();
            return Ok(Logical {
                plan,
                layout,
                state,
            });
        }

        passes::add_watches(&session, self.suspects());
        let session = probe::session(session);
        let spellings = self.register(&session, plan_inputs, target)?;
        self.text_values.begin(&plan_inputs.tables);
        let mut script_passes = ScriptPasses::new(spellings, &self.text_values);
        let mut last = None;
        for parsed in &self.statements {
            let mut state = session.state();
            // Delta and most other engines have no finer times than microseconds.
            let now = timestamp_us_to_datetime(plan_inputs.now_ns / 1_000).map(|now| now.and_utc());
            state.execution_props_mut().query_execution_start_time = now;

            let tree = script_passes.resolve_names(parsed, &state)?;
            let described = described_query(&tree);
            let planned = described.unwrap_or(&tree).clone();
            // The checks on what chooses rows for removal must see the expressions as typed.
            let mut plan = if target.is_some() || self.merges() {
                script_passes.plan_without_pins(planned, &mut state).await?
            } else {
                script_passes.plan(planned, &mut state).await?
            };
            if described.is_some() {
                plan = description(&plan)?;
            } else if let Some(query) = described_view(&tree, &session).await {
                plan = description(&query)?;
            }
            let spellings = &script_passes.spellings;
            spellings.name_described(&parsed.typed, &mut plan);

            // `select ... into` is a query to the parser.
            let is_view = !parsed.statement.has_result();
            let allowed = SQLOptions::new()
                .with_allow_ddl(is_view)
                .with_allow_dml(false);
            allowed.with_allow_statements(false).verify_plan(&plan)?;
            if let LogicalPlan::Ddl(DdlStatement::CreateView(view)) = plan {
                // DataFusion would coerce the view by its own rules, before any of our passes.
                let table = ViewTable::new(Arc::unwrap_or_clone(view.input), None);
                session.register_table(view.name, Arc::new(table))?;
                continue;
            }
            let names = spellings.of_result(&parsed.typed, plan.schema().fields());
            let layout = Layout::of_query(names, &plan);
            last = Some(Logical {
                plan,
                layout,
                state,
            });
        }
        last.ok_or_else(|| DataFusionError::Plan("there is no query".to_owned()))
    }

    fn tables(&self, plan_inputs: &PlanInputs, extra: Extra) -> Result<Vec<Table>> {
        let table = |planned: &PlannedTable| {
            let settings = self
                .settings(&planned.name)
                .map_err(DataFusionError::Plan)?;
            let has_filename = self
                .readers(&planned.name)
                .any(|reader| reader.has_filename);
            let extra = if has_filename { Extra::Filename } else { extra };
            let tuning = plan_inputs.tuning;
            Table::new(
                planned.clone().resumed(&plan_inputs.target),
                settings,
                extra,
                Arc::new(move |bytes| tuning.scan_tasks(bytes)),
            )
        };
        plan_inputs.tables.iter().map(table).collect()
    }

    fn register(
        &self,
        session: &SessionContext,
        plan_inputs: &PlanInputs,
        target: Option<&Schema>,
    ) -> Result<Spellings> {
        let has_filename = names_files(self.statements.iter().map(|parsed| &parsed.tree));
        let tables = self.tables(
            plan_inputs,
            if has_filename {
                Extra::Filename
            } else {
                Extra::None
            },
        )?;
        let of_target = target.map(Schema::fields).into_iter();
        let spellings = Spellings::new(of_target.chain(tables.iter().map(Table::columns)));
        if let Some(target) = target {
            let spelled: Fields = target
                .fields()
                .iter()
                .map(|field| {
                    let name = spellings.resolve(field.name());
                    inherit_emptiness(Field::new(name, field.data_type().clone(), true), field)
                })
                .collect();
            let table = EmptyTable::new(Arc::new(Schema::new(spelled)));
            session.register_table(TableReference::bare(syntax::TARGET), Arc::new(table))?;
        }
        for table in &tables {
            // An input in quotes keeps its letter case.
            let mut named = self
                .statements
                .iter()
                .flat_map(|parsed| &parsed.statement.tables);
            let name = if named.any(|named| named.is_input() && named.name == table.name()) {
                table.name().to_owned()
            } else {
                spellings.resolve(table.name())
            };
            session.register_table(
                TableReference::bare(name),
                table.provider(&|name| spellings.resolve(name))?,
            )?;
        }
        Ok(spellings)
    }
}

/// Returns the query of `describe select ...`.
fn described_query(tree: &ast::Statement) -> Option<&ast::Statement> {
    match tree {
        ast::Statement::Explain {
            describe_alias: DescribeAlias::Describe | DescribeAlias::Desc,
            statement,
            ..
        } if matches!(**statement, ast::Statement::Query(_)) => Some(statement.as_ref()),
        _ => None,
    }
}

/// Returns the plan of the view in `describe NAME`. Its types are not final yet.
async fn described_view(tree: &ast::Statement, session: &SessionContext) -> Option<LogicalPlan> {
    let ast::Statement::ExplainTable { table_name, .. } = tree else {
        return None;
    };
    let name = TableReference::bare(table_name.0.last()?.as_ident()?.value.as_str());
    let table = session.table_provider(name).await.ok()?;
    Some(table.downcast_ref::<ViewTable>()?.logical_plan().clone())
}
