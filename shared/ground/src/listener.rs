//! Incoming connections.

mod tls_accept;

use std::net::{SocketAddr, TcpListener};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::{fmt, io};

use futures_util::stream::BoxStream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tonic::transport::server::{Connected, TcpIncoming};
use vivat_identity::{Admission, Keyring, Spoken};
use vivat_shared::caller::Holder;

use crate::local_user::is_own_caller;
use crate::peer::{Authentication, Peer};
use crate::throttle::{Throttle, Throttled};
use crate::transport::Stream;
use tls_accept::MayStay;

pub use tls_accept::{TlsConnection, TlsSettings};

/// Accepts connections.
pub enum Listener {
    /// A bound socket.
    Tcp(TcpListener),
    /// A listener on another network, in simulations.
    Other {
        /// The `HOST:PORT` at which other processes reach it.
        address: String,
        /// The accepted connections.
        accepted: BoxStream<'static, io::Result<Box<dyn Stream>>>,
    },
    /// A listener with TLS; see [`Listener::secured`].
    Tls(Box<Self>, TlsSettings),
}

impl Listener {
    /// Adds TLS to the listener. It then only accepts callers that `admission` allows.
    #[must_use]
    pub fn secured(self, keyring: &Keyring, admission: Admission, spoken: Spoken) -> Self {
        Self::Tls(Box::new(self), TlsSettings::new(keyring, admission, spoken))
    }

    /// Returns the address that the listener is bound to, as `HOST:PORT`.
    ///
    /// # Errors
    ///
    /// Returns the socket's error.
    pub fn address(&self) -> io::Result<String> {
        match self {
            Self::Tcp(listener) => Ok(listener.local_addr()?.to_string()),
            Self::Other { address, .. } => Ok(address.clone()),
            Self::Tls(listener, _) => listener.address(),
        }
    }

    /// Returns the stream of accepted connections for a server. Must be called within a runtime.
    ///
    /// # Errors
    ///
    /// Returns the socket's error.
    pub fn incoming(self) -> io::Result<Incoming> {
        match self {
            Self::Tcp(listener) => {
                listener.set_nonblocking(true)?;
                let listener = tokio::net::TcpListener::from_std(listener)?;
                let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
                Ok(Source::Tcp(incoming).into())
            }
            Self::Other { accepted, .. } => Ok(Source::Other(accepted).into()),
            Self::Tls(listener, tls) => {
                let admitted = tls_accept::open(listener.incoming()?, tls);
                Ok(Source::Tls(admitted).into())
            }
        }
    }
}

impl From<TcpListener> for Listener {
    fn from(listener: TcpListener) -> Self {
        Self::Tcp(listener)
    }
}

impl fmt::Debug for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(listener) => listener.fmt(f),
            Self::Other { address, .. } => write!(f, "Listener({address})"),
            Self::Tls(listener, tls) => write!(f, "{listener:?} with {tls:?}"),
        }
    }
}

/// A stream of accepted connections.
pub struct Incoming {
    source: Source,
    throttle: Option<Throttle>,
    may_stay: Option<MayStay>,
}

impl Incoming {
    /// Closes a connection once `may_stay` returns false for its caller. This takes effect at the
    /// next read or write, with up to a second of delay.
    #[must_use]
    pub fn attended(self, may_stay: impl Fn(&Holder) -> bool + Send + Sync + 'static) -> Self {
        Self {
            may_stay: Some(Arc::new(may_stay)),
            ..self
        }
    }

    /// Limits the bytes per second that the connections carry, if there is a limit.
    #[must_use]
    pub fn throttled(self, throttle: Option<Throttle>) -> Self {
        Self { throttle, ..self }
    }
}

impl From<Source> for Incoming {
    fn from(source: Source) -> Self {
        Self {
            source,
            throttle: None,
            may_stay: None,
        }
    }
}

