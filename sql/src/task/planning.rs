//! The plan attempt of a query.

use datafusion::arrow::datatypes::Schema;
use datafusion::common::DataFusionError;
use vivat_engine::{EngineError, PlanReport, PlanTask, Target, WholeInput};
use vivat_shared::attempt::counters::MAP_INPUT_BYTES;
use vivat_shared::details::{AbsentColumn, Details, Observations, TerminalResult, WidenedColumn};
use vivat_shared::table_output::Operation;
use vivat_shared::table_remark::{TableRemark, Topic};

use super::doubts::{Doubts, is_wrong_name};
use super::load::{LoadPlan, try_logical};
use super::stored_plan::StoredPlan;
use super::survey::{Surveyor, Unplanned};
use crate::choices::{Samples, Switches};
use crate::delta;
use crate::dialect::syntax::{SqlError, TARGET, with_empty_input};
use crate::dialect::text_values::TextUses;
use crate::differences::forget_notes;
use crate::errors::unknown_column;
use crate::lineage::passed_on;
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
    for table in wanted.tables {
        let settings = script
            .settings(&table.0)
            .map_err(|problem| SqlError::new(&problem))?;
        let inspection = runtime.inspection(task.threads);
        tables.push(InspectedInput::new(
            table,
            settings,
            &mut versions,
            inspection,
        )?);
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
    planner.doubts.doubts_all |= script.counts_bad_records();
    planner.check_headers_of_lists()?;
    let absent_keys = planner.check_source()?;
    if task.target.definition.is_some() && planner.tables.iter().any(InspectedInput::is_text) {
        let guessed = planner.inputs()?;
        declare_types(script, &mut planner.tables, &guessed, runtime)?;
    }
    let lacking = script
        .merges()
        .then(|| LackingFiles::from_samples(&planner.tables));
    let (plan_inputs, stages) = planner.plan(wanted.parts)?;
    if let Some(lacking) = &lacking {
        planner.check_query_of_merge(lacking)?;
    }
    let mut report = planner.report(plan_inputs, &stages)?;
    report.details.extend(versions.chosen);
    if let Some(load) = planner.load()? {
        report.details.merge(&absent_keys);
        report.details.extend(load.widened_columns()?);
        report.source = Some(load.report()?);
    }
    Ok((report, stages))
}

/// Reads the newest version, also in a later plan: no commit could build on an older one.
fn open_rewritten(
    script: &Script,
    log: WholeInput,
    task: &PlanTask<'_>,
    runtime: &TaskRuntime<'_>,
) -> Result<RewrittenTable, EngineError> {
    let settings = script
        .settings(TARGET)
        .map_err(|problem| SqlError::new(&problem))?;
    let inspection = runtime.inspection(task.threads);
    let table = InspectedInput::new(
        (TARGET.to_owned(), log),
        settings,
        &mut Versions::default(),
        inspection,
    )?;
    RewrittenTable::new(table.planned()?, task.basis.slot_bytes)
        .ok_or_else(|| SqlError::new("the output is no Delta table").into())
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
    rewritten: Option<RewrittenTable>,
}

