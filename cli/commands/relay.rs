//! `vivat relay`: passes the [connections of clients](vivat_ground::relay) on to members.
//!
//! It connects only to addresses that the cluster lists, and only after the process there has shown
//! a member's certificate. A worker could advertise any address.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select_ok;
use tokio::io::{AsyncWriteExt, BufReader, copy, copy_buf, sink};
use tokio::net::{TcpListener, TcpStream, lookup_host};
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{sleep, timeout};
use vivat_client::LeaderClient;
use vivat_ground::relay::read_hello;
use vivat_identity::Dialled;
use vivat_view::failure::Failure;

use crate::app::App;
use crate::process::signals::Interrupt;

const CONNECTIONS_MAX: usize = 1_024;
const BUFFER_BYTES: usize = 64 * 1024;
/// For a client's first message and the connection to its member, and for a client to close.
const DEADLINE: Duration = Duration::from_secs(5);
/// The cluster is asked for its members at most this often, whatever clients name.
const ASK_PAUSE: Duration = Duration::from_millis(200);

type Members = HashMap<String, Dialled>;

struct Relay {
    client: LeaderClient,
    /// The masters as this process was told them.
    masters: Vec<String>,
    members: watch::Sender<Members>,
    /// A client has named an address that is not among them.
    missed: Notify,
}

/// Runs until it is told to stop.
pub async fn relay(app: &App, listen: SocketAddr) -> Result<(), Failure> {
    let (client, mut interrupt) = (app.client()?, Interrupt::new()?);
    if app.identity.is_none() {
        return Err(Failure::usage("a relay needs an identity")
            .hint("give it one that may read: --identity FILE"));
    }
    let refused = |error| Failure::file("listen on", listen.to_string().as_ref(), &error);
    let listener = TcpListener::bind(listen).await.map_err(refused)?;
    app.data(&format!(
        "relay://{}\n",
        listener.local_addr().map_err(refused)?
    ))?;
    let relay = Arc::new(Relay {
        masters: client.endpoints(),
        client,
        members: watch::Sender::default(),
        missed: Notify::new(),
    });
    tokio::select! {
        () = relay.follow_members() => {}
        () = relay.accept(&listener) => {}
        () = interrupt.wait() => {}
    }
    Ok(())
}

impl Relay {
    async fn follow_members(&self) {
        loop {
            // Any master names the others, also while there is no leader.
            if let Ok(status) = self.client.cluster_status().await {
                let masters = status
                    .masters
                    .into_iter()
                    .map(|it| (it.client_address, Dialled::Master));
                self.members.send_modify(|known| known.extend(masters));
            }
            match self.client.list_workers_briefly().await {
                Ok(nodes) => self.members.send_modify(|known| {
                    known.retain(|_, role| matches!(role, Dialled::Master));
                    for node in nodes {
                        known.entry(node.worker.address).or_insert(Dialled::Worker);
                    }
                }),
                Err(error) => tracing::warn!(%error, "the relay cannot list the workers"),
            }
            sleep(ASK_PAUSE).await;
            self.missed.notified().await;
        }
    }

    async fn accept(self: &Arc<Self>, listener: &TcpListener) {
        let room = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        while let Ok(permit) = room.clone().acquire_owned().await {
            let Ok((mut client, _)) = listener.accept().await else {
                sleep(ASK_PAUSE).await;
                continue;
            };
            let relay = self.clone();
            tokio::spawn(async move {
                if let Err(error) = relay.pass_on(&mut client).await {
                    tracing::debug!(%error, "a relayed connection has ended");
                }
                // Unread bytes would cause a reset, and that ends `kubectl port-forward`.
                let _closed = client.shutdown().await;
                let _drained = timeout(DEADLINE, copy(&mut client, &mut sink())).await;
                drop(permit);
            });
        }
    }

    async fn pass_on(&self, client: &mut TcpStream) -> io::Result<()> {
        let (hello, target) = timeout(DEADLINE, read_hello(client)).await??;
        let mut member = TcpStream::connect(timeout(DEADLINE, self.find(target)).await??).await?;
        for stream in [&*client, &member] {
            stream.set_nodelay(true)?;
            // A machine that vanishes must not keep its place for ever.
            rustix::net::sockopt::set_socket_keepalive(stream, true)?;
        }
        member.write_all(&hello).await?;
        let (mut from_client, mut to_client) = client.split();
        let (mut from_member, mut to_member) = member.split();
        let mut from_client = BufReader::with_capacity(BUFFER_BYTES, &mut from_client);
        let mut from_member = BufReader::with_capacity(BUFFER_BYTES, &mut from_member);
        // When a member has sent a stranger away, the stranger must not keep the other direction.
        tokio::select! {
            copied = copy_buf(&mut from_client, &mut to_member) => copied.map(drop),
            copied = copy_buf(&mut from_member, &mut to_client) => copied.map(drop),
        }
    }

    async fn find(&self, target: Option<String>) -> io::Result<SocketAddr> {
        let mut members = self.members.subscribe();
        let Some(target) = target else {
            let mut masters = self.masters.clone();
            let is_master = |it: &(&String, &Dialled)| matches!(it.1, Dialled::Master);
            masters.extend(
                members
                    .borrow()
                    .iter()
                    .filter(is_master)
                    .map(|it| it.0.clone()),
            );
            let tries = masters
                .iter()
                .map(|it| Box::pin(self.checked(it, Dialled::Master)));
            return select_ok(tries).await.map(|(address, _)| address);
        };
        if !members.borrow().contains_key(&target) {
            self.missed.notify_one();
        }
        let known = members.wait_for(|known| known.contains_key(&target));
        let role = known
            .await
            .map(|known| known[&target])
            .map_err(io::Error::other)?;
        self.checked(&target, role).await
    }

    async fn checked(&self, name: &str, role: Dialled) -> io::Result<SocketAddr> {
        for address in lookup_host(name).await? {
            if self.client.options().transport.finds(address, role).await {
                return Ok(address);
            }
        }
        Err(io::Error::other(format!("no member answers at {name}")))
    }
}
