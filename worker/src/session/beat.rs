//! Sends heartbeats. They renew the lease and report the held attempts and their progress. The
//! answer lists attempts to stop, ended jobs, deleted datasets and revoked callers.
//!
//! A heartbeat also has the results of the worker's own checks. So nothing here may wait for the
//! disk.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use tokio::time::MissedTickBehavior;
use vivat_client::services::Tasks;
use vivat_proto::v1;
use vivat_shared::health::{Stillness, Wait, silent_store};
use vivat_shared::ids::{AttemptId, DatasetId, JobId};
use vivat_shared::view::WorkerLimit;

use super::cleanup::Cleanup;
use super::stillness::StillnessWatch;
use super::{Registration, Session, SessionEnd, after_error};
use crate::health::DiskSpace;
use crate::held::{Grant, Held};
use crate::limits::Shortages;

const BEAT_TIMEOUT: Duration = Duration::from_secs(2);
/// Number of jobs asked about in one heartbeat. The others follow once these have been deleted.
const JOBS_ASKED_MAX: usize = 10_000;

impl Session {
    pub(super) async fn beat(&self, registration: Registration) -> Result<Infallible, SessionEnd> {
        let mut ticks = tokio::time::interval(registration.heartbeat);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut cleanup = Cleanup::default();
        let mut stillness = StillnessWatch::new(self.dir.threads());
        let mut last_checks = v1::WorkerChecks::default();
        // An idle worker sends a heartbeat only every `idle_beats` intervals, as the leader says.
        // `passed` counts the intervals since the last one.
        let (mut idle_beats, mut passed) = (0, 0_u32);
        let mut leadership = self.leader.leadership();
        loop {
            ticks.tick().await;
            self.slots.reclaim();
            passed = passed.saturating_add(1);
            // A new leader has not allowed skipping heartbeats yet.
            if leadership.has_changed().unwrap_or(false) {
                leadership.mark_unchanged();
                idle_beats = 0;
            }
            // Pulls use this measurement, so it is also taken without a heartbeat.
            let space = self.health.disk_space().await;
            let checks = self.checks();
            log_disk_change(&last_checks.disk_problem, &checks.disk_problem);
            let has_news = shows_trouble(&checks) || shows_trouble(&last_checks);
            last_checks = checks.clone();
            if passed < idle_beats && !has_news && self.attempts.read(Held::is_empty) {
                continue;
            }
            passed = 0;
            let request = self.heartbeat(registration, space, checks, &mut stillness);
            let answer = self
                .call(BEAT_TIMEOUT, BEAT_TIMEOUT, Tasks::heartbeat, &request)
                .await;
            match answer {
                Ok(answer) => {
                    if idle_beats <= 1 && answer.idle_beats > 1 {
                        // Jitter, so that idle workers do not all call a new leader at the same
                        // moments.
                        passed = rand::random_range(0..answer.idle_beats);
                    }
                    idle_beats = answer.idle_beats;
                    self.obey(answer, &mut cleanup, &stillness);
                }
                Err(error) => {
                    // The next leader should hear from this worker soon.
                    idle_beats = 0;
                    after_error("heartbeat", error).await?;
                }
            }
        }
    }

    fn checks(&self) -> v1::WorkerChecks {
        let now = Instant::now();
        let has_report_failed = self.has_report_failed.load(Ordering::Relaxed);
        let missing_leader = self
            .attempts
            .read(|held| held.missing_leader(has_report_failed));
        v1::WorkerChecks {
            disk_problem: self.dir.disk_problem().unwrap_or_default(),
            threads_stuck: self.attempts.read(|held| held.threads_stuck(now)),
            peers: self.peers.results(tokio::time::Instant::now()),
            missing_leader: missing_leader.into_iter().map(Into::into).collect(),
        }
    }

