//! Jobs whose plan appends stages: their plan, and what their tasks report.

use std::collections::BTreeSet;

use vivat_shared::attempt::{ClosedBroadcast, Counters, PlanFindings};
use vivat_shared::ids::{AttemptId, RoundId};
use vivat_shared::job::JobSpec;
use vivat_shared::stage::{Merging, PlanBasis, PlanIdentity, StageInput, StageSpec, StagedPlan};

use crate::jobs;

/// The tasks of the last stage.
pub const PARTS: u32 = 2;

/// Returns two to six stages. In a chain, each reads the one before by partition, and all of the
/// first. Most jobs have two chains side by side, which the last stage joins.
#[must_use]
pub fn of(spec: &JobSpec) -> Vec<StageSpec> {
    let last = 1 + jobs::splits(spec) % 5;
    let chains = 1 + u32::from(last == 2 || last > 3);
    let stage = |number: u32| {
        let read = [
            (number.checked_sub(chains), false),
            ((number == last && chains > 1).then(|| last - 1), false),
            ((number > chains).then_some(0), true),
        ];
        let input = |(stage, is_whole): (Option<u32>, bool)| {
            stage.map(|stage| StageInput { stage, is_whole })
        };
        StageSpec {
            tasks_max: if number == last { PARTS } else { 4 },
            inputs: read.into_iter().filter_map(input).collect(),
            merging: (0 < number && number < last).then_some(Merging {
                slots: 3,
                bytes_min: 150,
                bytes_max: 1_000,
            }),
        }
    };
    (0..=last).map(stage).collect()
}

/// Returns what the plan attempt of a round reports.
#[must_use]
pub fn planned(
    attempt: AttemptId,
    spec: &JobSpec,
    plan: ClosedBroadcast,
    findings: PlanFindings,
) -> StagedPlan {
    let stages = of(spec);
    // No two plans share a key, so the oracle can expect all stages of the last one to run.
    let first_key = u64::from(attempt.task.round.round) << 32 | u64::from(attempt.number) << 16;
    let identity = PlanIdentity {
        keys: (first_key..).take(stages.len()).collect(),
        is_survey: false,
        basis: PlanBasis {
            slots: 3,
            ..PlanBasis::default()
        },
    };
    StagedPlan {
        operators: vec!["scan input".to_owned()],
        stages,
        identity: Some(identity),
        plan,
        input_bytes: 0,
        counters: Counters::new(),
        replaces: None,
        findings,
    }
}

/// Returns true if the plan of this round is stored in blocks.
#[must_use]
pub fn is_stored(plan: RoundId) -> bool {
    plan.job.0.is_multiple_of(3)
}

/// Returns true if the task finds its plan outdated. Every other job meets that once.
#[must_use]
pub fn outdates(attempt: AttemptId) -> bool {
    attempt.job().0.is_multiple_of(2) && (attempt.task.round.round, attempt.task.index) == (1, 0)
}

/// Returns how many outputs of stages exist at once, if the stages run one after the other.
#[must_use]
pub fn outputs_at_once(spec: &JobSpec) -> usize {
    let stages = of(spec);
    let while_running = |running: usize| {
        let inputs = stages[running..].iter().flat_map(|stage| &stage.inputs);
        let read: BTreeSet<usize> = inputs.map(|input| input.stage as usize).collect();
        read.range(..running).count() + 1
    };
    (0..stages.len()).map(while_running).max().unwrap_or(1)
}
