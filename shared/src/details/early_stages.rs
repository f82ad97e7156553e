//! What masters tell about the stages of a query that run before their turn.

use prost::Message;

use super::{Detail, Rule, Scope, StageReads};
use crate::ids::RoundId;
use crate::view::{JobView, TaskCounts};

/// How far a stage is that runs before its turn. Masters add this to a job's view.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct EarlyStageTasks {
    /// See [`StageReads::stage_key`].
    #[prost(string, tag = "1")]
    pub stage: String,
    /// All of its tasks.
    #[prost(uint32, tag = "2")]
    pub total: u32,
    /// Those that are granted.
    #[prost(uint32, tag = "3")]
    pub running: u32,
    /// Those that are done.
    #[prost(uint32, tag = "4")]
    pub completed: u32,
}

impl EarlyStageTasks {
    /// Describes the stage of this round.
    #[must_use]
    pub fn new(round: RoundId, tasks: TaskCounts) -> Self {
        Self {
            stage: StageReads::stage_key(round.step, round.round),
            total: tasks.total,
            running: tasks.running,
            completed: tasks.completed,
        }
    }
}

/// Returns the granted reduces of a job that runs, with those of its early stages.
#[must_use]
pub fn running_reduces(job: &JobView) -> u32 {
    let early = job.details.all::<EarlyStageTasks>();
    early.fold(job.reduce.running, |sum, stage| {
        sum.saturating_add(stage.running)
    })
}

impl Detail for EarlyStageTasks {
    const KIND: &'static str = "tasks-of-early-stages";
    const RULE: Rule = Rule::list(u8::MAX).with_scope(Scope::Failure);

    fn key(&self) -> String {
        self.stage.clone()
    }
}

/// The granted tasks of all early stages that wait on their workers. The leader adds this to a
/// job's view, whose `waiting_on_workers` counts only the current round.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct EarlyTasksWaiting {
    /// Their number.
    #[prost(uint32, tag = "1")]
    pub count: u32,
}

impl EarlyTasksWaiting {
    /// Tells of so many tasks.
    #[must_use]
    pub fn new(count: u32) -> Self {
        Self { count }
    }
}

impl Detail for EarlyTasksWaiting {
    const KIND: &'static str = "waiting-tasks-of-early-stages";
    const RULE: Rule = Rule::ONE;
}

/// Returns how many of the [`running_reduces`] wait on their workers.
#[must_use]
pub fn waiting_reduces(job: &JobView) -> u32 {
    let early = job.details.get::<EarlyTasksWaiting>();
    let early = early.map_or(0, |waiting| waiting.count);
    job.waiting_on_workers.reduces.saturating_add(early)
}
