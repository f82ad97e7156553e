//! Plans a query: lists its tables, lets the program plan the stages, and prepares the output.

use vivat_engine::{PlanReport, PlanTask, Target};
use vivat_failpoint::point;
use vivat_files::output::Prepared;
use vivat_files::output::delta::Load;
use vivat_shared::attempt::counters::{MAP_CPU_US, MAP_INPUT_BYTES};
use vivat_shared::attempt::{Outcome, PlanFindings};
use vivat_shared::compat;
use vivat_shared::details::{Details, StageReads, SurveyOutline};
use vivat_shared::stage::{PlanWork, StagedPlan};
use vivat_shared::table_output::TableOutput;

use super::deleted_keys::remembered_keys;
use super::load::{choose_files, first_target, list_rewritten_table, note_plan, own_inputs};
use super::plan_progress::report_progress;
use super::staged_program;
use crate::attempt::times::Times;
use crate::attempt::{Attempt, Fault};
use crate::inputs::fingerprint::input_fingerprint;
use crate::inputs::listing::{Listed, all_files, list_earlier_output, list_inputs};
use crate::inputs::whole::whole_input;
use crate::outputs::dataset::store_broadcast;
use crate::outputs::delta::{begin_load, inspect_table, reads_no_input};
use crate::outputs::place::prepare_output;
use crate::steps::absences::Absences;
use crate::steps::stages::{
    plan_basis, plan_identity, replan_reasons, stage_fault, stage_setting, survey_outputs,
};

/// Plans the stages, and stores the plan for their tasks.
pub(crate) fn run(attempt: &Attempt<'_>, work: &PlanWork) -> Result<Outcome, Fault> {
    let times = Times::start(attempt.services.dir.threads());
    let program = attempt.program()?;
    // An input may be the table itself, and must not be older than what the job replaces.
    let mut load = inspect_table(attempt)?;
    let (listed, target) = list_tables(attempt, work, load.as_mut())?;
    let files = all_files(
        attempt,
        listed.iter().flat_map(|input| input.files.iter().cloned()),
    );
    let of_job = work.previous.is_none().then_some(files.as_slice());
    let fingerprint = input_fingerprint(attempt, &work.datasets, of_job);
    // A query that cannot be planned leaves nothing in a Delta table, so that is begun last.
    if TableOutput::from_spec(attempt.spec).is_none() {
        load = None;
    }
    let mut prepared = match load {
        Some(_) => Prepared::default(),
        None => prepare_output(attempt)?,
    };
    let own_inputs = own_inputs(attempt, &listed);
    let mut inputs: Vec<_> = listed
        .into_iter()
        .map(|input| whole_input(attempt, input))
        .collect::<Result<_, _>>()?;
    report_progress(&attempt.grant.status, &mut inputs);

    let scratch = attempt.scratch("a plan")?;
    let basis = plan_basis(attempt, work);
    let report = staged_program(&program)?.plan(PlanTask {
        setting: stage_setting(attempt, &program, &scratch),
        inputs,
        split_bytes: attempt.spec.split_bytes,
        basis,
        threads: attempt.plan_threads(),
        reasons: &replan_reasons(attempt, work),
        details: &job_details(attempt, work),
        target,
        surveys: survey_outputs(attempt, work)?,
        may_survey: work.may_survey,
    });
    let report = report.map_err(|error| stage_fault(attempt, error))?;

    if let Some(load) = &mut load {
        note_plan(attempt, load, &own_inputs, &report)?;
    }
    match load {
        Some(load) if report.is_survey => load
            .postpone()
            .map_err(|cause| attempt.unless_stopped(cause))?,
        Some(load) => prepared = begin_load(attempt, load)?,
        None => {}
    }
    point("plan-done").map_err(attempt.disk_fault("a plan"))?;

    tell_plan(attempt, &report);
    let mut counters = report.counters;
    times.count_cpu(&mut counters, MAP_CPU_US);
    // The listing of a Delta table has only its log.
    let listed_bytes: u64 = files.iter().map(|planned| planned.file.bytes).sum();
    let input_bytes = listed_bytes.max(counters.get(MAP_INPUT_BYTES).copied().unwrap_or(0));
    Ok(Outcome::Staged(Box::new(StagedPlan {
        stages: report.stages,
        operators: report.operators,
        identity: plan_identity(report.keys, report.is_survey, basis),
        plan: store_broadcast(attempt, (work.output, 0), report.plan)?,
        input_bytes,
        counters,
        replaces: prepared.replaces,
        findings: PlanFindings {
            fingerprint,
            staging_is_new: prepared.staging_is_new,
            ..PlanFindings::default()
        },
    })))
}

/// Returns the files that a plan reads, and what it knows of the Delta table that it writes.
fn list_tables(
    attempt: &Attempt<'_>,
    work: &PlanWork,
    load: Option<&mut Load>,
) -> Result<(Vec<Listed>, Target), Fault> {
    let mut listed = match work.previous {
        None if reads_no_input(attempt.step) => Vec::new(),
        None => list_inputs(attempt, attempt.step, &work.datasets)?,
        Some(written) => vec![list_earlier_output(attempt, written)?],
    };
    let mut absences = Absences::from_output(attempt);
    absences.add_inputs(&listed);
    absences.report(attempt)?;

    let is_last = usize::from(attempt.id.task.round.step) + 1 == attempt.spec.steps.len();
    let mut target = first_target(attempt);
    if is_last
        && target.files.is_none()
        && let Some(load) = load
    {
        choose_files(attempt, load, &mut listed)?;
        target = load.target();
        target.deleted_keys = remembered_keys(attempt, load)?;
        listed.extend(list_rewritten_table(attempt, &target)?);
    }
    Ok((listed, target))
}

fn tell_plan(attempt: &Attempt<'_>, report: &PlanReport) {
    attempt.grant.tell_all(&report.details);
    if report.is_survey {
        let round = attempt.id.task.round;
        attempt.grant.tell(&SurveyOutline {
            stage: StageReads::stage_key(round.step, round.round),
            operators: report.operators.concat(),
        });
    }
}

/// Returns the job's details, also from an older leader.
fn job_details(attempt: &Attempt<'_>, work: &PlanWork) -> Details {
    let mut details = attempt.grant.details.clone();
    details.extend(compat::versions_from_texts(&work.reasons));
    details
}
