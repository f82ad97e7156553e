//! Commands about who may join and whose calls are refused.
//!
//! If the reply to a join request is lost, the process can repeat the request with the same key. It
//! gets the same answer, even if the token is used up by then.

use std::collections::BTreeSet;

use vivat_shared::caller::{Principal, Sort};
use vivat_shared::identity::{Identity, Name, Role};
use vivat_shared::joining::{Digest, JoinRefusal, TokenId};

use super::{Context, replace_lost, schedules};
use crate::command::{AdmissionCommand, JoinProof, Party, Rejection, Reply};
use crate::level::Level;
use crate::limits::{
    INVITED_MAX, MEMBERS_MAX, REVOCATIONS_MAX, REVOKED_KEYS_MAX, TOKEN_TTL_MAX_MS, TOKEN_USES_MAX,
    TOKENS_MAX,
};
use crate::state::{State, Token};

pub(super) fn apply(
    context: &mut Context<'_>,
    command: &AdmissionCommand,
) -> Result<Reply, Rejection> {
    match command {
        AdmissionCommand::CreateToken {
            secret,
            role,
            name,
            uses,
            ttl_ms,
        } => {
            let token = Token {
                secret: *secret,
                role: *role,
                name: name.clone(),
                uses_left: *uses,
                expires_age_ms: context.state.age_ms.saturating_add(*ttl_ms),
                created_at_ms: context.state.now_ms,
                revoked: false,
            };
            create_token(context, token, *ttl_ms)
        }
        AdmissionCommand::RevokeToken { token } => {
            let known = context.state.admission.token_mut(*token);
            let known = known.ok_or(Rejection::UnknownToken(*token))?;
            known.revoked = true;
            Ok(Reply::Done)
        }
        AdmissionCommand::SetParty { party } => set_party(context, party.as_ref()),
        AdmissionCommand::Join {
            shown,
            identity,
            key,
        } => join(context, *shown, identity, *key),
        AdmissionCommand::ShutOut { who, shut_out } => judge(context, who, *shut_out),
        AdmissionCommand::RevokeKey { who, key, revoked } => {
            revoke_key(context, who, *key, *revoked)
        }
        AdmissionCommand::NoteKeys { used } => note_keys(context, used),
        AdmissionCommand::FreeName { name } => free_name(context, name),
        AdmissionCommand::ReplaceLost {
            name,
            key,
            after_ms,
        } => replace_lost::apply(context, name, *key, *after_ms),
    }
}

fn limit(limit: String) -> Rejection {
    Rejection::Limit { limit }
}

fn create_token(context: &mut Context<'_>, token: Token, ttl_ms: u64) -> Result<Reply, Rejection> {
    let state = &mut *context.state;
    if let Some(known) = state.admission.token_of(token.secret) {
        return Ok(Reply::Token(known));
    }
    if token.uses_left == 0 || token.uses_left > TOKEN_USES_MAX {
        return Err(limit(format!("1 to {TOKEN_USES_MAX} uses of a token")));
    }
    if ttl_ms == 0 || ttl_ms > TOKEN_TTL_MAX_MS {
        return Err(limit(format!("1 to {TOKEN_TTL_MAX_MS} ms of a token")));
    }
    let age_ms = state.age_ms;
    let created = state.admission.add_token(token, age_ms);
    let created = created.ok_or_else(|| limit(format!("{TOKENS_MAX} tokens that can be used")))?;
    Ok(Reply::Token(created))
}

fn set_party(context: &mut Context<'_>, party: Option<&Party>) -> Result<Reply, Rejection> {
    if party.is_some_and(|party| party.invited.len() > INVITED_MAX) {
        return Err(limit(format!("{INVITED_MAX} invited names")));
    }
    context.state.admission.set_party(party.cloned());
    Ok(Reply::Done)
}

fn join(
    context: &mut Context<'_>,
    shown: JoinProof,
    identity: &Identity,
    key: Digest,
) -> Result<Reply, Rejection> {
    let state = &mut *context.state;
    let is_again = state
        .admission
        .judge_joining(state.age_ms, shown, identity, key)
        .map_err(Rejection::NotAdmitted)?;
    let with = shown.token();
    admit(state, identity, key, with)?;
    if let Some(token) = with.filter(|_| !is_again)
        && let Some(token) = state.admission.token_mut(token)
    {
        token.uses_left = token.uses_left.saturating_sub(1);
    }
    // A client may have joined anew with fewer rights.
    if Sort::from(identity.role) == Sort::Client {
        schedules::pause_revoked(context);
    }
    Ok(Reply::Done)
}

/// Records who joined, and with which key and token.
pub(super) fn admit(
    state: &mut State,
    identity: &Identity,
    key: Digest,
    token: Option<TokenId>,
) -> Result<(), Rejection> {
    let now_ms = state.now_ms;
    let lists_keys = state.level >= Level::V0_2 && identity.role != Role::Master;
    let member = (state.admission).member_mut(&Principal::from(identity), now_ms);
    let member = member.ok_or_else(|| limit(format!("{MEMBERS_MAX} members")))?;
    member.role = Some(identity.role);
    member.key = Some(key);
    member.token = token;
    if lists_keys {
        member.list_key(key, now_ms);
    }
    Ok(())
}

