//! Runs attempts on threads: one for each slot, the control slot and the spare slot.
//!
//! A slot takes an attempt, does its work, records the outcome and takes the next. It knows neither
//! the leader nor the worker's epoch. Every run of user code produces an outcome, unless it kills
//! the process.

mod async_slots;
mod column_check;
mod commit;
mod delta;
mod fingerprint;
mod inputs;
mod json_columns;
mod kept;
mod log;
mod map_only;
mod masks;
mod names;
mod notify;
mod opener;
mod outcome;
mod output;
mod own_output;
mod panics;
mod plan;
mod plan_progress;
mod programs;
mod rewritten;
mod rounds;
mod secrets;
mod side;
mod stages;
mod table_output;
mod tables;
mod times;
mod whole;
mod work;

use std::collections::HashMap;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use vivat_client::LeaderClient;
use vivat_engine::SegmentCompression;
use vivat_files::remote::Stores;
use vivat_files::secrets::{OwnCredentials, Secrets};
use vivat_shared::attempt::{Outcome, PlanChunk, Work};
use vivat_shared::cause::FailureCause;
use vivat_shared::ids::{AttemptId, JobId, TaskKind};
use vivat_shared::stage::ReplanReason;
use vivat_shared::threads::{self, Thread};
use vivat_shared::timeline::KillReason;

use self::outcome::{CAUSE_BYTES_MAX, clip, failed, outdated};
use crate::blocks::Blocks;
use crate::datasets::BlockLists;
use crate::dir::{CELL_CONTROL, RunningCells, WorkerDir};
use crate::held::{Grant, ShortWork, SlotKind, StartedAttempt};
use crate::load::{self, Load};
use crate::shared_attempts::SharedAttempts;
use crate::shuffle::Shuffle;
use commit::OutputParts;
use log::{KeptLog, SlotContext};
pub(crate) use programs::Programs;
use rounds::{Broadcasts, RoundEnd};

/// The memory of the spare slot. It is part of what a worker needs beyond `--memory`.
const SPARE_MEMORY_BYTES: usize = 32 * 1024 * 1024;

/// How often a delayed attempt checks whether it was told to stop.
const LOOK_INTERVAL: std::time::Duration = std::time::Duration::from_millis(50);

/// Why work ended without an outcome.
#[derive(Debug)]
enum Fault {
    /// It was told to stop.
    Stopped,
    /// The attempt failed.
    Cause(FailureCause),
    /// A segment of a reduce is damaged and must be fetched again.
    BadSegment { map: u32 },
    /// A task needs another plan, for this reason.
    Outdated(ReplanReason),
}

impl From<FailureCause> for Fault {
    fn from(cause: FailureCause) -> Self {
        Self::Cause(cause)
    }
}

/// How the work of an attempt ended. The outer error is the message of a panic.
type Ended = Result<Result<Outcome, Fault>, String>;

/// Sends a chunk of a plan with its number. The last chunk comes with the plan's outcome.
type SendChunk<'s> = dyn FnMut(u32, PlanChunk, Option<&Outcome>) -> Result<(), Fault> + 's;

/// Runs attempts in the worker's slots.
#[derive(Debug)]
pub(crate) struct Runner {
    pub(crate) attempts: Arc<SharedAttempts>,
    pub(crate) dir: Arc<WorkerDir>,
    pub(crate) leader: LeaderClient,
    pub(crate) shuffle: Arc<Shuffle>,
    pub(crate) blocks: Blocks,
    /// The stores of jobs without secrets. Attempts use [`Self::stores`].
    stores: Arc<Stores>,
    pub(crate) secrets: Secrets,
    /// The URLs that jobs with secrets write to, for cleaning up. They are not noted on disk,
    /// because after a restart the worker would go there with its own credentials.
    secret_outputs: Mutex<HashMap<JobId, (String, Arc<Stores>)>>,
    pub(crate) runtime: tokio::runtime::Handle,
    slots: u32,
    pub(crate) slot_memory_bytes: usize,
    pub(crate) segment_compression: SegmentCompression,
    cells: RunningCells,
    rules: Arc<vivat_files::rules::Rules>,
    programs: Programs,
    broadcasts: Broadcasts,
    block_lists: Arc<BlockLists>,
    side_files: side::SideFilesOfJobs,
    masks: masks::MasksOfJobs,
    pub(crate) missing_secrets: secrets::MissingSecrets,
    fail_after: Option<u32>,
    pub(crate) load: Load,
    ended: AtomicU32,
    /// The next unused cell, for threads that replace others.
    next_cell: AtomicUsize,
    /// The cells of replaced threads that have ended.
    free_cells: Mutex<Vec<usize>>,
    /// Set in a simulation, where a thread would make two runs of one seed differ.
    async_slots: OnceLock<async_slots::AsyncSlots>,
}

