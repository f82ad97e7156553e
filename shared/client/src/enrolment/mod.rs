//! Joins a cluster, and manages its tokens and members. Callers see only domain types.

mod join;
mod renew;

use std::time::Duration;

use serde::Serialize;
use vivat_identity::Secret;
use vivat_identity::party::PasswordKey;
use vivat_proto::v1;
use vivat_shared::caller::Principal;
use vivat_shared::identity::{Name, Role};
use vivat_shared::joining::{Digest, TokenId};

use crate::error::ClientError;
use crate::json;
use crate::leader::LeaderClient;
use crate::services::Enrolment;

pub use join::{JoinError, Joined, join_by_password, join_by_token};
pub use renew::{keep_renewed, keep_renewed_through, renew};

pub use crate::services::enrolment_service;

/// Number of members in one page.
const MEMBERS_LISTED: u32 = 500;

/// The settings of a new token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewToken {
    /// The role that it grants.
    pub role: Role,
    /// The only name that may join, or `None` for any.
    pub name: Option<Name>,
    /// How many times it can be used.
    pub uses: u32,
    /// How long it is valid.
    pub ttl: Duration,
}

/// A token as the leader describes it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct TokenView {
    /// The token's id.
    #[serde(rename = "token_id", serialize_with = "json::text")]
    pub token: TokenId,
    /// The role that it grants: `worker`, `client/submit`.
    pub role: String,
    /// The only name that may join; empty for any.
    #[serde(serialize_with = "json::unless_empty")]
    pub name: String,
    /// How many uses are left.
    pub uses_left: u32,
    /// How long it is valid.
    #[serde(rename = "lasts_ms", serialize_with = "json::millis")]
    pub lasts: Duration,
    /// When it was created, in milliseconds since 1970.
    #[serde(rename = "created_at", serialize_with = "json::time")]
    pub created_at_ms: u64,
    /// `usable`, or why it can't be used.
    pub state: String,
}

/// A member of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct MemberView {
    /// `worker/attic`, `client/alice`.
    pub member: String,
    /// The role: `worker`, `client/submit`; empty if the member hasn't connected yet.
    #[serde(serialize_with = "json::unless_empty")]
    pub role: String,
    /// When it became known, in milliseconds since 1970.
    #[serde(rename = "since", serialize_with = "json::time")]
    pub since_ms: u64,
    /// The token that it joined with.
    #[serde(rename = "token_id", serialize_with = "json::some_text")]
    pub token: Option<TokenId>,
    /// Whether its requests are refused.
    #[serde(rename = "revoked")]
    pub shut_out: bool,
    /// Its keys. Leaders of release 0.1.0 send none.
    pub keys: Vec<KeyView>,
}

/// A key of a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct KeyView {
    /// SHA-256 of the public key.
    #[serde(serialize_with = "json::text")]
    pub key: Digest,
    /// When the member joined with it or was first seen using it, in milliseconds since 1970.
    #[serde(rename = "since", serialize_with = "json::time")]
    pub since_ms: u64,
    /// When it was last used. The recorded time may lag by up to an hour. `None` if it wasn't used
    /// after `since_ms`.
    #[serde(rename = "last_used", serialize_with = "json::some_time")]
    pub used_ms: Option<u64>,
    /// Whether requests with it are refused.
    pub revoked: bool,
}

fn key_view(known: v1::MemberKey) -> Option<KeyView> {
    Some(KeyView {
        key: digest(&known.key)?,
        since_ms: known.since_ms,
        used_ms: (known.used_ms > 0).then_some(known.used_ms),
        revoked: known.revoked,
    })
}

fn digest(bytes: &[u8]) -> Option<Digest> {
    <[u8; 32]>::try_from(bytes).ok().map(Digest)
}

impl LeaderClient {
    /// Creates a token for this secret. The same secret always gives the same token, so a try whose
    /// answer was lost doesn't create a second one.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. The leader may refuse with `Limit`.
    pub async fn create_token(
        &self,
        secret: &Secret,
        token: &NewToken,
    ) -> Result<TokenId, ClientError> {
        let request = v1::CreateTokenRequest {
            secret_hash: secret.digest().0.to_vec().into(),
            role: token.role.to_string(),
            name: token
                .name
                .as_ref()
                .map_or_else(String::new, Name::to_string),
            uses: token.uses,
            ttl_ms: u64::try_from(token.ttl.as_millis()).unwrap_or(u64::MAX),
        };
        let answer = self.ask(Enrolment::create_token, request).await?;
        Ok(TokenId(answer.token))
    }

