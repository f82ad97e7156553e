//! Runs one task of a stage, and says when only another plan can help.

mod batches;
mod doubts;
mod failed_casts;
mod guessed_columns;
mod load;
pub(crate) mod local;
mod long_lists;
mod merge_check;
mod monitor;
mod planning;
pub(crate) mod process;
pub(crate) mod program;
mod rewrite;
mod rewritten;
mod runtime;
pub(crate) mod sample;
mod slow_joins;
mod stored_plan;
mod survey;

use std::sync::Arc;

use datafusion::arrow::array::{AsArray, RecordBatch, StringArray};
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::memory_pool::{FairSpillPool, GreedyMemoryPool, MemoryPool};
use datafusion::execution::runtime_env::RuntimeEnvBuilder;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};
use futures_util::TryStreamExt;
use vivat_engine::{EngineError, InputProblem, StageTask};
use vivat_shared::details::Observations;
use vivat_shared::stage::ReplanReason;

use self::monitor::{Activity, Consumer, Monitor};
use self::rewrite::Rewriter;
use crate::dialect::syntax::FailedCast;
use crate::differences::watch_text_result;
use crate::plan::question::take_remarks;
use crate::plan::session;
use crate::sink::{Layout, Pieces, Sink, TableLayout, TableSink, Unwritable};
use crate::source::{Access, Refusal};
use crate::stages::exchange::{Fetcher, Writer};
use crate::stages::{Answer, KeyLists, Local, ONE_TASK, Parts, Phase, Stage, Stages};
use crate::task::runtime::{TaskRuntime, is_disk_full};
use crate::tuning::MemoryStrategy;

/// Operators get this many quarters of a slot's memory. Readers and writers need the rest.
const OPERATORS_QUARTERS: usize = 3;
/// The part of it that a sort keeps for merging what it has spilled.
const MERGE_PART: usize = 16;

/// How a task has ended.
pub(crate) enum Ended {
    Done {
        rows: u64,
        observed: Observations,
        /// It belongs to the last stage.
        is_result: bool,
    },
    Outdated(ReplanReason),
}

/// One task.
pub(crate) struct Task<'t> {
    pub(crate) given: &'t StageTask<'t>,
    pub(crate) stages: &'t Stages,
    pub(crate) parts_format: &'t str,
    pub(crate) parts: Parts,
    pub(crate) out: Pieces,
}

