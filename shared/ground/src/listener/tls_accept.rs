//! Accepts TLS connections.
//!
//! A slow caller must not hold up others. So every handshake runs in a task of its own, with a
//! deadline. The number of handshakes is limited, and when the limit is reached, a slow one is
//! aborted to make room for the next caller. The number of accepted connections per caller is
//! limited too, and a connection without a certificate is closed after a short time in any case.

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use std::{fmt, io};

use futures_util::StreamExt;
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio::time::{Instant, Sleep};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use vivat_identity::{Admission, Keyring, Spoken, refusal, shown};
use vivat_shared::caller::Holder;

use super::{Connection, Incoming};
use crate::connection_counts::{ConnectionCounts, Member};
use crate::peer::{Authentication, Peer};
use crate::transport::Stream;

/// Deadline of a handshake: a thousand times what it usually takes.
const HANDSHAKE_DEADLINE: Duration = Duration::from_secs(5);
/// Handshakes that may run at once, in total and from one address.
const HANDSHAKES_MAX: usize = 1_024;
const HANDSHAKES_FROM_ONE_MAX: usize = 256;
/// When the limit is reached, handshakes older than this may be aborted for new ones. Younger ones
/// are never aborted: otherwise a thousand legitimate callers at once would push each other out.
const HANDSHAKE_SLOW: Duration = Duration::from_millis(500);
/// How long a connection without a certificate may last. This is enough to join the cluster or to
/// probe it.
const STRANGERS_STAY: Duration = Duration::from_secs(30);
/// How often the identity behind a connection is checked again while the connection is used.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Accepted connections that wait for the server.
const ADMITTED_MAX: usize = 64;
/// Pause after accepting a connection failed, for example because no file descriptors are left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// The first byte of every TLS connection (a handshake record).
const TLS_HANDSHAKE: u8 = 22;

/// The TLS settings of a listener.
pub struct TlsSettings {
    config: Arc<ServerConfig>,
    admission: Admission,
}

impl TlsSettings {
    pub(crate) fn new(keyring: &Keyring, admission: Admission, spoken: Spoken) -> Self {
        Self {
            config: keyring.server(admission, spoken),
            admission,
        }
    }
}

impl fmt::Debug for TlsSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TLS for {:?}", self.admission)
    }
}

/// Accepts connections until the receiver is dropped.
pub(crate) fn open(incoming: Incoming, settings: TlsSettings) -> mpsc::Receiver<TlsConnection> {
    let (admitted, taken) = mpsc::channel(ADMITTED_MAX);
    tokio::spawn(accept(incoming, settings, admitted));
    taken
}

