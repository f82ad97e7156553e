//! How a worker process handles attempts: it accepts them, runs them in slots, and
//! produces their outcomes.

use std::collections::BTreeMap;

use vivat_shared::attempt::{AttemptFailure, Outcome, PlanFindings, Work};
use vivat_shared::cause::FailureCause;
use vivat_shared::ids::{AttemptId, JobId, TaskKind};
use vivat_shared::job::JobSpec;
use vivat_shared::plan::checksum;
use vivat_shared::run_time::RunReport;
use vivat_shared::timeline::KillReason;

use super::{Held, Pending, Phase, outside, room};
use crate::event::{Delivery, MachineAt, Request, WorkerTimer};
use crate::evidence::Fact;
use crate::jobs::{self, Nature};
use crate::world::World;

/// Time between two checks of whether an attempt that stands still can go on.
const STILL_MS: u64 = 500;

impl World {
    pub(super) fn take_in(&mut self, at: MachineAt, delivery: Delivery) {
        let mut to_fetch = Vec::new();
        for assignment in delivery.assignments {
            let attempt = assignment.attempt;
            let Some((spec, retries)) = delivery.specs.get(&attempt.job()).cloned() else {
                continue;
            };
            let Some(process) = self.process_mut(at) else {
                return;
            };
            if process.held.contains_key(&attempt) {
                continue;
            }
            let phase = if let Work::Reduce { .. } = assignment.work {
                to_fetch.push(attempt);
                Phase::Fetching
            } else if attempt.task.kind.is_control() {
                process.control_ready.push_back(attempt);
                Phase::Ready
            } else {
                process.ready.push_back(attempt);
                Phase::Ready
            };
            let held = Held {
                assignment,
                spec,
                retries,
                phase,
                run: RunReport::default(),
                still_since_ms: None,
                has_begun_command: false,
                is_stopped: false,
                has_call_failed: false,
                gathered: BTreeMap::new(),
                failed_fetches: BTreeMap::new(),
            };
            process.held.insert(attempt, held);
        }
        for attempt in to_fetch {
            self.look_for_segments(at, attempt);
        }
        self.fill_slots(at);
    }

    /// Starts waiting attempts in free slots.
    pub(super) fn fill_slots(&mut self, at: MachineAt) {
        while let Some(attempt) = self.next_ready(at) {
            let machine = &mut self.machines[at];
            machine.marks.insert(attempt);
            let Some(process) = machine.process.as_mut() else {
                return;
            };
            process.runs += 1;
            let run = process.runs;
            if let Some(held) = process.held.get_mut(&attempt) {
                held.phase = Phase::Running { run };
            }
            outside::note_id(self, attempt);
            let mut takes_ms = self.env.dice.within(20..=1_200);
            if self.faulty && self.env.dice.chance(40) {
                self.env.note(Fact::FinishedLate);
                takes_ms *= if self.env.dice.chance(250) { 30 } else { 8 };
            }
            if outside::begin_command(self, at, attempt) && self.faulty {
                takes_ms += self.env.dice.below(8_000);
            }
            self.worker_timer(takes_ms, at, WorkerTimer::AttemptDone { attempt, run });
        }
    }

    fn next_ready(&mut self, at: MachineAt) -> Option<AttemptId> {
        let slots = self.machines[at].slots as usize;
        let process = self.process_mut(at)?;
        let is_running = |phase: &Phase| matches!(phase, Phase::Running { .. });
        let control_busy = process
            .held
            .iter()
            .any(|(attempt, held)| attempt.task.kind.is_control() && is_running(&held.phase));
        let free = process.count(is_running) < slots;
        // The queue may contain attempts that were taken back. Skip them.
        while !control_busy && let Some(attempt) = process.control_ready.pop_front() {
            let phase = process.held.get(&attempt).map(|held| &held.phase);
            if let Some(Phase::Ready) = phase {
                return Some(attempt);
            }
        }
        while free && let Some(attempt) = process.ready.pop_front() {
            let phase = process.held.get(&attempt).map(|held| &held.phase);
            if let Some(Phase::Ready) = phase {
                return Some(attempt);
            }
        }
        None
    }

