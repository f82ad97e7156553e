//! The plan attempt of a query, and the plan that it stores.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use datafusion::common::{DataFusionError, Result, SchemaError};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use serde::{Deserialize, Serialize};
use vivat_engine::{EngineError, PlanReport, PlanTask, Target, WholeInput};
use vivat_shared::details::Observations;
use vivat_shared::stage::ReplanReason;
use vivat_shared::table_remark::Topic;

use crate::delta;
use crate::errors::failed;
use crate::lineage::passed_on;
use crate::plan::script::{PlanInputs, Script};
use crate::plan::text_values::TextUses;
use crate::plan::tuning::{PlanContext, Tuning};
use crate::sink::Unwritable;
use crate::source::{InspectedInput, Inspection, Scan, Versions};
use crate::sql::SqlError;
use crate::stages::{Parts, Stages};
use crate::task::runtime::TaskRuntime;

/// A stored plan begins with this. Other versions may plan otherwise, or encode batches otherwise.
pub(crate) const PLANNER: [&str; 2] = [env!("CARGO_PKG_VERSION"), datafusion::DATAFUSION_VERSION];

/// What every task gets.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct StoredPlan {
    pub(crate) plan_inputs: PlanInputs,
    /// See [`Stages::digest`].
    pub(crate) digest: u64,
}

impl StoredPlan {
    fn encode(&self) -> Result<Vec<u8>, EngineError> {
        let samples: Vec<_> = self
            .plan_inputs
            .tables
            .iter()
            .map(|table| (table.samples(), table.may_guess))
            .collect();
        let bytes = postcard::to_stdvec(&(PLANNER, self, samples)).map_err(std::io::Error::other);
        bytes
            .and_then(|bytes| zstd::encode_all(bytes.as_slice(), 1))
            .map_err(|error| failed(format!("the plan cannot be stored: {error}")))
    }

    /// Returns `None` if another version has stored it.
    pub(crate) fn decode(packed: &[u8]) -> Option<Self> {
        let bytes = zstd::decode_all(packed).ok()?;
        let (planner, rest) = postcard::take_from_bytes::<[&str; 2]>(&bytes).ok()?;
        if planner != PLANNER {
            return None;
        }
        let (mut stored, samples): (Self, Vec<_>) = postcard::from_bytes(rest).ok()?;
        for (table, (samples, may_guess)) in stored.plan_inputs.tables.iter_mut().zip(samples) {
            table.set_samples(samples);
            table.may_guess = may_guess;
        }
        Some(stored)
    }
}

/// What the step's parameters ask of a plan.
pub(crate) struct PlanRequest {
    /// The inputs, with their names as tables.
    pub(crate) tables: Vec<(String, WholeInput)>,
    pub(crate) partitions: Option<u32>,
    pub(crate) parts: Parts,
}