    fn heartbeat(
        &self,
        registration: Registration,
        space: DiskSpace,
        checks: v1::WorkerChecks,
        stillness: &mut StillnessWatch,
    ) -> v1::HeartbeatRequest {
        let (held, running) = self.attempts.read(|held| (held.ids(), held.running()));
        stillness.update(&running, Instant::now());
        let has_disk_problem = !checks.disk_problem.is_empty();
        let jobs = self.dir.jobs();
        let DiskSpace {
            is_full,
            free_bytes,
            blocks: usage,
            room,
        } = space;
        // Space that is reserved for writers counts as used.
        let disk_used_bytes = usage.used.saturating_add(usage.reserved);
        // Others may have taken the room that the budget counted on. 0 would mean "not known".
        let disk_bytes = usage
            .budget
            .min(disk_used_bytes.saturating_add(free_bytes).max(1));
        let shortages = Shortages {
            disk_bytes,
            room_bytes: room.map(|room| room.lasting_bytes),
            memory: self.shuffle.take_short_of_memory(),
        };
        let held_by = match self.limits.look(&self.attempts, shortages) {
            limit if is_full && limit != Some(WorkerLimit::Hours) => Some(WorkerLimit::FullDisk),
            limit => limit,
        };
        v1::HeartbeatRequest {
            worker: Some(registration.worker.into()),
            held: held.into_iter().map(Into::into).collect(),
            progress: running
                .iter()
                .map(|grant| progress(grant, stillness.get(grant, has_disk_problem)))
                .collect(),
            jobs: jobs
                .into_iter()
                .take(JOBS_ASKED_MAX)
                .map(|job| job.0)
                .collect(),
            datasets: self.blocks.some_datasets(),
            disk_bytes,
            disk_used_bytes,
            shut_out_version: self.shut_out.version(),
            held_by: held_by.map_or("", WorkerLimit::word).to_owned(),
            workers_need_tickets: self.blocks.needs_tickets(),
            machine: crate::system::machine_load(),
            checks: Some(checks),
            room: room.map(|room| v1::BlockRoom {
                lasting_bytes: room.lasting_bytes,
                temporary_bytes: room.temporary_bytes,
            }),
        }
    }

    fn obey(
        &self,
        answer: v1::HeartbeatResponse,
        cleanup: &mut Cleanup,
        stillness: &StillnessWatch,
    ) {
        self.leader.learn(answer.masters);
        self.blocks.learn_needs_tickets(answer.workers_need_tickets);
        let kill = attempts(answer.kill);
        if !kill.is_empty() {
            tracing::debug!(attempts = kill.len(), "told to stop attempts");
            self.attempts.change(|held| held.kill(&kill));
            // A report that nobody needs may be the one that blocks all others.
            if self.has_report_failed.load(Ordering::Relaxed) {
                self.attempts.change(|held| held.drop_reports(&kill));
            }
        }
        self.abandon(&attempts(answer.abandon), stillness);
        self.peers.replace(answer.peers);
        self.health.learn_verdict(answer.health.map(Into::into));
        if let Some(told) = answer.shut_out {
            self.shut_out.replace(told);
            // Heartbeats must not wait for a disk.
            let (shut_out, dir) = (self.shut_out.clone(), Arc::clone(&self.dir));
            drop(self.dir.threads().run(move || shut_out.save(&dir)));
        }
        if !answer.gone_datasets.is_empty() {
            let gone = answer.gone_datasets.into_iter();
            self.blocks.forget(gone.map(DatasetId));
        }
        let jobs = |jobs: Vec<u64>| jobs.into_iter().map(JobId).collect();
        self.clean_up(jobs(answer.ended_jobs), jobs(answer.kept_jobs), cleanup);
    }

    fn abandon(&self, attempts: &[AttemptId], stillness: &StillnessWatch) {
        if attempts.is_empty() {
            return;
        }
        tracing::debug!(attempts = attempts.len(), "told to abandon attempts");
        if self.dir.disk_problem().is_some() {
            for grant in self.attempts.read(Held::running) {
                if attempts.contains(&grant.attempt) && stillness.is_lost_with_disk(&grant) {
                    grant.progress.abandon_anyway();
                }
            }
        }
        self.attempts.change(|held| held.abandon(attempts));
    }
}

/// Returns true if the leader must hear of these checks soon, even from an idle worker.
fn shows_trouble(checks: &v1::WorkerChecks) -> bool {
    !checks.disk_problem.is_empty() || checks.peers.iter().any(|peer| peer.failing_ms > 0)
}

fn log_disk_change(before: &str, problem: &str) {
    match (before.is_empty(), problem.is_empty()) {
        (true, false) => tracing::warn!(problem, "the check of this worker's disk fails"),
        (false, true) => tracing::info!("this worker's disk works again"),
        (true, true) | (false, false) => {}
    }
}

fn progress(grant: &Grant, stillness: Stillness) -> v1::AttemptProgress {
    let counts = grant.progress.counts();
    let silent = grant
        .requests
        .silent_store()
        .map(|store| silent_store(&store));
    let status = silent.or_else(|| grant.progress.status());
    v1::AttemptProgress {
        attempt: Some(grant.attempt.into()),
        bytes_done: grant.progress.bytes(),
        records_done: counts.records,
        inputs_succeeded: counts.inputs_succeeded,
        inputs_failed: counts.inputs_failed,
        status: status.unwrap_or_else(|| grant.status.get()),
        still_ms: stillness.still_ms,
        waits_for: stillness.waits_for.map_or("", Wait::word).to_owned(),
        is_past_recall: stillness.is_past_recall,
    }
}

/// Decodes attempt ids. Skips invalid ones, because this worker cannot hold such an attempt.
pub(super) fn attempts(ids: Vec<v1::AttemptId>) -> Vec<AttemptId> {
    ids.into_iter()
        .filter_map(|id| id.try_into().ok())
        .collect()
}
