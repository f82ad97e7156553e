//! Converts the plans and the work of stages.

use vivat_shared::attempt::{Broadcast, ClosedBroadcast, PlanFindings};
use vivat_shared::ids::DatasetId;
use vivat_shared::stage::{
    Merging, PlanBasis, PlanIdentity, PlanWork, StageInput, StageOutline, StageSpec, StageWork,
    StagedPlan,
};

use crate::error::{WireError, collect, narrow, required};
use crate::v1;
use crate::v1::staged_outcome::Plan;

fn unless_zero(dataset: u64) -> Option<DatasetId> {
    (dataset > 0).then_some(DatasetId(dataset))
}

impl From<PlanWork> for v1::PlanStagesWork {
    fn from(work: PlanWork) -> Self {
        Self {
            datasets: work.datasets.iter().map(|dataset| dataset.0).collect(),
            previous: work.previous.map_or(0, |dataset| dataset.0),
            slots: work.slots,
            output: work.output.0,
            basis: work.basis.map(Into::into),
            may_survey: work.may_survey,
            surveys: work
                .surveys
                .into_iter()
                .map(|(key, dataset)| (key, dataset.0))
                .collect(),
            reasons: work.reasons,
            may_split_dialects: work.may_split_dialects,
            may_cut_anywhere: work.may_cut_anywhere,
        }
    }
}

impl From<v1::PlanStagesWork> for PlanWork {
    fn from(work: v1::PlanStagesWork) -> Self {
        Self {
            datasets: work.datasets.into_iter().map(DatasetId).collect(),
            previous: unless_zero(work.previous),
            slots: work.slots,
            output: DatasetId(work.output),
            basis: work.basis.map(Into::into),
            may_survey: work.may_survey,
            surveys: work
                .surveys
                .into_iter()
                .map(|(key, dataset)| (key, DatasetId(dataset)))
                .collect(),
            reasons: work.reasons,
            may_split_dialects: work.may_split_dialects,
            may_cut_anywhere: work.may_cut_anywhere,
        }
    }
}

impl From<PlanBasis> for v1::PlanBasis {
    fn from(basis: PlanBasis) -> Self {
        Self {
            now_ns: basis.now_ns,
            slots: basis.slots,
            slot_bytes: basis.slot_bytes,
        }
    }
}

impl From<v1::PlanBasis> for PlanBasis {
    fn from(basis: v1::PlanBasis) -> Self {
        Self {
            now_ns: basis.now_ns,
            slots: basis.slots,
            slot_bytes: basis.slot_bytes,
        }
    }
}

impl From<PlanIdentity> for v1::PlanIdentity {
    fn from(identity: PlanIdentity) -> Self {
        Self {
            keys: identity.keys,
            is_survey: identity.is_survey,
            basis: Some(identity.basis.into()),
        }
    }
}

impl TryFrom<v1::PlanIdentity> for PlanIdentity {
    type Error = WireError;

    fn try_from(identity: v1::PlanIdentity) -> Result<Self, WireError> {
        Ok(Self {
            keys: identity.keys,
            is_survey: identity.is_survey,
            basis: required(identity.basis, "basis")?.into(),
        })
    }
}

pub(super) fn work_to_wire(work: StageWork) -> (v1::assignment::Work, Broadcast) {
    let wire = v1::StageWork {
        stage: work.stage,
        tasks: work.tasks,
        datasets: work.datasets.iter().map(|dataset| dataset.0).collect(),
        written: work.written.iter().map(|it| (*it.0, it.1.0)).collect(),
        output: work.output.map_or(0, |dataset| dataset.0),
    };
    (v1::assignment::Work::Stage(wire), work.plan)
}

pub(super) fn work_from_wire(work: v1::StageWork, plan: Broadcast) -> StageWork {
    let written = work.written.into_iter();
    StageWork {
        stage: work.stage,
        tasks: work.tasks,
        plan,
        datasets: work.datasets.into_iter().map(DatasetId).collect(),
        written: written.map(|it| (it.0, DatasetId(it.1))).collect(),
        output: unless_zero(work.output),
    }
}

impl From<StageSpec> for v1::StageSpec {
    fn from(spec: StageSpec) -> Self {
        let input = |StageInput { stage, is_whole }| v1::stage_spec::Input { stage, is_whole };
        Self {
            tasks_max: spec.tasks_max,
            inputs: spec.inputs.into_iter().map(input).collect(),
            merging: spec.merging.map(|it| v1::stage_spec::Merging {
                slots: it.slots,
                bytes_min: it.bytes_min,
                bytes_max: it.bytes_max,
            }),
        }
    }
}

impl From<v1::StageSpec> for StageSpec {
    fn from(spec: v1::StageSpec) -> Self {
        let input = |v1::stage_spec::Input { stage, is_whole }| StageInput { stage, is_whole };
        Self {
            tasks_max: spec.tasks_max,
            inputs: spec.inputs.into_iter().map(input).collect(),
            merging: spec.merging.map(|it| Merging {
                slots: it.slots,
                bytes_min: it.bytes_min,
                bytes_max: it.bytes_max,
            }),
        }
    }
}

impl From<StagedPlan> for v1::StagedOutcome {
    fn from(staged: StagedPlan) -> Self {
        Self {
            stages: staged.stages.into_iter().map(Into::into).collect(),
            plan: Some(match staged.plan {
                ClosedBroadcast::Inline(bytes) => Plan::Inline(bytes.into()),
                ClosedBroadcast::Stored(blocks) => Plan::Stored(v1::StoredBlocks {
                    blocks: blocks.into_iter().map(Into::into).collect(),
                }),
            }),
            operators: staged.operators,
            input_bytes: staged.input_bytes,
            counters: staged.counters.into_iter().collect(),
            replaces: staged.replaces.map(Into::into),
            identity: staged.identity.map(Into::into),
            fingerprint: staged.findings.fingerprint,
            staging_is_new: staged.findings.staging_is_new,
        }
    }
}

impl TryFrom<v1::StagedOutcome> for StagedPlan {
    type Error = WireError;

    fn try_from(staged: v1::StagedOutcome) -> Result<Self, WireError> {
        Ok(Self {
            stages: staged.stages.into_iter().map(Into::into).collect(),
            plan: match required(staged.plan, "plan")? {
                Plan::Inline(bytes) => ClosedBroadcast::Inline(bytes.into()),
                Plan::Stored(stored) => ClosedBroadcast::Stored(collect(stored.blocks)?),
            },
            operators: staged.operators,
            input_bytes: staged.input_bytes,
            counters: staged.counters.into_iter().collect(),
            replaces: staged.replaces.map(Into::into),
            identity: staged.identity.map(TryInto::try_into).transpose()?,
            findings: PlanFindings {
                fingerprint: staged.fingerprint,
                staging_is_new: staged.staging_is_new,
                hidden_inputs: 0,
            },
        })
    }
}

impl From<StageOutline> for v1::StageOutline {
    fn from(stage: StageOutline) -> Self {
        Self {
            step: stage.step.into(),
            round: stage.round,
            reads: stage.reads,
            operators: stage.operators,
        }
    }
}

impl TryFrom<v1::StageOutline> for StageOutline {
    type Error = WireError;

    fn try_from(stage: v1::StageOutline) -> Result<Self, WireError> {
        Ok(Self {
            step: narrow(stage.step, "step")?,
            round: stage.round,
            reads: stage.reads,
            operators: stage.operators,
        })
    }
}
