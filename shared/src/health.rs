//! The health of a worker that is connected, and the signs from which the leader judges it.
//!
//! ```text
//!   healthy --> unhealthy --good checks--> on trial --a task succeeds--> healthy
//!                   ^                          |
//!                   +--------- relapse --------+
//! ```
//!
//! The log has these types, so a new variant needs a new level.

use serde::{Deserialize, Serialize};

/// An attempt without any progress for this long has stalled.
pub const STALLED_AFTER_MS: u64 = 30_000;

/// Tests shorten [`STALLED_AFTER_MS`] and all other times of health by this divisor.
pub const SPEED_SET_BY_TESTS: &str = "VIVAT_HEALTH_SPEED";

/// What is wrong with a worker. A healthy one has no such record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Health {
    /// Which work it still gets.
    pub status: HealthStatus,
    /// The kind of the evidence.
    pub cause: HealthCause,
    /// The evidence, for people: "its disk has not answered for 20 s".
    pub reason: String,
    /// When it got this status, in milliseconds since 1970.
    pub since_ms: u64,
}

/// Which work a worker gets that is not simply healthy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum HealthStatus {
    /// The worker gets work as usual, but somebody should look at it.
    Impaired,
    /// The worker gets no blocks, and only tasks that no other worker can run.
    Unhealthy,
    /// Its checks have been good for a while. It gets one task at a time, until one succeeds.
    OnTrial,
}

impl HealthStatus {
    /// Returns the word in tables, in JSON and on the wire.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Impaired => "impaired",
            Self::Unhealthy => "unhealthy",
            Self::OnTrial => "on-trial",
        }
    }

    /// Returns the status with this word. That of a later release is shown as impaired.
    #[must_use]
    pub fn from_word(word: &str) -> Self {
        [Self::Unhealthy, Self::OnTrial]
            .into_iter()
            .find(|status| status.word() == word)
            .unwrap_or(Self::Impaired)
    }

    /// Returns true if somebody should be told. A worker on trial is getting well by itself.
    #[must_use]
    pub fn needs_attention(self) -> bool {
        self != Self::OnTrial
    }
}

/// The evidence against a worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum HealthCause {
    /// A later release has named it.
    Unknown,
    /// A small write to its directory fails, or takes too long.
    Disk,
    /// An attempt has stalled there, and its task has succeeded elsewhere.
    Stalled,
    /// The worker and others cannot reach each other, or only small messages pass.
    Unreachable,
    /// The worker could not find, read or write what another one could.
    Overruled,
    /// Some of its threads do not stop.
    StuckThreads,
}

impl HealthCause {
    /// All causes that this release knows.
    pub const ALL: [Self; 5] = [
        Self::Disk,
        Self::Stalled,
        Self::Unreachable,
        Self::Overruled,
        Self::StuckThreads,
    ];

    /// Returns the word in JSON, in metrics and on the wire.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Disk => "disk",
            Self::Stalled => "stalled",
            Self::Unreachable => "unreachable",
            Self::Overruled => "overruled",
            Self::StuckThreads => "stuck-threads",
        }
    }

    /// Returns the cause with this word.
    #[must_use]
    pub fn from_word(word: &str) -> Self {
        Self::ALL
            .into_iter()
            .find(|cause| cause.word() == word)
            .unwrap_or(Self::Unknown)
    }

    /// Returns what the worker's operator can do.
    #[must_use]
    pub fn hint(self) -> &'static str {
        match self {
            Self::Unknown => "look at the worker's log",
            Self::Disk => "check the disk of the worker's --dir",
            Self::Stalled => "check the worker's mounts and processes",
            Self::Unreachable => {
                "check the worker's address and firewall, and the MTU of its links"
            }
            Self::Overruled => "check the worker's mounts, keys and installed commands",
            Self::StuckThreads => "check the worker's mounts; only a restart ends such threads",
        }
    }
}

/// For how long a running attempt has made no progress, as its worker reports it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Stillness {
    /// Milliseconds since it last read a byte or a record, or used processor time.
    pub still_ms: u64,
    /// What it waits for, if it knows.
    pub waits_for: Option<Wait>,
    /// True once it has begun something that must not happen twice: a command with side effects,
    /// or the publishing of a result where nothing would stop a late commit.
    pub is_past_recall: bool,
}

/// What an attempt waits for. Its worker is to blame only for its link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wait {
    /// The user's command, which may be silent for as long as it likes.
    Command,
    /// An object store or a web server. This wait has its own limit, like the next two.
    Store,
    /// Another worker.
    Worker,
    /// The leader.
    Leader,
    /// The link between the worker and the leader, which passes heartbeats but not this attempt's
    /// grant or calls. Only the leader can tell that.
    Link,
}

impl Wait {
    /// All waits.
    pub const ALL: [Self; 5] = [
        Self::Command,
        Self::Store,
        Self::Worker,
        Self::Leader,
        Self::Link,
    ];

    /// Returns the word on the wire.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Command => "command",
            Self::Store => "store",
            Self::Worker => "worker",
            Self::Leader => "leader",
            Self::Link => "link",
        }
    }

    /// Returns the wait with this word.
    #[must_use]
    pub fn from_word(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|wait| wait.word() == word)
    }
}

impl Stillness {
    /// Returns true if another worker would do better, as far as anybody knows.
    #[must_use]
    pub fn blames_worker(self) -> bool {
        matches!(self.waits_for, None | Some(Wait::Link))
    }

    /// Says for how long the attempt has been still, and why: "has made no progress for 45 s".
    #[must_use]
    pub fn describe(self) -> String {
        let time = describe_ms(self.still_ms);
        match self.waits_for {
            None => format!("has made no progress for {time}"),
            Some(Wait::Command) => format!("has run a command that has been silent for {time}"),
            Some(Wait::Store) => format!("has waited {time} for a store"),
            Some(Wait::Worker) => format!("has waited {time} for another worker"),
            Some(Wait::Leader) => format!("has waited {time} for the leader"),
            Some(Wait::Link) => {
                format!("has waited {time} for a message between that worker and the leader")
            }
        }
    }
}

const SILENT_STORE_END: &str = " does not answer";

/// Returns the status of an attempt whose requests to a store get no answer.
#[must_use]
pub fn silent_store(store: &str) -> String {
    format!("store {store}{SILENT_STORE_END}")
}

/// Returns the part of a status that comes from [`silent_store`].
#[must_use]
pub fn silent_store_in(status: &str) -> Option<&str> {
    let start = status.find("store ")?;
    let length = status[start..].find(SILENT_STORE_END)? + SILENT_STORE_END.len();
    Some(&status[start..start + length])
}

/// Returns a time in whole seconds, or in minutes if it is long: "45 s", "12 min".
#[must_use]
pub fn describe_ms(ms: u64) -> String {
    match ms / 1_000 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds => format!("{} min", seconds / 60),
    }
}
