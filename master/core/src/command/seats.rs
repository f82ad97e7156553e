//! Commands about the masters' seats, and the one that starts a restored backup.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use vivat_shared::ids::{NodeId, Seat};

use super::Command;

/// A change to the set of masters that the cluster should have.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SeatCommand {
    /// Sets the planned change of a seat. Refused unless the present plan is `before`. Repeating
    /// the command does nothing.
    Want {
        /// The seat.
        seat: Seat,
        /// The plan that the caller saw; `None` if there was none.
        before: Option<SeatChange>,
        /// The new plan; `None` to keep the seat as it is.
        after: Option<SeatChange>,
    },
    /// [`Self::Restore`], as it was up to release 0.7.0: it skips a fixed count of ids.
    BeginAnew,
    /// The first command after a backup was restored. What happened after the backup is lost:
    /// workers must register again, and ids that may have been used since are skipped.
    Restore {
        /// The time of the restore, in milliseconds since 1970.
        time_ms: u64,
    },
}

impl From<SeatCommand> for Command {
    fn from(command: SeatCommand) -> Self {
        Self::Seat(command)
    }
}

/// The planned change of a seat. It stays in the log until Raft's membership matches, so a
/// new leader continues where the previous one stopped.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeatChange {
    /// Members that have the seat now and must leave.
    pub retires: BTreeSet<NodeId>,
    /// The master that takes the seat; `None` if none does. If `retires` is empty too, a
    /// replacement was cancelled.
    pub joins: Option<Joining>,
}

impl SeatChange {
    /// Returns true if this is what remains of a cancelled replacement.
    #[must_use]
    pub fn is_cancelled(&self) -> bool {
        self.joins.is_none() && self.retires.is_empty()
    }
}

/// A master that is to join.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Joining {
    /// `HOST:PORT` of its Raft listener.
    pub raft_address: String,
    /// The node id that the master generated when it started with an empty disk. If it loses that
    /// disk, it generates another id, and the old id never gets a vote.
    pub node_id: Option<NodeId>,
}
