//! The tasks of one kind of one round, in columns.
//!
//! ```text
//!            grant                 accepted outcome
//!   Idle ------------> Running --------------------> Completed
//!    ^                    |                              |
//!    +--------------------+------------------------------+
//!      failed, killed, lost                segments lost
//! ```
//!
//! A job may have millions of tasks. So fields that every task has take a few bytes in a column,
//! and rare data (running and failed attempts) is in sparse maps. The table only knows attempts and
//! workers as numbers, and `apply` decides whether a transition is allowed.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use vivat_shared::ids::{WorkerEpoch, WorkerId};
use vivat_shared::view::TaskCounts;

use super::column::ByteColumn;
use super::idle::IdleSet;
use super::sizes::Shortage;
use super::times::Times;
use crate::limits::BACKUP_NUMBER_MAX;

/// The state of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TaskState {
    /// Needs an attempt.
    Idle,
    /// One or two attempts are granted.
    Running,
    /// The outcome of an attempt was accepted.
    Completed,
}

const RUNNING: u8 = 1;
const COMPLETED: u8 = 2;
/// Set once the task has been completed. Its counters are in the sums, and another grant counts as
/// a rerun.
const COUNTED: u8 = 4;
/// The task is idle, and its worker may still have the completed attempt's output.
const RESTORABLE: u8 = 8;
/// The task's counters were taken out of the sums again.
const TAKEN_BACK: u8 = 16;
/// The flags that outlast an attempt.
const LASTING: u8 = COUNTED | TAKEN_BACK;

/// A granted attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Running {
    /// The attempt's number.
    pub number: u16,
    /// The worker that runs it.
    pub worker: WorkerEpoch,
}

/// Why an attempt ended without output.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum AttemptLoss {
    /// It returned an error.
    Failed,
    /// Its worker died while it ran.
    Crashed,
    /// Its worker was lost, for an unknown reason.
    Lost,
    /// It could not read or fetch data that other workers can.
    Moved,
    /// Its worker was too small, and there is a larger one.
    Lacked(Shortage),
}

