//! The tokens with which others can join, the members, and who was shut out.
//!
//! Everybody who joined or changed something stays a member, so nobody else gets their name. A
//! worker's name becomes free when the worker is forgotten: long after its certificate has expired,
//! when an admin removes it, or when it leaves.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use vivat_shared::caller::{Principal, Sort};
use vivat_shared::identity::{Access, Identity, Name, Role};
use vivat_shared::joining::{Digest, JoinRefusal, TokenId};

use super::credit::Credit;
use super::member_keys::MemberKey;
use crate::command::{JoinProof, Party};
use crate::limits::{MEMBER_KEYS_MAX, MEMBERS_MAX, TOKENS_MAX};

/// A token with which others can join.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// SHA-256 of its secret.
    pub secret: Digest,
    /// The role of those who join with it.
    pub role: Role,
    /// The only name that may join with it.
    pub name: Option<Name>,
    /// How often it can still be used.
    pub uses_left: u32,
    /// The cluster's age at which it expires.
    pub expires_age_ms: u64,
    /// When it was made, in milliseconds since 1970.
    pub created_at_ms: u64,
    /// Whether it was revoked.
    pub revoked: bool,
}

impl Token {
    /// Returns why the token is unusable when the cluster's age is `age_ms`; `None` if it is valid.
    #[must_use]
    pub fn is_over(&self, age_ms: u64) -> Option<JoinRefusal> {
        if self.revoked {
            Some(JoinRefusal::Revoked)
        } else if age_ms >= self.expires_age_ms {
            Some(JoinRefusal::Expired)
        } else if self.uses_left == 0 {
            Some(JoinRefusal::UsedUp)
        } else {
            None
        }
    }

    fn admits(&self, age_ms: u64, identity: &Identity, is_again: bool) -> Result<(), JoinRefusal> {
        match self.is_over(age_ms) {
            Some(JoinRefusal::UsedUp) if is_again => {}
            Some(over) => return Err(over),
            None => {}
        }
        let is_its = self.name.as_ref().is_none_or(|name| *name == identity.name);
        if self.role == identity.role && is_its {
            return Ok(());
        }
        Err(JoinRefusal::ForAnother)
    }
}

/// A user, worker or master that joined or changed something.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The role that the member joined with. Certificates that give it more rights are outdated and
    /// refused. For a member that never joined, this is its role at its last change, or `None` if
    /// it has changed nothing.
    pub role: Option<Role>,
    /// SHA-256 of its public key; `None` if it never joined.
    pub key: Option<Digest>,
    /// The token that it joined with.
    pub token: Option<TokenId>,
    /// When it joined or first changed something, in milliseconds since 1970.
    pub since_ms: u64,
    /// Whether its calls are refused.
    pub shut_out: bool,
    /// The keys that it joined with or used, as far as they are remembered. The derived encoding is
    /// snapshot format 8. This field is newer, so it is stored separately; see [`crate::snapshot`].
    #[serde(skip)]
    pub keys: Vec<MemberKey>,
    /// What it gave or used. Newer than format 8, like `keys`.
    #[serde(skip)]
    pub credit: Credit,
}

/// The tokens, the party and the members.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Admission {
    last_token: u64,
    tokens: BTreeMap<TokenId, Token>,
    party: Option<Party>,
    members: BTreeMap<Principal, Member>,
}

impl Admission {
    /// Returns the tokens that are remembered, including those that are no longer valid.
    pub fn tokens(&self) -> impl Iterator<Item = (TokenId, &Token)> {
        self.tokens.iter().map(|(id, token)| (*id, token))
    }

    /// Returns the party: those who can join with a password.
    #[must_use]
    pub fn party(&self) -> Option<&Party> {
        self.party.as_ref()
    }