/// Frees the name of a worker that joined and never registered, or that was forgotten since.
fn free_name(context: &mut Context<'_>, name: &Name) -> Result<Reply, Rejection> {
    let state = &mut *context.state;
    let holder = state
        .workers()
        .find(|worker| worker.name.as_ref() == Some(name));
    if let Some(holder) = holder {
        let problem = format!("{name} is the name of {}: remove that worker", holder.id);
        return Err(Rejection::NotAllowed { problem });
    }
    let who = Principal {
        sort: Sort::Worker,
        name: name.clone(),
    };
    let known = state.admission.member(&who);
    if known.is_some_and(|known| known.shut_out) {
        return Err(Rejection::NotAdmitted(JoinRefusal::ShutOut));
    }
    if known.is_some_and(|known| known.revoked_keys() > 0) {
        let problem = format!(
            "a key of {who} was revoked, so its name stays taken: create a token for that name"
        );
        return Err(Rejection::NotAllowed { problem });
    }
    state.admission.forget(&who);
    Ok(Reply::Done)
}

fn judge(context: &mut Context<'_>, who: &Principal, shut_out: bool) -> Result<Reply, Rejection> {
    check_no_master(who)?;
    let known = context.state.admission.member(who);
    if shut_out && known.is_none_or(|known| !known.shut_out) {
        check_revocations(context.state, 1)?;
    }
    let now_ms = context.state.now_ms;
    let member = context.state.admission.member_mut(who, now_ms);
    let member = member.ok_or_else(|| limit(format!("{MEMBERS_MAX} members")))?;
    member.shut_out = shut_out;
    schedules::pause_revoked(context);
    Ok(Reply::Done)
}

fn check_no_master(who: &Principal) -> Result<(), Rejection> {
    if who.sort == Sort::Master {
        let problem = format!(
            "{who} has the key of the cluster's authority, and cannot be shut out by a word: \
             take it out of the cluster and give the cluster another authority"
        );
        return Err(Rejection::NotAllowed { problem });
    }
    Ok(())
}

/// Refuses more revocations if workers could no longer get all of them in one message. That message
/// is part of the reply to heartbeats, so an oversized one would break them.
pub(super) fn check_revocations(state: &State, more: usize) -> Result<(), Rejection> {
    let is_bounded = state.level >= Level::V0_2;
    if !is_bounded || state.admission.revocations() + more <= REVOCATIONS_MAX {
        return Ok(());
    }
    Err(limit(format!(
        "{REVOCATIONS_MAX} revoked members and keys: take some back that can do no harm, with \
         `vivat cluster identity allow`"
    )))
}

fn revoke_key(
    context: &mut Context<'_>,
    who: &Principal,
    key: Digest,
    revoked: bool,
) -> Result<Reply, Rejection> {
    check_no_master(who)?;
    context.check_level(Level::V0_2)?;
    let state = &mut *context.state;
    let known = state.admission.member(who);
    if revoked && known.is_none_or(|known| !known.has_revoked(key)) {
        check_revocations(state, 1)?;
    }
    let now_ms = state.now_ms;
    let member = state.admission.member_mut(who, now_ms);
    let member = member.ok_or_else(|| limit(format!("{MEMBERS_MAX} members")))?;
    if revoked && !member.has_revoked(key) && member.revoked_keys() >= REVOKED_KEYS_MAX {
        let limit = format!("{REVOKED_KEYS_MAX} revoked keys of {who}: revoke {who} as a whole");
        return Err(Rejection::Limit { limit });
    }
    member.list_key(key, now_ms).revoked = revoked;
    Ok(Reply::Done)
}

fn note_keys(
    context: &mut Context<'_>,
    used: &BTreeSet<(Principal, Digest)>,
) -> Result<Reply, Rejection> {
    let state = &mut *context.state;
    if state.level >= Level::V0_2 {
        for (who, key) in used {
            state.admission.note_key(who, *key, state.now_ms);
        }
    }
    Ok(Reply::Done)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::command::Proposal;

    fn revoke(state: &mut State, who: &str) -> Option<Reply> {
        let revoke = AdmissionCommand::ShutOut {
            who: who.parse().unwrap(),
            shut_out: true,
        };
        let proposal = Proposal {
            proposed_at_ms: 1,
            term: 0,
            age_ms: 1,
            commands: vec![revoke.into()],
            callers: BTreeMap::new(),
        };
        let index = state.applied_index() + 1;
        crate::apply(state, index, &proposal).replies.pop()
    }

    #[test]
    fn revocations_are_refused_once_workers_could_not_get_one_more() {
        let mut state = State::new();
        for number in 1..REVOCATIONS_MAX {
            let who = format!("worker/w{number}").parse().unwrap();
            state.admission.member_mut(&who, 0).unwrap().shut_out = true;
        }
        state.level = Level::V0_2;
        assert_eq!(revoke(&mut state, "client/last"), Some(Reply::Done));
        let refused = revoke(&mut state, "client/more");
        let is_refused = matches!(refused, Some(Reply::Rejected(Rejection::Limit { .. })));
        assert!(is_refused, "{refused:?}");
        let more = "client/more".parse().unwrap();
        assert_eq!(state.admission.member(&more), None);
        let again = revoke(&mut state, "client/last");
        assert_eq!(again, Some(Reply::Done), "it is revoked already");
        state.level = Level::default();
        let allowed = revoke(&mut state, "client/more");
        assert_eq!(allowed, Some(Reply::Done), "0.1.0 had no limit");
    }
}