/// What a runner is created from.
pub(crate) struct RunnerParts {
    pub(crate) attempts: Arc<SharedAttempts>,
    pub(crate) dir: Arc<WorkerDir>,
    pub(crate) leader: LeaderClient,
    pub(crate) shuffle: Arc<Shuffle>,
    pub(crate) blocks: Blocks,
    pub(crate) runtime: tokio::runtime::Handle,
    pub(crate) slots: u32,
    pub(crate) slot_memory_bytes: usize,
    pub(crate) segment_compression: SegmentCompression,
    pub(crate) cells: RunningCells,
    pub(crate) rules: Arc<vivat_files::rules::Rules>,
    pub(crate) programs: Programs,
    /// The networks that URLs of jobs may lead to.
    pub(crate) networks: vivat_shared::networks::Networks,
    pub(crate) secrets: Secrets,
    pub(crate) own_credentials: OwnCredentials,
    pub(crate) fail_after: Option<u32>,
    pub(crate) load: Load,
}

impl Runner {
    pub(crate) fn new(parts: RunnerParts) -> Self {
        panics::install_hook();
        Self {
            attempts: parts.attempts,
            dir: parts.dir,
            block_lists: Arc::new(BlockLists::new(parts.leader.clone())),
            leader: parts.leader,
            shuffle: parts.shuffle,
            blocks: parts.blocks,
            stores: Arc::new(Stores::new(
                parts.networks,
                parts.own_credentials,
                &parts.secrets,
            )),
            secrets: parts.secrets,
            secret_outputs: Mutex::default(),
            runtime: parts.runtime,
            slots: parts.slots,
            slot_memory_bytes: parts.slot_memory_bytes,
            segment_compression: parts.segment_compression,
            cells: parts.cells,
            rules: parts.rules,
            programs: parts.programs,
            broadcasts: Broadcasts::default(),
            side_files: side::SideFilesOfJobs::default(),
            masks: masks::MasksOfJobs::default(),
            missing_secrets: secrets::MissingSecrets::default(),
            fail_after: parts.fail_after,
            load: parts.load,
            ended: AtomicU32::new(0),
            next_cell: AtomicUsize::new(slots(parts.slots).count()),
            free_cells: Mutex::default(),
            async_slots: OnceLock::new(),
        }
    }

    /// Starts the threads. They end when the worker ends.
    pub(crate) fn start(self: &Arc<Self>, slots: u32) -> std::io::Result<Vec<Thread<()>>> {
        let mut threads = Vec::new();
        for (kind, cell) in self::slots(slots) {
            threads.push(self.spawn_slot(kind, cell)?);
        }
        Ok(threads)
    }

    fn spawn_slot(self: &Arc<Self>, kind: SlotKind, cell: usize) -> std::io::Result<Thread<()>> {
        let name = match kind {
            SlotKind::Control => "control".to_owned(),
            SlotKind::Task => format!("slot-{}", cell - 1),
            SlotKind::Spare => "spare".to_owned(),
        };
        let runner = self.clone();
        threads::named(&name).spawn(move || runner.run_slot(kind, cell))
    }

