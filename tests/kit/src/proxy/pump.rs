//! Forwards one direction of a connection: reads bytes, holds them, sends them on.
//!
//! The pump is a loop around one `select!` over four events: the rule changed, bytes
//! arrived, bytes can be sent, or time passed. All decisions are made between two of
//! these waits, from the pump's own fields.

use std::collections::VecDeque;
use std::future::pending;
use std::io;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::time::{Instant, sleep_until};

use crate::dice::Dice;

use super::link::Link;
use super::rule::{Behavior, Direction, Installed, Rule, Rules};

/// The largest piece that passes [`Rule::LoseLarge`].
const SMALL_BYTES_MAX: usize = 1_400;
/// Maximum number of bytes per read.
const READ_BYTES: usize = 16 * 1024;
/// Bytes that one direction buffers, about as many as two sockets would. With a delay
/// it is more, because bytes in transit count too.
const HELD_BYTES_MAX: usize = 256 * 1024;
const DELAYED_BYTES_MAX: usize = 16 * 1024 * 1024;
/// A limited bandwidth is sent in this many pieces per second.
const PIECES_PER_SECOND: u64 = 20;
/// A response counts as complete when both sides have sent nothing for this long.
const QUIET: Duration = Duration::from_millis(50);
/// Maximum wait for that. After that, whatever has arrived of the response is lost.
const QUIET_WAIT_MAX: Duration = Duration::from_secs(1);

/// How forwarding ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ended {
    /// The source closed the connection, and this was forwarded.
    Finished,
    /// Both sides get an RST.
    Reset,
    /// The caller gets an RST. The connection to the target stays open.
    ResponseLost,
}

/// How the source ended the connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SourceEnd {
    /// With a FIN.
    Closed,
    /// With an RST, or another error.
    Broken,
}

/// Bytes from one read.
struct Chunk {
    bytes: Vec<u8>,
    /// How many of the bytes were sent already.
    sent: usize,
    /// The earliest time to send them.
    due: Instant,
    /// True if a delay applies to them.
    is_late: bool,
}

pub(super) struct Pump<'a> {
    link: &'a Link,
    direction: Direction,
    from: ReadHalf<'a>,
    to: WriteHalf<'a>,
    rules: Rules,
    queue: VecDeque<Chunk>,
    queued_bytes: usize,
    source_end: Option<SourceEnd>,
    /// The rule that made this direction half-open for ever.
    dead_by: Option<Arc<Installed>>,
    /// True if bytes are missing in the middle of what the other side received.
    has_hole: bool,
    /// State that belongs to the current rule.
    duty: Duty,
}

/// State of a pump that belongs to the current rule.
struct Duty {
    number: u64,
    is_counted: bool,
    dice: Dice,
    last_due: Instant,
    /// When the bandwidth limit allows more bytes.
    ready_at: Instant,
    passed_bytes: u64,
    /// How many bytes the connection had sent to the target when the rule was set.
    requested_before: u64,
    /// Since when the response is held.
    held_since: Option<Instant>,
}

impl Duty {
    fn new(number: u64, dice: Dice, requested_before: u64) -> Self {
        let now = Instant::now();
        Self {
            number,
            is_counted: false,
            dice,
            last_due: now,
            ready_at: now,
            passed_bytes: 0,
            requested_before,
            held_since: None,
        }
    }
}

/// What the rule currently does with the bytes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Deliver,
    Hold,
    Swallow,
}

impl<'a> Pump<'a> {
    pub fn new(
        link: &'a Link,
        direction: Direction,
        from: ReadHalf<'a>,
        to: WriteHalf<'a>,
    ) -> Self {
        Self {
            link,
            direction,
            from,
            to,
            rules: link.board.rules(direction),
            queue: VecDeque::new(),
            queued_bytes: 0,
            source_end: None,
            dead_by: None,
            has_hole: false,
            duty: Duty::new(u64::MAX, Dice::new(0), 0),
        }
    }

    pub async fn run(mut self) -> Ended {
        let mut buffer = vec![0; READ_BYTES];
        loop {
            let installed = self.rules.borrow_and_update().clone();
            self.adopt(&installed);
            let mode = self.mode(&installed);
            if let Some(ended) = self.verdict(&installed, mode) {
                return ended;
            }
            let held_max = match installed.behavior {
                Behavior::Rule(Rule::Delay { .. }) => DELAYED_BYTES_MAX,
                Behavior::Rule(_) | Behavior::LoseResponse { .. } => HELD_BYTES_MAX,
            };
            let may_read = self.source_end.is_none() && self.queued_bytes < held_max;
            let send_max = self.send_max(&installed);
            let not_before = self.duty.ready_at;
            let front = self.queue.front().filter(|_| mode == Mode::Deliver);
            let wake_at = self.wake_at();
            tokio::select! {
                changed = self.rules.changed() => {
                    if changed.is_err() {
                        return Ended::Reset;
                    }
                }
                read = self.from.read(&mut buffer), if may_read => {
                    self.take(read, &buffer, &installed);
                }
                sent = send(&mut self.to, front, not_before, send_max) => match sent {
                    Ok(bytes) => self.sent(bytes, &installed),
                    // The receiver is gone. The sender would learn this through the
                    // other direction; if a rule blocks that, keep the connection open
                    // and drop the bytes.
                    Err(_) if self.hears_nothing() => self.dead_by = Some(installed),
                    Err(_) => return Ended::Reset,
                },
                () = sleep_until(wake_at.unwrap_or_else(Instant::now)), if wake_at.is_some() => {
                    if self.is_answer_complete() && installed.claim() {
                        self.hit(&installed, self.queued_bytes);
                        self.link.board.end(self.direction, installed.number);
                        return Ended::ResponseLost;
                    }
                }
            }
        }
    }

