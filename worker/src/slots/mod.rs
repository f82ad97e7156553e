//! Runs attempts on threads: one for each slot, the control slot and the spare slot.
//!
//! A slot takes an attempt, does its work, records the outcome and takes the next. It knows neither
//! the leader nor the worker's epoch, and of steps only what `dispatch` has. Every run of user code
//! produces an outcome, unless it kills the process.
//!
//! # The life of an attempt
//!
//! A thread of `worker/src/slots` takes a grant, and makes an `Attempt` of it. One match on the
//! kind of the step and on the work (`slots/dispatch.rs`) then calls a function of `steps/`. The
//! slot turns its result or its panic into the outcome.
//!
//! Each of these folders of `worker/src` calls only those below it:
//!
//! - `slots/` has threads, panics, outcomes, and the replacement of a thread that does not stop.
//! - `steps/` has `shuffle/`, `query/` and `per_input/`, which do not call each other, and the
//!   commit and the notification.
//! - `inputs/` has listings, splits and fingerprints, the columns of tables, and Delta logs.
//!   `outputs/` has the job's output, and the `StagedPart` that a task opens, writes and finishes.
//!   These two do not call each other.
//! - `attempt/` has `Attempt` and the worker's `Services`: the log, secrets, side files, broadcasts
//!   and the opener of files.
//!
//! A task of `each` takes this route: `dispatch`, `per_input::stage::run`, `run_inputs`, and the
//! program's `run`. Masters know every task of a stage as a reduce, so its id and its outcome keep
//! that released name.

mod async_slots;
mod dispatch;
mod outcome;
mod panics;
mod plan_chunks;
mod unserved;

use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use vivat_engine::activity::{Actor, Context};
use vivat_shared::attempt::Outcome;
use vivat_shared::cause::FailureCause;
use vivat_shared::ids::{AttemptId, TaskKind};
use vivat_shared::threads::{self, Thread};

use self::async_slots::AsyncSlots;
use self::dispatch::dispatch;
use self::outcome::Ended;
use self::panics::{caught, install_hook};
use self::plan_chunks::send_chunk;
use self::unserved::Unserved;
use crate::attempt::log::KeptLog;
use crate::attempt::slot::Slot;
use crate::attempt::{Attempt, Fault, Services};
use crate::dir::{CELL_CONTROL, RunningCells};
use crate::held::{GIVEN_UP_PER_SLOT, Grant, SlotKind, StartedAttempt};
use crate::inputs::splits::SendChunk;
use crate::load::{self, Load};
use crate::shared_attempts::SharedAttempts;
use crate::shuffle::Shuffle;

/// How often a delayed attempt checks whether it was told to stop.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The worker's slots.
#[derive(Debug)]
pub(crate) struct Slots {
    attempts: Arc<SharedAttempts>,
    services: Arc<Services>,
    shuffle: Arc<Shuffle>,
    cells: RunningCells,
    fail_after: Option<u32>,
    pub(crate) load: Load,
    ended: AtomicU32,
    /// The next unused cell, for threads that replace others.
    next_cell: AtomicUsize,
    /// The cells of replaced threads that have ended.
    free_cells: Mutex<Vec<usize>>,
    unserved: Mutex<[(SlotKind, Unserved); 2]>,
    /// Set in a simulation, where a thread would make two runs of one seed differ.
    async_slots: OnceLock<AsyncSlots>,
}

impl Slots {
    pub(crate) fn new(
        services: Arc<Services>,
        shuffle: Arc<Shuffle>,
        cells: RunningCells,
        fail_after: Option<u32>,
        load: Load,
    ) -> Self {
        install_hook();
        let threads_max = services.slot_count.saturating_mul(GIVEN_UP_PER_SLOT);
        let kinds = [SlotKind::Control, SlotKind::Task];
        Self {
            unserved: Mutex::new(kinds.map(|kind| (kind, Unserved::new(threads_max)))),
            next_cell: AtomicUsize::new(first_slots(services.slot_count).count()),
            attempts: services.attempts.clone(),
            services,
            shuffle,
            cells,
            fail_after,
            load,
            ended: AtomicU32::new(0),
            free_cells: Mutex::default(),
            async_slots: OnceLock::new(),
        }
    }

