//! What a job keeps of its attempts' reports: counters and details.
//!
//! Details are kept apart by the event that discards them, so none has to be subtracted. Nothing
//! here knows what a kind means.

use serde::{Deserialize, Serialize};
use vivat_shared::attempt::{Counters, counters};
use vivat_shared::compat::{self, Figures, MAY_BE_VISIBLE};
use vivat_shared::details::{Detail, Details, KeyedRequest, Scope, StoreGivenUp};
use vivat_shared::ids::{JobId, TaskId, TaskKind};
use vivat_shared::job::StepKind;
use vivat_shared::limits::{COUNTERS_MAX, NAME_BYTES_MAX};
use vivat_shared::run_time::RunReport;

use super::{Active, FinishedStage, Job, Life, State};
use crate::level::Level;

/// What a job keeps beside its counters. It stays empty below `Level::V0_5`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Reported {
    /// The details with [`Scope::Job`].
    pub(crate) lasting: Details,
    /// The details with [`Scope::Failure`].
    pub(crate) failure: Details,
    /// The details of finished steps and rounds.
    earlier: Details,
    /// Their tasks of queries.
    earlier_query_tasks: u64,
    current: RoundReports,
    /// The reports of the tasks that the job keeps for a retry.
    kept: RoundReports,
    /// Finished tasks of queries that a new plan or a retry has discarded.
    pub(crate) query_tasks_discarded: u64,
}

/// What the tasks of one round have reported, or all stages of one plan.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
struct RoundReports {
    /// The details of its plan. A retry plans again, even if it keeps the other tasks.
    plan: Details,
    /// The details of its reduces, which may all begin again (S16).
    reduces: Details,
    others: Details,
    first_inputs_failed: u64,
    query_tasks: u64,
}

impl RoundReports {
    fn merge_into(&self, all: &mut Details) {
        for details in [&self.plan, &self.others, &self.reduces] {
            all.merge(details);
        }
    }
}

impl Reported {
    /// Ends a round or a step, so that a new plan or a retry keeps its details.
    pub(crate) fn finish_round(&mut self) {
        self.earlier_query_tasks += self.current.query_tasks;
        std::mem::take(&mut self.current).merge_into(&mut self.earlier);
    }

    pub(crate) fn discard_reduces(&mut self) {
        self.current.reduces = Details::default();
    }

    /// Ends a stage, and returns the details of its tasks.
    pub(crate) fn finish_stage(&mut self) -> Details {
        let details = std::mem::take(&mut self.current.reduces);
        self.current.others.merge(&details);
        details
    }

    /// Takes the details of an early stage whose turn has come.
    pub(crate) fn continue_stage(&mut self, details: Details) {
        self.current.reduces = details;
    }

    /// Takes the details of an early stage that has ended.
    pub(crate) fn add_early_stage(&mut self, details: &Details) {
        self.current.others.merge(details);
    }

    /// Ends a survey. Its tasks were not in vain, so they never count as discarded.
    pub(crate) fn finish_survey(&mut self) {
        self.current.query_tasks = 0;
        self.discard_plan();
    }

    /// Discards what a plan and its stages have reported, except for details with [`Scope::Step`].
    pub(crate) fn discard_plan(&mut self) {
        let mut staying = Details::default();
        self.current.merge_into(&mut staying);
        staying.retain(Scope::Step);
        self.discard_round();
        self.current.plan = staying;
    }

    fn discard_round(&mut self) {
        self.query_tasks_discarded += std::mem::take(&mut self.current).query_tasks;
    }

    /// Discards the current round for a retry, and the finished ones unless it keeps them.
    pub(crate) fn begin_again(&mut self, keeps_finished: bool) {
        self.discard_round();
        if !keeps_finished {
            self.earlier = Details::default();
            self.query_tasks_discarded += std::mem::take(&mut self.earlier_query_tasks);
        }
    }

    pub(crate) fn keep_round(&mut self) {
        self.kept = self.current.clone();
    }

    pub(crate) fn reuse_kept_round(&mut self) {
        self.current = RoundReports {
            plan: std::mem::take(&mut self.current.plan),
            ..std::mem::take(&mut self.kept)
        };
    }

    pub(crate) fn drop_kept_round(&mut self) {
        self.kept = RoundReports::default();
    }

    /// Returns the details of a kind that only plans tell, the oldest first.
    pub(crate) fn planned<D: Detail>(&self) -> impl Iterator<Item = D> {
        self.earlier.all().chain(self.current.plan.all())
    }

    /// Returns all details that have arrived as such.
    pub(crate) fn details(&self) -> Details {
        let mut all = self.earlier.clone();
        self.current.merge_into(&mut all);
        all.merge(&self.failure);
        all.merge(&self.lasting);
        all
    }
}

