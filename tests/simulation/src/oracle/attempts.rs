//! Checks the history of attempts: each is granted once and ends once, and only the
//! worker that it was granted to can report its outcome.

use vivat_core::command::{Applied, Command, Event, Reply};
use vivat_shared::attempt::Outcome;
use vivat_shared::details::StoreOutage;
use vivat_shared::ids::{AttemptId, JobId, TaskId, TaskKind, WorkerEpoch, WorkerId};

use super::segments::changes_workers;
use super::{AttemptState, Oracle};
use crate::environment::Environment;
use crate::evidence::Fact;
use crate::truth::is_marked;

impl Oracle {
    /// Returns the worker of a job's last grant, if it was marked then.
    pub fn marked_runner(&self, job: JobId) -> Option<WorkerId> {
        self.marked_runners.get(&job).copied()
    }

    pub(super) fn granted(
        &mut self,
        env: &mut Environment,
        attempt: AttemptId,
        worker: WorkerEpoch,
    ) {
        let task = attempt.task;
        if is_marked(&self.reference, worker.worker) {
            self.marked_runners.insert(attempt.job(), worker.worker);
        } else {
            self.marked_runners.remove(&attempt.job());
        }
        let known = self
            .attempt_states
            .insert(attempt, (worker, AttemptState::Live));
        self.ensure(known.is_none(), "S4", || {
            format!("{attempt} is granted a second time")
        });
        if task.kind == TaskKind::Notify {
            let former = self.live.insert(task, (attempt, None));
            self.ensure(former.is_none(), "S2", || {
                format!("{attempt} is granted beside {former:?}")
            });
            return;
        }
        let beside = self.live.get(&task).copied();
        self.note_beside(env, attempt, worker, beside);
        self.live
            .insert(task, (attempt, beside.map(|(other, _)| other)));
        let done = self.accepted.get(&task).copied();
        self.ensure(done.is_none(), "S3", || {
            format!("{attempt} is granted although {done:?} was accepted and not lost")
        });
        let current = self.epochs.get(&worker.worker) == Some(&worker);
        self.ensure(current, "S4", || {
            format!("{attempt} is granted to {worker}, whose epoch is not current")
        });
        // A backup attempt for a rerun is not a second rerun.
        let rerun = self.ever_accepted.contains(&task) && beside.is_none();
        if rerun {
            env.note(Fact::MapRanAgain);
        }
        let account = self.account(attempt.job());
        account.granted += 1;
        account.commits |= task.kind == TaskKind::Commit;
        account.reruns += u64::from(rerun);
        let ended = account.end;
        self.ensure(ended.is_none(), "S3", || {
            format!("{attempt} is granted after the end of its job")
        });
        // Only a map whose segments were lost or a reduce whose output blocks were lost
        // may run again, a reduce whose maps write other records, or one whose commit failed.
        let may = match task.kind {
            TaskKind::Map => true,
            TaskKind::Reduce => {
                self.may_lose_blocks(task)
                    || self.varies(attempt.job())
                    || self.account(attempt.job()).retries > 0
            }
            TaskKind::Plan | TaskKind::Close | TaskKind::Commit | TaskKind::Notify => false,
        };
        self.ensure(!rerun || may, "S3", || {
            format!("{attempt} repeats a task whose result was not lost")
        });
    }

    /// Records the end of a live attempt.
    fn end(&mut self, attempt: AttemptId, worker: WorkerEpoch, state: AttemptState) {
        let was = self.attempt_states.insert(attempt, (worker, state));
        self.ensure(was == Some((worker, AttemptState::Live)), "S4", || {
            format!("{attempt} of {worker} is {state:?}, and was {was:?}")
        });
        let live = self.live.remove(&attempt.task);
        let other = live.and_then(|(newer, older)| {
            let both = [Some(newer), older];
            both.into_iter().flatten().find(|other| *other != attempt)
        });
        if let Some(other) = other {
            self.live.insert(attempt.task, (other, None));
        }
    }

