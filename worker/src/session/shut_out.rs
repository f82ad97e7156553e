//! The list of revoked identities and keys, as last received from the leader. A revoked certificate
//! stays valid for up to a day, so the worker checks callers against this list.
//!
//! The worker also keeps the list in its directory, and shows it when it registers. So masters that
//! were restored from a backup learn of later revocations.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::RwLock;
use tonic::Status;
use vivat_proto::v1;
use vivat_shared::caller::{Holder, Principal};
use vivat_shared::joining::Digest;

use crate::dir::WorkerDir;

/// The list. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct ShutOut(Arc<RwLock<List>>);

#[derive(Debug, Default)]
struct List {
    /// The list as the leader has signed it.
    told: v1::ShutOut,
    members: BTreeSet<Principal>,
    keys: BTreeSet<Digest>,
}

impl ShutOut {
    /// Returns the version of the list, for heartbeats.
    pub(crate) fn version(&self) -> u64 {
        self.0.read().told.version
    }

    /// Returns the list for a registration, unless it is empty.
    pub(crate) fn signed(&self) -> Option<v1::ShutOut> {
        let list = self.0.read();
        (list.told.version != 0).then(|| list.told.clone())
    }

    /// Reads the list that an earlier process has saved. Without it the worker still runs, and gets
    /// the list with its first heartbeat.
    pub(crate) fn load(dir: &WorkerDir) -> Self {
        let shut_out = Self::default();
        match dir.revocations() {
            Ok(Some(saved)) => shut_out.replace(saved),
            Ok(None) => {}
            Err(error) => tracing::warn!(%error, "cannot read the list of revoked identities"),
        }
        shut_out
    }

    /// Writes the current list to the directory. Blocks.
    pub(crate) fn save(&self, dir: &WorkerDir) {
        match dir.save_revocations(|| self.0.read().told.clone()) {
            Ok(saved) => {
                let (members, keys) = (saved.members.len(), saved.keys.len());
                tracing::info!(members, keys, "saved revoked identities");
            }
            Err(error) => tracing::warn!(%error, "cannot save the list of revoked identities"),
        }
    }

    /// Replaces the list with the one from the leader.
    pub(crate) fn replace(&self, told: v1::ShutOut) {
        // A name that does not parse cannot be in a certificate either.
        let members = told.members.iter().filter_map(|text| text.parse().ok());
        let keys = told
            .keys
            .iter()
            .filter_map(|key| <[u8; 32]>::try_from(&key[..]).ok());
        let keys = keys.map(Digest);
        let list = List {
            members: members.collect(),
            keys: keys.collect(),
            told,
        };
        *self.0.write() = list;
    }

    /// Checks whether the caller or its key has been revoked.
    ///
    /// # Errors
    ///
    /// Returns `PERMISSION_DENIED` if it has.
    pub(crate) fn check(&self, caller: Option<&Holder>) -> Result<(), Status> {
        let list = self.0.read();
        let is_empty = list.members.is_empty() && list.keys.is_empty();
        let Some(holder) = caller.filter(|_| !is_empty) else {
            return Ok(());
        };
        let who = Principal::from(&holder.identity);
        let problem = if list.members.contains(&who) {
            format!("{who} was revoked")
        } else if list.keys.contains(&holder.key) {
            format!("this key of {who} was revoked")
        } else {
            return Ok(());
        };
        Err(Status::permission_denied(problem))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn holder((identity, key): (&str, u8)) -> Holder {
        Holder {
            identity: identity.parse().unwrap(),
            key: Digest([key; 32]),
        }
    }

    #[test]
    fn revoked_key_is_refused_and_another_key_of_its_owner_is_not() {
        let shut_out = ShutOut::default();
        let [lost, new] = [("client/submit/ann", 1), ("client/submit/ann", 2)].map(holder);
        shut_out.replace(v1::ShutOut {
            version: 8,
            keys: vec![lost.key.0.to_vec().into()],
            ..v1::ShutOut::default()
        });
        assert!(shut_out.check(Some(&lost)).is_err());
        assert!(shut_out.check(Some(&new)).is_ok());
    }

    #[test]
    fn who_is_shut_out_is_refused_until_the_leader_says_otherwise() {
        let shut_out = ShutOut::default();
        let [attic, cellar] = [("worker/attic", 1), ("worker/cellar", 2)].map(holder);
        assert!(shut_out.check(Some(&attic)).is_ok());
        shut_out.replace(v1::ShutOut {
            version: 7,
            members: vec!["worker/attic".to_owned()],
            ..v1::ShutOut::default()
        });
        assert_eq!(shut_out.version(), 7);
        assert!(shut_out.check(Some(&attic)).is_err());
        assert!(shut_out.check(Some(&cellar)).is_ok());
        shut_out.replace(v1::ShutOut::default());
        assert!(shut_out.check(Some(&attic)).is_ok());
    }
}
