//! Starts the runs of schedules when a majority of the masters' clocks has reached their times.
//!
//! The loop reads only the first entry of an index until a run is due. It remembers nothing about a
//! run: `apply` refuses a due time that another proposal has used up.
//!
//! # The life of a schedule
//!
//! Only the leader reads cron lines and zones (`master/src/calendar`). The log has due times as
//! numbers, so masters with different zone data agree.
//!
//! 1. `Put` stores the job with its placeholders, the owner's identity and the first due time. It
//!    makes the job's uploads permanent.
//! 2. The leader sleeps until the first time in an index. Then it asks the masters for their
//!    clocks, and goes by the time that a majority has reached.
//! 3. It proposes `Fire` with the due time, the next one and the filled job. `apply` checks that
//!    this time is pending and no run is active. The same command advances the schedule, and
//!    submits the job as the owner.
//! 4. The entry that ends the job records the run. After a success, it also queues the due time in
//!    each schedule that runs after this one. Step 3 follows for those.
//!
//! - **A refused run is a job that fails at once.** So it is listed and notifies like any other. A
//!   schedule makes one such job a minute.
//! - **A schedule stores where its last run's window ended.** That is the next `{previous}`,
//!   whatever the cron line says. A restore clears it.
//! - **An overdue run has no job yet.** The job that holds it up sends the notification, before its
//!   own end.
//! - **A revoked owner and a restored backup pause schedules** in the entry that records them.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use vivat_core::blocked_runs::Waits;
use vivat_core::command::{Command, FilledJob, Reply, ScheduleCommand};
use vivat_core::schedules::{ClusterTime, Syntax, next_command};
use vivat_core::state::Schedule;
use vivat_core::{Level, State};
use vivat_shared::binary;
use vivat_shared::limits::{JOB_SPEC_BYTES_MAX, SUBMISSION_BYTES_MAX};
use vivat_shared::schedule::{ScheduleSpec, Trigger};

use super::Leader;
use crate::calendar::{CalendarError, CronLine, Due, Filler, Zone, syntax_warnings};
use crate::raft::Handle;

/// The longest sleep. Ends of jobs and changes of schedules wake the loop earlier.
const TICK: Duration = Duration::from_secs(1);
/// The pause after a pass that could not start what is due.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How often the clocks are read while no run seems due, to notice that they were set.
const CLOCKS_INTERVAL: Duration = Duration::from_secs(5);
/// How long a majority may take to tell the time.
const CLOCKS_DEADLINE: Duration = Duration::from_secs(2);
/// If the clocks of the first majority differ by more, the other masters get this long to answer.
const CLOCKS_TOLERANCE: Duration = Duration::from_millis(200);
/// How often the leader looks for runs that wait for a person.
const WAITS_INTERVAL: Duration = Duration::from_secs(15);
/// Maximum number of schedules in one pass. The next pass takes the rest.
const PASS_SCHEDULES_MAX: usize = 256;

/// The leader's knowledge of the time.
#[derive(Default)]
pub(crate) struct ScheduleClock {
    pub(crate) wake: Notify,
    last_reading: Mutex<Option<(Instant, ClusterTime)>>,
}

impl ScheduleClock {
    /// Asks the masters for the time. Returns `None` if no majority answers.
    pub(crate) async fn read(&self, raft: &Handle) -> Option<ClusterTime> {
        let mut answers = FuturesUnordered::new();
        for member in raft.members() {
            if member.voter {
                answers.push(async move {
                    raft.describe_member(&member, CLOCKS_DEADLINE).await?.now_ms
                });
            }
        }
        let voters = answers.len();
        let mut clocks_ms = Vec::new();
        let mut time = None;
        let mut patience = CLOCKS_DEADLINE;
        while let Ok(Some(answer)) = tokio::time::timeout(patience, answers.next()).await {
            clocks_ms.extend(answer);
            time = ClusterTime::from_clocks(clocks_ms.clone(), voters);
            match time {
                Some(time) if Duration::from_millis(time.spread_ms()) <= CLOCKS_TOLERANCE => break,
                Some(_) => patience = CLOCKS_TOLERANCE,
                None => {}
            }
        }
        *self.last_reading.lock() = Some((Instant::now(), time?));
        time
    }

