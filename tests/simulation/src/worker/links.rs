//! Links that lose large messages and pass small ones, like a tunnel with a wrong MTU.
//!
//! Data is always large. So are the grants, plans and reports of a job with a long text.

use vivat_shared::ids::AttemptId;

use crate::event::{Caller, MachineAt, Message, Request, Response};
use crate::jobs::{self, LONG_TEXT};
use crate::prng::Prng;
use crate::world::World;

/// More locations of segments make a large message.
const LOCATIONS_MAX: usize = 5;

/// The direction of a message, seen from a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    Inbound,
    Outbound,
}

/// Which large messages of a machine are lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NarrowLink {
    direction: Direction,
    /// False if only the link to the masters loses them.
    affects_data: bool,
}

impl NarrowLink {
    pub fn draw(dice: &mut Prng) -> Self {
        Self {
            direction: [Direction::Inbound, Direction::Outbound][dice.index(2)],
            affects_data: dice.chance(500),
        }
    }

    pub fn only_to_masters(self) -> Self {
        Self {
            affects_data: false,
            ..self
        }
    }

    pub fn loses_data(self, direction: Direction) -> bool {
        self.affects_data && self.direction == direction
    }
}

/// Returns true if a message between a worker and a master does not fit through their link.
pub fn is_too_large(world: &World, message: &Message) -> bool {
    let loses = |at: MachineAt, direction: Direction| {
        let link = world.machines[at].faults.narrow_link;
        link.is_some_and(|link| link.direction == direction)
    };
    let is_large = |attempt: &AttemptId| {
        let job = world.oracle.state().job(attempt.job());
        job.is_some_and(|job| jobs::has(&job.spec, LONG_TEXT))
    };
    match message {
        Message::Request {
            from: Caller::Worker { machine, .. },
            body,
            ..
        } if loses(*machine, Direction::Outbound) => sent_attempts(body).iter().any(is_large),
        Message::Response {
            to: Caller::Worker { machine, .. },
            body,
            ..
        } if loses(*machine, Direction::Inbound) => {
            matches!(body, Response::Located { locations, .. } if locations.len() > LOCATIONS_MAX)
                || answered_attempts(body).iter().any(is_large)
        }
        Message::Request { .. } | Message::Response { .. } => false,
    }
}

fn sent_attempts(request: &Request) -> Vec<AttemptId> {
    if let Request::Report { reports, .. } = request {
        reports.iter().map(|(attempt, _, _)| *attempt).collect()
    } else if let Request::AppendPlan { attempt, .. } = request {
        vec![*attempt]
    } else {
        Vec::new()
    }
}

fn answered_attempts(response: &Response) -> Vec<AttemptId> {
    if let Response::Delivery(delivery) = response {
        let assignments = delivery.assignments.iter();
        assignments.map(|assignment| assignment.attempt).collect()
    } else {
        Vec::new()
    }
}
