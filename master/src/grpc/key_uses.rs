//! Records which keys members use, so that an admin can tell a lost key from the current one.
//!
//! A call never waits for this. Once a second the leader proposes all uses in one command, and the
//! state records each key at most once an hour. Followers drop the uses that they see, because a
//! client that calls a follower soon calls the leader too.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use vivat_core::Level;
use vivat_core::command::AdmissionCommand;
use vivat_shared::caller::{Holder, Principal};
use vivat_shared::identity::Role;
use vivat_shared::joining::Digest;

use crate::leader::Gate;
use crate::raft::Handle;

/// Pause between two proposals.
const PROPOSE_EVERY: Duration = Duration::from_secs(1);
/// Maximum number of uses in one proposal, which must fit a log entry. Further uses are dropped; a
/// later call records them.
const USES_MAX: usize = 500;

type Uses = BTreeSet<(Principal, Digest)>;

/// The uses that are not yet in the log.
#[derive(Debug, Default)]
pub(super) struct KeyUses(Mutex<Uses>);

impl KeyUses {
    /// Records a call, unless the state already has a recent use of its key.
    pub(super) fn note(&self, raft: &Handle, holder: &Holder) {
        match holder.identity.role {
            // Masters get a new key at every start, and can't be revoked.
            Role::Master => return,
            Role::Worker | Role::Client(_) => {}
        }
        let (who, key) = (Principal::from(&holder.identity), holder.key);
        let now_ms = raft.environment().clock.now_ms();
        let is_wanted = raft.read(|state| {
            let admission = state.admission();
            // This call may be the one that makes the caller a member.
            admission.member(&who).is_none() || admission.wants_key_use(&who, key, now_ms)
        });
        if is_wanted {
            let mut uses = self.0.lock();
            if uses.len() < USES_MAX {
                uses.insert((who, key));
            }
        }
    }

    fn take(&self) -> Uses {
        std::mem::take(&mut *self.0.lock())
    }
}

/// Proposes the uses while this master leads. Never returns.
pub(super) async fn run(uses: Arc<KeyUses>, raft: Handle, gate: Gate) {
    loop {
        tokio::time::sleep(PROPOSE_EVERY).await;
        let mut used = uses.take();
        let Ok(leader) = gate.current() else {
            continue;
        };
        let now_ms = raft.environment().clock.now_ms();
        raft.read(|state| {
            let admission = state.admission();
            used.retain(|(who, key)| admission.wants_key_use(who, *key, now_ms));
        });
        if used.is_empty() || raft.level() < Level::V0_2 {
            continue;
        }
        let note = AdmissionCommand::NoteKeys { used };
        if let Err(error) = leader.propose_one(note.into()).await {
            tracing::debug!(error = %error, "uses of keys not recorded");
        }
    }
}

#[cfg(test)]
mod tests {
    use vivat_core::command::Command;
    use vivat_identity::sha256;
    use vivat_shared::identity::NAME_BYTES_MAX;
    use vivat_shared::limits::ENTRY_BYTES_MAX;

    use super::*;

    #[test]
    fn most_uses_fit_an_entry_even_with_the_longest_names() {
        let client = format!("client/{}", "x".repeat(NAME_BYTES_MAX));
        let who: Principal = client.parse().unwrap();
        let keys = (0..USES_MAX).map(|number| sha256(&number.to_be_bytes()));
        let used: Uses = keys.map(|key| (who.clone(), key)).collect();
        assert_eq!(used.len(), USES_MAX);
        let command = Command::from(AdmissionCommand::NoteKeys { used });
        let bytes = postcard::to_vec(&command).unwrap().len();
        assert!(bytes < ENTRY_BYTES_MAX * 9 / 10, "{bytes}");
    }
}
