//! `ReportFetchFailure`: marks a segment as suspected, because a reduce can't fetch it. Nothing
//! else changes until the leader has probed the segment's holder.

use std::collections::{BTreeMap, BTreeSet};

use vivat_shared::attempt::FetchFailure;
use vivat_shared::ids::{TaskKind, WorkerEpoch};

use super::Context;
use crate::command::{Event, Rejection, Reply};
use crate::state::{Active, Running, Suspicion};

pub(super) fn apply(
    context: &mut Context<'_>,
    worker: WorkerEpoch,
    failure: &FetchFailure,
) -> Result<Reply, Rejection> {
    let active = context.state.check_live(failure.reducer, worker)?;
    if !concerns(active, failure) {
        return Ok(Reply::Done);
    }
    let map = failure.segment.attempt;
    let holder = failure.holder;
    let Some(active) = context.state.active_mut(map.job()) else {
        return Ok(Reply::Done);
    };
    let suspicion = active
        .round_mut()
        .suspicions
        .entry(map.task.index)
        .or_insert_with(|| Suspicion {
            number: map.number,
            holder,
            reporters: BTreeSet::new(),
            readers: BTreeMap::new(),
            healthy: 0,
            probe_due: false,
        });
    // When a second worker reports the segment, count the probes from 0 again. Further workers
    // don't reset the count, because a hundred of them could delay the decision a hundred times.
    if suspicion.reporters.insert(worker.worker) && suspicion.reporters.len() == 2 {
        suspicion.healthy = 0;
    }
    suspicion
        .readers
        .insert(failure.reducer.task.index, failure.reducer.number);
    if !suspicion.probe_due {
        suspicion.probe_due = true;
        context.events.push(Event::SegmentSuspected { map, holder });
    }
    Ok(Reply::Done)
}

/// Returns true if the reported segment is in the reduce's own partition and the named holder
/// should have it. Returns false for late and forged reports.
fn concerns(active: &Active, failure: &FetchFailure) -> bool {
    let map = failure.segment.attempt;
    let reducer = failure.reducer;
    let there = Running {
        number: map.number,
        worker: failure.holder,
    };
    reducer.task.kind == TaskKind::Reduce
        && map.task.kind == TaskKind::Map
        && map.task.round == reducer.task.round
        && failure.segment.partition == reducer.task.index
        && active.round().maps.accepted(map.task.index) == Some(there)
}