impl AttemptLoss {
    /// Returns true if the next attempt should run on another worker.
    fn blames_worker(self) -> bool {
        match self {
            Self::Failed | Self::Crashed | Self::Moved | Self::Lacked(_) => true,
            Self::Lost => false,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct LostAttempt {
    number: u16,
    worker: WorkerId,
    loss: AttemptLoss,
}

/// Tasks of one kind in one round.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct TaskTable {
    status: ByteColumn,
    failures: ByteColumn,
    losses: ByteColumn,
    crashes: ByteColumn,
    /// The number of each task's last attempt; `from` if it had none.
    granted: Vec<u16>,
    /// Attempts are numbered after this number.
    from: u16,
    /// The number of each task's last accepted attempt; 0 if it had none.
    accepted: Vec<u16>,
    /// For each task, the index in `holders` of the worker that has the accepted output.
    holder: Vec<u32>,
    holders: Vec<WorkerEpoch>,
    holder_indexes: BTreeMap<WorkerEpoch, u32>,
    running: BTreeMap<u32, Vec<Running>>,
    lost_attempts: BTreeMap<u32, Vec<LostAttempt>>,
    idle: IdleSet,
    completed: u32,
    times: Times,
}

impl TaskTable {
    /// Creates idle tasks, whose attempts are numbered after `from`.
    pub(crate) fn new(len: u32, from: u16) -> Self {
        let columns = len as usize;
        Self {
            status: ByteColumn::zeros(columns),
            failures: ByteColumn::zeros(columns),
            losses: ByteColumn::zeros(columns),
            crashes: ByteColumn::zeros(columns),
            granted: vec![from; columns],
            from,
            accepted: vec![0; columns],
            holder: vec![0; columns],
            idle: IdleSet::all(len),
            times: Times::new(columns),
            ..Self::default()
        }
    }

    /// Returns the number of tasks.
    #[must_use]
    pub fn len(&self) -> u32 {
        u32::try_from(self.status.len()).unwrap_or(u32::MAX)
    }

    /// Returns true if there are no tasks.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.status.is_empty()
    }

    /// Returns the state of a task; `None` if there is no such task.
    #[must_use]
    pub fn state(&self, index: u32) -> Option<TaskState> {
        let status = *self.status.get(index as usize)?;
        Some(if status & RUNNING != 0 {
            TaskState::Running
        } else if status & COMPLETED != 0 {
            TaskState::Completed
        } else {
            TaskState::Idle
        })
    }

    /// Counts the tasks by state.
    #[must_use]
    pub fn counts(&self) -> TaskCounts {
        let (total, idle, completed) = (self.len(), self.idle.len(), self.completed);
        TaskCounts {
            total,
            idle,
            running: total - idle - completed,
            completed,
        }
    }

    /// Returns how many tasks have a granted attempt.
    pub(crate) fn running_tasks(&self) -> u32 {
        u32::try_from(self.running.len()).unwrap_or(u32::MAX)
    }

    /// Returns true if every task is completed.
    #[must_use]
    pub fn all_completed(&self) -> bool {
        self.completed == self.len()
    }

    /// Returns the lowest idle task that is not below `from`.
    #[must_use]
    pub fn next_idle(&self, from: u32) -> Option<u32> {
        self.idle.next(from)
    }

    /// Returns the granted attempts of a task.
    #[must_use]
    pub fn live(&self, index: u32) -> &[Running] {
        self.running.get(&index).map_or(&[], Vec::as_slice)
    }

    /// Returns true if exactly this attempt is granted to exactly this worker (S4).
    #[must_use]
    pub fn is_live(&self, index: u32, number: u16, worker: WorkerEpoch) -> bool {
        self.live(index).contains(&Running { number, worker })
    }

    /// Returns all granted attempts, by task.
    pub fn running(&self) -> impl Iterator<Item = (u32, Running)> + '_ {
        self.running
            .iter()
            .flat_map(|(index, attempts)| attempts.iter().map(move |running| (*index, *running)))
    }

    /// Returns the accepted attempt of a completed task, and the worker that has its output.
    #[must_use]
    pub fn accepted(&self, index: u32) -> Option<Running> {
        (self.state(index)? == TaskState::Completed).then(|| self.last_accepted(index))
    }

    fn last_accepted(&self, index: u32) -> Running {
        let index = index as usize;
        Running {
            number: self.accepted[index],
            worker: self.holders[self.holder[index] as usize],
        }
    }

    /// Returns the completed tasks whose output is on a worker, in order.
    pub(crate) fn held_by(&self, worker: WorkerEpoch) -> Vec<u32> {
        let Some(&holder) = self.holder_indexes.get(&worker) else {
            return Vec::new();
        };
        (0..self.len())
            .filter(|&index| {
                self.holder[index as usize] == holder
                    && self.state(index) == Some(TaskState::Completed)
            })
            .collect()
    }

    /// Counts, for each worker, the completed tasks that have their output there and pass
    /// `is_counted`.
    pub(crate) fn count_held(
        &self,
        is_counted: impl Fn(u32) -> bool,
    ) -> impl Iterator<Item = (WorkerEpoch, u64)> {
        let mut counts = vec![0; self.holders.len()];
        for index in 0..self.len() {
            if self.state(index) == Some(TaskState::Completed) && is_counted(index) {
                counts[self.holder[index as usize] as usize] += 1;
            }
        }
        self.holders.iter().copied().zip(counts)
    }

    /// Returns how often a task has failed.
    #[must_use]
    pub fn failures(&self, index: u32) -> u8 {
        self.failures.get(index as usize).copied().unwrap_or(0)
    }

    /// Returns how often a task was lost.
    #[must_use]
    pub fn losses(&self, index: u32) -> u8 {
        self.losses.get(index as usize).copied().unwrap_or(0)
    }

