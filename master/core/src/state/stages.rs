//! The stages that the plan of the current step has appended. Each runs as one round.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use vivat_shared::attempt::{Metric, Metrics, PartOutput, counters};
use vivat_shared::compat;
use vivat_shared::ids::{DatasetId, RoundId, TaskKind};
use vivat_shared::limits::OPERATORS_BYTES_MAX;
use vivat_shared::stage::{
    PlanIdentity, ReplanReason, StageOutline, StageSpec, StagedPlan, metrics,
};
use vivat_shared::view::{RELEASE_LABEL, RoundView};

use super::job::{Active, Job, StoredBroadcast};
use super::open_rounds::{EarlyStage, OpenRound};
use super::{State, Worker};
use crate::level::Level;

/// The stages of a step. They are empty if it has none, before its plan, and after its last stage.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Stages {
    /// They never change, but a new plan discards them (S14).
    pub planned: Arc<[StageSpec]>,
    /// The round of the first one. Rounds of discarded plans come before it.
    pub first_round: u32,
    /// The program's own plan.
    pub plan: StoredBroadcast,
    /// The outputs that the current stage or a later one reads, by stage.
    pub written: BTreeMap<u32, DatasetId>,
    /// The earlier plans of the step, in the old spelling of why they were discarded.
    pub reasons: Vec<String>,
    /// `None` if the stages cannot be kept. Snapshots have it in their list of added fields.
    #[serde(skip)]
    pub(crate) identity: Option<PlanIdentity>,
    #[serde(skip)]
    pub(crate) release: PlanRelease,
    /// The stages that run before their turn, in their order. Snapshots have this and the next
    /// field in their list of added fields.
    #[serde(skip)]
    pub(crate) early: Vec<EarlyStage>,
    /// The highest round that has begun early, or 0.
    #[serde(skip)]
    pub(crate) last_early_round: u32,
}

/// The release of the worker that made a query's plan. Workers of another release cannot run it.
///
/// This is a hint for the scheduler, and no part of the replicated state: it is needed amid an
/// upgrade, when the level may not allow a new field. `apply` never reads it. A leader that lost
/// it with a restart may choose another release, which costs one new plan.
#[derive(Debug, Clone, Default)]
pub(crate) struct PlanRelease(Option<String>);

impl PlanRelease {
    pub(crate) fn from_planner(worker: &Worker) -> Self {
        Self(worker.info.labels.get(RELEASE_LABEL).cloned())
    }

    /// Returns true unless the worker is known to have another release.
    pub(crate) fn admits(&self, worker: &Worker) -> bool {
        self.0.is_none() || self.0.as_ref() == worker.info.labels.get(RELEASE_LABEL)
    }
}

impl PartialEq for PlanRelease {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for PlanRelease {}

impl Stages {
    /// Returns true if a full disk has ended the early stages of this step.
    pub(crate) fn runs_in_order(&self) -> bool {
        self.reasons
            .contains(&compat::replan_text(&ReplanReason::EarlyStages))
    }

    /// Returns true if the only stage reads the inputs for the next plan.
    #[must_use]
    pub fn is_survey(&self) -> bool {
        self.identity
            .as_ref()
            .is_some_and(|identity| identity.is_survey)
    }

    /// Returns the stage that a round is, with its number.
    pub(crate) fn in_round(&self, round: RoundId) -> Option<(u32, &StageSpec)> {
        let number = round.round.checked_sub(self.first_round)?;
        Some((number, self.planned.get(number as usize)?))
    }

    /// Removes the early stage of this round.
    pub(crate) fn take_early(&mut self, round: RoundId) -> Option<EarlyStage> {
        let at = self
            .early
            .iter()
            .position(|stage| stage.round.id == round)?;
        Some(self.early.remove(at))
    }

    /// Returns the key under which a stage is kept.
    pub(crate) fn key(&self, stage: u32) -> Option<u64> {
        self.identity.as_ref()?.keys.get(stage as usize).copied()
    }

    /// Returns the datasets that only these stages read.
    pub(crate) fn owned(&self) -> impl Iterator<Item = DatasetId> {
        self.written.values().copied().chain(self.plan.dataset())
    }

    /// Returns the outputs that a stage reads.
    pub(crate) fn read_by(&self, stage: &StageSpec) -> BTreeMap<u32, DatasetId> {
        let inputs = stage.inputs.iter().map(|input| input.stage);
        let written = inputs.filter_map(|stage| Some((stage, *self.written.get(&stage)?)));
        written.collect()
    }
}

impl Active {
    /// Returns the stage that its current round is, with its number.
    #[must_use]
    pub fn stage(&self) -> Option<(u32, &StageSpec)> {
        self.stages.in_round(self.round().id)
    }

