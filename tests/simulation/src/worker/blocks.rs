//! The blocks of datasets on a worker's disk. The worker reports them page by page, and
//! deletes them only when the leader says so.

use vivat_shared::attempt::{ClosedBroadcast, Metric, Metrics, Outcome, PlanFindings};
use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::{ReplicatedBlock, output_block};
use vivat_shared::ids::{AttemptId, BlockId, DatasetId};
use vivat_shared::job::JobSpec;
use vivat_shared::stage::StageWork;

use super::attempts::failed;
use super::{Pending, STAGE_OUTPUT, room};
use crate::event::{MachineAt, Request, WorkerTimer};
use crate::evidence::Fact;
use crate::world::World;
use crate::{jobs, stages};

/// Time between two reports of the whole disk.
const REPORT_MS: u64 = 4_000;
/// Number of blocks per page.
const PAGE: usize = 3;

impl World {
    pub(super) fn report_blocks(&mut self, at: MachineAt) {
        if self.is_calling(at, |pending| matches!(pending, Pending::Blocks { .. })) {
            return;
        }
        let machine = &self.machines[at];
        let Some(process) = machine.process.as_ref() else {
            return;
        };
        let Some(worker) = process.epoch else {
            return;
        };
        let after = process.reported_to;
        let mut rest = machine
            .blocks
            .values()
            .filter(|block| after.is_none_or(|after| block.id > after))
            .copied();
        let blocks: Vec<_> = rest.by_ref().take(PAGE).collect();
        let next = rest.next().and(blocks.last().map(|block| block.id));
        let body = Request::ReportBlocks {
            worker,
            after,
            blocks,
            last: next.is_none(),
        };
        self.call(at, Pending::Blocks { next }, body);
    }

    /// Handles the answer to a page. The next page follows at once. After the last
    /// page, the next report starts after a pause.
    pub(super) fn blocks_taken(
        &mut self,
        at: MachineAt,
        remove: &[BlockId],
        next: Option<BlockId>,
    ) {
        for block in remove {
            if self.machines[at].blocks.remove(block).is_some() {
                self.env.note(Fact::BlockDeleted);
                self.oracle.block_deleted(*block);
            }
        }
        if let Some(process) = self.process_mut(at) {
            process.reported_to = next;
        }
        let delay_ms = if next.is_some() { 1 } else { REPORT_MS };
        self.worker_timer(delay_ms, at, WorkerTimer::ReportBlocks);
    }

    /// Returns the outcome of a reduce attempt. Output for a dataset is stored on this
    /// machine and another.
    pub(super) fn reduced(
        &mut self,
        at: MachineAt,
        attempt: AttemptId,
        output: Option<DatasetId>,
    ) -> Outcome {
        let partition = attempt.task.index;
        let part = jobs::output(partition);
        let blocks = output.map(|output| {
            let id = output_block(output, partition, attempt.number, 0);
            self.store_block(at, id, part.bytes)
        });
        Outcome::Reduced {
            log: None,
            output: part,
            blocks: blocks.into_iter().collect(),
            counters: jobs::reduce_counters(partition),
            skipped: Vec::new(),
        }
    }

    /// Returns the outcome of a close attempt. A long result is stored in the output
    /// dataset, after the partitions.
    pub(super) fn closed(
        &mut self,
        at: MachineAt,
        attempt: AttemptId,
        spec: &JobSpec,
        output: DatasetId,
    ) -> Outcome {
        let id = attempt.task.round;
        let broadcast = if jobs::is_stored(spec, id) {
            let partition = jobs::reducers(spec);
            let block = output_block(output, partition, attempt.number, 0);
            ClosedBroadcast::Stored(vec![self.store_block(at, block, 70)])
        } else {
            ClosedBroadcast::Inline(jobs::close_result(id))
        };
        let metric = Metric::from(f64::from(id.round));
        Outcome::Closed {
            broadcast,
            metrics: Metrics::from([("round".to_owned(), metric)]),
            again: jobs::again(spec, id),
        }
    }

    /// Returns the outcome of a plan attempt that appends stages.
    pub(super) fn staged(
        &mut self,
        at: MachineAt,
        attempt: AttemptId,
        spec: &JobSpec,
        output: DatasetId,
    ) -> Outcome {
        let plan = if stages::is_stored(attempt.task.round) {
            let block = output_block(output, 0, attempt.number, 0);
            ClosedBroadcast::Stored(vec![self.store_block(at, block, 70)])
        } else {
            ClosedBroadcast::Inline(jobs::close_result(attempt.task.round))
        };
        let findings = PlanFindings {
            fingerprint: Some(self.oracle.input_version(attempt.job())),
            staging_is_new: false,
            hidden_inputs: 0,
        };
        Outcome::Staged(Box::new(stages::planned(attempt, spec, plan, findings)))
    }

    /// Returns the outcome of a task of a stage. It fails if no machine has a block that it reads.
    pub(super) fn ran_stage(
        &mut self,
        at: MachineAt,
        attempt: AttemptId,
        work: &StageWork,
    ) -> Outcome {
        let read = work
            .written
            .values()
            .filter_map(|it| self.oracle.blocks_of(*it));
        let is_there = |block: BlockId| {
            let mut machines = self.machines.iter().enumerate();
            machines.any(|(there, machine)| {
                self.can_fetch(at, there) && machine.blocks.contains_key(&block)
            })
        };
        if !read.flatten().all(is_there) {
            self.env.note(Fact::StageInputMissed);
            let (path, detail) = ("a stage".to_owned(), "nobody has it".to_owned());
            return failed(FailureCause::InputUnreachable { path, detail });
        }
        if self.oracle.is_early(attempt.task.round) {
            self.env.note(Fact::StageBegunEarly);
        }
        if stages::outdates(attempt) {
            self.env.note(Fact::PlanOutdated);
            let reason = "it was a guess".to_owned();
            return Outcome::Outdated { reason };
        }
        let held = self.held(at, attempt).cloned();
        if held.is_some_and(|held| !room::reserve_output(self, &held, work)) {
            let what = STAGE_OUTPUT.to_owned();
            return failed(FailureCause::DiskFull { what });
        }
        self.reduced(at, attempt, work.output)
    }

    /// Writes a block to this machine and another.
    fn store_block(&mut self, at: MachineAt, id: BlockId, bytes: u64) -> ReplicatedBlock {
        let mut summary = crate::upload::block(id);
        summary.bytes = bytes;
        // Tasks write other bytes each time.
        summary.crc32c = u32::try_from(self.env.now_ms).unwrap_or(u32::MAX);
        let other = self.env.dice.index(self.machines.len());
        let mut workers = Vec::new();
        for machine in [at, other] {
            let Some(worker) = self.machines[machine].worker else {
                continue;
            };
            // A task that reports has written its own copy, even if the disk hangs by now.
            let is_written =
                machine == at || self.can_fetch(machine, at) && self.can_fetch(machine, machine);
            if is_written && !workers.contains(&worker) {
                self.machines[machine].blocks.insert(id, summary);
                workers.push(worker);
            }
        }
        ReplicatedBlock { summary, workers }
    }
}
