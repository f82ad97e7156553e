//! Replaces, adds and removes masters.
//!
//! A request only records the wanted change in the log. This loop then takes the necessary steps
//! one by one. If the leader dies between two steps, the next leader continues, because the next
//! step is a pure function of the log, Raft's membership and the answers of the masters. See
//! [`vivat_core::seats`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use vivat_core::command::{Command, Joining, Rejection, SeatChange, SeatCommand};
use vivat_core::seats::{self, Seated, Sight, Step};
use vivat_shared::caller::Caller;
use vivat_shared::ids::{NodeId, Seat};

use super::{Leader, LeaderError};
use crate::raft::MembershipError;

/// Pause between two checks while no change is wanted. A request wakes the loop.
const TICK: Duration = Duration::from_secs(1);
/// Pause between two checks while a change is in progress.
const PAUSE: Duration = Duration::from_millis(100);
const ANSWER_DEADLINE: Duration = Duration::from_millis(500);
/// How long a call waits for a cancelled replacement to end. Shorter than a client waits for an
/// answer.
const CANCEL_DEADLINE: Duration = Duration::from_secs(2);
/// Maximum number of tries for a request that races with this loop on the same seat.
const TRIES_MAX: u32 = 5;

/// Why a request to change a seat was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SeatError {
    /// The request failed for a reason that is not about seats.
    #[error(transparent)]
    Leader(#[from] LeaderError),
    /// No master has this seat.
    #[error("no master has {0}: see `vivat cluster members`, or add one with `vivat cluster add`")]
    Vacant(Seat),
    /// Another master has this seat already.
    #[error("{node_id} has {seat}: `vivat cluster replace {}` replaces it", seat.0)]
    Taken {
        /// The seat.
        seat: Seat,
        /// The master that has it.
        node_id: NodeId,
    },
    /// The master still answers, so it need not be replaced.
    #[error(
        "the master of {seat} still answers; replace a master only if it lost its disk, or add \
         --although-it-answers to replace it anyway"
    )]
    Alive {
        /// The seat.
        seat: Seat,
    },
    /// No master of this seat is being replaced.
    #[error("no master of {0} is being replaced: `vivat cluster status` shows what changes")]
    NotReplaced(Seat),
    /// The replacement can no longer be cancelled, because the new master has its vote.
    #[error(
        "it is too late to cancel: {node_id} votes for {seat} already, and the old master is being \
         removed"
    )]
    Replaced {
        /// The seat.
        seat: Seat,
        /// The new master.
        node_id: NodeId,
    },
    /// The last voter cannot be removed.
    #[error("{0} has the last voting master, which cannot be removed")]
    LastVoter(Seat),
    /// Without this master, the cluster could not decide anything any more.
    #[error(
        "without {seat} only {answering} of the {voters} masters left would answer, which is not a \
         majority: start the others first"
    )]
    NoMajority {
        /// The seat.
        seat: Seat,
        /// How many of the remaining voters answer.
        answering: usize,
        /// How many voters remain.
        voters: usize,
    },
    /// The address is not valid.
    #[error("`{0}` is not HOST:PORT")]
    Address(String),
}

/// Takes the steps for pending seat changes, until leadership closes.
pub(super) async fn run(leader: Arc<Leader>) {
    let mut told = BTreeMap::new();
    loop {
        let pause = tokio::select! {
            () = leader.closed.cancelled() => return,
            pause = leader.change_seats(&mut told) => pause,
        };
        tokio::select! {
            () = leader.closed.cancelled() => return,
            _ = tokio::time::timeout(pause, leader.wake_seats.notified()) => {}
        }
    }
}

impl Leader {
    /// Lets a master with an empty disk take the seat of a lost one.
    ///
    /// # Errors
    ///
    /// Returns a [`SeatError`].
    pub async fn replace_master(
        &self,
        caller: &Caller,
        seat: Seat,
        raft_address: Option<String>,
        although_it_answers: bool,
    ) -> Result<(), SeatError> {
        let retires = self.members_of(seat);
        let known = self.raft.members();
        let known = known.into_iter().find(|member| member.seat == seat);
        let known = known.ok_or(SeatError::Vacant(seat))?;
        let wanted = self.wanted(seat);
        // If the request is repeated, the new master may answer already, so do not check.
        let is_repeated = wanted.is_some_and(|change| change.joins.is_some());
        if !is_repeated && !although_it_answers {
            let answering = self.raft.answering(ANSWER_DEADLINE).await;
            if !retires.is_disjoint(&answering) {
                return Err(SeatError::Alive { seat });
            }
        }
        let raft_address = raft_address.unwrap_or(known.raft_address);
        self.let_join(caller, seat, retires, raft_address).await
    }

