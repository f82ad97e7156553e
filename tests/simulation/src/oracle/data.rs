//! Checks datasets. Acknowledged data can be read as long as a copy exists (S6). No
//! copy that is still needed is dropped or deleted (S15). At the end, every block has
//! as many copies as its dataset wants.

use std::collections::{BTreeMap, BTreeSet};

use vivat_core::command::{Command, DataCommand, Proposal};
use vivat_core::placement::is_listed;
use vivat_core::state::{BlockRow, Dataset};
use vivat_core::{State, apply, invariants};
use vivat_shared::dataset::BlockSummary;
use vivat_shared::ids::{BlockId, DatasetId, JobId, TaskId, TaskKind, WorkerId};
use vivat_shared::job::OutputLocation;

use super::Oracle;
use super::segments::changes_workers;
use crate::environment::Environment;
use crate::evidence::Fact;
use crate::jobs;
use crate::truth::{is_live, is_marked};

/// The blocks on the disk of each machine that works.
pub type Disks = Vec<(Option<WorkerId>, BTreeMap<BlockId, BlockSummary>)>;

impl Oracle {
    /// Checks a dataset whose client was told that it is sealed.
    pub fn sealed(&mut self, dataset: DatasetId, blocks: &[BlockSummary], stays: bool) {
        let known = self.reference.directory().get(dataset);
        let whole = known.is_some_and(|known| {
            let there = (0..known.blocks.len())
                .filter_map(|position| known.blocks.summary(dataset, position));
            known.sealed.is_some() && there.eq(blocks.iter().copied())
        });
        self.ensure(whole, "S6", || {
            format!("{dataset} was acknowledged, but differs from what was written")
        });
        if stays {
            self.stays.insert(dataset);
        }
    }

    /// Checks that only workers with a current registration can report which blocks
    /// they have (S6).
    pub(super) fn check_reporter(&mut self, before: &State, commands: &[Command], taken: &Command) {
        let Command::Data(
            DataCommand::AddReplicas { worker, .. } | DataCommand::DropReplicas { worker, .. },
        ) = taken
        else {
            return;
        };
        let current = before.current_epoch(worker.worker) == Some(worker.epoch);
        let known = current || commands.iter().any(changes_workers);
        self.ensure(known, "S6", || {
            format!("a worker without a current registration was believed: {taken:?}")
        });
    }

    /// Checks that a surplus copy is dropped only if enough others remain (S15).
    pub(super) fn check_surplus(&mut self, before: &State, commands: &[Command]) {
        // A copy that was lost in the same entry still existed when the surplus one was
        // dropped.
        let loses = |command: &Command| {
            let lost = matches!(
                command,
                Command::Data(DataCommand::DropReplicas { surplus: false, .. })
            );
            lost || changes_workers(command)
        };
        if commands.iter().any(loses) {
            return;
        }
        for command in commands {
            let Command::Data(DataCommand::DropReplicas {
                worker,
                blocks,
                surplus: true,
            }) = command
            else {
                continue;
            };
            let of = |state: &State, block: &BlockId| {
                let known = state.directory().get(block.dataset)?;
                let position = known.blocks.position(block.index)?;
                let row = known.blocks.rows().get(position as usize)?;
                Some((row.workers.clone(), known.spec.replicas))
            };
            for block in blocks {
                let was = of(before, block).is_some_and(|(had, _)| had.contains(&worker.worker));
                let Some((left, wanted)) = of(&self.reference, block).filter(|_| was) else {
                    continue;
                };
                let state = &self.reference;
                let lasts = |holder: &&WorkerId| {
                    state
                        .worker(**holder)
                        .is_some_and(|known| is_live(state, known))
                        && !is_marked(state, **holder)
                };
                let enough = left.contains(&worker.worker)
                    || left.iter().filter(lasts).count() >= usize::from(wanted);
                self.ensure(enough, "S15", || {
                    format!("{worker} drops {block} as surplus, but only {left:?} have it")
                });
            }
        }
    }

    /// Checks that leaving workers lose no block (S27). Other commands of the entry may lose some,
    /// so it is applied again up to each request.
    pub(super) fn check_leaving(&mut self, before: &State, index: u64, proposal: &Proposal) {
        let state_after = |commands: usize| {
            let (mut state, mut part) = (before.clone(), proposal.clone());
            part.commands.truncate(commands);
            apply(&mut state, index, &part);
            state
        };
        for (position, command) in proposal.commands.iter().enumerate() {
            if let Command::LeaveCluster(request) = command {
                let (earlier, later) = (state_after(position), state_after(position + 1));
                for violation in invariants::check_leaving(&earlier, &later, *request) {
                    self.report(super::Violation::new(violation.id, violation.detail));
                }
            }
        }
    }

