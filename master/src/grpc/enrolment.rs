//! `EnrolmentService`: joining the cluster, renewing certificates, and managing tokens and members.
//!
//! Credentials are checked before anything is proposed to the log. Every join request is counted.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use tonic::{Request, Response, Status};
use vivat_core::command::{AdmissionCommand, JoinProof, Party, Rejection, Reply, Verifier};
use vivat_core::state::{Member, MemberKey, Token};
use vivat_core::{Level, State};
use vivat_identity::party::PasswordKey;
use vivat_identity::{
    Authority, CertificateDer, EXPIRED_CERTIFICATE_HEADER, IdentityError, Validity, key_digest,
    renewable_admin, sha256,
};
use vivat_proto::error::{WireError, required};
use vivat_proto::v1;
use vivat_proto::v1::enrolment_service_server::EnrolmentService;
use vivat_shared::caller::{Caller, Holder, Principal};
use vivat_shared::identity::{Access, Identity, JOBS_OWNER, Name, Role};
use vivat_shared::joining::{Digest, JoinRefusal, TokenId};

use super::data::page;
use super::jobs::unexpected;
use super::{Services, opened};
use crate::leader::LeaderError;

/// Client certificates last long because people may be away for weeks. A client that is shut out is
/// still refused at once.
const CLIENT_LIFE: Duration = Duration::from_secs(90 * 24 * 3_600);
/// Maximum number of members in one page.
const MEMBERS_LISTED_MAX: usize = 1_000;

#[tonic::async_trait]
impl EnrolmentService for Services {
    async fn join_cluster(
        &self,
        request: Request<v1::JoinClusterRequest>,
    ) -> Result<Response<v1::JoinClusterResponse>, Status> {
        let request = self.let_in(request)?.into_inner();
        let applicant = applicant(request.applicant)?;
        let shown = JoinProof::Token {
            token: TokenId(request.token),
            secret: sha256(&request.secret),
        };
        let credentials = self.join(shown, &applicant).await?;
        let authority = match applicant.identity.role {
            Role::Master => self.authority()?.to_pem().into_bytes(),
            Role::Worker | Role::Client(_) => Vec::new(),
        };
        Ok(Response::new(v1::JoinClusterResponse {
            credentials: Some(credentials),
            authority: authority.into(),
        }))
    }

    async fn get_party_salt(
        &self,
        request: Request<v1::GetPartySaltRequest>,
    ) -> Result<Response<v1::GetPartySaltResponse>, Status> {
        self.let_in(request)?;
        let salt = self.party().await?.salt.to_vec().into();
        Ok(Response::new(v1::GetPartySaltResponse { salt }))
    }

    async fn greet_party(
        &self,
        request: Request<v1::GreetPartyRequest>,
    ) -> Result<Response<v1::GreetPartyResponse>, Status> {
        let request = self.let_in(request)?;
        let party = self.party().await?;
        let address = vivat_ground::address(request.extensions());
        if !self.exchanges.may_try(address) {
            return Err(self.not_admitted(JoinRefusal::TooManyTries));
        }
        let authority = self.authority()?.fingerprint();
        let key = PasswordKey(party.verifier.0);
        let message = request.into_inner().message;
        let (common, answer) = vivat_identity::party::answer(&key, authority, &message)
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        Ok(Response::new(v1::GreetPartyResponse {
            exchange: self.exchanges.begin(common),
            message: answer.into(),
        }))
    }

    async fn join_party(
        &self,
        request: Request<v1::JoinPartyRequest>,
    ) -> Result<Response<v1::JoinPartyResponse>, Status> {
        let request = self.let_in(request)?.into_inner();
        let applicant = applicant(request.applicant)?;
        let common = self.exchanges.end(request.exchange).ok_or_else(|| {
            Status::failed_precondition("this exchange is unknown or has expired: start again")
        })?;
        let proven = applicant.proven_bytes();
        if !common.is_proven(vivat_identity::party::Side::Joiner, &proven, &request.proof) {
            return Err(self.not_admitted(JoinRefusal::WrongPassword));
        }
        let credentials = self.join(JoinProof::Password, &applicant).await?;
        let proof = common.prove(
            vivat_identity::party::Side::Master,
            &credentials.certificate,
        );
        Ok(Response::new(v1::JoinPartyResponse {
            credentials: Some(credentials),
            proof: proof.into(),
        }))
    }