    /// Returns the time by the last reading, or else by this master's clock. No run starts by it.
    pub(crate) fn estimate(&self, raft: &Handle) -> ClusterTime {
        let Some((at, time)) = *self.last_reading.lock() else {
            let now_ms = raft.environment().clock.now_ms();
            return ClusterTime {
                earliest_ms: now_ms,
                latest_ms: now_ms,
            };
        };
        let elapsed_ms = u64::try_from(at.elapsed().as_millis()).unwrap_or(0);
        ClusterTime {
            earliest_ms: time.earliest_ms + elapsed_ms,
            latest_ms: time.latest_ms + elapsed_ms,
        }
    }

    fn is_stale(&self) -> bool {
        self.last_reading
            .lock()
            .is_none_or(|(at, _)| at.elapsed() >= CLOCKS_INTERVAL)
    }
}

/// A specification with what it takes over from the schedules that it follows.
pub(crate) struct Template {
    spec: Arc<ScheduleSpec>,
    zone: Option<String>,
    cron_line: String,
    cron_zone: Option<String>,
    syntax: Syntax,
    cron_syntax: Syntax,
}

impl Template {
    pub(crate) fn stored(state: &State, schedule: &Schedule) -> Self {
        Self::new(state, &schedule.spec, schedule.syntax())
    }

    /// Copies only texts, because no entry is applied while the state is read.
    pub(crate) fn new(state: &State, spec: &Arc<ScheduleSpec>, syntax: Syntax) -> Self {
        let schedules = state.schedules();
        let first = schedules.chain(spec).last().unwrap_or(spec);
        let cron_line = match &first.trigger {
            Trigger::Cron(line) => line.clone(),
            Trigger::After(_) => String::new(),
        };
        let followed = schedules
            .get(&first.name)
            .filter(|_| first.name != spec.name);
        Self {
            spec: Arc::clone(spec),
            zone: schedules.zone(spec).map(str::to_owned),
            cron_line,
            cron_zone: first.zone.clone(),
            syntax,
            cron_syntax: followed.map_or(syntax, |followed| followed.syntax()),
        }
    }

    pub(crate) fn cron(&self) -> Result<CronLine, CalendarError> {
        let zone = Zone::new(self.cron_zone.as_deref())?;
        CronLine::new(&self.cron_line, &zone, self.cron_syntax)
    }

    /// Says where release 0.6.0 and later ones read it differently.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let zone = Zone::new(self.zone.as_deref());
        zone.map_or_else(
            |_| Vec::new(),
            |zone| syntax_warnings(&self.spec, &zone, self.syntax),
        )
    }

    /// Returns the job of a run, or the reason to refuse it. The job fits into a log entry.
    pub(crate) fn fill(&self, due: Due) -> Result<Box<FilledJob>, String> {
        let filled = Zone::new(self.zone.as_deref())
            .and_then(|zone| {
                let filler = Filler::new(zone, self.syntax, due);
                Ok(FilledJob {
                    spec: filler.fill_job(&self.spec.job)?,
                    submission: filler.fill_submission(&self.spec.submission)?,
                })
            })
            .map_err(|error| error.to_string())?;
        let bytes = binary::size(&filled);
        if bytes > JOB_SPEC_BYTES_MAX + SUBMISSION_BYTES_MAX {
            return Err(format!("the job has more than {JOB_SPEC_BYTES_MAX} bytes"));
        }
        Ok(Box::new(filled))
    }
}