    /// Cancels the replacement of a seat's master. The old master keeps the seat, and a new one
    /// that is still catching up leaves. If the new one gets its vote at the same moment, it keeps
    /// the seat instead, so that the seat is never empty.
    ///
    /// # Errors
    ///
    /// Returns a [`SeatError`].
    pub async fn cancel_replacement(&self, caller: &Caller, seat: Seat) -> Result<(), SeatError> {
        let change = self.wanted(seat).ok_or(SeatError::NotReplaced(seat))?;
        if change.is_cancelled() {
            return Ok(());
        }
        if change.joins.is_none() || self.voters_of(seat).is_empty() {
            return Err(SeatError::NotReplaced(seat));
        }
        let check = || {
            let voters = self.voters_of(seat);
            let joined = voters.difference(&change.retires).next().copied();
            match joined {
                Some(node_id) => Err(SeatError::Replaced { seat, node_id }),
                None => Ok(()),
            }
        };
        check()?;
        let cancelled = |before: Option<&SeatChange>| {
            // A request to remove the master may have arrived meanwhile.
            let removal = before.filter(|before| before.joins.is_none()).cloned();
            removal.unwrap_or_else(|| SeatChange {
                retires: BTreeSet::new(),
                joins: None,
            })
        };
        self.want(caller, seat, cancelled).await?;
        let settled = async {
            while self.wanted(seat).is_some() {
                tokio::time::sleep(PAUSE).await;
            }
        };
        // The loop goes on after the deadline, and the cluster's status shows the result.
        let _settled_or_late = tokio::time::timeout(CANCEL_DEADLINE, settled).await;
        check()
    }

    /// Lets a master with an empty disk take a free seat.
    ///
    /// # Errors
    ///
    /// Returns a [`SeatError`].
    pub async fn add_master(
        &self,
        caller: &Caller,
        seat: Seat,
        raft_address: String,
    ) -> Result<(), SeatError> {
        let members = self.members_of(seat);
        let wanted = self.wanted(seat);
        let joins = wanted.and_then(|change| change.joins);
        let joining = joins.and_then(|joins| joins.node_id);
        match members.first() {
            // This master is already joining, and the request is a retry.
            Some(node_id) if joining == Some(*node_id) => Ok(()),
            Some(node_id) => Err(SeatError::Taken {
                seat,
                node_id: *node_id,
            }),
            None => self.let_join(caller, seat, members, raft_address).await,
        }
    }

    /// Removes the master of a seat, or cancels the joining of a new one.
    ///
    /// # Errors
    ///
    /// Returns a [`SeatError`].
    pub async fn remove_master(&self, caller: &Caller, seat: Seat) -> Result<(), SeatError> {
        let retires = self.members_of(seat);
        let left: Vec<NodeId> = seats::voters_without(&self.raft.seated(), &retires).collect();
        if left.is_empty() {
            return Err(SeatError::LastVoter(seat));
        }
        let answering = self.raft.answering(ANSWER_DEADLINE).await;
        if !retires.is_empty() && !seats::is_majority(left.iter().copied(), &answering) {
            return Err(SeatError::NoMajority {
                seat,
                answering: left.iter().filter(|it| answering.contains(it)).count(),
                voters: left.len(),
            });
        }
        let leaves = SeatChange {
            retires,
            joins: None,
        };
        self.want(caller, seat, |_| leaves.clone()).await
    }

    async fn let_join(
        &self,
        caller: &Caller,
        seat: Seat,
        retires: BTreeSet<NodeId>,
        raft_address: String,
    ) -> Result<(), SeatError> {
        if !self.raft.is_address(&raft_address) {
            return Err(SeatError::Address(raft_address));
        }
        let joins = |before: Option<&SeatChange>| {
            let before = before.filter(|before| before.joins.is_some());
            // A repeated request must not remove the master that is joining.
            let retires = before.map_or_else(|| retires.clone(), |before| before.retires.clone());
            let joining = before.and_then(|before| before.joins.as_ref());
            let joining = joining.filter(|joining| joining.raft_address == raft_address);
            SeatChange {
                retires,
                joins: Some(Joining {
                    raft_address: raft_address.clone(),
                    node_id: joining.and_then(|joining| joining.node_id),
                }),
            }
        };
        self.want(caller, seat, joins).await
    }

    async fn want(
        &self,
        caller: &Caller,
        seat: Seat,
        after: impl Fn(Option<&SeatChange>) -> SeatChange,
    ) -> Result<(), SeatError> {
        for _ in 0..TRIES_MAX {
            let before = self.wanted(seat);
            let after = Some(after(before.as_ref()));
            let want = SeatCommand::Want {
                seat,
                before,
                after,
            };
            match self.propose_for_client(caller, want.into()).await {
                Ok(_done) => break,
                Err(LeaderError::Rejected(Rejection::SeatChanged(_))) => {}
                Err(error) => return Err(error.into()),
            }
        }
        self.wake_seats.notify_one();
        Ok(())
    }

    fn wanted(&self, seat: Seat) -> Option<SeatChange> {
        self.raft.read(|state| state.seats().get(&seat).cloned())
    }

