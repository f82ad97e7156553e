//! The address book of the other masters: their addresses, their last answers, and connections to
//! them.
//!
//! Masters that founded the cluster are reached at the address in this master's configuration, so
//! that a cluster can be moved. Masters that joined later are reached at the address in the
//! membership, which every master has in its log, so the configuration need not name them. If the
//! configuration gives a different address, that address is the fallback.
//!
//! A master also announces its own address whenever it polls a peer. Peers use that address if the
//! master never answered at the expected one. So a wrong entry in `--peers` does not cut a leader
//! off from a healthy follower.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};
use vivat_ground::Transport;
use vivat_identity::Dialled;
use vivat_proto::raft::v1 as proto;
use vivat_proto::raft::v1::peer_service_client::PeerServiceClient;
use vivat_shared::ids::{ClusterId, NodeId, Seat};

use super::api::{Caller, PeerDescription};
use super::bootstrap::is_founder;
use super::wire;

/// Timeout for connecting. A dead address may never refuse the connection, and a live one answers
/// at once.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(300);
/// How long it takes to notice that a silent connection is dead.
const KEEP_ALIVE: Duration = Duration::from_secs(1);
/// The same for a connection that is busy with a snapshot.
pub(super) const BULK_SILENCE_MAX: Duration = Duration::from_secs(20);

/// How long a connection may be silent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeepAliveTimeout {
    /// One second, for small messages.
    Short,
    /// Longer, because a keep-alive must wait behind bytes that are already in transit, which takes
    /// long on a slow link.
    Long,
}

impl KeepAliveTimeout {
    fn keep_alive_timeout(self) -> Duration {
        match self {
            Self::Short => KEEP_ALIVE,
            Self::Long => BULK_SILENCE_MAX,
        }
    }
}

fn lazy_channel(
    transport: &Transport,
    address: &str,
    timeout: KeepAliveTimeout,
) -> Result<Channel, tonic::transport::Error> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .http2_keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(timeout.keep_alive_timeout())
        .keep_alive_while_idle(true);
    Ok(transport.channel(&endpoint, Dialled::Master))
}

/// The identity that a master is given.
#[derive(Debug, Clone, Copy)]
pub struct Adoption {
    /// Its seat.
    pub seat: Seat,
    /// The cluster.
    pub cluster_id: ClusterId,
    /// Its node id.
    pub node_id: NodeId,
    /// True if the master chose this node id at random, as it does to join an existing cluster.
    pub drawn: bool,
}

#[derive(Debug, Default)]
struct Peer {
    /// The addresses in the configuration and in the membership.
    told: Vec<String>,
    /// The node id of the master that has the seat, once the membership names it.
    node_id: Option<NodeId>,
    /// The address that the master announces.
    announced: Option<String>,
    /// The address at which it last answered.
    found: Option<String>,
    /// Counts failures. After each one, the next call tries the next address.
    turn: usize,
    client: Option<(String, PeerServiceClient<Channel>)>,
    last: Option<PeerDescription>,
}

impl Peer {
    fn at(told: Vec<String>) -> Self {
        Self {
            told,
            ..Self::default()
        }
    }

    /// Returns `told` plus the announced address, which is left out if the master answers at an
    /// address in `told`. The address at which it last answered comes first.
    fn routes(&self, told: Vec<String>) -> Vec<String> {
        let mut routes = told;
        if let Some(announced) = &self.announced
            && !routes.contains(announced)
            && self.found.as_ref().is_none_or(|found| found == announced)
        {
            routes.push(announced.clone());
        }
        let found = routes.iter().position(|it| Some(it) == self.found.as_ref());
        if let Some(found) = found {
            routes[..=found].rotate_right(1);
        }
        routes
    }

    /// Returns the address to try now.
    fn route(&self) -> Option<String> {
        let mut routes = self.routes(self.told.clone());
        let turn = self.turn.checked_rem(routes.len())?;
        Some(routes.swap_remove(turn))
    }