    /// Returns the tokens, oldest first.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`].
    pub async fn list_tokens(&self) -> Result<Vec<TokenView>, ClientError> {
        let message = v1::ListTokensRequest {};
        let answer = self.ask(Enrolment::list_tokens, message).await?;
        let view = |token: v1::Token| TokenView {
            token: TokenId(token.token),
            role: token.role,
            name: token.name,
            uses_left: token.uses_left,
            lasts: Duration::from_millis(token.lasts_ms),
            created_at_ms: token.created_at_ms,
            state: token.state,
        };
        Ok(answer.tokens.into_iter().map(view).collect())
    }

    /// Revokes a token. Members that joined with it stay.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. Refused with `NOT_FOUND` if there is no such token.
    pub async fn revoke_token(&self, token: TokenId) -> Result<(), ClientError> {
        let message = v1::RevokeTokenRequest { token: token.0 };
        self.ask(Enrolment::revoke_token, message).await?;
        Ok(())
    }

    /// Allows joining by password. `key` is derived from that password. If `invited` isn't empty,
    /// only these names may join.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`].
    pub async fn set_party(
        &self,
        salt: &[u8; 16],
        key: &PasswordKey,
        invited: &[Name],
    ) -> Result<(), ClientError> {
        let party = v1::Party {
            salt: salt.to_vec().into(),
            verifier: key.0.to_vec().into(),
            invited: invited.iter().map(Name::to_string).collect(),
        };
        self.change_party(Some(party)).await
    }

    /// Ends joining by password. Members that have joined stay.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`].
    pub async fn clear_party(&self) -> Result<(), ClientError> {
        self.change_party(None).await
    }

    async fn change_party(&self, party: Option<v1::Party>) -> Result<(), ClientError> {
        let request = v1::SetPartyRequest { party };
        self.ask(Enrolment::set_party, request).await?;
        Ok(())
    }

    /// Returns the invited names, or `None` if joining by password is disabled.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`].
    pub async fn party(&self) -> Result<Option<Vec<String>>, ClientError> {
        let message = v1::GetPartyRequest {};
        let answer = self.ask(Enrolment::get_party, message).await?;
        Ok(answer.exists.then_some(answer.invited))
    }

    /// Refuses all requests of a member from now on, or accepts them again.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. The leader may refuse with `NotAllowed`.
    pub async fn shut_out(&self, who: &Principal, shut_out: bool) -> Result<(), ClientError> {
        let request = v1::ShutOutMemberRequest {
            member: who.to_string(),
            shut_out,
        };
        self.ask(Enrolment::shut_out_member, request).await?;
        Ok(())
    }

    /// Refuses all requests that are made with one key of a member, or accepts them again. The
    /// member's other keys stay valid.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. The leader may refuse with `NotAllowed` or `Limit`, or
    /// because a master is too old.
    pub async fn revoke_key(
        &self,
        who: &Principal,
        key: Digest,
        revoked: bool,
    ) -> Result<(), ClientError> {
        let request = v1::RevokeKeyRequest {
            member: who.to_string(),
            key: key.0.to_vec().into(),
            revoked,
        };
        self.ask(Enrolment::revoke_key, request)
            .await
            .map_err(|error| error.or_too_old("cannot revoke a single key"))?;
        Ok(())
    }

    /// Returns every member that has joined or has made a change.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`].
    pub async fn list_members(&self) -> Result<Vec<MemberView>, ClientError> {
        let mut all: Vec<MemberView> = Vec::new();
        loop {
            let after = all.last().map(|last| last.member.clone());
            let request = v1::ListMembersRequest {
                after: after.unwrap_or_default(),
                limit: MEMBERS_LISTED,
            };
            let answer = self.ask(Enrolment::list_members, request).await?;
            let ends = !answer.more || answer.members.is_empty();
            all.extend(answer.members.into_iter().map(|member| MemberView {
                member: member.member,
                role: member.role,
                since_ms: member.since_ms,
                token: (member.token > 0).then_some(TokenId(member.token)),
                shut_out: member.shut_out,
                keys: member.keys.into_iter().filter_map(key_view).collect(),
            }));
            if ends {
                return Ok(all);
            }
        }
    }
}