    /// Checks a second attempt at a task. There may be no third, and a commit has no second.
    fn note_beside(
        &mut self,
        env: &mut Environment,
        attempt: AttemptId,
        worker: WorkerEpoch,
        beside: Option<(AttemptId, Option<AttemptId>)>,
    ) {
        let Some((first, second)) = beside else {
            return;
        };
        let may_be = second.is_none() && attempt.task.kind != TaskKind::Commit;
        self.ensure(may_be, "S2", || {
            format!("{attempt} is granted to {worker} beside {first} and {second:?}")
        });
        self.backups.insert(attempt);
        env.note(Fact::BackupGranted);
    }

    pub(super) fn revoked(
        &mut self,
        env: &mut Environment,
        attempt: AttemptId,
        worker: WorkerEpoch,
    ) {
        if self.backups.contains(&attempt) {
            env.note(Fact::BackupRevoked);
        }
        self.end(attempt, worker, AttemptState::Revoked);
        if attempt.task.kind == TaskKind::Notify {
            return;
        }
        self.account(attempt.job()).revoked += 1;
        self.trouble(attempt.task);
    }

    pub(super) fn finished(
        &mut self,
        env: &mut Environment,
        commands: &[Command],
        attempt: AttemptId,
        worker: WorkerEpoch,
        accepted: bool,
    ) {
        let task = attempt.task;
        let state = if accepted {
            AttemptState::Accepted
        } else {
            AttemptState::Returned
        };
        self.end(attempt, worker, state);
        if task.kind == TaskKind::Notify {
            return;
        }
        let current = self.epochs.get(&worker.worker) == Some(&worker);
        self.ensure(current, "S4", || {
            format!("{attempt} was reported by {worker}, whose epoch is not current")
        });
        let reported = commands
            .iter()
            .find_map(|command| outcome_of(command, attempt, worker));
        let Some(outcome) = reported else {
            self.ensure(false, "S4", || format!("{attempt} ended without a report"));
            return;
        };
        // Nobody could read the blocks of such a result.
        let is_set_aside = outcome.is_result()
            && !accepted
            && (is_marked(&self.reference, worker.worker) || commands.iter().any(changes_workers));
        let outcome = if is_set_aside {
            &Outcome::Killed
        } else {
            outcome
        };
        // If a rerun has a backup attempt, only the last of the two to end counts.
        let rerun = self.ever_accepted.contains(&task) && !self.live.contains_key(&task);
        let account = self.account(attempt.job());
        match outcome {
            Outcome::Failed(_) => {
                account.failed += 1;
                *account.failures.entry(task).or_default() += 1;
            }
            Outcome::Killed | Outcome::Outdated { .. } => account.killed += 1,
            Outcome::HandedBack => {
                // The attempt never started.
                account.granted -= 1;
                account.reruns -= u64::from(rerun);
                env.note(Fact::AttemptHandedBack);
            }
            Outcome::Planned { .. }
            | Outcome::Staged(_)
            | Outcome::Mapped { .. }
            | Outcome::Reduced { .. }
            | Outcome::Committed
            | Outcome::Notified => account.accepted += 1,
            Outcome::Closed { broadcast, .. } => {
                account.accepted += 1;
                self.round_closed(env, task.round, broadcast);
            }
        }
        // An attempt that was handed back caused no trouble: no work was done or lost.
        let is_trouble = !accepted && *outcome != Outcome::HandedBack;
        let produced = outcome.is_result();
        self.ensure(produced == accepted, "S2", || {
            format!("{attempt} reported {outcome:?}, accepted: {accepted}")
        });
        if is_trouble {
            self.trouble(task);
        }
        if accepted {
            self.accept(env, attempt);
        }
    }

    fn accept(&mut self, env: &mut Environment, attempt: AttemptId) {
        let task = attempt.task;
        let beside = self.live.get(&task).copied();
        self.ensure(beside.is_none(), "S2", || {
            format!("{attempt} was accepted, but {beside:?} is still live")
        });
        if self.backups.contains(&attempt) {
            env.note(Fact::BackupWon);
        }
        let other = self.accepted.insert(task, attempt);
        self.ensure(other.is_none(), "S2", || {
            format!("{attempt} was accepted although {other:?} already was")
        });
        self.ever_accepted.insert(task);
        if task.kind == TaskKind::Plan {
            self.planned(attempt.job());
        }
        self.check_same_reads(attempt);
    }

