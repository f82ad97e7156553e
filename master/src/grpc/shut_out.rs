//! The list of members and keys that are shut out. Workers use it to refuse callers without asking
//! a master. A heartbeat's answer includes the list if the worker's version differs.

use vivat_core::State;
use vivat_identity::sha256;
use vivat_proto::v1;
use vivat_shared::joining::Digest;

use super::recent::Recent;
use crate::raft::Handle;

/// The cached list. Building it scans all members.
#[derive(Debug, Default)]
pub(crate) struct ShutOutList(Recent<v1::ShutOut>);

impl ShutOutList {
    /// Returns the list, unless the worker already has this version.
    pub(super) fn news(&self, raft: &Handle, version: u64) -> Option<v1::ShutOut> {
        let list = self.0.get(|| raft.read(list));
        (list.version != version).then(|| v1::ShutOut::clone(&list))
    }
}

/// Builds the list. It fits into a message, because the state limits the number of revocations. Its
/// version is a hash, so another leader gives the same list the same version.
fn list(state: &State) -> v1::ShutOut {
    let (mut members, mut keys) = (Vec::new(), Vec::new());
    for (who, member) in state.admission().members(None) {
        if member.shut_out {
            members.push(who.to_string());
        }
        let revoked = member.keys.iter().filter(|known| known.revoked);
        keys.extend(revoked.map(|known| known.key));
    }
    if members.is_empty() && keys.is_empty() {
        return v1::ShutOut::default();
    }
    let texts = members.iter().cloned();
    let texts: Vec<String> = texts.chain(keys.iter().map(Digest::to_string)).collect();
    let hash = sha256(texts.join(",").as_bytes()).0;
    let version = hash.first_chunk().copied().map_or(0, u64::from_be_bytes);
    // Version 0 means that nobody is shut out.
    let version = version.max(1);
    v1::ShutOut {
        version,
        members,
        keys: keys.iter().map(|key| key.0.to_vec().into()).collect(),
    }
}
