//! The plan attempt of a query.

mod report;

use datafusion::arrow::datatypes::Schema;
use datafusion::common::DataFusionError;
use vivat_engine::{EngineError, PlanReport, PlanTask, Target, WholeInput};
use vivat_shared::details::{Details, TerminalResult, WidenedColumn};
use vivat_shared::shown::shown;
use vivat_shared::table_output::Operation;
use vivat_shared::table_remark::{TableRemark, Topic};

use super::doubts::{Doubts, is_wrong_name};
use super::guessed_columns::guessed_columns;
use super::load::{LoadPlan, try_logical};
use super::merge_check::MergeCheck;
use super::rewritten::open_rewritten;
use super::survey::{Surveyor, Unplanned};
use crate::as_written::{AsWritten, Next, declare_types};
use crate::choices::{Samples, Switches};
use crate::delta;
use crate::dialect::syntax::{SqlError, with_empty_input};
use crate::dialect::text_values::TextUses;
use crate::differences::forget_notes;
use crate::errors::unknown_column;
use crate::merge::LackingFiles;
use crate::plan::logical::Logical;
use crate::plan::script::{PlanInputs, Script};
use crate::plan::usage::{UsedColumns, is_look};
use crate::removal::{answer_subqueries, check_blanks, strict};
use crate::sink::Unwritable;
use crate::source::{
    Access, InspectedInput, RewrittenTable, Selection, Versions, check_header_of_list,
    check_skipped_total,
};
use crate::stages::{Parts, Stages};
use crate::task::runtime::TaskRuntime;
use crate::tuning::{PlanContext, Tuning};

/// What the step's parameters ask of a plan.
pub(crate) struct PlanRequest {
    /// The inputs, with their names as tables.
    pub(crate) tables: Vec<(String, WholeInput)>,
    /// The log of the table from which the job removes files.
    pub(crate) rewritten: Option<WholeInput>,
    pub(crate) partitions: Option<u32>,
    pub(crate) parts: Parts,
}

/// Plans a query. Also returns the stages, which the tasks of this worker need not plan again.
pub(super) fn plan(
    script: &Script,
    wanted: PlanRequest,
    task: &PlanTask<'_>,
    runtime: &TaskRuntime<'_>,
) -> Result<(PlanReport, Stages), Unplanned> {
    let mut surveyor = Surveyor::new(task, runtime)?;
    let (mut tables, mut versions) = (Vec::new(), Versions::from_details(task.details));
    let mut asked_versions = Vec::new();
    for table in wanted.tables {
        let settings = script
            .settings(&table.0)
            .map_err(|problem| SqlError::new(&problem))?;
        asked_versions.push((table.1.display.clone(), settings.version()));
        let inspection = runtime.inspection(task.threads);
        let input = InspectedInput::new(table, settings, &mut versions, inspection)?;
        tables.push(input);
    }
    let tuning = Tuning::new(PlanContext {
        input_bytes: tables.iter().map(InspectedInput::bytes).sum(),
        split_bytes: task.split_bytes,
        memory_bytes: task.basis.slot_bytes,
        slots: task.basis.slots,
        partitions: wanted.partitions,
        reasons: task.reasons,
    });
    if task.target.files.is_some_and(|files| files.new == 0) {
        tables.clear();
    }
    if let Some(source) = &task.target.source {
        tables
            .iter_mut()
            .try_for_each(|table| table.remember(source))?;
    }
    surveyor.sample(&mut tables)?;

    let mut planner = Planner {
        doubts: Doubts::new(task.reasons, &tables),
        as_written: AsWritten::new(script, wanted.rewritten.clone(), task.setting.cancel),
        has_lists_as_texts: false,
        guessed_columns: Vec::new(),
        script,
        task,
        runtime,
        tuning,
        surveyor,
        tables,
        rewritten: wanted
            .rewritten
            .map(|log| open_rewritten(script, log, task, runtime))
            .transpose()?,
    };
    // The plan runs the subqueries of a condition itself, so no task would check their types.
    planner.doubts.doubts_all |= script.operation().is_some();
    planner.doubts.doubts_all |=
        script.counts_bad_records() && planner.tables.iter().any(InspectedInput::may_lose_records);
    planner.check_headers_of_lists()?;
    let absent_keys = planner.check_source()?;
    planner.declare_types()?;
    let lacking = script
        .merges()
        .then(|| LackingFiles::from_samples(&planner.tables));
    let (mut plan_inputs, mut stages) = planner.plan(wanted.parts)?;
    if let Some(lacking) = &lacking
        && planner.check_query_of_merge(lacking, &stages)? == Next::ReadAllValues
    {
        planner.doubts.doubts_all = true;
        (plan_inputs, stages) = planner.plan(wanted.parts)?;
        planner.check_query_of_merge(lacking, &stages)?;
    }
    let mut report = planner.report(plan_inputs, &stages, asked_versions)?;
    report.details.extend(versions.chosen);
    if let Some(load) = planner.load()? {
        report.details.merge(&absent_keys);
        report.details.extend(load.widened_columns()?);
        report.source = Some(load.report()?);
    }
    Ok((report, stages))
}

