//! Chooses the outcomes of attempts, both successful and not.

use vivat_core::Level;
use vivat_core::command::{Command, Reply};
use vivat_core::state::Job;
use vivat_shared::attempt::{ClosedBroadcast, MapDigest, Outcome, PlanChunk, PlanFindings};
use vivat_shared::dataset::output_block;
use vivat_shared::ids::{AttemptId, TaskKind, WorkerEpoch};
use vivat_shared::logs::AttemptLog;
use vivat_shared::plan::checksum;
use vivat_shared::size_code::SizeCode;

use super::world::World;
use crate::script::build;

impl World {
    pub fn finish_something(&mut self, dice: [u16; 4], well: bool) {
        let Some((attempt, worker)) = self.some_attempt(dice) else {
            return;
        };
        let live = self.live().contains(&(attempt, worker));
        let outcome = match dice[2] % 4 {
            _ if well => self.success(attempt, worker, dice[3] % 5),
            0 | 1 if self.has_stages(attempt) && dice[3].is_multiple_of(2) => Outcome::Outdated {
                reason: "a guess".to_owned(),
            },
            3 if self.has_stages(attempt) => build::failed("out-of-reach", None),
            0 => build::failed("program", log_of(attempt, worker, dice[3])),
            1 => build::failed("not-found", None),
            2 => Outcome::HandedBack,
            _ => Outcome::Killed,
        };
        let report = Command::FinishAttempt {
            attempt,
            worker,
            outcome,
            run: crate::script::details::report(u8::from(dice[3].is_multiple_of(3))),
        };
        // A repeated report is accepted once (S2), and a stale one never (S4).
        let replies = self.propose(vec![report.clone(), report]).replies;
        let taken = replies
            .iter()
            .filter(|reply| **reply == Reply::Done)
            .count();
        assert_eq!(taken, usize::from(live), "{replies:?}");
        if live {
            self.note_rounds(attempt);
            if well && attempt.task.kind == TaskKind::Plan && dice[1].is_multiple_of(2) {
                self.plan_again_amid_stages(attempt.job(), worker, dice);
            }
        }
    }

    /// Returns the outcome of a successful attempt. A plan attempt sends its chunks first.
    pub fn success(&mut self, attempt: AttemptId, worker: WorkerEpoch, size: u16) -> Outcome {
        match attempt.task.kind {
            TaskKind::Plan if self.has_stages(attempt) => self.staged(attempt, worker, size),
            TaskKind::Plan => self.send_plan(attempt, worker, size),
            TaskKind::Map => {
                let reducers = self.reducers(attempt);
                Outcome::Mapped {
                    log: log_of(attempt, worker, size),
                    segments: segments(attempt, reducers),
                    digest: match size % 3 {
                        0 => MapDigest::Unknown,
                        checksum => MapDigest::Checksum(u64::from(checksum)),
                    },
                    counters: build::counters(1),
                    skipped: Vec::new(),
                }
            }
            TaskKind::Reduce => self.reduced(attempt, worker, size),
            TaskKind::Close => self.closed(attempt, worker, size),
            TaskKind::Commit => Outcome::Committed,
            TaskKind::Notify => Outcome::Notified,
        }
    }

    /// Returns the number of partitions of an attempt's step.
    pub fn reducers(&self, attempt: AttemptId) -> u32 {
        let spec = vivat_core::job_spec(self.state(), attempt.job());
        let step = spec.and_then(|it| it.steps.get(usize::from(attempt.task.round.step)));
        step.map_or(1, |step| step.reducers)
    }

    fn has_stages(&self, attempt: AttemptId) -> bool {
        self.reducers(attempt) == 0
    }

    fn staged(&self, attempt: AttemptId, worker: WorkerEpoch, size: u16) -> Outcome {
        // The last one reads a later stage, and must be refused.
        let stages = ["2", "1,1/0", "2,2,4m/0,1/1w,1/2/3", "1,1,2m/1", "1/1,1"];
        let active = self.state().job(attempt.job()).and_then(Job::active);
        let plan = match active.and_then(|active| active.close_output) {
            Some(dataset) if size % 2 == 1 => {
                let id = output_block(dataset, 0, attempt.number, 0);
                ClosedBroadcast::Stored(vec![build::block(id, 10, &[worker.worker.0])])
            }
            Some(_) | None => ClosedBroadcast::Inline(vec![7]),
        };
        // Plans share some of their stages, under other numbers.
        let keys = ["1", "1,2", "3,4,5,7,8", "3,1,6", "1,2"][usize::from(size)];
        let may_keep = self.state().level() >= Level::V0_5 && !self.now_ms.is_multiple_of(11);
        let identity =
            may_keep.then(|| build::identity(keys, size == 0 && self.now_ms.is_multiple_of(2)));
        build::staged(stages[usize::from(size)], identity, plan, self.findings())
    }

    fn findings(&self) -> PlanFindings {
        PlanFindings {
            // Mostly the same, sometimes another one, sometimes none.
            fingerprint: (!self.now_ms.is_multiple_of(9))
                .then_some(u64::from(self.now_ms.is_multiple_of(7))),
            staging_is_new: self.now_ms.is_multiple_of(5),
            hidden_inputs: 0,
        }
    }

    fn send_plan(&mut self, attempt: AttemptId, worker: WorkerEpoch, chunks: u16) -> Outcome {
        let chunks = self.plan_chunks(attempt.job(), chunks);
        let mut crc32c = 0;
        for (chunk, content) in (0..).zip(&chunks) {
            checksum(&mut crc32c, content);
            let append = Command::AppendPlan {
                attempt,
                worker,
                chunk,
                content: content.clone(),
            };
            self.propose(vec![append.clone(), append]);
        }
        let count = |len: fn(&PlanChunk) -> usize| {
            u32::try_from(chunks.iter().map(len).sum::<usize>()).unwrap()
        };
        Outcome::Planned {
            chunks: count(|_| 1),
            files: count(|chunk| chunk.files.len()),
            splits: count(|chunk| chunk.splits.len()),
            crc32c,
            replaces: None,
            findings: self.findings(),
        }
    }
}

/// Returns the segments of a map attempt. They depend only on its id, so they can be reported
/// again.
pub fn segments(attempt: AttemptId, reducers: u32) -> Vec<SizeCode> {
    (0..reducers)
        .map(|partition| SizeCode::of(u64::from(attempt.task.index + partition) * 7))
        .collect()
}

/// Returns the log of an attempt, for about half of them.
fn log_of(attempt: AttemptId, worker: WorkerEpoch, dice: u16) -> Option<AttemptLog> {
    (dice % 2 == 1).then(|| build::log(attempt, 10, &[worker.worker.0]))
}
