//! `ReplaceLost`: gives a lost worker's name to a worker with a different key. The same entry
//! revokes the lost worker's keys, so the two can never use the name at the same time.

use std::collections::BTreeSet;

use vivat_shared::caller::Principal;
use vivat_shared::identity::{Identity, Name, Role};
use vivat_shared::ids::WorkerId;
use vivat_shared::joining::{Digest, JoinRefusal};

use super::admission::{admit, check_revocations};
use super::{Context, remove_worker};
use crate::command::{JoinProof, Rejection, Reply};
use crate::level::Level;
use crate::limits::{KEY_USE_MS, REVOKED_KEYS_MAX};
use crate::state::{MemberKey, State, Worker};

pub(super) fn apply(
    context: &mut Context<'_>,
    name: &Name,
    key: Digest,
    after_ms: u64,
) -> Result<Reply, Rejection> {
    context.check_level(Level::V0_2)?;
    let identity = Identity {
        role: Role::Worker,
        name: name.clone(),
    };
    let state = &mut *context.state;
    let judged = (state.admission).judge_joining(state.age_ms, JoinProof::Password, &identity, key);
    match judged {
        // The name is free by now, or the worker asks again because it lost the answer.
        Ok(_) => admit(state, &identity, key, None)?,
        Err(JoinRefusal::NameTaken) if is_abandoned(state, &identity, after_ms) => {
            revoke_others(state, &Principal::from(&identity), key)?;
            let lost: Vec<WorkerId> = holders(state, name).map(|worker| worker.id).collect();
            for worker in lost {
                // A worker with the only copy of a block stays listed as lost: its disk may return.
                let _has_only_copies = remove_worker::apply(context, worker, false);
            }
            admit(context.state, &identity, key, None)?;
        }
        Err(refusal) => return Err(Rejection::NotAdmitted(refusal)),
    }
    Ok(Reply::Done)
}

/// Returns the workers that registered under a name. There may be several, because a worker that
/// loses its directory gets a new id.
fn holders<'a>(state: &'a State, name: &'a Name) -> impl Iterator<Item = &'a Worker> {
    let workers = state.workers();
    workers.filter(move |worker| worker.name.as_ref() == Some(name))
}

/// Returns true if a worker's name has been unused for `after_ms` and its key can be revoked.
fn is_abandoned(state: &State, identity: &Identity, after_ms: u64) -> bool {
    let was_lost = |worker: &Worker| {
        let lost_ms = worker.lost_age_ms();
        lost_ms.is_some_and(|lost_ms| state.age_ms.saturating_sub(lost_ms) >= after_ms)
    };
    // A worker that has just joined has not registered yet. Its only sign of life is then the last
    // use of its keys, which may be recorded up to `KEY_USE_MS` too early.
    let has_registered = holders(state, &identity.name).next().is_some();
    let margin_ms = if has_registered { 0 } else { KEY_USE_MS };
    let member = state.admission.member(&Principal::from(identity));
    let unused = member.is_some_and(|member| {
        // A key that the cluster never saw cannot be revoked, so its holder could come back.
        let has_known_key = member.key.is_some() || !member.keys.is_empty();
        let seen = member.keys.iter().map(MemberKey::last_seen_ms);
        let seen_ms = seen.fold(member.since_ms, u64::max);
        let unused_ms = state.now_ms.saturating_sub(seen_ms);
        has_known_key && unused_ms >= after_ms.saturating_add(margin_ms)
    });
    unused && holders(state, &identity.name).all(was_lost)
}

/// Revokes all keys of a member but one.
fn revoke_others(state: &mut State, who: &Principal, kept: Digest) -> Result<(), Rejection> {
    let Some(member) = state.admission.member(who) else {
        return Ok(());
    };
    let known = member.keys.iter().map(|known| known.key).chain(member.key);
    let others = known.filter(|key| *key != kept && !member.has_revoked(*key));
    let others: BTreeSet<Digest> = others.collect();
    if member.revoked_keys() + others.len() > REVOKED_KEYS_MAX {
        let limit = format!(
            "{REVOKED_KEYS_MAX} revoked keys of {who}: let it join with a token for that name"
        );
        return Err(Rejection::Limit { limit });
    }
    check_revocations(state, others.len())?;
    let now_ms = state.now_ms;
    if let Some(member) = state.admission.member_mut(who, now_ms) {
        for key in others {
            member.list_key(key, now_ms).revoked = true;
        }
    }
    Ok(())
}
