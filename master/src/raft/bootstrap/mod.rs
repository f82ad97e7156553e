//! How masters with empty disks form one cluster, and never two.
//!
//! The master with the lowest seat is the founder. It waits until every peer answers, creates the
//! cluster id and the node ids, saves its identity as `forming`, tells every peer its identity,
//! saves `formed`, and only then initializes Raft. Every step can be repeated, so after a crash the
//! founder repeats the same steps with the same ids.
//!
//! All peers have their identity before Raft stores anything. Therefore a master with an empty disk
//! that meets an initialized peer has lost its disk, and must not vote again under its old node id.
//! It exits, unless the cluster lets a new master take its seat: then it waits until the leader
//! confirms the node id that it drew.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use tonic::{Code, Status};
use vivat_core::Level;
use vivat_identity::{Refusal, refusal};
use vivat_shared::ids::{ClusterId, NodeId, Seat};

use super::api::{Formation, PeerDescription, PeerRaft, StartError};
use super::following::forgotten;
use super::peers::{Adoption, Peers};
use crate::identity::{Identity, Stage};

pub mod local;

pub use local::Local;

/// The first pause between two polls of the peers. It is short, so that masters that start together
/// do not wait for one another.
const POLL_MIN: Duration = Duration::from_millis(20);
/// The longest pause. Polling may go on for minutes while a peer waits to be started.
const POLL_MAX: Duration = Duration::from_millis(500);
const ANSWER_DEADLINE: Duration = Duration::from_millis(1_000);
/// Deadline for asking peers what this master has acknowledged. A peer that is down delays a start
/// by at most this time.
const MEMORY_DEADLINE: Duration = Duration::from_millis(500);
/// How often the log repeats what a master is waiting for.
const REMINDER: Duration = Duration::from_secs(5);

/// The lowest node id that a master may draw at random when it joins an existing cluster. Lower ids
/// belong to the founders, who are counted from 1. So no id is given twice, not even by a cluster
/// that was restored from a backup and does not know who has joined since.
const DRAWN_MIN: u64 = 1_000_000_000;
/// The upper bound keeps ids short enough to read. The chance that two of a thousand masters draw
/// the same id is about one in two billion.
const DRAWN_MAX: u64 = 1_000_000_000_000_000;

/// Draws a random node id.
pub fn draw_node_id() -> NodeId {
    NodeId(rand::random_range(DRAWN_MIN..DRAWN_MAX))
}

/// Returns true if the node id belongs to a master that founded its cluster.
pub fn is_founder(node_id: NodeId) -> bool {
    node_id.0 < DRAWN_MIN
}

/// Waits until this master has an identity with which Raft may start.
///
/// # Errors
///
/// Returns [`StartError::DiskLost`] if the master had an identity and lost it, and other errors if
/// it can never get one.
pub async fn form(local: &Arc<Local>, peers: &Arc<Peers>) -> Result<Identity, StartError> {
    let founder = peers.seats().first() == Some(&local.seat());
    match local.identity() {
        Some(identity) => match identity.stage {
            Stage::Member if !local.is_initialized() => {
                Err(StartError::DiskLost { seat: local.seat() })
            }
            Stage::Member | Stage::Formed | Stage::Adopted => Ok(identity),
            Stage::Forming => found(local, peers, identity.cluster_id).await,
        },
        None if founder => match choose_cluster(local, peers).await? {
            Some(cluster_id) => found(local, peers, cluster_id).await,
            None => wait_for_adoption(local, peers).await,
        },
        None => wait_for_adoption(local, peers).await,
    }
}

/// Checks that this disk holds everything that its master has acknowledged, as far as the other
/// masters remember. Must run before Raft starts, because a master that lost entries must not vote.
///
/// # Errors
///
/// Returns [`StartError::DiskOld`] if the log ends before the last acknowledged entry.
pub async fn check_memory(
    peers: &Arc<Peers>,
    identity: &Identity,
    last_index: u64,
) -> Result<(), StartError> {
    let answers = describe_all(peers, MEMORY_DEADLINE).await;
    let answers = answers.into_values().flatten();
    let masters = answers.filter(|answer| {
        let cluster = answer.membership.map(|(cluster_id, _)| cluster_id);
        cluster == Some(identity.cluster_id)
    });
    let masters: Vec<PeerRaft> = masters.filter_map(|answer| answer.raft).collect();
    match forgotten(identity.node_id, last_index, masters.iter()) {
        None => Ok(()),
        Some(acknowledged) => Err(StartError::DiskOld {
            seat: identity.seat,
            last_index,
            acknowledged,
        }),
    }
}

