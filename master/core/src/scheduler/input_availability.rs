//! Finds out whether the input of a task can be read. The blocks of a dataset are on workers, which
//! may come and go.
//!
//! A worker that was lost a moment ago usually comes back with its disk, because it was restarted
//! or moved. So a job waits for such a worker's blocks instead of failing. It gives up after
//! [`RETURN_WAIT_MS`], because a job whose input is gone for good would otherwise never end.

use vivat_shared::ids::WorkerId;

use crate::level::Level;
use crate::limits::RETURN_WAIT_MS;
use crate::state::{Job, Phase, State, TaskTable};

/// Whether a task's input can be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum InputAvailability {
    /// The input is not in a dataset.
    Elsewhere,
    /// Every block is on a registered worker.
    Here,
    /// Some block is only on lost workers, of which one was lost recently.
    Away,
    /// Some block is only on workers that were lost long ago or are forgotten.
    Gone,
}

/// Returns whether a map's input can be read when the cluster's age is `age_ms`.
pub(crate) fn input_availability(
    state: &State,
    job: &Job,
    map: u32,
    age_ms: u64,
) -> InputAvailability {
    let Some(rows) = input_rows(state, job, map) else {
        return InputAvailability::Elsewhere;
    };
    availability(state, rows, age_ms)
}

/// Returns whether the input of a job's next plan, or next task of a stage, can be read.
///
/// Masters don't know which blocks such a task reads. So it is granted once, and its worker hands
/// it back if a block has no holder. From then on, all datasets that it may read count.
pub(crate) fn retry_availability(state: &State, job: &Job, age_ms: u64) -> InputAvailability {
    let Some(active) = job.active() else {
        return InputAvailability::Elsewhere;
    };
    let is_retry = |table: &TaskTable| {
        table
            .next_idle(0)
            .is_some_and(|index| table.was_granted(index))
    };
    let has_retry = match active.phase {
        Phase::Plan => is_retry(&active.round().planning),
        Phase::Work if active.stage().is_some() => {
            active.rounds().any(|round| is_retry(&round.reduces))
        }
        Phase::Work | Phase::Close | Phase::Commit => return InputAvailability::Elsewhere,
    };
    if !has_retry {
        return InputAvailability::Here;
    }

    let inputs = job
        .step_read()
        .map_or_else(|| job.datasets.clone(), |read| vec![read]);
    let rows = inputs
        .into_iter()
        .chain(active.stages.owned())
        .filter_map(|dataset| state.directory().get(dataset))
        .flat_map(|dataset| dataset.blocks.rows())
        .map(|row| row.workers.as_slice());
    availability(state, rows, age_ms)
}

/// Returns whether blocks with these holders can be read.
fn availability<'a>(
    state: &State,
    rows: impl Iterator<Item = &'a [WorkerId]>,
    age_ms: u64,
) -> InputAvailability {
    let mut input_availability = InputAvailability::Here;
    for workers in rows {
        if workers.iter().any(|worker| state.is_registered(*worker)) {
            continue;
        }
        let mut lost = workers
            .iter()
            .filter_map(|it| state.worker(*it)?.lost_age_ms());
        if !lost.any(|lost_ms| age_ms.saturating_sub(lost_ms) < RETURN_WAIT_MS) {
            return InputAvailability::Gone;
        }
        input_availability = InputAvailability::Away;
    }
    input_availability
}

/// Returns the lost workers that have the only copies of some block of a map's input. Empty if
/// every block is on a registered worker, or if the missing block has no holder at all.
pub(crate) fn missing_holders(state: &State, job: &Job, map: u32) -> Vec<WorkerId> {
    let mut rows = input_rows(state, job, map).into_iter().flatten();
    let missing = rows.find(|workers| !workers.iter().any(|worker| state.is_registered(*worker)));
    missing.map_or_else(Vec::new, <[WorkerId]>::to_vec)
}

/// Returns the holders of each block that a map reads; `None` if its split is not in a dataset.
pub(super) fn input_rows<'a>(
    state: &'a State,
    job: &Job,
    map: u32,
) -> Option<impl Iterator<Item = &'a [WorkerId]>> {
    let plan = job.active()?.round().plan.as_ref()?;
    let split = plan.splits.get(map as usize)?;
    let (dataset, mut range) = plan.dataset_range(map)?;
    if state.level() < Level::V0_2 {
        // Masters of 0.1.0 leave out the block after the split.
        range.end = range.start.saturating_add(split.bytes.max(1));
    }
    let blocks = &state.directory().get(dataset)?.blocks;
    let positions = blocks.spanning(range.start, range.end);
    let rows = blocks
        .rows()
        .get(positions.start as usize..positions.end as usize)?;
    Some(rows.iter().map(|row| row.workers.as_slice()))
}