    async fn renew_certificate(
        &self,
        request: Request<v1::RenewCertificateRequest>,
    ) -> Result<Response<v1::RenewCertificateResponse>, Status> {
        let request = self.let_in(request)?;
        let shown = vivat_ground::caller(request.extensions()).ok();
        let expired_admin = self.expired_admin(&request);
        let applicant = applicant(request.into_inner().applicant)?;
        let identity = &applicant.identity;
        let was_admin = expired_admin
            .is_some_and(|admin| admin.identity == *identity && admin.key == applicant.key);
        // A member may renew an expired certificate with the key that it joined with, because its
        // machine may have been off. A caller that never joined needs a valid certificate, or an
        // admin's that has expired lately.
        let refused = self
            .look(|state| {
                let admission = state.admission();
                if let Some(problem) = admission.refuses_renewal(identity, applicant.key) {
                    return Some(problem);
                }
                let has_joined = admission
                    .member(&Principal::from(identity))
                    .is_some_and(|member| member.may_renew(identity.role, applicant.key));
                let is_shown = shown == Some(Caller::Known(identity.clone()));
                let may_renew = has_joined || is_shown || was_admin;
                (!may_renew).then(|| format!("{identity} has not joined"))
            })
            .await?;
        if let Some(problem) = refused {
            return Err(self.status(Rejection::NotAllowed { problem }.into()));
        }
        let credentials = Some(self.issue(&applicant)?);
        Ok(Response::new(v1::RenewCertificateResponse { credentials }))
    }

    async fn create_token(
        &self,
        request: Request<v1::CreateTokenRequest>,
    ) -> Result<Response<v1::CreateTokenResponse>, Status> {
        let (caller, request) = opened(request)?;
        self.authority()?;
        let command = AdmissionCommand::CreateToken {
            secret: Digest(fixed(&request.secret_hash, "secret_hash")?),
            role: role(&request.role)?,
            name: match request.name.as_str() {
                "" => None,
                name => Some(self::name(name)?),
            },
            uses: request.uses,
            ttl_ms: request.ttl_ms,
        };
        match self.change(&caller, command).await? {
            Reply::Token(token) => {
                let token = token.0;
                Ok(Response::new(v1::CreateTokenResponse { token }))
            }
            other => Err(unexpected(&other)),
        }
    }

    async fn list_tokens(
        &self,
        _request: Request<v1::ListTokensRequest>,
    ) -> Result<Response<v1::ListTokensResponse>, Status> {
        let leader = self.leader()?;
        let age_ms = leader.raft().age_ms(leader.term());
        let tokens = self
            .look(|state| {
                let tokens = state.admission().tokens();
                tokens
                    .map(|(id, token)| token_to_wire(id, token, age_ms))
                    .collect()
            })
            .await?;
        Ok(Response::new(v1::ListTokensResponse { tokens }))
    }

    async fn revoke_token(
        &self,
        request: Request<v1::RevokeTokenRequest>,
    ) -> Result<Response<v1::RevokeTokenResponse>, Status> {
        let (caller, request) = opened(request)?;
        let token = TokenId(request.token);
        let revoke = AdmissionCommand::RevokeToken { token };
        self.change(&caller, revoke).await?;
        Ok(Response::new(v1::RevokeTokenResponse {}))
    }

    async fn set_party(
        &self,
        request: Request<v1::SetPartyRequest>,
    ) -> Result<Response<v1::SetPartyResponse>, Status> {
        let (caller, request) = opened(request)?;
        self.authority()?;
        let party = request.party.map(party_from_wire).transpose()?;
        let set = AdmissionCommand::SetParty { party };
        self.change(&caller, set).await?;
        Ok(Response::new(v1::SetPartyResponse {}))
    }

