//! Steps that save finished work: retries of jobs, and handovers of segments.

use std::collections::BTreeSet;

use vivat_core::command::{Command, Grant, Reply};
use vivat_core::state::{Job, Round};
use vivat_core::{drain, placement};
use vivat_shared::attempt::Outcome;
use vivat_shared::ids::{JobId, TaskId, TaskKind, WorkerEpoch};

use super::world::{World, pick};
use crate::script::build;

impl World {
    /// Retries a job, or drops the tasks that it keeps. A job with finished tasks is cancelled
    /// first, because few would fail by chance.
    pub fn retry(&mut self, dice: [u16; 4]) {
        let has_work = |job: &&Job| {
            job.active().is_none_or(|active| {
                active.round().finished_tasks() > 0 || !active.stages.written.is_empty()
            })
        };
        let jobs: Vec<_> = self
            .state()
            .jobs()
            .filter(has_work)
            .map(|it| it.id)
            .collect();
        let Some(&job) = pick(&jobs, dice[0]) else {
            return;
        };
        let key = format!("retry-{}", dice[1]);
        self.one(match dice[2] % 8 {
            0 => Command::DropKeptTasks { job },
            1..=3 => Command::CancelJob { job },
            _ => Command::RetryJob { key, job },
        });
    }

    /// Runs the inner stages of a query, and then replaces its plan. Few would get so far by
    /// chance. Returns `None` if the job has no stages, or the worker gets no task.
    pub fn plan_again_amid_stages(
        &mut self,
        job: JobId,
        worker: WorkerEpoch,
        dice: [u16; 4],
    ) -> Option<()> {
        self.state().job(job)?.active()?.stage()?;
        // The first task may fail, and then waits for a second opinion while another stage runs.
        let mut misses_input = dice[3].is_multiple_of(3);
        loop {
            let active = self.state().job(job)?.active()?;
            let is_waiting = |round: &&Round| round.reduces.next_idle(0).is_some();
            let latest = active.rounds().filter(is_waiting).last();
            let round = latest
                .filter(|_| (dice[0] % 2 == 1) != misses_input)
                .unwrap_or(active.round());
            let is_inner = active.is_inner_stage();
            let (kind, index) = match active.stage() {
                Some(_) => (TaskKind::Reduce, round.reduces.next_idle(0)?),
                None => (TaskKind::Plan, 0),
            };
            let task = TaskId {
                round: round.id,
                kind,
                index,
            };
            let term = self.state().term();
            let grants = vec![Grant {
                task,
                worker,
                backup: false,
            }];
            self.one(Command::AssignAttempts { term, grants });
            let (attempt, _) = self
                .live()
                .into_iter()
                .find(|(attempt, _)| attempt.task == task)?;

            let outcome = if std::mem::take(&mut misses_input) {
                build::failed("not-found", None)
            } else if is_inner || kind == TaskKind::Plan {
                self.success(attempt, worker, 1 + dice[2] % 3)
            } else {
                Outcome::Outdated {
                    reason: "a guess".to_owned(),
                }
            };
            self.one(Command::FinishAttempt {
                attempt,
                worker,
                outcome,
                run: Default::default(),
            });
            self.note_rounds(attempt);
            if kind == TaskKind::Plan {
                return Some(());
            }
        }
    }

    /// Moves the segments that the leader would, and checks that their workers need them no more.
    pub fn hand_over(&mut self, dice: [u16; 4]) {
        let turn = usize::from(dice[0]);
        for order in placement::handovers(
            self.state(),
            &placement::DiskView::default(),
            &BTreeSet::new(),
            turn,
        ) {
            let (from, to, maps) = (order.from, order.to, order.maps);
            let left =
                drain::logged_holdings(self.state(), from.worker).segments - maps.len() as u64;
            let moved = Command::MoveSegments { from, to, maps };
            assert_eq!(self.one(moved.clone()), Reply::Done);
            assert_eq!(
                drain::logged_holdings(self.state(), from.worker).segments,
                left
            );
            assert_eq!(self.propose(vec![moved]).events, [], "S5");
            self.seen.insert("segments moved");
        }
    }
}
