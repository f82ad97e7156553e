//! What queries and steps per input have in common: both plan stages, and run them as tasks.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use vivat_engine::{
    EngineError, PartReport, SpillSpace, StageEnd, StageSetting, StageTask, WholeFile,
};
use vivat_failpoint::point;
use vivat_shared::compat;
use vivat_shared::details::{DiscardedPlan, StageReads};
use vivat_shared::stage::{PlanBasis, PlanIdentity, PlanWork, ReplanReason, StageWork};
use vivat_store::Spills;

use crate::attempt::opener::Opener;
use crate::attempt::programs::BuiltProgram;
use crate::attempt::{Attempt, Fault};
use crate::datasets::Served;
use crate::outputs::part::StagedPart;

/// Returns the time and the cluster of the kept stages, or else as they are now.
pub(super) fn plan_basis(attempt: &Attempt<'_>, work: &PlanWork) -> PlanBasis {
    if let Some(kept) = work.basis
        && !outgrows_kept_stages(attempt)
    {
        return kept;
    }
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    PlanBasis {
        now_ns: now.map_or(0, |now| now.as_nanos().try_into().unwrap_or(i64::MAX)),
        slots: work.slots,
        slot_bytes: attempt.memory_bytes() as u64,
    }
}

/// Returns the outputs of the step's surveys, see [`vivat_engine::PlanTask::surveys`].
pub(super) fn survey_outputs(
    attempt: &Attempt<'_>,
    work: &PlanWork,
) -> Result<BTreeMap<u64, Vec<WholeFile>>, Fault> {
    let opener = Opener::new(attempt);
    let mut surveys = BTreeMap::new();
    for (key, dataset) in &work.surveys {
        let parts = opener
            .parts(*dataset, "output of a survey")?
            .into_iter()
            .map(|file| WholeFile {
                file,
                opener: opener.clone(),
                result: None,
            });
        surveys.insert(*key, parts.collect());
    }
    Ok(surveys)
}

/// Returns what a program needs in its plan, and in each task.
pub(super) fn stage_setting<'t>(
    attempt: &'t Attempt<'_>,
    program: &'t BuiltProgram,
    scratch: &'t Path,
) -> StageSetting<'t> {
    StageSetting {
        format: attempt.step.format(attempt.spec.format),
        parameters: &program.parameters,
        scratch,
        memory_bytes: attempt.memory_bytes(),
        skipped_max: attempt.spec.skipped_max,
        cancel: &attempt.grant.cancel,
    }
}

/// Returns what tells a plan from others, so that masters can keep its finished stages.
pub(super) fn plan_identity(
    keys: Vec<u64>,
    is_survey: bool,
    basis: PlanBasis,
) -> Option<PlanIdentity> {
    // Masters refuse a survey without a key. Without its identity, it would write the result.
    (is_survey || !keys.is_empty()).then_some(PlanIdentity {
        keys,
        is_survey,
        basis,
    })
}

/// Returns why the earlier plans of the step were discarded. What they have found out about the
/// inputs also holds for a retry, which would otherwise plan other stages than the kept ones.
pub(super) fn replan_reasons(attempt: &Attempt<'_>, work: &PlanWork) -> Vec<ReplanReason> {
    let mut reasons: Vec<ReplanReason> = plans_before_retry(attempt)
        .map(|plan| plan.replan_reason())
        .filter(|reason| {
            matches!(
                reason,
                ReplanReason::WrongTypes { .. } | ReplanReason::WrongGuess
            )
        })
        .collect();
    reasons.reverse();
    reasons.extend(compat::replan_reasons(
        &work.reasons,
        &attempt.grant.details,
        attempt.grant.retries,
        attempt.id.task.round.step,
    ));
    reasons
}

/// Returns the plans of the step that were discarded before the latest retry, the newest first.
fn plans_before_retry(attempt: &Attempt<'_>) -> impl Iterator<Item = DiscardedPlan> {
    let step = u32::from(attempt.id.task.round.step);
    attempt
        .grant
        .details
        .all::<DiscardedPlan>()
        .filter(move |plan| plan.step == step && plan.retries < attempt.grant.retries)
}

/// Returns true for the first plan of a retry, if the kept stages are those of a plan after several
/// shortages of memory. The retry may have more memory, so it does not divide its work as they do.
fn outgrows_kept_stages(attempt: &Attempt<'_>) -> bool {
    let mut discarded = attempt.grant.details.all::<DiscardedPlan>();
    let shortages = plans_before_retry(attempt).filter(|plan| {
        plan.retries + 1 == attempt.grant.retries && plan.replan_reason().is_shortage()
    });
    discarded.all(|plan| plan.retries < attempt.grant.retries) && shortages.count() > 1
}

/// Runs a task of a query's engine: of a stage, or of a survey. `run` is the program's function.
pub(super) fn run_stage_task(
    attempt: &Attempt<'_>,
    work: &StageWork,
    (program, plan): (&BuiltProgram, &[u8]),
    part: &mut StagedPart<'_>,
    run: impl FnOnce(StageTask<'_>, &mut dyn Write) -> Result<StageEnd, EngineError>,
) -> Result<PartReport, Fault> {
    let opener = Opener::new(attempt);
    let mut written = BTreeMap::new();
    for (stage, dataset) in &work.written {
        let display = format!("output of stage {}", u64::from(*stage) + 1);
        written.insert(*stage, opener.parts(*dataset, &display)?);
    }
    let scratch = attempt.scratch("a spill")?;
    let served = opener.served.clone();
    let spills = Spills::new(attempt.services.blocks.store().clone());
    let task = StageTask {
        setting: stage_setting(attempt, program, &scratch),
        plan,
        stage: work.stage,
        task: attempt.id.task.index,
        tasks: work.tasks,
        written,
        opener,
        spills: Arc::new(TaskSpills(Mutex::new(spills))),
        progress: attempt.grant.progress.clone(),
        compression: attempt.services.segment_compression,
    };

    match run(task, part).map_err(|error| task_fault(attempt, part, error))? {
        StageEnd::Done(report) => {
            point("stage-done").map_err(attempt.disk_fault("a stage"))?;
            tell_reads(attempt, &served);
            Ok(report)
        }
        StageEnd::Outdated(reason) => Err(Fault::Outdated(reason)),
    }
}

/// Converts the error of a task, which may come from its part or from its inputs.
pub(super) fn task_fault(
    attempt: &Attempt<'_>,
    part: &StagedPart<'_>,
    error: EngineError,
) -> Fault {
    if matches!(error, EngineError::Output { .. }) {
        part.fault(error)
    } else {
        stage_fault(attempt, error)
    }
}

/// Converts an error of a program that reads datasets. The next attempt asks again where their
/// blocks are, because they may have moved.
pub(super) fn stage_fault(attempt: &Attempt<'_>, error: EngineError) -> Fault {
    attempt.services.block_lists.forget(&[attempt.id.job()]);
    attempt.engine_fault(error)
}

fn tell_reads(attempt: &Attempt<'_>, served: &Served) {
    let round = attempt.id.task.round;
    if let bytes @ 1.. = served.local() + served.remote() {
        attempt.grant.tell(&StageReads {
            stage: StageReads::stage_key(round.step, round.round),
            bytes,
            requests: served.requests(),
        });
    }
}

#[derive(Debug)]
struct TaskSpills(Mutex<Spills>);

impl SpillSpace for TaskSpills {
    fn resize(&self, bytes: u64) -> Option<u64> {
        self.0.lock().resize(bytes).ok()
    }
}