    async fn get_party(
        &self,
        _request: Request<v1::GetPartyRequest>,
    ) -> Result<Response<v1::GetPartyResponse>, Status> {
        let answer = self
            .look(|state| {
                let party = state.admission().party();
                let invited = party.map(|party| party.invited.iter().map(Name::to_string));
                v1::GetPartyResponse {
                    exists: party.is_some(),
                    invited: invited.into_iter().flatten().collect(),
                }
            })
            .await?;
        Ok(Response::new(answer))
    }

    async fn shut_out_member(
        &self,
        request: Request<v1::ShutOutMemberRequest>,
    ) -> Result<Response<v1::ShutOutMemberResponse>, Status> {
        let (caller, request) = opened(request)?;
        let who = principal(&request.member)?;
        let shut_out = request.shut_out;
        if caller.owner() == Some(&who.name) && shut_out && is_client(&who) {
            let problem = "you cannot shut yourself out: ask another admin".to_owned();
            return Err(self.status(Rejection::NotAllowed { problem }.into()));
        }
        let command = AdmissionCommand::ShutOut { who, shut_out };
        self.change(&caller, command).await?;
        Ok(Response::new(v1::ShutOutMemberResponse {}))
    }

    async fn list_members(
        &self,
        request: Request<v1::ListMembersRequest>,
    ) -> Result<Response<v1::ListMembersResponse>, Status> {
        let request = request.into_inner();
        let after = match request.after.as_str() {
            "" => None,
            after => Some(principal(after)?),
        };
        let limit = page(request.limit, MEMBERS_LISTED_MAX);
        let answer = self
            .look(|state| {
                let mut rest = state.admission().members(after.as_ref());
                let members = rest.by_ref().take(limit);
                v1::ListMembersResponse {
                    members: members.map(member_to_wire).collect(),
                    more: rest.next().is_some(),
                }
            })
            .await?;
        Ok(Response::new(answer))
    }

    async fn revoke_key(
        &self,
        request: Request<v1::RevokeKeyRequest>,
    ) -> Result<Response<v1::RevokeKeyResponse>, Status> {
        let own = vivat_ground::key(request.extensions());
        let (caller, request) = opened(request)?;
        let who = principal(&request.member)?;
        let key = Digest(fixed(&request.key, "key")?);
        let revoked = request.revoked;
        if revoked && own == Some(key) {
            let problem = "you cannot revoke the key that you use: use another identity".to_owned();
            return Err(self.status(Rejection::NotAllowed { problem }.into()));
        }
        self.check_level(Level::V0_2)?;
        let command = AdmissionCommand::RevokeKey { who, key, revoked };
        self.change(&caller, command).await?;
        Ok(Response::new(v1::RevokeKeyResponse {}))
    }
}

impl Services {
    pub(super) fn authority(&self) -> Result<&Authority, Status> {
        self.authority.as_deref().ok_or_else(|| {
            Status::failed_precondition(
                "this cluster has no certificate authority: `vivat cluster init` creates one",
            )
        })
    }

    /// Accepts a call that may come without an identity, unless too many came from its address.
    fn let_in<T>(&self, request: Request<T>) -> Result<Request<T>, Status> {
        let extensions = request.extensions();
        let is_known = vivat_ground::caller(extensions).is_ok();
        if is_known || self.exchanges.may_call(vivat_ground::address(extensions)) {
            return Ok(request);
        }
        let refused = Status::resource_exhausted("too many calls from your address: wait a moment");
        self.metrics.refuse_call(refused.code());
        Err(refused)
    }

    /// Returns the admin whose expired certificate comes with a request, if it may be renewed.
    fn expired_admin<T>(&self, request: &Request<T>) -> Option<Holder> {
        let header = request.metadata().get_bin(EXPIRED_CERTIFICATE_HEADER)?;
        let certificate = CertificateDer::from(header.to_bytes().ok()?.to_vec());
        let since_ms = self.raft.read(State::renews_admins_since_ms)?;
        let expiries = SystemTime::UNIX_EPOCH + Duration::from_millis(since_ms)..=SystemTime::now();
        renewable_admin(self.authority.as_deref()?, &certificate, expiries)
    }

