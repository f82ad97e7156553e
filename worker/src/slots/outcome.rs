//! Turns the end of an attempt's work into its outcome, and records that.

use std::sync::atomic::Ordering;
use std::time::Duration;

use vivat_shared::attempt::{AttemptFailure, Outcome, Work};
use vivat_shared::cause::{FailureCause, InputRange};
use vivat_shared::compat;
use vivat_shared::details::{
    DiscardedPlan, GrantTerms, MemoryShortage, NoCommandBegun, StoresServed, WrongSetup,
};
use vivat_shared::ids::TaskKind;
use vivat_shared::limits::OUTPUT_TAIL_BYTES_MAX;
use vivat_shared::stage::ReplanReason;
use vivat_shared::timeline::KillReason;

use super::Slots;
use crate::attempt::downloads::tell_downloads;
use crate::attempt::log::{KeptLog, keep_log};
use crate::attempt::slot::Slot;
use crate::attempt::{CAUSE_BYTES_MAX, Fault, clip};
use crate::held::{Grant, StartedAttempt};
use crate::outputs::cleanup::discard_output;

/// More than the usual time between two heartbeats.
const DELETION_TIME: Duration = Duration::from_millis(1_500);
/// A full disk is no failure if this part of it is freed in that time.
const FREED_DIVISOR: u64 = 16;

/// How the work of an attempt ended. The outer error is the message of a panic.
pub(super) type Ended = Result<Result<Outcome, Fault>, String>;

impl Slots {
    /// Turns the end of the work into an outcome and records it.
    pub(super) fn end(&self, started: StartedAttempt, slot: &Slot, log: &KeptLog, ended: Ended) {
        let grant = started.grant.clone();
        self.die_if_asked(slot.cell);
        if matches!(ended, Ok(Err(Fault::Cause(_)) | Ok(Outcome::Failed(_)))) {
            self.services.give_way_if_secret_is_gone(&grant);
        }
        let mut outcome = match ended {
            Ok(_) if grant.awaits_input.load(Ordering::SeqCst) => Outcome::HandedBack,
            Ok(Ok(outcome)) => outcome,
            Ok(Err(Fault::Stopped)) => Outcome::Killed,
            Ok(Err(Fault::Outdated(reason))) if self.needs_ordinary_slot(&grant, &reason) => {
                grant.report.lock().kill_reason = Some(KillReason::SpareMemory);
                Outcome::Killed
            }
            Ok(Err(Fault::Outdated(reason))) => outdated(&grant, &reason),
            Ok(Err(Fault::Cause(FailureCause::DiskFull { .. }))) if self.gets_room(&grant) => {
                grant.report.lock().kill_reason = Some(KillReason::DiskFull);
                Outcome::Killed
            }
            Ok(Err(Fault::Cause(cause))) => {
                failed(&grant, log.secrets.mask_cause(cause), String::new())
            }
            Ok(Err(Fault::OutOfMemory(cause))) => {
                grant.tell(&MemoryShortage::default());
                failed(&grant, cause, String::new())
            }
            Ok(Err(Fault::BadSegment { map })) => return self.fetch_again(started, map),
            Err(panic) => self.panicked(&grant, log.secrets.mask(&panic), slot.cell),
        };
        tell_about_stores(&grant, &outcome);
        tell_downloads(&self.services, &grant);
        keep_log(&self.services, &grant, log, &mut outcome);
        if let Outcome::Failed(failure) = &outcome {
            // The next pull must say so if the disk is full, or it would bring the next failure.
            self.services.dir.check_full();
            if log.has_lacked_memory() {
                let is_of_command = true;
                grant.tell(&MemoryShortage { is_of_command });
            }
            if grant.has_side_effects() && !has_begun_a_command(&grant, &failure.cause) {
                grant.tell(&NoCommandBegun {});
            }
        }
        match &outcome {
            Outcome::Failed(failure) => tracing::warn!(
                attempt = %grant.attempt,
                cause = %failure.cause,
                "attempt failed"
            ),
            // The bytes of a plan have the URLs of its inputs, in a form that no mask finds.
            Outcome::Staged(plan) => {
                tracing::debug!(attempt = %grant.attempt, stages = ?plan.stages, "attempt ended");
            }
            outcome => tracing::debug!(attempt = %grant.attempt, ?outcome, "attempt ended"),
        }
        let produced = outcome.is_result();
        if !produced {
            slot.cache.clear();
        }
        let wanted = self.attempts.change(|held| held.finish(&started, outcome));
        if !wanted || !produced {
            discard_output(&self.services, &grant);
        }
    }

