//! Checks rounds: each is closed once and in order, and later tasks read its result.

use vivat_core::state::{Job, Phase};
use vivat_shared::attempt::{Broadcast, ClosedBroadcast, Work};
use vivat_shared::ids::{AttemptId, BlockId, RoundId};
use vivat_shared::job::{JobSpec, StepInput};

use super::Oracle;
use crate::environment::Environment;
use crate::evidence::Fact;
use crate::jobs;

impl Oracle {
    pub(super) fn round_closed(
        &mut self,
        env: &mut Environment,
        round: RoundId,
        broadcast: &ClosedBroadcast,
    ) {
        env.note(Fact::RoundClosed);
        let blocks = match broadcast {
            ClosedBroadcast::Inline(_) => Vec::new(),
            ClosedBroadcast::Stored(blocks) => {
                env.note(Fact::BroadcastStored);
                blocks.iter().map(|block| block.summary.id).collect()
            }
        };
        let later = self.close_results.range(round..);
        let later = later.filter(|(known, _)| known.job == round.job).count();
        let former = self.close_results.insert(round, blocks);
        self.ensure(former.is_none() && later == 0, "S3", || {
            format!("{round} is closed a second time, or after a later one")
        });
    }

    /// Checks what a task reads: the result of the last close attempt before its round,
    /// and no other.
    pub fn check_reads(&mut self, attempt: AttemptId, spec: &JobSpec, work: &Work) {
        let id = attempt.task.round;
        let broadcast = match work {
            Work::Map { broadcast, .. }
            | Work::Reduce { broadcast, .. }
            | Work::Close { broadcast, .. } => broadcast,
            Work::Plan { previous, .. } => {
                let step = spec.steps.get(usize::from(id.step));
                let wants = step.is_some_and(|step| step.input != StepInput::Job);
                self.ensure(wants == previous.is_some(), "S14", || {
                    format!("{attempt} reads {previous:?}; expected a step's output: {wants}")
                });
                return;
            }
            Work::Stage(work) => return self.check_stage(attempt, spec, work),
            Work::PlanStages(_) | Work::Notify { .. } => return,
            Work::Commit { parts, blocks, .. } => {
                let step = spec.steps.last();
                let copies = step.is_some_and(|step| step.closes);
                let right = blocks.len() == if copies { parts.len() } else { 0 };
                self.ensure(right, "S2", || {
                    format!("{attempt} copies {} of {} parts", blocks.len(), parts.len())
                });
                return;
            }
        };
        let speaker = jobs::speaker(spec, id);
        let right = match (broadcast, speaker) {
            (Broadcast::None, speaker) => speaker.is_none(),
            (Broadcast::Inline(bytes), Some(speaker)) => {
                !jobs::is_stored(spec, speaker) && **bytes == *jobs::close_result(speaker)
            }
            (Broadcast::Stored { blocks, .. }, Some(speaker)) => {
                let ids: Vec<BlockId> = blocks.iter().map(|block| block.summary.id).collect();
                !ids.is_empty() && self.close_results.get(&speaker) == Some(&ids)
            }
            (Broadcast::Inline(_) | Broadcast::Stored { .. }, None) => false,
        };
        self.ensure(right, "S2", || {
            format!("{attempt} reads {broadcast:?}, but the last result came from {speaker:?}")
        });
    }

    /// Returns true if a close attempt is running.
    pub fn is_some_round_closing(&self) -> bool {
        let active = self.reference.jobs().filter_map(Job::active);
        active
            .filter(|active| active.phase == Phase::Close)
            .any(|active| active.running > 0)
    }
}
