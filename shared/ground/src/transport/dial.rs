//! Makes the connections that tonic can't make itself: over another network, throttled, with TLS,
//! or only to the process's own user.

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::AsyncBufReadExt;
use tokio_rustls::TlsConnector;
use tonic::codegen::{Service, http::Uri};
use tonic::transport::Endpoint;
use vivat_identity::Refusal;

use super::{Network, Security, Stream, Transport};
use crate::local_user::is_own_listener;
use crate::throttle::{Throttle, Throttled};

type Failure = Box<dyn Error + Send + Sync>;

/// Sent as the server's name in direct TLS handshakes. Servers are checked by their role, not by
/// their name.
const NAME: &str = "vivat";

pub(crate) struct Dialer {
    way: Way,
    relay: Option<String>,
    tls: Option<Arc<ClientConfig>>,
    throttle: Option<Throttle>,
    needs_own_user: bool,
}

enum Way {
    Tcp(HttpConnector),
    Other(Arc<dyn Network>),
}

impl Dialer {
    pub(crate) fn new(
        endpoint: &Endpoint,
        transport: &Transport,
        tls: Option<Arc<ClientConfig>>,
    ) -> Self {
        let way = match transport.network() {
            Some(network) => Way::Other(Arc::clone(network)),
            None => {
                // The same settings as tonic's own connector.
                let mut tcp = HttpConnector::new();
                tcp.set_nodelay(endpoint.get_tcp_nodelay());
                // A relay may be far away. The deadline of the handshake bounds its connections.
                let timeout = endpoint.get_connect_timeout();
                tcp.set_connect_timeout(timeout.filter(|_| transport.relay.is_none()));
                Way::Tcp(tcp)
            }
        };
        Self {
            way,
            relay: transport.relay.clone(),
            tls,
            throttle: transport.throttle().cloned(),
            needs_own_user: matches!(transport.security, Security::OwnUser),
        }
    }
}

impl Service<Uri> for Dialer {
    type Response = TokioIo<Box<dyn Stream>>;
    type Error = Failure;
    type Future = BoxFuture<'static, Result<Self::Response, Failure>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Failure>> {
        match &mut self.way {
            Way::Tcp(tcp) => tcp.poll_ready(context).map_err(Into::into),
            Way::Other(_) => Poll::Ready(Ok(())),
        }
    }

    fn call(&mut self, mut uri: Uri) -> Self::Future {
        let (mut tls, mut name) = (self.tls.clone(), NAME.to_owned());
        if let Some((relay, tls)) = self.relay.as_ref().zip(tls.as_mut()) {
            if let Some(target) = uri
                .authority()
                .filter(|it| *it != relay && it.as_str().len() <= crate::relay::TARGET_BYTES_MAX)
            {
                let route = format!("{}{target}", crate::relay::ROUTE);
                Arc::make_mut(tls).alpn_protocols.push(route.into_bytes());
            }
            uri = format!("http://{relay}").parse().unwrap_or_default();
            // An ingress finds the relay by this name.
            uri.host()
                .unwrap_or(NAME)
                .trim_matches(['[', ']'])
                .clone_into(&mut name);
        }
        let connecting: BoxFuture<'static, Result<Box<dyn Stream>, Failure>> = match &mut self.way {
            Way::Tcp(tcp) => {
                let connecting = tcp.call(uri);
                let needs_own_user = self.needs_own_user;
                Box::pin(async move {
                    let stream = connecting.await?.into_inner();
                    if needs_own_user {
                        check_listener(stream.peer_addr()?)?;
                    }
                    Ok(Box::new(stream) as Box<dyn Stream>)
                })
            }
            Way::Other(network) => match (uri.host(), uri.port_u16()) {
                (Some(host), Some(port)) => {
                    let connecting = network.connect(host, port);
                    Box::pin(async { Ok(connecting.await?) })
                }
                (_, _) => {
                    let error = io::Error::new(io::ErrorKind::InvalidInput, uri.to_string());
                    Box::pin(async { Err(error.into()) })
                }
            },
        };
        let throttle = self.throttle.clone();
        Box::pin(async move {
            let mut stream = connecting.await?;
            if let Some(throttle) = throttle {
                stream = Box::new(Throttled::new(stream, throttle));
            }
            let Some(tls) = tls else {
                return Ok(TokioIo::new(stream));
            };
            let name = ServerName::try_from(name)?;
            let mut stream = TlsConnector::from(tls).connect(name, stream).await?;
            // In TLS 1.3 a client finishes the handshake before the server has checked its
            // certificate. An HTTP/2 server sends data first, so its first bytes, or its refusal,
            // tell whether it accepted this client.
            if stream.fill_buf().await?.is_empty() {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
            Ok(TokioIo::new(Box::new(stream) as Box<dyn Stream>))
        })
    }
}

/// Refuses a listener of another user. One on another machine needs an identity, and says so.
fn check_listener(address: SocketAddr) -> io::Result<()> {
    if !address.ip().is_loopback() {
        return Ok(());
    }
    match is_own_listener(address) {
        Some(true) => Ok(()),
        Some(false) => Err(io::Error::other(Refusal::OtherUser)),
        // It has ended since it took the connection.
        None => Err(io::ErrorKind::ConnectionRefused.into()),
    }
}