enum Source {
    Tcp(TcpIncoming),
    Other(BoxStream<'static, io::Result<Box<dyn Stream>>>),
    Tls(mpsc::Receiver<TlsConnection>),
}

impl futures_util::Stream for Incoming {
    type Item = io::Result<Connection>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        let next = match &mut this.source {
            Source::Tcp(incoming) => {
                let next = Pin::new(incoming).poll_next(context);
                next.map(|next| next.map(|accepted| accepted.map(Connection::Tcp)))
            }
            Source::Other(accepted) => {
                let next = accepted.as_mut().poll_next(context);
                next.map(|next| next.map(|accepted| accepted.map(Connection::Other)))
            }
            Source::Tls(admitted) => {
                let next = admitted.poll_recv(context);
                let may_stay = &this.may_stay;
                let attended = |mut admitted: TlsConnection| {
                    if let Some(may_stay) = may_stay {
                        admitted.check_regularly(Arc::clone(may_stay));
                    }
                    Ok(Connection::Tls(Box::new(admitted)))
                };
                next.map(|next| next.map(attended))
            }
        };
        let Some(throttle) = &this.throttle else {
            return next;
        };
        let bound = |connection| {
            let throttled = Throttled::new(connection, throttle.clone());
            Connection::Throttled(Box::new(throttled))
        };
        next.map(|next| next.map(|accepted| accepted.map(bound)))
    }
}

/// An accepted connection.
pub enum Connection {
    /// Over TCP.
    Tcp(TcpStream),
    /// Over another network.
    Other(Box<dyn Stream>),
    /// Over TLS.
    Tls(Box<TlsConnection>),
    /// Any other variant, with a rate limit.
    Throttled(Box<Throttled<Self>>),
}

impl Connection {
    /// Returns the caller.
    #[must_use]
    pub fn peer(&self) -> Peer {
        let standing = match self {
            Self::Tcp(stream) => match (stream.peer_addr(), stream.local_addr()) {
                (Ok(peer), Ok(here)) if is_own_caller(peer, here) => Authentication::Local,
                _ => Authentication::OtherUser,
            },
            Self::Other(_) => Authentication::Local,
            Self::Tls(secured) => return secured.peer().clone(),
            Self::Throttled(throttled) => return throttled.get_ref().peer(),
        };
        Peer {
            address: self.address(),
            standing,
        }
    }

    /// Returns the caller's address, if the network has addresses.
    fn address(&self) -> Option<SocketAddr> {
        match self {
            Self::Tcp(stream) => stream.peer_addr().ok(),
            Self::Other(_) => None,
            Self::Tls(secured) => secured.peer().address,
            Self::Throttled(throttled) => throttled.get_ref().address(),
        }
    }
}

impl Connected for Connection {
    type ConnectInfo = Peer;

    fn connect_info(&self) -> Peer {
        self.peer()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match &mut *self {
            Self::Tcp(stream) => Pin::new(stream).poll_read(context, buffer),
            Self::Other(stream) => Pin::new(stream).poll_read(context, buffer),
            Self::Tls(stream) => Pin::new(stream).poll_read(context, buffer),
            Self::Throttled(stream) => Pin::new(stream).poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match &mut *self {
            Self::Tcp(stream) => Pin::new(stream).poll_write(context, bytes),
            Self::Other(stream) => Pin::new(stream).poll_write(context, bytes),
            Self::Tls(stream) => Pin::new(stream).poll_write(context, bytes),
            Self::Throttled(stream) => Pin::new(stream).poll_write(context, bytes),
        }
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match &mut *self {
            Self::Tcp(stream) => Pin::new(stream).poll_write_vectored(context, bytes),
            Self::Other(stream) => Pin::new(stream).poll_write_vectored(context, bytes),
            Self::Tls(stream) => Pin::new(stream).poll_write_vectored(context, bytes),
            Self::Throttled(stream) => Pin::new(stream).poll_write_vectored(context, bytes),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Self::Tcp(stream) => stream.is_write_vectored(),
            Self::Other(stream) => stream.is_write_vectored(),
            Self::Tls(stream) => stream.is_write_vectored(),
            Self::Throttled(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut *self {
            Self::Tcp(stream) => Pin::new(stream).poll_flush(context),
            Self::Other(stream) => Pin::new(stream).poll_flush(context),
            Self::Tls(stream) => Pin::new(stream).poll_flush(context),
            Self::Throttled(stream) => Pin::new(stream).poll_flush(context),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut *self {
            Self::Tcp(stream) => Pin::new(stream).poll_shutdown(context),
            Self::Other(stream) => Pin::new(stream).poll_shutdown(context),
            Self::Tls(stream) => Pin::new(stream).poll_shutdown(context),
            Self::Throttled(stream) => Pin::new(stream).poll_shutdown(context),
        }
    }
}
