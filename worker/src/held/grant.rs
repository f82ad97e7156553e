//! A granted attempt, and what the next pull asks for.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use vivat_engine::activity::Activity;
use vivat_engine::{CancelFlag, Progress};
use vivat_files::remote::Requests;
use vivat_shared::attempt::Work;
use vivat_shared::cause::FailureCause;
use vivat_shared::commands::{has_side_effects, runs_commands};
use vivat_shared::details::{Detail, Details, GrantTerms};
use vivat_shared::identity::Name;
use vivat_shared::ids::{AttemptId, ClusterId, DatasetId, TaskKind, WorkerEpoch};
use vivat_shared::job::JobSpec;
use vivat_shared::limits::STATUS_BYTES_MAX;
use vivat_shared::resources::Resources;
use vivat_shared::run_time::RunReport;

use super::leader_waits::LeaderWaits;

/// How many bytes at the end of a running attempt's log are available to readers.
pub(crate) const LOG_END_BYTES_MAX: usize = 64 * 1024;

/// The tickets with which this worker reads blocks of datasets from other workers.
pub(crate) type Tickets = BTreeMap<DatasetId, Bytes>;

/// A granted attempt with everything needed to run it. Never changes.
#[derive(Debug)]
pub(crate) struct Grant {
    pub(crate) attempt: AttemptId,
    pub(crate) work: Work,
    /// The job's details, if this is a plan or a commit.
    pub(crate) details: Details,
    pub(crate) spec: Arc<JobSpec>,
    /// Who submitted the job; `None` in a cluster without certificates.
    pub(crate) owner: Option<Name>,
    /// True if its job belongs to an admin.
    pub(crate) is_for_admin: bool,
    /// The datasets of the job's side files, in order; `None` for a side file that is not a
    /// dataset.
    pub(crate) side_datasets: Arc<[Option<DatasetId>]>,
    /// How often the job was retried. What is cached of its side files holds only until then.
    pub(crate) retries: u32,
    /// `None` unless the leader lets it run in the spare slot.
    pub(crate) short: Option<ShortWork>,
    /// It was started in the spare slot.
    pub(crate) began_in_spare: AtomicBool,
    /// It has stopped itself, to be granted again: elsewhere, or when what it needs is back.
    pub(crate) awaits_input: AtomicBool,
    /// The tickets for the datasets that it reads.
    pub(crate) tickets: Arc<Tickets>,
    /// The registration under which it was granted.
    pub(crate) worker: WorkerEpoch,
    pub(crate) cluster: ClusterId,
    /// The time from its grant to its delivery.
    pub(crate) waited: Duration,
    pub(crate) leader_waits: LeaderWaits,
    /// What its requests to stores and web servers have met.
    pub(crate) requests: Arc<Requests>,
    pub(crate) progress: Arc<Progress>,
    pub(crate) activity: Arc<Activity>,
    pub(crate) status: Arc<StatusLine>,
    pub(crate) log_end: Arc<LogEnd>,
    /// The objects that its openers have fetched ahead. They go with the last opener.
    pub(crate) read_ahead: Mutex<std::sync::Weak<vivat_files::remote::ReadAhead>>,
    /// What the attempt reads, if masters cannot know that.
    pub(crate) input: StatusLine,
    /// What else its report will have beside the outcome.
    pub(crate) report: Mutex<RunReport>,
    /// Stops the thread that runs it.
    pub(crate) cancel: CancelFlag,
    /// Stops the tasks that fetch its segments.
    pub(crate) stopped: CancellationToken,
}

impl Grant {
    /// Adds a detail to the attempt's report.
    pub(crate) fn tell(&self, detail: &impl Detail) {
        self.report.lock().details.add(detail);
    }

    /// Adds details to the attempt's report.
    pub(crate) fn tell_all(&self, details: &Details) {
        self.report.lock().details.merge(details);
    }

    /// Adds the stores that have served the attempt to its report.
    pub(crate) fn tell_answered_stores(&self) {
        for answered in self.requests.answered() {
            self.tell(&answered);
        }
    }

    /// Returns an error if a plan has gone on although a store refused to serve it. A plan leaves
    /// out what it cannot sample, so it would have guessed types and splits without those files.
    pub(crate) fn check_plan_was_served(&self) -> Result<(), FailureCause> {
        let waits = self.details.get::<GrantTerms>();
        if !waits.is_some_and(|terms| terms.waits_for_stores) {
            return Ok(());
        }
        let Some(outage) = self.requests.outage() else {
            return Ok(());
        };
        let answered = self.requests.answered();
        if outage.is_certain || answered.iter().any(|known| known.store == outage.store) {
            return Err(FailureCause::InputUnreachable {
                path: outage.store,
                detail: outage.answer,
            });
        }
        Ok(())
    }

    /// Returns true if the attempt's commands must not run twice without need.
    pub(crate) fn has_side_effects(&self) -> bool {
        let task = self.attempt.task;
        let step = self.spec.steps.get(usize::from(task.round.step));
        task.kind == TaskKind::Notify || step.is_some_and(|step| has_side_effects(&self.spec, step))
    }

