//! `OpenTerm`: begins a new leader's term. From here on, decisions of earlier leaders about workers
//! and attempts are refused.

use vivat_shared::ids::{ClusterId, Seat};

use super::Context;
use crate::command::{Event, LeaderRecord, Rejection, Reply};
use crate::level::Level;
use crate::state::outages::Outage;

pub(super) fn apply(
    context: &mut Context<'_>,
    term: u64,
    cluster: ClusterId,
    leader: &LeaderRecord,
) -> Result<Reply, Rejection> {
    let state = &mut *context.state;
    if let Some(current) = state.cluster.filter(|current| *current != cluster) {
        return Err(Rejection::OtherCluster { current });
    }
    if term < state.term {
        return Err(Rejection::StaleTerm {
            proposed: term,
            current: state.term,
        });
    }
    state.cluster = Some(cluster);
    if term > state.term {
        state.timeline.open_term(state.age_ms, term, leader.seat);
    }
    if state.level >= Level::V0_4 {
        note_outage(context, term, leader.seat);
    }

    let state = &mut *context.state;
    state.term = term;
    state.leader = Some(leader.clone());
    context.events.push(Event::TermOpened { term });
    Ok(Reply::Done)
}

fn note_outage(context: &mut Context<'_>, term: u64, seat: Seat) {
    let state = &mut *context.state;
    // A leader that opens again in its own term has counted the age meanwhile.
    let (length_ms, missed_ms) = if term == state.term {
        (state.age_ms - context.previous_age_ms, 0)
    } else {
        let length_ms = state.now_ms.saturating_sub(context.previous_at_ms);
        (length_ms, length_ms)
    };
    let outage = Outage {
        age_ms: state.age_ms,
        ended_at_ms: state.now_ms,
        missed_ms,
        length_ms: if state.is_working() { length_ms } else { 0 },
        term,
        seat,
    };
    state.timeline.outages.push(outage);
}
