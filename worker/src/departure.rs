//! Takes the worker out of the cluster for good: when it is idle, when its time is up, or when it
//! is told to stop.
//!
//! The worker only asks, again and again; the masters decide (S27). While it asks, its session does
//! not register anew, because the epoch may have ended with a removal whose answer was lost. Each
//! way to leave can be cancelled and followed by a more urgent one.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use vivat_client::services::Tasks;
use vivat_client::{ClientError, LeaderClient};
use vivat_failpoint::point;
use vivat_proto::v1::{self, LeaveMode};
use vivat_shared::ids::WorkerEpoch;

use crate::blocks::Blocks;
use crate::dir::WorkerDir;
use crate::held::Held;
use crate::leader::{is_stale, is_unknown_call};
use crate::session::ask_to_drain;
use crate::shared_attempts::SharedAttempts;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The interval while nothing changes. Each call makes the leader look at this worker's blocks.
const SLOW_POLL_INTERVAL: Duration = Duration::from_secs(3);
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// Without another worker, dispensable blocks are given up after this time. Meanwhile the client of
/// a job that has just ended can read its logs.
const DROP_ALONE_AFTER: Duration = Duration::from_secs(5);
/// With another worker, they are given up if none was taken over for this long. The leader allows
/// one copy a minute.
const DROP_AFTER: Duration = Duration::from_secs(70);
/// An idle worker gives up a handover of needed data that makes no progress for this long.
const STALL_MAX: Duration = Duration::from_secs(30);
/// Then it takes work for at least this long.
const PAUSE_AFTER_STALL: Duration = Duration::from_secs(300);
/// A worker that has nothing ends if no leader answers for this long.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// Older masters drain only with a deadline, so they get one of some years.
const DISTANT_DEADLINE: Duration = Duration::from_secs(1 << 28);

/// Takes a worker out of the cluster. The worker must be shut down afterwards.
#[derive(Debug)]
pub struct Departure {
    pub(crate) leader: LeaderClient,
    pub(crate) registered: watch::Receiver<Option<WorkerEpoch>>,
    /// The epoch in which it asks. The session waits while there is one.
    pub(crate) leaving: watch::Sender<Option<WorkerEpoch>>,
    pub(crate) attempts: Arc<SharedAttempts>,
    pub(crate) dir: Arc<WorkerDir>,
    pub(crate) blocks: Blocks,
}

/// Why the worker may end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DepartureEnd {
    /// The cluster needs nothing from it.
    Left,
    /// No leader answers, and it has neither work nor data.
    NoLeader,
}

/// The leader's last answer, and since when it has been the same. `None` if no leader answers.
struct Progress {
    answer: Option<v1::LeaveClusterResponse>,
    since: Instant,
    is_logged: bool,
}

impl Progress {
    fn new(answer: Option<v1::LeaveClusterResponse>) -> Self {
        Self {
            answer,
            since: Instant::now(),
            is_logged: false,
        }
    }

    fn may_drop(&self) -> bool {
        self.answer
            .as_ref()
            .and_then(drop_delay)
            .is_some_and(|delay| self.since.elapsed() >= delay)
    }

    fn poll_interval(&self) -> Duration {
        (self.since.elapsed() / 10).clamp(POLL_INTERVAL, SLOW_POLL_INTERVAL)
    }

    /// Logs what keeps the worker, once for each answer.
    fn explain(&mut self) {
        if std::mem::replace(&mut self.is_logged, true) {
            return;
        }
        match &self.answer {
            None => tracing::warn!("cannot leave yet: no leader answers"),
            Some(answer) if answer.is_unsupported => {
                tracing::warn!("cannot leave when idle until all masters are upgraded");
            }
            Some(answer) if drop_delay(answer).is_some() => {}
            // Only masters before 0.7.0 keep a worker without a count or a reason.
            Some(answer) if is_unneeded(answer) => {
                tracing::info!("cannot leave yet: other holders of its blocks are silent");
            }
            Some(answer) if answer.attempts_held > 0 => {
                tracing::info!(
                    attempts = answer.attempts_held,
                    "cannot leave yet: attempts still run"
                );
            }
            Some(answer) => tracing::warn!(
                blocks = answer.blocks_only_here,
                segments = answer.segments_needed,
                uploads = answer.uploads,
                reason = answer.reason,
                "cannot leave yet: no other worker has taken over its data"
            ),
        }
    }
}