async fn accept(
    mut incoming: Incoming,
    settings: TlsSettings,
    admitted: mpsc::Sender<TlsConnection>,
) {
    let acceptor = TlsAcceptor::from(settings.config);
    let connection_counts = ConnectionCounts::default();
    let mut queue = Queue::default();
    loop {
        let next = tokio::select! {
            () = admitted.closed() => return,
            next = incoming.next() => next,
        };
        let connection = match next {
            Some(Ok(connection)) => connection,
            Some(Err(error)) => {
                tracing::debug!(error = %error, "accepting a connection failed");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
            None => return,
        };
        let address = connection.address();
        if !queue.has_place(address.map(|address| address.ip())) {
            tracing::debug!(
                ?address,
                "too many handshakes under way; one more is refused"
            );
            continue;
        }
        let handshake = handshake(
            connection,
            address,
            acceptor.clone(),
            connection_counts.clone(),
        );
        let admitted = admitted.clone();
        let task = tokio::spawn(async move {
            match tokio::time::timeout(HANDSHAKE_DEADLINE, handshake).await {
                Ok(Ok(secured)) => {
                    // Sending fails only if the server has ended.
                    let _untaken = admitted.send(secured).await;
                }
                Ok(Err(error)) => log_failure(address, &error),
                Err(_elapsed) => tracing::debug!(?address, "handshake timed out"),
            }
        });
        queue.push(address.map(|address| address.ip()), task.abort_handle());
    }
}

/// Logs why a handshake failed. Operators care about refused callers, but not about broken
/// connections.
fn log_failure(address: Option<SocketAddr>, error: &io::Error) {
    match refusal(error) {
        Some(why) => tracing::info!(?address, %why, "connection refused"),
        None => tracing::debug!(?address, error = %error, "handshake failed"),
    }
}

async fn handshake(
    connection: Connection,
    address: Option<SocketAddr>,
    acceptor: TlsAcceptor,
    connection_counts: ConnectionCounts,
) -> io::Result<TlsConnection> {
    let stream: Box<dyn Stream> = match connection {
        Connection::Tcp(mut stream) => {
            let mut first = [0];
            if stream.peek(&mut first).await? == 1 && first[0] != TLS_HANDSHAKE {
                answer_without_tls(&mut stream).await?;
                return Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    "it does not use TLS",
                ));
            }
            Box::new(stream)
        }
        other @ (Connection::Other(_) | Connection::Tls(_) | Connection::Throttled(_)) => {
            Box::new(other)
        }
    };
    let stream = match acceptor.accept(stream).into_fallible().await {
        Ok(stream) => stream,
        Err((error, mut stream)) => {
            // The handshake has failed, whether or not the caller gets the alert.
            let _gone = drain_and_close(&mut stream).await;
            return Err(error);
        }
    };
    let (_, session) = stream.get_ref();
    let holder = shown(session.peer_certificates()).map_err(io::Error::other)?;
    let (standing, stay) = match holder {
        Some(holder) => (Authentication::Known(holder), None),
        None => {
            let stay = tokio::time::sleep(STRANGERS_STAY);
            (Authentication::Anonymous, Some(Box::pin(stay)))
        }
    };
    let peer = Peer { address, standing };
    let Some(member) = connection_counts.enter(&peer) else {
        tracing::warn!(
            ?peer,
            "too many connections of one caller; one more is refused"
        );
        return Err(io::ErrorKind::ConnectionRefused.into());
    };
    Ok(TlsConnection {
        stream,
        peer,
        stay,
        may_stay: None,
        checked_at: Instant::now(),
        _member: member,
    })
}

/// Tells a caller that doesn't use TLS what is wrong, in the protocol that it uses.
async fn answer_without_tls(stream: &mut TcpStream) -> io::Result<()> {
    const HTTP2: &[u8] = b"PRI ";
    const SETTINGS: &[u8] = &[0, 0, 0, 4, 0, 0, 0, 0, 0];
    // GOAWAY with last stream 0 and the error INADEQUATE_SECURITY.
    const GOAWAY: &[u8] = &[0, 0, 8, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 12];
    const HTTP1: &[u8] = b"HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\n\
        Content-Length: 36\r\nConnection: close\r\n\r\nthis port speaks TLS: use https://\r\n";
    const ASKED_BYTES_MAX: usize = 16 * 1024;
    let mut asked = Vec::with_capacity(1024);
    stream.read_buf(&mut asked).await?;
    if asked.starts_with(HTTP2) {
        // Clients report the reason only for a request that they have sent, so wait for one.
        while !has_request(&asked) && asked.len() < ASKED_BYTES_MAX {
            if stream.read_buf(&mut asked).await? == 0 {
                break;
            }
        }
        stream.write_all(&[SETTINGS, GOAWAY].concat()).await?;
    } else {
        stream.write_all(HTTP1).await?;
    }
    drain_and_close(stream).await
}

/// Returns true if the first bytes of an HTTP/2 connection contain a request.
fn has_request(bytes: &[u8]) -> bool {
    const PREFACE_BYTES: usize = 24;
    const HEAD_BYTES: usize = 9;
    const HEADERS: u8 = 1;
    let mut frames = bytes.get(PREFACE_BYTES..).unwrap_or_default();
    while let [high, middle, low, kind, _, _, _, _, _, ..] = *frames {
        if kind == HEADERS {
            return true;
        }
        let length = u32::from_be_bytes([0, high, middle, low]) as usize;
        frames = frames.get(HEAD_BYTES + length..).unwrap_or_default();
    }
    false
}