    /// Returns the members after the given one.
    pub fn members<'a>(
        &'a self,
        after: Option<&Principal>,
    ) -> impl Iterator<Item = (&'a Principal, &'a Member)> {
        use std::ops::Bound::{Excluded, Unbounded};
        let from = after.map_or(Unbounded, Excluded);
        self.members.range::<Principal, _>((from, Unbounded))
    }

    /// Returns a member.
    #[must_use]
    pub fn member(&self, who: &Principal) -> Option<&Member> {
        self.members.get(who)
    }

    /// Returns true if a client is an admin, who may use other owners' jobs and data.
    #[must_use]
    pub fn is_admin(&self, client: &Name) -> bool {
        let who = Principal {
            sort: Sort::Client,
            name: client.clone(),
        };
        let role = self.members.get(&who).and_then(|known| known.role);
        role == Some(Role::Client(Access::Admin))
    }

    /// Returns true if workers treat the jobs of this owner as an admin's. A job without an owner
    /// comes from the user who ran the cluster before it had identities.
    #[must_use]
    pub fn has_admin_rights(&self, owner: Option<&Name>) -> bool {
        owner.is_none_or(|owner| self.is_admin(owner))
    }

    /// Returns why the calls of an identity are refused; `None` if they are not. Calls are refused
    /// if the member or the key was revoked, or if the member has rejoined with fewer rights. A
    /// `key` of `None` skips the check of the key.
    #[must_use]
    pub fn refuses(&self, identity: &Identity, key: Option<Digest>) -> Option<String> {
        let who = Principal::from(identity);
        let known = self.members.get(&who)?;
        if known.shut_out {
            return Some(format!("{who} was revoked"));
        }
        if key.is_some_and(|key| known.has_revoked(key)) {
            return Some(format!("this key of {who} was revoked"));
        }
        let joined = known.role.filter(|_| known.key.is_some())?;
        (identity.role > joined).then(|| format!("{identity} is {joined}/{} now", identity.name))
    }

    /// Returns why a certificate is not renewed; `None` if it is. It is not renewed in the cases of
    /// [`Self::refuses`], or if somebody has joined under that name with another key.
    #[must_use]
    pub fn refuses_renewal(&self, identity: &Identity, key: Digest) -> Option<String> {
        let known = self.members.get(&Principal::from(identity));
        let replaced =
            known.is_some_and(|known| known.key.is_some() && !known.may_renew(identity.role, key));
        self.refuses(identity, Some(key))
            .or_else(|| replaced.then(|| format!("{identity} has joined anew with another key")))
    }

    /// Checks whether an identity may join. Returns true if this repeats an earlier join with the
    /// same key and token.
    ///
    /// # Errors
    ///
    /// Returns the reason for a refusal. The secret is checked first, so a wrong guess reveals
    /// nothing about the token.
    pub fn judge_joining(
        &self,
        age_ms: u64,
        shown: JoinProof,
        identity: &Identity,
        key: Digest,
    ) -> Result<bool, JoinRefusal> {
        let who = Principal::from(identity);
        let before = self.members.get(&who);
        let is_again = before.is_some_and(|before| {
            let same = (Some(identity.role), Some(key), shown.token());
            (before.role, before.key, before.token) == same
        });
        let renames = match shown {
            JoinProof::Token { token, secret } => {
                let known = self.tokens.get(&token).filter(|it| it.secret == secret);
                let known = known.ok_or(JoinRefusal::WrongToken)?;
                known.admits(age_ms, identity, is_again)?;
                known.name.is_some()
            }
            JoinProof::Password => {
                self.check_party(identity)?;
                false
            }
        };
        if before.is_some_and(|before| before.shut_out || before.has_revoked(key)) {
            return Err(JoinRefusal::ShutOut);
        }
        // A known name is bound to its key. Only a token for that name can give it to another key.
        // Masters need no such token, because they have the authority's own key.
        let is_other = before.is_some_and(|before| !before.is_vacant() && !before.is_held_by(key));
        if is_other && !renames && who.sort != Sort::Master {
            return Err(JoinRefusal::NameTaken);
        }
        Ok(is_again)
    }

    /// Checks that the party admits an identity. A party never admits masters or admins.
    fn check_party(&self, identity: &Identity) -> Result<(), JoinRefusal> {
        let party = self.party.as_ref().ok_or(JoinRefusal::WrongPassword)?;
        match identity.role {
            Role::Worker | Role::Client(Access::Submit | Access::Read) => {}
            Role::Master | Role::Client(Access::Admin) => return Err(JoinRefusal::ForAnother),
        }
        if party.invited.is_empty() || party.invited.contains(&identity.name) {
            return Ok(());
        }
        Err(JoinRefusal::NotInvited)
    }

    pub(crate) fn token_mut(&mut self, token: TokenId) -> Option<&mut Token> {
        self.tokens.get_mut(&token)
    }

    pub(crate) fn token_of(&self, secret: Digest) -> Option<TokenId> {
        let mut tokens = self.tokens();
        tokens
            .find(|(_, token)| token.secret == secret)
            .map(|(id, _)| id)
    }

    /// Adds a token. If there are too many, the oldest invalid one is removed. Returns `None` if
    /// all of them are still valid.
    pub(crate) fn add_token(&mut self, token: Token, age_ms: u64) -> Option<TokenId> {
        if self.tokens.len() >= TOKENS_MAX {
            let over = self.tokens().find(|(_, it)| it.is_over(age_ms).is_some());
            let oldest = over.map(|(id, _)| id)?;
            self.tokens.remove(&oldest);
        }
        self.last_token += 1;
        let id = TokenId(self.last_token);
        self.tokens.insert(id, token);
        Some(id)
    }

    pub(crate) fn set_party(&mut self, party: Option<Party>) {
        self.party = party;
    }

    /// Records who changed something.
    pub(crate) fn note(&mut self, identity: &Identity, now_ms: u64) {
        let who = Principal::from(identity);
        let known = self.members.get(&who);
        if known.is_some_and(|it| it.key.is_some() || it.role == Some(identity.role)) {
            return;
        }
        if let Some(member) = self.member_mut(&who, now_ms) {
            member.role = Some(identity.role);
        }
    }

    /// Returns a member for writing, after adding it if it is new. Returns `None` if there are too
    /// many.
    pub(crate) fn member_mut(&mut self, who: &Principal, now_ms: u64) -> Option<&mut Member> {
        if !self.members.contains_key(who) {
            if self.members.len() >= MEMBERS_MAX {
                return None;
            }
            let member = Member {
                role: None,
                key: None,
                token: None,
                since_ms: now_ms,
                shut_out: false,
                keys: Vec::new(),
                credit: Credit::default(),
            };
            self.members.insert(who.clone(), member);
        }
        self.members.get_mut(who)
    }

    /// Returns how many members and keys are revoked.
    pub(crate) fn revocations(&self) -> usize {
        let members = self.members.values();
        let revocations = members.map(|it| usize::from(it.shut_out) + it.revoked_keys());
        revocations.sum()
    }

    /// Adds to a member's credit. Does nothing if `who` isn't a member.
    pub(crate) fn add_credit(&mut self, who: &Principal, more: Credit) {
        if let Some(member) = self.members.get_mut(who) {
            member.credit.add(more);
        }
    }

    /// Returns all members for writing.
    pub(super) fn members_mut(&mut self) -> impl Iterator<Item = (&Principal, &mut Member)> {
        self.members.iter_mut()
    }

    /// Forgets a worker, unless it or one of its keys was revoked.
    pub(crate) fn forget(&mut self, who: &Principal) {
        let is_refused = |known: &Member| known.shut_out || known.revoked_keys() > 0;
        if self
            .members
            .get(who)
            .is_some_and(|known| !is_refused(known))
        {
            self.members.remove(who);
        }
    }

    /// Returns true if it is within its limits.
    pub(crate) fn is_bounded(&self) -> bool {
        self.tokens.len() <= TOKENS_MAX
            && self.members.len() <= MEMBERS_MAX
            && self.tokens.keys().all(|id| id.0 <= self.last_token)
            && (self.members.values()).all(|known| known.keys.len() <= MEMBER_KEYS_MAX)
    }
}