/// Plans a query. Also returns the stages, which the tasks of this worker need not plan again.
pub(crate) fn plan(
    script: &Script,
    wanted: PlanRequest,
    task: &PlanTask<'_>,
    runtime: &TaskRuntime<'_>,
) -> Result<(PlanReport, Stages), EngineError> {
    let inspection = Inspection {
        runtime: &runtime.tokio,
        threads: task.threads,
        cancel: task.setting.cancel,
    };
    let mut versions = Versions::from_details(task.details);
    let sample = |table: (String, WholeInput)| {
        let settings = script
            .settings(&table.0)
            .map_err(|problem| SqlError::new(&problem))?;
        InspectedInput::sample(table, settings, &mut versions, inspection)
    };
    let mut tables = wanted
        .tables
        .into_iter()
        .map(sample)
        .collect::<Result<Vec<_>, _>>()?;
    let tuning = Tuning::new(PlanContext {
        input_bytes: tables.iter().map(InspectedInput::bytes).sum(),
        split_bytes: task.split_bytes,
        memory_bytes: task.basis.slot_bytes,
        slots: task.basis.slots,
        partitions: wanted.partitions,
        reasons: task.reasons,
    });
    let is_doubted = task
        .reasons
        .iter()
        .any(|reason| matches!(reason, ReplanReason::WrongTypes(_)));
    let plan_inputs = |tables: &[InspectedInput]| {
        let now_ns = task.basis.now_ns;
        plan_inputs(tables, tuning, &task.target).map(|inputs| PlanInputs { now_ns, ..inputs })
    };
    if task.target.files.is_some_and(|files| files.new == 0) {
        tables.clear();
    }
    if task.target.definition.is_some() && tables.iter().any(InspectedInput::is_text) {
        let guessed = plan_inputs(&tables)?;
        declare_types(script, &mut tables, &guessed, runtime)?;
    }
    let is_trusted = tables.iter().all(InspectedInput::is_complete)
        || may_trust_samples(script, &tables, &plan_inputs(&tables)?, runtime)?;
    let mut needs_all = !is_trusted || is_doubted;
    for table in &mut tables {
        table.cut(tuning.split_bytes(table.bytes()), inspection)?;
    }
    loop {
        let needs_values = script.text_values.uses().needs_all_values;
        for table in &mut tables {
            let is_needed = needs_all || needs_values && table.has_tags();
            if is_needed || table.is_undecided() || tuning.is_small(table.bytes()) {
                table.complete(inspection)?;
            }
        }
        let mut plan_inputs = plan_inputs(&tables)?;
        for table in &mut plan_inputs.tables {
            table.may_guess = !needs_all && !task.reasons.contains(&ReplanReason::WrongGuess);
        }
        let planned = runtime.plan(Stages::plan(script, &plan_inputs, wanted.parts))?;
        let is_certain = tables.iter().all(InspectedInput::is_complete);
        // A table that was read to its end may have new tags, and so lead to uses of others.
        let uses = script.text_values.uses();
        let is_guess = uses.needs_all_values
            && tables
                .iter()
                .any(|table| table.has_tags() && !table.is_complete());
        match planned {
            Ok(stages) if is_certain || !is_guess && !stops_early(stages.whole(), false) => {
                let mut report = report(&tables, plan_inputs, &stages, &uses)?;
                report.details.extend(versions.chosen);
                return Ok((report, stages));
            }
            Err(error) if Unwritable::behind(&error).is_some() => return Err(runtime.error(&error)),
            Err(error) if is_certain => return Err(explained(runtime.error(&error), &uses)),
            Ok(_) | Err(_) => needs_all = true,
        }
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
) -> Result<PlanInputs, EngineError> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    Ok(PlanInputs {
        now_ns: now.map_or(0, |now| now.as_nanos().try_into().unwrap_or(i64::MAX)),
        tuning,
        target: target.clone(),
        tables: tables
            .iter()
            .map(InspectedInput::planned)
            .collect::<Result<_, _>>()?,
    })
}

fn report(
    tables: &[InspectedInput],
    plan_inputs: PlanInputs,
    stages: &Stages,
    uses: &TextUses,
) -> Result<PlanReport, EngineError> {
    let mut observed = Observations::default();
    for table in tables {
        observed.merge(&table.observations());
    }
    observed.details.extend(uses.remarks.iter().cloned());

    if let Some(table) = &stages.table {
        let is_guessed = plan_inputs.target.definition.is_none()
            && tables
                .iter()
                .any(|table| table.is_text() && table.bytes() > 0);
        observed.details.merge(&table.details(is_guessed));
    }

    let digest = stages.digest();
    Ok(PlanReport {
        stages: stages.specs(),
        operators: stages.operators(),
        keys: stages.keys(&plan_inputs),
        is_survey: false,
        plan: StoredPlan {
            plan_inputs,
            digest,
        }
        .encode()?,
        counters: observed.counters,
        details: observed.details,
    })
}

/// Returns false if the query needs the types of all values before it runs. Reports a wrong name
/// before more than the samples is read.
fn may_trust_samples(
    script: &Script,
    tables: &[InspectedInput],
    sampled: &PlanInputs,
    runtime: &TaskRuntime<'_>,
) -> Result<bool, EngineError> {
    match runtime.plan(script.logical(sampled))? {
        Ok(_) => Ok(!script.describes()),
        Err(error) if is_wrong_name(&error, tables.iter().all(InspectedInput::has_all_columns)) => {
            Err(runtime.error(&error))
        }
        Err(_) => Ok(false),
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

/// Returns true if a limit may end a scan before it has checked the types of a sample.
fn stops_early(plan: &Arc<dyn ExecutionPlan>, is_limited: bool) -> bool {
    let reads_all = plan.is::<SortExec>() || plan.is::<AggregateExec>();
    let is_limited = !reads_all && (is_limited || plan.fetch().is_some());
    match Scan::from_plan(plan).and_then(Scan::table) {
        Some(table) => is_limited && !table.is_complete,
        None => plan
            .children()
            .iter()
            .any(|child| stops_early(child, is_limited)),
    }
}