    /// Checks that a map's segments may be used: either its outcome was just accepted,
    /// or its worker was lost and has come back.
    pub(super) fn located(&mut self, env: &mut Environment, map: AttemptId) {
        let counts = self.accepted.get(&map.task).copied();
        if counts == Some(map) {
            return;
        }
        env.note(Fact::MapRestored);
        let once =
            self.attempt_states.get(&map).map(|(_, state)| *state) == Some(AttemptState::Accepted);
        let running = self.live.get(&map.task).copied();
        self.ensure(once && counts.is_none() && running.is_none(), "S2", || {
            format!("{map} comes back; accepted: {counts:?}, running: {running:?}")
        });
        match self.kept.get_mut(&map.job()).filter(|it| it.is_unplanned) {
            Some(kept) => kept.accepted.insert(map.task, map),
            None => self.accepted.insert(map.task, map),
        };
    }

    pub(super) fn trouble(&mut self, task: TaskId) {
        let account = self.account(task.round.job);
        *account.troubles.entry(task).or_default() += 1;
    }

    /// Checks that a report is accepted if it ends a live attempt, and refused otherwise.
    pub(super) fn check_reports(&mut self, commands: &[Command], applied: &Applied) {
        let taken = commands
            .iter()
            .zip(&applied.replies)
            .filter(|(command, reply)| {
                matches!(command, Command::FinishAttempt { .. }) && **reply == Reply::Done
            })
            .count();
        let ended = applied
            .events
            .iter()
            .filter(|event| matches!(event, Event::AttemptFinished { .. }))
            .count();
        self.ensure(taken == ended, "S4", || {
            format!("{taken} reports were taken, {ended} attempts ended")
        });
    }

    /// Returns true if a job still has live attempts.
    pub(super) fn lives(&self, job: JobId) -> bool {
        let of_job = |task: &&TaskId| task.round.job == job && task.kind != TaskKind::Notify;
        self.live.keys().any(|task| of_job(&task))
    }
}

fn outcome_of(command: &Command, of: AttemptId, by: WorkerEpoch) -> Option<&Outcome> {
    match command {
        Command::FinishAttempt {
            attempt,
            worker,
            outcome,
            run,
        } if *attempt == of && *worker == by => {
            // The wait for a store costs no attempt.
            let waits = run.details.get::<StoreOutage>().is_some();
            Some(if waits { &Outcome::HandedBack } else { outcome })
        }
        Command::FinishAttempt { .. }
        | Command::OpenTerm { .. }
        | Command::SubmitJob { .. }
        | Command::CancelJob { .. }
        | Command::TimeOutJob { .. }
        | Command::RegisterWorker { .. }
        | Command::RestoreSegments { .. }
        | Command::ExpireWorker { .. }
        | Command::DrainWorker { .. }
        | Command::AssignAttempts { .. }
        | Command::AppendPlan { .. }
        | Command::ReportFetchFailure { .. }
        | Command::JudgeSegment { .. }
        | Command::RevokeAttempts { .. }
        | Command::RecallAttempts { .. }
        | Command::Data(_)
        | Command::Admission(_)
        | Command::Seat(_)
        | Command::DescribeJob { .. }
        | Command::RaiseLevel { .. }
        | Command::RemoveWorker { .. }
        | Command::LeaveCluster(_)
        | Command::Share(_)
        | Command::RetryJob { .. }
        | Command::GiveUpNotice { .. }
        | Command::DropKeptTasks { .. }
        | Command::MoveSegments { .. }
        | Command::AnnounceSecrets { .. }
        | Command::SubmitRequest { .. }
        | Command::Schedule { .. }
        | Command::SetLimits(_)
        | Command::SetHealth { .. }
        | Command::ForgetJob { .. } => None,
    }
}