    /// Records that the master answered at an address. If that address is new and unexpected,
    /// returns the expected one.
    fn found_at(&mut self, address: String) -> Option<String> {
        let is_news = self.found.as_ref() != Some(&address);
        let is_wrong = is_news && !self.told.contains(&address);
        self.found = Some(address);
        // The address that answered comes first from now on.
        self.turn = 0;
        let expected = self.told.first().filter(|_| is_wrong);
        expected.cloned()
    }
}

/// The address book of the other masters. See the module.
pub struct Peers {
    own: Seat,
    transport: Transport,
    /// Describes this master to its peers.
    caller: Box<dyn Fn() -> Caller + Send + Sync>,
    configured: BTreeMap<Seat, String>,
    peers: Mutex<BTreeMap<Seat, Peer>>,
}

impl Peers {
    /// Creates the address book from all configured seats, including this master's own.
    pub fn new(
        own: Seat,
        configured: BTreeMap<Seat, String>,
        transport: Transport,
        caller: impl Fn() -> Caller + Send + Sync + 'static,
    ) -> Self {
        let peers = configured.iter();
        let peers = peers.map(|(seat, address)| (*seat, Peer::at(vec![address.clone()])));
        Self {
            own,
            transport,
            caller: Box::new(caller),
            peers: Mutex::new(peers.collect()),
            configured,
        }
    }

