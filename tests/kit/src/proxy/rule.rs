//! Rules for the data of one direction, and the place where they are stored.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::watch;

use super::evidence::{Evidence, Tally};

/// A direction of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// From the caller to the target: requests.
    ToTarget,
    /// From the target to the caller: responses.
    ToCaller,
}

/// What happens to the bytes of one direction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rule {
    /// The bytes pass.
    Pass,
    /// The bytes arrive late but in order. The delay does not limit the throughput.
    Delay {
        /// The minimum delay.
        fixed: Duration,
        /// The maximum extra delay, which is random for each read.
        jitter: Duration,
        /// The seed for the random delays. Each connection gets its own sequence.
        seed: u64,
    },
    /// Bytes are held, up to about as many as a network would buffer, and so is the end
    /// of the connection. They pass when the rule is replaced.
    Stall,
    /// Bytes are lost, and no new connection can be made, whichever direction the rule
    /// is for: the kernel answers no SYN. (In the first tenth of a second, a connection
    /// may still be accepted; it then gets no answer.) When the rule is replaced, a
    /// connection that lost bytes is reset, because a proxy cannot send them again as
    /// TCP would. A connection that was idle stays open.
    Drop,
    /// Bytes are lost, and so is the end of the connection, for as long as the
    /// connection exists, even after the rule is replaced. The other direction keeps
    /// working. New connections are accepted, but this direction is dead on them too.
    HalfOpen,
    /// A connection becomes [half-open](Self::HalfOpen) at its first piece of more than 1,400
    /// bytes, as behind a tunnel with a wrong MTU.
    LoseLarge,
    /// Both sides of every open connection get an RST. So does the caller of every new
    /// one, which the target never sees.
    Reset,
    /// The bandwidth is limited.
    Bandwidth {
        /// The limit for each connection.
        bytes_per_second: NonZeroU64,
    },
    /// On each connection, this many bytes pass from now on. Then both sides get an
    /// RST.
    CutAfter {
        /// The number of bytes.
        bytes: u64,
    },
}

/// A rule, or the fault that loses a single response.
#[derive(Debug, Clone, Copy)]
pub(super) enum Behavior {
    Rule(Rule),
    LoseResponse { request_bytes_min: u64 },
}

/// The current rule or fault, and what it did.
#[derive(Debug)]
pub(super) struct Installed {
    pub behavior: Behavior,
    /// Distinguishes this rule from later ones that are equal.
    pub number: u64,
    pub tally: Arc<Tally>,
    /// True once a connection was chosen to lose its response.
    claimed: AtomicBool,
}

impl Installed {
    /// Returns true for the first caller only.
    pub fn claim(&self) -> bool {
        !self.claimed.swap(true, Ordering::Relaxed)
    }

    /// Returns true if this is the given rule.
    pub fn is(&self, rule: Rule) -> bool {
        match self.behavior {
            Behavior::Rule(ours) => ours == rule,
            Behavior::LoseResponse { .. } => false,
        }
    }
}

/// Notifies a connection of new rules.
pub(super) type Rules = watch::Receiver<Arc<Installed>>;

/// The current rule of each direction.
#[derive(Debug)]
pub(super) struct Board {
    to_target: watch::Sender<Arc<Installed>>,
    to_caller: watch::Sender<Arc<Installed>>,
    number: AtomicU64,
}

impl Board {
    pub fn new() -> Self {
        let pass = || watch::Sender::new(Arc::new(install(Behavior::Rule(Rule::Pass), 0)));
        Self {
            to_target: pass(),
            to_caller: pass(),
            number: AtomicU64::new(0),
        }
    }

    fn sender(&self, direction: Direction) -> &watch::Sender<Arc<Installed>> {
        match direction {
            Direction::ToTarget => &self.to_target,
            Direction::ToCaller => &self.to_caller,
        }
    }

    pub fn rules(&self, direction: Direction) -> Rules {
        self.sender(direction).subscribe()
    }

    pub fn set(&self, direction: Direction, behavior: Behavior) -> Evidence {
        let installed = Arc::new(install(behavior, self.next_number()));
        let evidence = Evidence::new(installed.tally.clone());
        self.sender(direction).send_replace(installed);
        evidence
    }

    /// Returns to [`Rule::Pass`], unless the rule was already replaced.
    pub fn end(&self, direction: Direction, number: u64) {
        let pass = Arc::new(install(Behavior::Rule(Rule::Pass), self.next_number()));
        self.sender(direction).send_if_modified(|current| {
            let is_ours = current.number == number;
            if is_ours {
                *current = pass;
            }
            is_ours
        });
    }

    fn next_number(&self) -> u64 {
        self.number.fetch_add(1, Ordering::Relaxed) + 1
    }
}

fn install(behavior: Behavior, number: u64) -> Installed {
    Installed {
        behavior,
        number,
        tally: Arc::default(),
        claimed: AtomicBool::new(false),
    }
}