/// Starts runs until leadership closes.
pub(super) async fn run(leader: Arc<Leader>) {
    let passes = async {
        loop {
            let sleep = pass(&leader).await;
            tokio::time::timeout(sleep, leader.schedule_clock.wake.notified())
                .await
                .ok();
        }
    };
    let both = futures_util::future::join(passes, watch_waits(&leader));
    leader.closed.run_until_cancelled(both).await;
}

/// Notes the runs that have long waited for a person.
async fn watch_waits(leader: &Leader) {
    let speed = vivat_failpoint::setting(vivat_shared::health::SPEED_SET_BY_TESTS, 1);
    let speed = u32::try_from(speed).unwrap_or(1).max(1);
    let mut waits = Waits::default();
    loop {
        tokio::time::sleep(WAITS_INTERVAL / speed).await;
        if !leader.raft.read(Waits::are_possible) {
            waits = Waits::default();
            continue;
        }
        let liveness = leader.liveness_for_views();
        let age_ms = leader.raft.age_ms(leader.term) * u64::from(speed);
        let commands = leader
            .raft
            .read(|state| waits.update(state, &liveness, age_ms));
        if !commands.is_empty()
            && let Err(error) = leader.propose(commands).await
        {
            tracing::debug!(term = leader.term, error = %error, "blocked runs not committed");
        }
    }
}

/// Proposes what is due. Returns how long to sleep.
async fn pass(leader: &Leader) -> Duration {
    let (raft, clock) = (&leader.raft, &leader.schedule_clock);
    let Some(wake_ms) = raft.read(|state| state.schedules().next_wake_ms()) else {
        return TICK;
    };
    let mut now = clock.estimate(raft);
    if wake_ms <= now.earliest_ms || clock.is_stale() {
        match clock.read(raft).await {
            Some(time) => now = time,
            None => return RETRY_PAUSE,
        }
    }
    let now_ms = now.earliest_ms;
    if wake_ms > now_ms {
        return TICK.min(Duration::from_millis(wake_ms - now_ms));
    }

    let awake: Vec<(Arc<Schedule>, Template)> = raft.read(|state| {
        state
            .schedules()
            .awake(now_ms)
            .take(PASS_SCHEDULES_MAX)
            .map(|schedule| (Arc::clone(schedule), Template::stored(state, schedule)))
            .collect()
    });
    let level = raft.level();
    // Counting the missed times of a long outage takes milliseconds for each schedule.
    let planning = raft.environment().threads.run(move || {
        awake
            .iter()
            .filter_map(|(schedule, template)| {
                let command = plan(schedule, template, level, now_ms)?;
                let name = schedule.spec.name.clone();
                let due_ms = if let ScheduleCommand::Fire { due, .. } = &command {
                    Some(due.at_ms)
                } else {
                    None
                };
                Some(((name.clone(), due_ms), Command::Schedule { name, command }))
            })
            .collect::<(Vec<_>, Vec<_>)>()
    });
    let (runs, commands) = planning.await.unwrap_or_default();
    match leader.propose(commands).await {
        Ok(replies)
            if replies
                .iter()
                .all(|reply| matches!(reply, Reply::Rejected(_))) =>
        {
            RETRY_PAUSE
        }
        Ok(replies) => {
            for ((name, due_ms), reply) in runs.into_iter().zip(replies) {
                if let Reply::Job { job, .. } = reply {
                    tracing::info!(schedule = name, due_ms, job_id = %job, "run submitted");
                }
            }
            Duration::ZERO
        }
        Err(error) => {
            tracing::debug!(term = leader.term, error = %error, "runs not committed");
            RETRY_PAUSE
        }
    }
}

fn plan(
    schedule: &Schedule,
    template: &Template,
    level: Level,
    now_ms: u64,
) -> Option<ScheduleCommand> {
    let command = match template.cron() {
        Ok(cron) => next_command(schedule, &cron, level, now_ms, &|due| template.fill(due))?,
        // Another release has accepted it, for example with a newer zone.
        Err(error) => ScheduleCommand::Pause {
            reason: format!("the leader cannot read it: {error}"),
        },
    };
    Some(command)
}
