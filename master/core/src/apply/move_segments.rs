//! `MoveSegments`: makes a worker the holder of segments that it has copied from a draining one.
//! The maps stay completed, and reduces are told the new location.

use vivat_shared::ids::{AttemptId, TaskKind, WorkerEpoch};

use super::Context;
use crate::command::{Event, Rejection, Reply};
use crate::level::Level;
use crate::state::{Objection, Running};

pub(super) fn apply(
    context: &mut Context<'_>,
    from: WorkerEpoch,
    to: WorkerEpoch,
    maps: &[AttemptId],
) -> Result<Reply, Rejection> {
    context.check_level(Level::V0_3)?;
    // That may have changed while it copied.
    let state = &*context.state;
    if let Err(objection) = state.reliance().may_get_data(state.check_worker(to)?)
        && (objection.is_final() || state.level >= Level::V0_7)
    {
        let problem = if objection == Objection::Draining {
            format!("{} is draining, and takes no segments", to.worker)
        } else {
            format!("{} takes no segments: {objection}", to.worker)
        };
        return Err(Rejection::NotAllowed { problem });
    }
    for &map in maps.iter().filter(|map| map.task.kind == TaskKind::Map) {
        let Some(active) = context.state.active_mut(map.job()) else {
            continue;
        };
        let (round, index) = (active.round_mut(), map.task.index);
        let there = Running {
            number: map.number,
            worker: from,
        };
        if round.id != map.task.round || round.maps.accepted(index) != Some(there) {
            continue;
        }
        round.maps.move_output(index, to);
        round.ran_on.entry(index).or_insert(from.worker);
        round.suspicions.remove(&index);
        let located = Event::SegmentsLocated { map, holder: to };
        context.events.push(located);
    }
    Ok(Reply::Done)
}
