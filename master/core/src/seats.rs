//! Finds the leader's next step towards the wanted set of masters.
//!
//! ```text
//!   no master answers there         Wait(Master)
//!   a master with an empty disk     Name: the id that it drew goes into the log
//!   its id is in the log            Invite: it stores the cluster's id and its own on its disk
//!   it has stored them              Learn: it gets the log, but no vote
//!   it has the log                  Vote: it gets a vote, and the seat's old member loses its own
//!   Raft's membership matches       Settle: the change is removed from the log
//! ```
//!
//! Each step is computed from the log's state, Raft's membership and the masters that answer, never
//! from remembered steps. So it doesn't matter which leader took the previous step. A node id
//! belongs to one disk. A master that loses its disk on the way comes back with another id and
//! begins again.
//!
//! A cancelled replacement becomes a change in which no master joins and no voter leaves. So the
//! seat keeps its current voter: the old master, or the new one if it has just become a voter.

use std::collections::BTreeSet;

use vivat_shared::ids::{NodeId, Seat};

use crate::command::SeatChange;

/// A master in Raft's membership.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Seated {
    /// Its node id.
    pub node_id: NodeId,
    /// Its seat.
    pub seat: Seat,
    /// Whether it votes.
    pub votes: bool,
}

/// What the leader knows about the masters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sight {
    /// The leader's own node id.
    pub own: NodeId,
    /// Members that answer, including the leader.
    pub answering: BTreeSet<NodeId>,
    /// Who answers at the joining master's address.
    pub at_seat: AtSeat,
}

/// Who answers at an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AtSeat {
    /// Nothing answers, or the process there can't join.
    Nobody,
    /// A master with an empty disk, and the id that it generated.
    Empty(NodeId),
    /// A master of this cluster.
    Master {
        /// Its node id.
        node_id: NodeId,
        /// Whether it has the whole log, except for the newest entries.
        caught_up: bool,
    },
}

/// The leader's next step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Do nothing yet.
    Wait(Lack),
    /// Write the joining master's node id to the log.
    Name(NodeId),
    /// Tell the joining master that it has been accepted under this node id.
    Invite(NodeId),
    /// Add this master to the membership, without a vote.
    Learn(NodeId),
    /// Give a master a vote and remove the seat's previous members.
    Vote {
        /// The master that gets a vote.
        node_id: NodeId,
        /// The previous members of the seat.
        retires: BTreeSet<NodeId>,
    },
    /// Remove these from the membership.
    Retire(BTreeSet<NodeId>),
    /// Transfer leadership, because the leader itself must leave.
    HandOver,
    /// Remove the change from the log, because it is done.
    Settle,
}

/// What the leader waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lack {
    /// A master with an empty disk.
    Master,
    /// The new master has to catch up with the log.
    Log,
    /// A majority of the future voters. Without one, the change would cost the cluster its quorum.
    Majority,
}

impl Lack {
    /// Describes it for users.
    #[must_use]
    pub fn text(self) -> &'static str {
        match self {
            Self::Master => "waits for a master with an empty directory",
            Self::Log => "its new master is still catching up",
            Self::Majority => "waits for a majority of the masters that will vote",
        }
    }
}