impl Planner<'_> {
    /// Each turn but the last adds a doubt or makes columns certain, so the loop ends.
    fn plan(&mut self, parts: Parts) -> Result<(PlanInputs, Stages), Unplanned> {
        loop {
            // Other types may lead to uses of further columns by value.
            if self.read_doubted_columns()? {
                continue;
            }
            check_skipped_total(&self.tables)?;
            self.cut()?;
            let has_retyped = self.retype_lists()?;
            if self.check_blanks_of_lists()? && !self.doubts.doubts_all {
                // No scan looks for blanks, so the plan must see all values.
                self.doubts.doubts_all = true;
                continue;
            }
            forget_notes();

            let inputs = PlanInputs {
                rewritten: self.rewritten.clone(),
                subqueries: self.subqueries(has_retyped)?,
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
    fn subqueries(&self, has_retyped: bool) -> Result<Vec<Vec<u8>>, EngineError> {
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
                if has_retyped {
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

    /// Lets `delete` and a merge read as texts the lists that they match with texts. Returns true
    /// if it has changed a type. Each turn but the last makes a text of one more column.
    fn retype_lists(&mut self) -> Result<bool, EngineError> {
        if self.script.operation() != Some(Operation::Delete) && !self.script.merges() {
            return Ok(false);
        }
        let mut has_changed = false;
        while let Some(logical) = self.logical()?
            && strict::read_lists_as_texts(logical.query(), &mut self.tables)
                .map_err(|error| self.runtime.error(&error))?
        {
            has_changed = true;
        }
        Ok(has_changed)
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

    /// Returns true if a removal reads a list as texts, and the known values have no blanks.
    fn check_blanks_of_lists(&self) -> Result<bool, EngineError> {
        if (self.script.merges() || self.script.operation() == Some(Operation::Delete))
            && let Some(logical) = self.logical()?
        {
            let mut keys = self.target_columns()?.fields().to_vec();
            keys.retain(|field| self.script.merges_on(field.name()));
            return strict::check_blanks_of_lists(
                logical.query(),
                &Schema::new(keys),
                &self.tables,
            )
            .map_err(|error| self.runtime.error(&error));
        }
        Ok(false)
    }

    /// The query of a merge chooses the rows that go, so it is read like the condition of `delete`.
    fn check_query_of_merge(&self, lacking: &LackingFiles) -> Result<(), EngineError> {
        // A load without new files has no tables.
        let Some(logical) = self.logical()? else {
            return Ok(());
        };
        lacking.check(logical.query(), &self.target_columns()?)?;
        strict::check(logical.query()).map_err(|error| self.runtime.error(&error))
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
            for WidenedColumn { name, file, change } in load.widened_columns()? {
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

    fn report(&self, plan_inputs: PlanInputs, stages: &Stages) -> Result<PlanReport, EngineError> {
        let mut observed = Observations::default();
        for table in &self.tables {
            observed.merge(&table.observations(self.doubts.is_look));
        }
        if let Some(removal) = &stages.removal
            && let Some(old) = &removal.old
        {
            observed.count(&[(MAP_INPUT_BYTES.to_owned(), old.read_bytes())].into());
        }
        let details = &mut observed.details;
        details.extend(self.script.text_values.uses().remarks);
        // The optimizer has computed the constants.
        details.extend(stages.suspects.remarks());
        if self
            .tables
            .iter()
            .any(|table| self.doubts.stays_unchecked(table))
        {
            details.add(&TableRemark::new(Topic::FirstRecords, "", ["", ""]));
        }

        if let Some(stages) = &stages.merge {
            details.extend(stages.merge.unstored.iter().cloned());
        } else if let Some(table) = &stages.table {
            details.extend(table.absent_columns().map(|field| AbsentColumn {
                name: field.name().clone(),
            }));
        }
        if let Some(table) = &stages.table {
            let is_guessed = plan_inputs.target.definition.is_none()
                && self
                    .tables
                    .iter()
                    .any(|table| table.is_text() && table.bytes() > 0);
            details.merge(&table.details(is_guessed));
        }

        let digest = stages.digest();
        Ok(PlanReport {
            stages: stages.specs(),
            operators: stages.operators(),
            keys: stages.keys(&plan_inputs),
            is_survey: false,
            source: None,
            plan: StoredPlan {
                plan_inputs,
                digest,
            }
            .encode()?,
            counters: observed.counters,
            details: observed.details,
        })
    }
}

/// Gives the columns of texts the types of the Delta table into which the query passes them on.
fn declare_types(
    script: &Script,
    tables: &mut [InspectedInput],
    guessed: &PlanInputs,
    runtime: &TaskRuntime<'_>,
) -> Result<(), EngineError> {
    let Some(definition) = &guessed.target.definition else {
        return Ok(());
    };
    let columns =
        delta::write::columns(definition).map_err(|error| runtime.error(&error.into()))?;
    let logical = runtime.plan(script.logical(guessed))?;
    let passed_on = logical.map(|logical| passed_on(logical.query(), &columns));
    for table in tables {
        let declared = match &passed_on {
            Ok(all) => all
                .iter()
                .filter(|(input, _)| input == table.name())
                .map(|(_, field)| field.clone())
                .collect(),
            // The guesses may be what is wrong with the query, so the names must tell.
            Err(_) => columns
                .fields()
                .iter()
                // A remembered notation must stay, or `1.200` could be parsed as 1.2.
                .filter(|field| {
                    !(table.is_source() && table.has_tags(&Selection::from_names([field.name()])))
                })
                .map(|field| (**field).clone())
                .collect(),
        };
        table.declare(declared);
    }
    Ok(())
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
