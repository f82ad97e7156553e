//! Checks stages: a task reads just what the accepted tasks of its own plan wrote (S2, S14).

use vivat_core::state::Job;
use vivat_shared::attempt::{Broadcast, Counters};
use vivat_shared::dataset::output_block;
use vivat_shared::ids::{AttemptId, BlockId, DatasetId, RoundId, TaskKind};
use vivat_shared::job::JobSpec;
use vivat_shared::stage::StageWork;

use super::Oracle;
use crate::{jobs, stages};

impl Oracle {
    /// Returns the blocks of a dataset; `None` if it is gone.
    pub fn blocks_of(&self, dataset: DatasetId) -> Option<Vec<BlockId>> {
        let rows = self
            .reference
            .directory()
            .get(dataset)?
            .blocks
            .rows()
            .iter();
        Some(
            rows.map(|row| BlockId {
                dataset,
                index: row.index,
            })
            .collect(),
        )
    }

    /// Returns true if an earlier stage of this round's job has not finished.
    pub fn is_early(&self, round: RoundId) -> bool {
        let job = self.reference.job(round.job);
        job.is_some_and(|job| job.round_id() < round)
    }

    fn accepted_in(&self, round: RoundId) -> Vec<AttemptId> {
        let is_of_round =
            |it: &AttemptId| (it.task.round, it.task.kind) == (round, TaskKind::Reduce);
        self.accepted
            .values()
            .copied()
            .filter(is_of_round)
            .collect()
    }

    pub(super) fn check_stage(&mut self, attempt: AttemptId, spec: &JobSpec, work: &StageWork) {
        let round_of = |stage: u32| RoundId {
            round: attempt.task.round.round - work.stage + stage,
            ..attempt.task.round
        };
        let has_its_plan = match &work.plan {
            Broadcast::Inline(bytes) => **bytes == *jobs::close_result(round_of(0)),
            Broadcast::Stored { .. } => stages::is_stored(round_of(0)),
            Broadcast::None => false,
        };
        let inputs = &stages::of(spec)[work.stage as usize].inputs;
        let has_inputs = inputs.iter().all(|it| work.written.contains_key(&it.stage));
        self.ensure(has_its_plan && has_inputs, "S14", || {
            format!("{attempt} got {work:?}")
        });
        // A worker may begin an attempt that was revoked, even after a retry of its job.
        let state = self.attempt_states.get(&attempt);
        if !matches!(state, Some((_, super::AttemptState::Live))) {
            return;
        }
        for (stage, dataset) in &work.written {
            let wrote = self.accepted_in(round_of(*stage)).into_iter();
            let wrote = wrote.map(|it| output_block(*dataset, it.task.index, it.number, 0));
            let (wrote, found) = (wrote.collect::<Vec<_>>(), self.blocks_of(*dataset));
            self.ensure(
                !wrote.is_empty() && found.as_ref() == Some(&wrote),
                "S2",
                || format!("{attempt} reads {found:?} of stage {stage}, which wrote {wrote:?}"),
            );
        }
    }

    /// Checks that all stages of a job's last plan ran. Returns the counters of their tasks.
    pub(super) fn counters_of_stages(&mut self, job: &Job) -> Counters {
        let (last, planned) = (job.round_id(), stages::of(&job.spec));
        let mut sums = Counters::new();
        for (before, stage) in (0..).zip(planned.iter().rev()) {
            let round = last
                .round
                .checked_sub(before)
                .map(|round| RoundId { round, ..last });
            let tasks = round.map(|it| self.accepted_in(it)).unwrap_or_default();
            let fewest = if stage.merging.is_some() {
                1
            } else {
                stage.tasks_max as usize
            };
            let is_whole = (fewest..=stage.tasks_max as usize).contains(&tasks.len())
                && (0..).zip(&tasks).all(|(index, it)| it.task.index == index);
            self.ensure(is_whole, "S2", || {
                format!("{round:?} has ended with {tasks:?}")
            });
            for (name, count) in tasks
                .iter()
                .flat_map(|it| jobs::reduce_counters(it.task.index))
            {
                *sums.entry(name).or_default() += count;
            }
        }
        sums
    }
}