/// Returns the next step of a seat's change.
#[must_use]
pub fn next_step(seat: Seat, change: &SeatChange, members: &[Seated], sight: &Sight) -> Step {
    let of_seat = || members.iter().filter(|member| member.seat == seat);
    let Some(joins) = &change.joins else {
        // No master is joining, so remove any learner of this seat too.
        let leaving =
            of_seat().filter(|member| !member.votes || change.retires.contains(&member.node_id));
        return retire(
            leaving.map(|member| member.node_id).collect(),
            members,
            sight,
        );
    };
    let stays = |member: &&Seated| member.votes && !change.retires.contains(&member.node_id);
    if let Some(joined) = of_seat().find(stays) {
        let others = of_seat().map(|member| member.node_id);
        let others = others.filter(|node_id| *node_id != joined.node_id);
        return retire(others.collect(), members, sight);
    }
    let (node_id, caught_up) = match sight.at_seat {
        AtSeat::Nobody => return Step::Wait(Lack::Master),
        AtSeat::Empty(drawn) if joins.node_id == Some(drawn) => return Step::Invite(drawn),
        AtSeat::Empty(drawn) => return Step::Name(drawn),
        // This is the seat's old master, or a master with an old disk.
        AtSeat::Master { node_id, .. } if joins.node_id != Some(node_id) => {
            return Step::Wait(Lack::Master);
        }
        AtSeat::Master { node_id, caught_up } => (node_id, caught_up),
    };
    if !of_seat().any(|member| member.node_id == node_id) {
        return Step::Learn(node_id);
    }
    if !caught_up {
        return Step::Wait(Lack::Log);
    }
    let retires = of_seat().map(|member| member.node_id);
    let retires: BTreeSet<NodeId> = retires.filter(|other| *other != node_id).collect();
    if retires.contains(&sight.own) {
        return Step::HandOver;
    }
    let after = voters_without(members, &retires).chain([node_id]);
    if !is_majority(after, &sight.answering) {
        return Step::Wait(Lack::Majority);
    }
    Step::Vote { node_id, retires }
}

fn retire(leaving: BTreeSet<NodeId>, members: &[Seated], sight: &Sight) -> Step {
    if leaving.is_empty() {
        return Step::Settle;
    }
    if leaving.contains(&sight.own) {
        return Step::HandOver;
    }
    if !is_majority(voters_without(members, &leaving), &sight.answering) {
        return Step::Wait(Lack::Majority);
    }
    Step::Retire(leaving)
}

/// Returns the voters that remain without those in `gone`.
pub fn voters_without<'a>(
    members: &'a [Seated],
    gone: &'a BTreeSet<NodeId>,
) -> impl Iterator<Item = NodeId> + 'a {
    let voters = members.iter().filter(|member| member.votes);
    voters
        .map(|member| member.node_id)
        .filter(|node_id| !gone.contains(node_id))
}