    pub(super) fn attempt_done(&mut self, at: MachineAt, attempt: AttemptId, run: u64) {
        let sick = self.machines[at].sick;
        let Some(held) = self.held(at, attempt).cloned() else {
            return;
        };
        if !matches!(held.phase, Phase::Running { run: current } if current == run) {
            return;
        }
        if held.is_stopped || outside::is_blocked(self, at, &held) {
            self.stand_still(at, attempt, run);
            return;
        }
        outside::begin_command(self, at, attempt);

        let spec = held.spec.clone();
        let work = held.assignment.work.clone();
        let gathered = held.gathered.clone();
        let nature = Nature::of(&spec);
        self.oracle.check_reads(attempt, &spec, &work);
        if nature.kills(attempt.task) {
            self.env.note(Fact::TaskPoisoned);
            let return_ms = self.env.dice.within(200..=1_500);
            self.kill_machine(at, return_ms);
            return;
        }
        self.machines[at].marks.remove(&attempt);
        if let Some(cause) = nature.failure(attempt, sick) {
            self.env.note(Fact::AttemptFailed);
            self.finish(at, attempt, failed(cause));
            return;
        }
        let mut told = held.run.details.clone();
        let obstacle = room::lack(self, at, &held, &mut told)
            .or_else(|| outside::meet(self, at, &held, &mut told));
        if let Some(held) = self.held_mut(at, attempt) {
            held.run.details = told;
        }
        match obstacle {
            Some(outcome) => self.finish(at, attempt, outcome),
            None => self.work(at, attempt, (&spec, work), gathered),
        }
    }

    /// Stops the process of a running attempt that may be repeated, at most once for each task.
    pub fn stop_process(&mut self, at: MachineAt) {
        let machine = &mut self.machines[at];
        let mut held = machine
            .process
            .iter_mut()
            .flat_map(|process| &mut process.held);
        let running = held.find(|(attempt, held)| {
            matches!(held.phase, Phase::Running { .. })
                && matches!(attempt.task.kind, TaskKind::Map | TaskKind::Reduce)
                && Nature::of(&held.spec) != Nature::Command
                && !self.outside.stopped.contains(&attempt.task)
        });
        if let Some((attempt, held)) = running {
            held.is_stopped = true;
            machine.was_broken = true;
            self.outside.stopped.insert(attempt.task);
            self.env.note(Fact::ProcessStopped);
        }
    }

    fn stand_still(&mut self, at: MachineAt, attempt: AttemptId, run: u64) {
        let now_ms = self.env.now_ms;
        if let Some(held) = self.held_mut(at, attempt)
            && held.still_since_ms.is_none()
        {
            held.still_since_ms = Some(now_ms);
            self.env.note(Fact::AttemptStalled);
        }
        self.worker_timer(STILL_MS, at, WorkerTimer::AttemptDone { attempt, run });
    }

    /// Does the work of an attempt that does not fail.
    fn work(
        &mut self,
        at: MachineAt,
        attempt: AttemptId,
        (spec, work): (&JobSpec, Work),
        gathered: BTreeMap<u32, u16>,
    ) {
        let (nature, reducers) = (Nature::of(spec), jobs::reducers(spec));
        match work {
            Work::Plan { .. } => {
                if let Some(held) = self.held_mut(at, attempt) {
                    held.phase = Phase::Sending { chunk: 0 };
                }
                self.send_chunk(at, attempt);
            }
            Work::Map { .. } => {
                let segments = jobs::segments(attempt.task.index, reducers);
                self.machines[at].disk.insert(attempt, segments.clone());
                let counters = jobs::map_counters(attempt.task.index);
                let outcome = Outcome::Mapped {
                    log: None,
                    segments,
                    digest: nature.digest(attempt),
                    counters,
                    skipped: Vec::new(),
                };
                self.finish(at, attempt, outcome);
            }
            Work::Reduce { output, .. } => {
                self.oracle.reduced(attempt, gathered);
                let outcome = self.reduced(at, attempt, output);
                self.finish(at, attempt, outcome);
            }
            Work::PlanStages(work) => {
                let outcome = self.staged(at, attempt, spec, work.output);
                self.finish(at, attempt, outcome);
            }
            Work::Stage(work) => {
                let outcome = self.ran_stage(at, attempt, &work);
                self.finish(at, attempt, outcome);
            }
            Work::Close { output, .. } => {
                let outcome = self.closed(at, attempt, spec, output);
                self.finish(at, attempt, outcome);
            }
            Work::Commit { parts, .. } => {
                self.oracle.published(attempt.job(), &parts);
                self.finish(at, attempt, Outcome::Committed);
            }
            Work::Notify { event, .. } => {
                self.oracle.told(&mut self.env, &event);
                self.finish(at, attempt, Outcome::Notified);
            }
        }
    }

    fn finish(&mut self, at: MachineAt, attempt: AttemptId, outcome: Outcome) {
        if let Some(held) = self.held_mut(at, attempt) {
            held.phase = Phase::Finished(outcome);
        }
        self.fill_slots(at);
        self.pull_work(at);
        self.report(at);
    }