    /// Starts the threads. They end when the worker ends.
    pub(crate) fn start(self: &Arc<Self>) -> std::io::Result<Vec<Thread<()>>> {
        let mut threads = Vec::new();
        for (kind, cell) in first_slots(self.services.slot_count) {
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
        let slots = self.clone();
        threads::named(&name).spawn(move || slots.run_slot(kind, cell))
    }

    /// Takes the spare slot and the control slot from long attempts, and replaces the slots whose
    /// code does not stop.
    /// The result of that code no longer matters, but its thread cannot be killed.
    pub(crate) fn reclaim(self: &Arc<Self>) {
        let now = Instant::now();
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
        if self.async_slots.get().is_some() {
            return;
        }
        for (kind, unserved) in self.unserved.lock().iter_mut() {
            if unserved.needs_thread(self.attempts.read(|held| held.peek(*kind)), now) {
                tracing::warn!(?kind, "a slot hangs between attempts; it is replaced");
                self.replace_thread(*kind);
            }
        }
    }

    fn replace_thread(self: &Arc<Self>, kind: SlotKind) {
        let reused = self.free_cells.lock().pop();
        let cell = reused.unwrap_or_else(|| self.next_cell.fetch_add(1, Ordering::Relaxed));
        if let Some(async_slots) = self.async_slots.get() {
            return async_slots.spawn(self, kind, cell);
        }
        // Like the thread that it replaces, it ends with the process.
        if let Err(error) = self.spawn_slot(kind, cell) {
            tracing::error!(error = %error, "cannot start a slot");
        }
    }

    /// Clears the list of attempts that a crash interrupted. Call it once the leader has the list.
    pub(crate) fn forget_crashes(&self, attempts: usize) {
        tracing::warn!(attempts, "attempts that ran in a crash were reported");
        if let Err(error) = self.cells.clear() {
            tracing::warn!(error = %error, "cannot clear the list of running attempts");
        }
    }

    fn run_slot(&self, kind: SlotKind, cell: usize) {
        let slot = Slot::new(cell);
        // The cell still names the previous process's attempt. Keep that until a leader has been
        // told.
        let mut marked = false;
        let rest = |marked: bool| {
            slot.cache.clear();
            if marked {
                self.mark(cell, None);
            }
        };
        while let Some(started) = self.attempts.next(kind, || rest(marked)) {
            let attempt = started.grant.attempt;
            // This comes first, because even the mark may hang.
            let _entered = context(&started.grant).enter(Actor::Slot);
            self.mark(cell, Some(attempt));
            if kind != SlotKind::Control && !marked {
                crate::system::yield_to_others();
            }
            marked = true;
            self.run_one(started, &slot);
            if self.ends_with(attempt) {
                break;
            }
        }
        rest(marked);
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

    fn run_one(&self, started: StartedAttempt, slot: &Slot) {
        let services = &self.services;
        let grant = &started.grant;
        tracing::debug!(attempt = %grant.attempt, "attempt started");
        let log = KeptLog::begin(services, &started, slot);
        let ended = self.work(&started, slot, &log, &mut |number, chunk, seal| {
            services
                .runtime
                .block_on(send_chunk(services, grant, number, chunk, seal))
        });
        self.end(started, slot, &log, ended);
    }

    /// Does the work of an attempt, and catches its panics.
    fn work(
        &self,
        started: &StartedAttempt,
        slot: &Slot,
        log: &KeptLog,
        send: &mut SendChunk<'_>,
    ) -> Ended {
        caught(|| {
            self.admit(started, log)?;
            let attempt = Attempt::new(&started.grant, slot, log, &self.services)?;
            let outcome = dispatch(&attempt, started.fetched.as_ref(), send)?;
            // A plan of maps was checked before its last chunk.
            if matches!(outcome, Outcome::Staged(_)) {
                started.grant.check_plan_was_served()?;
            }
            Ok(outcome)
        })
    }

    /// Returns an error if the attempt must not begin.
    fn admit(&self, started: &StartedAttempt, log: &KeptLog) -> Result<(), Fault> {
        let grant = &started.grant;
        self.delay_if_asked(grant);
        self.services.give_way_if_secret_is_gone(grant);
        if grant.cancel.is_cancelled() {
            return Err(Fault::Stopped);
        }
        if grant.attempt.task.kind == TaskKind::Plan {
            log.secrets.check_variables(&grant.spec)?;
        }
        let needs = grant.needs();
        if needs != started.allocation.needs {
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
        let end = Instant::now() + load::DELAY;
        while Instant::now() < end && !grant.cancel.is_cancelled() {
            std::thread::sleep(STOP_CHECK_INTERVAL);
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

fn context(grant: &Grant) -> Context {
    Context {
        activity: grant.activity.clone(),
        progress: grant.progress.clone(),
        has_side_effects: grant.has_side_effects(),
        thread_id: crate::system::thread_id,
    }
}

/// Returns the slots that a worker starts with, each with its cell in the file `running`.
fn first_slots(count: u32) -> impl Iterator<Item = (SlotKind, usize)> {
    let tasks = (CELL_CONTROL + 1..=count as usize).map(|cell| (SlotKind::Task, cell));
    std::iter::once((SlotKind::Control, CELL_CONTROL))
        .chain(tasks)
        .chain([(SlotKind::Spare, count as usize + 1)])
}
