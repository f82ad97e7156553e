//! Makes connections to other processes.

mod dial;

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use rustls::ClientConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::codegen::Service;
use tonic::transport::{Channel, Endpoint};
use vivat_identity::{Dialled, FirstSeen, Keyring, Spoken};

use crate::throttle::Throttle;
use dial::Dialer;

/// Additional time for a TLS handshake, beyond the endpoint's connect timeout. Connecting to a dead
/// address should fail fast, but a busy machine needs time.
const HANDSHAKE_DEADLINE: Duration = Duration::from_secs(2);

/// A connection's two directions.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// A connection that is being established.
pub type Connecting = BoxFuture<'static, io::Result<Box<dyn Stream>>>;

/// A network other than the machine's own, for simulations.
pub trait Network: fmt::Debug + Send + Sync + 'static {
    /// Connects to a host's port.
    fn connect(&self, host: &str, port: u16) -> Connecting;
}

/// Makes connections: over TCP or another network, with or without TLS.
#[derive(Debug, Clone, Default)]
pub struct Transport {
    network: Option<Arc<dyn Network>>,
    security: Security,
    throttle: Option<Throttle>,
    relay: Option<String>,
}

#[derive(Debug, Clone, Default)]
enum Security {
    #[default]
    None,
    OwnUser,
    Known(Keyring),
    Stranger(Arc<FirstSeen>),
}

impl Transport {
    /// Uses this network instead of the machine's.
    #[must_use]
    pub fn over(network: Arc<dyn Network>) -> Self {
        Self {
            network: Some(network),
            ..Self::default()
        }
    }

    /// Adds TLS with the identity of this keyring.
    #[must_use]
    pub fn secured(self, keyring: Keyring) -> Self {
        Self {
            security: Security::Known(keyring),
            ..self
        }
    }

    /// Connects only to listeners of this process's user and of root, unless it has TLS.
    ///
    /// While a master is down, another user could take its port, and then get the log, give out
    /// tasks, or receive a client's data.
    #[must_use]
    pub fn among_own_user(self) -> Self {
        let security = match self.security {
            Security::None | Security::OwnUser => Security::OwnUser,
            tls @ (Security::Known(_) | Security::Stranger(_)) => tls,
        };
        Self { security, ..self }
    }

    /// Adds TLS without an identity, for a process that hasn't joined the cluster yet. It can only
    /// call masters, and only a few of their methods.
    #[must_use]
    pub fn as_stranger(self, seen: Arc<FirstSeen>) -> Self {
        Self {
            security: Security::Stranger(seen),
            ..self
        }
    }

    /// Makes every TLS connection through the [relay](crate::relay) at `HOST:PORT`.
    #[must_use]
    pub fn relayed(self, address: &str) -> Self {
        Self {
            relay: Some(address.to_owned()),
            ..self
        }
    }

    /// Returns true if a member of the cluster with this role listens at the address.
    pub async fn finds(&self, address: SocketAddr, dialled: Dialled) -> bool {
        let (Ok(endpoint), Some(tls)) = (
            Endpoint::from_shared(format!("http://{address}")),
            self.tls(dialled),
        ) else {
            return false;
        };
        let mut dialer = Dialer::new(&endpoint, self, Some(tls));
        dialer.call(endpoint.uri().clone()).await.is_ok()
    }

    /// Limits the bytes per second that connections carry, if there is a limit.
    #[must_use]
    pub fn throttled(self, throttle: Option<Throttle>) -> Self {
        Self { throttle, ..self }
    }

    /// Returns the limit for its connections, if any.
    #[must_use]
    pub fn throttle(&self) -> Option<&Throttle> {
        self.throttle.as_ref()
    }

    /// Returns the keyring with this process's identity, or `None` if it uses no TLS or hasn't
    /// joined yet.
    #[must_use]
    pub fn keyring(&self) -> Option<&Keyring> {
        match &self.security {
            Security::Known(keyring) => Some(keyring),
            Security::None | Security::OwnUser | Security::Stranger(_) => None,
        }
    }

    /// Returns a channel that connects at its first request, and again after the connection broke.
    /// With TLS, it refuses a server whose role isn't the one in `dialled`.
    #[must_use]
    pub fn channel(&self, endpoint: &Endpoint, dialled: Dialled) -> Channel {
        let tls = self.tls(dialled);
        let is_plain = matches!(self.security, Security::None);
        if is_plain && self.network.is_none() && self.throttle.is_none() {
            return endpoint.connect_lazy();
        }
        let dialer = Dialer::new(endpoint, self, tls.clone());
        match (tls, endpoint.get_connect_timeout()) {
            (Some(_), Some(timeout)) => endpoint
                .clone()
                .connect_timeout(timeout + HANDSHAKE_DEADLINE)
                .connect_with_connector_lazy(dialer),
            (_, _) => endpoint.connect_with_connector_lazy(dialer),
        }
    }

    pub(crate) fn network(&self) -> Option<&Arc<dyn Network>> {
        self.network.as_ref()
    }

    fn tls(&self, dialled: Dialled) -> Option<Arc<ClientConfig>> {
        match &self.security {
            Security::None | Security::OwnUser => None,
            Security::Known(keyring) => Some(keyring.client(dialled, Spoken::Http2)),
            Security::Stranger(seen) => Some(seen.client(Spoken::Http2)),
        }
    }
}