    fn members_of(&self, seat: Seat) -> BTreeSet<NodeId> {
        let members = self.raft.seated().into_iter();
        let members = members.filter(|member| member.seat == seat);
        members.map(|member| member.node_id).collect()
    }

    fn voters_of(&self, seat: Seat) -> BTreeSet<NodeId> {
        let members = self.raft.seated().into_iter();
        let voters = members.filter(|member| member.seat == seat && member.votes);
        voters.map(|member| member.node_id).collect()
    }

    /// Takes the steps that are possible now. Returns how long to wait before the next check.
    async fn change_seats(&self, told: &mut BTreeMap<Seat, Step>) -> Duration {
        if self.raft.is_between_memberships()
            && let Err(error) = self.raft.end_membership_change().await
        {
            tracing::warn!(term = self.term, error = %error, "membership change not ended");
            return TICK;
        }
        let wanted = self.raft.read(|state| state.seats().clone());
        let mut pause = if wanted.is_empty() { TICK } else { PAUSE };
        told.retain(|seat, _| wanted.contains_key(seat));
        for (seat, change) in &wanted {
            while let Some(step) = self.next_step(*seat, told).await {
                if let Err(problem) = self.take(*seat, &step).await {
                    tracing::warn!(
                        term = self.term, seat = %seat, ?step, problem, retires = ?change.retires,
                        "the change of a master's seat has to wait"
                    );
                    pause = TICK;
                    break;
                }
            }
        }
        pause
    }

    /// Returns the next step, if it can be taken now.
    async fn next_step(&self, seat: Seat, told: &mut BTreeMap<Seat, Step>) -> Option<Step> {
        let change = self.wanted(seat)?;
        let members: Vec<Seated> = self.raft.seated();
        let address = change
            .joins
            .as_ref()
            .map(|joins| joins.raft_address.as_str());
        let at_seat = async {
            match address {
                Some(address) => self.raft.look_at(seat, address, ANSWER_DEADLINE).await,
                None => seats::AtSeat::Nobody,
            }
        };
        let (mut answering, at_seat) = tokio::join!(self.raft.answering(ANSWER_DEADLINE), at_seat);
        if let seats::AtSeat::Master { node_id, .. } = at_seat {
            // The address book may still have the seat's former master, so the new one did not
            // count as answering.
            answering.insert(node_id);
        }
        let sight = Sight {
            own: self.raft.status().node_id,
            answering,
            at_seat,
        };
        let step = seats::next_step(seat, &change, &members, &sight);
        if told.get(&seat) != Some(&step) {
            tracing::info!(term = self.term, seat = %seat, ?step, "a master's seat changes");
            told.insert(seat, step.clone());
        }
        (!matches!(step, Step::Wait(_))).then_some(step)
    }

    async fn take(&self, seat: Seat, step: &Step) -> Result<(), String> {
        let text = |error: MembershipError| error.to_string();
        let change = self.wanted(seat);
        let lets_join = matches!(
            step,
            Step::Name(_) | Step::Invite(_) | Step::Learn(_) | Step::Vote { .. }
        );
        // The change may have been cancelled since the step was chosen.
        let change = change
            .filter(|change| change.joins.is_some() || !lets_join)
            .ok_or("the change was cancelled")?;
        let address = change
            .joins
            .as_ref()
            .map(|joins| joins.raft_address.clone());
        let address = address.unwrap_or_default();
        match step {
            Step::Wait(lack) => Err(lack.text().to_owned()),
            Step::Name(node_id) => {
                let mut named = change.clone();
                if let Some(joins) = &mut named.joins {
                    joins.node_id = Some(*node_id);
                }
                self.become_wanted(seat, change, Some(named)).await
            }
            Step::Invite(node_id) => {
                let invited = self.raft.invite(seat, *node_id, &address, ANSWER_DEADLINE);
                invited.await.map_err(text)
            }
            Step::Learn(node_id) => {
                let added = self.raft.add_learner(seat, *node_id, &address);
                added.await.map_err(text)
            }
            Step::Vote { node_id, retires } => {
                let changed = self.raft.change_voters(Some(*node_id), retires);
                changed.await.map_err(text)
            }
            Step::Retire(retires) => {
                let changed = self.raft.change_voters(None, retires);
                changed.await.map_err(text)
            }
            Step::HandOver => match self.raft.transfer_leader(None).await {
                // The next leader continues.
                Ok(to) => Err(format!("{to} leads now")),
                Err(error) => Err(error.to_string()),
            },
            Step::Settle => self.become_wanted(seat, change, None).await,
        }
    }

    async fn become_wanted(
        &self,
        seat: Seat,
        before: SeatChange,
        after: Option<SeatChange>,
    ) -> Result<(), String> {
        let want: Command = SeatCommand::Want {
            seat,
            before: Some(before),
            after,
        }
        .into();
        let done = self.propose_one(want).await;
        done.map(drop).map_err(|error| error.to_string())
    }
}