    /// Resets the state if the rule is new.
    fn adopt(&mut self, installed: &Arc<Installed>) {
        if self.duty.number == installed.number {
            return;
        }
        let seed = match installed.behavior {
            Behavior::Rule(Rule::Delay { seed, .. }) => seed,
            Behavior::Rule(_) | Behavior::LoseResponse { .. } => 0,
        };
        // Different seeds and connections need different random sequences.
        let dice = Dice::new(Dice::new(seed).roll() ^ self.link.number);
        self.duty = Duty::new(installed.number, dice, self.link.requested_bytes());
        let now = Instant::now();
        for chunk in &mut self.queue {
            chunk.due = now;
        }
        if installed.is(Rule::HalfOpen) {
            self.dead_by.get_or_insert_with(|| installed.clone());
        }
    }

    fn mode(&self, installed: &Installed) -> Mode {
        if self.dead_by.is_some() {
            return Mode::Swallow;
        }
        match installed.behavior {
            Behavior::Rule(Rule::Drop | Rule::HalfOpen) => Mode::Swallow,
            Behavior::Rule(Rule::Stall) => Mode::Hold,
            Behavior::Rule(
                Rule::Pass
                | Rule::Delay { .. }
                | Rule::LoseLarge
                | Rule::Reset
                | Rule::Bandwidth { .. }
                | Rule::CutAfter { .. },
            ) => Mode::Deliver,
            Behavior::LoseResponse { request_bytes_min } => {
                let requested = self.link.requested_bytes() - self.duty.requested_before;
                if requested >= request_bytes_min.max(1) {
                    Mode::Hold
                } else {
                    Mode::Deliver
                }
            }
        }
    }

    /// Returns true if the sender cannot learn through the other direction that the
    /// receiver is gone.
    fn hears_nothing(&self) -> bool {
        let other = match self.direction {
            Direction::ToTarget => Direction::ToCaller,
            Direction::ToCaller => Direction::ToTarget,
        };
        let rules = self.link.board.rules(other);
        let installed = rules.borrow();
        [Rule::Stall, Rule::Drop, Rule::HalfOpen]
            .into_iter()
            .any(|rule| installed.is(rule))
    }

    /// Applies the rule to the bytes held. Returns how the connection ends, if it does.
    fn verdict(&mut self, installed: &Installed, mode: Mode) -> Option<Ended> {
        match mode {
            Mode::Swallow => self.swallow(installed),
            Mode::Hold => {
                let is_answer = matches!(installed.behavior, Behavior::LoseResponse { .. });
                if is_answer && self.queued_bytes > 0 {
                    self.duty.held_since.get_or_insert_with(Instant::now);
                }
            }
            Mode::Deliver => {
                if self.has_hole {
                    return Some(Ended::Reset);
                }
                if let Behavior::Rule(Rule::CutAfter { bytes }) = installed.behavior
                    && self.duty.passed_bytes >= bytes
                    && self.duty.passed_bytes + self.queued_bytes as u64 > 0
                {
                    self.hit(installed, 0);
                    return Some(Ended::Reset);
                }
                return self.finished();
            }
        }
        None
    }

    /// Forwards the end of the source once everything before it was sent.
    fn finished(&mut self) -> Option<Ended> {
        if !self.queue.is_empty() {
            return None;
        }
        match self.source_end {
            None => None,
            Some(SourceEnd::Broken) => Some(Ended::Reset),
            Some(SourceEnd::Closed) => {
                // This does not need to be awaited, because a TCP socket shuts down at
                // once.
                let shut = rustix::net::shutdown(self.to.as_ref(), rustix::net::Shutdown::Write);
                Some(match shut {
                    Ok(()) => Ended::Finished,
                    Err(_) => Ended::Reset,
                })
            }
        }
    }

    fn swallow(&mut self, installed: &Installed) {
        let bytes = self.queued_bytes;
        if bytes > 0 {
            let dead_by = self.dead_by.clone();
            self.hit(dead_by.as_deref().unwrap_or(installed), bytes);
            self.has_hole = true;
            self.queue.clear();
            self.queued_bytes = 0;
        }
    }