/// Returns true if more than half of the voters answer.
pub fn is_majority(voters: impl IntoIterator<Item = NodeId>, answering: &BTreeSet<NodeId>) -> bool {
    let (mut all, mut there) = (0, 0);
    for voter in voters {
        all += 1;
        there += usize::from(answering.contains(&voter));
    }
    there * 2 > all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Joining;

    const SEAT: Seat = Seat(1);
    const OLD: NodeId = NodeId(2);
    const NEW: NodeId = NodeId(77);

    fn ids(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    /// Builds members from the `(node, seat)` pairs of voters and learners.
    fn members(voters: &[(u64, u32)], learners: &[(u64, u32)]) -> Vec<Seated> {
        let seated = |votes: bool| {
            move |(node, seat): &(u64, u32)| Seated {
                node_id: NodeId(*node),
                seat: Seat(*seat),
                votes,
            }
        };
        let voters = voters.iter().map(seated(true));
        voters.chain(learners.iter().map(seated(false))).collect()
    }

    fn replacement(named: Option<NodeId>) -> SeatChange {
        SeatChange {
            retires: ids(&[OLD.0]),
            joins: Some(Joining {
                raft_address: "h:7071".to_owned(),
                node_id: named,
            }),
        }
    }

    fn sight(answering: &[u64], at_seat: AtSeat) -> Sight {
        Sight {
            own: NodeId(1),
            answering: ids(answering),
            at_seat,
        }
    }

    const THREE: [(u64, u32); 3] = [(1, 0), (2, 1), (3, 2)];

    #[test]
    fn lost_master_is_replaced_step_by_step_whoever_leads() {
        let step = |named, members: &[Seated], at_seat| {
            let sight = sight(&[1, 3, NEW.0], at_seat);
            next_step(SEAT, &replacement(named), members, &sight)
        };
        let there = |caught_up| AtSeat::Master {
            node_id: NEW,
            caught_up,
        };
        let before = members(&THREE, &[]);
        assert_eq!(
            step(None, &before, AtSeat::Nobody),
            Step::Wait(Lack::Master)
        );
        assert_eq!(step(None, &before, AtSeat::Empty(NEW)), Step::Name(NEW));
        let named = Some(NEW);
        assert_eq!(step(named, &before, AtSeat::Empty(NEW)), Step::Invite(NEW));
        assert_eq!(step(named, &before, there(false)), Step::Learn(NEW));
        let learning = members(&THREE, &[(NEW.0, 1)]);
        assert_eq!(step(named, &learning, there(false)), Step::Wait(Lack::Log));
        let vote = Step::Vote {
            node_id: NEW,
            retires: ids(&[2]),
        };
        assert_eq!(step(named, &learning, there(true)), vote);
        let after = members(&[(1, 0), (3, 2), (NEW.0, 1)], &[]);
        assert_eq!(step(named, &after, there(true)), Step::Settle);
    }

    #[test]
    fn cancelled_replacement_leaves_the_seat_to_the_master_that_votes() {
        let cancelled = SeatChange {
            retires: BTreeSet::new(),
            joins: None,
        };
        let sight = sight(&[1, 3, NEW.0], AtSeat::Nobody);
        let step = |members: &[Seated]| next_step(SEAT, &cancelled, members, &sight);
        let learning = members(&THREE, &[(NEW.0, 1)]);
        assert_eq!(step(&learning), Step::Retire(ids(&[NEW.0])));
        assert_eq!(step(&members(&THREE, &[])), Step::Settle);
        let replaced = members(&[(1, 0), (3, 2), (NEW.0, 1)], &[]);
        assert_eq!(step(&replaced), Step::Settle);
    }

    #[test]
    fn disk_that_is_lost_on_the_way_is_given_another_id() {
        let learning = members(&THREE, &[(NEW.0, 1)]);
        let change = replacement(Some(NEW));
        let other = NodeId(78);
        let empty = sight(&[1, 3], AtSeat::Empty(other));
        let step = next_step(SEAT, &change, &learning, &empty);
        assert_eq!(step, Step::Name(other));
        let both = members(&THREE, &[(NEW.0, 1), (other.0, 1)]);
        let at_seat = AtSeat::Master {
            node_id: other,
            caught_up: true,
        };
        let step = next_step(
            SEAT,
            &replacement(Some(other)),
            &both,
            &sight(&[1, 3, other.0], at_seat),
        );
        let retires = ids(&[OLD.0, NEW.0]);
        let node_id = other;
        assert_eq!(step, Step::Vote { node_id, retires });
    }

    #[test]
    fn disk_of_former_times_does_not_join() {
        let at_seat = AtSeat::Master {
            node_id: NodeId(9),
            caught_up: true,
        };
        for named in [None, Some(NEW)] {
            let step = next_step(
                SEAT,
                &replacement(named),
                &members(&THREE, &[]),
                &sight(&[1, 3, 9], at_seat),
            );
            assert_eq!(step, Step::Wait(Lack::Master));
        }
    }

    #[test]
    fn leader_that_is_to_go_hands_over_first() {
        let change = SeatChange {
            retires: ids(&[1]),
            joins: None,
        };
        let members = members(&THREE, &[]);
        let mut sight = sight(&[1, 2, 3], AtSeat::Nobody);
        let step = |sight: &Sight| next_step(Seat(0), &change, &members, sight);
        assert_eq!(step(&sight), Step::HandOver);
        sight.own = NodeId(2);
        assert_eq!(step(&sight), Step::Retire(ids(&[1])));
    }

    #[test]
    fn nobody_goes_while_the_rest_is_no_majority() {
        let change = SeatChange {
            retires: ids(&[2]),
            joins: None,
        };
        let members = members(&THREE, &[]);
        let alone = sight(&[1, 2], AtSeat::Nobody);
        let step = next_step(SEAT, &change, &members, &alone);
        assert_eq!(step, Step::Wait(Lack::Majority));
    }
}