    /// Waits a moment after a task of a stage has found the disk full, and returns true if much
    /// room has become free. Outputs that no stage needs are deleted only after a heartbeat.
    fn gets_room(&self, grant: &Grant) -> bool {
        if !matches!(grant.work, Work::Stage(_)) || grant.has_side_effects() {
            return false;
        }
        let blocks = &self.services.blocks;
        let before = blocks.store().usage();
        let pause = async { tokio::time::sleep(DELETION_TIME).await };
        blocks.wait(pause, &grant.stopped);
        let freed_bytes = before.used.saturating_sub(blocks.store().usage().used);
        freed_bytes > before.budget / FREED_DIVISOR
    }

    fn panicked(&self, grant: &Grant, message: String, cell: usize) -> Outcome {
        if let Err(error) = self.services.dir.clear_slot_scratch(cell) {
            tracing::warn!(error = %error, "cannot delete what a panic left");
        }
        let cause = FailureCause::Panicked {
            message: message.clone(),
        };
        failed(grant, cause, message)
    }

    fn fetch_again(&self, started: StartedAttempt, map: u32) {
        tracing::warn!(attempt = %started.grant.attempt, map, "segment is damaged; fetched again");
        if self.attempts.change(|held| held.fetch_again(&started)) {
            let fetched = started.fetched.map(|mut fetched| {
                fetched.give_up(map);
                fetched
            });
            self.shuffle.fetch(started.grant, fetched);
        } else {
            discard_output(&self.services, &started.grant);
        }
    }

    /// Returns true if a task asks for another plan only because it ran in the spare slot.
    fn needs_ordinary_slot(&self, grant: &Grant, reason: &ReplanReason) -> bool {
        let had_less = self.services.memory_bytes(grant) < self.services.slot_memory_bytes;
        had_less && *reason == ReplanReason::OutOfMemory
    }
}

/// Returns true if a failed attempt may have run a command with side effects.
fn has_begun_a_command(grant: &Grant, cause: &FailureCause) -> bool {
    // An attempt is past recall just before it starts a command, so also if that is not found.
    let counts = grant.progress.counts();
    let is_first_start = matches!(grant.work, Work::Stage(_))
        && matches!(cause, FailureCause::CommandNotFound { .. })
        && counts.inputs_succeeded + counts.inputs_failed == 0;
    grant.progress.is_past_recall() && !is_first_start
}

/// Adds to the report what the masters need to tell an outage from a wrong address.
fn tell_about_stores(grant: &Grant, outcome: &Outcome) {
    let has_failed = matches!(outcome, Outcome::Failed(_));
    if has_failed && let Some(outage) = grant.requests.outage() {
        grant.tell(&outage);
    }
    if has_failed || grant.attempt.task.kind == TaskKind::Plan {
        grant.tell_answered_stores();
    }
    let terms: GrantTerms = grant.details.get().unwrap_or_default();
    if terms.is_store_away && outcome.is_result() {
        let answers = grant.requests.answered().into_iter();
        let stores = answers.map(|answer| answer.store).collect();
        grant.tell(&StoresServed { stores });
    }
}

/// Returns the outcome of a task that needs another plan.
fn outdated(grant: &Grant, reason: &ReplanReason) -> Outcome {
    if let Work::Stage(work) = &grant.work {
        let round = grant.attempt.task.round;
        grant.tell(&DiscardedPlan::new(
            grant.retries,
            round,
            work.stage,
            reason,
        ));
    }
    Outcome::Outdated {
        reason: compat::replan_text(reason),
    }
}

fn failed(grant: &Grant, mut cause: FailureCause, mut output_tail: String) -> Outcome {
    if let FailureCause::Program { detail }
    | FailureCause::Panicked { message: detail }
    | FailureCause::Internal { detail } = &mut cause
    {
        clip(detail, CAUSE_BYTES_MAX);
    }
    if let FailureCause::InputUnreachable { detail, .. }
    | FailureCause::OutputUnwritable { detail, .. } = &cause
        && WrongSetup::is_told_by(detail)
    {
        grant.tell(&WrongSetup {});
    }
    if let FailureCause::OutputConflict(conflict) = &cause {
        grant.tell(conflict);
    }
    clip(&mut output_tail, OUTPUT_TAIL_BYTES_MAX);
    let input = match &grant.work {
        Work::Map {
            file,
            combined,
            split,
            ..
        } => Some(InputRange {
            path: match combined.more.len() {
                0 => file.display.clone(),
                1 => format!("{} and 1 other file", file.display),
                more => format!("{} and {more} other files", file.display),
            },
            offset: split.offset,
            bytes: split.bytes,
        }),
        Work::Plan { .. }
        | Work::PlanStages(_)
        | Work::Stage(_)
        | Work::Reduce { .. }
        | Work::Close { .. }
        | Work::Commit { .. }
        | Work::Notify { .. } => None,
    };
    Outcome::Failed(AttemptFailure {
        log: None,
        cause,
        input,
        output_tail,
    })
}
