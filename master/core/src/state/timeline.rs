//! Which worker ran which attempt, and when. These rows are about finished rounds and ended jobs.
//! The oldest are dropped when there are too many.
//!
//! An open round keeps its times in the columns of its task tables. Attempts that failed, were
//! killed, lost or repeated are in a separate, bounded list. When the round is over, both become
//! rows here and the tables are dropped.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use vivat_shared::ids::{AttemptId, JobId, RoundId, Seat, TaskId, TaskKind, WorkerId};
use vivat_shared::run_time::RunTime;
use vivat_shared::timeline::{AttemptEnd, AttemptSpan, Election, KillReason, LeaderChange};

use super::clock::ClockMarks;
use super::job::{Active, Job};
use super::open_rounds::OpenRound;
use super::outages::Outages;
use crate::limits::{LEADER_CHANGES_MAX, TASK_INPUT_BYTES_MAX, TASK_INPUTS_MAX, TIMELINE_ROWS_MAX};

/// An [`AttemptEnd`] with the reason for a kill. It has the same size, and the same encoding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum SpanEnd {
    Accepted,
    Failed,
    Killed {
        /// `None` below `Level::V0_5`. Snapshots have it in their list of added fields.
        #[serde(skip)]
        reason: Option<KillReason>,
    },
    Lost,
}

const _: () = assert!(size_of::<SpanEnd>() == size_of::<AttemptEnd>());

impl SpanEnd {
    pub(crate) fn killed(reason: KillReason) -> Self {
        Self::Killed {
            reason: Some(reason),
        }
    }

    pub(crate) fn is_killed(self) -> bool {
        matches!(self, Self::Killed { .. })
    }

    pub(crate) fn kill_reason(self) -> Option<KillReason> {
        match self {
            Self::Killed { reason } => reason,
            Self::Accepted | Self::Failed | Self::Lost => None,
        }
    }
}

impl From<SpanEnd> for AttemptEnd {
    fn from(end: SpanEnd) -> Self {
        match end {
            SpanEnd::Accepted => Self::Accepted,
            SpanEnd::Failed => Self::Failed,
            SpanEnd::Killed { .. } => Self::Killed,
            SpanEnd::Lost => Self::Lost,
        }
    }
}

/// One attempt that ended. Times are milliseconds since the job's submission.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Span {
    pub kind: TaskKind,
    pub index: u32,
    pub number: u16,
    pub worker: WorkerId,
    pub began_ms: u32,
    pub ended_ms: u32,
    pub end: SpanEnd,
    #[serde(skip)]
    pub time: RunTime,
}

impl Span {
    pub(crate) fn has_lost_output(self, active: &Active, round: RoundId) -> bool {
        let table = active.table(self.in_round(round).attempt.task);
        self.end == SpanEnd::Accepted && table.and_then(|it| it.accepted(self.index)).is_none()
    }

    fn in_round(self, round: RoundId) -> AttemptSpan {
        let task = TaskId {
            round,
            kind: self.kind,
            index: self.index,
        };
        AttemptSpan {
            attempt: AttemptId {
                task,
                number: self.number,
            },
            worker: self.worker,
            began_ms: self.began_ms,
            ended_ms: Some(self.ended_ms),
            end: Some(self.end.into()),
            kill_reason: self.end.kill_reason(),
            time: self.time,
        }
    }
}

/// The rows of one finished round.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct RoundRows {
    round: RoundId,
    spans: Vec<Span>,
}

/// All rows, oldest rounds first. Clones of the state share them.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct Timeline {
    rounds: VecDeque<Arc<RoundRows>>,
    rows: u32,
    /// The leaders' terms, each as the cluster's age when it began, its number and the leader's
    /// seat.
    leaders: VecDeque<(u64, u64, Seat)>,
    #[serde(skip)]
    pub(crate) clock: ClockMarks,
    #[serde(skip)]
    pub(crate) outages: Outages,
    /// What the newest tasks read. A round's plan knows that only until the round ends.
    #[serde(skip)]
    pub(crate) inputs: VecDeque<(TaskId, String)>,
    /// The time of the attempt that the current command ends. Empty between commands.
    #[serde(skip)]
    pub(crate) reported: Option<(AttemptId, RunTime)>,
}

impl Timeline {
    /// Adds the rows of a finished round. If it has too many rows for the whole timeline, none are
    /// kept.
    pub(crate) fn keep(&mut self, round: RoundId, spans: Vec<Span>) {
        self.rows += count(&spans);
        self.rounds.push_back(Arc::new(RoundRows { round, spans }));
        while self.rows > TIMELINE_ROWS_MAX
            && let Some(oldest) = self.rounds.pop_front()
        {
            self.rows -= count(&oldest.spans);
        }
    }