    /// Returns true if the user has forbidden to repeat the attempt's commands.
    pub(crate) fn runs_once(&self) -> bool {
        self.spec.attempts_max == 1
            && !self.attempt.task.kind.is_control()
            && self.has_side_effects()
    }

    /// Returns what the attempt needs.
    pub(crate) fn needs(&self) -> Resources {
        Resources::for_task(&self.spec, self.attempt.task)
    }

    /// Returns how many commands the attempt may run at once. A mapper waits for its combiner.
    pub(super) fn commands(&self) -> u32 {
        let task = self.attempt.task;
        match self.spec.steps.get(usize::from(task.round.step)) {
            Some(step) if runs_commands(step) && !task.kind.is_control() => {
                let combines = task.kind == TaskKind::Map
                    && step
                        .parameters
                        .get("combiner")
                        .is_some_and(|command| !command.is_empty());
                1 + u32::from(combines)
            }
            Some(_) | None => 0,
        }
    }

    /// Tells the thread and the tasks that work on the attempt to stop.
    pub(crate) fn stop(&self) {
        self.cancel.cancel();
        self.stopped.cancel();
    }

    /// Stops the attempt and has it handed back, so that it does not wait in a slot.
    pub(crate) fn give_way(&self) {
        self.awaits_input.store(true, Ordering::SeqCst);
        self.stop();
    }
}

/// What may be done to an attempt of a short job if it turns out to be long.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ShortWork {
    /// It may be stopped, and its task run again.
    Repeatable,
    /// It must run to its end, because its commands may have side effects.
    Unrepeatable,
}

/// The status text that an attempt shows.
#[derive(Debug, Default)]
pub(crate) struct StatusLine(Mutex<String>);

impl StatusLine {
    /// Replaces the text. Only the beginning of a long text is kept.
    pub(crate) fn set(&self, text: &str) {
        let text = text.trim();
        let end = text.floor_char_boundary(STATUS_BYTES_MAX);
        let mut line = self.0.lock();
        text[..end].clone_into(&mut line);
    }

    /// Returns the text, or an empty one if the attempt has set none.
    pub(crate) fn get(&self) -> String {
        // A panic cannot leave the text half written.
        self.0.lock().clone()
    }
}

/// The newest part of what an attempt has written to standard error.
#[derive(Debug, Default)]
pub(crate) struct LogEnd(Mutex<Vec<u8>>);

impl LogEnd {
    /// Adds text, and drops the oldest when there is too much.
    pub(crate) fn push(&self, bytes: &[u8]) {
        let mut end = self.0.lock();
        end.extend_from_slice(bytes);
        if end.len() > 2 * LOG_END_BYTES_MAX {
            let from = next_line(&end, end.len() - LOG_END_BYTES_MAX);
            end.drain(..from);
        }
    }

    /// Returns the newest text, at most this many bytes. It starts at the beginning of a line, if
    /// there is one.
    pub(crate) fn get(&self, bytes_max: usize) -> Vec<u8> {
        let end = self.0.lock();
        let from = next_line(&end, end.len().saturating_sub(bytes_max));
        end[from..].to_vec()
    }

    /// Frees the memory. The grant stays until a leader has the attempt's report.
    pub(crate) fn clear(&self) {
        *self.0.lock() = Vec::new();
    }
}

/// Returns the start of the first line after `from`. Returns `from` itself if it is 0 or if no line
/// follows.
fn next_line(text: &[u8], from: usize) -> usize {
    let end = memchr::memchr(b'\n', &text[from..]);
    let begin = end.map(|end| from + end + 1);
    let begin = begin.filter(|begin| from > 0 && *begin < text.len());
    begin.unwrap_or(from)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SlotKind {
    /// For plan, close, commit and notify, so that the end of a job never waits for a map or
    /// reduce.
    Control,
    /// For maps and reduces.
    Task,
    /// For a map or reduce of a short job, while other jobs have all slots.
    Spare,
}

impl SlotKind {
    pub(super) fn from_attempt(attempt: AttemptId) -> Self {
        if attempt.task.kind.is_control() {
            Self::Control
        } else {
            Self::Task
        }
    }
}

/// What the next pull asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Room {
    pub(crate) want: u32,
    pub(crate) control_free: bool,
    pub(crate) spare_free: bool,
    pub(crate) spare_takes_commands: bool,
}

impl Room {
    /// Returns true if a pull that asked for `self` should be replaced by one that asks for `now`,
    /// because the old one would miss work that there is room for. Replacing it costs a call, so
    /// `now` must ask for clearly more.
    pub(crate) fn is_outgrown_by(self, now: Self, slots: u32) -> bool {
        (now.control_free && !self.control_free)
            || (now.spare_free && !self.spare_free)
            || (now.spare_takes_commands && !self.spare_takes_commands)
            || (now.want > 0 && self.want == 0)
            || now.want >= self.want.saturating_add(slots.max(8).max(self.want))
    }
}