    /// Returns the party, with a linearizable read.
    async fn party(&self) -> Result<Party, Status> {
        self.authority()?;
        let party = self
            .look(|state| state.admission().party().cloned())
            .await?;
        party.ok_or_else(|| {
            // Released clients know no other reason, but people read the text.
            let refusal = self.not_admitted(JoinRefusal::WrongPassword);
            let text = "the cluster has no party: `vivat cluster party set` begins one";
            Status::with_details(refusal.code(), text, refusal.details().to_vec().into())
        })
    }

    /// Admits an applicant under its name, and issues a certificate for it.
    async fn join(
        &self,
        shown: JoinProof,
        applicant: &Applicant,
    ) -> Result<v1::Credentials, Status> {
        self.authority()?;
        let leader = self.leader()?;
        let (identity, key) = (&applicant.identity, applicant.key);
        if would_own_jobs(identity) {
            return Err(self.not_admitted(JoinRefusal::NameTaken));
        }
        let age_ms = leader.raft().age_ms(leader.term());
        // Check first, so that a refused applicant costs no log entry.
        let judged = self
            .look(|state| {
                let admission = state.admission();
                admission.judge_joining(age_ms, shown, identity, key)
            })
            .await?;
        let join = match judged {
            Ok(_) => AdmissionCommand::Join {
                shown,
                identity: identity.clone(),
                key,
            },
            Err(refusal) => self
                .replacement(refusal, shown, applicant)
                .ok_or_else(|| self.not_admitted(refusal))?,
        };
        let joined = leader.propose_for_client(&Caller::Local, join.into()).await;
        joined.map_err(|error| match error {
            LeaderError::Rejected(Rejection::NotAdmitted(refusal)) => self.not_admitted(refusal),
            other => self.status(other),
        })?;
        let mut credentials = self.issue(applicant)?;
        credentials.other_keys = self.raft.read(|state| other_keys(state, identity, key));
        self.metrics.count_joining("joined");
        Ok(credentials)
    }

    /// Returns the command that lets a refused worker take over a lost worker's name, if this
    /// master may propose it. `apply` checks that the old worker has been lost long enough.
    fn replacement(
        &self,
        refusal: JoinRefusal,
        shown: JoinProof,
        applicant: &Applicant,
    ) -> Option<AdmissionCommand> {
        let after = self.enrolment.replace_lost_after?;
        let is_meant = refusal == JoinRefusal::NameTaken
            && shown == JoinProof::Password
            && applicant.identity.role == Role::Worker
            && self.raft.level() >= Level::V0_2;
        is_meant.then(|| AdmissionCommand::ReplaceLost {
            name: applicant.identity.name.clone(),
            key: applicant.key,
            after_ms: u64::try_from(after.as_millis()).unwrap_or(u64::MAX),
        })
    }

    fn issue(&self, applicant: &Applicant) -> Result<v1::Credentials, Status> {
        let life = match applicant.identity.role {
            Role::Master | Role::Worker => self.enrolment.certificate_life,
            Role::Client(_) => CLIENT_LIFE,
        };
        let issued = self.authority()?.issue(
            &applicant.request,
            &applicant.identity,
            Validity::lasting(life),
        );
        let certificate = issued.map_err(|error| malformed(&error))?;
        Ok(v1::Credentials {
            certificate: certificate.to_vec().into(),
            lasts_ms: u64::try_from(life.as_millis()).unwrap_or(u64::MAX),
            other_keys: Vec::new(),
        })
    }

    fn not_admitted(&self, refusal: JoinRefusal) -> Status {
        self.metrics.count_joining(refusal.word());
        self.status(Rejection::NotAdmitted(refusal).into())
    }
}

/// A request to join.
struct Applicant {
    identity: Identity,
    /// The signing request (PKCS #10, DER).
    request: Vec<u8>,
    /// Digest of the applicant's public key.
    key: Digest,
}

impl Applicant {
    /// Returns the bytes that the applicant's proof of the password covers.
    fn proven_bytes(&self) -> Vec<u8> {
        vivat_identity::party::said(&self.identity, &self.request)
    }
}