    /// Takes the spare slot and the control slot from long attempts, and replaces the slots whose
    /// code does not stop.
    /// The result of that code no longer matters, but its thread cannot be killed.
    pub(crate) fn reclaim_slots(self: &Arc<Self>) {
        let now = std::time::Instant::now();
        if self.attempts.change(|held| held.reclaim_spare(now)) {
            self.replace_thread(SlotKind::Spare);
        }
        if self.attempts.change(|held| held.reclaim_control(now)) {
            self.replace_thread(SlotKind::Control);
        }
        for kind in self.attempts.change(|held| held.give_up_stuck(now)) {
            tracing::warn!(?kind, "a program does not stop; its slot is replaced");
            self.replace_thread(kind);
        }
    }

    fn replace_thread(self: &Arc<Self>, kind: SlotKind) {
        let reused = self.free_cells.lock().pop();
        let cell = reused.unwrap_or_else(|| self.next_cell.fetch_add(1, Ordering::Relaxed));
        if let Some(here) = self.async_slots.get() {
            return here.spawn(self, kind, cell);
        }
        // Like the thread that it replaces, it ends with the process.
        if let Err(error) = self.spawn_slot(kind, cell) {
            tracing::error!(error = %error, "cannot start a slot");
        }
    }

    /// Returns the memory of an attempt. In the spare slot it has less, unless it could not run
    /// again with more.
    fn memory_bytes(&self, grant: &Grant) -> usize {
        let began_in_spare = grant.began_in_spare.load(Ordering::Relaxed);
        if began_in_spare && grant.short == Some(ShortWork::Repeatable) {
            self.slot_memory_bytes.min(SPARE_MEMORY_BYTES)
        } else {
            self.slot_memory_bytes
        }
    }

    /// Returns true if a task asks for another plan only because it ran in the spare slot.
    fn needs_ordinary_slot(&self, grant: &Grant, reason: &ReplanReason) -> bool {
        self.memory_bytes(grant) < self.slot_memory_bytes && *reason == ReplanReason::OutOfMemory
    }

    /// Clears the list of attempts that a crash interrupted. Call it once the leader has the list.
    pub(crate) fn forget_crashes(&self, crashed: &mut Vec<AttemptId>) {
        if crashed.is_empty() {
            return;
        }
        tracing::warn!(
            attempts = crashed.len(),
            "attempts that ran in a crash were reported"
        );
        crashed.clear();
        if let Err(error) = self.cells.clear() {
            tracing::warn!(error = %error, "cannot clear the list of running attempts");
        }
    }

    /// Drops what is cached for jobs that have ended.
    pub(crate) fn forget_jobs(&self, jobs: &[JobId]) {
        self.programs.forget(jobs);
        self.broadcasts.forget(jobs);
        self.block_lists.forget_ended(jobs);
        self.side_files.forget(jobs);
        self.masks.forget(jobs);
    }

    /// Deletes the output of an attempt that is not needed.
    pub(crate) fn discard(&self, grant: &Grant) {
        let attempt = grant.attempt;
        let deleted = match attempt.task.kind {
            TaskKind::Map => self.dir.remove_segment(attempt),
            TaskKind::Reduce => {
                self.discard_part(grant);
                Ok(())
            }
            TaskKind::Plan | TaskKind::Close | TaskKind::Commit | TaskKind::Notify => Ok(()),
        };
        if let Err(error) = deleted.and_then(|()| self.dir.remove_scratch(attempt)) {
            tracing::warn!(%attempt, error = %error, "cannot delete an attempt's files");
        }
    }

    fn run_slot(&self, kind: SlotKind, cell: usize) {
        // The cell still names the previous process's attempt. Keep that until a leader has been
        // told.
        let mut marked = false;
        let kept = Arc::new(kept::KeptForSlot::default());
        let rest = |marked: bool| {
            kept.clear();
            if marked {
                self.mark(cell, None);
            }
        };
        while let Some(taken) = self.attempts.next(kind, || rest(marked)) {
            let attempt = taken.grant.attempt;
            self.mark(cell, Some(attempt));
            if kind != SlotKind::Control && !marked {
                crate::system::yield_to_others();
            }
            marked = true;
            self.run_one(taken, cell, Arc::clone(&kept));
            if self.ends_with(attempt) {
                break;
            }
        }
        rest(marked);
        drop(kept);
        self.free_cell(cell);
    }