    pub(crate) fn keep_input(&mut self, task: TaskId, input: &str) {
        if input.is_empty() {
            return;
        }
        if self.inputs.len() >= TASK_INPUTS_MAX {
            self.inputs.pop_front();
        }
        self.inputs.push_back((task, shortened(input)));
    }

    /// Returns what the current command says about the time of an attempt.
    pub(crate) fn reported_time(&self, attempt: AttemptId) -> RunTime {
        let reported = self.reported.filter(|(ended, _)| *ended == attempt);
        reported.map_or_else(RunTime::default, |(_, time)| time)
    }

    /// Returns the rows of all finished rounds.
    pub(crate) fn all_rows(&self) -> impl Iterator<Item = &Span> {
        self.rounds.iter().flat_map(|kept| &kept.spans)
    }

    pub(crate) fn all_rows_mut(&mut self) -> impl Iterator<Item = &mut Span> {
        self.rounds
            .iter_mut()
            .flat_map(|kept| &mut Arc::make_mut(kept).spans)
    }

    /// Records that a leader's term began.
    pub(crate) fn open_term(&mut self, age_ms: u64, term: u64, seat: Seat) {
        self.leaders.push_back((age_ms, term, seat));
        if self.leaders.len() > LEADER_CHANGES_MAX {
            self.leaders.pop_front();
        }
    }

    /// Returns who became leader while a job ran. Old changes may be forgotten.
    pub(crate) fn leaders(&self, job: &Job) -> Vec<LeaderChange> {
        let last_ms = match job.active() {
            Some(_) => u32::MAX,
            None => self
                .spans(job)
                .filter_map(|it| it.ended_ms)
                .max()
                .unwrap_or(0),
        };
        let clock = self.outages.clock(job);
        // Terms that began before level 3 have no outage.
        self.leaders
            .iter()
            .filter(|(age_ms, ..)| *age_ms >= job.submitted_age_ms)
            .filter(|(age_ms, term, _)| !self.outages.has_opening(*term, *age_ms))
            .map(|&(age_ms, term, seat)| LeaderChange {
                at_ms: job.since_submission_ms(age_ms),
                term,
                seat,
                outage_ms: 0,
            })
            .chain(clock.changes())
            .filter(|change| change.at_ms <= last_ms)
            .collect()
    }

    /// Returns the terms in which a master led, newest first. Old terms may be forgotten.
    pub(crate) fn elections(&self, age_ms: u64) -> impl Iterator<Item = Election> + '_ {
        let newest_first = self.leaders.iter().rev();
        newest_first.map(move |&(began_age_ms, term, seat)| Election {
            term,
            seat,
            ago_ms: age_ms.saturating_sub(began_age_ms),
            at_ms: self.clock.latest_ms(began_age_ms),
        })
    }

    /// Removes the rows of a forgotten job.
    pub(crate) fn forget(&mut self, job: JobId) {
        self.rounds.retain(|kept| kept.round.job != job);
        self.inputs.retain(|(task, _)| task.round.job != job);
        self.rows = self.rounds.iter().map(|kept| count(&kept.spans)).sum();
    }

    /// Returns the number of rows.
    pub(crate) fn rows(&self) -> u32 {
        self.rows
    }

    /// Returns the attempts of a job's finished rounds.
    pub(crate) fn finished(&self, job: JobId) -> impl Iterator<Item = AttemptSpan> + '_ {
        self.rounds
            .iter()
            .filter(move |kept| kept.round.job == job)
            .flat_map(|kept| {
                let spans = kept.spans.iter();
                spans.map(|span| span.in_round(kept.round))
            })
    }

    /// Returns what is known about a job's attempts, in real time. After the job has ended, the
    /// order of rows no longer changes.
    pub(crate) fn spans<'a>(&'a self, job: &'a Job) -> impl Iterator<Item = AttemptSpan> + 'a {
        let current = job.active().into_iter().flat_map(|active| {
            let ended = active.open_rounds().flat_map(move |open| {
                ended_spans(active, open).map(move |span| span.in_round(open.round.id))
            });
            ended.chain(running_spans(active))
        });
        let clock = self.outages.clock(job);
        self.finished(job.id)
            .chain(current)
            .map(move |span| clock.span(span))
    }

    /// Returns the real time from the grant of a running attempt until the age `age_ms`.
    pub(crate) fn held_ms(&self, job: &Job, attempt: AttemptId, age_ms: u64) -> Option<u32> {
        let AttemptId { task, number } = attempt;
        let granted_ms = job
            .active()?
            .table(task)?
            .granted_at_ms(task.index, number)?;
        Some(
            self.outages
                .clock(job)
                .between_ms(granted_ms, job.since_submission_ms(age_ms)),
        )
    }

    /// Returns the real time from the beginning of an open round until the age `age_ms`.
    pub(crate) fn round_elapsed_ms(&self, job: &Job, round: RoundId, age_ms: u64) -> Option<u64> {
        let began_age_ms = job.active()?.open_round(round)?.round.began_age_ms;
        // A job's own times end after 49 days, so only the missed time comes from them.
        let [from_ms, until_ms] = [began_age_ms, age_ms].map(|age| job.since_submission_ms(age));
        let real_ms = self.outages.clock(job).between_ms(from_ms, until_ms);
        Some(age_ms.saturating_sub(began_age_ms).max(real_ms.into()))
    }
}