    /// Checks that a worker deletes no block of a dataset that is being written.
    pub fn block_deleted(&mut self, block: BlockId) {
        let directory = self.reference.directory();
        let writes = directory.writer(block.dataset).is_some();
        let open = directory
            .get(block.dataset)
            .is_some_and(|known| known.sealed.is_none());
        self.ensure(!writes && !open, "S15", || {
            format!("{block} is deleted while its dataset is being written")
        });
    }

    /// Handles a reduce task that runs again because all copies of its output were
    /// lost. Another attempt may then be accepted.
    pub(super) fn idle_again(&mut self, env: &mut Environment, task: TaskId) {
        if task.kind != TaskKind::Reduce || self.accepted.remove(&task).is_none() {
            return;
        }
        if self.reusing.contains(&task.round.job) {
            return;
        }
        let into_dataset = self.may_lose_blocks(task);
        if !into_dataset && self.varies(task.round.job) {
            env.note(Fact::ReduceReset);
            return;
        }
        env.note(Fact::OutputLost);
        self.ensure(into_dataset, "S3", || format!("{task} runs again"));
        self.trouble(task);
    }

    pub(super) fn writes_dataset(&self, job: JobId) -> bool {
        let known = self.reference.job(job);
        known.is_some_and(|job| matches!(job.spec.output, OutputLocation::Dataset { .. }))
    }

    /// Returns true if the task writes its output to a dataset.
    pub(super) fn may_lose_blocks(&self, task: TaskId) -> bool {
        let known = self.reference.job(task.round.job);
        known.is_some_and(|job| jobs::writes_dataset(&job.spec, task.round))
    }

    /// Returns true if the output dataset of a job that succeeded exists.
    pub(super) fn has_output(&self, job: JobId) -> bool {
        let mut datasets = self.reference.directory().iter();
        datasets.any(|known| known.job == Some(job) && known.sealed.is_some())
    }

    /// Describes what is wrong with the data after all faults have ended. Returns
    /// `None` if every existing block has enough copies and the disks hold no other
    /// blocks.
    pub fn data_problem(&self, disks: &Disks) -> Option<String> {
        let state = &self.reference;
        let directory = state.directory();
        if let Some(lost) = self.stays.iter().find(|id| directory.get(**id).is_none()) {
            return Some(format!("S6: {lost} was acknowledged but does not exist"));
        }
        if let Some(open) = directory.open().next() {
            return Some(format!("{open} is still open although nobody writes to it"));
        }
        for known in directory.iter() {
            for row in known.blocks.rows() {
                if let Some(problem) = row_problem(state, known, row, disks) {
                    return Some(problem);
                }
            }
        }
        disks.iter().find_map(|(worker, blocks)| {
            let worker = (*worker)?;
            let is_forgotten =
                |dataset| directory.get(dataset).is_none() && !state.is_gone(dataset);
            // Only an admin removes the blocks of datasets that a restore has forgotten.
            let may_stay =
                |block: BlockId| is_listed(state, block, worker) || is_forgotten(block.dataset);
            let left = blocks.keys().find(|block| !may_stay(**block))?;
            Some(format!("{worker} keeps {left}, which nobody needs"))
        })
    }
}

fn row_problem(state: &State, known: &Dataset, row: &BlockRow, disks: &Disks) -> Option<String> {
    let id = BlockId {
        dataset: known.id,
        index: row.index,
    };
    let holders: BTreeSet<WorkerId> = disks
        .iter()
        .filter(|(_, blocks)| blocks.contains_key(&id))
        .filter_map(|(worker, _)| *worker)
        .collect();
    let listed: BTreeSet<WorkerId> = row
        .workers
        .iter()
        .copied()
        .filter(|worker| disks.iter().any(|(owner, _)| *owner == Some(*worker)))
        .collect();
    let wanted = usize::from(known.spec.replicas).min(disks.len());
    if listed != holders {
        return Some(format!(
            "S6: {id} is on {holders:?} but listed on {listed:?}"
        ));
    }
    // A machine that takes no more copies may still have a good one.
    let counts = |holder: &&WorkerId| state.is_registered(**holder) && !is_marked(state, **holder);
    if !holders.is_empty() && row.workers.iter().filter(counts).count() < wanted {
        return Some(format!(
            "{id} is only on {holders:?}, wanted copies: {wanted}"
        ));
    }
    None
}