/// A plan attempt, once it has the samples of its tables.
struct Planner<'p> {
    script: &'p Script,
    task: &'p PlanTask<'p>,
    runtime: &'p TaskRuntime<'p>,
    tuning: Tuning,
    surveyor: Surveyor<'p>,
    tables: Vec<InspectedInput>,
    doubts: Doubts,
    as_written: AsWritten<'p>,
    /// A condition matches texts with a list whose guessed type is another one.
    has_lists_as_texts: bool,
    /// The positions of the query's columns whose types are guesses, if it creates a table.
    guessed_columns: Vec<usize>,
    rewritten: Option<RewrittenTable>,
}

impl Planner<'_> {
    /// Each turn but the last adds a doubt, makes columns certain or makes texts of some, so the
    /// loop ends.
    fn plan(&mut self, parts: Parts) -> Result<(PlanInputs, Stages), Unplanned> {
        loop {
            // Other types may lead to uses of further columns by value.
            if self.read_doubted_columns()? {
                continue;
            }
            check_skipped_total(&self.tables)?;
            self.cut()?;
            match self.retype()? {
                Next::GoOn => {}
                Next::PlanAgain => continue,
                Next::ReadAllValues if self.doubts.doubts_all => {}
                Next::ReadAllValues => {
                    self.doubts.doubts_all = true;
                    continue;
                }
            }
            forget_notes();

            let inputs = PlanInputs {
                rewritten: self.rewritten.clone(),
                subqueries: self.subqueries()?,
                samples: Samples::from_access(self.access()),
                ..self.inputs()?
            };
            match self
                .runtime
                .plan(Stages::plan(self.script, &inputs, parts))?
            {
                Ok(stages) => {
                    let texts = self
                        .tables
                        .iter()
                        .filter(|table| table.is_text() && !self.tuning.is_small(table.bytes()));
                    if self.doubts.is_look || !self.doubts.note_scans(stages.whole(), texts) {
                        return Ok((inputs, stages));
                    }
                }
                Err(error) if Unwritable::behind(&error).is_some() => {
                    return Err(self.runtime.error(&error).into());
                }
                Err(error) if self.doubts.doubts_all || self.is_certain() => {
                    let uses = self.script.text_values.uses();
                    let error = explained(self.query_error(&error), &uses);
                    let error = with_written_columns(error, &self.tables);
                    return Err(self.with_widened_columns(error)?.into());
                }
                Err(_) => self.doubts.doubts_all = true,
            }
        }
    }

    fn access(&self) -> Access {
        Access::from_files(self.tables.iter().flat_map(InspectedInput::files))
    }

    /// See [`PlanInputs::subqueries`].
    fn subqueries(&self) -> Result<Vec<Vec<u8>>, EngineError> {
        if self.script.operation().is_none() {
            return Ok(Vec::new());
        }
        let (task, runtime) = (self.task, self.runtime);
        let inputs = plan_inputs(
            &self.tables,
            self.tuning.in_one_task(),
            &task.target,
            task.basis.now_ns,
        )?;
        let logical = runtime
            .plan(self.script.logical(&inputs))?
            .map_err(|error| self.query_error(&error))?;

        let access = self.access();
        runtime
            .wait(answer_subqueries(&logical, &access))?
            .and_then(|answers| {
                if self.has_lists_as_texts {
                    check_blanks(&answers)?;
                }
                Ok(answers)
            })
            .map_err(|error| {
                access
                    .notes
                    .behind(&error)
                    .unwrap_or_else(|| runtime.error(&error))
            })
    }

    /// Gives the columns that the query passes on into an existing table the types of that table.
    fn declare_types(&mut self) -> Result<(), EngineError> {
        if self.task.target.definition.is_none() || !self.tables.iter().any(InspectedInput::is_text)
        {
            return Ok(());
        }
        let (logical, columns) = (self.logical()?, self.target_columns()?);
        declare_types(logical.as_ref(), &columns, &mut self.tables);
        // A declared text may stand beside a guessed time now, and the query would have no plan.
        if let Some(logical) = logical
            && self.script.writes_delta()
        {
            self.as_written
                .apply(&logical, Some(&columns), &mut self.tables)?;
        }
        Ok(())
    }

    /// Reads as texts the columns whose guessed types would make the job write or remove other rows
    /// than their texts say.
    fn retype(&mut self) -> Result<Next, EngineError> {
        let compares = self.script.merges() || self.script.operation() == Some(Operation::Delete);
        if !compares && !self.script.writes_delta() {
            return Ok(Next::GoOn);
        }
        let Some(logical) = self.logical()? else {
            return Ok(Next::GoOn);
        };
        let (query, columns) = (logical.query(), self.target_columns()?);
        let failed = |error| self.runtime.error(&error);

        if compares && strict::read_lists_as_texts(query, &mut self.tables).map_err(failed)? {
            self.has_lists_as_texts = true;
            return Ok(Next::PlanAgain);
        }
        if self.script.writes_delta() {
            let table = self.task.target.definition.is_some().then_some(&columns);
            let next = self.as_written.apply(&logical, table, &mut self.tables)?;
            if next != Next::GoOn {
                return Ok(next);
            }
            if table.is_none() {
                self.guessed_columns = guessed_columns(query, &self.tables);
            }
        }

        let mut keys = columns.fields().to_vec();
        keys.retain(|field| self.script.merges_on(field.name()));
        // No scan looks for blanks, so the plan must see all values.
        let has_list = compares
            && strict::check_blanks_of_lists(query, &Schema::new(keys), &self.tables)
                .map_err(failed)?;
        Ok(if has_list && !self.doubts.doubts_all {
            Next::ReadAllValues
        } else {
            Next::GoOn
        })
    }

    fn logical(&self) -> Result<Option<Logical>, EngineError> {
        try_logical(self.script, &self.inputs()?, self.runtime)
    }

    /// Returns the columns of the table that is written. A new one has none.
    fn target_columns(&self) -> Result<Schema, EngineError> {
        let definition = self.task.target.definition.as_ref();
        definition
            .map_or(Ok(Schema::empty()), delta::write::columns)
            .map_err(|error| self.runtime.error(&error.into()))
    }

    fn check_headers_of_lists(&self) -> Result<(), EngineError> {
        let merges = self.script.merges() && self.task.target.definition.is_some();
        if merges || self.script.operation() == Some(Operation::Delete) {
            let columns = self.target_columns()?;
            for list in &self.tables {
                check_header_of_list(list, self.runtime.query, &columns)?;
            }
        }
        Ok(())
    }

    /// The query of a merge chooses the rows that go, so it is read like the condition of `delete`.
    fn check_query_of_merge(
        &self,
        lacking: &LackingFiles,
        stages: &Stages,
    ) -> Result<Next, EngineError> {
        // A load without new files has no tables.
        let (Some(logical), Some(stages)) = (self.logical()?, &stages.merge) else {
            return Ok(Next::GoOn);
        };
        let check = MergeCheck {
            script: self.script,
            runtime: self.runtime,
            inspection: self.runtime.inspection(self.task.threads),
            tables: &self.tables,
            inputs: self.inputs()?,
            merge: &stages.merge,
        };
        let next = check.run(lacking, &logical, &self.target_columns()?)?;
        strict::check(logical.query()).map_err(|error| self.runtime.error(&error))?;
        Ok(next)
    }

    /// Returns `None` unless the query reads the source of a load.
    fn load(&self) -> Result<Option<LoadPlan<'_>>, EngineError> {
        let Some(source) = self.tables.iter().find(|table| table.is_source()) else {
            return Ok(None);
        };
        Ok(Some(LoadPlan {
            script: self.script,
            runtime: self.runtime,
            inspection: self.runtime.inspection(self.task.threads),
            source,
            inputs: self.inputs()?,
        }))
    }

    /// Refuses foreign files of a load. Adds the optional keys that only the table knows, and
    /// returns remarks on them.
    fn check_source(&mut self) -> Result<Details, EngineError> {
        let (target, mut absent) = (&self.task.target, Details::default());
        let position = self.tables.iter().position(InspectedInput::is_source);
        let Some((position, source)) = position.zip(target.source.as_ref()) else {
            return Ok(absent);
        };
        let columns = self.target_columns()?;
        self.tables[position].check_files(source, &columns)?;

        // Each turn adds one of the table's columns.
        while let Err(error) = self.runtime.plan(self.script.logical(&self.inputs()?))?
            && let Some(name) = unknown_column(&error)
            && self.tables[position].expect_key(name, &columns)?
        {
            if self.tables[position].is_complete() {
                absent.add(&TableRemark::new(
                    Topic::MissingColumn,
                    name,
                    [&self.tables[position].files()[0].file.display, ""],
                ));
            }
        }
        Ok(absent)
    }

    /// Converts a query's mistake. An empty input may be why a column is unknown.
    fn query_error(&self, cause: &DataFusionError) -> EngineError {
        let mut error = self.runtime.error(cause);
        if let EngineError::Parameter { detail, .. } = &mut error
            && let Some(input) = self
                .tables
                .iter()
                .find_map(InspectedInput::display_if_empty)
            && let Some(message) = with_empty_input(cause, detail, input)
        {
            *detail = message;
        }
        error
    }

    /// Adds to a query's mistake which files of a load have changed its types.
    fn with_widened_columns(&self, mut error: EngineError) -> Result<EngineError, EngineError> {
        if let (Some(load), EngineError::Parameter { detail, .. }) = (self.load()?, &mut error) {
            for WidenedColumn {
                name, file, change, ..
            } in load.widened_columns()?
            {
                *detail = format!("{detail}\n{file} changes column `{name}` {change}");
            }
        }
        Ok(error)
    }

    fn is_certain(&self) -> bool {
        let mut tables = self.tables.iter();
        tables.all(|table| table.is_certain(&Selection::All))
    }

    /// Returns false if the types that are known will do.
    fn read_doubted_columns(&mut self) -> Result<bool, Unplanned> {
        if self.is_certain() {
            return Ok(false);
        }
        self.note_uses()?;
        let wanted = self.tables.iter_mut().filter_map(|table| {
            let columns = if self.surveyor.is_tiny(table) {
                Selection::All
            } else {
                self.doubts
                    .columns(table, self.tuning.is_small(table.bytes()))?
            };
            Some((table, columns))
        });
        let wanted = wanted.collect();
        self.surveyor.read_values(wanted)
    }

    /// Finds how the query uses its tables. It reports a wrong name before more of them is read.
    fn note_uses(&mut self) -> Result<(), EngineError> {
        let logical = self.runtime.plan(self.script.logical(&self.inputs()?))?;
        let doubts = &mut self.doubts;
        match logical {
            Ok(logical) if !self.script.describes() => {
                doubts.used = UsedColumns::from_plan(logical.query());
                doubts.uses_tags = self.script.text_values.uses().needs_all_values;
                doubts.is_look = is_look(logical.query());
                doubts.is_for_terminal = self.task.details.all::<TerminalResult>().next().is_some();
            }
            Err(error) if is_wrong_name(&error, &self.tables) => {
                return Err(self.query_error(&error));
            }
            Ok(_) | Err(_) => {
                doubts.used = UsedColumns::default();
                doubts.doubts_all = true;
            }
        }
        Ok(())
    }

    /// Finds the splits of texts. A look reads its table from the start, and needs none.
    fn cut(&mut self) -> Result<(), EngineError> {
        if self.doubts.is_look {
            return Ok(());
        }
        for table in &mut self.tables {
            table.cut(
                self.tuning.split_bytes(table.bytes()),
                self.task.setting.cancel,
            )?;
        }
        Ok(())
    }

    fn inputs(&self) -> Result<PlanInputs, EngineError> {
        let task = self.task;
        let mut inputs = plan_inputs(&self.tables, self.tuning, &task.target, task.basis.now_ns)?;
        inputs.switches =
            Switches::for_query(self.runtime.query).map_err(|problem| SqlError::new(&problem))?;
        for table in &mut inputs.tables {
            table.may_guess = task.may_guess() && !self.doubts.limited.contains(&table.name);
        }
        Ok(inputs)
    }
}

