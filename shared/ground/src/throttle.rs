//! Limits the bytes per second that a group of connections carries.
//!
//! A transfer of any size passes at once, but then the connection waits until the limit has caught
//! up. So over time the rate is never exceeded. While a reader waits, TCP's flow control stops the
//! sender.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep};

/// Unused capacity is kept for this long, so that short pauses don't slow down transfers.
const SAVED: Duration = Duration::from_millis(100);
/// Largest single write, so that a large write doesn't hold up other connections for long.
const PIECE_BYTES_MAX: usize = 64 * 1024;

/// The limit, shared by all connections that it applies to.
#[derive(Debug, Clone)]
pub struct Throttle {
    account: Arc<Mutex<Account>>,
}

#[derive(Debug)]
struct Account {
    bytes_per_second: u64,
    /// When the limit will have caught up with the transferred bytes.
    paid_at: Instant,
    /// How long connections have waited since [`Throttle::take_waited`] was last called.
    waited: Duration,
}

impl Throttle {
    /// Returns a limit in bytes per second. 0 is taken as 1.
    #[must_use]
    pub fn new(bytes_per_second: u64) -> Self {
        Self {
            account: Arc::new(Mutex::new(Account {
                bytes_per_second: bytes_per_second.max(1),
                paid_at: Instant::now(),
                waited: Duration::ZERO,
            })),
        }
    }

    /// Returns how long connections have waited since the last call. Time during which several
    /// waited counts once.
    #[must_use]
    pub fn take_waited(&self) -> Duration {
        std::mem::take(&mut self.account.lock().waited)
    }

    /// Counts transferred bytes. Returns the time at which the connection may continue, or `None`
    /// if it need not wait.
    fn pay(&self, bytes: usize) -> Option<Instant> {
        let now = Instant::now();
        let mut account = self.account.lock();
        let cost_ns = bytes as u128 * 1_000_000_000 / u128::from(account.bytes_per_second);
        let cost = Duration::from_nanos(u64::try_from(cost_ns).unwrap_or(u64::MAX));
        let from = account.paid_at.max(now.checked_sub(SAVED).unwrap_or(now));
        let until = from + cost;
        if until > now {
            account.waited += until - from.max(now);
        }
        account.paid_at = until;
        (until > now).then_some(until)
    }
}

/// A connection with a limited rate.
#[derive(Debug)]
pub struct Throttled<S> {
    stream: S,
    throttle: Throttle,
    read_pause: Option<Pin<Box<Sleep>>>,
    write_pause: Option<Pin<Box<Sleep>>>,
}

impl<S> Throttled<S> {
    /// Applies the limit to a connection.
    pub fn new(stream: S, throttle: Throttle) -> Self {
        Self {
            stream,
            throttle,
            read_pause: None,
            write_pause: None,
        }
    }

    /// Returns the connection.
    #[must_use]
    pub fn get_ref(&self) -> &S {
        &self.stream
    }
}

fn wait(pause: &mut Option<Pin<Box<Sleep>>>, context: &mut Context<'_>) -> Poll<()> {
    if let Some(sleep) = pause {
        ready!(sleep.as_mut().poll(context));
        *pause = None;
    }
    Poll::Ready(())
}

fn sleep_until(until: Instant) -> Pin<Box<Sleep>> {
    Box::pin(tokio::time::sleep_until(until))
}

impl<S: AsyncRead + Unpin> AsyncRead for Throttled<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(wait(&mut self.read_pause, context));
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        let bytes = buffer.filled().len() - before;
        self.read_pause = self.throttle.pay(bytes).map(sleep_until);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Throttled<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(wait(&mut self.write_pause, context));
        let piece = &bytes[..bytes.len().min(PIECE_BYTES_MAX)];
        let written = ready!(Pin::new(&mut self.stream).poll_write(context, piece))?;
        self.write_pause = self.throttle.pay(written).map(sleep_until);
        Poll::Ready(Ok(written))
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
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn two_connections_together_carry_no_more_than_the_rate() {
        let throttle = Throttle::new(1_000_000);
        let began = Instant::now();
        let carry = || {
            let (near, mut far) = tokio::io::duplex(1 << 16);
            let mut near = Throttled::new(near, throttle.clone());
            async move {
                let send = async {
                    near.write_all(&vec![7; 1_000_000]).await.unwrap();
                    near.shutdown().await.unwrap();
                };
                let mut read = Vec::new();
                let (_, got) = tokio::join!(send, far.read_to_end(&mut read));
                got.unwrap()
            }
        };
        let (one, other) = tokio::join!(carry(), carry());
        assert_eq!(one + other, 2_000_000);
        let took = began.elapsed();
        assert!(took > Duration::from_millis(1_800), "{took:?}");
        assert!(took < Duration::from_millis(2_200), "{took:?}");
        assert!(throttle.take_waited() > Duration::from_millis(1_500));
        assert_eq!(throttle.take_waited(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn what_stays_below_the_rate_never_waits() {
        let throttle = Throttle::new(1_000_000);
        for _ in 0..20 {
            tokio::time::sleep(Duration::from_millis(50)).await;
            assert_eq!(throttle.pay(40_000), None);
        }
        assert_eq!(throttle.take_waited(), Duration::ZERO);
    }
}