    /// Returns the figures of the finished tasks of the stage that an open round is.
    pub(crate) fn stage_metrics(&self, id: RoundId, level: Level) -> Option<Metrics> {
        let OpenRound {
            round, run_times, ..
        } = self.open_round(id)?;
        let (stage, _) = self.stages.in_round(id)?;
        let sum =
            |of: fn(&PartOutput) -> u64| round.outputs.iter().map(of).fold(0, u64::saturating_add);
        let mut counts = vec![
            (metrics::STAGE, u64::from(stage) + 1),
            (metrics::STAGES, self.stages.planned.len() as u64),
            (metrics::TASKS, round.outputs.len() as u64),
            (metrics::ROWS, sum(|part| part.records)),
            (metrics::BYTES, sum(|part| part.bytes)),
        ];
        counts.extend(self.stages.is_survey().then_some((metrics::SURVEY, 1)));

        if level >= Level::V0_4 {
            let counter = |name: &str| round.repeats.reduce_counters.get(name).copied();
            let ran_ms = run_times.sorted_ms(TaskKind::Reduce);
            // Of two tasks, the faster one is the median, so that skew shows.
            let median_ms = ran_ms.get(ran_ms.len().saturating_sub(1) / 2);
            let measured = [
                (metrics::ROWS_READ, counter(counters::REDUCE_INPUT_RECORDS)),
                (
                    metrics::SPILLED_BYTES,
                    counter(counters::REDUCE_SPILLED_BYTES),
                ),
                (
                    metrics::CPU_MS,
                    counter(counters::REDUCE_CPU_US).map(|us| us / 1_000),
                ),
                (metrics::MEDIAN_TASK_MS, median_ms.copied().map(u64::from)),
                (
                    metrics::LONGEST_TASK_MS,
                    ran_ms.last().copied().map(u64::from),
                ),
            ];
            counts.extend(
                measured
                    .into_iter()
                    .filter_map(|(name, count)| Some((name, count?))),
            );
        }
        let named = counts
            .into_iter()
            .map(|(name, count)| (name.to_owned(), Metric::from(count)));
        Some(named.collect())
    }

    /// Returns true if its current round is a stage that another one follows, or a survey.
    #[must_use]
    pub fn is_inner_stage(&self) -> bool {
        let planned = self.stages.planned.len();
        self.stage()
            .is_some_and(|(number, _)| number as usize + 1 < planned || self.stages.is_survey())
    }
}

impl Job {
    /// Keeps the outline of a plan whose first stage is the round `first`.
    pub(crate) fn keep_outline(&mut self, first: RoundId, plan: &StagedPlan) {
        let fits = plan.operators.iter().map(String::len).sum::<usize>() <= OPERATORS_BYTES_MAX;
        let mut operators = plan.operators.iter().filter(|_| fits).cloned();
        let added = plan.stages.iter().zip(first.round..).map(|(stage, round)| {
            let reads: BTreeSet<u32> = stage.inputs.iter().map(|input| input.stage).collect();
            StageOutline {
                step: first.step,
                round,
                reads: reads.into_iter().collect(),
                operators: operators.next().unwrap_or_default(),
            }
        });
        self.forget_outline(first.step);
        self.outline = self.outline.iter().cloned().chain(added).collect();
    }

    /// Forgets the outline of a step and of those after it, because they are planned again.
    pub(crate) fn forget_outline(&mut self, step: u16) {
        self.outline = self
            .outline
            .iter()
            .filter(|stage| stage.step < step)
            .cloned()
            .collect();
    }
}

impl State {
    /// Returns how many tasks a stage gets, by the size of the inputs that it reads by partition.
    pub(crate) fn tasks_of(&self, stages: &Stages, stage: &StageSpec) -> u32 {
        let inputs = stage.inputs.iter().filter(|input| !input.is_whole);
        let datasets = inputs.filter_map(|input| stages.written.get(&input.stage));
        let sealed = datasets.filter_map(|id| self.directory.get(*id)?.sealed.as_ref());
        stage.tasks(sealed.fold(0, |sum, sealed| sum.saturating_add(sealed.bytes)))
    }

    /// Returns the stage that a job is in, with its figures so far.
    pub(crate) fn running_stage(&self, job: &Job) -> Option<RoundView> {
        let round = job.round_id();
        Some(RoundView {
            step: round.step,
            round: round.round,
            metrics: job.active()?.stage_metrics(round, self.level)?,
            elapsed_ms: self.timeline.round_elapsed_ms(job, round, self.age_ms)?,
        })
    }
}
