//! Commands that are proposed together, and who asked for them.

use std::collections::BTreeMap;

use vivat_shared::caller::Caller;
use vivat_shared::identity::Identity;

use super::Command;

/// The commands of one log entry. Commands converted from a list have no caller: they are the
/// cluster's own.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Batch {
    /// The commands, in order.
    pub commands: Vec<Command>,
    /// See [`super::Proposal::callers`].
    pub callers: BTreeMap<u32, Identity>,
}

impl Batch {
    /// Adds commands that a caller asked for.
    pub fn add(&mut self, caller: &Caller, commands: Vec<Command>) {
        if let Caller::Known(identity) = caller {
            let first = self.commands.len();
            let places = (first..first + commands.len()).filter_map(|at| u32::try_from(at).ok());
            self.callers.extend(places.map(|at| (at, identity.clone())));
        }
        self.commands.extend(commands);
    }
}

impl From<Vec<Command>> for Batch {
    fn from(commands: Vec<Command>) -> Self {
        Self {
            commands,
            callers: BTreeMap::new(),
        }
    }
}