/// Returns true if the worker has at most dispensable blocks.
fn is_unneeded(answer: &v1::LeaveClusterResponse) -> bool {
    !answer.is_unsupported
        && answer.attempts_held == 0
        && answer.blocks_only_here == 0
        && answer.segments_needed == 0
        && answer.uploads == 0
        && !answer.has_download
}

/// Returns how long an answer must stay the same before dispensable blocks are given up. `None` if
/// they are not what keeps the worker.
fn drop_delay(answer: &v1::LeaveClusterResponse) -> Option<Duration> {
    if answer.dispensable_blocks == 0 || !is_unneeded(answer) {
        None
    } else if answer.another_stays {
        Some(DROP_AFTER)
    } else {
        Some(DROP_ALONE_AFTER)
    }
}

impl Departure {
    /// Returns when the worker has left: because it had no attempt for the time `idle`, or because
    /// the time `after` has passed. Without either, it never returns.
    pub async fn when_due(&self, idle: Option<Duration>, after: Option<Duration>) -> DepartureEnd {
        let idling = async {
            match idle {
                Some(idle) => self.when_idle(idle).await,
                None => std::future::pending().await,
            }
        };
        let Some(after) = after else {
            return idling.await;
        };
        if let Ok(end) = timeout(after, idling).await {
            return end;
        }
        tracing::info!("its time is up; the worker takes no more work");
        self.attempts.change(Held::close);
        self.hand_over(&mut Progress::new(None), None).await
    }

    /// Returns when the worker has left, or after `within`. Attempts get half of that time.
    pub(crate) async fn within(&self, within: Duration) {
        let mut progress = Progress::new(None);
        let ended = timeout(within, self.hand_over(&mut progress, Some(within))).await;
        if ended.is_err() {
            progress.explain();
            tracing::warn!("the time is over before everything is handed over");
        }
    }

    async fn hand_over(&self, progress: &mut Progress, within: Option<Duration>) -> DepartureEnd {
        let began = Instant::now();
        loop {
            let deadline = within.map(|within| (within / 2).saturating_sub(began.elapsed()));
            // The last third of the time is left for the removal.
            let is_late = within.is_some_and(|within| began.elapsed() >= within / 3 * 2);
            let may_drop = is_late || progress.may_drop();
            let answer = self.ask(LeaveMode::Final, deadline, may_drop).await;
            if let Some(end) = self.record(progress, answer) {
                return end;
            }
            sleep(progress.poll_interval()).await;
        }
    }

    async fn when_idle(&self, idle: Duration) -> DepartureEnd {
        let activity = || (self.attempts.read(Held::sums), *self.registered.borrow());
        let (mut seen, mut idle_since) = (activity(), Instant::now());
        let mut progress = Progress::new(None);
        loop {
            sleep(progress.poll_interval()).await;
            if activity() != seen || self.is_busy() {
                (seen, idle_since) = (activity(), Instant::now());
            }
            let is_idle = idle_since.elapsed() >= idle;
            let is_stalled = progress
                .answer
                .as_ref()
                .is_some_and(|answer| answer.is_draining && drop_delay(answer).is_none())
                && progress.since.elapsed() >= STALL_MAX;
            if is_idle && !is_stalled {
                let may_drop = progress.may_drop();
                let answer = self.ask(LeaveMode::Idle, None, may_drop).await;
                if let Some(end) = self.record(&mut progress, answer) {
                    return end;
                }
                continue;
            }

            if let Some(end) = self.stay(&mut progress).await {
                return end;
            }
            if is_stalled {
                sleep(PAUSE_AFTER_STALL).await;
            }
            progress = Progress::new(None);
        }
    }

    /// Withdraws the request of an idle worker, if it has made one. It may have left already.
    async fn stay(&self, progress: &mut Progress) -> Option<DepartureEnd> {
        while self.asking_epoch().is_some() {
            let answer = self.ask(LeaveMode::Stay, None, false).await;
            let is_answered = answer.is_some();
            if let Some(end) = self.record(progress, answer) {
                return Some(end);
            }
            if is_answered {
                self.leaving.send_replace(None);
            }
            sleep(POLL_INTERVAL).await;
        }
        None
    }