    pub(super) fn send_chunk(&mut self, at: MachineAt, attempt: AttemptId) {
        let Some(process) = self.machines[at].process.as_ref() else {
            return;
        };
        let (Some(worker), Some(held)) = (process.epoch, process.held.get(&attempt)) else {
            return;
        };
        let Phase::Sending { chunk } = held.phase else {
            return;
        };
        let dataset = match &held.assignment.work {
            Work::Plan {
                datasets, previous, ..
            } => previous.or(datasets.first().copied()),
            Work::Map { .. }
            | Work::PlanStages(_)
            | Work::Stage(_)
            | Work::Reduce { .. }
            | Work::Close { .. }
            | Work::Commit { .. }
            | Work::Notify { .. } => None,
        };
        let chunks = jobs::plan(&held.spec, dataset);
        let Some(content) = chunks.get(chunk as usize).cloned() else {
            let mut crc32c = 0;
            for content in &chunks {
                checksum(&mut crc32c, content);
            }
            let count = |len: usize| u32::try_from(len).unwrap_or(u32::MAX);
            let planned = Outcome::Planned {
                chunks: count(chunks.len()),
                files: count(chunks.iter().map(|chunk| chunk.files.len()).sum()),
                splits: count(chunks.iter().map(|chunk| chunk.splits.len()).sum()),
                crc32c,
                replaces: None,
                findings: PlanFindings {
                    fingerprint: Some(self.oracle.input_version(attempt.job())),
                    staging_is_new: false,
                    hidden_inputs: 0,
                },
            };
            self.finish(at, attempt, planned);
            return;
        };
        let body = Request::AppendPlan {
            worker,
            attempt,
            chunk,
            content,
        };
        self.call(at, Pending::Chunk(attempt), body);
    }

    pub(super) fn chunk_taken(&mut self, at: MachineAt, attempt: AttemptId) {
        if let Some(held) = self.held_mut(at, attempt)
            && let Phase::Sending { chunk } = &mut held.phase
        {
            *chunk += 1;
            self.send_chunk(at, attempt);
        }
    }

    /// Stops attempts. Those that have finished stay until the leader answers their
    /// report, unless that has failed.
    pub(super) fn kill_attempts(&mut self, at: MachineAt, attempts: &[AttemptId]) {
        for attempt in attempts {
            if self.held(at, *attempt).is_some_and(Held::runs_command) {
                outside::interrupt_command(self, at, *attempt);
            }
        }
        let machine = &mut self.machines[at];
        let Some(process) = machine.process.as_mut() else {
            return;
        };
        let mut stopped = 0;
        for attempt in attempts {
            let Some(held) = process.held.get(attempt) else {
                continue;
            };
            if !matches!(held.phase, Phase::Finished(_)) || held.has_call_failed {
                process.held.remove(attempt);
                machine.marks.remove(attempt);
                stopped += 1;
            }
        }
        if stopped > 0 {
            self.env.note(Fact::AttemptKilledByOrder);
            self.fill_slots(at);
            self.pull_work(at);
        }
    }

    /// Gives up attempts that should run elsewhere, unless they have begun a command.
    pub(super) fn abandon(&mut self, at: MachineAt, attempts: &[AttemptId]) {
        self.hand_back(at, attempts);
        for &attempt in attempts {
            if let Some(held) = self.held_mut(at, attempt)
                && matches!(held.phase, Phase::Running { .. })
                && !held.has_begun_command
            {
                held.run.kill_reason = Some(KillReason::Stalled);
                self.env.note(Fact::AttemptAbandoned);
                self.machines[at].marks.remove(&attempt);
                self.finish(at, attempt, Outcome::Killed);
            }
        }
    }

    /// Fails the attempts whose commands run, because the worker is about to end.
    pub(super) fn fail_commands(&mut self, at: MachineAt) {
        let held = self.machines[at]
            .process
            .iter()
            .flat_map(|process| &process.held);
        let running = held.filter(|(_, held)| held.runs_command());
        for attempt in Vec::from_iter(running.map(|(attempt, _)| *attempt)) {
            let detail = "its worker had to end".to_owned();
            self.finish(at, attempt, failed(FailureCause::Program { detail }));
        }
    }

    /// Hands back attempts that have not started.
    pub(super) fn hand_back(&mut self, at: MachineAt, attempts: &[AttemptId]) {
        for attempt in attempts {
            let Some(held) = self.held_mut(at, *attempt) else {
                continue;
            };
            if let Phase::Fetching | Phase::Ready = held.phase {
                held.phase = Phase::Finished(Outcome::HandedBack);
            }
        }
        self.report(at);
    }

    /// Deletes the files of jobs that have ended, as the leader says.
    pub(super) fn delete_jobs(&mut self, at: MachineAt, ended: &[JobId]) {
        for job in ended {
            self.oracle.files_deleted(*job);
            self.machines[at]
                .disk
                .retain(|attempt, _| attempt.job() != *job);
        }
    }
}

impl Held {
    pub(super) fn runs_command(&self) -> bool {
        self.has_begun_command && matches!(self.phase, Phase::Running { .. })
    }
}

pub(super) fn failed(cause: FailureCause) -> Outcome {
    Outcome::Failed(AttemptFailure {
        log: None,
        cause,
        input: None,
        output_tail: String::new(),
    })
}
