//! The list of members, keys and tokens that are revoked. Workers use it to refuse callers without
//! asking a master. A heartbeat's answer includes the list if the worker's version differs.
//!
//! A backup knows nothing of later revocations. So workers keep the list, and bring it along when
//! they register. If the masters were restored since it was signed, they revoke what it names.

use vivat_core::State;
use vivat_core::command::{AdmissionCommand, Command, Reply};
use vivat_identity::sha256;
use vivat_proto::v1;
use vivat_shared::joining::Digest;

use super::Services;
use super::recent::Recent;
use crate::leader::{Leader, LeaderError};
use crate::raft::backup::TERMS_SKIPPED;

/// Keeps the signature from serving any other message.
const PURPOSE: &str = "revocations";

/// The cached list. Building it scans all members.
#[derive(Debug, Default)]
pub(crate) struct ShutOutList(Recent<v1::ShutOut>);

impl Services {
    /// Returns the list, unless the worker already has this version.
    pub(super) fn newer_revocations(&self, version: u64) -> Option<v1::ShutOut> {
        let list = self.shut_out.0.get(|| self.signed_list());
        (list.version != version).then(|| v1::ShutOut::clone(&list))
    }

    /// The version is a hash, so another leader gives the same list the same version.
    fn signed_list(&self) -> v1::ShutOut {
        let mut list = self.raft.read(list);
        if list.members.is_empty() && list.keys.is_empty() && list.tokens.is_empty() {
            return v1::ShutOut::default();
        }
        let hash = self.hash_of(&list).0;
        // Version 0 means that nothing is revoked.
        list.version = hash
            .first_chunk()
            .copied()
            .map_or(0, u64::from_be_bytes)
            .max(1);
        // Workers must get the list even if it cannot be signed.
        let signature = self
            .authority
            .as_ref()
            .and_then(|authority| authority.sign(PURPOSE, &hash).ok());
        list.signature = signature.unwrap_or_default().into();
        list
    }

    /// Revokes what a worker's list names, if a restore has lost that.
    pub(super) async fn recover_revocations(
        &self,
        leader: &Leader,
        list: &v1::ShutOut,
    ) -> Result<(), LeaderError> {
        let commands = self.raft.read(|state| lost_revocations(state, list));
        let keyring = self.raft.environment().transport.keyring();
        if commands.is_empty()
            || !keyring.is_some_and(|keyring| {
                keyring.verify(PURPOSE, &self.hash_of(list).0, &list.signature)
            })
        {
            return Ok(());
        }

        tracing::warn!(
            revocations = commands.len(),
            "revoking again what was revoked after the backup"
        );
        for reply in leader.propose(commands).await? {
            if let Reply::Rejected(rejection) = reply {
                tracing::error!(%rejection, "cannot revoke again; do that by hand");
            }
        }
        Ok(())
    }

    /// Hashes the fields one by one, so that a field of a later release leaves the signature valid.
    fn hash_of(&self, list: &v1::ShutOut) -> Digest {
        let fields = (
            self.cluster.to_string(),
            list.restores,
            list.restore_mark,
            &list.members,
            &list.key_members,
            Vec::from_iter(list.keys.iter().map(|key| &key[..])),
            Vec::from_iter(list.tokens.iter().map(|token| &token[..])),
        );
        sha256(&postcard::to_vec(&fields).expect("texts and bytes can be encoded"))
    }
}

/// Builds the list. It fits into a message, because the state limits the number of revocations.
fn list(state: &State) -> v1::ShutOut {
    let mut list = v1::ShutOut {
        restores: restores(state),
        restore_mark: restore_mark(state),
        ..v1::ShutOut::default()
    };
    for (who, member) in state.admission().members(None) {
        if member.shut_out {
            list.members.push(who.to_string());
        }
        for known in member.keys.iter().filter(|known| known.revoked) {
            list.keys.push(known.key.0.to_vec().into());
            list.key_members.push(who.to_string());
        }
    }
    for (_, token) in state
        .admission()
        .tokens()
        .filter(|(_, token)| token.revoked)
    {
        list.tokens.push(token.secret.0.to_vec().into());
    }
    list
}

/// Each restore skips more terms than all elections use.
fn restores(state: &State) -> u64 {
    state.term() / TERMS_SKIPPED
}

/// A restore skips the ids of datasets up to its time. So even two restores of one backup differ in
/// the last id that they have skipped, until `vivat data prune` forgets it.
fn restore_mark(state: &State) -> u64 {
    let skipped = state.directory().forgotten().last();
    skipped.map_or(0, |ids| ids.end().0)
}

/// Returns the revocations of a list that the state lacks. There are none if the list is from after
/// the last restore: an admin has then taken them back.
fn lost_revocations(state: &State, list: &v1::ShutOut) -> Vec<Command> {
    let mark = restore_mark(state);
    if list.restores == restores(state) && (mark == 0 || mark == list.restore_mark) {
        return Vec::new();
    }
    let admission = state.admission();
    let mut lost = Vec::new();
    for who in list.members.iter().filter_map(|text| text.parse().ok()) {
        if admission.member(&who).is_none_or(|member| !member.shut_out) {
            lost.push(AdmissionCommand::ShutOut {
                who,
                shut_out: true,
            });
        }
    }
    for (who, key) in list.key_members.iter().zip(&list.keys) {
        if let (Ok(who), Ok(key)) = (who.parse(), key[..].try_into().map(Digest))
            && admission
                .member(&who)
                .is_none_or(|member| !member.has_revoked(key))
        {
            lost.push(AdmissionCommand::RevokeKey {
                who,
                key,
                revoked: true,
            });
        }
    }
    for (token, known) in admission.tokens().filter(|(_, known)| !known.revoked) {
        if list
            .tokens
            .iter()
            .any(|secret| secret[..] == known.secret.0)
        {
            lost.push(AdmissionCommand::RevokeToken { token });
        }
    }
    lost.into_iter().map(Command::from).collect()
}