fn shortened(input: &str) -> String {
    match input.len().saturating_sub(TASK_INPUT_BYTES_MAX) {
        0 => input.to_owned(),
        beyond => format!(
            "…{}",
            &input[input.ceil_char_boundary(beyond + '…'.len_utf8())..]
        ),
    }
}

/// Says what a map of the current round reads.
pub(crate) fn planned_input(active: &Active, task: TaskId) -> Option<String> {
    let round = active.round();
    let plan = round
        .plan
        .as_ref()
        .filter(|_| task.kind == TaskKind::Map && task.round == round.id)?;
    let split = plan.splits.get(task.index as usize)?;
    let file = plan.files.get(split.file as usize)?;
    let (name, end) = (&file.display, split.offset.saturating_add(split.bytes));
    Some(shortened(&match split.offset {
        _ if end > file.bytes => format!("{name} and the next files"),
        0 if end == file.bytes => name.clone(),
        offset => format!("{name} bytes {offset}..{end}"),
    }))
}

fn count(spans: &[Span]) -> u32 {
    u32::try_from(spans.len()).unwrap_or(u32::MAX)
}

const KINDS: [TaskKind; 5] = [
    TaskKind::Plan,
    TaskKind::Map,
    TaskKind::Reduce,
    TaskKind::Close,
    TaskKind::Commit,
];

/// Returns the ended attempts of an open round: first the accepted ones by task, then the others.
pub(crate) fn ended_spans<'a>(
    active: &'a Active,
    open: OpenRound<'a>,
) -> impl Iterator<Item = Span> + 'a {
    let accepted = KINDS.into_iter();
    let accepted = accepted.flat_map(move |kind| accepted_spans(active, open, kind, 0..u32::MAX));
    accepted.chain(open.mishaps.iter().copied())
}

/// Returns the accepted attempts of some tasks of an open round.
pub(crate) fn accepted_spans<'a>(
    active: &'a Active,
    open: OpenRound<'a>,
    kind: TaskKind,
    tasks: Range<u32>,
) -> impl Iterator<Item = Span> + 'a {
    let first = TaskId {
        round: open.round.id,
        kind,
        index: 0,
    };
    let table = active.table(first);
    let until = tasks.end.min(table.map_or(0, super::TaskTable::len));
    (tasks.start..until).filter_map(move |index| {
        let (running, began_ms, ended_ms) = table?.accepted_times(index)?;
        let ran_on = open.round.ran_on.get(&index);
        let ran_on = ran_on.filter(|_| kind == TaskKind::Map);
        Some(Span {
            kind,
            index,
            number: running.number,
            worker: ran_on.copied().unwrap_or(running.worker.worker),
            began_ms,
            ended_ms,
            end: SpanEnd::Accepted,
            time: open.run_times.get(kind, index),
        })
    })
}

/// Returns the accepted attempts of some maps of the current round.
pub(crate) fn map_spans(
    active: &Active,
    maps: Range<u32>,
) -> impl Iterator<Item = AttemptSpan> + '_ {
    active.open_rounds().flat_map(move |open| {
        accepted_spans(active, open, TaskKind::Map, maps.clone())
            .map(move |span| span.in_round(open.round.id))
    })
}

/// Returns the attempts of the open rounds that [`map_spans`] does not return.
pub(crate) fn other_spans(active: &Active) -> impl Iterator<Item = AttemptSpan> + '_ {
    let ended = active.open_rounds().flat_map(move |open| {
        let kinds = KINDS.into_iter().filter(|kind| *kind != TaskKind::Map);
        let accepted = kinds.flat_map(move |kind| accepted_spans(active, open, kind, 0..u32::MAX));
        let ended = accepted.chain(open.mishaps.iter().copied());
        ended.map(move |span| span.in_round(open.round.id))
    });
    ended.chain(running_spans(active))
}

/// Returns the attempts of the open rounds that have not ended.
pub(crate) fn running_spans(active: &Active) -> impl Iterator<Item = AttemptSpan> + '_ {
    active.live().into_iter().map(|(attempt, worker)| {
        let began_ms = active
            .table(attempt.task)
            .and_then(|table| table.granted_at_ms(attempt.task.index, attempt.number));
        AttemptSpan {
            attempt,
            worker: worker.worker,
            began_ms: began_ms.unwrap_or(0),
            ended_ms: None,
            end: None,
            kill_reason: None,
            time: RunTime::default(),
        }
    })
}