impl Task<'_> {
    pub(crate) fn run(&self, runtime: &TaskRuntime<'_>) -> Result<Ended, EngineError> {
        match self.run_operators(runtime) {
            Err(EngineError::WrongGuess { .. }) => Ok(Ended::Outdated(ReplanReason::WrongGuess)),
            ended => ended,
        }
    }

    fn run_operators(&self, runtime: &TaskRuntime<'_>) -> Result<Ended, EngineError> {
        let access = Access {
            opener: self.given.opener.clone(),
            notes: Arc::default(),
        };
        let monitor = Monitor::new(self.given, self.stages.tuning.strategy);
        let error = match runtime.wait(self.write(access.clone(), &monitor))? {
            Ok(rows) => {
                access.notes.guesses.confirm_unread_ends()?;
                let mut observed = access.notes.observations();
                observed.merge(&take_remarks());
                observed.details.extend(self.stages.suspects.remarks());
                observed.details.extend(monitor.slow_joins());
                observed.count(&monitor.counters());
                return Ok(Ended::Done {
                    rows,
                    observed,
                    is_result: self
                        .stages
                        .get(self.given.stage)
                        .is_some_and(|stage| stage.1),
                });
            }
            Err(error) => error,
        };
        if let DataFusionError::ResourcesExhausted(message) = error.find_root() {
            let activity = Activity {
                consumer: Consumer::from_operator(message).unwrap_or_default(),
                can_replan: self.stages.tuning.strategy < MemoryStrategy::TinyBatches,
            };
            return activity.out_of_memory().map(Ended::Outdated);
        }
        if self.given.setting.cancel.is_cancelled() {
            return Err(EngineError::Cancelled);
        }
        // Smaller partitions may need no spills.
        if self.stages.tuning.strategy == MemoryStrategy::SpillingJoins && is_disk_full(&error) {
            return Ok(Ended::Outdated(ReplanReason::DiskFull));
        }
        access.notes.guesses.confirm_starts()?;
        if let Some(refusal) = Refusal::behind(&error, Some(&access.opener)) {
            return Err(refusal);
        }
        let is_unwritable = Unwritable::behind(&error).is_some();
        let of_input = access.notes.behind(&error);
        let error = of_input.unwrap_or_else(|| self.query_error(&error, &access, runtime));
        // With other types the query may have no mistake, such as a division by zero.
        let may_be_of_types = matches!(
            error,
            EngineError::Parameter { .. }
                | EngineError::BadInput {
                    problem: InputProblem::NoTable { .. },
                    ..
                }
        );
        if may_be_of_types && !is_unwritable && self.stages.has_samples {
            Ok(Ended::Outdated(wrong_types(&error)))
        } else {
            Err(error)
        }
    }

    /// Converts an error that no reader has caused. A failed cast gets its column and its file.
    fn query_error(
        &self,
        error: &DataFusionError,
        access: &Access,
        runtime: &TaskRuntime<'_>,
    ) -> EngineError {
        let Some(failed) = FailedCast::from_error(error) else {
            return runtime.error(error);
        };
        // With types from samples, another plan follows, so no file is searched yet.
        let context = if self.stages.has_samples {
            None
        } else {
            self.context().ok()
        };
        let subject = failed_casts::subject(&failed, self.stages.whole(), access, context);
        match runtime.wait(subject) {
            Ok(Some(subject)) => failed.error_about(&subject).into(),
            Ok(None) => runtime.error(error),
            Err(cancelled) => cancelled,
        }
    }

    /// Writes the task's part, and returns the number of its rows.
    async fn write(&self, access: Access, monitor: &Arc<Monitor>) -> Result<u64> {
        let given = self.given;
        let unknown = || DataFusionError::Internal("the plan has no such stage".to_owned());
        let (stage, is_last) = self.stages.get(given.stage).ok_or_else(unknown)?;
        let local = Local {
            stages: self.stages,
            fetcher: Fetcher::new(access.clone(), given.setting.memory_bytes),
            access,
            context: self.context()?,
            memory_bytes: given.setting.memory_bytes,
            writes_parquet: is_last && self.parts_format == "parquet",
            task: given.task,
            tasks: given.tasks.min(stage.tasks_max(self.stages.tuning)),
            written: &given.written,
            watch: &|operator| monitor.watch(operator),
            watch_join: &|operator, join| monitor.watch_join(operator, join),
        };
        match &self.stages.answer {
            Answer::Lines(text) => return self.write_lines(text.lines()),
            Answer::Nothing => return self.rewrite(&local, monitor).await,
            Answer::Rows(_) | Answer::Analysis => {}
        }
        if !is_last {
            return self.write_for_next_stage(&local, stage).await;
        }
        if let Some(table) = &self.stages.table {
            if let Some(merge) = local.merge_task() {
                merge.write_deleted_keys(self.out.buffered()).await?;
            }
            self.rewrite(&local, monitor).await?;
            // The old files may need more tasks than the query.
            if given.task >= local.tasks {
                let mut sink =
                    TableSink::new(table, given.setting.memory_bytes, self.out.buffered())?;
                return sink.end_files().map(|()| 0);
            }
            return self
                .write_table(table, &local.plan(stage).await?, &local.context)
                .await;
        }

        let plan = local.plan(stage).await?;
        let batches = plan.execute(0, local.context.clone())?;
        let Answer::Rows(layout) = &self.stages.answer else {
            let batches: Vec<RecordBatch> = batches.try_collect().await?;
            let plans = batches
                .iter()
                .filter_map(|batch| batch.columns().last()?.as_string_opt::<i32>());
            let lines = plans
                .flatten()
                .flatten()
                .flat_map(str::lines)
                .filter_map(monitor::unwatched);
            return self.write_lines(std::iter::once(ONE_TASK).chain(lines));
        };
        watch_text_result(&plan.schema(), self.parts_format);
        // The parts of a program's result are always one table.
        let is_one_table = layout.trimmed.is_some() || matches!(self.parts, Parts::Joined { .. });
        let has_header = !is_one_table || given.task == 0;
        let out = Box::new(self.out.buffered());
        let mut sink = Sink::new(self.parts_format, &plan.schema(), layout, has_header, out)?;
        let rows = each_batch(batches, |batch| sink.write(&batch)).await?;
        sink.finish().map(|_| rows)
    }

    async fn write_for_next_stage(&self, local: &Local<'_>, stage: &Stage) -> Result<u64> {
        let how = (self.given.compression, local.memory_bytes);
        if let Some(merge) = local.merge_task()
            && let Some(phase @ (Phase::ChangeKeys | Phase::OldKeys | Phase::Match)) =
                stage.merge_phase()
        {
            let divider = local.divider(stage).await?;
            let mut writer = Writer::new(self.out.buffered(), stage.schema(), divider, how);
            let rows = merge.run(phase, &mut writer).await?;
            return writer.finish().map(|()| rows);
        }

        let plan = local.plan(stage).await?;
        let batches = plan.execute(0, local.context.clone())?;
        let divider = local.divider(stage).await?;
        let mut writer = Writer::new(self.out.buffered(), plan.schema(), divider, how);
        let mut keys = KeyLists::new(&stage.listed_keys, local.memory_bytes);
        let rows = each_batch(batches, |batch| {
            keys.add(&batch)?;
            writer.write(batch)
        })
        .await?;
        writer.finish_with(keys.finish()?).map(|()| rows)
    }

    /// Does the task's share of the job's removal. Returns how many old rows it has written again.
    async fn rewrite(&self, local: &Local<'_>, monitor: &Arc<Monitor>) -> Result<u64> {
        let Some(old) = self.stages.old_files() else {
            return Ok(0);
        };
        let Some(share) = old.shares.get(local.task as usize) else {
            return Ok(0);
        };
        let rewriter = Rewriter {
            old,
            access: &local.access,
            monitor,
            context: local.context.clone(),
            memory_bytes: local.memory_bytes,
            out: &self.out,
            report: old.report.clone(),
        };
        match (&self.stages.removal, local.merge_task()) {
            (Some(removal), _) => rewriter.run(share, &removal.condition).await,
            (None, Some(merge)) => rewriter.run_merge(&merge).await,
            (None, None) => Ok(0),
        }
    }

    /// Writes the task's files. No partition of the table is in two of the plan's partitions.
    async fn write_table(
        &self,
        table: &TableLayout,
        plan: &Arc<dyn ExecutionPlan>,
        context: &Arc<TaskContext>,
    ) -> Result<u64> {
        let memory_bytes = self.given.setting.memory_bytes;
        let (mut sink, mut rows) = (TableSink::new(table, memory_bytes, self.out.buffered())?, 0);
        for partition in 0..plan.output_partitioning().partition_count() {
            let batches = plan.execute(partition, context.clone())?;
            rows += each_batch(batches, |batch| match &self.stages.removal {
                Some(removal) => {
                    sink.write_checked(&batch, |rows| removal.condition.check_new_rows(rows))
                }
                None => sink.write(&batch),
            })
            .await?;
            sink.end_files()?;
        }
        Ok(rows)
    }

    fn write_lines<'l>(&self, lines: impl Iterator<Item = &'l str>) -> Result<u64> {
        let lines = StringArray::from_iter_values(lines.collect::<Vec<_>>());
        let lines = RecordBatch::try_from_iter([("plan", Arc::new(lines) as _)])?;
        let layout = Layout::new(vec!["plan".to_owned()], None);
        let out = Box::new(self.out.buffered());
        let mut sink = Sink::new(self.parts_format, &lines.schema(), &layout, true, out)?;
        sink.write(&lines)?;
        sink.finish().map(|_| lines.num_rows() as u64)
    }

    fn context(&self) -> Result<Arc<TaskContext>> {
        let (setting, tuning) = (self.given.setting, self.stages.tuning);
        let memory_bytes = setting.memory_bytes / 4 * OPERATORS_QUARTERS;
        let memory: Arc<dyn MemoryPool> = match tuning.strategy {
            MemoryStrategy::Broadcast | MemoryStrategy::SmallPartitions => {
                Arc::new(GreedyMemoryPool::new(memory_bytes))
            }
            // Several sorts run at once, and the first must not take all.
            MemoryStrategy::SpillingJoins
            | MemoryStrategy::MergedJoins
            | MemoryStrategy::TinyBatches => Arc::new(FairSpillPool::new(memory_bytes)),
        };
        let runtime = RuntimeEnvBuilder::new()
            .with_memory_pool(memory)
            .with_temp_file_path(setting.scratch)
            .with_max_temp_directory_size(self.given.spills.resize(0).unwrap_or(0));
        let mut config = session::config(tuning)?;
        // The planner must not know of these batches, or it might choose other stages.
        if tuning.strategy == MemoryStrategy::SpillingJoins {
            config = config.with_batch_size(session::SMALL_BATCH_ROWS);
        }
        config.options_mut().execution.sort_spill_reservation_bytes = memory_bytes / MERGE_PART;
        let context = TaskContext::default().with_session_config(config);
        Ok(Arc::new(context.with_runtime(runtime.build_arc()?)))
    }
}

fn wrong_types(error: &EngineError) -> ReplanReason {
    let file = if let EngineError::BadInput { display, .. } = error {
        Some(display.clone())
    } else {
        None
    };
    ReplanReason::WrongTypes {
        error: error.to_string(),
        file,
    }
}

/// Passes the batches to `take`, and returns the number of their rows.
async fn each_batch(
    mut batches: SendableRecordBatchStream,
    mut take: impl FnMut(RecordBatch) -> Result<()>,
) -> Result<u64> {
    let mut rows = 0;
    while let Some(batch) = batches.try_next().await? {
        rows += batch.num_rows() as u64;
        take(batch)?;
    }
    Ok(rows)
}