/// Returns true if a non-admin client asks for the name that owns all users' ended jobs. It would
/// own those datasets, and masters could no longer write them: they use that name as an admin,
/// which is more than the joined member's role allows.
fn would_own_jobs(identity: &Identity) -> bool {
    match identity.role {
        Role::Client(Access::Read | Access::Submit) => identity.name.as_str() == JOBS_OWNER,
        Role::Master | Role::Worker | Role::Client(Access::Admin) => false,
    }
}

fn applicant(applicant: Option<v1::Applicant>) -> Result<Applicant, Status> {
    let applicant = required(applicant, "applicant")?;
    let identity = applicant.identity.parse::<Identity>();
    Ok(Applicant {
        identity: identity.map_err(|error| Status::invalid_argument(error.to_string()))?,
        key: key_digest(&applicant.signing_request).map_err(|error| malformed(&error))?,
        request: applicant.signing_request.to_vec(),
    })
}

fn malformed(error: &IdentityError) -> Status {
    Status::invalid_argument(error.to_string())
}

fn fixed<const N: usize>(bytes: &[u8], field: &'static str) -> Result<[u8; N], WireError> {
    bytes.try_into().map_err(|_| WireError::OutOfBounds {
        field,
        value: bytes.len() as u64,
    })
}

fn name(text: &str) -> Result<Name, Status> {
    let name = text.parse::<Name>();
    name.map_err(|error| Status::invalid_argument(error.to_string()))
}

pub(super) fn principal(text: &str) -> Result<Principal, Status> {
    let who = text.parse::<Principal>();
    who.map_err(|error| Status::invalid_argument(error.to_string()))
}

fn is_client(who: &Principal) -> bool {
    who.sort == vivat_shared::caller::Sort::Client
}

/// Parses the role prefix of an identity.
fn role(text: &str) -> Result<Role, Status> {
    let anybody = format!("{text}/x").parse::<Identity>();
    let anybody = anybody.map_err(|_| {
        let problem =
            format!("`{text}` is not a role: use worker, master, client/read|submit|admin");
        Status::invalid_argument(problem)
    })?;
    Ok(anybody.role)
}

fn party_from_wire(party: v1::Party) -> Result<Party, Status> {
    Ok(Party {
        salt: fixed(&party.salt, "salt")?,
        verifier: Verifier(fixed(&party.verifier, "verifier")?),
        invited: party
            .invited
            .iter()
            .map(|text| name(text))
            .collect::<Result<_, _>>()?,
    })
}

fn token_to_wire(id: TokenId, token: &Token, age_ms: u64) -> v1::Token {
    let over = token.is_over(age_ms);
    let name = token.name.as_ref();
    v1::Token {
        token: id.0,
        role: token.role.to_string(),
        name: name.map_or_else(String::new, Name::to_string),
        uses_left: token.uses_left,
        lasts_ms: match over {
            None => token.expires_age_ms.saturating_sub(age_ms),
            Some(_) => 0,
        },
        created_at_ms: token.created_at_ms,
        state: over.map_or("usable", JoinRefusal::word).to_owned(),
    }
}

/// Returns the other keys with which a member can still call.
fn other_keys(state: &State, identity: &Identity, key: Digest) -> Vec<Bytes> {
    let member = state.admission().member(&Principal::from(identity));
    let known = member.into_iter().flat_map(|member| &member.keys);
    let valid = known.filter(|known| !known.revoked && known.key != key);
    valid.map(|known| known.key.0.to_vec().into()).collect()
}

fn key_to_wire(known: &MemberKey) -> v1::MemberKey {
    v1::MemberKey {
        key: known.key.0.to_vec().into(),
        since_ms: known.since_ms,
        used_ms: known.used_ms.unwrap_or_default(),
        revoked: known.revoked,
    }
}

fn member_to_wire((who, member): (&Principal, &Member)) -> v1::Member {
    let role = member.role.as_ref();
    v1::Member {
        member: who.to_string(),
        role: role.map_or_else(String::new, Role::to_string),
        since_ms: member.since_ms,
        token: member.token.map_or(0, |token| token.0),
        shut_out: member.shut_out,
        keys: member.keys.iter().map(key_to_wire).collect(),
    }
}