    /// Returns true, once, if the slot that ran this attempt was replaced meanwhile.
    fn ends_with(&self, attempt: AttemptId) -> bool {
        // Check read-only first: replacement is rare, and `change` wakes other tasks.
        let is_replaced = self.attempts.read(|held| held.is_replaced(attempt));
        if is_replaced {
            self.attempts.change(|held| held.forget_replaced(attempt));
            tracing::debug!(%attempt, "a thread that was replaced ends");
        }
        is_replaced
    }

    fn free_cell(&self, cell: usize) {
        if cell != CELL_CONTROL {
            self.free_cells.lock().push(cell);
        }
    }

    fn run_one(&self, taken: StartedAttempt, cell: usize, kept: Arc<kept::KeptForSlot>) {
        tracing::debug!(attempt = %taken.grant.attempt, "attempt started");
        let slot = self.slot(&taken, cell, kept);
        let ended = panics::caught(|| {
            self.work(&taken, &slot, &mut |number, chunk, seal| {
                self.append(&taken.grant, number, chunk, seal)
            })
        });
        self.end(taken, &slot, ended);
    }

    fn slot(
        &self,
        taken: &StartedAttempt,
        cell: usize,
        kept: Arc<kept::KeptForSlot>,
    ) -> SlotContext {
        let directory = self.dir.slot_scratch_path(cell);
        let grant = &taken.grant;
        let (status, end) = (grant.status.clone(), grant.log_end.clone());
        let mut log = KeptLog::new(grant.attempt, directory, status, end, self.rules.clone());
        log.allocation = taken.allocation.clone();
        log.secrets = self.masks.attach(grant.attempt.job(), self.secrets(grant));
        SlotContext { cell, kept, log }
    }

    /// Turns the end of the work into an outcome and records it.
    fn end(&self, taken: StartedAttempt, slot: &SlotContext, ended: Ended) {
        let grant = taken.grant.clone();
        self.die_if_asked(slot.cell);
        if matches!(ended, Ok(Err(Fault::Cause(_)) | Ok(Outcome::Failed(_)))) {
            self.give_way_if_secret_is_gone(&grant);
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
            Ok(Err(Fault::Cause(cause))) => {
                failed(&grant, slot.log.secrets.mask_cause(cause), String::new())
            }
            Ok(Err(Fault::BadSegment { map })) => return self.fetch_again(taken, map),
            Err(panic) => self.panicked(&grant, slot.log.secrets.mask(&panic), slot.cell),
        };
        self.keep_log(&grant, &slot.log, &mut outcome);
        match &outcome {
            Outcome::Failed(failure) => tracing::warn!(
                attempt = %grant.attempt,
                cause = %failure.cause,
                "attempt failed"
            ),
            outcome => tracing::debug!(attempt = %grant.attempt, ?outcome, "attempt ended"),
        }
        let produced = outcome.is_result();
        if !produced {
            slot.kept.clear();
        }
        let wanted = self.attempts.change(|held| held.finish(&taken, outcome));
        if !wanted || !produced {
            self.discard(&grant);
        }
    }

    fn panicked(&self, grant: &Grant, message: String, cell: usize) -> Outcome {
        if let Err(error) = self.dir.clear_slot_scratch(cell) {
            tracing::warn!(error = %error, "cannot delete what a panic left");
        }
        let cause = FailureCause::Panicked {
            message: message.clone(),
        };
        failed(grant, cause, message)
    }

    fn fetch_again(&self, taken: StartedAttempt, map: u32) {
        tracing::warn!(attempt = %taken.grant.attempt, map, "segment is damaged; fetched again");
        if self.attempts.change(|held| held.fetch_again(&taken)) {
            let fetched = taken.fetched.map(|mut fetched| {
                fetched.give_up(map);
                fetched
            });
            self.shuffle.fetch(taken.grant, fetched);
        } else {
            self.discard(&taken.grant);
        }
    }

