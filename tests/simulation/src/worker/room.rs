//! The memory and the disk of a machine, and the tasks that do not fit into them.

use std::collections::BTreeMap;

use vivat_shared::attempt::Outcome;
use vivat_shared::cause::FailureCause;
use vivat_shared::compat;
use vivat_shared::details::{Details, DiscardedPlan, MemoryShortage};
use vivat_shared::ids::{DatasetId, JobId, TaskKind};
use vivat_shared::settings::{DISK_LABEL, MEMORY_LABEL};
use vivat_shared::stage::{ReplanReason, StageWork};

use super::Held;
use super::attempts::failed;
use crate::event::MachineAt;
use crate::evidence::Fact;
use crate::jobs::{self, NEEDS_DISK, NEEDS_MEMORY};
use crate::recipe::Feature;
use crate::stages;
use crate::world::World;

/// What the outputs of stages were to be written to, in the error.
pub const STAGE_OUTPUT: &str = "the output of a stage";
/// What a map that needs a large disk was to write, in the error.
pub const SPILL: &str = "a spill";
/// After this many plans, no other plan needs less memory.
const LEANER_PLANS: usize = 3;

/// How much memory and disk a machine has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Size {
    Small,
    Large,
}

impl Size {
    /// Returns the labels with which a worker of this size registers.
    pub(super) fn labels(self, slots: u32) -> BTreeMap<String, String> {
        let bytes = self.bytes();
        BTreeMap::from([
            (
                MEMORY_LABEL.to_owned(),
                (bytes * u64::from(slots)).to_string(),
            ),
            (DISK_LABEL.to_owned(), bytes.to_string()),
        ])
    }

    /// Returns true if these are the labels of a machine of this size.
    pub fn is_in(self, labels: &BTreeMap<String, String>) -> bool {
        labels.get(DISK_LABEL) == Some(&self.bytes().to_string())
    }

    fn bytes(self) -> u64 {
        match self {
            Self::Small => 1 << 24,
            Self::Large => 1 << 30,
        }
    }
}

/// Returns the outcome of an attempt whose task needs a larger machine.
pub(super) fn lack(
    world: &mut World,
    at: MachineAt,
    held: &Held,
    told: &mut Details,
) -> Option<Outcome> {
    let task = held.assignment.attempt.task;
    if world.machines[at].size == Size::Large || task.index > 0 {
        return None;
    }
    if task.kind == TaskKind::Map && jobs::has(&held.spec, NEEDS_DISK) {
        world.env.note(Fact::DiskLacked);
        let what = SPILL.to_owned();
        return Some(failed(FailureCause::DiskFull { what }));
    }
    if task.kind != TaskKind::Reduce || !jobs::has(&held.spec, NEEDS_MEMORY) {
        return None;
    }

    world.env.note(Fact::MemoryLacked);
    let details = world.oracle.state().job(task.round.job)?.details();
    if details.all::<DiscardedPlan>().count() < LEANER_PLANS {
        let reason = compat::replan_text(&ReplanReason::OutOfMemory);
        return Some(Outcome::Outdated { reason });
    }
    told.add(&MemoryShortage::default());
    Some(failed(FailureCause::InvalidParameter {
        program: "sql".to_owned(),
        parameter: "query".to_owned(),
        detail: "it needs more memory than a slot has".to_owned(),
    }))
}

/// Takes the room for the output of a stage. Returns false if the other outputs of its job have it.
pub(super) fn reserve_output(world: &mut World, held: &Held, work: &StageWork) -> bool {
    let attempt = held.assignment.attempt;
    let Some(output) = work.output else {
        return true;
    };
    if !world.recipe.has(Feature::TightDisks) || !world.oracle.is_live(attempt) {
        return true;
    }
    let directory = world.oracle.state().directory();
    let is_other = |(dataset, job): &(&DatasetId, &JobId)| {
        let exists = directory.get(**dataset).is_some() || directory.writer(**dataset).is_some();
        exists && **job == attempt.job() && **dataset != output
    };
    let others = world.outside.stage_outputs.iter().filter(is_other).count();
    if others >= stages::outputs_at_once(&held.spec) {
        world.env.note(Fact::StagesFilledDisk);
        return false;
    }
    world.outside.stage_outputs.insert(output, attempt.job());
    true
}
