//! Ctrl-C, SIGTERM and the end of the terminal (SIGHUP), as one event to await. If SIGHUP was
//! ignored when this process started, it stays ignored, so that `nohup` works.

use std::time::Duration;

use tokio::signal::unix::{Signal, SignalKind, signal};
use vivat_view::failure::Failure;
use vivat_view::quantity::TimeSpan;

/// SIGTERM may reach all processes of a job, and a script then passes its own on, too.
const REPEAT_TIME: Duration = Duration::from_secs(2);

/// Ctrl-C, SIGTERM and SIGHUP. While an `Interrupt` exists, these signals do not end the process.
#[derive(Debug)]
pub struct Interrupt {
    interrupts: Signal,
    terminations: Signal,
    /// `None` if SIGHUP is ignored.
    hangups: Option<Signal>,
}

impl Interrupt {
    /// Starts to handle the signals.
    ///
    /// # Errors
    ///
    /// If the operating system refuses.
    pub fn new() -> Result<Self, Failure> {
        let take = |kind| {
            signal(kind).map_err(|error| Failure::failed(format!("cannot take signals: {error}")))
        };
        Ok(Self {
            interrupts: take(SignalKind::interrupt())?,
            terminations: take(SignalKind::terminate())?,
            hangups: if is_hangup_ignored() {
                None
            } else {
                Some(take(SignalKind::hangup())?)
            },
        })
    }

    /// Waits for the next signal. Cancel-safe.
    pub async fn wait(&mut self) {
        tokio::select! {
            _ = self.interrupts.recv() => {}
            () = ending(&mut self.terminations, &mut self.hangups) => {}
        }
    }

    /// Like [`Self::wait`], just after a first signal. A SIGTERM that follows at once is the same.
    pub async fn wait_for_second(&mut self) {
        let repeats = async { while self.terminations.recv().await.is_some() {} };
        tokio::select! {
            _ = self.interrupts.recv() => return,
            _ = tokio::time::timeout(REPEAT_TIME, repeats) => {}
        }
        self.wait().await;
    }

    /// Waits for a signal other than Ctrl-C. Cancel-safe.
    pub async fn ending(&mut self) {
        ending(&mut self.terminations, &mut self.hangups).await;
    }
}

async fn ending(terminations: &mut Signal, hangups: &mut Option<Signal>) {
    let hangup = async {
        match hangups {
            Some(hangups) => hangups.recv().await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        _ = terminations.recv() => {}
        _ = hangup => {}
    }
}

/// Returns true if SIGHUP is ignored, or if that is unknown. In both cases it is left alone.
fn is_hangup_ignored() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| {
        let mask = line.strip_prefix("SigIgn:")?.trim();
        u64::from_str_radix(mask, 16).ok()
    });
    // Bit 0 is signal 1, which is SIGHUP.
    ignored.is_none_or(|mask| mask & 1 != 0)
}

/// Waits for something that goes on without this process. Returns the limit if it has passed, and
/// fails with the hint at an interrupt.
pub async fn wait_within<T>(
    limit: Option<TimeSpan>,
    what: &str,
    hint: &str,
    work: impl Future<Output = T>,
) -> Result<Result<T, TimeSpan>, Failure> {
    let (limit, mut interrupt) = (limit.unwrap_or(TimeSpan(Duration::MAX)), Interrupt::new()?);
    tokio::select! {
        ended = tokio::time::timeout(limit.0, work) => Ok(ended.map_err(|_| limit)),
        () = interrupt.wait() => {
            Err(Failure::interrupted(format!("no longer waiting for {what}")).hint(hint))
        }
    }
}
