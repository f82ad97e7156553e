//! Plans the stages of a step, and runs their tasks.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use vivat_engine::{
    EngineError, PlanReport, PlanTask, ReduceReport, SURVEY_MARK, SpillSpace, StageEnd,
    StageSetting, StageTask, StagedProgram, Target, WholeFile,
};
use vivat_failpoint::point;
use vivat_files::output::delta::Load;
use vivat_shared::attempt::counters::{MAP_CPU_US, MAP_INPUT_BYTES};
use vivat_shared::attempt::{Outcome, PlanFindings};
use vivat_shared::cause::FailureCause;
use vivat_shared::details::{Details, DiscardedPlan, StageReads, SurveyOutline};
use vivat_shared::stage::{PlanBasis, PlanIdentity, PlanWork, ReplanReason, StageWork, StagedPlan};
use vivat_shared::table_output::TableOutput;
use vivat_shared::{compat, task_settings::is_map_only};
use vivat_store::Spills;

use super::inputs::{LeftOut, Listed, all_files};
use super::output::unless_stopped;
use super::programs::BuiltProgram;
use super::times::Times;
use super::work::{fault_of, step};
use super::{Fault, Runner, SlotContext};
use crate::datasets::Served;
use crate::held::Grant;

impl Runner {
    pub(super) fn plan_stages(
        &self,
        grant: &Arc<Grant>,
        work: &PlanWork,
        slot: &SlotContext,
    ) -> Result<Outcome, Fault> {
        if is_map_only(step(grant)?) {
            return self.plan_map_only(grant, work, slot);
        }
        let (times, program) = (Times::start(self.dir.threads()), self.program(grant)?);
        // An input may be the table itself, and must not be older than what the job replaces.
        let mut load = self.inspect_table(grant)?;
        let (listed, target) = self.list_tables(grant, work, load.as_mut())?;
        let files = all_files(grant, listed.iter().flat_map(|it| it.files.iter().cloned()));
        let of_job = work.previous.is_none().then_some(files.as_slice());
        let fingerprint = self.fingerprint(grant, &work.datasets, of_job);
        // A query that cannot be planned leaves nothing in a Delta table, so that is begun last.
        let mut load = load.filter(|_| TableOutput::from_spec(&grant.spec).is_some());
        let prepared = load.is_none().then(|| self.prepare_output(grant));
        let mut prepared = prepared.transpose()?.unwrap_or_default();
        let mut inputs: Vec<_> = listed
            .into_iter()
            .map(|input| self.whole_input(grant, input))
            .collect::<Result<_, _>>()?;
        super::plan_progress::report(&grant.status, &mut inputs);
        let scratch = self.dir.slot_scratch(slot.cell);
        let scratch = scratch.map_err(self.storage("a plan"))?;
        let basis = self.basis(grant, work);
        let report = staged(&program)?.plan(PlanTask {
            setting: self.setting(grant, &program, &scratch)?,
            inputs,
            split_bytes: grant.spec.split_bytes,
            basis,
            threads: self.threads_of_plan(),
            reasons: &reasons(grant, work),
            details: &details(grant, work),
            target,
            surveys: self.surveys(grant, work)?,
            may_survey: work.may_survey,
        });
        let report = report.map_err(|error| self.stage_fault(grant, error))?;
        if let Some((load, source)) = load.as_mut().zip(report.source.as_ref()) {
            let learned = load.files.learn(source);
            learned.map_err(|error| fault_of(grant, error))?;
        }
        match load {
            Some(load) if report.is_survey => load
                .postpone()
                .map_err(|cause| unless_stopped(grant, cause))?,
            Some(load) => prepared = self.begin_load(grant, load)?,
            None => {}
        }
        point("plan-done").map_err(self.storage("a plan"))?;
        tell_plan(grant, &report);
        let mut counters = report.counters;
        times.count_cpu(&mut counters, MAP_CPU_US);
        // The listing of a Delta table has only its log.
        let listed_bytes: u64 = files.iter().map(|planned| planned.file.bytes).sum();
        let input_bytes = listed_bytes.max(counters.get(MAP_INPUT_BYTES).copied().unwrap_or(0));
        Ok(Outcome::Staged(Box::new(StagedPlan {
            stages: report.stages,
            operators: report.operators,
            identity: identity(report.keys, report.is_survey, basis),
            plan: self.store_broadcast(grant, (work.output, 0), report.plan)?,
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
        &self,
        grant: &Arc<Grant>,
        work: &PlanWork,
        load: Option<&mut Load>,
    ) -> Result<(Vec<Listed>, Target), Fault> {
        let mut listed = match work.previous {
            None if super::rewritten::reads_no_input(step(grant)?) => Vec::new(),
            None => self.each_input(grant, step(grant)?, &work.datasets)?,
            Some(written) => vec![self.earlier_output(grant, written)?],
        };
        LeftOut::sum(&listed).tell_hidden(grant);

        let is_last = usize::from(grant.attempt.task.round.step) + 1 == grant.spec.steps.len();
        let mut target = super::table_output::first_target(grant);
        if let Some(load) = load.filter(|_| is_last) {
            self.keep_new_files(grant, load, &mut listed)?;
            target = load.target();
            listed.extend(self.rewritten_table(grant, &target)?);
        }
        Ok((listed, target))
    }

    /// Returns the time and the cluster of the kept stages, or else as they are now.
    pub(super) fn basis(&self, grant: &Grant, work: &PlanWork) -> PlanBasis {
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let kept = work.basis.filter(|_| !outgrows_kept_stages(grant));
        kept.unwrap_or(PlanBasis {
            now_ns: now.map_or(0, |now| now.as_nanos().try_into().unwrap_or(i64::MAX)),
            slots: work.slots,
            slot_bytes: self.memory_bytes(grant) as u64,
        })
    }

    /// See [`PlanTask::surveys`].
    pub(super) fn surveys(
        &self,
        grant: &Arc<Grant>,
        work: &PlanWork,
    ) -> Result<BTreeMap<u64, Vec<WholeFile>>, Fault> {
        let (opener, mut surveys) = (self.opener(grant), BTreeMap::new());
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

    /// Runs the program. Returns an error of the output to the caller, who knows what it means.
    pub(super) fn stage_into(
        &self,
        output: &mut dyn Write,
        grant: &Arc<Grant>,
        work: &StageWork,
        slot: &SlotContext,
    ) -> Result<Result<ReduceReport, EngineError>, Fault> {
        let program = self.program(grant)?;
        let given = self.given(grant, &work.plan)?;
        if is_map_only(step(grant)?) && !given.broadcast.starts_with(SURVEY_MARK) {
            return self.map_only_into(output, grant, work, &given, slot);
        }
        let (opener, mut written) = (self.opener(grant), BTreeMap::new());
        for (stage, dataset) in &work.written {
            let display = format!("output of stage {}", u64::from(*stage) + 1);
            written.insert(*stage, opener.parts(*dataset, &display)?);
        }
        let scratch = self.dir.slot_scratch(slot.cell);
        let scratch = scratch.map_err(self.storage("a spill"))?;
        let served = opener.served.clone();
        let task = StageTask {
            setting: self.setting(grant, &program, &scratch)?,
            plan: &given.broadcast,
            stage: work.stage,
            task: grant.attempt.task.index,
            tasks: work.tasks,
            written,
            opener,
            spills: Arc::new(TaskSpills(Mutex::new(Spills::new(
                self.blocks.store().clone(),
            )))),
            progress: grant.progress.clone(),
            compression: self.segment_compression,
        };
        let ended = match program.executable.as_per_file() {
            Some(program) => program.survey_table(task, output),
            None => staged(&program)?.run(task, output),
        };
        match ended {
            Ok(StageEnd::Done(report)) => {
                point("stage-done").map_err(self.storage("a stage"))?;
                tell_reads(grant, &served);
                Ok(Ok(report))
            }
            Ok(StageEnd::Outdated(reason)) => Err(Fault::Outdated(reason)),
            Err(error @ EngineError::Output { .. }) => Ok(Err(error)),
            Err(error) => Err(self.stage_fault(grant, error)),
        }
    }

    /// The next attempt asks again where blocks are, because they may have moved.
    pub(super) fn stage_fault(&self, grant: &Grant, error: EngineError) -> Fault {
        self.block_lists.forget(&[grant.attempt.job()]);
        fault_of(grant, error)
    }

    pub(super) fn setting<'t>(
        &self,
        grant: &'t Grant,
        program: &'t BuiltProgram,
        scratch: &'t Path,
    ) -> Result<StageSetting<'t>, Fault> {
        Ok(StageSetting {
            format: step(grant)?.format(grant.spec.format),
            parameters: &program.parameters,
            scratch,
            memory_bytes: self.memory_bytes(grant),
            cancel: &grant.cancel,
        })
    }
}

pub(super) fn identity(keys: Vec<u64>, is_survey: bool, basis: PlanBasis) -> Option<PlanIdentity> {
    // Masters refuse a survey without a key. Without its identity, it would write the result.
    (is_survey || !keys.is_empty()).then_some(PlanIdentity {
        keys,
        is_survey,
        basis,
    })
}

fn tell_plan(grant: &Grant, report: &PlanReport) {
    grant.tell_all(&report.details);
    if report.is_survey {
        let round = grant.attempt.task.round;
        grant.tell(&SurveyOutline {
            stage: StageReads::stage_key(round.step, round.round),
            operators: report.operators.concat(),
        });
    }
}

fn tell_reads(grant: &Grant, served: &Served) {
    let round = grant.attempt.task.round;
    if let bytes @ 1.. = served.local() + served.remote() {
        grant.tell(&StageReads {
            stage: StageReads::stage_key(round.step, round.round),
            bytes,
            requests: served.requests(),
        });
    }
}

/// Returns why the earlier plans of the step were discarded. What they have found out about the
/// inputs also holds for a retry, which would otherwise plan other stages than the kept ones.
pub(super) fn reasons(grant: &Grant, work: &PlanWork) -> Vec<ReplanReason> {
    let mut reasons: Vec<ReplanReason> = plans_before_retry(grant)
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
        &grant.details,
        grant.retries,
        grant.attempt.task.round.step,
    ));
    reasons
}

/// Returns the plans of the step that were discarded before the latest retry, the newest first.
fn plans_before_retry(grant: &Grant) -> impl Iterator<Item = DiscardedPlan> {
    let step = u32::from(grant.attempt.task.round.step);
    grant
        .details
        .all::<DiscardedPlan>()
        .filter(move |plan| plan.step == step && plan.retries < grant.retries)
}

/// Returns true for the first plan of a retry, if the kept stages are those of a plan after several
/// shortages of memory. The retry may have more memory, so it does not divide its work as they do.
fn outgrows_kept_stages(grant: &Grant) -> bool {
    let mut discarded = grant.details.all::<DiscardedPlan>();
    let shortages = plans_before_retry(grant)
        .filter(|plan| plan.retries + 1 == grant.retries && plan.replan_reason().is_shortage());
    discarded.all(|plan| plan.retries < grant.retries) && shortages.count() > 1
}

/// Returns the job's details, also from an older leader.
fn details(grant: &Grant, work: &PlanWork) -> Details {
    let mut details = grant.details.clone();
    details.extend(compat::versions_from_texts(&work.reasons));
    details
}

fn staged(program: &BuiltProgram) -> Result<&dyn StagedProgram, FailureCause> {
    let detail = "a program without stages was built for a step that has them".to_owned();
    let staged = program.executable.as_staged();
    staged.ok_or(FailureCause::Internal { detail })
}

#[derive(Debug)]
struct TaskSpills(Mutex<Spills>);

impl SpillSpace for TaskSpills {
    fn resize(&self, bytes: u64) -> Option<u64> {
        self.0.lock().resize(bytes).ok()
    }
}
