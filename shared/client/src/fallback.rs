//! Masters that a client remembers from earlier runs.
//!
//! Their addresses may be outdated, or out of this machine's reach. So they are asked last, and
//! cost nothing while a configured master leads the client to the leader.

/// Masters that a [`crate::LeaderClient`] asks after all others.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Fallback {
    /// Their addresses, each `HOST:PORT`.
    pub masters: Vec<String>,
    /// When they are asked.
    pub condition: FallbackCondition,
}

/// When a client asks the masters of its [`Fallback`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum FallbackCondition {
    /// The other masters know no leader, or don't answer.
    #[default]
    NoLeader,
    /// No configured master answers. A user who names one master then still gets its own view.
    NoAnswer,
}

impl Fallback {
    /// Returns the masters to ask after `tried`. `has_answer` is true if a configured one answered.
    pub(crate) fn after(&self, tried: &[String], has_answer: bool) -> Vec<String> {
        if has_answer && self.condition == FallbackCondition::NoAnswer {
            return Vec::new();
        }
        let untried = self.masters.iter().filter(|master| !tried.contains(master));
        untried.cloned().collect()
    }
}
