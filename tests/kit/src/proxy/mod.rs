//! A TCP proxy that breaks the connection between two processes.
//!
//! The proxy forwards data between a caller and a target. For each direction, a
//! [`Rule`] says what happens to the data; it can change while connections are open. A
//! program in user space cannot drop packets, so the rules work on the data inside.
//! Where this makes a difference, the documentation says so (see [`Rule::Drop`]).
//!
//! Setting a rule returns [`Evidence`], which counts what the rule did. A test must
//! check it, because a fault that affected nothing proves nothing.
//!
//! Dropping the proxy stops all its tasks and closes its connections.

mod barrier;
mod evidence;
mod gate;
mod link;
mod pump;
mod rule;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;

pub use barrier::Barrier;
pub use evidence::{Evidence, NotHappened};
pub use rule::{Direction, Rule};

use rule::{Behavior, Board};

/// A running proxy for one target. Needs a tokio runtime.
#[derive(Debug)]
pub struct Proxy {
    address: SocketAddr,
    board: Arc<Board>,
    barred: watch::Sender<barrier::Barred>,
    connections: Arc<AtomicU64>,
    task: JoinHandle<()>,
}

impl Proxy {
    /// Listens on an address and forwards everything to the target. Port 0 means any
    /// free port. If the target does not listen, new connections are reset.
    ///
    /// # Errors
    ///
    /// Returns an error if the proxy cannot listen on the address.
    pub async fn start(listen: SocketAddr, target: SocketAddr) -> io::Result<Self> {
        let listener = TcpListener::bind(listen).await?;
        let address = listener.local_addr()?;
        let board = Arc::new(Board::new());
        let connections = Arc::new(AtomicU64::new(0));
        let gate = gate::Gate::new(listener, address, target, board.clone());
        let barred = watch::Sender::new(None);
        let task = tokio::spawn(gate.run(connections.clone(), barred.subscribe()));
        Ok(Self {
            address,
            board,
            barred,
            connections,
            task,
        })
    }

    /// Returns the address to which callers connect.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Replaces the rule for one direction. It applies to open and new connections. The
    /// returned evidence covers only this rule, until the next one replaces it. It can
    /// still be read afterwards.
    pub fn set(&self, direction: Direction, rule: Rule) -> Evidence {
        self.board.set(direction, Behavior::Rule(rule))
    }

    /// Sets the same rule for both directions. Returns the evidence for the direction
    /// to the target first, then for that to the caller.
    pub fn set_both(&self, rule: Rule) -> (Evidence, Evidence) {
        let to_target = self.set(Direction::ToTarget, rule);
        (to_target, self.set(Direction::ToCaller, rule))
    }

    /// Forwards everything again, in both directions.
    pub fn heal(&self) {
        self.set_both(Rule::Pass);
    }

    /// Loses one response. The proxy waits for the first connection that sends at least
    /// `request_bytes_min` bytes to the target from now on, and holds the response on
    /// it. When both sides have sent nothing for 50 ms, it drops the response and
    /// resets the connection to the caller. The connection to the target stays open and
    /// is read to its end, so the target notices no fault and completes the request.
    /// After that, responses pass again.
    ///
    /// Use a limit above 17 bytes, so that an HTTP/2 ping does not count as a request.
    pub fn lose_next_response(&self, request_bytes_min: u64) -> Evidence {
        let behavior = Behavior::LoseResponse { request_bytes_min };
        self.board.set(Direction::ToCaller, behavior)
    }

    /// Holds the open and the new connections of these processes, whatever the rules say. A
    /// proxy has one barrier at a time. It works only on Linux, and over IPv4.
    #[must_use]
    pub fn bar(&self, pids: &[u32]) -> Barrier {
        Barrier::new(pids, self.barred.clone())
    }

    /// Returns how many connections were accepted since the start.
    #[must_use]
    pub fn connections(&self) -> u64 {
        self.connections.load(Ordering::Relaxed)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}
