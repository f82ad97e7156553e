//! The rounds of a job that have task tables: the current one, and the early stages of a query.
//!
//! The current round of a query is its first unfinished stage. A later stage may begin *early*, as
//! soon as all that it reads is written. It has the round, the tasks and the output that it would
//! have had in its turn, so workers cannot tell the difference.

use serde::{Deserialize, Serialize};
use vivat_shared::details::{Details, EarlyStageTasks};
use vivat_shared::ids::{RoundId, TaskId, TaskKind};
use vivat_shared::view::TaskCounts;

use super::timeline::Span;
use super::times::RunTimes;
use super::{Active, DatasetOutput, Round, TaskTable};

/// A stage that has begun before its turn, and has not finished.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EarlyStage {
    pub(crate) round: Round,
    pub(crate) output: Option<DatasetOutput>,
    pub(crate) mishaps: Vec<Span>,
    pub(crate) run_times: RunTimes,
    /// What its accepted tasks have reported. The job gets it when the stage ends, or has its turn.
    pub(crate) details: Details,
}

/// A round whose tasks may be granted, with all that belongs to it.
#[derive(Debug, Clone, Copy)]
pub struct OpenRound<'a> {
    /// Its tasks.
    pub round: &'a Round,
    /// What they have written, if that becomes a dataset.
    pub output: Option<&'a DatasetOutput>,
    pub(crate) mishaps: &'a [Span],
    pub(crate) run_times: &'a RunTimes,
}

/// The same, for writing.
pub(crate) struct OpenRoundMut<'a> {
    pub(crate) round: &'a mut Round,
    pub(crate) output: &'a mut Option<DatasetOutput>,
    pub(crate) mishaps: &'a mut Vec<Span>,
    pub(crate) run_times: &'a mut RunTimes,
}

impl Active {
    /// Returns the current round, and then the early stages in their order.
    pub fn open_rounds(&self) -> impl Iterator<Item = OpenRound<'_>> {
        let current = OpenRound {
            round: &self.round,
            output: self.output.as_ref(),
            mishaps: &self.mishaps,
            run_times: &self.run_times,
        };
        let early = self.stages.early.iter().map(|stage| OpenRound {
            round: &stage.round,
            output: stage.output.as_ref(),
            mishaps: &stage.mishaps,
            run_times: &stage.run_times,
        });
        std::iter::once(current).chain(early)
    }

    pub(crate) fn open_rounds_mut(&mut self) -> impl Iterator<Item = OpenRoundMut<'_>> {
        let current = OpenRoundMut {
            round: &mut self.round,
            output: &mut self.output,
            mishaps: &mut self.mishaps,
            run_times: &mut self.run_times,
        };
        let early = self.stages.early.iter_mut().map(|stage| OpenRoundMut {
            round: &mut stage.round,
            output: &mut stage.output,
            mishaps: &mut stage.mishaps,
            run_times: &mut stage.run_times,
        });
        std::iter::once(current).chain(early)
    }

    /// Returns a round, unless it is over or has not begun.
    #[must_use]
    pub fn open_round(&self, id: RoundId) -> Option<OpenRound<'_>> {
        self.open_rounds().find(|open| open.round.id == id)
    }

    pub(crate) fn open_round_mut(&mut self, id: RoundId) -> Option<OpenRoundMut<'_>> {
        self.open_rounds_mut().find(|open| open.round.id == id)
    }

    /// Returns the tasks of the open rounds.
    pub fn rounds(&self) -> impl Iterator<Item = &Round> {
        self.open_rounds().map(|open| open.round)
    }

    /// Returns the outputs of the open rounds.
    pub(crate) fn round_outputs(&self) -> impl Iterator<Item = &DatasetOutput> {
        self.open_rounds().filter_map(|open| open.output)
    }

    /// Returns the round whose tasks are granted next. Without an idle task, that is the current.
    #[must_use]
    pub fn round_to_grant(&self) -> &Round {
        let mut rounds = self.rounds();
        let waiting = rounds.find(|round| round.reduces.counts().idle > 0);
        waiting.unwrap_or(&self.round)
    }

    /// Returns the first idle reduce of the open rounds that is not before `from`.
    pub(crate) fn next_idle_reduce(&self, from: TaskId) -> Option<(&Round, TaskId)> {
        let mut rounds = self.rounds().filter(|round| round.id >= from.round);
        rounds.find_map(|round| {
            let first = if round.id == from.round {
                from.index
            } else {
                0
            };
            let task = TaskId {
                round: round.id,
                kind: TaskKind::Reduce,
                index: round.reduces.next_idle(first)?,
            };
            Some((round, task))
        })
    }

    /// Adds up the reduces of the open rounds.
    pub(crate) fn reduce_counts(&self) -> TaskCounts {
        let each = self.rounds().map(|round| round.reduces.counts());
        each.fold(TaskCounts::default(), |sum, counts| TaskCounts {
            total: sum.total + counts.total,
            idle: sum.idle + counts.idle,
            running: sum.running + counts.running,
            completed: sum.completed + counts.completed,
        })
    }

    /// Returns all task tables, each with its round and kind.
    pub(crate) fn tables(&self) -> impl Iterator<Item = (RoundId, TaskKind, &TaskTable)> {
        let round = &self.round;
        let current = [
            (TaskKind::Plan, &round.planning),
            (TaskKind::Map, &round.maps),
            (TaskKind::Reduce, &round.reduces),
            (TaskKind::Close, &round.close),
            (TaskKind::Commit, &self.commit),
        ];
        let early = self.stages.early.iter().map(|stage| &stage.round);
        let current = current.map(|(kind, table)| (round.id, kind, table));
        current
            .into_iter()
            .chain(early.map(|round| (round.id, TaskKind::Reduce, &round.reduces)))
    }

    /// Returns how far the early stages are.
    pub(crate) fn early_tasks(&self) -> impl Iterator<Item = EarlyStageTasks> {
        let early = self.stages.early.iter();
        early.map(|stage| EarlyStageTasks::new(stage.round.id, stage.round.reduces.counts()))
    }

    /// Makes the round after the current one current. Returns the details of its tasks, if it has
    /// begun early.
    pub(crate) fn next_round(&mut self, age_ms: u64) -> Option<Details> {
        let next = RoundId {
            round: self.round.id.round.saturating_add(1),
            ..self.round.id
        };
        let Some(early) = self.stages.take_early(next) else {
            self.round = Round::new(next, 0, age_ms, self.numbers_from);
            return None;
        };
        (self.round, self.output) = (early.round, early.output);
        (self.mishaps, self.run_times) = (early.mishaps, early.run_times);
        Some(early.details)
    }

    /// Returns the first round, from the current one on, after which no stage has begun.
    pub(crate) fn last_begun_round(&self) -> RoundId {
        RoundId {
            round: self.round.id.round.max(self.stages.last_early_round),
            ..self.round.id
        }
    }
}
