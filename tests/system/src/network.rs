//! Connects the product's network interface to the simulated network of turmoil.

use std::fmt;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_util::stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use turmoil::net::{TcpListener, TcpStream};
use vivat_ground::{Connecting, Listener, Network, Stream, Transport};

use crate::evidence::Fact;
use crate::town::Town;

/// The largest write that a narrow link passes. Heartbeats and registrations are smaller.
const NARROW_BYTES_MAX: usize = 3_000;

/// Makes the connections of one host.
struct Host {
    name: String,
    town: Town,
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// Returns the transport through which a host reaches others.
pub fn transport(name: &str, town: &Town) -> Transport {
    Transport::over(Arc::new(Host {
        name: name.to_owned(),
        town: town.clone(),
    }))
}

impl Network for Host {
    fn connect(&self, host: &str, port: u16) -> Connecting {
        let (town, from, to) = (self.town.clone(), self.name.clone(), host.to_owned());
        Box::pin(async move {
            let made = TcpStream::connect((to.as_str(), port)).await;
            // turmoil refuses a connection at once if packets are lost on the link. On
            // a real network there would be no answer. The difference matters, because
            // a caller takes a refusal as a sign that the process has ended.
            if town.is_cut(&from, &to) {
                town.note(Fact::ConnectionUnanswered);
                return std::future::pending().await;
            }
            if made.is_err() {
                town.note(Fact::ConnectionRefused);
            }
            let connection = Connection {
                stream: made?,
                town,
                from,
                to,
                has_lost_write: false,
                has_lost_read: false,
            };
            Ok(Box::new(connection) as Box<dyn Stream>)
        })
    }
}

/// The caller's end of a connection. Once a narrow link has lost a large piece, nothing after it
/// arrives in that direction, as in TCP.
struct Connection {
    stream: TcpStream,
    town: Town,
    from: String,
    to: String,
    has_lost_write: bool,
    has_lost_read: bool,
}

impl Connection {
    fn loses(&self, bytes: usize, from: &str, to: &str) -> bool {
        let is_lost = bytes > NARROW_BYTES_MAX && self.town.is_narrow(from, to);
        if is_lost {
            self.town.note(Fact::LargeWriteLost);
        }
        is_lost
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.has_lost_read {
            return Poll::Pending;
        }
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        if self.loses(buffer.filled().len() - before, &self.to, &self.from) {
            self.has_lost_read = true;
            buffer.set_filled(before);
            return Poll::Pending;
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.has_lost_write || self.loses(bytes.len(), &self.from, &self.to) {
            self.has_lost_write = true;
            return Poll::Ready(Ok(bytes.len()));
        }
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

/// Listens on a port of this host.
pub async fn listen(name: &str, port: u16) -> io::Result<Listener> {
    let listener = TcpListener::bind(("0.0.0.0", port)).await?;
    let accepted = stream::unfold(listener, |listener| async {
        let accepted = listener.accept().await;
        let stream = accepted.map(|(stream, _)| Box::new(stream) as Box<dyn Stream>);
        Some((stream, listener))
    });
    Ok(Listener::Other {
        address: format!("{name}:{port}"),
        accepted: Box::pin(accepted),
    })
}
