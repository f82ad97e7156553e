//! Handles the outcomes that workers report.
//!
//! A worker repeats a report until it is answered. If the first answer was lost, the second must be
//! the same. `apply` refuses the duplicate, but the state shows that this attempt's outcome was the
//! one accepted.

use vivat_core::command::{Command, Rejection, Reply};
use vivat_core::{Level, has_the_outcome};
use vivat_shared::attempt::{AttemptFailure, ClosedBroadcast, Outcome};
use vivat_shared::cause::FailureCause;
use vivat_shared::compat;
use vivat_shared::dataset::ReplicatedBlock;
use vivat_shared::ids::{AttemptId, TaskKind, WorkerEpoch};
use vivat_shared::run_time::RunReport;

use super::ahead::Ahead;
use super::error::LeaderError;
use super::{Leader, proposer};

/// The answer to one report.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Verdict {
    /// The attempt.
    pub attempt: AttemptId,
    /// True if the outcome was accepted. False if the attempt is not granted (any more); the worker
    /// may then delete its files.
    pub accepted: bool,
}

impl Leader {
    /// Proposes outcomes, and returns for each whether it was accepted.
    ///
    /// # Errors
    ///
    /// Returns a [`LeaderError`]. After `OutcomeUnknown` the worker must repeat the same reports.
    pub async fn report(
        &self,
        worker: WorkerEpoch,
        reports: Vec<(AttemptId, Outcome, RunReport)>,
    ) -> Result<Vec<Verdict>, LeaderError> {
        self.hear(worker)?;
        let arrived = reports.iter().map(|(attempt, _, _)| *attempt);
        self.health.watch().note_arrival(worker, arrived);
        let mut verdicts = Vec::with_capacity(reports.len());
        let mut attempts = Vec::with_capacity(reports.len());
        let mut commands = Vec::with_capacity(reports.len());
        for (attempt, outcome, run) in reports {
            if self.is_sealed(worker, attempt) {
                let accepted = true;
                verdicts.push(Verdict { attempt, accepted });
                continue;
            }
            attempts.push(attempt);
            commands.push(self.finish_command(attempt, worker, outcome, run));
        }
        for command in &commands {
            if let Command::FinishAttempt { outcome, .. } = command {
                for block in first_blocks(outcome) {
                    self.data.note_recorded(block.summary.id.dataset);
                }
            }
        }
        let replies = if commands.is_empty() {
            Vec::new()
        } else {
            let ahead = Ahead::of_reports(self, &commands);
            commands.extend(ahead.command());
            self.propose(commands).await?
        };
        self.sessions().note_reported(worker, &attempts);
        for (attempt, reply) in attempts.into_iter().zip(replies) {
            let accepted = match reply {
                Reply::Done => true,
                Reply::Rejected(Rejection::StaleEpoch { .. } | Rejection::UnknownWorker(_)) => {
                    return Err(LeaderError::StaleEpoch { worker });
                }
                Reply::Rejected(_)
                | Reply::Job { .. }
                | Reply::Retried { .. }
                | Reply::Registered(_)
                | Reply::Dataset { .. }
                | Reply::Version(_)
                | Reply::Token(_)
                | Reply::Assigned(_) => self
                    .raft
                    .read(|state| has_the_outcome(state, worker, attempt)),
            };
            verdicts.push(Verdict { attempt, accepted });
        }
        Ok(verdicts)
    }

    /// Proposes a piece of a plan. The last piece comes with the plan's outcome.
    ///
    /// # Errors
    ///
    /// Returns a [`LeaderError`], also if the piece is rejected. The answer does not say whether
    /// the outcome was accepted: the worker learns that when it reports the attempt.
    pub async fn append_plan(
        &self,
        attempt: AttemptId,
        worker: WorkerEpoch,
        piece: Command,
        seal: Option<(Outcome, RunReport)>,
    ) -> Result<(), LeaderError> {
        self.hear(worker)?;
        self.health
            .watch()
            .note_arrival(worker, std::iter::once(attempt));
        if self.is_sealed(worker, attempt) {
            return Ok(());
        }
        let seal = seal.map(|(outcome, run)| self.finish_command(attempt, worker, outcome, run));
        let commands = std::iter::once(piece).chain(seal).collect();
        let mut replies = self.propose(commands).await?;
        replies.truncate(1);
        super::only(replies).map(drop)
    }

    /// Returns the command for a report, in the form that all masters can decode.
    fn finish_command(
        &self,
        attempt: AttemptId,
        worker: WorkerEpoch,
        mut outcome: Outcome,
        mut run: RunReport,
    ) -> Command {
        let level = self.raft.level();
        // No honest worker reports these before there are stages.
        if level < Level::V0_3 && matches!(outcome, Outcome::Staged(_) | Outcome::Outdated { .. }) {
            outcome = broken("its step has no stages".to_owned());
        }
        // The level may rise before the entry is applied, so the entry has only one spelling.
        if level < Level::V0_5 {
            run = RunReport {
                time: run.time,
                input: run.input,
                ..RunReport::default()
            };
        } else if !run.details.is_empty() {
            compat::remove_old_spellings(&mut outcome);
        }
        within_an_entry(attempt, worker, outcome, run)
    }

    /// Returns true if the attempt is a plan whose outcome was already accepted.
    fn is_sealed(&self, worker: WorkerEpoch, attempt: AttemptId) -> bool {
        attempt.task.kind == TaskKind::Plan
            && self
                .raft
                .read(|state| has_the_outcome(state, worker, attempt))
    }
}

/// Returns the first block of each dataset that an outcome adds to the directory.
fn first_blocks(outcome: &Outcome) -> impl Iterator<Item = &ReplicatedBlock> {
    let (written, log) = match outcome {
        Outcome::Reduced { blocks, log, .. } => (blocks.first(), log.as_ref()),
        Outcome::Closed {
            broadcast: ClosedBroadcast::Stored(blocks),
            ..
        } => (blocks.first(), None),
        Outcome::Staged(staged) => match &staged.plan {
            ClosedBroadcast::Stored(blocks) => (blocks.first(), None),
            ClosedBroadcast::Inline(_) => (None, None),
        },
        Outcome::Mapped { log, .. } => (None, log.as_ref()),
        Outcome::Failed(failure) => (None, failure.log.as_ref()),
        Outcome::Planned { .. }
        | Outcome::Outdated { .. }
        | Outcome::Closed { .. }
        | Outcome::Committed
        | Outcome::Notified
        | Outcome::Killed
        | Outcome::HandedBack => (None, None),
    };
    let logged = log.and_then(|log| log.blocks.first());
    written.into_iter().chain(logged)
}

/// Returns the command for a report. If an outcome is too large for a log entry, the attempt counts
/// as failed. If it were refused instead, the worker would repeat it for ever, with all other
/// reports of the same call.
fn within_an_entry(
    attempt: AttemptId,
    worker: WorkerEpoch,
    outcome: Outcome,
    run: RunReport,
) -> Command {
    let command = |outcome, run| Command::FinishAttempt {
        attempt,
        worker,
        outcome,
        run,
    };
    let reported = command(outcome, run);
    match proposer::size_of(&reported) {
        Ok(_) => reported,
        Err(error) => command(
            broken(format!("the report of its outcome is too large: {error}")),
            RunReport::default(),
        ),
    }
}

fn broken(detail: String) -> Outcome {
    Outcome::Failed(AttemptFailure {
        log: None,
        cause: FailureCause::Internal { detail },
        input: None,
        output_tail: String::new(),
    })
}