/// Closes a connection so that the last bytes sent still arrive. If unread bytes were left, the
/// kernel would reset the connection.
async fn drain_and_close(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> io::Result<()> {
    stream.shutdown().await?;
    while stream.read(&mut [0; 1024]).await? > 0 {}
    Ok(())
}

/// The handshakes that are running, oldest first.
#[derive(Default)]
struct Queue {
    running: VecDeque<Handshake>,
}

struct Handshake {
    address: Option<IpAddr>,
    since: Instant,
    task: AbortHandle,
}

impl Queue {
    /// Returns true if another handshake may start. Aborts a slow one to make room if necessary.
    fn has_place(&mut self, address: Option<IpAddr>) -> bool {
        self.running
            .retain(|handshake| !handshake.task.is_finished());
        let of_one = |handshake: &&Handshake| handshake.address == address;
        let crowded = address.is_some()
            && self.running.iter().filter(of_one).count() >= HANDSHAKES_FROM_ONE_MAX;
        if !crowded && self.running.len() < HANDSHAKES_MAX {
            return true;
        }
        let gives_way = |handshake: &Handshake| !crowded || handshake.address == address;
        let Some(oldest) = self.running.iter().position(gives_way) else {
            return false;
        };
        if self.running[oldest].since.elapsed() < HANDSHAKE_SLOW {
            return false;
        }
        if let Some(slow) = self.running.remove(oldest) {
            slow.task.abort();
        }
        true
    }

    fn push(&mut self, address: Option<IpAddr>, task: AbortHandle) {
        self.running.push_back(Handshake {
            address,
            since: Instant::now(),
            task,
        });
    }
}

/// Returns true if the holder of a certificate may still be connected.
pub(crate) type MayStay = Arc<dyn Fn(&Holder) -> bool + Send + Sync>;

/// An accepted TLS connection.
pub struct TlsConnection {
    stream: TlsStream<Box<dyn Stream>>,
    peer: Peer,
    /// Closes the connection when it elapses. Only set if the caller has no certificate.
    stay: Option<Pin<Box<Sleep>>>,
    may_stay: Option<MayStay>,
    checked_at: Instant,
    _member: Member,
}

impl TlsConnection {
    /// Returns the caller.
    #[must_use]
    pub fn peer(&self) -> &Peer {
        &self.peer
    }

    /// From now on, closes the connection as soon as `may_stay` refuses the caller. This is needed
    /// because a request is authorised only when it begins, and may run for a long time.
    pub(crate) fn check_regularly(&mut self, may_stay: MayStay) {
        self.may_stay = Some(may_stay);
    }

    fn check_holder(&mut self) -> io::Result<()> {
        let (Some(may_stay), Authentication::Known(holder)) = (&self.may_stay, &self.peer.standing)
        else {
            return Ok(());
        };
        if self.checked_at.elapsed() < CHECK_INTERVAL {
            return Ok(());
        }
        if !may_stay(holder) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        self.checked_at = Instant::now();
        Ok(())
    }
}

impl AsyncRead for TlsConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(stay) = &mut self.stay
            && stay.as_mut().poll(context).is_ready()
        {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        self.check_holder()?;
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for TlsConnection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check_holder()?;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check_holder()?;
        Pin::new(&mut self.stream).poll_write_vectored(context, bytes)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_is_found_behind_the_settings() {
        let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
        let settings = [0, 0, 2, 4, 0, 0, 0, 0, 0, 1, 1];
        let begun = [&preface[..], &settings].concat();
        assert!(!has_request(&begun) && !has_request(&begun[..30]) && !has_request(b"PRI "));
        let headers = [0, 0, 1, 1, 5, 0, 0, 0, 1];
        assert!(has_request(&[&begun[..], &headers].concat()));
    }
}