    /// Counts bytes that the rule affected, and the connection if it is the first time.
    fn hit(&mut self, installed: &Installed, bytes: usize) {
        installed.tally.hit_bytes(bytes);
        if !self.duty.is_counted {
            self.duty.is_counted = true;
            installed.tally.hit_connection();
        }
    }

    fn take(&mut self, read: io::Result<usize>, buffer: &[u8], installed: &Installed) {
        self.link.note_activity();
        let bytes = match read {
            Ok(0) => {
                self.source_end = Some(SourceEnd::Closed);
                return;
            }
            Err(_) => {
                self.source_end = Some(SourceEnd::Broken);
                return;
            }
            Ok(bytes) => bytes,
        };
        let now = Instant::now();
        let mut due = now;
        let mut is_late = false;
        match installed.behavior {
            Behavior::Rule(Rule::Delay { fixed, jitter, .. }) => {
                let jitter_us = u64::try_from(jitter.as_micros()).unwrap_or(u64::MAX);
                let more = Duration::from_micros(self.duty.dice.up_to(jitter_us));
                due = self.duty.last_due.max(now + fixed + more);
                self.duty.last_due = due;
                is_late = true;
            }
            Behavior::Rule(Rule::LoseLarge) if bytes > SMALL_BYTES_MAX => {
                self.dead_by.get_or_insert(self.rules.borrow().clone());
            }
            Behavior::Rule(Rule::Stall) if self.dead_by.is_none() => self.hit(installed, bytes),
            Behavior::Rule(_) | Behavior::LoseResponse { .. } => {}
        }
        self.queued_bytes += bytes;
        self.queue.push_back(Chunk {
            bytes: buffer[..bytes].to_vec(),
            sent: 0,
            due,
            is_late,
        });
    }

    /// Returns how many bytes may be sent at once.
    fn send_max(&self, installed: &Installed) -> usize {
        match installed.behavior {
            Behavior::Rule(Rule::Bandwidth { bytes_per_second }) => {
                let piece = (bytes_per_second.get() / PIECES_PER_SECOND).max(1);
                usize::try_from(piece).unwrap_or(usize::MAX)
            }
            Behavior::Rule(Rule::CutAfter { bytes }) => {
                let left = bytes.saturating_sub(self.duty.passed_bytes);
                usize::try_from(left).unwrap_or(usize::MAX)
            }
            Behavior::Rule(
                Rule::Pass
                | Rule::Delay { .. }
                | Rule::Stall
                | Rule::Drop
                | Rule::HalfOpen
                | Rule::LoseLarge
                | Rule::Reset,
            )
            | Behavior::LoseResponse { .. } => usize::MAX,
        }
    }

    fn sent(&mut self, bytes: usize, installed: &Installed) {
        let Some(chunk) = self.queue.front_mut() else {
            return;
        };
        chunk.sent += bytes;
        let is_late = chunk.is_late;
        if chunk.sent == chunk.bytes.len() {
            self.queue.pop_front();
        }
        self.queued_bytes -= bytes;
        self.duty.passed_bytes += bytes as u64;
        installed.tally.pass(bytes);
        if self.direction == Direction::ToTarget {
            self.link.note_requested(bytes);
        }
        match installed.behavior {
            Behavior::Rule(Rule::Delay { .. }) if is_late => self.hit(installed, bytes),
            Behavior::Rule(Rule::Bandwidth { bytes_per_second }) => {
                self.slow_down(bytes, bytes_per_second);
                self.hit(installed, bytes);
            }
            Behavior::Rule(_) | Behavior::LoseResponse { .. } => {}
        }
    }

    fn slow_down(&mut self, bytes: usize, bytes_per_second: NonZeroU64) {
        let nanoseconds = bytes as u64 * 1_000_000_000 / bytes_per_second;
        let from = self.duty.ready_at.max(Instant::now());
        self.duty.ready_at = from + Duration::from_nanos(nanoseconds);
    }

    /// Returns when to check again whether the held response is complete.
    fn wake_at(&self) -> Option<Instant> {
        let since = self.duty.held_since?;
        Some((self.link.active_at() + QUIET).min(since + QUIET_WAIT_MAX))
    }

    fn is_answer_complete(&self) -> bool {
        self.wake_at().is_some_and(|at| at <= Instant::now())
    }
}

/// Sends a part of the chunk when it is due. Waits for ever if there is no chunk. It is
/// safe to cancel, because a write either happened or did not.
async fn send(
    to: &mut WriteHalf<'_>,
    chunk: Option<&Chunk>,
    not_before: Instant,
    bytes_max: usize,
) -> io::Result<usize> {
    let Some(chunk) = chunk else {
        return pending().await;
    };
    sleep_until(chunk.due.max(not_before)).await;
    let rest = &chunk.bytes[chunk.sent..];
    to.write(&rest[..rest.len().min(bytes_max)]).await
}