    /// Returns how often a worker has crashed while it ran a task.
    #[must_use]
    pub fn crashes(&self, index: u32) -> u8 {
        self.crashes.get(index as usize).copied().unwrap_or(0)
    }

    /// Returns the number of a task's last attempt; `from` if it had none.
    #[must_use]
    pub fn granted(&self, index: u32) -> u16 {
        self.granted.get(index as usize).copied().unwrap_or(0)
    }

    /// Returns true if the task ever had an attempt.
    #[must_use]
    pub fn was_granted(&self, index: u32) -> bool {
        self.granted(index) > self.from
    }

    /// Returns the highest attempt number of all tasks.
    pub(crate) fn highest_granted(&self) -> u16 {
        self.granted.iter().copied().max().unwrap_or(self.from)
    }

    /// Returns true if the task was ever completed.
    #[must_use]
    pub fn was_completed(&self, index: u32) -> bool {
        self.has(index, COUNTED)
    }

    /// Returns the workers on which the next attempt of a task should not run.
    pub fn avoided(&self, index: u32) -> impl Iterator<Item = WorkerId> + '_ {
        self.lost_attempts
            .get(&index)
            .into_iter()
            .flatten()
            .filter(|attempt| attempt.loss.blames_worker())
            .map(|attempt| attempt.worker)
    }

    /// Returns how often a task was sent to another worker although it had not failed.
    pub(crate) fn moves(&self, index: u32) -> usize {
        self.moved_from(index).count()
    }

    /// Returns the workers that it has left in that way.
    pub(crate) fn moved_from(&self, index: u32) -> impl Iterator<Item = WorkerId> + '_ {
        let lost = self.lost_attempts.get(&index).into_iter().flatten();
        lost.filter(|attempt| attempt.loss == AttemptLoss::Moved)
            .map(|attempt| attempt.worker)
    }

    /// Returns how often it has left one worker in that way.
    pub(crate) fn moves_from(&self, index: u32, worker: WorkerId) -> usize {
        self.moved_from(index)
            .filter(|from| *from == worker)
            .count()
    }

    /// Returns the workers that were too small for a task, with what it lacked there.
    pub(crate) fn shortages(&self, index: u32) -> impl Iterator<Item = (WorkerId, Shortage)> + '_ {
        let lost = self.lost_attempts.get(&index).into_iter().flatten();
        lost.filter_map(|attempt| match attempt.loss {
            AttemptLoss::Lacked(kind) => Some((attempt.worker, kind)),
            AttemptLoss::Failed | AttemptLoss::Crashed | AttemptLoss::Lost | AttemptLoss::Moved => {
                None
            }
        })
    }

    fn has(&self, index: u32, flag: u8) -> bool {
        self.status
            .get(index as usize)
            .is_some_and(|status| status & flag != 0)
    }

    /// Idle -> Running. Returns `None` if the task is not idle or has no attempt numbers left.
    /// Times are in milliseconds since the job's submission.
    pub(crate) fn grant(&mut self, index: u32, worker: WorkerEpoch, at_ms: u32) -> Option<u16> {
        if self.state(index)? != TaskState::Idle {
            return None;
        }
        let at = index as usize;
        let number = self.granted[at].checked_add(1)?;
        self.granted[at] = number;
        self.status[at] = (self.status[at] & LASTING) | RUNNING;
        self.idle.remove(index);
        self.running.insert(index, vec![Running { number, worker }]);
        self.times.grant(index, number, at_ms);
        Some(number)
    }

    /// Returns the worker of a task's only attempt, or `None` if the task can't have a second one.
    pub(crate) fn lone_holder(&self, index: u32) -> Option<WorkerId> {
        match self.live(index) {
            [only] if self.granted(index) - self.from < BACKUP_NUMBER_MAX => {
                Some(only.worker.worker)
            }
            _ => None,
        }
    }

    /// Running{1} -> Running{2}. Returns `None` if the task can't have a second attempt.
    pub(crate) fn grant_backup(
        &mut self,
        index: u32,
        worker: WorkerEpoch,
        at_ms: u32,
    ) -> Option<u16> {
        self.lone_holder(index)?;
        let number = self.granted(index).checked_add(1)?;
        self.granted[index as usize] = number;
        let beside = self.running.get_mut(&index)?;
        beside.push(Running { number, worker });
        self.times.grant(index, number, at_ms);
        Some(number)
    }

    /// Returns when an attempt was granted.
    #[must_use]
    pub fn granted_at_ms(&self, index: u32, number: u16) -> Option<u32> {
        self.times.granted_at(index, number)
    }

    /// Returns a task's last accepted attempt, also if its output was lost, and when it began and
    /// ended. Leaves out an attempt from before a retry.
    pub(crate) fn accepted_times(&self, index: u32) -> Option<(Running, u32, u32)> {
        let (began, ended) = self.times.get(index)?;
        (self.accepted[index as usize] > self.from)
            .then(|| (self.last_accepted(index), began, ended))
    }

    /// Returns the median duration of the accepted attempts, in milliseconds.
    pub(crate) fn median_ms(&self) -> Option<u64> {
        self.times.median_ms()
    }

    /// Removes a granted attempt. Returns true if the task is idle now.
    pub(crate) fn release(&mut self, index: u32, number: u16) -> bool {
        let Some(attempts) = self.running.get_mut(&index) else {
            return false;
        };
        attempts.retain(|running| running.number != number);
        self.times.release(index, number);
        if !attempts.is_empty() {
            return false;
        }
        self.running.remove(&index);
        self.status[index as usize] &= LASTING;
        self.idle.insert(index);
        true
    }

    /// Returns the other granted attempt of a task.
    pub(crate) fn beside(&self, index: u32, number: u16) -> Option<Running> {
        let mut live = self.live(index).iter().copied();
        live.find(|other| other.number != number)
    }

    /// Running -> Completed by the only granted attempt. Returns true if the sums lack the task's
    /// counters, so they must be added.
    pub(crate) fn complete(&mut self, index: u32, running: Running, at_ms: u32) -> bool {
        self.running.remove(&index);
        let at = index as usize;
        let first = self.status[at] & LASTING != COUNTED;
        self.status[at] = COMPLETED | COUNTED;
        self.accepted[at] = running.number;
        self.holder[at] = self.holder_index(running.worker);
        self.lost_attempts.remove(&index);
        self.completed += 1;
        self.times.accept(index, running.number, at_ms);
        first
    }

    /// Records that the counters of all tasks were taken out of the sums.
    pub(crate) fn count_again(&mut self) {
        for index in 0..self.len() {
            if self.was_completed(index) {
                self.status[index as usize] |= TAKEN_BACK;
            }
        }
    }

    fn holder_index(&mut self, worker: WorkerEpoch) -> u32 {
        if let Some(&holder) = self.holder_indexes.get(&worker) {
            return holder;
        }
        let holder = u32::try_from(self.holders.len()).unwrap_or(u32::MAX);
        self.holders.push(worker);
        self.holder_indexes.insert(worker, holder);
        holder
    }

    /// Completed -> Idle, because the output is gone or its worker is away. `restorable` says that
    /// the worker may return with it.
    pub(crate) fn lose(&mut self, index: u32, restorable: bool) {
        if self.state(index) != Some(TaskState::Completed) {
            return;
        }
        self.status[index as usize] = COUNTED | if restorable { RESTORABLE } else { 0 };
        self.completed -= 1;
        self.idle.insert(index);
    }

    /// Returns true if this attempt's output can be restored: the task has not been granted since
    /// [`Self::lose`], and this worker had the output in an earlier registration.
    pub(crate) fn is_restorable(&self, index: u32, number: u16, worker: WorkerId) -> bool {
        self.has(index, RESTORABLE) && {
            let last = self.last_accepted(index);
            last.number == number && last.worker.worker == worker
        }
    }

    /// Returns the worker that may still have a task's output from an earlier registration.
    #[must_use]
    pub fn may_return_with(&self, index: u32) -> Option<WorkerId> {
        self.has(index, RESTORABLE)
            .then(|| self.last_accepted(index).worker.worker)
    }

    /// Idle -> Completed by the attempt that was accepted before. The loss no longer counts.
    pub(crate) fn restore(&mut self, index: u32, worker: WorkerEpoch) {
        let at = index as usize;
        self.status[at] = COMPLETED | COUNTED;
        self.holder[at] = self.holder_index(worker);
        self.losses[at] = self.losses[at].saturating_sub(1);
        self.idle.remove(index);
        self.completed += 1;
    }

    /// Records that another worker, or another epoch of the same one, has a completed task's
    /// output.
    pub(crate) fn move_output(&mut self, index: u32, to: WorkerEpoch) {
        self.holder[index as usize] = self.holder_index(to);
    }

    /// Prepares the table for a retry, whose attempts are numbered after `from`. Completed tasks
    /// stay completed. The others become idle, and no failure or loss counts any more.
    pub(crate) fn reopen(&mut self, from: u16) {
        for (index, running) in Vec::from_iter(self.running()) {
            self.release(index, running.number);
        }
        for column in [&mut self.failures, &mut self.losses, &mut self.crashes] {
            *column = ByteColumn::zeros(column.len());
        }
        self.lost_attempts.clear();
        self.granted.fill(from);
        self.from = from;
    }

    /// Records why an attempt ended without output. Returns how often that has happened to the
    /// task.
    pub(crate) fn record_loss(
        &mut self,
        index: u32,
        number: u16,
        worker: WorkerId,
        loss: AttemptLoss,
    ) -> u8 {
        self.lost_attempts
            .entry(index)
            .or_default()
            .push(LostAttempt {
                number,
                worker,
                loss,
            });
        match loss {
            AttemptLoss::Failed => bump(&mut self.failures, index),
            AttemptLoss::Crashed => bump(&mut self.crashes, index),
            AttemptLoss::Lost | AttemptLoss::Moved | AttemptLoss::Lacked(_) => {
                bump(&mut self.losses, index)
            }
        }
    }

    /// Lets each task skip so many attempt numbers. None may be running.
    pub(crate) fn skip_numbers(&mut self, count: u16) {
        for number in self.granted.iter_mut().chain([&mut self.from]) {
            *number = number.saturating_add(count);
        }
    }

    /// Counts a loss for which no worker is to blame, such as a killed attempt or a lost segment.
    pub(crate) fn count_loss(&mut self, index: u32) -> u8 {
        bump(&mut self.losses, index)
    }

    /// Counts a lost attempt as a crash, because it was running when its worker died. Returns the
    /// task's crashes; `None` if no such loss is remembered.
    pub(crate) fn blame(&mut self, index: u32, number: u16, worker: WorkerId) -> Option<u8> {
        let lost = LostAttempt {
            number,
            worker,
            loss: AttemptLoss::Lost,
        };
        let remembered = self.lost_attempts.get_mut(&index)?;
        let attempt = remembered.iter_mut().find(|known| **known == lost)?;
        attempt.loss = AttemptLoss::Crashed;
        let losses = &mut self.losses[index as usize];
        *losses = losses.saturating_sub(1);
        Some(bump(&mut self.crashes, index))
    }

    /// Estimates the memory of the table in bytes.
    pub(crate) fn memory_bytes(&self) -> u64 {
        let columns = self.status.len() * 4
            + self.granted.capacity() * 2
            + self.accepted.capacity() * 2
            + self.holder.capacity() * 4;
        let sparse = (self.running.len() + self.lost_attempts.len() + self.holders.len()) * 96;
        (columns + sparse + self.times.memory_bytes()) as u64
    }
}

fn bump(column: &mut ByteColumn, index: u32) -> u8 {
    let count = &mut column[index as usize];
    *count = count.saturating_add(1);
    *count
}