impl Job {
    /// Returns all of its details, also those that have arrived in their old spelling.
    #[must_use]
    pub fn details(&self) -> Details {
        let mut all = self.reported.details();
        all.merge(&compat::details_from_counters(&self.counters));
        all.extend(self.active().into_iter().flat_map(Active::early_tasks));
        all
    }

    /// Adds to the reason of its end that its output may be visible, if that is so.
    pub(crate) fn with_doubt(&self, reason: String) -> String {
        let Life::Ended(ended) = &self.life else {
            return reason;
        };
        let Some(attempt) = ended.unsettled_commit else {
            return reason;
        };
        let fate = if self.reported.failure.get::<StoreGivenUp>().is_some() {
            "got no answer"
        } else {
            "was lost while it committed"
        };
        let separator = if reason.is_empty() { "" } else { "; " };
        format!("{reason}{separator}{MAY_BE_VISIBLE}: {attempt} {fate}")
    }

    /// Returns the hash of what the user asked for under its key.
    pub(crate) fn request(&self) -> Option<Vec<u8>> {
        Some(self.reported.lasting.get::<KeyedRequest>()?.hash)
    }

    /// Returns how many of its first inputs have failed.
    pub(crate) fn first_inputs_failed(&self) -> u64 {
        let old = Figures(&self.counters).first_inputs_failed();
        old.saturating_add(self.reported.current.first_inputs_failed)
    }

    /// Adds the report of a task's first accepted attempt.
    pub(crate) fn add_report(
        &mut self,
        level: Level,
        task: TaskId,
        counters: &Counters,
        run: &RunReport,
    ) {
        let skipped = Figures(counters).records_skipped();
        self.skipped_records = self.skipped_records.saturating_add(skipped);
        if level < Level::V0_5 {
            self.add_counters_with_one_bound(counters);
            return;
        }

        let is_query = self.current_kind() == Some(StepKind::Query);
        let round = &mut self.reported.current;
        round.first_inputs_failed = round
            .first_inputs_failed
            .saturating_add(run.first_inputs_failed);
        let early = match &mut self.life {
            Life::Active(active) => &mut active.stages.early[..],
            Life::Ended(_) => &mut [],
        };
        let details = if task.kind == TaskKind::Reduce {
            round.query_tasks += u64::from(is_query);
            let stage = early.iter_mut().find(|stage| stage.round.id == task.round);
            stage.map_or(&mut round.reduces, |stage| &mut stage.details)
        } else if task.kind == TaskKind::Plan {
            &mut round.plan
        } else {
            &mut round.others
        };
        details.merge_if(&run.details, |scope| {
            matches!(scope, Scope::Work | Scope::Step)
        });
        details.extend(counters::add_bounded(&mut self.counters, counters));
    }

    /// Adds the reports of a kept stage again. They were discarded with its plan.
    pub(crate) fn add_kept_stage(&mut self, stage: &FinishedStage) {
        let skipped = Figures(&stage.observed.counters).records_skipped();
        self.skipped_records = self.skipped_records.saturating_add(skipped);
        let dropped = counters::add_bounded(&mut self.counters, &stage.observed.counters);

        let (reported, tasks) = (&mut self.reported, u64::from(stage.tasks));
        reported.current.others.merge(&stage.observed.details);
        reported.current.others.extend(dropped);
        reported.current.query_tasks += tasks;
        reported.query_tasks_discarded = reported.query_tasks_discarded.saturating_sub(tasks);
    }

    /// Adds counters as older masters do: the user's names and Vivat's own share their room.
    fn add_counters_with_one_bound(&mut self, counters: &Counters) {
        for (name, count) in counters {
            if let Some(sum) = self.counters.get_mut(name) {
                *sum = sum.saturating_add(*count);
            } else if self.counters.len() < COUNTERS_MAX && name.len() <= NAME_BYTES_MAX {
                self.counters.insert(name.clone(), *count);
            }
        }
    }
}

impl State {
    /// Returns what a job keeps beside its counters, if the cluster's level has that.
    pub(crate) fn reported_mut(&mut self, job: JobId) -> Option<&mut Reported> {
        if self.level < Level::V0_5 {
            return None;
        }
        self.job_mut(job).map(|job| &mut job.reported)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_from_the_start_counts_the_tasks_of_finished_queries_as_discarded() {
        let mut reported = Reported::default();
        reported.current.query_tasks = 5;
        reported.finish_round();
        let discarded = [true, false, false].map(|keeps_finished| {
            reported.begin_again(keeps_finished);
            reported.query_tasks_discarded
        });
        assert_eq!(discarded, [0, 5, 5]);
    }
}