    fn work(
        &self,
        taken: &StartedAttempt,
        slot: &SlotContext,
        send: &mut SendChunk<'_>,
    ) -> Result<Outcome, Fault> {
        let grant = &taken.grant;
        self.admit(taken, slot)?;
        match &grant.work {
            Work::Plan {
                datasets,
                previous,
                may_combine,
                slots,
                ..
            } => self.plan(
                grant,
                datasets,
                *previous,
                may_combine.then_some(*slots),
                send,
            ),
            Work::Map {
                file,
                combined,
                split,
                splits,
                blocks,
                blocks_start,
                broadcast,
            } => {
                let given = self.given(grant, broadcast)?;
                let slice = work::Slice {
                    given: &given,
                    file,
                    combined,
                    range: *split,
                    splits: *splits,
                    blocks,
                    blocks_start: *blocks_start,
                };
                self.map(grant, &slice, slot)
            }
            Work::Reduce { output, .. } => {
                self.reduce(grant, taken.fetched.as_ref(), *output, slot)
            }
            Work::Close {
                parts,
                outputs,
                round,
                rounds_max,
                broadcast,
                output,
            } => {
                let end = RoundEnd {
                    parts,
                    outputs,
                    round: *round,
                    rounds_max: *rounds_max,
                    broadcast,
                    output: *output,
                };
                self.close(grant, &end)
            }
            Work::Commit {
                parts,
                blocks,
                replaces,
            } => self.commit(grant, OutputParts { parts, blocks }, replaces.as_ref()),
            Work::PlanStages(work) => self.plan_stages(grant, work, slot),
            Work::Stage(work) => self.reduce(grant, None, work.output, slot),
            Work::Notify { notify, event } => self.notify(grant, notify, event, slot),
        }
    }

    /// Returns an error if the attempt must not begin.
    fn admit(&self, taken: &StartedAttempt, slot: &SlotContext) -> Result<(), Fault> {
        let (grant, needs) = (&taken.grant, taken.grant.needs());
        self.delay_if_asked(grant);
        self.give_way_if_secret_is_gone(grant);
        if grant.cancel.is_cancelled() {
            return Err(Fault::Stopped);
        }
        if grant.attempt.task.kind == TaskKind::Plan {
            slot.log.secrets.check_variables(&grant.spec)?;
        }
        if needs != taken.allocation.needs {
            let detail = format!("it does not have {needs}");
            return Err(FailureCause::Refused { detail }.into());
        }
        Ok(())
    }

    fn mark(&self, cell: usize, attempt: Option<AttemptId>) {
        let marked = match attempt {
            Some(attempt) => self.cells.set(cell, attempt),
            None => self.cells.unset(cell),
        };
        // The list only serves to find the cause of a crash.
        if let Err(error) = marked {
            tracing::debug!(error = %error, "cannot record the running attempt");
        }
    }

    /// Delays the attempt if `--load-probability` asks for it.
    fn delay_if_asked(&self, grant: &Grant) {
        if !self.load.delays(grant.attempt) {
            return;
        }
        tracing::debug!(attempt = %grant.attempt, "delayed, as --load-probability asks");
        let end = std::time::Instant::now() + load::DELAY;
        while std::time::Instant::now() < end && !grant.cancel.is_cancelled() {
            std::thread::sleep(LOOK_INTERVAL);
        }
    }

    /// Kills the process if `--fail-after` asks for it: no report is sent, and nothing is handed
    /// back. The attempt did not cause this crash, so it is not listed as running.
    fn die_if_asked(&self, cell: usize) {
        let ended = self.ended.fetch_add(1, Ordering::Relaxed) + 1;
        if self.fail_after == Some(ended) {
            tracing::warn!(attempts = ended, "exiting hard, as --fail-after asks");
            self.mark(cell, None);
            let this = rustix::process::getpid();
            if rustix::process::kill_process(this, rustix::process::Signal::KILL).is_err() {
                std::process::abort();
            }
        }
    }
}

/// Returns the slots of a worker, each with its cell in the file `running`.
pub(crate) fn slots(count: u32) -> impl Iterator<Item = (SlotKind, usize)> {
    let tasks = (CELL_CONTROL + 1..=count as usize).map(|cell| (SlotKind::Task, cell));
    std::iter::once((SlotKind::Control, CELL_CONTROL))
        .chain(tasks)
        .chain([(SlotKind::Spare, count as usize + 1)])
}