/// Returns the node ids of a new cluster: 1 and up, in the order of the seats.
pub fn node_ids(seats: &[Seat]) -> BTreeMap<Seat, NodeId> {
    seats.iter().copied().zip((1..).map(NodeId)).collect()
}

/// Waits for every peer, and chooses a cluster id. Returns `None` if a cluster exists and lets this
/// master join.
///
/// If peers already have a cluster id but none is initialized, an earlier founder gave it to them
/// and then lost its disk. Nothing can have been committed without these peers, so this founder
/// takes over their cluster id instead of creating a second one.
async fn choose_cluster(
    local: &Arc<Local>,
    peers: &Arc<Peers>,
) -> Result<Option<ClusterId>, StartError> {
    let mut pause = Pause::new();
    loop {
        let answers = describe_all(peers, ANSWER_DEADLINE).await;
        if check_peers(local, peers, &answers)? {
            return Ok(None);
        }
        if answers.values().all(Result::is_ok) {
            let mut clusters = answers
                .values()
                .flatten()
                .filter_map(|answer| answer.membership.map(|(cluster, _)| cluster));
            let Some(first) = clusters.next() else {
                return Ok(Some(ClusterId(rand::random())));
            };
            if let Some(second) = clusters.find(|cluster| *cluster != first) {
                return Err(StartError::WrongPeer {
                    address: "several".to_owned(),
                    found: format!("in cluster {second}"),
                    expected: format!("in cluster {first}"),
                });
            }
            return Ok(Some(first));
        }
        pause
            .wait(
                "waiting for peers to form a cluster",
                &Missing::from_answers(peers, &answers),
            )
            .await;
    }
}

async fn found(
    local: &Arc<Local>,
    peers: &Arc<Peers>,
    cluster_id: ClusterId,
) -> Result<Identity, StartError> {
    let ids = node_ids(&peers.seats());
    let mut identity = Identity {
        cluster_id,
        node_id: ids[&local.seat()],
        seat: local.seat(),
        stage: Stage::Forming,
        level: Level::default(),
    };
    local.save(identity).await?;
    let mut pause = Pause::new();
    let mut waiting = peers.others();
    while !waiting.is_empty() {
        let calls = waiting.iter().map(|seat| {
            let adoption = Adoption {
                seat: *seat,
                cluster_id,
                node_id: ids[seat],
                drawn: false,
            };
            let call = peers.adopt(adoption, ANSWER_DEADLINE);
            async move { (*seat, call.await) }
        });
        let outcomes = futures_util::future::join_all(calls).await;
        let mut missing = Missing::default();
        for (seat, outcome) in outcomes {
            match outcome {
                Ok(()) => {}
                Err(status) if status.code() == Code::FailedPrecondition => {
                    return Err(refused(peers, seat, cluster_id, &status));
                }
                Err(status) => missing.add(peers, seat, &status),
            }
        }
        waiting.clone_from(&missing.seats);
        if !waiting.is_empty() {
            pause
                .wait("waiting for peers to join the new cluster", &missing)
                .await;
        }
    }
    identity.stage = Stage::Formed;
    local.save(identity).await?;
    tracing::info!(cluster_id = %cluster_id, masters = ids.len(), "formed a cluster");
    Ok(identity)
}

fn refused(peers: &Peers, seat: Seat, cluster_id: ClusterId, status: &Status) -> StartError {
    StartError::WrongPeer {
        address: peers.address(seat).unwrap_or_default(),
        found: status.message().to_owned(),
        expected: format!("{seat}, new to cluster {cluster_id}"),
    }
}