/// Adds to a query's mistake why a column that it needs as a number or a date is text.
fn explained(mut error: EngineError, uses: &TextUses) -> EngineError {
    let doubt = uses.remarks.iter().find(|remark| {
        !matches!(
            remark.topic(),
            Topic::ReadAs | Topic::Blanks | Topic::MissingWord
        )
    });
    if let (EngineError::Parameter { detail, .. }, Some(doubt)) = (&mut error, doubt) {
        *detail = format!("{detail}\n{doubt}");
    }
    error
}

/// Adds to a query's mistake which columns are texts only because they are read as written.
fn with_written_columns(mut error: EngineError, tables: &[InspectedInput]) -> EngineError {
    if let EngineError::Parameter { detail, .. } = &mut error {
        for (name, guess) in tables.iter().flat_map(InspectedInput::written_columns) {
            let name = shown(&name);
            *detail = format!(
                "{detail}\n`{name}` is read as text, because {guess} would change it in the table: \
                 where the query needs its value, write `cast({name} as {guess})`"
            );
        }
    }
    error
}

pub(super) fn plan_inputs(
    tables: &[InspectedInput],
    tuning: Tuning,
    target: &Target,
    now_ns: i64,
) -> Result<PlanInputs, EngineError> {
    Ok(PlanInputs {
        now_ns,
        tuning,
        target: target.clone(),
        rewritten: None,
        subqueries: Vec::new(),
        switches: Switches::default(),
        samples: Samples::default(),
        tables: tables
            .iter()
            .map(InspectedInput::planned)
            .collect::<Result<_, _>>()?,
    })
}