    /// Returns a connection that is made when it is first needed, and again after it broke.
    ///
    /// Each peer and purpose has a connection of its own, so that a snapshot does not delay a
    /// heartbeat.
    ///
    /// # Errors
    ///
    /// Returns an error if `address` is not `HOST:PORT`.
    pub fn channel(
        &self,
        address: &str,
        timeout: KeepAliveTimeout,
    ) -> Result<Channel, tonic::transport::Error> {
        lazy_channel(&self.transport, address, timeout)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Seat, Peer>> {
        self.peers.lock()
    }

    /// Returns every configured seat.
    pub fn seats(&self) -> Vec<Seat> {
        self.configured.keys().copied().collect()
    }

    /// Returns every known seat except this master's own.
    pub fn others(&self) -> Vec<Seat> {
        let peers = self.lock();
        let seats = peers.keys().copied();
        seats.filter(|seat| *seat != self.own).collect()
    }

    /// Returns the possible addresses of a member, the most likely first. The result is never
    /// empty.
    pub fn routes(&self, node_id: NodeId, seat: Seat, recorded: &str) -> Vec<String> {
        let told = self.told(node_id, seat, recorded);
        match self.lock().get(&seat) {
            Some(peer) if peer.node_id.is_none_or(|it| it == node_id) => peer.routes(told),
            Some(_) | None => told,
        }
    }

    fn told(&self, node_id: NodeId, seat: Seat, recorded: &str) -> Vec<String> {
        match self.configured.get(&seat) {
            Some(configured) if is_founder(node_id) || configured == recorded => {
                vec![configured.clone()]
            }
            Some(configured) => vec![recorded.to_owned(), configured.clone()],
            None => vec![recorded.to_owned()],
        }
    }

    /// Updates the address book from the membership. Returns true if the configured seats differ
    /// from the members' seats.
    pub fn follow(&self, members: impl IntoIterator<Item = (NodeId, Seat, String)>) -> bool {
        let mut peers = self.lock();
        let mut seats = BTreeSet::new();
        for (node_id, seat, recorded) in members {
            seats.insert(seat);
            let told = self.told(node_id, seat, &recorded);
            let known = peers.entry(seat).or_default();
            if known.told != told || known.node_id.is_some_and(|it| it != node_id) {
                *known = Peer::at(told);
            }
            known.node_id = Some(node_id);
        }
        peers.retain(|seat, _| seats.contains(seat) || self.configured.contains_key(seat));
        !seats.iter().eq(self.configured.keys())
    }

    /// Returns the Raft address of a seat.
    pub fn address(&self, seat: Seat) -> Option<String> {
        self.lock().get(&seat)?.route()
    }

    /// Reads the last answer of a seat's master.
    pub fn last<T>(&self, seat: Seat, look: impl FnOnce(&PeerDescription) -> T) -> Option<T> {
        self.lock().get(&seat)?.last.as_ref().map(look)
    }

    /// Asks a peer to describe itself, and remembers the answer.
    ///
    /// # Errors
    ///
    /// Returns an error if the peer does not answer before the deadline.
    pub async fn describe(
        &self,
        seat: Seat,
        deadline: Duration,
    ) -> Result<PeerDescription, Status> {
        let (address, client) = self.client(seat)?;
        let described = describe_with(client, (self.caller)(), deadline).await;
        let mut peers = self.lock();
        let Some(peer) = peers.get_mut(&seat) else {
            return described;
        };
        match &described {
            // A master of another seat answers at this address.
            Ok(description) if description.seat != seat => peer.turn += 1,
            Ok(description) => {
                peer.last = Some(description.clone());
                if let Some(expected) = peer.found_at(address.clone()) {
                    tracing::warn!(
                        %seat, expected, announced = address,
                        "a master is not at its --peers address; using the one that it announces"
                    );
                }
            }
            Err(_) => peer.turn += 1,
        }
        described
    }

    /// Records the address that a calling master announces.
    pub fn note_caller(&self, caller: &Caller) {
        let mut peers = self.lock();
        let Some(peer) = peers.get_mut(&caller.seat) else {
            return;
        };
        let node_id = caller.membership.map(|(_, node_id)| node_id);
        // A master that was replaced may still run and call.
        let is_member = peer.node_id.is_none() || peer.node_id == node_id;
        if is_member && peer.announced.as_ref() != Some(&caller.raft_address) {
            let former = peer.announced.replace(caller.raft_address.clone());
            if former.is_some() {
                // The master has moved, so it may no longer answer at its old address.
                peer.found = None;
            }
        }
    }

    /// Asks the master at an address to describe itself.
    ///
    /// # Errors
    ///
    /// Returns an error if there is no answer before the deadline.
    pub async fn describe_at(
        &self,
        address: &str,
        deadline: Duration,
    ) -> Result<PeerDescription, Status> {
        let client = new_client(&self.transport, address)?;
        describe_with(client, (self.caller)(), deadline).await
    }

    /// Gives a peer its identity.
    ///
    /// # Errors
    ///
    /// Returns FAILED_PRECONDITION if the peer has another identity.
    pub async fn adopt(&self, adoption: Adoption, deadline: Duration) -> Result<(), Status> {
        let (_, client) = self.client(adoption.seat)?;
        adopt_with(client, adoption, deadline).await
    }

    /// Gives an identity to the master at an address.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::adopt`].
    pub async fn adopt_at(
        &self,
        address: &str,
        adoption: Adoption,
        deadline: Duration,
    ) -> Result<(), Status> {
        adopt_with(new_client(&self.transport, address)?, adoption, deadline).await
    }

    /// Calls a peer over a new connection. An old, broken one would not show whether anything
    /// listens there now.
    ///
    /// # Errors
    ///
    /// Returns an error if the peer does not answer before the deadline. If the connection was
    /// refused, the error's sources include that.
    pub async fn call_anew(&self, seat: Seat, deadline: Duration) -> Result<(), Status> {
        let address = self
            .address(seat)
            .ok_or_else(|| Status::not_found(format!("no peer has {seat}")))?;
        let mut client = new_client(&self.transport, &address)?;
        let request = wire::caller_to_proto((self.caller)());
        let call = client.describe_master(Request::new(request));
        within(deadline, call).await?;
        Ok(())
    }

    fn client(&self, seat: Seat) -> Result<(String, PeerServiceClient<Channel>), Status> {
        let unknown = || Status::not_found(format!("no peer has {seat}"));
        let mut peers = self.lock();
        let peer = peers.get_mut(&seat).ok_or_else(unknown)?;
        let address = peer.route().ok_or_else(unknown)?;
        if let Some(known) = peer.client.as_ref().filter(|(at, _)| *at == address) {
            return Ok(known.clone());
        }
        let client = (address.clone(), new_client(&self.transport, &address)?);
        peer.client = Some(client.clone());
        Ok(client)
    }
}

fn new_client(transport: &Transport, address: &str) -> Result<PeerServiceClient<Channel>, Status> {
    let channel = lazy_channel(transport, address, KeepAliveTimeout::Short)
        .map_err(|error| Status::invalid_argument(format!("{address}: {error}")))?;
    Ok(PeerServiceClient::new(channel)
        .max_decoding_message_size(wire::MESSAGE_BYTES_MAX)
        .max_encoding_message_size(wire::MESSAGE_BYTES_MAX))
}

async fn describe_with(
    mut client: PeerServiceClient<Channel>,
    caller: Caller,
    deadline: Duration,
) -> Result<PeerDescription, Status> {
    let call = client.describe_master(Request::new(wire::caller_to_proto(caller)));
    let response = within(deadline, call).await?;
    wire::description_from_proto(response.into_inner())
}

async fn adopt_with(
    mut client: PeerServiceClient<Channel>,
    adoption: Adoption,
    deadline: Duration,
) -> Result<(), Status> {
    let request = proto::AdoptClusterRequest {
        cluster_id: adoption.cluster_id.to_string(),
        seat: adoption.seat.0,
        node_id: adoption.node_id.0,
        drawn: adoption.drawn,
    };
    within(deadline, client.adopt_cluster(Request::new(request))).await?;
    Ok(())
}

async fn within<T>(
    deadline: Duration,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    match tokio::time::timeout(deadline, call).await {
        Ok(outcome) => outcome,
        Err(_) => Err(Status::deadline_exceeded("no answer in time")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peers() -> Peers {
        let configured = [(0, "a:1"), (1, "b:1")];
        let configured = configured.map(|(seat, address)| (Seat(seat), address.to_owned()));
        let caller = || caller(0, "a:1");
        Peers::new(Seat(0), configured.into(), Transport::default(), caller)
    }

    fn caller(seat: u32, raft_address: &str) -> Caller {
        Caller {
            seat: Seat(seat),
            membership: None,
            raft_address: raft_address.to_owned(),
        }
    }

    #[test]
    fn announced_address_counts_only_where_the_configured_one_never_answered() {
        let peers = peers();
        let routes = || peers.routes(NodeId(2), Seat(1), "b:1");
        peers.note_caller(&caller(1, "right:1"));
        assert_eq!(routes(), ["b:1", "right:1"]);
        let find = |address: &str| {
            let mut peers = peers.lock();
            peers
                .get_mut(&Seat(1))
                .unwrap()
                .found_at(address.to_owned())
        };
        assert_eq!(find("right:1").as_deref(), Some("b:1"), "it is told once");
        assert_eq!(find("right:1"), None);
        assert_eq!(routes(), ["right:1", "b:1"]);
        assert_eq!(find("b:1"), None);
        assert_eq!(routes(), ["b:1"]);
        peers.note_caller(&caller(1, "moved:1"));
        assert_eq!(routes(), ["b:1", "moved:1"]);
    }

    #[test]
    fn founders_are_where_the_configuration_says() {
        assert_eq!(peers().routes(NodeId(2), Seat(1), "old:1"), ["b:1"]);
        assert_eq!(peers().routes(NodeId(3), Seat(2), "c:1"), ["c:1"]);
    }

    #[test]
    fn who_joined_later_is_where_the_membership_says() {
        let joined = crate::raft::bootstrap::draw_node_id();
        let peers = peers();
        assert_eq!(peers.routes(joined, Seat(1), "new:1"), ["new:1", "b:1"]);
        let members = [
            (NodeId(1), Seat(0), "a:1".to_owned()),
            (joined, Seat(3), "d:1".to_owned()),
        ];
        assert!(peers.follow(members), "the configuration lacks a seat");
        assert_eq!(peers.others(), [Seat(1), Seat(3)]);
        assert_eq!(peers.address(Seat(3)), Some("d:1".to_owned()));
    }
}