async fn wait_for_adoption(local: &Arc<Local>, peers: &Arc<Peers>) -> Result<Identity, StartError> {
    let mut adopted = local.watch_identity();
    let mut pause = Pause::new();
    loop {
        let answers = tokio::select! {
            // The sender is in `local`, which outlives this call.
            _ = adopted.wait_for(Option::is_some) => None,
            answers = describe_all(peers, ANSWER_DEADLINE) => Some(answers),
        };
        // Ask the peers first and check the identity afterwards: a founder may adopt this master
        // and initialize Raft while the request is in flight.
        if let Some(identity) = local.identity() {
            return Ok(identity);
        }
        let (joins, missing) = match answers {
            Some(answers) => (
                check_peers(local, peers, &answers)?,
                Missing::from_answers(peers, &answers),
            ),
            None => (false, Missing::default()),
        };
        let what = if joins {
            "the cluster lets this master join; waiting for its leader"
        } else {
            "waiting to be adopted into a cluster"
        };
        tokio::select! {
            _ = adopted.wait_for(Option::is_some) => {}
            () = pause.wait(what, &missing) => {}
        }
    }
}

type Answers = BTreeMap<Seat, Result<PeerDescription, Status>>;

async fn describe_all(peers: &Arc<Peers>, deadline: Duration) -> Answers {
    let calls = peers
        .others()
        .into_iter()
        .map(|seat| async move { (seat, peers.describe(seat, deadline).await) });
    let answers = futures_util::future::join_all(calls).await;
    answers.into_iter().collect()
}

/// Returns true if a cluster already exists and lets this master join.
fn check_peers(local: &Local, peers: &Peers, answers: &Answers) -> Result<bool, StartError> {
    let (mut is_there, mut lets_join) = (false, false);
    for (seat, answer) in answers {
        let Ok(answer) = answer else { continue };
        if answer.seat != *seat {
            return Err(StartError::WrongPeer {
                address: peers.address(*seat).unwrap_or_default(),
                found: answer.seat.to_string(),
                expected: seat.to_string(),
            });
        }
        if answer.formation == Formation::Initialized {
            is_there = true;
            let raft = answer.raft.as_ref();
            // One peer's permission is enough, because the other peers may lag behind.
            lets_join |= raft.is_some_and(|raft| raft.joining.contains_key(&local.seat()));
        }
    }
    if is_there && !lets_join {
        return Err(StartError::DiskLost { seat: local.seat() });
    }
    Ok(lets_join)
}

/// The peers that a master waits for, for its log.
#[derive(Default)]
struct Missing {
    seats: Vec<Seat>,
    /// The peers that answer but fail authentication in either direction. Waiting will not help.
    distrust: Vec<String>,
}

impl Missing {
    fn from_answers(peers: &Peers, answers: &Answers) -> Self {
        let mut missing = Self::default();
        for (seat, answer) in answers {
            if let Err(status) = answer {
                missing.add(peers, *seat, status);
            }
        }
        missing
    }

    fn add(&mut self, peers: &Peers, seat: Seat, status: &Status) {
        self.seats.push(seat);
        // This is how a port with TLS answers a caller without TLS.
        let secured = (status.code() == Code::PermissionDenied).then_some(Refusal::Secured);
        if let Some(why) = refusal(status).or(secured) {
            let address = peers.address(seat).unwrap_or_default();
            self.distrust.push(format!("{seat} at {address}: {why}"));
        }
    }

    fn log(&self, what: &str) {
        let missing_seats: Vec<u32> = self.seats.iter().map(|seat| seat.0).collect();
        let distrust = &self.distrust;
        if distrust.is_empty() {
            tracing::info!(?missing_seats, "{what}");
        } else {
            tracing::warn!(
                ?missing_seats,
                ?distrust,
                "{what}; all masters need the same authority.pem, and clocks that agree"
            );
        }
    }
}

/// A pause that grows from [`POLL_MIN`] to [`POLL_MAX`].
struct Pause {
    next: Duration,
    reminded: Instant,
}

impl Pause {
    fn new() -> Self {
        Self {
            next: POLL_MIN,
            reminded: Instant::now(),
        }
    }

    async fn wait(&mut self, what: &'static str, missing: &Missing) {
        if self.reminded.elapsed() >= REMINDER {
            self.reminded = Instant::now();
            missing.log(what);
        }
        tokio::time::sleep(self.next).await;
        self.next = (self.next * 3 / 2).min(POLL_MAX);
    }
}