    fn asking_epoch(&self) -> Option<WorkerEpoch> {
        *self.leaving.borrow()
    }

    fn is_busy(&self) -> bool {
        self.attempts.read(Held::count) > 0 || self.blocks.store().usage().reserved > 0
    }

    /// Notes an answer, or that there was none. Returns `None` if the worker must go on.
    fn record(
        &self,
        progress: &mut Progress,
        answer: Option<v1::LeaveClusterResponse>,
    ) -> Option<DepartureEnd> {
        if answer.as_ref().is_some_and(|answer| answer.has_left) {
            if let Some(last) = &progress.answer
                && last.dispensable_blocks > 0
            {
                tracing::info!(
                    blocks = last.dispensable_blocks,
                    "logs and retry data of ended jobs are dropped, unless another worker has them"
                );
            }
            tracing::info!("the worker has left the cluster");
            return Some(DepartureEnd::Left);
        }
        if answer != progress.answer {
            *progress = Progress::new(answer);
        }
        let unchanged = progress.since.elapsed();
        if unchanged >= SLOW_POLL_INTERVAL {
            progress.explain();
        }
        let gives_up = progress.answer.is_none()
            && unchanged >= SILENCE_MAX
            && !self.is_busy()
            && self.dir.jobs().is_empty()
            && self.blocks.store().list(None, 1).is_empty();
        gives_up.then_some(DepartureEnd::NoLeader)
    }

    /// Returns the leader's answer; `None` if there is none, or if the worker is not registered.
    async fn ask(
        &self,
        mode: LeaveMode,
        deadline: Option<Duration>,
        may_drop: bool,
    ) -> Option<v1::LeaveClusterResponse> {
        let worker = self.asking_epoch().or_else(|| *self.registered.borrow())?;
        self.leaving.send_replace(Some(worker));
        let request = v1::LeaveClusterRequest {
            worker: Some(worker.into()),
            mode: mode.into(),
            deadline_ms: deadline.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX)),
            may_drop,
        };
        let mut answer = self
            .leader
            .ask_within(CALL_TIMEOUT, CALL_TIMEOUT, Tasks::leave_cluster, &request)
            .await;
        if answer
            .as_ref()
            .map_or_else(is_unknown_call, |answer| answer.is_unsupported)
        {
            // Older masters remove nobody, so the session need not wait.
            self.leaving.send_replace(None);
            answer = self.ask_older_masters(worker, mode, deadline).await;
        }
        match answer {
            // This failpoint simulates a lost answer.
            Ok(answer) if answer.has_left && point("leave-answered").is_err() => None,
            Ok(answer) => Some(answer),
            Err(error) => {
                tracing::debug!(error = %error, "request to leave has failed");
                if is_stale(&error) {
                    self.leaving.send_replace(None);
                }
                None
            }
        }
    }

    /// Drains as release 0.5.0 does. An idle worker does not, because it could not resume.
    async fn ask_older_masters(
        &self,
        worker: WorkerEpoch,
        mode: LeaveMode,
        deadline: Option<Duration>,
    ) -> Result<v1::LeaveClusterResponse, ClientError> {
        if mode != LeaveMode::Final {
            return Ok(v1::LeaveClusterResponse {
                is_unsupported: true,
                ..v1::LeaveClusterResponse::default()
            });
        }
        let deadline = deadline.unwrap_or(DISTANT_DEADLINE);
        let left = ask_to_drain(&self.leader, worker, deadline).await?;
        Ok(v1::LeaveClusterResponse {
            has_left: left == v1::LeaveResponse::default(),
            is_draining: true,
            attempts_held: left.attempts_held,
            blocks_only_here: left.blocks_only_here,
            segments_needed: left.segments_needed,
            ..v1::LeaveClusterResponse::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_wait_for_a_slow_copy_only_if_another_worker_stays() {
        let mut answer = v1::LeaveClusterResponse::default();
        assert_eq!(drop_delay(&answer), None);
        answer.dispensable_blocks = 1;
        assert_eq!(drop_delay(&answer), Some(DROP_ALONE_AFTER));
        answer.another_stays = true;
        assert!(drop_delay(&answer) > Some(Duration::from_secs(60)));
        answer.blocks_only_here = 1;
        assert_eq!(drop_delay(&answer), None);
    }
}
