//! What a schedule has beyond the stored form of release 0.6.0.

use serde::{Deserialize, Serialize};
use vivat_shared::ids::JobId;

use super::outcomes::Outcomes;
use crate::level::Level;

/// How the cron line and the placeholders of a schedule are read. A schedule keeps the syntax with
/// which it was put.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Syntax {
    /// As release 0.6.0 reads them.
    #[default]
    V0_6,
    /// Steps mean what they mean in Kubernetes. `${due}` stays for the shell, `{{due}}` is `{due}`
    /// itself, and a `+` is encoded in the query of a URL.
    V0_7,
}

impl Syntax {
    /// Returns the syntax of a schedule that is put at this level.
    #[must_use]
    pub fn at(level: Level) -> Self {
        if level < Level::V0_7 {
            Self::V0_6
        } else {
            Self::V0_7
        }
    }
}

/// What a schedule has from level 6 on.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct Memory {
    pub(crate) syntax: Syntax,
    pub(crate) outcomes: Outcomes,
    /// The stores that have answered its runs, the latest first.
    pub(crate) stores: Vec<String>,
    /// Why its active run needs a person.
    pub(crate) blocked_by: Option<String>,
    /// The last job that a user has started for no due time. Its failure is no gap.
    pub(crate) trial: Option<JobId>,
}
